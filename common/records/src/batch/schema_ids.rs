//! The deep validation of a produced batch, which in the same pass reads the schema id of each key and value.
//!
//! In Confluent's wire format, an id is the byte 0 and a big-endian `i32`, or the byte 1 and a GUID. It is the value of a header, or
//! else the prefix of the key or value.

use std::io::BufRead;

use crate::compress::{Chunks, Codec, Decoder};

use super::check::{OFFSET_REASON, TRAILING_REASON};
use super::fields::{self, Fields, Flaw};
use super::produce::check_record;
use super::quick;
use super::varint::{Cursor, Stop};
use super::{BatchError, BatchView, Depth, NO_TIMESTAMP, ProduceRules, Validated, validate_produce};

const KEY_HEADER: &[u8] = b"__key_schema_id";
const VALUE_HEADER: &[u8] = b"__value_schema_id";

/// The [`digest`]s that are not ids. A GUID does not fit in one.
const NULL: u64 = 1 << 32;
const MISSING: u64 = NULL + 1;
const NO_DIGEST: u64 = NULL + 2;

/// A schema's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaRef {
    /// A number.
    Id(i32),
    /// A GUID.
    Guid([u8; 16]),
}

/// What a key or value says about its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamedSchema {
    /// It is null.
    Null,
    /// It has no well-formed id.
    Missing,
    /// It names this schema.
    Schema(SchemaRef),
}

/// The schemas of a record's key and value, in this order.
pub type RecordSchemas = [NamedSchema; 2];

/// Like a deep [`validate_produce`], whatever `rules.depth` says. Calls `visit` with the index and the schemas of each record.
///
/// `visit` returns whether it accepts them. It may then be skipped for the next records that name the same schemas.
pub fn validate_produce_with_schemas<'a>(
    bytes: &'a [u8],
    rules: &ProduceRules,
    visit: impl FnMut(i32, RecordSchemas) -> bool,
) -> Result<Validated<'a>, BatchError> {
    let of_header = ProduceRules { depth: Depth::Shallow, timestamp_window: None, ..*rules };
    let batch = validate_produce(bytes, &of_header)?.batch;
    let max_timestamp = match batch.codec() {
        Codec::None => walk_plain(&batch, rules, visit)?,
        codec => {
            let decoder = Decoder::for_consumers(codec, batch.body(), rules.limits.decompressed_bytes_max)?;
            walk(&batch, Chunks::new(decoder), rules, visit)?
        }
    };
    Ok(Validated { batch, max_timestamp })
}

/// Validates every record and returns the largest timestamp.
fn walk(
    batch: &BatchView<'_>,
    source: impl BufRead,
    rules: &ProduceRules,
    mut visit: impl FnMut(i32, RecordSchemas) -> bool,
) -> Result<i64, BatchError> {
    let (codec, count) = (batch.codec(), batch.record_count());
    let (mut cursor, mut max_timestamp) = (Cursor::new(source), NO_TIMESTAMP);
    for index in 0..count {
        let fields = record(&mut cursor).map_err(|flaw| flaw.at(index, codec))?;
        max_timestamp = max_timestamp.max(checked_timestamp(batch.base_timestamp(), index, &fields, rules)?);
        visit(index, schemas_of(&fields));
    }

    match cursor.at_end().map_err(Flaw::from) {
        Ok(true) => Ok(max_timestamp),
        Ok(false) => Err(BatchError::Record { index: count, reason: TRAILING_REASON }),
        Err(flaw) => Err(flaw.at(count, codec)),
    }
}

/// The same for uncompressed records. Those without headers that repeat the last accepted ids need only the fast parser.
fn walk_plain(
    batch: &BatchView<'_>,
    rules: &ProduceRules,
    mut visit: impl FnMut(i32, RecordSchemas) -> bool,
) -> Result<i64, BatchError> {
    let mut at = Position { rest: batch.body(), index: 0, max_timestamp: NO_TIMESTAMP };
    let mut accepted = None;
    while at.index < batch.record_count() {
        let mut cursor = Cursor::new(at.rest);
        let fields = record(&mut cursor).map_err(|flaw| flaw.at(at.index, Codec::None))?;
        let timestamp = checked_timestamp(batch.base_timestamp(), at.index, &fields, rules)?;
        if visit(at.index, schemas_of(&fields)) {
            let digests = quick::record_with(at.rest, digest).map(|(fields, _)| digests_of(&fields));
            accepted = digests.filter(|digests| !digests.contains(&NO_DIGEST)).or(accepted);
        }

        at = Position { rest: cursor.rest(), index: at.index + 1, max_timestamp: at.max_timestamp.max(timestamp) };
        if let Some(accepted) = accepted {
            at = skip_repeats(batch, rules, accepted, at);
        }
    }

    if !at.rest.is_empty() {
        return Err(BatchError::Record { index: at.index, reason: TRAILING_REASON });
    }
    Ok(at.max_timestamp)
}

/// How far the records of an uncompressed batch have been validated.
struct Position<'a> {
    rest: &'a [u8],
    index: i32,
    max_timestamp: i64,
}

/// Advances over valid records with the `accepted` digests. It stops before any other record, whose error the caller reports.
fn skip_repeats<'a>(batch: &BatchView<'_>, rules: &ProduceRules, accepted: [u64; 2], at: Position<'a>) -> Position<'a> {
    let Position { mut rest, mut index, mut max_timestamp } = at;
    let (base_timestamp, count, [key, value]) = (batch.base_timestamp(), batch.record_count(), accepted);
    while index < count {
        let Some((fields, len)) = quick::record_with(rest, digest) else { break };
        if fields.key.unwrap_or(NULL) != key || fields.value.unwrap_or(NULL) != value {
            break;
        }
        let Ok(timestamp) = checked_timestamp(base_timestamp, index, &fields, rules) else { break };
        (rest, index, max_timestamp) = (&rest[len..], index + 1, max_timestamp.max(timestamp));
    }
    Position { rest, index, max_timestamp }
}

fn digests_of(fields: &Fields<u64>) -> [u64; 2] {
    [fields.key.unwrap_or(NULL), fields.value.unwrap_or(NULL)]
}

/// What a key or value names, in one word: its numeric id, or one of the constants above.
#[inline(always)]
fn digest(field: &[u8]) -> u64 {
    match *field {
        [0, a, b, c, d, ..] => u64::from(u32::from_ne_bytes([a, b, c, d])),
        [1, ..] => NO_DIGEST,
        _ => MISSING,
    }
}

/// Validates a parsed record, and returns its timestamp.
#[inline(always)]
fn checked_timestamp<T>(base: i64, index: i32, fields: &Fields<T>, rules: &ProduceRules) -> Result<i64, BatchError> {
    if fields.offset_delta != index {
        return Err(BatchError::Record { index, reason: OFFSET_REASON });
    }
    let timestamp = base.wrapping_add(fields.timestamp_delta);
    check_record(index, fields, timestamp, rules)?;
    Ok(timestamp)
}

fn schemas_of(fields: &Fields<NamedSchema>) -> RecordSchemas {
    [fields.key.unwrap_or(NamedSchema::Null), fields.value.unwrap_or(NamedSchema::Null)]
}

/// Reads one record. As in Confluent's deserializers, the last header of a name counts, and a null one means the prefix.
fn record<R: BufRead>(cursor: &mut Cursor<R>) -> Result<Fields<NamedSchema>, Flaw> {
    let mut fields = fields::open(cursor, read_id)?;
    let (key_prefix, value_prefix) = (fields.key, fields.value);
    for _ in 0..fields.header_count {
        let name_len = fields::key_len(cursor)?;
        let mut buffer = [0; VALUE_HEADER.len()];
        let name = read_name(cursor, name_len, &mut buffer)?;
        let in_header = fields::nullable_len(cursor)?.map(|len| read_id(cursor, len)).transpose()?;
        if name == KEY_HEADER {
            fields.key = key_prefix.map(|prefix| in_header.unwrap_or(prefix));
        } else if name == VALUE_HEADER {
            fields.value = value_prefix.map(|prefix| in_header.unwrap_or(prefix));
        }
    }
    fields::close(cursor, 0)?;
    Ok(fields)
}

/// Consumes a header's name. Returns it if its length is that of an id header, and otherwise nothing.
fn read_name<'b, R: BufRead>(cursor: &mut Cursor<R>, len: u32, buffer: &'b mut [u8]) -> Result<&'b [u8], Stop> {
    if ![KEY_HEADER.len(), VALUE_HEADER.len()].contains(&(len as usize)) {
        cursor.skip(u64::from(len))?;
        return Ok(&[]);
    }
    let name = &mut buffer[..len as usize];
    fill(cursor, name)?;
    Ok(name)
}

/// Consumes `len` bytes, and returns the id that they start with.
#[inline]
fn read_id<R: BufRead>(cursor: &mut Cursor<R>, len: u32) -> Result<NamedSchema, Stop> {
    if len == 0 {
        return Ok(NamedSchema::Missing);
    }
    let (named, read) = match cursor.byte()? {
        0 if len >= 5 => {
            let mut id = [0; 4];
            fill(cursor, &mut id)?;
            (NamedSchema::Schema(SchemaRef::Id(i32::from_be_bytes(id))), 5)
        }
        1 if len >= 17 => {
            let mut guid = [0; 16];
            fill(cursor, &mut guid)?;
            (NamedSchema::Schema(SchemaRef::Guid(guid)), 17)
        }
        _ => (NamedSchema::Missing, 1),
    };
    cursor.skip(u64::from(len - read))?;
    Ok(named)
}

#[inline]
fn fill<R: BufRead>(cursor: &mut Cursor<R>, buffer: &mut [u8]) -> Result<(), Stop> {
    for byte in buffer {
        *byte = cursor.byte()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, Header};

    #[test]
    fn only_a_record_that_repeats_accepted_ids_is_not_visited() {
        let (good, bad, guid) = ([0, 0, 0, 0, 7, b'x'], [0, 0, 0, 0, 8], [1; 17]);
        let overriding = [Header { key: VALUE_HEADER, value: Some(&bad) }];
        let mut builder = BatchBuilder::new();
        for (value, headers) in [
            (&good[..], &[][..]),
            (&good[..5], &[]),
            (&bad, &[]),
            (&bad, &[]),
            (&good, &overriding),
            (&good[..4], &[]),
            (&guid, &[]),
            (&guid, &[]),
            (&good, &[]),
        ] {
            builder.append(0, Some(b"key"), Some(value), headers);
        }

        let mut visited = Vec::new();
        let visit = |index: i32, [_, value]: RecordSchemas| {
            visited.push(index);
            matches!(value, NamedSchema::Schema(SchemaRef::Id(7) | SchemaRef::Guid(_)))
        };
        validate_produce_with_schemas(&builder.build(), &ProduceRules::new(1 << 20, Depth::Deep), visit).unwrap();
        assert_eq!(visited, [0, 2, 3, 4, 5, 6, 7]);
    }
}
