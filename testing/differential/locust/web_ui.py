"""Operates Locust's web UI, either through its HTTP routes or in Chromium."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

from ..options import REPOSITORY, program_path
from .tools import FIXTURES, LIMIT_SECONDS


@dataclass(frozen=True)
class Display:
    state: str
    users: int
    requests: int


class WebUi:
    def __init__(self, url: str) -> None:
        self.url = url

    def start(self, users: int, host: str, run_name: str) -> None:
        self.swarm(user_count=users, host=host, run_name=run_name)

    def scale(self, users: int) -> None:
        self.swarm(user_count=users)

    def stop(self) -> None:
        self.trigger("/stop")

    def reset(self) -> None:
        self.trigger("/stats/reset")

    def read(self) -> Display:
        report = self.report()
        return Display(report["state"], report["user_count"], report["stats"][-1]["num_requests"])

    def report(self) -> Any:
        return json.loads(self.fetch("/stats/requests"))

    def swarm(self, **fields: object) -> None:
        response = json.loads(self.fetch("/swarm", urlencode({"spawn_rate": 100, **fields}).encode()))
        assert response["success"], response

    def trigger(self, path: str) -> None:
        """Newer versions of Locust accept only POST, and older versions only GET."""
        try:
            self.fetch(path, b"")
        except HTTPError as error:
            if error.code != HTTPStatus.METHOD_NOT_ALLOWED:
                raise
            self.fetch(path)

    def fetch(self, path: str, form: bytes | None = None) -> bytes:
        with urlopen(self.url + path, form, LIMIT_SECONDS) as response:
            return bytes(response.read())


class BrowserUi(WebUi):
    """Presses the page's buttons, and reads the numbers that the page shows."""

    def __init__(self, url: str, driver: subprocess.Popen[str]) -> None:
        super().__init__(url)
        self.driver = driver

    def start(self, users: int, host: str, run_name: str) -> None:
        self.perform("start", users, host, run_name)

    def scale(self, users: int) -> None:
        self.perform("scale", users)

    def stop(self) -> None:
        self.perform("stop")

    def reset(self) -> None:
        self.perform("reset")

    def read(self) -> Display:
        return Display(**self.perform("read"))

    def perform(self, *action: object) -> Any:
        assert self.driver.stdin and self.driver.stdout
        print(json.dumps(action), file=self.driver.stdin, flush=True)
        result = self.driver.stdout.readline()
        assert result, f"the browser failed at {action}"
        return json.loads(result)


@contextmanager
def in_browser(url: str) -> Iterator[BrowserUi]:
    """The driver closes the browser when its input ends."""
    command = ["node", str(FIXTURES / "browser.cjs"), program_path("chromium"), url]
    environment = {"NODE_PATH": str(REPOSITORY / ".ci/node/node_modules"), **os.environ}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as driver:
        yield BrowserUi(url, driver)
