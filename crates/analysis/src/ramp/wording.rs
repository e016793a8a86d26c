//! Puts the result of a ramp into a sentence.

use hyperscale_results::RampEnd;
use hyperscale_wording::load_text;

use super::problem::Problem;
use super::{EvaluatedRamp, Level};

/// The result if periods passed, but only before the load had reached the last step.
const NO_LOAD_CONFIRMED: &str = "Iterations took too long for the ramp to confirm any load";

impl EvaluatedRamp<'_> {
    /// `is_capped` says that the thresholds also passed well above `holds`.
    pub(super) fn describe(
        &self,
        holds: Option<f64>,
        end: RampEnd,
        step: Option<&str>,
        is_capped: bool,
    ) -> String {
        let exceptions = self.describe_exceptions();
        let has_steps = self.result.summary.steps.len() > 1;
        let place = step.filter(|_| has_steps).map(|step| format!(", first in `{step}`"));
        let what = self.problem().map(|problem| problem.clause() + &place.unwrap_or_default());

        let Some(holds) = holds else { return self.describe_without_pass(what) };
        let held = format!("Thresholds passed up to {}", load_text(self.curve.scale(), holds));
        match (end, what) {
            (RampEnd::Limit, None) if self.has_rising_errors() => {
                format!("{held}{exceptions}; above that, more and more requests failed")
            }
            (RampEnd::Limit, None) => {
                format!("{held}{exceptions}; above that, the target fell behind, and a queue grew")
            }
            (_, None) if is_capped => {
                format!("{held}, the highest rate at which iterations finished{exceptions}")
            }
            (_, None) => format!("{held}, the end of the ramp{exceptions}"),
            (RampEnd::Outage, Some(what)) => {
                format!("{held}{exceptions}; then {what}, so the ramp shows no limit")
            }
            (_, Some(what)) => match self.coarse_bound(Some(holds)) {
                Some(bound) => {
                    let bound = load_text(self.curve.scale(), bound);
                    format!("{held}{exceptions}; somewhere between that and {bound}, {what}")
                }
                None => format!("{held}{exceptions}; above that, {what}"),
            },
        }
    }

    fn describe_without_pass(&self, what: Option<String>) -> String {
        let (Some(level), Some(what)) = (self.above.first(), what) else {
            return NO_LOAD_CONFIRMED.to_owned();
        };

        // If a lower level passed, its load had not reached all steps yet.
        let has_lower_pass = self.passed().any(|lower| lower.load > 0.0 && lower.load < level.load);
        let load = load_text(self.curve.scale(), level.load);
        match self.problem() {
            Some(Problem::Missing(_) | Problem::Outage) => {
                format!("The ramp shows no limit; from {load} on, {what}")
            }
            _ if has_lower_pass => format!("{NO_LOAD_CONFIRMED}; at {load} {what}"),
            Some(Problem::Generator) => {
                format!("The load generator was the limit from the start, at {load}")
            }
            _ if self.passed().next().is_some() => {
                format!("The ramp confirmed no load; at {load} {what}")
            }
            _ => format!("Thresholds failed from the start of the ramp: at {load} {what}"),
        }
    }

    /// A clause about the levels at which the target failed temporarily; empty if there are none.
    fn describe_exceptions(&self) -> String {
        let has_outage = self.below.iter().any(Level::is_outage);
        let outage = if has_outage { ", except around an outage" } else { "" };
        outage.to_owned() + &self.describe_failed_periods()
    }

    fn describe_failed_periods(&self) -> String {
        let failed = self.below.iter().filter(|level| level.is_overloaded());
        let mut loads = failed.map(|level| load_text(self.curve.scale(), level.load));
        let Some(first) = loads.next() else { return String::new() };
        match loads.next_back() {
            Some(last) if last != first => {
                format!(", except in some periods from {first} to {last}")
            }
            Some(_) | None => format!(", except briefly at {first}"),
        }
    }
}
