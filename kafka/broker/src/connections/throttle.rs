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
    /// The quota configuration in which the allowances were looked up.
    pub(crate) quotas: Arc<Quotas>,
    /// The client id for which they were looked up.
    pub(crate) client_id: Option<Arc<str>>,
    pub(crate) produce: Option<Allowance>,
    pub(crate) fetch: Option<Allowance>,
    pub(crate) request: Option<Allowance>,
    /// The current request does not count against the request quota, for example because it is from another node.
    pub(crate) is_exempt: bool,
    pub(crate) has_mutation_quota: bool,
    /// For each request whose throttle time the controller decides, by sequence number: the position of that field in the response frame.
    pub(crate) throttle_time_positions: FxHashMap<u64, usize>,
    /// Until when the connection is not read, in monotonic milliseconds.
    pub(crate) muted_until_ms: Option<u64>,
}

impl Allowance {
    /// A client's quota of one kind, in Kafka's order of precedence: the user with this client id, with the default client id, and alone;
    /// the same three for the default user; this client id; the default client id.
    pub(crate) fn of_client(
        image: &MetadataImage,
        kind: Kind,
        client: &Client,
        id: Option<&str>,
        now_ms: u64,
    ) -> Option<Allowance> {
        let quotas = Some(&image.clients().quotas).filter(|all| !all.is_empty())?;
        let (user, id) = (client.principal().split_once(':').map_or("", |(_, name)| name), id.unwrap_or_default());

        // For the user and for the client id: this name, the default entity, or not part of the entity.
        let choices = |name| [Some(Some(name)), Some(None), None];
        let mut pairs = choices(user).into_iter().flat_map(|user| choices(id).map(|id| (user, id)));
        pairs.find_map(|(of_user, of_id): (Option<Option<&str>>, _)| {
            let parts = [(USER, of_user), (CLIENT_ID, of_id)].into_iter();
            let entity: Entity =
                parts.filter_map(|(kind, name)| Some((kind.to_owned(), name?.map(str::to_owned)))).collect_map();
            let per_second = *quotas.get(&entity)?.get(kind.key())?;
            // Connections share a meter if their user, client id or both match, whichever the quota entity specifies.
            let meter_key = (kind, of_user.map(|_| user.to_owned()), of_id.map(|_| id.to_owned()));
            Some(image.settings().security.meters.allowance(meter_key, per_second, now_ms))
        })
    }

    /// The connection creation quota of a client IP address.
    pub(crate) fn of_address(image: &MetadataImage, ip: IpAddr, now_ms: u64) -> Option<Allowance> {
        let quotas = Some(&image.clients().quotas).filter(|all| !all.is_empty())?;
        let names = [Some(ip.to_canonical().to_string()), Some(crate::access::java_address(ip)), None];
        let of = |name: &Option<String>| {
            quotas.get(&Entity::from([(IP.to_owned(), name.clone())]))?.get(Kind::Connection.key())
        };
        let per_second = *names.iter().find_map(of)?;
        Some(image.settings().security.meters.allowance((Kind::Connection, names[0].clone(), None), per_second, now_ms))
    }

    /// The connection creation quota of the whole node.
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
