//! After a process is killed, its ring lives on until the last operation ends, and so does the lock on a file that the
//! ring holds. These tests close the file's descriptor instead of killing the process.

use crate::rig::Rig;
use engine::io::{Op, OpenMode};
use engine::mem::Slice;
use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, Instant};

crate::on_every_ring!(a_held_lock_outlives_its_descriptor, a_held_lock_ends_with_the_driver);

/// A locked file, and the same file opened once more.
fn locked(rig: &Rig) -> (File, File) {
    let path = rig.path("lock");
    let file = File::create(&path).expect("the directory is writable");
    file.try_lock().expect("the file is unlocked");
    (file, File::open(path).expect("it was just made"))
}

fn a_held_lock_outlives_its_descriptor(rig: &mut Rig) {
    let (file, other) = locked(rig);
    rig.driver.hold(&[Arc::new(file)]).expect("a ring takes files");
    // The descriptor is closed, but the ring's reference keeps the lock.
    assert!(other.try_lock().is_err(), "the lock went with our descriptor");
    // The driver still works while files are registered.
    let (file, _) = rig.open("held", OpenMode::Write);
    assert_eq!(rig.write(file, 0, &[Slice::from_static(b"abc")]), 3);
    assert_eq!(rig.read(file, 0, 10), b"abc");
    rig.ok(Op::Close { file });
}

fn a_held_lock_ends_with_the_driver(rig: &mut Rig) {
    let (file, other) = locked(rig);
    rig.driver.hold(&[Arc::new(file)]).expect("a ring takes files");
    rig.drop_driver();
    // The kernel tears down a ring asynchronously.
    let end = Instant::now() + Duration::from_secs(60);
    while other.try_lock().is_err() {
        assert!(Instant::now() < end, "the lock outlives the driver");
        std::thread::sleep(Duration::from_millis(5));
    }
}
