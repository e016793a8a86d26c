"""Has the binary of a release write the golden files for its formats.

    python3 crates/cli/tests/golden/record.py BINARY crates/cli/tests/golden/COMMIT

Run it once for each release. Golden files never change afterwards.

| file              | content                                                                  |
|-------------------|--------------------------------------------------------------------------|
| files.tar.gz      | `data` (a node killed during a job), `state` (local history), `ca`, `certs` |
| hyperscale.toml   | the node's configuration                                                 |
| answers.json      | what the release itself answered about these files                       |
| submission.json   | the request of `hyperscale submit`, with the plan                        |
| requests.json     | what the target received for that plan                                   |
"""

import http.server
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

TARGET = ("127.0.0.1", 18080)
API = "127.0.0.1:18081"

CONFIG = """\
roles = ["gate", "manager", "worker"]
cluster = "golden"
environment = "staging"
datacenter = "eu"
certs = "certs"
data_dir = "data"
cores = 1
window = "1s"
retention = "365d"
api_rate = 10000
api_burst = 10000
"""

HEAD = "target: http://127.0.0.1:18080\n"

# Each kind of step, body, and credential, in a fixed order.
REQUESTS = HEAD + """\
name: requests
vars: { hole: { hole: 7 } }
secrets: { KEY: { env: GOLDEN_KEY } }
defaults: { headers: { x-team: shop }, http: { cookies: true, max_requests: 50 } }
data: { users: { csv: users.csv } }
workflows:
  all:
    load: { vus: 1, iterations: 1 }
    each_vu:
      setup: [ { post: /login, form: { user: "a b", id: "${vu.id}" } } ]
      teardown: [ { delete: /login } ]
    steps:
      - { name: list, get: /list, query: { q: "a&b" }, capture: { id: { json: "$.id" } } }
      - group:
          name: order
          steps:
            - { post: "/order/${id}", json: { hole: "${id}", who: [ "x${users.name}" ] } }
      - repeat: { times: 2, steps: [ { put: /text, text: "id=${id}" } ] }
      - if:
          condition: id == 7
          then: [ { post: /bytes, base64: "AAEC/w==" } ]
          else: [ { get: /never } ]
      - choose: [ { weight: 1, steps: [ { post: /file, file: users.csv } ] } ]
      - parallel: [ { get: /basic, auth: { basic: { user: ann, password: "${secrets.KEY}" } } } ]
      - while:
          condition: id == 7
          max: 1
          steps: [ { get: /bearer, auth: { bearer: "${secrets.KEY}" } } ]
thresholds: [ latency.max < 20s, requests == 11 ]
"""

SHOP = HEAD + """\
name: shop
labels: { team: shop }
metrics:
  cart: { kind: distribution, unit: EUR }
  sold: { kind: counter }
  stock: { kind: gauge }
  hit: { kind: rate }
workflows:
  shop:
    load: { rate: 10/s, duration: 2s, max_vus: 20 }
    steps:
      - { name: list, get: /list, check: [ { name: has id, expect: 'json("$.id") == 7' } ] }
      - { name: missing, get: /missing }
      - record: { cart: 12, sold: 2, stock: 5, hit: true }
thresholds:
  - latency.p95 < 20s
  - failed < 60%
  - cart.med > 5
  - { expect: requests.rate > 1/s, step: shop/list }
"""

ENDLESS = HEAD + """\
name: NAME
workflows:
  main:
    load: { rate: 10/s, duration: 1h, max_vus: 20 }
    steps: [ { get: /list } ]
"""

ABORTS = "thresholds: [ { expect: requests < 5, abort: true } ]\n"

received = []


class Target(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        names = ["authorization", "content-type", "cookie", "x-team"]
        headers = {name: self.headers[name] for name in names if name in self.headers}
        received.append({"line": f"{self.command} {self.path}", "headers": headers, "body": body})
        is_missing = self.path == "/missing" or self.path.startswith("/api/")
        self.send_response(404 if is_missing else 200)
        self.send_header("set-cookie", "session=1")
        self.send_header("content-length", "8")
        self.end_headers()
        self.wfile.write(b'{"id":7}')

    do_GET = do_POST = do_PUT = do_DELETE = answer

    def log_message(self, *_):
        pass


def api(path, body=None):
    """The JSON of a response, or None if the release has no such route."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"content-type": "application/json"}
    token_file = Path("state/hyperscale/tokens", API.replace(":", "-"))
    if token_file.exists():  # Earlier releases need no token.
        headers["authorization"] = f"Bearer {token_file.read_text().strip()}"
    request = urllib.request.Request(f"http://{API}/api/v1{path}", data, headers)
    try:
        with urllib.request.urlopen(request) as response:
            return json.loads(response.read() or "null")
    except urllib.error.HTTPError as error:
        if error.code == 404:
            return None
        raise


def until(what, look):
    for _ in range(1200):
        if look():
            return
        time.sleep(0.1)
    sys.exit(f"timed out: {what}")


def main():
    binary, out = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
    out.mkdir()
    server = http.server.ThreadingHTTPServer(TARGET, Target)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    work = Path(tempfile.mkdtemp())
    os.chdir(work)
    os.environ.update(XDG_STATE_HOME=str(work / "state"), GOLDEN_KEY="open-sesame")
    os.environ["HYPERSCALE_NAME"] = "golden"
    files = {
        "hyperscale.toml": CONFIG,
        "users.csv": "name\nann\n",
        "requests.yaml": REQUESTS,
        "shop.yaml": SHOP,
        "aborts.yaml": ENDLESS.replace("NAME", "aborts") + ABORTS,
        "cancelled.yaml": ENDLESS.replace("NAME", "cancelled"),
        "running.yaml": ENDLESS.replace("NAME", "running"),
    }
    for name, text in files.items():
        Path(name).write_text(text)

    def run(*words, codes=(0,)):
        done = subprocess.run([binary, *words], capture_output=True, text=True, check=False)
        if done.returncode not in codes:
            sys.exit(f"{words}: {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout.strip()

    def save(name, value):
        (out / name).write_text(json.dumps(value, separators=(",", ":")) + "\n")

    answers = {"local": [], "results": []}
    for _ in range(2):
        run("run", "shop.yaml", "--cores", "1", "--out", "json=local.json")
        answers["local"].append(json.loads(Path("local.json").read_text()))
    has_history = "baseline" in run("--help").split()
    if has_history:
        run("baseline", answers["local"][0]["job"])
        answers["local_history"] = json.loads(run("history", "--output", "json"))

    run("submit", "requests.yaml", "--gate", "127.0.0.1:18080", codes=(112,))
    submissions = [request for request in received if request["line"] == "POST /api/v1/jobs"]
    save("submission.json", json.loads(submissions[0]["body"]))

    days = ["--days", "36500"] if "--days" in run("cert", "node", "--help") else []
    run("cert", "init", "--out", "ca", "--cluster", "golden")
    roles = ["--roles", "gate,manager,worker", "--datacenter", "eu", "--cluster", "golden"]
    run("cert", "node", "--ca", "ca", "--out", "certs", *roles, *days)
    answers["settings"] = run("serve", "--config", "hyperscale.toml", "--print-config")
    serve = [binary, "serve", "--config", "hyperscale.toml", "--api", API]
    node = subprocess.Popen(serve, stdout=subprocess.PIPE, text=True)
    try:
        until("the API", lambda: "API on" in node.stdout.readline())
        until("a free core", lambda: any(place["free_cores"] for place in api("/datacenters")))

        def submit(name, requests=0):
            received.clear()
            job = run("submit", f"{name}.yaml", "--gate", API)
            until("requests", lambda: len(received) >= requests)
            return job

        def ended(job):
            until("the end", lambda: api(f"/jobs/{job}")["state"]["state"] == "ended")
            answers["results"].append(api(f"/jobs/{job}/results"))
            return job

        ended(submit("requests"))
        save("requests.json", [{**one, "body": one["body"].hex()} for one in received])
        shop = ended(submit("shop"))
        ended(submit("aborts"))
        cancelled = submit("cancelled", 10)
        run("cancel", cancelled, "--gate", API)
        ended(cancelled)
        if has_history:
            note = {"at_ms": 1000, "text": "cache warmed, naïve ✓"}
            api(f"/jobs/{shop}/notes", note)
            api(f"/jobs/{shop}/baseline", {})
            answers["notes"] = {shop: note}
            answers["history"] = api("/history")
        answers["running"] = submit("running", 50)
        answers["jobs"] = api("/jobs")
    finally:
        node.kill()
        node.wait()
    save("answers.json", answers)
    shutil.copy("hyperscale.toml", out)

    def anonymous(entry):
        entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
        return entry

    with tarfile.open(out / "files.tar.gz", "w:gz") as archive:
        for name in ["data", "state", "ca", "certs"]:
            archive.add(name, filter=anonymous)
    shutil.rmtree(work)


if __name__ == "__main__":
    main()
