"""Every file that a command reads is accepted as editors, shells and spreadsheets save it, or rejected with the cause."""
import io
import json
import os
import re
import zipfile

import pytest

import servers
from ours import Running, command, described, ours, serving

#: Encoding, byte order mark and line ending.
FORMS = [("utf-8", "\ufeff", "\r\n"), ("utf-8", "", "\r"), ("utf-16-le", "\ufeff", "\r\n"), ("utf-16-le", "", "\n"), ("utf-16-be", "", "\n")]


def save(path, text, form):
    codec, mark, end = form
    path.write_bytes((mark + text.replace("\n", end)).encode(codec))
    return path


def workbook():
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        archive.writestr("xl/workbook.xml", "<workbook/>")
    return data.getvalue()


@pytest.mark.parametrize("form", FORMS)
def test_each_kind_of_file_is_read_in_each_encoding(broker, small_topic, tmp_path, form):
    def file(text):
        return save(tmp_path / "file", text if isinstance(text, str) else json.dumps(text, indent=1), form)

    def run(*line):
        return ours(*line, "--bootstrap-server", broker.address).out.decode()

    place = {"topic": small_topic, "partition": 0}
    run("produce", small_topic, file("first\ngröße\n"))
    assert run("delete-records", "--file", file({"partitions": [place | {"offset": 1}]})) == f"{small_topic}-0 begins at 1.\n"
    run("kafka-producer-perf-test", "--topic", small_topic, "--num-records", 1, "--throughput", -1, "--payload-file", file("payload\n"))
    assert run("consume", small_topic, "--exit") == "größe\npayload\n"

    assert small_topic in ours("topics", "list", "--command-config", file(f"# test\nbootstrap.servers={broker.address}\n")).out.decode()
    run("kafka-configs", "--alter", "--topic", small_topic, "--add-config-file", file("retention.ms=86400001\nsegment.ms=86400002\n"))
    assert "86400001" in run("configs", "describe", "topic", small_topic)

    node = json.loads(run("topics", "describe", small_topic, "-o", "json"))["topics"][0]["partitions"][0]["leader"]
    topics = file({"topics": [{"topic": small_topic}]})
    assert small_topic in run("kafka-reassign-partitions", "--generate", "--broker-list", node, "--topics-to-move-json-file", topics)
    election = file({"partitions": [place]})
    assert small_topic in run("kafka-leader-election", "--election-type", "preferred", "--path-to-json-file", election)


def test_a_broker_reads_its_properties_and_secrets_in_utf_16(tmp_path):
    address = f"127.0.0.1:{servers.free_port()}"
    save(tmp_path / "rack", "east\n", FORMS[2])
    properties = save(tmp_path / "server.properties", f"""listeners=PLAINTEXT://{address}
log.dirs={tmp_path}/data
config.providers=dir
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
broker.rack=${{dir:{tmp_path}:rack}}
""", FORMS[2])
    with serving(command("start", properties, *servers.HTTP_OVERRIDES)):
        assert "east" in ours("kafka-cluster", "list-endpoints", "--bootstrap-server", address).out.decode().split()


def test_a_local_cluster_restarts_with_its_client_properties_in_utf_16(tmp_path):
    address = f"127.0.0.1:{servers.free_port(2)}"
    line = command("cluster", "start", "--secure", "--nodes", 1, "--data-dir", tmp_path / "c", "--listen", address, *servers.HTTP_OVERRIDES)
    properties = tmp_path / "c" / "client.properties"
    with serving(line):
        save(properties, properties.read_text(), FORMS[2])
    with serving(line) as cluster:
        assert "security.protocol=SASL_SSL" in map(str.strip, cluster.lines)


@pytest.mark.parametrize("line, code", [
    ("produce t", 1),
    ("produce t --input csv", 1),
    ("delete-records --file", 2),
    ("topics list --command-config", 2),
    ("kafka-consumer-groups --reset-offsets --group g --execute --from-file", 2),
    ("kafka-reassign-partitions --verify --reassignment-json-file", 1),
])
def test_a_workbook_is_named_as_the_cause(broker, tmp_path, line, code):
    file = tmp_path / "plan.xlsx"
    file.write_bytes(workbook())
    err = ours(*line.split(), file, "--bootstrap-server", broker.address, code=code).err
    assert "plan.xlsx" in err and "spreadsheet workbook" in err and "save the sheet as CSV" in err


def test_an_encoding_is_named_as_windows_names_it(broker, small_topic):
    ours("produce", small_topic, "--encoding", "cp949", "-b", broker.address, stdin="똠방\n".encode("cp949"))
    assert ours("consume", small_topic, "--exit", "-b", broker.address).out.decode() == "똠방\n"


def reset(broker, file, *groups):
    """The notices, and the offsets that each group has afterwards."""
    selected = [word for group in groups for word in ("--group", group)]
    ran = ours("kafka-consumer-groups", "--bootstrap-server", broker.address, "--reset-offsets", *selected, "--from-file", file, "--execute")
    return ran.err, [{it["partition"]: it["offset"] for it in described(broker, group)["offsets"]} for group in groups]


def fill(broker, topic):
    for partition in (0, 1):
        ours("produce", topic, "-p", partition, "-b", broker.address, stdin=b"a\nb\nc\n")


@pytest.mark.parametrize("form, text", list(zip(FORMS, [
    "A,T,0,1\nA,T,1,2\nB,T,0,3\n",
    "sep=;\nA;T;0;1;\n;;;;\n\nA;T;1;2;\nB;T;0;3;",
    "offset\tpartition\ttopic\tgroup\n1\t0\tT\tA\n2\t1\tT\tA\n3\t0\tT\tB\n",
    '"A", "T", "0", "1"\n A , T , 1, 2\nB, T, 0, 3\n',
    "Group,Topic,Partition,New offset\nA,T,0,1\nA,T,1,2\nB,T,0,3\n",
], strict=True)))
def test_every_row_of_an_offsets_plan_is_applied(broker, topic, tmp_path, form, text):
    fill(broker, topic)
    names = {"A": f"{topic}-a", "B": f"{topic}-b", "T": topic}
    plan = save(tmp_path / "plan.csv", re.sub(r"\b[ABT]\b", lambda it: names[it[0]], text), form)
    assert reset(broker, plan, names["A"], names["B"]) == ("", [{0: 1, 1: 2}, {0: 3}])


def test_rows_of_an_offsets_plan_that_are_not_used_are_named(broker, topic, tmp_path):
    fill(broker, topic)
    plan = tmp_path / "plan.csv"
    rows = [f"{topic},{topic},0,1", f"other,{topic},0,1", f"other,{topic},1,1", f"{topic},{topic},0,2", f"other,{topic},2,0"]
    plan.write_text("\n".join(["Gruppe,Thema,Teil,Stand", *rows]))
    err, offsets = reset(broker, plan, topic)
    assert offsets == [{0: 2}]
    assert "line 1 is not used: it has no numbers" in err
    assert "line 2 is not used: a later line sets the same partition" in err
    assert "lines 3-4, 6 are not used: group `other` is not selected" in err


def test_pretty_printed_and_concatenated_json(broker, small_topic):
    def produce(text, *options, code=0):
        return ours("produce", small_topic, "--input", "json", *options, "-b", broker.address, stdin=text.encode(), code=code)

    for options in ((), ("--key-column", "value")):
        assert "jq -c . FILE" in produce(json.dumps({"value": "a"}, indent=1), *options, code=1).err
        assert "jq -c '.[]' FILE" in produce('[{"value": "a"}]', *options, code=1).err

    produce('\ufeff{"value": "a"}\n\ufeff{"value": "b"}\n')
    assert ours("consume", small_topic, "--exit", "-b", broker.address).out == b"a\nb\n"


def test_a_plan_loses_no_rows_in_silence(broker, small_topic, tmp_path):
    rows = json.dumps([{"topic": small_topic, "partition": 0, "offset": 0}])
    (tmp_path / "plan").write_text(f'{{"partitions": {rows}, "partitions": {rows}}}')
    assert "the key `partitions` is repeated" in ours("delete-records", "--file", tmp_path / "plan", "-b", broker.address, code=None).err

    (tmp_path / "plan").write_text(f"{small_topic},0,0\n")
    reset = ("--reset-offsets", "--group", small_topic, "--topic", small_topic, "--from-file", tmp_path / "plan", "--dry-run")
    assert "--topic has no effect" in ours("kafka-consumer-groups", "--bootstrap-server", broker.address, *reset).err


def test_a_malformed_byte_is_reported_while_the_pipe_is_open(broker, small_topic, tmp_path):
    os.mkfifo(fifo := tmp_path / "fifo")
    with open(fifo, "r+b", buffering=0) as pipe, Running(command("produce", small_topic, fifo, "--encoding", "shift_jis", "-b", broker.address)) as tool:
        pipe.write(b"a\n\x81\x20\n")
        tool.await_error("line 2: the text is not in Shift_JIS")
