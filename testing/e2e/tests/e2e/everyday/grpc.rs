//! gRPC, against grpc-js.

use hyperscale_test_requires::needs;
use hyperscale_testkit::World;

use super::Server;

fn start(world: &World) -> Server<'_> {
    world.write("shop.proto", include_str!("../../servers/shop.proto"));
    Server::start(world, "grpc_js.cjs")
}

#[needs("node", "npm:@grpc/grpc-js")]
#[test]
fn a_number_of_64_bits_is_never_silently_unequal_to_itself() {
    let world = World::new();
    let server = start(&world);
    let get =
        "grpc: { url: /, proto: shop.proto, call: shop.S/Get, message: { user_name: ann, n: 0 } }";

    let run = server.run_steps(
        "once",
        &format!(
            r#"
- {{ name: unequal, {get}, check: json("$.n") != 0 }}
- {{ name: converted, {get}, check: [ int(json("$.n")) == 0, json("$.replyText") == "hi ann" ] }}"#
        ),
    );

    run.expect(99, &["unequal check_failed 1", "converted ok 1"]);
    run.says("int(");
}

#[needs("node", "npm:@grpc/grpc-js")]
#[test]
fn an_open_stream_is_called_without_a_message_and_its_refusal_counts() {
    let world = World::new();
    let server = start(&world);

    let run = server.run_steps("{ vus: 1, iterations: 3 }", r#"
- { name: watch, grpc: { url: /, proto: shop.proto, call: shop.S/Watch, open: true } }
- { name: event, grpc: { expect: "" } }
- { name: refused, grpc: { url: /, proto: shop.proto, call: shop.S/Fail, open: true, message: { n: 1 } } }
- pause: 1s"#);

    run.ended.expect(99);
    let failed = |at: usize| &run.summary["steps"][at]["totals"]["failed"];
    assert_eq!([0, 1, 2].map(failed), [0, 0, 3], "{}", run.ended);
    run.says("who are you");
    server.has_logged(&[("watch", 3), ("fail", 3)]);
}

#[needs("node", "npm:@grpc/grpc-js")]
#[test]
fn reflection_finds_a_service_whose_file_has_imports() {
    let world = World::new();
    let server = start(&world);

    let run = server.run_steps(
        "once",
        r#"- name: get
  grpc: { url: /, call: shop.S/Get, message: { userName: ann } }
  check: [ json("$.replyText") == "hi ann", json("$.at") == "1970-01-01T00:00:01Z" ]"#,
    );

    run.expect(0, &["get ok 1"]);
}

#[needs("node", "npm:@grpc/grpc-js")]
#[test]
fn credentials_of_the_defaults_and_of_a_step_become_metadata() {
    let world = World::new();
    let server = start(&world);
    let get = "url: /, proto: shop.proto, call: shop.S/Get";

    let run = server.run(&format!("
defaults: {{ auth: {{ oauth2: {{ token_url: 'http://127.0.0.1:{}/', client_id: a, client_secret: b }} }} }}
workflows:
  w:
    load: {{ vus: 2, iterations: 3 }}
    steps:
      - {{ grpc: {{ {get} }} }}
      - {{ grpc: {{ {get} }}, auth: {{ bearer: own }} }}
      - {{ grpc: {{ {get} }}, auth: none }}
      - {{ grpc: {{ {get}, metadata: {{ authorization: written }} }} }}", server.process.announced("tokens on")));

    run.expect(0, &["grpc shop.S/Get ok 24", "oauth2 token ok 2"]);
    server.has_logged(&[
        ("token", 2),
        ("get Bearer issued", 6),
        ("get Bearer own", 6),
        ("get", 6),
        ("get written", 6),
    ]);
}
