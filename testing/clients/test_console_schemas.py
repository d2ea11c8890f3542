"""The console with the built-in schema registry, in a browser: decoding, encoding, and managing schemas."""
import json
import re

import needs
import pytest
import servers
import test_console
import tiers
from ours import wait_for
from playwright.sync_api import expect
from test_console import HOSTILE
from traffic import read_to_ends
from watched import Watched, check_types, create, http, produce

pytestmark = pytest.mark.ours
browser, tab, console = test_console.browser, test_console.tab, test_console.console

LONG = 2**63 - 1
FIELDS = [{"name": "id", "type": "long"}, {"name": "city", "type": "string"}]
MONEY = 'syntax = "proto3"; message Money { int64 cents = 1; }'
INVOICE = 'syntax = "proto3"; import "money.proto"; message Invoice { Money total = 1; }'
CONTRACT = {"metadata": {"properties": {"owner": HOSTILE, "key": "hunter2"}, "sensitive": ["key"], "tags": {"Invoice.total": ["PII"]}},
            "ruleSet": {"domainRules": [{"name": "positive", "kind": "CONDITION", "type": "CEL", "mode": "WRITE", "expr": "message.total.cents > 0"}]}}


def avro(fields):
    return json.dumps({"type": "record", "name": "Order", "fields": fields})


def framed(schema_id, payload):
    return b"\0" + schema_id.to_bytes(4, "big") + payload


@pytest.fixture(scope="module")
def shop():
    """`orders` has two Avro records, one with a trailing byte and one with an unknown id. `invoices` has a Protobuf record."""
    listener = f"127.0.0.1:{servers.free_port()}"

    def register(subject, **body):
        response = http(f"http://{listener}/subjects/{subject}/versions", "POST", body, content_type="application/json")
        assert response.status == 200, response.text
        return json.loads(response.text)["id"]

    with Watched({"schema.registry.listener": listener}) as broker:
        create(broker.address, ["orders", "invoices", "typed"])
        wait_for(lambda: http(f"http://{listener}/subjects").status == 200)
        order = register("orders-value", schema=avro(FIELDS))
        register("orders-value", schema=avro([*FIELDS, {"name": "note", "type": "string", "default": "", "doc": HOSTILE}]))
        register("typed-value", schema=avro(FIELDS))
        register("money", schemaType="PROTOBUF", schema=MONEY)
        invoice = register("invoices-value", schemaType="PROTOBUF", schema=INVOICE, references=[{"name": "money.proto", "subject": "money", "version": 1}], **CONTRACT)

        payloads = [b"\xfe" + b"\xff" * 8 + b"\x01\x08Oslo", b"\x02\x08Rome", b"\x02\x08Rome!"]
        produce(broker.address, "orders", [*(framed(order, it) for it in payloads), framed(9999, b"\x02")])
        produce(broker.address, "invoices", [framed(invoice, b"\0\x0a\x03\x08\x96\x01")])
        broker.order_id, broker.registry_url = order, f"http://{listener}"
        yield broker


def test_records_are_decoded_without_loss_or_shown_as_bytes_with_the_reason(console):
    values = console.open("topic?name=orders&from=oldest").column("Messages", 5)
    expect(values).to_have_text([f'{{"id":{LONG},"city":"Oslo"}}', '{"id":1,"city":"Rome"}', re.compile("^hex 00"), re.compile("^hex 00")])

    for summary in console.says("4 shown").main.locator("summary").all():
        summary.click()
    console.says(f'"id": {LONG}').says(f"does not match schema {console.broker.order_id}").says("schema 9999 is not available").screenshot("decoded")

    with console.page.expect_download() as download:
        console.press("Export as JSON lines")
    assert json.loads(download.value.path().read_text().splitlines()[0])["value"] == {"id": LONG, "city": "Oslo"}


@pytest.mark.parametrize(("topic", "fields", "offsets"), [
    ("orders", {"Value_contains": '"city":"Rome"'}, ["1"]),
    ("orders", {"JSON_path": f"$.id>{LONG - 1}"}, ["0"]),
    ("invoices", {"JSON_path": "$.total.cents>=150"}, ["0"]),
])
def test_filters_apply_to_decoded_records(console, topic, fields, offsets):
    console.open(f"topic?name={topic}&key=none").says("0 shown").set(Key_contains="", **fields).press("Search").says("1 shown")
    expect(console.column("Messages", 3)).to_have_text(offsets)


def test_a_record_is_produced_with_the_subject_of_its_topic(console):
    expect(console.open("topic?name=typed&tab=Produce", token=True).page.get_by_label("Encode the value")).to_have_value("typed-value")
    expect(console.says("Avro, version 1").says('"name": "city"').page.get_by_label("Protobuf message of the value")).to_be_hidden()
    console.set(Value='{"id": 1}').press("Send").says("does not match typed-value").says("city")
    console.set(Value='{"id": 1, "city": "Rome"}').press("Send").says("at offset 0")
    assert [it.value() for it in read_to_ends(console.broker.client, "typed", {0: 1})] == [framed(console.broker.order_id, b"\x02\x08Rome")]

    expect(console.set(Encode_the_value="money").says("int64 cents").page.get_by_label("Protobuf message of the value")).to_be_visible()


def test_two_versions_are_compared(console):
    expect(console.open("subjects").column("Subjects", 1)).to_have_text(["invoices-value", "money", "orders-value", "typed-value"])
    console.page.get_by_role("link", name="orders-value").click()
    console.says("Avro; version 2").says("compatibility BACKWARD").set(Compare_with="1").press("Show").says("6 lines added, 0 lines removed")
    expect(console.main.locator("ins", has_text='"name": "note"')).to_have_count(1)
    assert console.main.locator("img, script").count() == 0

    first_field = console.main.locator(".token-string", has_text='"id"')
    expect(first_field).to_have_count(0)
    console.main.get_by_role("button", name="unchanged lines").first.click()
    expect(first_field).to_be_visible()


def test_a_subject_shows_its_metadata_and_rules(console):
    expect(console.open("subject?name=invoices-value").says(HOSTILE).says("PII").column("Rules", 6)).to_have_text(["message.total.cents > 0"])
    expect(console.main.locator(".token-keyword")).to_have_text(["syntax", "import", "message"])
    assert "hunter2" not in console.main.inner_text()


def test_inherit_clears_only_one_setting(console):
    url = f"{console.broker.registry_url}/config/money"
    assert http(url, "PUT", {"compatibility": "FULL", "compatibilityGroup": "major"}, content_type="application/json").status == 200
    console.open("subject?name=money", token=True).says("compatibility FULL")
    console.press("Set compatibility").set(Compatibility="Inherit").press("Save").says("compatibility BACKWARD")
    assert json.loads(http(url).text) == {"compatibilityLevel": "BACKWARD", "compatibilityGroup": "major"}
    assert http(url, "DELETE").status == 200


def test_a_subject_is_created_checked_evolved_and_deleted(console):
    def follow(name):
        console.main.get_by_role("link", name=name, exact=True).click()
        return console

    def row():
        return console.main.get_by_role("row", name="carts-value").get_by_role("cell")

    cart = 'syntax = "proto3";\nimport "money.proto";\nmessage Cart {\n  Money total = 1;\n}'
    console.open("subjects", token=True)
    follow("Create a subject").set(Subject="money", Type="Protobuf", Schema=cart).press("Check").says("Invalid schema")
    console.press("Add a reference").set(Reference_name="money.proto", Referenced_subject="money").press("Register").says("already exists")
    console.set(Subject="carts-value").press("Check").says("The schema is valid").press("Register").says("Protobuf; version 1")

    follow("New version").press("Register").says("version 1 already has this schema")
    console.set(Schema=cart.replace("Money total", "int32 total")).press("Check").says("The schema is incompatible").press("Register").says("Schema being registered is incompatible")
    console.set(Schema=cart.replace("}", "  string user = 2;\n}")).press("Register").says("From version 1 to 2: 1 line added, 0 lines removed")
    console.press("Set compatibility").set(Compatibility="FULL").press("Save").says("compatibility FULL")
    console.press("Set mode").set(Mode="READONLY").press("Save").says("mode READONLY")
    console.press("Delete version 2").press("Delete").says("read-only mode").press("Cancel")
    # No topic has that name, so there is no link.
    expect(console.open("subjects", token=True).set(Search="CARTS").says("1 of 5 subjects").column("Subjects", 1)).to_have_count(1)
    expect(row()).to_have_text(["carts-value", "Protobuf", "2", "FULL", "READONLY", "–"])

    follow("carts-value").press("Set mode").set(Mode="Inherit").press("Save").says("mode READWRITE")
    console.press("Delete version 2").press("Delete").says("Protobuf; version 1").says("2 (deleted)")
    console.press("Delete the subject").set(Type="carts-value").press("Delete").says("4 subjects, and 1 deleted").page.get_by_label("Show deleted").check()
    expect(row().first).to_have_text("carts-value deleted")
    follow("carts-value").press("Delete the subject permanently").set(Type="carts").press("Delete permanently").says("The name does not match")
    console.set(Type="carts-value").press("Delete permanently")
    expect(console.main.get_by_text("4 subjects", exact=True)).to_be_visible()
    expect(console.column("Subjects", 6).get_by_role("link")).to_have_text(["invoices", "orders", "typed"])


def test_validation_is_turned_on_in_the_settings_of_a_topic(console):
    console.open("topic?name=invoices&tab=Settings", token=True).press("Edit confluent.value.schema.validation").set(Value="true").press("Save")
    console.says("Saved: confluent.value.schema.validation is true.")
    console.press("Add a setting").set(Name="retention.mss", Value="1d").press("Save").says("did you mean `retention.ms`")
    console.set(Name="retention.ms").press("Save").says("Saved: retention.ms is 86400000.")
    console.open("topic?name=invoices&tab=Produce", token=True).says("Protobuf, version 1").set(Encode_the_value="None: send the text", Value="plain").press("Send").says("INVALID_RECORD")


def test_links_lead_from_a_record_and_a_topic_to_schemas_and_their_references(console):
    def follow(name):
        console.main.get_by_role("link", name=name).click()

    console.open("topic?name=invoices").says("1 shown").main.locator("summary").click()
    follow(re.compile(r"^schema \d"))
    follow("money, version 1")
    console.says("int64 cents = 1").says("Referenced by").open("topic?name=invoices&tab=Subjects")
    follow("invoices-value")
    console.says("message Invoice").open("subject?name=none").says("schema registry:")


@pytest.mark.parametrize("place", tiers.cases(["subjects", "subject?name=invoices-value", "subject?name=orders-value&compare=1", "new-version?name=invoices-value"], quick=["subject?name=orders-value&compare=1"]))
def test_the_pages_are_accessible_and_fit_a_phone(console, place):
    page = console.open(place).page
    expect(console.main.locator("table, .card, textarea").first).to_be_visible()
    if not page.evaluate("'axe' in window"):
        page.evaluate((needs.installed("npm/node_modules") / "axe-core/axe.min.js").read_text())

    for scheme, width in [("dark", 360), ("light", 1280)]:
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 800})
        console.screenshot(f"{re.sub('[^a-z]+', '-', place)}-{scheme}")
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        found = page.evaluate("axe.run(document, {preload: false, resultTypes: ['violations']}).then(it => it.violations)")
        assert not [(it["id"], it["nodes"][0]["html"]) for it in found if it["impact"] in ("serious", "critical")]


def test_responses_have_the_types_that_the_page_declares(shop, tmp_path):
    routes = ["subjects", "subject-list", "subject?name=invoices-value", "subject?name=money", f"schema?id={shop.order_id}", "messages?topic=orders&decode-value=auto"]
    check_types(shop.console, routes, tmp_path)
