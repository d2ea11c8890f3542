"""What an operator sees of tiered storage: the status, the console, the metrics and the alerts during an outage, and a topic's tiers."""
import json
import subprocess

import needs
import pytest
import servers
from ours import ours, wait_for
from watched import Watched, check_types, http, produce, series

pytestmark = pytest.mark.ours

PROMPT = {"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0, "remote.log.manager.task.interval.ms": 200}
TIERED = ["remote.storage.enable=true", "local.retention.bytes=1", f"segment.bytes={1 << 20}", "retention.ms=-1"]
RECORD_BYTES = 600_000


@pytest.fixture
def broker(tmp_path):
    """The first of two partitions of `orders` has four records, one in each segment. Three of them are only in the bucket."""
    with Watched(PROMPT | {"remote.log.storage.url": f"file://{tmp_path}/bucket"}) as broker:
        ours("topics", "create", "orders", "-p", 2, *(f"--config={it}" for it in TIERED), "-b", broker.address)
        write(broker, 4)
        wait_for(lambda: tiers(broker)[0]["local_start"] == 3, seconds=60)
        yield broker


def write(broker, count):
    produce(broker.address, "orders", [bytes(RECORD_BYTES)] * count)


def described(broker, topic):
    return json.loads(ours("topics", "describe", topic, "-b", broker.address, "-o", "json").out)["topics"][0]["partitions"]


def tiers(broker):
    return [it["tiers"] for it in described(broker, "orders")]


def status(broker):
    """The exit code, and the broker's entry."""
    ran = ours("cluster", "status", "-b", broker.address, "-o", "json", code=None)
    return ran.code, json.loads(ran.out)["nodes"][0]


def test_a_tiered_topic_is_described_with_its_tiers(broker, tmp_path):
    written, empty = tiers(broker)
    assert (written["local_start"], written["tiered_end"], written["set_aside_bytes"]) == (3, 3, 0)
    assert written["remote_bytes"] == 3 * written["local_bytes"] == pytest.approx(3 * RECORD_BYTES, abs=1000)
    assert empty == {"local_bytes": 0, "remote_bytes": 0, "set_aside_bytes": 0, "local_start": 0, "tiered_end": None}

    titles, first, second = (" ".join(it.split()) for it in ours("topics", "describe", "-b", broker.address).out.decode().splitlines()[-3:])
    assert titles == "PARTITION LEADER REPLICAS IN SYNC LOCAL SIZE REMOTE SIZE LOCAL START TIERED END"
    assert (first, second) == ("0 1 1 1 600 kB 1.8 MB 3 3", "1 1 1 1 0 B 0 B 0 -")

    # DescribeLogDirs, on which the balancer relies, counts the local bytes only.
    [sizes] = json.loads(http(f"{broker.console}/api/sizes?name=orders").text)["topics"]
    assert (sizes["tiers"], sizes["partitions"]) == ([written, empty], [written["local_bytes"], 0])
    check_types(broker.console, ["sizes?name=orders", "cluster"], tmp_path)

    ours("topics", "create", "plain", "-b", broker.address)
    assert list(described(broker, "plain")[0]) == [it for it in described(broker, "orders")[0] if it != "tiers"]
    assert ours("topics", "describe", "plain", "-b", broker.address).out.decode().splitlines()[-2].endswith("IN SYNC")
    assert "tiers" not in http(f"{broker.console}/api/sizes?name=plain").text


def test_an_outage_shows_everywhere_and_clears_by_itself(broker, tmp_path):
    code, node = status(broker)
    assert (code, node["causes"], node["tiered_storage"]["outage"]) == (0, [], None)

    (tmp_path / "bucket").rename(tmp_path / "away")
    write(broker, 2)
    wait_for(lambda: status(broker)[1]["causes"] == ["bucket_failing"], seconds=60)
    wait_for(lambda: status(broker)[1]["tiered_storage"]["pending_upload_bytes"] > 2 * RECORD_BYTES)
    wait_for(lambda: write(broker, 10) or status(broker)[1]["tiered_storage"]["disk_full_in_ms"], seconds=120, every=1)

    # The outage keeps its start across the leader's retries.
    wait_for(lambda: status(broker)[1]["tiered_storage"]["outage"]["duration_ms"] > 3000)
    text = ours("cluster", "status", "-b", broker.address, code=1).out.decode()
    for shown in (text, http(f"{broker.console}/api/overview").text):
        assert "has had tiering failures for " in shown and " MB waiting for upload; " in shown and "its disk" in shown
        assert str(tmp_path / "bucket") in shown.split("Cause: ")[1]
    metrics = broker.scrape()
    assert series(metrics, "ringlog_remote_failing_seconds")[0] > 3
    assert series(metrics, "ringlog_remote_disk_left_seconds")[0] > 0
    assert http(f"{broker.metrics}/readyz").status == 200

    (tmp_path / "away").rename(tmp_path / "bucket")
    wait_for(lambda: status(broker)[0] == 0, seconds=60)
    wait_for(lambda: status(broker)[1]["tiered_storage"]["pending_upload_bytes"] == 0, seconds=60)
    assert series(broker.scrape(), "ringlog_remote_failing_seconds") == [0]
    assert "bucket" not in json.dumps(json.loads(http(f"{broker.console}/api/overview").text)["problems"])


def test_a_node_without_a_bucket_reports_its_tiered_topic(tmp_path):
    with Watched() as broker:
        assert "tiered_storage" not in status(broker)[1] and "ringlog_remote_" not in broker.scrape()

    data = tmp_path / "data"
    with Watched({"remote.log.storage.url": f"file://{tmp_path}/bucket"}, data=data) as broker:
        ours("topics", "create", "orders", *(f"--config={it}" for it in TIERED), "-b", broker.address)
    with Watched(data=data) as broker:
        wait_for(lambda: status(broker)[0] == 1)
        assert "no remote.log.storage.url" in status(broker)[1]["tiered_storage"]["outage"]["cause"]
        assert series(broker.scrape(), "ringlog_remote_failing_seconds")[0] > 0


def test_the_alerts_need_a_lasting_outage(tmp_path):
    #: By instance: the seconds of the outage in each minute, and the seconds until the disk is full.
    nodes = {"healthy": ("0x20", "600x20"), "brief": ("0x17 60 120 180", "600x20"), "roomy": ("0+60x20", "90000x20"),
             "idle": ("0+60x20", "Inf " * 21), "filling": ("0+60x20", "3600x20")}
    inputs = [{"series": f'ringlog_remote_{name}_seconds{{instance="{node}"}}', "values": values.strip()}
              for node, both in nodes.items() for name, values in zip(("failing", "disk_left"), both, strict=True)]
    expected = {"RinglogBucketFailing": ["roomy", "idle", "filling"], "RinglogDiskFillsWithoutBucket": ["filling"]}
    queries = [{"expr": f'count by (instance) (ALERTS{{alertname="{alert}", alertstate="firing"}})', "eval_time": "20m",
                "exp_samples": [{"labels": f'{{instance="{node}"}}', "value": 1} for node in firing]} for alert, firing in expected.items()]
    rules, file = servers.ROOT / "packaging" / "monitoring" / "alerts.yml", tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(rules)], "tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": queries}]}))
    subprocess.run([needs.installed("prometheus/usr/bin") / "promtool", "test", "rules", file], check=True)
