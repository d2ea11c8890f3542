"""`group.heartbeat.hold.ms` with real clients: Java's heartbeats are held and its consumers work as usual; others' are not held.

When a held heartbeat ends is tested on a virtual clock in `broker`. The latencies that result are in `bench/clients/latencies.py`."""
import needs
import pytest
import servers
import tiers
from admin_calls import make_topic
from confluent_kafka import TopicPartition
from ours import Running, wait_for
from traffic import subscribed
from watched import Watched, series

pytestmark = pytest.mark.ours

INTERVAL_MS = 500
#: If each were held for 20 s, a wait for so many heartbeats would time out.
MANY = 10


@pytest.fixture
def holding():
    with Watched({"group.consumer.heartbeat.interval.ms": INTERVAL_MS, "group.consumer.min.heartbeat.interval.ms": INTERVAL_MS,
                  "group.consumer.assignment.interval.ms": 0, "group.heartbeat.hold.ms": 20_000}) as broker:
        make_topic(broker, "t", 4)
        yield broker


def heartbeats(broker, protocol, statistic):
    """The `count` of the heartbeats that were answered, or the `sum` of their durations in seconds."""
    api = {"classic": "Heartbeat", "consumer": "ConsumerGroupHeartbeat"}[protocol]
    return sum(series(broker.scrape("ringlog"), f"ringlog_request_duration_seconds_{statistic}", api=api))


@pytest.mark.parametrize("instance", tiers.cases(["", "static"], quick=[""]))
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_java_commits_rebalances_and_closes_while_heartbeats_are_held(holding, protocol, instance):
    make_topic(holding, "other", 1)
    line = servers.java_program("Waits", holding.address, "t", "other", "g", protocol, INTERVAL_MS, instance)
    done = servers.run(line, timeout=400)
    assert done.stdout.split()[::2] == ["commit", "noticed", "shared", "regained", "subscribed", "closed"]
    # The program idles for five intervals and more. A slow machine only adds to this sum.
    assert heartbeats(holding, protocol, "sum") > 2 * INTERVAL_MS / 1000


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_heartbeats_of_librdkafka_are_not_held(holding, protocol):
    """With one request in flight, it could neither commit nor leave behind a held heartbeat."""
    own = {"heartbeat.interval.ms": 200, "session.timeout.ms": 60_000} if protocol == "classic" else {}
    settings = {"group.protocol": protocol, "enable.auto.commit": False, "max.in.flight.requests.per.connection": 1, **own}
    with subscribed(holding.client, "g", "t", **settings) as consumer:
        wait_for(lambda: consumer.poll(0.1) is None and consumer.assignment())
        wait_for(lambda: consumer.commit(offsets=[TopicPartition("t", 0, 0)], asynchronous=False) and heartbeats(holding, protocol, "count") >= MANY, every=0.3)


def test_heartbeats_of_kafkajs_are_not_held(holding):
    with Running([*needs.node(), servers.HERE / "kafkajs_client.js", "group", holding.address, "t", "g", "600"]) as member:
        wait_for(lambda: heartbeats(holding, "classic", "count") >= MANY, every=0.3)
        assert member.interrupt() == 0, member.errors
