//! The controller: the only writer of the metadata log. It is a state machine without I/O, and runs on shard 0.
//!
//! [`metadata`](crate::metadata) defines the records, and [`plan`] turns a request into records.
//! `serve::controller_host` drives the controller, and `api` has the request handlers.
//!
//! A [`Plan`] holds the records of one change, like Kafka's `ControllerResult`. To *stage* it is to apply it to the
//! controller's own image and queue it for the log. A *shard* is one of the broker's event loop threads.

pub(crate) mod balancer;
pub(crate) mod bucket_steps;
pub(crate) mod clocks;
pub(crate) mod compare;
pub(crate) mod duplicate_fetchers;
pub(crate) mod duplicates;
pub mod elect;
pub(crate) mod generations;
pub(crate) mod health_report;
pub(crate) mod history;
pub mod limits;
pub mod names;
pub mod plan;
pub mod producer_ids;
pub mod recovery;
pub(crate) mod restore_steps;
pub mod sessions;

pub use crate::random;

#[doc(hidden)]
pub use crate::compat::in_controller::*;

use crate::io::ShardId;
use crate::metadata::MetadataImage;
use crate::metadata::batches::NO_TIMESTAMP;
use crate::metadata::image::RECOVERING;
use crate::metadata::record::{self, Record};
use plan::Plan;
use protocol::batch::BatchBuilder;
use protocol::messages::NoOpRecord;
use protocol::{ErrorCode, Uuid};
use random::Random;
use sessions::Sessions;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The shard that runs the controller.
pub(crate) const CONTROLLER: ShardId = ShardId(0);

/// Identifies a metadata change in progress. Tickets increase in the order of the changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangeTicket(pub u64);

/// An action that the host performs for the controller.
#[derive(Clone, Debug, PartialEq)]
pub enum ControllerOutput {
    /// Append this v2 batch to the metadata log, then call [`Controller::appended`].
    Append {
        /// To be passed to [`Controller::appended`].
        ticket: ChangeTicket,
        /// The batch, with its offsets assigned. In a cluster there may be several, with all changes up to `ticket`.
        batch: Vec<u8>,
    },
    /// This image is now committed. The broker acknowledges it at once with [`Controller::applied`], because its shards
    /// get their images from the quorum. A host that applies the image itself calls that once per shard.
    Publish(Arc<MetadataImage>),
    /// The change is committed and the host has confirmed its image, or it has failed and was rolled back.
    Done {
        /// The change.
        ticket: ChangeTicket,
        /// Its result.
        result: Result<(), ErrorCode>,
    },
}

/// A change that is not committed yet.
#[derive(Clone, Debug)]
struct Staged {
    ticket: ChangeTicket,
    /// The metadata that includes this change.
    image: Arc<MetadataImage>,
    /// The change's encoded records. Empty once they have been submitted to the log.
    batch: Vec<u8>,
    /// The number of unclean leader elections in this change. They are counted only once the change is committed,
    /// because it may be rolled back.
    unclean_elections: u64,
}

/// The controller.
///
/// Calling order: create it with [`Controller::new`]. For each change, fill a [`Plan`] from [`Controller::plan`] and
/// pass it to [`Controller::stage`]. After every call, drain [`Controller::poll`]. Changes may overlap: each is planned
/// on top of those staged before it.
#[derive(Debug)]
pub struct Controller {
    /// The heartbeat sessions of a cluster's brokers.
    pub sessions: Sessions,
    pub(crate) replica_log_reports: compare::LogReports,
    pub(crate) rejected_registrations: duplicates::RejectedRegistrations,
    pub(crate) generations: generations::GenerationReports,
    pub(crate) balancer: balancer::Balancer,
    random: Random,
    next_ticket: u64,
    unclean_elections: u64,
    /// The metadata with all staged changes. It is never older than `committed`.
    newest: Arc<MetadataImage>,
    /// The metadata with all committed changes. This is the image that was published last.
    committed: Arc<MetadataImage>,
    /// The changes that are staged but not committed, oldest first. The last one's image is `newest`. Only one append
    /// is in flight at a time.
    in_flight: VecDeque<Staged>,
    /// The changes that are published but not yet applied by every shard, each with the metadata log offset of its
    /// image.
    published: VecDeque<(i64, ChangeTicket)>,
    /// The metadata log offset up to which each shard has applied it.
    applied: Vec<i64>,
    outputs: VecDeque<ControllerOutput>,
}

impl Controller {
    /// Creates a controller for `shards` shards. `image` is the result of replaying the metadata log.
    pub fn new(image: Arc<MetadataImage>, shards: u16, seed: u64) -> Self {
        Self {
            sessions: Sessions::default(),
            replica_log_reports: compare::LogReports::default(),
            rejected_registrations: duplicates::RejectedRegistrations::default(),
            generations: generations::GenerationReports::default(),
            balancer: balancer::Balancer::default(),
            random: Random::new(seed),
            next_ticket: 0,
            unclean_elections: 0,
            newest: Arc::clone(&image),
            committed: image,
            in_flight: VecDeque::new(),
            published: VecDeque::new(),
            applied: vec![0; usize::from(shards)],
            outputs: VecDeque::new(),
        }
    }

    /// Starts a controller that has no quorum: publishes the image, and registers the broker of a single node.
    pub(crate) fn start_without_quorum(&mut self) {
        self.outputs.push_back(ControllerOutput::Publish(Arc::clone(&self.committed)));
        let mut plan = self.plan();
        if self.newest.cluster_id().is_none() {
            plan.assign_cluster_id(&mut || self.random.draw());
        }
        plan.register_single_node_broker(Uuid::ZERO);
        self.stage(plan);
    }

    /// Adopts the committed image, unless a change is in flight. The controller's own image would otherwise fall behind
    /// the log, to which the quorum also appends control records.
    pub fn adopt_committed_image(&mut self, committed: &MetadataImage) {
        // An image at the same offset is adopted too, because it may have dropped the ids of deleted topics, which
        // happens without a record.
        if self.in_flight.is_empty() && committed.end_offset() >= self.committed.end_offset() {
            self.committed = Arc::new(committed.clone());
            self.newest = Arc::clone(&self.committed);
        }
    }

    /// The newest metadata, including changes that are not committed yet. The next change is validated against it.
    pub fn uncommitted_image(&self) -> &Arc<MetadataImage> {
        &self.newest
    }

    /// The number of unclean leader elections that this controller has committed.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections
    }

    /// An empty change on top of the newest metadata.
    pub fn plan(&self) -> Plan {
        Plan::new(MetadataImage::clone(&self.newest)).avoiding_unhealthy_brokers(&self.sessions)
    }

    /// The newest change that is not done yet.
    pub fn last_pending_change(&self) -> Option<ChangeTicket> {
        let published = || self.published.back().map(|(_, ticket)| *ticket);
        self.in_flight.back().map(|staged| staged.ticket).or_else(published)
    }

    /// The random source for new ids.
    pub fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// Queues a change for the log. Returns `None` if the plan has no records, so that there is nothing to wait for.
    pub fn stage(&mut self, plan: Plan) -> Option<ChangeTicket> {
        let (records, image) = plan.finish()?;
        let ticket = ChangeTicket(self.next_ticket);
        self.next_ticket += 1;
        let is_unclean =
            |record: &&Record| matches!(record, Record::PartitionChange(it) if it.leader_recovery_state == RECOVERING);
        let unclean_elections = records.iter().filter(is_unclean).count() as u64;

        // The next plan builds on this change at once, without waiting for the log.
        let batch = encode_batch(&self.newest, &records);
        self.newest = Arc::new(image);
        self.in_flight.push_back(Staged { ticket, image: Arc::clone(&self.newest), batch, unclean_elections });
        if self.in_flight.len() == 1 {
            self.append_next();
        }
        Some(ticket)
    }

    /// Stages a no-op record, which commits only if this is still the active controller.
    pub(crate) fn confirm_leadership(&mut self) -> Option<ChangeTicket> {
        let mut plan = self.plan();
        plan.push(NoOpRecord {}.into());
        self.stage(plan)
    }

    /// Submits all waiting changes in one append. If they were appended one at a time, their queue could grow without
    /// bound on a slow disk.
    fn append_next(&mut self) {
        let mut batches = self.in_flight.iter_mut().map(|staged| std::mem::take(&mut staged.batch));
        let mut batch = batches.next().unwrap_or_default();
        batches.for_each(|next| batch.extend(next));
        self.outputs.extend(self.in_flight.back().map(|last| ControllerOutput::Append { ticket: last.ticket, batch }));
    }

    /// Handles the result of a [`ControllerOutput::Append`]. A failure also rolls back every later change, because
    /// those were planned on top of it.
    pub fn appended(&mut self, ticket: ChangeTicket, result: Result<(), ErrorCode>) {
        let Some(last) = self.in_flight.iter().position(|it| it.ticket == ticket && it.batch.is_empty()) else {
            return;
        };
        match result {
            Ok(()) => {
                // A change is done once the host has confirmed the image that contains it.
                for staged in self.in_flight.drain(..=last) {
                    self.published.push_back((staged.image.end_offset(), staged.ticket));
                    self.unclean_elections += staged.unclean_elections;
                    self.committed = staged.image;
                }
                self.outputs.push_back(ControllerOutput::Publish(Arc::clone(&self.committed)));
                self.append_next();
            }
            Err(code) => {
                let failed = self.in_flight.drain(..).map(|staged| staged.ticket);
                self.outputs.extend(failed.map(|ticket| ControllerOutput::Done { ticket, result: Err(code) }));
                self.newest = Arc::clone(&self.committed);
            }
        }
    }

    /// Records that a shard has applied the metadata log up to `offset`.
    pub fn applied(&mut self, shard: ShardId, offset: i64) {
        if let Some(applied) = self.applied.get_mut(usize::from(shard.0)) {
            *applied = offset.max(*applied);
        }
        let applied_by_all = self.applied.iter().copied().min().unwrap_or_default();
        while let Some((_, ticket)) = self.published.pop_front_if(|(end, _)| *end <= applied_by_all) {
            self.outputs.push_back(ControllerOutput::Done { ticket, result: Ok(()) });
        }
    }

    /// Forgets deleted topics that have no partition directory left. No record is written: after a restart, the
    /// deletion is replayed, no directory is found, and the id is forgotten again.
    pub fn forget_deleted(&mut self, gone: &BTreeSet<Uuid>) {
        let staged = self.in_flight.iter_mut().map(|staged| &mut staged.image);
        for image in staged.chain([&mut self.newest, &mut self.committed]) {
            Arc::make_mut(image).forget_deleted(gone);
        }
    }

    /// Returns the next action.
    pub fn poll(&mut self) -> Option<ControllerOutput> {
        self.outputs.pop_front()
    }
}

/// Encodes the records that follow `image`. A large change is split into several batches, whose offsets the quorum
/// assigns.
fn encode_batch(image: &MetadataImage, records: &[Record]) -> Vec<u8> {
    assert!(!records.is_empty(), "a staged change has records");
    let empty = || BatchBuilder::new().position(image.end_offset(), image.quorum().epoch);
    let (mut bytes, mut builder, level) = (Vec::new(), empty(), image.metadata_version());
    for record in records {
        if builder.plain_size_bytes() > limits::BATCH_BYTES {
            bytes.extend(std::mem::replace(&mut builder, empty()).build());
        }
        builder.append(NO_TIMESTAMP, None, Some(&record::encode(record, level)), &[]);
    }
    if bytes.is_empty() {
        return builder.build();
    }
    bytes.extend(builder.build());
    bytes
}

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod feature_tests;
#[cfg(test)]
mod placement_tests;
#[cfg(test)]
mod policy_tests;
#[cfg(test)]
mod relay_tests;
#[cfg(test)]
mod schema_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tiered_tests;
