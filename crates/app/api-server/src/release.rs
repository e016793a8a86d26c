//! Refuses clients of other releases, whose plans the workers would misread.

use axum::http::{HeaderMap, StatusCode};
use hyperscale_api::{PLAN_FORMAT_HEADER, Problem};
use hyperscale_model::RELEASE;
use hyperscale_plan::{DecodePlanError, OtherPlanFormat, PLAN_FORMAT, Plan};
use serde_json::value::RawValue;

/// Checks the format that a command of Hyperscale names. Other clients name none.
pub(crate) fn check_client(headers: &HeaderMap) -> Result<(), Problem> {
    let format = headers.get(PLAN_FORMAT_HEADER).and_then(|text| text.to_str().ok()?.parse().ok());
    format.map_or(Ok(()), OtherPlanFormat::check).map_err(refusal)
}

/// Reads and validates the plan of a submission.
pub(crate) fn read_plan(json: &RawValue) -> Result<Plan, Problem> {
    let status = StatusCode::UNPROCESSABLE_ENTITY;
    Plan::from_bytes(json.get().as_bytes()).map_err(|error| match error {
        DecodePlanError::OtherFormat(format) => refusal(format),
        DecodePlanError::Malformed(error) => Problem::new(
            status,
            "bad-body",
            &format!("the plan does not match the schema: {error}"),
        ),
        _ => Problem::new(status, "bad-plan", &error.to_string()),
    })
}

fn refusal(OtherPlanFormat(format): OtherPlanFormat) -> Problem {
    let (age, advice) = if format < PLAN_FORMAT {
        ("an earlier", format!("use Hyperscale {RELEASE}"))
    } else {
        ("a later", format!("upgrade the cluster, or use Hyperscale {RELEASE}"))
    };
    let message = format!(
        "this client is of {age} release than the gate: its plans have format {format}, and the \
         gate's have format {PLAN_FORMAT}; {advice}"
    );
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "other-release", &message)
}
