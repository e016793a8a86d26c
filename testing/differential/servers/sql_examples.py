"""Fixed cases for SQL."""

import socket
import struct
import time
from collections.abc import Sequence
from typing import Any

from ..daemons import free_port
from ..processes import until
from ..reports import Json, workflow
from .cancel_guard import CANCEL_REQUEST
from .case import Examples
from .programs import SqlServer

examples = Examples()

POSTGRES, MYSQL = ("postgresql", "pgbouncer"), ("mariadb", "mysql")


def sql(
    server: SqlServer, query: str, params: Sequence[object] | None = None, url: str | None = None, **more: object
) -> Json:
    return {"sql": {"url": url or server.url(), "query": query, **({"params": params} if params else {})}, **more}


def count(server: SqlServer, table: str) -> int:
    return int(server.ask(f"SELECT count(*) FROM {table}")[0][0])


def booking(server: SqlServer, table: str, **commit: Any) -> list[Json]:
    server.ask(f"CREATE TABLE {table} (v int)")
    return [
        sql(server, "BEGIN ISOLATION LEVEL SERIALIZABLE"),
        sql(server, f"INSERT INTO {table} SELECT count(*) FROM {table}"),
        {"pause": "10ms"},
        sql(server, "COMMIT", name="commit", **commit),
    ]


@examples.on(*POSTGRES)
def a_retried_commit_does_not_pass_without_its_transaction(server: SqlServer) -> None:
    steps = booking(server, "seats", retry={"times": 2})
    report = server.runner.run({"workflows": {"w": workflow(steps, 8, 10, on_error="end-iteration")}})
    assert report["commit"].ok == count(server, "seats") < 80 and report["commit"].failed, report["commit"]


@examples.on(*POSTGRES)
def a_group_repeats_a_transaction_that_cannot_be_serialized(server: SqlServer) -> None:
    for table, state, is_whole in (("all_seats", "40001", True), ("some_seats", "40P01", False)):
        retry = {"times": 30, "on": [state], "backoff": "1ms"}
        steps = [{"group": {"name": "book", "steps": booking(server, table)}, "retry": retry}]
        report = server.runner.run({"workflows": {"w": workflow(steps, 4, 5)}})
        assert report["commit"].ok == count(server, table), report.output
        assert (count(server, table) == 20, report.retries > 0, report.failed == 0) == (is_whole,) * 3, report.output


@examples.on(*MYSQL)
def commits_after_deadlocks_are_stored(server: SqlServer) -> None:
    server.ask("CREATE TABLE pair (id int PRIMARY KEY, n int); INSERT INTO pair VALUES (0, 0), (1, 0)")
    first, second = (
        sql(server, "UPDATE pair SET n = n + 1 WHERE id = ?", [f"${{(vu.id + {it}) % 2}}"]) for it in (0, 1)
    )
    steps = [sql(server, "BEGIN"), first, {"pause": "20ms"}, second, sql(server, "COMMIT", name="commit")]
    alone = [{**step, "retry": {"times": 2}} if "sql" in step else step for step in steps]
    together = [{"group": {"name": "g", "steps": steps}, "retry": {"times": 30, "on": [1213], "backoff": "1ms"}}]
    for own, is_whole in ((alone, False), (together, True)):
        server.ask("UPDATE pair SET n = 0")
        commits = server.runner.run({"workflows": {"w": workflow(own, 2, 10)}})["commit"].ok
        assert server.ask("SELECT n FROM pair") == [[str(commits)]] * 2 and (commits == 20) == is_whole, commits


def with_length(body: bytes) -> bytes:
    return struct.pack("!i", len(body) + 4) + body


@examples.on("pgbouncer")
def the_pool_survives_cancel_requests_that_break_off(server: SqlServer) -> None:
    address = ("127.0.0.1", server.port)
    for attempt in range(20):
        with socket.create_connection(address, 60) as session:
            session.sendall(with_length(b"\0\3\0\0user\0shop\0database\0postgres\0\0"))
            greeting = b""
            while not greeting.endswith(b"Z\0\0\0\5I"):
                received = session.recv(1024)
                assert received, greeting
                greeting += received
            cancel_key = greeting.split(b"K\0\0\0\x0c")[1][:8]

            session.sendall(b"Q" + with_length(b"SELECT pg_sleep(0.4)\0"))
            with socket.create_connection(address, 60) as cancel:
                cancel.sendall(CANCEL_REQUEST + cancel_key)
                time.sleep(attempt * 0.0002)  # Each attempt breaks off at another step of the forwarding.
            session.recv(1024)

    assert server.is_ready()


@examples.on("pgbouncer")
def no_vu_runs_the_statement_of_another(server: SqlServer) -> None:
    server.ask("CREATE TABLE written (v int)")
    queries = {
        "read": "SELECT $1::int, pg_sleep(0.01)",
        "write": "INSERT INTO written SELECT $1::int FROM pg_sleep(0.01)",
    }
    workflows = {
        name: workflow([sql(server, it, [len(name)]), {"pause": "5ms"}], 2, 25) for name, it in queries.items()
    }
    report = server.runner.run({"workflows": workflows})
    assert not report.failed and server.ask("SELECT v, count(*) FROM written GROUP BY v") == [["5", "50"]], (
        report.output
    )


@examples.on(*POSTGRES, *MYSQL)
def later_steps_do_not_join_a_transaction_that_has_failed_within_one_query(server: SqlServer) -> None:
    server.ask("CREATE TABLE audit (v int); CREATE TABLE once (id int PRIMARY KEY); INSERT INTO once VALUES (1)")
    steps = [sql(server, "BEGIN; INSERT INTO once VALUES (1); COMMIT"), sql(server, "INSERT INTO audit VALUES (1)")]
    report = server.runner.run({"workflows": {"w": workflow(steps, 1, 10)}})
    assert (report.ok, report.failed, count(server, "audit")) == (10, 10, 10), report.output


@examples.on(*POSTGRES, *MYSQL)
def checks_read_the_sqlstate(server: SqlServer) -> None:
    state = "42P01" if server.scheme == "postgres" else "42S02"
    rows = [
        (sql(server, "SELECT * FROM absent", check=f'header("sqlstate") == "{state}"'), "ok"),
        (sql(server, "SELECT 1", check='header("sqlstate") == "00000"'), "ok"),
        (sql(server, "SELECT * FROM absent", check='header("sqlstate") == "00000"'), "rejected"),
        (sql(server, "SELECT * FROM absent", retry={"times": 2, "on": [state], "backoff": "1ms"}), "rejected"),
        (sql(server, "SELECT * FROM absent", retry={"times": 5, "on": ["40001"]}), "rejected"),
    ]
    assert server.runner.run_steps(rows).retries == 2


@examples.on(*POSTGRES, *MYSQL)
def a_query_is_cancelled_at_its_timeout_and_at_the_end_of_the_test(server: SqlServer) -> None:
    is_postgres = server.scheme == "postgres"
    slow = "SELECT pg_sleep(500)" if is_postgres else "SELECT sleep(500)"
    running = (
        "pg_stat_activity WHERE state = 'active' AND query"
        if is_postgres
        else "information_schema.processlist WHERE info"
    )
    server.runner.run_steps([(sql(server, slow, timeout="2s"), "timeout")])
    until("the query has ended", lambda: count(server, f"{running} = '{slow}'") == 0, 20)
    load = {"vus": 2, "duration": "3s"}
    report = server.runner.run({"workflows": {"w": workflow([sql(server, slow)], load=load, graceful_stop="100ms")}})
    assert report.count("calls_unknown") == 2, report.output
    until("the cut queries have ended", lambda: count(server, f"{running} = '{slow}'") == 0, 20)


@examples.on("postgresql")
def a_list_is_an_array_or_json_as_the_query_needs(server: SqlServer) -> None:
    server.ask("CREATE TABLE lists (a int[], b text[], c jsonb, d int[][])")
    texts = ['a,"b"', "{\\}", "NULL", None, "", "ü "]
    rows = [
        (sql(server, "INSERT INTO lists VALUES ($1, $2, $3, $4)", [[1, 2], texts, [1, "a"], [[1], [2]]]), "ok"),
        (sql(server, "SELECT 2 = ANY($1) AS a", [[1, 2]], check='json("$.rows[0].a") == true'), "ok"),
        (sql(server, "SELECT 2 = ANY($1) AS a", [[]], check='json("$.rows[0].a") == false'), "ok"),
        (sql(server, "SELECT 2 = ANY($1) AS a", ["{1,2}"], check='json("$.rows[0].a") == true'), "ok"),
    ]
    server.runner.run_steps(rows)
    stored = ["{1,2}", '["a,\\"b\\"","{\\\\}","NULL",null,"","ü "]', '[1, "a"]', "{{1},{2}}"]
    assert server.ask("SELECT a, to_json(b), c, d FROM lists") == [stored]

    # After a column's type has changed, only the call that discovers the change fails.
    server.ask("CREATE TABLE migrated (a int[])")
    insert = "INSERT INTO migrated VALUES ($1)"
    rows = [
        (sql(server, insert, [[1]]), "ok"),
        (sql(server, "ALTER TABLE migrated ALTER a TYPE jsonb USING to_jsonb(a)"), "ok"),
        (sql(server, insert, [[2]]), "rejected"),
        (sql(server, insert, [[3]]), "ok"),
    ]
    server.runner.run_steps(rows)
    assert server.ask("SELECT a FROM migrated ORDER BY a") == [["[1]"], ["[3]"]]


@examples.on("postgresql")
def urls_take_the_parameters_of_libpq(server: SqlServer) -> None:
    server.ask("CREATE USER ann PASSWORD 'secret'")
    url, authority = f"postgres://ann:secret@{server.address}/postgres", "../cert.pem"
    named = f"postgres://ann:secret@db.test:{server.port}/postgres?hostaddr=127.0.0.1"
    second = f"postgres://ann:secret@127.0.0.1:{free_port()},{server.address}/postgres"
    is_secure = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
    rows = [
        (f"{url}?sslmode=require&channel_binding=require&connect_timeout=30", "ok"),
        (f"{url}?sslmode=verify-ca&sslrootcert={authority}", "ok"),
        (f"{url}?sslmode=verify-full&sslrootcert={authority}", "tls"),
        (f"{named}&sslmode=verify-full&sslrootcert={authority}", "ok"),
        (f"{url}?sslmode=verify-ca", "tls"),
        (f"{url}?sslmode=disable&channel_binding=require", "rejected"),
        (f"{server.url()}?channel_binding=require", "rejected"),
        (f"{second}?target_session_attrs=read-write", "ok"),
        (f"{second}?target_session_attrs=standby", "connect"),
    ]
    steps = [(sql(server, is_secure, url=it, check='json("$.rows[0].ssl") == true'), outcome) for it, outcome in rows]
    options = f"{url}?options=-c%20work_mem%3D7MB&application_name=shop"
    steps.append((sql(server, "SHOW work_mem", url=options, check='body.contains("7MB")'), "ok"))
    server.runner.run_steps(steps)


@examples.on(*MYSQL)
def urls_take_the_parameters_of_mysql(server: SqlServer) -> None:
    rows = [
        ("ssl-mode=REQUIRED", "ok"),
        ("ssl-mode=VERIFY_CA&ssl-ca=../cert.pem", "ok"),
        ("ssl-mode=VERIFY_IDENTITY&ssl-ca=../cert.pem", "tls"),
        ("sslaccept=strict", "tls"),
        ("useSSL=true&connectTimeout=30000&allowPublicKeyRetrieval=true", "ok"),
    ]
    query, check = "SHOW STATUS LIKE 'Ssl_version'", 'body.contains("TLSv")'
    server.runner.run_steps([(sql(server, query, url=f"{server.url()}?{it}", check=check), end) for it, end in rows])


@examples.on("postgresql", *MYSQL)
def a_procedure_that_fails_halfway_is_unknown(server: SqlServer) -> None:
    server.ask("CREATE TABLE halves (v int)")
    body = "BEGIN INSERT INTO halves VALUES (1); COMMIT; INSERT INTO absent VALUES (1); END"
    definition = f"LANGUAGE plpgsql AS $$ {body} $$" if server.scheme == "postgres" else body
    rows = [(sql(server, f"CREATE PROCEDURE half() {definition}"), "ok")]
    rows += [(sql(server, "CALL half()", retry={"times": 1}), "rejected")]
    assert server.runner.run_steps(rows).count("calls_unknown") == count(server, "halves") == 2


@examples.on(*MYSQL)
def what_has_failed_halfway_in_a_transaction_is_not_repeated_or_joined(server: SqlServer) -> None:
    server.ask("CREATE TABLE parts (v int)")
    insert, bad = "INSERT INTO parts VALUES", "INSERT INTO absent VALUES (1)"
    rows = [
        ("BEGIN", "ok"),
        (f"{insert} (1); {bad}", "rejected"),
        ("COMMIT", "ok"),
        (f"CREATE PROCEDURE opens() BEGIN START TRANSACTION; {insert} (2); {bad}; END", "ok"),
        ("CALL opens()", "rejected"),
        (f"{insert} (3)", "ok"),
        (f"BEGIN; {insert} (4)", "ok"),
        ("CREATE TABLE parts (v int)", "rejected"),
    ]
    report = server.runner.run_steps([(sql(server, it, retry={"times": 1}), outcome) for it, outcome in rows])
    assert server.ask("SELECT v FROM parts ORDER BY v") == [["1"], ["3"], ["4"]]
    assert [report[it].count("calls_unknown") for it in ("s1", "s7")] == [1, 1], report.output


@examples.on("postgresql", *MYSQL)
def abandoned_transactions_are_counted_and_finally_runs_outside_them(server: SqlServer) -> None:
    server.ask("CREATE TABLE forgotten (v int)")
    begin, commit = sql(server, "BEGIN"), sql(server, "COMMIT")
    one, two, three = (sql(server, f"INSERT INTO forgotten VALUES ({it})") for it in (1, 2, 3))
    for steps, abandoned, stored in (
        ([begin, two, commit], 0, "2"),
        ([begin, one, begin, two, commit, begin, one], 2, "2"),
        ([begin, one, {"fail": "no"}], 1, "3"),
    ):
        server.ask("DELETE FROM forgotten")
        test = {"workflows": {"w": {**workflow(steps), "finally": [three]}}}
        report = server.runner.run({**test, "thresholds": ["transactions_abandoned == 0"]})
        assert (report.metric("transactions_abandoned"), report.code) == (abandoned, 99 if abandoned else 0), (
            report.output
        )
        assert server.ask("SELECT v FROM forgotten") == [[stored]]


def timed_out(server: SqlServer) -> Json:
    return sql(server, "SELECT pg_sleep(9)" if server.scheme == "postgres" else "SELECT sleep(9)", timeout="1s")


@examples.on(*MYSQL)
def values_of_a_lost_connection_are_not_read(server: SqlServer) -> None:
    server.ask("CREATE TABLE ids (id int AUTO_INCREMENT PRIMARY KEY)")
    fill = [(sql(server, it), "ok") for it in ("SELECT 5 INTO @v", "INSERT INTO ids VALUES ()")]
    reads = [sql(server, "SELECT @v"), sql(server, "SELECT LAST_INSERT_ID()")]
    rows = [*fill, (timed_out(server), "timeout"), *((it, "rejected") for it in reads)]
    server.runner.run_steps([*rows, *fill, *((it, "ok") for it in reads)])


@examples.on("postgresql")
def a_new_connection_neither_repeats_an_undone_setting_nor_lacks_a_table_of_the_setup(server: SqlServer) -> None:
    queries = ["BEGIN", "SET app.own = kept", "SAVEPOINT a", "SET app.own = undone", "ROLLBACK TO a", "COMMIT"]
    rows = [*((sql(server, it), "ok") for it in queries), (timed_out(server), "timeout")]
    server.runner.run_steps([*rows, (sql(server, "SHOW app.own", check='body.contains("kept")'), "ok")])
    server.ask("CREATE TABLE shadowed (v int)")
    steps = [
        sql(server, "INSERT INTO shadowed VALUES (1)", name="add"),
        {**timed_out(server), "when": "vu.iteration == 0"},
    ]
    setup = {"setup": [sql(server, "CREATE TEMP TABLE shadowed (v int)")]}
    report = server.runner.run({"workflows": {"w": workflow(steps, 1, 3, each_vu=setup)}})
    assert (report["add"].outcomes, count(server, "shadowed")) == ({"ok": 1, "rejected": 2}, 0), report.output


@examples.on("postgresql")
def a_group_within_a_transaction_leaves_its_retries_to_the_outer_group(server: SqlServer) -> None:
    server.ask("CREATE SEQUENCE tries MINVALUE 0")
    inner = {"name": "inner", "steps": [sql(server, "SELECT 1 / nextval('tries')")]}
    steps = [sql(server, "BEGIN"), {"group": inner, "retry": {"times": 1}}, sql(server, "COMMIT")]
    outer = {"group": {"name": "outer", "steps": steps}, "retry": {"times": 1}}
    report = server.runner.run({"workflows": {"w": workflow([outer])}})
    assert (report.outcomes, report.retries) == ({"ok": 4}, 1), report.output


@examples.on("postgresql", *MYSQL)
def a_frozen_first_host_costs_one_request(server: SqlServer) -> None:
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        url = server.url(f"127.0.0.1:{frozen.getsockname()[1]},{server.address}")
        server.runner.run_steps([(sql(server, "SELECT 1", url=url, timeout="3s"), end) for end in ("timeout", "ok")])


@examples.on("postgresql")
def a_connection_that_has_become_read_only_is_replaced(server: SqlServer) -> None:
    server.ask("CREATE TABLE after_demotion (v int)")
    # The client cannot see this setting, just as if the server had changed it.
    demote = "DO $$ BEGIN EXECUTE 'SET default_transaction_read_only = on'; END $$"
    insert = "INSERT INTO after_demotion VALUES (1)"
    url = f"{server.url()}?target_session_attrs=read-write"

    rows = [(demote, "ok"), (insert, "rejected"), (insert, "ok")]
    server.runner.run_steps([(sql(server, query, url=url), end) for query, end in rows])

    assert count(server, "after_demotion") == 1


@examples.on("postgresql")
def a_vu_can_be_more_users_than_the_server_has_connections(server: SqlServer) -> None:
    users = int(server.ask("SHOW max_connections")[0][0]) + 1
    server.ask(";".join(f"CREATE USER guest{number} PASSWORD 'secret'" for number in range(users)))
    url = f"postgres://guest${{vu.iteration}}:secret@{server.address}/postgres"
    check = 'json("$.rows[0].name") == "guest" + string(vu.iteration)'
    step = sql(server, "SELECT current_user AS name", url=url, check=check)

    report = server.runner.run({"workflows": {"w": workflow([step], 1, users)}})

    assert report.ok == users, report.output
