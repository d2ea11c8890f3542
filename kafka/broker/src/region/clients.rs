//! Transfers the primary's group settings, ACLs, users and quotas. The controller's [plan](crate::controller::plan) applies them.
//!
//! They travel as metadata records in hex, which fall into buckets by their hash. Whenever the [catalog](super::catalog) shows a new
//! metadata version, the follower sends the digests of its buckets and gets those that differ. It applies only a complete copy.
//! [`protocol::internal::calls::clients`] has the format.

use super::catalog::{FNV_BASIS, hash};
use super::context::Context;
use super::{Duty, Region, error_name};
use crate::Chunk;
use crate::cluster::links::{Call, Channel, Outcome};
use crate::config::region::COPIED_GROUPS;
use crate::controller::limits::CONFIG_VALUE_BYTES_MAX;
use crate::controller::plan::{PeerClients, Scope};
use crate::metadata::MetadataImage;
use crate::metadata::record::{self, Record};
use crate::metadata::region::RegionRole;
use protocol::btree::CollectBTree;
use protocol::internal::calls::PrivateCall;
use protocol::internal::calls::catalog::BUCKETS;
use protocol::internal::calls::clients::{Line, Request};
use protocol::internal::calls::salts::Salt;
use protocol::messages::DescribeConfigsResponse;
use protocol::metadata_record::MetadataRecord;
use protocol::{ErrorCode, Str};
use std::collections::{BTreeMap, BTreeSet};

/// A response gets no further bucket once it has so many bytes, so that a slow link delivers it in time.
const RESPONSE_BYTES: usize = 256 << 10;
/// Less than the longest string of the protocol.
const LINE_BYTES: usize = 16 << 10;
/// A group in [`COPIED_GROUPS`], with its comma.
const GROUP_HASH_BYTES: usize = 9;
const UNSUPPORTED: &str = "the other region runs release 0.3";

/// The active controller's progress.
#[derive(Debug, Default)]
pub(super) struct ClientSync {
    is_asking: bool,
    /// The primary has rejected the resource.
    is_unsupported: bool,
    /// The primary's metadata version that needs no further request.
    version: Option<i64>,
    /// The text of each bucket, by index.
    buckets: BTreeMap<usize, String>,
    /// The last complete copy.
    copy: Option<PeerClients>,
    /// The local metadata version that was last compared with it.
    compared_version: Option<i64>,
    /// Groups that had settings in an earlier copy. Others that the primary lacks are this region's own.
    cleared_groups: BTreeSet<String>,
    pub(super) problems: Vec<String>,
}

/// The lines of a response, other than its buckets.
#[derive(Debug, Default)]
struct Head {
    cluster_id: String,
    version: i64,
    scope: Scope,
    has_more: bool,
}

impl ClientSync {
    /// Not a problem, or every rolling upgrade would have one.
    pub(super) fn note(&self) -> Option<String> {
        self.is_unsupported.then(|| format!("group settings do not follow: {UNSUPPORTED}"))
    }

    fn digests(&self) -> Vec<u64> {
        (0..BUCKETS).map(|index| digest(self.buckets.get(&index).map_or("", String::as_str))).collect()
    }

    /// `None` if a record is malformed.
    fn decode(&self, scope: Scope) -> Option<PeerClients> {
        let mut copy = PeerClients::new(scope);
        for text in self.buckets.values().flat_map(|text| text.split_terminator(',')) {
            let bytes = (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok());
            copy.apply(&MetadataRecord::decode(&bytes.collect::<Option<Vec<u8>>>()?).ok()?);
        }
        Some(copy)
    }

    fn adopt(&mut self, copy: PeerClients) {
        self.cleared_groups.extend(self.copy.take().into_iter().flat_map(|old| old.groups.into_keys()));
        self.cleared_groups.retain(|group| !copy.groups.contains_key(group));
        self.copy = Some(copy);
    }
}

impl Region {
    /// Requests what has changed in the primary, and undoes what has changed here.
    pub(super) fn copy_clients(&mut self, cx: &mut Context<'_>) {
        let version = self.duties.topics.catalog.as_ref().map(|catalog| catalog.version);
        if let Some(version) = version.filter(|it| Some(*it) != self.duties.clients.version) {
            self.request_clients(cx, version);
        }
        self.apply_clients(cx);
    }

    fn request_clients(&mut self, cx: &mut Context<'_>, version: i64) {
        let Some((_, to)) = self.current_broker() else { return };
        if std::mem::replace(&mut self.duties.clients.is_asking, true) {
            return;
        }
        let wanted =
            Request { kinds: Vec::from_iter(Scope::of(cx.image).kinds), digests: self.duties.clients.digests() };
        let request = PrivateCall::Clients.request(Some(wanted.encode()));
        self.call_for(cx, Duty::Clients(version), &to, Channel::Region, Call::of(request));
    }

    pub(super) fn handle_clients_response(
        &mut self,
        cx: &mut Context<'_>,
        version: i64,
        outcome: &Outcome<impl Chunk>,
    ) {
        let sync = &mut self.duties.clients;
        sync.is_asking = false;
        let Ok(response) = outcome.read(DescribeConfigsResponse::decode) else { return };
        let Some(result) = response.results.first() else { return };
        sync.is_unsupported = result.error_code == ErrorCode::InvalidRequest.code();
        if sync.is_unsupported {
            let kinds = Scope::of(cx.image).kinds.into_iter();
            sync.problems = kinds.map(|kind| format!("{kind} do not follow: {UNSUPPORTED}")).collect();
            (sync.version, sync.compared_version) = (Some(version), None);
            return;
        } else if result.error_code != 0 {
            let error = error_name(result.error_code);
            sync.problems = vec![format!("group settings do not follow: the other region returns {error}")];
            return;
        }

        let (head, buckets) = parse(result.configs.iter().map(|it| &*it.name));
        if self.peer.as_ref().is_none_or(|peer| peer.cluster_id != head.cluster_id) {
            return;
        }
        let is_same = buckets.is_empty() && sync.version.is_some();
        sync.buckets.extend(buckets);
        if head.has_more {
            sync.version = None;
            return self.request_clients(cx, version);
        }

        (sync.version, sync.compared_version) = (Some(head.version), None);
        if !is_same || sync.copy.as_ref().is_none_or(|copy| copy.scope != head.scope) {
            match sync.decode(head.scope) {
                Some(copy) => sync.adopt(copy),
                None => {
                    sync.copy = None;
                    sync.problems =
                        vec!["group settings do not follow: the other region sends malformed records".to_owned()];
                }
            }
        }
        self.apply_clients(cx);
    }

    fn apply_clients(&mut self, cx: &mut Context<'_>) {
        let (sync, image) = (&mut self.duties.clients, cx.image);
        let Some(copy) = sync.copy.as_ref().filter(|_| !sync.is_unsupported) else { return };
        let role = image.region_role();
        if !matches!(role, RegionRole::Follower | RegionRole::Cutting)
            || sync.compared_version == Some(image.end_offset())
        {
            return;
        }

        sync.compared_version = Some(image.end_offset());

        // The record of what was copied comes first, so that a crash leaves no copy unlisted.
        cx.change_region(role, |plan| {
            find_cleared(plan.image(), copy, &mut sync.cleared_groups);
            let copied = copy.groups.keys().chain(&sync.cleared_groups).take(CONFIG_VALUE_BYTES_MAX / GROUP_HASH_BYTES);
            let list = Vec::from_iter(copied.map(|group| group_hash(group))).join(",");
            plan.set_region(COPIED_GROUPS, Some(list.as_str()).filter(|list| !list.is_empty()));
        });
        cx.change_region(role, |plan| {
            let before = plan.image().clone();
            sync.problems = plan.copy_clients(copy, &sync.cleared_groups);
            plan.summary(&before).iter().for_each(|change| tracing::info!("{change}, as in the primary region"));
        });
    }
}

/// The primary's response. The caller has checked CLUSTER_ACTION; beyond group settings, it gets only what this node's file allows.
pub(crate) fn respond(image: &MetadataImage, request: &[Str<'_>]) -> Vec<String> {
    let wanted = Request::decode(request);
    let mut scope = Scope::of(image);
    scope.kinds.retain(|kind| wanted.kinds.contains(kind));

    let mut lines = vec![
        Line::Cluster(image.cluster_id().unwrap_or_default()).encode(),
        Line::Version(image.end_offset()).encode(),
    ];
    lines.extend(scope.kinds.iter().map(|kind| Line::Kind(kind).encode()));
    lines.extend(
        scope.local.iter().filter(|_| !scope.kinds.is_empty()).map(|principal| Line::Local(principal).encode()),
    );
    lines.extend(changed_buckets(scope.records(image), &wanted.digests));
    lines
}

/// The response to [`PrivateCall::Salts`].
pub(crate) fn salts(image: &MetadataImage) -> Vec<String> {
    let credentials = image.clients().credentials.iter();
    let salts = credentials.map(|((user, mechanism), it)| Salt {
        mechanism: *mechanism,
        hash: hash(FNV_BASIS, &it.salt),
        user,
    });
    salts.map(Salt::encode).collect()
}

fn changed_buckets(records: impl Iterator<Item = Record>, digests: &[u64]) -> Vec<String> {
    let mut buckets = vec![String::new(); BUCKETS];
    for bytes in records.map(|it| record::encode(&it, 0)) {
        let text = &mut buckets[(hash(FNV_BASIS, &bytes) >> 32) as usize % BUCKETS];
        let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
        text.extend(nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).chain([',']));
    }

    let (mut lines, mut size_bytes) = (Vec::new(), 0);
    for (index, text) in buckets.iter().enumerate() {
        if digests.get(index) == Some(&digest(text)) {
            continue;
        } else if size_bytes >= RESPONSE_BYTES {
            lines.push(Line::More.encode());
            break;
        }
        size_bytes += text.len();
        lines.push(Line::Bucket(index).encode());
        lines
            .extend(text.as_bytes().chunks(LINE_BYTES).map(|part| Line::Data(&String::from_utf8_lossy(part)).encode()));
    }
    lines
}

fn parse<'a>(lines: impl Iterator<Item = &'a str>) -> (Head, Vec<(usize, String)>) {
    let (mut head, mut buckets) = (Head::default(), Vec::<(usize, String)>::new());
    for line in lines.filter_map(Line::decode) {
        match line {
            Line::Cluster(id) => id.clone_into(&mut head.cluster_id),
            Line::Version(version) => head.version = version,
            Line::Kind(kind) => _ = head.scope.kinds.insert(kind.to_owned()),
            Line::Local(principal) => _ = head.scope.local.insert(principal.to_owned()),
            Line::Bucket(index) => buckets.push((index, String::new())),
            Line::Data(part) => buckets.last_mut().into_iter().for_each(|(_, text)| text.push_str(part)),
            Line::More => head.has_more = true,
        }
    }
    (head, buckets)
}

/// Updates the groups that still have copied settings here, and none in the primary. An earlier controller may have copied them.
fn find_cleared(image: &MetadataImage, copy: &PeerClients, cleared: &mut BTreeSet<String>) {
    let stored = image.region_value(COPIED_GROUPS).unwrap_or_default().split(',').collect_set();
    let absent = image.configured_groups().filter(|group| !copy.groups.contains_key(*group));
    cleared.extend(absent.filter(|group| stored.contains(group_hash(group).as_str())).map(str::to_owned));
    cleared.retain(|group| image.group_configs(group).is_some_and(|values| !values.is_empty()));
}

fn group_hash(group: &str) -> String {
    let hash = hash(FNV_BASIS, group.as_bytes());
    format!("{:08x}", (hash ^ (hash >> 32)) as u32)
}

fn digest(text: &str) -> u64 {
    hash(FNV_BASIS, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::resource::ResourceType;

    /// Returns the numbers of responses and of buckets.
    fn transfer(sync: &mut ClientSync, records: &[Record]) -> (usize, usize) {
        let (mut responses, mut count) = (0, 0);
        loop {
            let lines = changed_buckets(records.iter().cloned(), &sync.digests());
            let (head, buckets) = parse(lines.iter().map(String::as_str));
            (responses, count) = (responses + 1, count + buckets.len());
            sync.buckets.extend(buckets);
            if !head.has_more {
                return (responses, count);
            }
        }
    }

    #[test]
    fn a_large_copy_takes_several_responses_and_a_change_takes_one_bucket() {
        let value = "x".repeat(10_000);
        let setting = |index: usize| record::config(ResourceType::Group, &format!("g{index}"), "key", Some(&value));
        let (mut records, mut sync) = (Vec::from_iter((0..100).map(setting)), ClientSync::default());
        assert!(transfer(&mut sync, &records).0 > 1);
        assert_eq!(transfer(&mut sync, &records), (1, 0));

        records.pop();
        assert_eq!(transfer(&mut sync, &records), (1, 1));
        let groups = sync.decode(Scope::default()).unwrap().groups;
        assert_eq!((groups.len(), &groups["g7"]["key"]), (99, &value));
    }
}
