"""Messy failures under unmodified clients: the cluster keeps the last good copy of a record, and routes around a sick node."""
import re
import shutil
import signal

import pytest
from clusters import LONG_SESSIONS, LONG_TIMEOUTS, Cluster, Node
from ours import ours, wait_for
from watched import series, wait_until_named

pytestmark = pytest.mark.ours
BROKERS = (1, 2, 3)
VALUES = [b"%04d" % n * 50 for n in range(500)]


@pytest.fixture
def cluster(tmp_path):
    """Three brokers and a separate controller, so that any of the brokers can be down."""
    nodes = [Node(tmp_path, 9, "controller"), *(Node(tmp_path, n, "broker") for n in (1, 2, 3))]
    with Cluster(nodes, {**LONG_SESSIONS, "replica.high.watermark.checkpoint.interval.ms": 200}) as cluster:
        yield cluster.start()


def counted(node, counter):
    """Waits until the counter is above 0, which can be after the event is logged, and returns it."""
    return wait_for(lambda: sum(series(node.get("/metrics").text, counter)))


def create(cluster, **config):
    """Topic t, with one partition that broker 1 prefers to lead, and VALUES on all replicas."""
    cluster.create("t", 1, -1, replica_assignment=[[1, 2, 3]], config=config)
    assert cluster.write("t", VALUES, **{"batch.size": 4000}) == []
    cluster.settled("t")


def elect(node, kind):
    def is_elected():
        ran = ours("kafka-leader-election", "--bootstrap-server", node.address, "--election-type", kind, "--topic", "t", "--partition", 0, code=None)
        # An unclean election is refused until all running replicas have reported their logs, which nothing else shows.
        assert ran.code == 0 or b"EligibleLeadersNotAvailable" in ran.out, ran
        return ran.code == 0

    wait_for(is_elected)


def stop_brokers(cluster):
    """Broker 1 is the last leader."""
    cluster.stop(*reversed(BROKERS))


def remove_high_watermarks(node):
    for file in (node.data / ".ringlog").glob("high-watermarks-*"):
        file.unlink()


def power_cut(cluster):
    for how in (signal.SIGSTOP, signal.SIGKILL):
        for node in cluster.nodes:
            node.process.send_signal(how)
    cluster.kill()


def test_a_log_that_recovery_truncated_does_not_lead_before_it_is_compared(cluster):
    create(cluster)
    power_cut(cluster)
    # Without its checkpoints and journals, recovery takes any corrupt batch for a torn write.
    for file in (cluster[1].data / ".ringlog").iterdir():
        if file.name.startswith(("floor", "journal")):
            file.unlink()
    cluster[1].corrupt(VALUES[250], VALUES[251])

    cluster[9].start()
    cluster[1].start().ready()
    cluster[9].says("t-0 stays offline: the log on broker 1 may have lost its last records")
    assert cluster.partitions("t")[0].leader == -1

    # The second recovery finds nothing to truncate.
    cluster.stop(1, 9)
    cluster[9].start()
    cluster[1].start().ready()
    cluster[9].says("t-0 stays offline: the log on broker 1 may have lost its last records")
    cluster[2].start().ready()
    assert cluster.read("t") == {0: VALUES}


def test_a_broker_that_has_no_records_yet_leads_alone_only_after_a_clean_shutdown(cluster):
    cluster.create("t", 1, -1, replica_assignment=[[1, 2, 3]], config={"min.insync.replicas": "2"})
    stop_brokers(cluster)
    cluster[2].start().ready()
    wait_for(lambda: cluster.partitions("t")[0].leader == 2)

    for node in (cluster[1], cluster[3]):
        node.start().ready()
    cluster.settled("t")
    power_cut(cluster)
    cluster[9].start()
    cluster[1].start().ready()
    cluster[9].says("t-0 stays offline: the log on broker 1 may have lost its last records")


@pytest.mark.parametrize("survivors", [(1, 2), (2, 3)])
def test_any_two_replicas_that_were_in_sync_elect_a_leader_after_a_power_cut(cluster, survivors):
    create(cluster)
    cluster.create("unflushed", 1, config={"durability": "none"})
    power_cut(cluster)
    cluster[9].start()
    cluster.start_nodes(*survivors)
    assert cluster.read("t") == {0: VALUES}


@pytest.mark.full
def test_a_replica_that_lost_a_log_newer_than_its_checkpoint_does_not_lead_alone(cluster):
    create(cluster)
    power_cut(cluster)
    shutil.rmtree(cluster[1].data / "t-0")
    remove_high_watermarks(cluster[1])
    cluster[9].start()
    cluster[1].start().ready()
    # On a slow machine a checkpoint has the log, which is then known to be missing.
    wait_for(lambda: "t-0 stays offline" in cluster[9].said() or "segments are missing" in cluster[1].said(), seconds=60)
    assert cluster.partitions("t")[0].leader == -1
    # An empty log confirms no other, and both of these have crashed.
    cluster.start_nodes(2, 3)
    assert cluster.read("t") == {0: VALUES}


@pytest.mark.full
def test_an_unclean_election_gives_up_only_the_bad_batch_of_the_last_copy(cluster):
    create(cluster)
    stop_brokers(cluster)
    for node in (2, 3):
        shutil.rmtree(cluster[node].data)
    cluster[1].corrupt(VALUES[250], VALUES[251])
    cluster[1].segment().with_suffix(".ridx").unlink()

    cluster.start_nodes(1, 2, 3)
    cluster[9].says("t-0 stays offline: its most complete log, on broker 1, is damaged")
    command = ("kafka-leader-election", "--bootstrap-server", cluster[1].address, "--election-type", "unclean", "--all-topic-partitions")
    wait_for(lambda: ours(*command, code=None) and cluster.partitions("t")[0].leader == 1, seconds=60)
    cluster.settled("t")
    first, last = map(int, re.search(r"the records (\d+) to (\d+) are unreadable", cluster[1].said()).groups())
    assert first <= 250 <= last < first + 20
    assert any(cluster[1].data.glob("t-0*-stray/*.log"))

    cluster[1].stop()
    assert cluster.read("t") == {0: VALUES[:first] + VALUES[last + 1:]}
    ours("verify", cluster[1].data)


@pytest.mark.full
def test_metadata_logs_with_different_damage_are_merged(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)]) as cluster:
        create(cluster.start())
        for node in (1, 2, 3):
            cluster.create(f"damaged-on-{node}", 1)
        cluster.create("last", 1)
        wait_for(lambda: all(b"last" in node.segment("__cluster_metadata-0").read_bytes() for node in cluster.nodes))
        power_cut(cluster)
        for node in cluster.nodes:
            node.corrupt(b"damaged-on-%d" % node.id, b"damaged-on-x", "__cluster_metadata-0")
        for node in cluster.nodes:
            node.start()
        cluster[1].says("This node's metadata log was damaged, and no active controller supplies it")
        power_cut(cluster)

        assert "--merge" in ours("cluster", "recover", cluster[1].file, "--yes", code=1).err
        assert "no meta.properties of this cluster" in ours("cluster", "recover", cluster[1].file, "--merge", tmp_path, code=1).err
        assert "no copy has offset" in ours("cluster", "recover", cluster[1].file, "--merge", cluster[1].data, code=1).err
        for node in cluster.nodes:
            others = ",".join(str(other.data) for other in cluster.nodes if other is not node)
            assert b"is rebuilt" in ours("cluster", "recover", node.file, "--merge", others).out
        cluster.start().settled("t")
        assert cluster.read("t") == {0: VALUES}
        assert all(cluster.partitions(f"damaged-on-{node}") for node in (1, 2, 3))


def test_segments_deleted_by_hand_are_replicated_again_also_after_a_second_restart(cluster):
    create(cluster, **{"internal.segment.bytes": "20000"})
    cluster.stop(1, 2, 3)
    min((cluster[1].data / "t-0").glob("*.log")).unlink()
    cluster[1].start().says("t-0: the segment files with offsets 0 to")
    cluster[1].stop()
    cluster.start()
    cluster.settled("t")
    cluster[1].says("segment repaired from other replicas")
    elect(cluster[1], "preferred")
    assert cluster.read("t") == {0: VALUES}


def test_an_unclean_election_picks_the_longest_log_and_lost_records_are_set_aside(cluster):
    create(cluster, **{"min.insync.replicas": "1"})
    for node, value in ((1, b"on two"), (2, b"on one")):
        cluster[node].stop()
        assert cluster.write("t", [value]) == []
    cluster[3].stop()
    cluster.start_nodes(1, 2)
    wait_for(lambda: len(cluster.partitions("t")[0].isrs) == 0 and " 2 is unfenced" in cluster[1].said())
    elect(cluster[1], "unclean")
    assert cluster.read("t") == {0: [*VALUES, b"on two"]}

    cluster[3].start().says("the records 501 to 501 were committed")
    cluster.settled("t")
    [stray] = cluster[3].data.glob("t-0*-stray")
    assert b"on one" in (stray / f"{0:020}.log").read_bytes()
    assert counted(cluster[3], "ringlog_set_aside_records_total") == 1


@pytest.mark.parametrize("automatic", [True, False])
def test_lost_records_are_set_aside_although_the_high_watermark_is_old(cluster, automatic):
    create(cluster, **{"min.insync.replicas": "1", "unclean.leader.election.enable": str(automatic).lower()})
    cluster.stop(1, 2)
    assert cluster.write("t", [b"on one"]) == []
    cluster[3].kill()
    remove_high_watermarks(cluster[3])
    cluster[1].start().ready()
    wait_for(lambda: cluster.partitions("t")[0].leader != 3, seconds=60)
    if not automatic:
        elect(cluster[1], "unclean")
    assert cluster.write("t", [b"instead"]) == []

    cluster.start().settled("t")
    cluster[3].says("the leader lacks the records 500 to 500")
    [kept] = cluster[3].data.glob("t-0*-stray/*.log")
    assert kept.name == f"{500:020}.log" and b"on one" in kept.read_bytes()


@pytest.mark.full
def test_nodes_warn_while_the_feature_level_disables_log_comparison(cluster):
    create(cluster)
    features, feature = ("kafka-features", "--bootstrap-server", cluster[1].address), "eligible.leader.replicas.version"
    assert f"{feature} is 0" not in cluster[1].said()
    ours(*features, "downgrade", "--feature", f"{feature}=0")
    for node in cluster.nodes:
        node.says(f"{feature} is 0")

    ours(*features, "upgrade", "--feature", f"{feature}=1")
    cluster[1].stop()
    cluster[1].start().ready()
    assert f"{feature} is 0" not in cluster[1].said()


def test_a_failed_log_directory_gives_up_idle_replicas_and_gets_no_new_ones(cluster, tmp_path):
    node, second = cluster[1], tmp_path / "second"
    node.stop()
    node.configure({**cluster.settings, "log.dirs": f"{node.data},{second}"})
    node.start().ready()
    cluster.create("t", 4, -1, replica_assignment=[[1, 2, 3]] * 4)
    assert all(cluster.write("t", [b"x"], partition) == [] for partition in range(4))
    cluster.settled("t")
    idle = {int(folder.name[2:]) for folder in second.glob("t-*")}
    assert idle

    second.rename(tmp_path / "unplugged")
    wait_for(lambda: {partition.id for partition in cluster.partitions("t") if 1 not in partition.isrs} == idle, seconds=60)
    # Each log notices its missing file by itself, which can be before the directory counts as offline.
    wait_for(lambda: node.get("/readyz").text == "a log directory is offline after I/O errors\n", seconds=60)
    wait_for(lambda: f'ringlog_disk_online{{folder="{second}"}} 0' in node.get("/metrics").text)
    wait_until_named(node.said(), "disk_failed", "a log directory is offline after I/O errors")
    wait_for(lambda: b"node 1 is sick: a log directory is offline" in ours("cluster", "status", "-b", cluster[2].address, code=None).out)
    cluster.create("new", 4, -1, replica_assignment=[[1]] * 4)
    assert all(cluster.write("new", [b"x"], partition) == [] for partition in range(4))


def test_a_node_that_hears_nobody_is_not_ready_and_still_serves_reads(cluster):
    create(cluster)
    node = cluster.leader("t")
    others = [other for other in cluster.nodes if other is not node]
    for other in others:
        other.process.send_signal(signal.SIGSTOP)
    wait_for(lambda: node.get("/readyz").text.startswith("isolated"), seconds=60)
    wait_until_named(node.said(), "isolated", "isolated: neither the controller nor the other replicas respond")
    assert len(node.batches("t", 0)) > 1
    for other in others:
        other.process.send_signal(signal.SIGCONT)
    wait_for(lambda: node.get("/readyz").text == "ok\n", seconds=60)


def test_recover_reports_the_loss_asks_and_restores_the_quorum(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS) as cluster:
        create(cluster.start())
        cluster.create("gone", 1, -1, replica_assignment=[[1, 2]])
        cluster.await_voters()
        recover = ("cluster", "recover", cluster[3].file)
        assert "in use" in ours(*recover, "--yes", code=1).err
        cluster[1].stop()
        assert "another controller is running" in ours("cluster", "recover", cluster[1].file, "--yes", code=1).err
        power_cut(cluster)
        for node in (1, 2):
            shutil.rmtree(cluster[node].data)
        assert "holds no metadata log" in ours("cluster", "recover", cluster[1].file, code=1).err

        files = {file: file.read_bytes() for file in (cluster[3].data / "__cluster_metadata-0").iterdir()}
        report = ours(*recover, "--dry-run").out.decode()
        assert "1 partition with a replica that was in sync then; whether it still is, is unknown" in report
        assert "which restart empty: gone-0" in report
        assert "neither a voter nor a broker" in ours(*recover, "--lost", "1,22", "--yes", code=2).err
        assert "nothing was changed" in ours(*recover, stdin=b"no\n", code=1).err
        assert all(file.read_bytes() == before for file, before in files.items())

        # An interruption leaves at most a torn batch.
        marks = {file: file.read_bytes() for file in (cluster[3].data / ".ringlog").glob("metadata-[af]*")}
        ours(*recover, stdin=b"yes\n")
        segment = max(file for file in files if file.suffix == ".log")
        segment.write_bytes(segment.read_bytes()[:-40] + bytes(40))
        for file, before in marks.items():
            file.write_bytes(before)
        assert "was interrupted on this node" in ours("start", cluster[3].file, code=1).err
        assert b"is now the only voter" in ours(*recover, "--yes").out
        assert b"already the only voter" in ours(*recover).out

        cluster[3].start().ready()
        wait_for(lambda: cluster[3].fetch("t", 0, 0).error == 0 and cluster.partitions("t")[0].leader == 3, seconds=60)
        for node in (1, 2):
            cluster[node].start().votes()
        cluster.settled("t")
        cluster[3].stop()
        assert cluster.read("t") == {0: VALUES}
        wait_for(lambda: cluster.partitions("gone")[0].leader > 0, seconds=60)
        assert cluster.write("gone", [b"x"]) == []


@pytest.mark.full
def test_a_lost_sole_replica_restarts_empty_as_recover_says(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS) as cluster:
        cluster.start().await_voters()
        cluster.create("t", 1, -1, replica_assignment=[[3]])
        assert cluster.write("t", [b"lost"]) == []
        power_cut(cluster)
        for node in (2, 3):
            shutil.rmtree(cluster[node].data)

        report = ours("cluster", "recover", cluster[1].file, "--yes").out.decode()
        assert "without any replica left, which restart empty" in report
        cluster.start()
        assert cluster.write("t", [b"new"]) == []
        assert cluster.read("t") == {0: [b"new"]}


def test_recover_on_a_stale_controller_keeps_what_the_brokers_have(tmp_path):
    nodes = [*(Node(tmp_path, n, "controller") for n in (7, 8, 9)), *(Node(tmp_path, n, "broker") for n in (1, 2))]
    with Cluster(nodes, {**LONG_TIMEOUTS, "min.insync.replicas": 1}) as cluster:
        cluster.start().create("t", 1, -1, replica_assignment=[[1, 2]])
        cluster.await_voters()
        cluster.settled("t")
        cluster[9].stop()
        # Node 9 misses a change of the leader and the ISR, and the first block of producer ids.
        cluster[1].stop()
        assert cluster.write("t", VALUES) == []
        power_cut(cluster)

        assert b"brokers [1, 2] have started" in ours("cluster", "recover", cluster[9].file, "--yes").out
        cluster[2].start()
        cluster[9].start().says("the recovery continues from the metadata of node 2")
        cluster[2].kill()
        cluster[1].start().ready()
        cluster[9].says("t-0 stays offline: the quorum was recovered, and broker 2 may have its newest records")
        cluster[2].start().ready()
        cluster.settled("t")
        assert cluster.write("t", [b"new"]) == []
        assert cluster.read("t") == {0: [*VALUES, b"new"]}


def test_the_empty_replacement_of_a_failed_disk_does_not_lead(cluster, tmp_path):
    node, second = cluster[1], tmp_path / "second"
    node.stop()
    node.configure({**cluster.settings, "log.dirs": f"{node.data},{second}", "cordoned.log.dirs": node.data})
    node.start().ready()
    create(cluster, **{"min.insync.replicas": "1"})
    cluster.stop(2, 3)
    second.rename(tmp_path / "broken")
    wait_for(lambda: cluster.partitions("t")[0].leader == -1, seconds=60)
    dump = ("kafka-dump-log", "--cluster-metadata-decoder", "--files", cluster[9].segment("__cluster_metadata-0"))
    wait_for(lambda: re.search(rb'REGISTRATION_CHANGE.*"logDirs"', ours(*dump, code=None).out), seconds=60)
    node.kill()

    # The startup message says to remove this file in order to abandon the old disk.
    (node.data / ".ringlog/log-dirs").unlink()
    # Nothing else remembers the records: only the directory id shows that the disk is another.
    remove_high_watermarks(node)
    node.configure({**cluster.settings, "log.dirs": f"{node.data},{tmp_path / 'new'}"})
    node.start().ready()
    node.says("t-0 stays offline: its last complete replica")
    cluster.start()
    elect(node, "unclean")
    cluster.settled("t")
    assert cluster.read("t") == {0: VALUES}
