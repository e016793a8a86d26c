//! Usage errors, and support for the flags of other load-testing tools.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};
use hyperscale_k6::{Form, Setting};
use hyperscale_loader::is_script;
use hyperscale_locust::is_locustfile;
use hyperscale_runner::exit::Exit;
use hyperscale_system::shell;

use crate::console::print::for_terminal;
use crate::flags::values;

/// Prints a usage error, or the requested help.
pub(crate) fn report(error: &clap::Error) -> ExitCode {
    match usage_hint(error) {
        Some(hint) => drop(writeln!(std::io::stderr(), "{}", for_terminal(&hint))),
        None => drop(error.print()),
    }
    if error.use_stderr() { Exit::Invalid.into() } else { ExitCode::SUCCESS }
}

/// Rewrites a command line that names a locustfile. As in Locust, `-H URL` then sets the host
/// instead of a header. All words after `--` are passed to Locust.
pub(crate) fn translate_locust_flags(mut line: Vec<OsString>) -> Vec<OsString> {
    let separator = line.iter().position(|word| word == "--").unwrap_or(line.len());
    let takes_test = ["run", "submit", "capacity", "plan"].contains(&word_at(&line, 1));
    if !takes_test || !names_locustfile(&line[..separator]) {
        return line;
    }

    for index in 1..separator {
        let word = line[index].to_string_lossy();
        let is_url = word.starts_with("http://") || word.starts_with("https://");
        if is_url && line[index - 1] == "-H" {
            line[index - 1] = "--host".into();
        }
    }

    for word in line.split_off(separator).into_iter().skip(1) {
        line.push(OsString::from_iter(["--for-locust=".into(), word]));
    }
    line
}

/// Whether an argument is a locustfile. A Python file that is sent as a request body does not
/// count.
fn names_locustfile(line: &[OsString]) -> bool {
    line.iter().zip(line.iter().skip(1)).any(|(previous, word)| {
        previous != "--body" && previous != "-b" && word.to_str().is_some_and(is_locustfile)
    })
}

/// Returns a word of the command line, or an empty string if it is missing or not valid Unicode.
fn word_at(line: &[OsString], index: usize) -> &str {
    line.get(index).and_then(|word| word.to_str()).unwrap_or_default()
}

/// Translates k6 flags that would otherwise have a different meaning into our own.
pub(crate) fn translate_k6_flags(mut line: Vec<OsString>) -> Vec<OsString> {
    if !["run", "submit"].contains(&word_at(&line, 1)) {
        return line;
    }

    let has_script = (2..line.len()).any(|index| is_script(word_at(&line, index)));
    for index in 0..line.len() {
        let next = word_at(&line, index + 1);
        if let Some(flag) = translate_flag(word_at(&line, index), next, has_script) {
            line[index] = flag.into();
        }
    }
    line
}

/// Returns the replacement for `word`, if it needs one. The `next` word shows which tool's flag the
/// user means.
fn translate_flag(word: &str, next: &str, has_script: bool) -> Option<String> {
    let flag = match word {
        // In hey and oha, `-q` takes a rate. In k6, it has no value.
        "-q" if values::rate_text(next).is_err() => "--quiet",
        // In curl, `-u` takes credentials. In k6, it takes a number of VUs.
        "-u" if next.contains(':') && !next.contains("://") => "--auth",
        _ if !has_script => return None,
        "-c" | "--config" if next.ends_with(".json") => "--k6-config",
        "-v" | "--verbose" => "--log=info",
        "-w" => "--throw",
        _ => {
            let (flag, value) = word.split_once('=')?;
            return translate_flag_with_value(flag, value);
        }
    };
    Some(flag.to_owned())
}

/// Translates a k6 flag of the form `--name=value`.
fn translate_flag_with_value(flag: &str, value: &str) -> Option<String> {
    match flag {
        "-c" | "--config" if value.ends_with(".json") => Some(format!("--k6-config={value}")),
        "--http-debug" => Some("--debug".to_owned()),
        _ => {
            let setting = Setting::of_flag(flag.strip_prefix("--")?)?;
            if setting.form != Form::Switch {
                return None;
            }

            // k6 accepts `--throw=false`, but our switches take no value.
            let is_on = Form::Switch.parse_flag(&[value]).ok()?.as_bool()?;
            Some(if is_on { flag.to_owned() } else { format!("--k6-off={}", setting.flag) })
        }
    }
}

/// Whether a word looks like a URL or the name of a test file.
pub(crate) fn is_test(word: &str) -> bool {
    word.contains("://") || [".yaml", ".yml", ".js", ".ts"].iter().any(|end| word.ends_with(end))
}

/// What to write instead of a flag of another tool, or of a test file without `run`.
pub(crate) fn usage_hint(error: &clap::Error) -> Option<String> {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    if let Some(word) = text(ContextKind::InvalidSubcommand) {
        let argument = shell::quote(word);
        return is_test(word).then(|| format!("did you mean `hyperscale run {argument}`?"));
    }

    // Only the usage line of the error shows which command it is about.
    let usage = error.get(ContextKind::Usage).map(ToString::to_string).unwrap_or_default();
    let has_load = ["run", "submit", "plan"]
        .iter()
        .any(|command| usage.contains(&format!("hyperscale {command} ")));
    if !has_load {
        return None;
    }

    let flag = text(ContextKind::InvalidArg)?;
    let name = flag.split('=').next().unwrap_or_default();
    let (_, instead) = FOREIGN_FLAGS.iter().find(|(names, _)| names.contains(&name))?;
    Some(format!("unknown flag {flag}: {instead}"))
}

/// Load flags of k6, Locust, wrk, hey, oha, and curl, each with our alternative.
const FOREIGN_FLAGS: &[(&[&str], &str)] = &[
    (&["--target", "--url"], "write the URL alone, or beside a test file --set target=URL"),
    (&["-r"], "use --stage 30s:20 for a ramp, or --rate for iterations per second"),
    (
        &["-f", "--file", "--locustfile"],
        "write the file without a flag: `hyperscale run test.yaml`",
    ),
    (&["--json"], "use --out json=PATH"),
    (&["--html"], "use --out html=PATH"),
    (&["--csv"], "use --out csv=PATH"),
    (&["--tags"], "use --tag, or for a locustfile `-- --tags NAME`"),
    (&["--exclude-tags", "--stop-timeout"], "write the flags of a locustfile after `--`"),
    (&["--headless"], "use --quiet"),
    (&["-v", "--verbose"], "use --debug to see each request, or --log info"),
    (&["--latency"], "leave it out, the summary always shows latencies"),
    (&["-t"], "use --cores 4 for threads, as in wrk, or --set defaults.timeout=10s, as in hey"),
    (&["--timeout"], "use --set defaults.timeout=10s"),
    (&["-T"], "use -H 'content-type: application/json'"),
    (
        &["-A"],
        "use --auth USER:PASSWORD as in ab, --user-agent TEXT as in curl, or \
         -H 'accept: text/html' as in hey",
    ),
    (&["--basic", "--username", "--password"], "use --auth USER:PASSWORD"),
    (&["--bearer", "--oauth2-bearer"], "use -H 'authorization: Bearer TOKEN'"),
    (&["-D", "--data-binary", "--data-raw", "--body-file"], "use --body @FILE or --body TEXT"),
    (&["-p"], "use --body @FILE as in ab; to pause a job as in k6, use `hyperscale serve`"),
    (&["--once"], "use --smoke"),
    (&["--only"], "use --workflow NAME"),
    (&["--http2"], "use --set defaults.http.version=2"),
    (&["--disable-keepalive"], "use --set defaults.http.max_requests=1"),
    (&["--disable-redirects"], "use --max-redirects 0"),
    (&["--log-output"], "add `2> PATH`, or --console-output PATH for what a script logs"),
    (&["--local-ips"], "use `hyperscale k6 run`, or --set defaults.net.source_ips=[ADDRESS]"),
    (&["--linger", "-l"], "use --open, or `hyperscale results` after the test"),
    (&["--address"], "use `hyperscale k6 run`, or `hyperscale serve`, which has an API"),
    (&["--paused"], "use `hyperscale k6 run`, or `hyperscale serve`, whose jobs can be paused"),
    (
        &["--execution-segment", "--execution-segment-sequence"],
        "use `hyperscale k6 run`; in a cluster, the load is divided automatically",
    ),
    (&["--traces-output"], "use --out"),
    (&["--compatibility-mode"], "leave it out, scripts have all of ECMAScript"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_other_tools_get_a_hint() {
        let hint = |words: &str| {
            let parsed = crate::config::parse(words.split(' ').map(Into::into), &|_| None);
            match parsed {
                Err(crate::config::ParseError::Usage(error)) => usage_hint(&error),
                Ok(_) | Err(_) => None,
            }
        };
        let rows = [
            ("hyperscale test.yaml", "hyperscale run test.yaml"),
            ("hyperscale run test.yaml --url http://x", "--set target=URL"),
            ("hyperscale run test.yaml --headless", "--quiet"),
            ("hyperscale run -t4 -c10 -d1s http://x", "--cores 4"),
            ("hyperscale run http://x --latency", "leave it out"),
            ("hyperscale run http://x -A ann:pw", "--auth USER:PASSWORD"),
            ("hyperscale run http://x -p order.json", "--body @FILE"),
            ("hyperscale run x.js --once", "--smoke"),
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
}
