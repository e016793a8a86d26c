"""Turns requests, values, and summaries into flat facts that can be compared one by one."""

import gzip
import json
import re
import zlib
from typing import Any

from ..differences import Facts
from ..recording import RecordingServer, Request

# Metrics whose values depend on the clock, or on the spelling and order of headers.
MEASURED = re.compile(
    r"(http_req_(?!failed)\w+|(iteration|group|grpc_req|ws_session)_duration|ws_connecting|ws_ping|data_\w+)(\{|$)"
)
# k6 samples these once a second, so a short test may lack them.
SAMPLED = ("vus", "vus_max")
BOUNDARY = re.compile(r'boundary="?([^";]+)"?')
GENERATED_BOUNDARY = re.compile(r"--([0-9a-f]{60})\r\n")
# The magic number, a header with only the window size, and a last block of no bytes (RFC 8878, section 3.1.1).
EMPTY_ZSTANDARD_FRAME = re.compile(rb"\x28\xb5\x2f\xfd\x00.\x01\x00\x00", re.DOTALL)


def flatten(place: str, value: Any) -> Facts:
    """A container is a fact too, so a different type shows before its different contents."""
    if isinstance(value, dict):
        facts, items = {place: "object"}, [(f".{key}", value[key]) for key in sorted(value)]
    elif isinstance(value, list):
        facts, items = {place: f"list of {len(value)}"}, [(f"[{at}]", item) for at, item in enumerate(value)]
    else:
        is_whole = isinstance(value, float) and value.is_integer()
        return {place: json.dumps(int(value) if is_whole else value, ensure_ascii=False)}
    for step, item in items:
        facts |= flatten(place + step, item)
    return facts


def as_text(data: bytes) -> str:
    return data.decode(errors="backslashreplace")


def as_utf8(recorded: str) -> str:
    """Decodes a recorded target or header in the encoding that k6 sends."""
    return as_text(recorded.encode("latin-1"))


def finished_requests(server: RecordingServer) -> list[Request]:
    """Takes the requests of a tool that has exited, without other protocols and interrupted uploads."""
    server.wait_until_idle()
    return [request for request in server.take() if request.is_valid]


def decompress(body: bytes, encodings: str) -> bytes:
    for encoding in reversed(encodings.replace(" ", "").split(",")):
        if encoding == "gzip" and body.startswith(b"\x1f\x8b"):
            body = gzip.decompress(body)
        elif encoding == "deflate" and body.startswith(b"\x78"):
            body = zlib.decompress(body)
        elif encoding == "zstd" and body.startswith(b"\x28\xb5\x2f\xfd"):
            # The standard library cannot read it.
            return b"(an empty Zstandard frame)" if EMPTY_ZSTANDARD_FRAME.fullmatch(body) else b"(a Zstandard frame)"
    return body


def describe_request(request: Request) -> dict[str, Any]:
    """Leaves out what HTTP gives no meaning: order and case of header names, boundaries, and compression levels."""
    headers: dict[str, str] = {}
    for name, value in request.headers:
        name = as_utf8(name).lower()
        value = as_utf8(value)
        headers[name] = f"{headers[name]}\n{value}" if name in headers else value
    if "sec-websocket-key" in headers:
        headers["sec-websocket-key"] = "(random)"
    plain = decompress(request.body, headers.get("content-encoding", ""))
    body: Any = as_text(plain)
    boundary = BOUNDARY.search(headers.get("content-type", ""))
    # A script can replace the header, and its boundary with it.
    used = boundary or GENERATED_BOUNDARY.match(body)
    if used and f"--{used[1]}" in body:
        body = sorted(body.split(f"--{used[1]}"))  # k6 sends the parts in random order.
    if boundary:
        headers["content-type"] = headers["content-type"].replace(boundary[1], "(boundary)")
    described = {"line": f"{request.method} {as_utf8(request.target)}", "headers": headers, "body": body}
    # The server reads as many bytes as these headers announce, so a wrong length shows in the body.
    length, coding = headers.pop("content-length", None), headers.pop("transfer-encoding", None)
    framing = [] if length is None else ["length" if request.body else f"length {length}"]
    if coding is not None:
        framing.append(coding if request.body else f"{coding}, without data")
    described["framing"] = " and ".join(framing)
    for at, (opcode, data) in enumerate(request.frames):
        described[f"frame {at:03}"] = f"opcode {opcode}: {as_text(data)}"
    return described


def describe_metric(name: str, metric: dict[str, Any]) -> dict[str, Any]:
    """Takes a metric from `handleSummary()` or from `--summary-export`."""
    values = dict(metric.get("values", metric))
    for key in values:
        is_per_second = key == "rate" and "count" in values
        if key != "thresholds" and (is_per_second or MEASURED.match(name)):
            values[key] = "(measured)"
    return {**metric, "values": values} if "values" in metric else values


def describe_group(group: dict[str, Any]) -> dict[str, Any]:
    """Lists of checks and groups become objects by name."""
    described = dict(group)
    for key in ("checks", "groups"):
        if isinstance(group.get(key), list):
            described[key] = {item["name"]: describe_group(item) for item in group[key]}
    return described


def describe_summary(summary: dict[str, Any]) -> dict[str, Any]:
    described = dict(summary)
    metrics = summary.get("metrics", {})
    described["metrics"] = {name: describe_metric(name, metrics[name]) for name in metrics if name not in SAMPLED}
    described["root_group"] = describe_group(summary.get("root_group", {}))
    if "testRunDurationMs" in summary.get("state", {}):
        described["state"] = {**summary["state"], "testRunDurationMs": "(measured)"}
    return described
