//! The flags `--scenario` and `--once`, which run a part of a script's load.
//!
//! `--workflow` of `hyperscale run` shares [`retain_scenarios`] and [`is_workload_key`] with them.

use serde_json::{Value, json};

use crate::scenario::SHORTCUTS;
use crate::table::{Setting, Values, is_true};
use crate::threshold::scenario_tag;

/// Why the selected load cannot run.
#[derive(Debug, thiserror::Error)]
pub enum SelectionError {
    #[error("--{selecting} and --{other} both decide the load; remove one of them")]
    Conflict { selecting: &'static str, other: &'static str },
    #[error("--scenario needs a script with `options.scenarios`; run this one without the flag")]
    NoScenarios,
    #[error("--scenario needs a name; the script has these scenarios: {}", .0.join(", "))]
    NoName(Vec<String>),
    #[error(
        "--scenario: there is no scenario `{}`; the script has: {}",
        .0.name,
        .0.known.join(", ")
    )]
    Unknown(UnknownScenario),
    #[error(
        "the script has several scenarios, so name those to run once: --once --scenario {}",
        .0.join(",")
    )]
    Ambiguous(Vec<String>),
}

/// A selected name that none of the script's scenarios has.
#[derive(Debug)]
pub struct UnknownScenario {
    pub(crate) name: String,
    pub(crate) known: Vec<String>,
}

/// The part of the load that the command line selects.
pub(crate) struct Selection<'a> {
    flags: &'a Values,
    /// The scenarios of `--scenario`, if it is given.
    names: Option<Vec<&'a str>>,
    is_once: bool,
}

impl<'a> Selection<'a> {
    /// Returns `None` if the whole load runs.
    pub(crate) fn of_flags(flags: &'a Values) -> Option<Self> {
        let listed = flags.get("scenario").and_then(Value::as_array);
        let names: Option<Vec<&str>> =
            listed.map(|names| names.iter().filter_map(Value::as_str).collect());
        let is_once = is_true(flags, "once");
        (is_once || names.is_some()).then_some(Self { flags, names, is_once })
    }

    /// Reduces the scenarios of the options. Returns a warning for each threshold that it removes.
    pub(crate) fn apply(&self, options: &mut Values) -> Result<Vec<String>, SelectionError> {
        let mut scenarios =
            options.get("scenarios").and_then(Value::as_object).cloned().unwrap_or_default();
        self.check_load_flags()?;
        self.check_names(&scenarios)?;

        let excluded = match &self.names {
            Some(names) => {
                retain_scenarios(&mut scenarios, names).map_err(SelectionError::Unknown)?
            }
            None => Vec::new(),
        };

        if self.is_once {
            if scenarios.is_empty() {
                scenarios.insert("default".to_owned(), json!({}));
            }
            scenarios.values_mut().filter_map(Value::as_object_mut).for_each(set_one_iteration);
        }

        options.insert("scenarios".to_owned(), Value::Object(scenarios));
        Ok(remove_thresholds(options, &excluded))
    }

    fn check_load_flags(&self) -> Result<(), SelectionError> {
        let given = SHORTCUTS.into_iter().find(|key| self.flags.contains_key(*key));
        let Some(setting) = given.and_then(Setting::of_key) else { return Ok(()) };
        let selecting = if self.is_once { "once" } else { "scenario" };
        Err(SelectionError::Conflict { selecting, other: setting.flag })
    }

    fn check_names(&self, scenarios: &Values) -> Result<(), SelectionError> {
        let known: Vec<String> = scenarios.keys().cloned().collect();
        match self.names.as_deref() {
            None if known.len() > 1 => Err(SelectionError::Ambiguous(known)),
            None => Ok(()),
            Some(_) if known.is_empty() => Err(SelectionError::NoScenarios),
            Some([]) => Err(SelectionError::NoName(known)),
            Some(_) => Ok(()),
        }
    }
}

/// Keeps only the named scenarios, and returns the names of the others.
pub(crate) fn retain_scenarios(
    scenarios: &mut Values,
    names: &[&str],
) -> Result<Vec<String>, UnknownScenario> {
    let known: Vec<String> = scenarios.keys().cloned().collect();
    if let Some(&name) = names.iter().find(|name| !scenarios.contains_key(**name)) {
        return Err(UnknownScenario { name: name.to_owned(), known });
    }

    scenarios.retain(|name, _| names.contains(&name.as_str()));
    Ok(known.into_iter().filter(|name| !scenarios.contains_key(name)).collect())
}

/// Whether a key of a scenario says what it runs, as opposed to how much and when.
pub(crate) fn is_workload_key(key: &str) -> bool {
    ["exec", "env", "tags", "options"].iter().any(|known| known.eq_ignore_ascii_case(key))
}

fn set_one_iteration(scenario: &mut Values) {
    scenario.retain(|key, _| is_workload_key(key));
    scenario.insert("executor".to_owned(), json!("shared-iterations"));
    scenario.insert("vus".to_owned(), json!(1));
    scenario.insert("iterations".to_owned(), json!(1));
}

/// Removes the thresholds of scenarios that do not run, and returns a warning for each.
fn remove_thresholds(options: &mut Values, excluded: &[String]) -> Vec<String> {
    let mut warnings = Vec::new();
    let Some(Value::Object(thresholds)) = options.get_mut("thresholds") else { return warnings };
    thresholds.retain(|metric, _| {
        let is_excluded = excluded.iter().any(|name| scenario_tag(metric) == Some(name.as_str()));
        if is_excluded {
            warnings.push(format!(
                "the thresholds of `{metric}` are skipped, because their scenario is not selected"
            ));
        }
        !is_excluded
    });
    warnings
}

#[cfg(test)]
mod tests;
