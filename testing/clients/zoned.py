"""Clusters that replicate through the bucket, clients that name a zone, and what the kernel and the bucket see of both.

Node N is in the zone `rackN`.
"""
import collections
import contextlib
import os
import pathlib
import re
import socket
import struct
import time
from collections.abc import Callable, Iterator

import clusters
import needs
import raw
import servers
import tiered
from buckets import BucketProxy
from clusters import Cluster, Node
from kafka.record import MemoryRecords
from processes import wait_for
from test_odd_batches import NONE, batch, varint
from traffic import STAMP
from watched import series

PATH = "replication.path"
RELAYED = {PATH: "bucket"}
#: Any load is worth uploading, and a busy machine causes no fallback.
SETTINGS = {"replication.bucket.min.bytes.per.second": 0, "replication.bucket.window.ms": 20, "replication.bucket.timeout.ms": 3000,
            "transaction.state.log.num.partitions": 3, "share.coordinator.state.topic.num.partitions": 1}
#: `Traffic` counts only TCP.
OVER_TCP = {"inter.broker.transport": "tcp"}

#: For `BucketProxy`.
OBJECTS, UPLOADS, DOWNLOADS = "/relay/", "^PUT .*/relay/", "^GET [^?]*/relay/"
#: Each for a `with` block.
FAULTS: dict[str, Callable[[BucketProxy], contextlib.AbstractContextManager]] = {
    "hang": BucketProxy.hang, "503": BucketProxy.outage,
    "corruption": lambda proxy: fault(proxy, "corrupts", DOWNLOADS), "loss": lambda proxy: fault(proxy, "loses", UPLOADS),
}

Produced = collections.namedtuple("Produced", "error offset log_append_ms throttle_ms")
Fetched = collections.namedtuple("Fetched", "error high_watermark last_stable aborted records throttle_ms")


@contextlib.contextmanager
def fault(proxy: BucketProxy, name: str, value: object) -> Iterator[None]:
    """Sets one of the proxy's faults until the `with` ends."""
    before = getattr(proxy, name)
    setattr(proxy, name, value)
    try:
        yield
    finally:
        setattr(proxy, name, before)


def cluster(directory: pathlib.Path, bucket: tiered.Bucket, settings: dict | None = None) -> contextlib.AbstractContextManager[Cluster]:
    return tiered.cluster(directory, bucket, SETTINGS | (settings or {}))


def create(nodes: Cluster, topic: str, configs: dict[str, str] = RELAYED, replicas: tuple[list[int], ...] = ([1, 2, 3],)) -> None:
    """By default one partition, which node 1 leads. Returns when each leader serves its partition."""
    nodes.create(topic, len(replicas), -1, replica_assignment=list(replicas), config=configs)
    for index, (leader, *_) in enumerate(replicas):
        wait_for(lambda at=(nodes[leader].address, topic, index): raw.latest_offset(*at) is not None)


def switch(nodes: Cluster, topic: str, path: str) -> None:
    """Returns when all running nodes have the new `replication.path`."""
    running = [node for node in nodes.nodes if node.runs]
    [(*_, code, message)] = raw.incremental(running[0].address, [(raw.TOPIC, topic, [(PATH, raw.SET, path)])])
    assert code == 0, message

    def has_it(node: Node) -> bool:
        # It is listed only for a topic that sets it.
        return raw.describe(node.address, [(raw.TOPIC, topic, [PATH])])[0][4].get(PATH, {}).get("value") == path
    wait_for(lambda: all(map(has_it, running)), every=0.02)


def zone(node_id: int) -> dict[str, str]:
    """The settings of a librdkafka client in that node's zone."""
    return {"client.id": f"test,zone=rack{node_id}"}


def count(proxy: BucketProxy, pattern: str) -> int:
    """The requests so far."""
    return sum(re.search(pattern, " ".join(request)) is not None for request in list(proxy.requests))


def isr_changes(nodes: Cluster) -> float:
    texts = [node.get("/metrics?families=jmx").text for node in nodes.nodes]
    values = [value for text in texts for kind in ("shrinks", "expands") for value in series(text, f"kafka_server_replicamanager_isr{kind}_total")]
    assert values
    return sum(values)


def batch_of(value: bytes, producer: tuple[int, int, int] = (-1, -1, -1)) -> bytes:
    """An uncompressed batch with one record."""
    record = b"\0" + varint(0) + varint(0) + varint(-1) + varint(len(value)) + value + b"\0"
    return batch(NONE, varint(len(record)) + record, 1, STAMP, STAMP, producer)


def records_in(data: bytes) -> list:
    """As kafka-python parses them, without markers."""
    return [record for each in MemoryRecords(bytes(data)) if not each.is_control_batch for record in each]


def stored(node: Node, topic: str, partition: int = 0) -> list:
    """The committed records of this node's own replica. A fetch ends with its segment."""
    records, offset = [], 0
    while True:
        fetched = node.fetch(topic, partition, offset)
        assert fetched.error == 0
        batches = list(MemoryRecords(bytes(fetched.records)))
        if not batches:
            return records
        records += records_in(fetched.records)
        offset = batches[-1].next_offset


class Traffic:
    """The bytes in both directions, from now on, of the TCP connections that some processes have made to the brokers."""

    def __init__(self, nodes: Cluster, pids: list[int] | None = None) -> None:
        """By default, those of the nodes themselves."""
        self.ids, self.pids = {node.port: node.id for node in nodes.nodes}, pids or [node.process.pid for node in nodes.nodes]
        self.before = self._connections()

    def by_node(self) -> collections.Counter[int]:
        """A connection that was closed is missing."""
        sums = collections.Counter()
        for (_, node_id), size in (self._connections() - self.before).items():
            sums[node_id] += size
        return sums

    def total(self) -> int:
        return self.by_node().total()

    def _connections(self) -> collections.Counter[tuple[str, int]]:
        found = collections.Counter()
        for line in servers.run([needs.program("ss"), "-HOtinp", "state", "established"]).stdout.splitlines():
            local, peer = line.split()[2:4]
            node_id = self.ids.get(int(peer.rsplit(":", 1)[1]))
            if node_id and any(f",pid={pid}," in line for pid in self.pids):
                found[local, node_id] = sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", line)))
        return found


def crossing_share(nodes: Cluster, topic: str, value: Callable[[], bytes] = lambda: os.urandom(50_000), **settings: object) -> float:
    """Writes 1 MB to partition 0. Returns the bytes between the nodes per byte written: 2 without the bucket."""
    assert nodes.write(topic, [value()], **settings) == []
    traffic, values = Traffic(nodes), [value() for _ in range(20)]
    assert nodes.write(topic, values, **settings) == []
    return traffic.total() / sum(map(len, values))


class Connection(contextlib.AbstractContextManager):
    """Requests for partition 0 of one topic, to one broker. Unlike a library, it neither follows Metadata nor retries."""

    def __init__(self, address: str, topic: str, client_id: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket, self.topic, self.client_id = socket.create_connection((host, int(port)), 60), topic, client_id
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def send(self, key: int, version: int, body: bytes, flexible: bool = False) -> None:
        raw.send(self.socket, key, version, body, flexible, self.client_id)

    def call(self, key: int, version: int, body: bytes, flexible: bool = False) -> raw.Reader:
        self.send(key, version, body, flexible)
        return raw.response(self.socket, flexible)

    def is_closed(self) -> bool:
        """Waits for the next response, or for the end."""
        try:
            return self.socket.recv(1, socket.MSG_PEEK) == b""
        except ConnectionResetError:
            return True

    def authenticate(self, user: str, password: str) -> None:
        assert self.call(17, 1, raw.string("PLAIN")).take("h") == 0
        token = f"\0{user}\0{password}".encode()
        assert self.call(36, 0, struct.pack(">i", len(token)) + token).take("h") == 0

    def leaders(self) -> list[tuple[int, int]]:
        """Each partition's leader and leader epoch."""
        return [(leader, epoch) for _, leader, epoch, _ in self._metadata()]

    def in_sync(self) -> list[set[int]]:
        return [set(isr) for *_, isr in self._metadata()]

    def _metadata(self) -> list[tuple[int, int, int, list[int]]]:
        """In version 7."""
        reader = self.call(3, 7, raw.array([raw.string(self.topic)]) + b"\0")
        _throttle_ms, _brokers = reader.take("i"), reader.array(lambda: (reader.take("i"), reader.string(), reader.take("i"), reader.string()))
        _cluster, _controller, _topics, error = reader.string(), reader.take("i"), reader.take("i"), reader.take("h")
        assert (error, reader.string(), reader.take("?")) == (0, self.topic, False)

        def partition() -> tuple[int, int, int, list[int]]:
            _error, index, leader, epoch = (reader.take(form) for form in "hiii")
            _replicas, isr, _offline = (reader.array(lambda: reader.take("i")) for _ in range(3))
            return index, leader, epoch, isr
        return sorted(reader.array(partition))

    def send_produce(self, records: bytes, acks: int = -1) -> None:
        self.send(0, 7, raw.string(None) + struct.pack(">hi", acks, 30_000) + self._partition(struct.pack(">i", len(records)) + records))

    def produced(self) -> Produced:
        return Produced(*struct.unpack(">hqq8xi", raw.response(self.socket).data[-30:]))

    def produce(self, records: bytes, acks: int = -1) -> Produced:
        self.send_produce(records, acks)
        return self.produced()

    def fetch(self, offset: int, read_committed: bool = False) -> Fetched:
        """In version 4, which otherwise only leaders serve."""
        reader = self.call(1, 4, struct.pack(">iiii?", -1, 0, 0, 8 << 20, read_committed) + self._partition(struct.pack(">qi", offset, 8 << 20)))
        throttle_ms, _topics, _name, _partitions, _index = reader.take("i"), reader.take("i"), reader.string(), reader.take("i"), reader.take("i")
        error, high_watermark, last_stable = (reader.take(form) for form in "hqq")
        aborted = [first_offset for _, first_offset in reader.array(lambda: (reader.take("q"), reader.take("q")))]
        return Fetched(error, high_watermark, last_stable, aborted, [it.value for it in records_in(reader.data[reader.at + 4:])], throttle_ms)

    def list_offset(self, timestamp: int, read_committed: bool = False) -> tuple[int, int]:
        """The error code and the offset."""
        reader = self.call(2, 2, struct.pack(">i?", -1, read_committed) + self._partition(struct.pack(">q", timestamp)))
        return struct.unpack(">h8xq", reader.data[-18:])

    def end_of_epoch(self, epoch: int) -> tuple[int, int]:
        """The error code and the end offset."""
        return struct.unpack(">h8xq", self.call(23, 2, self._partition(struct.pack(">ii", -1, epoch))).data[-18:])

    def delete_records(self, offset: int) -> tuple[int, int]:
        """The error code and the new log start offset."""
        reader = self.call(21, 1, self._partition(struct.pack(">q", offset)) + struct.pack(">i", 30_000))
        return struct.unpack(">qh", reader.data[-10:])[::-1]

    def producers(self) -> tuple[int, list[tuple[int, int]]]:
        """DescribeProducers: the error code, and each producer's id and last sequence."""
        reader = self.call(61, 0, bytes([2, len(self.topic) + 1]) + self.topic.encode() + b"\2" + struct.pack(">i", 0) + b"\0\0", flexible=True)
        _throttle_ms, _topics, _name, _partitions, _index = reader.take("i"), reader.varint(), reader.compact(), reader.varint(), reader.take("i")
        error, _message = reader.take("h"), reader.compact()
        states = [[reader.take(form) for form in "qiiqiqB"] for _ in range(reader.varint() - 1)]
        return error, [(state[0], state[2]) for state in states]

    def _partition(self, fields: bytes) -> bytes:
        return raw.array([raw.string(self.topic) + raw.array([struct.pack(">i", 0) + fields])])


def in_zone(node: Node, topic: str) -> Connection:
    """Of a client in that node's zone."""
    return Connection(node.address, topic, zone(node.id)["client.id"])


class Load(clusters.Load):
    """With fewer records, which are large enough to be uploaded."""

    def run(self) -> None:
        while not self.ends.is_set():
            self.send()
            time.sleep(0.1)

    def send(self) -> None:
        for partition in self.partitions:
            self.producer.produce(self.topic, b"%-1000d" % self.sent, partition=partition, on_delivery=self.delivered)
        self.sent += 1
        self.producer.poll(0)
