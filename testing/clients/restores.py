"""Clusters with a backup, and `ringlog restore` for their bucket."""
import contextlib
import itertools
import pathlib
import re
import shutil
import sys
import time
from collections.abc import Iterator

import registries
import servers
import tiered
from clusters import LONG_TIMEOUTS, QUIET, Cluster, Node
from ours import ours, wait_for
from processes import Background
from traffic import read_topic
from watched import Watched

BACKUP = {"remote.log.backup.enable": "true", "remote.log.backup.password": "correct horse", "remote.log.backup.interval.ms": 400}
SMALL = {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2, "share.coordinator.state.topic.num.partitions": 1}
CLUSTER_IDS = (f"Ringlog_restore_test{letter}A" for letter in itertools.cycle("abcdefghijklmnopqrstuvwxyz"))


def backup_settings(bucket: tiered.Bucket) -> dict:
    return BACKUP | SMALL | tiered.SHORT_INTERVALS | bucket.settings


class Restore:
    """Runs the command with the bucket's settings, and returns all that it has printed."""

    def __init__(self, folder: pathlib.Path, settings: dict) -> None:
        self.file = folder / "bucket.properties"
        servers.write_properties(self.file, settings)

    def __call__(self, *options: object, code: int | None = 0) -> str:
        done = ours("restore", self.file, *options, timeout=180, code=code)
        return done.out.decode() + done.err


@contextlib.contextmanager
def nodes(folder: pathlib.Path, settings: dict, size: int = 1, has_registry: bool = False) -> Iterator[Cluster]:
    """A new cluster with an id of its own. Leaving the `with` kills it, and wipes its disks."""
    factors = {f"{topic}.replication.factor": size for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")}
    factors |= {"transaction.state.log.min.isr": 1, "share.coordinator.state.topic.min.isr": 1}
    with Cluster([Node(folder, node_id) for node_id in range(1, size + 1)], LONG_TIMEOUTS | factors | settings) as cluster:
        cluster.id, cluster.address = next(CLUSTER_IDS), cluster[1].address
        cluster[1].format(cluster_id=cluster.id)
        yield (registries.with_registries(cluster) if has_registry else cluster).start()
    for node in cluster.nodes:
        shutil.rmtree(node.data)


def await_backup(restore: Restore, *options: str) -> None:
    """Waits for a restore point that was begun after this call."""
    now = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())

    def is_newer() -> bool:
        point = re.search(r"complete up to (\S{19})", restore("--dry-run", *options, code=None))
        return point is not None and point[1] > now
    wait_for(is_newer, seconds=120, every=0.5)


def client(node: Watched) -> dict:
    return {"bootstrap.servers": node.address, **QUIET}


def records(node: Watched, topic: str, partitions: int = 1) -> list[tuple]:
    return [(it.partition(), it.offset(), it.key(), it.value()) for it in read_topic(client(node), topic, partitions)]


def program(folder: pathlib.Path, cluster: Cluster, name: str) -> Background:
    line = [sys.executable, servers.HERE / "exactly_once_job.py", cluster.client["bootstrap.servers"], name]
    return Background(folder / f"{name}.log").spawn(line)
