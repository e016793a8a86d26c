//! Turns the test of a finished run into a draft that repeats it.

use axum::Json;
use axum::extract::{Extension, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use hyperscale_api::{Problem, StoredTest};
use hyperscale_plan::{Argument, blanks};
use hyperscale_results::JobResult;

use crate::handlers::{JobPath, result_of};
use crate::{Api, Caller};

const NOT_RECORDED: &str = "An earlier release started this run, and did not record its flags and \
    variables. Its target and its load may have been other than those below.";

pub(crate) async fn show(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    JobPath(job): JobPath,
) -> Result<Response, Problem> {
    let result = result_of(&api, client, job).await?;
    let test = stored_test(&result).ok_or_else(|| {
        let message =
            "only YAML test files are stored with their results; use the run's `Repeat` command";
        Problem::new(StatusCode::NOT_FOUND, "not-found", message)
    })?;
    Ok(Json(test).into_response())
}

fn stored_test(JobResult { plan, summary, .. }: &JobResult) -> Option<StoredTest> {
    let mut test = StoredTest { text: plan.source.clone()?, ..StoredTest::default() };
    let Some(invocation) = &plan.invocation else {
        test.missing.push(NOT_RECORDED.to_owned());
        return Some(test);
    };

    for change in &invocation.changes {
        let Argument { name, value, secret } = change;
        let label = value.as_deref().unwrap_or_default();
        match (name.as_str(), secret) {
            ("--set", Some(secret)) if !label.is_empty() => {
                test.sets.push(format!("{label}{}", blanks::named(secret)))
            }
            ("--set", None) => test.sets.push(label.to_owned()),
            ("--threshold", None) => test.thresholds.push(label.to_owned()),
            ("--workflow", None) => test.workflows.push(label.to_owned()),
            _ => test.missing.push(format!("The run had `{change}`, which is not repeated here.")),
        }
    }
    if !test.sets.iter().any(|set| set.starts_with("run.seed=")) {
        test.sets.push(format!("run.seed={}", plan.run.seed_of(summary.job)));
    }

    // Without its file, a test would get a default name, and be compared with unrelated runs.
    let names_itself = test.text.lines().any(|line| line.starts_with("name:"));
    if !names_itself && !test.sets.iter().any(|set| set.starts_with("name=")) {
        let name = plan.name.trim_end_matches(" (smoke run)");
        test.sets.push(format!("name={}", serde_json::json!(name)));
    }

    for Argument { name, value, secret } in &invocation.variables {
        match secret {
            None => test.variables.extend(value.clone().map(|value| (name.clone(), value))),
            // The compiler itself asks for a blank, but would use the default of a variable.
            Some(_) if blanks::is_blank(name) => {}
            Some(_) => test.private_variables.push(name.clone()),
        }
    }

    if plan.pairing().is_some() {
        test.missing
            .push("The run also tested an old build, which is not repeated here.".to_owned());
    }
    if plan.run.searching.is_some() {
        test.missing
            .push("The run was part of a capacity search, which is not repeated here.".to_owned());
    }
    Some(test)
}
