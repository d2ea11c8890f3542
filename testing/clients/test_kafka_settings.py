"""What Kafka 4.3.1 knew of its topics counts after the move to this broker: settings of topics, brokers and groups, which topics there
are and which were deleted, and that offsets of groups are compacted. Without this, compacted topics are deleted by age after a move,
and deleted ones come back.
"""
import re
import shutil

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

import servers
from admin_calls import commit_for_group, committed_offset, delete_topic, make_topic, set_configs
from servers import java
from traffic import send

pytestmark = [pytest.mark.ours, pytest.mark.full, pytest.mark.migration]

GROUP = "billing"


@pytest.fixture(scope="module")
def kafka():
    """A Kafka that has been used for a while, stopped; with what its tools said of it before."""
    with servers.Kafka({"offsets.topic.num.partitions": 3}) as kafka:
        use(kafka)
        # Killed between the deletion and the new name of the folder, Kafka leaves this behind.
        deleted = kafka.folder / "deleted"
        shutil.copytree(kafka.folder / "data" / "gone-0", deleted)
        delete_topic(kafka.client, "gone")
        make_topic(kafka, "never-written", 2, {"retention.ms": "7200000"})
        kafka.described = {entity: settings(kafka.address, entity) for entity in ["topics", "brokers", "groups"]}
        kafka.terminate()
        data = kafka.folder / "data"
        shutil.move(deleted, data / "gone-0")
        for partition in range(2):
            shutil.rmtree(data / f"never-written-{partition}")
        kafka.older = older(data, kafka.folder)
        yield kafka


def older(data, beside):
    """The same records as a Kafka before 2.8 leaves them: no topic ids, settings elsewhere; here in two folders."""
    folders = [beside / "older-a", beside / "older-b"]
    for folder in folders:
        folder.mkdir()
        (folder / "meta.properties").write_text("version=0\nbroker.id=1\ncluster.id=of-old\n")
    for log in data.iterdir():
        if (found := re.fullmatch(r"(.+)-(\d+)", log.name)) and found[1] not in ["__cluster_metadata", "gone"]:
            copy = shutil.copytree(log, folders[int(found[2]) % 2] / log.name)
            (copy / "partition.metadata").unlink()
    return folders


def use(kafka):
    make_topic(kafka, "orders", 3, {"retention.ms": "86400000"})
    make_topic(kafka, "state", 2, {"cleanup.policy": "compact", "segment.bytes": "2097152"})
    make_topic(kafka, "plain", 1)
    make_topic(kafka, "gone", 1)

    set_configs(kafka.client, "topic", "orders", {"max.message.bytes": "2000000"})
    set_configs(kafka.client, "topic", "plain", {"retention.ms": "1000"})
    set_configs(kafka.client, "topic", "plain", {"retention.ms": None})
    set_configs(kafka.client, "broker", "1", {"log.cleaner.threads": "2"})
    change = ["configs", "--bootstrap-server", kafka.address, "--alter", "--entity-type"]
    java(*change, "brokers", "--entity-default", "--add-config", "log.retention.ms=172800000")
    java(*change, "groups", "--entity-name", GROUP, "--add-config", "consumer.session.timeout.ms=50000")
    for topic in ["orders", "state", "plain", "gone"]:
        assert send(kafka.client, topic, [{"key": str(n % 3), "value": f"{topic} {n}"} for n in range(20)]) == []
    commit_for_group(kafka.client, GROUP, [TopicPartition("orders", 0, 3)])


def settings(address, entity):
    """What kafka-configs says that somebody has set, by name."""
    out, _ = java("configs", "--bootstrap-server", address, "--describe", "--entity-type", entity)
    said, of = {}, None
    for line in out.splitlines():
        if head := re.match(r"(?:Dynamic configs for|Default configs for) \S+ ?(\S*) (?:are|in the cluster are):", line):
            of = said.setdefault(head[1], {})
        elif entry := re.match(r"\s+(\S+?)=(\S*) sensitive=", line):
            of[entry[1]] = entry[2]
    assert any(said.values()), out
    return said


def test_settings_topics_and_offsets_are_those_of_kafka(kafka):
    data = kafka.folder / "data"
    with servers.Ringlog(data=data) as ringlog:
        for entity, before in kafka.described.items():
            assert settings(ringlog.address, entity) == before, entity
        assert kafka.described["topics"]["state"] == {"cleanup.policy": "compact", "segment.bytes": "2097152"}
        assert kafka.described["topics"]["__consumer_offsets"]["cleanup.policy"] == "compact"
        assert kafka.described["brokers"]["1"]["log.cleaner.threads"] == "2"
        assert kafka.described["brokers"][""]["log.retention.ms"] == "172800000"
        assert kafka.described["groups"] == {GROUP: {"consumer.session.timeout.ms": "50000"}}
        topics = AdminClient(ringlog.client).list_topics(timeout=60).topics
        assert {name: len(topic.partitions) for name, topic in topics.items()} == {
            "orders": 3, "state": 2, "plain": 1, "never-written": 2, "__consumer_offsets": 3}
        assert committed_offset(ringlog.client, GROUP, "orders") == 3

        said = ringlog.said()
        strays = [folder.name for folder in data.iterdir() if folder.name.endswith("-stray")]
        assert len(strays) == 1 and strays[0].startswith("gone-0.") and strays[0] in said
        assert "taken over with their settings: 5 topics, 11 partitions" in said

        assert ringlog.terminate() == 0
        before = len(ringlog.said())
        ringlog.start()
        assert settings(ringlog.address, "topics") == kafka.described["topics"]
        again = ringlog.said()[before:]
        assert "taken over" not in again, again
        # How long records are kept stands in Kafka's file, and this start was not given it.
        [warning] = [line for line in again.splitlines() if "WARN" in line]
        assert "its server.properties was not given" in warning
        assert (data / strays[0]).is_dir(), "nothing of it is removed"

        with pytest.raises(AssertionError, match="cleanup.policy must have compact"):
            java("configs", "--bootstrap-server", ringlog.address, "--alter", "--entity-type", "topics", "--entity-name",
                 "__consumer_offsets", "--add-config", "cleanup.policy=delete,retention.ms=1000")


def test_an_older_kafkas_folders_are_taken_over_whole(kafka):
    log_dirs = ",".join(map(str, kafka.older))
    with servers.Ringlog(data=kafka.older[0], settings={"log.dirs": log_dirs}) as ringlog:
        topics = AdminClient(ringlog.client).list_topics(timeout=60).topics
        assert {name: len(topic.partitions) for name, topic in topics.items()} == {
            "orders": 3, "state": 2, "plain": 1, "__consumer_offsets": 3}
        said = settings(ringlog.address, "topics")
        assert said["state"] == {"retention.bytes": "-1", "retention.ms": "-1"}, "nothing of it expires"
        assert said["__consumer_offsets"]["cleanup.policy"] == "compact"
        assert committed_offset(ringlog.client, GROUP, "orders") == 3
        out, _ = java("get-offsets", "--bootstrap-server", ringlog.address, "--topic", "state")
        assert sum(int(line.rsplit(":", 1)[1]) for line in out.split()) == 20
        [warning] = [line for line in ringlog.said().splitlines() if "WARN" in line and "taken over" in line]
        assert "3 topics, 6 partitions" in warning and "cleanup.policy=compact before any retention" in warning
