//! KRaft, the consensus protocol of Kafka's metadata log, as a state machine: events in, effects out.
//!
//! KRaft is pull-based Raft (KIP-595): followers fetch, and the fetch offset acknowledges everything below it.
//! Snapshots follow KIP-630, voter changes KIP-853, and pre-votes KIP-996. Start reading at [`Quorum`] and [`Effect`].
//!
//! The host owns the sockets, files and clocks, and interprets all records other than control records.

mod clock;
mod compat;
mod config;
mod control;
mod disk;
mod effect;
mod forced;
mod in_flight;
pub mod limits;
mod log;
mod message;
mod quorum;
mod quorum_state;
mod recovery;
mod snapshot;
mod timeout_extension;
mod voters;

pub use clock::Now;
#[doc(hidden)]
pub use compat::Refusal;
pub use config::{Config, Timeouts};
pub use disk::DiskOp;
pub use effect::{Alarm, Effect, LeaderAndEpoch, ReplyTo};
pub use forced::{force_voters, is_forced, is_forced_state};
pub use in_flight::{Failure, RequestId};
pub use log::{LogError, OffsetAndEpoch};
pub use message::{Reply, Request, Response, TOPIC, TOPIC_ID, VERSIONS};
pub use quorum::{AppendError, Quorum, State, VoterChangeError};
pub use quorum_state::{QuorumState, QuorumStateError};
pub use recovery::{Recovery, StartError};
pub use snapshot::{Snapshot, SnapshotReader, bootstrap_snapshot, snapshot_footer};
pub use voters::{Address, Endpoints, KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet, VotersError};
