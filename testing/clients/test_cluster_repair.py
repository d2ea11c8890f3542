"""Repair by range under unmodified clients: damage on every replica heals as long as each record is intact somewhere."""
import shutil

import pytest
import test_cluster_faults as faults
from admin_calls import commit_offsets, committed_offset, delete_records
from confluent_kafka import Consumer, TopicPartition
from ours import ours, wait_for
from test_cluster_faults import BROKERS, VALUES, counted, create, stop_brokers
from transactors import begin, initialized

pytestmark = pytest.mark.ours
cluster = faults.cluster
CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR = 2, 56


def segments(node):
    return sorted((node.data / "t-0").glob("*.log"))


def zero(node, value, size):
    """Overwrites so many bytes from where `value` is stored."""
    [segment] = (segment for segment in segments(node) if value in segment.read_bytes())
    position = segment.read_bytes().index(value)
    with segment.open("r+b") as file:
        file.seek(position)
        file.write(bytes(min(size, segment.stat().st_size - position)))


def assert_healed_in_place(cluster):
    cluster.settled("t")
    stop_brokers(cluster)
    for node in BROKERS:
        assert not list(cluster[node].data.glob("*-stray"))
        ours("verify", cluster[node].data)


def test_bad_blocks_on_all_replicas_heal_while_the_partition_serves(cluster):
    create(cluster)
    stop_brokers(cluster)
    cluster.start().settled("t")
    for node in BROKERS:
        zero(cluster[node], VALUES[node * 120], 4096)

    assert cluster.read("t") == {0: VALUES}
    assert cluster.write("t", [b"after"]) == []
    cluster.settled("t")
    for node in BROKERS:
        cluster[node].says("t-0 is repaired")
        assert counted(cluster[node], "ringlog_replica_repairs_total") == 1
    assert_healed_in_place(cluster)


def test_logs_that_recovery_finds_damaged_on_all_replicas_heal_without_a_leader(cluster):
    create(cluster)
    stop_brokers(cluster)
    for node in BROKERS:
        # Without the index of a clean shutdown, recovery reads the whole segment, as after a crash.
        segments(cluster[node])[0].with_suffix(".ridx").unlink()
        for index in (node * 70 - 50, node * 70 + 170):
            zero(cluster[node], VALUES[index], 4096)

    cluster.start().settled("t")
    assert cluster.write("t", [b"after"]) == []
    assert cluster.read("t") == {0: [*VALUES, b"after"]}
    assert_healed_in_place(cluster)


def test_a_lost_start_a_lost_middle_and_a_new_disk_keep_aborted_records_hidden(cluster):
    cluster.create("t", 1, -1, replica_assignment=[[1, 2, 3]], config={"internal.segment.bytes": "20000"})
    producer = initialized(cluster.client, "aborter")
    begin(producer, "t", b"aborted")
    producer.abort_transaction(60)
    assert cluster.write("t", VALUES, **{"batch.size": 4000}) == []
    cluster.settled("t")
    stop_brokers(cluster)

    segments(cluster[1])[0].unlink()
    segments(cluster[2])[2].unlink()
    shutil.rmtree(cluster[3].data)
    cluster.start().settled("t")
    faults.elect(cluster[1], "preferred")
    assert cluster.read("t", **{"isolation.level": "read_committed"}) == {0: VALUES}
    assert_healed_in_place(cluster)


def test_a_record_that_is_corrupt_everywhere_is_an_error_and_stops_nothing_else(cluster):
    create(cluster)
    stop_brokers(cluster)
    cluster.start().settled("t")
    for node in BROKERS:
        zero(cluster[node], VALUES[250], 1)

    wait_for(lambda: [cluster[node].fetch("t", 0, 250).error for node in BROKERS] == [CORRUPT_MESSAGE] * 3, seconds=60)
    cluster[1].says("t-0 is damaged and not repaired yet: no running replica has offset")
    assert cluster.write("t", [b"after"]) == []
    cluster.settled("t", 300)


def test_segments_deleted_on_all_replicas_are_given_up(cluster):
    create(cluster, **{"internal.segment.bytes": "20000"})
    stop_brokers(cluster)
    start = int(segments(cluster[1])[1].stem)
    for node in BROKERS:
        for segment in segments(cluster[node])[:node]:
            segment.unlink()

    cluster.start().settled("t", start)
    assert cluster.read("t") == {0: VALUES[start:]}


def test_nothing_skips_missing_segments_while_their_last_copy_is_down(cluster):
    create(cluster, **{"internal.segment.bytes": "20000"})
    stop_brokers(cluster)
    segments(cluster[1])[0].unlink()
    shutil.rmtree(cluster[3].data)
    cluster[1].start().ready()
    cluster[3].start().says("t-0 cannot catch up")
    cluster[1].says("t-0 is damaged and not repaired yet")
    assert cluster[1].fetch("t", 0, 0).error == KAFKA_STORAGE_ERROR

    assert delete_records(cluster.client, "t", 0, 30, seconds=60) == 30
    cluster.start().settled("t", 30)
    assert cluster.read("t") == {0: VALUES[30:]}


def test_a_coordinator_waits_for_the_start_of_its_log(cluster):
    config = {"internal.segment.bytes": "2000", "cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
    cluster.create("__consumer_offsets", 3, -1, replica_assignment=[[1, 2, 3]] * 3, config=config)
    cluster.create("t", 2)
    with Consumer({**cluster.client, "group.id": "g"}) as committer:
        for partition in (0, 1, 1, 1):
            commit_offsets(committer, [TopicPartition("t", partition, 77, "m" * 1200)])
    cluster.settled("__consumer_offsets")
    stop_brokers(cluster)

    min(cluster[1].data.glob("__consumer_offsets-*/*.log")).unlink()
    cluster[1].start().ready()
    wait_for(lambda: {partition.leader for partition in cluster.partitions("__consumer_offsets")} == {1}, seconds=60)
    cluster.start().settled("__consumer_offsets")
    assert committed_offset(cluster.client, "g", "t") == 77


def test_a_leader_that_cannot_repair_itself_hands_over(cluster):
    create(cluster, **{"internal.segment.bytes": "20000"})
    stop_brokers(cluster)
    cluster.start_nodes(1, 2)
    cluster.await_isr("t", 2, seconds=60)
    segment = segments(cluster.leader("t"))[1]
    segment.unlink()
    segment.symlink_to(segment)

    wait_for(lambda: cluster.leader("t").batches("t", 0), seconds=60)
    assert cluster.read("t") == {0: VALUES}
