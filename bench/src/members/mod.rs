//! Simulated consumer group members. They implement the protocol directly on one thread, so that the broker is measured
//! instead of a client library.
//!
//! [`classic`] and [`consumer`] are the state machines of the two protocols, [`connections`] has the event loop, and
//! [`run`] has the workloads.

mod classic;
mod connections;
mod consumer;
mod run;

pub use run::{Figures, Plan, heartbeats, settle};

use crate::frames::ResponseError;
use std::io;
use std::time::Duration;

/// The Java client's default `session.timeout.ms`.
const SESSION_TIMEOUT_MS: i32 = 45_000;

/// The rebalance timeout: the Java client's default `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

/// The backoff while the coordinator is not ready.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Which protocol members speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Protocol {
    /// JoinGroup, SyncGroup, Heartbeat; the leader assigns.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848); the broker assigns.
    Consumer,
}

impl Protocol {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Protocol::Classic => "classic",
            Protocol::Consumer => "consumer",
        }
    }
}

/// What a member does next.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// Sends this at once.
    Send(Vec<u8>),
    /// Sends [`Member::next_request`] after this delay.
    After(Duration),
    /// Sends [`Member::next_request`] this long after its previous request, or now if that time has passed.
    Since(Duration),
    /// Keeps its current schedule.
    Wait,
    /// Nothing: it has left.
    Left,
}

/// A stable member's generation or epoch, and its partition count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MemberState {
    generation: i32,
    partitions: usize,
}

/// A member of either protocol.
trait Member {
    /// Encodes the request that is due: a join or a heartbeat.
    fn next_request(&mut self) -> Result<Vec<u8>, MembersError>;

    /// Handles the response, without its length prefix, to the oldest request in flight.
    fn handle_response(&mut self, response: &[u8]) -> Result<Next, MembersError>;

    /// The delay until the next heartbeat, if that does not wait for a response.
    fn pipelined_interval(&self) -> Option<Duration> {
        None
    }

    /// The heartbeat interval.
    fn interval(&self) -> Duration;

    /// Encodes the request that leaves the group.
    fn leave(&mut self) -> Result<Vec<u8>, MembersError>;

    /// Its generation and assignment. `None` during a rebalance.
    fn stable_state(&self) -> Option<MemberState>;
}

/// Why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum MembersError {
    /// A socket failed.
    #[error("member {member}: {error}")]
    Socket {
        /// Which member.
        member: usize,
        /// The cause.
        error: io::Error,
    },
    /// The broker rejected a request, or sent an invalid response.
    #[error("{what}: {error}")]
    Response {
        /// The request's API.
        what: &'static str,
        /// The cause.
        error: ResponseError,
    },
    /// A request could not be encoded.
    #[error("encoding a request: {0}")]
    Encode(#[from] protocol::EncodeError),
    /// The poller failed.
    #[error("poll: {0}")]
    Poll(#[from] io::Error),
    /// The group did not become stable in time.
    #[error("{0} after {1} s")]
    Timeout(String, u64),
}
