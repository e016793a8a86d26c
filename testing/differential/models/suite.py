"""Compares the metrics of the `llm` step with the timings in the log of llama.cpp's server.

`testing/e2e/tests/servers/small_model.py` makes the model. The machine must be quiet.
"""

import argparse
import json
import os
import re
import signal
import statistics
import tempfile
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from ..campaign import Campaign, run_example
from ..daemons import Program, Server
from ..options import add_hyperscale
from ..processes import until
from ..reports import Json, Report, Runner, workflow

CITY = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
TOOL = {"name": "weather", "description": "weather", "parameters": CITY}
PLAIN: Json = {"prompt_tokens": 100, "max_tokens": 12, "ignore_eos": True}


class Llama(Server):
    def __init__(self, runner: Runner, model: str, flags: str) -> None:
        self.flags = ["-m", model, *f"--jinja --no-cache-prompt --threads 1 --host 127.0.0.1 {flags}".split()]
        super().__init__(runner)

    def launch(self) -> None:
        self.programs = [Program(self.directory, "llama-server", *self.flags, "--port", self.port)]

    def ask(self, path: str, body: Json | None = None) -> Any:
        data = json.dumps(body).encode() if body else None
        with urllib.request.urlopen(f"http://{self.address}{path}", data, 60) as reply:
            return json.load(reply)

    def is_ready(self) -> bool:
        return bool(self.ask("/health"))

    def timings(self) -> list[tuple[float, int, float, int]]:
        """For each reply: the seconds for its prompt, its input tokens, the seconds after that, its output tokens."""
        pattern = r"prompt eval time = *([\d.]+) ms / *(\d+) tokens.*\n.* eval time = *([\d.]+) ms / *(\d+) tokens"
        found = re.findall(pattern, (self.directory / "log").read_text(errors="replace"))
        return [(float(a) / 1000, int(b), float(c) / 1000, int(d)) for a, b, c, d in found]

    def timings_after(self, known: int, count: int) -> list[tuple[float, int, float, int]] | None:
        new = self.timings()[known:]
        return new if len(new) == count else None

    def llm(self, path: str = "", extra: Json | None = None, more: Json | None = None, **keys: object) -> Json:
        extra = {"temperature": 0, **(extra or {})}
        return {"llm": {"url": f"http://{self.address}/v1{path}", "model": "m", "extra": extra, **keys}, **(more or {})}

    def run(self, step: Json, vus: int = 1, iterations: int = 1, **top: object) -> Report:
        return self.runner.run({"workflows": {"w": workflow([step], vus, iterations)}, **top})


def tool_call(server: Llama) -> Json:
    """So small a model calls a tool only after examples."""
    messages: list[Json] = []
    for city in ("Paris", "Oslo", "Lima"):
        call = {
            "id": city,
            "type": "function",
            "function": {"name": "weather", "arguments": json.dumps({"city": city})},
        }
        messages += [{"role": "user", "content": f"Weather in {city}?"}]
        messages += [{"role": "assistant", "content": "", "tool_calls": [call]}]
    checks = ['json("$.tool_calls[0].name") == "weather"', 'json("$.tool_calls[0].arguments.city") == "Rome"']
    tools = {"tools": [{"type": "function", "function": TOOL}]}
    return server.llm("", tools, {"check": checks}, messages=messages, prompt="Weather in Rome?", max_tokens=40)


def times_are_those_of_the_log(server: Llama) -> None:
    kinds = {
        "plain": server.llm(**PLAIN),
        "short": server.llm(extra={"grammar": 'root ::= "Yes."'}, prompt_tokens=100, max_tokens=10),
        "tool call": tool_call(server),
        "completions": server.llm("/completions", **PLAIN),
        "responses": server.llm("/responses", **PLAIN),
        # This API of llama.cpp drops `ignore_eos`.
        "messages": server.llm("/messages", prompt="Write a long story about a red fox. " * 8, max_tokens=12),
    }
    for kind, step in kinds.items():
        known, report = len(server.timings()), server.run(step, iterations=5)
        rows = until("the log has all", partial(server.timings_after, known, 5))
        assert report.ok == 5 and report.metric("llm_good", "share") == 1, report.output
        counted = [report.count(f"llm_{it}_tokens") for it in ("input", "output")]
        assert counted == [sum(row[at] for row in rows) for at in (1, 3)], (kind, counted, rows)
        # Its clock for the output starts at the first token.
        theirs = {"first_token": [it[0] for it in rows], "per_token": [it[2] / (it[3] - 1) for it in rows]}
        for name, times in theirs.items():
            ours, median = report.metric(f"llm_{name}", "med"), statistics.median(times)
            shown = f"{ours * 1000:.1f} ms, {ours / median - 1:+.1%}" if ours else "not reported"
            print(f"{kind}, {name}: {median * 1000:.1f} ms in the log; {shown}", flush=True)
            assert abs(ours / median - 1) <= 0.1 if ours else kind == "tool call"
        assert report.count("llm_first_tool_call") == 5 * (kind == "tool call")


def an_empty_reply_is_not_good(server: Llama) -> None:
    end_token = {"logit_bias": {"2": 100}}
    step = server.llm(extra=end_token, prompt="hi", max_tokens=5, goodput={"per_token": "5s", "latency": "30s"})
    report = server.run(step, iterations=4, thresholds=["llm_good > 95%"])
    assert (report.code, report.ok, report.metric("llm_good", "share")) == (99, 4, 0), report.output


def a_frozen_server_is_not_good(server: Llama) -> None:
    step = server.llm(prompt="hi", max_tokens=2, goodput={"first_token": "1s"}, more={"timeout": "2m"})
    load, known = {"rate": "2/s", "duration": "4s", "max_vus": 20}, len(server.timings())
    test = {"workflows": {"w": workflow([step], load=load, graceful_stop="2s")}, "thresholds": ["llm_good > 95%"]}
    wait = server.runner.start(test)
    until("two replies are done", lambda: len(server.timings()) >= known + 2)
    server.programs[0].process.send_signal(signal.SIGSTOP)
    report = wait()
    server.programs[0].process.send_signal(signal.SIGCONT)
    assert report.code == 99, report.output
    good = report.metric("llm_good", "share")
    assert good is not None and round(good * 8) == report.ok < 8, report.output


def events(server: Llama, tokens: int) -> Json:
    body = {"model": "m", "max_tokens": tokens, "ignore_eos": True, "stream": True}
    body["messages"] = [{"role": "user", "content": "${uuid()} ${uuid()} Write a long story."}]
    return {"post": f"http://{server.address}/v1/messages", "json": body, "events": {"having": "$.delta.text"}}


def streams_in_a_row_neither_fail_nor_are_repeated(server: Llama) -> None:
    for step in (events(server, 3), server.llm(prompt="hi", max_tokens=3)):
        report = server.run(step, iterations=12)
        assert (report.ok, report.retries) == (12, 0), report.output


def an_error_within_a_stream_fails(small: Llama) -> None:
    for step in (events(small, 100), small.llm(prompt_tokens=60, max_tokens=100, ignore_eos=True)):
        # Filling the context takes about as long as the default timeout.
        report = small.run({**step, "timeout": "2m"}, vus=2)
        assert report.outcomes.get("rejected") and "Context size" in report.output, report.output


def an_embedding_is_that_of_the_server(server: Llama) -> None:
    theirs = server.ask("/v1/embeddings", {"input": "a red fox"})
    first = theirs["data"][0]["embedding"][0]
    checks = [f'json("$.embedding[0]") > {first - 1e-3:.6f}', f'json("$.embedding[0]") < {first + 1e-3:.6f}']
    step = server.llm("/embeddings", prompt="a red fox", more={"check": checks})
    report = server.runner.run_steps([(step, "ok")])
    assert report.count("llm_input_tokens") == theirs["usage"]["prompt_tokens"] and report.count("llm_goodput") == 1


# The examples by the flags of their server.
SERVERS: dict[str, list[Callable[[Llama], None]]] = {
    "-c 2048 -np 1 --cache-ram 0": [
        times_are_those_of_the_log,
        an_empty_reply_is_not_good,
        streams_in_a_row_neither_fail_nor_are_repeated,
        a_frozen_server_is_not_good,
    ],
    "-c 256 -np 2 -kvu": [an_error_within_a_stream_fails],
    "-c 256 --embeddings --pooling mean": [an_embedding_is_that_of_the_server],
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_hyperscale(parser)
    parser.add_argument("--model", type=os.path.abspath, required=True, metavar="FILE", help="A model in GGUF format")
    parser.add_argument("--only", default="", metavar="PART_OF_NAME", help="Skip the other examples")


def run(options: argparse.Namespace) -> bool:
    campaign = Campaign()
    for flags, examples in SERVERS.items():
        selected = [example for example in examples if options.only in example.__name__]
        if not selected:
            continue

        with tempfile.TemporaryDirectory() as directory:
            server = Llama(Runner(options.hyperscale, Path(directory)), options.model, flags)
            try:
                for example in selected:
                    campaign.record(example.__name__, run_example(example, server))
            finally:
                server.stop()
    return campaign.finish()
