//! The `Transport` trait of release 0.3, and its adapters to and from [`ServerTransport`].
//!
//! Every `ServerTransport` is a `Transport`, by a blanket implementation. A `Transport` becomes a `ServerTransport`
//! only inside an [`Adapter`], so the two directions cannot call each other in a cycle. `ServerTransport` is not
//! exported from the crate's root, where a glob import would make the methods of both traits ambiguous.

#![expect(deprecated, reason = "this module implements the released trait")]

use crate::replies::RequestOutcome;
use crate::server::{Control, ServerTransport};
use crate::set::{Adapter, AnyTransport};
use crate::{ConnId, Event, ForwardedDatagrams, Migration, MigrationState, Namespace, TransportCounters, TransportSet};
use engine::io::{ConnId as Socket, Op, OpCompletion, Token};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use std::collections::VecDeque;
use std::ops::Range;

#[doc(hidden)]
#[deprecated(note = "use `server::ServerTransport`")]
pub trait Transport {
    fn namespace(&self) -> Namespace {
        Namespace::default()
    }

    fn handle(&mut self, done: OpCompletion, now: Mono);

    fn next_deadline(&self) -> Option<Mono>;

    fn tick(&mut self, now: Mono);

    fn poll_event(&mut self) -> Option<Event>;

    fn poll_events(&mut self, batch: &mut VecDeque<Event>) -> bool {
        batch.extend(std::iter::from_fn(|| self.poll_event()));
        !batch.is_empty()
    }

    fn answer(&mut self, conn: ConnId, seq: u64, outcome: RequestOutcome);

    fn reply(&mut self, conn: ConnId, seq: u64, parts: Vec<Slice>) {
        self.answer(conn, seq, RequestOutcome::Send(parts));
    }

    fn reply_copied(&mut self, conn: ConnId, mut seqs: Range<u64>, frames: &[u8]) {
        if let Some(first) = seqs.next() {
            self.reply(conn, first, vec![Slice::from(frames.to_vec())]);
        }
        for seq in seqs {
            self.reply(conn, seq, Vec::new());
        }
    }

    fn no_reply(&mut self, conn: ConnId, seq: u64) {
        self.answer(conn, seq, RequestOutcome::Silence);
    }

    fn close(&mut self, conn: ConnId, seq: u64, reason: String) {
        self.answer(conn, seq, RequestOutcome::Close(reason));
    }

    fn control(&mut self, conn: ConnId, control: Control);

    fn poll_large(&mut self) -> Option<ConnId> {
        None
    }

    fn large_front(&mut self, _conn: ConnId) -> Option<(&[u8], usize)> {
        None
    }

    fn place(&mut self, conn: ConnId, at: usize, buffer: Buf) {
        unreachable!("{conn:?} offered no frame to place at {at} in {buffer:?}");
    }

    fn poll_op(&mut self) -> Option<(Token, Op)>;

    fn set_read_pressure(&mut self, on: bool);

    fn reserve_memory(&mut self, _conn: ConnId, _bytes: usize) {}

    fn set_wanted(&mut self, _bytes: usize) {}

    fn stop(&mut self);

    fn close_all(&mut self);

    fn connection_count(&self) -> usize;

    fn tally(&self) -> TransportCounters;

    fn spent_bytes(&self) -> usize {
        0
    }

    fn share(&mut self, _me: usize) {}

    fn move_to(&mut self, _conn: ConnId, _to: usize) {}

    fn poll_leaving(&mut self) -> Option<Migration> {
        None
    }

    fn adopt(&mut self, _socket: Socket, _moving: MigrationState, _now: Mono) -> Option<ConnId> {
        unreachable!("no connection leaves this transport");
    }

    fn lose(&mut self, _moving: &MigrationState) {}

    fn poll_stray(&mut self) -> Option<(usize, ForwardedDatagrams)> {
        None
    }

    fn take_stray(&mut self, _stray: ForwardedDatagrams, _now: Mono) {}
}

/// Implements both directions from a table of `released = current[receiver](arguments)`. It lists every method, so that
/// an overridden default is never bypassed.
macro_rules! adapt {
    ($($released:ident = $current:ident[$($mutable:tt)?]($($arg:ident: $ty:ty),*) $(-> $output:ty)?;)*) => {
        impl<T: ServerTransport> Transport for T {
            $(
                #[inline]
                fn $released(&$($mutable)? self, $($arg: $ty),*) $(-> $output)? {
                    <T as ServerTransport>::$current(self, $($arg),*)
                }
            )*
        }

        // A set lends its transports to released callers in this form.
        impl Transport for Box<dyn AnyTransport> {
            $(
                fn $released(&$($mutable)? self, $($arg: $ty),*) $(-> $output)? {
                    <dyn AnyTransport as ServerTransport>::$current(&$($mutable)? **self, $($arg),*)
                }
            )*
        }

        impl<T: Transport> ServerTransport for Adapter<T> {
            $(
                #[inline]
                fn $current(&$($mutable)? self, $($arg: $ty),*) $(-> $output)? {
                    <T as Transport>::$released(&$($mutable)? self.0, $($arg),*)
                }
            )*
        }
    };
}

adapt! {
    namespace = namespace[]() -> Namespace;
    handle = handle[mut](done: OpCompletion, now: Mono);
    next_deadline = next_deadline[]() -> Option<Mono>;
    tick = tick[mut](now: Mono);
    poll_event = poll_event[mut]() -> Option<Event>;
    poll_events = poll_events[mut](batch: &mut VecDeque<Event>) -> bool;
    answer = complete_request[mut](conn: ConnId, seq: u64, outcome: RequestOutcome);
    reply = reply[mut](conn: ConnId, seq: u64, parts: Vec<Slice>);
    reply_copied = reply_copied[mut](conn: ConnId, seqs: Range<u64>, frames: &[u8]);
    no_reply = no_reply[mut](conn: ConnId, seq: u64);
    close = close[mut](conn: ConnId, seq: u64, reason: String);
    control = control[mut](conn: ConnId, control: Control);
    poll_large = poll_large_frame[mut]() -> Option<ConnId>;
    large_front = peek_large_frame[mut](conn: ConnId) -> Option<(&[u8], usize)>;
    place = receive_into[mut](conn: ConnId, at: usize, buffer: Buf);
    poll_op = poll_op[mut]() -> Option<(Token, Op)>;
    set_read_pressure = set_read_pressure[mut](on: bool);
    reserve_memory = reserve_memory[mut](conn: ConnId, bytes: usize);
    set_wanted = set_memory_demand[mut](bytes: usize);
    stop = stop[mut]();
    close_all = close_all[mut]();
    connection_count = connection_count[]() -> usize;
    tally = counters[]() -> TransportCounters;
    spent_bytes = used_bytes[]() -> usize;
    share = enable_migration[mut](me: usize);
    move_to = move_to[mut](conn: ConnId, to: usize);
    poll_leaving = poll_migration[mut]() -> Option<Migration>;
    adopt = adopt[mut](socket: Socket, moving: MigrationState, now: Mono) -> Option<ConnId>;
    lose = abort_migration[mut](moving: &MigrationState);
    poll_stray = poll_misrouted[mut]() -> Option<(usize, ForwardedDatagrams)>;
    take_stray = receive_forwarded[mut](stray: ForwardedDatagrams, now: Mono);
}

impl TransportSet {
    #[doc(hidden)]
    #[deprecated(note = "use `add`")]
    pub fn insert(&mut self, transport: impl Transport + 'static) {
        self.add(Adapter(transport));
    }

    #[doc(hidden)]
    #[deprecated(note = "use `get_mut`")]
    pub fn get(&mut self, namespace: Namespace) -> Option<&mut dyn Transport> {
        Some(&mut self.transports[self.indexes[namespace.index()]?])
    }

    #[doc(hidden)]
    #[deprecated(note = "use `owner_mut`")]
    pub fn owner(&mut self, namespace: Namespace) -> &mut dyn Transport {
        self.get(namespace).unwrap_or_else(|| panic!("a transport used {namespace:?}, which is not its own"))
    }

    #[doc(hidden)]
    #[deprecated(note = "use `values`")]
    pub fn iter(&self) -> impl Iterator<Item = &dyn Transport> {
        self.transports.iter().map(|transport| transport as _)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `values_mut`")]
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut dyn Transport> {
        self.transports.iter_mut().map(|transport| transport as _)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMESPACE: Namespace = Namespace::new(1);

    /// A transport with the names of release 0.3, which records its calls.
    #[derive(Default)]
    struct Recorder(Vec<&'static str>);

    impl Transport for Recorder {
        fn namespace(&self) -> Namespace {
            NAMESPACE
        }

        fn handle(&mut self, _: OpCompletion, _: Mono) {}

        fn next_deadline(&self) -> Option<Mono> {
            None
        }

        fn tick(&mut self, _: Mono) {}

        fn poll_event(&mut self) -> Option<Event> {
            None
        }

        fn answer(&mut self, _: ConnId, _: u64, _: RequestOutcome) {
            self.0.push("answer");
        }

        fn no_reply(&mut self, _: ConnId, _: u64) {
            self.0.push("no_reply");
        }

        fn control(&mut self, _: ConnId, _: Control) {}

        fn poll_op(&mut self) -> Option<(Token, Op)> {
            None
        }

        fn set_read_pressure(&mut self, _: bool) {}

        fn set_wanted(&mut self, _: usize) {
            self.0.push("set_wanted");
        }

        fn stop(&mut self) {}

        fn close_all(&mut self) {}

        fn connection_count(&self) -> usize {
            0
        }

        fn tally(&self) -> TransportCounters {
            TransportCounters { frames: 7, ..TransportCounters::default() }
        }
    }

    #[test]
    fn a_released_transport_is_reached_through_both_traits() {
        let (mut transports, conn) = (TransportSet::default(), NAMESPACE.conn_id(1));
        transports.insert(Recorder::default());

        let current = transports.owner_mut(NAMESPACE);
        current.complete_request(conn, 0, RequestOutcome::NO_RESPONSE);
        current.no_reply(conn, 1);
        current.set_memory_demand(1);
        assert_eq!((current.counters().frames, current.used_bytes()), (7, 0));

        let released = transports.owner(NAMESPACE);
        released.reply(conn, 2, Vec::new());
        released.no_reply(conn, 3);
        assert_eq!(transports.iter().map(Transport::tally).sum::<TransportCounters>().frames, 7);

        let recorder = transports.find::<Recorder>().expect("it is found by its own type");
        assert_eq!(recorder.0, ["answer", "no_reply", "set_wanted", "answer", "no_reply"]);
    }
}
