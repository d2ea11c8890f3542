//! Appends to the partitions of the new cluster. Each append states the end offset that it expects, so after any
//! failure the partition's own end offset says what comes next.

use broker::internal::RESTORE_CLIENT_ID;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::ClusterArgs;
use cli::progress::ProgressMode;
use client::admin::records::{Until, purge};
use client::admin::transactions::partitions::{Replica, producers_of};
use client::{Client, Cluster, Error, Isolation, OffsetSpec, ProduceTo, Produced, Settings, TopicPartition, Topics};
use client::{produce_request, time};
use protocol::ErrorCode;
use protocol::batch::{Marker, NO_TIMESTAMP, iter_batches, patch};
use std::time::{Duration, Instant};

/// How long a request is retried. It exceeds a consumer's session timeout, after which its group accepts the offsets.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) const RESUME: &str = "once that is fixed, run this command again; it continues where it stopped";

/// A partition's log end offset, leader epoch and leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub(super) end: i64,
    pub(super) leader_epoch: i32,
    leader: i32,
}

/// One thread's connections to the cluster.
pub(super) struct Target {
    pub(super) client: Client,
    /// The metadata of the topic that was last written to. A failed request clears it.
    cached: Cluster,
}

impl Target {
    /// The settings for [`Target::connect`]. The phases show their own progress.
    pub(super) fn settings(args: &ClusterArgs, io: &mut Io<'_>) -> Result<Settings, Failure> {
        let (settings, _) = args.settings(io, &[])?;
        Ok(Settings { client_id: RESTORE_CLIENT_ID.to_owned(), signs: ProgressMode::None, ..settings })
    }

    pub(super) fn connect(settings: &Settings) -> Result<Target, Failure> {
        Ok(Target { client: Client::connect(settings.clone())?, cached: Cluster::default() })
    }

    /// Repeats `attempt` while a failover, a restart or stale metadata can explain its error.
    pub(super) fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Target) -> Result<T, Error>) -> Result<T, Error> {
        let started = Instant::now();
        loop {
            match attempt(self) {
                Err(error) if is_retriable(&error) && started.elapsed() < RETRY_TIMEOUT => self.pause(),
                result => return result,
            }
        }
    }

    /// Appends what `next` returns for the partition's position until that is nothing, and waits until all of it is
    /// committed. Returns the end offset.
    pub(super) fn append_all(
        &mut self,
        partition: &TopicPartition,
        mut next: impl FnMut(&mut Target, Position) -> Result<Vec<u8>, Failure>,
    ) -> Result<i64, Failure> {
        let (mut known, mut progressed) = (None, Instant::now());
        loop {
            let position = match known.take() {
                Some(position) => position,
                None => self.retry(|target| target.position(partition)).map_err(stopped)?,
            };
            let batches = next(self, position)?;
            let result = match iter_batches(&batches).flatten().last() {
                Some(last) => self.append(partition, position, &batches).map(|()| Some(last.next_offset())),
                None => self.check_committed(partition, position).map(|()| None),
            };
            match result {
                Ok(None) => return Ok(position.end),
                Ok(Some(end)) => (known, progressed) = (Some(Position { end, ..position }), Instant::now()),
                Err(error) if is_retriable(&error) && progressed.elapsed() < RETRY_TIMEOUT => self.pause(),
                Err(error) => return Err(stopped(error)),
            }
        }
    }

    /// Waits until a new leader has restarted its empty log at the end of the manifest that it has inherited.
    pub(super) fn await_adoption(&mut self, partition: &TopicPartition, tiered_end: i64) -> Outcome {
        let started = Instant::now();
        while self.retry(|target| target.position(partition)).map_err(stopped)?.end < tiered_end {
            if started.elapsed() > RETRY_TIMEOUT {
                return Err(Failure::failed(format!(
                    "the leader of {partition} has not read its history in the bucket"
                ))
                .hint("check that all brokers have this bucket in remote.log.storage.url, and see the leader's log")
                .hint(RESUME));
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        Ok(())
    }

    /// Aborts the transactions that are still open, whose coordinators are gone.
    pub(super) fn abort_open_transactions(&mut self, partition: &TopicPartition) -> Outcome {
        self.append_all(partition, |target, position| {
            let producers = target.retry(|it| producers_of(&mut it.client, partition, Replica::Leader));
            let open = producers.map_err(stopped)?.into_iter().filter(|it| it.current_txn_start_offset >= 0);
            let markers = open.zip(position.end..).map(|(producer, offset)| {
                let epoch = i16::try_from(producer.producer_epoch).unwrap_or(0);
                let abort = Marker { is_commit: false, coordinator_epoch: producer.coordinator_epoch.max(0) };
                let mut marker = abort.to_batch(producer.producer_id, epoch, time::now_ms());
                patch(&mut marker, offset, position.leader_epoch);
                marker
            });
            Ok(markers.flatten().collect())
        })?;
        Ok(())
    }

    /// Advances the log start offset to that of the old cluster. A compacted topic rejects DeleteRecords, and merely
    /// begins with a gap.
    pub(super) fn set_log_start(&mut self, partition: &TopicPartition, offset: i64) -> Outcome {
        if offset == 0 {
            return Ok(());
        }
        let until = [Until { topic: partition.topic.clone(), partition: partition.partition, offset }];
        let delete =
            |it: &mut Target| purge(&mut it.client, &until)?.into_iter().try_for_each(|it| it.result.map(drop));
        match self.retry(delete) {
            Err(error) if error.code() != Some(ErrorCode::PolicyViolation) => Err(stopped(error)),
            _ => Ok(()),
        }
    }

    /// One offset of a partition, from its leader.
    pub(super) fn offset(
        &mut self,
        partition: &TopicPartition,
        at: OffsetSpec,
        isolation: Isolation,
    ) -> Result<i64, Error> {
        self.load_metadata(partition)?;
        let wanted = [(partition.topic.as_str(), partition.partition, at)];
        let found = self.client.list_offsets(&self.cached, &wanted, isolation)?.pop();
        Ok(found.ok_or_else(|| leaderless(partition))?.result?.0)
    }

    fn position(&mut self, partition: &TopicPartition) -> Result<Position, Error> {
        let end = self.offset(partition, OffsetSpec::Latest, Isolation::Appended)?;
        let partitions = &self.cached.require(&partition.topic)?.partitions;
        let state = partitions.iter().find(|it| it.index == partition.partition);
        let position = state.and_then(|it| Some(Position { end, leader_epoch: it.leader_epoch, leader: it.leader? }));
        position.ok_or_else(|| leaderless(partition))
    }

    fn append(&mut self, partition: &TopicPartition, position: Position, batches: &[u8]) -> Result<(), Error> {
        let timeout = self.client.settings().request_timeout;
        let to = [ProduceTo { topic: &partition.topic, partition: partition.partition, batch: batches }];
        let mut request = produce_request(-1, timeout, &to);
        request.topic_data.iter_mut().flat_map(|it| &mut it.partition_data).for_each(|it| it.mirror_at = position.end);

        let response = self.client.broker_within(position.leader, &request, 2 * timeout)?;
        let produced = Produced::all(&response.read()).pop();
        produced.ok_or_else(|| leaderless(partition))?.result.map(drop)
    }

    /// An append that timed out, or that an earlier run made, may be on the leader alone.
    fn check_committed(&mut self, partition: &TopicPartition, position: Position) -> Result<(), Error> {
        if self.offset(partition, OffsetSpec::Latest, Isolation::ReadUncommitted)? >= position.end {
            return Ok(());
        }
        Err(Error::refused(ErrorCode::NotEnoughReplicas, partition.to_string()))
    }

    fn load_metadata(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        if self.cached.topic(&partition.topic).is_none() {
            self.cached = self.client.metadata(Topics::Named(&[partition.topic.as_str()]))?;
        }
        Ok(())
    }

    fn pause(&mut self) {
        self.cached = Cluster::default();
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// The marker that lets a log without further batches continue at `end`.
pub(super) fn gap_marker(end: i64, leader_epoch: i32) -> Vec<u8> {
    let mut marker =
        Marker { is_commit: false, coordinator_epoch: 0 }.to_batch(Marker::GAP_PRODUCER_ID, 0, NO_TIMESTAMP);
    patch(&mut marker, end - 1, leader_epoch);
    marker
}

/// Converts an error of the cluster into the failure that ends the restore, with a hint on how to resume.
pub(super) fn stopped(error: Error) -> Failure {
    let is_disk = error.code() == Some(ErrorCode::KafkaStorageError);
    let mut failure = Failure::from(error);
    failure.hints.extend(is_disk.then(|| "the leader's disk may be full; see `ringlog cluster status`".to_owned()));
    failure.hint(RESUME)
}

fn is_retriable(error: &Error) -> bool {
    use ErrorCode::{NonEmptyGroup, OffsetOutOfRange, UnknownMemberId, UnknownTopicOrPartition};
    error.is_transient()
        || matches!(error.code(), Some(UnknownTopicOrPartition | OffsetOutOfRange | UnknownMemberId | NonEmptyGroup))
}

fn leaderless(partition: &TopicPartition) -> Error {
    Error::refused(ErrorCode::LeaderNotAvailable, partition.to_string())
}
