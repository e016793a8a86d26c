"""The command `generated`."""

import re
from collections.abc import Sequence

from ..differences import ABSENT, Difference, Facts, differences
from ..intended import IntendedDifferences
from ..processes import CannotCompare
from .grammar import Case, Grammar
from .shrink import shrink_alone, shrink_together
from .tools import Tools
from .trial import Bench, bench

# Shorter runs need only some rows of the table.
LONG_RUN = 2000
CHUNK = 1000


def compare(case: Case, k6: Facts, ours: Facts) -> list[Difference]:
    def code_of(place: str) -> str:
        number = re.match(r"step (\d+)", place)
        return "\n".join(str(step) for step in case.steps if not number or step.number <= int(number[1]))

    found = differences(k6, ours, code_of)
    return found[:1] if found and found[0].place == "run" else found


def shape(text: str) -> str:
    return text if text in (ABSENT, "null", "object") or text.startswith('"(') else "value"


def essence(difference: Difference) -> tuple[str, ...]:
    """What a smaller case must still show."""
    values = (difference.reference, difference.ours)
    return re.sub(r"\[\d+\]", "[]", difference.place), *(values if values[0].isdigit() else map(shape, values))


def kind(difference: Difference) -> tuple[str, ...]:
    """Differences of one kind probably have one cause, so the report shows one of them."""
    place, *values = essence(difference)
    is_step = place.startswith("step")
    place = re.sub(r"^step \d+(\[\]|\.one|\.two)?|\{.*\}", "", place)
    last_step = re.sub(r"'.*?'", "", difference.code.rpartition("\n")[2])
    called = re.findall(r"(\w+)\(", last_step)[-1:] if is_step and not place else []
    return place, *called, *values


def examine(
    place: Bench, tools: Tools, table: IntendedDifferences, cases: Sequence[Case]
) -> list[list[Difference] | None]:
    """None stands for a case that k6 cannot run."""
    results = zip(cases, place.facts(tools.k6, cases), place.facts(tools.ours, cases), strict=True)
    return [
        table.unexplained(compare(case, k6, ours)) if k6["run"] == "completed" else None for case, k6, ours in results
    ]


def smallest(place: Bench, tools: Tools, examples: dict[Case, Difference]) -> list[tuple[Case, Difference]]:
    table = IntendedDifferences("k6 generated")  # Its uses are not those of the run.
    wanted = {case.seed: essence(difference) for case, difference in examples.items()}
    seen = dict(examples)

    def shows(cases: Sequence[Case]) -> list[bool]:
        new = [case for case in dict.fromkeys(cases) if case not in seen]
        for case, found in zip(new, examine(place, tools, table, new), strict=True):
            if found and essence(found[0]) == wanted[case.seed]:
                seen[case] = found[0]
        return [case in seen for case in cases]

    small = shrink_together([case for case in examples if not case.is_whole], shows)
    small += [shrink_alone(case, shows) for case in examples if case.is_whole]
    return [(case, seen[case]) for case in small]


def run(tools: Tools, seeds: Sequence[int], most_shrunk: int, only: str, *, with_samples: bool) -> bool:
    grammar, table = Grammar(), IntendedDifferences("k6 generated")
    cases = [case for case in map(grammar.case, seeds) if re.search(only, str(case))]
    if not cases:
        raise CannotCompare("no case is selected")
    kinds: dict[tuple[str, ...], list[tuple[Case, Difference]]] = {}
    unrunnable = 0
    with bench(with_samples=with_samples) as place:
        for start in range(0, len(cases), CHUNK):
            chunk = cases[start : start + CHUNK]
            for case, found in zip(chunk, examine(place, tools, table, chunk), strict=True):
                if found is None:
                    unrunnable += 1
                    print(f"k6 cannot run case {case.seed}:\n{case}\n{place.facts(tools.k6, [case])[0]['run']}\n")
                elif found:
                    kinds.setdefault(kind(found[0]), []).append((case, found[0]))
        groups = sorted(kinds.values(), key=len, reverse=True)
        examples = [min(group, key=lambda pair: (pair[0].is_whole, len(str(pair[0])))) for group in groups]
        shrunk = {case.seed: (case, found) for case, found in smallest(place, tools, dict(examples[:most_shrunk]))}
    for group, example in zip(groups, examples, strict=True):
        case, difference = shrunk.get(example[0].seed, example)
        others = " ".join(str(other.seed) for other, _ in group[:8] if other.seed != case.seed)
        print(f"case {case.seed}" + (f", and {len(group) - 1} like it ({others})" if others else ""))
        number = re.match(r"step (\d+)", difference.place)
        for step in case.steps:
            if not number or step.number <= int(number[1]):
                print(f"  {step.number:2} | {step}")
        print(f"{difference}\n")
    table.report(with_unused=len(cases) >= LONG_RUN)
    print(f"{len(cases) - unrunnable - sum(map(len, groups))} of {len(cases)} cases are equal")
    if unrunnable:
        raise CannotCompare(f"k6 cannot run {unrunnable} cases; remove their cause from the grammar")
    return not groups
