//! Transactions on the load's core: by Kafka's Java clients, which `Transacting.java` drives, or by the load generator.

use super::{Job, MeasureError};
use crate::peers::Broker;
use crate::peers::process::pinned;
use crate::scenario::TransactionWork;
use crate::transactors::PARTITIONS;
use serde_json::Value;

/// The multiple of a JVM's usual warm-up. The client shares one core with its JIT compiler, which is busy for 30 s.
const WARM_UPS: u64 = 2;

pub(super) fn run(job: &Job<'_>, work: TransactionWork) -> Result<Value, MeasureError> {
    let broker = job.start()?;
    job.topic(&broker, "in", PARTITIONS, None)?;
    job.topic(&broker, "out", PARTITIONS, None)?;
    match work {
        TransactionWork::Producers(count) => by_java(job, &broker, &["producers", &count.to_string()]),
        TransactionWork::Seen => by_java(job, &broker, &["seen"]),
        TransactionWork::Streams => {
            by_java(job, &broker, &["streams", &broker.dir().join("streams").display().to_string()])
        }
        TransactionWork::LightProducers(count) => {
            let timing = job.timing();
            let warm_s = if job.is_jvm() { timing.warm_jvm_max_s } else { timing.warm_s };
            let window = format!("--warm-up {warm_s} --seconds {}", timing.seconds);
            job.drive(&broker, &format!("transact --topic in --producers {count} {window}"))
        }
    }
}

fn by_java(job: &Job<'_>, broker: &Broker, work: &[&str]) -> Result<Value, MeasureError> {
    let source = broker.dir().join("Transacting.java");
    std::fs::write(&source, include_str!("Transacting.java"))
        .map_err(|error| MeasureError::Load { program: source.display().to_string(), reason: error.to_string() })?;
    let libs = &job.context.tools.kafka_libs;
    let mut java = pinned(&job.context.cpus.load, "java");
    java.args(["-Xms2g", "-Xmx2g", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp"])
        .arg(format!("{0}/*:{0}/../../ecosystem/libs/*", libs.display()))
        .arg(source)
        .arg(broker.address.to_string())
        // The client is a JVM, so it gets this warm-up against either broker.
        .args([WARM_UPS * job.timing().warm_jvm_s, job.timing().seconds].map(|seconds| seconds.to_string()))
        .args(work);
    job.watch(std::slice::from_ref(broker), java)
}
