"""Selects the files that a locustfile takes to other machines.

Python code can open any file, so its whole folder is uploaded. Keys and hidden files are the
exception: they stay behind unless the test names them. The user is warned either way.
"""

from __future__ import annotations

import hashlib
import os
import re
import sys
import tarfile
import zipfile
import zlib
from collections.abc import Iterable
from itertools import islice
from pathlib import Path

from .errors import Refusal

# This is what a gate accepts.
ARCHIVE_BYTES_MAX = 64 << 20
# These limits apply before compression, and refuse a home directory quickly.
FILE_BYTES_MAX = 512 << 20
FILES_MAX = 20_000
# Secrets are a part of the entries of a ledger, so they must stay small.
SECRET_BYTES_MAX = 256 << 10
NAMES_IN_WARNING_MAX = 5
JOINED_PARTS_MAX = 4
ARCHIVE_MEMBERS_MAX = 1_000

KEY_NAME = re.compile(r"(?i).*\.(key(\..*)?|p8|p12|pfx|pk8|jks|keystore|ppk|keytab|env)")
SEARCHED_BYTES_MAX = 256 << 10
KEY_CONTENT = re.compile(
    rb"-----BEGIN [A-Z ]*PRIVATE KEY"
    # A key in DER is a sequence that begins with its version.
    rb"|\A\x30(?:[\x20-\x7f]|\x81.|\x82..)\x02\x01[\x00\x01][\x02\x04\x30]"
    # A kubeconfig, or a Kubernetes Secret with the keys of nodes.
    rb"|client-key-data:|(?:tls|ca|node|gossip|cluster)\.key\"?: *\"?[\w+/]{32}"
    # The tokens of a gate's API, in a script or a configuration file.
    rb"|HYPERSCALE_TOKENS?\"?[=:] *[\"']?\w|:(?:view|run|admin):[\w-]{16}|--api-token[= ]+[\"']?\w"
    # The join token of a worker.
    rb"|hsj1_[0-9a-f]{8}_"
    # A backup of a cluster's history.
    rb"|\A\{\"hyperscale_backup\"",
    re.DOTALL,
)
CLIENT_TOKEN = re.compile(rb"(?m)^\s*(?:api_)?tokens?\s*=")
# A shorter token could occur in test data by chance.
POSSIBLE_TOKEN = re.compile(rb"[\w+/.~-]{16,}=*")
# These files mark a folder of the cluster itself: a CA, a node's certificates, or a data directory.
CLUSTER_MARKS = "gossip.key", "cluster.key", "gate.redb", "manager.redb", "worker.lock"
# The entries of a data directory, for a node that uses the test's own folder as one.
NODE_DATA = re.compile(r"(gate|manager|worker|checkpoints)(\.(redb|json|address|lock)|-blobs)|history\.db(-\w+)?")
PUBLIC_CERTIFICATES = "ca.pem", "ca.crt"
GENERATED_MARKS = "pyvenv.cfg", "CACHEDIR.TAG", "conda-meta"
# Every machine has its own files below these folders.
SYSTEM_FOLDERS = "/bin/", "/dev/", "/proc/", "/sys/", "/usr/"


class Uploads:
    def __init__(
        self, locustfiles: list[Path], modules: Iterable[Path], strings: set[str], outputs: Iterable[Path] = ()
    ) -> None:
        """`strings` are the quoted words of the code, and the values of its options and variables."""
        self.strings = strings
        self.outputs = set(outputs)
        self.folders = {path.parent for path in locustfiles}
        self.sizes: dict[Path, int] = {}
        self.total_bytes = 0
        self.named_private: set[Path] = set()
        self.withheld: set[Path] = set()
        self.unreachable: set[Path] = set()

        for module in modules:
            self.add(module)
        for folder in self.folders:
            self.add_folder(folder)
        for base in {*self.folders, Path.cwd()}:
            self.add_named(base)
        for folder in self.folders:
            self.find_joined_paths(folder.parent, JOINED_PARTS_MAX)

    def add(self, path: Path) -> None:
        if path not in self.sizes:
            self.sizes[path] = path.stat().st_size
            self.total_bytes += self.sizes[path]
        if self.total_bytes > FILE_BYTES_MAX or len(self.sizes) > FILES_MAX:
            raise self.too_large()

    def add_folder(self, folder: Path) -> None:
        for here, below, names in os.walk(folder, followlinks=True):
            below[:] = [name for name in below if self.is_searched(Path(here, name))]
            for path in (Path(here, name) for name in names):
                if path in self.sizes or path in self.outputs or not os.path.isfile(path):
                    continue

                is_hidden = has_hidden_part(path.relative_to(folder))
                if not (is_hidden or is_private(path, folder)):
                    self.add(path)
                elif self.is_named(path.relative_to(folder)):
                    self.add(path)
                    self.named_private.add(path)
                elif not is_hidden:
                    self.withheld.add(path)
                elif path.name.startswith(".env") and {"dotenv", "decouple"} & sys.modules.keys():
                    self.unreachable.add(path)

    def is_searched(self, folder: Path) -> bool:
        if folder.name in ("__pycache__", "node_modules") or has_any(folder, GENERATED_MARKS):
            return False
        return not folder.name.startswith(".") or folder.name in self.strings

    def is_named(self, relative: Path) -> bool:
        """Code often joins a path from its parts, or appends it to a folder."""
        if str(relative).isalpha():  # A plain word is more likely the name of a request.
            return False
        return self.strings.issuperset(relative.parts) or f"/{relative}" in self.strings

    def add_named(self, base: Path) -> None:
        for string in self.strings:
            if "\0" in string or string.startswith(SYSTEM_FOLDERS):
                continue

            path = Path(os.path.abspath(base / os.path.expanduser(string)))
            if string.startswith(("/", "~")):
                # The worker would not find a copy under this name.
                self.unreachable.update([path] if os.path.isfile(path) else [])
            elif os.path.isfile(path) and path not in self.sizes:
                if string.isalpha() and is_private(path, base):
                    self.withheld.add(path)
                    continue
                self.add(path)
                self.unreachable.discard(path)
                if has_hidden_part(Path(string)) or is_private(path, path.parent):
                    self.named_private.add(path)
            elif string.startswith("../") and os.path.isdir(path):
                is_used = any(uploaded.is_relative_to(path) for uploaded in self.sizes)
                self.unreachable.update([] if is_used else [path])

    def find_joined_paths(self, folder: Path, depth: int) -> None:
        """Finds files such as `HERE.parent / "shared" / "users.csv"`. This is too vague a reason to upload them."""
        for name in self.strings:
            if "/" in name or not name.strip("."):
                continue

            path = folder / name
            if os.path.isfile(path) and path not in self.sizes:
                self.unreachable.add(path)
            elif depth > 1 and os.path.isdir(path) and path not in self.folders:
                self.find_joined_paths(path, depth - 1)

    def secret_files(self) -> set[Path]:
        """The private files that are sent as secrets, which a cluster encrypts. Keys are small, so they come first."""
        chosen = set()
        room = SECRET_BYTES_MAX
        for path in sorted(self.named_private, key=lambda it: (self.sizes[it], it)):
            room -= self.sizes[path]
            if room >= 0:
                chosen.add(path)
        return chosen

    def warnings(self) -> list[str]:
        advice = "To upload a file, name it in the locustfile by its relative path"
        warnings = []
        if withheld := self.withheld - self.sizes.keys():
            warnings.append(f"keys and credentials are not uploaded: {listed(withheld)}. {advice}")
        if self.unreachable:
            warnings.append(f"the test may need files that workers will not have: {listed(self.unreachable)}. {advice}")
        if self.named_private:
            warnings.append(f"private files are uploaded, because the test names them: {listed(self.named_private)}")
        if plain := self.named_private - self.secret_files():
            limit = f"{SECRET_BYTES_MAX >> 10} KiB"
            warnings.append(f"a cluster encrypts up to {limit} of private files, and so not these: {listed(plain)}")
        return warnings

    def too_large(self) -> Refusal:
        largest = max(self.sizes, key=self.sizes.__getitem__)
        return Refusal(
            f"the folder of the locustfile goes to the workers, and can have {FILES_MAX} files with "
            f"{ARCHIVE_BYTES_MAX >> 20} MiB after compression and {FILE_BYTES_MAX >> 20} MiB before; "
            f"the largest is {largest}, with {self.sizes[largest]} bytes. Give the test its own folder"
        )


def is_private(path: Path, test_folder: Path) -> bool:
    """Whether a file is a private key, an imported secret, or a part of the cluster's own files."""
    if any(map(KEY_NAME.fullmatch, [path.name, *archived_names(path)])):
        return True

    between = [folder for folder in path.parents if folder != test_folder and folder.is_relative_to(test_folder)]
    is_of_cluster = any(has_any(folder, CLUSTER_MARKS) for folder in between)
    if (is_of_cluster and path.name not in PUBLIC_CERTIFICATES) or path.parent.suffix == ".secrets":
        return True

    if path.is_relative_to(test_folder):
        entry = path.relative_to(test_folder).parts[0]
        if NODE_DATA.fullmatch(entry) and has_any(test_folder, CLUSTER_MARKS):
            return True

    with path.open("rb") as file:
        content = file.read(SEARCHED_BYTES_MAX)
    if has_own_token(content):
        return True
    return bool(KEY_CONTENT.search(content) or (path.suffix == ".toml" and CLIENT_TOKEN.search(content)))


def has_own_token(content: bytes) -> bool:
    """This process knows only the hash of the client's token."""
    wanted = os.environ.get("HYPERSCALE_TOKEN_SHA256")
    return bool(wanted) and any(hashlib.sha256(word).hexdigest() == wanted for word in POSSIBLE_TOKEN.findall(content))


def archived_names(path: Path) -> list[str]:
    try:
        if path.suffix == ".zip":
            with zipfile.ZipFile(path) as archive:
                return archive.namelist()
        if {".tar", ".tgz"}.intersection(path.suffixes):
            with tarfile.open(path) as members:
                return [member.name for member in islice(members, ARCHIVE_MEMBERS_MAX)]
    except (zipfile.BadZipFile, tarfile.TarError, EOFError, zlib.error):
        return []  # A test may send a broken archive on purpose.
    return []


def has_any(folder: Path, names: Iterable[str]) -> bool:
    return any(os.path.exists(folder / name) for name in names)


def has_hidden_part(relative: Path) -> bool:
    return any(part.startswith(".") and part != ".." for part in relative.parts)


def shown(path: Path) -> str:
    name = path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path
    return os.fsencode(name).decode("utf-8", "replace")


def listed(paths: set[Path]) -> str:
    names = sorted(map(shown, paths))
    others = len(names) - NAMES_IN_WARNING_MAX
    return ", ".join(names[:NAMES_IN_WARNING_MAX]) + (f", and {others} more" if others > 0 else "")
