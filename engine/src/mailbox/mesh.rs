//! The rings between all pairs of shards. Each shard uses them through one [`Endpoint`]. A ring is allocated with its
//! first message, and empty rings are never scanned.

use super::park::ParkState;
use super::ready::ReadyBits;
use super::ring::{Receiver, Sender, ring};
use crate::io::ShardId;
use crate::sync::{Arc, AtomicBool, Mutex, MutexGuard, Ordering};
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// The slots of all rings to one shard, so that memory is linear in the number of shards.
const SLOTS_PER_SHARD: usize = 4096;

/// The slots of one ring. Enough that a turn's messages rarely overflow, and few enough to stay in the second-level cache.
const SLOTS: RangeInclusive<usize> = 16..=256;

/// One shard's end of all its rings.
///
/// In each turn, call [`Endpoint::recv`] until it returns `None`, [`Endpoint::send`] as needed, and finally
/// [`Endpoint::flush`]. Call [`Endpoint::park`] before sleeping.
pub struct Endpoint<T> {
    me: ShardId,
    slots: usize,
    /// The shared receive state of every shard, including this one.
    mailboxes: std::sync::Arc<[Mailbox<T>]>,
    /// By destination shard.
    out: Vec<Option<Box<Outbox<T>>>>,
    /// By source shard.
    inbox: Vec<Option<Box<Inbox<T>>>>,
    /// The shards whose outboxes the next flush must process.
    sent_to: Vec<usize>,
    /// The shards whose inboxes were popped since the last flush.
    received_from: Vec<usize>,
    /// The inboxes that may have messages. They take turns, so that no shard starves another.
    ready: VecDeque<usize>,
    /// How many more inboxes are served before the ready bits are read again.
    round_left: usize,
    /// The number of messages in all overflow queues.
    pending: usize,
}

/// The state that a receiving shard shares with all its senders.
struct Mailbox<T> {
    ready: ReadyBits,
    park: Arc<ParkState>,
    /// Newly allocated rings, each with its source shard, until the receiver takes them.
    new_rings: Mutex<Vec<(usize, Receiver<T>)>>,
    is_closed: AtomicBool,
}

struct Outbox<T> {
    sender: Sender<T>,
    /// Messages that did not fit in the ring, oldest first. While it is not empty, new messages go here too.
    overflow: VecDeque<T>,
    /// Something was pushed since the last flush.
    pushed: bool,
}

struct Inbox<T> {
    receiver: Receiver<T>,
    /// It is in [`Endpoint::received_from`].
    popped: bool,
    /// It is in [`Endpoint::ready`].
    is_ready: bool,
}

/// Endpoints of `shards` shards, by [`ShardId`].
pub fn mesh<T>(shards: usize) -> Vec<Endpoint<T>> {
    mesh_with_slots(shards, (SLOTS_PER_SHARD / shards.next_power_of_two()).clamp(*SLOTS.start(), *SLOTS.end()))
}

/// As [`mesh`], with rings of `slots` slots, a power of two.
pub fn mesh_with_slots<T>(shards: usize, slots: usize) -> Vec<Endpoint<T>> {
    assert!(slots.is_power_of_two(), "{slots} slots: indexes wrap only around powers of two");
    let mailbox = |_| Mailbox {
        ready: ReadyBits::new(shards),
        park: Arc::new(ParkState::new()),
        new_rings: Mutex::new(Vec::new()),
        is_closed: AtomicBool::new(false),
    };
    let mailboxes: std::sync::Arc<[Mailbox<T>]> = (0..shards).map(mailbox).collect();

    let endpoint = |me| Endpoint {
        me: shard(me),
        slots,
        mailboxes: std::sync::Arc::clone(&mailboxes),
        out: (0..shards).map(|_| None).collect(),
        inbox: (0..shards).map(|_| None).collect(),
        sent_to: Vec::new(),
        received_from: Vec::new(),
        ready: VecDeque::new(),
        round_left: 0,
        pending: 0,
    };
    (0..shards).map(endpoint).collect()
}

fn shard(index: usize) -> ShardId {
    #[expect(clippy::expect_used, reason = "a machine has fewer than 65,536 cores")]
    ShardId(u16::try_from(index).expect("a shard number fits 16 bits"))
}

impl<T> Mailbox<T> {
    fn new_rings(&self) -> MutexGuard<'_, Vec<(usize, Receiver<T>)>> {
        self.new_rings.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl<T> Outbox<T> {
    /// Moves messages from the overflow queue into the ring until that is full.
    fn drain_overflow(&mut self) {
        while let Some(value) = self.overflow.pop_front() {
            match self.sender.try_push(value) {
                Ok(()) => self.pushed = true,
                Err(value) => {
                    self.overflow.push_front(value);
                    // If space appeared before the stall was announced, use it now.
                    if self.sender.stall() {
                        return;
                    }
                }
            }
        }
    }
}

impl<T> Endpoint<T> {
    /// The shard that owns this endpoint.
    pub fn me(&self) -> ShardId {
        self.me
    }

    /// Sends `value` to another shard. If the ring is full, it is queued until [`Endpoint::flush`]. Returns the value
    /// as the error only if that shard has stopped.
    pub fn send(&mut self, to: ShardId, value: T) -> Result<(), T> {
        let (me, to) = (usize::from(self.me.0), usize::from(to.0));
        assert!(to != me && to < self.mailboxes.len(), "shard {me} sends to shard {to}, which is not another one");
        let mailbox = &self.mailboxes[to];
        if mailbox.is_closed.load(Ordering::Relaxed) {
            return Err(value);
        }

        let outbox = self.out[to].get_or_insert_with(|| {
            let (sender, receiver) = ring(self.slots);
            mailbox.new_rings().push((me, receiver));
            Box::new(Outbox { sender, overflow: VecDeque::new(), pushed: false })
        });
        if !outbox.pushed && outbox.overflow.is_empty() {
            self.sent_to.push(to);
        }

        let refused = if outbox.overflow.is_empty() { outbox.sender.try_push(value).err() } else { Some(value) };
        match refused {
            Some(value) => {
                outbox.overflow.push_back(value);
                self.pending += 1;
            }
            None => {
                outbox.pushed = true;
                // This lets a receiver that is awake begin early. Only the flush guarantees that it will.
                if !mailbox.ready.seems_set(me) {
                    mailbox.ready.set(me);
                }
            }
        }
        Ok(())
    }

    /// The next message and its sender. Senders are served round-robin.
    pub fn recv(&mut self) -> Option<(ShardId, T)> {
        loop {
            if self.round_left == 0 {
                self.take_ready();
            }
            let from = self.ready.pop_front()?;
            self.round_left -= 1;

            let Some(inbox) = &mut self.inbox[from] else { unreachable!("only an inbox is ready") };
            let Some(value) = inbox.receiver.try_pop() else {
                inbox.is_ready = false;
                continue;
            };
            self.ready.push_back(from);
            if !std::mem::replace(&mut inbox.popped, true) {
                self.received_from.push(from);
            }
            return Some((shard(from), value));
        }
    }

    /// Begins a round over the inboxes that may have messages.
    fn take_ready(&mut self) {
        let mailbox = &self.mailboxes[usize::from(self.me.0)];
        mailbox.ready.take(|from| {
            if self.inbox[from].is_none() {
                for (from, receiver) in mailbox.new_rings().drain(..) {
                    self.inbox[from] = Some(Box::new(Inbox { receiver, popped: false, is_ready: false }));
                }
            }
            let Some(inbox) = &mut self.inbox[from] else {
                unreachable!("a ring is handed over before its bit is set")
            };
            if !std::mem::replace(&mut inbox.is_ready, true) {
                self.ready.push_back(from);
            }
        });
        self.round_left = self.ready.len();
    }

    /// Ends a turn: moves overflowed messages into the rings, and calls `wake` for each parked shard that now has
    /// messages or ring space.
    pub fn flush(&mut self, mut wake: impl FnMut(ShardId)) {
        let me = usize::from(self.me.0);
        self.pending = 0;
        self.sent_to.retain(|&to| {
            let (Some(outbox), mailbox) = (&mut self.out[to], &self.mailboxes[to]) else {
                unreachable!("it was sent to")
            };
            outbox.drain_overflow();
            if std::mem::take(&mut outbox.pushed) {
                mailbox.ready.set(me);
                if mailbox.park.must_wake() && !marks::injected_bug!("engine: lose a wake-up") {
                    wake(shard(to));
                }
            }
            self.pending += outbox.overflow.len();
            !outbox.overflow.is_empty()
        });

        for from in self.received_from.drain(..) {
            let Some(inbox) = &mut self.inbox[from] else { unreachable!("it was received from") };
            inbox.popped = false;
            // The sender may be parked with messages in its overflow queue.
            if inbox.receiver.take_stalled() {
                wake(shard(from));
            }
        }
    }

    /// The number of messages in the overflow queue for `to`.
    pub fn pending(&self, to: ShardId) -> usize {
        let outbox = self.out.get(usize::from(to.0)).and_then(Option::as_ref);
        outbox.map_or(0, |outbox| outbox.overflow.len())
    }

    /// The number of messages in all overflow queues.
    pub fn pending_total(&self) -> usize {
        self.pending
    }

    /// Announces that this shard is about to sleep, or returns `None` if there is a message to receive. Hold the guard
    /// while asleep. Flush first: overflowed messages do not keep the shard awake, and their receiver wakes it when
    /// there is space.
    pub fn park(&mut self) -> Option<Parking> {
        let mailbox = &self.mailboxes[usize::from(self.me.0)];
        let parking = Parking(Arc::clone(&mailbox.park));
        parking.0.announce();

        // A bit may be left over from messages that were received before their sender's flush.
        if !mailbox.ready.is_empty() {
            self.take_ready();
        }
        let is_empty = |from: &usize| self.inbox[*from].as_mut().is_none_or(|inbox| inbox.receiver.is_empty());
        self.ready.iter().all(is_empty).then_some(parking)
    }
}

impl<T> Drop for Endpoint<T> {
    fn drop(&mut self) {
        self.mailboxes[usize::from(self.me.0)].is_closed.store(true, Ordering::Relaxed);
    }
}

/// While this lives, its shard counts as asleep and senders wake it.
pub struct Parking(Arc<ParkState>);

impl Drop for Parking {
    fn drop(&mut self) {
        self.0.retract();
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    const A: ShardId = ShardId(0);
    const B: ShardId = ShardId(1);

    fn flushed<T>(endpoint: &mut Endpoint<T>) -> Vec<ShardId> {
        let mut woken = Vec::new();
        endpoint.flush(|shard| woken.push(shard));
        woken
    }

    fn pair(slots: usize) -> (Endpoint<u32>, Endpoint<u32>) {
        let mut ends = mesh_with_slots(2, slots).into_iter();
        match (ends.next(), ends.next()) {
            (Some(a), Some(b)) => (a, b),
            _ => panic!("two shards have two ends"),
        }
    }

    #[test]
    fn a_pair_is_first_in_first_out_beyond_the_ring() {
        let (mut a, mut b) = pair(2);
        for value in 0..10 {
            a.send(B, value).expect("b lives");
        }
        assert_eq!((a.pending(B), a.pending_total()), (8, 8));
        let mut got = Vec::new();
        while got.len() < 10 {
            flushed(&mut a);
            got.extend(std::iter::from_fn(|| b.recv()));
        }
        assert_eq!(got, (0..10).map(|value| (A, value)).collect::<Vec<_>>());
        assert_eq!(a.pending_total(), 0);
    }

    #[test]
    fn a_sleeper_is_woken_once_and_only_if_asleep() {
        let (mut a, mut b) = pair(4);
        a.send(B, 1).expect("b lives");
        assert_eq!(flushed(&mut a), []);
        assert!(b.park().is_none(), "there is something to receive");
        assert_eq!(b.recv(), Some((A, 1)));
        let asleep = b.park().expect("nothing is there");
        assert_eq!(flushed(&mut a), [], "nothing was sent since");
        a.send(B, 2).expect("b lives");
        a.send(B, 3).expect("b lives");
        assert_eq!(flushed(&mut a), [B]);
        a.send(B, 4).expect("b lives");
        assert_eq!(flushed(&mut a), [], "it was notified already");
        drop(asleep);
    }

    #[test]
    fn a_sender_that_waits_for_room_is_woken_by_the_reader() {
        let (mut a, mut b) = pair(1);
        a.send(B, 1).expect("b lives");
        a.send(B, 2).expect("b lives");
        flushed(&mut a);
        let _asleep = a.park().expect("nothing for a");
        assert_eq!(b.recv(), Some((A, 1)));
        assert_eq!(flushed(&mut b), [A]);
        assert_eq!(flushed(&mut b), [], "notified once");
        flushed(&mut a);
        assert_eq!(b.recv(), Some((A, 2)));
    }

    #[test]
    fn no_sender_starves() {
        let mut ends = mesh_with_slots(3, 4).into_iter();
        let (mut a, mut b, mut c) = (ends.next().unwrap(), ends.next().unwrap(), ends.next().unwrap());
        for value in 0..3 {
            a.send(ShardId(2), value).expect("c lives");
            b.send(ShardId(2), value).expect("c lives");
        }
        let order: Vec<_> = std::iter::from_fn(|| c.recv()).map(|(from, _)| from.0).collect();
        assert_eq!(order, [0, 1, 0, 1, 0, 1]);
    }

    #[test]
    fn only_pairs_that_talk_have_a_ring() {
        let mut ends = mesh(200);
        for from in [199, 64, 3] {
            ends[from].send(A, from).expect("a lives");
        }
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| ends[0].recv()).map(|(_, value)| value)), [3, 64, 199]);
        assert_eq!(ends.iter().map(|end| end.out.iter().flatten().count()).sum::<usize>(), 3);
        assert!(ends[0].ready.is_empty() && ends[0].slots * 200 <= SLOTS_PER_SHARD);
    }

    #[test]
    fn a_shard_that_ended_takes_nothing() {
        let (mut a, b) = pair(1);
        drop(b);
        assert_eq!(a.send(B, 7), Err(7));
    }
}
