"""Compares Hyperscale with a reference. Exit codes: 0 if they agree, 1 if they differ, 2 if they cannot be compared."""

import argparse
import signal
import sys
from types import FrameType

from .builds import suite as builds
from .causes import experiments
from .causes import suite as causes
from .evidence import suite as evidence
from .imports import suite as imports
from .k6 import suite as k6
from .locust import suite as locust
from .models import suite as models
from .processes import CannotCompare, Process, clean_own_environment
from .servers import suite as servers
from .sessions import suite as sessions
from .tls import suite as tls
from .wire import suite as wire

SUITES = {
    "k6": k6,
    "locust": locust,
    "builds": builds,
    "causes": causes,
    "evidence": evidence,
    "experiments": experiments,
    "imports": imports,
    "servers": servers,
    "tls": tls,
    "sessions": sessions,
    "wire": wire,
    "models": models,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    subparsers = parser.add_subparsers(dest="suite", required=True)
    for name, suite in SUITES.items():
        summary = str(suite.__doc__).partition("\n")[0]
        suite.add_arguments(subparsers.add_parser(name, help=summary, description=suite.__doc__))
    return parser.parse_args()


def exit_on_signal(number: int, _frame: FrameType | None) -> None:
    Process.kill_all()
    sys.exit(128 + number)


def main() -> int:
    # A background job ignores SIGINT. The handler also keeps the tools from inheriting that, which matters because
    # some cases interrupt them.
    signal.signal(signal.SIGINT, exit_on_signal)
    signal.signal(signal.SIGTERM, exit_on_signal)
    clean_own_environment()

    options = parse_arguments()
    try:
        return 0 if SUITES[options.suite].run(options) else 1
    except CannotCompare as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    finally:
        Process.kill_all()
