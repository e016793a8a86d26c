"""Fixed cases. In most of them, the way that a client treats its connections decides the verdict."""

from .case import (
    DEFAULT_MIN_CONNECTIONS,
    ArrivalRate,
    Case,
    ConstantVus,
    Limits,
    Pause,
    PerVuIterations,
    RampingVus,
    Reuse,
    Send,
    Setup,
    SharedIterations,
    Stage,
)

GET = Send()
POST = Send(method="POST")

EXAMPLES = {
    # After each response, gunicorn's only worker waits up to two seconds for the client to close.
    "linger": Case(Setup.GUNICORN, ConstantVus(5, 8), (GET, Pause(1)), must_pass=True),
    "linger-locust": Case(
        Setup.GUNICORN, PerVuIterations(5, 3), (GET, Pause(1)), locust_user="HttpUser", must_pass=True
    ),
    # Apache's 150 workers suffice only if a pausing VU answers the server's close.
    "think": Case(
        Setup.APACHE,
        RampingVus(0, (Stage(260, 10), Stage(260, 8)), interrupts_iterations=True),
        (GET, Pause(10)),
        max_latency=1.0,
        must_pass=True,
    ),
    # They also suffice only if a connection without keep-alive is closed before the pause.
    "no-keep-alive": Case(Setup.APACHE, PerVuIterations(200, 2), (GET, Pause(3)), Reuse.NEVER, must_pass=True),
    # They do not suffice for 200 VUs that take turns, and keep their connections.
    "idle-vus": Case(Setup.APACHE, ArrivalRate(50, 8, 200), (GET,), overloads_server=True, must_pass=False),
    # HAProxy and Node distribute connections, so a test with few connections misses some replicas.
    "replicas": Case(Setup.HAPROXY_BROKEN, ArrivalRate(20, 4, 20), (GET,), must_pass=False),
    "replicas-default": Case(
        Setup.HAPROXY_BROKEN,
        ArrivalRate(20, 4, DEFAULT_MIN_CONNECTIONS, yaml_key=None),
        (GET,),
        runs_as_url=True,
        must_pass=False,
    ),
    "processes": Case(
        Setup.NODE, ArrivalRate(40, 4, DEFAULT_MIN_CONNECTIONS, yaml_key=None), (GET,), runs_as_url=True, must_pass=True
    ),
    # Each account may send five requests per second, so the VUs must take turns.
    "accounts": Case(Setup.NGINX_ACCOUNTS, ArrivalRate(50, 4, 50), (GET,), must_pass=True),
    # A limit closes the connection during the pause.
    "idle": Case(Setup.NODE, PerVuIterations(4, 2), (GET, Pause(3)), limits=Limits(idle=0.5)),
    "idle-http2": Case(Setup.NGINX, PerVuIterations(4, 2), (GET, Pause(3)), limits=Limits(idle=0.5)),
    "idle-pool": Case(Setup.TOMCAT, PerVuIterations(4, 2), (GET, Pause(3)), limits=Limits(idle=0.5, pool_size=2)),
    "max-age": Case(Setup.HAPROXY, PerVuIterations(4, 2), (GET, Pause(3)), limits=Limits(max_age=0.5)),
    "max-requests": Case(Setup.TOMCAT, PerVuIterations(4, 2), (GET, POST, Pause(3)), limits=Limits(max_requests=2)),
    # The server closes during the pause. k6 answers at once, and Locust only before its next request.
    "server-close": Case(Setup.UVICORN, PerVuIterations(4, 1), (GET, Pause(7.5), POST), locust_user="HttpUser"),
    "goaway": Case(Setup.NGINX_GOAWAY, SharedIterations(4, 16), (GET, POST, Pause(1)), must_pass=True),
    # A batch takes the connection of the previous request, and opens only the others.
    "batch": Case(Setup.UVICORN, PerVuIterations(4, 2), (GET, Send("slow", count=3), Pause(1))),
    # Two VUs have no second iteration.
    "finished-vus": Case(Setup.HAPROXY, SharedIterations(4, 6), (GET, Pause(3))),
    # Most VUs stop long before the test ends.
    "ramp-down": Case(Setup.TOMCAT, RampingVus(6, (Stage(6, 1), Stage(1, 1), Stage(1, 5))), (GET, Pause(0.5))),
}
