//! k6's metrics and error codes for an HTTP request.

use std::borrow::Cow;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind};
use hyperscale_runtime_support::{K6Metric, timing_metrics};
use hyperscale_script::{HttpOptions, HttpResponse, Tags};

use crate::host::VuHost;

/// k6's `error_code` for a URL that cannot be parsed.
pub(crate) const INVALID_URL_CODE: u16 = 1_020;

/// One request of a redirect chain, sent or not.
pub(crate) struct Hop<'a> {
    pub(crate) url: &'a str,
    pub(crate) method: &'a str,
    pub(crate) params: &'a HttpOptions,
}

/// The bytes that one request has transferred.
#[derive(Default, Clone, Copy)]
pub(crate) struct TransferredBytes {
    pub(crate) received: u64,
    pub(crate) sent: u64,
}

/// Whether a status counts as a success. Scripts choose these with `http.expectedStatuses()`.
pub(crate) fn is_expected(params: &HttpOptions, status: u16) -> bool {
    match &params.expected_statuses {
        None => (200..400).contains(&status),
        Some(ranges) if ranges.is_empty() => true,
        Some(ranges) => ranges.iter().any(|(from, to)| (*from..=*to).contains(&status)),
    }
}

/// k6's error code and message for a failure.
pub(crate) fn k6_error(failure: &Failure) -> (u16, String) {
    let message = failure.message.as_str();
    match (failure.kind, failure.outcome) {
        (FailureKind::InvalidUrl, _) => (INVALID_URL_CODE, message.to_owned()),
        (FailureKind::Blocked, _) => (1_110, message.to_owned()),
        (FailureKind::Refused, _) => (1_212, "dial: connection refused".to_owned()),
        (FailureKind::Undecodable, _) => (1_701, message.to_owned()),
        // k6 has a code for each of the 14 errors of HTTP/2, and one for all others.
        (FailureKind::StreamReset(code), _) => match u16::try_from(code) {
            Ok(code @ 0..14) => (1_631 + code, message.to_owned()),
            Ok(_) | Err(_) => (1_630, message.to_owned()),
        },
        (_, Outcome::Timeout) => (1_050, "request timeout".to_owned()),
        (_, Outcome::Dns) => (1_101, "lookup: no such host".to_owned()),
        (_, Outcome::Connect) => (1_210, format!("dial: {message}")),
        (_, Outcome::Tls) => (1_300, message.to_owned()),
        (_, Outcome::Reset) => (1_220, "connection reset by peer".to_owned()),
        _ => (1_000, message.to_owned()),
    }
}

/// The version of HTTP as k6 writes it.
fn proto(head: &[u8]) -> &str {
    match head.split(u8::is_ascii_whitespace).next().unwrap_or_default() {
        b"HTTP/2" => "HTTP/2.0",
        version => std::str::from_utf8(version).unwrap_or_default(),
    }
}

impl VuHost {
    /// Records the `http_req_*` metrics and the traffic of a request, with k6's system tags.
    pub(crate) fn count_request(
        &self,
        hop: &Hop<'_>,
        response: &HttpResponse,
        bytes: TransferredBytes,
        tags: &Tags<'_>,
    ) {
        // A request that has ended with an error has the status 0, which a script can expect too.
        let is_expected = is_expected(hop.params, response.status);
        // An empty list of statuses turns off `http_req_failed` and the tag `expected_response`.
        let counts_failures =
            hop.params.expected_statuses.as_ref().is_none_or(|ranges| !ranges.is_empty());

        // A tag is formatted only if a threshold or an output asks for it.
        let system_tag = |name: &str| -> Option<Cow<'_, str>> {
            Some(match name {
                "proto" if response.status > 0 => proto(&response.head).into(),
                "tls_version" => {
                    let (version, _cipher_suite) = response.tls?;
                    version.replace("TLSv1_", "tls1.").into()
                }
                "ip" => response.remote?.ip().to_string().into(),
                "expected_response" if counts_failures => {
                    if is_expected { "true" } else { "false" }.into()
                }
                "name" | "url" => hop.params.name.as_deref().unwrap_or(hop.url).into(),
                "method" => hop.method.into(),
                "status" => response.status.to_string().into(),
                "error" if !response.error.is_empty() => response.error.as_str().into(),
                "error_code" if response.error_code > 0 => response.error_code.to_string().into(),
                _ => return None,
            })
        };

        let [duration, blocked, connecting, tls, sending, waiting, receiving] =
            timing_metrics(&response.timings)
                .map(|(metric, time)| (metric as usize, time.as_secs_f64()));
        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        let values = [
            (K6Metric::HttpReqs as usize, 1.0),
            (K6Metric::DataReceived as usize, bytes.received as f64),
            (K6Metric::DataSent as usize, bytes.sent as f64),
            duration,
            blocked,
            connecting,
            tls,
            sending,
            waiting,
            receiving,
            (K6Metric::HttpReqFailed as usize, f64::from(u8::from(!is_expected))),
        ];
        // `count` takes the index of each metric, and times in seconds. `http_req_failed` must be
        // last, so that it can be cut off here.
        let counted = if counts_failures { &values[..] } else { &values[..values.len() - 1] };

        if let Some(name) = &hop.params.name
            && !self.source.settings.has_tag("name")
        {
            // A name that the script gives is its own tag, whatever `systemTags` says.
            let own = [tags.own, &[("name".to_owned(), name.clone())]].concat();
            self.count(counted, &Tags { own: &own, ..*tags }, system_tag);
        } else {
            self.count(counted, tags, system_tag);
        }
    }
}
