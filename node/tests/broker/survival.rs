//! Acknowledged records survive however the process ends.

use crate::common::{Broker, EVERY_DRIVER, temp_dir, timing};
use std::io::Write;

#[test]
fn a_restart_keeps_everything() {
    for driver in EVERY_DRIVER {
        let data = temp_dir();
        // The number of shards may change at any start.
        for (round, shards) in ["1", "2", "1"].into_iter().enumerate() {
            let broker = Broker::start(data.path(), &["--io", driver, "--shards", shards]);
            let mut client = if round == 0 { broker.client_with_topic("kept", 2) } else { broker.client() };
            for partition in 0..2 {
                assert_eq!(client.produce("kept", partition, &[&format!("{round}")]), (0, round as i64));
                let expect: Vec<String> = (0..=round).map(|i| i.to_string()).collect();
                assert_eq!(client.fetch_all("kept", partition), expect, "{driver}");
            }
            broker.stop();
        }
    }
}

/// Each driver reads what another wrote, after a clean shutdown and after a kill.
#[test]
fn the_driver_may_change_at_any_start() {
    let data = temp_dir();
    let mut acknowledged = Vec::new();
    for (round, driver) in EVERY_DRIVER.into_iter().chain(EVERY_DRIVER.into_iter().rev()).enumerate() {
        let broker = Broker::start(data.path(), &["--io", driver]);
        let mut client = if round == 0 { broker.client_with_topic("kept", 1) } else { broker.client() };
        assert_eq!(client.fetch_all("kept", 0), acknowledged, "{driver} in round {round}");
        for size in [10, 5_000, 100_000] {
            let value = format!("{driver} {round} {}", "x".repeat(size));
            assert_eq!(client.produce("kept", 0, &[&value]), (0, acknowledged.len() as i64), "{driver}");
            acknowledged.push(value);
        }
        if round % 2 == 0 { broker.kill() } else { broker.stop() }
    }
}

/// The first retention check may run before the topics' configs are loaded from the metadata.
#[test]
fn retention_waits_for_the_settings() {
    for driver in EVERY_DRIVER {
        let data = temp_dir();
        // The client's records are from 2023, which the default of a week would delete.
        let keep = ["--override", "log.retention.ms=-1", "--override", "log.retention.check.interval.ms=1"];
        let args = [&["--io", driver][..], &keep].concat();
        for round in 0..3 {
            let broker = Broker::start(data.path(), &args);
            let mut client = if round == 0 { broker.client_with_topic("kept", 1) } else { broker.client() };
            assert_eq!(client.produce("kept", 0, &["x"]), (0, round));
            assert_eq!(client.fetch_all("kept", 0).len() as i64, round + 1, "{driver} round {round}");
            broker.kill();
        }
    }
}

#[test]
fn kill_9_loses_nothing_acknowledged() {
    for driver in EVERY_DRIVER {
        let data = temp_dir();
        let mut acknowledged = Vec::new();
        for round in 0..5 {
            let broker = Broker::start(data.path(), &["--io", driver]);
            let mut client = if round == 0 { broker.client_with_topic("kept", 1) } else { broker.client() };
            assert_eq!(client.fetch_all("kept", 0), acknowledged, "{driver} round {round}");
            for i in 0..50 {
                let value = format!("{round}.{i}");
                assert_eq!(client.produce("kept", 0, &[&value]), (0, acknowledged.len() as i64));
                acknowledged.push(value);
            }
            broker.kill();
        }
    }
}

#[test]
fn signals_end_in_time_whatever_connections_do() {
    for (driver, signal) in EVERY_DRIVER.into_iter().zip(["TERM", "INT"].into_iter().cycle()) {
        let mut broker = Broker::fresh(&["--io", driver]);
        let mut client = broker.client_with_batch("t", &["x"]);
        let mut half_way = broker.client();
        half_way.stream.write_all(&[0, 0, 1, 0, 7]).expect("it reads");
        let mut waiting = broker.client();
        // Far beyond the hang timeout: a stop that waits for this fetch fails the test.
        waiting.send_long_poll("t", 0, 1, 3_600_000);
        broker.signal(signal);
        let status = timing::measure("stop", driver, || broker.wait());
        assert!(status.success(), "{driver}: {status}");
        assert!(client.is_closed());
    }
}
