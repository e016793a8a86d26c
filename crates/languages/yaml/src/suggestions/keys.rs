//! Advice for keys that users bring from other tools, or write in the wrong section.
//!
//! Both the section and the spelling must match. [`crate::foreign_keys`] is the fallback for names
//! whose advice is the same everywhere.

use crate::yaml::Node;

/// Names of unknown keys, with the advice for them. The first entry that has a name applies.
type AdviceTable = &'static [(&'static [&'static str], &'static str)];

/// Returns what to write instead of the unknown key `name` in a section of the table of keys.
pub(crate) fn instead_of_key(section: &str, name: &str) -> Option<&'static str> {
    let table = match section {
        "test" => IN_TEST,
        "lifecycle" => IN_LIFECYCLE,
        "data" => IN_DATA,
        "defaults" => IN_DEFAULTS,
        "http" => IN_HTTP,
        "net" => IN_NET,
        "bandwidth" => IN_BANDWIDTH,
        "tls" => IN_TLS,
        "auth" => IN_AUTH,
        "basic" => IN_BASIC,
        "workflow" => IN_WORKFLOW,
        "load" => IN_LOAD,
        "step" => IN_STEP,
        "group" => IN_GROUP,
        "capture" => IN_CAPTURE,
        _ => return None,
    };

    let (_, advice) = table.iter().find(|(names, _)| names.contains(&name))?;
    Some(advice)
}

/// What to write instead of a step that is not a mapping, such as `- barrier`.
pub(crate) fn instead_of_bare_step(step: &Node) -> &'static str {
    if step.as_text().is_some_and(|word| BARRIERS.contains(&word)) {
        RENDEZVOUS
    } else {
        "write a step as `- get: /products` or `- pause: 1s`"
    }
}

// Names and advice that several sections share.

const PACING: &[&str] = &["pace", "pacing", "constant_pacing", "constant_throughput"];
const NO_PACING: &str =
    "there is no pacing: an arrival rate, such as `rate: 10/s`, starts iterations evenly";

const BANDWIDTH: &[&str] = &["bandwidth", "bandwidth_limit", "max_bandwidth", "limit_rate", "cps"];
const WRITE_BANDWIDTH: &str =
    "write `defaults: { net: { bandwidth: 1.5Mbps } }`, or `bandwidth: 1.5Mbps` in a workflow";

const NO_PROXY: &[&str] = &["no_proxy", "NO_PROXY", "noProxyFor", "nonProxyHosts", "proxy_bypass"];
const WRITE_NO_PROXY: &str = "write `defaults: { net: { no_proxy: [ example.com ] } }`";

const REDIRECTS: &[&str] = &["follow_redirects", "followRedirects", "allow_redirects"];

const BARRIERS: &[&str] = &[
    "rendezvous",
    "rendezVous",
    "barrier",
    "sync",
    "synchronize",
    "sync_timer",
    "synchronizing_timer",
    "wait_for_all",
];
const RENDEZVOUS: &str = "write the step `- pause: { until: 10s }`, with a load such as \
    `{ vus: 100, iterations: 1 }`: all VUs then continue 10s after the workflow starts, and late \
    VUs are reported";

const PER_VU: &str =
    "to run steps once per VU, write `each_vu: { setup: [ … ], teardown: [ … ] }` in the workflow";

// The advice for each section.

const IN_TEST: AdviceTable = &[
    (&["scenarios", "scenario"], "write `workflows`"),
    (&["base_url", "baseUrl", "baseURL", "host", "url"], "write `target`"),
    (&["variables"], "write `vars`"),
    (&["before", "before_all", "beforeAll", "init", "test_start"], "write `setup`"),
    (&["after", "after_all", "afterAll", "cleanup", "test_stop"], "write `teardown`"),
    (&["each_vu", "on_start", "on_stop"], PER_VU),
    (
        &["setupTimeout", "setup_timeout", "teardownTimeout", "teardown_timeout"],
        "write `{ max_duration: 20m, steps: [ … ] }` as the value of `setup` or `teardown`",
    ),
    (
        &["stages", "vus", "duration"],
        "write it in the `load` of a workflow; on the command line, use --vus, --duration, or --stage",
    ),
    (&["load", "steps"], "write it in a workflow: `workflows: { main: { load: …, steps: … } }`"),
    (&["import", "imports", "includes", "extends"], "write `include`"),
    (BANDWIDTH, WRITE_BANDWIDTH),
];

const IN_LIFECYCLE: AdviceTable = &[
    (&["timeout", "duration"], "write `max_duration`"),
    (&["flow", "requests"], "write `steps`"),
    (&["get", "post", "put", "patch", "delete", "use"], "start each step with `-`"),
    (
        &["load", "after"],
        "remove it: `setup` runs once before all workflows, and `teardown` once after them",
    ),
    (
        &["publish", "return"],
        "remove it: all workflows can read the variables of `setup`, as in `${token}`",
    ),
];

const IN_DATA: AdviceTable = &[(&["file", "path"], "write `csv`, `json` or `jsonl`")];

const IN_DEFAULTS: AdviceTable = &[
    (&["on_error"], "write it in a workflow, or in a step"),
    (BANDWIDTH, WRITE_BANDWIDTH),
    (NO_PROXY, WRITE_NO_PROXY),
    (&["tls_skip_verify", "insecure", "verify"], "write `tls: { insecure: true }`"),
];

const IN_HTTP: AdviceTable = &[
    (BANDWIDTH, WRITE_BANDWIDTH),
    (NO_PROXY, WRITE_NO_PROXY),
    (REDIRECTS, "write `redirects: 0` to follow none"),
    (
        &["keepalive", "keep_alive", "keepAlive"],
        "write `max_requests: 1` to close each connection after one request",
    ),
    (&["http2", "h2"], "write `version: \"2\"`"),
    (&["user_agent", "userAgent"], "write `headers: { user-agent: … }` in `defaults`"),
    (&["timeout"], "write it in `defaults`"),
    (&["insecureSkipTLSVerify", "verify", "insecure"], "write `tls: { insecure: true }`"),
];

const IN_NET: AdviceTable = &[
    (&["throttle", "speed", "limit_rate", "cps", "download", "upload"], WRITE_BANDWIDTH),
    (&["NO_PROXY", "noProxyFor", "nonProxyHosts", "proxy_bypass"], "write `no_proxy`"),
];

const IN_BANDWIDTH: AdviceTable = &[
    (&["down", "downlink", "downloadThroughput", "in", "rx"], "write `download`"),
    (&["up", "uplink", "uploadThroughput", "out", "tx"], "write `upload`"),
];

const IN_TLS: AdviceTable =
    &[(&["verify", "skip_verify"], "write `insecure: true` to skip the verification")];

const IN_AUTH: AdviceTable = &[
    (&["sigv4", "aws_sigv4", "awsv4"], "write `aws`"),
    (&["user", "username", "password"], "write `basic: { user: …, password: … }`"),
    (&["token"], "write `bearer`"),
];

const IN_BASIC: AdviceTable = &[(&["username", "login"], "write `user`")];

const IN_WORKFLOW: AdviceTable = &[
    (&["on_start", "on_stop", "vu_setup", "vu_teardown", "per_vu"], PER_VU),
    (
        &["setup", "before", "init"],
        "write `each_vu: { setup: [ … ] }` to run steps once per VU, or `setup` at the top level to run them once per test",
    ),
    (
        &["teardown", "cleanup"],
        "write `each_vu: { teardown: [ … ] }` to run steps once per VU, or `teardown` at the top level to run them once per test",
    ),
    (BARRIERS, RENDEZVOUS),
    (&["thresholds"], "write it at the top level, next to `workflows`"),
    (&["depends_on", "dependsOn", "needs"], "write `after`"),
    (&["flow", "tasks", "requests", "scenario"], "write `steps`"),
    (PACING, NO_PACING),
    (&["wait_time", "waitTime"], "write `pause: 1s..5s` as a step"),
    (
        &["net", "network", "limit_rate", "cps"],
        "write network settings in `defaults.net`; a workflow can only have its own `bandwidth: 1.5Mbps`",
    ),
];

const IN_LOAD: AdviceTable = &[
    (&["users", "concurrency", "threads", "connections"], "write `vus`"),
    (&["preAllocatedVUs", "maxVUs"], "write `max_vus`"),
    (&["rps", "qps"], "write the rate with its unit, such as `rate: 50/s`"),
    (&["timeUnit", "time_unit"], "write the unit in the rate, such as `rate: 50/s`"),
    (&["run_time", "time"], "write `duration`"),
    (&["spawn_rate", "ramp_up", "rampUp"], "write `stages: [ { to: 50, over: 30s } ]`"),
    (&["rampUsers", "ramp_users"], "write `stages: [ { to: 50, over: 30s } ]`"),
    (&["atOnceUsers", "constantConcurrentUsers"], "write `vus: 50`"),
    (&["constantUsersPerSec", "usersPerSec"], "write `rate: 10/s`"),
    (&["rampUsersPerSec"], "write `stages: [ { to: 10/s, over: 30s } ]`"),
    (BANDWIDTH, WRITE_BANDWIDTH),
];

const IN_STEP: AdviceTable = &[
    (&["once", "once_only"], PER_VU),
    (&["batch"], "write `parallel: [ { get: /a }, { get: /b } ]`"),
    (
        &["abort", "message", "reason"],
        "to abort the test with a message, write `{ fail: No data left, on_error: abort }`",
    ),
    (BARRIERS, RENDEZVOUS),
    (
        &["template_file", "file_template", "body_template", "body_file", "json_file", "xml"],
        "write `template: PATH` for a file with placeholders, or `file: PATH` to send it unchanged",
    ),
    (&["unset", "remove"], "remove a field with `set: { doc: doc.without(\"id\") }`"),
    (&["sleep", "think", "think_time", "thinkTime", "wait", "delay"], "write `pause`"),
    (
        &["body", "data", "payload"],
        "write the body with one of: `json`, `form`, `multipart`, `text`, `file`",
    ),
    (
        &["verify", "insecure", "tls"],
        "write `defaults: { tls: { insecure: true } }` to skip the verification of certificates",
    ),
    (&["content"], "write `text`"),
    (&["url", "request"], "write the method as the key, such as `get: /products`"),
    (&["method"], "write the method as the key, such as `delete: /cart`"),
    (
        &["assertions", "expect", "checks", "validate"],
        "write `check`, such as `check: status == 200`",
    ),
    (&["extract", "extractors"], "write `capture`"),
    (
        &["write", "write_file", "append", "export", "save_to"],
        "write a step such as `save: { file: ids.csv, values: [ id ] }`",
    ),
    (&["params", "qs"], "write `query`"),
    (&["print", "console"], "write `log`"),
    (&["loop", "for"], "write `repeat: { times: 3, steps: [ … ] }`"),
    (&["foreach", "forEach", "each"], "write `for_each: { in: ids, as: id, steps: [ … ] }`"),
    (&["socket.io", "socket_io", "emit"], "write `socketio`"),
    (&["ws"], "write `websocket`"),
    (
        &["sse", "eventsource", "event_source"],
        "add `events` to a request, as in `{ get: /stream, events: { count: 10 } }`",
    ),
    (
        &["feed", "feeder"],
        "write `data` at the top level, and `${name.column}` where a value belongs",
    ),
    (PACING, NO_PACING),
    (REDIRECTS, "write `redirects: 0` to follow none"),
    (BANDWIDTH, WRITE_BANDWIDTH),
    (&["weight"], "write `choose: [ { weight: 3, steps: [ … ] } ]`"),
];

const IN_GROUP: AdviceTable = &[(&["on_error", "retry"], "write it beside `group`, not within it")];

const IN_CAPTURE: AdviceTable = &[
    (&["jsonpath", "jsonPath", "json_path"], "write `json`"),
    (&["regexp", "re", "pattern"], "write `regex`"),
];
