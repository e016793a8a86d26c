//! Plants undeclared credentials, lets a server repeat them, and searches all that a run leaves.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Received, Receiver, World, http_response};

/// Every planted credential is this marker followed by three digits.
const MARKER: &str = "Zq7plant";
const OUTPUTS: [&str; 5] =
    ["html=out/a.html", "json=out/a.json", "junit=out/a.xml", "markdown=out/a.md", "csv=out/a.csv"];

fn encodings(text: &str) -> Vec<String> {
    let escaped = |escape: fn(u8) -> String| text.bytes().map(escape).collect();
    vec![
        text.to_owned(),
        escaped(|byte| format!("%{byte:02X}")),
        escaped(|byte| format!("\\u{byte:04x}")),
        escaped(|byte| format!("&#{byte};")),
        STANDARD.encode(text),
    ]
}

/// Issues a token, and refuses all other requests by repeating their credentials without labels.
fn echo(request: &Received) -> String {
    if request.line == "POST /token" {
        return http_response(
            "200 OK",
            &format!(r#"{{"access_token":"{MARKER}900","refresh_token":"{MARKER}901"}}"#),
        );
    }

    let basic = request.headers.get("authorization").and_then(|value| value.strip_prefix("Basic "));
    let basic = STANDARD.decode(basic.unwrap_or_default()).unwrap();
    let rest = [&basic[..], &request.body].concat();
    let sent = format!("{} {:?} {}", request.line, request.headers, String::from_utf8_lossy(&rest));
    let found =
        sent.match_indices(MARKER).flat_map(|(at, _)| encodings(&sent[at..at + MARKER.len() + 3]));
    http_response("403 Forbidden", &format!("refused {}", found.collect::<Vec<_>>().join(" ")))
}

#[track_caller]
fn assert_no_credentials(place: &str, text: &str) {
    // Six bytes are whole groups of Base64. JSON escapes the backslashes and ampersands once more.
    let text = text.replace("\\\\", "\\").replace("\\u0026", "&").replace("&amp;", "&");
    for form in (0..3).flat_map(|shift| encodings(&MARKER[shift..shift + 6])) {
        let context = text
            .find(&form)
            .map(|at| &text[text.floor_char_boundary(at.saturating_sub(200))..at + form.len()]);
        assert_eq!(context, None, "in {place}");
    }
}

fn assert_no_credentials_below(folder: &Path) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            assert_no_credentials_below(&path);
        } else {
            assert_no_credentials(
                &path.to_string_lossy(),
                &String::from_utf8_lossy(&std::fs::read(&path).unwrap()),
            );
        }
    }
}

/// Runs a test whose `requests` all fail, with and without `--debug`.
fn run_and_search(file: &str, test: &str, flags: &[&str], requests: usize) {
    let world = World::new();
    let server = Receiver::with(echo);
    world.write(file, test.replace("SERVER", &server.address).replace("PLANT", MARKER));
    world.write("users.csv", format!("name,word\nann,{MARKER}800\n"));
    std::fs::create_dir(world.path("out")).unwrap();

    let outputs = OUTPUTS
        .into_iter()
        .chain(["k6-json=out/samples.json"])
        .flat_map(|output| ["--out", output]);
    let run = world.run(["run", file].into_iter().chain(flags.iter().copied()).chain(outputs));
    let debug = world.run(["run", file, "--debug"]);

    assert_eq!(server.received().len() - server.count("POST /token"), 2 * requests, "{run}");
    assert_no_credentials("the terminal", &format!("{run}{debug}"));
    assert_no_credentials_below(&world.path("out"));
    assert_no_credentials_below(&world.path("state"));
    let report = std::fs::read_to_string(world.path("out/a.html")).unwrap();
    assert!(report.contains("refused ***"), "the report has no example");
}

#[test]
fn those_of_a_test_file_are_masked() {
    let test = r#"
target: http://SERVER
vars: { admin_password: PLANT100 }
data:
  users: { csv: users.csv }
workflows:
  main:
    load: { vus: 1, iterations: 1 }
    steps:
      - get: /url?api_key=PLANT101
      - { get: /query, query: { access_token: PLANT102 } }
      - { get: /header, headers: { X-Auth-Token: PLANT103, cookie: sid=PLANT104 } }
      - { get: /basic, auth: { basic: { user: ann, password: PLANT105 } } }
      - { get: /bearer, auth: { bearer: PLANT106 } }
      - { post: /form, form: { "user[password]": PLANT107 } }
      - { post: /json, json: { user: { newPassword: PLANT108 } } }
      - { post: /parts, multipart: { passphrase: PLANT109 } }
      - { post: /xml, text: <login><password>PLANT110</password></login> }
      - { post: /constant, text: "log in with ${vars.admin_password}" }
      - { post: /row, json: { password: "${users.word}" } }
      - get: /oauth
        auth:
          oauth2: { token_url: /token, client_id: shop, client_secret: PLANT111 }
      - log: "logged in with ${vars.admin_password}""#;

    run_and_search("test.yaml", test, &[], 12);
}

#[test]
fn those_of_a_script_are_masked() {
    let script = "
import http from 'k6/http';
export default function () {
  http.get('http://SERVER/url?token=PLANT101', { headers: { 'X-Api-Key': 'PLANT102' } });
  const response = http.post('http://SERVER/form', { password: 'PLANT103' });
  throw new Error(JSON.stringify({ client_secret: 'PLANT104' }) + response.body);
}";

    run_and_search("test.js", script, &[], 2);
}

#[needs("locust")]
#[test]
fn those_of_a_locustfile_are_masked() {
    let locustfile = "
from locust import HttpUser, task
class Visitor(HttpUser):
    host = 'http://SERVER'
    @task
    def log_in(self):
        self.client.get('/url?token=PLANT101', auth=('ann', 'PLANT102'))
        self.client.post('/json', json={'password': 'PLANT103'})
        with self.client.post('/python', data={'pwd': 'PLANT104'}, stream=True, catch_response=True) as response:
            response.failure(response.text)";

    run_and_search("locustfile.py", locustfile, &["-u", "1", "-n", "1"], 3);
}
