"""Generated tests of brokers.

Each publishing step runs once, and sends a number of its own. Consumers pass each message on to a referee, who also
tells producers when to begin and consumers when to end. The broker's log, or a copy in a queue, says what it took.
"""

import base64
import collections
import re
import threading
from abc import abstractmethod
from random import Random
from typing import Generic, TypeVar

from ..daemons import Server
from ..recording import Request
from ..reports import Json, Report, workflow
from .case import Case
from .outage import Outage, Service
from .programs import Kafka, Mosquitto, Nats, RabbitMq
from .proxy import Proxy, State

Broker = TypeVar("Broker", bound=Server)

# Mosquitto logs only the size of a message, so that has its number too.
BYTES_PER_NUMBER = 500


class Referee(Service):
    def __init__(self, producers: int, consumers: int, outage: Outage | None) -> None:
        self.producers = producers
        self.consumers = consumers
        self.outage = outage
        self.lock = threading.Lock()
        self.got: dict[str, list[int]] = collections.defaultdict(list)
        self.idle: collections.Counter[str] = collections.Counter()
        self.ready = threading.Event()
        super().__init__()

    def decide(self, request: Request) -> bool:
        word, who = request.target.removeprefix("/").split("/")
        message = request.body
        if word == "ready":
            return self.ready.wait(100)
        if self.outage and self.outage.has_begun:
            self.outage.is_over.wait(1)
        with self.lock:
            if word == "done":
                self.producers -= 1
                return True
            self.got[who] += [number_of(message)] if message else []
            self.idle[who] = 0 if message or self.producers else self.idle[who] + 1
            if len(self.got) == self.consumers:
                self.ready.set()
            return self.idle[who] < 8


def number_of(message: bytes) -> int:
    return int(re.findall(rb"<(\d+)>", message)[0])


class BrokerCase(Case, Generic[Broker]):
    """A subclass chooses whether consumers share the messages, and whether the broker confirms them."""

    protocol: str
    chunks_per_message = 5
    can_refuse = True
    # A consumer must live to pass its last message on.
    can_be_cut = False

    def __init__(self, server: Broker, seed: int, random: Random) -> None:
        super().__init__(random)
        self.server = server
        self.topic = f"c{seed}"
        self.consumers, self.producers = random.randint(1, 2), random.randint(1, 3)
        self.is_shared, self.confirms = random.random() < 0.5, random.random() < 0.8
        self.streams: list[range] = []
        self.refused: set[int] = set()
        self.prepare()
        self.receivers = 1 if self.is_shared else self.consumers if random.random() < 0.5 else None

    @abstractmethod
    def prepare(self) -> None:
        """Draws the options of the protocol, and creates what the broker needs."""

    @abstractmethod
    def subscription(self) -> Json:
        """Returns the keys of a step that receives."""

    @abstractmethod
    def target(self, producer: int) -> Json:
        """Returns the keys of a step that publishes."""

    @abstractmethod
    def refusal(self, number: int) -> Json:
        """Returns keys that make the broker refuse a message."""

    @abstractmethod
    def stored(self) -> list[int]:
        """Returns the numbers of the messages that the broker has accepted."""

    def test(self, address: str, outage: Outage | None) -> Json:
        self.url, self.referee = f"{self.protocol}://{address}", Referee(self.producers, self.consumers, outage)
        workflows, number = {}, 0
        for producer in range(self.producers):
            count, steps = self.random.randint(4, 10), []
            self.streams.append(range(number + 1, number + count + 1))
            for number in self.streams[-1]:
                steps += [self.publishing(number, producer), {"pause": f"{self.random.choice([0, 0, 5, 60])}ms"}]
            if outage:
                steps.insert(self.random.randrange(len(steps)), outage.step("outage"))
            # A refusal of the last message can still arrive.
            steps += [{"pause": "50ms"}, self.referee.step(f"done/{producer}")]
            workflows[f"p{producer}"] = workflow([self.referee.step(f"ready/{producer}"), *steps])
        for consumer in range(self.consumers):
            keys = {"url": self.url, "wait": "80ms", **self.subscription()}
            steps = [
                {"set": {"message": '""'}},
                {"name": f"take{consumer}", self.protocol: keys, "capture": {"message": {"body": True, "default": ""}}},
                # Meanwhile, messages wait in the inbox.
                {"pause": f"{self.random.choice([0, 0, 30])}ms"},
                {"when": 'message == ""', "pause": "40ms"},
                {**self.referee.step(f"got/{consumer}"), "text": "${message}", "capture": {"answer": {"status": True}}},
                {"when": 'string(answer) == "204"', "stop": "vu"},
            ]
            workflows[f"c{consumer}"] = workflow(steps, iterations=10_000)
        self.chunks = number * self.chunks_per_message
        return {"workflows": workflows}

    def publishing(self, number: int, producer: int) -> Json:
        text = f"<{self.topic}><{number}>".ljust(number * BYTES_PER_NUMBER, ".")
        keys = {"url": self.url, "send": text, **self.target(producer)}
        keys.update({"receivers": self.receivers} if self.receivers else {})
        if self.can_refuse and self.random.random() < 0.15:
            keys.update(self.refusal(number))
            self.refused.add(number)
        retry = {"retry": {"times": 2, "backoff": "30ms"}} if self.random.random() < 0.4 else {}
        return {"name": f"m{number}", self.protocol: keys, **retry}

    def differences(self, report: Report, is_calm: bool) -> list[str]:
        stored, found = collections.Counter(self.stored()), []
        steps = {number: report[f"m{number}"] for stream in self.streams for number in stream}
        sent = {number for number, step in steps.items() if step.count("messages_sent")}
        for number, step in steps.items():
            unknown, is_refused = step.count("messages_unknown"), number in self.refused
            least = int(number in sent and (self.confirms or is_calm and not is_refused))
            most = 0 if is_refused else (number in sent or unknown) * (1 + step.retries)
            if not least <= stored[number] <= most or unknown + (number in sent) > 1 or unknown and is_calm:
                found.append(f"message {number} is stored {stored[number]} times: {step}")
            if self.confirms and (number in sent) != bool(step.ok):
                found.append(f"message {number} is not counted as its step has ended: {step}")
            if is_calm and (self.confirms or not is_refused) and bool(step.failed) != is_refused:
                found.append(f"message {number} fails for another, or passes although it is refused: {step}")
        got = list(self.referee.got.values())
        got = [sum(got, [])] if self.is_shared else got
        found += [f"message {it} has arrived, but is not stored" for own in got for it in set(own) - set(stored)]
        self.expected = {
            "received": sum(map(len, got)),
            "duplicated": sum(len(own) - len(set(own)) for own in got),
            "lost": sum(len(sent - set(own)) if self.receivers else self.gaps(sent, own) for own in got),
        }
        for name, count in self.expected.items():
            if report.count(f"messages_{name}") != count:
                found.append(f"{report.count(f'messages_{name}')} are {name}, not {count}: sent {sent}, got {got}")
        return found + self.left_over(sent, got)

    def gaps(self, sent: set[int], got: list[int]) -> int:
        """Messages to this topic that are missing between the first and the highest of their stream."""
        sent = sent - self.refused
        streams = ([it for it in got if it in stream] for stream in self.streams)
        return sum(len(sent & set(range(own[0], max(own))) - set(own)) for own in streams if own)

    def left_over(self, sent: set[int], got: list[list[int]]) -> list[str]:
        return []

    def counts(self, report: Report) -> dict[str, int]:
        return {**self.expected, "sent": report.count("messages_sent"), "unknown": report.count("messages_unknown")}

    def close(self) -> None:
        self.referee.close()


class MqttCase(BrokerCase[Mosquitto]):
    protocol = "mqtt"

    def prepare(self) -> None:
        qos, version = self.random.choice([1, 1, 2]) if self.confirms else 0, self.random.choice([3, 5, 5])
        self.common, self.can_refuse = {"qos": qos, "version": version, "stamp": True}, version == 5 and qos > 0

    def subscription(self) -> Json:
        return {**self.common, "subscribe": "$share/g/" * self.is_shared + self.topic}

    def target(self, producer: int) -> Json:
        return {**self.common, "publish": self.topic}

    def refusal(self, number: int) -> Json:
        return {"publish": f"closed/{number}"}

    def stored(self) -> list[int]:
        log = (self.server.directory / "messages").read_text(errors="replace")
        sizes = re.findall(rf"Received PUBLISH .* '{self.topic}', \.\.\. \((\d+) bytes", log)
        return [int(size) // BYTES_PER_NUMBER for size in sizes]


class NatsCase(BrokerCase[Nats]):
    protocol = "nats"

    def prepare(self) -> None:
        self.has_stream = self.confirms and self.random.random() < 0.6
        if self.has_stream:
            created = self.server.ask(f"STREAM.CREATE.{self.topic}", {"name": self.topic, "subjects": [self.topic]})
            assert "error" not in created, created

    def subscription(self) -> Json:
        stream = {
            "stream": self.topic,
            "from": "earliest",
            "ack_wait": "300ms",
            "prefetch": self.random.choice([1, 20]),
        }
        return {
            "subscribe": self.topic,
            **({"group": "g"} if self.is_shared else {}),
            **(stream if self.has_stream else {}),
        }

    def target(self, producer: int) -> Json:
        return {"publish": self.topic, "request": self.has_stream, "confirm": self.confirms}

    def refusal(self, number: int) -> Json:
        wrong_stream = {"headers": {"Nats-Expected-Stream": "other"}}
        return wrong_stream if self.has_stream and number % 2 else {"publish": f"closed.{number}"}

    def stored(self) -> list[int]:
        if self.has_stream:
            count = self.server.ask(f"STREAM.INFO.{self.topic}")["state"]["messages"]
            messages = (self.server.ask(f"STREAM.MSG.GET.{self.topic}", {"seq": it + 1}) for it in range(count))
            return [number_of(base64.b64decode(it["message"]["data"])) for it in messages]
        log = (self.server.directory / "log").read_text(errors="replace")
        traced = [int(it) for it in re.findall(rf"<<- MSG_PAYLOAD: .*<{self.topic}><(\d+)>", log)]
        # The trace comes before the check of permissions, and has no subject.
        return [it for it in traced if it not in self.refused]


class AmqpCase(BrokerCase[RabbitMq]):
    """Consumers that do not share a queue have temporary ones."""

    protocol = "amqp"
    chunks_per_message = 7

    def prepare(self) -> None:
        kind = {"x-queue-type": self.random.choice(["classic", "classic", "quorum"])}
        with self.server.channel() as channel:
            for queue in [f"{self.topic}.copy"] + [self.topic] * self.is_shared:
                channel.queue_declare(queue, durable=True, arguments=kind if queue == self.topic else None)
                channel.queue_bind(queue, "amq.direct", self.topic)

    def subscription(self) -> Json:
        own = {} if self.is_shared else {"exchange": "amq.direct"}
        return {"subscribe": self.topic, "prefetch": self.random.choice([1, 20]), **own}

    def target(self, producer: int) -> Json:
        return {"exchange": "amq.direct", "publish": self.topic, "persistent": True, "confirm": self.confirms}

    def refusal(self, number: int) -> Json:
        # Without confirmations, a missing exchange takes the next messages of the channel along.
        return {"exchange": "absent"} if self.confirms and number % 2 else {"publish": f"nowhere{number}"}

    def stored(self) -> list[int]:
        return [number_of(it) for it in self.server.drain(f"{self.topic}.copy")]

    def left_over(self, sent: set[int], got: list[list[int]]) -> list[str]:
        left = {number_of(it) for it in self.server.drain(self.topic)} if self.is_shared and self.confirms else sent
        return [f"message {it} has left its queue, but no step has it" for it in sent - left - set(got[0])]


class KafkaProxy(Proxy):
    """Adds what the mock lacks: errors that follow the append, as in Kafka's `DelayedProduce`."""

    def edit(self, data: bytes, is_request: bool, state: State) -> bytes:
        if is_request and data[4:6] == bytes(2):
            state["produce"] = data[8:12]
        elif not is_request and self.draw and state.get("produce") == data[4:8]:
            at = 14 + int.from_bytes(data[12:14], "big") + 8
            if data[at : at + 2] == bytes(2) and self.draw.random() < 0.1:
                self.applied.append("error after the append")
                return data[:at] + self.draw.choice([6, 7, 20]).to_bytes(2, "big") + data[at + 2 :]
        return data


class KafkaCase(BrokerCase[Kafka]):
    protocol = "kafka"
    chunks_per_message = 12
    proxy_class = KafkaProxy

    def prepare(self) -> None:
        self.server.create(self.topic, [1, 2, 3])
        self.has_keys = self.random.random() < 0.5

    def subscription(self) -> Json:
        return {"subscribe": self.topic, "from": "earliest", **({"group": self.topic} if self.is_shared else {})}

    def target(self, producer: int) -> Json:
        # Gaps are those of a partition.
        key = {"key": f"k{producer}"} if self.has_keys or not self.receivers else {}
        return {"publish": self.topic, "acks": "all" if self.confirms else "none", **key}

    def refusal(self, number: int) -> Json:
        return {"partition": 99}

    def stored(self) -> list[int]:
        return [number_of(value) for _, value in self.server.read(self.topic)]
