"""Health, metrics, Burrow's routes, webhooks and clients' telemetry, with Debian's Prometheus as the judge of formats, dashboards and alerts."""
import gzip
import http.server as http_server
import json
import re
import socket
import struct
import subprocess
import threading
import time
import urllib.parse

import commit_history
import needs
import pytest
import raw
import servers
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka import Consumer, Producer, TopicPartition
from ours import Running, command, ours, wait_for
from traffic import subscribed
from watched import Watched, address_in, commit, create, http, produce, series

pytestmark = pytest.mark.ours

MONITORING = servers.ROOT / "packaging" / "monitoring"
HOSTILE = 'a"} 1\n\\<&>/ü'
#: What the dashboards of kafka_exporter (7589), of Burrow's own metrics and of Strimzi ask, each in the shape that they ask it.
BORROWED = [
    'sum(rate(kafka_topic_partition_current_offset{instance=~".*", topic=~"orders"}[5s])) by (topic)',
    'sum(kafka_consumergroup_lag{topic=~"orders"}) by (consumergroup, topic)',
    'sum(delta(kafka_consumergroup_current_offset{topic=~"orders"}[5s])/5) by (consumergroup, topic)',
    'sum by(topic) (kafka_topic_partitions{topic=~"orders"})', "kafka_brokers", "kafka_consumergroup_lag_sum", "kafka_consumergroup_members",
    "count(kafka_topic_partition_leader_is_preferred > 0)", "sum(kafka_topic_partition_under_replicated_partition)",
    "sum(kafka_topic_partition_current_offset - kafka_topic_partition_oldest_offset) by (topic)",
    'burrow_kafka_consumer_lag_total{cluster="local"}', "max by (consumer_group) (burrow_kafka_consumer_status)",
    "sum by (consumer_group, topic) (burrow_kafka_consumer_partition_lag)", "rate(burrow_kafka_consumer_current_offset[5s])",
    "burrow_kafka_topic_partition_status", "sum by (topic) (rate(burrow_kafka_topic_partition_offset[5s]))",
    *(f'sum(irate(kafka_server_brokertopicmetrics_{it}_total{{topic!=""}}[5s]))' for it in
      ("messagesin", "bytesin", "bytesout", "totalproducerequests", "totalfetchrequests", "failedproducerequests", "failedfetchrequests")),
    *(f"sum(kafka_{it})" for it in (
        "server_replicamanager_underreplicatedpartitions", "server_replicamanager_partitioncount", "server_replicamanager_leadercount",
        "controller_kafkacontroller_offlinepartitionscount", "controller_kafkacontroller_activecontrollercount", "log_log_size",
        "controller_controllerstats_uncleanleaderelections_total", "cluster_partition_underminisr", "cluster_partition_atminisr",
        "server_kafkaserver_linux_disk_write_bytes")),
    *(f"sum(rate(kafka_server_replicamanager_isr{it}_total[5s]))" for it in ("shrinks", "expands")),
    *(f'max(kafka_network_requestmetrics_totaltimems{{request="{it}", quantile="0.99"}})' for it in ("Produce", "FetchConsumer", "FetchFollower")),
    "sum by (request) (rate(kafka_network_requestmetrics_requests_total[5s]))",
    'sum(kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"}) by (listener) > 0',
]


@pytest.fixture(scope="module")
def watched():
    """`orders` has ten records in the first of two partitions; `billing` has read four, in three commits."""
    with Watched({"burrow.intervals": 3, "burrow.min.distance.ms": 0}) as broker:
        create(broker.address, ["orders"], 2)
        produce(broker.address, "orders", [b"v" * 100] * 10)
        for group, offset in [("billing", 4)] * 3 + [(HOSTILE, 10)]:
            commit(broker.address, group, "orders", {0: offset})
        yield broker


def test_counts_are_those_of_what_was_done(watched):
    create(watched.address, ["counted"])
    before = watched.scrape()
    for value in (b"a", b"b", b"c"):
        ours("produce", "counted", "-b", watched.address, stdin=value)
    ours("consume", "counted", "--exit", "-b", watched.address)
    text = watched.scrape()

    def grown(name, **labels):
        return sum(series(text, name, **labels)) - sum(series(before, name, **labels))

    [size] = series(text, "kafka_log_log_size", topic="counted")
    assert grown("ringlog_produced_records_total") == grown("ringlog_request_duration_seconds_count", api="Produce") == 3
    assert [grown(f"kafka_server_brokertopicmetrics_{it}_total", topic="counted") for it in ("messagesin", "totalproducerequests", "bytesin", "bytesout")] == [3, 3, size, size]
    assert grown("ringlog_disk_written_bytes_total") + grown("ringlog_journal_written_bytes_total") >= size > 0
    assert grown("ringlog_request_duration_seconds_sum", api="Produce") > 0
    produces, consumers, followers = (grown("kafka_network_requestmetrics_totaltimems_count", request=it) for it in ("Produce", "FetchConsumer", "FetchFollower"))
    assert (produces, followers) == (3, 0) and consumers > 0
    assert series(text, "kafka_network_requestmetrics_totaltimems", request="Produce", quantile="0.50")[0] > 0
    assert series(text, "ringlog_unhealthy_replicas") == series(text, "ringlog_ailing_replicas") == [0]
    for name, alias in [("authentications_total", "logins_total"), ("failed_authentications_total", "failed_logins_total"), ("node_unhealthy", "node_sick")]:
        assert series(text, f"ringlog_{name}") == series(text, f"ringlog_{alias}") != []
    assert series(text, "kafka_consumergroup_lag", consumergroup="billing") == series(text, "ringlog_group_lag_records", group="billing") == [6]
    wait_for(lambda: series(watched.scrape("groups"), "ringlog_group_lag_seconds", group="billing")[0] >= 1)
    ours("topics", "delete", "counted", "-b", watched.address)
    for name in ("messagesin", "bytesout", "totalproducerequests"):
        assert series(watched.scrape(), f"kafka_server_brokertopicmetrics_{name}_total")[0] >= series(text, f"kafka_server_brokertopicmetrics_{name}_total")[0]
    assert "kafka_" not in watched.scrape("ringlog") and "expected any of ringlog,jmx" in watched.scrape("jvm")


@pytest.fixture
def with_bucket(tmp_path):
    backup = {"remote.log.backup.enable": "true", "remote.log.backup.password": "s3cret"}
    with Watched(backup | {"remote.log.storage.url": f"file://{tmp_path}/bucket"}) as broker:
        yield broker


def test_prometheus_takes_the_metrics_and_every_panel_has_data(watched, with_bucket, tmp_path):
    programs = needs.installed("prometheus/usr/bin")
    ours("consume", "orders", "--exit", "-b", watched.address)
    for broker in (watched, with_bucket):
        checked = subprocess.run([programs / "promtool", "check", "metrics"], input=broker.scrape(), text=True, capture_output=True, check=False)
        assert (checked.returncode, checked.stdout + checked.stderr) == (0, "")
    port, file = servers.free_port(), tmp_path / "prometheus.yml"
    file.write_text(json.dumps({"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(MONITORING / "alerts.yml")],
                                "scrape_configs": [{"job_name": "ringlog", "static_configs": [{"targets": [watched.metrics[7:], with_bucket.metrics[7:]]}]}]}))
    prometheus = Running([programs / "prometheus", f"--config.file={file}", f"--storage.tsdb.path={tmp_path / 'data'}", f"--web.listen-address=127.0.0.1:{port}"])

    def api(path):
        answer = http(f"http://127.0.0.1:{port}/api/v1/{path}")
        return answer.status != 503 and json.loads(answer.text)["data"]

    def has_data(query):
        return (api(f"query?query={urllib.parse.quote(query)}") or {}).get("result")

    with prometheus:
        servers.wait_for_port(port, prometheus.process)
        panels = [it["expr"] for board in MONITORING.glob("*.json") for panel in json.loads(board.read_text())["panels"] for it in panel.get("targets", [])]
        assert len(panels) > 20
        for query in [*panels, *BORROWED]:
            wait_for(lambda query=query: has_data(re.sub(r"\$\w+", ".*", query.replace("$__rate_interval", "10s"))), seconds=60)
        wait_for(lambda: has_data(f"ringlog_group_members{{group={json.dumps(HOSTILE, ensure_ascii=False)}}}"))
        wait_for(lambda: has_data('ALERTS{alertname="RinglogGroupStuck", group="billing"}'))
        [rules] = (it["rules"] for it in api("rules")["groups"])
        assert len(rules) >= 15 and all(it["health"] == "ok" and it["annotations"]["action"] for it in rules)
        named = {name for it in rules for name in re.findall(r"\b(?:ringlog|kafka|process)_\w+", it["query"])}
        # This broker has no certificate. A scrape that takes over a second ends all series until the next.
        for name in named - {"ringlog_certificate_left_seconds"}:
            wait_for(lambda name=name: has_data(name))


def test_burrows_answers_to_the_byte(watched):
    wait_for(lambda: watched.burrow("local/consumer/billing/lag")["status"].get("complete") == 0.5)
    commit_ = '{"offset":4,"timestamp":T,"observedAt":T,"lag":6}'
    first = f'{{"topic":"orders","partition":0,"owner":"","client_id":"","status":"S","start":{commit_},"end":{commit_},"current_lag":6,"complete":1}}'
    second = '{"topic":"orders","partition":1,"owner":"","client_id":"","status":"OK","start":null,"end":null,"current_lag":0,"complete":0}'
    status = '"status":{{"cluster":"local","group":"billing","status":"ERR","complete":0.5,"partitions":[{}],"partition_count":2,"maxlag":{},"totallag":6}},'.format
    both = '["a\\"} 1\\n\\\\\\u003c\\u0026\\u003e/ü","billing"]'
    for path, code, message, fields in [
        ("", 200, "cluster list returned", '"clusters":["local"],'),
        ("/local/topic/orders", 200, "topic offsets returned", '"offsets":[10,0],'),
        ("/local/topic/orders/consumers", 200, "consumers of topic returned", f'"consumers":{both},'),
        ("/local/consumer", 200, "consumer list returned", f'"consumers":{both},'),
        ("/local/consumer/billing", 200, "consumer detail returned",
         f'"topics":{{"orders":[{{"offsets":[{commit_},{commit_},{commit_}],"owner":"","client_id":"","current-lag":6}},{{"offsets":[],"owner":"","client_id":"","current-lag":0}}]}},'),
        ("/local/consumer/billing/status", 200, "consumer status returned", status(first, first)),
        ("/local/consumer/billing/lag", 200, "consumer status returned", status(f"{first},{second}", first)),
        ("/local/consumer/none/lag", 404, "consumer status returned",
         '"status":{"cluster":"local","group":"none","status":"NOTFOUND","complete":1,"partitions":[],"partition_count":0,"maxlag":null,"totallag":0},'),
        ("/far", 404, "cluster module not found", None), ("/far/topic", 404, "cluster not found", None),
        ("/local/topic/none", 404, "cluster or topic not found", None), ("/local/consumer/none", 404, "cluster or consumer not found", None),
    ]:
        answer = http(f"{watched.metrics}/v3/kafka{path}")
        expected = f'{{"error":{json.dumps(fields is None)},"message":"{message}",{fields or ""}"request":{{"url":"/v3/kafka{path}","host":"{socket.gethostname()}"}}}}'
        assert (answer.status, re.sub("STALL|STOP", "S", re.sub(r"\d{13}", "T", answer.text))) == (code, expected)
    assert watched.burrow(f"local/consumer/{urllib.parse.quote(HOSTILE, safe='')}/status")["status"]["status"] == "OK"
    assert "orders" in watched.burrow("local/topic")["topics"] and watched.burrow("local")["module"]["servers"] == [watched.address]
    for kind in ("storage", "evaluator", "cluster", "consumer"):
        [name] = json.loads(http(f"{watched.metrics}/v3/config/{kind}").text)["modules"]
        assert json.loads(http(f"{watched.metrics}/v3/config/{kind}/{name}").text)["module"]["class-name"]
    assert [http(watched.metrics + it).status for it in ("/v3/config", "/v3/config/notifier", "/v3/config/notifier/x", "/v2/kafka")] == [200, 200, 404, 404]
    assert [http(watched.metrics + it).text for it in ("/burrow/admin", "/burrow/admin/ready", "/livez", "/readyz")] == ["GOOD", "READY", "ok\n", "ok\n"]


def test_burrows_changes_are_the_admin_listeners_and_need_the_token(watched):
    commit(watched.address, "passing", "orders", {1: 0})
    wait_for(lambda: "passing" in watched.burrow("local/consumer")["consumers"])
    path, token = "/v3/kafka/local/consumer/passing", {"authorization": f"Bearer {watched.token()}"}
    assert [http(watched.metrics + path, "DELETE", **token).status, http(watched.console + path, "DELETE").status] == [405, 401]
    assert "consumer group removed" in http(watched.console + path, "DELETE", **token).text
    wait_for(lambda: "passing" not in watched.burrow("local/consumer")["consumers"])
    assert b"passing" in ours("groups", "list", "-b", watched.address).out
    for body, code, level in [({"level": "warning"}, 200, "warn"), ({"level": "loud"}, 404, "warn"), (b"{", 400, "warn"), ({"level": "info"}, 200, "info")]:
        assert http(f"{watched.console}/v3/admin/loglevel", "POST", body, **token).status == code
        assert json.loads(http(f"{watched.metrics}/v3/admin/loglevel").text)["level"] == level


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_owners_and_members_of_both_protocols(watched, protocol):
    commit(watched.address, protocol, "orders", {0: 10})
    consumer = subscribed(watched.client, protocol, "orders", **{"group.protocol": protocol, "client.id": "reader", "enable.auto.commit": False})
    try:
        wait_for(lambda: consumer.poll(0.1) or watched.burrow(f"local/consumer/{protocol}").get("topics", {}).get("orders", [{}])[0].get("client_id") == "reader")
        wait_for(lambda: series(watched.scrape(), "kafka_consumergroup_members", consumergroup=protocol) == [1])
        assert series(watched.scrape(), "kafka_consumergroup_current_offset", consumergroup=protocol) == [10]
    finally:
        consumer.close()
        ours("groups", "delete", protocol, "-b", watched.address)
    wait_for(lambda: protocol not in watched.burrow("local/consumer")["consumers"])


def test_a_check_for_cron_ends_by_the_verdict(watched):
    check = ["groups", "status", "--min-distance", 0, "--check", "-b"]
    assert b"ERR" in ours(*check, watched.address, "billing", code=2).out
    ours(*check, watched.address, HOSTILE), ours(*check, watched.address, "none", code=3), ours(*check, f"127.0.0.1:{servers.free_port()}", code=3)
    ours("groups", "status", "--min-distance", 0, "-b", watched.address, "billing"), ours(*check, watched.address, "--window", "x", code=3)


def test_a_transactions_commits_count_from_its_end_and_hold_up_nobody():
    with Watched({"offsets.topic.num.partitions": 1}) as broker:
        def committed(group):
            return series(broker.scrape("kafka_exporter"), "kafka_consumergroup_current_offset", consumergroup=group)

        create(broker.address, ["t"]), produce(broker.address, "t", [b"v"] * 9), commit(broker.address, "copier", "t", {0: 1})
        producer, copier = Producer({"bootstrap.servers": broker.address, "transactional.id": "x"}), Consumer({"bootstrap.servers": broker.address, "group.id": "copier"})
        producer.init_transactions(30)
        for offset, end in [(5, producer.abort_transaction), (7, producer.commit_transaction)]:
            producer.begin_transaction(), producer.send_offsets_to_transaction([TopicPartition("t", 0, offset)], copier.consumer_group_metadata(), 30)
            commit(broker.address, "other", "t", {0: offset})
            wait_for(lambda offset=offset: committed("other") == [offset])
            assert committed("copier") == [1] == series(broker.scrape("groups"), "ringlog_group_status", group="copier"), "a first commit is not judged"
            end(30)
        copier.close(), commit(broker.address, "other", "t", {0: -1})
        wait_for(lambda: (committed("copier"), committed("other")) == ([7], []))


def test_who_falls_behind_is_seen_by_old_commits_and_by_many_between_two_looks(tmp_path):
    data = commit_history.write(tmp_path / "data", {"old": [(10 * (10 - n), 30, n) for n in range(1, 11)]})
    with Watched({"burrow.min.distance.ms": 0, "offsets.topic.num.partitions": 1}, data=data) as broker:
        wait_for(lambda: broker.burrow("local/consumer/old/status").get("status", {}).get("status") == "WARN")
        create(broker.address, ["t"])
        producer, offsets = Producer({"bootstrap.servers": broker.address, "linger.ms": 0}), iter(range(1, 10**6))

        def fall_behind():
            for _ in range(10):
                [producer.produce("t", b"v") for _ in range(30)], producer.flush(30), time.sleep(0.02)
                commit(broker.address, "slow", "t", {0: next(offsets)}), time.sleep(0.1)
            return broker.burrow("local/consumer/slow/status")["status"]

        wait_for(lambda: (it := fall_behind())["status"] == "WARN" and it["maxlag"]["start"]["offset"] > 10)


def test_neither_a_crowd_nor_a_large_document_keeps_a_probe_out(watched):
    crowd = [socket.create_connection(("127.0.0.1", int(watched.metrics.rsplit(":", 1)[1])), 30) for _ in range(70)]
    assert http(f"{watched.metrics}/livez").status == 200
    # The oldest connection was closed to make room, not by the idle timeout.
    crowd[0].settimeout(5)
    assert crowd[0].recv(1) == b""
    [it.close() for it in crowd]
    large, token = {"name": [{"": 0}] * 100_000}, {"authorization": f"Bearer {watched.token()}"}
    assert "4096 bytes" in http(f"{watched.console}/api/login", "POST", large).text and "16 fields" in http(f"{watched.console}/api/produce", "POST", large, **token).text


def test_another_cluster_is_judged_and_each_change_is_posted_once_it_is_taken(watched, tmp_path):
    posted = []

    class Hook(http_server.BaseHTTPRequestHandler):
        def do_POST(self):
            posted.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(500 if len(posted) == 1 else 204), self.end_headers()

        def log_message(self, *_):
            pass

    (tmp_path / "far").write_text(f"bootstrap.servers={watched.address}\n")
    (tmp_path / "gone").write_text(f"bootstrap.servers=127.0.0.1:{servers.free_port()}\n")
    for _ in range(3):
        commit(watched.address, "hooked", "orders", {0: 1})
    with http_server.HTTPServer(("127.0.0.1", 0), Hook) as hook:
        threading.Thread(target=hook.serve_forever, daemon=True).start()
        with Watched({"burrow.clusters": f"far={tmp_path / 'far'},gone={tmp_path / 'gone'}", "burrow.min.distance.ms": 0,
                      "burrow.webhook.url": f"http://127.0.0.1:{hook.server_port}/s3cret"}) as other:
            wait_for(lambda: len(posted) == 3)
            commit(watched.address, "hooked", "orders", {0: 10})
            wait_for(lambda: len(posted) == 4)
            assert other.burrow("")["clusters"] == ["local", "far", "gone"] and other.burrow("far/consumer/billing/lag")["status"]["totallag"] == 6
            assert http(f"{other.metrics}/v3/kafka/gone/consumer").status == 503 and "s3cret" not in other.said()
        hook.shutdown()
    assert [(it["cluster"], it["group"], it["previous"], it["status"]) for it in posted] == [
        ("far", "billing", "OK", "ERR"), ("far", "hooked", "OK", "ERR"), ("far", "billing", "OK", "ERR"), ("far", "hooked", "ERR", "OK")]


def test_clients_push_their_own_metrics(watched, tmp_path):
    programs = needs.installed("prometheus/usr/bin")
    ours("configs", "set", "client-metrics", "lag", "metrics=org.apache.kafka.", "interval.ms=500", "match=client_id=push.*", "-b", watched.address)
    java = Running(servers.java_command("org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", watched.address, "--topic", "orders",
                                        "--partition", "0", "--offset", "earliest", "--command-property", "client.id=pushing-java"))
    consumers = [Consumer({"bootstrap.servers": watched.address, "group.id": "idle", "client.id": name}) for name in ("pushing-c", "silent")]
    try:
        lag = {"metric": "org.apache.kafka.consumer.fetch.manager.records.lag.max", "client_id": "pushing-java"}
        wait_for(lambda: series(watched.scrape("clients"), "ringlog_client_metric", **lag), seconds=90)
        wait_for(lambda: consumers[0].poll(0.1) or series(watched.scrape("clients"), "ringlog_client_metric", client_id="pushing-c"))
        text = watched.scrape("clients")
        assert "silent" not in text and subprocess.run([programs / "promtool", "check", "metrics"], input=text, text=True, check=False).returncode == 0
    finally:
        java.stop(), [it.close() for it in consumers]

    def ask(sock, key, body):
        raw.send(sock, key, 0, body + b"\0", flexible=True, client_id="push")
        return raw.response(sock, flexible=True).data[9:]

    def push_twice(subscription, codec, payload):
        """The errors of a client's last push, and of the same again."""
        length = len(payload) + 1
        body = instance + subscription + bytes([True, codec, length & 127 | 128, length >> 7]) + payload
        with socket.create_connection(("127.0.0.1", watched.port), 30) as sock:
            return [struct.unpack_from(">h", ask(sock, 72, body))[0] for _ in range(2)]

    with socket.create_connection(("127.0.0.1", watched.port), 30) as sock:
        told = ask(sock, 71, bytes(16))
        instance, subscription = told[2:18], told[18:22]
        assert ask(sock, 71, instance)[:2] == struct.pack(">h", 89)
    bomb = gzip.compress(bytes(8 << 20))
    pushes = [(b"none", 0, b""), (subscription, 9, b"x"), (subscription, 1, bomb), (subscription, 1, b"x"), (subscription, 0, b"\xff")]
    assert [push_twice(*push) for push in pushes] == [[error, 42] for error in (117, 76, 118, 87, 0)]
    wait_for(lambda: series(watched.scrape("clients"), "ringlog_client_pushes_dropped_total", reason="unreadable") == [1])
    ours("configs", "unset", "client-metrics", "lag", "metrics", "interval.ms", "match", "-b", watched.address)


def test_strangers_get_nothing_by_a_foreign_page_a_foreign_name_or_the_door(watched):
    api, token = f"{watched.console}/api", {"authorization": f"Bearer {watched.token()}"}
    assert http(f"{api}/topics", host="localhost:1").status == 200 and watched.token() not in watched.said()
    for headers in [{"host": "rebound.example"}, {"origin": "http://other.example"}, {"sec_fetch_site": "cross-site"}, {"sec_fetch_site": "same-site"}]:
        assert [http(f"{api}/topics", **headers).status, http(f"{api}/delete-topic", "POST", {"name": "orders"}, **token, **headers).status] == [403, 403]
    assert [http(f"{watched.metrics}/metrics", host="rebound.example", user_agent=it).status for it in ("Mozilla/5.0", "Prometheus")] == [403, 200]
    assert [http(f"{api}/delete-topic", "POST", {"name": "orders"}, authorization=it).status for it in ("", "Bearer ", "Bearer x")] == [401] * 3
    assert http(f"{api}/delete-topic", "POST", {"name": "--help"}, **token).status == 404 and http(f"{watched.metrics}/api/topics").status == 404
    assert (watched.folder / ".ringlog" / "console-token").stat().st_mode & 0o77 == 0
    ports = {int(line.split()[1].split(":")[1], 16): line.split()[9] for line in open("/proc/net/tcp") if line.split()[3] == "0A"}
    own = subprocess.run(["ls", "-l", f"/proc/{watched.process.pid}/fd"], capture_output=True, text=True, check=False).stdout
    [door] = (port for port, inode in ports.items() if f"socket:[{inode}]" in own and f":{port}" not in watched.address + watched.metrics + watched.console)
    ours("topics", "list", "-b", f"127.0.0.1:{door}", code=3)


def test_a_taken_port_stops_nothing_and_a_careless_one_stops_the_start(tmp_path):
    holder = socket.create_server(("127.0.0.1", port := servers.free_port()))
    with holder, Watched({"metrics.listener": f"127.0.0.1:{port}", "admin.listener": ""}) as second:
        assert "metrics.listener: cannot listen" in second.said() and "  console " not in second.said()
        ours("topics", "list", "-b", second.address), holder.close()
        wait_for(lambda: "has become free" in second.said())
        assert http(f"http://127.0.0.1:{port}/readyz").status == 200
    for setting, told in [("admin.listener=0.0.0.0:0", "could read every record"), ("metrics.listener=9404", "HOST:PORT"), ("burrow.clusters=a", "NAME=FILE"),
                          ("metrics.listener=https://127.0.0.1:0", "ssl.keystore.location"), ("burrow.webhook.url=s3cret", "(secret)")]:
        assert told in ours("--data-dir", tmp_path / "data", "--listen", "127.0.0.1:0", *servers.HTTP_OVERRIDES, "--override", setting, code=1).err


def test_every_node_of_a_cluster_knows_all_lag_and_sees_a_death(tmp_path):
    nodes = [Node(tmp_path, number) for number in (1, 2, 3)]
    with Cluster(nodes, LONG_TIMEOUTS).start():
        urls = [address_in(node.said(), "metrics") for node in nodes]

        def each(name, **labels):
            return [series(http(f"{url}/metrics").text, name, **labels) for url in urls]

        ours("topics", "create", "spread", "-p", 3, "-r", 3, "--config", "min.insync.replicas=3", "-b", nodes[0].address)
        produce(nodes[0].address, "spread", [{"value": b"v", "partition": at % 3} for at in range(9)])
        commit(nodes[0].address, "g", "spread", {0: 1, 1: 1, 2: 1})
        wait_for(lambda: each("ringlog_group_lag_records", group="g") == [[6]] * 3)
        assert sorted(each("kafka_controller_kafkacontroller_activecontrollercount")) == [[0], [0], [1]]
        assert sum(map(len, each("kafka_server_raftmetrics_current_state", current_state="follower"))) == 2
        ours("topics", "create", "single", "-p", 3, "-r", 1, "-b", nodes[0].address), commit(nodes[0].address, "h", "single", {0: 0, 1: 0, 2: 0})
        nodes[2].kill(), urls.pop()
        killed = time.time()
        wait_for(lambda: each("ringlog_fenced_brokers") == [[1]] * 2 and min(each("ringlog_under_min_isr_partitions")) >= [3], seconds=60)
        wait_for(lambda: min(each("ringlog_cluster_seen_timestamp_seconds")) > [killed], seconds=60)
        overview = json.loads(http(f"{address_in(nodes[0].said(), 'console')}/api/overview").text)
        problems = overview["problems"]
        assert (overview["brokers"], overview["registered_brokers"]) == (2, 3)
        assert {"harm": False, "text": "broker 3 is down, or cut off from the controller"} in problems and any(it["harm"] for it in problems)
        assert "omits 1 partition" in ours("groups", "status", "h", "--check", "-b", nodes[0].address, code=3).err
        searched = http(f"{address_in(nodes[0].said(), 'console')}/api/messages?topic=single").text
        assert "skips 1 partition without a leader" in searched and '"end":true' in searched
        nodes[1].kill(), urls.pop()
        wait_for(lambda: each("ringlog_controller_known") == [[0]], seconds=60)


def test_isr_changes_are_counted_and_a_node_that_catches_up_is_not_in_sync(tmp_path):
    def value(name, **labels):
        return series(leader.get("/metrics?families=jmx").text, f"kafka_{name}", **labels)[0]

    def changes():
        return [value(f"server_replicamanager_isr{it}_total") for it in ("shrinks", "expands")]

    def probes():
        return [follower.get(f"/{it}").status for it in ("readyz", "readyz/in-sync")]

    leader, follower = Node(tmp_path, 1), Node(tmp_path, 2, "broker")
    with Cluster([leader, follower], LONG_TIMEOUTS | {"min.insync.replicas": 1, "replica.fetch.max.bytes": 10_000}).start() as cluster:
        cluster.create("t", 2, -1, replica_assignment=[[1, 2]] * 2, config={"leader.replication.throttled.replicas": "*"})
        assert cluster.write("t", [b"v"]) == [] and changes() == [0, 0] and probes() == [200, 200]
        assert value("network_requestmetrics_requests_total", request="FetchFollower") > value("network_requestmetrics_requests_total", request="FetchConsumer") == 0

        follower.kill(), wait_for(lambda: changes() == [2, 0])
        ours("configs", "set", "broker", 1, "leader.replication.throttled.rate=100", "-b", leader.address)
        assert cluster.write("t", [bytes(10_000)] * 100, **{"batch.num.messages": 1}) == []
        follower.start().ready()
        assert probes() == [200, 503]

        ours("configs", "unset", "topic", "t", "leader.replication.throttled.replicas", "-b", leader.address)
        wait_for(lambda: changes() == [2, 2] and probes() == [200, 200])


def test_a_node_that_waits_for_its_cluster_lives_and_is_not_ready(tmp_path):
    port, nodes = servers.free_port(), [Node(tmp_path, number) for number in (1, 2, 3)]
    Cluster(nodes, {"metrics.listener": f"127.0.0.1:{port}"})
    with Running(command(nodes[0].file)) as waiting:
        servers.wait_for_port(port, waiting.process)
        assert [http(f"http://127.0.0.1:{port}/{it}")[:2] for it in ("livez", "readyz", "burrow/admin/ready")] == [(200, "starting\n"), (503, "starting\n"), (503, "STARTING")]
        assert series(http(f"http://127.0.0.1:{port}/metrics").text, "ringlog_serving") == [0]
