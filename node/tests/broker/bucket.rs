//! A node with a bucket: its start, its probe, its metrics and its shutdown. Every endpoint is on loopback.

use crate::common::{Broker, assert_contains, refused, ringlog, temp_dir};
use crate::version::get;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

/// The binary with these `remote.log.storage.*` settings, and without credentials in its environment.
fn with_bucket(data: &Path, settings: &[&str]) -> Command {
    let mut command = ringlog(data, &["--override", "metrics.listener=127.0.0.1:0"]);
    for setting in settings {
        command.arg("--override").arg(format!("remote.log.storage.{setting}"));
    }
    command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY").env_remove("AWS_SESSION_TOKEN");
    command
}

fn has_tiering_threads(broker: &Broker) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    let mut names = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok());
    names.any(|name| ["tiering", "bucket-io"].contains(&name.trim()))
}

#[test]
fn a_directory_is_created_probed_and_shown_in_the_banner_and_the_metrics() {
    let parent = temp_dir();
    let url = format!("file://{}", parent.path().join("bucket").display());
    let broker = Broker::spawn(with_bucket(&parent.path().join("data"), &[&format!("url={url}")]));
    assert!(broker.started.contains(&format!("  bucket      {url}")), "{:?}", broker.started);
    assert_contains(&broker.logged("tiered storage is ready"), &["INFO", &url]);
    assert!(has_tiering_threads(&broker));

    let metrics = get(&broker, "metrics", "/metrics");
    let documented = include_str!("../../design/metrics.md").split('`').filter(|it| it.starts_with("ringlog_remote_"));
    documented.for_each(|name| assert_contains(&metrics, &[&format!("# TYPE {name} ")]));
    assert_contains(&metrics, &["ringlog_remote_request_failures_total{operation=\"put\"} 0\n"]);
    assert!(!metrics.contains("ringlog_remote_requests_total{operation=\"put\"} 0\n"), "the probe is counted");
    broker.stop();
}

#[test]
fn without_a_bucket_there_are_no_threads_and_no_metrics_for_it() {
    let data = temp_dir();
    let broker = Broker::spawn(with_bucket(data.path(), &[]));
    assert!(!has_tiering_threads(&broker));
    assert!(!get(&broker, "metrics", "/metrics").contains("ringlog_remote_"));
}

#[test]
fn missing_credentials_stop_the_start_before_anything_is_created() {
    let (parent, unused) = (temp_dir(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (data, address) = (parent.path().join("data"), unused.local_addr().unwrap());
    let endpoints = [format!("endpoint=http://{address}"), format!("instance.metadata.endpoint=http://{address}")];
    let text = refused(with_bucket(&data, &["url=s3://b", &endpoints[0], &endpoints[1]]));
    assert_contains(&text, &["remote.log.storage.access.key.id", "AWS_ACCESS_KEY_ID"]);

    assert!(!data.exists());
    unused.set_nonblocking(true).unwrap();
    assert!(unused.accept().is_err(), "the node made a request");
}

#[test]
fn a_bucket_that_never_responds_delays_neither_start_nor_produce_nor_shutdown() {
    let (data, silent) = (temp_dir(), TcpListener::bind("127.0.0.1:0").unwrap());
    let endpoint = format!("endpoint=http://{}", silent.local_addr().unwrap());
    let mut command = with_bucket(data.path(), &["url=s3://b", &endpoint]);
    command.env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "secret");
    let broker = Broker::spawn(command);

    let _probe = silent.accept().unwrap();
    broker.client_with_batch("orders", &["book"]);
    let log = broker.log_so_far();
    assert!(!log.iter().any(|line| line.contains("tiered storage cannot")), "the probe has ended: {log:?}");
    broker.stop();
}

#[test]
fn an_unusable_bucket_is_logged_as_an_error_and_the_node_serves() {
    let parent = temp_dir();
    let file = parent.path().join("file");
    fs::write(&file, "").unwrap();
    let broker = Broker::spawn(with_bucket(&parent.path().join("data"), &[&format!("url=file://{}", file.display())]));
    assert_contains(&broker.logged("tiered storage cannot use"), &["ERROR", "remote.log.storage.url"]);
    broker.client_with_batch("orders", &["book"]);
}
