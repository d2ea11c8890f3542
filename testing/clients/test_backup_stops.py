"""A clean stop and `ringlog backup` bring the backup up to date, long before its interval would."""
import concurrent.futures
import json
import time

import pytest
import servers
import tiered
from clusters import QUIET, Load
from ours import ours, wait_for
from test_backup_points import await_healthy, checkpoint, head
from traffic import read_topic
from watched import Watched, commit, create, produce

pytestmark = pytest.mark.ours

#: No interval ends during a test.
BACKUP = {"remote.log.backup.enable": "true", "remote.log.backup.password": "correct horse", "remote.log.backup.interval.ms": 120_000}
POINT_OF_STOP = "the backup has a restore point of this stop"


def restored_counts(folder, bucket, topic, partitions=1):
    """The number of records that a restore finds in each partition."""
    servers.write_properties(file := folder / "bucket.properties", BACKUP | bucket.settings)
    with Watched() as scratch:
        ours("restore", file, "--drill", "-b", scratch.address, timeout=180)
        records = list(read_topic({"bootstrap.servers": scratch.address, **QUIET}, topic, partitions))
    return [sum(it.partition() == index for it in records) for index in range(partitions)]


def ends(bucket):
    return [high_watermark for high_watermark, _, _ in checkpoint(bucket)[0].values()]


def test_a_standalone_broker_stops_with_a_restore_point(directory_bucket, tmp_path):
    with tiered.single_node(directory_bucket, BACKUP) as broker:
        await_healthy(broker.address)
        create(broker.address, ["orders"], partitions=4)
        for count in (30, 7):
            produce(broker.address, "orders", [{"value": b"a", "partition": index} for index in range(4)] * count)
        commit(broker.address, "billing", "orders", {0: 35})
        assert broker.terminate() == 0
        assert POINT_OF_STOP in broker.said() and "WARN stopping" not in broker.said()
    assert checkpoint(directory_bucket)[1] == {"billing": {0: 35}}
    assert restored_counts(tmp_path, directory_bucket, "orders", 4) == [37] * 4


@pytest.mark.full
def test_a_stop_without_the_bucket_ends_and_says_what_the_backup_lacks(directory_bucket):
    with tiered.single_node(directory_bucket, BACKUP) as broker:
        create(broker.address, ["orders"])
        produce(broker.address, "orders", [b"a"] * 3)
        ours("backup", "-b", broker.address)
        with directory_bucket.outage():
            produce(broker.address, "orders", [b"b"] * 2)
            assert "orders-0 is still being uploaded" in ours("backup", "-b", broker.address, "--timeout", 3, code=1).err
            assert broker.terminate(30) == 0
        assert "stopping without a new restore point" in broker.said()
        assert "may lack records: orders-0 from offset 3 to 4" in broker.said()


def test_a_deletion_without_the_bucket_warns_its_user(directory_bucket):
    with tiered.single_node(directory_bucket, BACKUP) as broker:
        create(broker.address, ["first", "second"])
        ours("backup", "-b", broker.address)
        assert "backup" not in ours("topics", "delete", "first", "-b", broker.address).err
        with directory_bucket.outage():
            produce(broker.address, "second", [b"a"] * 2)
            assert "the backup may lack the last records" in ours("topics", "delete", "second", "-b", broker.address).err


def test_a_shorter_interval_does_not_wait_for_the_longer_one(directory_bucket):
    with tiered.single_node(directory_bucket, BACKUP) as broker:
        create(broker.address, ["orders"])
        ours("backup", "-b", broker.address)
        produce(broker.address, "orders", [b"a"] * 3)
        ours("configs", "set", "broker", "default", "remote.log.backup.interval.ms=200", "-b", broker.address)
        wait_for(lambda: 3 in ends(directory_bucket), 60)


def test_the_command_needs_a_backup(directory_bucket):
    with tiered.single_node(directory_bucket) as broker:
        assert "remote.log.backup.enable=true" in ours("backup", "-b", broker.address, code=1).err


def test_the_command_needs_the_alter_permission(directory_bucket):
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}
    with tiered.single_node(directory_bucket, BACKUP | authorizer) as broker:
        ours("backup", "-b", broker.address)
        ours("kafka-acls", "--bootstrap-server", broker.address, "--add", "--allow-principal", "User:ANONYMOUS", "--operation", "Describe", "--cluster")
        assert "ALTER" in ours("backup", "-b", broker.address, code=4).err

        # The node itself needs none.
        assert broker.terminate() == 0 and POINT_OF_STOP in broker.said()


def test_commands_work_through_every_broker_and_nodes_that_stop_together_take_a_restore_point(directory_bucket, tmp_path):
    with tiered.cluster(tmp_path, directory_bucket, BACKUP) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        cluster.await_voters()
        cluster.create("orders", 3)
        assert cluster.write("orders", [b"a"] * 9) == []
        began_ms = time.time() * 1000
        for ran in pool.map(lambda node: ours("backup", "-b", node.address, "-o", "json"), cluster.nodes):
            assert began_ms - 1000 < json.loads(ran.out)["taken_ms"] <= head(directory_bucket)["taken_ms"]
        assert 9 in ends(directory_bucket)

        assert cluster.write("orders", [b"b"] * 8) == []
        commit(cluster[1].address, "billing", "orders", {0: 4})
        list(pool.map(lambda node: node.stop(), cluster.nodes))
    assert 17 in ends(directory_bucket) and checkpoint(directory_bucket)[1] == {"billing": {0: 4}}


@pytest.mark.full
def test_records_that_are_acknowledged_during_a_stop_reach_the_journal(directory_bucket, tmp_path):
    """The partitions have one replica, so each goes offline with its leader. The last node has no quorum."""
    with tiered.cluster(tmp_path, directory_bucket, BACKUP | {"min.insync.replicas": 1}) as cluster:
        cluster.await_voters()
        cluster.create("orders", 3, 1)
        load = Load(cluster, "orders")
        load.start()
        try:
            load.goes_on()
            cluster.stop(1, 2, 3)
        finally:
            load.ends.set()
            load.join()
        load.producer.poll(0)
        assert POINT_OF_STOP in cluster[1].said() and "stopping without a new restore point" in cluster[3].said()
        assert not any("may lack records" in node.said() for node in cluster.nodes)

    counts = restored_counts(tmp_path, directory_bucket, "orders", 3)
    assert load.errors == [] and all(counts[index] >= load.acknowledged[index] for index in range(3)), (counts, load.acknowledged)
