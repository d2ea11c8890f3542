"""`replication.path=bucket`: what crosses zones, where clients are steered, and what an entry does in its leader's place.

Unless a test says otherwise, node 1 leads and node 2 is the entry. test_zones_faults.py has the failures, and test_zones_features.py
the combinations that need a cluster of their own.
"""
import os
import time

import buckets
import pytest
import raw
import tiered
import zoned
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from ours import ours, wait_for
from tiered import EARLIEST, LATEST
from traffic import STAMP
from zoned import DOWNLOADS, PATH, RELAYED, UPLOADS, Connection, Traffic, batch_of, count, create, crossing_share, fault, in_zone, zone

pytestmark = pytest.mark.ours
SPREAD = ([1, 2, 3], [2, 3, 1], [3, 1, 2])
NOT_LEADER = KafkaError.NOT_LEADER_FOR_PARTITION
#: Large enough to be uploaded.
A, B, C = (letter * 1000 for letter in (b"a", b"b", b"c"))


@pytest.fixture(scope="module")
def bucket(minio):
    with buckets.BucketProxy(minio.new_bucket()) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, bucket):
    with zoned.cluster(tmp_path_factory.mktemp("zones"), bucket, zoned.OVER_TCP) as running:
        yield running


@pytest.fixture
def topic(cluster, topic_name):
    create(cluster, topic_name)
    return topic_name


def leaders(node, topic, client_id):
    with Connection(node.address, topic, client_id) as connection:
        return [leader for leader, _epoch in connection.leaders()]


def values(cluster, topic):
    cluster.settled(topic)
    return [it.value for it in zoned.stored(cluster[3], topic)]


def hold_upload(bucket, connection, records, acks=-1):
    """Sends a batch, and returns while its PUT is delayed. Later ones are not."""
    before = count(bucket, UPLOADS)
    with fault(bucket, "delays_s", {UPLOADS: 2}):
        connection.send_produce(records, acks)
        wait_for(lambda: count(bucket, UPLOADS) > before, every=0.005)


def test_records_go_through_the_bucket_while_the_setting_is_on(cluster, bucket, topic_name):
    create(cluster, topic_name, {})
    uploads, downloads = count(bucket, UPLOADS), count(bucket, DOWNLOADS)
    assert crossing_share(cluster, topic_name) > 2
    assert count(bucket, UPLOADS) == uploads

    zoned.switch(cluster, topic_name, "bucket")
    assert crossing_share(cluster, topic_name) < 0.2
    assert crossing_share(cluster, topic_name, **zone(2)) < 0.2
    assert 0 < count(bucket, DOWNLOADS) - downloads <= 2 * (count(bucket, UPLOADS) - uploads)

    zoned.switch(cluster, topic_name, "direct")
    uploads = count(bucket, UPLOADS)
    assert crossing_share(cluster, topic_name, **zone(2)) > 2
    assert count(bucket, UPLOADS) == uploads
    assert len(set(values(cluster, topic_name))) == 4 * 21


def test_metadata_steers_only_clients_that_name_a_zone_with_a_replica(cluster, topic_name):
    create(cluster, topic_name, replicas=([1, 2], [2, 3], [3, 1]))
    create(cluster, f"{topic_name}-direct", {}, SPREAD)
    steered = ["zone=rack2", "app,diskless_az=rack2,x=1", "ws_az=rack2 x", "warpstream_az=rack2", "automq_type=producer&automq_az=rack2&x=1",
               "zone=rack2|A->B|MirrorSourceConnector-0|replication-consumer", "zone=rack2-StreamThread-1-producer"]
    others = ["", "app", "rack2", "timezone=rack2", "zone=", "zone=rack", "zone=rack22", "zone=elsewhere"]
    for node in cluster.nodes:
        assert {it: leaders(node, topic_name, it) for it in steered} == dict.fromkeys(steered, [2, 2, 3])
        assert {it: leaders(node, topic_name, it) for it in others} == dict.fromkeys(others, [1, 2, 3])
        assert leaders(node, f"{topic_name}-direct", "zone=rack2") == [1, 2, 3]

    # Neither a broker without a replica, nor a client without a zone, makes an entry.
    with in_zone(cluster[3], topic_name) as stranger, Connection(cluster[2].address, topic_name, "app") as plain:
        for connection in (stranger, plain):
            assert (connection.produce(batch_of(A)).error, connection.fetch(0).error, connection.list_offset(LATEST)[0]) == (NOT_LEADER,) * 3


def test_subnets_steer_clients_without_a_token(cluster, topic):
    def set_subnets(operation, value):
        [(*_, code, message)] = raw.incremental(cluster[1].address, [(raw.BROKER, "", [("client.rack.subnets", operation, value)])])
        return code, message

    def await_leader(leader):
        wait_for(lambda: all(leaders(node, topic, "app") == [leader] for node in cluster.nodes))

    code, message = set_subnets(raw.SET, "127.0.0.0/8")
    assert code != 0 and "expected RACK=SUBNET" in message
    assert set_subnets(raw.SET, "rack2=127.1.0.0/16,rack3=127.0.0.0/24")[0] == 0
    try:
        await_leader(3)
        assert leaders(cluster[1], topic, "zone=rack2") == [2]
        with Connection(cluster[3].address, topic, "app") as connection:
            assert connection.produce(batch_of(A))[:2] == (0, 0)
        # Ringlog's own commands show the true leader.
        assert b"Leader: 1" in ours("kafka-topics", "--bootstrap-server", cluster[3].address, "--describe", "--topic", topic).out
    finally:
        set_subnets(raw.DELETE, None)
        await_leader(1)


def test_clients_with_a_zone_exchange_records_only_with_its_broker(cluster, topic_name):
    create(cluster, topic_name, replicas=SPREAD)
    written = [(number % 3, os.urandom(50_000)) for number in range(21)]
    traffic, errors, read = Traffic(cluster, [os.getpid()]), [], []

    producer = Producer(cluster.client | zone(2) | {"enable.idempotence": True})
    for partition, value in written:
        producer.produce(topic_name, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0 and not any(errors)
    with Consumer(cluster.client | zone(3) | {"group.id": topic_name, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50}) as consumer:
        consumer.subscribe([topic_name])
        wait_for(lambda: read.extend(consumer.consume(100, 0.05)) or len(read) >= len(written))
        sizes = traffic.by_node()

    assert sorted((it.partition(), it.value()) for it in read) == sorted(written)
    assert [round(sizes[node_id] / (21 * 50_000), 1) for node_id in (1, 2, 3)] == [0, 1, 1]


def test_an_entry_gives_the_leaders_responses(cluster, topic):
    with in_zone(cluster[2], topic) as entry:
        def produce(value, sequence):
            return entry.produce(batch_of(value, (77, 0, sequence)))[:2]

        assert [produce(value, sequence) for sequence, value in enumerate((A, B, C))] == [(0, 0), (0, 1), (0, 2)]
        assert produce(B, 1) == (0, 1), "a duplicate"
        assert produce(B, 9)[0] == KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER
        assert entry.produce(buckets.flipped(batch_of(A))).error == KafkaError.INVALID_MSG
        assert entry.produce(batch_of(A * 1100)).error == KafkaError.MSG_SIZE_TOO_LARGE

        assert [entry.list_offset(it) for it in (EARLIEST, LATEST, STAMP, STAMP + 1)] == [(0, 0), (0, 3), (0, 0), (0, -1)]
        assert entry.end_of_epoch(0) == (0, 3)
        assert entry.producers() == (0, [(77, 2)])
        assert entry.delete_records(2) == (0, 2)
        assert entry.list_offset(EARLIEST) == (0, 2) and tiered.offset(cluster[1].address, topic, EARLIEST) == 2
        assert [entry.fetch(it).error for it in (0, 99)] == [KafkaError.OFFSET_OUT_OF_RANGE] * 2

    for offset in (0, 99):
        with Consumer(cluster.client | zone(2) | {"group.id": "unused", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20}) as consumer:
            consumer.assign([TopicPartition(topic, 0, offset)])
            message = consumer.poll(60)
            assert (message.offset(), message.value()) == (2, C)


@pytest.mark.parametrize("configs", [{"compression.type": "lz4"}, {"message.timestamp.type": "LogAppendTime"}], ids=["codec", "timestamp"])
def test_a_batch_that_the_broker_changes_still_goes_through_the_bucket(cluster, topic_name, configs):
    create(cluster, topic_name, RELAYED | configs)
    assert crossing_share(cluster, topic_name) < 0.2
    assert crossing_share(cluster, topic_name, **zone(2)) < 0.2
    with in_zone(cluster[2], topic_name) as entry:
        produced = entry.produce(batch_of(A))

    assert values(cluster, topic_name)[42:] == [A]
    last = cluster[3].fetch(topic_name, 0, 42).records
    codec, timestamp = last[22] & 7, zoned.records_in(last)[0].timestamp
    assert (codec, timestamp) == ((3, STAMP) if "compression.type" in configs else (0, produced.log_append_ms))


def test_the_setting_is_refused_for_a_wrong_value_and_an_internal_topic(cluster, topic):
    def refusal(name, value):
        [(*_, code, message)] = raw.incremental(cluster[1].address, [(raw.TOPIC, name, [(PATH, raw.SET, value)])])
        assert code == KafkaError.INVALID_CONFIG
        return message

    assert "direct, bucket" in refusal(topic, "s3")
    raw.ask(cluster[1].address, 10, 0, raw.string("group"))
    wait_for(lambda: cluster[1].knows("__consumer_offsets"))
    assert "__consumer_offsets is internal" in refusal("__consumer_offsets", "bucket")


@pytest.mark.parametrize(("settings", "advice"), [({"remote.log.storage.url": ""}, "Restart [1] with remote.log.storage.url"),
                                                  ({"broker.rack": ""}, "Restart [1] with broker.rack")], ids=["bucket", "rack"])
def test_the_setting_is_refused_where_it_would_have_no_effect(tmp_path, directory_bucket, settings, advice):
    with tiered.cluster(tmp_path, directory_bucket, settings, size=1) as single:
        [(_, code, message)] = raw.create(single[1].address, [("t", 1, 1, [(PATH, "bucket")])])
        assert code == KafkaError.INVALID_CONFIG and advice in message
        assert raw.create(single[1].address, [("t", 1, 1, [(PATH, "direct")])])[0][1] == 0
        [(*_, code, message)] = raw.incremental(single[1].address, [(raw.TOPIC, "t", [(PATH, raw.SET, "bucket")])])
        assert code == KafkaError.INVALID_CONFIG and advice in message


def test_the_setting_and_an_older_feature_level_exclude_each_other(tmp_path, directory_bucket):
    with tiered.cluster(tmp_path, directory_bucket, size=1) as single:
        def set_level(verb, level, code=0):
            done = ours("kafka-features", "--bootstrap-server", single[1].address, verb, "--feature", f"ringlog.version={level}", code=code)
            return done.out.decode() + done.err

        set_level("downgrade", 2)
        [(_, code, message)] = raw.create(single[1].address, [("t", 1, 1, [(PATH, "bucket")])])
        assert code == KafkaError.INVALID_CONFIG and "upgrade --feature ringlog.version=3" in message
        set_level("upgrade", 3)
        create(single, "t", replicas=([1],))
        assert "The topic t has replication.path=bucket" in set_level("downgrade", 2, code=1)


@pytest.mark.full
@pytest.mark.parametrize("node_id", [1, 2], ids=["leader", "entry"])
def test_neither_a_faster_upload_nor_a_small_batch_overtakes_a_batch(cluster, bucket, topic, node_id):
    with in_zone(cluster[node_id], topic) as connection:
        hold_upload(bucket, connection, batch_of(A))
        for value in (B, b"small", C):
            connection.send_produce(batch_of(value))
        assert [connection.produced()[:2] for _ in range(4)] == [(0, offset) for offset in range(4)]
    assert values(cluster, topic) == [A, B, b"small", C]


@pytest.mark.full
def test_a_batch_after_a_switch_does_not_overtake_an_upload(cluster, bucket, topic):
    with Connection(cluster[1].address, topic, "app") as connection:
        hold_upload(bucket, connection, batch_of(A))
        zoned.switch(cluster, topic, "direct")
        connection.send_produce(batch_of(B))
        assert [connection.produced()[:2] for _ in range(2)] == [(0, 0), (0, 1)]
    assert values(cluster, topic) == [A, B]


@pytest.mark.full
def test_a_connection_that_is_older_than_its_route_is_closed(cluster, topic_name):
    create(cluster, topic_name, {})
    with in_zone(cluster[2], topic_name) as old:
        assert old.produce(batch_of(A)).error == NOT_LEADER
        zoned.switch(cluster, topic_name, "bucket")
        old.send_produce(batch_of(B))
        assert old.is_closed()
    cluster[2].says("INFO disconnected: its partition has a new route")
    with in_zone(cluster[2], topic_name) as new:
        assert new.produce(batch_of(A))[:2] == (0, 0)


@pytest.mark.full
@pytest.mark.parametrize("node_id", [1, 2], ids=["leader", "entry"])
@pytest.mark.parametrize(("acks", "expected"), [(-1, [B]), (0, [A, B])], ids=["all", "none"])
def test_a_waiting_batch_ends_with_its_connection_unless_it_needs_no_acknowledgement(cluster, bucket, topic, node_id, acks, expected):
    """Otherwise it could land in its producer's next transaction."""
    with in_zone(cluster[node_id], topic) as first:
        hold_upload(bucket, first, batch_of(A), acks)
    with in_zone(cluster[node_id], topic) as second:
        assert second.produce(batch_of(B)).error == 0
    # On another shard, the second connection does not queue behind the first. This outlasts the upload's timeout.
    time.sleep(4)
    wait_for(lambda: raw.latest_offset(cluster[1].address, topic, 0) >= len(expected))
    assert sorted(values(cluster, topic)) == expected


@pytest.mark.full
@pytest.mark.parametrize("node_id", [1, 2], ids=["leader", "entry"])
@pytest.mark.parametrize("acks", [0, 1])
def test_weaker_acknowledgements_use_the_bucket_too(cluster, bucket, topic, node_id, acks):
    written, traffic = [os.urandom(50_000) for _ in range(20)], Traffic(cluster)
    assert cluster.write(topic, written, **zone(node_id), **{"enable.idempotence": False, "acks": acks, "batch.num.messages": 2}) == []
    wait_for(lambda: raw.latest_offset(cluster[1].address, topic, 0) == 20)
    assert traffic.total() < 200_000
    assert values(cluster, topic) == written


@pytest.mark.full
@pytest.mark.parametrize("node_id", [1, 2], ids=["leader", "entry"])
def test_acks_1_waits_for_the_downloads_of_the_followers(cluster, bucket, topic, node_id):
    with in_zone(cluster[node_id], topic) as connection, fault(bucket, "delays_s", {DOWNLOADS: 1}):
        assert connection.produce(batch_of(A), acks=1).error == 0
        assert raw.latest_offset(cluster[1].address, topic, 0) == 1


@pytest.mark.full
def test_acks_1_waits_for_a_direct_batch_behind_the_download_of_another_topic(cluster, bucket, topic):
    create(cluster, busy := f"{topic}-busy")
    with in_zone(cluster[1], busy) as large, in_zone(cluster[1], topic) as small, fault(bucket, "delays_s", {DOWNLOADS: 1}):
        before = count(bucket, DOWNLOADS)
        large.send_produce(batch_of(A))
        wait_for(lambda: count(bucket, DOWNLOADS) > before, every=0.005)
        assert small.produce(batch_of(b"small"), acks=1).error == 0
        assert raw.latest_offset(cluster[1].address, topic, 0) == 1
        assert large.produced().error == 0


@pytest.mark.full
def test_a_producer_cannot_store_a_reference(cluster, topic):
    forged = bytearray(batch_of(b"x" * 33))
    forged[16] = ord("R")
    for node_id in (1, 2):
        with in_zone(cluster[node_id], topic) as connection:
            connection.send_produce(bytes(forged))
            assert connection.is_closed() or connection.produced().error != 0
    assert values(cluster, topic) == []


@pytest.mark.full
def test_an_entry_serves_no_open_or_aborted_transaction(cluster, topic):
    producer = Producer(cluster.client | zone(3) | {"transactional.id": topic})
    producer.init_transactions(60)
    for value, end in ((A, producer.commit_transaction), (B, producer.abort_transaction), (C, lambda _: None)):
        producer.begin_transaction()
        producer.produce(topic, value)
        assert producer.flush(60) == 0
        end(60)

    with in_zone(cluster[2], topic) as entry:
        wait_for(lambda: entry.fetch(0).high_watermark == 5)
        assert entry.fetch(0).records == [A, B, C]
        assert entry.fetch(0, read_committed=True)[:5] == (0, 5, 4, [2], [A, B])
        assert entry.list_offset(LATEST, read_committed=True) == (0, 4)
    assert cluster.read(topic, **zone(2)) == {0: [A]}
    producer.commit_transaction(60)
    wait_for(lambda: cluster.end(topic, 0, "read_committed") == 6)
    assert cluster.read(topic, **zone(2)) == {0: [A, C]}


@pytest.mark.full
def test_an_entry_serves_old_fetch_versions_from_its_own_log(cluster, topic):
    written = [os.urandom(50_000) for _ in range(20)]
    assert cluster.write(topic, written) == []
    cluster.settled(topic)
    traffic = Traffic(cluster)
    with in_zone(cluster[2], topic) as entry:
        assert entry.fetch(0).records == written
    assert traffic.total() < 100_000


@pytest.mark.full
def test_an_ordinary_topic_does_not_wait_for_the_bucket(cluster, bucket, topic):
    """Its batch is committed while the followers download the other topic's, and while the leader uploads one."""
    create(cluster, f"{topic}-direct", {})
    with Connection(cluster[1].address, topic, "app") as relayed, Connection(cluster[1].address, f"{topic}-direct", "app") as ordinary:
        assert relayed.produce(batch_of(A)).error == ordinary.produce(batch_of(A)).error == 0
        for end, requests in enumerate((UPLOADS, DOWNLOADS), 1):
            before = count(bucket, requests)
            with fault(bucket, "delays_s", {requests: 2.5}):
                relayed.send_produce(batch_of(B))
                wait_for(lambda requests=requests, before=before: count(bucket, requests) > before, every=0.005)
                assert ordinary.produce(batch_of(B)).error == 0
                assert raw.latest_offset(cluster[1].address, topic, 0) == end
                assert relayed.produced().error == 0


@pytest.mark.full
def test_nothing_is_uploaded_without_records_or_below_the_minimum_rate(cluster, bucket, topic):
    key, before = "replication.bucket.min.bytes.per.second", count(bucket, UPLOADS)
    time.sleep(1)
    assert raw.incremental(cluster[1].address, [(raw.BROKER, "", [(key, raw.SET, str(10 << 20))])])[0][2] == 0
    try:
        wait_for(lambda: all(raw.describe(it.address, [(raw.BROKER, str(it.id), [key])])[0][4][key]["value"] != "0" for it in cluster.nodes))
        assert cluster.write(topic, [A]) == cluster.write(topic, [B], **zone(2)) == []
        assert count(bucket, UPLOADS) == before
    finally:
        raw.incremental(cluster[1].address, [(raw.BROKER, "", [(key, raw.DELETE, None)])])
    assert values(cluster, topic) == [A, B]
