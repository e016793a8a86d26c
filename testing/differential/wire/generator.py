"""Generates a short test from a seed.

A case must give the same result on a busy machine. No idle time is therefore close to the server's keep-alive timeout,
and an arrival rate has enough VUs for iterations that take much longer than planned.
"""

import math
from dataclasses import replace
from random import Random

from .case import (
    DEFAULT_MIN_CONNECTIONS,
    ArrivalRate,
    Case,
    ConstantVus,
    Limits,
    Load,
    LocustUser,
    Page,
    Pause,
    PerVuIterations,
    RampingVus,
    Reuse,
    Send,
    Setup,
    SharedIterations,
    Stage,
    Step,
)

# The least distance between an idle time and the server's keep-alive timeout.
CLEARANCE_SECONDS = 2.5
# Iterations that take longer run only once or twice in each VU.
LONG_ITERATION_SECONDS = 4


def generate(seed: int) -> Case:
    """Consecutive seeds take the setups in turn."""
    random = Random(seed)
    setup = list(Setup)[seed % len(Setup)]
    steps = choose_steps(random, setup)
    case = Case(setup, PerVuIterations(1, 1), steps, cores=random.choice([1, 2, 2]))

    if random.random() < 0.25:
        case = replace(case, limits=choose_limits(random, case))
    elif random.random() < 0.45:
        case = replace(case, reuse=random.choice([Reuse.NEVER, Reuse.WITHIN_ITERATION, Reuse.CLOSE_HEADER]))

    case = replace(case, load=choose_load(random, case))
    if has_timeouts(case):
        case = replace(case, max_latency=None)
    if isinstance(case.load, PerVuIterations) and case.widest_batch == 1 and not setup.has_http2:
        case = replace(case, locust_user=choose_locust_user(random, case))
    return case


def choose_locust_user(random: Random, case: Case) -> LocustUser | None:
    users: list[LocustUser] = []
    # `FastHttpUser` has no timeout for a single request.
    if not has_timeouts(case):
        users.append("FastHttpUser")
    # In Locust, `HttpUser` leaves the sockets of a closed session to the garbage collector, which runs at any time.
    if case.reuse is not Reuse.WITHIN_ITERATION:
        users.append("HttpUser")
    return random.choice(users) if users else None


def has_timeouts(case: Case) -> bool:
    return any(send.page == "hang" for send in case.sends)


def choose_steps(random: Random, setup: Setup) -> tuple[Step, ...]:
    steps: list[Step] = [Send(method=random.choice(["GET", "GET", "POST"]))]
    if random.random() < 0.3:
        steps.append(choose_batch(random, setup))
    if random.random() < 0.4:
        pages: list[Page] = ["error", "close", "hang"]
        steps.append(Send(random.choice(pages), random.choice(["GET", "POST"])))
    random.shuffle(steps)

    busy_seconds = sum(step.seconds for step in steps)
    if setup.keep_alive and random.random() < 0.45:
        pause = setup.keep_alive + CLEARANCE_SECONDS
    else:
        # The extra connections of a batch are also idle during the other steps.
        pause = random.choice([0.5, 1.0] if busy_seconds else [0.5, 1.0, 2.5])
    steps.append(Pause(pause))

    if random.random() < 0.4:
        steps.append(Send(method=random.choice(["GET", "POST"])))
    return tuple(steps)


def choose_batch(random: Random, setup: Setup) -> Send:
    # After a fast response, a batch may or may not reuse the connection for its next request. gunicorn reuses none, and
    # its only worker would answer slow requests one after the other.
    page: Page = "ok" if setup is Setup.GUNICORN else "slow"
    return Send(page, count=random.randint(2, 3))


def choose_limits(random: Random, case: Case) -> Limits:
    choices = [
        Limits(max_requests=random.randint(2, 4)),
        Limits(idle=random.choice([0.3, 0.5, 2.0])),
        Limits(max_age=random.choice([0.5, 1.5])),
        Limits(max_requests=3, idle=0.5, max_age=2.0),
    ]

    # A small pool changes the verdict if it misses the broken replica, or if requests wait behind those that hang.
    if case.setup is not Setup.HAPROXY_BROKEN and not has_timeouts(case):
        size = 2 if case.widest_batch == 1 else 12
        choices += [Limits(pool_size=size), Limits(pool_size=size, idle=0.5), Limits(pool_size=size, max_requests=3)]
    return random.choice(choices)


def choose_load(random: Random, case: Case) -> Load:
    # A request that hangs blocks gunicorn's only worker, and with it all other VUs.
    if case.setup is Setup.GUNICORN and has_timeouts(case):
        return PerVuIterations(vus=1, iterations=2)

    # There are at least as many VUs as replicas, so that every test reaches a broken one.
    vus = random.randint(4, 7)
    is_long = case.iteration_seconds > LONG_ITERATION_SECONDS
    if is_long:
        # A second iteration is needed only if no request follows the pause.
        iterations = 2 if case.final_pause else 1
    else:
        iterations = max(2, min(5, int(5 / case.iteration_seconds)))
    seconds = math.ceil((iterations - 0.7) * case.iteration_seconds)

    executor = random.choice(["constant", "ramping", "per-vu", "per-vu", "shared", "rate", "rate", "ramping rate"])
    if executor == "constant":
        return ConstantVus(vus, seconds)
    if executor == "ramping":
        # The last stage shows what becomes of the connections of the VUs that have stopped.
        stages = (Stage(vus, 1), Stage(vus, 1), Stage(1, 1), Stage(1, 4))
        return RampingVus(random.choice([1, vus]), stages)
    if executor == "per-vu":
        return PerVuIterations(vus, iterations)
    if executor == "shared":
        return SharedIterations(vus, vus * iterations - random.choice([0, 2] if iterations > 1 else [0]))

    return choose_arrival_rate(random, case, is_ramp=executor == "ramping rate")


def choose_arrival_rate(random: Random, case: Case, *, is_ramp: bool) -> ArrivalRate:
    if case.iteration_seconds > 1.5:
        # Each VU runs at most one iteration. Its second turn would come too close to the keep-alive timeout.
        rate = random.randint(3, 5)
        seconds = 2
        vus = random.choice([16, DEFAULT_MIN_CONNECTIONS])
    else:
        # A VU's turn comes every three seconds, or a little sooner.
        vus = random.choice([9, 15, 24, DEFAULT_MIN_CONNECTIONS, DEFAULT_MIN_CONNECTIONS, 42])
        rate = vus // 3
        seconds = random.randint(5, 6)

    load = ArrivalRate(rate, seconds, vus, end_rate=rate + math.ceil(rate / 4) if is_ramp else None)
    if vus == DEFAULT_MIN_CONNECTIONS:
        return replace(load, yaml_key=None)
    if vus < DEFAULT_MIN_CONNECTIONS and random.random() < 0.3:
        return replace(load, yaml_key="max_vus")
    return load
