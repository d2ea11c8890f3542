"""Runs the commands of the manual's pages on getting started, clusters and recovery, as read from them, and checks what they promise.

A command is a line of an `sh` block with those that `&&` chains to it, any other fenced block as a whole, or inline code that runs
`ringlog`. Each must be used by the test that `follows` its section, or be listed in `NOT_RUN`. As in a terminal, there is no `set -e`.
A procedure that operators repeat runs at least twice, with a `Workload`'s changes in between.

Every host is a network namespace without a route to the outside, so ports and host names stay as written. Only absolute paths are
rewritten, into the host's temporary directory.
"""
import contextlib
import functools
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys

import clusters
import needs
import pytest
import servers
from ours import Running, command, wait_for
from workload import Workload

pytestmark = pytest.mark.ours

GETTING_STARTED, CLUSTER, RECOVERY = PAGES = "getting-started.md", "cluster.md", "recovery.md"
#: (page, section, command): the reason.
NOT_RUN = {
    (RECOVERY, "If every metadata log is damaged", "ringlog cluster recover server.properties --merge from-node2,from-node3"):
        "test_cluster_faults.py damages the logs and runs it",
    (RECOVERY, "Lost journal device", "ringlog accept-loss /var/lib/ringlog/.ringlog/journal-0.rjnl"):
        "test_write_path.py removes the journal and runs it",
}
#: The (page, section) pairs that have a test.
FOLLOWED = set()
HOSTS = ["broker.example", "client", "host1", "host2", "host3", "host4", "new1", "new2", "new3"]
#: Added to the page's cluster configuration: an overloaded machine must not get a live broker fenced between two steps.
LONG_SESSION = {"broker.session.timeout.ms": 60_000}
#: Lets the balancer move replicas however full this machine's disk is.
ANY_DISK = "ringlog configs set broker default balancer.disk.high.percent=100 balancer.disk.low.percent=100"


def extract(markdown):
    """Yields (section, command) in the order of the page."""
    section = None
    pattern = r"^ *(?P<fence>```|~~~)(?P<language>[^\n]*)\n(?P<block>.*?)^ *(?P=fence)|^#+ (?P<heading>[^\n]+)|`(?P<inline>[^`]+)`"
    for found in re.finditer(pattern, markdown, re.MULTILINE | re.DOTALL):
        if found["heading"]:
            section = found["heading"]
        elif found["language"] == "sh":
            lines = (re.sub(r"(^|\s)#.*", "", line).strip() for line in found["block"].replace("\\\n", "").splitlines())
            yield from ((section, chain) for chain in re.split(r"(?<!&&)\n", "\n".join(filter(None, lines))) if chain)
        elif found["fence"]:
            yield section, found["block"]
        elif re.match(r"(echo .*\| )?ringlog\s", found["inline"]):
            yield section, " ".join(found["inline"].replace(r"\|", "|").split())


def commands_of(page):
    """The commands of a page, without its generated tables."""
    text = (servers.ROOT / "docs" / page).read_text().partition("<!-- tables")[0]
    return [(page, *found) for found in extract(text)]


class Page:
    """The commands of some sections. They are taken in the page's order, so that a page with its steps swapped fails."""

    def __init__(self, name, sections):
        self.unused = [found[2] for found in commands_of(name) if found[1] in sections and found not in NOT_RUN]

    def take(self, fragment):
        assert self.unused and fragment in self.unused[0], f"expected a command with {fragment!r}; the page continues with {self.unused}"
        return self.unused.pop(0)


def follows(name, *sections):
    """Passes a test these sections as its `page`, and fails it if it leaves a command unused."""
    FOLLOWED.update((name, section) for section in sections)

    def decorate(test):
        def run(network):
            page = Page(name, sections)
            test(network, page)
            assert not page.unused, f"docs/{name}: run these commands, or list them in NOT_RUN"
        return run
    return decorate


def properties(block):
    return dict(line.split("=", 1) for line in block.splitlines())


class Host:
    """A network namespace, a host name and a home directory, with `ringlog` on the PATH."""

    def __init__(self, root, name, unshare):
        self.name, self.home, self.started = name, root / name, []
        self.home.mkdir()
        script = 'mount --bind "$0" /etc/hosts && hostname "$1" && ip link set lo up && echo up && exec cat'
        line = [*unshare, "--mount", "--uts", "sh", "-c", script, root / "hosts", name]
        self.holder = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.holder.stdout.readline() == b"up\n"

        user = ["--user", "--preserve-credentials"] if os.geteuid() else []
        # A broker starts a shard per CPU, which would make the test expensive on a large machine.
        cpus = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
        self.enter = ["nsenter", *user, "--net", "--mount", "--uts", "--target", str(self.holder.pid), "taskset", "-c", cpus,
                      "env", "-C", self.home, "-u", "XDG_STATE_HOME", "-u", "STATE_DIRECTORY", f"HOME={self.home}",
                      f"PATH={root / 'bin'}:{os.environ['PATH']}"]

    def localize(self, text):
        return re.sub(r"(?<=[ =])/(?=var/|etc/)", f"{self.home}/", text)

    def shell(self, line):
        print(f"{self.name}$ {line}")
        return [*self.enter, "bash", "-o", "pipefail", "-c", self.localize(line)]

    def poll(self, line):
        """Runs a command that may fail, for use in a wait."""
        return subprocess.run(self.shell(line), input="", capture_output=True, text=True, timeout=servers.START_S)

    def run(self, line, code=0):
        done = self.poll(line)
        assert done.returncode == code, (line, done.stdout, done.stderr)
        return done.stdout

    def start(self, line):
        """Starts a command in a terminal of its own."""
        self.started.append(Running(self.shell("exec " + line.removesuffix("&"))))
        return self.started[-1]

    def serve(self, line):
        self.start(line).await_ready()
        return self.started[-1]

    def terminate(self):
        self.started[-1].process.send_signal(signal.SIGTERM)
        assert self.started[-1].wait(servers.START_S) == 0

    def configure(self, settings):
        self.settings = settings
        (self.home / "server.properties").write_text(self.localize("".join(f"{key}={value}\n" for key, value in settings.items())))

    def log_dir(self):
        return self.home / self.settings["log.dirs"].lstrip("/")

    def status(self):
        return json.loads(self.poll("ringlog cluster status -o json").stdout or "{}")

    def await_healthy(self, line="ringlog cluster status"):
        wait_for(lambda: self.poll(line).returncode == 0, servers.START_S, every=0.3)

    def topic(self, name):
        """A topic's description, merged with that of its first partition. Empty until the broker knows the topic."""
        done = self.poll(f"ringlog topics describe {name} -o json")
        if done.returncode:
            return {}
        [topic] = json.loads(done.stdout)["topics"]
        return topic | topic["partitions"][0]

    def await_topic(self, name, **expected):
        wait_for(lambda: expected.items() <= self.topic(name).items())

    def await_records(self, topic, values):
        """A new leader's high watermark can lag behind what was acknowledged."""
        wait_for(lambda: self.poll(f"ringlog consume {topic} --exit").stdout.split() == values)

    def udp_received(self):
        return int(re.search(r"Udp: (\d+)", self.run("cat /proc/net/snmp"))[1])

    def close(self):
        for running in self.started:
            # SIGKILL would orphan the nodes of a local cluster.
            if "cluster start" in running.process.args[-1]:
                running.interrupt()
            running.stop()
            print(f"--- {self.name}: {running.process.args[-1]}", *running.errors[-30:], sep="\n")
        self.kill_daemons()
        self.holder.communicate()

    def kill_daemons(self):
        """Kills what the page's commands have left in the background, which is every other process in this host's network namespace."""
        namespace = os.readlink(f"/proc/{self.holder.pid}/ns/net")
        assert namespace != os.readlink("/proc/self/ns/net")
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if int(process.name) != self.holder.pid and os.readlink(process / "ns/net") == namespace:
                    os.kill(int(process.name), signal.SIGKILL)


@pytest.fixture
def network(tmp_path):
    """A function from a name in `HOSTS` to that host, which is created on first use and connected to the others."""
    needs.program("ip"), needs.program("nsenter")
    (tmp_path / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"10.0.{n}.2 {name}\n" for n, name in enumerate(HOSTS)))
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "ringlog").symlink_to(os.path.abspath(command()[0]))
    router = Host(tmp_path, "router", needs.network_namespace())
    router.run("echo 1 > /proc/sys/net/ipv4/ip_forward")
    hosts = [router]

    @functools.cache
    def connect(name):
        n, host = HOSTS.index(name), Host(tmp_path, name, [*router.enter, "unshare", "--net"])
        hosts.append(host)
        router.run(f"ip link add to{n} up type veth peer name eth0 netns {host.holder.pid} && ip address add 10.0.{n}.1/24 dev to{n}")
        host.run(f"ip address add 10.0.{n}.2/24 dev eth0 && ip link set eth0 up && ip route add default via 10.0.{n}.1")
        return host

    yield connect
    for host in hosts:
        host.close()


def node_settings(settings, host):
    """The first node's settings, with another host's own id and advertised host."""
    advertised = re.sub(r"//\w+", f"//{host.name}", settings["advertised.listeners"])
    return settings | LONG_SESSION | {"node.id": host.name[-1], "advertised.listeners": advertised}


def set_up_cluster(network, page=None, prefix="host"):
    page = page or Page(CLUSTER, ["Set up a cluster"])
    hosts = [network(f"{prefix}{n}") for n in (1, 2, 3)]
    settings = properties(page.take("node.id").replace("host", prefix))
    for host in hosts:
        host.configure(node_settings(settings, host))

    hosts[0].run(page.take("format"))
    start = page.take("server.properties")
    for node in [host.start(start) for host in reversed(hosts)]:
        node.await_ready()
    for host in hosts:
        await_vote(host)
    hosts[0].await_healthy(page.take("status"))
    return hosts


def create_orders(hosts, replicas):
    """Creates `orders` with one partition on these brokers, and one record."""
    assignment = ":".join(map(str, replicas))
    hosts[0].run(f"ringlog kafka-topics --bootstrap-server localhost:9092 --create --topic orders --replica-assignment {assignment}")
    for host in hosts:
        host.await_topic("orders", replicas=replicas)
    hosts[0].run("echo book | ringlog produce orders")


def reassign(host, page):
    host.run(page.take("plan.json"))
    host.run(page.take("--execute"))
    verify = page.take("--verify")
    wait_for(lambda: "orders-0 is completed" in host.poll(verify).stdout)
    host.await_topic("orders", replicas=[1, 2, 3])


def rolling_restart(hosts, safe_to_stop="ringlog cluster safe-to-stop NODE_ID --wait 600", status="ringlog cluster status"):
    hosts[0].await_healthy(status)
    for host in hosts:
        host.run(safe_to_stop.replace("NODE_ID", str(host.settings["node.id"])))
        host.terminate()
        host.serve("ringlog server.properties")
        # Another broker's metadata could still be from before this restart.
        host.await_healthy(status)


def await_vote(host, describe="ringlog kafka-metadata-quorum --bootstrap-server localhost:9092 describe --status"):
    """Waits until the host is a voter with its current disk."""
    directory = re.search(r"directory.id=(.*)", (host.log_dir() / "meta.properties").read_text())[1]
    wait_for(lambda: re.search(f"CurrentVoters:.*{directory}", host.poll(describe).stdout))


def fourth_broker(network, first):
    host = network("host4")
    host.configure(node_settings(first.settings, host) | {"process.roles": "broker", "listeners": "PLAINTEXT://:9092"})
    return host


def node_ids(host):
    return [node["id"] for node in host.status().get("nodes", [])]


def test_every_command_is_run_or_has_a_reason():
    commands = [found for name in PAGES for found in commands_of(name)]
    assert [found for found in commands if found[:2] not in FOLLOWED and found not in NOT_RUN] == []
    assert set(NOT_RUN) <= set(commands)
    assert {it for it in FOLLOWED if it[0] in PAGES} <= {found[:2] for found in commands}


def test_commands_are_found_in_every_kind_of_markup():
    markdown = "# A\n`x`, `echo 0 \\| ringlog zero` and `ringlog\none`\n```sh\n# note\ntwo \\\n2  # why\na &&  # why\nb\n```\n## B\n* item\n  ```\n  three\n  ```\n"
    assert list(extract(markdown)) == [("A", "echo 0 | ringlog zero"), ("A", "ringlog one"), ("A", "two 2"), ("A", "a &&\nb"), ("B", "  three\n")]


@follows(GETTING_STARTED, "Start a broker", "Produce and consume", "Use Kafka's clients and tools", "Accept remote clients")
def test_a_first_broker(network, page):
    needs.program("kcat")
    host, client = network("broker.example"), network("client")
    broker = host.serve(page.take("ringlog"))
    assert (host.home / "ringlog-data" / "meta.properties").exists()
    get = "import urllib.request as r; print(r.urlopen('http://127.0.0.1:9644').headers.get_content_type())"
    assert host.run(shlex.join([sys.executable, "-c", get])) == "text/html\n"

    client.configure(servers.kafka_properties(9092, 9093, "kafka-logs"))
    assert client.serve(page.take("server.properties")).interrupt() == 0
    assert (client.home / "kafka-logs" / "meta.properties").exists()

    host.run(page.take("topics create"))
    host.run(page.take("produce"))
    assert sorted(re.findall(r"Partition:\d\t(.*)", host.run(page.take("consume")))) == ["alice\tbook", "bob\tlamp"]
    rows = [line.split() for line in host.run(page.take("groups describe")).splitlines() if line.startswith("orders")]
    assert sum(int(offset) for _, _, offset, *_ in rows) == 2
    assert {lag for _, _, _, _, lag, *_ in rows} == {"0"}

    assert sorted(host.run(page.take("kcat")).split()) == ["book", "lamp"]
    assert "PartitionCount: 3" in host.run(page.take("kafka-topics"))

    remote = "ringlog consume orders --exit -b broker.example:9092"
    client.run(remote, code=3)
    assert broker.interrupt() == 0
    host.serve(page.take("advertised.listeners"))
    assert sorted(client.run(remote).split()) == ["book", "lamp"]


@follows(GETTING_STARTED, "Run a broker for integration tests")
def test_a_broker_on_a_free_port(network, page):
    host = network("host1")
    broker = host.serve(page.take("mktemp").replace("mktemp -d", "mktemp -d -p ."))
    [address] = re.findall(r"(?m)^ready: .*?(127\.0\.0\.1:\d+)", "\n".join(broker.lines))
    assert host.run(f"echo hello | ringlog produce greetings -b {address} && ringlog consume greetings --exit -b {address}") == "hello\n"


@follows(GETTING_STARTED, "Keep old records in a bucket")
def test_a_first_tiered_topic(network, page):
    host = network("host1")
    host.serve(page.take("remote.log.storage.url"))
    host.run(page.take("topics create"))
    wait_for(lambda: host.topic("history").get("tiers"))
    wait_for((host.home / "bucket").is_dir)


@follows(GETTING_STARTED, "Try a failover")
def test_a_failover_on_one_machine(network, page):
    host = network("host1")
    cluster = host.serve(page.take("cluster start"))
    host.run(page.take("--create"))
    host.await_topic("events", replicas=[2, 1, 3])
    host.run(page.take("before"))
    host.await_healthy()

    host.run(page.take("kill"))
    host.run(page.take("after"))
    assert host.run(page.take("consume")) == "before\nafter\n"
    status = page.take("status")
    wait_for(lambda: re.search(r"(?ms)^ +2 [^\n]* down .*^events-0 +under-replicated +[13] ", host.run(status, code=1)))

    restarted = host.serve(page.take("ringlog start"))
    host.await_healthy()
    assert cluster.interrupt() == 0
    assert restarted.wait() == 0
    assert " 0A " not in host.run("cat /proc/net/tcp"), "a socket is still listening"


@follows(CLUSTER, "Set up a cluster", "Rolling restart", "Reassign partitions", "Change the replication factor")
def test_set_up_restart_and_reassign(network, page):
    first, *_ = hosts = set_up_cluster(network, page)
    create_orders(hosts, [2, 3])
    # The page sets the value that the cluster already has, so start from another one.
    first.run("ringlog configs set broker default min.insync.replicas=1")
    first.await_topic("orders", configs={"min.insync.replicas": "1"})
    first.run(page.take("configs set broker"))
    first.await_topic("orders", configs={"min.insync.replicas": "2"})

    # With two replicas, neither is safe to stop until the topic's min ISR is 1.
    first.run("ringlog cluster safe-to-stop 2", code=1)
    first.run("ringlog configs set topic orders min.insync.replicas=1")
    # The preferred leader restarts last, which leaves the election something to do.
    rolling_restart([hosts[0], hosts[2], hosts[1]], page.take("safe-to-stop"), page.take("status"))
    first.run(page.take("preferred"))
    first.await_topic("orders", leader=2)
    first.run("ringlog configs unset topic orders min.insync.replicas")

    reassign(first, page)
    first.run(ANY_DISK)
    first.run(page.take("set-replication-factor"))
    first.await_topic("orders", replicas=[1, 2])
    first.await_records("orders", ["book"])


@pytest.mark.full
@follows(CLUSTER, "Existing Kafka configurations")
def test_existing_kafka_configurations(network, page):
    settings = properties(Page(CLUSTER, ["Set up a cluster"]).take("node.id"))
    controllers = re.sub(r"\d@", "", settings.pop("controller.quorum.voters"))
    hosts = [network(f"host{n}") for n in (1, 2, 3)]
    for host in hosts:
        host.configure(node_settings(settings, host) | {"controller.quorum.bootstrap.servers": controllers})
    hosts[0].run(page.take("--standalone").replace("FILE", "server.properties"))
    for host in hosts:
        host.serve("ringlog server.properties")
        await_vote(host)

    combined, broker = network("new1"), network("new2")
    settings["controller.quorum.voters"] = "1@new1:9093"
    combined.configure(node_settings(settings, combined))
    broker.configure(node_settings(settings, broker) | {"process.roles": "broker", "listeners": "PLAINTEXT://:9092"})
    combined.run(page.take("format").replace("FILE", "server.properties"))
    for host in (combined, broker):
        host.serve("ringlog server.properties")
    create_orders([combined, broker], [1, 2])


@pytest.mark.full
@follows(CLUSTER, "Add or remove nodes", "Rebalance")
def test_a_broker_is_added_and_removed_twice(network, page):
    decommission, recommission, quorum = page.take("decommission"), page.take("recommission"), page.take("describe --status")
    plan, rebalance, moves = page.take("--dry-run"), page.take("--throttle"), page.take("moves")
    first, *_ = set_up_cluster(network)
    first.run(ANY_DISK)
    workload, added = Workload(first), fourth_broker(network, first)
    workload.change()

    def has_replicas():
        return any(4 in it["replicas"] for topic in workload.records for it in first.topic(topic)["partitions"])

    for _ in range(2):
        added.serve("ringlog server.properties")
        wait_for(lambda: node_ids(first) == [1, 2, 3, 4], every=0.3)
        first.await_healthy()
        first.run(plan)
        assert not has_replicas()
        first.run(rebalance)
        wait_for(has_replicas)
        first.run(moves)
        workload.check()
        workload.change()

        first.run(decommission)
        added.terminate()
        # The status lists a quorum observer for some seconds after its last fetch.
        wait_for(lambda: node_ids(first) == [1, 2, 3], every=0.5)
        first.await_healthy()
        assert "CurrentVoters" in first.run(quorum)
        workload.check()
        workload.change()

        # The next machine gets the same id.
        first.run(recommission)
        shutil.rmtree(added.log_dir())

    first.run(page.take("balancer.enable"))
    wait_for(lambda: re.search(r"balancer.enable +true", first.run("ringlog configs describe broker default")))


@pytest.mark.full
def test_a_controller_is_removed_and_added_twice(network):
    page = Page(CLUSTER, ["Add or remove nodes"])
    decommission, recommission = (page.take(f"{it} 4").replace("4", "3") for it in ("decommission", "recommission"))
    quorum = page.take("describe --status")
    first, _, third = set_up_cluster(network)
    first.run(ANY_DISK)
    fourth_broker(network, first).serve("ringlog server.properties")
    workload = Workload(first)
    workload.change()

    for keeps_disk in (True, False):
        first.await_healthy()
        first.run(decommission)
        third.terminate()
        workload.change()
        wait_for(lambda: node_ids(first) == [1, 2, 4], every=0.5)

        first.run(recommission)
        if not keeps_disk:
            shutil.rmtree(third.log_dir())
        third.serve("ringlog server.properties")
        if keeps_disk:
            third.run(quorum.replace("describe --status", "--command-config server.properties add-controller"))
        await_vote(third, quorum)
        first.await_healthy()
        first.run("ringlog cluster rebalance")
        workload.check()


@pytest.mark.full
@follows(CLUSTER, "Maintenance")
def test_maintenance(network, page):
    first, *_ = hosts = set_up_cluster(network)
    create_orders(hosts, [2, 1, 3])
    first.run(page.take("on 2"))
    first.await_topic("orders", leader=1)
    first.run(page.take("off 2"))
    first.await_topic("orders", leader=2)


@pytest.mark.full
@follows(CLUSTER, "Grow a single node into a cluster")
def test_a_single_node_grows(network, page):
    first, *_ = hosts = [network(f"host{n}") for n in (1, 2, 3)]
    first.serve("ringlog")
    first.run("echo book | ringlog produce orders")
    first.run(ANY_DISK)
    first.terminate()

    for host in hosts:
        host.serve(page.take(f"--listen {host.name}") + " --override broker.session.timeout.ms=60000")
    wait_for(lambda: first.poll("ringlog cluster safe-to-stop 1 --ignore-unreplicated -b host1:9092").returncode == 0, every=0.3)
    first.run(page.take("set-replication-factor"))
    first.await_healthy("ringlog cluster safe-to-stop 1 -b host1:9092")
    first.terminate()
    wait_for(lambda: hosts[1].poll("ringlog consume orders --exit -b host2:9092").stdout == "book\n")


@pytest.mark.full
@follows(RECOVERY, "Replace a failed disk or broker", "Unclean leader election")
def test_an_unclean_election_and_a_replaced_disk(network, page):
    status, describe, elect = page.take("status"), page.take("kafka-metadata-quorum"), page.take("unclean")
    first, second, third = hosts = set_up_cluster(network)
    create_orders(hosts, [2, 3])
    first.run("ringlog configs set topic orders min.insync.replicas=1")
    second.await_topic("orders", configs={"min.insync.replicas": "1"})

    # Node 3 misses a record, and returns when the only complete replica is gone.
    third.terminate()
    first.await_topic("orders", isr=[2])
    first.run("echo lost | ringlog produce orders")
    second.terminate()
    third.serve("ringlog server.properties")
    wait_for(lambda: [it["state"] for it in first.status().get("unhealthy_partitions", [])] == ["offline"])
    first.run(elect)
    first.await_topic("orders", leader=3)
    first.await_records("orders", ["book"])

    second.serve("ringlog server.properties")
    wait_for(lambda: "node 2 has set aside records of orders-0" in first.poll(status).stdout)
    first.run("ringlog strays delete --all --force")
    first.await_healthy(status)
    third.terminate()
    shutil.rmtree(third.log_dir())
    third.serve("ringlog server.properties")
    await_vote(third, describe)
    third.await_healthy(status)

    # Without node 2, this takes both the vote and the replica of the rebuilt node.
    second.terminate()
    first.run("ringlog configs set topic orders retention.ms=-1")
    first.await_topic("orders", leader=3)
    first.await_records("orders", ["book"])


@pytest.mark.full
@follows(RECOVERY, "If two of three disks are lost")
def test_recovery_from_the_last_disk(network, page):
    *lost, survivor = hosts = set_up_cluster(network)
    create_orders(hosts, [1, 2, 3])
    assert survivor.run("ringlog consume orders --group billing --offset start --exit") == "book\n"
    survivor.await_healthy()
    for host in lost:
        host.started[-1].stop()
        shutil.rmtree(host.log_dir())
    survivor.terminate()

    assert "is now the only voter" in survivor.run("echo yes | " + page.take("cluster recover"))
    for host in [survivor, *lost]:
        host.serve("ringlog server.properties")
    assert "The recovery is finished" in survivor.run(page.take("--finish"))
    survivor.await_healthy()
    lost[0].run("echo lamp | ringlog produce orders")
    assert lost[0].run("ringlog consume orders --group billing --offset start --exit") == "lamp\n"


@pytest.mark.full
@follows(CLUSTER, "Replication over QUIC")
def test_a_rolling_restart_switches_to_quic(network, page):
    needs.program("openssl")
    first, *_ = hosts = set_up_cluster(network)
    create_orders(hosts, [1, 2, 3])
    first.run(page.take("openssl"))
    settings = properties(page.take("inter.broker.transport"))
    for host in hosts:
        host.run("install -D ../host1/nodes.pem /etc/ringlog/nodes.pem")
        host.configure(host.settings | settings)
        assert host.udp_received() == 0

    rolling_restart(hosts)
    first.run("echo lamp | ringlog produce orders")
    first.await_records("orders", ["book", "lamp"])
    assert all(host.udp_received() for host in hosts)

    local = network("client")
    cluster = local.serve(page.take("cluster start"))
    local.await_healthy()
    assert local.udp_received()
    assert cluster.interrupt() == 0


def with_orders(network):
    """A standalone broker on the package's log directory, with one record in `orders`."""
    host = network("host1")
    host.configure({"log.dirs": "/var/lib/ringlog", "group.initial.rebalance.delay.ms": 0})
    host.serve("ringlog server.properties")
    host.run("echo book | ringlog produce orders")
    return host


def copies_of(host):
    """The directory that has the copies of the host's log directory."""
    return host.home / "var/backups/ringlog-copies" / host.log_dir().relative_to("/")


def contents(directory):
    return {path.relative_to(directory): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@follows(RECOVERY, "Copy log directories")
def test_a_log_directory_is_copied_and_restored_twice(network, page):
    back_up, restore = page.take("unverified"), page.take("mktemp")
    host = with_orders(network)
    workload = Workload(host)

    def while_stopped(line):
        host.terminate()
        host.run(line)
        host.serve("ringlog server.properties")

    # The second time, the log directory is a mount point, which cannot be renamed.
    for prepare in ("true", "mkdir /var/lib/ringlog/lost+found && mount --bind /var/lib/ringlog /var/lib/ringlog"):
        while_stopped(prepare)
        for _ in range(2):
            workload.change()
            while_stopped(back_up)
        assert len(list(copies_of(host).glob("copy-*"))) == 1
        backed_up = workload.copy()

        workload.change()
        host.run("ringlog topics delete orders")
        while_stopped(restore)
        workload = backed_up
        workload.check()
        host.await_records("orders", ["book"])
    assert len(list(host.home.glob("var/lib/ringlog.old-*/meta.properties"))) == 2

    # A new machine has no log directory. The kernel closes an exited broker's io_uring files in the background, so unmount lazily.
    while_stopped(f"umount -l /var/lib/ringlog && rm -r /var/lib/ringlog && {restore}")
    workload.change()


@pytest.mark.full
def test_the_log_directories_of_a_cluster_are_copied_and_restored_twice(network):
    back_up, restore = Page(RECOVERY, ["Copy log directories"]).unused
    hosts = set_up_cluster(network)
    workload = Workload(hosts[0])
    for host in hosts:
        # The last node to stop cannot end its session, and waits for it to expire at the next start.
        host.configure(host.settings | clusters.LONG_TIMEOUTS)

    def while_all_are_stopped(line):
        for host in hosts:
            host.terminate()
            host.run(line)
        for node in [host.start("ringlog server.properties") for host in hosts]:
            node.await_ready()
        hosts[0].await_healthy()

    for _ in range(2):
        workload.change()
        while_all_are_stopped(back_up)
        backed_up = workload.copy()
        workload.change()
        while_all_are_stopped(restore)
        workload = backed_up
        workload.check()
    workload.change()


def test_no_comment_interrupts_a_chain_of_commands():
    """An interactive zsh runs `#` as a command. That ends the chain, so the rest runs even after a failure."""
    for page in (servers.ROOT / "docs").glob("*.md"):
        assert not re.findall(r"(?m)^.*(?:&&|\|\|)\s+#.*", page.read_text()), page.name


def test_a_failed_copy_or_restore_destroys_nothing(network):
    back_up, restore = Page(RECOVERY, ["Copy log directories"]).unused
    host = with_orders(network)
    host.terminate()
    data, latest = host.log_dir(), copies_of(host) / "latest"
    segment = data / "orders-0" / f"{0:020}.log"

    def interrupt_everywhere(line):
        """Kills the shell before its first command, then before its second, and so on until it gets through."""
        for n in itertools.count(1):
            done = host.poll(f"trap '((++n < {n})) || kill -9 $$' DEBUG; {line}")
            if done.returncode != -signal.SIGKILL:
                assert done.returncode == 0 and n > 5, done
                return
            yield

    old = contents(data)
    assert host.poll(restore).returncode != 0, "there is no backup yet"
    assert contents(data) == old
    host.run(back_up)

    # The backup's disk is full, the copy is corrupt, the original is corrupt, and the broker's volume is not mounted.
    assert host.poll(f"ulimit -f 0; {back_up}").returncode != 0
    host.run(f'cp() {{ command cp "$@" && sed -i s/book/boot/ "$3"/orders-0/*.log; }}; {back_up}', code=1)
    segment.write_bytes(segment.read_bytes().replace(b"book", b"boot"))
    host.run(back_up, code=1)
    shutil.rmtree(data)
    data.mkdir()
    host.run(back_up, code=2)
    assert contents(latest) == old

    assert host.poll(f"ulimit -f 0; {restore}").returncode != 0
    for _ in interrupt_everywhere(restore):
        assert contents(latest) == old
    assert contents(data) == old

    host.serve("ringlog server.properties")
    host.run("echo lamp | ringlog produce orders")
    assert "in use" in host.poll(back_up).stderr
    assert contents(latest) == old
    replaced = set(host.home.glob("var/lib/ringlog.old-*"))
    assert "in use" in host.run(restore, code=1)
    assert set(host.home.glob("var/lib/ringlog.old-*")) == replaced
    host.terminate()
    new = contents(data)
    for _ in interrupt_everywhere(back_up):
        assert contents(latest) in (old, new)
    assert contents(latest) == new
    assert sorted(copies_of(host).iterdir()) == [latest.resolve(), latest]

    # A partition that is a link to another disk is copied too.
    (data / "orders-0").rename(host.home / "elsewhere")
    (data / "orders-0").symlink_to(host.home / "elsewhere")
    host.run(f"{back_up} && rm -r elsewhere")
    assert contents(latest) == new


@follows(RECOVERY, "Full disk")
def test_disk_space_is_freed(network, page):
    host = with_orders(network)
    host.run("ringlog topics create old")
    assert re.search(r"(?m)^orders ", host.run(page.take("log-dirs")))
    host.run(page.take("retention.ms"))
    host.await_topic("orders", configs={"retention.ms": "86400000"})
    host.run(page.take("topics delete"))
    assert host.topic("old") == {}


@follows(RECOVERY, "Corrupt batch with no intact replica")
def test_a_corrupt_batch_is_skipped(network, page):
    host = with_orders(network)
    host.run("echo lamp | ringlog produce orders")
    host.terminate()
    segment = host.log_dir() / "orders-0" / f"{0:020}.log"
    segment.write_bytes(segment.read_bytes().replace(b"book", b"boot"))
    host.serve("ringlog server.properties")
    assert "would lose 1 offset (0 to 0)" in host.run(page.take("--dry-run"))
    host.run(page.take("skip-corrupt"))
    assert host.run("ringlog consume orders --exit") == "lamp\n"


@follows(RECOVERY, "Damaged metadata log")
def test_the_metadata_of_a_single_node_is_rebuilt(network, page):
    host = with_orders(network)
    host.terminate()
    shutil.rmtree(host.log_dir() / "__cluster_metadata-0")
    assert "orders" in host.run(page.take("--dry-run"))
    host.run(page.take("rebuild-metadata"))
    host.serve("ringlog server.properties")
    assert host.run("ringlog consume orders --exit") == "book\n"


@follows(RECOVERY, "Corrupt or missing segments", "Stray directories", "Read records from a stray directory")
def test_a_missing_segment_and_a_stray_directory(network, page):
    host = with_orders(network)
    host.terminate()
    assert "payload: book" in host.run(page.take("kafka-dump-log"))
    stray = host.log_dir() / "orders-0.ID-stray"
    (host.log_dir() / "orders-0").rename(stray)
    assert "accept-loss" in host.run(page.take("verify"), code=1)
    host.run(page.take("accept-loss"))
    host.serve("ringlog server.properties")
    assert host.run("ringlog consume orders --exit") == ""

    assert stray.name in host.run(page.take("strays list"))
    assert "Would keep" in host.run(page.take("--dry-run"))
    assert "Kept" in host.run(page.take("strays delete"), code=1)
    save_and_delete = f"{page.take('strays read')}\n{page.take('--force')}"
    host.run(save_and_delete)
    assert not stray.exists()
    # A second run must not empty the file, which may be the only copy.
    host.poll(f"sleep 1\n{save_and_delete}")
    assert any("book" in file.read_text() for file in host.home.glob("orders-*.jsonl"))
    record = json.loads(host.run("ringlog consume orders --exit -o json"))
    assert (record["offset"], record["value"]) == (1, "book")
