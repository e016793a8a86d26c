"""Fixed cases for SQL."""

import servers
from running import on, run, run_steps, until, workflow

POSTGRES, MYSQL = ("postgresql", "pgbouncer"), ("mariadb", "mysql")


def sql(server, query, params=None, url=None, **more):
    return {"sql": {"url": url or server.url(), "query": query, **({"params": params} if params else {})}, **more}


def count(server, table):
    return int(server.ask(f"SELECT count(*) FROM {table}")[0][0])


def booking(server, table, **commit):
    server.ask(f"CREATE TABLE {table} (v int)")
    return [
        sql(server, "BEGIN ISOLATION LEVEL SERIALIZABLE"),
        sql(server, f"INSERT INTO {table} SELECT count(*) FROM {table}"),
        {"pause": "10ms"},
        sql(server, "COMMIT", name="commit", **commit),
    ]


@on(*POSTGRES)
def a_retried_commit_does_not_pass_without_its_transaction(server):
    steps = booking(server, "seats", retry={"times": 2})
    report = run(server.directory, {"workflows": {"w": workflow(steps, 8, 10, on_error="end-iteration")}})
    assert report["commit"].ok == count(server, "seats") < 80 and report["commit"].failed, report["commit"]


@on(*POSTGRES)
def a_group_repeats_a_transaction_that_cannot_be_serialized(server):
    for table, state, is_whole in (("all_seats", "40001", True), ("some_seats", "40P01", False)):
        retry = {"times": 30, "on": [state], "backoff": "1ms"}
        steps = [{"group": {"name": "book", "steps": booking(server, table)}, "retry": retry}]
        report = run(server.directory, {"workflows": {"w": workflow(steps, 4, 5)}})
        assert report["commit"].ok == count(server, table), report.output
        assert (count(server, table) == 20, report.retries > 0, report.failed == 0) == (is_whole,) * 3, report.output


@on(*MYSQL)
def commits_after_deadlocks_are_stored(server):
    server.ask("CREATE TABLE pair (id int PRIMARY KEY, n int); INSERT INTO pair VALUES (0, 0), (1, 0)")
    first, second = (
        sql(server, "UPDATE pair SET n = n + 1 WHERE id = ?", [f"${{(vu.id + {it}) % 2}}"]) for it in (0, 1)
    )
    steps = [sql(server, "BEGIN"), first, {"pause": "20ms"}, second, sql(server, "COMMIT", name="commit")]
    alone = [{**step, "retry": {"times": 2}} if "sql" in step else step for step in steps]
    together = [{"group": {"name": "g", "steps": steps}, "retry": {"times": 30, "on": [1213], "backoff": "1ms"}}]
    for own, is_whole in ((alone, False), (together, True)):
        server.ask("UPDATE pair SET n = 0")
        commits = run(server.directory, {"workflows": {"w": workflow(own, 2, 10)}})["commit"].ok
        assert server.ask("SELECT n FROM pair") == [[str(commits)]] * 2 and (commits == 20) == is_whole, commits


@on("pgbouncer")
def no_vu_runs_the_statement_of_another(server):
    server.ask("CREATE TABLE written (v int)")
    queries = {
        "read": "SELECT $1::int, pg_sleep(0.01)",
        "write": "INSERT INTO written SELECT $1::int FROM pg_sleep(0.01)",
    }
    workflows = {
        name: workflow([sql(server, it, [len(name)]), {"pause": "5ms"}], 2, 25) for name, it in queries.items()
    }
    report = run(server.directory, {"workflows": workflows})
    assert not report.failed and server.ask("SELECT v, count(*) FROM written GROUP BY v") == [["5", "50"]], (
        report.output
    )


@on(*POSTGRES, *MYSQL)
def later_steps_do_not_join_a_transaction_that_has_failed_within_one_query(server):
    server.ask("CREATE TABLE audit (v int); CREATE TABLE once (id int PRIMARY KEY); INSERT INTO once VALUES (1)")
    steps = [sql(server, "BEGIN; INSERT INTO once VALUES (1); COMMIT"), sql(server, "INSERT INTO audit VALUES (1)")]
    report = run(server.directory, {"workflows": {"w": workflow(steps, 1, 10)}})
    assert (report.ok, report.failed, count(server, "audit")) == (10, 10, 10), report.output


@on(*POSTGRES, *MYSQL)
def checks_read_the_sqlstate(server):
    state = "42P01" if server.scheme == "postgres" else "42S02"
    rows = [
        (sql(server, "SELECT * FROM absent", check=f'header("sqlstate") == "{state}"'), "ok"),
        (sql(server, "SELECT 1", check='header("sqlstate") == "00000"'), "ok"),
        (sql(server, "SELECT * FROM absent", check='header("sqlstate") == "00000"'), "rejected"),
        (sql(server, "SELECT * FROM absent", retry={"times": 2, "on": [state], "backoff": "1ms"}), "rejected"),
        (sql(server, "SELECT * FROM absent", retry={"times": 5, "on": ["40001"]}), "rejected"),
    ]
    assert run_steps(server.directory, rows).retries == 2


@on(*POSTGRES, *MYSQL)
def a_query_is_cancelled_at_its_timeout_and_at_the_end_of_the_test(server):
    is_postgres = server.scheme == "postgres"
    slow = "SELECT pg_sleep(500)" if is_postgres else "SELECT sleep(500)"
    running = (
        "pg_stat_activity WHERE state = 'active' AND query"
        if is_postgres
        else "information_schema.processlist WHERE info"
    )
    run_steps(server.directory, [(sql(server, slow, timeout="2s"), "timeout")])
    until("the query has ended", lambda: count(server, f"{running} = '{slow}'") == 0, 20)
    load = {"vus": 2, "duration": "3s"}
    report = run(
        server.directory, {"workflows": {"w": workflow([sql(server, slow)], load=load, graceful_stop="100ms")}}
    )
    assert report.count("calls_unknown") == 2, report.output
    until("the cut queries have ended", lambda: count(server, f"{running} = '{slow}'") == 0, 20)


@on("postgresql")
def a_list_is_an_array_or_json_as_the_query_needs(server):
    server.ask("CREATE TABLE lists (a int[], b text[], c jsonb, d int[][])")
    texts = ['a,"b"', "{\\}", "NULL", None, "", "ü "]
    rows = [
        (sql(server, "INSERT INTO lists VALUES ($1, $2, $3, $4)", [[1, 2], texts, [1, "a"], [[1], [2]]]), "ok"),
        (sql(server, "SELECT 2 = ANY($1) AS a", [[1, 2]], check='json("$.rows[0].a") == true'), "ok"),
        (sql(server, "SELECT 2 = ANY($1) AS a", [[]], check='json("$.rows[0].a") == false'), "ok"),
        (sql(server, "SELECT 2 = ANY($1) AS a", ["{1,2}"], check='json("$.rows[0].a") == true'), "ok"),
    ]
    run_steps(server.directory, rows)
    stored = ["{1,2}", '["a,\\"b\\"","{\\\\}","NULL",null,"","ü "]', '[1, "a"]', "{{1},{2}}"]
    assert server.ask("SELECT a, to_json(b), c, d FROM lists") == [stored]


@on("postgresql")
def urls_take_the_parameters_of_libpq(server):
    server.ask("CREATE USER ann PASSWORD 'secret'")
    url, authority = f"postgres://ann:secret@{server.address}/postgres", "../cert.pem"
    named = f"postgres://ann:secret@db.test:{server.port}/postgres?hostaddr=127.0.0.1"
    second = f"postgres://ann:secret@127.0.0.1:{servers.free_port()},{server.address}/postgres"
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
    run_steps(server.directory, steps)


@on(*MYSQL)
def urls_take_the_parameters_of_mysql(server):
    rows = [
        ("ssl-mode=REQUIRED", "ok"),
        ("ssl-mode=VERIFY_CA&ssl-ca=../cert.pem", "ok"),
        ("ssl-mode=VERIFY_IDENTITY&ssl-ca=../cert.pem", "tls"),
        ("sslaccept=strict", "tls"),
        ("useSSL=true&connectTimeout=30000&allowPublicKeyRetrieval=true", "ok"),
    ]
    query, check = "SHOW STATUS LIKE 'Ssl_version'", 'body.contains("TLSv")'
    run_steps(
        server.directory, [(sql(server, query, url=f"{server.url()}?{it}", check=check), end) for it, end in rows]
    )
