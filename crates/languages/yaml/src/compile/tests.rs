use std::time::Duration;

use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{Load, Stage, *};
use hyperscale_protocol_http::{Body, Connections, Cookies, HttpCall, HttpSettings};
use proptest::prelude::*;

use super::*;

fn with_sets(text: &[u8], sets: &[(&str, &str)]) -> Result<Compiled, Diagnostics> {
    let sets: Vec<(String, String)> =
        sets.iter().map(|(path, value)| ((*path).to_owned(), (*value).to_owned())).collect();
    compile(
        text,
        &CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "dir/shop.yaml",
            sets: &sets,
            environment: &|name| match name {
                "API_TOKEN" => Some("s3cret-token".to_owned()),
                _ => None,
            },
            read_file: &|path, _| match path {
                "users.csv" => Ok(b"name,age\nAnn,30\n\"Bo, b\",41\n".to_vec()),
                "products.json" => Ok(br#"{ "items": [ { "id": 1 }, { "id": 2 } ] }"#.to_vec()),
                "rows.jsonl" => Ok(b"1\n\n[2]\n".to_vec()),
                "ca.pem" => Ok(include_bytes!("../../tests/data/files/ca.pem").to_vec()),
                "client.key" => {
                    Ok(b"-----BEGIN PRIVATE KEY-----\nMIIB\n-----END PRIVATE KEY-----\n".to_vec())
                }
                "body.bin" => Ok(vec![0, 159, 146, 150]),
                _ => Err("there is no such file".into()),
            },
            read_script: &|_| {
                Ok(ScriptCode { functions: vec!["default".to_owned()], ..ScriptCode::default() })
            },
        },
    )
}

#[track_caller]
fn good(text: &str) -> Compiled {
    with_sets(text.as_bytes(), &[]).unwrap_or_else(|errors| panic!("{errors}"))
}

#[track_caller]
fn plan(text: &str) -> Plan {
    good(text).plan
}

#[track_caller]
fn bad(text: &str) -> String {
    with_sets(text.as_bytes(), &[]).expect_err("the file was taken").to_string()
}

/// A test with one workflow of these steps.
fn steps(steps: &str) -> String {
    format!(
        "target: http://h\nworkflows:\n  w:\n    load: {{ vus: 1, duration: 1s }}\n    steps:\n{}",
        steps.lines().map(|line| format!("      {line}\n")).collect::<String>()
    )
}

fn load(load: &str) -> String {
    format!("workflows:\n  w:\n    load: {load}\n    steps: [ {{ get: \"http://h/\" }} ]\n")
}

const EVERYTHING: &str = r#"
name: webshop
target: ${env.TARGET}                     # base for relative URLs
env: { TARGET: { default: "http://127.0.0.1:8080" } }   # only declared variables can be read
secrets: { API_TOKEN: { env: API_TOKEN } }              # masked in every output
defaults:
  timeout: 10s
  headers: { accept: application/json }
  http: { version: auto, connections: per-vu, redirects: 5, cookies: true }
  tls:  { ca: ca.pem, insecure: false }
data:
  users:    { csv: users.csv, pick: unique }
  products: { json: products.json, at: "$.items", pick: random }
workflows:
  login:
    load: once
    steps:
      - name: token
        post: /login
        json: { user: admin, key: "${secrets.API_TOKEN}" }
        check: [ status == 200, latency < 2s ]
        capture: { token: { json: "$.token" } }
    publish: [ token ]
  browse:
    after: [ login ]
    load:
      executor: ramping-arrival-rate
      start_rate: 10/s
      stages: [ { to: 1000/s, over: 2m }, { hold: 5m }, { to: 0/s, over: 30s } ]
      max_vus: 800
    steps:
      - { name: list, get: /products, headers: { authorization: "Bearer ${login.token}" } }
      - pause: 1s..3s
      - choose:
          - { weight: 80, steps: [ { name: view, get: "/products/${products.id}" } ] }
          - { weight: 20, steps: [ { use: buy } ] }
  cleanup:
    after: { any: [ browse ] }
    load: once
    steps: [ { post: /reset } ]
blocks:
  buy:
    - { name: cart, post: /cart, json: { id: "${products.id}", quantity: "${random_int(1, 3)}" } }
    - { name: pay, post: /pay, json: { user: "${users.name}" }, timeout: 30s }
thresholds:
  - latency.p95 < 300ms
  - failed < 1%
  - { expect: latency.p99 < 800ms, step: browse/pay, abort: true, after: 30s }
  - { expect: requests.rate > 900/s, datacenter: each, during: 3m..7m }
run: { datacenters: [ eu, us ], split: weighted, deadline: 20m, priority: normal, seed: 42 }
"#;

fn http_of(step: &Step) -> HttpCall {
    let Action::Request(request) = &step.action else { panic!("no request") };
    HttpCall::read(&request.call).unwrap().unwrap()
}

fn http(plan: &Plan) -> HttpSettings {
    HttpSettings::read(&plan.protocols).unwrap()
}

#[test]
fn the_whole_language_compiles() {
    let compiled = good(EVERYTHING);
    let plan = &compiled.plan;

    let steps: Vec<&str> = plan.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(
        steps,
        [
            "login/token",
            "browse/list",
            "browse/view",
            "browse/cart",
            "browse/pay",
            "cleanup/POST /reset"
        ]
    );
    assert_eq!(plan.run.seed, 42);
    assert_eq!(plan.run.deadline, Duration::from_secs(1_200));
    assert_eq!(plan.data[0].columns.as_deref(), Some(&["name".to_owned(), "age".to_owned()][..]));
    assert_eq!(plan.data[1].rows, 2);
    assert_eq!(compiled.blobs.len(), 2);
    assert_eq!(compiled.secrets.0["API_TOKEN"], "s3cret-token");
    assert!(!String::from_utf8(plan.to_bytes()).unwrap().contains("s3cret"));
    assert_eq!(plan.thresholds.len(), 4);
    let Load::RampingArrivalRate { stages, max_vus: 800, .. } = &plan.workflows[1].load else {
        panic!("{:?}", plan.workflows[1].load)
    };
    assert_eq!(stages[1], Stage { to: 1_000.0, over: Duration::from_secs(300) });
    assert!(plan.workflows[2].after.any_end);
    // Two rows are too few, and 1000/s with pauses of 2 s needs more than 800 VUs.
    let warnings: String = compiled.warnings.iter().map(ToString::to_string).collect();
    assert!(compiled.warnings.len() == 2 && warnings.contains("2001 VUs"), "{warnings}");
}

#[test]
fn a_host_may_be_known_only_while_the_test_runs() {
    let url = |url: &str| plan(&steps(&format!("- set: {{ h: '\"a\"' }}\n- get: '{url}'")));

    assert_eq!(url("https://${h}:8443/x").steps.len(), 1);
    assert_eq!(url("http://a.${h}/").steps.len(), 1);
    assert!(bad(&steps("- get: http:///x")).contains("has no host"));
}

#[test]
fn the_smallest_file_has_honest_defaults() {
    let plan = plan(
        "target: http://127.0.0.1:8080\nworkflows:\n  front:\n    load: { vus: 50, duration: 30s }\n    steps: [ { get: / } ]\n",
    );

    assert_eq!(plan.name, "shop");
    assert_eq!(plan.steps[0].name, "front/GET /");
    let Action::Request(step) = &plan.workflows[0].steps[0].action else { panic!("no request") };
    let request = http_of(&plan.workflows[0].steps[0]);
    assert_eq!(request.url, hyperscale_plan::expr::Template::literal("http://127.0.0.1:8080/"));
    assert_eq!(step.timeout, Duration::from_secs(10));
    assert_eq!(request.redirects, 5);
    assert_eq!(plan.workflows[0].graceful_stop, Duration::from_secs(30));
    assert_eq!(plan.run.deadline, DEADLINE_DEFAULT);
}

#[test]
fn keys_decide_the_executor() {
    let rows = [
        ("{ vus: 2, duration: 5s }", "ConstantVus"),
        ("{ stages: [ { to: 5, over: 1s } ] }", "RampingVus"),
        ("{ start_vus: 3, stages: [ { to: 5, over: 1s }, { hold: 2s } ] }", "RampingVus"),
        ("{ vus: 2, iterations: 5 }", "PerVuIterations"),
        ("{ vus: 2, total: 5, max_duration: 1m }", "SharedIterations"),
        ("{ rate: 5/s, duration: 1m }", "ConstantArrivalRate"),
        ("{ rate: 5/s, duration: 1m, distribution: poisson }", "ConstantArrivalRate"),
        ("{ stages: [ { to: 5/s, over: 1s } ] }", "RampingArrivalRate"),
        ("{ start_rate: 5/m, stages: [ { hold: 1s } ] }", "RampingArrivalRate"),
        ("{ vus: 1, max_vus: 9, duration: 1m }", "ExternallyControlled"),
        ("{ max_vus: 9, duration: 1m }", "ExternallyControlled"),
        ("once", "Once"),
        ("{ executor: once, max_duration: 3s }", "Once"),
        ("{ executor: ramping-vus, stages: [ { to: 5, over: 1s } ] }", "RampingVus"),
    ];
    for (text, wanted) in rows {
        let found = format!("{:?}", plan(&load(text)).workflows[0].load);
        assert!(found.starts_with(wanted), "{text} became {found}");
    }
}

#[test]
fn a_rate_gets_enough_vus_for_its_timeout() {
    let max_vus = |text: &str| plan(&load(text)).workflows[0].load.vus_max();

    assert_eq!(max_vus("{ rate: 50/s, duration: 1m }"), 500);
    assert_eq!(max_vus("{ rate: 1/m, duration: 1m }"), 10);
    assert_eq!(max_vus("{ rate: 100000/s, duration: 1m }"), 10_000);
}

#[test]
fn a_graceful_stop_can_exceed_the_limit_of_a_stop() {
    let text = |stop: &str| {
        format!(
            "workflows:\n  a:\n    load: {{ vus: 1, duration: 1s }}\n    graceful_stop: {stop}\n    \
             steps: [ {{ get: http://h/ }} ]\n"
        )
    };

    let long = good(&text("2m"));

    assert_eq!(long.plan.workflows[0].graceful_stop, Duration::from_secs(120));
    assert!(long.warnings.is_empty(), "{:?}", long.warnings);
}

#[test]
fn default_names_show_placeholders_as_braces() {
    let text = steps(
        "- get: \"/a/${vu.id}/b?x=${vu.id}\"\n- delete: http://other:81\n- http: { method: PURGE, url: /c }\n- get: \"${run.id}\"\n- get: \"/a/${vu.iteration}/b\"",
    );
    let plan = plan(&text);

    let names: Vec<&str> = plan.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(
        names,
        ["w/GET /a/{}/b?x={}", "w/DELETE other:81/", "w/PURGE /c", "w/GET {}", "w/GET /a/{}/b"]
    );
    assert_eq!(plan.workflows[0].steps.len(), 5);
}

#[test]
fn overrides_replace_values_of_the_file() {
    let text = steps("- { name: a, get: / }\n- get: /b");
    let compiled = with_sets(
        text.as_bytes(),
        &[
            ("workflows.w.load.vus", "7"),
            ("workflows.w.steps.1.timeout", "3s"),
            ("run.seed", "9"),
            ("workflows.w.load", "{ vus: 8, duration: 2s }"),
            ("description", "a: b is text"),
        ],
    );
    let Err(errors) = &compiled else { panic!("`a: b is text` is a mapping") };
    assert!(errors.to_string().contains("--set:1:13"), "{errors}");

    let plan = with_sets(text.as_bytes(), &[("workflows.w.load.vus", "7"), ("run.seed", "9")])
        .unwrap()
        .plan;
    assert_eq!((plan.workflows[0].load.vus_max(), plan.run.seed), (7, 9));
    for (path, value, wanted) in [
        ("workflows.w.laod.vus", "7", "did you mean `load`"),
        ("workflows.w.steps.5.get", "/", "not an index of a list with 2 items"),
        ("workflows..w", "1", "an empty name"),
        ("target.x", "1", "neither a mapping nor a list"),
        ("run.seed", "[", "not valid YAML"),
        ("run.seed", "", "found an empty string"),
    ] {
        let errors = with_sets(text.as_bytes(), &[(path, value)]).err().unwrap().to_string();
        assert!(errors.contains(wanted), "{path}={value}: {errors}");
    }
    let deep = vec!["a"; 10_000].join(".");
    assert!(with_sets(text.as_bytes(), &[(&deep, "1")]).is_err());
}

#[test]
fn a_condition_before_several_sets_is_evaluated_once() {
    let plan = plan(&steps("- { set: { a: 1, b: '\"x\"' }, when: vu.id == 1 }"));

    let step = &plan.workflows[0].steps[0];
    assert!(step.when.is_some());
    assert!(matches!(&step.action, Action::Group(sets) if sets.len() == 2));
    assert_eq!(plan.workflows[0].locals, ["a", "b"]);
}

#[test]
fn bodies_and_captures_compile() {
    let plan = plan(&steps(
        r#"- post: /a
  json: { fixed: [1, { a: null }], id: "${vu.id}", text: "n ${vu.id}", n: 1.5 }
  capture:
    one: { regex: "id=(\\d+)", index: random, default: 5 }
    two: { header: location }
    three: { cookie: sid }
    four: { body: true }
- { post: /b, form: { a: "${one}" }, query: { q: "x y" } }
- { post: /c, base64: "AAEC" }
- { post: /d, file: body.bin }
- { post: /e, text: "${two}", auth: { basic: { user: u, password: "${three}" } } }
- { get: /f, retry: { times: 2, on: [ timeout, 503 ] } }"#,
    ));

    let request = |at: usize| match &plan.workflows[0].steps[at].action {
        Action::Request(request) => request,
        other => panic!("{other:?}"),
    };
    let Body::Json(JsonTemplate::Object(entries)) = &http_of(&plan.workflows[0].steps[0]).body
    else {
        panic!("no object")
    };
    assert_eq!(entries[0].1, JsonTemplate::Constant("[1,{\"a\":null}]".to_owned()));
    assert!(matches!(entries[1].1, JsonTemplate::Placeholder(_)));
    assert!(matches!(entries[2].1, JsonTemplate::Text(_)));
    let kind_of = |at: usize| {
        let call = http_of(&plan.workflows[0].steps[at]);
        let kind = call.headers.iter().find(|(name, _)| name == "content-type");
        kind.and_then(|(_, value)| value.as_literal()).map(str::to_owned)
    };
    assert_eq!(kind_of(0).as_deref(), Some("application/json"));
    assert_eq!(kind_of(2), None);
    assert_eq!(request(0).captures.len(), 4);
    assert_eq!(http_of(&plan.workflows[0].steps[2]).body, Body::Bytes(vec![0, 1, 2].into()));
    assert_eq!(plan.blobs().len(), 1);
    assert_eq!(request(5).retry.as_ref().unwrap().on, ["timeout", "503"]);
}

#[test]
fn the_tables_defaults_are_the_compilers() {
    let text = "
target: http://h
defaults: { http: { connections: pool } }
workflows:
  w:
    load: once
    steps:
      - { get: /, capture: { id: { json: $.id } }, retry: { times: 1 } }
      - while: { condition: id == 1, steps: [ { use: b } ] }
      - choose: [ { steps: [ { get: / } ] } ]
    publish: { ids: { collect: id } }
  ramp:
    load: { stages: [ { to: 1, over: 1s } ] }
    steps: [ { get: / } ]
blocks: { b: [ { get: / } ] }
";
    let plan = plan(text);
    let [once, ramp] = plan.workflows.as_slice() else { panic!("two workflows") };
    let Action::Request(step) = &once.steps[0].action else { panic!("no request") };
    let request = http_of(&once.steps[0]);
    let Action::While { max, .. } = &once.steps[1].action else { panic!("no while") };
    let Action::Choose(choices) = &once.steps[2].action else { panic!("no choice") };
    let Load::RampingVus { start_vus, graceful_ramp_down, .. } = &ramp.load else {
        panic!("no ramp")
    };
    let Connections::Pool { size } = http(&plan).connections else { panic!("no pool") };
    let time = hyperscale_plan::units::show_duration;

    let rows: &[(&str, &str, String)] = &[
        ("defaults", "timeout", time(step.timeout)),
        ("defaults", "samples", plan.run.samples.to_string()),
        ("http", "redirects", request.redirects.to_string()),
        ("http", "cookies", (http(&plan).cookies == Cookies::ByLoad).to_string()),
        ("http", "compression", http(&plan).compression.to_string()),
        ("http", "connect_timeout", time(plan.net.connect_timeout)),
        ("http", "pool_size", size.to_string()),
        ("tls", "handshake_timeout", time(plan.net.tls_timeout)),
        ("tls", "insecure", plan.net.tls.insecure.to_string()),
        ("workflow", "start_after", time(once.start_after)),
        ("workflow", "graceful_stop", time(once.graceful_stop)),
        ("load", "max_duration", time(once.load.duration())),
        ("load", "start_vus", start_vus.to_string()),
        ("load", "graceful_ramp_down", time(*graceful_ramp_down)),
        ("while", "max", max.to_string()),
        ("choice", "weight", choices[0].weight.to_string()),
        ("retry", "backoff", time(step.retry.as_ref().unwrap().backoff)),
        ("publish", "limit", once.publish[0].collect.unwrap().to_string()),
    ];
    for (section, key, wanted) in rows {
        let keys = crate::keys::section_named(hyperscale_protocols::ALL, section).keys;
        let known = keys.iter().find(|known| known.name == *key).map(|known| known.default);
        assert_eq!(known, Some(wanted.as_str()), "{section}.{key}");
    }
}

#[test]
fn settings_of_the_job_compile() {
    let text = "
secrets: { KEY: { env: API_TOKEN } }
defaults:
  samples: 0
  http: { connections: pool, pool_size: 7, max_requests: 100, max_age: 1m, idle: 5s, cookies: false }
  net:
    source_ips: [ 10.0.0.1, \"::1\" ]
    resolve: { shop.test: 127.0.0.1 }
    dns: { family: v4, ttl: 30s, select: first }
  tls: { ca: ca.pem, cert: ca.pem, key: \"${secrets.KEY}\", min: 1.2, max: \"1.3\" }
workflows: { w: { load: once, cores: 2, steps: [ { get: https://shop.test/ } ] } }
run:
  datacenters: [ us, eu ]
  split: { eu: 33.3%, us: 66.7% }
  best_effort: { min_datacenters: 1, deadline: 10s }
  max_latency: 50ms
  start_at: 2026-05-01T12:00:00+02:00
";
    let Plan { net, protocols, run, workflows, .. } = plan(text);
    let http = HttpSettings::read(&protocols).unwrap();

    assert_eq!(http.connections, Connections::Pool { size: 7 });
    assert_eq!((http.max_requests, run.samples, http.cookies), (Some(100), 0, Cookies::Off));
    assert_eq!(net.source_ips.len(), 2);
    assert_eq!(net.resolve["shop.test"][0].to_string(), "127.0.0.1");
    assert_eq!(net.dns.ttl, Some(Duration::from_secs(30)));
    assert_eq!(net.tls.key_secret.as_deref(), Some("KEY"));
    assert_eq!((net.tls.min, net.tls.max), (Some(TlsVersion::V1_2), Some(TlsVersion::V1_3)));
    assert_eq!(run.datacenters, Datacenters::Named(vec!["us".to_owned(), "eu".to_owned()]));
    let shares = [("eu".to_owned(), 3_330), ("us".to_owned(), 6_670)];
    assert_eq!(run.split, Split::Shares(shares.into()));
    assert_eq!(run.start_at, Some(1_777_629_600_000));
    assert_eq!(workflows[0].cores, Some(2));
}

#[test]
fn keywords_and_numbers_can_come_from_the_environment() {
    let text = "
env:
  P: { default: high }
  E: { default: once }
  D: { default: all }
  S: { default: even }
  N: { default: \"3\" }
  T: { default: 90s }
  R: { default: 5/s }
  K: { default: random }
  I: { default: vu }
  V: { default: auto }
  F: { default: v6 }
  X: { default: each }
  C: { default: counter }
  O: { default: abort }
vars: { limit: 250ms }
defaults: { net: { dns: { family: \"${env.F}\" } }, http: { connections: \"${env.N == '3' ? 'pool' : 'per-vu'}\" } }
metrics: { m: { kind: \"${env.C}\" } }
data: { d: { values: [ 1 ], pick: \"${env.K}\" } }
workflows:
  a:
    load: \"${env.E}\"
    cores: \"${env.V}\"
    on_error: \"${env.O}\"
    steps: [ { get: http://h/ }, { stop: \"${env.I}\" }, { log: \"${d}\" } ]
  b:
    load: { vus: \"${env.N}\", duration: \"${env.T}\" }
    steps: [ { get: http://h/ } ]
  c:
    load: { stages: [ { to: \"${env.R}\", over: 1s } ] }
    steps: [ { get: http://h/ } ]
thresholds: [ { expect: \"latency.p95 < ${vars.limit}\", datacenter: \"${env.X}\" } ]
run: { priority: \"${env.P}\", datacenters: \"${env.D}\", split: \"${env.S}\" }
";
    let plan = plan(text);

    assert_eq!(plan.run.priority, Priority::High);
    assert_eq!((&plan.run.datacenters, &plan.run.split), (&Datacenters::All, &Split::Even));
    assert_eq!(plan.net.dns.family, DnsFamily::V6);
    assert!(matches!(http(&plan).connections, Connections::Pool { .. }));
    assert_eq!((plan.metrics[0].kind, plan.data[0].pick), (MetricKind::Counter, Pick::Random));
    assert!(matches!(plan.workflows[0].load, Load::Once { .. }));
    assert_eq!(plan.workflows[0].on_error, OnError::Abort);
    assert_eq!(plan.workflows[0].steps[1].action, Action::Stop(StopScope::Vu));
    let duration = Duration::from_secs(90);
    assert_eq!(plan.workflows[1].load, Load::ConstantVus { vus: 3, duration });
    assert!(matches!(plan.workflows[2].load, Load::RampingArrivalRate { .. }));
    assert_eq!(plan.thresholds[0].value.to_string(), "0.25");
    assert_eq!(plan.thresholds[0].filter.datacenter, hyperscale_plan::DatacenterFilter::Each);
}

#[test]
fn a_plan_that_refers_to_nothing_is_refused() {
    let good = plan(&steps(
        "- { post: /, text: \"${vu.id}\", check: [ status == 200 ], capture: { id: { json: $.id } } }\n- set: { n: id }",
    ));
    let broken = |damage: fn(&mut RequestStep)| {
        let mut plan = good.clone();
        if let Action::Request(request) = &mut plan.workflows[0].steps[0].action {
            damage(request);
        }
        Plan::from_bytes(&plan.to_bytes())
    };
    let body = |expr: Expr| {
        Body::Text(hyperscale_plan::expr::Template(vec![
            hyperscale_plan::expr::Piece::Placeholder(expr),
        ]))
    };
    let deep = (0..40).fold(Expr::Literal(1.into()), |inner, _| {
        Expr::Unary(hyperscale_plan::expr::UnaryOp::Negate, Box::new(inner))
    });

    assert!(broken(|_| {}).is_ok());
    assert!(broken(|request| request.step = StepIndex(1)).is_err());
    assert!(broken(|request| request.checks[0].check = CheckIndex(1)).is_err());
    assert!(broken(|request| request.captures[0].local = LocalIndex(2)).is_err());
    for expr in [
        Expr::Var(Var::Local(LocalIndex(2))),
        Expr::Var(Var::Row(DataIndex(0))),
        Expr::Var(Var::Secret(0)),
        Expr::Call(hyperscale_plan::expr::Function::Pick, Vec::new()),
        deep,
    ] {
        let mut plan = good.clone();
        if let Action::Request(request) = &mut plan.workflows[0].steps[0].action {
            request.call = HttpCall { body: body(expr.clone()), ..HttpCall::default() }.to_call();
        }
        assert!(plan.validate().is_err(), "{expr:?} was taken");
    }
}

#[test]
fn a_handcrafted_plan_is_held_to_all_limits() {
    let good = plan(&steps("- { get: /, headers: { x-a: b } }"));
    let request = |change: fn(&mut HttpCall)| {
        move |plan: &mut Plan| {
            if let Action::Request(request) = &mut plan.workflows[0].steps[0].action {
                let mut call = HttpCall::read(&request.call).unwrap().unwrap();
                change(&mut call);
                request.call = call.to_call();
            }
        }
    };
    let threshold = || {
        let text = steps("- get: /") + "thresholds: [ latency.p95 < 1s ]\n";
        self::plan(&text).thresholds.remove(0)
    };
    type Change = Box<dyn Fn(&mut Plan)>;
    let rows: Vec<(&str, Change)> = vec![
        ("method", Box::new(request(|r| r.method = "GET / HTTP/1.1\r\nx: y\r\n".to_owned()))),
        ("method", Box::new(request(|r| r.method = "FLUSHALL\r\nGET".to_owned()))),
        ("method", Box::new(request(|r| r.method.clear()))),
        ("header", Box::new(request(|r| r.headers[0].0 = "a: b\r\nc".to_owned()))),
        ("header", Box::new(request(|r| r.headers[0].0 = "a b".to_owned()))),
        ("connection", Box::new(request(|r| r.headers[0].0 = "Content-Length".to_owned()))),
        ("connection", Box::new(request(|r| r.headers[0].0 = "transfer-encoding".to_owned()))),
        ("redirects", Box::new(request(|r| r.redirects = 101))),
        ("500 thresholds", Box::new(move |plan| plan.thresholds = vec![threshold(); 501])),
        (
            "steps",
            Box::new(|plan| {
                let step = plan.workflows[0].steps[0].clone();
                plan.workflows[0].steps = vec![step; 2_000];
                let workflow = plan.workflows[0].clone();
                plan.workflows = vec![workflow; 6];
            }),
        ),
        ("name", Box::new(|plan| plan.name = "\u{1b}]0;owned\u{7}".to_owned())),
        ("examples", Box::new(|plan| plan.run.samples = 1_000_000)),
    ];
    assert!(good.validate().is_ok());
    for (what, change) in rows {
        let mut plan = good.clone();

        change(&mut plan);
        let read = Plan::from_bytes(&plan.to_bytes()).map_err(|error| error.to_string());
        let error = read
            .and_then(|plan| {
                hyperscale_protocol_http::check(&plan).map_err(|error| error.to_string())
            })
            .unwrap_err();

        assert!(error.contains(what), "{what}: {error}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn the_series_that_thresholds_read_are_limited() {
    let with = |thresholds: usize, steps: usize, filter: &str| {
        let gets: String = (0..steps).map(|n| format!("- {{ get: /, name: s{n} }}\n")).collect();
        let threshold = format!("  - {{ expect: latency.p95 < 1s{filter} }}\n");
        self::steps(&gets) + "thresholds:\n" + &threshold.repeat(thresholds)
    };

    good(&with(500, 500, ", step: w/s1"));
    let errors = bad(&with(500, 501, ", step: w/s1"));

    assert!(errors.contains("series in all, at most 500000 are allowed"), "{errors}");
}

#[test]
fn a_tls_key_from_a_file_becomes_a_secret() {
    let text = "
defaults: { tls: { cert: ca.pem, key: client.key } }
workflows: { w: { load: once, steps: [ { get: https://h/ } ] } }
";
    let Compiled { plan, secrets, .. } = good(text);

    let name = plan.net.tls.key_secret.as_deref().unwrap();
    assert!(secrets.0[name].starts_with("-----BEGIN"));
    assert_eq!(plan.secrets, [name]);
}

#[test]
fn rows_become_lines_of_json() {
    let text = "
data:
  a: { csv: users.csv }
  b: { csv: users.csv, columns: [ x, y ], all_rows: true }
  c: { jsonl: rows.jsonl }
  d: { values: [ { n: 1 }, { n: 2 } ] }
workflows: { w: { load: once, steps: [ { log: \"${a.age} ${b.x} ${c} ${d.n}\" } ] } }
";
    let Compiled { plan, blobs, .. } = good(text);

    let lines = |at: usize| {
        let blob = blobs.iter().find(|(hash, _)| *hash == plan.data[at].blob).unwrap();
        String::from_utf8(blob.1.clone()).unwrap()
    };
    assert_eq!(lines(0), "[\"Ann\",\"30\"]\n[\"Bo, b\",\"41\"]\n");
    assert_eq!(lines(1), "[\"name\",\"age\"]\n[\"Ann\",\"30\"]\n[\"Bo, b\",\"41\"]\n");
    assert_eq!(lines(2), "1\n[2]\n");
    assert_eq!(lines(3), "{\"n\":1}\n{\"n\":2}\n");
    assert!(bad(&text.replace("${d.n}", "${d.m}")).contains("`d` has no field `m`"));
    assert!(bad(&text.replace("\"${a.age}", "\"${a.age + 1}")).contains("cannot be added"));
}

#[test]
fn a_workflow_reads_what_all_before_it_published() {
    let text = "
workflows:
  first: { load: once, steps: [ { set: { a: vu.id } } ], publish: { x: a } }
  second: { after: [ first ], load: once, steps: [ { log: \"${first.x}\" } ] }
  third: { after: { any: [ second ] }, load: once, steps: [ { log: \"${first.x}\" } ] }
";
    assert_eq!(plan(text).workflows.len(), 3);
    assert!(bad(&text.replace("after: [ first ], ", "")).contains("add `after: [ first ]`"));
}

#[test]
fn a_content_type_header_overrides_the_default() {
    let plan = plan(&steps(
        "- { post: /, json: 18446744073709551615, headers: { Content-Type: application/x } }",
    ));

    let request = http_of(&plan.workflows[0].steps[0]);
    assert_eq!(request.headers.len(), 1);
    assert_eq!(request.body, Body::Json(JsonTemplate::Constant("18446744073709551615".to_owned())));
}

#[test]
fn a_missing_variable_is_one_error() {
    let text = "env: { HOST: {} }\ntarget: ${env.HOST}\nworkflows: { w: { load: once, steps: [ { get: / } ] } }\n";

    let errors = bad(text);

    assert!(errors.contains("`HOST` is not set"), "{errors}");
    assert_eq!(errors.matches("error:").count(), 1, "{errors}");
}

#[test]
fn all_errors_come_together_and_sorted() {
    let text = steps(
        "- get: /a\n  tiemout: 5s\n- { get: /b, check: [ staus == 200 ] }\n- { use: nothing }",
    );

    let errors = bad(&text);

    let places: Vec<_> = ["tiemout", "staus", "nothing"].map(|word| errors.find(word)).to_vec();
    assert!(places.is_sorted() && places[0].is_some(), "{errors}");
    assert_eq!(errors.matches("error:").count(), 3, "{errors}");
}

#[test]
fn at_most_twenty_errors_are_shown() {
    let many: String = (0..50).map(|n| format!("key{n}: 1\n")).collect();

    let errors = bad(&many);

    assert_eq!(errors.matches("error:").count(), 20);
    assert!(errors.ends_with("… and 30 more\n"), "{errors}");
}

/// Hostile files by name, each with text that its error must contain.
#[cfg(feature = "slow-tests")]
fn hostile() -> Vec<(&'static str, Vec<u8>, &'static str)> {
    let mut bomb = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for level in 1..12 {
        let refs = vec![format!("*a{}", level - 1); 10].join(", ");
        bomb.push_str(&format!("a{level}: &a{level} [{refs}]\n"));
    }
    let anchors: String = (0..60).map(|n| format!("&a{n} [")).collect();
    let anchors = format!("a: {anchors}{}{}", "x,".repeat(90_000), "]".repeat(60));
    let mut fan = String::from(
        "target: http://h\nworkflows: { w: { load: once, steps: [ { use: b0 } ] } }\nblocks:\n",
    );
    for level in 0..7 {
        let uses = vec![format!("{{ use: b{} }}", level + 1); 30].join(", ");
        fan.push_str(&format!("  b{level}: [ {uses} ]\n"));
    }
    fan.push_str("  b7: [ { get: / } ]\n");
    let chain: String =
        (0..16_000).map(|n| format!("  b{n}: [ {{ use: b{} }} ]\n", n + 1)).collect();
    let chain =
        format!("workflows: {{ w: {{ load: once, steps: [ {{ use: b0 }} ] }} }}\nblocks:\n{chain}");
    let big_var = format!(
        "vars: {{ big: \"{}\" }}\n{}",
        "x".repeat(500_000),
        steps(&"- { log: \"${vars.big}${vars.big}${vars.big}\" }\n".repeat(2_000))
    );
    let regexes = steps(&format!(
        "- get: /\n  check:\n{}",
        (0..3_000).map(|n| format!("  - body.matches(\"x{n}\\\\w{{7}}\")\n")).collect::<String>()
    ));
    vec![
        ("deep flow", "[".repeat(1 << 20).into_bytes(), "nested"),
        ("deep maps", "{a: ".repeat(200_000).into_bytes(), "nested"),
        ("deep blocks", "- ".repeat(500_000).into_bytes(), "nested"),
        ("alias bomb", bomb.into_bytes(), "contains more than"),
        ("anchors", anchors.into_bytes(), "anchors contain"),
        ("nul", b"name: a\0b".to_vec(), "NUL"),
        ("not utf-8", b"name: \xff\xfe".to_vec(), "not UTF-8"),
        ("100 MiB", vec![b'x'; 100 << 20], "has more than"),
        ("long string", vec![b'x'; 1 << 20], "expected a mapping"),
        ("fan of blocks", fan.into_bytes(), "up to 10000 steps"),
        ("chain of blocks", chain.into_bytes(), "up to 16 levels"),
        ("circle", b"workflows: { w: { load: once, steps: [ { use: a } ] } }\nblocks: { a: [ { use: b } ], b: [ { use: a } ] }".to_vec(), "uses itself"),
        ("big constants", big_var.into_bytes(), "8 MiB"),
        ("many patterns", regexes.into_bytes(), "256 regular expressions"),
        ("many keys", (0..40_000).map(|n| format!("k{n}: 1\n")).collect::<String>().into_bytes(), "unknown key"),
        ("many dashes", b"-\n".repeat(500_000), "values"),
        ("question marks", b"? ".repeat(500_000), "nested"),
        ("quotes", b"\"".repeat(1 << 20), ""),
        ("colons", b": ".repeat(500_000), ""),
        ("ampersands", b"&a ".repeat(300_000), ""),
        ("open brace", format!("a: {{{}", "b, ".repeat(300_000)).into_bytes(), ""),
        ("blank lines", b"\n".repeat(1 << 20), ""),
        ("comment", b"#".repeat(1 << 20), ""),
    ]
}

#[cfg(feature = "slow-tests")]
#[test]
fn hostile_files_end_in_an_error_soon() {
    // Thread CPU time does not depend on other load on the machine.
    let now = hyperscale_net::clock::thread_busy;
    for (name, text, wanted) in hostile() {
        let start = now();

        let errors =
            with_sets(&text, &[]).err().unwrap_or_else(|| panic!("{name} was taken")).to_string();

        // The requirement is 1 s for an optimized build.
        let took = now() - start;
        assert!(
            took < Duration::from_secs(if cfg!(debug_assertions) { 25 } else { 1 }),
            "{name} took {took:?}"
        );
        assert!(errors.contains(wanted), "{name}: {errors}");
        assert!(errors.len() < 20_000, "{name} made {} bytes of message", errors.len());
    }
}

/// Every scalar of a JSON value, in order.
fn scalars<'v>(value: &'v mut serde_json::Value, found: &mut Vec<&'v mut serde_json::Value>) {
    match value {
        serde_json::Value::Array(values) => values.iter_mut().for_each(|v| scalars(v, found)),
        serde_json::Value::Object(values) => values.values_mut().for_each(|v| scalars(v, found)),
        _ => found.push(value),
    }
}

/// Runs the computations that gates, managers, and workers apply to an untrusted plan.
fn computed(plan: &Plan) {
    let later = [0, 1, 59, 86_400, 40_000_000].map(Duration::from_secs);
    assert!(plan.planned_duration() <= plan.run.deadline);
    assert!(plan.start_order().is_some());
    let _blobs = plan.blobs();
    for workflow in &plan.workflows {
        let load = &workflow.load;
        let end = load.duration() + workflow.start_after + workflow.graceful_stop;
        assert!(end < Duration::from_secs(1 << 40), "{end:?}");
        for slice in hyperscale_plan::Slice::whole().split_evenly(7) {
            for at in later {
                let users = u64::from(load.vus_at(at).unwrap_or(0));
                assert!(slice.count(users) <= users);
                if let Some(arrivals) = load.arrivals() {
                    let due = slice.count(arrivals.due_before(at));
                    assert!(due <= arrivals.total());
                    let number = slice.global(due).unwrap_or(0);
                    assert!(arrivals.time_of(number).is_none_or(|time| time <= load.duration()));
                    assert!(arrivals.rate_at(at).is_finite());
                }
            }
            assert!(slice.count(load.iterations().unwrap_or(0)) <= u64::MAX / 2);
        }
    }
}

/// It is compiled once for all cases of the property tests.
static PLAN_OF_EVERYTHING: std::sync::LazyLock<Plan> =
    std::sync::LazyLock::new(|| good(EVERYTHING).plan);

proptest! {
    #[test]
    fn pro_03_plans_that_somebody_made_up_are_refused_or_harmless(
        changes in proptest::collection::vec((any::<prop::sample::Index>(), 0usize..14), 1..4),
    ) {
        let mut plan = serde_json::to_value(&*PLAN_OF_EVERYTHING).unwrap();
        let extremes = serde_json::json!([
            0, 1, -1, 255, 65_535, 65_536, 4_294_967_295u64, 10_000_000, i64::MIN, u64::MAX, 1e300,
            -0.5, "", null
        ]);
        let mut places = Vec::new();
        scalars(&mut plan, &mut places);
        for (index, extreme) in changes {
            **index.get_mut(&mut places) = extremes[extreme].clone();
        }
        drop(places);

        if let Ok(plan) = Plan::from_bytes(plan.to_string().as_bytes()) {
            computed(&plan);
        }
    }

    #[test]
    fn pro_03_damaged_plans_never_panic(at in any::<prop::sample::Index>(), flip in 1u8..=255) {
        let mut bytes = PLAN_OF_EVERYTHING.to_bytes();
        *at.get_mut(&mut bytes) ^= flip;

        if let Ok(plan) = Plan::from_bytes(&bytes) {
            computed(&plan);
        }
        bytes.truncate(at.index(bytes.len()));
        prop_assert!(Plan::from_bytes(&bytes).is_err());
    }

    #[test]
    fn no_bytes_make_the_compiler_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _result = with_sets(&bytes, &[]);
    }

    #[test]
    fn no_damage_to_a_good_file_makes_the_compiler_panic(
        at in 0..EVERYTHING.len(), length in 0usize..40, with in "[ -~\n]{0,6}",
    ) {
        let mut text = EVERYTHING.as_bytes().to_vec();
        let end = (at + length).min(text.len());
        text.splice(at..end, with.into_bytes());

        match with_sets(&text, &[]) {
            Ok(compiled) => {
                prop_assert_eq!(&Plan::from_bytes(&compiled.plan.to_bytes()).unwrap(), &compiled.plan);
            }
            Err(errors) => prop_assert!(!errors.items.is_empty()),
        }
    }
}

#[test]
fn outputs_and_a_proxy_are_read() {
    let compiled = good(
        "target: http://127.0.0.1\n\
         defaults: { net: { proxy: \"http://[::1]:3128/\" } }\n\
         outputs: [ { json: out/a.json }, { html: b.html } ]\n\
         workflows: { w: { load: once, steps: [ { get: / } ] } }\n",
    );

    let outputs = [("json", "out/a.json"), ("html", "b.html")];
    assert_eq!(compiled.outputs, outputs.map(|(kind, path)| (kind.to_owned(), path.to_owned())));
    let proxy = hyperscale_plan::Proxy {
        host: "::1".to_owned(),
        port: 3128,
        kind: hyperscale_plan::ProxyKind::Connect,
        credentials_secret: None,
    };
    assert_eq!(compiled.plan.net.proxy, Some(proxy));
}

#[test]
fn outputs_may_use_secrets_which_are_not_in_the_plan() {
    let compiled = good(
        "target: http://h\nsecrets: { KEY: { env: API_TOKEN } }\n\
         outputs: [ { mysql: \"mysql://${secrets.KEY}@a/b\" }, { mysql: \"mysql://c/d\" } ]\n\
         workflows: { w: { load: once, steps: [ { get: / } ] } }\n",
    );

    let (kind, place) = &compiled.outputs[0];
    let secret = &compiled.secrets.0["KEY"];
    assert_eq!((kind.as_str(), place), ("mysql", &format!("mysql://{secret}@a/b")));
    assert_eq!(compiled.outputs.len(), 2);
    assert!(!String::from_utf8_lossy(&compiled.plan.to_bytes()).contains(secret));
}

#[test]
fn dat_01_vus_need_enough_unique_rows() {
    let file = |source: &str, load: &str, rest: &str| {
        format!(
            "target: http://h\ndata: {{ users: {{ values: [ 1, 2 ], {source} }} }}\n\
             workflows:\n  a:\n    load: {{ {load}, duration: 1s }}\n    \
             each_vu: {{ setup: [ {{ log: \"${{users}}\" }} ] }}\n    steps: [ {{ get: \"/${{users}}\" }} ]\n{rest}"
        )
    };
    let (own, each) = ("pick: unique, per: vu", "run: { each: true, datacenters: [ a, b ] }");
    let rows = [
        (file(own, "vus: 3", ""), "too few unique rows: 2 for 3 VUs"),
        (file(own, "rate: 1/s", ""), "set `max_vus`"),
        (file(own, "vus: 2", each), "2 in each of 2 datacenters"),
        (file("pick: unique, on_end: recycle", "vus: 3", ""), "2 for 3 VUs"),
        (file("pick: unique", "vus: 2", ""), "none is left for iterations"),
        (file("pick: unique", "vus: 1", each), "cannot both take unique rows"),
        (file("pick: unique, per: vu, on_end: recycle", "vus: 1", ""), "cannot be combined"),
    ];

    for (text, wanted) in rows {
        assert!(bad(&text).contains(wanted), "{wanted}: {}", bad(&text));
    }
    for text in [file(own, "vus: 2", ""), file("per: iteration", "vus: 9", "")] {
        assert!(good(&text).warnings.is_empty(), "{text}");
    }
}

#[test]
fn the_share_of_load_that_may_be_missing_is_a_percentage() {
    let file = |share: &str| {
        format!(
            "workflows: {{ a: {{ load: once, steps: [ {{ pause: 1s }} ] }} }}\nrun: {{ max_missing: {share} }}\n"
        )
    };

    assert_eq!(plan(&file("25%")).run.max_missing, Some(0.25));
    assert_eq!(plan(&file("0%")).run.max_missing, Some(0.0));
    assert!(bad(&file("101%")).contains("100%"));
    assert!(bad(&file("0.1")).contains("needs a unit"));
}

#[test]
fn dat_01_workflows_that_share_rows_are_warned_if_they_need_more_together() {
    let file = |iterations: u32| {
        format!(
            "target: http://h\ndata: {{ users: {{ values: [ 1, 2, 3, 4 ], pick: unique }} }}\n\
             workflows:\n  a:\n    load: {{ vus: 1, iterations: 1 }}\n    \
             steps: [ {{ get: \"/${{users}}\" }} ]\n  b:\n    \
             load: {{ vus: 1, iterations: {iterations} }}\n    \
             steps: [ {{ get: \"/${{users}}\" }} ]\n"
        )
    };
    let warned = |iterations| {
        let compiled = with_sets(file(iterations).as_bytes(), &[]).unwrap();
        format!("{:?}", compiled.warnings).contains("too few rows")
    };

    assert!(!warned(3), "`b` gets the rows that `a` leaves");
    assert!(warned(4));
}

#[test]
fn passwords_in_urls_are_not_kept_with_the_results() {
    let kept = storage::without_passwords(
        "a: http://me:s3cret@db:8086/x?y=1\nb: 'https://me:${env.PASSWORD}@db' # http://x:p@ss@y ://\nc: http://h:80/@",
    );

    assert_eq!(
        kept,
        "a: http://me:***@db:8086/x?y=1\nb: 'https://me:${env.PASSWORD}@db' # http://x:***@y ://\nc: http://h:80/@"
    );
}

#[test]
fn a_secret_that_is_also_in_a_comment_does_not_travel_with_the_source() {
    let text = steps("- { get: /, auth: { bearer: '${secrets.A}' } }")
        + "secrets: { A: { env: API_TOKEN } } # API_TOKEN=s3cret-token\n";

    assert!(plan(&text).source.unwrap().ends_with("# API_TOKEN=***\n"));
}

#[test]
fn credentials_and_forms_of_a_step_replace_the_defaults() {
    let (auth, header) = ("auth: { bearer: a }", "headers: { Authorization: h }");
    let rows = [
        (auth, header, false, vec!["h"]),
        (header, auth, true, vec![]),
        (
            "headers: { Content-Type: application/json }",
            "form: { a: b }",
            false,
            vec!["application/x-www-form-urlencoded"],
        ),
    ];
    for (defaults, own, has_auth, headers) in rows {
        let text =
            steps(&format!("- {{ post: /, {own} }}")) + &format!("defaults: {{ {defaults} }}\n");

        let call = http_of(&plan(&text).workflows[0].steps[0]);

        let sent: Vec<_> =
            call.headers.iter().filter_map(|(_, value)| value.as_literal()).collect();
        assert_eq!((call.auth.is_some(), sent), (has_auth, headers), "{text}");
    }
}

#[test]
fn filters_that_can_match_are_accepted() {
    let compiled = good(
        r#"
target: http://127.0.0.1:8080
vars: { region: eu }
metrics: { sold: { kind: counter }, unused: { kind: counter } }
workflows:
  shop:
    load: { vus: 1, duration: 1s }
    steps:
      - group: { name: cart, steps: [ { name: add, get: /, tags: { region: "${vars.region}" } } ] }
      - { name: feed, get: /feed, events: { count: 1 } }
      - { name: cache, redis: { to: "127.0.0.1:1", command: [ PING ] } }
      - while: { condition: vu.id > 9, max: 3, on_max: fail, steps: [ pause: 1s ] }
      - record: { sold: 1 }
  scripted:
    load: { vus: 1, duration: 1s }
    steps: [ script: { file: a.js } ]
thresholds:
  - failed{region=eu, workflow=shop, step=*/add} < 1%
  - failed{region=!eu} < 1%
  - requests{status=0, step=shop/cache} > 0
  - checks{check=of the script} > 99%
  - sold{workflow=shop} > 0
  - unused == 0
  - event_gap.max{step=shop/feed} < 1s
  - group_duration.max{group=of the script} < 1s
  - iteration_failures{reason=*maximum of 3} == 0
  - iteration_failures{reason=step*shop/feed*failed} == 0
  - loops_at_max{loop=while*} == 0
  - iteration_duration.max{workflow=scripted} < 1s
  - { expect: failed < 1%, datacenter: anywhere }
"#,
    );

    assert!(compiled.warnings.is_empty(), "{:?}", compiled.warnings);
}

#[test]
fn a_flag_may_leave_out_a_part_of_what_a_filter_names() {
    let text = "workflows: { w: { load: { vus: 1, duration: 1s }, steps: [ get: 'http://127.0.0.1' ] } }\n\
                run: { datacenters: [ eu, us ] }\n\
                thresholds: [ { expect: failed < 1%, datacenter: [ eu, us ] } ]";
    let with = |names| with_sets(text.as_bytes(), &[("run.datacenters", names)]);

    assert_eq!(with("[eu]").unwrap().warnings.len(), 1);
    assert!(with("[asia]").unwrap_err().to_string().contains("select no datacenter"));
}

#[test]
fn the_result_of_a_script_does_not_inherit_the_unit_of_its_variable() {
    for (into, is_refused) in [("delay", false), ("other", true)] {
        let workflow = steps(&format!(
            "- get: /\n\
             - set: {{ delay: 2s }}\n\
             - script: {{ file: convert.js, into: {into} }}\n\
             - record: {{ wait: delay }}"
        ));
        let text = format!("metrics: {{ wait: {{ kind: distribution, unit: ms }} }}\n{workflow}");

        let errors = with_sets(text.as_bytes(), &[]).err().map(|errors| errors.to_string());

        assert_eq!(
            errors.map(|text| text.contains("this value is in seconds")),
            is_refused.then_some(true)
        );
    }
}
