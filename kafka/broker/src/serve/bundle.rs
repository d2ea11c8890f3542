//! Batches the appends and append results of many Produce requests into one message to another shard.
//!
//! With many shards, nearly every request crosses shards twice. The entries of a bundle share one mailbox slot, one
//! allocation, and the work that the receiver does after each input.

use super::pending_produces::ProduceStatus;
use crate::api::k00_produce;
use crate::partition::request::{PartitionRequest, PartitionResponse, ProduceParams, ProduceResult, ReplyTo};
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, Chunk, Now, PartitionKey, ShardId, Storage};

/// Consecutive [`ShardMessage`]s from one shard to another, in order.
#[derive(Debug)]
pub struct ProduceBundle<C> {
    entries: Vec<Entry<C>>,
}

#[derive(Debug)]
enum Entry<C> {
    Append { request_id: u64, slot: u32, key: PartitionKey, params: ProduceParams<C> },
    Acknowledged(ReplyTo, ProduceResult),
}

impl<C> Default for ProduceBundle<C> {
    fn default() -> Self {
        ProduceBundle { entries: Vec::new() }
    }
}

impl<C: Chunk> ProduceBundle<C> {
    /// The number of appends and results.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the bundle has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds a message that has only appends, or only successful results. Any other message is returned, and must be
    /// sent after the bundle.
    #[inline]
    pub fn absorb(&mut self, message: ShardMessage<C>) -> Option<ShardMessage<C>> {
        match message {
            ShardMessage::PartitionRequests { request_id, parts }
                if parts.iter().all(|(_, _, request)| matches!(request, PartitionRequest::Produce(_))) =>
            {
                self.entries.extend(parts.into_iter().map(|(slot, key, request)| match request {
                    PartitionRequest::Produce(params) => Entry::Append { request_id, slot, key, params },
                    _ => unreachable!("all parts are appends"),
                }));
            }
            ShardMessage::PartitionResponses { parts }
                if parts.iter().all(|(_, response)| matches!(response, PartitionResponse::Produce(Ok(_)))) =>
            {
                self.entries.extend(parts.into_iter().map(|(reply_to, response)| match response {
                    PartitionResponse::Produce(Ok(result)) => Entry::Acknowledged(reply_to, result),
                    _ => unreachable!("all parts are successful results"),
                }));
            }
            other => return Some(other),
        }
        None
    }

    /// Converts the bundle back into equivalent messages.
    pub fn into_messages(self) -> impl Iterator<Item = ShardMessage<C>> {
        self.entries.into_iter().map(|entry| match entry {
            Entry::Append { request_id, slot, key, params } => ShardMessage::PartitionRequests {
                request_id,
                parts: vec![(slot, key, PartitionRequest::Produce(params))],
            },
            Entry::Acknowledged(reply_to, result) => {
                ShardMessage::PartitionResponses { parts: vec![(reply_to, PartitionResponse::Produce(Ok(result)))] }
            }
        })
    }
}

impl<S: Storage> Broker<S> {
    /// Equivalent to [`Broker::handle_message`] with each of the bundle's messages.
    #[doc(hidden)]
    pub fn handle_bundle(&mut self, from: ShardId, bundle: ProduceBundle<S::Chunk>, now: Now) {
        let now = self.begin_input(now);
        for entry in bundle.entries {
            match entry {
                Entry::Append { request_id, slot, key, params } => {
                    self.partitions.produce(now, ReplyTo { shard: from, request_id, slot }, key, params);
                }
                Entry::Acknowledged(reply_to, result) => {
                    k00_produce::resolve(self, reply_to, ProduceStatus::Acknowledged(result))
                }
            }
        }
        self.drain_partitions();
        self.finish_input();
    }
}
