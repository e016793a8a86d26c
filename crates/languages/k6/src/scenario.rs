//! Scenarios: each becomes the load of a workflow.

use std::time::Duration;

use hyperscale_plan::{Distribution, Load, Rounding, Stage};
use serde_json::{Map, Value, json};

use crate::duration::time;
use crate::segment::Segment;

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

type Fields = Map<String, Value>;

fn time_or(fields: &Fields, key: &str, usual: Duration) -> Result<Duration, String> {
    match fields.get(key).filter(|value| !value.is_null()) {
        Some(value) => time(value).map_err(|why| format!("{key}: {why}")),
        None => Ok(usual),
    }
}

fn number(fields: &Fields, key: &str) -> Result<Option<u64>, String> {
    let Some(value) = fields.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
    let text = || value.as_str().and_then(|text| text.trim().parse().ok());
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "just checked")]
    let whole = || value.as_f64().filter(|f| *f >= 0.0 && f.fract() == 0.0).map(|f| f as u64);
    let found = value.as_u64().or_else(whole).or_else(text);
    found.map(Some).ok_or_else(|| format!("{key} must be a whole number, not {value}"))
}

/// Also accepts a string, as values from `__ENV` are.
fn rate(fields: &Fields, key: &str) -> Result<Option<f64>, String> {
    let Some(value) = fields.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
    let found = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
    found.map(Some).ok_or_else(|| format!("{key} must be a number, not {value}"))
}

fn vus(fields: &Fields, key: &str) -> Result<Option<u32>, String> {
    let number = number(fields, key)?;
    number.map(|vus| u32::try_from(vus).map_err(|_large| format!("{key} is too large"))).transpose()
}

const SECOND: Duration = Duration::from_secs(1);

/// Keys of all scenarios.
pub(crate) const KEYS: &[&str] =
    &["executor", "startTime", "gracefulStop", "env", "exec", "tags", "options"];

/// Keys of an executor in addition to [`KEYS`].
pub(crate) fn keys_of(executor: &str) -> &'static [&'static str] {
    match executor {
        "constant-vus" => &["vus", "duration"],
        "ramping-vus" => &["startVUs", "stages", "gracefulRampDown"],
        "per-vu-iterations" | "shared-iterations" => &["vus", "iterations", "maxDuration"],
        "constant-arrival-rate" => &["rate", "timeUnit", "duration", "preAllocatedVUs", "maxVUs"],
        "ramping-arrival-rate" => &["startRate", "timeUnit", "stages", "preAllocatedVUs", "maxVUs"],
        "externally-controlled" => &["vus", "maxVUs", "duration"],
        _ => &[],
    }
}

/// Normalizes keys to their documented case, as k6 accepts any. Returns the unknown keys.
pub(crate) fn recase(fields: &mut Fields, known: &[&str]) -> Vec<String> {
    let is_known = |key: &str| known.contains(&key);
    let others: Vec<String> = fields.keys().filter(|key| !is_known(key)).cloned().collect();
    let is_unknown = |key: &String| match known.iter().find(|k| k.eq_ignore_ascii_case(key)) {
        Some(name) => {
            let value = fields.remove(key).unwrap_or_default();
            fields.entry(*name).or_insert(value);
            false
        }
        None => true,
    };
    others.into_iter().filter(is_unknown).collect()
}

/// Options that define the load.
pub(crate) const SHORTCUTS: &[&str] = &["iterations", "duration", "stages", "scenarios"];

/// Of [`SHORTCUTS`], only `iterations` and `duration` go together.
fn check_shortcuts(options: &Fields) -> Result<(), String> {
    let is_given = |key: &&&str| match options.get(**key) {
        Some(Value::Array(stages)) => !stages.is_empty(),
        Some(value) => !value.is_null(),
        None => false,
    };
    let given: Vec<&str> = SHORTCUTS.iter().filter(is_given).copied().collect();
    match given[..] {
        [] | [_] | ["iterations", "duration"] => Ok(()),
        [first, .., last] => Err(format!(
            "using `{first}` and `{last}` options simultaneously is not allowed; use either"
        )),
    }
}

/// The scenarios of the options, with shortcuts expanded.
pub(crate) fn scenarios(options: &Fields) -> Result<Vec<Scenario>, String> {
    check_shortcuts(options)?;
    derived(options)
        .iter()
        .map(|(name, scenario)| {
            let fields = scenario.as_object().ok_or("expected an object").map_err(str::to_owned);
            fields
                .and_then(|fields| self::scenario(name, fields.clone()))
                .map_err(|why| format!("scenario {name}: {why}"))
        })
        .collect()
}

/// Scales scenarios to a segment, and drops those with no work in it.
pub(crate) fn part(whole: Vec<Scenario>, segment: Option<&Segment>) -> Vec<Scenario> {
    let Some(segment) = segment else { return whole };
    let part = |scenario: Scenario| {
        let preallocated = scenario.preallocated.map(|vus| segment.vus(vus));
        Some(Scenario { load: segment.load(&scenario.load)?, preallocated, ..scenario })
    };
    whole.into_iter().filter_map(part).collect()
}

/// The `scenarios` option, or else the scenario derived from the shortcuts.
pub(crate) fn derived(options: &Fields) -> Fields {
    let given = options.get("scenarios").and_then(Value::as_object).filter(|all| !all.is_empty());
    given.cloned().unwrap_or_else(|| Map::from_iter([("default".to_owned(), shortcut(options))]))
}

/// `vus`, `duration`, `iterations` and `stages` as a scenario.
fn shortcut(options: &Fields) -> Value {
    let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    let get = |key: &str| options.get(key).filter(|value| !is_empty(value)).cloned();
    let vus = get("vus");
    let mut scenario = match (get("iterations"), get("duration"), get("stages")) {
        (Some(iterations), most, _) => {
            json!({ "executor": "shared-iterations", "vus": vus, "iterations": iterations, "maxDuration": most })
        }
        (None, Some(duration), _) => {
            json!({ "executor": "constant-vus", "vus": vus, "duration": duration })
        }
        (None, None, Some(stages)) => {
            json!({ "executor": "ramping-vus", "startVUs": vus, "stages": stages })
        }
        (None, None, None) => json!({ "executor": "per-vu-iterations" }),
    };
    scenario.as_object_mut().into_iter().for_each(|it| it.retain(|_, value| !value.is_null()));
    scenario
}

fn scenario(name: &str, mut fields: Fields) -> Result<Scenario, String> {
    let is_good = !name.is_empty()
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
    if !is_good {
        return Err("names have letters, digits, `_` and `-` only".to_owned());
    }
    let executor = fields.get("executor").and_then(Value::as_str).unwrap_or_default();
    let keys = keys_of(executor);
    if !keys.is_empty() {
        let known = [KEYS, keys].concat();
        if let Some(unknown) = recase(&mut fields, &known).first() {
            let known = known.join(", ");
            return Err(format!("unknown key `{unknown}`; expected one of: {known}"));
        }
    }
    let fields = &fields;
    let texts = |key: &str| -> Vec<(String, String)> {
        let entries = fields.get(key).and_then(Value::as_object).into_iter().flatten();
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        entries.map(|(name, value)| (name.clone(), text(value))).collect()
    };
    let function = fields.get("exec").and_then(Value::as_str).unwrap_or("default");
    let load = load(fields)?;
    // k6 has no graceful stop for this executor.
    let is_controlled = matches!(load, Load::ExternallyControlled { .. });
    let usual_grace = if is_controlled { Duration::ZERO } else { 30 * SECOND };
    Ok(Scenario {
        name: name.to_owned(),
        load,
        preallocated: vus(fields, "preAllocatedVUs")?,
        function: function.to_owned(),
        start: time_or(fields, "startTime", Duration::ZERO)?,
        graceful_stop: time_or(fields, "gracefulStop", usual_grace)?,
        env: texts("env"),
        tags: texts("tags"),
    })
}

fn load(fields: &Fields) -> Result<Load, String> {
    let executor = fields.get("executor").and_then(Value::as_str).ok_or("it has no executor")?;
    let count = |key: &str| Ok::<_, String>(vus(fields, key)?.unwrap_or(1));
    let needed = |key: &str| match fields.get(key).filter(|value| !value.is_null()) {
        Some(value) => time(value).map_err(|why| format!("{key}: {why}")),
        None => Err(format!("{executor} needs {key}")),
    };
    let most = || time_or(fields, "maxDuration", 600 * SECOND);
    let unit = time_or(fields, "timeUnit", SECOND)?.as_secs_f64().max(1e-9);
    let distribution = Distribution::Even;
    Ok(match executor {
        "constant-vus" => Load::ConstantVus { vus: count("vus")?, duration: needed("duration")? },
        "ramping-vus" => Load::RampingVus {
            start_vus: count("startVUs")?,
            stages: stages(fields, |target| {
                u32::try_from(target).map_err(|_large| "a target is too large".to_owned())
            })?,
            graceful_ramp_down: time_or(fields, "gracefulRampDown", 30 * SECOND)?,
            rounding: Rounding::Nearest,
        },
        "per-vu-iterations" => Load::PerVuIterations {
            vus: count("vus")?,
            iterations: number(fields, "iterations")?.unwrap_or(1),
            max_duration: most()?,
        },
        "shared-iterations" => {
            let total = number(fields, "iterations")?.unwrap_or(1);
            let vus = count("vus")?;
            if total < u64::from(vus) {
                return Err(format!(
                    "{vus} VUs cannot share {total} iterations: raise `iterations` or lower `vus`"
                ));
            }
            Load::SharedIterations { vus, total, max_duration: most()? }
        }
        "constant-arrival-rate" => {
            let rate = rate(fields, "rate")?.ok_or("constant-arrival-rate needs a rate")? / unit;
            Load::ConstantArrivalRate {
                rate,
                duration: needed("duration")?,
                max_vus: vus_of_rate(fields)?,
                distribution,
            }
        }
        "ramping-arrival-rate" => Load::RampingArrivalRate {
            start_rate: rate(fields, "startRate")?.unwrap_or(0.0) / unit,
            #[expect(clippy::cast_precision_loss, reason = "rates are floating")]
            stages: stages(fields, |target| Ok(target as f64 / unit))?,
            max_vus: vus_of_rate(fields)?,
            distribution,
        },
        "externally-controlled" => Load::ExternallyControlled {
            vus: count("vus")?,
            max_vus: vus(fields, "maxVUs")?.unwrap_or(count("vus")?),
            duration: needed("duration")?,
        },
        other => {
            let known = [
                "constant-vus",
                "ramping-vus",
                "per-vu-iterations",
                "shared-iterations",
                "constant-arrival-rate",
                "ramping-arrival-rate",
            ];
            return Err(format!("unknown executor {other:?}; there are {}", known.join(", ")));
        }
    })
}

fn vus_of_rate(fields: &Fields) -> Result<u32, String> {
    let first = vus(fields, "preAllocatedVUs")?;
    let most = vus(fields, "maxVUs")?;
    let most = most.or(first).ok_or("an arrival rate needs preAllocatedVUs")?;
    Ok(most.max(first.unwrap_or(0)).max(1))
}

fn stages<T>(
    fields: &Fields,
    target: impl Fn(u64) -> Result<T, String>,
) -> Result<Vec<Stage<T>>, String> {
    let list = fields.get("stages").and_then(Value::as_array).ok_or("it needs stages")?;
    let stage = |stage: &Value| {
        let stage = stage.as_object().ok_or("a stage is { duration, target }")?;
        let over = stage.get("duration").map(time).transpose()?.unwrap_or_default();
        let to = number(stage, "target")?.ok_or("a stage needs a target")?;
        Ok(Stage { to: target(to)?, over })
    };
    list.iter().map(stage).collect()
}

#[cfg(test)]
mod tests;
