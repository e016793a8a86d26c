//! Derives the cause and the examples of a failed call, with credentials masked.

use std::time::Instant;

use hyperscale_metrics::{ErrorGroup, Exchange};
use hyperscale_model::Outcome;
use hyperscale_plan::credentials::Redactor;
use hyperscale_protocol::error_text::{causal_status, cause_of, one_line, without_values};
use hyperscale_protocol::{
    KeptResponse, Trace, page_text, readable_body, with_response_version, without_credentials,
};
use hyperscale_protocol_http::PreparedCall;

use super::server_message::{BODY_BYTES_MAX, server_message};

/// How much of a body is searched for credentials that the rest of an example may repeat.
const SEARCHED_BYTES_MAX: usize = 32 << 10;
/// How much of a message determines its cause.
const MESSAGE_BYTES_MAX: usize = 1_024;
const CAUSE_BYTES_MAX: usize = 160;
/// A shortened cause keeps its end, which often has the error code or the innermost exception.
const CAUSE_TAIL_BYTES: usize = 60;
const EXAMPLE_BYTES_MAX: usize = 300;

/// All that is known about a failed try. None of it is masked yet.
pub(crate) struct FailedCall<'a> {
    pub(crate) group: ErrorGroup,
    pub(crate) message: &'a str,
    /// The cause, if the runtime has named it.
    pub(crate) named_cause: Option<&'a str>,
    pub(crate) evidence: Evidence<'a>,
    pub(crate) trace: &'a Trace,
    pub(crate) start: Instant,
    pub(crate) end: Instant,
}

/// What the engine has of the request and the response of a failed call.
#[derive(Clone, Copy)]
pub(crate) enum Evidence<'a> {
    /// A request of the engine, with its response as far as that has arrived.
    Exchange(&'a PreparedCall, &'a KeptResponse),
    /// The text of a request that another process has sent, which may be empty. It is never shown,
    /// but has the credentials that the message may repeat.
    Hidden(&'a str),
}

impl<'a> Evidence<'a> {
    /// Separates a message from the request that may follow it after a NUL.
    pub(crate) fn split_message(text: &'a str) -> (&'a str, Self) {
        let (message, request) = text.split_once('\0').unwrap_or((text, ""));
        (message, Self::Hidden(request))
    }
}

/// The masked texts of a failed call.
#[derive(Default)]
pub(crate) struct MaskedTexts {
    pub(crate) message: String,
    pub(crate) response_head: String,
    pub(crate) response_body: String,
}

impl FailedCall<'_> {
    /// The status code, if it is a part of the cause.
    pub(crate) fn causal_status(&self) -> Option<u16> {
        causal_status(self.group.outcome, self.message, self.trace)
    }

    /// A text that is equal for failures with the same cause. It must never be shown, because it
    /// skips the masking, which is too slow to repeat for every failure.
    pub(crate) fn fingerprint(&self) -> String {
        let text = self.named_cause.unwrap_or(self.message);
        self.cause_from(&text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)])
    }

    /// The cause as the errors table shows it.
    pub(crate) fn cause(&self, redactor: &Redactor) -> String {
        let text = self.named_cause.unwrap_or(self.message);
        let masked = redactor.mask_truncated(text.as_bytes(), MESSAGE_BYTES_MAX);

        let cause = one_line(&self.cause_from(&masked), CAUSE_BYTES_MAX, CAUSE_TAIL_BYTES);
        if cause.is_empty() { format!("{} (no message)", self.group.outcome) } else { cause }
    }

    /// The server's explanation in an HTTP response. It is not masked, and so must not be shown.
    pub(crate) fn server_message(&self) -> Option<String> {
        let Evidence::Exchange(_, response) = self.evidence else { return None };
        let has_error_status = self.trace.status.get().is_some_and(|status| status >= 400);
        if !has_error_status && self.group.outcome != Outcome::CheckFailed {
            return None;
        }
        if response.body.is_empty() || response.body.len() > BODY_BYTES_MAX {
            return None;
        }

        let (body, is_whole) = readable_body(response);
        let is_complete = is_whole && response.size <= response.body.len() as u64;
        let text = str::from_utf8(&body)
            .ok()
            .filter(|text| is_complete && text.len() <= BODY_BYTES_MAX)?;
        server_message(text, has_error_status)
    }

    fn cause_from(&self, text: &str) -> String {
        if self.named_cause.is_some() {
            text.to_owned()
        } else {
            cause_of(self.group.outcome, text, self.trace)
        }
    }

    /// Adds the credentials of the request and the response to a redactor. A credential in one part
    /// may be repeated in another, so all parts are read before any is masked.
    pub(crate) fn extend_redactor(&self, mut redactor: Redactor) -> Redactor {
        match self.evidence {
            Evidence::Exchange(request, response) => {
                let (body, _) = readable_body(response);
                redactor.learn_from(&request.unmasked_text(SEARCHED_BYTES_MAX));
                redactor.learn_from(&response.head);
                redactor.learn_from(&body[..body.len().min(SEARCHED_BYTES_MAX)]);
            }
            Evidence::Hidden(request) => redactor.learn_from(request.as_bytes()),
        }
        redactor
    }

    pub(crate) fn masked_message(&self, redactor: &Redactor) -> MaskedTexts {
        MaskedTexts { message: mask(self.message.as_bytes(), redactor), ..MaskedTexts::default() }
    }

    pub(crate) fn masked_message_and_response(&self, redactor: &Redactor) -> MaskedTexts {
        let mut texts = self.masked_message(redactor);
        let Evidence::Exchange(_, response) = self.evidence else { return texts };

        let (body, is_whole) = readable_body(response);
        let is_interrupted = matches!(self.group.outcome, Outcome::Reset | Outcome::Timeout);
        texts.response_head = mask(&without_credentials(&response.head), redactor);
        // An HTML response is shown as its visible text.
        texts.response_body = match page_text(response, redactor.known(), Exchange::TEXT_BYTES_MAX)
        {
            Some(page) if is_interrupted => mask_interrupted(page.as_bytes(), redactor),
            Some(page) => mask(page.as_bytes(), redactor),
            None if is_interrupted => mask_interrupted(&body, redactor),
            None if is_whole => mask(&body, redactor),
            None => mask_truncated(&body, redactor),
        };
        texts
    }

    pub(crate) fn masked_request(&self, redactor: &Redactor) -> String {
        let Evidence::Exchange(request, response) = self.evidence else { return String::new() };

        // One extra byte reveals that the text is truncated.
        let (head, body) = request.head_and_body(Exchange::TEXT_BYTES_MAX + 1);
        let mut bytes = without_credentials(&with_response_version(head, &response.head));
        bytes.extend(body);
        mask(&bytes, redactor)
    }
}

impl MaskedTexts {
    /// The message, or else the status line or the cause, followed by the start of the body.
    pub(crate) fn example_line(&self, cause: &str) -> String {
        let status_line = self.response_head.lines().next().unwrap_or_default();
        let summaries = [self.message.trim(), status_line.trim()];
        let summary = summaries.into_iter().find(|text| !text.is_empty()).unwrap_or(cause);

        let body = self.response_body.trim_start_matches("[text of the HTML page]").trim();
        let start = &body[..body.floor_char_boundary(EXAMPLE_BYTES_MAX)];
        let is_binary = start.contains(['\0', char::REPLACEMENT_CHARACTER]);
        if is_binary || summary.contains(body) {
            one_line(summary, EXAMPLE_BYTES_MAX, 0)
        } else {
            one_line(&format!("{summary}: {body}"), EXAMPLE_BYTES_MAX, 0)
        }
    }
}

/// What all messages with the same meaning have in common. It is not masked.
pub(crate) fn message_fingerprint(message: &str) -> String {
    without_values(&message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)])
}

/// A server's message as the errors table shows it.
pub(crate) fn shown_message(message: &str, redactor: &Redactor) -> String {
    let masked = redactor.mask_truncated(message.as_bytes(), MESSAGE_BYTES_MAX);
    one_line(&without_values(&masked), CAUSE_BYTES_MAX, CAUSE_TAIL_BYTES)
}

/// Masks the credentials in a text, and truncates it to the size of an example.
fn mask(text: &[u8], redactor: &Redactor) -> String {
    redactor.mask_truncated(text, Exchange::TEXT_BYTES_MAX)
}

/// Masks all that has arrived of a body, which may end in the middle of a secret.
fn mask_interrupted(body: &[u8], redactor: &Redactor) -> String {
    mask(redactor.known().mask_incomplete(body, Exchange::TEXT_BYTES_MAX).as_bytes(), redactor)
}

/// Masks a body whose end is missing. Leaving out its last byte lets the redactor know that the body
/// may end in the middle of a secret.
fn mask_truncated(body: &[u8], redactor: &Redactor) -> String {
    redactor.mask_truncated(body, body.len().saturating_sub(1).min(Exchange::TEXT_BYTES_MAX))
}
