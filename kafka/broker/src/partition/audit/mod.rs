//! The audit of the bucket: once per `remote.log.audit.interval.ms`, a shard reads back the objects of each partition that it
//! leads. It reports what is missing or corrupt, and tiering uploads it again if the leader still has the records.
//!
//! One request is in flight at a time, with a pause after each. The restore point is the controller's
//! (`backup/points/audit.rs`).

mod findings;
mod schedule;

use super::PartitionKey;
use super::remote::{BucketLink, RemoteCall};
use super::replicas::{BucketLoss, Change, FollowUp, Replicas};
use crate::backup::stream::BackupStream;
use crate::io::Now;
use crate::store::Storage;
use findings::{Findings, describe_journal};
use schedule::{Schedule, scan_pause_ms};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use tiering::audit::{Audit, Audited, Damage, DamageKind};
use tiering::request::RemotePartition;
use tiering::task::Task;

/// With the default interval, requests are a second apart.
const STEPS_PER_INTERVAL: u64 = 86_400;

/// One request of the audit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuditStep {
    /// The next extents of a partition. The steps for its later ones follow.
    Round { key: PartitionKey, from: i64, round: u64 },
    /// The extent that ends just above `from`, which was damaged.
    Recheck { key: PartitionKey, from: i64 },
    /// The journal's sections of all partitions that the shard leads.
    Journal,
}

/// The state of one shard's [`Audits`]. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct ShardAudits {
    /// `None` until a replica has a remote tier.
    schedule: Option<Schedule>,
    /// A long log goes to the back after each step, so it delays no other.
    queue: VecDeque<AuditStep>,
    /// `u64::MAX` while a request is in flight.
    next_step_ms: u64,
    findings: Findings,
}

impl ShardAudits {
    /// When [`Audits::drive`] is due.
    #[inline]
    pub(super) fn next_deadline(&self, bucket: &BucketLink) -> u64 {
        if !bucket.is_in_use() {
            return u64::MAX;
        }
        let interval_ms = bucket.settings.audit_interval_ms;
        let step_ms = if self.queue.is_empty() { u64::MAX } else { self.next_step_ms };
        self.schedule.map_or(0, |it| it.due_ms(interval_ms)).min(step_ms).min(self.findings.recheck_ms(interval_ms))
    }

    /// How many objects are missing or corrupt.
    pub(super) fn damage_count(&self) -> u64 {
        self.findings.count() as u64
    }

    /// What is wrong with one of them, and its partition.
    pub(super) fn first_damage(&self) -> Option<(PartitionKey, String)> {
        self.findings.first()
    }
}

/// See the module comment.
pub(super) struct Audits<'a, S: Storage> {
    state: &'a mut ShardAudits,
    bucket: &'a mut BucketLink,
    /// It knows what the journal must have.
    backup: &'a BackupStream,
    replicas: Replicas<'a, S>,
}

impl<'a, S: Storage> Audits<'a, S> {
    pub(super) fn new(
        state: &'a mut ShardAudits,
        bucket: &'a mut BucketLink,
        backup: &'a BackupStream,
        replicas: Replicas<'a, S>,
    ) -> Self {
        Audits { state, bucket, backup, replicas }
    }

    /// Findings outlast a change of leader, since the new one may not audit the partition for a day.
    pub(super) fn handle(&mut self, key: PartitionKey, change: Change<'_>) {
        if matches!(change, Change::Closed { .. } | Change::Reconfigured { .. }) && self.audited_id(key).is_none() {
            self.state.findings.forget(key);
        }
    }

    pub(super) fn drive(&mut self, now: Now) {
        if now.mono_ms < self.state.next_deadline(self.bucket) {
            return;
        }
        let interval_ms = self.bucket.settings.audit_interval_ms;
        let schedule = self.state.schedule.get_or_insert_with(|| Schedule::new(now));
        if schedule.due_ms(interval_ms) <= now.mono_ms {
            let scan = schedule.scan(now.mono_ms, interval_ms);
            self.queue_rounds(|key| scan.due_round(key));
        }
        if self.state.findings.recheck_ms(interval_ms) <= now.mono_ms {
            self.queue_rechecks();
        }

        while self.state.next_step_ms <= now.mono_ms
            && let Some(step) = self.state.queue.pop_front()
        {
            if let Some(audit) = self.request(step) {
                self.state.next_step_ms = u64::MAX;
                self.bucket.send_task(Task::Audit(audit), RemoteCall::Audit(step), now.mono_ms);
            }
        }
    }

    /// `audited` is `None` after a failure, which the bucket's health reports.
    pub(super) fn handle_result(&mut self, step: AuditStep, audited: Option<Audited>) {
        let interval_ms = self.bucket.settings.audit_interval_ms;
        let pause_ms = if audited.is_some() { interval_ms / STEPS_PER_INTERVAL } else { scan_pause_ms(interval_ms) };
        self.state.next_step_ms = self.replicas.now_ms.saturating_add(pause_ms);

        match (step, audited) {
            (AuditStep::Round { key, from, round }, Some(Audited::Extents { end, damage })) => {
                self.handle_extents(key, from..end, &damage);
                self.state.queue.extend((from < end && end < i64::MAX).then_some(AuditStep::Round {
                    key,
                    from: end,
                    round,
                }));
            }
            (AuditStep::Recheck { key, from }, Some(Audited::Extents { end, damage })) => {
                self.handle_extents(key, from..end, &damage);
            }
            (AuditStep::Journal, Some(Audited::Journal(lacking))) => self.handle_journal(lacking),
            _ => self.state.queue.push_back(step),
        }
    }

    fn queue_rounds(&mut self, due_round: impl Fn(PartitionKey) -> Option<u64>) {
        let led = self.replicas.table.iter().filter(|(_, partition)| partition.status.is_leader());
        let due = Vec::from_iter(led.filter_map(|(key, _)| Some((*key, due_round(*key)?))));
        for (key, round) in due {
            let is_queued = |step: &AuditStep| matches!(step, AuditStep::Round { key: of, .. } if *of == key);
            if !self.state.queue.iter().any(is_queued) {
                self.state.queue.push_back(AuditStep::Round { key, from: 0, round });
            }
        }

        // The journal has the turn of the shard's first partition.
        let is_due = self.backup.listed().next().is_some_and(|(key, _)| due_round(key).is_some());
        if is_due && !self.state.queue.contains(&AuditStep::Journal) {
            self.state.queue.push_back(AuditStep::Journal);
        }
    }

    fn queue_rechecks(&mut self) {
        let next = self.state.findings.begin_recheck(self.replicas.now_ms);
        if !self.state.queue.iter().any(|step| matches!(step, AuditStep::Recheck { .. })) {
            self.state.queue.extend(next.into_iter().map(|(key, from)| AuditStep::Recheck { key, from }));
        }

        // Only an extent heals the journal, so that needs no request.
        let covered_ends = BTreeMap::from_iter(self.backup.listed().map(|(key, it)| (key, it.covered_end())));
        self.state.findings.journal.retain(|key, offsets| covered_ends.get(key).is_some_and(|end| *end < offsets.end));
        for key in self.state.findings.journal.keys() {
            self.replicas.follow_up(FollowUp::Report(*key, Change::BucketLost(BucketLoss::Journal)));
        }
    }

    /// `None` if the step is no longer needed.
    fn request(&mut self, step: AuditStep) -> Option<Audit> {
        let (key, from, round) = match step {
            AuditStep::Round { key, from, round } => (key, from, round),
            AuditStep::Recheck { key, from } => self.state.findings.has_next(key, from).then_some((key, from, 0))?,
            AuditStep::Journal => {
                let with_runs = self.backup.listed().filter(|(_, progress)| !progress.runs.is_empty());
                let progress = Vec::from_iter(with_runs.map(|(_, progress)| progress.clone()));
                let directory = Arc::clone(self.backup.cluster_id());
                return (!progress.is_empty()).then_some(Audit::Journal { directory, progress });
            }
        };
        let Some(partition) = self.audited_id(key).cloned() else {
            self.state.findings.forget(key);
            return None;
        };

        // A follower does not learn that the leader has begun a new manifest for a backup.
        let replica = self.replicas.table.get(&key)?;
        let summary = replica.remote.as_ref()?.summary().filter(|it| it.oldest.is_some());
        let summary = summary.filter(|_| replica.status.is_leader() || replica.tiered().is_some());
        let (min_sequence, suspects) = (summary.map_or(0, |it| it.sequence), self.state.findings.suspects(key, from));
        Some(Audit::Extents { partition, from, min_sequence, round, suspects })
    }

    fn handle_extents(&mut self, key: PartitionKey, checked: Range<i64>, found: &[Damage]) {
        let Some(name) = self.audited_id(key).map(|id| Arc::clone(&id.topic.name)) else { return };
        for damage in self.state.findings.replace(key, checked, found, self.replicas.now_ms) {
            tracing::error!("the audit of {name}-{} has found that {}", key.index, damage.cause);
        }
        for Damage { kind, offsets, .. } in found {
            let loss = match kind {
                DamageKind::Extent => BucketLoss::Extent { start: offsets.start, end: offsets.end },
                DamageKind::MissingManifest => BucketLoss::Manifest,
                _ => continue,
            };
            self.replicas.follow_up(FollowUp::Report(key, Change::BucketLost(loss)));
        }
    }

    fn handle_journal(&mut self, lacking: Vec<(RemotePartition, Range<i64>)>) {
        let mut lacking = BTreeMap::from_iter(lacking);
        for (key, progress) in self.backup.listed() {
            let Some(offsets) = lacking.remove(&progress.partition).filter(|it| it.end > progress.covered_end()) else {
                continue;
            };
            let name = &progress.partition.topic.name;
            tracing::error!("the audit of {name}-{} has found that {}", key.index, describe_journal(&offsets));
            self.state.findings.journal.insert(key, offsets);
            self.state.findings.note_change(self.replicas.now_ms);
            self.replicas.follow_up(FollowUp::Report(key, Change::BucketLost(BucketLoss::Journal)));
        }
    }

    /// The name in the bucket of a replica that is tiered or backed up.
    fn audited_id(&self, key: PartitionKey) -> Option<&RemotePartition> {
        let remote = self.replicas.table.get(&key)?.remote.as_deref()?;
        (remote.config().is_enabled || remote.config().is_backed_up).then(|| remote.id())
    }
}
