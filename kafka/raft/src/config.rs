//! What a replica is told at its start. Reading Kafka's properties is the host's job.

use crate::recovery::StartError;
use crate::voters::{Address, Endpoints, ReplicaKey, VoterSet};

/// Who this replica is, and where it finds the others.
#[derive(Clone, Debug)]
pub struct Config {
    /// `cluster.id` of `meta.properties`.
    pub cluster_id: String,
    /// `node.id`, and the `directory.id` of the folder with the metadata log.
    pub local: ReplicaKey,
    /// The first of `controller.listener.names`: peers are called on their endpoint of this name.
    pub listener: String,
    /// This node's advertised controller listeners. A node without any never stands for election.
    pub endpoints: Endpoints,
    /// `controller.quorum.voters`, with directory ids of zero. They count while neither log nor snapshot has voters.
    pub static_voters: VoterSet,
    /// `controller.quorum.bootstrap.servers`. They and the known voters are asked for the leader in turn.
    pub bootstrap_servers: Vec<Address>,
    /// `controller.quorum.auto.join.enable`: an observer adds itself to the voters, in place of an entry with its id.
    pub auto_join: bool,
    /// With an empty log this node needs the votes of all. For voters that format themselves: those that lost their disks would found
    /// the quorum anew.
    pub founds_unanimously: bool,
    /// Bytes of log or snapshot to ask for at a time. One batch of the log always comes, however large.
    pub fetch_bytes_max: i32,
    /// How long everything waits.
    pub timeouts: Timeouts,
    /// Makes election timeouts differ; another one for each node and start.
    pub seed: u64,
}

/// The times of `controller.quorum.*`, with Kafka's defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// `election.timeout.ms`: an election lasts between one and two times this.
    pub election_ms: u64,
    /// `election.backoff.max.ms`: the longest that a successor of a resigned leader lets others go first. A
    /// shorter `election_ms` grows up to it while elections fail.
    pub election_backoff_ms_max: u64,
    /// `fetch.timeout.ms`: a follower gives its leader up after this, a leader its majority after 1.5 times this.
    pub fetch_ms: u64,
    /// `request.timeout.ms`: a request without an answer has failed after this.
    pub request_ms: u64,
    /// `retry.backoff.ms`: the pause after a request that failed.
    pub retry_backoff_ms: u64,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts {
            election_ms: 1000,
            election_backoff_ms_max: 1000,
            fetch_ms: 2000,
            request_ms: 2000,
            retry_backoff_ms: 20,
        }
    }
}

impl Timeouts {
    pub(crate) fn check_quorum_ms(&self) -> u64 {
        self.fetch_ms * 3 / 2
    }

    pub(crate) fn begin_epoch_ms(&self) -> u64 {
        self.fetch_ms.div_ceil(2)
    }

    /// The timeout of a fetch in search of the leader. The search tries one node at a time, so a silent one delays it by this much.
    /// A leader that takes longer than `fetch_ms` to respond could not be followed anyway.
    pub(crate) fn search_ms(&self) -> u64 {
        self.fetch_ms.min(self.request_ms)
    }

    /// Kafka always waits 500 ms. Here the wait shrinks with the timeouts, so that short ones can be used.
    pub(crate) fn fetch_wait_ms(&self) -> i32 {
        (self.fetch_ms.min(self.request_ms) / 4).clamp(1, 500) as i32
    }
}

impl Config {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let Timeouts { election_ms, election_backoff_ms_max, fetch_ms, request_ms, retry_backoff_ms } = self.timeouts;
        let times = [election_ms, election_backoff_ms_max, fetch_ms, request_ms, retry_backoff_ms];
        let expected = if !self.local.is_complete() {
            "a node id of 0 or more and a directory id"
        } else if !self.endpoints.is_empty() && self.endpoints.address(&self.listener).is_none() {
            "an address for the first controller listener"
        } else if !times.iter().all(|ms| (1..=i32::MAX as u64).contains(ms)) {
            "timeouts from 1 to 2147483647 ms"
        } else if self.fetch_bytes_max < 1 {
            "fetches of 1 byte or more"
        } else {
            return Ok(());
        };
        Err(StartError::Config { expected })
    }
}
