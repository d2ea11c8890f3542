//! Which transactions hang: they are open in a partition, and no coordinator will write a marker there.
//!
//! Aborting one that does not hang tears it: the other partitions commit. So silence never counts. Every coordinator must
//! answer, also those that are missing from the list of brokers because they are down, and the partition must say afterwards
//! that the same transaction is still open.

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

/// The time between two looks at what seems to hang. A broker that has just become a coordinator lists nothing and no error in
/// the moment before it begins to load.
const SECOND_LOOK: Duration = Duration::from_millis(250);

/// Where to search.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// All, the cluster's own too, if none is named.
    pub topics: &'a [String],
    /// Only this partition of each topic.
    pub partition: Option<i32>,
    /// With a broker, only the partitions that it holds.
    pub replica: Replica,
    /// Only transactions whose last record is older.
    pub idle_ms_min: Option<i64>,
}

/// The end of a search.
#[derive(Debug)]
pub struct Found {
    /// By partition and offset.
    pub hanging: Vec<Open>,
    /// Why partitions or topics could not be searched.
    pub unsearched: Vec<Failure>,
}

/// Searches. Fails as a whole if something is open and a coordinator cannot be asked.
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

/// Those of `open` that hang.
pub fn among(client: &mut Client, open: Vec<Open>, replica: Replica) -> Result<Vec<Open>, Failure> {
    let suspects = look(client, open, replica)?;
    if !suspects.is_empty() {
        std::thread::sleep(SECOND_LOOK);
    }
    look(client, suspects, replica)
}

/// The transaction of a coordinator that `open` is part of.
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
        // A partition that was named is asked for, so that its broker says what is wrong with it.
        let indexes = scope.partition.map_or_else(|| held.map(|row| row.index).collect(), |index| vec![index]);
        places.extend(indexes.into_iter().map(|partition| TopicPartition { topic: topic.name.clone(), partition }));
    }
    Ok(places)
}

/// Asks the coordinators, and then the partitions again: a transaction that ended in between is unknown to its coordinator too.
fn look(client: &mut Client, mut open: Vec<Open>, replica: Replica) -> Result<Vec<Open>, Failure> {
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
        // Ids that moved from a broker not yet asked to one already asked are in no list.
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

/// Leader and leader epoch of each partition of [`STATE_TOPIC`]; an error if one has none. Before the first transactional id
/// there is no such topic.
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
    fn a_coordinator_that_is_down_is_missed() {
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
