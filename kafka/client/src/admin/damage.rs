//! Finds and skips the [corrupt batches](protocol::damage) of a partition's replicas.

pub use protocol::damage::{Damage, InBucket, Step};

use super::private_call::call_broker;
use crate::{Client, Error, TopicPartition};
use protocol::damage::{Listing, Request};
use protocol::internal::calls::PrivateCall;
use std::ops::Range;
use std::time::Duration;

/// The partitions whose replicas on `broker` are known to be damaged.
pub fn list(client: &mut Client, broker: i32, timeout: Duration) -> Result<Vec<TopicPartition>, Error> {
    let (mut shard, mut partitions) = (0, Vec::new());
    loop {
        let lines = call_broker(client, broker, PrivateCall::Damage, Some(Request::List(shard).encode()), timeout)?;
        let listing = Listing::decode(&lines);
        partitions.extend(listing.replicas.iter().map(|(topic, index)| TopicPartition::new(topic, *index)));
        shard += 1;
        if shard >= listing.shards {
            return Ok(partitions);
        }
    }
}

/// Has the replica on `broker` take a step. Send [`Step::Poll`] for as long as it [is busy](Damage::is_busy).
pub fn step(client: &mut Client, broker: i32, partition: &TopicPartition, step: Step) -> Result<Damage, Error> {
    let request = Request::Replica { topic: partition.topic.clone(), partition: partition.partition, step };
    let timeout = client.settings().request_timeout;
    call_broker(client, broker, PrivateCall::Damage, Some(request.encode()), timeout)
        .map(|lines| Damage::decode(&lines))
}

/// What the bucket has of a partition, according to its replica on `broker`. Repeat it for as long as that
/// [is busy](InBucket::is_busy).
pub fn in_bucket(client: &mut Client, broker: i32, partition: &TopicPartition) -> Result<InBucket, Error> {
    let request = Request::Bucket { topic: partition.topic.clone(), partition: partition.partition };
    let timeout = client.settings().request_timeout;
    call_broker(client, broker, PrivateCall::Damage, Some(request.encode()), timeout)
        .map(|lines| InBucket::decode(&lines))
}

/// The offsets that one of the replicas cannot read and none has intact, in ascending order.
pub fn lost_offsets(replicas: &[Damage]) -> Vec<Range<i64>> {
    let ranges = replicas.iter().flat_map(|replica| replica.unreadable.iter().chain([&replica.offsets]));
    let mut bounds = Vec::from_iter(ranges.flat_map(|range| [range.start, range.end]));
    bounds.sort_unstable();
    bounds.dedup();

    let mut lost: Vec<Range<i64>> = Vec::new();
    for (&start, &end) in bounds.iter().zip(bounds.iter().skip(1)) {
        let is_unreadable = |replica: &Damage| replica.unreadable.iter().any(|range| range.contains(&start));
        let is_intact = |replica: &Damage| replica.offsets.contains(&start) && !is_unreadable(replica);
        if replicas.iter().any(is_unreadable) && !replicas.iter().any(is_intact) {
            match lost.last_mut().filter(|last| last.end == start) {
                Some(last) => last.end = end,
                None => lost.push(start..end),
            }
        }
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(offsets: Range<i64>, unreadable: &[(i64, i64)]) -> Damage {
        let mut damage = Damage::default();
        damage.offsets = offsets;
        damage.unreadable = unreadable.iter().map(|&(start, end)| start..end).collect();
        damage
    }

    #[test]
    fn only_offsets_that_no_replica_has_intact_are_lost() {
        let damaged = || replica(0..100, &[(10, 20), (20, 30), (50, 60)]);
        assert_eq!(lost_offsets(&[damaged()]), [10..30, 50..60]);
        assert_eq!(lost_offsets(&[damaged(), replica(0..55, &[(15, 40)])]), [15..30, 55..60]);
        assert!(lost_offsets(&[damaged(), replica(0..100, &[(70, 80)])]).is_empty());
    }
}
