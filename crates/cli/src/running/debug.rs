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
    Action, After, DEADLINE_DEFAULT, Load, Plan, RequestEntry, ScriptPart, Transcript,
    TranscriptEntry,
};
use hyperscale_report::flow_lines;
use hyperscale_results::{duration, plain, pluralize};
use hyperscale_yaml::{Compiled, nearest};

use crate::console::print::{Display, say};
use crate::exit::{Exit, Failure, for_terminal};
use crate::flags::outputs::OutputArgs;
use crate::k6;
use crate::locust::Attendant;
use crate::outputs::files;
use crate::running::local::Local;

/// Queue length for the terminal. When it is full, the test blocks.
const ENTRIES_MAX: usize = 64;

pub(crate) async fn debug(
    Test { mut compiled, locustfile, .. }: Test,
    step: Option<&str>,
    outputs: &OutputArgs,
) -> Result<Exit, Failure> {
    compiled.warnings.iter().for_each(|warning| say(&format!("{warning}\n")));
    for source in &compiled.plan.data {
        if let Some(form) = compiled.detected.get(&source.name) {
            say(&plain(&format!(
                "data {}: {}; {form}",
                source.name,
                pluralize(source.rows, "row")
            )));
        }
    }
    run_each_once(&mut compiled.plan);
    let is_colored = !outputs.is_colorless() && std::io::stdout().is_terminal();
    let printer = Printer::new(compiled.plan.clone(), step, is_colored)?;
    let attendant = locustfile.map(Attendant::begin).transpose()?;
    let (exit, _) = run(compiled, printer).await?;
    let Some(attendant) = attendant else { return Ok(exit) };
    Ok(Attendant::exit(exit, attendant.finish().await?))
}

/// Shows only failed requests in full, and fails if there are any, or a script's check has failed.
/// With `keeps`, it returns the exchanges, without their places.
pub(crate) async fn verify(
    mut compiled: Compiled,
    keeps: bool,
) -> Result<(Exit, Vec<Replayed>), Failure> {
    run_each_once(&mut compiled.plan);
    let printer = Printer {
        is_brief: true,
        kept: keeps.then(Vec::new),
        ..Printer::new(compiled.plan.clone(), None, false)?
    };
    let (exit, printer) = run(compiled, printer).await?;
    let has_failed =
        printer.requests == 0 || !printer.failed.is_empty() || printer.has_failed_check;
    let exit = if exit == Exit::Passed && has_failed { Exit::ThresholdFailed } else { exit };
    Ok((exit, printer.kept.unwrap_or_default()))
}

async fn run(compiled: Compiled, mut printer: Printer) -> Result<(Exit, Printer), Failure> {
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
    let mut printer = printed.map_err(|error| Failure::caused(Exit::Io, "cannot write", &error))?;
    let summary = &result.summary;
    // The checks of a script fail no request.
    for check in summary
        .checks
        .iter()
        .filter(|it| printer.is_brief && printer.failed.is_empty() && it.failed > 0)
    {
        say(&format!("✗ check {}", plain(&check.name)));
        printer.has_failed_check = true;
    }
    let cause = summary.cause.as_deref().filter(|_| summary.status != "completed");
    crate::outputs::screenshots::write_all(&result);
    k6::report_exceptions(&result);
    k6::report_marked_failures(&result);
    flow_lines(&result).iter().for_each(|line| say(line));
    say(&printer.last_line(cause));
    Ok((files::exit_of(summary), printer))
}

/// Makes each workflow run once, one after the other in the order of their dependencies.
fn run_each_once(plan: &mut Plan) {
    let mut done: BTreeSet<WorkflowIndex> = BTreeSet::new();
    let indices = || (0..).map(WorkflowIndex);
    let mut last = None;
    while done.len() < plan.workflows.len() {
        let is_next = |(index, workflow): &(WorkflowIndex, &hyperscale_plan::Workflow)| {
            !done.contains(index) && workflow.after.workflows.iter().all(|of| done.contains(of))
        };
        let next = indices().zip(&plan.workflows).find(is_next);
        let Some((next, _)) = next else { return }; // A cycle, which a compiled plan does not have.
        done.insert(next);
        let Some(workflow) = plan.workflows.get_mut(usize::from(next.0)) else { return };
        // A user class has one iteration for each of its tasks.
        if workflow.locust().is_none() {
            workflow.load = Load::Once { max_duration: DEADLINE_DEFAULT };
        }
        workflow.start_after = Duration::ZERO;
        workflow.cores = None;
        let mut before: BTreeSet<_> = workflow.after.workflows.drain(..).collect();
        before.extend(last.replace(next));
        // Continue after a failure to show more, but never run a scenario without its setup().
        let first = workflow.steps.first().map(|step| &step.action);
        let any_end =
            !matches!(first, Some(Action::Script(step)) if step.part == ScriptPart::Iteration);
        workflow.after = After { workflows: before.into_iter().collect(), any_end };
    }
    plan.thresholds.clear();
    plan.run = hyperscale_plan::RunSettings { seed: plan.run.seed, ..Default::default() };
}

/// Turns a transcript into text.
struct Printer {
    plan: Plan,
    /// Steps that are shown; all if absent.
    only: Option<String>,
    is_colored: bool,
    /// Whether a request that succeeds gets only one line.
    is_brief: bool,
    /// The variables of each workflow as they were shown last.
    variables: BTreeMap<WorkflowIndex, BTreeMap<String, String>>,
    requests: usize,
    failed: Vec<String>,
    has_failed_check: bool,
    kept: Option<Vec<Replayed>>,
}

const GREEN: &str = "32";

const RED: &str = "31";

const CYAN: &str = "36";

const BOLD: &str = "1";

const DIM: &str = "2";

impl Printer {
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
            return Err(Failure::new(Exit::Invalid, format!("no step is named `{only}`; {hint}")));
        }
        Ok(Self {
            plan,
            only: only.map(str::to_owned),
            is_colored,
            is_brief: false,
            variables: BTreeMap::new(),
            requests: 0,
            failed: Vec::new(),
            has_failed_check: false,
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

    fn request(&mut self, entry: &RequestEntry) -> String {
        let part =
            entry.part.as_deref().filter(|_| self.plan.policies().names_requests_at_run_time);
        let name = self.plan.names().step_or_part(entry.step, part);
        let is_ok = entry.outcome == Outcome::Ok;
        self.requests += 1;
        if !is_ok {
            self.failed.push(name.clone());
        }
        if let Some(kept) = &mut self.kept {
            kept.extend(entry.whole.clone().map(|exchange| Replayed {
                step: name.clone(),
                place: String::new(),
                has_passed: is_ok,
                exchange,
            }));
        }
        let changed = self.changed_variables(entry);
        if self.only.as_ref().is_some_and(|only| !is_named(&name, only)) {
            return String::new();
        }
        let (sign, color) = if is_ok { ("✓", GREEN) } else { ("✗", RED) };
        let attempt = match entry.attempt {
            0 | 1 => String::new(),
            attempt => format!("  (attempt {attempt})"),
        };
        let head = format!("{sign} {}  {}{attempt}", plain(&name), entry.outcome.as_str());
        let mut text = format!("{}\n", self.painted(&format!("{BOLD};{color}"), &head));
        if self.is_brief && is_ok {
            return text;
        }
        let page = entry.page.as_ref().filter(|_| self.only.is_none());
        for (at, (request, response)) in entry.exchanges.iter().enumerate() {
            text.push_str(&self.message('>', CYAN, request));
            match page.filter(|_| at + 1 == entry.exchanges.len()).unwrap_or(response).as_str() {
                "" => text.push_str("  < (no response)\n"),
                response => text.push_str(&self.message('<', "0", response)),
            }
        }
        if page.is_some() {
            let hint = "the HTML itself is shown with --step and the name of this step";
            text.push_str(&format!("  {}\n", self.painted(DIM, hint)));
        }
        for (check, passed) in &entry.checks {
            let check = self.plan.checks.get(check.get());
            let check = plain(check.map_or("?", |check| check.name.as_str()));
            text.push_str(&match passed {
                true => format!("  {}\n", self.painted(GREEN, &format!("✓ check {check}"))),
                false => format!("  {}\n", self.painted(RED, &format!("✗ check {check}"))),
            });
        }
        // A check that only failed is shown above already.
        let is_shown = |name: &str| entry.error.ends_with(&format!("check failed: {name}"));
        let checks = entry.checks.iter().filter_map(|(check, _)| self.plan.checks.get(check.get()));
        if !entry.error.is_empty() && !checks.into_iter().any(|check| is_shown(&check.name)) {
            text.push_str(&format!("  {}\n", self.painted(RED, &plain(&entry.error))));
        }
        for (name, value) in changed {
            text.push_str(&format!("  {} = {}\n", self.painted(BOLD, &name), plain(&value)));
        }
        if !entry.exchanges.is_empty() {
            text.push_str(&format!("  {}\n", self.painted(DIM, &timings(entry))));
        }
        text.push('\n');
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
        let lines = text.trim_end().lines().map(|line| {
            format!("  {}\n", self.painted(color, format!("{direction} {line}").trim_end()))
        });
        lines.collect()
    }

    fn painted(&self, color: &str, text: &str) -> String {
        if self.is_colored { format!("\u{1b}[{color}m{text}\u{1b}[0m") } else { text.to_owned() }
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
                let (number, names) = (failed.len(), failed.join(", "));
                format!("{number} of {all} requests failed: {names}")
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
