//! A shard's mail: messages to and from the brokers of the other shards, and connections that move between them, in the
//! engine's mailboxes.

use crate::store::Mem;
use broker::internal::{ProduceBundle, ShardMessage};
use broker::{MovedState, ShardId};
use engine::io::{Loose, Op, ShardId as EngineShard};
use engine::mailbox::{self, Endpoint, Parking};
use engine::shard::Io;
use std::collections::VecDeque;
use transport::{Moving, Stray};

/// Messages without room in a mailbox beyond which a shard reads no new requests: they come from there.
const PENDING_MAX: usize = 1024;

/// A bundle leaves with this many entries, so that its receiver can work while the sender's turn goes on.
const BUNDLE_MAX: usize = 64;

/// What is in a mailbox.
pub(crate) enum MailboxItem {
    /// A message from broker to broker.
    Message(ShardMessage<Mem>),
    /// The appends and acknowledgements of several Produce requests.
    Bundle(ProduceBundle<Mem>),
    /// A connection for the receiver.
    Connection(Box<MigratedConnection>),
    /// Datagrams of a connection that the receiver has.
    Datagrams(Box<Stray>),
}

/// A connection without requests, with all that is known of it.
pub struct MigratedConnection {
    /// Its socket, released by the sender's driver.
    pub socket: Loose,
    /// For the transport.
    pub moving: Moving,
    /// For the broker.
    pub state: Option<MovedState>,
}

/// One shard's end of all its links.
pub struct Mailboxes {
    endpoint: Endpoint<MailboxItem>,
    /// By receiver.
    bundles: Vec<ProduceBundle<Mem>>,
    /// The receivers whose bundles were begun in this turn.
    bundled: Vec<ShardId>,
    /// The rest of a bundle that the released `receive` has unpacked.
    pub(crate) unbundled: VecDeque<(ShardId, ShardMessage<Mem>)>,
    /// Messages sent, ever.
    sent: u64,
    /// Batches of datagrams sent, ever.
    forwarded_datagrams: u64,
    /// Sleeping shards that were woken, ever.
    wakeups: u64,
}

/// The links of `shards` shards, by their number.
pub fn mesh(shards: usize) -> Vec<Mailboxes> {
    let mailboxes = |endpoint| Mailboxes {
        endpoint,
        bundles: (0..shards).map(|_| ProduceBundle::default()).collect(),
        bundled: Vec::new(),
        unbundled: VecDeque::new(),
        sent: 0,
        forwarded_datagrams: 0,
        wakeups: 0,
    };
    mailbox::mesh(shards).into_iter().map(mailboxes).collect()
}

impl Mailboxes {
    /// Sends a message; in order for each receiver.
    pub(crate) fn send_message(&mut self, to: ShardId, msg: ShardMessage<Mem>) {
        self.send_bundle(to);
        self.send_item(to, MailboxItem::Message(msg));
    }

    /// As [`Mailboxes::send_message`], but appends and their acknowledgements may wait for others until [`Mailboxes::flush`].
    pub(crate) fn send_bundled(&mut self, to: ShardId, msg: ShardMessage<Mem>) {
        let bundle = &mut self.bundles[usize::from(to.0)];
        let was_empty = bundle.is_empty();
        match bundle.absorb(msg) {
            Some(msg) => self.send_message(to, msg),
            None if bundle.len() >= BUNDLE_MAX => self.send_bundle(to),
            None => self.bundled.extend(was_empty.then_some(to)),
        }
    }

    fn send_bundle(&mut self, to: ShardId) {
        let bundle = std::mem::take(&mut self.bundles[usize::from(to.0)]);
        if !bundle.is_empty() {
            self.send_item(to, MailboxItem::Bundle(bundle));
        }
    }

    fn send_item(&mut self, to: ShardId, item: MailboxItem) {
        // A shard that has ended gets no mail: nobody has a connection any more that could wait for the answer.
        self.sent += 1;
        let _ = self.endpoint.send(EngineShard(to.0), item);
    }

    /// Sends a connection; it comes back when that shard has ended.
    pub fn send_connection(
        &mut self,
        to: ShardId,
        connection: Box<MigratedConnection>,
    ) -> Result<(), Box<MigratedConnection>> {
        self.send_bundle(to);
        match self.endpoint.send(EngineShard(to.0), MailboxItem::Connection(connection)) {
            Err(MailboxItem::Connection(connection)) => Err(connection),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Sends datagrams. While a mailbox is full they are lost, as on any way: a flood must not queue up here.
    pub fn forward_datagrams(&mut self, to: ShardId, stray: Stray) {
        if self.endpoint.pending_total() == 0 {
            self.forwarded_datagrams += 1;
            let _ = self.endpoint.send(EngineShard(to.0), MailboxItem::Datagrams(Box::new(stray)));
        }
    }

    /// Batches of datagrams sent, ever.
    pub fn forwarded_datagrams(&self) -> u64 {
        self.forwarded_datagrams
    }

    /// Whose links these are.
    pub fn shard_id(&self) -> ShardId {
        ShardId(self.endpoint.me().0)
    }

    /// Messages sent, ever. A bundle counts once, and connections do not count.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// The next item from any shard.
    pub(crate) fn receive_item(&mut self) -> Option<(ShardId, MailboxItem)> {
        self.endpoint.recv().map(|(from, item)| (ShardId(from.0), item))
    }

    /// Ends a turn: wakes everybody who sleeps on what it did.
    pub fn flush(&mut self, io: &Io) {
        while let Some(to) = self.bundled.pop() {
            self.send_bundle(to);
        }
        self.endpoint.flush(|shard| {
            self.wakeups += 1;
            io.detach(Op::Wake(shard));
        });
    }

    /// Sleeping shards that were woken for mail, ever.
    pub fn wakeups(&self) -> u64 {
        self.wakeups
    }

    /// True while others cannot keep up with this shard.
    pub fn is_congested(&self) -> bool {
        self.endpoint.pending_total() > PENDING_MAX
    }

    /// Permission to sleep, to be held meanwhile; `None` when there is mail.
    pub fn park(&mut self) -> Option<Parking> {
        self.endpoint.park()
    }
}
