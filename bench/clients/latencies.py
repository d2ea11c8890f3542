"""Latencies that real clients see, each against its limit. The tests in testing/clients check the mechanisms behind them.

usage: .cache/venv/bin/python bench/clients/latencies.py [NAME…]

Run it on an idle machine, against a release build (or $RINGLOG_BIN). It takes about five minutes, and exits 1 if a limit is missed.
"""
import concurrent.futures
import json
import pathlib
import re
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "testing" / "clients"))
import needs  # noqa: E402
import servers  # noqa: E402
from admin_calls import make_topic  # noqa: E402
from clusters import Cluster, Node, over_quic  # noqa: E402
from ours import Running, command, described, ours, wait_for  # noqa: E402
from secured import PASSWORD, Secured  # noqa: E402
from test_regions import Region  # noqa: E402
from test_security import librdkafka, log_in  # noqa: E402
from watched import Watched  # noqa: E402

#: What was measured, with its unit; the value; the limit.
Rows = Iterator[tuple[str, float, float]]


def elapsed_ms(work: Callable[..., object], *args: object, **options: object) -> float:
    start = time.monotonic()
    work(*args, **options)
    return 1000 * (time.monotonic() - start)


def commands(home: pathlib.Path) -> Rows:
    with Watched({"auto.create.topics.enable": "false"}) as broker:
        make_topic(broker, "t", 1)
        at = ("--bootstrap-server", broker.address)
        yield "kafka-topics --list, best of 20 (ms)", min(elapsed_ms(ours, "kafka-topics", "--list", *at) for _ in range(20)), 100
        yield "produce to a missing topic fails (ms)", elapsed_ms(ours, "produce", "missing", *at, code=5), 4000
        yield "produce without a broker fails (ms)", elapsed_ms(ours, "produce", "t", "-b", f"127.0.0.1:{servers.free_port()}", stdin=b"x\n", code=3), 4000

        consumer = Running(command("consume", "t", "--group", "g", *at))
        wait_for(lambda: (group := described(broker, "g")) and group["state"] == "Stable")
        yield "a group member exits on Ctrl-C (ms)", elapsed_ms(consumer.interrupt), 4000


def heartbeats(home: pathlib.Path) -> Rows:
    """What takes less than half a heartbeat interval has not waited for a heartbeat."""
    interval_ms, limit_ms = 8000, 4000
    settings = {f"group.consumer.{bound}heartbeat.interval.ms": interval_ms for bound in ("", "min.", "max.")}
    with Watched(settings | {"group.consumer.assignment.interval.ms": 0, "group.heartbeat.hold.ms": 20_000}) as broker:
        make_topic(broker, "t", 4)
        make_topic(broker, "other", 1)
        for protocol in ("classic", "consumer"):
            for instance in ("", "static"):
                line = servers.java_command("Waits", broker.address, "t", "other", f"java-{protocol}-{instance}", protocol, interval_ms, instance,
                                            classes=[servers.compiled(home, "Waits")])
                for step, ms in map(str.split, servers.run(line, timeout=300).stdout.splitlines()):
                    # In the consumer protocol, a new subscription travels with the next regular heartbeat.
                    extra_ms = interval_ms if (protocol, step) == ("consumer", "subscribed") else 0
                    yield f"Java, {protocol}, {instance or 'dynamic'}: {step} (ms)", int(ms), limit_ms + extra_ms

            own = {"heartbeat.interval.ms": 500, "session.timeout.ms": 60_000} if protocol == "classic" else {}
            consumer = Consumer({"bootstrap.servers": broker.address, "group.id": protocol, "group.protocol": protocol,
                                 "enable.auto.commit": False, "max.in.flight.requests.per.connection": 1, **own})
            consumer.subscribe(["t"])
            wait_for(lambda consumer=consumer: consumer.poll(0.1) is None and consumer.assignment())
            commits = []
            for _ in range(110):
                commits.append(elapsed_ms(consumer.commit, offsets=[TopicPartition("t", 0, 0)], asynchronous=False))
                consumer.poll(0.1)
            yield f"librdkafka, {protocol}: slowest commit (ms)", max(commits), limit_ms
            yield f"librdkafka, {protocol}: close (ms)", elapsed_ms(consumer.close), limit_ms

        printed = servers.run([*needs.node(), servers.HERE / "kafkajs_client.js", "group", broker.address, "t", "js", "12"], timeout=300).stdout
        yield "kafkajs: slowest heartbeat (ms)", json.loads(printed.splitlines()[-1])["slowest_heartbeat_ms"], limit_ms


def security(home: pathlib.Path) -> Rows:
    with Secured(home) as broker:
        def login_ms(password: object) -> float:
            return elapsed_ms(log_in, broker, "PLAIN", f"\0admin\0{password}")

        with concurrent.futures.ThreadPoolExecutor(11) as pool:
            yield "the tenth wrong password is rejected (ms)", sorted(pool.map(login_ms, range(11)))[9], 4900
        yield "the correct password after eleven wrong ones (ms)", login_ms(PASSWORD), 4900

        broker.admin("kafka-configs", "--alter", "--client", "limited", "--add-config", "producer_byte_rate=200000")
        producer = Producer(librdkafka(broker.way("OPEN"), **{"client.id": "limited", "batch.size": 20_000, "max.in.flight": 1}))
        for _ in range(800):
            producer.produce("secure", bytes(1000))
        yield "800 KB under a quota of 200 KB/s (ms)", elapsed_ms(producer.flush, 60), 20_000


def failover(home: pathlib.Path) -> Rows:
    """Without ICMP, QUIC would notice a dead peer only after its idle timeout of ten seconds."""
    settings = {"broker.session.timeout.ms": 120_000, "controller.quorum.fetch.timeout.ms": 120_000, **over_quic(home)}
    with Cluster([*(Node(home, n) for n in (1, 2, 3)), Node(home, 4, "broker")], settings) as cluster:
        for node in cluster.start().nodes[:3]:
            node.votes()
        active = int(re.findall(r"node (\d)(?: is the active|, which was elected) controller", cluster[4].said())[-1])
        witness = cluster[1 + active % 3]
        for role, node, text in [("broker", cluster[4], "broker 4 is fenced"), ("controller", cluster[active], "is the active controller")]:
            seen = len(witness.said())
            node.kill()
            took_ms = elapsed_ms(wait_for, lambda text=text, seen=seen: text in witness.said()[seen:], every=0.01)
            yield f"failover of a killed {role} over QUIC (ms)", took_ms, 8000


def backoff(home: pathlib.Path) -> Rows:
    (home / "other").mkdir()
    with Region(home, "first", 1, **over_quic(home / "other")) as first, Region(home, "second", 1) as second:
        second.start().region("add", "--from", first.start().all, code=1)
        refusal = re.compile("SSL handshake failed|connection refused")
        before = len(refusal.findall(first[1].said()))
        time.sleep(1)
        yield "a rejected region reconnects (per second)", len(refusal.findall(first[1].said())) - before, 7


def main(names: list[str]) -> int:
    benchmarks = {it.__name__: it for it in (commands, heartbeats, security, failover, backoff)}
    if not set(names) <= benchmarks.keys():
        sys.exit(f"usage: latencies.py [{' | '.join(benchmarks)}]…")
    missed = False
    for name in names or benchmarks:
        with tempfile.TemporaryDirectory() as home:
            for what, value, limit in benchmarks[name](pathlib.Path(home)):
                print(f"{what:<56}{value:>8.0f}  limit {limit:<6}{'  MISSED' if value > limit else ''}", flush=True)
                missed |= value > limit
    return int(missed)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
