//! Finds hanging transactions (KIP-664): those that are open in a partition to which no coordinator will write a
//! marker.
//!
//! Aborting a transaction that is not hanging breaks its atomicity, because the other partitions may commit. So a
//! missing response never counts as evidence. Every coordinator must respond, including those that are absent from the
//! broker list because they are down. The partition must then confirm that the same transaction is still open.

use super::coordinators::{self, Transaction};
use super::partitions::{self, Open, Replica};
use crate::failure::Failure;
use crate::time::now_ms;
use crate::{Client, Cluster, Error, TopicPartition, Topics};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::ListTransactionsRequest;
use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

/// The leaders of this topic's partitions are the coordinators.
const STATE_TOPIC: &str = "__transaction_state";

/// The delay before suspects are checked again. A broker that has just become a coordinator returns an empty list
/// without an error until it begins to load its state.
const RECHECK_DELAY: Duration = Duration::from_millis(250);

/// Where to search.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// The topics to search. If empty, all topics are searched, including internal ones.
    pub topics: &'a [String],
    /// Only this partition of each topic.
    pub partition: Option<i32>,
    /// With a broker, only the partitions that it holds.
    pub replica: Replica,
    /// Only transactions whose last record is older.
    pub idle_ms_min: Option<i64>,
}

/// The result of a search.
#[derive(Debug)]
pub struct Found {
    /// The hanging transactions, sorted by partition and offset.
    pub hanging: Vec<Open>,
    /// Why partitions or topics could not be searched.
    pub unsearched: Vec<Failure>,
}

/// Finds hanging transactions. Fails as a whole if a transaction is open and a coordinator cannot be reached.
pub fn find(client: &mut Client, scope: Scope<'_>) -> Result<Found, Failure> {
    let names: Vec<&str> = scope.topics.iter().map(String::as_str).collect();
    let cluster = client.metadata(if names.is_empty() { Topics::All } else { Topics::Named(&names) })?;
    let places = places(&cluster, scope)?;
    let failed = cluster.failed.iter().filter_map(|topic| cluster.require(&topic.name).err());
    let mut unsearched: Vec<Failure> = failed.map(Failure::from).collect();
    let mut open = Vec::new();
    for row in partitions::producers(client, &places, scope.replica)? {
        match row.result {
            Ok(producers) => open.extend(Open::among(&TopicPartition::new(&row.topic, row.partition), producers)),
            Err(error) => unsearched.push(error.into()),
        }
    }
    let now_ms = now_ms();
    open.retain(|open| scope.idle_ms_min.is_none_or(|min| open.idle_ms(now_ms) > min));
    crate::sort::by_key(&mut open, |open| (open.place.clone(), open.start_offset()));
    Ok(Found { hanging: among(client, open, scope.replica)?, unsearched })
}

/// Filters `open` down to the hanging transactions.
pub fn among(client: &mut Client, open: Vec<Open>, replica: Replica) -> Result<Vec<Open>, Failure> {
    let suspects = verify(client, open, replica)?;
    if !suspects.is_empty() {
        std::thread::sleep(RECHECK_DELAY);
    }
    verify(client, suspects, replica)
}

/// The coordinator's transaction that `open` belongs to, if any.
pub fn owner(client: &mut Client, open: &Open) -> Result<Option<Transaction>, Failure> {
    Ok(known(client, std::slice::from_ref(open))?.into_iter().find(|known| owns(known, open)))
}

fn places(cluster: &Cluster, scope: Scope<'_>) -> Result<Vec<TopicPartition>, Error> {
    let known: Vec<i32> = cluster.brokers.iter().map(|broker| broker.id).collect();
    let broker = match scope.replica {
        Replica::On(id) if !known.contains(&id) => return Err(Error::UnknownBroker { id, known }),
        Replica::On(id) => Some(id),
        Replica::Leader => None,
    };
    let mut places = Vec::new();
    for topic in &cluster.topics {
        let held = topic.partitions.iter().filter(|row| broker.is_none_or(|id| row.replicas.contains(&id)));
        // An explicitly named partition is always requested, so that the broker reports any error for it.
        let indexes = scope.partition.map_or_else(|| held.map(|row| row.index).collect(), |index| vec![index]);
        places.extend(indexes.into_iter().map(|partition| TopicPartition { topic: topic.name.clone(), partition }));
    }
    Ok(places)
}

/// Keeps the transactions that no coordinator owns and that are still open afterwards. The second check is needed
/// because a transaction that has just ended is unknown to its coordinator too.
fn verify(client: &mut Client, mut open: Vec<Open>, replica: Replica) -> Result<Vec<Open>, Failure> {
    if open.is_empty() {
        return Ok(open);
    }
    let known = known(client, &open)?;
    open.retain(|open| !known.iter().any(|known| owns(known, open)));
    let mut places = Vec::from_iter(open.iter().map(|open| open.place.clone()));
    crate::sort::ascending(&mut places);
    places.dedup();
    let mut still = HashSet::new();
    let identity = |open: &Open| (open.place.clone(), open.producer.producer_id, open.start_offset());
    for row in partitions::producers(client, &places, replica)? {
        still.extend(
            Open::among(&TopicPartition::new(&row.topic, row.partition), row.result?).map(|open| identity(&open)),
        );
    }
    open.retain(|open| still.contains(&identity(open)));
    Ok(open)
}

/// Epochs do not matter: a marker of a later epoch ends what an earlier one left open.
fn owns(transaction: &Transaction, open: &Open) -> bool {
    transaction.producer_id == open.producer.producer_id && transaction.places.contains(&open.place)
}

/// What all coordinators know of the producers of `open`.
fn known(client: &mut Client, open: &[Open]) -> Result<Vec<Transaction>, Failure> {
    let mut ids = Vec::from_iter(open.iter().map(|open| open.producer.producer_id));
    crate::sort::ascending(&mut ids);
    ids.dedup();
    let filters = ListTransactionsRequest { producer_id_filters: ids, ..Default::default() };
    let undecided = |error: Error| {
        let failure = Failure::from(error);
        Failure { message: format!("cannot determine whether a transaction is hanging: {failure}"), ..failure }
            .hint("every coordinator must respond; try again when `ringlog cluster status` reports a healthy cluster")
    };
    let listed = client.retrying(|client| {
        let before = client.metadata(Topics::Named(&[STATE_TOPIC]))?;
        let leaders = leaders(&before)?;
        let running = before.brokers.iter().map(|broker| broker.id);
        let brokers: BTreeSet<i32> = running.chain(leaders.iter().map(|(leader, _)| *leader)).collect_set();
        let listed = coordinators::list_on(client, &Vec::from_iter(brokers), &filters)?;
        // An id that moved from a broker not yet queried to one already queried would be in no list.
        if self::leaders(&client.metadata(Topics::Named(&[STATE_TOPIC]))?)? != leaders {
            let message = Some("a coordinator moved while the brokers were queried".to_owned());
            return Err(Error::Refused { what: STATE_TOPIC.to_owned(), code: ErrorCode::NotCoordinator, message });
        }
        Ok(listed)
    });
    let mut known = Vec::new();
    for row in listed.map_err(undecided)? {
        match coordinators::describe(client, &row.id) {
            Ok(transaction) => known.push(transaction),
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
            Err(error) => return Err(undecided(error)),
        }
    }
    Ok(known)
}

/// Leader and leader epoch of each partition of [`STATE_TOPIC`]; an error if one has none. Before the first
/// transactional id there is no such topic.
fn leaders(cluster: &Cluster) -> Result<Vec<(i32, i32)>, Error> {
    let topic = match cluster.require(STATE_TOPIC) {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(Vec::new()),
        topic => topic?,
    };
    topic.partitions.iter().map(|row| Ok((cluster.leader(STATE_TOPIC, row.index)?, row.leader_epoch))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Partition, Topic, TopicError};

    #[test]
    fn a_state_partition_without_a_leader_is_an_error() {
        let check = |led: &[Option<i32>], code: Option<ErrorCode>| {
            let partition = |(&leader, index)| Partition { index, leader, leader_epoch: 4, ..Partition::default() };
            let partitions = led.iter().zip(0..).map(partition).collect();
            let topic = Topic { name: STATE_TOPIC.into(), id: Default::default(), is_internal: true, partitions };
            let failed = Vec::from_iter(code.map(|code| TopicError { name: STATE_TOPIC.into(), code: code.code() }));
            let topics = if failed.is_empty() { vec![topic] } else { vec![] };
            let cluster = Cluster { id: None, controller: 1, brokers: vec![], topics, as_answered: vec![], failed };
            leaders(&cluster).map_err(|error| error.code().unwrap())
        };
        assert_eq!(check(&[Some(1), Some(2)], None), Ok(vec![(1, 4), (2, 4)]));
        assert_eq!(check(&[Some(1), None], None), Err(ErrorCode::LeaderNotAvailable));
        assert_eq!(check(&[], Some(ErrorCode::UnknownTopicOrPartition)), Ok(vec![]));
        assert_eq!(check(&[], Some(ErrorCode::TopicAuthorizationFailed)), Err(ErrorCode::TopicAuthorizationFailed));
    }
}
