"""What a worker process knows of its job."""

from __future__ import annotations

from typing import TypedDict

from .redirects import HeaderWords


class OptionalSettings(TypedDict, total=False):
    # Only if the test sets `run.seed`.
    seed: int
    # Only if the files come in an archive.
    import_from: list[str]
    secret_files: dict[str, str]


class WorkerSettings(OptionalSettings):
    # From `description.launch_of`, on the client.
    command_line: list[str]
    has_coordinator: bool
    has_own_verdict: bool
    is_directed: bool
    is_like_locust: bool
    locustfiles: list[str]
    marks: list[tuple[float, int, int]]
    needs_all_statistics: bool
    needs_coordinator: bool
    options: dict[str, str]
    pace: str
    reads_statistics: bool
    reads_worker_index: bool
    start_in: str
    workers_quit_alone: bool

    # From the machine that starts the process.
    directory: str
    header_words: HeaderWords
    home: str | None
    is_replacement: bool
    sockets: list[int]
