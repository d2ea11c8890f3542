"""Three of our nodes under unmodified clients: what is acknowledged stays, once and in order, whichever node goes."""
import re
import shutil
import signal
from pathlib import Path

import pytest
import raw
from admin_calls import commit_for_group, delete_records, delete_topic
from clusters import CLUSTER_ID, LONG_TIMEOUTS, Cluster, Load, Node, over_quic
from confluent_kafka import OFFSET_INVALID, Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient
from ours import ours, wait_for
from traffic import FROM_START, subscribed

pytestmark = pytest.mark.ours
VALUES = [b"%04d" % n * 50 for n in range(500)]
ALSO_OVER_QUIC = pytest.mark.parametrize("cluster", ["default", "quic"], indirect=True)
DEFAULT_TIMEOUTS = pytest.mark.parametrize("timeouts", [{}], ids=["default_timeouts"])


@pytest.fixture
def timeouts():
    return LONG_TIMEOUTS


@pytest.fixture
def cluster(tmp_path, request, timeouts):
    settings = {"metadata.log.max.record.bytes.between.snapshots": 2000, "replica.high.watermark.checkpoint.interval.ms": 200,
                "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector", **timeouts}
    if getattr(request, "param", None) == "quic":
        settings |= over_quic(tmp_path)
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], settings) as nodes:
        yield nodes.start()


@ALSO_OVER_QUIC
@DEFAULT_TIMEOUTS
def test_each_node_is_killed_and_each_is_stopped_under_load(cluster):
    cluster.create("t", 6)
    assert sorted(partition.replicas[0] for partition in cluster.partitions("t")) == [1, 1, 2, 2, 3, 3]
    with Load(cluster, "t") as load:
        for end in (Node.kill, Node.stop):
            for node in cluster.nodes:
                end(node)
                load.goes_on()
                node.start().ready()
                # Another broker's metadata could still be from before the restart.
                wait_for(lambda node=node: all(len(partition.isrs) == 3 for partition in raw.metadata(node.address)["t"]))


@DEFAULT_TIMEOUTS
def test_a_frozen_controller_is_replaced_and_all_nodes_are_killed_together(cluster):
    cluster.create("t", 3)
    with Load(cluster, "t") as load:
        frozen = cluster[AdminClient(cluster.client).list_topics(timeout=60).controller_id]
        frozen.process.send_signal(signal.SIGSTOP)
        load.goes_on()
        frozen.process.send_signal(signal.SIGCONT)
        load.goes_on()
        cluster.kill()
        cluster.start()
        load.goes_on()


def test_a_group_goes_on_at_its_offsets_under_each_coordinator(cluster):
    cluster.create("t", 1)
    assert cluster.write("t", VALUES) == []
    for number, node in enumerate(cluster.nodes):
        node.stop()
        with subscribed(cluster.client, "g", "t", **FROM_START) as consumer:
            message = consumer.poll(60)
            assert message.value() == VALUES[number]
            consumer.commit(message, asynchronous=False)
        node.start().ready()
        cluster.settled("__consumer_offsets")


def test_a_node_with_an_empty_disk_gets_its_records_and_its_vote_again(cluster):
    cluster.create("t", 1)
    cluster.create("for-snapshots", 30)
    cluster.create("only", 1, -1, replica_assignment=[[2]])
    assert cluster.write("t", VALUES) == []
    assert delete_records(cluster.client, "t", 0, 123) == 123
    cluster[2].votes()
    cluster[2].kill()
    shutil.rmtree(cluster[2].data)
    cluster[2].start().ready()
    cluster.settled("t", 123)
    cluster[2].votes()
    assert re.findall(r"\S+(?= stays offline: its last complete)", cluster[2].said()) == ["only-0"]
    cluster[1].kill()
    cluster[3].says("broker 1 is fenced")
    assert cluster.read("t") == {0: VALUES[123:]}


def test_a_volume_that_is_mounted_late_regains_its_partition_and_its_vote(cluster, tmp_path):
    cluster.create("only", 1, -1, replica_assignment=[[2]])
    assert cluster.write("only", VALUES[:2]) == []
    cluster[2].votes()
    cluster[2].stop()
    Path(cluster[2].data).rename(tmp_path / "unmounted")
    cluster[2].start().votes()
    cluster[2].stop()

    shutil.rmtree(cluster[2].data)
    (tmp_path / "unmounted").rename(cluster[2].data)
    cluster[2].start().votes()
    assert cluster.read("only") == {0: VALUES[:2]}


def test_one_disk_of_three_is_enough_by_the_steps_of_the_manual(cluster):
    cluster.create("t", 3)
    assert cluster.write("t", VALUES) == []
    cluster.await_voters()
    cluster.settled("t")
    cluster.kill()
    for node in cluster.nodes[:2]:
        shutil.rmtree(node.data)
    cluster[3].start().says("keep this one")
    [directory] = re.findall(r"node 1 has (directory.id=[\w-]+)", cluster[3].said())
    cluster[1].data.mkdir()
    (cluster[1].data / "meta.properties").write_text(f"version=1\nnode.id=1\ncluster.id={CLUSTER_ID}\n{directory}\n")
    cluster[1].start().ready()
    cluster[2].start().votes()
    cluster.settled("t")
    assert cluster.read("t") == {0: VALUES}


@ALSO_OVER_QUIC
def test_a_damaged_replica_is_repaired_from_another(cluster):
    cluster.create("t", 1)
    assert cluster.write("t", VALUES) == []
    node = cluster.leader("t")
    node.stop()
    node.corrupt(VALUES[7], VALUES[8])
    node.start().ready()
    cluster.settled("t")
    node.says("segment repaired from other replicas")
    assert not list(node.data.glob("*-stray"))
    assert cluster.read("t") == {0: VALUES}


@ALSO_OVER_QUIC
def test_without_a_majority_reads_go_on_and_writes_say_why_not(cluster):
    cluster.create("t", 1)
    assert cluster.write("t", VALUES) == []
    leader = cluster.partitions("t")[0].leader
    for node in cluster.nodes:
        if node.id != leader:
            node.stop()
    assert cluster.read("t") == {0: VALUES}
    [error] = cluster.write("t", [b"x"], **{"enable.idempotence": False, "retries": 0})
    assert error.code() == KafkaError.NOT_ENOUGH_REPLICAS
    with pytest.raises(KafkaException, match="more than half of the controllers"):
        cluster.create("new", 1, 1)


def test_a_consumer_is_sent_to_the_replica_in_its_rack(cluster):
    cluster.create("t", 1, -1, replica_assignment=[[1, 2, 3]])
    assert cluster.write("t", VALUES) == []
    cluster.settled("t")
    assert [cluster[1].fetch("t", 0, 0, rack=rack).preferred_replica for rack in ("rack3", "rack1", "other")] == [3, -1, -1]
    assert cluster.read("t", **{"client.rack": "rack3"}) == {0: VALUES}


def test_offsets_go_with_a_topic_that_is_deleted_while_their_group_has_no_coordinator(cluster):
    cluster.create("__consumer_offsets", 1, -1, replica_assignment=[[3]])
    places = [TopicPartition(topic, 0, 50) for topic in ("again", "stays")]
    for place in places:
        cluster.create(place.topic, 1)
        cluster.settled(place.topic)
    commit_for_group(cluster.client, "g", places)
    cluster[3].stop()
    delete_topic(cluster.client, "again")
    wait_for(lambda: not any(node.knows("again") for node in cluster.nodes[:2]))
    cluster.create("again", 1)
    cluster[3].start().ready()
    with Consumer({**cluster.client, "group.id": "g", "enable.auto.commit": False}) as consumer:
        assert [place.offset for place in consumer.committed(places, 30)] == [OFFSET_INVALID, 50]


def test_the_metadata_log_has_a_disk_of_its_own_and_is_copied_when_that_is_lost(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)]) as cluster:
        for node in cluster.nodes:
            node.configure({**cluster.settings, "metadata.log.dir": f"{node.data}-metadata"})
        cluster.start().create("t", 4)
        assert not any(cluster.write("t", VALUES, partition) for partition in range(4))
        cluster.settled("t")
        node, apart = cluster[2], Path(f"{cluster[2].data}-metadata")
        assert [folder.name for folder in apart.glob("*-?")] == ["__cluster_metadata-0"]
        assert sorted(folder.name for folder in node.data.glob("*-?")) == ["t-0", "t-1", "t-2", "t-3"]
        assert b"-metadata" not in ours("log-dirs", "-b", node.address).out
        node.votes(apart)
        cluster.kill()
        shutil.rmtree(apart)
        node.start().says("this node waits to copy theirs")
        node.kill()
        (node.data / ".ringlog" / "log-dirs").unlink()
        cluster.start().settled("t")
        node.votes(apart)
        assert cluster.read("t") == dict.fromkeys(range(4), VALUES)
