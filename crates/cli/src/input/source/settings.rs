//! Converts flags such as `--header` and `--insecure` into the settings of a test file, and refuses
//! the flags that only k6 scripts support.

use hyperscale_runner::exit::Failure;
use hyperscale_system::shell::DISCARD_OUTPUT;
use serde_json::{Value, json};

use crate::flags::load::{LoadArgs, ScriptArgs, ScriptOptionArgs};
use crate::k6;

/// The kinds of tests that take their settings in the format of a test file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TestKind {
    Url,
    Yaml,
    Locustfile,
}

impl TestKind {
    const fn description(self) -> &'static str {
        match self {
            Self::Url => "a URL",
            Self::Yaml => "a test file",
            Self::Locustfile => "a locustfile",
        }
    }
}

/// Converts the flags other than the load into the top-level keys of a test file.
pub(super) fn settings_from_flags(kind: TestKind, args: &LoadArgs) -> Result<Value, Failure> {
    // The pattern is exhaustive, so that a new flag cannot be ignored by accident. Those with `_`
    // are applied elsewhere. `script` has the flags from k6, some of which work for all tests.
    let LoadArgs {
        vus: _,
        duration: _,
        rate: _,
        rps: _,
        iterations: _,
        iterations_alias: _,
        method: _,
        headers,
        body: _,
        auth: _,
        smoke: _,
        adjust: _,
        insecure,
        sets: _,
        environment: _,
        cores: _,
        max_missing: _,
        warmup: _,
        against: _,
        comparison: _,
        variables: _,
        purpose: _,
        given: _,
        runner: _,
        observe: _,
        locust: _,
        usage: _,
        live_control: _,
        script,
    } = args;
    refuse_script_flags(kind, script)?;

    let mut settings = json!({});
    if *insecure {
        settings["defaults"]["tls"]["insecure"] = json!(true);
    }
    if let Some(max) = script.options.max_redirects {
        settings["defaults"]["http"]["redirects"] = json!(max);
    }
    if script.options.no_connection_reuse {
        // This limits the requests per connection.
        settings["defaults"]["http"]["max_requests"] = json!(1);
    }
    if let Some(agent) = &script.options.user_agent {
        settings["defaults"]["headers"]["user-agent"] = json!(agent);
    }
    add_headers(&mut settings, &self::parse_headers(headers)?);

    for (name, value) in k6::pairs(&script.tags, "--tag")? {
        settings["tags"][name] = json!(value);
    }
    if script.no_thresholds {
        settings["thresholds"] = json!([]);
    }
    Ok(settings)
}

/// Returns the settings of [`settings_from_flags`] as `PATH=VALUE` overrides.
pub(super) fn setting_overrides(kind: TestKind, args: &LoadArgs) -> Result<Vec<String>, Failure> {
    let mut sets = Vec::new();
    flatten_into(&settings_from_flags(kind, args)?, "", &mut sets);
    Ok(sets)
}

/// Flattens a mapping into overrides such as `defaults.tls.insecure=true`.
fn flatten_into(values: &Value, path: &str, sets: &mut Vec<String>) {
    match values {
        Value::Object(values) => {
            for (name, value) in values {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                flatten_into(value, &path, sets);
            }
        }
        value => sets.push(format!("{path}={value}")),
    }
}

/// Splits the values of `--header` into lower-case names and values.
pub(crate) fn parse_headers(texts: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let split = |text: &String| match text.split_once(':') {
        Some((name, value)) => Ok((name.trim().to_ascii_lowercase(), value.trim().to_owned())),
        None => {
            let message = format!("--header `{text}` has no colon; write 'name: value'");
            Err(Failure::invalid(message))
        }
    };
    texts.iter().map(split).collect()
}

/// Adds default headers. A name that is given several times gets the list of all its values.
fn add_headers(settings: &mut Value, headers: &[(String, String)]) {
    for (name, value) in headers {
        let values: Vec<&String> =
            headers.iter().filter(|(other, _)| other == name).map(|(_, value)| value).collect();
        settings["defaults"]["headers"][name] =
            if values.len() > 1 { json!(values) } else { json!(value) };
    }
}

/// Fails on the first flag that only a k6 script supports, so that none is silently ignored.
fn refuse_script_flags(kind: TestKind, script: &ScriptArgs) -> Result<(), Failure> {
    // The patterns are exhaustive, so that each new flag needs a decision. Those with `_` are
    // allowed.
    let ScriptArgs {
        stages: _,
        tags: _,
        no_thresholds: _,
        env,
        behavior,
        no_setup,
        no_teardown,
        summary_mode,
        no_summary,
        summary_export,
        trend_stats,
        time_unit,
        secret_sources,
        console_output,
        k6_config,
        // This lists the k6 switches that are turned off, as in `--throw=false`.
        k6_off: _,
        include_system_env_vars,
        options,
    } = script;
    let ScriptOptionArgs {
        user_agent: _,
        max_redirects: _,
        block_hostnames,
        blacklist_ip,
        batch,
        batch_per_host,
        min_iteration_duration,
        throw,
        no_connection_reuse: _,
        discard_response_bodies,
        no_vu_connection_reuse,
        system_tags,
        dns,
        // Hyperscale sends no usage reports anyway.
        no_usage_report: _,
    } = options;

    const SUMMARY: &str =
        "the summary is the same for all tests, and --out json=PATH has all metrics";
    const BLOCK: &str = "a test reaches only the hosts in its URLs";
    const BATCH: &str = "in a test file, `parallel` sends requests at the same time";

    // Each row has a flag, whether it is given, and what to do instead.
    let script_flags = [
        (
            "--env",
            !env.is_empty() && kind == TestKind::Url,
            "write the value into the URL or a header",
        ),
        ("--like-k6", behavior.like_k6, "a test file has only one behavior"),
        ("--no-setup", *no_setup, "for a test file, use --set 'setup=[]'"),
        ("--no-teardown", *no_teardown, "for a test file, use --set 'teardown=[]'"),
        ("--summary-mode", summary_mode.is_some(), SUMMARY),
        ("--no-summary", *no_summary, DISCARD_OUTPUT),
        ("--summary-export", summary_export.is_some(), "use --out json=PATH"),
        ("--summary-trend-stats", trend_stats.is_some(), SUMMARY),
        ("--summary-time-unit", time_unit.is_some(), SUMMARY),
        ("--console-output", console_output.is_some(), "add `2> PATH`"),
        ("--k6-config", k6_config.is_some(), "a test file has all settings"),
        (
            "--include-system-env-vars",
            include_system_env_vars.is_some(),
            "a test has only the variables that it names",
        ),
        ("--no-vu-connection-reuse", *no_vu_connection_reuse, "use --no-connection-reuse"),
        ("--system-tags", !system_tags.is_empty(), "a test file chooses its tags"),
        ("--dns", dns.is_some(), "use --set defaults.net.dns.ttl=5m"),
        ("--secret-source", !secret_sources.is_empty(), "declare `secrets` in a test file"),
        ("--block-hostnames", !block_hostnames.is_empty(), BLOCK),
        ("--blacklist-ip", !blacklist_ip.is_empty(), BLOCK),
        ("--batch", batch.is_some(), BATCH),
        ("--batch-per-host", batch_per_host.is_some(), BATCH),
        (
            "--min-iteration-duration",
            min_iteration_duration.is_some(),
            "use --rate to start iterations at a fixed rate",
        ),
        ("--throw", *throw, "use --set workflows.NAME.on_error=end-iteration"),
        (
            "--discard-response-bodies",
            *discard_response_bodies,
            "bodies that no step reads are not kept",
        ),
    ];

    if let Some((flag, _, instead)) = script_flags.iter().find(|(_, is_given, _)| *is_given) {
        let message =
            format!("{flag} is for k6 scripts, not for {}: {instead}", kind.description());
        return Err(Failure::invalid(message));
    }
    Ok(())
}
