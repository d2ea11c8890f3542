//! QUIC against TLS over TCP on an emulated WAN link: replication, MirrorMaker 2, and Java clients.
//!
//! [`direction`] models the link's effect on packets, and [`line`] applies it between two network namespaces. [`cells`]
//! lists the measurements; [`replication`], with its [`traffic`], and [`clients`] carry them out. [`progress`] computes
//! the figures, and [`report::wan`](crate::report::wan) presents them.
//!
//! * Eight partitions saturate the link with incompressible 16 KB batches. The quiet partition gets 100 bytes 100 times
//!   per second.
//! * Goodput is the least-squares slope through a remote consumer's deliveries. `<` and `>` mark a figure that is only
//!   a bound.
//! * CPU time covers both regions' processes. The kernel's receive path, and what TCP sends in reaction to an ACK, run
//!   on the emulator's thread and are not counted, which favours TCP.

mod cells;
mod clients;
mod direction;
mod line;
mod progress;
mod replication;
mod traffic;

pub use crate::transactors::Failure;
pub use cells::{Cell, GROUPS, run};
pub use direction::Shape;
pub use line::{Link, Site};
pub use traffic::{PARTITIONS, TOPIC};

use crate::estimate::Estimate;
use crate::frames;
use crate::load::send_request;
use crate::measure::Context;
use crate::peers::regions::{Replicator, three_nodes};
use nix::sys::signal::Signal;
use protocol::messages::MetadataResponse;
use serde_json::{Value, json};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// 100 ms and 100 Mbit/s.
pub const CLEAN: Shape =
    Shape { round_trip: Duration::from_millis(100), bytes_per_s: 12.5e6, loss: 0.0, burst: 1.0, is_down: false };
/// A sweep for [`Plan::losses`]: the share of the packets that are lost, and how many in a row.
pub const LOSSES: [(f64, f64); 5] = [(0.0, 1.0), (0.001, 1.0), (0.01, 1.0), (0.02, 1.0), (0.01, 4.0)];
/// The length of the link outage.
pub const OUTAGE: Duration = Duration::from_secs(30);

/// The warm-up after a change of the link or the rate.
const SETTLE: Duration = Duration::from_secs(4);
/// The longest wait for records to be replicated, or for a change of the cluster's membership.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The number of kills per transport. They alternate between the active controller and another node.
const KILLS: usize = 12;

/// One replication setup.
#[derive(Clone, Copy, Debug)]
pub struct Contender {
    /// On the command line and in results.
    pub name: &'static str,
    /// Its display name.
    pub title: &'static str,
    replicator: Replicator,
    /// The TCP congestion control.
    congestion: &'static str,
}

/// All replication setups.
pub const CONTENDERS: [Contender; 8] = [
    Contender { name: "quic", title: "QUIC", replicator: Replicator::Region("quic", 0), congestion: "bbr" },
    Contender {
        name: "quic-1",
        title: "QUIC, 1 fetcher",
        replicator: Replicator::Region("quic", 1),
        congestion: "bbr",
    },
    Contender { name: "tcp-bbr", title: "TLS, BBR", replicator: Replicator::Region("tcp", 0), congestion: "bbr" },
    Contender {
        name: "tcp-bbr-9",
        title: "TLS, BBR, 16 fetchers",
        replicator: Replicator::Region("tcp", 16),
        congestion: "bbr",
    },
    Contender { name: "tcp-cubic", title: "TLS, CUBIC", replicator: Replicator::Region("tcp", 0), congestion: "cubic" },
    Contender {
        name: "tcp-cubic-9",
        title: "TLS, CUBIC, 16 fetchers",
        replicator: Replicator::Region("tcp", 16),
        congestion: "cubic",
    },
    Contender {
        name: "mm2-tuned",
        title: "MirrorMaker 2 tuned, TLS, BBR",
        replicator: Replicator::Mirror(true),
        congestion: "bbr",
    },
    Contender {
        name: "mm2",
        title: "MirrorMaker 2 defaults, TLS, CUBIC",
        replicator: Replicator::Mirror(false),
        congestion: "cubic",
    },
];

/// What is measured of one contender.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The loss rates and burst lengths, such as those in [`LOSSES`].
    pub losses: Vec<(f64, f64)>,
    /// The measured time at each loss rate.
    pub time: Duration,
    /// Whether to measure an outage too.
    pub has_outage: bool,
}

/// Measures a contender, and gives each result to `keep`.
pub fn measure(
    contender: &Contender,
    plan: &Plan,
    context: &Context,
    mut keep: impl FnMut(Value),
) -> Result<(), Failure> {
    let cells = plan.losses.iter().map(|&(loss, burst)| Cell::at_loss(*contender, loss, burst));
    for cell in cells.chain(plan.has_outage.then(|| Cell::outage(*contender))) {
        cell.measure(plan.time, context)?.into_iter().for_each(&mut keep);
    }
    Ok(())
}

/// Kills nodes of a cluster repeatedly, and measures the time until another node drops them from its Metadata response.
pub fn deaths(transport: &str, context: &Context) -> Result<Value, Failure> {
    let link = Link::new(CLEAN, "reno", 1)?;
    let mut nodes = three_nodes(transport, &link.near, context)?;
    link.near.within(|| {
        // Returns the broker count and controller id that a node reports.
        let query = |address| -> Result<(usize, i32), Failure> {
            let response = send_request(address, &frames::metadata(TOPIC)?)?;
            let response = MetadataResponse::decode(&mut frames::body(&response)?, frames::METADATA_VERSION)?;
            Ok((response.brokers.len(), response.controller_id))
        };
        let await_brokers = |address, count| {
            let began = Instant::now();
            while query(address)?.0 != count {
                if began.elapsed() > TIMEOUT {
                    return Err(Failure::from(format!("{address} did not report {count} brokers in time")));
                }
                std::thread::sleep(Duration::from_millis(2));
            }
            Ok(began.elapsed().as_secs_f64() * 1e3)
        };
        let mut times = [Vec::new(), Vec::new()];
        for turn in 0..KILLS {
            nodes.iter_mut().try_for_each(|node| {
                node.wait_for_port().map_err(Failure::from).and_then(|()| await_brokers(node.address, 3).map(drop))
            })?;
            std::thread::sleep(Duration::from_millis(400 + 37 * turn as u64));
            let controller = usize::try_from(query(nodes[0].address)?.1)?;
            let victim = (controller + turn % 2) % nodes.len();
            nodes[victim].signal(Signal::SIGKILL);
            times[turn % 2].push(await_brokers(nodes[(victim + 1) % nodes.len()].address, 2)?);
            nodes[victim].kill_and_restart()?;
        }
        let [controller, other] = times.map(|times| Estimate::of(&times).map(|it| [it.median, it.low, it.high]));
        Ok(json!({ "contender": transport, "kind": "death", "controller_ms": controller, "other_ms": other }))
    })
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
