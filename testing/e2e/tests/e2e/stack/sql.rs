//! PostgreSQL and MariaDB, checked with their own clients.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};

use super::{
    example_works, fails_at_bad_servers, metric, on_one_and_three_workers, port, requests,
    run_once, script_passes,
};
use crate::others::{certify, postgresql, printed};

/// A step, with `$1`, `$2`, and `sleep` translated for the database.
fn step(url: &str, query: &str, more: &str) -> String {
    let query = if url.starts_with("mysql") {
        query.replace("$1", "?").replace("$2", "?")
    } else {
        query.replace("sleep", "pg_sleep")
    };
    let (params, check) = more
        .split_once(" => ")
        .map_or((more, String::new()), |(params, check)| (params, format!(", check: '{check}'")));
    let params = if params.is_empty() { String::new() } else { format!(", params: {params}") };
    format!("sql: {{ url: '{url}', query: \"{query}\"{params} }}{check}")
}

/// The checks for every database. `sql` runs a query with the database's own client.
fn keeps_what_is_sent(world: &World, url: &str, sql: impl Fn(&str) -> Option<String>) {
    sql("CREATE TABLE t (name text, amount decimal(30, 9))").unwrap();
    let insert =
        |name: &str| step(url, "INSERT INTO t VALUES ($1, $2)", &format!("[ \"{name}\", 1 ]"));
    let [begin, commit] = ["BEGIN", "COMMIT"].map(|query| step(url, query, ""));
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 6, iterations: 20 }}, steps: [ {{ {begin} }}, {{ {} }}, {{ {commit} }} ] }} }}",
        insert("${vu.id}")
    );
    on_one_and_three_workers(world, &test, |summary| {
        assert_eq!(sql("SELECT count(*) * 3 FROM t"), Some(requests(summary).to_string()));
        assert_eq!(metric(summary, "sql_rows", "count"), Some(120.0));
        sql("DELETE FROM t").unwrap();
    });

    // First only the values differ from the call before, then also the login.
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 1, iterations: 5 }}, steps: [ {} ] }} }}",
        step(
            url,
            "INSERT INTO t VALUES ('a', $1)",
            "[ '${vu.iteration}' ], password: '${vu.iteration == 3 ? \"wrong\" : \"secret\"}'"
        )
    );
    world.run_test(&world.write("test.yaml", test), &[]);
    assert_eq!(sql("SELECT round(amount) FROM t ORDER BY 1").as_deref(), Some("0\n1\n2\n4"));
    sql("DELETE FROM t").unwrap();

    let injection = "ü'); DROP TABLE t; --";
    let (set, setting) = match url.starts_with("mysql") {
        true => ("SET @own = 'kept'", "SELECT @own"),
        false => ("SET application_name = kept", "SHOW application_name"),
    };
    let rows = [
        (step(url, set, ""), "ok"),
        (
            step(
                url,
                "INSERT INTO t VALUES ($1, $2)",
                &format!(
                    "[ \"{injection}\", 12345678901234567890.123456789 ] => json(\"$.count\") == 1"
                ),
            ),
            "ok",
        ),
        (
            step(
                url,
                "SELECT amount, NULL AS n FROM t WHERE amount > $1",
                "[ 0.5 ] => body.contains(\":12345678901234567890.123456789,\")",
            ),
            "ok",
        ),
        (
            step(
                url,
                "SELECT 7 AS a, DATE '2026-01-02' AS b",
                " => json(\"$.rows[0].a\") == 7 && json(\"$.rows[0].b\") == \"2026-01-02\"",
            ),
            "ok",
        ),
        (step(url, "SELECT * FROM absent", ""), "rejected"),
        (step(url, "SELECT $1", "[ 1, 2 ]"), "rejected"),
        // Half a transaction is not committed by the next.
        (begin.clone(), "ok"),
        (insert("half"), "ok"),
        (begin.clone(), "ok"),
        (commit.clone(), "ok"),
        // The rest of an interrupted transaction does not take effect on its own.
        (begin.clone(), "ok"),
        (format!("timeout: 200ms, {}", step(url, "SELECT sleep(3)", "")), "timeout"),
        (insert("alone"), "rejected"),
        (commit.clone(), "rejected"),
        (step(url, "SELECT 1 AS own", " => json(\"$.rows[0].own\") == 1"), "ok"),
        (step(url, setting, " => body.contains(\"kept\")"), "ok"),
        (step(&(url.replace(":secret", "") + "?password=secret"), "SELECT 1", ""), "ok"),
        (step(&url.replace("secret", "wrong-one"), "SELECT 1", ""), "rejected"),
        (step(&format!("{url}?sslmode=require"), "SELECT 1", ""), "ok"),
        (step(&format!("{url}?sslmode=disable"), "SELECT 1", ""), "ok"),
        (step(&format!("{url}?sslmode=verify-full"), "SELECT 1", ""), "tls"),
    ];
    let (outcomes, shown) = run_once(world, &rows.each_ref().map(|(step, _)| step.as_str()));
    assert_eq!(outcomes, rows.each_ref().map(|(_, outcome)| *outcome), "{shown}");
    assert!(shown.contains("exist") && !shown.contains("wrong-one"), "{shown}");
    assert_eq!(sql("SELECT name FROM t").as_deref(), Some(injection));

    // The second iteration would commit what the first has left.
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 1, iterations: 2 }}, steps: [ {{ when: vu.iteration == 0, {begin} }}, \
         {{ when: vu.iteration == 0, {} }}, {{ when: vu.iteration == 0, fail: half }}, {{ {commit} }} ] }} }}",
        insert("left")
    );
    let (_, summary) = world.run_test(&world.write("test.yaml", test), &[]);
    assert_eq!((requests(&summary), sql("SELECT count(*) FROM t").as_deref()), (3, Some("1")));

    let pinged = world.run(["ping", url]);
    assert!(pinged.stdout.contains("\"version\"") && !pinged.stdout.contains("secret"), "{pinged}");
    fails_at_bad_servers(
        world,
        &step(&format!("{}://a@ADDRESS", url.split(':').next().unwrap()), "SELECT 1", ""),
    );
}

#[needs("openssl", "postgresql:initdb", "psql")]
#[test]
fn postgresql_has_what_was_sent() {
    let world = World::new();
    certify(&world);
    let (_server, address) = postgresql(&world, &["--ssl=on", "--fsync=off"], |directory| {
        std::fs::write(
            directory.join("pg_hba.conf"),
            "host all me 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n",
        )
        .unwrap();
        let copy = "for it in cert.pem:crt key.pem:key; do cp -p \"$0/PG_VERSION\" \"$0/server.${it#*:}\"; cat ${it%:*} > \"$0/server.${it#*:}\"; done";
        Process::start(world.of("sh").args(["-c", copy]).arg(directory)).end(WITHIN).expect(0);
    });
    let ask = |url: &str, statement: &str| {
        let mut command = world.of("psql");
        command.args(["-XAt", "-c", statement, url]).env("PGCLIENTENCODING", "UTF8");
        printed(command)
    };
    let (own, url) = (
        format!("postgres://me@{address}/postgres"),
        format!("postgres://shop:secret@{address}/shop"),
    );
    until("there is a user", WITHIN, || ask(&own, "CREATE USER shop PASSWORD 'secret'"));
    ask(&own, "CREATE DATABASE shop OWNER shop").unwrap();

    keeps_what_is_sent(&world, &url, |statement| ask(&url, statement));

    let steps = ["BEGIN", "SELECT 1 / 0", "COMMIT"].map(|query| step(&url, query, ""));
    assert_eq!(
        run_once(&world, &steps.each_ref().map(String::as_str)).0,
        ["ok", "rejected", "rejected"]
    );
    ask(&url, "CREATE TABLE orders (id serial, customer int, note text)").unwrap();
    example_works(
        &world,
        include_str!("../../../../../examples/sql.yaml"),
        "127.0.0.1:5432",
        &address,
    );
    script_passes(
        &world,
        "sql.js",
        &format!(
            "SOURCE=host=127.0.0.1 port={} user=shop password='secret' sslmode=disable",
            port(&address)
        ),
    );
    script_passes(&world, "sql-like-k6.js", &format!("SOURCE={url}"));
    assert_eq!(ask(&url, "SELECT count(*) FROM people").as_deref(), Some("6"));
}

#[needs("mariadb", "mariadb-install-db", "mariadbd", "openssl")]
#[test]
fn mariadb_has_what_was_sent() {
    let world = World::new();
    certify(&world);
    let address = free_addresses(1).remove(0);
    let [directory, cert, key] =
        ["data", "cert.pem", "key.pem"].map(|name| world.path(name).display().to_string());
    let common = [
        "--no-defaults",
        "--user=root",
        &format!("--datadir={directory}"),
        "--innodb-log-file-size=4M",
        "--innodb-flush-log-at-trx-commit=0",
    ];
    Process::start(
        world
            .of("mariadb-install-db")
            .args(common)
            .args(["--skip-test-db", "--auth-root-authentication-method=normal"]),
    )
    .end(WITHIN)
    .expect(0);
    let mut command = world.of("mariadbd");
    command.args(common).args([
        "--socket=socket",
        "--bind-address=127.0.0.1",
        "--port",
        port(&address),
        "--ssl-cert",
        &cert,
        "--ssl-key",
        &key,
    ]);
    let _server = Process::start(&mut command);
    let sql = |statement: &str| {
        let mut command = world.of("mariadb");
        command.args([
            "--no-defaults",
            "--default-character-set=utf8mb4",
            "-uroot",
            "-N",
            "-h127.0.0.1",
            "-P",
            port(&address),
            "-e",
            statement,
        ]);
        printed(command)
    };
    until("there is a user", WITHIN, || {
        sql(
            "CREATE DATABASE shop CHARACTER SET utf8mb4; GRANT ALL ON shop.* TO shop IDENTIFIED BY 'secret'",
        )
    });

    keeps_what_is_sent(&world, &format!("mysql://shop:secret@{address}/shop"), |statement| {
        sql(&format!("USE shop; {statement}"))
    });

    let compared = step(
        &format!("mysql://shop:secret@{address}"),
        "SELECT $1 > $2 AS a",
        "[ 10.5, 9.5 ] => json(\"$.rows[0].a\") == 1",
    );
    assert_eq!(run_once(&world, &[&compared]).0, ["ok"]);
    let ask = |query| step(&format!("mysql://shop:secret@{address}/shop"), query, "");
    let rows = [
        (ask("SET autocommit = 0"), "ok"),
        (ask("SET @n = rand()"), "ok"),
        (ask("SELEC 1"), "rejected"),
        (format!("timeout: 200ms, {}", ask("SELECT sleep(3)")), "timeout"),
        (ask("INSERT INTO t VALUES ('half', 1)"), "rejected"),
        (ask("COMMIT"), "rejected"),
        (ask("SELECT @n"), "rejected"),
        (ask("COMMIT"), "rejected"),
        (ask("SET @n = rand()"), "ok"),
        (ask("SELECT @n"), "ok"),
    ];
    let (outcomes, shown) = run_once(&world, &rows.each_ref().map(|(step, _)| step.as_str()));
    assert_eq!(outcomes, rows.each_ref().map(|(_, outcome)| *outcome), "{shown}");
    script_passes(&world, "sql.js", &format!("SOURCE=shop:secret@tcp({address})/shop"));
    script_passes(&world, "sql-like-k6.js", &format!("SOURCE=shop:secret@tcp({address})/shop"));
    assert_eq!(sql("SELECT count(*) FROM shop.people").as_deref(), Some("6"));
}

#[test]
fn a_value_cannot_be_pasted_into_a_query() {
    let world = World::new();
    let step = step("postgres://a@127.0.0.1", "SELECT ${vu.id}", "");
    world.write(
        "test.yaml",
        format!("workflows: {{ main: {{ load: once, steps: [ {{ {step} }} ] }} }}"),
    );

    world
        .run(["validate", "test.yaml"])
        .refuses(104, &["`query` cannot have placeholders", "`params`"]);
}
