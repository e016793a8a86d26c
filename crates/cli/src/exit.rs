//! How a command ends. The numbers are k6's where the cause is the same.

use std::error::Error;
use std::io::Write as _;
use std::process::ExitCode;

use hyperscale_report::plain;

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Success.
    Passed = 0,
    /// A threshold failed.
    Broken = 99,
    /// `setup()` of a script took too long.
    SetupTimedOut = 100,
    /// `teardown()` of a script took too long.
    TeardownTimedOut = 101,
    /// The job exceeded its deadline.
    TimedOut = 102,
    /// The test or a setting is invalid.
    Invalid = 104,
    /// The job was cancelled, or watching it was interrupted.
    Interrupted = 105,
    /// Cannot listen on an address.
    ApiFailed = 106,
    /// The script failed to load, or its `setup()` or `teardown()` threw.
    ScriptFailed = 107,
    /// The test stopped itself.
    Aborted = 108,
    /// The script marked the test as failed.
    MarkedFailed = 110,
    /// The job failed.
    Failed = 111,
    /// The gate is unreachable or refused the request.
    Refused = 112,
    /// Cannot read or write a file or directory.
    Io = 113,
    /// The target does not respond.
    Unanswered = 114,
    /// No threshold failed, but the test did not take place as written.
    Inconclusive = 115,
    /// Internal error.
    Internal = 120,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Why a command failed, in words for people.
#[derive(Debug)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into() }
    }

    /// A failure with the chain of its causes, each told once.
    pub(crate) fn caused(exit: Exit, what: &str, error: &dyn Error) -> Self {
        let mut message = what.to_owned();
        let mut cause = Some(error);
        while let Some(error) = cause {
            let text = error.to_string();
            if !message.ends_with(&text) {
                message.push_str(": ");
                message.push_str(&text);
            }
            cause = error.source();
        }
        Self { exit, message }
    }

    #[cfg(test)]
    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) fn internal(what: &str, error: &dyn Error) -> Self {
        Self::caused(Exit::Internal, what, error)
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

/// Text for a terminal, line by line: names and messages of others cannot act on it.
pub(crate) fn for_terminal(text: &str) -> String {
    text.split('\n').map(plain).collect::<Vec<_>>().join("\n")
}

/// Says what went wrong.
pub(crate) fn report(failure: &Failure) -> ExitCode {
    // If even standard error is closed, the exit code has to say it all.
    drop(writeln!(std::io::stderr(), "hyperscale: {}", for_terminal(&failure.message)));
    failure.exit.into()
}

/// Says what is wrong with the flags, or shows the help that was asked for.
pub(crate) fn usage(error: &clap::Error) -> ExitCode {
    match habit(error) {
        Some(hint) => drop(writeln!(std::io::stderr(), "{}", for_terminal(&hint))),
        None => drop(error.print()),
    }
    if error.use_stderr() { Exit::Invalid.into() } else { ExitCode::SUCCESS }
}

/// Whether a word looks like a URL or the name of a test file.
pub(crate) fn is_test(word: &str) -> bool {
    word.contains("://") || [".yaml", ".yml", ".js", ".ts"].iter().any(|end| word.ends_with(end))
}

/// What to write instead of a flag of another tool, or of a test file without `run`.
fn habit(error: &clap::Error) -> Option<String> {
    use clap::error::{ContextKind, ContextValue};
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    if let Some(word) = text(ContextKind::InvalidSubcommand) {
        return is_test(word).then(|| format!("did you mean `hyperscale run {word}`?"));
    }
    let flag = text(ContextKind::InvalidArg)?;
    let usage = error.get(ContextKind::Usage).map(ToString::to_string).unwrap_or_default();
    let has_load = ["run", "submit", "plan"]
        .iter()
        .any(|command| usage.contains(&format!("hyperscale {command} ")));
    let (_, instead) = FLAGS_OF_OTHERS
        .iter()
        .filter(|_| has_load)
        .find(|(flags, _)| flags.contains(&flag.split('=').next().unwrap_or_default()))?;
    Some(format!("unknown flag {flag}: {instead}"))
}

/// Flags of k6, Locust, wrk, hey, oha and curl for a load, each with what to write.
const FLAGS_OF_OTHERS: &[(&[&str], &str)] = &[
    (
        &["--target", "--host", "--url"],
        "write the URL alone, or beside a test file --set target=URL",
    ),
    (&["--spawn-rate", "-r"], "use --stage 30s:20 for a ramp, or --rate for iterations per second"),
    (
        &["-f", "--file", "--locustfile"],
        "write the file without a flag: `hyperscale run test.yaml`",
    ),
    (&["--json"], "use --out json=PATH"),
    (&["--html"], "use --out html=PATH"),
    (&["--csv"], "use --out csv=PATH"),
    (&["--headless"], "use --quiet"),
    (&["-v", "--verbose"], "use --debug to see each request, or --log info"),
    (&["--latency"], "leave it out, the summary always shows latencies"),
    (&["-t"], "use --cores 4 for threads, as in wrk, or --set defaults.timeout=10s, as in hey"),
    (&["--timeout"], "use --set defaults.timeout=10s"),
    (&["-T"], "use -H 'content-type: application/json'"),
    (&["-A"], "use -H 'accept: text/html'"),
    (
        &["-a"],
        "use --set defaults.auth.basic.user=NAME --set defaults.auth.basic.password=PASSWORD",
    ),
    (&["--http2"], "use --set defaults.http.version=2"),
    (&["--disable-keepalive"], "use --set defaults.http.max_requests=1"),
    (&["--disable-redirects"], "use --max-redirects 0"),
    (&["--log-output"], "add `2> PATH`, or --console-output PATH for what a script logs"),
    (&["--local-ips"], "requests leave from the addresses that the system chooses"),
    (&["--linger", "-l"], "use --open, or `hyperscale results` after the test"),
    (&["--address"], "use `hyperscale serve`, which has an API"),
    (&["--paused", "-p"], "use `hyperscale serve`, whose jobs can be paused"),
    (
        &["--execution-segment", "--execution-segment-sequence"],
        "leave it out, the load is divided automatically",
    ),
    (&["--traces-output"], "use --out"),
    (&["--compatibility-mode"], "leave it out, scripts have all of ECMAScript"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_other_tools_are_answered_with_ours() {
        let hint = |words: &str| {
            let parsed = crate::config::parse(words.split(' ').map(Into::into), &|_| None);
            match parsed {
                Err(crate::config::ParseError::Usage(error)) => habit(&error),
                Ok(_) | Err(_) => None,
            }
        };
        let rows = [
            ("hyperscale test.yaml", "hyperscale run test.yaml"),
            ("hyperscale run test.yaml --host http://x", "--set target=URL"),
            ("hyperscale run test.yaml --headless", "--quiet"),
            ("hyperscale run -t4 -c10 -d1s http://x", "--cores 4"),
            ("hyperscale run http://x --latency", "leave it out"),
            ("hyperscale run http://x -a ann:pw", "--set defaults.auth.basic.user="),
            ("hyperscale run http://x -T application/json", "-H 'content-type: "),
            ("hyperscale run x.js --log-output=file=x", "2> PATH"),
            ("hyperscale run -f test.yaml", "without a flag"),
            ("hyperscale run x.js --linger", "--open"),
            ("hyperscale run http://x --http2", "--set defaults.http.version=2"),
            ("hyperscale submit test.yaml --html r.html", "--out html=PATH"),
        ];
        for (words, expected) in rows {
            let hint = hint(words).unwrap_or_default();
            assert!(hint.contains(expected), "{words}: {hint}");
        }
        assert_eq!(hint("hyperscale run test.yaml --nonsense"), None);
        assert_eq!(hint("hyperscale jobs --json"), None, "that has no --out");
    }

    #[test]
    fn every_code_is_documented_in_the_page_and_in_the_help() {
        let all = [
            Exit::Passed,
            Exit::Broken,
            Exit::SetupTimedOut,
            Exit::TeardownTimedOut,
            Exit::TimedOut,
            Exit::Invalid,
            Exit::Interrupted,
            Exit::ApiFailed,
            Exit::ScriptFailed,
            Exit::Aborted,
            Exit::MarkedFailed,
            Exit::Failed,
            Exit::Refused,
            Exit::Io,
            Exit::Unanswered,
            Exit::Inconclusive,
            Exit::Internal,
        ];
        let page = include_str!("../../../docs/exit-codes.md");

        for exit in all {
            let code = exit as u8;
            assert!(page.contains(&format!("| {code} |")), "docs/exit-codes.md lacks {code}");
            let help = crate::args::EXIT_CODES;
            let mut words = help.split(|c: char| !c.is_ascii_digit());
            assert!(words.any(|word| word == code.to_string()), "the help lacks {code}");
        }
    }
}
