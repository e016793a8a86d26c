//! Sends and counts calls, for every runtime and every protocol.
//!
//! A call consists of one or more *tries*:
//!
//! ```text
//! wait for the lease -> begin -> send a try -> evaluate -> finish
//!                                    ^            |
//!                                    '--- wait <--'  retry, or new credentials
//! ```
//!
//! The future of [`exchange`] is part of each VU's task. Every variable that lives across one of its
//! awaits costs memory for each VU, so the steps between the awaits are plain functions.
//!
//! The *lease* is the worker's permission to send load, which expires when it loses contact with
//! its leader. A *group* is a sequence of steps that is retried as a whole. A VU has `notes` only
//! if a *transcript* shows its requests to the user.
//!
//! The latency of a call counts from `call.from`, when it began to wait for the target, and
//! `in_window_of` attributes metrics to that time. `call.start` is the start of the current try, and `call.trace` has its
//! measurements. The protocol writes the response to an `Answer`, which stores it in `net.kept`.

use std::ops::ControlFlow;
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{LoadCause, OwnLimit};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_plan::{Check, StepIndex};
use hyperscale_protocol::contract::Effect;
use hyperscale_protocol::error_text::with_idle_time;
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Keep, Trace, cold_future};
use hyperscale_protocol_http::PreparedCall;

use crate::record::examples::{Diagnosis, Disposition};
use crate::record::extras::CheckResults;
use crate::record::failed_call::{Evidence, FailedCall};
use crate::record::sampler::{Try, Unmeasured};
use crate::record::transcript;
use crate::vu::caller::{CallOptions, Caller, Evaluation, Role, TryResult};
use crate::vu::in_flight::InFlight;
use crate::vu::login_page::{LOGIN_PAGE, Visit};
use crate::vu::retry::{FailedTry, NextTry};
use crate::vu::watchdog::current_limit;
use crate::vu::{Net, UNSENT_PAUSE, Vu};

/// The response of a running try. If this is dropped while it still has metric values, the VU was
/// interrupted: a try that ends takes them out.
struct PendingAnswer<'a, C: Caller> {
    answer: Answer<'a>,
    caller: &'a C,
    call: &'a InFlight,
}

impl<C: Caller> Drop for PendingAnswer<'_, C> {
    fn drop(&mut self) {
        if self.answer.has_values() {
            self.caller.on_interrupted(self.call, &mut self.answer);
        }
    }
}

/// A try that its caller has evaluated.
struct EndedTry<T> {
    evaluation: Evaluation<T>,
    /// Its checks, if they have not been counted yet.
    checks: CheckResults,
    /// The cause, if the generator itself could not send it.
    unsent: Option<LoadCause>,
    end: Instant,
}

/// The result of a call's last try.
struct EndedCall<T> {
    outcome: Outcome,
    /// Set if the request counts as failed now. It is boxed to keep successful calls cheap.
    diagnosis: Option<Box<Diagnosis>>,
    end: Instant,
    output: T,
}

/// Makes a call within the execution lease and its timeouts, retries it if needed, and counts it.
#[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
pub fn exchange<C: Caller>(
    vu: &mut C::Vu,
    ready: &PreparedCall,
    caller: &C,
) -> impl Future<Output = C::Output> {
    async move {
        let now = clock::now();
        let mut start = if vu.as_mut().run.lease.is_valid_at(now) {
            now
        } else {
            now + Box::pin(vu.as_mut().wait_for_lease(now)).await
        };
        let mut call = vu.as_mut().begin_call(caller.options(), start);

        let mut tries = 0;
        let mut is_renewed = false;
        loop {
            let Vu { net: Net { sessions, kept, notes, .. }, watchdog, .. } = vu.as_mut();
            // The example of a request without a response must not show an earlier one.
            kept.clear();
            let keep = keep_for_transcript(caller.options().keep, notes.is_some());

            let try_result = {
                let answer = Answer::new(&call.trace, keep, kept, notes.as_deref_mut());
                let mut pending = PendingAnswer { answer, caller, call: &call };
                let timeout = caller.options().timeout;
                let first_byte_limit = first_byte_limit_of(caller.options(), &call);

                // The future is pinned where it is created, because a move would copy all of it.
                let result = watchdog
                    .run_with_timeout(
                        start,
                        timeout,
                        first_byte_limit,
                        &call.trace,
                        pin!(ready.call(&call.run.protocols, sessions, &mut pending.answer)),
                    )
                    .await;
                end_try(result, &mut pending.answer, caller, &call, start)
            };
            call.exclude_own_time(try_result.end);

            // If the server demands new credentials, the caller asks for one more try with them.
            let (retry_at, is_refused) =
                match caller.credentials_refusal(vu, &call.trace, is_renewed) {
                    Some(why) => (
                        note_refused_credentials(
                            vu.as_mut(),
                            ready,
                            caller,
                            &call,
                            try_result,
                            why,
                        ),
                        true,
                    ),
                    None => match conclude_try(vu, ready, caller, &mut call, try_result, tries) {
                        ControlFlow::Break(EndedCall { outcome, diagnosis, end, output }) => {
                            let role = caller.options().role;
                            if vu.as_mut().keeps_call_open(role, outcome) {
                                vu.as_mut().hold_call(role, call);
                            } else {
                                call.finish(outcome, diagnosis.as_deref(), end);
                            }
                            return output;
                        }
                        ControlFlow::Continue(retry_at) => (retry_at, false),
                    },
                };

            // A try with refused credentials does not use up one of the test's retries.
            tries += u32::from(!is_refused);
            is_renewed |= is_refused;
            // Retries are rare: they must not make every VU's task larger.
            cold_future(|| wait_for_retry(vu, caller, &mut call, retry_at, is_refused)).await;
            start = call.start;
        }
    }
}

/// Records a try whose credentials were refused as a repeated one, and returns its end.
#[cold]
#[inline(never)]
fn note_refused_credentials(
    vu: &mut Vu,
    ready: &PreparedCall,
    caller: &impl Caller,
    call: &InFlight,
    try_result: TryResult,
    why: &str,
) -> Instant {
    let outcome = try_result.result.map_or_else(|failure| failure.outcome, |(outcome, _)| outcome);
    call.count_retried(outcome, call.trace.status.get());
    vu.transcribe(call, 0, outcome, why, try_result.end);
    if let Some(sampler) = &call.run.sampler {
        caller.sample(sampler, call, ready, (outcome, try_result.end), Try::Repeated);
    }
    try_result.end
}

/// Waits for the next try, which has its own timeout.
/// `is_refused` is set if the server has refused the credentials of the last try.
async fn wait_for_retry<C: Caller>(
    vu: &mut C::Vu,
    caller: &C,
    call: &mut InFlight,
    at: Instant,
    is_refused: bool,
) {
    if is_refused {
        caller.renew_credentials(vu).await;
    }

    let vu = vu.as_mut();
    call.trace.restart();
    call.trace.is_retry.set(true);
    call.trace.sending_at.set(None);
    // A large response would occupy the worker's memory budget throughout the wait.
    vu.net.kept.free_large();
    call.start = at;
    clock::sleep_until(at).await;

    call.start = clock::now();
    if !vu.run.lease.is_valid_at(call.start) {
        // The request no longer waits for the target, so thresholds must ignore its age.
        call.note_answered();
        let waited = vu.wait_for_lease(call.start).await;
        call.exclude_time(waited);
    }

    // Counted last, because a stop during the wait prevents the retry.
    call.count_retry();
}

/// Evaluates a try. Returns `Continue` with the start time of the next one, if the call is retried.
fn conclude_try<C: Caller>(
    vu: &mut C::Vu,
    ready: &PreparedCall,
    caller: &C,
    call: &mut InFlight,
    try_result: TryResult,
    tries: u32,
) -> ControlFlow<EndedCall<C::Output>, Instant> {
    let end = try_result.end;
    let unsent = try_result.unsent();

    // A request counts once, so only the checks of its last try count.
    let may_be_retried = caller.retry().is_some() || vu.as_mut().group.is_some();
    if may_be_retried {
        call.run.extras.held_checks.replace(Some(CheckResults::new()));
    }
    let evaluation = call.run.in_window_of(call.from, || caller.evaluate_try(vu, call, try_result));
    let checks = if may_be_retried { call.run.extras.held_checks.take() } else { None };
    let vu = vu.as_mut();

    let may_be_login_page = call.trace.redirected.get() || caller.redirected_from().is_some();
    if (may_be_login_page || call.is_signed_out())
        && evaluation.outcome == Outcome::Ok
        && let Some(message) = login_page_failure(vu, ready, caller, call)
    {
        // The caller has seen a success, so there is no retry.
        let outcome = Outcome::CheckFailed;
        let diagnosis = Some(diagnose_login_page(vu, ready, call, tries, &message, end));
        call.count_checks(&checks.unwrap_or_default());
        note_last_try(vu, ready, caller, call, outcome, evaluation.limit, end);
        return ControlFlow::Break(EndedCall {
            outcome,
            diagnosis,
            end,
            output: evaluation.output,
        });
    }

    if vu.net.notes.is_some() && call.is_request() {
        vu.transcribe(call, tries, evaluation.outcome, &evaluation.message, end);
    }

    if evaluation.outcome != Outcome::Ok || unsent.is_some() {
        let ended = EndedTry { evaluation, checks: checks.unwrap_or_default(), unsent, end };
        return conclude_failed_try(vu, ready, caller, call, ended, tries);
    }

    if let Some(checks) = checks {
        call.count_checks(&checks);
    }
    let Evaluation { outcome, limit, output, .. } = evaluation;
    if caller.retries_group() {
        vu.note_success_in_group(call);
    }
    note_last_try(vu, ready, caller, call, outcome, limit, end);
    ControlFlow::Break(EndedCall { outcome, diagnosis: None, end, output })
}

/// Returns a message if a successful try is the end of a redirect to a login page.
#[cold]
#[inline(never)]
fn login_page_failure(
    vu: &Vu,
    ready: &PreparedCall,
    caller: &impl Caller,
    call: &InFlight,
) -> Option<String> {
    let is_redirect = call.trace.status.get().is_some_and(|status| status / 100 == 3);
    if !call.is_request() || (is_redirect && caller.follows_redirects()) {
        return None;
    }

    let first = caller.redirected_from();
    let (method, url) = first.unwrap_or(ready).method_and_url()?;
    let was_redirected = first.is_some() || call.trace.redirected.get();
    call.login_page_failure(Visit {
        method,
        url,
        after_redirects: was_redirected.then_some(&vu.net.kept),
    })
}

#[cold]
#[inline(never)]
fn diagnose_login_page(
    vu: &mut Vu,
    ready: &PreparedCall,
    call: &InFlight,
    tries: u32,
    message: &str,
    end: Instant,
) -> Box<Diagnosis> {
    if vu.net.notes.is_some() {
        vu.transcribe(call, tries, Outcome::CheckFailed, message, end);
    }

    let failure =
        call.failure(Outcome::CheckFailed, message, Evidence::Exchange(ready, &vu.net.kept), end);
    Box::new(
        call.run
            .diagnose(&FailedCall { named_cause: Some(LOGIN_PAGE), ..failure }, Disposition::Final),
    )
}

/// Diagnoses a failed try, and decides whether the call or its group is retried.
#[cold]
#[inline(never)]
fn conclude_failed_try<C: Caller>(
    vu: &mut Vu,
    ready: &PreparedCall,
    caller: &C,
    call: &mut InFlight,
    EndedTry { evaluation, checks, unsent, end }: EndedTry<C::Output>,
    tries: u32,
) -> ControlFlow<EndedCall<C::Output>, Instant> {
    let Evaluation { mut outcome, mut message, cause, has_failed_check, limit, output } =
        evaluation;

    // A try that the generator could not send says nothing about the target. The request counts
    // with its previous try, or not at all.
    if unsent.is_some() {
        vu.iteration.unsent = vu.iteration.unsent.or(unsent);
        let evidence = Evidence::Exchange(ready, &vu.net.kept);
        call.run.diagnose(&call.failure(outcome, &message, evidence, end), Disposition::Unsent);
        if !call.finish_as_last_try(end) {
            vu.run.in_window_of(call.from, || call.withdraw());
        }
        return ControlFlow::Break(EndedCall { outcome, diagnosis: None, end, output });
    }

    // A connect or TLS timeout is recorded as a lower bound of that phase's duration.
    call.note_unconnected(outcome, end);
    let sample = |outcome, which| {
        if let Some(sampler) = &call.run.sampler {
            caller.sample(sampler, call, ready, (outcome, end), which);
        }
    };

    let mut diagnosis = None;
    // Other calls, such as messages on an open stream, get neither retries nor examples here.
    if call.is_request() {
        // The response may repeat the VU's OAuth token, which must not appear in a report.
        if let Some(header) = &vu.net.sessions.authorization() {
            call.run.mask_authorization(header);
        }
        let failed =
            FailedTry { outcome, has_failed_check, trace: &call.trace, response: &vu.net.kept };
        outcome = outcome_with_uncertain_effect(&call.trace, outcome, &mut message);
        if let Some(idle) = call.trace.idle_time_before(call.start, end) {
            message = with_idle_time(&message, idle);
        }
        let evidence = Evidence::Exchange(ready, &vu.net.kept);
        let diagnose = |call: &InFlight, message: &str, disposition: Disposition| {
            let failure = call.failure(outcome, message, evidence, end);
            call.run.diagnose(&FailedCall { named_cause: cause.as_deref(), ..failure }, disposition)
        };

        // The call's own retries come first.
        if let Some(retry) = caller.retry()
            && let Some(delay) = delay_or_remark(failed.next_try_alone(retry, tries), &mut message)
        {
            // The sample shows the outcome of this try alone. `fail_try` saves the outcome of the
            // whole call, which counts if no later try completes.
            sample(failed.outcome, Try::Repeated);
            let retried = diagnose(call, &message, Disposition::Retried);
            call.fail_try(retried, checks, end);
            return ControlFlow::Continue(end + delay);
        }

        // The runtime repeats a group, so the call ends here. `hold_call` keeps its request open.
        if let Some(group) = &mut vu.group
            && caller.retries_group()
            && delay_or_remark(group.next_try_after(failed), &mut message).is_some()
        {
            sample(failed.outcome, Try::Repeated);
            let retried = diagnose(call, &message, Disposition::Retried);
            call.fail_try(retried, checks, end);
            return ControlFlow::Break(EndedCall { outcome, diagnosis: None, end, output });
        }

        if caller.is_replaced() {
            sample(outcome, Try::Repeated);
            call.count_checks(&checks);
            call.count_as_replaced(outcome);
            return ControlFlow::Break(EndedCall { outcome, diagnosis: None, end, output });
        }

        diagnosis = Some(Box::new(diagnose(call, &message, Disposition::Final)));
    } else if caller.retries_group() {
        vu.note_success_in_group(call);
    }

    call.count_checks(&checks);
    note_last_try(vu, ready, caller, call, outcome, limit, end);
    ControlFlow::Break(EndedCall { outcome, diagnosis, end, output })
}

/// Samples and ranks the try with which a call ends.
#[inline(always)]
fn note_last_try(
    vu: &mut Vu,
    ready: &PreparedCall,
    caller: &impl Caller,
    call: &InFlight,
    outcome: Outcome,
    limit: Option<OwnLimit>,
    end: Instant,
) {
    if let Some(sampler) = &call.run.sampler {
        caller.sample(sampler, call, ready, (outcome, end), Try::Last);
    }
    // Only plain requests are ranked among the slowest, not streams or their messages.
    if matches!(caller.options().role, Role::Request(_)) {
        call.keep_if_slow(ready, outcome, end);
    }
    // The iteration remembers the first limit of Hyperscale that it hit, such as the body size.
    vu.iteration.limit = vu.iteration.limit.or(limit);
}

impl Vu {
    /// Counts checks as failed because their response never arrived.
    pub fn fail_checks(&mut self, checks: &[Check]) {
        for check in checks {
            self.run.count_check(self.net.notes.as_deref_mut(), check.check, false);
        }
    }

    /// Waits until the lease is renewed, and returns the time that this took. That time is excluded
    /// from all of the VU's measurements, because the target did not cause it.
    async fn wait_for_lease(&mut self, since: Instant) -> Duration {
        let _declared = self.declare_wait();
        let waited = self.run.lease.until_valid().await.saturating_duration_since(since);
        self.iteration.intended = self.iteration.intended.map(|intended| intended + waited);
        self.without_lease += waited;
        for call in self.streams.iter_mut().flat_map(|streams| streams.values_mut()) {
            call.exclude_time(waited);
        }
        waited
    }

    /// Returns the call for a role: a new request, one that is already open, or an uncounted call.
    fn begin_call(
        &mut self,
        CallOptions { step, role, .. }: CallOptions,
        start: Instant,
    ) -> InFlight {
        let uncounted = |run| InFlight::uncounted(run, step, start, start);
        // A part is a name within the step that has its own metrics. A stream is one request from
        // `Opens` to `Closes`, so the messages in between are not counted.
        let part = match role {
            Role::Request(part) => part,
            Role::Opens(_, part) => Some(part),
            Role::Closes(stream) => {
                let open = self.streams.as_mut().and_then(|streams| streams.remove(&stream));
                return open.unwrap_or_else(|| uncounted(&self.run));
            }
            Role::Message => return uncounted(&self.run),
        };

        // If this step has failed in an earlier try of its group, the same request continues.
        if let Some(mut call) = self.group.as_mut().and_then(|group| group.resume(step)) {
            call.trace.restart();
            // Protocols take `is_retry` to mean that their last call is repeated, whereas a group
            // starts over from its first step.
            call.trace.is_retry.set(false);
            call.trace.sending_at.set(None);
            call.start = start;
            call.count_retry();
            return call;
        }

        let from = self.next_request(start);
        let mut call = InFlight::start(&self.run, step, part, from, start);
        call.waiter = Some(self.declare_wait());
        call
    }

    /// Notes the start of a request, and returns the time at which it was due.
    #[inline]
    fn next_request(&mut self, start: Instant) -> Instant {
        let from = self.iteration.intended.take().unwrap_or_else(|| self.due_time(start));
        // A late response would delay this request, or lengthen a duration that the test records.
        let is_timed = self.timers.as_ref().is_some_and(|timers| !timers.is_empty());
        if std::mem::replace(&mut self.iteration.follows_request, true) || is_timed {
            self.run.note_urgent_response();
        }
        self.iteration.has_requested = true;
        self.iteration.first_due.get_or_insert(from);
        from
    }

    /// Whether the request of a call that has ended stays open, for a stream or a group's retry.
    #[inline]
    fn keeps_call_open(&self, role: Role, outcome: Outcome) -> bool {
        match role {
            Role::Opens(..) => outcome == Outcome::Ok,
            Role::Request(_) => self.group.as_ref().is_some_and(|group| group.is_due()),
            Role::Closes(_) | Role::Message => false,
        }
    }

    /// Stores a call for which [`Self::keeps_call_open`] is true.
    #[cold]
    fn hold_call(&mut self, role: Role, mut call: InFlight) {
        call.note_answered();
        if let Role::Opens(stream, _) = role {
            call.is_held = true;
            self.streams.get_or_insert_default().insert(stream, call);
        } else if let Some(group) = &mut self.group {
            group.hold(call);
        }
    }

    /// Counts a request that could not be built, keeps an example, and fails its checks.
    pub async fn count_unsent(&mut self, step: StepIndex, checks: &[Check], error: String) {
        let run = Rc::clone(&self.run);
        let start = clock::now();
        let from = self.next_request(start);
        let call = InFlight::uncounted(&run, step, from, start);
        let outcome = Outcome::CheckFailed;
        let error = format!("request not sent: {error}");

        run.count_untimed(step, None, outcome, &error, from);
        run.in_window_of(from, || self.fail_checks(checks));
        self.transcribe(&call, 0, outcome, &error, start);
        if let Some(sampler) = &run.sampler {
            sampler.unmeasured(step, Unmeasured::Unsent);
        }
        drop(call);

        // Without a pause, a VU that sends nothing would occupy the whole core.
        clock::sleep_until(start + UNSENT_PAUSE).await;
    }
}

/// A transcript shows responses that the test does not read, too.
const fn keep_for_transcript(keep: Keep, is_transcribed: bool) -> Keep {
    match keep {
        Keep::All(limit) if limit >= KEPT_BYTES_MAX => keep,
        _ if is_transcribed => transcript::KEEP,
        _ => keep,
    }
}

/// Returns the first-byte timeout if it applies.
#[inline]
fn first_byte_limit_of(options: CallOptions, call: &InFlight) -> Option<Duration> {
    call.run.plan().net.first_byte_timeout.filter(|_| options.limits_first_byte)
}

/// Builds the result of a try that began at `start`, and has just returned. `result` is `None` after
/// a timeout.
#[inline(always)]
fn end_try(
    result: Option<Result<Outcome, Failure>>,
    answer: &mut Answer<'_>,
    caller: &impl Caller,
    call: &InFlight,
    start: Instant,
) -> TryResult {
    let has_measurements = answer.has_values() || answer.late.is_some();
    let outcome = match result {
        Some(Ok(outcome)) if !has_measurements => outcome,
        result => return end_failed_or_measured_try(result, answer, caller.options(), call, start),
    };

    let end = call.end_of_response(start);
    let result = Ok((outcome, std::mem::take(&mut answer.reason)));
    TryResult { result, has_timed_out: false, end, values: Vec::new(), silence: None }
}

/// Ends a try that has no response, or whose protocol reports measurements of its own.
fn end_failed_or_measured_try(
    result: Option<Result<Outcome, Failure>>,
    answer: &mut Answer<'_>,
    options: CallOptions,
    call: &InFlight,
    start: Instant,
) -> TryResult {
    let end = match result {
        Some(Ok(_)) => call.end_of_response(start),
        Some(Err(_)) | None => clock::now(),
    };
    // `late` is the time from the arrival of the response until the generator noticed it.
    if let Some(late) = answer.late {
        call.run.recorder.borrow_mut().lag(late);
    }

    // If an event stream fails or times out, the time that it has waited for the next event is a
    // lower bound for that event's metric. Read it before `take_values`, which ends the stream.
    let silence = answer.last_silence(end).filter(|_| !matches!(result, Some(Ok(_))));
    let is_late = result.is_none();
    let values = answer.take_values();
    // `reason` is the server's reason for a rejection, or a detail for the message of a timeout.
    let result = result.unwrap_or_else(|| {
        let limit = current_limit(options.timeout, first_byte_limit_of(options, call), &call.trace);
        let separator = if answer.reason.is_empty() { "" } else { "; " };
        let message = format!("no response within {limit:?}{separator}{}", answer.reason);
        let message = call.throttled_timeout_message(limit).unwrap_or(message);
        Err(Failure::new(Outcome::Timeout, message))
    });
    let result = result.map(|outcome| (outcome, std::mem::take(&mut answer.reason)));
    TryResult { result, has_timed_out: is_late, end, values, silence }
}

/// Returns the outcome of a failed try, given that the server may have executed one of the tries.
///
/// For example, a write times out, and its retry is refused. Reporting the refusal would suggest
/// that nothing was written, so the call keeps the outcome of the timeout.
fn outcome_with_uncertain_effect(trace: &Trace, outcome: Outcome, message: &mut String) -> Outcome {
    match trace.effect.get() {
        Some(Effect::Unknown) => {
            if !trace.is_tentative.get() {
                trace.rare().uncertain_outcome.set(Some(outcome));
            }
            if outcome == Outcome::Rejected {
                add_remark(message, "it may have taken effect, in whole or in part");
            }
            outcome
        }
        Some(Effect::Refused) if let Some(earlier) = trace.rare().uncertain_outcome.get() => {
            add_remark(message, "an earlier try may have taken effect");
            earlier
        }
        Some(Effect::Done | Effect::Refused) | None => outcome,
    }
}

/// Returns the delay before the next try. If a retry is ruled out, adds the reason to `message`.
#[inline]
fn delay_or_remark(next: NextTry, message: &mut String) -> Option<Duration> {
    match next {
        NextTry::After(delay) => Some(delay),
        NextTry::RuledOut(obstacle) => {
            add_remark(message, &obstacle.to_string());
            None
        }
        NextTry::NotRequested => None,
    }
}

fn add_remark(message: &mut String, remark: &str) {
    message.extend([if message.is_empty() { "" } else { "; " }, remark]);
}
