"""A reasoning model behind three APIs, and the official SDKs' reading of its streams.

The name of a model says how it shows its reasoning, and whether its answer ends with a tool call: `hidden+tool`.
`/reading/API/MODEL` lets an SDK read such a stream from this server.
"""

import json
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import anthropic
import openai

GAP = 0.03
WORDS = [f" word{letter}" for letter in "abcdefghijklmnopqrst"]
ARGUMENTS = ['{"', "city", '":"', "Rome", '"}']
INPUT_TOKENS = 9


class Reply:
    """Each of its pieces is one token, apart from those of a summary."""

    def __init__(self, model):
        self.reasoning, _, tool = model.partition("+")
        self.thoughts = [] if self.reasoning == "hidden" else [" hmm"] * 10
        self.reasoning_tokens = len(self.thoughts) if self.reasoning == "visible" else 900
        self.arguments = ARGUMENTS if tool else []
        self.output_tokens = self.reasoning_tokens + len(WORDS) + len(self.arguments)


def paced(pieces):
    for piece in pieces:
        time.sleep(GAP)
        yield piece


def messages(reply):
    def block(index, start, deltas):
        yield {"type": "content_block_start", "index": index, "content_block": start}
        yield from ({"type": "content_block_delta", "index": index, "delta": delta} for delta in deltas)
        yield {"type": "content_block_stop", "index": index}

    def thinking():
        yield from ({"type": "thinking_delta", "thinking": text} for text in paced(reply.thoughts))
        yield {"type": "signature_delta", "signature": "c2ln"}

    usage = {"input_tokens": INPUT_TOKENS, "output_tokens": 1}
    yield {"type": "message_start", "message": {"type": "message", "role": "assistant", "content": [], "usage": usage}}
    yield from block(0, {"type": "thinking", "thinking": "", "signature": ""}, thinking())
    yield from block(1, {"type": "text", "text": ""}, ({"type": "text_delta", "text": text} for text in paced(WORDS)))
    if reply.arguments:
        deltas = ({"type": "input_json_delta", "partial_json": text} for text in paced(reply.arguments))
        yield from block(2, {"type": "tool_use", "id": "t", "name": "weather", "input": {}}, deltas)

    usage = {"output_tokens": reply.output_tokens, "output_tokens_details": {"thinking_tokens": reply.reasoning_tokens}}
    yield {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": usage}
    yield {"type": "message_stop"}


def chat(reply):
    def chunk(delta, reason=None):
        return {"object": "chat.completion.chunk", "choices": [{"index": 0, "delta": delta, "finish_reason": reason}]}

    yield chunk({"role": "assistant"})
    yield from (chunk({"reasoning": text}) for text in paced(reply.thoughts))
    yield from (chunk({"content": text}) for text in paced(WORDS))
    for index, text in enumerate(paced(reply.arguments)):
        call = {"index": 0, "function": {"arguments": text}}
        if index == 0:
            call = {"index": 0, "id": "t", "type": "function", "function": {"name": "weather", "arguments": text}}
        yield chunk({"tool_calls": [call]})
    yield chunk({}, "stop")

    usage = {"prompt_tokens": INPUT_TOKENS, "completion_tokens": reply.output_tokens}
    usage["completion_tokens_details"] = {"reasoning_tokens": reply.reasoning_tokens}
    yield {"object": "chat.completion.chunk", "choices": [], "usage": usage}


def responses(reply):
    def event(kind, index, **fields):
        return {"type": f"response.{kind}", "output_index": index, "content_index": 0, "item_id": "i", **fields}

    text = {"type": "output_text", "text": "", "annotations": []}
    call = {"type": "function_call", "call_id": "t", "name": "weather", "arguments": ""}
    output = [
        {"type": "reasoning", "summary": []},
        {"type": "message", "role": "assistant", "content": [{**text, "text": "".join(WORDS)}]},
    ]

    yield {"type": "response.created", "response": {"object": "response", "status": "in_progress", "output": []}}
    yield event("output_item.added", 0, item=output[0])
    kind = "reasoning_text.delta" if reply.reasoning == "visible" else "reasoning_summary_text.delta"
    yield from (event(kind, 0, delta=piece) for piece in paced(reply.thoughts))
    yield event("output_item.done", 0, item=output[0])
    yield event("output_item.added", 1, item={"type": "message", "role": "assistant", "content": []})
    yield event("content_part.added", 1, part=text)
    yield from (event("output_text.delta", 1, delta=piece, logprobs=[]) for piece in paced(WORDS))
    yield event("output_item.done", 1, item=output[1])
    if reply.arguments:
        yield event("output_item.added", 2, item=call)
        yield from (event("function_call_arguments.delta", 2, delta=piece) for piece in paced(reply.arguments))
        output.append({**call, "arguments": "".join(reply.arguments)})
        yield event("output_item.done", 2, item=output[2])

    usage = {"input_tokens": INPUT_TOKENS, "output_tokens": reply.output_tokens}
    usage["output_tokens_details"] = {"reasoning_tokens": reply.reasoning_tokens}
    response = {"object": "response", "status": "completed", "output": output, "usage": usage}
    yield {"type": "response.completed", "response": response}


def read_messages(url, model):
    client = anthropic.Anthropic(base_url=url, api_key="none")
    with client.messages.stream(model=model, max_tokens=1000, messages=[]) as stream:
        message = stream.get_final_message()
    text = "".join(block.text for block in message.content if block.type == "text")
    calls = [(block.name, block.input) for block in message.content if block.type == "tool_use"]
    usage = message.usage
    return text, calls, usage.input_tokens, usage.output_tokens, usage.output_tokens_details.thinking_tokens


def read_chat(url, model):
    client = openai.OpenAI(base_url=f"{url}/v1", api_key="none")
    with client.chat.completions.stream(model=model, messages=[]) as stream:
        completion = stream.get_final_completion()
    message, usage = completion.choices[0].message, completion.usage
    calls = [(call.function.name, json.loads(call.function.arguments)) for call in message.tool_calls or []]
    reasoning = usage.completion_tokens_details.reasoning_tokens
    return message.content, calls, usage.prompt_tokens, usage.completion_tokens, reasoning


def read_responses(url, model):
    client = openai.OpenAI(base_url=f"{url}/v1", api_key="none")
    with client.responses.stream(model=model, input="") as stream:
        response = stream.get_final_response()
    calls = [(item.name, json.loads(item.arguments)) for item in response.output if item.type == "function_call"]
    usage = response.usage
    reasoning = usage.output_tokens_details.reasoning_tokens
    return response.output_text, calls, usage.input_tokens, usage.output_tokens, reasoning


STREAMS = {"messages": messages, "chat": chat, "responses": responses}
READERS = {"messages": read_messages, "chat": read_chat, "responses": read_responses}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        model = json.loads(self.rfile.read(int(self.headers["content-length"])))["model"]
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.end_headers()
        for event in STREAMS[self.path.split("/")[2]](Reply(model)):
            name = f"event: {event['type']}\n" if "type" in event else ""
            self.wfile.write(f"{name}data: {json.dumps(event)}\n\n".encode())

    def do_GET(self):
        api, model = self.path.split("/")[2:]
        values = READERS[api](f"http://127.0.0.1:{server.server_port}", model)
        body = json.dumps(dict(zip(["text", "calls", "input", "output", "reasoning"], values, strict=True))).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print("listening on", server.server_port, flush=True)
server.serve_forever()
