//! `run --debug` and `import --verify`: one iteration of each workflow, with all its traffic.
//!
//! The test runs as usual, on the local system and the real engine. Its plan is that of a smoke run,
//! except that the workflows run one after the other.

mod printer;

use std::collections::BTreeSet;
use std::io::{IsTerminal as _, Write as _};
use std::sync::mpsc::sync_channel;

use hyperscale_import::Replayed;
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{
    Action, After, Load, Plan, RunSettings, ScriptPart, Transcript, TranscriptEntry, Workflow,
};
use hyperscale_report::{flow_lines, headline};
use hyperscale_results::{JobResult, RunStatus, plain, pluralize};
use hyperscale_runner::Test;
use hyperscale_runner::ending::add_verdict_of_master;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::exit_rules::{ExitRules, exit_of};
use hyperscale_runner::local::LocalCluster;
use hyperscale_runner::locust::{Attendant, LocustCommand};
use hyperscale_yaml::Compiled;

use self::printer::Printer;
use crate::console::print::say;
use crate::flags::outputs::OutputArgs;
use crate::input::smoke::reduce_to_smoke_run;
use crate::k6;

/// Queue length for the terminal. When it is full, the test blocks.
const ENTRIES_MAX: usize = 64;

/// Runs a test that is compiled as a smoke run, and prints every request with its response, or only
/// those of `step`.
pub(crate) async fn debug(
    Test { mut compiled, locustfile, .. }: Test,
    step: Option<&str>,
    outputs: &OutputArgs,
) -> Result<Exit, Failure> {
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    print_data_formats(&compiled);

    run_in_turn(&mut compiled.plan);
    let is_colored = !outputs.is_colorless() && std::io::stdout().is_terminal();
    let printer = Printer::new(compiled.plan.clone(), step, is_colored)?;

    // A locustfile has a Python process, whose exit code also counts.
    let attendant = locustfile.map(Attendant::begin).transpose()?;
    let (mut result, printer) = Box::pin(run(compiled, printer)).await?;
    let exit = report_end(&result, &printer);
    // The requests do not show that a script's check or an added threshold has failed.
    if exit != Exit::Passed && printer.failed.is_empty() && result.summary.cause.is_none() {
        say(&plain(&headline(&result.summary)));
    }

    let Some(attendant) = attendant else { return Ok(exit) };
    add_verdict_of_master(&mut result, &attendant.finish().await?, LocustCommand::Own);
    for verdict in result.summary.client_verdicts() {
        say(&verdict.event_text());
    }
    Ok(exit_of(&result, ExitRules::Own))
}

/// Prints how each data file was read, so that the user notices a wrong guess of its format.
fn print_data_formats(compiled: &Compiled) {
    for source in &compiled.plan.data {
        if let Some(form) = compiled.detected.get(&source.name) {
            say(&plain(&format!(
                "data {}: {}; {form}",
                source.name,
                pluralize(source.rows, "row")
            )));
        }
    }
}

/// The outcome of [`verify`].
pub(crate) struct Verification {
    pub(crate) exit: Exit,
    /// The requests with their responses, if they were kept. Their `place` is still empty.
    pub(crate) requests: Vec<Replayed>,
}

/// Runs each workflow once, and shows only failed requests in full. The test fails if a request or
/// a check fails, or if it sends nothing.
pub(crate) async fn verify(
    mut compiled: Compiled,
    keeps_requests: bool,
) -> Result<Verification, Failure> {
    reduce_to_smoke_run(&mut compiled)?;
    compiled.plan.thresholds.clear();
    run_in_turn(&mut compiled.plan);
    let mut printer = Printer::new(compiled.plan.clone(), None, false)?;
    printer.is_brief = true;
    printer.kept = keeps_requests.then(Vec::new);
    let (result, printer) = Box::pin(run(compiled, printer)).await?;

    // A script's checks fail no request, so they can be the only sign of a problem.
    let mut has_failed = printer.requests == 0 || !printer.failed.is_empty();
    if printer.failed.is_empty() {
        for check in result.summary.checks.iter().filter(|check| check.failed > 0) {
            say(&format!("✗ check {}", plain(&check.name)));
            has_failed = true;
        }
    }

    let exit = match report_end(&result, &printer) {
        Exit::Passed if has_failed => Exit::ThresholdFailed,
        exit => exit,
    };
    Ok(Verification { exit, requests: printer.kept.unwrap_or_default() })
}

/// Runs a test on one core, while a thread prints its requests. Returns the printer with its
/// counts.
async fn run(compiled: Compiled, mut printer: Printer) -> Result<(JobResult, Printer), Failure> {
    let (entries, receiver) = sync_channel(ENTRIES_MAX);
    let has_whole_exchanges = printer.kept.is_some();
    let printing = std::thread::spawn(move || -> std::io::Result<Printer> {
        let mut out = std::io::stdout();
        for entry in receiver.iter().take_while(|entry| !matches!(entry, TranscriptEntry::End)) {
            out.write_all(printer.text(&entry).as_bytes())?;
        }
        Ok(printer)
    });

    let transcript =
        Transcript { entries, has_requests: true, takes_files: false, has_whole_exchanges };
    let local = LocalCluster::start(1, None, Some(transcript.clone()), None).await?;
    let result = local.run_quietly(compiled).await?;
    local.stop()?;

    transcript.end();
    let printed = printing.join().map_err(|_panic| {
        Failure::new(Exit::Internal, "the thread that shows the requests panicked")
    })?;
    let printer = printed.map_err(|error| Failure::caused(Exit::Io, "cannot write", &error))?;
    Ok((result, printer))
}

/// Writes the screenshots, prints the closing lines, and returns the job's exit code.
fn report_end(result: &JobResult, printer: &Printer) -> Exit {
    hyperscale_runner::outputs::screenshots::write_all(result);
    k6::report_exceptions(result);
    k6::report_marked_failures(result);
    for line in flow_lines(result) {
        say(&line);
    }

    let summary = &result.summary;
    let cause =
        if summary.status == RunStatus::Completed { None } else { summary.cause.as_deref() };
    say(&printer.last_line(cause));
    exit_of(result, ExitRules::Own)
}

/// Makes the workflows of a smoke run follow each other, in the order of their dependencies.
fn run_in_turn(plan: &mut Plan) {
    let mut scheduled = BTreeSet::new();
    let mut previous = None;

    // This reaches every workflow, because a compiled plan has no cycle.
    while let Some((index, workflow)) = next_ready(&mut plan.workflows, &scheduled) {
        run_after(workflow, previous);
        scheduled.insert(index);
        previous = Some(index);
    }

    plan.run = RunSettings { seed: plan.run.seed, ..RunSettings::default() };
}

/// Returns the first workflow that is not `scheduled` yet, but whose dependencies all are.
fn next_ready<'w>(
    workflows: &'w mut [Workflow],
    scheduled: &BTreeSet<WorkflowIndex>,
) -> Option<(WorkflowIndex, &'w mut Workflow)> {
    (0..).map(WorkflowIndex).zip(workflows).find(|(index, workflow)| {
        !scheduled.contains(index)
            && workflow.after.workflows.iter().all(|dependency| scheduled.contains(dependency))
    })
}

fn run_after(workflow: &mut Workflow, previous: Option<WorkflowIndex>) {
    // The new order must not turn a workflow that runs once into a setup for those after it.
    if let Load::Once { max_duration } = workflow.load
        && !workflow.is_lifecycle()
    {
        workflow.load = Load::SharedIterations { vus: 1, total: 1, max_duration };
    }

    let mut dependencies: BTreeSet<_> = workflow.after.workflows.drain(..).collect();
    dependencies.extend(previous);

    // `any_end` continues after a failed dependency, which shows more. But a script's scenario must
    // never run without its setup().
    let first = workflow.steps.first().map(|step| &step.action);
    let is_scenario =
        matches!(first, Some(Action::Script(step)) if step.part == ScriptPart::Iteration);
    workflow.after = After { workflows: dependencies.into_iter().collect(), any_end: !is_scenario };
}

#[cfg(test)]
mod tests;
