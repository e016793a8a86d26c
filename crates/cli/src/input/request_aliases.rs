//! Warns about flags that count requests in other tools, but iterations here.

use hyperscale_plan::{IterationEstimate, Load};
use hyperscale_runner::Test;
use hyperscale_yaml::{Diagnostic, Severity};

use crate::flags::load::LoadArgs;

/// Returns a warning if `--requests` or `-n` sets the load, and an iteration may not be
/// one request. It suggests the value that gives the intended number of requests.
pub(super) fn alias_warning(test: &Test, args: &LoadArgs) -> Option<Diagnostic> {
    // `iterations_alias` is set if the user has spelled `--iterations` as `--requests` or `-n`.
    let alias = args.iterations_alias?;

    // The load flags apply to a workflow that `--workflow` selects and that does not just run once.
    let selected = &args.adjust.workflows;
    let workflow = test.compiled.plan.workflows.iter().find(|workflow| {
        !matches!(workflow.load, Load::Once { .. })
            && (selected.is_empty() || selected.contains(&workflow.name))
    })?;
    let iteration = IterationEstimate::of(&workflow.steps);

    // The requests that a script or locustfile sends cannot be counted in advance.
    let explanation = if iteration.scripted > 0.0 {
        // `-n` is also our own short flag, so it gets a warning only for a known difference.
        if alias == "-n" {
            return None;
        }
        "the test's code may send several requests in each; divide the value by their number, and \
         give the result to --iterations"
            .to_owned()
    } else {
        let requests = iteration.requests();
        if requests <= 0.0 || (requests - 1.0).abs() < 1e-3 {
            return None;
        }
        let advice = total_advice(args.iterations?, requests);
        let about = if iteration.is_exact { "" } else { "about " };
        format!(
            "each iteration of `{}` sends {about}{} requests, which makes {about}{advice}",
            workflow.name,
            rounded(requests)
        )
    };

    Some(Diagnostic {
        severity: Severity::Warning,
        message: format!("{alias} counts iterations, and {explanation}"),
        location: None,
        notes: Vec::new(),
        // This names a topic of `hyperscale reference`.
        link: Some("load"),
    })
}

#[expect(clippy::cast_precision_loss, reason = "an estimate")]
fn total_advice(wanted: u64, requests_per_iteration: f64) -> String {
    let sent = wanted as f64 * requests_per_iteration;
    let iterations = (wanted as f64 / requests_per_iteration).round().max(1.0);
    let closest = iterations * requests_per_iteration;
    if (closest - sent).abs() < 0.5 {
        return format!("{sent:.0} in all; if you mean that, write --iterations {wanted}");
    }
    format!("{sent:.0} in all; for {closest:.0}, write --iterations {iterations}")
}

/// Rounds to three decimals, but never to zero.
fn rounded(number: f64) -> f64 {
    (number * 1e3).round().max(1.0) / 1e3
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::Parser as _;

    use crate::commands::{Args, Command};
    use crate::input::source;

    fn warnings(steps: &str, flags: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("test.yaml");
        let workflow = format!("{{ load: {{ vus: 2, duration: 2s }}, steps: [ {steps} ] }}");
        std::fs::write(&path, format!("target: http://127.0.0.1\nworkflows:\n  w: {workflow}\n"))
            .unwrap();
        let words = ["hyperscale", "run", path.to_str().unwrap()].into_iter();
        let line: Vec<OsString> = words.chain(flags.split(' ')).map(OsString::from).collect();

        let mut command = Args::try_parse_from(&line).unwrap().command;
        command.note_aliases(&line);
        let Command::Run(args) = command else { panic!("not run") };
        let test = source::load_test(&args.sources[0], &args.load).unwrap();
        test.compiled.warnings.iter().map(|warning| warning.message.as_str()).collect()
    }

    #[test]
    fn aliases_that_promise_requests_get_the_real_number_and_the_flag_to_write() {
        let three = "{ get: /a }, { get: /b }, { get: /c }";

        for flags in ["-n 100", "-n100", "--requests 100", "--requests=100"] {
            let warning = warnings(three, flags);
            assert!(warning.ends_with("300 in all; for 99, write --iterations 33"), "{warning}");
        }
        for flags in ["--rate 30", "--iterations 100", "-i 100", "--rps 30"] {
            assert_eq!(warnings(three, flags), "", "{flags}");
        }
        assert_eq!(warnings("{ get: /a }", "-n 100"), "");
    }
}
