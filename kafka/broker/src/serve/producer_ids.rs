//! Assigns producer ids to idempotent producers. Blocks of ids are requested from the controller, for this shard and
//! its transaction coordinator.

use super::cluster::{Purpose, context};
use crate::api::k22_init_producer_id::respond_with_id;
use crate::cluster::context::Context;
use crate::cluster::links::{Call, Outcome};
use crate::controller::limits::PRODUCER_IDS_PER_BLOCK;
use crate::controller::producer_ids::Block;
use crate::{Broker, Chunk, Header, Origin, Storage};
use protocol::ErrorCode;
use protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    pub(super) block: Block,
    /// An AllocateProducerIds request is in flight.
    is_requested: bool,
    /// The InitProducerId requests that wait for a block.
    waiting: Vec<(Origin, Header)>,
}

impl<S: Storage> Broker<S> {
    /// Responds to an InitProducerId request with a new id, now or once a block has arrived.
    pub(super) fn assign_producer_id(&mut self, origin: Origin, header: Header) {
        match self.producer_ids.block.take() {
            Some(id) => respond_with_id(self, origin, &header, Ok((id, 0))),
            None => {
                self.producer_ids.waiting.push((origin, header));
                self.request_producer_id_block();
            }
        }
    }

    /// Requests a block from the controller, unless a request is in flight.
    pub(super) fn request_producer_id_block(&mut self) {
        if std::mem::replace(&mut self.producer_ids.is_requested, true) {
            return;
        }
        let broker_id = self.settings.node_id;
        let request = AllocateProducerIdsRequest { broker_id, broker_epoch: self.image.broker_epoch(broker_id) };
        if !Context::<Purpose>::call_controller(context!(self), Call::of(request), Purpose::ProducerIds) {
            self.handle_producer_id_block(None);
        }
    }

    /// Handles the controller's response: a block, or `None` if the request failed.
    pub(super) fn handle_producer_id_block(&mut self, granted: Option<Block>) {
        self.producer_ids.is_requested = false;

        // The transaction coordinator takes the block if it needs one.
        if let Some(block) = self.coordinators.transactions.coordinator.handle_producer_id_block(self.now, granted) {
            self.producer_ids.block = block;
        }
        for (origin, header) in std::mem::take(&mut self.producer_ids.waiting) {
            match granted {
                Some(_) => self.assign_producer_id(origin, header),
                None => respond_with_id(self, origin, &header, Err(ErrorCode::CoordinatorLoadInProgress)),
            }
        }
    }
}

/// The block in an AllocateProducerIds response, if it is usable.
pub(super) fn granted_block(outcome: &Outcome<impl Chunk>) -> Option<Block> {
    let response = outcome.read(AllocateProducerIdsResponse::decode).ok()?;
    let is_block = response.error_code == 0
        && (0..i64::MAX / 2).contains(&response.producer_id_start)
        && i64::from(response.producer_id_len) >= PRODUCER_IDS_PER_BLOCK;
    is_block.then(|| Block::starting(response.producer_id_start))
}
