//! Tests of a node that restarts with another bucket than it has used. A failure here uploads into the wrong place, or
//! makes the remote tier look empty.

use super::{check_conformance, store};
use bytes::Bytes;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use tiering::bucket::{Bucket, BucketError, Condition};

const FIRST: &str = "c/t/0/manifest";
const SECOND: &str = "c/t/1/manifest";

/// The client of a node that has just started.
fn start(root: &Path, log_dir: &Path) -> Rc<dyn Bucket> {
    fs::create_dir_all(log_dir.join(".ringlog")).unwrap();
    store(&format!("url=file://{}", root.display()), "").unwrap().for_node(log_dir).into_bucket()
}

async fn put(bucket: &dyn Bucket, key: &str) -> Result<(), BucketError> {
    bucket.put(key, Bytes::from("bytes"), Condition::None).await.map(drop)
}

#[tokio::test]
async fn a_bucket_that_is_away_at_the_start_is_refused_until_it_returns() {
    let dir = tempfile::tempdir().unwrap();
    let (root, away) = (dir.path().join("bucket"), dir.path().join("away"));
    put(&*start(&root, dir.path()), FIRST).await.unwrap();
    fs::rename(&root, &away).unwrap();

    let bucket = start(&root, dir.path());
    let errors = [
        bucket.get(SECOND, None).await.unwrap_err(),
        put(&*bucket, SECOND).await.unwrap_err(),
        bucket.list("c/").await.unwrap_err(),
        bucket.delete(vec![FIRST.into()]).await.unwrap_err(),
    ];
    for error in errors {
        assert!(matches!(&error, BucketError::Refused(text) if text.contains(".ringlog/bucket")), "{error:?}");
    }
    assert!(!root.exists());

    // The same objects at another URL are the same bucket.
    put(&*start(&away, dir.path()), "c/other").await.unwrap();
    fs::rename(&away, &root).unwrap();
    assert_eq!(bucket.get(SECOND, None).await.unwrap_err(), BucketError::Missing);
    put(&*bucket, SECOND).await.unwrap();
}

#[tokio::test]
async fn only_a_manifest_binds_a_node_to_its_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new, empty] = ["old", "new", "empty"].map(|name| dir.path().join(name));
    check_conformance(&*start(&old, dir.path())).await;
    put(&*start(&new, dir.path()), FIRST).await.unwrap();

    // A follower only reads.
    let follower = tempfile::tempdir().unwrap();
    start(&new, follower.path()).get(FIRST, None).await.unwrap();
    assert!(put(&*start(&empty, follower.path()), FIRST).await.is_err());

    fs::remove_file(follower.path().join(".ringlog/bucket")).unwrap();
    put(&*start(&empty, follower.path()), FIRST).await.unwrap();
}

#[tokio::test]
async fn another_manifest_replaces_a_lost_one() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("bucket");
    let bucket = start(&root, dir.path());
    put(&*bucket, FIRST).await.unwrap();
    put(&*bucket, SECOND).await.unwrap();
    fs::remove_file(root.join(FIRST)).unwrap();

    start(&root, dir.path()).get(SECOND, None).await.unwrap();
    assert_eq!(start(&root, dir.path()).get(FIRST, None).await.unwrap_err(), BucketError::Missing);
}
