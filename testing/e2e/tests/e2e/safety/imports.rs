//! Imported tests send no more than their originals, and verifying one deletes no existing data.

use hyperscale_testkit::{Receiver, World, http_response};
use serde_json::json;

#[test]
fn an_endless_loop_stops_with_its_thread_group() {
    let world = World::new();
    let target = world.target();
    world.write("plan.jmx", r#"<jmeterTestPlan><hashTree><TestPlan testclass="TestPlan"/><hashTree>
  <ThreadGroup testclass="ThreadGroup" testname="users">
    <stringProp name="ThreadGroup.num_threads">1</stringProp>
    <boolProp name="ThreadGroup.scheduler">true</boolProp>
    <stringProp name="ThreadGroup.duration">2</stringProp>
    <elementProp name="ThreadGroup.main_controller" elementType="LoopController">
      <stringProp name="LoopController.loops">1</stringProp>
    </elementProp>
  </ThreadGroup><hashTree>
    <LoopController testclass="LoopController"><intProp name="LoopController.loops">-1</intProp></LoopController><hashTree>
      <HTTPSamplerProxy testclass="HTTPSamplerProxy" testname="get">
        <stringProp name="HTTPSampler.domain">127.0.0.1</stringProp>
        <stringProp name="HTTPSampler.method">GET</stringProp>
        <stringProp name="HTTPSampler.path">/delay/100</stringProp>
      </HTTPSamplerProxy><hashTree/>
</hashTree></hashTree></hashTree></hashTree></jmeterTestPlan>"#);
    world.run(["import", "plan.jmx", "-o", "test.yaml", "--target", &target.url("")]).expect(0);

    let ended = world.run(["run", "test.yaml"]);

    ended.expect(0);
    assert!((2..=22).contains(&target.counted().requests), "{ended}");
}

/// Verifies an input, and returns the requests that have deleted something.
fn deletions(input: &str, flags: &[&str]) -> Vec<String> {
    let world = World::new();
    let server = Receiver::with(|request| match request.line.as_str() {
        "POST /orders" | "PUT /notes/new" => http_response("201 Created", r#"{"id":7}"#),
        "GET /accounts" => http_response("200 OK", r#"[{"id":1}]"#),
        _ => http_response("200 OK", r#"{"id":2}"#),
    });
    world.write("input", input.replace("SERVER", &server.address));

    world.run(["import", "input", "-o", "test.yaml", "--verify"].iter().chain(flags)).expect(0);

    let mut lines: Vec<String> =
        server.received().into_iter().map(|request| request.line).collect();
    lines.retain(|line| line.starts_with("DELETE") || line.contains("flush"));
    lines.sort();
    lines
}

#[test]
fn verifying_an_openapi_document_deletes_only_what_it_has_created() {
    let returning = |status: &str, example| json!({ "responses": { status: { "content": { "application/json": { "example": example } } } } });
    let plain = json!({ "responses": { "200": {} } });
    let item = json!({ "parameters": [{ "name": "id", "in": "path", "required": true }], "delete": plain });
    let document = json!({
        "openapi": "3.0.0",
        "servers": [{ "url": "http://SERVER" }],
        "paths": {
            "/accounts": { "get": returning("200", json!([{ "id": 1 }])), "delete": plain },
            "/accounts/{id}": item,
            "/orders": { "post": returning("201", json!({ "id": 1 })) },
            "/orders/{id}": item,
            // This operation returns the tag that already exists.
            "/tags": { "post": returning("200", json!({ "id": 1 })) },
            "/tags/{id}": item,
            "/__flush__": { "post": plain },
        },
    })
    .to_string();

    assert_eq!(deletions(&document, &[]), ["DELETE /orders/7"]);
    assert_eq!(deletions(&document, &["--allow-deletes"]).len(), 5);
}

#[test]
fn verifying_commands_deletes_only_what_they_have_created() {
    let commands = "
curl -X PUT http://SERVER/notes/new
curl -X PUT http://SERVER/notes/old
curl -X DELETE http://SERVER/notes/new
curl -X DELETE http://SERVER/notes/old
FOUND=$(curl -X POST http://SERVER/notes/search | jq -r .id)
curl -X DELETE http://SERVER/notes/$FOUND
curl -d _method=delete http://SERVER/flush-by-form
curl -X POST -H 'X-HTTP-Method-Override: DELETE' http://SERVER/flush-by-header
curl -X DELETE http://SERVER/notes";

    assert_eq!(deletions(commands, &[]), ["DELETE /notes/new"]);
}

#[test]
fn verifying_learns_the_id_that_a_schema_omits_and_deletes_only_that_object() {
    let document = "openapi: 3.0.0
servers: [ url: 'http://SERVER' ]
paths:
  /orders:
    post: {}
  /orders/{id}:
    delete: {}
";

    assert_eq!(deletions(document, &[]), ["DELETE /orders/7"]);
}

#[test]
fn a_test_with_accounts_is_verified_without_losing_its_edits() {
    let world = World::new();
    let server = Receiver::with(|_| http_response("200 OK", "{}"));
    world.write("input", format!("curl -u ann:hunter22 http://{}/old", server.address));
    world.write("users.csv", "user,password\nbob,swordfish\n");
    let import = ["import", "input", "-o", "test.yaml", "--accounts", "users.csv"];
    world.run(import).expect(0);
    let text = std::fs::read_to_string(world.path("test.yaml")).unwrap();
    world.write("test.yaml", text.replace("/old", "/edited"));

    world.run(import.iter().chain(&["--verify", "--keep"])).expect(0);

    assert_eq!(server.received()[0].line, "GET /edited");
}
