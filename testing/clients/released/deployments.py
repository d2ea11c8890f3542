"""Whole deployments of a release: `node` is a single node, `cluster` is three nodes and a region that follows them.

usage: RINGLOG_BIN=PATH unshare --net --map-root-user .cache/venv/bin/python testing/clients/released/deployments.py write VERSION [KIND…]

That writes VERSION-node.tar.xz (killed), VERSION-stopped-node.tar.xz and VERSION-cluster.tar.xz beside this file. Each holds the log
directories, the bucket, and in `expected.json` what the release served from them. `test_released.py` unpacks them and calls `verify`.
Writing needs release 0.4 or later. The archives of 0.2 have no share or streams groups, and those before 0.4 nothing of `storage.py`.

A cluster's metadata log holds the addresses of its nodes and of the other region. So its ports are fixed, and it runs only in a
network namespace of its own.
"""
import contextlib
import fcntl
import json
import pathlib
import re
import socket
import struct
import sys
import tarfile
import tempfile
from collections.abc import Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
import group_types  # noqa: E402
import raw  # noqa: E402
import servers  # noqa: E402
import storage  # noqa: E402
import transactors  # noqa: E402
from admin_calls import commit_offsets  # noqa: E402
from clusters import LONG_TIMEOUTS, Cluster, Node, over_quic  # noqa: E402
from make import anonymous  # noqa: E402
from ours import ours, wait_for  # noqa: E402
from secured import jaas  # noqa: E402
from traffic import FROM_START, subscribed  # noqa: E402

NEVER = 2**31 - 1
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": f"User:ANONYMOUS;User:CN=nodes;User:{storage.USER}",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512", "transaction.state.log.num.partitions": 2,
    # The metadata is partly in a snapshot and partly in the log after it.
    "metadata.log.max.record.bytes.between.snapshots": 1500,
    # The archives are written once, so nothing in them may expire.
    "log.retention.ms": -1, "offsets.retention.minutes": NEVER, "producer.id.expiration.check.interval.ms": NEVER,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": NEVER, "transaction.remove.expired.transaction.cleanup.interval.ms": NEVER,
}
TOPICS = ["orders", "ledger"]
#: One of each group protocol, and one whose offsets transactions have committed.
GROUPS = ["classic", "consumer", "finished"]
BUSY_PARTITIONS = 16
USERS = {"alice": "SCRAM-SHA-256", "bob": "SCRAM-SHA-512"}


class Deployed(Cluster):
    """The nodes of one cluster, on the log directories NAME-ID. Each has three ports from `first_port` on."""

    links = "tcp"

    def __init__(self, home: pathlib.Path, name: str, count: int, first_port: int, links: dict) -> None:
        nodes = [Node(home, node_id) for node_id in range(1, count + 1)]
        for node, port in zip(nodes, range(first_port, first_port + 3 * count, 3), strict=True):
            node.data, node.port, node.controller_port, node.address = home / f"{name}-{node.id}", port, port + 1, f"127.0.0.1:{port}"
        super().__init__(nodes, {
            **SETTINGS, **group_types.SETTINGS, **links,
            "share.coordinator.state.topic.replication.factor": count, "share.coordinator.state.topic.min.isr": min(count, 2),
            "offsets.topic.replication.factor": count, "transaction.state.log.replication.factor": count,
            "min.insync.replicas": min(count, 2), "transaction.state.log.min.isr": min(count, 2)})
        for node in nodes:
            listeners = f"PLAINTEXT://{node.address},CONTROLLER://127.0.0.1:{node.controller_port},USERS://127.0.0.1:{node.port + 2}"
            node.configure({**self.settings, **storage.settings(home), "listeners": listeners})
        self.name, self.address, self.sasl_address = name, nodes[0].address, f"127.0.0.1:{first_port + 2}"

    def run(self, *words: object, stdin: bytes = b"") -> str:
        return ours(*words, "--bootstrap-server", self.address, stdin=stdin).out.decode()

    def features(self, *words: str) -> str:
        return ours("kafka-features", "--bootstrap-server", self.address, *words).out.decode()

    def document(self, *words: object) -> dict:
        return json.loads(self.run(*words, "-o", "json"))

    def records(self, topic: str, *options: str) -> list[dict]:
        lines = self.run("consume", topic, "--exit", "-o", "json", *options).splitlines()
        return sorted(map(json.loads, lines), key=lambda record: (record["partition"], record["offset"]))

    def offsets(self, group: str) -> list[list]:
        with Consumer({**self.client, "group.id": group}) as consumer:
            committed = consumer.committed([TopicPartition(topic, index) for topic in TOPICS for index in range(3)], 60)
        return [[it.topic, it.partition, it.offset, it.metadata] for it in committed if it.offset >= 0]

    def await_replicas(self) -> None:
        share_state = ["__share_group_state"] if self.partitions("__share_group_state") else []
        for topic in [*TOPICS, "__consumer_offsets", "__transaction_state", *share_state]:
            self.settled(topic)


@contextlib.contextmanager
def deployment(home: pathlib.Path, kind: str) -> Iterator[list[Deployed]]:
    """The cluster that takes writes, then the regions that follow it. None runs yet."""
    if kind.endswith("node"):
        with Deployed(home, "node", 1, servers.free_port(3), {}) as node:
            yield [node]
    else:
        enable_private_loopback()
        settings = over_quic(home)
        with Deployed(home, "cluster", 3, 9100, settings | LONG_TIMEOUTS) as first, Deployed(home, "region", 1, 9200, settings) as region:
            yield [first, region]


def enable_private_loopback() -> None:
    """Brings up `lo`. It is down only in a new network namespace."""
    get_flags, set_flags, up, ifreq = 0x8913, 0x8914, 1, struct.Struct("16sH22x")
    with socket.socket() as control:
        _, flags = ifreq.unpack(fcntl.ioctl(control, get_flags, ifreq.pack(b"lo", 0)))
        assert not flags & up, "run this in a new network namespace"
        fcntl.ioctl(control, set_flags, ifreq.pack(b"lo", flags | up))


def populate(cluster: Deployed) -> Producer:
    """Writes state of every kind. Returns the producer of the transaction that stays open."""
    for topic in [*TOPICS, "deleted"]:
        cluster.create(topic, 3, len(cluster.nodes), config={"max.message.bytes": "123456"})
    cluster.run("topics", "delete", "deleted")
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        lines = "".join(f"k{n}:{codec * 5} {n}\n" for n in range(12)) + "k0:-\n"
        cluster.run("produce", "orders", "-K", ":", "--null", "-", "-H", f"codec={codec}", "-z", codec, stdin=lines.encode())

    for user, mechanism in USERS.items():
        cluster.run("kafka-configs", "--alter", "--user", user, "--add-config", f"{mechanism}=[password={user}-password]")
    cluster.run("kafka-configs", "--alter", "--user", "alice", "--add-config", "producer_byte_rate=1000000")
    cluster.run("kafka-acls", "--add", "--allow-principal", "User:*", "--operation", "Read", "--topic", "ord", "--resource-pattern-type", "prefixed")
    cluster.run("kafka-acls", "--add", "--deny-principal", "User:bob", "--topic", "orders")

    for protocol in ["classic", "consumer"]:
        with subscribed({**cluster.client, "group.protocol": protocol}, protocol, "orders", **FROM_START) as member:
            assert member.poll(60).error() is None
            commit_offsets(member, [TopicPartition("orders", index, index + 1, metadata=protocol) for index in range(3)])

    transactors.by_confluent(cluster.address, "ledger", 4, ["finished"])
    producer = transactors.initialized(cluster.client, "open")
    return transactors.begin(producer, "ledger", "open", partition=0)


def fill_journal(cluster: Deployed) -> int:
    """Flushes small batches until the node has a journal, and then some more. Returns how many records each partition has."""
    cluster.create("busy", BUSY_PARTITIONS, 1)
    producer = Producer({**cluster.client, "enable.idempotence": True, "linger.ms": 0})
    count = with_journal = 0
    while with_journal < 20:
        for partition in range(BUSY_PARTITIONS):
            producer.produce("busy", f"busy {count}.", partition=partition)
        assert producer.flush(60) == 0
        count += 1
        with_journal += any(cluster[1].data.glob(".ringlog/journal-*.rjnl"))
    return count


def is_only_in_journal(data: pathlib.Path, value: bytes) -> bool:
    """Whether a partition of "busy" has a record that only journal replay can restore."""
    def copies(pattern: str) -> int:
        return sum(path.read_bytes().count(value) for path in data.glob(pattern))

    return copies(".ringlog/journal-*.rjnl") > 0 and copies("busy-*/*.log") < BUSY_PARTITIONS


def replicated_state(cluster: Deployed) -> dict:
    """What a region copies."""
    return {
        **{f"records of {topic}": cluster.records(topic) for topic in TOPICS},
        "committed records of ledger": cluster.records("ledger", "--committed"),
        **{f"offsets of {group}": cluster.offsets(group) for group in GROUPS},
    }


def own_state(cluster: Deployed) -> dict:
    """The metadata and the coordinators' state, without what elections and the clock change."""
    def topic(it: dict) -> list:
        return [it["id"], it["configs"].get("max.message.bytes"), [partition["replicas"] for partition in it["partitions"]]]

    transactions = {name: cluster.document("transactions", "describe", name)["transactions"][0] for name in ["finished", "open"]}
    return {
        "cluster id": cluster.run("kafka-cluster", "cluster-id"),
        "topics": {it["name"]: topic(it) for it in cluster.document("topics", "describe")["topics"]},
        "groups": sorted(map(str.split, cluster.run("kafka-consumer-groups", "--list", "--type").splitlines())),
        "transactions": {name: {key: value for key, value in it.items() if key not in ("coordinator", "open_ms")} for name, it in transactions.items()},
        "users": sorted(cluster.run("kafka-configs", "--describe", "--entity-type", "users").splitlines()),
        "acls": sorted(cluster.run("kafka-acls", "--list").splitlines()),
    }


def state_since_0_3(cluster: Deployed) -> dict:
    levels = re.findall(r"Feature: (\S+).* FinalizedVersionLevel: (\S+)", cluster.features("describe"))
    return {"feature levels": dict(levels), **group_types.state(cluster)}


def write(version: str, kind: str) -> None:
    with tempfile.TemporaryDirectory() as name:
        home = pathlib.Path(name)
        (home / "bucket").mkdir()
        with deployment(home, kind) as (first, *regions):
            for cluster in (first, *regions):
                cluster[1].format(cluster_id=cluster.name)
                cluster.start().await_voters()
                cluster.features("upgrade", "--feature", "ringlog.version=2", "--feature", "share.version=2")
            storage.populate(first)
            producer = populate(first)
            member_epoch = group_types.populate(first)
            first.await_replicas()
            expected = {"replicated": replicated_state(first), "own": own_state(first), "since 0.3": state_since_0_3(first),
                        "member epoch": member_epoch, "since 0.4": storage.state(first)}
            storage.await_backup(first)
            for region in regions:
                region.run("region", "add", "--from", first.client["bootstrap.servers"])
                wait_for(lambda region=region: all(map(region.partitions, TOPICS)) and replicated_state(region) == expected["replicated"])
                wait_for(lambda region=region: list(region[1].data.glob("__ringlog_region_transactions-*")))
            if kind == "node":
                expected["busy records"] = fill_journal(first)
            # Of a cluster, the third node and the region stop cleanly. The others are killed.
            for node in first.nodes if kind == "stopped-node" else [*first.nodes[2:], *(region[1] for region in regions)]:
                node.stop()
        del producer

        (home / "expected.json").write_text(json.dumps(expected, indent=0))
        with tarfile.open(HERE / f"{version}-{kind}.tar.xz", "w:xz", preset=9) as archive:
            for path in [*(node.data for cluster in (first, *regions) for node in cluster.nodes), home / "bucket", home / "expected.json"]:
                archive.add(path, path.name, filter=anonymous)


def verify(home: pathlib.Path, kind: str) -> None:
    """Everything in an unpacked archive is served as it was, and can be continued."""
    expected = json.loads((home / "expected.json").read_text())
    busy = [f"busy {n}." for n in range(expected.get("busy records", 0))]
    assert not busy or is_only_in_journal(home / "node-1", busy[-1].encode())

    with deployment(home, kind) as (first, *regions):
        if "since 0.4" in expected:
            assert storage.is_offloaded(first)
            verify_directories(first, *regions)

        # A region starts first, so that what it serves comes from its own disk.
        for region in regions:
            assert_same(replicated_state(region.start()), expected["replicated"])
        first.start().await_replicas()
        assert_same(replicated_state(first), expected["replicated"])
        if busy:
            assert [record["value"] for record in first.records("busy")] == busy * BUSY_PARTITIONS
            first.run("topics", "delete", "busy")
        assert_same(own_state(first), expected["own"])
        verify_access(first, home / "client.properties")
        if "since 0.3" in expected:
            assert_same(state_since_0_3(first), expected["since 0.3"])
            group_types.resume(first, expected["member epoch"])
        if "since 0.4" in expected:
            assert_same(storage.state(first), with_avro_types(expected["since 0.4"]))
            storage.resume(first)

        commit_open_transaction(first, expected["own"]["transactions"]["open"])
        first.run("produce", "orders", stdin=b"new\n")
        wait_for(lambda: "open" in [record["value"] for record in first.records("ledger", "--committed")])
        continued = replicated_state(first)
        for region in regions:
            wait_for(lambda region=region: replicated_state(region) == continued)

        first.kill()
        first.start().await_replicas()
        assert_same(replicated_state(first), continued)
    if "since 0.4" in expected:
        verify_directories(first, *regions)
    assert not list(home.glob("*/*-stray")), "a replica or a segment was set aside"


def with_avro_types(state: dict) -> dict:
    """Release 0.4 left out the type of an Avro schema."""
    return state | {"registry /schemas": [{"schemaType": "AVRO"} | it for it in state["registry /schemas"]]}


def verify_restore(home: pathlib.Path) -> None:
    """The backup in an unpacked archive restores into a new node."""
    expected = json.loads((home / "expected.json").read_text())
    with Deployed(home, "restored", 1, servers.free_port(3), {}) as new:
        new.start()
        assert "The cut is consistent" in new.run("restore", new[1].file)
        new.run("cluster", "recover", "--finish")

        assert_same(storage.state(new), with_avro_types(expected["since 0.4"]))
        assert_same(replicated_state(new), expected["replicated"])
        verify_access(new, home / "client.properties")
        storage.register_new_schema(new)
        new.stop(1)
        verify_directories(new)


def verify_directories(*clusters: Deployed) -> None:
    for cluster in clusters:
        for node in cluster.nodes:
            ours("verify", node.data)


def assert_same(found: dict, expected: dict) -> None:
    for name, value in expected.items():
        assert value and found[name] == value, f"{name}: found {found[name]}, expected {value}"


def verify_access(cluster: Deployed, file: pathlib.Path) -> None:
    """The stored credentials authenticate, and the stored ACLs are enforced."""
    for user, password, topic, error in [("alice", "alice-password", "orders", ""), ("alice", "wrong", "orders", "invalid credentials"),
                                         ("alice", "alice-password", "ledger", "TOPIC_AUTHORIZATION_FAILED"),
                                         ("bob", "bob-password", "orders", "TOPIC_AUTHORIZATION_FAILED")]:
        servers.write_properties(file, {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": USERS[user],
                                        "sasl.jaas.config": jaas("SCRAM", f'username="{user}" password="{password}"')})
        ran = ours("consume", topic, "--exit", "-b", cluster.sasl_address, "--command-config", file, code=None)
        assert (ran.code != 0) == bool(error) and error in ran.err, (user, topic, ran)


def commit_open_transaction(cluster: Deployed, transaction: dict) -> None:
    """With a raw EndTxn request: a client library would fence the old producer, which aborts its transaction."""
    coordinator = cluster[cluster.document("transactions", "describe", "open")["transactions"][0]["coordinator"]]
    body = raw.string("open") + struct.pack(">qh?", transaction["producer_id"], transaction["producer_epoch"], True)
    response = raw.ask(coordinator.address, 26, 1, body)
    assert (response.take("i"), response.take("h")) == (0, 0)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["write", version, *kinds]:
            for kind in kinds or ["cluster", "node", "stopped-node"]:
                write(version, kind)
        case ["verify", directory, kind]:
            verify(pathlib.Path(directory), kind)
        case _:
            sys.exit(__doc__)
