"""The console's admin routes without a browser. Scripts rely on their status codes and JSON, which the page does not check."""
import json
import re

import pytest
from ours import wait_for
from traffic import subscribed
from watched import PAGE, Watched, check_types, commit, create, http, produce

pytestmark = pytest.mark.ours
ACL = {"principal": "User:bob", "host": "*", "permission": "ALLOW", "operation": "READ", "resource": "TOPIC", "pattern": "LITERAL", "name": "orders"}


@pytest.fixture(scope="module")
def broker():
    with Watched({"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}) as broker:
        create(broker.address, ["orders"])
        produce(broker.address, "orders", ["a", "b", "c"])
        commit(broker.address, "billing", "orders", {0: 1})
        yield broker


def call(broker, route, body=None):
    response = http(f"{broker.console}/api/{route}", "POST" if body else "GET", body, authorization=f"Bearer {broker.token()}", content_type="application/json")
    return response.status, json.loads(response.text)


def test_changes_are_confirmed(broker):
    commit(broker.address, "-old", "orders", {0: 1})
    setting = {"kind": "topic", "name": "-new", "setting": "retention.ms"}
    for route, body, said in [
        ("create-topic", {"name": "-new", "partitions": "2", "replication-factor": ""}, "Created topic -new."),
        ("configure", setting | {"value": " 7d"}, "1 setting of topic `-new` changed."),
        ("configure", setting, "1 setting of topic `-new` changed."),
        ("delete-topic", {"name": "-new"}, "Deleted topic -new."),
        ("delete-group", {"name": "-old"}, "deleted -old"),
    ]:
        assert call(broker, route, body) == (200, {"said": said})


@pytest.mark.parametrize(("route", "body", "status", "text"), [
    ("create-topic", {"name": "t", "partitions": "0"}, 400, "0 is not in 1..=2147483647"),
    ("create-topic", {"name": "t", "replication-factor": "32768"}, 400, "32768 is not in 1..=32767"),
    ("create-topic", {"name": "orders"}, 422, "TOPIC_ALREADY_EXISTS"),
    ("delete-topic", {"name": "order"}, 404, "did you mean `orders`?"),
    ("delete-group", {"name": "biling"}, 404, "hint: did you mean `billing`?"),
    ("plan-reset", {"name": "billing"}, 400, "expected earliest"),
    ("plan-reset", {"name": "billing", "to": "end", "topic": "orders:7"}, 404, "orders-7"),
    ("configure", {"kind": "broker", "name": "default", "setting": "nope", "value": "1"}, 404, "no setting `nope`"),
    ("configs?kind=user&name=a", None, 400, "invalid value 'user'"),
    ("configs?kind=broker&name=a", None, 400, "not a valid broker id"),
    ("consumers?name=none", None, 404, "UNKNOWN_TOPIC"),
    ("delete-acl", ACL | {"operation": "ANY"}, 400, "not a valid operation"),
    ("delete-acl", ACL | {"pattern": "MATCH"}, 400, "not a valid pattern"),
    ("delete-acl", ACL | {"name": "none"}, 404, "no such ACL"),
    ("create-acl", ACL | {"principal": ""}, 400, "principal is required"),
    ("set-user", {"name": "a", "mechanism": "PLAIN", "password": "b"}, 400, "expected SCRAM-SHA-256"),
    ("set-user", {"name": "a", "mechanism": "SCRAM-SHA-256"}, 400, "password is required"),
    ("configure-subject", {"name": "", "setting": "mode", "to": "READONLY"}, 400, "name is required"),
    ("configure-subject", {"name": "s", "setting": "mode"}, 400, "to is required"),
    ("configure-registry", {"setting": "alias", "to": "s"}, 400, "expected compatibility"),
    ("delete-version", {"name": "s"}, 400, "version: expected a number"),
    ("check-schema", {"name": "s", "schemaType": "XML", "schema": "<a/>"}, 400, "AVRO, PROTOBUF or JSON"),
    ("group?name=biling", None, 404, "did you mean `billing`?"),
])
def test_bad_input_is_explained(broker, route, body, status, text):
    got, document = call(broker, route, body)
    assert got == status and text in str(document), document


def test_responses_have_the_types_that_the_page_declares(broker, tmp_path):
    assert call(broker, "create-acl", ACL) == call(broker, "set-user", {"name": "bob", "mechanism": "SCRAM-SHA-256", "password": "b"}) == (200, {})
    with subscribed(broker.client, "billing", "orders", **{"enable.auto.commit": False}) as consumer:
        wait_for(lambda: consumer.poll(0.1))
        wait_for(lambda: [(it["assigned"], it["lag"]) for it in call(broker, "consumers?name=orders")[1].get("groups", []) if it["group"] == "billing"] == [(1, 2)])
        routes = ["session", "token-file", "overview", "cluster", "regions", "log", "configs?kind=topic&name=orders", "topics", "topic?name=orders", "sizes",
                  "consumers?name=orders", "disks", "reassignments", "groups", "group?name=billing", "acls", "users", "messages?topic=orders"]
        check_types(broker.console, routes, tmp_path)

    for file in [*PAGE.glob("*.js"), PAGE / "types.d.ts"]:
        assert not re.search(r"(?:[{<:,|]|=>|\.\.\.) ?any(?:[\[\]}>,;)]|$)", file.read_text(), re.MULTILINE), file
