"""Runs generated tests with faults against a real server, and compares each report with the server's data.

    judge.py postgresql --binary target/debug/hyperscale --cases 300 --seed 1

Cases run five at a time, each through its own proxy. The server restarts during every second group. With --examples,
the fixed cases of that server run too.
"""

import argparse
import collections
import concurrent.futures
import importlib
import json
import os
import random
import sys
import tempfile
import time
import traceback
from pathlib import Path

import broker_cases
import running
import servers
import store_cases
from outage import Outage
from proxy import Fault, Proxy

KINDS = {
    "postgresql": (servers.PostgreSql, store_cases.SqlCase, "sql"),
    "pgbouncer": (servers.PgBouncer, store_cases.SqlCase, "sql"),
    "mariadb": (servers.MariaDb, store_cases.SqlCase, "sql"),
    "mysql": (servers.MySql, store_cases.SqlCase, "sql"),
    "redis": (servers.Redis, store_cases.RedisCase, "redis"),
    "cluster": (servers.RedisCluster, store_cases.RedisCase, "redis"),
    "mosquitto": (servers.Mosquitto, broker_cases.MqttCase, "broker"),
    "nats": (servers.Nats, broker_cases.NatsCase, "broker"),
    "rabbitmq": (servers.RabbitMq, broker_cases.AmqpCase, "broker"),
    "kafka": (servers.Kafka, broker_cases.KafkaCase, "broker"),
}
AT_ONCE = 5
TIMEOUT = 0.6


class Trial:
    def __init__(self, server, kind, seed, outage):
        self.seed, draw = seed, random.Random(seed)
        self.case = kind(server, seed, draw)
        self.is_calm = not outage and draw.random() < 0.25
        self.proxy = getattr(kind, "Proxy", Proxy)(server.ports, delay=TIMEOUT * 1.3, spell=server.spell)
        self.proxy.draw = None if self.is_calm else random.Random(seed)
        self.test = self.case.test(self.proxy.address, outage)
        # On a busy machine, a short timeout is a fault of its own.
        self.test["defaults"] = {"timeout": "60s" if self.is_calm else f"{TIMEOUT}s"}
        if not self.is_calm and not outage and kind.can_be_cut and draw.random() < 0.3:
            for own in self.test["workflows"].values():
                own["load"]["max_duration"], own["graceful_stop"] = f"{draw.randint(50, 900)}ms", "1ms"
        faults = [Fault.drawn(draw, self.case.chunks) for _ in range(0 if self.is_calm else draw.randint(1, 8))]
        self.proxy.faults = {it.chunk: it for it in faults}
        self.wait = running.start(server.directory, self.test, "--cores", str(draw.randint(1, 2)))

    def finish(self):
        try:
            self.report = self.wait()
        finally:
            self.proxy.close()
            self.case.close()


def judge_group(server, kind, seeds, restarts, counts, keep):
    outage, draw = Outage() if restarts else None, random.Random(seeds[0])
    trials = [Trial(server, kind, seed, outage) for seed in seeds]
    with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
        runs, waiting = [pool.submit(it.finish) for it in trials], draw.randint(1, 3)
        while not all(it.done() for it in runs):
            if not outage or outage.has_begun:
                server.disturb(draw)
            elif outage.waiting >= min(waiting, sum(not it.done() for it in runs)):
                outage.has_begun = True
                server.restart()
                outage.is_over.set()
                counts["restarts"] += 1
            else:
                time.sleep(0.005)
    if outage:
        outage.close()
    for trial, run in zip(trials, runs):
        assert not run.exception(), f"{trial.seed}: {run.exception()!r}"
        report = trial.report
        found = trial.case.differences(report, trial.is_calm)
        counts["different" if found else "equal"] += 1
        counts.update(trial.case.counts(report), faults=len(trial.proxy.applied), ok=report.ok, failed=report.failed)
        if found:
            print(f"{trial.seed}, with {trial.proxy.applied}:", *found, sep="\n  ", flush=True)
        if found and keep:
            keep.mkdir(exist_ok=True)
            steps = "".join(f"{name}: {step}\n" for name, step in report.steps.items())
            (keep / f"{trial.seed}.txt").write_text(f"{json.dumps(trial.test)}\n{steps}{report.output}")


def run_examples(server, name, module, counts, only):
    for title, example in vars(importlib.import_module(f"{module}_examples")).items():
        if name in getattr(example, "servers", ()) and only in title:
            try:
                example(server)
                counts["examples"] += 1
            except Exception:
                print(f"{title}: {traceback.format_exc()}", flush=True)
                counts["different"] += 1


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", choices=KINDS)
    parser.add_argument("--binary", type=os.path.abspath, required=True)
    parser.add_argument("--cases", type=int, default=10)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--examples", nargs="?", const="", metavar="PART_OF_NAME")
    parser.add_argument("--keep", type=Path, help="a directory for the tests and reports of cases that differ")
    given = parser.parse_args()
    os.environ.update(HYPERSCALE=given.binary, no_proxy="*", NO_PROXY="*")
    (start, kind, examples), counts = KINDS[given.server], collections.Counter()
    seeds = range(given.seed, given.seed + given.cases)
    with tempfile.TemporaryDirectory() as directory:
        server = start(Path(directory))
        try:
            for at in range(0, len(seeds), AT_ONCE):
                judge_group(server, kind, seeds[at : at + AT_ONCE], at // AT_ONCE % 2 == 1, counts, given.keep)
            if given.examples is not None:
                run_examples(server, given.server, examples, counts, given.examples)
        finally:
            server.stop()
    print(json.dumps(counts))
    return 1 if counts["different"] else 0


if __name__ == "__main__":
    sys.exit(main())
