//! The VUs that an arrival rate needs for its think time. A VU that pauses cannot start another
//! iteration, so 3 iterations per second with a pause of 15 s occupy 45 VUs.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::limits::VUS_MAX;
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Load, Plan, ThinkTime, Workflow};

use super::Compiler;
use super::fields::Fields;
use super::load::{DEFAULT_VUS_MAX, ceil_u32};
use crate::diagnostics::{Draft, Span};

/// The number of points in time at which a load is searched for its busiest period.
const SAMPLES: u32 = 200;

/// The margin for the bursts of random arrivals, in standard deviations of the number of VUs.
const BURST_DEVIATIONS: f64 = 4.0;

impl<'n> Compiler<'n> {
    /// Raises each default `max_vus` by the VUs that pause, and warns of limits that are too low.
    pub(super) fn allow_for_think_time(&mut self, file: Fields<'n>, plan: &mut Plan) {
        // After an error, a load may be only a default.
        if self.collector.has_errors() {
            return;
        }

        for index in (0..).map(WorkflowIndex).take(plan.workflows.len()) {
            // Additional VUs would need additional rows, without which the test is refused.
            let is_limited_by_rows = plan.vus_own_unique_rows(index);
            let workflow = &mut plan.workflows[usize::from(index.0)];
            let fields = file.below("workflows").below(&workflow.name);
            let written = fields.below("load").entry("max_vus");

            if written.is_none() && !is_limited_by_rows {
                add_pausing_vus(workflow);
            }
            if let Some((key, _)) = written.or(fields.entry("load")) {
                self.warn_of_too_few_vus(workflow, key.span);
            }
        }
    }

    fn warn_of_too_few_vus(&mut self, workflow: &Workflow, span: Span) {
        let pause = ThinkTime::of(&workflow.steps).mean_min;
        let limit = workflow.load.vus_max();
        let needed = vus_needed(&workflow.load, pause);
        if needed <= u64::from(limit) {
            return;
        }

        let rate = (workflow.load.peak_rate().unwrap_or_default() * 1e3).round() / 1e3;
        let message = format!(
            "iterations pause for {}, so {rate}/s needs at least {needed} VUs, but `max_vus` is {limit}",
            show_duration(pause)
        );
        let advice = "raise `max_vus`, or iterations will be dropped however fast the target is";

        // The warning about a slow target would suggest a number that ignores the pauses.
        self.collector.forget_warnings_at(span);
        self.collector.push(Draft::warning(span, message).note(advice).link("load"));
    }
}

fn add_pausing_vus(workflow: &mut Workflow) {
    let Some(peak) = workflow.load.peak_rate() else { return };
    let duration = workflow.load.duration();
    let vus_for = |pause: Duration| peak * pause.min(duration).as_secs_f64();

    // A new VU runs its setup before its first iteration.
    let setup = ThinkTime::of(&workflow.vu_setup);
    let iteration = ThinkTime::of(&workflow.steps);
    let possible = vus_for(iteration.longest.saturating_add(setup.longest));
    // The usual limit on the default gives way only to VUs that are certain to be needed.
    let pausing = possible.min(f64::from(DEFAULT_VUS_MAX)).max(vus_for(iteration.mean_min));
    let margin = if workflow.load.is_poisson() { BURST_DEVIATIONS * pausing.sqrt() } else { 0.0 };

    if let Load::ConstantArrivalRate { max_vus, .. } | Load::RampingArrivalRate { max_vus, .. } =
        &mut workflow.load
    {
        *max_vus = max_vus.saturating_add(ceil_u32(pausing + margin)).min(VUS_MAX);
    }
}

/// Returns the VUs that an arrival rate needs if the target responds at once: one for each start
/// within a pause, and one for the next start. A short spike needs fewer than its peak suggests.
fn vus_needed(load: &Load, pause: Duration) -> u64 {
    // The starts of a recorded session share a VU.
    let Some(arrivals) = load.arrivals().filter(|_| load.recording().is_none()) else { return 0 };

    let pause = pause.min(load.duration());
    let latest_begin = load.duration().saturating_sub(pause);
    let periods = (0..=SAMPLES).map(|sample| latest_begin / SAMPLES * sample);
    let starts = periods.map(|begin| arrivals.area_at(begin + pause) - arrivals.area_at(begin));

    // The small addend rounds an exact number of starts up to the next VU too.
    let needed = ceil_u32(starts.fold(0.0, f64::max) + 1e-6);
    u64::from(needed).min(arrivals.total())
}
