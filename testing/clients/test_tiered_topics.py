"""No route takes over a Kafka with tiered topics: its remote records would vanish, and Kafka would later delete them."""
import shutil

import pytest
import servers
from clusters import Cluster, KafkaNode, Node
from ours import ours, wait_for

pytestmark = [pytest.mark.ours, pytest.mark.full, pytest.mark.with_kafka]

SINGLE = {"min.insync.replicas": 1, "log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 200}
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "segment.bytes": str(1 << 20), "retention.ms": "-1"}


def tiering(tmp_path):
    topic = "rlmm.config.remote.log.metadata.topic"
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": "DiscardingTier",
        "remote.log.storage.manager.class.path": servers.compiled(tmp_path, "DiscardingTier"),
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "remote.log.manager.task.interval.ms": 200,
        f"{topic}.num.partitions": 1, f"{topic}.replication.factor": 1, f"{topic}.min.isr": 1,
    }


def refusal(node):
    """What a start of Ringlog with this node's file fails with."""
    error = ours("start", node.file, "--shards", 1, code=1).err
    assert "tiered storage" in error
    assert "`ringlog mirror`" in error
    return error


def contents(directory):
    return {path: path.is_file() and path.read_bytes() for path in directory.rglob("*")}


def test_every_route_is_refused(tmp_path):
    kafka = KafkaNode(tmp_path, 1)
    with Cluster([kafka], SINGLE, quorum="bootstrap.servers") as cluster:
        kafka.configure({**cluster.settings, **tiering(tmp_path)})
        kafka.format("--standalone")
        cluster.start().create("orders", 1, 1, config=TIERED)
        cluster.create("frozen", 1, 1, config={"remote.storage.enable": "true", "remote.log.copy.disable": "true"})
        assert cluster.write("orders", [bytes(100_000)] * 25) == []
        wait_for(lambda: not kafka.segment("orders-0").exists(), seconds=120, what="an upload")

        assert "`ringlog mirror`" in ours("migrate", "plan", kafka.file, code=1).err
        plan = ours("migrate", "plan", "-b", kafka.address, code=1)
        assert "does not read: frozen, orders" in plan.out.decode() + plan.err

        # An empty node learns of the topics from the controller. The second start has the first one's metadata log.
        for node in (cluster.add(Node(tmp_path, 2, "broker")), cluster.add(Node(tmp_path, 3, "controller"))):
            for _ in range(2):
                assert "lost: frozen, orders." in refusal(node)

        kafka.stop()
        before = contents(kafka.data)
        refusal(kafka)
        kafka.configure(cluster.settings)
        assert "lost: frozen, orders." in refusal(kafka)
        assert contents(kafka.data) == before

        # As in ZooKeeper mode, where the log directory has no metadata. All records of "frozen" are local.
        shutil.rmtree(kafka.data / "__cluster_metadata-0")
        assert "lost: orders." in refusal(kafka)
