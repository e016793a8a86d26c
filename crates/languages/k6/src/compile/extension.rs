//! The options under `ext.hyperscale`, which give a script the settings that k6 lacks.

use std::path::Path;

use hyperscale_plan::{Plan, Secrets};
use hyperscale_script::Dialect;
use hyperscale_yaml::{CompileOptions, Compiled, compile as compile_test, no_scripts};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::OptionsError;
use crate::files::Files;
use crate::settings::Settings;
use crate::table::Values;

/// Returns the dialect that the command, a flag, or the script chooses, in this order.
pub(super) fn chosen_dialect(
    settings: &Settings,
    options: &Values,
) -> Result<Option<Dialect>, OptionsError> {
    let in_script = parse_option(options, "likeK6")?;
    Ok(settings.chosen_dialect().or(in_script))
}

/// Returns the variables that a flag or the script declares not secret.
pub(super) fn not_secret(
    settings: &Settings,
    options: &Values,
) -> Result<Vec<String>, OptionsError> {
    let in_script: Option<Vec<String>> = parse_option(options, "notSecret")?;
    Ok([in_script.unwrap_or_default(), settings.not_secret.clone()].concat())
}

/// Builds a plan with the settings that k6 lacks, such as datacenters, by compiling
/// `ext.hyperscale` as a test file.
///
/// `sets` has the paths and values of `--set`, which override those settings.
pub(super) fn base_plan(
    name: &str,
    options: &Values,
    sets: &[(String, String)],
    files: &Files,
) -> Result<(Plan, Secrets), OptionsError> {
    let test = test_file(name, options)?;
    let options = CompileOptions {
        protocols: files.protocols,
        name: "ext.hyperscale",
        sets,
        environment: &|name| std::env::var(name).ok(),
        // The ignored argument is the compiler's limit on the size of the file.
        read_file: &|path, _| files.read(Path::new(path)).map_err(Into::into),
        read_script: &no_scripts,
    };
    let compiled = compile_test(test.to_string().as_bytes(), &options);
    let Compiled { mut plan, secrets, .. } = compiled.map_err(OptionsError::TestFileSettings)?;

    // Keep only the settings, without the placeholder workflow and the generated text.
    plan.source = None;
    plan.workflows.clear();
    plan.steps.clear();
    if let Some(limits) = &mut plan.net.bandwidth {
        // The requests of a script have k6's timeouts, and not the default of test files. That
        // default would not expire while the bandwidth limit slows a VU down.
        limits.implied_timeout = None;
    }
    Ok((plan, secrets))
}

/// Writes a test file with the settings. It has a placeholder workflow, because a test needs one.
fn test_file(name: &str, options: &Values) -> Result<Value, OptionsError> {
    let mut test = json!({
        "name": name,
        "workflows": { "main": { "load": "once", "steps": [{ "log": "-" }] } },
    });
    for key in ["run", "defaults", "labels"] {
        if let Some(value) = option(options, key) {
            test[key] = value.clone();
        }
    }

    let proxy = test.pointer("/defaults/net/proxy").and_then(Value::as_str);
    if proxy.is_some_and(|proxy| proxy.contains('@')) {
        return Err(OptionsError::ProxyPassword);
    }
    Ok(test)
}

fn option<'a>(options: &'a Values, name: &str) -> Option<&'a Value> {
    options.get("ext")?.get("hyperscale")?.get(name)
}

fn parse_option<T: DeserializeOwned>(
    options: &Values,
    name: &'static str,
) -> Result<Option<T>, OptionsError> {
    serde_json::from_value(option(options, name).cloned().unwrap_or_default())
        .map_err(|cause| OptionsError::ExtensionOption { name, cause })
}
