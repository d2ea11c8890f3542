"""One cluster from `ringlog cluster start`, with Kafka's tools and ours on it: they must print the same.

A test leaves all three nodes running and in sync."""
import contextlib
import itertools
import json
import os
import pty
import re
import signal
import socket
import subprocess

import pytest

import raw
import servers
from clusters import LONG_TIMEOUTS
from ours import Running, command, ours, serving, wait_for
from watched import http

pytestmark = pytest.mark.ours

CLASSES = {
    "cluster": "ClusterTool", "features": "FeatureCommand", "leader-election": "LeaderElectionCommand", "topics": "TopicCommand",
    "metadata-quorum": "MetadataQuorumCommand", "reassign-partitions": "reassign.ReassignPartitionsCommand",
}


class Cluster:
    def __init__(self, folder):
        self.folder, self.alone = folder, []

    def start(self, *options):
        self.running = Running(command("cluster", "start", "--data-dir", self.folder, *options))
        self.running.await_ready()
        self.all = re.search(r"connect to (\S+)", self.running.lines[-1])[1]
        self.address = dict(enumerate(self.all.split(","), 1))
        self.server = ("--bootstrap-server", self.address[1])
        self.controller = ("--bootstrap-controller", re.search(r"CONTROLLER://(\S+)", self.file(2).read_text())[1])
        self.await_health()

    def file(self, node, name="server.properties"):
        return self.folder / f"node-{node}" / name

    def pid(self, node):
        return int(self.file(node, "pid").read_text())

    def status(self, code=None):
        return json.loads(ours("cluster", "status", "-b", self.all, "-o", "json", code=code).out)

    def await_health(self):
        wait_for(lambda: ours("cluster", "status", "-b", self.all, code=None).code == 0)
        self.await_metadata()

    def await_metadata(self):
        """Only the broker that responded is known to have applied a change, and the next tool may query another."""
        wait_for(lambda: len({str(raw.metadata(at)) for at in self.address.values()}) == 1)

    def create(self, topic, assignment):
        ours("kafka-topics", *self.server, "--create", "--topic", topic, "--replica-assignment", assignment)
        wait_for(lambda: all(ours("offsets", topic, "-b", at, code=None).code == 0 for at in self.address.values()))

    @contextlib.contextmanager
    def without(self, *nodes):
        """Kills nodes, and starts each again alone."""
        for node in nodes:
            os.kill(self.pid(node), signal.SIGKILL)
        try:
            yield
        finally:
            wait_for(lambda: not any(self.file(node, "pid").exists() for node in nodes))
            self.alone += [Running(command("start", self.file(node))) for node in nodes]
            for restarted in self.alone[-len(nodes):]:
                restarted.await_ready()
            wait_for(lambda: all(self.file(node, "pid").exists() for node in nodes))
            self.await_health()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    try:
        # Small fetches, so that a throttle holds a move of little data.
        settings = ["offsets.topic.num.partitions=3", "auto.leader.rebalance.enable=false", "replica.fetch.max.bytes=65536"]
        settings += [f"{key}={value}" for key, value in LONG_TIMEOUTS.items()]
        cluster.start("--nodes", 3, "--listen", f"127.0.0.1:{servers.free_port(6)}", *servers.HTTP_OVERRIDES, *(f"--override={setting}" for setting in settings))
        yield cluster
    finally:
        # The second signal kills the nodes, which is quicker.
        cluster.running.process.terminate()
        cluster.running.interrupt(40)
        for node in cluster.alone:
            node.stop()


def kafkas(tool, *args):
    return servers.hosted(f"org.apache.kafka.tools.{CLASSES[tool]}", *args, timeout=40)


def said(tool, *args, code=0):
    return ours(f"kafka-{tool}", *args, code=code).out.decode()


def same(tool, *args, code=0, varies="^$"):
    """What both tools print, which may differ only in what `varies` matches. Where ours has a code for the cause, Kafka's has 1."""
    theirs, text = kafkas(tool, *args), said(tool, *args, code=code)
    assert (min(code, 1), re.sub(varies, "", text)) == (theirs.code, re.sub(varies, "", theirs.out)), theirs.err
    return text


def written(path, **document):
    path.write_text(json.dumps(document))
    return path


@pytest.mark.parametrize("way", ["server", "controller"])
def test_nodes_quorum_and_features(cluster, way):
    at = getattr(cluster, way)
    assert cluster.status()["cluster_id"] in same("cluster", "cluster-id", *at)
    assert same("cluster", "list-endpoints", *at).count("127.0.0.1") == 3
    same("cluster", "unregister", *at, "--id", 9, code=1)
    assert same("metadata-quorum", *at, "describe", "--status", varies=r"(?m)^(High|Max).*").count("CONTROLLER://") == 3
    assert same("metadata-quorum", *at, "describe", "--replication", varies=r"(?<=\t)\d+ *(?=\t)").count("Follower") == 2
    same("metadata-quorum", *at, "--command-config", cluster.file(2), "add-controller", "--dry-run")
    same("metadata-quorum", *at, "--command-config", cluster.file(2), "add-controller", code=1)
    stranger = ("remove-controller", "-i", 9, "-d", "aXT7qwddSlKLrBKfS6NqUw")
    same("metadata-quorum", *at, *stranger, "--dry-run")
    same("metadata-quorum", *at, *stranger, code=1)
    # The tool of 4.3.1 has no name for the highest level.
    assert "metadata.version" in same("features", *at, "describe", "--node-id", 3, varies=r"Epoch: \d+|UNKNOWN 33|4\.4-IV2   ")
    same("features", *at, "upgrade", "--feature", "group.version=1")
    same("features", *at, "downgrade", "--feature", "metadata.version=3", "--dry-run", code=1)
    same("features", *at, "disable", "--feature", "metadata.version", code=1)
    same("reassign-partitions", *at, "--list")


def test_the_levels_of_releases():
    for release in ["3.8", "3.9.1", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0", "4.1-IV0", "4.1", "4.2-IV0", "4.2", "4.3"]:
        same("features", "version-mapping", "--release-version", release)
    levels = ["metadata.version=17", "eligible.leader.replicas.version=1", "transaction.version=2", "kraft.version=1"]
    same("features", "feature-dependencies", *(f"--feature={level}" for level in levels))


def test_replicas_move(cluster, tmp_path):
    cluster.create("moves", "1:2,2:3")
    tool = ("reassign-partitions", *cluster.server)
    topics = written(tmp_path / "topics.json", topics=[{"topic": "moves"}])
    generated = same(*tool, "--generate", "--topics-to-move-json-file", topics, "--broker-list", "1,3", varies=r"\[(1,3|3,1)\]")
    before, proposed = (json.loads(line) for line in generated.splitlines() if line.startswith("{"))
    back = ("--reassignment-json-file", written(tmp_path / "before.json", **before))
    plan = ("--reassignment-json-file", written(tmp_path / "plan.json", **proposed))
    assert "rather than" in same(*tool, "--verify", *plan)
    same(*tool, "--execute", *back, "--replica-alter-log-dirs-throttle", 1000)
    same(*tool, "--verify", *back)
    more = written(tmp_path / "more.json", partitions=[{"topic": "moves", "partition": 0, "replicas": [1, 2, 3]}])
    same(*tool, "--execute", "--reassignment-json-file", more, "--disallow-replication-factor-change", code=1)

    records = (b"x" * 999 + b"\n") * 3000
    for partition in (0, 1):
        ours("produce", "moves", "--partition", partition, "-b", cluster.all, stdin=records)

    def described():
        return said("topics", *cluster.server, "--describe", "--topic", "moves")

    def begin_and_cancel(run):
        begun = run(*tool, "--execute", *plan, "--throttle", 1)
        cluster.await_metadata()
        assert "adding: 3. removing: 2." in same(*tool, "--list")
        assert "still in progress" in same(*tool, "--verify", *plan)
        moving = same("topics", *cluster.server, "--describe", "--topic", "moves")
        assert "Adding Replicas: 3" in moving and "follower.replication.throttled.replicas=0:3,1:1" in moving
        assert "--additional" in ours("kafka-reassign-partitions", *cluster.server, "--execute", *plan, code=1).err
        cancelled = run(*tool, "--cancel", *plan)
        # A move that is given up leaves the replicas in another order.
        said(*tool, "--execute", *back)
        wait_for(lambda: "throttled" not in described() and "Replicas: 2,3\t" in described())
        cluster.await_metadata()
        return begun, moving.splitlines()[0], cancelled

    assert begin_and_cancel(said) == begin_and_cancel(lambda *line: kafkas(*line).out)
    said(*tool, "--execute", *plan)
    wait_for(lambda: said(*tool, "--verify", *plan).count("is completed") == 2)
    cluster.await_metadata()
    assert ours("consume", "moves", "--exit", "-b", cluster.all).out == records * 2


def test_a_node_dies_and_comes_back(cluster, tmp_path):
    for topic, assignment in [("three", "3:1:2,3:2:1,1:2:3"), ("two", "1:3"), ("one", "3")]:
        cluster.create(topic, assignment)
    # These know only the node that dies. With three partitions of offsets, it coordinates one of the groups.
    readers = [Running(command("consume", "three", "--group", group, "--offset", "start", "-b", cluster.address[3])) for group in "abc"]
    writer = subprocess.Popen(command("produce", "three", "--partition", 0, "-b", cluster.address[3]), stdin=subprocess.PIPE, bufsize=0)
    try:
        writer.stdin.write(b"before\n")
        wait_for(lambda: all(reader.lines for reader in readers))
        with cluster.without(3):
            early = [Running(command(*line, "-b", cluster.all)) for line in [("offsets", "three"), ("groups", "list"), ("groups", "describe", *"abc")]]
            writer.communicate(b"after\n", timeout=30)
            assert writer.returncode == 0
            wait_for(lambda: all("after" in reader.lines for reader in readers))
            assert [one.process.wait(30) for one in early] == [0] * 3, [one.errors for one in early]
            assert [reader.interrupt(30) for reader in readers] == [0] * 3, [reader.errors for reader in readers]

            wait_for(lambda: all("Leader: none" in said("topics", "--bootstrap-server", cluster.address[node], "--describe", "--topic", "one") for node in (1, 2)))
            status = cluster.status(code=1)
            assert [node["state"] for node in status["nodes"]] == ["up", "up", "down"]
            found = {row["topic"]: row["state"] for row in status["unhealthy_partitions"] if "node 3 is down" in row["why"]}
            assert [found[topic] for topic in ("one", "two", "three")] == ["offline", "under-min-isr", "under-replicated"]
            for kind, topic in [("unavailable", "one"), ("under-min-isr", "two"), ("at-min-isr", "three"), ("under-replicated", "three")]:
                assert f"Topic: {topic}\t" in same("topics", *cluster.server, "--describe", f"--{kind}-partitions")
            assert " fenced" in same("cluster", "list-endpoints", *cluster.server, "--include-fenced-brokers")
            for kind in ("preferred", "unclean"):
                line = ("leader-election", *cluster.server, "--election-type", kind, "--topic", "one", "--partition", 0)
                same(*line, code=1, varies=r"(?<=Exception: ).*")
    finally:
        writer.kill()
        for reader in readers:
            reader.stop()
    elect = ("leader-election", *cluster.server, "--election-type", "PREFERRED")
    first = kafkas(*elect, "--topic", "three", "--partition", 0).out
    assert first.startswith("Successfully")
    assert said(*elect, "--topic", "three", "--partition", 1) == first.replace("three-0", "three-1")
    file = written(tmp_path / "all.json", partitions=[{"topic": "three", "partition": index} for index in range(3)])
    assert "already elected" in same(*elect, "--path-to-json-file", file)
    said(*elect, "--all-topic-partitions")
    same(*elect, "--all-topic-partitions")


def test_no_majority_then_a_second_run(cluster):
    cluster.create("kept", "1:2:3")
    ours("produce", "kept", "-b", cluster.all, stdin=b"record\n")
    before = cluster.status()
    leader = before["quorum"]["leader"]
    with cluster.without(leader, leader % 3 + 1):
        assert b"1 of 3 voters can be reached" in ours("cluster", "status", "-b", cluster.all, code=1, timeout=60).out
    again = ("cluster", "start", "--data-dir", cluster.folder)
    assert "another `ringlog cluster start`" in ours(*again, code=1).err
    assert cluster.running.interrupt(40) == 0, cluster.running.errors
    assert [node.process.wait(60) for node in cluster.alone[-2:]] == [0, 0]
    ours("cluster", "status", "-b", cluster.all, code=3)
    assert "--nodes 3" in ours(*again, "--nodes", 5, code=1).err
    cluster.start()
    assert cluster.status()["cluster_id"] == before["cluster_id"]
    wait_for(lambda: ours("consume", "kept", "--exit", "-b", cluster.all).out == b"record\n")


def at_a_terminal(*args):
    """What `cluster start` prints until it is ready, and the status of each console's response to a change with the printed token."""
    screen, terminal = pty.openpty()
    with subprocess.Popen(command("cluster", "start", *args), stdin=subprocess.DEVNULL, stdout=terminal) as process, open(screen) as lines:
        os.close(terminal)
        try:
            said = "".join(itertools.takewhile(lambda line: not line.startswith("ready: "), lines))
            consoles = re.findall(r"console of \d: (\S+)/#token=(\S+)", said)
            return said, [http(f"{url}/api/delete-topic", "POST", {"name": "none"}, authorization=f"Bearer {token}").status for url, token in consoles]
        finally:
            process.terminate()


def test_each_node_keeps_its_console_and_metrics_ports(tmp_path):
    def ports(said, name):
        return [int(port) for port in re.findall(rf"{name} of \d: http://127.0.0.1:(\d+)", said)]

    first, statuses = at_a_terminal("--data-dir", tmp_path, "--nodes", 2, "--listen", "127.0.0.1:0")
    assert statuses == [404, 404], "the tokens are accepted"
    shift = int(re.search(r"node 1: 127.0.0.1:(\d+)", first)[1]) - 9092
    assert [ports(first, "console"), ports(first, "metrics")] == [[9644 + shift, 9645 + shift], [9404 + shift, 9405 + shift]]

    with serving(command("cluster", "start", "--data-dir", tmp_path)) as again:
        second = "\n".join(again.lines)
    assert all(ports(second, name) == ports(first, name) for name in ("console", "metrics"))
    assert "#token=" not in second + (tmp_path / "node-1/server.log").read_text()


def test_a_refused_start_leaves_nothing(tmp_path):
    with socket.create_server(("127.0.0.1", servers.free_port(6))) as taken:
        for options, code, words in [
            ([f"127.0.0.1:{taken.getsockname()[1]}"], 1, "cannot listen on"),
            (["127.0.0.1:65534"], 2, "too few ports"),
            (["127.0.0.1:0", "--override", "node.id=4"], 2, "node.id is derived from"),
            (["127.0.0.1:0", "--override", "num.partitions=many"], 1, "num.partitions"),
        ]:
            assert words in ours("cluster", "start", "--data-dir", tmp_path / "c", "--listen", *options, code=code).err
            assert not (tmp_path / "c").exists()
