//! The load account of each workflow: its planned and actual load, prepared for display.

use hyperscale_metrics::{Account, CauseDescription, LoadCause, OwnLimit, Side};
use hyperscale_plan::{Action, Load, LoadKind, Plan, ScriptPart, ThinkTime, Threshold, Workflow};
use serde::{Deserialize, Serialize};

use crate::format::{count, decimal, plain, pluralize, share, us};
use crate::number::{millis, whole_number};
use crate::threshold::is_lower_bound;

/// A workflow's planned load by outcome: `planned = done + cut + missing`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct AccountView {
    /// Name of the workflow.
    pub workflow: String,
    /// The unit of all amounts.
    pub unit: AccountUnit,
    /// Load that the test asks for.
    #[serde(serialize_with = "whole_number")]
    pub planned: f64,
    /// Iterations that ran to their end, or the time in which VUs ran.
    #[serde(serialize_with = "whole_number")]
    pub done: f64,
    /// Iterations that were interrupted by a stop or a limit.
    #[serde(serialize_with = "whole_number")]
    pub cut: f64,
    /// Load that was not sent or not reported.
    #[serde(serialize_with = "whole_number")]
    pub missing: f64,
    /// Load that ran, or may have run, a second time. It is not part of the sum.
    #[serde(serialize_with = "whole_number")]
    pub repeated: f64,
    /// The missing load by cause, the largest first.
    pub causes: Vec<MissingView>,
    /// Iterations that ended in any way, regardless of `unit`.
    pub iterations: u64,
    /// The iterations that reached one of Hyperscale's own limits.
    pub limits: Vec<LimitView>,
    /// True if VUs run a setup, whose time counts as done.
    pub has_setup: bool,
    /// The planned load in other terms, which tell two loads of the same amount apart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<LoadShape>,
    /// The periods in which the target did not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalls: Vec<StallView>,
}

/// A period in which the target did not answer, in milliseconds of test time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct StallView {
    /// Start of the period.
    pub from_ms: u64,
    /// End of the period.
    pub to_ms: u64,
}

/// The height and the length of a planned load.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct LoadShape {
    /// The highest arrival rate, or else the most VUs.
    #[serde(serialize_with = "whole_number")]
    pub peak: f64,
    /// True if `peak` is a rate.
    pub is_rate: bool,
    /// Duration in milliseconds; null for a fixed number of iterations.
    pub duration_ms: Option<u64>,
}

impl LoadShape {
    fn of(load: &Load) -> Self {
        Self {
            peak: load.peak_rate().unwrap_or_else(|| load.vus_max().into()),
            is_rate: load.peak_rate().is_some(),
            duration_ms: load.iterations().is_none().then(|| millis(load.duration())),
        }
    }
}

/// The unit of a load account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum AccountUnit {
    /// For arrival rates and fixed numbers of iterations.
    Iterations,
    /// For VUs that loop for a duration.
    VuSeconds,
}

/// Load that is missing for one cause.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct MissingView {
    /// Machine-readable cause.
    pub cause: LoadCause,
    /// In the unit of the account.
    #[serde(serialize_with = "whole_number")]
    pub amount: f64,
    /// The side at fault.
    pub side: Side,
    /// True if it counts toward `max_missing`.
    pub counts: bool,
    /// Human-readable cause.
    pub text: String,
    /// Suggested remedy; may be empty.
    pub advice: String,
}

impl MissingView {
    fn new(plan: &Plan, workflow: &Workflow, cause: LoadCause, amount: f64) -> Self {
        let description = describe_cause(workflow, cause);
        let advice = match (cause, explain_vu_shortage(workflow)) {
            (LoadCause::NoFreeVu, Some(reason)) => format!("{}: {reason}", description.advice),
            _ => description.advice.to_owned(),
        };

        Self {
            cause,
            amount,
            side: description.side,
            counts: counts_as_missing(plan, cause),
            text: description.sentence.to_owned(),
            advice,
        }
    }
}

/// Iterations that reached one limit of Hyperscale.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct LimitView {
    /// Machine-readable name of the limit.
    pub limit: OwnLimit,
    /// Number of affected iterations.
    pub iterations: u64,
    /// Human-readable description of the limit.
    pub text: String,
    /// Suggested remedy.
    pub advice: String,
}

impl LimitView {
    fn new(limit: OwnLimit, iterations: u64) -> Self {
        let description = limit.description();
        Self {
            limit,
            iterations,
            text: description.sentence.to_owned(),
            advice: description.advice.to_owned(),
        }
    }
}

/// One line of explanation for a load account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountRemark {
    /// The affected share or amount of load, as a phrase.
    pub what: String,
    /// The cause, as a phrase.
    pub why: String,
    /// Suggested remedy; may be empty.
    pub advice: String,
    /// Set unless the user or the test caused it on purpose.
    pub is_warning: bool,
}

impl std::fmt::Display for AccountRemark {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.what, self.why)?;
        if self.advice.is_empty() { Ok(()) } else { write!(f, " ({})", self.advice) }
    }
}

/// The sum and the remarks of each account, one sentence each.
pub fn account_sentences(accounts: &[AccountView]) -> impl Iterator<Item = String> + '_ {
    accounts.iter().flat_map(|account| {
        let remarks = account.remarks().into_iter().map(|remark| remark.to_string());
        account.sum_text().into_iter().chain(remarks)
    })
}

impl AccountView {
    /// Converts the account of one of a plan's workflows to the unit in which it is shown.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    pub fn new(plan: &Plan, workflow: &Workflow, account: &Account) -> Self {
        let mut account = account.clone();
        for cause in LoadCause::ALL.into_iter().filter(|cause| is_planned_end(plan, *cause)) {
            account.remove_from_plan(cause, u64::MAX);
        }

        let unit = match workflow.load.kind() {
            LoadKind::Looping => AccountUnit::VuSeconds,
            LoadKind::Iterations | LoadKind::Arrivals => AccountUnit::Iterations,
        };
        // VU time is counted in microseconds, rounded to milliseconds, and shown in seconds.
        let round = |amount: u64| match unit {
            AccountUnit::VuSeconds => (amount + 500) / 1_000,
            AccountUnit::Iterations => amount,
        };
        let in_unit = |rounded: u64| match unit {
            AccountUnit::VuSeconds => rounded as f64 / 1e3,
            AccountUnit::Iterations => rounded as f64,
        };

        // Each entry is a cause, and the amount of load that was not sent or not reported for it.
        let mut missing: Vec<_> =
            account.missing.iter().map(|&(cause, amount)| (cause, round(amount))).collect();
        missing.retain(|(_, amount)| *amount > 0);
        missing.sort_by_key(|(_, amount)| std::cmp::Reverse(*amount));
        let causes = missing
            .iter()
            .map(|&(cause, amount)| MissingView::new(plan, workflow, cause, in_unit(amount)));

        let planned = round(account.planned);
        let interrupted = round(account.cut);
        let total_missing: u64 = missing.iter().map(|(_, amount)| amount).sum();
        let done = match unit {
            // The rounded amounts must still add up.
            AccountUnit::VuSeconds => planned.saturating_sub(interrupted + total_missing),
            AccountUnit::Iterations => account.done,
        };

        Self {
            workflow: workflow.name.clone(),
            unit,
            planned: in_unit(planned),
            done: in_unit(done),
            cut: in_unit(interrupted),
            missing: in_unit(total_missing),
            repeated: in_unit(round(account.repeated)),
            causes: causes.collect(),
            iterations: account.iterations,
            // These are Hyperscale's own limits, such as the compute time or memory of a script.
            limits: account
                .limited
                .iter()
                .map(|&(limit, iterations)| LimitView::new(limit, iterations))
                .collect(),
            has_setup: !workflow.vu_setup.is_empty(),
            shape: Some(LoadShape::of(&workflow.load)),
            stalls: Vec::new(),
        }
    }

    /// The missing load as a percentage of the planned load.
    #[must_use]
    pub fn missing_percentage(&self) -> String {
        percent(self.missing, self.planned)
    }

    /// An amount with the account's unit.
    fn amount_text(&self, amount: f64) -> String {
        let singular = match self.unit {
            AccountUnit::Iterations => "iteration",
            AccountUnit::VuSeconds => "VU-second",
        };
        let number = rounded(amount);
        format!("{number} {singular}{}", if number == "1" { "" } else { "s" })
    }

    /// Compares the actual load with the planned load; `None` if all planned load was done.
    #[must_use]
    pub fn sum_text(&self) -> Option<String> {
        if self.cut + self.missing <= 0.0 {
            return None;
        }

        let name = plain(&self.workflow);
        // One decimal would hide a tiny difference from the planned amount.
        let done = if self.missing < 0.1 { decimal(self.done) } else { rounded(self.done) };
        let planned = self.amount_text(self.planned);
        if self.unit == AccountUnit::VuSeconds {
            let percentage = percent(self.done, self.planned);
            return Some(format!(
                "{name}: VUs were active for {percentage} of the planned time ({done} of {planned})"
            ));
        }

        let mut text = format!("{name}: {planned} planned, {done} completed");
        for (amount, label) in [(self.cut, "interrupted"), (self.missing, "missing")] {
            if amount > 0.0 {
                text += &format!(", {} {label}", rounded(amount));
            }
        }
        Some(text)
    }

    /// One remark for each cause of missing load, each limit, and repeated load.
    #[must_use]
    pub fn remarks(&self) -> Vec<AccountRemark> {
        let name = plain(&self.workflow);
        let missing = self.causes.iter().map(|missing| AccountRemark {
            what: format!(
                "{} of the load of {name} {}",
                percent(missing.amount, self.planned),
                if missing.cause == LoadCause::RowsUsedUp { "did not run" } else { "is missing" }
            ),
            why: missing.text.clone(),
            advice: missing.advice.clone(),
            is_warning: !missing.cause.is_intended(),
        });

        let limits = self.limits.iter().map(|limit| AccountRemark {
            what: format!(
                "{} of {} of {name} reached a resource limit",
                count(limit.iterations),
                pluralize(self.iterations, "iteration")
            ),
            why: limit.text.clone(),
            advice: limit.advice.clone(),
            is_warning: true,
        });

        let repeated = (self.repeated > 0.0).then(|| AccountRemark {
            what: format!("{} of {name} ran again", self.amount_text(self.repeated)),
            why: "the first worker was interrupted".to_owned(),
            advice: "the target may have received some requests twice".to_owned(),
            is_warning: true,
        });

        missing.chain(limits).chain(repeated).collect()
    }
}

/// Describes a cause in the terms of the workflow's language.
fn describe_cause(workflow: &Workflow, cause: LoadCause) -> CauseDescription {
    let words = cause.description();
    let first_action = workflow.steps.first().map(|step| &step.action);
    if let Some(Action::Script(call)) = first_action
        && call.part == ScriptPart::Iteration
    {
        return match cause {
            LoadCause::NoFreeVu => CauseDescription { advice: "raise `maxVUs`", ..words },
            LoadCause::MaxDuration => {
                CauseDescription { advice: "raise `maxDuration`, or add VUs", ..words }
            }
            _ => words,
        };
    }
    if workflow.locust().is_none() {
        return words;
    }

    match cause {
        LoadCause::VuFailed => CauseDescription {
            sentence: "users failed, or stopped after a failed request or without their data",
            advice: "see the errors, and check whether they ran out of data",
            ..words
        },
        LoadCause::CoreLost => {
            CauseDescription { sentence: "a Python process or its load thread was lost", ..words }
        }
        LoadCause::NoFreeVu => CauseDescription { advice: "allow more users", ..words },
        LoadCause::SetupUnfinished => CauseDescription { advice: "see `on_start`", ..words },
        LoadCause::VuStopped => {
            CauseDescription { sentence: "users ended with `StopUser` or `stop()`", ..words }
        }
        _ => words,
    }
}

/// Relates a workflow's arrival rate to its VU limit. By Little's law, the number of busy VUs is
/// the rate times the duration of an iteration.
fn explain_vu_shortage(workflow: &Workflow) -> Option<String> {
    let load = &workflow.load;
    // A recorded session also keeps its VU between iterations, so the law does not apply.
    let peak = load.peak_rate().filter(|peak| *peak > 0.0 && load.recording().is_none())?;
    let rate = decimal(peak);
    let limit = load.vus_max();

    let pause_s = ThinkTime::of(&workflow.steps).mean_min.as_secs_f64();
    let pausing_vus = peak * pause_s;
    if pausing_vus >= f64::from(limit) {
        return Some(format!(
            "iterations pause for {}, so a steady {rate}/s needs at least {} VUs, but the limit is {}",
            us(pause_s * 1e6),
            decimal(pausing_vus.floor() + 1.0),
            count(limit.into())
        ));
    }

    let vus = pluralize(limit.into(), "VU");
    let longest = us(f64::from(limit) / peak * 1e6);
    Some(format!("{vus} can sustain {rate}/s only if iterations take less than {longest}"))
}

/// Whether load that is missing for a cause counts toward `max_missing`.
pub fn counts_as_missing(plan: &Plan, cause: LoadCause) -> bool {
    // k6 also counts the iterations that `maxDuration` has prevented as dropped.
    let is_dropped = cause == LoadCause::NoFreeVu
        || (cause == LoadCause::MaxDuration && plan.policies.records_own_metrics);
    let has_own_limit = is_dropped && plan.thresholds.iter().any(limits_dropped_iterations);
    !cause.is_intended() && !has_own_limit && !is_planned_end(plan, cause)
}

fn limits_dropped_iterations(threshold: &Threshold) -> bool {
    matches!(threshold.metric.as_str(), "dropped" | "dropped_iterations")
        && !is_lower_bound(threshold)
        && threshold.filter.is_everything()
        && threshold.during.is_none()
}

/// Whether a cause is the stop for which a test without a duration has been waiting.
fn is_planned_end(plan: &Plan, cause: LoadCause) -> bool {
    plan.policies.runs_until_stopped && matches!(cause, LoadCause::Cancelled | LoadCause::Aborted)
}

/// Formats an amount with one decimal, or with three if it is below 0.1.
fn rounded(amount: f64) -> String {
    decimal(if amount < 0.1 { amount } else { (amount * 10.0).round() / 10.0 })
}

/// Formats `part` as a percentage of `all`.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "amounts are positive")]
pub fn percent(part: f64, all: f64) -> String {
    share((part * 1e6).round() as u64, (all * 1e6).round() as u64)
}

#[cfg(test)]
mod tests;
