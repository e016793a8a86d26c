//! Sends the request of a step, and evaluates its response.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_engine::{
    CallOptions, Caller, Evaluation, InFlight, Role, Run, Sampler, Try, TryResult, UNSENT_PAUSE,
    exchange,
};
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::Retry;
use hyperscale_protocol::{Answer, Trace, cold_future};
use hyperscale_protocol_http::{ClientRules, PlannedCall, PreparedCall};
use hyperscale_runtime_support::sample_step;
use tokio::task::yield_now;

use crate::checks::Findings;
use crate::oauth::TokenNeed;
use crate::steps::Request;
use crate::streams;
use crate::vu::StepVu;

/// The outcome of a request step, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StepOutcome {
    Ok,
    Failed,
    /// The iteration cannot continue, because a value that it needs is missing.
    MissingValue,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestEnd {
    outcome: StepOutcome,
    /// Set if nothing was written, because the connection had closed or the generator could not
    /// open one.
    is_unwritten: bool,
}

impl StepVu {
    /// Builds the request of a step, sends it, and counts its outcome.
    ///
    /// A step that uses the last page or the cache is passed to `pages.rs`. That calls this function
    /// again for each request that it has to send, and gives the request as `prebuilt`.
    #[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
    pub(crate) fn send_request(
        &mut self,
        request: &Request,
        prebuilt: Option<&PreparedCall>,
    ) -> impl Future<Output = StepOutcome> {
        async move {
            let rendered;
            let prepared = match (&request.call, prebuilt) {
                (_, Some(prepared)) | (PlannedCall::Constant(prepared), None) => prepared,
                (PlannedCall::Variable(call), None) => {
                    let run = Rc::clone(&self.run);
                    match self.evaluate(|scope| call.render(run.context(), scope)) {
                        Ok(prepared) => {
                            rendered = prepared;
                            &rendered
                        }
                        Err(error) => {
                            return cold_future(|| self.on_render_error(request, error.0)).await;
                        }
                    }
                }
                (PlannedCall::FromPage(call), None) => {
                    return cold_future(|| self.send_from_page(request, call)).await;
                }
            };

            if let (Some(browsing), None) = (request.browsing, prebuilt) {
                return cold_future(|| self.send_as_browser(request, prepared, browsing)).await;
            }
            if let Some(oauth) = &request.oauth
                && !cold_future(|| self.authorize(request, oauth, TokenNeed::AnyValid)).await
            {
                return StepOutcome::MissingValue;
            }
            if let PreparedCall::Other(call, _) = prepared
                && self.state.visit.is_some()
                && let Some(token) = call.reopening_token(&self.net.sessions.others)
                && !cold_future(|| self.authorize_stream(request, token)).await
            {
                return StepOutcome::MissingValue;
            }

            // The engine sends, retries, and counts the request. It calls `evaluate_try` below for
            // the checks and captures.
            let RequestEnd { outcome, is_unwritten } = exchange(self, prepared, request).await;
            if let Some(kept_page) = request.kept_page {
                // Later steps take forms, resources, and `referer` from the last HTML page.
                self.keep_page(kept_page, outcome);
            }
            // `kept` is the VU's response buffer. A large body must not keep its part of the
            // worker's memory budget while the VU waits.
            self.net.kept.free_large();

            if is_unwritten {
                // Without a pause, instant failures would swamp the metrics.
                clock::sleep_until(clock::now() + UNSENT_PAUSE).await;
            } else if outcome != StepOutcome::Ok {
                // All VUs may get an error page at once, so even a smaller buffer is freed.
                self.net.kept.free_error_page();
                // Requests that fail without waiting must not starve the core's other tasks.
                yield_now().await;
            }
            outcome
        }
    }

    /// Counts a request that cannot be built. JMeter goes on after it, as after any failure.
    async fn on_render_error(&mut self, request: &Request, error: String) -> StepOutcome {
        self.count_unsent(request.step.step, &request.step.checks, error).await;
        if request.like == ClientRules::Jmeter && self.capture_defaults(request, false) {
            StepOutcome::Failed
        } else {
            StepOutcome::MissingValue
        }
    }
}

impl Request {
    /// Combines the outcome of the exchange with the checks and captures. The engine counts the
    /// request under `evaluation.outcome`, and the interpreter acts on `evaluation.output`.
    #[inline(never)]
    fn evaluate_result(
        &self,
        vu: &mut StepVu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<RequestEnd> {
        let has_response = try_result.result.is_ok();
        // If the load generator itself could not send the request, for example for lack of ports,
        // there is nothing to measure or check.
        let is_unsent = try_result.unsent().is_some();

        if !is_unsent {
            if let Err(failure) = &try_result.result
                && matches!(failure.outcome, Outcome::Timeout | Outcome::Reset)
            {
                // `values` are the protocol's own metrics. Those that the interrupted call could
                // not measure are counted as unrecorded.
                let TryResult { values, silence, .. } = &try_result;
                streams::count_unfinished(&vu.run, &self.series, values, *silence);
            }
            self.record_values(&vu.run, try_result.values, try_result.silence);
        }
        self.track_open_results(vu, call);

        let (outcome, message) =
            try_result.result.unwrap_or_else(|failure| (failure.outcome, failure.message));
        // `Rejected` is an error at the level of the protocol, such as a gRPC status.
        let is_unwritten = is_unsent
            || (matches!(outcome, Outcome::Reset | Outcome::Rejected)
                && call.trace.bytes_out.get() == 0);
        let end = RequestEnd { outcome: StepOutcome::Ok, is_unwritten };
        let mut evaluation = Evaluation::new(outcome, message, end);

        if self.inspects_response() && !is_unsent {
            let findings = if has_response {
                vu.check_response(self, call, try_result.end)
            } else {
                // All checks count as failed. Captures fall back on their defaults, except those
                // from a truncated body (unless the request imitates JMeter).
                vu.check_without_response(self, call, outcome)
            };
            self.apply_findings(&mut evaluation, findings, has_response);
        }

        if evaluation.outcome != Outcome::Ok {
            evaluation.output.outcome = evaluation.output.outcome.max(StepOutcome::Failed);
            self.back_off_if_disconnected(vu, outcome);
        }
        evaluation
    }

    #[inline]
    fn inspects_response(&self) -> bool {
        !self.step.checks.is_empty() || !self.captures.is_empty()
    }

    /// The VU's next iteration would connect again at once, so a failed connection delays it.
    fn back_off_if_disconnected(&self, vu: &StepVu, outcome: Outcome) {
        let is_http = self.step.call.protocol == "http";
        let is_disconnected = match outcome {
            Outcome::Dns | Outcome::Connect | Outcome::Tls | Outcome::Reset => true,
            // A server refuses the handshake of a WebSocket or a stream with a status.
            Outcome::Http4xx | Outcome::Http5xx => !is_http,
            _ => false,
        };
        if is_disconnected {
            // A healthy HTTP request can take far less time than any backoff.
            vu.note_failed_connection(if is_http { Duration::ZERO } else { UNSENT_PAUSE });
        }
    }

    /// Records values of the protocol's own metrics, each given with the index of its metric.
    /// `silence` is the time for which a stream had waited for its next event when it broke off.
    fn record_values(
        &self,
        run: &Run,
        values: Vec<(usize, f64)>,
        silence: Option<(usize, Duration)>,
    ) {
        for (metric, value) in values {
            if let Some(series) = self.series.get(metric) {
                series.record(run, value);
            }
        }
        if let Some((metric, silence)) = silence
            && let Some(series) = self.series.get(metric)
        {
            series.record_silence(run, silence);
        }
    }

    /// Takes over what outlives a call: a stream that stays open, and metric values that a later
    /// step of the iteration can still replace.
    #[inline]
    fn track_open_results(&self, vu: &mut StepVu, call: &InFlight) {
        if let Some(watch) = call.trace.take_watch() {
            streams::watch(&watch, &vu.run, call.step);
        }
        for (id, metric, value) in call.trace.take_provisional() {
            let values = vu.net.provisional.get_or_insert_default();
            values.extend(self.series.get(metric).map(|series| (id, (series.index, value))));
        }
    }

    /// Merges the results of checks and captures into the evaluation of the exchange itself.
    /// `has_response` is false if the protocol has reported a failure instead of a response.
    #[inline]
    fn apply_findings(
        &self,
        evaluation: &mut Evaluation<RequestEnd>,
        findings: Findings,
        has_response: bool,
    ) {
        // A step that checks the status decides for itself which statuses are successful.
        if has_response && self.checks_status && !findings.has_failed_check {
            evaluation.outcome = Outcome::Ok;
        }
        let is_error_in_response = !has_response && evaluation.outcome == Outcome::CheckFailed;
        // `has_failed` covers a failed check and a capture without a value. Neither hides how the
        // exchange itself ended.
        if findings.has_failed() && evaluation.outcome == Outcome::Ok {
            evaluation.outcome = Outcome::CheckFailed;
        }

        // A capture has no value, so later steps cannot run.
        if findings.lacks_value {
            evaluation.output.outcome = StepOutcome::MissingValue;
        }
        // The engine needs this flag for a retry on `check_failed`. `limit` names a limit of our
        // own, such as memory, that was hit, and `cause` labels the failure in the errors table.
        evaluation.has_failed_check = findings.has_failed_check;
        evaluation.limit = findings.limit;

        if evaluation.message.is_empty() {
            evaluation.message = findings.message;
            if evaluation.outcome == Outcome::CheckFailed {
                evaluation.cause = findings.cause;
            }
        } else if is_error_in_response && !self.step.checks.is_empty() {
            // The protocol has rejected a response for an error within it, so even a check of its
            // good status has failed.
            evaluation.message.push_str("; the step's checks count as failed");
        }
    }
}

impl Caller for Request {
    type Vu = StepVu;
    type Output = RequestEnd;

    fn sample(
        &self,
        sampler: &Sampler,
        call: &InFlight,
        ready: &PreparedCall,
        ended: (Outcome, Instant),
        which: Try,
    ) {
        sample_step(sampler, call, ready, ended, which);
    }

    #[inline]
    fn options(&self) -> CallOptions {
        CallOptions {
            step: self.step.step,
            role: Role::Request(None),
            timeout: self.step.timeout,
            limits_first_byte: true,
            keep: self.keep,
        }
    }

    fn retry(&self) -> Option<&Retry> {
        self.step.retry.as_ref()
    }

    fn retries_group(&self) -> bool {
        true
    }

    #[inline]
    fn credentials_refusal(
        &self,
        vu: &mut StepVu,
        trace: &Trace,
        is_renewed: bool,
    ) -> Option<&'static str> {
        let oauth = self.oauth.as_ref()?;
        let message = match trace.status.get()? {
            401 => "status 401, renewing the token",
            // UNAUTHENTICATED in gRPC.
            16 => "status 16, renewing the token",
            _ => return None,
        };
        vu.may_replace_token(oauth, is_renewed).then_some(message)
    }

    async fn renew_credentials(&self, vu: &mut StepVu) {
        if let Some(oauth) = &self.oauth {
            vu.authorize(self, oauth, TokenNeed::Replacement).await;
        }
    }

    fn on_interrupted(&self, call: &InFlight, answer: &mut Answer<'_>) {
        answer.on_interrupt(clock::now());
        let silence = answer.last_silence(clock::now());
        let values = answer.take_values();
        call.run.in_window_of(call.from, || self.record_values(&call.run, values, silence));
    }

    #[inline(always)]
    fn evaluate_try(
        &self,
        vu: &mut StepVu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<RequestEnd> {
        let is_plain_success = try_result.values.is_empty()
            && matches!(&try_result.result, Ok((Outcome::Ok, reason)) if reason.is_empty());
        if !is_plain_success || self.inspects_response() {
            return self.evaluate_result(vu, call, try_result);
        }

        self.track_open_results(vu, call);
        let end = RequestEnd { outcome: StepOutcome::Ok, is_unwritten: false };
        Evaluation::new(Outcome::Ok, String::new(), end)
    }
}
