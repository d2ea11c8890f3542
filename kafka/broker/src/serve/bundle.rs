//! The appends and acknowledgements of many Produce requests, as one message to another shard.
//!
//! On a large host nearly every request crosses shards twice. A bundle shares the mailbox slot, the allocation that the receiver
//! frees, and the receiver's bookkeeping after an input.

use super::pending_produces::ProduceStatus;
use crate::api::k00_produce;
use crate::partition::ask::{Ask, Tell};
use crate::partition::request::{ProduceParams, ProduceResult, ReplyTo};
use crate::{Broker, Chunk, Message, Now, PartitionKey, ShardId, Store};

/// Consecutive [`Message`]s from one shard to another, in order.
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
    pub fn absorb(&mut self, message: Message<C>) -> Option<Message<C>> {
        match message {
            Message::Ask { gather, parts } if parts.iter().all(|(_, _, ask)| matches!(ask, Ask::Produce(_))) => {
                self.entries.extend(parts.into_iter().map(|(slot, key, ask)| match ask {
                    Ask::Produce(ask) => Entry::Append { gather, slot, key, ask: ask.into() },
                    _ => unreachable!("all parts are appends"),
                }));
            }
            Message::Tell { parts } if parts.iter().all(|(_, tell)| matches!(tell, Tell::Produced(Ok(_)))) => {
                self.entries.extend(parts.into_iter().map(|(ticket, tell)| match tell {
                    Tell::Produced(Ok(produced)) => Entry::Appended(ticket.into(), produced),
                    _ => unreachable!("all parts are acknowledgements"),
                }));
            }
            other => return Some(other),
        }
        None
    }

    /// Messages that mean the same.
    pub fn into_messages(self) -> impl Iterator<Item = Message<C>> {
        self.entries.into_iter().map(|entry| match entry {
            Entry::Append { gather, slot, key, ask } => {
                Message::Ask { gather, parts: vec![(slot, key, Ask::Produce(ask.into()))] }
            }
            Entry::Appended(ticket, produced) => {
                Message::Tell { parts: vec![(ticket.into(), Tell::Produced(Ok(produced)))] }
            }
        })
    }
}

impl<S: Store> Broker<S> {
    /// Equivalent to [`Broker::handle`] with each of the bundle's messages.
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
