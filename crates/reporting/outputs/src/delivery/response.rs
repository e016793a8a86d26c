//! Interprets a receiver's HTTP response. Status 200 does not always mean that everything was
//! stored.

use std::time::Duration;

use hyper::{HeaderMap, StatusCode};
use hyperscale_net::control;
use serde_json::Value;

use crate::delivery::failure::Failure;
use hyperscale_metrics::protobuf::{read_bytes, read_varint};

/// Upper limit for `retry-after`: metrics are not queued for longer.
const WAIT_MAX: Duration = Duration::from_secs(crate::WAITING_MAX as u64);
/// Maximum length of a response excerpt in an error message.
const SHOWN_CHARS_MAX: usize = 300;

/// How a receiver reports errors.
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
    pub(crate) fn classify(
        self,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<(), Failure> {
        if status.is_success() {
            let rejection = self.rejection(body);
            return rejection.map_or(Ok(()), |why| Err(Failure::Permanent(why)));
        }
        let why =
            format!("the receiver answered {status}{}", detail(&String::from_utf8_lossy(body)));
        let is_transient = match self {
            Self::Generic if status == StatusCode::BAD_REQUEST => is_throttled(body),
            Self::Generic => status.is_server_error() || matches!(status.as_u16(), 408 | 429),
            Self::Otlp | Self::OtlpProtobuf => matches!(status.as_u16(), 429 | 502 | 503 | 504),
        };
        Err(match is_transient {
            true => Failure::Busy { why, wait: retry_after(headers) },
            false => Failure::Permanent(why),
        })
    }

    fn rejection(self, body: &[u8]) -> Option<String> {
        // Most receivers respond with an empty or plain-text body.
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        let excerpt = |value: &Value| detail(value.as_str().unwrap_or_default());
        match self {
            Self::Otlp => {
                let partial = &json["partialSuccess"];
                let (count, message) =
                    (&partial["rejectedDataPoints"], excerpt(&partial["errorMessage"]));
                // OTLP's JSON may encode 64-bit integers as strings.
                let count = count.as_u64().or_else(|| count.as_str()?.parse().ok()).unwrap_or(0);
                if count == 0 && !message.is_empty() {
                    tracing::warn!(warning = &message[2..], "the OTLP receiver sent a warning");
                }
                (count > 0).then(|| format!("the receiver rejected {count} data points{message}"))
            }
            Self::OtlpProtobuf => {
                // The count is the first field of the first field, and absent if it is zero.
                let mut rest = read_bytes(body, 1)?.strip_prefix(&[1 << 3])?;
                let count = read_varint(&mut rest)?;
                let message =
                    detail(&String::from_utf8_lossy(read_bytes(rest, 2).unwrap_or_default()));
                (count > 0).then(|| format!("the receiver rejected {count} data points{message}"))
            }
            Self::Generic if json["errors"] == true => {
                let items = json["items"].as_array().into_iter().flatten();
                let mut results = items.filter_map(Value::as_object).flat_map(|item| item.values());
                let error = results.find_map(|result| result.get("error"));
                let reason = error.map(|error| excerpt(&error["reason"])).unwrap_or_default();
                Some(format!("the receiver rejected rows{reason}"))
            }
            Self::Generic if json["ok"] == false => {
                Some(format!("the receiver rejected the request{}", excerpt(&json["error"])))
            }
            Self::Generic => None,
        }
    }
}

/// AWS services report throttling with status 400.
fn is_throttled(body: &[u8]) -> bool {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    json["__type"].as_str().is_some_and(|kind| kind.contains("Throttling"))
}

pub(crate) fn detail(text: &str) -> String {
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
            [400, 408, 429, 500, 503].map(|it| is_repeated(ResponseRules::Otlp, it)),
            [false, false, true, false, true]
        );
        assert_eq!(
            [400, 408, 429, 500, 503].map(|it| is_repeated(ResponseRules::Generic, it)),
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
