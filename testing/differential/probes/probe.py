"""Sends requests at a fixed rate, as each of a test's users in turn. It never waits before its next request."""

import asyncio
import time
from dataclasses import dataclass

from .case import LATENCY_LIMIT
from .target import Target

REQUESTS_PER_SECOND = 40


@dataclass(frozen=True)
class Experience:
    """The shares of the probe's requests."""

    slow: float
    failed: float


async def request(port: int, page: str, user: str) -> tuple[float, int]:
    """Returns the latency and the status."""
    start = time.monotonic()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(f"GET /{page}?user={user}&probe=1 HTTP/1.1\r\nhost: probe\r\n\r\n".encode())
    response = await reader.readuntil(b"{}")
    writer.close()
    return time.monotonic() - start, int(response.split(b" ")[1])


async def probe(target: Target, port: int) -> Experience:
    await target.has_begun.wait()
    case = target.case

    requests = []
    for number in range(case.duration * REQUESTS_PER_SECOND):
        await asyncio.sleep(target.began_at + number / REQUESTS_PER_SECOND - time.monotonic())
        turn, user = divmod(number, len(target.users))
        requests.append(asyncio.create_task(request(port, case.pages[turn % len(case.pages)], target.users[user])))

    responses = await asyncio.gather(*requests)
    return Experience(
        slow=sum(seconds > LATENCY_LIMIT for seconds, _ in responses) / len(responses),
        failed=sum(status != 200 for _, status in responses) / len(responses),
    )
