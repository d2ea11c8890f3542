//! KRaft, the consensus protocol of Kafka's metadata log, as a state machine: events in, effects out. The *host* is the
//! program that embeds it and performs its I/O, in Ringlog the broker.
//!
//! KRaft is pull-based Raft (KIP-595): followers fetch, and the fetch offset acknowledges everything below it.
//! Snapshots follow KIP-630, voter changes KIP-853, and pre-votes KIP-996. Start reading at [`Quorum`] and [`Effect`].
//!
//! The host owns the sockets, files and clocks, and interprets all records other than control records.
//!
//! The host's contract:
//!
//! 1. **Startup.** Read the newest snapshot with `SnapshotReader` and apply it. Pass it to `Recovery`, with
//!    `quorum-state` and the whole log minus any torn tail. If acknowledged records were lost, declare the former log
//!    end with `Recovery::with_log_end_before_loss`. Call `Quorum::new`. After `force_voters`,
//!    `Recovery::with_candidacy_suspended` delays the election until `resume_candidacy`, and `replace_log` installs
//!    another node's newer state meanwhile.
//! 2. **Events.** Call one `handle_*` method or command, drain `poll_effect`, and set the timer to `deadline_ms`.
//! 3. **Disk.** One `DiskOp` is outstanding at a time. Report its completion with `handle_disk`, or drop the state
//!    machine if it fails. Effects that depend on a durable vote or flush are withheld until then, so the host can
//!    execute every effect immediately.
//! 4. **Network.** The host handles framing, version negotiation and authorization; the state machine handles timeouts
//!    and retries. A fetch waits up to 500 ms at the leader, so other requests need a separate connection. Close a
//!    connection that is silent for `request_ms` plus `timeout_extension_ms`.
//! 5. **Applying.** Apply the log up to each `Committed`, load each `LoadSnapshot`, and report both with
//!    `handle_applied`. Skip control batches and FeatureLevel records for `kraft.version`. The host reads committed
//!    records itself. If a `Reset` deletes them first, a `LoadSnapshot` follows. `append` is available while
//!    `Effect::Leader` names this node.
//! 6. **Snapshots.** The host decides when to take one. Write `snapshot_header`, the data and `snapshot_footer`; flush,
//!    rename and flush the directory; then call `handle_snapshot_written`. `delete_before` can then trim the log.

mod alarm;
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

pub use alarm::AlarmKind;
pub use clock::Now;
pub use compat::Alarm;
#[doc(hidden)]
pub use compat::Refusal;
pub use config::{Config, Timeouts};
pub use disk::DiskOp;
pub use effect::{Effect, LeaderAndEpoch, ReplyTo};
pub use forced::{force_voters, is_forced, is_forced_state};
pub use in_flight::{Failure, RequestId};
pub use log::{LogError, OffsetAndEpoch};
pub use message::{Reply, Request, Response, TOPIC, TOPIC_ID, VERSIONS};
pub use quorum::{AppendError, Quorum, State, VoterChangeError};
pub use quorum_state::{QuorumState, QuorumStateError};
pub use recovery::{Recovery, StartError};
pub use snapshot::{Snapshot, SnapshotReader, bootstrap_snapshot, snapshot_footer};
pub use voters::{Address, Endpoints, KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet, VotersError};
