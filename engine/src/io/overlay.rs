//! A driver that reads the disk and keeps every change in memory, so that recovery can run without altering a byte.
//!
//! File operations block the calling thread and complete at once. Timers and wake-ups go to a posix driver.

use super::kernel::fs::perform;
use super::posix::PosixDriver;
use super::{Caps, DirEntry, Driver, FileId, ListenerId, Op, OpCompletion, OpenMode, Token, Waker};
use crate::time::{Mono, Wall};
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The paths that were opened or changed. Drivers that share it see each other's changes.
#[derive(Clone, Default)]
pub(crate) struct Overlay(Arc<Mutex<BTreeMap<PathBuf, Node>>>);

#[derive(Clone)]
enum Node {
    File(Arc<Mutex<Contents>>),
    Directory,
    Removed,
}

/// A prefix of a file on disk, then zeros up to `len`, with `writes` applied in order.
#[derive(Default)]
struct Contents {
    original: Option<PathBuf>,
    original_len: u64,
    len: u64,
    writes: Vec<(u64, Vec<u8>)>,
}

struct OpenFile {
    contents: Arc<Mutex<Contents>>,
    original: Option<File>,
}

/// One thread's access to an [`Overlay`].
pub(crate) struct OverlayDriver {
    overlay: Overlay,
    posix: PosixDriver,
    caps: Caps,
    files: HashMap<FileId, OpenFile>,
    next_file: u32,
    completed: Vec<OpCompletion>,
}

impl OverlayDriver {
    pub(crate) fn new(overlay: Overlay) -> io::Result<OverlayDriver> {
        let posix = PosixDriver::new()?;
        let caps = Caps { name: "overlay", direct: false, ..posix.caps().clone() };
        Ok(OverlayDriver { overlay, posix, caps, files: HashMap::new(), next_file: 0, completed: Vec::new() })
    }

    fn perform(&mut self, op: &mut Op) -> io::Result<u32> {
        match op {
            Op::Open { path, mode, len } => {
                let file = self.overlay.open(path, *mode)?;
                *len = lock(&file.contents).len;
                self.next_file = self.next_file.wrapping_add(1);
                self.files.insert(FileId(self.next_file), file);
                return Ok(self.next_file);
            }
            Op::Read { file, at, buf } => {
                let bytes = self.files[file].read(*at, buf.spare_len())?;
                buf.extend_from_slice(&bytes);
                return Ok(bytes.len() as u32);
            }
            Op::WriteV { file, at, bufs } | Op::WriteSynced { file, at, bufs } => {
                let bytes = Vec::from_iter(bufs.iter().map(|slice| &slice[..])).concat();
                let count = bytes.len() as u32;
                lock(&self.files[file].contents).write(*at, bytes);
                return Ok(count);
            }
            Op::ReadSmall { path, max, bytes } => {
                let file = self.overlay.open(path, OpenMode::Read)?;
                let len = lock(&file.contents).len;
                if len > *max {
                    return Err(ErrorKind::FileTooLarge.into());
                }
                *bytes = file.read(0, len as usize)?;
            }
            Op::Allocate { file, at, len } => lock(&self.files[file].contents).extend_to(*at + *len),
            Op::SetLen { file, len } => lock(&self.files[file].contents).set_len(*len),
            Op::Close { file } => drop(self.files.remove(file)),
            Op::RenameNew { to, .. } if self.overlay.find(to).is_ok() => return Err(ErrorKind::AlreadyExists.into()),
            Op::Rename { from, to } | Op::RenameNew { from, to } => self.overlay.rename(from, to)?,
            Op::Unlink { path } | Op::RemoveDir { path } => self.overlay.set(path, Node::Removed),
            Op::MakeDir { path } => self.overlay.set(path, Node::Directory),
            Op::List { path, entries } => *entries = self.overlay.list(path)?,
            Op::FreeSpace { .. } => return perform(op, -1).result,
            Op::SyncData { .. } | Op::SyncDir { .. } => {}
            _ => return Err(ErrorKind::Unsupported.into()),
        }
        Ok(0)
    }
}

impl Driver for OverlayDriver {
    fn submit(&mut self, token: Token, mut op: Op) {
        if matches!(op, Op::Timer { .. } | Op::Wake(_) | Op::Cancel(_)) {
            return self.posix.submit(token, op);
        }
        let result = self.perform(&mut op);
        self.completed.push(OpCompletion { token, result, op });
    }

    fn reap(&mut self, out: &mut Vec<OpCompletion>) -> usize {
        let count = self.completed.len();
        out.append(&mut self.completed);
        count + self.posix.reap(out)
    }

    fn park(&mut self, until: Option<Mono>) {
        if self.completed.is_empty() {
            self.posix.park(until);
        }
    }

    fn now(&self) -> Mono {
        self.posix.now()
    }

    fn wall(&self) -> Wall {
        self.posix.wall()
    }

    fn random(&mut self) -> u64 {
        self.posix.random()
    }

    fn caps(&self) -> &Caps {
        &self.caps
    }

    fn waker(&self) -> Arc<dyn Waker> {
        self.posix.waker()
    }

    fn set_peers(&mut self, peers: Vec<Arc<dyn Waker>>) {
        self.posix.set_peers(peers);
    }

    fn adopt_listener(&mut self, _: std::net::TcpListener) -> io::Result<ListenerId> {
        Err(ErrorKind::Unsupported.into())
    }
}

impl Overlay {
    /// What is at `path`. A file on disk joins the overlay, so that all who open it share its contents.
    fn find(&self, path: &Path) -> io::Result<Node> {
        let mut nodes = lock(&self.0);
        match nodes.get(path) {
            Some(Node::Removed) => return Err(ErrorKind::NotFound.into()),
            Some(node) => return Ok(node.clone()),
            None => {}
        }

        let metadata = fs::metadata(path)?;
        if metadata.is_dir() {
            return Ok(Node::Directory);
        }
        let len = metadata.len();
        let contents = Contents { original: Some(path.to_owned()), original_len: len, len, writes: Vec::new() };
        Ok(nodes.entry(path.to_owned()).or_insert(Node::File(Arc::new(Mutex::new(contents)))).clone())
    }

    fn set(&self, path: &Path, node: Node) {
        lock(&self.0).insert(path.to_owned(), node);
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<OpenFile> {
        let may_create = !matches!(mode, OpenMode::Read | OpenMode::ReadDirect);
        let contents = match self.find(path) {
            Ok(Node::File(contents)) => contents,
            Ok(_) => return Err(ErrorKind::IsADirectory.into()),
            Err(error) if may_create && error.kind() == ErrorKind::NotFound => {
                let contents = Arc::default();
                self.set(path, Node::File(Arc::clone(&contents)));
                contents
            }
            Err(error) => return Err(error),
        };
        let original = lock(&contents).original.as_ref().map(File::open).transpose()?;
        Ok(OpenFile { contents, original })
    }

    /// Renames a file. Directories are not supported: recovery renames one only to move a foreign directory aside.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file @ Node::File(_) = self.find(from)? else { return Err(ErrorKind::ReadOnlyFilesystem.into()) };
        self.set(from, Node::Removed);
        self.set(to, file);
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.find(dir)?;
        let mut op = Op::List { path: dir.to_owned(), entries: Vec::new() };
        match perform(&mut op, -1).result {
            // `NotFound` means that the directory exists only in the overlay.
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let Op::List { entries, .. } = op else { unreachable!("an op keeps its kind") };
        let mut entries = BTreeMap::from_iter(entries.into_iter().map(|entry| (entry.name.clone(), entry)));

        let nodes = lock(&self.0);
        let descendants = nodes.range(dir.to_owned()..).take_while(|(path, _)| path.starts_with(dir));
        for (path, node) in descendants.filter(|(path, _)| path.parent() == Some(dir)) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let is_link = entries.remove(&name).is_some_and(|entry| entry.is_link);
            let (is_dir, len) = match node {
                Node::File(contents) => (false, lock(contents).len),
                Node::Directory => (true, 0),
                Node::Removed => continue,
            };
            entries.insert(name.clone(), DirEntry { name, is_dir, is_link, len });
        }
        Ok(entries.into_values().collect())
    }
}

impl OpenFile {
    fn read(&self, at: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        let contents = lock(&self.contents);
        let count_below = |end: u64| end.saturating_sub(at).min(max_bytes as u64) as usize;
        let mut bytes = vec![0; count_below(contents.len)];
        if let Some(original) = &self.original {
            original.read_exact_at(&mut bytes[..count_below(contents.original_len)], at)?;
        }

        for (position, written) in &contents.writes {
            let target = bytes.get_mut(position.saturating_sub(at) as usize..).unwrap_or_default();
            let source = written.get(at.saturating_sub(*position) as usize..).unwrap_or_default();
            let count = target.len().min(source.len());
            target[..count].copy_from_slice(&source[..count]);
        }
        Ok(bytes)
    }
}

impl Contents {
    fn write(&mut self, at: u64, bytes: Vec<u8>) {
        self.extend_to(at + bytes.len() as u64);
        self.writes.push((at, bytes));
    }

    fn extend_to(&mut self, len: u64) {
        self.len = self.len.max(len);
    }

    fn set_len(&mut self, len: u64) {
        (self.len, self.original_len) = (len, self.original_len.min(len));
        for (position, written) in &mut self.writes {
            written.truncate(len.saturating_sub(*position) as usize);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_visible_in_the_overlay_only() {
        let (dir, overlay) = (tempfile::tempdir().unwrap(), Overlay::default());
        let (old, new) = (dir.path().join("old"), dir.path().join("new"));
        fs::write(&old, "abcdef").unwrap();

        let file = overlay.open(&old, OpenMode::Write).unwrap();
        lock(&file.contents).write(2, b"XYZ".to_vec());
        lock(&file.contents).set_len(4);
        lock(&file.contents).write(6, b"!".to_vec());
        overlay.rename(&old, &new).unwrap();

        let file = overlay.open(&new, OpenMode::Read).unwrap();
        assert_eq!(file.read(0, 99).unwrap(), b"abXY\0\0!");
        assert_eq!(file.read(3, 2).unwrap(), b"Y\0");
        let listed = DirEntry { name: "new".to_owned(), is_dir: false, is_link: false, len: 7 };
        assert_eq!(overlay.list(dir.path()).unwrap(), [listed]);
        assert!(fs::read(&old).unwrap() == b"abcdef" && !new.exists());
    }
}
