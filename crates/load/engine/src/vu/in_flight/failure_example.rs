//! Turns a failed request and its response into an example for the report, with credentials masked.

use std::time::Duration;

use hyperscale_metrics::Exchange;
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::credentials::Redactor;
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
        outcome: Outcome,
        message: &str,
        kept: &KeptResponse,
    ) {
        let Self { run, step, start, .. } = self;
        // The test may log the response, which can repeat the credentials of this request. So the
        // redactor needs the request even if no example is kept.
        run.extras
            .credentials
            .last_failed_request
            .replace(prepared.unmasked_text(Exchange::TEXT_BYTES_MAX));

        // The first screenshot of a step and outcome is kept even beyond the limit of examples:
        // taking it delays its failure, so later failures may have reached the limit.
        let screenshot = self.trace.take_screenshot();
        let screenshot =
            screenshot.filter(|_| run.extras.examples.borrow().wants_screenshot(*step, outcome));
        if screenshot.is_none() && !run.extras.examples.borrow().wants(*step, outcome) {
            return;
        }

        // A credential in one part may be repeated in another, so all are read before any is masked.
        let (response_body, is_whole) = readable_body(kept);
        let mut redactor = run.redactor();
        redactor.learn_from(&prepared.unmasked_text(SEARCHED_BYTES_MAX));
        redactor.learn_from(&kept.head);
        redactor.learn_from(&response_body[..response_body.len().min(SEARCHED_BYTES_MAX)]);

        let request = request_bytes(prepared, kept);
        let mut response = mask(&without_credentials(&kept.head), &redactor);
        // An HTML response is shown as its visible text.
        let body = match page_text(kept, redactor.known(), Exchange::TEXT_BYTES_MAX) {
            Some(page) => mask(page.as_bytes(), &redactor),
            None if is_whole => mask(&response_body, &redactor),
            None => mask_truncated(&response_body, &redactor),
        };
        response.push_str(&body);

        let example = Exchange {
            step: *step,
            outcome,
            // `run.keep_example` fills in the time.
            at: Duration::ZERO,
            latency: clock::now().saturating_duration_since(*start),
            request: mask(&request, &redactor),
            answer: response,
            error: mask(message.as_bytes(), &redactor),
            screenshot: screenshot.unwrap_or_default(),
        };
        run.keep_example(example, *start);
    }
}

fn request_bytes(prepared: &Ready, response: &KeptResponse) -> Vec<u8> {
    // One extra byte reveals that the text is truncated.
    let (head, body) = prepared.head_and_body(Exchange::TEXT_BYTES_MAX + 1);
    let mut request = without_credentials(&with_response_version(head, &response.head));
    request.extend(body);
    request
}

/// Masks the credentials in a text, and truncates it to the size of an example.
fn mask(text: &[u8], redactor: &Redactor) -> String {
    redactor.mask_truncated(text, Exchange::TEXT_BYTES_MAX)
}

/// Masks a body whose end is missing. Leaving out its last byte lets the redactor know that the body
/// may end in the middle of a secret.
fn mask_truncated(body: &[u8], redactor: &Redactor) -> String {
    redactor.mask_truncated(body, body.len().saturating_sub(1).min(Exchange::TEXT_BYTES_MAX))
}
