//! Errors in the format of RFC 9457.

use http::StatusCode;
use serde::{Deserialize, Serialize};

use crate::refusal::{RequestError, RequestErrorKind};

/// Reference of all problem types: name, HTTP status, and meaning.
pub const PROBLEM_KINDS: &[(&str, u16, &str)] = &[
    ("bad-json", 400, "the body is not valid JSON; the error includes the position"),
    ("bad-query", 400, "the part of the URL after `?` is invalid"),
    ("bad-job-id", 400, "the path contains an invalid job ID"),
    ("needs-tls", 400, "the request is plain HTTP, but the gate has `--api-certs`"),
    ("broken-body", 400, "the connection closed before the whole body was received"),
    ("no-token", 401, "the request needs a token"),
    ("bad-token", 401, "unknown token"),
    ("forbidden", 403, "the token does not allow this operation"),
    (
        "not-yours",
        403,
        "the job or baseline belongs to another client; changing or cancelling it needs an `admin` token",
    ),
    ("over-quota", 403, "the job exceeds a limit of this gate; the error includes the setting"),
    ("no-such-path", 404, "unknown path"),
    ("not-found", 404, "unknown job, workflow, node, or token"),
    (
        "wrong-method",
        405,
        "the path does not support this method; the `allow` header lists the supported ones",
    ),
    ("too-slow", 408, "the body was sent too slowly"),
    ("key-conflict", 409, "the idempotency key was already used for another test"),
    ("not-ended", 409, "the job has not finished yet"),
    (
        "cannot-steer",
        409,
        "the change is not possible: the job is ending, or the type of its load does not support it",
    ),
    ("cannot-remove", 409, "the node is a worker or the only voter"),
    (
        "cannot-resize",
        409,
        "the voters cannot be changed in this way; the error includes the reason",
    ),
    ("cannot-create-token", 409, "the token cannot be created; the error includes the reason"),
    ("too-large", 413, "the body exceeds the size limit"),
    (
        "bad-content-type",
        415,
        "the content type is not `application/json`, which every `POST` needs, even without a body",
    ),
    ("bad-body", 422, "the JSON does not match the schema; the error includes the position"),
    ("bad-plan", 422, "the plan is invalid, or a secret or data file is missing"),
    ("other-release", 422, "the client's release has another format of plans than the gate's"),
    ("too-fast", 429, "this client sent too many requests for this operation"),
    ("too-many-jobs", 429, "too many jobs are running"),
    (
        "too-much-data",
        429,
        "the client recently submitted too much data, or the gate's storage limit is reached",
    ),
    ("internal", 500, "internal error; please report it"),
    ("no-datacenter", 503, "no datacenter can run the test"),
    (
        "not-ready",
        503,
        "the gates cannot decide at the moment, or cannot tell if their history is complete",
    ),
    ("overloaded", 503, "the gate is overloaded"),
    ("stopped", 503, "the gate is shutting down"),
    ("too-many-connections", 503, "too many connections are open"),
    ("no-answer", 504, "the gate did not respond in time"),
];

#[cfg(feature = "schemas")]
fn kind_names() -> Vec<&'static str> {
    PROBLEM_KINDS.iter().map(|(name, _, _)| *name).collect()
}

/// Type of an error response that does not come from a gate.
const FOREIGN: &str = "unknown";

/// Body of an error response (RFC 9457).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Problem {
    /// Error type, which is a stable identifier for programs.
    #[serde(rename = "type")]
    #[cfg_attr(feature = "schemas", schemars(extend("enum" = kind_names())))]
    pub kind: String,
    /// The HTTP status.
    pub status: u16,
    /// Error message for people.
    pub detail: String,
    /// Seconds after which the same request may succeed; equal to the `retry-after` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_seconds: Option<u64>,
}

impl Problem {
    /// Creates a problem without a retry time. `kind` should be one of [`PROBLEM_KINDS`].
    #[must_use]
    pub fn new(status: StatusCode, kind: &str, detail: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            status: status.as_u16(),
            detail: detail.to_owned(),
            retry_after_seconds: None,
        }
    }

    /// Whether this is a gate's error of this kind.
    #[must_use]
    pub fn is(&self, kind: RequestErrorKind) -> bool {
        // The conversion is the only place that maps error kinds to problem types.
        let expected = Self::from(RequestError { kind, message: String::new() });
        self.kind == expected.kind
    }

    /// A response of a proxy or another server that is not a gate.
    #[must_use]
    pub fn foreign(status: StatusCode, detail: &str) -> Self {
        Self::new(status, FOREIGN, detail)
    }

    /// Whether the same request may succeed later or at another gate.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match &*self.kind {
            "not-ready" | "overloaded" | "stopped" => true,
            // A proxy responds with 502 to 504 while its gate is down, and 429 means a rate limit.
            FOREIGN => matches!(self.status, 429 | 502..=504),
            _ => self.status == 429,
        }
    }

    /// Sets the time after which a client should try again.
    #[must_use]
    pub fn retry_after(mut self, seconds: u64) -> Self {
        self.retry_after_seconds = Some(seconds);
        self
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        let (status, kind, retry_after_seconds) = match error.kind {
            RequestErrorKind::BadPlan => (StatusCode::UNPROCESSABLE_ENTITY, "bad-plan", None),
            RequestErrorKind::KeyConflict => (StatusCode::CONFLICT, "key-conflict", None),
            RequestErrorKind::NoDatacenter => {
                (StatusCode::SERVICE_UNAVAILABLE, "no-datacenter", None)
            }
            RequestErrorKind::TooManyJobs => {
                (StatusCode::TOO_MANY_REQUESTS, "too-many-jobs", Some(5))
            }
            RequestErrorKind::TooMuchData => {
                (StatusCode::TOO_MANY_REQUESTS, "too-much-data", Some(60))
            }
            RequestErrorKind::OverQuota => (StatusCode::FORBIDDEN, "over-quota", None),
            RequestErrorKind::NotReady => (StatusCode::SERVICE_UNAVAILABLE, "not-ready", Some(1)),
            RequestErrorKind::NotFound => (StatusCode::NOT_FOUND, "not-found", None),
            RequestErrorKind::CannotSteer => (StatusCode::CONFLICT, "cannot-steer", None),
            RequestErrorKind::CannotRemove => (StatusCode::CONFLICT, "cannot-remove", None),
            RequestErrorKind::CannotResize => (StatusCode::CONFLICT, "cannot-resize", None),
            RequestErrorKind::CannotCreateToken => {
                (StatusCode::CONFLICT, "cannot-create-token", None)
            }
            RequestErrorKind::NotEnded => (StatusCode::CONFLICT, "not-ended", None),
        };

        Self { retry_after_seconds, ..Self::new(status, kind, &error.message) }
    }
}

#[cfg(feature = "axum")]
impl axum::response::IntoResponse for Problem {
    fn into_response(self) -> axum::response::Response {
        use http::{HeaderValue, header};

        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let retry_after = self.retry_after_seconds;
        let content_type = [(header::CONTENT_TYPE, "application/problem+json")];
        let mut response = (status, content_type, axum::Json(self)).into_response();

        if status == StatusCode::UNAUTHORIZED {
            let scheme = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
        }
        if let Some(seconds) = retry_after {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}
