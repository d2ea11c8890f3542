"""The state of a share group and of a streams group, which `deployments.py` stores from release 0.3 on."""
import struct
from typing import TYPE_CHECKING

import raw
from confluent_kafka import AcknowledgeType, Message, ShareConsumer
from ours import wait_for

if TYPE_CHECKING:
    from deployments import Deployed

SETTINGS = {
    "share.coordinator.state.topic.num.partitions": 2, "group.share.assignment.interval.ms": 0,
    "group.share.min.heartbeat.interval.ms": 200, "group.share.heartbeat.interval.ms": 200,
    # The stored member must not expire while a test reads the rest.
    "group.streams.session.timeout.ms": 900_000, "group.streams.max.session.timeout.ms": 900_000,
    "group.streams.initial.rebalance.delay.ms": 0,
}
JOBS = 10
#: The other jobs are released, so the state has gaps beyond its start offset.
FINISHED = {0: AcknowledgeType.ACCEPT, 1: AcknowledgeType.ACCEPT, 4: AcknowledgeType.ACCEPT, 7: AcknowledgeType.REJECT}


def populate(cluster: Deployed) -> int:
    """Returns the epoch of the streams member."""
    cluster.create("jobs", 1, len(cluster.nodes))
    assert cluster.write("jobs", [b"job %d" % n for n in range(JOBS)]) == []
    cluster.run("kafka-configs", "--alter", "--group", "workers", "--add-config", "share.auto.offset.reset=earliest")
    with worker(cluster) as consumer:
        messages = wait_for(lambda: list(consumer.poll(0.5)))
        assert len(messages) == JOBS
        for message in messages:
            consumer.acknowledge(message, FINISHED.get(message.offset(), AcknowledgeType.RELEASE))
        assert not any(consumer.commit_sync().values())

    # The member joins, and stays when the cluster stops.
    epoch = heartbeat(cluster, 0)

    def is_stable() -> bool:
        nonlocal epoch
        epoch = heartbeat(cluster, epoch)
        return "Stable" in streams_group(cluster, "--state")

    wait_for(is_stable)
    return epoch


def state(cluster: Deployed) -> dict:
    return {"start offsets": start_offsets(cluster), "streams members": streams_group(cluster, "--members", "--verbose").split()}


def start_offsets(cluster: Deployed) -> list[list[str]]:
    rows = map(str.split, cluster.run("kafka-share-groups", "--describe", "--group", "workers").splitlines())
    return [row[:4] for row in rows if row[:1] == ["workers"]]


def resume(cluster: Deployed, member_epoch: int) -> None:
    """The streams member keeps its epoch. Only the released jobs are delivered again, and their deliveries are still counted."""
    assert heartbeat(cluster, member_epoch) == member_epoch

    assert cluster.write("jobs", [b"job %d" % JOBS]) == []
    delivered: list[Message] = []
    with worker(cluster) as consumer:
        def has_the_new_job() -> bool:
            for message in consumer.poll(0.5):
                delivered.append(message)
                consumer.acknowledge(message, AcknowledgeType.ACCEPT)
            return any(message.offset() == JOBS for message in delivered)

        wait_for(has_the_new_job)
        assert not any(consumer.commit_sync().values())

    expected = [(n, b"job %d" % n, 1 if n == JOBS else 2) for n in range(JOBS + 1) if n not in FINISHED]
    found = [(message.offset(), message.value(), message.delivery_count()) for message in delivered]
    assert found == expected, found


def worker(cluster: Deployed) -> ShareConsumer:
    consumer = ShareConsumer({**cluster.client, "group.id": "workers", "share.acknowledgement.mode": "explicit"})
    consumer.subscribe(["jobs"])
    return consumer


def streams_group(cluster: Deployed, *options: str) -> str:
    return cluster.run("kafka-streams-groups", "--describe", "--group", "counter", *options)


def heartbeat(cluster: Deployed, epoch: int) -> int:
    """Sends a StreamsGroupHeartbeat to the coordinator, and returns the member's new epoch. Epoch 0 joins."""
    def text(value: str) -> bytes:
        return bytes([len(value) + 1]) + value.encode()

    def array(*items: bytes) -> bytes:
        return bytes([len(items) + 1]) + b"".join(items)

    null = no_tags = b"\0"
    body = text("counter") + text("member") + struct.pack(">ii", epoch, 0) + null + null
    if epoch == 0:
        changelog = text("counter-changelog") + struct.pack(">ih", 0, len(cluster.nodes)) + array() + no_tags
        subtopology = text("0") + array(text("orders")) + array() + array(changelog) + array() * 3 + no_tags
        topology = b"\1" + struct.pack(">i", 0) + array(subtopology) + no_tags
        body += struct.pack(">i", 60_000) + topology + array() * 3 + text("process")
    else:
        body += struct.pack(">ib", -1, -1) + null * 4
    # No endpoint, client tags, task offsets or request to shut down.
    body += b"\xff" + null * 3 + b"\0" + no_tags

    def accepted() -> list[int]:
        for node in cluster.nodes:
            response = raw.ask(node.address, 88, 0, body, flexible=True)
            _throttle, code, message = response.take("i"), response.take("h"), response.compact()
            if code == 0:
                _member = response.compact()
                return [response.take("i")]
            assert code in (14, 15, 16), f"error {code} is not about finding the coordinator: {message}"
        return []

    return wait_for(accepted)[0]
