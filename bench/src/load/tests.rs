//! Tests the load generator against a fake broker that validates its requests.

use super::fake::Fake;
use super::{
    LoadError, Options, Pace, Plan, ReadMode, Readers, RequestKind, Window, Writers, run, run_until, run_with,
};
use crate::frames;
use crate::stats::Stats;
use protocol::batch::BatchView;
use protocol::compress::Codec;
use std::time::Duration;

const HANG: Duration = Duration::from_secs(60);

fn writers(partitions: i32, connections: usize, pace: Pace, batch_bytes: usize) -> Writers {
    Writers { pace, batch_bytes, ..Writers::new("t", partitions, connections) }
}

fn readers(topic: &str, partitions: i32, connections: usize, mode: ReadMode) -> Readers {
    Readers { topic: topic.into(), partitions, connections, max_bytes: 10_000, mode }
}

/// Ends after `bytes_max` bytes. Its duration is only a hang timeout.
fn window(bytes_max: u64) -> Window {
    Window { warm_up: Duration::ZERO, duration: HANG, bytes_max, ..Window::default() }
}

fn drive(fake: &Fake, writers: Option<Writers>, readers: Option<Readers>, window: Window) -> Result<Stats, LoadError> {
    run(&Plan { address: fake.address, writers, readers, window }, || ())
}

/// Produces until `enough` returns true.
fn write_until(fake: &Fake, writers: Writers, enough: impl Fn() -> bool) -> Stats {
    let plan = Plan { address: fake.address, writers: Some(writers), readers: None, window: window(u64::MAX) };
    run_until(&plan, || (), enough).unwrap()
}

#[test]
fn a_closed_loop_reaches_every_partition_with_whole_batches() {
    for (partitions, connections, batch, depth) in [(3, 5, 50_000, 2), (7, 2, 1, 4), (1, 1, 9_000, 1)] {
        let fake = Fake::start();
        let writers = writers(partitions, connections, Pace::Closed { depth }, batch);
        let stats = write_until(&fake, writers, || (0..partitions).all(|p| fake.count("t", p) > 20));
        assert!(stats.writes.requests > 10, "{} requests", stats.writes.requests);
        assert!((0..partitions).all(|p| fake.count("t", p) > 0), "a partition got nothing");
        let stored: usize = (0..partitions).map(|p| fake.count("t", p)).sum();
        // Requests that are in flight at the end are stored but not counted.
        let in_flight = connections * depth;
        assert!((stats.writes.requests as usize..=stats.writes.requests as usize + in_flight).contains(&stored));
    }
}

#[test]
fn an_open_loop_keeps_its_rate_and_counts_from_when_a_request_was_due() {
    let fake = Fake::start();
    fake.logs.lock().unwrap().delay = Duration::from_millis(20);
    // Request 25 is due after 120 ms, and its response takes at least 25 times 20 ms. Load only adds to that.
    let bytes = 25 * frames::batch(1, 100, 0).0.len() as u64;
    let stats = drive(&fake, Some(writers(1, 1, Pace::Open { per_s: 200.0 }, 1)), None, window(bytes)).unwrap();
    assert!(stats.writes.requests >= 25, "{} responses", stats.writes.requests);
    let worst = stats.writes.latency.at(100.0);
    assert!(worst > 250_000, "a queue that grows shows in the latency: {worst} µs");
    println!("timing: generator-busy {:.0} 0 per second of an open loop", stats.generator_busy * 1e6);
}

#[test]
fn the_window_begins_after_the_warm_up_requests_and_ends_at_its_byte_limit() {
    let fake = Fake::start();
    let mut began = None;
    let plan = Plan {
        address: fake.address,
        writers: Some(writers(1, 1, Pace::Closed { depth: 1 }, 1)),
        readers: None,
        window: Window { warm_up_requests: 200, ..window(17_000) },
    };
    let stats = run(&plan, || began = Some(fake.count("t", 0))).unwrap();
    assert!(began.unwrap() >= 200, "counted from {began:?} on");
    assert!(stats.writes.bytes >= 17_000 && stats.writes.bytes < 18_000, "{} bytes", stats.writes.bytes);
}

#[test]
fn fetching_repeats_and_counts_only_complete_batches() {
    let fake = Fake::start();
    let (batch, _) = frames::batch(3_000, 100, 0);
    fake.fill("cold", 0, &batch, 10);
    let stats = drive(&fake, None, Some(readers("cold", 1, 3, ReadMode::Repeat)), window(300_000)).unwrap();
    assert!(stats.reads.requests > 12, "{} responses", stats.reads.requests);
    assert_eq!(stats.reads.bytes % batch.len() as u64, 0, "the cut batch behind the last does not count");
    // Responses hold three batches and a half; the tenth comes alone.
    assert!(stats.reads.bytes > 2 * stats.reads.requests * batch.len() as u64);
}

#[test]
fn catching_up_reads_everything_once_and_ends() {
    let fake = Fake::start();
    let (batch, _) = frames::batch(3_000, 100, 0);
    (0..2).for_each(|p| fake.fill("cold", p, &batch, 40));
    let pace = Pace::Open { per_s: 500.0 };
    let stats =
        drive(&fake, Some(writers(2, 2, pace, 1_000)), Some(readers("cold", 2, 2, ReadMode::Once)), window(u64::MAX))
            .unwrap();
    assert_eq!(stats.reads.bytes, 80 * batch.len() as u64);
    assert!(stats.elapsed < HANG, "it ends when all is read");
}

#[test]
fn readers_begin_at_their_start_offsets() {
    let fake = Fake::start();
    let (batch, records) = frames::batch(3_000, 100, 0);
    (0..2).for_each(|p| fake.fill("t", p, &batch, 10));
    let plan = Plan {
        address: fake.address,
        writers: None,
        readers: Some(readers("t", 2, 2, ReadMode::Once)),
        window: window(u64::MAX),
    };
    let options = Options { start_offsets: vec![7 * records as i64], ..Options::default() };
    assert_eq!(run_with(&plan, &options, || (), || false).unwrap().reads.bytes, 13 * batch.len() as u64);
}

#[test]
fn end_to_end_every_batch_is_delivered_once() {
    let fake = Fake::start();
    let pace = Pace::Open { per_s: 400.0 };
    let plan = Plan {
        address: fake.address,
        writers: Some(writers(4, 2, pace, 1_000)),
        readers: Some(readers("t", 4, 4, ReadMode::Follow)),
        window: window(u64::MAX),
    };
    let stats = run_until(&plan, || (), || fake.logs.lock().unwrap().consumed.values().sum::<usize>() > 50).unwrap();
    let stored: usize = (0..4).map(|p| fake.count("t", p)).sum();
    let delivered = stats.delivered.requests as usize;
    assert!(delivered > 50 && delivered <= stored, "{delivered} delivered of {stored}");
    println!("timing: delivery {} 0 fifth percentile", stats.delivered.latency.at(5.0));
}

#[test]
fn commits_keep_every_group_busy_and_count_as_requests() {
    let fake = Fake::start();
    let writers = Writers { kind: RequestKind::Commits, ..writers(1, 5, Pace::Closed { depth: 3 }, 0) };
    let stats =
        write_until(&fake, writers, || fake.logs.lock().unwrap().commits.values().filter(|n| **n > 10).count() == 5);
    let logs = fake.logs.lock().unwrap();
    assert_eq!(logs.commits.len(), 5, "a group a connection");
    let stored: usize = logs.commits.values().sum();
    let counted = stats.writes.requests as usize;
    assert!(counted > 10 && (counted..=counted + 5 * 3).contains(&stored), "{counted} counted, {stored} stored");
}

#[test]
fn a_refusal_ends_the_run_with_its_code() {
    let fake = Fake::start();
    fake.logs.lock().unwrap().refuse_after = Some(5);
    let error = drive(&fake, Some(writers(1, 1, Pace::Closed { depth: 1 }, 1)), None, window(u64::MAX)).unwrap_err();
    assert_eq!(error.to_string(), "connection 0: the broker answered error 2 (CORRUPT_MESSAGE)");
}

#[test]
fn threads_read_everything_once_and_end_with_the_last_reader() {
    let fake = Fake::start();
    let (batch, _) = frames::batch(3_000, 100, 0);
    (0..5).for_each(|p| fake.fill("t", p, &batch, 10 + 30 * p as usize));
    let readers = Some(readers("t", 5, 5, ReadMode::Once));
    let plan = Plan { address: fake.address, writers: None, readers, window: window(u64::MAX) };

    let stats = run_with(&plan, &Options { threads: 3, ..Options::default() }, || (), || false).unwrap();
    assert_eq!(stats.reads.bytes, 350 * batch.len() as u64);
    assert!(stats.elapsed < HANG);
}

#[test]
fn on_several_threads_each_reader_knows_when_its_batches_were_due() {
    for (partitions, connections) in [(7, 3), (3, 7)] {
        let fake = Fake::start();
        let plan = Plan {
            address: fake.address,
            writers: Some(writers(partitions, connections, Pace::Open { per_s: 1_000.0 }, 1_000)),
            readers: Some(readers("t", partitions, partitions as usize, ReadMode::Follow)),
            window: window(u64::MAX),
        };
        let consumed = || Vec::from_iter(fake.logs.lock().unwrap().consumed.values().copied());
        let enough = || consumed().iter().filter(|batches| **batches > 5).count() == partitions as usize;

        let stats = run_with(&plan, &Options { threads: 2, ..Options::default() }, || (), enough).unwrap();
        assert!(stats.delivered.requests as usize >= consumed().iter().sum(), "{connections} connections");
    }
}

#[test]
fn an_error_on_another_thread_ends_the_run() {
    let (healthy, refusing) = (Fake::start(), Fake::start());
    refusing.logs.lock().unwrap().refuse_after = Some(0);
    let leaders = vec![healthy.address, refusing.address];
    let writers = Some(Writers { leaders, ..writers(2, 2, Pace::Closed { depth: 1 }, 1) });
    let plan = Plan {
        address: healthy.address,
        writers,
        readers: None,
        window: Window { duration: Duration::MAX, ..window(u64::MAX) },
    };

    let error = run_with(&plan, &Options { threads: 2, ..Options::default() }, || (), || false).unwrap_err();
    assert!(error.to_string().ends_with("(CORRUPT_MESSAGE)"), "{error}");
}

#[test]
fn each_connection_sends_its_own_compressed_batch_and_counts_its_size() {
    let fake = Fake::start();
    let writers = Writers { kind: RequestKind::Json(Codec::Lz4), ..writers(2, 2, Pace::Closed { depth: 1 }, 4_000) };
    let stats = write_until(&fake, writers, || (0..2).all(|p| fake.count("t", p) > 2));

    let logs = fake.logs.lock().unwrap();
    let [first, second] = [0, 1].map(|partition| &logs.batches[&("t".to_owned(), partition)][0].0);
    assert_ne!(first, second);
    assert_eq!(BatchView::parse(first).unwrap().0.codec(), Codec::Lz4);
    assert_eq!(stats.writes.records, 10 * stats.writes.requests);
    let mean_bytes = (stats.writes.bytes / stats.writes.requests) as usize;
    assert!((first.len().min(second.len())..=first.len().max(second.len())).contains(&mean_bytes));
}
