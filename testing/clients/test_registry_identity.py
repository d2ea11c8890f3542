"""A schema is found in the forms that clients print it in, and `_schemas` has what Confluent's registry needs after a switch back."""
import hashlib
import json
import uuid

import pytest
from admin_calls import make_topic
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from registries import ORDER, SCHEMAS, VALIDATED, Registry, deserialize, record
from traffic import read_topic, send

pytestmark = pytest.mark.ours

SOURCE = "message Order { optional string id = 1; oneof pay { string card = 2; } map<string, Order> parts = 3; }"
#: What Java prints after it has parsed that, and for a class that was generated from it.
FROM_TEXT = """
message Order {
  optional string id = 1;
  map<string, Order> parts = 3;

  oneof pay {
    string card = 2;
  }
}
"""
FROM_CLASS = """
message Order {
  optional string id = 1;
  repeated .Order.PartsEntry parts = 3;

  oneof pay {
    string card = 2;
  }

  message PartsEntry {
    option map_entry = true;

    optional string key = 1;
    optional .Order value = 2;
  }
}
"""


@pytest.fixture
def node():
    with Registry() as node:
        yield node


def test_protobuf_is_found_as_java_prints_it(node):
    registered = node.api.register("orders-value", SOURCE, schemaType="PROTOBUF")
    assert node.api.get(f"/schemas/ids/{registered}")["schema"] == FROM_TEXT
    with SchemaRegistryClient({"url": node.api.url}) as client:
        for text in (FROM_TEXT, FROM_CLASS):
            assert client.lookup_schema("orders-value", Schema(text, "PROTOBUF")).schema_id == registered


@pytest.mark.parametrize("registers", [False, True], ids=["lookup", "registration"])
def test_avro_is_found_with_its_reference_inlined(node, registers):
    name, customer, order = SCHEMAS["AVRO"]
    node.api.register(name, customer)
    registered = node.api.register("orders-value", order, references=[{"name": name, "subject": name, "version": 1}])

    inlined = record("Order", id="string", quantity="int", customer=json.loads(customer))
    with SchemaRegistryClient({"url": node.api.url}) as client:
        serializer = AvroSerializer(client, inlined, conf={"auto.register.schemas": registers})
        value = serializer(ORDER, SerializationContext("orders", MessageField.VALUE))
    assert int.from_bytes(value[1:5]) == registered
    assert deserialize(node.api.url, "AVRO", "orders", value, None) == ORDER


def test_the_topic_has_javas_text_and_the_context(node):
    node.api.register(":.eu:orders-value", FROM_CLASS, schemaType="PROTOBUF")
    records = {json.loads(it.key())["keytype"]: json.loads(it.value()) for it in read_topic(node.client, "_schemas", 1)}
    assert records["SCHEMA"]["schema"].split() == FROM_CLASS.split()
    assert records["CONTEXT"] == {"tenant": "default", "context": ".eu"}


def test_a_schema_with_metadata_has_confluents_guid_and_that_of_the_previous_release(node):
    node.api.register("orders-value", '"string"', metadata={"properties": {"owner": "shop"}})
    confluents, previous = (hashlib.md5(b'"string"' + it).digest() for it in (b"\1ownershop", b'{"properties":{"owner":"shop"}}'))
    assert node.api.get("/subjects/orders-value/versions/1")["guid"] == str(uuid.UUID(bytes=confluents))

    make_topic(node, "orders", 1, VALIDATED)
    for guid in (confluents, previous):
        written = {"value": b"\x0eordered", "headers": [("__value_schema_id", b"\1" + guid)]}
        assert send(node.client, "orders", [written]) == []
        assert deserialize(node.api.url, "AVRO", "orders", **written) == "ordered"


def test_an_avro_schema_with_a_bad_default_needs_validation_off(node):
    schema = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "note", "type": "string", "default": None}]})
    status, error = node.api.try_register("orders-value", schema)
    assert status == 422 and "validateNewSchemas" in error["message"]

    node.api.ok("PUT", "/config/orders-value", {"validateNewSchemas": False})
    assert node.api.register("orders-value", schema) == 1
