//! Converts segments with messages of format 0 and 1, which Kafka wrote before 0.11 and still reads.
//!
//! They are rewritten once, as batches of format 2 with the same offsets, so that the rest of the engine handles only
//! one format and Kafka can still read them. The new file replaces the old one by compaction's swap, which is safe
//! against a crash at any step.

use super::compact::output::Output;
use super::compact::pass::CleanError;
use super::compact::swap;
use super::compact::throttle::Throttle;
use crate::log::disk::names;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::scheduler::DiskScheduler;
use crate::log::format::scan::{Parsed, parse_batch, read_at};
use crate::log::limits::{BLOCK_BYTES, READ_BYTES, SEGMENT_BYTES_MAX};
use crate::shard::{Io, Semaphore};
use records::batch::layout::HEADER_LEN;
use records::batch::message_set::{Upgrade, front_of_stored};
use records::batch::{Limits, for_consumers};
use std::cell::Cell;
use std::io;
use std::path::Path;
use std::rc::Rc;

/// Why a segment cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unconverted {
    /// The byte position of the invalid data.
    pub(crate) position: u64,
    /// What is wrong there.
    pub(crate) reason: String,
}

/// Turns the messages and batches of a segment, in any format, into batches of format 2.
struct Conversion {
    position: u64,
    len: u64,
    upgrade: Upgrade,
    /// Invalid data after the last whole batch is a torn tail, and is dropped.
    may_be_torn: bool,
    /// Also recompress the batches that Kafka's consumers cannot read.
    for_kafka: bool,
}

/// The progress of a conversion.
enum Step {
    /// It needs at least this many bytes from its position on.
    More(usize),
    Done,
}

impl Conversion {
    /// Converts `bytes`, which start at the current position, and passes each resulting batch to `put`.
    fn convert_next(&mut self, mut bytes: &[u8], put: &mut dyn FnMut(&[u8])) -> Result<Step, String> {
        loop {
            let remaining = self.len - self.position;
            if (bytes.len() as u64) < remaining.min(HEADER_LEN as u64) {
                return Ok(Step::More(HEADER_LEN));
            }
            let next = self.upgrade.next_offset();
            let step = if let Some(front) = front_of_stored(bytes).filter(|front| front.offset >= next) {
                if front.size_bytes as u64 > remaining {
                    return self.end("the file ends inside a message");
                }
                let Some(message) = bytes.get(..front.size_bytes) else { return Ok(Step::More(front.size_bytes)) };
                self.upgrade.take(message, put).map_err(|error| error.to_string())?;
                front.size_bytes
            } else {
                match parse_batch(bytes, remaining, next, true) {
                    Parsed::Partial(needed) => return Ok(Step::More(needed)),
                    Parsed::Bad(_) if remaining == 0 => return Ok(Step::Done),
                    Parsed::Bad(stop) => return self.end(&stop.to_string()),
                    Parsed::Batch(view) => {
                        self.upgrade.finish(put);
                        let packed = self.for_kafka.then(|| for_consumers(&view, &Limits::default()).ok()).flatten();
                        put(packed.flatten().as_deref().unwrap_or(view.bytes()));
                        self.upgrade.pass(view.next_offset());
                        view.size_bytes()
                    }
                }
            };
            self.position += step as u64;
            bytes = &bytes[step..];
        }
    }

    fn end(&self, reason: &str) -> Result<Step, String> {
        if self.may_be_torn { Ok(Step::Done) } else { Err(reason.to_owned()) }
    }
}

/// Converts a whole segment, and writes the batches to `out`, if there is one.
async fn convert(
    io: &Io,
    file: &OpenFile,
    base: i64,
    may_be_torn: bool,
    for_kafka: bool,
    out: &mut Option<(Output, Throttle)>,
) -> io::Result<Option<Unconverted>> {
    let mut conversion = Conversion { position: 0, len: file.len, upgrade: Upgrade::new(base), may_be_torn, for_kafka };
    let mut wanted = READ_BYTES;
    loop {
        let at = conversion.position - conversion.position % BLOCK_BYTES;
        let skip = (conversion.position - at) as usize;
        let len = (skip + wanted).next_multiple_of(BLOCK_BYTES as usize);
        let buf = read_at(file, at, len).await?;
        let mut put = |batch: &[u8]| out.iter_mut().for_each(|(out, _)| out.append(batch));
        let step = conversion.convert_next(buf.as_slice().get(skip..).unwrap_or_default(), &mut put);
        if let Ok(Step::Done) = step {
            conversion.upgrade.finish(&mut put);
        }
        if let Some((out, throttle)) = out {
            out.flush(io, throttle).await.map_err(into_io)?;
        }
        match step {
            Ok(Step::More(needed)) => wanted = needed.max(READ_BYTES),
            Ok(Step::Done) => return Ok(None),
            Err(reason) => return Ok(Some(Unconverted { position: conversion.position, reason })),
        }
        io.yield_now().await;
    }
}

/// Checks whether a segment can be converted, without changing it.
pub(crate) async fn check(io: &Io, file: &OpenFile, base: i64) -> io::Result<Option<Unconverted>> {
    convert(io, file, base, false, false, &mut None).await
}

/// Rewrites the segment at `base` in format 2, and returns its new size. A segment with invalid data is left unchanged.
///
/// `may_be_torn` allows a partial batch at its end, as after a crash. `for_kafka` also recompresses the batches that
/// Kafka's consumers cannot read.
pub(crate) async fn replace(
    io: &Io,
    dir: &Path,
    base: i64,
    may_be_torn: bool,
    for_kafka: bool,
    interval_bytes: u32,
) -> io::Result<Result<u64, Unconverted>> {
    let path = names::segment(dir, base);
    let file = OpenFile::open(io, &path, read_mode(io)).await?;
    let cleaned = names::cleaned(dir, base);
    // The shard serves no clients yet, so the conversion is not throttled.
    let (pace, never_set) = (Rc::new(Cell::new(u64::MAX)), Rc::new(Cell::new(false)));
    let throttle =
        Throttle::new(io, Semaphore::new(io, 1), DiskScheduler::default(), pace, Rc::clone(&never_set), never_set);
    let out = Output::create(io, cleaned.clone(), base, interval_bytes).await.map_err(into_io)?;
    let mut out = Some((out, throttle));
    let unconverted = convert(io, &file, base, may_be_torn, for_kafka, &mut out).await;
    let Some((out, mut throttle)) = out else { unreachable!("it was just put there") };
    let too_large = (out.bytes() > SEGMENT_BYTES_MAX).then(|| Unconverted {
        position: file.len,
        reason: format!("in format 2 it would be {} bytes, at most {SEGMENT_BYTES_MAX} fit a segment", out.bytes()),
    });
    let written = match unconverted {
        Ok(unconverted) => match unconverted.or(too_large) {
            None => out.finish(io, &mut throttle).await.map(|index| Ok(index.bytes)).map_err(into_io),
            Some(unconverted) => Ok(Err(unconverted)),
        },
        Err(error) => Err(error),
    };
    let Ok(Ok(bytes)) = written else {
        crate::log::disk::file_ops::unlink(io, &cleaned).await?;
        return written;
    };
    swap::commit(io, dir, base).await?;
    swap::finish(io, dir, base, &[]).await?;
    Ok(Ok(bytes))
}

fn into_io(error: CleanError) -> io::Error {
    match error {
        CleanError::Io { error, .. } => error,
        other => io::Error::other(other.to_string()),
    }
}
