"""A Kafka client that shares no code with the publisher. Usage: client.py create|read-and-delete BROKERS TOPIC"""

import json
import sys
from typing import Any

from cloudevents.core.bindings.kafka import KafkaMessage, from_binary_event
from kafka import KafkaAdminClient, KafkaConsumer, TopicPartition
from kafka.consumer.fetcher import ConsumerRecord
from kafka.partitioner import murmur2

PARTITIONS = 12


def describe(record: ConsumerRecord) -> dict[str, Any]:
    headers = dict(record.headers)
    message = {
        "partition": record.partition,
        "value": None if record.value is None else list(record.value),
        "headers": {name: value.decode() for name, value in headers.items()},
    }
    if record.key is not None:
        message["key"] = record.key.decode()
        message["murmur2_partition"] = (murmur2(record.key) & 0x7FFFFFFF) % PARTITIONS
    if "ce_specversion" in headers:
        event = from_binary_event(KafkaMessage(headers, record.key, record.value))
        message["cloudevent"] = {**event.get_attributes(), "data": event.get_data()}
    return message


def read(config: dict[str, Any], topic: str) -> list[dict[str, Any]]:
    consumer = KafkaConsumer(**config, auto_offset_reset="earliest", fetch_max_wait_ms=20)
    partitions = [TopicPartition(topic, partition) for partition in range(PARTITIONS)]
    consumer.assign(partitions)
    count = sum(consumer.end_offsets(partitions).values())
    messages = [describe(next(consumer)) for _ in range(count)]
    consumer.close()
    return messages


def main(action: str, brokers: str, topic: str) -> None:
    config = {"bootstrap_servers": brokers.split(","), "request_timeout_ms": 120_000, "bootstrap_timeout_ms": 120_000}
    admin = KafkaAdminClient(**config)
    if action == "create":
        admin.create_topics({topic: {"num_partitions": PARTITIONS, "replication_factor": -1}})
    else:
        print(json.dumps(read(config, topic), default=str))
        admin.delete_topics([topic])
    admin.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
