//! The metadata of the cluster: Kafka's records, and the image that they come to. `kafka/broker/METADATA.md` has the layout.
//!
//! [`record`] makes one change as the log has it, [`image`] is all of them as one value, [`snapshot`] the image as bytes, and
//! [`replay`] goes from snapshot and log to the image, whether Kafka wrote them or we. [`first_segment`] begins our part of a log;
//! [`released`] reads the log of the first release. Who writes records is the [controller](crate::controller)'s business, who
//! follows images `serve`'s.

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
