//! Reads records by partition and offset, without truncation: for downloads, exports and producing them again.

use super::Person;
use super::decoding::{Decoder, Extent};
use crate::Console;
use crate::http::{Request, Response};
use client::exit::Exit;
use client::failure::Failure;
use client::record::{Consumed, Typed};
use client::{Client, Cluster, Error, FetchFrom, FetchLimits, Isolation, Topics};
use protocol::ErrorCode;
use serde_json::json;
use std::borrow::Cow;
use std::time::Duration;

/// Of one page, and of one request that names records.
pub(super) const RECORDS_MAX: usize = 500;
/// A broker that is short of memory, or waits for tiered storage, responds without records. The fetch is repeated this often.
const EMPTY_FETCHES_MAX: usize = 20;
const EMPTY_FETCH_PAUSE: Duration = Duration::from_millis(200);

/// A partition and an offset.
pub(super) type PartitionOffset = (i32, i64);

/// The route `records`: a line for each of them that still exists, and then `end` or an error.
pub(super) fn stream(console: &Console, person: &Person, request: &Request) -> Result<Response, Failure> {
    let places = parse_selection(&request.parameter("records").unwrap_or_default())?;
    let mut decoder = Decoder::of(request, person.registry(console, request))?;
    let (topic, mut client) = (request.parameter("topic").unwrap_or_default(), person.connect()?);
    let cluster = client.metadata(Topics::Named(&[&topic]))?;
    cluster.require(&topic)?;

    Ok(Response::written("application/x-ndjson", move |out| {
        let result = each(&mut client, &cluster, &topic, &places, |record| {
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
    place: PartitionOffset,
) -> Result<Option<Typed<'static>>, Failure> {
    fn owned(bytes: Option<&[u8]>) -> Option<Cow<'static, [u8]>> {
        bytes.map(|it| Cow::Owned(it.to_vec()))
    }
    let mut found = None;
    each(client, cluster, topic, &[place], |record| {
        let headers =
            record.headers.iter().map(|(name, value)| (Cow::Owned(name.to_string()), owned(value.as_deref())));
        let (key, value) = (owned(record.key.as_deref()), owned(record.value.as_deref()));
        found = Some(Typed { key, value, headers: headers.collect() });
        Ok(())
    })?;
    Ok(found)
}

/// From 1 to [`RECORDS_MAX`] places, in ascending order and without duplicates.
pub(super) fn parse_selection(text: &str) -> Result<Vec<PartitionOffset>, Failure> {
    let mut places = parse_places(text)?;
    if !(1..=RECORDS_MAX).contains(&places.len()) {
        return Err(Failure::usage(format!("records: expected 1 to {RECORDS_MAX}, got {}", places.len())));
    }
    client::sort::ascending(&mut places);
    places.dedup();
    Ok(places)
}

/// `PARTITION:OFFSET,…`
pub(super) fn parse_places(text: &str) -> Result<Vec<PartitionOffset>, Failure> {
    let parse = |item: &str| -> Option<PartitionOffset> {
        let (partition, offset) = item.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?)).filter(|it: &PartitionOffset| it.0 >= 0 && it.1 >= 0)
    };
    let items = text.split_terminator(',');
    items.map(|it| parse(it).ok_or_else(|| Failure::usage(format!("expected PARTITION:OFFSET, got `{it}`")))).collect()
}

/// Passes on the records at `places`, which are in ascending order. Neighbours share a fetch.
fn each(
    client: &mut Client,
    cluster: &Cluster,
    topic: &str,
    mut places: &[PartitionOffset],
    mut take: impl FnMut(&Consumed<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let limits =
        FetchLimits { partition_max_bytes: 64 << 10, isolation: Isolation::ReadCommitted, ..Default::default() };
    let mut empty_fetches = 0;
    while let Some(&(partition, offset)) = places.first() {
        let leader = cluster.leader(topic, partition)?;
        let row = client.fetch(leader, &[FetchFrom { topic, partition, offset }], &limits)?.pop();
        let row = row.ok_or_else(|| Failure::failed("the broker's response omits the partition"))?;
        let is_out_of_range = row.error.as_ref().and_then(Error::code) == Some(ErrorCode::OffsetOutOfRange);
        if is_out_of_range || row.error.is_none() && row.last_stable_offset <= offset {
            places = &places[1..];
            continue;
        }

        let mut taken = Ok(());
        let next = client::consumer::each_record(row, offset, |record| {
            if taken.is_ok() && places.binary_search(&(partition, record.offset)).is_ok() {
                taken = take(record);
            }
        })?;
        taken?;
        places = &places[places.partition_point(|it| *it < (partition, next))..];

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
