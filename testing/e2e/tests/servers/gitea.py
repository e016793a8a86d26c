"""Gitea with one repository: gitea.py PASSWORD. Its data are the issues, with their numbers of comments."""

import base64
import os
import sqlite3
import subprocess
import sys
import urllib.request
from pathlib import Path

from beside import free_port, serve, start

port, home = free_port(), Path("gitea").resolve()
(home / "custom/conf").mkdir(parents=True)
(home / "custom/conf/app.ini").write_text(f"""I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
PATH = {home}/gitea.db
SQLITE_TIMEOUT = 60000
SQLITE_JOURNAL_MODE = WAL
MAX_OPEN_CONNS = 8
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Error
""")
gitea, variables = ["gitea", "--work-path", str(home)], {**os.environ, "HOME": str(home)}
for command in (
    ["migrate"],
    ["admin", "user", "create", "--admin", "--username", "ann", "--password", sys.argv[1], "--email", "ann@a.example"],
):
    subprocess.run(gitea + command, env=variables, check=True, stdout=sys.stderr)
start([*gitea, "web"], port, env=variables)
headers = {
    "authorization": "Basic " + base64.b64encode(f"ann:{sys.argv[1]}".encode()).decode(),
    "content-type": "application/json",
}
urllib.request.urlopen(
    urllib.request.Request(f"http://127.0.0.1:{port}/api/v1/user/repos", b'{"name":"shop","auto_init":true}', headers)
)
serve(port, lambda: sqlite3.connect(home / "gitea.db").execute("SELECT name, num_comments FROM issue").fetchall())
