#!/usr/bin/env python3
"""A plug-in: sends a line over TCP and reads the answer. Each VU has its own connection, and waits for no other."""

import asyncio
import json
import sys
import time
from typing import Any

Message = dict[str, Any]
idle: dict[int, tuple[asyncio.StreamReader, asyncio.StreamWriter]] = {}  # By VU.


async def echo(user: int, to: str, say: str) -> Message:
    host, port = to.rsplit(":", 1)
    # Taken out: if Hyperscale gives this call up, the next one must not read its answer.
    reader, writer = idle.pop(user) if user in idle else await asyncio.open_connection(host, port)
    data = (say + "\n").encode()
    start = time.perf_counter()
    try:
        writer.write(data)
        heard = await reader.readexactly(len(data))
    except BaseException:
        writer.close()
        raise
    us = (time.perf_counter() - start) * 1e6
    idle[user] = reader, writer
    return {"us": us, "sent": len(data), "received": len(heard), "heard": heard.decode().strip()}


async def answer(message: Message) -> None:
    try:
        result = await asyncio.wait_for(echo(message["user"], **message["call"]), 10)
    except asyncio.TimeoutError:
        result = {"outcome": "timeout", "error": "no answer within 10 s"}
    except EOFError as error:
        result = {"outcome": "reset", "error": str(error)}
    except OSError as error:
        result = {"outcome": "connect", "error": str(error)}
    except (TypeError, ValueError) as error:
        result = {"error": str(error)}
    print(json.dumps({"id": message["id"], **result}), flush=True)


async def main() -> None:
    lines = asyncio.StreamReader(limit=16 << 20)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    print(json.dumps({"keys": ["to", "say"]}), flush=True)
    calls = set()  # The event loop does not keep its tasks alive.
    async for line in lines:
        message = json.loads(line)
        if "end" not in message:
            calls.add(call := asyncio.create_task(answer(message)))
            call.add_done_callback(calls.discard)
        elif connection := idle.pop(message["end"], None):  # This VU has finished.
            connection[1].close()


asyncio.run(main())
