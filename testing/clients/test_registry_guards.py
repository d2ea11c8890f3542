"""The schema registry changes nothing unless it is asked to, protects its topic, and refuses bad input."""
import contextlib
import json
import os
import pathlib
import socket

import pytest
import raw
import servers
from admin_calls import delete_records, delete_topic, describe_configs, make_topic, set_configs
from confluent_kafka import KafkaException
from ours import ours
from registries import LISTENER, Registry, record
from traffic import read_topic, send

pytestmark = pytest.mark.ours
MARKER = "ringlog.schema.registry"


@pytest.fixture(scope="module")
def node():
    with Registry() as node:
        node.known = node.api.register("known", record("Known"))
        yield node


def listening_ports(node):
    sockets = set()
    for descriptor in pathlib.Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            sockets.add(os.readlink(descriptor))
    rows = [line.split() for table in pathlib.Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()[1:]]
    return {int(row[1].split(":")[1], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


def test_there_is_no_port_unless_it_is_configured():
    with servers.Ringlog(servers.overrides({"metrics.listener": "", "admin.listener": ""}), transport="tcp") as node:
        assert listening_ports(node) == {node.port}


def test_there_is_no_topic_before_the_first_write():
    with Registry() as node:
        assert (node.api.get("/subjects"), node.api.get("/config")["compatibilityLevel"]) == ([], "BACKWARD")
        assert (node.api.call("GET", "/schemas/ids/1")[0], node.api.try_register("bad", "{")[0]) == (404, 422)
        assert raw.metadata(node.address) == {}

        assert node.api.register("first", '"int"') == 1
        assert {name: len(partitions) for name, partitions in raw.metadata(node.address).items()} == {"_schemas": 1}
        configs = describe_configs(node.client, "topic", "_schemas")
        assert [configs[key] for key in ("cleanup.policy", "unclean.leader.election.enable", MARKER)] == ["compact", "false", "true"]


def test_a_port_in_use_does_not_stop_the_broker():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with Registry({LISTENER: address}) as node:
            make_topic(node, "orders", 1)
            assert any(address in line and LISTENER in line for line in node.said().splitlines()), node.said()


def test_the_topic_is_protected_until_its_marker_is_removed():
    with Registry() as node:
        node.api.register("first", '"int"')
        assert MARKER in ours("topics", "delete", "_schemas", "-b", node.address, code=1).err
        for policy in ("delete", "compact,delete", None):
            with pytest.raises(KafkaException, match=MARKER):
                set_configs(node.client, "topic", "_schemas", {"cleanup.policy": policy})
        with pytest.raises(KafkaException, match="POLICY_VIOLATION"):
            delete_records(node.client, "_schemas", 0, 1)
        assert MARKER in ours("topics", "add-partitions", "_schemas", "--total", 2, "-b", node.address, code=1).err
        assert node.api.get("/subjects") == ["first"]

        set_configs(node.client, "topic", "_schemas", {MARKER: None})
        delete_topic(node.client, "_schemas")
        assert node.api.get("/subjects") == []


def test_another_registrys_topic_is_read_only_until_it_is_marked():
    key = b'{"keytype":"SCHEMA","subject":"theirs","version":1,"magic":1}'
    value = json.dumps({"subject": "theirs", "version": 1, "id": 41, "schema": '"int"', "deleted": False})
    with Registry() as node:
        make_topic(node, "_schemas", 1, {"cleanup.policy": "compact"})
        assert send(node.client, "_schemas", [{"key": b"not JSON", "value": b"\xff"}, {"key": key, "value": value}]) == []
        assert node.api.schema(41) == "int"
        status, refusal = node.api.try_register("ours", '"long"')
        assert status == 422 and MARKER in refusal["message"]

        set_configs(node.client, "topic", "_schemas", {MARKER: "true"})
        assert node.api.register("ours", '"long"') == 42
        stored = {it.key(): it.value() for it in read_topic(node.client, "_schemas", 1)}
        assert json.loads(stored[key.replace(b"theirs", b"ours")]).items() >= {"subject": "ours", "version": 1, "id": 42, "schema": '"long"'}.items()


DEEP = 20_000
BAD_SCHEMAS = {
    "huge Avro": ("AVRO", json.dumps({"type": "int", "doc": "x" * (3 << 19)})),
    "huge Protobuf": ("PROTOBUF", f'syntax = "proto3"; /* {"x" * (3 << 19)} */ message M {{}}'),
    "larger than a record": ("AVRO", json.dumps({"type": "int", "note": "x" * 1_040_000})),
    "deep Avro": ("AVRO", '{"type":"array","items":' * DEEP + '"int"' + "}" * DEEP),
    "deep Protobuf": ("PROTOBUF", 'syntax = "proto3";' + "message M {" * DEEP + "}" * DEEP),
    "deep option": ("PROTOBUF", 'syntax = "proto3"; option (a) = {' + "b <" * DEEP + ">" * DEEP + "};"),
    "deep JSON": ("JSON", '{"not":' * DEEP + "{}" + "}" * DEEP),
    "undefined name": ("AVRO", record("Order", customer="Nowhere")),
    "truncated": ("JSON", '{"type": "obj'),
    "unknown format": ("XML", "<schema/>"),
}


@pytest.mark.parametrize("case", BAD_SCHEMAS)
def test_a_bad_schema_is_refused_with_a_short_reason(node, case):
    kind, text = BAD_SCHEMAS[case]
    status, refusal = node.api.try_register("bad", text, schemaType=kind)
    assert status in (413, 422) and 10 < len(refusal["message"]) < 2000, refusal
    assert node.api.call("GET", "/subjects/bad/versions")[0] == 404


@pytest.mark.parametrize("body", [b"", b"\xff\xfe", b"[]", b'{"schema": 7}', b'{"schema": "\\"int\\"", "references": [7]}', b"[" * DEEP],
                         ids=["empty", "binary", "array", "number", "reference", "deep"])
def test_a_bad_body_is_refused(node, body):
    assert node.api.call("POST", "/subjects/bad/versions", body)[0] in (400, 422)


def test_a_body_can_start_with_a_byte_order_mark(node):
    assert node.api.call("POST", "/subjects/marked/versions", '{"schema": "\\"int\\""}'.encode("utf-8-sig"))[0] == 200


def test_a_huge_body_is_refused_before_its_end(node):
    with socket.create_connection(("127.0.0.1", int(node.api.url.rsplit(":", 1)[1])), 60) as connection:
        connection.sendall(b"POST /subjects/bad/versions HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1000000000\r\n\r\n")
        connection.sendall(bytes((2 << 20) + 1))
        assert connection.makefile("rb").readline().split()[1] == b"413"
    assert node.api.schema(node.known)["name"] == "Known"


def test_a_chain_of_references_ends_at_the_limit(node):
    node.api.register("Link0", record("Link0"))
    for number in range(1, 100):
        name, below = f"Link{number}", f"Link{number - 1}"
        status, response = node.api.try_register(name, record(name, next=below), references=[{"name": f"shop.{below}", "subject": below, "version": 1}])
        if status != 200:
            break
    assert (number, status) == (33, 422) and "32" in response["message"]


def test_cycles_end(node):
    def references(subject):
        return [{"name": subject, "subject": subject, "version": 1}]

    assert node.api.try_register("itself", '"int"', references=references("itself"))[0] == 422
    for text in ('{"$ref": "#"}', '{"$ref": "#/$defs/a", "$defs": {"a": {"$ref": "#/$defs/b"}, "b": {"$ref": "#/$defs/a"}}}'):
        assert node.api.try_register("loop", text, schemaType="JSON")[0] in (200, 409, 422)
    for note in ("first", "second"):
        node.api.register("tree", json.dumps({"title": note, "properties": {"left": {"$ref": "#"}}}), schemaType="JSON")

    # Only another writer of the topic can store a cycle between subjects.
    for schema_id, subject, other in [(9001, "hen", "egg"), (9002, "egg", "hen")]:
        names = {"subject": subject, "version": 1}
        value = {**names, "id": schema_id, "schema": record(subject, of=other), "references": references(other), "deleted": False}
        assert send(node.client, "_schemas", [{"key": json.dumps({"keytype": "SCHEMA", **names, "magic": 1}), "value": json.dumps(value)}]) == []
    assert node.api.try_register("farm", record("Farm", of="hen"), references=references("hen"))[0] == 422
    assert node.api.schema(9001)["name"] == "hen"


def test_a_reference_never_reads_a_file_or_a_url(node, tmp_path):
    # Both files are valid, so a schema that names one fails only if it is not read.
    (tmp_path / "customer.json").write_text('{"type": "string"}')
    (tmp_path / "customer.proto").write_text('syntax = "proto3"; message Customer {}')
    with socket.create_server(("127.0.0.1", 0)) as mock:
        url = f"http://127.0.0.1:{mock.getsockname()[1]}"
        for place in (url, tmp_path.as_uri(), tmp_path, os.path.relpath(tmp_path)):
            documents = [{"$ref": f"{place}/customer.json"}, {"$id": f"{place}/order.json", "items": {"$ref": "customer.json"}}]
            proto = f'syntax = "proto3"; import "{place}/customer.proto"; message Order {{ Customer customer = 1; }}'
            for kind, text in [*(("JSON", json.dumps(it)) for it in documents), ("PROTOBUF", proto)]:
                status, refusal = node.api.try_register("outside", text, schemaType=kind)
                assert status == 422 and "reference" in refusal["message"], (text, refusal)
        assert node.api.try_register("dialect", json.dumps({"$schema": f"{url}/dialect"}), schemaType="JSON")[0] in (200, 422)

        mock.setblocking(False)
        with pytest.raises(BlockingIOError):
            mock.accept()
