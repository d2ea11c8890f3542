//! A work queue on share groups, RabbitMQ's quorum queues and Redis Streams, under the same load. The figure is
//! messages per CPU-second of the broker, for publishing, delivering and acknowledging together.
//!
//! The AMQP and RESP clients are minimal and blocking. The libraries would add 30 crates each (`redis`, `lapin`) or
//! tokio's multi-threaded runtime (`amqprs`) to every workspace build, and would decide how writes are batched, which
//! changes the broker's cost.
//!
//! With a batch of N:
//!
//! | | Ringlog and Kafka | RabbitMQ | Redis |
//! |---|---|---|---|
//! | Queue | One share group, 4,000 record locks | A quorum queue with one member | A stream with one consumer group |
//! | Publish | One record batch, `acks=all` | N persistent messages, with confirms | N pipelined `XADD` |
//! | Receive | ShareFetch for N records | Prefetch N | `XREADGROUP COUNT N` |
//! | Acknowledge | In the next ShareFetch | One `basic.ack` with `multiple` | One pipelined `XACK` |
//!
//! A run fails unless every message is delivered exactly once and acknowledged. Publishers pause at a backlog of 64
//! batches, so workers read recent data. CPU time is that of the server process, without page cache writeback, Kafka's
//! JIT compiler or Erlang's busy waiting.

mod amqp;
mod ledger;
mod load;
mod rabbitmq;
mod redis;
mod share;

pub use load::{Figures, Plan};

use crate::measure::Context;
use crate::peers::contender::{KAFKA, RINGLOG};
use crate::peers::{self, Broker};
use crate::transactors::Failure;
use std::io::{self, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The number of workers, and of publishers. Each has its own connection.
const WORKERS: usize = 16;

/// A message begins with its 8-byte sequence number.
const MESSAGE_BYTES: usize = 1024;

/// How long a worker waits for messages at a time.
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// Only a hang reaches this.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum System {
    /// A share group on Ringlog.
    Ringlog,
    /// A share group on Kafka.
    Kafka,
    /// A quorum queue.
    Rabbitmq,
    /// A stream with a consumer group.
    Redis,
}

type Message = [u8; MESSAGE_BYTES];

/// An empty queue on a running broker.
trait Queue: Sync {
    fn publisher(&self, index: usize) -> Result<Box<dyn Publisher>, Failure>;

    /// A worker that holds at most `batch` unacknowledged messages.
    fn worker(&self, index: usize, batch: u16) -> Result<Box<dyn Worker>, Failure>;

    /// Whether the broker reports all messages as acknowledged. The workers are closed by then.
    fn is_drained(&self) -> Result<bool, Failure>;
}

trait Publisher {
    /// Sends the messages in one write, and waits until the broker has confirmed all.
    fn publish(&mut self, messages: &[Message]) -> Result<(), Failure>;
}

trait Worker {
    /// Acknowledges the previous batch, and adds the sequence numbers of the next to `received`.
    fn next_batch(&mut self, received: &mut Vec<u64>) -> Result<(), Failure>;

    /// Acknowledges the last batch, and disconnects.
    fn close(self: Box<Self>) -> Result<(), Failure>;
}

impl System {
    /// Its name with what its acknowledgements mean.
    pub fn label(self) -> String {
        match self {
            System::Ringlog => "Ringlog share group, fsync".to_owned(),
            System::Kafka => format!("{} share group, no fsync", KAFKA.name()),
            System::Rabbitmq => {
                format!("RabbitMQ {} quorum queue, fsync", peers::rabbitmq::version().unwrap_or_default())
            }
            System::Redis => {
                format!("Redis {} stream, `appendfsync always`", peers::redis::version().unwrap_or_default())
            }
        }
    }

    /// Whether its queue can have several partitions.
    pub fn has_partitions(self) -> bool {
        matches!(self, System::Ringlog | System::Kafka)
    }

    /// Says what to install if the system is missing.
    pub fn check_installed(self, context: &Context) -> Result<(), String> {
        let (is_installed, remedy) = match self {
            System::Ringlog => {
                (context.tools.ringlog.exists(), "run `cargo build --release -p node`, or pass --ringlog")
            }
            System::Kafka => (context.tools.kafka_libs.exists(), "run `cargo xtask install`, or pass --kafka"),
            System::Rabbitmq => (peers::rabbitmq::version().is_some(), "install the package rabbitmq-server"),
            System::Redis => (peers::redis::version().is_some(), "install the package redis-server"),
        };
        is_installed.then_some(()).ok_or_else(|| format!("{self:?} is missing: {remedy}; --systems selects others"))
    }

    /// Starts one broker, and runs each plan on a new queue.
    pub fn measure(self, context: &Context, plans: &[Plan]) -> Result<Vec<Figures>, Failure> {
        let (broker, _epmd) = match self {
            System::Ringlog => (share::start(RINGLOG, context)?, None),
            System::Kafka => (share::start(KAFKA, context)?, None),
            System::Rabbitmq => {
                peers::rabbitmq::start(&context.dir, context.cpus.broker.first()).map(|(it, epmd)| (it, Some(epmd)))?
            }
            System::Redis => (peers::redis::start(&context.dir, context.cpus.broker.first())?, None),
        };
        let run = |(index, plan)| load::run(&*self.create(&broker, format!("jobs-{index}"), plan)?, &broker, plan);
        plans.iter().enumerate().map(run).collect()
    }

    fn create(self, broker: &Broker, name: String, plan: &Plan) -> Result<Box<dyn Queue>, Failure> {
        Ok(match self {
            System::Ringlog | System::Kafka => {
                Box::new(share::ShareGroup::create(broker.address, name, plan.partitions)?)
            }
            System::Rabbitmq => Box::new(rabbitmq::QuorumQueue::create(broker.address, name)?),
            System::Redis => Box::new(redis::Stream::create(broker.address, name)?),
        })
    }
}

/// A message of the wrong size gets a number that is never published.
fn sequence_of(message: &[u8]) -> u64 {
    message
        .first_chunk()
        .filter(|_| message.len() == MESSAGE_BYTES)
        .map_or(u64::MAX, |bytes| u64::from_be_bytes(*bytes))
}

fn connect(address: SocketAddr) -> io::Result<BufReader<TcpStream>> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(BufReader::with_capacity(256 << 10, stream))
}
