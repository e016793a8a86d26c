"""Finds out whether an exit code or a shape depends on data that users collect in a global variable."""

from __future__ import annotations

import ast
from collections.abc import Iterable

MUTATING_METHODS = frozenset(["add", "append", "appendleft", "extend", "insert", "put", "setdefault", "update"])


def variable_behind_exit_code(sources: Iterable[str]) -> str | None:
    """Returns a global name that one function changes, and that another one reads to set `process_exit_code`."""
    read: set[str] = set()
    changed: set[str] = set()
    for source in sources:
        for function in ast.walk(ast.parse(source.lstrip("\ufeff"))):
            if not isinstance(function, ast.FunctionDef):
                continue
            nodes = list(ast.walk(function))
            if any(isinstance(node, ast.Attribute) and node.attr == "process_exit_code" for node in nodes):
                read |= global_names(nodes)
            else:
                changed |= global_names(nodes).intersection(map(changed_name, nodes))
    return min(read & changed, default=None)


def variable_behind_shape(sources: Iterable[str]) -> str | None:
    """Returns a global name that a shape reads, and that a method or a listener changes during the test."""
    read: set[str] = set()
    changed: set[str] = set()
    for source in sources:
        for definition in ast.parse(source.lstrip("\ufeff")).body:
            functions = [node for node in ast.walk(definition) if isinstance(node, ast.FunctionDef)]
            is_class = isinstance(definition, ast.ClassDef)
            is_shape = is_class and any(function.name == "tick" for function in functions)

            for function in functions:
                nodes = list(ast.walk(function))
                if is_shape:
                    read |= global_names(nodes) | {getattr(definition, "name", "")}
                elif is_class or any(".init" not in ast.unparse(hook) for hook in function.decorator_list):
                    changed |= global_names(nodes).intersection(map(changed_name, nodes))
    return min(read & changed, default=None)


def global_names(nodes: list[ast.AST]) -> set[str]:
    """Returns the names in a function that are neither its parameters nor its local variables."""
    names = [node for node in nodes if isinstance(node, ast.Name)]
    assigned = {name.id for name in names if isinstance(name.ctx, ast.Store)}
    parameters = {node.arg for node in nodes if isinstance(node, ast.arg)}
    declared = {name for node in nodes if isinstance(node, ast.Global) for name in node.names}
    return ({name.id for name in names} - assigned - parameters) | declared


def changed_name(node: ast.AST) -> str | None:
    """Returns `totals` for the target of `totals["bad"] += 1`, and for `totals.append`."""
    is_assigned = isinstance(getattr(node, "ctx", None), ast.Store)
    if not (is_assigned or (isinstance(node, ast.Attribute) and node.attr in MUTATING_METHODS)):
        return None

    while isinstance(node, (ast.Attribute, ast.Subscript)):
        node = node.value
    return node.id if isinstance(node, ast.Name) else None
