//! Which [quotas](crate::quota) apply to a connection.

use crate::connections::Client;
use crate::metadata::MetadataImage;
use crate::quota::{Allowance, CLIENT_ID, Entity, IP, Kind, Quotas, USER};
use protocol::btree::CollectBTree;
use rustc_hash::FxHashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The quotas of one connection, as of its last request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Throttle {
    /// What they were found in, and for.
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) client_id: Option<Arc<str>>,
    pub(crate) produce: Option<Allowance>,
    pub(crate) fetch: Option<Allowance>,
    pub(crate) request: Option<Allowance>,
    /// The present request is another node's, whose time is not counted.
    pub(crate) is_exempt: bool,
    pub(crate) has_mutation_quota: bool,
    /// Of requests whose delay the controller decides: where the answer's frame will have it.
    pub(crate) throttle_time_positions: FxHashMap<u64, usize>,
    /// In monotonic milliseconds.
    pub(crate) muted_until_ms: Option<u64>,
}

impl Allowance {
    /// The first that is set of: the user's with this client id, with any, alone; the same of the default user; the client id's, the default's.
    pub(crate) fn of_client(
        image: &MetadataImage,
        kind: Kind,
        client: &Client,
        id: Option<&str>,
        now_ms: u64,
    ) -> Option<Allowance> {
        let quotas = Some(&image.clients().quotas).filter(|all| !all.is_empty())?;
        let (user, id) = (client.principal().split_once(':').map_or("", |(_, name)| name), id.unwrap_or_default());
        let choices = |name| [Some(Some(name)), Some(None), None];
        let mut pairs = choices(user).into_iter().flat_map(|user| choices(id).map(|id| (user, id)));
        pairs.find_map(|(of_user, of_id): (Option<Option<&str>>, _)| {
            let parts = [(USER, of_user), (CLIENT_ID, of_id)].into_iter();
            let entity: Entity =
                parts.filter_map(|(kind, name)| Some((kind.to_owned(), name?.map(str::to_owned)))).collect_map();
            let per_second = *quotas.get(&entity)?.get(kind.key())?;
            let sharers = (kind, of_user.map(|_| user.to_owned()), of_id.map(|_| id.to_owned()));
            Some(image.settings().security.meters.allowance(sharers, per_second, now_ms))
        })
    }

    /// For the connections from an address.
    pub(crate) fn of_address(image: &MetadataImage, ip: IpAddr, now_ms: u64) -> Option<Allowance> {
        let quotas = Some(&image.clients().quotas).filter(|all| !all.is_empty())?;
        let names = [Some(ip.to_canonical().to_string()), Some(crate::access::java_address(ip)), None];
        let of = |name: &Option<String>| {
            quotas.get(&Entity::from([(IP.to_owned(), name.clone())]))?.get(Kind::Connection.key())
        };
        let per_second = *names.iter().find_map(of)?;
        Some(image.settings().security.meters.allowance((Kind::Connection, names[0].clone(), None), per_second, now_ms))
    }

    /// For all connections to the node.
    pub(crate) fn of_node(image: &MetadataImage, now_ms: u64) -> Option<Allowance> {
        let layers = image.layers();
        let text = [layers.broker, layers.cluster, layers.statics]
            .into_iter()
            .find_map(|it| it.get("max.connection.creation.rate"))?;
        Some(image.settings().security.meters.allowance(
            (Kind::Connection, None, None),
            text.trim().parse().ok()?,
            now_ms,
        ))
    }
}
