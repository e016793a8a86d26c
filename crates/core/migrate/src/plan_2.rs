//! Plans of format 2, which releases up to 0.3.0 compiled.

use hyperscale_plan::{
    Action, BuildRole, CoreSpread, JsonTemplate, PLAN_FORMAT, Plan, Policies, RuntimeName,
    TimeBase, walk,
};
use serde_json::{Value, json};

use crate::ReadError;

type Keys = Vec<(String, JsonTemplate)>;

/// Converts a plan of format 2, and that of its old build. Other plans stay as they are.
pub(crate) fn convert(plan: &mut Plan) -> Result<(), ReadError> {
    if plan.format != 2 {
        return Ok(());
    }
    plan.format = PLAN_FORMAT;

    // No compiler of scripts or locustfiles has ever stated the default policies.
    let retired = plan.policies.retired;
    if plan.policies == (Policies { retired, ..Policies::default() }) {
        plan.policies = Policies { retired, ..implied_policies(plan) };
    }

    let mut outcome = Ok(());
    for workflow in &mut plan.workflows {
        walk::steps_mut(workflow, &mut |step| {
            if let Action::Request(request) = &mut step.action
                && let JsonTemplate::Object(keys) = &mut request.call.keys
                && request.call.protocol == "http"
                && outcome.is_ok()
            {
                outcome = convert_base(keys).and_then(|()| convert_events(keys));
            }
        });
    }
    outcome?;

    match &mut plan.run.build {
        Some(BuildRole::New(pairing)) => convert(&mut pairing.plan),
        Some(BuildRole::Old) | None => Ok(()),
    }
}

/// Releases up to 0.2.0 stated no policies. These values describe what those releases did, so they
/// must not follow the compilers.
fn implied_policies(plan: &Plan) -> Policies {
    if plan.uses_runtime(RuntimeName::K6) {
        Policies {
            fails_only_by_thresholds: true,
            time_base: TimeBase::WholeTest,
            records_own_metrics: true,
            once_is_lifecycle: true,
            ..Policies::default()
        }
    } else if plan.uses_runtime(RuntimeName::Locust) {
        Policies {
            time_base: TimeBase::UntilLastVu,
            core_spread: CoreSpread::SameMixOnEachCore,
            names_requests_at_run_time: true,
            has_external_requests: true,
            iterations_are_tasks: true,
            ..Policies::default()
        }
    } else {
        Policies::default()
    }
}

/// Format 2 tells the URL of a target from that of a link by a trailing slash.
fn convert_base(keys: &mut Keys) -> Result<(), ReadError> {
    let Some(base) = constant(keys, "base") else { return Ok(()) };

    let url: String = serde_json::from_str(base)?;
    *base = match url.strip_suffix('/') {
        Some(target) => json!({ "target": target }),
        None => json!({ "link": url }),
    }
    .to_string();
    Ok(())
}

/// Format 2 has `having` beside `events`, and not in it.
fn convert_events(keys: &mut Keys) -> Result<(), ReadError> {
    let Some(having) = constant(keys, "having") else { return Ok(()) };
    let having: Value = serde_json::from_str(having)?;
    keys.retain(|(name, _)| name != "having");

    let events = constant(keys, "events").ok_or(ReadError::Field("events"))?;
    let mut limit: Value = serde_json::from_str(events)?;
    crate::put(&mut limit, "having", having)?;
    *events = limit.to_string();
    Ok(())
}

/// The JSON text of a key without placeholders.
fn constant<'k>(keys: &'k mut Keys, name: &str) -> Option<&'k mut String> {
    keys.iter_mut().find_map(|(key, value)| match value {
        JsonTemplate::Constant(json) if key == name => Some(json),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use hyperscale_yaml::{CompileOptions, compile, no_scripts};

    use super::*;

    const TEST: &str = "
target: http://shop.test/api
vars: { paths: [ /a, /b ] }
workflows:
  main:
    load: once
    steps:
      - get: /events
        events: { count: 2, having: $.delta }
        capture: { next: { header: link } }
      - get: ${next}
      - get: ${pick(vars.paths)}
";

    #[test]
    fn a_converted_plan_equals_that_of_the_same_test_file() {
        let options = CompileOptions {
            protocols: Default::default(),
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|path, _| Err(format!("no file {path}").into()),
            read_script: &no_scripts,
        };
        let compiled = compile(TEST.as_bytes(), &options).unwrap().plan;
        let mut stored = String::from_utf8(compiled.to_bytes()).unwrap();
        for (today, format_2) in [
            (format!(r#""format":{PLAN_FORMAT}"#).as_str(), r#""format":2"#),
            (r#"{\"link\":\"http://shop.test/api\"}"#, r#"\"http://shop.test/api\""#),
            (r#"{\"target\":\"http://shop.test/api\"}"#, r#"\"http://shop.test/api/\""#),
            (r#",\"having\":\"/delta\"}"}]"#, r#"}"}],["having",{"constant":"\"/delta\""}]"#),
        ] {
            assert!(stored.contains(today), "{stored} lacks {today}");
            stored = stored.replace(today, format_2);
        }

        assert_eq!(crate::plan(stored.as_bytes()).unwrap(), compiled);
    }
}
