//! Transports to receivers, and retries when they are unavailable.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use hyper::{Method, Request};
use hyperscale_net::{Dialer, Targets, control};
use hyperscale_plan::{NetSettings, Secrets};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use url::Url;

use crate::Format;
use crate::delivery::aws::Signer;
use crate::delivery::endpoint::{origin, take_headers};
use crate::delivery::failure::Failure;
use crate::delivery::response::ResponseRules;
use crate::live::batch::{AlreadySent, Batch};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds of the exponential backoff.
const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Elasticsearch responds with a few hundred bytes per row.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Number of rejections after which an extension counts as unsupported.
const EXTENSION_TRIES: u32 = 3;
/// Maximum number of seconds per message when catching up.
const BATCHES_PER_MESSAGE_MAX: usize = 60;
/// Holds the `authorization` header for receivers, such as `Token abc`.
const AUTHORIZATION_VARIABLE: &str = "HYPERSCALE_OUT_AUTHORIZATION";

/// How messages reach a receiver.
pub(crate) enum Transport {
    Http {
        method: Method,
        url: Url,
        headers: HeaderMap,
        rules: ResponseRules,
        signer: Option<Box<Signer>>,
    },
    Grpc {
        url: Url,
        headers: HeaderMap,
    },
    Udp(String),
    Tcp(String),
    File(PathBuf),
    Stdout,
    Custom(Box<dyn Receiver>),
    /// A receiver whose client cannot move between threads. This creates it on the output's own.
    #[cfg(any(feature = "kafka", feature = "sql"))]
    Local(Box<dyn Fn() -> Box<dyn LocalReceiver> + Send>),
}

pub(crate) type Sending<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + 'a>>;

/// A receiver with its own protocol. Its input is JSON lines.
pub(crate) trait Receiver: Send {
    /// Number of seconds to buffer before a send.
    fn at_once(&self) -> usize {
        1
    }

    /// Whether its destination is a file.
    fn is_file(&self) -> bool {
        false
    }

    /// Sends lines. The call may be a retry.
    fn send<'a>(&'a mut self, lines: &'a [u8], dialer: &'a Dialer) -> Sending<'a>;
}

/// Like [`Receiver`], with a client of its own.
#[cfg(any(feature = "kafka", feature = "sql"))]
pub(crate) trait LocalReceiver {
    /// Sends lines. After an error or a timeout, the receiver is dropped.
    fn send<'a>(&'a mut self, lines: &'a [u8]) -> Sending<'a>;
}

impl Transport {
    pub(crate) fn url(destination: &str) -> Result<Url, String> {
        match Url::parse(destination) {
            Ok(url) if matches!(url.scheme(), "http" | "https") && url.host_str().is_some() => {
                Ok(url)
            }
            _ if destination.contains("://") => {
                Err(format!("`{destination}` is not an HTTP address"))
            }
            _ => Err(format!("`{destination}` is not a URL; write http://{destination}")),
        }
    }

    /// HTTP with these headers, a user agent, credentials from the environment or the URL, and the
    /// headers that the URL names.
    pub(crate) fn http(mut url: Url, own: &[(&'static str, &'static str)]) -> Result<Self, String> {
        let given = std::env::var_os(AUTHORIZATION_VARIABLE).map(OsString::into_encoded_bytes);
        let named = take_headers(&mut url)?;
        let mut transport = Self::http_as(given, url, own)?;
        if let Self::Http { headers, .. } = &mut transport {
            headers.extend(named);
        }
        Ok(transport)
    }

    /// Like [`Self::http`], with this `authorization` or else that of the URL.
    pub(crate) fn http_as(
        given: Option<Vec<u8>>,
        url: Url,
        own: &[(&'static str, &'static str)],
    ) -> Result<Self, String> {
        let own = own
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        let mut headers: HeaderMap = own.collect();
        let agent = concat!("hyperscale/", env!("CARGO_PKG_VERSION"));
        headers.insert(USER_AGENT, HeaderValue::from_static(agent));
        let basic = || {
            let [user, password] = [url.username(), url.password().unwrap_or_default()]
                .map(|part| percent_decode_str(part).decode_utf8_lossy());
            let pair = format!("{user}:{password}");
            let pair = base64::engine::general_purpose::STANDARD.encode(pair);
            (!url.username().is_empty()).then(|| format!("Basic {pair}").into_bytes())
        };
        if let Some(value) = given.or_else(basic) {
            let value = HeaderValue::from_bytes(&value)
                .map_err(|error| format!("{AUTHORIZATION_VARIABLE}: {error}"))?;
            headers.insert(AUTHORIZATION, value);
        }
        Ok(Self::Http {
            method: Method::POST,
            url,
            headers,
            rules: ResponseRules::Generic,
            signer: None,
        })
    }

    /// Sets how HTTP responses are interpreted.
    pub(crate) const fn with_rules(mut self, conventions: ResponseRules) -> Self {
        if let Self::Http { rules, .. } = &mut self {
            *rules = conventions;
        }
        self
    }

    /// A file, or standard output as `-`.
    pub(crate) fn file(destination: &str) -> Self {
        if destination == "-" { Self::Stdout } else { Self::File(PathBuf::from(destination)) }
    }

    /// `HOST` or `HOST:PORT`.
    pub(crate) fn address(destination: &str, port: u16) -> Result<String, String> {
        let is_whole =
            destination.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        match destination {
            _ if destination.is_empty() || destination.contains("//") => {
                Err(format!("invalid address `{destination}`; write HOST:{port}"))
            }
            _ if is_whole => Ok(destination.to_owned()),
            _ => Ok(format!("{destination}:{port}")),
        }
    }
}

/// What was sent, and what was not.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) sent: AtomicU64,
    pub(crate) dropped: AtomicU64,
    pub(crate) has_lost_end: AtomicBool,
    /// Whether the last try failed.
    pub(crate) fails: AtomicBool,
    error: Mutex<Option<String>>,
}

impl Stats {
    pub(crate) fn error(&self) -> Option<String> {
        self.error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records the error unless there is one already.
    fn failed_if_first(&self, why: &str) {
        let mut error = self.error.lock().unwrap_or_else(PoisonError::into_inner);
        error.get_or_insert_with(|| why.to_owned());
    }

    pub(crate) fn failed(&self, name: &str, why: &str) {
        self.fails.store(true, Ordering::Relaxed);
        let mut error = self.error.lock().unwrap_or_else(PoisonError::into_inner);
        if error.as_deref() != Some(why) {
            tracing::warn!(output = name, why, "cannot send figures");
            *error = Some(why.to_owned());
        }
    }
}

/// The end of a test.
#[derive(Debug, Clone)]
pub(crate) struct End {
    /// Time limit for sending what is still queued.
    pub(crate) within: Duration,
    /// How it ended, if that is known.
    pub(crate) summary: Option<Arc<Value>>,
}

/// A transport with its connection state.
pub(crate) struct Connection {
    transport: Transport,
    dialer: Dialer,
    tcp: Option<TcpStream>,
    file: Option<tokio::fs::File>,
    #[cfg(any(feature = "kafka", feature = "sql"))]
    local: Option<Box<dyn LocalReceiver>>,
    extension: Extension,
}

/// Whether the receiver supports the [extension](Format::extension) of a format.
#[derive(Clone, Copy)]
enum Extension {
    /// The format has none, or the receiver has accepted it: it is sent like any message.
    Known,
    Untried {
        warning: &'static str,
    },
    Unknown,
}

/// Sends batches until the channel closes, or until the time limit in `end` expires.
pub(crate) async fn run(
    name: String,
    mut format: Box<dyn Format>,
    transport: Transport,
    mut waiting: mpsc::Receiver<Arc<Batch>>,
    stats: Arc<Stats>,
    end: watch::Receiver<Option<End>>,
) {
    let settings = NetSettings::default();
    let targets = Rc::new(Targets::default());
    let dialer = Dialer::new(name.clone(), &settings, &Secrets::default(), &targets);
    let extension =
        format.extension().map_or(Extension::Known, |warning| Extension::Untried { warning });
    let mut connection = Connection { extension, ..Connection::new(transport, dialer) };
    let mut ended = end.clone();
    let mut is_late = std::pin::pin!(async move {
        let within = ended.wait_for(Option::is_some).await;
        match within.ok().and_then(|end| end.as_ref().map(|end| end.within)) {
            Some(within) => sleep(within).await,
            None => std::future::pending().await,
        }
    });
    // A slow receiver gets the queued batches in one message.
    let most = if format.can_join() { BATCHES_PER_MESSAGE_MAX } else { 1 };
    let wanted = if let Transport::Custom(receiver) = &connection.transport {
        receiver.at_once()
    } else {
        1
    };
    let mut batches = Vec::new();
    loop {
        let is_open = waiting.recv_many(&mut batches, most).await > 0;
        if is_open && batches.len() < wanted {
            continue;
        }
        if batches.is_empty() {
            break;
        }
        let count = batches.len() as u64;
        let mut messages: Vec<Vec<u8>> =
            batches.drain(..).flat_map(|batch| messages_of(&mut *format, &batch)).collect();
        if format.can_join() {
            messages = vec![messages.concat()];
        }
        let arrived = tokio::select! {
            arrived = deliver(&name, &mut connection, &messages, &stats) => arrived,
            () = &mut is_late => {
                // The time limit has expired.
                stats.dropped.fetch_add(count + waiting.len() as u64, Ordering::Relaxed);
                stats.failed_if_first("the receiver is too slow");
                return;
            }
        };
        let counter = if arrived { &stats.sent } else { &stats.dropped };
        counter.fetch_add(count, Ordering::Relaxed);
    }
    let summary = end.borrow().as_ref().and_then(|end| end.summary.clone());
    let messages = summary.map(|summary| format.end(&summary)).unwrap_or_default();
    if !messages.is_empty() {
        let arrived = tokio::select! {
            arrived = deliver(&name, &mut connection, &messages, &stats) => arrived,
            () = &mut is_late => false,
        };
        stats.has_lost_end.store(!arrived, Ordering::Relaxed);
    }
}

/// A merged window must not overwrite the seconds that a receiver has, but is still encoded to
/// update cumulative state.
pub(crate) fn messages_of(format: &mut dyn Format, batch: &Batch) -> Vec<Vec<u8>> {
    let messages = format.encode(batch);
    if batch.sent == AlreadySent::Finer { Vec::new() } else { messages }
}

/// Returns whether the receiver accepted all messages that it supports. A rejected message does not
/// block the others.
async fn deliver(
    name: &str,
    connection: &mut Connection,
    messages: &[Vec<u8>],
    stats: &Stats,
) -> bool {
    let mut has_arrived = true;
    for (at, message) in messages.iter().enumerate().filter(|(_, message)| !message.is_empty()) {
        match if at + 1 == messages.len() { connection.extension } else { Extension::Known } {
            Extension::Known => {
                let sent = send_with_retries(name, connection, message, stats, None).await;
                has_arrived &= sent.inspect_err(|why| stats.failed(name, why)).is_ok();
            }
            Extension::Untried { warning } if has_arrived => {
                let sent =
                    send_with_retries(name, connection, message, stats, Some(EXTENSION_TRIES))
                        .await;
                let sent = sent.inspect_err(|why| tracing::warn!(output = name, why, "{warning}"));
                connection.extension =
                    if sent.is_ok() { Extension::Known } else { Extension::Unknown };
            }
            // If the receiver rejects everything, its support for the extension stays unknown.
            Extension::Untried { .. } | Extension::Unknown => {}
        }
    }
    stats.fails.store(!has_arrived, Ordering::Relaxed);
    has_arrived
}

/// Retries until the receiver accepts or rejects a message. With `refusals_max`, that number of
/// retryable responses without `retry-after` also counts as a rejection.
pub(crate) async fn send_with_retries(
    name: &str,
    connection: &mut Connection,
    message: &[u8],
    stats: &Stats,
    refusals_max: Option<u32>,
) -> Result<(), String> {
    let (mut pause, mut refusals) = (RETRY_FIRST, 0);
    loop {
        let started = Instant::now();
        let mut asked = Duration::ZERO;
        match timeout(RESPONSE_TIMEOUT, connection.send(message)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(Failure::Permanent(why))) => return Err(why),
            Ok(Err(Failure::Busy { why, wait: None })) if refusals_max.is_some() => {
                refusals += 1;
                if Some(refusals) == refusals_max {
                    return Err(why);
                }
            }
            Ok(Err(Failure::Busy { why, wait })) => {
                stats.failed(name, &why);
                asked = wait.unwrap_or_default();
            }
            Ok(Err(Failure::Transient(why))) => stats.failed(name, &why),
            Err(_late) => stats.failed(name, "the receiver does not respond"),
        }
        (connection.tcp, connection.file) = (None, None);
        tracing::debug!(output = name, took = ?started.elapsed(), ?pause, ?asked, "trying again");
        sleep(pause.max(asked)).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}

/// Sends to the first address that does not refuse immediately, which only a local one can do.
/// Agents usually listen on IPv4.
async fn datagram(address: &str, message: &[u8]) -> Result<(), Failure> {
    let found = tokio::net::lookup_host(address).await;
    let mut found: Vec<_> = found.map_err(|error| Failure::Transient(error.to_string()))?.collect();
    found.sort_by_key(SocketAddr::is_ipv6);
    let mut failure = None;
    for address in found {
        let send = async {
            let local = if address.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" };
            let socket = UdpSocket::bind(local).await?;
            socket.connect(address).await?;
            socket.send(message).await?;
            socket.take_error()?.map_or(Ok(()), Err)
        };
        match send.await {
            Ok(()) => return Ok(()),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(match failure {
        // Do not retry: StatsD has no timestamps, so late values would count for the wrong time.
        Some(error) if error.kind() == ErrorKind::ConnectionRefused => {
            Failure::Permanent(error.to_string())
        }
        Some(error) => Failure::Transient(error.to_string()),
        None => Failure::Transient(format!("`{address}` has no address")),
    })
}

impl Connection {
    pub(crate) const fn new(transport: Transport, dialer: Dialer) -> Self {
        Self {
            transport,
            dialer,
            tcp: None,
            file: None,
            #[cfg(any(feature = "kafka", feature = "sql"))]
            local: None,
            extension: Extension::Known,
        }
    }

    async fn send(&mut self, message: &[u8]) -> Result<(), Failure> {
        let transient = |error: std::io::Error| Failure::Transient(error.to_string());
        match &mut self.transport {
            Transport::Http { method, url, headers, rules, signer } => {
                let mut headers = headers.clone();
                if let Some(signer) = signer {
                    signer.sign(method, url, &mut headers, message).map_err(Failure::Permanent)?;
                }
                request(&self.dialer, method, url, headers, *rules, message).await
            }
            Transport::Grpc { url, headers } => {
                crate::delivery::grpc::call(&self.dialer, url, headers, message).await
            }
            Transport::Udp(address) => datagram(address, message).await,
            Transport::Tcp(address) => {
                let stream = match &mut self.tcp {
                    Some(stream) => stream,
                    none => none.insert(TcpStream::connect(&*address).await.map_err(transient)?),
                };
                stream.write_all(message).await.map_err(transient)
            }
            Transport::File(path) => {
                let file = match &mut self.file {
                    Some(file) => file,
                    none => {
                        let mut options = tokio::fs::OpenOptions::new();
                        none.insert(
                            options
                                .create(true)
                                .append(true)
                                .open(&*path)
                                .await
                                .map_err(transient)?,
                        )
                    }
                };
                file.write_all(message).await.map_err(transient)?;
                file.flush().await.map_err(transient)
            }
            Transport::Stdout => {
                let mut stdout = tokio::io::stdout();
                stdout.write_all(message).await.map_err(transient)?;
                stdout.flush().await.map_err(transient)
            }
            Transport::Custom(receiver) => receiver.send(message, &self.dialer).await,
            #[cfg(any(feature = "kafka", feature = "sql"))]
            Transport::Local(create) => {
                let mut receiver = self.local.take().unwrap_or_else(create);
                receiver.send(message).await?;
                self.local = Some(receiver);
                Ok(())
            }
        }
    }
}

async fn request(
    dialer: &Dialer,
    method: &Method,
    url: &Url,
    headers: HeaderMap,
    rules: ResponseRules,
    message: &[u8],
) -> Result<(), Failure> {
    let transient = |error: &dyn std::fmt::Display| Failure::Transient(error.to_string());
    let opened = dialer.dial(&origin(url), &[b"http/1.1"]).await;
    let (stream, _) = opened.map_err(|failure| Failure::Transient(failure.message))?;
    let request = Request::builder()
        .method(method)
        .uri(&url[url::Position::BeforePath..url::Position::AfterQuery])
        .header(HOST, &url[url::Position::BeforeHost..url::Position::AfterPort])
        .body(Bytes::copy_from_slice(message));
    let mut request = request.map_err(|error| Failure::Permanent(error.to_string()))?;
    request.headers_mut().extend(headers);
    let response = control::send(stream, request).await.map_err(|error| transient(&error))?;
    let (head, body) = response.into_parts();
    // If the body cannot be read, the status alone decides.
    let body = control::read(body, RESPONSE_BYTES_MAX).await.unwrap_or_default();
    rules.classify(head.status, &head.headers, &body)
}
