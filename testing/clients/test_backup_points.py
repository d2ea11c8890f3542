"""The restore points of a backup: what they contain, who may write them, and what an operator sees when they stop."""
import io
import json
import re
import struct
import subprocess

import needs
import pytest
import secured
import servers
import tiered
from clusters import CLUSTER_ID, LONG_SESSIONS, Cluster, Node
from confluent_kafka import Producer
from ours import ours, wait_for
from watched import commit, create, produce, series

pytestmark = pytest.mark.ours

PASSWORD = {"remote.log.backup.password": "correct horse", "remote.log.backup.interval.ms": 400}
BACKUP = PASSWORD | {"remote.log.backup.enable": "true"}


class Fields(io.BytesIO):
    """The types of kafka/tiering/FORMAT.md, after the magic number and the version."""

    def __init__(self, data):
        super().__init__(data[6:])

    def take(self, layout):
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def string(self):
        return self.read(*self.take("I")).decode()

    def optional(self, read):
        return read() if self.take("?")[0] else None

    def repeated(self, read):
        return [read() for _ in range(*self.take("I"))]


def head_path(bucket):
    [key] = wait_for(lambda: bucket.keys("^backups/.*/head$"))
    return bucket.path / key


def head(bucket):
    fields = Fields(head_path(bucket).read_bytes())
    _, _, epoch, _, _, sequence = fields.take("QiiqQQ")
    fields.optional(lambda: (fields.string(), fields.take("q")))
    point = fields.optional(lambda: (fields.take("q")[0], *((fields.string(), fields.take("QQI"))[0] for _ in range(2))))
    return dict(zip(("taken_ms", "checkpoint", "snapshot"), point or (0, None, None), strict=True), epoch=epoch, sequence=sequence)


def checkpoint(bucket):
    """The high watermark and baseline of each partition, and each group's offsets; both empty if there is no checkpoint."""
    try:
        fields = Fields((bucket.path / (head(bucket)["checkpoint"] or "none")).read_bytes())
    except FileNotFoundError:
        return {}, {}

    def offset():
        _, index, committed, _ = fields.take("16siqi")
        fields.optional(fields.string)
        return index, committed

    partitions = {(topic, index): tuple(offsets) for topic, index, *offsets, _ in fields.repeated(lambda: fields.take("16siqqq?"))}
    groups = fields.repeated(lambda: (fields.string(), fields.take("?"), dict(fields.repeated(offset))))
    return partitions, {name: offsets for name, _, offsets in groups}


def await_writes(bucket, count):
    goal = head(bucket)["sequence"] + count
    wait_for(lambda: head(bucket)["sequence"] >= goal)


def backup(address):
    return json.loads(ours("cluster", "status", "-b", address, "-o", "json", code=None).out or "{}").get("backup")


def await_healthy(address):
    wait_for(lambda: (it := backup(address)) and it["restore_point_age_ms"] is not None and not it["stale"] and not it["problem"], every=0.5)


def await_problem(address, text):
    wait_for(lambda: text in ((backup(address) or {}).get("problem") or ""), every=0.5, what=f"a problem with {text!r}")
    assert text in ours("cluster", "status", "-b", address, code=1).out.decode()


def configure(address, setting, code=0):
    return ours("configs", "set", "broker", "default", setting, "-b", address, code=code)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def test_a_standalone_broker_stores_offsets_and_a_baseline_and_then_only_its_head(directory_bucket):
    bucket = directory_bucket
    settings = BACKUP | bucket.settings | {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}
    with servers.Ringlog(["--shards", "2", *servers.overrides(settings)], transport="tcp") as broker:
        create(broker.address, ["classified"])
        produce(broker.address, "classified", [b"a"] * 40)
        commit(broker.address, "billing", "classified", {0: 30})
        wait_for(lambda: checkpoint(bucket)[1] == {"billing": {0: 30}})

        # An open transaction holds the baseline back, but not the restore point.
        producer = Producer({**broker.client, "transactional.id": "job"})
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce("classified", b"b", partition=0)
        producer.flush(60)
        wait_for(lambda: (41, 40, 41) in checkpoint(bucket)[0].values())
        producer.commit_transaction(60)
        wait_for(lambda: (42, 42, 42) in checkpoint(bucket)[0].values())

        await_writes(bucket, 4)
        before, keys = head(bucket), bucket.keys("checkpoint$|snapshot$")
        await_writes(bucket, 15)
        assert head(bucket)["taken_ms"] > before["taken_ms"] and bucket.keys("checkpoint$|snapshot$") == keys
        assert b"classified" not in (bucket.path / before["snapshot"]).read_bytes()
        assert "the backup's restore point is " in ours("cluster", "status", "-b", broker.address).out.decode()

        # The rounds of its backup do not make it a region's primary, which could not start alone.
        broker.kill_and_restart()
        commit(broker.address, "billing", "classified", {0: 42})
        wait_for(lambda: checkpoint(bucket)[1] == {"billing": {0: 42}})


def test_enabling_needs_a_password_and_disabling_leaves_the_backup(directory_bucket):
    with tiered.single_node(directory_bucket) as broker:
        assert "remote.log.backup.password" in configure(broker.address, "remote.log.backup.enable=true", code=1).err
        assert backup(broker.address) is None and "ringlog_backup_" not in broker.scrape()

    with tiered.single_node(directory_bucket, PASSWORD) as broker:
        configure(broker.address, "remote.log.backup.enable=true")
        await_healthy(broker.address)
        configure(broker.address, "remote.log.backup.enable=false")
        wait_for(lambda: backup(broker.address) is None)
        assert {"checkpoint", "head", "point", "snapshot"} == {re.search("[a-z]+$", key)[0] for key in directory_bucket.keys("^backups/")}
        configure(broker.address, "remote.log.backup.enable=true")
        await_healthy(broker.address)


def test_an_outage_makes_the_restore_point_stale(directory_bucket):
    with tiered.single_node(directory_bucket, BACKUP) as broker:
        await_healthy(broker.address)
        wait_for(lambda: series(broker.scrape(), "ringlog_backup_failing") == [0])
        with directory_bucket.outage():
            await_problem(broker.address, "cannot write the restore point")
            wait_for(lambda: backup(broker.address)["stale"], every=1)
            wait_for(lambda: series(broker.scrape(), "ringlog_backup_restore_point_age_seconds")[0] > 11)
            assert series(broker.scrape(), "ringlog_backup_failing") == [1]
        await_healthy(broker.address)


def test_a_deleted_topic_is_purged_only_after_its_retention(directory_bucket):
    with tiered.single_node(directory_bucket, BACKUP) as broker:
        tiered.create(broker.address, "orders")
        tiered.write(broker.client, "orders", range(2 * tiered.SEGMENT_RECORDS))
        wait_for(lambda: directory_bucket.keys("/orders-.*extent"))
        await_healthy(broker.address)
        ours("topics", "delete", "orders", "-b", broker.address)
        await_writes(directory_bucket, 6)
        assert directory_bucket.keys("/orders-.*extent")

        configure(broker.address, "remote.log.backup.deleted.retention.ms=0")
        wait_for(lambda: not directory_bucket.keys("/orders-.*extent"))


def test_a_wiped_cluster_with_the_same_id_leaves_the_backup_alone(directory_bucket, tmp_path):
    def node_in(folder):
        folder.mkdir()
        return tiered.cluster(folder, directory_bucket, BACKUP | {"min.insync.replicas": 1}, size=1)

    def objects():
        return {key: (directory_bucket.path / key).read_bytes() for key in directory_bucket.keys("^(?!.*/probe-)")}

    with node_in(tmp_path / "old") as cluster:
        cluster.create("orders", 1, 1)
        assert cluster.write("orders", [b"a"] * 3) == []
        wait_for(lambda: (3, 3, 3) in checkpoint(directory_bucket)[0].values())
    before = objects()

    with node_in(tmp_path / "new") as cluster:
        cluster.create("orders", 1, 1)
        assert cluster.write("orders", [b"b"]) == []
        await_problem(cluster[1].address, f"another cluster with the id {CLUSTER_ID}")
        ours("topics", "delete", "orders", "-b", cluster[1].address)
        wait_for(lambda: series(cluster[1].get("/metrics").text, "ringlog_backup_restore_point_age_seconds")[0] > 4)
    assert objects() == before


def test_an_old_cluster_notices_that_its_backup_is_claimed(directory_bucket, tmp_path):
    with tiered.single_node(directory_bucket, BACKUP, data=tmp_path / "data") as broker:
        await_healthy(broker.address)
        broker.kill()
        path = head_path(directory_bucket)
        old, claim_at = path.read_bytes(), 6 + struct.calcsize(">QiiqQQ")
        body = old[:claim_at] + struct.pack(">?I3sq", True, 3, b"new", 1) + old[claim_at + 1:-4]
        path.write_bytes(claimed := body + struct.pack(">I", crc32c(body)))

        broker.start()
        await_problem(broker.address, "cluster new has been restored from this cluster's backup")
        assert path.read_bytes() == claimed


def test_restore_points_continue_after_a_change_of_controller(directory_bucket, tmp_path):
    with tiered.cluster(tmp_path, directory_bucket, BACKUP) as cluster:
        cluster.await_voters()
        cluster.create("orders", 3)
        assert cluster.write("orders", [b"a"] * 9) == []
        commit(cluster[1].address, "billing", "orders", {0: 4})
        wait_for(lambda: checkpoint(directory_bucket)[1] == {"billing": {0: 4}})

        epoch = head(directory_bucket)["epoch"]
        cluster.active_controller().kill()
        survivor = next(node for node in cluster.nodes if node.runs)
        assert cluster.write("orders", [b"b"] * 8) == []
        wait_for(lambda: (17, 17, 17) in checkpoint(directory_bucket)[0].values())
        assert head(directory_bucket)["epoch"] > epoch and checkpoint(directory_bucket)[1] == {"billing": {0: 4}}
        await_healthy(survivor.address)


def test_an_isolated_controller_reads_its_brokers_over_tls_and_sasl(directory_bucket, tmp_path):
    login = secured.jaas("PLAIN", 'username="node" password="s3cret" user_node="s3cret"')
    security = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL", "inter.broker.listener.name": "INTERNAL",
        "ssl.keystore.location": secured.issue(tmp_path, "node", "/CN=node"), "ssl.truststore.location": tmp_path / "ca.pem",
        "sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.inter.broker.protocol": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
        **{f"listener.name.{name}.plain.sasl.jaas.config": login for name in ("internal", "controller")},
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:node;User:ANONYMOUS",
        "min.insync.replicas": 1, "offsets.topic.replication.factor": 1, "inter.broker.transport": "tcp",
    }
    with Cluster([Node(tmp_path, 8, "controller")], LONG_SESSIONS | directory_bucket.settings | security | BACKUP) as cluster:
        broker = Node(tmp_path, 2, "broker")
        listeners = f"PLAINTEXT://{broker.address},INTERNAL://127.0.0.1:{servers.free_port()}"
        cluster.add(broker, {"listeners": listeners, "remote.log.backup.password": ""})
        cluster.start().create("orders", 1, 1)
        assert cluster.write("orders", [b"a"] * 9) == []
        commit(broker.address, "billing", "orders", {0: 4})
        wait_for(lambda: checkpoint(directory_bucket)[1] == {"billing": {0: 4}})
        await_healthy(broker.address)
        assert "WARN backup" not in cluster[8].said()


def test_the_alert_needs_a_lasting_failure(tmp_path):
    values = {"healthy": "0x20", "brief": "0x17 1 1 1", "failing": "0x10 1x9"}
    inputs = [{"series": f'ringlog_backup_failing{{job="{job}"}}', "values": it} for job, it in values.items()]
    query = {"expr": 'count by (job) (ALERTS{alertname="RinglogBackupFailing", alertstate="firing"})', "eval_time": "20m",
             "exp_samples": [{"labels": '{job="failing"}', "value": 1}]}
    rules, file = servers.ROOT / "packaging" / "monitoring" / "alerts.yml", tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(rules)], "tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}]}))
    subprocess.run([needs.installed("prometheus/usr/bin") / "promtool", "test", "rules", file], check=True)
