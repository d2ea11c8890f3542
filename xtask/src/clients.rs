//! `cargo xtask install` and `clients`, and the parts of `test` that need what `install` downloads.

use crate::cargo::debug_binary;
use crate::check::run;
use crate::test::skipped;
use crate::{kafka_tests, packages, programs, release};
use skips::Need;
use std::path::{Path, PathBuf};

const PYTEST: &[&str] = &["-p", "no:cacheprovider", "testing/clients"];
const INSTALL: &str = "testing/clients/install.sh";

/// Workers mostly wait, so there are more of them than cores. `conftest.py` keeps tests that share a fixture on one worker.
/// The replacement of a crashed worker would run its test again.
const PARALLEL: &[&str] =
    &["-n", "4", "--dist", "loadgroup", "--no-loadscope-reorder", "--max-worker-restart=0", "--durations", "25"];

const JAVA: &[Need] = &[
    Need::Program { name: "javac", package: "openjdk-25-jdk-headless" },
    Need::Program { name: "mvn", package: "maven" },
];

/// Installs the clients of both tiers into `.cache/`, except for the applications.
pub(crate) fn install(root: &Path) -> Result<(), String> {
    run(root, "bash", &[INSTALL, "--full"], &[])
}

pub(crate) fn install_quick(root: &Path) -> Result<(), String> {
    run(root, "bash", &[INSTALL], &[])
}

pub(crate) fn install_applications(root: &Path) -> Result<(), String> {
    run(root, "bash", &[INSTALL, "--applications"], &[])
}

pub(crate) fn install_kafka_tests(root: &Path) -> Result<(), String> {
    skipped::unless_met("install kafka tests", JAVA, || kafka_tests::install(root))
}

/// Lints the Python files that `ruff.toml` does not leave out.
pub(crate) fn lint(root: &Path) -> Result<(), String> {
    python(root, "ruff", &["check", "--no-cache"], &[])
}

/// Lints the console's page, and checks its types.
pub(crate) fn lint_page(root: &Path) -> Result<(), String> {
    let tools = root.join(".cache/npm/node_modules/.bin");
    if !tools.exists() {
        return skipped::record("oxlint and tsc", "needs Node.js 26 with npm, then `cargo xtask install`");
    }
    let tool = |name: &str| tools.join(name).display().to_string();
    run(root, &tool("oxlint"), &["--deny-warnings", "tools/console/page"], &[])?;
    run(root, &tool("tsc"), &["--project", "tools/console"], &[])
}

pub(crate) fn validate_schema(root: &Path) -> Result<(), String> {
    skipped::unless_met("schema", JAVA, || crate::validate_schema::run(root, None))
}

/// `cargo xtask clients`: builds the broker, and runs pytest with `args`, or the quick tier without any.
pub(crate) fn clients(root: &Path, args: &[&str]) -> Result<(), String> {
    programs::build_broker(root)?;
    if args.is_empty() {
        return install_quick(root).and_then(|()| quick(root));
    }
    pytest(root, &debug_binary(root, "ringlog"), &[args])
}

pub(crate) fn quick(root: &Path) -> Result<(), String> {
    pytest(root, &debug_binary(root, "ringlog"), &[PARALLEL, &["--tier", "quick", "-m", "not artifacts"]])
}

/// Makes a tarball, a Debian package, an image and a chart of the debug build.
pub(crate) fn package_debug_build(root: &Path) -> Result<(), String> {
    release::package_for_tests(root, &debug_binary(root, "ringlog"), &debug_artifacts(root))
}

pub(crate) fn quick_artifacts(root: &Path) -> Result<(), String> {
    let (binary, artifacts) = (debug_binary(root, "ringlog"), debug_artifacts(root));
    let [binary, artifacts] = [binary, artifacts].map(|path| path.display().to_string());
    let env = [("RINGLOG_BIN", &*binary), ("RINGLOG_ARTIFACTS", &*artifacts)];
    python(root, "pytest", &[PYTEST, &["--tier", "quick", "-m", "artifacts"]].concat(), &env)
}

fn debug_artifacts(root: &Path) -> PathBuf {
    root.join("target/debug-artifacts")
}

/// The tests that match a marker expression, at full length.
pub(crate) fn full(root: &Path, markers: &str) -> Result<(), String> {
    pytest(root, &packages::installed(root), &[PARALLEL, &["-m", markers]])
}

/// One test at a time, because Flink and Spark each keep the cores busy.
pub(crate) fn applications(root: &Path) -> Result<(), String> {
    pytest(root, &packages::installed(root), &[&["-m", "application", "--durations", "25"]])
}

/// Every client through a gateway, then the failures of a cluster that replicates over QUIC.
pub(crate) fn over_quic(root: &Path) -> Result<(), String> {
    let binary = packages::installed(root);
    let through_gateway = "test_matrix.py or test_everyday.py or test_groups.py or test_crash.py";
    pytest(root, &binary, &[PARALLEL, &["--transport", "quic", "-k", through_gateway]])?;
    pytest(root, &binary, &[PARALLEL, &["--links", "quic", "-k", "test_cluster.py"]])
}

/// `cargo xtask kafka-tests`: against the binary in `RINGLOG_BIN`, or a debug build.
pub(crate) fn kafka_tests(root: &Path, args: &[&str]) -> Result<(), String> {
    skipped::unless_met("kafka-tests", JAVA, || {
        let binary = match std::env::var_os("RINGLOG_BIN") {
            Some(binary) => std::path::absolute(binary).map_err(|error| format!("RINGLOG_BIN: {error}"))?,
            None => programs::build_broker(root).map(|()| debug_binary(root, "ringlog"))?,
        };
        kafka_tests::run(root, &binary, args)
    })
}

pub(crate) fn kafka_tests_quick(root: &Path) -> Result<(), String> {
    skipped::unless_met("kafka tests", JAVA, || kafka_tests::run(root, &debug_binary(root, "ringlog"), &["--quick"]))
}

pub(crate) fn kafka_tests_full(root: &Path) -> Result<(), String> {
    skipped::unless_met("all kafka tests", JAVA, || kafka_tests::run(root, &packages::installed(root), &[]))
}

fn pytest(root: &Path, binary: &Path, args: &[&[&str]]) -> Result<(), String> {
    let args = [PYTEST, args.concat().as_slice()].concat();
    python(root, "pytest", &args, &[("RINGLOG_BIN", &binary.display().to_string())])
}

/// Runs a module of the virtual environment, which `install.sh` creates wherever Python can.
fn python(root: &Path, module: &str, args: &[&str], env: &[(&str, &str)]) -> Result<(), String> {
    let python = root.join(".cache/venv/bin/python");
    if !python.exists() {
        return skipped::record(module, "needs Python 3.15 with venv, then `cargo xtask install`");
    }
    run(root, &python.display().to_string(), &[&["-m", module], args].concat(), env)
}
