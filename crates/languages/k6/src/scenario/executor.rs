//! Translates each of k6's executors into the load of the same name, with k6's defaults.

use std::time::Duration;

use hyperscale_plan::{Distribution, Load, Rounding, Stage};
use serde_json::Value;

use super::error::ScenarioError;
use super::fields::Fields;
use crate::duration::parse_duration;

/// The default of `gracefulStop` and `gracefulRampDown`.
pub(crate) const DEFAULT_GRACE: Duration = Duration::from_secs(30);
/// The default of `maxDuration`.
const DEFAULT_MAX_DURATION: Duration = Duration::from_secs(600);

/// Returns the keys that are specific to an executor. An unknown executor has none.
pub(crate) fn executor_keys(executor: &str) -> &'static [&'static str] {
    match executor {
        "constant-vus" => &["vus", "duration"],
        "ramping-vus" => &["startVUs", "stages", "gracefulRampDown"],
        "per-vu-iterations" | "shared-iterations" => &["vus", "iterations", "maxDuration"],
        "constant-arrival-rate" => &["rate", "timeUnit", "duration", "preAllocatedVUs", "maxVUs"],
        "ramping-arrival-rate" => &["startRate", "timeUnit", "stages", "preAllocatedVUs", "maxVUs"],
        "externally-controlled" => &["vus", "maxVUs", "duration"],
        _ => &[],
    }
}

/// Parses the executor of a scenario with its settings.
pub(super) fn parse_load(fields: Fields<'_>) -> Result<Load, ScenarioError> {
    let executor = fields.text("executor").ok_or(ScenarioError::NoExecutor)?;
    // k6's rates are per `timeUnit`, and ours per second. The minimum prevents a division by zero.
    let unit_seconds =
        fields.duration("timeUnit")?.map_or(1.0, |unit| unit.as_secs_f64().max(1e-9));

    match executor {
        "constant-vus" => constant_vus(fields),
        "ramping-vus" => ramping_vus(fields),
        "per-vu-iterations" => per_vu_iterations(fields),
        "shared-iterations" => shared_iterations(fields),
        "constant-arrival-rate" => constant_arrival_rate(fields, unit_seconds),
        "ramping-arrival-rate" => ramping_arrival_rate(fields, unit_seconds),
        "externally-controlled" => externally_controlled(fields),
        other => Err(ScenarioError::UnknownExecutor(other.to_owned())),
    }
}

fn constant_vus(fields: Fields<'_>) -> Result<Load, ScenarioError> {
    Ok(Load::ConstantVus {
        vus: fields.vus("vus")?.unwrap_or(1),
        duration: required_duration(fields)?,
    })
}

fn ramping_vus(fields: Fields<'_>) -> Result<Load, ScenarioError> {
    let start_vus = fields.vus("startVUs")?.unwrap_or(1);
    let mut stages = Vec::new();
    for stage in stage_list(fields)? {
        let Stage { to, over } = parse_stage(stage)?;
        let to = u32::try_from(to).map_err(|_overflow| ScenarioError::TargetTooLarge)?;
        stages.push(Stage { to, over });
    }

    let graceful_ramp_down = fields.duration("gracefulRampDown")?.unwrap_or(DEFAULT_GRACE);
    Ok(Load::RampingVus { start_vus, stages, graceful_ramp_down, rounding: Rounding::Nearest })
}

fn per_vu_iterations(fields: Fields<'_>) -> Result<Load, ScenarioError> {
    Ok(Load::PerVuIterations {
        vus: fields.vus("vus")?.unwrap_or(1),
        iterations: fields.integer("iterations")?.unwrap_or(1),
        max_duration: fields.duration("maxDuration")?.unwrap_or(DEFAULT_MAX_DURATION),
    })
}

fn shared_iterations(fields: Fields<'_>) -> Result<Load, ScenarioError> {
    let total = fields.integer("iterations")?.unwrap_or(1);
    let vus = fields.vus("vus")?.unwrap_or(1);
    if total < u64::from(vus) {
        return Err(ScenarioError::TooFewIterations { vus, total });
    }

    let max_duration = fields.duration("maxDuration")?.unwrap_or(DEFAULT_MAX_DURATION);
    Ok(Load::SharedIterations { vus, total, max_duration })
}

fn constant_arrival_rate(fields: Fields<'_>, unit_seconds: f64) -> Result<Load, ScenarioError> {
    Ok(Load::ConstantArrivalRate {
        rate: fields.number("rate")?.ok_or(ScenarioError::NoRate)? / unit_seconds,
        duration: required_duration(fields)?,
        max_vus: max_vus_of_rate(fields)?,
        distribution: Distribution::Even,
    })
}

#[expect(clippy::cast_precision_loss, reason = "rates are far below 2^53")]
fn ramping_arrival_rate(fields: Fields<'_>, unit_seconds: f64) -> Result<Load, ScenarioError> {
    let start_rate = fields.number("startRate")?.unwrap_or(0.0) / unit_seconds;
    let mut stages = Vec::new();
    for stage in stage_list(fields)? {
        let Stage { to, over } = parse_stage(stage)?;
        stages.push(Stage { to: to as f64 / unit_seconds, over });
    }

    let max_vus = max_vus_of_rate(fields)?;
    Ok(Load::RampingArrivalRate { start_rate, stages, max_vus, distribution: Distribution::Even })
}

fn externally_controlled(fields: Fields<'_>) -> Result<Load, ScenarioError> {
    let vus = fields.vus("vus")?.unwrap_or(1);
    let max_vus = fields.vus("maxVUs")?.unwrap_or(vus);
    Ok(Load::ExternallyControlled { vus, max_vus, duration: required_duration(fields)? })
}

fn required_duration(fields: Fields<'_>) -> Result<Duration, ScenarioError> {
    fields.duration("duration")?.ok_or_else(|| ScenarioError::NoDuration {
        executor: fields.text("executor").unwrap_or_default().to_owned(),
    })
}

/// Returns the larger of `preAllocatedVUs` and `maxVUs`, and at least 1. One of them must be given.
fn max_vus_of_rate(fields: Fields<'_>) -> Result<u32, ScenarioError> {
    let preallocated = fields.vus("preAllocatedVUs")?;
    let larger = preallocated.max(fields.vus("maxVUs")?).ok_or(ScenarioError::NoPreallocatedVus)?;
    Ok(larger.max(1))
}

fn stage_list(fields: Fields<'_>) -> Result<&[Value], ScenarioError> {
    match fields.get("stages") {
        Some(Value::Array(stages)) => Ok(stages),
        _ => Err(ScenarioError::NoStages),
    }
}

fn parse_stage(stage: &Value) -> Result<Stage<u64>, ScenarioError> {
    let stage = stage.as_object().ok_or(ScenarioError::InvalidStage)?;
    let over = match stage.get("duration") {
        Some(duration) => parse_duration(duration).map_err(ScenarioError::StageDuration)?,
        None => Duration::ZERO,
    };
    let to = Fields::new(stage).integer("target")?.ok_or(ScenarioError::NoTarget)?;
    Ok(Stage { to, over })
}
