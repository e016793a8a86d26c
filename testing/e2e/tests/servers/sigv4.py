"""Signs each request again with botocore, and logs whether the signatures are equal."""

import re
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

SIGNATURE = r"AWS4-HMAC-SHA256 Credential=(\w+)/\d+/(.+)/(.+)/aws4_request, ?SignedHeaders=(.+), ?Signature=(\w+)"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def is_signed(self, body):
        key, region, service, names, signature = re.fullmatch(SIGNATURE, self.headers["authorization"]).groups()
        request = AWSRequest(self.command, f"http://{self.headers['host']}{self.path}", data=body)
        for name in names.split(";"):
            for value in self.headers.get_all(name):
                request.headers[name] = value
        request.context["timestamp"] = self.headers["x-amz-date"]
        signer = (S3SigV4Auth if service == "s3" else SigV4Auth)(Credentials(key, "t0ken"), service, region)
        wanted = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        # botocore would trust this header, and AWS compares it with the body.
        has_hash = self.headers.get("x-amz-content-sha256", signer.payload(request)) == signer.payload(request)
        unsigned = {name.lower() for name in self.headers if name.lower().startswith("x-amz")} - set(names.split(";"))
        return signature == wanted and has_hash and not unsigned

    def serve(self):
        status = 200 if self.is_signed(self.rfile.read(int(self.headers.get("content-length", 0)))) else 403
        with open("events.log", "a") as log:
            log.write(f"{status}\n" if status == 200 else f"{status} {self.command} {self.path}\n")
        self.send_response_only(status)
        self.send_header("content-length", "0")
        self.end_headers()

    do_GET = do_POST = do_PUT = do_DELETE = serve


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print("listening on", server.server_port, flush=True)
server.serve_forever()
