//! Every option, flag and variable of k6, with what Hyperscale does with it.
//!
//! What is not in this table is unknown, and is reported as such. Options are in the order in which
//! `k6 inspect` prints them.

use serde_json::{Map, Value};

use crate::form::Form;

/// Values by the keys of their settings.
pub type Values = Map<String, Value>;

/// Whether a switch is set to `true`.
pub(crate) fn is_true(values: &Values, key: &str) -> bool {
    values.get(key) == Some(&Value::Bool(true))
}

/// Returns the entries of the object under `key`, or none if there is no such object.
pub(crate) fn entries<'a>(
    values: &'a Values,
    key: &str,
) -> impl Iterator<Item = (&'a String, &'a Value)> {
    values.get(key).and_then(Value::as_object).into_iter().flatten()
}

/// Returns the entries of an object such as `tags`, with each value as a string.
pub(crate) fn string_entries(values: &Values, key: &str) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    entries(values, key).map(|(name, value)| (name.clone(), text(value))).collect()
}

/// A k6 option, flag, or environment variable.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    /// Its name in scripts and configuration files, and in [`crate::Settings`].
    pub key: &'static str,
    /// Its long flag without dashes; empty if it has none.
    pub flag: &'static str,
    /// Its short flag.
    pub short: Option<char>,
    /// Its variable; empty if it has none. One that ends with `_` is a prefix.
    pub variable: &'static str,
    /// The syntax of its values.
    pub form: Form,
    /// Where it can be given.
    pub scope: Scope,
    /// How Hyperscale handles it.
    pub effect: Effect,
}

/// Where a setting can be given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// In a script, in a configuration file, and to `run` and `archive`.
    Script,
    /// To `run` and `archive`.
    Machine,
    /// To `run`, `archive` and `inspect`.
    Loading,
    /// In a configuration file, and to `run`.
    Run,
    /// In variables that an output reads itself. The key is the kind of that output.
    Output,
    /// To every command.
    Global,
    /// Anywhere; it was added after k6 1.2.
    Later,
}

/// How Hyperscale handles a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Behaves as in k6. Holds the help text.
    Applied(&'static str),
    /// Behaves as in k6 with `hyperscale k6`; ignored by `hyperscale run`. Holds the help text.
    AppliedInK6(&'static str),
    /// Ignored with a warning. Holds the reason.
    Ignored(&'static str),
}

impl Setting {
    pub(crate) fn of_key(key: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }

    pub(crate) fn of_variable(name: &str) -> Option<&'static Self> {
        let is_prefix = |known: &str| known.ends_with('_') && name.starts_with(known);
        SETTINGS.iter().find(|setting| setting.variable == name || is_prefix(setting.variable))
    }

    /// The setting of a long flag without its dashes.
    #[must_use]
    pub fn of_flag(flag: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| !flag.is_empty() && setting.flag == flag)
    }

    const fn short(self, short: char) -> Self {
        Self { short: Some(short), ..self }
    }
}

const fn row(
    scope: Scope,
    key: &'static str,
    flag: &'static str,
    variable: &'static str,
    form: Form,
    effect: Effect,
) -> Setting {
    Setting { key, flag, short: None, variable, form, scope, effect }
}

const NO_CLOUD: &str = "tests do not run in Grafana Cloud";
const NO_EXTENSIONS: &str = "extensions of k6 are not downloaded";

/// All settings.
#[rustfmt::skip]
pub const SETTINGS: &[Setting] = {
    use Effect::{Applied, AppliedInK6, Ignored};
    use Form::{Addresses, Array, Count, Dns, Each, Json, List, Networks, Object, OneOf, Segment, Sequence, Stages, Stats, Switch, Tags, Text, Time, TlsVersions};
    use Scope::{Global, Later, Loading, Machine, Output, Run, Script};
    &[
    row(Script, "paused", "paused", "K6_PAUSED", Switch, AppliedInK6("Wait until the REST API starts the test")).short('p'),
    row(Script, "vus", "vus", "K6_VUS", Count, Applied("Number of VUs")).short('u'),
    row(Script, "duration", "duration", "K6_DURATION", Time, Applied("Duration, such as 30s")).short('d'),
    row(Script, "iterations", "iterations", "K6_ITERATIONS", Count, Applied("Total number of iterations")).short('i'),
    row(Script, "stages", "stage", "K6_STAGES", Stages, Applied("Add a ramp stage. For example, 30s:20 ramps to 20 VUs over 30 seconds; repeatable")).short('s'),
    row(Script, "scenarios", "", "", Object, Applied("")),
    row(Script, "executionSegment", "execution-segment", "K6_EXECUTION_SEGMENT", Segment, Applied("Part of the load to send, such as 25% or 1/3:2/3")),
    row(Script, "executionSegmentSequence", "execution-segment-sequence", "K6_EXECUTION_SEGMENT_SEQUENCE", Sequence, Applied("Boundaries of all execution segments, such as 0,1/3,2/3,1")),
    row(Script, "noSetup", "no-setup", "K6_NO_SETUP", Switch, Applied("Do not call setup()")),
    row(Script, "setupTimeout", "", "K6_SETUP_TIMEOUT", Time, Applied("")),
    row(Script, "noTeardown", "no-teardown", "K6_NO_TEARDOWN", Switch, Applied("Do not call teardown()")),
    row(Script, "teardownTimeout", "", "K6_TEARDOWN_TIMEOUT", Time, Applied("")),
    row(Script, "rps", "rps", "K6_RPS", Count, Applied("Maximum number of requests per second")),
    row(Script, "dns", "dns", "K6_DNS", Dns, Applied("DNS settings, such as ttl=5m,select=random,policy=preferIPv4")),
    row(Script, "maxRedirects", "max-redirects", "K6_MAX_REDIRECTS", Count, Applied("Maximum number of redirects to follow")),
    row(Script, "userAgent", "user-agent", "K6_USER_AGENT", Text, Applied("User-Agent header of requests")),
    row(Script, "batch", "batch", "K6_BATCH", Count, Applied("Maximum number of parallel requests in http.batch()")),
    row(Script, "batchPerHost", "batch-per-host", "K6_BATCH_PER_HOST", Count, Applied("Maximum number of parallel requests per host in http.batch()")),
    row(Script, "httpDebug", "http-debug", "K6_HTTP_DEBUG", Text, Applied("Log each request and response; with =full, also their bodies")),
    row(Script, "insecureSkipTLSVerify", "insecure-skip-tls-verify", "K6_INSECURE_SKIP_TLS_VERIFY", Switch, Applied("Skip TLS certificate verification")),
    row(Script, "tlsCipherSuites", "", "K6_TLS_CIPHER_SUITES", Array, Applied("")),
    row(Script, "tlsVersion", "", "", TlsVersions, Applied("")),
    row(Script, "tlsAuth", "", "K6_TLSAUTH", Array, Applied("")),
    row(Script, "throw", "throw", "K6_THROW", Switch, Applied("Throw an exception if a request fails")).short('w'),
    row(Script, "thresholds", "", "K6_THRESHOLDS", Object, Applied("")),
    row(Script, "blacklistIPs", "blacklist-ip", "K6_BLACKLIST_IPS", Networks, Applied("Network that requests must not reach; repeatable")),
    row(Script, "blockHostnames", "block-hostnames", "K6_BLOCK_HOSTNAMES", List, Applied("Host that requests must not reach, such as *.example.com; repeatable")),
    row(Script, "hosts", "", "K6_HOSTS", Object, Applied("")),
    row(Script, "noConnectionReuse", "no-connection-reuse", "K6_NO_CONNECTION_REUSE", Switch, Applied("Open a connection for each request")),
    row(Script, "noVUConnectionReuse", "no-vu-connection-reuse", "K6_NO_VU_CONNECTION_REUSE", Switch, Applied("Close a VU's connections after each iteration")),
    row(Script, "minIterationDuration", "min-iteration-duration", "K6_MIN_ITERATION_DURATION", Time, Applied("Minimum duration of an iteration")),
    // `k6 run` does not read it either.
    row(Script, "cloud", "", "", Json, Applied("")),
    row(Script, "ext", "", "", Object, Applied("")),
    row(Script, "summaryTrendStats", "summary-trend-stats", "K6_SUMMARY_TREND_STATS", Stats, Applied("Statistics to show for trend metrics in the summary, such as 'avg,p(99)'")),
    row(Script, "summaryTimeUnit", "summary-time-unit", "K6_SUMMARY_TIME_UNIT", OneOf(&["s", "ms", "us"]), Applied("Time unit for the summary: s, ms or us")),
    row(Script, "systemTags", "system-tags", "K6_SYSTEM_TAGS", List, Applied("System tags to add to metrics, such as status,method")),
    row(Script, "tags", "tag", "K6_TAGS", Tags, Applied("Add a tag to all metrics, such as team=shop; repeatable")),
    row(Script, "metricSamplesBufferSize", "", "K6_METRIC_SAMPLES_BUFFER_SIZE", Count, Ignored("each core aggregates its own samples")),
    row(Script, "noCookiesReset", "", "K6_NO_COOKIES_RESET", Switch, Applied("")),
    row(Script, "discardResponseBodies", "discard-response-bodies", "K6_DISCARD_RESPONSE_BODIES", Switch, Applied("Discard response bodies")),

    row(Machine, "consoleOutput", "console-output", "K6_CONSOLE_OUTPUT", Text, Applied("Write the script's console output to this file")),
    row(Machine, "localIPs", "local-ips", "K6_LOCAL_IPS", Addresses, Applied("Addresses to send from, such as 10.0.0.1,10.0.0.5-10.0.0.9,10.0.1.0/28")),

    row(Loading, "includeSystemEnvVars", "include-system-env-vars", "K6_INCLUDE_SYSTEM_ENV_VARS", Switch, Applied("Pass on the system environment variables that the script uses. This is the default for `run`")),
    row(Loading, "compatibilityMode", "compatibility-mode", "K6_COMPATIBILITY_MODE", OneOf(&["extended", "base", "experimental_enhanced"]), Ignored("scripts always run in the mode `extended`")),
    row(Loading, "type", "type", "K6_TYPE", OneOf(&["js", "archive"]), Applied("Type of the file: js or archive")).short('t'),
    row(Loading, "env", "env", "", Each, Applied("Variable for __ENV, such as BASE_URL=http://localhost; repeatable")).short('e'),
    row(Loading, "noThresholds", "no-thresholds", "K6_NO_THRESHOLDS", Switch, Applied("Ignore the thresholds")),
    row(Loading, "noSummary", "no-summary", "K6_NO_SUMMARY", Switch, Applied("Do not show or export the summary")),
    row(Loading, "summaryMode", "summary-mode", "K6_SUMMARY_MODE", OneOf(&["compact", "full", "legacy", "disabled"]), Applied("Content of the summary: compact, full or disabled")),
    row(Loading, "summaryExport", "summary-export", "K6_SUMMARY_EXPORT", Text, Applied("Write the summary to a file as JSON")),
    row(Loading, "tracesOutput", "traces-output", "K6_TRACES_OUTPUT", Text, Ignored("k6 only traces its browser module")),

    row(Run, "out", "out", "K6_OUT", Each, AppliedInK6("Output for samples, as KIND or KIND=SETTINGS; repeatable")).short('o'),
    row(Run, "linger", "linger", "K6_LINGER", Switch, AppliedInK6("Serve the REST API after the test, until Ctrl-C")).short('l'),
    row(Run, "noUsageReport", "no-usage-report", "K6_NO_USAGE_REPORT", Switch, Applied("Send no usage report; Hyperscale never sends one")),
    row(Run, "webDashboard", "", "K6_WEB_DASHBOARD", Switch, AppliedInK6("")),
    row(Run, "noArchiveUpload", "", "K6_NO_ARCHIVE_UPLOAD", Switch, Ignored(NO_CLOUD)),
    row(Run, "collectors", "", "", Json, Ignored("set up outputs with --out and their variables")),
    row(Output, "k6-csv", "", "K6_CSV_", Text, Applied("")),
    row(Output, "k6-influxdb", "", "K6_INFLUXDB_", Text, Applied("")),
    row(Output, "k6-opentelemetry", "", "K6_OTEL_", Text, Applied("")),
    row(Output, "k6-prometheus", "", "K6_PROMETHEUS_RW_", Text, Applied("")),
    row(Output, "k6-statsd", "", "K6_STATSD_", Text, Applied("")),
    row(Output, "k6-web-dashboard", "", "K6_WEB_DASHBOARD_", Text, Applied("")),
    row(Run, "K6_BROWSER_", "", "K6_BROWSER_", Text, Ignored("`hyperscale browser setup` chooses the browser, which is always headless")),
    row(Run, "K6_CLOUD_", "", "K6_CLOUD_", Text, Ignored(NO_CLOUD)),

    row(Global, "address", "address", "K6_ADDRESS", Text, AppliedInK6("Serve k6's REST API at this address. With --paused or --linger, the default is localhost:6565")).short('a'),
    row(Global, "config", "config", "K6_CONFIG", Text, Applied("JSON file with options. The script's own options take precedence")).short('c'),
    row(Global, "logFormat", "log-format", "K6_LOG_FORMAT", Text, AppliedInK6("Log format: text, json or raw")),
    row(Global, "logNsTimestamps", "log-ns-timestamps", "K6_LOG_NS_TIMESTAMPS", Switch, AppliedInK6("Write the times in the log with nine decimal places")),
    row(Global, "logOutput", "log-output", "K6_LOG_OUTPUT", Text, AppliedInK6("Log destination: stderr, stdout, none or file=PATH")),
    row(Global, "noColor", "no-color", "K6_NO_COLOR", Switch, Applied("Disable colors")),
    row(Global, "profilingEnabled", "profiling-enabled", "K6_PROFILING_ENABLED", Switch, Ignored("the REST API has no profiler")),
    row(Global, "quiet", "quiet", "", Switch, Applied("Do not show progress")).short('q'),
    row(Global, "secretSource", "secret-source", "K6_SECRET_SOURCE", Each, Applied("Secrets for k6/secrets: mock=NAME=VALUE,… or file=PATH; repeatable")),
    row(Global, "verbose", "verbose", "", Switch, Applied("Also show Hyperscale's internal log")).short('v'),
    row(Global, "autoExtensionResolution", "", "K6_AUTO_EXTENSION_RESOLUTION", Switch, Ignored(NO_EXTENSIONS)),
    row(Global, "binaryProvisioning", "", "K6_BINARY_PROVISIONING", Switch, Ignored(NO_EXTENSIONS)),
    row(Global, "buildServiceUrl", "", "K6_BUILD_SERVICE_URL", Text, Ignored(NO_EXTENSIONS)),
    row(Global, "communityExtensions", "", "K6_ENABLE_COMMUNITY_EXTENSIONS", Switch, Ignored(NO_EXTENSIONS)),

    row(Later, "once", "once", "", Switch, Applied("Run one iteration with one VU, instead of the script's load")),
    row(Later, "scenario", "scenario", "", List, Applied("Run only these scenarios, such as api,ui; repeatable")),
    row(Later, "features", "features", "K6_FEATURES", List, Applied("Enable experimental features; only merge-run-tags is supported")),
    row(Later, "tlsAIAFetch", "", "K6_TLS_AIA_FETCH", Switch, Ignored("missing intermediate certificates are not downloaded, so pass them with --set defaults.net.tls.ca=FILE")),
    row(Later, "newMachineReadableSummary", "new-machine-readable-summary", "K6_NEW_MACHINE_READABLE_SUMMARY", Switch, Applied("Give --summary-export and handleSummary() the format of k6 1.5")),
    row(Later, "handleSummaryTimeout", "", "K6_HANDLE_SUMMARY_TIMEOUT", Time, Applied("")),
    ]
};
