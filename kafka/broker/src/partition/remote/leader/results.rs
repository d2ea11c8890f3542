//! Passes the results of requests and disk reads to the leader that waits for them, if it still does.

use super::machine::TieringLeader;
use super::scheduler::Permit;
use super::session::{Session, SessionId};
use super::{LeaderEntry, backup};
use crate::partition::PartitionKey;
use crate::partition::producers::{Producers, snapshot};
use crate::partition::remote::Tiering;
use crate::partition::remote::state::RemoteLog;
use crate::partition::replay::concat_chunks;
use crate::store::{ReadFault, Storage};
use tiering::request::{Failure, Response, Resumed};

/// A leader's request in flight.
#[derive(Debug)]
pub(crate) struct LeaderCall {
    key: PartitionKey,
    session: SessionId,
    kind: CallKind,
    /// The service holds an extent's memory until it responds, even if the session has ended.
    _permit: Permit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    /// Has the log end offset in the request, and the time at which the request was sent.
    Resume {
        log_end: i64,
        wall_ms: i64,
    },
    Append,
    PlanRetention,
    Trim,
}

impl LeaderCall {
    pub(super) fn new(key: PartitionKey, session: SessionId, kind: CallKind, permit: Permit) -> Self {
        LeaderCall { key, session, kind, _permit: permit }
    }

    pub(super) fn key(&self) -> PartitionKey {
        self.key
    }
}

impl<S: Storage> Tiering<'_, S> {
    pub(in crate::partition::remote) fn handle_leader_result(
        &mut self,
        call: LeaderCall,
        result: Result<Response, Failure>,
    ) {
        self.update_outage(call.kind, &result);
        self.update_leader(call.key, call.session, |tiering, leader| {
            let outcome =
                result.and_then(|response| tiering.apply_response(call.key, call.session, call.kind, leader, response));
            if let Err(failure) = outcome {
                tiering.fail_session(call.key, leader, &failure);
            }
        });
    }

    /// Handles the completion of an extent's disk read.
    pub(in crate::partition) fn handle_upload_read(
        &mut self,
        key: PartitionKey,
        session: SessionId,
        read: Result<Vec<S::Chunk>, ReadFault>,
    ) {
        self.update_leader(key, session, |tiering, leader| {
            if let Some(session) = leader.session_mut() {
                tiering.add_to_extent(key, session, read);
            }
        });
    }

    pub(super) fn add_to_extent(
        &self,
        key: PartitionKey,
        session: &mut Session,
        read: Result<Vec<S::Chunk>, ReadFault>,
    ) {
        let bytes = read.map(|chunks| concat_chunks(&chunks));
        let Err(fault) = session.handle_read(bytes.as_deref().map_err(ReadFault::clone)) else { return };
        let is_first = session.pause_reads(self.replicas.now_ms, self.bucket.settings.task_interval_ms);
        match fault {
            ReadFault::Corrupt(cause) | ReadFault::Io(cause) if is_first => {
                let name = &self.replicas.table[&key].name;
                tracing::warn!("{name}-{}: uploads wait, because its log cannot be read: {cause}", key.index);
            }
            ReadFault::Corrupt(_) | ReadFault::Io(_) => {}
            ReadFault::OffsetOutOfRange => marks::reached!("tiering: records were deleted during their upload"),
        }
    }

    /// Stale results count too, since they show the state of the bucket.
    fn update_outage(&mut self, kind: CallKind, result: &Result<Response, Failure>) {
        let scheduler = &mut self.state.leaders.scheduler;
        if let Err(failure @ (Failure::Unavailable(_) | Failure::Refused(_))) = result {
            if scheduler.record_outage(self.replicas.now_ms, self.bucket.settings.task_interval_ms) {
                tracing::warn!("uploads to tiered storage are paused, and local segments are kept: {failure}");
            }
        } else if result.is_ok() && matches!(kind, CallKind::Append | CallKind::Trim) && scheduler.end_outage() {
            marks::reached!("tiering: uploads continued after an outage");
            tracing::info!("uploads to tiered storage continue");
        }
    }

    /// Applies a result and wakes the leader, unless the result's session or term has ended.
    fn update_leader(
        &mut self,
        key: PartitionKey,
        session: SessionId,
        update: impl FnOnce(&mut Self, &mut TieringLeader),
    ) {
        let term = self
            .replicas
            .table
            .get(&key)
            .and_then(|partition| Some(partition.remote_term(partition.remote.as_deref()?)));
        let is_current = |led: &LeaderEntry| Some(led.term) == term && led.leader.is_in_session(session);
        if !self.state.leaders.by_key.get(&key).is_some_and(is_current) {
            marks::reached!("tiering: a leader ignored a stale result");
            // The term may return before the next tick, and its session must not continue without this result.
            if self.state.leaders.by_key.get(&key).is_some_and(|led| Some(led.term) != term) {
                self.reset_leader(key);
            }
            return;
        }

        let Some(mut led) = self.state.leaders.remove(key) else { return };
        update(self, &mut led.leader);
        self.state.leaders.insert(key, led);
        self.wake_leader(key);
    }

    fn apply_response(
        &mut self,
        key: PartitionKey,
        id: SessionId,
        kind: CallKind,
        leader: &mut TieringLeader,
        response: Response,
    ) -> Result<(), Failure> {
        match (kind, response, leader.session_mut()) {
            (CallKind::Resume { log_end, wall_ms }, Response::Resumed(resumed), None) => {
                leader.handle_resumed(self.begin_session(key, id, log_end, wall_ms, resumed)?);
            }
            (CallKind::Append, Response::Summary(summary), Some(session)) => {
                session.handle_appended(summary.clone());
                leader.handle_written();
                self.accept_summary(key, summary);
            }
            // A deposed leader's write has landed since the resume, so the manifest has records that this session has not compared.
            (CallKind::Trim, Response::Summary(summary), Some(session)) if session.is_behind(&summary) => {
                return Err(Failure::Conflict);
            }
            (CallKind::Trim, Response::Summary(summary), Some(session)) => {
                session.handle_trimmed(summary.clone());
                leader.handle_written();
                self.accept_summary(key, summary);
            }
            (CallKind::PlanRetention, Response::LogStart(log_start), Some(session)) => {
                session.handle_planned();
                if self.replicas.permits_expiry && !self.replicas.table[&key].region.is_read_only() {
                    self.expire_records(key, log_start);
                }
            }
            (kind, ..) => return Err(Failure::Corrupt(format!("the response does not match the request {kind:?}"))),
        }
        Ok(())
    }

    /// `log_end` is the end of the log that the service has compared with the manifest.
    pub(super) fn begin_session(
        &mut self,
        key: PartitionKey,
        id: SessionId,
        log_end: i64,
        wall_ms: i64,
        resumed: Resumed,
    ) -> Result<Session, Failure> {
        let partition = &self.replicas.table[&key];
        let (name, index, is_enabled) = (partition.name.clone(), key.index, partition.tiered().is_some());
        let known_set_aside_bytes = partition.tiered().and_then(RemoteLog::summary).map_or(0, |it| it.set_aside_bytes);

        // The service sets nothing aside for an empty log. Either the log continues the manifest from now on, or a
        // producer has appended first, and the next resume finds the divergence.
        if is_enabled && resumed.summary.offsets.end > log_end {
            let tiered_end = resumed.summary.offsets.end;
            if self.adopt_manifest(key, resumed) {
                marks::reached!("tiering: an empty leader adopted the manifest");
                if !self.replicas.table[&key].region.is_restoring() {
                    tracing::warn!(
                        "{name}-{index} is empty on its leader, and continues after offset {} from the bucket",
                        tiered_end - 1
                    );
                }
            }
            return Err(Failure::Conflict);
        }

        let Resumed { summary, producers, .. } = resumed;
        if !self.accept_summary(key, summary.clone()) {
            // A full disk truncates a leader's log too. The manifest cannot be verified until that has ended.
            if self.replicas.table[&key].status.is_truncating() {
                return Err(Failure::Conflict);
            }
            let cause = "its manifest is older than one that this replica has seen, or does not match its log. Check \
                         remote.log.storage.url";
            return Err(Failure::Corrupt(cause.to_owned()));
        }
        self.record_manifest_aligned(key);
        if is_enabled && summary.set_aside_bytes > known_set_aside_bytes {
            tracing::warn!(
                "{name}-{index}: the bucket has {} bytes of records that an unclean leader election or a failback has \
                 removed from the log. They are set aside until the topic is deleted, or its tiered storage is disabled",
                summary.set_aside_bytes
            );
        }

        // Without the old state, a follower that starts at the next extent may accept one duplicate per producer.
        let producers = match snapshot::decode(&producers) {
            Ok(producers) => producers,
            Err(_) if producers.is_empty() => Producers::default(),
            Err(error) => {
                tracing::warn!("{name}-{index}: ignoring the producer state in the bucket: {error}");
                Producers::default()
            }
        };

        let (mut session, partition) = (Session::new(id, summary, producers), &self.replicas.table[&key]);
        if partition.metadata.leader_epoch().0 > 0 {
            session.require_fence();
        }
        let first_dirty = self.replicas.store.first_dirty_offset(partition.log);
        let expired_before_ms = wall_ms.saturating_sub(partition.rules.delete_retention_ms);
        if partition.rules.is_compacted()
            && backup::may_lack_tombstones(session.summary(), first_dirty, expired_before_ms)
        {
            session.require_rewrite();
        }
        Ok(session)
    }

    fn fail_session(&self, key: PartitionKey, leader: &mut TieringLeader, failure: &Failure) {
        let is_first = leader.handle_failure(failure, self.replicas.now_ms, self.bucket.settings.task_interval_ms);
        let (name, index) = (&self.replicas.table[&key].name, key.index);
        match failure {
            Failure::Fenced => tracing::warn!("{name}-{index} stops its uploads: {failure}"),
            Failure::Corrupt(_) | Failure::NotCovered(_) if is_first => {
                tracing::error!("{name}-{index} cannot update its remote tier, and will retry: {failure}");
            }
            _ => tracing::debug!("{name}-{index} will resume its uploads: {failure}"),
        }
    }
}
