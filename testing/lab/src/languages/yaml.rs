//! Writes a test as YAML, in the form of JSON.

use serde_json::{Map, Value, json};

use super::{duration, expression};
use crate::case::{
    Chat, Check, Load, Metric, OAuth, Profile, Retry, Step, Test, Threshold, Workflow, paths,
};

/// This pause lets the other VUs connect, so that the first message has a receiver.
const JOIN_PAUSE: f64 = 0.3;

pub(super) fn text(test: &Test, url: &str) -> String {
    let workflows = test.workflows.iter().map(|each| (each.name.clone(), workflow(test, each)));
    let thresholds: Vec<Value> = test.thresholds.iter().map(|each| threshold(test, each)).collect();
    let lifecycle = |path: &str, seconds: f64| {
        let request = json!({ "name": path, "post": format!("/{path}") });
        [request].into_iter().chain(pause(seconds)).collect::<Value>()
    };

    let file = json!({
        "target": url,
        "warmup": (test.warmup > 0.0).then(|| duration(test.warmup)),
        "defaults": test.oauth.map(|oauth| json!({ "auth": auth(oauth) })),
        "setup": test.setup.map(|seconds| lifecycle(paths::SETUP, seconds)),
        "workflows": workflows.collect::<Map<_, _>>(),
        "teardown": test.teardown.map(|seconds| lifecycle(paths::TEARDOWN, seconds)),
        "thresholds": thresholds,
    });
    format!("{:#}", without_empty_values(file))
}

/// Leaves out the keys whose values are null or empty, so that they have their defaults.
fn without_empty_values(value: Value) -> Value {
    let is_empty = |value: &Value| value.is_null() || *value == json!([]) || *value == json!({});
    match value {
        Value::Array(items) => items.into_iter().map(without_empty_values).collect(),
        Value::Object(fields) => (fields.into_iter())
            .map(|(key, value)| (key, without_empty_values(value)))
            .filter(|(_, value)| !is_empty(value))
            .collect(),
        other => other,
    }
}

fn auth(oauth: OAuth) -> Value {
    let is_shared = oauth == OAuth::Shared;
    json!({ "oauth2": {
        "token_url": format!("/{}", paths::TOKEN),
        "shared": is_shared,
        "client_auth": "body",
        "client_id": if is_shared { OAuth::SHARED_CLIENT } else { "${vu.id}" },
        "client_secret": "example-secret",
    }})
}

fn workflow(test: &Test, workflow: &Workflow) -> Value {
    let is_anonymous = test.oauth.is_some() && workflow != test.main();
    let mut steps = Vec::new();
    for each in &workflow.steps {
        steps.push(step(each, is_anonymous));
        steps.extend(pause(each.pause_after));
    }
    if let Some(group_retry) = workflow.retry {
        let group = json!({ "name": "visit", "steps": steps });
        steps = vec![json!({ "group": group, "retry": retry(group_retry) })];
    }
    if let Some(chat) = workflow.chat {
        steps.insert(0, json!({ "name": paths::SAY, chat.key(): message(chat) }));
    }
    steps.extend(pause(workflow.pause));

    json!({
        "load": load(&workflow.load),
        "graceful_stop": workflow.graceful_stop.map(duration),
        "after": workflow.follows_first.then(|| &test.main().name),
        "start_after": (workflow.start_after > 0.0).then(|| duration(workflow.start_after)),
        "cores": workflow.cores,
        "ceiling": workflow.is_scalable.then_some("200%"),
        "each_vu": each_vu(workflow),
        "steps": steps,
    })
}

fn message(chat: Chat) -> Value {
    match chat {
        Chat::SocketIo => json!({ "emit": "say", "data": "hello ${stamp()}", "ack": true }),
        Chat::WebSocket => json!({ "send": "hello ${stamp()}", "expect": "accepted" }),
    }
}

fn each_vu(workflow: &Workflow) -> Value {
    let mut setup = Vec::new();
    let mut teardown = Vec::new();
    if workflow.has_login {
        setup.push(json!({ "name": paths::LOGIN, "post": "/login?vu=${vu.id}" }));
    }
    if let Some(chat) = workflow.chat {
        setup.push(json!({ "name": paths::CONNECT, chat.key(): { "connect": "/?vu=${vu.id}" } }));
        setup.extend(pause(JOIN_PAUSE));
        teardown.push(json!({ "name": paths::CLOSE, chat.key(): { "close": true } }));
    }
    json!({ "setup": setup, "teardown": teardown })
}

fn load(load: &Load) -> Value {
    match load {
        Load::Rate { profile, max_vus } if profile.is_constant() => {
            let rate = format!("{}/s", profile.start);
            json!({ "rate": rate, "duration": duration(profile.duration()), "max_vus": max_vus })
        }
        Load::Rate { profile, max_vus } => json!({
            "start_rate": format!("{}/s", profile.start),
            "stages": stages(profile, |rate| json!(format!("{rate}/s"))),
            "max_vus": max_vus,
        }),
        Load::Vus { profile, .. } if profile.is_constant() => {
            json!({ "vus": profile.start, "duration": duration(profile.duration()) })
        }
        Load::Vus { profile, graceful_ramp_down } => json!({
            "start_vus": profile.start,
            "stages": stages(profile, Value::from),
            "graceful_ramp_down": graceful_ramp_down.map(duration),
        }),
        Load::Iterations { vus, each, are_shared, max_duration } => json!({
            "vus": vus,
            "iterations": (!are_shared).then_some(each),
            "total": are_shared.then_some(vus * each),
            "max_duration": max_duration.map(duration),
        }),
    }
}

fn stages(profile: &Profile, level: fn(u32) -> Value) -> Value {
    let stages = profile.stages.iter();
    stages.map(|stage| json!({ "to": level(stage.to), "over": duration(stage.seconds) })).collect()
}

fn step(step: &Step, is_anonymous: bool) -> Value {
    let url = format!("/{}?vu=${{vu.id}}&iteration=${{vu.iteration}}", step.name);
    let captures = step.captures.iter().map(|name| (name, json!({ "json": format!("$.{name}") })));
    json!({
        "name": step.name,
        step.method().to_lowercase(): url,
        "timeout": duration(step.timeout),
        "tags": { "kind": step.tag },
        "auth": is_anonymous.then_some("none"),
        "retry": step.retry.map(retry),
        "check": step.checks.iter().map(check).collect::<Value>(),
        "capture": captures.collect::<Value>(),
    })
}

fn check(check: &Check) -> Value {
    let condition = match check {
        Check::Status => "status == 200".to_owned(),
        Check::Body => r#"body.contains("fine")"#.to_owned(),
        Check::Latency => format!("latency < {}", duration(Check::LATENCY_LIMIT)),
        Check::Field(name) => format!(r#"json("$.{name}") == "yes""#),
    };
    json!({ "name": check.name(), "expect": condition, "warn": *check == Check::Latency })
}

fn retry(retry: Retry) -> Value {
    json!({ "times": retry.times, "backoff": duration(retry.backoff) })
}

fn pause(seconds: f64) -> Option<Value> {
    (seconds > 0.0).then(|| json!({ "pause": duration(seconds) }))
}

fn threshold(test: &Test, threshold: &Threshold) -> Value {
    let scope = &threshold.scope;
    let full_name = |step: &String| Some(format!("{}/{step}", test.workflow_of(step)?.name));
    let during = scope.during.as_ref();
    let mut keys = json!({
        "expect": expression(threshold, ""),
        "workflow": scope.workflow,
        "step": scope.steps.iter().map(full_name).collect::<Value>(),
        "tags": { "kind": scope.tag },
        "during": during.map(|range| format!("{}..{}", duration(range.start), duration(range.end))),
    });

    match &threshold.metric {
        Metric::Status(status) => keys["status"] = status.to_string().into(),
        Metric::Checks(Some(check)) => keys["check"] = check.name().into(),
        _ => {}
    }
    keys
}
