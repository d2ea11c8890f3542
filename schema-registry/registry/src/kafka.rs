//! [`Log`] on a cluster, through an ordinary client with the node's credentials.

use crate::log::{Access, End, Log, Outcome, Take};
use crate::record::Record;
use crate::{Host, TOPIC};
use client::admin::configs::resource::{Change, Kind, Resource};
use client::admin::groups;
use client::admin::topics::change::{self, NewTopic};
use client::conditional::{Appended, Leader, MARKER_SETTING, append_at};
use client::consumer::each_record;
use client::{Client, Error, FetchFrom, FetchLimits, Fetched, Isolation, OffsetSpec, Topics};
use protocol::messages::MetadataRequest;
use protocol::messages::metadata::MetadataRequestTopic;
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;
use std::time::{Duration, Instant};

const FLOOR_SETTING: &str = "ringlog.schema.id.floor";
/// The default election group of Confluent's registry and of Karapace.
pub(crate) const ELECTION_GROUP: &str = "schema-registry";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an idle follower's fetch waits at the broker.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the absence of another registry is trusted.
const ELECTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const FETCH_BYTES: i32 = 4 << 20;

pub(crate) struct KafkaLog {
    host: Arc<dyn Host>,
    client: Option<Client>,
    /// The leader that reported the last end.
    leader: i32,
    /// When the election group was last found empty.
    alone_at: Option<Instant>,
}

/// The partition as one broker's metadata has it.
struct Leadership {
    topic_id: Uuid,
    leader: i32,
    epoch: i32,
    isr: Vec<i32>,
}

impl KafkaLog {
    pub(crate) fn new(host: Arc<dyn Host>) -> Self {
        KafkaLog { host, client: None, leader: -1, alone_at: None }
    }

    /// Waits for a while for the topic to end elsewhere than at `offset`. `None` if there is no topic.
    pub(crate) fn await_change(&mut self, offset: i64) -> Result<Option<bool>, String> {
        self.run(|client| {
            let cluster = client.metadata(Topics::Named(&[TOPIC]))?;
            if cluster.is_missing(TOPIC) {
                return Ok(None);
            }
            let fetched = fetch(client, cluster.leader(TOPIC, 0)?, offset, POLL_TIMEOUT, 1)?;
            Ok(Some(fetched.error.is_some() || fetched.high_watermark != offset))
        })
    }

    /// Runs an operation. After a failure the next one reconnects, since the node's credentials can change.
    fn run<T>(&mut self, operation: impl FnOnce(&mut Client) -> Result<T, Error>) -> Result<T, String> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => {
                let mut settings = self.host.client_settings()?;
                (settings.request_timeout, settings.connect_timeout) = (REQUEST_TIMEOUT, PEER_TIMEOUT);
                Client::connect(settings).map_err(|error| error.to_string())?
            }
        };
        let value = operation(&mut client).map_err(|error| error.to_string())?;
        self.client = Some(client);
        Ok(value)
    }

    /// Lists groups, because describing one would create `__consumer_offsets`. A broker that is down has no members.
    fn has_other_registry(&mut self) -> Result<bool, String> {
        if self.alone_at.is_some_and(|at| at.elapsed() < ELECTION_CHECK_INTERVAL) {
            return Ok(false);
        }
        let is_found = self.run(|client| {
            let states = ["Stable", "PreparingRebalance", "CompletingRebalance"].map(str::to_owned);
            let brokers = client.metadata(Topics::None)?.brokers;
            let lists = brokers.iter().filter_map(|it| groups::read::list_on(client, it.id, &states, &[]).ok());
            Ok(lists.flatten().any(|group| group.id == ELECTION_GROUP))
        })?;
        self.alone_at = (!is_found).then(Instant::now);
        Ok(is_found)
    }
}

impl Log for KafkaLog {
    fn end(&mut self) -> Result<Option<End>, String> {
        let found = self.run(|client| client.retrying(confirmed_end))?;
        self.leader = found.map_or(-1, |end| end.leader.id);
        Ok(found)
    }

    fn read(&mut self, from: i64, take: Take<'_>) -> Result<i64, String> {
        let leader = self.leader;
        let fetched = self.run(|client| fetch(client, leader, from, PEER_TIMEOUT, FETCH_BYTES))?;
        if fetched.error.as_ref().and_then(Error::code) == Some(ErrorCode::OffsetOutOfRange) {
            // Another registry's topic may have had retention.
            let start = self.run(|client| offset(client, OffsetSpec::Earliest))?;
            if start > from {
                return Ok(start);
            }
        }
        let next = each_record(fetched, from, |record| {
            take(record.offset, record.key.as_deref().unwrap_or_default(), record.value.as_deref());
        });
        next.map_err(|failure| failure.to_string())
    }

    fn create(&mut self) -> Result<(), String> {
        self.run(|client| {
            // The topic keeps its replication factor, so a broker that is down counts too.
            let mut replicas = client.nodes()?.all.len().clamp(1, 3);
            loop {
                let Err(error) = change::create(client, &new_topic(replicas), false) else { return Ok(()) };
                match error.code() {
                    Some(ErrorCode::TopicAlreadyExists) => return Ok(()),
                    // A cordoned or decommissioned broker is registered, but takes no replica.
                    Some(ErrorCode::InvalidReplicationFactor) if replicas > 1 => replicas -= 1,
                    _ => return Err(error),
                }
            }
        })
    }

    fn access(&mut self) -> Result<Access, String> {
        let entries = self.run(|client| Resource::new(Kind::Topics, TOPIC).read(client, true))?;
        let value = |name: &str| entries.iter().find(|it| it.name == name).and_then(|it| it.value.clone());
        Ok(Access {
            is_marked: value(MARKER_SETTING).is_some_and(|it| it.eq_ignore_ascii_case("true")),
            has_other_registry: self.has_other_registry()?,
            floor: value(FLOOR_SETTING),
        })
    }

    fn store_floor(&mut self, floor: &str) -> Result<(), String> {
        let changes = [Change::Set(FLOOR_SETTING.to_owned(), floor.to_owned())];
        self.run(|client| Resource::new(Kind::Topics, TOPIC).change(client, &changes, false))
    }

    fn append(&mut self, leader: Leader, expected_end: i64, records: &[Record]) -> Outcome {
        use ErrorCode::{ClusterAuthorizationFailed, MessageTooLarge, TopicAuthorizationFailed};
        let outcome = self.run(|client| match append_at(client, TOPIC, leader, expected_end, records) {
            Ok(Appended::Yes) => Ok(Outcome::Committed),
            Ok(Appended::Conflict) => Ok(Outcome::Conflict),
            Err(error) => match error.code() {
                Some(ClusterAuthorizationFailed | TopicAuthorizationFailed | MessageTooLarge) => {
                    Ok(Outcome::Refused(error.to_string()))
                }
                _ => Err(error),
            },
        });
        outcome.unwrap_or_else(Outcome::Unknown)
    }
}

fn new_topic(replicas: usize) -> NewTopic {
    let configs = [
        ("cleanup.policy", "compact"),
        ("unclean.leader.election.enable", "false"),
        ("min.insync.replicas", if replicas == 3 { "2" } else { "1" }),
        (MARKER_SETTING, "true"),
    ];
    NewTopic {
        name: TOPIC.to_owned(),
        partitions: Some(1),
        replication_factor: i16::try_from(replicas).ok(),
        assignment: Vec::new(),
        configs: configs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
    }
}

/// The leader and its high watermark.
///
/// A new leader refuses ListOffsets until its high watermark is current (KIP-207). A deposed one does not know that it is, so a
/// majority of its ISR must still be in its epoch afterwards: a successor and the followers that acknowledged a write would not be.
fn confirmed_end(client: &mut Client) -> Result<Option<End>, Error> {
    let stale = || Error::refused(ErrorCode::NotLeaderOrFollower, format!("{TOPIC}-0"));
    let cluster = client.metadata(Topics::Named(&[TOPIC]))?;
    if cluster.is_missing(TOPIC) {
        // Another node may have created it a moment ago.
        let is_known = cluster.brokers.iter().any(|it| matches!(leadership(client, it.id), Ok(Some(_))));
        return if is_known { Err(stale()) } else { Ok(None) };
    }

    let leader = cluster.leader(TOPIC, 0)?;
    let own = leadership(client, leader)?.filter(|it| it.leader == leader).ok_or_else(stale)?;
    let rows = client.list_offsets(&cluster, &[(TOPIC, 0, OffsetSpec::Latest)], Isolation::ReadUncommitted)?;
    let (offset, _) = rows.into_iter().next().ok_or_else(stale)?.result?;

    let mut needed = own.isr.len() / 2;
    for follower in own.isr.iter().filter(|it| **it != leader) {
        if needed == 0 {
            break;
        }
        match leadership(client, *follower) {
            Ok(Some(theirs)) if theirs.epoch > own.epoch => return Err(stale()),
            Ok(_) => needed -= 1,
            Err(_) => {}
        }
    }
    let end = End { topic_id: own.topic_id.0, leader: Leader { id: leader, epoch: own.epoch }, offset };
    if needed > 0 { Err(stale()) } else { Ok(Some(end)) }
}

fn leadership(client: &mut Client, broker: i32) -> Result<Option<Leadership>, Error> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { topic_id: Uuid::default(), name: Some(TOPIC.into()) }]),
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: false,
        include_topic_authorized_operations: false,
    };
    let reply = client.broker_within(broker, &request, PEER_TIMEOUT)?;
    let response = reply.read();
    Ok(response.topics.first().and_then(|topic| {
        let partition = topic.partitions.iter().find(|it| it.partition_index == 0)?;
        let (leader, epoch, isr) = (partition.leader_id, partition.leader_epoch, partition.isr_nodes.clone());
        Some(Leadership { topic_id: topic.topic_id, leader, epoch, isr })
    }))
}

fn offset(client: &mut Client, at: OffsetSpec) -> Result<i64, Error> {
    let cluster = client.metadata(Topics::Named(&[TOPIC]))?;
    let offsets = client.offsets(&cluster, &[(TOPIC, 0)], at, Isolation::ReadUncommitted)?;
    Ok(offsets.into_values().next().unwrap_or(0))
}

fn fetch(client: &mut Client, leader: i32, offset: i64, max_wait: Duration, bytes: i32) -> Result<Fetched, Error> {
    let limits = FetchLimits { max_wait, partition_max_bytes: bytes, ..FetchLimits::default() };
    let rows = client.fetch(leader, &[FetchFrom { topic: TOPIC, partition: 0, offset }], &limits)?;
    rows.into_iter().next().ok_or_else(|| Error::refused(ErrorCode::NotLeaderOrFollower, format!("{TOPIC}-0")))
}
