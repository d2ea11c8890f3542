//! Tests of both kinds of bucket and of the host. This file has the behaviour that every bucket must show.
//!
//! Every endpoint in these tests is a mock on the loopback interface.

mod azure;
mod credentials;
mod directory;
mod host;
mod key_file;
mod known;
mod mock;
mod proxy;
mod reasons;
mod s3;
mod signature;
mod uploads;

use crate::{Settings, Store};
use bytes::Bytes;
use std::rc::Rc;
use tempfile::NamedTempFile;
use tiering::bucket::{Bucket, BucketError, Condition, Listed};

/// A service account's key with which the library sends no token.
const GCS_EMULATOR_KEY: &str =
    r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;

/// Looks up names in `pairs`, which is like `a=1 b=2`, after removing `prefix` from them.
pub(crate) fn lookup<'a>(prefix: &'a str, pairs: &'a str) -> impl Fn(&str) -> Option<String> + 'a {
    move |name| {
        let name = name.strip_prefix(prefix)?;
        let mut pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
    }
}

fn file_with(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

fn store(settings: &str, variables: &str) -> Result<Store, crate::SettingsError> {
    let settings = Settings::parse(&lookup("remote.log.storage.", settings))?.expect("a URL");
    Store::open(&settings, &lookup("", variables))
}

fn open(settings: &str, variables: &str) -> Rc<dyn Bucket> {
    store(settings, variables).unwrap().into_bucket()
}

async fn list(bucket: &dyn Bucket, directory: &str) -> Vec<(String, u64)> {
    let listed = bucket.list(directory).await.unwrap();
    let mut objects: Vec<_> = listed.into_iter().map(|Listed { key, size_bytes }| (key, size_bytes)).collect();
    objects.sort();
    objects
}

/// Checks an empty bucket against the contract of [`Bucket`].
async fn check_conformance(bucket: &dyn Bucket) {
    let put = |key, body: &'static str, condition| bucket.put(key, Bytes::from(body), condition);
    assert_eq!(bucket.get("c/t/0/a", None).await.unwrap_err(), BucketError::Missing);
    assert_eq!(list(bucket, "c/").await, []);

    // Conditional writes.
    let first = put("c/t/0/a", "first", Condition::Absent).await.unwrap();
    assert_eq!(put("c/t/0/a", "again", Condition::Absent).await, Err(BucketError::ConditionFailed));
    let second = put("c/t/0/a", "other", Condition::Unchanged(first.clone())).await.unwrap();
    assert_eq!(put("c/t/0/a", "stale", Condition::Unchanged(first.clone())).await, Err(BucketError::ConditionFailed));
    assert_eq!(put("c/t/0/b", "absent", Condition::Unchanged(first)).await, Err(BucketError::ConditionFailed));
    let object = bucket.get("c/t/0/a", None).await.unwrap();
    assert_eq!((object.bytes.as_slice(), object.version), (b"other".as_slice(), second));

    // Ranges.
    put("c/t/0/a", "0123456789", Condition::None).await.unwrap();
    let parts = bucket.get_parts("c/t/0/a", 1, vec![2, 3, 6, 1]).await.unwrap();
    assert_eq!(parts, [&b"12"[..], b"345", b"6789", b""]);
    assert_eq!(bucket.get_parts("c/t/0/a", 10, vec![2]).await.unwrap(), [b""]);
    assert_eq!(bucket.get_parts("c/t/0/none", 0, vec![2]).await, Err(BucketError::Missing));
    for (range, bytes) in [(0..1, "0"), (3..6, "345"), (8..20, "89"), (10..12, "")] {
        assert_eq!(bucket.get("c/t/0/a", Some(range)).await.unwrap().bytes, bytes.as_bytes());
    }

    // Nothing is below an object.
    assert_eq!(list(bucket, "c/t/0/a/").await, []);
    assert_eq!(bucket.get("c/t/0/a/b", None).await.unwrap_err(), BucketError::Missing);
    bucket.delete(vec!["c/t/0/a/b".into()]).await.unwrap();

    // Listings and deletions.
    put("c/t/1/b", "b", Condition::None).await.unwrap();
    put("c/t2/0/c", "cc", Condition::None).await.unwrap();
    assert_eq!(list(bucket, "c/t/").await, [("c/t/0/a".to_owned(), 10), ("c/t/1/b".to_owned(), 1)]);
    bucket.delete(vec!["c/t/0/a".into(), "c/none/0/a".into(), "c/t/1/b".into()]).await.unwrap();
    assert_eq!(list(bucket, "c/").await, [("c/t2/0/c".to_owned(), 2)]);

    for key in ["", "/c", "../c", "c/../../d", "c//d"] {
        assert!(matches!(bucket.get(key, None).await, Err(BucketError::Refused(_))), "{key}");
    }
}
