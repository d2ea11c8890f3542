"""The console's admin routes without a browser. Scripts rely on their status codes and JSON, which the page does not check."""
import json

import pytest
from watched import Watched, commit, create, http, produce

pytestmark = pytest.mark.ours


@pytest.fixture(scope="module")
def broker():
    with Watched() as broker:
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
    ("group?name=biling", None, 404, "did you mean `billing`?"),
])
def test_bad_input_is_explained(broker, route, body, status, text):
    got, document = call(broker, route, body)
    assert got == status and text in str(document), document
