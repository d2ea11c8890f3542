"""Tests of transactions and share groups that others have published with their clients, run from the packages as they are."""
import contextlib
import os

import needs
import pytest
import servers
import test_streams
from admin_calls import make_topic
from ours import wait_for
from processes import Background
from test_exactly_once import end_of

SMOKE_JARS = [*test_streams.JARS, *servers.ECOSYSTEM_LIBS.glob("*-test.jar")]
SMOKE_TOPICS = "data echo max min min-suppressed min-raw dif sum sws-raw sws-suppressed cnt avg tagg fk".split()

pytestmark = [pytest.mark.full, pytest.mark.upstream]


@pytest.mark.ours
def test_the_smoke_test_of_streams_while_processes_and_the_broker_are_killed(tmp_path):
    """Its driver writes for 30 s, and knows every right result."""
    with servers.Ringlog(["--override", "group.initial.rebalance.delay.ms=0"]) as broker, contextlib.ExitStack() as stack:
        for topic in SMOKE_TOPICS:
            make_topic(broker, topic, 1)

        def start(command, name):
            settings = {"bootstrap.servers": broker.address, "processing.guarantee": "exactly_once_v2", "state.dir": tmp_path / name,
                        "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000, "replication.factor": 1, "commit.interval.ms": 500}
            file = servers.write_properties(tmp_path / f"{name}.properties", settings)
            java, *words = servers.java_command("org.apache.kafka.streams.tests.StreamsSmokeTest", file, command, classes=SMOKE_JARS)
            options = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
            return stack.enter_context(Background(tmp_path / f"{name}.log").spawn([java, *options, *words]))

        def goes_on():
            before = end_of(broker.address, "echo")
            wait_for(lambda: end_of(broker.address, "echo") > before + 200 or before > 4500, seconds=120, every=0.5)

        first, driver = start("process", "first"), start("run", "driver")
        goes_on()
        broker.kill_and_restart()
        goes_on()
        first.kill()
        start("process", "second")
        status, said = driver.process.wait(300), driver.said()
        assert status == 0 and "ALL-RECORDS-DELIVERED" in said and "\nSUCCESS\n" in said, said[-3000:]
        assert "EOS is disabled" not in said


def test_the_chain_of_transactions_of_franz_go(broker, request, tmp_path):
    env = dict(os.environ, KGO_SEEDS=broker.address, KGO_TEST_RF="1", KGO_TEST_RECORDS=str(40 * request.config.getoption("--transactions")))
    done = servers.run([needs.installed("franz-go/bin") / "kgo.test", "-test.v", "-test.run", "^TestTxnEtl$"], cwd=tmp_path, env=env, timeout=900)
    assert "--- PASS: TestTxnEtl" in done.stdout, (done.stdout + done.stderr)[-3000:]


def test_the_share_groups_of_franz_go(broker, tmp_path):
    names = ["TestShareGroup", "TestShareGroupETL", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin", "TestConsumeRegexShareSkipsInternal"]
    env = dict(os.environ, KGO_SEEDS=broker.address, KGO_TEST_RF="1", KGO_TEST_RECORDS="20000")
    done = servers.run([needs.installed("franz-go/bin") / "kgo.test", "-test.v", "-test.run", f"^({'|'.join(names)})$"], cwd=tmp_path, env=env, timeout=900)
    assert all(f"--- PASS: {name} " in done.stdout for name in names), (done.stdout + done.stderr)[-3000:]
