//! Batches and records of a segment, or of a snapshot of Kafka's metadata.

use super::findings::{Findings, Kind};
use super::{DumpLogArgs, json};
use protocol::batch::layout::HEADER_LEN;
use protocol::batch::message_set::front_of_stored;
use protocol::batch::{BatchView, ControlRecord, EndTxnMarker, Limits, Record, TimestampType};
use protocol::messages::shapes::QUORUM_RECORDS;
use std::fmt::{Display, Write as _};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

/// The read size in bytes.
const WINDOW: usize = 1 << 20;

/// Returns Kafka's heading for a metadata snapshot whose file stem is `OFFSET-EPOCH` or `bootstrap`.
pub(super) fn snapshot_title(stem: &str) -> Option<String> {
    if stem == "bootstrap" {
        return Some("KRaft bootstrap snapshot".to_owned());
    }
    let (offset, epoch) = stem.split_once('-')?;
    let (offset, epoch) = (offset.parse::<i64>().ok()?, epoch.parse::<i32>().ok()?);
    Some(format!("Snapshot end offset: {offset}, epoch: {epoch}"))
}

/// Prints all batches. Returns a description of the file's corruption, if any.
pub(super) fn show(
    args: &DumpLogArgs,
    path: &Path,
    findings: &mut Findings,
    out: &mut impl Write,
) -> io::Result<Option<String>> {
    let segment = File::open(path)?;
    let (mut window, mut position, mut left) = (Vec::new(), 0_u64, args.max_bytes.unwrap_or(u64::MAX));
    let mut printer = Printer { args, path, findings, offset_before: -1, bad: None, out };
    // The number of bytes after the last batch, and whether they are all zero.
    let (mut behind, mut is_clear) = (0, true);
    loop {
        let taken = if behind == 0 { printer.batches(&window, position)? } else { 0 };
        window.drain(..taken);
        position += taken as u64;
        let is_zeros = window.iter().all(|byte| *byte == 0);
        // No batch starts with this many zeros. Count them instead of buffering them: there may be a gigabyte.
        if behind > 0 || (is_zeros && window.len() > HEADER_LEN) {
            behind += window.len() as u64;
            is_clear &= is_zeros;
            window.clear();
        }
        let wanted = window.len().max(WINDOW) as u64;
        let read = Read::take(&segment, wanted.min(left)).read_to_end(&mut window)? as u64;
        left -= read;
        if read == 0 {
            break;
        }
    }
    if printer.bad.is_some() {
        return Ok(printer.bad);
    }
    if front_of_stored(&window).is_some() {
        eprintln!("notice: messages of a Kafka before 0.11 follow, as `ringlog dump-log` shows them");
        return crate::one(path, out);
    }
    // Preallocated space is not corruption.
    is_clear &= window.iter().all(|byte| *byte == 0);
    if args.max_bytes.is_some() || is_clear {
        return Ok(None);
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    writeln!(out, "Found {} invalid bytes at the end of {name}", behind + window.len() as u64)?;
    Ok(Some(format!("first bad byte at {position}; `ringlog dump-log` says what is wrong there")))
}

struct Printer<'a, W> {
    args: &'a DumpLogArgs,
    path: &'a Path,
    findings: &'a mut Findings,
    /// The offset of the previous record.
    offset_before: i64,
    /// A description of the first corrupt batch.
    bad: Option<String>,
    out: &'a mut W,
}

impl<W: Write> Printer<'_, W> {
    /// Prints the complete batches at the start of `bytes`. Returns their total size.
    fn batches(&mut self, bytes: &[u8], begin: u64) -> io::Result<usize> {
        let mut rest = bytes;
        while let Ok((batch, behind)) = BatchView::parse(rest) {
            let position = begin + (bytes.len() - rest.len()) as u64;
            if batch.check_crc().is_err() {
                self.bad.get_or_insert_with(|| format!("the checksum of the batch at {position} does not match"));
            }
            self.batch(&batch, position)?;
            rest = behind;
        }
        Ok(bytes.len() - rest.len())
    }

    fn batch(&mut self, batch: &BatchView<'_>, position: u64) -> io::Result<()> {
        let horizon =
            batch.delete_horizon_ms().map_or("OptionalLong.empty".to_owned(), |ms| format!("OptionalLong[{ms}]"));
        writeln!(
            self.out,
            "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
             partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {horizon} position: {position} {}: {} \
             size: {} magic: 2 compresscodec: {} crc: {} isvalid: {}",
            batch.base_offset(),
            batch.last_offset(),
            batch.record_count(),
            batch.base_sequence(),
            batch.last_sequence(),
            batch.producer_id(),
            batch.producer_epoch(),
            batch.leader_epoch(),
            batch.is_transactional(),
            batch.is_control(),
            time_name(batch),
            batch.max_timestamp(),
            batch.size_bytes(),
            batch.codec().name(),
            batch.crc(),
            batch.check_crc().is_ok(),
        )?;
        if !self.args.deep_iteration && !self.args.prints_data() {
            return Ok(());
        }
        let records = match batch.records(&Limits::default()) {
            Ok(records) => records,
            Err(error) => return self.unreadable(position, error),
        };
        for record in records.iter() {
            match record {
                Ok(record) => self.record(batch, &record)?,
                Err(error) => return self.unreadable(position, error),
            }
        }
        Ok(())
    }

    fn unreadable(&mut self, position: u64, error: impl Display) -> io::Result<()> {
        self.bad.get_or_insert_with(|| format!("the records of the batch at {position} cannot be read"));
        writeln!(self.out, "| {error}")
    }

    fn record(&mut self, batch: &BatchView<'_>, record: &Record<'_>) -> io::Result<()> {
        if record.offset != self.offset_before.wrapping_add(1) {
            self.findings.add(Kind::Gap, self.path, self.offset_before, record.offset);
        }
        self.offset_before = record.offset;
        let mut line = if self.args.skip_record_metadata { String::new() } else { metadata(batch, record) };
        if self.args.prints_data() && !batch.is_control() {
            let (key, payload) = self.args.decoder().parse(record);
            for (name, text) in [("key", key), ("payload", payload)] {
                if let Some(text) = text {
                    let begin = if line.is_empty() { "|" } else { "" };
                    let _ = write!(line, "{begin} {name}: {text}");
                }
            }
        }
        writeln!(self.out, "{line}")
    }
}

/// Formats a record's metadata: everything except its key and value.
fn metadata(batch: &BatchView<'_>, record: &Record<'_>) -> String {
    let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX));
    let keys: Vec<_> =
        record.headers().map(|header| cli::client::text::escaped(super::text::as_in_java(header.key))).collect();
    let behind = i32::try_from(record.offset - batch.base_offset()).unwrap_or(0);
    let sequence = if batch.base_sequence() < 0 { -1 } else { batch.base_sequence().wrapping_add(behind) & i32::MAX };
    format!(
        "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]{}",
        record.offset,
        time_name(batch),
        record.timestamp,
        size(record.key),
        size(record.value),
        keys.join(","),
        control(batch, record).unwrap_or_default()
    )
}

fn time_name(batch: &BatchView<'_>) -> &'static str {
    match batch.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

/// Formats a control record: a transaction marker or a KRaft control message.
fn control(batch: &BatchView<'_>, record: &Record<'_>) -> Option<String> {
    let kind = ControlRecord::decode_key(record.key.filter(|_| batch.is_control())?).ok()?;
    let value = record.value?;
    let ended = |how: &str| {
        let epoch = EndTxnMarker::decode(value).ok()?.coordinator_epoch;
        Some(format!(" endTxnMarker: {how} coordinatorEpoch: {epoch}"))
    };
    let message = |title: &str, name: &str| Some(format!(" {title} {}", json::embedded(QUORUM_RECORDS, name, value)?));
    match kind {
        ControlRecord::Abort => ended("ABORT"),
        ControlRecord::Commit => ended("COMMIT"),
        ControlRecord::LeaderChange => message("LeaderChange:", "LeaderChangeMessage"),
        ControlRecord::SnapshotHeader => message("SnapshotHeader", "SnapshotHeaderRecord"),
        ControlRecord::SnapshotFooter => message("SnapshotFooter", "SnapshotFooterRecord"),
        ControlRecord::KraftVersion => message("KRaftVersion", "KRaftVersionRecord"),
        ControlRecord::KraftVoters => message("KRaftVoters", "VotersRecord"),
        ControlRecord::Unknown(id) => Some(format!(" controlType: UNKNOWN({id})")),
    }
}
