"""Finds out whether a locustfile decides on its own exit code, so that its test cannot pass without its listeners."""

from __future__ import annotations

import ast
from collections.abc import Iterable
from typing import Any

from .errors import is_own

EVENTS_OF_STOP = ("test_stopping", "test_stop", "quitting", "quit")
EXITS = frozenset(["exit", "_exit", "SystemExit"])
# locust-plugins always adds its listener, which does nothing without one of these options.
PLUGIN_CHECKS = ("check_rps", "check_fail_ratio", "check_avg_response_time")


def has_plugin_check(parser: Any, options: Any) -> bool:
    return any(getattr(options, name, None) != parser.get_default(name) for name in PLUGIN_CHECKS)


def can_fail_test(sources: Iterable[str], events: Any) -> bool:
    """Looks at the source of the test's own modules, and at the listeners that libraries have added."""
    own_listeners = set()
    for name in EVENTS_OF_STOP:
        for listener in getattr(events, name)._handlers:
            code = getattr(listener, "__code__", None)
            if code and is_own(code.co_filename):
                own_listeners.add(code.co_name)
            elif code and "process_exit_code" in code.co_names and listener.__module__ != "locust_plugins":
                return True
    return any(source_can_fail_test(source, own_listeners) for source in sources)


def source_can_fail_test(source: str, listeners: set[str]) -> bool:
    nodes = list(ast.walk(ast.parse(source.lstrip("\ufeff"))))

    # Many files only set the code to 0, in order to allow failed requests.
    set_to_zero: set[ast.AST] = set()
    for node in nodes:
        if isinstance(node, ast.Assign) and isinstance(node.value, ast.Constant) and not node.value.value:
            set_to_zero.update(node.targets)

    for node in nodes:
        if names_exit_code(node) and node not in set_to_zero:
            return True
        is_function = isinstance(node, (ast.FunctionDef, ast.Lambda))
        if is_function and getattr(node, "name", "<lambda>") in listeners and any(map(fails_process, ast.walk(node))):
            return True
    return False


def names_exit_code(node: ast.AST) -> bool:
    """Whether a node is the target of an assignment to the exit code, or its name for `setattr`."""
    if isinstance(node, ast.Attribute):
        return node.attr == "process_exit_code" and isinstance(node.ctx, ast.Store)
    return isinstance(node, ast.Constant) and node.value == "process_exit_code"


def fails_process(node: ast.AST) -> bool:
    """An exception in a listener makes Locust exit with 2."""
    return isinstance(node, (ast.Assert, ast.Raise)) or getattr(node, "attr", getattr(node, "id", None)) in EXITS
