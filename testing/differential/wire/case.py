"""Describes a test independently of the language that it is written in. All times are in seconds."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Literal

# Every server has these pages. `close` responds with `Connection: close`, and `hang` outlasts the client's timeout.
Page = Literal["ok", "error", "close", "slow", "hang"]
LocustUser = Literal["HttpUser", "FastHttpUser"]

SLOW_SECONDS = 0.3
TIMEOUT_SECONDS = 1.0
DEFAULT_MIN_CONNECTIONS = 36
REQUESTS_BEFORE_GOAWAY = 5


class Setup(Enum):
    """A server, and how it is configured."""

    GUNICORN = "gunicorn"
    UVICORN = "uvicorn"
    NODE = "node"
    APACHE = "apache"
    TOMCAT = "tomcat"
    HAPROXY = "haproxy"
    HAPROXY_BROKEN = "haproxy with a broken replica"
    NGINX = "nginx"
    NGINX_GOAWAY = "nginx that retires connections"
    NGINX_IDLE = "nginx with a short keep-alive timeout"
    NGINX_ACCOUNTS = "nginx with a rate limit for each account"

    @property
    def has_http2(self) -> bool:
        return self in (Setup.NGINX, Setup.NGINX_GOAWAY, Setup.NGINX_IDLE, Setup.NGINX_ACCOUNTS)

    @property
    def keep_alive(self) -> float | None:
        """The idle time after which the server closes a connection, if a short test can reach it."""
        # Node announces five seconds, and waits one more.
        return {Setup.UVICORN: 5.0, Setup.APACHE: 5.0, Setup.NGINX_IDLE: 5.0, Setup.NODE: 6.0}.get(self)


@dataclass(frozen=True)
class Send:
    """One request, or a batch of `count` equal requests."""

    page: Page = "ok"
    method: Literal["GET", "POST"] = "GET"
    count: int = 1

    @property
    def seconds(self) -> float:
        return {"slow": SLOW_SECONDS, "hang": TIMEOUT_SECONDS}.get(self.page, 0.0)


@dataclass(frozen=True)
class Pause:
    seconds: float


Step = Send | Pause


@dataclass(frozen=True)
class Stage:
    target: int
    seconds: int


@dataclass(frozen=True)
class ConstantVus:
    vus: int
    seconds: int


@dataclass(frozen=True)
class RampingVus:
    start: int
    stages: tuple[Stage, ...]
    interrupts_iterations: bool = False

    @property
    def vus(self) -> int:
        return max(self.start, *(stage.target for stage in self.stages))


@dataclass(frozen=True)
class PerVuIterations:
    vus: int
    iterations: int


@dataclass(frozen=True)
class SharedIterations:
    vus: int
    total: int


@dataclass(frozen=True)
class ArrivalRate:
    """A constant rate, or a ramp if it has an `end_rate`."""

    rate: int
    seconds: int
    vus: int  # k6's `preAllocatedVUs`.
    end_rate: int | None = None
    # The key that gives the YAML test as many connections as k6 has VUs. Without one, `vus` must be the default.
    yaml_key: Literal["min_connections", "max_vus"] | None = "min_connections"


Load = ConstantVus | RampingVus | PerVuIterations | SharedIterations | ArrivalRate


class Reuse(Enum):
    """The connection settings that both k6 and YAML have."""

    ALWAYS = auto()
    NEVER = auto()
    WITHIN_ITERATION = auto()
    CLOSE_HEADER = auto()


@dataclass(frozen=True)
class Limits:
    """The connection settings that only YAML has. The script of such a case runs without them."""

    max_requests: int | None = None
    idle: float | None = None
    max_age: float | None = None
    pool_size: int | None = None


@dataclass(frozen=True)
class Case:
    setup: Setup
    load: Load
    steps: tuple[Step, ...]
    reuse: Reuse = Reuse.ALWAYS
    limits: Limits | None = None
    cores: int = 2
    # The threshold for the 95th percentile of the latency. Every case also has one for the error rate.
    max_latency: float | None = 1.5
    locust_user: LocustUser | None = None
    # Whether `hyperscale run URL --rate` can express the case.
    runs_as_url: bool = False
    # An overloaded server takes connections from its queue in no fixed order, so their times cannot be compared.
    overloads_server: bool = False
    # The reference's verdict, for a case that shows nothing with the other verdict.
    must_pass: bool | None = None

    @property
    def sends(self) -> list[Send]:
        return [step for step in self.steps if isinstance(step, Send)]

    @property
    def requests_per_iteration(self) -> int:
        return sum(send.count for send in self.sends)

    @property
    def widest_batch(self) -> int:
        return max(send.count for send in self.sends)

    @property
    def iteration_seconds(self) -> float:
        return sum(step.seconds for step in self.steps)

    @property
    def final_pause(self) -> float:
        return self.steps[-1].seconds if isinstance(self.steps[-1], Pause) else 0.0

    @property
    def has_arrival_rate(self) -> bool:
        return isinstance(self.load, ArrivalRate)

    @property
    def interrupts_iterations(self) -> bool:
        return isinstance(self.load, RampingVus) and self.load.interrupts_iterations
