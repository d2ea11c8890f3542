//! Writes the replacement of a damaged segment under a temporary name, verifies it, and puts it in place.

use super::exchange::Exchange;
use super::fetch::{Accepted, RepairFetch};
use super::lost_markers::OpenTransactions;
use super::salvage::{self, Salvage};
use super::survey::{DamagedRange, Expected, Survey};
use super::window::Window;
use super::{RepairError, RepairPolicy};
use crate::log::config::LogConfig;
use crate::log::dirs::partition_dir::create_partition_dir;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::format::filler::empty_batches;
use crate::log::format::index::SegmentIndex;
use crate::log::limits::{INDEX_BYTES_MAX, SEGMENT_BYTES_MAX};
use crate::log::maintenance::compact::output::Output;
use crate::log::maintenance::compact::throttle::Throttle;
use crate::log::shortage::Shortage;
use crate::shard::Io;
use records::batch::{BatchView, iter_batches};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

/// What is being repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A sealed segment of an online log.
    Sealed,
    /// A segment of a log that recovery made read-only, and any missing segments after it.
    Recovered,
    /// The missing segments before a log's first.
    Start,
}

/// The repair of one segment. It touches no file of the log, so the log need not wait for it.
pub(crate) struct SegmentRepair {
    pub(crate) target: Target,
    pub(crate) dir: PathBuf,
    /// The topic id and the partition to create `dir` with, if it is missing.
    pub(crate) new_identity: Option<([u8; 16], i32)>,
    pub(crate) expected: Expected,
    /// The log start offset. Other replicas do not serve the records below it.
    pub(crate) log_start: i64,
    /// This log's own compaction may have removed records from the segment.
    pub(crate) is_compacted: bool,
    pub(crate) config: LogConfig,
    pub(crate) policy: RepairPolicy,
    /// If present, batches that no replica has are skipped, and their records are lost.
    pub(crate) salvage: Option<Salvage>,
    /// Makes the temporary names unique.
    pub(crate) serial: u64,
    pub(crate) exchange: Rc<Exchange>,
}

/// Flushed files that are ready to replace the segment. Dropping it removes those that are still temporary.
pub(crate) struct Rebuilt {
    io: Io,
    pub(crate) dir: PathBuf,
    temporary: Vec<PathBuf>,
    /// One for each file, oldest first.
    pub(crate) indexes: Vec<Rc<SegmentIndex>>,
    /// The file of a [`Target::Sealed`], for reads while it is renamed.
    pub(crate) file: Option<Rc<OpenFile>>,
    /// Its batches differ from the original's, or are at other positions.
    pub(crate) is_changed: bool,
    pub(crate) fetched_bytes: u64,
    pub(crate) given_up: Vec<Range<i64>>,
}

impl SegmentRepair {
    /// Passes the survey to `on_survey` before it fetches anything. `None` means that the segment is intact.
    pub(crate) async fn run(
        mut self,
        io: Io,
        throttle: Throttle,
        on_survey: impl FnOnce(Survey),
    ) -> Result<Option<Rebuilt>, RepairError> {
        let base = self.expected.offsets.start;
        let (mut window, survey) = self.survey(&io, throttle).await?;
        on_survey(survey.clone());
        if survey.damaged_ranges.is_empty() && self.target != Target::Start {
            return Ok(None);
        }

        let open = match &self.salvage {
            Some(salvage) => Box::pin(salvage.open_before(&mut window)).await?,
            None => OpenTransactions::default(),
        };
        let (temporary, indexes, given_up, dir) = (Vec::new(), Vec::new(), Vec::new(), self.dir.clone());
        let rebuilt =
            Rebuilt { io, dir, temporary, indexes, file: None, is_changed: false, fetched_bytes: 0, given_up };
        let files = TemporaryFiles {
            job: &self,
            rebuilt,
            output: None,
            intact_end: survey.index.end_offset,
            end: base,
            last_epoch: -1,
            matches_header_checksum: false,
        };
        let rebuild =
            Rebuild { window, files, open, position: 0, has_skipped: false, is_provisional: false, may_differ: false };
        Box::pin(rebuild.run(&survey)).await.map(Some)
    }

    /// Opens the segment and finds its damaged ranges. Changes no file.
    pub(crate) async fn survey(&mut self, io: &Io, throttle: Throttle) -> Result<(Window, Survey), RepairError> {
        self.load_index(io).await?;
        let path = names::segment(&self.dir, self.expected.offsets.start);
        let mut window = Window::open(io.clone(), throttle, path).await?;
        let survey = Survey::take(&mut window, &self.expected).await?;
        Ok((window, survey))
    }

    async fn load_index(&mut self, io: &Io) -> Result<(), RepairError> {
        let path = names::index(&self.dir, self.expected.offsets.start);
        let index = match file_ops::read_whole(io, &path, INDEX_BYTES_MAX).await {
            Err(error) if Shortage::of(&error).is_some() => return Err(RepairError::of_io(&path, &error)),
            read => read.ok().and_then(|file| SegmentIndex::from_file(&file).ok()),
        };
        // The checkpoint may cover more than an index from an earlier clean shutdown.
        if let Some(index) = index.filter(|index| !self.expected.header_checksum_covers(index.end_offset)) {
            self.expected.trust(&index);
        }
        Ok(())
    }

    fn check_may_differ(&self) -> Result<(), RepairError> {
        let may_differ =
            (self.policy == RepairPolicy::AnyCompaction && self.config.compact_policy) || self.salvage.is_some();
        if may_differ { Ok(()) } else { Err(self.failed("the other replica's batches differ from the lost ones")) }
    }

    fn failed(&self, reason: &str) -> RepairError {
        RepairError::Failed(format!("{}: {reason}", names::segment(&self.dir, self.expected.offsets.start).display()))
    }
}

/// Merges intact and fetched batches.
struct Rebuild<'a> {
    window: Window,
    files: TemporaryFiles<'a>,
    /// The open transactions after the last batch that was written.
    open: OpenTransactions,
    /// The damaged file has been copied up to here.
    position: u64,
    /// Deleted records were left out, so the header checksum cannot match.
    has_skipped: bool,
    /// Only the header checksum can show that the fetched batches are not a stale replica's.
    is_provisional: bool,
    /// Only the header checksum can show that they were not compacted differently.
    may_differ: bool,
}

impl Rebuild<'_> {
    async fn run(mut self, survey: &Survey) -> Result<Rebuilt, RepairError> {
        let job = self.files.job;
        for damaged_range in &survey.damaged_ranges {
            self.fill(damaged_range, survey).await?;
        }
        self.copy_until(survey.index.bytes).await?;

        // As after compaction, an empty batch makes the segment end where the next begins.
        let end = job.expected.offsets.end;
        if self.files.end < end {
            let epoch = job.expected.epoch_at(end - 1).unwrap_or(-1).max(self.files.last_epoch);
            self.append_all(&empty_batches(&(end - 1..end), epoch)).await?;
        }

        if !self.files.matches_header_checksum {
            if self.is_provisional {
                return Err(job.failed("the other replica's batches do not match the checkpoint"));
            }
            if self.may_differ || (job.expected.header_checksum.is_some() && !self.has_skipped) {
                job.check_may_differ()?;
                self.files.rebuilt.is_changed = true;
            }
        }
        self.files.rebuilt.is_changed |= self.has_skipped;
        let rebuilt = self.files.finish(&mut self.window.throttle).await?;
        if let Some(salvage) = job.salvage.as_ref().filter(|_| !rebuilt.given_up.is_empty()) {
            salvage.finish(&rebuilt.io, &rebuilt.given_up).await?;
        }
        Ok(rebuilt)
    }

    async fn fill(&mut self, damaged_range: &DamagedRange, survey: &Survey) -> Result<(), RepairError> {
        let job = self.files.job;
        let mut request = RepairFetch {
            from: damaged_range.offsets.start.max(job.log_start),
            damaged_range: damaged_range.clone(),
            expected: job.expected.clone(),
        };
        if (job.target == Target::Start || job.new_identity.is_some()) && damaged_range.positions.start == 0 {
            // The log start offset may be inside a batch.
            request.damaged_range.offsets.start = 0;
        }
        let is_partly_deleted = request.from > damaged_range.offsets.start;
        self.has_skipped |= is_partly_deleted;

        let mut size = 0;
        while request.from < damaged_range.offsets.end {
            // Fetching comes first, so that nothing is written while no replica has the records.
            let Accepted { batches, end, has_gaps, is_provisional } = match &job.salvage {
                Some(salvage) => Box::pin(self.fetch_or_give_up(salvage, &request)).await?,
                None => job.exchange.fetch(&request).await?,
            };
            if has_gaps || job.is_compacted {
                self.note_may_differ(end)?;
            }
            self.is_provisional |= is_provisional;
            self.copy_until(damaged_range.positions.start).await?;
            self.append_all(&batches).await?;
            size += batches.len() as u64;
            (request.from, request.damaged_range.offsets.start, request.damaged_range.epoch_before) =
                (end, end, Some(self.files.last_epoch));
        }

        // Only a damaged range before an intact batch has a known size.
        if damaged_range.positions.end <= survey.index.bytes
            && !damaged_range.positions.is_empty()
            && !is_partly_deleted
            && damaged_range.positions.start + size != damaged_range.positions.end
        {
            self.note_may_differ(damaged_range.offsets.end)?;
        }
        self.copy_until(damaged_range.positions.start).await?;
        self.position = damaged_range.positions.end;
        self.files.rebuilt.fetched_bytes += size;
        Ok(())
    }

    /// Fetches the next batches that any replica has, and writes filler batches for the lost offsets before them.
    async fn fetch_or_give_up(&mut self, salvage: &Salvage, request: &RepairFetch) -> Result<Accepted, RepairError> {
        let (lost, accepted) = salvage::fetch_next(&self.files.job.exchange, request).await?;
        if !lost.is_empty() {
            if !salvage.may_give_up(&lost) {
                return Err(RepairError::NoCopy(lost.start));
            }
            self.copy_until(request.damaged_range.positions.start).await?;
            let filler = salvage.filler(&mut self.window, &self.open, (request, &lost), &accepted.batches).await?;
            self.append_all(&filler).await?;
            self.files.rebuilt.is_changed = true;
            self.files.rebuilt.given_up.push(lost);
        }
        Ok(accepted)
    }

    /// Records that the fetched batches below `end` may differ from the lost ones.
    fn note_may_differ(&mut self, end: i64) -> Result<(), RepairError> {
        self.may_differ = true;
        if !self.files.job.expected.header_checksum_covers(end - 1) {
            self.files.job.check_may_differ()?;
            self.files.rebuilt.is_changed = true;
        }
        Ok(())
    }

    async fn copy_until(&mut self, end: u64) -> Result<(), RepairError> {
        let bases = self.files.job.expected.bases();
        while self.position < end {
            let Some(batch) = self.window.batch(self.position, &bases).await?.map(|batch| batch.bytes().to_vec())
            else {
                return Err(self.files.job.failed("a batch that was intact cannot be read again"));
            };
            self.position += batch.len() as u64;
            self.append_all(&batch).await?;
        }
        Ok(())
    }

    async fn append_all(&mut self, batches: &[u8]) -> Result<(), RepairError> {
        for batch in iter_batches(batches).map_while(Result::ok) {
            self.open.note(&batch);
            self.files.append(&batch, &mut self.window.throttle).await?;
        }
        Ok(())
    }
}

/// The temporary files, while they are written.
struct TemporaryFiles<'a> {
    job: &'a SegmentRepair,
    rebuilt: Rebuilt,
    output: Option<Output>,
    /// Where the last intact batch of the damaged file ends.
    intact_end: i64,
    end: i64,
    last_epoch: i32,
    /// The batch headers match [`Expected::header_checksum`].
    matches_header_checksum: bool,
}

impl TemporaryFiles<'_> {
    async fn append(&mut self, batch: &BatchView<'_>, throttle: &mut Throttle) -> Result<(), RepairError> {
        let (job, io) = (self.job, self.rebuilt.io.clone());

        // A damaged range can span many missing segments. Files for those get new names, and must not overlap the
        // damaged file.
        let size = self.output.as_ref().map_or(0, Output::bytes);
        let is_beyond_original = job.target != Target::Sealed
            && self.end >= self.intact_end
            && !job.expected.header_checksum_covers(self.end);
        if is_beyond_original && size + batch.size_bytes() as u64 > job.config.segment_bytes {
            self.close(throttle).await?;
        } else if size + batch.size_bytes() as u64 > SEGMENT_BYTES_MAX {
            return Err(job.failed("the repaired segment would be larger than 2 GiB"));
        }

        let output = match &mut self.output {
            Some(output) => output,
            None => {
                if let Some((topic_id, partition)) = job.new_identity.filter(|_| self.rebuilt.temporary.is_empty()) {
                    let created = Box::pin(create_partition_dir(&io, &job.dir, &topic_id, partition)).await;
                    created.map_err(|error| RepairError::of_io(&job.dir, &error))?;
                }
                let base = self.end.min(batch.base_offset());
                let path = names::temporary(&job.dir.join(format!("{base:020}.repair-{}", job.serial)));
                self.rebuilt.temporary.push(path.clone());
                self.output.insert(Output::create(&io, path, base, job.config.index_interval_bytes).await?)
            }
        };
        output.append(batch.bytes());
        (self.end, self.last_epoch) = (batch.next_offset(), batch.leader_epoch());
        self.matches_header_checksum |= job.expected.header_checksum == Some((self.end, output.header_crc()));
        Ok(output.flush(&io, throttle).await?)
    }

    async fn close(&mut self, throttle: &mut Throttle) -> Result<(), RepairError> {
        if let Some(output) = self.output.take() {
            self.rebuilt.indexes.push(Rc::new(output.finish(&self.rebuilt.io, throttle).await?));
        }
        Ok(())
    }

    async fn finish(mut self, throttle: &mut Throttle) -> Result<Rebuilt, RepairError> {
        self.close(throttle).await?;
        let Rebuilt { io, temporary, file, .. } = &mut self.rebuilt;
        if let (Target::Sealed, [path]) = (self.job.target, &temporary[..]) {
            *file =
                Some(OpenFile::open(io, path, read_mode(io)).await.map_err(|error| RepairError::of_io(path, &error))?);
        }
        Ok(self.rebuilt)
    }
}

impl Rebuilt {
    /// Renames the files to their final names, newest first, so that a crash never leaves a new damaged range. It
    /// removes outdated indexes, but does not write new ones.
    pub(crate) async fn install(&mut self) -> io::Result<()> {
        let (io, dir) = (&self.io, &self.dir);
        while let Some(temporary) = self.temporary.last() {
            let base = self.indexes[self.temporary.len() - 1].base_offset;
            if self.is_changed || self.file.is_none() {
                for index in names::kafka_indexes(dir, base).into_iter().chain([names::index(dir, base)]) {
                    file_ops::unlink(io, &index).await?;
                }
                file_ops::sync_dir_with_retry(io, dir).await?;
            }
            file_ops::rename(io, temporary, &names::segment(dir, base)).await?;
            self.temporary.pop();
            file_ops::sync_dir_with_retry(io, dir).await?;
        }
        Ok(())
    }
}

impl Drop for Rebuilt {
    fn drop(&mut self) {
        // The next startup removes any that remain.
        self.temporary.drain(..).for_each(|path| self.io.detach(crate::io::Op::Unlink { path }));
    }
}
