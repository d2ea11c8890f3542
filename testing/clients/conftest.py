"""Options and fixtures: a broker for each module (`--against kafka` runs the same tests on Kafka 4.3.1), and a fresh topic for each test.

The suite runs in several processes. A new `test_*.py` is found automatically. Its tests

* may run beside any others. Those that share a fixture of their module run in one process, in order;
* take names from `topic_name`, ports from `servers.free_port`, files from `tmp_path`, and tools from `needs`;
* may kill, restart and configure `broker`, and leave it running as they found it;
* wait for conditions (`ours.wait_for`), with timeouts that only a hang reaches. They sleep only to pace a load, or to outlast a
  timeout that they have configured, so that a slow machine cannot fail them;
* assert no upper bound on elapsed time. Those are in `bench/clients`;
* are marked `full` if they cost more than a few seconds and a cheaper test covers the feature (`tiers.py`).
"""
import contextlib
import os
import pathlib
import signal
import subprocess
import tempfile
import traceback
import zlib

import pytest

import buckets
import clusters
import needs
import servers
import tiers
from admin_calls import make_topic


# A shell starts what runs in its background with Ctrl-C ignored, and Java's tools would never end with it.
signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_addoption(parser):
    parser.addoption("--against", choices=["ringlog", "kafka"], default="ringlog",
                     help="which broker the suite starts; kafka checks the suite itself")
    parser.addoption("--transport", choices=["tcp", "quic"], default="tcp",
                     help="quic starts every Ringlog without TCP, behind a gateway")
    parser.addoption("--links", choices=["tcp", "quic"], default="tcp", help="what the nodes of a cluster speak to each other")
    parser.addoption("--list-failed", metavar="FILE", help="where the tests that failed are written, one a line")
    tiers.add_options(parser)


def pytest_configure(config):
    servers.Ringlog.transport = config.getoption("--transport")
    clusters.Cluster.links = config.getoption("--links")
    tiers.apply_defaults(config)
    needs.is_quick_tier = config.getoption("--tier") == "quick"


def pytest_terminal_summary(terminalreporter, exitstatus, config):
    # The controlling process gets the reports of all workers.
    if hasattr(config, "workerinput"):
        return
    if path := os.environ.get("RINGLOG_SKIPS"):
        with open(path, "ab", buffering=0) as file:
            for report in terminalreporter.stats.get("skipped", []):
                file.write(f"{report.nodeid}\t{report.longrepr[2].removeprefix('Skipped: ')}\n".encode())
    if exitstatus == pytest.ExitCode.TESTS_FAILED and config.getoption("--list-failed"):
        reports = terminalreporter.stats.get("failed", []) + terminalreporter.stats.get("error", [])
        with open(config.getoption("--list-failed"), "w") as file:
            file.writelines(sorted({report.nodeid + "\n" for report in reports}))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call):
    """Adds `digest` to a failure's report, which also travels from a worker to the controlling process."""
    report = yield
    if report.failed and call.excinfo:
        frames = [it for it in traceback.extract_tb(call.excinfo.tb) if pathlib.Path(it.filename).is_relative_to(servers.HERE)]
        lines = [f"{pathlib.Path(it.filename).name}:{it.lineno}: {it.line[:160]}" for it in frames[:3]]
        report.digest = "\n    ".join([*lines, abridged(call.excinfo.exconly())])
    return report


def pytest_runtest_logreport(report):
    """Names a failure at once, since a run that is cut short prints no summary."""
    if report.failed and "PYTEST_XDIST_WORKER" not in os.environ:
        print(f"\n{report.nodeid} has failed: {getattr(report, 'digest', '')}", flush=True)


def pytest_unconfigure(config):
    """Ends the output with a few lines per failure, since CI keeps only the end. There, pytest's own summary has whole diffs."""
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    if terminal is None or hasattr(config, "workerinput"):
        return
    for report in terminal.stats.get("error", []) + terminal.stats.get("failed", []):
        # Collection errors and crashed workers have no digest.
        digest = getattr(report, "digest", None) or abridged(report.longreprtext)
        terminal.write_line(f"FAILED {report.nodeid} ({report.when})\n    {digest}")


def abridged(error):
    """One line with the start and the end, where a command's output or a node's log has the cause."""
    text = " ".join(error.split())
    return text if len(text) <= 500 else f"{text[:300]} … {text[-200:]}"


#: The modules that take longest start first, so that the run does not end with one busy worker.
LONGEST = ["test_console", "test_security", "test_their_suites", "test_migrate", "test_metrics", "test_consumer_protocol",
           "test_exactly_once", "test_fire", "test_cluster_kafka", "test_cli_console", "test_groups", "test_transactions",
           "test_heartbeats", "test_cluster_tools", "test_cli_golden", "test_rights", "test_offsets", "test_connect", "test_streams",
           "test_regions", "test_mirror", "test_released", "test_cluster"]


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if config.getoption("--tier") == "quick":
        tiers.deselect(config, items, "full")
    if config.getoption("--against") == "kafka":
        tiers.deselect(config, items, "ours")
    items.sort(key=lambda item: LONGEST.index(item.module.__name__) if item.module.__name__ in LONGEST else len(LONGEST))

    for item in items:
        shared = {name for name, known in item._fixtureinfo.name2fixturedefs.items() if known[-1].scope == "module"}
        # Long tests spread over the workers: a broker more costs little in comparison.
        if shared - ({"broker"} if item.get_closest_marker("full") else set()):
            item.add_marker(pytest.mark.xdist_group(item.module.__name__))


@pytest.fixture(scope="session", autouse=True)
def isolation(tmp_path_factory):
    """Keeps the caller's environment from the programs under test, and removes the files and processes that they leave."""
    # Resolved first, so that the `tmp_path` of a failed test outlives the directory below.
    tmp_path_factory.getbasetemp()
    with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory(prefix="ringlog-tests-", ignore_cleanup_errors=True) as scratch:
        # KAFKA_LOG_DIRS or KAFKA_BOOTSTRAP_SERVERS would lead to a real broker's data.
        for name in list(os.environ):
            if name.startswith("KAFKA_") or name.lower().endswith("_proxy") or name in ("CLUSTER_ID", "LOG_DIR", "NOTIFY_SOCKET", "RUST_LOG"):
                patch.delenv(name)
        # A JVM reports these on standard error, which tests compare.
        for name in ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"):
            patch.delenv(name, raising=False)
        # One test runs a broker as another user.
        os.chmod(scratch, 0o711)
        patch.setenv("TMPDIR", scratch)
        patch.setattr(tempfile, "tempdir", scratch)
        yield
        for child in pathlib.Path(f"/proc/self/task/{os.getpid()}").glob("children"):
            for pid in child.read_text().split():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)


def broker_scope(fixture_name, config):
    """What a test finds on its broker must not depend on the modules that its worker ran before. Kafka starts too slowly for that."""
    return "session" if config.getoption("--against") == "kafka" else "module"


@pytest.fixture(scope=broker_scope)
def broker(request):
    with servers.start(request.config.getoption("--against"), {"group.initial.rebalance.delay.ms": 500}) as server:
        yield server


@pytest.fixture(scope="module", params=tiers.cases(["ringlog", "kafka"], quick=["ringlog"]))
def target(request):
    """A broker of either kind, for tests of our tools."""
    with servers.start(request.param) as server:
        yield server


@pytest.fixture
def needs_java():
    """Skips before the test starts, where a later skip would leave a shared broker stopped or consumers running."""
    servers.jvm()


@pytest.fixture
def topic_name(request):
    """Unique to the test, and the same in every run: a name's hash picks its coordinator, and its place in what Kafka's tools print."""
    number = zlib.crc32(f"{request.path.name}::{request.node.name}".encode())
    return f"t{number // 100000:05}-{number % 100000:05}"


@pytest.fixture
def topic(broker, topic_name):
    """A topic of three partitions."""
    make_topic(broker, topic_name, 3)
    return topic_name


@pytest.fixture
def small_topic(broker, topic_name):
    """A topic of one partition."""
    make_topic(broker, topic_name, 1)
    return topic_name


@pytest.fixture
def directory_bucket(tmp_path):
    return buckets.Directory(tmp_path / "bucket")


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with buckets.Minio(tmp_path_factory.mktemp("minio")) as server:
        yield server


@pytest.fixture
def s3_bucket(minio):
    return minio.new_bucket()


@pytest.fixture
def faulty_bucket(s3_bucket):
    """A proxy for `s3_bucket`, with no fault yet."""
    with buckets.BucketProxy(s3_bucket) as proxy:
        yield proxy


@pytest.fixture(scope="session")
def sick_host(tmp_path_factory):
    """The library that a broker preloads to get the faults of `sick_host.c`."""
    built = tmp_path_factory.mktemp("library") / "sick_host.so"
    subprocess.run([needs.program("cc"), "-shared", "-fPIC", servers.HERE / "sick_host.c", "-o", built, "-ldl"], check=True)
    return built
