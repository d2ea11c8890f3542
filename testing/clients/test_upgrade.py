"""Rolling upgrades from the binaries of releases 0.2 to 0.4, and the rollbacks, under load. If this breaks, an upgrade loses records
or cannot be undone."""
import contextlib
import json
import re
import subprocess
import threading

import needs
import pytest
import registries
import servers
import tiered
from clusters import CLUSTER_ID, LONG_TIMEOUTS, Cluster, Load, Node, over_quic
from confluent_kafka import Consumer, KafkaError, KafkaException
from ours import Running, command, ours, wait_for
from restores import Restore, await_backup, backup_settings, nodes
from transactors import begin, initialized

pytestmark = [pytest.mark.ours, pytest.mark.full]
SETTINGS = {**LONG_TIMEOUTS, "transaction.state.log.num.partitions": 3, "metadata.log.max.record.bytes.between.snapshots": 4096}
FINALIZE = ("upgrade", "--feature", "ringlog.version=1")
GROUP_TYPES = ("share.version", "streams.version")
UNFINALIZE = ("downgrade", "--feature", "ringlog.version=0")


def old(release="0.2"):
    commit = {"0.2": "19c43844", "0.3": "884f4a16", "0.4": "09e0ba73"}[release]
    return needs.installed(f"released/{commit}/ringlog")


def new():
    return command()[0]


class VersionedNode(Node):
    """Begins with an old release."""

    def __init__(self, *args, release="0.2"):
        super().__init__(*args)
        self.binary = old(release)

    def format(self, cluster_id=CLUSTER_ID):
        subprocess.run([self.binary, "format", "--cluster-id", cluster_id, self.file], check=True, capture_output=True)

    def line(self):
        return [self.binary, *super().line()[1:]]

    def restart(self, binary, end=Node.stop):
        end(self)
        self.binary = binary
        return self.start()


class Reader(threading.Thread):
    """A group member that reads the topic "in", and commits each poll."""

    def __init__(self, cluster, group, **settings):
        super().__init__(daemon=True)
        self.consumer = Consumer({**cluster.client, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False, **settings})
        self.read, self.failure, self.ends = [], None, threading.Event()

    def run(self):
        try:
            with self.consumer:
                self.consumer.subscribe(["in"])
                while not self.ends.is_set():
                    if messages := self.consumer.consume(1000, 0.5):
                        assert not any(message.error() for message in messages), [message.error() for message in messages]
                        self.consumer.commit(asynchronous=True)
                        self.read += [(message.partition(), message.value()) for message in messages]
        except (AssertionError, KafkaException) as failure:
            self.failure = failure

    def reaches(self, count):
        wait_for(lambda: self.failure or len(self.read) >= count)
        assert self.failure is None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.ends.set()
        self.join(90)


class Copier(Running):
    """An exactly-once job in Java. With releases before 0.4, librdkafka's can hang when the group's coordinator stops
    (https://github.com/confluentinc/librdkafka/issues/5511)."""

    def __init__(self, cluster):
        super().__init__(servers.java_program("StrictCopier", cluster.client["bootstrap.servers"]))

    def reaches(self, count):
        wait_for(lambda: self.process.poll() is not None or any(int(line) >= count for line in self.lines if line.isdigit()))
        assert self.process.poll() is None, "\n".join(self.errors)


def features(cluster, *words, code=0):
    return ours("kafka-features", "--bootstrap-server", cluster.client["bootstrap.servers"], *words, code=code).out.decode()


def committed(cluster, group):
    rows = ours("kafka-consumer-groups", "--bootstrap-server", cluster[1].address, "--describe", "--group", group).out.decode()
    return [int(offset) for offset in re.findall(rf"(?m)^{group} +in +\d+ +(\d+)", rows)]


def wait_until_safe_to_stop(cluster, node):
    ours("cluster", "safe-to-stop", node.id, "--wait", 120, "-b", cluster.client["bootstrap.servers"], timeout=180)


@contextlib.contextmanager
def under_load(folder, links, release, settings=None, has_registry=False):
    """Yields three nodes of a release, and a function that waits for every client to progress. In the end, no record may be lost or
    duplicated."""
    settings = {**SETTINGS, **(over_quic(folder) if links == "quic" else {}), **(settings or {})}
    with Cluster([VersionedNode(folder, n, release=release) for n in (1, 2, 3)], settings) as cluster:
        (registries.with_registries(cluster) if has_registry else cluster).start()
        for topic in ("in", "out"):
            cluster.create(topic, 3, config={"segment.ms": "10000"})

        with Copier(cluster) as copier, Reader(cluster, "reader", **{"group.protocol": "consumer"}) as reader:
            with Load(cluster, "in", **{"linger.ms": 250}) as load:
                def all_go_on():
                    load.goes_on()
                    for member in (copier, reader):
                        member.reaches(3 * load.sent)

                all_go_on()
                yield cluster, all_go_on

            for member in (copier, reader):
                member.reaches(3 * load.sent)
            assert sorted(reader.read, key=lambda it: it[0]) == [(index, b"%d" % n) for index in range(3) for n in range(load.sent)]
            wait_for(lambda: committed(cluster, "copier") == committed(cluster, "reader") == [load.sent] * 3)

        cluster.settled("out")
        wait_for(lambda: cluster.read("out") == cluster.read("in"))
        assert not any("linked by TCP" in node.log.read_text() for node in cluster.nodes)
        print(f"{3 * load.sent} records")


def replace(cluster, all_go_on, node, binary, end=Node.stop):
    wait_until_safe_to_stop(cluster, node)
    node.restart(binary, end).ready()
    all_go_on()


def roll_back(cluster, all_go_on, release):
    cluster.create("new", 1)
    assert cluster.write("new", [b"written by the new version"]) == []

    # The old release must also recover what a crash of the new one leaves.
    for node, end in zip(cluster.nodes, (Node.kill, Node.stop, Node.stop), strict=True):
        replace(cluster, all_go_on, node, old(release), end)
    assert cluster.read("new") == {0: [b"written by the new version"]}
    ours("configs", "set", "broker", "default", "log.retention.ms=86400000", "-b", cluster[1].address)


def evolve_schema(cluster, schemas):
    """Registers a version through each node, and adds it to `schemas`. Every leader must accept its id, and no other."""
    for index, node in enumerate(cluster.nodes):
        schema = {"type": "record", "name": "Typed", "fields": [{"name": f"f{len(schemas)}", "type": "int", "default": 0}]}
        schema_id = node.api.register("typed-value", json.dumps(schema))
        assert schema_id not in schemas
        schemas[schema_id] = schema
        assert cluster.write("typed", [registries.framed(schema_id, b"\0")], index) == []
        [error] = cluster.write("typed", [registries.framed(schema_id + 1, b"\0")], index)
        assert error.code() == KafkaError.INVALID_RECORD
    check_schemas(cluster, schemas)


def check_schemas(cluster, schemas):
    for node in cluster.nodes:
        wait_for(lambda node=node: node.api.call("GET", "/subjects/typed-value/versions") == (200, list(range(1, len(schemas) + 1))))
        assert {schema_id: node.api.schema(schema_id) for schema_id in schemas} == schemas


def test_upgrade_from_0_4_roll_back_and_upgrade_again_under_load(tmp_path):
    with under_load(tmp_path, "tcp", "0.4") as (cluster, all_go_on):
        for node in cluster.nodes:
            replace(cluster, all_go_on, node, new())
        wait_for(lambda: "was upgraded" in features(cluster, "upgrade", "--feature", "ringlog.version=2", code=None))
        roll_back(cluster, all_go_on, "0.4")

        ours("topics", "delete", "new", "-b", cluster.client["bootstrap.servers"])
        wait_for(lambda: not any(node.knows("new") for node in cluster.nodes))
        cluster.create("new", 1)
        assert cluster.write("new", [b"written by the old version"]) == []
        for node in reversed(cluster.nodes):
            replace(cluster, all_go_on, node, new())
        assert cluster.read("new") == {0: [b"written by the old version"]}


def test_the_bucket_the_backup_and_the_schemas_of_0_4_stay_whole_through_an_upgrade_and_a_rollback(tmp_path, directory_bucket):
    settings, written, schemas = backup_settings(directory_bucket), [], {}
    restore = Restore(tmp_path, settings)
    for name in ("old", "new"):
        (tmp_path / name).mkdir()

    with under_load(tmp_path / "old", "tcp", "0.4", settings, has_registry=True) as (cluster, clients_go_on):
        cluster.create("history", 1, config=tiered.TIERED)
        cluster.create("typed", 3, config=registries.VALIDATED)

        def all_go_on():
            """Each mix of releases uploads, serves what the earlier ones have uploaded, and takes a restore point."""
            clients_go_on()
            evolve_schema(cluster, schemas)
            numbers = range(len(written), len(written) + tiered.SEGMENT_RECORDS + 1)
            tiered.write(cluster.client, "history", numbers)
            written.extend(numbers)
            wait_for(lambda: (tiered.offset(cluster.leader("history").address, "history", tiered.EARLIEST_LOCAL) or 0) > numbers.start)
            assert tiered.read(cluster.client, "history", len(written)) == written
            await_backup(restore)

        all_go_on()
        for node in cluster.nodes:
            replace(cluster, all_go_on, node, new())
        roll_back(cluster, all_go_on, "0.4")
        for node in cluster.nodes:
            replace(cluster, all_go_on, node, new())
        wait_for(lambda: "was upgraded" in features(cluster, "upgrade", "--feature", "ringlog.version=3", code=None))
        all_go_on()
        wait_for(lambda: ours("cluster", "status", "-b", cluster[1].address, code=None).code == 0)

        fed, copied = cluster.read("in"), cluster.read("out")
        await_backup(restore)

    with nodes(tmp_path / "new", settings, 2, has_registry=True) as restored:
        assert "The cut is consistent" in restore("-b", restored.address)
        assert tiered.read(restored.client, "history", len(written)) == written
        check_schemas(restored, schemas)
        inputs, outputs = restored.read("in"), restored.read("out")
        for index in range(3):
            assert inputs[index][:len(fed[index])] == fed[index] and outputs[index][:len(copied[index])] == copied[index]
            assert outputs[index] == inputs[index][:len(outputs[index])]


@pytest.mark.parametrize("links", ["tcp", "quic"])
def test_upgrade_from_0_3_and_roll_back_under_load(tmp_path, links):
    with under_load(tmp_path, links, "0.3") as (cluster, all_go_on):
        for node in cluster.nodes:
            replace(cluster, all_go_on, node, new())
        # Finalizing locks out only release 0.2.
        wait_for(lambda: "was upgraded" in features(cluster, *FINALIZE, code=None))
        roll_back(cluster, all_go_on, "0.3")


@pytest.mark.parametrize("links", ["tcp", "quic"])
def test_upgrade_from_0_2_roll_back_and_finalize_under_load(tmp_path, links):
    with under_load(tmp_path, links, "0.2") as (cluster, all_go_on):
        for node in cluster.nodes:
            assert "Could not upgrade" in features(cluster, *FINALIZE, code=1)
            for name in GROUP_TYPES:
                assert "Could not upgrade" in features(cluster, "upgrade", "--feature", f"{name}=1", code=1)
            replace(cluster, all_go_on, node, new())

        # An upgrade enables neither, and disabling them again allows the rollback below.
        for name in GROUP_TYPES:
            assert re.search(f"{name} .* FinalizedVersionLevel: 0", features(cluster, "describe"))
            wait_for(lambda name=name: "was upgraded" in features(cluster, "upgrade", "--feature", f"{name}=1", code=None))
            features(cluster, "disable", "--feature", name)
        assert re.search("ringlog.version .* FinalizedVersionLevel: 0", features(cluster, "describe"))
        roll_back(cluster, all_go_on, "0.2")

        for node in reversed(cluster.nodes):
            replace(cluster, all_go_on, node, new())
        wait_for(lambda: "can be upgraded" in features(cluster, *FINALIZE, "--dry-run", code=None))
        features(cluster, *FINALIZE)

        wait_until_safe_to_stop(cluster, cluster[2])
        assert cluster[2].restart(old()).process.wait(90) == 1
        assert "ringlog.version=1, which this version lacks" in cluster[2].said()
        features(cluster, *UNFINALIZE)
        cluster[2].start().ready()
        all_go_on()


def test_regions_store_nothing_new_until_the_upgrade_is_finalized(tmp_path):
    single = {**over_quic(tmp_path), **SETTINGS, "min.insync.replicas": 1, "offsets.topic.replication.factor": 1,
              "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1}
    with Cluster([VersionedNode(tmp_path, 1)], single) as primary, Cluster([VersionedNode(tmp_path, 1)], single) as follower:
        follower[1].format("follower")
        primary.start().create("t", 1, 1)
        subprocess.run([old(), "region", "add", "--from", primary[1].address, "-b", follower.start()[1].address], check=True)

        def replicate(topic):
            """A new topic arrives only after the follower's controller has seen the primary's transaction log."""
            producer = initialized(primary.client, "t")
            primary.create(topic, 1, 1)
            begin(producer, topic, b"x").commit_transaction(60)
            wait_for(lambda: follower.partitions(topic) and follower.read(topic) == {0: [b"x"]})

        for step, (region, binary) in enumerate([(follower, new()), (primary, new()), (follower, old()), (follower, new())]):
            region[1].restart(binary).ready()
            replicate(f"t{step}")
            assert not list(follower[1].data.glob("__ringlog_region_*"))

        for region in (primary, follower):
            wait_for(lambda region=region: "was upgraded" in features(region, *FINALIZE, code=None))
        wait_for(lambda: list(follower[1].data.glob("__ringlog_region_transactions-*")))
        assert "previous release misreads" in features(follower, *UNFINALIZE, code=1)


@pytest.mark.parametrize("release", ["0.2", "0.3"])
def test_a_single_node_rolls_back_on_a_trimmed_metadata_log(tmp_path, monkeypatch, release):
    often = ["--override", "metadata.log.max.record.bytes.between.snapshots=1"]
    data, topics = tmp_path / "data", []
    for binary, options in [(new(), often), (old(release), [])] * 2:
        monkeypatch.setattr(servers, "BINARY", binary)
        monkeypatch.setattr(servers, "HTTP_OVERRIDES", [])
        with servers.Ringlog(options, data=data) as broker:
            for _ in range(3):
                topics.append(f"t{len(topics)}")
                ours("topics", "create", topics[-1], "-b", broker.address)
                ours("produce", topics[-1], "-b", broker.address, stdin=b"a")
            assert [ours("consume", topic, "-e", "-b", broker.address).out for topic in topics] == [b"a\n"] * len(topics)
        assert not (data / "__cluster_metadata-0" / f"{0:020}.log").exists()
