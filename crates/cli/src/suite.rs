//! The arguments with which `run` and `submit` run several tests as a suite.

use std::path::Path;

use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::suite::{SuiteInput, SuiteLocation};

use crate::flags::load::LoadArgs;
use crate::flags::outputs::OutputArgs;
use crate::input::source;
use crate::input::suite_files::SuiteFiles;

/// The arguments that `run` and `submit` have in common.
pub(crate) struct SuiteArgs<'a> {
    pub(crate) sources: &'a [String],
    pub(crate) load: &'a LoadArgs,
    pub(crate) outputs: &'a OutputArgs,
    /// The command's own flags that a suite refuses, each with whether it is given.
    pub(crate) single_test_flags: &'a [(&'a str, bool)],
}

/// Returns the only test that the arguments name, or `None` if they are a suite.
pub(crate) fn single_source(sources: &[String]) -> Option<&str> {
    match sources {
        [source] if !Path::new(source).is_dir() => Some(source),
        _ => None,
    }
}

/// Finds the tests that the arguments name, and runs them.
pub(crate) async fn run(
    args: &SuiteArgs<'_>,
    location: impl SuiteLocation,
) -> Result<Exit, Failure> {
    refuse_flags(args)?;
    let SuiteFiles { tests, skipped, .. } = SuiteFiles::find(args.sources, args.load)?;

    let input = SuiteInput {
        tests,
        skipped,
        out_flags: &args.outputs.outs,
        viewing: args.outputs.view(),
        load_test: &|file| source::load_test(file, args.load),
        baseline_of: &|plan| args.outputs.baseline(Some(plan), &[]),
    };
    hyperscale_runner::suite::run(input, location).await
}

/// Rejects the flags that only make sense for a single test.
fn refuse_flags(args: &SuiteArgs<'_>) -> Result<(), Failure> {
    // In `--baseline main.json`, without `=`, the file is parsed as a second test.
    let is_result = |file: &String| file.ends_with(".json") && args.outputs.compares();
    if let Some(file) = args.sources.iter().find(|file| is_result(file)) {
        return Err(Failure::invalid(format!("to compare with a file, write --baseline={file}")));
    }

    let shared_flags = [
        ("--baseline=FILE", !args.outputs.baseline_paths().is_empty()),
        ("--summary-export", args.load.script.summary_export.is_some()),
    ];
    match args.single_test_flags.iter().chain(&shared_flags).find(|(_, is_given)| *is_given) {
        Some((flag, _)) => {
            Err(Failure::invalid(format!("{flag} is for one test, not for a suite")))
        }
        None => Ok(()),
    }
}
