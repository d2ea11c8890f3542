//! The metadata log of format 1, as the first release wrote it. It is read once, to be converted, and then gets a [`fence`].
//!
//! Integers are big-endian. `text` is a 32-bit length and UTF-8 bytes, `brokers` is a 32-bit count and 32-bit broker
//! ids, and `id` is 16 bytes. A record is three bytes (1, the type, 0) followed by its fields:
//!
//! | Type | Name | Fields |
//! |---|---|---|
//! | 1 | ClusterId | `text`: 22 characters of URL-safe base64 |
//! | 2 | Topic | `text` name, `id` |
//! | 3 | Partition | Topic `id`, i32 partition, i32 leader or -1, i32 leader epoch, `brokers` replicas, `brokers` ISR. Adds the topic's next partition or updates one |
//! | 4 | RemoveTopic | `id`. Also removes its partitions and configuration. The id is kept until its directories are gone |
//! | 5 | Config | u8 resource type and its identifier (1 broker default: none; 2 broker: i32; 3 topic: `id`; 4 group: `text`; 5 client metrics: `text`), `text` key, u8 has-value flag, `text` value. Without the flag, the value is empty and the key is removed |
//! | 6 | ProducerIds | i64: lower ids are allocated or will never be used |
//!
//! A snapshot (`.rsnap`) is a sequence of these records, each with a 32-bit length prefix. It is used only if the log
//! below it is corrupt, since the log also records topic deletions.

use super::MetadataImage;
use super::batches::NO_TIMESTAMP;
use super::record::{self, Record};
use super::replay::ReplayError;
use crate::config::resource::ResourceType;
use protocol::batch::{BatchBuilder, BatchView, Limits, iter_batches};
use protocol::messages::PartitionRecord;
use protocol::metadata_record::Note;
use protocol::{DecodeError, Reader, Uuid};

/// First byte of every record.
const FORMAT: u8 = 1;
/// A record of format 2. Every release that writes format 1 rejects it as written by a newer version.
const FENCE: [u8; 3] = [2, 0, 0];

const CLUSTER_ID: u8 = 1;
const TOPIC: u8 = 2;
const PARTITION: u8 = 3;
const REMOVE_TOPIC: u8 = 4;
const CONFIG: u8 = 5;
const PRODUCER_IDS: u8 = 6;

/// The batch that terminates a format 1 log at `offset`, so that an older release refuses to start from the stale log.
pub fn fence(offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new().position(offset, 0);
    builder.append(NO_TIMESTAMP, None, Some(&FENCE), &[]);
    builder.build()
}

/// The image of a snapshot that covers the offsets below `end`.
pub fn restore(mut image: MetadataImage, end: i64, snapshot: &[u8]) -> Result<MetadataImage, ReplayError> {
    let mut r = Reader::new(snapshot);
    while r.remaining() > 0 {
        let value = r.bytes(false).map_err(|error| ReplayError::Record { offset: end, error })?;
        apply(&mut image, end, &value)?;
    }
    image.advance(end);
    Ok(image)
}

/// Applies the batches of a segment, stopping at the first incomplete batch or at the fence. The caller must check
/// whether that is the end of the log.
pub fn replay(image: &mut MetadataImage, segment: &[u8]) -> Result<(), ReplayError> {
    let counts = |batch: &BatchView<'_>| batch.check_crc().is_ok() && batch.bytes() != fence(batch.base_offset());
    for batch in iter_batches(segment).map_while(Result::ok) {
        let expected = image.end_offset();
        if batch.next_offset() <= expected {
            continue;
        }
        if !counts(&batch) {
            break;
        }
        if batch.base_offset() != expected {
            return Err(ReplayError::Gap { expected, got: batch.base_offset() });
        }
        let damaged = |error| ReplayError::Batch { offset: expected, error };
        for record in &batch.records(&Limits::default()).map_err(damaged)? {
            let record = record.map_err(damaged)?;
            apply(image, record.offset, record.value.unwrap_or_default())?;
        }
        image.advance(batch.next_offset());
    }
    Ok(())
}

fn apply(image: &mut MetadataImage, offset: i64, value: &[u8]) -> Result<(), ReplayError> {
    let record = decode(image, value).map_err(|error| ReplayError::Record { offset, error })?;
    let record = record.ok_or(ReplayError::Unknown { offset })?;
    image.apply(&record).map_err(|error| ReplayError::Apply { offset, error })
}

/// Decodes a format 1 record into its Kafka equivalent; `None` for a record that no release wrote.
fn decode(image: &MetadataImage, value: &[u8]) -> Result<Option<Record>, DecodeError> {
    let mut r = Reader::new(value);
    let &[FORMAT, record_type, 0] = r.take(3)? else { return Ok(None) };
    let record = match record_type {
        CLUSTER_ID => {
            let deleted_topics = image.deleted().iter().copied().collect();
            Record::Note(Note { cluster_id: text(&mut r)?, deleted_topics })
        }
        TOPIC => record::topic(&text(&mut r)?, r.uuid()?),
        PARTITION => Record::Partition(PartitionRecord {
            topic_id: r.uuid()?,
            partition_id: r.i32()?,
            leader: r.i32()?,
            leader_epoch: r.i32()?,
            replicas: brokers(&mut r)?,
            isr: brokers(&mut r)?,
            partition_epoch: 0,
            ..PartitionRecord::default()
        }),
        REMOVE_TOPIC => record::remove_topic(r.uuid()?),
        CONFIG => {
            let Some((kind, name)) = resource(image, &mut r)? else { return Ok(None) };
            let (key, is_set, value) = (text(&mut r)?, r.bool()?, text(&mut r)?);
            record::config(kind, &name, &key, is_set.then_some(&value))
        }
        PRODUCER_IDS => record::producer_ids(r.i64()?),
        _ => return Ok(None),
    };
    r.finish().map(|()| Some(record))
}

fn resource(image: &MetadataImage, r: &mut Reader<'_>) -> Result<Option<(ResourceType, String)>, DecodeError> {
    let topic = |id: Uuid| image.topic_by_id(id).map(|topic| (ResourceType::Topic, topic.name.to_string()));
    Ok(match r.i8()? {
        1 => Some((ResourceType::Broker, String::new())),
        2 => Some((ResourceType::Broker, r.i32()?.to_string())),
        3 => topic(r.uuid()?),
        4 => Some((ResourceType::Group, text(r)?)),
        5 => Some((ResourceType::ClientMetrics, text(r)?)),
        _ => None,
    })
}

fn text(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    let at = r.position();
    String::from_utf8(r.bytes(false)?.into_owned()).map_err(|_| DecodeError::Utf8 { at })
}

fn brokers(r: &mut Reader<'_>) -> Result<Vec<i32>, DecodeError> {
    (0..r.i32()?).map(|_| r.i32()).collect()
}
