"""Detects changes to the library code that the engine takes the place of.

A locustfile can replace any function between its session and the socket, at any time. The engine
would ignore that change, and might send the load to another server. So each request first asks a
`PatchDetector` whether the libraries are still as they were before the file was imported.

Comparing all of their attributes takes longer than a request, so there are three checks:

- Modules report each assignment to one of their attributes.
- Classes cannot do that. Up to Python 3.12, `ClassProbes` notices their changes. Later versions
  need a comparison of all their attributes, which takes a few microseconds.
- A full scan follows when either check notices something. It also runs every second, to find
  direct writes to a module's `__dict__`.
"""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from operator import attrgetter, is_
from time import perf_counter
from types import FunctionType, MethodType, ModuleType
from typing import Any

SCAN_INTERVAL_S = 1.0
STANDARD_LIBRARY = os.path.dirname(os.__file__)
STOCK_PACKAGES = frozenset(
    [*"gevent geventhttpclient greenlet locust packaging requests urllib3 typing_extensions".split(), __package__]
)
# Python adds the first three by itself. Many files replace the last one, which only `urllib` reads.
HARMLESS_NAMES = frozenset(["__slotnames__", "__annotations__", "__warningregistry__", "_create_default_https_context"])
MISSING = object()
flags_of = attrgetter("__flags__")


class WatchedModule(ModuleType):
    """The class of the modules that a detector watches."""

    def __setattr__(self, name: str, value: Any) -> None:
        super().__setattr__(name, value)
        for detector in detectors:
            detector.next_scan_at = 0.0


@dataclass
class Snapshot:
    """The attributes of a module or a class, or the items of a table, before the locustfile ran."""

    name: str
    live: Any
    original: Any
    # A new attribute of a class can override an inherited one. No code reads a new attribute of a module.
    allows_additions: bool = False

    def changed_names(self) -> list[str]:
        if isinstance(self.live, list):
            return [] if self.live == self.original else [self.name]

        # This comparison runs in C, and settles the usual case.
        if [*self.live] == [*self.original] and all(map(is_, [*self.live.values()], self.original.values())):
            return []

        names = self.original if self.allows_additions else {**self.original, **self.live}
        changed = [name for name in names if self.live.get(name, MISSING) is not self.original.get(name, MISSING)]
        return [f"{self.name}.{name}" for name in changed if name not in HARMLESS_NAMES]

    def foreign_names(self) -> list[str]:
        """Returns the attributes that were replaced before the snapshot, for example by `sitecustomize`."""
        attributes = self.original if isinstance(self.original, dict) else {}
        return [f"{self.name}.{name}" for name, value in attributes.items() if is_foreign_code(value)]


class ClassProbes:
    """Notices assignments to classes without reading their attributes.

    CPython caches attribute lookups. When a class changes, it clears `Py_TPFLAGS_VALID_VERSION_TAG`
    in the flags of all subclasses, and sets it again at the next lookup in each. A probe is a
    private subclass, so its flag stays cleared until `reset` looks something up.
    """

    def __init__(self, classes: list[type]) -> None:
        bases = {base for kind in classes for base in kind.__mro__[1:]}
        self.probes: list[type] = []
        for kind in classes:
            if kind not in bases:
                self.watch_class(kind)
        self.reset()

    def watch_class(self, kind: type) -> None:
        """Each request reads all probes, so a probe inherits from as many classes as it can."""
        for index, probe in enumerate(self.probes):
            with suppress(TypeError):  # Classes with different layouts in C cannot have a common subclass.
                self.probes[index] = type("Probe", (probe, kind), {})
                return
        self.probes.append(type("Probe", (kind,), {}))

    def reset(self) -> None:
        for probe in self.probes:
            hasattr(probe, "any_name")
        self.flags = [*map(flags_of, self.probes)]

    def have_changed(self) -> bool:
        return self.flags != [*map(flags_of, self.probes)]

    @classmethod
    def are_supported(cls) -> bool:
        """Tries a probe twice, because the flag is an implementation detail of the interpreter."""
        sample: Any = type("Sample", (), {})
        probes = cls([sample])
        for value in range(2):
            sample.attribute = value
            if not probes.have_changed():
                return False
            probes.reset()
        return True


class PatchDetector:
    def __init__(
        self, modules: Iterable[str], classes: list[type], tables: dict[str, Any], ignored: Iterable[str] = ()
    ) -> None:
        """`tables` are lists and dictionaries that code can change in place. `ignored` are qualified names."""
        self.ignored = frozenset(ignored)
        self.snapshots = [Snapshot(name, table, table.copy()) for name, table in tables.items()]
        for kind in classes:
            # `vars` returns a read-only proxy, which refers to the real dictionary.
            (attributes,) = gc.get_referents(vars(kind))
            self.snapshots.append(Snapshot(f"{kind.__module__}.{kind.__name__}", attributes, attributes.copy()))

        if ClassProbes.are_supported():
            self.probes = ClassProbes(classes)
            self.polled = tuple(tables.values())
        else:
            self.probes = ClassProbes([])
            self.polled = tuple(snapshot.live for snapshot in self.snapshots)

        for name in modules:
            module = sys.modules[name]
            if type(module) is ModuleType:
                module.__class__ = WatchedModule
            self.snapshots.append(Snapshot(name, vars(module), vars(module).copy(), allows_additions=True))

        self.patched_at_startup = [name for snapshot in self.snapshots for name in snapshot.foreign_names()]
        self.scanned_values: list[Any] = []
        self.next_scan_at = 0.0
        self.patched: str | None = None
        detectors.append(self)

    def add_to_scans(self, *classes: type) -> None:
        """Watches more classes without a cost for each request. A change is noticed within a second."""
        self.snapshots += [Snapshot(kind.__name__, vars(kind), vars(kind).copy()) for kind in classes]

    def patched_name(self) -> str | None:
        """Returns the qualified name of one changed attribute, or None if everything is stock."""
        values = gc.get_referents(*self.polled)  # This is the fastest way to list the values of many dictionaries.
        is_unchanged = values == self.scanned_values
        if is_unchanged and values and "wrapt" in sys.modules:
            # Tracing libraries patch with the proxies of `wrapt`, which equal the function that they wrap.
            is_unchanged = all(map(is_, values, self.scanned_values))

        if not is_unchanged or self.probes.have_changed() or perf_counter() >= self.next_scan_at:
            self.probes.reset()
            self.scanned_values = values
            self.next_scan_at = perf_counter() + SCAN_INTERVAL_S
            self.patched = self.scan()
        return self.patched

    def scan(self) -> str | None:
        changed = [name for snapshot in self.snapshots for name in snapshot.changed_names()]
        return next((name for name in changed + self.patched_at_startup if name not in self.ignored), None)


detectors: list[PatchDetector] = []


def is_foreign_code(value: Any) -> bool:
    """Whether this is a function or a class from outside the standard library and Locust's dependencies."""
    kind = type(value)
    if kind is MethodType:
        return is_foreign_code(value.__func__)
    if kind is FunctionType:
        # `functools.wraps` copies `__module__`, but a wrapper keeps its own globals.
        return not is_stock_module(value.__globals__.get("__name__", ""))
    if issubclass(kind, type):
        return not (issubclass(value, BaseException) or is_stock_module(value.__module__))
    if kind is partial or kind.__name__.endswith("FunctionWrapper"):
        return True
    # Cython's functions have a type without a module.
    is_cython = kind.__name__ == "cython_function_or_method"
    return callable(value) and not is_stock_module(str(value.__module__ if is_cython else kind.__module__))


def is_stock_module(name: str) -> bool:
    if name.partition(".")[0] in STOCK_PACKAGES or name in sys.builtin_module_names:
        return True
    path = getattr(sys.modules.get(name), "__file__", None) or ""
    return path.startswith(STANDARD_LIBRARY) and "-packages/" not in path and name not in ("site", "sitecustomize")
