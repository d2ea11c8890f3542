"""Kafka Connect 4.3.1, unmodified: a file goes into a topic and out of it into another file. Its offsets, configurations and
statuses live in compacted topics of the broker; its workers share tasks by the classic group protocol under a name of their own."""
import contextlib
import json

import pytest
import servers
from admin_calls import describe_configs
from ours import wait_for
from processes import Background
from watched import http

CLI = "org.apache.kafka.connect.cli."
JARS = [f"{servers.ECOSYSTEM_LIBS}/slf4j-simple-1.7.36.jar"]


class Worker(Background):
    """One Connect process with its REST interface on a free port."""

    def __init__(self, main, folder, address, settings, *connectors, jars=()):
        super().__init__(folder / "log")
        self.port = servers.free_port()
        properties = {
            "bootstrap.servers": address, "listeners": f"http://127.0.0.1:{self.port}",
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "plugin.path": f"{servers.ECOSYSTEM_LIBS}/connect-file-4.3.1.jar", "plugin.discovery": "service_load",
            "offset.flush.interval.ms": "500", "rest.advertised.host.name": "127.0.0.1", **settings,
        }
        folder.mkdir()
        files = [servers.write_properties(folder / "worker.properties", properties)]
        files += [servers.write_properties(folder / f"{c['name']}.properties", c) for c in connectors]
        self.spawn(servers.java_command(CLI + main, *files, classes=[*JARS, *jars]))

    def ask(self, path, body=None, method="GET"):
        """Status and answer; status 0 while nobody listens."""
        try:
            status, text, _ = http(f"http://127.0.0.1:{self.port}{path}", method, body, content_type="application/json")
        except OSError:
            return 0, None
        return status, json.loads(text or "null") if status < 300 else text

    def runs(self, *names):
        """Whether these connectors and their tasks run."""
        states = [self.ask(f"/connectors/{name}/status") for name in names]
        return all(code == 200 and s["connector"]["state"] == "RUNNING" and [t["state"] for t in s["tasks"]] == ["RUNNING"]
                   for code, s in states)

    def until(self, condition, what, seconds=180):
        try:
            wait_for(condition, seconds, what=what)
        except AssertionError as error:
            raise AssertionError(f"{error}; the worker ended with {self.process.poll()} and said:\n{self.said()[-3000:]}") from None


def source(name, path, topic):
    return {"name": name, "connector.class": "FileStreamSource", "tasks.max": "1", "file": str(path), "topic": topic}


def sink(name, path, topic):
    return {"name": name, "connector.class": "FileStreamSink", "tasks.max": "1", "file": str(path), "topics": topic}


class Lines:
    """Numbered lines that are written to a file, and those that came out of another one."""

    def __init__(self, folder):
        self.into, self.out_of, self.count = folder / "in.txt", folder / "out.txt", 0

    def write(self, count):
        with open(self.into, "a") as file:
            file.writelines(f"line {n}\n" for n in range(self.count, self.count + count))
        self.count += count

    def came(self):
        return self.out_of.read_text().splitlines() if self.out_of.exists() else []

    def all_came(self):
        return set(self.came()) == {f"line {n}" for n in range(self.count)}


def test_standalone(broker, topic, tmp_path):
    lines = Lines(tmp_path)
    lines.write(500)
    settings = {"offset.storage.file.filename": str(tmp_path / "offsets")}
    connectors = source("in", lines.into, topic), sink("out", lines.out_of, topic)
    with Worker("ConnectStandalone", tmp_path / "one", broker.address, settings, *connectors) as worker:
        worker.until(lines.all_came, "every line coming out")
        assert lines.came() == [f"line {n}" for n in range(500)], "each once and in order"
        worker.terminate(30)
    lines.write(500)
    with Worker("ConnectStandalone", tmp_path / "two", broker.address, settings, *connectors) as worker:
        worker.until(lines.all_came, "every line coming out after a restart")
        assert len(lines.came()) == 1_000, "both ends went on where they had been"


def cleanup_policies(broker, topics):
    return [describe_configs(broker.client, "topic", topic)["cleanup.policy"] for topic in topics]


@pytest.mark.full
def test_distributed(broker, topic, tmp_path):
    lines = Lines(tmp_path)
    lines.write(300)
    names = [f"{topic}-connect-{kind}" for kind in ("configs", "offsets", "status")]
    settings = {
        "group.id": f"connect-{topic}", "config.storage.topic": names[0], "offset.storage.topic": names[1], "status.storage.topic": names[2],
        "config.storage.replication.factor": "1", "offset.storage.replication.factor": "1", "status.storage.replication.factor": "1",
        "offset.storage.partitions": "5", "session.timeout.ms": "6000", "heartbeat.interval.ms": "1000",
        "scheduled.rebalance.max.delay.ms": "1000",
    }
    with contextlib.ExitStack() as stack:
        def start(name):
            return stack.enter_context(Worker("ConnectDistributed", tmp_path / name, broker.address, settings))
        one = start("one")
        one.until(lambda: one.ask("/connectors")[0] == 200, "a first worker")
        for config in source("in", lines.into, topic), sink("out", lines.out_of, topic):
            code, answer = one.ask("/connectors", {"name": config["name"], "config": config}, "POST")
            assert code == 201, (code, answer)
        one.until(lambda: one.runs("in", "out"), "both connectors running")
        one.until(lines.all_came, "every line coming out")
        assert cleanup_policies(broker, names) == ["compact"] * 3
        # A task that is told to begin again goes on where it was.
        assert one.ask("/connectors/in/tasks/0/restart", {}, "POST")[0] == 204
        lines.write(300)
        one.until(lines.all_came, "every line coming out after a task's restart")
        # A second worker takes its share; when the first dies, all of it.
        two = start("two")
        two.until(lambda: two.runs("in", "out") and len({t["worker_id"] for n in ("in", "out") for t in two.ask(f"/connectors/{n}/status")[1]["tasks"]}) == 2,
                  "two workers sharing two tasks")
        one.kill()
        two.until(lambda: two.runs("in", "out") and {t["worker_id"] for n in ("in", "out") for t in two.ask(f"/connectors/{n}/status")[1]["tasks"]} == {f"127.0.0.1:{two.port}"},
                  "the second worker taking over")
        lines.write(300)
        two.until(lines.all_came, "every line coming out after a worker's death")
        # What a broker that was killed had promised is there when it comes back.
        broker.kill_and_restart()
        lines.write(300)
        two.until(lines.all_came, "every line coming out after the broker's death")
        assert two.ask("/connectors/in", method="DELETE")[0] == 204
        two.until(lambda: two.ask("/connectors")[1] == ["out"], "a connector going")
        two.terminate(30)
    # Another cluster of workers finds everything in the topics.
    with Worker("ConnectDistributed", tmp_path / "three", broker.address, settings) as three:
        three.until(lambda: three.ask("/connectors")[1] == ["out"] and three.runs("out"), "what the topics tell")
