"""What `deployments.py` stores from release 0.4 on: logs that have lost records by design, schemas, and a bucket with a tiered topic and a backup."""
import base64
import pathlib
import re
import time
from typing import TYPE_CHECKING

import servers
import tiered
from buckets import Directory
from ours import ours, wait_for
from registries import LISTENER, SCHEMAS, Api, record

if TYPE_CHECKING:
    from deployments import Deployed

FOREVER_MS = 10**15
SETTINGS = {
    **tiered.SHORT_INTERVALS, "log.cleaner.backoff.ms": 200,
    "remote.log.backup.enable": "true", "remote.log.backup.password": "backup-password", "remote.log.backup.interval.ms": 500,
    # Nothing may expire, and a restore must accept the records even if the clock is behind the writer's.
    "remote.log.backup.deleted.retention.ms": FOREVER_MS, "log.cleaner.delete.retention.ms": FOREVER_MS,
    "log.message.timestamp.after.max.ms": FOREVER_MS,
}
TIERED_RECORDS, OFFLOADED_RECORDS = 25, 20
#: The registry requires a login where the brokers have users. This one is a super user.
USER, PASSWORD = "registrar", "registrar-password"


def settings(home: pathlib.Path) -> dict:
    """For one node, since each has its own registry port. The archives of earlier releases have no bucket, and get none of these."""
    if not (home / "bucket").exists():
        return {}
    return {**SETTINGS, **Directory(home / "bucket").settings, LISTENER: f"127.0.0.1:{servers.free_port()}"}


def populate(cluster: Deployed) -> None:
    factor = len(cluster.nodes)
    cluster.run("kafka-configs", "--alter", "--user", USER, "--add-config", f"SCRAM-SHA-256=[password={PASSWORD}]")

    # Each command's records get a segment of their own. The last has a new key, so a later compaction finds nothing to remove.
    cluster.create("compacted", 1, factor, config={"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"})
    for lines in ["a:1\nb:1\nc:1\n", "a:2\nd:1\n", "b:-\nd:2\n", "e:1\n"]:
        cluster.run("produce", "compacted", "-K", ":", "--null", "-", stdin=lines.encode())
    wait_for(lambda: [it["key"] for it in cluster.records("compacted")] == list("cabde"), what="compaction")

    # One partition starts in the middle of a batch, and the other is empty.
    cluster.create("trimmed", 2, factor)
    for partition in range(2):
        assert cluster.write("trimmed", [b"trimmed %d" % n for n in range(10)], partition, **{"linger.ms": 100}) == []
    cluster.run("delete-records", "trimmed:0:4", "trimmed:1:end")

    cluster.create("recreated", 2, factor)
    assert cluster.write("recreated", [b"old %d" % n for n in range(10)]) == []
    cluster.run("topics", "delete", "recreated")
    wait_for(lambda: not any(node.knows("recreated") for node in cluster.nodes))
    cluster.create("recreated", 1, factor)
    assert cluster.write("recreated", [b"new %d" % n for n in range(3)]) == []

    api = registry(cluster)
    for kind, (name, customer, order) in SCHEMAS.items():
        api.register(name, customer, schemaType=kind)
        api.register(f"{kind}-value", order, schemaType=kind, references=[{"name": name, "subject": name, "version": 1}])
    api.ok("PUT", "/config/changed", {"compatibility": "NONE"})
    for kind in ["int", "string"]:
        api.register("changed", record("Changed", field=kind))
    api.ok("DELETE", "/subjects/changed/versions/1")

    cluster.create("tiered", 1, factor, config=tiered.TIERED)
    tiered.write(cluster.client, "tiered", range(TIERED_RECORDS))
    wait_for(lambda: is_offloaded(cluster), what="the offload")


def state(cluster: Deployed) -> dict:
    """What a restore brings back too."""
    api = registry(cluster)
    return {
        # A backup may still have the records that compaction has removed.
        "newest records of compacted": {it["key"]: it for it in cluster.records("compacted")},
        **{f"records of {topic}": cluster.records(topic) for topic in ["trimmed", "recreated"]},
        "ends of trimmed": [cluster.end("trimmed", partition, "read_uncommitted") for partition in range(2)],
        "numbers of tiered": tiered.read(cluster.client, "tiered", TIERED_RECORDS),
        **{f"registry {path}": api.get(path) for path in ["/schemas", "/subjects/changed/versions?deleted=true", "/config/changed"]},
    }


def is_offloaded(cluster: Deployed) -> bool:
    """Whether the first records of "tiered" are on no node's disk."""
    return all(tiered.segments(node.data, "tiered") == [OFFLOADED_RECORDS] for node in cluster.nodes)


def resume(cluster: Deployed) -> None:
    """Compacted records have not come back, no schema id is reused, and uploads continue the stored manifest."""
    assert [it["key"] for it in cluster.records("compacted")] == list("cabde")
    register_new_schema(cluster)

    end = TIERED_RECORDS + tiered.SEGMENT_RECORDS
    tiered.write(cluster.client, "tiered", range(TIERED_RECORDS, end))
    tiered.await_offload(cluster.leader("tiered").address, "tiered", OFFLOADED_RECORDS + 1)
    assert tiered.read(cluster.client, "tiered", end) == list(range(end))


def register_new_schema(cluster: Deployed) -> None:
    api = registry(cluster)
    highest = max(it["id"] for it in api.get("/schemas"))
    assert api.register("new", record("New", field="long")) > highest


def await_backup(cluster: Deployed) -> None:
    """Waits for a restore point that was begun after this call."""
    now = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())

    def is_newer() -> bool:
        rehearsal = ours("restore", cluster[1].file, "--from", cluster.name, "--dry-run", code=None)
        point = re.search(r"complete up to (\S{19})", rehearsal.out.decode())
        return point is not None and point[1] > now

    wait_for(is_newer, every=0.5, what="a restore point")


def registry(cluster: Deployed) -> Api:
    [address] = re.findall(rf"(?m)^{LISTENER}=(.*)", cluster[1].file.read_text())
    return Api(f"http://{address}", authorization="Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode())
