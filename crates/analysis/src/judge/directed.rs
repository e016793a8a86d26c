//! The commands of a director stand in for the stages of a ramp.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Load, Plan, PlannedLoad, Rounding, Stage};
use hyperscale_record::RunRecord;

use crate::timeline::Timeline;

/// The plan with the stages that the director has set. A planned load that it has only taken over
/// gets none, because such a job is like a scaled one.
pub(super) fn plan_with_directed_stages(record: &RunRecord<'_>, timeline: &Timeline<'_>) -> Plan {
    let mut plan = record.plan_as_run();
    let mut loads = record.plan.workflows.iter().map(|workflow| &workflow.load);
    if record.commands.vu_records().is_empty()
        || !loads.all(|load| matches!(load, Load::ExternallyControlled { .. }))
    {
        return plan;
    }

    for (workflow, index) in plan.workflows.iter_mut().zip((0..).map(WorkflowIndex)) {
        if let Some(planned) = timeline.planned_load(index) {
            workflow.load = directed_ramp(&planned);
        }
    }
    plan
}

/// The ramp that commands have made of a constant load.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs fit in a u32")]
fn directed_ramp(planned: &PlannedLoad<'_>) -> Load {
    let mut stages = Vec::new();
    for segment in planned.segments(Duration::ZERO..Duration::MAX) {
        let to = segment.to.round() as u32;
        stages.push(Stage { to, over: Duration::ZERO });
        stages.push(Stage { to, over: segment.time.end.saturating_sub(segment.time.start) });
    }

    Load::RampingVus {
        start_vus: planned.schedule().vus_at(Duration::ZERO).unwrap_or(0),
        stages,
        graceful_ramp_down: Duration::ZERO,
        rounding: Rounding::Nearest,
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::ScaleLevel;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn commands_become_steps_that_count_from_the_start_of_the_load() {
        let load = Load::ExternallyControlled { vus: 0, max_vus: 1, duration: 6 * SECOND };
        let mut planned = PlannedLoad::new(&load, 10 * SECOND);
        for (second, vus) in [(11_u32, 5), (13, 20), (14, 2)] {
            planned.change_level(second * SECOND, Some(ScaleLevel::Directed(vus)).into());
        }

        let ramp = directed_ramp(&planned);

        let middles = (0..6_u32).map(|second| second * SECOND + SECOND / 2);
        let vus: Vec<u32> = middles.filter_map(|at| ramp.vus_at(at)).collect();
        assert_eq!(vus, [0, 5, 5, 20, 2, 2]);
        assert_eq!(ramp.duration(), load.duration());
    }
}
