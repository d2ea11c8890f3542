//! The configured bucket, of either kind.

use crate::cloud::CloudBucket;
use crate::directory::DirectoryBucket;
use crate::known::KnownBucket;
use crate::settings::{Location, Settings, SettingsError};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use tiering::bucket::Bucket;

/// The client of a bucket, which has not contacted it yet.
pub struct Store {
    kind: Kind,
    log_dir: Option<PathBuf>,
}

enum Kind {
    Cloud(CloudBucket),
    Directory(DirectoryBucket),
}

impl Store {
    /// Creates the client. `variable` returns an environment variable by name. This reads the certificates and key
    /// files, but makes no request and changes nothing.
    pub fn open(settings: &Settings, variable: &dyn Fn(&str) -> Option<String>) -> Result<Store, SettingsError> {
        let kind = match settings.location() {
            Location::Directory(root) => Kind::Directory(DirectoryBucket::new(root.clone())),
            Location::Cloud(location) => Kind::Cloud(CloudBucket::new(location, settings.access(location, variable)?)?),
        };
        Ok(Store { kind, log_dir: None })
    }

    /// Makes the client refuse any other bucket than the one that the node with this first log directory has used.
    #[must_use]
    pub fn for_node(self, log_dir: &Path) -> Store {
        Store { log_dir: Some(log_dir.to_owned()), ..self }
    }

    /// See [`Service::set_place`](tiering::service::Service::set_place). A copy of the log directory has another inode, is
    /// on another device, or is on a machine with another boot id.
    pub(crate) fn place(&self) -> Option<u64> {
        let log_dir = std::fs::metadata(self.log_dir.as_ref()?).ok()?;
        let boot_id = std::fs::read("/proc/sys/kernel/random/boot_id").ok()?;
        let mut hasher = DefaultHasher::new();
        (boot_id, log_dir.dev(), log_dir.ino()).hash(&mut hasher);
        Some(hasher.finish())
    }

    /// The bucket. Its calls must be made within a tokio runtime.
    pub(crate) fn into_bucket(self) -> Rc<dyn Bucket> {
        let bucket: Rc<dyn Bucket> = match self.kind {
            Kind::Cloud(bucket) => Rc::new(bucket),
            Kind::Directory(bucket) => Rc::new(bucket),
        };
        match self.log_dir {
            Some(log_dir) => Rc::new(KnownBucket::new(bucket, log_dir)),
            None => bucket,
        }
    }
}
