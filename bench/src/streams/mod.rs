//! The QUIC transport alone, in this process: two pinned threads move frames of a megabyte over one loopback stream.
//! Kafka's protocol, the broker and the disk are left out.
//!
//! [`shard`] has the endpoints that run on a shard's driver, and [`tasks`] those on tokio: the gateway's, and the plain
//! quinn baseline.

mod shard;
mod tasks;

use crate::estimate::Estimate;
use crate::machine::pin;
use engine::io::SharedDatagrams;
use nix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::{Duration, Instant};
use transport_quic::STEERING_BYTE;
use transport_quic::tls::{self, Identity, NodeTls, Trusted};

/// The payload size of a large frame. Frames in the other direction have one byte.
const FRAME: usize = 1_000_000;

/// Requests in flight, as a Java producer has them.
const DEPTH: usize = 5;

/// Why a run failed.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Plan<'a> {
    /// The length of the warm-up, which is not measured.
    pub warm_up: Duration,
    /// The length of the measurement.
    pub duration: Duration,
    /// The receiver's driver.
    pub io: &'a str,
    /// The receiver's CPU.
    pub receiver_cpu: usize,
    /// The sender's CPU.
    pub sender_cpu: usize,
}

/// The sender and receiver of the large frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transfer {
    /// A quinn server to a quinn client, both with quinn's defaults.
    Plain,
    /// A shard to another node's shard.
    Replication,
    /// A shard to a gateway's endpoint.
    Fetch,
    /// A gateway's endpoint to a shard.
    Produce,
}

/// With their names in the results. The baseline comes first.
const TRANSFERS: [(Transfer, &str); 4] = [
    (Transfer::Plain, "quinn"),
    (Transfer::Replication, "replication"),
    (Transfer::Fetch, "fetch"),
    (Transfer::Produce, "produce"),
];

/// What both ends of a transfer share.
struct Setup {
    transfer: Transfer,
    tls: NodeTls,
    /// With its length prefix, like `response`.
    request: Vec<u8>,
    response: Vec<u8>,
    /// Frames count during it, and both ends stop at its end.
    window: Range<Instant>,
}

/// One thread's clocks at each frame that it completed in the window.
#[derive(Default)]
struct Meter(Vec<Clocks>);

/// In seconds.
struct Clocks {
    wall: f64,
    thread: f64,
    process: f64,
}

/// Measures a produce transfer, and returns the results under a broker's keys. The receiver counts as the broker.
pub fn run(plan: &Plan<'_>) -> Result<Value, Error> {
    let [sender, receiver] = measure(Transfer::Produce, plan)?;
    let busy = |meter: &Meter| meter.per_gb(|it| it.thread) / meter.per_gb(|it| it.wall);
    Ok(json!({
        "seconds": plan.duration.as_secs_f64(),
        "mb_per_s": 1e3 / receiver.per_gb(|it| it.wall),
        "cpu_share": busy(&receiver),
        "cpu_s_per_gb": receiver.per_gb(|it| it.thread),
        "generator_busy": busy(&sender),
    }))
}

/// One result per transfer. They alternate, and each ratio is taken within a round, so a drifting host affects all
/// alike. The total is the whole process's CPU time, which includes the kernel's io_uring workers: nothing else may run
/// in it meanwhile.
pub(crate) fn compare(plan: &Plan<'_>, rounds: u64) -> Result<Vec<Value>, Error> {
    let round = |_| TRANSFERS.iter().map(|(transfer, _)| measure(*transfer, plan)).collect();
    let rounds: Vec<Vec<[Meter; 2]>> = (0..rounds).map(round).collect::<Result<_, Error>>()?;

    let estimate = |figure: &dyn Fn(&Vec<[Meter; 2]>) -> f64| Estimate::of(&Vec::from_iter(rounds.iter().map(figure)));
    let total = |[_, receiver]: &[Meter; 2]| receiver.per_gb(|it| it.process);
    let result = |index: usize| {
        let median = |figure: &dyn Fn(&[Meter; 2]) -> f64| estimate(&|round| figure(&round[index])).map(|it| it.median);
        let ratio = estimate(&|round| total(&round[index]) / total(&round[0])).filter(|_| index > 0);
        json!({
            "contender": TRANSFERS[index].1,
            "kind": "cpu",
            "mb_per_s": median(&|[_, receiver]| 1e3 / receiver.per_gb(|it| it.wall)),
            "sender_s_per_gb": median(&|[sender, _]| sender.per_gb(|it| it.thread)),
            "receiver_s_per_gb": median(&|[_, receiver]| receiver.per_gb(|it| it.thread)),
            "cpu_s_per_gb": median(&total),
            "ratio": ratio.map(|it| [it.median, it.low, it.high]),
        })
    };
    Ok((0..TRANSFERS.len()).map(result).collect())
}

/// Returns the meters of the sender and the receiver.
fn measure(transfer: Transfer, plan: &Plan<'_>) -> Result<[Meter; 2], Error> {
    let pem = tls::self_signed(&["localhost".to_owned()])?.into_bytes();
    let tls =
        NodeTls { identity: Identity::from_pem(&pem, &pem)?, trusted: Trusted::from_pem(&pem)?, checks_names: true };
    let frame = |bytes: usize| [&(bytes as u32).to_be_bytes()[..], &vec![7; bytes]].concat();
    let [response, request] = transfer.orient([FRAME, 1]).map(frame);
    let [server_cpu, client_cpu] = transfer.orient([plan.sender_cpu, plan.receiver_cpu]);
    let start = Instant::now() + plan.warm_up;
    let setup = &Setup { transfer, tls, request, response, window: start..start + plan.duration };

    let bound = bind()?;
    let address = bound.address;
    let (server, client) = std::thread::scope(|scope| {
        let server = scope.spawn(|| {
            pin(server_cpu)?;
            if transfer == Transfer::Plain { tasks::serve(setup, bound) } else { shard::serve(setup, bound, plan.io) }
        });
        let client = scope.spawn(|| {
            pin(client_cpu)?;
            if transfer == Transfer::Replication {
                shard::dial(setup, address, plan.io)
            } else {
                tasks::dial(setup, address)
            }
        });
        (server.join(), client.join())
    });
    let meters = [server.map_err(|_| "the server panicked")??, client.map_err(|_| "the client panicked")??];
    if meters.iter().any(|meter| meter.0.len() < 2) {
        return Err(format!("the {transfer:?} transfer moved fewer than two frames in {:?}", plan.duration).into());
    }
    Ok(transfer.orient(meters))
}

/// The baseline gets its sockets here too, so that its kernel buffers are as large.
fn bind() -> Result<SharedDatagrams, Error> {
    Ok(SharedDatagrams::bind((Ipv4Addr::LOCALHOST, 0).into(), 1, STEERING_BYTE)?)
}

impl Transfer {
    /// Turns `[sender, receiver]` into `[server, client]`, and back.
    fn orient<T>(self, [first, second]: [T; 2]) -> [T; 2] {
        if self == Transfer::Produce { [second, first] } else { [first, second] }
    }
}

impl Meter {
    fn count_frame(&mut self, window: &Range<Instant>) {
        if window.contains(&Instant::now()) {
            let [wall, thread, process] =
                [ClockId::CLOCK_MONOTONIC, ClockId::CLOCK_THREAD_CPUTIME_ID, ClockId::CLOCK_PROCESS_CPUTIME_ID]
                    .map(|clock| clock_gettime(clock).map_or(f64::NAN, |time| Duration::from(time).as_secs_f64()));
            self.0.push(Clocks { wall, thread, process });
        }
    }

    /// Seconds of one clock per GB of payload.
    fn per_gb(&self, clock: fn(&Clocks) -> f64) -> f64 {
        let frames = self.0.len() - 1;
        (clock(&self.0[frames]) - clock(&self.0[0])) / (frames * FRAME) as f64 * 1e9
    }
}
