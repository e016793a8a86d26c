"""Notes behind OAuth 2.0, on a free port. Arguments: the password of all users, and the seconds that a token lasts.

A token also ends after 20 uses, and a refresh token after one. `/counts` tells what has happened.
"""

import base64
import secrets
import socket
import sys
import time
import uuid
from collections import Counter
from typing import Annotated
from urllib.parse import unquote_plus

import uvicorn
from fastapi import Depends, FastAPI, Form, Header, HTTPException
from fastapi.security import OAuth2PasswordBearer
from pydantic import BaseModel

PASSWORD, LIFETIME = sys.argv[1], float(sys.argv[2])
app = FastAPI(title="Notes")
counts, tokens, refreshes, notes = Counter(), {}, {}, {}
Field = Annotated[str, Form()]


class Note(BaseModel):
    text: str


class StoredNote(Note):
    id: str


def refuse(status, why):
    counts[why] += 1
    raise HTTPException(status, why)


@app.post("/token")
async def token(
    grant_type: Field,
    username: Field = "",
    password: Field = "",
    refresh_token: Field = "",
    authorization: Annotated[str, Header()] = "",
):
    if grant_type == "client_credentials":
        pair = base64.b64decode(authorization.removeprefix("Basic ")).decode()
        username, password = map(unquote_plus, pair.split(":"))
    elif grant_type == "refresh_token":
        username, password = refreshes.pop(refresh_token, ("", ""))
    if password != PASSWORD:
        refuse(400, "invalid_grant")
    counts[grant_type] += 1
    access, refresh = secrets.token_urlsafe(24), secrets.token_urlsafe(24)
    tokens[access] = {"user": username, "ends": time.monotonic() + LIFETIME, "uses": 0}
    refreshes[refresh] = (username, password)
    return {"access_token": access, "token_type": "bearer", "expires_in": LIFETIME, "refresh_token": refresh}


async def user(access: Annotated[str, Depends(OAuth2PasswordBearer("token"))]):
    known = tokens.get(access) or refuse(401, "unknown")
    known["uses"] += 1
    if known["ends"] < time.monotonic():
        refuse(401, "expired")
    if known["uses"] > 20:
        refuse(401, "used_up")
    counts["served"] += 1
    return known["user"]


User = Annotated[str, Depends(user)]


@app.get("/me")
async def me(name: User):
    return {"name": name}


@app.post("/notes", status_code=201, response_model=StoredNote)
async def create_note(note: Note, _name: User):
    key = str(uuid.uuid4())
    notes[key] = note.text
    counts["created"] += 1
    return {"id": key, "text": note.text}


@app.get("/notes/{note_id}")
async def read_note(note_id: str, _name: User):
    return {"id": note_id, "text": notes.get(note_id) or refuse(404, "missing")}


@app.delete("/notes/{note_id}", status_code=204)
async def delete_note(note_id: str, _name: User):
    notes.pop(note_id, None) or refuse(404, "missing")
    counts["deleted"] += 1


@app.get("/counts", include_in_schema=False)
async def read_counts(authorization: Annotated[str, Header()] = ""):
    return {**counts, "authorization": authorization}


listener = socket.create_server(("127.0.0.1", 0), backlog=200)
print("listening on", listener.getsockname()[1], flush=True)
# A recorded pause can end just when the default of 5 s closes its connection.
uvicorn.Server(uvicorn.Config(app, timeout_keep_alive=600, log_level="critical")).run(sockets=[listener])
