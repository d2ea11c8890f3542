//! The consumer's side of group membership: assigning and revoking partitions, and committing offsets.

use super::assign::{Assignor, PartitionKey};
use super::member::{Event, Member};
use super::{Consumer, PAUSE, Position};
use crate::failure::Failure;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a rebalance may take before the user is told about it.
const REBALANCE_NOTICE_DELAY: Duration = Duration::from_secs(5);

impl Consumer<'_> {
    pub(super) fn poll_group(&mut self) -> Result<(), Failure> {
        if self.rebalancing_since.is_some_and(|since| since.elapsed() > REBALANCE_NOTICE_DELAY) {
            self.rebalancing_since = None;
            self.sink.notice(
                "waiting for the group to rebalance: if a member exited without leaving, that takes its session timeout"
                    .to_owned(),
            );
        }
        while let Some(event) = self.member.as_ref().and_then(Member::poll) {
            self.handle_event(event)?;
        }
        Ok(())
    }

    pub(super) fn handle_event(&mut self, event: Event) -> Result<(), Failure> {
        match event {
            Event::Assigned(places) => self.assign(places),
            Event::Rebalance => {
                self.commit_and_wait()?;
                self.rejoin();
                Ok(())
            }
            Event::Lost(why) => {
                self.sink.notice(format!("left the group: {why}; joining again"));
                self.revoke_all();
                self.join(Vec::new());
                Ok(())
            }
            Event::Committed(outcome) => {
                self.is_committing = false;
                if let Err(error) = outcome {
                    self.sink.notice(format!("offsets were not committed: {error}"));
                    self.committed.clear();
                }
                Ok(())
            }
            Event::Failed(error) => Err(error.into()),
        }
    }

    pub(super) fn is_cooperative(&self) -> bool {
        let settings = self.plan.group.as_ref();
        settings
            .is_some_and(|s| s.is_modern || s.assignors.iter().all(|assignor| *assignor == Assignor::CooperativeSticky))
    }

    /// Rejoins the group. A cooperative member keeps its partitions meanwhile, and an eager one revokes them all first.
    pub(super) fn rejoin(&mut self) {
        if self.is_cooperative() {
            self.join(self.positions.keys().cloned().collect());
        } else {
            self.revoke_all();
            self.join(Vec::new());
        }
    }

    pub(super) fn join(&mut self, owned: Vec<PartitionKey>) {
        self.is_assigned = false;
        if let Some(member) = &self.member {
            self.rebalancing_since = Some(Instant::now());
            self.sink.rebalance_started();
            member.join(self.subscribed.clone(), owned);
        }
    }

    pub(super) fn revoke_all(&mut self) {
        self.positions.clear();
        self.queue.clear();
        self.committed.clear();
    }

    pub(super) fn assign(&mut self, places: Vec<PartitionKey>) -> Result<(), Failure> {
        self.sink.rebalance_ended();
        let wanted: BTreeSet<PartitionKey> = places.iter().cloned().collect_set();
        let revoked: Vec<PartitionKey> =
            self.positions.keys().filter(|place| !wanted.contains(*place)).cloned().collect();
        if !revoked.is_empty() {
            self.commit_and_wait()?;
            self.revoke(&revoked);
        }
        let new: Vec<PartitionKey> = wanted.into_iter().filter(|place| !self.positions.contains_key(place)).collect();
        self.init_positions(&new)?;
        (self.is_assigned, self.rebalancing_since) = (true, None);
        let Some(member) = &self.member else { return Ok(()) };
        if self.plan.group.as_ref().is_some_and(|settings| settings.is_modern) {
            member.set_owned(places);
        } else if !revoked.is_empty() && self.is_cooperative() {
            // A second rebalance is needed to assign the revoked partitions to other members.
            self.rejoin();
        }
        Ok(())
    }

    pub(super) fn revoke(&mut self, places: &[PartitionKey]) {
        self.positions.retain(|place, _| !places.contains(place));
        self.queue.retain(|completed| !places.contains(completed.place()));
        self.committed.retain(|place, _| !places.contains(place));
    }

    pub(super) fn offsets_to_commit(&self) -> Vec<(PartitionKey, i64)> {
        let moved = |(place, position): (&PartitionKey, &Position)| {
            (self.committed.get(place) != Some(&position.next)).then(|| (place.clone(), position.next))
        };
        self.positions.iter().filter_map(moved).collect()
    }

    pub(super) fn commit_if_due(&mut self) -> Result<(), Failure> {
        let Some(every) = self.plan.auto_commit else { return Ok(()) };
        if !self.is_committing && Instant::now() >= self.commit_due {
            self.commit_due = Instant::now() + every;
            // Commit only flushed records, so that records that never reached the output are consumed again.
            if self.sink.flush()? {
                self.commit();
            }
        }
        Ok(())
    }

    pub(super) fn commit(&mut self) {
        let offsets = self.offsets_to_commit();
        if let Some(member) = self.member.as_ref().filter(|_| !offsets.is_empty() && self.is_assigned) {
            self.committed.extend(offsets.iter().cloned());
            member.commit(offsets);
            self.is_committing = true;
        }
    }

    /// Commits the delivered offsets and waits for the result, because the partitions may move to another member next.
    pub(super) fn commit_and_wait(&mut self) -> Result<(), Failure> {
        if self.plan.auto_commit.is_none() {
            return Ok(());
        }
        if !self.sink.flush()? {
            return Ok(());
        }
        let deadline = Instant::now() + self.client.settings().request_timeout;
        self.wait_for_commit(deadline)?;
        self.commit();
        self.wait_for_commit(deadline)
    }

    pub(super) fn wait_for_commit(&mut self, deadline: Instant) -> Result<(), Failure> {
        while self.is_committing && Instant::now() < deadline {
            match self.member.as_ref().and_then(|member| member.wait(PAUSE)) {
                // A rebalance can be ignored: it is the reason for this commit, or the next heartbeat reports it again.
                None | Some(Event::Rebalance) => {}
                Some(event @ (Event::Committed(_) | Event::Failed(_))) => self.handle_event(event)?,
                Some(Event::Lost(why)) => {
                    self.is_committing = false;
                    return self.handle_event(Event::Lost(why));
                }
                Some(Event::Assigned(places)) => return self.assign(places),
            }
        }
        Ok(())
    }
}
