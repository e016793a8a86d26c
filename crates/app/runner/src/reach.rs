//! Checks that a test's target responds, before the test starts.
//!
//! A refused connection or an invalid certificate would otherwise fail every request of the test.
//! The check opens a connection, including its TLS handshake. Before a long test, it also sends the
//! first request as the engine would, if that is a GET or HEAD. A test whose setup waits for the
//! target is not checked, because that setup is its own check.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure as NetFailure, FailureKind, Origin, Traffic};
use hyperscale_plan::{Action, Phase, Plan, RequestStep, Secrets, Step, walk};
use hyperscale_protocol::{Answer, Keep, KeptResponse, Registry, Trace};
use hyperscale_protocol_http::{
    HttpCall, HttpSettings, HttpVersion, PlannedCall, PreparedCall, Protocols, Sessions, known_url,
};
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

/// The default port of `hyperscale target`.
const DEMO_PORT: u16 = 8080;

/// Where a target is checked from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checker {
    /// The user's machine.
    Client,
    /// The machine of a worker.
    Worker,
}

/// The first request of a test, if its host is known before the test runs, and must be ready then.
fn target(plan: &Plan) -> Option<(&RequestStep, Url)> {
    if waits_before_load(plan) {
        return None;
    }

    let request =
        plan.workflows.iter().flat_map(|workflow| &workflow.steps).find_map(first_request)?;
    Some((request, known_url(request)?))
}

/// Whether a setup retries, polls, or pauses. It may be waiting for a target that is still starting.
fn waits_before_load(plan: &Plan) -> bool {
    let mut waits = false;
    for (workflow, phase) in plan.workflows.iter().zip(plan.phases()) {
        if phase == Phase::Setup {
            walk::steps(workflow, &mut |step| waits |= may_wait(&step.action));
        }
    }
    waits
}

fn may_wait(action: &Action) -> bool {
    match action {
        Action::Request(request) => request.retry.is_some(),
        Action::Retried { .. } | Action::While { .. } | Action::Pause(_) | Action::PauseFor(_) => {
            true
        }
        _ => false,
    }
}

/// Whether [`check`] has anything to check.
pub(crate) fn has_target(plan: &Plan) -> bool {
    target(plan).is_some()
}

/// Fails if the first request of a test gets no response. One with any status will do.
pub async fn check(
    plan: &Plan,
    secrets: &Secrets,
    registry: Registry,
    from: Checker,
) -> Result<(), Failure> {
    check_build(plan, secrets, registry, from).await?;

    // Without the old build, the run could only end as inconclusive.
    if let Some(pairing) = plan.pairing()
        && let Err(failure) =
            check_build(&pairing.plan, &secrets.of_old_build(), registry, from).await
    {
        let message = format!("the old build cannot be compared: {failure}");
        return Err(Failure::new(Exit::Inconclusive, message));
    }
    Ok(())
}

async fn check_build(
    plan: &Plan,
    secrets: &Secrets,
    registry: Registry,
    from: Checker,
) -> Result<(), Failure> {
    let Some((request, url)) = target(plan) else {
        return Ok(());
    };

    // Connections spawn local reader tasks.
    let probed = LocalSet::new().run_until(probe(plan, secrets, registry, request, &url)).await;
    probed.map_err(|failure| Failure::new(Exit::NoResponse, explain(&failure, &url, from)))
}

/// Describes a failed check, and what the user can do about it.
fn explain(failure: &NetFailure, url: &Url, from: Checker) -> String {
    let origin = url.origin().ascii_serialization();
    let cause = &failure.message;
    let problem = if failure.outcome == Outcome::Tls {
        format!("cannot open a TLS connection to {origin}: {cause}{}", tls_hint(failure.kind))
    } else {
        format!("the target {origin} does not respond: {cause}")
    };

    let host = bare_host(url);
    let is_loopback = host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let advice = match failure.outcome {
        _ if from == Checker::Worker && (is_loopback || host == "localhost") => {
            "there, this address is the worker itself: name the target as the cluster knows it, or "
        }
        Outcome::Connect if is_loopback && url.port() == Some(DEMO_PORT) => {
            "start it (`hyperscale target` starts a demo server), or "
        }
        Outcome::Connect => "start it, or ",
        _ => "",
    };
    format!("{problem}\n{advice}run the test anyway with --force")
}

/// Returns the host without the brackets around an IPv6 address.
fn bare_host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

/// Sends `request` if the test is long and the request only reads. Otherwise, it just connects.
async fn probe(
    plan: &Plan,
    secrets: &Secrets,
    registry: Registry,
    request: &RequestStep,
    url: &Url,
) -> Result<(), NetFailure> {
    let mut settings = plan.net.clone();
    settings.connect_timeout = settings.connect_timeout.min(CONNECT_TIMEOUT);
    settings.tls_timeout = settings.tls_timeout.min(CONNECT_TIMEOUT);

    let invalid = |problem: String| NetFailure::new(Outcome::Protocol, problem);
    let http = HttpSettings::read(&plan.protocols).map_err(|error| invalid(error.to_string()))?;
    // `Protocols` is the engine's HTTP client, here without the rules that restrict a worker.
    let protocols = Protocols::of_client(&settings, &http, secrets);
    protocols.dialer().use_environment();

    // With a fixed number of iterations, the duration is only a limit, so the test may be short.
    let mut loads = plan.workflows.iter().map(|workflow| &workflow.load);
    let is_long = loads.any(|load| load.iterations().is_none() && load.duration() > LONG_TEST);
    let call = HttpCall::read(&request.call).map_err(|error| invalid(error.to_string()))?;
    let only_reads = call.is_some_and(|call| ["GET", "HEAD"].contains(&&*call.method));

    if is_long && only_reads {
        // The two empty arguments mean that the probe has no files of the test and no plugin rules.
        let planned =
            PlannedCall::new(&request.call, protocols.context(registry, &BTreeMap::new(), &[]));
        // Only a request without placeholders can be sent outside of a VU. If the request cannot be
        // built, the test itself reports why.
        if let Ok(PlannedCall::Constant(call)) = planned {
            return send(&call, &protocols, request.timeout).await;
        }
    }
    connect(url, &protocols, http.version).await
}

/// Opens a connection, including its TLS handshake, and closes it again.
async fn connect(url: &Url, protocols: &Protocols, version: HttpVersion) -> Result<(), NetFailure> {
    // HTTP/3 opens no TCP connection.
    if version == HttpVersion::V3 {
        return Ok(());
    }

    let origin = Origin {
        is_tls: url.scheme() == "https",
        host: bare_host(url).to_owned(),
        port: url.port_or_known_default().unwrap_or(80),
    };
    let traffic = if version == HttpVersion::V2 { Traffic::Web } else { Traffic::Http1 };
    protocols.dialer().dial_for(&origin, traffic, &[b"h2", b"http/1.1"], None).await.map(drop)
}

/// Sends a request, and succeeds as soon as any status arrives. `timeout` is that of its step.
async fn send(
    call: &PreparedCall,
    protocols: &Protocols,
    timeout: Duration,
) -> Result<(), NetFailure> {
    // The call records its progress in `trace`. No byte of the body is kept. `sessions` holds
    // connections and cookies, and `None` means that no transcript is recorded.
    let trace = Trace::default();
    let mut kept = KeptResponse::default();
    let mut sessions = Sessions::default();
    let mut answer = Answer::new(&trace, Keep::All(0), &mut kept, None);
    let has_responded = async {
        while trace.status.get().is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };

    // Allow time to connect, which the request's own timeout may not cover.
    let wait = timeout.clamp(CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
    tokio::select! {
        called = call.call(protocols, &mut sessions, &mut answer) => match called {
            Err(failure) if trace.status.get().is_none() => Err(failure),
            Ok(_) | Err(_) => Ok(()),
        },
        () = has_responded => Ok(()),
        () = tokio::time::sleep(wait) => {
            // The target passes if it has begun to respond, or if the test would wait longer.
            if trace.first_byte.get().is_some() || timeout > RESPONSE_TIMEOUT {
                return Ok(());
            }
            let message = format!("no response within {wait:?}");
            Err(NetFailure::new(Outcome::Timeout, message))
        }
    }
}

/// Returns the first request within a step, leaving out conditional branches.
fn first_request(step: &Step) -> Option<&RequestStep> {
    match &step.action {
        Action::Request(request) => Some(request),
        Action::Group(steps)
        | Action::Parallel(steps)
        | Action::Retried { steps, .. }
        | Action::Guarded { steps, .. }
        | Action::Repeat { steps, .. }
        | Action::While { steps, .. } => steps.iter().find_map(first_request),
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
pub const fn tls_hint(cause: FailureKind) -> &'static str {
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
        super::check(&test.plan, &test.secrets, hyperscale_protocols::ALL, Checker::Client).await
    }

    fn test(step: &str) -> Compiled {
        test_with_setup("", step)
    }

    fn test_with_setup(setup: &str, step: &str) -> Compiled {
        let text = format!(
            "setup: [ {setup} ]\n\
             workflows: {{ main: {{ load: {{ vus: 1, duration: 11s }}, steps: [ {step} ] }} }}"
        );
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Err("no files here".into()),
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

    #[test]
    fn a_target_is_not_checked_if_the_setup_waits_for_it() {
        let get = "get: 'http://127.0.0.1:81/'";
        let is_checked = |setup: &str, step: &str| has_target(&test_with_setup(setup, step).plan);
        let plain = &format!("{{ {get} }}");
        let retried = &format!("{{ {get}, retry: {{ times: 30 }} }}");

        assert!(!is_checked(retried, plain));
        assert!(!is_checked("{ pause: 5s }", plain));
        assert!(is_checked(plain, plain));
        assert!(is_checked("", retried));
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
            compiled.plan.workflows[0].steps.iter().find_map(first_request).and_then(known_url)
        };

        assert_eq!(url("http://a${vu.id}.example/"), None);
        let known = url("http://127.0.0.1:81/${vu.id}").unwrap();
        assert_eq!((known.host_str(), known.port()), (Some("127.0.0.1"), Some(81)));
    }
}
