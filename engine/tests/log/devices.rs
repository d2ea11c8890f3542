//! Several shards on one disk. If these break, more cores mean more disk operations, or one shard's trouble costs another's records.

use crate::recorder::quiet;
use crate::rig::{DATA, Rig, UID, block_on, has_journal, world};
use engine::internal::{Devices, FlushPolicy, accept_journal_loss};
use engine::io::sim::{Chance, OpKind, SimWorld};
use engine::log::{Durability, LogConfig, LogId, LogLimits, LogName, StorageEvent};
use engine::shard::Io;
use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

fn config() -> LogConfig {
    LogConfig { retention_ms: -1, ..LogConfig::default() }
}

fn limits() -> LogLimits {
    LogLimits { journal_bytes: 8 << 20, journal_flushes_min: 2, idle_ms: 600_000, ..quiet() }
}

/// A process whose shards share its disk. Partition `n` is on shard `n % shards`.
pub(crate) struct Process {
    pub(crate) world: SimWorld,
    pub(crate) shards: Vec<Rig>,
    logs: Vec<LogId>,
}

impl Process {
    pub(crate) fn new(shards: usize, partitions: usize, config: &LogConfig, limits: &LogLimits) -> Process {
        let mut policy = FlushPolicy::default();
        policy.journal_initial_bytes = 1 << 20;
        Process::with_policy(policy, shards, partitions, config, limits)
    }

    pub(crate) fn with_policy(
        policy: FlushPolicy,
        shards: usize,
        partitions: usize,
        config: &LogConfig,
        limits: &LogLimits,
    ) -> Process {
        let (world, devices) = (world(1), Devices::new(shards, policy));
        let mut shards = Rig::sharing(&world, &devices, shards, config, limits);
        let count = shards.len();
        let logs = (0..partitions).map(|n| shards[n % count].find_or_create(n as i32, config)).collect();
        Process { world, shards, logs }
    }

    /// With a journal that is in use.
    pub(crate) fn warmed_up(shards: usize, partitions: usize) -> Process {
        let mut process = Process::new(shards, partitions, &config(), &limits());
        while process.sum(|rig| rig.set().flush_stats().journaled) < 2 * partitions as u64 {
            process.write_all(100);
        }
        process
    }

    /// Without this, a turn that leaves nothing to do sleeps for up to a second.
    pub(crate) fn wake_every(&self, interval: Duration) {
        let io = self.shards[0].io.clone();
        self.shards[0].io.spawn(async move {
            loop {
                io.sleep_until(io.now() + interval).await;
            }
        });
    }

    pub(crate) fn shard_of(&mut self, partition: usize) -> &mut Rig {
        let count = self.shards.len();
        &mut self.shards[partition % count]
    }

    pub(crate) fn until(&mut self, what: &str, mut ready: impl FnMut(&mut Process) -> bool) {
        for _ in 0..100_000 {
            if ready(self) {
                return;
            }
            self.shards.iter_mut().for_each(Rig::turn);
        }
        panic!("timed out waiting for {what}");
    }

    pub(crate) fn is_durable(&mut self, partition: usize) -> bool {
        let id = self.logs[partition];
        let offsets = self.shard_of(partition).set().offsets(id);
        offsets.durable == offsets.end
    }

    pub(crate) fn append(&mut self, partition: usize, bytes: usize) {
        let id = self.logs[partition];
        self.shard_of(partition).append(id, 1, bytes).unwrap();
    }

    pub(crate) fn write(&mut self, partition: usize, bytes: usize) {
        self.append(partition, bytes);
        self.until("durable", |process| process.is_durable(partition));
    }

    /// One request with a batch for every partition.
    pub(crate) fn write_all(&mut self, bytes: usize) {
        let partitions = 0..self.logs.len();
        partitions.clone().for_each(|partition| self.append(partition, bytes));
        self.until("durable", |process| partitions.clone().all(|partition| process.is_durable(partition)));
    }

    pub(crate) fn sum(&mut self, count: impl FnMut(&mut Rig) -> u64) -> u64 {
        self.shards.iter_mut().map(count).sum()
    }

    pub(crate) fn disk_operations(&mut self) -> u64 {
        self.sum(|rig| {
            let work = rig.set().disk_work();
            work.writes + work.flushes + work.journal_blocks
        })
    }

    /// Cuts the power, restarts with one shard, and checks that every log is whole.
    pub(crate) fn check_after_crash(mut self) {
        let end_of = |partition: usize| {
            let id = self.logs[partition];
            let count = self.shards.len();
            self.shards[partition % count].set().offsets(id).end
        };
        let ends = Vec::from_iter((0..self.logs.len()).map(end_of));
        self.world.crash();
        drop(self.shards);

        let mut rig = Rig::simulated(&self.world, &config(), limits());
        for (partition, end) in ends.into_iter().enumerate() {
            let id = rig.logs[&format!("t-{partition}")];
            assert_eq!(rig.set().offsets(id).end, end, "partition {partition}");
            rig.check_whole(id);
        }
    }
}

#[test]
fn a_request_costs_the_same_few_writes_on_any_number_of_shards() {
    for shards in [1, 2, 32, 128] {
        let mut process = Process::warmed_up(shards, 128);
        let blocks = |process: &mut Process| process.sum(|rig| rig.set().disk_work().journal_blocks);
        let before = blocks(&mut process);
        (0..10).for_each(|_| process.write_all(100));
        assert!(blocks(&mut process) - before <= 3 * 10, "{shards} shards: {} blocks", blocks(&mut process) - before);
        assert_eq!(
            process.world.fs_list().iter().filter(|(path, _)| path.extension() == Some("rjnl".as_ref())).count(),
            1
        );
        process.check_after_crash();
    }
}

#[test]
fn logs_that_wait_at_the_in_flight_limit_bypass_the_journal() {
    let mut process = Process::warmed_up(2, 200);
    (0..200).for_each(|partition| process.append(partition, 30_000));
    process.until("the window is full", |process| process.sum(|rig| rig.set().flush_stats().journal_waits) > 0);

    let before = process.sum(|rig| rig.set().flush_stats().to_segment);
    process.write_all(40_000);
    assert!(process.sum(|rig| rig.set().flush_stats().to_segment) >= before + 50);
    process.check_after_crash();
}

#[test]
fn large_journal_blocks_overlap_on_a_slow_disk() {
    let time_with = |overlap_bytes| {
        let mut policy = FlushPolicy::default();
        (policy.overlap_bytes, policy.journal_initial_bytes) = (overlap_bytes, 64 << 20);
        policy.slow_write = Duration::MAX;
        let config = LogConfig { segment_bytes: 1 << 20, preallocate: true, ..config() };
        let mut process =
            Process::with_policy(policy, 1, 40, &config, &LogLimits { journal_bytes: 64 << 20, ..limits() });
        while process.sum(|rig| rig.set().flush_stats().journaled) < 80 {
            process.write_all(100);
        }
        process.world.faults(|faults| faults.disk_latency_ns = 2_000_000..2_000_001);
        process.wake_every(Duration::from_micros(50));

        // Two groups of producers wait for their acknowledgements, and the second starts while the first one's block is in flight.
        let began = process.shards[0].io.now();
        (0..20).for_each(|partition| process.append(partition, 16_000));
        process.shards[0].pass(1);
        let mut batches = 0;
        process.until("400 batches", |process| {
            for partition in 0..40 {
                if process.is_durable(partition) {
                    process.append(partition, 16_000);
                    batches += 1;
                }
            }
            batches >= 400
        });
        process.shards[0].io.now().since(began)
    };
    let (overlapping, serial) = (time_with(FlushPolicy::default().overlap_bytes), time_with(u64::MAX));
    assert!(overlapping * 3 < serial * 2, "{overlapping:?} against {serial:?}");
}

/// Appends a batch every `interval_us` to a disk that takes 2 ms per write. Returns the median latency in microseconds, and the
/// share of group commits that bypassed the journal, after a warm-up.
fn paced_on_a_slow_disk(policy: FlushPolicy, bytes: usize, interval_us: u64) -> (u128, f64) {
    let limits = LogLimits { journal_bytes: 64 << 20, ..limits() };
    let mut process = Process::with_policy(policy, 1, 1, &config(), &limits);
    process.world.faults(|faults| faults.disk_latency_ns = 2_000_000..2_000_001);
    process.wake_every(Duration::from_micros(50));

    let (mut next_at, mut pending, mut latencies) = (process.shards[0].io.now(), VecDeque::new(), Vec::new());
    let mut halfway = None;
    process.until("1,200 batches", |process| {
        let (id, rig) = (process.logs[0], &mut process.shards[0]);
        let (now, offsets) = (rig.io.now(), rig.set().offsets(id));
        while let Some((_, at)) = pending.pop_front_if(|(offset, _)| *offset < offsets.durable) {
            latencies.push(now.since(at).as_micros());
        }
        if now >= next_at {
            rig.append(id, 1, bytes).unwrap();
            pending.push_back((offsets.end, now));
            next_at = now + Duration::from_micros(interval_us);
        }
        if latencies.len() >= 600 {
            halfway.get_or_insert(rig.set().flush_stats());
        }
        latencies.len() >= 1_200
    });

    let (before, after) = (halfway.unwrap(), process.shards[0].set().flush_stats());
    let (direct, journaled) = (after.to_segment - before.to_segment, after.journaled - before.journaled);
    process.until("the last batch", |process| process.is_durable(0));
    process.check_after_crash();
    latencies[600..].sort_unstable();
    (latencies[900], direct as f64 / (direct + journaled) as f64)
}

#[test]
fn a_slow_disk_with_headroom_acknowledges_after_one_journal_write() {
    let mut without = FlushPolicy::default();
    without.slow_write = Duration::MAX;

    for (bytes, interval_us) in [(1_000, 1_170), (16_000, 450)] {
        let [(with, direct), (without, _)] =
            [FlushPolicy::default(), without].map(|policy| paced_on_a_slow_disk(policy, bytes, interval_us));
        assert!(with <= 2_500 && without >= 2_750 && direct == 0.0, "{bytes} bytes: {with} and {without} µs, {direct}");
    }
    // The simulated file system has no journal of its own, which makes a real write to a segment slower.
    let direct = [FlushPolicy::default(), without].map(|policy| paced_on_a_slow_disk(policy, 70_000, 2_500).1);
    assert_eq!(direct, [0.0, 1.0]);
}

#[test]
fn headroom_stops_the_recycling_of_segments_only_for_logs_that_have_a_journal() {
    for (journal_bytes, recycles) in [(8 << 20, false), (0, true)] {
        let config = LogConfig { segment_bytes: 100_000, file_delete_delay_ms: 0, ..config() };
        let mut process = Process::new(1, 1, &config, &LogLimits { journal_bytes, spare_rate_min: 0, ..limits() });
        process.world.faults(|faults| faults.disk_latency_ns = 2_000_000..2_000_001);
        (0..200).for_each(|_| process.write(0, 2_000));

        let (id, rig) = (process.logs[0], &mut process.shards[0]);
        rig.set().advance_log_start(id, 150);
        rig.pass(200);
        let files = process.world.fs_list();
        assert!(files.iter().all(|(path, _)| !path.ends_with("00000000000000000000.log")));
        assert_eq!(files.iter().any(|(path, _)| path.extension() == Some("recycled".as_ref())), recycles, "{files:?}");
    }
}

#[test]
fn a_truncation_waits_for_the_removal_of_a_failed_journal() {
    let mut process = Process::warmed_up(2, 4);
    process.world.faults(|faults| faults.fail_nth(OpKind::WriteV, 1, libc::EIO));
    process.append(1, 100);
    process.until("the failure", |process| process.sum(|rig| rig.set().flush_stats().journal_refusals) > 0);

    let id = process.logs[0];
    let end = process.shard_of(0).set().offsets(id).end;
    process.shard_of(0).set().truncate_suffix(id, end - 1);
    process.until("the truncation", |process| {
        process.shards[0].events.iter().any(|event| matches!(event, StorageEvent::Truncated { .. }))
    });
    assert!(!has_journal(&process.world) && process.shard_of(0).set().offsets(id).end == end - 1);
}

#[test]
fn a_busy_shard_makes_an_idle_one_flush_its_journaled_batches() {
    let mut process = Process::warmed_up(2, 2);
    (0..1_000).for_each(|_| process.write(0, 10_000));
    assert_eq!(process.sum(|rig| rig.set().flush_stats().journal_refusals), 0);
    assert_eq!(process.shards[1].set().disk_work().unwritten_bytes, 0);
    process.check_after_crash();
}

#[test]
fn the_journal_grows_until_write_backs_are_large() {
    let mut process = Process::warmed_up(4, 16);
    (0..100).for_each(|_| process.write_all(4_000));
    let write_backs = |process: &mut Process| process.sum(|rig| rig.set().flush_stats().write_backs);
    let before = write_backs(&mut process);
    (0..200).for_each(|_| process.write_all(4_000));

    // In the journal's first megabyte, each of these would be 40 kB.
    let bytes = 200 * 16 * 4_000 / (write_backs(&mut process) - before);
    assert!(bytes > 100_000, "{bytes} bytes per write-back");
    process.check_after_crash();
}

#[test]
fn a_failed_block_loses_no_shard_s_batches() {
    let mut process = Process::warmed_up(3, 6);
    process.world.faults(|faults| faults.fail_nth(OpKind::WriteV, 1, libc::EIO));
    process.write_all(100);
    process.until("the journal's removal", |process| !has_journal(&process.world));
    process.write_all(100);
    process.check_after_crash();
}

#[test]
fn shards_with_unwritable_logs_in_a_failed_journal_stop_waking_each_other() {
    let mut process = Process::warmed_up(2, 32);
    process.world.faults(|faults| faults.set_odds(Chance::WriteError, 1_000_000));
    (0..32).for_each(|partition| process.append(partition, 100));
    let unwritable =
        |rig: &mut Rig| rig.events.iter().filter(|it| matches!(it, StorageEvent::Unwritable { .. })).count() as u64;
    process.until("all logs are unwritable", |process| process.sum(unwritable) >= 32);
    (0..100).for_each(|_| process.shards.iter_mut().for_each(Rig::turn));

    process.shards[0].turn();
    let deadline = process.shards[0].set().next_deadline();
    process.shards[1].turn();
    assert_eq!(process.shards[0].set().next_deadline(), deadline, "the second shard has woken the first");
}

#[test]
fn the_last_shard_to_stop_cleanly_removes_the_journal() {
    let mut process = Process::warmed_up(2, 2);
    process.world.take_the_clock();
    let stop = |process: &mut Process| {
        let mut rig = process.shards.pop().unwrap();
        let mut shutdown = rig.set.take().unwrap().begin_shutdown(rig.io.now().plus_millis(10_000));
        loop {
            let mut dones = Vec::new();
            rig.io.turn(&mut dones);
            dones.into_iter().for_each(|done| shutdown.handle(done));
            if let Some(result) = shutdown.poll(rig.io.now(), rig.io.wall()) {
                return result.unwrap();
            }
            process.world.advance(Duration::from_micros(200));
        }
    };
    stop(&mut process);
    assert!(has_journal(&process.world), "the other shard still has records there");
    stop(&mut process);
    assert!(!has_journal(&process.world));
}

#[test]
fn every_shard_releases_its_preallocated_space_before_an_append_is_refused() {
    let mut process = Process::new(2, 2, &config(), &LogLimits { journal_bytes: 0, ..limits() });
    (0..8).for_each(|_| process.write(1, 500_000));
    let used = process.world.used_bytes();
    assert!(used > 5_000_000, "{used} bytes are not worth releasing");
    process.world.faults(|faults| faults.capacity = used);

    process.write(0, 500_000);
    assert!(!process.shards[0].events.iter().any(|event| matches!(event, StorageEvent::NonDurableDropped { .. })));
    process.world.faults(|faults| faults.capacity = u64::MAX);
    process.check_after_crash();
}

#[test]
fn an_idle_log_releases_its_preallocated_space() {
    let mut process = Process::new(1, 1, &config(), &LogLimits { idle_ms: 100, ..limits() });
    (0..18).for_each(|_| process.write(0, 1_000_000));
    assert!(process.world.used_bytes() > 22_000_000);
    process.shards[0].pass(1_000);
    assert!(process.world.used_bytes() < 18_100_000, "{} bytes", process.world.used_bytes());
    process.write(0, 100);
    process.check_after_crash();
}

#[test]
fn one_of_many_shards_keeps_a_tail_in_proportion_to_its_writes() {
    let mut process = Process::new(32, 1, &config(), &LogLimits { tail_cache_bytes: 256 << 20, ..limits() });
    process.wake_every(Duration::from_millis(1));
    let mut held_after = |pause_ms| {
        for _ in 0..200 {
            process.write(0, 100_000);
            process.shards[0].pass(pause_ms);
        }
        process.shards[0].set().tail_cache_bytes()
    };
    let (slow, fast) = (held_after(100), held_after(5));
    assert!((1 << 20..4 << 20).contains(&slow) && fast > 16 << 20, "{slow} and {fast} bytes");
}

#[test]
fn interval_durability_shares_the_journal() {
    let config = LogConfig { durability: Durability::Interval { ms: 10 }, ..config() };
    let mut process = Process::new(2, 20, &config, &limits());
    (0..20).for_each(|_| process.write_all(100));
    let before = process.disk_operations();
    (0..20).for_each(|_| process.write_all(100));
    assert!(process.disk_operations() - before < 20 * 4, "{} operations", process.disk_operations() - before);
}

#[test]
fn without_durability_batches_go_to_the_page_cache_and_are_flushed_in_large_pieces() {
    let mut process = Process::new(2, 4, &LogConfig { durability: Durability::None, ..config() }, &limits());
    (0..200).for_each(|_| process.write_all(10_000));

    // A direct write would repeat the block that the previous one ended in.
    let written = process.sum(|rig| rig.set().disk_work().written_bytes);
    assert!(written < 4 * 200 * 10_500, "{written} bytes");
    let flushes = process.sum(|rig| rig.set().disk_work().flushes);
    assert!((4 * 2..=4 * 4).contains(&flushes), "{flushes} flushes");
    assert!(!has_journal(&process.world));
}

#[test]
fn a_new_log_survives_a_crash_while_another_shard_deletes_the_old_one_of_its_name() {
    for turns in 0..20 {
        let mut process = Process::warmed_up(2, 2);
        (0..turns).for_each(|_| process.write_all(100));
        // The flush of the old directory's rename has to wait for a descriptor.
        process.world.faults(|faults| faults.fail_nth(OpKind::SyncDir, 1, libc::EMFILE));
        let deleted = process.logs[0];
        process.shards[0].set().delete(deleted);
        process.until("the rename", |process| process.world.read_file("/data/t-0/ringlog.origin").is_err());

        let (name, uid) = (LogName { dir: Path::new(DATA).join("t-0") }, *b"another-topic-id");
        process.logs[1] = process.shards[1].set().create(name, uid, 0, config(), 0);
        process.write(1, 300);
        process.world.crash();
        drop(process.shards);

        let (mut rig, id) = Rig::simulated(&process.world, &config(), limits()).with_log("t-0");
        assert_eq!((rig.uids["t-0"], rig.set().offsets(id).end), (uid, 1), "after {turns} more writes");
    }
}

/// A process whose journal is in `/journals`, after a power cut.
fn crashed_with_an_external_journal() -> SimWorld {
    let mut process = Process::new(2, 4, &config(), &limits());
    process.world.write_file("/journals/ours-earlier.rjnl", b"replayed").unwrap();
    process.world.write_file("/journals/another-node.rjnl", b"in use").unwrap();
    process.shards[1].set().place_journal(Path::new(DATA), Some("/journals/ours-".into()));
    // The other shard writes first, so it creates the journal.
    (0..30).for_each(|_| process.write(0, 100));
    (0..30).for_each(|_| process.write(2, 100));
    (0..30).for_each(|_| [1, 3].into_iter().for_each(|partition| process.write(partition, 100)));
    (0..30).for_each(|_| process.write_all(100));
    assert!(process.sum(|rig| rig.set().flush_stats().journaled) > 0);
    process.world.crash();
    process.world
}

#[test]
fn a_journal_on_another_device_is_replayed_and_is_needed_for_a_start() {
    let world = crashed_with_an_external_journal();
    let journals = Vec::from_iter(world.fs_list().into_iter().filter(|(path, _)| path.starts_with("/journals")));
    let [(other, _), (ours, 8_392_704)] = &journals[..] else { panic!("{journals:?}") };
    assert!(other.ends_with("another-node.rjnl"));

    let contents = world.read_file(ours).unwrap();
    world.remove_file(ours).unwrap();
    let refusal = Rig::try_boot(Box::new(world.restart()), Path::new(DATA), &config(), limits()).err().unwrap();
    assert!(refusal.contains(&*ours.to_string_lossy()) && refusal.contains("Mount its device"), "{refusal}");

    world.kill();
    world.write_file(ours, &contents).unwrap();
    let mut rig = Rig::simulated(&world, &config(), limits());
    for id in Vec::from_iter(rig.logs.values().copied()) {
        assert_eq!(rig.set().offsets(id).end, 60);
        rig.check_whole(id);
    }
    assert!(rig.logs.len() == 4 && !has_journal(&world));
}

/// Gives up the journal for the four partitions, and for a fifth that has no directory.
fn give_up_journal(world: &SimWorld, turns: usize) -> Result<(), String> {
    let io = Io::new(Box::new(world.restart()));
    let task_io = io.clone();
    let result = block_on(&io, turns, async move {
        let logs = Vec::from_iter((0..5).map(|partition| (format!("/data/t-{partition}").into(), UID, partition)));
        let given_up = accept_journal_loss(&task_io, Path::new("/data/.ringlog/journal-0.rjnl"), &logs).await;
        given_up.map(drop).map_err(|error| error.to_string())
    });
    world.crash();
    io.abandon_tasks();
    result
}

#[test]
fn accepting_a_lost_journal_reuses_no_offset_even_if_it_is_repeated() {
    for turns in (0..120).step_by(17) {
        let world = crashed_with_an_external_journal();
        assert!(give_up_journal(&world, 100_000).is_err_and(|error| error.contains("intact")));

        let is_ours = |path: &Path| path.to_string_lossy().starts_with("/journals/ours-");
        let (journal, _) = world.fs_list().into_iter().find(|(path, _)| is_ours(path)).unwrap();
        world.remove_file(journal).unwrap();
        let _ = give_up_journal(&world, turns);
        if has_journal(&world) {
            give_up_journal(&world, 100_000).unwrap();
        }

        let mut rig = Rig::simulated(&world, &config(), limits());
        for partition in 0..5 {
            let id = rig.logs[&format!("t-{partition}")];
            assert!(rig.set().offsets(id).end >= 1_000_000_000, "{:?}", rig.reports);
            rig.write(id, 1, 100);
            let batches = rig.map_batches(id, |batch| (batch.base_offset(), batch.next_offset()));
            assert!(batches[0].0 == 0 && batches.windows(2).all(|pair| pair[0].1 == pair[1].0), "{batches:?}");
        }
    }
}

#[test]
fn accepting_a_lost_journal_neither_destroys_other_batches_nor_stops_retention() {
    let world = crashed_with_an_external_journal();
    let is_ours = |path: &Path| path.to_string_lossy().starts_with("/journals/ours-");
    world.remove_file(world.fs_list().into_iter().find(|(path, _)| is_ours(path)).unwrap().0).unwrap();
    let segment = "/data/t-0/00000000000000000000.log";
    let mut bytes = world.read_file(segment).unwrap();
    bytes[80] ^= 1;
    world.write_file(segment, &bytes).unwrap();
    give_up_journal(&world, 100_000).unwrap();

    let is_kept = |path: &Path| path.to_string_lossy().starts_with("/data/t-0.") && path.ends_with(&segment[10..]);
    let (kept, _) = world.fs_list().into_iter().find(|(path, _)| is_kept(path)).unwrap();
    assert_eq!(world.read_file(kept).unwrap()[..200], bytes[..200]);

    let limits = LogLimits { retention_check_ms: 50, ..limits() };
    let (mut rig, id) = Rig::simulated(&world, &LogConfig { retention_ms: 1, ..config() }, limits).with_log("t-0");
    rig.write(id, 1, 100);
    rig.pass(1_000);
    assert!(rig.set().offsets(id).start > 1_000_000_000);
}
