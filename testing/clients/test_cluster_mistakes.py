"""Nodes that do not belong where they are, and bytes that are no node's: each is told so, and the cluster goes on."""
import random
import shutil
import socket
import struct

import pytest
import servers
from clusters import LONG_TIMEOUTS, Cluster, Load, Node
from ours import ours

pytestmark = pytest.mark.ours
OFFSET_OUT_OF_RANGE, UNKNOWN_LEADER_EPOCH = 1, 75


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mistakes")
    with Cluster([Node(folder, n) for n in (1, 2, 3)], {**LONG_TIMEOUTS, "initial.broker.registration.timeout.ms": 1000}) as nodes:
        nodes.start().create("t", 3)
        with Load(nodes, "t"):
            yield nodes


def refused(node, text):
    assert node.start().process.wait(60) == 1
    assert text in node.said()


def with_identity(node, text):
    node.data.mkdir()
    (node.data / "meta.properties").write_text(text)
    return node


def test_a_node_of_another_cluster(cluster, tmp_path):
    node = cluster.add(Node(tmp_path, 4, "broker"))
    assert "are already running, as cluster Ringlog" in ours("format", "-t", "another", node.file, code=1).err
    with_identity(node, "version=1\nnode.id=4\ncluster.id=another\n").start().says("belongs to another cluster than this node")
    node.stop()


@pytest.mark.parametrize("twin", [1, 2, 3])
def test_two_nodes_with_one_id(twin, cluster, tmp_path):
    """One of the three is the active controller, which its twin cannot follow."""
    cluster[twin].votes()
    node = cluster.add(Node(tmp_path, twin))
    refused(node, f"{twin} is running already at 127.0.0.1:")
    assert any(f":{port}" in node.said().split("running already")[1] for port in (cluster[twin].port, cluster[twin].controller_port))
    assert cluster[1].said().count(f"node {twin} votes") == 1


def test_one_directory_id_twice(cluster, tmp_path):
    copied = (cluster[1].data / "meta.properties").read_text().replace("node.id=1", "node.id=5")
    refused(with_identity(cluster.add(Node(tmp_path, 5, "broker")), copied), "A directory cannot be copied")


def test_a_folder_that_is_newer_damaged_or_without_its_file(cluster, tmp_path):
    node = cluster.add(Node(tmp_path, 6, "broker")).start()
    node.ready()
    node.stop()
    ours("verify", node.data)
    assert b"as node 6 of its cluster" in ours("hand-back", "--dry-run", node.data).out
    assert "has no controller.quorum.voters" in ours("start", "--data-dir", node.data, "--listen", node.address, *servers.HTTP_OVERRIDES, code=1).err
    segment = node.segment("__cluster_metadata-0")
    segment.write_bytes(segment.read_bytes().replace(b"group.version", b"group-version", 1))
    node.start().ready()
    assert "the metadata log is damaged or missing from offset 1 to" in node.said()
    node.stop()
    (node.data / ".ringlog" / "member").write_text("version=2\n")
    refused(node, "written by a newer version")


def test_an_address_that_no_node_can_reach(cluster, tmp_path):
    nowhere = f"127.0.0.1:{servers.free_port()}"
    node = cluster.add(Node(tmp_path, 7, "broker"), {"advertised.listeners": f"PLAINTEXT://{nowhere}"}).start()
    node.ready()
    cluster.create("led-from-nowhere", 1, -1, replica_assignment=[[7, 1]])
    cluster[1].says(f"{nowhere} cannot be reached")
    node.stop()
    told = ours("kafka-cluster", "unregister", "--bootstrap-server", cluster[1].address, "--id", 7)
    assert "broker 7 still has 1 replica" in told.err


def test_a_follower_that_claims_what_it_never_had(cluster):
    cluster.create("claimed", 1, -1, replica_assignment=[[1, 2]])
    assert cluster.write("claimed", [b"x"]) == []
    assert cluster[1].fetch("claimed", 0, 1000, replica=2).error == OFFSET_OUT_OF_RANGE
    assert cluster[1].fetch("claimed", 0, 1, replica=3).error == UNKNOWN_LEADER_EPOCH
    assert cluster[1].fetch("claimed", 0, 0).high_watermark == 1


def test_garbage_and_half_open_connections_at_the_controllers(cluster):
    draw, held = random.Random(16), []
    for node in cluster.nodes[:3]:
        frames = [struct.pack(">ihhihb", 111, key, draw.randrange(3), 0, -1, 0) + draw.randbytes(100) for key in range(90)]
        for sent in [b"", b"\0\0", b"\0\xff\0\0half", b"GET / HTTP/1.1\r\n\r\n", *frames]:
            held.append(socket.create_connection(("127.0.0.1", node.controller_port), 10))
            held[-1].sendall(sent)
    cluster.create("after-garbage", 1)
    for connection in held:
        connection.close()
    assert all(node.runs for node in cluster.nodes[:3])


def test_two_voters_that_lost_their_disks_do_not_elect_each_other(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)]) as cluster:
        cluster.start()[1].votes()
        cluster.kill()
        cluster[1].start()
        for node in (cluster[2], cluster[3]):
            shutil.rmtree(node.data)
            node.start()
        cluster[3].says("There is no active controller")
        assert not any("ready: " in node.said() for node in cluster.nodes)


def test_nodes_that_start_together_wait_for_the_line_that_they_print(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], quorum="bootstrap.servers") as cluster:
        for node in [node.start() for node in cluster.nodes]:
            node.says(f"ringlog format --standalone {node.file}")
        assert not any(node.data.exists() for node in cluster.nodes)
        ours("format", "--standalone", cluster[2].file)
        cluster.await_voters()
        cluster[2].kill()
        cluster[1].says("broker 2 is fenced")
