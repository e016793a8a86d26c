//! What scripts wait for, and what they get.

use std::any::Any;
use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use serde_json::Value;

/// What a script waits for.
#[derive(Debug)]
pub enum Ask {
    /// Others shall have their turn.
    Turn,
    /// Time passes.
    Sleep(Duration),
    /// Requests, all at once.
    Http(Vec<HttpRequest>),
    /// Something of a cookie jar.
    Cookies {
        /// The jar, unless it is that of the VU.
        jar: Option<JarSlot>,
        /// The URL that it is about.
        url: String,
        /// What is done.
        what: CookieAsk,
    },
    /// A step of another protocol.
    Call(Box<ProtocolAsk>),
    /// Starts an operation with this ID, and goes on at once.
    Start(u64, Box<Operation>),
    /// Whatever comes first: [`Reply::Ended`], [`Reply::Heard`], or the time.
    Wait(Box<Wait>),
}

/// What runs beside the script that has started it.
#[derive(Debug)]
pub enum Operation {
    /// A request.
    Http(HttpRequest),
    /// A step of another protocol.
    Call(ProtocolAsk),
}

impl Operation {
    /// Roughly the memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Http(request) => request.bytes(),
            Self::Call(call) => call.bytes,
        }
    }
}

/// What a script waits for when it has nothing else to do.
#[derive(Debug)]
pub struct Wait {
    /// The time until its next timer.
    pub within: Duration,
    /// How long that timer has been due. Operations that ended since then come after it.
    pub overdue: Duration,
    /// Steps that wait for a message, one for each protocol.
    pub listens: Vec<ProtocolAsk>,
    /// A stream of events that it waits for, instead of all else.
    pub stream: Option<StreamAsk>,
}

/// What a script wants of a request with [`HttpOptions::is_stream`].
#[derive(Debug, Clone, Copy)]
pub struct StreamAsk {
    /// The ID of its operation.
    pub id: u64,
    /// False if the response is to be closed.
    pub goes_on: bool,
}

/// A part of a stream of server-sent events.
#[derive(Debug)]
pub enum StreamPart {
    /// The headers have arrived.
    Head,
    /// The lines of an event.
    Event(Vec<String>),
}

/// A step of another protocol, as test files have it.
#[derive(Debug)]
pub struct ProtocolAsk {
    /// Its name.
    pub protocol: String,
    /// Its keys.
    pub keys: Value,
    /// Roughly the memory that they take.
    pub bytes: usize,
    /// Maximum time.
    pub timeout: Duration,
    /// For each key that names files: their names, and their keys among the files of the script.
    pub files: Vec<(String, Vec<(String, String)>)>,
    /// The cookie jar, unless it is that of the VU.
    pub jar: Option<JarSlot>,
}

/// What came of a [`ProtocolAsk`].
#[derive(Debug, Default)]
pub struct CallAnswer {
    /// Why it failed; empty if it did not.
    pub error: String,
    /// Whether there was no answer in time.
    pub is_late: bool,
    /// The status in the terms of the protocol.
    pub status: Option<u16>,
    /// The answer, if there is one.
    pub body: Option<Vec<u8>>,
    /// Whether the answer is no text.
    pub is_binary: bool,
    /// Whether the step cannot be taken as it is written, so that nothing was sent.
    pub is_mistake: bool,
    /// What the protocol says before the answer.
    pub headers: Vec<(String, String)>,
    /// What it says afterwards.
    pub trailers: Vec<(String, String)>,
    /// Bytes sent and received.
    pub traffic: [u64; 2],
    /// Values of the protocol's own metrics, by name. Times are in seconds.
    pub values: Vec<(&'static str, f64)>,
    /// Values that a later one with the same number replaces.
    pub provisional: Vec<(u64, &'static str, f64)>,
    /// Why the body cannot be read.
    pub unreadable: Option<String>,
    /// What a listen has heard.
    pub event: Option<ProtocolEvent>,
    /// How long the step took.
    pub took: Duration,
}

/// What has happened on a connection of a script.
#[derive(Debug, Clone, Copy)]
pub struct ProtocolEvent {
    /// The number that the script gave it.
    pub connection: u64,
    /// A `HostEventKind` of `js/host.d.ts`.
    pub kind: &'static str,
    /// The code of its end.
    pub code: Option<u16>,
}

/// A cookie that a script sets.
#[derive(Debug)]
pub struct NewCookie {
    /// Any text, even none.
    pub name: String,
    /// Any text: it is cleaned when it is sent.
    pub value: String,
    /// As in a `set-cookie` header, each after a semicolon.
    pub attributes: String,
}

/// Room for the cookies of a `new http.CookieJar()`. They are freed when the script drops the jar.
#[derive(Debug, Clone, Default)]
pub struct JarSlot(Rc<OnceCell<Box<dyn Any>>>);

impl JarSlot {
    /// What the host keeps here, created on first use; `None` if it used another type before.
    #[must_use]
    pub fn contents<T: Any + Default>(&self) -> Option<&T> {
        self.0.get_or_init(|| Box::<T>::default()).downcast_ref()
    }
}

/// What a script does with a cookie jar.
#[derive(Debug)]
pub enum CookieAsk {
    /// Looks for the cookies of the URL.
    Get,
    /// Adds one.
    Set(Box<NewCookie>),
    /// Removes the URL's cookies of a name.
    Remove(String),
}

/// The answer to an [`Ask`].
#[derive(Debug)]
pub enum Reply {
    /// It is done.
    Done,
    /// The answers to all requests, in their order. Boxed: moving them would make the stack of each VU a
    /// page larger.
    Http(Vec<Box<HttpAnswer>>),
    /// Names and values.
    Cookies(Vec<(String, String)>),
    /// What came of a step.
    Call(Box<CallAnswer>),
    /// It cannot be done.
    Refused(String),
    /// The operation with this ID has ended, with the reply to the same call if it had blocked.
    Ended(u64, Box<Reply>),
    /// A listen of a [`Wait`] has ended.
    Heard(Box<CallAnswer>),
    /// The next part of the stream of a [`Wait`].
    Part(StreamPart),
}

impl Reply {
    /// Roughly the memory of its responses.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Http(answers) => answers.iter().map(|answer| answer.bytes()).sum(),
            Self::Call(answer) | Self::Heard(answer) => answer.body.as_ref().map_or(0, Vec::len),
            Self::Ended(_, reply) => reply.bytes(),
            Self::Done | Self::Part(_) | Self::Cookies(_) | Self::Refused(_) => 0,
        }
    }
}

/// A request as the script wants it.
#[derive(Debug, Clone, Default)]
pub struct HttpRequest {
    /// The method, as it is written.
    pub method: String,
    /// Absolute URL.
    pub url: String,
    /// The body.
    pub body: Vec<u8>,
    /// What only some requests have.
    pub more: Option<Box<HttpOptions>>,
}

impl HttpRequest {
    /// Roughly the memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        let options = self.more.as_ref().map_or(0, |more| {
            let cookies = more.cookies.iter().map(|(name, value, _)| name.len() + value.len());
            let pairs = more.headers.iter().chain(&more.tags);
            pairs.map(|(name, value)| name.len() + value.len()).chain(cookies).sum()
        });
        self.method.len() + self.url.len() + self.body.len() + options
    }
}

/// What only some requests have.
#[derive(Debug, Clone, Default)]
pub struct HttpOptions {
    /// Name under which it is counted, instead of its URL.
    pub name: Option<String>,
    /// Headers.
    pub headers: Vec<(String, String)>,
    /// Cookies; the last field says whether one replaces that of the jar.
    pub cookies: Vec<(String, String, bool)>,
    /// The cookie jar, unless it is that of the VU.
    pub jar: Option<JarSlot>,
    /// Tags of its metrics.
    pub tags: Vec<(String, String)>,
    /// Maximum time.
    pub timeout: Option<Duration>,
    /// Whether a failure throws an exception, whatever the options say.
    pub throws: Option<bool>,
    /// Maximum number of redirects.
    pub redirects: Option<u32>,
    /// `basic` or `digest`, with the user and the password of the URL.
    pub auth: Option<String>,
    /// Encodings of the body, in their order.
    pub compression: Option<String>,
    /// What becomes of the response's body.
    pub body_as: Option<BodyAs>,
    /// Whether the script reads the response as server-sent events while it arrives.
    pub is_stream: bool,
    /// The statuses of responses that did not fail, as ranges; empty if nothing counts as failed.
    pub expected: Option<Vec<(u16, u16)>>,
}

/// What a script gets of a response's body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BodyAs {
    /// Text.
    #[default]
    Text,
    /// An `ArrayBuffer`.
    Binary,
    /// Nothing.
    Nothing,
}

/// What came of a request.
#[derive(Debug, Default)]
pub struct HttpAnswer {
    /// The request.
    pub request: HttpRequest,
    /// URL of the last request, after redirects.
    pub url: String,
    /// The status, 0 if there is no response.
    pub status: u16,
    /// Status line and headers.
    pub head: Vec<u8>,
    /// The body, decompressed.
    pub body: Vec<u8>,
    /// Whether the script gets the body.
    pub body_as: BodyAs,
    /// Whether the body was too large to keep all of it.
    pub is_cut: bool,
    /// Why there is no response.
    pub error: String,
    /// The same as a number.
    pub error_code: u16,
    /// The address that answered.
    pub remote: Option<std::net::SocketAddr>,
    /// The version and the cipher suite of TLS, as rustls names them.
    pub tls: Option<(&'static str, &'static str)>,
    /// The cookies that were sent.
    pub sent_cookies: String,
    /// How long it took.
    pub timings: Timings,
}

impl HttpAnswer {
    /// Roughly the memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        self.body.len() + self.head.len() + self.request.bytes()
    }
}

/// Durations of a request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Timings {
    /// Until there was a connection.
    pub blocked: Duration,
    /// To connect.
    pub connecting: Duration,
    /// Of the TLS handshake.
    pub tls: Duration,
    /// To send the request.
    pub sending: Duration,
    /// From then to the first byte of the response.
    pub waiting: Duration,
    /// From then to its last byte.
    pub receiving: Duration,
}

impl Timings {
    /// Sending, waiting and receiving.
    #[must_use]
    pub fn duration(&self) -> Duration {
        self.sending + self.waiting + self.receiving
    }
}
