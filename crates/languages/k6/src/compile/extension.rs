//! The options under `ext.hyperscale`, which give a script the settings that k6 lacks.

use std::path::Path;

use hyperscale_plan::{Plan, Secrets};
use hyperscale_script::Dialect;
use hyperscale_yaml::{
    CompileOptions, Compiled, compile as compile_test, no_scripts, unsupported_override,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::OptionsError;
use crate::files::Files;
use crate::settings::Settings;
use crate::table::Values;

/// The settings of a test file that apply to a script. A script builds its own requests, and has
/// its own options for its load, its thresholds, and its cookies.
const SCRIPT_SETTINGS: [&str; 18] = [
    "name",
    "description",
    "labels",
    "secrets",
    "warmup",
    "run",
    "observe",
    "defaults.samples",
    "defaults.net",
    "defaults.tls",
    "defaults.http.version",
    "defaults.http.connections",
    "defaults.http.pool_size",
    "defaults.http.min_connections",
    "defaults.http.max_requests",
    "defaults.http.max_age",
    "defaults.http.idle",
    "defaults.http.connect_timeout",
];

/// Options of a script that would replace a setting of a test file.
const COMPETING_OPTIONS: [(&str, &str); 3] = [
    ("dns", "defaults.net.dns"),
    ("tlsVersion", "defaults.tls.min"),
    ("tlsVersion", "defaults.tls.max"),
];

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
    refuse_unused_settings(options, sets)?;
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

/// Refuses the overrides and the `ext.hyperscale.defaults` that would have no effect.
fn refuse_unused_settings(options: &Values, sets: &[(String, String)]) -> Result<(), OptionsError> {
    if let Some(path) = unsupported_override(sets, &SCRIPT_SETTINGS) {
        let advice = advice_for(&path);
        return Err(OptionsError::UnusedSetting { setting: format!("--set {path}"), advice });
    }

    let defaults =
        option(options, "defaults").map(|value| ("defaults".to_owned(), value.to_string()));
    if let Some(path) = unsupported_override(defaults.as_slice(), &SCRIPT_SETTINGS) {
        let advice = advice_for(&path);
        return Err(OptionsError::UnusedSetting {
            setting: format!("`ext.hyperscale.{path}`"),
            advice,
        });
    }

    for (option, path) in COMPETING_OPTIONS {
        if options.contains_key(option) && sets.iter().any(|(set, _)| set.starts_with(path)) {
            return Err(OptionsError::CompetingOption { path, option });
        }
    }
    Ok(())
}

fn advice_for(path: &str) -> &'static str {
    match path.split('.').next().unwrap_or_default() {
        "target" => {
            "a script has its own URLs; read the address from a variable such as `__ENV.BASE_URL`, \
             and pass it with -e BASE_URL=URL"
        }
        "vars" | "env" => "pass a value with -e NAME=VALUE, and read it from `__ENV`",
        "thresholds" => "use --threshold or --no-thresholds",
        "tags" => "use --tag NAME=VALUE",
        "outputs" => "use --out",
        "workflows" => "change the load with --vus, --duration, --rate, or --stage",
        "defaults" => "set it in the script's options, or in the parameters of its requests",
        _ => "a script takes settings such as `run`, `observe`, `defaults.net`, and `defaults.tls`",
    }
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
