"""Kerberos with a real KDC: clients and commands, errors that name their cause, floods, and clusters whose tickets expire."""
import contextlib
import fcntl
import pathlib
import re
import resource
import select
import socket
import struct
import subprocess
import time

import charts
import needs
import pytest
import raw
import servers
from clusters import LONG_TIMEOUTS, Cluster, Load, Node, over_quic
from migrations import SMALL, Site, Walker, plan, status
from ours import Running, command, ours, wait_for
from realms import AUTHORIZER, REALM, SERVICE, Login, Realm, challenge, exchange, handshake, send_token, sized
from secured import issue

pytestmark = pytest.mark.ours
ENTRY = "listener.name.clear.gssapi.sasl.jaas.config"
#: A ticket is refused 25 s after it was issued.
SHORT_TICKETS = {"lifetime_s": 15, "skew_s": 10}


@pytest.fixture
def realm(request, tmp_path, monkeypatch):
    with Realm(tmp_path, **getattr(request, "param", {})) as realm:
        for name, value in {**realm.environment, "LOG_DIR": str(tmp_path)}.items():
            monkeypatch.setenv(name, value)
        yield realm


def kerberize(cluster, realm, settings=None, between="CLEAR"):
    """Adds the listeners CLEAR and TLS. Nodes authenticate to each other with Kerberos. PLAINTEXT remains for the test's own checks."""
    for node in cluster.nodes:
        node.clear, node.tls = servers.free_port(), servers.free_port()
        listeners = f"PLAINTEXT://{node.address},CLEAR://{{0}}:{node.clear},TLS://{{0}}:{node.tls}"
        node.configure({
            **realm.listeners("CLEAR", "TLS", "CONTROLLER"), "inter.broker.listener.name": between,
            "listeners": f"{listeners.format('127.0.0.1')},CONTROLLER://{node.controller}", "advertised.listeners": listeners.format("localhost"),
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLEAR:SASL_PLAINTEXT,TLS:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
            "ssl.keystore.type": "PEM", "ssl.keystore.location": issue(realm.folder, f"node-{node.id}", "/CN=node", "DNS:localhost,IP:127.0.0.1"),
            "ssl.truststore.type": "PEM", "ssl.truststore.location": realm.folder / "ca.pem",
            **AUTHORIZER, "super.users": "User:kafka;User:alice;User:ANONYMOUS", **cluster.settings, **(settings or {})})
    return cluster


def single(realm, settings=None, **options):
    return kerberize(Cluster([Node(realm.folder, 1)], {"min.insync.replicas": 1, "offsets.topic.replication.factor": 1}), realm, settings, **options)


def three(realm, settings=None, **options):
    nodes = [Node(realm.folder, node_id) for node_id in (1, 2, 3)]
    return kerberize(Cluster(nodes, {**LONG_TIMEOUTS, "transaction.state.log.num.partitions": 3}), realm, settings, **options)


def over_tls(realm):
    return {"security.protocol": "SASL_SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": realm.folder / "ca.pem"}


def topics(port, file, *words, code=0):
    ran = ours("topics", *(words or ["list"]), "-b", f"localhost:{port}", "--command-config", file, code=code)
    return ran.out.decode() + ran.err


def usage(node, field):
    return int(re.search(rf"{field}:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1])


class KerberosWalker(Walker):
    def __init__(self, cluster, realm, has_tls=False):
        self.realm, self.has_tls = realm, has_tls
        super().__init__(cluster, realm.folder)

    def line(self, cluster, folder):
        brokers = ",".join(f"localhost:{node.tls if self.has_tls else node.clear}" for node in cluster.nodes)
        file = self.realm.client(settings=over_tls(self.realm) if self.has_tls else {})
        return self.realm.java(servers.java_program("Walker", brokers), f"-Dwalker.config={file}")


def test_java_kcat_and_our_commands_log_in_with_and_without_tls(realm):
    with single(realm) as cluster:
        node = cluster.start()[1]
        cluster.create("t", 1, 1)
        files = []
        for port, ca, settings in [(node.clear, None, {}), (node.tls, realm.folder / "ca.pem", over_tls(realm))]:
            servers.run([*realm.kcat(port, ca), "-P", "-t", "t"], input=f"to {port}\n", timeout=60)
            assert servers.run([*realm.kcat(port, ca), "-C", "-t", "t", "-e"], timeout=60).stdout.endswith(f"to {port}\n")
            files.append(realm.client(settings={**settings, "bootstrap.servers": f"localhost:{port}"}))
            assert "t" in topics(port, files[-1]).split()
        assert servers.run(realm.java(servers.java_program("Logins", "t", *files)), timeout=120).stdout.split() == ["ok", "ok"]
        assert " WARN " not in "".join(line for line in node.said().splitlines() if "kerberos" in line.lower() or "GSSAPI" in line)


def test_commands_take_credentials_from_every_source(realm, monkeypatch):
    with single(realm) as cluster:
        port = cluster.start()[1].clear
        bare = {"sasl.jaas.config": None}
        assert "run kinit" in topics(port, realm.client(settings=bare), code=4)
        topics(port, realm.client(settings={**bare, "sasl.kerberos.keytab": realm.keytab("alice"), "sasl.kerberos.principal": "alice"}))

        (realm.folder / "jaas").write_text(f"KafkaClient {{ {realm.jaas('alice')} }};")
        with monkeypatch.context() as patch:
            patch.setenv("KRB5_CONFIG", realm.config_without_kdc())
            assert "Cannot find KDC" in topics(port, realm.client(), code=4)
            patch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={realm.folder}/jaas -Djava.security.krb5.conf={realm.config}")
            topics(port, realm.client(settings=bare))

        realm.kinit("alice", "-c", str(realm.folder / "other"))
        cached = f'com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true ticketCache="{realm.folder}/other";'
        topics(port, realm.client(settings={"sasl.jaas.config": cached}))
        both = realm.client(settings={"sasl.jaas.config": realm.jaas("alice", "/no/such/keytab").replace("storeKey", "useTicketCache")})
        assert re.search("cannot read the keytab /no/such/keytab: .* run kinit", topics(port, both, code=4))
        realm.kinit("alice")
        topics(port, realm.client(settings=bare))
        topics(port, both)


def test_rules_give_the_principal_of_acls(realm):
    for name in ("App/host", "guest/host"):
        realm.add(name)
    rules = "RULE:[2:$1@$0](App@.*)s/@.*/-user/L,RULE:[2:$1](kafka),RULE:[1:$1]"
    with single(realm, {"sasl.kerberos.principal.to.local.rules": rules}) as cluster:
        node = cluster.start()[1]
        cluster.create("mine", 1, 1), cluster.create("secret", 1, 1)
        ours("acls", "allow", "app-user", "describe", "--topic", "mine", "-b", node.address)
        listed = wait_for(lambda: "mine" in (it := topics(node.clear, realm.client("App/host"))) and it)
        assert "secret" not in listed
        assert "invalid credentials with SASL mechanism GSSAPI" in topics(node.clear, realm.client("guest/host"), code=4)
        node.says(f"sasl.kerberos.principal.to.local.rules gives guest/host@{REALM} no user name: no rule applies; add DEFAULT")


def test_a_start_names_what_is_missing(realm, monkeypatch):
    def refusal(settings=None):
        return ours("start", single(realm, settings)[1].file, code=1).err

    assert "cannot read the keytab /no/such/keytab: No such file" in refusal({ENTRY: realm.jaas("kafka/localhost", "/no/such/keytab")})
    assert f"has no usable key for kafka/elsewhere@{REALM}" in refusal({ENTRY: realm.jaas("kafka/elsewhere")})
    assert f"needs a keytab in {ENTRY}; or set another mechanism" in refusal({ENTRY: ""})
    assert "rule 2: expected DEFAULT or" in refusal({"sasl.kerberos.principal.to.local.rules": "DEFAULT,RULE:x"})

    # Only a node that has peers logs in. A single one may accept tickets for any principal.
    member = three(realm, {ENTRY: realm.jaas("kafka/localhost").replace(SERVICE, "*")})[1]
    assert "needs a principal's name instead of *" in ours("start", member.file, code=1).err

    for listener in ("CLEAR", "CONTROLLER"):
        member = three(realm, {f"listener.name.{listener.lower()}.sasl.kerberos.principal.to.local.rules": "RULE:[1:$1]"})[1]
        assert re.search(f"listener {listener}: .* principal {SERVICE} no user name", ours("start", member.file, code=1).err)

    other = realm.folder / "other.conf"
    with monkeypatch.context() as patch:
        patch.setenv("KAFKA_OPTS", "-Djava.security.krb5.realm=OTHER.TEST")
        assert "set default_realm = OTHER.TEST" in refusal()
        patch.setenv("KAFKA_OPTS", f"-Djava.security.krb5.conf={other}")
        other.write_text("[libdefaults]\ndns_lookup_realm = false\n")
        assert f"needs default_realm in {other}" in refusal()
        other.write_text(f"includedir {realm.folder}/missing\n")
        assert f"{other} or a file that it includes is unreadable" in refusal()

    # The loader finds this file before the library.
    (realm.folder / "libgssapi_krb5.so.2").touch()
    monkeypatch.setenv("LD_LIBRARY_PATH", str(realm.folder))
    assert re.search("GSSAPI library, which cannot be loaded: .* Install libgssapi-krb5-2", refusal())


def test_a_listener_for_clients_may_refuse_the_nodes_principal(realm):
    with single(realm, {"listener.name.tls.sasl.kerberos.principal.to.local.rules": "RULE:[1:$1]"}) as cluster:
        port = cluster.start()[1].tls
        topics(port, realm.client(settings=over_tls(realm)))
        assert "invalid credentials" in topics(port, realm.client("kafka/localhost", over_tls(realm)), code=4)


def test_a_node_without_kerberos_does_not_load_the_library(tmp_path):
    with Node(tmp_path, 1).started({}) as node:
        assert "gssapi" not in pathlib.Path(f"/proc/{node.process.pid}/maps").read_text()


def test_a_failed_login_names_its_cause(realm):
    realm.add("other/localhost")
    with single(realm) as cluster:
        node = cluster.start()[1]

        def refusal(settings):
            return topics(node.clear, realm.client(settings=settings), code=4)

        assert "the KDC does not know the service kafak/localhost; check sasl.kerberos.service.name" in refusal({"sasl.kerberos.service.name": "kafak"})
        assert f"the ticket is for another service than {SERVICE}" in refusal({"sasl.kerberos.service.name": "other"})
        node.says(f"other/localhost@{REALM}")
        assert "cannot read the keytab /no/such/keytab" in refusal({"sasl.jaas.config": realm.jaas("alice", "/no/such/keytab")})
        assert "only the first part" in topics(node.clear, realm.client(settings={"sasl.kerberos.service.name": SERVICE}), code=2)

        realm.add("bob"), realm.kadmin("cpw", "-randkey", "bob")
        for flag in ("-requires_preauth", "+requires_preauth"):
            realm.kadmin("modprinc", flag, "bob")
            assert f"the KDC has another key than FILE:{realm.keytab('bob')}" in refusal({"sasl.jaas.config": realm.jaas("bob")})

        # A ticket cache stores its machine's offset from the KDC's clock.
        realm.kinit("alice")
        Login()
        with open(realm.folder / "cache", "r+b") as cache:
            assert cache.read(8) == bytes.fromhex("0504000c00010008")
            cache.write(struct.pack(">i", 3600))
        assert "the clock skew is too great; synchronize the clocks" in refusal({"sasl.jaas.config": None})
        node.says("clock skew")

        realm.keytab("kafka").unlink()
        said = topics(node.clear, realm.client(), code=3)
        assert "instead of accepting the Kerberos ticket" in said and "run kinit again" in said
        node.says(f"cannot read the keytab {realm.keytab('kafka')}")


def test_a_replayed_login_is_refused_even_after_a_restart(realm):
    realm.kinit("alice")
    with single(realm) as cluster:
        node, login = cluster.start()[1], Login()
        with handshake(node.clear) as sock:
            assert exchange(sock, login.choice(exchange(sock, login.ticket))) == b""
        for _ in range(2):
            with handshake(node.clear) as sock:
                assert exchange(sock, login.ticket) is None
            node.says("its ticket is replayed")
            node.kill()
            cluster.start()
        assert (node.data / ".kerberos-replay-cache").exists()


@pytest.mark.full
def test_a_replay_cache_that_hangs_locks_no_client_out(realm):
    """The library waits for the file's lock as it would for a disk."""
    realm.kinit("alice")
    with single(realm) as cluster, contextlib.ExitStack() as stack:
        node = cluster.start()[1]
        topics(node.clear, realm.client())
        with open(node.data / ".kerberos-replay-cache", "r+b") as cache:
            fcntl.lockf(cache, fcntl.LOCK_EX)
            socks = [stack.enter_context(handshake(node.clear)) for _ in range(3)]
            for sock in socks:
                send_token(sock, Login().ticket)
            wait_for(lambda: len(select.select(socks, [], [], 0)[0]) == 2, seconds=25)
            topics(node.clear, realm.client())
        assert all(isinstance(challenge(sock), bytes) for sock in socks)


def test_only_a_complete_exchange_authenticates(realm):
    realm.kinit("alice")
    with single(realm) as cluster:
        node = cluster.start()[1]
        for token in (b"", b"\x60\x82\xff\xff", Login().ticket[:-9], bytes(200_000)):
            with handshake(node.clear) as sock:
                assert not isinstance(exchange(sock, token), bytes)

        def finish(last_token):
            with handshake(node.clear) as sock:
                login = Login()
                return exchange(sock, last_token(login, exchange(sock, login.ticket)))

        assert "invalid credentials" in finish(lambda _, offer: offer)
        assert "invalid credentials" in finish(lambda login, offer: login.choice(offer, b"\4\0\1\0"))
        assert "invalid credentials" in finish(lambda login, offer: login.choice(offer, b""))
        # kafka-python sends the broker's name as its authorization id.
        assert finish(lambda login, offer: login.choice(offer, b"\1\0\0\0kafka@localhost")) == b""

        with handshake(node.clear) as sock:
            send_token(sock, Login().ticket)
            raw.send(sock, 3, 0, raw.array([]))
            assert isinstance(challenge(sock), bytes) and challenge(sock) is None

        # After SaslHandshake v0 the last token has no response, so a request follows it at once.
        for is_valid in (True, False):
            with handshake(node.clear, version=0) as sock:
                login = Login()
                sock.sendall(sized(login.ticket))
                choice = login.choice(raw.receive(sock, struct.unpack(">i", raw.receive(sock, 4))[0]))
                sock.sendall(sized(choice if is_valid else choice[:-1]) + sized(struct.pack(">hhihi", 3, 0, 7, -1, 0)))
                assert raw.response(sock).take("i") == 1 if is_valid else sock.recv(1) == b""


def test_too_many_requests_behind_a_token_close_the_connection(realm):
    with single(realm) as cluster:
        node = cluster.start()[1]
        with handshake(node.clear) as sock:
            # Unlike Metadata, these requests are all dispatched at once.
            sock.sendall(sized(struct.pack(">hhih", 36, 1, 7, -1) + sized(b"token")) + sized(struct.pack(">hhih", 18, 0, 8, -1)) * 65)
            assert challenge(sock) is None
        node.says("it sent too much before its Kerberos token was verified")


def test_a_large_request_can_follow_the_last_raw_token(realm):
    realm.kinit("alice")
    with single(realm) as cluster, handshake(cluster.start()[1].clear, version=0) as sock:
        login = Login()
        sock.sendall(sized(login.ticket))
        choice = login.choice(raw.receive(sock, struct.unpack(">i", raw.receive(sock, 4))[0]))
        describe_groups = struct.pack(">hhihi", 15, 0, 7, -1, 40) + raw.string("g" * 20_000) * 40
        sock.sendall(sized(choice) + sized(describe_groups))
        assert raw.response(sock).take("i") > 0


def test_a_principal_without_a_user_name_is_refused_at_its_first_token(realm):
    realm.kinit("alice")
    with single(realm, {"sasl.kerberos.principal.to.local.rules": "RULE:[2:$1]"}) as cluster, handshake(cluster.start()[1].clear, version=0) as sock:
        sock.sendall(sized(Login().ticket))
        assert sock.recv(1) == b""


def test_a_key_with_a_wrong_version_number_works_only_for_its_principal(realm):
    realm.add("other/localhost"), realm.kinit("alice")
    realm.kadmin("ktadd", "-norandkey", "-k", realm.keytab("kafka"), "other/localhost")
    for name in ("kafka/localhost", "other/localhost"):
        realm.kadmin("modprinc", "-kvno", "9", name)
    with single(realm) as cluster:
        node = cluster.start()[1]
        topics(node.clear, realm.client())

        # A ticket names its service in clear text.
        with handshake(node.clear) as sock:
            assert exchange(sock, Login("other/localhost").ticket.replace(b"other", b"kafka")) is None
        node.says("the key that fits belongs to another principal")


def test_a_command_does_not_wait_for_a_kdc_that_hangs(realm):
    with single(realm) as cluster:
        port = cluster.start()[1].clear
        with realm.hanging():
            said = topics(port, realm.client(), code=3)
            assert "the KDC is unavailable: it has issued no Kerberos ticket within" in said and "is the KDC running" in said


def test_the_service_is_in_the_realm_of_its_host(realm, monkeypatch):
    with single(realm) as cluster:
        port, config = cluster.start()[1].clear, realm.folder / "client.conf"
        monkeypatch.setenv("KRB5_CONFIG", str(config))
        config.write_text(realm.config.read_text().replace(f"default_realm = {REALM}", ""))
        topics(port, realm.client())
        config.write_text(f"{realm.config.read_text()}[domain_realm]\nlocalhost = OTHER.TEST\n")
        assert "OTHER.TEST" in topics(port, realm.client(), code=4)


def test_nodes_replace_their_tickets_when_the_key_is_replaced(realm):
    """The tickets are valid for hours, and the keytab loses their key."""
    with three(realm, {"connections.max.reauth.ms": 1500}) as cluster:
        cluster.start().create("t", 3)
        before = realm.issued("AS_REQ", "kafka/localhost")
        realm.rotate("kafka/localhost")
        realm.kadmin("ktremove", "-k", realm.keytab("kafka"), "kafka/localhost", "old")
        wait_for(lambda: realm.issued("AS_REQ", "kafka/localhost") >= before + 3)
        with Load(cluster, "t") as load:
            load.goes_on()
        cluster.await_isr("t", 3)


def test_a_key_rotation_needs_no_restart(realm):
    realm.kinit("alice")
    with single(realm) as cluster:
        node, old = cluster.start()[1], [Login(), Login()]
        realm.rotate("kafka/localhost")
        topics(node.clear, realm.client())
        with handshake(node.clear) as sock:
            assert isinstance(exchange(sock, old[0].ticket), bytes)

        realm.kadmin("ktremove", "-k", realm.keytab("kafka"), "kafka/localhost", "old")
        with handshake(node.clear) as sock:
            assert exchange(sock, old[1].ticket) is None
        node.says("the keytab does not have the key of its ticket")


def test_the_charts_listener_accepts_every_name_in_its_keytab(realm):
    resources = charts.render(realm.folder, charts.KERBEROS)
    pod = resources["StatefulSet", "ringlog"]["spec"]["template"]["spec"]
    [container] = pod["containers"]
    [volume] = (it["name"] for it in pod["volumes"] if it.get("secret", {}).get("secretName") == "realm")
    [mount] = (it["mountPath"] for it in container["volumeMounts"] if it["name"] == volume)
    assert {"name": "KRB5_CONFIG", "value": f"{mount}/krb5.conf"} in container["env"]

    lines = charts.settings(resources).replace(f"{mount}/keytab", str(realm.keytab("kafka"))).splitlines()
    settings = dict(it.replace(".client.", ".tls.").split("=", 1) for it in lines if it.startswith("listener.name.client.") and ".sasl." in it)
    settings |= {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLEAR:SASL_PLAINTEXT,TLS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"}
    realm.add("kafka/bootstrap"), realm.add("other/localhost"), realm.kinit("alice")
    with single(realm, settings) as cluster:
        port = cluster.start()[1].tls
        for service, is_accepted in [("kafka/localhost", True), ("kafka/bootstrap", True), ("other/localhost", False)]:
            with handshake(port) as sock:
                assert isinstance(exchange(sock, Login(service).ticket), bytes) == is_accepted
        topics(port, realm.client())
        for name in ("admin", "admin/host", "ringlog-node"):
            realm.add(name)
            assert "invalid credentials" in topics(port, realm.client(name), code=4)


def test_a_thousand_logins_at_once_do_not_stop_a_producer(realm):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    realm.kinit("alice")
    with single(realm) as cluster:
        node = cluster.start()[1]
        cluster.create("t", 1, 1)
        with Load(cluster, "t") as load, contextlib.ExitStack() as stack:
            before_kib, threads = usage(node, "VmRSS"), usage(node, "Threads")
            tickets, started = [Login() for _ in range(1000)], time.monotonic()
            with realm.hanging():
                # A login may take 30 s, which is too short for a thousand consecutive round trips on a busy machine.
                logins = [(it, stack.enter_context(socket.create_connection(("127.0.0.1", node.clear), 60))) for it in tickets]
                for login, sock in logins:
                    raw.send(sock, 17, 1, raw.string("GSSAPI"))
                    send_token(sock, login.ticket)
                load.goes_on()
                for login, sock in logins:
                    assert raw.response(sock).take("h") == 0
                    send_token(sock, login.choice(challenge(sock)))
                assert [challenge(sock) for _, sock in logins] == [b""] * 1000
                load.goes_on()
            names = [it.read_text() for it in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/comm")]
            print("growth:", usage(node, "VmRSS") - before_kib, "KiB, and", len(names) - threads, "threads, after", time.monotonic() - started, "s")
            assert usage(node, "VmRSS") - before_kib < 64 << 10
            assert 9 <= sum(name.startswith("kerberos") for name in names) <= 11


@pytest.mark.parametrize("links", ["tcp", "tls", "quic"])
def test_nodes_authenticate_to_each_other(realm, links):
    settings = {"connections.max.reauth.ms": 1500, **(over_quic(realm.folder) if links == "quic" else {})}
    with three(realm, settings, between="TLS" if links == "tls" else "CLEAR") as cluster:
        cluster.start().create("t", 3)
        with Load(cluster, "t") as load:
            cluster[2].stop()
            cluster.start().await_isr("t", 3)
            load.goes_on()
        assert realm.issued("AS_REQ", "kafka/localhost") >= 4
        assert not any("authentication failed" in node.log.read_text() for node in cluster.nodes)


@pytest.mark.parametrize("realm", [SHORT_TICKETS], indirect=True)
@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.full
def test_no_record_is_lost_through_expiry_reauthentication_and_a_key_rotation(realm, has_tls):
    with three(realm, {"connections.max.reauth.ms": 4000}, between="TLS" if has_tls else "CLEAR") as cluster:
        cluster.start().create("kcat", 1)
        line = realm.kcat(cluster[1].tls, realm.folder / "ca.pem") if has_tls else realm.kcat(cluster[1].clear)
        with (open(realm.folder / "kcat.out", "w") as out, KerberosWalker(cluster, realm, has_tls) as walker, contextlib.ExitStack() as stack):
            producer = stack.enter_context(subprocess.Popen([*line, "-P", "-E", "-t", "kcat", "-Xenable.idempotence=true"], stdin=subprocess.PIPE, text=True))
            consumer = stack.enter_context(subprocess.Popen([*line, "-C", "-E", "-u", "-t", "kcat", "-o", "beginning"], stdout=out))
            stack.callback(producer.kill), stack.callback(consumer.kill)
            sent = []

            def outlast_tickets():
                end = time.monotonic() + sum(SHORT_TICKETS.values()) + 1
                while time.monotonic() < end:
                    # kcat reads its input in blocks.
                    sent.append(f"{len(sent):04096}")
                    print(sent[-1], file=producer.stdin, flush=True)
                    walker.goes_on()

            outlast_tickets()
            realm.rotate("kafka/localhost")
            outlast_tickets()
            realm.kadmin("ktremove", "-k", realm.keytab("kafka"), "kafka/localhost", "old")
            outlast_tickets()

            producer.stdin.close()
            assert producer.wait(90) == 0
            wait_for(lambda: (realm.folder / "kcat.out").read_text().split() == sent)
        assert [it.decode() for it in cluster.read("kcat")[0]] == sent
        cluster.await_isr("plain", 3)
        assert realm.issued("AS_REQ", "kafka/localhost") >= 3 * 5
        assert [line for node in cluster.nodes for line in node.said().splitlines() if "GSSAPI:" in line and "replayed" not in line] == []


@pytest.mark.full
def test_a_cluster_keeps_producing_while_the_kdc_hangs(realm):
    """The nodes try to renew their tickets all the time, and every connection re-authenticates meanwhile."""
    eager = {"sasl.kerberos.ticket.renew.window.factor": 0, "sasl.kerberos.ticket.renew.jitter": 0, "connections.max.reauth.ms": 2000}
    with three(realm, eager) as cluster, KerberosWalker(cluster.start(), realm) as walker:
        before = [usage(node, "VmRSS") for node in cluster.nodes]
        with realm.hanging():
            with Running(command("topics", "list", "-b", f"localhost:{cluster[1].clear}", "--command-config", realm.client())) as newcomer:
                def has_given_up():
                    walker.goes_on()
                    return newcomer.process.poll() is not None and all("cannot renew the Kerberos ticket" in it.said() for it in cluster.nodes)
                wait_for(has_given_up, seconds=180)
                assert newcomer.wait() == 3 and "the KDC is unavailable" in "".join(newcomer.errors)
            assert {len(it.isrs) for it in cluster.partitions("plain")} == {3}
            assert all(usage(node, "VmRSS") - kib < 64 << 10 for node, kib in zip(cluster.nodes, before, strict=True))

            # A node that starts now has no ticket, and joins once the KDC is back.
            cluster[3].stop()
            cluster[3].start()
            wait_for(lambda: "KDC" in cluster[3].said(), seconds=180)
            walker.goes_on()
        cluster[3].ready()
        cluster.await_isr("plain", 3)


@pytest.mark.parametrize("realm", [SHORT_TICKETS], indirect=True)
@pytest.mark.full
def test_a_mirror_renews_its_tickets(realm):
    """It reads with a keytab, and writes with a ticket cache that only the mirror renews."""
    realm.add("bob")
    settings = {"connections.max.reauth.ms": 3000, "super.users": "User:kafka;User:alice;User:bob;User:ANONYMOUS"}
    with single(realm, settings) as source, single(realm, settings) as target:
        target[1].format(cluster_id="Ringlog_client_suite_Q")
        source.start().create("t", 1, 1), target.start()
        realm.kinit("bob", "-r", "1h")
        cached = realm.client(settings={"sasl.jaas.config": None, "sasl.kerberos.kinit.cmd": needs.program("kinit")})
        with Running(command("mirror", "start", "--from", f"localhost:{source[1].clear}", "--from-config", realm.client(),
                             "-b", f"localhost:{target[1].clear}", "--command-config", cached)) as mirror:
            wait_for(lambda: realm.issued("AS_REQ", "alice") >= 4 or mirror.process.poll() is not None)
            assert source.write("t", [b"after the expiry"]) == []
            wait_for(lambda: mirror.process.poll() is not None or target.read("t") == {0: [b"after the expiry"]})
            assert mirror.process.poll() is None, mirror.errors
        assert realm.issued("AS_REQ", "bob") == 1


@pytest.mark.parametrize("realm", [{"lifetime_s": 60, "skew_s": 30}], indirect=True)
@pytest.mark.migration
@pytest.mark.full
def test_three_kerberized_kafkas_become_ringlogs_and_go_back(realm, monkeypatch):
    """As on most such clusters, `KAFKA_OPTS` names the JAAS file and krb5.conf."""
    jaas = realm.folder / "jaas"
    jaas.write_text(f"KafkaServer {{ {realm.jaas('kafka/localhost')} }};")
    option = f"-Djava.security.auth.login.config={jaas}"
    monkeypatch.setenv("KAFKA_OPTS", f"{option} -Djava.security.krb5.conf={realm.config}")
    monkeypatch.setenv("KRB5_CONFIG", realm.config_without_kdc())

    class KerberosSite(Site):
        def line(self):
            return realm.java(super().line(), option)

    nodes = [KerberosSite(realm.folder, node_id) for node_id in (1, 2, 3)]
    with kerberize(Cluster(nodes, SMALL), realm, {"connections.max.reauth.ms": 10_000}, between="TLS") as cluster:
        for node in nodes:
            node.file.write_text(re.sub(r"(?m)^.*sasl\.jaas\.config=.*\n", "", node.file.read_text()))
        cluster.start()
        assert "Nothing blocks" in plan(nodes[0])
        with monkeypatch.context() as patch:
            (realm.folder / "libgssapi_krb5.so.2").touch()
            patch.setenv("LD_LIBRARY_PATH", str(realm.folder))
            assert "Ringlog would not start with this file" in nodes[0].migrate("step", code=1)

        with KerberosWalker(cluster, realm) as walker:
            for verb, program, order in [("step", "Ringlog", nodes), ("undo", "Kafka", nodes[::-1])]:
                for node in order:
                    assert f"Node {node.id} runs {program} and is in sync" in node.migrate(verb)
                    print(node.id, f"to {program}:", walker.goes_on())
                assert [it["runs"] for it in status(nodes[0])["nodes"]] == [program.lower()] * 3
        for topic in ("plain", "ledger"):
            cluster.settled(topic)
    assert [line for node in nodes for line in node.own_log.read_text().splitlines() if " ERROR " in line or "panicked" in line] == []


@pytest.mark.parametrize("realm", [SHORT_TICKETS], indirect=True)
@pytest.mark.parametrize("user, links", [("kafka", "tcp"), ("link", "tls"), ("link", "quic")])
@pytest.mark.full
def test_a_follower_region_logs_in_to_its_primary(realm, user, links):
    """With the nodes' keytab, or with the link's own. Replication outlasts the tickets, and a switchover reverses it."""
    realm.add("link")
    settings = {"connections.max.reauth.ms": 3000, "super.users": f"User:kafka;User:alice;User:ANONYMOUS;User:{user}",
                **({"region.sasl.jaas.config": realm.jaas("link")} if user == "link" else {}), **(over_quic(realm.folder) if links == "quic" else {})}
    file = realm.client(settings=over_tls(realm) if links == "tls" else {})
    east, west = (single(realm, settings, between="TLS" if links == "tls" else "CLEAR") for _ in range(2))

    def address(region):
        return f"localhost:{region[1].tls if links == 'tls' else region[1].clear}"

    def in_west(*words, code=0):
        return ours("region", *words, "-b", address(west), "--command-config", file, code=code)

    def replicates(source, target, value):
        assert source.write("t", [value]) == []
        wait_for(lambda: target[1].knows("t") and target.read("t") == source.read("t"))

    with east, west:
        west[1].format(cluster_id="Ringlog_client_suite_Q")
        east.start().create("t", 1, 1), west.start()
        in_west("add", "--from", address(east), "--from-config", file)
        replicates(east, west, b"first")

        realm.rotate("kafka/localhost")
        time.sleep(sum(SHORT_TICKETS.values()) + 1)
        replicates(east, west, b"after the expiry")
        assert (realm.issued("AS_REQ", "link") >= 2) == (user == "link")

        # A follower that starts without the KDC catches up once that is back.
        west[1].kill()
        with realm.hanging():
            west.start()
            assert east.write("t", [b"without the KDC"]) == []
        replicates(east, west, b"with the KDC")

        assert b"the other region follows this one" in in_west("switchover", "--from-config", file).out
        replicates(west, east, b"reversed")
        assert east.read("t") == {0: [b"first", b"after the expiry", b"without the KDC", b"with the KDC", b"reversed"]}
        assert not any("linked by TCP" in region[1].log.read_text() for region in (east, west))


@pytest.mark.parametrize("fault, cause", [("rules", "invalid credentials"), ("account", "cannot log in to Kerberos"), ("hang", "KDC")])
@pytest.mark.full
def test_a_link_that_cannot_log_in_is_reported_and_causes_no_failover(realm, fault, cause):
    realm.add("link/west")
    east = single(realm, {"super.users": "User:kafka;User:alice;User:ANONYMOUS;User:link"})
    with east, single(realm, {"region.sasl.jaas.config": realm.jaas("link/west")}) as west, contextlib.ExitStack() as stack:
        west[1].format(cluster_id="Ringlog_client_suite_Q")
        east.start().create("t", 1, 1), west.start()
        ours("region", "add", "--from", f"localhost:{east[1].clear}", "--from-config", realm.client(), "-b", west[1].address)
        wait_for(lambda: west[1].knows("t"))

        west.kill()
        if fault == "rules":
            east.kill()
            east[1].file.write_text(f"{east[1].file.read_text()}\nsasl.kerberos.principal.to.local.rules=RULE:[1:$1],RULE:[2:$1](kafka)\n")
            east.start()
        elif fault == "account":
            realm.kadmin("modprinc", "-allow_tix", "link/west")
        else:
            stack.enter_context(realm.hanging())
        west.start()

        # Only the nodes reach the primary.
        failover = ["region", "failover", "--from", f"localhost:{servers.free_port()}", "-b", west[1].address]
        assert "its brokers reject them" in ours(*failover, code=1).err
        wait_for(lambda: cause in ours("region", "status", "-b", west[1].address, code=None).out.decode())
        assert "its brokers reject them" in ours(*failover, code=1).err

        west.kill()
        west.start()
        assert "its brokers reject them" in ours(*failover, code=1).err
        assert cause in ours("region", "status", "-b", west[1].address, code=1).out.decode()

        east.kill()
        assert b"promoted" in ours(*failover).out
