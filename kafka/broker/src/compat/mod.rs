//! The names and forms of releases 0.1 to 0.3 that have been replaced. The broker uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items. Types are re-exported, because an alias cannot construct a
//! tuple struct or import variants.
#![allow(deprecated, reason = "the wrappers use each other")]

mod config;
mod host;
mod message;
mod metadata;
pub(crate) mod partition;
mod serve;
pub(crate) mod store;
pub(crate) mod store_adapter;
mod store_error;
mod store_event;

use crate::store::{LogId, Storage};

impl<S: Storage> crate::Broker<S> {
    /// Logs that were adopted and that no image has named so far.
    #[doc(hidden)]
    #[deprecated(note = "the broker sets stray logs aside itself")]
    pub fn strays(&self) -> impl Iterator<Item = LogId> + '_ {
        self.partitions.recovered_log_ids()
    }
}

pub(crate) mod in_log_dirs {
    pub use crate::log_dirs::{PartitionFilter as Wanted, PreferredLogDir as DirWish};
}

pub(crate) mod in_root {
    pub use super::host::{Effect, Input};
    pub use super::message::Message;
    pub use super::store::Store;
    pub use crate::connections::MovedState as Baggage;
    pub use crate::partition::produce::internal::{AppendCallback as CallBack, AppendCallback as Then};
    pub use crate::request::Disconnect as Refusal;

    #[deprecated(note = "use `broker::AppendCallback`")]
    pub mod append_then {
        pub use super::Then;
    }

    #[deprecated(note = "use `broker::connections`; the messages between shards are internal")]
    pub mod front {
        pub use message::{Message, Ticket};
        pub use traffic::Baggage;

        pub mod message {
            pub use crate::compat::message::Message;
            pub use crate::partition::ask::{
                Ask, AskPart, Failure, FetchAsk, Fetched, ListAsk, Listed, PartTicket as Ticket, ProduceAsk, Produced,
                Tell, TellPart,
            };
        }

        pub mod patience {
            pub use crate::client::heartbeat_hold::HoldEndReason as Ending;
        }

        pub mod traffic {
            pub use crate::connections::MovedState as Baggage;
        }
    }

    #[deprecated(note = "use `broker::metadata::image`")]
    pub mod image {
        pub use crate::metadata::image::{
            ApplyError, Change, INTERNAL_TOPICS, MetadataImage, PartitionChange, PartitionImage, TopicId, TopicImage,
            cluster_id, diff, random_uuid, shard_of,
        };
    }

    #[deprecated(note = "use `broker::config::LegacyClients`")]
    pub mod legacy {
        pub use crate::config::LegacyClients;
    }

    #[deprecated(note = "use `broker::partition::replay`")]
    pub mod replay {
        pub use crate::partition::replay::ReplayOf;
    }
}

pub(crate) mod in_client {
    pub use crate::client::heartbeat_hold::HeartbeatHold as HeartbeatWait;

    /// An authenticated identity. The broker no longer uses this type.
    #[derive(Debug, PartialEq, Eq)]
    pub struct Identity {
        /// As `User:name`.
        pub principal: String,
        /// It has authenticated with a delegation token.
        pub by_token: bool,
    }

    #[deprecated(note = "use `broker::client::heartbeat_hold`")]
    pub mod heartbeat_wait {
        pub use crate::client::heartbeat_hold::{HeartbeatHold as HeartbeatWait, HoldEndReason as Ending};
    }

    #[deprecated(note = "use `broker::client::loopback`")]
    pub mod door {
        pub use crate::client::loopback::{Held, LoopbackListener as Door, LoopbackUser as Guest};
    }
}

pub(crate) mod in_api {
    use protocol::messages::keys::{ApiKey, VERSIONS};

    #[deprecated(note = "`raft::Quorum` serves DescribeQuorum")]
    pub mod k55_describe_quorum {}

    /// The keys that a broker's listener serves.
    #[deprecated(note = "use `protocol::messages::keys::VERSIONS`")]
    pub const SERVED: &[ApiKey] = &{
        let mut keys = [ApiKey::Produce; VERSIONS.len()];
        let mut index = 0;
        while index < keys.len() {
            keys[index] = VERSIONS[index].key;
            index += 1;
        }
        keys
    };
}

pub(crate) mod in_config {
    pub use crate::config::value::InvalidValue as Refusal;
}

pub(crate) mod in_config_broker {
    pub use crate::config::broker::{KeySupport as Fate, SettingStatus as Standing};

    use crate::config::InvalidValue;
    use crate::config::broker::{SettingStatus, classify};

    /// An alias of [`classify`].
    #[deprecated(note = "use `classify`")]
    pub fn judge(name: &str, value: &str) -> Result<SettingStatus, InvalidValue> {
        classify(name, value)
    }
}

pub(crate) mod in_dynamic {
    pub use crate::config::broker::dynamic::BrokerTarget as Whose;
}

pub(crate) mod in_durability {
    pub use crate::config::durability::DurabilityConfigs as Wishes;
}

pub(crate) mod in_layers {
    pub use crate::config::layers::SourcedValue as Said;
}

pub(crate) mod in_hand_back {
    pub use crate::hand_back::LogPlacement as Lies;
}

pub(crate) mod in_first_segment {
    use crate::metadata::first_segment::can_append;
    use crate::metadata::replay::Replay;

    /// An alias of [`can_append`].
    #[deprecated(note = "use `can_append`")]
    pub fn may_go_on(kafka: &Replay, node: i32) -> bool {
        can_append(kafka, node)
    }
}

pub(crate) mod in_plan {
    pub use crate::controller::plan::{ConfigChange as How, ConfigResource as Target};

    use crate::controller::plan::{Plan, Rejection};

    impl Plan {
        #[doc(hidden)]
        #[deprecated(note = "use `create_partitions`")]
        pub fn grow_topic(&mut self, name: &str, count: i32, manual: Option<Vec<Vec<i32>>>) -> Result<(), Rejection> {
            self.create_partitions(name, count, manual)
        }
    }
}

pub(crate) mod in_producer_ids {
    pub use crate::controller::producer_ids::skip_past as pass;
}

pub(crate) mod in_controller {
    pub use crate::controller::{ChangeTicket as Ticket, ControllerOutput as Output};
    pub use crate::metadata::replay::ReplayError;

    use crate::metadata::{MetadataImage, released};
    use protocol::batch::BatchView;

    #[deprecated(note = "use `broker::metadata::released::restore`")]
    pub mod snapshot {
        pub use crate::metadata::released::restore as decode;
    }

    /// The image of a metadata log in the format of release 0.1. `snapshot` is an end offset and the bytes that cover it.
    #[deprecated(note = "use `broker::metadata::released`, or `broker::metadata::replay` for today's format")]
    pub fn replay<'a>(
        empty: MetadataImage,
        snapshot: Option<(i64, &[u8])>,
        batches: impl IntoIterator<Item = BatchView<'a>>,
    ) -> Result<MetadataImage, ReplayError> {
        let mut image = match snapshot {
            Some((end, bytes)) => released::restore(empty, end, bytes)?,
            None => empty,
        };

        for batch in batches {
            // `released::replay` would take a corrupt batch for the end of the log.
            batch.check_crc().map_err(|error| ReplayError::Batch { offset: batch.base_offset(), error })?;
            released::replay(&mut image, batch.bytes())?;
        }
        Ok(image)
    }
}

pub(crate) mod in_group {
    pub use super::message::{GroupAsk, GroupTell};
}

pub(crate) mod in_io {
    pub use super::host::{Effect, Input, ReadFault};
}

pub(crate) mod in_limits {
    /// The default of `producer.id.expiration.check.interval.ms`.
    #[deprecated(note = "use `BrokerSettings::producer_id_expiration_check_interval_ms`")]
    pub const PRODUCER_CHECK_INTERVAL_MS: u64 = 600_000;

    /// Milliseconds after which an append that is blocked on memory is retried.
    #[deprecated(note = "this interval is internal to the broker")]
    pub const PARKED_RETRY_MS: u64 = crate::limits::BLOCKED_APPEND_RETRY_MS;

    /// An alias of [`crate::limits::COPIED_RECORDS_BYTES_MAX`].
    #[deprecated(note = "use `COPIED_RECORDS_BYTES_MAX`")]
    pub const SPARSE_BYTES_MAX: usize = crate::limits::COPIED_RECORDS_BYTES_MAX;

    /// An alias of [`crate::limits::REPLICA_CHECK_MS`].
    #[deprecated(note = "use `REPLICA_CHECK_MS`")]
    pub const REVIEW_MS: u64 = crate::limits::REPLICA_CHECK_MS;

    /// An alias of [`crate::limits::ISR_JOIN_WINDOW_MS`].
    #[deprecated(note = "use `ISR_JOIN_WINDOW_MS`")]
    pub const JOINING_MS: u64 = crate::limits::ISR_JOIN_WINDOW_MS;

    /// An alias of [`crate::limits::FETCH_BACKOFF_MS_MIN`].
    #[deprecated(note = "use `FETCH_BACKOFF_MS_MIN`")]
    pub const FETCH_PAUSE_MS: u64 = crate::limits::FETCH_BACKOFF_MS_MIN;

    /// An alias of [`crate::limits::KAFKA_LONG_POLL_AFTER_MS`].
    #[deprecated(note = "use `KAFKA_LONG_POLL_AFTER_MS`")]
    pub const KAFKA_ANSWERS_MS: u64 = crate::limits::KAFKA_LONG_POLL_AFTER_MS;

    /// An alias of [`crate::limits::BULK_FETCHES_IN_FLIGHT_MAX`].
    #[deprecated(note = "use `BULK_FETCHES_IN_FLIGHT_MAX`")]
    pub const OBSERVING_IN_FLIGHT: usize = crate::limits::BULK_FETCHES_IN_FLIGHT_MAX;

    /// An alias of [`crate::limits::BULK_WINDOW_BYTES_INITIAL`].
    #[deprecated(note = "use `BULK_WINDOW_BYTES_INITIAL`")]
    pub const OBSERVING_BYTES: i32 = crate::limits::BULK_WINDOW_BYTES_INITIAL;

    /// An alias of [`crate::limits::RECOMPRESSED_BYTES_MAX`].
    #[deprecated(note = "use `RECOMPRESSED_BYTES_MAX`")]
    pub const RESTORED_BYTES_MAX: usize = crate::limits::RECOMPRESSED_BYTES_MAX;

    /// An alias of [`crate::limits::RECORD_ERRORS_MAX`].
    #[deprecated(note = "use `RECORD_ERRORS_MAX`")]
    pub const REFUSED_RECORDS_MAX: usize = crate::limits::RECORD_ERRORS_MAX;

    /// An alias of [`crate::limits::SNAPSHOT_INTERVAL_FACTOR`].
    #[deprecated(note = "use `SNAPSHOT_INTERVAL_FACTOR`")]
    pub const SNAPSHOT_SHARE: u64 = crate::limits::SNAPSHOT_INTERVAL_FACTOR;
}

pub(crate) mod in_metadata {
    pub use crate::metadata::CoordinatorType as Coordinated;
}

pub(crate) mod in_request {
    pub use crate::request::Disconnect as Refusal;
}

pub(crate) mod in_serve {
    #[deprecated(note = "use `broker::internal`")]
    pub mod effects {
        pub use crate::compat::host::{Effect, Input};
        pub use crate::serve::host::Control;
    }

    #[deprecated(note = "the messages between shards are internal")]
    pub mod message {
        pub use crate::compat::message::Message;
    }
}

pub(crate) mod in_txn {
    #[deprecated(note = "the messages between shards are internal")]
    pub mod ask {
        pub use crate::compat::message::{TxnAsk, TxnTell};
    }
}

#[cfg(test)]
mod tests {
    use crate::controller::{ReplayError, replay};
    use crate::image::MetadataImage;
    use protocol::batch::{BatchBuilder, iter_batches};

    /// Release 0.1's record of the next producer id.
    fn producer_ids(next: i64) -> Vec<u8> {
        [&[1, 6, 0][..], &next.to_be_bytes()].concat()
    }

    #[test]
    fn replay_reads_the_format_of_release_0_1_and_reports_corruption() {
        let snapshot = [&11_i32.to_be_bytes()[..], &producer_ids(1000)].concat();
        let read = |log: &[u8]| replay(MetadataImage::default(), Some((5, &snapshot)), iter_batches(log).flatten());
        let mut builder = BatchBuilder::new().position(5, 0);
        builder.append(0, None, Some(&producer_ids(2000)), &[]);
        let mut log = builder.build();

        assert_eq!(read(&[]).unwrap().next_producer_id(), 1000);
        assert_eq!(read(&log).unwrap().next_producer_id(), 2000);
        *log.last_mut().unwrap() ^= 1;
        assert!(matches!(read(&log), Err(ReplayError::Batch { offset: 5, .. })));
    }

    #[test]
    fn the_constants_describe_this_release() {
        let interval_ms = crate::BrokerSettings::default().producer_id_expiration_check_interval_ms;
        assert_eq!(crate::limits::PRODUCER_CHECK_INTERVAL_MS, interval_ms);
        assert!(crate::api::SERVED.iter().eq(protocol::messages::keys::VERSIONS.iter().map(|row| &row.key)));
    }
}
