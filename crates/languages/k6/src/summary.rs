//! k6's end-of-test summary, from the merged metrics of all workers.
//!
//! The text, the export and `handleSummary()` all start from the JSON object that [`summary_data`]
//! builds.

mod data;
mod export_format;
mod failures;
mod groups;
mod observed;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_model::calendar;
use hyperscale_results::JobResult;
use hyperscale_script::{Bundle, Module, ModuleKind};
use serde_json::{Map, Value, json};

use self::data::{k6_scale, shown_name, summary_data};
pub use self::failures::ScriptFailures;
pub use self::observed::ObservedMetrics;
use crate::inspect::{Call, Inspection, RunError, ScriptIo};
use crate::script::{SUMMARY_TIMEOUT, Script};

/// How the summary is shown.
#[derive(Debug, Clone, Default)]
pub struct SummaryOptions {
    /// Include the timings of request phases.
    pub is_full: bool,
    /// Use ANSI colors.
    pub has_colors: bool,
}

/// Why a summary cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum SummaryError {
    /// The script engine does not start, or the code throws.
    #[error(transparent)]
    Run(#[from] RunError),
    /// The summary cannot be converted to or from JSON.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// `handleSummary()` returned something other than an object.
    #[error("it must return an object that maps file names to their contents")]
    NotAnObject,
    /// The content of a file is a list, but not binary data.
    #[error(transparent)]
    Binary(#[from] base64::DecodeError),
}

/// Returns k6's end-of-test summary as text.
///
/// # Errors
///
/// If the script engine does not start.
pub fn text_summary(
    result: &JobResult,
    script: Option<&Script>,
    options: &SummaryOptions,
) -> Result<String, SummaryError> {
    let mut data = summary_data(result, script);
    add_threshold_details(&mut data, result, script);
    let argument = json!({
        "data": data,
        "options": { "enableColors": options.has_colors, "isFull": options.is_full },
    });

    let call =
        Call { function: "show", argument: &argument, compute_time_max: SUMMARY_TIMEOUT, io: None };
    let json = call.run(&Rc::new(renderer()), &Inspection::default(), &BTreeMap::new())?;
    Ok(serde_json::from_str(&json.unwrap_or_default())?)
}

/// Returns a script whose function `show` renders the text, with the library that scripts also use.
fn renderer() -> Bundle {
    let code = "((open, require) => (function (exports, module) { \
                exports.show = ({ data, options }) => require('jslib/k6-summary').endOfTestSummary(data, options) }))";
    let module = Module {
        kind: ModuleKind::Cjs,
        code: code.to_owned(),
        imports: BTreeMap::new(),
        required_exports: Vec::new(),
        places: Vec::new(),
    };
    let modules = [("summary".to_owned(), module)].into();
    Bundle { entry: "summary".to_owned(), modules, ..Bundle::default() }
}

/// Adds what only the text shows of a threshold: its measured value, and why it is inconclusive.
fn add_threshold_details(data: &mut Value, result: &JobResult, script: Option<&Script>) {
    for (threshold, outcome) in result.plan.thresholds.iter().zip(&result.summary.thresholds) {
        let Some((name, condition)) = threshold.expression.rsplit_once(": ") else { continue };
        let shown = &mut data["metrics"][shown_name(name, script)]["thresholds"][condition];
        shown["value"] = json!(outcome.value.map(|value| value * k6_scale(&threshold.unit)));
        if shown["ok"] == false || result.summary.accepted_by().is_some() {
            shown["doubt"] = json!(outcome.not_judged);
        }
    }
}

/// Returns the content of the file of `--summary-export`.
///
/// # Errors
///
/// If it cannot be written as JSON.
pub fn export(result: &JobResult, script: &Script) -> Result<String, SummaryError> {
    let data = summary_data(result, Some(script));
    let exported =
        machine_readable(&data, script).unwrap_or_else(|| export_format::convert(data, script));
    Ok(serde_json::to_string_pretty(&exported)?)
}

/// Returns the summary in the newer format, if that is selected.
fn machine_readable(data: &Value, script: &Script) -> Option<Value> {
    if !script.settings.is_on("newMachineReadableSummary") {
        return None;
    }

    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = calendar::format(i64::try_from(now.as_millis()).unwrap_or(i64::MAX), "%FT%TZ");
    Some(crate::machine_readable::summary(data, &script.bundle.entry, &now))
}

/// A path, `stdout` or `stderr`, and the content for it.
type SummaryFile = (String, Vec<u8>);

/// Calls `handleSummary()` and returns the files to write; `None` if the script has no such
/// function, or it returns nothing.
///
/// # Errors
///
/// If `handleSummary()` throws, or returns something else.
pub fn handle_summary(
    script: &Script,
    result: &JobResult,
    io: Rc<dyn ScriptIo>,
) -> Result<Option<Vec<SummaryFile>>, SummaryError> {
    if !script.has_summary {
        return Ok(None);
    }

    let mut data = summary_data(result, Some(script));
    if let Some(summary) = machine_readable(&data, script) {
        data = summary;
    } else if let Some(setup_data) = &script.setup_data {
        data["setup_data"] = setup_data.clone();
    }

    let call = Call {
        function: "handleSummary",
        argument: &data,
        compute_time_max: script.summary_timeout,
        io: Some(io),
    };
    let returned = call.run(&script.bundle, &script.inspected, &script.variables)?;
    returned.as_deref().map(parse_files).transpose()
}

/// Parses the object that `handleSummary()` has returned.
fn parse_files(json: &str) -> Result<Vec<SummaryFile>, SummaryError> {
    let contents: Map<String, Value> =
        serde_json::from_str(json).map_err(|_other_type| SummaryError::NotAnObject)?;

    let mut files = Vec::new();
    for (path, content) in contents {
        let bytes = match content {
            // The script engine's `results.js` encodes bytes as a list with one base64 string.
            Value::Array(list) => {
                BASE64_STANDARD.decode(list.first().and_then(Value::as_str).unwrap_or_default())?
            }
            Value::String(text) => text.into_bytes(),
            other => other.to_string().into_bytes(),
        };
        files.push((path, bytes));
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
