//! Ways to a receiver, and what happens when it is away.

use std::ffi::OsString;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use hyperscale_net::{Dialer, Origin, Targets};
use hyperscale_plan::{NetSettings, Secrets};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use url::Url;

use crate::Format;
use crate::figures::{Batch, Sent};

/// How long a receiver may take for an answer.
const ANSWER: Duration = Duration::from_secs(10);
/// Between tries, at first and at most.
const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Answers say next to nothing.
const ANSWER_BYTES_MAX: usize = 16 << 10;
/// Seconds that a message may have, if a receiver was away.
const TOGETHER_MAX: usize = 60;
/// A header for receivers that want one, such as `Token abc`.
const AUTHORIZATION_VARIABLE: &str = "HYPERSCALE_OUT_AUTHORIZATION";

/// The way to a receiver.
pub(crate) enum Way {
    Http {
        method: Method,
        url: Url,
        headers: HeaderMap,
    },
    Udp(String),
    Tcp(String),
    File(PathBuf),
    Stdout,
    #[cfg_attr(
        not(any(feature = "kafka", feature = "parquet", feature = "sql")),
        expect(dead_code, reason = "only optional outputs use it")
    )]
    Own(Box<dyn Receiver>),
}

pub(crate) type Sending<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + 'a>>;

/// A receiver with a protocol of its own. It gets lines of JSON.
pub(crate) trait Receiver: Send {
    /// Seconds that it wants together, if a test takes so long.
    fn at_once(&self) -> usize {
        1
    }

    /// Sends lines, perhaps not for the first time.
    fn send<'a>(&'a mut self, lines: &'a [u8]) -> Sending<'a>;
}

impl Way {
    pub(crate) fn url(place: &str) -> Result<Url, String> {
        match Url::parse(place) {
            Ok(url) if matches!(url.scheme(), "http" | "https") && url.host_str().is_some() => {
                Ok(url)
            }
            _ if place.contains("://") => Err(format!("`{place}` is not an HTTP address")),
            _ => Err(format!("`{place}` is not a URL; write http://{place}")),
        }
    }

    /// Over HTTP, with these headers and what the receiver wants to know of the sender.
    pub(crate) fn http(url: Url, own: &[(&'static str, &'static str)]) -> Result<Self, String> {
        let given = std::env::var_os(AUTHORIZATION_VARIABLE).map(OsString::into_encoded_bytes);
        Self::http_as(given, url, own)
    }

    /// The same, with this `authorization` or that of the URL.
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
        Ok(Self::Http { method: Method::POST, url, headers })
    }

    /// A file, or standard output as `-`.
    pub(crate) fn file(place: &str) -> Self {
        if place == "-" { Self::Stdout } else { Self::File(PathBuf::from(place)) }
    }

    /// `HOST` or `HOST:PORT`.
    pub(crate) fn address(place: &str, port: u16) -> Result<String, String> {
        let is_whole = place.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        match place {
            _ if place.is_empty() || place.contains("//") => {
                Err(format!("invalid address `{place}`; write HOST:{port}"))
            }
            _ if is_whole => Ok(place.to_owned()),
            _ => Ok(format!("{place}:{port}")),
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

    /// The reason if nothing else went wrong.
    fn failed_if_first(&self, why: &str) {
        let mut error = self.error.lock().unwrap_or_else(PoisonError::into_inner);
        error.get_or_insert_with(|| why.to_owned());
    }

    fn failed(&self, name: &str, why: &str) {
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
    /// How long what waits may take.
    pub(crate) within: Duration,
    /// How it ended, if that is known.
    pub(crate) summary: Option<Arc<Value>>,
}

/// Why a message did not arrive.
pub(crate) enum Failure {
    /// It may work later.
    Passing(String),
    /// The receiver will never take this message.
    Lasting(String),
}

/// An open way.
struct Line {
    way: Way,
    dialer: Dialer,
    tcp: Option<TcpStream>,
    file: Option<tokio::fs::File>,
}

/// Sends what comes, until nothing more does. What is left at the end has only so much time.
pub(crate) async fn run(
    name: String,
    mut format: Box<dyn Format>,
    way: Way,
    mut waiting: mpsc::Receiver<Arc<Batch>>,
    stats: Arc<Stats>,
    end: watch::Receiver<Option<End>>,
) {
    let settings = NetSettings::default();
    let targets = Rc::new(Targets::default());
    let dialer = Dialer::new(name.clone(), &settings, &Secrets::default(), &targets);
    let mut line = Line { way, dialer, tcp: None, file: None };
    let mut ended = end.clone();
    let mut is_late = std::pin::pin!(async move {
        let within = ended.wait_for(Option::is_some).await;
        match within.ok().and_then(|end| end.as_ref().map(|end| end.within)) {
            Some(within) => sleep(within).await,
            None => std::future::pending().await,
        }
    });
    // A slow receiver gets what has come meanwhile at once.
    let most = if format.can_join() { TOGETHER_MAX } else { 1 };
    let wanted = if let Way::Own(receiver) = &line.way { receiver.at_once() } else { 1 };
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
            arrived = deliver(&name, &mut line, &messages, &stats) => arrived,
            () = &mut is_late => {
                // Nobody waits any longer.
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
            arrived = deliver(&name, &mut line, &messages, &stats) => arrived,
            () = &mut is_late => false,
        };
        stats.has_lost_end.store(!arrived, Ordering::Relaxed);
    }
}

/// A sum never takes the place of the seconds that a receiver has, but whatever counts up hears of it.
pub(crate) fn messages_of(format: &mut dyn Format, batch: &Batch) -> Vec<Vec<u8>> {
    let messages = format.encode(batch);
    if batch.sent == Sent::Finer { Vec::new() } else { messages }
}

/// Tries until the receiver has it, or refuses it.
async fn deliver(name: &str, line: &mut Line, messages: &[Vec<u8>], stats: &Stats) -> bool {
    for message in messages.iter().filter(|message| !message.is_empty()) {
        let mut pause = RETRY_FIRST;
        loop {
            let started = Instant::now();
            match timeout(ANSWER, line.send(message)).await {
                Ok(Ok(())) => {
                    stats.fails.store(false, Ordering::Relaxed);
                    break;
                }
                Ok(Err(Failure::Lasting(why))) => {
                    stats.failed(name, &why);
                    return false;
                }
                Ok(Err(Failure::Passing(why))) => stats.failed(name, &why),
                Err(_late) => stats.failed(name, "the receiver does not respond"),
            }
            (line.tcp, line.file) = (None, None);
            tracing::debug!(output = name, took = ?started.elapsed(), ?pause, "trying again");
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }
    true
}

impl Line {
    async fn send(&mut self, message: &[u8]) -> Result<(), Failure> {
        let passing = |error: std::io::Error| Failure::Passing(error.to_string());
        match &mut self.way {
            Way::Http { method, url, headers } => {
                request(&self.dialer, method, url, headers, message).await
            }
            Way::Udp(address) => {
                let local = if address.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" };
                let socket = UdpSocket::bind(local).await.map_err(passing)?;
                socket.send_to(message, &*address).await.map(drop).map_err(passing)
            }
            Way::Tcp(address) => {
                let stream = match &mut self.tcp {
                    Some(stream) => stream,
                    none => none.insert(TcpStream::connect(&*address).await.map_err(passing)?),
                };
                stream.write_all(message).await.map_err(passing)
            }
            Way::File(path) => {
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
                                .map_err(passing)?,
                        )
                    }
                };
                file.write_all(message).await.map_err(passing)?;
                file.flush().await.map_err(passing)
            }
            Way::Stdout => {
                let mut stdout = tokio::io::stdout();
                stdout.write_all(message).await.map_err(passing)?;
                stdout.flush().await.map_err(passing)
            }
            Way::Own(receiver) => receiver.send(message).await,
        }
    }
}

async fn request(
    dialer: &Dialer,
    method: &Method,
    url: &Url,
    headers: &HeaderMap,
    message: &[u8],
) -> Result<(), Failure> {
    let passing = |error: &dyn std::fmt::Display| Failure::Passing(error.to_string());
    let is_tls = url.scheme() == "https";
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let port = url.port_or_known_default().unwrap_or(80);
    let opened = dialer.dial(&Origin { is_tls, host, port }, &[b"http/1.1"]).await;
    let (stream, _) = opened.map_err(|failure| Failure::Passing(failure.message))?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| passing(&error))?;
    let carrier = tokio::task::spawn_local(connection);
    let request = Request::builder()
        .method(method)
        .uri(&url[url::Position::BeforePath..url::Position::AfterQuery])
        .header(HOST, &url[url::Position::BeforeHost..url::Position::AfterPort])
        .body(Full::new(Bytes::copy_from_slice(message)));
    let mut request = request.map_err(|error| Failure::Lasting(error.to_string()))?;
    request.headers_mut().extend(headers.clone());
    let answer = sender.send_request(request).await.map_err(|error| passing(&error))?;
    let status = answer.status();
    let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
    carrier.abort();
    if status.is_success() {
        return Ok(());
    }
    let text = body.map(|body| String::from_utf8_lossy(&body.to_bytes()).trim().to_owned());
    let text = text.ok().filter(|text| !text.is_empty()).map(|text| format!(": {text}"));
    let why = format!("the receiver answered {status}{}", text.unwrap_or_default());
    let is_passing = status.is_server_error()
        || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT);
    Err(if is_passing { Failure::Passing(why) } else { Failure::Lasting(why) })
}
