//! Communication between the shards of one process, over the engine's mailboxes.
//!
//! Each partition belongs to one shard, so a request for a partition of another shard is sent there, and its response
//! is sent back. Migrating connections and misrouted QUIC datagrams use the same mailboxes.

use crate::store::EngineChunk;
use broker::internal::{ProduceBundle, ShardMessage};
use broker::{MovedState, ShardId};
use engine::io::{DetachedConn, Op, ShardId as EngineShard};
use engine::mailbox::{self, Endpoint, Parking};
use engine::shard::Io;
use std::collections::VecDeque;
use transport::{ForwardedDatagrams, MigrationState};

/// A shard stops reading new requests while more than this many of its messages wait for space in full mailboxes.
const PENDING_MAX: usize = 1024;

/// A bundle is sent once it has this many entries, so that its receiver can work while the sender's turn continues.
const BUNDLE_MAX: usize = 64;

/// One entry of a mailbox.
pub(crate) enum MailboxItem {
    /// A message between the [`broker::Broker`] instances of two shards.
    Message(ShardMessage<EngineChunk>),
    /// The appends and acknowledgements of several Produce requests.
    Bundle(ProduceBundle<EngineChunk>),
    /// A client connection that migrates to the receiving shard.
    Connection(Box<MigratedConnection>),
    /// QUIC datagrams of a connection that belongs to the receiving shard.
    Datagrams(Box<ForwardedDatagrams>),
}

/// A client connection on its way to another shard. It has no request in flight.
pub struct MigratedConnection {
    /// Its socket, released by the sender's driver.
    pub socket: DetachedConn,
    /// The transport's state of the connection.
    pub moving: MigrationState,
    /// The broker's state of the connection; `None` if it was just accepted.
    pub state: Option<MovedState>,
}

/// One shard's mailboxes to and from all other shards.
pub struct Mailboxes {
    endpoint: Endpoint<MailboxItem>,
    /// The unsent bundle for each receiving shard.
    bundles: Vec<ProduceBundle<EngineChunk>>,
    /// The shards whose bundles were started in this turn.
    bundled: Vec<ShardId>,
    /// The rest of a bundle that the deprecated `receive` has unpacked.
    pub(crate) unbundled: VecDeque<(ShardId, ShardMessage<EngineChunk>)>,
    /// The total number of messages sent.
    sent: u64,
    /// The total number of datagram batches forwarded.
    forwarded_datagrams: u64,
    /// The total number of wake-ups sent to parked shards.
    wakeups: u64,
}

/// Creates the connected mailboxes of `shards` shards, indexed by shard id.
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
    /// Sends a message. Messages to one shard arrive in order, so its bundle is sent first.
    pub(crate) fn send_message(&mut self, to: ShardId, msg: ShardMessage<EngineChunk>) {
        self.send_bundle(to);
        self.send_item(to, MailboxItem::Message(msg));
    }

    /// As [`Mailboxes::send_message`], but appends and their acknowledgements are batched into a bundle, which is sent
    /// at the latest by [`Mailboxes::flush`].
    pub(crate) fn send_bundled(&mut self, to: ShardId, msg: ShardMessage<EngineChunk>) {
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
        // A message to a stopped shard is dropped. Shards stop only when no connection is left to wait for a response.
        self.sent += 1;
        let _ = self.endpoint.send(EngineShard(to.0), item);
    }

    /// Sends a connection to another shard, or returns it if that shard has stopped.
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

    /// Forwards datagrams. They are dropped while any mailbox is full, so that a flood cannot queue up here; QUIC
    /// retransmits them.
    pub fn forward_datagrams(&mut self, to: ShardId, datagrams: ForwardedDatagrams) {
        if self.endpoint.pending_total() == 0 {
            self.forwarded_datagrams += 1;
            let _ = self.endpoint.send(EngineShard(to.0), MailboxItem::Datagrams(Box::new(datagrams)));
        }
    }

    /// The total number of datagram batches forwarded.
    pub fn forwarded_datagrams(&self) -> u64 {
        self.forwarded_datagrams
    }

    /// The shard that owns these mailboxes.
    pub fn shard_id(&self) -> ShardId {
        ShardId(self.endpoint.me().0)
    }

    /// The total number of messages sent. A bundle counts once, and connections do not count.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// The next item from any shard.
    pub(crate) fn receive_item(&mut self) -> Option<(ShardId, MailboxItem)> {
        self.endpoint.recv().map(|(from, item)| (ShardId(from.0), item))
    }

    /// Ends a turn: sends the remaining bundles, and wakes the parked shards that have work because of this turn.
    pub fn flush(&mut self, io: &Io) {
        while let Some(to) = self.bundled.pop() {
            self.send_bundle(to);
        }
        self.endpoint.flush(|shard| {
            self.wakeups += 1;
            io.detach(Op::Wake(shard));
        });
    }

    /// The total number of wake-ups sent to parked shards.
    pub(crate) fn wakeups(&self) -> u64 {
        self.wakeups
    }

    /// Whether other shards cannot keep up with this shard's messages.
    pub fn is_congested(&self) -> bool {
        self.endpoint.pending_total() > PENDING_MAX
    }

    /// Returns a guard to hold while the shard is parked, or `None` if a message is waiting.
    pub fn park(&mut self) -> Option<Parking> {
        self.endpoint.park()
    }
}
