"""The console in Debian's Chromium. After every test: the page has thrown nothing, broken no rule of its policy, and asked no other origin."""
import contextlib
import json
import os
import re
import shutil
import ssl
import time
import types
from http.client import HTTPSConnection

import needs
import pytest
import servers
import tiers
from clusters import LONG_TIMEOUTS, Cluster, Node
from group_members import SETTINGS, fill, share_group, share_member, streams_member, take
from ours import ours, wait_for
from playwright.sync_api import expect, sync_playwright
from secured import issue, jaas
from test_regions import VALUES, Region
from traffic import subscribed
from transactors import begin, initialized
from watched import Watched, address_in, check_types, commit, create, http, join_idle, produce, series

pytestmark = pytest.mark.ours
expect.set_options(timeout=60_000)

HOSTILE = '<img src=x onerror="window.hacked=1"></td><script>window.hacked=1</script>&#/?%'
BEGIN_MS = int(time.time()) * 1000 - 600_000
PAGES = {"": "Overview", "topics": "Topics", "groups": "Groups", "map": "Partitions", "brokers": "Brokers", "cluster": "Cluster", "configs": "Configuration",
         "regions": "Regions", "log": "Log", "topic?name=orders": "Topic orders", "topic?name=orders&tab=Produce": "Topic orders", "group?name=billing": "Group billing",
         "topic?name=orders&tab=Consumers": "Topic orders", "broker?name=1": "Broker 1", "security": "Security"}


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    chromium = needs.program("chromium")
    # Chromium writes its certificate database and font cache below HOME.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("XDG_")} | {"HOME": str(tmp_path_factory.mktemp("home"))}
    with sync_playwright() as playwright:
        options = ["--no-sandbox", "--disable-gpu", "--disable-background-networking", "--host-resolver-rules=MAP * 127.0.0.1"]
        yield playwright.chromium.launch(executable_path=chromium, args=options, env=environment)


@pytest.fixture(scope="module")
def shop():
    """Ten topics. `orders` has 300 records of JSON, a second apart, in two partitions in turn; `billing` has a member, and is stuck at 100 of the first."""
    with Watched({"burrow.min.distance.ms": 0}) as broker:
        create(broker.address, ["orders", "odd", *(f"topic-{n}" for n in range(8))], 2)
        produce(broker.address, "orders", [{"key": f"key-{n}", "value": json.dumps({"n": n, "user": {"name": f"user{n % 7}"}}), "partition": n % 2,
                                            "headers": {"trace": f"t{n}."}, "timestamp": BEGIN_MS + n * 1000} for n in range(300)])
        for group in ("billing", "billing", HOSTILE):
            commit(broker.address, group, "orders", {0: 100, 1: 150})
        join_idle(broker.address, "billing")
        yield broker


@pytest.fixture(scope="module")
def tab(browser):
    return browser.new_context(timezone_id="UTC", ignore_https_errors=True).new_page()


class Console:
    def __init__(self, page, broker):
        self.page, self.broker, self.main = page, broker, page.locator("main")

    def open(self, place, broker=None, token=False):
        self.broker = broker or self.broker
        if not self.page.url.startswith(self.broker.console):
            self.page.goto(self.broker.console)
        self.page.evaluate("token => sessionStorage.setItem('token', token)", self.broker.token() if token else "")
        self.page.evaluate("place => { document.querySelector('main').replaceChildren(); history.replaceState(null, '', place); dispatchEvent(new Event('hashchange')); }", f"#/{place}")
        expect(self.page.locator("h1")).to_be_visible()
        return self

    def set(self, **fields):
        for label, value in fields.items():
            control = self.page.locator("label", has_text=re.compile(f"^{label.replace('_', ' ')}")).locator("input, select, textarea").last
            control.select_option(label=value) if control.evaluate("it => it.tagName") == "SELECT" else control.fill(str(value))
        return self

    def press(self, name):
        self.page.get_by_role("button", name=name, exact=True).last.click()
        return self

    def says(self, text):
        expect(self.page.locator("body")).to_contain_text(text)
        return self

    def is_healthy(self):
        """The overview reports no problem, other than the host's disk when that really is close to 10 % and 20 GiB, or below."""
        disk = shutil.disk_usage(self.broker.folder)
        if disk.free > min(0.12 * disk.total, 24 << 30):
            return self.says("Healthy")
        expect(self.main.locator(".verdict h2")).to_be_visible()
        expect(self.main.locator(".verdict li", has_not_text=f"the disk of {self.broker.folder}")).to_have_count(0)
        return self

    def refresh(self):
        """Polls now, as on a return to the tab."""
        self.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
        return self

    def screenshot(self, name):
        if folder := os.environ.get("RINGLOG_SCREENSHOTS"):
            self.page.screenshot(path=f"{folder}/{name}.png")
        return self

    def column(self, table, number):
        return self.page.get_by_role("table", name=table, exact=True).locator(f"tbody td:nth-child({number})")


@pytest.fixture
def console(tab, shop):
    faults, own = [], Console(tab, shop)
    listeners = {"pageerror": lambda error: faults.append(error),
                 "console": lambda line: faults.extend([line.text] * ("Content Security" in line.text or "Trusted" in line.text)),
                 "request": lambda request: faults.extend([request.url] * (not request.url.startswith((own.broker.console, shop.console))))}
    for event, listener in listeners.items():
        tab.on(event, listener)
    yield own
    assert not tab.evaluate("window.hacked")
    for event, listener in listeners.items():
        tab.remove_listener(event, listener)
    # The page of a broker that is gone would go on asking it, in the next test.
    if not tab.url.startswith(shop.console):
        tab.goto("about:blank")
    assert not faults


@pytest.mark.parametrize("place", tiers.cases(PAGES, quick=["topic?name=orders"]))
def test_a_page_is_accessible_in_light_and_dark_and_fits_a_phone(console, place):
    page = console.open(place).page
    expect(page.locator("h1")).to_have_text(PAGES[place])
    expect(console.main.locator("table, .card, textarea").first).to_be_visible()
    if not page.evaluate("'axe' in window"):
        page.evaluate((needs.installed("npm/node_modules") / "axe-core/axe.min.js").read_text())
    for scheme, width in [("dark", 360), ("light", 1280)]:
        page.emulate_media(color_scheme=scheme), page.set_viewport_size({"width": width, "height": 800})
        if folder := os.environ.get("RINGLOG_SCREENSHOTS"):
            page.wait_for_timeout(2500), page.screenshot(path=f"{folder}/{re.sub(r'[^a-zA-Z]+', '-', place)}-{scheme}.png")
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        found = page.evaluate("axe.run({exclude: ['tbody tr:nth-child(n+4)']}, {preload: false, resultTypes: ['violations']}).then(it => it.violations)")
        assert not [(it["id"], it["nodes"][0]["html"]) for it in found if it["impact"] in ("serious", "critical")]


def test_the_whole_page_is_small(shop):
    assert sum(len(http(f"{shop.console}/{it.name}").text) for it in (servers.ROOT / "tools" / "console" / "page").iterdir()) in range(30_000, 300_000)


def test_the_overview_gives_its_reason_and_draws_lines(console):
    console.open("").says("Needs attention").says("lagging consumer groups")
    expect(console.main.locator(".counts b")).to_have_text(["1", "10", "20", "2"])
    expect(console.page.get_by_role("img", name="Produced: now")).to_be_visible()


def test_shards_folders_and_the_quorum_are_shown(console):
    expect(console.open("brokers").says(str(console.broker.folder)).column("Shards", 1)).to_have_text(["0", "1"])
    console.open("cluster").says("Node 1 is the controller").says("Healthy")


def test_each_node_shows_its_version_and_commit(console):
    build = ours("--version").out.decode().removeprefix("ringlog ").strip()
    expect(console.open("cluster").column("Nodes", 7)).to_have_text([build])
    expect(console.open("brokers").column("Brokers", 7)).to_have_text([build])
    expect(console.page.locator("#who")).to_contain_text(build)


def test_a_cluster_without_followers_is_a_primary(console):
    console.open("regions").says("No follower has reported")
    expect(console.main.locator(".verdict h2")).to_have_text("Primary")


@pytest.mark.full
def test_every_node_of_both_regions_shows_the_role_the_lag_and_what_is_not_replicated(console, tmp_path):
    def show(node):
        console.page.goto("about:blank")
        return console.open("regions", types.SimpleNamespace(console=address_in(node.said(), "console")))

    with Region(tmp_path, "first", 2) as first, Region(tmp_path, "second", 2) as second:
        for topic in ("kept", "deleted", "recreated"):
            first.start().create(topic, 1, 2)
        second.start().region("add", "--from", first.all)
        wait_for(lambda: len(second.status()["partitions"]) == 3)
        expect(show(second[1]).says("No partition lagged").main.locator(".verdict h2")).to_have_text("Follower")

        for topic in ("deleted", "recreated"):
            ours("topics", "delete", topic, "-b", first.all)
        first.create("recreated", 1, 2)
        assert first.write("recreated", VALUES) == []
        for role, region in [("Primary", first), ("Follower", second)]:
            for node in region.nodes:
                show(node).says(f"{role}: needs attention").says("another topic of that name").says("topic deleted exists only on the follower")
                assert ("follower second reports: " in console.main.inner_text()) == (region is first)
                for column, text in enumerate(["recreated", "0", "300", re.compile(r"\d (s|min)"), "Not replicated: does not exist in the follower"], 1):
                    expect(console.column("Lagging partitions", column)).to_have_text([text])
            if folder := os.environ.get("RINGLOG_SCREENSHOTS"):
                console.page.screenshot(path=f"{folder}/regions-{role}.png", full_page=True)


def test_ten_topics_are_found_by_the_keyboard_alone(console):
    page = console.open("topics").says("10 topics").page
    page.keyboard.press("/"), page.keyboard.type("ORD")
    expect(console.says("1 of 10 topics").column("Topics", 1)).to_have_text(["orders"])
    for _ in range(4):
        page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page).to_have_title("Topic orders · Ringlog")
    page.go_back()
    expect(page).to_have_title("Topics · Ringlog")


def test_internal_topics_are_shown_on_demand(console):
    console.open("topics").says("10 topics").page.get_by_label("Show internal topics").check()
    console.says("__consumer_offsets")


def test_the_map_has_a_square_for_each_partition(console):
    expect(console.open("map").page.get_by_role("img", name="OK, leader 1")).to_have_count(20)


def test_a_topic_tells_its_offsets(console):
    expect(console.open("topic?name=orders&tab=Partitions").column("Partitions", 7)).to_have_text(["150", "150"])


@pytest.mark.parametrize(("fields", "numbers"), [
    ({}, range(299, 249, -1)),
    ({"From": "Oldest"}, range(50)),
    ({"From": "An offset", "Offset": 148}, range(296, 300)),
    ({"From": "An offset", "Offset": 9999}, []),
    ({"From": "A time", "Time": time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(BEGIN_MS / 1000 + 297)).removesuffix(":00")}, range(297, 300)),
    ({"Partition": 1, "Limit": "200"}, range(299, 0, -2)),
    ({"Key_contains": "key-29"}, [*range(299, 289, -1), 29]),
    ({"Value_contains": '"n": 7,'}, [7]),
    ({"Header": "trace=t42."}, [42]),
    ({"JSON_path": "$.user.name=user3", "From": "Oldest"}, range(3, 300, 7)),
    ({"JSON_path": "$.n=5"}, [5]),
], ids=lambda it: "-".join(it) if isinstance(it, dict) else "")
def test_records_are_found(console, fields, numbers):
    console.open("topic?name=orders").says("50 shown").set(**fields).press("Search").says(f"{len(numbers)} shown")
    expect(console.column("Messages", 4)).to_have_text([f"key-{n}" for n in numbers])


def test_a_wrong_search_and_what_is_not_there_are_explained(console):
    console.open("topic?name=orders").set(JSON_path="$..n").press("Search").says("expected a path such as")
    console.set(JSON_path="", Partition=9).press("Search").says("has no partition 9")
    console.open("topic?name=none").says("UNKNOWN_TOPIC_OR_PARTITION").open("none").says("Page not found")
    expect(console.open("group?name=none").says("GROUP_ID_NOT_FOUND").main.get_by_role("button")).to_have_count(0)


def test_odd_records_stay_text_and_aborted_ones_stay_out(console):
    values = [HOSTILE, b"\xff\x00", None, "é" * 100_000, '{"id":12345678901234567890,"s":"a, b"}']
    ours("configs", "set", "topic", "odd", f"message.timestamp.after.max.ms={2**63 - 1}", "-b", console.broker.address)
    produce(console.broker.address, "odd", [{"key": HOSTILE, "value": it, "headers": {HOSTILE: HOSTILE}, "partition": 0, "timestamp": 2**62} for it in values])
    aborted = begin(initialized(console.broker.client, "t"), "odd", b"aborted", partition=0)
    console.open("topic?name=odd").says("behind an open transaction are left out: 1"), aborted.abort_transaction(30)
    for summary in console.open("topic?name=odd").says("5 shown").main.locator("summary").all():
        summary.click()
    console.says(f"{HOSTILE}: {HOSTILE}").says("hex ff 00").says("(null)").says("(200 kB in all)").says('"id": 12345678901234567890, "s": "a, b"')
    assert console.main.locator("img, script").count() == 0


def test_a_hostile_group_name_stays_text_in_lists_addresses_and_the_log(console):
    console.open("groups", token=True).page.get_by_role("link", name=HOSTILE).click()
    expect(console.page.locator("h1")).to_have_text(f"Group {HOSTILE}")
    console.set(Reset_to="Shift by", Number=0).press("Preview the reset").press("Set these offsets").says("The offsets are set")
    console.open("log").set(Search="onerror").says("console: token holder: POST /api/reset")


def test_a_change_asks_for_the_token_and_the_record_is_seen(console):
    console.open("topic?name=topic-0&tab=Produce").set(Key="k", Value="hello\nworld", Headers="a=b=c").press("Send")
    console.says("console-token").set(Token="wrong").press("Unlock").says("Invalid token")
    console.set(Token=console.broker.token()).press("Unlock").says("at offset 0")
    console.page.get_by_role("link", name="Messages").click()
    console.says("1 shown").main.locator("summary").click()
    console.says("a: b=c")
    ours("produce", "topic-0", "--key", "k", "-b", console.broker.address, stdin=b"again")
    assert sorted(series(console.broker.scrape("jmx"), "kafka_log_log_logendoffset", topic="topic-0")) == [0, 2], "a key goes where other producers put it"


def test_the_printed_address_unlocks_and_leaves_no_token_in_the_history(console):
    console.open("topics").page.goto(f"{console.broker.console}/#token={console.broker.token()}")
    expect(console.page).to_have_url(f"{console.broker.console}/#/")
    console.page.goto(f"{console.broker.console}/#/topic?name=topic-1&tab=Produce")
    console.page.get_by_label("Tombstone").check()
    console.set(Partition=1).press("Send").says("Written to partition 1").set(Partition=5).press("Send").says("UNKNOWN_TOPIC_OR_PARTITION")


def test_a_live_tail_shows_what_comes_until_it_is_stopped(console):
    produce(console.broker.address, "topic-2", [b"before"])
    console.open("topic?name=topic-2").says("1 shown").set(From="Live", Value_contains="e").press("Search").says("Waiting for new").says("0 scanned,")
    produce(console.broker.address, "topic-2", [b"one", b"two", b"three"])
    expect(console.column("Messages", 5)).to_have_text(["three", "one"])
    ours("kafka-topics", "--alter", "--topic", "topic-2", "--partitions", 3, "--bootstrap-server", console.broker.address)
    produce(console.broker.address, "topic-2", [{"value": b"new place", "partition": 2}])
    console.says("new place").press("Stop").says("Stopped; 3 shown")
    fetches = [0, -1]
    wait_for(lambda: fetches.append(series(console.broker.scrape("jmx"), "kafka_server_brokertopicmetrics_totalfetchrequests_total", topic="topic-2")) or fetches[-1] == fetches[-2], every=0.6)


def test_a_topic_is_made_and_deleted(console):
    console.open("topics", token=True).press("Create a topic").set(Name="no good").press("Create").says("INVALID_TOPIC")
    console.set(Name="-made", Partitions=3).press("Create").says("No record was found").page.get_by_role("link", name="Partitions").last.click()
    expect(console.column("Partitions", 1)).to_have_count(3)
    console.press("Delete the topic").set(Type="other").press("Delete").says("The name does not match").set(Type="-made").press("Delete").says("10 topics")


def test_a_setting_is_changed_shown_beside_its_default_and_taken_back(console):
    console.open("topic?name=topic-3&tab=Settings", token=True).press("Edit retention.ms").set(Value="soon").press("Save").says("INVALID_CONFIG")
    console.set(Value="1d").press("Save").says("86400000").page.get_by_label("Only non-default").check()
    expect(console.column("Settings", 2)).to_have_text(["86400000"])
    console.press("Edit retention.ms").page.get_by_label("Reset to default").check()
    console.press("Save").says("0 settings")
    expect(console.open("configs").set(Search="burrow.min").column("Settings", 3)).to_have_text(["1000"])


def test_a_group_has_a_verdict_with_its_reason_and_lag_over_time(console):
    console.open("groups").set(Search="billing err").says("1 of 2 groups").says("the lag is 50")
    expect(console.open("group?name=billing").column("Offsets", 5)).to_have_text(["50", "0"])
    expect(console.page.get_by_role("img", name="Lag in records: now 50")).to_be_visible()


def test_a_group_that_is_not_running_is_inactive_and_needs_no_attention(console):
    with Watched({"burrow.min.distance.ms": 0}) as broker:
        create(broker.address, ["t"]), produce(broker.address, "t", [b"a", b"b", b"c"])
        for offset in (1, 2):
            commit(broker.address, "left", "t", {0: offset})
        expect(console.open("groups", broker).column("Groups", 2).locator(".faint")).to_have_text(["inactive"])
        expect(console.column("Groups", 8)).to_have_text([re.compile(r"t-0: no commit for [\d.]+ \w+; (the )?lag (is )?1$")])
        expect(console.open("topic?name=t&tab=Consumers").column("Consumers", 2)).to_have_text(["inactive"])
        console.open("").is_healthy()
        assert broker.burrow("local/consumer/left/status")["status"]["status"] == "ERR"


def test_an_edited_setting_stays_in_view_and_is_confirmed(console):
    names = console.open("topic?name=topic-7&tab=Settings", token=True).says("segment.ms").column("Settings", 1)
    before = names.all_inner_texts()
    console.press("Edit segment.ms").set(Value="2d").press("Save")
    expect(console.main.get_by_text("Saved: segment.ms is 172800000.")).to_be_in_viewport()
    assert names.all_inner_texts() == before and console.page.evaluate("scrollY") > 0
    expect(console.page.get_by_role("link", name="Overview")).to_be_in_viewport()


def test_a_long_value_leaves_every_column_of_the_settings_in_view(console):
    table = console.open("configs").says("log.dirs").main.locator(".scroll")
    for width in (360, 1024, 1280):
        console.page.set_viewport_size({"width": width, "height": 800})
        assert table.evaluate("it => it.scrollWidth <= it.clientWidth"), width


def test_times_name_their_zone(browser, shop):
    with browser.new_context(timezone_id="Asia/Kolkata") as context:
        console = Console(context.new_page(), shop).open("topic?name=orders")
        newest = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(BEGIN_MS / 1000 + 299 + 5.5 * 3600))
        expect(console.column("Messages", 1).first).to_have_text(f"{newest}.000 GMT+5:30")
        console.says("Time (Asia/")


def test_a_reset_is_shown_first_and_done_on_confirmation(console):
    def committed():
        return [it["offset"] for it in json.loads(ours("groups", "describe", "reset", "-b", console.broker.address, "-o", "json").out)["groups"][0]["offsets"]]

    commit(console.broker.address, "reset", "orders", {0: 10, 1: 20})
    console.open("group?name=reset", token=True).set(Reset_to="Shift by", Number=-15).press("Preview the reset")
    expect(console.column("Planned offsets", 5)).to_have_text(["rereads 10 records", "rereads 15 records"])
    assert committed() == [10, 20]
    expect(console.set(Reset_to="A time").page.get_by_role("button", name="Set these offsets")).to_have_count(0)
    console.set(Time=time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(BEGIN_MS / 1000 + 100)).removesuffix(":00"))
    console.press("Preview the reset").press("Set these offsets").says("The offsets are set")
    assert committed() == [50, 50]
    commit(console.broker.address, "reset", "topic-6", {0: 0})
    console.set(Topic="topic-6", Reset_to="Latest").press("Preview the reset").says("first commit")
    produce(console.broker.address, "topic-6", [b"unseen"])
    console.press("Set these offsets").says("The offsets are set")
    assert sorted(committed()) == [0, 0, 50, 50], "what came after the plan was shown is not skipped"
    console.press("Delete the group").press("Delete").says("2 groups")


def test_a_group_with_members_is_not_reset(console):
    consumer = subscribed(console.broker.client, "busy", "topic-4", **{"client.id": HOSTILE, "enable.auto.commit": False})
    try:
        wait_for(lambda: consumer.poll(0.1) or consumer.assignment())
        expect(console.open("group?name=busy", token=True).column("Members", 1)).to_have_text([HOSTILE])
        expect(console.column("Members", 5)).to_have_text(["topic-4: 0, 1"])
        expect(console.column("Offsets", 8)).to_have_text([f"{HOSTILE} at 127.0.0.1"] * 2)
        console.says("2 assigned partitions without a committed offset")
        console.press("Preview the reset").says("stop its consumers first").open("topic?name=topic-4&tab=Consumers")
        expect(console.column("Consumers", 1)).to_have_text(["busy"]), expect(console.column("Consumers", 3)).to_have_text(["2"])
    finally:
        consumer.close()
        ours("groups", "delete", "busy", "-b", console.broker.address, code=None)


def test_the_theme_is_chosen_and_kept(console):
    def background():
        return console.page.evaluate("getComputedStyle(document.body).backgroundColor")

    before = console.open("log") and background()
    console.press("Light or dark").page.reload()
    assert console.says("Recent log lines") and background() != before
    console.page.evaluate("localStorage.clear()"), console.page.reload()


def test_a_broker_that_is_killed_is_missed_and_found_again(console):
    console.open("topic?name=topic-5").says("0 shown").set(From="Live").press("Search").says("Waiting for new")
    console.broker.kill()
    expect(console.page.get_by_role("button", name="Stop")).to_be_hidden()
    console.page.get_by_role("link", name="Topics").click()
    console.says("The broker is not responding").broker.start()
    expect(console.says("10 topics").page.locator("#banner")).to_be_empty()


def test_no_topic_and_very_many(console, request):
    count = request.config.getoption("--topics")
    with Watched({"durability": "none"}) as broker:
        console.open("topics", broker).says("There is no topic yet").open("groups").says("There is no group yet").open("").is_healthy()
        create(broker.address, [f"t{n:05}" for n in range(count)])
        expect(console.open("topics").says(f"{count:,} topics").column("Topics", 1)).to_have_count(200)
        expect(console.press("Topic").press("Topic").column("Topics", 1).first).to_have_text(f"t{count - 1:05}")
        expect(console.press("Show more").column("Topics", 1)).to_have_count(600)
        expect(console.set(Search=f"t{count - 1:05}").column("Topics", 1)).to_have_count(1)
        broker.kill()


def test_with_logins_a_person_has_the_rights_of_their_user(console, tmp_path):
    own, port, admin = issue(tmp_path, "broker", "/CN=broker"), servers.free_port(), tmp_path / "admin"
    with Watched({"listeners": f"SASL_SSL://127.0.0.1:{port}", "listener.security.protocol.map": "SASL_SSL:SASL_SSL", "ssl.keystore.location": own,
                  "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN", "super.users": "User:admin", "admin.listener": f"https://127.0.0.1:{servers.free_port()}",
                  "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas("PLAIN", 'user_admin="s3cret"'),
                  "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}, port=port) as broker:
        servers.write_properties(admin, {"bootstrap.servers": broker.address, "security.protocol": "SASL_SSL", "ssl.truststore.location": tmp_path / "ca.pem",
                                         "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": "s3cret"})
        for line in ["topics create open", "topics create closed", "acls allow bob read --topic open", "groups reset g --to 0 -t closed --execute"]:
            ours(*line.split(), "--command-config", admin)
        ours("kafka-configs", "--alter", "--user", "bob", "--add-config", "SCRAM-SHA-512=[password=s3cret-b]", "--bootstrap-server", broker.address, "--command-config", admin)
        trust = ssl.create_default_context(cafile=tmp_path / "ca.pem")
        assert [http(f"{broker.console}/{it}", context=trust).status for it in ("api/topics", "api/log", "metrics", "api/token-file")] == [401] * 4
        wait_for(lambda: series(broker.scrape(), "kafka_consumergroup_lag", consumergroup="g") == [0])
        assert series(broker.scrape(), "ringlog_certificate_left_seconds", listener="ADMIN")[0] > 80 * 86400

        console.open("topics", broker).set(User="bob", Password="wrong").press("Log in").says("invalid user name or password")
        expect(console.set(Password="s3cret-b").press("Log in").column("Topics", 1)).to_have_text(["open"])
        for place, told in [("topic?name=closed", "TOPIC_AUTHORIZATION_FAILED"), ("log", "permission on the cluster"), ("group?name=g", "GROUP_AUTHORIZATION_FAILED"),
                            ("regions", "CLUSTER_AUTHORIZATION_FAILED"),
                            ("groups", "There is no group"), ("", "permission on the cluster"), ("topic?name=open&tab=Produce", "Headers")]:
            console.page.goto(f"{broker.console}/#/{place}")
            console.says(told)
        token = console.press("Send").says("TOPIC_AUTHORIZATION_FAILED").page.evaluate("sessionStorage.token")
        console.press("Log out bob").set(User="admin", Password="s3cret").press("Log in").press("Send").says("at offset 0")
        assert http(f"{broker.console}/api/topics", context=trust, authorization=f"Bearer {token}").status == 401
        ours("kafka-acls", "--add", "--deny-principal", "User:bob", "--deny-host", "127.0.0.2", "--topic", "open", "--bootstrap-server", broker.address, "--command-config", admin)
        token = json.loads(http(f"{broker.console}/api/login", "POST", {"user": "bob", "password": "s3cret-b"}, trust).text)["token"]
        for source, is_visible in [("127.0.0.1", True), ("127.0.0.2", False)]:
            with contextlib.closing(HTTPSConnection(broker.console[8:], source_address=(source, 0), context=trust)) as far:
                far.request("GET", "/api/topics", headers={"authorization": f"Bearer {token}"})
                response = far.getresponse()
                assert (response.status, b'"open"' in response.read()) == (200, is_visible)
        bob = {"context": trust, "authorization": f"Bearer {token}"}
        assert [http(f"{broker.console}/api/{it}", **bob).status for it in ("acls", "users", "disks", "reassignments", "consumers?name=closed")] == [403] * 5
        assert json.loads(http(f"{broker.console}/api/sizes", **bob).text) == {"topics": [{"name": "open", "partitions": [None], "disk_bytes": None}]}
        carol = {"name": "carol", "mechanism": "SCRAM-SHA-512", "password": "s3cret, [c]"}
        for bearer, status in [(token, 403), (console.page.evaluate("sessionStorage.token"), 200)]:
            assert http(f"{broker.console}/api/set-user", "POST", carol, trust, authorization=f"Bearer {bearer}").status == status
        assert http(f"{broker.console}/api/login", "POST", {"user": "carol", "password": carol["password"]}, trust).status == 200
        assert "permission on the cluster" in http(f"{broker.console}/v3/admin/loglevel", "POST", {"level": "debug"}, **bob).text
        with contextlib.closing(HTTPSConnection(broker.console[8:], context=trust, timeout=30)) as tail:
            tail.request("GET", "/api/messages?topic=open&from=live", headers={"authorization": bob["authorization"]})
            lines = tail.getresponse()
            http(f"{broker.console}/api/logout", "POST", {}, **bob)
            assert b"the session has expired" in lines.read()
        assert "s3cret" not in broker.said() and 'console: bob: POST /api/produce topic="open": refused' in broker.said()


def test_a_problem_links_to_its_subject(console):
    console.open("").page.get_by_role("link", name="lagging consumer groups").click()
    expect(console.column("Groups", 1)).to_contain_text(["billing"])
    expect(console.page.get_by_label("Search groups")).to_have_value("is:lagging")


def test_topics_sort_by_size_and_by_the_keyboard(console):
    size = sum(series(console.broker.scrape("jmx"), "kafka_log_log_size", topic="orders"))
    console.open("topics").set(Search="r").press("Size")
    expect(console.column("Topics", 6)).to_have_text([re.compile(rf"^({size // 1000:.0f}|{size // 1000 + 1:.0f})(\.\d)? kB")])
    expect(console.set(Search="").press("Size").column("Topics", 6).first).to_have_text("0 B")
    console.page.keyboard.press("ArrowLeft"), console.page.keyboard.press("Enter")
    expect(console.column("Topics", 1).first).to_have_text("orders")
    expect(console.main.locator("th[aria-sort=descending]")).to_have_text("Messages")


def test_binary_records_are_shown_as_hex(console):
    produce(console.broker.address, "topic-7", [{"key": (42).to_bytes(8, "big"), "value": "héllo"}])
    expect(console.open("topic?name=topic-7").column("Messages", 4)).to_have_text(["hex 00 00 00 00 00 00 00 2a"])
    console.says("héllo").main.locator("summary").click()
    console.set(Show_as="Hex").says("0000 68 c3 a9 6c 6c 6f |h..llo|").screenshot("hex")


def test_a_page_that_cannot_refresh_is_not_green(console):
    states = console.open("topics").set(Search="orders").column("Topics", 2)
    expect(states).to_have_text(["OK"])
    console.page.route("**/api/topics?*", lambda route: route.abort())
    try:
        console.refresh().says("The data shown may be stale")
        expect(states).to_have_text(["unknown"])
    finally:
        console.page.unroute("**/api/topics?*")
    console.refresh()
    expect(states).to_have_text(["OK"])


def test_with_the_configured_token_acls_and_users_are_managed(console):
    token = "s3cret+of/the%console=="
    with Watched({"admin.token": token, "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}) as broker:
        for route in ("api/topics", "api/messages?topic=a", "api/token-file", "metrics"):
            assert [http(f"{broker.console}/{route}", authorization=it).status for it in ("", f"Bearer {token[:-1]}")] == [401, 401]
        assert http(f"{broker.console}/api/topics", host="console.example", authorization=f"Bearer {token}").status == 200

        console.open("security", broker).set(Token="wröng€").press("Log in").says("Invalid token").set(Token=token).press("Log in")
        console.press("Create an ACL").set(Principal="bob", Name="shop.", Pattern="PREFIXED", Operation="WRITE", Host="laptop").press("Create").says("expected an IP address")
        console.set(Host="*").screenshot("acl-dialog").press("Create").says("1 ACL").page.get_by_role("link", name="Users").click()
        console.press("Create or update a user").set(Name="bob", Password="s3cret, [b]").press("Save").says("1 credential")
        assert b"'bob' are SCRAM-SHA-512=iterations=4096" in ours("kafka-configs", "--describe", "--user", "bob", "--bootstrap-server", broker.address).out
        assert b"principal=User:bob, host=*, operation=WRITE" in ours("kafka-acls", "--list", "--bootstrap-server", broker.address).out

        console.press("Delete bob (SCRAM-SHA-512)").press("Delete").says("0 credentials").page.get_by_role("link", name="ACLs").click()
        console.says("shop.").screenshot("acls").press("Delete ALLOW User:bob WRITE on PREFIXED TOPIC shop. from *").press("Delete").says("0 ACLs")
        console.press("Log out").says("admin.token")
        assert "s3cret" not in broker.said() and 'POST /api/create-acl name="shop." principal="User:bob"' in broker.said()


@pytest.mark.full
def test_a_cluster_shows_its_disks_and_reassignments_and_is_not_green_without_a_quorum(console, tmp_path):
    nodes = [Node(tmp_path, number) for number in (1, 2, 3)]
    with Cluster(nodes, LONG_TIMEOUTS | {"replica.fetch.max.bytes": 100_000}).start() as cluster:
        first = types.SimpleNamespace(console=address_in(nodes[0].said(), "console"))
        cluster.create("orders", 3), cluster.create("moving", 1, -1, replica_assignment=[[1, 2]])
        assert cluster.write("moving", [bytes(100_000)] * 200, **{"batch.num.messages": 1}) == []
        expect(console.open("brokers", first).column("Log directories", 2)).to_have_text([str(it.data) for it in nodes])
        console.screenshot("cluster-brokers").open("topics")
        expect(console.column("Topics", 6)).to_have_text(["20 MB", "0 B"]), expect(console.column("Topics", 7)).to_have_text(["40 MB", "0 B"])

        nodes[0].reassign("moving", [1, 3], "--additional", "--throttle", 50_000)
        console.open("reassignments").says("left to copy, about").screenshot("cluster-reassignments")
        for column, text in [(1, "moving"), (3, "1, 2"), (4, "1, 3"), (6, "20 MB")]:
            expect(console.column("Reassignments", column)).to_have_text([text])
        check_types(first.console, ["reassignments", "disks", "cluster"], tmp_path)
        nodes[0].reassign("moving", [1, 3], "--additional", "--throttle", 10**9), console.says("No partition is being reassigned")

        commit(nodes[0].address, "g", "orders", {0: 0})
        nodes[1].kill()
        console.open("").says("2 of 3brokers").screenshot("cluster-degraded").page.get_by_role("link", name="under-replicated partitions").click()
        expect(console.column("Unhealthy partitions", 1)).to_have_text(["orders"] * 3 + ["__consumer_offsets"] * 3)
        console.open("").page.get_by_role("link", name="broker 2 is down").click()
        console.says("node 2 is down").says("No data from broker 2").screenshot("cluster-broker-down")
        check_types(first.console, ["overview", "disks", "cluster"], tmp_path)

        expect(console.open("topics").column("Topics", 2)).to_have_text(["OK", "under-replicated"])
        expect(console.column("Topics", 7)).to_have_text(["40 MB", "–"])
        nodes[2].kill()
        expect(console.says("no contact with an active controller").column("Topics", 2)).to_have_text([re.compile("unknown|under-replicated"), "under-replicated"])
        expect(console.screenshot("cluster-no-quorum").open("").says("Clients are affected").main.locator(".counts b").first).to_have_text("?")


@pytest.mark.full
def test_share_and_streams_groups(console):
    with Watched(SETTINGS) as broker:
        fill(broker, "jobs", 9)
        share_group(broker, "workers", "jobs")
        take(broker, "workers", "jobs", 4)
        with streams_member(broker, "app", "jobs"):
            console.open("groups", broker)
            expect(console.column("Groups", 3)).to_have_text(["Streams", "Share"])
            expect(console.column("Groups", 6)).to_have_text(["7", "5"])
            console.screenshot("group-types").open("group?name=app").says("streams protocol").says("app-words-repartition: 0")

        with share_member(broker, "workers", "jobs"):
            console.open("group?name=workers", token=True).says("Start offset")
            expect(console.column("Offsets", 8)).to_have_text(["1"])
            expect(console.column("Offsets", 5)).to_have_text(["0"])
            console.screenshot("share-group")
        console.press("Preview the reset").press("Set these offsets").says("The offsets are set")
        assert take(broker, "workers", "jobs", 1).out == b"0\n"
        console.page.goto("about:blank")
