//! The cluster metadata: Kafka's metadata records, and the image that is built from them. `kafka/broker/METADATA.md`
//! describes the layout.
//!
//! [`record`] builds log records, [`image`] is the state after applying them, [`snapshot`] serializes an image, and
//! [`replay`] builds an image from a snapshot and a log, whether Kafka or Ringlog wrote them. [`first_segment`] encodes
//! the first records that Ringlog appends to a log, and [`released`] reads the first release's log format. The
//! [controller](crate::controller) writes the records, and `serve` applies new images to the shards.

pub(crate) mod backup;
pub(crate) mod backup_settings;
pub mod batches;
pub(crate) mod clock;
mod coordinator_type;
pub mod ensemble;
pub mod features;
pub mod first_segment;
pub(crate) mod hash;
pub(crate) mod health;
pub(crate) mod history;
pub mod image;
pub mod quorum;
pub mod record;
pub(crate) mod recovery;
pub mod region;
pub mod released;
pub(crate) mod remote_deletion;
pub mod replay;
pub(crate) mod restore;
pub(crate) mod schemas;
pub(crate) mod shadow;
pub mod snapshot;

#[doc(hidden)]
pub use crate::compat::in_metadata::*;
pub use coordinator_type::CoordinatorType;
pub use image::{
    ApplyError, Change, INTERNAL_TOPICS, MetadataImage, OFFSETS_TOPIC, PartitionChange, PartitionImage,
    SHARE_STATE_TOPIC, ShardMap, TRANSACTIONS_TOPIC, TopicId, TopicImage, cluster_id, diff, random_uuid, shard_of,
};
