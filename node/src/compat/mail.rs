//! The mailboxes' interface of release 0.3, which carries [`broker::Message`].
#![allow(deprecated, reason = "the released forms use each other")]

use crate::mailboxes::{MailboxItem, Mailboxes, MigratedConnection};
use crate::store::EngineChunk;
use broker::{Message, ShardId};
use transport::ForwardedDatagrams;

#[doc(hidden)]
#[deprecated(note = "the messages between shards are internal")]
pub enum Mail {
    Message(Message<EngineChunk>),
    Connection(Box<MigratedConnection>),
    Datagrams(Box<ForwardedDatagrams>),
}

impl Mailboxes {
    #[doc(hidden)]
    #[deprecated(note = "the messages between shards are internal")]
    pub fn send(&mut self, to: ShardId, msg: Message<EngineChunk>) {
        if let Some(message) = msg.into_shard_message() {
            self.send_message(to, message);
        }
    }

    #[doc(hidden)]
    #[deprecated(note = "the messages between shards are internal")]
    pub fn receive(&mut self) -> Option<(ShardId, Mail)> {
        while self.unbundled.is_empty() {
            match self.receive_item()? {
                (from, MailboxItem::Message(message)) => return Some((from, Mail::Message(message.into()))),
                (from, MailboxItem::Connection(connection)) => return Some((from, Mail::Connection(connection))),
                (from, MailboxItem::Datagrams(datagrams)) => return Some((from, Mail::Datagrams(datagrams))),
                (from, MailboxItem::Bundle(bundle)) => {
                    self.unbundled.extend(bundle.into_messages().map(|message| (from, message)));
                }
            }
        }
        self.unbundled.pop_front().map(|(from, message)| (from, Mail::Message(message.into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mailboxes::mesh;
    use broker::partition::ask::{PartTicket, Produced, Tell};

    fn acknowledgement(gather: u64) -> Message<EngineChunk> {
        let produced = Produced { base_offset: 0, append_time_ms: -1, log_start: 0 };
        Message::Tell { parts: vec![(PartTicket { shard: ShardId(1), gather, slot: 0 }, Tell::Produced(Ok(produced)))] }
    }

    #[test]
    fn acknowledgements_share_a_message_and_nothing_overtakes_them() {
        let mut mailboxes = mesh(2);
        (0..100).for_each(|gather| {
            mailboxes[0].send_bundled(ShardId(1), acknowledgement(gather).into_shard_message().unwrap())
        });
        mailboxes[0].send_bundled(ShardId(1), Message::Unwatch { gather: 100 }.into_shard_message().unwrap());
        assert_eq!(mailboxes[0].sent(), 3);

        let gathers = std::iter::from_fn(|| mailboxes[1].receive()).map(|(_, message)| match message {
            Mail::Message(Message::Tell { parts }) => parts[0].0.gather,
            Mail::Message(Message::Unwatch { gather }) => gather,
            _ => panic!("no such mail was sent"),
        });
        assert!(gathers.eq(0..=100));
    }
}
