//! What a fetcher may request from each kind of leader, as pure functions of the settings. `send` acts on the result.

use crate::connections::sender::QUIET_RACK;
use crate::limits::{BULK_FETCHES_IN_FLIGHT_MAX, FETCH_BACKOFF_MS_MIN, FETCHES_IN_FLIGHT, QUIET_BYTES};
use crate::replication::wan::{FetchLimits, Queue};
use crate::settings::ClusterSettings;
use protocol::internal::relay::FOLLOWER_RACK;
use protocol::messages::fetch::FetchPartition;

/// The kind of leader that a fetcher fetches from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// An Apache Kafka broker of this cluster.
    Kafka,
    /// A Ringlog broker of this cluster.
    Ringlog,
    /// A broker of the primary region. Partitions with little traffic use the quiet queue, and the others a bulk queue.
    Region(Queue),
}

/// The settings that shape a fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchConfig {
    /// `replica.fetch.max.bytes`.
    partition_bytes_max: i32,
    /// `replica.fetch.response.max.bytes`.
    response_bytes_max: i32,
    /// `replica.fetch.wait.max.ms`.
    wait_ms_max: u64,
    /// `replica.socket.timeout.ms`.
    socket_timeout_ms: u64,
    /// `replica.selector.class` is set, so consumers may fetch from followers.
    followers_serve_consumers: bool,
}

impl FetchConfig {
    pub(super) fn of(cluster: &ClusterSettings) -> FetchConfig {
        FetchConfig {
            partition_bytes_max: cluster.replica_fetch_max_bytes,
            response_bytes_max: cluster.replica_fetch_response_max_bytes,
            wait_ms_max: cluster.replica_fetch_wait_max_ms,
            socket_timeout_ms: cluster.replica_socket_timeout_ms,
            followers_serve_consumers: cluster.selects_by_rack,
        }
    }

    /// How long a fetch within the cluster may go without a response.
    pub(super) fn timeout_ms(&self) -> u64 {
        self.wait_ms_max + self.socket_timeout_ms
    }
}

/// The limits of one fetcher's next requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FetchPlan {
    pub(super) source: Source,
    pub(super) in_flight_max: usize,
    pub(super) wait_ms_max: u64,
    /// How long a fetch may go without a response before its connection is closed.
    pub(super) timeout_ms: u64,
    partition_bytes_max: i32,
    incremental_bytes_max: i32,
    full_fetch_bytes_max: i32,
    /// The leader should respond whenever its high watermark advances, even without records.
    tracks_high_watermark: bool,
    /// The leader may send the locations of batches in the bucket instead.
    accepts_references: bool,
}

impl FetchPlan {
    /// The plan without a throttle or a WAN window.
    pub(super) fn new(source: Source, config: &FetchConfig) -> FetchPlan {
        let local = FetchPlan {
            source,
            in_flight_max: FETCHES_IN_FLIGHT,
            wait_ms_max: config.wait_ms_max,
            timeout_ms: config.timeout_ms(),
            partition_bytes_max: config.partition_bytes_max,
            incremental_bytes_max: config.response_bytes_max,
            full_fetch_bytes_max: config.response_bytes_max,
            // Each high watermark update costs a response, and matters only if consumers fetch from this follower.
            tracks_high_watermark: config.followers_serve_consumers,
            accepts_references: false,
        };
        match source {
            Source::Ringlog => local,
            Source::Kafka => FetchPlan { in_flight_max: 1, ..local },
            Source::Region(queue) => FetchPlan {
                // The leader serves pipelined fetches one at a time, and each may wait for records.
                timeout_ms: local.timeout_ms + BULK_FETCHES_IN_FLIGHT_MAX as u64 * config.wait_ms_max,
                partition_bytes_max: match queue {
                    Queue::Quiet => local.partition_bytes_max.min(QUIET_BYTES as i32),
                    Queue::Bulk(_) => local.partition_bytes_max,
                },
                tracks_high_watermark: false,
                ..local
            },
        }
    }

    /// Restricts the plan to one fetch at a time, of at most `available_bytes` of the replication quota.
    pub(super) fn throttled(self, available_bytes: i32) -> FetchPlan {
        let bytes = self.partition_bytes_max.min(available_bytes);
        FetchPlan { in_flight_max: 1, incremental_bytes_max: bytes, full_fetch_bytes_max: bytes, ..self }
    }

    /// For topics with `replication.path=bucket`, whose consumers fetch in their own zone.
    pub(super) fn relayed(self, accepts_references: bool) -> FetchPlan {
        FetchPlan { tracks_high_watermark: true, accepts_references, ..self }
    }

    /// Allows one more fetch in flight.
    pub(super) fn with_spare_fetch(self) -> FetchPlan {
        FetchPlan { in_flight_max: self.in_flight_max + 1, ..self }
    }

    /// Sizes the plan by the window of a WAN queue.
    pub(super) fn with_window(self, limits: FetchLimits) -> FetchPlan {
        FetchPlan {
            in_flight_max: limits.in_flight,
            incremental_bytes_max: limits.bytes as i32,
            full_fetch_bytes_max: limits.full_fetch_bytes as i32,
            ..self
        }
    }

    /// The `MaxBytes` of a request with this session epoch.
    pub(super) fn response_bytes_max(&self, session_epoch: i32) -> i32 {
        if session_epoch == 0 { self.full_fetch_bytes_max } else { self.incremental_bytes_max }
    }

    pub(super) fn rack_id(&self) -> &'static str {
        match self.source {
            Source::Region(Queue::Quiet) => QUIET_RACK,
            Source::Ringlog if self.accepts_references => FOLLOWER_RACK,
            _ => "",
        }
    }

    /// Adjusts a replica's position for the source. Returns false if no fetch may be sent until the replica's whole log is durable.
    pub(super) fn adapt(&self, position: &mut FetchPartition) -> bool {
        let is_durable = position.durable_offset() >= position.fetch_offset;
        position.partition_max_bytes = self.partition_bytes_max;

        // Only a Ringlog leader of this cluster uses these tagged fields.
        if self.source != Source::Ringlog {
            position.set_durable_offset(-1);
            position.partition_epoch = -1;
        }
        if !self.tracks_high_watermark {
            position.high_watermark = i64::MAX;
        }

        // Kafka takes the fetch offset as the acknowledgement of all records below it.
        self.source != Source::Kafka || is_durable
    }
}

/// The backoff after a failed fetch. It doubles up to `backoff_ms_max`.
pub(super) fn next_backoff_ms(last_ms: u64, backoff_ms_max: u64) -> u64 {
    (last_ms * 2).max(FETCH_BACKOFF_MS_MIN).min(backoff_ms_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: i32 = 1 << 20;
    const QUIET: Source = Source::Region(Queue::Quiet);
    const BULK: Source = Source::Region(Queue::Bulk(0));
    const CONFIG: FetchConfig = FetchConfig {
        partition_bytes_max: MIB,
        response_bytes_max: 10 * MIB,
        wait_ms_max: 500,
        socket_timeout_ms: 30_000,
        followers_serve_consumers: false,
    };

    #[test]
    fn limits_depend_on_the_source_the_throttle_and_the_window() {
        let plan = |source| FetchPlan::new(source, &CONFIG);
        let window = FetchLimits { in_flight: 20, bytes: 1_000, full_fetch_bytes: 4_000 };
        let wan_timeout_ms = 30_500 + BULK_FETCHES_IN_FLIGHT_MAX as u64 * 500;

        // Fetches in flight, bytes of a full and of an incremental fetch, timeout, and rack id.
        for (plan, expected) in [
            (plan(Source::Kafka), (1, [10 * MIB; 2], 30_500, "")),
            (plan(Source::Kafka).throttled(100), (1, [100; 2], 30_500, "")),
            (plan(Source::Ringlog), (FETCHES_IN_FLIGHT, [10 * MIB; 2], 30_500, "")),
            (plan(Source::Ringlog).throttled(100), (1, [100; 2], 30_500, "")),
            (plan(Source::Ringlog).throttled(i32::MAX), (1, [MIB; 2], 30_500, "")),
            (plan(BULK).with_window(window), (20, [4_000, 1_000], wan_timeout_ms, "")),
            (plan(QUIET).with_window(window), (20, [4_000, 1_000], wan_timeout_ms, QUIET_RACK)),
        ] {
            let bytes = [0, 1].map(|session_epoch| plan.response_bytes_max(session_epoch));
            assert_eq!((plan.in_flight_max, bytes, plan.timeout_ms, plan.rack_id()), expected, "{plan:?}");
        }
    }

    #[test]
    fn only_kafka_waits_for_a_durable_log_and_only_ringlog_gets_the_durable_offset() {
        // Whether it may be sent, durable offset, partition epoch, and bytes.
        for (source, flushed_offset, expected) in [
            (Source::Kafka, 10, (true, -1, -1, MIB)),
            (Source::Kafka, 9, (false, -1, -1, MIB)),
            (Source::Ringlog, 9, (true, 9, 3, MIB)),
            (BULK, 9, (true, -1, -1, MIB)),
            (QUIET, 9, (true, -1, -1, QUIET_BYTES as i32)),
        ] {
            let mut at = FetchPartition { fetch_offset: 10, flushed_offset, partition_epoch: 3, ..Default::default() };
            let is_ready = FetchPlan::new(source, &CONFIG).adapt(&mut at);
            assert_eq!(
                (is_ready, at.flushed_offset, at.partition_epoch, at.partition_max_bytes),
                expected,
                "{source:?}"
            );
        }
    }

    #[test]
    fn the_high_watermark_is_tracked_only_by_followers_that_serve_consumers() {
        for (source, followers_serve_consumers, expected) in [
            (Source::Ringlog, false, i64::MAX),
            (Source::Ringlog, true, 7),
            (Source::Kafka, true, 7),
            (BULK, true, i64::MAX),
        ] {
            let mut position = FetchPartition { high_watermark: 7, ..Default::default() };
            FetchPlan::new(source, &FetchConfig { followers_serve_consumers, ..CONFIG }).adapt(&mut position);
            assert_eq!(position.high_watermark, expected, "{source:?}");
        }
    }

    #[test]
    fn the_backoff_doubles_up_to_its_limit() {
        for (last_ms, backoff_ms_max, expected) in
            [(0, 1_000, FETCH_BACKOFF_MS_MIN), (40, 1_000, 80), (640, 1_000, 1_000), (0, 0, 0)]
        {
            assert_eq!(next_backoff_ms(last_ms, backoff_ms_max), expected);
        }
    }
}
