use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_api::{
    Accepted, Cancellation, DatacenterView, JobView, NodeView, PROBLEM_KINDS, RequestError,
    RequestErrorKind,
};
use hyperscale_model::{
    DatacenterId, EndStatus, FailureCause, JobId, JobState, NodeId, OverloadState, PriorityClass,
    Role, Verdict, WallTime,
};
use hyperscale_node::{Node, NodeConfig};
use hyperscale_wire::NodeState;
use hyperscale_yaml::{CompileOptions, compile};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::admission::InFlight;

/// Compiles in the gate's process. Drafts that need one of their own are tested end to end.
const COMPILER: DraftCompiler = DraftCompiler {
    is_plain: |_| true,
    compile: |hyperscale_api::Draft { name, text, variables, .. }| {
        let upload = hyperscale_loader::Upload { name, text, variables, ..Default::default() };
        upload.compile(hyperscale_protocol::Registry(&[]))
    },
    check_system: |_| Ok(()),
};

fn node_config() -> NodeConfig {
    NodeConfig {
        runtimes: &[&hyperscale_yaml_runtime::StepRuntime { scripts: None }],
        ..NodeConfig::local(1)
    }
}

/// A gate with its API server, and a minimal HTTP client.
struct TestServer {
    address: SocketAddr,
    api: Api,
    _node: Node,
    task: tokio::task::JoinHandle<std::io::Result<()>>,
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Debug)]
struct RawResponse {
    status: u16,
    head: String,
    body: String,
}

impl RawResponse {
    #[track_caller]
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.body))
    }

    #[track_caller]
    fn kind(&self) -> String {
        assert!(self.head.contains("content-type: application/problem+json"), "{}", self.head);
        let problem = self.json();
        assert_fits("Problem", &problem);
        let kind = problem["type"].as_str().unwrap().to_owned();
        let known = PROBLEM_KINDS.iter().find(|(known, _, _)| *known == kind).unwrap();
        assert_eq!(known.1, self.status, "{kind} has another status in the reference");
        kind
    }
}

/// The token of the tests that are not about tokens.
const OWN_TOKEN: &str = "own-secret";

fn own_tokens() -> Tokens {
    let secret = OWN_TOKEN.to_owned();
    Tokens(vec![Token { client: ClientId::from("tester"), access: Access::Admin, secret }])
}

impl TestServer {
    async fn with(tokens: Tokens, limits: Limits) -> Self {
        let node = Node::start(node_config()).unwrap();
        let api = Api::new(node.gate().unwrap(), COMPILER, tokens, limits);
        Self::serving(node, api).await
    }

    /// A server whose overload state only the test sets.
    async fn with_manual_overload() -> (Self, Arc<Observer>) {
        let node = Node::start(node_config()).unwrap();
        let limits = Limits { rate: None, ..Limits::DEFAULT };
        let mut api = Api::new(node.gate().unwrap(), COMPILER, own_tokens(), limits);
        let observer = Observer::start();
        api.shared = ServerState::new(limits, Arc::clone(&observer));
        (Self::serving(node, api).await, observer)
    }

    async fn serving(node: Node, api: Api) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let task = tokio::spawn(server::serve(
            listener,
            None,
            None,
            router(&api),
            Arc::clone(&api.shared),
        ));
        Self { address, api, _node: node, task }
    }

    async fn start() -> Self {
        Self::with(own_tokens(), Limits { rate: None, ..Limits::DEFAULT }).await
    }

    async fn raw(&self, bytes: &[u8]) -> RawResponse {
        raw(self.address, bytes).await
    }

    async fn send(&self, method: &str, path: &str, token: Option<&str>, body: &str) -> RawResponse {
        send(self.address, method, path, token, body).await
    }

    async fn get(&self, path: &str) -> RawResponse {
        self.send("GET", path, Some(OWN_TOKEN), "").await
    }
}

/// Sends bytes, and reads until the server closes.
async fn raw(address: SocketAddr, bytes: &[u8]) -> RawResponse {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut all = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut all));
    read.await.expect("the server closes, sooner or later").unwrap();
    let text = String::from_utf8(all).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let status = head.get(9..12).and_then(|status| status.parse().ok()).unwrap_or(0);
    RawResponse { status, head: head.to_ascii_lowercase(), body: body.to_owned() }
}

async fn send(
    address: SocketAddr,
    method: &str,
    path: &str,
    token: Option<&str>,
    body: &str,
) -> RawResponse {
    let token = token.map_or(String::new(), |token| format!("authorization: Bearer {token}\r\n"));
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{token}\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    raw(address, request.as_bytes()).await
}

impl TestServer {
    /// Polls until a datacenter reports free cores.
    async fn until_free(&self) {
        let is_ready = |view: &Value| view["free_cores"].as_u64() > Some(0);
        while !self.get("/api/v1/datacenters").await.json().as_array().unwrap().iter().any(is_ready)
        {
        }
    }
}

impl TestServer {
    /// Submits a test that ends at once; its job stays known.
    async fn job(&self, key: &str) -> String {
        self.submit(&submission(key)).await
    }

    /// Submits a test that runs longer than every timeout.
    async fn slow_job(&self) -> String {
        self.submit(&submission("slow").replace("\"total\":3", "\"total\":1000000")).await
    }

    /// Submits a test, and retries until the gate is connected to its manager.
    async fn submit(&self, submission: &str) -> String {
        loop {
            let response = self.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), submission).await;
            if response.status == 201 {
                return response.json()["job"].as_str().unwrap().to_owned();
            }
            assert_eq!(response.status, 503, "{response:?}");
        }
    }
}

fn submission(key: &str) -> String {
    // Nothing listens there: requests fail at once, which is all that is needed here.
    let test = "target: http://127.0.0.1:1\nworkflows:\n  a:\n    load: { vus: 1, total: 3 }\n    \
                steps: [ { get: / } ]\n";
    let options = CompileOptions {
        protocols: Default::default(),
        name: "test.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &|_, _| Err("no files here".into()),
        read_script: &hyperscale_yaml::no_scripts,
    };
    let plan = compile(test.as_bytes(), &options).unwrap().plan;
    json!({ "key": key, "plan": plan }).to_string()
}

/// Validates a value against a schema, for the subset of JSON Schema that the document uses.
fn validate(document: &Value, schema: &Value, value: &Value, at: &str, found: &mut Vec<String>) {
    if let Some(name) = schema.get("$ref").and_then(Value::as_str) {
        let target = document.pointer(name.trim_start_matches('#')).unwrap();
        return validate(document, target, value, at, found);
    }
    if let Some(alternatives) = schema.get("anyOf").and_then(Value::as_array) {
        let mismatches = alternatives.iter().map(|alternative| {
            let mut mismatches = Vec::new();
            validate(document, alternative, value, at, &mut mismatches);
            mismatches
        });
        return found.extend(mismatches.min_by_key(Vec::len).unwrap());
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_u64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let fits = |wanted: &str| wanted == kind || (wanted == "number" && kind == "integer");
    let is_of_kind = match &schema["type"] {
        Value::String(wanted) => fits(wanted),
        Value::Array(all) => all.iter().filter_map(Value::as_str).any(fits),
        _ => true,
    };
    if !is_of_kind {
        found.push(format!("{at} is {kind}, and not {}", schema["type"]));
    }
    if let Some(words) = schema.get("enum").and_then(Value::as_array)
        && !words.contains(value)
    {
        found.push(format!("{at} is {value}, none of {words:?}"));
    }
    if let (Some(items), Some(values)) = (schema.get("items"), value.as_array()) {
        for (index, value) in values.iter().enumerate() {
            validate(document, items, value, &format!("{at}[{index}]"), found);
        }
    }
    let (Some(properties), Some(object)) =
        (schema.get("properties").and_then(Value::as_object), value.as_object())
    else {
        return;
    };
    for required in schema["required"].as_array().into_iter().flatten() {
        if !object.contains_key(required.as_str().unwrap()) {
            found.push(format!("{at} lacks {required}"));
        }
    }
    for (name, value) in object {
        match properties.get(name) {
            Some(schema) => validate(document, schema, value, &format!("{at}.{name}"), found),
            None => found.push(format!("{at}.{name} is not described")),
        }
    }
}

#[track_caller]
fn assert_fits(name: &str, value: &Value) {
    let document = openapi();
    let schema = json!({ "$ref": format!("#/components/schemas/{name}") });
    let mut found = Vec::new();
    validate(&document, &schema, value, name, &mut found);
    assert_eq!(found, Vec::<String>::new(), "{name} is not what the OpenAPI document says");
}

fn job_view(state: JobState) -> JobView {
    JobView {
        job: JobId::from_parts(1, 2),
        name: "shop".to_owned(),
        client: ClientId::from("ann"),
        state,
        accepted: WallTime(1),
        started: Some(WallTime(2)),
        ended: None,
        verdict: Some(Verdict::Passed),
        partial: false,
        datacenters: vec![DatacenterId::from("eu")],
        paused: false,
        waiting_for: None,
    }
}

#[test]
#[should_panic(expected = "JobView.state.surprise is not described")]
fn api_03_a_field_that_the_document_lacks_is_noticed() {
    let mut view = json!(job_view(JobState::Running));
    view["state"]["surprise"] = json!(1);

    assert_fits("JobView", &view);
}

#[test]
fn api_03_schemas_describe_what_the_types_write() {
    let causes = [
        FailureCause::Threshold { expression: "failed < 1%".to_owned() },
        FailureCause::Placement { reasons: vec!["no cores".to_owned()] },
        FailureCause::Poison { workers: 3, evidence: Vec::new() },
        FailureCause::Test { message: "stop".to_owned(), abort: None },
        FailureCause::Context { name: "token".to_owned() },
        FailureCause::Lost { message: "gone".to_owned() },
    ];
    let ends = causes.into_iter().map(|cause| EndStatus::Failed { cause }).chain([
        EndStatus::Completed,
        EndStatus::Cancelled { by: "ann".to_owned() },
        EndStatus::TimedOut,
    ]);
    let states = ends.map(JobState::Ended).chain([
        JobState::Accepted,
        JobState::Queued,
        JobState::Running,
        JobState::Stopping { why: "asked".to_owned() },
    ]);
    for state in states {
        if let JobState::Ended(end) = &state {
            assert_fits("EndStatus", &json!(end));
        }
        assert_fits("JobView", &json!(job_view(state)));
    }
    let because = "login".to_owned();
    assert_fits("EndStatus", &json!(EndStatus::Skipped { because }));
    let status = StatusCode::TOO_MANY_REQUESTS;
    assert_fits("Problem", &json!(Problem::new(status, "too-fast", "").retry_after(1)));
    assert_fits("Accepted", &json!(Accepted { job: JobId::from_parts(1, 2) }));
    assert_fits("Archive", &json!(hyperscale_history::Archive::default()));
    assert_fits("Restored", &json!(hyperscale_history::Merged::default()));
    assert_fits("Cancellation", &json!(Cancellation::default()));
    let view = DatacenterView {
        demand: Default::default(),
        rtt_ms: None,
        datacenter: DatacenterId::from("eu"),
        is_fresh: true,
        workers: 1,
        cores: 2,
        free_cores: 2,
        health: hyperscale_model::DatacenterHealth::Busy,
        reason: Some("no core is free".to_owned()),
        is_idle: false,
    };
    assert_fits("DatacenterView", &json!(view));
    for (role, state) in [(Role::Gate, NodeState::Leading), (Role::Worker, NodeState::Draining)] {
        let view = NodeView {
            load: Default::default(),
            node: NodeId(1),
            role,
            datacenter: None,
            state,
            is_fresh: true,
            cores: 2,
            free_cores: 2,
            software: "0.1.0".to_owned(),
            name: "eu-1".to_owned(),
        };
        assert_fits("NodeView", &json!(view));
    }
    let written: Value = serde_json::from_str(&submission("once")).unwrap();
    assert_fits("Submission", &written);
}

#[test]
fn api_03_every_reference_of_the_document_leads_somewhere() {
    let document = openapi();
    let known: BTreeSet<&String> =
        document["components"]["schemas"].as_object().unwrap().keys().collect();
    let text = document.to_string();

    let used: BTreeSet<&str> = text
        .split("#/components/schemas/")
        .skip(1)
        .map(|rest| rest.split('"').next().unwrap())
        .collect();

    for name in &used {
        assert!(known.iter().any(|known| known == name), "{name} is referred to and not there");
    }
    let of_streams = ["EventRecord", "LiveView", "EndStatus", "ChartPlan", "ChartWindow"];
    for name in known {
        let is_used = used.contains(name.as_str()) || of_streams.contains(&name.as_str());
        assert!(is_used, "{name} is there and never referred to");
    }
}

#[test]
fn api_03_the_committed_document_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/openapi.json");
    let current = serde_json::to_string_pretty(&openapi()).unwrap() + "\n";
    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        std::fs::write(path, &current).unwrap();
    }

    let committed = std::fs::read_to_string(path).unwrap_or_default();

    assert!(
        committed == current,
        "docs/openapi.json is outdated; run HYPERSCALE_WRITE_DOCS=1 cargo test -p hyperscale-api-server \
         api_03"
    );
}

#[test]
fn met_02_the_page_of_metrics_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/node-metrics.md");
    let mut current = "# Node metrics\n\n\
        Use these Prometheus metrics to [monitor a cluster](../clusters/monitoring.md). They describe the nodes\n\
        themselves. To export the results of a test, see [metrics backends](../results/metrics-backends.md).\n\n\
        A gate, which is a node that accepts tests, serves the metrics at `/metrics` on its API address. To scrape any\n\
        other node, start that node with `--metrics ADDRESS`. You need a [token](api.md#authentication) with the `view` role.\n\
        If a node has no tokens, give Prometheus its [token file](../clusters/security.md#use-a-gate-on-your-own-machine)\n\
        as `credentials_file`.\n\n\
        The [glossary](../glossary.md) explains the terms of a cluster.\n\n\
        | Metric | Type | Labels | Description |\n|---|---|---|---|\n"
        .to_owned();
    let counts = counts::Counts::new(OPERATIONS.iter().map(|operation| operation.id));
    let mut text =
        hyperscale_node::Observer::start().prometheus_text() + &counts.prometheus_text(Some(&[]));
    counts::write_datacenters(&mut text, &[]);
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|l| l.split_once(' '))
        else {
            continue;
        };
        let kind = lines.next().unwrap().rsplit(' ').next().unwrap();
        let mut labels: std::collections::BTreeMap<&str, BTreeSet<&str>> = Default::default();
        while let Some(sample) = lines.next_if(|line| !line.starts_with('#')) {
            let within = sample.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
            for label in within.map_or("", |(within, _)| within).split(',') {
                if let Some((name, value)) = label.split_once('=') {
                    labels.entry(name).or_default().insert(value.trim_matches('"'));
                }
            }
        }
        let mut labels: Vec<String> = labels
            .iter()
            .map(|(name, values)| {
                let values: Vec<&str> = values.iter().copied().collect();
                format!("`{name}`: {}", values.join(", "))
            })
            .collect();
        labels
            .extend(name.starts_with("hyperscale_datacenter_").then(|| "`datacenter`".to_owned()));
        current += &format!("| `{name}` | {kind} | {} | {help} |\n", labels.join("; "));
    }
    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        std::fs::write(path, &current).unwrap();
    }

    let committed = std::fs::read_to_string(path).unwrap_or_default();

    // Only Linux provides all metrics of the process.
    let is_provided = |row: &&str| cfg!(target_os = "linux") || !row.starts_with("| `process_");
    assert!(
        committed.lines().filter(is_provided).eq(current.lines().filter(is_provided)),
        "docs/reference/node-metrics.md is outdated; run HYPERSCALE_WRITE_DOCS=1 cargo test -p hyperscale-api-server \
         met_02"
    );
}

#[test]
fn api_06_the_page_of_the_api_is_current_and_knows_every_problem() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/api.md");
    let mut current = include_str!("page.md").to_owned();
    for (kind, status, meaning) in PROBLEM_KINDS {
        current += &format!("| `{kind}` | {status} | {meaning} |\n");
    }
    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        std::fs::write(path, &current).unwrap();
    }
    let committed = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        committed == current,
        "docs/reference/api.md is outdated; run HYPERSCALE_WRITE_DOCS=1 cargo test -p hyperscale-api-server api_06"
    );
    let sources = [
        include_str!("lib.rs"),
        include_str!("admission.rs"),
        include_str!("body.rs"),
        include_str!("server.rs"),
        include_str!("handlers.rs"),
        include_str!("query.rs"),
        include_str!("tokens.rs"),
    ];
    for made in sources.iter().flat_map(|source| source.split("Problem::new(").skip(1)) {
        let kind = made.split('"').nth(1).unwrap();
        let is_known = PROBLEM_KINDS.iter().any(|(known, _, _)| *known == kind);
        assert!(is_known, "`{kind}` is not in the reference of problems");
    }
    use RequestErrorKind::*;
    let of_gates = [
        BadPlan,
        KeyConflict,
        NoDatacenter,
        TooManyJobs,
        TooMuchData,
        OverQuota,
        NotReady,
        NotFound,
        NotEnded,
        CannotSteer,
        CannotRemove,
        CannotResize,
    ];
    for kind in of_gates {
        let problem = Problem::from(RequestError { kind, message: String::new() });
        let is_known = |(known, status, _): &(&str, u16, &str)| {
            (*known, *status) == (problem.kind.as_str(), problem.status)
        };
        assert!(PROBLEM_KINDS.iter().any(is_known), "{problem:?} is not in the reference");
    }
}

#[tokio::test]
async fn api_02_every_operation_of_the_table_is_served_and_described() {
    let server = TestServer::start().await;
    let document = server.get("/api/v1/openapi.json").await.json();
    let mut described = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            described += 1;
            let path = path.replace("{job}", &JobId::from_parts(1, 2).to_string());

            let response =
                server.send(&method.to_ascii_uppercase(), &path, Some(OWN_TOKEN), "").await;

            let is_ours = ![404, 405].contains(&response.status) || response.kind() == "not-found";
            assert!(is_ours, "{method} {path} is described and not served: {response:?}");
        }
    }
    assert_eq!(described, OPERATIONS.len());
}

#[tokio::test]
async fn api_04_the_responses_for_a_job_match_their_schemas() {
    let server = TestServer::start().await;
    server.until_free().await;
    let nodes = server.get("/api/v1/nodes").await.json();
    for node in nodes.as_array().unwrap() {
        assert_fits("NodeView", node);
    }
    let cluster = server.get("/api/v1/cluster").await.json();
    assert_fits("ClusterView", &cluster);
    for (schema, views) in [
        ("GateView", &cluster["gates"]),
        ("LedDatacenterView", &cluster["datacenters"]),
        ("OwnerView", &cluster["owners"]),
    ] {
        views.as_array().unwrap().iter().for_each(|view| assert_fits(schema, view));
    }
    assert_fits("QuorumView", &cluster["quorum"]);
    assert_eq!(cluster["quorum"]["can_decide"], true, "{cluster}");
    assert_eq!(nodes.as_array().unwrap().len(), 3, "a gate, a manager and a worker: {nodes}");

    let accepted = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), &submission("once")).await;
    assert_eq!(accepted.status, 201, "{accepted:?}");
    let again = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), &submission("once")).await;
    assert_eq!(again.json(), accepted.json());
    let job = accepted.json()["job"].as_str().unwrap().to_owned();
    let events = server.get(&format!("/api/v1/jobs/{job}/events")).await;
    assert!(events.body.contains("event: end"), "{}", events.body);
    for block in events.body.split("\n\n") {
        let data = block.lines().find_map(|line| line.strip_prefix("data: "));
        match (block.starts_with("event: event"), block.starts_with("event: view"), data) {
            (true, _, Some(data)) => {
                assert_fits("EventRecord", &serde_json::from_str(data).unwrap());
            }
            (_, true, Some(data)) => assert_fits("LiveView", &serde_json::from_str(data).unwrap()),
            _ => {}
        }
    }
    let results = server.get(&format!("/api/v1/jobs/{job}/results")).await.json();
    assert_fits("JobResult", &results);
    assert_eq!(results["summary"]["totals"]["requests"], 3);
    let charts = server.get(&format!("/api/v1/jobs/{job}/events?charts")).await;
    for (name, schema) in [("plan", "ChartPlan"), ("window", "ChartWindow"), ("summary", "Summary")]
    {
        let start = format!("event: {name}\ndata: ");
        let data = charts.body.split(&start).nth(1).and_then(|rest| rest.lines().next());
        let data = data.unwrap_or_else(|| panic!("no {name} in {}", charts.body));
        assert_fits(schema, &serde_json::from_str(data).unwrap());
    }
    assert_fits("JobView", &server.get(&format!("/api/v1/jobs/{job}")).await.json());
    let cancel = format!("/api/v1/jobs/{job}/cancel");
    let ended = server.send("POST", &cancel, Some(OWN_TOKEN), "").await.json();
    assert_eq!(ended["state"]["state"], "ended", "{ended}");

    let metrics = server.get("/metrics").await.body;
    for line in [
        "hyperscale_gate_known_jobs{status=\"completed\"} 1",
        "hyperscale_gate_live_jobs 0",
        "hyperscale_gate_jobs_accepted_total 1",
        "hyperscale_gate_jobs_ended_total{status=\"completed\"} 1",
        "hyperscale_manager_parts_total{outcome=\"accepted\"} 1",
        "hyperscale_worker_attempts_total{outcome=\"ended\"} 1",
        "hyperscale_link_peers_linked{role=\"manager\"} 2",
        "hyperscale_web_requests_total{operation=\"submit_job\",status=\"2xx\"} 2",
    ] {
        assert!(metrics.contains(line), "{line} is missing in\n{metrics}");
    }
}

#[tokio::test]
async fn a_test_is_written_checked_run_and_remembered_over_the_api() {
    let server = TestServer::start().await;
    server.until_free().await;
    let text = "name: shop\ntarget: http://127.0.0.1:1\nenv: { WHO: { default: ann } }\nworkflows:\n  a:\n    \
                load: { vus: 1, total: 3 }\n    steps: [ { get: / } ]\n";
    let post = async |path: &str, body: Value| {
        server.send("POST", &format!("/api/v1/{path}"), Some(OWN_TOKEN), &body.to_string()).await
    };

    let wrong = post("tests/check", json!({ "text": text.replace("steps", "stpes") })).await.json();
    assert_fits("Checked", &wrong);
    let problem = &wrong["problems"][0];
    assert_eq!((&problem["line"], &problem["fix"]), (&json!(7), &json!("steps")), "{wrong:#}");
    let checked = post("tests/check", json!({ "text": text })).await.json();
    assert_fits("Checked", &checked);
    assert_fits("ChartPlan", &checked["plan"]);
    assert_fits("Needed", &checked["datacenters"][0]);
    assert_eq!((&checked["variables"], &checked["requests"]), (&json!(["WHO"]), &json!(3)));
    let file = text.replace("steps: [ {", "steps: [ { text: { file: /etc/passwd },");
    let refused = post("tests/run", json!({ "text": file, "key": "file" })).await;
    assert_eq!(refused.kind(), "bad-plan", "nothing of the gate's machine is read");

    let mut jobs = Vec::new();
    for key in ["first", "second"] {
        let accepted = post("tests/run", json!({ "text": text, "key": key })).await;
        assert_eq!(accepted.status, 201, "{accepted:?}");
        let job = accepted.json()["job"].as_str().unwrap().to_owned();
        let events = server.get(&format!("/api/v1/jobs/{job}/events")).await;
        assert!(events.body.contains("event: end"), "{}", events.body);
        jobs.push(job);
    }
    let [first, second] = &jobs[..] else { panic!("two jobs") };
    let run = post(&format!("jobs/{first}/baseline"), json!({})).await.json();
    assert_fits("Run", &run);
    let note =
        post(&format!("jobs/{second}/notes"), json!({ "at_ms": 5, "text": "cold cache" })).await;
    assert_eq!(note.status, 204, "{note:?}");

    let page = server.get("/api/v1/history?find=SHOP&limit=1").await.json();
    assert_fits("HistoryPage", &page);
    assert_eq!((&page["runs"][0]["job"], &page["has_more"]), (&json!(second), &json!(true)));
    assert_eq!(server.get("/api/v1/history?limt=1").await.kind(), "bad-query");
    let compared = server.get(&format!("/api/v1/jobs/{second}/compare")).await.json();
    assert_fits("Comparison", &compared);
    let alone = server.get(&format!("/api/v1/jobs/{first}/compare")).await;
    assert_eq!((alone.status, alone.json()), (200, Value::Null), "nothing ran before it");
    assert_eq!(compared["before"], json!(first));
    let events = server.get(&format!("/api/v1/jobs/{second}/events?charts")).await.body;
    assert_eq!(events.matches("cold cache (tester)").count(), 1, "{events}");
    let tests = server.get("/api/v1/tests").await.json();
    assert_fits("KnownTest", &tests[0]);
    assert_eq!(tests[0]["text"], json!(text), "what ran last comes first");
}

#[tokio::test]
async fn bpr_02_an_overloaded_gate_still_stops_load_and_sends_retry_after() {
    let (server, observer) = TestServer::with_manual_overload().await;
    server.until_free().await;
    observer.set_overload(OverloadState::Stressed);

    let one = server.get("/api/v1/jobs").await;
    let many: Vec<InFlight> =
        (0..10).map(|_| server.api.shed_or_admit(PriorityClass::Progress).unwrap()).collect();
    let listed = server.get("/api/v1/jobs").await;
    drop(many);

    assert_eq!(one.status, 200, "a single request is served: {}", one.body);
    assert_eq!((listed.status, listed.kind()), (503, "overloaded".to_owned()));
    assert!(listed.head.contains("retry-after: 2"), "{}", listed.head);
    let submission = submission("three");
    let accepted = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), &submission).await;
    assert_eq!(accepted.status, 201, "{}", accepted.body);
    let job = accepted.json()["job"].as_str().unwrap().to_owned();
    observer.set_overload(OverloadState::Overloaded);
    let refused = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), &submission).await;
    assert_eq!((refused.status, refused.kind()), (503, "overloaded".to_owned()));
    for path in ["/api/v1/health", "/api/v1/cluster", "/metrics"] {
        assert_eq!(server.get(path).await.status, 200, "{path}");
    }
    let cancelled =
        server.send("POST", &format!("/api/v1/jobs/{job}/cancel"), Some(OWN_TOKEN), "").await;
    assert_eq!(cancelled.status, 200, "{}", cancelled.body);
    let metrics = server.get("/metrics").await.body;
    assert!(metrics.contains("hyperscale_web_shed_total 2"), "{metrics}");
    assert!(metrics.contains("hyperscale_node_overload 3"), "{metrics}");
}

#[tokio::test]
async fn sec_02_each_operation_requires_its_role() {
    let token = |name: &str, access| Token {
        client: ClientId::from(name),
        access,
        secret: format!("{name}-secret"),
    };
    let tokens = Tokens(vec![
        token("viewer", Access::View),
        token("runner", Access::Run),
        token("chief", Access::Admin),
    ]);
    let server = TestServer::with(tokens, Limits { rate: None, ..Limits::DEFAULT }).await;
    // Whether each operation is allowed for: no token, view, run, admin.
    let rows = [
        ("submit_job", [false, false, true, true]),
        ("list_jobs", [false, true, true, true]),
        ("get_job", [false, true, true, true]),
        ("cancel_job", [false, false, true, true]),
        ("steer_job", [false, false, true, true]),
        ("direct_job", [false, false, true, true]),
        ("exchange_letters", [false, false, true, true]),
        ("get_results", [false, true, true, true]),
        ("get_test", [false, true, true, true]),
        ("get_report", [false, true, true, true]),
        ("follow_events", [false, true, true, true]),
        ("list_history", [false, true, true, true]),
        ("compare_runs", [false, true, true, true]),
        ("set_baseline", [false, false, true, true]),
        ("delete_run", [false, false, true, true]),
        ("add_note", [false, false, true, true]),
        ("add_verdict", [false, false, true, true]),
        ("list_tests", [false, true, true, true]),
        ("check_test", [false, false, true, true]),
        ("submit_test", [false, false, true, true]),
        ("list_datacenters", [false, true, true, true]),
        ("list_nodes", [false, true, true, true]),
        ("get_cluster", [false, true, true, true]),
        ("remove_node", [false, false, false, true]),
        ("resize_cluster", [false, false, false, true]),
        ("create_token", [false, false, false, true]),
        ("list_tokens", [false, false, false, true]),
        ("revoke_token", [false, false, false, true]),
        ("backup_history", [false, false, false, true]),
        ("restore_history", [false, false, false, true]),
        ("drain_node", [false, false, false, true]),
        ("health", [true, true, true, true]),
        ("liveness", [true, true, true, true]),
        ("readiness", [true, true, true, true]),
        ("openapi", [false, true, true, true]),
        ("metrics", [false, true, true, true]),
    ];
    assert_eq!(rows.len(), OPERATIONS.len(), "each operation has a row");
    let secrets = [None, Some("viewer-secret"), Some("runner-secret"), Some("chief-secret")];
    for (id, allowed) in rows {
        let operation = OPERATIONS.iter().find(|operation| operation.id == id).unwrap();
        let path = operation.path.replace("{job}", &JobId::from_parts(1, 2).to_string());
        let method = operation.method.to_ascii_uppercase();
        for (secret, is_allowed) in secrets.iter().zip(allowed) {
            let response = server.send(&method, &path, *secret, "").await;

            let is_let_through = ![401, 403].contains(&response.status);
            assert_eq!(is_let_through, is_allowed, "{id} with {secret:?}: {}", response.status);
            if !is_allowed {
                let kind = if secret.is_none() { "no-token" } else { "forbidden" };
                assert_eq!(response.kind(), kind);
            }
        }
        let stranger = server.send(&method, &path, Some("no-such-secret"), "").await;
        assert_eq!(stranger.status == 401, !allowed[0], "{id} with an unknown token");
    }
}

#[tokio::test]
async fn a_client_stops_and_steers_its_own_jobs_and_an_admin_all() {
    let token = |name: &str, access| Token {
        client: ClientId::from(name),
        access,
        secret: format!("{name}-secret"),
    };
    let tokens = Tokens(vec![
        token("ann", Access::Run),
        token("eve", Access::Run),
        token("chief", Access::Admin),
    ]);
    let server = TestServer::with(tokens, Limits { rate: None, ..Limits::DEFAULT }).await;
    let submission = submission("own").replace("\"total\":3", "\"total\":1000000");
    let accepted = loop {
        let response = server.send("POST", "/api/v1/jobs", Some("ann-secret"), &submission).await;
        match response.status {
            201 => break response.json(),
            status => assert_eq!(status, 503, "{response:?}"),
        }
    };
    let job = accepted["job"].as_str().unwrap();

    for (what, body) in [("steer", r#"{"pause":true}"#), ("cancel", r#"{"now":true}"#)] {
        let path = format!("/api/v1/jobs/{job}/{what}");
        let foreign = server.send("POST", &path, Some("eve-secret"), body).await;
        assert_eq!((foreign.status, foreign.kind().as_str()), (403, "not-yours"), "{what}");
        for secret in ["chief-secret", "ann-secret"] {
            let allowed = server.send("POST", &path, Some(secret), body).await;
            assert_eq!(allowed.status, 200, "{what} by {secret}: {}", allowed.body);
        }
    }
}

#[tokio::test]
async fn only_the_client_of_a_test_or_an_admin_sets_its_baseline() {
    let token = |name: &str, access| Token {
        client: ClientId::from(name),
        access,
        secret: name.to_owned(),
    };
    let tokens =
        vec![token("ann", Access::Run), token("eve", Access::Run), token("chief", Access::Admin)];
    let server = TestServer::with(Tokens(tokens), Limits { rate: None, ..Limits::DEFAULT }).await;
    let mut jobs = Vec::new();
    for client in ["ann", "eve"] {
        let accepted = loop {
            let response =
                server.send("POST", "/api/v1/jobs", Some(client), &submission(client)).await;
            match response.status {
                201 => break response.json(),
                status => assert_eq!(status, 503, "{response:?}"),
            }
        };
        let job = format!("/api/v1/jobs/{}", accepted["job"].as_str().unwrap());
        server.send("GET", &format!("{job}/events"), Some(client), "").await;
        jobs.push(format!("{job}/baseline"));
    }

    for (client, run, refusal) in [
        ("eve", 0, Some("the run belongs to `ann`")),
        ("ann", 0, None),
        ("eve", 1, Some("the baseline of this test belongs to `ann`")),
        ("chief", 1, None),
        ("eve", 1, None),
    ] {
        let response = server.send("POST", &jobs[run], Some(client), "{}").await;
        assert_eq!(
            response.status,
            refusal.map_or(200, |_| 403),
            "{client} {run}: {}",
            response.body
        );
        assert!(refusal.is_none_or(|words| response.body.contains(words)), "{}", response.body);
    }
}

#[tokio::test]
async fn dat_02_an_empty_or_unknown_change_is_refused() {
    let server = TestServer::start().await;
    let (known, unknown) = (server.job("steered").await, JobId::from_parts(1, 2).to_string());

    for (job, body, status, kind) in [
        (&known, "{}", 422, "bad-body"),
        (&known, r#"{"pause": "yes"}"#, 422, "bad-body"),
        (&known, r#"{"speed": 2}"#, 422, "bad-body"),
        (&unknown, r#"{"pause": true, "scale": {"a": "5"}}"#, 404, "not-found"),
    ] {
        let path = format!("/api/v1/jobs/{job}/steer");
        let response = server.send("POST", &path, Some(OWN_TOKEN), body).await;
        assert_eq!((response.status, response.kind().as_ref()), (status, kind), "{body}");
    }
}

#[tokio::test]
async fn lim_02_rate_limited_requests_get_retry_after_and_a_stop_always_passes() {
    let rate = Some(Rate { burst: 3, per_second: 1 });
    let server = TestServer::with(own_tokens(), Limits { rate, ..Limits::DEFAULT }).await;
    let job = JobId::from_parts(1, 2);

    let mut statuses = Vec::new();
    for _ in 0..5 {
        statuses.push(server.get("/api/v1/jobs").await.status);
    }
    let last = server.get("/api/v1/jobs").await;

    assert_eq!(statuses[..3], [200, 200, 200]);
    assert!(statuses[3..].contains(&429), "{statuses:?}");
    if last.status == 429 {
        assert_eq!(last.kind(), "too-fast");
        assert!(last.head.contains("retry-after: 1"), "{}", last.head);
    }
    for _ in 0..6 {
        assert_eq!(server.get("/api/v1/health").await.status, 200);
        let path = format!("/api/v1/jobs/{job}/cancel");
        assert_eq!(server.send("POST", &path, Some(OWN_TOKEN), "").await.kind(), "not-found");
    }
    assert_eq!(server.get("/api/v1/datacenters").await.status, 200, "operations do not share");
}

#[tokio::test]
async fn sec_03_guessing_tokens_is_slow() {
    let secret = "right-secret".to_owned();
    let tokens =
        Tokens(vec![Token { client: ClientId::from("ann"), access: Access::View, secret }]);
    let rate = Some(Rate { burst: 2, per_second: 1 });
    let server = TestServer::with(tokens, Limits { rate, ..Limits::DEFAULT }).await;

    let mut statuses = Vec::new();
    for _ in 0..4 {
        statuses.push(server.send("GET", "/api/v1/jobs", Some("wrong-secret"), "").await.status);
    }

    assert_eq!(statuses[..2], [401, 401]);
    assert!(statuses[2..].contains(&429), "{statuses:?}");
    let right = server.send("GET", "/api/v1/jobs", Some("right-secret"), "").await;
    assert_eq!(right.status, 200, "failed attempts do not block valid tokens");
}

#[tokio::test]
async fn api_05_invalid_requests_get_specific_errors() {
    let limits = Limits { rate: None, body_bytes: 1_000, ..Limits::DEFAULT };
    let server = TestServer::with(own_tokens(), limits).await;

    let response = server.get("/nowhere").await;
    assert_eq!((response.status, response.kind().as_str()), (404, "no-such-path"));
    for path in ["/api/v1/jobs/abc", "/api/v1/jobs/%ff/results", "/api/v1/jobs/%ff/events"] {
        let response = server.get(path).await;
        assert_eq!((response.status, response.kind().as_str()), (400, "bad-job-id"), "{path}");
    }
    let response = server.send("DELETE", "/api/v1/jobs", Some(OWN_TOKEN), "").await;
    assert_eq!((response.status, response.kind().as_str()), (405, "wrong-method"));
    assert!(response.head.contains("allow: post, get"), "{}", response.head);
    let response = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), "{\n  \"key\": }").await;
    assert_eq!((response.status, response.kind().as_str()), (400, "bad-json"));
    assert!(response.body.contains("line 2 column 10"), "{}", response.body);
    let response = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), "{ \"kay\": 1 }").await;
    assert_eq!((response.status, response.kind().as_str()), (422, "bad-body"));
    assert!(
        response.body.contains("kay") && response.body.contains("line 1 column"),
        "{}",
        response.body
    );
    let response = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), "").await;
    assert_eq!((response.status, response.kind().as_str()), (422, "bad-body"));
    let plain = "POST /api/v1/jobs HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\nconnection: close\r\n\
                 content-type: text/plain\r\ncontent-length: 2\r\n\r\n{}";
    let response = server.raw(plain.as_bytes()).await;
    assert_eq!((response.status, response.kind().as_str()), (415, "bad-content-type"));
    let response = server.send("POST", "/api/v1/jobs", Some(OWN_TOKEN), &"x".repeat(1_001)).await;
    assert_eq!((response.status, response.kind().as_str()), (413, "too-large"));
    let chunk = format!("3e9\r\n{}\r\n0\r\n\r\n", "x".repeat(0x3e9));
    let chunked = format!(
        "POST /api/v1/jobs HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\nconnection: close\r\n\
         content-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n{chunk}"
    );
    let response = server.raw(chunked.as_bytes()).await;
    assert_eq!(
        (response.status, response.kind().as_str()),
        (413, "too-large"),
        "nothing was announced"
    );
}

#[tokio::test]
async fn a_body_that_will_be_refused_is_not_waited_for() {
    let limits = Limits { rate: None, body_time: Duration::from_secs(600), ..Limits::DEFAULT };
    let server = TestServer::with(own_tokens(), limits).await;
    let known = server.job("known").await;
    let unknown = JobId::from_parts(1, 2);
    let json = "application/json";

    for (path, kind, bytes, status, problem) in [
        (format!("/api/v1/jobs/{unknown}/cancel"), json, 9_000, 404, "not-found"),
        (format!("/api/v1/jobs/{unknown}/steer"), json, 9_000, 404, "not-found"),
        (format!("/api/v1/jobs/{known}/cancel"), "text/plain", 9_000, 415, "bad-content-type"),
        (format!("/api/v1/jobs/{known}/cancel"), json, (64 << 10) + 1, 413, "too-large"),
        ("/api/v1/cluster/remove".to_owned(), json, (64 << 10) + 1, 413, "too-large"),
        ("/api/v1/jobs".to_owned(), json, (96 << 20) + 1, 413, "too-large"),
    ] {
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\ncontent-type: {kind}\r\ncontent-length: {bytes}\r\n\
             \r\n"
        );

        let response = server.raw(head.as_bytes()).await;

        assert_eq!((response.status, response.kind().as_str()), (status, problem), "{path}");
    }
}

#[tokio::test]
async fn submissions_that_are_being_received_share_their_memory() {
    let (body_bytes, all_body_bytes) = (80_000, 70_001);
    let limits = Limits { rate: None, body_bytes, all_body_bytes, ..Limits::DEFAULT };
    let server = TestServer::with(own_tokens(), limits).await;
    let known = server.job("known").await;
    let free = async |bytes: usize| {
        let is_free = async {
            while server.api.budget.free() != bytes {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), is_free).await.expect("memory is counted");
    };
    free(all_body_bytes).await;
    let large = format!(
        "POST /api/v1/jobs HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\ncontent-type: application/json\r\n\
         content-length: 80000\r\n\r\n{}",
        " ".repeat(70_000)
    );
    let mut half_sent = TcpStream::connect(server.address).await.unwrap();
    half_sent.write_all(large.as_bytes()).await.unwrap();
    free(all_body_bytes - 70_000).await;

    let refused = server.raw(large.as_bytes()).await;
    let cancelled = format!("/api/v1/jobs/{known}/cancel");
    let cancelled = server.send("POST", &cancelled, Some(OWN_TOKEN), "{\"now\":true}").await;

    assert_eq!((refused.status, refused.kind().as_str()), (503, "overloaded"));
    assert!(refused.head.contains("retry-after: "), "{}", refused.head);
    assert_eq!(cancelled.status, 200, "a stop needs none of that memory: {cancelled:?}");
    server.job("small").await;
    drop(half_sent);
    free(all_body_bytes).await;
}

#[tokio::test]
async fn lim_03_a_slow_client_is_cut_and_events_are_not() {
    let limits = Limits {
        rate: None,
        head_time: Duration::from_millis(150),
        idle_time: Duration::from_millis(150),
        body_time: Duration::from_millis(150),
        response_time: Duration::from_millis(150),
        ..Limits::DEFAULT
    };
    let server = TestServer::with(own_tokens(), limits).await;

    // Each of these ends only because the server closes the connection.
    let nothing = server.raw(b"").await;
    let half_head = server.raw(b"GET /api/v1/health HTTP/1.1\r\nhost: localhost\r\n").await;
    let kept = server.raw(b"GET /api/v1/health HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
    let half_body = "POST /api/v1/jobs HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\ncontent-type: application/json\r\n\
                     content-length: 20\r\n\r\n{";
    let half_body = server.raw(half_body.as_bytes()).await;

    assert_ne!(nothing.status, 200);
    assert_ne!(half_head.status, 200);
    assert_eq!(kept.status, 200, "it is answered, and then its connection idles");
    assert_eq!((half_body.status, half_body.kind().as_str()), (408, "too-slow"));

    let job = server.slow_job().await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let request = format!(
        "GET /api/v1/jobs/{job}/events HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let started = server.api.gate.observer().clock();
    let begin = started.now();
    let mut bytes = [0; 4_096];
    let mut views = 0;
    while started.now().since(begin) < Duration::from_millis(600) {
        let read = stream.read(&mut bytes).await.unwrap();
        assert!(read > 0, "the stream was cut after {:?}", started.now().since(begin));
        views += String::from_utf8_lossy(&bytes[..read]).matches("event: view").count();
    }
    assert!(views > 0, "no view was sent");
    let cancel = format!("/api/v1/jobs/{job}/cancel");
    let stopped = server.send("POST", &cancel, Some(OWN_TOKEN), "{\"now\":true}").await;
    assert_eq!(stopped.status, 200, "{stopped:?}");
}

#[tokio::test]
async fn met_03_a_process_without_a_gate_serves_metrics_to_authorized_clients() {
    let secret = "view-secret".to_owned();
    let tokens =
        Tokens(vec![Token { client: ClientId::from("eve"), access: Access::View, secret }]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let observer = Observer::start();
    observer.count(hyperscale_node::Count::WorkerJoined);
    let serving = serve_metrics(listener, observer, tokens, Limits::DEFAULT);
    let serving = tokio::spawn(serving);

    let shown = send(address, "GET", "/metrics", Some("view-secret"), "").await;
    let refused = send(address, "GET", "/metrics", None, "").await;
    let elsewhere = send(address, "GET", "/api/v1/jobs", Some("view-secret"), "").await;

    assert!(shown.body.contains("hyperscale_manager_workers_joined_total 1"), "{shown:?}");
    assert_eq!((refused.status, refused.kind().as_str()), (401, "no-token"));
    assert!(refused.head.contains("www-authenticate: bearer"), "{}", refused.head);
    assert_eq!(elsewhere.status, 404);
    serving.abort();
}

#[tokio::test]
async fn lim_03_a_client_that_does_not_read_is_disconnected() {
    let stall_time = Duration::from_millis(150);
    let limits = Limits { rate: None, stall_time, ..Limits::DEFAULT };
    let server = TestServer::with(own_tokens(), limits).await;
    let mut greedy = TcpStream::connect(server.address).await.unwrap();
    let ask = b"GET /api/v1/openapi.json HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\n\r\n".repeat(400);
    greedy.write_all(&ask).await.unwrap();
    // Until this connection is accepted, only the one that requests metrics is open.
    greedy.peek(&mut [0]).await.unwrap();

    // 20 MB exceed all socket buffers, so the server cannot finish while the client does not read.
    loop {
        let metrics = server.get("/metrics").await.body;
        if metrics.contains("hyperscale_web_open_connections 1\n") {
            break;
        }
    }

    let mut all = Vec::new();
    let ended = greedy.read_to_end(&mut all).await;
    assert!(ended.is_err() || all.len() < 10 << 20, "all was sent: {} bytes", all.len());
}

#[tokio::test]
async fn pro_07_idle_connections_do_not_lock_clients_out() {
    let limits = Limits { rate: None, connections: 20, ..Limits::DEFAULT };
    let server = TestServer::with(own_tokens(), limits).await;
    let known = server.job("known").await;
    let mut idle = Vec::new();
    for _ in 0..100 {
        idle.push(TcpStream::connect(server.address).await.unwrap());
    }

    let health = server.get("/api/v1/health").await;
    let cancelled =
        server.send("POST", &format!("/api/v1/jobs/{known}/cancel"), Some(OWN_TOKEN), "").await;

    assert_eq!((health.status, cancelled.status), (200, 200));
    let metrics = server.get("/metrics").await.body;
    assert!(!metrics.contains("connections_displaced_total 0\n"), "{metrics}");
}

#[tokio::test]
async fn pro_07_streams_leave_room_for_what_steers_the_system() {
    let limits = Limits { rate: None, connections: 2, ..Limits::DEFAULT };
    let server = TestServer::with(own_tokens(), limits).await;
    let job = server.slow_job().await;
    let events = format!("/api/v1/jobs/{job}/events");
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let request = format!(
        "GET {events} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer own-secret\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    assert!(stream.read(&mut [0; 1]).await.unwrap() > 0, "the stream has begun");

    let second = server.get(&events).await;
    let health = server.get("/api/v1/health").await;

    assert_eq!((second.status, second.kind().as_str()), (503, "too-many-connections"));
    assert_eq!(health.status, 200);
    let cancel = format!("/api/v1/jobs/{job}/cancel");
    let cancelled = server.send("POST", &cancel, Some(OWN_TOKEN), "{\"now\":true}").await;
    assert_eq!(cancelled.status, 200, "{cancelled:?}");
}
