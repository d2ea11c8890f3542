"""Runs the commands of the manual's pages on topics, security, regions and commands, in the way that `test_manual.py` describes."""
import functools
import itertools
import json
import re
import shlex
import sys
import textwrap

import needs
import pytest
import servers
import test_manual
from clusters import Node
from ours import ours, wait_for
from realms import REALM, Realm
from secured import issue
from test_manual import FOLLOWED, Page, commands_of, follows, node_settings, properties
from workload import Workload

pytestmark = pytest.mark.ours
network = test_manual.network

TOPICS, SECURITY, CERTIFICATES, REGIONS, COMMANDS = PAGES = "topics.md", "security.md", "certificate-rules.md", "regions.md", "commands.md"
#: Sections whose examples are not run: the reason.
NOT_FOLLOWED = {
    (SECURITY, "OAuth"): "needs an identity provider",
    (SECURITY, "ACLs for groups"): "needs an identity provider; test_group_acls.py uses the same setting",
    (COMMANDS, "Broker"): "names the command; the page's first example runs it",
    (COMMANDS, "Local cluster"): "names the command; test_manual.py runs it",
}
EAST, WEST = "127.0.0.1:9092", "127.0.0.1:9192"


class Terminal:
    """Runs a page's commands on a host. As in a shell, a variable stays set for later commands."""

    def __init__(self, host, page, **placeholders):
        self.host, self.page, self.placeholders, self.variables = host, page, placeholders, []

    def take(self, fragment):
        """The page's next command, which must contain `fragment`."""
        while re.fullmatch(r'\w+=".*"', self.page.unused[0]):
            self.variables.append(self.page.take("="))
        line = self.page.take(fragment)
        for name, value in self.placeholders.items():
            line = re.sub(rf"\b{name}\b", value, line)
        return line

    def run(self, fragment, code=0):
        return self.type(self.take(fragment), code)

    def type(self, line, code=0):
        """Runs a line that need not be on the page."""
        return self.host.run("; ".join([*self.variables, line]), code)


def with_broker(network, page):
    host = network("host1")
    host.serve("ringlog --override group.initial.rebalance.delay.ms=0")
    return host, Terminal(host, page)


def committed(host, group):
    """The group's offsets in `orders`, by partition."""
    rows = [line.split() for line in host.run(f"ringlog groups describe {group}").splitlines() if line.startswith("orders")]
    return {int(partition): int(offset) for _, partition, offset, *_ in rows}


def records(host, topic, options=""):
    return [json.loads(line) for line in host.run(f"ringlog consume {topic} --exit -o json {options}").splitlines()]


def test_every_section_with_commands_is_followed_or_has_a_reason():
    sections = {found[:2] for name in PAGES for found in commands_of(name)}
    assert sections == {it for it in FOLLOWED if it[0] in PAGES} | set(NOT_FOLLOWED)


@follows(TOPICS, "Topics, groups and transactions", "Topics", "Compacted topics")
def test_topics(network, page):
    host, terminal = with_broker(network, page)
    terminal.run("topics create")
    terminal.run("produce")
    assert sorted(terminal.run("consume").split()) == ["book", "lamp"]
    assert "billing" in terminal.run("groups describe")
    assert sum(committed(host, "billing").values()) == 2
    host.await_topic("orders", configs={"retention.ms": "2592000000"})

    terminal.run("create users")
    assert re.search(r"(?ms)^orders +3 .*^users +1 ", terminal.run("topics list"))
    assert "retention.ms" in terminal.run("topics describe")
    terminal.run("add-partitions")
    settings = [("retention.bytes", 10 << 30), ("retention.ms", -1), ("segment.ms", 3_600_000), ("min.insync.replicas", 2),
                ("max.message.bytes", 8 << 20), ("compression.type", "zstd")]
    for key, value in settings:
        terminal.run(key)
        assert host.topic("orders")["configs"][key] == str(value)
    assert "cleanup.policy" in terminal.run("--all")
    terminal.run("configs unset")
    assert "min.insync.replicas" not in host.topic("orders")["configs"]

    host.run("seq 1000 | ringlog produce orders --partition 0")
    assert len(re.findall(r"(?m)^orders", terminal.run("offsets"))) == 6
    assert "ringlog-data" in terminal.run("log-dirs")
    assert terminal.run("--by-topic").splitlines()[1].startswith("orders ")
    assert "1000" in terminal.run("delete-records")
    assert records(host, "orders") != []
    terminal.run(":end")
    assert records(host, "orders") == []
    terminal.run("cleanup.policy=compact")
    terminal.run("topics delete")
    assert host.topic("orders") == {}

    terminal.run("null")
    assert [(it["key"], it["value"]) for it in records(host, "users")] == [("alice", None)]


@follows(TOPICS, "Topic policies")
def test_topic_policies(network, page):
    host, terminal = with_broker(network, page)
    terminal.run("topic.policy")
    host.run("ringlog topics create shop.orders")
    for words, rule in [("orders", "name.pattern"), ("shop.a --partitions 51", "max.partitions"), ("shop.a --config retention.ms=-1", "configs"),
                        ("shop.a --config cleanup.policy=compact", "configs")]:
        assert f"Violation of topic.policy.{rule}" in terminal.type(f"ringlog topics create {words} 2>&1", code=1)


@follows(TOPICS, "Produce and consume", "Consumer groups")
def test_records_and_offsets(network, page):
    host, terminal = with_broker(network, page)
    host.run("seq 0 49 | ringlog produce orders")
    terminal.run("--header")
    last = terminal.run("--offset -10").splitlines()
    assert len(last) == 10 and all(part in last[-1] for part in ("alice", "source", "book"))
    assert len(terminal.run("@-1h").split()) == 51
    assert terminal.run("--max 1") == "42\n"
    assert terminal.run("wc -l") == "51\n"
    terminal.run("kafka-console-producer")
    consumer = host.start(terminal.take("kafka-console-consumer"))
    wait_for(lambda: consumer.lines[50:] == ["book", "book"])
    consumer.interrupt()

    host.run("ringlog consume orders --group billing --offset start --exit")
    for fragment in ("groups list", "groups describe", "groups status"):
        assert "billing" in terminal.run(fragment)
    for fragment, offset in [("earliest", 0), ("latest", 52), ("@-1h", 0), ("@2026", 0), ("--to 42", 42), ("+1", 43)]:
        terminal.run(fragment)
        assert committed(host, "billing") == {0: offset}
    terminal.run("delete-offsets")
    assert committed(host, "billing") == {}
    terminal.run("groups delete")
    host.run("ringlog groups describe billing", code=5)

    host.run("ringlog consume orders --group billing --offset start --exit")
    terminal.run("--export")
    terminal.run("--from-file")
    assert committed(host, "billing-v2") == {0: 52}


@follows(TOPICS, "Transactions", "Stuck consumers and hanging transactions")
def test_transactions(network, page):
    host, terminal = with_broker(network, page)
    program = terminal.take("commit_transaction")
    host.run(shlex.join([sys.executable, "-c", program]))
    # The coordinator confirms a commit before it has written the markers.
    consume = terminal.take("--committed")
    wait_for(lambda: host.run(consume) == "42\n")

    # The same producer again, which now exits in the middle of its transaction.
    host.run(shlex.join([sys.executable, "-c", program.replace("commit_transaction", "flush").replace("})", ', "transaction.timeout.ms": 900000})')]))
    host.run("echo later | ringlog produce invoices")
    assert host.run(consume) == "42\n"
    terminal.placeholders["ID"] = "billing-1"
    assert "billing-1" in terminal.run("--open")
    terminal.run("abort")
    wait_for(lambda: host.run(consume) == "42\nlater\n")
    assert "billing-1" in terminal.run("describe")
    terminal.run("find-hanging")


@follows(TOPICS, "Share groups", "Dead-letter topics", "Streams groups")
def test_share_and_streams_groups(network, page):
    host, terminal = with_broker(network, page)
    for fragment in ("topics create", "share.auto.offset.reset", "produce"):
        terminal.run(fragment)
    worker = terminal.take("share-consumer")
    assert sorted(map(int, host.run(worker).split())) == list(range(1, 101))
    assert re.search(r"(?m)^jobs +0 +100 ", terminal.run("groups describe"))

    for fragment in ("share.version=2", "dlq.jobs", "configs set group"):
        terminal.run(fragment)
    host.run("echo poison | ringlog produce jobs")
    host.run(worker.replace("--max-messages 100", "--max-messages 1 --reject"))
    [letter] = wait_for(lambda: records(host, "dlq.jobs"))
    assert letter["value"] == "poison" and "__dlq.errors.offset" in str(letter["headers"])

    terminal.run("standby")
    assert re.search(r"streams.num.standby.replicas +1", host.run("ringlog configs describe group my-app"))


@follows(SECURITY, "Try a secure cluster", "Create, list and delete users", "ACLs", "Quotas")
def test_a_secure_cluster(network, page):
    needs.program("kcat")
    host = network("host1")
    terminal = Terminal(host, page)

    def shows(fragment, text):
        """Any of the three brokers may respond, and each learns of a change by itself."""
        line = terminal.take(fragment)
        wait_for(lambda: text in terminal.type(line))

    host.serve(terminal.take("--secure"))
    for fragment in ("topics create", "SCRAM-SHA-512", "acls allow"):
        terminal.run(fragment)
    produce = terminal.take("kcat")
    wait_for(lambda: host.poll(produce).returncode == 0)
    wait_for(lambda: "book" in terminal.type("ringlog consume orders --exit $admin"))
    assert "authorization failed" in host.poll(produce.replace("-t orders", "-t invoices")).stderr

    terminal.run("--user bob")
    shows("--describe", "'bob'")
    terminal.run("--delete-config")

    authorizer = properties(terminal.take("authorizer"))["authorizer.class.name"]
    assert authorizer in (host.home / "ringlog-cluster/node-1/server.properties").read_text()
    for fragment in ("consumer", "producer", "deny"):
        terminal.run(fragment)
    shows("acls list", "audit.")
    terminal.run("acls remove")
    shows("kafka-acls", "shipping-1")

    for fragment in ("--user alice", "--user-defaults", "--client"):
        terminal.run(fragment)
    shows("--describe", "producer_byte_rate=1048576")
    terminal.run("--delete-config")


def restart(host, settings):
    if host.started:
        host.terminate()
    host.configure(settings)
    host.serve("ringlog server.properties")


def connect(host, line, settings):
    """The exit code of a command that reads `client.properties`."""
    (host.home / "client.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return host.poll(line).returncode


@pytest.mark.full
@follows(SECURITY, "TLS", "mTLS", "SASL", "SASL/PLAIN", "Secrets")
def test_tls_and_sasl_on_one_broker(network, page):
    needs.program("openssl")
    host = network("host1")
    terminal = Terminal(host, page)
    for fragment in ("CN=ca", "CN=broker"):
        terminal.run(fragment)
    tls, trust = properties(page.take("listeners")), properties(page.take("security.protocol"))
    restart(host, tls)
    topics = page.take("topics list")
    assert connect(host, topics, trust) == 0
    # Python's default context verifies strictly, and rejects a CA without keyUsage.
    handshake = ("import socket, ssl; "
                 "ssl.create_default_context(cafile='ca.pem').wrap_socket(socket.create_connection(('localhost', 9092)), server_hostname='localhost')")
    host.run(shlex.join([sys.executable, "-c", handshake]))

    terminal.run("CN=alice")
    mtls, alice = tls | properties(page.take("ssl.client.auth")), trust | properties(page.take("alice.pem"))
    restart(host, mtls)
    assert connect(host, topics, trust) != 0
    assert connect(host, topics, alice) == 0
    assert "User:CN=alice" in terminal.run("principal")

    for name, line in itertools.product(("bob", "carol"), Page(CERTIFICATES, ["Trust one client without a CA"]).unused):
        host.run(line.replace("bob", name))
    restart(host, mtls | {"ssl.truststore.location": "trust.pem"})
    for name in ("bob", "carol"):
        assert connect(host, topics, alice | {"ssl.keystore.location": f"{name}.pem"}) == 0

    host.terminate()
    host.configure(sasl := tls | properties(page.take("SASL_SSL")))
    terminal.run("--add-scram")
    host.serve("ringlog server.properties")
    admin = trust | properties(page.take("sasl.jaas.config"))
    assert connect(host, topics, admin) == 0
    assert connect(host, topics, {key: value.replace("change-me", "wrong") for key, value in admin.items()}) == 4

    # The keystore now has a password, which only the config provider knows.
    host.run("openssl pkcs12 -export -in broker.pem -out broker.p12 -passout pass:secret && echo store=secret > secrets")
    plain, secrets = properties(page.take("PLAIN")), properties(page.take("config.providers").replace("/etc/ringlog", str(host.home)))
    restart(host, sasl | plain | secrets | {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": "broker.p12"})
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="change-me";'
    assert connect(host, topics, admin | {"sasl.mechanism": "PLAIN", "sasl.jaas.config": login}) == 0


FOLLOWED.update([(CERTIFICATES, "Trust one client without a CA"), (SECURITY, "Kerberos")])


def test_a_client_logs_in_with_kerberos(tmp_path, monkeypatch):
    page = Page(SECURITY, ["Kerberos"])
    broker = page.take("keyTab").replace("/etc/ringlog", str(tmp_path)).replace("host1@EXAMPLE.COM", f"localhost@{REALM}")
    client = {"security.protocol": "SASL_SSL", "ssl.truststore.location": tmp_path / "ca.pem", **properties(page.take("useTicketCache"))}
    assert not page.unused

    with Realm(tmp_path) as realm:
        for name, value in realm.environment.items():
            monkeypatch.setenv(name, value)
        node = Node(tmp_path, 1)
        tls = {"listeners": f"SASL_SSL://{node.address}", "ssl.keystore.location": issue(tmp_path, "broker", "/CN=broker")}
        with node.started(tls | properties(broker)):
            realm.kinit("alice")
            ours("topics", "list", "-b", node.address, "--command-config", servers.write_properties(tmp_path / "client", client))


@follows(SECURITY, "TLS between nodes")
def test_certificates_are_renewed_and_the_ca_is_replaced_twice(network, page):
    needs.program("openssl")
    tls, mtls = Page(SECURITY, ["TLS"]), Page(SECURITY, ["mTLS"])
    create_ca, sign_broker, sign_alice = tls.take("CN=ca"), tls.take("CN=broker"), mtls.take("CN=alice")
    settings = properties(Page(test_manual.CLUSTER, ["Set up a cluster"]).take("node.id"))
    settings |= properties(tls.take("keystore") + mtls.take("ssl.client.auth") + page.take("listeners")) | {"ssl.truststore.location": "trust.pem"}
    first, *_, last = hosts = [network(f"host{n}") for n in (1, 2, 3)]
    (first.home / "client.properties").write_text(tls.take("truststore").replace("ca.pem", "trust.pem") + mtls.take("alice.pem"))
    workload = Workload(first, "-b host1:9092 --command-config client.properties")
    status = f"ringlog cluster status {workload.options}"

    def handshake(host, keystore):
        """With TLS 1.2, the handshake itself fails if the broker rejects the client."""
        return first.poll(f"openssl s_client -tls1_2 -connect {host.name}:9092 -cert {keystore}")

    def await_trust(keystore, code):
        wait_for(lambda: all(handshake(host, keystore).returncode == code for host in hosts), every=0.2)

    def trust(*files):
        for host in hosts:
            first.run(f"cat {' '.join(files)} > ../{host.name}/trust.pem")

    def sign_all():
        first.run(f"{create_ca}\n{sign_alice}")
        for host in hosts:
            host.run(f"cp -n ../host1/ca.key ../host1/ca.pem .; {sign_broker.replace('localhost', host.name)}")

    def await_new_certificates():
        for host in hosts:
            certificate = host.run("openssl x509 -in broker.pem")
            wait_for(lambda host=host, certificate=certificate: certificate in handshake(host, "alice.pem").stdout, every=0.2)

    sign_all()
    trust("ca.pem")
    for host in hosts:
        host.configure(node_settings(settings, host))
    first.run("ringlog format server.properties")
    for node in [host.start("ringlog server.properties") for host in hosts]:
        node.await_ready()
    first.await_healthy(status)

    for _ in range(2):
        # The page's commands are repeated as they are, and must keep the CA.
        first.run("cp alice.pem old-alice.pem")
        sign_all()
        await_new_certificates()
        await_trust("old-alice.pem", 0)
        workload.change()

        # They keep it also if its key is stored elsewhere.
        first.run(f"cp ca.pem kept.pem && mv ca.key offline.key; {create_ca}; mv offline.key ca.key && cmp ca.pem kept.pem")
        # They keep the key if the certificate is elsewhere.
        first.run(f"cp ca.key kept.key && mv ca.pem away.pem; {create_ca}; mv away.pem ca.pem && cmp ca.key kept.key")

        first.run("cp ca.pem old-ca.pem && rm ../host?/ca.key ../host?/ca.pem")
        first.run(f"{create_ca}\n{sign_alice}")
        trust("old-ca.pem", "ca.pem")
        await_trust("alice.pem", 0)
        sign_all()
        await_new_certificates()
        trust("ca.pem")
        await_trust("old-alice.pem", 1)

        # Only new connections between the nodes use the new certificates.
        last.terminate()
        last.serve("ringlog server.properties")
        last.await_healthy(f"cd ../host1 && {status.replace('host1', last.name)}")
        workload.check()
    workload.change()


def start_regions(host, lines):
    clusters = [host.start(line) for line in lines]
    for cluster in clusters:
        cluster.await_ready()
    return clusters


def is_writable(host, address):
    return host.poll(f"echo probe | ringlog produce greetings -b {address}").returncode == 0


@follows(REGIONS, "Try two regions on one machine")
def test_two_regions(network, page):
    host = network("host1")
    terminal = Terminal(host, page)
    start_regions(host, [page.take("east"), page.take("west")])
    terminal.run("region add")
    terminal.run("produce")
    assert terminal.run("consume") == "hello\n"
    terminal.run("region status")
    assert not is_writable(host, WEST)

    switchover = terminal.take("switchover")
    assert "the other region follows this one" in host.run(switchover)
    host.run(f"echo again | ringlog produce greetings -b {WEST}")
    assert host.run(f"ringlog consume greetings --max 2 -b {EAST}") == "hello\nagain\n"

    # There and back, twice.
    workload = Workload(host)
    for primary, follower in [(WEST, EAST), (EAST, WEST)] * 2:
        workload.options = f"-b {primary}"
        workload.change()
        if workload.round > 1:
            # The follower keeps a deleted topic, which blocks its successor.
            assert "staging" in host.poll(switchover.replace(WEST, follower)).stderr
            host.run(f"ringlog topics delete staging -b {follower}")
        assert "the other region follows this one" in host.run(switchover.replace(WEST, follower))
        for region in (follower, primary):
            workload.copy(options=f"-b {region}").check()
        assert is_writable(host, follower) and not is_writable(host, primary)


@pytest.mark.full
@follows(REGIONS, "Planned switchover", "Failover", "The consistent cut", "Failback")
def test_failover_and_failback_twice(network, page):
    switchover, failover, set_aside, status, save, cut_tail, unlink = map(
        page.take, ("switchover", "failover", "set-aside", "region status", ".jsonl", "--cut-tail", "region.role"))
    host = network("host1")
    start_east, start_west, *_ = Page(REGIONS, ["Try two regions on one machine"]).unused
    east, west = start_regions(host, [start_east, start_west])
    host.run(f"ringlog region add --from {EAST} -b {WEST} && seq 300 | ringlog produce orders && ringlog topics create greetings")
    workload = Workload(host)

    def at(line, address):
        return re.sub(r"\b(FOLLOWER|PROMOTED|OLD)\b", address, line)

    def has_diverged(offset):
        done = host.poll(at(status, EAST))
        return done.returncode == 1 and re.search(f"orders.*{offset}", done.stdout) and "--cut-tail" in done.stdout + done.stderr

    for offset in (300, 301):
        workload.change()
        if workload.round > 1:
            host.run(f"ringlog topics delete staging -b {WEST}")
        workload.copy(options=f"-b {WEST}").check()
        host.run(f"ringlog consume orders -p 0 --offset {offset - 1} --max 1 -b {WEST}")

        # East takes a record that never reaches west, and fails.
        west.interrupt()
        host.run(f"echo unreplicated-{offset} | ringlog produce orders -b {EAST}")
        east.interrupt()
        west = host.serve(start_west)
        host.run(at(failover, WEST))
        host.run(at(set_aside, WEST))
        host.run(f"echo new | ringlog produce orders -b {WEST}")

        east = host.serve(start_east)
        wait_for(functools.partial(has_diverged, offset))
        host.run(at(save, EAST).replace("300", str(offset)))
        host.run(at(cut_tail, EAST))
        assert host.run(f"ringlog consume orders -p 0 --offset {offset} --max 1 -b {EAST}") == "new\n"
        assert not is_writable(host, EAST)
        host.run(at(switchover, EAST))
        workload.check()

    saved = [json.loads(file.read_text())["value"] for file in sorted(host.home.glob("orders-0*.jsonl"))]
    assert saved == ["unreplicated-300", "unreplicated-301"]
    assert not is_writable(host, WEST)
    host.run(at(unlink, WEST))
    wait_for(lambda: is_writable(host, WEST))


@pytest.mark.full
@follows(REGIONS, "TLS, SASL and ACLs")
def test_a_link_between_secure_regions(network, page):
    host = network("host1")
    lines = [line.replace("cluster start", "cluster start --secure") for line in Page(REGIONS, ["Try two regions on one machine"]).unused[:2]]
    for cluster in start_regions(host, lines):
        assert cluster.interrupt() == 0
    host.run("mkdir -p /etc/ringlog && cat east/ca.pem west/ca.pem > /etc/ringlog/both.pem")
    settings = host.localize(textwrap.dedent(page.take("region.sasl.jaas.config")))
    for region in ("east", "west"):
        with (host.home / region / "node-1/server.properties").open("a") as file:
            file.write(settings)
    start_regions(host, lines)

    grant = "\n".join(["set -e", *(page.take(fragment) for fragment in ("admin=", "--user link", "--cluster", "--topic", "--group"))])
    host.run(grant)
    host.run(grant.replace("9092", "9192").replace("east", "west"))
    host.run(page.take("region add"))

    east, west = f"-b {EAST} --command-config east/client.properties", f"-b {WEST} --command-config west/client.properties"
    host.run(f"echo hello | ringlog produce greetings {east}")
    assert "the other region follows this one" in host.run(f"ringlog region switchover {west} --from-config east/client.properties")
    host.run(f"echo again | ringlog produce greetings {west}")
    assert host.run(f"ringlog consume greetings --max 2 {east}") == "hello\nagain\n"


@follows(REGIONS, "Clients over QUIC")
def test_clients_over_quic(network, page):
    needs.program("kcat")
    host, client = network("broker.example"), network("client")
    broker = host.serve(page.take("--transport quic"))
    terminal = Terminal(client, page, FINGERPRINT=re.search(r"#sha256:(\w+)", "\n".join(broker.lines))[1])
    client.serve(terminal.take("gateway"))
    terminal.run("kcat")
    assert terminal.run("consume") == "hello\n"
    assert host.udp_received()
    assert list((client.home / ".local/state/ringlog/gateway").glob("*.ports"))


@follows(COMMANDS, "Commands", "Client", "CSV input", "Kafka's tools", "Shell completion and man pages")
def test_commands(network, page):
    host = network("host1")
    terminal = Terminal(host, page)
    host.serve(page.take("ringlog &"))
    terminal.run("produce")
    assert terminal.run("consume") == "hello\n"
    assert "greetings" in terminal.run("kafka-topics").split()

    terminal.run("produce copy")
    terminal.run("produce logins")
    terminal.run("people.csv")
    terminal.run("--input csv")
    written = [(it["key"], it["value"]) for topic in ("copy", "logins", "people") for it in records(host, topic)]
    assert written == [(None, "hello"), ("ann", '{"user": "ann"}'), ("007", '{"id":"007","name":"Ann"}')]

    host.run(page.take("kafka-topics …").replace("…", "--help"))
    terminal.run("install-links")
    assert "people" in terminal.run("kafka-topics.sh").split()

    for fragment in ("mkdir", "completions", "manuals"):
        terminal.run(fragment)
    assert "complete " in (host.home / ".local/share/bash-completion/completions/ringlog").read_text()
    assert (host.home / ".local/share/man/man1/ringlog.1").exists()


@pytest.mark.full
@follows(COMMANDS, "Performance tests")
def test_performance_tests(network, page):
    _, terminal = with_broker(network, page)
    assert "10000 records sent" in terminal.run("producer-perf-test")
    assert ", 10000, " in terminal.run("consumer-perf-test")
    assert "Percentiles" in terminal.run("e2e-latency")
