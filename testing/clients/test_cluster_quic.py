"""Links between nodes over QUIC: changed by a rolling restart, proven by certificates, and as quick to see a death as TCP."""
import os
import re
from pathlib import Path

import pytest
import servers
from clusters import LONG_SESSIONS, Cluster, Load, Node, over_quic
from ours import command, ours, serving, wait_for
from secured import issue, run

pytestmark = pytest.mark.ours
ESTABLISHED = "01"


def calls_over_tcp(cluster):
    """The connections that nodes have made to each other."""
    ports = {port for node in cluster.nodes for port in (node.port, node.controller_port)}
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    calls = {f"socket:[{row[9]}]" for row in rows if row[3] == ESTABLISHED and int(row[2].split(":")[1], 16) in ports}
    descriptors = [path for node in cluster.nodes if node.runs for path in Path(f"/proc/{node.process.pid}/fd").iterdir()]
    return sum(Path(os.path.realpath(path)).name in calls for path in descriptors)


def signed(folder, name, host):
    """The settings of a node whose certificate the authority of `folder` has signed."""
    pem = issue(folder, name, f"/CN={name}", host)
    return {"inter.broker.transport": "quic", "ssl.keystore.location": pem, "ssl.truststore.location": folder / "ca.pem"}


@pytest.mark.full
def test_a_rolling_restart_changes_the_links_and_another_changes_them_back(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], {"inter.broker.transport": "tcp"}) as cluster:
        cluster.start().create("t", 6)
        with Load(cluster, "t") as load:
            for settings in (over_quic(tmp_path), {}):
                for node in cluster.nodes:
                    assert settings == {} or calls_over_tcp(cluster) > 0
                    node.stop()
                    node.configure({**cluster.settings, **settings})
                    node.start().ready()
                    cluster.await_isr("t", 3)
                    load.goes_on()
                wait_for(lambda quic=bool(settings): (calls_over_tcp(cluster) == 0) == quic)
        assert f"{cluster[3].address} is linked by TCP, in plaintext" in cluster[1].log.read_text()


def test_the_end_of_a_process_is_seen_without_a_session_timeout(tmp_path):
    patient = {"broker.session.timeout.ms": 120_000, "controller.quorum.fetch.timeout.ms": 120_000, **over_quic(tmp_path)}
    with Cluster([*(Node(tmp_path, n) for n in (1, 2, 3)), Node(tmp_path, 4, "broker")], patient) as cluster:
        cluster.start().await_voters()
        active = int(re.findall(r"node (\d)(?: is the active|, which was elected) controller", cluster[4].said())[-1])
        witness = cluster[1 + active % 3]
        for node, words in ((cluster[4], "broker 4 is fenced"), (cluster[active], "is the active controller")):
            seen = len(witness.said())
            node.kill()
            wait_for(lambda words=words, seen=seen: words in witness.said()[seen:], every=0.02)


def test_who_is_believed(tmp_path):
    (tmp_path / "other").mkdir()
    with Cluster([Node(tmp_path, 1)], signed(tmp_path, "first", "IP:127.0.0.1") | LONG_SESSIONS) as cluster:
        cluster.start()
        strangers = {
            2: ({**signed(tmp_path / "other", "second", "IP:127.0.0.1"), "ssl.truststore.location": tmp_path / "ca.pem"},
                "it refuses this node's TLS handshake"),
            3: ({**signed(tmp_path, "third", "IP:127.0.0.1"), "ssl.truststore.location": tmp_path / "other" / "ca.pem"},
                "its certificate is not trusted: ssl.truststore.location"),
        }
        for node_id, (settings, _) in strangers.items():
            cluster.add(Node(tmp_path, node_id, "broker"), settings).start()
        elsewhere = signed(tmp_path, "fourth", "DNS:elsewhere")
        misnamed = cluster.add(Node(tmp_path, 4, "broker"), elsewhere)
        assert "does not name 127.0.0.1" in ours("start", misnamed.file, code=1).err
        misnamed.configure({**cluster.settings, **elsewhere, "ssl.endpoint.identification.algorithm": ""})
        misnamed.start()
        lenient = cluster.add(Node(tmp_path, 5, "broker"), {"ssl.endpoint.identification.algorithm": ""}).start()
        misnamed.ready()
        lenient.ready()
        cluster.create("t", 1, -1, replica_assignment=[[4, 1, 5]])
        ours("produce", "t", "--acks", "1", "-b", misnamed.address, stdin=b"x\n")
        cluster[1].says("name that host in it")
        wait_for(lambda: any(file.read_bytes().strip(b"\0") for file in lenient.data.glob("t-0/*.log")))
        for node_id, (_, words) in strangers.items():
            cluster[node_id].says(words)
            assert f"broker {node_id} is unfenced" not in cluster[1].said()
        wait_for(lambda: calls_over_tcp(cluster) == 0)


def test_without_a_certificate_a_start_says_how_to_make_one(tmp_path):
    node = Node(tmp_path, 1)
    with Cluster([node, Node(tmp_path, 2)], {"inter.broker.transport": "quic", "ssl.keystore.location": "", "ssl.truststore.location": ""}) as cluster:
        line = re.search(r"openssl req .*nodes.pem", ours("start", node.file, code=1).err)[0]
        assert not node.data.exists()
        run(tmp_path, line)
        for each in cluster.nodes:
            each.configure({**cluster.settings, "ssl.keystore.location": tmp_path / "nodes.pem", "ssl.truststore.location": tmp_path / "nodes.pem"})
        cluster.start().create("t", 2, 2)
        assert cluster.write("t", [b"x"]) == []


class WithClientsOverQuic(Node):
    def line(self):
        return [*super().line(), "--transport", "tcp,quic"]


def test_clients_without_a_certificate_share_the_port_with_nodes(tmp_path):
    with Cluster([WithClientsOverQuic(tmp_path, n) for n in (1, 2)], over_quic(tmp_path)) as cluster:
        cluster.start().create("t", 2, 2)
        at = f"quic://{cluster[1].address}"
        ours("produce", "t", "-b", at, "--connect-timeout", 30_000, stdin=b"x\n")
        assert ours("consume", "t", "--exit", "-b", at, "--connect-timeout", 30_000).out == b"x\n"
        wait_for(lambda: calls_over_tcp(cluster) == 0)


def test_a_cluster_on_one_machine_makes_its_own_certificate(tmp_path):
    with serving(command("cluster", "start", "--data-dir", tmp_path / "c", "--listen", "127.0.0.1:0", "--override", "inter.broker.transport=quic",
                         *servers.HTTP_OVERRIDES)) as running:
        ours("produce", "t", "-b", re.search(r"connect to (\S+)", running.lines[-1])[1], stdin=b"x\n")
        assert "QUIC to other nodes" in (tmp_path / "c" / "node-1" / "server.log").read_text()
        assert (tmp_path / "c" / "nodes.pem").stat().st_mode & 0o077 == 0
    assert running.process.returncode == 0, running.errors
