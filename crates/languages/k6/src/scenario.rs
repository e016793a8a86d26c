//! Reads the scenarios of a script's options. Each becomes the load of a workflow.

mod error;
mod executor;
mod fields;

use std::time::Duration;

use hyperscale_plan::Load;
use serde_json::{Value, json};

use self::error::ScenarioError;
pub(crate) use self::error::ScenariosError;
pub(crate) use self::executor::{DEFAULT_GRACE, executor_keys};
use self::fields::Fields;
use crate::segment::Segment;
use crate::table::{Values, string_entries};

/// The keys that a scenario can have with any executor.
pub(crate) const COMMON_KEYS: &[&str] =
    &["executor", "startTime", "gracefulStop", "env", "exec", "tags", "options"];

/// The options that each define a load. `vus` is not among them, because it only modifies one.
pub(crate) const LOAD_DEFINITIONS: &[&str] = &["iterations", "duration", "stages", "scenarios"];

/// The options that describe a load without `scenarios`.
pub(crate) const SHORTCUTS: [&str; 4] = ["vus", "duration", "iterations", "stages"];

/// A scenario with its defaults applied.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Scenario {
    pub(crate) name: String,
    pub(crate) load: Load,
    /// The VUs of an arrival rate that exist from the start.
    pub(crate) preallocated: Option<u32>,
    pub(crate) function: String,
    pub(crate) start: Duration,
    pub(crate) graceful_stop: Duration,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) tags: Vec<(String, String)>,
}

impl Scenario {
    /// Parses one entry of the option `scenarios`.
    fn parse(name: &str, definition: Value) -> Result<Self, ScenarioError> {
        let Value::Object(mut values) = definition else { return Err(ScenarioError::NotAnObject) };
        let is_name_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
        if name.is_empty() || !name.chars().all(is_name_char) {
            return Err(ScenarioError::InvalidName);
        }
        check_keys(&mut values)?;

        let fields = Fields::new(&values);
        check_types(fields)?;
        let load = executor::parse_load(fields)?;
        let default_grace = match load {
            // k6 has no graceful stop for this executor.
            Load::ExternallyControlled { .. } => Duration::ZERO,
            _ => DEFAULT_GRACE,
        };

        Ok(Self {
            name: name.to_owned(),
            load,
            preallocated: fields.vus("preAllocatedVUs")?,
            function: fields.text("exec").unwrap_or("default").to_owned(),
            start: fields.duration("startTime")?.unwrap_or(Duration::ZERO),
            graceful_stop: fields.duration("gracefulStop")?.unwrap_or(default_grace),
            env: string_entries(&values, "env"),
            tags: string_entries(&values, "tags"),
        })
    }

    /// The number of VUs that k6 initializes before the test starts.
    pub(crate) fn initial_vus(&self) -> u32 {
        self.preallocated.unwrap_or_else(|| self.load.vus_max())
    }
}

/// Returns the scenarios of the options, with shortcuts expanded.
pub(crate) fn scenarios(options: &Values) -> Result<Vec<Scenario>, ScenariosError> {
    check_single_load(options)?;

    let mut scenarios = Vec::new();
    for (name, definition) in definitions(options) {
        let scenario = Scenario::parse(&name, definition)
            .map_err(|cause| ScenariosError::Invalid { name, cause })?;
        scenarios.push(scenario);
    }
    Ok(scenarios)
}

/// Scales scenarios to an execution segment, and drops those with no work in it.
pub(crate) fn scale_to_segment(whole: Vec<Scenario>, segment: Option<&Segment>) -> Vec<Scenario> {
    let Some(segment) = segment else { return whole };
    let scale = |scenario: Scenario| {
        let preallocated = scenario.preallocated.map(|vus| segment.vus(vus));
        Some(Scenario { load: segment.load(&scenario.load)?, preallocated, ..scenario })
    };
    whole.into_iter().filter_map(scale).collect()
}

/// Returns the option `scenarios`, or else one scenario that is derived from the shortcuts.
pub(crate) fn definitions(options: &Values) -> Values {
    match options.get("scenarios") {
        Some(Value::Object(scenarios)) if !scenarios.is_empty() => scenarios.clone(),
        _ => Values::from_iter([("default".to_owned(), expand_shortcuts(options))]),
    }
}

/// Normalizes keys to their documented case, as k6 accepts any. If both spellings are present, the
/// documented one wins. Returns the unknown keys.
pub(crate) fn normalize_case(values: &mut Values, known: &[&str]) -> Vec<String> {
    let others: Vec<String> =
        values.keys().filter(|key| !known.contains(&key.as_str())).cloned().collect();

    let mut unknown = Vec::new();
    for key in others {
        match known.iter().find(|documented| documented.eq_ignore_ascii_case(&key)) {
            Some(&documented) => {
                let value = values.remove(&key).unwrap_or_default();
                values.entry(documented).or_insert(value);
            }
            None => unknown.push(key),
        }
    }
    unknown
}

/// Normalizes the keys of a scenario, and refuses those that its executor does not have.
fn check_keys(scenario: &mut Values) -> Result<(), ScenarioError> {
    // The executor determines which other keys are known.
    normalize_case(scenario, &["executor"]);
    let specific = executor_keys(Fields::new(scenario).text("executor").unwrap_or_default());
    if specific.is_empty() {
        // The executor is missing or unknown, which is reported when the load is parsed.
        return Ok(());
    }

    let known = [COMMON_KEYS, specific].concat();
    match normalize_case(scenario, &known).into_iter().next() {
        Some(key) => Err(ScenarioError::UnknownKey { key, known }),
        None => Ok(()),
    }
}

/// Refuses the values that would otherwise be read as if they were absent.
fn check_types(fields: Fields<'_>) -> Result<(), ScenarioError> {
    if fields.get("exec").is_some_and(|function| !function.is_string()) {
        return Err(ScenarioError::Type { key: "exec", expected: "the name of a function" });
    }
    for key in ["env", "tags", "options"] {
        if fields.get(key).is_some_and(|value| !value.is_object()) {
            return Err(ScenarioError::Type { key, expected: "an object" });
        }
    }
    Ok(())
}

/// Of [`LOAD_DEFINITIONS`], only `iterations` and `duration` go together.
fn check_single_load(options: &Values) -> Result<(), ScenariosError> {
    let mut given = LOAD_DEFINITIONS.to_vec();
    given.retain(|key| load_option(options, key).is_some());
    match given[..] {
        [] | [_] | ["iterations", "duration"] => Ok(()),
        [first, .., last] => Err(ScenariosError::Conflict { first, last }),
    }
}

/// Returns an option, unless it is `null` or an empty list, such as `stages: []`.
fn load_option<'a>(options: &'a Values, key: &str) -> Option<&'a Value> {
    options
        .get(key)
        .filter(|value| !value.is_null() && !value.as_array().is_some_and(Vec::is_empty))
}

/// Writes `vus`, `duration`, `iterations` and `stages` as a scenario.
fn expand_shortcuts(options: &Values) -> Value {
    let vus = load_option(options, "vus");
    let duration = load_option(options, "duration");
    let mut scenario = if let Some(iterations) = load_option(options, "iterations") {
        json!({
            "executor": "shared-iterations",
            "vus": vus,
            "iterations": iterations,
            "maxDuration": duration,
        })
    } else if duration.is_some() {
        json!({ "executor": "constant-vus", "vus": vus, "duration": duration })
    } else if let Some(stages) = load_option(options, "stages") {
        json!({ "executor": "ramping-vus", "startVUs": vus, "stages": stages })
    } else {
        json!({ "executor": "per-vu-iterations" })
    };

    if let Value::Object(fields) = &mut scenario {
        fields.retain(|_, value| !value.is_null());
    }
    scenario
}

#[cfg(test)]
mod tests;
