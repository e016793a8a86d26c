//! The command line of a runner, and the settings that it gives the script.

use hyperscale_k6::{Dialect, Values};
use serde_json::json;

use super::error::TestRunError;
use super::manifest::{Manifest, items, scalar_text, text};
use super::variables::{Expanded, Variables};
use crate::flags::runner::{Runner, read_settings};
use crate::k6::command::{outs, parse_run_flags};

const ARGUMENTS: &str = "spec.arguments";

/// The settings that concern only a runner's own process, with the reason.
const OF_THE_PROCESS: [(&str, &str); 10] = [
    ("address", "workers do not serve k6's REST API"),
    ("paused", "all workers start together"),
    ("linger", "the pods are always removed"),
    ("quiet", "pass --quiet to hide the progress"),
    ("verbose", "pass --log info for Hyperscale's own log"),
    ("logFormat", "the script's log is shown by this command"),
    ("logOutput", "the script's log is shown by this command"),
    ("consoleOutput", "its file was in a runner's pod; pass --console-output to this command"),
    ("summaryExport", "its file was in a runner's pod; pass --summary-export to this command"),
    ("includeSystemEnvVars", "the script gets all variables of the manifest"),
];

/// A runner's command line, split into what its script gets and what `hyperscale run` does.
pub(super) struct RunnerCommand {
    pub(super) runner: Runner,
    /// The outputs of k6, as values of `hyperscale run --out`.
    pub(super) outputs: Vec<String>,
}

impl RunnerCommand {
    /// Parses the arguments, and adds those of `-e` to `variables`.
    pub(super) fn new(
        manifest: &Manifest,
        words: &[Expanded],
        variables: &mut Variables,
        omissions: &mut Vec<String>,
    ) -> Result<Self, TestRunError> {
        let texts = Vec::from_iter(words.iter().map(|word| word.text.clone()));
        let mut flags = parse_run_flags(&texts).map_err(|error| {
            TestRunError::invalid(ARGUMENTS, variables.mask(&error.to_string()))
        })?;

        for pair in items(&flags.remove("env").unwrap_or_default()).map(text) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let has_secret = words.iter().any(|word| word.has_secret && word.text.ends_with(pair));
            variables.set(name.to_owned(), Expanded { text: value.to_owned(), has_secret });
        }
        if flags.contains_key("config") {
            let reason = "its file is in a runner's pod; pass a copy with --k6-config";
            return Err(TestRunError::Unsupported {
                path: format!("--config in {ARGUMENTS}"),
                reason,
            });
        }

        let outputs = outputs(&flags, variables)?;
        let mut runner = Runner {
            flags,
            variables: variables.values.clone(),
            secret_variables: variables.secret_names.iter().cloned().collect(),
            root: None,
        };
        runner.remove_setting("out");
        runner.remove_setting("webDashboard");
        for (key, reason) in OF_THE_PROCESS {
            omissions.extend(runner.remove_setting(key).map(|name| format!("{name}: {reason}")));
        }

        // The operator adds this tag, and dashboards filter by it.
        runner.flags.entry("tags").or_insert(json!({}))["testrun_name"] = json!(manifest.name);
        Ok(Self { runner, outputs })
    }
}

/// Returns the outputs that k6 would take from these flags and variables.
fn outputs(flags: &Values, variables: &Variables) -> Result<Vec<String>, TestRunError> {
    let settings = read_settings(Dialect::K6, flags.clone(), variables.values.clone());
    let settings = settings.map_err(|error| {
        TestRunError::invalid("spec.runner.env", variables.mask(&error.to_string()))
    })?;
    outs::translate(&settings).map_err(|error| TestRunError::invalid("--out or K6_OUT", error))
}

/// Returns the arguments of k6 as the operator and the kubelet would pass them.
pub(super) fn words(
    manifest: &Manifest,
    variables: &Variables,
) -> Result<Vec<Expanded>, TestRunError> {
    let spec = manifest.spec();
    if items(&spec["args"]).next().is_some() {
        return Ok(items(&spec["args"]).map(|word| variables.expand(&scalar_text(word))).collect());
    }

    // Only for a script in the image does the operator pass `arguments` through a shell.
    let arguments = text(&spec["arguments"]);
    if spec["script"]["localFile"].is_string() {
        return shell_words(arguments, variables);
    }
    Ok(arguments.split_whitespace().map(|word| variables.expand(word)).collect())
}

/// Splits a line as a shell does, with quotes and variables. Anything else that a shell would
/// interpret is refused.
fn shell_words(line: &str, variables: &Variables) -> Result<Vec<Expanded>, TestRunError> {
    let refusal = || TestRunError::Unsupported {
        path: ARGUMENTS.to_owned(),
        reason: "it has shell syntax other than quotes and variables; list the words in spec.args",
    };
    let mut words = Vec::new();
    let mut word: Option<Expanded> = None;
    let mut quote = None;

    let mut rest = line;
    while let Some(next) = rest.chars().next() {
        rest = &rest[next.len_utf8()..];
        if next.is_whitespace() && quote.is_none() {
            words.extend(word.take());
            continue;
        }

        let word = word.get_or_insert_default();
        match (next, quote) {
            ('"' | '\'', None) => quote = Some(next),
            _ if quote == Some(next) => quote = None,
            // The kubelet replaces `$(NAME)` before the shell sees it, even in single quotes.
            ('$', _) if quote != Some('\'') || rest.starts_with('(') => {
                let (name, after) = variable_name(rest).ok_or_else(refusal)?;
                if !variables.append(name, word) && rest.starts_with('(') {
                    return Err(refusal());
                }
                rest = after;
            }
            ('`' | '\\', None | Some('"')) | (';' | '|' | '&' | '<' | '>' | '(' | ')', None) => {
                return Err(refusal());
            }
            _ => word.text.push(next),
        }
    }

    words.extend(word);
    if quote.is_some() { Err(refusal()) } else { Ok(words) }
}

/// Splits `NAME`, `{NAME}`, or `(NAME)` from the start of a text.
fn variable_name(text: &str) -> Option<(&str, &str)> {
    let is_part = |char: char| char.is_ascii_alphanumeric() || char == '_';
    let (name, rest) = match text.chars().next()? {
        '{' => text[1..].split_once('}')?,
        '(' => text[1..].split_once(')')?,
        _ => text.split_at(text.find(|char| !is_part(char)).unwrap_or(text.len())),
    };
    (!name.is_empty() && name.chars().all(is_part)).then_some((name, rest))
}
