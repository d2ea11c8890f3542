"""The console's routes for schemas, records and topics, for a user whom ACLs restrict. If this breaks, a user gets the permissions of the node."""
import base64
import contextlib
import json

import pytest
import servers
from ours import ours, wait_for
from registries import LISTENER, Api, Registry, framed, record
from secured import jaas
from traffic import send
from watched import Watched, http

pytestmark = pytest.mark.ours
PASSWORD = "s3cret"
TOPICS = ["open", "readable", "writable", "hidden", "letters"]
#: What `clerk` may do. Each of them implies DESCRIBE.
ACLS = {"All": ["open"], "Read": ["readable", "letters"], "Write": ["writable"]}


class User:
    def __init__(self, broker, name):
        self.url = f"{broker.console}/api"
        self.token = json.loads(http(f"{self.url}/login", "POST", {"user": name, "password": PASSWORD}).text)["token"]

    def call(self, route, body=None):
        return http(f"{self.url}/{route}", "POST" if body else "GET", body, authorization=f"Bearer {self.token}")

    def ok(self, route, body=None):
        """The response's first line."""
        response = self.call(route, body)
        assert response.status == 200, response.text
        return json.loads(response.text.splitlines()[0])

    def offsets(self, topic):
        return [(it["start"], it["end"]) for it in self.ok(f"topic?name={topic}")["partitions"]]


class Shop(Watched):
    """Each topic has the record `secret` at offset 0. `letters` then has a dead letter for each topic, in the order of `TOPICS`."""

    shards = 1

    def __init__(self, folder, settings):
        port = servers.free_port()
        super().__init__(port=port, settings=settings | {
            "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port}", "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", f'user_admin="{PASSWORD}" user_clerk="{PASSWORD}"'),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin",
        })
        self.login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": PASSWORD}
        self.login_file = servers.write_properties(folder / "admin", self.login)

    def fill(self):
        self.admin, self.clerk = User(self, "admin"), User(self, "clerk")
        for topic in TOPICS:
            self.admin.ok("create-topic", {"name": topic, "partitions": "1"})
            self.produce(topic, [{"value": b"secret"}])
        self.produce("letters", [{"headers": {"__dlq.errors.topic": it, "__dlq.errors.partition": "0", "__dlq.errors.offset": "0"}} for it in TOPICS])

        for operation, topics in ACLS.items():
            ours("kafka-acls", "--bootstrap-server", self.address, "--command-config", self.login_file, "--add", "--allow-principal", "User:clerk",
                 "--operation", operation, *(word for it in topics for word in ("--topic", it)))
        wait_for(lambda: len(self.clerk.ok("topics")["topics"]) == len(TOPICS) - 1)
        return self

    def produce(self, topic, records):
        assert send({"bootstrap.servers": self.address, **self.login}, topic, records) == []


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    listener = f"127.0.0.1:{servers.free_port()}"
    with Shop(tmp_path_factory.mktemp("shop"), {LISTENER: listener}) as broker:
        broker.api = Api(f"http://{listener}", authorization=f"Basic {base64.b64encode(f'admin:{PASSWORD}'.encode()).decode()}")
        yield broker.fill()


@pytest.mark.parametrize("registry", ["built-in", "external"])
def test_a_schema_needs_describe_on_its_topic(request, tmp_path, registry):
    with contextlib.ExitStack() as stack:
        if registry == "external":
            api = stack.enter_context(Registry()).api
            shop = stack.enter_context(Shop(tmp_path, {"admin.schema.registry.url": api.url})).fill()
        else:
            shop = request.getfixturevalue("shop")
            api = shop.api
        shared, _, hidden = (api.register(subject, record("Order", **{field: "int"}))
                             for subject, field in [("open-value", "count"), ("hidden-key", "count"), ("hidden-value", "salary")])
        offset = shop.admin.offsets("open")[0][1]
        shop.produce("open", [{"key": framed(shared, b"\x02"), "value": framed(hidden, b"\x02"), "partition": 0}])

        clerk = shop.clerk
        assert [len(shop.admin.ok("subjects")["subjects"]), clerk.ok("subjects")["subjects"]] == [3, ["open-value"]]
        assert clerk.ok("subject?name=open-value")["id"] == shared
        assert clerk.ok(f"schema?id={shared}")["uses"] == [{"subject": "open-value", "version": 1}]
        for route in ("subject?name=hidden-value", "subject?name=hidden-value&version=1", f"schema?id={hidden}", f"schema?id={hidden}&name=open-value"):
            assert [shop.admin.call(route).status, clerk.call(route).status] == [200, 403], route

        listed = clerk.ok("subject-list")
        assert [(it["name"], it["topic"], it["mode"]) for it in listed["subjects"]] == [("open-value", "open", "READWRITE")] and listed["live"] == 1

        # An external registry cannot authorize the user, so not even a super user changes it.
        assert (listed["read_only"] is None) == (registry == "built-in")
        assert shop.admin.call("configure-subject", {"name": "open-value", "setting": "mode", "to": ""}).status == (200 if registry == "built-in" else 403)

        # Neither decoding nor encoding reveals a schema.
        route = f"records?topic=open&records=0:{offset}&decode-key=auto&decode-value=auto"
        assert shop.admin.ok(route)["record"]["value"]["decoded"]["json"] == '{"salary":1}'
        found = clerk.ok(route)["record"]
        assert found["key"]["decoded"]["json"] == '{"count":1}'
        assert "decoded" not in found["value"] and "DESCRIBE" in found["value"]["undecoded"]
        assert clerk.call("produce", {"topic": "open", "value": "{}", "value-subject": "hidden-value"}).status == 403


def test_a_change_to_a_schema_needs_its_permission(shop):
    schema = {"schemaType": "AVRO", "schema": '"string"'}
    assert shop.clerk.ok("check-schema", schema | {"name": "readable-key"})["compatible"]
    assert shop.clerk.ok("create-subject", schema | {"name": "writable-key"}) == {"version": 1, "new": True}
    for route, body in [
        ("check-schema", schema | {"name": "hidden-key"}),
        ("register-schema", schema | {"name": "readable-key"}),
        ("delete-version", {"name": "writable-key", "version": 1}),
        ("delete-subject", {"name": "writable-key"}),
        ("configure-subject", {"name": "writable-key", "setting": "compatibility", "to": "NONE"}),
        ("configure-registry", {"setting": "mode", "to": "READONLY"}),
    ]:
        assert shop.clerk.call(route, body).status == 403, route

    for permanent in (False, True):
        shop.admin.ok("delete-subject", {"name": "writable-key", "permanent": permanent})
    wait_for(lambda: 'admin: POST /api/delete-subject name="writable-key" permanent=true: done' in shop.said())


def test_downloading_a_record_needs_read(shop):
    assert shop.clerk.ok("records?topic=readable&records=0:0")["record"]["value"]["text"] == "secret"
    for topic in ("writable", "hidden"):
        # A stream can report its error only after its status.
        text = shop.clerk.call(f"records?topic={topic}&records=0:0").text
        assert "secret" not in text and "authoriz" in json.loads(text)["error"].lower(), text


@pytest.mark.parametrize("topic", ["readable", "writable", "hidden"])
def test_a_change_without_its_permissions_has_no_effect(shop, topic):
    changes = [
        ("purge-topic", {"name": topic}),
        ("add-partitions", {"name": topic, "partitions": "2"}),
        ("redrive", {"topic": "letters", "records": f"0:{TOPICS.index(topic) + 1}"}),
        ("produce-again", {"topic": topic, "records": "0:0", "to": topic if topic == "readable" else "open"}),
    ]
    before = shop.admin.offsets("open")
    responses = {route: shop.clerk.call(route, body) for route, body in changes}
    for route, response in responses.items():
        # A redrive looks for its target among the topics that the user may describe.
        assert response.status == (404 if (route, topic) == ("redrive", "hidden") else 403), (route, response.text)
    assert [shop.admin.offsets(topic), shop.admin.offsets("open")] == [[(0, 1)], before]


def test_the_same_changes_succeed_with_their_permissions(shop):
    end = shop.admin.offsets("open")[0][1] + 2
    assert shop.clerk.ok("redrive", {"topic": "letters", "records": "0:1"})["redriven"] == 1
    shop.clerk.ok("produce-again", {"topic": "readable", "records": "0:0", "to": "open"})
    shop.clerk.ok("purge-topic", {"name": "open"})
    shop.clerk.ok("add-partitions", {"name": "open", "partitions": "2"})
    wait_for(lambda: shop.admin.offsets("open") == [(end, end), (0, 0)])
