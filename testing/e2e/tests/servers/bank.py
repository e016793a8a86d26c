"""A payment service that takes 200 ms for each charge, and works on as many at once as its second argument says."""

import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

tellers = threading.Semaphore(int(sys.argv[2]))


class Charge(BaseHTTPRequestHandler):
    def do_GET(self):
        with tellers:
            time.sleep(0.2)
        self.send_response(204)
        self.end_headers()


ThreadingHTTPServer.request_queue_size = 256
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Charge).serve_forever()
