//! A bucket in S3, Google Cloud Storage or Azure, through `object_store`. Each call is one attempt.

mod aws;
mod azure;
mod client;
mod credentials;
mod error;
mod http;
mod instance;
mod key_file;
mod response;
mod route;
mod s3;
mod temporary;
mod upload;

use crate::settings::{Access, CloudLocation, SettingsError, Uploads, is_relative_path};
use bytes::Bytes;
use error::CallError;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStore, PutMode, UpdateVersion};
use std::ops::Range;
use std::sync::Arc;
use tiering::bucket::{Bucket, BucketError, Call, Condition, Listed, Object, Parts, Version};
use tokio::task::JoinHandle;

pub(crate) struct CloudBucket {
    store: Arc<dyn ObjectStore>,
    location: Arc<CloudLocation>,
    uploads: Arc<Uploads>,
    write_interval_ms: u64,
}

impl CloudBucket {
    pub(crate) fn new(location: &CloudLocation, access: Access) -> Result<CloudBucket, SettingsError> {
        Ok(CloudBucket {
            location: Arc::new(location.clone()),
            uploads: Arc::new(access.uploads.clone()),
            write_interval_ms: access.write_interval_ms(),
            store: client::build(location, access)?,
        })
    }

    /// The path of an object. Keys also come from manifests, so none may lead out of the prefix.
    fn path(&self, key: &str) -> Result<Path, BucketError> {
        let path = Path::parse(format!("{}{key}", self.location.prefix)).ok().filter(|_| is_relative_path(key));
        path.ok_or_else(|| BucketError::Refused(format!("{key:?} is not a valid key")))
    }
}

impl Bucket for CloudBucket {
    fn put(&self, key: &str, body: Bytes, condition: Condition) -> Call<Version> {
        let (store, path) = (Arc::clone(&self.store), self.path(key));
        let mode = match &condition {
            Condition::None => PutMode::Overwrite,
            Condition::Absent => PutMode::Create,
            Condition::Unchanged(Version { etag, generation }) => {
                PutMode::Update(UpdateVersion { e_tag: etag.clone(), version: generation.clone() })
            }
        };
        let (location, uploads) = (Arc::clone(&self.location), Arc::clone(&self.uploads));
        on_worker(async move {
            let path = path?;
            let options = upload::options(&location, &uploads, path.as_ref(), &body, mode);
            let result = store.put_opts(&path, body.into(), options).await;
            match (result.map_err(CallError::from), condition) {
                (Ok(stored), _) => Ok(Version { etag: stored.e_tag, generation: stored.version }),
                (Err(CallError::Conflict(_)), Condition::Absent | Condition::Unchanged(_))
                | (Err(CallError::NoSuchKey(_)), Condition::Unchanged(_)) => Err(BucketError::ConditionFailed),
                (Err(error), _) => Err(error.for_key(path.as_ref())),
            }
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Call<Object> {
        let (store, path) = (Arc::clone(&self.store), self.path(key));
        on_worker(async move {
            let path = path?;
            let Some(response) = start_download(&*store, &path, range).await? else {
                return Ok(Object { bytes: Vec::new(), version: Version::default() });
            };

            let version = Version { etag: response.meta.e_tag.clone(), generation: response.meta.version.clone() };
            let size_bytes = response.range.end.saturating_sub(response.range.start).min(http::BODY_BYTES_MAX);
            let mut bytes = Vec::with_capacity(size_bytes as usize);
            receive(response, &path, |chunk| bytes.extend_from_slice(chunk)).await?;
            Ok(Object { bytes, version })
        })
    }

    fn get_parts(&self, key: &str, position: u64, sizes_bytes: Vec<u64>) -> Call<Vec<Vec<u8>>> {
        let (store, path, mut parts) = (Arc::clone(&self.store), self.path(key), Parts::new(sizes_bytes));
        on_worker(async move {
            let path = path?;
            if let Some(response) = start_download(&*store, &path, Some(parts.range(position))).await? {
                receive(response, &path, |chunk| parts.extend(chunk)).await?;
            }
            Ok(parts.finish())
        })
    }

    fn list(&self, directory: &str) -> Call<Vec<Listed>> {
        let (store, path) = (Arc::clone(&self.store), self.path(directory.trim_end_matches('/')));
        let (prefix, directory) = (self.location.prefix.clone(), directory.to_owned());
        on_worker(async move {
            let failed = |error| CallError::from(error).for_key(&format!("the listing of {prefix}{directory}"));
            let (mut objects, mut entries) = (Vec::new(), store.list(Some(&path?)));
            while let Some(entry) = entries.try_next().await.map_err(failed)? {
                // Some tools create an empty object for the directory itself.
                let key = entry.location.as_ref().strip_prefix(&prefix).filter(|key| key.starts_with(&directory));
                objects.extend(key.map(|key| Listed { key: key.to_owned(), size_bytes: entry.size }));
            }
            Ok(objects)
        })
    }

    fn delete(&self, keys: Vec<String>) -> Call<()> {
        let store = Arc::clone(&self.store);
        let paths: Result<Vec<Path>, BucketError> = keys.iter().map(|key| self.path(key)).collect();
        on_worker(async move {
            // An error does not say which of the keys it concerns.
            let paths = paths?;
            let subject = match paths.as_slice() {
                [] => return Ok(()),
                [only] => only.to_string(),
                [first, others @ ..] => format!("{first} or one of {} other keys", others.len()),
            };
            let mut results = store.delete_stream(stream::iter(paths).map(Ok).boxed());
            while let Some(result) = results.next().await {
                match result.map_err(CallError::from) {
                    Ok(_) | Err(CallError::NoSuchKey(_)) => {}
                    Err(error) => return Err(error.for_key(&subject)),
                }
            }
            Ok(())
        })
    }

    fn write_interval_ms(&self) -> u64 {
        self.write_interval_ms
    }
}

/// Returns `None` if the range begins beyond the object's end.
async fn start_download(
    store: &dyn ObjectStore,
    path: &Path,
    range: Option<Range<u64>>,
) -> Result<Option<GetResult>, BucketError> {
    let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
    match store.get_opts(path, options).await.map_err(CallError::from) {
        Ok(response) => Ok(Some(response)),
        Err(CallError::RangePastEnd(_)) => Ok(None),
        Err(CallError::NoSuchKey(_)) => Err(BucketError::Missing),
        Err(error) => Err(error.for_key(path.as_ref())),
    }
}

/// Passes a response's body to `sink` as it arrives.
async fn receive(response: GetResult, path: &Path, mut sink: impl FnMut(&[u8])) -> Result<(), BucketError> {
    let mut chunks = response.into_stream();
    while let Some(chunk) = chunks.try_next().await.map_err(|error| CallError::from(error).for_key(path.as_ref()))? {
        sink(&chunk);
    }
    Ok(())
}

/// Runs a call on the runtime's workers, so that signing, TLS and copying do not delay the service's thread.
fn on_worker<T: Send + 'static>(call: impl Future<Output = Result<T, BucketError>> + Send + 'static) -> Call<T> {
    Box::pin(async move {
        let mut task = AbortOnDrop(tokio::spawn(call));
        (&mut task.0).await.unwrap_or_else(|error| Err(BucketError::Unknown(error.to_string())))
    })
}

/// Closes the connection and frees the body of a call that the service abandons.
struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
