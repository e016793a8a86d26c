"""Describes a loaded locustfile for `description.rs`."""

from __future__ import annotations

import json
import sys
from argparse import Namespace
from itertools import cycle
from types import SimpleNamespace
from typing import Any

from locust import TaskSet, User

from . import options, own_verdict, package, schedule, shared_state
from .errors import Refusal
from .uploads import Uploads, shown

# The defaults of `hyperscale run`, as for other tests.
USERS, SECONDS, ITERATIONS_MAX_S, GRACEFUL_STOP_S = 10, 10, 600, 30
MARKS_MAX = 10_000


def add_defaults(parsed: Namespace, settings: dict[str, Any], has_shape: bool) -> None:
    pace, settings["users"] = settings["pace"], parsed.num_users
    if settings["seconds"]:
        parsed.run_time = settings["seconds"]
    if pace != "users":
        parsed.stop_timeout = parsed.stop_timeout or GRACEFUL_STOP_S
    if settings["is_like_locust"]:
        return
    parsed.only_summary = True
    if parsed.exit_code_on_error:
        parsed.exit_code_on_error = settings["exit_code_of_failures"]
    if not has_shape or pace != "users":
        parsed.num_users = USERS if parsed.num_users is None else parsed.num_users
        parsed.spawn_rate = parsed.spawn_rate or max(parsed.num_users, 1)
        parsed.run_time = parsed.run_time or (ITERATIONS_MAX_S if "iterations" in pace else SECONDS)


def limit_processes(settings: dict[str, Any], fork_hazard: str | None) -> None:
    """Runs a file in one process if it would not work in several, unless the user has asked for them."""
    if not settings["may_use_one_process"] or settings["processes"] in (None, 1):
        return

    code = package.Code([])
    # A file that uses a master is written for several processes.
    if code.use_of_master():
        return

    reason = fork_hazard
    if code.sets_exit_code() and (variable := shared_state.variable_behind_exit_code(code.modules.values())):
        reason = f"its exit code depends on `{variable}`, of which each process would have its own copy"
    elif settings["has_terminal"] and code.may_prompt_after_import():
        reason = "each process would repeat its prompts"
    if reason:
        settings["processes"] = 1
        settings["warnings"].append(f"the locustfile runs in one process, because {reason}; --cores overrides that")


def of_test(environment: Any, settings: dict[str, Any]) -> tuple[dict[str, Any], schedule.Timeline]:
    parsed, pace, warnings = environment.parsed_options, settings["pace"], settings["warnings"]
    for kind in environment.user_classes:
        if kind.run is not User.run:
            raise Refusal(f"`{kind.__name__}` is a pytest function or replaces `User.run`; write it with `@task`")
    parsed.num_users, parsed.spawn_rate = 1 if parsed.num_users is None else parsed.num_users, parsed.spawn_rate or 1
    shape = schedule.Shape(environment) if environment.shape_class and pace == "users" else None
    if shape:
        planned = schedule.of_shape(shape, settings["directory"])
    else:
        order = [parsed.num_users, parsed.spawn_rate if pace == "users" else max(parsed.num_users, 1), None]
        seconds = parsed.run_time or schedule.ENDLESS_S
        planned = schedule.simulate(environment, lambda *_: (order, float("inf")), seconds)
    if environment.stop_timeout > GRACEFUL_STOP_S:
        warnings.append(f"workers cut --stop-timeout to their `stop_limit`, by default {GRACEFUL_STOP_S} s")
    if pace == "once":
        take_turns(environment)
    code = package.Code(environment.parsed_locustfiles)
    can_fail_test = own_verdict.can_fail_test(code.modules.values(), environment.events)
    settings["has_own_verdict"] = can_fail_test or settings["has_plugin_check"]
    variables = {**code.variables(), **settings["variables"]}
    values = {**variables, **{name: value for name, value in options.of_file(parsed).items() if type(value) is str}}
    uploads = select_uploads(code, values, settings)
    launch, private = launch_of(code, uploads, settings, planned) if parsed.master else ({}, {})
    private.update(variables=variables, options=settings["options"], command_line=settings["command_line"])
    place = "first_process" if not parsed.master else "machine" if settings["processes"] else "cluster"
    path = code.locustfiles[0]
    test = {
        "name": path.parent.name or path.stem if path.stem == "locustfile" else path.stem,
        "classes": [of_class(kind, planned) for kind in environment.user_classes],
        "users": settings["users"],
        "seconds": planned["seconds"],
        "has_end": planned["seconds"] < schedule.ENDLESS_S,
        "short_ramp": planned["short_ramp"],
        "stop_seconds": environment.stop_timeout,
        "warmup_seconds": planned["marks"][0][0] if parsed.reset_stats and planned["marks"] else 0,
        "has_own_verdict": settings["has_own_verdict"],
        "may_prompt": settings["has_terminal"] and code.may_prompt_after_import(),
        "launch": {
            "place": place,
            "shares_output": place == "machine" and settings["is_like_locust"],
            "is_forked": settings["is_forked"],
            "settings": launch,
        },
        "private": json.dumps(private),
        "values": values,
        "files": {shown(path): size for path, size in uploads.sizes.items()} if uploads else {},
        "warnings": warnings,
    }
    return test, schedule.Timeline(environment, planned, shape)


def of_class(kind: Any, planned: dict[str, Any]) -> dict[str, Any]:
    return {
        "name": kind.__name__,
        "weight": kind.weight,
        "fixed_count": int(kind.fixed_count),
        "tasks": max(1, count_tasks(kind, set())),
        "changes": planned["changes"][kind.__name__],
    }


def count_tasks(holder: Any, seen: set[Any]) -> int:
    tasks = set(holder.tasks) - seen
    return sum(count_tasks(it, {*seen, it}) if hasattr(it, "tasks") else 1 for it in tasks)


def take_turns(environment: Any) -> None:
    """For `--debug` and `--smoke`: tasks run in their order, without waits."""
    environment._filter_tasks_by_tags()
    turns: dict[int, Any] = {}
    tasks: Any = sys.modules[TaskSet.__module__]
    tasks.random = SimpleNamespace(choice=lambda it: next(turns.setdefault(id(it), cycle(dict.fromkeys(it)))))
    TaskSet.wait_time = lambda _: 0


def select_uploads(code: package.Code, values: dict[str, str], settings: dict[str, Any]) -> Uploads | None:
    is_local = bool(settings["processes"])
    if is_local and not settings["lists_files"]:
        return None

    try:
        uploads = Uploads(code.locustfiles, code.modules, {*code.words, *values.values()})
    except (Refusal, OSError) as error:
        if not is_local:
            raise
        settings["warnings"].append(f"the test cannot be uploaded to a cluster: {error}")
        return None
    settings["warnings"] += uploads.warnings()
    return uploads


def launch_of(
    code: package.Code, uploads: Uploads | None, settings: dict[str, Any], planned: dict[str, Any]
) -> tuple[Any, Any]:
    """The settings of the other processes: those that are stored with the plan, and the private ones."""
    use, paths = code.use_of_master(), [str(it) for it in code.locustfiles]
    if use and not settings["has_coordinator"]:
        raise Refusal(f"the locustfile needs a master for {use}; add --watch, so that this command is one")
    launch = {name: settings[name] for name in ("has_coordinator", "has_own_verdict", "is_like_locust", "pace")}
    # `run` starts workers without being asked to, and a rate would replace the users of a worker that has quit.
    launch.update(workers_quit_alone=settings["is_like_locust"] and settings["pace"] == "users")
    launch.update(needs_coordinator=bool(use), marks=planned["marks"][:MARKS_MAX])
    # A listener in a library, whose source is not among the modules, probably reads them too.
    may_use_library = settings["has_plugin_check"] or not code.sets_exit_code()
    launch.update(reads_statistics=may_use_library or any(".stats" in text for text in code.modules.values()))
    launch.update(reads_worker_index=any("worker_index" in text for text in code.modules.values()))
    passes_exit_code = settings["has_own_verdict"] and settings["has_coordinator"] and not settings["is_like_locust"]
    launch.update(needs_all_statistics=passes_exit_code and launch["reads_statistics"])
    if settings["processes"] or not uploads:
        return launch, {"interpreter": sys.executable, "start_in": settings["start_in"], "locustfiles": paths}
    archive = code.archive(uploads, settings["directory"])
    return {**launch, **archive, **package.packages(paths, settings["directory"])}, {}
