//! Many useless connections: some are silent, some send a small or a large request at one byte per second, and some
//! send requests and never read. A well-behaved client is served as before, and the crowd costs little memory. This
//! would break if the broker allocated a frame's announced size, ran a timer or scan per connection and turn, or held a
//! buffer for an idle connection.
//!
//! The log directories are on tmpfs: the crowd does not write, and a shared disk would dominate the measurement.
//!
//! 2,000 connections by default; `RINGLOG_CROWD=10000` and `cargo xtask hostile` take as long as it needs.

use crate::common::witness::{Comparison, StopOnDrop};
use crate::common::{Broker, DRIVERS, HANG_TIMEOUT, timing, tmpfs_dir, until};
use crate::{alone, metadata_frame, without_warnings};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The memory budget for ten thousand connections, in KiB.
const TEN_THOUSAND_KIB: u64 = 64 << 10;

/// The fixed memory allowance for a crowd of any size, in KiB. Pools fill and tables grow on every shard, because the
/// connections are distributed over all of them.
const ANY_KIB: u64 = 28 << 10;

/// The broker closes a connection whose frame is still trickling in after this time.
const FRAME_GRACE: Duration = Duration::from_secs(30);

/// The number of requests that each non-reading connection sends.
const UNREAD: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Connects and sends nothing.
    Silent,
    /// A byte a second of a small request.
    CrawlsSmall,
    /// A byte a second of a request of 1 MiB.
    CrawlsLarge,
    /// Sends requests and reads no response.
    NeverReads,
}

const KINDS: [Kind; 4] = [Kind::Silent, Kind::CrawlsSmall, Kind::CrawlsLarge, Kind::NeverReads];

/// The crowd, and what its crawlers send.
struct Crowd {
    peers: Vec<TcpStream>,
    small: Vec<u8>,
    large: Vec<u8>,
    sent: usize,
}

impl Crowd {
    /// Opens `count` connections. Those that never read send their requests immediately.
    fn gather(broker: &Broker, count: usize) -> Crowd {
        let connect = |_| {
            let peer = TcpStream::connect(broker.address).expect("it listens");
            peer.set_nonblocking(true).expect("a socket option");
            peer
        };
        let client_id = "c".repeat(40);
        let small = metadata_frame(&client_id, Some(Vec::new()));
        let large = [&(1u32 << 20).to_be_bytes()[..], &small[4..], &[0; 4096]].concat();
        let crowd = Crowd { peers: (0..count).map(connect).collect(), small, large, sent: 0 };
        let unread = metadata_frame(&client_id, None).repeat(UNREAD);
        for mut peer in crowd.of(Kind::NeverReads) {
            peer.write_all(&unread).expect("less than a socket's buffer");
        }
        crowd
    }

    fn of(&self, kind: Kind) -> impl Iterator<Item = &TcpStream> {
        self.peers.iter().zip(KINDS.iter().cycle()).filter(move |(_, its)| **its == kind).map(|(peer, _)| peer)
    }

    /// Sends the next byte on each slow connection. Closed connections are not reopened.
    fn crawl(&mut self) {
        for (kind, frame) in [(Kind::CrawlsSmall, &self.small), (Kind::CrawlsLarge, &self.large)] {
            let byte = frame[self.sent % frame.len()];
            self.of(kind).for_each(|mut peer| drop(peer.write(&[byte])));
        }
        self.sent += 1;
    }

    /// The number of connections of this kind that the broker has closed.
    fn gone(&self, kind: Kind) -> usize {
        let is_gone = |mut peer: &TcpStream| match peer.read(&mut [0; 1 << 16]) {
            Ok(count) => count == 0,
            Err(error) => error.kind() != ErrorKind::WouldBlock,
        };
        self.of(kind).filter(|peer| is_gone(peer)).count()
    }
}

/// Crawls every second while `what` runs.
fn while_crawling<T>(crowd: &mut Crowd, what: impl FnOnce() -> T) -> T {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let begin = Instant::now();
                crowd.crawl();
                while begin.elapsed() < Duration::from_secs(1) && !is_over.load(Ordering::Relaxed) {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
        });
        let _ends = StopOnDrop(&is_over);
        what()
    })
}

/// The requested number of connections, capped by this process's file descriptor limit.
fn crowd_size() -> usize {
    let wanted = std::env::var("RINGLOG_CROWD").ok().map_or(2_000, |text| text.parse().expect("a number"));
    let descriptors = node::sys::raise_descriptors().expect("the kernel says");
    // The other half is for a test that runs beside this one, and for the broker's share of them.
    let possible = (descriptors / 2).saturating_sub(100);
    if wanted > possible && wanted > descriptors - 500 {
        skips::skip(&format!("needs {} open files for all connections (ulimit -Hn)", wanted + 500));
        return possible;
    }
    wanted
}

#[test]
fn a_crowd_costs_little_memory_and_delays_no_other_client() {
    let _alone = alone();
    let count = crowd_size();
    for driver in DRIVERS {
        let data = tmpfs_dir();
        let broker = without_warnings(data.path(), &["--io", driver]);
        let mut honest = Comparison::begin(&broker, driver);
        let (before_kib, files) = (broker.peak_kib(), broker.descriptors());
        let begin = Instant::now();
        let mut crowd = Crowd::gather(&broker, count);
        let gathered = begin.elapsed();
        until(|| broker.descriptors() >= files + count / 2, "the crowd is accepted");
        let during = while_crawling(&mut crowd, || honest.report_p99(driver));
        let peak_growth_kib = broker.peak_growth_kib(before_kib);
        let allowed_kib = (TEN_THOUSAND_KIB * count as u64 / 10_000 + ANY_KIB).min(TEN_THOUSAND_KIB);
        println!(
            "figure: {driver}: {count} hostile connections in {gathered:.1?}: {peak_growth_kib} KiB more memory at the peak \
             (allowed {allowed_kib}), {during}"
        );
        assert!(broker.descriptors() >= files + count / 2, "the crowd is still there");
        assert!(peak_growth_kib <= allowed_kib, "{driver}: {peak_growth_kib} KiB");
        if count >= 10_000 {
            let large = crowd.of(Kind::CrawlsLarge).count();
            let mut gone = 0;
            while gone < large && begin.elapsed() < FRAME_GRACE + HANG_TIMEOUT {
                while_crawling(&mut crowd, || std::thread::sleep(Duration::from_secs(1)));
                gone = crowd.gone(Kind::CrawlsLarge);
            }
            println!("figure: {driver}: {gone} of {large} frames that crawl were ended after {:.1?}", begin.elapsed());
            timing::report("slow-frames-closed", driver, begin.elapsed());
            assert!(gone == large && crowd.gone(Kind::Silent) == 0, "{gone} of {large}");
        }
        drop(crowd);
        until(|| broker.descriptors() <= files + 8, "descriptors come back");
        honest.witness.is_served();
    }
}
