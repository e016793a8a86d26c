//! Traces of jobs as a collector gets them from real nodes.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_model::JobId;
use hyperscale_testkit::{Control, Process, WITHIN, World};
use rustix::process::Signal;
use serde_json::Value;

/// Short leases, so that a dead worker is detected quickly.
const TIMES: [&str; 8] = [
    "--execution-lease",
    "5s",
    "--leader-lease",
    "1s",
    "--election",
    "800ms",
    "--renewal",
    "200ms",
];

/// The log message for each span that is still open at shutdown.
const ACTIVE: &str = "active when the role ended";

/// A collector that accepts all spans.
struct Collector {
    url: String,
    server: MockServer,
}

/// A span with the node that sent it.
#[derive(Debug, Clone)]
struct Span {
    role: String,
    node: String,
    span: Value,
}

impl Span {
    fn text(&self, key: &str) -> &str {
        self.span[key].as_str().unwrap_or_default()
    }

    fn name(&self) -> &str {
        self.text("name")
    }

    fn id(&self) -> &str {
        self.text("spanId")
    }

    fn attribute(&self, key: &str) -> Option<String> {
        attribute(&self.span["attributes"], key)
    }

    fn is_error(&self) -> bool {
        self.span["status"]["code"] == 2
    }

    fn nanos(&self, key: &str) -> u64 {
        self.text(key).parse().unwrap()
    }

    fn events(&self) -> Vec<&str> {
        let events = self.span["events"].as_array().unwrap();
        events.iter().map(|event| event["name"].as_str().unwrap()).collect()
    }
}

fn attribute(attributes: &Value, key: &str) -> Option<String> {
    let found = attributes.as_array()?.iter().find(|attribute| attribute["key"] == key)?;
    let value = &found["value"];
    let text = value["stringValue"].as_str().or_else(|| value["intValue"].as_str());
    Some(text.unwrap_or_else(|| panic!("{key} is {value}")).to_owned())
}

impl Collector {
    fn start() -> Self {
        let server = MockServer::http(|_| Response::ok().body("{}").then_close());
        Self { url: server.url(), server }
    }

    fn received(&self) -> Vec<Span> {
        let requests = self.server.requests();
        requests
            .iter()
            .flat_map(|request| spans(&serde_json::from_slice(&request.body).unwrap()))
            .collect()
    }
}

fn spans(request: &Value) -> Vec<Span> {
    let mut all = Vec::new();
    for group in request["resourceSpans"].as_array().unwrap() {
        let resource = &group["resource"]["attributes"];
        let of = |key| attribute(resource, key).unwrap();
        for scope in group["scopeSpans"].as_array().unwrap() {
            for span in scope["spans"].as_array().unwrap() {
                let (role, node) = (of("hyperscale.role"), of("hyperscale.node"));
                assert_eq!(of("service.name"), format!("hyperscale-{role}"));
                all.push(Span { role, node, span: span.clone() });
            }
        }
    }
    all
}

#[test]
fn obs_01_a_job_and_its_lost_attempt_are_one_trace_over_gate_manager_and_workers() {
    let world = World::new().on_all_cores();
    let (target, collector) = (world.target(), Collector::start());
    let certificates = world.certificates("local");
    let certificates = certificates.to_str().unwrap();
    let node = |role: &str, more: &[&str]| {
        let mut command = world.command();
        command.args([role, "--certs", certificates, "--log", "info"]).args(TIMES).args(more);
        Process::start(command.env("HYPERSCALE_OTLP_ENDPOINT", &collector.url))
    };
    let manager = node("manager", &["--listen", "127.0.0.1:0", "--data-dir", "manager"]);
    let nodes = manager.announced("listening for nodes on ");
    // Tests poll faster than the default rate limit allows.
    let rate_limits = ["--api-rate", "10000", "--api-burst", "10000"];
    let gate = ["--join", &nodes, "--api", "127.0.0.1:0", "--data-dir", "gate"];
    let process = node("gate", &[&gate[..], &rate_limits].concat());
    let api = process.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    let control = Control { process, nodes: nodes.clone(), api };
    let worker = || node("worker", &["--join", &nodes, "--cores", "1"]);
    let (mut killed, other) = (worker(), worker());
    control.until_free(2);
    let test = format!(
        "name: traced\ntarget: {}\nworkflows:\n  main:\n    load: {{ rate: 40/s, duration: 12s, \
         max_vus: 40 }}\n    steps: [ {{ get: / }} ]\n",
        target.url("")
    );
    let test = world.write("traced.yaml", test);

    let gate = control.gate().to_str().unwrap();
    let test = test.to_str().unwrap();
    let submitted = world.run(["--log", "info", "submit", test, "--gate", gate]);
    submitted.expect(0);
    let job: JobId = submitted.stdout.trim().parse().unwrap();
    let trace = format!("{:032x}", job.as_u128());
    target.until_counted(80);
    killed.kill();
    control.until_ended(&job.to_string());
    // Nodes flush their remaining spans at shutdown.
    let left: Vec<_> = [other, control.process, manager]
        .into_iter()
        .map(|process| {
            process.signal(Signal::TERM);
            process.end(WITHIN)
        })
        .collect();
    for ended in &left {
        ended.expect(0);
        assert!(!ended.stderr.contains(ACTIVE), "nothing was active any more: {ended}");
    }

    let spans = collector.received();
    for span in &spans {
        println!("{} {} {:#}", span.role, span.node, span.span);
        assert_eq!(span.text("traceId"), trace, "one job is one trace");
        assert_eq!(span.attribute("hyperscale.job"), Some(job.to_string()));
        let took = span.nanos("endTimeUnixNano") - span.nanos("startTimeUnixNano");
        assert!(took < 120_000_000_000, "{span:?}");
    }
    let ids: BTreeSet<&str> = spans.iter().map(Span::id).collect();
    assert_eq!(ids.len(), spans.len(), "a span ends once: {spans:#?}");
    let of = |name: &str| spans.iter().filter(|span| span.name() == name).collect::<Vec<_>>();
    let (jobs, parts, attempts) = (of("job"), of("part"), of("attempt"));
    assert_eq!((jobs.len(), parts.len(), attempts.len()), (1, 1, 3), "{spans:#?}");
    let (job_span, part) = (jobs[0], parts[0]);
    assert_eq!((&*job_span.role, &*part.role), ("gate", "manager"));
    assert!(job_span.span.get("parentSpanId").is_none());
    assert_eq!(part.text("parentSpanId"), job_span.id());
    for attempt in &attempts {
        assert_eq!(attempt.text("parentSpanId"), part.id());
    }
    assert_eq!(job_span.attribute("hyperscale.test").as_deref(), Some("traced"));
    assert!(!job_span.is_error() && !part.is_error(), "the load went on: {spans:#?}");
    assert!(part.events().contains(&"attempt opened"), "{part:?}");

    let (lost, ended): (Vec<&Span>, Vec<&Span>) =
        attempts.into_iter().partition(|attempt| attempt.is_error());
    let [lost] = lost[..] else { panic!("one attempt is lost: {lost:#?}") };
    assert_eq!(lost.role, "manager");
    assert_eq!(lost.attribute("error.type").as_deref(), Some("worker_lost"));
    assert_eq!(lost.attribute("hyperscale.attempt").as_deref(), Some("1"));
    assert_eq!(lost.events(), ["metrics end"]);
    let shard_of = |span: &Span| span.attribute("hyperscale.shard").unwrap();
    let attempt_numbers: BTreeMap<String, String> = (ended.iter())
        .map(|span| (shard_of(span), span.attribute("hyperscale.attempt").unwrap()))
        .collect();
    assert!(ended.iter().all(|span| span.role == "worker"), "{ended:#?}");
    assert_eq!(attempt_numbers.len(), 2, "each shard came to its end: {attempt_numbers:?}");
    assert_eq!(attempt_numbers[&shard_of(lost)], "2", "the lost one with its next attempt");

    // The logs have the same events, with the same IDs.
    let log = killed.stderr.text();
    let about = |log: &str, words: &str| {
        log.lines().filter(|line| line.contains(words) && line.contains(&trace)).count()
    };
    assert_eq!(about(&submitted.stderr, "job submitted"), 1, "{submitted}");
    assert_eq!((about(&log, "attempt received"), about(&log, "attempt started")), (1, 1), "{log}");
    assert_eq!(about(&log, "attempt ended"), 0, "its log's end shows what was active: {log}");
    let [worker, gate, manager] = &left[..] else { panic!("three have left") };
    assert_eq!(about(&worker.stderr, "attempt ended"), 2, "{worker}");
    for words in ["job accepted", "job ended"] {
        assert_eq!(about(&gate.stderr, words), 1, "{words}: {gate}");
    }
    for words in ["part accepted", "attempt lost", "part ended"] {
        assert_eq!(about(&manager.stderr, words), 1, "{words}: {manager}");
    }
}

#[test]
fn obs_01_a_log_that_ends_says_what_was_active() {
    let world = World::new();
    let target = world.target();
    let control = world.control();
    let _worker = world.worker(&control);
    control.until_free(1);
    let test = format!(
        "target: {}\nworkflows:\n  main:\n    load: {{ rate: 20/s, duration: 1m, max_vus: 20 }}\n    \
         steps: [ {{ get: / }} ]\n",
        target.url("")
    );
    let job = world.submit(&control, &world.write("long.yaml", test));
    target.until_counted(20);

    control.process.signal(Signal::TERM);
    let ended = control.process.end(WITHIN);

    ended.expect(0);
    let active = |line: &&str| line.contains(ACTIVE) && line.contains(&job);
    assert_eq!(ended.stderr.lines().filter(active).count(), 2, "the gate and the manager: {ended}");
}
