"""Tiered topics in two regions, each with its own bucket."""
import pytest
import tiered
from buckets import Directory
from ours import wait_for
from test_regions import Region
from tiered import SHORT_INTERVALS, TIERED

pytestmark = [pytest.mark.ours, pytest.mark.full]


@pytest.mark.parametrize(("common", "kept"), [(36, [0, 10, 20]), (30, [0, 10, 20]), (6, [])])
def test_a_failback_keeps_the_extents_below_a_tail_that_is_only_in_the_bucket(tmp_path, common, kept):
    buckets = {name: Directory(tmp_path / f"{name}-bucket") for name in ("first", "second")}
    first, second = (Region(tmp_path, name, 1, **SHORT_INTERVALS, **bucket.settings) for name, bucket in buckets.items())
    with first, second:
        first.start().create("t", 1, 1, config=TIERED)
        tiered.write(first.client, "t", range(common))
        second.start().region("add", "--from", first.all)
        wait_for(lambda: second.partitions("t") and tiered.offset(second[1].address, "t", tiered.LATEST) == common)
        second[1].stop()
        tiered.write(first.client, "t", range(100, 125))
        tiered.await_offload(first[1].address, "t", common + 1)
        first.kill()

        second.start().region("promote", "--force")
        tiered.write(second.client, "t", range(common, common + 25))
        first.start()
        wait_for(lambda: any(it["tail_from"] == common for it in first.status()["partitions"]))
        first.region("add", "--cut-tail")
        wait_for(lambda: not any(it["tail_from"] or it["lag"] for it in first.status()["partitions"]))
        tiered.await_offload(first[1].address, "t", common + 10)

        extents = tiered.extents(buckets["first"], "t")
        assert [base for base in extents if extents.count(base) == 1 and base < 30 and base + 10 <= common] == kept
        first[1].kill()
        first.start()
        assert tiered.read(first.client, "t", common + 25) == list(range(common + 25))
