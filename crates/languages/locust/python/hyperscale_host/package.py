"""What a test needs on other machines: its files, its variables, and a lock of its packages."""

from __future__ import annotations

import ast
import os
import re
import sys
import zipfile
from base64 import b64encode
from dataclasses import asdict
from functools import partial
from importlib.metadata import distributions
from pathlib import Path
from typing import Any

import locust

from . import indexes, install, upgrade
from .dependencies import Requirements, requirements_for_workers
from .errors import Refusal, is_own
from .uploads import ARCHIVE_BYTES_MAX, Uploads

QUOTED = re.compile(r"""(?=["']([^"'\n\0]{2,200})["'])""")
OF_MACHINE = re.compile(r"PATH|HOME|USER|PWD|SHELL|TMPDIR|HOSTNAME|LANG|VIRTUAL_ENV|PYTHON.*|LD_.*|XDG_.*")
COMPUTED_VARIABLE = re.compile(r"""\b(environ|getenv|expandvars)\b(?!(\[|\(|\.get\()\s*["']\w+["']\s*[\]),])""")
IMPORT = re.compile(r"(?m)^\s*(?:from|import)\s+(\w+)")
OF_MASTER = re.compile(r"\b(MasterRunner|WorkerRunner|send_message|register_message|worker_index|Distributor)\b")
RUNNER_START = re.compile(r"(?i)runner\.start\b|\.(start_shape|spawn_users|stop_users)\b")
CHANGE_OF_MIX = re.compile(r"\.(weight|fixed_count|user_classes)\s*=[^=]|\.user_classes\.(append|clear|pop|remove)")
PROMPT = re.compile(r"(?<![.\w])input\(|\bgetpass\(")


class Code:
    """The test's own modules, as far as it has imported them."""

    def __init__(self, locustfiles: list[str]) -> None:
        self.locustfiles = [Path(os.path.abspath(it)) for it in locustfiles]
        paths = [getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values())]
        own = {Path(os.path.abspath(it)) for it in paths if isinstance(it, str) and it.endswith(".py") and is_own(it)}
        self.modules = {it: it.read_text("utf-8", "replace") for it in {*own, *self.locustfiles} if it.is_file()}
        self.words = {word for text in self.modules.values() for word in QUOTED.findall(text)}

    def variables(self) -> dict[str, str]:
        """Those that it names, except for those that describe this machine."""
        return {name: it for name, it in os.environ.items() if name in self.words and not OF_MACHINE.fullmatch(name)}

    def may_read_any_variable(self) -> bool:
        """Whether it computes the name of a variable, or imports a package that may read any."""
        own = {part for path in self.modules for part in path.with_suffix("").parts}
        known = {"locust", "gevent", "requests", *getattr(sys, "stdlib_module_names", ()), *own}
        texts = self.modules.values()
        return any(COMPUTED_VARIABLE.search(text) or set(IMPORT.findall(text)) - known for text in texts)

    def starts_users(self) -> bool:
        return any(map(RUNNER_START.search, self.modules.values()))

    def may_change_mix_at_start(self) -> bool:
        return any("test_start" in text and CHANGE_OF_MIX.search(text) for text in self.modules.values())

    def sets_exit_code(self) -> bool:
        return any("process_exit_code" in text for text in self.modules.values())

    def may_prompt_after_import(self) -> bool:
        """Whether one of its functions calls `input` or `getpass`."""
        for text in filter(PROMPT.search, self.modules.values()):
            for node in ast.walk(ast.parse(text.lstrip("\ufeff"))):
                if isinstance(node, (ast.FunctionDef, ast.Lambda)) and PROMPT.search(ast.unparse(node)):
                    return True
        return False

    def use_of_master(self) -> str | None:
        for path, text in sorted(self.modules.items()):
            if found := OF_MASTER.search(text):
                return f"`{found[0]}` at {path.name}:{len(text[: found.end()].splitlines())}"
        return None

    def archive(self, uploads: Uploads, directory: str) -> tuple[dict[str, Any], dict[str, str]]:
        """Writes `files.zip`. Returns the paths within it, and the secret files that it lacks, in Base64."""
        root = os.path.commonpath([Path.cwd(), *uploads.sizes])
        target = Path(directory, "files.zip")
        secret = uploads.secret_files()
        with zipfile.ZipFile(target, "w") as archive:
            for path in sorted(uploads.sizes.keys() - secret):
                archive.writestr(zipfile.ZipInfo(os.path.relpath(path, root)), path.read_bytes(), zipfile.ZIP_DEFLATED)
        if target.stat().st_size > ARCHIVE_BYTES_MAX:
            raise uploads.too_large()
        used = [it for it in sys.path if any(module.is_relative_to(os.path.abspath(it)) for module in self.modules)]
        paths = {
            "start_in": os.path.relpath(".", root),
            "import_from": [os.path.relpath(it or ".", root) for it in used],
            "locustfiles": [os.path.relpath(it) for it in self.locustfiles],
        }
        return paths, {os.path.relpath(it, root): b64encode(it.read_bytes()).decode() for it in sorted(secret)}


def packages(locustfiles: list[str], directory: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """What workers install, as settings that are stored with the plan, and secret ones that say from where."""
    wanted = requirements_for_workers(locustfiles)
    if wanted is None:
        return {"locust": f"locust=={locust.__version__}"}, {}

    given, uv = wanted.read_text("utf-8-sig", "replace"), install.find_uv()
    old_pin = upgrade.old_pin(Requirements(wanted))
    if old_pin:
        upgrade.require_consent(f"{wanted} requires {old_pin} for the workers")

    if old_pin and uv:
        choices = upgrade.choices(upgrade.logical_lines(Requirements(wanted).lines))
        lock, sources = indexes.take_from_lock(upgrade.first_that_works(choices, partial(lock_text, uv, directory)))
    elif not old_pin and "--hash=" in given and re.search(r"(?m)^locust==", given):
        # Without any requirements, uv only lists its indexes.
        listed = compile_lock(uv, [Path(os.devnull)], directory) if uv else None
        lock = given
        sources = indexes.take_from_lock(listed)[1] if listed else indexes.pip_indexes(indexes.pip_settings())
    elif uv:
        more = Path(directory, "locust.txt")
        more.write_text("locust<3", encoding="utf-8")
        lock, sources = indexes.take_from_lock(compile_lock(uv, [wanted, more], directory))
    else:
        raise Refusal(f"locking {wanted} for the workers needs uv; install it, or list all packages with hashes")

    lock, urls = indexes.hide_credentials(lock)
    return {"lock": lock}, {"indexes": asdict(sources), "package_urls": urls}


def lock_text(uv: str, directory: str, text: str) -> str:
    listed = Path(directory, "upgraded.txt")
    listed.write_text(text, encoding="utf-8")
    try:
        return compile_lock(uv, [listed], directory)
    finally:
        listed.unlink()  # It may have credentials.


def compile_lock(uv: str, requirements: list[Path], directory: str) -> str:
    """Locks packages for all platforms, with the versions that are installed here if they fit."""
    lock = Path(directory, "lock.txt")
    lock.write_text("".join(f"{it.metadata['Name']}=={it.version}\n" for it in distributions()), encoding="utf-8")
    command = [uv, "pip", "compile", "--quiet", "--generate-hashes", "--emit-index-url", "--no-header", "--no-annotate"]
    command += ["--python", sys.executable, "--output-file", str(lock), *map(str, requirements)]

    try:
        install.run(f"lock {requirements[0]}", [*command, "--universal"])
    except Refusal:
        # A private index often lacks the packages that only Windows or macOS needs.
        install.run(f"lock {requirements[0]}", [*command, "--python-platform", "linux"])

    text = lock.read_text("utf-8")
    lock.unlink()  # It may have credentials.
    return text
