"""A schema id keeps its one meaning through crashes, a region failover and a restore, and every node knows it at once."""
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import shutil
import threading

import pytest
import test_restore
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient
from ours import ours, wait_for
from registries import VALIDATED, Registry, framed, record, with_registries
from test_regions import Region, level

pytestmark = pytest.mark.ours
settings, restore = test_restore.settings, test_restore.restore


@contextlib.contextmanager
def three_nodes(folder):
    with with_registries(Cluster([Node(folder, n) for n in (1, 2, 3)], LONG_TIMEOUTS)) as cluster:
        cluster.start().await_voters()
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with three_nodes(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


def test_concurrent_registrations_agree_on_ids_and_versions(cluster):
    def register(number):
        api = cluster[1 + number % 3].api
        return api.register("same", record("Same")), api.register("versions", json.dumps({"type": "int", "note": number}))

    # The first three also race to create the topic.
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        same, different = zip(*pool.map(register, range(24)), strict=True)
    assert len(set(same)) == 1 and len({*same, *different}) == 25
    for node in cluster.nodes:
        assert (node.api.get("/subjects/same/versions"), node.api.get("/subjects/versions/versions")) == ([1], list(range(1, 25)))
        assert [node.api.schema(it)["note"] for it in different] == list(range(24))
    assert [len(it.replicas) for it in cluster.partitions("_schemas")] == [3]


def test_a_schema_from_one_node_is_valid_on_the_others_at_once(cluster):
    cluster.create("orders", 3, config=VALIDATED)
    producer, errors = Producer(cluster.client | {"retries": 0, "linger.ms": 0}), []

    def produce(schema_id):
        for partition in range(3):
            producer.produce("orders", framed(schema_id), partition=partition, on_delivery=lambda error, _: error and errors.append(error.code()))
        assert producer.flush(60) == 0

    cluster.settled("orders")
    for number in range(15):
        schema_id = cluster[1 + number % 3].api.register("orders-value", json.dumps({"type": "null", "note": number}))
        produce(schema_id)
    assert errors == []
    produce(schema_id + 1)
    assert errors == [KafkaError.INVALID_RECORD] * 3


def test_the_topic_gets_a_replica_on_a_broker_that_is_down(tmp_path):
    with three_nodes(tmp_path) as cluster:
        cluster.stop(3)
        admin = AdminClient({"bootstrap.servers": cluster[1].address})
        wait_for(lambda: 3 not in admin.list_topics(timeout=30).brokers)
        assert cluster[1].api.register("first", record("First")) == 1
        assert sorted(admin.list_topics("_schemas", timeout=30).topics["_schemas"].partitions[0].replicas) == [1, 2, 3]


class Registrar(threading.Thread):
    """Registers new schemas on one node. `acknowledged` has the name and the id of each that got a 200."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node, self.acknowledged, self.refusals, self.ends = node, {}, [], threading.Event()
        self.start()

    def run(self):
        for number in itertools.count():
            if self.ends.wait(0.02):
                return
            name = f"Node{self.node.id}Number{number}"
            with contextlib.suppress(OSError, http.client.HTTPException):
                status, response = self.node.api.try_register(name, record(name))
                if status == 200:
                    self.acknowledged[name] = response["id"]
                elif status < 500:
                    self.refusals.append(response)

    def goes_on(self):
        goal = len(self.acknowledged) + 10
        wait_for(lambda: len(self.acknowledged) >= goal, what=f"registering on node {self.node.id}")


@pytest.mark.full
def test_no_registration_is_lost_and_no_id_reused_while_nodes_are_killed(tmp_path):
    with three_nodes(tmp_path) as cluster:
        registrars = [Registrar(node) for node in cluster.nodes]
        try:
            for victims in ["leader", "follower", "leader", "all", "leader"]:
                for registrar in registrars:
                    registrar.goes_on()
                cluster.await_isr("_schemas", 3)
                leader = cluster.leader("_schemas")
                killed = {"leader": [leader], "follower": [cluster[1 + leader.id % 3]], "all": cluster.nodes}[victims]
                for node in killed:
                    node.kill()
                for registrar in (it for it in registrars if it.node not in killed):
                    registrar.goes_on()
                cluster.start()
            for registrar in registrars:
                registrar.goes_on()
        finally:
            for registrar in registrars:
                registrar.ends.set()
        for registrar in registrars:
            registrar.join()

        acknowledged = {name: schema_id for it in registrars for name, schema_id in it.acknowledged.items()}
        assert [it.refusals for it in registrars] == [[]] * 3
        for node in cluster.nodes:
            stored = node.api.get("/schemas")
            assert acknowledged.items() <= {it["subject"]: it["id"] for it in stored}.items()
            assert len({it["id"] for it in stored}) == len({it["subject"] for it in stored}) == len(stored)
            assert {node.api.schema(schema_id)["name"]: schema_id for schema_id in acknowledged.values()} == acknowledged


@pytest.mark.full
def test_without_a_quorum_known_ids_are_served_and_unknown_ones_are_not_denied(tmp_path):
    with three_nodes(tmp_path) as cluster:
        known = cluster[1].api.register("known", record("Known"))
        survivor = cluster[1 + cluster.leader("_schemas").id % 3]
        assert survivor.api.schema(known)["name"] == "Known"
        for node in cluster.nodes:
            if node is not survivor:
                node.kill()
        assert survivor.api.schema(known)["name"] == "Known"
        assert survivor.api.call("GET", f"/schemas/ids/{known + 1}")[0] >= 500


def assert_skips_lost_id(api, kept, lost):
    """Records with the lost id may have survived, and a new schema would decode them wrongly."""
    wait_for(lambda: api.try_register("new", record("New"))[0] == 200)
    assert api.register("new", record("New")) > lost
    assert api.get("/subjects") == ["kept", "new"] and api.schema(kept)["name"] == "Kept"
    assert api.call("GET", f"/schemas/ids/{lost}")[0] == 404


@pytest.mark.full
def test_a_promoted_region_does_not_reuse_the_ids_that_it_missed(tmp_path):
    with with_registries(Region(tmp_path, "first", 1)) as first, with_registries(Region(tmp_path, "second", 1)) as second:
        first.start(), second.start()
        kept = first[1].api.register("kept", record("Kept"))
        second.region("add", "--from", first.all)
        level(first, second, "_schemas")
        wait_for(lambda: second[1].api.call("GET", f"/schemas/ids/{kept}")[0] == 200)
        status, refusal = second[1].api.try_register("local", record("Local"))
        assert status == 422 and "region" in refusal["message"]

        second.kill()
        lost = first[1].api.register("lost", record("Lost"))
        first.kill()
        second.start().region("promote", "--force")
        assert_skips_lost_id(second[1].api, kept, lost)


@pytest.mark.full
def test_a_restored_cluster_does_not_reuse_the_ids_after_its_backup(tmp_path, settings, restore):
    with Registry(settings, data=tmp_path / "old") as old:
        kept = old.api.register("kept", record("Kept"))
        test_restore.await_backup(restore)
        old.kill()
        shutil.copytree(tmp_path / "bucket", tmp_path / "earlier")
        old.start()
        lost = old.api.register("lost", record("Lost"))
        old.kill()
    shutil.rmtree(tmp_path / "bucket")
    (tmp_path / "earlier").rename(tmp_path / "bucket")

    with Registry(settings, data=tmp_path / "new") as new:
        assert new.api.get("/subjects") == []
        restore("-b", new.address)
        ours("cluster", "recover", "--finish", "-b", new.address)
        assert_skips_lost_id(new.api, kept, lost)


@pytest.mark.full
def test_an_unclean_election_does_not_reuse_the_ids_that_it_loses(tmp_path):
    nodes = [Node(tmp_path, 1, "controller"), Node(tmp_path, 2, "broker"), Node(tmp_path, 3, "broker")]
    with with_registries(Cluster(nodes, LONG_TIMEOUTS | {"min.insync.replicas": 1})) as cluster:
        kept = cluster.start()[2].api.register("kept", record("Kept"))
        cluster.settled("_schemas")
        cluster.stop(3)
        cluster.await_isr("_schemas", 1)
        lost = cluster[2].api.register("lost", record("Lost"))
        cluster[2].kill()
        cluster.start_nodes(3)
        ours("configs", "set", "topic", "_schemas", "unclean.leader.election.enable=true", "-b", cluster[3].address)
        assert_skips_lost_id(cluster[3].api, kept, lost)
