"""Several log directories: Kafka's kafka-log-dirs.sh and kafka-python's admin, against ours and Kafka itself."""
import json
import pathlib

import pytest
from kafka import KafkaProducer, TopicPartitionReplica
from kafka.admin import KafkaAdminClient

import servers
from admin_calls import make_topic
from ours import wait_for
from servers import java
from traffic import read_partition


@pytest.fixture(scope="module")
def two(request, tmp_path_factory):
    """A broker with two directories, and these."""
    home = tmp_path_factory.mktemp("log-dirs")
    dirs = [str(home / "a"), str(home / "b")]
    settings = {"log.dirs": ",".join(dirs)}
    with servers.start_from_file(request.config.getoption("--against"), settings) as server:
        yield server, dirs


def described(server, topic):
    """What kafka-log-dirs.sh says of a topic: {directory: {partition: (size, lag, is future)}}, and errors by directory."""
    out, _ = java("log-dirs", "--bootstrap-server", server.address, "--describe", "--topic-list", topic)
    line = next(line for line in out.splitlines() if line.startswith("{"))
    (broker,) = json.loads(line)["brokers"]
    dirs, errors = {}, {}
    for one in broker["logDirs"]:
        replicas = {int(p["partition"].rsplit("-", 1)[1]): (p["size"], p["offsetLag"], p["isFuture"]) for p in one["partitions"]}
        dirs[one["logDir"]], errors[one["logDir"]] = replicas, one["error"]
    return dirs, errors


def alter(server, moves):
    """Error name by (topic, partition)."""
    with KafkaAdminClient(bootstrap_servers=server.address) as admin:
        wanted = {TopicPartitionReplica(topic, partition, 1): path for (topic, partition), path in moves.items()}
        answers = admin.alter_replica_log_dirs(wanted)
    return {(replica.topic, replica.partition): error.__name__ for replica, error in answers.items()}


def fill(server, topic, partitions, records, size=2000):
    with KafkaProducer(bootstrap_servers=server.address, linger_ms=5) as producer:
        for n in range(records):
            producer.send(topic, b"%06d" % n + b"x" * size, partition=n % partitions)


def test_partitions_spread_and_are_listed(two, topic_name):
    server, dirs = two
    make_topic(server, topic_name, 6)
    fill(server, topic_name, 6, 60)
    listed, errors = described(server, topic_name)
    assert sorted(listed) == sorted(dirs) and set(errors.values()) == {None}
    assert all(len(replicas) >= 1 for replicas in listed.values()), listed
    assert sorted(p for replicas in listed.values() for p in replicas) == list(range(6))
    for path, replicas in listed.items():
        for partition, (size, lag, is_future) in replicas.items():
            segment = pathlib.Path(path) / f"{topic_name}-{partition}" / ("0" * 20 + ".log")
            assert size > 20_000 and (lag, is_future) == (0, False) and segment.exists()


def test_a_replica_moves_with_its_records(two, topic_name):
    server, dirs = two
    make_topic(server, topic_name, 1)
    fill(server, topic_name, 1, 1000)
    before, _ = described(server, topic_name)
    (source,) = [path for path, replicas in before.items() if replicas]
    (target,) = [path for path in dirs if path != source]
    assert alter(server, {(topic_name, 0): target}) == {(topic_name, 0): "NoError"}
    fill(server, topic_name, 1, 500)
    after = wait_for(lambda: not (listed := described(server, topic_name)[0])[source] and listed, seconds=30, every=0)
    assert after[source] == {} and after[target][0][1:] == (0, False), after
    assert (pathlib.Path(target) / f"{topic_name}-0").is_dir()
    assert not (pathlib.Path(source) / f"{topic_name}-0").exists()
    assert [int(record.value[:6]) for record in read_partition(server.address, topic_name)] == [*range(1000), *range(500)]
    assert alter(server, {(topic_name, 0): target}) == {(topic_name, 0): "NoError"}


def test_what_cannot_be_moved(two, topic_name):
    server, dirs = two
    make_topic(server, topic_name, 1)
    answers = alter(server, {(topic_name, 0): "/nowhere", (topic_name, 7): dirs[1], (topic_name + "-none", 0): dirs[1]})
    assert answers == {
        (topic_name, 0): "LogDirNotFoundError",
        (topic_name, 7): "UnknownTopicOrPartitionError",
        (topic_name + "-none", 0): "UnknownTopicOrPartitionError",
    }


def test_a_wish_for_a_partition_to_come(two, topic_name):
    server, dirs = two
    for n, path in enumerate([dirs[1], dirs[1], dirs[0], dirs[0]]):
        name = f"{topic_name}-{n}"
        assert alter(server, {(name, 0): path}) == {(name, 0): "UnknownTopicOrPartitionError"}
        make_topic(server, name, 1)
        fill(server, name, 1, 1)
        listed, _ = described(server, name)
        assert list(listed[path]) == [0], (listed, path)


def test_producers_of_a_partition(broker, topic):
    """kafka-transactions.sh describe-producers, which needs no transactions."""
    with KafkaProducer(bootstrap_servers=broker.address, enable_idempotence=True, acks="all") as producer:
        for n in range(5):
            producer.send(topic, b"%d" % n, partition=1).get(30)
    out, _ = java("org.apache.kafka.tools.TransactionsCommand", "--bootstrap-server", broker.address,
                  "describe-producers", "--topic", topic, "--partition", 1)
    head, line = [row.split("\t") for row in out.splitlines() if row.strip()]
    row = {key.strip(): value.strip() for key, value in zip(head, line)}
    assert (row["ProducerEpoch"], row["LatestCoordinatorEpoch"], row["LastSequence"]) == ("0", "-1", "4"), out
    assert row["CurrentTransactionStartOffset"] == "None" and int(row["LastTimestamp"]) > 0, out
    out, err = java("org.apache.kafka.tools.TransactionsCommand", "--bootstrap-server", broker.address,
                    "describe-producers", "--topic", topic, "--partition", 0)
    assert [row for row in out.splitlines() if row.strip()][1:] == [], out
