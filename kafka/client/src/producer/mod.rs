//! Writing records: batches by partition, several requests on their way to each leader, and what failed sent again where that can
//! help. Idempotent, as Kafka's producer is: what was sent twice is written once, and the order stays.
//!
//! ```text
//! send(record) ─► Lane (one a partition: grows, queues, decides what failed) ─► Wire (one pipe a leader) ─► broker
//!                   ▲                                                            │
//!                   └──────────────── pump(): answers, deadlines ────────────────┘
//! ```
//!
//! Nobody waits in here but in [`Producer::wait`].

mod batch;
mod lane;
mod partition;
#[cfg(test)]
mod tests;
mod transaction;
mod trouble;
mod wire;

pub use self::partition::for_key;
pub use self::transaction::{Decision, TransactionSettings};

use self::lane::{Identity, Lane};
use self::partition::Sticky;
use self::transaction::Transactions;
use self::wire::Wire;
use crate::failure::Failure;
use crate::record::Typed;
use crate::time::now_ms;
use crate::{Client, Cluster, Error, Topic, Topics};
use protocol::compress::Codec;
use protocol::messages::InitProducerIdRequest;
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

/// How to write.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct ProducerSettings {
    pub topic: String,
    /// All records go here, if it is set.
    pub partition: Option<i32>,
    /// −1 for all, 1, or 0.
    pub acks: i16,
    pub codec: Codec,
    /// Bytes of a batch, before compression.
    pub batch_size: usize,
    /// How long a record waits for others.
    pub linger: Duration,
    pub retries: u32,
    pub retry_backoff: Duration,
    pub request_timeout: Duration,
    /// Within which a batch is written, retries included, or given up.
    pub delivery_timeout: Duration,
    /// How long to wait for the topic.
    pub max_block: Duration,
    pub metadata_max_age: Duration,
    pub max_request_size: usize,
    /// Bytes that may wait here; reading stops until there is room.
    pub buffer_memory: usize,
    /// Requests on their way to one leader.
    pub in_flight_max: usize,
    pub idempotent: bool,
    /// Each record by itself, acknowledged before the next is read.
    pub sync: bool,
    /// Requires `idempotent`, and calls of [`Producer::end_transaction`].
    pub transaction: Option<TransactionSettings>,
}

/// How long a broker may take to create a topic that is asked for.
const CREATION: Duration = Duration::from_secs(5);
/// Pause between two looks at a topic that is coming.
const PAUSE: Duration = Duration::from_millis(50);

/// What became of records.
#[derive(Debug, Default)]
struct Tally {
    written: u64,
    /// What was not written, and why.
    lost: Vec<(u64, Failure)>,
}

/// See the module.
pub struct Producer {
    client: Client,
    settings: ProducerSettings,
    /// Without partitions as long as it does not exist.
    topic: Topic,
    /// Partitions that records without a key may go to.
    available: Vec<u32>,
    looked: Instant,
    /// By partition.
    lanes: BTreeMap<i32, Lane>,
    wire: Wire,
    sticky: Sticky,
    /// What lanes begin with, if they are idempotent.
    identity: Option<Identity>,
    transactions: Option<Transactions>,
    /// About how many bytes wait here.
    held: usize,
    tally: Tally,
    notices: Vec<String>,
}

impl Producer {
    /// Looks for the topic. One that is missing is not made before there is something to write: see [`prepare`](Self::prepare).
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
        if is_missing && crate::admin::configs::resource::makes_topics(&mut client, &cluster) == Some(false) {
            return Err(not_made(&mut client, &name));
        }
        let seed = u64::from(std::process::id()) ^ u64::try_from(now_ms()).unwrap_or(1);
        let mut producer = Producer {
            // The broker may wait for replicas as long as it is told, and has as long as any request takes besides.
            wire: Wire::new(settings.request_timeout + client.settings().request_timeout),
            client,
            topic: Topic { name, ..Topic::default() },
            available: Vec::new(),
            looked: Instant::now(),
            lanes: BTreeMap::new(),
            sticky: Sticky::new(seed),
            identity: None,
            transactions: None,
            held: 0,
            tally: Tally::default(),
            notices,
            settings,
        };
        if !is_missing {
            producer.settle(cluster, None)?;
        }
        Ok(producer)
    }

    /// Makes the topic if it is missing, which must be done before the first record is given. Who makes one that another was meant for is
    /// told.
    pub fn prepare(&mut self) -> Result<(), Failure> {
        if !self.topic.partitions.is_empty() {
            return Ok(());
        }
        let name = self.settings.topic.clone();
        let meant = self.client.nearest_topic(&name);
        let cluster = self.client.metadata(Topics::Create(&[&name]))?;
        self.settle(cluster, meant)
    }

    /// Waits for the topic's leaders, then gets a producer id if one is needed.
    fn settle(&mut self, cluster: Cluster, meant: Option<String>) -> Result<(), Failure> {
        let topic = await_topic(&mut self.client, &self.settings, cluster, meant.as_deref())?;
        if let Some(partition) = self.settings.partition
            && !topic.partitions.iter().any(|known| known.index == partition)
        {
            let text = format!("topic `{}` has no partition {partition}", topic.name);
            return Err(Failure::not_found(text).hint(format!("it has {}", topic.partitions.len())));
        }
        self.notices.extend(meant.map(|meant| format!("topic `{}` was created; did you mean `{meant}`?", topic.name)));
        if let Some(settings) = &self.settings.transaction {
            let transactions = self.transactions.insert(Transactions::init(&mut self.client, settings)?);
            self.identity = Some(transactions.identity);
            self.wire.version_max = transactions.produce_version_max();
        } else if self.settings.idempotent && self.client.home()?.served().has(ApiKey::InitProducerId) {
            self.identity = Some(identify(&mut self.client)?);
        }
        (self.available, self.topic, self.looked) = (available(&topic), topic, Instant::now());
        Ok(())
    }

    /// Records that were acknowledged; with `acks=0`, sent.
    pub fn written(&self) -> u64 {
        self.tally.written
    }

    /// How many records each partition has written since the last call.
    pub fn take_written(&mut self) -> impl Iterator<Item = (i32, u64)> {
        self.lanes.iter_mut().map(|(partition, lane)| (*partition, lane.take_written()))
    }

    /// What was not written since this was last asked, in words.
    pub fn take_lost(&mut self) -> Vec<(u64, Failure)> {
        std::mem::take(&mut self.tally.lost)
    }

    /// What the user should know and is no failure yet.
    pub fn take_notices(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notices)
    }

    /// Whether another record may be given.
    pub fn has_room(&self) -> bool {
        if self.settings.sync { self.is_idle() } else { self.held < self.settings.buffer_memory }
    }

    /// Whether everything that was given was written or given up.
    pub fn is_idle(&self) -> bool {
        self.lanes.values().all(Lane::is_empty) && self.wire.is_idle()
    }

    /// Records that are neither written nor given up.
    pub fn waiting(&self) -> u64 {
        self.lanes.values().map(Lane::waiting).sum()
    }

    /// Why some of that was not written yet, if it was tried.
    pub fn trouble(&self) -> Option<&Failure> {
        self.lanes.values().find_map(Lane::trouble)
    }

    /// Counts everything that was not acknowledged as lost. Some of it may have been written.
    pub fn give_up(&mut self) {
        let waiting = self.waiting();
        self.lanes.clear();
        if waiting > 0 {
            self.tally.lost.push((waiting, Failure::failed("gave up before a response arrived".to_owned())));
        }
    }

    /// The longest line that can become a record.
    pub fn record_bytes_max(&self) -> usize {
        self.settings.max_request_size
    }

    /// Takes a record, which goes with others. One that is too large is lost, with those behind it unharmed.
    pub fn send(&mut self, record: &Typed<'_>, timestamp_ms: Option<i64>) {
        self.place(record, timestamp_ms);
    }

    /// [`send`](Self::send), which returns the record's partition unless the record is lost at once.
    pub fn place(&mut self, record: &Typed<'_>, timestamp_ms: Option<i64>) -> Option<i32> {
        let size = record.size_bytes();
        if size > self.settings.max_request_size {
            self.too_large(size as u64, None);
            return None;
        }
        let partition = self.settings.partition.unwrap_or_else(|| self.choose(record));
        if let Some(transactions) = &mut self.transactions
            && let Err(error) = transactions.add(&mut self.client, &self.settings.topic, partition)
        {
            self.tally.lost.push((1, error.into()));
            return None;
        }

        let identity = self.identity;
        let lane = self.lanes.entry(partition).or_insert_with(|| Lane::new(identity));
        self.held += size;
        if lane.append(record, size, timestamp_ms.unwrap_or_else(now_ms), &self.settings) {
            self.sticky.full();
            self.pump();
        }
        if self.settings.sync {
            self.complete();
        } else if !self.has_room() {
            self.lanes.values_mut().filter(|lane| !lane.is_backlogged()).for_each(Lane::complete);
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
        if self.identity.replace(transactions.identity) != self.identity {
            self.lanes.clear();
        }
        Ok(())
    }

    /// Notes a record that is larger than a request may be, with its line if it has one.
    pub fn too_large(&mut self, bytes: u64, line: Option<u64>) {
        let max = self.settings.max_request_size;
        let place = line.map_or_else(String::new, |line| format!("line {line}: "));
        let text = format!("{place}a record of {bytes} bytes is larger than max.request.size, {max} bytes");
        let hint = "raise max.request.size here, and max.message.bytes of the topic";
        self.tally.lost.push((1, Failure::failed(text).hint(hint)));
    }

    /// Ends all batches, so that they are sent whatever the linger.
    pub fn complete(&mut self) {
        self.lanes.values_mut().for_each(|lane| lane.complete());
        self.pump();
    }

    /// Does what can be done without waiting: answers, deadlines, sending.
    pub fn pump(&mut self) {
        let now = Instant::now();
        for lane in self.lanes.values_mut() {
            if lane.complete_if_due(now, &self.settings) {
                self.sticky.full();
            }
        }
        let mut trouble = self.wire.read(&mut self.lanes, &self.settings, &mut self.tally);
        self.lanes.values_mut().for_each(|lane| lane.expire(now, &self.settings, &mut self.tally));
        self.renew();
        trouble |= self.wire.send(&mut self.client, &self.topic, &mut self.lanes, &self.settings, &mut self.tally);
        self.notices.extend(self.wire.take_notice());
        let is_old = !self.topic.partitions.is_empty() && self.looked.elapsed() > self.settings.metadata_max_age;
        if trouble || is_old {
            self.look();
        }
        self.held = self.lanes.values().map(Lane::size_bytes).sum::<usize>() + self.wire.unsent_bytes();
    }

    /// Waits until [`pump`](Self::pump) has something to do or the input can be read, which is the answer.
    pub fn wait(&self, input: Option<BorrowedFd<'_>>, at_most: Duration) -> bool {
        let lanes = self.lanes.values().filter_map(|lane| lane.deadline(&self.settings));
        let until = lanes.chain(self.wire.deadline()).min();
        let within = until.map_or(at_most, |until| until.saturating_duration_since(Instant::now()).min(at_most));
        self.wire.wait(input, within)
    }

    fn choose(&mut self, record: &Typed<'_>) -> i32 {
        let at = match &record.key {
            Some(key) => partition::for_key(key, u32::try_from(self.topic.partitions.len()).unwrap_or(u32::MAX)),
            None => self.sticky.choose(&self.available),
        };
        // Numbers of partitions come from 31 bits.
        at.cast_signed()
    }

    /// New ids for the lanes that cannot go on with theirs.
    fn renew(&mut self) {
        for lane in self.lanes.values_mut().filter(|lane| lane.needs_identity()) {
            // A new producer id would put the records outside the transaction.
            if self.transactions.is_some() {
                lane.abandon(&mut self.tally);
                continue;
            }
            // If this fails the lane stays where it is, and its batches run out of time.
            if let Ok(identity) = identify(&mut self.client) {
                lane.renew(identity, &self.settings);
            }
        }
    }

    /// Looks for the leaders anew. If that fails, the next attempt to send says so.
    fn look(&mut self) {
        self.looked = Instant::now();
        let name = self.settings.topic.clone();
        if let Ok(cluster) = self.client.metadata(Topics::Named(&[&name]))
            && let Some(topic) = cluster.topic(&name)
        {
            self.available = available(topic);
            self.topic = topic.clone();
        }
    }
}

/// Partitions whose leader answers; all of them if none does. Never empty.
fn available(topic: &Topic) -> Vec<u32> {
    let index = |index: i32| u32::try_from(index).ok();
    let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    let led: Vec<u32> = led.filter_map(|partition| index(partition.index)).collect();
    if led.is_empty() { topic.partitions.iter().filter_map(|partition| index(partition.index)).collect() } else { led }
}

fn identify(client: &mut Client) -> Result<Identity, Error> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    client.retrying(|client| {
        let answer = client.any(&request)?;
        let response = answer.read();
        // Kafka's error names the cluster, although WRITE on any topic is enough.
        let is_denied = response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
        let message = is_denied.then_some("the user needs WRITE on the topic");
        Error::check(response.error_code, message, || "a producer id".to_owned())?;
        Ok(Identity { id: response.producer_id, epoch: response.producer_epoch })
    })
}

/// What to say of a missing topic on a broker that makes none by itself.
fn not_made(client: &mut Client, name: &str) -> Failure {
    let text = format!(
        "topic `{name}` does not exist, and automatic topic creation is disabled (auto.create.topics.enable=false)"
    );
    let failure = Failure::not_found(text).did_you_mean(name, client.nearest_topic(name).as_deref());
    failure.hint(format!("`ringlog topics create {name}` creates it"))
}

/// The topic as soon as it has partitions with leaders; the broker may be at making it.
fn await_topic(
    client: &mut Client,
    settings: &ProducerSettings,
    mut cluster: Cluster,
    meant: Option<&str>,
) -> Result<Topic, Failure> {
    let name = settings.topic.as_str();
    let begun = Instant::now();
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
            Some(ErrorCode::UnknownTopicOrPartition) => settings.max_block.min(CREATION),
            _ => return Err(error.into()),
        };
        if begun.elapsed() > limit || client.is_interrupted(begun) {
            return Err(Failure::from(error).did_you_mean(name, meant));
        }
        std::thread::sleep(PAUSE);
        cluster = client.metadata(Topics::Create(&[name]))?;
    }
}
