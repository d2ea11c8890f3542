//! A replica's startup configuration. The host derives it from Kafka's properties.

use crate::recovery::StartError;
use crate::voters::{Address, Endpoints, ReplicaKey, VoterSet};

/// A replica's identity, and how it finds its peers.
#[derive(Clone, Debug)]
pub struct Config {
    /// `cluster.id` of `meta.properties`.
    pub cluster_id: String,
    /// `node.id`, and the `directory.id` of the metadata log directory.
    pub local: ReplicaKey,
    /// The first of `controller.listener.names`. Requests go to each peer's endpoint for this listener.
    pub listener: String,
    /// This node's advertised controller listeners. Without any, only a sole static voter can become a candidate.
    pub endpoints: Endpoints,
    /// `controller.quorum.voters`, with zero directory ids. They apply while neither log nor snapshot has a voter set.
    pub static_voters: VoterSet,
    /// `controller.quorum.bootstrap.servers`. Leader discovery cycles through them and the known voters.
    pub bootstrap_servers: Vec<Address>,
    /// `controller.quorum.auto.join.enable`: an observer adds itself to the voters, replacing an entry with its id.
    pub auto_join: bool,
    /// Whether a new cluster's first election, which "founds" the quorum, must be unanimous.
    ///
    /// With an empty log, this node needs the votes of all voters. This setting is meant for voters that format their
    /// own disks, because a majority that had lost its disks would otherwise bootstrap a second quorum.
    pub founds_unanimously: bool,
    /// The maximum bytes per Fetch or FetchSnapshot. A Fetch always returns the first batch, however large.
    pub fetch_bytes_max: i32,
    /// The timeouts and backoffs.
    pub timeouts: Timeouts,
    /// Seeds the randomized election timeouts. It must differ between nodes and between starts.
    pub seed: u64,
}

/// The `controller.quorum.*` timeouts, with Kafka's defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// `election.timeout.ms`: an election lasts between one and two times this.
    pub election_ms: u64,
    /// `election.backoff.max.ms`: the longest that a successor of a resigned leader delays its election. A shorter
    /// `election_ms` grows up to this value while elections fail.
    pub election_backoff_ms_max: u64,
    /// `fetch.timeout.ms`: a follower gives up on its leader after this time. A leader resigns if no majority has
    /// fetched for 1.5 times as long.
    pub fetch_ms: u64,
    /// `request.timeout.ms`: a request fails if it has no response after this time.
    pub request_ms: u64,
    /// `retry.backoff.ms`: the delay before a failed request is retried.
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

    /// The timeout of a leader discovery fetch. Discovery tries one node at a time, so an unresponsive one delays it by
    /// this much. A leader that takes longer than `fetch_ms` to respond could not be followed anyway.
    pub(crate) fn discovery_timeout_ms(&self) -> u64 {
        self.fetch_ms.min(self.request_ms)
    }

    /// The `max_wait_ms` of a follower's Fetch. Kafka always uses 500 ms. Here it shrinks with the quorum's timeouts,
    /// so that short timeouts can be configured.
    pub(crate) fn fetch_wait_ms(&self) -> i32 {
        (self.fetch_ms.min(self.request_ms) / 4).clamp(1, 500) as i32
    }
}

impl Config {
    pub(crate) fn bootstrap_requires_all_voters(&self) -> bool {
        self.founds_unanimously
    }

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
