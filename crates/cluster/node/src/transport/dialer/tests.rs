//! Dials real listeners, and checks the cause that the dialing end finds.

use std::path::PathBuf;
use std::{fs, io};

use hyperscale_certs::{NODE_DNS_NAME, make_authority, make_node, revoke};
use hyperscale_mock_server::{MockServer, discard_input};
use hyperscale_model::{Incarnation, Role};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use super::*;
use crate::storage::identity::Identity;
use crate::transport::clones::CloneGuard;
use crate::transport::net::{Acceptors, LocalRole, listen};
use crate::{ApiCertificate, NodeConfig, Observer};

const ALL_ROLES: [Role; 3] = [Role::Gate, Role::Manager, Role::Worker];
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// A CA, with a directory for each node.
struct Ca(tempfile::TempDir);

impl Ca {
    fn new(name: &str) -> Self {
        let ca = Self(tempfile::tempdir().unwrap());
        make_authority(&ca.path("ca"), name).unwrap();
        ca
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn node(&self, name: &str, roles: &[Role]) -> NodeConfig {
        make_node(&self.path("ca"), &self.path(name), "local", "local", roles, DAY).unwrap();
        let certificates = Certificates::read(&self.path(name)).unwrap();
        NodeConfig { certificates: Some(certificates), ..NodeConfig::local(1) }
    }

    /// Adds the certificate of `node` to the revocation list of the node `at`.
    fn revoke(&self, node: &str, at: &str) {
        revoke(&self.path(at), &self.path(node).join("node.pem")).unwrap();
    }
}

fn net(config: NodeConfig, token: u64) -> Rc<Net> {
    let clones = CloneGuard::new(token);
    Rc::new(Net { config, observer: Observer::start(), own_address: None, clones })
}

fn identity(node: u64) -> Identity {
    Identity { node: NodeId(node), incarnation: Incarnation(1) }
}

/// Dials as the role `from`, and returns why no link to the role `to` was established.
async fn dial(config: &NodeConfig, from: Role, to: Role, address: &str) -> ConnectionCause {
    // Without a receiver, a link that is established ends at once.
    let (events, _) = mpsc::channel(8);
    let hello = config.hello(identity(2), from, to);
    let dialer = Dialer::new(&net(config.clone(), 2), hello, events, None);

    match Box::pin(dialer.dial_once(address, ExpectedPeer::Any)).await {
        DialOutcome::Failed(cause) => cause,
        _ => panic!("the dial of {address} has not failed"),
    }
}

async fn join(worker: &NodeConfig, address: &str) -> ConnectionCause {
    dial(worker, Role::Worker, Role::Manager, address).await
}

/// A node with one role. It accepts connections while its tasks run.
struct Listening {
    address: String,
    tasks: LocalSet,
}

impl Listening {
    async fn start(config: NodeConfig, role: Role) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (events, _) = mpsc::channel(8);
        let local = LocalRole { identity: identity(1), events };
        let acceptors = Acceptors {
            manager: (role == Role::Manager).then(|| local.clone()),
            gate: (role == Role::Gate).then_some(local),
            ..Acceptors::default()
        };

        let tasks = LocalSet::new();
        tasks.spawn_local(listen(net(config, 1), listener, acceptors));
        Self { address, tasks }
    }

    async fn refuse(&self, worker: &NodeConfig) -> ConnectionCause {
        self.tasks.run_until(join(worker, &self.address)).await
    }
}

#[track_caller]
fn assert_says(cause: &ConnectionCause, words: &str) {
    assert!(cause.to_string().contains(words), "`{cause}` does not say `{words}`");
}

#[tokio::test]
async fn an_address_that_leads_to_no_node_is_explained() {
    let ca = Ca::new("local");
    let worker = ca.node("worker", &ALL_ROLES);
    let closing = MockServer::raw(|_stream| Ok(()));
    let plain = MockServer::raw(|mut stream| {
        io::Write::write_all(&mut stream, b"HTTP/1.1 400 Bad Request\r\n\r\n")?;
        discard_input(&stream)
    });
    let mistakes = [
        ("127.0.0.1".to_owned(), "has no port"),
        // Windows retries a refused connection for longer than a node waits.
        #[cfg(unix)]
        ("127.0.0.1:1".to_owned(), "nothing listens"),
        (closing.address().to_string(), "did not complete the TLS handshake"),
        (plain.address().to_string(), "a service without TLS"),
    ];

    for (address, words) in mistakes {
        assert_says(&join(&worker, &address).await, words);
    }
}

#[test]
fn only_a_timeout_of_tcp_suggests_a_firewall() {
    let timed_out = || io::Error::from(io::ErrorKind::TimedOut);

    assert_says(&ConnectionCause::of_tcp(timed_out()), "firewall");
    assert_says(&ConnectionCause::of_outgoing_tls(timed_out()), "accepted the connection");
}

#[tokio::test]
async fn an_api_with_tls_is_not_mistaken_for_a_node_with_another_ca() {
    let ca = Ca::new("local");
    let worker = ca.node("worker", &ALL_ROLES);
    let other = Ca::new("api");
    fs::copy(other.path("ca/ca.pem"), other.path("tls.crt")).unwrap();
    fs::copy(other.path("ca/ca.key"), other.path("tls.key")).unwrap();
    let api = ApiCertificate::read(&other.path("")).unwrap().acceptor();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = async { api.accept(listener.accept().await.unwrap().0).await };

    let (cause, _refused) = tokio::join!(join(&worker, &address), serve);

    assert_says(&cause, "another TLS service");
}

#[tokio::test]
async fn the_wrong_role_is_named_even_if_its_certificate_allows_all_roles() {
    let ca = Ca::new("local");
    let caller = ca.node("caller", &ALL_ROLES);
    let gate = Listening::start(ca.node("gate", &ALL_ROLES), Role::Gate).await;
    let manager = Listening::start(ca.node("manager", &ALL_ROLES), Role::Manager).await;

    let at_gate = gate.refuse(&caller).await;
    let at_manager =
        manager.tasks.run_until(dial(&caller, Role::Gate, Role::Gate, &manager.address)).await;

    assert_says(&at_gate, "a gate, not a manager");
    assert_says(&at_manager, "a manager, not a gate");
}

#[tokio::test]
async fn another_ca_is_named_even_if_it_has_the_same_name() {
    let ca = Ca::new("local");
    let manager = Listening::start(ca.node("manager", &ALL_ROLES), Role::Manager).await;

    for name in ["local", "other"] {
        let other = Ca::new(name);

        assert_says(&manager.refuse(&other.node("worker", &ALL_ROLES)).await, "another CA");
    }
}

#[tokio::test]
async fn a_revocation_is_named_even_after_an_earlier_tls_session() {
    let ca = Ca::new("local");
    let worker = ca.node("worker", &ALL_ROLES);
    let gate = Listening::start(ca.node("gate", &ALL_ROLES), Role::Gate).await;
    assert_says(&gate.refuse(&worker).await, "not a manager");

    ca.revoke("worker", "gate");
    assert_says(&gate.refuse(&worker).await, "this node's certificate was revoked");

    ca.revoke("gate", "worker");
    assert_says(&gate.refuse(&worker).await, "the peer's certificate was revoked");
}

#[tokio::test]
async fn a_mismatch_names_the_flag_to_change() {
    let ca = Ca::new("local");
    let worker = ca.node("worker", &ALL_ROLES);
    let manager = Listening::start(ca.node("manager", &ALL_ROLES), Role::Manager).await;
    let mistakes = vec![
        (NodeConfig { cluster: "red".to_owned(), ..worker.clone() }, "same `--cluster`"),
        (NodeConfig { environment: "qa".to_owned(), ..worker.clone() }, "same `--environment`"),
        (NodeConfig { datacenter: "mars".into(), ..worker }, "same `--datacenter`"),
        (ca.node("gate", &[Role::Gate]), "`--roles`"),
    ];

    for (worker, words) in mistakes {
        assert_says(&manager.refuse(&worker).await, words);
    }
}

#[test]
fn another_protocol_at_an_advertised_address_is_logged_at_once() {
    let config = NodeConfig::local(1);
    let hello = config.hello(identity(2), Role::Worker, Role::Manager);
    let net = net(config, 2);
    let dialer = Dialer::new(&net, hello, mpsc::channel(8).0, None);
    let address = SocketAddr::from(([127, 0, 0, 1], 7700));
    let refusal = LinkError::Refused(hyperscale_wire::HelloError::Protocol { min: 3, max: 3 });
    let cause = ConnectionCause::of_link(refusal);

    dialer.log_advertised_failure(NodeId(1), address, &cause);

    let next_line = net.observer.record_error(Component::Link, cause.throttle_key(), address);
    assert_eq!(next_line, None, "the throttle holds back a line only after it has logged one");
}

#[test]
fn both_ends_explain_a_certificate_outside_its_validity() {
    let ca = Ca::new("local");
    ca.node("manager", &ALL_ROLES);
    let read = |name| CertificateDer::from_pem_slice(&fs::read(ca.path(name)).unwrap()).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(read("ca/ca.pem")).unwrap();
    let provider = Arc::new(hyperscale_net::crypto_provider());
    let verifier =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let name = ServerName::try_from(NODE_DNS_NAME).unwrap();
    let now = Duration::from_secs(UnixTime::now().as_secs());

    for (clock, words) in [(now + DAY * 2, "has expired;"), (now - DAY * 2, "is not valid yet;")] {
        let clock = UnixTime::since_unix_epoch(clock);
        let verified =
            verifier.verify_server_cert(&read("manager/node.pem"), &[], &name, &[], clock);
        let Err(rustls::Error::InvalidCertificate(problem)) = verified else {
            panic!("{verified:?}")
        };

        let alert = io::Error::other(rustls::Error::AlertReceived(problem.clone().into()));
        let refusal = io::Error::other(rustls::Error::InvalidCertificate(problem));
        assert_says(&ConnectionCause::of_outgoing_tls(refusal), words);
        assert_says(
            &ConnectionCause::of_incoming_tls(alert),
            "this node's certificate has expired",
        );
    }
}
