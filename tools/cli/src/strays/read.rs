//! `ringlog strays read`: prints the records of a directory's segments. It needs no broker, and continues past corrupt
//! batches.

use crate::console::json_lines;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::progress_mode;
use crate::progress::Progress;
use clap::Args;
use client::admin::strays::Stray;
use protocol::batch::layout::{HEADER_LEN, MAGIC};
use protocol::batch::{BatchHeader, BatchView, Marker};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Args)]
pub(super) struct ReadArgs {
    /// The stray directory, or the directory of a partition on a stopped broker.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Start at this offset [default: the FROM column of `strays list`].
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// Omit transactions that do not end in this directory. Aborted ones are always omitted.
    #[arg(long)]
    committed: bool,
}

pub(super) fn run(args: &ReadArgs, io: &mut Io<'_>) -> Outcome {
    let unreadable = |error: std::io::Error| Failure::not_found(format!("{}: {error}", args.dir.display()));
    let segments = segments(&args.dir).map_err(unreadable)?;
    let path = args.dir.canonicalize().map_err(unreadable)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some(stray) = Stray::new(&name, 0).or_else(|| Stray::new(&format!("{name}.-stray"), 0)) else {
        return Err(Failure::usage(format!("{name} is not named TOPIC-PARTITION.ID-stray or TOPIC-PARTITION")));
    };

    let mut transactions = Transactions::default();
    for (base, segment) in &segments {
        let progress = Progress::begin(progress_mode(io), format!("checking {}", segment.display()));
        let corrupt = each_batch(segment, *base, |batch| {
            transactions.note(batch);
            Ok(())
        })?;
        drop(progress);
        corrupt
            .iter()
            .for_each(|offset| io.notice(format!("{}: skipped corrupt data at offset {offset}", segment.display())));
    }

    let (from, mut undecided) = (args.offset.unwrap_or(stray.label.offset), 0);
    let open = BTreeSet::from_iter(transactions.open.into_values().flatten());
    for (base, segment) in &segments {
        each_batch(segment, *base, |batch| {
            let (offset, is_open) = (batch.base_offset(), open.contains(&batch.base_offset()));
            let is_omitted =
                batch.is_control() || transactions.aborted.contains(&offset) || (is_open && args.committed);
            if is_omitted || batch.next_offset() <= from {
                return Ok(());
            }
            let lines = json_lines(batch, &stray.topic, stray.partition)?;
            // Only the first batch can begin earlier. If compaction has thinned it, it is printed whole.
            let is_dense = i64::from(batch.record_count()) == batch.next_offset() - offset;
            for line in lines.iter().skip(if is_dense { (from - offset).max(0) as usize } else { 0 }) {
                undecided += u64::from(is_open);
                writeln!(io.out, "{line}")?;
            }
            Ok(())
        })?;
    }
    if undecided > 0 {
        io.notice(format!("records of transactions whose outcome is unknown: {undecided}; --committed omits them"));
    }
    Ok(())
}

/// The segment files of a directory, by base offset.
fn segments(dir: &Path) -> std::io::Result<BTreeMap<i64, PathBuf>> {
    let mut segments = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if let Some(base) = entry.file_name().to_str().and_then(|name| name.strip_suffix(".log")?.parse().ok()) {
            segments.insert(base, entry.path());
        }
    }
    Ok(segments)
}

/// The base offsets of transactional batches that are not committed.
#[derive(Default)]
struct Transactions {
    /// By producer id.
    open: BTreeMap<i64, Vec<i64>>,
    aborted: BTreeSet<i64>,
}

impl Transactions {
    fn note(&mut self, batch: &BatchView<'_>) {
        if let Some(marker) = Marker::of(batch) {
            let batches = self.open.remove(&batch.producer_id()).filter(|_| !marker.is_commit);
            self.aborted.extend(batches.unwrap_or_default());
        } else if batch.is_transactional() && !batch.is_control() {
            self.open.entry(batch.producer_id()).or_default().push(batch.base_offset());
        }
    }
}

/// Visits the intact batches of the segment that begins at offset `base`. Returns the offsets at which corrupt data
/// begins.
///
/// After its last batch, a file may have zeros, or batches below `base` from before it was recycled. Any other intact
/// batch counts, even if its offset goes back: no checksum covers base offsets.
fn each_batch(path: &Path, base: i64, mut visit: impl FnMut(&BatchView<'_>) -> Outcome) -> Result<Vec<i64>, Failure> {
    let failed = |error: std::io::Error| Failure::failed(format!("{}: {error}", path.display()));
    let file = File::open(path).map_err(failed)?;
    let mut remaining = file.metadata().map_err(failed)?.len() as usize;
    let (mut reader, mut bytes) = (BufReader::with_capacity(BUFFER_BYTES, file), Vec::new());
    let (mut corrupt, mut has_skipped, mut next) = (BTreeSet::new(), false, base);

    while remaining >= HEADER_LEN {
        let mut raw = [0; HEADER_LEN];
        reader.read_exact(&mut raw).map_err(failed)?;
        let header = BatchHeader::decode(&raw);
        let is_plausible = raw[MAGIC] == 2 && (0..base.saturating_add(1 << 32)).contains(&header.base_offset);
        bytes.clear();
        bytes.extend_from_slice(&raw);
        if let Some(size) = header.size_bytes().filter(|size| is_plausible && (HEADER_LEN..=remaining).contains(size)) {
            bytes.resize(size, 0);
            reader.read_exact(&mut bytes[HEADER_LEN..]).map_err(failed)?;
        }

        let step = match BatchView::parse(&bytes).ok().filter(|(batch, _)| batch.check_crc().is_ok()) {
            Some((batch, _)) if batch.base_offset() >= base => {
                if std::mem::take(&mut has_skipped) {
                    corrupt.insert(next);
                }
                visit(&batch)?;
                next = batch.next_offset();
                bytes.len()
            }
            found => {
                let is_blank = raw == [0; HEADER_LEN];
                if !has_skipped && !is_blank && header.base_offset == next {
                    corrupt.insert(next);
                }
                has_skipped = true;
                match found {
                    Some(_) => bytes.len(),
                    None if is_blank => HEADER_LEN - MAGIC,
                    None => 1,
                }
            }
        };
        reader.seek_relative(step as i64 - bytes.len() as i64).map_err(failed)?;
        remaining -= step;
    }
    Ok(Vec::from_iter(corrupt))
}
