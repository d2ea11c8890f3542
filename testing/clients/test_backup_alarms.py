"""No failure of a backup is silent: settings that differ, lost and corrupt objects, and a damaged partition."""
import json
import subprocess

import needs
import pytest
import servers
import tiered
from clusters import LONG_SESSIONS, Cluster, Node
from ours import ours, wait_for
from test_backup_points import BACKUP, await_healthy, await_problem, await_writes, backup, checkpoint, configure, head
from watched import create, produce, series

pytestmark = pytest.mark.ours

ENABLE, PASSWORD = "remote.log.backup.enable", "remote.log.backup.password"
AUDIT = {"remote.log.audit.interval.ms": 1000}


def await_point(bucket):
    taken_ms = head(bucket)["taken_ms"]
    wait_for(lambda: head(bucket)["taken_ms"] > taken_ms)


def test_a_node_without_the_setting_continues_the_backup(directory_bucket, tmp_path):
    with tiered.single_node(directory_bucket, BACKUP, data=tmp_path / "data") as broker:
        await_healthy(broker.address)
    with tiered.single_node(directory_bucket, {key: it for key, it in BACKUP.items() if key != ENABLE}, data=tmp_path / "data") as broker:
        await_point(directory_bucket)
        configure(broker.address, f"{ENABLE}=false")
        wait_for(lambda: backup(broker.address) is None)


def test_only_the_old_password_changes_the_key(directory_bucket, tmp_path):
    def node(settings):
        return tiered.single_node(directory_bucket, BACKUP | settings, data=tmp_path / "data")

    with node({}) as broker:
        await_healthy(broker.address)
    snapshot = head(directory_bucket)["snapshot"]
    with node({PASSWORD: "another"}) as broker:
        await_problem(broker.address, "does not decrypt the backup")
        await_writes(directory_bucket, 3)
        assert head(directory_bucket)["snapshot"] == snapshot
    with node({PASSWORD: "another", "remote.log.backup.old.password": BACKUP[PASSWORD]}):
        wait_for(lambda: head(directory_bucket)["snapshot"] != snapshot)
    with node({PASSWORD: "another"}):
        await_point(directory_bucket)


@pytest.mark.full
def test_a_standby_with_other_settings_fails_the_status(directory_bucket, tmp_path):
    nodes = [Node(tmp_path, 1), Node(tmp_path, 2), Node(tmp_path, 3, "controller")]
    with Cluster(nodes, LONG_SESSIONS | directory_bucket.settings | BACKUP | {"inter.broker.listener.name": "PLAINTEXT"}) as cluster:
        cluster.start().await_voters()
        await_healthy(cluster[1].address)
        for settings, problem in [({ENABLE: "false"}, f"{ENABLE} is false on the nodes [3]"), ({PASSWORD: "mistyped"}, "controller 3 does not decrypt")]:
            cluster[3].stop()
            cluster[3].configure(cluster.settings | settings)
            cluster[3].start().ready()
            await_problem(cluster[1].address, problem)
            wait_for(lambda: all(series(node.get("/metrics").text, "ringlog_backup_failing") == [1] for node in nodes))
        assert not any(b"mistyped" in file.read_bytes() for file in cluster[1].data.glob("__cluster_metadata-0/*"))

        cluster[3].stop()
        cluster[3].configure(cluster.settings)
        cluster[3].start().ready()
        await_healthy(cluster[1].address)


def test_lost_objects_of_the_restore_point_are_uploaded_again(directory_bucket):
    with tiered.single_node(directory_bucket, BACKUP) as broker:
        await_healthy(broker.address)
        for kind, damage in [("snapshot", lambda it: it.unlink()), ("checkpoint", lambda it: it.write_bytes(b"other"))]:
            key = head(directory_bucket)[kind]
            damage(directory_bucket.path / key)
            wait_for(lambda key=key: key in broker.said())
            wait_for(lambda key=key, kind=kind: head(directory_bucket)[kind] != key)
            await_healthy(broker.address)


def test_the_audit_reports_tiered_history_until_it_is_back(directory_bucket):
    with tiered.single_node(directory_bucket, AUDIT) as broker:
        tiered.fill(broker, "orders")
        missing, corrupt = (directory_bucket.path / key for key in sorted(directory_bucket.keys(r"/orders-.*\.extent$")))
        contents = {path: path.read_bytes() for path in (missing, corrupt)}
        missing.unlink()
        corrupt.write_bytes(contents[corrupt].replace(b"000000015.", b"000000051.", 1))
        wait_for(lambda: tiered.metric(broker, "damaged_objects") == 2)
        assert missing.name in ours("cluster", "status", "-b", broker.address, code=1).out.decode()

        for path, data in contents.items():
            path.write_bytes(data)
        wait_for(lambda: tiered.metric(broker, "damaged_objects") == 0)
        ours("cluster", "status", "-b", broker.address)


def test_the_audit_uploads_again_what_the_leader_still_has(directory_bucket):
    with tiered.single_node(directory_bucket, AUDIT) as broker:
        tiered.create(broker.address, "orders", {"local.retention.bytes": "-2"})
        tiered.write(broker.client, "orders", range(35))
        wait_for(lambda: tiered.offset(broker.address, "orders", tiered.LATEST_TIERED) == 29)
        [key] = directory_bucket.keys(rf"/orders-.*/{10:020}-.*\.extent$")
        (directory_bucket.path / key).unlink()
        wait_for(lambda: key in broker.said())
        wait_for(lambda: sorted(tiered.extents(directory_bucket, "orders")) == [0, 10, 20] and tiered.metric(broker, "damaged_objects") == 0)

        ours("configs", "set", "topic", "orders", "local.retention.bytes=1", "-b", broker.address)
        tiered.await_offload(broker.address, "orders", 30)
        assert tiered.read(broker.client, "orders", 35) == list(range(35))


def test_a_damaged_partition_does_not_stop_the_others_restore_points(directory_bucket, tmp_path):
    data = tmp_path / "data"
    with tiered.single_node(directory_bucket, data=data) as broker:
        create(broker.address, ["damaged", "intact"])
        for value in (b"first", b"rotten", b"third"):
            produce(broker.address, "damaged", [value])
        produce(broker.address, "intact", [b"a"] * 7)
        assert broker.terminate(60) in (0, 143)
    [segment] = data.glob("damaged-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"rotten", b"ROTTEN"))

    with tiered.single_node(directory_bucket, BACKUP, data=data) as broker:
        await_problem(broker.address, "lacks the newer records of damaged-0")
        produce(broker.address, "intact", [b"b"])
        wait_for(lambda: (8, 8, 8) in checkpoint(directory_bucket)[0].values())


def test_alerts_fire_for_lasting_damage_and_for_a_backup_that_has_vanished(tmp_path):
    inputs = [{"series": f'{name}{{job="{job}"}}', "values": values} for name, job, values in [
        ("ringlog_remote_damaged_objects", "healed", "0x25 1 1 0x3"), ("ringlog_remote_damaged_objects", "lost", "0x5 2x25"),
        ("ringlog_backup_failing", "running", "0x30"), ("ringlog_backup_failing", "ended", "0x10 stale")]]
    query = {"expr": 'count by (alertname, job) (ALERTS{alertstate="firing"})', "eval_time": "30m",
             "exp_samples": [{"labels": '{alertname="RinglogBucketDamaged", job="lost"}', "value": 1},
                             {"labels": '{alertname="RinglogBackupEnded", job="ended"}', "value": 1}]}
    rules, file = servers.ROOT / "packaging" / "monitoring" / "alerts.yml", tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(rules)], "tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}]}))
    subprocess.run([needs.installed("prometheus/usr/bin") / "promtool", "test", "rules", file], check=True)
