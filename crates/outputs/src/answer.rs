//! The meaning of a receiver's HTTP response. Status 200 does not always mean that all was stored.

use std::time::{Duration, UNIX_EPOCH};

use hyper::header::{DATE, RETRY_AFTER};
use hyper::{HeaderMap, StatusCode};
use hyperscale_net::clock;
use serde_json::Value;

use crate::protobuf::{read_bytes, read_varint};
use crate::send::Failure;

/// The longest wait for a receiver that asks for one: figures are not kept longer.
const WAIT_MAX: Duration = Duration::from_secs(crate::WAITING_MAX as u64);
/// Characters of a response in a message.
const SHOWN_CHARS_MAX: usize = 300;

/// The conventions of a receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answers {
    /// Those of HTTP, and the flags with which Elasticsearch and Slack report errors.
    Usual,
    /// <https://opentelemetry.io/docs/specs/otlp/#otlphttp-response>
    Otlp,
    /// The same, in Protocol Buffers.
    OtlpProtobuf,
}

impl Answers {
    pub(crate) fn judge(
        self,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<(), Failure> {
        if status.is_success() {
            let rejection = self.rejection(body);
            return rejection.map_or(Ok(()), |why| Err(Failure::Lasting(why)));
        }
        let why =
            format!("the receiver answered {status}{}", detail(&String::from_utf8_lossy(body)));
        let is_passing = match self {
            Self::Usual if status == StatusCode::BAD_REQUEST => is_throttled(body),
            Self::Usual => status.is_server_error() || matches!(status.as_u16(), 408 | 429),
            Self::Otlp | Self::OtlpProtobuf => matches!(status.as_u16(), 429 | 502 | 503 | 504),
        };
        Err(match is_passing {
            true => Failure::Busy { why, wait: retry_after(headers) },
            false => Failure::Lasting(why),
        })
    }

    fn rejection(self, body: &[u8]) -> Option<String> {
        // Most receivers answer with nothing, or with text.
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        let told = |value: &Value| detail(value.as_str().unwrap_or_default());
        match self {
            Self::Otlp => {
                let partial = &json["partialSuccess"];
                let (count, message) =
                    (&partial["rejectedDataPoints"], told(&partial["errorMessage"]));
                // In this JSON, 64 bits may be a string.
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
            Self::Usual if json["errors"] == true => {
                let items = json["items"].as_array().into_iter().flatten();
                let mut results = items.filter_map(Value::as_object).flat_map(|item| item.values());
                let error = results.find_map(|result| result.get("error"));
                let reason = error.map(|error| told(&error["reason"])).unwrap_or_default();
                Some(format!("the receiver rejected rows{reason}"))
            }
            Self::Usual if json["ok"] == false => {
                Some(format!("the receiver rejected the request{}", told(&json["error"])))
            }
            Self::Usual => None,
        }
    }
}

/// Services of AWS say so with the status 400.
fn is_throttled(body: &[u8]) -> bool {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    json["__type"].as_str().is_some_and(|kind| kind.contains("Throttling"))
}

pub(crate) fn detail(text: &str) -> String {
    let text: String = text.trim().chars().take(SHOWN_CHARS_MAX).collect();
    if text.is_empty() { text } else { format!(": {}", hyperscale_results::plain(&text)) }
}

/// Seconds or a date (RFC 9110, 10.2.3). A date counts from the receiver's own clock, if it tells it.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let wait = text(RETRY_AFTER)?.trim().parse().ok().map(Duration::from_secs).or_else(|| {
        let now = date(DATE).unwrap_or(UNIX_EPOCH + Duration::from_millis(clock::wall_millis()));
        date(RETRY_AFTER)?.duration_since(now).ok()
    });
    wait.map(|wait| wait.min(WAIT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(
        answers: Answers,
        status: u16,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> Result<(), Failure> {
        let header = |(name, value): &(&str, &str)| (name.parse().unwrap(), value.parse().unwrap());
        let headers: HeaderMap = headers.iter().map(header).collect();
        answers.judge(StatusCode::from_u16(status).unwrap(), &headers, body.as_bytes())
    }

    #[test]
    fn a_rejection_with_status_200_is_a_loss() {
        let bulk =
            r#"{"errors":true,"items":[{"index":{}},{"index":{"error":{"reason":"full"}}}]}"#;
        for (answers, body, why) in [
            (
                Answers::Otlp,
                r#"{"partialSuccess":{"rejectedDataPoints":"3","errorMessage":"old"}}"#,
                "3 data points: old",
            ),
            (Answers::Otlp, r#"{"partialSuccess":{"rejectedDataPoints":2}}"#, "2 data points"),
            (Answers::Usual, bulk, "rows: full"),
            (Answers::Usual, r#"{"ok":false,"error":"not_authed"}"#, "the request: not_authed"),
        ] {
            let lost = Failure::Lasting(format!("the receiver rejected {why}"));
            assert_eq!(judged(answers, 200, &[], body), Err(lost));
        }
        assert_eq!(judged(Answers::Otlp, 200, &[], r#"{"partialSuccess":{}}"#), Ok(()));
        assert_eq!(judged(Answers::Usual, 200, &[], r#"{"errors":false}"#), Ok(()));
    }

    #[test]
    fn otlp_repeats_only_what_its_specification_allows() {
        let is_repeated =
            |answers, status| matches!(judged(answers, status, &[], ""), Err(Failure::Busy { .. }));

        assert_eq!(
            [400, 408, 429, 500, 503].map(|it| is_repeated(Answers::Otlp, it)),
            [false, false, true, false, true]
        );
        assert_eq!(
            [400, 408, 429, 500, 503].map(|it| is_repeated(Answers::Usual, it)),
            [false, true, true, true, true]
        );
    }

    #[test]
    fn throttling_of_aws_is_repeated() {
        let judged = judged(Answers::Usual, 400, &[], r#"{"__type":"ThrottlingException"}"#);

        assert!(matches!(judged, Err(Failure::Busy { .. })), "{judged:?}");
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

            let Err(Failure::Busy { wait, .. }) = judged(Answers::Usual, 429, &headers, "") else {
                panic!()
            };

            assert_eq!(wait, seconds.map(Duration::from_secs));
        }
    }
}
