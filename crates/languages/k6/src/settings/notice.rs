//! Messages about settings that were given but are not applied.

use hyperscale_script::Dialect;
use serde_json::Value;

use crate::features::why_unapplied;
use crate::table::{Effect, Setting};

/// A message about a setting that was given but is not applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// Ignoring the setting does not change the test.
    Warning(String),
    /// Ignoring the setting would change the test, so `hyperscale k6` refuses to run it.
    Refusal(String),
    /// The setting is invalid or a plain mistake, so the command does not run the test.
    Error(String),
}

/// Returns the notice for a value, unless it is applied. `subject` names the setting as the user
/// gave it, such as `--linger`, and `dialect` is that of the command.
pub(super) fn notice_for(
    dialect: Dialect,
    setting: &Setting,
    subject: &str,
    value: &Value,
) -> Option<Notice> {
    if let Err(why) = setting.form.check(value) {
        // k6 runs the test with an unknown unit. The flag is rejected earlier, when it is parsed.
        if setting.key == "summaryTimeUnit" && value.is_string() {
            return Some(Notice::Warning(format!("{subject} has no effect: {why}")));
        }
        return Some(Notice::Error(format!("{subject} is invalid: {why}")));
    }

    // A value that turns a feature off needs no notice. Neither does `extended`, the compatibility
    // mode in which scripts always run.
    let requests_default =
        value == false || ["", "none", "extended"].iter().any(|word| value == word);
    if requests_default {
        return None;
    }

    // These two settings are applied only for some of their values.
    if setting.key == "summaryMode" && value == "legacy" {
        let text = format!("{subject}: `legacy` shows the compact summary here");
        return Some(Notice::Warning(text));
    }
    if setting.key == "features" {
        return features_notice(subject, value);
    }

    let text = |why: &str| format!("{subject} has no effect here; {why}");
    // `Dialect::K6` is the command `hyperscale k6`, and `Dialect::Own` is any other command.
    match (setting.effect, dialect) {
        (Effect::Applied(_), _) | (Effect::AppliedInK6(_), Dialect::K6) => None,
        (Effect::AppliedInK6(_), Dialect::Own) => {
            Some(Notice::Warning(text("it applies to `hyperscale k6 run`")))
        }
        (Effect::Ignored(why), _) => Some(Notice::Warning(text(why))),
    }
}

/// The notice for those of a list of features that are not applied.
fn features_notice(subject: &str, list: &Value) -> Option<Notice> {
    let features: Vec<&str> = list.as_array()?.iter().filter_map(Value::as_str).collect();
    let reasons: Vec<String> = features.iter().copied().filter_map(why_unapplied).collect();
    if reasons.is_empty() {
        return None;
    }

    Some(Notice::Warning(format!("{subject}: {}", reasons.join("; "))))
}
