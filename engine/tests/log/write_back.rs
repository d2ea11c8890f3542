//! Many busy logs on one journal. If these break, each few kilobytes cost several disk requests, a slow disk or a restart makes
//! throughput collapse, or a failed flush goes unnoticed.

use crate::devices::Process;
use crate::recorder::quiet;
use crate::rig::{Rig, has_journal, new_log};
use engine::internal::FlushPolicy;
use engine::io::sim::{OpKind, SimWorld};
use engine::log::{LogConfig, LogLimits, StorageEvent};

fn config() -> LogConfig {
    LogConfig { retention_ms: -1, ..LogConfig::default() }
}

fn limits(journal_bytes: u64) -> LogLimits {
    LogLimits { journal_bytes, journal_flushes_min: 2, idle_ms: 3_600_000, checkpoint_ms: 3_600_000, ..quiet() }
}

/// Each log has been written back a few times, and all flushes can be shared.
fn busy(shards: usize, partitions: usize, journal_bytes: u64) -> Process {
    let mut policy = FlushPolicy::default();
    policy.shared_flush_logs_min = 8;
    let mut process = Process::with_policy(policy, shards, partitions, &config(), &limits(journal_bytes));
    while process.sum(|rig| rig.set().flush_stats().write_backs) < 2 * partitions as u64 {
        process.write_all(1_000);
    }
    process
}

fn unwritable(rig: &mut Rig) -> u64 {
    rig.events.iter().filter(|event| matches!(event, StorageEvent::Unwritable { .. })).count() as u64
}

#[test]
fn sweeps_write_each_block_once_and_share_their_flushes() {
    for shards in [1, 2] {
        let mut process = busy(shards, 240, 6 << 20);
        let work = |process: &mut Process| {
            [
                process.sum(|rig| rig.set().disk_work().writes),
                process.sum(|rig| rig.set().disk_work().written_bytes),
                process.sum(|rig| rig.set().disk_work().flushes),
            ]
        };
        let before = work(&mut process);
        (0..40).for_each(|_| process.write_all(1_000));
        let after = work(&mut process);
        let [writes, bytes, flushes] = [0, 1, 2].map(|at| after[at] - before[at]);

        assert!(bytes % 4096 == 0 && bytes / writes > 15_000, "{bytes} bytes in {writes} writes");
        assert!(flushes > 0 && flushes * 4 < writes, "{flushes} flushes for {writes} writes");
        process.check_after_crash();
    }
}

#[test]
fn a_failed_shared_flush_takes_its_logs_offline_and_the_journal_keeps_their_batches() {
    let mut process = busy(1, 240, 6 << 20);
    process.world.faults(|faults| faults.fail_nth(OpKind::SyncData, 1, libc::EIO));
    for partition in (0..240).cycle() {
        process.append(partition, 1_000);
        if partition % 8 == 7 {
            let are_durable = |it: &mut Process| (partition - 7..=partition).all(|partition| it.is_durable(partition));
            process.until("durable", |it| are_durable(it) || it.sum(unwritable) > 0);
            process.shards[0].pass(5);
            if process.sum(unwritable) > 0 {
                break;
            }
        }
    }

    process.shards[0].pass(2_000);
    let count = process.sum(unwritable);
    assert!((2..120).contains(&count), "{count} logs are unwritable");
    process.check_after_crash();
}

#[test]
fn a_full_journal_is_not_bypassed_while_write_back_advances() {
    let mut process = busy(1, 600, 1 << 20);
    process.world.faults(|faults| faults.disk_latency_ns = 600_000_000..600_000_001);
    let bypassed = |process: &mut Process| {
        process.sum(|rig| rig.set().flush_stats().to_segment + rig.set().flush_stats().journal_refusals)
    };
    let before = bypassed(&mut process);
    (0..3).for_each(|_| process.write_all(1_000));
    assert_eq!(bypassed(&mut process), before);
    process.check_after_crash();
}

#[test]
fn a_restart_keeps_the_journals_file_but_none_of_its_records() {
    const JOURNAL_BYTES: usize = 1 << 20;
    let has_spare =
        |world: &SimWorld| world.fs_list().iter().any(|(path, _)| path.extension() == Some("erased".as_ref()));
    for is_clean in [true, false] {
        let (world, mut rig, id) = new_log(1, config(), limits(JOURNAL_BYTES as u64));
        for _ in 0..400 {
            rig.write(id, 1, 3_000);
            // A fast log would bypass the journal.
            rig.pass(1);
        }
        let rig = match is_clean {
            true => {
                rig.shutdown();
                Rig::simulated(&world, &config(), limits(JOURNAL_BYTES as u64))
            }
            false => rig.restart_after(SimWorld::crash, &world),
        };
        assert!(has_spare(&world) && !has_journal(&world));

        // The stale records would bring these batches back.
        let (mut rig, id) = rig.with_log("t-0");
        rig.set().truncate_suffix(id, 300);
        rig.until_truncated();
        (0..3).for_each(|_| rig.write(id, 1, 100));
        assert_eq!(rig.set().flush_stats().to_segment, 0, "the first batches wait for the journal");
        let journal = world.read_file("/data/.ringlog/journal-0.rjnl").unwrap();
        assert!(!has_spare(&world) && journal[JOURNAL_BYTES / 2 + 4096..].iter().any(|byte| *byte != 0));

        let end = rig.set().offsets(id).end;
        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        assert_eq!(rig.set().offsets(id).end, end);
        rig.check_whole(id);
    }
}
