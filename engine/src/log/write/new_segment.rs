//! Creates a segment's file in two steps: *allocating* it needs no flush, and *naming* makes it durable under its name.
//!
//! In between, its space is certain, so the journal can take its first batches. A log's first segment brings its directory along.

use crate::io::{Op, OpenMode};
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::kafka::topic_file;
use crate::log::limits::BLOCK_BYTES;
use crate::log::state::Prepared;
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
    pub(crate) is_stale: bool,
    /// It has only its length, because its file system cannot preallocate.
    pub(crate) is_hollow: bool,
    /// The marker file that is created with its name.
    pub(crate) marker: Option<PathBuf>,
    /// Bounds the logs whose directories are being created.
    pub(crate) turn: Option<Permit>,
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
    pub(crate) async fn with_log(
        io: &Io,
        path: PathBuf,
        (uid, partition): ([u8; 16], i32),
        reserved: u64,
    ) -> io::Result<NewSegment> {
        let (dir, temporary) = (names::parent(&path), names::temporary(&path));
        file_ops::own_folder(io, dir, &uid, partition).await?;

        let allocate = async {
            file_ops::write_identity(io, dir, &uid, partition).await?;
            file_ops::unlink(io, &temporary).await?;
            file_ops::create_allocated(io, &temporary, reserved).await
        };
        match allocate.await {
            Ok((file, is_hollow)) => {
                let source = Source::NewLog { uid, partition };
                Ok(NewSegment { is_hollow, ..NewSegment::new(path, Some(temporary), source, file, reserved) })
            }
            Err(error) => {
                // No record was ever here. A directory without an identity would outlive its topic.
                let _ = file_ops::unlink(io, &file_ops::temporary_metadata(dir)).await;
                if matches!(topic_file::look(io, dir, partition).await, Ok((None, _))) {
                    let _ = file_ops::unlink(io, &dir.join(names::ORIGIN)).await;
                }
                let _ = io.call(Op::RemoveDir { path: dir.to_owned() }).await;
                Err(error)
            }
        }
    }

    /// Creates a segment in an existing log.
    pub(crate) async fn create(io: &Io, path: PathBuf, reserved: u64) -> io::Result<NewSegment> {
        let (file, is_hollow) = file_ops::create_allocated(io, &path, reserved).await?;
        Ok(NewSegment { is_hollow, ..NewSegment::new(path, None, Source::NewFile, file, reserved) })
    }

    pub(crate) fn of_spare(path: PathBuf, spare: Prepared) -> NewSegment {
        let source = Source::Spare(names::parent(&spare.path).to_owned());
        let segment = NewSegment::new(path, Some(spare.path), source, spare.file, spare.reserved);
        NewSegment { is_stale: spare.stale, is_hollow: spare.hollow, ..segment }
    }

    fn new(path: PathBuf, temporary: Option<PathBuf>, source: Source, file: Rc<OpenFile>, reserved: u64) -> NewSegment {
        let file = Some(file);
        NewSegment {
            path,
            temporary,
            source,
            file,
            reserved,
            is_stale: false,
            is_hollow: false,
            marker: None,
            turn: None,
            queued: None,
        }
    }

    pub(crate) fn is_with_log(&self) -> bool {
        matches!(self.source, Source::NewLog { .. })
    }

    /// Makes it durable under its name. After a shortage it may be called again.
    ///
    /// A new log takes two rounds of concurrent flushes, which the file system can merge with those of other logs.
    pub(crate) async fn name(&mut self, io: &Io) -> io::Result<()> {
        let dir = names::parent(&self.path);
        match (&self.source, &self.temporary) {
            (Source::NewLog { uid, partition }, Some(temporary)) => {
                file_ops::flush_identity(io, dir, uid, *partition, Some(self.file_at(io, temporary).await?)).await?;
            }
            (Source::NewFile, _) => file_ops::sync_data(io, &*self.file_at(io, &self.path).await?).await?,
            (Source::NewLog { .. }, None) | (Source::Spare(_), _) => {}
        }

        if let Some(temporary) = &self.temporary {
            file_ops::rename_new(io, temporary, &self.path).await?;
            self.temporary = None;
        }
        if self.is_with_log() {
            file_ops::if_exists(file_ops::name_identity(io, dir).await)?;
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
        if self.is_with_log() {
            let _ = file_ops::unlink(io, &file_ops::temporary_metadata(names::parent(&self.path))).await;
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
pub(crate) async fn open_recycled(io: &Io, path: PathBuf) -> io::Result<Prepared> {
    match OpenFile::open(io, &path, OpenMode::WriteDirect).await {
        Ok(file) => {
            Ok(Prepared { reserved: file.len - file.len % BLOCK_BYTES, path, file, stale: true, hollow: false })
        }
        Err(error) => {
            let _ = file_ops::unlink(io, &path).await;
            Err(error)
        }
    }
}

/// Creates a zeroed spare file of `reserved` bytes, durably. Leaves nothing behind when it fails.
pub(crate) async fn create_spare(io: &Io, path: PathBuf, reserved: u64) -> io::Result<Prepared> {
    let mut spare = NewSegment::create(io, path, reserved).await?;
    if let Err(error) = spare.name(io).await {
        spare.discard(io).await;
        return Err(error);
    }

    let Some(file) = spare.file else { unreachable!("a new file is open") };
    Ok(Prepared { path: spare.path, file, reserved, stale: false, hollow: spare.is_hollow })
}
