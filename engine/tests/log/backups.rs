//! Recycling overwrites a deleted segment's file. It must spare one that a backup has linked or is still reading.

use crate::crash::hot;
use crate::rig::{Rig, small};
use engine::io::posix::PosixDriver;
use engine::log::{LogConfig, LogLimits};
use std::fs::{self, File};
use std::io::Read;

#[test]
fn retention_leaves_a_linked_or_open_segment_intact() {
    for is_linked in [true, false] {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let config = LogConfig { retention_bytes: 200_000, ..small() };
        let limits = LogLimits { scrub_interval_ms: 0, ..hot() };
        let mut rig = Rig::boot(Box::new(PosixDriver::new().unwrap()), directory.path(), &config, limits);
        let id = rig.create("t-0", config);
        let fill_segments = |rig: &mut Rig, count| {
            for _ in 0..count {
                rig.write(id, 1, 60_000);
            }
        };

        fill_segments(&mut rig, 2);
        let (segment, link) = (directory.path().join("t-0/00000000000000000000.log"), directory.path().join("backup"));
        let before = fs::read(&segment).unwrap();
        let reader = (!is_linked).then(|| File::open(&segment).unwrap());
        if is_linked {
            fs::hard_link(&segment, &link).unwrap();
        }

        fill_segments(&mut rig, 3);
        rig.until("retention", |_| !segment.exists());
        fill_segments(&mut rig, 20);
        rig.shutdown();

        let mut after = vec![0; 60_000];
        reader.unwrap_or_else(|| File::open(&link).unwrap()).read_exact(&mut after).unwrap();
        assert!(before.starts_with(&after), "the segment was overwritten; linked: {is_linked}");
    }
}
