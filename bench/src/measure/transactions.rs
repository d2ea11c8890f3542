//! Transactions by Kafka's Java clients, on the load's core. `Transacting.java` drives them.

use super::{Job, MeasureError};
use crate::scenario::TransactionWork;
use serde_json::Value;

const PARTITIONS: i32 = 3;

pub(super) fn run(job: &Job<'_>, work: TransactionWork) -> Result<Value, MeasureError> {
    let broker = job.start()?;
    job.topic(&broker, "in", PARTITIONS, None)?;
    job.topic(&broker, "out", PARTITIONS, None)?;
    let source = broker.folder().join("Transacting.java");
    std::fs::write(&source, include_str!("Transacting.java"))
        .map_err(|error| MeasureError::Load { program: source.display().to_string(), reason: error.to_string() })?;
    let libs = &job.context.tools.kafka_libs;
    let mut java = job.on_load_cpu("java");
    java.args(["-Xms2g", "-Xmx2g", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp"])
        .arg(format!("{0}/*:{0}/../../ecosystem/libs/*", libs.display()))
        .arg(source)
        .arg(broker.address.to_string())
        // The client is a JVM, whoever the broker is.
        .args([job.timing().warm_jvm_s, job.timing().seconds].map(|seconds| seconds.to_string()));
    match work {
        TransactionWork::Producers(count) => java.args(["producers", &count.to_string()]),
        TransactionWork::Seen => java.arg("seen"),
        TransactionWork::Streams => java.arg("streams").arg(broker.folder().join("streams")),
    };
    job.watch(std::slice::from_ref(&broker), java)
}
