//! Keeps a node from taking an empty bucket for its own, as after a mistyped URL or with a volume that is not mounted.
//!
//! Manifests are never deleted. So the node stores the key of the first one that it reads or writes, in its first log
//! directory. After a restart it writes nothing, and treats a missing key as an error, until it has found a manifest
//! in the bucket. A copy of the bucket at another URL passes that check.

use bytes::Bytes;
use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use tiering::bucket::{Bucket, BucketError, Call, Condition, Listed, Object, Version};
use tiering::keys;
use tokio::sync::Mutex;

/// `hand-back` removes the private directory, after which the bucket may be emptied.
const PRIVATE_DIR: &str = ".ringlog";
const FILE: &str = ".ringlog/bucket";

/// A bucket that must be the one which the node has used before.
#[derive(Clone)]
pub(crate) struct KnownBucket {
    bucket: Rc<dyn Bucket>,
    log_dir: PathBuf,
    state: Rc<RefCell<State>>,
    /// Held during a check, so that the first requests after a start share one.
    checking: Rc<Mutex<()>>,
}

#[derive(Clone, PartialEq, Eq)]
enum State {
    /// No key is stored, so any bucket will do.
    Unused,
    /// The bucket has not yet shown that it has this manifest.
    Expecting(String),
    /// The stored key is that of a manifest in this bucket.
    Confirmed,
}

impl KnownBucket {
    /// Reads the stored key. A file that is damaged counts as none, and is replaced.
    pub(crate) fn new(bucket: Rc<dyn Bucket>, log_dir: PathBuf) -> KnownBucket {
        let key = fs::read_to_string(log_dir.join(FILE)).ok().filter(|key| keys::is_manifest(key));
        let state = Rc::new(RefCell::new(key.map_or(State::Unused, State::Expecting)));
        KnownBucket { bucket, log_dir, state, checking: Rc::default() }
    }

    async fn verify(&self) -> Result<(), BucketError> {
        let _checking = self.checking.lock().await;
        let state = self.state.borrow().clone();
        let State::Expecting(key) = state else { return Ok(()) };
        match self.bucket.get(&key, Some(0..1)).await {
            Ok(_) => {
                self.state.replace(State::Confirmed);
                Ok(())
            }
            Err(BucketError::Missing) => Err(BucketError::Refused(format!(
                "{key} is missing, so this is not the bucket that the node has used. Correct remote.log.storage.url, \
                 or mount its file system. If that bucket is gone for good, delete {} and restart the node",
                self.log_dir.join(FILE).display()
            ))),
            Err(error) => Err(error),
        }
    }

    /// An object counts as missing only in a bucket that is verified.
    async fn read<T>(&self, call: impl FnOnce() -> Call<T>) -> Result<T, BucketError> {
        // In the other order, a volume could be mounted between the two requests.
        let verified = self.verify().await;
        match (call().await, verified) {
            (Err(BucketError::Missing), Err(error)) => Err(error),
            (result, _) => result,
        }
    }

    /// The bucket has the object `key`. Any manifest confirms it, so the loss of the expected one stops no other
    /// partition for long. So does a history's token, without which a node reads no manifest.
    async fn handle_found(&self, key: String) {
        if keys::is_history(&key) && *self.state.borrow() != State::Confirmed {
            self.state.replace(State::Unused);
        }
        if !keys::is_manifest(&key) || self.state.replace(State::Confirmed) == State::Confirmed {
            return;
        }

        // A full disk must not stop uploads, so a failure only leaves the key to the next manifest.
        let log_dir = self.log_dir.clone();
        let stored = tokio::task::spawn_blocking(move || store_key(&log_dir, &key)).await;
        if !matches!(stored, Ok(Ok(()))) {
            self.state.replace(State::Unused);
        }
    }
}

impl Bucket for KnownBucket {
    fn put(&self, key: &str, body: Bytes, condition: Condition) -> Call<Version> {
        let (known, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            known.verify().await?;
            let version = known.bucket.put(&key, body, condition).await?;
            known.handle_found(key).await;
            Ok(version)
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Call<Object> {
        let (known, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            let object = known.read(|| known.bucket.get(&key, range)).await?;
            known.handle_found(key).await;
            Ok(object)
        })
    }

    fn get_parts(&self, key: &str, position: u64, sizes_bytes: Vec<u64>) -> Call<Vec<Vec<u8>>> {
        let (known, key) = (self.clone(), key.to_owned());
        Box::pin(async move { known.read(|| known.bucket.get_parts(&key, position, sizes_bytes)).await })
    }

    fn list(&self, directory: &str) -> Call<Vec<Listed>> {
        let (known, directory) = (self.clone(), directory.to_owned());
        Box::pin(async move {
            known.verify().await?;
            known.bucket.list(&directory).await
        })
    }

    fn delete(&self, keys: Vec<String>) -> Call<()> {
        let known = self.clone();
        Box::pin(async move {
            known.verify().await?;
            known.bucket.delete(keys).await
        })
    }

    fn write_interval_ms(&self) -> u64 {
        self.bucket.write_interval_ms()
    }
}

fn store_key(log_dir: &Path, key: &str) -> io::Result<()> {
    let mut file = File::create(log_dir.join(FILE))?;
    file.write_all(key.as_bytes())?;
    file.sync_all()?;
    File::open(log_dir.join(PRIVATE_DIR))?.sync_all()
}
