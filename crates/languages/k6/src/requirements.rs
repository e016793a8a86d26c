//! Maximum duration and VUs of a test, as `k6 inspect --execution-requirements` computes them.

use std::time::Duration;

use hyperscale_plan::{Load, Stage};

use crate::scenario::Scenario;

/// Number of VUs, and the start and end of their reservation.
type Reservation = (u32, Duration, Duration);

/// The longest duration, and the most VUs that are reserved at once.
pub(crate) fn of(scenarios: &[Scenario]) -> (Duration, i64) {
    let mut changes: Vec<(Duration, i64)> = Vec::new();
    for scenario in scenarios {
        for (vus, from, until) in reservations(scenario) {
            changes.push((scenario.start + from, vus.into()));
            changes.push((scenario.start + until, -i64::from(vus)));
        }
    }
    // At one instant, VUs are released before others are reserved.
    changes.sort_unstable();
    let reserved = changes.iter().scan(0, |vus, (_, change)| {
        *vus += change;
        Some(*vus)
    });
    (changes.last().map_or(Duration::ZERO, |(at, _)| *at), reserved.max().unwrap_or(0))
}

fn reservations(Scenario { load, graceful_stop, .. }: &Scenario) -> Vec<Reservation> {
    let end = load.duration() + *graceful_stop;
    match load {
        Load::RampingVus { start_vus, stages, graceful_ramp_down, .. } => {
            of_ramp(*start_vus, stages, *graceful_ramp_down, end)
        }
        Load::ExternallyControlled { max_vus, duration, .. } => {
            vec![(*max_vus, Duration::ZERO, *duration)]
        }
        _ => vec![(load.vus_max(), Duration::ZERO, end)],
    }
}

/// A VU is reserved from when the ramp reaches its number until `grace` after the ramp drops below
/// it.
fn of_ramp(start: u32, stages: &[Stage<u32>], grace: Duration, end: Duration) -> Vec<Reservation> {
    let mut over = Vec::new();
    let mut latest = vec![(1, Duration::ZERO, end); start as usize];
    let (mut begin, mut from) = (Duration::ZERO, start);
    for stage in stages {
        let steps = stage.to.abs_diff(from);
        for step in 1..=steps {
            let at = begin + stage.over.saturating_mul(step) / steps;
            if stage.to < from {
                latest[(from - step) as usize].2 = end.min(at + grace);
                continue;
            }
            match latest.get_mut((from + step - 1) as usize) {
                Some((_, _, until)) if *until >= at => *until = end,
                Some(earlier) => over.push(std::mem::replace(earlier, (1, at, end))),
                None => latest.push((1, at, end)),
            }
        }
        (begin, from) = (begin + stage.over, stage.to);
    }
    [over, latest].concat()
}
