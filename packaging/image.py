#!/usr/bin/env python3
"""Writes container images as OCI archives, without a container engine.

The archives also have the manifest.json of `docker save`. The same input gives the same bytes.
"""

import argparse
import gzip
import hashlib
import io
import json
import os
import re
import subprocess
import sys
import tarfile
from dataclasses import dataclass, field
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

Json = dict[str, Any]

MEDIA = "application/vnd.oci.image."
USER = 65532
PROGRAM = "/usr/bin/hyperscale"
HOME = "/home/nonroot"
DATA = "/var/lib/hyperscale"
BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
# Not this machine's bundle, which also has the authorities that its owner added.
PUBLIC_AUTHORITIES = Path("/usr/share/ca-certificates/mozilla")
TIME_ZONES = Path("/usr/share/zoneinfo")
ELF_MACHINES = {62: "amd64", 183: "arm64"}
# Before 2.34, glibc loads these when it resolves a name, so `ldd` does not list them.
RESOLVERS = ("libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2")
K6 = "/usr/bin/k6"
BUSYBOX = "/usr/bin/busybox"
BUSYBOX_NOTICES = [Path("/usr/share/doc/busybox-static/copyright"), Path("/usr/share/common-licenses/GPL-2")]
PYTHON = "/opt/python"
# The parts of glibc that Python and its wheels may link to, even if the program does not.
PYTHON_LIBRARIES = ("libdl.so.2", "libm.so.6", "libpthread.so.0", "librt.so.1", "libutil.so.1")
LIBRARY_LICENSES = [
    Path("/usr/share/doc/libc6/copyright"),
    Path("/usr/share/doc/libgcc-s1/copyright"),
    Path("/usr/share/common-licenses/LGPL-2.1"),
]
PYTHON_NOTICES = "/usr/share/doc/python"
PYTHON_NOTICES_INTRODUCTION = f"""\
{PYTHON} contains these packages from conda-forge. The folder of each has its license texts,
and the recipe that it was built with, which gives the address of its source code.
The notices of packages from PyPI are in their .dist-info folders in site-packages.
"""
GPL_3 = Path("/usr/share/common-licenses/GPL-3")
# SQLite is in the public domain, so its package has no license text.
LICENSES_WITHOUT_TEXT = ("blessing", "Unlicense")
NAME = re.compile(
    r"(?:(?P<host>localhost(?::\d+)?|[\w-]+(?:\.[\w-]+)+(?::\d+)?|[\w-]+:\d+)/)?"
    r"(?P<path>[a-z0-9]+(?:(?:[._/]|__|-+)[a-z0-9]+)*):(?P<tag>\w[\w.-]{0,127})",
    re.ASCII,
)
SECOND_NS = 10**9


class BadInput(Exception):
    """An argument, or something that this machine lacks, prevents the image."""


@dataclass(frozen=True)
class Entry:
    """A file, a symbolic link, or a directory if it has neither content nor target."""

    content: bytes | None = None
    mode: int = 0o644
    owner: int = 0
    target: str = ""


def digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def blob_path(name: str) -> str:
    return "blobs/" + name.replace(":", "/")


def encode(document: object) -> bytes:
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def tar(entries: dict[str, Entry], time: int) -> bytes:
    by_path = {Path(path.lstrip("/")): entry for path, entry in entries.items()}
    parents = {parent: Entry(mode=0o755) for path in by_path for parent in path.parents[:-1]}
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path, entry in sorted((parents | by_path).items()):
            header = tarfile.TarInfo(str(path))
            header.type = tarfile.DIRTYPE if entry.content is None else tarfile.REGTYPE
            header.size, header.mode, header.mtime = len(entry.content or b""), entry.mode, time
            if entry.target:
                header.type, header.linkname = tarfile.SYMTYPE, entry.target
            header.uid = header.gid = entry.owner
            archive.addfile(header, io.BytesIO(entry.content or b""))
    return packed.getvalue()


@dataclass
class Archive:
    """The blobs of an OCI image layout, by their paths."""

    blobs: dict[str, bytes] = field(default_factory=dict)

    def add(self, media: str, content: bytes) -> Json:
        """Stores a blob, and returns its descriptor."""
        name = digest(content)
        self.blobs[blob_path(name)] = content
        return {"mediaType": MEDIA + media, "digest": name, "size": len(content)}

    def add_document(self, media: str, fields: Json) -> Json:
        return self.add(media, encode({"schemaVersion": 2, "mediaType": MEDIA + media} | fields))

    def write(self, out: Path, name: re.Match[str], images: list[Json], time: int) -> None:
        """Names the image, or an index if there are several."""
        top = images[0]
        if images[1:]:
            top = self.add_document("index.v1+json", {"manifests": images})
        host, path, tag = name["host"] or "docker.io", name["path"], name["tag"]
        if host == "docker.io" and "/" not in path:
            path = f"library/{path}"
        # containerd takes the name as it is, and Kubernetes asks for the complete one.
        names = {
            "io.containerd.image.name": f"{host}/{path}:{tag}",
            "org.opencontainers.image.ref.name": tag,
        }
        first = json.loads(self.blobs[blob_path(images[0]["digest"])])
        saved = {
            "Config": blob_path(first["config"]["digest"]),
            "Layers": [blob_path(layer["digest"]) for layer in first["layers"]],
            "RepoTags": [name.group()],
        }
        index = {"schemaVersion": 2, "manifests": [top | {"annotations": names}]}
        files = self.blobs | {
            "index.json": encode(index | {"mediaType": MEDIA + "index.v1+json"}),
            "manifest.json": encode([saved]),
            "oci-layout": encode({"imageLayoutVersion": "1.0.0"}),
        }
        out.write_bytes(tar({path: Entry(content) for path, content in files.items()}, time))


def architecture(binary: Path, program: bytes) -> str:
    machine = int.from_bytes(program[18:20], "little")
    if not program.startswith(b"\x7fELF") or machine not in ELF_MACHINES:
        raise BadInput(f"{binary} is not a Linux program for x86-64 or Arm64")
    return ELF_MACHINES[machine]


def libraries(binary: Path) -> list[Path]:
    """The shared libraries of a program, with their loader; none if it is static."""
    english = os.environ | {"LC_ALL": "C"}
    headers = subprocess.check_output(["readelf", "--segments", binary], text=True, env=english)
    if "INTERP" not in headers:
        return []
    listed = subprocess.run(["ldd", binary], capture_output=True, text=True, env=english, check=False)
    if listed.returncode or "not found" in listed.stdout:
        raise BadInput(f"this machine lacks libraries of {binary}:\n{listed.stdout}{listed.stderr}")
    found = [Path(path) for path in re.findall(r"\s(/.*) \(0x", listed.stdout)]
    beside = [it.with_name(name) for it in found if it.name == "libc.so.6" for name in RESOLVERS]
    return found + [path for path in beside if path.exists()]


def system_files() -> dict[str, Entry]:
    """The users, directories, and data that the image of the Dockerfile has too."""
    authorities = sorted(PUBLIC_AUTHORITIES.glob("*.crt"))
    if not authorities or not TIME_ZONES.is_dir():
        raise BadInput("install the packages ca-certificates and tzdata of Debian or Ubuntu")
    users = f"root:x:0:0::/:/sbin/nologin\nnonroot:x:{USER}:{USER}::{HOME}:/sbin/nologin\n"
    files = {
        BUNDLE: Entry(b"".join(path.read_bytes().rstrip() + b"\n" for path in authorities)),
        "/etc/passwd": Entry(users.encode()),
        "/etc/group": Entry(f"root:x:0:\nnonroot:x:{USER}:\n".encode()),
        "/etc/nsswitch.conf": Entry(b"hosts: files dns\n"),
        "/tmp": Entry(mode=0o1777),
        HOME: Entry(mode=0o755, owner=USER),
        DATA: Entry(mode=0o755, owner=USER),
    }
    # `localtime` is this machine's zone; the others repeat all zones.
    skipped = {"localtime", "posix", "right"}
    zones = [path for path in TIME_ZONES.rglob("*") if skipped.isdisjoint(path.parts)]
    licenses = [Path(f"/usr/share/doc/{name}/copyright") for name in ("ca-certificates", "tzdata")]
    copied = [path for path in zones if path.is_file()] + licenses
    return files | {str(path): Entry(path.read_bytes()) for path in copied}


def shell_files() -> dict[str, Entry]:
    """BusyBox, which k6's own image has too. The pods of k6-operator use its shell and its tools."""
    program = Path("/bin/busybox")
    if not program.exists() or not BUSYBOX_NOTICES[0].exists():
        raise BadInput("install the package busybox-static of Debian or Ubuntu")

    tools = subprocess.check_output([program, "--list"], text=True).split()
    links = {path: Entry(target=BUSYBOX) for path in ["/bin/sh", *(f"/usr/bin/{tool}" for tool in tools)]}
    notices = {str(path): Entry(path.read_bytes()) for path in BUSYBOX_NOTICES}
    return links | notices | {BUSYBOX: Entry(program.read_bytes(), 0o755)}


def python_files(prefix: Path) -> dict[str, Entry]:
    """A Python that works in any directory, as that of conda-forge does."""
    paths = [path for part in ("bin", "lib") for path in (prefix / part).rglob("*") if path.suffix != ".a"]
    return python_notices(prefix) | {
        f"{PYTHON}/{path.relative_to(prefix)}": (
            Entry(target=os.readlink(path)) if path.is_symlink() else Entry(path.read_bytes(), 0o755)
        )
        for path in paths
        if path.is_symlink() or path.is_file()
    }


def python_notices(prefix: Path) -> dict[str, Entry]:
    """The notices of all packages in a conda environment, with an index."""
    files = {}
    index = [PYTHON_NOTICES_INTRODUCTION]
    for record in sorted(prefix.glob("conda-meta/*.json")):
        package = json.loads(record.read_bytes())
        index.append(f"{package['name']} {package['version']}: {package['license']}")
        for name, path in package_notices(package, prefix).items():
            files[f"{PYTHON_NOTICES}/{package['name']}/{name}"] = Entry(path.read_bytes())

    return files | {f"{PYTHON_NOTICES}/README": Entry("\n".join(index).encode() + b"\n")}


def package_notices(package: Json, prefix: Path) -> dict[str, Path]:
    """The license texts and the recipe of a conda package. Most are only in the installer's cache."""
    info = Path(package["extracted_package_dir"], "info")
    licenses = files_below(info / "licenses")
    for name in package["files"]:
        if name.startswith("share/licenses/"):
            licenses[name.removeprefix("share/")] = prefix / name
    if not licenses and package["license"] not in LICENSES_WITHOUT_TEXT:
        raise BadInput(f"the package {package['name']} has no license text in {info}")

    # GCC's libraries include only their exception to the GPL.
    if "GCC-exception" in package["license"]:
        licenses["licenses/GPL-3"] = GPL_3
    return licenses | files_below(info / "recipe")


def files_below(folder: Path) -> dict[str, Path]:
    """All files in a folder, by relative paths that begin with the folder's name."""
    return {str(path.relative_to(folder.parent)): path for path in folder.rglob("*") if path.is_file()}


def settings(shared: list[Path], has_python: bool) -> Json:
    environment = ["PATH=/usr/bin", f"HOME={HOME}", f"SSL_CERT_FILE={BUNDLE}"]
    if has_python:
        # The packages of tests are installed in /tmp, since nothing else needs to be writable.
        environment = [f"PATH=/usr/bin:{PYTHON}/bin", *environment[1:], "XDG_CACHE_HOME=/tmp/cache"]
        # By default, conda's Python searches the folder in which it was installed.
        environment.append(f"PYTHONTZPATH={TIME_ZONES}")
    if shared:
        directories = dict.fromkeys(str(path.parent) for path in shared)
        directories |= dict.fromkeys([f"{PYTHON}/lib"] if has_python else [])
        environment.append("LD_LIBRARY_PATH=" + ":".join(directories))
    return {
        "User": f"{USER}:{USER}",
        "Env": environment,
        "Entrypoint": [PROGRAM],
        "Cmd": ["--help"],
        "WorkingDir": HOME,
        "Volumes": {DATA: {}},
        # Docker's extension; the Dockerfile explains it.
        "Healthcheck": {
            "Test": ["CMD", PROGRAM, "ping", "http://127.0.0.1:7780/livez"],
            "Interval": 15 * SECOND_NS,
            "Timeout": 5 * SECOND_NS,
            "StartPeriod": 30 * SECOND_NS,
        },
    }


def settings_as_k6(plain: Json) -> Json:
    """A runner serves no gate for a health check, and may run as a user who cannot write to the home folder."""
    kept = {key: value for key, value in plain.items() if key not in ("Healthcheck", "Volumes")}
    return kept | {"Entrypoint": [K6], "Env": [*plain["Env"], "XDG_STATE_HOME=/tmp/state"]}


def pack(archive: Archive, binary: Path, documents: list[Path], time: int, python: Path | None, is_k6: bool) -> Json:
    """Adds the image of a program, and returns its descriptor."""
    program = binary.read_bytes()
    platform = {"architecture": architecture(binary, program), "os": "linux"}
    shared = libraries(binary)
    files = system_files() | {PROGRAM: Entry(program, 0o755)}
    if python:
        shared += [it for it in libraries(python / "bin/python3") if not it.resolve().is_relative_to(python.resolve())]
        shared += [it.with_name(name) for it in shared if it.name == "libc.so.6" for name in PYTHON_LIBRARIES]
        files |= python_files(python)
    files |= {str(path): Entry(path.read_bytes(), 0o755) for path in shared}
    files |= {str(it): Entry(it.read_bytes()) for it in LIBRARY_LICENSES if shared and it.exists()}
    files |= {f"/usr/share/doc/hyperscale/{it.name}": Entry(it.read_bytes()) for it in documents}
    container = settings(shared, bool(python))
    if is_k6:
        files |= shell_files() | {K6: Entry(target=PROGRAM)}
        container = settings_as_k6(container)

    layer = tar(files, time)
    config = platform | {
        "created": datetime.fromtimestamp(time, timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "config": container,
        "rootfs": {"type": "layers", "diff_ids": [digest(layer)]},
    }
    manifest = {
        "config": archive.add("config.v1+json", encode(config)),
        "layers": [archive.add("layer.v1.tar+gzip", gzip.compress(layer, 4, mtime=0))],
    }
    return archive.add_document("manifest.v1+json", manifest) | {"platform": platform}


def adopt(archive: Archive, path: Path) -> Json:
    """Adds the image in an archive that `pack` wrote, and returns its descriptor."""
    with tarfile.open(path) as other:
        files = {it.name: file.read() for it in other if (file := other.extractfile(it))}
    images: list[Json] = json.loads(files.get("index.json", b"{}")).get("manifests", [])
    if len(images) != 1 or "platform" not in images[0]:
        raise BadInput(f"{path} is not an archive with the image of one architecture")
    archive.blobs |= {name: content for name, content in files.items() if name.startswith("blobs/")}
    return {key: value for key, value in images[0].items() if key != "annotations"}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--name", required=True, metavar="NAME:TAG", help="name of the image")
    parser.add_argument("--out", required=True, type=Path, help="archive to write")
    parser.add_argument("--time", default=0, type=int, help="time of all files, in Unix seconds")
    commands = parser.add_subparsers(dest="command", required=True)
    one = commands.add_parser("pack", help="make the image of a program")
    one.add_argument("--python", type=Path, metavar="PREFIX", help="a conda environment to add")
    one.add_argument("--k6", action="store_true", help="add a shell, and start as `k6`")
    one.add_argument("binary", type=Path)
    one.add_argument("documents", nargs="*", type=Path, help="files for /usr/share/doc/hyperscale")
    several = commands.add_parser("join", help="join images of several architectures in one index")
    several.add_argument("archives", nargs="+", type=Path)
    return parser.parse_args()


def main() -> None:
    given = arguments()
    name = NAME.fullmatch(given.name)
    if not name:
        raise BadInput(f"invalid image name `{given.name}`; expected NAME:TAG, with NAME in lower case")
    archive = Archive()
    if given.command == "pack":
        images = [pack(archive, given.binary, given.documents, given.time, given.python, given.k6)]
    else:
        images = [adopt(archive, path) for path in given.archives]
    if len({image["platform"]["architecture"] for image in images}) < len(images):
        raise BadInput("two archives have the same architecture")
    archive.write(given.out, name, images, given.time)


if __name__ == "__main__":
    try:
        main()
    except (BadInput, OSError, subprocess.CalledProcessError, tarfile.TarError) as error:
        sys.exit(f"error: cannot write the image: {error}")
