"""`zookeeper.listener` with ZooKeeper's real clients: kazoo, and the class behind zkCli.sh."""
import contextlib
import json
import queue
import socket
import subprocess

import pytest
from confluent_kafka.admin import AdminClient, NewPartitions
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError

import needs
import servers
from admin_calls import make_topic, set_configs
from clusters import LONG_TIMEOUTS, Cluster, Node
from ours import ours, wait_for
from processes import Background

pytestmark = pytest.mark.ours


def word(port, letters):
    """As `echo ruok | nc -N`."""
    with socket.create_connection(("127.0.0.1", port), 10) as s:
        s.sendall(f"{letters}\n".encode())
        s.shutdown(socket.SHUT_WR)
        return s.makefile().read()


@contextlib.contextmanager
def started(chroot=""):
    port = servers.free_port()
    address = f"127.0.0.1:{port}{chroot}"
    with servers.Ringlog(["--override", f"zookeeper.listener={address}"]) as server:
        server.zk_port, server.zk_address = port, address
        yield server


@contextlib.contextmanager
def connected(address):
    client = KazooClient(address)
    client.start()
    try:
        yield client
    finally:
        client.stop()
        client.close()


@pytest.fixture(scope="module")
def node():
    with started() as server:
        yield server


@pytest.fixture
def zk(node):
    with connected(node.zk_address) as client:
        yield client


@pytest.fixture
def admin(node):
    return AdminClient({"bootstrap.servers": node.address})


def read(zk, path):
    wait_for(lambda: zk.exists(path))
    return json.loads(zk.get(path)[0])


def test_znodes_say_what_kafkas_protocol_says(node, zk, admin):
    make_topic(node, "orders", 2, {"retention.ms": "5000"})
    metadata = admin.list_topics(timeout=60)
    (me,) = metadata.brokers
    assert zk.get_children("/brokers/ids") == [str(me)]
    assert read(zk, f"/brokers/ids/{me}")["endpoints"] == [f"PLAINTEXT://{node.address}"]
    assert zk.exists(f"/brokers/ids/{me}").ephemeralOwner
    assert read(zk, "/controller")["brokerid"] == me
    assert read(zk, "/cluster/id")["id"] == metadata.cluster_id
    assert read(zk, "/brokers/topics/orders")["partitions"] == {"0": [me], "1": [me]}
    state = read(zk, "/brokers/topics/orders/partitions/1/state")
    assert (state["leader"], state["isr"], state["controller_epoch"]) == (me, [me], read(zk, "/controller_epoch"))
    assert read(zk, "/config/topics/orders") == {"version": 1, "config": {"retention.ms": "5000"}}
    names, stat = zk.get_children("/admin", include_data=True)
    assert (names, stat.numChildren) == (["delete_topics"], 1)
    assert zk.get_acls("/")[0][0].acl_list == ["READ"]
    assert zk.sync("/brokers") == "/brokers"
    with pytest.raises(NoNodeError):
        zk.get("/brokers/topics/none")


def test_watches_follow_the_life_of_a_topic(node, zk, admin):
    path, events = "/brokers/topics/watched", queue.Queue()
    zk.exists(path, watch=events.put)
    zk.get_children("/brokers/topics", watch=events.put)
    make_topic(node, "watched", 1)
    assert [events.get(timeout=60).type for _ in range(2)] == ["CREATED", "CHILD"]
    zk.get(path, watch=events.put)
    admin.create_partitions([NewPartitions("watched", 2)])["watched"].result()
    assert events.get(timeout=60).type == "CHANGED"
    zk.get(path, watch=events.put)
    admin.delete_topics(["watched"])["watched"].result()
    assert events.get(timeout=60).type == "DELETED"


def test_secrets_are_not_shown(node, zk):
    (me,) = zk.get_children("/brokers/ids")
    set_configs(node.client, "broker", me, {"log.retention.ms": "9000000", "my.plug.in": "hush", "my.password": "hush"})
    assert read(zk, f"/config/brokers/{me}")["config"] == {"log.retention.ms": "9000000"}


def test_writes_are_refused_in_words(node, zk):
    zk.add_auth("digest", "admin:admin")
    transaction = zk.transaction()
    transaction.create("/mine")
    for write in (lambda: zk.create("/mine"), lambda: zk.set("/controller", b""), transaction.commit, lambda: zk.delete("/controller")):
        with pytest.raises(NoAuthError):
            write()
    assert zk.exists("/controller") and not zk.exists("/mine")
    wait_for(lambda: 'may not delete "/controller": zookeeper.listener is read-only' in node.said())


def test_four_letter_words(node, zk):
    assert word(node.zk_port, "ruok") == "imok"
    assert "\nMode: standalone\n" in word(node.zk_port, "srvr")
    assert "\nClients:\n /127.0.0.1:" in word(node.zk_port, "stat")
    assert "\t/brokers/ids/" in word(node.zk_port, "dump")
    assert dict(line.split("\t") for line in word(node.zk_port, "mntr").splitlines())["zk_ephemerals_count"] == "2"
    assert zk.server_version() == (3, 8, 4)


def test_zkcli_under_a_chroot_keeps_its_watch_over_a_restart(tmp_path):
    jars = [needs.installed("legacy/java") / f"{name}.jar" for name in ("zookeeper-3.6.4", "zookeeper-jute-3.6.4", "commons-cli-1.4")]
    with started("/kafka") as server:
        assert server.zk_address in server.said()
        make_topic(server, "before", 1)
        command = servers.java_command("org.apache.zookeeper.ZooKeeperMain", "-server", server.zk_address, classes=jars)
        with Background(tmp_path / "said").spawn(command, stdin=subprocess.PIPE, text=True) as cli:
            print("ls -w /brokers/topics", file=cli.process.stdin, flush=True)
            wait_for(lambda: "[before]" in cli.said())
            server.kill_and_restart()
            make_topic(server, "after", 1)
            wait_for(lambda: "type:NodeChildrenChanged path:/brokers/topics" in cli.said())


def test_a_cluster_shows_that_its_controller_has_died(tmp_path):
    ports = {node_id: servers.free_port() for node_id in (1, 2, 3)}
    with Cluster([Node(tmp_path, node_id) for node_id in ports], LONG_TIMEOUTS) as cluster:
        for member in cluster.nodes:
            member.configure({**cluster.settings, "zookeeper.listener": f"127.0.0.1:{ports[member.id]}"})
        cluster.start().create("copied", 1)
        cluster.await_voters()
        first = wait_for(lambda: [node_id for node_id, port in ports.items() if "Mode: leader" in word(port, "srvr")])[0]
        others = sorted(set(ports) - {first})
        with connected(f"127.0.0.1:{ports[others[0]]}") as zk:
            wait_for(lambda: zk.get_children("/brokers/ids") == ["1", "2", "3"])
            shown, epoch = read(zk, f"/brokers/ids/{first}"), read(zk, "/controller_epoch")
            assert (shown["port"], shown["rack"]) == (cluster[first].port, f"rack{first}")
            cluster[first].kill()
            wait_for(lambda: zk.get_children("/brokers/ids") == list(map(str, others)))
            wait_for(lambda: sorted(read(zk, "/brokers/topics/copied/partitions/0/state")["isr"]) == others)

            def controller():
                """The znode is absent during an election."""
                with contextlib.suppress(NoNodeError):
                    return read(zk, "/controller")["brokerid"]

            assert wait_for(controller) in others and read(zk, "/controller_epoch") > epoch


def test_a_wrong_address_ends_the_start_before_a_folder_is_made(node, tmp_path):
    for value, words in (("2181", "HOST:PORT"), ("127.0.0.1:0/a/", "like /kafka"), (node.zk_address, "If a ZooKeeper still runs")):
        where = ["--listen", "127.0.0.1:0", "--data-dir", tmp_path / "data", "--override", f"zookeeper.listener={value}"]
        ran = ours("start", *where, *servers.HTTP_OVERRIDES, code=None)
        assert ran.code != 0 and "zookeeper.listener" in ran.err and words in ran.err
        assert not (tmp_path / "data").exists()
