//! An operator can tell which version and commit a node runs, wherever they look.

use crate::common::{Broker, assert_contains, output, program, succeeds};
use protocol::build::VERSION;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;

/// The commit that `--version` prints.
pub(crate) fn commit() -> String {
    let line = succeeds(&mut program(&["--version"]));
    let commit = line.strip_prefix(&format!("ringlog {VERSION} (")).and_then(|rest| rest.strip_suffix(")\n"));
    commit.unwrap_or_else(|| panic!("--version prints {line:?}")).to_owned()
}

/// Requests `path` from the server that the banner lists as `name`.
pub(crate) fn get(broker: &Broker, name: &str, path: &str) -> String {
    let line = broker.started.iter().find(|line| line.trim_start().starts_with(name)).expect("it is in the banner");
    let address = line.split('/').nth(2).expect("a URL");
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").unwrap();
    std::io::read_to_string(stream).unwrap()
}

#[test]
fn a_checkout_gives_the_binary_its_commit() {
    let commit = commit();
    let is_hash = commit.len() >= 7 && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    assert!(is_hash || (commit == "unknown" && !Path::new("../.git").exists()), "{commit}");
}

#[test]
fn the_banner_metrics_console_and_status_agree_with_the_option() {
    let commit = commit();
    let listeners = ["--override", "metrics.listener=127.0.0.1:0", "--override", "admin.listener=127.0.0.1:0"];
    let broker = Broker::fresh(&listeners);

    assert_eq!(broker.started[0], format!("ringlog {VERSION} ({commit})"));
    assert_contains(&output(&mut program(&["kafka-topics", "--version"])).2, &[&broker.started[0]]);
    let series = format!("ringlog_build_info{{version=\"{VERSION}\",commit=\"{commit}\"}} 1");
    assert_contains(&get(&broker, "metrics", "/metrics"), &[&series]);

    let status = succeeds(&mut program(&["cluster", "status", "-o", "json", "-b", &broker.address.to_string()]));
    for document in [status, get(&broker, "console", "/api/session"), get(&broker, "console", "/api/cluster")] {
        let fields = [format!("\"version\":\"{VERSION}\""), format!("\"commit\":\"{commit}\"")];
        assert_contains(&document.replace(' ', ""), &fields.each_ref().map(String::as_str));
    }
}
