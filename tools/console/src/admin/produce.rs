//! The routes that produce: a record from the form, a copy of an existing record, and the originals of dead letters.
//!
//! A record is sent only once. Without a response it may have been written, so only the user can decide to retry.

use super::records::{self, PartitionOffset};
use super::{Caller, subjects};
use client::failure::Failure;
use client::record::ProducerRecord;
use client::text::counted;
use client::time::now_ms;
use client::{Client, Cluster, ProduceTo, Produced, Topics, produce_request};
use protocol::batch::BatchBuilder;
use registry_client::{Encoder, VersionSelector};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::HashSet;
use std::time::Duration;

/// Produces a record from the form. With `key-subject` or `value-subject`, that part is JSON, and is encoded with the
/// subject's latest schema.
pub(super) fn produce(
    caller: &Caller,
    registry: Option<&registry_client::Client>,
    body: &Value,
) -> Result<Value, Failure> {
    let (topic, mut client) = (body["topic"].as_str().unwrap_or_default(), caller.connect()?);
    let cluster = client.metadata(Topics::Named(&[topic]))?;
    cluster.require(topic)?;
    let partition = match &body["partition"] {
        Value::Null => None,
        chosen => {
            let number = chosen.as_i64().and_then(|it| i32::try_from(it).ok());
            Some(number.ok_or_else(|| Failure::usage("a partition must be a number"))?)
        }
    };

    let headers = body["headers"].as_array().into_iter().flatten().map(|pair| {
        (Cow::Borrowed(pair[0].as_str().unwrap_or_default()), pair[1].as_str().map(|it| Cow::Borrowed(it.as_bytes())))
    });
    let (key, value) = (encode(registry, body, "key")?, encode(registry, body, "value")?);
    let record = ProducerRecord { key, value, headers: headers.collect() };
    let (partition, offset) = send(&mut client, &cluster, topic, partition, &record)?;
    Ok(json!({ "partition": partition, "offset": offset }))
}

/// Appends the key, value and headers of an existing record to the topic `to`. In its own topic, it keeps its
/// partition.
pub(super) fn produce_again(caller: &Caller, body: &Value) -> Result<Value, Failure> {
    let [topic, to, location] = ["topic", "to", "records"].map(|key| body[key].as_str().unwrap_or_default());
    let [location] = records::parse_selection(location)?[..] else {
        return Err(Failure::usage("records: expected one PARTITION:OFFSET"));
    };
    let mut client = caller.connect()?;
    let mut names = vec![topic, to];
    names.dedup();
    let cluster = client.metadata(Topics::Named(&names))?;

    let record =
        records::read(&mut client, &cluster, topic, location)?.ok_or_else(|| record_not_found(topic, location))?;
    check_header_names(&record)?;
    let (partition, offset) = send(&mut client, &cluster, to, (to == topic).then_some(location.0), &record)?;
    Ok(json!({ "partition": partition, "offset": offset }))
}

/// Appends the originals of these dead letters to their source partitions. It stops at the first failure.
pub(super) fn redrive(caller: &Caller, body: &Value) -> Result<Value, Failure> {
    let topic = body["topic"].as_str().unwrap_or_default();
    let locations = records::parse_selection(body["records"].as_str().unwrap_or_default())?;
    let mut client = caller.connect()?;
    let cluster = client.metadata(Topics::All)?;

    let mut progress = Redrive::default();
    for location in locations {
        progress.redrive(&mut client, &cluster, topic, location).map_err(|failure| {
            let done = counted(progress.sources.len() as u64, "record");
            failure.hint(format!("stopped at partition {}, offset {}, after redriving {done}", location.0, location.1))
        })?;
    }
    Ok(json!({ "redriven": progress.sources.len(), "copies": progress.copies }))
}

#[derive(Default)]
struct Redrive {
    /// The originals that were sent. Several dead letters can refer to one, after a leader change or from several
    /// groups.
    sources: HashSet<(String, PartitionOffset)>,
    /// How many of them came from the letter's copy, which lacks the headers.
    copies: usize,
}

impl Redrive {
    fn redrive(
        &mut self,
        client: &mut Client,
        cluster: &Cluster,
        topic: &str,
        location: PartitionOffset,
    ) -> Result<(), Failure> {
        let letter =
            records::read(client, cluster, topic, location)?.ok_or_else(|| record_not_found(topic, location))?;
        let source = source_of(&letter).ok_or_else(|| {
            Failure::usage("it is not a dead letter: it needs the headers __dlq.errors.topic, .partition and .offset")
        })?;
        if self.sources.contains(&source) {
            return Ok(());
        }

        // An original that differs from the letter's copy is another record, in a topic that was created again.
        let has_copy = letter.key.is_some() || letter.value.is_some();
        let original = records::read(client, cluster, &source.0, source.1)?;
        let original = original.filter(|it| !has_copy || it.key == letter.key && it.value == letter.value);
        let is_copy = original.is_none();
        let record = match original {
            Some(original) => original,
            None if has_copy => ProducerRecord { headers: Vec::new(), ..letter },
            None => {
                return Err(
                    record_not_found(&source.0, source.1).hint("its dead letter has no copy of the key and value")
                );
            }
        };

        check_header_names(&record)?;
        send(client, cluster, &source.0, Some(source.1.0), &record)?;
        self.copies += usize::from(is_copy);
        self.sources.insert(source);
        Ok(())
    }
}

fn source_of(letter: &ProducerRecord<'_>) -> Option<(String, PartitionOffset)> {
    let header = |suffix: &str| {
        let (_, value) = letter.headers.iter().rfind(|(name, _)| name.strip_prefix("__dlq.errors.") == Some(suffix))?;
        str::from_utf8(value.as_deref()?).ok()
    };
    let location = (header("partition")?.parse().ok()?, header("offset")?.parse().ok()?);
    Some((header("topic")?.to_owned(), location))
}

/// Reading has replaced the invalid UTF-8 in a header's name, so a copy would differ.
fn check_header_names(record: &ProducerRecord<'_>) -> Result<(), Failure> {
    if record.headers.iter().any(|(name, _)| name.contains(char::REPLACEMENT_CHARACTER)) {
        return Err(Failure::failed("the record cannot be copied exactly: a header's name is not valid UTF-8"));
    }
    Ok(())
}

fn record_not_found(topic: &str, (partition, offset): PartitionOffset) -> Failure {
    Failure::not_found(format!("{topic}-{partition} has no record at offset {offset}"))
}

/// The bytes of `part`, which is `key` or `value`.
fn encode<'a>(
    registry: Option<&registry_client::Client>,
    body: &'a Value,
    part: &str,
) -> Result<Option<Cow<'a, [u8]>>, Failure> {
    let option = |name: &str| body[format!("{part}-{name}")].as_str().filter(|it| !it.is_empty());
    let Some(text) = body[part].as_str() else { return Ok(None) };
    let Some(subject) = option("subject") else { return Ok(Some(Cow::Borrowed(text.as_bytes()))) };

    let registry = registry.ok_or_else(subjects::no_registry)?;
    let encoder = Encoder::of_subject(registry, subject, VersionSelector::Latest, option("message"));
    let bytes = encoder.map_err(subjects::failure)?.encode(text);
    let bytes = bytes.map_err(|error| Failure::usage(format!("the {part} does not match {subject}: {error}")))?;
    Ok(Some(Cow::Owned(bytes)))
}

/// Without a partition, the key selects one as in Kafka's producer.
fn send(
    client: &mut Client,
    cluster: &Cluster,
    topic: &str,
    partition: Option<i32>,
    record: &ProducerRecord<'_>,
) -> Result<PartitionOffset, Failure> {
    let count = cluster.require(topic)?.partitions.len().max(1) as u32;
    let partition = partition.unwrap_or_else(|| match record.key.as_deref() {
        Some(key) => client::producer::for_key(key, count) as i32,
        None => (u32::from_le_bytes(security::random()) % count) as i32,
    });

    let mut batch = BatchBuilder::new();
    batch.append(now_ms(), record.key.as_deref(), record.value.as_deref(), &record.headers());
    let batch = batch.build();
    let request = produce_request(-1, Duration::from_secs(5), &[ProduceTo { topic, partition, batch: &batch }]);
    let response = client.broker(cluster.leader(topic, partition)?, &request).map_err(|error| {
        Failure::from(error).hint("the record may have been written: check before you send it again")
    })?;

    let row = Produced::all(&response.read()).pop();
    Ok((partition, row.ok_or_else(|| Failure::failed("the broker's response omits the record"))?.result?))
}
