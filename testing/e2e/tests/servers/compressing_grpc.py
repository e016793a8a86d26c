"""A gRPC server that compresses unasked, and returns an `Any` of a type that it does not describe."""

from concurrent import futures
from typing import Any

import grpc
from grpc_reflection.v1alpha import reflection

messages, services = grpc.protos_and_services("box.proto")


def open_box(_request: Any, _context: grpc.ServicerContext) -> Any:
    box = messages.Box(label="x" * 1000)
    box.things.add(type_url="example.test/other.Thing", value=b"\x08\x07")
    box.things.add().Pack(messages.Box(label="inner"))
    return box


server = grpc.server(futures.ThreadPoolExecutor(max_workers=2), compression=grpc.Compression.Gzip)
services.add_PostServicer_to_server(type("Post", (), {"Open": staticmethod(open_box)})(), server)
reflection.enable_server_reflection(["box.Post"], server)
port = server.add_insecure_port("127.0.0.1:0")
server.start()
print("listening on", port, flush=True)
server.wait_for_termination()
