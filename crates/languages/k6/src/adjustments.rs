//! What `--workflow`, `--threshold`, and `--smoke` of `hyperscale run` change in a script.

use hyperscale_metrics::{Aggregate, BuiltIn, Comparison, Threshold};
use hyperscale_plan::{InvalidPlan, Plan, SCRIPT_ERRORS, asks_for_load};
use hyperscale_yaml::{ThresholdError, built_in_threshold};
use serde_json::{Value, json};

use crate::loaded::Loaded;
use crate::scenario::{LOAD_DEFINITIONS, definitions};
use crate::script::Script;
use crate::selection::{UnknownScenario, is_workload_key, retain_scenarios};
use crate::settings::{Notice, REPLACES_SCENARIOS};
use crate::table::entries;
use crate::threshold::{InvalidThreshold, scenario_tag, thresholds};

/// The reason that a flag cannot be applied to a script.
#[derive(Debug, thiserror::Error)]
pub enum AdjustError {
    /// A name is not among the scenarios.
    #[error(
        "--workflow: the script has no scenario `{}`; choose from: {}",
        .0.name,
        .0.known.join(", ")
    )]
    UnknownScenario(UnknownScenario),
    /// Load flags were given with several selected scenarios.
    #[error("flags can replace the load of only one scenario; write --workflow {0} alone")]
    SeveralLoads(String),
    /// A threshold in k6's syntax is invalid.
    #[error("--threshold: {0}")]
    K6Threshold(InvalidThreshold),
    /// A threshold selects a scenario that does not run.
    #[error("--threshold: the scenario `{0}` does not run")]
    AbsentScenario(String),
    /// A threshold in the syntax of test files is invalid, or not available for scripts.
    #[error(
        "--threshold `{0}`: {1}\nfor k6's metrics, custom metrics and tags, use k6's syntax: \
         --threshold 'http_req_duration{{name:login}}: p(95)<500'"
    )]
    Threshold(String, ThresholdError),
    /// The thresholds exceed a limit.
    #[error("--threshold: {0}")]
    Plan(InvalidPlan),
}

impl Loaded {
    /// Returns a scenario that the script gives an arrival rate, among those with these names, or
    /// among all without names.
    #[must_use]
    pub fn scenario_with_rate(&self, names: &[String]) -> Option<&str> {
        let has_rate = |scenario: &Value| {
            scenario["executor"].as_str().is_some_and(|name| name.ends_with("arrival-rate"))
        };
        entries(&self.script_options, "scenarios")
            .find(|(name, scenario)| {
                has_rate(scenario) && (names.is_empty() || names.contains(name))
            })
            .map(|(name, _)| name.as_str())
    }

    /// Keeps only the named scenarios, or all without names. Returns the names of the others.
    ///
    /// # Errors
    ///
    /// If a name is unknown, or flags give one load for several scenarios.
    pub fn select_workflows(&mut self, names: &[String]) -> Result<Vec<String>, AdjustError> {
        let Some(first) = names.first() else { return Ok(Vec::new()) };

        // As in k6, load flags have replaced all scenarios with one that is called `default`. The
        // names refer to the scenarios as written, and the selected one then gets that new load.
        // `options` are merged from all sources, and `script_options` are only the script's own.
        let merged = definitions(&self.options);
        let written = definitions(&self.script_options);
        let is_replaced = self.script_options.contains_key("scenarios") && merged != written;
        let new_load = merged.get("default").filter(|_| is_replaced).cloned();
        let mut scenarios = if new_load.is_some() { written } else { merged };

        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let others =
            retain_scenarios(&mut scenarios, &names).map_err(AdjustError::UnknownScenario)?;

        if let Some(Value::Object(mut load)) = new_load {
            if scenarios.len() > 1 {
                return Err(AdjustError::SeveralLoads(first.clone()));
            }
            let mut kept = scenarios[first].as_object().cloned().unwrap_or_default();
            // Workload keys, such as `exec` and `env`, say what a scenario runs, and not how much.
            kept.retain(|key, _| is_workload_key(key) || key.eq_ignore_ascii_case("gracefulStop"));
            load.extend(kept);
            scenarios.insert(first.clone(), Value::Object(load));
            self.notices.retain(|notice| !is_about_replaced_scenarios(notice));
        }

        // A shortcut such as `duration` would conflict with `scenarios`.
        self.options.retain(|key, _| !LOAD_DEFINITIONS.contains(&key.as_str()));
        self.options.insert("scenarios".to_owned(), Value::Object(scenarios));
        Ok(others)
    }
}

fn is_about_replaced_scenarios(notice: &Notice) -> bool {
    matches!(notice, Notice::Warning(text) if text.ends_with(REPLACES_SCENARIOS))
}

/// Removes the thresholds that need the `absent` scenarios, and returns a warning for each.
///
/// Unlike k6's `--scenario`, this also removes minimums on the total load, such as `count>1000`.
pub fn leave_out_thresholds(plan: &mut Plan, absent: &[String]) -> Vec<Notice> {
    let mut warnings = Vec::new();
    plan.thresholds.retain(|threshold| {
        let reason = match scenario_tag(&threshold.metric) {
            Some(name) if absent.iter().any(|other| other == name) => {
                format!("it measures only `{name}`")
            }
            None if !absent.is_empty() && asks_for_load(threshold) => {
                format!("its minimum may include the load of `{}`", absent.join("`, `"))
            }
            Some(_) | None => return true,
        };

        let expression = &threshold.expression;
        let message = format!("--workflow leaves out the threshold `{expression}`: {reason}");
        warnings.push(Notice::Warning(message));
        false
    });
    warnings
}

impl Script {
    /// Adds a threshold to the script's plan. It is written either as in a test file, such as
    /// `latency.p95 < 500ms`, or as in k6, such as `http_req_duration: p(95)<500`.
    ///
    /// # Errors
    ///
    /// If the threshold is invalid, or selects a scenario that does not run.
    pub fn add_threshold(&self, plan: &mut Plan, text: &str) -> Result<(), AdjustError> {
        if let Some((metric, condition)) = split_k6_threshold(text) {
            // A threshold without data would pass.
            let running: Vec<&str> =
                plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect();
            if let Some(name) = scenario_tag(metric).filter(|name| !running.contains(name)) {
                return Err(AdjustError::AbsentScenario(name.to_owned()));
            }

            let options = json!({ "thresholds": { metric: [condition] } });
            let added = thresholds(&options, &self.inspected.metrics);
            plan.thresholds.extend(added.map_err(AdjustError::K6Threshold)?);
        } else {
            let added = built_in_threshold(text)
                .map_err(|error| AdjustError::Threshold(text.to_owned(), error))?;
            plan.thresholds.push(added);
        }
        plan.validate().map_err(AdjustError::Plan)
    }

    /// Returns thresholds that fail on any exception or failed check, which fail no request.
    #[must_use]
    pub fn smoke_thresholds(&self) -> Vec<Threshold> {
        let equal = Comparison::Equal;
        let mut all = vec![Threshold {
            metric: SCRIPT_ERRORS.to_owned(),
            starts_at_zero: true,
            ..Threshold::of(BuiltIn::Failed, Aggregate::Count, equal, 0.0, "script_errors == 0")
        }];

        // The script may have no checks after all, so this threshold needs no data.
        let may_check = |code: &str| ["check", "expect"].iter().any(|word| code.contains(word));
        if self.bundle.modules.values().any(|module| may_check(&module.code)) {
            all.push(Threshold {
                uses_k6_rules: true,
                starts_at_zero: true,
                ..Threshold::of(BuiltIn::Checks, Aggregate::Share, equal, 1.0, "checks: rate==1")
            });
        }
        all
    }
}

/// Splits `METRIC: CONDITION` or `METRIC=CONDITION`. Only in k6's syntax does a word such as `rate`
/// follow the separator.
fn split_k6_threshold(text: &str) -> Option<(&str, &str)> {
    let tags_end = text.rfind('}').unwrap_or(0);
    let separator = tags_end + text[tags_end..].find([':', '='])?;
    let condition = text[separator + 1..].trim_matches([' ', '[', ']', '"', '\'']);

    condition.starts_with(char::is_alphabetic).then(|| (text[..separator].trim(), condition))
}
