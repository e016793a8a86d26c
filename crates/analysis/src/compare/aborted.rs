//! Explains runs that a threshold has stopped, as at the end of a breakpoint test.

use hyperscale_model::FailureKind;
use hyperscale_results::{RampUnit, Summary, rate};

/// Says what each run sustained, and how to compare that. Empty unless a threshold stopped a run.
pub(super) fn describe_aborted_runs(runs: [&Summary; 2]) -> Vec<String> {
    let mut clauses = Vec::new();
    if !runs.into_iter().any(is_aborted) {
        return clauses;
    }

    for (run, which) in runs.into_iter().zip(["first", "second"]) {
        if is_aborted(run) {
            let seconds = run.duration_ms / 1_000;
            clauses.push(format!("a threshold stopped the {which} run after {seconds} s"));
        }
        if let Some(load) = sustained_load(run) {
            clauses.push(format!("the {which} run sustained {load}"));
        }
    }

    clauses.push(format!(
        "to compare the highest load that passes, run this for each version of the target: \
         hyperscale capacity FILE --max-rate {} --baseline",
        max_rate_argument(runs[1])
    ));
    clauses
}

fn is_aborted(run: &Summary) -> bool {
    run.cause_kind == Some(FailureKind::Threshold)
}

fn sustained_load(run: &Summary) -> Option<String> {
    let ramp = run.ramp.as_ref()?;
    let load = ramp.holds?;
    Some(match ramp.unit {
        RampUnit::IterationsPerSecond => rate(load),
        RampUnit::Vus => format!("{load:.0} VUs"),
    })
}

/// Returns the planned peak rate, or a placeholder if the load is a number of VUs.
fn max_rate_argument(run: &Summary) -> String {
    let shapes = run.account.iter().filter_map(|account| account.shape.as_ref());
    let peak: f64 = shapes.filter(|shape| shape.is_rate).map(|shape| shape.peak).sum();
    if peak > 0.0 { format!("{}/s", peak.ceil()) } else { "RATE".to_owned() }
}

#[cfg(test)]
mod tests {
    use hyperscale_results::Ramp;

    use super::*;
    use crate::sample;

    #[test]
    fn an_aborted_ramp_shows_its_load_and_the_command_that_compares_it() {
        let completed = sample::result().summary;
        let mut aborted = completed.clone();
        aborted.cause_kind = Some(FailureKind::Threshold);
        aborted.duration_ms = 4_030;
        aborted.ramp = Some(Ramp {
            holds_in_charts: None,
            unit: RampUnit::IterationsPerSecond,
            upper_bound: None,
            holds: Some(20.0),
            fails: Some(50.0),
            ended: None,
            users: None,
            requests_per_second: None,
            reached_ms: None,
            step: None,
            search_command: None,
            text: String::new(),
        });

        let clauses = describe_aborted_runs([&aborted, &completed]);

        assert_eq!(clauses[0], "a threshold stopped the first run after 4 s");
        assert_eq!(clauses[1], "the first run sustained 20.0/s");
        assert!(clauses[2].contains("hyperscale capacity FILE --max-rate"), "{clauses:?}");
        assert_eq!(describe_aborted_runs([&completed, &completed]), Vec::<String>::new());
    }
}
