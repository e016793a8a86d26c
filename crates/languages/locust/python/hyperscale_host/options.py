"""Locust reads its own flags, variables, and configuration files. This checks and forwards the result."""

from __future__ import annotations

import pickle
from argparse import Namespace
from base64 import b64decode, b64encode
from collections.abc import Callable
from functools import cache
from typing import Any

import configargparse
import locust.main
from locust import argument_parser
from locust.env import Environment
from locust.rpc import Message

from .config_files import open_config
from .errors import Refusal

# Only the first process writes results.
OF_FIRST = "csv_prefix stats_history_enabled html_file json json_file print_stats master config".split()
OF_FIRST += ["autostart", "autoquit"]
# The built-in options that Locust's master sends to its workers.
PASSED_AT_START = ("expect_workers", "tags", "exclude_tags")
# The default of each option, including those that the file has added.
DEFAULTS: dict[str, Any] = {}


def replace_parser(parse: Callable[[Any, Callable[[list[str]], Namespace]], Namespace]) -> None:
    """Calls `parse` once, with the parser and its real function, after the file has added its flags."""
    real = argument_parser.LocustArgumentParser.parse_args
    parsed: list[Namespace] = []

    def parse_args(parser: Any, *_: Any, **__: Any) -> Namespace:
        if not parsed:
            DEFAULTS.update((action.dest, action.default) for action in parser._actions)
            parsed.append(parse(parser, lambda words: real(parser, words)))
        return parsed[0]

    argument_parser.LocustArgumentParser.parse_args = parse_args
    # Locust's parsers open their configuration files with the `open` of this module.
    configargparse.open = open_config

    # Older versions of Locust parse durations after the options, when our defaults are already numbers.
    if parse_timespan := getattr(locust.main, "parse_timespan", None):
        locust.main.parse_timespan = lambda time: parse_timespan(time) if isinstance(time, str) else time  # type: ignore[attr-defined]


@cache
def built_in() -> dict[str, Any]:
    parser = argument_parser.get_empty_argument_parser()
    argument_parser.setup_parser_arguments(parser)
    return {action.dest: action for action in parser._actions}


def split(parser: Any, words: list[str], own_flags: dict[str, bool]) -> tuple[list[str], list[str]]:
    """The words for Locust, and those for Hyperscale. A flag that the file defines is Locust's."""
    theirs: list[str] = []
    ours: list[str] = []
    is_value = False
    for word in words:
        flag, equals, _ = word.partition("=")
        is_ours = not is_value and flag in own_flags and flag not in parser._option_string_actions
        (ours if is_ours or is_value else theirs).append(word)
        is_value = is_ours and own_flags[flag] and not equals
    return theirs, ours


def choose_mode(options: Namespace, is_like_locust: bool) -> str:
    """Returns a `Mode` of `first_process.rs`."""
    if not is_like_locust:
        for name in ("master", "worker", "headful"):
            if getattr(options, name):
                raise Refusal(f"--{name} works only with `hyperscale locust`")
        options.headless = True
        options.autostart = False
        options.autoquit = -1

    if options.master:
        return "master"
    if options.worker:
        return "worker"
    return "headless" if options.headless and not options.headful else "web_ui"


def of_environment(environment: Environment) -> Namespace:
    assert isinstance(environment.parsed_options, Namespace)
    return environment.parsed_options


def track_user_classes() -> list[str]:
    """Returns a list that gets the names of the user classes when Locust loads the files.

    It stays empty with older versions of Locust, which then report an unknown class themselves.
    """
    names: list[str] = []
    load: Any = getattr(locust.main, "merge_locustfiles_content", None)

    def load_and_track(*arguments: Any, **keywords: Any) -> Any:
        content = load(*arguments, **keywords)
        names.extend(content[0])
        return content

    if load:
        locust.main.merge_locustfiles_content = load_and_track
    return names


def check_user_classes(selected: list[str], available: list[str]) -> None:
    for name in selected:
        if available and name not in available:
            raise Refusal(f"the locustfile has no user class `{name}`; use one of: {', '.join(available)}")


def of_file(options: Namespace) -> dict[str, Any]:
    return {name: value for name, value in vars(options).items() if name not in built_in()}


def given_of_file(options: Namespace) -> dict[str, str]:
    """The file's own options whose values come from outside the file."""
    own = of_file(options).items()
    return {name: str(it) for name, it in own if type(it) in (str, int) and str(it) != str(DEFAULTS.get(name))}


def pack(options: Namespace, is_local: bool) -> dict[str, str]:
    packed = {}
    for name, value in vars(options).items():
        is_default = name in built_in() and name != "user_classes" and value == built_in()[name].default
        if not (is_default or name in OF_FIRST or (name == "logfile" and not is_local)):
            try:
                packed[name] = b64encode(pickle.dumps(value, protocol=4)).decode()
            except Exception as error:
                raise Refusal(f"the option `{name}` cannot be passed to other processes: {error}") from error
    return packed


def of_worker(parser: Any, packed: dict[str, str]) -> Namespace:
    values = {it.dest: it.default for it in parser._actions if it.dest not in ("help", "version")}
    values.update({name: pickle.loads(b64decode(value)) for name, value in packed.items()})
    return Namespace(**{**values, "worker": True})


def change_to_worker(options: Namespace, is_like_locust: bool) -> None:
    """Changes the options in a process that was forked from the master."""
    for name in OF_FIRST:
        if name in built_in() and name != "config":
            setattr(options, name, built_in()[name].default)
    options.worker = True
    # With `hyperscale run`, the file may have been written for a single process, which knows the run time.
    if is_like_locust:
        options.run_time = None


def at_start(environment: Any, before_listeners: dict[str, Any]) -> dict[str, Any]:
    """What the master's listeners may have changed for its workers."""
    options = environment.parsed_options
    passed = {"host": environment.host, "stop_timeout": environment.stop_timeout}
    candidates = {**of_file(options), **{name: getattr(options, name) for name in PASSED_AT_START}}
    for name, value in candidates.items():
        # A message turns a tuple into a list, so workers keep their own copy of such a value unless it is outdated.
        is_replaced = value is not before_listeners.get(name)
        if is_plain_data(value) or (is_replaced and fits_in_message(value)):
            passed[name] = value
    return passed


def fits_in_message(value: Any) -> bool:
    try:
        Message.unserialize(Message("", value, "").serialize())
    except Exception:  # The type of the error depends on the version of Locust and on optional packages.
        return False
    return True


def is_plain_data(value: Any) -> bool:
    """Whether a value survives Locust's messages unchanged."""
    if type(value) is list:
        return all(map(is_plain_data, value))
    if type(value) is dict:
        return all(map(is_plain_data, [*value, *value.values()]))
    return value is None or type(value) in (str, int, float, bool)
