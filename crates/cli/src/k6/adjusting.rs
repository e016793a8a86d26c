//! Applies `--workflow`, `--threshold`, and `--smoke` to a script.

use hyperscale_k6::{Dialect, Loaded, Script, leave_out_thresholds};
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::Compiled;

use super::{compile, warn};
use crate::flags::load::LoadArgs;

/// Compiles the selected scenarios of a script, with the thresholds that the flags ask for.
pub(super) fn compile_adjusted(
    mut loaded: Loaded,
    args: &LoadArgs,
) -> Result<(Compiled, Script), Failure> {
    refuse_replaced_rate(&loaded, args)?;
    let absent = loaded.select_workflows(&args.adjust.workflows).map_err(Failure::invalid)?;
    let (mut compiled, script) = compile(loaded, Dialect::Own, &args.overrides())?;

    let plan = &mut compiled.plan;
    if args.rate.is_some() {
        plan.policies.reuses_idle_vus = true;
    }
    if args.smoke && !args.script.no_thresholds {
        plan.thresholds = script.smoke_thresholds();
    }
    warn(&leave_out_thresholds(plan, &absent));
    for threshold in args.added_thresholds() {
        script.add_threshold(plan, &threshold).map_err(Failure::invalid)?;
    }
    Ok((compiled, script))
}

/// As in k6, `--duration` replaces all scenarios with VUs that send as fast as they can. That must
/// not happen to a scenario whose rate protects its target.
fn refuse_replaced_rate(loaded: &Loaded, args: &LoadArgs) -> Result<(), Failure> {
    let is_unlimited = args.duration.is_some()
        && args.rate().is_none()
        && args.iterations.is_none()
        && !args.smoke;
    match loaded.scenario_with_rate(&args.adjust.workflows) {
        Some(name) if is_unlimited => Err(Failure::invalid(format!(
            "--vus and --duration would replace the rate of the scenario `{name}` with VUs that send \
             as fast as they can; add --rate, or change the scenario in the script"
        ))),
        Some(_) | None => Ok(()),
    }
}
