"""DeleteRecords is acknowledged once the new log start offset is durable. If this breaks, a crash brings deleted records back."""
import contextlib
import random
import time

import pytest
import tiered
from admin_calls import delete_records
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka import KafkaError, KafkaException
from ours import wait_for
from traffic import read_topic, send
from watched import Watched, create, produce

pytestmark = pytest.mark.ours


@contextlib.contextmanager
def without_checkpoints(data):
    """A directory has the temporary name of each shard's checkpoint."""
    blockers = [data / ".ringlog" / f"floor-{shard}.rckp.rtmp" for shard in range(8)]

    def block(path):
        with contextlib.suppress(FileExistsError):
            path.mkdir()
        return path.is_dir()

    for path in blockers:
        wait_for(lambda path=path: block(path))
    yield
    for path in blockers:
        path.rmdir()


def test_a_single_node_responds_once_its_checkpoint_has_the_start(tmp_path):
    with Watched(data=tmp_path / "data") as broker:
        create(broker.address, ["t"])
        produce(broker.address, "t", [b"v"] * 10)
        with without_checkpoints(broker.folder), pytest.raises(TimeoutError):
            delete_records(broker.client, "t", 0, 4, seconds=1)

        assert delete_records(broker.client, "t", 0, 7) == 7
        broker.kill()
        broker.start()
        assert [message.offset() for message in read_topic(broker.client, "t", 1)] == [7, 8, 9]


def test_the_largest_timestamp_is_that_of_a_record_which_still_exists(tmp_path):
    rng, now_ms = random.Random(7), int(time.time() * 1000)
    stamps = [now_ms - 10 * offset - rng.randrange(8) * 50 for offset in range(60)]
    stamps[41] = stamps[17] = stamps[12]

    def check(start):
        largest = max(stamps[start:])
        assert tiered.list_offset(broker.address, "t", tiered.MAX_TIMESTAMP)[:3] == (0, largest, stamps.index(largest, start)), start

    with Watched({"log.segment.bytes": 1 << 20}, data=tmp_path / "data") as broker:
        create(broker.address, ["t"])
        for at in range(0, 60, 4):
            records = [{"value": bytes(60_000), "partition": 0, "timestamp": stamp} for stamp in stamps[at:at + 4]]
            assert send(broker.client | {"linger.ms": 100}, "t", records) == []
        for start in range(1, 60):
            # From here on the batches are on disk only, and storage knows no more than their headers.
            if start == 10:
                broker.kill()
                broker.start()
            delete_records(broker.client, "t", 0, start)
            check(start)


def test_a_leader_waits_for_the_checkpoints_of_its_followers(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS) as cluster:
        cluster.start()
        cluster.create("t", 1, -1, replica_assignment=[[1, 2, 3]])
        assert cluster.write("t", [b"v"] * 10) == []
        with without_checkpoints(cluster[3].data), pytest.raises(KafkaException) as refused:
            delete_records(cluster.client, "t", 0, 4, operation_timeout=1)
        assert refused.value.args[0].code() == KafkaError.REQUEST_TIMED_OUT

        assert delete_records(cluster.client, "t", 0, 7) == 7
