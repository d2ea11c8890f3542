"""One node's clock deletes nothing. `sick_host.c` sets the clocks."""
import pytest
from clusters import LONG_TIMEOUTS, Cluster, Node
from ours import ours, wait_for
from test_cluster_status import status
from test_sick_hosts import SickNode
from watched import address_in, commit, http, series

pytestmark = pytest.mark.ours
DAY_S = 86_400
VALUES = [b"%d" % n for n in range(50)]
EAGER = {**LONG_TIMEOUTS, "log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0, "log.segment.delete.delay.ms": 0,
         "offsets.retention.check.interval.ms": 50, "offsets.topic.num.partitions": 1}


def set_clock(node, ahead_s):
    (node.faults / "new").write_text(str(ahead_s))
    (node.faults / "new").rename(node.faults / "clock-s")


def suspended(node, cause):
    return series(node.get("/metrics").text, "ringlog_retention_suspended", cause=cause) == [1]


def has_first_segment(node, topic):
    return node.segment(f"{topic}-0").exists()


def committed(node):
    return ours("groups", "describe", "g", "-b", node.address, code=None).out


def test_a_wrong_clock_deletes_nothing_is_reported_and_gives_up_its_leaderships(sick_host, tmp_path):
    with Cluster([SickNode(sick_host, tmp_path, n) for n in (1, 2, 3)], EAGER) as cluster:
        cluster.start().await_voters()
        assignments = {"led": [3, 1, 2], "followed": [1, 3, 2], "alone": [3]}
        for topic, replicas in assignments.items():
            cluster.create(topic, 1, -1, replica_assignment=[replicas])
            assert cluster.write(topic, VALUES) == []
        commit(cluster[1].address, "g", "led", {0: 7})
        cluster[1].reassign("__consumer_offsets", [3])
        wait_for(lambda: cluster.partitions("__consumer_offsets")[0].replicas == [3], seconds=60)

        set_clock(cluster[3], 30 * DAY_S)
        wait_for(lambda: status(cluster[1]) == (1, {3: ["clock_skew"]}), seconds=60)
        wait_for(lambda: cluster.leader("led").id != 3, seconds=60)
        cluster[3].says("s ahead of the other nodes'")
        assert suspended(cluster[3], "clock_skew") and not suspended(cluster[1], "clock_skew")
        assert cluster[3].get("/readyz").status == 200
        wait_for(lambda: "this node: its clock" in http(address_in(cluster[3].said(), "console") + "/api/overview").text)

        # It boots with a clock that is behind, by which these records would be from the future.
        cluster[3].stop()
        set_clock(cluster[3], -30 * DAY_S)
        cluster[3].start().says("s behind the other nodes'")
        assert cluster.write("alone", [b"last"]) == []

        set_clock(cluster[3], 0)
        wait_for(lambda: status(cluster[1]) == (0, {}), seconds=60)
        assert all(has_first_segment(cluster[node], topic) for topic, replicas in assignments.items() for node in replicas)
        assert [cluster.read(topic)[0] for topic in assignments] == [VALUES, VALUES, [*VALUES, b"last"]]
        wait_for(lambda: b"led" in committed(cluster[1]), seconds=60)

        # Retention works again, and the followers free their files after their leader.
        ours("configs", "set", "topic", "followed", "retention.ms=1", "-b", cluster[1].address)
        wait_for(lambda: not any(has_first_segment(node, "followed") for node in cluster.nodes), seconds=60)


@pytest.mark.full
def test_two_clocks_that_differ_suspend_retention_by_time_only(sick_host, tmp_path):
    controller, broker = SickNode(sick_host, tmp_path, 1), SickNode(sick_host, tmp_path, 2)
    controller.roles, broker.roles = "controller", "broker"
    with Cluster([controller, broker], EAGER) as cluster:
        cluster.start()
        for topic in ("timed", "sized"):
            cluster.create(topic, 1, 1)
            assert cluster.write(topic, VALUES) == []

        broker.stop()
        set_clock(broker, 30 * DAY_S)
        broker.start().says("no majority agrees")
        wait_for(lambda: status(broker) == (1, {1: ["clock_skew"], 2: ["clock_skew"]}), seconds=60)
        ours("configs", "set", "topic", "sized", "retention.bytes=0", "-b", broker.address)
        wait_for(lambda: not has_first_segment(broker, "sized"), seconds=60)
        assert has_first_segment(broker, "timed")

        # Once both say so, the time has passed.
        set_clock(controller, 30 * DAY_S)
        wait_for(lambda: not has_first_segment(broker, "timed"), seconds=60)
        wait_for(lambda: status(broker) == (0, {}), seconds=60)


@pytest.mark.full
def test_a_broker_without_a_second_clock_says_that_it_suspends_retention(tmp_path):
    with Cluster([Node(tmp_path, 1), Node(tmp_path, 2, "broker")], {**EAGER, "min.insync.replicas": 1}) as cluster:
        node = cluster.start()[1]
        cluster.stop(2, 1)
        cluster.start_nodes(1)
        cluster.create("t", 1, 1, config={"retention.ms": "1"})
        assert cluster.write("t", VALUES) == []
        wait_for(lambda: status(node) == (1, {1: ["clock_unconfirmed"]}), seconds=120, every=1)
        assert suspended(node, "clock_unconfirmed") and has_first_segment(node, "t")

        ours("kafka-cluster", "unregister", "--bootstrap-server", node.address, "--id", 2)
        wait_for(lambda: not has_first_segment(node, "t"), seconds=60)
        wait_for(lambda: status(node) == (0, {}), seconds=60)
