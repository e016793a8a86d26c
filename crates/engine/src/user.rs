//! A virtual user: a task that runs iterations, one after the other, over its own connections.

use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_expr::{EvalError, Evaluate as _, Render as _, ResponseFields as _, Scope};
use hyperscale_metrics::{Exchange, OwnLimit};
use hyperscale_model::{Abort, Outcome, SplitMix};
use hyperscale_net::{Failure, clock};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Capture, CaptureFrom, LocalIndex, OnError, Pause, StepIndex, StopScope};
use hyperscale_protocols::{Answer, KeptResponse, Notes, Planned, ResponseView, Sessions, Trace};
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use crate::Stop;
use crate::captured::CapturedMemory;
use crate::control::Control;
use crate::flight::{Flight, example};
use crate::program::{Op, OpKind, Request};
use crate::run::Run;
use crate::scope::{Place, UserScope};
use crate::script::ScriptVu;
use crate::transcript::{self, RequestEntry, Transcript};
use crate::watchdog::{Watchdog, limit_of};

/// Pause of a VU after a request that could not be made.
const UNSENT_PAUSE: Duration = Duration::from_millis(10);
/// What follows a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Next,
    EndIteration,
    EndVu,
}

/// What came of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sent {
    Well,
    Failed,
    /// The iteration cannot go on: a value that it needs is missing.
    Stuck,
}

/// What a user has of its protocols.
#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) sessions: Sessions,
    /// The last response.
    pub(crate) kept: KeptResponse,
    /// For a transcript with requests.
    pub(crate) notes: Option<Box<Notes>>,
}

/// A user's own state.
pub(crate) struct User {
    pub(crate) run: Rc<Run>,
    pub(crate) control: Rc<Control>,
    /// Its number within the slice.
    pub(crate) number: u64,
    /// Iterations that it has begun.
    pub(crate) begun: u64,
    pub(crate) place: Place,
    /// Its variables; those without a value yet are `None`.
    pub(crate) locals: Vec<Option<Value>>,
    captured: CapturedMemory,
    pub(crate) net: Net,
    pub(crate) watchdog: Watchdog,
    random: SplitMix,
    /// The next request counts from here instead of from its own start.
    pub(crate) intended: Option<Instant>,
    /// Whether the iteration has come to a request.
    pub(crate) has_requested: bool,
    /// A limit of Hyperscale that the iteration has reached.
    pub(crate) limit: Option<OwnLimit>,
    /// Set if `stop: vu` ended it, not a failure.
    pub(crate) has_stopped: bool,
    /// Those who run the branches of `parallel` for it.
    helpers: Vec<User>,
    /// Its script, since the first call.
    pub(crate) script: Option<Box<ScriptVu>>,
}

impl User {
    pub(crate) fn new(run: Rc<Run>, control: Rc<Control>, number: u64) -> Self {
        let user = run.slice.global(number).unwrap_or(number);
        let random = SplitMix::new(run.seed_of(user, 0));
        let locals = vec![None; run.workflow().locals.len()];
        let kept = KeptResponse::new(&run.bodies);
        let is_noted = run.transcript.as_ref().is_some_and(|transcript| transcript.has_requests);
        let notes = is_noted.then(Box::default);
        let net = Net { sessions: Sessions::default(), kept, notes };
        Self {
            captured: CapturedMemory::new(&run.bodies),
            run,
            control,
            number,
            begun: 0,
            place: Place { user, ..Place::default() },
            locals,
            net,
            watchdog: Watchdog::default(),
            random,
            intended: None,
            has_requested: false,
            limit: None,
            has_stopped: false,
            helpers: Vec::new(),
            script: None,
        }
    }

    /// Resets what belongs to one iteration. `row` is its number over the whole load.
    pub(crate) fn prepare_iteration(&mut self, row: u64, draw: Option<u64>) {
        let run = Rc::clone(&self.run);
        self.has_requested = false;
        self.place.iteration = self.begun;
        self.place.row = row;
        self.place.draw = draw;
        self.random = SplitMix::new(run.seed_of(row, 1));
        for &local in &run.program.iteration_locals {
            self.locals[local.get()] = None;
        }
        self.captured.update(&self.locals);
        if run.renews_cookies {
            self.net.sessions.renew_cookies();
        }
    }

    pub(crate) fn setup<'a>(&'a mut self, run: &'a Run) -> impl Future<Output = Flow> {
        self.steps(&run.program.setup)
    }

    pub(crate) fn iteration<'a>(&'a mut self, run: &'a Run) -> impl Future<Output = Flow> {
        self.steps(&run.program.steps)
    }

    pub(crate) fn teardown<'a>(&'a mut self, run: &'a Run) -> impl Future<Output = Flow> {
        self.steps(&run.program.teardown)
    }

    pub(crate) fn evaluate<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Scope) -> Result<T, EvalError>,
    ) -> Result<T, EvalError> {
        let Self { run, place, locals, random, .. } = self;
        work(&mut UserScope { run, place: *place, locals, random, response: None })
    }

    pub(crate) async fn steps(&mut self, ops: &[Op]) -> Flow {
        for op in ops {
            // Steps that wait for nothing must not keep the core from everything else.
            consume_budget().await;
            if let Some(when) = &op.when {
                match self.evaluate(|scope| when.is_true(scope)) {
                    Ok(true) => {}
                    Ok(false) => continue,
                    Err(error) => {
                        let error = format!("`when`: {error}");
                        return Box::pin(self.on_missing_value(op, error)).await;
                    }
                }
            }
            let flow = match &op.kind {
                OpKind::Request(request) => match self.request(request).await {
                    Sent::Well => Flow::Next,
                    Sent::Failed => self.on_failed(request.step.step),
                    Sent::Stuck => self.on_stuck(request.step.step),
                },
                OpKind::Pause(pause) => {
                    let pause = drawn(*pause, &mut self.random);
                    self.pause(pause).await;
                    Flow::Next
                }
                // These live on the heap, so that they do not make the task of every VU larger.
                OpKind::Script(call) => match Box::pin(self.script(call)).await {
                    Ok(flow) => flow,
                    Err(error) => Box::pin(self.on_missing_value(op, error.0)).await,
                },
                _ => Box::pin(self.rare(op)).await,
            };
            if flow != Flow::Next {
                return flow;
            }
        }
        Flow::Next
    }

    /// Waits as the test says. That is no part of the next request's latency.
    pub(crate) fn pause(&mut self, time: Duration) -> impl Future<Output = ()> {
        self.intended = self.intended.map(|intended| intended + time);
        clock::sleep_until(clock::now() + time)
    }

    async fn rare(&mut self, op: &Op) -> Flow {
        match self.try_rare(&op.kind).await {
            Ok(flow) => flow,
            Err(error) => self.on_missing_value(op, error.0).await,
        }
    }

    /// A step that is no request, or the condition of any step, cannot be evaluated. The request
    /// that therefore is not sent counts as failed.
    async fn on_missing_value(&mut self, op: &Op, error: String) -> Flow {
        match op.request {
            Some(step) => {
                self.count_unsent(step, error).await;
                self.on_stuck(step)
            }
            None => {
                self.run.log(&format!("iteration ended: {error}"));
                Flow::EndIteration
            }
        }
    }

    /// Counts a request that could not be made, with an example.
    pub(crate) async fn count_unsent(&mut self, step: StepIndex, error: String) {
        self.has_requested = true;
        let run = Rc::clone(&self.run);
        let start = clock::now();
        let from = self.intended.take().unwrap_or(start);
        let flight = Flight::new(&run, step, from, start);
        let outcome = Outcome::CheckFailed;
        if run.wants_sample(step, outcome) {
            let example = Exchange {
                step,
                outcome,
                at: Duration::ZERO,
                latency: Duration::ZERO,
                request: String::new(),
                answer: String::new(),
                error: run.work.secrets.mask(&format!("request not sent: {error}")),
            };
            run.keep_sample(example, start);
        }
        let error = format!("request not sent: {error}");
        self.transcribe(&flight, 0, (outcome, &error), start);
        run.recorder.borrow_mut().unsent(step, outcome);
        flight.dismiss();
        // A VU that sends nothing waits for nothing: it would take the whole core.
        clock::sleep_until(start + UNSENT_PAUSE).await;
    }

    async fn try_rare(&mut self, op: &OpKind) -> Result<Flow, EvalError> {
        Ok(match op {
            // Handled where they are hot.
            OpKind::Request(_) | OpKind::Pause(_) | OpKind::Script(_) => Flow::Next,
            OpKind::Log(text) => {
                let mut line = String::new();
                self.evaluate(|scope| text.render(scope, &mut line))?;
                self.run.log(&line);
                Flow::Next
            }
            OpKind::Set { local, value } => {
                let value = self.evaluate(|scope| value.eval(scope))?;
                self.set(*local, value);
                Flow::Next
            }
            OpKind::Group(ops) => self.steps(ops).await,
            OpKind::Repeat { times, ops } => {
                let times = match self.evaluate(|scope| times.eval(scope))? {
                    Value::Int(times) => times,
                    other => {
                        return Err(EvalError(format!(
                            "`times` must be a whole number, found `{other}`"
                        )));
                    }
                };
                for _ in 0..times {
                    let flow = self.steps(ops).await;
                    if flow != Flow::Next {
                        return Ok(flow);
                    }
                }
                Flow::Next
            }
            OpKind::While { condition, max, ops } => {
                for _ in 0..*max {
                    if !self.evaluate(|scope| condition.is_true(scope))? {
                        break;
                    }
                    let flow = self.steps(ops).await;
                    if flow != Flow::Next {
                        return Ok(flow);
                    }
                }
                Flow::Next
            }
            OpKind::If { condition, then, otherwise } => {
                let is_true = self.evaluate(|scope| condition.is_true(scope))?;
                self.steps(if is_true { then } else { otherwise }).await
            }
            OpKind::Choose { total, choices } => {
                let mut drawn = self.random.below(*total);
                let chosen = choices.iter().find(|(weight, _)| {
                    let is_it = drawn < *weight;
                    drawn = drawn.saturating_sub(*weight);
                    is_it
                });
                match chosen {
                    Some((_, ops)) => self.steps(ops).await,
                    None => Flow::Next,
                }
            }
            OpKind::Parallel(ops) => self.parallel(ops).await,
            OpKind::Stop(StopScope::Iteration) => Flow::EndIteration,
            OpKind::Stop(StopScope::Vu) => {
                self.has_stopped = true;
                Flow::EndVu
            }
            OpKind::Record { series, value } => {
                let value = match self.evaluate(|scope| value.eval(scope))? {
                    Value::Bool(value) => f64::from(u8::from(value)),
                    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
                    Value::Int(value) => value as f64,
                    Value::Float(value) => value,
                    other => {
                        return Err(EvalError(format!(
                            "a metric records numbers, found `{other}`"
                        )));
                    }
                };
                let job_time = self.run.job_time(clock::now()).unwrap_or_default();
                self.run.recorder.borrow_mut().record(*series, job_time, value);
                Flow::Next
            }
        })
    }

    /// Runs steps at once, sharing cookies and multiplexed connections. Variables that they set are visible after all
    /// have ended; if two set the same one, the later step in the file wins.
    async fn parallel(&mut self, ops: &[Op]) -> Flow {
        let before = self.locals.clone();
        let mut helpers = self.lend_helpers(ops.len());
        let branches = helpers.iter_mut().zip(ops).map(|(helper, op)| {
            let op = std::slice::from_ref(op);
            Box::pin(helper.steps(op))
        });
        let flows = futures_util::future::join_all(branches).await;
        for helper in &helpers[..ops.len()] {
            for (at, value) in helper.locals.iter().enumerate() {
                if *value != before[at] {
                    self.locals[at] = value.clone();
                }
            }
        }
        self.take_helpers(helpers, ops.len());
        let worst = |flow: &Flow| match flow {
            Flow::Next => 0,
            Flow::EndIteration => 1,
            Flow::EndVu => 2,
        };
        flows.into_iter().max_by_key(worst).unwrap_or(Flow::Next)
    }

    /// At least so many others who work for this VU, with all that it has.
    pub(crate) fn lend_helpers(&mut self, count: usize) -> Vec<Self> {
        while self.helpers.len() < count {
            let helper = Self::new(Rc::clone(&self.run), Rc::clone(&self.control), self.number);
            self.helpers.push(helper);
        }
        let mut helpers = std::mem::take(&mut self.helpers);
        let intended = self.intended.take();
        for helper in &mut helpers[..count] {
            (helper.place, helper.intended) = (self.place, intended);
            helper.locals.clone_from(&self.locals);
            helper.random = self.random.fork();
            self.net.sessions.lend_to(&mut helper.net.sessions);
        }
        helpers
    }

    /// The first ones of them have worked.
    pub(crate) fn take_helpers(&mut self, helpers: Vec<Self>, count: usize) {
        self.has_requested |= helpers[..count].iter().any(|helper| helper.has_requested);
        self.helpers = helpers;
    }

    pub(crate) fn set(&mut self, local: LocalIndex, value: Value) {
        if let Some(slot) = self.locals.get_mut(local.get()) {
            *slot = Some(value);
        }
    }

    fn on_failed(&self, step: StepIndex) -> Flow {
        match self.run.workflow().on_error {
            OnError::Continue => Flow::Next,
            OnError::EndIteration => Flow::EndIteration,
            OnError::EndVu => Flow::EndVu,
            OnError::Abort => {
                let name = self.run.plan().steps.get(step.get()).map(|step| step.name.as_str());
                let why = format!("step `{}` failed", name.unwrap_or("?"));
                self.run.abort(Abort::Step, why, Stop::Graceful);
                Flow::EndVu
            }
        }
    }

    /// The iteration cannot go on, whatever `on_error` says.
    fn on_stuck(&self, step: StepIndex) -> Flow {
        match self.on_failed(step) {
            Flow::Next => Flow::EndIteration,
            other => other,
        }
    }

    /// Sends a request and counts what came of it.
    async fn request(&mut self, request: &Request) -> Sent {
        self.has_requested = true;
        let run = Rc::clone(&self.run);
        let step = request.step.step;
        let made;
        let prepared = match &request.call {
            Planned::Constant(prepared) => prepared,
            Planned::Variable(call) => {
                match self.evaluate(|scope| call.render(run.context(), scope)) {
                    Ok(prepared) => {
                        made = prepared;
                        &made
                    }
                    Err(error) => {
                        Box::pin(self.count_unsent(step, error.0)).await;
                        return Sent::Stuck;
                    }
                }
            }
        };
        let mut start = clock::now();
        if !run.lease.holds(start) {
            start = run.lease.held().await;
        }
        let from = self.intended.take().unwrap_or(start);
        let mut flight = Flight::new(&run, step, from, start);
        let retries = request.step.retry.as_ref().map_or(0, |retry| retry.times);
        let mut tries = 0;
        loop {
            let Self { net, watchdog, .. } = self;
            // An example of a request that gets no response must not show that of an earlier one.
            net.kept.clear();
            let keep = match &net.notes {
                None => request.keep,
                Some(_) => Transcript::KEEP,
            };
            let Net { sessions, kept, notes } = net;
            let mut answer = Answer::new(&flight.trace, keep, kept, notes.as_deref_mut());
            let exchange = prepared.call(&run.protocols, sessions, &mut answer);
            let early = run.plan().net.first_byte_timeout.map(|limit| (limit, &flight.trace));
            let result = watchdog.limit(start, request.step.timeout, early, pin!(exchange)).await;
            let without_own = |at: Instant| {
                at.checked_sub(answer.own_time).map_or(start, |earlier| earlier.max(start))
            };
            let end = without_own(clock::now());
            flight.trace.first_byte.set(flight.trace.first_byte.get().map(without_own));
            if let Some(late) = answer.late {
                run.recorder.borrow_mut().lag(late);
            }
            let result = result.unwrap_or_else(|| {
                let limit = limit_of(request.step.timeout, early);
                let message = format!("no response within {limit:?}");
                Err(Failure::new(Outcome::Timeout, message))
            });
            let reason = std::mem::take(&mut answer.reason);
            for (metric, value) in answer.take_values() {
                self.record_of(request, metric, value);
            }
            let Judged { outcome, message, sent, has_failed_check } =
                self.judge(request, &flight, end, result.map(|outcome| (outcome, reason)));
            if self.net.notes.is_some() {
                self.transcribe(&flight, tries, (outcome, &message), end);
            }
            if sent != Sent::Well {
                self.net.sessions.drop_broken();
                let retry = request.step.retry.as_ref();
                if tries < retries
                    && retry.is_some_and(|retry| {
                        is_retried(retry, outcome, has_failed_check, &flight.trace)
                    })
                {
                    run.recorder.borrow_mut().retry(step);
                    let backoff = retry.map_or(Duration::ZERO, |retry| retry.backoff);
                    tries += 1;
                    flight.trace.first_byte.set(None);
                    self.net.kept.free_large();
                    clock::sleep_until(end + backoff * 2u32.saturating_pow(tries - 1)).await;
                    // Each try has its own time.
                    start = run.lease.held().await;
                    flight.start = start;
                    continue;
                }
                if run.wants_sample(step, outcome) {
                    let example =
                        example(&run, step, prepared, outcome, &message, &self.net.kept, start);
                    run.keep_sample(example, start);
                }
            }
            flight.land(outcome, end);
            self.net.kept.free_large();
            if matches!(outcome, Outcome::Reset | Outcome::Rejected)
                && flight.trace.bytes_out.get() == 0
            {
                // Its connection had ended before. Without a pause, such failures would swamp all figures.
                clock::sleep_until(end + UNSENT_PAUSE).await;
            } else if sent != Sent::Well {
                // Requests that fail before they wait for anything, such as without a descriptor
                // for a connection, must not keep the core from everything else.
                yield_now().await;
            }
            return sent;
        }
    }

    /// Records a value of a protocol's own metric.
    fn record_of(&self, request: &Request, metric: usize, value: f64) {
        if let Some(series) = request.series.get(metric) {
            let job_time = self.run.job_time(clock::now()).unwrap_or_default();
            self.run.recorder.borrow_mut().record(*series, job_time, value);
        }
    }

    /// Hands out a request for the transcript.
    pub(crate) fn transcribe(
        &mut self,
        flight: &Flight<'_>,
        tries: u32,
        (outcome, error): (Outcome, &str),
        end: Instant,
    ) {
        let Self { run, locals, net, .. } = self;
        let (Some(transcript), Some(notes)) = (&run.transcript, &mut net.notes) else { return };
        let (secrets, trace) = (&run.work.secrets, &flight.trace);
        let Notes { exchanges, checks, .. } = notes.finish(secrets, &net.kept);
        transcript.request(RequestEntry {
            workflow: run.work.workflow(),
            step: flight.step,
            attempt: tries + 1,
            outcome,
            error: secrets.mask(error),
            exchanges,
            latency: end.saturating_duration_since(flight.from),
            first_byte: trace.first_byte.get().map(|at| at.saturating_duration_since(flight.start)),
            connect: trace.connect.get(),
            tls: trace.tls.get(),
            checks,
            variables: transcript::variables(&run.workflow().locals, locals, secrets),
        });
    }

    /// Decides how a request ended, by its exchange, its checks and its captures.
    fn judge(
        &mut self,
        request: &Request,
        flight: &Flight<'_>,
        end: Instant,
        result: Result<(Outcome, String), Failure>,
    ) -> Judged {
        let has_response = result.is_ok();
        let (mut outcome, mut message) = match result {
            Ok(outcome) => outcome,
            Err(failure) => (failure.outcome, failure.message),
        };
        let mut findings = Findings::default();
        if !request.step.checks.is_empty() || !request.captures.is_empty() {
            findings = if has_response {
                self.look(request, flight, end)
            } else {
                self.without_response(request)
            };
            if message.is_empty() {
                message = std::mem::take(&mut findings.why);
            }
            if has_response && request.checks_status && !findings.has_failed_check {
                outcome = Outcome::Ok;
            }
            // Neither a check nor a capture hides how the exchange itself ended.
            if findings.has_failed() && outcome == Outcome::Ok {
                outcome = Outcome::CheckFailed;
            }
        }
        let sent = match outcome {
            _ if findings.lacks_value => Sent::Stuck,
            Outcome::Ok => Sent::Well,
            _ => Sent::Failed,
        };
        Judged { outcome, message, sent, has_failed_check: findings.has_failed_check }
    }

    /// Runs checks and captures over the response.
    fn look(&mut self, request: &Request, flight: &Flight<'_>, end: Instant) -> Findings {
        let Self { run, place, locals, random, net, captured, .. } = self;
        let status = flight.trace.status.get().unwrap_or(0);
        let first_byte = flight.trace.first_byte.get().unwrap_or(end);
        let view = ResponseView::new(
            &net.kept,
            status,
            end.saturating_duration_since(flight.from),
            first_byte.saturating_duration_since(flight.start),
        );
        if net.kept.is_dropped {
            let why = format!(
                "the worker has no memory left for this response of {} bytes",
                net.kept.size
            );
            // As with any other value that is missing: what follows would go on with an old one.
            let lacks_value = !request.captures.is_empty();
            return Findings { has_failed_check: true, lacks_value, why };
        }
        let mut findings = Findings::default();
        for check in &request.step.checks {
            let response: Option<&dyn hyperscale_expr::ResponseFields> = Some(&view);
            let mut scope = UserScope { run, place: *place, locals, random, response };
            let result = check.condition.is_true(&mut scope);
            let passed = matches!(result, Ok(true));
            run.recorder.borrow_mut().check(check.check, passed);
            if let Some(notes) = &mut net.notes {
                notes.checks.push((check.check, passed));
            }
            if !passed && !check.warn {
                let name = run.plan().checks.get(check.check.get());
                findings.why =
                    format!("check failed: {}", name.map_or("?", |check| check.name.as_str()));
                match result {
                    Err(error) => findings.why = format!("{}: {error}", findings.why),
                    Ok(_) => {
                        if let Some(found) = check.condition.found(&mut scope) {
                            findings.why = format!("{}, found {found}", findings.why);
                        }
                    }
                }
                findings.has_failed_check = true;
            }
        }
        for (capture, compiled) in request.step.captures.iter().zip(&request.captures) {
            let found = compiled.extract(&view, capture.index, random);
            let found = found.or_else(|| capture.default.clone());
            if found.is_none() {
                findings.lacks_value = true;
                findings.why = nothing_captured(run, capture);
                let unreadable = match &capture.from {
                    CaptureFrom::Json(_) => view.json().err(),
                    CaptureFrom::Regex(_) | CaptureFrom::Body => view.body().err(),
                    CaptureFrom::Header(_) | CaptureFrom::Cookie(_) | CaptureFrom::Status => None,
                };
                if let Some(error) = unreadable {
                    findings.why = format!("{}: {error}", findings.why);
                }
            }
            locals[capture.local.get()] = found;
        }
        if !request.captures.is_empty() && !captured.admit(&request.step.captures, locals) {
            request.step.captures.iter().for_each(|capture| locals[capture.local.get()] = None);
            findings.lacks_value = true;
            "the worker has no memory left for the captured values".clone_into(&mut findings.why);
        }
        findings
    }

    /// Without a response, captures have their defaults.
    fn without_response(&mut self, request: &Request) -> Findings {
        let mut findings = Findings::default();
        for capture in &request.step.captures {
            findings.lacks_value |= capture.default.is_none();
            self.locals[capture.local.get()].clone_from(&capture.default);
        }
        findings
    }
}

/// How a request ended.
struct Judged {
    outcome: Outcome,
    /// Why it failed.
    message: String,
    sent: Sent,
    has_failed_check: bool,
}

/// What checks and captures found.
#[derive(Debug, Default)]
struct Findings {
    has_failed_check: bool,
    /// A capture found nothing and has no default.
    lacks_value: bool,
    /// The last failure, for the example.
    why: String,
}

impl Findings {
    const fn has_failed(&self) -> bool {
        self.has_failed_check || self.lacks_value
    }
}

fn nothing_captured(run: &Run, capture: &Capture) -> String {
    let name = run.workflow().locals.get(capture.local.get());
    format!("capture `{}` found nothing", name.map_or("?", String::as_str))
}

/// Whether a failure is one of those after which the step is tried again.
fn is_retried(
    retry: &hyperscale_plan::Retry,
    outcome: Outcome,
    has_failed_check: bool,
    trace: &Trace,
) -> bool {
    let status = trace.status.get().map(|status| status.to_string());
    retry.on.is_empty()
        || retry.on.iter().any(|on| {
            on == outcome.as_str()
                || Some(on) == status.as_ref()
                || (has_failed_check && on == Outcome::CheckFailed.as_str())
        })
}

fn drawn(pause: Pause, random: &mut SplitMix) -> Duration {
    let seconds = |seconds: f64| {
        Duration::try_from_secs_f64(seconds.clamp(0.0, 86_400.0)).unwrap_or_default()
    };
    match pause {
        Pause::Constant(pause) => pause,
        Pause::Uniform { min, max } => min + max.saturating_sub(min).mul_f64(random.unit()),
        Pause::Normal { mean, sd } => {
            // Box and Muller, 1958.
            let radius = (-2.0 * (1.0 - random.unit()).ln()).sqrt();
            let normal = radius * (std::f64::consts::TAU * random.unit()).cos();
            seconds(mean.as_secs_f64() + sd.as_secs_f64() * normal)
        }
        Pause::Exponential { mean } => seconds(-mean.as_secs_f64() * (1.0 - random.unit()).ln()),
    }
}
