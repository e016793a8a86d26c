"""An MCP server of the official Python SDK, with its default settings. It speaks both families of revisions."""

import asyncio
import socket
from pathlib import Path
from typing import Annotated

import uvicorn
from mcp.server.mcpserver import Context, MCPServer
from pydantic import Field

server = MCPServer("shop", log_level="ERROR")
listener = socket.create_server(("127.0.0.1", 0), backlog=200)
port = listener.getsockname()[1]


def log(line):
    with Path("events.log").open("a") as file:
        file.write(f"{line}\n")


@server.tool()
def add(a: int, b: int, context: Context) -> int:
    log(f"added in {context.protocol_version}")
    log(f"served by {port}")
    return a + b


@server.tool()
def locate(region: Annotated[str, Field(json_schema_extra={"x-mcp-header": "Region"})]) -> str:
    log("located")
    return region


@server.tool()
async def hang() -> str:
    try:
        return await asyncio.sleep(600, "late")
    except asyncio.CancelledError:
        log("cancelled")
        raise


@server.resource("shop://stock/café")
def stock() -> str:
    return "7"


print("listening on", port, flush=True)
uvicorn.Server(uvicorn.Config(server.streamable_http_app(), log_level="error")).run(sockets=[listener])
