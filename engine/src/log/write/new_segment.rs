//! Creates a segment's file in two steps: *allocating* it needs no flush, and *naming* makes it durable under its name.
//!
//! In between, its space is certain, so the journal can take its first batches. A log's first segment brings its directory along.

use crate::io::{Op, OpenMode};
use crate::log::dirs::partition_dir;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::kafka::topic_file;
use crate::log::limits::BLOCK_BYTES;
use crate::shard::{Io, Permit};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// A segment's file that is allocated, and not named yet.
pub(crate) struct NewSegment {
    path: PathBuf,
    /// Where it is until it has been renamed.
    temporary: Option<PathBuf>,
    source: Source,
    pub(crate) file: Option<Rc<OpenFile>>,
    /// Space that writes may use, in bytes.
    pub(crate) reserved: u64,
    /// It is recycled, and holds stale batches.
    pub(crate) is_recycled: bool,
    /// It has only its length, because its file system cannot preallocate.
    pub(crate) lacks_fallocate: bool,
    /// The marker file that is created with its name.
    pub(crate) marker: Option<PathBuf>,
    /// Bounds the logs whose directories are being created.
    pub(crate) permit: Option<Permit>,
    /// `Some` while it waits to be named: whether that is urgent.
    pub(crate) queued: Option<bool>,
}

enum Source {
    /// It was created with its log's directory and identity files.
    NewLog { uid: [u8; 16], partition: i32 },
    /// It was created under its name.
    NewFile,
    /// It is a flushed file in this directory.
    Spare(PathBuf),
}

impl NewSegment {
    /// Creates the directory of a log with its first segment at `path`. Leaves no segment behind when it fails.
    pub(crate) async fn create_with_dir(
        io: &Io,
        path: PathBuf,
        (uid, partition): ([u8; 16], i32),
        reserved: u64,
    ) -> io::Result<NewSegment> {
        let (dir, temporary) = (names::parent(&path), names::temporary(&path));
        partition_dir::claim_dir(io, dir, &uid, partition).await?;

        let allocate = async {
            partition_dir::write_identity(io, dir, &uid, partition).await?;
            file_ops::unlink(io, &temporary).await?;
            file_ops::create_allocated(io, &temporary, reserved).await
        };
        match allocate.await {
            Ok((file, lacks_fallocate)) => {
                let source = Source::NewLog { uid, partition };
                Ok(NewSegment { lacks_fallocate, ..NewSegment::new(path, Some(temporary), source, file, reserved) })
            }
            Err(error) => {
                // No record was ever here. A directory without an identity would outlive its topic.
                let _ = file_ops::unlink(io, &partition_dir::temporary_metadata(dir)).await;
                if matches!(topic_file::read_topic_id(io, dir, partition).await, Ok((None, _))) {
                    let _ = file_ops::unlink(io, &dir.join(names::ORIGIN)).await;
                }
                let _ = io.call(Op::RemoveDir { path: dir.to_owned() }).await;
                Err(error)
            }
        }
    }

    /// Creates a segment in an existing log.
    pub(crate) async fn create(io: &Io, path: PathBuf, reserved: u64) -> io::Result<NewSegment> {
        let (file, lacks_fallocate) = file_ops::create_allocated(io, &path, reserved).await?;
        Ok(NewSegment { lacks_fallocate, ..NewSegment::new(path, None, Source::NewFile, file, reserved) })
    }

    pub(crate) fn from_spare(path: PathBuf, spare: SpareFile) -> NewSegment {
        let source = Source::Spare(names::parent(&spare.path).to_owned());
        let segment = NewSegment::new(path, Some(spare.path), source, spare.file, spare.reserved);
        NewSegment { is_recycled: spare.is_recycled, lacks_fallocate: spare.lacks_fallocate, ..segment }
    }

    fn new(path: PathBuf, temporary: Option<PathBuf>, source: Source, file: Rc<OpenFile>, reserved: u64) -> NewSegment {
        let file = Some(file);
        NewSegment {
            path,
            temporary,
            source,
            file,
            reserved,
            is_recycled: false,
            lacks_fallocate: false,
            marker: None,
            permit: None,
            queued: None,
        }
    }

    pub(crate) fn has_new_dir(&self) -> bool {
        matches!(self.source, Source::NewLog { .. })
    }

    /// Makes it durable under its name. After a shortage it may be called again.
    ///
    /// A new log takes two rounds of concurrent flushes, which the file system can merge with those of other logs.
    pub(crate) async fn make_durable(&mut self, io: &Io) -> io::Result<()> {
        let dir = names::parent(&self.path);
        match (&self.source, &self.temporary) {
            (Source::NewLog { uid, partition }, Some(temporary)) => {
                partition_dir::flush_identity(io, dir, uid, *partition, Some(self.file_at(io, temporary).await?))
                    .await?;
            }
            (Source::NewFile, _) => file_ops::sync_data(io, &*self.file_at(io, &self.path).await?).await?,
            (Source::NewLog { .. }, None) | (Source::Spare(_), _) => {}
        }

        if let Some(temporary) = &self.temporary {
            file_ops::rename_new(io, temporary, &self.path).await?;
            self.temporary = None;
        }
        if self.has_new_dir() {
            file_ops::if_exists(partition_dir::rename_identity(io, dir).await)?;
        }

        file_ops::sync_dir(io, dir).await?;
        match &self.source {
            Source::Spare(spares) => file_ops::sync_dir(io, spares).await,
            Source::NewLog { .. } | Source::NewFile => Ok(()),
        }
    }

    /// Removes a file that could not be named, so that it is not in the way of the next attempt. Startup removes what stays.
    pub(crate) async fn discard(&mut self, io: &Io) {
        self.file = None;
        let _ = file_ops::unlink(io, self.temporary.as_ref().unwrap_or(&self.path)).await;
        if self.has_new_dir() {
            let _ = file_ops::unlink(io, &partition_dir::temporary_metadata(names::parent(&self.path))).await;
        }
    }

    /// The file to remove if it is given up and is not in its log's directory.
    pub(crate) fn into_spare(self) -> Option<PathBuf> {
        self.temporary.filter(|_| matches!(self.source, Source::Spare(_)))
    }

    async fn file_at(&self, io: &Io, path: &Path) -> io::Result<Rc<OpenFile>> {
        match &self.file {
            Some(file) => Ok(Rc::clone(file)),
            None => OpenFile::open(io, path, OpenMode::Write).await,
        }
    }
}

/// Opens a recycled file, or removes it: nothing would find it again before the next start.
pub(crate) async fn open_recycled(io: &Io, path: PathBuf) -> io::Result<SpareFile> {
    match OpenFile::open(io, &path, OpenMode::WriteDirect).await {
        Ok(file) => Ok(SpareFile {
            reserved: file.len - file.len % BLOCK_BYTES,
            path,
            file,
            is_recycled: true,
            lacks_fallocate: false,
        }),
        Err(error) => {
            let _ = file_ops::unlink(io, &path).await;
            Err(error)
        }
    }
}

/// Creates a zeroed spare file of `reserved` bytes, durably. Leaves nothing behind when it fails.
pub(crate) async fn create_spare(io: &Io, path: PathBuf, reserved: u64) -> io::Result<SpareFile> {
    let mut spare = NewSegment::create(io, path, reserved).await?;
    if let Err(error) = spare.make_durable(io).await {
        spare.discard(io).await;
        return Err(error);
    }

    let Some(file) = spare.file else { unreachable!("a new file is open") };
    Ok(SpareFile { path: spare.path, file, reserved, is_recycled: false, lacks_fallocate: spare.lacks_fallocate })
}

/// An open file under a private name.
pub(crate) struct SpareFile {
    pub(crate) path: PathBuf,
    pub(crate) file: Rc<OpenFile>,
    pub(crate) reserved: u64,
    pub(crate) is_recycled: bool,
    /// The space is not reserved, only the length is there.
    pub(crate) lacks_fallocate: bool,
}
