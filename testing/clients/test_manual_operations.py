"""Runs the commands of the manual's pages on operations and migration, in the way that `test_manual.py` describes."""
import json
import re
import shlex
import shutil
import time

import needs
import pytest
import servers
import test_manual
from ours import wait_for
from secured import issue
from test_manual import FOLLOWED, Page, commands_of, follows, properties, rolling_restart, set_up_cluster, with_orders
from workload import Workload

pytestmark = pytest.mark.ours
network = test_manual.network

PRODUCTION, METRICS, TROUBLESHOOTING, COMPATIBILITY, CONFIGURATION, CONTAINERS, MIGRATION, UPGRADE, TIERED, BACKUP = PAGES = (
    "production.md", "metrics.md", "troubleshooting.md", "compatibility.md", "configuration.md", "deployment.md", "migration.md", "upgrade.md",
    "tiered-storage.md", "backup.md")
#: Sections whose examples are not run: the reason.
NOT_FOLLOWED = {
    (PRODUCTION, "Install"): "packaging/debian/check installs the package",
    (COMPATIBILITY, "Iceberg tables"): "needs the sink; applications/test_iceberg.py runs it",
    (CONTAINERS, "Containers and Kubernetes"): "needs a container engine; test_artifacts.py runs the image",
    (CONTAINERS, "Docker Compose"): "needs a container engine; test_containers.py runs the file's containers",
    (CONTAINERS, "Helm"): "needs Kubernetes; test_helm.py runs the chart's pods",
    **{(CONTAINERS, section): "needs Kubernetes; containers_vm runs it on a kubelet" for section in (
        "Install on one node", "Upgrade a release", "Scale up", "Scale down", "Grow one pod to three", "Grow the volumes", "Back up a release",
        "Restore a release")},
    (CONTAINERS, "TLS and SASL"): "needs Kubernetes; test_helm.py runs the chart's pods",
    (MIGRATION, "Move controllers to new machines"): "needs six nodes; test_migrate.py runs it",
    (MIGRATION, "If every `dataDir` is lost"): "a fragment of a broker's configuration",
    (TIERED, "S3, GCS and Azure"): "needs a cloud account",
    (TIERED, "Permissions"): "test_tiered_stores.py runs a node with this policy on MinIO",
}


def text_of(page):
    return (servers.ROOT / "docs" / page).read_text()


def level(host, feature):
    described = host.run("ringlog kafka-features --bootstrap-server localhost:9092 describe")
    found = re.search(rf"Feature: {feature}\s.*FinalizedVersionLevel: (\S+)", described)
    return found and found[1]


def test_every_section_with_commands_is_followed_or_has_a_reason():
    sections = {found[:2] for name in PAGES for found in commands_of(name)}
    assert sections == {it for it in FOLLOWED if it[0] in PAGES} | set(NOT_FOLLOWED)


def test_the_container_commands_name_files_and_an_image_that_exist():
    commands = "\n".join(found[2] for found in commands_of(CONTAINERS))
    paths = re.findall(r"packaging/\S+", commands)
    assert paths and all((servers.ROOT / path).exists() for path in paths)
    [image] = set(re.findall(r"localhost/ringlog:\S+", commands))
    assert image in (servers.ROOT / "packaging/compose.yaml").read_text()


@follows(PRODUCTION, "Durability")
def test_durability(network, page):
    host = with_orders(network)
    host.run("ringlog topics create clicks")
    change, describe = page.take("configs set"), page.take("--all")
    assert re.search(r"durability +fsync", host.run(describe))
    host.run(change)
    assert re.search(r"durability +interval", host.run(describe))


@pytest.mark.full
@follows(PRODUCTION, "Multiple disks (JBOD)", "Journal on a second device")
def test_a_disk_is_retired_and_the_journal_moves(network, page):
    host = with_orders(network)
    first = host.log_dir()

    def restart(settings):
        host.terminate()
        host.configure(host.settings | settings)
        host.serve("ringlog server.properties")

    def move_orders(directory):
        plan = {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1], "log_dirs": [str(directory)]}]}
        (host.home / "plan.json").write_text(json.dumps(plan))
        reassign = "ringlog kafka-reassign-partitions --bootstrap-server localhost:9092 --reassignment-json-file plan.json"
        host.run(f"{reassign} --execute")
        wait_for(lambda: list(host.home.glob("var/lib/*/orders-0")) == [directory / "orders-0"])

    second = first.with_name("ringlog-b")
    restart({"log.dirs": f"{first},{second}"})
    move_orders(second)
    host.run(page.take("cordoned.log.dirs"))
    move_orders(first)
    assert str(second) in host.run(page.take("log-dirs"))
    restart({"log.dirs": first})
    host.run(page.take("unset"))

    host.run(page.take("ringlog.version=2"))
    journal = first.with_name("ringlog-journal")
    journal.mkdir()
    restart(properties(page.take("log.journal.dirs")))
    small_commits = "ringlog kafka-e2e-latency --bootstrap-server localhost:9092 --topic perf --num-records 250 --record-size 100 --producer-acks all"
    wait_for(lambda: host.run(small_commits) and list(journal.glob("*.rjnl")))
    host.await_records("orders", ["book"])


@follows(METRICS, "Monitoring and console", "Consumer lag", "Prometheus and Grafana", "Client metrics", "Logging")
def test_monitoring(network, page):
    needs.program("curl")
    host = with_orders(network)
    host.run("ringlog consume orders --group billing --offset start --exit")
    host.run(page.take("cluster status"))
    host.run(page.take("/readyz") + " --fail")
    scrape = page.take("/metrics")
    named = set(re.findall(r"`((?:ringlog|kafka)_\w+)`", text_of(METRICS))) - {"kafka_exporter", "ringlog_client_metric"}
    named |= set(re.findall(r"(?m)^\| `[A-Z]\w+` \| `(kafka_\w+)`", text_of("../node/design/metrics.md")))
    wait_for(lambda: "ringlog_group_lag_records{" in host.run(scrape), every=0.3)
    assert named - set(re.findall(r"(?m)^# TYPE (\w+)", host.run(scrape))) == set()

    assert "orders" in host.run(page.take("groups describe"))
    assert "OK" in host.run(page.take("--check"))
    assert json.loads(host.run(page.take("/v3/")))["status"]["group"] == "billing"

    node, cluster = (host.run(f"{scrape}?families={it}") for it in re.findall(r'families: \["(.+)"\]', page.take("scrape_configs")))
    assert "kafka_server_" in node and "kafka_consumergroup_" not in node
    assert "kafka_server_" not in cluster and "kafka_consumergroup_" in cluster

    host.run(page.take("client-metrics"))
    assert "30000" in host.run("ringlog configs describe client-metrics lag")
    host.run(page.take("broker-logger"))
    wait_for(lambda: host.run("ringlog consume orders --exit") and any(" DEBUG " in line for line in host.started[-1].errors))


@follows(TROUBLESHOOTING, "Troubleshooting")
def test_the_first_steps_of_troubleshooting(network, page):
    host = with_orders(network)
    assert ":9092" in host.run(page.take("cluster status"))
    assert "orders" in host.run(page.take("topics describe"))


@follows(COMPATIBILITY, "Compatibility", "Feature levels")
def test_api_versions_and_feature_levels(network, page):
    host = with_orders(network)
    assert "Produce(0)" in host.run(page.take("api-versions"))
    assert "metadata.version" in host.run(page.take("describe"))

    rows = re.findall(r"(?m)^\| (`.+?`) \| (\S+) \| (\S+) \|", text_of(COMPATIBILITY))
    levels = {feature: (new, highest) for features, new, highest in rows for feature in re.findall(r"`(.+?)`", features)}
    before = {feature: level(host, feature) for feature in levels}
    host.run(page.take("--release-version"))
    assert levels and levels == {feature: (before[feature], level(host, feature)) for feature in levels}


@follows(CONFIGURATION, "Configuration", "Dynamic configuration", "Multiple listeners")
def test_configuration(network, page):
    needs.program("kcat")
    host = network("broker.example")
    host.configure({"num.partitions": 2})
    host.serve(page.take("--override"))
    host.run("echo book | ringlog produce orders")
    assert len(host.topic("orders")["partitions"]) == 8

    host.run(page.take("configs set"))
    describe = page.take("--all")
    assert re.search(r"log.retention.ms +259200000", host.run(describe))
    host.run(page.take("configs unset"))
    assert not re.search(r"log.retention.ms +259200000", host.run(describe))
    host.run(page.take("--alter"))
    assert "retention.ms=86400000" in host.run(page.take("--describe"))

    host.terminate()
    host.configure(properties(page.take("advertised.listeners")))
    host.serve("ringlog server.properties")
    assert "at broker.example:9092" in host.run("kcat -L -b localhost:9092")
    assert "at host1:19092" in host.run("kcat -L -b localhost:19092")


@follows(CONTAINERS, "Environment variables")
def test_environment_variables(network, page):
    host = network("host1")
    host.serve("env " + page.take("KAFKA_CREATE_TOPICS"))
    host.await_topic("users", configs={"cleanup.policy": "compact"})
    host.run("echo hello | ringlog produce greetings")
    wait_for(lambda: [len(host.topic(name).get("partitions", [])) for name in ("orders", "greetings")] == [3, 6])


@follows(UPGRADE, "Upgrading", "From 0.2 or earlier", "Finalize")
def test_the_steps_of_two_upgrades(network, page):
    """test_upgrade.py changes the binary too."""
    safe_to_stop, status = page.take("safe-to-stop 1").replace("stop 1", "stop NODE_ID"), page.take("cluster status")
    version, enable_groups, finalize = page.take("--version"), page.take("share.version"), page.take("ringlog.version=1")
    first, *_ = hosts = set_up_cluster(network)
    first.run("ringlog kafka-features --bootstrap-server host1:9092 disable --feature share.version --feature streams.version")
    wait_for(lambda: level(first, "share.version") == "0")
    workload = Workload(first)
    workload.change()

    for new_level in "12":
        rolling_restart(hosts, safe_to_stop, status)
        assert first.run(version).split()[1] in first.run(status)
        workload.check()

        first.run(enable_groups)
        first.run(finalize.replace("version=1", f"version={new_level}"))
        levels = {"share": "1", "streams": "1", "ringlog": new_level}
        wait_for(lambda levels=levels: {name: level(first, f"{name}.version") for name in levels} == levels)
        workload.change()


def install_script(host, name, body):
    script = host.home.parent / "bin" / name
    script.write_text(f"#!/bin/sh\n{body}\n")
    script.chmod(0o755)


@pytest.mark.full
@pytest.mark.migration
@follows(MIGRATION, "Replace a single broker", "Roll back to Kafka", "Rolling migration", "Clusters created before Kafka 4.1")
def test_from_kafka_and_back(network, page):
    """On one node, which needs `--accept-pause` and `--join`. test_migrate.py migrates three under load."""
    host = network("host1")
    kafka = shlex.join(servers.java_command("kafka.Kafka", "server.properties"))
    install_script(host, "kafka-server-start.sh", f"{kafka} >> kafka.log 2>&1 & echo $! > kafka.pid")
    install_script(host, "systemctl", 'case "$*" in *kafka) kill $(cat kafka.pid);; *ringlog) ringlog server.properties --join >> ringlog.log 2>&1 & ;; esac')
    host.configure(servers.kafka_properties(9092, 9093, host.home / "kafka-logs"))
    format_line = ["format", "-t", "Ringlog_client_suite_A", "-c", "server.properties", "--release-version", "4.0"]
    host.run(shlex.join(servers.java_command("kafka.tools.StorageTool", *format_line)))
    records = []

    def append(value):
        records.append(value)
        host.await_healthy("ringlog topics list")
        host.run(f"echo {value} | ringlog produce orders")
        host.await_records("orders", records)

    stopping = host.start(kafka)
    append("kafka")
    stopping.process.terminate()
    stopping.wait()
    host.serve(page.take("server.properties"))
    append("ringlog")
    host.terminate()
    host.run(page.take("--dry-run"))
    host.run(page.take("hand-back"))
    host.run("kafka-server-start.sh")
    append("handed-back")

    assert "Nothing blocks" in host.run(page.take("plan"))
    host.run(page.take("check") + " --accept-pause")
    host.run(page.take("step") + " --accept-pause -- --join")
    assert "ringlog" in host.run(page.take("status")).lower()
    append("migrated")

    undo = page.take("undo")
    for fragment in ("min.insync.replicas", "--metadata", "eligible"):
        host.run(page.take(fragment))
    assert level(host, "eligible.leader.replicas.version") == "1"
    host.run(undo + " --accept-pause")
    assert not (host.home / "kafka-logs/.ringlog").exists()
    host.await_records("orders", records)


@pytest.mark.full
@follows(MIGRATION, "Mirroring")
def test_mirroring(network, page):
    """test_mirror.py has Kafka as the source."""
    source, target = with_orders(network), network("new1")
    assert source.run("ringlog consume orders --group billing --offset start --exit") == "book\n"
    source.run("echo lamp | ringlog produce orders")
    target.serve("ringlog --listen 0.0.0.0:9092")
    target.start(page.take("mirror start"))
    target.await_records("orders", ["book", "lamp"])
    assert "Lag: 0 records" in target.run(page.take("mirror status"))
    assert target.poll("echo early | ringlog produce orders").returncode != 0

    target.run(page.take("cutover"))
    target.run("echo desk | ringlog produce orders")
    assert target.run("ringlog consume orders --group billing --exit") == "lamp\ndesk\n"


@follows(MIGRATION, "ZooKeeper mode")
def test_zookeeper_mode(network, page):
    host = network("host1")
    (host.home / "config").mkdir()
    (host.home / "config/zookeeper.properties").write_text(f"dataDir={host.home}/zookeeper\nclientPort=2181\n")
    (host.home / "config/server.properties").write_text(f"broker.id=7\nlog.dirs={host.home}/kafka-logs\nzookeeper.connect=localhost:2181\n")
    for fragment in ("install-links", "zookeeper-server-start", "kafka-server-start"):
        host.run(page.take(fragment))
    shell = page.take("zookeeper-shell")
    wait_for(lambda: "[7]" in host.poll(shell).stdout)


@follows(MIGRATION, "Secure the cluster")
def test_secured_zookeeper_mode(network, page):
    host, block = network("host1"), page.take("ringlog.listener")
    issue(host.home, "node", "/CN=node", "DNS:localhost,DNS:host1")
    (host.home / "zoo.cfg").write_text(f"dataDir=zookeeper\nclientPort=2181\n{block}")
    host.configure({**properties(block.replace("ringlog.", "")), "log.dirs": "data", "zookeeper.connect": "localhost:2181",
                    "listeners": "SSL://localhost:9092", "inter.broker.listener.name": "SSL", "listener.security.protocol.map": "SSL:SSL,ENSEMBLE:SSL"})
    (host.home / "client").write_text("security.protocol=SSL\nssl.keystore.location=node.pem\nssl.truststore.location=ca.pem\n")
    host.start("ringlog zkServer start-foreground ./zoo.cfg").await_ready()
    host.serve("ringlog server.properties")
    host.run("ringlog topics create orders -b localhost:9092 --command-config client")
    wait_for(lambda: "[orders]" in host.poll("ringlog zookeeper-shell localhost:2181 ls /brokers/topics").stdout)


@follows(TIERED, "Tiered storage", "Retention", "If the bucket is unavailable", "Disable tiering")
def test_tiered_storage(network, page):
    host = network("host1")
    prompt = ["log.retention.check.interval.ms=200", "remote.log.manager.task.interval.ms=200"]
    host.serve(" --override ".join([page.take("remote.log.storage.url"), *prompt]))
    host.run(page.take("topics create"))
    host.run(page.take("produce"))
    wait_for(lambda: host.topic("events")["tiers"]["local_start"] == 500_000, seconds=60)
    assert "LOCAL START" in host.run(page.take("topics describe"))
    assert host.run(page.take("consume")) == "1\n2\n3\n"
    host.run(page.take("retention.ms=365d"))

    bucket, away = host.home / "bucket", host.home / "away"
    bucket.rename(away)
    host.run("seq 500000 | ringlog produce events")
    status = page.take("cluster status")
    wait_for(lambda: (done := host.poll(status)).returncode == 1 and "waiting for upload" in done.stdout + done.stderr, seconds=60)
    away.rename(bucket)
    host.await_healthy(status)

    host.run(page.take("copy.disable"))
    assert host.run("ringlog consume events --max 1") == "1\n"
    host.run(page.take("delete.on.disable"))
    wait_for(lambda: json.loads(host.poll("ringlog consume events --max 1 -o json").stdout or "{}").get("offset") == 500_000, seconds=60)


@follows(BACKUP, "Backup and restore", "Restore a topic", "Restore a cluster", "Run a drill")
def test_a_restored_cluster_is_backed_up_and_restored_again(network, page):
    host = network("host1")
    settings = properties(page.take("remote.log.backup.enable").replace("file:///", f"file://{host.home}/"))
    settings["remote.log.backup.interval.ms"] = 400
    status, rehearse, back_up = page.take("cluster status"), page.take("--dry-run"), page.take("ringlog backup")
    restore_topic = page.take("--topic orders")
    listing, restore, describe, finish = page.take("--list"), page.take("restore"), page.take("describe orders"), page.take("--finish")
    release, drill = page.take("--release-claim"), page.take("--drill")
    workload = Workload(host)

    def start_empty(name):
        host.configure(settings | {"log.dirs": f"/var/lib/{name}"})
        host.serve("ringlog server.properties")

    def await_backup():
        """Waits for a restore point that was begun after this call."""
        now = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())

        def is_newer():
            done = host.poll(rehearse)
            point = re.search(r"complete up to (\S{19})", done.stdout + done.stderr)
            return done.returncode == 0 and point and point[1] > now
        wait_for(is_newer, every=0.5)
        assert "restore point" in host.run(status)

    def abandon_a_restore():
        host.terminate()
        start_empty("abandoned")
        [old_id] = re.findall(r"cluster\.id=(\S+)", (host.home / "var/lib/first/meta.properties").read_text())
        host.run(restore)
        host.terminate()
        for cluster_id in re.findall(r"delete backups/(\S+)/ and", host.run(release.replace("OLD_CLUSTER_ID", old_id))):
            shutil.rmtree(host.home / "var/backups/ringlog-bucket/backups" / cluster_id)
        start_empty("first")

    start_empty("first")
    workload.change()
    await_backup()
    abandon_a_restore()
    for cluster in ("second", "third"):
        for _ in range(2):
            workload.change()
            await_backup()
            # The copy from the round before is in the way, also after it has been restored with its cluster.
            if workload.round > 2:
                host.run(restore_topic.replace("orders", "staging"), code=1)
                host.run("ringlog topics delete staging-copy")
            host.run(restore_topic.replace("orders", "staging"))
            workload.check_topic("staging", "staging-copy")
        await_backup()
        assert "staging" in host.run(listing)

        host.terminate()
        start_empty(cluster)
        host.run(restore)
        host.run(describe.replace("orders", "events"))
        host.run(finish)
        workload.check()
        workload.check_topic("staging", "staging-copy")
        host.await_healthy()
    workload.change()

    host.run(back_up)
    (host.home / "scratch.properties").write_text(f"listeners=PLAINTEXT://localhost:19092\nlog.dirs={host.home}/scratch\nmetrics.listener=\nadmin.listener=\n")
    host.serve("ringlog scratch.properties")
    host.run(drill)
    workload.copy(options="-b localhost:19092").check()


@follows(BACKUP, "Go back in time", "Clones and rollbacks")
def test_a_topic_goes_back_in_time_and_a_rolled_back_node_begins_a_new_history(network, page):
    host = network("host1")
    settings = properties(Page(BACKUP, ["Backup and restore"]).unused[0].replace("file:///", f"file://{host.home}/"))
    host.configure(settings | {"remote.log.backup.interval.ms": 400, "log.segment.delete.delay.ms": 200, "log.dirs": "/var/lib/ringlog"})
    go_back, purge, new_history = page.take("--at"), page.take("--purge"), page.take("--new-history")
    host.serve("ringlog server.properties")

    for _ in range(2):
        host.run("ringlog topics create orders && seq 3 | ringlog produce orders")
        wait_for(lambda: host.poll("ringlog restore server.properties --dry-run --topic orders --at -0s").returncode == 0, every=0.5)
        before = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + 2))
        wait_for(lambda before=before: re.search(r"complete up to (\S{19})", host.run("ringlog restore server.properties --list"))[1] >= before, every=0.2)
        host.run("ringlog topics delete orders")
        host.run(go_back.replace("-5m", before))
        assert host.run("ringlog consume orders-before --max 3").split()[:3] == ["1", "2", "3"]
        host.run("ringlog topics delete orders-before")
        host.run(purge)

        host.terminate()
        host.run("cp -a /var/lib/ringlog /var/lib/copy")
        host.serve("ringlog server.properties")
        host.run(purge)
        host.terminate()
        host.run("rm -r /var/lib/ringlog && mv /var/lib/copy /var/lib/ringlog")
        host.serve("ringlog server.properties")
        wait_for(lambda: "--new-history" in host.poll("ringlog cluster status").stdout, every=0.5)
        directory = re.search(r"new history, in (\S+)/", host.run(new_history))[1]
        host.await_healthy()
        for old in (host.home / "var/backups/ringlog-bucket/backups").iterdir():
            if old.name != directory:
                shutil.rmtree(old)
