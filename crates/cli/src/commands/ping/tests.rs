use std::net::SocketAddr;

use clap::Parser as _;

use super::request::redirect_request;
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
    http::send(&first_request(parse_url(&args).unwrap(), &args).unwrap(), &args).await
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
    let text = hop_text(&hop);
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
    let request = first_request(parse_url(&args).unwrap(), &args).unwrap();
    let to = |status, location| redirect_request(&request, Some(status), location);

    let same = to(307, "/y").unwrap().unwrap();
    let other = to(302, "http://b/").unwrap().unwrap();

    assert_eq!((same.method.as_str(), same.headers.len(), same.body.as_str()), ("POST", 1, "hi"));
    assert_eq!((other.method.as_str(), other.headers.len(), other.body.as_str()), ("GET", 0, ""));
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
        assert!(parse_url(&args).and_then(|url| first_request(url, &args)).is_err(), "{line:?}");
    }
}

#[tokio::test]
async fn the_password_of_an_http_url_is_masked() {
    let address = target(false).await;

    let hop = hop_of(&[&format!("http://ann:s3cret@{address}/json")]).await;

    assert_eq!(hop.url, format!("http://ann:********@{address}/json"));
    assert!(!hop_text(&hop).contains("s3cret"));
}
