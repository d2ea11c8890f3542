//! The parameters and errors of a load generator run.

use crate::frames::ResponseError;
use protocol::compress::Codec;
use security::client::Protection;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// One run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The broker.
    pub address: SocketAddr,
    /// The producing connections.
    pub writers: Option<Writers>,
    /// The fetching connections.
    pub readers: Option<Readers>,
    /// The warm-up and the measurement window.
    pub window: Window,
}

/// The settings that few runs need in addition to their [`Plan`].
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// TLS for every connection.
    pub protection: Protection,
    /// Extends the warm-up, within the window's limits, until the rate stops rising.
    pub warm_until_flat: bool,
    /// Local JVMs whose JIT compilers such a warm-up also waits for.
    pub jvm_pids: Vec<u32>,
    /// Where readers start, by partition; 0 for the rest. With its end offsets, [`ReadMode::Follow`] needs no empty
    /// topic.
    pub start_offsets: Vec<i64>,
    /// The most threads to divide the connections among; 0 means one.
    pub threads: usize,
}

impl Options {
    pub(super) fn start_offset(&self, partition: usize) -> i64 {
        self.start_offsets.get(partition).copied().unwrap_or(0)
    }
}

/// Producing connections. Connection `i` writes to partition `i mod partitions`. With more partitions than connections,
/// each connection writes to several round-robin, and each partition has one writer.
#[derive(Clone, Debug)]
pub struct Writers {
    /// An existing topic.
    pub topic: String,
    /// Its partition count.
    pub partitions: i32,
    /// In a cluster, the leader of each partition; no partition shares a connection then. Empty for one broker.
    pub leaders: Vec<SocketAddr>,
    /// The number of connections.
    pub connections: usize,
    /// When requests are sent.
    pub pace: Pace,
    /// The batch size in bytes. A batch always has at least one record.
    pub batch_bytes: usize,
    /// Size of a record's value in bytes.
    pub record_bytes: usize,
    /// The acks field.
    pub acks: i16,
    /// The kind of request.
    pub kind: RequestKind,
}

impl Writers {
    /// Batches of 16 KB with records of 100 bytes, one at a time per connection, to a single broker with `acks=all`.
    pub fn new(topic: &str, partitions: i32, connections: usize) -> Writers {
        Writers {
            topic: topic.to_owned(),
            partitions,
            leaders: Vec::new(),
            connections,
            pace: Pace::Closed { depth: 1 },
            batch_bytes: 16_000,
            record_bytes: 100,
            acks: -1,
            kind: RequestKind::Batches,
        }
    }
}

/// What a writer sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RequestKind {
    /// Produce, with one batch for one partition.
    #[default]
    Batches,
    /// The same with compressed JSON events. Each connection has its own batch, so that the broker's CPU cannot learn
    /// the branches of one. `batch_bytes` is the size before compression, and `record_bytes` is not used.
    Json(Codec),
    /// OffsetCommit, with one offset for one partition; connection `i` commits for group `bench-i`.
    Commits,
}

impl RequestKind {
    /// The group that a connection commits for.
    pub fn group(conn: usize) -> String {
        format!("bench-{conn}")
    }
}

/// When requests are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// A closed loop: each response triggers the next request.
    Closed {
        /// The number of requests in flight per connection.
        depth: usize,
    },
    /// An open loop: requests are due at fixed times.
    Open {
        /// Requests per second across all connections.
        per_s: f64,
    },
}

/// Connections that fetch; connection `i` reads partition `i mod partitions`, one request at a time.
#[derive(Clone, Debug)]
pub struct Readers {
    /// An existing topic whose batches are all of one size.
    pub topic: String,
    /// Its partition count.
    pub partitions: i32,
    /// The number of connections.
    pub connections: usize,
    /// The maximum response size in bytes.
    pub max_bytes: i32,
    /// What they do at the end of the log.
    pub mode: ReadMode,
}

/// What a reader does when it reaches the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// It starts again at offset 0.
    Repeat,
    /// It stops. The run ends when all readers have stopped.
    Once,
    /// It waits for new records. Latency counts from a batch's scheduled time until its delivery. The readers must use
    /// the writers' topic, start at its end, and cover every partition.
    Follow,
}

/// The limits of the warm-up and of the measurement that follows it.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// The minimum length of the warm-up.
    pub warm_up: Duration,
    /// The minimum number of responses in the warm-up, because a JVM warms up with work, not with time.
    pub warm_up_requests: u64,
    /// The warm-up ends after this time, even if the minimums are not met.
    pub warm_up_max: Duration,
    /// The warm-up also ends after this many bytes.
    pub warm_up_bytes_max: u64,
    /// The length of the measurement.
    pub duration: Duration,
    /// Ends the run early, so that a fast disk is not filled.
    pub bytes_max: u64,
}

impl Default for Window {
    fn default() -> Window {
        Window {
            warm_up: Duration::from_secs(2),
            warm_up_requests: 0,
            warm_up_max: Duration::from_secs(60),
            warm_up_bytes_max: u64::MAX,
            duration: Duration::from_secs(10),
            bytes_max: u64::MAX,
        }
    }
}

/// Why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A socket failed.
    #[error("connection {conn}: {error}")]
    Socket {
        /// Which connection.
        conn: usize,
        /// The cause.
        error: io::Error,
    },
    /// The broker rejected a request, or sent an invalid response.
    #[error("connection {conn}: {error}")]
    Response {
        /// Which connection.
        conn: usize,
        /// The cause.
        error: ResponseError,
    },
    /// A request that precedes the load failed.
    #[error("getting producer ids and end offsets from {broker}: {reason}")]
    Setup {
        /// Where it was sent.
        broker: SocketAddr,
        /// The cause.
        reason: String,
    },
    /// JetStream refused a message.
    #[error("connection {conn}: JetStream answered {response}")]
    Refused {
        /// Which connection.
        conn: usize,
        /// The server's error text.
        response: String,
    },
    /// No response arrived for this many seconds.
    #[error("no response for {0} s")]
    Stalled(u64),
    /// A request could not be encoded.
    #[error("encoding a request: {0}")]
    Encode(#[from] protocol::EncodeError),
    /// The poller failed.
    #[error("poll: {0}")]
    Poll(#[from] io::Error),
}
