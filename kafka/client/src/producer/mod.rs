//! The producer. It batches records by partition, pipelines requests to each leader, and retries transient errors. Like
//! Kafka's producer it can be idempotent, so that retries neither duplicate nor reorder records.
//!
//! ```text
//! send(record) ─► Accumulator (one per partition) ─► Sender (one pipe per leader) ─► broker
//!                   ▲                                  │
//!                   └── pump(): responses, deadlines ──┘
//! ```
//!
//! Only [`Producer::wait`] waits for Produce responses.

mod accumulator;
mod batch;
mod partition;
mod send_error;
mod sender;
#[cfg(test)]
mod tests;
mod transaction;

pub use self::partition::for_key;
pub use self::transaction::{Decision, TransactionSettings};

use self::accumulator::{Accumulator, ProducerIdAndEpoch};
use self::partition::Sticky;
use self::sender::Sender;
use self::transaction::Transactions;
use crate::failure::Failure;
use crate::record::ProducerRecord;
use crate::time::now_ms;
use crate::{Client, Cluster, Error, Topic, Topics};
use protocol::compress::Codec;
use protocol::messages::InitProducerIdRequest;
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

/// The settings of a producer.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct ProducerSettings {
    pub topic: String,
    /// All records go here, if it is set.
    pub partition: Option<i32>,
    /// −1 for all, 1, or 0.
    pub acks: i16,
    pub codec: Codec,
    /// `batch.size`, in bytes before compression.
    pub batch_size: usize,
    /// `linger.ms`: how long an open batch waits for more records.
    pub linger: Duration,
    pub retries: u32,
    pub retry_backoff: Duration,
    pub request_timeout: Duration,
    /// `delivery.timeout.ms`: a batch fails if it is not written within this time, including retries.
    pub delivery_timeout: Duration,
    /// `max.block.ms`: how long to wait for the topic to have a leader.
    pub max_block: Duration,
    pub metadata_max_age: Duration,
    pub max_request_size: usize,
    /// `buffer.memory`. [`Producer::has_room`] is false while this many bytes are buffered.
    pub buffer_memory: usize,
    /// `max.in.flight.requests.per.connection`.
    pub in_flight_max: usize,
    pub idempotent: bool,
    /// Sends each record alone, and waits for its acknowledgement before accepting the next.
    pub sync: bool,
    /// Requires `idempotent`, and calls of [`Producer::end_transaction`].
    pub transaction: Option<TransactionSettings>,
}

/// How long automatic topic creation may take.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between metadata requests while the topic is being created.
const PAUSE: Duration = Duration::from_millis(50);

/// The outcomes of the records so far.
#[derive(Debug, Default)]
struct Totals {
    written: u64,
    /// The record count and the error of each failure.
    lost: Vec<(u64, Failure)>,
}

/// A producer for one topic.
pub struct Producer {
    client: Client,
    settings: ProducerSettings,
    /// The topic's metadata. It has no partitions while the topic does not exist.
    topic: Topic,
    /// Partitions that records without a key may go to.
    available: Vec<u32>,
    refreshed_at: Instant,
    /// By partition index.
    accumulators: BTreeMap<i32, Accumulator>,
    sender: Sender,
    sticky: Sticky,
    /// The initial producer id of each accumulator, or `None` without idempotence.
    id_and_epoch: Option<ProducerIdAndEpoch>,
    transactions: Option<Transactions>,
    /// An estimate of the buffered bytes.
    buffered_bytes: usize,
    totals: Totals,
    notices: Vec<String>,
}

impl Producer {
    /// Fetches the topic's metadata. A missing topic is not created until [`prepare`](Self::prepare) is called, so
    /// empty input creates none.
    pub fn start(mut client: Client, mut settings: ProducerSettings) -> Result<Self, Failure> {
        // Unlike TCP, QUIC stops sending when this process exits, so only a response shows that the records have left.
        let mut notices = Vec::new();
        if settings.acks == 0 && client.settings().quic.is_some() {
            settings.acks = 1;
            notices.push("using acks=1, because over QUIC acks=0 would lose the last records at exit".to_owned());
        }
        let name = settings.topic.clone();
        let cluster = client.metadata(Topics::Named(&[&name]))?;
        let is_missing = cluster.is_missing(&name);
        if is_missing && crate::admin::configs::resource::auto_creates_topics(&mut client, &cluster) == Some(false) {
            return Err(topic_not_created(&mut client, &name));
        }
        let seed = u64::from(std::process::id()) ^ u64::try_from(now_ms()).unwrap_or(1);
        let mut producer = Producer {
            // The broker may wait the whole `request_timeout` for replication, so the client's own timeout is added to
            // it.
            sender: Sender::new(settings.request_timeout + client.settings().request_timeout),
            client,
            topic: Topic { name, ..Topic::default() },
            available: Vec::new(),
            refreshed_at: Instant::now(),
            accumulators: BTreeMap::new(),
            sticky: Sticky::new(seed),
            id_and_epoch: None,
            transactions: None,
            buffered_bytes: 0,
            totals: Totals::default(),
            notices,
            settings,
        };
        if !is_missing {
            producer.initialize(cluster, None)?;
        }
        Ok(producer)
    }

    /// Creates the topic if it is missing. It must be called before the first record is sent. Adds a notice if the name
    /// looks like a typo of an existing topic.
    pub fn prepare(&mut self) -> Result<(), Failure> {
        if !self.topic.partitions.is_empty() {
            return Ok(());
        }
        let name = self.settings.topic.clone();
        let suggestion = self.client.nearest_topic(&name);
        let cluster = self.client.metadata(Topics::Create(&[&name]))?;
        self.initialize(cluster, suggestion)
    }

    /// Waits for the topic's leaders, then gets a producer id if one is needed.
    fn initialize(&mut self, cluster: Cluster, suggestion: Option<String>) -> Result<(), Failure> {
        let topic = await_topic(&mut self.client, &self.settings, cluster, suggestion.as_deref())?;
        if let Some(partition) = self.settings.partition
            && !topic.partitions.iter().any(|known| known.index == partition)
        {
            let text = format!("topic `{}` has no partition {partition}", topic.name);
            return Err(Failure::not_found(text).hint(format!("it has {}", topic.partitions.len())));
        }
        self.notices.extend(
            suggestion.map(|suggestion| format!("topic `{}` was created; did you mean `{suggestion}`?", topic.name)),
        );
        if let Some(settings) = &self.settings.transaction {
            let transactions = self.transactions.insert(Transactions::init(&mut self.client, settings)?);
            self.id_and_epoch = Some(transactions.id_and_epoch);
            self.sender.version_max = transactions.produce_version_max();
        } else if self.settings.idempotent
            && self.client.bootstrap_connection()?.supported_versions().has(ApiKey::InitProducerId)
        {
            self.id_and_epoch = Some(init_producer_id(&mut self.client)?);
        }
        (self.available, self.topic, self.refreshed_at) = (available(&topic), topic, Instant::now());
        Ok(())
    }

    /// Records that were acknowledged; with `acks=0`, sent.
    pub fn written(&self) -> u64 {
        self.totals.written
    }

    /// How many records each partition has written since the last call.
    pub fn take_written(&mut self) -> impl Iterator<Item = (i32, u64)> {
        self.accumulators.iter_mut().map(|(partition, accumulator)| (*partition, accumulator.take_written()))
    }

    /// The failures since the last call, each with its record count.
    pub fn take_lost(&mut self) -> Vec<(u64, Failure)> {
        std::mem::take(&mut self.totals.lost)
    }

    /// The warnings for the user since the last call.
    pub fn take_notices(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notices)
    }

    /// Whether the producer can accept another record.
    pub fn has_room(&self) -> bool {
        if self.settings.sync { self.is_idle() } else { self.buffered_bytes < self.settings.buffer_memory }
    }

    /// Whether every record was written or has failed.
    pub fn is_idle(&self) -> bool {
        self.accumulators.values().all(Accumulator::is_empty) && self.sender.is_idle()
    }

    /// The number of records without an outcome.
    pub fn waiting(&self) -> u64 {
        self.accumulators.values().map(Accumulator::waiting).sum()
    }

    /// The error that currently delays buffered records, if any.
    pub fn pending_error(&self) -> Option<&Failure> {
        self.accumulators.values().find_map(Accumulator::pending_error)
    }

    /// Counts everything that was not acknowledged as lost. Some of it may have been written.
    pub fn give_up(&mut self) {
        let waiting = self.waiting();
        self.accumulators.clear();
        if waiting > 0 {
            self.totals.lost.push((waiting, Failure::failed("gave up before a response arrived".to_owned())));
        }
    }

    /// The longest line that can become a record.
    pub fn record_bytes_max(&self) -> usize {
        self.settings.max_request_size
    }

    /// Appends a record to its partition's batch. An oversized record fails without affecting later ones.
    pub fn send(&mut self, record: &ProducerRecord<'_>, timestamp_ms: Option<i64>) {
        self.place(record, timestamp_ms);
    }

    /// [`send`](Self::send), which returns the record's partition unless the record is lost at once.
    pub fn place(&mut self, record: &ProducerRecord<'_>, timestamp_ms: Option<i64>) -> Option<i32> {
        let size = record.size_bytes();
        if size > self.settings.max_request_size {
            self.too_large(size as u64, None);
            return None;
        }
        let partition = self.settings.partition.unwrap_or_else(|| self.choose(record));
        if let Some(transactions) = &mut self.transactions
            && let Err(error) = transactions.add(&mut self.client, &self.settings.topic, partition)
        {
            self.totals.lost.push((1, error.into()));
            return None;
        }

        let id_and_epoch = self.id_and_epoch;
        let accumulator = self.accumulators.entry(partition).or_insert_with(|| Accumulator::new(id_and_epoch));
        self.buffered_bytes += size;
        if accumulator.append(record, size, timestamp_ms.unwrap_or_else(now_ms), &self.settings) {
            self.sticky.full();
            self.pump();
        }
        if self.settings.sync {
            self.complete();
        } else if !self.has_room() {
            self.accumulators
                .values_mut()
                .filter(|accumulator| !accumulator.is_backlogged())
                .for_each(Accumulator::complete);
            self.pump();
        }
        Some(partition)
    }

    /// Ends the open transaction, if any. A commit must wait until the producer is idle and has lost nothing.
    pub fn end_transaction(&mut self, decision: Decision) -> Result<(), Failure> {
        assert!(decision == Decision::Abort || self.is_idle(), "a commit with unacknowledged records");
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        transactions.end(&mut self.client, decision)?;

        // Sequences restart with each epoch.
        if self.id_and_epoch.replace(transactions.id_and_epoch) != self.id_and_epoch {
            self.accumulators.clear();
        }
        Ok(())
    }

    /// Counts an oversized record as lost. `line` is its line number in the input, if known.
    pub fn too_large(&mut self, bytes: u64, line: Option<u64>) {
        let max = self.settings.max_request_size;
        let place = line.map_or_else(String::new, |line| format!("line {line}: "));
        let text = format!("{place}a record of {bytes} bytes is larger than max.request.size, {max} bytes");
        let hint = "raise max.request.size here, and max.message.bytes of the topic";
        self.totals.lost.push((1, Failure::failed(text).hint(hint)));
    }

    /// Closes all open batches, so that they are sent regardless of `linger.ms`.
    pub fn complete(&mut self) {
        self.accumulators.values_mut().for_each(|accumulator| accumulator.complete());
        self.pump();
    }

    /// Handles responses and deadlines, and sends the batches that are ready. It does not wait for Produce responses.
    pub fn pump(&mut self) {
        let now = Instant::now();
        for accumulator in self.accumulators.values_mut() {
            if accumulator.complete_if_due(now, &self.settings) {
                self.sticky.full();
            }
        }
        let mut needs_metadata = self.sender.read(&mut self.accumulators, &self.settings, &mut self.totals);
        self.accumulators
            .values_mut()
            .for_each(|accumulator| accumulator.expire(now, &self.settings, &mut self.totals));
        self.reset_producer_ids();
        needs_metadata |=
            self.sender.send(&mut self.client, &self.topic, &mut self.accumulators, &self.settings, &mut self.totals);
        self.notices.extend(self.sender.take_notice());
        let is_old = !self.topic.partitions.is_empty() && self.refreshed_at.elapsed() > self.settings.metadata_max_age;
        if needs_metadata || is_old {
            self.refresh_metadata();
        }
        self.buffered_bytes =
            self.accumulators.values().map(Accumulator::size_bytes).sum::<usize>() + self.sender.unsent_bytes();
    }

    /// Waits until [`pump`](Self::pump) has work or `input` is readable. Returns whether `input` is readable.
    pub fn wait(&self, input: Option<BorrowedFd<'_>>, at_most: Duration) -> bool {
        let accumulators = self.accumulators.values().filter_map(|accumulator| accumulator.deadline(&self.settings));
        let until = accumulators.chain(self.sender.deadline()).min();
        let timeout = until.map_or(at_most, |until| until.saturating_duration_since(Instant::now()).min(at_most));
        self.sender.wait(input, timeout)
    }

    fn choose(&mut self, record: &ProducerRecord<'_>) -> i32 {
        let at = match &record.key {
            Some(key) => partition::for_key(key, u32::try_from(self.topic.partitions.len()).unwrap_or(u32::MAX)),
            None => self.sticky.choose(&self.available),
        };
        // Partition indexes fit in 31 bits.
        at.cast_signed()
    }

    /// Gets a new producer id for each accumulator that has a sequence gap.
    fn reset_producer_ids(&mut self) {
        for accumulator in self.accumulators.values_mut().filter(|accumulator| accumulator.needs_producer_id()) {
            // A new producer id would put the records outside the transaction.
            if self.transactions.is_some() {
                accumulator.abandon(&mut self.totals);
                continue;
            }
            // After a failure the next pump tries again, until the batches expire.
            if let Ok(id_and_epoch) = init_producer_id(&mut self.client) {
                accumulator.reset_producer_id(id_and_epoch, &self.settings);
            }
        }
    }

    /// Refreshes the topic's leaders. An error is ignored, because the next send attempt reports it.
    fn refresh_metadata(&mut self) {
        self.refreshed_at = Instant::now();
        let name = self.settings.topic.clone();
        if let Ok(cluster) = self.client.metadata(Topics::Named(&[&name]))
            && let Some(topic) = cluster.topic(&name)
        {
            self.available = available(topic);
            self.topic = topic.clone();
        }
    }
}

/// The partitions that have a leader, or all partitions if none has one. It is never empty for an existing topic.
fn available(topic: &Topic) -> Vec<u32> {
    let index = |index: i32| u32::try_from(index).ok();
    let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    let led: Vec<u32> = led.filter_map(|partition| index(partition.index)).collect();
    if led.is_empty() { topic.partitions.iter().filter_map(|partition| index(partition.index)).collect() } else { led }
}

fn init_producer_id(client: &mut Client) -> Result<ProducerIdAndEpoch, Error> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    client.retrying(|client| {
        let reply = client.any(&request)?;
        let response = reply.read();
        // Kafka's error names the cluster, although WRITE on any topic is enough.
        let is_denied = response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
        let message = is_denied.then_some("the user needs WRITE on the topic");
        Error::check(response.error_code, message, || "a producer id".to_owned())?;
        Ok(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch })
    })
}

/// The failure for a missing topic when automatic creation is disabled.
fn topic_not_created(client: &mut Client, name: &str) -> Failure {
    let text = format!(
        "topic `{name}` does not exist, and automatic topic creation is disabled (auto.create.topics.enable=false)"
    );
    let failure = Failure::not_found(text).did_you_mean(name, client.nearest_topic(name).as_deref());
    failure.hint(format!("`ringlog topics create {name}` creates it"))
}

/// Waits until the topic has a partition with a leader. The broker may still be creating it.
fn await_topic(
    client: &mut Client,
    settings: &ProducerSettings,
    mut cluster: Cluster,
    suggestion: Option<&str>,
) -> Result<Topic, Failure> {
    let name = settings.topic.as_str();
    let started_at = Instant::now();
    loop {
        let error = match cluster.require(name) {
            Ok(topic) if topic.partitions.iter().any(|partition| partition.leader.is_some()) => {
                return Ok(topic.clone());
            }
            Ok(_) => Error::refused(ErrorCode::LeaderNotAvailable, format!("topic `{name}`")),
            Err(error) => error,
        };
        let limit = match error.code() {
            Some(ErrorCode::LeaderNotAvailable) => settings.max_block,
            Some(ErrorCode::UnknownTopicOrPartition) => settings.max_block.min(CREATION_TIMEOUT),
            _ => return Err(error.into()),
        };
        if started_at.elapsed() > limit || client.is_interrupted(started_at) {
            return Err(Failure::from(error).did_you_mean(name, suggestion));
        }
        std::thread::sleep(PAUSE);
        cluster = client.metadata(Topics::Create(&[name]))?;
    }
}
