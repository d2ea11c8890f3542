//! Prints Kafka's offset index, time index, transaction index and producer snapshots. Ringlog uses none of these files;
//! they exist only in directories that Kafka wrote.

use super::DumpLogArgs;
use super::findings::{Findings, Kind};
use protocol::batch::{BatchHeader, BatchView, HEADER_LEN, Limits};
use protocol::{DecodeError, Reader};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Bytes of an entry of `.index`: relative offset and position.
const OFFSET_ENTRY: usize = 8;
/// Bytes of an entry of `.timeindex`: time and relative offset.
const TIME_ENTRY: usize = 12;
/// Bytes of an entry of `.txnindex`: a version and four numbers.
const TRANSACTION_ENTRY: usize = 34;

/// An index entry: a batch's last offset and its position.
#[derive(Clone, Copy, Debug)]
struct Entry {
    offset: i64,
    position: u64,
}

/// `.index`.
pub(super) fn offsets(
    args: &DumpLogArgs,
    path: &Path,
    base: i64,
    findings: &mut Findings,
    out: &mut impl Write,
) -> io::Result<Option<String>> {
    let bytes = fs::read(path)?;
    let entries = offset_entries(&bytes, base);
    if entries.is_empty() {
        writeln!(out, "{} is empty.", path.display())?;
        return Ok(None);
    }
    if args.index_sanity_check {
        let last = entries.last().map_or(base, |entry| entry.offset);
        let wrong = if bytes.len() % OFFSET_ENTRY != 0 {
            Some(uneven(bytes.len(), OFFSET_ENTRY))
        } else {
            (last < base).then(|| format!("the last offset is {last}, and the first one of the segment {base}"))
        };
        return sound_or(wrong, path, out);
    }
    let log = File::open(beside(path, "log")?)?;
    for entry in used(&entries, |entry| entry.offset == base) {
        let found = headers(&log, entry.position).next().map_or(-1, |(_, header)| header.last_offset());
        if found != entry.offset {
            findings.add(Kind::Mismatch, path, entry.offset, found);
        }
        if !args.verify_index_only {
            writeln!(out, "offset: {} position: {}", entry.offset, entry.position)?;
        }
    }
    Ok(None)
}

/// `.timeindex`.
pub(super) fn times(
    args: &DumpLogArgs,
    path: &Path,
    base: i64,
    findings: &mut Findings,
    out: &mut impl Write,
) -> io::Result<Option<String>> {
    let bytes = fs::read(path)?;
    let entry = |bytes: &[u8]| {
        let mut reader = Reader::new(bytes);
        Some((reader.i64().ok()?, base + i64::from(reader.i32().ok()?)))
    };
    let entries: Vec<(i64, i64)> = bytes.as_chunks::<TIME_ENTRY>().0.iter().filter_map(|it| entry(it)).collect();
    if args.index_sanity_check {
        let (first, last) = (entries.first().copied().unwrap_or_default(), entries.last().copied());
        let wrong = match last {
            _ if bytes.len() % TIME_ENTRY != 0 => Some(uneven(bytes.len(), TIME_ENTRY)),
            Some((time, _)) if time < first.0 => {
                Some(format!("the last time, {time}, is before the first, {}", first.0))
            }
            Some((_, offset)) if offset < base => {
                Some(format!("the last offset, {offset}, is below the segment's first"))
            }
            _ => None,
        };
        return sound_or(wrong, path, out);
    }
    let log = File::open(beside(path, "log")?)?;
    let index = offset_entries(&fs::read(beside(path, "index")?)?, base);
    let index = used(&index, |entry| entry.offset == base);
    let mut time_before = -1;
    for (time, offset) in used(&entries, |(_, offset)| *offset == base) {
        let position = index.iter().rfind(|entry| entry.offset <= *offset).map_or(0, |entry| entry.position);
        let batch = headers(&log, position).find(|(_, header)| header.last_offset() >= *offset);
        match batch {
            Some((position, header)) if header.last_offset() == *offset => {
                let latest = latest_time(&log, position, &header)?;
                if latest != *time {
                    findings.add(Kind::Time, path, *time, latest);
                }
                if time_before >= *time {
                    findings.add(Kind::TimeOrder, path, *time, time_before);
                }
            }
            other => findings.add(Kind::NotFound, path, *offset, other.map_or(-1, |(_, header)| header.last_offset())),
        }
        if !args.verify_index_only {
            writeln!(out, "timestamp: {time} offset: {offset}")?;
        }
        time_before = *time;
    }
    Ok(None)
}

/// `.txnindex`.
pub(super) fn transactions(path: &Path, out: &mut impl Write) -> io::Result<Option<String>> {
    let bytes = fs::read(path)?;
    for entry in bytes.as_chunks::<TRANSACTION_ENTRY>().0 {
        let mut reader = Reader::new(entry);
        let version = reader.i16().map_err(io::Error::other)?;
        let mut number = || reader.i64().map_err(io::Error::other);
        let (producer, first, last, stable) = (number()?, number()?, number()?, number()?);
        writeln!(
            out,
            "version: {version} producerId: {producer} firstOffset: {first} lastOffset: {last} lastStableOffset: {stable}"
        )?;
    }
    Ok((bytes.len() % TRANSACTION_ENTRY != 0).then(|| uneven(bytes.len(), TRANSACTION_ENTRY)))
}

/// `.snapshot`.
pub(super) fn producers(path: &Path, out: &mut impl Write) -> io::Result<Option<String>> {
    let bytes = fs::read(path)?;
    /// The position at which the checksummed bytes start.
    const SUMMED: usize = 6;
    let stored = bytes.get(2..SUMMED).and_then(|sum| sum.try_into().ok()).map(u32::from_be_bytes);
    if stored != Some(protocol::crc::crc32c(bytes.get(SUMMED..).unwrap_or_default())) {
        return Ok(Some("the checksum of the snapshot does not match".to_owned()));
    }
    match producer_lines(&bytes[SUMMED..]) {
        Ok(lines) => out.write_all(lines.as_bytes()).map(|()| None),
        Err(error) => Ok(Some(error.to_string())),
    }
}

fn producer_lines(bytes: &[u8]) -> Result<String, DecodeError> {
    let mut reader = Reader::new(bytes);
    let mut lines = String::new();
    for _ in 0..reader.i32()? {
        let (id, epoch, last_sequence) = (reader.i64()?, reader.i16()?, reader.i32()?);
        let (last_offset, delta, time) = (reader.i64()?, reader.i32()?, reader.i64()?);
        let (coordinator, open) = (reader.i32()?, reader.i64()?);
        lines += &format!(
            "producerId: {id} producerEpoch: {epoch} coordinatorEpoch: {coordinator} currentTxnFirstOffset: {} lastTimestamp: {time}",
            if open < 0 { "OptionalLong.empty".to_owned() } else { format!("OptionalLong[{open}]") },
        );
        // A producer that has only a transaction marker has no batch metadata.
        if last_offset >= 0 {
            let first_sequence = last_sequence.wrapping_sub(delta) & i32::MAX;
            lines += &format!(
                " firstSequence: {first_sequence} lastSequence: {last_sequence} lastOffset: {last_offset} offsetDelta: {delta} timestamp: {time}"
            );
        }
        lines.push('\n');
    }
    reader.finish()?;
    Ok(lines)
}

/// The same segment's file with this extension, against which an index is verified.
fn beside(path: &Path, kind: &str) -> io::Result<PathBuf> {
    let other = path.with_extension(kind);
    match other.try_exists()? {
        true => Ok(other),
        false => Err(io::Error::other(format!("{} is missing, so the index cannot be verified", other.display()))),
    }
}

fn offset_entries(bytes: &[u8], base: i64) -> Vec<Entry> {
    let entry = |bytes: &[u8]| {
        let mut reader = Reader::new(bytes);
        let offset = base + i64::from(reader.i32().ok()?);
        Some(Entry { offset, position: u64::try_from(reader.i32().ok()?).ok()? })
    };
    bytes.as_chunks::<OFFSET_ENTRY>().0.iter().filter_map(|it| entry(it)).collect()
}

/// Strips the space that Kafka preallocates after the last entry. It is zero-filled, so it decodes as the base offset.
fn used<T>(entries: &[T], is_first: impl Fn(&T) -> bool) -> &[T] {
    let end = entries.iter().skip(1).position(is_first).map_or(entries.len(), |at| at + 1);
    &entries[..end]
}

fn uneven(len: usize, entry: usize) -> String {
    format!("its {len} bytes are not a multiple of the entry size, {entry}")
}

fn sound_or(wrong: Option<String>, path: &Path, out: &mut impl Write) -> io::Result<Option<String>> {
    if wrong.is_none() {
        writeln!(out, "{} passed sanity check.", path.display())?;
    }
    Ok(wrong)
}

/// The batches of a segment from `position` on: where each begins, and its header.
fn headers(log: &File, mut position: u64) -> impl Iterator<Item = (u64, BatchHeader)> {
    std::iter::from_fn(move || {
        let mut bytes = [0; HEADER_LEN];
        log.read_exact_at(&mut bytes, position).ok()?;
        let header = BatchHeader::decode(&bytes);
        let begin = position;
        position += header.size_bytes()? as u64;
        Some((begin, header))
    })
}

/// The maximum timestamp of a batch's records.
fn latest_time(log: &File, position: u64, header: &BatchHeader) -> io::Result<i64> {
    let left = log.metadata()?.len().saturating_sub(position);
    let size = header.size_bytes().filter(|size| *size as u64 <= left).unwrap_or(HEADER_LEN);
    let mut bytes = vec![0; size];
    log.read_exact_at(&mut bytes, position)?;
    let Ok((batch, _)) = BatchView::parse(&bytes) else { return Ok(header.max_timestamp) };
    let Ok(records) = batch.records(&Limits::default()) else { return Ok(header.max_timestamp) };
    Ok(records.iter().map_while(Result::ok).map(|record| record.timestamp).max().unwrap_or(-1))
}
