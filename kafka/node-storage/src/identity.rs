//! The broker's identity: `meta.properties` in each log directory. The format is Kafka's, so either broker can open the
//! other's directories.
//!
//! ```text
//! cluster.id=MkU3OEVBNTcwNTJENDM2Qg
//! directory.id=1i5-fIHAHEhVdUBZhQdmGQ
//! node.id=1
//! version=1
//! ```

use engine::log;
use protocol::Uuid;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const FILE: &str = "meta.properties";
/// The node id if neither `meta.properties` nor the configuration sets one.
pub const NODE_ID_DEFAULT: i32 = 1;

/// The broker's identity, which is the same in all its log directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id. One that Ringlog generates has 22 characters.
    pub cluster_id: String,
    /// This node's id.
    pub node_id: i32,
}

/// Why the identity cannot be read from the log directories.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file cannot be read or written.
    #[error("{path}: {error}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// A property is missing or has an invalid value.
    #[error("{path}: {key}={value} is not understood; expected {expected}")]
    Value {
        /// The file.
        path: PathBuf,
        /// The property name.
        key: &'static str,
        /// Its value.
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// The file has changed since the last start.
    #[error(
        "{path}: byte {position} has changed since the last start (a copy is in {copy}). If you did not edit the \
         file, it is corrupt: {repair}. If you did, remove the copy and start again"
    )]
    Changed {
        /// The file.
        path: PathBuf,
        /// The first byte that differs.
        position: usize,
        /// The path of the copy.
        copy: PathBuf,
        /// How to put the old text back.
        repair: String,
    },
    /// Two sources name different ids.
    #[error("{key} is {stored} in {path}, but {other} in {source_of_other}: this directory belongs to another broker")]
    Conflict {
        /// The key.
        key: &'static str,
        /// What the file says.
        stored: String,
        /// The file.
        path: PathBuf,
        /// What the other source says.
        other: String,
        /// Which source that is.
        source_of_other: String,
    },
}

/// The contents of one `meta.properties` file.
#[derive(Debug, Default, PartialEq, Eq)]
struct Meta {
    cluster_id: Option<String>,
    node_id: Option<i32>,
    directory_id: Option<String>,
}

/// Returns the `directory.id` of a log directory, if it has one.
pub fn directory_id(dir: &Path) -> Result<Option<String>, IdentityError> {
    let path = dir.join(FILE);
    let Some(bytes) = read(&path)? else { return Ok(None) };
    Ok(parse(&String::from_utf8_lossy(&bytes), &path)?.directory_id)
}

/// Returns the identity stored in a log directory, or `None` if it has no cluster id.
pub fn stored(dir: &Path) -> Result<Option<Identity>, IdentityError> {
    let path = dir.join(FILE);
    let Some(bytes) = read(&path)? else { return Ok(None) };
    let Meta { cluster_id, node_id, .. } = parse(&String::from_utf8_lossy(&bytes), &path)?;
    Ok(cluster_id.map(|cluster_id| Identity { cluster_id, node_id: node_id.unwrap_or(NODE_ID_DEFAULT) }))
}

/// Returns the lines of a log directory's `meta.properties`, sorted and without comments.
pub fn lines(dir: &Path) -> Result<Option<Vec<String>>, IdentityError> {
    let Some(bytes) = read(&dir.join(FILE))? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    let mut lines: Vec<String> = text.lines().map(|line| line.trim().to_owned()).collect();
    lines.retain(|line| !line.is_empty() && !line.starts_with('#'));
    lines.sort();
    Ok(Some(lines))
}

/// Reads the identity from `dirs` and writes it where it is missing. `configured` is an explicit `node.id`.
pub fn establish(dirs: &[PathBuf], configured: Option<i32>) -> Result<Identity, IdentityError> {
    establish_as(dirs, configured, None)
}

/// Like [`establish`], but uses `new_cluster` as the cluster id if no directory has one yet.
pub fn establish_as(
    dirs: &[PathBuf],
    configured: Option<i32>,
    new_cluster: Option<&str>,
) -> Result<Identity, IdentityError> {
    let mut cluster: Option<(String, String)> = None;
    let mut node: Option<(i32, String)> = configured.map(|id| (id, "the configuration".to_owned()));
    let mut missing = Vec::new();
    for dir in dirs {
        let path = dir.join(FILE);
        let Some(bytes) = read(&path)? else {
            missing.push(dir);
            continue;
        };
        check_copy(dir, &bytes)?;
        let meta = parse(&String::from_utf8_lossy(&bytes), &path)?;
        agree("cluster.id", &mut cluster, meta.cluster_id, &path)?;
        agree("node.id", &mut node, meta.node_id, &path)?;
    }
    let cluster_id = match (cluster, new_cluster) {
        (Some((id, _)), _) => id,
        (None, Some(id)) => id.to_owned(),
        (None, None) => random_id()?,
    };
    let identity = Identity { cluster_id, node_id: node.map_or(NODE_ID_DEFAULT, |(id, _)| id) };
    missing.into_iter().try_for_each(|dir| write(dir, &identity))?;
    dirs.iter().for_each(|dir| keep_copy(dir));
    Ok(identity)
}

/// Rewrites a ZooKeeper-mode `meta.properties` in the format that Kafka 4 accepts. Returns the new `directory.id`.
pub fn complete(dir: &Path, identity: &Identity) -> Result<String, IdentityError> {
    let copy = copy_of(dir);
    match fs::remove_file(&copy) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(IdentityError::Io { path: copy, error }),
        _ => write(dir, identity)?,
    }
    Ok(directory_id(dir)?.unwrap_or_default())
}

/// The path of the checksummed copy of `meta.properties`.
fn copy_of(dir: &Path) -> PathBuf {
    dir.join(".ringlog").join(format!("{FILE}{}", log::COPY))
}

/// Compares the file with its copy: Kafka's format has no checksum, so a flipped bit would make this another broker.
fn check_copy(dir: &Path, bytes: &[u8]) -> Result<(), IdentityError> {
    let (path, copy) = (dir.join(FILE), copy_of(dir));
    let Some(file) = read(&copy)? else { return Ok(()) };
    let kept = match log::open_copy(&file) {
        Ok(kept) => kept,
        Err(error) => {
            tracing::warn!(file = %copy.display(), %error, "the copy of meta.properties is unusable: recreated");
            return Ok(());
        }
    };
    let Some(position) = log::first_difference(kept, bytes) else { return Ok(()) };
    let text = String::from_utf8_lossy(kept).trim_end().replace('\n', "\\n");
    let repair = format!("restore it with  printf '{text}\\n' > {}", path.display());
    Err(IdentityError::Changed { path, position, copy, repair })
}

/// Creates or updates the copy. A failure only leaves corruption undetectable, so it does not fail startup.
fn keep_copy(dir: &Path) {
    let copy = copy_of(dir);
    let write = || {
        let sealed = log::seal_copy(&fs::read(dir.join(FILE))?);
        if fs::read(&copy).is_ok_and(|kept| kept == sealed) {
            return Ok(());
        }
        fs::create_dir_all(dir.join(".ringlog"))?;
        // No fsync, to keep startup fast: a torn copy fails its checksum and is recreated.
        let temporary = copy.with_extension("tmp");
        fs::write(&temporary, &sealed)?;
        fs::rename(&temporary, &copy)
    };
    if let Err(error) = write() {
        tracing::warn!(file = %copy.display(), %error, "no copy of meta.properties was kept");
    }
}

/// Sets `known` to `stored`, or checks that they match if it is already set.
fn agree<T: PartialEq + ToString>(
    key: &'static str,
    known: &mut Option<(T, String)>,
    stored: Option<T>,
    path: &Path,
) -> Result<(), IdentityError> {
    match (known.as_ref(), stored) {
        (_, None) => Ok(()),
        (None, Some(value)) => {
            *known = Some((value, path.display().to_string()));
            Ok(())
        }
        (Some((other, _)), Some(value)) if *other == value => Ok(()),
        (Some((other, source)), Some(value)) => Err(IdentityError::Conflict {
            key,
            stored: value.to_string(),
            path: path.to_owned(),
            other: other.to_string(),
            source_of_other: source.clone(),
        }),
    }
}

fn read(path: &Path) -> Result<Option<Vec<u8>>, IdentityError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(IdentityError::Io { path: path.to_owned(), error }),
    }
}

/// Version 1 has `node.id`; version 0 (ZooKeeper mode) has `broker.id`.
fn parse(text: &str, path: &Path) -> Result<Meta, IdentityError> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let pairs = Vec::from_iter(lines.filter_map(|line| line.split_once('=')));
    let value_of = |wanted: &str| pairs.iter().rfind(|(key, _)| key.trim() == wanted).map(|&(_, value)| value.trim());
    let wrong =
        |key, value: &str, expected| IdentityError::Value { path: path.to_owned(), key, value: value.into(), expected };
    match value_of("version") {
        Some("0" | "1") => {}
        other => return Err(wrong("version", other.unwrap_or("(missing)"), "0 or 1")),
    }
    let node_id = match value_of("node.id").or_else(|| value_of("broker.id")) {
        None => None,
        Some(value) => match value.parse::<i32>() {
            Ok(id) if id >= 0 => Some(id),
            _ => return Err(wrong("node.id", value, "a number from 0")),
        },
    };
    let id = |key: &str| value_of(key).map(str::to_owned);
    Ok(Meta { cluster_id: id("cluster.id"), node_id, directory_id: id("directory.id") })
}

fn write(dir: &Path, identity: &Identity) -> Result<(), IdentityError> {
    write_as(dir, identity, &random_id()?)
}

/// Writes the `meta.properties` of a log directory, with this `directory.id`.
pub fn write_as(dir: &Path, identity: &Identity, directory_id: &str) -> Result<(), IdentityError> {
    let path = dir.join(FILE);
    let Identity { cluster_id, node_id } = identity;
    let text = format!("cluster.id={cluster_id}\ndirectory.id={directory_id}\nnode.id={node_id}\nversion=1\n");
    replace(&path, text.as_bytes()).map_err(|error| IdentityError::Io { path, error })
}

/// Replaces a file atomically and durably.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_with_mode(path, bytes, 0o666)
}

/// As [`replace`], with these permissions at most.
pub fn replace_with_mode(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    let mut file = File::options().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

/// A random id as Kafka prints them. None begins with a dash, which tools would take for an option.
pub fn random_id() -> Result<String, IdentityError> {
    let path = PathBuf::from("/dev/urandom");
    let mut source = File::open(&path).map_err(|error| IdentityError::Io { path: path.clone(), error })?;
    loop {
        let mut bytes = [0; 16];
        source.read_exact(&mut bytes).map_err(|error| IdentityError::Io { path: path.clone(), error })?;
        let text = Uuid(bytes).to_string();
        if !text.starts_with('-') {
            return Ok(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn temp_dirs<const N: usize>() -> (tempfile::TempDir, [PathBuf; N]) {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let dirs = std::array::from_fn(|i| temp.path().join(i.to_string()));
        dirs.iter().for_each(|dir| fs::create_dir(dir).expect("it is new"));
        (temp, dirs)
    }

    #[test]
    fn made_once_and_kept() {
        let (_temp, dirs) = temp_dirs::<2>();
        let first = establish(&dirs, None).expect("new directories");
        assert_eq!((first.node_id, first.cluster_id.len()), (1, 22));
        assert_eq!(establish(&dirs, None).expect("written before"), first);
        assert_eq!(establish(&dirs, Some(1)).expect("the same id"), first);
        let error = establish(&dirs, Some(2)).expect_err("another id").to_string();
        assert!(error.contains("node.id is 1") && error.contains("but 2 in the configuration"), "{error}");
    }

    #[test]
    fn a_cluster_is_named_once() {
        let (_temp, dirs) = temp_dirs::<1>();
        let name = |id| establish_as(&dirs, None, Some(id)).expect("writable").cluster_id;
        assert_eq!([name("4L6g3nShT-eMCtK--X86sw"), name("MkU3OEVBNTcwNTJENDM2Qg")], ["4L6g3nShT-eMCtK--X86sw"; 2]);
    }

    #[test]
    fn no_flipped_bit_makes_another_broker() {
        let (_temp, dirs) = temp_dirs::<1>();
        let first = establish(&dirs, None).expect("new directories");
        let (path, copy) = (dirs[0].join(FILE), copy_of(&dirs[0]));
        let (sound, kept) = (fs::read(&path).expect("written"), fs::read(&copy).expect("written"));
        for bit in 0..sound.len() * 8 {
            let mut bad = sound.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, &bad).expect("writable");
            let error = establish(&dirs, None).expect_err("a bit is wrong").to_string();
            assert!(error.contains(&format!("byte {} has changed since", bit / 8)), "{error}");
        }
        fs::write(&path, &sound).expect("writable");
        fs::write(&copy, [&kept[..10], &[kept[10] ^ 1], &kept[11..]].concat()).expect("writable");
        assert_eq!(establish(&dirs, None).expect("the file itself is sound"), first);
        assert_eq!(fs::read(&copy).expect("made again"), kept);
        fs::remove_file(&copy).expect("it is there");
        fs::write(&path, "version=1\ncluster.id=other\nnode.id=4\n").expect("writable");
        assert_eq!(establish(&dirs, None).expect("the operator wants it").node_id, 4);
    }

    #[test]
    fn a_file_of_zookeepers_time_becomes_one_of_today() {
        let (_temp, dirs) = temp_dirs::<1>();
        fs::write(dirs[0].join(FILE), "version=0\nbroker.id=3\ncluster.id=old\n").expect("writable");
        let identity = establish(&dirs, None).expect("Kafka wrote it");
        let id = complete(&dirs[0], &identity).expect("writable");
        let text = fs::read_to_string(dirs[0].join(FILE)).expect("written");
        assert_eq!(text, format!("cluster.id=old\ndirectory.id={id}\nnode.id=3\nversion=1\n"));
        assert_eq!(establish(&dirs, None).expect("no copy says otherwise"), identity);
    }

    #[test]
    fn files_of_kafka_are_understood() {
        for (text, cluster_id, node_id) in [
            ("#\n#Sat Nov 21\nnode.id=7\ndirectory.id=abc\nversion=1\ncluster.id=c\n", "c", 7),
            ("version=0\nbroker.id=3\ncluster.id=old\n", "old", 3),
        ] {
            let (_temp, dirs) = temp_dirs::<1>();
            fs::write(dirs[0].join(FILE), text).expect("writable");
            let expect = Identity { cluster_id: cluster_id.into(), node_id };
            assert_eq!(establish(&dirs, None).expect("Kafka wrote it"), expect);
        }
    }

    #[test]
    fn what_is_not_understood_is_named() {
        for (text, said) in [
            ("version=2\n", "version=2 is not understood; expected 0 or 1"),
            ("cluster.id=c\n", "version=(missing) is not understood"),
            ("version=1\nnode.id=x\n", "node.id=x is not understood; expected a number from 0"),
        ] {
            let (_temp, dirs) = temp_dirs::<1>();
            fs::write(dirs[0].join(FILE), text).expect("writable");
            let error = establish(&dirs, None).expect_err(text).to_string();
            assert!(error.contains(said), "{error}");
        }
    }

    #[test]
    fn directories_of_two_brokers_are_refused() {
        let (_temp, dirs) = temp_dirs::<2>();
        for (dir, id) in dirs.iter().zip([1, 2]) {
            fs::write(dir.join(FILE), format!("version=1\nnode.id={id}\ncluster.id=c\n")).expect("writable");
        }
        assert!(matches!(establish(&dirs, None), Err(IdentityError::Conflict { key: "node.id", .. })));
    }
}
