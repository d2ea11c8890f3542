"""Flink, Spark, Debezium and Spring Kafka, unmodified, through `kill -9` of brokers and of their own process."""
import json

import needs
import pytest
import test_connect
from failovers import ACKNOWLEDGEMENTS, COMMITS, ProxiedCluster, differences, java, run_through_kills, until
from postgres import Postgres
from processes import Background

pytestmark = [pytest.mark.application, pytest.mark.full, pytest.mark.ours]

#: The launch scripts of Flink and Spark pass these too.
OPENS = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in (
    "java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "java.util.concurrent", "java.util.concurrent.atomic",
    "sun.nio.ch", "sun.util.calendar")]


def copy_through_kills(cluster, loss, start):
    """For an application that copies the topic "in" to "out"."""
    cluster.start_with("in", "out")
    return run_through_kills(cluster, loss, start, lambda values: cluster.fill("in", values), lambda: cluster.values("out"))


@pytest.mark.parametrize("release", ["flink-1", "flink-2"])
def test_flink_copies_each_record_once(release, tmp_path):
    """Flink commits after its checkpoint is complete. The restored job does not read those records again: it resumes the killed
    job's transaction, so they are lost unless the new coordinator can still commit it."""
    line, checkpoints = java(release, "FlinkCopy", tmp_path, *OPENS), tmp_path / "checkpoints"

    def start():
        complete = sorted((it.parent for it in checkpoints.glob("*/chk-*/_metadata")), key=lambda it: int(it.name.removeprefix("chk-")))
        return Background(tmp_path / "flink.log").spawn([*line, cluster.servers, checkpoints, *complete[-1:]])

    with ProxiedCluster(tmp_path) as cluster:
        written = copy_through_kills(cluster, COMMITS, start)
        assert differences(cluster.values("out"), written) == {}


def test_spring_kafka_copies_each_record_once(tmp_path):
    line = java("spring", "SpringCopy", tmp_path)
    with ProxiedCluster(tmp_path) as cluster:
        written = copy_through_kills(cluster, COMMITS, lambda: Background(tmp_path / "spring.log").spawn([*line, cluster.servers]))
        assert differences(cluster.values("out"), written) == {}
        assert "duplicated" in differences(cluster.values("out", "read_uncommitted"), written), "no transaction was aborted"


def committed_lines(folder):
    """The output of Spark's file sink. Only the files in its log count: a killed batch leaves others behind."""
    entries = [line for log in folder.glob("_spark_metadata/[0-9]*") for line in log.read_text().splitlines()[1:]]
    names = {json.loads(entry)["path"].rsplit("/", 1)[1] for entry in entries}
    return [line for name in names for line in (folder / name).read_text().splitlines()]


def test_spark_writes_each_record_once_to_files_and_at_least_once_to_a_topic(tmp_path):
    line, files = java("spark", "SparkCopy", tmp_path, "-Xmx1g", *OPENS), tmp_path / "files"

    def start():
        return Background(tmp_path / "spark.log").spawn([*line, cluster.servers, tmp_path / "checkpoints", files], cwd=tmp_path)

    def in_both_sinks():
        return list(set(committed_lines(files)) & set(cluster.values("out")))

    with ProxiedCluster(tmp_path) as cluster:
        cluster.start_with("in", "out")
        written = run_through_kills(cluster, ACKNOWLEDGEMENTS, start, lambda values: cluster.fill("in", values), in_both_sinks)
        assert differences(committed_lines(files), written) == {}
        # The restored query repeats the batch that was not acknowledged.
        assert list(differences(cluster.values("out"), written)) == ["duplicated"]


def test_debezium_captures_each_row_once(tmp_path):
    """The first rows come from the snapshot, and the others from logical replication."""
    settings = {
        "group.id": "connect", "exactly.once.source.support": "enabled", "plugin.path": needs.installed("applications/debezium"),
        "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
        "session.timeout.ms": 15_000, "scheduled.rebalance.max.delay.ms": 0, "offset.storage.partitions": 1, "status.storage.partitions": 1,
        **{f"{kind}.storage.topic": f"connect-{kind}" for kind in ("config", "offset", "status")},
    }
    connector = {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "exactly.once.support": "required",
        "plugin.name": "pgoutput", "database.hostname": "127.0.0.1", "database.user": "postgres", "database.dbname": "postgres",
        "topic.prefix": "shop", "transforms": "route", "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
        "transforms.route.regex": "shop.public.orders", "transforms.route.replacement": "out",
    }
    workers = []

    def start():
        workers.append(test_connect.Worker("ConnectDistributed", tmp_path / f"worker-{len(workers)}", cluster.servers, settings))
        # The second worker finds the connector in the config topic.
        if len(workers) == 1:
            config = {**connector, "database.port": str(database.port)}
            until(workers[0], lambda: workers[0].ask("/connectors/orders/config", config, "PUT")[0] in (200, 201), "creating the connector")
        return workers[-1]

    def insert(values):
        database.execute(*(f"INSERT INTO orders VALUES ({value})" for value in values))

    def captured(isolation="read_committed"):
        return [str(json.loads(event)["after"]["id"]) for event in cluster.values("out", isolation)]

    with Postgres(tmp_path / "postgres.log") as database, ProxiedCluster(tmp_path) as cluster:
        database.execute("CREATE TABLE orders (id integer PRIMARY KEY)")
        cluster.start_with("out")
        written = run_through_kills(cluster, COMMITS, start, insert, captured)
        assert differences(captured(), written) == {}
        assert "duplicated" in differences(captured("read_uncommitted"), written), "no transaction was aborted"
