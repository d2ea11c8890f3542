//! Records that only the journal has are kept and reported if their partition's directory is missing after a crash.

use super::{assert_error, contents, names, open, spawn_this_test, until};
use engine::{Engine, Error, FindingKind, Wait};
use std::fs;
use std::path::{Path, PathBuf};

/// Makes the test the writer, in this directory.
const WRITER_DIR: &str = "RINGLOG_TEST_STRAY_WRITER_DIR";
const EARLY: &[u8] = b"an early record";
const LAST: &[u8] = b"the last record";

#[test]
fn the_journaled_records_of_a_missing_partition_are_set_aside() {
    if let Some(dir) = std::env::var_os(WRITER_DIR) {
        write_and_crash(dir.as_ref());
    }

    // Recovery would restore a directory whose creation is still in the journal.
    let dir = tempfile::tempdir().unwrap();
    let (engine, partition) = open(&dir);
    partition.append("first").wait().unwrap();
    engine.close().wait().unwrap();
    assert!(spawn_this_test(WRITER_DIR, dir.path()).wait_with_output().unwrap().status.success());
    fs::remove_dir_all(dir.path().join("t-0")).unwrap();

    // A read-only engine reports them, and leaves them in the journal.
    assert!(!only_stray(&Engine::builder().read_only().open(&dir).wait().unwrap()).exists());

    // Their offsets are not reused.
    let (engine, partition) = open(&dir);
    let stray = only_stray(&engine);
    assert!(contents(&stray).iter().any(|(_, bytes)| contains(bytes, LAST)));
    assert!(partition.offsets().wait().unwrap().end >= 3);
    assert_error!(partition.append("a").wait(), Error::ReadOnly { .. });
    drop(engine);

    // They last as long as their topic.
    let (engine, _) = open(&dir);
    assert_eq!(only_stray(&engine), stray);
    assert!(engine.delete_topic("t").wait().unwrap());
    assert!(!stray.exists());
}

fn write_and_crash(dir: &Path) -> ! {
    let (_engine, partition) = open(dir);
    let private = dir.join(".ringlog");

    // Appends bypass the journal until its file is ready.
    until(|| {
        partition.append(EARLY).wait().unwrap();
        let mut journals = names(&private).into_iter().filter(|name| name.ends_with(".rjnl"));
        journals.any(|name| fs::read(private.join(name)).is_ok_and(|bytes| contains(&bytes, EARLY)))
    });
    partition.append(LAST).wait().unwrap();
    std::process::exit(0)
}

fn contains(bytes: &[u8], value: &[u8]) -> bool {
    bytes.windows(value.len()).any(|window| window == value)
}

#[track_caller]
fn only_stray(engine: &Engine) -> PathBuf {
    let [damaged, set_aside] = engine.findings() else { panic!("expected two findings, got {:?}", engine.findings()) };
    assert!(matches!(damaged.kind, FindingKind::Damaged { .. }), "{damaged}");
    assert_eq!((&*set_aside.topic, set_aside.partition), ("t", 0));
    let FindingKind::SetAside { path, .. } = &set_aside.kind else { panic!("{set_aside}") };
    path.clone()
}
