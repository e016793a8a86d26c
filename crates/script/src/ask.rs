//! The operations that a script waits for, and their results.

use std::any::Any;
use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::Timings;
use serde_json::Value;

/// An operation for which a script suspends.
#[derive(Debug)]
pub enum Ask {
    /// Yields the core to other VUs.
    Yield,
    /// Sleeps for this duration.
    Sleep(Duration),
    /// Sends HTTP requests concurrently.
    Http(Vec<HttpRequest>),
    /// Reads or changes a cookie jar.
    Cookies {
        /// The jar; `None` for the VU's own.
        jar: Option<JarSlot>,
        /// The URL that the cookies belong to.
        url: String,
        /// The operation on the jar.
        operation: CookieAsk,
    },
    /// A step of a protocol other than HTTP.
    Call(Box<ProtocolAsk>),
    /// Starts an operation with this ID without waiting for it.
    Start(u64, Box<Operation>),
    /// Waits for the first of [`Reply::Ended`], [`Reply::Received`], or the next timer.
    Wait(Box<Wait>),
}

/// An operation that runs concurrently with the script that started it.
#[derive(Debug)]
pub enum Operation {
    /// An HTTP request.
    Http(HttpRequest),
    /// A step of a protocol other than HTTP.
    Call(ProtocolAsk),
}

impl Operation {
    /// Approximate memory use.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Http(request) => request.bytes(),
            Self::Call(call) => call.bytes,
        }
    }
}

/// The events that an idle event loop waits for.
#[derive(Debug)]
pub struct Wait {
    /// The time until its next timer.
    pub timeout: Duration,
    /// How long that timer has been due. Operations that ended since then come after it.
    pub overdue: Duration,
    /// Steps that wait for a message, one for each protocol.
    pub listens: Vec<ProtocolAsk>,
    /// An event stream to wait for exclusively.
    pub stream: Option<StreamAsk>,
}

/// Reads the next part of a request with [`HttpOptions::is_stream`], or closes it.
#[derive(Debug, Clone, Copy)]
pub struct StreamAsk {
    /// The ID of its operation.
    pub id: u64,
    /// False if the response is to be closed.
    pub keeps_open: bool,
}

/// A part of a stream of server-sent events.
#[derive(Debug)]
pub enum StreamPart {
    /// The headers have arrived.
    Head,
    /// The lines of an event.
    Event(Vec<String>),
}

/// A step of a protocol other than HTTP, in the format of test files.
#[derive(Debug)]
pub struct ProtocolAsk {
    /// The name of the protocol.
    pub protocol: String,
    /// The keys of the step, as in a test file.
    pub keys: Value,
    /// Approximate memory use of `keys`.
    pub bytes: usize,
    /// Maximum duration of the step.
    pub timeout: Duration,
    /// The keys of the step that refer to files. Each file is a pair of its name in the step and
    /// its key in [`Bundle::files`](crate::Bundle::files).
    pub files: Vec<(String, Vec<(String, String)>)>,
    /// The cookie jar; `None` for the VU's own.
    pub jar: Option<JarSlot>,
}

/// The result of a [`ProtocolAsk`].
#[derive(Debug, Default)]
pub struct CallResponse {
    /// The error message; empty on success.
    pub error: String,
    /// Whether the step timed out.
    pub timed_out: bool,
    /// The protocol's own status code.
    pub status: Option<u16>,
    /// The response body, if there is one.
    pub body: Option<Vec<u8>>,
    /// Whether the body is binary.
    pub is_binary: bool,
    /// Whether the step is invalid, so that nothing was sent.
    pub is_invalid: bool,
    /// Metadata received before the body.
    pub headers: Vec<(String, String)>,
    /// Metadata received after the body.
    pub trailers: Vec<(String, String)>,
    /// Bytes that the step sent.
    pub bytes_sent: u64,
    /// Bytes that the step received.
    pub bytes_received: u64,
    /// Values of the protocol's own metrics, by name. Times are in seconds.
    pub values: Vec<(&'static str, f64)>,
    /// Metric values that may still change, each as ID, metric name, and value. A later entry
    /// replaces the one with the same ID.
    pub provisional: Vec<(u64, &'static str, f64)>,
    /// Why the body cannot be read.
    pub unreadable: Option<String>,
    /// The event that a listening step received.
    pub event: Option<ProtocolEvent>,
    /// How long the step took.
    pub duration: Duration,
}

/// An event on one of a script's connections.
#[derive(Debug, Clone, Copy)]
pub struct ProtocolEvent {
    /// The ID that the script gave the connection.
    pub connection: u64,
    /// A `HostEventKind` of `js/host.d.ts`.
    pub kind: &'static str,
    /// The close code.
    pub code: Option<u16>,
}

/// A cookie that a script sets.
#[derive(Debug)]
pub struct NewCookie {
    /// The name, which is not validated and may be empty.
    pub name: String,
    /// The value. Invalid characters are removed when the cookie is sent.
    pub value: String,
    /// The attributes as in a `Set-Cookie` header, each preceded by a semicolon.
    pub attributes: String,
}

/// Storage for the cookies of a `new http.CookieJar()`. It is freed with the jar.
#[derive(Debug, Clone, Default)]
pub struct JarSlot(Rc<OnceCell<Box<dyn Any>>>);

impl JarSlot {
    /// What the host keeps here, created on first use; `None` if it used another type before.
    #[must_use]
    pub fn contents<T: Any + Default>(&self) -> Option<&T> {
        self.0.get_or_init(|| Box::<T>::default()).downcast_ref()
    }
}

/// An operation on a cookie jar.
#[derive(Debug)]
pub enum CookieAsk {
    /// Returns the cookies for the URL.
    Get,
    /// Adds a cookie.
    Set(Box<NewCookie>),
    /// Removes the URL's cookies with this name.
    Remove(String),
}

/// The result of an [`Ask`].
#[derive(Debug)]
pub enum Reply {
    /// Completed without a value.
    Done,
    /// The responses, in the order of the requests. Boxed: moving them would make the stack of each
    /// VU a page larger.
    Http(Vec<Box<HttpResponse>>),
    /// Cookie names and values.
    Cookies(Vec<(String, String)>),
    /// The result of a step.
    Call(Box<CallResponse>),
    /// The operation was refused for this reason.
    Refused(String),
    /// The operation with this ID has ended, with the reply to the same call if it had blocked.
    Ended(u64, Box<Reply>),
    /// One of [`Wait::listens`] has ended.
    Received(Box<CallResponse>),
    /// The next part of the stream of a [`Wait`].
    Part(StreamPart),
}

impl Reply {
    /// Approximate memory use of its responses.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Http(responses) => responses.iter().map(|response| response.bytes()).sum(),
            Self::Call(response) | Self::Received(response) => {
                response.body.as_ref().map_or(0, Vec::len)
            }
            Self::Ended(_, reply) => reply.bytes(),
            Self::Done | Self::Part(_) | Self::Cookies(_) | Self::Refused(_) => 0,
        }
    }
}

/// An HTTP request of a script.
#[derive(Debug, Clone, Default)]
pub struct HttpRequest {
    /// The method, as it is written.
    pub method: String,
    /// Absolute URL.
    pub url: String,
    /// The body; empty if there is none.
    pub body: Vec<u8>,
    /// Optional parameters, boxed because most requests have none.
    pub options: Option<Box<HttpOptions>>,
}

impl HttpRequest {
    /// Approximate memory use.
    pub(crate) fn bytes(&self) -> usize {
        let options = self.options.as_deref().map_or(0, HttpOptions::bytes);
        self.method.len() + self.url.len() + self.body.len() + options
    }
}

/// Optional parameters of a request.
#[derive(Debug, Clone, Default)]
pub struct HttpOptions {
    /// Name under which it is counted, instead of its URL.
    pub name: Option<String>,
    /// Header names and values.
    pub headers: Vec<(String, String)>,
    /// Cookies to send besides those of the jar.
    pub cookies: Vec<RequestCookie>,
    /// The cookie jar; `None` for the VU's own.
    pub jar: Option<JarSlot>,
    /// Tags of its metrics.
    pub tags: Vec<(String, String)>,
    /// Maximum duration of the request.
    pub timeout: Option<Duration>,
    /// Whether a failure throws an exception; overrides the option `throw`.
    pub throws: Option<bool>,
    /// Maximum number of redirects.
    pub redirects: Option<u32>,
    /// `basic` or `digest`, with the user and the password of the URL.
    pub auth: Option<String>,
    /// Encodings of the body, in their order. `headers` already has the `Content-Encoding`.
    pub compression: Option<String>,
    /// The type in which the script receives the response body.
    pub body_as: Option<BodyAs>,
    /// Whether the script reads the response as server-sent events while it arrives.
    pub is_stream: bool,
    /// Inclusive ranges of the statuses that count as success. If the list is empty, no response
    /// counts as failed. `None` selects the default ranges.
    pub expected_statuses: Option<Vec<(u16, u16)>>,
}

impl HttpOptions {
    /// Approximate memory use.
    fn bytes(&self) -> usize {
        let cookies = self.cookies.iter().map(|cookie| cookie.name.len() + cookie.value.len());
        let pairs = self.headers.iter().chain(&self.tags);
        pairs.map(|(name, value)| name.len() + value.len()).chain(cookies).sum()
    }
}

/// A cookie in the parameters of a request.
#[derive(Debug, Clone)]
pub struct RequestCookie {
    /// The name, as the script wrote it.
    pub name: String,
    /// The value, cleaned and quoted for a `Cookie` header.
    pub value: String,
    /// Whether the jar's cookie with the same name is left out of the request.
    pub replaces_jar_cookie: bool,
}

/// The type in which a script receives a response body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BodyAs {
    /// A string.
    #[default]
    Text,
    /// An `ArrayBuffer`.
    Binary,
    /// The body is discarded.
    Nothing,
}

/// The response to a request, or its error.
#[derive(Debug, Default)]
pub struct HttpResponse {
    /// The request as the script made it.
    pub request: HttpRequest,
    /// URL of the last request, after redirects.
    pub url: String,
    /// The status, 0 if there is no response.
    pub status: u16,
    /// Status line and headers.
    pub head: Vec<u8>,
    /// The body, decompressed.
    pub body: Vec<u8>,
    /// The type in which the script receives the body.
    pub body_as: BodyAs,
    /// Whether the body was too large to keep all of it.
    pub is_truncated: bool,
    /// The error message if there is no response.
    pub error: String,
    /// The numeric `error_code` of k6.
    pub error_code: u16,
    /// The address of the server.
    pub remote: Option<std::net::SocketAddr>,
    /// The version and the cipher suite of TLS, as rustls names them.
    pub tls: Option<(&'static str, &'static str)>,
    /// The cookies that were sent.
    pub sent_cookies: String,
    /// Durations of the request's phases.
    pub timings: Timings,
}

impl HttpResponse {
    /// Approximate memory use.
    pub(crate) fn bytes(&self) -> usize {
        self.body.len() + self.head.len() + self.request.bytes()
    }
}
