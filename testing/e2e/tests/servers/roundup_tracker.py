"""The issue tracker Roundup with its classic template, on a free port. The argument is the password of `admin`.

`/data` lists the issues in its database, each with its status and its number of messages.
"""

import contextlib
import json
import socket
import sys
import threading
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

from roundup import instance
from roundup.admin import AdminTool
from roundup.cgi.wsgi_handler import RequestDispatcher


class Server(ThreadingMixIn, WSGIServer):
    request_queue_size = socket.SOMAXCONN


class Quiet(WSGIRequestHandler):
    def log_message(self, *_):
        pass


server = Server(("127.0.0.1", 0), Quiet)
settings = [
    f"tracker_web=http://127.0.0.1:{server.server_port}/",
    "mail_debug=mail.log",
    "mail_domain=example.test",
    "mail_host=127.0.0.1",
    "password_pbkdf2_default_rounds=1000",
    "web_login_attempts_min=0",
]
password = sys.argv[1]
with contextlib.redirect_stdout(sys.stderr):
    for command in [["install", "classic", "sqlite", ",".join(settings)], ["initialise", password]]:
        sys.argv = ["roundup-admin", "-i", "tracker", *command]
        AdminTool().main()
tracker = RequestDispatcher("tracker")
# With requests on several threads at once, Roundup now and then answers 200 with a page that lacks its forms.
one_at_a_time = threading.Lock()


def app(environ, respond):
    if environ["PATH_INFO"] != "/data":
        with one_at_a_time:
            return tracker(environ, respond)
    database = instance.open("tracker").open("admin")
    issues = [database.issue.getnode(key) for key in database.issue.list()]
    data = [[database.status.get(issue.status, "name"), len(issue.messages)] for issue in issues]
    database.close()
    respond("200 OK", [("content-type", "application/json")])
    return [json.dumps(data).encode()]


server.set_app(app)
print("listening on", server.server_port, flush=True)
server.serve_forever()
