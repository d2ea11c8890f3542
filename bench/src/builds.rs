//! Compares two Ringlog builds.
//!
//! Both brokers run at once, and get the same load in alternating turns of 250 ms, so that noise on the host affects
//! them equally. That resolves differences of a few percent, whereas whole runs vary by 20%.

use crate::estimate::Estimate;
use crate::load::{self, Pace, Plan, ReadMode, Readers, Window, Writers};
use crate::measure::Context;
use crate::peers::contender::RINGLOG;
use crate::peers::{Broker, Setup, Tools};
use crate::transactors::{self, Failure, PARTITIONS};
use crate::{frames, machine};
use std::fmt::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// The marker after which the table is inserted into a page.
pub const MARK: &str = "<!-- figures: bench builds -->\n";

const TOPIC: &str = "bench";
const WARM_UP: Duration = Duration::from_millis(50);
const TURN: Duration = Duration::from_millis(250);
/// The number of warm-up turns per broker, which are not measured.
const WARM_UP_TURNS: usize = 4;
/// What the fetch load reads repeatedly. It fits the logs' in-memory tails.
const FETCHED_BYTES: u64 = 16 << 20;

/// A load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Load {
    /// One record of 100 bytes a request, 64 connections, 16 in flight.
    #[value(name = "100b")]
    Records,
    /// Batches of 16 KB on 64 connections.
    #[value(name = "16k")]
    Batches,
    /// Transactions of one producer.
    #[value(name = "txn-1-light")]
    OneProducer,
    /// Transactions of 64.
    #[value(name = "txn-64-light")]
    Producers,
    /// Fetches of one 16 KB batch from memory, on 64 connections.
    #[value(name = "fetch-16k")]
    Fetches,
}

impl Load {
    fn title(self) -> &'static str {
        match self {
            Load::Records => "requests of one 100-byte record, 64 connections",
            Load::Batches => "requests of 16 KB, 64 connections",
            Load::OneProducer => "transactions of one producer",
            Load::Producers => "transactions of 64 producers",
            Load::Fetches => "fetches of 16 KB, 64 connections",
        }
    }

    /// Writes the records that the load reads, if any.
    fn prepare(self, address: SocketAddr) -> Result<(), Failure> {
        if self == Load::Fetches {
            let window = Window { warm_up: Duration::ZERO, bytes_max: FETCHED_BYTES, ..Window::default() };
            load::run(&Plan { address, writers: Some(writers(16_000, 1)), readers: None, window }, || {})?;
        }
        Ok(())
    }

    /// Runs one turn, and returns its requests or transactions per second.
    fn turn(self, address: SocketAddr) -> Result<f64, Failure> {
        let topic = TOPIC.to_owned();
        let (writers, readers) = match self {
            Load::Records => (Some(writers(1, 16)), None),
            Load::Batches => (Some(writers(16_000, 1)), None),
            Load::Fetches => {
                let (partitions, mode) = (PARTITIONS, ReadMode::Repeat);
                (None, Some(Readers { topic, partitions, connections: 64, max_bytes: 16 << 10, mode }))
            }
            Load::OneProducer | Load::Producers => {
                let producers = if self == Load::Producers { 64 } else { 1 };
                let plan = transactors::Plan { address, topic, producers, warm_up: WARM_UP, duration: TURN };
                return Ok(transactors::run(&plan, || {})?["transactions_per_s"].as_f64().unwrap_or(0.0));
            }
        };

        let window = Window { warm_up: WARM_UP, duration: TURN, ..Window::default() };
        let stats = load::run(&Plan { address, writers, readers, window }, || {})?;
        Ok((stats.writes.requests + stats.reads.requests) as f64 / stats.elapsed.as_secs_f64())
    }
}

fn writers(batch_bytes: usize, depth: usize) -> Writers {
    Writers { pace: Pace::Closed { depth }, batch_bytes, ..Writers::new(TOPIC, PARTITIONS, 64) }
}

/// Runs `loads` on the context's binary and on the `earlier` one, labelled `name`. Returns a Markdown table.
pub fn compare(context: &Context, earlier: &Path, name: &str, loads: &[Load], turns: usize) -> Result<String, Failure> {
    let facts = machine::facts(&context.tools.ringlog);
    let commit = facts["commit"].as_str().unwrap_or("?");
    let mut table =
        format!("Commit {commit} beside {name}; {turns} turns each, both fsync before they acknowledge.\n\n");
    table.push_str("| a second | this build | the earlier one | ratio, with its 95 % interval |\n|---|---|---|---|\n");
    machine::pin(context.cpus.load.first())?;
    for load in loads {
        let brokers = [start(context, &context.tools.ringlog)?, start(context, earlier)?];
        brokers.iter().try_for_each(|broker| load.prepare(broker.address))?;
        let mut rates = [Vec::new(), Vec::new()];
        for turn in 0..WARM_UP_TURNS + turns {
            for side in [turn % 2, 1 - turn % 2] {
                let rate = load.turn(brokers[side].address)?;
                rates[side].extend((turn >= WARM_UP_TURNS).then_some(rate));
            }
        }
        let ratios: Vec<f64> = rates[0].iter().zip(&rates[1]).map(|(ours, theirs)| ours / theirs).collect();
        let [Some(ours), Some(theirs), Some(ratio)] =
            [&rates[0], &rates[1], &ratios].map(|values| Estimate::of(values))
        else {
            return Err("no turn was measured".into());
        };
        let [ours, theirs] = [ours, theirs].map(|it| crate::report::number(it.median));
        let Estimate { median, low, high, .. } = ratio;
        writeln!(table, "| {} | {ours} | {theirs} | {median:.3} [{low:.3}, {high:.3}] |", load.title())?;
    }
    Ok(table)
}

fn start(context: &Context, binary: &Path) -> Result<Broker, Failure> {
    let tools = &Tools { ringlog: binary.to_owned(), ..context.tools.clone() };
    let broker = Broker::start(&Setup { tools, ..context.setup(RINGLOG) })?;
    frames::created(&load::send_request(broker.address, &frames::create_topic(TOPIC, PARTITIONS, 1, &[])?)?)?;
    Ok(broker)
}
