"""Apache Iceberg's Connect sink, unmodified and configured as in the manual, through `kill -9` of brokers.

Each task writes Parquet files. In one transaction, it then announces them on a control topic and commits its consumer offsets. One
task reads that topic and adds the files to the table. So rows are lost or duplicated unless that transaction is atomic.
"""
import contextlib
import itertools
import json
import pathlib
import shlex
import sqlite3
from collections.abc import Callable

import needs
import pytest
import servers
from clusters import Node
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from failovers import COMMITS, OFFSET_ACKNOWLEDGEMENTS, TIMEOUT_S, ProxiedCluster, differences, until
from ours import ours
from registries import LISTENER
from test_connect import Worker
from test_manual import Page, properties

pytestmark = [pytest.mark.application, pytest.mark.full, pytest.mark.ours]

RECORDS, TRANSACTION_RECORDS, PARTITIONS = 100_000, 1_000, 6
#: What precedes Confluent's package names in pom-avro-converter.xml's jar.
RELOCATION = "org.apache.pulsar.kafka.shade."
AVRO_FIELDS = {"id": {"type": "long"}, "item": {"type": "string"}, "coupon": {"type": ["null", "string"], "default": None}}


class RegistryCluster(ProxiedCluster):
    """Each node also serves the schema registry."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.registries: list[str] = []
        super().__init__(folder)

    def add(self, node: Node, settings: dict | None = None) -> Node:
        address = f"127.0.0.1:{servers.free_port()}"
        self.registries.append(f"http://{address}")
        return super().add(node, {LISTENER: address, **(settings or {})})


class Orders:
    """Writes a topic in transactions, and aborts every sixth. The second half of the records has one more field."""

    def __init__(self, cluster: RegistryCluster, topic: str, encoding: str) -> None:
        self.cluster, self.topic, self.encoding = cluster, topic, encoding
        self.committed: list[dict] = []
        self.aborted_count = 0

    def write_quarter(self) -> None:
        start = len(self.committed)
        new_field = {"coupon": "spring"} if start >= RECORDS // 2 else {}
        rows = [{"id": n, "item": f"item {n}", **new_field} for n in range(start, start + RECORDS // 4)]
        encode = self.encoder(list(rows[0]))
        producer = Producer({**self.cluster.client, "transactional.id": "orders"})
        producer.init_transactions(TIMEOUT_S)

        def send(batch: list[dict]) -> None:
            producer.begin_transaction()
            for row in batch:
                producer.produce(self.topic, encode(row), partition=row["id"] % PARTITIONS)
            # An abort would discard the records that are still queued.
            assert producer.flush(TIMEOUT_S) == 0

        for number, batch in enumerate(itertools.batched(rows, TRANSACTION_RECORDS, strict=True)):
            if number % 5 == 0:
                send([{**row, "item": "aborted"} for row in batch])
                producer.abort_transaction(TIMEOUT_S)
                self.aborted_count += len(batch)
            send(batch)
            producer.commit_transaction(TIMEOUT_S)
        self.committed += rows

    def encoder(self, fields: list[str]) -> Callable[[dict], bytes]:
        if self.encoding == "json":
            return lambda row: json.dumps(row).encode()
        schema = {"type": "record", "name": "Order", "fields": [{"name": name, **AVRO_FIELDS[name]} for name in fields]}
        serializer = AvroSerializer(SchemaRegistryClient({"url": self.cluster.registries[0]}), json.dumps(schema))
        return lambda row: serializer(row, SerializationContext(self.topic, MessageField.VALUE))


def recipe(cluster: RegistryCluster, encoding: str, warehouse: pathlib.Path) -> tuple[list[str], dict[str, str]]:
    """The manual's arguments for `ringlog` and its connector, with this test's directory and addresses, and more frequent commits."""
    page = Page("compatibility.md", ["Iceberg tables"])
    command, with_json, for_avro = page.take("topics create"), page.take("IcebergSinkConnector"), page.take("AvroConverter")
    assert not page.unused

    text = with_json.replace("/var/lib/iceberg", str(warehouse))
    if encoding == "avro":
        text += for_avro.replace("io.confluent", f"{RELOCATION}io.confluent").replace("http://127.0.0.1:8081", ",".join(cluster.registries))
    return shlex.split(command)[1:], {**properties(text), "iceberg.control.commit.interval-ms": "3000"}


class Sink:
    """Starts a cluster with the recipe's topics, runs its connector, and reads its table."""

    def __init__(self, cluster: RegistryCluster, encoding: str, folder: pathlib.Path) -> None:
        self.cluster, self.folder, self.starts = cluster, folder, itertools.count()
        self.python = needs.installed("applications/pyiceberg/bin") / "python"
        self.settings = {"plugin.path": needs.installed("applications/iceberg"), "offset.storage.file.filename": folder / "offsets"}
        # The converter has no service manifest, so finding it in `plugin.path` would take a slow scan.
        self.jars = [needs.installed("applications/avro-converter") / "*"] if encoding == "avro" else []

        create_control_topic, self.connector = recipe(cluster, encoding, folder / "warehouse")
        self.catalog = self.connector["iceberg.catalog.uri"].removeprefix("jdbc:sqlite:")
        self.orders = Orders(cluster, self.connector["topics"], encoding)
        (folder / "warehouse").mkdir()
        cluster.start_with()
        cluster.create(self.orders.topic, PARTITIONS)
        ours(*create_control_topic, "-b", cluster[1].address)

    def start(self) -> Worker:
        folder = self.folder / f"worker-{next(self.starts)}"
        return Worker("ConnectStandalone", folder, self.cluster.servers, self.settings, self.connector, jars=self.jars)

    def open_catalog(self) -> contextlib.closing[sqlite3.Connection]:
        return contextlib.closing(sqlite3.connect(self.catalog, timeout=TIMEOUT_S))

    def row_count(self) -> int:
        """From the snapshots' summaries, which are cheap enough to poll."""
        with self.open_catalog() as catalog:
            if not catalog.execute("SELECT 1 FROM sqlite_schema WHERE name = 'iceberg_tables'").fetchall():
                return 0
            locations = catalog.execute("SELECT metadata_location FROM iceberg_tables").fetchall()
        files = [json.loads(pathlib.Path(location.removeprefix("file:")).read_text()) for [location] in locations]
        return max((int(snapshot["summary"]["total-records"]) for file in files for snapshot in file["snapshots"]), default=0)

    def await_rows(self, worker: Worker, when: str) -> None:
        def is_complete() -> bool:
            _, status = worker.ask(f"/connectors/{self.connector['name']}/status")
            assert "FAILED" not in str(status), status
            return self.row_count() >= len(self.orders.committed)

        until(worker, is_complete, f"a complete table {when}")

    def wrong_rows(self) -> dict[str, tuple[int, list[str]]]:
        """How the table that pyiceberg reads differs from the committed records: a count and examples of each kind."""
        script = pathlib.Path(__file__).with_name("read_iceberg.py")
        rows = json.loads(servers.run([self.python, "-I", script, self.catalog, self.connector["iceberg.tables"]], timeout=TIMEOUT_S).stdout)
        # Rows from before a new field have null in its column.
        nulls = dict.fromkeys(self.orders.committed[-1])
        found = [json.dumps(row, sort_keys=True) for row in rows]
        expected = [json.dumps(nulls | row, sort_keys=True) for row in self.orders.committed]
        return {kind: (len(wrong), wrong[:3]) for kind, wrong in differences(found, expected).items()}


@pytest.mark.parametrize("encoding", ["json", "avro"])
def test_each_committed_record_is_one_row_after_two_broker_kills(encoding, tmp_path):
    def recover(node):
        sink.await_rows(worker, f"without node {node.id}")
        node.start().ready()
        for topic in (orders.topic, "control-iceberg", "__consumer_offsets", "__transaction_state"):
            cluster.await_isr(topic, 3)

    with RegistryCluster(tmp_path) as cluster:
        sink = Sink(cluster, encoding, tmp_path)
        orders = sink.orders
        orders.write_quarter()
        with sink.start() as worker:
            sink.await_rows(worker, "before any kill")

            # The group coordinator dies with the offsets of a task's open transaction.
            with cluster.losing(OFFSET_ACKNOWLEDGEMENTS) as affected_node:
                orders.write_quarter()
                node = until(worker, affected_node, "a lost offset commit")
                node.kill()
            recover(node)

            # The transaction coordinator dies before a task can commit. Waiting for offsets first skips the transactions without files.
            with cluster.losing(OFFSET_ACKNOWLEDGEMENTS) as affected_node:
                orders.write_quarter()
                until(worker, affected_node, "a lost offset commit")
                with cluster.losing(COMMITS) as affected_node:
                    node = until(worker, affected_node, "a lost commit")
                    node.kill()
            recover(node)

            # Duplicates from the recovery would precede these records.
            orders.write_quarter()
            sink.await_rows(worker, "at the end")

        assert sink.wrong_rows() == {}
        stored = cluster.read(orders.topic, **{"isolation.level": "read_uncommitted"})
        assert sum(map(len, stored.values())) == RECORDS + orders.aborted_count > RECORDS


def test_no_row_is_lost_if_the_worker_dies_before_the_first_snapshot(tmp_path):
    """The reason for the recipe's `iceberg.kafka.auto.offset.reset`. By default, the next worker starts at the end of the control
    topic, and skips the files whose offsets are already committed."""
    def has_committed_offsets():
        with Consumer({**cluster.client, "group.id": f"connect-{sink.connector['name']}"}) as consumer:
            partitions = [TopicPartition(sink.orders.topic, index) for index in range(PARTITIONS)]
            return any(it.offset > 0 for it in consumer.committed(partitions, TIMEOUT_S))

    with RegistryCluster(tmp_path) as cluster:
        sink = Sink(cluster, "json", tmp_path)
        # The second worker waits until the sessions of the first have expired.
        sink.connector |= {"tasks.max": 1, "consumer.override.session.timeout.ms": 15_000, "iceberg.kafka.session.timeout.ms": 15_000}
        sink.orders.write_quarter()
        with contextlib.ExitStack() as stack:
            catalog = stack.enter_context(sink.open_catalog())
            with cluster.losing(OFFSET_ACKNOWLEDGEMENTS) as affected_node:
                worker = stack.enter_context(sink.start())
                until(worker, affected_node, "a lost offset commit")
                # This lock lets the task read the table, but nothing can add a snapshot.
                catalog.execute("BEGIN IMMEDIATE")
            until(worker, has_committed_offsets, "the task's commit")
            worker.kill()
        assert sink.row_count() == 0

        sink.orders.write_quarter()
        with sink.start() as worker:
            sink.await_rows(worker, "after the worker's restart")
        assert sink.wrong_rows() == {}
