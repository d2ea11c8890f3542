//! Segments with messages of format 0 and 1, which a Kafka before 0.11 wrote and today's still reads. They are written anew, once,
//! as batches of format 2 with the same offsets: so everything else here knows one format, and Kafka reads them as before. The new
//! file takes the place of the old one in the steps of compaction, which a crash at any moment leaves whole.

use super::compact::output::Output;
use super::compact::pass::CleanError;
use super::compact::swap;
use super::compact::throttle::Throttle;
use crate::log::disk::names;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::scheduler::DiskScheduler;
use crate::log::format::scan::{Parsed, parse_batch, read_at};
use crate::log::limits::{BLOCK_BYTES, READ_BYTES, SEGMENT_BYTES_MAX};
use crate::shard::{Class, Io};
use records::batch::layout::HEADER_LEN;
use records::batch::message_set::{Upgrade, front_of_stored};
use records::batch::{Limits, for_consumers};
use std::cell::Cell;
use std::io;
use std::path::Path;
use std::rc::Rc;

/// Why a segment stays as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unconverted {
    /// Where it cannot be read, in bytes.
    pub(crate) position: u64,
    /// What is wrong there.
    pub(crate) reason: String,
}

/// A walk through a segment of any formats that makes batches of all it meets.
struct Conversion {
    position: u64,
    len: u64,
    upgrade: Upgrade,
    /// What follows the last whole batch is a torn tail, to be left out.
    may_be_torn: bool,
    /// Batches that Kafka's consumers cannot read are packed anew.
    for_kafka: bool,
}

/// What a walk wants next.
enum Step {
    /// At least so many bytes from the position on.
    More(usize),
    Done,
}

impl Conversion {
    /// Goes through the bytes at the position.
    fn go(&mut self, mut bytes: &[u8], put: &mut dyn FnMut(&[u8])) -> Result<Step, String> {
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

/// Goes through all of a segment, and puts it as batches of format 2 into `out`, where there is one.
async fn convert(
    io: &Io,
    file: &OpenFile,
    base: i64,
    may_be_torn: bool,
    for_kafka: bool,
    out: &mut Option<(Output, Throttle)>,
) -> io::Result<Option<Unconverted>> {
    let mut walk = Conversion { position: 0, len: file.len, upgrade: Upgrade::new(base), may_be_torn, for_kafka };
    let mut wanted = READ_BYTES;
    loop {
        let at = walk.position - walk.position % BLOCK_BYTES;
        let skip = (walk.position - at) as usize;
        let len = (skip + wanted).next_multiple_of(BLOCK_BYTES as usize);
        let buf = read_at(file, at, len).await?;
        let mut put = |batch: &[u8]| out.iter_mut().for_each(|(out, _)| out.append(batch));
        let step = walk.go(buf.as_slice().get(skip..).unwrap_or_default(), &mut put);
        if let Ok(Step::Done) = step {
            walk.upgrade.finish(&mut put);
        }
        if let Some((out, throttle)) = out {
            out.flush(io, throttle).await.map_err(into_io)?;
        }
        match step {
            Ok(Step::More(needed)) => wanted = needed.max(READ_BYTES),
            Ok(Step::Done) => return Ok(None),
            Err(reason) => return Ok(Some(Unconverted { position: walk.position, reason })),
        }
        io.yield_now().await;
    }
}

/// Whether a segment could be converted; changes nothing.
pub(crate) async fn check(io: &Io, file: &OpenFile, base: i64) -> io::Result<Option<Unconverted>> {
    convert(io, file, base, false, false, &mut None).await
}

/// Writes the segment at `base` anew in format 2. `may_be_torn` where a crash may have left half a batch at its end. What cannot be
/// read stays as it was, all of it. With `for_kafka` batches that only we can read are packed anew, too.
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
    // Nobody is served by this shard yet: there is nobody to wait for.
    let (pace, go_on) = (Rc::new(Cell::new(u64::MAX)), Rc::new(Cell::new(false)));
    let throttle = Throttle::new(io, Class::new(io, 1), DiskScheduler::default(), pace, Rc::clone(&go_on), go_on);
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
