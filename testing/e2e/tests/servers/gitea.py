"""Gitea with one repository: gitea.py PASSWORD.

Its data are the issues, with their numbers of comments and their authors. It refuses writes by archiving
the repository.
"""

import base64
import json
import os
import sqlite3
import subprocess
import sys
import urllib.request
from pathlib import Path

from beside import USERS, free_port, serve, start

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
PASSWORD_HASH_ALGO = pbkdf2_v1
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Error
""")
gitea, variables = ["gitea", "--work-path", str(home)], {**os.environ, "HOME": str(home)}
for command in (
    ["migrate"],
    ["admin", "user", "create", "--admin", "--username", "acme", "--password", sys.argv[1], "--email", "a@a.example"],
):
    subprocess.run(gitea + command, env=variables, check=True, stdout=sys.stderr)
start([*gitea, "web"], port, env=variables)


def call_api(method: str, path: str, body: dict[str, object]) -> None:
    headers = {
        "authorization": "Basic " + base64.b64encode(f"acme:{sys.argv[1]}".encode()).decode(),
        "content-type": "application/json",
    }
    url = f"http://127.0.0.1:{port}/api/v1{path}"
    urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)).close()


def issues() -> list[tuple[str, int, str]]:
    query = "SELECT issue.name, num_comments, user.name FROM issue JOIN user ON user.id = poster_id ORDER BY issue.id"
    return sqlite3.connect(home / "gitea.db").execute(query).fetchall()


def archive_repository() -> None:
    call_api("PATCH", "/repos/acme/shop", {"archived": True})


call_api("POST", "/user/repos", {"name": "shop", "auto_init": True})
for name in ["ann", *USERS]:
    account = {"username": name, "email": f"{name}@a.example", "password": sys.argv[1], "must_change_password": False}
    call_api("POST", "/admin/users", account)
    call_api("PUT", f"/repos/acme/shop/collaborators/{name}", {"permission": "write"})
serve(port, issues, archive_repository)
