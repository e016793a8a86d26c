"""Generated tests of databases and Redis.

Each step runs in one iteration of one VU, so the report has the outcome of each call. Each write has a number of its
own, and stores it together with a setting of its session.
"""

import collections
import dataclasses
from abc import abstractmethod
from random import Random

from ..reports import Json, Report, workflow
from .case import Case
from .outage import Outage
from .programs import PgBouncer, Redis, RedisCluster, SqlServer


@dataclasses.dataclass
class Unit:
    """Writes that take effect together, with the step that decides on that. Without such a step, they never do."""

    writes: dict[int, str]
    decider: str | None = None
    # Whether no step should fail if no fault is applied.
    is_sound: bool = True
    # A part of a pipeline can fail alone.
    is_atomic: bool = True
    steps: list[str] = dataclasses.field(default_factory=list)


class StoreCase(Case):
    chunks_per_step = 2
    can_be_cut = True
    has_settings = True
    # Whether each statement begins a transaction, as in MySQL without `autocommit`.
    is_manual = False

    def __init__(self, seed: int, random: Random) -> None:
        super().__init__(random)
        self.name = f"c{seed}"
        self.count = 0
        self.units: list[Unit] = []
        self.rows: list[tuple[int, int]] = []

        # These hold the names of steps.
        self.order: list[list[str]] = []  # For each VU.
        self.settings: dict[str, int] = {}
        self.reads: list[str] = []
        self.doubtful: set[str] = set()  # They time out on purpose, so their effect is unknown.

    @abstractmethod
    def write(self, flaw: str | None, is_inside: bool = False) -> tuple[int, Json]:
        """Returns the number of a new write, and its step."""

    @abstractmethod
    def begin(self, unit: Unit) -> list[Json]:
        """Returns the steps that begin a transaction."""

    @abstractmethod
    def undone(self, unit: Unit) -> list[Json]:
        """Returns steps within a transaction whose write is rolled back."""

    @abstractmethod
    def conflict(self) -> list[Json]:
        """Returns steps that make a conflict with another VU likely."""

    @abstractmethod
    def ending(self, word: str) -> Json:
        """Returns the call for `commit` or `rollback`."""

    @abstractmethod
    def together(self) -> Json:
        """Returns one step with several writes."""

    @abstractmethod
    def setting(self, value: int) -> Json:
        """Returns a call that changes the setting of the session."""

    @abstractmethod
    def read(self, value: int) -> Json:
        """Returns a call that checks that the server echoes the value."""

    @abstractmethod
    def stored(self) -> list[tuple[int, int]]:
        """Returns the number and the setting of each write that the server has."""

    def vu_setup(self) -> list[Json]:
        return []

    def step(self, keys: Json, may_retry: bool = True) -> Json:
        self.count += 1
        step = {"name": f"s{self.count}", **keys}
        self.order[-1].append(step["name"])
        if may_retry and self.random.random() < 0.4:
            step["retry"] = {"times": self.random.randint(1, 2), "backoff": "20ms"}
        return step

    def test(self, address: str, outage: Outage | None) -> Json:
        self.address, random, workflows = address, self.random, {}
        for vu in range(random.randint(1, 4)):
            self.order.append([])
            steps, iterations = [], random.randint(2, 3)
            ends_at_error, self.has_left_one = random.random() < 0.4, False
            for iteration in range(iterations):
                own = [step for _ in range(random.randint(1, 4)) for step in self.block()]
                if random.random() < 0.3:
                    own += self.transaction(None)
                    self.has_left_one = True
                if random.random() < 0.1:
                    own.insert(random.randrange(len(own)), {"pause": "1s"})
                if outage and iteration == 1:
                    own.insert(random.randrange(len(own)), outage.step("outage"))
                steps += [{**step, "when": f"vu.iteration == {iteration}"} for step in own]
            on_error = "end-iteration" if ends_at_error else "continue"
            workflows[f"w{vu}"] = workflow(steps, iterations=iterations, on_error=on_error)
            if setup := self.vu_setup():
                workflows[f"w{vu}"]["each_vu"] = {"setup": setup}
        self.chunks = self.count * self.chunks_per_step
        return {"workflows": workflows}

    def block(self) -> list[Json]:
        kind = self.random.choices(["write", "transaction", "together", "setting", "read"], [3, 6, 2, 2, 1])[0]
        if kind == "write" and not self.is_manual:
            flaw = self.random.choices([None, "invalid", "slow"], [6, 1, 1])[0]
            number, step = self.write(flaw)
            self.units.append(Unit({number: step["name"]}, step["name"], not flaw, steps=[step["name"]]))
            return [step]
        if kind in ("write", "transaction"):
            steps = self.transaction(self.random.choice(["commit"] * 4 + ["rollback"]))
            if self.random.random() < 0.35:
                retry = {"times": self.random.randint(1, 3), "backoff": "20ms"}
                return [{"group": {"name": f"g{self.count}", "steps": steps}, "retry": retry}]
            return steps
        if kind == "together":
            return [self.together()]
        if kind == "setting" and self.has_settings:
            value = self.random.randint(1, 9)
            step = self.step(self.setting(value))
            self.settings[step["name"]] = value
            return [step]
        value = self.random.randint(1, 10**6)
        step = self.step(self.read(value))
        self.reads.append(step["name"])
        return [step]

    def transaction(self, ending: str | None) -> list[Json]:
        unit, steps = Unit({}), []
        self.units.append(unit)
        # Such a `COMMIT` could be meant for what the last iteration has left.
        unit.is_sound = not (self.is_manual and self.has_left_one)
        steps += [] if self.is_manual else self.begin(unit)
        for _ in range(self.random.randint(1, 3)):
            flaw = self.random.choices([None, "invalid", "slow", "late", "conflict"], [14, 1, 1, 1, 5])[0]
            unit.is_sound &= not flaw
            if flaw == "conflict":
                steps += self.conflict()
                flaw = None
            number, step = self.write(flaw, is_inside=True)
            unit.writes[number] = step["name"]
            steps.append(step)
            steps += self.undone(unit) if self.random.random() < 0.15 else []
        if ending:
            steps.append(self.step(self.ending(ending)))
            unit.decider = steps[-1]["name"] if ending == "commit" else None
        unit.steps = [step["name"] for step in steps if "name" in step]
        return steps

    def differences(self, report: Report, is_calm: bool) -> list[str]:
        rows = self.stored()
        stored, found = collections.Counter(number for number, _ in rows), []
        for unit in self.units:
            decider = report[unit.decider]
            least, most = decider.ok, decider.ok + decider.count("calls_unknown")
            passed = [it for it, name in unit.writes.items() if not report[name].failed or name == unit.decider]
            for number, name in unit.writes.items():
                step = report[name]
                if (
                    not (least if number in passed else 0)
                    <= stored[number]
                    <= (most if step.ok or name == unit.decider else 0)
                ):
                    found.append(f"write {number} is stored {stored[number]} times; {name}: {step}; end: {decider}")
                if decider.ok and set(step.outcomes) - {"ok", "rejected"} and not step.ok:
                    found.append(f"a commit has passed without {name}: {step}")
            if unit.is_atomic and len({stored[it] for it in passed}) > 1:
                found.append(f"a part of {unit} is stored: {[stored[it] for it in passed]}")
            if is_calm and unit.is_sound and any(report[name].failed for name in unit.steps):
                found.append(f"{unit} fails without a cause: {[report[name] for name in unit.steps]}")
        for name, step in report.steps.items():
            if step.count("calls_unknown") > step.retries + step.failed:
                found.append(f"{name} has more unknown tries than failed ones: {step}")
            is_whole = all(unit.is_atomic for unit in self.units if name == unit.decider)
            if is_calm and is_whole and step.count("calls_unknown") and name not in self.doubtful:
                found.append(f"{name} is unknown although the server has answered: {step}")
        found += [f"{name} has got another's reply" for name in self.reads if "check_failed" in report[name].outcomes]
        return found + self.wrong_settings(report, rows)

    def wrong_settings(self, report: Report, rows: list[tuple[int, int]]) -> list[str]:
        expected, writes = {}, {number: name for unit in self.units for number, name in unit.writes.items()}
        for names in self.order:
            value = 0
            for name in names:
                value = expected[name] = self.settings.get(name, value) if report[name].ok else value
        wrong = [(number, value) for number, value in rows if value != expected[writes[number]]]
        return [f"write {it} has the setting {value}, not {expected[writes[it]]}" for it, value in wrong]

    def counts(self, report: Report) -> dict[str, int]:
        return {"unknown": report.count("calls_unknown"), "stored": len(self.rows)}


class SqlCase(StoreCase):
    def __init__(self, server: SqlServer, seed: int, random: Random) -> None:
        super().__init__(seed, random)
        self.server = server
        self.is_postgres = server.scheme == "postgres"
        self.has_settings = not isinstance(server, PgBouncer)
        self.is_manual = not self.is_postgres and random.random() < 0.25
        self.tls = "?sslmode=" + random.choice(["disable"] * 4 + ["require"])
        late = "DEFERRABLE INITIALLY DEFERRED" if self.is_postgres else ""
        server.ask(
            f"CREATE TABLE {self.name} (id int, setting int, once int UNIQUE {late});"
            f"CREATE TABLE {self.name}_locks (id int PRIMARY KEY, n int);"
            f"INSERT INTO {self.name} VALUES (0, 0, 1); INSERT INTO {self.name}_locks VALUES (1, 0), (2, 0)"
        )

    def vu_setup(self) -> list[Json]:
        if not self.is_manual:
            return []
        # The retries outlast all faults.
        return [{**self.query("SET autocommit = 0"), "retry": {"times": 15, "backoff": "5ms"}}]

    def query(self, text: str, params: list[int] | None = None) -> Json:
        keys: Json = {"url": self.server.url(self.address) + self.tls, "query": text}
        if params:
            keys.update(query=text if self.is_postgres else text.replace("$1::int", "?"), params=params)
            keys.update({"prepare": False} if self.random.random() < 0.2 else {})
        return {"sql": keys}

    def insert(self, value: int | str, flaw: str | None = None) -> str:
        setting = "nullif(current_setting('app.own', true), '')::int" if self.is_postgres else "@own"
        source = "FROM pg_sleep(0.4)" if self.is_postgres else "FROM (SELECT sleep(0.4)) AS slow"
        once = {"invalid": "absent", "late": "1"}.get(flaw or "", "NULL")
        return f"INSERT INTO {self.name} SELECT {value}, coalesce({setting}, 0), {once} {source * (flaw == 'slow')}"

    def write(self, flaw: str | None, is_inside: bool = False) -> tuple[int, Json]:
        number, is_bound = self.count + 1, self.random.random() < 0.6
        keys = self.query(self.insert("$1::int" if is_bound else number, flaw), [number] * is_bound)
        step = self.step({**keys, "timeout": "150ms"} if flaw == "slow" else keys)
        self.doubtful.update([step["name"]] * (flaw == "slow"))
        return number, step

    def begin(self, unit: Unit) -> list[Json]:
        words = ["BEGIN", "START TRANSACTION"] + ["BEGIN ISOLATION LEVEL REPEATABLE READ"] * self.is_postgres
        return [self.step(self.query(self.random.choice(words)))]

    def undone(self, unit: Unit) -> list[Json]:
        """A write between a savepoint and the rollback to it."""
        name, flaw = f"p{self.count}", self.random.choice([None, "invalid"])
        first, (number, write) = self.step(self.query(f"SAVEPOINT {name}")), self.write(flaw, is_inside=True)
        self.units.append(Unit({number: write["name"]}, is_sound=False))
        unit.is_sound &= not flaw
        return [first, write, self.step(self.query(f"ROLLBACK TO {name}"))]

    def conflict(self) -> list[Json]:
        """Deadlocks with other VUs, or fails to serialize."""
        update = f"UPDATE {self.name}_locks SET n = n + 1 WHERE id = $1::int"
        first, second = (self.step(self.query(update, [it])) for it in self.random.sample([1, 2], 2))
        return [first, {"pause": "30ms"}, second]

    def ending(self, word: str) -> Json:
        return self.query(word.upper())

    def together(self) -> Json:
        numbers, flaw = [self.count + 1001, self.count + 2001], self.random.choice([None, None, "invalid", "late"])
        step = self.step(self.query(f"BEGIN; {self.insert(numbers[0])}; {self.insert(numbers[1], flaw)}; COMMIT"))
        self.units.append(
            Unit({number: step["name"] for number in numbers}, step["name"], not flaw, steps=[step["name"]])
        )
        return step

    def setting(self, value: int) -> Json:
        return self.query(f"SET app.own = {value}" if self.is_postgres else f"SET @own = {value}")

    def read(self, value: int) -> Json:
        return {**self.query("SELECT $1::int AS own", [value]), "check": f'json("$.rows[0].own") == {value}'}

    def stored(self) -> list[tuple[int, int]]:
        self.rows = [
            (int(number), int(setting))
            for number, setting in self.server.ask(f"SELECT id, setting FROM {self.name} WHERE id > 0")
        ]
        return self.rows


class RedisCase(StoreCase):
    """Its setting is the selected database. A transaction has one of three keys, which a cluster spreads."""

    def __init__(self, server: Redis, seed: int, random: Random) -> None:
        super().__init__(seed, random)
        self.server = server
        self.has_settings = not isinstance(server, RedisCluster)
        self.keys = [f"{{{self.name}.{at}}}" for at in range(3)]
        self.key = self.keys[0]
        if isinstance(server, RedisCluster):
            server.keys = server.keys[-24:] + self.keys

    def command(self, *words: str) -> Json:
        return {"redis": {"to": self.address, "command": words}}

    def push(self, number: int, flaw: str | None = None) -> list[str]:
        return ["RPUSH", self.key] + [str(number)] * (flaw != "invalid")

    def write(self, flaw: str | None, is_inside: bool = False) -> tuple[int, Json]:
        number = self.count + 1
        if not is_inside:
            self.key = self.random.choice(self.keys)
        if flaw == "slow" and not is_inside:
            # It stores nothing, and its reply must not be taken for that of the next command.
            step = self.step({**self.command("BLPOP", self.key + "empty", "0.6"), "timeout": "50ms"})
            self.doubtful.add(step["name"])
            return number, step
        return number, self.step(self.command(*self.push(number, flaw)))

    def begin(self, unit: Unit) -> list[Json]:
        self.key, is_watched = self.random.choice(self.keys), self.random.random() < 0.3
        unit.is_sound &= not is_watched
        watch = [self.step(self.command("WATCH", self.key)), {"pause": "20ms"}] if is_watched else []
        return watch + [self.step(self.command("MULTI"))]

    def undone(self, unit: Unit) -> list[Json]:
        return []

    def conflict(self) -> list[Json]:
        return [{"pause": "30ms"}]

    def ending(self, word: str) -> Json:
        return self.command("EXEC" if word == "commit" else "DISCARD")

    def together(self) -> Json:
        is_atomic, flaw, commands = self.random.random() < 0.5, self.random.choice([None, None, "invalid"]), []
        numbers, self.key = [self.count + 1001, self.count + 2001, self.count + 3001], self.random.choice(self.keys)
        for number in numbers:
            self.key = self.key if is_atomic else self.random.choice(self.keys)
            commands.append(self.push(number, flaw if number == numbers[1] else None))
        step = self.step(
            {"redis": {"to": self.address, "pipeline": [["MULTI"], *commands, ["EXEC"]] if is_atomic else commands}}
        )
        self.units.append(
            Unit({number: step["name"] for number in numbers}, step["name"], not flaw, is_atomic, [step["name"]])
        )
        return step

    def setting(self, value: int) -> Json:
        return self.command("SELECT", str(value))

    def read(self, value: int) -> Json:
        return {**self.command("ECHO", str(value)), "check": f'body == "{value}"'}

    def stored(self) -> list[tuple[int, int]]:
        places = [(key, database) for key in self.keys for database in range(10 if self.has_settings else 1)]
        self.rows = [(int(it), database) for key, database in places for it in self.server.items(key, database)]
        return self.rows
