#!/usr/bin/env python3
"""Makes a substitute for a stock image, because the cluster of .ci/kubernetes cannot pull one.

Usage: PYTHONPATH=packaging .ci/base-image.py SOURCE NAME OUT

It takes the libraries, and Python if there is one, from an archive of `packaging/build`. It leaves
out Hyperscale, adds this machine's shell and tools, and runs as root.
"""

import io
import json
import shutil
import sys
import tarfile
from pathlib import Path

import image

# Exactly the tools that the documentation requires of a base image.
TOOLS = ("sh", "cat", "chmod", "gzip", "head", "mv", "rm", "sha256sum", "sleep")


def files_without_hyperscale(layer: bytes) -> dict[str, image.Entry]:
    files = {}
    with tarfile.open(fileobj=io.BytesIO(layer)) as archive:
        for member in archive:
            if "hyperscale" in member.name or "nonroot" in member.name:
                continue
            file = archive.extractfile(member) if member.isfile() else None
            content = file.read() if file else None
            files[f"/{member.name}"] = image.Entry(content, member.mode, target=member.linkname)

    files["/etc/passwd"] = image.Entry(b"root:x:0:0::/root:/bin/sh\n")
    files["/etc/group"] = image.Entry(b"root:x:0:\n")
    return files


def tool_files() -> dict[str, image.Entry]:
    files = {"/bin/sh": image.Entry(target="/usr/bin/sh")}
    for tool in TOOLS:
        program = Path(shutil.which(tool, path="/usr/bin:/bin") or sys.exit(f"error: install {tool}"))
        files[f"/usr/bin/{tool}"] = image.Entry(program.read_bytes(), 0o755)
        for library in image.libraries(program):
            files[str(library)] = image.Entry(library.read_bytes(), 0o755)
    return files


def main(source_path: str, name: str, out: str) -> None:
    source = image.Archive()
    descriptor = image.adopt(source, Path(source_path))
    manifest = json.loads(source.blobs[image.blob_path(descriptor["digest"])])
    config = json.loads(source.blobs[image.blob_path(manifest["config"]["digest"])])
    source_layer = source.blobs[image.blob_path(manifest["layers"][0]["digest"])]

    layer = image.tar(files_without_hyperscale(source_layer) | tool_files(), 0)
    search_paths = [variable for variable in config["config"]["Env"] if "PATH=" in variable]
    config["config"] = {"Env": search_paths, "Cmd": ["/bin/sh"]}
    config["rootfs"]["diff_ids"] = [image.digest(layer)]

    archive = image.Archive()
    parts = {
        "config": archive.add("config.v1+json", image.encode(config)),
        "layers": [archive.add("layer.v1.tar", layer)],
    }
    descriptor |= archive.add_document("manifest.v1+json", parts)
    archive.write(Path(out), image.NAME.fullmatch(name), [descriptor], 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
