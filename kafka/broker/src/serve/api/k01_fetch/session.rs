//! Applies a Fetch request to its fetch session before reading, and the results to the session afterwards. The sessions
//! themselves are in `connections::sessions`.

use super::DelayedFetch;
use crate::connections::sender::FetchSender;
use crate::connections::sessions::{
    FINAL_EPOCH, FetchOutcome, FetchPosition, INITIAL_EPOCH, Requester, SentOffsets, TopicPartition, TopicRef,
};
use crate::partition::request::FetchResult;
use crate::replication::session::end_of_batches;
use crate::{Broker, Client, Storage};
use protocol::messages::FetchRequest;
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// From this version on, topics are identified by id.
const TOPIC_IDS_SINCE: i16 = 13;

/// How a fetch uses sessions, like Kafka's `FetchContext`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionUse {
    None,
    /// A full fetch that opens a session when it completes, unless the cache is full.
    Open,
    Incremental {
        id: i32,
        /// The session epoch of the request.
        epoch: i32,
        /// The session has partitions that this fetch does not read, but still waits for.
        has_skipped_partitions: bool,
    },
}

/// Closes or updates the request's session. Returns the partitions to read, in order.
pub(super) fn resolve<S: Storage>(
    broker: &mut Broker<S>,
    client: &Client,
    sender: &FetchSender,
    body: &FetchRequest<'_>,
    version: i16,
) -> Result<(SessionUse, Vec<(TopicPartition, FetchPosition)>), ErrorCode> {
    let (id, epoch) = (body.session_id, body.session_epoch);
    let listed = listed_partitions(body, version);

    // A full fetch closes the session that it names.
    if matches!(epoch, INITIAL_EPOCH | FINAL_EPOCH) {
        if id != 0 {
            broker.fetch_sessions.remove(id);
        }
        if epoch == FINAL_EPOCH {
            return Ok((SessionUse::None, listed));
        }
        broker.fetch_sessions.reserve_for_replicas(broker.partitions.replica_count());
        return Ok((SessionUse::Open, listed));
    }

    let mut forgotten = Vec::new();
    for topic in &body.forgotten_topics_data {
        let topic_ref = topic_ref(&topic.topic, topic.topic_id, version);
        forgotten.extend(topic.partitions.iter().map(|index| (topic_ref.clone(), *index)));
    }
    let requester = Requester {
        identity: client.identity.clone(),
        host: client.peer.ip(),
        sender: sender.clone(),
        uses_topic_ids: version >= TOPIC_IDS_SINCE,
        read_committed: body.isolation_level == 1,
    };

    // Reactivate the idle partitions that have just changed, or a fetch that is not delayed would miss them.
    broker.fetch_sessions.unpark(id, epoch, body.is_pipelined(), broker.now.mono_ms);
    broker.drive_idle_fetches();
    let session = broker.fetch_sessions.update(id, epoch, requester, listed, &forgotten, broker.now.mono_ms)?;
    let Some(session) = session else { return Ok((SessionUse::None, Vec::new())) };

    let has_skipped_partitions = session.has_skipped_partitions();
    Ok((SessionUse::Incremental { id, epoch, has_skipped_partitions }, session.partitions_to_read(body.is_pipelined())))
}

/// The partitions that the request lists.
pub(super) fn listed_partitions(body: &FetchRequest<'_>, version: i16) -> Vec<(TopicPartition, FetchPosition)> {
    let mut fetch_partitions = Vec::with_capacity(body.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &body.topics {
        let topic_ref = topic_ref(&topic.topic, topic.topic_id, version);
        fetch_partitions
            .extend(topic.partitions.iter().map(|it| ((topic_ref.clone(), it.partition), FetchPosition::of(it))));
    }
    fetch_partitions
}

/// Records in the session what the response will have. Returns the response's session id and, for an incremental fetch,
/// whether each slot is included.
pub(super) fn record_response<S: Storage>(
    broker: &mut Broker<S>,
    fetch: &DelayedFetch,
    results: &[&FetchResult<S::Chunk>],
    records: &[Vec<S::Chunk>],
) -> Result<(i32, Option<Vec<bool>>), ErrorCode> {
    let outcomes =
        fetch.fetch_partitions.iter().zip(results).zip(records).map(|(((partition, position), result), chunks)| {
            let outcome = FetchOutcome {
                offsets: SentOffsets::of(result),
                has_records: !chunks.is_empty(),
                records_end: chunks.last().filter(|_| fetch.is_replica).and_then(|chunk| end_of_batches(chunk)),
                must_respond: result.ends_wait(),
            };
            (partition.clone(), *position, outcome)
        });

    match fetch.session {
        SessionUse::None => Ok((0, None)),
        SessionUse::Open => {
            Ok((broker.fetch_sessions.open(&fetch.sender, outcomes.collect(), broker.now.mono_ms), None))
        }
        SessionUse::Incremental { id, epoch, .. } => {
            let outcomes: Vec<_> = outcomes.map(|(partition, _, outcome)| (partition, outcome)).collect();
            Ok((id, Some(broker.fetch_sessions.filter_response(id, epoch, &outcomes)?)))
        }
    }
}

fn topic_ref(name: &str, id: Uuid, version: i16) -> TopicRef {
    if version >= TOPIC_IDS_SINCE { TopicRef::Id(id) } else { TopicRef::Name(Arc::from(name)) }
}
