//! The data path of share groups (KIP-932): ShareFetch and ShareAcknowledge. Membership is in `group`, durable state in `share_state`.
//!
//! ```text
//!  connection's shard      session's shard            topic partition's shard
//!  decode, quotas  ─────►  `requests`, `sessions` ──► `leader` ──► `window`, `acquire`
//!  encode          ◄─────                         ◄──    ├───────► the share coordinator
//!                                                        └───────► `dead_letters`
//! ```
//!
//! The three talk through [`message`]s, also when they are the same shard.

mod acknowledgement;
mod acquire;
mod config;
pub(crate) mod dead_letters;
pub(crate) mod leader;
pub(crate) mod limits;
pub(crate) mod message;
pub(crate) mod requests;
pub(crate) mod sessions;
mod window;

pub(crate) use acknowledgement::{AckParser, Acknowledgements};
pub(crate) use acquire::Budget;

use crate::Chunk;
use crate::counters::ShareCounters;

/// One shard's part in the data path.
#[derive(Debug)]
pub(crate) struct Shares<C> {
    pub(crate) requests: requests::Requests<C>,
    pub(crate) leader: leader::Leader<C>,
    pub(crate) dead_letters: dead_letters::DeadLetters,
    pub(crate) outbox: message::Outbox<C>,
    pub(crate) counters: ShareCounters,
}

impl<C: Chunk> Default for Shares<C> {
    fn default() -> Self {
        let (dead_letters, outbox, counters) = Default::default();
        Shares { requests: requests::Requests::new(), leader: leader::Leader::new(), dead_letters, outbox, counters }
    }
}

impl<C: Chunk> Shares<C> {
    /// In monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        let all = [self.requests.next_deadline(), self.leader.next_deadline(), self.dead_letters.next_deadline()];
        all.into_iter().flatten().min()
    }
}
