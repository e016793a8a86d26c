//! Forms, resources, and OAuth in test files, checked against a browser and real applications.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Ended, Process, WITHIN, World, free_addresses, get_json, outcomes, until,
};
use serde_json::{Value, json};

use crate::applications::{Application, PASSWORD};
use crate::others::{lines, nginx};
use crate::pages::{chromium, node, script};

fn run(world: &World, address: &str, test: &str) -> (Ended, Value) {
    world.write("password", PASSWORD);
    let head = format!("target: http://{address}\nsecrets: {{ password: {{ file: password }} }}\n");
    world.run_test(&world.write("test.yaml", head + test), &[])
}

fn once(steps: &str) -> String {
    format!("workflows: {{ w: {{ load: once, steps: [ {steps} ] }} }}")
}

fn requests_of(summary: &Value, name: &str) -> u64 {
    let mut steps = summary["steps"].as_array().unwrap().iter();
    let step = steps.find(|step| step["name"] == name).unwrap_or_else(|| panic!("{summary:#}"));
    step["totals"]["requests"].as_u64().unwrap()
}

#[needs("chromium", "node", "npm:playwright-core")]
#[test]
fn forms_are_submitted_as_chromium_submits_them() {
    let world = World::new();
    let server = Process::start(node(&world).arg(script("forms.cjs")).arg(chromium()));
    let address = format!("127.0.0.1:{}", server.announced("listening on"));
    let of_browser = get_json(&address, "/seen").unwrap();
    let submit = |css| format!("{{ get: '/page?n=1' }}, {{ submit: '#{css}' }}");

    let steps =
        ["all", "more", "elsewhere", "parts", "search", "row", "torn"].map(submit).join(", ");
    run(&world, &address, &once(&steps)).0.expect(0);

    assert_eq!(of_browser.as_array().unwrap().len(), 7);
    assert_eq!(get_json(&address, "/seen").unwrap(), of_browser);

    let filled = "{ get: /page }, { submit: { css: '#search', add: { page: 2 } }, form: { q: [ a, 'b&' ], foreign: [] } }";
    run(&world, &address, &once(filled)).0.expect(0);
    assert_eq!(get_json(&address, "/seen").unwrap()[0]["url"], "/sent?q=a&q=b%26&page=2");

    for (value, query) in [("[]", "?ok=0&r"), ("1", "?ok=0&ok=1&r"), ("0", "?ok=0&r")] {
        let steps = format!("{{ get: /page }}, {{ submit: '#torn', form: {{ ok: {value} }} }}");
        run(&world, &address, &once(&steps)).0.expect(0);
        let seen = get_json(&address, "/seen").unwrap();
        assert!(seen[0]["url"].as_str().unwrap().contains(query), "{seen}");
    }

    for (steps, words) in [
        (
            "{ get: /page }, { submit: '#search', form: { qq: a } }",
            "no field `qq`, only foreign, q",
        ),
        ("{ get: /page }, { submit: '#nothing' }", "`#nothing` on /page: it finds nothing"),
        ("{ get: /page }, { submit: textarea }", "is not a form or submit button"),
        ("{ get: /page }, { get: 'http://127.0.0.1:1/' }, { submit: form }", "no HTML page"),
    ] {
        let (ended, _) = run(&world, &address, &once(steps));
        assert!(ended.stdout.contains(words), "{ended}");
    }
    assert_eq!(get_json(&address, "/seen").unwrap(), json!([]));
}

#[needs("python:django", "python:uvicorn")]
#[test]
fn a_form_of_django_needs_no_captures() {
    let world = World::new();
    let django = Application::django(&world);
    let test = r##"
thresholds: [ failed < 0.1% ]
workflows:
  w:
    load: { vus: 3, iterations: 2 }
    each_vu:
      setup:
        - { get: /admin/, resources: true }
        - submit: "#login-form"
          form: { username: ann, password: "${secrets.password}" }
          check: [ 'url.endsWith("/admin/")', 'cookie("sessionid") != null' ]
    steps:
      - get: /admin/auth/group/add/
      - submit: "[name=_continue]"
        form: { name: '${fake("email")}' }
        capture: { page: { url: true } }
      - get: '/admin/auth/group/${page.split("/")[6]}/history/'
        check: body.contains("Added.")
"##;

    let (ended, summary) = run(&world, &django.address, test);

    ended.expect(0);
    assert_eq!(django.get("/groups")["names"].as_array().unwrap().len(), 6);
    let served = || django.process.stdout.text().matches("GET /static/").count() as u64;
    let counted = requests_of(&summary, "w/GET /admin/ (resources)");
    assert!(counted >= 15, "{counted}");
    until("Django has logged all resources", WITHIN, || (served() == counted).then_some(()));
}

#[needs("nginx")]
#[test]
fn each_vu_loads_the_resources_of_a_page_through_its_own_cache() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let port = address.rsplit(':').next().unwrap();
    let page = format!(
        "<link rel=stylesheet href=fresh.css><script src=/asked.js></script><img src='never.png#a'>\
         <img src=never.png><img loading=lazy src=lazy.png><img src='data:,'><a href=link></a>\
         <img src=http://localhost:{port}/named.png><img src=http://127.0.0.1:1/other.png>"
    );
    world.write("index.html", page);
    for name in ["fresh.css", "asked.js", "never.png", "named.png"] {
        world.write(name, "x");
    }
    let server = format!(
        "types {{ text/html html; }} log_format own '$uri $status $http_x_key'; \
         server {{ listen {address}; root .; access_log own.log own; \
         location /asked.js {{ expires epoch; }} location ~ fresh|named {{ expires 1h; }} \
         location /never.png {{ add_header cache-control no-store; }} }}"
    );
    let _nginx = nginx(&world, &server, &address);
    let test = "defaults: { headers: { x-key: '${secrets.password.size()}' } }\nworkflows: { w: \
                { load: { vus: 2, iterations: 3 }, steps: [ { get: /, resources: [ localhost ] } ] } }";

    let (_, summary) = run(&world, &address, test);

    assert_eq!(outcomes(&summary), [("ok".to_owned(), 22)].into());
    until("nginx has written its log", WITHIN, || (lines(&world, "own.log") == 22).then_some(()));
    let log = std::fs::read_to_string(world.path("own.log")).unwrap();
    let expected = [
        "/fresh.css 200 14",
        "/asked.js 200",
        "/asked.js 304",
        "/never.png 200",
        "/named.png 200 -",
    ];
    assert_eq!(expected.map(|line| log.matches(line).count()), [2, 2, 4, 6, 2], "{log}");

    let visitors = test.replace("defaults: {", "defaults: { http: { cookies: per-iteration },");
    assert_eq!(outcomes(&run(&world, &address, &visitors).1), [("ok".to_owned(), 30)].into());
}

#[needs("python:fastapi", "python:uvicorn")]
#[test]
fn each_vu_gets_a_token_and_renews_it_after_a_401() {
    let world = World::new();
    let notes = Application::notes(&world, "3600");
    let test = r#"
defaults: { auth: { oauth2: { token_url: /token, user: "u${vu.id}", password: "${secrets.password}" } } }
workflows:
  w:
    load: { vus: 3, iterations: 25 }
    steps:
      - parallel:
          - { get: /me, check: 'json("$.name") == "u" + string(vu.id)' }
          - { get: /counts, auth: none, check: 'json("$.authorization") == ""' }
"#;

    let (_, summary) = run(&world, &notes.address, test);

    assert_eq!(outcomes(&summary), [("ok".to_owned(), 156)].into(), "{summary:#}");
    assert_eq!(
        (requests_of(&summary, "w/oauth2 token"), &summary["totals"]["retries"]),
        (6, &json!(3))
    );
    let counts = json!({ "password": 3, "served": 75, "used_up": 3, "refresh_token": 3, "authorization": "" });
    assert_eq!(notes.get("/counts"), counts);

    let (ended, summary) =
        run(&world, &notes.address, &test.replace("${secrets.password}", "x${vu.id}"));
    // During the backoff after a refusal, the step fails without asking for a token.
    let refused = outcomes(&summary)["http_4xx"];
    assert!((3..30).contains(&refused), "{ended}");
    assert_eq!(requests_of(&summary, "w/oauth2 token"), refused);
    assert_eq!(outcomes(&summary)["check_failed"], 75);
}

#[needs("python:fastapi", "python:uvicorn")]
#[test]
fn vus_share_a_token_that_is_renewed_before_it_expires() {
    let world = World::new();
    let notes = Application::notes(&world, "10");
    let test = r#"
defaults: { auth: { oauth2: { token_url: /token, client_id: "a:b", client_secret: "${secrets.password}", shared: true } } }
workflows:
  w:
    load: { vus: 5, iterations: 1 }
    cores: 1
    steps: [ { get: /me, check: 'json("$.name") == "a:b"' }, { pause: 10s }, { get: /me } ]
"#;

    let (_, summary) = run(&world, &notes.address, test);

    assert_eq!(outcomes(&summary), [("ok".to_owned(), 12)].into());
    let counts =
        json!({ "client_credentials": 1, "served": 10, "refresh_token": 1, "authorization": "" });
    assert_eq!(notes.get("/counts"), counts);
}

#[test]
fn a_refresh_token_that_gets_a_403_is_replaced_by_a_login() {
    let world = World::new();
    let (sender, seen) = std::sync::mpsc::sync_channel(99);
    let logins = std::sync::Mutex::new(0);
    let server = MockServer::http(move |request| {
        let has = |words: &str| {
            request.head_text().contains(words) || request.body_text().contains(words)
        };
        let mut logins = logins.lock().unwrap();
        *logins += u8::from(has("grant_type=client_credentials"));
        let token = format!(r#"{{"access_token":"t{logins}","refresh_token":"r"}}"#);
        let (status, body) = match () {
            () if has("grant_type=refresh_token") => (403, r#"{"error":"invalid_grant"}"#),
            () if has("grant_type=") => (200, &*token),
            () if has("Bearer t1") => (401, ""),
            () => (200, ""),
        };
        if has("Bearer") || has("grant_type=") {
            sender.send(status).unwrap();
        }
        Response::raw(format!("HTTP/1.0 {status} A\r\n\r\n{body}")).then_close()
    });
    let test = "defaults: { auth: { oauth2: { token_url: /token, client_id: a, client_secret: b } } }\n\
                workflows: { w: { load: { vus: 1, iterations: 2 }, steps: [ get: / ] } }";

    run(&world, &server.address().to_string(), test);

    assert_eq!(seen.try_iter().collect::<Vec<_>>(), [200, 401, 403, 200, 200, 200]);
}

#[test]
fn the_wait_for_a_shared_token_is_in_the_latency_of_the_steps_that_need_it() {
    let world = World::new();
    let target = world.target();
    let token_server = MockServer::http(|request| {
        let seconds = if request.method == "POST" { 4 } else { 0 };
        Response::raw("HTTP/1.0 200 OK\r\n\r\n{\"access_token\":\"a\"}")
            .delay(std::time::Duration::from_secs(seconds))
            .then_close()
    });
    let test = format!(
        "defaults: {{ auth: {{ oauth2: {{ token_url: 'http://{}/', client_id: a, client_secret: b, shared: true }} }} }}\n\
         workflows: {{ w: {{ load: {{ rate: 4/s, duration: 1s, max_vus: 9 }}, cores: 1, steps: [ {{ name: api, get: / }} ] }} }}\n\
         thresholds: [ latency.p50 > 2s, service_time.p50 < 2s, failed == 0% ]",
        token_server.address()
    );

    run(&world, &target.address, &test).0.expect(0);
}
