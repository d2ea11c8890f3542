//! Tracks every message from publishing to delivery.

use std::collections::VecDeque;
use std::ops::Range;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// All messages before this one were delivered.
    oldest: u64,
    /// For each message from `oldest` on.
    is_delivered: VecDeque<bool>,
    delivered: u64,
}

impl Ledger {
    /// Returns the sequence numbers of `count` new messages.
    pub(super) fn publish(&mut self, count: usize) -> Range<u64> {
        let first = self.published();
        self.is_delivered.resize(self.is_delivered.len() + count, false);
        first..self.published()
    }

    /// No worker fails or releases a message, so a second delivery means that an acknowledgement was lost.
    pub(super) fn deliver(&mut self, sequence: u64) -> Result<(), String> {
        match sequence.checked_sub(self.oldest).map(|index| self.is_delivered.get_mut(index as usize)) {
            None | Some(Some(true)) => return Err(format!("message {sequence} was delivered twice")),
            Some(None) => return Err("a delivered message was never published".to_owned()),
            Some(Some(is_delivered)) => *is_delivered = true,
        }
        self.delivered += 1;

        while self.is_delivered.front() == Some(&true) {
            self.is_delivered.pop_front();
            self.oldest += 1;
        }
        Ok(())
    }

    pub(super) fn published(&self) -> u64 {
        self.oldest + self.is_delivered.len() as u64
    }

    pub(super) fn delivered(&self) -> u64 {
        self.delivered
    }

    pub(super) fn backlog(&self) -> u64 {
        self.published() - self.delivered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_unknown_and_missing_messages_are_detected() {
        let mut ledger = Ledger::default();
        assert_eq!([ledger.publish(1), ledger.publish(2)], [0..1, 1..3]);
        assert_eq!([2, 0, 2, 0, 3].map(|it| ledger.deliver(it).is_ok()), [true, true, false, false, false]);
        assert_eq!(ledger.backlog(), 1);
    }
}
