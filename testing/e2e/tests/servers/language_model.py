"""A model in OpenAI's format: a role at once, the first token after a delay, then two tokens every 20 ms.

`/seen` has the prompts.
"""

import asyncio
import json
import socket

import uvicorn
from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from sse_starlette import EventSourceResponse

app = FastAPI()
prompts = []


@app.get("/seen")
def seen():
    return prompts


@app.post("/v1/{path:path}")
async def complete(path, request: Request):
    asked = await request.json()
    if request.headers.get("authorization") != "Bearer sk-test":
        return JSONResponse({"error": {"message": "Incorrect API key"}}, 401)
    is_chat = path == "chat/completions"
    prompts.append(asked["messages"][-1]["content"] if is_chat else asked["prompt"])
    usage = {"prompt_tokens": len(prompts[-1].split()), "completion_tokens": 6}
    if not asked["stream"]:
        return {"choices": [{"message": {"content": "a b a b a b "}, "finish_reason": "stop"}], "usage": usage}

    async def chunks():
        yield json.dumps({"choices": [{"delta": {"role": "assistant", "content": ""}}]})
        await asyncio.sleep(asked.get("delay", 0))
        for _ in range(3):
            yield json.dumps({"choices": [{"delta": {"content": "a b "}} if is_chat else {"text": "a b "}]})
            await asyncio.sleep(0.02)
        if asked["model"] != "crashes":
            yield json.dumps({"choices": [{"delta": {}, "finish_reason": "length"}]})
            if asked.get("stream_options") == {"include_usage": True}:
                yield json.dumps({"choices": [], "usage": usage})
            yield "[DONE]"

    return EventSourceResponse(chunks())


listener = socket.create_server(("127.0.0.1", 0), backlog=200)
print("listening on", listener.getsockname()[1], flush=True)
uvicorn.Server(uvicorn.Config(app, lifespan="off", access_log=False)).run(sockets=[listener])
