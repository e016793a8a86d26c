//! What the language makes of waits, lists, bytes, and files.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{World, outcomes};

use super::Server;
use crate::others::certify;

#[needs("node")]
#[test]
fn a_rate_limit_is_followed_by_a_retry_or_by_a_pause() {
    let world = World::new();
    let server = Server::start(&world, "everyday.cjs");

    let run = server.run_steps("once", r#"
- { name: follows, get: "/limited?key=a&wait=2", retry: { times: 3, retry_after: true } }
- { name: too long, get: "/limited?key=b&wait=3600", retry: { times: 3, retry_after: 10s } }
- { name: asks, get: "/limited?key=c", check: status == 429, capture: { wait: { header: retry-after } } }
- pause: ${wait}s
- { name: waited, get: "/limited?key=c" }"#);

    run.expect(99, &["follows ok 1", "too long http_4xx 1", "asks ok 1", "waited ok 1"]);
    run.says("not retried: the server asks to wait 1h");
    assert_eq!(
        server.lines().iter().map(|line| &line[..3]).collect::<Vec<_>>(),
        ["429", "200", "429", "429", "200"]
    );
    assert!(run.summary["steps"][0]["latency_us"]["max"].as_f64() >= Some(2e6));
}

#[needs("node")]
#[test]
fn lists_bytes_and_parameters_reach_the_server() {
    let world = World::new();
    let server = Server::start(&world, "everyday.cjs");

    let run = server.run(r#"
blocks:
  outer:
    params: { id: , verb: PUT }
    steps:
      - { use: inner, with: { id: "in-${id}" } }
      - { http: { method: "${verb}", url: "/outer/${id}" } }
  inner: { params: [ id ], steps: [ { get: "/inner/${id}" } ] }
workflows:
  w:
    load: once
    steps:
      - { get: /items, capture: { ids: { json: "$.items[*].id", index: all }, none: { json: $.no, index: all, default: [] } } }
      - for_each: { in: ids, as: id, index: at, steps: [ { for_each: { in: [ 9 ], as: id, steps: [ { pause: "${-id}s" } ] } }, { get: "/each/${at}/${id}" } ] }
      - for_each: { in: none, steps: [ { get: /never } ] }
      - for_each: { in: [ { n: "a&b" } ], steps: [ { post: /form, form: { id: "${each(ids)}", n: "${item.n}" } } ] }
      - { get: /query, query: { id: [ 0, "${each(ids)}" ], no: "${each(none)}" } }
      - set: { id: 2 }
      - { use: outer, with: { id: 7 } }
      - { use: outer, with: { id: "${id + 1}", verb: PURGE } }
      - { get: /bytes, capture: { raw: { bytes: true } } }
      - { put: "/hex/${hex(raw)}/${hash(\"md5\", raw)}", base64: "${base64(raw)}" }
      - get: /kept/${id}"#);

    run.ended.expect(0);
    let md5 = server.lines()[10].rsplit(' ').next().unwrap().to_owned();
    let wanted = format!(
        "\
200 GET /items
200 GET /each/0/1
200 GET /each/1/2
201 POST /form id=1&id=2&n=a%26b
200 GET /query?id=0&id=1&id=2
200 GET /inner/in-7
200 PUT /outer/7
200 GET /inner/in-3
200 PURGE /outer/3
200 GET /bytes
200 PUT /hex/00fffe80/{md5} {md5}
200 GET /kept/2"
    );
    assert_eq!(server.lines().join("\n"), wanted);
}

#[needs("node")]
#[test]
fn a_row_chooses_the_file_of_a_body_and_of_a_part() {
    let world = World::new();
    let server = Server::start(&world, "everyday.cjs");
    world.write("files.csv", "name\ncat\ndog\ncat\n");
    world.write("cat.txt", "meow");
    world.write("dog.txt", "woof");

    let run = server.run(
        r#"
data: { files: { csv: files.csv } }
workflows:
  w:
    load: { vus: 1, iterations: 3 }
    steps:
      - { put: /body, file: "${files.name}.txt" }
      - { post: /part, multipart: { photo: { file: "./${files.name}.txt" } } }"#,
    );

    run.ended.expect(0);
    server.has_logged(&[
        ("200 PUT /body meow", 2),
        ("200 PUT /body woof", 1),
        ("201 POST /part cat.txt:meow", 2),
        ("201 POST /part dog.txt:woof", 1),
    ]);
}

#[needs("node", "openssl")]
#[test]
fn a_missing_client_certificate_is_a_failure_of_tls() {
    let world = World::new();
    certify(&world);
    let mut server = Server::start(&world, "everyday.cjs");
    server.url = format!("https://127.0.0.1:{}", server.process.announced("mutual on"));

    for version in ["1.1", "2"] {
        let run = server.run(&format!(
            "defaults: {{ tls: {{ ca: cert.pem }}, http: {{ version: '{version}' }} }}\n\
             workflows: {{ w: {{ load: {{ vus: 1, iterations: 5 }}, steps: [ {{ get: / }} ] }} }}"
        ));

        assert_eq!(outcomes(&run.summary), [("tls".to_owned(), 5)].into(), "{}", run.ended);
    }
    assert_eq!(server.lines(), [""; 0]);
}
