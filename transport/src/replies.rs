//! Reorders responses, which complete in any order, into request order.

#[doc(hidden)]
pub use crate::compat::in_replies::*;

use engine::mem::Slice;
use std::collections::VecDeque;
use std::ops::Range;

/// The outcome of a request.
#[derive(Debug)]
pub enum RequestOutcome {
    /// Send this response.
    Send(Vec<Slice>),
    /// Send nothing, as for a Produce with `acks=0`.
    Silence,
    /// Close the channel after the earlier responses, with this reason.
    Close(String),
}

impl RequestOutcome {
    /// The request is complete, and gets no response.
    pub const NO_RESPONSE: RequestOutcome = RequestOutcome::Silence;
}

/// [`RequestOutcome::NO_RESPONSE`] for patterns, in which that constant cannot be used.
pub(crate) use RequestOutcome::Silence as NoResponse;

#[derive(Debug)]
enum Slot {
    Pending,
    Complete(RequestOutcome),
    /// Small responses that completed out of order. The first slot of a run holds the bytes of all.
    Copied(Vec<u8>),
}

/// The in-flight requests of one channel, by sequence number.
///
/// ```text
///  first = 7:   7 pending | 8 complete | 9 pending        the next request gets 10
/// ```
#[derive(Debug, Default)]
pub struct Replies {
    /// The sequence number of the oldest request in `slots`.
    first: u64,
    /// Each request's state, and its size in bytes.
    slots: VecDeque<(Slot, usize)>,
    /// The total size of the pending requests.
    waiting_bytes: usize,
    waiting: usize,
}

impl Replies {
    /// Registers a request of `bytes` bytes, and returns its sequence number.
    #[inline]
    pub fn register(&mut self, bytes: usize) -> u64 {
        self.slots.push_back((Slot::Pending, bytes));
        self.waiting_bytes += bytes;
        self.waiting += 1;
        self.first + self.slots.len() as u64 - 1
    }

    /// Completes request `seq`, and returns its size. Panics unless it is pending.
    pub fn complete_request(&mut self, seq: u64, outcome: RequestOutcome) -> usize {
        self.complete(seq, Slot::Complete(outcome))
    }

    /// Completes the consecutive requests `seqs`. Returns true if they are next in order, and the caller sends
    /// `frames`. Otherwise it keeps a copy for [`Replies::pop_copied`].
    pub(crate) fn complete_or_buffer(&mut self, seqs: Range<u64>, mut frames: &[u8]) -> bool {
        if seqs.start != self.first {
            for seq in seqs {
                self.complete(seq, Slot::Copied(std::mem::take(&mut frames).to_vec()));
            }
            return false;
        }

        for seq in seqs {
            let Some((Slot::Pending, bytes)) = self.slots.pop_front() else {
                panic!("request {seq} is not pending: it is unknown or already completed")
            };
            self.first += 1;
            self.waiting_bytes -= bytes;
            self.waiting -= 1;
        }
        true
    }

    fn complete(&mut self, seq: u64, completed: Slot) -> usize {
        let index = usize::try_from(seq.wrapping_sub(self.first)).unwrap_or(usize::MAX);
        let Some((slot @ Slot::Pending, bytes)) = self.slots.get_mut(index) else {
            panic!("request {seq} is not pending: it is unknown or already completed")
        };

        *slot = completed;
        self.waiting_bytes -= *bytes;
        self.waiting -= 1;
        *bytes
    }

    /// Removes the oldest request's outcome, if it is complete.
    pub fn pop(&mut self) -> Option<RequestOutcome> {
        let (Slot::Complete(outcome), _) = self.slots.pop_front_if(|(slot, _)| matches!(slot, Slot::Complete(_)))?
        else {
            return None;
        };
        self.first += 1;
        Some(outcome)
    }

    /// As [`Replies::pop`], for the responses that [`Replies::complete_or_buffer`] has copied.
    pub(crate) fn pop_copied(&mut self) -> Option<Vec<u8>> {
        let (Slot::Copied(frames), _) = self.slots.pop_front_if(|(slot, _)| matches!(slot, Slot::Copied(_)))? else {
            return None;
        };
        self.first += 1;
        Some(frames)
    }

    /// Whether the outcome of request `seq` has been removed, and so released for sending.
    pub fn is_released(&self, seq: u64) -> bool {
        seq < self.first
    }

    /// The number of pending requests.
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    /// Whether every outcome has been removed.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The number of requests in flight: pending, or complete and waiting for an earlier one.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// The total size of the pending requests, in bytes.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(text: &'static str) -> RequestOutcome {
        RequestOutcome::Send(vec![Slice::from_static(text.as_bytes())])
    }

    fn popped(replies: &mut Replies) -> String {
        match replies.pop() {
            Some(RequestOutcome::Send(parts)) => {
                parts.iter().map(|part| String::from_utf8_lossy(part).into_owned()).collect()
            }
            Some(RequestOutcome::Silence) => "silence".into(),
            Some(RequestOutcome::Close(reason)) => format!("close: {reason}"),
            None => "wait".into(),
        }
    }

    #[test]
    fn responses_wait_for_earlier_ones() {
        let mut replies = Replies::default();
        assert_eq!([10, 20, 30, 40].map(|bytes| replies.register(bytes)), [0, 1, 2, 3]);
        assert_eq!(replies.complete_request(1, send("one")), 20);
        assert_eq!(popped(&mut replies), "wait");
        assert_eq!((replies.waiting(), replies.len(), replies.waiting_bytes()), (3, 4, 80));
        replies.complete_request(2, RequestOutcome::Silence);
        replies.complete_request(0, send("zero"));
        assert_eq!([(); 4].map(|()| popped(&mut replies)), ["zero", "one", "silence", "wait"]);
        replies.complete_request(3, RequestOutcome::Close("enough".into()));
        assert_eq!([(); 2].map(|()| popped(&mut replies)), ["close: enough", "wait"]);
        assert_eq!(replies.register(1), 4);
    }

    #[test]
    #[should_panic(expected = "is not pending")]
    fn completing_a_request_twice_panics() {
        let mut replies = Replies::default();
        replies.register(1);
        replies.complete_request(0, RequestOutcome::Silence);
        replies.complete_request(0, RequestOutcome::Silence);
    }
}
