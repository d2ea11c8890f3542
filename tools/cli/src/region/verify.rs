//! Compares two regions for a switchover: topics, end and start offsets, settings and group offsets. It reads both
//! sides itself, so that a fault in replication cannot hide from it. Whatever cannot be read counts as a difference.

use super::state::{self, State};
use crate::client::{Client, Cluster, Error, Isolation, OffsetSpec, Topic, Topics};
use crate::failure::{Failure, Outcome};
use client::admin::configs::resource::{Entry, Source};
use client::admin::groups::{read, share};
use client::admin::topics::read::configs;
use client::text::escaped;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::OffsetFetchRequest;
use protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use protocol::region::{LOCAL_KEYS, RETENTION_KEYS};
use std::collections::{BTreeMap, HashMap};

/// Topics or groups per request.
const BATCH: usize = 200;

type Offsets = BTreeMap<(String, i32), i64>;

/// The differences that a switchover accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tolerance {
    Strict,
    /// Topics that only the follower has.
    ExtraTopics,
    /// Also logs that start later in the follower, since followers of release 19c43844 applied retention themselves.
    LaterStarts,
}

/// The result of one comparison.
#[derive(Debug, Default)]
pub(super) struct Differences {
    /// Those that only the operator can remove.
    pub(super) obstacles: Vec<String>,
    /// Those that replication should remove.
    pub(super) pending: Vec<String>,
    /// Those that lose nothing.
    pub(super) notices: Vec<String>,
    pub(super) missing_records: u64,
}

#[derive(Debug, Default)]
struct Group {
    has_members: bool,
    /// A transaction is about to change an offset.
    is_unstable: bool,
    offsets: Offsets,
}

/// Fails while a broker of the primary may still accept writes.
pub(super) fn check_read_only(primary: &mut Client) -> Outcome {
    match primary.metadata(Topics::None)?.brokers.iter().find(|broker| !state::yields_at(primary, broker.id)) {
        Some(broker) => Err(Failure::failed(format!("broker {} of the other region is not read-only", broker.id))),
        None => Ok(()),
    }
}

/// Fails without DESCRIBE_CONFIGS on a topic, which [`compare`] notices only once no records are missing.
pub(super) fn check_settings_readable(client: &mut Client) -> Outcome {
    let cluster = client.metadata(Topics::All)?;
    let topics: Vec<_> = cluster.topics.iter().filter(|it| !it.is_internal).collect();
    Ok(topics.chunks(BATCH).try_for_each(|topics| configs(client, topics.iter().copied()).map(drop))?)
}

/// The follower is read first throughout, so it never appears to be ahead of a primary that is still changing.
pub(super) fn compare(
    follower: &mut Client,
    primary: &mut Client,
    tolerance: Tolerance,
) -> Result<Differences, Failure> {
    let (state, mut found) = (State::of(follower)?, Differences::default());
    let (here, there) = (follower.metadata(Topics::All)?, primary.metadata(Topics::All)?);
    found.check_replication(&state, &there);
    let shared = found.compare_topics(&here, &there, tolerance);
    if !found.obstacles.is_empty() {
        return Ok(found);
    }

    let places = shared.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.as_str(), it.index)));
    let places = Vec::from_iter(places);
    let own_starts = follower.offsets(&here, &places, OffsetSpec::Earliest, Isolation::ReadUncommitted)?;
    let own_ends = follower.offsets(&here, &places, OffsetSpec::Latest, Isolation::ReadUncommitted)?;
    let starts = primary.offsets(&there, &places, OffsetSpec::Earliest, Isolation::ReadUncommitted)?;
    let stable = primary.offsets(&there, &places, OffsetSpec::Latest, Isolation::ReadCommitted)?;
    let ends = primary.offsets(&there, &places, OffsetSpec::Latest, Isolation::Appended)?;
    for place in places.iter().map(|&(topic, index)| (topic.to_owned(), index)) {
        let name = format!("{}-{}", place.0, place.1);
        // Equal offsets mean equal records only after a fetch has compared the leader epochs.
        let is_compared = state.copy(&place.0, place.1).is_some_and(|copy| copy.peer_end.is_some());
        match [&own_starts, &own_ends, &starts, &stable, &ends].map(|offsets| offsets.get(&place).copied()) {
            [Some(own_start), Some(own_end), Some(start), Some(stable), Some(end)] => {
                found.compare_log(&name, (own_start, own_end), (start, end), tolerance);
                found
                    .pending
                    .extend((stable < end).then(|| format!("{name} has an open transaction at offset {stable}")));
                found.pending.extend((!is_compared).then(|| format!("{name} is not being replicated")));
            }
            _ => found.obstacles.push(format!("{name} has no reachable leader in one of the regions")),
        }
    }

    found.compare_groups(&groups(follower, &here)?, &groups(primary, &there)?, &ends);
    // Settings are the largest responses, and would compete with the missing records.
    if found.missing_records == 0 {
        for topics in shared.chunks(BATCH) {
            let (own, theirs) = (configs(follower, topics.iter().copied())?, configs(primary, topics.iter().copied())?);
            for Topic { name, .. } in topics {
                let [own, theirs] = [&own, &theirs].map(|all| all.get(name).map_or(&[][..], Vec::as_slice));
                found.compare_settings(name, own, theirs);
            }
        }
    }
    Ok(found)
}

impl Differences {
    fn check_replication(&mut self, state: &State, there: &Cluster) {
        for copy in state.copies.iter().filter(|copy| copy.tail.is_some()) {
            let name = copy.name();
            self.obstacles.push(format!("{name} has a divergent tail; run `ringlog region add --cut-tail` here first"));
        }
        if !state.has_begun()
            || (!state.copies.is_empty() && state.copies.iter().all(|copy| copy.is_peer_unreachable()))
        {
            self.obstacles.push("this region's nodes do not reach the other region".to_owned());
        }
        let is_obstacle = |text: &&str| text.contains(" not copied") || text.contains("this region needs");
        self.obstacles.extend(state.problems().filter(is_obstacle).map(str::to_owned));

        let visible: usize = there.topics.iter().filter(|it| !it.is_internal).map(|it| it.partitions.len()).sum();
        if state.report().is_some_and(|report| report.partitions > visible as u64) {
            let text = "this command lacks DESCRIBE on some of the other region's topics, or one was just deleted";
            self.obstacles.push(text.to_owned());
        }
        let coordinators = there.topic("__consumer_offsets").into_iter().flat_map(|topic| &topic.partitions);
        for offline in coordinators.filter(|partition| partition.leader.is_none()) {
            self.obstacles.push(format!("__consumer_offsets-{} is offline in the other region", offline.index));
        }
    }

    /// Returns the primary's topics that the follower has with all their partitions.
    fn compare_topics<'a>(&mut self, here: &Cluster, there: &'a Cluster, tolerance: Tolerance) -> Vec<&'a Topic> {
        for Topic { name, .. } in here.topics.iter().filter(|it| !it.is_internal && there.topic(&it.name).is_none()) {
            let fact = format!("the other region has deleted topic {name}, or never had it");
            match tolerance {
                Tolerance::Strict => {
                    self.obstacles.push(format!("{fact}; delete it here, or pass --keep-extra-topics"))
                }
                Tolerance::ExtraTopics | Tolerance::LaterStarts => {
                    self.notices.push(format!("{fact}; it is replicated back there unless you delete it"))
                }
            }
        }

        let mut shared = Vec::new();
        for topic @ Topic { name, .. } in there.topics.iter().filter(|it| !it.is_internal) {
            match here.topic(name) {
                Some(own) if own.id != topic.id => {
                    self.obstacles.push(format!("topic {name}: another topic of that name is here"))
                }
                Some(own) if own.partitions.len() >= topic.partitions.len() => shared.push(topic),
                _ => self.pending.push(format!("topic {name} or some of its partitions are missing here")),
            }
        }
        shared
    }

    fn compare_log(
        &mut self,
        name: &str,
        (own_start, own_end): (i64, i64),
        (start, end): (i64, i64),
        tolerance: Tolerance,
    ) {
        let starts = || format!("{name} starts at offset {own_start} here and at {start} there");
        if own_start > start && tolerance != Tolerance::LaterStarts {
            let fix = "delete the topic here to replicate it again, or delete those records there";
            self.obstacles.push(format!("{}; {fix}", starts()));
        } else if own_end != end {
            self.missing_records = self.missing_records.saturating_add(end.abs_diff(own_end));
            self.pending.push(format!("{name} ends at offset {own_end} here and at {end} there"));
        } else if own_start < start {
            self.pending.push(starts());
        } else if own_start > start {
            self.notices.push(format!("{}; the records between have expired here, and will there", starts()));
        }
    }

    fn compare_settings(&mut self, topic: &str, own: &[Entry], theirs: &[Entry]) {
        let overrides = own.iter().chain(theirs).filter(|it| it.source == Source::TOPIC).map(|it| &*it.name);
        for key in overrides.chain(RETENTION_KEYS).filter(|key| !LOCAL_KEYS.contains(key)).collect_set() {
            let values = [own, theirs].map(|all| all.iter().find(|it| it.name == key)?.value.as_deref());
            let [own, theirs] = values.map(Option::unwrap_or_default);
            if own != theirs {
                let (own, theirs) = (escaped(own), escaped(theirs));
                self.pending.push(format!("topic {topic} has {key}={own} here and {key}={theirs} there"));
            }
        }
    }

    fn compare_groups(&mut self, own: &BTreeMap<String, Group>, theirs: &BTreeMap<String, Group>, ends: &Offsets) {
        let none = Group::default();
        for (id, group) in theirs {
            let own = own.get(id).unwrap_or(&none);
            // The follower caps an offset at the log end.
            let mut wanted =
                group.offsets.iter().filter_map(|(place, offset)| Some((place, offset.min(ends.get(place)?))));
            if let Some(((topic, index), offset)) =
                wanted.find(|(place, offset)| own.offsets.get(place) != Some(offset))
            {
                let fact = format!("group {id:?} is not at offset {offset} of {topic}-{index} here");
                if own.has_members {
                    self.obstacles.push(format!("{fact}; stop its members in this region"));
                } else {
                    self.pending.push(fact);
                }
            } else if group.is_unstable {
                self.pending.push(format!("group {id:?} has offsets in an open transaction"));
            }
        }
        for (id, _) in own.iter().filter(|(id, group)| !theirs.contains_key(*id) && !group.offsets.is_empty()) {
            self.notices.push(format!("group {id:?} exists only in this region, and is kept"));
        }
    }
}

fn groups(client: &mut Client, cluster: &Cluster) -> Result<BTreeMap<String, Group>, Error> {
    let names: HashMap<_, _> = cluster.topics.iter().map(|topic| (topic.id, topic.name.as_str())).collect();
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for broker in &cluster.brokers {
        let listed = read::list_on(client, broker.id, &[], &[])?;
        for it in &listed {
            groups.entry(it.id.clone()).or_default().has_members = !matches!(&*it.state, "Empty" | "Dead");
        }

        let (share_groups, others): (Vec<_>, Vec<_>) = listed.iter().partition(|it| it.kind == "Share");
        for batch in share_groups.chunks(BATCH) {
            let ids = Vec::from_iter(batch.iter().map(|it| it.id.as_str()));
            for (id, offsets) in share::offsets_on(client, broker.id, &ids)? {
                // A share group has none while `share.version` is disabled.
                if offsets.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::UnsupportedVersion)) {
                    continue;
                }
                let group = groups.entry(id).or_default();
                for (place, start) in offsets? {
                    group.offsets.extend(start?.map(|start| (place, start.offset)));
                }
            }
        }

        for batch in others.chunks(BATCH) {
            let wanted = batch.iter().map(|it| OffsetFetchRequestGroup {
                group_id: it.id.as_str().into(),
                topics: None,
                ..Default::default()
            });
            let request = OffsetFetchRequest { groups: wanted.collect(), require_stable: true, ..Default::default() };
            for fetched in client.broker(broker.id, &request)?.read().groups {
                let what = || format!("offsets of group {:?}", &*fetched.group_id);
                Error::check(fetched.error_code, None, what)?;
                let group = groups.entry(fetched.group_id.to_string()).or_default();
                for (topic, it) in
                    fetched.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
                {
                    if it.error_code == ErrorCode::UnstableOffsetCommit.code() {
                        group.is_unstable = true;
                        continue;
                    }
                    Error::check(it.error_code, None, what)?;
                    let name = names.get(&topic.topic_id).copied().unwrap_or(&topic.name);
                    if it.committed_offset >= 0 {
                        group.offsets.insert((name.to_owned(), it.partition_index), it.committed_offset);
                    }
                }
            }
        }
    }
    Ok(groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of obstacles and of pending differences.
    fn check(compare: impl FnOnce(&mut Differences)) -> (usize, usize) {
        let mut found = Differences::default();
        compare(&mut found);
        (found.obstacles.len(), found.pending.len())
    }

    #[test]
    fn logs_must_start_and_end_alike() {
        for (own, expected) in
            [((5, 9), (0, 0)), ((5, 8), (0, 1)), ((5, 10), (0, 1)), ((4, 9), (0, 1)), ((6, 9), (1, 0))]
        {
            assert_eq!(check(|it| it.compare_log("t-0", own, (5, 9), Tolerance::Strict)), expected, "{own:?}");
        }
        for (own, expected) in [((6, 9), (0, 0)), ((6, 8), (0, 1))] {
            assert_eq!(check(|it| it.compare_log("t-0", own, (5, 9), Tolerance::LaterStarts)), expected, "{own:?}");
        }
    }

    #[test]
    fn overrides_and_retention_must_match() {
        for (key, source, pending) in [
            ("retention.ms", Source::DEFAULT, 1),
            ("segment.ms", Source::TOPIC, 1),
            ("segment.ms", Source::DEFAULT, 0),
            ("min.insync.replicas", Source::TOPIC, 0),
        ] {
            let [one, other] = [("1", source), ("2", Source::DEFAULT)].map(|(value, source)| {
                [Entry { name: key.into(), value: Some(value.into()), source, ..Entry::default() }]
            });
            assert_eq!(check(|it| it.compare_settings("t", &one, &other)), (0, pending), "{key}");
            assert_eq!(check(|it| it.compare_settings("t", &other, &one)), (0, pending), "{key}");
        }
    }

    #[test]
    fn a_setting_cannot_forge_a_line() {
        let (name, value) = ("mirror.source".into(), Some("a\nb".into()));
        let mut found = Differences::default();
        found.compare_settings("t", &[Entry { name, value, source: Source::TOPIC, ..Entry::default() }], &[]);
        assert_eq!(found.pending, [r"topic t has mirror.source=a\nb here and mirror.source= there"]);
    }

    #[test]
    fn group_offsets_must_match_up_to_the_log_end() {
        let at = |offset| Offsets::from([(("t".into(), 0), offset)]);
        let group =
            |offset, has_members| [("g".into(), Group { has_members, is_unstable: false, offsets: at(offset) })].into();
        for (own, has_members, theirs, expected) in
            [(5, true, 5, (0, 0)), (4, false, 5, (0, 1)), (6, true, 5, (1, 0)), (9, false, 20, (0, 0))]
        {
            assert_eq!(
                check(|it| it.compare_groups(&group(own, has_members), &group(theirs, false), &at(9))),
                expected
            );
        }
    }
}
