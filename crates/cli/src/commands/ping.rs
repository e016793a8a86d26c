//! `hyperscale ping`: sends one request with the code that sends load, and shows every detail.
//!
//! A failure names its phase: resolve, connect, tls, or exchange. A response with any status counts
//! as success.

mod step;

use std::cell::RefCell;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{
    Failure as NetFailure, Origin, SCRATCH_BYTES, Session, Stream, probe_connector,
};
use hyperscale_plan::{Tls, redact_credentials};
use hyperscale_protocol::{Answer, Keep, KeptResponse, Trace};
use hyperscale_protocol_http::{Connection, Redirect};
use hyperscale_results::{bytes, duration, plain};
use serde::Serialize;
use url::Url;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use crate::console::print::{print, print_json};
use crate::exit::{Exit, Failure};
use crate::flags::values;
use crate::input::source;
use crate::running::reach::tls_hint;

const REDIRECTS_MAX: usize = 10;

/// Only the size of the body is shown.
const BODY_BYTES_KEPT: usize = 0;

/// Flags of `ping`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale ping https://127.0.0.1:8443/ --insecure
  hyperscale ping http://127.0.0.1:8080/orders -m POST -b '{\"id\":1}' -H 'content-type: application/json'
  hyperscale ping http://127.0.0.1:8080/ --follow --output json
  hyperscale ping redis://127.0.0.1:6379   # also ws://, grpc://, postgres://, mqtt://, smtp://, …")]
pub(crate) struct PingArgs {
    /// URL to send the request to
    pub(crate) url: String,
    /// Request method
    #[arg(long, short = 'm', value_name = "METHOD", default_value = "GET")]
    pub(crate) method: String,
    /// Request header, such as 'accept: text/html'; repeatable
    #[arg(long = "header", short = 'H', value_name = "NAME: VALUE")]
    pub(crate) headers: Vec<String>,
    /// Request body, or @FILE to read it from
    #[arg(long, short = 'b', value_name = "TEXT|@FILE")]
    pub(crate) body: Option<String>,
    /// Skip TLS certificate verification
    #[arg(long, short_alias = 'k')]
    pub(crate) insecure: bool,
    /// Follow up to 10 redirects
    #[arg(long)]
    pub(crate) follow: bool,
    /// Timeout for each phase of the request, such as connecting
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration)]
    pub(crate) timeout: Duration,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

/// One request and its response.
#[derive(Debug, Default, Serialize)]
struct Hop {
    method: String,
    url: String,
    addresses: Vec<String>,
    resolve_us: Option<u128>,
    /// The connection error of each address that failed.
    refused: Vec<String>,
    address: Option<String>,
    connect_us: Option<u128>,
    tls: Option<TlsDetails>,
    tls_us: Option<u128>,
    request: Vec<String>,
    request_bytes: u64,
    status: Option<u16>,
    answer: Vec<String>,
    head_bytes: u64,
    body_bytes: u64,
    first_byte_us: Option<u128>,
    body_us: Option<u128>,
    total_us: Option<u128>,
    redirect: Option<String>,
    failure: Option<PhaseError>,
}

#[derive(Debug, Serialize)]
struct TlsDetails {
    version: String,
    cipher: String,
    alpn: Option<String>,
    verified: bool,
    certificates: Vec<Certificate>,
}

#[derive(Debug, Serialize)]
struct Certificate {
    subject: String,
    issuer: String,
    names: Vec<String>,
    not_before: String,
    not_after: String,
    days_left: i64,
}

#[derive(Debug, Clone, Serialize)]
struct PhaseError {
    phase: &'static str,
    why: String,
}

/// The request to send, which each redirect replaces.
struct PingRequest {
    method: String,
    url: Url,
    headers: Vec<(String, String)>,
    body: String,
}

#[expect(clippy::disallowed_methods, reason = "phases are measured, and nothing decides by it")]
fn now() -> Instant {
    Instant::now()
}

pub(crate) async fn ping(args: PingArgs) -> Result<Exit, Failure> {
    let url = url_of(&args)?;
    let mut hops = Vec::new();
    if let Some(call) = hyperscale_protocols::ALL.ping(&url) {
        let call =
            call.map_err(|why| Failure::new(Exit::Invalid, format!("{}://: {why}", url.scheme())))?;
        let hop = step::ping(&url, call, &args).await;
        if args.output == "text" {
            print(&shown(&hop))?;
        }
        hops.push(hop);
    } else {
        requests(wanted(url, &args)?, &args, &mut hops).await?;
    }
    if args.output == "json" {
        print_json(&hops)?;
    }
    match hops.last().and_then(|hop| hop.failure.clone()) {
        None => Ok(Exit::Passed),
        Some(PhaseError { phase, why }) => {
            Err(Failure::new(Exit::NoResponse, format!("{phase} failed: {why}")))
        }
    }
}

/// Sends an HTTP request and follows its redirects.
async fn requests(
    mut wanted: PingRequest,
    args: &PingArgs,
    hops: &mut Vec<Hop>,
) -> Result<(), Failure> {
    loop {
        let (hop, next) = send_one(&wanted, args).await;
        if args.output == "text" {
            print(&shown(&hop))?;
        }
        hops.push(hop);
        let Some(next) = next else { return Ok(()) };
        if hops.len() > REDIRECTS_MAX {
            let message = format!("there are more than {REDIRECTS_MAX} redirects");
            return Err(Failure::new(Exit::NoResponse, message));
        }
        print_gap(args)?;
        wanted = next;
    }
}

fn print_gap(args: &PingArgs) -> Result<(), Failure> {
    if args.output == "text" { print("") } else { Ok(()) }
}

fn url_of(args: &PingArgs) -> Result<Url, Failure> {
    let text =
        if args.url.contains("://") { args.url.clone() } else { format!("http://{}", args.url) };
    let url = Url::parse(&text).map_err(|error| {
        Failure::caused(
            Exit::Invalid,
            &format!("invalid URL `{}`", redact_credentials(&args.url)),
            &error,
        )
    })?;
    if url.host_str().is_none_or(str::is_empty) {
        return Err(Failure::new(Exit::Invalid, format!("the URL `{}` has no host", args.url)));
    }
    Ok(url)
}

fn wanted(url: Url, args: &PingArgs) -> Result<PingRequest, Failure> {
    let invalid = |message: String| Err(Failure::new(Exit::Invalid, message));
    if !matches!(url.scheme(), "http" | "https") {
        let known = hyperscale_protocols::ALL.specs().flat_map(|spec| spec.schemes);
        let known = known.copied().collect::<Vec<_>>().join(", ");
        return invalid(format!("no protocol for `{}://`; try http, https, {known}", url.scheme()));
    }
    let is_token = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
    };
    if !is_token(&args.method) {
        return invalid(format!("invalid method `{}`", args.method));
    }
    let headers = source::headers(&args.headers)?;
    for (name, value) in &headers {
        if !is_token(name) || value.chars().any(|c| c.is_control() && c != '\t') {
            return invalid(format!("invalid header `{}`", plain(&format!("{name}: {value}"))));
        }
    }
    let body = match args.body.as_deref().map(|body| (body, body.strip_prefix('@'))) {
        Some((_, Some(path))) => std::fs::read_to_string(path).map_err(|error| {
            Failure::caused(Exit::Io, &format!("cannot read the body from {path}"), &error)
        })?,
        Some((text, None)) => text.to_owned(),
        None => String::new(),
    };
    let method = args.method.to_ascii_uppercase();
    Ok(PingRequest { method, url, headers, body })
}

/// Sends one request. Also returns the next one, if there is a redirect to follow.
async fn send_one(wanted: &PingRequest, args: &PingArgs) -> (Hop, Option<PingRequest>) {
    let mut hop =
        Hop { method: wanted.method.clone(), url: wanted.url.to_string(), ..Hop::default() };
    match exchange(wanted, args, &mut hop).await {
        Ok(()) => {}
        Err(failure) => hop.failure = Some(failure),
    }
    let Some(location) = hop.redirect.as_ref().filter(|_| args.follow) else {
        return (hop, None);
    };
    match redirected(wanted, hop.status, location) {
        Ok(next) => (hop, next),
        Err(failure) => {
            hop.failure = Some(failure);
            (hop, None)
        }
    }
}

/// The request that a redirect asks for, if the response is one.
fn redirected(
    wanted: &PingRequest,
    status: Option<u16>,
    location: &str,
) -> Result<Option<PingRequest>, PhaseError> {
    let Some(status) = status.filter(|status| Redirect::is_status(*status)) else {
        return Ok(None);
    };
    let redirect = Redirect::new(&wanted.method, &wanted.url, status, &plain_text(location))
        .map_err(|error| PhaseError { phase: "redirect", why: error.to_string() })?;
    let headers = wanted.headers.iter().filter(|(name, _)| redirect.keeps_header(name));
    Ok(Some(PingRequest {
        method: redirect.method(&wanted.method).to_owned(),
        headers: headers.cloned().collect(),
        body: if redirect.keeps_body() { wanted.body.clone() } else { String::new() },
        url: redirect.url,
    }))
}

async fn exchange(wanted: &PingRequest, args: &PingArgs, hop: &mut Hop) -> Result<(), PhaseError> {
    let begin = now();
    let is_tls = wanted.url.scheme() == "https";
    let host = wanted.url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let port = wanted.url.port_or_known_default().unwrap_or(80);
    let addresses = resolve(&host, port, args.timeout).await?;
    hop.resolve_us = Some(begin.elapsed().as_micros());
    hop.addresses = addresses.iter().map(|address| address.ip().to_string()).collect();
    let connector = if is_tls {
        let settings = Tls { insecure: args.insecure, ..Tls::default() };
        let connector = probe_connector(&settings);
        Some(connector.map_err(|error| PhaseError { phase: "tls", why: error.to_string() })?)
    } else {
        None
    };
    let origin = Rc::new(Origin { is_tls, host, port });
    let timeouts = (args.timeout, args.timeout);
    let mut opened = None;
    for address in addresses {
        hop.address = Some(address.to_string());
        let open = Stream::open(&origin, address, connector.as_ref(), timeouts);
        match open.await {
            Ok(connection) => {
                opened = Some(connection);
                break;
            }
            Err(NetFailure { outcome: Outcome::Connect, message, .. }) => hop.refused.push(message),
            Err(NetFailure { message, kind, .. }) => {
                let hint = tls_hint(kind);
                return Err(PhaseError { phase: "tls", why: format!("{message}{hint}") });
            }
        }
    }
    let Some((stream, times)) = opened else {
        hop.address = None;
        return Err(PhaseError { phase: "connect", why: hop.refused.join("; ") });
    };
    hop.connect_us = Some(times.connect.as_micros());
    hop.tls_us = times.tls.map(|time| time.as_micros());
    hop.tls = stream.session().map(|session| tls_details(session, !args.insecure));
    let (request, lines) = rendered(wanted);
    (hop.request, hop.request_bytes) = (lines, request.len() as u64);
    let mut connection = Connection::new(stream, &origin);
    let scratch = RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice());
    let (trace, mut kept) = (Trace::default(), KeptResponse::default());
    let is_head = wanted.method == "HEAD";
    let sent = now();
    let answer = {
        let keep = Keep::All(BODY_BYTES_KEPT);
        let mut answer = Answer::new(&trace, keep, &mut kept, None);
        let exchange = connection.exchange(
            &request,
            hyperscale_protocol_http::Tail::default(),
            is_head,
            &scratch,
            &mut answer,
        );
        tokio::time::timeout(args.timeout, exchange).await
    };
    let first_byte = trace.first_byte.get();
    hop.first_byte_us = first_byte.map(|at| at.duration_since(sent).as_micros());
    hop.status = trace.status.get();
    let head = String::from_utf8_lossy(&kept.head).into_owned();
    hop.answer = head.lines().filter(|line| !line.is_empty()).map(plain_text).collect();
    hop.head_bytes = kept.head.len() as u64;
    hop.body_bytes = trace.bytes_in.get().saturating_sub(hop.head_bytes);
    match answer {
        Ok(Ok(answer)) => {
            hop.body_us = first_byte.map(|at| at.elapsed().as_micros());
            hop.total_us = Some(begin.elapsed().as_micros());
            hop.redirect = answer.location().map(str::to_owned);
            Ok(())
        }
        Ok(Err(lost)) => Err(PhaseError { phase: "exchange", why: lost.message }),
        Err(_late) => {
            let within = duration(args.timeout);
            let what = if first_byte.is_some() {
                format!("the response did not end within {within}")
            } else {
                format!("no response within {within}")
            };
            Err(PhaseError { phase: "exchange", why: what })
        }
    }
}

fn plain_text(text: &str) -> String {
    plain(text).to_string()
}

async fn resolve(host: &str, port: u16, timeout: Duration) -> Result<Vec<SocketAddr>, PhaseError> {
    let failure = |why: String| PhaseError { phase: "resolve", why };
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let found = match tokio::time::timeout(timeout, tokio::net::lookup_host((host, port))).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => return Err(failure(format!("cannot resolve `{host}`: {error}"))),
        Err(_late) => {
            return Err(failure(format!("cannot resolve `{host}` within {}", duration(timeout))));
        }
    };
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for address in found {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if addresses.is_empty() {
        return Err(failure(format!("`{host}` has no address")));
    }
    Ok(addresses)
}

/// The request's bytes, and its lines for display.
fn rendered(wanted: &PingRequest) -> (Vec<u8>, Vec<String>) {
    let url = &wanted.url;
    let query = url.query().map_or(String::new(), |query| format!("?{query}"));
    let port = url.port().map_or(String::new(), |port| format!(":{port}"));
    let mut lines = vec![format!("{} {}{query} HTTP/1.1", wanted.method, url.path())];
    let own = [
        ("host", format!("{}{port}", url.host_str().unwrap_or_default())),
        ("user-agent", format!("hyperscale/{}", env!("CARGO_PKG_VERSION"))),
        ("accept", "*/*".to_owned()),
        ("connection", "close".to_owned()),
    ];
    let is_given = |name: &str| wanted.headers.iter().any(|(given, _)| given == name);
    for (name, value) in own {
        if !is_given(name) {
            lines.push(format!("{name}: {value}"));
        }
    }
    lines.extend(wanted.headers.iter().map(|(name, value)| format!("{name}: {value}")));
    if !wanted.body.is_empty() && !is_given("content-length") {
        lines.push(format!("content-length: {}", wanted.body.len()));
    }
    let bytes = format!("{}\r\n\r\n{}", lines.join("\r\n"), wanted.body).into_bytes();
    (bytes, lines.iter().map(|line| masked(line)).collect())
}

/// Hides the credentials in a header line.
fn masked(line: &str) -> String {
    match line.split_once(": ") {
        Some((name @ ("authorization" | "cookie" | "proxy-authorization"), _)) => {
            format!("{name}: ********")
        }
        Some(_) | None => plain_text(line),
    }
}

fn tls_details(session: Session, verified: bool) -> TlsDetails {
    let certificates = session.chain.iter().map(|der| certificate(der)).collect();
    let Session { version, cipher, alpn, .. } = session;
    TlsDetails { version, cipher, alpn, verified, certificates }
}

fn certificate(der: &[u8]) -> Certificate {
    let Ok((_, read)) = X509Certificate::from_der(der) else {
        let unreadable = "unreadable".to_owned();
        return Certificate {
            subject: unreadable.clone(),
            issuer: unreadable,
            names: Vec::new(),
            not_before: String::new(),
            not_after: String::new(),
            days_left: 0,
        };
    };
    let mut names = Vec::new();
    if let Ok(Some(found)) = read.subject_alternative_name() {
        for name in &found.value.general_names {
            match name {
                GeneralName::DNSName(name) => names.push(plain_text(name)),
                GeneralName::IPAddress(bytes) => names.push(address(bytes)),
                _ => {}
            }
        }
    }
    let left =
        read.validity().not_after.timestamp() - x509_parser::time::ASN1Time::now().timestamp();
    Certificate {
        subject: plain_text(&read.subject().to_string()),
        issuer: plain_text(&read.issuer().to_string()),
        names,
        not_before: read.validity().not_before.to_string(),
        not_after: read.validity().not_after.to_string(),
        days_left: left.div_euclid(86_400),
    }
}

fn address(bytes: &[u8]) -> String {
    match (<[u8; 4]>::try_from(bytes), <[u8; 16]>::try_from(bytes)) {
        (Ok(four), _) => IpAddr::from(four).to_string(),
        (_, Ok(sixteen)) => IpAddr::from(sixteen).to_string(),
        _ => "unreadable".to_owned(),
    }
}

fn shown(hop: &Hop) -> String {
    let mut lines = vec![format!("{} {}", hop.method, hop.url)];
    let us = |us: Option<u128>| {
        let us = us.and_then(|us| u64::try_from(us).ok());
        us.map_or(String::new(), |us| duration(Duration::from_micros(us)))
    };
    let mut row = |name: &str, what: &str, time: String| {
        lines.push(format!("{name:<9} {what:<54} {time:>9}").trim_end().to_owned());
    };
    if hop.resolve_us.is_some() {
        row("resolve", &hop.addresses.join(", "), us(hop.resolve_us));
    }
    for refused in &hop.refused {
        row("connect", refused, String::new());
    }
    if let Some(address) = &hop.address {
        row("connect", address, us(hop.connect_us));
    }
    if let Some(tls) = &hop.tls {
        let alpn = tls.alpn.as_deref().unwrap_or("no ALPN");
        row("tls", &format!("{}, {}, {alpn}", tls.version, tls.cipher), us(hop.tls_us));
        if !tls.verified {
            row("", "certificate not verified (--insecure)", String::new());
        }
        for (at, one) in tls.certificates.iter().enumerate() {
            let number = at + 1;
            row("", &format!("{number}. {}, issued by {}", one.subject, one.issuer), String::new());
            let left = match one.days_left {
                days if days < 0 => format!("EXPIRED {} days ago", -days),
                days => format!("{days} days left"),
            };
            let valid = format!("   valid {} to {}, {left}", one.not_before, one.not_after);
            row("", &valid, String::new());
            if !one.names.is_empty() {
                row("", &format!("   for {}", one.names.join(", ")), String::new());
            }
        }
    }
    if !hop.request.is_empty() {
        row("request", &bytes(hop.request_bytes), String::new());
    }
    lines.extend(hop.request.iter().map(|line| format!("  > {line}")));
    if hop.status.is_some() {
        let sizes = format!("{} head, {} body", bytes(hop.head_bytes), bytes(hop.body_bytes));
        lines.push(format!("{:<9} {sizes}", "response"));
    }
    lines.extend(hop.answer.iter().map(|line| format!("  < {line}")));
    if hop.total_us.is_some() && hop.first_byte_us.is_none() {
        lines.push(format!("times     total {}", us(hop.total_us)));
    } else if hop.total_us.is_some() {
        lines.push(format!(
            "times     first byte {}, body {}, total {}",
            us(hop.first_byte_us),
            us(hop.body_us),
            us(hop.total_us)
        ));
    }
    if let Some(redirect) = &hop.redirect {
        lines.push(format!("redirect  {}", plain_text(redirect)));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::commands::{Args, Command};

    fn args(line: &[&str]) -> PingArgs {
        let line = ["hyperscale", "ping"].iter().chain(line);
        let Command::Ping(args) = Args::try_parse_from(line).unwrap().command else {
            panic!("not ping")
        };
        args
    }

    async fn hop_of(line: &[&str]) -> Hop {
        let args = args(line);
        send_one(&wanted(url_of(&args).unwrap(), &args).unwrap(), &args).await.0
    }

    async fn target(is_tls: bool) -> SocketAddr {
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let acceptor = is_tls.then(|| hyperscale_demo_server::acceptor(names).unwrap().0);
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let target = hyperscale_demo_server::Target::bind(any, acceptor).await.unwrap();
        let address = target.address().unwrap();
        tokio::spawn(target.serve());
        address
    }

    #[tokio::test]
    async fn png_01_every_phase_of_an_exchange_is_shown() {
        let address = target(true).await;
        let url = format!("https://{address}/json");

        let hop = hop_of(&[&url, "--insecure", "-H", "authorization: Bearer s3cret"]).await;

        assert!(hop.failure.is_none(), "{:?}", hop.failure);
        assert_eq!(hop.status, Some(200));
        let tls = hop.tls.as_ref().unwrap();
        assert_eq!((tls.version.as_str(), tls.certificates.len()), ("TLS 1.3", 1));
        assert!(tls.certificates[0].names.contains(&"127.0.0.1".to_owned()));
        let text = shown(&hop);
        for part in ["resolve", "connect", "tls", "> GET /json", "< HTTP/1.1 200", "first byte"] {
            assert!(text.contains(part), "{part} is missing in\n{text}");
        }
        assert!(!text.contains("s3cret"), "{text}");
    }

    #[tokio::test]
    async fn png_02_a_failure_names_its_phase() {
        let (plain, tls) = (target(false).await, target(true).await);
        let closed = {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            listener.local_addr().unwrap()
        };
        let silent = hyperscale_mock_server::MockServer::silent();
        let rows = [
            ("http://no-such-host.invalid/".to_owned(), "resolve"),
            (format!("http://{closed}/"), "connect"),
            (format!("https://{tls}/"), "tls"),
            (format!("https://{plain}/"), "tls"),
            (format!("http://{}/", silent.address()), "exchange"),
        ];
        for (url, phase) in rows {
            let hop = hop_of(&[&url, "--timeout", "200ms"]).await;

            let failure = hop.failure.unwrap_or_else(|| panic!("{url} answered"));
            assert_eq!(failure.phase, phase, "{url}: {}", failure.why);
            let is_plain = url.contains(&plain.to_string());
            assert_eq!(failure.why.contains("does not use TLS"), is_plain, "{}", failure.why);
        }
    }

    #[tokio::test]
    async fn servers_of_other_protocols_respond() {
        let address = target(false).await;
        let rows = [
            ("ws", ""),
            ("tcp", ""),
            ("udp", "ping"),
            ("redis", "[\"PING\"]"),
            ("grpc", r#"{"status":"UNKNOWN"}"#),
        ];
        for (scheme, wanted) in rows {
            let url = Url::parse(&format!("{scheme}://{address}")).unwrap();
            let call = hyperscale_protocols::ALL.ping(&url).unwrap().unwrap();

            let hop = step::ping(&url, call, &args(&[url.as_str()])).await;

            assert!(hop.failure.is_none(), "{scheme}: {:?}", hop.failure);
            assert_eq!(hop.answer.concat(), wanted, "{scheme}");
        }
    }

    #[test]
    fn png_03_redirects_to_other_origins_drop_credentials() {
        let args = args(&["http://a/x", "-m", "post", "-b", "hi", "-H", "authorization: Bearer t"]);
        let wanted = wanted(url_of(&args).unwrap(), &args).unwrap();
        let to = |status, location| redirected(&wanted, Some(status), location);

        let same = to(307, "/y").unwrap().unwrap();
        let other = to(302, "http://b/").unwrap().unwrap();

        assert_eq!(
            (same.method.as_str(), same.headers.len(), same.body.as_str()),
            ("POST", 1, "hi")
        );
        assert_eq!(
            (other.method.as_str(), other.headers.len(), other.body.as_str()),
            ("GET", 0, "")
        );
        assert!(to(200, "/y").unwrap().is_none());
        assert!(to(302, "ftp://b/").is_err() && to(302, "http://[").is_err());
    }

    #[test]
    fn png_04_invalid_requests_are_refused_before_anything_is_sent() {
        for line in [
            &["gopher://a/"][..],
            &["http://"],
            &["http://a/", "-m", "G T"],
            &["http://a/", "-H", "no colon"],
            &["http://a/", "-H", "a b: c"],
        ] {
            let args = args(line);
            assert!(url_of(&args).and_then(|url| wanted(url, &args)).is_err(), "{line:?}");
        }
    }
}
