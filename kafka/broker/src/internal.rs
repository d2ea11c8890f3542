//! What the other crates of this workspace need from the broker. **Unsupported**: anything here may change or disappear in any
//! release.
//!
//! The same holds for the methods of public types that are hidden from the documentation.

pub use crate::cluster::tiered::{refuse as refuse_tiered_topics, topics as tiered_topics};
pub use crate::compat::store_adapter::ViaStore;
pub use crate::config::snapshot_cipher::SnapshotCipher;
pub use crate::controller::bucket_steps::BucketStep;
pub use crate::controller::plan::rebuild::rebuilt_image;
pub use crate::controller::restore_steps::{RestorePurpose, RestoreStep, RestoredSetting, RestoredTopic};
pub use crate::memory::{MemoryLimit, MemoryUsage};
pub use crate::metadata::recovery::{KEY as RECOVERY_KEY, Recovery};
pub use crate::metadata::schemas::SchemaWriteBlock;
pub use crate::partition::produce::schema_feed::{SchemaFeed, SchemaTable};
pub use crate::partition::remote::{BucketFailure, RemoteStats};
pub use crate::region::cut::backup::{BackupCut, CutFinder};
pub use crate::serve::bundle::ProduceBundle;
pub use crate::serve::host::{Effect, Input};
pub use crate::serve::shard_message::ShardMessage;
pub use crate::serve::strays::StrayTask;
pub use crate::settings::metadata_log::MetadataLogSizes;
pub use crate::store::dirs::{DirChoice, DirStorage, FutureReplica, LogLocation};
pub use crate::store::interface::{Direct, Storage};
pub use crate::store::log::{LogStorage, NewLog, ReadFault};
pub use crate::store::repair::RepairStorage;
pub use log_types::{BatchMetadata, LogBounds, SegmentInfo};

// The items below belong to public modules, where `pub` would offer them to users. So they are forwarded, not re-exported.

use crate::metadata::replay::Replay;
use crate::metadata::{MetadataImage, features};
use crate::{config, controller, metadata};

pub const HOST_DEFAULT_PREFIX: &str = config::broker::HOST_DEFAULT_PREFIX;
pub const NEW_ROUTE: &str = crate::relay::routes::NEW_ROUTE;
pub const SCHEMA_REGISTRY_LISTENER: &str = config::schemas::LISTENER;
pub const REGION_LOCAL_PRINCIPALS: &str = config::region::LOCAL_PRINCIPALS;
pub const REGION_REPLICATE: &str = config::region::REPLICATE;
pub const REMOTE_STORAGE_URL: &str = config::remote::URL;
pub const BACKUP_ENABLE: &str = config::backup::ENABLE;
pub const BACKUP_OLD_PASSWORD: &str = config::backup::OLD_PASSWORD;
pub const BACKUP_PASSWORD: &str = config::backup::PASSWORD;
pub const RESTORE_KEY: &str = metadata::restore::KEY;
pub const RESTORE_CLIENT_ID: &str = metadata::restore::CLIENT_ID;
pub const EVER_TIERED: &str = config::remote::EVER_TIERED;
pub const EXTERNAL_JOURNALS_SINCE: i16 = features::EXTERNAL_JOURNALS_SINCE;
pub const JOURNALED_CREATION_SINCE: i16 = features::JOURNALED_CREATION_SINCE;

/// Whether the bucket may have objects of existing or deleted topics.
pub fn may_have_remote_objects(image: &MetadataImage) -> bool {
    image.has_backup_objects()
        || image.remote_deletions().next().is_some()
        || image.topics().any(|topic| topic.overrides.contains_key(EVER_TIERED))
}

/// The contents of a `bootstrap.checkpoint` with these feature levels, of which `metadata.version` is the first.
pub fn bootstrap_checkpoint(levels: &[(&str, i16)], now_ms: i64) -> Vec<u8> {
    crate::hand_back::bootstrap_with(levels, now_ms)
}

/// The log start offset in the payload of a replica's remote state file, or 0 if that is malformed. It is `i64::MAX`
/// if the replica has disabled tiering.
pub fn remote_log_start(state: &[u8]) -> i64 {
    crate::partition::remote::stored_log_start(state)
}

/// The contents that a log directory's probe file stands for if it is missing or short.
pub fn first_probe_contents() -> Vec<u8> {
    crate::cluster::probe_files::first_contents()
}

pub fn per_ip_default(connections_max: usize) -> usize {
    config::broker::dynamic::per_ip_default(connections_max)
}

pub fn unfinished_recovery_batches(replay: &Replay, recovery: &Recovery, end: raft::OffsetAndEpoch) -> Vec<u8> {
    controller::recovery::unfinished_batches(replay, recovery, end)
}

pub fn encode_snapshot_with_origin(image: &MetadataImage, origin: Option<u64>) -> Vec<u8> {
    metadata::snapshot::encode_with_origin(image, origin)
}

/// What the metadata says of a cluster's history in its bucket.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct History {
    /// The first part of its keys; empty while the cluster has no id.
    pub directory: String,
    /// The last token that is known to be in the bucket.
    pub written: Option<tiering::history::Token>,
    /// Why the cluster leaves the bucket alone.
    pub problem: Option<String>,
}

impl History {
    pub fn of(image: &MetadataImage) -> History {
        let directory = image.bucket_directory().unwrap_or_default().to_owned();
        History { directory, written: image.written_token(), problem: image.history_problem() }
    }
}
