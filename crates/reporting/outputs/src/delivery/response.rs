//! Interprets a backend's HTTP response. Status 200 does not always mean that everything was
//! stored.

use std::time::Duration;

use hyper::{HeaderMap, StatusCode};
use hyperscale_metrics::protobuf::{read_bytes, read_varint};
use hyperscale_net::control;
use serde_json::Value;

use crate::delivery::QUEUED_SECONDS_MAX;
use crate::delivery::failure::Failure;

/// Upper limit for `retry-after`: metrics are not queued for longer.
const WAIT_MAX: Duration = Duration::from_secs(QUEUED_SECONDS_MAX as u64);
/// Maximum length of a response excerpt in an error message.
pub(crate) const SHOWN_CHARS_MAX: usize = 300;

/// How a backend reports errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseRules {
    /// HTTP statuses, plus the error flags in the bodies of Elasticsearch and Slack.
    Generic,
    /// <https://opentelemetry.io/docs/specs/otlp/#otlphttp-response>
    Otlp,
    /// The same, in Protocol Buffers.
    OtlpProtobuf,
}

impl ResponseRules {
    /// Decides whether the backend stored the whole message, and if not, whether to retry.
    pub(crate) fn classify(
        self,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<(), Failure> {
        if status.is_success() {
            let rejection = match self {
                Self::Generic => generic_rejection(body),
                Self::Otlp => otlp_json_rejection(body),
                Self::OtlpProtobuf => otlp_protobuf_rejection(body),
            };
            return rejection.map_or(Ok(()), Err);
        }

        let detail = detail_suffix(&String::from_utf8_lossy(body));
        let reason = format!("the receiver answered {status}{detail}");
        if self.is_retryable(status, body) {
            Err(Failure::Busy { reason, wait: retry_after(headers) })
        } else if status == StatusCode::PAYLOAD_TOO_LARGE {
            Err(Failure::TooLarge(reason))
        } else {
            Err(Failure::Permanent(reason))
        }
    }

    fn is_retryable(self, status: StatusCode, body: &[u8]) -> bool {
        match self {
            Self::Generic if status == StatusCode::BAD_REQUEST => is_throttled(body),
            Self::Generic => status.is_server_error() || matches!(status.as_u16(), 408 | 429),
            Self::Otlp | Self::OtlpProtobuf => matches!(status.as_u16(), 429 | 502 | 503 | 504),
        }
    }
}

/// Finds the errors that Elasticsearch (`errors: true`) and Slack (`ok: false`) report with status
/// 200.
fn generic_rejection(body: &[u8]) -> Option<Failure> {
    let json = json_or_null(body);

    if json["errors"] == true {
        // Each item has the form `{"OPERATION": RESULT}`.
        let items = json["items"].as_array().into_iter().flatten();
        let mut results = items.filter_map(Value::as_object).flat_map(|item| item.values());
        let first_error = results.find_map(|result| result.get("error"));
        let reason = first_error.and_then(|error| error["reason"].as_str());
        let detail = detail_suffix(reason.unwrap_or_default());
        return Some(Failure::Permanent(format!("the receiver rejected rows{detail}")));
    }

    if json["ok"] == false {
        let detail = detail_suffix(json["error"].as_str().unwrap_or_default());
        return Some(Failure::Permanent(format!("the receiver rejected the request{detail}")));
    }
    None
}

fn otlp_json_rejection(body: &[u8]) -> Option<Failure> {
    let json = json_or_null(body);
    let partial_success = &json["partialSuccess"];
    let detail = detail_suffix(partial_success["errorMessage"].as_str().unwrap_or_default());

    // OTLP's JSON may encode 64-bit integers as strings.
    let count = &partial_success["rejectedDataPoints"];
    let count = count.as_u64().or_else(|| count.as_str()?.parse().ok()).unwrap_or(0);

    if count == 0
        && let Some(warning) = detail.strip_prefix(": ")
    {
        tracing::warn!(warning, "the OTLP backend sent a warning");
    }
    rejected_points(count, &detail)
}

fn otlp_protobuf_rejection(body: &[u8]) -> Option<Failure> {
    const PARTIAL_SUCCESS_FIELD: u64 = 1;
    const ERROR_MESSAGE_FIELD: u64 = 2;
    /// The key of field 1 as a varint. The field comes first, and is absent if the count is zero.
    const REJECTED_POINTS_KEY: u8 = 1 << 3;

    let partial_success = read_bytes(body, PARTIAL_SUCCESS_FIELD)?;
    let mut rest = partial_success.strip_prefix(&[REJECTED_POINTS_KEY])?;
    let count = read_varint(&mut rest)?;
    let message = read_bytes(rest, ERROR_MESSAGE_FIELD).unwrap_or_default();
    rejected_points(count, &detail_suffix(&String::from_utf8_lossy(message)))
}

fn rejected_points(count: u64, detail: &str) -> Option<Failure> {
    if count == 0 {
        return None;
    }
    Some(Failure::Permanent(format!("the receiver rejected {count} data points{detail}")))
}

/// AWS services report throttling with status 400.
fn is_throttled(body: &[u8]) -> bool {
    json_or_null(body)["__type"].as_str().is_some_and(|kind| kind.contains("Throttling"))
}

/// Most backends respond with an empty or plain-text body, which is not an error.
fn json_or_null(body: &[u8]) -> Value {
    serde_json::from_slice(body).unwrap_or_default()
}

/// Returns `: ` and a printable excerpt of a backend's text, to end an error message. Returns an
/// empty string if the text is blank.
pub(crate) fn detail_suffix(text: &str) -> String {
    let text: String = text.trim().chars().take(SHOWN_CHARS_MAX).collect();
    if text.is_empty() { text } else { format!(": {}", hyperscale_results::plain(&text)) }
}

/// Returns the delay that the backend asks for. If it asks for none, the usual backoff applies.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    control::retry_after(headers).filter(|wait| !wait.is_zero()).map(|wait| wait.min(WAIT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(
        rules: ResponseRules,
        status: u16,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> Result<(), Failure> {
        let header = |(name, value): &(&str, &str)| (name.parse().unwrap(), value.parse().unwrap());
        let headers: HeaderMap = headers.iter().map(header).collect();
        rules.classify(StatusCode::from_u16(status).unwrap(), &headers, body.as_bytes())
    }

    #[test]
    fn a_rejection_with_status_200_is_a_loss() {
        let bulk =
            r#"{"errors":true,"items":[{"index":{}},{"index":{"error":{"reason":"full"}}}]}"#;
        for (rules, body, why) in [
            (
                ResponseRules::Otlp,
                r#"{"partialSuccess":{"rejectedDataPoints":"3","errorMessage":"old"}}"#,
                "3 data points: old",
            ),
            (
                ResponseRules::Otlp,
                r#"{"partialSuccess":{"rejectedDataPoints":2}}"#,
                "2 data points",
            ),
            (ResponseRules::Generic, bulk, "rows: full"),
            (
                ResponseRules::Generic,
                r#"{"ok":false,"error":"not_authed"}"#,
                "the request: not_authed",
            ),
        ] {
            let lost = Failure::Permanent(format!("the receiver rejected {why}"));
            assert_eq!(classified(rules, 200, &[], body), Err(lost));
        }
        assert_eq!(classified(ResponseRules::Otlp, 200, &[], r#"{"partialSuccess":{}}"#), Ok(()));
        assert_eq!(classified(ResponseRules::Generic, 200, &[], r#"{"errors":false}"#), Ok(()));
    }

    #[test]
    fn otlp_repeats_only_what_its_specification_allows() {
        let is_repeated =
            |rules, status| matches!(classified(rules, status, &[], ""), Err(Failure::Busy { .. }));

        assert_eq!(
            [400, 408, 429, 500, 503].map(|status| is_repeated(ResponseRules::Otlp, status)),
            [false, false, true, false, true]
        );
        assert_eq!(
            [400, 408, 429, 500, 503].map(|status| is_repeated(ResponseRules::Generic, status)),
            [false, true, true, true, true]
        );
    }

    #[test]
    fn throttling_of_aws_is_repeated() {
        let classified =
            classified(ResponseRules::Generic, 400, &[], r#"{"__type":"ThrottlingException"}"#);

        assert!(matches!(classified, Err(Failure::Busy { .. })), "{classified:?}");
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (asked, seconds) in [
            ("5", Some(5)),
            ("Wed, 21 Oct 2015 07:28:30 GMT", Some(30)),
            ("99999", Some(900)),
            ("soon", None),
        ] {
            let headers = [("retry-after", asked), ("date", "Wed, 21 Oct 2015 07:28:00 GMT")];

            let Err(Failure::Busy { wait, .. }) =
                classified(ResponseRules::Generic, 429, &headers, "")
            else {
                panic!()
            };

            assert_eq!(wait, seconds.map(Duration::from_secs));
        }
    }
}
