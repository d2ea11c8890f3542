"""Working with records and topics in the console, in a browser and without registered schemas."""
import csv
import io
import json
import re

import pytest
import test_console
from clusters import LONG_TIMEOUTS, Cluster, Node
from group_members import SETTINGS, fill, share_group, take
from ours import ours, wait_for
from playwright.sync_api import expect
from test_console import BEGIN_MS
from traffic import read_to_ends
from watched import Watched, address_in, check_types, commit, create, http, produce

pytestmark = pytest.mark.ours
browser, tab, console = test_console.browser, test_console.tab, test_console.console

LARGE = bytes(range(256)) * 400


@pytest.fixture(scope="module")
def shop():
    """`events` has 120 records in two partitions in turn. Their timestamps go back and forth."""
    with Watched(SETTINGS | {"errors.deadletterqueue.auto.create.topics.enable": "true"}) as broker:
        create(broker.address, ["events", "binary", "texts", "large", "source", "letters", "busy"], 2)
        produce(broker.address, "events", [{"key": f"key-{n}", "value": json.dumps({"n": 2**53 + n, "city": "Köln" if n < 3 else "Oslo"}, ensure_ascii=False),
                                            "partition": n % 2, "timestamp": BEGIN_MS + n * 37 % 100} for n in range(120)])
        produce(broker.address, "large", [{"key": b"\xff", "value": LARGE, "headers": [("a", b"\0" * 2000), ("a", None)], "partition": 1}])
        yield broker


def stored(broker, topic, partition, end):
    return [(it.key(), it.value(), it.headers() or []) for it in read_to_ends(broker.client, topic, {partition: end})]


def downloaded(console, button):
    with console.page.expect_download() as download:
        console.press(button)
    return download.value.path().read_bytes()


def post(broker, route, body):
    response = http(f"{broker.console}/api/{route}", "POST", body, authorization=f"Bearer {broker.token()}")
    return response.status, response.text


@pytest.mark.parametrize("start", ["newest", "oldest"])
def test_pages_show_every_record_once(console, start):
    keys = console.open(f"topic?name=events&from={start}").column("Messages", 4)
    shown = []
    for _ in range(2):
        console.says("50 shown")
        shown += keys.all_inner_texts()
        console.press("Next page")
    console.says("20 shown")
    shown += keys.all_inner_texts()
    assert sorted(shown) == sorted(f"key-{n}" for n in range(120))
    expect(console.page.get_by_role("button", name="Next page")).to_have_count(0)

    console.page.reload()
    expect(keys).to_have_text(shown[100:])


def test_a_search_compares_ignores_case_and_survives_a_reload(console):
    keys = console.open("topic?name=events").says("50 shown").column("Messages", 4)
    console.set(From="Oldest", Value_contains="KÖLN").press("Search").says("No record was found")
    console.set(Case="Ignore").press("Search").says("3 shown").set(JSON_path=f"$.n>{2**53}").press("Search").says("2 shown")
    console.set(JSON_path=f"$.n != {2**53 + 1}").press("Search")
    expect(keys).to_have_text(["key-0", "key-2"])

    console.page.reload()
    expect(keys).to_have_text(["key-0", "key-2"])
    expect(console.page.get_by_label("Value contains")).to_have_value("KÖLN")


def test_an_unknown_schema_id_raw_protobuf_and_integers_are_shown(console):
    produce(console.broker.address, "binary", [{"key": (2**63 - 1).to_bytes(8, "big"), "value": b"\0\0\0\0\x2a\0\x08\x96\x01", "partition": 0}])
    console.open("topic?name=binary").says("1 shown").main.locator("summary").click()
    console.says("schema 42 is not available")

    console.set(Decode_keys="Integer", Decode_values="Raw Protobuf", Key_contains="5807").press("Search")
    expect(console.column("Messages", 4)).to_have_text([str(2**63 - 1)])
    expect(console.column("Messages", 5)).to_have_text([re.compile(r'"1": ?"?150')])


def test_one_partition_is_reset_and_the_commit_is_readable(console):
    commit(console.broker.address, "poisoned", "events", {0: 10, 1: 20})
    console.open("group?name=poisoned", token=True).set(Partitions=1, Reset_to="Shift by", Number=1).press("Preview the reset")
    expect(console.column("Planned offsets", 5)).to_have_text(["skips 1 record"])
    expect(console.press("Set these offsets").column("Offsets", 3)).to_have_text(["10", "21"])

    console.open("topic?name=__consumer_offsets&key=poisoned&path=offset%3D21").says("1 shown").says('"offset":21')


def test_a_large_value_is_downloaded_and_produced_again_byte_for_byte(console):
    console.open("topic?name=large", token=True).says("1 shown").main.locator("summary").click()
    assert downloaded(console.says("in all)").screenshot("record"), "Download the value") == LARGE
    console.press("Show all").says("18ff0")
    # The dump fits the table's width, and scrolls, so that the buttons stay near.
    assert console.main.locator(".scroll").evaluate("it => it.scrollWidth <= it.clientWidth && it.querySelector('.dump').clientHeight < innerHeight")

    console.press("Produce again").press("Produce").says("partition 1, at offset 1")
    first, second = stored(console.broker, "large", 1, 2)
    assert first == second == (b"\xff", LARGE, [("a", b"\0" * 2000), ("a", None)])


def test_exports_keep_text_as_text(console):
    texts = ["=1+1", "-2", "@a", "\t=1", "007", "12345678901234567890", "1e5", "TRUE", "Mar 1", "'quoted", 'Köln, "x"\ny']
    produce(console.broker.address, "texts", [*texts, None, b"\xff"])
    console.open("topic?name=texts&from=oldest").says("13 shown")

    data = downloaded(console, "Export as CSV")
    assert data.startswith(b"\xef\xbb\xbf")
    rows = list(csv.DictReader(io.StringIO(data.decode("utf-8-sig"), newline="")))
    assert [it["value"] for it in rows] == [*(f"'{it}" for it in texts[:-1]), texts[-1], "", "'/w=="]
    assert [it["value_encoding"] for it in rows[-3:]] == ["text", "null", "base64"]

    lines = downloaded(console, "Export as JSON lines").splitlines()
    assert [json.loads(it)["value"] for it in lines] == [*texts, None, "/w=="]


def test_all_pages_are_exported_and_a_value_is_copied(console):
    create(console.broker.address, ["many"])
    produce(console.broker.address, "many", [str(n) for n in range(620)])
    lines = downloaded(console.open("topic?name=many&from=oldest").says("50 shown").set(Export="All pages"), "Export as JSON lines").splitlines()
    assert [json.loads(it)["value"] for it in lines] == [str(n) for n in range(620)]

    console.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    console.main.locator("summary").nth(7).click()
    assert console.press("Copy the value").says("Copied").page.evaluate("navigator.clipboard.readText()") == "7"


def test_dead_letters_are_redriven_from_the_original_or_else_from_their_copy(console):
    def letter(offset, **copy):
        return {"partition": 0, "headers": {"__dlq.errors.topic": "source", "__dlq.errors.partition": "1", "__dlq.errors.offset": str(offset)}} | copy

    broker, original = console.broker, (b"k", b"\xfe", [("trace", b"1")])
    produce(broker.address, "source", [{"key": b"k", "value": b"\xfe", "headers": {"trace": "1"}, "partition": 1}])
    produce(broker.address, "letters", [letter(0), letter(0), letter(90, value=b"copy"), b"no letter"])
    console.open("topic?name=letters", token=True).press("Redrive 3 dead letters").says("original records to source")
    console.press("Redrive").says("Redrove 2 records; 1 without headers")
    assert stored(broker, "source", 1, 3) == [original, original, (None, b"copy", [])]

    produce(broker.address, "letters", [letter(91)])
    for records, status, text in [("0:3", 400, "not a dead letter"), ("0:4", 404, "has no copy"), ("0:x", 400, "expected PARTITION:OFFSET")]:
        response = post(broker, "redrive", {"topic": "letters", "records": records})
        assert response[0] == status and text in response[1], response


@pytest.mark.full
def test_a_record_that_a_share_group_has_rejected_is_redriven(console):
    broker = console.broker
    ours("kafka-features", "--bootstrap-server", broker.address, "upgrade", "--feature", "share.version=2")
    ours("kafka-configs", "--bootstrap-server", broker.address, "--alter", "--group", "workers", "--add-config", "errors.deadletterqueue.topic.name=dlq.jobs")
    fill(broker, "jobs", 1)
    share_group(broker, "workers", "jobs")
    take(broker, "workers", "jobs", 1, "--reject")
    wait_for(lambda: '"record"' in http(f"{broker.console}/api/messages?topic=dlq.jobs").text)

    console.open("topic?name=dlq.jobs", token=True).press("Redrive 1 dead letter").press("Redrive").says("Redrove 1 record.")
    assert take(broker, "workers", "jobs", 1).out == b"0\n"


def test_a_topic_is_created_with_settings_grown_and_purged(console):
    console.open("topics", token=True).press("Create a topic").set(Name="grown", Partitions=1, Settings="retention.ms").press("Create").says("expected NAME=VALUE")
    console.set(Settings="retention.ms=3d\ncleanup.policy=compact,delete").press("Create").says("No record was found")
    produce(console.broker.address, "grown", [{"key": "k", "value": "v", "partition": 0}])

    console.open("topic?name=grown&tab=Partitions", token=True).press("Add partitions").set(New_total=2).press("Add").says("The partitions are added")
    expect(console.column("Partitions", 6)).to_have_text(["0", "0"])
    console.press("Purge the topic").set(Type="grown").press("Purge").says("The records are deleted")
    expect(console.column("Partitions", 6)).to_have_text(["1", "0"])

    console.open("topics").set(Search="grown").page.reload()
    expect(console.column("Topics", 10)).to_have_text(["compact,delete"])
    expect(console.column("Topics", 11)).to_have_text(["3 days"])


def test_new_changes_need_the_token(shop):
    for route in ("produce-again", "redrive", "add-partitions", "purge-topic"):
        assert http(f"{shop.console}/api/{route}", "POST", {"name": "events", "topic": "events"}).status == 401


def test_a_search_without_the_new_parameters_is_unchanged(shop):
    lines = [json.loads(it) for it in http(f"{shop.console}/api/messages?topic=events&limit=1").text.splitlines()]
    assert {key for it in lines for key in it} == {"record", "progress", "end"}
    assert {key for it in lines for key in it.get("record", {})} == {"partition", "offset", "timestamp", "key", "value", "headers"}


def test_a_topic_shows_its_throughput(console, tmp_path):
    rate = console.open("topic?name=busy&tab=Throughput").main.locator("figure", has_text="Records in").locator("b")

    def has_rate():
        produce(console.broker.address, "busy", [b"x"] * 10)
        return re.match("[1-9]", rate.inner_text())

    wait_for(has_rate)
    check_types(console.broker.console, ["traffic", "traffic-history", "retention", "subjects", "messages?topic=events&page=first&decode-key=integer"], tmp_path)


@pytest.mark.full
def test_throughput_is_recorded_while_no_page_is_open(console):
    def peak(topic):
        points = json.loads(http(f"{console.broker.console}/api/traffic-history?name={topic}").text)["points"]
        return max((rates[2] for _, rates in points), default=0) if len(points) > 1 else 0

    def is_recorded():
        produce(console.broker.address, "busy", [b"x"] * 10)
        return peak("busy") > 0

    console.open("log")
    wait_for(is_recorded, seconds=90)
    assert peak("absent") == 0
    expect(console.open("topic?name=busy&tab=Throughput").page.get_by_role("img", name=re.compile(r"Records in: .*, max (?!0.s)"))).to_be_visible()


@pytest.mark.full
def test_traffic_is_that_of_all_brokers(tmp_path):
    nodes = [Node(tmp_path, number) for number in (1, 2, 3)]
    with Cluster(nodes, LONG_TIMEOUTS).start() as cluster:
        address = address_in(nodes[0].said(), "console")
        cluster.create("spread", 3, -1, replica_assignment=[[1, 2], [2, 3], [3, 1]])
        produce(nodes[0].address, "spread", [{"value": b"x", "partition": n} for n in range(3) for _ in range(n + 1)])

        brokers = json.loads(http(f"{address}/api/traffic?name=spread").text)["brokers"]
        assert {it["broker"]: it["topics"][0][3] for it in brokers} == {1: 1, 2: 2, 3: 3}
