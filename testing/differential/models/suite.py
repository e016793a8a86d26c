"""Compares the figures of the `llm` step with the timings in the log of llama.cpp's server.

    models.py --binary target/debug/hyperscale --model target/smollm2.gguf

`../../servers/small_model.py` makes the model. The machine must be quiet.
"""

import argparse
import json
import os
import re
import signal
import statistics
import sys
import tempfile
import urllib.request
from pathlib import Path

from running import run, run_steps, start, until, workflow
from servers import Program, Server

CITY = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
TOOL = {"name": "weather", "description": "weather", "parameters": CITY}
PLAIN = {"prompt_tokens": 100, "max_tokens": 12, "ignore_eos": True}


class Llama(Server):
    def __init__(self, directory, model, flags):
        directory.mkdir()
        self.flags = ["-m", model, *f"--jinja --no-cache-prompt --threads 1 --host 127.0.0.1 {flags}".split()]
        super().__init__(directory)

    def launch(self):
        self.programs = [Program(self.directory, "llama-server", *self.flags, "--port", self.port)]

    def ask(self, path, body=None):
        with urllib.request.urlopen(f"http://{self.address}{path}", body and json.dumps(body).encode(), 60) as reply:
            return json.load(reply)

    def is_ready(self):
        return self.ask("/health")

    def timings(self):
        """For each reply: the seconds for its prompt, its input tokens, the seconds after that, its output tokens."""
        pattern = r"prompt eval time = *([\d.]+) ms / *(\d+) tokens.*\n.* eval time = *([\d.]+) ms / *(\d+) tokens"
        found = re.findall(pattern, (self.directory / "log").read_text(errors="replace"))
        return [(float(a) / 1000, int(b), float(c) / 1000, int(d)) for a, b, c, d in found]

    def llm(self, path="", extra=None, more=None, **keys):
        extra = {"temperature": 0, **(extra or {})}
        return {"llm": {"url": f"http://{self.address}/v1{path}", "model": "m", "extra": extra, **keys}, **(more or {})}

    def run(self, step, vus=1, iterations=1, **top):
        return run(self.directory, {"workflows": {"w": workflow([step], vus, iterations)}, **top})


def tool_call(server):
    """So small a model calls a tool only after examples."""
    messages = []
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


def times_are_those_of_the_log(server):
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
        rows = until("the log has all", lambda known=known: (new := server.timings()[known:]) and len(new) == 5 and new)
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


def an_empty_reply_is_not_good(server):
    end_token = {"logit_bias": {"2": 100}}
    step = server.llm(extra=end_token, prompt="hi", max_tokens=5, goodput={"per_token": "5s", "latency": "30s"})
    report = server.run(step, iterations=4, thresholds=["llm_good > 95%"])
    assert (report.code, report.ok, report.metric("llm_good", "share")) == (99, 4, 0), report.output


def a_frozen_server_is_not_good(server):
    step = server.llm(prompt="hi", max_tokens=2, goodput={"first_token": "1s"}, more={"timeout": "2m"})
    load, known = {"rate": "2/s", "duration": "4s", "max_vus": 20}, len(server.timings())
    test = {"workflows": {"w": workflow([step], load=load, graceful_stop="2s")}, "thresholds": ["llm_good > 95%"]}
    wait = start(server.directory, test)
    until("two replies are done", lambda: len(server.timings()) >= known + 2)
    server.programs[0].process.send_signal(signal.SIGSTOP)
    report = wait()
    server.programs[0].process.send_signal(signal.SIGCONT)
    assert report.code == 99, report.output
    assert round(report.metric("llm_good", "share") * 8) == report.ok < 8, report.output


def events(server, tokens):
    body = {"model": "m", "max_tokens": tokens, "ignore_eos": True, "stream": True}
    body["messages"] = [{"role": "user", "content": "${uuid()} ${uuid()} Write a long story."}]
    return {"post": f"http://{server.address}/v1/messages", "json": body, "events": {"having": "$.delta.text"}}


def streams_in_a_row_neither_fail_nor_are_repeated(server):
    for step in (events(server, 3), server.llm(prompt="hi", max_tokens=3)):
        report = server.run(step, iterations=12)
        assert (report.ok, report.retries) == (12, 0), report.output


def an_error_within_a_stream_fails(small):
    for step in (events(small, 100), small.llm(prompt_tokens=60, max_tokens=100, ignore_eos=True)):
        # Filling the context takes about as long as the default timeout.
        report = small.run({**step, "timeout": "2m"}, vus=2)
        assert report.outcomes.get("rejected") and "Context size" in report.output, report.output


def an_embedding_is_that_of_the_server(server):
    theirs = server.ask("/v1/embeddings", {"input": "a red fox"})
    first = theirs["data"][0]["embedding"][0]
    checks = [f'json("$.embedding[0]") > {first - 1e-3:.6f}', f'json("$.embedding[0]") < {first + 1e-3:.6f}']
    step = server.llm("/embeddings", prompt="a red fox", more={"check": checks})
    report = run_steps(server.directory, [(step, "ok")])
    assert report.count("llm_input_tokens") == theirs["usage"]["prompt_tokens"] and report.count("llm_goodput") == 1


SERVERS = {
    "-c 2048 -np 1 --cache-ram 0": [
        times_are_those_of_the_log,
        an_empty_reply_is_not_good,
        streams_in_a_row_neither_fail_nor_are_repeated,
        a_frozen_server_is_not_good,
    ],
    "-c 256 -np 2 -kvu": [an_error_within_a_stream_fails],
    "-c 256 --embeddings --pooling mean": [an_embedding_is_that_of_the_server],
}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=os.path.abspath, required=True)
    parser.add_argument("--model", type=os.path.abspath, required=True)
    parser.add_argument("--only", default="", metavar="PART_OF_NAME")
    given = parser.parse_args()
    os.environ.update(HYPERSCALE=given.binary, no_proxy="*", NO_PROXY="*")
    with tempfile.TemporaryDirectory() as directory:
        for at, (flags, checks) in enumerate(SERVERS.items()):
            server = Llama(Path(directory) / str(at), given.model, flags)
            for check in (it for it in checks if given.only in it.__name__):
                check(server)
                print(f"ok: {check.__name__}", flush=True)
            server.stop()


if __name__ == "__main__":
    sys.exit(main())
