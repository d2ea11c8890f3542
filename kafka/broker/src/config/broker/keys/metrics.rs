//! Keys about metrics.

use super::{BrokerKey, int, list, long, password, string};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::METRICS;
use crate::config::value::Rule::{Any, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    string("admin.listener", Some("127.0.0.1:9644"), Any, Fixed)
        .used("Ringlog only: HOST:PORT or https://HOST:PORT of the console. Empty: none."),
    password("admin.schema.registry.basic.auth.user.info", None, Any, Fixed)
        .used("Ringlog only: USER:PASSWORD for admin.schema.registry.url."),
    string("admin.schema.registry.url", None, Any, Fixed)
        .used("Ringlog only: an external schema registry for the console, instead of the built-in one."),
    password("admin.token", None, Any, Fixed)
        .used("Ringlog only: token that every console request needs where there is no SASL. It allows remote access."),
    long("burrow.allowed.lag", Some("0"), Min(0), Fixed)
        .used("Ringlog only: consumer lag up to this many records is treated as zero."),
    string("burrow.cluster.name", Some("local"), Any, Fixed)
        .used("Ringlog only: the name of this cluster in Burrow's routes and metrics."),
    list("burrow.clusters", Some(""), Any, Fixed).used(
        "Ringlog only: further clusters whose groups are monitored, each as NAME=FILE with a client's properties.",
    ),
    int("burrow.intervals", Some("10"), Min(1), Fixed)
        .used("Ringlog only: number of commits per partition in the lag evaluation window."),
    long("burrow.min.distance.ms", Some("1000"), Min(0), Fixed)
        .used("Ringlog only: commits closer together than this count as one."),
    password("burrow.webhook.url", None, Any, Fixed)
        .used("Ringlog only: webhook URL that receives consumer group status changes."),
    int("kafka.metrics.polling.interval.secs", Some("10"), Min(1), Fixed)
        .unused(METRICS, "Polling interval of kafka.metrics.reporters."),
    list("kafka.metrics.reporters", Some(""), Any, Fixed).unused(METRICS, "Yammer metrics reporter classes."),
    list("metric.reporters", Some("org.apache.kafka.common.metrics.JmxReporter"), Any, Cluster)
        .unused(METRICS, "Classes that report metrics."),
    string("metrics.listener", Some("127.0.0.1:9404"), Any, Fixed).used(
        "Ringlog only: HOST:PORT or https://HOST:PORT of /metrics, /livez, /readyz and Burrow's routes. Empty: none.",
    ),
    int("metrics.num.samples", Some("2"), Min(1), Fixed).unused(METRICS, "Number of samples kept to compute a metric."),
    string("metrics.recording.level", Some("INFO"), Any, Fixed)
        .unused(METRICS, "Which metrics are recorded: INFO, DEBUG or TRACE."),
    long("metrics.sample.window.ms", Some("30000"), Min(1), Fixed).unused(METRICS, "Sample window of metrics."),
    string("schema.registry.listener", Some(""), Any, Fixed)
        .used("Ringlog only: HOST:PORT or https://HOST:PORT of the schema registry. Empty: none."),
    int("telemetry.max.bytes", Some("1048576"), Min(1), Fixed)
        .used("Maximum number of bytes of metrics that a client may push at a time."),
];
