//! Writes a test as a k6 script. It has no retries, captures, tokens, or chats.

use serde_json::{Map, Value, json};

use super::{duration, filters};
use crate::case::{Aggregate, Check, Load, Metric, Profile, Test, Threshold, Workflow, paths};

const SCRIPT: &str = "\
import http from 'k6/http';
import { check, sleep } from 'k6';

export const options = $OPTIONS;
const workflows = $WORKFLOWS;
let isLoggedIn = false;

function send(method, name, timeout) {
  const url = `$URL/${name}?vu=${__VU}&iteration=${__ITER}`;
  return http.request(method, url, null, { timeout, tags: { name } });
}

export default function () {
  const { hasLogin, steps, pause } = workflows[__ENV.WORKFLOW];
  if (hasLogin && !isLoggedIn) isLoggedIn = send('POST', 'login', '30s').status === 200;

  for (const step of hasLogin && !isLoggedIn ? [] : steps) {
    const response = send(step.method, step.name, step.timeout);
    for (const field of response.status === 200 ? step.fields : []) {
      check(response, { [field]: () => response.json(field) === 'yes' });
    }
    if (step.pause) sleep(step.pause);
  }
  if (pause) sleep(pause);
}
";

pub(super) fn text(test: &Test, url: &str) -> String {
    let by_name = |value_of: fn(&Test, &Workflow) -> Value| -> Map<String, Value> {
        test.workflows.iter().map(|each| (each.name.clone(), value_of(test, each))).collect()
    };
    let thresholds = test.thresholds.iter().map(|each| (metric(each), json!([condition(each)])));
    let options =
        json!({ "scenarios": by_name(scenario), "thresholds": thresholds.collect::<Value>() });

    let mut script = SCRIPT
        .replace("$OPTIONS", &format!("{options:#}"))
        .replace("$WORKFLOWS", &format!("{:#}", Value::from(by_name(|_, each| iteration(each)))))
        .replace("$URL", url);
    for (name, pause) in [(paths::SETUP, test.setup), (paths::TEARDOWN, test.teardown)] {
        if let Some(pause) = pause {
            let body = format!("http.post('{url}/{name}'); sleep({pause});");
            script += &format!("\nexport function {name}() {{ {body} }}\n");
        }
    }
    script
}

fn iteration(workflow: &Workflow) -> Value {
    let steps = workflow.steps.iter().map(|step| {
        json!({
            "method": step.method(),
            "name": step.name,
            "timeout": duration(step.timeout),
            "fields": step.checks.iter().map(Check::name).collect::<Value>(),
            "pause": step.pause_after,
        })
    });
    json!({ "hasLogin": workflow.has_login, "steps": steps.collect::<Value>(), "pause": workflow.pause })
}

fn scenario(test: &Test, workflow: &Workflow) -> Value {
    let mut scenario = executor(&workflow.load);
    scenario["env"] = json!({ "WORKFLOW": workflow.name });
    if let Some(seconds) = workflow.graceful_stop {
        scenario["gracefulStop"] = duration(seconds).into();
    }

    // A scenario cannot wait for another, so it starts when the first one should have ended.
    let first = test.main();
    let wait = match first.load {
        _ if !workflow.follows_first => 0.0,
        Load::Iterations { each, .. } => f64::from(each) * first.think_time(),
        _ => first.load.duration(),
    };
    scenario["startTime"] = duration(wait + workflow.start_after).into();
    scenario
}

fn executor(load: &Load) -> Value {
    let seconds = duration(load.duration());
    match load {
        Load::Rate { profile, max_vus } => {
            let enough = profile.peak() * (profile.duration() as u32 + 1);
            let mut executor = if profile.is_constant() {
                json!({ "executor": "constant-arrival-rate", "rate": profile.start, "duration": seconds })
            } else {
                let stages = stages(profile);
                json!({ "executor": "ramping-arrival-rate", "startRate": profile.start, "stages": stages })
            };
            executor["preAllocatedVUs"] = profile.peak().into();
            executor["maxVUs"] = max_vus.unwrap_or(enough).into();
            executor
        }
        Load::Vus { profile, .. } if profile.is_constant() => {
            json!({ "executor": "constant-vus", "vus": profile.start, "duration": seconds })
        }
        Load::Vus { profile, graceful_ramp_down } => json!({
            "executor": "ramping-vus",
            "startVUs": profile.start,
            "stages": stages(profile),
            "gracefulRampDown": duration(graceful_ramp_down.unwrap_or(30.0)),
        }),
        Load::Iterations { vus, each, are_shared, .. } => json!({
            "executor": if *are_shared { "shared-iterations" } else { "per-vu-iterations" },
            "vus": vus,
            "iterations": if *are_shared { vus * each } else { *each },
            "maxDuration": seconds,
        }),
    }
}

fn stages(profile: &Profile) -> Value {
    let stages = profile.stages.iter();
    stages.map(|stage| json!({ "target": stage.to, "duration": duration(stage.seconds) })).collect()
}

pub(super) fn metric(threshold: &Threshold) -> String {
    let name = match &threshold.metric {
        Metric::Latency => "http_req_duration",
        Metric::Failed => "http_req_failed",
        Metric::Requests | Metric::Status(_) => "http_reqs",
        other => unreachable!("no family gives a k6 script a threshold on {other:?}"),
    };
    format!("{name}{}", filters(threshold, "scenario", ':'))
}

pub(super) fn condition(threshold: &Threshold) -> String {
    let limit = threshold.limit;
    let millis = (limit * 1_000.0).round();
    match threshold.aggregate {
        Aggregate::Percentile(50) => format!("med<{millis}"),
        Aggregate::Percentile(percent) => format!("p({percent})<{millis}"),
        Aggregate::Average => format!("avg<{millis}"),
        Aggregate::Max => format!("max<{millis}"),
        Aggregate::Fraction => format!("rate<{limit}"),
        Aggregate::CountBelow => format!("count<{limit}"),
        Aggregate::CountAtLeast => format!("count>={limit}"),
    }
}
