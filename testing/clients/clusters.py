"""Several nodes on loopback, ours and Kafka's, and what tests do with them: load, and a look at every replica."""
import collections
import contextlib
import itertools
import json
import re
import struct
import threading
import time
from collections.abc import Iterator

import raw
import secured
import servers
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from ours import command, ours, wait_for
from processes import Background
from traffic import read_to_ends, send
from watched import address_in, http

CLUSTER_ID = "Ringlog_client_suite_A"
QUIET = {"log_level": 0, "reconnect.backoff.max.ms": 200}
#: A fetch that is not ended early outlasts every test.
ENDLESS_FETCHES = {"replica.fetch.wait.max.ms": 600_000, "replica.socket.timeout.ms": 900_000, "replica.lag.time.max.ms": 1_200_000}
#: For tests that depend on who leads and who is in sync: by default, a node that stalls for 1.5 s on a busy machine is fenced.
#: A killed node is still noticed by its closed connections, but after a power cut brokers wait this long to register again.
LONG_SESSIONS = {"broker.session.timeout.ms": 6000}
#: The same with several voters. A new controller deducts the fetch timeout from its predecessor's session.
LONG_TIMEOUTS = {**LONG_SESSIONS, "controller.quorum.fetch.timeout.ms": 4000}


Fetched = collections.namedtuple("Fetched", "error high_watermark preferred_replica records")


def over_quic(folder):
    """The settings of links over QUIC, with one certificate for all nodes in `folder`."""
    pem = folder / "all.pem"
    if not pem.exists():
        secured.run(folder, "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=nodes -keyout all.pem -out all.pem")
    return {"inter.broker.transport": "quic", "ssl.keystore.location": pem, "ssl.truststore.location": pem}


class Node(Background):
    """One process of ours with its file, data folder and log."""

    READY = "ready: "

    def __init__(self, folder, node_id, roles="broker,controller"):
        self.id, self.roles, self.port, self.controller_port = node_id, roles, servers.free_port(), servers.free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.file, self.data, log = (folder / f"{node_id}-{self.port}{end}" for end in (".properties", "", ".log"))
        super().__init__(log)

    @property
    def controller(self):
        return f"127.0.0.1:{self.controller_port}"

    def configure(self, settings):
        listeners = {"broker": f"PLAINTEXT://{self.address}", "controller": f"CONTROLLER://127.0.0.1:{self.controller_port}"}
        servers.write_properties(self.file, {
            "node.id": self.id, "process.roles": self.roles, "controller.listener.names": "CONTROLLER", "log.dirs": self.data,
            "listeners": ",".join(listeners[role] for role in self.roles.split(",")), "broker.rack": f"rack{self.id}",
            **servers.HTTP_PORTS, **settings,
        })

    def format(self, *options, cluster_id=CLUSTER_ID):
        ours("format", "--cluster-id", cluster_id, *options, self.file)

    def line(self):
        return command("start", self.file, "--shards", 1 + self.id % 2)

    def start(self):
        return self.spawn(self.line())

    @contextlib.contextmanager
    def started(self, settings: dict) -> Iterator[Node]:
        """Runs as a single node until the `with` ends."""
        self.configure(settings)
        try:
            self.start().ready()
            yield self
        finally:
            self.kill()

    def said(self):
        """Since its last start."""
        return self.log.read_bytes()[self.log_from:].decode(errors="replace")

    def says(self, text):
        with contextlib.suppress(AssertionError):
            wait_for(lambda: text in self.said() or not self.runs, seconds=servers.START_S, every=0.02)
        assert text in self.said(), f"node {self.id} did not log {text!r}; its log ends with: {self.said()[-400:]}"

    def ready(self):
        self.says(self.READY)

    def votes(self, folder=None):
        """Waits until it is a voter with the disk that it has now; `folder` is that of its metadata log."""
        self.ready()
        self.says(f"node {self.id} votes with directory.id={self.meta('directory.id', folder)}")

    def meta(self, key, folder=None):
        """A value from the meta.properties of its log directory, or of `folder`."""
        [value] = re.findall(rf"(?m)^{key}=(.*)", ((folder or self.data) / "meta.properties").read_text())
        return value

    def segment(self, partition="t-0"):
        """The segment file that begins at offset 0."""
        return self.data / partition / f"{0:020}.log"

    def corrupt(self, old: bytes, new: bytes, partition="t-0") -> None:
        segment = self.segment(partition)
        segment.write_bytes(segment.read_bytes().replace(old, new))

    @property
    def runs(self):
        return self.process is not None and self.process.poll() is None

    def stop(self):
        assert self.terminate(60) in (0, 143), f"node {self.id} exited with {self.process.returncode}: {self.said()[-400:]}"

    def fetch(self, topic, partition, offset, replica=-1, rack=""):
        """In version 11, the first that followers serve."""
        asked = raw.array([raw.string(topic) + raw.array([struct.pack(">iiqqi", partition, -1, offset, -1, 8 << 20)])])
        head = struct.pack(">iiiibii", replica, 0, 0, 8 << 20, 0, 0, -1)
        answer = raw.ask(self.address, 1, 11, head + asked + raw.array([]) + raw.string(rack)).data
        at = 18 + len(raw.string(topic)) + 8
        return Fetched(*struct.unpack_from(">hq20xi", answer, at), memoryview(answer)[at + 38:])

    def get(self, path):
        """The response of its metrics listener, whose port it prints when it is ready."""
        self.ready()
        return http(address_in(self.said(), "metrics") + path)

    def status(self) -> dict:
        """`ringlog cluster status` through this broker; empty if it prints nothing."""
        return json.loads(ours("cluster", "status", "-b", self.address, "-o", "json", code=None).out or "{}")

    def reassign(self, topic: str, replicas: list[int], *options: object) -> None:
        """Starts a reassignment of partition 0."""
        plan = self.file.with_name("plan.json")
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas}]}))
        ours("kafka-reassign-partitions", "--bootstrap-server", self.address, "--reassignment-json-file", plan, "--execute", *options)

    def knows(self, topic):
        """Whether this broker's metadata has the topic."""
        return raw.describe(self.address, [(raw.TOPIC, topic, ["retention.ms"])])[0][2] == 0

    def batches(self, topic, partition, offset=0):
        """Base offset, leader epoch and checksum of each batch that this replica has committed; None where it refuses."""
        found = []
        while True:
            answer = self.fetch(topic, partition, offset)
            if answer.error:
                return None
            records, count = answer.records, len(found)
            while len(records) >= 27 and len(records) >= 12 + struct.unpack_from(">i", records, 8)[0]:
                base, size, epoch, _, crc, _, last = struct.unpack_from(">qiibIhi", records)
                found.append((base, epoch, crc))
                records, offset = records[12 + size:], base + last + 1
            if len(found) == count:
                return found


class KafkaNode(Node):
    """The same of Kafka, with a log."""

    READY = "Kafka Server started"
    release = "4.3.1"

    def format(self, *options, cluster_id=CLUSTER_ID):
        servers.java("kafka.tools.StorageTool", "format", "-t", cluster_id, "-c", self.file, *options, release=self.release)

    def line(self):
        return servers.java_command("kafka.Kafka", self.file, classes=servers.ECOSYSTEM_LIBS.glob("slf4j-simple*"), release=self.release)

    def complaints(self):
        """What Kafka says of peers that break its protocol."""
        signs = ("] ERROR ", "Unexpected error", "non-monotonic", "marked as failed", "below high watermark")
        lines = self.log.read_text(errors="replace").splitlines()
        # While it is being elected it says this of every request, its own too.
        # Among Kafkas, too, a change of leader fences fetches, and lets a producer's later batches overtake one that was refused. And a
        # request that comes while a Kafka ends misses what that has closed.
        usual = ("NotControllerException", "OutOfOrderSequenceException", "RequestMetrics$ErrorMeter", 'raftManager()" is null')
        fenced = {line.split("] Partition ")[1].split()[0] for line in lines if "has an older epoch" in line}
        return [line for line, cause in itertools.pairwise([*lines, ""])
                if any(sign in line for sign in signs) and not any(it in cause for it in usual) and not self.is_slow(line + cause)
                and not any(line.endswith(f" {partition} marked as failed") for partition in fenced)]

    @staticmethod
    def is_slow(text):
        """Of its own pace on a busy machine."""
        return any(it in text for it in ("event queue overloaded", "errors.TimeoutException", "EventPerformanceMonitor", "timed out before sending"))


class Cluster(contextlib.AbstractContextManager):
    """Nodes with one quorum. Leaving the `with` kills them, and shows their logs if a test has failed."""

    #: What the nodes speak unless their settings say it: `--links`.
    links = "tcp"

    def __init__(self, nodes, settings=None, quorum="voters"):
        voters = [node for node in nodes if "controller" in node.roles]
        named = ",".join(f"{f'{node.id}@' if quorum == 'voters' else ''}127.0.0.1:{node.controller_port}" for node in voters)
        self.settings = {f"controller.quorum.{quorum}": named, "min.insync.replicas": 2, "offsets.topic.num.partitions": 3,
                         "group.initial.rebalance.delay.ms": 0, **(settings or {})}
        if self.links == "quic":
            self.settings = {**over_quic(nodes[0].file.parent), **self.settings}
        self.nodes = []
        for node in nodes:
            self.add(node)

    def add(self, node, settings=None):
        node.configure({**self.settings, **(settings or {})})
        self.nodes.append(node)
        return node

    def start(self):
        """Only the first node and Kafka's are formatted; the others join."""
        for node in self.nodes:
            if not node.data.exists() and (node is self.nodes[0] or isinstance(node, KafkaNode)):
                node.format()
        for node in [node if node.runs else node.start() for node in self.nodes]:
            node.ready()
        return self

    def await_voters(self) -> None:
        for node in self.nodes:
            if "controller" in node.roles:
                node.votes()

    def start_nodes(self, *node_ids: int) -> None:
        """Starts these nodes, each once the one before is ready."""
        for node_id in node_ids:
            self[node_id].start().ready()

    def stop(self, *node_ids: int) -> None:
        """Stops these nodes, one after the other."""
        for node_id in node_ids:
            self[node_id].stop()

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def __exit__(self, failure, *_):
        self.kill()
        logs = {node.log.name: node.log.read_text(errors="replace") for node in self.nodes if node.log.exists()}
        for name, text in logs.items():
            if failure or "panicked" in text:
                print(f"--- {name}\n{text[-3000:]}")
        assert not any("panicked" in text for text in logs.values())

    def __getitem__(self, node_id):
        return next(node for node in self.nodes if node.id == node_id)

    @property
    def client(self):
        """The settings of a client."""
        return {"bootstrap.servers": ",".join(node.address for node in self.nodes if node.runs and "broker" in node.roles), **QUIET}

    def create(self, topic, partitions, factor=3, **options):
        admin = AdminClient(self.client)
        admin.create_topics([NewTopic(topic, partitions, factor, **options)])[topic].result(30)
        # Any broker may get the next request.
        serving = [node for node in self.nodes if "broker" in node.roles and node.runs and node.READY in node.said()]
        wait_for(lambda: all(node.knows(topic) for node in serving))

    def partitions(self, topic):
        """From any one broker, so a second call can return older metadata than the first."""
        known = AdminClient(self.client).list_topics(timeout=60).topics.get(topic)
        return [known.partitions[index] for index in sorted(known.partitions)] if known else []

    def leader(self, topic, partition=0):
        """Waits until a running node leads the partition, and returns it."""
        def running_leader():
            leaders = [it.leader for it in self.partitions(topic) if it.id == partition]
            return next((node for node in self.nodes if node.id in leaders and node.runs), None)

        return wait_for(running_leader)

    def active_controller(self):
        """As the first node knows it."""
        return self[wait_for(lambda: self.nodes[0].status().get("quorum"))["leader"]]

    def await_isr(self, topic, size, seconds=90):
        """Waits until each partition has so many in-sync replicas."""
        wait_for(lambda: {len(it.isrs) for it in self.partitions(topic)} == {size}, seconds)

    def settled(self, topic, offset=0):
        """Waits until all replicas are in sync, know that they are, and serve the same batches, including all acknowledged ones."""
        def is_in_sync(partition):
            return len(partition.isrs) == len(partition.replicas) and partition.leader >= 0

        def is_settled(partition):
            # After a restart, all replicas can agree on an old high watermark.
            if not is_in_sync(partition) or raw.latest_offset(self[partition.leader].address, topic, partition.id) is None:
                return False
            logs = [self[node].batches(topic, partition.id, offset) for node in partition.replicas]
            return None not in logs and all(log == logs[0] for log in logs)

        def are_settled():
            # A replica that is out of sync may not be listening yet.
            partitions = self.partitions(topic)
            if not all(map(is_in_sync, partitions)):
                return False
            # One broker's metadata can be from before another's restart.
            replicas = {node for partition in partitions for node in partition.replicas}
            views = [raw.metadata(self[node].address).get(topic) for node in replicas]
            return any(views) and all(view == views[0] for view in views) and all(map(is_settled, views[0]))

        wait_for(are_settled, seconds=60)

    def end(self, topic, partition, isolation):
        """Waits until a leader reports the latest offset, and returns it."""
        def latest():
            offset = raw.latest_offset(self.leader(topic, partition).address, topic, partition, isolation)
            return [] if offset is None else [offset]

        return wait_for(latest)[0]

    def read(self, topic, **settings):
        """The values of each partition, including all that were acknowledged before this call."""
        settings = {**self.client, "isolation.level": "read_committed", **settings}
        ends = {it.id: self.end(topic, it.id, settings["isolation.level"]) for it in self.partitions(topic)}
        values = collections.defaultdict(list)
        for message in read_to_ends(settings, topic, ends):
            values[message.partition()].append(message.value())
        return values

    def write(self, topic, values, partition=0, **settings):
        """The errors of the records that were not acknowledged."""
        return send({**self.client, "enable.idempotence": True, **settings}, topic, [{"value": it, "partition": partition} for it in values])


class Load(threading.Thread):
    """An idempotent producer that counts upwards in every partition. Leaving the `with` checks that exactly that is there."""

    def __init__(self, cluster, topic, **settings):
        super().__init__(daemon=True)
        self.cluster, self.topic, self.partitions = cluster, topic, range(len(cluster.partitions(topic)))
        self.producer = Producer({**cluster.client, "enable.idempotence": True, "socket.timeout.ms": 3000, **settings})
        self.sent, self.acknowledged, self.errors, self.ends = 0, collections.Counter(), [], threading.Event()

    def run(self):
        while not self.ends.is_set():
            self.send()
            time.sleep(0.02)

    def send(self):
        for partition in self.partitions:
            self.producer.produce(self.topic, b"%d" % self.sent, partition=partition, on_delivery=self.delivered)
        self.sent += 1
        self.producer.poll(0)

    def delivered(self, error, message):
        self.errors += [error] if error else []
        self.acknowledged[message.partition()] += 1

    def goes_on(self):
        """Waits until every partition has acknowledged records that were sent after this call."""
        goal = self.sent + 5
        wait_for(lambda: all(self.acknowledged[partition] >= goal for partition in self.partitions), seconds=60, every=0.02)

    def __enter__(self):
        if any(isinstance(node, KafkaNode) for node in self.cluster.nodes):
            # A Kafka that learns of a partition between two batches takes the second, and the first is lost (KAFKA-15591).
            self.send()
            assert self.producer.flush(60) == 0
        self.start()
        self.goes_on()
        return self

    def __exit__(self, failure, *_):
        self.ends.set()
        self.join()
        if not failure:
            assert (self.producer.flush(60), self.errors) == (0, [])
            self.cluster.settled(self.topic)
            read = {index: runs_of(map(int, values)) for index, values in self.cluster.read(self.topic).items()}
            assert read == {index: [(0, self.sent - 1)] for index in self.partitions}, f"sent {self.sent}, read {read}"


def runs_of(numbers):
    """First and last of each stretch that counts upwards: short enough to show what was lost or doubled."""
    stretches = (list(pairs) for _, pairs in itertools.groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]))
    return [(pairs[0][1], pairs[-1][1]) for pairs in stretches]
