#!/usr/bin/env python3
"""Makes a substitute for the images of k6 and of k6-operator's starter, which .ci/kubernetes cannot pull.

Usage: PYTHONPATH=packaging .ci/reference-image.py NAME OUT PROGRAM…

The image has BusyBox, and these programs of this machine with their libraries.
"""

import sys
from pathlib import Path

import image


def main(name: str, out: str, *paths: str) -> None:
    programs = [Path(path) for path in paths]
    libraries = [library for program in programs for library in image.libraries(program)]
    files = image.system_files() | image.shell_files()
    files |= {f"/usr/bin/{program.name}": image.Entry(program.read_bytes(), 0o755) for program in programs}
    files |= {str(library): image.Entry(library.read_bytes(), 0o755) for library in libraries}
    layer = image.tar(files, 0)

    platform = {"architecture": image.architecture(programs[0], programs[0].read_bytes()), "os": "linux"}
    config = platform | {
        "config": image.settings_as_k6(image.settings(libraries, has_python=False)),
        "rootfs": {"type": "layers", "diff_ids": [image.digest(layer)]},
    }

    archive = image.Archive()
    parts = {
        "config": archive.add("config.v1+json", image.encode(config)),
        "layers": [archive.add("layer.v1.tar", layer)],
    }
    descriptor = archive.add_document("manifest.v1+json", parts) | {"platform": platform}
    archive.write(Path(out), image.NAME.fullmatch(name), [descriptor], 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
