//! The invariants of one partition's objects in the bucket. They are checked after every call that changes them.

use super::{Checked, Log, ensure};
use crate::bucket::{Call, Event, Method};
use crate::node::Node;
use broker::PartitionKey;
use broker::partition::producers::{BatchSequence, snapshot};
use engine::time::Mono;
use protocol::Uuid;
use protocol::batch::iter_batches;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use tiering::keys::writer_epoch;
use tiering::manifest::{Entry, Extent, Manifest, Page};
use tiering::memory::MemoryBucket;
use tiering::request::{RemotePartition, RemoteTopic};

/// The number of the partition's last calls that a violation shows.
const HISTORY_MAX: usize = 16;
/// More faulty calls for one partition within a second mean that a retry has no backoff.
const FAULTS_PER_SECOND_MAX: u64 = 400;
/// The calls that a segment, a new log start offset, a leader epoch, a restart or a fault may cause on all replicas
/// together.
const CALLS_PER_CAUSE_MAX: u64 = 10;

#[derive(Clone, Default)]
pub(crate) struct Tier {
    /// The key prefix; empty until the first call.
    directory: String,
    manifest: Option<Manifest>,
    /// The highest tiered end of any manifest.
    highest_end: i64,
    /// Every log start offset and segment base offset that a replica has had.
    log_starts: BTreeSet<i64>,
    segment_bases: BTreeSet<i64>,
    /// Unlisted objects that were there when a later leader or the topic's deletion first wrote the manifest. One sweep
    /// must delete them. An upload that arrives after that waits for the next leader, if there is one. So does a
    /// delayed attempt that stores a deleted object again.
    orphans: BTreeSet<String>,
    /// All calls but the downloads.
    call_count: u64,
    /// Reads of extents and pages.
    download_count: u64,
    fault_count: u64,
    /// The end of the current second, and its faults.
    recent_faults: (Mono, u64),
    history: VecDeque<String>,
}

/// The rest of the run, as far as a change of the bucket is checked against it.
pub(crate) struct Surroundings<'a> {
    pub(crate) objects: &'a MemoryBucket,
    pub(crate) log: &'a Log,
    pub(crate) topic_exists: bool,
    pub(crate) now: Mono,
    /// `None` if clocks may be wrong.
    pub(crate) wall_ms: Option<i64>,
}

/// The partition that a call concerns, and its key prefix; `None` for a probe.
pub(crate) fn partition_of(call: &Call) -> Option<(PartitionKey, &str)> {
    let key = call.keys.first()?;
    let (directory, _) = key.rsplit_once('/')?;
    let (topic, index) = directory.rsplit_once('/')?;
    let id = u128::from_str_radix(topic.rsplit_once('-')?.1, 16).ok()?;
    Some((PartitionKey { topic: Uuid(id.to_be_bytes()), index: index.parse().ok()? }, &key[..=directory.len()]))
}

impl Tier {
    pub(crate) fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref()
    }

    pub(super) fn observe_replicas(&mut self, key: PartitionKey, nodes: &[Node]) {
        for node in nodes {
            self.log_starts.extend(node.replica(key).map(|replica| replica.offsets.start));
            self.segment_bases.extend(node.segments(key).iter().map(|segment| segment.base));
        }
    }

    /// A replica has every record that is neither deleted nor in the manifest.
    pub(super) fn check_local_start(&self, log: &Log, id: i32, local_start: i64) -> Checked {
        // A replica learns late that the manifest has been cleared or truncated.
        let end = if log.keeps_its_tier() { self.tiered_end() } else { self.highest_end };
        ensure!(
            local_start <= end.max(self.highest_start()),
            "in neither tier: {} starts at {}, and its local log on node {id} at {local_start}; {self}",
            log.name,
            self.highest_start()
        );
        Ok(())
    }

    pub(crate) fn handle(&mut self, key: PartitionKey, event: &Event, around: &Surroundings<'_>) -> Checked {
        let (Event::Sent(call) | Event::Executed(call, _)) = event;
        if let Some((_, directory)) = partition_of(call).filter(|_| self.directory.is_empty()) {
            directory.clone_into(&mut self.directory);
        }

        let checked = match event {
            Event::Sent(_) => self.count(call, around.now),
            Event::Executed(_, Err(_)) => Ok(()),
            Event::Executed(_, Ok(())) => match call.method {
                Method::Put if call.keys[0] == self.manifest_key() => self.replace_manifest(key, around),
                Method::Delete => {
                    self.orphans.retain(|orphan| !call.keys.contains(orphan));
                    self.check_deletion(&call.keys, around)
                }
                Method::Put | Method::Get | Method::List => Ok(()),
            },
        };
        self.remember(event, around);
        checked.map_err(|error| format!("{error}, in {}; {self}", around.log.name).into())
    }

    /// The orphans that should have been deleted and still exist.
    pub(crate) fn orphans(&self, objects: &MemoryBucket) -> Vec<String> {
        self.orphans.iter().filter(|key| objects.object(key).is_some()).cloned().collect()
    }

    /// Nothing but the marker remains of a deleted topic's partition.
    pub(crate) fn check_deleted(&self, objects: &MemoryBucket) -> Checked {
        let is_unused = self.directory.is_empty() || objects.list_now(&self.directory).is_empty();
        ensure!(is_unused || self.manifest().is_some_and(|it| it.is_deleted), "its manifest is not marked as deleted");
        let orphans = self.orphans(objects);
        ensure!(orphans.is_empty(), "{orphans:?} outlive their topic");
        Ok(())
    }

    /// The calls that the partition's history explains, apart from the downloads for clients. All nodes together have
    /// started `start_count` times.
    pub(crate) fn calls_max(&self, log: &Log, start_count: u64) -> u64 {
        let (epoch_count, offset_count) = (log.leader_epoch() + 1, self.segment_bases.len() + self.log_starts.len());
        CALLS_PER_CAUSE_MAX
            * (offset_count as u64 + u64::from(epoch_count.unsigned_abs()) + start_count + self.fault_count)
    }

    pub(crate) fn call_count(&self) -> u64 {
        self.call_count
    }

    pub(crate) fn download_count(&self) -> u64 {
        self.download_count
    }

    pub(crate) fn tiered_end(&self) -> i64 {
        self.manifest().map_or(0, |manifest| manifest.offsets.end)
    }

    fn highest_start(&self) -> i64 {
        self.log_starts.last().copied().unwrap_or(0)
    }

    fn manifest_key(&self) -> String {
        format!("{}manifest", self.directory)
    }

    fn count(&mut self, call: &Call, now: Mono) -> Checked {
        if call.method == Method::Get && call.keys[0] != self.manifest_key() {
            self.download_count += 1;
        } else {
            self.call_count += 1;
        }

        if now >= self.recent_faults.0 {
            self.recent_faults = (now.plus_millis(1_000), 0);
        }
        self.fault_count += u64::from(call.fault.is_some());
        self.recent_faults.1 += u64::from(call.fault.is_some());
        ensure!(self.recent_faults.1 <= FAULTS_PER_SECOND_MAX, "no backoff: failed calls are repeated at once");
        Ok(())
    }

    fn remember(&mut self, event: &Event, around: &Surroundings<'_>) {
        let line = match event {
            Event::Sent(call) if call.fault.is_none() => return,
            Event::Sent(call) => format!("{call} is sent"),
            Event::Executed(call, Ok(())) => format!("{call} is executed"),
            Event::Executed(call, Err(error)) => format!("{call} is rejected: {error}"),
        };
        tracing::info!("bucket: {:.10}-{}: {line}", around.log.topic, around.log.place().1);
        if self.history.len() == HISTORY_MAX {
            self.history.pop_front();
        }
        self.history.push_back(format!("{:.3?} {line}", around.now.since(Mono(0))));
    }

    fn replace_manifest(&mut self, key: PartitionKey, around: &Surroundings<'_>) -> Checked {
        let topic = RemoteTopic { cluster_id: "".into(), name: "".into(), id: key.topic.0 };
        let bytes = around.objects.object(&self.manifest_key()).unwrap_or_default();
        let new = Manifest::decode(&bytes, &RemotePartition { topic, index: key.index })
            .map_err(|error| format!("invalid manifest: {error}"))?;
        let old = self.manifest.replace(new.clone());
        self.highest_end = self.highest_end.max(new.offsets.end);

        if new.is_deleted {
            ensure!(!around.topic_exists, "purged: the manifest of a topic that exists is marked as deleted");
        } else {
            check_succession(old.as_ref(), &new, around.log)?;
            ensure!(
                new.offsets.start <= self.highest_start() || !around.topic_exists,
                "trimmed early: no replica has started above {}",
                self.highest_start()
            );
            // `check_deletion` covers the entries that were listed before.
            let known = BTreeSet::from_iter(old.iter().flat_map(live_entries).map(Entry::key));
            let added = Vec::from_iter(live_entries(&new).filter(|entry| !known.contains(entry.key())));
            let missing = keys_of(added.iter().copied(), around.objects)
                .into_iter()
                .find(|key| around.objects.object(key).is_none());
            ensure!(missing.is_none(), "dangling: the manifest lists {missing:?}, which does not exist");

            for entry in added {
                if let Entry::Extent(extent) = entry {
                    check_producer_state(extent, around.objects)?;
                }
            }
        }

        if old.is_none_or(|old| old.leader_epoch < new.leader_epoch) {
            let listed = keys_of(live_entries(&new).chain(new.garbage.iter().map(|it| &it.entry)), around.objects);
            let is_orphan =
                |key: &String| !listed.contains(key) && writer_epoch(key).is_some_and(|it| it < new.leader_epoch);
            let stored = around.objects.list_now(&self.directory);
            self.orphans.extend(stored.into_iter().map(|object| object.key).filter(is_orphan));
        }
        Ok(())
    }

    fn check_deletion(&self, keys: &[String], around: &Surroundings<'_>) -> Checked {
        ensure!(!keys.contains(&self.manifest_key()), "unfenced: the manifest is deleted");
        let Some(manifest) = self.manifest() else { return Ok(()) };
        let live = keys_of(live_entries(manifest), around.objects);
        let listed = keys.iter().find(|key| live.contains(*key));
        ensure!(listed.is_none(), "dangling: {listed:?} is deleted while the manifest lists it");

        for garbage in manifest.garbage.iter().filter(|it| keys.iter().any(|key| key == it.entry.key())) {
            let is_due = garbage.due_ms.is_some_and(|due_ms| around.wall_ms.is_none_or(|now_ms| due_ms <= now_ms));
            ensure!(is_due, "no grace period: {garbage:?} is deleted at {:?}", around.wall_ms);
        }
        Ok(())
    }
}

/// No write is lost, no earlier leader writes after a later one, and uploaded records stay in the log.
fn check_succession(old: Option<&Manifest>, new: &Manifest, log: &Log) -> Checked {
    let (sequence, epoch, end) = old.map_or((0, -1, 0), |old| (old.sequence, old.leader_epoch, old.offsets.end));
    ensure!(
        sequence.checked_add(1) == Some(new.sequence) && epoch <= new.leader_epoch,
        "unfenced: the previous manifest had sequence {sequence} and epoch {epoch}"
    );
    ensure!(
        (new.offsets.end >= end && new.set_aside.is_empty()) || !log.keeps_its_tier(),
        "set aside: the previous manifest ended at {end}"
    );
    Ok(())
}

/// An extent's producer state ends with each producer's last batch in that extent.
///
/// Clients seldom see a later state, because a follower truncates it and then fetches the rest. A leader that has only
/// the bucket cannot fetch anything.
fn check_producer_state(extent: &Extent, objects: &MemoryBucket) -> Checked {
    let object = objects.object(&extent.key).unwrap_or_default();
    let part = |start: u64, end: u64| object.get(start as usize..end as usize).ok_or("an extent's object is too short");

    let mut last_sequences = BTreeMap::new();
    for batch in iter_batches(part(extent.bytes.start, extent.bytes.end)?) {
        last_sequences.extend(BatchSequence::of(batch?.header()).map(|it| (it.producer_id, (it.epoch, it.last))));
    }

    // The state lies between the batches and the footer. A marker with a new epoch leaves its producer without a
    // sequence.
    let producers = snapshot::decode(part(extent.bytes.end, extent.footer.position)?)?;
    for stored in producers.active().filter(|it| it.last_sequence >= 0) {
        let last = last_sequences.get(&stored.producer_id);
        ensure!(
            last.is_none_or(|last| *last == (stored.epoch, stored.last_sequence)),
            "wrong producer state: the extent {:?} has {stored:?}, whose batches in it end at epoch and sequence {last:?}",
            extent.offsets
        );
    }
    Ok(())
}

/// The entries whose objects must exist.
fn live_entries(manifest: &Manifest) -> impl Iterator<Item = &Entry> {
    manifest.entries.iter().chain(&manifest.set_aside)
}

/// The keys of these entries, and of the extents in those of their pages that exist.
fn keys_of<'a>(entries: impl Iterator<Item = &'a Entry>, objects: &MemoryBucket) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for entry in entries {
        keys.insert(entry.key().to_owned());
        if let Entry::Page(entry) = entry
            && let Some(page) = objects.object(&entry.key).and_then(|bytes| Page::decode(&bytes).ok())
        {
            keys.extend(page.extents.into_iter().skip(entry.skipped_count as usize).map(|extent| extent.key));
        }
    }
    keys
}

impl fmt::Display for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.manifest() {
            Some(manifest) => {
                write!(f, "the manifest of epoch {} has {:?}", manifest.leader_epoch, manifest.summary())?
            }
            None => f.write_str("there is no manifest")?,
        }
        self.history.iter().try_for_each(|line| write!(f, "\n    {line}"))
    }
}
