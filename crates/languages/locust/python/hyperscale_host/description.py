"""Describes a loaded locustfile for `description.rs`."""

from __future__ import annotations

import json
import logging
import os
import sys
from argparse import Namespace
from itertools import cycle
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from locust import LoadTestShape, TaskSet, User
from locust.env import Environment

from . import files, options, own_verdict, package, planned_shape, schedule, shared_state
from .errors import Refusal
from .uploads import Uploads, shown
from .users import is_pytest_function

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
    parsed.exit_code_on_error = 0  # Hyperscale's own verdict limits the failures.
    if not has_shape or pace != "users":
        parsed.num_users = USERS if parsed.num_users is None else parsed.num_users
        parsed.spawn_rate = parsed.spawn_rate or max(parsed.num_users, 1)
        parsed.run_time = parsed.run_time or (ITERATIONS_MAX_S if "iterations" in pace else SECONDS)


def limit_processes(settings: dict[str, Any], fork_hazard: str | None, has_shape: bool) -> None:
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
    elif code.starts_users():
        reason = "it changes the number of users, which a worker process cannot do"
    elif has_shape and (variable := shared_state.variable_behind_shape(code.modules.values())):
        reason = f"its shape depends on `{variable}`, of which each process would have its own copy"
    elif settings["has_terminal"] and code.may_prompt_after_import():
        reason = "each process would repeat its prompts"
    if reason:
        settings["processes"] = 1
        settings["warnings"].append(f"the locustfile runs in one process, because {reason}; --cores overrides that")


def check_classes(environment: Environment) -> None:
    for kind in environment.user_classes:
        if kind.run is not User.run and not is_pytest_function(kind):
            raise Refusal(f"`{kind.__name__}` replaces `User.run`; write it with `@task`")


def choose_load_source(environment: Environment, settings: dict[str, Any], code: package.Code) -> str:
    """Returns a `LoadSource` of `description.rs`."""
    if settings["pace"] != "users" or settings["live_control"] == "unavailable":
        return "plan"
    if settings["mode"] != "headless" or environment.shape_class or code.may_change_mix_at_start():
        return "runner"

    # On this machine, commands cost nothing, and a library may call the runner too.
    has_keyboard = settings["live_control"] == "for_keyboard" and os.isatty(0)
    may_be_controlled = (
        settings["processes"] or settings["users"] == 0 or (has_keyboard and fills_all_workers(environment, settings))
    )
    return "plan_then_runner" if code.starts_users() or (settings["is_like_locust"] and may_be_controlled) else "plan"


def fills_all_workers(environment: Environment, settings: dict[str, Any]) -> bool:
    """A directed job prepares each class everywhere. With few users, it would need idle workers, or crowd one."""
    users = settings["users"] or 1
    dispatcher = schedule.new_dispatcher(environment)
    dispatcher.new_dispatch(users, users)
    counts = schedule.next_step_at_once(dispatcher).values()

    needed: int = max(settings["requested_spread"] or 1, 2 if len(counts) > 1 else 1)
    return min(counts, default=0) >= needed


def simulated_runner(
    environment: Environment, shape: LoadTestShape, code: package.Code
) -> planned_shape.SimulatedRunner:
    if variable := shared_state.variable_behind_shape(code.modules.values()):
        planned_shape.refuse(f"depends on `{variable}`, which changes during the test")
    return planned_shape.SimulatedRunner(environment, shape)


def warmup_seconds(
    environment: Environment, settings: dict[str, Any], code: package.Code, planned: dict[str, Any]
) -> float:
    """With --reset-stats, the first ramp is the warm-up. The job must know its length before it starts."""
    warning = "--reset-stats resets only Locust's statistics; add --set run.warmup=30s for Hyperscale's"
    if settings["mode"] != "headless":
        settings["warnings"].append(warning)
        return 0

    if environment.shape_class and settings["load_source"] == "runner":
        try:
            runner = simulated_runner(environment, environment.shape_class, code)
            planned = planned_shape.forecast_first_ramp(runner, settings["directory"])
        except Refusal:
            settings["warnings"].append(f"the shape cannot be evaluated before the test, so {warning}")
            return 0
    return float(planned["marks"][0][0]) if planned["marks"] else 0


def describe_stopped_shape(environment: Environment, shape: LoadTestShape, directory: str) -> dict[str, Any]:
    """Returns a `ShapeEnd` of `shape_end.rs`, for a shape that has not reached its own end."""
    elapsed = shape.get_run_time()
    try:
        runner = simulated_runner(environment, shape, package.Code(environment.parsed_locustfiles or []))
        remaining = planned_shape.forecast_remainder(runner, directory)["seconds"]
    except Refusal:
        logging.getLogger("locust.main").warning("The shape cannot be evaluated in advance, so its end is unknown")
        return {}

    if remaining >= schedule.ENDLESS_S:
        return {"is_endless": True}
    return {"remaining_fraction": remaining / (elapsed + remaining)}


def plan_load(environment: Environment, settings: dict[str, Any], code: package.Code) -> dict[str, Any]:
    """If the runner decides on the users, the result only sizes the job and limits its duration."""
    parsed = options.of_environment(environment)
    shape = environment.shape_class if settings["pace"] == "users" else None

    needs_plan = settings["load_source"] == "plan"
    needs_runner = settings["mode"] != "headless" or code.starts_users() or code.may_change_mix_at_start()
    prefers_plan = settings["live_control"] == "last_resort" and not (needs_plan or needs_runner)

    # `hyperscale plan` shows what the shape will probably do.
    if shape and (needs_plan or prefers_plan or settings["lists_files"]):
        try:
            runner = simulated_runner(environment, shape, code)
            planned = planned_shape.plan(runner, settings["directory"], is_forecast=prefers_plan)
        except Refusal:
            if needs_plan:
                raise
            effect = "cannot move to another datacenter" if prefers_plan else "is not shown"
            settings["warnings"].append(f"the shape cannot be evaluated before the test, so its load {effect}")
        else:
            settings["load_source"] = "plan"
            return planned

    users = 1 if parsed.num_users is None else parsed.num_users
    is_fixed = settings["mode"] == "headless" and not shape
    has_ramp = is_fixed and settings["pace"] == "users"
    order = schedule.Order(users, (parsed.spawn_rate or 1) if has_ramp else max(users, 1))
    seconds = parsed.run_time if is_fixed and parsed.run_time else schedule.ENDLESS_S

    planned = schedule.simulate(environment, lambda *_: (order, float("inf")), seconds)
    return {**planned, "order": order if has_ramp else None}


def of_test(environment: Environment, settings: dict[str, Any]) -> tuple[dict[str, Any], schedule.Timeline]:
    parsed = options.of_environment(environment)
    pace = settings["pace"]
    warnings = settings["warnings"]
    code = package.Code(environment.parsed_locustfiles or [])
    settings["starts_users"] = code.starts_users()
    settings["load_source"] = choose_load_source(environment, settings, code)
    planned = plan_load(environment, settings, code)
    timeline = schedule.Timeline({} if settings["load_source"] == "runner" else planned)

    classes = environment.user_classes
    if settings["mode"] == "worker" or parsed.class_picker:
        available: dict[str, Any] = environment.available_user_classes or {}
        classes = list({**available, **environment.user_classes_by_name}.values())
    if environment.stop_timeout > GRACEFUL_STOP_S:
        warnings.append(f"workers cut --stop-timeout to their `stop_limit`, by default {GRACEFUL_STOP_S} s")
    if pace == "once":
        take_turns(environment)
    can_fail_test = own_verdict.can_fail_test(code.modules.values(), environment.events)
    settings["has_own_verdict"] = can_fail_test or settings["has_plugin_check"]
    variables = {**code.variables(), **settings["variables"]}
    values = {**variables, **{name: value for name, value in options.of_file(parsed).items() if type(value) is str}}
    uploads = select_uploads(code, values, settings, {Path(it) for _, it in files.outputs(parsed)})
    launch, private = launch_of(code, uploads, settings, timeline) if parsed.master else ({}, {})
    private.update(variables=variables, options=settings["options"], command_line=settings["command_line"])
    place = "first_process" if not parsed.master else "machine" if settings["processes"] else "cluster"
    path = code.locustfiles[0]
    test = {
        "name": path.parent.name or path.stem if path.stem == "locustfile" else path.stem,
        "classes": [of_class(kind, planned) for kind in classes],
        "load_source": settings["load_source"],
        "processes": settings["processes"],
        "users": settings["users"],
        "seconds": planned["seconds"],
        "has_end": planned["seconds"] < schedule.ENDLESS_S,
        "short_ramp": planned["short_ramp"],
        "stop_seconds": environment.stop_timeout,
        "warmup_seconds": warmup_seconds(environment, settings, code, planned) if parsed.reset_stats else 0,
        "has_own_verdict": settings["has_own_verdict"],
        "may_prompt": settings["has_terminal"] and code.may_prompt_after_import(),
        "launch": {
            "place": place,
            "shares_output": place == "machine" and settings["is_like_locust"],
            "is_forked": settings["is_forked"],
            "settings": launch,
        },
        "private": json.dumps(private),
        "variables": variables,
        "variable_names": sorted(word for word in code.words if word.isidentifier()),
        "reads_any_variable": code.may_read_any_variable(),
        "custom_options": options.given_of_file(parsed),
        "files": {shown(path): size for path, size in uploads.sizes.items()} if uploads else {},
        "warnings": warnings,
    }
    return test, timeline


def of_class(kind: Any, planned: dict[str, Any]) -> dict[str, Any]:
    return {
        "name": kind.__name__,
        "weight": kind.weight,
        "fixed_count": int(kind.fixed_count),
        "tasks": max(1, count_tasks(kind, set())),
        "changes": planned["changes"].get(kind.__name__, []),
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


def select_uploads(
    code: package.Code, values: dict[str, str], settings: dict[str, Any], outputs: set[Path]
) -> Uploads | None:
    is_local = bool(settings["processes"])
    if is_local and not settings["lists_files"]:
        return None

    try:
        uploads = Uploads(code.locustfiles, code.modules, {*code.words, *values.values()}, outputs)
    except (Refusal, OSError) as error:
        if not is_local:
            raise
        settings["warnings"].append(f"the test cannot be uploaded to a cluster: {error}")
        return None
    settings["warnings"] += uploads.warnings()
    return uploads


def launch_of(
    code: package.Code, uploads: Uploads | None, settings: dict[str, Any], timeline: schedule.Timeline
) -> tuple[Any, Any]:
    """The settings of the other processes: those that are stored with the plan, and the private ones."""
    use, paths = code.use_of_master(), [str(it) for it in code.locustfiles]
    if use and settings["has_two_builds"]:
        raise Refusal(f"the locustfile needs a master for {use}, so it cannot run with --against")
    if use and not settings["has_coordinator"]:
        raise Refusal(f"the locustfile needs a master for {use}; add --watch, so that this command is one")
    launch = {name: settings[name] for name in ("has_coordinator", "has_own_verdict", "is_like_locust", "pace")}
    # `run` starts workers without being asked to, and a rate would replace the users of a worker that has quit.
    launch.update(workers_quit_alone=settings["is_like_locust"] and settings["pace"] == "users")
    launch.update(needs_coordinator=bool(use), marks=timeline.marks[::-1][:MARKS_MAX])
    launch.update(is_directed=settings["load_source"] != "plan")
    # A listener in a library, whose source is not among the modules, probably reads them too.
    may_use_library = settings["has_plugin_check"] or not code.sets_exit_code()
    launch.update(reads_statistics=may_use_library or any(".stats" in text for text in code.modules.values()))
    launch.update(reads_worker_index=any("worker_index" in text for text in code.modules.values()))
    passes_exit_code = settings["has_own_verdict"] and settings["has_coordinator"] and not settings["is_like_locust"]
    launch.update(needs_all_statistics=passes_exit_code and launch["reads_statistics"])
    if settings["processes"] or not uploads:
        return launch, {"interpreter": sys.executable, "start_in": settings["start_in"], "locustfiles": paths}
    archive, secret_files = code.archive(uploads, settings["directory"])
    packages, sources = package.packages(paths, settings["directory"])
    return {**launch, **archive, **packages}, {**sources, "secret_files": secret_files}
