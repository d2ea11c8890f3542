"""What people type wrong or differently, and what our command line makes of it: a row each."""
import json
import os
import signal
import subprocess

import pytest

import servers
from admin_calls import make_topic
from ours import Running, command, described, ours, wait_for
from watched import commit


def bash(script, broker, *args):
    """What a bash prints that has our completions."""
    env = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": broker.address, "PATH": f"{os.path.dirname(command()[0])}:{os.environ['PATH']}"}
    done = subprocess.run(["bash", "-c", script, "bash", *args], capture_output=True, text=True, timeout=60, env=env)
    assert done.returncode == 0 and done.stderr == "", done
    return done.stdout.split("\n")[:-1]


def consume_until(notice, *words, condition=lambda: True):
    """Runs a consumer until it has printed `notice`, and `condition` holds."""
    with Running(command(*words)) as consumer:
        consumer.await_error(notice)
        wait_for(condition)
        consumer.interrupt()


def test_a_mistyped_topic(broker, topic_name):
    """One that a producer makes is said with the name that was meant; a consumer that shall end does not wait for one."""
    orders, typo = f"{topic_name}-orders", f"{topic_name}-oders"
    make_topic(broker, orders, 1)
    at = ("-b", broker.address)
    ran = ours("consume", typo, "-e", *at, code=5)
    assert f"topic `{typo}` does not exist" in ran.err and f"hint: did you mean `{orders}`?" in ran.err
    assert "no topic matches" in ours("consume", "--match", f"{topic_name}-x.*", "-e", *at, code=5).err
    assert "did you mean" not in ours("produce", orders, *at, stdin=b"x\n").err
    ran = ours("produce", typo, *at, stdin=b"x\n")
    assert f"notice: topic `{typo}` was created; did you mean `{orders}`?" in ran.err
    assert "did you mean" not in ours("produce", typo, *at, stdin=b"x\n").err, "it is there now"
    consume_until(f"did you mean `{orders}`?", "kafka-console-consumer", "--topic", f"{topic_name}-ordrs", "--bootstrap-server", broker.address)


def test_tab_completes_names_of_the_cluster(broker, topic_name):
    make_topic(broker, f"{topic_name}-orders", 1, {"retention.ms": "1000"})
    commit(broker.address, f"{topic_name}-group", f"{topic_name}-orders", {0: 0})
    script = 'source <("$1" completions bash "${@:5}"); COMP_LINE=$2 COMP_POINT=${#2}; "$3" "$4" "${2##*[ =]}"; printf "%s\\n" "${COMPREPLY[@]}"'
    ringlog = command()[0]

    def completes(line, expect, *how):
        # By design, completion offers nothing if the cluster takes over 300 ms to respond. The first offer has to be right.
        offered = wait_for(lambda: ((found := bash(script, broker, ringlog, line, *how)) != [""] or expect == [""]) and found)
        assert offered == expect, line

    for line, expect in [
        (f"ringlog topics describe {topic_name}", [f"{topic_name}-orders"]),
        (f"ringlog produce --key k {topic_name}", [f"{topic_name}-orders"]),
        (f"ringlog groups describe {topic_name}", [f"{topic_name}-group"]),
        (f"ringlog configs unset topic {topic_name}-orders ret", ["retention.ms"]),
        ("ringlog kafka-top", ["kafka-topics"]),
        ("ringlog topics describe nothing-like-it", [""]),
        (f"ringlog topics describe -b 127.0.0.1:{servers.free_port()} {topic_name}", [""]),
    ]:
        completes(line, expect, "_ringlog", ringlog)
    for line in (f"kafka-topics.sh --describe --topic {topic_name}", f"kafka-topics.sh --topic={topic_name}"):
        completes(line, [f"{topic_name}-orders"], "_kafka_topics", "kafka-topics.sh", "--tool", "kafka-topics.sh")


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_a_script_for_each_shell(shell):
    script = ours("completions", shell).out.decode()
    assert "ringlog" in script and "__complete" in script


def test_values_as_people_write_them(broker, topic_name):
    at = ("-b", broker.address)
    ours("topics", "create", topic_name, "-c", "retention.ms=7d", "-c", "segment.bytes=64MiB", *at)
    ours("configs", "set", "topic", topic_name, "retention.ms=1h", *at)
    for wrong in (["configs", "set", "topic", topic_name, "retention.ms=7days"], ["topics", "create", "x", "-c", "retention.ms=7days"]):
        assert "hint: times may have a unit, as in 90s" in ours(*wrong, *at, code=1).err
    read = json.loads(ours("configs", "describe", "topics", "-o", "json", *at).out)
    (entity,) = [entity for entity in read["entities"] if entity["name"] == topic_name]
    assert {c["name"]: c["value"] for c in entity["configs"]} == {"retention.ms": "3600000", "segment.bytes": "67108864"}
    ours("produce", topic_name, "-K", r"\t", *at, stdin=b"a\tb\n")
    ours("produce", topic_name, "--input", "json", *at, stdin=b'{"value":"v","headers":{"h":"x"}}\n')
    for since in ("@-1h", "@2024-01-01", "@-PT1H"):
        records = [json.loads(line) for line in ours("consume", topic_name, "-e", "-s", since, "-o", "json", *at).out.splitlines()]
        assert [record["value"] for record in records] == ["b", "v"] and records[1]["headers"] == [{"key": "h", "value": "x"}]


def test_a_new_group_says_where_it_begins(broker, topic_name):
    at = ("-b", broker.address)
    make_topic(broker, topic_name, 1)
    ours("produce", topic_name, *at, stdin=b"x\n")
    group = f"{topic_name}-g"
    line = ("consume", topic_name, "-g", group, *at)
    consume_until(f"group `{group}` has no committed offsets and starts at the end; --offset start reads existing records", *line,
                  condition=lambda: [it["offset"] for it in described(broker, group)["offsets"]] == [1])
    ran = ours(*line, "-s", "start", "--exit")
    assert ran.out == b"" and f"group `{group}` resumes from its committed offsets; `ringlog groups reset {group}" in ran.err
    ran = ours("groups", "status", f"{topic_name}-g", *at)
    assert f"group {topic_name}-g: OK (" in ran.out.decode() and ", 1 partition, " in ran.out.decode()


@pytest.mark.parametrize("line, said", [
    (["produce", "--topic", "t"], "name the topic without an option"),
    (["consume", "t", "--from-beginning"], "it reads from the start anyway"),
    (["-b", "127.0.0.1:1", "topics", "list"], "ringlog topics list -b 127.0.0.1:1"),
    (["topics", "rename", "a", "b"], "a topic keeps its name"),
    (["topics", "add-partitions", "t", "12"], "--total 12"),
    (["--port", "1"], "--listen HOST:PORT"),
    (["--config", "server.properties"], "name the file without an option"),
    (["--daemon"], "kafka-server-start -daemon"),
    (["kafka-topics"], "--under-replicated-partitions"),
])
def test_what_other_programs_take(line, said):
    ran = ours(*line, code=2)
    assert said in ran.err and "as a value" not in ran.err


def test_version_without_dashes():
    assert ours("version").out == ours("--version").out


@pytest.mark.parametrize("text", ["a;1\nb;2\n", "a;1\r\nb;2\r\n", "\ufeffa;1\nb;2", "a;1\nb;2\n\n\n"])
def test_a_table_as_programs_save_it(broker, small_topic, tmp_path, text):
    """The same records, whatever stands in front of the text and at the ends of its lines."""
    file = tmp_path / "table.csv"
    file.write_bytes(text.encode())
    ours("produce", small_topic, "-K", ";", file, "-b", broker.address)
    records = [json.loads(line) for line in ours("consume", small_topic, "-e", "-o", "json", "-b", broker.address).out.splitlines()]
    assert [(record["key"], record["value"]) for record in records] == [("a", "1"), ("b", "2")]


@pytest.mark.parametrize("codec", ["utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("options, text", [([], "größe\r\n"), (["--input", "json"], '{"value":"größe"}\r\n')])
def test_a_text_in_utf_16_is_read(broker, small_topic, tmp_path, codec, options, text):
    file = tmp_path / "unicode.txt"
    # Python writes the mark by itself for the first.
    file.write_bytes((text if codec == "utf-16" else f"\ufeff{text}").encode(codec))
    ours("produce", small_topic, *options, file, "-b", broker.address)
    assert ours("consume", small_topic, "-e", "-b", broker.address).out.decode() == "größe\n"


def test_what_a_reader_did_not_take_comes_again(broker, small_topic):
    """`consume --group … | head`: a group never stands behind what was written out."""
    lines = b"".join(b"%06d %s\n" % (n, b"x" * 90) for n in range(20_000))
    ours("produce", small_topic, "-b", broker.address, stdin=lines)
    line = command("consume", small_topic, "--group", small_topic, "--offset", "start", "-b", broker.address)
    consumer = subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    taken = consumer.stdout.read(200_000).count(b"\n")
    consumer.stdout.close()
    consumer.wait(timeout=30)
    next_lines = ours("consume", small_topic, "--group", small_topic, "--exit", "--offset", "start", "-b", broker.address).out.splitlines()
    assert int(next_lines[0].split()[0]) <= taken + 1, "records that nobody saw were passed over"


def test_a_consumer_that_is_told_twice_leaves_its_group(broker, small_topic):
    """`timeout` sends its signal to the process and to its group."""
    for _ in range(5):
        with Running(command("consume", small_topic, "--group", small_topic, "-b", broker.address)) as consumer:
            wait_for(lambda: (group := described(broker, small_topic)) and group["members"])
            consumer.process.send_signal(signal.SIGTERM)
            consumer.process.send_signal(signal.SIGTERM)
            consumer.process.wait(timeout=60)
            assert not described(broker, small_topic)["members"]


def test_a_field_of_an_event_is_its_key(broker, topic_name):
    event = b'{"user":"ann","n":7}'
    ours("produce", topic_name, "--input", "json", "--key-column", "user", "-b", broker.address, stdin=event + b"\n")
    record = json.loads(ours("consume", topic_name, "--exit", "-o", "json", "-b", broker.address).out)
    assert (record["key"], record["value"].encode()) == ("ann", event)
