"""A job of the balancer that makes no progress shows in the cluster's status, in metrics and in the console."""
import pytest
from clusters import Cluster, Node
from ours import wait_for
from test_balancing import SETTINGS, await_copying, fill, report, run
from test_cluster_faults import VALUES
from test_skip_corrupt import corrupt, offsets_in, without
from watched import address_in, http, series

pytestmark = [pytest.mark.ours, pytest.mark.full]


def stalls(cluster):
    return [it for it in report(cluster, "cluster status", None)["problems"] if "is stalled" in it]


def metric(cluster):
    return series(cluster[1].get("/metrics").text, "ringlog_job_stalled")


@pytest.fixture
def cluster(tmp_path):
    with Cluster([Node(tmp_path, 1), Node(tmp_path, 2, "broker")], {**SETTINGS, "min.insync.replicas": 1}) as cluster:
        yield cluster.start()


def test_a_job_that_waits_for_a_broker_is_stalled(cluster):
    fill(cluster, "t", 2, 1)
    run(cluster, "topics set-replication-factor t 2 --throttle 10000 --no-wait")
    await_copying(cluster)
    assert (report(cluster, "cluster status")["problems"], metric(cluster)) == ([], [0])

    cluster.stop(2)
    wait_for(lambda: stalls(cluster), seconds=90)
    assert metric(cluster) == [1]
    assert "is stalled" in http(f"{address_in(cluster[1].said(), 'console')}/api/overview").text

    cluster.start_nodes(2)
    wait_for(lambda: metric(cluster) == [0] and not stalls(cluster), seconds=90)


@pytest.mark.parametrize(("found", "cause"), [("in service", "broker 1 has stopped copying"), ("at startup", "t-0 is offline")])
def test_a_decommission_that_a_corrupt_batch_blocks_is_stalled(cluster, found, cause):
    run(cluster, "configs set broker default balancer.interval.ms=1000")
    cluster.create("t", 1, -1, replica_assignment=[[2]])
    assert cluster.write("t", VALUES, **{"batch.size": 4000}) == []
    cluster.stop(2)
    segment = corrupt(cluster[2].data / "t-0", VALUES[250])
    if found == "at startup":
        segment.with_suffix(".ridx").unlink()
    cluster.start_nodes(2)
    cluster.leader("t")

    run(cluster, "cluster decommission 2 --no-wait")
    [stall] = wait_for(lambda: stalls(cluster), seconds=120)
    assert cause in stall and "t-0" in report(cluster, "cluster moves", None)["obstacle"]

    lost = offsets_in(run(cluster, "skip-corrupt t-0"))
    wait_for(lambda: run(cluster, "cluster status", None).code == 0 and cluster.partitions("t")[0].replicas == [1], seconds=90)
    assert cluster.read("t") == {0: without(lost)}
