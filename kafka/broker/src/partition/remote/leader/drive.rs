//! Carries out a leader's decisions: reads its log, sends its requests, and raises its log start offset.

use super::backlog::Backlog;
use super::backup::{BackupView, extent_age_ms};
use super::extent::BuiltExtent;
use super::machine::{Step, TieringLeader, Work};
use super::results::{CallKind, LeaderCall};
use super::scheduler::Turn;
use super::session::{Progress, Session, SessionId};
use super::upload::{self, ExtentPlan, Upload};
use super::view::LogView;
use super::{LeaderEntry, RECHECK_MS, Term, TierSizes};
use crate::backup::stream::LogState;
use crate::io::{Now, Offset, Timer};
use crate::partition::PartitionKey;
use crate::partition::fetch::disk::DiskRead;
use crate::partition::remote::state::RemoteLog;
use crate::partition::remote::{Tiering, TieringCall};
use crate::partition::replica::Partition;
use crate::partition::replica::status::Health;
use crate::partition::table::Subscriber;
use crate::store::Storage;
use tiering::request::{DISCARDED_LOG, NewExtent, Operation, Request};
use tiering::summary::Summary;

impl<S: Storage> Tiering<'_, S> {
    /// Does what a partition's leader can do now. With a `turn`, it may start the operation that it has queued for.
    pub(super) fn drive_leader(&mut self, now: Now, key: PartitionKey, turn: Option<Turn>) {
        let old = self.state.leaders.remove(key);
        let Some(partition) = self.replicas.table.get(&key).filter(|partition| partition.status.is_leader()) else {
            self.state.leaders.forget(key);
            let (partition, store) = (self.replicas.table.get(&key), &*self.replicas.store);
            if !self.backup.depose(key, |epoch| partition.map_or(0, |it| it.committed_end_of_epoch(store, epoch))) {
                self.retire_from_backup(key);
            }
            return;
        };
        let Some(remote) = partition.remote.as_deref() else { return };
        let term = partition.remote_term(remote);
        let old_backlog = old.as_ref().and_then(|old| old.backlog);
        let mut leader = match old {
            Some(old) if old.term == term => old.leader,
            _ => TieringLeader::new(partition.resume_threshold(remote)),
        };
        if partition.has_unaligned_manifest() {
            if self.bucket.settings.has_bucket {
                leader.require_session();
            } else {
                self.record_manifest_aligned(key);
            }
        }
        let backup = self.backup_view(now, key, &mut leader);

        // This comes first, so that the leader also sees the changes that it causes itself.
        self.replicas.table.subscribe(Subscriber::TieringLeaders, &key);
        let mut timer = Timer::new(now);
        if let Some(session) = leader.session_mut() {
            self.continue_extent(now, key, session, &mut timer);
        }
        let mut view = LogView { backup, ..self.log_view(now, key) };
        if let (Some(session), Some(purge)) = (leader.session_mut(), self.bucket.settings.purging_since_ms) {
            session.follow_purge(purge, &view, self.replicas.table[&key].rules.is_compacted());
        }
        let mut is_extent_due = false;
        if term.is_usable {
            let work = self.decide(key, &leader, &mut view, &mut timer);
            is_extent_due = matches!(work.upload, Upload::Extent(_));
            if let Some(step) = work.step {
                self.start_step(now, key, &mut leader, step, turn);
            }
            if let (Upload::Extent(plan) | Upload::Rewrite(plan), Some(session)) = (work.upload, leader.session_mut()) {
                self.start_extent(now, key, session, plan, turn, &mut timer);
            }
        }

        if backup.is_some() {
            let session = leader.session().filter(|_| term.is_usable);
            self.report_to_backup(key, session, is_extent_due || session.is_none_or(Session::is_uploading));
        } else if !term.is_enabled && leader.session().is_some_and(Session::is_bucket_empty) {
            return self.close_remote_log(key);
        } else {
            self.retire_from_backup(key);
        }
        let summary = leader.session().map(Session::summary).or(self.remote_log(key).summary());
        let tiered_end = summary.map_or(0, |summary| summary.offsets.end);
        let sizes = TierSizes {
            remote_bytes: summary.map_or(0, |summary| summary.size_bytes),
            set_aside_bytes: summary.map_or(0, |summary| summary.set_aside_bytes),
            pending_bytes: upload::pending_bytes(&view, tiered_end),
        };
        // Without a backup, held-back uploads are detected in `is_upload_blocked`, and only cleared here.
        if backup.is_some() || sizes.pending_bytes == 0 {
            self.state.leaders.update_hold(key, upload::is_held_by_backup(&view, tiered_end), now.mono_ms);
        }
        let backlog = upload::due_end(&view, tiered_end).map(|end| {
            let current = Backlog::new(now.mono_ms, sizes.pending_bytes, end);
            old_backlog.map_or(current, |old| old.advance(current, tiered_end))
        });
        timer.wake_at(backlog.map_or(u64::MAX, Backlog::due_ms));
        self.state.leaders.insert(key, LeaderEntry { term, leader, sizes, backlog });
        self.state.leaders.scheduler.wake_at(key, timer.wake_ms);
    }

    /// Applies the deletions that need no request, and returns the requests that are due after them.
    fn decide(&mut self, key: PartitionKey, leader: &TieringLeader, view: &mut LogView, timer: &mut Timer) -> Work {
        if let Some(log_start) = leader.missed_log_start(view, timer) {
            let name = &self.replicas.table[&key].name;
            tracing::info!("{name}-{}: an earlier leader has deleted the records below offset {log_start}", key.index);
            self.raise_log_start(key, Offset(log_start));
            *view = LogView { backup: view.backup, ..self.log_view(view.now, key) };
        }

        let none = Summary::default();
        let mut work = leader.next_work(view, self.remote_log(key).summary().unwrap_or(&none), timer);
        if let Some(log_start) = work.log_start {
            let hold = view.backup.and_then(|_| self.backup_hold(key)).filter(|hold| *hold < log_start);
            if hold.is_some() {
                timer.after(RECHECK_MS);
            }
            self.expire_records(key, hold.unwrap_or(log_start));
            *view = LogView { backup: view.backup, ..self.log_view(view.now, key) };
            work = leader.next_work(view, self.remote_log(key).summary().unwrap_or(&none), timer);
        }
        if self.bucket.settings.has_bucket { work } else { Work::NONE }
    }

    /// Raises the log start offset for total retention.
    pub(super) fn expire_records(&mut self, key: PartitionKey, log_start: i64) {
        let Some(partition) = self.replicas.table.get(&key).filter(|it| it.offsets.log_start().0 < log_start) else {
            return;
        };
        marks::reached!("tiering: total retention raised the log start offset");
        tracing::info!("{}-{}: retention deletes the records below offset {log_start}", partition.name, key.index);
        self.raise_log_start(key, Offset(log_start));
    }

    /// Sends a request without records, or queues for its turn.
    fn start_step(&mut self, now: Now, key: PartitionKey, leader: &mut TieringLeader, step: Step, turn: Option<Turn>) {
        if turn != Some(Turn::Request) {
            return self.state.leaders.scheduler.enqueue(key, Turn::Request);
        }
        let (partition, interval_ms) = (&self.replicas.table[&key], self.bucket.settings.task_interval_ms);
        let leader_epoch = partition.metadata.leader_epoch().0;

        let (session, kind, operation) = match (step, leader.session_mut()) {
            (Step::Resume, _) => {
                self.state.leaders.last_session += 1;
                let session = SessionId(self.state.leaders.last_session);
                leader.begin_resume(session);
                let log = partition.offsets.log_start().0..partition.offsets.log_end().0;
                let (kind, epochs) = (
                    CallKind::Resume { log_end: log.end, wall_ms: now.wall_ms },
                    partition.leader_epochs(self.replicas.store),
                );
                // During a restore, a follower may have learned the log start offset and nothing else. Like a replica that
                // has never had a record, it knows no better than the manifest.
                let log = match log.is_empty() {
                    true if partition.region.is_restoring() => 0..0,
                    true if partition.tiered().is_some() && partition.region.may_truncate_tail() => DISCARDED_LOG,
                    _ => log,
                };
                (session, kind, Operation::Resume { leader_epoch, log, epochs })
            }
            (Step::PlanRetention(limits), Some(session)) => {
                session.begin_plan(now.mono_ms.saturating_add(interval_ms));
                (session.id(), CallKind::PlanRetention, Operation::PlanRetention(limits))
            }
            (Step::Trim(log_start), Some(session)) => {
                session.begin_trim(now.mono_ms + interval_ms.min(RECHECK_MS));
                // Garbage is due by the wall clock, but is deleted only once the start of the window has passed that time.
                let now_ms = self.window_start_ms().map_or(now.wall_ms, |start_ms| start_ms.min(now.wall_ms));
                let grace_ms = self
                    .remote_log(key)
                    .config()
                    .file_delete_delay_ms
                    .saturating_add(self.bucket.removal_time_ms(now.wall_ms).abs_diff(now_ms));
                (session.id(), CallKind::Trim, Operation::Trim { leader_epoch, log_start, now_ms, grace_ms })
            }
            (Step::PlanRetention(_) | Step::Trim(_), None) => unreachable!("only a session cleans up"),
        };
        let permit = self.state.leaders.scheduler.permit(Turn::Request, now.mono_ms);
        self.send_leader_request(operation, LeaderCall::new(key, session, kind, permit));
    }

    /// Starts to read an extent, or queues for its turn.
    fn start_extent(
        &mut self,
        now: Now,
        key: PartitionKey,
        session: &mut Session,
        plan: ExtentPlan,
        turn: Option<Turn>,
        timer: &mut Timer,
    ) {
        let size_bytes_max = plan.size_bytes_max(self.bucket.limits.upload_bytes);
        let wanted = Turn::Extent(size_bytes_max);
        if turn != Some(wanted) {
            self.state.leaders.scheduler.enqueue(key, wanted);
        } else if self.is_upload_blocked(key, &plan) {
            timer.after(RECHECK_MS);
        } else {
            let permit = self.state.leaders.scheduler.permit(wanted, now.mono_ms);
            session.begin_extent(plan, size_bytes_max, now.wall_ms, permit);
            timer.after(0);
        }
    }

    /// Whether the segment waits for a repair, or for the other region.
    fn is_upload_blocked(&mut self, key: PartitionKey, plan: &ExtentPlan) -> bool {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return true };
        let stable_end = partition.last_stable_offset().min(Offset(plan.segment.end));
        let damaged = self.replicas.store.damaged_offsets(partition.log).unwrap_or_default();
        // With a backup, the plan already ends at or below `final_end`.
        let is_backed_up = partition.remote.as_ref().is_some_and(|remote| remote.config().is_backed_up);
        let is_held = !is_backed_up && partition.uploadable_end(self.region, self.replicas.now_ms) < stable_end;
        self.state.leaders.update_hold(key, is_held, self.replicas.now_ms);
        is_held || damaged.iter().any(|range| range.start < plan.segment.end && range.end > plan.read_start)
    }

    /// Makes the next read of an extent, or sends it if it is complete. One read per tick keeps the shard responsive.
    fn continue_extent(&mut self, now: Now, key: PartitionKey, session: &mut Session, timer: &mut Timer) {
        let partition = &self.replicas.table[&key];
        let (log, leader_epoch) = (partition.log, partition.metadata.leader_epoch().0);
        session.follow_local_start(partition.offsets.local_start().0);
        match session.poll_extent(&partition.producers) {
            None => {}
            Some(Progress::Read(range)) => {
                let purpose = |check| DiskRead::Upload(key, session.id(), check);
                let Some(read) = self.replicas.read_for_upload(log, range, purpose) else { return };
                self.add_to_extent(key, session, read);
                timer.after(0);
            }
            Some(Progress::Append(built)) => {
                let log_start = built.log_start;
                let append = |extent| Operation::Append { leader_epoch, log_start, now_ms: now.wall_ms, extent };
                self.send_extent(key, session.id(), built, append);
            }
            Some(Progress::Rewrite(built)) => {
                let rewrite = |extent| Operation::Rewrite { leader_epoch, now_ms: now.wall_ms, extent };
                self.send_extent(key, session.id(), built, rewrite);
            }
        }
    }

    fn send_extent(
        &mut self,
        key: PartitionKey,
        session: SessionId,
        built: BuiltExtent,
        operation: impl FnOnce(NewExtent) -> Operation,
    ) {
        self.state.leaders.scheduler.settle_quota(
            built.planned_bytes,
            built.extent.batches.len(),
            self.replicas.now_ms,
        );
        self.send_leader_request(
            operation(built.extent),
            LeaderCall::new(key, session, CallKind::Append, built.permit),
        );
    }

    /// `None` unless the partition is backed up.
    fn backup_view(&mut self, now: Now, key: PartitionKey, leader: &mut TieringLeader) -> Option<BackupView> {
        let config = Some(*self.remote_log(key).config()).filter(|config| config.is_backed_up)?;
        let schedule = leader.schedule_mut();

        // Calling `Partition::uploadable_end` counts as a change of the partition, which would keep an idle one awake.
        let mut final_end = schedule.final_end();
        if final_end != self.replicas.table[&key].last_stable_offset().0 {
            final_end = self.replicas.table.get_mut(&key)?.uploadable_end(self.region, self.replicas.now_ms).0;
        }
        let (partition, settings) = (&self.replicas.table[&key], &self.bucket.settings);
        let period_ms = extent_age_ms(settings.backup_interval_ms);
        schedule.follow_purge(settings.purging_since_ms, partition.offsets.high_watermark().0);
        let view = schedule.advance(key, final_end, now.wall_ms, period_ms);

        let backed_up_end = self.backup.backed_up_end(key, partition.metadata.leader_epoch().0);
        let may_rewrite = config.is_backup_only()
            && if partition.rules.is_compacted() {
                backed_up_end >= Some(self.replicas.store.first_dirty_offset(partition.log))
            } else {
                settings.purging_since_ms.is_some()
            };

        // Retention trims a manifest at least once per period, and that write can forget the garbage too.
        let is_patient = settings.purging_since_ms.is_none();
        let patience_ms = (period_ms + period_ms / 4).min(settings.window_ms.try_into().unwrap_or(i64::MAX));
        let expired_ms = self.window_start_ms().map(|ms| (ms - if is_patient { patience_ms } else { 0 }).max(0));
        Some(BackupView { may_rewrite, expired_ms, ..view })
    }

    fn window_start_ms(&self) -> Option<i64> {
        self.bucket.window_start_ms.filter(|_| !marks::injected_bug!("tiering: the backup follows a loss"))
    }

    pub(super) fn backup_hold(&self, key: PartitionKey) -> Option<i64> {
        self.backup.retention_hold(key, self.replicas.now_ms, self.bucket.settings.backup_interval_ms)
    }

    fn report_to_backup(&mut self, key: PartitionKey, session: Option<&Session>, is_uploading: bool) {
        let partition = &self.replicas.table[&key];
        let (Some(remote), Some(leader)) = (partition.remote.as_deref(), partition.status.as_leader()) else { return };
        let log = LogState {
            leader_epoch: partition.metadata.leader_epoch().0,
            epoch_start: leader.epoch_start_offset().0,
            // Records below it that a repair may yet restore must stay in the backup.
            log_start: partition.offsets.log_start_before_loss().0,
            high_watermark: partition.offsets.high_watermark().0,
            log_end: partition.offsets.log_end().0,
            tiered_end: session.map(|session| session.summary().offsets.end),
            is_uploading,
        };
        self.backup.observe(key, remote.id(), log, self.replicas.now_ms);
        let hold = self.backup_hold(key);
        partition.set_backup_hold(self.replicas.store, hold);
    }

    fn send_leader_request(&mut self, operation: Operation, call: LeaderCall) {
        let id = self.remote_log(call.key()).id().clone();
        self.send(Request::Partition(id, operation), TieringCall::Leader(call));
    }

    fn log_view(&self, now: Now, key: PartitionKey) -> LogView {
        let (partition, remote) = (&self.replicas.table[&key], self.remote_log(key));
        let offsets = &partition.offsets;
        LogView {
            now,
            config: *remote.config(),
            segments: self.replicas.store.describe_segments(partition.log),
            replicated_start: partition.replicated_log_start(self.replicas.store).0,
            log_start: offsets.log_start().0,
            local_start: offsets.local_start().0,
            lost: remote.lost.as_ref().map_or(0..0, |lost| lost.start.0..lost.end.0),
            last_stable_offset: partition.last_stable_offset().0,
            high_watermark: offsets.high_watermark().0,
            permits_expiry: self.replicas.permits_expiry,
            is_read_only: partition.region.is_read_only(),
            backup: None,
        }
    }

    /// The remote tier of the partition that is being driven.
    fn remote_log(&self, key: PartitionKey) -> &RemoteLog {
        let Some(remote) = self.replicas.table[&key].remote.as_deref() else {
            unreachable!("{key:?} has no remote tier")
        };
        remote
    }
}

impl<C> Partition<C> {
    pub(super) fn remote_term(&self, remote: &RemoteLog) -> Term {
        let is_enabled = remote.config().is_enabled;
        let is_usable = self.leader().is_ok()
            && self.status.health() <= Health::Damaged
            && !self.is_restarting_at_tiered_offset()
            && !self.may_restore_start()
            && !self.may_have_missed_deletions()
            && (remote.is_log_start_known() || !is_enabled);
        Term { leader_epoch: self.metadata.leader_epoch(), is_enabled, is_usable }
    }

    /// The log start offset up to which a new leader need not read the manifest. `None` if it must read it at once.
    fn resume_threshold(&self, remote: &RemoteLog) -> Option<i64> {
        // After an unclean election of a new replica, the bucket may have the only records.
        let has_predecessor = self.metadata.leader_epoch().0 > 0;
        if !remote.config().is_enabled || (has_predecessor && self.offsets.log_end() == Offset(0)) {
            return None;
        }
        // The manifest has records that this log lacks, and no upload would be due until they are set aside.
        let known_end = remote.summary().map_or(0, |summary| summary.offsets.end);
        if known_end > self.offsets.log_end().0 {
            return None;
        }
        // A predecessor may have uploaded extents that the summary lacks, and stopped before it trimmed them.
        let log_start = self.offsets.log_start().0;
        Some(if has_predecessor { known_end.min(log_start) } else { log_start })
    }
}
