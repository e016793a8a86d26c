"""Draws a case from its seed."""

import math
from dataclasses import replace
from random import Random

from .case import Case, Effect, Incident, RateLimiter, ServerPool, Stage, Timing, Unit, Workflow

LANGUAGES = {"yaml": 14, "k6": 5, "locust": 1}
SHAPES = {"constant": 6, "gentle ramp": 4, "steep ramp": 4, "staircase": 3, "spike": 3}
INCIDENTS = {"outage": 6, "latency spikes": 3, "slowdown": 3, "errors": 2, "cold start": 2, "healthy": 2}
BOTTLENECKS = {"pool": 14, "bounded pool": 5, "rate limiter": 5, "pool and outage": 2}
# The requests per second of the first workflow at its peak. The second adds up to a third of that.
PEAK_REQUEST_RATES = (70, 110)


def generate(seed: int) -> Case:
    random = Random(f"sentences {seed}")
    language = draw_name(random, LANGUAGES)
    shape = random.choice(["constant", "staircase"]) if language == "locust" else draw_name(random, SHAPES)
    trouble = draw_name(random, INCIDENTS if shape == "constant" else INCIDENTS | BOTTLENECKS)

    latency = round(random.uniform(0.03, 0.08), 3)
    workflows = [draw_main_workflow(random, language, shape, latency)]
    if language != "locust" and random.random() < 0.3:
        workflows.append(draw_second_workflow(random, workflows[0], latency))

    case = Case(
        seed,
        language,
        shape,
        trouble,
        tuple(workflows),
        latency,
        timeout=random.choice([2, 3, 10]),
        latency_limit=random.choice([0.25, 0.3, 0.5]) if random.random() < 0.8 else None,
        timing=random.choice([Timing.ABSENT, Timing.ABSENT, Timing.COMPLETE, Timing.COMPLETE, Timing.WITHOUT_DELAYS]),
        is_scraped=random.random() < 0.25,
    )
    bottleneck = draw_bottleneck(random, case) if trouble in BOTTLENECKS else None
    return replace(case, bottleneck=bottleneck, incidents=tuple(draw_incidents(random, case)))


def draw_name(random: Random, weights: dict[str, int]) -> str:
    return random.choices(list(weights), list(weights.values()))[0]


def draw_main_workflow(random: Random, language: str, shape: str, latency: float) -> Workflow:
    steps = ("home", "search", "cart", "pay")[: random.randint(1, 4)]
    is_looping = language == "locust" or random.random() < (0.75 if shape == "constant" else 0.4)
    think_time = round(random.uniform(0.3, 0.9), 2) if is_looping else random.choice([0, 0, 0.3])

    rate = random.uniform(*PEAK_REQUEST_RATES) / len(steps)
    peak = round(rate * (think_time + latency * len(steps)) if is_looping else rate)
    start, stages = draw_stages(random, shape, peak)
    return Workflow("shop", steps, think_time, Unit.VUS if is_looping else Unit.RATE, start, tuple(stages))


def draw_stages(random: Random, shape: str, peak: int) -> tuple[int, list[Stage]]:
    """No load starts at zero, so that the first request in the log marks the start."""

    def level(fraction: float) -> int:
        return max(2, round(peak * fraction))

    if shape == "constant":
        return level(0.7), [Stage(level(0.7), random.randint(22, 28))]
    if shape == "gentle ramp":
        return level(random.uniform(0.3, 0.5)), [Stage(peak, random.randint(26, 30))]
    if shape == "steep ramp":
        ending = random.choice([[Stage(peak, 7)], [Stage(peak, 3), Stage(level(0.2), 4)]])
        return level(0.15), [Stage(peak, random.randint(13, 18)), *ending]
    if shape == "spike":
        usual = level(random.uniform(0.25, 0.4))
        spike = [Stage(peak, random.choice([0, 1])), Stage(peak, random.randint(4, 7)), Stage(usual, 0)]
        return usual, [Stage(usual, random.randint(8, 10)), *spike, Stage(usual, 10)]

    count = random.randint(4, 6)
    levels = [level(number / count) for number in range(1, count + 1)]
    stairs = [stage for height in levels for stage in (Stage(height, 0), Stage(height, 28 // count))]
    return levels[0], stairs[1:]


def draw_second_workflow(random: Random, main: Workflow, latency: float) -> Workflow:
    steps = ("list", "export")[: random.randint(1, 2)]
    if main.unit == Unit.RATE and random.random() < 0.4:
        scale = len(main.steps) / len(steps) / 3
        stages = tuple(Stage(math.ceil(stage.to * scale), stage.seconds) for stage in main.stages)
        return Workflow("admin", steps, 0, main.unit, math.ceil(main.start * scale), stages)

    unit = random.choice(list(Unit))
    think_time = 0.4 if unit == Unit.VUS else 0
    rate = random.uniform(15, 25) / len(steps)
    level = round(rate * (think_time + latency * len(steps)) if unit == Unit.VUS else rate)
    duration = sum(stage.seconds for stage in main.stages)
    return Workflow("admin", steps, think_time, unit, level, (Stage(level, duration),))


def draw_bottleneck(random: Random, case: Case) -> ServerPool | RateLimiter:
    # Looping VUs slow down with a pool, so beside them an arrival rate would have no single limit.
    users = case.workflows_in(case.unit)
    shared = tuple(step for workflow in users for step in workflow.steps)
    steps = shared if random.random() < 0.35 else (random.choice(case.workflows[0].steps),)

    # VUs must get far beyond the capacity before their latency exceeds a threshold.
    progress = random.uniform(0.15, 0.5) if case.unit == Unit.VUS else random.uniform(0.3, 0.75)
    if case.trouble == "pool and outage":
        progress = 0.75
    elif random.random() < 0.04:
        progress = -0.05

    capacity = 0.0
    for workflow, level in case.levels_at(case.load_at(0) + progress * (case.peak - case.load_at(0))).items():
        cycle = workflow.think_time + case.latency * len(workflow.steps) if workflow.unit == Unit.VUS else 1
        capacity += level / cycle * len(set(steps) & set(workflow.steps))
    capacity = round(capacity, 1)

    if case.trouble == "rate limiter":
        return RateLimiter(steps, capacity, burst=max(3, round(capacity * random.uniform(0.1, 1))))
    servers = max(1, round(capacity * case.latency))
    queue_max = max(3, round(capacity * random.uniform(0.1, 0.8))) if case.trouble == "bounded pool" else math.inf
    return ServerPool(steps, servers, capacity, queue_max)


def draw_incidents(random: Random, case: Case) -> list[Incident]:
    one_step = (random.choice(case.steps),)
    steps = random.choice([one_step, case.steps])
    start = round(random.uniform(7, case.duration - 11), 1)
    delay = round(random.uniform(0.15, 0.7), 2)
    outage = random.choice([Effect.DOWN, Effect.HANG])

    if case.trouble == "outage":
        end = start + round(random.uniform(3.5, 6), 1) if random.random() < 0.65 else math.inf
        return [Incident(outage, steps, start, end)]
    if case.trouble == "pool and outage":
        return [Incident(outage, case.steps, 4, 8)]
    if case.trouble == "latency spikes":
        starts = [start, start + 7][: random.randint(1, 2)]
        return [Incident(Effect.SLOW, steps, at, at + round(random.uniform(1.5, 3), 1), delay) for at in starts]
    if case.trouble == "slowdown":
        errors = [Incident(Effect.ERRORS, one_step, start, size=0.06)] if random.random() < 0.3 else []
        return [Incident(Effect.SLOW, one_step, start, size=delay), *errors]
    if case.trouble == "errors":
        end = random.choice([math.inf, start + 4])
        return [Incident(Effect.ERRORS, steps, start, end, round(random.uniform(0.15, 0.6), 2))]
    if case.trouble == "cold start":
        return [Incident(Effect.SLOW, steps, 0, round(random.uniform(2.5, 5), 1), delay)]
    return []
