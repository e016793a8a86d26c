"""A grpcio server that echoes and records messages. The metadata `x-plan` of a call says how it fails."""

import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from google.protobuf import any_pb2, descriptor_pb2, descriptor_pool, message_factory, text_format
from grpc_reflection.v1alpha import reflection

from .grpc_schemas import SERVICES, Schema

CODES = {code.value[0]: code for code in grpc.StatusCode}
HANG_SECONDS = 20
# A longer deadline is not that of a call: k6 also passes on the end of its scenario.
OWN_DEADLINE_SECONDS_MAX = 300


def length_delimited(number: int, content: bytes) -> bytes:
    """Encodes a field of fewer than 128 bytes."""
    return bytes([number << 3 | 2, len(content)]) + content


class GrpcServer:
    def __init__(self, schema: Schema, *, reflects: bool) -> None:
        self.pool = descriptor_pool.DescriptorPool()
        for file in descriptor_pb2.FileDescriptorSet.FromString(schema.protoset).file:
            self.pool.Add(file)
        self.requests: list[tuple[int, dict[str, Any]]] = []

        self.threads = ThreadPoolExecutor(8)
        self.server = grpc.server(self.threads, options=[("grpc.max_receive_message_length", -1)])
        # The handlers work on bytes, so that they can send invalid messages.
        handler = grpc.stream_stream_rpc_method_handler(self.serve)
        methods = dict.fromkeys(("Echo", "List", "Last", "Chat"), handler)
        self.server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("shop.Shop", methods)])
        if reflects:
            reflection.enable_server_reflection(SERVICES, self.server, self.pool)
        self.port = self.server.add_insecure_port("127.0.0.1:0")
        self.server.start()

    def close(self) -> None:
        self.server.stop(None).wait()
        self.threads.shutdown()

    def message_class(self, name: str) -> Any:
        return message_factory.GetMessageClass(self.pool.FindMessageTypeByName(name))

    def serve(self, messages: Iterator[bytes], context: Any) -> Iterator[bytes]:
        metadata = dict(context.invocation_metadata())
        plan = json.loads(metadata.pop("x-plan"))
        metadata["user-agent"] = metadata["user-agent"].startswith("shopper")

        # The server answers only after all messages, so that a failure does not race with them.
        received = list(messages)
        if received or plan["sends"] == 0:
            described = {name: repr(value) for name, value in metadata.items()}
            has_deadline = context.time_remaining() < OWN_DEADLINE_SECONDS_MAX
            request = {"metadata": described, "deadline": has_deadline, "messages": list(map(self.describe, received))}
            self.requests.append((plan["step"], request))

        if plan.get("compresses"):
            context.set_compression(grpc.Compression.Gzip)
        if plan.get("headers"):
            context.send_initial_metadata([("x-node", "a"), ("x-node", "b"), ("x-key-bin", b"\x00key")])
        yield from self.responses(plan, received)

        if plan.get("hangs"):
            ended = threading.Event()
            if context.add_callback(ended.set):
                ended.wait(HANG_SECONDS)
        self.finish(plan, context)

    def describe(self, message: bytes) -> str:
        """The order of fields on the wire is free, but their size shows whether lists are packed."""
        item = self.message_class("shop.Item").FromString(message)
        text = text_format.MessageToString(item, as_one_line=True, descriptor_pool=self.pool)
        # The entry of a map may or may not have its default values.
        size = "some" if item.rates or item.slots else len(message)
        return f"{size} bytes: {text[:2000]}"

    def responses(self, plan: dict[str, Any], received: list[bytes]) -> list[bytes]:
        item = self.message_class("shop.Item")
        replacements: dict[str, Callable[[], bytes]] = {
            "garbage": lambda: b"\x0a\x7fshort",
            "large": lambda: item(name="x" * plan["size"]).SerializeToString(),
            "unknown any": lambda: item(extra={"type_url": "a.test/no.Such", "value": b"\x08\x01"}).SerializeToString(),
            "empty any": lambda: item(extra={}).SerializeToString(),
            "newer": lambda: b"\x40\x09\xf8\x07\x01",  # An unknown color, and an unknown field.
        }
        echoes = [(received or [b""])[-1 - index % max(len(received), 1)] for index in range(plan["replies"])]
        if "last" in plan:
            echoes[-1:] = [replacements[plan["last"]]()]
        return echoes

    def finish(self, plan: dict[str, Any], context: Any) -> None:
        trailers: list[tuple[str, str | bytes]] = []
        if plan.get("trailers"):
            trailers += [("x-why", "full"), ("x-why", "a: b"), ("x-trace-bin", b"id\x01"), ("grpc-retry-after", "5")]

        code = plan.get("code", 0)
        if "details" in plan:
            status = bytes([8, code]) + length_delimited(2, plan["text"].encode())
            status += b"".join(length_delimited(3, self.detail(kind)) for kind in plan["details"])
            trailers.append(("grpc-status-details-bin", status))

        context.set_trailing_metadata(trailers)
        if code:
            context.abort(CODES[code], plan["text"])

    def detail(self, kind: str) -> bytes:
        detail = any_pb2.Any(type_url="type.googleapis.com/no.Such", value=b"\x08\x01")
        if kind == "part":
            detail.Pack(self.message_class("types.Part")(label="handle", share=0.1))
        elif kind == "gift":
            detail.Pack(self.message_class("gifts.Gift")(note="sorry"))
        return bytes(detail.SerializeToString())
