//! The appends and acknowledgements of many Produce requests, as one message to another shard.
//!
//! On a large host nearly every request crosses shards twice. A bundle shares the mailbox slot, the allocation that the receiver
//! frees, and the receiver's bookkeeping after an input.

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
    Append { gather: u64, slot: u32, key: PartitionKey, ask: ProduceParams<C> },
    Appended(ReplyTo, ProduceResult),
}

impl<C> Default for ProduceBundle<C> {
    fn default() -> Self {
        ProduceBundle { entries: Vec::new() }
    }
}

impl<C: Chunk> ProduceBundle<C> {
    /// The number of appends and acknowledgements.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds a message that has only appends, or only their acknowledgements. Any other is returned, and must follow the bundle.
    #[inline]
    pub fn absorb(&mut self, message: ShardMessage<C>) -> Option<ShardMessage<C>> {
        match message {
            ShardMessage::PartitionRequests { request_id: gather, parts }
                if parts.iter().all(|(_, _, ask)| matches!(ask, PartitionRequest::Produce(_))) =>
            {
                self.entries.extend(parts.into_iter().map(|(slot, key, ask)| match ask {
                    PartitionRequest::Produce(ask) => Entry::Append { gather, slot, key, ask },
                    _ => unreachable!("all parts are appends"),
                }));
            }
            ShardMessage::PartitionResponses { parts }
                if parts.iter().all(|(_, tell)| matches!(tell, PartitionResponse::Produce(Ok(_)))) =>
            {
                self.entries.extend(parts.into_iter().map(|(ticket, tell)| match tell {
                    PartitionResponse::Produce(Ok(produced)) => Entry::Appended(ticket, produced),
                    _ => unreachable!("all parts are acknowledgements"),
                }));
            }
            other => return Some(other),
        }
        None
    }

    /// Messages that mean the same.
    pub fn into_messages(self) -> impl Iterator<Item = ShardMessage<C>> {
        self.entries.into_iter().map(|entry| match entry {
            Entry::Append { gather, slot, key, ask } => ShardMessage::PartitionRequests {
                request_id: gather,
                parts: vec![(slot, key, PartitionRequest::Produce(ask))],
            },
            Entry::Appended(ticket, produced) => {
                ShardMessage::PartitionResponses { parts: vec![(ticket, PartitionResponse::Produce(Ok(produced)))] }
            }
        })
    }
}

impl<S: Storage> Broker<S> {
    /// Equivalent to [`Broker::handle`] with each of the bundle's messages.
    #[doc(hidden)]
    pub fn handle_bundle(&mut self, from: ShardId, bundle: ProduceBundle<S::Chunk>, now: Now) {
        let now = self.begin_input(now);
        for entry in bundle.entries {
            match entry {
                Entry::Append { gather, slot, key, ask } => {
                    self.partitions.produce(now, ReplyTo { shard: from, request_id: gather, slot }, key, ask);
                }
                Entry::Appended(ticket, produced) => {
                    k00_produce::resolve(self, ticket, ProduceStatus::Appended(produced))
                }
            }
        }
        self.drain_partitions();
        self.finish_input();
    }
}
