"""Nodes that `ringlog migrate` turns from Kafka into Ringlog and back, the clients that run meanwhile, and a Kafka with ZooKeeper."""
import contextlib
import json
import os
import pathlib
import shlex
import signal
import subprocess

import needs
import servers
from clusters import KafkaNode
from ours import Running, command, ours, wait_for
from processes import Background

SMALL = {"num.network.threads": 1, "num.io.threads": 2, "background.threads": 2, "log.cleaner.dedupe.buffer.size": 4 << 20,
         "transaction.state.log.num.partitions": 3}


class Site(KafkaNode):
    """A file and its data folders. What runs on them is not always a child of this process, and is known by the file in its command line.
    `LOG_DIR` has to name `folder`."""

    def __init__(self, folder, node_id, roles="broker,controller", release="4.3.1"):
        super().__init__(folder, node_id, roles)
        self.release = release
        self.own_log = folder / f"ringlog-{node_id}.log"
        self.overrides = []

    def line(self):
        return [*super().line(), *self.overrides]

    def pids(self):
        def line(process):
            with contextlib.suppress(OSError):
                return (process / "cmdline").read_bytes().split(b"\0")
            return []
        return [int(it.name) for it in pathlib.Path("/proc").glob("[0-9]*") if bytes(self.file) in line(it)]

    @property
    def runs(self):
        return bool(self.pids())

    def start(self):
        super().start()
        wait_for(self.pids)
        return self

    def kill(self):
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        super().kill()
        wait_for(lambda: not self.runs)

    def words(self, verb, *options):
        """Of `ringlog migrate`, for `step`, `undo` or `check`."""
        kafka = ["--start", f"{shlex.join(self.line())} >> {self.log} 2>&1 &"] if verb == "undo" else []
        return ["migrate", verb, self.file, "--timeout", 240, *kafka, *options]

    def migrate(self, verb, *options, code=0):
        ran = ours(*self.words(verb, *options), timeout=600, code=code)
        return ran.out.decode() + ran.err

    def killed_at(self, text, verb, with_all=False):
        """Kills the command once it has said `text`; `with_all` also what it has started, as a power cut would."""
        kill_at(text, self.words(verb))
        if with_all:
            self.kill()

    def complaints(self):
        own = self.own_log.read_text().splitlines() if self.own_log.exists() else []
        return super().complaints() + [line for line in own if " ERROR " in line or "panicked" in line]


def kill_at(text, words):
    """Kills a command once it has said `text`."""
    with Running(command(*words)) as running:
        wait_for(lambda: any(text in line for line in running.lines) or running.process.poll() is not None, seconds=240, every=0.005)
        assert any(text in line for line in running.lines), running.errors


def status(node):
    return json.loads(ours("migrate", "status", node.file, "-o", "json").out)


def plan(node):
    """The plan of a cluster that nothing blocks."""
    return ours("migrate", "plan", node.file).out.decode()


class Walker:
    """java/Walker.java. Leaving the `with` checks that its clients have read everything once, and noticed nothing."""

    def __init__(self, cluster, folder):
        for topic in ("plain", "ledger"):
            cluster.create(topic, 3)
        with open(folder / "walker.log", "wb") as log:
            self.process = subprocess.Popen(self.line(cluster, folder), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    def line(self, cluster, folder):
        return servers.java_program("Walker", cluster.client["bootstrap.servers"])

    def told(self):
        gap_ms, noticed = self.process.stdout.readline().strip().split(" ", 1)
        assert noticed == "[]", noticed
        return int(gap_ms)

    def goes_on(self):
        """Waits until all clients have gone on; the longest gap of the producer since the last call, in milliseconds."""
        print(file=self.process.stdin, flush=True)
        return self.told()

    def __enter__(self):
        try:
            self.goes_on()
        except BaseException:
            self.process.kill()
            raise
        return self

    def __exit__(self, failure, *_):
        try:
            self.process.stdin.close()
            if not failure:
                self.told()
        finally:
            self.process.kill()
            self.process.wait()


class GroupWalker(Walker):
    """java/GroupWalker.java, with the clients of the cluster's Kafka release: also a share group and a streams group."""

    def __init__(self, cluster, folder):
        ours("kafka-configs", "--bootstrap-server", cluster.nodes[0].address, "--alter", "--entity-type", "groups", "--entity-name", "share",
             "--add-config", "share.auto.offset.reset=earliest,share.record.lock.duration.ms=15000")
        cluster.create("plain-counted", 3)
        super().__init__(cluster, folder)

    def line(self, cluster, folder):
        return servers.java_program("GroupWalker", cluster.client["bootstrap.servers"], folder / "state", uses=["Walker"],
                                    jars=[f"{servers.ECOSYSTEM_LIBS}/*"], release=cluster.nodes[0].release)


class WithZooKeeper(servers.Broker):
    """One broker of Kafka 3.9 and its ZooKeeper; `RINGLOG_OLD_KAFKA` names a folder with the jars of another version."""

    def __init__(self, folder, settings=None):
        super().__init__(folder / "kafka.log")
        self.port, keeper = servers.free_port(), servers.free_port()
        self.file, self.data = folder / "kafka.properties", folder / "kafka"
        jars = os.environ.get("RINGLOG_OLD_KAFKA") or needs.installed("legacy/kafka-3")
        self.java = [*servers.jvm(), "-Dzookeeper.admin.enableServer=false", "-cp", f"{jars}/*"]
        servers.write_properties(folder / "zoo.cfg", {"dataDir": folder / "zookeeper", "clientPort": keeper, "clientPortAddress": "127.0.0.1"})
        servers.write_properties(self.file, {
            "broker.id": 1, "listeners": f"PLAINTEXT://{self.address}", "log.dirs": self.data, "zookeeper.connect": f"127.0.0.1:{keeper}",
            "offsets.topic.replication.factor": 1, "offsets.topic.num.partitions": 1, "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1, "group.initial.rebalance.delay.ms": 0, **SMALL, **(settings or {})})
        self.keeper = Background(self.log).spawn([*self.java, "org.apache.zookeeper.server.ZooKeeperServerMain", folder / "zoo.cfg"])

    def start(self):
        self.spawn([*self.java, "kafka.Kafka", self.file])
        servers.wait_for_port(self.port, self.process, 90)
        wait_for(lambda: ours("topics", "list", "-b", self.address, code=None).code == 0, seconds=60)
        return self

    def stop(self):
        self.kill()
        self.keeper.kill()
