//! Checks and captures of a response.

use std::cell::OnceCell;
use std::time::Instant;

use hyperscale_engine::{InFlight, Position, Run, Vu, own_limit_of};
use hyperscale_expr::{CompiledCapture, EvalError, Evaluate as _, ResponseFields};
use hyperscale_metrics::OwnLimit;
use hyperscale_model::{BlobHash, Outcome, SplitMix};
use hyperscale_plan::expr::{Expr, Value, Var};
use hyperscale_plan::{Capture, CaptureFrom, CaptureIndex, Check};
use hyperscale_protocol::{Notes, ResponseView};
use hyperscale_protocol_http::{ClientRules, Sessions};

use crate::scope::VuScope;
use crate::steps::{CompiledWorkflow, Request};
use crate::vu::StepVu;

/// The results of a request's checks and captures.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) has_failed_check: bool,
    /// A capture has no value.
    pub(crate) lacks_value: bool,
    /// Describes the last failure, for the example in the report.
    pub(crate) message: String,
    /// The check or capture that `message` is about, without the value that was found.
    pub(crate) cause: Option<String>,
    /// Set if `message` already includes the status.
    includes_status: bool,
    pub(crate) limit: Option<OwnLimit>,
}

impl Findings {
    pub(crate) const fn has_failed(&self) -> bool {
        self.has_failed_check || self.lacks_value
    }

    /// Evaluates and counts a check. A check with `warn` does not fail its request. `notes` is
    /// present if a transcript shows the requests.
    fn run_check(&mut self, check: &Check, mut scope: VuScope<'_>, notes: Option<&mut Notes>) {
        if let Some(contract) = &check.contract {
            return self.run_schema_check(check, contract, &scope, notes);
        }

        let run = scope.run;
        let result = check.condition.is_true(&mut scope);
        let passed = matches!(result, Ok(true));
        run.count_check(notes, check.check, passed);
        if passed || check.warn {
            return;
        }

        let name = check_name(run, check);
        self.message = match result.map(|_| check.condition.describe_actual_value(&mut scope)) {
            Ok(Some(found)) => format!("check failed: {name}, found {found}"),
            Ok(None) => format!("check failed: {name}"),
            Err(error) => format!("check failed: {name}: {error}"),
        };
        self.cause = Some(format!("check failed: {name}"));
        self.includes_status = compares_status(&check.condition);
        self.has_failed_check = true;
    }

    #[inline(never)]
    fn run_schema_check(
        &mut self,
        check: &Check,
        contract: &BlobHash,
        scope: &VuScope<'_>,
        notes: Option<&mut Notes>,
    ) {
        let Some(view) = scope.response else { return };
        let content_type = view.header("content-type").unwrap_or_default();
        let validator = &scope.program.validators[contract];
        let result = view.text().map(|body| validator.validate(view.status(), &content_type, body));

        scope.run.count_check(notes, check.check, matches!(result, Ok(Ok(()))));
        let (summary, details) = match result {
            Ok(Ok(())) => return,
            _ if check.warn => return,
            Ok(Err(mismatch)) => (mismatch.summary(), mismatch.to_string()),
            Err(error) => ("the body cannot be read".to_owned(), error.to_string()),
        };

        let name = check_name(scope.run, check);
        self.message = format!("check failed: {name}: {details}");
        self.cause = Some(format!("check failed: {name}: {summary}"));
        self.includes_status = false;
        self.has_failed_check = true;
    }

    fn note_failed_capture(&mut self, name: &str, message: String) {
        self.lacks_value = true;
        self.includes_status = false;
        self.cause = Some(format!("capture failed: {name}"));
        self.message = message;
    }

    /// Fails the request if anything has tried in vain to read the body, even a check with `warn`.
    #[inline]
    fn note_unreadable_body(&mut self, view: &ResponseView<'_>) {
        let Some((unreadable, message)) = view.unreadable() else { return };
        if !self.has_failed() {
            message.clone_into(&mut self.message);
        }
        self.has_failed_check = true;
        self.limit = own_limit_of(unreadable);
    }

    fn note_no_memory_for_captures(&mut self) {
        self.lacks_value = true;
        self.limit = Some(OwnLimit::WorkerMemory);
        "the worker has no memory left for the captured values".clone_into(&mut self.message);
        self.cause = None;
    }
}

/// A response, with the parts of its VU that checks and captures use. Unlike a [`VuScope`], it can
/// assign the VU's variables.
struct ResponseContext<'a, 'response> {
    run: &'a Run,
    program: &'a CompiledWorkflow,
    position: &'a Position,
    locals: &'a mut [Option<Value>],
    random: &'a mut SplitMix,
    sessions: &'a Sessions,
    view: &'a ResponseView<'response>,
    now: &'a OnceCell<u64>,
}

impl ResponseContext<'_, '_> {
    #[inline]
    fn scope(&mut self) -> VuScope<'_> {
        VuScope {
            run: self.run,
            program: self.program,
            position: *self.position,
            locals: self.locals,
            random: self.random,
            sessions: self.sessions,
            response: Some(self.view),
            now: self.now,
        }
    }

    /// Assigns the variable of a capture. A capture that finds nothing takes its default, or else
    /// keeps the previous value if it has `keep`, or else fails and clears the variable. `like` is
    /// the tool whose behavior the request imitates, from its HTTP option `like`.
    #[inline]
    fn run_capture(
        &mut self,
        capture: &Capture,
        compiled: &CompiledCapture,
        like: ClientRules,
        findings: &mut Findings,
    ) {
        let view = self.view;
        let mut eval_error = None;
        let found = match &capture.from {
            CaptureFrom::Value(expr) => match expr.eval(&mut self.scope()) {
                Ok(value) => Some(value),
                Err(error) => {
                    eval_error = Some(error);
                    None
                }
            },
            CaptureFrom::Json(_) if like == ClientRules::Jmeter => {
                as_in_jmeter(compiled.extract(view, capture.index, self.random), capture)
            }
            // `index` chooses among several matches. Only a random choice uses `random`.
            _ => compiled.extract(view, capture.index, self.random),
        };
        let found = found.filter(|value| is_intact(value, view));

        // A body that cannot be read may contain the value, so the default does not apply.
        let is_body_unreadable = view.unreadable().is_some() && capture.from.is_in_body();
        let value = match found {
            None if !is_body_unreadable => capture.default.clone(),
            found => found,
        };

        if value.is_none() {
            if capture.keeps_previous {
                return;
            }
            let name = capture_name(self.run, capture);
            let mut message = describe_failed_capture(name, capture, view, eval_error);
            if !is_body_unreadable {
                // The advice says what the response has instead, or how to see it.
                message.push_str(&compiled.advice(view));
            }
            findings.note_failed_capture(name, message);
        }
        self.locals[capture.local.get()] = value;
    }
}

impl StepVu {
    /// Runs checks and captures over the response in the VU's buffer `net.kept`.
    pub(crate) fn check_response(
        &mut self,
        request: &Request,
        call: &InFlight,
        end: Instant,
    ) -> Findings {
        let Self { vu: Vu { run, position, locals, random, net, .. }, program, state } = self;
        let step = &request.step;

        // Latency counts from the time at which the request was due, as it does in the metrics.
        let latency = end.saturating_duration_since(call.from);
        // This is the first byte of the last response, after any redirects and challenges.
        let first_byte_at = call.trace.final_response_at().map_or(end, |at| at.min(end));
        let first_byte = first_byte_at.saturating_duration_since(call.start);
        let status = call.trace.status.get().unwrap_or(0);
        let mut view = ResponseView::new(&net.kept, status, latency, first_byte);
        view.set_redirected(call.trace.redirected.get());
        let view = &view;

        // The clock is read on first use, so all expressions here see the same `now`.
        let now = &OnceCell::new();
        let sessions = &net.sessions;
        let mut context =
            ResponseContext { run, program, position, locals, random, sessions, view, now };
        let mut findings = Findings::default();

        // Checks see the variables as they were before the request, unless the plan marks them as
        // needing the captured values.
        for check in step.checks.iter().filter(|check| !check.runs_after_captures) {
            findings.run_check(check, context.scope(), net.notes.as_deref_mut());
        }
        for (capture, compiled) in step.captures.iter().zip(&request.captures) {
            context.run_capture(capture, compiled, request.like, &mut findings);
        }
        for check in step.checks.iter().filter(|check| check.runs_after_captures) {
            findings.run_check(check, context.scope(), net.notes.as_deref_mut());
        }
        findings.note_unreadable_body(view);

        // Captured values count against the worker's memory budget.
        if !request.captures.is_empty() && !state.captured.admit(&step.captures, locals) {
            for capture in &step.captures {
                locals[capture.local.get()] = None;
            }
            findings.note_no_memory_for_captures();
        }

        // Only HTTP responses have a status line.
        if findings.has_failed() && !findings.includes_status && net.kept.has_status_line() {
            findings.message = format!("status {status}, {}", findings.message);
        }
        findings
    }

    /// Without a response, checks fail and captures get their defaults. A capture from a truncated
    /// body gets none, because the body may have had the value, but JMeter goes on.
    pub(crate) fn check_without_response(
        &mut self,
        request: &Request,
        call: &InFlight,
        outcome: Outcome,
    ) -> Findings {
        let is_truncated = call.trace.status.get().is_some()
            && request.like != ClientRules::Jmeter
            && matches!(outcome, Outcome::Reset | Outcome::Timeout | Outcome::Protocol);
        self.fail_checks(&request.step.checks);
        Findings {
            lacks_value: !self.capture_defaults(request, is_truncated),
            ..Findings::default()
        }
    }

    /// Gives captures their defaults. Returns false if one has neither that nor `keep`.
    pub(crate) fn capture_defaults(&mut self, request: &Request, is_truncated: bool) -> bool {
        let mut has_all = true;
        for capture in &request.step.captures {
            let may_be_lost = is_truncated && capture.from.is_in_body();
            let value = if may_be_lost { None } else { capture.default.clone() };
            if value.is_some() || !capture.keeps_previous {
                has_all &= value.is_some();
                self.locals[capture.local.get()] = value;
            }
        }
        has_all
    }
}

/// Whether a captured value is free of the body's invalid bytes, which a later request would send
/// as U+FFFD. If it is not, the body is recorded as unreadable.
fn is_intact(value: &Value, view: &ResponseView<'_>) -> bool {
    let is_suspect =
        view.has_invalid_text() && value.to_string().contains(char::REPLACEMENT_CHARACTER);
    !is_suspect || view.require_valid_text().is_ok()
}

/// The variables of JMeter are strings, and `null` gets the default.
fn as_in_jmeter(found: Option<Value>, capture: &Capture) -> Option<Value> {
    match found? {
        Value::List(matches) if capture.index == CaptureIndex::All => {
            let texts = matches
                .iter()
                .map(|value| ClientRules::text_in_jmeter(value).unwrap_or(Value::Null));
            Some(Value::List(texts.collect::<Vec<_>>().into()))
        }
        one => ClientRules::text_in_jmeter(&one),
    }
}

/// Returns whether the message of a failed condition shows the status as the value found.
fn compares_status(condition: &Expr) -> bool {
    use hyperscale_plan::expr::BinaryOp::In;
    match condition {
        Expr::Binary(In, ..) => false,
        Expr::Binary(_, left, _) | Expr::InRange(left, ..) => **left == Expr::Var(Var::Status),
        _ => false,
    }
}

fn check_name<'a>(run: &'a Run, check: &Check) -> &'a str {
    run.plan().checks.get(check.check.get()).map_or("?", |check| &check.name)
}

fn capture_name<'a>(run: &'a Run, capture: &Capture) -> &'a str {
    run.workflow().locals.get(capture.local.get()).map_or("?", String::as_str)
}

fn describe_failed_capture(
    name: &str,
    capture: &Capture,
    view: &ResponseView<'_>,
    eval_error: Option<EvalError>,
) -> String {
    let message = if capture.from.is_in_body()
        && let Some((_, reason)) = view.unreadable()
    {
        format!("capture `{name}` cannot read the response: {reason}")
    } else if matches!(capture.from, CaptureFrom::Json(_))
        && let Err(error) = view.json()
    {
        format!("capture `{name}` found nothing: {error}")
    } else {
        format!("capture `{name}` found nothing")
    };

    match eval_error {
        Some(error) => format!("{message}: {error}"),
        None => message,
    }
}
