//! `run --debug` and `import --verify`: one iteration of each workflow, with all its traffic.
//!
//! The test runs as usual, on the local system and the real engine. Only its plan is smaller: each
//! workflow runs once, one after the other, without thresholds.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use hyperscale_import::Replayed;
use hyperscale_loader::Test;
use hyperscale_model::{Outcome, WorkflowIndex};
use hyperscale_plan::{
    Action, After, DEADLINE_DEFAULT, Load, Plan, RequestEntry, RunSettings, ScriptPart, Transcript,
    TranscriptEntry, Workflow,
};
use hyperscale_report::flow_lines;
use hyperscale_results::{JobResult, duration, plain, pluralize};
use hyperscale_yaml::{Compiled, nearest};

use crate::console::print::{Display, say};
use crate::console::style::{BOLD, CYAN, DIM, GREEN, NORMAL, RED, paint};
use crate::exit::{Exit, Failure, for_terminal};
use crate::flags::outputs::OutputArgs;
use crate::k6;
use crate::locust::Attendant;
use crate::outputs::files;
use crate::running::local::Local;

/// Queue length for the terminal. When it is full, the test blocks.
const ENTRIES_MAX: usize = 64;

/// Runs each workflow once, and prints every request with its response, or only those of `step`.
pub(crate) async fn debug(
    Test { mut compiled, locustfile, .. }: Test,
    step: Option<&str>,
    outputs: &OutputArgs,
) -> Result<Exit, Failure> {
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }
    print_data_formats(&compiled);

    run_each_once(&mut compiled.plan);
    let is_colored = !outputs.is_colorless() && std::io::stdout().is_terminal();
    let printer = Printer::new(compiled.plan.clone(), step, is_colored)?;

    // A locustfile has a Python process, whose exit code also counts.
    let attendant = locustfile.map(Attendant::begin).transpose()?;
    let (result, printer) = run(compiled, printer).await?;
    let exit = report_end(&result, &printer);

    let Some(attendant) = attendant else { return Ok(exit) };
    Ok(Attendant::exit(exit, attendant.finish().await?))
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

/// Runs each workflow once, and shows only failed requests in full. The test fails if a request or a
/// check fails, or if it sends nothing.
pub(crate) async fn verify(
    mut compiled: Compiled,
    keeps_requests: bool,
) -> Result<Verification, Failure> {
    run_each_once(&mut compiled.plan);
    let mut printer = Printer::new(compiled.plan.clone(), None, false)?;
    printer.is_brief = true;
    printer.kept = keeps_requests.then(Vec::new);
    let (result, printer) = run(compiled, printer).await?;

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
    let local = Local::start(1, None, Some(transcript.clone())).await?;
    let result = local.run(compiled, None, Display::Quiet, &[], false).await?;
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
    crate::outputs::screenshots::write_all(result);
    k6::report_exceptions(result);
    k6::report_marked_failures(result);
    for line in flow_lines(result) {
        say(&line);
    }

    let summary = &result.summary;
    let cause = if summary.status == "completed" { None } else { summary.cause.as_deref() };
    say(&printer.last_line(cause));
    files::exit_of(summary)
}

/// Makes each workflow run once, one after the other in the order of their dependencies.
fn run_each_once(plan: &mut Plan) {
    let mut scheduled = BTreeSet::new();
    let mut previous = None;

    // This reaches every workflow, because a compiled plan has no cycle.
    while let Some((index, workflow)) = next_ready(&mut plan.workflows, &scheduled) {
        run_once_after(workflow, previous);
        scheduled.insert(index);
        previous = Some(index);
    }

    plan.thresholds.clear();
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

fn run_once_after(workflow: &mut Workflow, previous: Option<WorkflowIndex>) {
    // A Locust user class is already compiled with one iteration for each of its tasks.
    if workflow.locust().is_none() {
        workflow.load = Load::Once { max_duration: DEADLINE_DEFAULT };
    }
    workflow.start_after = Duration::ZERO;
    workflow.cores = None;

    let mut dependencies: BTreeSet<_> = workflow.after.workflows.drain(..).collect();
    dependencies.extend(previous);

    // `any_end` continues after a failed dependency, which shows more. But a script's scenario must
    // never run without its setup().
    let first = workflow.steps.first().map(|step| &step.action);
    let is_scenario =
        matches!(first, Some(Action::Script(step)) if step.part == ScriptPart::Iteration);
    workflow.after = After { workflows: dependencies.into_iter().collect(), any_end: !is_scenario };
}

/// Turns a transcript into text.
struct Printer {
    plan: Plan,
    /// The value of `--step`. Without it, all steps are shown.
    only: Option<String>,
    is_colored: bool,
    /// Whether a request that succeeds gets only one line.
    is_brief: bool,
    /// The variables of each workflow as they were shown last.
    variables: BTreeMap<WorkflowIndex, BTreeMap<String, String>>,
    requests: usize,
    /// The step name of each failed request.
    failed: Vec<String>,
    /// Collects the complete requests and responses, unless it is `None`.
    kept: Option<Vec<Replayed>>,
}

impl Printer {
    /// Fails if no step has the name `only`. That cannot be checked for a test that names its
    /// requests while it runs.
    fn new(plan: Plan, only: Option<&str>, is_colored: bool) -> Result<Self, Failure> {
        if let Some(only) = only
            && !plan.policies().names_requests_at_run_time
            && !plan.steps.iter().any(|step| is_named(&step.name, only))
        {
            let names = plan.steps.iter().map(|step| step.name.as_str());
            let hint = match nearest(only, names.clone()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("the test has {}", names.collect::<Vec<_>>().join(", ")),
            };
            return Err(Failure::invalid(format!("no step is named `{only}`; {hint}")));
        }

        Ok(Self {
            plan,
            only: only.map(str::to_owned),
            is_colored,
            is_brief: false,
            variables: BTreeMap::new(),
            requests: 0,
            failed: Vec::new(),
            kept: None,
        })
    }

    fn text(&mut self, entry: &TranscriptEntry) -> String {
        match entry {
            TranscriptEntry::Log { workflow, text } => {
                let workflow = self.plan.workflow(*workflow);
                let name = workflow.map_or("", |workflow| workflow.name.as_str());
                format!("{} {}\n", self.painted(CYAN, &format!("log {name}:")), plain(text))
            }
            TranscriptEntry::Warning(_, text) => format!("warning: {}\n", plain(text)),
            TranscriptEntry::File(..) | TranscriptEntry::SetupData(_) | TranscriptEntry::End => {
                String::new()
            }
            TranscriptEntry::Request(entry) => self.request(entry),
        }
    }

    /// Records a request, and returns its text, which is empty if `--step` hides it.
    fn request(&mut self, entry: &RequestEntry) -> String {
        let name = self.step_name(entry);
        self.record(&name, entry);
        let changed = self.changed_variables(entry);
        if self.only.as_ref().is_some_and(|only| !is_named(&name, only)) {
            return String::new();
        }

        let mut text = self.heading(&name, entry);
        if self.is_brief && entry.outcome == Outcome::Ok {
            return text;
        }

        text.push_str(&self.exchanges(entry));
        text.push_str(&self.checks_and_error(entry));
        for (name, value) in changed {
            text.push_str(&format!("  {} = {}\n", self.painted(BOLD, &name), plain(&value)));
        }
        if !entry.exchanges.is_empty() {
            text.push_str(&self.line(DIM, &timings(entry)));
        }
        text.push('\n');
        text
    }

    /// Returns the name from the plan, unless the test's code names each request (in `entry.part`).
    fn step_name(&self, entry: &RequestEntry) -> String {
        let is_named_by_code = self.plan.policies().names_requests_at_run_time;
        let part = if is_named_by_code { entry.part.as_deref() } else { None };
        self.plan.names().step_or_part(entry.step, part)
    }

    fn record(&mut self, name: &str, entry: &RequestEntry) {
        let has_passed = entry.outcome == Outcome::Ok;
        self.requests += 1;
        if !has_passed {
            self.failed.push(name.to_owned());
        }

        if let Some(kept) = &mut self.kept
            && let Some(exchange) = entry.whole.clone()
        {
            kept.push(Replayed {
                step: name.to_owned(),
                place: String::new(),
                has_passed,
                exchange,
            });
        }
    }

    fn heading(&self, name: &str, entry: &RequestEntry) -> String {
        let (sign, color) =
            if entry.outcome == Outcome::Ok { ("✓", GREEN) } else { ("✗", RED) };
        let mut heading = format!("{sign} {}  {}", plain(name), entry.outcome.as_str());
        if entry.attempt > 1 {
            heading.push_str(&format!("  (attempt {})", entry.attempt));
        }
        self.painted(&format!("{BOLD};{color}"), &heading) + "\n"
    }

    /// Formats each request with its response. There are several after redirects.
    fn exchanges(&self, entry: &RequestEntry) -> String {
        // `entry.page` is the last response with only the text of its HTML. `--step` shows the markup.
        let page_text = if self.only.is_none() { entry.page.as_ref() } else { None };

        let mut text = String::new();
        for (index, (request, response)) in entry.exchanges.iter().enumerate() {
            let is_last = index + 1 == entry.exchanges.len();
            let response = if is_last { page_text.unwrap_or(response) } else { response };

            text.push_str(&self.message('>', CYAN, request));
            if response.is_empty() {
                text.push_str("  < (no response)\n");
            } else {
                text.push_str(&self.message('<', NORMAL, response));
            }
        }

        if page_text.is_some() {
            let hint = "the HTML itself is shown with --step and the name of this step";
            text.push_str(&self.line(DIM, hint));
        }
        text
    }

    /// Lists the checks of a request, and then its error, unless that only repeats a failed check.
    fn checks_and_error(&self, entry: &RequestEntry) -> String {
        let mut text = String::new();
        let mut is_error_shown = false;
        for (index, has_passed) in &entry.checks {
            let name = self.plan.checks.get(index.get()).map(|check| check.name.as_str());
            let (sign, color) = if *has_passed { ("✓", GREEN) } else { ("✗", RED) };
            text.push_str(
                &self.line(color, &format!("{sign} check {}", plain(name.unwrap_or("?")))),
            );

            is_error_shown |=
                name.is_some_and(|name| entry.error.ends_with(&format!("check failed: {name}")));
        }

        if !entry.error.is_empty() && !is_error_shown {
            text.push_str(&self.line(RED, &plain(&entry.error)));
        }
        text
    }

    /// Variables that have another value than before this request.
    fn changed_variables(&mut self, entry: &RequestEntry) -> Vec<(String, String)> {
        let known = self.variables.entry(entry.workflow).or_default();
        let changed = entry.variables.iter().filter(|(name, value)| known.get(name) != Some(value));
        let changed = changed.cloned().collect();
        *known = entry.variables.iter().cloned().collect();
        changed
    }

    /// A request or a response, each line with its direction.
    fn message(&self, direction: char, color: &str, message: &str) -> String {
        let text = for_terminal(&message.replace("\r\n", "\n"));
        let lines = text
            .trim_end()
            .lines()
            .map(|line| self.line(color, format!("{direction} {line}").trim_end()));
        lines.collect()
    }

    /// Formats an indented line below the heading of a request.
    fn line(&self, color: &str, text: &str) -> String {
        format!("  {}\n", self.painted(color, text))
    }

    fn painted(&self, color: &str, text: &str) -> String {
        if self.is_colored { paint(color, text) } else { text.to_owned() }
    }

    fn last_line(&self, cause: Option<&str>) -> String {
        if let Some(cause) = cause {
            return format!("the test ended early: {cause}");
        }
        match (self.requests, self.failed.as_slice()) {
            (0, _) => "the test sent no requests".to_owned(),
            (1, []) => "1 request, which succeeded".to_owned(),
            (all, []) => format!("{all} requests, all of which succeeded"),
            (all, failed) => {
                format!("{} of {all} requests failed: {}", failed.len(), failed.join(", "))
            }
        }
    }
}

/// Whether `name` refers to a step (`workflow/step`), with or without its workflow.
fn is_named(step: &str, name: &str) -> bool {
    step == name || step.split_once('/').is_some_and(|(_, step)| step == name)
}

fn timings(entry: &RequestEntry) -> String {
    let phases = [("connect", entry.connect), ("TLS", entry.tls), ("first byte", entry.first_byte)];
    let phases = phases.iter().filter_map(|(name, time)| Some((name, (*time)?)));
    let mut text: String =
        phases.map(|(name, time)| format!("{name} {}, ", duration(time))).collect();
    text.push_str(&format!("total {}", duration(entry.latency)));
    text
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::{CheckIndex, StepIndex};
    use hyperscale_yaml::{CompileOptions, compile};

    use super::*;

    const TEST: &str = "target: http://127.0.0.1\nworkflows:\n  \
        buy: { after: [login], load: { vus: 50, duration: 30s }, steps: [ { name: pay, get: /b } ] }\n  \
        login: { load: { rate: 5/s, duration: 30s }, steps: [ { name: me, get: /a, check: [ status == 200 ], \
        capture: { token: { json: $.t } } } ] }\n  \
        browse: { load: once, steps: [ { get: /c } ] }\nthresholds: [ failed < 1% ]\n";

    fn plan() -> Plan {
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Err("no files here".to_owned()),
            read_script: &hyperscale_yaml::no_scripts,
        };
        compile(TEST.as_bytes(), &options).unwrap_or_else(|error| panic!("{error}")).plan
    }

    #[test]
    fn each_workflow_runs_once_and_in_the_order_of_its_dependencies() {
        let mut plan = plan();

        run_each_once(&mut plan);

        assert!(plan.workflows.iter().all(|workflow| matches!(workflow.load, Load::Once { .. })));
        let after = |index: usize| {
            let after = plan.workflows[index].after.workflows.iter();
            after
                .map(|index| plan.workflows[usize::from(index.0)].name.as_str())
                .collect::<Vec<_>>()
        };
        assert_eq!((after(0), after(1), after(2)), (vec!["login"], vec![], vec!["buy"]));
        assert!(plan.thresholds.is_empty());
        plan.validate().unwrap();
    }

    fn entry() -> RequestEntry {
        RequestEntry {
            part: None,
            workflow: WorkflowIndex(1),
            step: StepIndex(1),
            attempt: 1,
            outcome: Outcome::Http4xx,
            error: "check failed: status == 200".to_owned(),
            page: None,
            exchanges: vec![(
                "GET /a HTTP/1.1\r\nhost: a\r\n\r\n".to_owned(),
                "HTTP/1.1 401 Unauthorized\r\n\r\n\u{1b}[2Jno".to_owned(),
            )],
            latency: Duration::from_millis(12),
            first_byte: Some(Duration::from_millis(11)),
            connect: None,
            tls: None,
            checks: vec![(CheckIndex(0), false)],
            variables: vec![("token".to_owned(), "\"x\"".to_owned())],
            whole: None,
        }
    }

    #[test]
    fn a_request_is_shown_with_its_response_checks_and_variables() {
        let mut printer = Printer::new(plan(), None, false).unwrap();
        let request = TranscriptEntry::Request(Box::new(entry()));

        let (first, second) = (printer.text(&request), printer.text(&request));

        let expected = "✗ login/me  http_4xx\n  > GET /a HTTP/1.1\n  > host: a\n  < HTTP/1.1 401 \
                        Unauthorized\n  <\n  <  [2Jno\n  ✗ check \
                        status == 200\n  token = \"x\"\n  first byte 11.0 ms, total 12.0 ms\n\n";
        assert_eq!(first, expected);
        assert!(!second.contains("token"), "only what has changed is shown: {second}");
        assert_eq!(printer.last_line(None), "2 of 2 requests failed: login/me, login/me");
    }

    #[test]
    fn one_step_can_be_selected_and_a_typo_gets_a_hint() {
        let mut printer = Printer::new(plan(), Some("pay"), false).unwrap();

        assert_eq!(printer.text(&TranscriptEntry::Request(Box::new(entry()))), "");
        let error = Printer::new(plan(), Some("payy"), false).err().unwrap();
        assert!(error.message().contains("buy/pay"), "{error}");
    }
}
