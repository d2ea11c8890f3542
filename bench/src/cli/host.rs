//! The options that locate the programs, and select their CPUs and disk.

use bench::measure::Context;
use bench::peers::Tools;
use bench::peers::process::KafkaTuning;
use bench::placement::{CpuList, Placement, Topology};
use bench::scenario::Timing;
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct Host {
    /// The Ringlog binary.
    #[arg(long, default_value = "target/release/ringlog")]
    ringlog: PathBuf,
    /// Ringlog's I/O driver.
    #[arg(long, default_value = "auto")]
    io: String,
    /// Directory with Kafka's jars, as installed by `cargo xtask install`.
    #[arg(long, default_value = ".cache/kafka/libs")]
    kafka: PathBuf,
    /// Kafka's heap in MiB.
    #[arg(long, default_value_t = KafkaTuning::default().heap_mib)]
    kafka_heap: u64,
    /// Kafka's num.network.threads [default: one per CPU, at least 2].
    #[arg(long)]
    kafka_network_threads: Option<u32>,
    /// Kafka's num.io.threads [default: one per CPU, at least 4].
    #[arg(long)]
    kafka_io_threads: Option<u32>,
    /// The nats-server binary, as installed by `cargo xtask install-peers`.
    #[arg(long, default_value = ".cache/bin/nats-server")]
    nats: PathBuf,
    /// Directory on the disk to measure.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// CPUs to pin the broker to, such as 0 or 0-3,8 [default: half of the host's in `compare`, otherwise one].
    #[arg(long, value_name = "CPUS")]
    broker_cpu: Option<CpuList>,
    /// CPUs to pin the load generator to [default: the other half in `compare`, otherwise one].
    #[arg(long, value_name = "CPUS")]
    load_cpu: Option<CpuList>,
}

impl Host {
    /// For single-core benchmarks: unless CPUs are specified, the broker and the load generator get one each.
    pub(super) fn context(&self, timing: Timing) -> Context {
        self.context_on(&Topology { busy_max: 2, ..Topology::detect() }, timing)
    }

    pub(super) fn context_on(&self, topology: &Topology, timing: Timing) -> Context {
        let kafka = KafkaTuning {
            heap_mib: self.kafka_heap,
            network_threads: self.kafka_network_threads,
            io_threads: self.kafka_io_threads,
        };
        let tools = Tools {
            ringlog: self.ringlog.clone(),
            io: self.io.clone(),
            kafka_libs: self.kafka.clone(),
            kafka,
            nats: self.nats.clone(),
        };
        let cpus = Placement::choose(topology, self.broker_cpu.clone(), self.load_cpu.clone());
        Context { tools, dir: self.dir.clone(), cpus, busy_with: None, timing }
    }
}
