//! `hyperscale validate`: checks tests without running them.

use hyperscale_loader::Purpose;
use hyperscale_results::pluralize;
use hyperscale_runner::Test;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::frontend::report;
use hyperscale_runner::outputs::files;
use hyperscale_yaml::Compiled;

use crate::console::print::print;
use crate::flags::adjust::AdjustArgs;
use crate::flags::load::LoadArgs;
use crate::input::source;
use crate::input::suite_files::SuiteFiles;

/// Flags of `validate`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale validate test.yaml
  hyperscale validate test.yaml --set workflows.browse.load.vus=50")]
pub(crate) struct ValidateArgs {
    /// Test files, or folders of test files; `-` for standard input
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<String>,
    /// Use this entry from the test file's `environments`, such as staging
    #[arg(long, value_name = "NAME")]
    pub(crate) environment: Option<String>,
    /// Override a value in the test; repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    pub(crate) sets: Vec<String>,
    #[command(flatten)]
    pub(crate) adjust: AdjustArgs,
}

pub(crate) fn validate(args: &ValidateArgs) -> Result<Exit, Failure> {
    let mut load =
        LoadArgs { sets: args.sets.clone(), purpose: Purpose::Check, ..LoadArgs::default() };
    load.environment.clone_from(&args.environment);
    load.adjust.clone_from(&args.adjust);
    load.script.behavior.is_local = true;

    let mut last_failure = None;
    for file in &expand_folders(&args.files, &load)? {
        match check_file(file, &load) {
            Ok(test) => print(&summary_text(file, &test.compiled))?,
            // Report each failure now, except for the last one, which is returned.
            Err(failure) => {
                if let Some(earlier) = last_failure.replace(failure) {
                    report(&earlier);
                }
            }
        }
    }
    last_failure.map_or(Ok(Exit::Passed), Err)
}

/// Replaces each folder with the tests in it.
fn expand_folders(paths: &[String], load: &LoadArgs) -> Result<Vec<String>, Failure> {
    let mut files = Vec::new();
    for path in paths {
        if std::path::Path::new(path).is_dir() {
            files.extend(SuiteFiles::find(std::slice::from_ref(path), load)?.tests);
        } else {
            files.push(path.clone());
        }
    }
    Ok(files)
}

/// Compiles a test, and checks the outputs that it asks for.
fn check_file(file: &str, load: &LoadArgs) -> Result<Test, Failure> {
    let test = source::load_file(file, load)?;
    files::check_requests(file, &test.compiled.outputs)?;
    Ok(test)
}

/// The warnings and a summary of a valid file.
fn summary_text(file: &str, compiled: &Compiled) -> String {
    let warnings = compiled.warnings.iter().map(|warning| format!("{warning}\n\n"));
    let plan = &compiled.plan;
    let warning_count = match compiled.warnings.len() {
        0 => String::new(),
        warnings => format!(", with {}", pluralize(warnings as u64, "warning")),
    };
    format!(
        "{}{file}: valid{warning_count} ({}, {}, {})",
        warnings.collect::<String>(),
        pluralize(plan.workflows.len() as u64, "workflow"),
        pluralize(plan.steps.len() as u64, "step"),
        pluralize(plan.thresholds.len() as u64, "threshold")
    )
}
