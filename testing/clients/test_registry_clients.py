"""Unmodified serializers against the schema registry: Confluent's for Python and JavaScript, and franz-go's `sr`.

Every record passes through a topic that validates its schema id.
"""
import base64
import json

import needs
import pytest
import servers
from admin_calls import make_topic
from confluent_kafka.schema_registry import (ConfigCompatibilityLevel, Schema, SchemaRegistryClient, SchemaRegistryError, ServerConfig,
                                             header_schema_id_serializer)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from registries import DESCRIPTORS, FORMATS, ORDER, SCHEMAS, VALIDATED, Registry, deserialize, quote, record, serialize
from traffic import read_topic, send

pytestmark = pytest.mark.ours
IN_HEADER = {"schema.id.serializer": header_schema_id_serializer}


@pytest.fixture(scope="module")
def node():
    with Registry() as node:
        yield node


@pytest.fixture
def client(node):
    with SchemaRegistryClient({"url": node.api.url}) as client:
        yield client


def through_topic(node, topic, written):
    """The value and the headers, as a consumer gets them."""
    make_topic(node, topic, 1, VALIDATED)
    assert send(node.client, topic, [written]) == []
    [message] = read_topic(node.client, topic, 1)
    return message.value(), message.headers()


def code_of(call, *args, **options):
    with pytest.raises(SchemaRegistryError) as raised:
        call(*args, **options)
    return raised.value.error_code


@pytest.mark.parametrize("conf", [{}, IN_HEADER], ids=["prefix", "header"])
@pytest.mark.parametrize("kind", FORMATS)
def test_python_reads_what_it_writes(node, topic_name, kind, conf):
    value, headers = through_topic(node, topic_name, serialize(node.api.url, kind, topic_name, conf))
    assert deserialize(node.api.url, kind, topic_name, value, headers) == ORDER

    latest = node.api.get(f"/subjects/{topic_name}-value/versions/latest")
    assert [it["subject"] for it in latest["references"]] == [SCHEMAS[kind][0]]
    if conf:
        assert dict(headers)["__value_schema_id"][1:17].hex() == latest["guid"].replace("-", "")
    else:
        assert int.from_bytes(value[1:5]) == latest["id"]


@pytest.mark.parametrize("conf", [{}, {"use.latest.version": True}, {"normalize.schemas": True}], ids=["lookup", "latest", "normalized"])
@pytest.mark.parametrize("kind", FORMATS)
def test_python_finds_a_schema_that_was_registered_as_text(node, topic_name, kind, conf):
    name, customer, order = SCHEMAS[kind]
    node.api.register(name, customer, schemaType=kind)
    body = {"schema": order, "schemaType": kind, "references": [{"name": name, "subject": name, "version": 1}]}
    registered = node.api.ok("POST", f"/subjects/{topic_name}-value/versions?normalize={str('normalize.schemas' in conf).lower()}", body)

    written = serialize(node.api.url, kind, topic_name, {"auto.register.schemas": False, **conf})
    assert int.from_bytes(written["value"][1:5]) == registered["id"]
    assert deserialize(node.api.url, kind, topic_name, **written) == ORDER
    assert node.api.get(f"/subjects/{quote(name)}/versions") == [1]


def test_a_schema_evolves_and_an_incompatible_one_names_the_field(client, topic_name):
    subject, context = f"{topic_name}-value", SerializationContext(topic_name, MessageField.VALUE)
    old = AvroSerializer(client, record("Parcel", weight="int"))({"weight": 2}, context)

    required = record("Parcel", weight="long", carrier="string")
    assert not client.test_compatibility(subject, Schema(required, "AVRO"))
    with pytest.raises(SchemaRegistryError, match=r"carrier.*default") as raised:
        AvroSerializer(client, required)({"weight": 2, "carrier": "post"}, context)
    assert raised.value.http_status_code == 409

    optional = json.loads(required)
    optional["fields"][1]["default"] = "unknown"
    client.register_schema(subject, Schema(json.dumps(optional), "AVRO"))
    assert AvroDeserializer(client, json.dumps(optional))(old, context) == {"weight": 2, "carrier": "unknown"}

    client.set_config(subject, ServerConfig(compatibility=ConfigCompatibilityLevel.NONE))
    client.register_schema(subject, Schema('"string"', "AVRO"))
    assert (client.get_compatibility(subject), client.get_versions(subject)) == ("NONE", [1, 2, 3])


def test_deletion_is_soft_first_and_never_frees_an_id(node, client, topic_name):
    deleted = client.register_schema(topic_name, Schema(record("Deleted", a="int"), "AVRO"))
    assert node.api.call("DELETE", f"/subjects/{topic_name}?permanent=true")[1]["error_code"] == 40405
    assert client.delete_subject(topic_name) == [1]
    assert topic_name not in client.get_subjects() and code_of(client.get_latest_version, topic_name) == 40401
    assert node.api.schema(deleted)["name"] == "Deleted", "old records stay readable"

    node.api.ok("DELETE", f"/subjects/{topic_name}?permanent=true")
    node.kill_and_restart()
    assert node.api.call("GET", f"/schemas/ids/{deleted}")[1]["error_code"] == 40403
    assert node.api.register(topic_name, record("Successor", a="int")) > deleted


def test_a_referenced_schema_cannot_be_deleted(node, client, topic_name):
    serialize(node.api.url, "PROTOBUF", topic_name)
    assert code_of(client.delete_subject, SCHEMAS["PROTOBUF"][0]) == 42206


def javascript():
    modules = needs.installed("serializers/node_modules")
    return ["env", f"NODE_PATH={modules}", needs.program("node"), servers.HERE / "serializers/confluent.js"]


def go():
    return [needs.installed("serializers/bin") / "sr"]


def call(program, node, jobs):
    """Runs a program of `serializers`. It writes a record for each job with an `order`, and reads that of each other job."""
    descriptors = base64.b64encode(DESCRIPTORS.SerializeToString()).decode()
    request = json.dumps({"url": node.api.url, "schemas": SCHEMAS, "descriptors": descriptors, "jobs": jobs})
    return json.loads(servers.run(program(), input=request, timeout=120).stdout)


@pytest.mark.full
@pytest.mark.parametrize("in_header", [False, True], ids=["prefix", "header"])
def test_each_client_reads_what_each_writes(node, topic_name, in_header):
    written = {}
    for program in (javascript, go):
        jobs = [{"format": kind, "topic": f"{topic_name}-{program.__name__}-{kind}", "order": ORDER, "inHeader": in_header} for kind in FORMATS]
        for job, it in zip(jobs, call(program, node, jobs), strict=True):
            headers = [("__value_schema_id", bytes.fromhex(it["header"]))] if in_header else []
            written[job["format"], job["topic"]] = {"value": bytes.fromhex(it["value"]), "headers": headers}
    for kind in FORMATS:
        topic = f"{topic_name}-python-{kind}"
        written[kind, topic] = serialize(node.api.url, kind, topic, IN_HEADER if in_header else {})

    jobs = []
    for (kind, topic), it in written.items():
        value, headers = through_topic(node, topic, it)
        assert deserialize(node.api.url, kind, topic, value, headers) == ORDER, topic
        jobs.append({"format": kind, "topic": topic, "value": value.hex(), "header": headers[0][1].hex() if in_header else ""})
    for program in (javascript, go):
        assert call(program, node, jobs) == [ORDER] * 9, program.__name__

    # Go sends Protobuf as text, and the others as descriptors. Each spelling has its own id, so that Confluent could find it,
    # but every subject finds them all.
    latest = {(kind, topic): node.api.get(f"/subjects/{topic}-value/versions/latest") for kind, topic in written}
    for (kind, topic), own in latest.items():
        same_format = [it for (other, _), it in latest.items() if other == kind]
        assert own.get("schemaType") == "PROTOBUF" or {it["id"] for it in same_format} == {own["id"]}, same_format
        for it in same_format:
            request = {key: it[key] for key in ("schema", "schemaType", "references") if key in it}
            assert node.api.ok("POST", f"/subjects/{topic}-value", request)["id"] == own["id"], (topic, it)
