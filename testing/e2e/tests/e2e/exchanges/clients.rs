//! The same cases in the language of each client. After its exchange, a client asks for `after`,
//! which shows its cookies; steps and scripts then post what they have read to `/told`.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_testkit::{Process, World};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::cases::{Body, Case, HOSTS, TEXTS, Via};
use super::server::{RecordedRequest, Server};

const LARGE_BYTES: usize = 6 << 20;
const BATCH_WITHIN: Duration = Duration::from_secs(240);

/// The status, the values of `x-told`, and the text of the body.
pub(super) type Read = (u64, String, String);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Client {
    Curl,
    Step,
    Script,
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn form(pairs: &[(&str, &str)]) -> String {
    let pairs = pairs.iter().map(|(name, value)| format!("{}={}", encoded(name), encoded(value)));
    pairs.collect::<Vec<_>>().join("&")
}

fn lists(pairs: &[(&str, &str)]) -> Value {
    let mut all = serde_json::Map::new();
    for (name, value) in pairs {
        all.entry(*name).or_insert(json!([])).as_array_mut().unwrap().push(json!(value));
    }
    all.into()
}

impl Case {
    fn url(&self, origin: &str) -> String {
        let ((before, after), query) = (self.path(), form(&self.query));
        let mark = if query.is_empty() { "" } else { "?" };
        format!("{origin}{before}{}{after}{mark}{query}", encoded(self.word))
    }

    fn after(&self, origin: &str) -> String {
        format!("{origin}/c{}/h0/after", self.number)
    }

    fn content_type(&self) -> Option<&'static str> {
        match self.body {
            Body::Nothing => None,
            Body::Text(_) => Some("text/plain; charset=utf-8"),
            Body::Json(_) => Some("application/json"),
            Body::Form(_) => Some("application/x-www-form-urlencoded"),
            Body::Bytes(_) | Body::Large => Some("application/octet-stream"),
        }
    }
}

impl Client {
    /// Returns what the client read for each case that did not fail, and the server's log.
    pub(super) fn run(
        self,
        world: &World,
        server: &Server,
        via: Via,
        cases: &[Case],
    ) -> (BTreeMap<u64, Read>, Vec<RecordedRequest>) {
        world.write("large.bin", vec![b'x'; LARGE_BYTES]);
        let origin = format!("http://{}:{}", HOSTS[0], server.port);
        let proxy = match via {
            Via::Nothing => String::new(),
            Via::HttpProxy => format!("http://ann:p%40ss@127.0.0.1:{}", server.port),
            Via::Socks => format!("socks5h://ann:p%40ss@127.0.0.1:{}", server.port),
        };
        let mut command = world.command();
        match self {
            Self::Curl => {
                let read = |case: &Case| {
                    Some((case.number, curl(world, case, (&origin, server.port), &proxy)?))
                };
                return (cases.iter().filter_map(read).collect(), server.take());
            }
            Self::Step => {
                command.arg("run").arg(world.write("test.yaml", steps(cases, &origin, &proxy)))
            }
            Self::Script => {
                command.arg("run").arg(world.write("test.js", script(cases, &origin, via)))
            }
        };
        for name in
            ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"]
        {
            command.env_remove(name);
        }
        command.env("HTTP_PROXY", &proxy).args(["--force", "--quiet"]);
        Process::start(&mut command).end(BATCH_WITHIN).expect(0);
        let log = server.take();
        let told = log.iter().filter(|request| request.target.ends_with("/told"));
        let told = told.map(|request| {
            serde_json::from_slice::<(u64, u64, String, String)>(&request.body).unwrap()
        });
        let read = told
            .filter(|told| told.1 > 0)
            .map(|(number, status, told, text)| (number, (status, told, text)));
        (read.collect(), log)
    }
}

fn curl(world: &World, case: &Case, (origin, port): (&str, u16), proxy: &str) -> Option<Read> {
    let mut common = ["--silent", "--globoff", "--cookie", "", "--proxy", proxy, "--noproxy", ""]
        .map(str::to_owned)
        .to_vec();
    common.extend(
        HOSTS
            .map(|host| format!("--resolve={host}:{port}:127.0.0.1"))
            .iter()
            .flat_map(|it| it.splitn(2, '='))
            .map(str::to_owned),
    );
    let mut command = world.of("curl");
    command.arg("-q").args(&common).args([
        "--location",
        "--compressed",
        "--output",
        "body",
        "-H",
        "Expect:",
    ]);
    command.args(["--write-out", "%{exitcode} %{http_code} %{header_json}"]);
    let body = match &case.body {
        // Without data, curl sends no length.
        Body::Nothing => ["POST", "PUT", "PATCH"].contains(&case.method).then(Vec::new),
        Body::Text(text) | Body::Json(text) => Some(text.as_bytes().to_vec()),
        Body::Form(pairs) => Some(form(pairs).into_bytes()),
        Body::Bytes(bytes) => Some(bytes.clone()),
        Body::Large => Some(vec![b'x'; LARGE_BYTES]),
    };
    if let Some(body) = body {
        world.write("sent", body);
        command.args([
            "--data-binary",
            "@sent",
            "-H",
            &format!("Content-Type:{}", case.content_type().unwrap_or_default()),
        ]);
    }
    if !["GET", "POST"].contains(&case.method) {
        command.args(["-X", case.method]);
    }
    for (name, value) in &case.headers {
        command.args(["-H", &format!("{name}: {value}")]);
    }
    if let Some(password) = case.password {
        command.args(["--user", &format!("ann:{password}")]);
    }
    command.arg(case.url(origin)).arg("--next").args(&common).arg(case.after(origin));
    let printed = String::from_utf8_lossy(&command.output().unwrap().stdout).into_owned();
    let (status, headers) = printed.strip_prefix("0 ")?.split_once(' ').unwrap();
    let told: Vec<String> =
        serde_json::from_value(serde_json::from_str::<Value>(headers).unwrap()["x-told"].take())
            .unwrap();
    // curl decompresses, and leaves the character set alone.
    let (_, bytes, text) = TEXTS[case.text];
    assert_eq!(std::fs::read(world.path("body")).unwrap(), bytes, "{case:?}");
    Some((status.parse().unwrap(), told.join(", "), text.to_owned()))
}

fn steps(cases: &[Case], origin: &str, proxy: &str) -> String {
    let mut net = json!({ "resolve": { HOSTS[0]: "127.0.0.1", HOSTS[1]: "127.0.0.1" } });
    if !proxy.is_empty() {
        net["proxy"] = json!(proxy);
    }
    let mut text = format!(
        "target: {origin}\ndefaults: {{ net: {net}, timeout: 60s, http: {{ cookies: per-iteration }} }}\n\
         thresholds: [ failed <= 100% ]\nworkflows:\n  main:\n    load: {{ vus: 1, iterations: {} }}\n    steps:\n",
        cases.len()
    );
    for (at, case) in cases.iter().enumerate() {
        let (before, after) = case.path();
        let mut request = json!({
            "name": "case",
            "http": { "method": case.method, "url": format!("{before}${{word}}{after}") },
            "query": lists(&case.query),
            "headers": lists(&case.headers),
            "check": "status > 0",
            "capture": {
                "code": { "status": true },
                "told": { "header": "x-told", "index": "all" },
                "text": { "body": true },
            },
        });
        if let Some(password) = case.password {
            request["auth"] = json!({ "basic": { "user": "ann", "password": password } });
        }
        match &case.body {
            Body::Nothing => {}
            Body::Text(text) => request["text"] = json!(text),
            Body::Json(_) => request["json"] = json!("JSON"),
            Body::Form(pairs) => request["form"] = lists(pairs),
            Body::Bytes(bytes) => request["base64"] = json!(STANDARD.encode(bytes)),
            Body::Large => request["file"] = json!("large.bin"),
        }
        if matches!(case.body, Body::Bytes(_) | Body::Large) {
            request["headers"]["content-type"] = json!(case.content_type());
        }
        let steps = json!([
            { "set": { "word": json!(case.word).to_string() } },
            request,
            { "name": "after", "get": case.after("") },
            { "post": "/told", "json": [case.number, "${code}", "${told[0]}, ${told[1]}", "${text}"] },
        ]);
        let step = json!({ "if": { "condition": format!("vu.iteration == {at}"), "then": steps } });
        let json = if let Body::Json(json) = case.body { json } else { "" };
        text += &format!("      - {}\n", step.to_string().replace("\"JSON\"", json));
    }
    text
}

fn script(cases: &[Case], origin: &str, via: Via) -> String {
    let case = |case: &Case| {
        let mut headers = lists(&case.headers);
        for values in headers.as_object_mut().unwrap().values_mut() {
            *values =
                json!(serde_json::from_value::<Vec<String>>(values.take()).unwrap().join(", "));
        }
        if let Some(password) = case.password {
            headers["authorization"] =
                json!(format!("Basic {}", STANDARD.encode(format!("ann:{password}"))));
        }
        if let Some(kind) = case.content_type() {
            headers["content-type"] = json!(kind);
        }
        let body = match &case.body {
            Body::Nothing => "null".to_owned(),
            Body::Text(text) | Body::Json(text) => json!(text).to_string(),
            Body::Form(pairs) => lists(pairs).to_string(),
            Body::Bytes(bytes) => format!("new Uint8Array({bytes:?}).buffer"),
            Body::Large => format!("'x'.repeat({LARGE_BYTES})"),
        };
        let (url, after) = (json!(case.url(origin)), json!(case.after(origin)));
        format!(
            "() => exchange({}, {after}, '{}', {url}, {body}, {{ headers: {headers} }}),\n",
            case.number, case.method
        )
    };
    let hosts = if via == Via::Nothing {
        json!({ HOSTS[0]: "127.0.0.1", HOSTS[1]: "127.0.0.1" })
    } else {
        json!({})
    };
    format!(
        "import http from 'k6/http';
         export const options = {{ vus: 1, iterations: {}, hosts: {hosts} }};
         function exchange(number, after, ...request) {{
           const response = http.request(...request);
           if (response.status === 0 || response.error_code === 1000) return;
           http.get(after);
           http.post('{origin}/told', JSON.stringify([number, response.status, response.headers['X-Told'], response.body]));
         }}
         const cases = [{}];
         export default () => cases[__ITER]();",
        cases.len(),
        cases.iter().map(case).collect::<String>()
    )
}
