//! `import` and `record`, checked against curl, a browser, and real applications.

mod curl_options;
mod flags;
mod postman;
mod refusals;
mod sessions;

use std::os::unix::fs::PermissionsExt as _;
use std::sync::mpsc::{Receiver, sync_channel};

use hyperscale_mock_server::{MockServer, Request, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN, World, outcomes, until};
use serde_json::{Value, json};

use crate::applications::{Application, PASSWORD};
use crate::pages::{chromium, node, script};

fn read(world: &World, name: &str) -> String {
    std::fs::read_to_string(world.path(name)).unwrap()
}

/// Records a session of `session.cjs` into `test.yaml` and `session.har`.
fn record(world: &World, url: &str, session: &str) -> String {
    record_with(world, url, session, &["--save", "session.har"])
}

fn record_with(world: &World, url: &str, session: &str, more: &[&str]) -> String {
    let flags = "--headless --no-sandbox --no-proxy-server --remote-debugging-port=0 \
                 '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'";
    let wrapper =
        format!("#!/bin/sh\nexec '{}' {flags} \"$@\" 2>browser.log\n", chromium().display());
    let browser = world.write("browser", wrapper);
    std::fs::set_permissions(&browser, std::fs::Permissions::from_mode(0o755)).unwrap();
    let recording =
        world.start([&["record", url, "-o", "test.yaml", "--browser", "./browser"], more].concat());
    let devtools = until("the browser listens", WITHIN, || {
        let log = std::fs::read_to_string(world.path("browser.log")).ok()?;
        Some(log.split_once("listening on ")?.1.split_once('\n')?.0.to_owned())
    });
    let mut user = node(world);
    Process::start(user.arg(script("session.cjs")).args([&devtools, session, PASSWORD]))
        .end(3 * WITHIN)
        .expect(0);
    recording.end(3 * WITHIN).expect(0);
    let text = read(world, "test.yaml");
    assert!(!text.contains("9Zq") && !text.contains("secrets.cookie"), "{text}");
    text
}

fn run(world: &World, text: &str, load: &str) -> (Ended, Value) {
    let load = format!("workflows.session.load={load}");
    world.run_test(&world.write("run.yaml", text), &["--set", &load])
}

/// Shows that the application checks the tokens that `submit` steps have read from its forms.
fn assert_tokens_are_required(world: &World) {
    world.run(["import", "session.har", "-o", "plain.yaml", "--no-forms"]).expect(0);
    run(world, &without_captures(&read(world, "plain.yaml")), "once").0.expect(99);
}

/// The same test with a constant in place of each capture.
fn without_captures(text: &str) -> String {
    let from = regex::Regex::new(r"\{ (json|css|regex|header|cookie): ").unwrap();
    assert!(from.is_match(text), "{text}");
    let any = regex::Regex::new(
        r#"\{ (json|css|regex|header|cookie): ('[^']*'|"([^"\\]|\\.)*"|[^}]*)[^}]*\}"#,
    );
    any.unwrap().replace_all(text, "{ status: true }").into_owned()
}

#[needs("chromium", "node", "npm:playwright-core", "python:django", "python:uvicorn")]
#[test]
fn a_recorded_session_of_django_runs_with_fresh_tokens_and_ids() {
    let world = World::new();
    let django = Application::django(&world);
    let text = record(&world, &format!("http://{}/admin/", django.address), "django");

    let (ended, summary) = run(&world, &text, "{ vus: 20, iterations: 1 }");

    assert_eq!(outcomes(&summary).into_keys().collect::<Vec<_>>(), ["ok"], "{ended}\n{text}");
    let groups = django.get("/groups");
    let deleted = groups["changes"].as_array().unwrap().iter().filter(|it| it[0] == 3);
    let deleted: std::collections::BTreeSet<_> = deleted.map(|it| it[1].to_string()).collect();
    assert_eq!((deleted.len(), &groups["notes"]), (21, &json!(0)), "{text}");
    assert_tokens_are_required(&world);
}

#[needs("chromium", "node", "npm:playwright-core", "python:fastapi", "python:uvicorn")]
#[test]
fn a_recorded_session_with_a_token_runs_without_an_edit() {
    let world = World::new();
    let notes = Application::notes(&world, "3600");
    let text = record(&world, &format!("http://{}/counts", notes.address), "notes");

    run(&world, &text, "{ vus: 20, iterations: 2 }").0.expect(0);

    let counts = notes.get("/counts");
    assert_eq!([&counts["password"], &counts["created"], &counts["deleted"]], [41; 3], "{text}");
    let mode = std::fs::metadata(world.path("test.secrets/password")).unwrap().permissions().mode();
    assert_eq!((mode & 0o777, read(&world, "test.secrets/.gitignore")), (0o600, "*\n".to_owned()));
    run(&world, &without_captures(&text), "once").0.expect(99);
}

#[needs("chromium", "node", "npm:playwright-core", "python:django", "python:uvicorn")]
#[test]
fn vus_that_log_in_once_repeat_a_session_of_django() {
    let world = World::new();
    let django = Application::django(&world);
    let url = format!("http://{}/admin/", django.address);
    let text = record_with(&world, &url, "django", &["--login-once"]);
    let sessions = || django.get("/logins")["sessions"].as_u64().unwrap();
    let before = sessions();

    let (ended, summary) = run(&world, &text, "{ vus: 3, iterations: 2 }");

    assert_eq!(outcomes(&summary).into_keys().collect::<Vec<_>>(), ["ok"], "{ended}\n{text}");
    let groups = django.get("/groups");
    let deleted = groups["changes"].as_array().unwrap().iter().filter(|it| it[0] == 3);
    assert_eq!((sessions() - before, deleted.count()), (3, 1 + 6), "{text}");
}

#[needs("python:fastapi", "python:uvicorn")]
#[test]
fn responses_of_fastapi_match_its_own_document_but_not_a_changed_one() {
    let world = World::new();
    let notes = Application::notes(&world, "3600");
    let test = r#"
target: http://ADDRESS
secrets: { password: { file: password.txt } }
workflows:
  session:
    load: once
    steps:
      - post: /token
        form: { grant_type: password, username: ann, password: "${secrets.password}" }
        capture: { token: { json: $.access_token } }
      - post: /notes
        auth: { bearer: "${token}" }
        json: { text: milk }
        check: { openapi: openapi.json }
      - post: /notes
        auth: { bearer: "${token}" }
        json: { text: 5 }
        check: [ status == 422, { openapi: openapi.json } ]
thresholds: [ failed < 1% ]
"#
    .replace("ADDRESS", &notes.address);
    world.write("password.txt", PASSWORD);
    let mut document = notes.get("/openapi.json");

    world.write("openapi.json", document.to_string());
    let (matching, _) = run(&world, &test, "once");
    document["components"]["schemas"]["StoredNote"]["properties"]["id"]["type"] = json!("integer");
    world.write("openapi.json", document.to_string());
    let (changed, _) = run(&world, &test, "once");

    matching.expect(0);
    changed.expect(99);
    assert!(changed.stdout.contains("$.id: expected integer"), "{changed}");
}

#[needs("chromium", "node", "npm:playwright-core", "python:roundup")]
#[test]
fn a_recorded_session_of_an_issue_tracker_runs_without_an_edit() {
    let world = World::new();
    let tracker = Application::roundup(&world);
    let text = record(&world, &format!("http://{}/", tracker.address), "roundup");

    let (ended, summary) = run(&world, &text, "{ vus: 20, iterations: 1 }");

    assert_eq!(outcomes(&summary).into_keys().collect::<Vec<_>>(), ["ok"], "{ended}\n{text}");
    assert_eq!(tracker.get("/data"), json!(vec![json!(["resolved", 2]); 21]), "{text}");
    assert_tokens_are_required(&world);
}

#[test]
fn a_browser_that_does_not_start_is_reported_with_its_output() {
    let ended =
        World::new().run(["record", "http://127.0.0.1:1", "-o", "t.yaml", "--browser", "./none"]);

    ended.expect(113);
    assert!(ended.stderr.contains("./none did not start"), "{ended}");
}

#[test]
fn a_browser_without_its_sandbox_gets_advice() {
    use std::os::unix::fs::PermissionsExt as _;
    let world = World::new();
    let text = "#!/bin/sh\necho 'Running as root without --no-sandbox is not supported.' >&2\n";
    let browser = world.write("browser", text);
    std::fs::set_permissions(browser, std::fs::Permissions::from_mode(0o755)).unwrap();

    let ended =
        world.run(["record", "http://127.0.0.1:1", "-o", "t.yaml", "--browser", "./browser"]);

    ended.expect(113);
    assert!(ended.stderr.contains("Record as an ordinary user"), "{ended}");
}

const RESPONSE_BODY: &str = r#"{"id":7,"digit":"7","text":"ab","none":null,"zero":0,"empty":"","list":["ab",2],"map":{"a-b":1}}"#;

/// The requests that a server has received. Dropping it stops the server.
struct SeenRequests {
    descriptions: Receiver<String>,
    _server: MockServer,
}

impl SeenRequests {
    /// Describes the requests since the last call.
    fn try_iter(&self) -> impl Iterator<Item = String> {
        self.descriptions.try_iter()
    }
}

/// Responds with 200 to this many requests, and reports each of them.
fn listener(requests: usize) -> (String, SeenRequests) {
    let (sender, descriptions) = sync_channel(requests);
    let server = MockServer::http(move |request| {
        if request.index >= requests {
            return Response::close();
        }

        sender.send(describe_request(request)).unwrap();
        Response::ok()
            .header("connection", "close")
            .header("set-cookie", "s=1")
            .body(RESPONSE_BODY)
            .then_close()
    });
    (server.address().to_string(), SeenRequests { descriptions, _server: server })
}

/// The request line, some headers, and the body, without the random boundary of a multipart form.
fn describe_request(request: &Request) -> String {
    let names = [
        "accept-encoding",
        "authorization",
        "content-type",
        "cookie",
        "if-none-match",
        "range",
        "x-a",
    ];
    let headers = names.map(|name| request.header(name));
    let line = request.head_text().lines().next().unwrap();
    let description = format!("{line} {headers:?} {}", request.body_text());

    match request.header("content-type").and_then(|value| value.split_once("boundary=")) {
        Some((_, boundary)) => description.replace(boundary, "").to_lowercase(),
        None => description,
    }
}

#[needs("curl")]
#[test]
fn imported_commands_send_what_curl_sends() {
    let world = World::new();
    world.write("lines.txt", "a=1\n&b=2\n");
    let commands = [
        "curl 'URL/a?x=1&x=2&y=%2F'",
        "curl -sS -XPUT URL/b -H 'X-A: ${not} \"a\" #b' -d 'a=1' -d b=%24",
        "curl URL/c --json '{\"n\":12345678901234567890,\"t\":\"${x}\",\"z\":null}'",
        "curl -u 'ann:p w' -b 'k=v' \\\n  -r 0-9 URL/d",
        "curl -G URL/e --data-urlencode 'q=a&b/c'",
        "curl URL/f -d @lines.txt",
        "curl URL/g -H 'content-type: text/plain' --data-binary @lines.txt",
        "curl URL/h -H 'content-type: text/plain' --data-raw '@yes: no'",
        "curl URL/i --data-binary 'cpu,host=a value=1'",
        "curl URL/j --data-binary @lines.txt",
        "curl URL/k -u a:b -H 'Authorization: X y' -H 'If-None-Match: x' -d ''",
        "curl URL/l -F f=@lines.txt -F 'j={};type=application/json'",
    ];
    let (address, seen) = listener(commands.len() * 2);
    let text = commands.join("\n").replace("URL", &format!("http://{address}"));
    world.write("commands.sh", &text);
    Process::start(&mut world.shell(&format!("export no_proxy='*'\n{text}"))).end(WITHIN).expect(0);
    let of_curl: Vec<String> = seen.try_iter().collect();

    world.run(["import", "commands.sh", "-o", "first.yaml"]).expect(0);
    assert_eq!((of_curl.len(), seen.try_iter().count()), (commands.len(), 0));
    world.run(["import", "commands.sh", "-o", "first.yaml"]).expect(113);
    world.run(["import", "commands.sh", "-o", "first.yaml", "--force", "--verify"]).expect(0);

    let encoding = |it: String| it.replace("%2f", "%2F");
    let ours: Vec<String> = seen.try_iter().map(encoding).collect();
    assert_eq!(
        ours,
        of_curl.into_iter().map(encoding).collect::<Vec<_>>(),
        "{}",
        read(&world, "first.yaml")
    );
}

#[test]
fn verify_fails_if_a_response_is_not_the_recorded_one() {
    let world = World::new();
    let (address, _seen) = listener(1);
    let request = json!({ "method": "GET", "url": format!("http://{address}/a") });
    let har =
        json!({ "log": { "entries": [{ "request": request, "response": { "status": 201 } }] } });
    world.write("a.har", har.to_string());

    let ended = world.run(["import", "a.har", "-o", "a.yaml", "--verify"]);

    ended.expect(99);
    assert!(ended.stdout.contains("status == 201"), "{ended}");
}

#[test]
fn an_input_cannot_copy_files_from_outside_its_directory() {
    let world = World::new();
    world.write("private", "not for a test");
    std::fs::create_dir(world.path("in")).unwrap();
    world.write("in/a.sh", "curl http://127.0.0.1:1 -d @../private");

    let ended = world.run(["import", "in/a.sh", "-o", "a.yaml"]);

    ended.expect(0);
    assert!(ended.stderr.contains("private"), "{ended}");
    assert!(!read(&world, "a.yaml").contains("not for"));
    assert_eq!(read(&world, "a.files/1-private"), "");
}

#[needs("python:fastapi", "python:uvicorn")]
#[test]
fn the_openapi_document_of_a_service_passes_against_it() {
    let world = World::new();
    let notes = Application::notes(&world, "3600");
    world.write("openapi.json", notes.get("/openapi.json").to_string());
    let target = format!("http://{}", notes.address);
    let ended = world.run(["import", "openapi.json", "-o", "test.yaml", "--target", &target]);
    ended.expect(0);
    world.write("test.secrets/password", PASSWORD);

    let (ran, _) = world.run_test(&world.path("test.yaml"), &[]);

    ran.expect(0);
    let counts = notes.get("/counts");
    assert_eq!(
        [&counts["created"], &counts["deleted"]],
        [1, 1],
        "{ended}{ran}{}",
        read(&world, "test.yaml")
    );
}
