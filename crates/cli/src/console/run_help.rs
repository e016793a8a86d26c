//! The help of the commands that take a test: flags grouped by task, and one screen for `run -h`.

use std::ffi::OsString;

use clap::Command;
use clap::error::ErrorKind;

/// Clap would repeat each flag's full description, with its default and its variable.
const SHORT_HELP: &str = "\
Run a URL, a YAML test, a k6 script, a locustfile, or a folder of tests

Usage: hyperscale run [OPTIONS] <FILE|URL>...

  -c, --vus <N>                Number of VUs (virtual users); also -u
  -d, --duration <DURATION>    Duration, such as 30s or 5m
      --rate <RATE>            Iterations started per second, such as 500/s
  -n, --iterations <N>         Total number of iterations; also -i
  -s, --stage <DURATION:VUS>   Ramp stage, such as 30s:20 for 20 VUs after 30s
      --workflow <NAME>        Run only this workflow, scenario or user class
      --environment <NAME>     One of the test file's environments
      --set <PATH=VALUE>       Override a value in the test
      --smoke                  Run each workflow once, and fail on any error
      --debug                  Run each workflow once, and show every request
  -m, --method <METHOD>        Request method, for a URL
  -H, --header <NAME: VALUE>   Request header
  -b, --body <TEXT|@FILE>      Request body, for a URL
  -a, --auth <USER:PASSWORD>   Basic authentication, for a URL
      --threshold <THRESHOLD>  Pass/fail criterion, such as 'failed < 1%'
  -o, --out <KIND=PATH>        Write results, such as html=report.html

See `hyperscale run --help` for all options, and for examples.";

const COMMANDS: [&str; 4] = ["run", "submit", "plan", "capacity"];

/// Headings with the long names of their flags. Each command has only some of the flags.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Search", &["max-rate", "start-rate", "time-limit", "trial", "warm-up", "find-bottleneck"]),
    ("Set the load", &["vus", "duration", "rate", "iterations", "stage", "cores"]),
    ("Choose what runs", &["workflow", "environment", "env", "env-file", "not-secret", "set"]),
    ("Check that a test works", &["smoke", "debug", "step", "force"]),
    (
        "Send requests",
        &[
            "method",
            "header",
            "body",
            "auth",
            "insecure",
            "bandwidth",
            "user-agent",
            "max-redirects",
            "no-connection-reuse",
        ],
    ),
    (
        "Pass or fail",
        &[
            "threshold",
            "no-thresholds",
            "warmup",
            "max-missing",
            "against",
            "baseline",
            "baseline-runs",
            "tolerance",
            "accept",
        ],
    ),
    ("Show and save results", &["out", "open", "tag", "quiet", "no-color"]),
    ("Observe the target", &["traceparent", "trace-link", "scrape", "prometheus", "promql"]),
];

/// Returns the text to print instead of clap's, if the command line is `run -h`.
pub(crate) fn short_help(line: &[OsString], error: &clap::Error) -> Option<&'static str> {
    let is_wanted = error.kind() == ErrorKind::DisplayHelp
        && line.get(1).is_some_and(|command| command == "run")
        && line.iter().any(|word| word == "-h");
    is_wanted.then_some(SHORT_HELP)
}

/// Groups the flags of a command that takes a test. The structs that declare these flags follow the
/// code that reads them, and so cannot give the order.
pub(super) fn group_flags(mut command: Command) -> Command {
    if !COMMANDS.contains(&command.get_name()) {
        return command;
    }

    let with_heading = command.get_arguments().filter(|flag| flag.get_help_heading().is_some());
    let with_heading: Vec<clap::Id> = with_heading.map(|flag| flag.get_id().clone()).collect();

    // Headings appear in the order of their first flags, and `mut_arg` moves a flag to the end.
    for (heading, names) in GROUPS {
        for (position, name) in names.iter().enumerate() {
            let found = command.get_arguments().find(|flag| flag.get_long() == Some(*name));
            let Some(id) = found.map(|flag| flag.get_id().clone()) else { continue };
            command =
                command.mut_arg(id, |flag| flag.help_heading(heading).display_order(position));
        }
    }
    for id in with_heading {
        command = command.mut_arg(id, |flag| flag);
    }
    command
}

#[cfg(test)]
mod tests {
    use clap::{Arg, CommandFactory as _};

    use super::*;
    use crate::commands::Args;
    use crate::config::{ParseError, parse};

    fn help(flag: &str) -> String {
        let line = ["hyperscale", "run", flag].map(OsString::from);
        let Err(ParseError::Usage(error)) = parse(line.clone(), &|_| None) else {
            panic!("{flag} shows no help");
        };
        short_help(&line, &error).map_or_else(|| error.to_string(), str::to_owned)
    }

    #[test]
    fn the_short_help_fits_on_one_screen_and_has_only_real_flags() {
        let short = help("-h");
        let long = help("--help");

        assert!(short.lines().count() <= 22, "the command and the next prompt need two lines");
        assert!(short.lines().all(|line| line.len() < 80), "{short}");
        for line in short.lines().filter(|line| line.starts_with("  ")) {
            let flag = line.trim_start().split("  ").next().unwrap();
            assert!(long.contains(flag), "{flag}");
        }
    }

    #[test]
    fn every_flag_of_run_is_in_a_group_and_the_load_comes_first() {
        let run = group_flags(Args::command().find_subcommand("run").unwrap().clone());

        let shown = run.get_arguments().filter(|flag| !flag.is_hide_set());
        let ungrouped = shown.filter(|flag| flag.get_help_heading().is_none());
        let ungrouped: Vec<&str> = ungrouped.filter_map(Arg::get_long).collect();

        assert!(ungrouped.is_empty(), "add these to GROUPS: {ungrouped:?}");
        assert_eq!(run.get_arguments().find_map(Arg::get_help_heading), Some("Set the load"));
    }
}
