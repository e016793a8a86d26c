//! What k6 reads from variables and from the text of its flags.

use serde_json::{Map, Value, json};

/// Environment variables of k6 for options, and how their values are read.
const VARIABLES: &[(&str, &str, Read)] = &[
    ("K6_VUS", "vus", Read::Json),
    ("K6_DURATION", "duration", Read::Text),
    ("K6_ITERATIONS", "iterations", Read::Json),
    ("K6_STAGES", "stages", Read::Stages),
    ("K6_NO_SETUP", "noSetup", Read::Json),
    ("K6_NO_TEARDOWN", "noTeardown", Read::Json),
    ("K6_SETUP_TIMEOUT", "setupTimeout", Read::Text),
    ("K6_TEARDOWN_TIMEOUT", "teardownTimeout", Read::Text),
    ("K6_MAX_REDIRECTS", "maxRedirects", Read::Json),
    ("K6_RPS", "rps", Read::Json),
    ("K6_BLACKLIST_IPS", "blacklistIPs", Read::List),
    ("K6_BLOCK_HOSTNAMES", "blockHostnames", Read::List),
    ("K6_DNS", "dns", Read::Dns),
    ("K6_SYSTEM_TAGS", "systemTags", Read::List),
    ("K6_MIN_ITERATION_DURATION", "minIterationDuration", Read::Text),
    ("K6_NO_VU_CONNECTION_REUSE", "noVUConnectionReuse", Read::Json),
    ("K6_BATCH", "batch", Read::Json),
    ("K6_BATCH_PER_HOST", "batchPerHost", Read::Json),
    ("K6_USER_AGENT", "userAgent", Read::Text),
    ("K6_INSECURE_SKIP_TLS_VERIFY", "insecureSkipTLSVerify", Read::Json),
    ("K6_NO_CONNECTION_REUSE", "noConnectionReuse", Read::Json),
    ("K6_NO_COOKIES_RESET", "noCookiesReset", Read::Json),
    ("K6_DISCARD_RESPONSE_BODIES", "discardResponseBodies", Read::Json),
    ("K6_THROW", "throw", Read::Json),
    ("K6_SUMMARY_TREND_STATS", "summaryTrendStats", Read::List),
    ("K6_SUMMARY_TIME_UNIT", "summaryTimeUnit", Read::Text),
];

/// Variables of k6 that mean nothing here, with what to do instead.
pub const IGNORED_VARIABLES: &[(&str, &str)] = &[
    ("K6_OUT", "use --out"),
    ("K6_WEB_DASHBOARD", "use --open"),
    ("K6_WEB_DASHBOARD_EXPORT", "use --out html=PATH"),
    ("K6_HTTP_DEBUG", "use --debug"),
    ("K6_LOG_OUTPUT", "add `2> PATH`"),
    ("K6_LOCAL_IPS", "requests leave from the addresses that the system chooses"),
    ("K6_EXECUTION_SEGMENT", "the load is divided automatically"),
    ("K6_EXECUTION_SEGMENT_SEQUENCE", "the load is divided automatically"),
    ("K6_HOSTS", "use the option `hosts`"),
    ("K6_TAGS", "use --tag"),
    ("K6_THRESHOLDS", "use the option `thresholds`"),
    ("K6_TLSAUTH", "use the option `tlsAuth`"),
    ("K6_TLS_CIPHER_SUITES", "use the option `tlsVersion`"),
    ("K6_PAUSED", "use `hyperscale jobs pause`"),
    ("K6_LINGER", "results are kept in `hyperscale history`"),
    ("K6_INCLUDE_SYSTEM_ENV_VARS", "use --include-system-env-vars"),
    ("K6_TRACES_OUTPUT", "use --out"),
];

#[derive(Debug, Clone, Copy)]
enum Read {
    Text,
    /// A number, `true` or `false`.
    Json,
    List,
    Stages,
    /// `ttl=5m,select=first`.
    Dns,
}

impl Read {
    fn value(self, text: &str) -> Result<Value, String> {
        match self {
            Self::Text => Ok(json!(text)),
            Self::Json => serde_json::from_str(text.trim())
                .map_err(|_other| format!("invalid value `{text}`")),
            Self::List => Ok(text.split(',').map(|part| json!(part.trim())).collect()),
            Self::Stages => stages(text),
            Self::Dns => {
                let settings = text.split(',').map(|setting| {
                    let (name, value) = setting.split_once('=')?;
                    Some((name.trim().to_owned(), json!(value.trim())))
                });
                let settings: Option<Map<String, Value>> = settings.collect();
                settings.map(Value::Object).ok_or_else(|| {
                    format!("invalid value `{text}`; write ttl=5m,select=random,policy=any")
                })
            }
        }
    }
}

/// `10s:20,1m:0` as k6's stages.
///
/// # Errors
///
/// If a stage is not `DURATION:VUS`.
pub fn stages(text: &str) -> Result<Value, String> {
    let stage = |stage: &str| {
        let (duration, target) = stage.trim().split_once(':')?;
        Some(json!({ "duration": duration, "target": target.trim().parse::<u64>().ok()? }))
    };
    let all: Option<Vec<Value>> = text.split(',').map(stage).collect();
    all.map(Value::Array).ok_or_else(|| format!("invalid stages `{text}`; write 10s:20,1m:0"))
}

/// The secrets of `mock=NAME=VALUE,…` and `file=PATH`, whose lines are `NAME=VALUE`. Those of a source with
/// `name=SOURCE` are called `SOURCE/NAME`.
///
/// # Errors
///
/// If a source has another form, or its file cannot be read.
pub fn secrets(sources: &[String]) -> Result<Vec<(String, String)>, String> {
    let mut all = Vec::new();
    for source in sources {
        let invalid = || format!("--secret-source `{source}`: write mock=NAME=VALUE or file=PATH");
        let (kind, given) = source.split_once('=').ok_or_else(invalid)?;
        let is_setting = |part: &&str| *part == "default" || part.starts_with("name=");
        let (settings, parts): (Vec<&str>, Vec<&str>) = given.split(',').partition(is_setting);
        let source_name = settings.iter().find_map(|setting| setting.strip_prefix("name="));
        let is_default =
            source_name.is_none() || sources.len() == 1 || settings.contains(&"default");
        let text = match kind {
            "mock" => parts.join("\n"),
            "file" => {
                let path = parts.join(",");
                let path = path.strip_prefix("filename=").unwrap_or(&path);
                hyperscale_text::read(path).map_err(|error| format!("{path}: {error}"))?
            }
            _ => return Err(invalid()),
        };
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            let (name, value) = line.split_once('=').ok_or_else(invalid)?;
            let (name, value) = (name.trim(), value.trim().trim_matches('"'));
            all.extend(is_default.then(|| (name.to_owned(), value.to_owned())));
            all.extend(source_name.map(|source| (format!("{source}/{name}"), value.to_owned())));
        }
    }
    Ok(all)
}

/// `ttl=5m,select=first` as the option `dns`.
///
/// # Errors
///
/// If a setting has no value.
pub fn dns(text: &str) -> Result<Value, String> {
    Read::Dns.value(text)
}

/// The options that k6's variables stand for.
///
/// # Errors
///
/// If the value of a variable does not fit its option.
pub fn options_of_variables(
    value_of: &dyn Fn(&str) -> Option<String>,
) -> Result<Map<String, Value>, String> {
    let mut options = Map::new();
    for (variable, option, read) in VARIABLES {
        if let Some(text) = value_of(variable) {
            let value = read.value(&text).map_err(|why| format!("{variable}: {why}"))?;
            options.insert((*option).to_owned(), value);
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_are_read_as_k6_writes_them() {
        let expected =
            json!([{ "duration": "10s", "target": 20 }, { "duration": "1m", "target": 0 }]);
        assert_eq!(stages("10s:20, 1m:0").unwrap(), expected);
        assert!(stages("10s").unwrap_err().contains("10s:20"));
    }
}
