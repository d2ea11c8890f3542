//! The configured bucket, of either kind.

use crate::cloud::CloudBucket;
use crate::directory::DirectoryBucket;
use crate::settings::{Location, Settings, SettingsError};
use std::rc::Rc;
use tiering::bucket::Bucket;

/// The client of a bucket, which has not contacted it yet.
pub struct Store(Kind);

enum Kind {
    Cloud(CloudBucket),
    Directory(DirectoryBucket),
}

impl Store {
    /// Creates the client. `variable` returns an environment variable by name. This reads the certificates and key
    /// files, but makes no request and changes nothing.
    pub fn open(settings: &Settings, variable: &dyn Fn(&str) -> Option<String>) -> Result<Store, SettingsError> {
        Ok(Store(match settings.location() {
            Location::Directory(root) => Kind::Directory(DirectoryBucket::new(root.clone())),
            Location::Cloud(location) => Kind::Cloud(CloudBucket::new(location, settings.access(location, variable)?)?),
        }))
    }

    /// The bucket. Its calls must be made within a tokio runtime.
    pub(crate) fn into_bucket(self) -> Rc<dyn Bucket> {
        match self.0 {
            Kind::Cloud(bucket) => Rc::new(bucket),
            Kind::Directory(bucket) => Rc::new(bucket),
        }
    }
}
