"""Trac, where anyone may create and change tickets. Its data are the tickets."""

import sqlite3
import subprocess
import sys

from beside import free_port, serve, start

port = free_port()
for command in (
    ["initenv", "Shop", "sqlite:db/trac.db?timeout=60000"],
    ["permission", "add", "anonymous", "TICKET_CREATE", "TICKET_MODIFY"],
):
    subprocess.run(["trac-admin", "trac", *command], check=True, stdout=sys.stderr)
# Trac would take another package of that name for the optional `multipart`.
tracd = "import sys; sys.modules['multipart'] = None; from trac.web.standalone import main; main()"
start([sys.executable, "-c", tracd, "--single-env", "--hostname=127.0.0.1", f"--port={port}", "trac"], port)
serve(
    port, lambda: sqlite3.connect("trac/db/trac.db").execute("SELECT summary, status, priority FROM ticket").fetchall()
)
