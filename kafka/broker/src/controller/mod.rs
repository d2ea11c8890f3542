//! The controller: the only writer of the metadata log. It lives on shard 0 and is a machine of its own.
//!
//! What it writes is [`metadata`](crate::metadata)'s; [`plan`] decides what a request comes to.
//! How the broker drives it is in `serve::controller_host`; what clients ask and are answered is in `api`.

pub(crate) mod balancer;
pub(crate) mod bucket_steps;
pub(crate) mod clocks;
pub(crate) mod compare;
pub(crate) mod disk_report;
pub(crate) mod duplicates;
pub mod elect;
pub(crate) mod generations;
pub(crate) mod history;
pub(crate) mod incumbents;
pub mod limits;
pub mod names;
pub mod plan;
pub mod producer_ids;
pub mod recovery;
pub(crate) mod restore_steps;
pub mod sessions;
pub(crate) mod tagged;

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

/// The shard that has the controller.
pub(crate) const CONTROLLER: ShardId = ShardId(0);

/// One change of the metadata under way. Numbers rise in the order of the changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangeTicket(pub u64);

/// What the controller wants done.
#[derive(Clone, Debug, PartialEq)]
pub enum ControllerOutput {
    /// Append this v2 batch to the metadata log, then call [`Controller::appended`].
    Append {
        /// Comes back in [`Controller::appended`].
        ticket: ChangeTicket,
        /// The batch, its offsets set. In a cluster there may be several, of all changes up to `ticket`.
        batch: Vec<u8>,
    },
    /// Give this image to every shard; each answers by [`Controller::applied`].
    Publish(Arc<MetadataImage>),
    /// The change is durable and every shard acts on it, or it failed and nothing of it remains.
    Done {
        /// Which change.
        ticket: ChangeTicket,
        /// How it ended.
        result: Result<(), ErrorCode>,
    },
}

/// A change on its way into the log.
#[derive(Clone, Debug)]
struct Staged {
    ticket: ChangeTicket,
    /// The metadata with it.
    image: Arc<MetadataImage>,
    /// Taken when it goes to the log.
    batch: Vec<u8>,
}

/// The controller.
///
/// Calling order: [`Controller::new`] with what the log comes to; then a
/// [`Plan`] from [`Controller::plan`] is handed to [`Controller::stage`], and after every call [`Controller::poll`] is
/// asked until it is `None`. Changes may overlap: each is planned on top of those staged before it.
#[derive(Debug)]
pub struct Controller {
    /// Of the brokers of a cluster.
    pub sessions: Sessions,
    pub(crate) logs: compare::LogReports,
    pub(crate) attempts: duplicates::Attempts,
    pub(crate) generations: generations::GenerationReports,
    pub(crate) balancer: balancer::Balancer,
    random: Random,
    next_ticket: u64,
    unclean_elections: u64,
    /// With everything that was staged. Never older than `durable`.
    newest: Arc<MetadataImage>,
    /// With everything that the log has for certain; what was published last.
    durable: Arc<MetadataImage>,
    /// Staged and not yet durable, oldest first; the last one's image is `newest`. The log has one append at a time.
    in_flight: VecDeque<Staged>,
    /// Published and not yet applied everywhere, by version.
    published: VecDeque<(i64, ChangeTicket)>,
    /// The version that each shard has applied.
    applied: Vec<i64>,
    outputs: VecDeque<ControllerOutput>,
}

impl Controller {
    /// A controller for `shards` shards. `image` is what its log comes to.
    pub fn new(image: Arc<MetadataImage>, shards: u16, seed: u64) -> Self {
        Self {
            sessions: Sessions::default(),
            logs: compare::LogReports::default(),
            attempts: duplicates::Attempts::default(),
            generations: generations::GenerationReports::default(),
            balancer: balancer::Balancer::default(),
            random: Random::new(seed),
            next_ticket: 0,
            unclean_elections: 0,
            newest: Arc::clone(&image),
            durable: image,
            in_flight: VecDeque::new(),
            published: VecDeque::new(),
            applied: vec![0; usize::from(shards)],
            outputs: VecDeque::new(),
        }
    }

    /// Publishes the image, and registers the broker of a single node.
    pub(crate) fn start_without_quorum(&mut self) {
        self.outputs.push_back(ControllerOutput::Publish(Arc::clone(&self.durable)));
        let mut plan = self.plan();
        if self.newest.cluster_id().is_none() {
            plan.name_cluster(&mut || self.random.draw());
        }
        plan.register_only_broker(Uuid::ZERO);
        self.stage(plan);
    }

    /// Goes on from what the log has committed, if no change is under way: the quorum writes records of its own in between.
    pub fn follow(&mut self, committed: &MetadataImage) {
        // Also at the same version: only the log's image forgets deleted topics.
        if self.in_flight.is_empty() && committed.version() >= self.durable.version() {
            self.durable = Arc::new(committed.clone());
            self.newest = Arc::clone(&self.durable);
        }
    }

    /// The newest metadata, with changes that are not durable yet: what the next change is checked against.
    pub fn newest(&self) -> &Arc<MetadataImage> {
        &self.newest
    }

    /// How many leaders it has made of replicas that were not in sync.
    pub fn unclean_elections(&self) -> u64 {
        self.unclean_elections
    }

    /// An empty change on top of the newest metadata.
    pub fn plan(&self) -> Plan {
        Plan::new(MetadataImage::clone(&self.newest)).avoiding(&self.sessions)
    }

    /// The newest change that is not done yet.
    pub fn last_unfinished(&self) -> Option<ChangeTicket> {
        let published = || self.published.back().map(|(_, ticket)| *ticket);
        self.in_flight.back().map(|staged| staged.ticket).or_else(published)
    }

    /// Where new ids come from.
    pub fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// Sends a change to the log. `None`: it holds no record, there is nothing to wait for.
    pub fn stage(&mut self, plan: Plan) -> Option<ChangeTicket> {
        let (records, image) = plan.finish()?;
        let ticket = ChangeTicket(self.next_ticket);
        self.next_ticket += 1;
        let is_unclean =
            |record: &&Record| matches!(record, Record::PartitionChange(it) if it.leader_recovery_state == RECOVERING);
        self.unclean_elections += records.iter().filter(is_unclean).count() as u64;
        let batch = encode_batch(&self.newest, &records);
        self.newest = Arc::new(image);
        self.in_flight.push_back(Staged { ticket, image: Arc::clone(&self.newest), batch });
        if self.in_flight.len() == 1 {
            self.append_next();
        }
        Some(ticket)
    }

    /// Stages a change without effect, which is done only if this is still the active controller.
    pub(crate) fn confirm_leadership(&mut self) -> Option<ChangeTicket> {
        let mut plan = self.plan();
        plan.push(NoOpRecord {}.into());
        self.stage(plan)
    }

    /// The quorum gets all waiting changes at once, or they would queue without bound on a slow disk.
    fn append_next(&mut self) {
        let mut batches = self.in_flight.iter_mut().map(|staged| std::mem::take(&mut staged.batch));
        let mut batch = batches.next().unwrap_or_default();
        batches.for_each(|next| batch.extend(next));
        self.outputs.extend(self.in_flight.back().map(|last| ControllerOutput::Append { ticket: last.ticket, batch }));
    }

    /// The log has, or has not, taken a batch. A failure takes back every change staged since, too: they were planned on
    /// top of it.
    pub fn appended(&mut self, ticket: ChangeTicket, result: Result<(), ErrorCode>) {
        let Some(last) = self.in_flight.iter().position(|it| it.ticket == ticket && it.batch.is_empty()) else {
            return;
        };
        match result {
            Ok(()) => {
                for staged in self.in_flight.drain(..=last) {
                    self.published.push_back((staged.image.version(), staged.ticket));
                    self.durable = staged.image;
                }
                self.outputs.push_back(ControllerOutput::Publish(Arc::clone(&self.durable)));
                self.append_next();
            }
            Err(code) => {
                let failed = self.in_flight.drain(..).map(|staged| staged.ticket);
                self.outputs.extend(failed.map(|ticket| ControllerOutput::Done { ticket, result: Err(code) }));
                self.newest = Arc::clone(&self.durable);
            }
        }
    }

    /// A shard acts on the image of that version from now on.
    pub fn applied(&mut self, shard: ShardId, version: i64) {
        if let Some(applied) = self.applied.get_mut(usize::from(shard.0)) {
            *applied = version.max(*applied);
        }
        let everywhere = self.applied.iter().copied().min().unwrap_or_default();
        while let Some((_, ticket)) = self.published.pop_front_if(|(version, _)| *version <= everywhere) {
            self.outputs.push_back(ControllerOutput::Done { ticket, result: Ok(()) });
        }
    }

    /// No folder of these deleted topics is left: their ids need not be remembered. Nothing is written for that: a start that reads of
    /// the deletion again finds no folder, and forgets it again.
    pub fn forget_deleted(&mut self, gone: &BTreeSet<Uuid>) {
        let staged = self.in_flight.iter_mut().map(|staged| &mut staged.image);
        for image in staged.chain([&mut self.newest, &mut self.durable]) {
            Arc::make_mut(image).forget_deleted(gone);
        }
    }

    /// What is to be done next.
    pub fn poll(&mut self) -> Option<ControllerOutput> {
        self.outputs.pop_front()
    }
}

/// The batch behind what `image` has. Of several, the quorum sets the offsets.
fn encode_batch(image: &MetadataImage, records: &[Record]) -> Vec<u8> {
    let empty = || BatchBuilder::new().position(image.version(), image.quorum().epoch);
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
mod schema_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tiered_tests;
