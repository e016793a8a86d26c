//! Flags for results.

use std::path::PathBuf;

use clap::builder::FalseyValueParser;
use hyperscale_analysis::compare::{MismatchKind, Tolerance};
use hyperscale_plan::{ComparisonTerms, Plan};
use hyperscale_runner::exit::Failure;
use hyperscale_runner::frontend::{ProgressStyle, ViewOptions};
use hyperscale_runner::outputs::baseline::{Baseline, BaselineOptions};
use hyperscale_runner::outputs::files::Out;

use crate::console::style::disables_colors;
use crate::flags::address::Against;
use crate::flags::values::ValueError;

/// Flags for results.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct OutputArgs {
    /// Save or stream the results; repeatable. For a report, use html=PATH, json=PATH, csv=PATH,
    /// junit=PATH or markdown=PATH, or just a path such as report.html. The path `-` means standard output. For a CSV table, use
    /// steps=PATH, errors=PATH or requests=PATH. For raw samples in k6's format, use k6-json=PATH.
    /// To stream live metrics, name a backend, such as influxdb=http://HOST:8086/write?db=load. To
    /// log up to 10,000 failed requests and their responses, use failures=PATH. To choose where
    /// `save` steps write, use saved=FOLDER
    #[arg(long = "out", short = 'o', value_name = "KIND=PATH", value_parser = out_with_kind)]
    pub(crate) outs: Vec<String>,
    /// Compare this run with the test's baseline, and exit with 99 on a regression. To compare with
    /// a file from `--out json`, give its path. For a baseline of several runs, give a folder or
    /// repeat the flag. Without an earlier run, or if the comparison is inconclusive, it exits with 115
    #[arg(long, value_name = "FILE", num_args = 0..=1, require_equals = true)]
    baseline: Option<Vec<PathBuf>>,
    /// Compare this run with the last N good runs of the test, and allow for the noise between
    /// them
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(3..=30))]
    pub(crate) baseline_runs: Option<u8>,
    /// Allowed increase in latency over the baseline: 10%, 10ms, or 10%,10ms for the larger of the
    /// two. This turns on --baseline unless --against is given
    /// [default: 5% to 10%, depending on the noise; 10% with --against]
    #[arg(long, value_name = "SHARE")]
    pub(crate) tolerance: Option<Tolerance>,
    #[command(flatten)]
    pub(crate) accept: AcceptArgs,
    /// Show only the summary
    #[arg(long, alias = "no-tui", env = "HYPERSCALE_QUIET", value_parser = FalseyValueParser::new())]
    pub(crate) quiet: bool,
    /// Disable colors, as NO_COLOR does
    #[arg(long, env = "HYPERSCALE_NO_COLOR", value_parser = FalseyValueParser::new())]
    pub(crate) no_color: bool,
}

/// The flag for intended differences from a baseline.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct AcceptArgs {
    /// Allow the compared runs to differ in `steps`, `responses`, or `load`, separated by commas.
    /// Without this flag, such a difference causes exit code 115. `steps` includes `responses`
    #[arg(long, value_name = "WHAT", value_delimiter = ',', value_parser = mismatch_kind)]
    pub(crate) accept: Vec<MismatchKind>,
}

#[expect(clippy::unnecessary_wraps, reason = "clap requires a result")]
pub(crate) fn out_with_kind(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(hyperscale_runner::outputs::files::with_kind(text))
}

fn mismatch_kind(text: &str) -> Result<MismatchKind, ValueError> {
    MismatchKind::ALL
        .into_iter()
        .find(|kind| kind.as_str() == text.trim())
        .ok_or(ValueError::Expected("steps, responses, or load"))
}

impl OutputArgs {
    /// Whether the result is compared with a baseline.
    pub(crate) const fn compares(&self) -> bool {
        self.baseline.is_some()
            || self.baseline_runs.is_some()
            || self.tolerance.is_some()
            || !self.accept.accept.is_empty()
    }

    /// Takes `--tolerance` and `--accept` for a run with two builds, so that they turn on no baseline.
    pub(crate) fn take_terms(&mut self, against: &[Against]) -> Result<ComparisonTerms, Failure> {
        if against.is_empty() {
            return Ok(ComparisonTerms::default());
        }
        if self.baseline.is_some() || self.baseline_runs.is_some() {
            return Err(Failure::invalid(
                "--against and --baseline exclude each other; use either",
            ));
        }

        Ok(ComparisonTerms {
            tolerance: self.tolerance.take().map(|tolerance| tolerance.to_string()),
            accepted: self.accept.accept.drain(..).map(|kind| kind.as_str().to_owned()).collect(),
            ..ComparisonTerms::default()
        })
    }

    /// The files and folders of `--baseline`.
    pub(crate) fn baseline_paths(&self) -> &[PathBuf] {
        self.baseline.as_deref().unwrap_or_default()
    }

    /// Reads the baseline, if the flags ask for one. With the `plan` of a run that is yet to start, a
    /// file of another test is refused.
    pub(crate) fn baseline(
        &self,
        plan: Option<&Plan>,
        outs: &[Out],
    ) -> Result<Option<Baseline>, Failure> {
        let options = BaselineOptions {
            paths: self.baseline_paths(),
            outs,
            recent_runs: self.baseline_runs,
            tolerance: self.tolerance,
            accepted: &self.accept.accept,
            is_stdout_taken: self.outs.iter().any(|out| out.ends_with("=-")),
        };
        self.compares().then(|| Baseline::read(options, plan)).transpose()
    }

    /// How a run is shown.
    pub(crate) fn view(&self) -> ViewOptions {
        ViewOptions {
            display: self.display(),
            is_colorless: self.is_colorless(),
            is_stdout_taken: false,
        }
    }

    /// How a job is shown as it runs.
    pub(crate) fn display(&self) -> ProgressStyle {
        if self.quiet {
            ProgressStyle::Quiet
        } else if hyperscale_terminal::is_interactive() {
            ProgressStyle::Screen { has_colors: !self.is_colorless() }
        } else {
            ProgressStyle::Lines
        }
    }

    /// Whether colors are disabled by the flag or by <https://no-color.org>.
    pub(crate) fn is_colorless(&self) -> bool {
        self.no_color || disables_colors(std::env::var_os("NO_COLOR").as_deref())
    }
}
