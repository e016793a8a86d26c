"""What must be true of a completed job, apart from its gaps. Each rule yields its violations."""

from collections import Counter
from collections.abc import Iterator, Sequence

from ..reports import Json
from .case import PAUSE_SECONDS, VUS, Case, Language, Load, Moment, Phase
from .holes import SILENCE_SECONDS, find_holes, vu_activities
from .target import Entry, entries_of
from .trial import Observation

INCONCLUSIVE = 115
# The default of `run.max_missing`.
MAX_MISSING = 0.1
ROUNDING = 1e-3
# Moved VUs finish their iterations before they start elsewhere, so even a drain interrupts them briefly.
MAX_HANDOVER_SECONDS = 2


def ending_problems(case: Case, seen: Observation) -> Iterator[str]:
    # The phases are so short that a quick failover can lose enough load to make a test inconclusive.
    lacks_load = any(account["missing"] > MAX_MISSING * account["planned"] for account in seen.summary["account"])
    if seen.exit_code != 0 and not (seen.exit_code == INCONCLUSIVE and lacks_load):
        yield f"the client exited with {seen.exit_code}: {seen.summary.get('inconclusive') or seen.summary['verdict']}"

    for name in ("setup", *(phase.name for phase in case.phases), "teardown"):
        if not entries_of(seen.log, name):
            yield f"{name}: no request reached the target"

    for name in ("setup", "teardown"):
        entries = entries_of(seen.log, name)
        # The worker may have died before it could report that it had run the phase.
        may_repeat = case.fault.kills_worker and any(entry.at < seen.victim.hit_at for entry in entries)
        if len(entries) > (2 if may_repeat else 1):
            yield f"{name}: ran {len(entries)} times"

    last = max(seen.log, key=lambda entry: entry.at, default=None)
    if last and last.phase != "teardown":
        yield f"the log ends with `{last.phase}` instead of the teardown"


def recovery_problems(case: Case, seen: Observation) -> Iterator[str]:
    """Reporting a gap does not excuse it, if another node could have kept the load running."""
    phase = case.phases[0]
    entries = entries_of(seen.log, phase.name)
    if case.fault.moment != Moment.LOAD or case.fault.is_sole or not entries:
        return

    # On a busy machine, a new Python process can take the rest of the phase to start.
    must_resume = phase.load != Load.ITERATIONS and case.language != Language.LOCUST
    last_iteration_at = entries[0].at + phase.seconds - PAUSE_SECONDS
    for hole in find_holes(phase, entries, seen.victim.hit_at):
        if not case.fault.kills_worker and hole.length > MAX_HANDOVER_SECONDS:
            yield f"{phase.name}: load stopped for {hole.length:.2f} s, although no worker was killed"
        elif must_resume and hole.length > SILENCE_SECONDS and hole.end > last_iteration_at:
            yield f"{phase.name}: load stopped {hole.length:.2f} s before its end, and never resumed"


def account_problems(case: Case, seen: Observation) -> Iterator[str]:
    accounts = {account["workflow"]: account for account in seen.summary["account"]}
    for name, account in accounts.items():
        if abs(account["planned"] - account["done"] - account["cut"] - account["missing"]) > ROUNDING:
            yield f"{name}: the account does not add up"

        explained = sum(cause["amount"] for cause in account["causes"] if cause["cause"] != "unexplained")
        if abs(account["missing"] - explained) > ROUNDING:
            yield f"{name}: {account['missing']} is missing, but the causes explain {explained}"

    for phase in case.phases:
        if phase.name not in accounts:
            yield f"{phase.name}: the report has no account"
            continue
        account = accounts[phase.name]
        # An account in VU-seconds does not count interrupted iterations, so only the totals have them.
        interrupted = seen.summary["totals"]["iterations_cut"] if phase.load == Load.LOOPING else account["cut"]
        entries = entries_of(seen.log, phase.name)
        for problem in load_problems(phase, account, entries, interrupted, case.fault.kills_worker):
            yield f"{phase.name}: {problem}"


def load_problems(
    phase: Phase, account: Json, entries: Sequence[Entry], interrupted: int, may_lose_metrics: bool
) -> Iterator[str]:
    planned = VUS * phase.seconds if phase.load == Load.LOOPING else phase.iterations
    if abs(account["planned"] - planned) > ROUNDING:
        yield f"the test plans {planned} {account['unit']}, but the account {account['planned']}"

    # A looping VU sends at once when it starts, so each start can add a request.
    activities = vu_activities(entries)
    limit = phase.iterations + (len(activities) if phase.load == Load.LOOPING else 0)
    if len(entries) > limit:
        yield f"the target got {len(entries)} requests, but the plan allows {limit}"

    peak_vus = max((sum(each.start <= entry.at < each.end for each in activities) for entry in entries), default=0)
    if phase.load != Load.RATE and peak_vus > VUS:
        yield f"{peak_vus} VUs sent at the same time, but the plan has {VUS}"

    # An interrupted iteration may not have sent its request.
    has_too_many = account["iterations"] - interrupted > len(entries)
    has_too_few = account["iterations"] < len(entries) and not may_lose_metrics
    if has_too_many or has_too_few:
        yield f"the target got {len(entries)} requests, but the account has {account['iterations']} iterations"


def identity_problems(case: Case, seen: Observation) -> Iterator[str]:
    pairs = Counter((each.phase, each.query["vu"], each.query["iteration"]) for each in seen.log if "vu" in each.query)
    repeated = [pair for pair, count in pairs.items() if count > 1]
    if repeated and not case.fault.kills_worker:
        yield f"{len(repeated)} pairs of VU and iteration were repeated, such as {repeated[0]}"

    queries = [entry.query for entry in seen.log if "worker_index" in entry.query]
    if queries:
        highest_index = max(int(query["worker_index"]) for query in queries)
        worker_count = min(int(query["worker_count"]) for query in queries)
        if highest_index >= worker_count:
            yield f"`worker_index` reached {highest_index}, but `expect_workers` was {worker_count}"
