//! Formats the transcript of a debug run: the log lines and requests that the worker reports.

use std::collections::BTreeMap;

use hyperscale_import::Replayed;
use hyperscale_model::{Outcome, WorkflowIndex};
use hyperscale_plan::{Plan, RequestEntry, TranscriptEntry};
use hyperscale_results::{duration, plain};
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::nearest;

use crate::console::print::for_terminal;
use crate::console::style::{BOLD, CYAN, DIM, GREEN, NORMAL, RED, paint};

/// Turns a transcript into text.
pub(super) struct Printer {
    plan: Plan,
    /// The value of `--step`. Without it, all steps are shown.
    only: Option<String>,
    is_colored: bool,
    /// Whether a request that succeeds gets only one line.
    pub(super) is_brief: bool,
    /// The variables of each workflow as they were shown last.
    variables: BTreeMap<WorkflowIndex, BTreeMap<String, String>>,
    pub(super) requests: usize,
    /// The step name of each failed request.
    pub(super) failed: Vec<String>,
    /// Collects the complete requests and responses, unless it is `None`.
    pub(super) kept: Option<Vec<Replayed>>,
}

impl Printer {
    /// Fails if no step has the name `only`. That cannot be checked for a test that names its
    /// requests while it runs.
    pub(super) fn new(plan: Plan, only: Option<&str>, is_colored: bool) -> Result<Self, Failure> {
        if let Some(only) = only
            && !plan.policies.names_requests_at_run_time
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

    pub(super) fn text(&mut self, entry: &TranscriptEntry) -> String {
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
        let is_named_by_code = self.plan.policies.names_requests_at_run_time;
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
        // `entry.page` is the last response with only the text of its HTML. `--step` shows the
        // markup.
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

    pub(super) fn last_line(&self, cause: Option<&str>) -> String {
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
