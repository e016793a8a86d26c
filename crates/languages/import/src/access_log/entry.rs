//! What a line of a log says, independent of its format.

use super::client::Client;
use super::time::Timestamp;

/// A line of a log, without the wrappers of collectors.
pub(super) struct Line {
    /// Counted from 1. A line that a container runtime has split has the number of its last part.
    pub(super) number: usize,
    pub(super) content: Content,
}

pub(super) enum Content {
    Request(Box<Entry>),
    /// The line seems to record a request, so the test has less traffic than the log.
    Unreadable(LineError),
    /// A header, or a startup or error message. The test loses nothing without it.
    Other,
}

impl From<Result<Entry, LineError>> for Content {
    fn from(parsed: Result<Entry, LineError>) -> Self {
        parsed.map(Box::new).map_or_else(Self::Unreadable, Self::Request)
    }
}

/// Why a line cannot be read. Each message continues "line 7 has" or "lines with".
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum LineError {
    #[error("a request in an unknown format, or one that is cut off")]
    UnknownFormat,
    #[error("no time such as `[01/May/2026:12:00:00 +0000]` or `2026-05-01T12:00:00Z`")]
    NoTime,
    #[error("no status code after the request")]
    NoStatus,
    #[error("no field with the date and time, such as `time` or `timestamp`")]
    NoTimeField,
    #[error("no field with the method, such as `method` or `request`")]
    NoMethodField,
    #[error("no field with the path, such as `path`, `uri`, or `url`")]
    NoPathField,
    #[error("columns that no `#Fields:` line above describes")]
    UnknownColumns,
    #[error("JSON that is broken, cut off, or nested too deeply")]
    BrokenJson,
    #[error("only the first part of a line that the container runtime has split")]
    Incomplete,
}

/// One logged request.
pub(super) struct Entry {
    /// The name of the line's format, for messages.
    pub(super) format: &'static str,
    pub(super) time: Timestamp,
    pub(super) client: Client,
    pub(super) request: LoggedRequest,
    /// `None` if the log does not record it, and 0 if the request got no response.
    pub(super) status: Option<u16>,
}

pub(super) struct LoggedRequest {
    pub(super) method: String,
    /// The path and the query.
    pub(super) target: String,
    /// The virtual host. It never becomes the test's target, because most logs are from production.
    pub(super) host: Option<String>,
}

impl LoggedRequest {
    pub(super) fn new(method: &str, target: &str) -> Self {
        // Servers log a byte outside of ASCII as `\xC3`, which is `%C3` in a URL.
        let target = target.replace("\\x", "%").replace(' ', "%20");
        Self { method: method.to_ascii_uppercase(), target, host: None }
    }

    /// Parses a request line such as `GET /a b.pdf HTTP/1.1`, in which the protocol is optional.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let (method, rest) = line.split_once(' ').filter(|(method, _)| is_method(method))?;
        let target = rest.rsplit_once(" HTTP/").map_or(rest, |(target, _)| target);
        Some(Self::new(method, target.trim()))
    }

    /// Splits an absolute URL, as load balancers log it, into the host and the path.
    pub(super) fn without_origin(self) -> Self {
        let Some(("http" | "https", rest)) = self.target.split_once("://") else { return self };
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));

        let target = format!("/{}", path.strip_prefix('/').unwrap_or(path));
        let host = host_name(authority);
        Self { method: self.method, target, host }
    }
}

/// Returns whether a word has the form of an HTTP method, including those of extensions.
pub(super) fn is_method(word: &str) -> bool {
    word.len() >= 3 && word.bytes().all(|byte| byte.is_ascii_uppercase())
}

/// Returns the host in `user@host:port`, in lower case.
pub(super) fn host_name(authority: &str) -> Option<String> {
    let host = authority.rsplit('@').next()?;
    let name = match host.rsplit_once(':') {
        // The colons within the brackets of an IPv6 address do not start a port.
        Some((name, _port)) if !host.ends_with(']') => name,
        _ => host,
    };

    // Logs write `-` for a missing host, and `_` is the usual name of nginx's default server.
    (!matches!(name, "" | "-" | "_")).then(|| name.to_ascii_lowercase())
}
