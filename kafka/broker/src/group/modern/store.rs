//! Stores the records of one `GroupUpdate` of a consumer, share or streams group, and defers its response. The
//! response waits until those records and all earlier ones of the group are durable, so a client never sees state that
//! a restart could lose. The exception is a single record that exceeds the maximum batch size, which is never stored.
//!
//! A failed append is not rolled back in memory: the members get an error in place of the new state, and retry.
//! Instead, the group's next update rewrites all records of the group.

use super::{GroupUpdate, ModernGroup};
use crate::group::classic::join::JoinReply;
use crate::group::classic::sync::SyncReply;
use crate::group::effects::{Continuation, GroupContext, Reply, append_error};
use crate::group::ids::{AppendToken, GroupId, MemberId, RequestTicket};
use crate::group::records::{GroupRecord, batches};
use crate::group::state::{Group, GroupKind};
use protocol::ErrorCode;
use std::collections::BTreeSet;

/// A response that waits for records to be durable.
#[derive(Debug)]
pub(crate) struct DeferredReply {
    /// The request.
    pub(crate) to: RequestTicket,
    /// The response if the append succeeds.
    pub(crate) reply: Reply,
}

impl DeferredReply {
    /// Sends the response, or an error if the append has failed.
    pub(crate) fn complete(self, cx: &mut GroupContext, result: Result<(), ErrorCode>) {
        let reply = match result {
            Ok(()) => self.reply,
            Err(error) => failed(self.reply, append_error(error, ErrorCode::UnknownServerError)),
        };
        cx.reply(self.to, reply);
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

/// Tracks how far the log has caught up with a group's state in memory.
#[derive(Debug, Default)]
pub(crate) struct PersistenceState {
    /// An append has failed, so the group's next update rewrites all of the group's records.
    needs_rewrite: bool,
    /// Removed members whose tombstones are not known to be durable.
    removed_members: BTreeSet<MemberId>,
    last_append: Option<AppendToken>,
    /// The error of the latest failed append, and the group's newest append at the time of that failure. The responses
    /// of all appends up to that one get the error.
    failed_through: Option<(ErrorCode, AppendToken)>,
}

impl PersistenceState {
    /// Records that a member was removed, so that its tombstones are written again if an append fails.
    pub(crate) fn mark_removed(&mut self, id: &MemberId) {
        self.removed_members.insert(id.clone());
    }

    /// Records the result of an append, and returns the result for the responses that wait for it. An append that was in
    /// flight behind a failed one counts as failed too, because its responses may reveal the state that the log lacks.
    pub(crate) fn on_stored(
        &mut self,
        group: &GroupId,
        token: AppendToken,
        result: Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        match result {
            Err(error) => {
                tracing::warn!(%group, ?error, "the append of a group's records failed");
                self.needs_rewrite = true;
                // MESSAGE_TOO_LARGE does not fail the appends behind it. The oversized record recurs in every rewrite,
                // so the responses to all members would otherwise fail until the member with that record has left.
                if error != ErrorCode::MessageTooLarge {
                    self.failed_through = self.last_append.map(|last| (error, last));
                }
            }
            Ok(()) if self.last_append == Some(token) && !self.needs_rewrite => self.removed_members.clear(),
            Ok(()) => {}
        }
        match self.failed_through {
            Some((error, last)) if token.0 <= last.0 => result.and(Err(error)),
            Some(_) | None => result,
        }
    }
}

impl dyn ModernGroup {
    /// Tombstones of removed members that a failed append may have left in the log. A rewrite does not mention such
    /// members.
    fn removed_member_tombstones(&mut self, group: &GroupId) -> Vec<GroupRecord> {
        let removed_members = self.persistence().removed_members.clone();
        removed_members
            .iter()
            .filter(|id| !self.has_member(id))
            .flat_map(|id| self.member_tombstones(group, id))
            .collect()
    }

    /// All tombstones that are needed to delete or convert the group.
    pub(crate) fn all_tombstones(&mut self, group: &GroupId) -> Vec<GroupRecord> {
        let mut records =
            if self.persistence().needs_rewrite { self.removed_member_tombstones(group) } else { Vec::new() };
        records.extend(self.tombstones(group));
        records
    }
}

impl Group {
    /// Fences a member whose session or rebalance timeout has expired.
    pub(crate) fn on_member_timeout(&mut self, cx: &mut GroupContext, id: &MemberId, why: &'static str) {
        let GroupKind::Modern(state) = &mut self.kind else { return };
        if !state.has_member(id) {
            return;
        }

        tracing::info!(group = %self.id, member = %id, why, "member fenced");
        let mut update = GroupUpdate::new(cx, &self.id);
        state.fence(&mut update, id);
        let records = update.records;
        self.store_and_maybe_downgrade(cx, records, None);
    }

    /// `Timer::Assign` has fired.
    pub(crate) fn on_assignment_due(&mut self, cx: &mut GroupContext) {
        let GroupKind::Modern(state) = &mut self.kind else { return };
        let mut update = GroupUpdate::new(cx, &self.id);
        state.assign_if_due(&mut update);
        let records = update.records;
        self.store(cx, records, None);
    }

    /// Appends the group's records, and sends the response once they are durable. Without records, the response still
    /// waits for the group's last append.
    pub(crate) fn store(
        &mut self,
        cx: &mut GroupContext,
        mut records: Vec<GroupRecord>,
        deferred: Option<DeferredReply>,
    ) {
        let GroupKind::Modern(state) = &mut self.kind else { return self.append_batches(cx, records, deferred) };

        // After a failed append the log lacks part of the group's state, so write all of the group's records again.
        // They replace the records of this update, except for its tombstones, which are still needed.
        if std::mem::take(&mut state.persistence().needs_rewrite) {
            records.retain(|record| record.value.is_none());
            records.extend(state.removed_member_tombstones(&self.id));
            records.extend(state.all_records(&self.id));
        }
        let last = state.persistence().last_append;
        match deferred {
            // This update changed nothing, but its response may reveal the state of an append that is still in flight.
            Some(deferred) if records.is_empty() => match last.and_then(|token| cx.deferred_replies(token)) {
                Some(others) => others.push(deferred),
                None => deferred.complete(cx, Ok(())),
            },
            deferred => self.append_batches(cx, records, deferred),
        }
    }

    /// Appends the records in as many batches as necessary. The response waits for the last one.
    fn append_batches(&mut self, cx: &mut GroupContext, records: Vec<GroupRecord>, deferred: Option<DeferredReply>) {
        let mut batches = batches(records, cx.settings.batch_bytes_max);
        let Some(last) = batches.pop() else {
            return deferred.into_iter().for_each(|deferred| deferred.complete(cx, Ok(())));
        };
        for batch in batches {
            cx.append(self.partition, batch, self.append_callback(Continuation::Modern { deferred: Vec::new() }));
        }
        let token = cx.append(
            self.partition,
            last,
            self.append_callback(Continuation::Modern { deferred: deferred.into_iter().collect() }),
        );
        if let GroupKind::Modern(state) = &mut self.kind {
            state.persistence().last_append = Some(token);
        }
    }
}
