//! Finds the signature of each failure on a core, and decides which failures become examples.
//!
//! Masking a response costs far more than sending a request. So a core remembers the signatures
//! that it has seen, and renews their examples only from time to time.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{ErrorCause, ErrorExample, ErrorGroup, Exchange};
use hyperscale_model::Outcome;
use hyperscale_plan::StepIndex;
use hyperscale_plan::credentials::Redactor;

use crate::record::failed_call::{FailedCall, message_fingerprint, shown_message};

/// When a core knows this many signatures, it forgets them and starts over.
const SIGNATURES_MAX: usize = 2_048;
/// After this many causes of a step and outcome, a response is shown only if its cause repeats.
const EAGER_CAUSES_MAX: u64 = 64;
/// A one-line example is renewed after this time, plus [`LINE_DELAY_PER_SIGNATURE_MS`] for each
/// known signature, which limits the work per second.
const LINE_INTERVAL_MS: u64 = 50;
const LINE_DELAY_PER_SIGNATURE_MS: u64 = 5;
/// Full examples are large, so they are renewed after a tenth of their signature's age, but within
/// these limits.
const EXCHANGE_INTERVAL_MIN_MS: u64 = 1_000;
const EXCHANGE_INTERVAL_MAX_MS: u64 = 30_000;

/// What becomes of a failed try.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disposition {
    /// It is the result of its request.
    Final,
    /// It counts only if no later try completes, so it gets no full example.
    Retried,
    /// The generator could not send it. It gets a full example, but no row in the errors table.
    Unsent,
}

/// The signature of a failure, with a recent example of that signature.
#[derive(Debug, Clone)]
pub(crate) struct Diagnosis {
    pub(crate) group: ErrorGroup,
    pub(crate) cause: ErrorCause,
    pub(crate) example: Option<ErrorExample>,
    /// The job time of the failure.
    pub(crate) at_ms: u64,
    /// The failure as a row for the log of failed requests, if the job wants one.
    pub(crate) log_row: Option<String>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SignatureKey {
    group: ErrorGroup,
    disposition: Disposition,
    fingerprint: String,
    message_fingerprint: Option<String>,
}

#[derive(Debug)]
struct KnownSignature {
    cause: ErrorCause,
    example: Option<ErrorExample>,
    first_ms: u64,
    next_line_ms: u64,
    next_exchange_ms: u64,
    /// Number of full examples so far.
    exchanges: u32,
}

impl KnownSignature {
    fn new(call: &FailedCall<'_>, message: Option<&str>, redactor: &Redactor, at_ms: u64) -> Self {
        let message = message.map(|message| shown_message(message, redactor).into());
        Self {
            cause: ErrorCause {
                text: call.cause(redactor).into(),
                status: call.causal_status(),
                message,
            },
            example: None,
            first_ms: at_ms,
            next_line_ms: 0,
            next_exchange_ms: 0,
            exchanges: 0,
        }
    }

    fn count_exchange(&mut self, at_ms: u64) {
        let age_ms = at_ms.saturating_sub(self.first_ms);
        let interval_ms = (age_ms / 10).clamp(EXCHANGE_INTERVAL_MIN_MS, EXCHANGE_INTERVAL_MAX_MS);
        self.next_exchange_ms = at_ms + interval_ms;
        self.exchanges = self.exchanges.saturating_add(1);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Examples {
    signatures: BTreeMap<SignatureKey, KnownSignature>,
    cause_counts: BTreeMap<ErrorGroup, u64>,
    exchanges: PendingExchanges,
}

impl Examples {
    /// The first `limit` failures of a signature become full examples. With 0, there are no examples.
    pub(crate) fn new(limit: u32) -> Self {
        let exchanges = PendingExchanges { limit, ..PendingExchanges::default() };
        Self { exchanges, ..Self::default() }
    }

    /// Finds the signature of a call that failed at the job time `at`, and keeps the call as an
    /// example if one is due. `new_redactor` is called only if something must be masked.
    pub(crate) fn diagnose(
        &mut self,
        call: &FailedCall<'_>,
        disposition: Disposition,
        at: Duration,
        new_redactor: impl FnOnce() -> Redactor,
    ) -> Diagnosis {
        let redactor = LazyCell::new(|| call.extend_redactor(new_redactor()));
        let at_ms = u64::try_from(at.as_millis()).unwrap_or_default();
        if self.signatures.len() >= SIGNATURES_MAX {
            self.signatures.clear();
        }
        let line_interval_ms =
            LINE_INTERVAL_MS + LINE_DELAY_PER_SIGNATURE_MS * self.signatures.len() as u64;

        // A test without examples keeps nothing of its responses.
        let message = if self.exchanges.limit > 0 { call.server_message() } else { None };
        let key = SignatureKey {
            group: call.group.clone(),
            disposition,
            fingerprint: call.fingerprint(),
            message_fingerprint: message.as_deref().map(message_fingerprint),
        };
        let mut may_be_unique = false;
        let known = self.signatures.entry(key).or_insert_with(|| {
            let causes = self.cause_counts.entry(call.group.clone()).or_default();
            *causes += 1;
            may_be_unique = *causes > EAGER_CAUSES_MAX;
            KnownSignature::new(call, message.as_deref(), &redactor, at_ms)
        });

        let wants_exchange = disposition != Disposition::Retried
            && !may_be_unique
            && self.exchanges.wants(known, at_ms);
        let screenshot = self.exchanges.take_wanted_screenshot(call, disposition);
        if wants_exchange || screenshot.is_some() {
            let mut exchange = full_example(call, at, &redactor);
            exchange.screenshot = screenshot.unwrap_or_default();
            if disposition == Disposition::Final {
                exchange.cause = known.cause.text.to_string();
                exchange.message = known.cause.message.as_deref().unwrap_or_default().to_owned();
            }
            known.count_exchange(at_ms);
            self.exchanges.keep(exchange);
        }

        if self.exchanges.limit > 0 && (wants_exchange || at_ms >= known.next_line_ms) {
            let texts = if may_be_unique {
                call.masked_message(&redactor)
            } else {
                known.next_line_ms = at_ms + line_interval_ms;
                call.masked_message_and_response(&redactor)
            };
            let text = texts.example_line(&known.cause.text).into();
            known.example = Some(ErrorExample { at_ms, text });
        }

        Diagnosis {
            group: call.group.clone(),
            cause: known.cause.clone(),
            example: known.example.clone(),
            at_ms,
            log_row: None,
        }
    }

    /// Takes the full examples of the window that ends.
    pub(crate) fn take(&mut self) -> Vec<Exchange> {
        self.exchanges.offered = 0;
        std::mem::take(&mut self.exchanges.unreported)
    }
}

/// The full examples of the open window.
#[derive(Debug, Default)]
struct PendingExchanges {
    /// Number of failures at the start of each signature that become examples.
    limit: u32,
    unreported: Vec<Exchange>,
    /// Number of examples in this window, including those that others have displaced.
    offered: usize,
    with_screenshot: Vec<(StepIndex, Outcome)>,
}

impl PendingExchanges {
    const fn wants(&self, signature: &KnownSignature, at_ms: u64) -> bool {
        // In a full window, the first example of a signature can displace the second of another.
        let is_first = signature.exchanges == 0;
        let room = if is_first { 2 * Exchange::PER_DELTA_MAX } else { Exchange::PER_DELTA_MAX };
        let is_due = signature.exchanges < self.limit || at_ms >= signature.next_exchange_ms;
        self.limit > 0 && self.offered < room && is_due
    }

    /// The first screenshot of a step and outcome is kept even beyond the limit of examples: taking
    /// it delays its failure, so later failures may have reached the limit.
    fn take_wanted_screenshot(
        &self,
        call: &FailedCall<'_>,
        disposition: Disposition,
    ) -> Option<String> {
        let screenshot = call.trace.take_screenshot()?;
        let is_first = !self.with_screenshot.contains(&(call.group.step, call.group.outcome));
        (is_first && self.limit > 0 && disposition != Disposition::Retried).then_some(screenshot)
    }

    fn keep(&mut self, example: Exchange) {
        if !example.screenshot.is_empty() {
            self.with_screenshot.push((example.step, example.outcome));
        }
        self.offered += 1;
        self.unreported.push(example);
        Exchange::trim_to_limits(&mut self.unreported);
    }
}

/// The example of a call that ended at the job time `end`, still without a cause or a screenshot.
fn full_example(call: &FailedCall<'_>, end: Duration, redactor: &Redactor) -> Exchange {
    let texts = call.masked_message_and_response(redactor);
    let latency = call.end.saturating_duration_since(call.start);

    Exchange {
        step: call.group.step,
        part: call.group.part.as_deref().map(str::to_owned),
        outcome: call.group.outcome,
        cause: String::new(),
        message: String::new(),
        at: end.saturating_sub(latency),
        latency,
        request: call.masked_request(redactor),
        answer: [texts.response_head, texts.response_body].concat(),
        error: texts.message,
        screenshot: String::new(),
    }
}
