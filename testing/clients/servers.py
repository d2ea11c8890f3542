"""Starts a broker for the suite and for the benchmarks: ours, or Kafka 4.3.1 itself as the oracle that the suite is checked against."""
import atexit
import base64
import collections
import hashlib
import itertools
import os
import socket
import subprocess
import tempfile
import threading
import time
import pathlib
import shutil

import needs
import raw
from needs import CACHE
from ports import free_port
from processes import START_S, Background, wait_for

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
BINARY = os.environ.get("RINGLOG_BIN", str(ROOT / "target" / "release" / "ringlog"))
KAFKA_LIBS = CACHE / "kafka" / "libs"
ECOSYSTEM_LIBS = CACHE / "ecosystem" / "libs"
#: Where the jars of each release are in the cache.
RELEASES = {"4.3.1": "kafka/libs", "4.4.0": "kafka-4.4/libs"}
CLASS_ARCHIVE = CACHE / "kafka" / "classes.jsa"
#: Without these, the JVM warns on standard error about the JNI and the sun.misc.Unsafe of Kafka's codecs.
NATIVE_ACCESS = ["--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow"]
#: A JVM that starts cheaply. The archive counts only where Kafka's jars come first on the class path.
JAVA = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xlog:disable", *NATIVE_ACCESS,
        f"-XX:SharedArchiveFile={CLASS_ARCHIVE}"]
#: Without these, a node takes the fixed ports 9404 and 9644 of the machine.
HTTP_PORTS = {"metrics.listener": "127.0.0.1:0", "admin.listener": "127.0.0.1:0"}


def overrides(settings: dict) -> list[str]:
    """The command-line options that set these settings."""
    return [word for key, value in settings.items() for word in ("--override", f"{key}={value}")]


HTTP_OVERRIDES = overrides(HTTP_PORTS)


def is_open(port):
    with socket.socket() as probe:
        probe.settimeout(5)
        return probe.connect_ex(("127.0.0.1", port)) == 0


def wait_for_port(port, process, seconds=START_S):
    """Until something accepts on the port; fails at once when the process has ended."""
    wait_for(lambda: process.poll() is not None or is_open(port), seconds, every=0.01, what=f"listening on {port}")
    assert process.returncode is None, f"the broker ended with {process.returncode} before it listened"


def kafka_properties(port, controller, data):
    """What Kafka does not start without on one machine."""
    return {
        "process.roles": "broker,controller", "node.id": "1",
        "controller.quorum.voters": f"1@127.0.0.1:{controller}",
        "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "log.dirs": str(data),
        "offsets.topic.replication.factor": "1", "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1", "share.coordinator.state.topic.replication.factor": "1",
        "share.coordinator.state.topic.min.isr": "1",
    }


def write_properties(path, properties):
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return path


class Broker(Background):
    """A single broker's `process`, which listens on `port`."""

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def client(self) -> dict:
        """The settings of a librdkafka client."""
        return {"bootstrap.servers": self.address}

    def kill_and_restart(self) -> None:
        self.kill()
        self.start()


class Ringlog(Broker):
    """One ringlog process on a free port with its own data folder. Over QUIC, a gateway has the TCP port of the same number."""

    name = "ringlog"
    #: What `--transport` of the suite says.
    transport = "tcp"
    environment = {}

    def __init__(self, extra=(), data=None, port=None, io=None, settings=None, transport=None):
        """With `settings` they are what a file says: the whole of `kafka_properties` and these."""
        self.folder = pathlib.Path(data or tempfile.mkdtemp(prefix="ringlog-clients-"))
        super().__init__(self.folder.parent / (self.folder.name + ".log"))
        self.owns_folder = data is None
        self.port = port or free_port()
        self.extra = list(extra)
        self.transport = transport or self.transport
        self.io = io or os.environ.get("RINGLOG_IO", "auto")
        self.gateway = None
        self.config = None
        if settings is not None:
            self.config = self.folder.parent / (self.folder.name + ".properties")
            write_properties(self.config, {**kafka_properties(self.port, free_port(), self.folder), **HTTP_PORTS, **settings})
        self.start()

    def start(self):
        self.launch()
        self.await_ready()

    def program(self) -> list[str]:
        """The start of the broker's command line."""
        return [BINARY]

    def launch(self):
        where = [str(self.config)] if self.config else ["--listen", self.address, "--data-dir", str(self.folder), *HTTP_OVERRIDES]
        self.spawn([*self.program(), "start", *where, "--io", self.io, "--transport", self.transport, *self.extra], env=os.environ | self.environment)

    def await_ready(self):
        """An open port proves nothing: it is bound before recovery, and that of a killed predecessor lingers."""
        end = time.monotonic() + START_S
        while b"ready: " not in self.log.read_bytes()[self.log_from:]:
            if (code := self.process.poll()) is not None or time.monotonic() > end:
                self.kill()
                raise RuntimeError(f"the broker did not start (exit code {code}); its log:\n{self.said()[-2000:]}")
            time.sleep(0.01)
        # A gateway outlives kills of its broker.
        if self.transport == "quic" and self.gateway is None:
            command = [BINARY, "gateway", "--listen", self.address, "--upstream", f"quic://{self.address}"]
            state = ["--state-dir", self.log.with_suffix(".gateway")]
            self.gateway = subprocess.Popen(command + state, stdout=subprocess.DEVNULL)
            atexit.register(self.gateway.kill)
            wait_for_port(self.port, self.gateway)

    def launch_and_connect(self, port):
        """A connection that is made as soon as the port is bound, before the broker is ready."""
        wait_for(lambda: not is_open(port), START_S, every=0.01, what=f"the previous process releasing port {port}")
        self.launch()
        wait_for_port(port, self.process)
        return socket.create_connection(("127.0.0.1", port), 60)

    def await_metadata(self):
        """Nothing to wait for: a single node applies a change before it responds."""

    def terminate(self, seconds=START_S):
        code = super().terminate(seconds)
        self.stop_gateway()
        return code

    def stop_gateway(self):
        if self.gateway:
            self.gateway.terminate()
            self.gateway.wait(timeout=START_S)
            self.gateway = None

    def stop(self):
        self.stop_gateway()
        if self.process.poll() is None:
            self.terminate()
        if self.owns_folder:
            shutil.rmtree(self.folder, ignore_errors=True)
            self.log.unlink(missing_ok=True)
            if self.config:
                self.config.unlink()


class Kafka(Broker):
    """Kafka 4.3.1 in KRaft combined mode on loopback."""

    name = "kafka"
    markers = itertools.cycle(range(45_001, 60_000))

    def __init__(self, settings=None, port=None):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="kafka-clients-"))
        super().__init__(self.folder / "log")
        self.port = port or free_port()
        properties = kafka_properties(self.port, free_port(), self.folder / "data") | (settings or {})
        self.config = write_properties(self.folder / "server.properties", properties)
        java("kafka.tools.StorageTool", "format", "-t", "Ringlog_client_suite_A", "-c", str(self.config))
        self.start()

    @classmethod
    def on(cls, config, port):
        """With a file and data folders that are there; all of the file's folder is removed in the end."""
        kafka = cls.__new__(cls)
        kafka.config, kafka.folder, kafka.port = pathlib.Path(config), pathlib.Path(config).parent, port
        Broker.__init__(kafka, kafka.folder / "log")
        kafka.start()
        return kafka

    def start(self):
        self.spawn(java_command("kafka.Kafka", self.config))
        try:
            wait_for_port(self.port, self.process)
        except AssertionError as error:
            self.kill()
            raise RuntimeError(f"{error}; it said:\n{self.said()[-3000:]}") from None

    def await_metadata(self):
        """Kafka responds when its controller has a change, and its broker applies it later, in order. So this changes a marker and
        waits for it; twice, because the metadata cache is updated before the dynamic configuration of the same batch."""
        group, key = "metadata-marker", "consumer.session.timeout.ms"
        for value in map(str, itertools.islice(self.markers, 2)):
            assert raw.incremental(self.address, [(raw.GROUP, group, [(key, raw.SET, value)])])[0][2] == 0
            wait_for(lambda value=value: raw.describe(self.address, [(raw.GROUP, group, [key])])[0][4][key]["value"] == value,
                     START_S, every=0.01, what="the broker following its controller")

    def stop(self):
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def start(name: str, settings: dict | None = None) -> Broker:
    """A broker of the kind that `--against` or a test's parameter names."""
    return Kafka(settings) if name == "kafka" else Ringlog(overrides(settings or {}))


def start_from_file(name: str, settings: dict) -> Broker:
    """As `start`, but Ringlog too reads Kafka's properties file."""
    return Kafka(settings) if name == "kafka" else Ringlog(settings=settings)


def run(line: list, **options: object) -> subprocess.CompletedProcess:
    """Runs a program that must succeed, and captures its output as text."""
    done = subprocess.run(line, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{line} exited with {done.returncode}\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
    return done


def jvm():
    """The start of a JVM's command line. Codecs unpack native libraries into the temporary directory, and leave them if killed."""
    needs.program("java")
    needs.installed("kafka/libs")
    return [*JAVA, f"-Djava.io.tmpdir={tempfile.gettempdir()}"]


def java_command(main, *args, classes=(), release="4.3.1"):
    """The command that runs a class of Kafka's jars, or of `classes` (folders and jars)."""
    path = ":".join([f"{needs.installed(RELEASES[release])}/*", *map(str, classes)])
    return [*jvm(), "-Dlog4j2.level=WARN", "-cp", path, main, *map(str, args)]


def compiled(into, *names, jars=()):
    """Compiles programs of ours (java/NAME.java) against Kafka's jars; the folder with their classes is the answer."""
    sources = [HERE / "java" / f"{name}.java" for name in names]
    path = ":".join([*map(str, jars), f"{needs.installed('kafka/libs')}/*"])
    # Once for all processes and runs: the compiler costs more than some of the tests.
    essence = hashlib.sha256(path.encode() + b"".join(source.read_bytes() for source in sources)).hexdigest()
    kept = CACHE / "classes" / essence[:20]
    if not kept.exists():
        # The test's folder may also hold the log directories of running brokers.
        output = pathlib.Path(into) / "javac"
        run([needs.program("javac"), "-J-XX:-UsePerfData", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-d", output, "-cp", path, *sources], timeout=120)
        kept.parent.mkdir(exist_ok=True)
        copy = tempfile.mkdtemp(dir=kept.parent)
        shutil.copytree(output, copy, dirs_exist_ok=True)
        try:
            os.rename(copy, kept)
        except OSError:
            # Another process was quicker.
            shutil.rmtree(copy)
    return kept


def java_program(main, *args, uses=(), jars=(), release="4.3.1"):
    """The command that runs java/MAIN.java. `uses` names the other sources that it needs."""
    with tempfile.TemporaryDirectory() as scratch:
        return java_command(main, *args, classes=[compiled(scratch, main, *uses, jars=jars), *jars], release=release)


TOOLS = {
    "topics": "org.apache.kafka.tools.TopicCommand",
    "console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "streams-groups": "org.apache.kafka.tools.streams.StreamsGroupCommand",
    "groups": "org.apache.kafka.tools.GroupsCommand",
    "console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "producer-perf-test": "org.apache.kafka.tools.ProducerPerformance",
    "consumer-perf-test": "org.apache.kafka.tools.ConsumerPerformance",
    "e2e-latency": "org.apache.kafka.tools.EndToEndLatency",
    "get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "dump-log": "org.apache.kafka.tools.DumpLogSegments",
    "broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "configs": "kafka.admin.ConfigCommand",
    "client-metrics": "org.apache.kafka.tools.ClientMetricsCommand",
}


Ran = collections.namedtuple("Ran", "code out err")


class ToolHost:
    """One JVM that runs Kafka's tools one after the other: alone, each costs a second of processor to start."""

    def __init__(self):
        with tempfile.TemporaryDirectory() as scratch:
            command = [*jvm(), "-Dlog4j2.level=OFF", "-cp", f"{KAFKA_LIBS}/*:{compiled(scratch, 'ToolHost')}", "ToolHost"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)

    def run(self, tool, *args, timeout=90):
        """Runs a tool by a name of TOOLS, with or without `kafka-`, or by its class."""
        fields = [TOOLS.get(tool.removeprefix("kafka-"), tool), *map(str, args)]
        watch = threading.Timer(timeout, self.process.kill)
        watch.start()
        try:
            self.process.stdin.write("\t".join(base64.b64encode(f.encode()).decode() for f in fields) + "\n")
            self.process.stdin.flush()
            answer = self.process.stdout.readline()
        finally:
            watch.cancel()
        assert answer, f"{tool} {' '.join(fields[1:])} did not end within {timeout} s"
        code, out, err = answer.rstrip("\n").split("\t")
        return Ran(int(code), base64.b64decode(out).decode(), base64.b64decode(err).decode())


#: Tools that read no input, end by themselves and leave nothing behind in their classes: they may share a JVM.
HOSTED = {"topics", "consumer-groups", "get-offsets", "delete-records", "log-dirs", "configs", "client-metrics", "broker-api-versions",
          "dump-log", "kafka.tools.StorageTool", "org.apache.kafka.tools.TransactionsCommand",
          "org.apache.kafka.tools.streams.StreamsGroupCommand"}
_hosting = threading.Lock()
_host = None


def hosted(tool, *args, timeout=90):
    """Runs a tool in a JVM that this process keeps; it ends with the process, whose pipe it reads."""
    global _host
    with _hosting:
        if _host is None or _host.process.poll() is not None:
            _host = ToolHost()
        return _host.run(tool, *args, timeout=timeout)


def java(main, *args, stdin=None, timeout=90, check=True, release="4.3.1"):
    """Runs one of Kafka's own tools (a name of TOOLS, or a class) and returns (stdout, stderr)."""
    if main in HOSTED and stdin is None and release == "4.3.1":
        code, out, err = hosted(main, *args, timeout=timeout)
    else:
        done = subprocess.run(java_command(TOOLS.get(main, main), *args, release=release), input=stdin, capture_output=True, text=True, timeout=timeout)
        code, out, err = done.returncode, done.stdout, done.stderr
    if check and code != 0:
        raise AssertionError(f"{main} {' '.join(map(str, args))} ended with {code}\n{out}\n{err}")
    return out, err
