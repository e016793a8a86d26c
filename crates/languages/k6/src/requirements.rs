//! Maximum duration and VUs of a test, as `k6 inspect --execution-requirements` computes them.

use std::time::Duration;

use hyperscale_plan::{Load, Stage};

use crate::scenario::Scenario;

/// What a test needs at most.
pub(crate) struct Requirements {
    /// The time until the last graceful stop ends.
    pub(crate) duration: Duration,
    /// The most VUs that are reserved at once.
    pub(crate) vus: i64,
}

impl Requirements {
    pub(crate) fn of(scenarios: &[Scenario]) -> Self {
        let mut changes: Vec<(Duration, i64)> = Vec::new();
        for scenario in scenarios {
            for Reservation { vus, from, until } in reservations(scenario) {
                changes.push((scenario.start + from, vus.into()));
                changes.push((scenario.start + until, -i64::from(vus)));
            }
        }
        // At one instant, VUs are released before others are reserved.
        changes.sort_unstable();

        let mut required = Self { duration: Duration::ZERO, vus: 0 };
        let mut reserved = 0;
        for (time, change) in changes {
            reserved += change;
            required.vus = required.vus.max(reserved);
            required.duration = time;
        }
        required
    }
}

/// VUs that other scenarios cannot use for a while. Times count from the start of the scenario.
#[derive(Clone, Copy)]
struct Reservation {
    vus: u32,
    from: Duration,
    until: Duration,
}

fn reservations(Scenario { load, graceful_stop, .. }: &Scenario) -> Vec<Reservation> {
    let end = load.duration() + *graceful_stop;
    match load {
        Load::RampingVus { start_vus, stages, graceful_ramp_down, .. } => {
            ramp_reservations(*start_vus, stages, *graceful_ramp_down, end)
        }
        // k6 has no graceful stop for this executor.
        Load::ExternallyControlled { max_vus, duration, .. } => {
            vec![Reservation { vus: *max_vus, from: Duration::ZERO, until: *duration }]
        }
        _ => vec![Reservation { vus: load.vus_max(), from: Duration::ZERO, until: end }],
    }
}

/// Follows a ramp one VU at a time. A VU is reserved from when the ramp reaches its number until
/// `grace` after the ramp drops below it, or until the `end` of the scenario.
fn ramp_reservations(
    start_vus: u32,
    stages: &[Stage<u32>],
    grace: Duration,
    end: Duration,
) -> Vec<Reservation> {
    let reserve_from = |from| Reservation { vus: 1, from, until: end };
    let mut latest_by_vu = vec![reserve_from(Duration::ZERO); start_vus as usize];
    let mut expired = Vec::new();

    let mut stage_start = Duration::ZERO;
    let mut vus_before = start_vus;
    for stage in stages {
        let steps = stage.to.abs_diff(vus_before);
        for step in 1..=steps {
            let now = stage_start + stage.over.saturating_mul(step) / steps;
            if stage.to < vus_before {
                latest_by_vu[(vus_before - step) as usize].until = end.min(now + grace);
                continue;
            }

            match latest_by_vu.get_mut((vus_before + step - 1) as usize) {
                // The VU is needed again within its grace period, so it is never released.
                Some(latest) if latest.until >= now => latest.until = end,
                Some(latest) => expired.push(std::mem::replace(latest, reserve_from(now))),
                None => latest_by_vu.push(reserve_from(now)),
            }
        }
        stage_start += stage.over;
        vus_before = stage.to;
    }
    [expired, latest_by_vu].concat()
}
