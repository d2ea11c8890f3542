"""What shows the saving of `replication.path=bucket`: the estimate, the status and the metrics, as docs/zones.md uses them."""
import json
import re
import shlex

import pytest
import servers
from clusters import Cluster, Load, Node
from ours import ours, wait_for
from test_manual import Page, commands_of, properties

pytestmark = pytest.mark.ours

ZONES = "zones.md"


def zoned_cluster(folder):
    settings = {"remote.log.storage.url": f"file://{folder}/bucket", "replication.bucket.min.bytes.per.second": 0}
    return Cluster([Node(folder, node_id) for node_id in (1, 2, 3)], settings)


def write(cluster, **settings):
    assert not cluster.write("orders", [b"x" * 2000] * 20, **settings)


@pytest.mark.parametrize(("option", "message"), [
    (["--sample", "0"], "1s or more"),
    (["--sample", "soon"], "a number with a unit"),
    (["--gb-price", "-1"], "without a currency"),
    (["--put-price", "$1"], "without a currency"),
    (["--get-price", "NaN"], "without a currency"),
])
def test_bad_options_are_refused(tmp_path, option, message):
    assert message in ours("zones", "-b", Node(tmp_path, 1).address, *option, code=2).err


def test_one_zone_saves_nothing(tmp_path):
    with Cluster([Node(tmp_path, 1)]) as cluster:
        cluster.start()
        assert b"all brokers are in one zone" in ours("zones", "--sample", "1", "-b", cluster[1].address).out


@pytest.mark.full
def test_the_manual(tmp_path):
    page = Page(ZONES, {section for _, section, _ in commands_of(ZONES)})
    with zoned_cluster(tmp_path) as cluster:
        cluster.start()
        cluster.create("orders", 3)

        def run(line, *options):
            return ours(*shlex.split(line)[1:], *options, "-b", cluster[1].address).out.decode()

        estimate = page.take("ringlog zones")
        assert "no topic had traffic" in run(estimate, "--sample", "1")
        with Load(cluster, "orders"):
            assert "These are estimates" in run(estimate)
            cost = json.loads(run(estimate, "--sample", "2", "--put-price", "0", "--get-price", "0", "-o", "json"))["monthly_cost"]
        assert cost["direct"] > cost["bucket"] > cost["zoned"] == 0
        assert "zones" not in cluster[1].status()

        run(page.take("replication.path=bucket"))
        status, tuning = page.take("status"), properties(page.take("batch.size"))

        def orders():
            write(cluster, **{key: tuning[key] for key in ("batch.size", "linger.ms")})
            return next((it for it in cluster[1].status().get("zones", {}).get("topics", []) if it["topic"] == "orders"), {})

        wait_for(lambda: orders().get("gets"))
        assert re.search(r"^orders +bucket ", run(status), re.MULTILINE)
        assert not page.unused

        metrics = "".join(node.get("/metrics").text for node in cluster.nodes)
        board = (servers.ROOT / "packaging/monitoring/ringlog-brokers.json").read_text()
        names = set(re.findall(r"ringlog_zone_\w+_total", board))
        assert len(names) == 5 and all(f'{name}{{topic="orders"}}' in metrics for name in names)


@pytest.mark.full
def test_a_fallback_is_shown_with_its_cause(tmp_path):
    with zoned_cluster(tmp_path) as cluster:
        cluster.start()
        cluster.create("orders", 1, config={"replication.path": "bucket"})
        wait_for(lambda: write(cluster) or list((tmp_path / "bucket").glob("*/relay")))

        # A file in place of the directory fails the relay's uploads, and nothing else.
        [relay] = (tmp_path / "bucket").glob("*/relay")
        relay.rename(tmp_path / "moved")
        relay.touch()
        wait_for(lambda: write(cluster) or any("has fallen back" in it for it in cluster[1].status()["zones"]["warnings"]))

        assert b"warning: node" in ours("cluster", "status", "-b", cluster[1].address).out
        metrics = "".join(node.get("/metrics").text for node in cluster.nodes)
        assert any(float(it) > 0 for it in re.findall(r"^ringlog_zone_fallback_seconds (\S+)", metrics, re.MULTILINE))
