"""The schema registry's REST API, nodes that serve it, and one order in all three formats, each with a reference."""
import json
import urllib.parse

import clusters
import servers
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format
from watched import http

LISTENER = "schema.registry.listener"
VALIDATED = {"confluent.value.schema.validation": "true"}
FORMATS = ["AVRO", "PROTOBUF", "JSON"]
ORDER = {"id": "a-1", "quantity": 3, "customer": {"name": "Zoë"}}


def record(name: str, /, **fields: object) -> str:
    """The text of an Avro record in the namespace `shop`."""
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": [{"name": key, "type": it} for key, it in fields.items()]})


#: For each format: the name of the reference, which is also its subject, its text, and the text of the order.
SCHEMAS = {
    "AVRO": ("shop.Customer", record("Customer", name="string"), record("Order", id="string", quantity="int", customer="shop.Customer")),
    "PROTOBUF": (
        "shop/customer.proto",
        'syntax = "proto3"; package shop; message Customer { string name = 1; }',
        # The order comes second, so that its records need a message index.
        'syntax = "proto3"; package shop; import "shop/customer.proto"; message Refund { string order = 1; } '
        "message Order { string id = 1; int32 quantity = 2; Customer customer = 3; }",
    ),
    "JSON": (
        "customer.json",
        json.dumps({"type": "object", "properties": {"name": {"type": "string"}}}),
        json.dumps({"title": "shop.Order", "type": "object", "required": ["id"],
                    "properties": {"id": {"type": "string"}, "quantity": {"type": "integer"}, "customer": {"$ref": "customer.json"}}}),
    ),
}
#: What protoc compiles those two Protobuf files to.
DESCRIPTORS = text_format.Parse("""
    file {
      name: "shop/customer.proto" package: "shop" syntax: "proto3"
      message_type { name: "Customer" field { name: "name" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }
    }
    file {
      name: "shop/order.proto" package: "shop" syntax: "proto3" dependency: "shop/customer.proto"
      message_type { name: "Refund" field { name: "order" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }
      message_type {
        name: "Order"
        field { name: "id" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
        field { name: "quantity" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 }
        field { name: "customer" number: 3 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Customer" }
      }
    }""", descriptor_pb2.FileDescriptorSet())


def message_class(name: str) -> type:
    pool = descriptor_pool.DescriptorPool()
    for file in DESCRIPTORS.file:
        pool.AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


Order = message_class("shop.Order")


def framed(schema_id: int, payload: bytes = b"") -> bytes:
    """A key or value in the wire format."""
    return b"\0" + schema_id.to_bytes(4) + payload


def quote(subject: str) -> str:
    return urllib.parse.quote(subject, safe="")


class Api:
    """One node's REST API. `options` go to `watched.http`."""

    def __init__(self, url: str, **options: object) -> None:
        self.url, self.options = url, options

    def call(self, method: str, path: str, body: dict | bytes | None = None) -> tuple[int, object]:
        """The status and the document of a response."""
        response = http(self.url + path, method, body, content_type="application/vnd.schemaregistry.v1+json", **self.options)
        return response.status, json.loads(response.text)

    def ok(self, method: str, path: str, body: dict | None = None) -> object:
        status, document = self.call(method, path, body)
        assert status == 200, f"{method} {path}: {document}"
        return document

    def get(self, path: str) -> object:
        return self.ok("GET", path)

    def try_register(self, subject: str, schema: str, **more: object) -> tuple[int, dict]:
        return self.call("POST", f"/subjects/{quote(subject)}/versions", {"schema": schema, **more})

    def register(self, subject: str, schema: str, **more: object) -> int:
        """Returns the id."""
        return self.ok("POST", f"/subjects/{quote(subject)}/versions", {"schema": schema, **more})["id"]

    def schema(self, schema_id: int) -> object:
        """An Avro or JSON schema, parsed."""
        return json.loads(self.get(f"/schemas/ids/{schema_id}")["schema"])


class Registry(servers.Ringlog):
    """A single node that serves `api`."""

    transport = "tcp"

    def __init__(self, settings: dict | None = None, **options: object) -> None:
        address = f"127.0.0.1:{servers.free_port()}"
        self.api = Api(f"http://{address}")
        super().__init__(["--shards", "2"], settings={LISTENER: address, **(settings or {})}, **options)


def with_registries(cluster: clusters.Cluster) -> clusters.Cluster:
    """Gives each node of a cluster that has not started an `api`."""
    for node in cluster.nodes:
        address = f"127.0.0.1:{servers.free_port()}"
        node.api = Api(f"http://{address}")
        node.configure({**cluster.settings, LISTENER: address})
    return cluster


def serialize(url: str, kind: str, topic: str, conf: dict | None = None, **settings: object) -> dict:
    """`ORDER` as Confluent's Python serializer registers and writes it: the keywords of librdkafka's `produce`."""
    context = SerializationContext(topic, MessageField.VALUE, [])
    with SchemaRegistryClient({"url": url, **settings}) as client:
        if kind == "PROTOBUF":
            value = ProtobufSerializer(Order, client, conf)(json_format.ParseDict(ORDER, Order()), context)
        else:
            name, customer, order = SCHEMAS[kind]
            client.register_schema(name, Schema(customer, kind))
            schema = Schema(order, kind, [SchemaReference(name, name, 1)])
            serializer = AvroSerializer(client, schema, conf=conf) if kind == "AVRO" else JSONSerializer(schema, client, conf=conf)
            value = serializer(ORDER, context)
    return {"value": value, "headers": context.headers}


def deserialize(url: str, kind: str, topic: str, value: bytes, headers: list | None, **settings: object) -> dict:
    """With a new client, so that the writer's schema comes from the registry."""
    context = SerializationContext(topic, MessageField.VALUE, headers)
    with SchemaRegistryClient({"url": url, **settings}) as client:
        if kind == "PROTOBUF":
            return json_format.MessageToDict(ProtobufDeserializer(Order, None, client)(value, context))
        deserializer = AvroDeserializer(client) if kind == "AVRO" else JSONDeserializer(None, schema_registry_client=client)
        return deserializer(value, context)
