//! Adds Ringlog's own tagged field to a Kafka message whose schema lacks it. Kafka and earlier releases skip the field.

use protocol::{DecodeError, Reader};

/// Above Kafka's tags in these messages, since tags must ascend.
const TAG: u32 = 7100;

/// Adds the field to an encoded body that has its count of tagged fields at byte `count_at`.
pub(crate) fn append(body: &mut Vec<u8>, count_at: usize, field: &[u8]) {
    append_as(TAG, body, count_at, field);
}

/// Like [`append`], with a tag that is higher than all in the body.
pub(crate) fn append_as(tag: u32, body: &mut Vec<u8>, count_at: usize, field: &[u8]) {
    assert!(body[count_at] < 0x7f, "the count has one byte");
    body[count_at] += 1;
    for mut number in [tag as usize, field.len()] {
        while number >= 0x80 {
            body.push(number as u8 | 0x80);
            number >>= 7;
        }
        body.push(number as u8);
    }
    body.extend(field);
}

/// The field in such a body, if it has one.
pub(crate) fn find<'a>(body: &mut Reader<'a>, count_at: usize) -> Result<Option<Reader<'a>>, DecodeError> {
    find_as(TAG, body, count_at)
}

/// Like [`find`], for another tag.
pub(crate) fn find_as<'a>(
    wanted: u32,
    body: &mut Reader<'a>,
    count_at: usize,
) -> Result<Option<Reader<'a>>, DecodeError> {
    body.take(count_at)?;
    for _ in 0..body.varint()? {
        let (tag, size) = (body.varint()?, body.varint()?);
        let field = body.take(size as usize)?;
        if tag == wanted {
            return Ok(Some(Reader::new(field)));
        }
    }
    Ok(None)
}
