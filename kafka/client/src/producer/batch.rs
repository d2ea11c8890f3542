//! A closed record batch and its delivery state. It can be rebuilt with another producer id, or split in two.

use super::accumulator::ProducerIdAndEpoch;
use super::send_error::SendError;
use protocol::batch::{BatchBuilder, BatchView, Header, Limits, Record};
use protocol::compress::Codec;
use std::time::Instant;

/// Identifies the Produce request that carries a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RequestId {
    pub(super) leader: i32,
    pub(super) correlation_id: i32,
}

/// The delivery state of a batch.
#[derive(Debug)]
pub(super) enum State {
    /// It waits to be sent.
    Queued,
    /// It was sent, and has no response yet.
    InFlight(RequestId),
    /// Its last attempt failed.
    Failed(SendError),
}

/// An encoded batch that has not been acknowledged.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    pub(super) records: i32,
    /// When its first record was appended.
    pub(super) created_at: Instant,
    /// The number of failed attempts.
    pub(super) attempts: u32,
    pub(super) state: State,
    /// An earlier sequence number will never be written, so this batch must wait for a new producer id and sequence.
    pub(super) needs_new_sequence: bool,
}

impl Batch {
    pub(super) fn new(bytes: Vec<u8>, records: i32, created_at: Instant) -> Self {
        Batch { bytes, records, created_at, attempts: 0, state: State::Queued, needs_new_sequence: false }
    }

    /// The record count as an unsigned number.
    pub(super) fn count(&self) -> u64 {
        u64::try_from(self.records).unwrap_or(0)
    }

    /// Identifies the batch's first record by its key or value, as a suffix for an error message.
    pub(super) fn describe_first_record(&self) -> String {
        const SHOWN: usize = 40;
        let Ok((view, _)) = BatchView::parse(&self.bytes) else { return String::new() };
        let Ok(records) = view.records(&Limits { decompressed_bytes_max: usize::MAX }) else { return String::new() };
        let Some(Ok(Record { key, value, .. })) = records.iter().next() else { return String::new() };
        let (name, bytes) = key.map_or(("value", value), |key| ("key", Some(key)));
        let bytes = bytes.unwrap_or_default();
        let (shown, more) = if bytes.len() > SHOWN { (&bytes[..SHOWN], "…") } else { (bytes, "") };
        format!("; its {name} is `{}{more}`", printable(shown))
    }

    /// Rebuilds the batch with another producer id and base sequence.
    pub(super) fn with_producer(self, id_and_epoch: ProducerIdAndEpoch, sequence: i32, codec: Codec) -> Self {
        let whole = 0..usize::MAX;
        let bytes = self.rebuilt(codec, whole).producer(id_and_epoch.id, id_and_epoch.epoch, sequence).build();
        Batch { bytes, needs_new_sequence: false, ..self }
    }

    /// Splits the records into two batches, which have no producer id yet.
    pub(super) fn split(self, codec: Codec) -> [Self; 2] {
        let middle = self.records / 2;
        let at = usize::try_from(middle).unwrap_or(0);
        let half = |range, records| Batch {
            attempts: self.attempts,
            ..Batch::new(self.rebuilt(codec, range).build(), records, self.created_at)
        };
        [half(0..at, middle), half(at..usize::MAX, self.records - middle)]
    }

    fn rebuilt(&self, codec: Codec, range: std::ops::Range<usize>) -> BatchBuilder {
        #[expect(clippy::expect_used, reason = "this module built the bytes")]
        let records = {
            let (view, _) = BatchView::parse(&self.bytes).expect("a batch of ours");
            view.records(&Limits { decompressed_bytes_max: usize::MAX }).expect("records of ours")
        };
        let mut builder = BatchBuilder::new().compression(codec, None);
        let wanted = records.iter().map_while(Result::ok).skip(range.start).take(range.len());
        wanted.for_each(|record| append(&mut builder, &record));
        builder
    }
}

fn append(builder: &mut BatchBuilder, record: &Record<'_>) {
    let headers: Vec<Header<'_>> = record.headers().collect();
    builder.append(record.timestamp, record.key, record.value, &headers);
}
/// Replaces control characters, so that a record cannot send escape sequences to a terminal.
fn printable(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace(char::is_control, "\u{fffd}")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_record_gives_a_terminal_no_commands() {
        assert_eq!(super::printable(b"caf\xc3\xa9 \x1b[31mred\x07\r"), "café \u{fffd}[31mred\u{fffd}\u{fffd}");
    }
}
