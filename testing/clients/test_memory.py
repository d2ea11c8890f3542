"""The limits that need a whole node: their defaults, what real clients make of them, bursts of responses, and the time that a request takes."""
import itertools
import json
import socket
import struct
import subprocess
import time

import claims
import needs
import pytest
import raw
import servers
import transactors
from clusters import Cluster, Node
from confluent_kafka import KafkaError, KafkaException, Producer
from ours import ours, wait_for
from watched import address_in, http, series

pytestmark = pytest.mark.ours

TOPIC = ("t", 50)
DIVISORS = {"group.members.bytes.max": 16, "group.offsets.bytes.max": 16, "transaction.state.bytes.max": 16,
            "producer.state.bytes.max": 16, "fetch.sessions.bytes.max": 32}


@pytest.fixture(scope="module")
def node():
    node = servers.Ringlog(extra=["--shards", "1", *servers.overrides({"responses.bytes.max": 1 << 20, "group.initial.rebalance.delay.ms": 0})])
    try:
        assert raw.create(node.address, [("t", 200, 1, [])])[0][1] == 0
        yield node
    finally:
        node.stop()


def connect(node):
    return socket.create_connection(("127.0.0.1", node.port), 60)


def pipeline(sock, key, version, body, count):
    """Sends the requests in one segment."""
    request = struct.pack(">hhi", key, version, 7) + raw.string("raw") + body
    sock.sendall((struct.pack(">i", len(request)) + request) * count)


def test_the_defaults_follow_the_nodes_memory(node):
    described = raw.describe(node.address, [(raw.BROKER, "1", list(DIVISORS))])[0][4]
    metrics = http(address_in(node.said(), "metrics") + "/metrics").text
    mib = int(node.said().split("sized for ")[1].split()[0])
    usable_mib = mib * 7 / 8 - 32 - 48
    for key, divisor in DIVISORS.items():
        assert int(described[key]["value"]) * divisor / 2**20 == pytest.approx(usable_mib, abs=2)
        assert series(metrics, "ringlog_client_memory_limit_bytes", setting=key) == [int(described[key]["value"])]


def test_pipelined_responses_are_served_one_at_a_time_or_refused(node):
    wait_for(lambda: raw.ask(node.address, 10, 0, raw.string("g")).take("h") == 0)
    protocols = raw.array([raw.string("p") + struct.pack(">i", 0)])
    join = raw.string("g") + struct.pack(">i", 300_000) + raw.string("") + raw.string("connect") + protocols
    wait_for(lambda: raw.ask(node.address, 15, 0, raw.array([raw.string("g")])).data[8:10] == b"\0\0")
    joined = raw.ask(node.address, 11, 0, join)
    code, generation, _protocol, leader = joined.take("h"), joined.take("i"), joined.string(), joined.string()
    assert code == 0
    sync = raw.string("g") + struct.pack(">i", generation) + raw.string(leader)
    assignment = raw.string(leader) + struct.pack(">i", 200_000) + bytes(200_000)
    assert raw.ask(node.address, 14, 0, sync + raw.array([assignment])).take("h") == 0

    # Each response has the assignment. DescribeGroups waits for the previous one to be sent.
    with connect(node) as sock:
        pipeline(sock, 15, 0, raw.array([raw.string("g")]), 100)
        assert all(len(raw.response(sock).data) > 200_000 for _ in range(100))

    with connect(node) as sock:
        pipeline(sock, 14, 0, sync + raw.array([]), 100)
        with pytest.raises((AssertionError, ConnectionError)):
            for _ in range(100):
                raw.response(sock)
    wait_for(lambda: "responses.bytes.max" in node.said().split("ready: ")[-1])
    wait_for(lambda: b"memory_limit" in ours("cluster", "status", "-b", node.address, "-o", "json", code=None).out, seconds=30)
    assert raw.ask(node.address, 14, 0, sync + raw.array([])).take("h") == 0


def test_request_percentage_counts_the_first_request_of_a_connection(node):
    entity = raw.array([raw.string("client-id") + raw.string("hasty")])
    operations = raw.array([raw.string("request_percentage") + struct.pack(">d?", 0.001, False)])
    assert raw.ask(node.address, 49, 0, raw.array([entity + operations]) + b"\0").data[12:14] == b"\0\0"

    def throttle_ms():
        with connect(node) as sock:
            raw.send(sock, 3, 3, struct.pack(">i", -1), client_id="hasty")
            return raw.response(sock).take("i")
    assert any(throttle_ms() for _ in range(1000))


@pytest.fixture
def small():
    """A broker with the least memory for producers and transactions, and a client of it."""
    limits = {"producer.state.bytes.max": 1 << 20, "transaction.state.bytes.max": 1 << 20, "transaction.state.log.num.partitions": 1}
    node = servers.Ringlog(extra=["--shards", "1", *servers.overrides(limits)])
    try:
        assert raw.create(node.address, [(*TOPIC, 1, [])])[0][1] == 0
        client = claims.Client(node.address)
        with client.socket:
            client.until_served(claims.Request(10, 1, raw.string("any") + b"\1", claims.code_at(8)))
            client.until_served(claims.produce(TOPIC, claims.batch(1)))
            yield node, client
    finally:
        node.stop()


def fill(client, request, at_once=1):
    """Returns the first error."""
    for first in range(0, 5000, at_once):
        requests = [request(number) for number in range(first, first + at_once)]
        if error := max(it.error(response) for it, response in zip(requests, client.call(requests), strict=True)):
            return error
    raise AssertionError("nothing was refused")


def fill_producers(client):
    return fill(client, lambda number: claims.produce(TOPIC, claims.batch(1, 10**9 + number)))


def fill_transactional_ids(client):
    client.until_served(claims.init("known"))
    return fill(client, lambda number: claims.init(f"{number:0400}"), 100)


def test_librdkafka_fails_at_once_without_memory_for_its_id_or_its_producer(small):
    node, client = small
    config = {"bootstrap.servers": node.address}
    assert fill_transactional_ids(client) == KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    with pytest.raises(KafkaException) as raised:
        transactors.initialized(config, "n" * 400)
    assert (raised.value.args[0].code(), raised.value.args[0].fatal()) == (KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, True)
    transactors.initialized(config, "known")

    assert fill_producers(client) == KafkaError.POLICY_VIOLATION
    producer, errors = Producer({**config, "enable.idempotence": True}), []
    producer.produce(TOPIC[0], b"v", partition=0, on_delivery=lambda error, _: errors.append(error and error.code()))
    assert (producer.flush(60), errors) == (0, [KafkaError.POLICY_VIOLATION])


@pytest.mark.parametrize("exhaust", [fill_producers, fill_transactional_ids])
def test_the_cluster_status_reports_refusals_at_a_limit(small, exhaust):
    node, client = small

    def causes():
        status = ours("cluster", "status", "-b", node.address, "-o", "json", code=None)
        return status.code, json.loads(status.out)["nodes"][0]["causes"]
    assert causes()[1] == []
    exhaust(client)
    wait_for(lambda: causes() == (1, ["memory_limit"]), seconds=30)


def test_a_fetch_without_a_session_is_no_refusal():
    node = servers.Ringlog(extra=["--shards", "1", *servers.overrides({"fetch.sessions.bytes.max": 1 << 20})])
    try:
        assert raw.create(node.address, [(*TOPIC, 1, [])])[0][1] == 0
        client = claims.Client(node.address)
        with client.socket:
            client.until_served(claims.produce(TOPIC, claims.batch(1)))
            assert any(client.call([claims.fetch(TOPIC)])[0][10:14] == bytes(4) for _ in range(500))
        wait_for(lambda: "a fetch gets no session" in node.said(), seconds=30)

        # A refusal reaches the status with the shard's next tick.
        end = time.monotonic() + 2
        while time.monotonic() < end:
            ours("cluster", "status", "-b", node.address)
    finally:
        node.stop()


def test_the_log_names_the_remedy_for_a_limit(small):
    node, client = small
    fill_transactional_ids(client)
    fill_producers(client)
    wait_for(lambda: "lower transactional.id.expiration.ms, or raise transaction.state.bytes.max and restart" in node.said(), seconds=30)
    wait_for(lambda: "producer.state.bytes.max is used up. Reuse producers" in node.said(), seconds=30)


@pytest.mark.full
def test_the_java_client_fails_at_once_without_memory_for_its_id_or_its_producer(small):
    node, client = small
    fill_transactional_ids(client)
    fill_producers(client)

    def said(*options):
        words = ["--bootstrap-server", node.address, "--topic", TOPIC[0], "--num-records", 1, "--record-size", 1, "--throughput", -1]
        return "".join(servers.java("producer-perf-test", *words, *options, check=False))
    assert "TransactionalIdAuthorizationException" in said("--transactional-id", "n" * 400)
    assert "PolicyViolationException: the broker has no memory for another producer" in said()


@pytest.mark.full
def test_aborted_transactions_have_a_memory_limit_until_their_records_are_deleted(small):
    node, client = small
    aborter = claims.Aborter(client, TOPIC)
    errors = next(filter(any, (aborter.abort_one() for _ in range(1000))))
    assert set(errors) - {0} == {KafkaError.POLICY_VIOLATION}

    everything = claims.partitions(TOPIC, lambda index: struct.pack(">iq", index, -1))
    raw.ask(node.address, 21, 0, everything + struct.pack(">i", 30_000))
    wait_for(lambda: not any(aborter.abort_one()))


def test_a_client_that_claims_to_be_a_node_gets_few_sessions(tmp_path):
    with Cluster([Node(tmp_path, 2)], {"fetch.sessions.bytes.max": 1 << 20, "min.insync.replicas": 1}) as cluster:
        cluster.start().create(*TOPIC, 1)
        client = claims.Client(cluster[2].address)
        with client.socket:
            client.until_served(claims.produce(TOPIC, claims.batch(1)))
            request = claims.fetch(TOPIC, replica=claims.OBSERVER)
            errors = [request.error(response) for response in client.call([request] * 50)]
            assert 4 <= errors.count(0) < 15
            client.until_served(claims.fetch(TOPIC))


def test_an_alert_fires_before_a_limit_refuses_clients(tmp_path):
    used = {"group.offsets.bytes.max": 95, "group.members.bytes.max": 70, "transaction.state.bytes.max": 70}
    names = ("ringlog_client_memory_bytes", "ringlog_client_memory_limit_bytes")
    inputs = [{"series": f'{name}{{setting="{key}"}}', "values": f"{100 if 'limit' in name else used[key]}x10"} for name, key in itertools.product(names, used)]
    firing = [{"labels": f'{{setting="{key}"}}', "value": 1} for key in ("group.offsets.bytes.max", "transaction.state.bytes.max")]
    query = {"expr": 'count by (setting) (ALERTS{alertname="RinglogClientMemoryLow", alertstate="firing"})', "eval_time": "8m", "exp_samples": firing}
    rules, file = servers.ROOT / "packaging" / "monitoring" / "alerts.yml", tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(rules)], "tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}]}))
    subprocess.run([needs.installed("prometheus/usr/bin") / "promtool", "test", "rules", file], check=True)
