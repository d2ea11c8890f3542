"""The names that a Kafka user types first: starting and stopping a broker, formatting, looking into a file, and one sentence for the rest.
Each works as `ringlog NAME`, as `ringlog NAME.sh`, and by a link of `install-links`."""
import os
import pty
import re
import shutil
import subprocess
import tempfile

import pytest

import needs
import servers
from installation import Installation
from ours import ours, wait_for

pytestmark = pytest.mark.ours


@pytest.fixture
def bin_folder(tmp_path):
    """Links to a program of our own: `kafka-server-stop` ends what runs the same file, which others do as well."""
    with Installation(tmp_path, "--all"):
        yield tmp_path / "bin"


def run(*line, cwd=None, code=0, env=None):
    done = subprocess.run([str(word) for word in line], capture_output=True, text=True, timeout=60, cwd=cwd, env={**os.environ, **(env or {})})
    assert done.returncode == code, done
    return done


def alive(pid):
    try:
        return open(f"/proc/{pid}/stat").read().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


def settings(folder, name="server", node=1):
    port, file = servers.free_port(), folder / f"{name}.properties"
    servers.write_properties(file, {"node.id": node, "listeners": f"PLAINTEXT://127.0.0.1:{port}", "log.dirs": folder / name, **servers.HTTP_PORTS})
    return file, port


def test_the_first_evening_of_a_kafka_user(bin_folder, tmp_path):
    """A tutorial's lines, one after the other."""
    file, port = settings(tmp_path)
    cluster = run(bin_folder / "kafka-storage.sh", "random-uuid").stdout.strip()
    assert len(cluster) == 22
    run(bin_folder / "kafka-storage.sh", "format", "--standalone", "-t", cluster, "-c", file, "--feature", "share.version=2")
    said = run(bin_folder / "kafka-server-start.sh", "-daemon", file, "--override", "num.partitions=3", cwd="/").stdout
    pid = int(re.search(r"process (\d+), log ", said)[1])
    assert f"127.0.0.1:{port}" in said and str(tmp_path / "logs" / "server.log") in said
    at = ("--bootstrap-server", f"127.0.0.1:{port}")
    run(bin_folder / "kafka-topics.sh", *at, "--create", "--topic", "orders")
    assert "PartitionCount: 3" in run(bin_folder / "kafka-topics.sh", *at, "--describe", "--topic", "orders").stdout
    assert re.search(r"share\.version .* FinalizedVersionLevel: 2 ", run(bin_folder / "kafka-features.sh", *at, "describe").stdout)
    assert cluster in (tmp_path / "logs" / "server.log").read_text()
    # Another one, to be told apart by its id.
    other, _ = settings(tmp_path, "other", node=7)
    said = run(tmp_path / "ringlog", "kafka-server-start", "-daemon", other, cwd=tmp_path, env={"LOG_DIR": str(tmp_path / "l")}).stdout
    second = int(re.search(r"process (\d+), log ", said)[1])
    assert [log.read_text().count("ready: ") for log in (tmp_path / "l").iterdir()] == [1]
    assert run(tmp_path / "ringlog", "kafka-server-stop.sh", "--node-id=5", code=1).stdout == "No kafka server to stop\n"
    run(bin_folder / "kafka-server-stop.sh", "--node-id=7", "--process-role=broker")
    assert not alive(second) and alive(pid)
    run(bin_folder / "kafka-server-stop.sh")
    assert not alive(pid)
    assert run(bin_folder / "kafka-server-stop.sh", code=1).stdout == "No kafka server to stop\n"


def test_a_broker_in_the_foreground_also_writes_server_log(bin_folder, tmp_path):
    (screen, terminal), log = pty.openpty(), tmp_path / "logs" / "server.log"
    os.set_blocking(screen, False)
    line, shown = [bin_folder / "kafka-server-start.sh", settings(tmp_path)[0]], bytearray()
    with open(screen, "rb", buffering=0) as screen, open(terminal), subprocess.Popen(line, stdout=terminal, stderr=terminal, cwd="/") as broker:
        try:
            wait_for(lambda: log.exists() and "ready: " in log.read_text())
            # Standard output, standard error and the file each have a thread of their own.
            wait_for(lambda: shown.extend(screen.read(4096) or b"") or (b"#token=" in shown and b"\x1b[" in shown))
        finally:
            broker.terminate()

    written = log.read_text()
    assert "  console " in written and "stopped cleanly" in written and "#token=" not in written and "\x1b" not in written


def test_root_stops_the_brokers_of_other_users(bin_folder):
    needs.root("run a broker as another user")
    # The fixture's folder is closed to others, and the program is to be this test's own.
    with tempfile.TemporaryDirectory(prefix="ringlog-nobody-") as folder:
        os.chmod(folder, 0o777)
        program = shutil.copy(bin_folder.parent / "ringlog", folder)
        port = servers.free_port()
        line = [program, "--listen", f"127.0.0.1:{port}", "--data-dir", f"{folder}/data", *servers.HTTP_OVERRIDES]
        broker = subprocess.Popen(line, user=65534, group=65534, extra_groups=[], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=folder)
        try:
            servers.wait_for_port(port, broker)
            # The port is open before the start is over.
            run(program, "topics", "list", "-b", f"127.0.0.1:{port}", "--connect-timeout", "30000")
            said = run(program, "kafka-server-stop").stderr
            assert f"process {broker.pid} of nobody ({program} --listen" in said, said
            assert broker.wait(timeout=60) == 0
        finally:
            broker.kill()
            broker.wait()


def test_a_broker_in_the_background_that_cannot_start_says_why(bin_folder, tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("listeners=PLAINTEXT://127.0.0.1:1x\n")
    ran = run(bin_folder / "kafka-server-start.sh", "-daemon", file, cwd=tmp_path, code=1)
    assert "listeners" in ran.stderr and str(tmp_path / "logs" / "server.log") in ran.stderr
    assert "the properties file is missing" in run(bin_folder / "kafka-server-start.sh", code=2).stderr


def test_zookeeper_is_not_needed_and_scripts_go_on():
    for line in (["zookeeper-server-start.sh", "-daemon", "config/zookeeper.properties"], ["zookeeper-server-stop"]):
        assert "needs no ZooKeeper" in ours(*line).err


@pytest.mark.parametrize("options", [
    [], ["--print-data-log"], ["--deep-iteration"], ["--print-data-log", "--skip-record-metadata"], ["--max-bytes", "100"], ["-print-data-log", "-deep-iteration"]])
def test_dump_log_prints_what_kafkas_prints(dumped_segment, options):
    kafkas, _ = servers.java("dump-log", "--files", dumped_segment, *(f"-{o}" if re.match("-[a-z]", o) else o for o in options))
    assert ours("kafka-dump-log.sh", "--files", dumped_segment, *options).out.decode() == kafkas


@pytest.fixture(scope="module")
def dumped_segment(tmp_path_factory):
    """Batches with keys, headers, tombstones, two codecs, and without a producer's id."""
    data = tmp_path_factory.mktemp("dump") / "data"
    with servers.Ringlog(data=data) as broker:
        at = ("-b", broker.address)
        ours("produce", "t", "-k", "key", "-H", "h=1", "-H", "g=2", *at, stdin="hello\nna\u00efve \ud55c\uad6d\n".encode())
        ours("produce", "t", "-z", "lz4", *at, stdin=b"aaaaaaaaaaaaaa\nbbbbbbbbbbbbbb\n")
        ours("produce", "t", "-K", ":", "--null", "NULL", *at, stdin=b"a:NULL\n")
        ours("produce", "t", "--acks", "1", *at, stdin=b"x\n")
    return data / "t-0" / "00000000000000000000.log"


def test_dump_log_finds_the_first_bad_batch(dumped_segment, tmp_path):
    copy = tmp_path / dumped_segment.name
    sound = dumped_segment.read_bytes()
    copy.write_bytes(sound[:-1] + bytes([sound[-1] ^ 1]))
    ran = ours("kafka-dump-log", "--files", copy, code=1)
    assert ran.out.decode().rstrip().endswith("isvalid: false") and "the checksum of the batch at" in ran.err
    copy.write_bytes(sound + b"rubbish")
    ran = ours("kafka-dump-log", "--files", copy, code=1)
    assert "Found 7 invalid bytes at the end of" in ran.out.decode()
    index = dumped_segment.with_suffix(".ridx")
    assert ours("kafka-dump-log", "--files", index, "--index-sanity-check").out.decode().endswith("passed sanity check.\n")


def test_every_other_tool_has_a_sentence(bin_folder):
    """Every name that Kafka 4.3.1 has in its `bin` is known."""
    elsewhere = """connect-distributed connect-mirror-maker connect-plugin-path connect-standalone
        kafka-client-metrics kafka-delegation-tokens kafka-jmx kafka-metadata-shell
        kafka-replica-verification kafka-run-class kafka-share-consumer-perf-test
        kafka-streams-application-reset kafka-verifiable-consumer kafka-verifiable-producer
        kafka-verifiable-share-consumer trogdor""".split()
    for name in elsewhere:
        said = ours(name, "--list", code=2).err
        assert re.fullmatch(rf"error: {name} (is not part of Ringlog; Kafka's own works with it|needs .*, which is not supported).*\n", said), said
        assert (bin_folder / f"{name}.sh").is_file()
    assert ours("kafka-jmx.sh", "--help").out.decode().startswith("kafka-jmx needs ")
    assert run(bin_folder / "kafka-jmx.sh", "--list", code=2).stderr == ours("kafka-jmx", "--list", code=2).err
