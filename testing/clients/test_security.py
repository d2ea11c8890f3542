"""TLS, SASL and quotas with real clients, and what a stranger or a mistake meets. Who may do what is test_rights.py."""
import asyncio
import base64
import concurrent.futures
import contextlib
import hashlib
import json
import os
import pathlib
import re
import resource
import socket
import ssl
import struct
import subprocess
import time

import needs
import pytest
import raw
import servers
import traffic
from aiokafka import AIOKafkaProducer
from aiokafka.abc import AbstractTokenProvider
from clusters import Cluster, Node, over_quic
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from ours import Running, command, ours, serving, wait_for
from secured import PASSWORD, Provider, Secured, issue, jaas, run
from test_rights import batch
from watched import Watched, series

pytestmark = pytest.mark.ours


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with Secured(tmp_path_factory.mktemp("secured")) as broker:
        yield broker
    broker.provider.shutdown()
    assert "s3cret" not in broker.said() and "eyJ" not in broker.said(), "a password or a token is in the log"


def librdkafka(way, **more):
    settings = {"bootstrap.servers": way["address"], "security.protocol": way["protocol"], "log_level": 0, **more}
    settings |= {"ssl.ca.location": way["ca"]} if way["ca"] else {}
    settings |= {"ssl.certificate.location": way["certificate"], "ssl.key.location": way["certificate"]} if way["certificate"] else {}
    settings |= {"sasl.mechanism": way["mechanism"], "sasl.username": "alice", "sasl.password": way["password"]} if way["mechanism"] else {}
    return settings | ({"oauth_cb": lambda _: (way["token"], time.time() + 600)} if way["token"] else {})


def context(way):
    made = ssl.create_default_context(cafile=way["ca"])
    if way["certificate"]:
        made.load_cert_chain(way["certificate"])
    return made


def says_ok_to_all(secured, line, **options):
    ways = secured.ways()
    done = subprocess.run(line, input=json.dumps(ways), capture_output=True, text=True, timeout=280, check=False, **options)
    assert done.stdout.split() == ["ok"] * len(ways), (ways[min(len(done.stdout.split()), len(ways) - 1)], done.stderr[-3000:])


def test_java_in_every_way_and_by_delegation_tokens(secured):
    files = map(secured.file, secured.ways())
    says_ok_to_all(secured, servers.java_program("Logins", "secure", *files))


def test_kafkajs_in_every_way(secured):
    says_ok_to_all(secured, [*needs.node(), servers.HERE / "logins.js"])


@pytest.mark.full
def test_franz_go_in_every_way(secured):
    says_ok_to_all(secured, [needs.installed("franz-go/bin") / "logins"])


def test_librdkafka_aiokafka_and_our_commands_in_every_way(secured):
    async def by_aiokafka(way):
        class Token(AbstractTokenProvider):
            async def token(self):
                return way["token"]

        async with AIOKafkaProducer(bootstrap_servers=way["address"], security_protocol=way["protocol"], ssl_context=way["ca"] and context(way),
                                    sasl_mechanism=way["mechanism"] or "PLAIN", sasl_plain_username="alice", sasl_plain_password=PASSWORD,
                                    sasl_oauth_token_provider=Token()) as producer:
            return (await producer.send_and_wait("secure", b"aio")).offset

    for way in secured.ways():
        first, large = asyncio.run(by_aiokafka(way)), os.urandom(300_000).hex().encode()
        assert traffic.send(librdkafka(way), "secure", [{"value": large}]) == [], way
        secured.ours(way, "produce", "secure", stdin=b"ours\n")
        read = secured.ours(way, "kafka-console-consumer", "--topic", "secure", "--partition", 0, "--offset", first, "--max-messages", 3)
        assert read.out.split() == [b"aio", large, b"ours"], way


def test_who_comes_the_wrong_way_is_told_and_so_is_the_operator(secured):
    stranger, nameless = issue(secured.home, "stranger", "/O=Org/CN=Alice", authority="other"), issue(secured.home, "nameless", "/CN=x")
    for way, told, logged in [
        (secured.way("SASLOLD", "SCRAM-SHA-256", password="wrong"), "invalid credentials with SASL mechanism SCRAM-SHA-256", "the password of alice is wrong"),
        (secured.way("SASLOLD", "PLAIN", password="wrong"), "Invalid username or password", "PLAIN: the password of alice is wrong"),
        (secured.way("SASLOLD", protocol="SSL"), "requires authentication", "give the client security.protocol=SASL_SSL"),
        (secured.way("OPEN", "PLAIN", protocol="SASL_SSL"), "the listener does not use SASL", ""),
        (secured.way("OPEN", protocol="PLAINTEXT", ca=None), "may require TLS", "plaintext connection to a TLS listener"),
        (secured.way("CLEAR", protocol="SSL", ca=str(secured.home / "ca.pem")), "it speaks no TLS", "the peer speaks TLS"),
        (secured.way("NEW", certificate=None), "the server requires a client certificate", "the client presented no certificate"),
        (secured.way("OLD", certificate=str(stranger)), "refuses the handshake", "ssl.truststore.location"),
        (secured.way("NEW", certificate=str(nameless)), "closed", "none of ssl.principal.mapping.rules applies to CN=x"),
        (secured.way("OPEN", ca=str(secured.home / "other.pem")), "ssl.truststore.location", ""),
    ]:
        # A shard logs at most ten lines about peers per second.
        time.sleep(0.25)
        ran = secured.ours(way, "topics", "list", code=None)
        assert ran.code and told in ran.err, (way, ran.err)
        wait_for(lambda logged=logged: logged in secured.said())


def test_a_refusal_is_in_the_audit_log_once(secured):
    errors = []
    producer = Producer(librdkafka(secured.way("NEW")))
    producer.produce("foreign", b"x", on_delivery=lambda error, _: errors.append(error.code()))
    assert (producer.flush(30), errors) == (0, [KafkaError.TOPIC_AUTHORIZATION_FAILED])
    for _ in range(20):
        producer.list_topics("foreign", 10)
    line = ("Principal = User:alice is Denied operation = DESCRIBE from host = 127.0.0.1 on resource = Topic:LITERAL:foreign "
            "for request = Metadata with resourceRefCount = 1 based on rule DefaultDeny\n")
    assert 1 <= wait_for(lambda: secured.said().count(line)) < 10, "repeated denials share a line"
    assert b"foreign" not in secured.admin("topics", "list").out


def test_the_performance_tools_with_tls_and_sasl(secured):
    way, records = secured.way("SASLOLD", "SCRAM-SHA-256"), ("--topic", "secure", "--num-records", 3)
    assert b"3 records sent" in secured.ours(way, "kafka-producer-perf-test", *records, "--record-size", 9, "--throughput", -1).out
    assert b"Avg latency" in secured.ours(way, "kafka-e2e-latency", *records, "--record-size", 9, "--producer-acks", "all").out
    assert b"WARNING" not in secured.admin("kafka-consumer-perf-test", *records, "--timeout", 60000).out


def log_in(secured, mechanism, *messages):
    """The socket, and code and message of each answer."""
    sock, answers = socket.create_connection(("127.0.0.1", secured.ports["CLEAR"]), 30), []
    with contextlib.ExitStack() as on_failure:
        on_failure.enter_context(sock)
        send(sock, 17, 1, raw.string(mechanism))
        for message in messages:
            answer = send(sock, 36, 1, struct.pack(">i", len(message)) + message.encode())
            answers.append((answer.take("h"), answer.string() or answer.data[answer.at + 4:-8].decode()))
        on_failure.pop_all()
    return sock, answers


def send(sock, key, version, body):
    raw.send(sock, key, version, body, client_id=None)
    return raw.response(sock)


def test_tokens_that_are_not_the_providers_and_keys_that_rotate(secured):
    def comes_in(token):
        sock, [answer] = log_in(secured, "OAUTHBEARER", f"n,,\x01auth=Bearer {token}\x01\x01")
        sock.close()
        return answer == (0, "")

    provider = secured.provider
    good, other = provider.token(), provider.token(sub="admin")
    assert comes_in(good)
    for token in [provider.token({"alg": "none"}).rsplit(".", 1)[0] + ".", provider.token({"alg": "HS256"}), provider.token(aud="other"),
                  provider.token(iss="other"), provider.token(exp=int(time.time()) - 60), f"{other.rsplit('.', 1)[0]}.{good.rsplit('.', 1)[1]}", "x"]:
        assert not comes_in(token), token
    fetches, begun, provider.is_down = provider.fetches, time.monotonic(), True
    for n in range(20):
        # The provider may have that key, so the client must be able to retry.
        with pytest.raises(AssertionError, match="the connection was closed"):
            comes_in(provider.token({"kid": f"random{n}"}))
    wait_for(lambda: "; retrying" in secured.said())
    assert comes_in(good), "known keys count while their server is down"
    provider.rotate("second")
    provider.is_down = False
    rotated = provider.token()

    def is_fetched():
        with contextlib.suppress(AssertionError):
            return comes_in(rotated)

    wait_for(is_fetched, seconds=70, every=0.5)
    # Not one for each token: the pause doubles seven times, up to ten seconds.
    assert not comes_in(good) and provider.fetches - fetches <= 9 + (time.monotonic() - begun) / 10


def test_names_cannot_be_probed_and_nobody_acts_as_another(secured):
    def scram(user, header="n,,"):
        sock, answers = log_in(secured, "SCRAM-SHA-256", f"{header}n={user},r=abc", *(["c=biws,r=abc,p=AAAA"] if header == "n,," else []))
        sock.close()
        return answers

    known, unknown, again = scram("alice"), scram("nobody"), scram("nobody")
    assert known[1] == unknown[1] and known[1][0] == 58 and len(known[0][1]) == len(unknown[0][1])
    assert unknown[0][1].split(",")[1] == again[0][1].split(",")[1], "the salt stays"
    assert scram("alice", "n,a=admin,")[0][0] == 58
    begun = time.monotonic()
    sock, [(code, _)] = log_in(secured, "PLAIN", f"admin\0alice\0{PASSWORD}")
    assert code == 58 and time.monotonic() - begun >= 0.099 and sock.recv(1) == b""
    with socket.create_connection(("127.0.0.1", secured.ports["CLEAR"]), 30) as sock:
        sock.sendall(struct.pack(">i", 600_000))
        assert sock.recv(1) == b"", "a large frame is for who has logged in"


def test_who_guesses_waits_longer_and_locks_nobody_out(secured):
    def seconds(user, password):
        begun = time.monotonic()
        sock, [(code, _)] = log_in(secured, "PLAIN", f"\0{user}\0{password}")
        sock.close()
        assert (code == 0) == (password == PASSWORD)
        return time.monotonic() - begun

    # Ten failures a minute are free. That a correct password is not delayed is measured in bench/clients.
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        assert max(pool.map(seconds, ["admin"] * 20, map(str, range(20)))) >= 4.9
    seconds("admin", PASSWORD)


def test_sessions_end_and_clients_log_in_again_under_load(secured):
    silent, _ = log_in(secured, "PLAIN", f"\0alice\0{PASSWORD}")
    way, errors, offsets = secured.way("CLEAR", "SCRAM-SHA-512"), [], []
    with Running(command("consume", "secure", "--bootstrap-server", way["address"], "--command-config", secured.file(way))) as reader:
        producer, end = Producer(librdkafka(way, error_cb=errors.append)), time.monotonic() + 4.5
        while time.monotonic() < end:
            producer.produce("secure", b"again", on_delivery=lambda error, record: offsets.append(error or record.offset()))
            producer.poll(0.005)
        producer.produce("secure", b"last")
        assert producer.flush(30) == 0 and offsets == list(range(offsets[0], offsets[0] + len(offsets)))
        wait_for(lambda: "last" in reader.lines)
    with pytest.raises(AssertionError, match="closed"):
        send(silent, 3, 1, raw.array([]))
    wait_for(lambda: secured.said().count("User:alice authenticated") > 5)
    wait_for(lambda: "its session has expired" in secured.said())


def test_who_does_not_log_in_again_has_an_answer_for_every_record_that_was_appended(secured):
    """Or it would send them again."""
    secured.admin("topics", "create", "cut")
    sock, _ = log_in(secured, "PLAIN", f"\0admin\0{PASSWORD}")
    records = base64.b64decode(batch(False))
    frame = struct.pack(">hhihhhi", 0, 3, 7, -1, -1, -1, 9000) + raw.array([raw.string("cut") + struct.pack(">iii", 1, 0, len(records)) + records])
    frame, acknowledged = struct.pack(">i", len(frame)) + frame, 0
    sock.sendall(frame * 20)
    with pytest.raises((AssertionError, ConnectionError)):
        while True:
            raw.receive(sock, struct.unpack(">i", raw.receive(sock, 4))[0])
            acknowledged += 1
            with contextlib.suppress(ConnectionError):
                sock.sendall(frame)
    assert secured.admin("kafka-get-offsets", "--topic", "cut").out == f"cut:0:{acknowledged}\n".encode()


def test_renewed_certificates_count_without_a_restart(secured):
    way = secured.way("NEW")

    def connect():
        return context(way).wrap_socket(socket.create_connection(("127.0.0.1", secured.ports["NEW"]), 30), server_hostname="127.0.0.1")

    def serial():
        with connect() as sock:
            return sock.getpeercert()["serialNumber"]

    with connect() as old:
        first = serial()
        for subject, hosts, why in [("/CN=other", "IP:127.0.0.1", "it is for CN=other, not CN=broker"), ("/CN=broker", "DNS:x", "does not name 127.0.0.1")]:
            issue(secured.home, "broker", subject, hosts)
            wait_for(lambda why=why: why in secured.said())
            assert serial() == first
        wait_for(lambda: b"has rejected a new keystore" in secured.admin("cluster", "status", code=None).out)
        assert "may not start again" in secured.admin("cluster", "safe-to-stop", 1, code=None).err
        # As `openssl req -x509 -CA` makes it by default, of an authority that is added and taken out while the key store is refused.
        trusted, guest = (secured.home / "ca.pem").read_text(), issue(secured.home, "guest", "/O=Org/CN=Alice", authority="guests", is_authority=True)
        for text, comes_in in [(trusted + (secured.home / "guests.pem").read_text(), True), (trusted, False)]:
            (secured.home / "ca.pem").write_text(text)
            wait_for(lambda wanted=comes_in: wanted == (secured.ours(secured.way("NEW", certificate=str(guest)), "topics", "list", code=None).code == 0))
        issue(secured.home, "broker", "/CN=broker")
        second = wait_for(lambda: (now := serial()) != first and now)
        wait_for(lambda: b"has rejected" not in secured.admin("cluster", "status", code=None).out)
        for wrong, why in [(issue(secured.home, "wrong", "/CN=other"), "it is for CN=other"), (secured.home / "none.pem", "No such file")]:
            refused = secured.admin("kafka-configs", "--alter", "--broker", 1, "--add-config", f"listener.name.new.ssl.keystore.location={wrong}", code=1)
            assert why in refused.err and wrong.name.encode() not in secured.admin("kafka-configs", "--describe", "--broker", 1).out
        setting = f"listener.name.new.ssl.keystore.location={issue(secured.home, 'moved', '/CN=broker')}"
        secured.admin("kafka-configs", "--alter", "--broker", 1, "--add-config", setting)
        wait_for(lambda: serial() != second)
        assert send(old, 18, 0, b"").take("h") == 0
    third = serial()
    secured.terminate()
    # The ClientHello waits in the backlog during recovery, which does not count against the handshake's timeout.
    early = secured.launch_and_connect(secured.ports["NEW"])
    with context(way).wrap_socket(early, server_hostname="127.0.0.1", do_handshake_on_connect=False) as sock:
        sock.setblocking(False)
        with contextlib.suppress(ssl.SSLWantReadError):
            sock.do_handshake()
        secured.await_ready()
        sock.settimeout(30)
        sock.do_handshake()
        assert sock.getpeercert()["serialNumber"] == third, "the first client after a start is shown what was set at run time"


@pytest.mark.full
def test_a_certificate_that_arrives_early_is_loaded_once_it_is_valid(tmp_path):
    port, store = servers.free_port(), issue(tmp_path, "broker", "/CN=broker")
    listeners = f"PLAINTEXT://127.0.0.1:{port},SSL://127.0.0.1:{servers.free_port()}"
    settings = {"listeners": listeners, "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"}
    with Watched(settings | {"ssl.keystore.type": "PEM", "ssl.keystore.location": store}, port) as broker:
        (tmp_path / "index").touch()
        (tmp_path / "ca.cnf").write_text("[ca]\ndefault_ca=ca\ndatabase=index\nnew_certs_dir=.\ndefault_md=sha256\nrand_serial=yes\n"
                                         "copy_extensions=copy\npolicy=names\n[names]\ncommonName=supplied\n")
        run(tmp_path, "openssl req -new -key broker.pem -subj /CN=broker -addext subjectAltName=IP:127.0.0.1 -out early.csr")
        run(tmp_path, "openssl pkey -in broker.pem -out early.key")
        start = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + 15))
        run(tmp_path, f"openssl ca -batch -notext -config ca.cnf -cert ca.pem -keyfile ca.key -in early.csr -out early.crt -startdate {start} -days 90")
        store.write_text((tmp_path / "early.key").read_text() + (tmp_path / "early.crt").read_text())

        for is_rejected in (1, 0):
            wait_for(lambda wanted=is_rejected: series(broker.scrape(), "ringlog_certificate_rejected") == [wanted])
        assert "SSL has new certificates" in broker.said()


def test_no_session_is_resumed_where_certificates_count(secured):
    """Neither the listener's own, after which an authority may have been taken out, nor that of a listener which asks for none."""
    client = context(secured.way("NEW"))

    def visit(listener, session=None):
        with client.wrap_socket(socket.create_connection(("127.0.0.1", secured.ports[listener]), 30), server_hostname="127.0.0.1", session=session) as sock:
            assert send(sock, 18, 0, b"").take("h") == 0
            return sock.session, sock.session_reused

    open_session, _ = visit("OPEN")
    assert visit("OPEN", open_session)[1]
    assert not visit("NEW", open_session)[1] and not visit("NEW", visit("NEW")[0])[1] and not visit("OLD", visit("OLD")[0])[1]


def test_openssl_changes_its_keys_and_asks_for_new_ones(secured):
    line = ["openssl", "s_client", "-connect", f"127.0.0.1:{secured.ports['OPEN']}", "-msg", "-CAfile", secured.home / "ca.pem"]
    request, said = struct.pack(">ihhih", 10, 18, 0, 0x41424344, -1), secured.home / "openssl.log"
    with said.open("wb") as out, subprocess.Popen(["stdbuf", "-o0", *line], stdin=subprocess.PIPE, stdout=out, stderr=out, bufsize=0) as client:
        for count in (1, 2):
            client.stdin.write(b"K\n")
            wait_for(lambda count=count: said.read_bytes().count(b"KEYUPDATE") == count)
            client.stdin.write(request)
            wait_for(lambda count=count: said.read_bytes().count(b"ABCD") == count)
    assert len(re.findall(rb"<<< .*KeyUpdate", said.read_bytes())) == 2


def test_a_command_says_who_a_certificate_is(secured, tmp_path):
    """A properties file eats a single backslash."""
    file, alice = tmp_path / "server.properties", secured.home / "alice.pem"
    start = f"listeners=SSL://127.0.0.1:1\nssl.client.auth=required\nssl.keystore.location={alice}\nssl.truststore.location={alice}\n"
    file.write_text(start + r"ssl.principal.mapping.rules=RULE:CN=(\\w+),.*/$1/L")
    assert ours("principal", file, alice).out == b"SSL: User:alice\n"
    file.write_text(start + r"ssl.principal.mapping.rules=RULE:CN=(\w+),.*/$1/L")
    eaten = ours("principal", file, alice, code=1)
    assert eaten.out == b"SSL: refused by RULE:CN=(w+),.*/$1/L\n" and "CN=Alice,O=Org" in eaten.err and "backslash" in eaten.err
    assert "NEW maps certificates to principals with RULE:^CN=(.*?),O=Org$/$1/L" in secured.said()


def test_no_secret_is_told_and_no_value_of_a_client_is_resolved(secured):
    secured.admin("kafka-configs", "--alter", "--client-metrics", "m", "--add-config", "metrics=${env:STORE_PASSWORD}")
    told = secured.admin("kafka-configs", "--describe", "--all", "--broker", 1).out + secured.admin("kafka-configs", "--describe", "--client-metrics", "m").out
    assert b"s3cret" not in told and b"ssl.keystore.password=null" in told and b"metrics=${env:STORE_PASSWORD}" in told
    for setting in ["listener.name.clear.plain.sasl.jaas.config=JndiLoginModule required;", "listener.name.clear.sasl.oauthbearer.jwks.endpoint.url=file:/x"]:
        secured.admin("kafka-configs", "--alter", "--broker", 1, "--add-config", setting, code=1)
    assert not (secured.folder / ".ringlog" / "first-users").exists() and (secured.folder / "__cluster_metadata-0").stat().st_mode & 0o77 == 0
    assert not any(base64.b64encode(PASSWORD.encode())[:12] in it.read_bytes() or b"s3cret" in it.read_bytes() for it in secured.folder.glob("__cluster_metadata-0/*"))


def test_a_quota_holds_for_all_connections_of_a_client_together(secured):
    """200 KB a second, with a second's worth at once."""
    secured.admin("topics", "create", "limited", "--config", "durability=none")
    secured.admin("kafka-configs", "--alter", "--client", "limited", "--add-config", "producer_byte_rate=200000,consumer_byte_rate=400000")
    throttles, way = [], secured.way("OPEN")
    own = {"client.id": "limited", "throttle_cb": lambda event: throttles.append(event.throttle_time)}
    producers, begun = [Producer(librdkafka(way, **own, **{"batch.size": 20_000, "max.in.flight": 1})) for _ in range(2)], time.monotonic()
    for n in range(800):
        producers[n % 2].produce("limited", bytes(1_000))
    assert [it.flush(60) for it in producers] == [0, 0] and time.monotonic() - begun > 2.8 and max(throttles) > 0
    consumer, begun, count = Consumer(librdkafka(way, **own, **{"group.id": "g", "max.partition.fetch.bytes": 20_000})), time.monotonic(), 0
    consumer.assign([TopicPartition("limited", 0, 0)])
    while count < 800 and time.monotonic() - begun < 120:
        count += len(consumer.consume(50, 0.1))
    consumer.close()
    assert count == 800 and time.monotonic() - begun > 0.9


def test_no_delay_outlasts_a_clients_patience(secured):
    secured.admin("topics", "create", "slow")
    secured.admin("kafka-configs", "--alter", "--client", "slow", "--add-config", "producer_byte_rate=1000")
    throttles, errors = [], []
    producer = Producer(librdkafka(secured.way("OPEN"), **{"client.id": "slow", "throttle_cb": lambda event: throttles.append(event.throttle_time)}))
    producer.produce("slow", bytes(500_000), on_delivery=lambda error, _: errors.append(error))
    assert (producer.flush(30), errors, max(throttles)) == (0, [None], 14)


def test_before_a_login_nothing_large_is_read_and_a_crowd_of_handshakes_keeps_nobody_out(secured):
    tags = b"\x80\xda\xc4\x09"  # twenty million
    for frame in [struct.pack(">hhih", 18, 3, 7, -1) + tags, struct.pack(">hhih", 72, 0, 7, -1) + bytes(30)]:
        with socket.create_connection(("127.0.0.1", secured.ports["CLEAR"]), 30) as sock:
            sock.sendall(struct.pack(">i", len(frame)) + frame)
            assert sock.recv(1) == b""
    client, address = context(secured.way("OPEN")), ("127.0.0.1", secured.ports["OPEN"])
    with contextlib.ExitStack() as stack:
        settled = stack.enter_context(client.wrap_socket(socket.create_connection(address, 30), server_hostname="127.0.0.1"))
        crowd = [stack.enter_context(socket.create_connection(address, 30)) for _ in range(300)]
        hello = ssl.MemoryBIO()
        with pytest.raises(ssl.SSLWantReadError):
            client.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="127.0.0.1").do_handshake()
        hello = hello.read()
        for sock in crowd:
            sock.sendall(hello)
        assert send(settled, 18, 0, b"").take("h") == 0 and all(sock.recv(1) == b"\x16" for sock in crowd)
    status = pathlib.Path(f"/proc/{secured.process.pid}/status").read_text()
    assert int(re.search(r"FDSize:\s+(\d+)", status)[1]) >= min(1 << 16, resource.getrlimit(resource.RLIMIT_NOFILE)[1]), "the table never has to grow"


@pytest.mark.parametrize("is_cluster", [False, True])
def test_the_user_of_kafkas_format_logs_in_until_it_is_deleted(tmp_path, is_cluster):
    port, controller, file, client = servers.free_port(), servers.free_port(), tmp_path / "server.properties", tmp_path / "client"
    settings = servers.kafka_properties(port, controller, tmp_path / "data") | {
        "listeners": f"OUT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{servers.free_port()},CONTROLLER://127.0.0.1:{controller}",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OUT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "SCRAM-SHA-256"}
    servers.write_properties(file, settings)
    servers.java("kafka.tools.StorageTool", "format", "-t", "Ringlog_client_suite_A", "-c", file, "--add-scram", "SCRAM-SHA-256=[name=first,password=p]")
    if is_cluster:
        (tmp_path / "data" / ".ringlog").mkdir()
        (tmp_path / "data" / ".ringlog" / "member").write_text("version=1\n")
    servers.write_properties(client, {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256",
                                      "sasl.jaas.config": jaas("SCRAM", 'username="first" password="p"')})
    for code in (0, 4):
        with serving(command(file, *servers.HTTP_OVERRIDES)) as node:
            ours("kafka-configs", "--bootstrap-server", f"127.0.0.1:{port}", "--command-config", client,
                 "--alter", "--user", "first", "--delete-config", "SCRAM-SHA-256", code=code)
            assert code == 0 or wait_for(lambda node=node: any("first has no credential" in it for it in node.errors))


def test_a_renewed_certificate_counts_over_quic_too(tmp_path):
    def fingerprint():
        return hashlib.sha256(ssl.PEM_cert_to_DER_cert(re.search("-+BEGIN CERT.*", issue(tmp_path, "broker", "/CN=broker").read_text(), re.DOTALL)[0])).hexdigest()

    port, old = servers.free_port(), fingerprint()
    with Running(command("--transport", "quic", "--listen", f"127.0.0.1:{port}", "--data-dir", tmp_path / "data", *servers.HTTP_OVERRIDES,
                         "--override", f"ssl.keystore.location={tmp_path / 'broker.pem'}", "--override", "ssl.cipher.suites=TLS_AES_256_GCM_SHA384")) as node:
        node.await_ready()
        ours("topics", "list", "-b", f"quic://127.0.0.1:{port}#sha256:{old}", "--connect-timeout", 30_000)
        new = fingerprint()
        wait_for(lambda: any("has new certificates" in it for it in node.errors))
        ours("topics", "list", "-b", f"quic://127.0.0.1:{port}#sha256:{new}", "--connect-timeout", 30_000)


def test_the_first_request_after_a_start_meets_the_rules():
    with servers.Ringlog(settings={"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}, transport="tcp") as broker:
        ours("topics", "create", "t", "-b", broker.address)
        ours("acls", "allow", "bob", "read", "--topic", "t", "-b", broker.address)
        broker.kill()
        with broker.launch_and_connect(broker.port) as early:
            raw.send(early, 3, 1, raw.array([raw.string("t")]))
            broker.await_ready()
            answer = raw.response(early)
        answer.array(lambda: (answer.take("i"), answer.string(), answer.take("i"), answer.string()))
        assert [answer.take(it) for it in "iih"][1:] == [1, 29]


def test_a_start_warns_of_settings_that_do_not_do_what_they_seem_to(tmp_path):
    own, file = issue(tmp_path, "broker", "/CN=broker"), tmp_path / "server.properties"
    common = {"log.dirs": tmp_path / "data", "ssl.keystore.location": own,
              "sasl.enabled.mechanisms": "SCRAM-SHA-512", "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    for settings, warnings in [
        ({"ssl.client.auth": "required"}, ["set listener.name.sasl_ssl.ssl.client.auth", "SCRAM has no user yet", "no user is authorized to change ACLs"]),
        ({"super.users": "User:ANONYMOUS;User:CN=a, O=b", "allow.everyone.if.no.acl.found": "true"}, ["has full access", "no space after its commas"]),
    ]:
        servers.write_properties(file, common | settings | {"listeners": f"SASL_SSL://127.0.0.1:{servers.free_port()},PLAINTEXT://127.0.0.1:{(port := servers.free_port())}"})
        with serving(command(file, *servers.HTTP_OVERRIDES)) as node:
            wait_for(lambda node=node, warnings=warnings: all(it in "".join(node.errors) for it in warnings))
            if "super.users" in settings:
                assert "this is the first ACL" in ours("acls", "allow", "bob", "read", "--topic", "t", "-b", f"127.0.0.1:{port}").err


def wait_for_metadata(addresses, admin, marker):
    """Until every broker has applied all changes so far. They apply the metadata log in order, and describe their own configuration."""
    login = ["--bootstrap-server", addresses, "--command-config", admin]
    ours("configs", "set", "broker", "default", f"log.retention.ms={marker}", *login)
    for node in (1, 2, 3):
        wait_for(lambda node=node: b"log.retention.ms=%d" % marker in ours("kafka-configs", "--describe", "--all", "--broker", node, *login).out)


def test_a_secure_cluster_in_one_command(tmp_path):
    line = command("cluster", "start", "--secure", "--data-dir", tmp_path / "c", "--listen", f"127.0.0.1:{servers.free_port(6)}", *servers.HTTP_OVERRIDES,
                   "--override", "connections.max.reauth.ms=3000")
    admin = tmp_path / "c" / "client.properties"
    for words in (b"first\n", b"second\n"):
        with serving(line) as cluster:
            assert "security.protocol=SASL_SSL" in cluster.lines, cluster.errors
            brokers = ["--bootstrap-server", re.search(r"connect to (\S+)", cluster.lines[-1])[1]]
            bob = tmp_path / "bob"
            bob.write_text(re.sub(r'username=.*;', 'username="bob" password="b";', admin.read_text()))
            if words == b"first\n":
                ours("kafka-configs", *brokers, "--command-config", admin, "--alter", "--user", "bob", "--add-config", "SCRAM-SHA-512=[password=b]")
                ours("topics", "create", "read-only", *brokers, "--command-config", admin)
                ours("acls", "allow", "bob", "consumer", "--topic", "read-only", *brokers, "--command-config", admin)
                wait_for_metadata(brokers[1], admin, 86_400_001)
                assert "needs WRITE" in ours("produce", "read-only", *brokers, "--command-config", bob, stdin=words, code=None).err
                assert "TOPIC_AUTHORIZATION_FAILED" in ours("topics", "create", "t", *brokers, "--command-config", bob, code=None).err
                ours("acls", "allow", "bob", "producer,consumer", "--topic", "t", *brokers, "--command-config", admin)
                wait_for_metadata(brokers[1], admin, 86_400_002)
                ours("topics", "create", "t", *brokers, "--command-config", bob)
                wait_for_metadata(brokers[1], admin, 86_400_003)
                assert "CLUSTER_AUTHORIZATION_FAILED" in ours("acls", "allow", "bob", "all", "--cluster", *brokers, "--command-config", bob, code=None).err
                # Longer than a session, so that the links between the nodes have to reauthenticate.
                time.sleep(3)
            ours("produce", "t", *brokers, "--command-config", bob, stdin=words)
            read = ours("kafka-console-consumer", "--topic", "t", "--partition", 0, "--offset", 0, "--max-messages", 1, *brokers, "--command-config", bob)
            assert read.out == b"first\n" and ours("topics", "list", *brokers, code=None).code
            assert "session has expired" not in "".join(it.read_text() for it in tmp_path.glob("c/node-*/server.log"))


HOST_CHECK = "ssl.endpoint.identification.algorithm"


@pytest.mark.parametrize(("allowed", "other", "why"), [
    ("TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "it refuses this node's TLS handshake"),
    ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "which is not in ssl.cipher.suites"),
])
def test_quic_honours_cipher_suites(tmp_path, allowed, other, why):
    with Cluster([Node(tmp_path, 2, "controller"), Node(tmp_path, 4, "broker")], {**over_quic(tmp_path), "ssl.cipher.suites": allowed}) as cluster:
        cluster.add(Node(tmp_path, 6, "broker"), {"ssl.cipher.suites": ""})
        cluster.start()
        cluster.add(Node(tmp_path, 8, "broker"), {"ssl.cipher.suites": other}).start().says(why)


def test_quic_links_honour_explicit_hostname_verification(tmp_path):
    with Cluster([Node(tmp_path, 2, "controller")], over_quic(tmp_path)) as cluster:
        cluster.start()
        # The shared certificate names no host.
        cluster.add(Node(tmp_path, 8, "broker"), {f"listener.name.controller.{HOST_CHECK}": "https"}).start().says("not valid for 127.0.0.1")
        assert "does not name 127.0.0.1" in ours("start", cluster.add(Node(tmp_path, 10, "broker"), {HOST_CHECK: "https"}).file, code=1).err


def single_node(folder, protocol, settings):
    node = Node(folder, 2)
    return node.started({"listeners": f"{protocol}://{node.address}", **settings})


def test_explicit_hostname_verification_covers_a_shared_certificate(tmp_path):
    pem, client = issue(tmp_path, "all", "/CN=all", "DNS:elsewhere"), tmp_path / "client"
    stores = {"ssl.keystore.location": pem, "ssl.truststore.location": pem}
    with single_node(tmp_path, "SSL", stores) as node:
        servers.write_properties(client, {"security.protocol": "SSL", **stores})
        ours("topics", "list", "-b", node.address, "--command-config", client)
        servers.write_properties(client, {"security.protocol": "SSL", **stores, HOST_CHECK: "https"})
        assert "not valid for 127.0.0.1" in ours("topics", "list", "-b", node.address, "--command-config", client, code=None).err


@pytest.mark.parametrize(("allowed", "refused"), [("dn", "san"), ("san", "dn")])
def test_a_renewal_may_change_the_names_that_are_allowed_to(tmp_path, allowed, refused):
    changes = {"dn": ("/CN=other", "IP:127.0.0.1"), "san": ("/CN=broker", "DNS:other")}
    with single_node(tmp_path, "SSL", {"ssl.keystore.location": issue(tmp_path, "broker", "/CN=broker"), f"ssl.allow.{allowed}.changes": "true"}) as node:
        issue(tmp_path, "broker", *changes[refused])
        node.says(f"ssl.allow.{refused}.changes=true allows that")
        issue(tmp_path, "broker", *changes[allowed])
        node.says("has new certificates")


def test_oauth_scope_refresh_interval_and_ignored_options(tmp_path):
    provider, forms, client = Provider(tmp_path), [], tmp_path / "client"

    class Recording(provider.RequestHandlerClass):
        def do_POST(self):
            forms.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.answer({"access_token": provider.token()})

    provider.RequestHandlerClass = Recording
    servers.write_properties(client, {
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": provider.url,
        "sasl.jaas.config": jaas("OAUTHBEARER", 'clientId="a" clientSecret="b"'), "sasl.oauthbearer.scope": "orders"})
    settings = {
        "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.jwks.endpoint.url": provider.url, "sasl.oauthbearer.jwks.endpoint.refresh.ms": 1,
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": jaas("OAUTHBEARER", 'ssl.provider="BC"')}
    try:
        with single_node(tmp_path, "SASL_PLAINTEXT", settings) as node:
            node.says("these JAAS options have no effect on it: ssl.provider")
            wait_for(lambda: provider.fetches >= 3)
            ours("topics", "list", "-b", node.address, "--command-config", client)
            assert set(forms) == {b"grant_type=client_credentials&scope=orders"}

            (tmp_path / "token").write_text("abc.def.ghi")
            client.write_text(client.read_text().replace(provider.url, f"file:{tmp_path}/token"))
            assert "its log says why" in ours("topics", "list", "-b", node.address, "--command-config", client, code=None).err
            node.says("its token is refused")
    finally:
        provider.shutdown()
