//! Clients that Kafka 4.0 no longer supports (KIP-896), which produce and fetch message sets. The broker still stores
//! record batches, so old and new clients can read each other's records.

use crate::checks::{Checked, Log, ensure};
use protocol::batch::message_set::{DownRules, First, Magic, MessageSetError, UpRules, down, messages, up};
use protocol::batch::{Limits, iter_batches};

/// The newest version of Produce that carries message sets. It is the only one whose messages have timestamps.
pub(crate) const PRODUCE_MAX: i16 = 2;
/// The newest version of Fetch that returns message sets.
pub(crate) const FETCH_MAX: i16 = 3;
/// More than any batch here.
const BYTES_MAX: usize = 1 << 20;

/// The message set of a batch, for this version of Produce.
pub(crate) fn set_of(batch: &[u8], version: i16) -> Vec<u8> {
    let magic = if version < PRODUCE_MAX { Magic::V0 } else { Magic::V1 };
    let limits = Limits::for_batches_of(BYTES_MAX);
    let rules =
        DownRules { magic, from: 0, bytes_max: BYTES_MAX, first: First::Whole, room_bytes: 2 * BYTES_MAX, limits };
    #[expect(clippy::expect_used, reason = "the batch was just built, and is small")]
    down([batch], &rules).expect("a batch of ours has a message set").set
}

/// Checks the message set that a fetch from `next` returned, and returns the offset after it.
pub(crate) fn read(log: &mut Log, mut next: i64, set: &[u8]) -> Checked<i64> {
    let mut rest = set;
    for message in messages(set) {
        // The broker truncates the set at the client's size limit.
        if matches!(message, Err(MessageSetError::Truncated { .. })) {
            break;
        }
        let message = message?;
        let (bytes, behind) = rest.split_at(12 + u32::from_be_bytes(rest[8..12].try_into()?) as usize);
        rest = behind;

        // A compressed wrapper has the offset of its last message.
        ensure!(message.offset >= next, "repeated: {} has a message at {} after {next}", log.name, message.offset);
        if message.codec() == 0 {
            log.lacks(next..message.offset)?;
            log.has_record(message.offset, message.key, message.value)?;
        } else if !message.has_append_time() {
            // `up` accepts only what a producer may send, which excludes a wrapper with a log append time.
            read_wrapper(log, next, bytes, message.offset)?;
        }
        next = message.offset + 1;
    }
    Ok(next)
}

fn read_wrapper(log: &mut Log, from: i64, wrapper: &[u8], last: i64) -> Checked {
    let rules = UpRules {
        batch_bytes_max: BYTES_MAX,
        plain_bytes_max: BYTES_MAX,
        message_bytes_max: BYTES_MAX,
        codec: Some((protocol::compress::Codec::None, None)),
    };
    for batch in iter_batches(&up(wrapper, &rules)?) {
        let batch = batch?;
        let base = last - i64::from(batch.last_offset_delta());
        log.lacks(from..base)?;
        for record in batch.records(&Limits::default())?.iter() {
            let record = record?;
            log.has_record(base + record.offset, record.key, record.value)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchBuilder;
    use protocol::compress::Codec;

    #[test]
    fn a_batch_as_messages_has_the_same_records() {
        for codec in [Codec::None, Codec::Lz4] {
            for version in 0..=PRODUCE_MAX {
                let mut builder = BatchBuilder::new().compression(codec, None);
                builder.append(7, Some(b"key"), Some(b"value"), &[]);
                builder.append(8, Some(b"other"), Some(b"more"), &[]);
                let set = set_of(&builder.build(), version);
                let found: Vec<_> = messages(&set).map(|message| message.expect("a message")).collect();
                assert_eq!(found.len(), if codec == Codec::None { 2 } else { 1 });
                let magic = if version < 2 { Magic::V0 } else { Magic::V1 };
                assert!(found.iter().all(|message| message.magic == magic), "{found:?}");
            }
        }
    }
}
