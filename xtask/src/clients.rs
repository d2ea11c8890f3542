//! `cargo xtask install` and `clients`: unmodified clients against the broker.

use crate::check::run;
use crate::{programs, test};
use std::path::Path;

/// Processes that run tests. They mostly sleep, so there may be more of them than cores.
const AT_ONCE: &str = "5";

/// Installs the clients into `.cache/`.
pub(crate) fn install(root: &Path) -> Result<(), String> {
    run(root, "bash", &["node/tests/clients/install.sh"], &[])
}

/// Builds the broker and runs the suite with `args` for pytest; all of it beside each other where nothing else is said.
pub(crate) fn clients(root: &Path, args: &[&str]) -> Result<(), String> {
    programs::build_broker(root)?;
    if args.is_empty() { all(root) } else { pytest(root, args) }
}

/// The whole suite against the broker that was built. `conftest.py` says what may run beside what.
pub(crate) fn all(root: &Path) -> Result<(), String> {
    pytest(root, &["-n", AT_ONCE, "--dist", "loadgroup", "--no-loadscope-reorder", "--durations", "25"])
}

/// Every client once, groups and a few kills, through a gateway. The whole suite a second time would take too long.
pub(crate) fn over_quic(root: &Path) -> Result<(), String> {
    let chosen = "(test_matrix.py and lz4) or test_everyday.py or test_groups.py or test_crash.py";
    pytest(root, &["--transport", "quic", "--kills", "5", "-n", "2", "--durations", "5", "-k", chosen])
}

fn pytest(root: &Path, args: &[&str]) -> Result<(), String> {
    let binary = test::program(root, "ringlog");
    let python = root.join(".cache/venv/bin/python").display().to_string();
    let pytest = ["-m", "pytest", "-p", "no:cacheprovider", "node/tests/clients"];
    run(root, &python, &[&pytest[..], args].concat(), &[("RINGLOG_BIN", binary.as_str())])
}
