"""Ringlog and Kafka as clusters of combined nodes, from the same properties. Kafka has the threads and buffers that `bench compare` gives it."""
import contextlib
import os
import pathlib
from collections.abc import Iterator, Mapping, Sequence

import rig

# isort: split
import clusters
import needs
import raw
import servers

#: The options and heap of Kafka's start script. Compiler threads never end, so that their CPU time can be read.
KAFKA_JVM = ["-server", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
             "-XX:+ExplicitGCInvokesConcurrent", "-XX:-UseDynamicNumberOfCompilerThreads"]
#: For tools and clients, which must start quickly and leave the CPU to the brokers.
SMALL_JVM = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]


def java(home: pathlib.Path, options: Sequence[str], *args: object) -> list[str]:
    """A command line with Kafka's jars. Codecs unpack their native libraries into `home`, because a killed JVM leaves them behind."""
    jars = [f"{needs.installed('kafka/libs')}/*", *map(str, servers.ECOSYSTEM_LIBS.glob("slf4j-simple*"))]
    # The logger is only there for the line that says that a node has started.
    logging = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info"]
    return ["java", *options, *logging, "-XX:-UsePerfData", f"-Djava.io.tmpdir={home}", "-cp", ":".join(jars), *map(str, args)]


class Ringlog(clusters.Node):
    """One shard on the given CPUs."""

    def __init__(self, home: pathlib.Path, node_id: int, cpus: Sequence[int], io: str) -> None:
        super().__init__(home, node_id)
        self.cpus, self.io = cpus, io

    def configure(self, settings: Mapping[str, object]) -> None:
        super().configure({"admin.listener": "", **settings})

    def line(self) -> list[str]:
        return [*pinned(self.cpus), str(rig.RINGLOG), "start", str(self.file), "--shards", "1", "--io", self.io]


class Kafka(clusters.KafkaNode):
    def __init__(self, home: pathlib.Path, node_id: int, cpus: Sequence[int]) -> None:
        super().__init__(home, node_id)
        self.cpus = cpus

    def configure(self, settings: Mapping[str, object]) -> None:
        threads = {"num.network.threads": max(2, len(self.cpus)), "num.io.threads": max(4, len(self.cpus)), "num.replica.fetchers": len(self.cpus)}
        buffers = dict.fromkeys(["socket.send.buffer.bytes", "socket.receive.buffer.bytes", "replica.socket.receive.buffer.bytes"], 1 << 20)
        super().configure({**threads, **buffers, **settings})

    def format(self) -> None:
        rig.run(*java(self.file.parent, SMALL_JVM, "kafka.tools.StorageTool", "format", "-t", clusters.CLUSTER_ID, "-c", self.file))

    def line(self) -> list[str]:
        return [*pinned(self.cpus), *java(self.file.parent, KAFKA_JVM, "kafka.Kafka", self.file)]


def pinned(cpus: Sequence[int]) -> list[str]:
    return ["taskset", "-c", ",".join(map(str, cpus))]


@contextlib.contextmanager
def cluster(system: str, volumes: Sequence[pathlib.Path | None], cpus: Sequence[int] = (), io: str = "auto",
            settings: Mapping[str, object] | None = None) -> Iterator[clusters.Cluster]:
    """A running node of `ringlog` or `kafka` for each volume; None is $TMPDIR. They are killed afterwards."""
    cpus, count = cpus or sorted(os.sched_getaffinity(0)), len(volumes)
    with rig.directory() as home, rig.cleanup() as undo:
        nodes = []
        for node_id, volume in enumerate(volumes, 1):
            nodes.append(Kafka(home, node_id, cpus) if system == "kafka" else Ringlog(home, node_id, cpus, io))
            if volume:
                nodes[-1].data = volume / "data"
        replication = {"min.insync.replicas": min(2, count), "offsets.topic.replication.factor": count}
        started = clusters.Cluster(nodes, {**replication, **(settings or {})})
        undo.callback(started.kill)
        yield started.start()


def create_topic(nodes: clusters.Cluster, topic: str, replicas: list[list[int]]) -> None:
    """Returns when each partition's first replica serves it."""
    nodes.create(topic, len(replicas), -1, replica_assignment=replicas)
    for partition, (leader, *_) in enumerate(replicas):
        servers.wait_for(lambda at=(nodes[leader].address, topic, partition): raw.latest_offset(*at) is not None, what=f"a leader of {topic}")


def cpu_seconds(nodes: clusters.Cluster) -> float:
    return sum(rig.cpu_seconds(node.process.pid) for node in nodes.nodes)


def compiler_seconds(nodes: clusters.Cluster) -> float:
    """The part of `cpu_seconds` that went to HotSpot's compiler threads."""
    ticks = 0
    for stat in (stat for node in nodes.nodes for stat in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/stat")):
        # A thread may end between the listing and the read.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            name, fields = stat.read_text().rsplit(")", 1)
            ticks += sum(map(int, fields.split()[11:13])) if " CompilerThre" in name else 0
    return ticks / os.sysconf("SC_CLK_TCK")


def memory_mb(nodes: clusters.Cluster, key: str = "VmRSS") -> float:
    """The sum over the nodes, without the page cache."""
    return sum(rig.status(node.process.pid, key) for node in nodes.nodes) * 1024 / 1e6
