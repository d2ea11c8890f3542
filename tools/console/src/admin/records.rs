//! Reads records by partition and offset, without truncation: for downloads, exports and producing them again.

use super::Caller;
use super::decoding::{Decoder, Extent};
use crate::Console;
use crate::http::{Request, Response};
use client::exit::Exit;
use client::failure::Failure;
use client::record::{ConsumerRecord, ProducerRecord};
use client::{Client, Cluster, Error, FetchFrom, FetchLimits, Isolation, Topics};
use protocol::ErrorCode;
use serde_json::json;
use std::borrow::Cow;
use std::time::Duration;

/// The most records on one page, and in one request that lists records.
pub(super) const RECORDS_MAX: usize = 500;
/// A broker that is short of memory, or waits for tiered storage, responds without records. The fetch is repeated this
/// often.
const EMPTY_FETCHES_MAX: usize = 20;
const EMPTY_FETCH_PAUSE: Duration = Duration::from_millis(200);

/// A partition and an offset.
pub(super) type PartitionOffset = (i32, i64);

/// The route `records`: a line for each of them that still exists, and then `end` or an error.
pub(super) fn stream(console: &Console, caller: &Caller, request: &Request) -> Result<Response, Failure> {
    let locations = parse_selection(&request.parameter("records").unwrap_or_default())?;
    let mut decoder = Decoder::of(request, caller.registry(console, request))?;
    let (topic, mut client) = (request.parameter("topic").unwrap_or_default(), caller.connect()?);
    let cluster = client.metadata(Topics::Named(&[&topic]))?;
    cluster.require(&topic)?;

    Ok(Response::written("application/x-ndjson", move |out| {
        let result = for_each_record(&mut client, &cluster, &topic, &locations, |record| {
            Ok(writeln!(out, "{}", decoder.render(record, Extent::WHOLE))?)
        });
        writeln!(out, "{}", result.map_or_else(|failure| super::error(&failure), |()| json!({ "end": true })))
    }))
}

/// One record; `None` if it was deleted, compacted away or aborted.
pub(super) fn read(
    client: &mut Client,
    cluster: &Cluster,
    topic: &str,
    location: PartitionOffset,
) -> Result<Option<ProducerRecord<'static>>, Failure> {
    fn owned(bytes: Option<&[u8]>) -> Option<Cow<'static, [u8]>> {
        bytes.map(|it| Cow::Owned(it.to_vec()))
    }
    let mut found = None;
    for_each_record(client, cluster, topic, &[location], |record| {
        let headers =
            record.headers.iter().map(|(name, value)| (Cow::Owned(name.to_string()), owned(value.as_deref())));
        let (key, value) = (owned(record.key.as_deref()), owned(record.value.as_deref()));
        found = Some(ProducerRecord { key, value, headers: headers.collect() });
        Ok(())
    })?;
    Ok(found)
}

/// Parses 1 to [`RECORDS_MAX`] locations, and returns them sorted and without duplicates.
pub(super) fn parse_selection(text: &str) -> Result<Vec<PartitionOffset>, Failure> {
    let mut locations = parse_locations(text)?;
    if !(1..=RECORDS_MAX).contains(&locations.len()) {
        return Err(Failure::usage(format!("records: expected 1 to {RECORDS_MAX}, got {}", locations.len())));
    }
    client::sort::ascending(&mut locations);
    locations.dedup();
    Ok(locations)
}

/// `PARTITION:OFFSET,…`
pub(super) fn parse_locations(text: &str) -> Result<Vec<PartitionOffset>, Failure> {
    let parse = |item: &str| -> Option<PartitionOffset> {
        let (partition, offset) = item.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?)).filter(|it: &PartitionOffset| it.0 >= 0 && it.1 >= 0)
    };
    let items = text.split_terminator(',');
    items.map(|it| parse(it).ok_or_else(|| Failure::usage(format!("expected PARTITION:OFFSET, got `{it}`")))).collect()
}

/// Calls `take` for each record at `locations`, which must be sorted. Adjacent records share a fetch.
fn for_each_record(
    client: &mut Client,
    cluster: &Cluster,
    topic: &str,
    mut locations: &[PartitionOffset],
    mut take: impl FnMut(&ConsumerRecord<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let limits =
        FetchLimits { partition_max_bytes: 64 << 10, isolation: Isolation::ReadCommitted, ..Default::default() };
    let mut empty_fetches = 0;
    while let Some(&(partition, offset)) = locations.first() {
        let leader = cluster.leader(topic, partition)?;
        let row = client.fetch(leader, &[FetchFrom { topic, partition, offset }], &limits)?.pop();
        let row = row.ok_or_else(|| Failure::failed("the broker's response omits the partition"))?;
        let is_out_of_range = row.error.as_ref().and_then(Error::code) == Some(ErrorCode::OffsetOutOfRange);
        if is_out_of_range || row.error.is_none() && row.last_stable_offset <= offset {
            locations = &locations[1..];
            continue;
        }

        let mut taken = Ok(());
        let next = client::consumer::each_record(row, offset, |record| {
            if taken.is_ok() && locations.binary_search(&(partition, record.offset)).is_ok() {
                taken = take(record);
            }
        })?;
        taken?;
        locations = &locations[locations.partition_point(|it| *it < (partition, next))..];

        empty_fetches = if next > offset { 0 } else { empty_fetches + 1 };
        if empty_fetches == EMPTY_FETCHES_MAX {
            let message = format!("{topic}-{partition}: the broker does not return offset {offset}; try again");
            return Err(Failure::new(Exit::TimedOut, message));
        } else if empty_fetches > 0 {
            std::thread::sleep(EMPTY_FETCH_PAUSE);
        }
    }
    Ok(())
}
