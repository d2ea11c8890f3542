"""Java's share consumer: deliveries, dead letters, and confirmed acknowledgements that outlive their broker."""
import contextlib

import pytest
import raw
import servers
from clusters import Cluster, Node
from ours import ours, wait_for
from processes import Background
from watched import Watched, create, produce, series

pytestmark = pytest.mark.ours

SETTINGS = {"group.share.min.heartbeat.interval.ms": 200, "group.share.heartbeat.interval.ms": 200, "group.share.assignment.interval.ms": 0,
            "share.coordinator.state.topic.num.partitions": 3, "errors.deadletterqueue.auto.create.topics.enable": "true"}
GROUP = "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs,errors.deadletterqueue.copy.record.enable=true"


@contextlib.contextmanager
def workers(address, folder):
    """Yields a function that returns the workers' events so far."""
    ours("kafka-features", "--bootstrap-server", address, "upgrade", "--feature", "share.version=2")
    ours("kafka-configs", "--bootstrap-server", address, "--alter", "--group", "g", "--add-config", GROUP)
    line = servers.java_program("ShareWorker", address, "g", "jobs")

    def events():
        assert running.process.poll() is None
        lines = running.said().split("\n")[:-1]
        return [(kind, *map(int, rest)) for kind, *rest in (it.split() for it in lines if it.startswith(("delivered ", "confirmed ")))]

    with Background(folder / "events").spawn(line, stderr=None) as running:
        yield events


@pytest.mark.parametrize("settings", [{}, pytest.param({"core.endpoints": "true"}, marks=pytest.mark.full)], ids=["node", "cores"])
def test_records_are_accepted_retried_or_dead_lettered(tmp_path, settings):
    values = ["RELEASE", "REJECT", *["ACCEPT"] * 98]
    with contextlib.ExitStack() as stack:
        broker = stack.enter_context(Watched(SETTINGS | settings, port=servers.free_port(Watched.shards)))
        create(broker.address, ["jobs"], 4)
        produce(broker.address, "jobs", [{"value": value, "partition": partition} for partition in range(4) for value in values])
        events = stack.enter_context(workers(broker.address, tmp_path))

        def metric(name, **labels):
            return series(broker.scrape("ringlog"), f"ringlog_share_{name}", **labels)

        wait_for(lambda: events() and metric("dead_letters_total") == [8] and metric("acknowledged_records_total", type="accept") == [392])
        expected = [(partition, offset, count) for partition in range(4) for offset in range(100) for count in range(1, 2 if offset else 6)]
        assert sorted(event[1:] for event in events() if event[0] == "delivered") == expected


@pytest.mark.full
def test_no_confirmed_record_returns_while_each_broker_is_killed(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], {**SETTINGS, "default.replication.factor": 3}) as cluster:
        cluster.start().create("jobs", 3)
        with workers(cluster.client["bootstrap.servers"], tmp_path) as events:
            def delivered():
                return len({event[1:3] for event in events() if event[0] == "delivered"})

            for index, node in enumerate(cluster.nodes):
                for partition in range(3):
                    assert not cluster.write("jobs", ["ACCEPT"] * 999 + ["REJECT"], partition)
                wait_for(lambda index=index: delivered() > 3000 * index + 100)
                node.kill()
                wait_for(lambda index=index: delivered() == 3000 * (index + 1))
                node.start().ready()
                wait_for(lambda node=node: all(len(it.isrs) == 3 for topic in raw.metadata(node.address).values() for it in topic))

            wait_for(lambda: cluster.read("dlq.jobs")[0].count(b"REJECT") >= 9)
            confirmed = set()
            for kind, partition, offset, *_ in events():
                assert kind == "confirmed" or (partition, offset) not in confirmed
                if kind == "confirmed":
                    confirmed.add((partition, offset))
            assert confirmed
