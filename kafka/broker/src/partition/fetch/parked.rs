//! Notifies the fetch sessions that have parked a partition (`connections/sessions/parked.rs`). They are all on this shard.
//!
//! A session is notified whenever a delayed fetch would be woken, except for a high watermark that its follower does not track. It
//! never unsubscribes, and ignores the notifications for a partition that it no longer parks.

use super::idle::IdleFetch;
use super::read::{LogRead, peek_offsets, read_records};
use super::{FetchBudget, FetchResult};
use crate::io::Offset;
use crate::partition::request::{FetchClient, FetchParams};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;

/// The session that last parked a partition for one follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ParkedFetch {
    pub(crate) follower: i32,
    pub(crate) session_id: i32,
    pub(crate) tracks_high_watermark: bool,
}

impl<S: Storage> Partitions<S> {
    /// Subscribes a follower's session to the partition. Returns false if `fetch` would not wait, or has missed a new log start offset.
    pub(crate) fn park_fetch(&mut self, session_id: i32, key: PartitionKey, fetch: &IdleFetch) -> bool {
        let FetchClient::Follower(follower) = fetch.params.client else { return false };
        let offsets = self.table.get(&key).and_then(|it| peek_offsets(&mut self.store, it, &fetch.params));
        if offsets.is_none_or(|offsets| offsets.log_start != fetch.sent.log_start) {
            return false;
        }

        // This is the last notification for an earlier session of the same follower, which then unparks the partition.
        let tracks_high_watermark = follower.high_watermark != i64::MAX;
        let parked = ParkedFetch { follower: follower.id, session_id, tracks_high_watermark };
        let replaced = self.table.add_parked_fetch(&key, parked).filter(|earlier| earlier.session_id != session_id);
        self.delayed_fetches.wake_parked(&replaced, key);
        true
    }

    /// The next notification: a session id, its parked partition, and the number of notifications that follow.
    #[inline]
    pub(crate) fn poll_parked_fetch(&mut self) -> Option<(i32, PartitionKey, usize)> {
        self.delayed_fetches.pop_parked()
    }

    /// Reads a parked partition, and returns the result with the log end offset. `None` unless the session is still subscribed,
    /// and there are records in memory.
    pub(crate) fn read_parked(
        &mut self,
        session_id: i32,
        key: &PartitionKey,
        params: &FetchParams,
    ) -> Option<(FetchResult<S::Chunk>, Offset)> {
        let partition = self.table.get(key)?;
        partition.purgatory.parked_fetches().iter().find(|parked| parked.session_id == session_id)?;
        match read_records(&mut self.store, partition, params, &FetchBudget::of(params)) {
            Ok(LogRead::Done(result)) if !result.chunks.is_empty() => Some((result, partition.offsets.log_end())),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnId;
    use crate::limits::PARKED_MS_MAX;
    use crate::partition::request::{DownloadWait, ReplicaFetch, SentOffsets};
    use crate::testing::{Produced, Replicas, produce_frame, produced, records};
    use protocol::Uuid;

    /// Node 0 leads both.
    const KEY: PartitionKey = PartitionKey { topic: Uuid([3; 16]), index: 0 };
    const OTHER_KEY: PartitionKey = PartitionKey { index: 3, ..KEY };
    const OTHER_SESSION: i32 = -7;

    fn frame(key: PartitionKey) -> Vec<u8> {
        produce_frame(9, -1, &[("t", key.topic, key.index, &records(1_700_000_000_000, &["a"]))])
    }

    /// It fails unless both followers acknowledge the record without any time passing.
    fn produce(cluster: &mut Replicas, conn: ConnId, key: PartitionKey, offset: i64) {
        assert_eq!(produced(&cluster.ask(conn, frame(key)), 9), [Produced::at(offset)]);
    }

    /// Both partitions end at offset 10, and are parked.
    fn parked(min_isr: &str) -> (Replicas, ConnId) {
        let mut cluster = Replicas::new(3, 1);
        cluster.topic("t", KEY.topic, 6);
        cluster.set_min_isr("t", min_isr);
        cluster.advance(10_000);
        let conn = cluster.connect(0);
        for offset in 0..10 {
            [KEY, OTHER_KEY].into_iter().for_each(|key| produce(&mut cluster, conn, key, offset));
        }
        assert_eq!(cluster.brokers[0].partitions.table[&KEY].purgatory.parked_fetches().len(), 2);
        (cluster, conn)
    }

    /// Node 1's fetch at offset 10, after a response with this log start offset.
    fn fetch_after(log_start: i64) -> IdleFetch {
        let follower = ReplicaFetch {
            id: 1,
            broker_epoch: 1,
            partition_epoch: -1,
            durable_offset: 10,
            log_start,
            high_watermark: i64::MAX,
            may_join: false,
            is_throttled: false,
        };
        let params = FetchParams {
            offset: 10,
            bytes_max: 1000,
            shard_bytes_max: 1000,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            bytes_min: 1,
            min_one_batch: false,
            read_committed: false,
            client: FetchClient::Follower(follower),
            download_wait: DownloadWait::Never,
        };
        IdleFetch {
            params,
            sent: SentOffsets { high_watermark: 10, last_stable_offset: 10, log_start },
            partition_epoch: -1,
        }
    }

    #[test]
    fn a_session_that_has_lost_its_subscription_does_not_stay_parked() {
        let (cluster, conn) = &mut parked("1");
        assert!(cluster.brokers[0].partitions.park_fetch(OTHER_SESSION, KEY, &fetch_after(0)));

        // The last notification finds the first record, and only a new subscription can announce the second.
        produce(cluster, *conn, KEY, 10);
        produce(cluster, *conn, KEY, 11);
    }

    #[test]
    fn a_partition_is_not_parked_until_the_follower_was_sent_its_log_start_offset() {
        let (cluster, _) = &mut parked("1");
        let partitions = &mut cluster.brokers[0].partitions;
        partitions.advance_log_start(KEY, 7);
        assert_eq!([0, 7].map(|sent| partitions.park_fetch(OTHER_SESSION, KEY, &fetch_after(sent))), [false, true]);
    }

    #[test]
    fn after_a_failed_acknowledgement_the_next_read_of_a_parked_partition_commits() {
        // At min ISR, acknowledgements have their own connections.
        let (cluster, conn) = &mut parked("3");
        cluster.reset_unused_links();
        cluster.send(*conn, frame(KEY));
        cluster.advance(0);

        // The other partition keeps the fetches flowing.
        let mut waited_ms = 0;
        while cluster.brokers[0].partitions.high_watermark(&KEY) == 10 && waited_ms < 1_000 {
            cluster.advance(10);
            cluster.send(*conn, frame(OTHER_KEY));
            cluster.advance(0);
            waited_ms += 10;
        }
        assert!((1..=PARKED_MS_MAX + 10).contains(&waited_ms), "the commit took {waited_ms} ms");
    }
}
