//! Turns a failed request and its response into an example for the report, with credentials masked.

use std::time::Duration;

use hyperscale_metrics::Exchange;
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_protocol::{
    KeptResponse, page_text, readable_body, with_response_version, without_credentials,
};
use hyperscale_protocol_http::Ready;

use super::InFlight;

/// How much of a body is searched for credentials that the rest of an example may repeat.
const SEARCHED_BYTES_MAX: usize = 32 << 10;

impl InFlight {
    /// Keeps an example of a failure, unless there are enough examples.
    pub(crate) fn keep_example(
        &self,
        prepared: &Ready,
        (outcome, message): (Outcome, &str),
        kept: &KeptResponse,
    ) {
        let Self { run, step, start, .. } = self;
        run.extras
            .credentials
            .last_failed_request
            .replace(prepared.unmasked_text(Exchange::TEXT_BYTES_MAX));

        let screenshot = self.trace.take_screenshot();
        let screenshot =
            screenshot.filter(|_| run.extras.examples.borrow().wants_screenshot(*step, outcome));
        if screenshot.is_none() && !run.extras.examples.borrow().wants(*step, outcome) {
            return;
        }

        let (response_body, is_whole) = readable_body(kept);
        let mut redactor = run.redactor();
        redactor.learn_from(&prepared.unmasked_text(SEARCHED_BYTES_MAX));
        redactor.learn_from(&kept.head);
        redactor.learn_from(&response_body[..response_body.len().min(SEARCHED_BYTES_MAX)]);

        let text = |bytes: &[u8]| redactor.mask_cut(bytes, Exchange::TEXT_BYTES_MAX);
        // One extra byte reveals that the text is truncated.
        let (head, body) = prepared.head_and_body(Exchange::TEXT_BYTES_MAX + 1);
        let mut request = without_credentials(&with_response_version(head, &kept.head));
        request.extend(body);
        let mut response = text(&without_credentials(&kept.head));
        let page = page_text(kept, redactor.known(), Exchange::TEXT_BYTES_MAX);
        let shown = page.map(|page| text(page.as_bytes())).unwrap_or_else(|| {
            // Dropping the last byte of a truncated body lets masking know that a secret may be cut
            // there.
            let shown = if is_whole { usize::MAX } else { response_body.len().saturating_sub(1) };
            redactor.mask_cut(&response_body, shown.min(Exchange::TEXT_BYTES_MAX))
        });
        response.push_str(&shown);
        let example = Exchange {
            step: *step,
            outcome,
            at: Duration::ZERO,
            latency: clock::now().saturating_duration_since(*start),
            request: text(&request),
            answer: response,
            error: text(message.as_bytes()),
            screenshot: screenshot.unwrap_or_default(),
        };
        run.keep_example(example, *start);
    }
}
