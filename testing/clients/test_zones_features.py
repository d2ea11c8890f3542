"""`replication.path=bucket` with ACLs, quotas, schema validation, tiered storage, the backup, several shards and QUIC."""
import contextlib
import os
import struct
import time

import pytest
import registries
import restores
import secured
import servers
import tiered
import zoned
from clusters import LONG_TIMEOUTS, Cluster, Node, over_quic
from confluent_kafka import KafkaError
from ours import command, ours, wait_for
from zoned import DOWNLOADS, RELAYED, UPLOADS, Connection, Load, batch_of, count, create, crossing_share, fault, in_zone, zone

pytestmark = [pytest.mark.ours, pytest.mark.full]
SPREAD = ([1, 2, 3], [2, 3, 1], [3, 1, 2])
A = b"a" * 1000
DENIED = KafkaError.TOPIC_AUTHORIZATION_FAILED


@pytest.fixture
def guarded(tmp_path, faulty_bucket):
    """The nodes use the listener NODES, where `alice` can authenticate too. On the other listener, everyone is a super user."""
    users = f'username="node" password="{secured.PASSWORD}" user_node="{secured.PASSWORD}" user_alice="{secured.PASSWORD}"'
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NODES:SASL_PLAINTEXT", "inter.broker.listener.name": "NODES",
        "sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.nodes.plain.sasl.jaas.config": secured.jaas("PLAIN", users),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:node;User:ANONYMOUS",
    }
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS | zoned.SETTINGS | zoned.OVER_TCP | faulty_bucket.settings | settings) as cluster:
        for node in cluster.nodes:
            node.with_sasl = f"127.0.0.1:{servers.free_port()}"
            node.configure(cluster.settings | {"listeners": f"PLAINTEXT://{node.address},CONTROLLER://{node.controller},NODES://{node.with_sasl}"})
        create(cluster.start(), "t")
        yield cluster


@contextlib.contextmanager
def session(node, user):
    with Connection(node.with_sasl, "t", zone(node.id)["client.id"]) as connection:
        connection.authenticate(user, secured.PASSWORD)
        yield connection


def test_an_entry_enforces_acls_and_quotas(guarded, faulty_bucket):
    with session(guarded[2], "alice") as alice:
        codes = [alice.produce(batch_of(A)).error, alice.fetch(0).error, alice.fetch(99).error, alice.list_offset(tiered.LATEST)[0],
                 alice.end_of_epoch(0)[0], alice.delete_records(0)[0], alice.producers()[0]]
        assert codes == [DENIED] * 7 and count(faulty_bucket, UPLOADS) == 0

        ours("acls", "allow", "alice", "read,write", "--topic", "t", "-b", guarded[2].address)
        wait_for(lambda: alice.fetch(0).error == 0)
        assert alice.produce(batch_of(A)) == (0, 0, -1, 0) and count(faulty_bucket, UPLOADS) == 1
        assert alice.delete_records(1)[0] == DENIED

        ours("kafka-configs", "--bootstrap-server", guarded[2].address, "--alter", "--user", "alice",
             "--add-config", "producer_byte_rate=1000,consumer_byte_rate=1000")
        wait_for(lambda: alice.produce(batch_of(A * 4)).throttle_ms > 0)
    with session(guarded[2], "alice") as alice:
        wait_for(lambda: alice.fetch(0).throttle_ms > 0)


def test_only_a_node_on_the_inter_broker_listener_may_forward(guarded):
    def is_served(connection):
        # An Envelope with a forwarded message that has no parts.
        message = b"\xff\xfe\1" + struct.pack(">biq?i", 0, 2, 0, False, 0)
        connection.send(58, 0, bytes([len(message) + 1]) + message + b"\0\1\0", flexible=True)
        return not connection.is_closed()

    with session(guarded[1], "node") as node, session(guarded[1], "alice") as alice, in_zone(guarded[1], "t") as super_user:
        assert [is_served(it) for it in (node, alice, super_user)] == [True, False, False]


def test_the_leader_validates_the_schemas_of_forwarded_batches(tmp_path, faulty_bucket):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS | zoned.SETTINGS | faulty_bucket.settings) as cluster:
        create(registries.with_registries(cluster).start(), "t", RELAYED | registries.VALIDATED)
        schema_id = cluster[1].api.register("t-value", registries.record("Empty"))
        with in_zone(cluster[2], "t") as entry:
            assert entry.produce(batch_of(registries.framed(schema_id, A)))[:2] == (0, 0)
            for value in (A, registries.framed(schema_id + 1, A)):
                before = count(faulty_bucket, DOWNLOADS)
                assert entry.produce(batch_of(value)).error == KafkaError.INVALID_RECORD
                assert count(faulty_bucket, DOWNLOADS) == before + 1
        assert cluster.read("t") == {0: [registries.framed(schema_id, A)]}


def test_a_topic_is_relayed_tiered_and_backed_up_in_one_bucket(tmp_path, faulty_bucket):
    settings = restores.backup_settings(faulty_bucket) | zoned.SETTINGS | zoned.OVER_TCP
    restore = restores.Restore(tmp_path, settings)
    with restores.nodes(tmp_path, settings, size=3) as cluster:
        create(cluster, "t", RELAYED | tiered.TIERED)
        create(cluster, "probe")
        # Slow uploads of tiered storage and the backup do not hold up the relay's.
        with fault(faulty_bucket, "delays_s", {r"^PUT (?!.*/relay/)": 8}):
            tiered.write(cluster.client | zone(2), "t", range(25))
            wait_for(lambda: count(faulty_bucket, r"^PUT .*\.extent"))
            assert crossing_share(cluster, "probe") < 0.2
        wait_for(lambda: all(tiered.segments(node.data, "t") == [20] for node in cluster.nodes), what="the offload on every replica")
        assert tiered.read(cluster.client | zone(2), "t", 25) == list(range(25))
        restores.await_backup(restore)

    with restores.nodes(tmp_path, settings, size=3) as restored:
        restore("-b", restored.address)
        tiered.write(restored.client | zone(3), "t", range(25, 27))
        assert tiered.read(restored.client | zone(2), "t", 27) == list(range(27))
        restored.await_isr("probe", 3)
        assert crossing_share(restored, "probe", **zone(3)) < 0.2


class TwoShards(Node):
    def line(self):
        return command("start", self.file, "--shards", 2)


def test_the_shards_of_a_node_share_its_objects(tmp_path, faulty_bucket):
    window = {"replication.bucket.window.ms": 500}
    with Cluster([TwoShards(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS | zoned.SETTINGS | faulty_bucket.settings | window) as cluster:
        cluster.start()
        # Connections are spread over the shards, as partitions are.
        with contextlib.ExitStack() as stack:
            for number in range(4):
                create(cluster, f"t{number}", replicas=SPREAD * 2)
            loads = [stack.enter_context(Load(cluster, f"t{number}", **zone(2))) for number in range(4)]
            began, before = time.monotonic(), count(faulty_bucket, UPLOADS)
            for load in loads * 2:
                load.goes_on()
            assert 0 < count(faulty_bucket, UPLOADS) - before <= (time.monotonic() - began) / 0.5 + 2
        assert count(faulty_bucket, DOWNLOADS) <= 2 * count(faulty_bucket, UPLOADS)


def test_entries_and_references_work_over_quic(tmp_path, faulty_bucket):
    with zoned.cluster(tmp_path, faulty_bucket, over_quic(tmp_path)) as cluster:
        create(cluster, "probe")
        with in_zone(cluster[2], "probe") as entry:
            assert entry.produce(batch_of(os.urandom(500_000)))[:2] == (0, 0)
            assert entry.list_offset(tiered.LATEST) == (0, 1)
        assert (count(faulty_bucket, UPLOADS), count(faulty_bucket, DOWNLOADS)) == (1, 2)

        create(cluster, "t", replicas=SPREAD)
        with Load(cluster, "t", **zone(2)) as load:
            cluster[1].kill()
            load.goes_on()
            cluster[1].start().ready()
            cluster.await_isr("t", 3)
            load.goes_on()
