//! Tests of a directory as a bucket.

use super::{check_conformance, list, open};
use bytes::Bytes;
use futures_util::future::join_all;
use std::fs::{self, File};
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tiering::bucket::{Bucket, BucketError, Condition};

fn at(root: &Path) -> Rc<dyn Bucket> {
    open(&format!("url=file://{}", root.display()), "")
}

#[tokio::test]
async fn a_directory_is_created_by_the_first_write_and_conforms() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("new/bucket");
    let bucket = at(&root);
    assert_eq!(list(&*bucket, "c/").await, []);
    assert!(!root.exists());
    check_conformance(&*bucket).await;
    assert_eq!(fs::read(root.join("c/t2/0/c")).unwrap(), b"cc");
    assert_eq!(fs::read_dir(root.join(".ringlog/tmp")).unwrap().count(), 0);
}

/// Separate clients share nothing but the directory, as processes do.
#[tokio::test]
async fn one_of_several_racing_writers_wins() {
    let dir = tempfile::tempdir().unwrap();
    let clients: Vec<_> = (0..6).map(|_| at(dir.path())).collect();
    let mut condition = Condition::Absent;
    for _ in 0..5 {
        let writes = clients.iter().map(|client| client.put("c/manifest", Bytes::from("same"), condition.clone()));
        let mut results = join_all(writes).await;
        results.retain(|result| *result != Err(BucketError::ConditionFailed));
        let [Ok(version)] = results.as_slice() else { panic!("{results:?}") };
        condition = Condition::Unchanged(version.clone());
    }
}

#[tokio::test]
async fn versions_rise_after_the_clock_steps_back_and_after_a_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let (bucket, path) = (at(dir.path()), dir.path().join("c/a"));
    let put = || bucket.put("c/a", Bytes::from("same"), Condition::None);
    let modified = || fs::metadata(&path).unwrap().modified().unwrap();
    put().await.unwrap();
    File::open(&path).unwrap().set_modified(SystemTime::now() + Duration::from_secs(3600)).unwrap();

    let ahead = modified();
    let replaced = (put().await.unwrap(), modified());
    bucket.delete(vec!["c/a".into()]).await.unwrap();
    let recreated = (put().await.unwrap(), modified());
    assert!(ahead < replaced.1 && replaced.1 < recreated.1);
    assert_ne!(replaced.0, recreated.0);
}

#[tokio::test]
async fn a_directory_that_disappears_is_an_outage() {
    let dir = tempfile::tempdir().unwrap();
    let (root, away) = (dir.path().join("bucket"), dir.path().join("away"));
    let bucket = at(&root);
    bucket.put("c/a", Bytes::from("a"), Condition::None).await.unwrap();
    fs::rename(&root, &away).unwrap();

    // An unmounted file system leaves an empty directory.
    for is_mount_point in [false, true] {
        if is_mount_point {
            fs::create_dir(&root).unwrap();
        }
        let errors = [
            bucket.get("c/a", None).await.unwrap_err(),
            bucket.put("c/a", Bytes::new(), Condition::Absent).await.unwrap_err(),
            bucket.list("c/").await.unwrap_err(),
            bucket.delete(vec!["c/a".into()]).await.unwrap_err(),
        ];
        assert!(errors.iter().all(|error| matches!(error, BucketError::Unknown(_))), "{errors:?}");
        assert_eq!(root.exists(), is_mount_point);
    }

    fs::rename(&away, &root).unwrap();
    assert_eq!(bucket.get("c/a", None).await.unwrap().bytes, b"a");
}

#[tokio::test]
async fn the_files_of_a_crashed_writer_are_never_listed_and_later_removed() {
    let dir = tempfile::tempdir().unwrap();
    let temporary = dir.path().join(".ringlog/tmp");
    fs::create_dir_all(&temporary).unwrap();
    File::create(temporary.join("recent")).unwrap();
    File::create(temporary.join("old")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();

    let bucket = at(dir.path());
    assert_eq!(list(&*bucket, "c/").await, []);
    assert!(matches!(bucket.list(".ringlog/").await, Err(BucketError::Refused(_))));
    assert!(temporary.join("recent").exists() && !temporary.join("old").exists());
}

#[tokio::test]
async fn a_file_in_place_of_the_directory_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let error = at(file.path()).get("c/a", None).await.unwrap_err();
    assert!(matches!(&error, BucketError::Refused(text) if text.contains("remote.log.storage.url")), "{error:?}");
}
