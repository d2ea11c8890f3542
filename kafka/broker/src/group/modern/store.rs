//! How a step of a modern group reaches the log, and its answer the client: behind its records, and behind all records of the
//! group before them, so that nobody is told what a restart could take back.
//!
//! What was refused is not undone in memory: members heard nothing of it, and may repeat themselves. Instead the next step writes the
//! whole group again.

use super::{ModernGroup, Step};
use crate::group::classic::join::JoinReply;
use crate::group::classic::sync::SyncReply;
use crate::group::effects::{Continuation, Effects, Reply, append_error};
use crate::group::ids::{AppendToken, GroupId, MemberId, RequestTicket};
use crate::group::records::{GroupRecord, batches};
use crate::group::state::{Group, GroupKind};
use protocol::ErrorCode;
use std::collections::BTreeSet;

/// An answer that waits for records.
#[derive(Debug)]
pub(crate) struct DeferredReply {
    /// The request.
    pub(crate) to: RequestTicket,
    /// The answer if they become durable.
    pub(crate) reply: Reply,
}

impl DeferredReply {
    /// Answers.
    pub(crate) fn complete(self, fx: &mut Effects, result: Result<(), ErrorCode>) {
        let reply = match result {
            Ok(()) => self.reply,
            Err(error) => failed(self.reply, append_error(error, ErrorCode::UnknownServerError)),
        };
        fx.reply(self.to, reply);
    }
}

fn failed(reply: Reply, error: ErrorCode) -> Reply {
    match reply {
        Reply::ShareHeartbeat(_) => Reply::ShareHeartbeat(Err(error.into())),
        Reply::ShareOffsets(_) => Reply::ShareOffsets(Err(error.into())),
        Reply::ShareIntent(_) => Reply::ShareIntent(Err(error)),
        Reply::ConsumerHeartbeat(_) => Reply::ConsumerHeartbeat(Err(error.into())),
        Reply::Join(join) => Reply::Join(JoinReply::error(&join.member, error)),
        Reply::StreamsHeartbeat(_) => Reply::StreamsHeartbeat(Err(error.into())),
        Reply::Sync(_) => Reply::Sync(SyncReply::error(error)),
        other => other,
    }
}

/// How far the log has followed a group's state in memory.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// An append failed: the next step writes the whole group.
    needs_snapshot: bool,
    /// Removed members whose tombstones are not known to be durable.
    removed_members: BTreeSet<MemberId>,
    last_append: Option<AppendToken>,
}

impl Journal {
    /// A member was removed. Its tombstones are written again if an append fails.
    pub(crate) fn note_removed(&mut self, id: &MemberId) {
        self.removed_members.insert(id.clone());
    }

    /// Records are durable, or were refused.
    pub(crate) fn on_stored(&mut self, group: &GroupId, token: AppendToken, result: Result<(), ErrorCode>) {
        match result {
            Err(error) => {
                tracing::warn!(%group, ?error, "a change of a group was not stored");
                self.needs_snapshot = true;
            }
            Ok(()) if self.last_append == Some(token) && !self.needs_snapshot => self.removed_members.clear(),
            Ok(()) => {}
        }
    }
}

impl dyn ModernGroup {
    /// Tombstones of removed members that a failed append may have left in the log. A snapshot does not mention such members.
    fn missed_tombstones(&mut self, group: &GroupId) -> Vec<GroupRecord> {
        let removed_members = self.journal().removed_members.clone();
        removed_members
            .iter()
            .filter(|id| !self.has_member(id))
            .flat_map(|id| self.member_tombstones(group, id))
            .collect()
    }

    /// Every tombstone that deleting or converting the group takes.
    pub(crate) fn all_tombstones(&mut self, group: &GroupId) -> Vec<GroupRecord> {
        let mut records = if self.journal().needs_snapshot { self.missed_tombstones(group) } else { Vec::new() };
        records.extend(self.tombstones(group));
        records
    }
}

impl Group {
    /// A member's session or rebalance timeout has passed.
    pub(crate) fn on_member_timeout(&mut self, fx: &mut Effects, id: &MemberId, why: &'static str) {
        let GroupKind::Modern(state) = &mut self.kind else { return };
        if !state.has_member(id) {
            return;
        }

        tracing::info!(group = %self.id, member = %id, why, "member fenced");
        let mut step = Step::new(fx, &self.id);
        state.fence(&mut step, id);
        let records = step.records;
        self.store_and_maybe_downgrade(fx, records, None);
    }

    /// `Timer::Assign` has fired.
    pub(crate) fn on_assignment_due(&mut self, fx: &mut Effects) {
        let GroupKind::Modern(state) = &mut self.kind else { return };
        let mut step = Step::new(fx, &self.id);
        state.assign_if_due(&mut step);
        let records = step.records;
        self.store(fx, records, None);
    }

    /// Appends records of the group; the answer follows once they are durable, and without records once those before are.
    pub(crate) fn store(&mut self, fx: &mut Effects, mut records: Vec<GroupRecord>, deferred: Option<DeferredReply>) {
        let GroupKind::Modern(state) = &mut self.kind else { return self.append_last(fx, records, deferred) };
        if std::mem::take(&mut state.journal().needs_snapshot) {
            records.retain(|record| record.value.is_none());
            records.extend(state.missed_tombstones(&self.id));
            records.extend(state.snapshot(&self.id));
        }
        let last = state.journal().last_append;
        match deferred {
            Some(deferred) if records.is_empty() => match last.and_then(|token| fx.deferred_replies(token)) {
                Some(others) => others.push(deferred),
                None => deferred.complete(fx, Ok(())),
            },
            deferred => self.append_last(fx, records, deferred),
        }
    }

    /// Appends in as many batches as it takes; the last one carries the answer.
    fn append_last(&mut self, fx: &mut Effects, records: Vec<GroupRecord>, deferred: Option<DeferredReply>) {
        let mut batches = batches(records, fx.settings.batch_bytes_max);
        let Some(last) = batches.pop() else {
            return deferred.into_iter().for_each(|deferred| deferred.complete(fx, Ok(())));
        };
        for batch in batches {
            fx.append(self.partition, batch, self.pending(Continuation::Modern { deferred: Vec::new() }));
        }
        let token = fx.append(
            self.partition,
            last,
            self.pending(Continuation::Modern { deferred: deferred.into_iter().collect() }),
        );
        if let GroupKind::Modern(state) = &mut self.kind {
            state.journal().last_append = Some(token);
        }
    }
}
