//! `--strict` and `--verify`, and steps that only an imported plan shows in full.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, until};

use super::{listener, read};
use crate::others::postgresql;

#[test]
fn strict_writes_nothing_if_the_test_would_differ() {
    let world = World::new();
    world.write("a.sh", "curl --post302 http://127.0.0.1:1/");
    world.write("b.sh", "curl -sS http://127.0.0.1:1/");

    let ended = world.run(["import", "a.sh", "-o", "a.yaml", "--strict"]);

    ended.refuses(104, &["nothing was written", "`post302`"]);
    assert!(!world.path("a.yaml").exists());
    world.run(["import", "b.sh", "-o", "b.yaml", "--strict"]).expect(0);
}

#[test]
fn verify_fails_if_a_test_in_a_script_step_fails() {
    let (world, (address, _seen)) = (World::new(), listener(1));
    let script = "pm.test('all short', () => pm.response.json().list.forEach((it) => pm.expect(it).to.equal(2)))";
    let item = serde_json::json!({ "request": format!("http://{address}/"), "event": [{ "listen": "test", "script": { "exec": script } }] });
    world.write("c.json", serde_json::json!({ "item": [item] }).to_string());

    let ended = world.run(["import", "c.json", "-o", "test.yaml", "--verify"]);

    ended.expect(99);
    assert!(ended.stderr.contains("✗ check all short"), "{ended}");
}

#[needs("postgresql:initdb", "psql")]
#[test]
fn jdbc_samplers_store_what_their_statements_say() {
    let world = World::new();
    let (_server, address) = postgresql(&world, &["--fsync=off"], |_| {});
    let ask = |statement: &str| {
        let url = format!("postgres://me@{address}/postgres");
        let ended =
            Process::start(world.of("psql").args(["-XAt", "-c", statement, &url])).end(WITHIN);
        ended.status.success().then_some(ended.stdout)
    };
    until("there is a table", WITHIN, || ask("CREATE TABLE t (id serial, name text, n int)"));
    let element = |kind: &str, properties: &[(&str, &str)]| {
        let all = properties
            .iter()
            .map(|(name, value)| format!("<stringProp name=\"{name}\">{value}</stringProp>"));
        format!(
            "<{kind} testname=\"{kind}\">{}</{kind}><hashTree/>",
            all.collect::<Vec<_>>().concat()
        )
    };
    let sampler = |kind, query, more: &[(&str, &str)]| {
        element(
            "JDBCSampler",
            &[&[("dataSource", "db"), ("queryType", kind), ("query", query)], more].concat(),
        )
    };
    let url = format!("jdbc:postgresql://{address}/postgres");
    let elements = [
        element("JDBCDataSource", &[("dataSource", "db"), ("dbUrl", &url), ("username", "me")]),
        sampler(
            "Update Statement",
            "INSERT INTO t (name, n) VALUES ('it''s ${__threadNum}', ${__counter(TRUE,)})",
            &[],
        ),
        sampler("Select Statement", "SELECT max(id) AS last FROM t", &[("variableNames", "id")]),
        sampler(
            "Prepared Update Statement",
            "UPDATE t SET n = n * ? WHERE id = ?",
            &[("queryArguments", "10,${id_1}"), ("queryArgumentsTypes", "INTEGER,INTEGER")],
        ),
    ];
    let group = r#"<ThreadGroup testname="g"><stringProp name="ThreadGroup.num_threads">1</stringProp>
        <elementProp name="ThreadGroup.main_controller"><stringProp name="LoopController.loops">2</stringProp></elementProp></ThreadGroup>"#;
    let plan = format!(
        "<jmeterTestPlan><hashTree><TestPlan/><hashTree>{group}<hashTree>{}</hashTree></hashTree></hashTree></jmeterTestPlan>",
        elements.concat()
    );
    world.write("plan.jmx", plan);
    world.run(["import", "plan.jmx", "-o", "test.yaml", "--strict"]).expect(0);

    world.run(["run", "test.yaml"]).expect(0);

    assert_eq!(
        ask("SELECT name, n FROM t ORDER BY id").unwrap(),
        "it's 1|10\nit's 1|20",
        "{}",
        read(&world, "test.yaml")
    );
}
