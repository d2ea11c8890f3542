"""Kafka Streams 4.3.1 counts words (`java/WordCount.java`), without exactly-once: through a repartition topic, into a store whose
changelog is a compacted topic. State that is lost is restored from there, and the counts go on."""
import collections
import contextlib
import random
import re
import struct

import pytest
import servers
from admin_calls import make_topic
from confluent_kafka import Consumer, Producer, TopicPartition
from ours import wait_for
from processes import Background
from test_connect import cleanup_policies

JARS = [servers.ECOSYSTEM_LIBS / name for name in ("kafka-streams-4.3.1.jar", "rocksdbjni-10.1.3.jar", "slf4j-simple-1.7.36.jar")]
WORDS = [f"word{n}" for n in range(40)]


class Application(Background):
    """One instance of the application with a folder for its state."""

    def __init__(self, folder, broker, name, into, out_of, *guarantee, release="4.3.1"):
        folder.mkdir(exist_ok=True)
        super().__init__(folder / f"log-{len(list(folder.iterdir()))}")
        self.spawn(servers.java_program("WordCount", broker.address, name, folder / "state", into, out_of, *guarantee, jars=JARS, release=release))

    def runs(self):
        assert self.process.poll() is None, self.said()[-3000:]
        states = re.findall(r"^state (\w+)$", self.said(), re.M)
        return bool(states) and states[-1] == "RUNNING"

    def restored(self):
        return sum(int(n) for n in re.findall(r"^restored (\d+) of", self.said(), re.M))


class Told:
    """Produces lines of words, and knows what the application has told of each."""

    def __init__(self, broker, into, out_of):
        self.producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 5})
        self.into, self.wanted, self.counts = into, collections.Counter(), {}
        self.consumer = Consumer({"bootstrap.servers": broker.address, "group.id": f"of-{out_of}", "auto.offset.reset": "earliest"})
        self.consumer.assign([TopicPartition(out_of, p, 0) for p in range(3)])

    def write(self, count, random=random.Random(7)):
        for n in range(count):
            line = random.choices(WORDS, k=5)
            self.wanted.update(line)
            self.producer.produce(self.into, " ".join(line), key=str(n))
        assert self.producer.flush(30) == 0

    def is_right(self):
        for message in self.consumer.consume(500, 0.2):
            assert message.error() is None, message.error()
            word, count = message.key().decode(), struct.unpack(">q", message.value())[0]
            # One count a word and step: it never goes back, and none is left out.
            assert count == self.counts.get(word, 0) + 1, (word, count, self.counts.get(word))
            self.counts[word] = count
        return self.counts == dict(self.wanted)

    def close(self):
        self.consumer.close()


def log_starts(broker, topic):
    out, _ = servers.java("get-offsets", "--bootstrap-server", broker.address, "--topic", topic, "--time", "earliest")
    return [int(line.rsplit(":", 1)[1]) for line in out.split()]


@pytest.mark.full
def test_word_count(broker, topic_name, tmp_path):
    into, out_of, name = f"{topic_name}-lines", f"{topic_name}-counts", f"app-{topic_name}"
    make_topic(broker, into, 3)
    make_topic(broker, out_of, 3)
    told = Told(broker, into, out_of)
    with contextlib.ExitStack() as stack:
        def start(folder):
            return stack.enter_context(Application(folder, broker, name, into, out_of))
        told.write(400)
        first = start(tmp_path / "first")
        wait_for(first.runs, 60, what="the application running")
        wait_for(told.is_right, 60, what=f"the right counts, {sum(told.counts.values())} of {sum(told.wanted.values())}")
        changelog, repartition = f"{name}-counts-changelog", f"{name}-words-repartition"
        assert cleanup_policies(broker, [changelog, repartition]) == ["compact", "delete"]
        wait_for(lambda: sum(log_starts(broker, repartition)) == 400 * 5, 30, what="the repartition topic being emptied behind the application")
        # Its state is lost: it comes back from the changelog.
        first.terminate(40)
        told.write(200)
        again = start(tmp_path / "again")
        wait_for(again.runs, 60, what="the application running again")
        wait_for(told.is_right, 60, what="the right counts from restored state")
        assert again.restored() >= len(WORDS), again.said()[-2000:]
        # With its state at hand there is next to nothing to restore.
        again.terminate(40)
        told.write(100)
        third = start(tmp_path / "again")
        wait_for(third.runs, 60, what="the application running a third time")
        wait_for(told.is_right, 60, what="the right counts from kept state")
        assert third.restored() < len(WORDS), third.said()[-2000:]
        # Another instance takes its share, and all of it when the first goes.
        other = start(tmp_path / "other")
        wait_for(lambda: other.runs() and third.runs(), 90, what="two instances running")
        told.write(200)
        wait_for(told.is_right, 60, what="the right counts of two instances")
        third.terminate(40)
        told.write(200)
        wait_for(told.is_right, 90, what="the right counts of the one that is left")
        other.terminate(40)
        assert "closed" in other.said()
    told.close()
