//! Errors for names that cannot be resolved, with hints at what the user probably meant.

use std::ops::Range;

use hyperscale_plan::expr::functions::{Form, SIGNATURES};

use crate::expr_error::ExprError;
use crate::foreign_functions::equivalent_of;
use crate::names::{GLOBAL_NAMES, NAMESPACES, Names, RESPONSE_NAMES};
use crate::suggest::{Note, list_names, nearest};

pub(super) const CAPTURE_HINT: &str =
    "use `capture` to keep values of the response for later steps";

/// Groups of names, each with the text to show for them.
type HintTable = &'static [(&'static [&'static str], &'static str)];

/// Names from other languages and tools, each with its equivalent here.
const FOREIGN_NAMES: HintTable = &[
    (&["True"], "true"),
    (&["False"], "false"),
    (&["None", "nil", "undefined", "NULL"], "null"),
    (&["__VU"], "vu.id"),
    (&["__ITER", "iteration"], "vu.iteration"),
    (&["timestamp"], "now"),
];

/// Like [`FOREIGN_NAMES`], for fields of responses. The hint adds the outer backticks.
const FOREIGN_RESPONSE_NAMES: HintTable = &[
    (&["headers"], "header(\"content-type\")"),
    (&["duration", "response_time", "elapsed", "time"], "latency"),
    (&["status_code", "code"], "status"),
    (&["response", "res", "resp"], "status`, `body`, `header(…)` or `json(…)"),
];

/// Functions of other languages and tools, each with the way to do the same here.
const FUNCTION_HINTS: HintTable = &[
    (&["remove", "delete", "del", "omit", "unset"], "write `doc.without(\"id\")`"),
    (&["put", "set", "with", "assign"], "write `doc + { count: 2 }`, or `set: { doc.count: 2 }`"),
    (&["push", "append", "concat"], "write `list + [item]`"),
    (&["date", "time", "timestamp", "parse_date", "parse_time"], "write `time_millis(date)`"),
    (
        &["__timeShift", "date_add", "plusDays", "strftime", "toISOString"],
        "write `time_format(now + 7d, \"%FT%TZ\")`",
    ),
    (&["raw"], "`raw(x)` must be a whole placeholder of a `template` file"),
];

pub(super) fn not_constant(at: &Range<usize>, name: &str) -> ExprError {
    ExprError::new(at.clone(), format!("`{name}` is not known before the test runs"))
        .note("use only `env` and `vars` here")
}

pub(super) fn not_awaited(at: &Range<usize>, name: &str) -> ExprError {
    ExprError::new(at.clone(), format!("this workflow does not wait for the workflow `{name}`"))
        .note(format!("add `after: [ {name} ]`"))
}

pub(super) fn only_in_checks(at: &Range<usize>, name: &str) -> ExprError {
    ExprError::new(at.clone(), format!("`{name}` is available only in `check`"))
}

pub(super) fn unknown_name(name: &str, at: &Range<usize>, names: &Names<'_>) -> ExprError {
    let error = ExprError::new(at.clone(), format!("unknown name `{name}`"));
    match name_hint(name, names) {
        Some(hint) => error.note(hint),
        None => with_suggestion(error, name, &available_names(names), "available names"),
    }
}

/// Adds the known name that `name` is probably a typo of, or else lists them after `label`.
pub(super) fn with_suggestion(
    error: ExprError,
    name: &str,
    known: &[&str],
    label: &str,
) -> ExprError {
    match nearest(name, known.iter().copied()) {
        Some(near) => error.note(Note::did_you_mean(near)),
        None if known.is_empty() => error,
        None => error.note(format!("{label}: {}", list_names(known.iter().copied()))),
    }
}

/// Returns what to write instead of a function from another language or tool.
pub(super) fn function_hint(name: &str) -> Option<String> {
    match look_up(FUNCTION_HINTS, name) {
        Some(hint) => Some(hint.to_owned()),
        None => equivalent_of(name).map(|equivalent| format!("write `{equivalent}`")),
    }
}

/// Returns advice for an unknown name that looks like a misunderstanding rather than a typo.
fn name_hint(name: &str, names: &Names<'_>) -> Option<String> {
    // The name may only lack its prefix, as `email` does for `users.email`.
    if let Some(qualified) = names.full_name(name) {
        return Some(format!("write `{qualified}`"));
    }
    if let Some(equivalent) = built_in_equivalent(name, names) {
        return Some(format!("write `{equivalent}`"));
    }

    // This is the first workflow of the test that sets a variable of this name. `runtime` is absent
    // where the test file requires a constant.
    let defining_workflow =
        names.runtime.and_then(|runtime| runtime.workflow_by_variable.get(name));
    let looks_like_env_variable = name.len() > 2 && !name.contains(char::is_lowercase);
    if looks_like_env_variable && defining_workflow.is_none() {
        return Some(format!(
            "for an environment variable, write `env.{name}` and declare it under `env`"
        ));
    }

    // Sources are declared under `data`, but unlike `vars` and `env`, that key is not a prefix.
    if name == "data"
        && let Some(source) = names.runtime?.data.first()
    {
        return Some(format!("write the name of the data source, as in `{}.…`", source.name));
    }

    // This is another workflow, because a variable of the current one would have resolved.
    let workflow = defining_workflow?;
    Some(format!(
        "the workflow `{workflow}` sets it: add `publish: [ {name} ]` there and \
         `after: [ {workflow} ]` here, then write `{workflow}.{name}`"
    ))
}

/// Returns the expression for a name from another tool, or for a function that lacks parentheses.
fn built_in_equivalent(name: &str, names: &Names<'_>) -> Option<&'static str> {
    if names.response
        && let Some(equivalent) = look_up(FOREIGN_RESPONSE_NAMES, name)
    {
        return Some(equivalent);
    }
    if let Some(equivalent) = look_up(FOREIGN_NAMES, name) {
        return Some(equivalent);
    }

    for signature in &SIGNATURES {
        let is_available = names.response || !signature.needs_response;
        if signature.name == name && signature.form != Form::Method && is_available {
            return Some(signature.example);
        }
    }

    // JMeter calls functions without parentheses too, as in `${__threadNum}`.
    name.strip_prefix("__").and_then(equivalent_of)
}

fn available_names<'a>(names: &Names<'a>) -> Vec<&'a str> {
    let mut known: Vec<&str> = NAMESPACES.to_vec();
    if let Some(runtime) = names.runtime {
        known.extend(GLOBAL_NAMES);
        // The variables that hold parameters have a dot in their names.
        let locals = runtime.locals.iter().filter(|name| !name.contains('.'));
        known.extend(runtime.params.keys().chain(locals).map(String::as_str));
        known.extend(runtime.data.iter().map(|source| source.name.as_str()));
        known.extend(runtime.shared.keys().chain(runtime.published.keys()).map(String::as_str));
    }
    if names.response {
        known.extend(RESPONSE_NAMES);
    }
    known
}

fn look_up(table: HintTable, name: &str) -> Option<&'static str> {
    table.iter().find(|(names, _)| names.contains(&name)).map(|(_, hint)| *hint)
}
