//! Requests of a runtime whose VUs live in another process.
//!
//! That process follows redirects, and decides only after the response whether a request has
//! failed. The latency is the sum of the exchanges on the wire, without that process's delays.
//!
//! The *execution lease* is the worker's permission to send load. It expires when the worker loses
//! contact with its leader.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{LoadCause, StepPartIndex};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_plan::StepIndex;
use hyperscale_protocol::{Answer, Keep, KeptResponse, Notes, Trace};
use hyperscale_protocol_http::{PreparedCall, Protocols, Sessions};

use crate::record::examples::Disposition;
use crate::record::failed_call::{Evidence, FailedCall};
use crate::record::sampler::{Sampler, Try};
use crate::run::Run;
use crate::vu::Vu;
use crate::vu::activity::DeclaredWait;
use crate::vu::caller::unsent_cause;
use crate::vu::in_flight::InFlight;
use crate::vu::login_page::{LOGIN_PAGE, Visit};
use crate::vu::watchdog::Watchdog;

/// The largest response. The worker's memory for responses applies too.
const BODY_BYTES_MAX: usize = 1 << 30;

/// Adds the samples of a request, given its HTTP method.
pub type SampleCall = fn(&Sampler, &InFlight, Option<&str>, (Outcome, Instant), Try);

/// Connections for one request at a time.
#[derive(Debug, Default)]
pub struct Connections {
    sessions: Sessions,
    watchdog: Watchdog,
}

impl Connections {
    /// Ends a task. Under an arrival rate, a later task of any user gets the connections.
    pub fn end_turn(&mut self) {
        self.sessions.end_turn();
    }

    /// Closes the connections, even those that later tasks would get.
    pub fn close(self) {
        self.sessions.close_connections();
    }
}

/// The timeouts of an exchange. Its total time has no limit.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// Until the first byte is sent.
    pub connect: Duration,
    /// From any byte to the next one.
    pub silence: Duration,
}

/// The durations of an exchange, from its start.
#[derive(Debug, Clone, Copy, Default)]
pub struct ExchangeTimes {
    /// Until the response began to arrive.
    pub until_head: Duration,
    /// Until its end.
    pub whole: Duration,
}

/// A request that is counted when it is dropped: as cancelled during an exchange, and otherwise
/// with its latest outcome.
pub struct DeferredRequest {
    call: InFlight,
    sample: SampleCall,
    /// The total time of its exchanges so far.
    took: Duration,
    /// The outcome and its message; `None` during an exchange.
    ended: Option<(Outcome, String)>,
    unsent: Option<LoadCause>,
    request: Option<PreparedCall>,
    /// The first request, if later ones have followed from it.
    first_request: Option<Box<PreparedCall>>,
    /// The last response, as far as it has arrived.
    pub response: KeptResponse,
    notes: Option<Box<Notes>>,
}

impl DeferredRequest {
    /// Counts the start of a request. `waiter` identifies its VU, if it has one.
    pub fn begin(
        run: &Rc<Run>,
        (step, part): (StepIndex, StepPartIndex),
        sample: SampleCall,
        waiter: Option<&DeclaredWait>,
    ) -> Self {
        let now = clock::now();
        let mut call = InFlight::start(run, step, Some(part), now, now);
        call.waiter = waiter.cloned();

        Self {
            call,
            sample,
            took: Duration::ZERO,
            ended: None,
            unsent: None,
            request: None,
            first_request: None,
            response: KeptResponse::new(run.bodies()),
            notes: run
                .transcript()
                .is_some_and(|transcript| transcript.has_requests)
                .then(Box::default),
        }
    }

    /// Sends the request, or one that follows from it, within the execution lease. Returns the times
    /// of this exchange, and its failure if no complete response has arrived.
    pub async fn exchange(
        &mut self,
        protocols: &Protocols,
        Connections { sessions, watchdog }: &mut Connections,
        request: PreparedCall,
        timeouts: Timeouts,
    ) -> (ExchangeTimes, Option<Failure>) {
        let start = self.call.run.lease.until_valid().await;
        self.resume_at(start);
        sessions.begin_turn(protocols);

        // If an exchange has ended before, this one follows from it, as a redirect or a retry.
        let trace = &self.call.trace;
        if let Some((outcome, _)) = self.ended.take() {
            let status = trace.status.take();
            trace.redirected.set(status.is_some_and(|status| status / 100 == 3));
            if status.is_none() {
                trace.count_resend_after(outcome, None);
            }
            // The time until the next response counts as waiting for the server.
            trace.follow_up();
            self.first_request =
                self.first_request.take().or_else(|| self.request.take().map(Box::new));
        }

        // The previous response stays only if the notes for a transcript still have to take it.
        if self.notes.is_none() {
            self.response.clear();
        }

        let result = {
            let keep = Keep::All(BODY_BYTES_MAX);
            let notes = self.notes.as_deref_mut();
            let mut answer = Answer::new(trace, keep, &mut self.response, notes);
            let sending = pin!(self.request.insert(request).call(protocols, sessions, &mut answer));
            with_timeouts(timeouts, start, watchdog, trace, sending).await
        };

        let end = if result.is_ok() { self.call.end_of_response(start) } else { clock::now() };
        self.call.exclude_own_time(end);
        // The other process waits for its responses, and the core does not see what it does next.
        self.call.run.note_urgent_response();

        let start = (self.call.start + self.took).min(end);
        let head_at = self.call.trace.final_response_at().map_or(end, |at| at.clamp(start, end));
        let times = ExchangeTimes { until_head: head_at - start, whole: end - start };
        self.took += times.whole;
        // Until the other process decides, the request stays open without waiting for the target.
        // Thresholds must not take its growing age for latency.
        self.call.note_answered();
        self.ended = Some(match &result {
            Ok(outcome) => (*outcome, String::new()),
            Err(failure) => {
                self.unsent = unsent_cause(failure);
                (failure.outcome, failure.message.clone())
            }
        });
        (times, result.err())
    }

    /// Ends a request that the other process has sent and timed. The request itself may follow the
    /// message after a NUL. It is never shown, but has the credentials that the message may repeat.
    pub fn report(mut self, took: Duration, outcome: Outcome, mut message: String) {
        // A transcript shows every message. Otherwise, only causes and examples are masked, later.
        if self.notes.is_some()
            && let Some((error, request)) = message.split_once('\0')
        {
            let mut redactor = self.call.run.redactor();
            redactor.learn_from(request.as_bytes());
            message = redactor.mask(error);
        }

        self.call.run.extras.responses.count(false);
        self.took = took;
        self.resume_at(clock::now());
        self.ended = (outcome != Outcome::Cancelled).then_some((outcome, message));
    }

    /// Ends an exchange for which the test has stopped waiting.
    pub fn time_out(&mut self) {
        self.took = clock::now() - self.call.start;
        self.ended = Some((Outcome::Timeout, "the test stopped waiting for it".to_owned()));
    }

    /// Moves the start, so that the time so far ends at `now`.
    fn resume_at(&mut self, now: Instant) {
        let start = now.checked_sub(self.took).unwrap_or(now);
        self.call.from = start;
        self.call.start = start;
    }

    /// Its status and byte counts.
    pub const fn trace(&self) -> &Trace {
        &self.call.trace
    }

    /// The cause, if the generator could not send it. It then counts as no request.
    pub const fn unsent(&self) -> Option<LoadCause> {
        self.unsent
    }

    /// Applies the result that the test has decided on, which is a failure if it has a message.
    pub fn set_result(&mut self, failure: Option<String>) {
        let Some(ended) = &mut self.ended else { return };
        if self.unsent.is_some() {
            return;
        }

        *ended = match (failure, ended.0) {
            (None, _) => (Outcome::Ok, String::new()),
            (Some(message), Outcome::Ok) => (Outcome::CheckFailed, message),
            (Some(message), outcome) => (outcome, message),
        };
    }

    /// Counts it under another name, or not at all.
    pub fn rename(&mut self, to: Option<(StepIndex, StepPartIndex)>) {
        self.call.rename(to);
    }
}

impl Drop for DeferredRequest {
    fn drop(&mut self) {
        let Self { call, request, first_request, response, .. } = self;
        // Without an outcome, dropping `call` counts the request as cancelled.
        let Some((mut outcome, mut message)) = self.ended.take() else { return };
        // `rename` may have excluded the request from the metrics.
        if !call.is_request() {
            return;
        }
        let run = Rc::clone(&call.run);
        let end = call.start + self.took;

        let mut named_cause = None;
        let after_redirects = call.trace.redirected.get().then_some(&*response);
        if outcome == Outcome::Ok
            && (after_redirects.is_some() || call.is_signed_out())
            && let Some(first) = first_request.as_deref().or(request.as_ref())
            && let Some((method, url)) = first.method_and_url()
            && let Some(failure) = call.login_page_failure(Visit { method, url, after_redirects })
        {
            outcome = Outcome::CheckFailed;
            message = failure;
            named_cause = Some(LOGIN_PAGE);
        }

        let diagnosis = if outcome.is_failure() {
            let (error, evidence) = match &*request {
                Some(request) => (message.as_str(), Evidence::Exchange(request, &*response)),
                None => Evidence::split_message(&message),
            };
            let disposition =
                if self.unsent.is_some() { Disposition::Unsent } else { Disposition::Final };
            let failure = FailedCall { named_cause, ..call.failure(outcome, error, evidence, end) };
            Some(run.diagnose(&failure, disposition))
        } else {
            None
        };
        if self.notes.is_some() {
            // Transcripts are written by a VU, and the real one lives in the other process.
            let mut vu = Vu::new(Rc::clone(&run), Rc::default(), 0);
            vu.net.notes = self.notes.take();
            vu.net.kept = std::mem::take(response);
            // The 0 is the number of earlier tries: the engine never retries these requests.
            vu.transcribe(call, 0, outcome, &message, end);
        }

        // A request that the generator could not send says nothing about the target, so its start
        // is taken back. `call.from` selects the window of metrics in which it was due.
        if self.unsent.is_some() {
            run.in_window_of(call.from, || call.withdraw());
            return;
        }

        if let Some(sampler) = &run.sampler {
            let method =
                request.as_ref().and_then(PreparedCall::method_and_url).map(|(method, _)| method);
            (self.sample)(sampler, call, method, (outcome, end), Try::Last);
        }
        if let Some(request) = request {
            call.keep_if_slow(request, outcome, end);
        }
        call.finish(outcome, diagnosis.as_ref(), end);
    }
}

/// Runs an exchange until it ends, or makes no progress for its timeout.
async fn with_timeouts(
    Timeouts { connect, silence }: Timeouts,
    start: Instant,
    watchdog: &mut Watchdog,
    trace: &Trace,
    mut sending: Pin<&mut impl Future<Output = Result<Outcome, Failure>>>,
) -> Result<Outcome, Failure> {
    // Each poll that leaves the exchange unfinished notes the time if bytes have moved.
    let bytes = || trace.bytes_in.get() + trace.bytes_out.get();
    let mut bytes_seen = bytes();
    let last_progress = Cell::new(None);
    let mut watched = pin!(poll_fn(|cx| {
        let poll = sending.as_mut().poll(cx);
        if poll.is_pending() && std::mem::replace(&mut bytes_seen, bytes()) != bytes() {
            last_progress.set(Some(clock::now()));
        }
        poll
    }));

    let mut now = start;
    loop {
        let (deadline, outcome, what, limit) = match last_progress.get() {
            None => (start + connect, Outcome::Connect, "connection", connect),
            Some(at) => (at + silence, Outcome::Timeout, "response", silence),
        };
        if now >= deadline {
            return Err(Failure::new(outcome, format!("no {what} within {limit:?}")));
        }

        // Progress moves the deadline, even to an earlier time if `silence` is the shorter timeout.
        let until_check = (deadline - now).min(silence);
        // `None` means that it is time to check again. The exchange is only borrowed, and goes on.
        if let Some(result) =
            watchdog.run_with_timeout(now, until_check, None, trace, watched.as_mut()).await
        {
            return result;
        }
        now = clock::now();
    }
}
