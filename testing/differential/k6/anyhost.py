"""The responses that the scripts of a folder get, whichever host they name."""

import json
from dataclasses import dataclass
from pathlib import Path

from ..recording import Connection, Request, Response
from .facts import as_utf8
from .websocket import echo_frames, opens_websocket

ITEM = {"id": 1, "name": "first", "key": "key", "token": "token", "access_token": "token", "status": "ok"}
# The body is JSON, but an HTML parser finds a form and a link in it, so that more scripts get past their first step.
MARKUP = "<form method=post action=/login><input name=csrf value=token></form><a href=/next>Next</a>"
BODY = json.dumps({**ITEM, "$id": "one", "success": True, "data": ITEM, "items": [ITEM], "html": MARKUP}).encode()
HEADERS = [("Content-Type", "application/json"), ("Set-Cookie", "session=abc; Path=/")]


@dataclass(frozen=True)
class AnyHost:
    imports: dict[str, Path]  # By host and start of the path.

    def imported_file(self, request: Request) -> Path | None:
        url = request.header("host") + as_utf8(request.target).partition("?")[0]
        for prefix, folder in self.imports.items():
            if url.startswith(f"{prefix}/") and ".." not in url:
                return folder / url.removeprefix(prefix).lstrip("/")
        return None

    def __call__(self, request: Request, connection: Connection) -> Response | None:
        if opens_websocket(request):
            echo_frames(request, connection)
            return None

        if file := self.imported_file(request):
            return Response(body=file.read_bytes()) if file.is_file() else Response(404)
        return Response(201 if request.method == "POST" else 200, HEADERS, BODY)
