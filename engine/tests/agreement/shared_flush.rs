//! A shared flush makes direct writes to all of its files survive a power cut, as it does on the simulated disk.

use super::{mount, real_driver};
use engine::io::{FileId, Op, OpenMode, Owner, Token};
use engine::mem::{BLOCK, Slice};
use engine::shard::Io;
use loopdisk::FileSystem;
use std::path::{Path, PathBuf};

const FILES: usize = 20;

fn run(io: &Io, op: Op) -> u32 {
    io.block_on(io.call(op), |_| ()).result.expect("the disk is healthy")
}

fn open(io: &Io, path: PathBuf, mode: OpenMode) -> FileId {
    FileId(run(io, Op::Open { path, mode, len: 0 }))
}

/// Returns false if the driver declines.
fn flush_together(io: &Io, files: &[FileId]) -> bool {
    let is_submitted = io.with_driver(|driver| driver.submit_shared_sync(Token::new(Owner::Node, 1), files));
    let mut completions = Vec::new();
    while is_submitted && completions.is_empty() {
        io.park(Some(io.now().plus_millis(10)));
        io.turn(&mut completions);
    }
    assert!(completions.iter().all(|done| done.result.is_ok()), "{completions:?}");
    is_submitted
}

/// Writes a block into the preallocated space of each file in `dir`.
fn write_blocks(io: &Io, dir: &Path) -> Vec<FileId> {
    std::fs::create_dir(dir).expect("new");
    let files = Vec::from_iter((0..FILES).map(|n| open(io, dir.join(n.to_string()), OpenMode::CreateDirect)));
    for &file in &files {
        run(io, Op::Allocate { file, at: 0, len: 4 * BLOCK as u64 });
    }
    nix::unistd::syncfs(std::fs::File::open(dir).expect("new")).expect("the file system is healthy");
    for &file in &files {
        run(io, Op::WriteV { file, at: 0, bufs: vec![Slice::copy_of(&[7; BLOCK])] });
    }
    files
}

#[test]
fn a_shared_flush_covers_all_of_its_files() {
    for disk in [FileSystem::Ext4, FileSystem::Xfs].into_iter().filter_map(mount) {
        // The last is the control.
        for (uring, is_flushed) in [(false, true), (true, true), (false, false)] {
            let (io, dir) = (Io::new(real_driver(uring)), disk.path().join(format!("{uring}-{is_flushed}")));
            let files = write_blocks(&io, &dir);
            assert!(!is_flushed || flush_together(&io, &files));
            disk.cut_power().expect("it is mounted");
            for file in files {
                run(&io, Op::Close { file });
            }
            drop(io);
            disk.power_up().expect("its journal is good");

            let has_block = |n: &usize| std::fs::read(dir.join(n.to_string())).expect("it was durable")[0] == 7;
            assert_eq!((0..FILES).filter(has_block).count() == FILES, is_flushed, "{}", dir.display());
        }
    }
}

#[test]
fn buffered_files_and_those_of_another_file_system_share_no_flush() {
    let (Some(first), Some(second)) = (mount(FileSystem::Ext4), mount(FileSystem::Ext4)) else { return };
    let io = Io::new(real_driver(false));
    let direct = open(&io, first.path().join("direct"), OpenMode::CreateDirect);
    let buffered = open(&io, first.path().join("buffered"), OpenMode::Write);
    let foreign = open(&io, second.path().join("direct"), OpenMode::CreateDirect);
    assert_eq!([direct, buffered, foreign].map(|other| flush_together(&io, &[direct, other])), [true, false, false]);
}
