"""Single calls that set up or inspect topics and offsets through a client library. `client` is the settings of a librdkafka client.

Each call keeps its AdminClient in a variable: one that is collected abandons its requests.
"""
import time
from collections.abc import Callable

import kafka
import kafka.admin
import servers
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource


def make_topic(broker: servers.Broker, name: str, partitions: int, configs: dict | None = None) -> None:
    with kafka.KafkaAdminClient(bootstrap_servers=broker.address) as admin:
        admin.create_topics([kafka.admin.NewTopic(name, partitions, 1, topic_configs=configs or {})])
    if isinstance(broker, servers.Kafka):
        wait_until_served(broker.address, name, partitions)


def wait_until_served(address: str, topic: str, partitions: int) -> None:
    """Kafka answers when its controller has the topic. Its broker hears of it later, after all that was changed before."""
    with kafka.KafkaConsumer(bootstrap_servers=address, request_timeout_ms=60_000, allow_auto_create_topics=False) as consumer:
        consumer.end_offsets([kafka.TopicPartition(topic, partition) for partition in range(partitions)])


def set_configs(client: dict, kind: str, name: str, values: dict[str, str | None]) -> None:
    """Sets configs of a "topic" or a "broker". None deletes one."""
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET)
               for key, value in values.items()]
    admin, resource = AdminClient(client), ConfigResource(kind, name, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result(60)


def describe_configs(client: dict, kind: str, name: str) -> dict[str, str | None]:
    admin, resource = AdminClient(client), ConfigResource(kind, name)
    return {key: entry.value for key, entry in admin.describe_configs([resource])[resource].result(60).items()}


def delete_topic(client: dict, topic: str) -> None:
    admin = AdminClient(client)
    admin.delete_topics([topic])[topic].result(60)


def delete_records(client: dict, topic: str, partition: int, offset: int, seconds: float | None = 30, **options: float) -> int:
    """Returns the new log start offset."""
    admin = AdminClient(client)
    [deleted] = admin.delete_records([TopicPartition(topic, partition, offset)], **options).values()
    return deleted.result(seconds).low_watermark


def retrying[T](call: Callable[[], T], codes: list[int], seconds: float, every: float) -> T:
    """Repeats a call of librdkafka while it fails with one of these error codes."""
    end = time.monotonic() + seconds
    while True:
        try:
            return call()
        except KafkaException as error:
            if error.args[0].code() not in codes or time.monotonic() > end:
                raise
            time.sleep(every)


def commit_offsets(consumer: Consumer, offsets: list[TopicPartition]) -> None:
    """With a consumer of confluent-kafka, which gives up after two tries: a fresh Kafka takes longer to load its coordinator."""
    loading = [KafkaError.COORDINATOR_LOAD_IN_PROGRESS, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.NOT_COORDINATOR]
    retrying(lambda: consumer.commit(offsets=offsets, asynchronous=False), loading, seconds=60, every=0.3)


def commit_for_group(client: dict, group: str, offsets: list[TopicPartition], retries: bool = True) -> None:
    """Commits without joining the group."""
    with Consumer({**client, "group.id": group, "enable.auto.commit": False}) as consumer:
        if retries:
            commit_offsets(consumer, offsets)
        else:
            consumer.commit(offsets=offsets, asynchronous=False)


def committed_offset(client: dict, group: str, topic: str, seconds: float = 60) -> int:
    """The group's offset in partition 0."""
    with Consumer({**client, "group.id": group}) as consumer:
        return consumer.committed([TopicPartition(topic, 0)], timeout=seconds)[0].offset
