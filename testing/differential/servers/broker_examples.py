"""Fixed cases for brokers."""

import re
import threading
from collections.abc import Callable
from typing import Any

from ..daemons import Server
from ..processes import until
from ..reports import Json, Report, workflow
from .case import Examples
from .programs import Kafka, Mosquitto, Nats, RabbitMq
from .proxy import Proxy, State

examples = Examples()


def stepper(server: Server, protocol: str, url: str | None = None) -> Callable[..., Json]:
    def step(more: Json | None = None, **keys: object) -> Json:
        return {protocol: {"url": url or f"{protocol}://{server.address}", **keys}, **(more or {})}

    return step


def counts(report: Report) -> list[int]:
    return [report.count(f"messages_{it}") for it in ("sent", "received", "lost", "duplicated")]


class Cutter(Proxy):
    """Ends the connection in place of passing on a message with the word `cut`."""

    def edit(self, data: bytes, is_request: bool, state: State) -> bytes:
        if is_request and b"<cut>" in data:
            raise ConnectionError
        return data


@examples.on("mosquitto", "nats")
def messages_that_have_arrived_survive_their_connection(server: Server) -> None:
    protocol, cutter = "nats" if isinstance(server, Nats) else "mqtt", Cutter(server.ports)
    direct, fragile = stepper(server, protocol), stepper(server, protocol, f"{protocol}://{cutter.address}")
    rows = [(fragile(subscribe="kept", receive=0), "ok")]
    rows += [(direct(publish="kept", send="a", receivers=1), "ok")] * 5
    # The broker answers this after it has delivered the others.
    rows += [(fragile(publish="other", send="a"), "ok"), (fragile(publish="other", send="<cut>"), "reset")]
    rows += [(fragile({"timeout": "10s"}, subscribe="kept", receive=5), "ok")]
    # Any step restores the subscription.
    rows += [(fragile(publish="other", send="a"), "ok"), (direct(publish="kept", send="a", receivers=1), "ok")]
    report = server.runner.run_steps([*rows, (fragile({"timeout": "10s"}, subscribe="kept"), "ok")])
    assert counts(report) == [8, 6, 0, 0] and report.count("messages_unknown") == 1, report.output


@examples.on("mosquitto")
def mqtt_runs_over_websocket(server: Mosquitto) -> None:
    step = stepper(server, "mqtt", f"ws://127.0.0.1:{server.websocket}")
    steps = [
        step(
            {"check": f"size == {size}B"}, version=version, publish="w${vu.id}", subscribe="w${vu.id}", send="x" * size
        )
        for version, size in ((5, 3), (5, 100_000))
    ]
    steps.append(step(version=3, qos=2, publish="old${vu.id}", subscribe="old${vu.id}", send="a"))
    report = server.runner.run({"workflows": {"w": workflow(steps, 2, 5)}})
    logged = re.findall(r"Received PUBLISH .*'(?:w|old)\d'", (server.directory / "messages").read_text())
    assert counts(report) == [30, 30, 0, 0] and not report.failed and len(logged) == 30, report.output
    server.runner.run_steps([(stepper(server, "mqtt", f"ws://{server.address}")(publish="a", send="a"), "reset")])


@examples.on("nats")
def a_missing_permission_fails_its_own_step(server: Nats) -> None:
    nats = stepper(server, "nats")
    fine = (nats(publish="open", send="a"), "ok")
    rows = [(nats(publish="closed.a", send="a"), "rejected"), fine, (nats(subscribe="no.a", wait="100ms"), "rejected")]
    rows += [fine, (nats(publish="closed.a", send="a", request=True), "rejected"), fine]
    rows += [(nats(publish="closed.a", send="a", confirm=False), "ok rejected"), fine]
    assert server.runner.run_steps(rows).count("messages_sent") == 4


@examples.on("nats")
def errors_of_jetstream_fail(server: Nats) -> None:
    nats = stepper(server, "nats")
    stream = {"name": "O", "subjects": ["o.>"], "max_msgs": 2, "discard": "new", "allow_direct": True}
    rows: list[tuple[str, Json, str]] = [
        ("$JS.API.STREAM.CREATE.O", {"json": stream}, "ok"),
        ("$JS.API.STREAM.CREATE.P", {"json": {"name": "P", "subjects": ["o.>"]}}, "rejected"),
        ("$JS.API.STREAM.INFO.NOPE", {"send": ""}, "rejected"),
        *[("o.a", {"send": "a", "headers": {"Nats-Msg-Id": "a"}}, "ok")] * 2,
        ("o.a", {"send": "a"}, "ok"),
        ("o.a", {"send": "a"}, "rejected"),
        ("$JS.API.DIRECT.GET.O", {"json": {"last_by_subj": "o.a"}}, "ok"),
        ("$JS.API.DIRECT.GET.O", {"json": {"last_by_subj": "o.nope"}}, "rejected"),
        ("$JS.API.DIRECT.GET.O", {"send": "{"}, "rejected"),
    ]
    steps = [(nats(publish=subject, request=True, **keys), outcome) for subject, keys, outcome in rows]
    report = server.runner.run_steps([*steps, (nats(subscribe="o.a", stream="NOPE"), "rejected")])
    assert sum(report[f"s{at}"].count("messages_sent") for at in range(3, 7)) == 2
    assert server.ask("STREAM.INFO.O")["state"]["messages"] == 2 and "10065" in report.output, report.output


@examples.on("nats")
def a_durable_consumer_has_acknowledged_what_steps_have_received(server: Nats) -> None:
    nats = stepper(server, "nats")
    server.ask("STREAM.CREATE.J", {"name": "J", "subjects": ["jobs"]})
    take = {"subscribe": "jobs", "stream": "J", "from": "earliest"}
    # The pause lets the server answer a VU's last pull. If a VU leaves while a message is on its way, and another
    # VU gets the next one, NATS 2.9 sets its position back and counts an acknowledged message as pending.
    pick = [nats(**take, group="pickers", prefetch=4, receive=10), {"pause": "1s"}]
    workflows = {
        "put": workflow([nats(publish="jobs", send="a", request=True)], 2, 25),
        "take": workflow(pick, 2, 2, after="put"),
        "own": workflow([nats(**take, receive=50)], after="put"),
    }
    report = server.runner.run({"workflows": workflows})
    assert counts(report) == [50, 90, 0, 0] and not report.failed, report.output
    until(
        "40 are acknowledged",
        lambda: sum(server.ask("CONSUMER.INFO.J.pickers")[it] for it in ("num_pending", "num_ack_pending")) == 10,
        10,
    )
    server.runner.run_steps([(nats(subscribe="other", stream="J", group="pickers"), "rejected")])
    for more, count in (({}, 3), ({"group": "brief"}, 50)):
        brief = nats({"timeout": "20s"}, **take, **more, close=True)
        report = server.runner.run({"workflows": {"w": workflow([brief], 1, count)}})
        assert report.outcomes == {"ok": count}, report.output
    assert server.ask("CONSUMER.INFO.J.brief")["delivered"]["consumer_seq"] == 50
    assert sorted(server.ask("CONSUMER.NAMES.J")["consumers"]) == ["brief", "pickers"]

    # The first pull must not wait for the server's first ping, which comes after 2 s.
    server.runner.run_steps([(nats(**take, receive=1, wait="1500ms"), "ok")])


@examples.on("rabbitmq")
def each_unroutable_message_without_a_confirmation_fails_its_own_step(server: RabbitMq) -> None:
    amqp = stepper(server, "amqp")
    steps = [
        amqp({"name": "bad"}, publish="nope", confirm=False, send="a"),
        amqp({"name": "good"}, publish="fine", create=True, confirm=False, send="a"),
    ]
    report = server.runner.run({"workflows": {"w": workflow(steps, 1, 200)}})
    assert (report["bad"].outcomes, report["good"].outcomes) == ({"ok": 200, "rejected": 200}, {"ok": 200}), (
        report.output
    )
    assert report.count("messages_sent") == len(server.drain("fine")) == 200


@examples.on("rabbitmq")
def queues_and_consumers_take_arguments(server: RabbitMq) -> None:
    amqp = stepper(server, "amqp")
    short = {"publish": "short", "create": True, "arguments": {"x-max-length": 2, "x-overflow": "reject-publish"}}
    log = {"create": True, "arguments": {"x-queue-type": "stream"}}
    rows = [(amqp(**short, send="a"), it) for it in ("ok", "ok", "rejected")]
    rows += [(amqp(publish="safe", create=True, arguments={"x-queue-type": "quorum"}, send="a"), "ok")]
    rows += [(amqp(publish="log", **log, send="first"), "ok")]
    rows += [
        (amqp({"check": 'body == "first"'}, subscribe="log", consumer_arguments={"x-stream-offset": "first"}), "ok")
    ]
    rows += [(amqp(publish="short", exchange="absent", send="a"), "rejected"), (amqp(publish="safe", send="a"), "ok")]
    server.runner.run_steps(rows)
    with server.channel() as channel:
        # This fails for a queue of another type.
        channel.queue_declare("safe", durable=True, arguments={"x-queue-type": "quorum"})
    assert [len(server.drain(it)) for it in ("short", "safe")] == [2, 2]


@examples.on("rabbitmq")
def a_service_answers_by_direct_reply_to_and_no_step_gets_a_late_reply(server: RabbitMq) -> None:
    def serve(channel: Any) -> None:
        held = []
        for _, properties, body in channel.consume("service", auto_ack=True):
            held.append((properties.reply_to, body.upper()))
            while held and body != b"slow":
                channel.basic_publish("", *held.pop(0))
            if body == b"last":
                return

    def call(text: str, **more: object) -> Json:
        keys = {"publish": "service", "subscribe": "amq.rabbitmq.reply-to", "send": text}
        return stepper(server, "amqp")({"check": f'body == "{text.upper()}"', **more}, **keys)

    with server.channel() as channel:
        channel.queue_declare("service")
        service = threading.Thread(target=serve, args=(channel,), daemon=True)
        service.start()
        server.runner.run_steps([(call("a"), "ok"), (call("slow", timeout="1s"), "timeout"), (call("last"), "ok")])
        service.join(30)


@examples.on("kafka")
def a_partition_without_a_leader_stops_only_its_own_messages(server: Kafka) -> None:
    server.create("lame", [1, -1, 3])
    kafka = stepper(server, "kafka")
    rows = [(kafka(publish="lame", send="a"), "ok")] * 6 + [(kafka(publish="lame", send="a", partition=1), "rejected")]
    server.runner.run_steps([*rows, (kafka(subscribe="lame", receive=6, **{"from": "earliest"}), "ok")])
    server.mock("partition_set_leader", "lame", 1, 2)
    assert sorted(partition for partition, _ in server.read("lame")) == [0, 0, 0, 2, 2, 2]


@examples.on("kafka")
def a_producer_without_acks_follows_a_leader_that_has_moved(server: Kafka) -> None:
    class Moving(Proxy):
        """Kafka closes the connection after an error without `acks`, in `KafkaApis`. The mock does not."""

        has_moved = False

        def edit(self, data: bytes, is_request: bool, state: State) -> bytes:
            if is_request and b"<move>" in data and not self.has_moved:
                server.mock("partition_set_leader", "moving", 0, 2)
                self.has_moved = True
                raise ConnectionError
            return data

    server.create("moving", [1])
    kafka = stepper(server, "kafka", f"kafka://{Moving(server.ports, spell=server.spell).address}")
    send = [kafka(publish="moving", acks="none", send='${vu.iteration == 5 ? "<move>" : "a"}'), {"pause": "30ms"}]
    report = server.runner.run({"workflows": {"w": workflow(send, 1, 40)}})
    assert len(server.read("moving")) >= 35, report.output


@examples.on("kafka")
def a_consumer_gives_up_a_silent_broker_after_30_seconds(server: Kafka) -> None:
    class Silent(Proxy):
        """Drops all requests on the first connection that fetches."""

        has_chosen = False

        def edit(self, data: bytes, is_request: bool, state: State) -> bytes:
            if is_request and data[4:6] == (1).to_bytes(2, "big") and not self.has_chosen:
                self.has_chosen = state["is_silent"] = True
            return b"" if state.get("is_silent") else data

    server.create("quiet", [1])
    silent = stepper(server, "kafka", f"kafka://{Silent(server.ports, spell=server.spell).address}")
    take = silent({"timeout": "100s"}, subscribe="quiet", **{"from": "earliest"})
    rows = [(stepper(server, "kafka")(publish="quiet", send="a"), "ok"), (take, "timeout"), (take, "ok")]
    report = server.runner.run_steps(rows)
    waited = report["s1"].metric("latency", "max")
    assert waited is not None and 30 <= waited < 60, report.output


@examples.on("mosquitto")
def a_round_trip_does_not_end_with_a_retained_message(server: Mosquitto) -> None:
    mqtt, own = stepper(server, "mqtt"), "${string(vu.iteration)}"
    trip = mqtt(
        {"check": "body == string(vu.iteration)"}, publish="r", subscribe="r", send=own, retain=True, close=True
    )
    report = server.runner.run({"workflows": {"w": workflow([trip], 1, 3)}})
    assert report.outcomes == {"ok": 3}, report.output
    server.runner.run_steps([(mqtt({"check": 'body == "2"'}, subscribe="r"), "ok")])
