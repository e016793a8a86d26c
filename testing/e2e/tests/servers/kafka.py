"""librdkafka's mock cluster with three brokers (or `$BROKERS`), and its client as a judge.

Without an argument it runs the cluster. `read BROKER TOPIC` prints each message, `write BROKER TOPIC CODEC` sends
ten keys, and `left BROKER TOPIC GROUP` prints how many messages the group has not committed.
"""

import json
import os
import sys

from confluent_kafka import Consumer, Producer, TopicPartition

if len(sys.argv) == 1:
    cluster = Producer({"test.mock.num.brokers": os.environ.get("BROKERS", "3"), "bootstrap.servers": "none"})
    broker = next(iter(cluster.list_topics(timeout=30).brokers.values()))
    print(f"broker on {broker.host}:{broker.port}", flush=True)
    while True:
        cluster.poll(1)

verb, address, topic, *rest = sys.argv[1:]
if verb == "write":
    producer = Producer(
        {"bootstrap.servers": address, "compression.type": rest[0], "partitioner": "murmur2", "linger.ms": 50}
    )
    for number in range(10):
        producer.produce(topic, rest[0] * 100, f"k{number}" * (number + 1))
    sys.exit(producer.flush(30))

consumer = Consumer(
    {"bootstrap.servers": address, "group.id": (rest or ["judge"])[0], "enable.auto.commit": False, "check.crcs": True}
)
parts = [TopicPartition(topic, it, 0) for it in consumer.list_topics(topic, timeout=30).topics[topic].partitions]
left = sum(consumer.get_watermark_offsets(part, timeout=30)[1] for part in parts)
if verb == "left":
    print(left - sum(max(0, part.offset) for part in consumer.committed(parts, timeout=30)))
    sys.exit()
consumer.assign(parts)
while left:
    message = consumer.poll(0.2)
    if message is not None and not message.error():
        left -= 1
        headers = {name: value.decode() for name, value in message.headers() or []}
        print(json.dumps([(message.key() or b"").decode(), message.partition(), message.value().decode(), headers]))
