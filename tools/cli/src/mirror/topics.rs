//! Selects the topics to mirror, and keeps the partition count and configs of their copies in line with the source.
//!
//! As in Kafka 4, producer timestamps may be at most an hour ahead unless `message.timestamp.after.max.ms` is set.
//! Older Kafka versions had no limit.

use super::{Sides, tiering};
use crate::client::{Client, Cluster, Error, Topics};
use client::admin::configs::names;
use client::admin::configs::resource::{Change, Entry, Kind, Resource, Source};
use client::admin::topics::change::{self, MorePartitions, NewTopic};
use client::admin::topics::read::{self, Described};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

/// The config that marks a copy. Its value is `CLUSTER-ID/TOPIC-ID` of the source.
const SOURCE: &str = "mirror.source";
/// The configs that decide which records a topic holds. Even default values are copied, because the target's defaults
/// may differ.
const ALWAYS_COPIED: [&str; 5] =
    ["cleanup.policy", "max.message.bytes", "message.timestamp.type", "retention.bytes", "retention.ms"];
/// Prefixes of the configs that are not copied, because they depend on the source's machines. See also [`tiering`].
const NEVER_COPIED: [&str; 9] = [
    "compression.validate",
    "durability",
    "flush.",
    "follower.",
    "leader.",
    "local.",
    "mirror.",
    "remote.",
    "replication.path",
];

/// A source topic, and the target's topic of the same name.
pub(super) struct Pair {
    pub(super) source: Described,
    pub(super) copy: Option<Described>,
    mark: String,
}

/// Whether a topic is being mirrored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MirrorState {
    /// The target does not have it yet.
    Missing,
    Mirrored,
    /// The target has a regular topic of that name: it was never a copy, or was cut over.
    Writable,
    /// The target has a copy of another topic of that name.
    OtherSource,
}

impl MirrorState {
    /// Why the topic is not being mirrored.
    pub(super) fn problem(self) -> Option<&'static str> {
        match self {
            MirrorState::Mirrored => None,
            MirrorState::Missing => Some("it has no copy yet"),
            MirrorState::Writable => Some("it takes records at the target, as it does after a cut-over"),
            MirrorState::OtherSource => Some(
                "the copy is of another cluster's topic, or of one that was deleted and recreated. To copy it again, delete it at the target",
            ),
        }
    }
}

impl Pair {
    pub(super) fn name(&self) -> &str {
        &self.source.topic.name
    }

    pub(super) fn state(&self) -> MirrorState {
        match self.copy.as_ref().map(|copy| copy.value(SOURCE).unwrap_or_default()) {
            None => MirrorState::Missing,
            Some("") => MirrorState::Writable,
            Some(mark) if is_same_source(mark, &self.mark) => MirrorState::Mirrored,
            Some(_) => MirrorState::OtherSource,
        }
    }

    /// The source's configs that have yet to be set on the copy.
    fn differences(&self) -> Vec<(String, String)> {
        let of_copy = |name: &str| self.copy.as_ref()?.configs.iter().find(|it| it.name == name);
        let is_wanted = |it: &&Entry| {
            let name = it.name.as_str();
            // A broker-level `min.insync.replicas` depends on the source's broker count, so it is not copied.
            let is_chosen = it.source == Source::TOPIC || it.source != Source::DEFAULT && name != "min.insync.replicas";
            names::TOPIC.contains(&name)
                && !NEVER_COPIED.iter().any(|front| name.starts_with(front))
                && (is_chosen
                    || ALWAYS_COPIED.contains(&name)
                    || of_copy(name).is_some_and(|own| own.source == Source::TOPIC && name != "min.insync.replicas"))
                && of_copy(name).is_none_or(|own| own.value != it.value)
        };
        self.source
            .configs
            .iter()
            .filter(is_wanted)
            .filter_map(|it| Some((it.name.clone(), it.value.clone()?)))
            .collect()
    }
}

/// Compares two `mirror.source` values. Kafka before 2.8 has no topic ids, and assigns them when it is upgraded.
fn is_same_source(mark: &str, now: &str) -> bool {
    mark == now || mark.strip_suffix(&protocol::Uuid::ZERO.to_string()).is_some_and(|cluster| now.starts_with(cluster))
}

/// The topics of both clusters at one moment.
pub(super) struct Snapshot {
    pub(super) source: Cluster,
    pub(super) target: Cluster,
    pub(super) pairs: Vec<Pair>,
    /// Topics that cannot be described, or that the source no longer has, each with the reason.
    pub(super) unseen: Vec<(String, String)>,
}

impl Snapshot {
    pub(super) fn of(sides: &mut Sides) -> Result<Snapshot, Error> {
        let (source, target) = (sides.source.metadata(Topics::All)?, sides.target.metadata(Topics::All)?);
        let wanted = source
            .topics
            .iter()
            .filter(|it| !it.is_internal && it.name != tiering::METADATA_TOPIC && sides.filter.matches(&it.name));
        let names: Vec<&str> = wanted.map(|it| it.name.as_str()).collect();
        let here: Vec<&str> =
            target.topics.iter().map(|it| it.name.as_str()).filter(|name| sides.filter.matches(name)).collect();
        let (copies, mut unseen) = described(&mut sides.target, &here)?;
        let mut copies: BTreeMap<String, Described> =
            copies.into_iter().map(|it| (it.topic.name.clone(), it)).collect_map();
        unseen.retain(|(name, _)| source.topic(name).is_some());
        let names: Vec<&str> = names.into_iter().filter(|name| unseen.iter().all(|(other, _)| other != name)).collect();
        let is_orphan = |it: &&Described| {
            source.topic(&it.topic.name).is_none()
                && it.value(SOURCE).is_some_and(|mark| mark.split('/').next() == Some(&sides.source_id))
        };
        let gone = "the source has deleted it, or this user may not describe it. Delete the copy, or keep it with `cutover --force --topics NAME`";
        unseen.extend(copies.values().filter(is_orphan).map(|it| (it.topic.name.clone(), gone.to_owned())));
        let pair = |source: Described| Pair {
            copy: copies.remove(&source.topic.name),
            mark: format!("{}/{}", sides.source_id, source.topic.id),
            source,
        };
        let (originals, refused) = described(&mut sides.source, &names)?;
        let pairs = originals.into_iter().map(pair).collect();
        Ok(Snapshot { source, target, pairs, unseen: [unseen, refused].concat() })
    }

    pub(super) fn mirrored(&self) -> impl Iterator<Item = &Pair> {
        self.pairs.iter().filter(|pair| pair.state() == MirrorState::Mirrored)
    }

    /// The [limits](tiering::backlog_limit) of the copies that are tiered, by topic.
    pub(super) fn backlog_limits(&self) -> BTreeMap<String, u64> {
        let limit = |pair: &Pair| Some((pair.name().to_owned(), tiering::backlog_limit(&pair.copy.as_ref()?.configs)?));
        self.mirrored().filter_map(limit).collect_map()
    }

    /// The partitions that both sides have of the mirrored topics.
    pub(super) fn places(&self) -> Vec<(&str, i32)> {
        let has_copy = |name: &str, index: i32| {
            self.target.topic(name).is_some_and(|copy| (index as usize) < copy.partitions.len())
        };
        let all =
            self.mirrored().flat_map(|pair| pair.source.topic.partitions.iter().map(|it| (pair.name(), it.index)));
        all.filter(|(name, index)| has_copy(name, *index)).collect()
    }
}

/// Skipped topics, each with the reason.
type Skipped = Vec<(String, String)>;

/// Describes topics. It bisects a rejected request, so that one topic does not fail the others.
fn described(client: &mut Client, names: &[&str]) -> Result<(Vec<Described>, Skipped), Error> {
    // Brokers treat an empty list as all topics.
    let outcome = if names.is_empty() { Ok(Vec::new()) } else { read::without_controller(client, names) };
    match (outcome, names) {
        (Err(error @ Error::Refused { .. }), [name]) => Ok((Vec::new(), vec![((*name).to_owned(), error.to_string())])),
        (Err(Error::Refused { .. }), _) => {
            let (front, back) = names.split_at(names.len() / 2);
            let (front, back) = (described(client, front)?, described(client, back)?);
            Ok(([front.0, back.0].concat(), [front.1, back.1].concat()))
        }
        (outcome, _) => Ok((outcome?, Vec::new())),
    }
}

/// Creates or updates the copy of a topic. Returns whether it gained partitions. `refused` is called for each config
/// that the target rejects.
pub(super) fn reconcile(
    target: &mut Client,
    pair: &Pair,
    replication_factor: i16,
    refused: &mut dyn FnMut(&str, &Error),
) -> Result<bool, Error> {
    let (name, count) = (pair.name().to_owned(), pair.source.topic.partitions.len() as i32);
    let is_invalid = |error: &Error| matches!(error.code(), Some(ErrorCode::InvalidConfig | ErrorCode::InvalidRequest));
    let Some(copy) = &pair.copy else {
        let mut topic = NewTopic {
            name,
            partitions: Some(count),
            replication_factor: Some(replication_factor),
            assignment: Vec::new(),
            configs: pair.differences(),
        };
        // Kafka 4 accepts fewer values for some configs, so drop those that the target rejects.
        if change::create(target, &topic, true).is_err_and(|error| is_invalid(&error)) {
            let bare = topic.clone();
            topic.configs.retain(|setting| {
                let checked =
                    change::create(target, &NewTopic { configs: vec![setting.clone()], ..bare.clone() }, true);
                !checked.is_err_and(|error| is_invalid(&error))
            });
        }
        let tiered = tiering::settings_to_copy(&pair.source.configs, &[]);
        if !tiered.is_empty() {
            let tiered = NewTopic { configs: [topic.configs.clone(), tiered].concat(), ..topic.clone() };
            // If the target rejects tiering, the next round reports why.
            if !change::create(target, &tiered, true).is_err_and(|error| is_invalid(&error)) {
                topic = tiered;
            }
        }
        topic.configs.push((SOURCE.to_owned(), pair.mark.clone()));
        return change::create(target, &topic, false).map(|()| true);
    };
    // A setting that the target's topic policy forbids must not hold up the others, or new partitions.
    let is_forbidden = |error: &Error| error.code() == Some(ErrorCode::PolicyViolation);
    for (key, value) in pair.differences() {
        match Resource::new(Kind::Topics, &name).change(target, &[Change::Set(key.clone(), value)], false) {
            Err(error) if is_invalid(&error) || is_forbidden(&error) => refused(&key, &error),
            other => other?,
        }
    }
    let tiered = tiering::settings_to_copy(&pair.source.configs, &copy.configs);
    if !tiered.is_empty() {
        let changes = Vec::from_iter(tiered.into_iter().map(|(key, value)| Change::Set(key, value)));
        match Resource::new(Kind::Topics, &name).change(target, &changes, false) {
            Err(error) if is_invalid(&error) || is_forbidden(&error) => refused(tiering::ENABLE, &error),
            other => other?,
        }
    }
    let grows = copy.topic.partitions.len() < count as usize;
    if grows {
        change::grow(target, &[MorePartitions { topic: name, count, assignment: Vec::new() }])?
            .into_iter()
            .try_for_each(|(_, result)| result)?;
    }
    Ok(grows)
}

/// The copies that the target has, whatever their source.
pub(super) fn copies(target: &mut Client) -> Result<Vec<String>, Error> {
    let all = target.metadata(Topics::All)?;
    let names: Vec<&str> = all.topics.iter().map(|it| it.name.as_str()).collect();
    let is_copy = |it: &Described| it.value(SOURCE).is_some_and(|mark| !mark.is_empty());
    Ok(described(target, &names)?.0.into_iter().filter(is_copy).map(|it| it.topic.name).collect())
}

/// Turns a copy into a regular, writable topic.
pub(super) fn release(target: &mut Client, name: &str) -> Result<(), Error> {
    Resource::new(Kind::Topics, name).change(target, &[Change::Delete(SOURCE.to_owned())], false)
}
