//! Floods of short-lived connections, and bursts beyond the connection limit. Well-behaved clients are served as
//! before, and neither descriptors nor memory leak. This would break with a log line or a scan per connection, or if
//! connections took the descriptors that log files need.
//!
//! A flood is a fixed number of connections. In a measured run it goes on for at least `RINGLOG_FLOOD_SECONDS`.

use crate::alone;
use crate::common::witness::{Comparison, StopOnDrop};
use crate::common::{Broker, DRIVERS, HANG_TIMEOUT, ringlog, timing, tmpfs_dir, until};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Memory that may be resident after a flood and was not before, in KiB: pools of idle buffers, however long the flood
/// was.
const LEFT_KIB: u64 = 32 << 10;

/// Descriptors that may be open after a flood and were not before: files of the honest client's topic.
const LEFT_DESCRIPTORS: usize = 8;

fn seconds() -> Duration {
    let text = std::env::var("RINGLOG_FLOOD_SECONDS").ok();
    Duration::from_secs(text.map_or(0, |text| text.parse().expect("a number of seconds")))
}

/// Opens and closes one connection. `number` selects what it sends.
fn connect_and_close(address: SocketAddr, number: usize) -> bool {
    let Ok(mut peer) = TcpStream::connect(address) else {
        // Out of ports for a moment.
        std::thread::sleep(Duration::from_millis(1));
        return false;
    };
    match number % 4 {
        0 => {}
        1 => drop(peer.write(&[0, 0, 0])),
        2 => drop(peer.write(b"GET / HTTP/1.1\r\n\r\n")),
        _ => drop(peer.write(&[0, 0, 0, 14, 0, 18, 0, 0, 0, 0, 0, 1, 0, 4, b'f', b'l', b'o', b'd'])),
    }
    true
}

/// Opens and closes connections until `count` reaches `connections`, or in a measured run until the flood is over.
fn flood(address: SocketAddr, connections: usize, count: &AtomicUsize, is_over: &AtomicBool) {
    let is_measured = timing::is_measured();
    if is_measured {
        // At the lowest priority, the flood's own CPU time does not show up as the broker's latency.
        // SAFETY: a call without pointers; 0 is this thread.
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, 19) };
    }

    while !is_over.load(Ordering::Relaxed) {
        let number = count.load(Ordering::Relaxed);
        if number >= connections && !is_measured {
            return;
        }
        count.fetch_add(usize::from(connect_and_close(address, number)), Ordering::Relaxed);
    }
}

#[test]
fn connections_that_come_and_go_delay_no_other_client() {
    // Each leaves a port in TIME_WAIT. An unbounded flood would take all ports from the tests that run beside it.
    const CONNECTIONS: usize = 4_000;
    let _alone = alone();
    for driver in DRIVERS {
        let broker = Broker::owning(tmpfs_dir(), &["--io", driver]);
        let mut honest = Comparison::begin(&broker, driver);
        let (before_kib, files) = (broker.resident_kib(), broker.descriptors());

        let (address, begin, count, is_over) =
            (broker.address, Instant::now(), AtomicUsize::new(0), AtomicBool::new(false));
        let during = std::thread::scope(|scope| {
            let _ends = StopOnDrop(&is_over);
            for _ in 0..2 {
                scope.spawn(|| flood(address, CONNECTIONS, &count, &is_over));
            }
            loop {
                let during = honest.report_p99(driver);
                if count.load(Ordering::Relaxed) >= CONNECTIONS && begin.elapsed() >= seconds() {
                    break during;
                }
                assert!(begin.elapsed() < seconds() + 2 * HANG_TIMEOUT, "{driver}: connections are not accepted");
            }
        });
        let count = count.into_inner();
        let flood = format!("flood: {count} connections, {:.0} a second", count as f64 / begin.elapsed().as_secs_f64());

        until(|| broker.descriptors() <= files + LEFT_DESCRIPTORS, "descriptors come back");
        let left_kib = broker.resident_kib().saturating_sub(before_kib);
        let lines = broker.log_so_far().len();
        println!("figure: {driver}: {flood}: {during}; {left_kib} KiB more memory afterwards, {lines} lines logged");
        assert!(left_kib <= LEFT_KIB, "{driver}: {left_kib} KiB");
        let lines_max = 20 * 2 * (begin.elapsed().as_secs() as usize + 2);
        assert!(lines <= lines_max, "{driver}: {lines} lines for {count} connections");
        honest.witness.is_served();
    }
}

/// Bursts of ten times `max.connections`.
#[test]
fn bursts_beyond_the_connection_limit_are_rejected() {
    const MAX: usize = 200;
    if node::sys::raise_descriptors().expect("the kernel says") < 4096 {
        return skips::skip("needs 4096 open files (ulimit -Hn)");
    }
    let _alone = alone();
    for driver in DRIVERS {
        let broker = Broker::owning(tmpfs_dir(), &["--io", driver, "--override", "max.connections=200"]);
        let mut honest = Comparison::begin(&broker, driver);
        let files = broker.descriptors();
        let mut peak = 0;
        for _ in 0..3 {
            let burst: Vec<TcpStream> =
                (0..10 * MAX).map(|_| TcpStream::connect(broker.address).expect("it listens")).collect();
            honest.witness.is_served();
            peak = peak.max(broker.descriptors());
            let is_open = |mut peer: &TcpStream| {
                peer.set_nonblocking(true).expect("a socket option");
                peer.read(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
            };
            // The witness has one of the connections.
            until(|| burst.iter().filter(|peer| is_open(peer)).count() < MAX, "connections over the limit are closed");
            peak = peak.max(broker.descriptors());
        }
        let during = honest.report_p99(driver);
        println!("figure: {driver}: bursts of {} with {MAX} allowed: {during}", 10 * MAX);
        assert!(peak <= files + MAX + LEFT_DESCRIPTORS, "{driver}: {peak} descriptors");
        until(|| broker.descriptors() <= files + LEFT_DESCRIPTORS, "descriptors come back");
        assert_eq!(broker.client().list_offset("honest", 0, -2), (0, 0), "{driver}: there is room again");
    }
}

/// Connections must not take the descriptors that the logs need for their files.
#[test]
fn a_crowd_leaves_descriptors_for_files() {
    let _alone = alone();
    for driver in DRIVERS {
        let data = tmpfs_dir();
        let plain = ringlog(data.path(), &["--io", driver, "--shards", "1"]);
        let mut command = crate::common::isolated("sh");
        command.args(["-c", "ulimit -n 160; exec \"$0\" \"$@\""]).arg(plain.get_program()).args(plain.get_args());
        let broker = Broker::spawn(command);
        let mut witness = broker.client();
        let crowd: Vec<TcpStream> = (0..400).map(|_| TcpStream::connect(broker.address).expect("it listens")).collect();
        for topic in ["a", "b", "c"] {
            assert_eq!(witness.create_topic(topic, 1), 0, "{driver}");
            assert_eq!(witness.produce(topic, 0, &["x"]), (0, 0), "{driver}");
        }
        drop(crowd);
        until(|| broker.descriptors() < 80, "descriptors come back");
        assert_eq!(broker.client().fetch_all("a", 0), ["x"], "{driver}");
    }
}
