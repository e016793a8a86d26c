//! Values pass through a test file unchanged, as the server's log shows.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, World};

use super::server::{RecordedRequest, Reply, Server, reply};

const ORDER: &str = r#"{"id":18446744073709551557,"total":1234567890.123456789,"ref":8414239796945638123,"v":1.10}"#;

fn respond(request: &RecordedRequest, _: u16) -> Reply {
    match request.target.as_str() {
        "/order" => reply(200, b"", ORDER.as_bytes()),
        "/large" => reply(200, b"", format!(r#"{{"pad":"{}","next":"p2"}}"#, "x".repeat(3 << 20)).as_bytes()),
        "/latin1" => reply(200, b"content-type: text/html; charset=ISO-8859-1\r\n", b"Gr\xfc\xdfe <input value=\"K\xf6ln\">"),
        "/form" => reply(200, b"", br#"<form action="/pay?a=1&amp;b=2"><input name="csrf" value="k&#43;9/Q&#x3D;"></form>"#),
        "/relogin" => reply(200, b"set-cookie: sid=; Max-Age=0\r\nset-cookie: sid=new\r\nlink: a\r\nlink: next\r\n", b""),
        _ => reply(200, b"", b"{\"data\":1}"),
    }
}

/// Runs steps once. Returns the target and the body of each request.
fn sent(world: &World, top: &str, steps: &str, more: &[&str]) -> (Vec<String>, Ended) {
    let server = Server::start(respond);
    let target = format!("http://127.0.0.1:{}", server.port);
    let top =
        if top.contains("TARGET") { top.to_owned() } else { format!("target: TARGET\n{top}") };
    let text = format!("{top}\nworkflows:\n  w:\n    load: once\n    steps:\n{steps}");
    let (ended, _) =
        world.run_test(&world.write("test.yaml", text.replace("TARGET", &target)), more);
    let line = |request: RecordedRequest| {
        format!("{} {}", request.target, String::from_utf8_lossy(&request.body))
    };
    (server.take().into_iter().map(|request| line(request).trim().to_owned()).collect(), ended)
}

#[test]
fn numbers_keep_their_digits_through_captures_scripts_and_workflows() {
    let world = World::new();
    world.write("pass.js", "export const pass = (it) => ({ ...it, text: `${it.order.ref}` });");
    world.write("rows.jsonl", format!("{ORDER}\n"));
    world.write("rows.json", format!("{{\"rows\": [\n{ORDER}\n]}}"));
    let steps = r#"
      - get: /order
        check: json("$.id") == 18446744073709551557 && json("$.id") != 18446744073709551558
        capture: { id: { json: $.id }, order: { json: $ } }
      - post: /orders/${id}/${id + 1}/${order.v}/${order.v * 2}
        json: { id: "${id}", total: "${order.total}", iccid: 89490200001234567890 }
      - script: { file: pass.js, function: pass, argument: { order: "${order}" }, into: back }
      - { post: "/back/${back.text}", json: "${back.order}" }
      - get: /rows/${lines.id}/${lines.v}/${file.total}
    publish: [ id ]
  later: { after: [ w ], load: once, steps: [ get: "/later/${w.id}" ] }
"#;
    let top = "data: { lines: { jsonl: rows.jsonl }, file: { json: rows.json, at: $.rows } }";

    let (sent, ended) = sent(&world, top, steps, &[]);

    ended.expect(0);
    let expected = [
        r#"/orders/18446744073709551557/18446744073709551558/1.10/2.2 {"id":18446744073709551557,"total":1234567890.123456789,"iccid":89490200001234567890}"#,
        r#"/back/8414239796945638123 {"id":18446744073709551557,"ref":8414239796945638123,"total":1234567890.123456789,"v":1.10}"#,
        "/rows/18446744073709551557/1.10/1234567890.123456789",
        "/later/18446744073709551557",
    ];
    assert_eq!(sent[1..], expected);
}

#[test]
fn what_only_looks_like_a_number_is_sent_as_typed() {
    let top = "vars: { version: 1.10, zip: 01234, phone: +4915112345678, commit: 1234e56, pin: 0, size: x }\n\
               data: { rows: { values: [ { zip: 01234, price: 2.50 } ] } }";
    let steps = r#"
      - get: /v${vars.version}/${vars.zip}/${vars.phone}/${vars.commit}/${vars.pin}/${vars.size}
        capture: { code: { header: none, default: 007 } }
      - set: { own: 0100 }
      - post: /${code}/${rows.zip}/${own}
        json: { zip: "${rows.zip}", price: "${rows.price}", phone: +49, next: "${vars.zip + 1}" }
"#;

    let sets = ["--set", "vars.pin=007", "--set", "vars.size=*L"];
    let (sent, ended) = sent(&World::new(), top, steps, &sets);

    let body = r#"/007/01234/0100 {"zip":"01234","price":2.50,"phone":"+49","next":1235}"#;
    assert_eq!(sent, ["/v1.10/01234/+4915112345678/1234e56/007/*L", body]);
    assert!(ended.to_string().contains("`+49` is not a number in JSON"), "{ended}");
}

#[test]
fn responses_are_read_by_their_charset_and_their_markup() {
    let steps = r#"
      - get: /latin1
        check: [ 'body.contains("Grüße")', 'css("input") == "Köln"' ]
        capture: { city: { regex: 'value="([^"]*)"' } }
      - get: /form
        check: xpath("count(//input)") == 1 && css_all("form input").size() == 1
        capture:
          csrf: { css: "input[name=csrf]" }
          action: { css: form, attribute: action }
          same: { xpath: //form/@action }
          raw: { regex: 'action="([^"]+)"' }
      - post: ${action}
        form: { csrf: "${csrf}", city: "${city}", is: [ "${same == action}", "${html_decode(raw) == action}" ] }
      - { get: /large, capture: { next: { json: $.next } } }
      - get: /relogin
        check: header("link").contains("next")
        capture: { sid: { cookie: sid } }
      - { post: "/${next}/${sid}", text: '<a>${html_encode(action)}</a>' }
"#;

    let (sent, ended) = sent(&World::new(), "thresholds: [ failed.count == 0 ]", steps, &[]);

    ended.expect(0);
    assert_eq!(sent[2], "/pay?a=1&b=2 csrf=k%2B9%2FQ%3D&city=K%C3%B6ln&is=true&is=true");
    assert_eq!(sent[5], "/p2/new <a>/pay?a=1&amp;b=2</a>");
}

#[test]
fn rendered_urls_mean_what_fixed_ones_do() {
    let top = "target: TARGET/api/v1\nvars: { odd: 'a? b' }\ntags: { env: qa, service-name: shop }\n\
               data: { rows: { values: [ { path: /items, name: 'C# basics', up: .. } ] } }\n\
               thresholds: [ 'requests{service-name:shop}.count > 0' ]";
    let steps = r#"
      - get: ${rows.path}
      - set: { own: rows.path }
      - { get: "${own}", capture: { link: { header: none, default: /login } } }
      - get: ${link}
      - get: /u/${vars.odd}/e
      - post: /books/${rows.name}/reviews?page=1
        graphql: { query: '{ book(name: "${rows.name}") { id } }' }
      - get: /books/${rows.up}/reviews
"#;

    let (sent, ended) = sent(&World::new(), top, steps, &[]);

    let query = r#"/api/v1/books/C%23%20basics/reviews?page=1 {"query":"{ book(name: \"C# basics\") { id } }"}"#;
    assert_eq!(sent, ["/api/v1/items", "/api/v1/items", "/login", "/api/v1/u/a%3F%20b/e", query]);
    assert!(ended.to_string().contains("request not sent: invalid URL"), "{ended}");
}

#[test]
fn a_header_flag_can_repeat_its_name() {
    let (world, server) = (World::new(), Server::start(respond));
    let url = format!("http://127.0.0.1:{}/", server.port);
    let flags = ["x-a: 1", "X-A: 2", "cookie: a=1", "Cookie: b=2"].map(|header| ["-H", header]);

    world.run(["run", &url, "--debug"].into_iter().chain(flags.concat())).expect(0);

    let request = server.take().pop().unwrap();
    let lines = request.headers.iter().filter(|(name, _)| name == "x-a");
    assert_eq!(lines.map(|(_, value)| &value[..]).collect::<Vec<_>>(), [b"1", b"2"]);
    assert_eq!(request.header("cookie").unwrap(), "a=1; b=2");
}

#[needs("python3")]
#[test]
fn other_protocols_get_their_values_as_typed() {
    let world = World::new();
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let to = socket.local_addr().unwrap();
    let program = "#!/usr/bin/env python3\nimport json, sys\nprint('{}', flush=True)\n\
        for line in sys.stdin:\n    if 'call' in (it := json.loads(line)):\n        \
        print(json.dumps({'id': it['id'], 'heard': line}), flush=True)\n";
    world.write("echo.py", program);
    let steps = format!(
        r#"
      - {{ get: /order, capture: {{ id: {{ json: $.id }} }} }}
      - udp: {{ to: "{to}", send: 007 }}
      - udp: {{ to: "{to}", send: "${{id}}" }}
      - plugin: {{ run: echo.py, call: {{ say: 89490200001234567890 }} }}
        check: body.contains("89490200001234567890")
"#
    );

    sent(&world, "thresholds: [ failed.count == 0 ]", &steps, &[]).1.expect(0);

    socket.set_nonblocking(true).unwrap();
    for expected in ["007", "18446744073709551557"] {
        let mut buffer = [0; 64];
        let length = socket.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], expected.as_bytes());
    }
}
