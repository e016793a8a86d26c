//! Converts `--vus`, `--duration`, `--rate`, `--iterations`, and `--stage` into a workflow's
//! `load`.
//!
//! Loads are written as JSON, which the compiler reads as YAML.

use hyperscale_plan::{Load, LoadKind, Plan, Workflow};
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::{Compiled, Diagnostic, Severity};
use serde_json::{Value, json};

use super::request_rate::iteration_rate;
use crate::flags::load::LoadArgs;

/// The defaults of `--vus` and `--duration` for a URL.
const URL_VUS_DEFAULT: u32 = 10;
const URL_DURATION_DEFAULT: &str = "10s";

const ITERATIONS_WITH_RATE: &str = "--iterations and --rate exclude each other; use either";

/// Refuses two rates, of which one would be ignored.
fn refuse_two_rates(args: &LoadArgs) -> Result<(), Failure> {
    if args.rate.is_some() && args.rps.is_some() {
        return Err(Failure::invalid("--rps and --rate exclude each other; use either"));
    }
    Ok(())
}

pub(super) fn has_load_flags(args: &LoadArgs) -> bool {
    args.vus.is_some()
        || args.duration.is_some()
        || args.rate().is_some()
        || args.iterations.is_some()
        || !args.script.stages.is_empty()
}

/// Returns the `load` of the test that is generated for a URL. Each iteration is one request.
pub(super) fn load_for_url(args: &LoadArgs) -> Result<Value, Failure> {
    refuse_two_rates(args)?;
    if let Some(load) = ramping_load(args)? {
        return Ok(load);
    }

    let vus = args.vus.unwrap_or(URL_VUS_DEFAULT);
    let duration = args.duration.as_deref().unwrap_or(URL_DURATION_DEFAULT);
    match (args.iterations, args.rate()) {
        (Some(_), Some(_)) => Err(Failure::invalid(ITERATIONS_WITH_RATE)),
        (Some(total), None) => Ok(shared_iterations(total, vus, args.duration.as_deref())),
        (None, Some(rate)) => {
            let mut load = arrival_rate(rate, duration);
            if let Some(max_vus) = args.vus {
                load["max_vus"] = json!(max_vus);
            }
            Ok(load)
        }
        (None, None) => Ok(json!({ "vus": vus, "duration": duration })),
    }
}

/// Converts the load flags into `PATH=VALUE` overrides for the compiled `file`, whose own load
/// supplies the values that the flags leave open.
pub(super) fn load_overrides(file: &Compiled, args: &LoadArgs) -> Result<Vec<String>, Failure> {
    refuse_two_rates(args)?;
    let workflow = workflow_to_change(&file.plan, &args.adjust.workflows)?;
    let path = format!("workflows.{}.load", workflow.name);
    if let Some(load) = ramping_load(args)? {
        return Ok(vec![format!("{path}={load}")]);
    }

    // The duration of the file's load is the sum of its stages if it is a ramp, and its
    // `max_duration` if it has a fixed number of iterations.
    let duration = match &args.duration {
        Some(duration) => duration.clone(),
        None => format!("{}ms", workflow.load.duration().as_millis()),
    };
    let vus = args.vus.unwrap_or_else(|| workflow.load.vus_max().max(1));

    let rate = match &args.rps {
        Some(rps) => Some(iteration_rate(rps, workflow)?),
        None => args.rate.clone(),
    };

    let load = match (args.iterations, rate) {
        (Some(_), Some(_)) => return Err(Failure::invalid(ITERATIONS_WITH_RATE)),
        (Some(total), None) => shared_iterations(total, vus, Some(&duration)),
        (None, Some(rate)) => {
            let mut load = arrival_rate(&rate, &duration);
            if workflow.load.is_poisson() {
                load["distribution"] = json!("poisson");
            }
            // Only an explicit limit is kept. The VUs of a closed model, or the default for another
            // rate, do not fit this rate.
            // `sets_max_vus` is one flag for the whole test, so another workflow can also set it.
            if args.vus.is_some() || file.sets_max_vus {
                load["max_vus"] = json!(vus);
            }
            load
        }
        (None, None) if args.vus.is_some() && workflow.load.kind() != LoadKind::Arrivals => {
            json!({ "executor": "constant-vus", "vus": vus, "duration": duration })
        }
        (None, None) => return overrides_within_load(workflow, &path, args),
    };
    Ok(vec![format!("{path}={load}")])
}

/// Applies `--duration` and `--vus` to a load that keeps its executor. Under a rate, `--vus` is a
/// limit, because VUs without a rate would send as fast as they can.
fn overrides_within_load(
    workflow: &Workflow,
    path: &str,
    args: &LoadArgs,
) -> Result<Vec<String>, Failure> {
    let mut sets = Vec::from_iter(args.vus.map(|vus| format!("{path}.max_vus={vus}")));
    if let Some(duration) = &args.duration {
        sets.push(format!("{path}.{}={duration}", duration_key(workflow, path)?));
    }
    Ok(sets)
}

/// Returns the workflow that the load flags apply to. There must be exactly one among those that
/// `--workflow` has `selected` (by default, all), apart from workflows that run only once.
fn workflow_to_change<'p>(plan: &'p Plan, selected: &[String]) -> Result<&'p Workflow, Failure> {
    // The plan also contains the dependencies of the selected workflows, which keep their loads.
    let candidates: Vec<&Workflow> = plan
        .workflows
        .iter()
        .filter(|workflow| selected.is_empty() || selected.contains(&workflow.name))
        .filter(|workflow| !matches!(workflow.load, Load::Once { .. }))
        .collect();

    match candidates[..] {
        [workflow] => Ok(workflow),
        [] => Err(Failure::invalid(
            "--vus, --duration, --rate, --iterations and --stage change a load, and all workflows \
             of this test or selection run once",
        )),
        [Workflow { name: first, .. }, ..] => {
            let names: Vec<&str> =
                candidates.iter().map(|workflow| workflow.name.as_str()).collect();
            let names = names.join(", ");
            Err(Failure::invalid(format!(
                "--vus, --duration, --rate, --iterations and --stage change the load of one workflow, \
                 and this test has {names}\n  \
                 to run one of them with this load: --workflow {first}\n  \
                 to run each of them once: --smoke\n  \
                 to run all and change one: --set 'workflows.{first}.load={{ vus: 50, duration: 1m }}'"
            )))
        }
    }
}

/// Returns the key that sets the duration of a workflow's load, which is at `path` in the file.
fn duration_key(workflow: &Workflow, path: &str) -> Result<&'static str, Failure> {
    let Workflow { name, load, .. } = workflow;
    match load {
        Load::ConstantVus { .. }
        | Load::ConstantArrivalRate { .. }
        | Load::ExternallyControlled { .. } => Ok("duration"),
        Load::PerVuIterations { .. } | Load::SharedIterations { .. } | Load::Once { .. } => {
            Ok("max_duration")
        }
        _ if load.recording().is_some() => Err(Failure::invalid(format!(
            "the rows of `{name}` decide its duration; change it with --set {path}.speed=2"
        ))),
        Load::RampingVus { .. } => Err(Failure::invalid(format!(
            "--duration alone cannot change the stages of `{name}`; give --vus or --rate as well, \
             or override {path}.stages"
        ))),
        Load::RampingArrivalRate { .. } => Err(Failure::invalid(format!(
            "--duration cannot change the stages of `{name}`; give --rate as well, or override \
             {path}.stages"
        ))),
    }
}

/// Returns the load of `--stage`, if that flag is given. `--vus` is then the number at the start.
fn ramping_load(args: &LoadArgs) -> Result<Option<Value>, Failure> {
    if args.script.stages.is_empty() {
        return Ok(None);
    }

    let others = [
        ("--duration", args.duration.is_some()),
        ("--rate", args.rate().is_some()),
        ("--iterations", args.iterations.is_some()),
    ];
    if let Some((other, _)) = others.iter().find(|(_, is_given)| *is_given) {
        return Err(Failure::invalid(format!(
            "--stage and {other} exclude each other; use either"
        )));
    }

    // The flag has k6's syntax, `DURATION:VUS`. A test file has other names for the two keys.
    let k6_stages =
        hyperscale_k6::parse_stages(&args.script.stages.join(",")).map_err(Failure::invalid)?;
    let stages: Value = k6_stages
        .as_array()
        .into_iter()
        .flatten()
        .map(|stage| json!({ "to": stage["target"], "over": stage["duration"] }))
        .collect();
    let start = args.vus.unwrap_or(0);
    Ok(Some(json!({ "executor": "ramping-vus", "start_vus": start, "stages": stages })))
}

/// Returns the load of `--iterations`, with no more VUs than there are iterations.
fn shared_iterations(total: u64, vus: u32, max_duration: Option<&str>) -> Value {
    let vus = u64::from(vus).min(total.max(1));
    let mut load = json!({ "executor": "shared-iterations", "vus": vus, "total": total });
    if let Some(duration) = max_duration {
        load["max_duration"] = json!(duration);
    }
    load
}

fn arrival_rate(rate: &str, duration: &str) -> Value {
    json!({ "executor": "constant-arrival-rate", "rate": rate, "duration": duration })
}

/// Names the keys of a workflow's load that have no counterpart in the load of the flags.
pub(super) fn replaced_load_warning(workflow: &Workflow, new_load: &Load) -> Option<Diagnostic> {
    let kept = shaping_keys(new_load);
    let mut lost = shaping_keys(&workflow.load);
    lost.retain(|key| !kept.contains(key));

    (!lost.is_empty()).then(|| Diagnostic {
        severity: Severity::Warning,
        message: format!(
            "the flags replace the load of `{}`, which leaves out its `{}`",
            workflow.name,
            lost.join("` and `")
        ),
        location: None,
        notes: Vec::new(),
        link: Some("load"),
    })
}

/// Returns the keys that spread a load over time.
fn shaping_keys(load: &Load) -> Vec<&'static str> {
    let mut keys = match load {
        _ if load.recording().is_some() => vec!["replay"],
        Load::RampingVus { .. } | Load::RampingArrivalRate { .. } => vec!["stages"],
        Load::ConstantArrivalRate { .. } => vec!["rate"],
        _ => Vec::new(),
    };
    if load.is_poisson() {
        keys.push("distribution");
    }
    keys
}
