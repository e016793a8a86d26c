//! Signed requests. botocore and Node.js compute each signature again.

use hyperscale_model::SplitMix;
use hyperscale_test_requires::needs;
use hyperscale_testkit::{World, outcomes};
use serde_json::json;

use super::Server;

/// Pieces of paths, of names, and of values.
const PIECES: [&str; 16] =
    ["a", "Z9", "-._~", " ", "  ", "é", "日本", "+", "=", "&", "%", "*", ":", "@", ",;", "'()!"];

#[needs("python:botocore")]
#[test]
fn botocore_agrees_with_the_signatures_of_generated_requests() {
    let world = World::new();
    let server = Server::start(&world, "sigv4.py");
    let mut random = SplitMix::new(54);
    let mut text = || {
        (0..random.below(4))
            .map(|_| PIECES[usize::try_from(random.below(16)).unwrap()])
            .collect::<String>()
    };
    let rows: Vec<_> =
        (0..100).map(|_| json!({ "a": text(), "b": text(), "c": text() }).to_string()).collect();
    world.write("rows.jsonl", rows.join("\n"));
    world.write("file.bin", [0, 255, 13, 10]);
    let auth = |service: &str, secret: &str, more: &str| {
        format!(
            "auth: {{ aws: {{ region: eu-west-1, service: {service}, access_key_id: AKID, secret_access_key: {secret}, {more} }} }}"
        )
    };
    let steps = [
        r#"get: "/x${url_encode(row.a)}/y${url_encode(row.b)}/", query: { z: "${row.a}", a: [ "${row.b}", "${row.c}" ], a-b: "" }"#,
        r#"delete: "/a//b:c@d,e/x${url_encode(row.a)}?b=${url_encode(row.b)}&flag""#,
        r#"post: /, json: { a: "${row.a}" }, headers: { X-Amz-Target: "x ${url_encode(row.b)}   y", x-two: [ b, a ] }"#,
        r#"post: /form, form: { a: "${row.a}" }"#,
        r#"post: /parts, multipart: { a: "${row.a}", b: { file: file.bin } }"#,
        "put: /file, file: file.bin",
    ];
    let signers = [auth("execute-api", "t0ken", ""), auth("s3", "t0ken", "session_token: a/b+c=")];
    let steps =
        signers.iter().flat_map(|auth| steps.map(|step| format!("      - {{ {step}, {auth} }}\n")));
    let wrong = format!("      - {{ get: /wrong, {} }}", auth("s3", "other", ""));

    let run = server.run(&format!(
        "data: {{ row: {{ jsonl: rows.jsonl }} }}\nworkflows:\n  w:\n    load: {{ vus: 2, total: 100 }}\n    steps:\n{}{wrong}",
        steps.collect::<String>()
    ));

    let refused: Vec<_> = server
        .lines()
        .into_iter()
        .filter(|it| !["200", "403 GET /wrong"].contains(&&**it))
        .collect();
    assert_eq!(refused, [""; 0]);
    assert_eq!(
        outcomes(&run.summary),
        [("ok".to_owned(), 1_200), ("http_4xx".to_owned(), 100)].into(),
        "{}",
        run.ended
    );
    server.has_logged(&[("200", 1_200), ("403 GET /wrong", 100)]);
}

#[needs("node")]
#[test]
fn a_time_and_its_signature_agree_in_every_request() {
    let world = World::new();
    let server = Server::start(&world, "everyday.cjs");

    // The hash takes so long that the clock often moves on between the two headers.
    let run = server.run_steps(
        "{ vus: 4, total: 500 }",
        r#"- name: pay
  post: /payments
  text: x
  headers:
    x-time: ${now}
    x-slow: ${hash("sha512", random_string(9000))}
    x-signature: ${base64(hmac_bytes("sha256", "t0ken", string(now) + ".x"))}"#,
    );

    run.expect(0, &["pay ok 500"]);
    server.has_logged(&[("200 POST /payments x", 500)]);
}
