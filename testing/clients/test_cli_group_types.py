"""The tools for share and streams groups. Kafka 4.3.1's own must print the same on the same broker; exit codes are stated per case."""
import json
import subprocess

import pytest
import servers
import tiers
from clusters import Cluster, Node
from group_members import SETTINGS, fill, share_consumer, share_group, share_member, streams_member, take
from ours import command, described, ours, wait_for
from transactors import begin, initialized
from watched import Watched, commit, produce, series

SHARE, STREAMS, CONSUMER = "kafka-share-groups", "kafka-streams-groups", "kafka-console-share-consumer"
VIEWS = [f"{view} {verbose}" for view in ("--offsets", "--members", "--state") for verbose in ("", "--verbose")]


@pytest.fixture(scope="module", params=tiers.cases(["ringlog", "kafka"], quick=["ringlog"]))
def target(request):
    with servers.start_from_file(request.param, SETTINGS) as server:
        yield server


def both(target, tool, line, code=0, prepare=lambda: None):
    """Runs Kafka's tool and then ours, each after `prepare`. Returns the output."""
    args = [*line.split(), "--bootstrap-server", target.address]
    prepare()
    theirs = servers.hosted(tool, *args)
    prepare()
    assert ours(tool, *args, code=code).out.decode() == theirs.out, (line, theirs.err)
    return theirs.out


def progress(target, group):
    """Offset and lag in the group's first partition."""
    row = min(described(target, group)["offsets"], key=lambda it: (it["topic"], it["partition"]))
    return row["offset"], row["lag"]


def test_active_groups_are_listed_described_and_left_unchanged(target):
    topic = "a-topic-with-a-long-name"
    fill(target, topic, 5, partitions=3)
    commit(target.address, "simple", topic, {0: 1})
    share_group(target, "workers-with-a-very-long-name", topic)
    share_group(target, "workers", topic)

    with share_member(target, "workers", topic), streams_member(target, "app", topic):
        wait_for(lambda: progress(target, "workers")[1] == 0)
        for options in ["", "--share", "--streams", "--consumer", "--group-type Classic", "--protocol share", "--group-type share --protocol x"]:
            both(target, "kafka-groups", f"--list {options}")
        assert "workers" not in both(target, "kafka-consumer-groups", "--list")

        for tool, group, option in [(SHARE, "workers", "--topic"), (STREAMS, "app", "--input-topic")]:
            for line in ["--list", "--list --state", "--list --state stable", *(f"--describe --all-groups {view}" for view in VIEWS)]:
                assert group in both(target, tool, line)
            both(target, tool, "--describe --group missing", code=5)
            both(target, tool, "--describe --group simple", code=5)
            both(target, tool, "--delete --group simple --group missing", code=5)
            both(target, "kafka-consumer-groups", f"--describe --group {group}", code=5)
            for change in ["--delete", f"--delete-offsets {option} {topic}", f"--reset-offsets {option} {topic} --to-earliest --execute"]:
                both(target, tool, f"--group {group} {change}", code=1)


def test_an_empty_share_group_is_reset_and_deleted(target):
    fill(target, "jobs", 5, partitions=3)
    reset = "--group idle --reset-offsets"
    both(target, SHARE, f"{reset} --topic jobs --to-latest --execute", prepare=lambda: share_group(target, "idle", "jobs"))
    both(target, SHARE, f"{reset} --all-topics --to-earliest --dry-run")
    both(target, SHARE, f"{reset} --topic jobs:0,2 --to-datetime 2020-01-01T00:00:00.000 --dry-run")
    both(target, SHARE, f"{reset} --topic jobs:9 --to-earliest --execute", code=5)
    assert progress(target, "idle") == (5, 0)

    commit(target.address, "not-shared", "jobs", {0: 1})
    both(target, SHARE, "--group not-shared --reset-offsets --topic jobs --to-latest --execute", code=5)
    both(target, SHARE, "--group missing --delete-offsets --topic jobs", code=5)
    both(target, SHARE, "--group idle --delete-offsets --topic jobs --topic missing", code=5, prepare=lambda: share_group(target, "idle", "jobs"))
    assert "no offset information" in both(target, SHARE, "--group idle --describe")

    for others, code in [("", 0), ("--group missing", 5)]:
        both(target, SHARE, f"--delete --group idle {others}", code=code, prepare=lambda: share_group(target, "idle", "jobs"))
        assert described(target, "idle") is None


@pytest.mark.full
def test_an_empty_streams_group_is_reset_and_deleted_with_its_internal_topics(target, tmp_path):
    def run_application():
        target.await_metadata()
        with streams_member(target, "words", "lines"):
            pass

    def internal_topics():
        target.await_metadata()
        return ours("kafka-topics", "--list", "--topic", "words-.*", "--bootstrap-server", target.address).out.decode().split()

    fill(target, "lines", 5, partitions=2)
    run_application()
    for view in VIEWS:
        both(target, STREAMS, f"--describe --group words {view}")

    reset = "--group words --reset-offsets"
    for scenario in ["--to-earliest", "--to-latest", "--to-current", "--to-offset 99", "--shift-by -1", "--by-duration PT1H"]:
        both(target, STREAMS, f"{reset} --all-input-topics {scenario} --dry-run")
    (tmp_path / "plan").write_text(both(target, STREAMS, f"{reset} --input-topic lines:0 --to-offset 4 --dry-run --export"))
    both(target, STREAMS, f"{reset} --from-file {tmp_path}/plan --execute", prepare=run_application)
    assert progress(target, "words") == (4, 1)

    # Partition 1 has no committed offset.
    refused = f"{reset} --input-topic lines --to-earliest --execute"
    both(target, STREAMS, refused, code=5)
    ours(STREAMS, *refused.split(), "--delete-all-internal-topics", "--bootstrap-server", target.address, code=5)
    assert len(internal_topics()) == 2

    both(target, STREAMS, "--group missing --delete-offsets --all-input-topics", code=5)
    both(target, STREAMS, "--group words --delete-offsets --all-input-topics", prepare=run_application)
    rewind = f"{reset} --all-input-topics --to-earliest --execute"
    both(target, STREAMS, f"{rewind} --delete-internal-topic missing", code=5)
    for line, left in [(f"{rewind} --delete-internal-topic words-counts-changelog", 1), (f"{rewind} --delete-all-internal-topics", 0),
                       ("--group words --delete", 2), ("--group words --delete --delete-all-internal-topics", 0)]:
        both(target, STREAMS, line, prepare=run_application)
        assert len(internal_topics()) == left


def test_own_commands_handle_both_types(target):
    def groups(*args, code=0):
        return ours("groups", *args, "-b", target.address, code=code)

    fill(target, "events", 5)
    share_group(target, "own-share", "events")
    take(target, "own-share", "events", 2)
    with streams_member(target, "own-streams", "events"):
        assert described(target, "own-streams")["offsets"][0]["member"] == "member-1"
        assert "has 1 member" in groups("reset", "own-streams", "--to", 0, code=1).err

    status = groups("status")
    assert b"group own-streams: " in status.out and "share group" in status.err
    types = {it["group"]: it["type"] for it in json.loads(groups("list", "-o", "json").out)["groups"]}
    groups("delete-offsets", "own-share", "-t", "events:0", code=2)
    for group, kind in [("own-share", "Share"), ("own-streams", "Streams")]:
        assert types[group] == described(target, group)["type"] == kind and progress(target, group)[1] == 3
        groups("reset", group, "--to", 3, "--execute")
        groups("reset", group, "--to", "+1", "--execute")
        assert progress(target, group) == (4, 1)
        groups("delete-offsets", group, "-t", "events")
        assert described(target, group)["offsets"] == []
        groups("delete", group)


def test_the_console_consumer_acknowledges_only_what_it_prints(target):
    def deliveries(count, *options, code=0):
        ran = take(target, "printers", "tasks", count, "--formatter-property", "print.delivery=true", *options, code=code)
        return ran.out.decode().replace("Delivery:", "").splitlines()

    fill(target, "tasks", 6)
    share_group(target, "printers", "tasks")
    assert deliveries(1, "--release") == ["1\t0"]
    assert deliveries(1, "--reject") == ["2\t0"]
    assert deliveries(2) == ["1\t1", "1\t2"]

    unprintable = ["--value-deserializer", "LongDeserializer"]
    assert deliveries(1, *unprintable, code=1) == [] and progress(target, "printers")[1] == 3
    assert deliveries(1, *unprintable, "--reject-message-on-error") == [] and progress(target, "printers")[1] == 2

    with open("/dev/full", "w") as full:
        line = command(*share_consumer(target, "printers", "tasks"), "--max-messages", 1)
        assert subprocess.run(line, stdout=full, stderr=subprocess.DEVNULL, timeout=60, check=False).returncode == 1
    assert sorted(line[-1] for line in deliveries(2)) == ["4", "5"]
    assert deliveries(1, "--timeout-ms", "200") == [] and described(target, "printers")["state"] == "Empty"


@pytest.mark.full
def test_the_console_consumer_prints_what_kafkas_does_across_transaction_markers(target):
    fill(target, "ledger", 1)
    producer = initialized({**target.client, "compression.type": "lz4"}, "ledger")
    for n in range(3):
        begin(producer, "ledger", f"{n}" * 200, key="k", headers={"h": "v"}).commit_transaction()
    produce(target.address, "ledger", ["last"])

    columns = ["timestamp", "partition", "offset", "delivery", "epoch", "headers", "key"]
    options = [f"--formatter-property=print.{column}=true" for column in columns] + ["--enable-systest-events"]
    for group in ("theirs", "ours"):
        share_group(target, group, "ledger")
    out, _ = servers.java("console-share-consumer", *share_consumer(target, "theirs", "ledger")[1:], "--max-messages", 5, *options)
    ran = take(target, "ours", "ledger", 5, *options)
    assert ran.out.decode() == out and "Processed a total of 5 messages" in ran.err
    # The last marker may follow the last record.
    assert progress(target, "ours")[1] <= 1


@pytest.mark.full
@pytest.mark.ours
def test_the_console_consumer_follows_leaders_and_its_coordinator(tmp_path):
    with Cluster([Node(tmp_path, node_id) for node_id in (1, 2, 3)], SETTINGS) as cluster:
        cluster.start().create("work", 3)
        share_group(cluster[1], "g", "work")
        victim = cluster[described(cluster[1], "g")["coordinator"]]
        survivor = next(cluster[node_id] for node_id in (1, 2, 3) if cluster[node_id] is not victim)

        with share_member(victim, "g", "work") as member:
            def deliver(name):
                values = [f"{name}-{n}" for n in range(30)]
                produce(survivor.address, "work", [{"value": value, "partition": n % 3} for n, value in enumerate(values)])
                wait_for(lambda: set(values) <= set(member.lines))
                wait_for(lambda: all(it["lag"] == 0 for it in described(survivor, "g")["offsets"]))

            deliver("before")
            victim.kill()
            deliver("after")
            # The kill may have lost the response to an acknowledgement.
            assert member.interrupt() == 0 or "could not be acknowledged" in member.errors[-1]
        wait_for(lambda: described(survivor, "g")["state"] == "Empty")


@pytest.mark.ours
def test_metrics_have_members_and_lag(target, tmp_path):
    fill(target, "metered", 9)
    share_group(target, "metered-share", "metered")
    take(target, "metered-share", "metered", 4)

    (tmp_path / "client").write_text(f"bootstrap.servers={target.address}")
    with Watched({"burrow.clusters": f"other={tmp_path}/client"}) as watcher, streams_member(target, "metered-streams", "metered"):
        def members_and_lag(group):
            text = watcher.scrape("groups")
            return series(text, "ringlog_group_members", group=group) + series(text, "ringlog_group_lag_records", group=group)

        wait_for(lambda: members_and_lag("metered-streams") == [1, 7] and members_and_lag("metered-share") == [0, 5])
        with share_member(target, "metered-share", "metered"):
            wait_for(lambda: members_and_lag("metered-share") == [1, 0])


@pytest.mark.parametrize(("line", "message"), [
    (f"{SHARE} --list --describe", "exactly one of"),
    (f"{SHARE} --reset-offsets --group g --topic t --to-latest", "--dry-run or --execute"),
    (f"{SHARE} --reset-offsets --all-groups --topic t --to-latest --execute", "one --group"),
    (f"{SHARE} --delete --group g --topic t", "--topic is only valid with"),
    (f"{STREAMS} --delete-offsets --group g", "--input-topic or"),
    (f"{STREAMS} --reset-offsets --group g --all-input-topics --to-latest --dry-run --delete-all-internal-topics", "needs --execute"),
    ("kafka-groups --list --share --protocol x", "cannot be used with"),
    (f"{CONSUMER} --topic t --reject --release", "cannot be used with"),
    (f"{CONSUMER} --topic t --group a --command-property group.id=b", "different groups"),
    (f"{CONSUMER} --topic t --command-property max.poll.records=0", "1 or more"),
])
def test_usage_errors(target, line, message):
    assert message in ours(*line.split(), "--bootstrap-server", target.address, code=2).err
