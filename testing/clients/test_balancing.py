"""Rebalancing, decommissioning, maintenance and replication factor changes, under acks=all load from librdkafka."""
import collections
import json
import shutil

import pytest
import raw
from admin_calls import describe_configs
from clusters import LONG_TIMEOUTS, Cluster, Load, Node
from ours import Running, command, ours, wait_for

pytestmark = pytest.mark.ours
#: However full this machine's disk is. Small fetches let a low throttle hold a small partition back.
SETTINGS = {**LONG_TIMEOUTS, "balancer.disk.low.percent": 100, "balancer.disk.high.percent": 100, "replica.fetch.max.bytes": 20_000}
ONE_RACK = {**SETTINGS, "broker.rack": "a"}


def line(cluster, text):
    return [*text.split(), "-b", cluster.client["bootstrap.servers"]]


def run(cluster, text, code=0):
    return ours(*line(cluster, text), code=code, timeout=180)


def report(cluster, text, code=0):
    return json.loads(run(cluster, f"{text} -o json", code).out)


def fill(cluster, topic, partitions, factor):
    """400 kB in each partition, in small batches."""
    cluster.create(topic, partitions, factor)
    for partition in range(partitions):
        assert cluster.write(topic, [bytes(10_000)] * 40, partition, **{"batch.num.messages": 2}) == []


def loads(cluster, *topics):
    """Replicas and leaderships by broker."""
    partitions = [it for topic in topics for it in cluster.partitions(topic)]
    return collections.Counter(id for it in partitions for id in it.replicas), collections.Counter(it.leader for it in partitions)


def await_factor(cluster, topic, factor):
    """Until every broker knows that each partition has so many replicas, all in sync."""
    for node in cluster.nodes:
        wait_for(lambda node=node: all(len(it.replicas) == len(it.isrs) == factor for it in raw.metadata(node.address)[topic]))


def seats(cluster):
    return {node["id"]: node["quorum"] for node in report(cluster, "cluster status", None)["nodes"]}


def controller(cluster):
    return cluster[wait_for(lambda: [id for id, seat in seats(cluster).items() if seat == "leader"])[0]]


def await_copying(cluster):
    return wait_for(lambda: (it := report(cluster, "cluster moves"))["moves"] and it["bytes_left"] and it)


def throttles(cluster, topic):
    resources = [("topic", topic), *(("broker", str(node.id)) for node in cluster.nodes)]
    return {(name, key): value for kind, name in resources for key, value in describe_configs(cluster.client, kind, name).items()
            if value and ("replication.throttled" in key or key == "balancer.job")}


def test_every_command_works_under_load(tmp_path):
    with Cluster([Node(tmp_path, id) for id in (1, 2, 3)], SETTINGS) as cluster:
        cluster.start().create("t", 3, -1, replica_assignment=[[1]] * 3)
        with Load(cluster, "t") as load:
            run(cluster, "cluster safe-to-stop 1 --ignore-unreplicated --wait 60")
            in_vain = run(cluster, "cluster safe-to-stop 1 --wait 3600", 1)
            assert "t-0 has replication factor 1" in in_vain.out.decode() and "--ignore-unreplicated" in in_vain.err
            assert report(cluster, "cluster rebalance --dry-run")["copies"] == 2
            assert report(cluster, "cluster rebalance")["copies"] == 2
            wait_for(lambda: loads(cluster, "t") == ({1: 1, 2: 1, 3: 1},) * 2)

            run(cluster, "topics set-replication-factor t 3")
            await_factor(cluster, "t", 3)
            for text, code, reason in [
                ("topics set-replication-factor t 4", 1, "too few brokers"),
                ("topics set-replication-factor t 4", 1, "replication factor 4 (eligible brokers: 3)"),
                ("topics set-replication-factor t 1", 1, "below min.insync.replicas=2"),
                ("topics set-replication-factor u 2", 5, "does not exist"),
                ("cluster decommission 3", 1, "too few brokers"),
                ("cluster decommission 9", 5, "no node 9"),
                ("cluster safe-to-stop 9", 5, "no node 9"),
                ("cluster maintenance on 9", 5, "no broker 9"),
                ("cluster rebalance --cancel", 5, "not running"),
                ("configs set broker 1 balancer.enable=true", 1, "whole cluster"),
                ("cluster rebalance --throttle 0", 2, "positive"),
            ]:
                assert reason in run(cluster, text, code).err

            assert len(report(cluster, "cluster maintenance on 2")["leaderships"]) == 1
            wait_for(lambda: 2 not in loads(cluster, "t")[1])
            wait_for(lambda: b"node 2 is in maintenance" in run(cluster, "cluster status", None).out)
            assert "maintenance" in report(cluster, "cluster rebalance", 1)["reason"]
            run(cluster, "cluster maintenance off 2")
            wait_for(lambda: loads(cluster, "t")[1][2] == 1)

            run(cluster, "topics set-replication-factor t 2")
            await_factor(cluster, "t", 2)
            assert "min.insync.replicas is 2" in run(cluster, "cluster safe-to-stop 1 --wait 3600", 1).out.decode()

            # The active controller removes its own vote.
            leaving = controller(cluster)
            leaving.votes()
            run(cluster, f"cluster decommission {leaving.id}")
            leaving.stop()
            wait_for(lambda: sorted(map(str, seats(cluster).values())) == ["leader", "voter"])
            load.goes_on()


def test_a_topic_that_the_user_cannot_describe_is_not_taken_for_safe(tmp_path):
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}
    with Cluster([Node(tmp_path, 1), Node(tmp_path, 2, "broker")], {**SETTINGS, **acls}) as cluster:
        cluster.start().create("secret", 1, -1, replica_assignment=[[2]])
        run(cluster, "cluster safe-to-stop 2 --ignore-unreplicated --wait 60")
        ours("kafka-acls", "--bootstrap-server", cluster[1].address, "--add", "--allow-principal", "User:other", "--topic", "secret")
        wait_for(lambda: "topic secret cannot be checked" in str(report(cluster, "cluster safe-to-stop 2", None)["reasons"]))


@pytest.mark.full
def test_three_nodes_grow_to_five_and_shrink_back_while_controllers_and_commands_are_killed(tmp_path):
    def interrupt(text):
        """Kills the command and the controller during the moves. A second command follows the job across the failover."""
        with Running(command(*line(cluster, f"{text} --throttle 1000"))):
            await_copying(cluster)
        with Running(command(*line(cluster, text))) as second:
            second.await_error("B left")
            victim = controller(cluster)
            victim.kill()
            load.goes_on()
            assert await_copying(cluster)["throttle"] == 1000
            victim.start().ready()
            run(cluster, f"{text} --throttle 20MB --no-wait")
            assert second.wait(180) == 0, second.errors

    with Cluster([Node(tmp_path, id) for id in (1, 2, 3)], ONE_RACK, "bootstrap.servers") as cluster:
        cluster[1].format("--standalone")
        cluster.start().create("t", 10)
        fill(cluster, "bulk", 5, 3)
        with Load(cluster, "t") as load:
            for id in (4, 5):
                cluster.add(Node(tmp_path, id)).start()
            for node in cluster.nodes[1:]:
                node.votes()

            assert report(cluster, "cluster rebalance --dry-run")["copies"] == 18
            interrupt("cluster rebalance")
            wait_for(lambda: loads(cluster, "t", "bulk") == (dict.fromkeys(range(1, 6), 9), dict.fromkeys(range(1, 6), 3)))
            assert report(cluster, "cluster rebalance")["moves"] == []

            interrupt("cluster decommission 4 5")
            for id in (4, 5):
                run(cluster, f"cluster safe-to-stop {id} --wait 60")
                cluster[id].stop()
            wait_for(lambda: set(seats(cluster)) == {1, 2, 3})
            assert loads(cluster, "t", "bulk")[0] == {1: 15, 2: 15, 3: 15}
        assert [len(values) for values in cluster.read("bulk").values()] == [40] * 5


@pytest.mark.full
def test_a_throttled_job_keeps_a_single_replica_writable_and_can_be_cancelled(tmp_path):
    with Cluster([Node(tmp_path, id) for id in (1, 2, 3)], SETTINGS) as cluster:
        fill(cluster.start(), "t", 2, 1)
        run(cluster, "configs set broker 1 leader.replication.throttled.rate=7000000")
        run(cluster, "configs set topic t leader.replication.throttled.replicas=0:1")
        own = wait_for(lambda: len(it := throttles(cluster, "t")) == 2 and it)
        before = loads(cluster, "t")

        run(cluster, "topics set-replication-factor t 3 --throttle 1 --no-wait")
        assert 1_000_000 < await_copying(cluster)["bytes_left"] < 1_700_000
        assert cluster.write("t", [b"acknowledged"]) == []
        assert "is running" in run(cluster, "cluster rebalance", 1).err
        assert report(cluster, "topics set-replication-factor t 3 --cancel")["state"] == "cancelled"
        wait_for(lambda: (loads(cluster, "t"), throttles(cluster, "t")) == (before, own))

        # No command is left to clean up.
        run(cluster, "topics set-replication-factor t 3 --no-wait")
        wait_for(lambda: (loads(cluster, "t")[0], throttles(cluster, "t")) == ({1: 2, 2: 2, 3: 2}, own))
        cluster.settled("t")


@pytest.mark.full
def test_maintenance_outlasts_a_restart_and_a_second_node_is_not_safe_to_stop(tmp_path):
    with Cluster([Node(tmp_path, id) for id in (1, 2, 3)], {**SETTINGS, "leader.imbalance.check.interval.seconds": 1}) as cluster:
        cluster.start().create("t", 3)
        with Load(cluster, "t"):
            node = controller(cluster)
            other = node.id % 3 + 1
            run(cluster, f"cluster maintenance on {node.id}")
            run(cluster, f"cluster safe-to-stop {node.id} --wait 60")
            node.kill()
            run(cluster, f"cluster safe-to-stop {other}", 1)
            controller(cluster)
            reasons = report(cluster, f"cluster safe-to-stop {other}", 1)["reasons"]
            assert len(reasons) == 4 and "majority" in reasons[0]

            node.start().ready()
            run(cluster, f"cluster safe-to-stop {other} --wait 60")
            ours("kafka-leader-election", "--bootstrap-server", node.address, "--election-type", "preferred", "--all-topic-partitions", code=1)
            assert node.id not in loads(cluster, "t")[1]
            run(cluster, f"cluster maintenance off {node.id}")
            wait_for(lambda: loads(cluster, "t")[1] == {1: 1, 2: 1, 3: 1})


@pytest.mark.full
def test_a_dead_broker_is_decommissioned_unless_a_rack_or_the_quorum_would_be_lost(tmp_path):
    with Cluster([Node(tmp_path, 1), Node(tmp_path, 2, "broker")], ONE_RACK) as cluster:
        cluster.add(Node(tmp_path, 3, "broker"), {"broker.rack": "b"})
        fill(cluster.start(), "t", 2, 2)
        assert "majority" in run(cluster, "cluster decommission 1", 1).err
        cluster[3].kill()
        assert "too few racks" in run(cluster, "cluster decommission 3", 1).err
        assert report(cluster, "cluster moves")["job"] is None

        run(cluster, "cluster decommission 3 --allow-shared-racks")
        wait_for(lambda: set(seats(cluster)) == {1, 2})
        cluster.settled("t")

        cluster[3].start().ready()
        assert report(cluster, "cluster rebalance")["copies"] == 0
        run(cluster, "cluster recommission 3")
        assert report(cluster, "cluster rebalance")["copies"] == 2


@pytest.mark.full
def test_the_balancer_fills_a_new_broker_and_replaces_a_dead_one(tmp_path):
    nodes = [Node(tmp_path, 9, "controller"), *(Node(tmp_path, id, "broker") for id in (1, 2, 3))]
    with Cluster(nodes, {**ONE_RACK, "balancer.dead.broker.timeout.ms": 2000}) as cluster:
        cluster.start().create("t", 4)
        with Load(cluster, "t") as load:
            run(cluster, "configs set broker default balancer.enable=true")
            cluster.add(Node(tmp_path, 4, "broker")).start().ready()
            wait_for(lambda: loads(cluster, "t") == ({1: 3, 2: 3, 3: 3, 4: 3}, {1: 1, 2: 1, 3: 1, 4: 1}))
            assert "does not report its disk use" not in cluster[9].said()

            cluster[2].kill()
            wait_for(lambda: loads(cluster, "t")[0] == {1: 4, 3: 4, 4: 4})
            assert report(cluster, "cluster moves --wait")["job"] is None
            load.goes_on()


@pytest.mark.full
@pytest.mark.parametrize("is_wiped", [False, True])
def test_a_recommissioned_controller_votes_again(tmp_path, is_wiped):
    with Cluster([Node(tmp_path, id) for id in (1, 2, 3)], ONE_RACK, "bootstrap.servers") as cluster:
        cluster[1].format("--standalone")
        cluster.start().await_voters()
        run(cluster, "cluster decommission 3")
        if is_wiped:
            cluster[3].stop()
            shutil.rmtree(cluster[3].data)
            cluster[3].start().ready()
        wait_for(lambda: seats(cluster)[3] == "observer")

        run(cluster, "cluster recommission 3")
        wait_for(lambda: seats(cluster)[3] == "voter")
