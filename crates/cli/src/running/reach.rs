//! Checks that a test's target responds, before the test starts.
//!
//! A refused connection or an invalid certificate would otherwise fail every request of the test.
//! The check opens a connection, including its TLS handshake. Before a long test, it also sends the
//! first request as the engine would, if that is a GET or HEAD.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure as NetFailure, FailureKind, Origin, Traffic};
use hyperscale_plan::expr::Piece;
use hyperscale_plan::{Action, Plan, RequestStep, Secrets, Step};
use hyperscale_protocol::{Answer, Keep, KeptResponse, Trace};
use hyperscale_protocol_http::{HttpCall, HttpSettings, HttpVersion, Planned, Protocols, Sessions};
use tokio::task::LocalSet;
use url::Url;

use crate::exit::{Exit, Failure};

/// Maximum time for a connection, and again for its TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time to wait for a response. A test that allows its requests more than that starts
/// without one.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Only longer tests get a probe request, so that a short test's target counts only test requests.
const LONG_TEST: Duration = Duration::from_secs(10);

/// Interval between checks for the response status. The body is not awaited, as it may never end.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Where a target is checked from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checker {
    /// The user's machine.
    Client,
    Worker,
}

/// The first request of a test, if its host is known before the test runs.
fn target(plan: &Plan) -> Option<(&RequestStep, Url)> {
    let request = plan.workflows.iter().flat_map(|workflow| &workflow.steps).find_map(first)?;
    Some((request, url_of(request)?))
}

/// Whether [`check`] has anything to check.
pub(crate) fn has_target(plan: &Plan) -> bool {
    target(plan).is_some()
}

/// Fails if the first request of a test gets no response. One with any status will do.
pub(crate) async fn check(plan: &Plan, secrets: &Secrets, from: Checker) -> Result<(), Failure> {
    let Some((request, url)) = target(plan) else {
        return Ok(());
    };
    // Connections spawn local reader tasks.
    let lost = match LocalSet::new().run_until(probe(plan, secrets, request, &url)).await {
        Ok(()) => return Ok(()),
        Err(lost) => lost,
    };
    let origin = url.origin().ascii_serialization();
    let why = &lost.message;
    let ip = url.host_str().map(|host| host.trim_matches(['[', ']']).parse::<std::net::IpAddr>());
    let is_here = matches!(ip, Some(Ok(ip)) if ip.is_loopback());
    let (what, hint) = match lost.outcome {
        Outcome::Tls => {
            let hint = tls_hint(lost.kind);
            (format!("cannot open a TLS connection to {origin}"), hint)
        }
        _ => (format!("the target {origin} does not respond"), ""),
    };
    let start = match lost.outcome {
        _ if from == Checker::Worker && (is_here || url.host_str() == Some("localhost")) => {
            "there, this address is the worker itself: name the target as the cluster knows it, or "
        }
        Outcome::Connect if is_here && url.port() == Some(8080) => {
            "start it (`hyperscale target` is one for trying out), or "
        }
        Outcome::Connect => "start it, or ",
        _ => "",
    };
    let message = format!("{what}: {why}{hint}\n{start}run the test anyway with --force");
    Err(Failure::new(Exit::NoResponse, message))
}

async fn probe(
    plan: &Plan,
    secrets: &Secrets,
    request: &RequestStep,
    url: &Url,
) -> Result<(), NetFailure> {
    let mut settings = plan.net.clone();
    settings.connect_timeout = settings.connect_timeout.min(CONNECT_TIMEOUT);
    settings.tls_timeout = settings.tls_timeout.min(CONNECT_TIMEOUT);
    let invalid = |problem: String| NetFailure::new(Outcome::Protocol, problem);
    let http = HttpSettings::read(&plan.protocols).map_err(|error| invalid(error.to_string()))?;
    let protocols = Protocols::of_client(&settings, &http, secrets);
    let mut loads = plan.workflows.iter().map(|workflow| &workflow.load);
    let is_long = loads.any(|load| load.iterations().is_none() && load.duration() > LONG_TEST);
    let call = HttpCall::read(&request.call).map_err(|error| invalid(error.to_string()))?;
    let only_reads = call.is_some_and(|call| ["GET", "HEAD"].contains(&&*call.method));
    let planned = (is_long && only_reads).then(|| {
        Planned::new(
            &request.call,
            protocols.context(hyperscale_protocols::ALL, &BTreeMap::new(), &[]),
        )
    });
    // If the request cannot be built, the test itself reports why.
    let Some(Ok(Planned::Constant(ready))) = planned else {
        // HTTP/3 opens no TCP connection.
        if http.version == HttpVersion::V3 {
            return Ok(());
        }
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let port = url.port_or_known_default().unwrap_or(80);
        let origin = Origin { is_tls: url.scheme() == "https", host, port };
        let traffic = if http.version == HttpVersion::V2 { Traffic::Web } else { Traffic::Http1 };
        let dialed = protocols.dialer().dial_for(&origin, traffic, &[b"h2", b"http/1.1"], None);
        return dialed.await.map(drop);
    };
    let (trace, mut kept, mut sessions) =
        (Trace::default(), KeptResponse::default(), Sessions::default());
    let mut answer = Answer::new(&trace, Keep::All(0), &mut kept, None);
    let has_responded = async {
        while trace.status.get().is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // Allow time to connect, which the request's own timeout may not cover.
    let wait = request.timeout.clamp(CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
    tokio::select! {
        called = ready.call(&protocols, &mut sessions, &mut answer) => match called {
            Err(lost) if trace.status.get().is_none() => Err(lost),
            Ok(_) | Err(_) => Ok(()),
        },
        () = has_responded => Ok(()),
        () = tokio::time::sleep(wait) => {
            if trace.first_byte.get().is_some() || request.timeout > RESPONSE_TIMEOUT {
                return Ok(());
            }
            let message = format!("no response within {wait:?}");
            Err(NetFailure::new(Outcome::Timeout, message))
        }
    }
}

/// Where a request goes, if its host is known before the test runs.
fn url_of(request: &RequestStep) -> Option<Url> {
    let request = HttpCall::read(&request.call).ok()??;
    let Some(Piece::Text(start)) = request.url.0.first() else { return None };
    let is_whole = request.url.0.len() == 1;
    // Until the path begins, a placeholder could be part of the host.
    let has_path = start.split_once("://").is_some_and(|(_, rest)| rest.contains('/'));
    if is_whole || has_path { Url::parse(start).ok() } else { None }
}

fn first(step: &Step) -> Option<&RequestStep> {
    match &step.action {
        Action::Request(request) => Some(request),
        Action::Group(steps)
        | Action::Parallel(steps)
        | Action::Retried { steps, .. }
        | Action::Guarded { steps, .. }
        | Action::Repeat { steps, .. }
        | Action::While { steps, .. } => steps.iter().find_map(first),
        // These may never be sent.
        Action::If { .. } | Action::Choose(_) | Action::ForEach { .. } => None,
        Action::Pause(_)
        | Action::PauseFor(_)
        | Action::Clear(_)
        | Action::Script(_)
        | Action::Locust(_)
        | Action::Stop(_)
        | Action::Assert(_)
        | Action::Fail(_)
        | Action::Log(_)
        | Action::Save(_)
        | Action::Set { .. }
        | Action::Record { .. } => None,
    }
}

/// What to do about a TLS handshake that failed.
pub(crate) const fn tls_hint(cause: FailureKind) -> &'static str {
    match cause {
        FailureKind::ClosedInHandshake => "; if this port does not use TLS, try http://",
        FailureKind::UnknownAuthority | FailureKind::InvalidCertificate => {
            "; --insecure skips this check"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_yaml::{CompileOptions, Compiled, compile};
    use std::io::Write as _;

    use hyperscale_mock_server::{Request, SingleConnection};
    use tokio::net::TcpListener;

    use super::*;

    async fn check(test: &Compiled) -> Result<(), Failure> {
        super::check(&test.plan, &test.secrets, Checker::Client).await
    }

    fn test(step: &str) -> Compiled {
        let text = format!(
            "workflows: {{ main: {{ load: {{ vus: 1, duration: 11s }}, steps: [ {step} ] }} }}"
        );
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Err("no files here".to_owned()),
            read_script: &hyperscale_yaml::no_scripts,
        };
        compile(text.as_bytes(), &options).unwrap_or_else(|error| panic!("{error}"))
    }

    /// A server that sends `reply` to the first request, and returns the head of that request.
    fn server(reply: &'static str) -> (String, SingleConnection<String>) {
        let server = SingleConnection::start(|mut stream| {
            let request = Request::read_head(&mut stream)?;
            stream.write_all(reply.as_bytes())?;
            Ok(request.map(|request| request.head_text().to_owned()).unwrap_or_default())
        });
        (format!("{}/", server.url()), server)
    }

    #[tokio::test]
    async fn a_refused_connection_is_reported_before_the_test() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        drop(listener);

        let error = check(&test(&format!("{{ get: \"{url}\" }}"))).await.unwrap_err();

        assert!(
            error.message().contains("refused") && error.message().contains("--force"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn any_http_status_counts_as_a_response() {
        // Its body never ends.
        let (url, received) = server("HTTP/1.1 500 Oh\r\ncontent-length: 100\r\n\r\n");
        assert!(check(&test(&format!("{{ get: \"{url}\" }}"))).await.is_ok());
        assert!(received.finish().starts_with("GET / HTTP/1.1\r\n"));

        for reply in ["", "SSH-2.0-OpenSSH_9.6\r\n"] {
            let (url, _server) = server(reply);
            let error = check(&test(&format!("{{ get: \"{url}\" }}"))).await.unwrap_err();
            assert!(error.message().contains("does not respond"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_request_that_may_change_something_is_not_sent() {
        for step in ["{ post: \"URL\" }", "{ get: \"URL${vu.id}\" }"] {
            let (url, received) = server("");
            assert!(check(&test(&step.replace("URL", &url))).await.is_ok());
            assert_eq!(received.finish(), "", "{step}");
        }
    }

    #[test]
    fn a_host_that_is_only_known_later_is_not_checked() {
        let url = |url: &str| {
            let compiled = test(&format!("{{ get: \"{url}\" }}"));
            compiled.plan.workflows[0].steps.iter().find_map(first).and_then(url_of)
        };

        assert_eq!(url("http://a${vu.id}.example/"), None);
        let known = url("http://127.0.0.1:81/${vu.id}").unwrap();
        assert_eq!((known.host_str(), known.port()), (Some("127.0.0.1"), Some(81)));
    }
}
