//! Reports, for a dry run, which of the records that a command would discard are in the bucket. The brokers read the
//! bucket, so the command needs no bucket settings.

use crate::client::{Client, TopicPartition, Topics};
use crate::failure::Outcome;
use crate::io::Io;
use crate::skip_corrupt::offsets;
use client::admin::damage::{InBucket, in_bucket};
use std::ops::Range;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The offsets in the bucket, or why they are unknown. `None` if the partition is neither tiered nor backed up.
pub(crate) type Found = Option<Result<InBucket, String>>;

/// Searches for all partitions at once, because a broker reads the whole journal for each round of requests.
pub(crate) fn find(client: &mut Client, partitions: &[TopicPartition]) -> Vec<Found> {
    let mut searches = Vec::from_iter(partitions.iter().map(|partition| begin(client, partition)));
    while searches.iter().flatten().any(|(_, found)| found.is_busy) {
        std::thread::sleep(POLL_INTERVAL);
        for (partition, search) in partitions.iter().zip(&mut searches) {
            if let Some(broker) = search.as_ref().ok().filter(|(_, found)| found.is_busy).map(|(broker, _)| *broker) {
                *search = poll(client, broker, partition);
            }
        }
    }

    let finish = |search: Result<(i32, InBucket), String>| match search {
        Ok((_, InBucket { error: Some(error), .. })) | Err(error) => Some(Err(error)),
        Ok((_, found)) => found.is_used.then_some(Ok(found)),
    };
    searches.into_iter().map(finish).collect()
}

/// Follows the line that says what an unclean election would lose.
pub(crate) fn report_election(name: &TopicPartition, found: Found, io: &mut Io<'_>) -> Outcome {
    match found {
        None => {}
        Some(Ok(found)) if found.offsets.is_empty() => writeln!(io.out, "{name}: the bucket has none of its records")?,
        Some(Ok(found)) => writeln!(
            io.out,
            "{name}: the bucket has {}. Those that continue the new leader's log are not lost: it copies them before it \
             accepts producers. `ringlog restore --topic {} --as NAME` copies a backup to another topic",
            offsets(&found.offsets),
            name.topic
        )?,
        Some(Err(error)) => io.notice(format!(
            "{name}: the bucket could not be checked: {error}. If it has the partition, wait until it works: a new leader \
             waits only 30 s for it"
        )),
    }
    Ok(())
}

/// Those of the `lost` offsets that the bucket has, or why they are unknown. `None` if the partition has no bucket.
pub(crate) fn find_among(
    client: &mut Client,
    name: &TopicPartition,
    lost: &[Range<i64>],
) -> Option<Result<Vec<Range<i64>>, String>> {
    let found = find(client, std::slice::from_ref(name)).pop().flatten()?;
    Some(found.map(|it| it.among(lost)))
}

/// Follows the line that says which offsets `skip-corrupt` would give up.
pub(crate) fn report_skip(client: &mut Client, name: &TopicPartition, lost: &[Range<i64>], io: &mut Io<'_>) -> Outcome {
    match find_among(client, name, lost) {
        None => {}
        Some(Err(error)) => io.notice(format!(
            "the bucket could not be checked: {error}. If it has these records, wait until it works: the broker then repairs them"
        )),
        Some(Ok(stored)) if stored.is_empty() => writeln!(io.out, "The bucket has none of them.")?,
        Some(Ok(stored)) => writeln!(
            io.out,
            "Of these, the bucket has {}. A skip takes from there what it can verify. To be sure of them, first copy the \
             backup with `ringlog restore --topic {} --as NAME`.",
            offsets(&stored),
            name.topic
        )?,
    }
    Ok(())
}

/// Starts a search on the first replica that responds.
fn begin(client: &mut Client, partition: &TopicPartition) -> Result<(i32, InBucket), String> {
    let (replicas, running) = describe_replicas(client, partition).ok_or("the partition's replicas are unknown")?;
    let mut search = Err("none of the partition's brokers is running".to_owned());
    for broker in replicas.into_iter().filter(|id| running.contains(id)) {
        search = search.or_else(|_| poll(client, broker, partition));
    }
    search
}

fn describe_replicas(client: &mut Client, partition: &TopicPartition) -> Option<(Vec<i32>, Vec<i32>)> {
    let cluster = client.metadata(Topics::Named(&[&partition.topic])).ok()?;
    let state = cluster.require(&partition.topic).ok()?.partitions.iter().find(|it| it.index == partition.partition)?;
    Some((state.replicas.clone(), cluster.brokers.iter().map(|broker| broker.id).collect()))
}

fn poll(client: &mut Client, broker: i32, partition: &TopicPartition) -> Result<(i32, InBucket), String> {
    in_bucket(client, broker, partition).map(|found| (broker, found)).map_err(|error| error.to_string())
}
