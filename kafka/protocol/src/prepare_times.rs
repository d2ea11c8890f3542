//! Ringlog's tagged field of WriteTxnMarkers: the time of each marker's PrepareCommit or PrepareAbort record.
//!
//! A commit marker takes that time as its timestamp. Under transaction protocol 1 nothing else ties it to its record in
//! `__transaction_state`, which a region failover needs. Kafka and older releases skip the field.
//!
//! ```text
//! milliseconds i64 × markers
//! ```

use crate::internal::tags::PREPARE_TIMES;
use crate::messages::WriteTxnMarkersRequest;
use crate::writer::Sink;
use crate::{DecodeError, EncodeError, Reader, Writer};

const FLEXIBLE_SINCE: i16 = 1;

/// Appends the request with one time for each marker.
pub fn encode(
    request: &WriteTxnMarkersRequest<'_>,
    times: &[i64],
    writer: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    if version < FLEXIBLE_SINCE {
        return request.encode(writer, version);
    }
    writer.put(&before_tags(request, version)?);
    [1, PREPARE_TIMES, size_of_val(times) as u32].into_iter().for_each(|number| writer.varint(number));
    times.iter().for_each(|ms| writer.i64(*ms));
    Ok(())
}

/// The request, and its times if it has any.
pub fn decode<'a>(
    reader: &mut Reader<'a>,
    version: i16,
) -> Result<(WriteTxnMarkersRequest<'a>, Vec<i64>), DecodeError> {
    let body = reader.take(reader.remaining())?;
    let request = WriteTxnMarkersRequest::decode(&mut Reader::new(body), version)?;
    let (mut again, mut times) = (Reader::new(body), Vec::new());
    // Another sender's tagged fields can shift the position, so a failure here does not reject the request.
    let is_read = version >= FLEXIBLE_SINCE
        && before_tags(&request, version).is_ok_and(|bytes| again.take(bytes.len()).is_ok_and(|it| *it == bytes))
        && again
            .tags(|field, tag| {
                while tag == PREPARE_TIMES && field.remaining() > 0 {
                    times.push(field.i64()?);
                }
                Ok(tag == PREPARE_TIMES)
            })
            .is_ok();
    Ok((request, if is_read { times } else { Vec::new() }))
}

/// The encoded request without its last byte, the count of tagged fields.
fn before_tags(request: &WriteTxnMarkersRequest<'_>, version: i16) -> Result<Vec<u8>, EncodeError> {
    let mut writer = Writer::new();
    request.encode(&mut writer, version)?;
    let mut bytes = writer.into_bytes().unwrap_or_default();
    bytes.pop();
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_are_optional_for_both_sides() {
        let request = WriteTxnMarkersRequest { markers: vec![Default::default(); 2] };
        let (mut with, mut without) = (Writer::new(), Writer::new());
        encode(&request, &[5, 7], &mut with, 2).unwrap();
        request.encode(&mut without, 2).unwrap();

        assert_eq!(decode(&mut Reader::new(with.as_bytes()), 2), Ok((request.clone(), vec![5, 7])));
        assert_eq!(decode(&mut Reader::new(without.as_bytes()), 2), Ok((request.clone(), vec![])));
        let mut reader = Reader::new(with.as_bytes());
        assert_eq!((WriteTxnMarkersRequest::decode(&mut reader, 2), reader.remaining()), (Ok(request), 0));
    }
}
