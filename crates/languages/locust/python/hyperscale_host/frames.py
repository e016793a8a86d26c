"""The frames between Python and the engine, which has the same table in `frames.rs`."""

from __future__ import annotations

from struct import Struct

# The length of the payload, the kind, and the number of a user or a request.
HEADER = Struct("<IBI")

# From the engine.
JOIN, START, GRANT, STOP, RESPONSE, PING, LETTER_IN, END = range(8)
# To the engine.
READY, REQUEST, VERDICT, SAMPLE, DONE, GONE, EXCEPTION, CLOSE = range(8)
PONG, TRUST, LETTER_OUT, WARNING, QUIT, FAILED, UNFIT, ENDED, STUCK, DELAYED = range(8, 18)

SECONDS = Struct("<d")
NUMBER = Struct("<I")
# User, pool, trust, whether it is direct, two timeouts, and the lengths of label, URL, and head.
REQUEST_FIELDS = Struct("<III?ddIII")
# Time, time until the head, ending, status, and the lengths of head and body. A message follows those.
RESPONSE_FIELDS = Struct("<ddBHII")
# The verdict, and the length of a new label. A message follows that.
VERDICT_FIELDS = Struct("<BI")
# Time, status, bytes, retries, and the lengths of outcomes and label. A message follows those.
# The final outcome comes first, and then that of each failed attempt, as in `ok,http_5xx 503,timeout 0`.
SAMPLE_FIELDS = Struct("<dHIIII")

# Verdicts.
UNJUDGED, REPLACED, PASSED, REJECTED, TIMED_OUT = range(5)
# Endings of an exchange.
COMPLETE, DECLINED, REFUSED, CONNECT_TIMEOUT, UNREACHABLE, NO_SUCH_HOST = range(6)
HANDSHAKE, TIMEOUT, CLOSED, RESET, MALFORMED = range(6, 11)

TEXT_CHARS_MAX = 4096


def text(value: str) -> bytes:
    return value[:TEXT_CHARS_MAX].encode("utf-8", "replace")
