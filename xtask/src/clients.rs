//! `cargo xtask install` and `clients`: unmodified clients against the broker.

use crate::check::run;
use crate::parts::UNSTEADY;
use crate::{programs, test};
use std::path::Path;

/// Processes that run tests. They mostly sleep, so there may be more of them than cores.
const AT_ONCE: &str = "4";

/// Files whose tests wait for JVMs, heartbeats and terminals within limits of time, by the beginning of their names. As in
/// `programs.rs`, tests of what is stored are not among them.
const OF_THE_MACHINE: [&str; 23] = [
    "test_burrow",
    "test_cli",
    "test_cluster_tools",
    "test_configs",
    "test_connect",
    "test_console",
    "test_consumer_protocol",
    "test_differential",
    "test_everyday",
    "test_groups",
    "test_heartbeats",
    "test_metrics",
    "test_offsets.py::test_offsets_end_a_minute",
    "test_rights.py::test_the_tools",
    "test_security.py::test_a_quota",
    "test_security.py::test_a_refusal",
    "test_security.py::test_renewed_certificates",
    "test_security.py::test_who_comes",
    "test_their_suites",
    "test_tools",
    "test_topic_configs",
    "test_unserved",
    "test_zookeeper",
];

/// Campaigns, as short as CI has time for.
const SHORT: &[&str] = &["--short", "--transactions", "60", "--kills", "12", "--topics", "1000"];

const SUITE: &str = "node/tests/clients";

/// Installs the clients into `.cache/`.
pub(crate) fn install(root: &Path) -> Result<(), String> {
    run(root, "bash", &["node/tests/clients/install.sh"], &[])
}

/// Lints the Python files that `ruff.toml` does not leave out.
pub(crate) fn lint(root: &Path) -> Result<(), String> {
    run(root, &root.join(".cache/venv/bin/ruff").display().to_string(), &["check", "--no-cache"], &[])
}

/// Lints the console's page, and checks its types.
pub(crate) fn lint_page(root: &Path) -> Result<(), String> {
    let tool = |name: &str| root.join(".cache/npm/node_modules/.bin").join(name).display().to_string();
    run(root, &tool("oxlint"), &["--deny-warnings", "console/page"], &[])?;
    run(root, &tool("tsc"), &["--project", "console"], &[])
}

/// Builds the broker and runs the suite with `args` for pytest; all of it beside each other where nothing else is said.
pub(crate) fn clients(root: &Path, args: &[&str]) -> Result<(), String> {
    programs::build_broker(root)?;
    if args.is_empty() { all(root) } else { pytest(root, &[&[SUITE], args].concat()) }
}

/// The whole suite against the broker that was built. `conftest.py` says what may run beside what.
pub(crate) fn all(root: &Path) -> Result<(), String> {
    side_by_side(
        root,
        "tcp",
        &[&["-n", AT_ONCE, "--dist", "loadgroup", "--no-loadscope-reorder", "--durations", "25"], SHORT].concat(),
    )
}

/// Every client once, groups and a few kills, through a gateway; then the commonest faults of a cluster whose links run over QUIC. The
/// whole suite a second time would take too long.
pub(crate) fn over_quic(root: &Path) -> Result<(), String> {
    let chosen = "(test_matrix.py and lz4) or test_everyday.py or test_groups.py or test_crash.py";
    side_by_side(root, "quic", &["--short", "--kills", "5", "-n", "2", "--durations", "5", "-k", chosen])?;
    let faults = format!("{SUITE}/test_cluster.py");
    pytest(root, &[&faults, "--links", "quic", "-n", "2", "-k", "killed or damaged or majority"])
}

/// Tests that depend on the machine and fail beside others run once more, one by one; that they pass then is told.
fn side_by_side(root: &Path, transport: &str, args: &[&str]) -> Result<(), String> {
    let list = root.join(format!("target/failed-over-{transport}"));
    let _ = std::fs::remove_file(&list);
    let listed = format!("--list-failed={}", list.display());
    let Err(reason) = pytest(root, &[&[SUITE, "--transport", transport, &listed], args].concat()) else {
        return Ok(());
    };
    let failed = std::fs::read_to_string(&list).unwrap_or_default();
    if failed.is_empty() || !failed.lines().all(|test| OF_THE_MACHINE.iter().any(|file| test.starts_with(file))) {
        return Err(reason);
    }
    let tests: Vec<String> = failed.lines().map(|test| format!("{SUITE}/{test}")).collect();
    pytest(root, &tests.iter().map(String::as_str).chain(["--transport", transport]).collect::<Vec<_>>())?;
    println!("{UNSTEADY} clients over {transport}: failed beside others, passed alone: {}", tests.join(", "));
    Ok(())
}

fn pytest(root: &Path, args: &[&str]) -> Result<(), String> {
    let binary = test::program(root, "ringlog");
    let python = root.join(".cache/venv/bin/python").display().to_string();
    let pytest = ["-m", "pytest", "-p", "no:cacheprovider"];
    run(root, &python, &[&pytest[..], args].concat(), &[("RINGLOG_BIN", binary.as_str())])
}
