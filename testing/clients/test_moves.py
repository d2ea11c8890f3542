"""Jobs of the balancer beside an operator's own assignments, and on brokers with several disks."""
import pytest
from clusters import Cluster, Node
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewPartitions
from ours import wait_for
from test_balancing import SETTINGS, report, run

pytestmark = pytest.mark.ours
ONE_REPLICA = {**SETTINGS, "min.insync.replicas": 1, "broker.rack": "a"}


def three_brokers(folder):
    return Cluster([Node(folder, 1), Node(folder, 2, "broker"), Node(folder, 3, "broker")], ONE_REPLICA)


def create(cluster, topic, assignment):
    """Each partition has 400 kB in small batches, which a low throttle holds back."""
    cluster.create(topic, len(assignment), -1, replica_assignment=assignment)
    for partition in range(len(assignment)):
        assert cluster.write(topic, [bytes(10_000)] * 40, partition, **{"batch.num.messages": 2}) == []


def replicas(cluster, topic):
    return [sorted(it.replicas) for it in cluster.partitions(topic)]


def moving(cluster):
    return sorted(it["topic"] for it in report(cluster, "cluster moves")["moves"])


def grow(cluster, topic, total, **options):
    admin = AdminClient(cluster.client)
    admin.create_partitions([NewPartitions(topic, total, **options)])[topic].result(30)


def test_new_replicas_avoid_a_decommissioned_broker_and_keep_the_replication_factor(tmp_path):
    with three_brokers(tmp_path) as cluster:
        create(cluster.start(), "t", [[3]])
        run(cluster, "cluster decommission 3 --throttle 1 --no-wait")
        wait_for(lambda: moving(cluster) == ["t"])
        with pytest.raises(KafkaException, match="broker 3, which is being decommissioned"):
            grow(cluster, "t", 2, replica_assignment=[[3]])
        grow(cluster, "t", 2)

        run(cluster, "cluster decommission 3 --throttle none")
        wait_for(lambda: [len(it) for it in replicas(cluster, "t")] == [1, 1])
        with pytest.raises(KafkaException, match="ringlog cluster recommission 3"):
            cluster.create("new", 1, -1, replica_assignment=[[1, 3]])
        with pytest.raises(AssertionError, match="broker 3, which is decommissioned"):
            cluster[1].reassign("t", [3])

        run(cluster, "cluster recommission 3")
        cluster[1].reassign("t", [3])
        wait_for(lambda: replicas(cluster, "t")[0] == [3])


@pytest.mark.full
def test_cancelling_a_job_spares_a_manual_reassignment(tmp_path):
    with three_brokers(tmp_path) as cluster:
        create(cluster.start(), "mine", [[1]])
        create(cluster, "theirs", [[2]])
        run(cluster, "topics set-replication-factor mine 2 --throttle 1 --no-wait")
        cluster[1].reassign("theirs", [3], "--additional", "--throttle", 1)
        wait_for(lambda: moving(cluster) == ["mine", "theirs"])

        cluster[1].kill()
        cluster[1].start().ready()
        assert "theirs-0" in run(cluster, "topics set-replication-factor mine 2 --cancel").err
        assert moving(cluster) == ["theirs"]

        run(cluster, "cluster moves --cancel")
        wait_for(lambda: (replicas(cluster, "mine"), replicas(cluster, "theirs")) == ([[1]], [[2]]))
