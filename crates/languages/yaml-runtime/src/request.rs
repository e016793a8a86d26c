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
use hyperscale_protocol::{Answer, Trace};
use hyperscale_protocol_http::{Like, Planned, Ready};
use hyperscale_runtime_support::sample_step;
use tokio::task::yield_now;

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
    /// Sends a request and counts its outcome. `of_page` is a request that was built from the last
    /// page, or that has passed the cache.
    #[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
    pub(crate) fn request(
        &mut self,
        request: &Request,
        of_page: Option<&Ready>,
    ) -> impl Future<Output = StepOutcome> {
        async move {
            let rendered;
            let prepared = match (&request.call, of_page) {
                (_, Some(prepared)) | (Planned::Constant(prepared), None) => prepared,
                (Planned::Variable(call), None) => {
                    let run = Rc::clone(&self.run);
                    match self.evaluate(|scope| call.render(run.context(), scope)) {
                        Ok(prepared) => {
                            rendered = prepared;
                            &rendered
                        }
                        Err(error) => return Box::pin(self.unsent(request, error.0)).await,
                    }
                }
                (Planned::FromPage(call), None) => {
                    return Box::pin(self.of_page(request, call)).await;
                }
            };
            if let (Some(caching), None) = (request.cache, of_page) {
                return Box::pin(self.through_cache(request, prepared, caching)).await;
            }
            if let Some(oauth) = &request.oauth
                && !Box::pin(self.authorize(request, oauth, false)).await
            {
                return StepOutcome::MissingValue;
            }
            let RequestEnd { outcome, is_unwritten } = exchange(self, prepared, request).await;
            if request.keeps_page {
                self.keep_page(outcome);
            }
            self.net.kept.free_large();
            if is_unwritten {
                // Without a pause, instant failures would swamp the metrics.
                clock::sleep_until(clock::now() + UNSENT_PAUSE).await;
            } else if outcome != StepOutcome::Ok {
                self.net.kept.free_page();
                // Requests that fail without waiting must not starve the core's other tasks.
                yield_now().await;
            }
            outcome
        }
    }

    /// Counts a request that cannot be built. JMeter goes on after it, as after any failure.
    async fn unsent(&mut self, request: &Request, error: String) -> StepOutcome {
        self.count_unsent(request.step.step, &request.step.checks, error).await;
        match request.like == Like::Jmeter && self.capture_defaults(request, false) {
            true => StepOutcome::Failed,
            false => StepOutcome::MissingValue,
        }
    }
}

impl Request {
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

    /// Records the metrics of its protocol, and then the last silence of a stream.
    fn record(&self, run: &Run, values: Vec<(usize, f64)>, silence: Option<(usize, Duration)>) {
        for (metric, value) in values {
            self.series.get(metric).iter().for_each(|series| series.record(run, value));
        }
        if let Some((metric, silence)) = silence {
            self.series.get(metric).iter().for_each(|series| series.record_silence(run, silence));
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
        ready: &Ready,
        ended: (Outcome, Instant),
        which: Try,
    ) {
        sample_step(sampler, call, ready, ended, which);
    }

    fn options(&self) -> CallOptions {
        let (step, timeout, keep) = (self.step.step, self.step.timeout, self.keep);
        CallOptions { step, role: Role::Request(None), timeout, limits_first_byte: true, keep }
    }

    fn retry(&self) -> Option<&Retry> {
        self.step.retry.as_ref()
    }

    fn retries_group(&self) -> bool {
        true
    }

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
            vu.authorize(self, oauth, true).await;
        }
    }

    fn on_interrupted(&self, call: &InFlight, answer: &mut Answer<'_>) {
        answer.cut(clock::now());
        let (silence, values) = (answer.last_silence(clock::now()), answer.take_values());
        call.run.in_window_of(call.from, || self.record(&call.run, values, silence));
    }

    /// Combines the outcome of the exchange with the checks and captures.
    fn evaluate_try(
        &self,
        vu: &mut StepVu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<RequestEnd> {
        let (has_response, is_unsent) = (try_result.result.is_ok(), try_result.unsent().is_some());
        if !is_unsent {
            if let Err(failure) = &try_result.result
                && matches!(failure.outcome, Outcome::Timeout | Outcome::Reset)
            {
                streams::count_unfinished(
                    &vu.run,
                    &self.series,
                    &try_result.values,
                    try_result.silence,
                );
            }
            self.record(&vu.run, try_result.values, try_result.silence);
        }
        if let Some(watch) = call.trace.take_watch() {
            streams::watch(&watch, &vu.run, call.step);
        }
        for (number, metric, value) in call.trace.take_provisional() {
            let values = vu.net.provisional.get_or_insert_default();
            values.extend(self.series.get(metric).map(|series| (number, (series.index, value))));
        }
        let (outcome, message) =
            try_result.result.unwrap_or_else(|failure| (failure.outcome, failure.message));
        let mut evaluation = Evaluation::new(
            outcome,
            message,
            RequestEnd { outcome: StepOutcome::Ok, is_unwritten: false },
        );
        if (!self.step.checks.is_empty() || !self.captures.is_empty()) && !is_unsent {
            let findings = match has_response {
                true => vu.check_response(self, call, try_result.end),
                false => vu.without_response(self, call, outcome),
            };
            if has_response && self.checks_status && !findings.has_failed_check {
                evaluation.outcome = Outcome::Ok;
            }
            // Neither a check nor a capture hides how the exchange itself ended.
            if findings.has_failed() && evaluation.outcome == Outcome::Ok {
                evaluation.outcome = Outcome::CheckFailed;
            }
            if findings.lacks_value {
                evaluation.output.outcome = StepOutcome::MissingValue;
            }
            (evaluation.has_failed_check, evaluation.limit) =
                (findings.has_failed_check, findings.limit);
            if evaluation.message.is_empty() {
                evaluation.message = findings.why;
                if evaluation.outcome == Outcome::CheckFailed {
                    evaluation.cause = findings.cause;
                }
            } else if !has_response
                && outcome == Outcome::CheckFailed
                && !self.step.checks.is_empty()
            {
                // The protocol has found an error within a response, so even a check of its good
                // status has failed.
                evaluation.message.push_str("; the step's checks count as failed");
            }
        }
        if evaluation.outcome != Outcome::Ok && evaluation.output.outcome == StepOutcome::Ok {
            evaluation.output.outcome = StepOutcome::Failed;
        }
        evaluation.output.is_unwritten = is_unsent
            || (matches!(outcome, Outcome::Reset | Outcome::Rejected)
                && call.trace.bytes_out.get() == 0);
        if evaluation.outcome != Outcome::Ok {
            self.back_off_if_disconnected(vu, outcome);
        }
        evaluation
    }
}
