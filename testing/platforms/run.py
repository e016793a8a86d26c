"""Starts the package in this folder. It needs only Python 3.9. Try `--help`."""

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.dont_write_bytecode = True
    sys.path[0] = str(Path(__file__).resolve().parents[1])
    from platforms.cli import main

    sys.exit(main())
