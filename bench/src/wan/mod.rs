//! Replication over a long and lossy line: a follower region over TCP and over QUIC, beside MirrorMaker 2.
//!
//! [`way`] is what a line does to packets, [`line`] puts that between two network namespaces, [`traffic`] writes at one end and reads at
//! the other. Here is what is measured; [`report::wan`](crate::report::wan) tells it.

mod line;
mod traffic;
mod way;

pub use crate::transactors::Failure;
pub use line::{Line, Site};
pub use traffic::{PARTITIONS, TOPIC};
pub use way::Shape;

use crate::estimate::Estimate;
use crate::frames;
use crate::load::ask;
use crate::measure::Context;
use crate::peers::regions::{Copier, Regions, three_nodes};
use nix::sys::signal::Signal;
use protocol::messages::MetadataResponse;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use traffic::{Pace, Traffic};

/// 100 ms and 100 Mbit/s.
pub const CLEAN: Shape =
    Shape { round_trip: Duration::from_millis(100), bytes_per_s: 12.5e6, loss: 0.0, burst: 1.0, is_cut: false };
/// Share of the packets that are lost, and how many in a row.
pub const LOSSES: [(f64, f64); 5] = [(0.0, 1.0), (0.001, 1.0), (0.01, 1.0), (0.02, 1.0), (0.01, 4.0)];
/// How long the line is cut.
pub const OUTAGE: Duration = Duration::from_secs(30);

/// After a change of the line or the pace, until counting begins.
const SETTLE: Duration = Duration::from_secs(3);
/// An even load has no lumps to average out.
const EVEN_TIME_MAX: Duration = Duration::from_secs(5);
/// What is written has so long to arrive.
const PATIENCE: Duration = Duration::from_secs(180);
/// Of each node in turn, for each transport.
const KILLS: usize = 12;

/// One way to copy.
#[derive(Clone, Copy, Debug)]
pub struct Contender {
    /// On the command line and in results.
    pub name: &'static str,
    /// For people.
    pub title: &'static str,
    copier: Copier,
    /// Of TCP.
    congestion: &'static str,
}

/// All of them.
pub const CONTENDERS: [Contender; 8] = [
    Contender {
        name: "quic",
        title: "QUIC, a stream a partition",
        copier: Copier::Region("quic", 16),
        congestion: "bbr",
    },
    Contender { name: "quic-1", title: "QUIC, one stream", copier: Copier::Region("quic", 1), congestion: "bbr" },
    Contender {
        name: "tcp-bbr",
        title: "TCP, BBR, one connection",
        copier: Copier::Region("tcp", 1),
        congestion: "bbr",
    },
    Contender {
        name: "tcp-bbr-9",
        title: "TCP, BBR, a connection a partition",
        copier: Copier::Region("tcp", 16),
        congestion: "bbr",
    },
    Contender {
        name: "tcp-cubic",
        title: "TCP, CUBIC, one connection",
        copier: Copier::Region("tcp", 1),
        congestion: "cubic",
    },
    Contender {
        name: "tcp-cubic-9",
        title: "TCP, CUBIC, a connection a partition",
        copier: Copier::Region("tcp", 16),
        congestion: "cubic",
    },
    Contender { name: "mm2-tuned", title: "MirrorMaker 2 tuned, BBR", copier: Copier::Mirror(true), congestion: "bbr" },
    Contender {
        name: "mm2",
        title: "MirrorMaker 2 as it comes, CUBIC",
        copier: Copier::Mirror(false),
        congestion: "cubic",
    },
];

/// What is measured of one contender.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Of [`LOSSES`].
    pub losses: Vec<(f64, f64)>,
    /// Counted at each pace.
    pub time: Duration,
    /// Whether the line is cut, too.
    pub has_outage: bool,
}

/// Measures a contender, and gives each result to `keep`.
pub fn measure(
    contender: &Contender,
    plan: &Plan,
    context: &Context,
    mut keep: impl FnMut(Value),
) -> Result<(), Failure> {
    let line = Line::new(CLEAN, contender.congestion, 1)?;
    let regions = Regions::start(contender.copier, &line, context)?;
    let mut traffic = Traffic::begin(&line, &regions)?;
    traffic.run(Pace::Even(1e5), Duration::from_millis(100))?;
    traffic.drain(PATIENCE)?;
    if matches!(contender.copier, Copier::Mirror(_)) {
        traffic.run(Pace::Full, Duration::from_secs(context.timing.warm_jvm_s))?;
    }
    // As it comes, MirrorMaker delivers a few lumps a minute.
    let time = plan.time * if matches!(contender.copier, Copier::Mirror(false)) { 2 } else { 1 };
    for &(loss, burst) in &plan.losses {
        let (shape, mut result) = (
            Shape { loss, burst, ..CLEAN },
            json!({ "contender": contender.name, "kind": "line", "loss": loss, "burst": burst }),
        );
        let mut goodput = 0.0;
        for is_full in [true, false] {
            // An even load that it cannot carry would measure a queue.
            let pace = if is_full { Pace::Full } else { Pace::Even(CLEAN.bytes_per_s / 2.0) };
            if !is_full && goodput < 0.55 {
                break;
            }
            line.set(shape);
            traffic.run(pace, SETTLE)?;
            let (began, cpu_s, _) = (Instant::now(), regions.cpu_s(), line.take_late_share());
            traffic.run(pace, if is_full { time } else { time.min(EVEN_TIME_MAX) })?;
            let (ended, cpu_s, late) = (Instant::now(), regions.cpu_s() - cpu_s, line.take_late_share());
            let bytes_per_s = traffic.goodput(began..ended);
            // What was counted arrives under the same load. The rest need not wait for a bad line.
            traffic.run(pace, Duration::from_secs(1))?;
            line.set(CLEAN);
            traffic.drain(PATIENCE)?;
            let lags = traffic.lags(began..ended);
            if is_full {
                goodput = bytes_per_s / CLEAN.bytes_per_s;
                let bytes = bytes_per_s * (ended - began).as_secs_f64();
                result["full"] = json!({ "goodput": goodput, "cpu_s_per_gb": cpu_s / bytes * 1e9, "quiet_lag_ms": lags[0], "late_packets": late });
            } else {
                result["half"] = json!({ "lag_ms": lags });
            }
        }
        keep(result);
    }
    if plan.has_outage {
        let shape = Shape { loss: 0.01, ..CLEAN };
        traffic.drain(PATIENCE)?;
        line.set(Shape { is_cut: true, ..shape });
        let before = traffic.sent_bytes();
        traffic.run(Pace::Even(CLEAN.bytes_per_s / 2.0), OUTAGE)?;
        line.set(shape);
        let (healed, line_s) = (Instant::now(), (traffic.sent_bytes() - before) / CLEAN.bytes_per_s);
        let seconds = (traffic.drain(PATIENCE)? - healed).as_secs_f64();
        keep(json!({ "contender": contender.name, "kind": "outage", "seconds": seconds, "line_seconds": line_s }));
    }
    Ok(())
}

/// Kills the nodes of a cluster in turn, and measures until another one no longer names them to clients.
pub fn deaths(transport: &str, context: &Context) -> Result<Value, Failure> {
    let line = Line::new(CLEAN, "reno", 1)?;
    let mut nodes = three_nodes(transport, &line.near, context)?;
    line.near.within(|| {
        // How many brokers a node names, and the controller.
        let look = |address| -> Result<(usize, i32), Failure> {
            let answer = ask(address, &frames::metadata(TOPIC)?)?;
            let answer = MetadataResponse::decode(&mut protocol::Reader::new(&answer[4..]), frames::METADATA_VERSION)?;
            Ok((answer.brokers.len(), answer.controller_id))
        };
        let await_brokers = |address, count| {
            let began = Instant::now();
            while look(address)?.0 != count {
                if began.elapsed() > PATIENCE {
                    return Err(Failure::from(format!("{address} does not come to name {count} brokers")));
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
            let controller = usize::try_from(look(nodes[0].address)?.1)?;
            let victim = (controller + turn % 2) % nodes.len();
            nodes[victim].signal(Signal::SIGKILL);
            times[turn % 2].push(await_brokers(nodes[(victim + 1) % nodes.len()].address, 2)?);
            nodes[victim].kill_and_restart()?;
        }
        let [controller, other] = times.map(|times| Estimate::of(&times).map(|it| [it.median, it.low, it.high]));
        Ok(json!({ "contender": transport, "kind": "death", "controller_ms": controller, "other_ms": other }))
    })
}
