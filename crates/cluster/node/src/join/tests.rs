use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use hyperscale_certs::join::{
    ExpectedNames, Grant, JoinRequest, NodeDirectory, NodeKey, Registry, TOKEN_TTL,
};
use hyperscale_certs::{NODE_DNS_NAME, Subject, make_authority, make_node};
use hyperscale_model::Role;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::client::{JoinError, request_certificate};
use super::server::JoinServer;
use super::{EXCHANGE_TIMEOUT, server};
use crate::config::NodeConfig;
use crate::security::pem::Pem;
use crate::security::tls::{Accepted, Certificates};
use crate::telemetry::observe::Observer;

/// A CA, a worker with its token, and a port on which each test runs its own server.
struct Fixture {
    root: TempDir,
    registry: Registry,
    key: NodeKey,
    request: JoinRequest,
    listener: TcpListener,
    observer: Arc<Observer>,
}

impl Fixture {
    async fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        make_authority(&root.path().join("ca"), "local").unwrap();
        make_authority(&root.path().join("foreign"), "local").unwrap();
        let registry = Registry::open(&root.path().join("ca")).unwrap();

        let observer = Observer::start();
        let key = NodeKey::generate().unwrap();
        let request = JoinRequest {
            token: registry.create_token(observer.clock().wall(), TOKEN_TTL).unwrap(),
            name: "vm-2".to_owned(),
            public_key: key.public_key(),
            expected: ExpectedNames::default(),
            machine: None,
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self { root, registry, key, request, listener, observer }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn pem(&self, name: &str) -> Pem {
        Pem::read(self.root.path(), name).unwrap()
    }

    fn address(&self) -> String {
        self.listener.local_addr().unwrap().to_string()
    }

    /// Creates the server's certificate, in the directory `node`.
    fn certificates(&self, ca: &str, role: Role) -> Certificates {
        make_node(&self.path(ca), &self.path("node"), "local", "local", &[role], TOKEN_TTL)
            .unwrap();
        Certificates::read(&self.path("node")).unwrap()
    }

    async fn accept(&self) -> TcpStream {
        self.listener.accept().await.unwrap().0
    }

    /// Serves one connection, and returns whether the worker has completed its handshake.
    async fn serve(&self, certificates: Certificates) -> bool {
        let Ok(Accepted::Join(stream)) = certificates.accept(self.accept().await, None).await
        else {
            return false;
        };
        let config = NodeConfig { certificates: Some(certificates), ..NodeConfig::local(1) };
        let server = JoinServer { config: &config, gate: None, observer: &self.observer };
        server.serve(stream, [127, 0, 0, 1].into()).await;
        true
    }

    async fn join(&self) -> Result<Grant, JoinError> {
        request_certificate(&[self.address()], &self.request).await
    }
}

#[track_caller]
fn assert_refused(outcome: Result<Grant, JoinError>, expected: &str) {
    let error = outcome.unwrap_err();
    assert!(error.to_string().contains(expected), "`{error}` does not say `{expected}`");
    assert!(!error.cause.is_temporary(), "{error}");
}

#[tokio::test]
async fn a_token_yields_a_certificate_for_a_worker_only() {
    let fixture = Fixture::new().await;
    fixture.certificates("ca", Role::Manager);
    let manager = Certificates::with_ca(&fixture.path("node"), fixture.registry.clone()).unwrap();

    let (_, grant) = tokio::join!(fixture.serve(manager), fixture.join());

    let directory = NodeDirectory::try_lock(&fixture.path("worker")).unwrap().unwrap();
    directory.store(&fixture.request.token, &fixture.key, grant.unwrap()).unwrap();
    Certificates::read(&fixture.path("worker")).expect("the certificate matches the worker's key");
    let chain = fixture.pem("worker/node.pem").chain().unwrap();
    assert_eq!(Subject::parse(&chain[0]).unwrap().roles, ["worker"]);
    let metrics = fixture.observer.prometheus_text();
    assert!(metrics.contains("join_requests_total{outcome=\"accepted\"} 1\n"), "{metrics}");
}

#[tokio::test]
async fn only_a_manager_of_the_pinned_ca_receives_the_token() {
    let fixture = Fixture::new().await;
    let gate = fixture.certificates("ca", Role::Gate);
    let worker = fixture.certificates("ca", Role::Worker);
    let foreign = fixture.certificates("foreign", Role::Manager);
    // This server presents the right CA, which has not signed its certificate.
    fs::copy(fixture.path("ca/ca.pem"), fixture.path("node/ca.pem")).unwrap();
    let impostor = Certificates::read(&fixture.path("node")).unwrap();

    for (server, expected) in [
        (gate, "a gate, not a manager"),
        (worker, "a worker, not a manager"),
        (foreign, "another CA"),
        (impostor, "certificate was refused"),
    ] {
        let (was_connected, outcome) = tokio::join!(fixture.serve(server), fixture.join());

        assert!(!was_connected, "{expected}");
        assert_refused(outcome, expected);
    }
}

#[tokio::test]
async fn a_manager_without_the_ca_ends_the_wait_only_if_no_other_is_down() {
    let fixture = Fixture::new().await;
    let manager = fixture.certificates("ca", Role::Manager);
    let with_missing = [format!("@{}", fixture.path("missing").display()), fixture.address()];

    let (_, alone) = tokio::join!(fixture.serve(manager.clone()), fixture.join());
    let (_, among_others) =
        tokio::join!(fixture.serve(manager), request_certificate(&with_missing, &fixture.request));

    assert_refused(alone, "does not have the CA");
    assert!(among_others.unwrap_err().cause.is_temporary());
}

#[tokio::test]
async fn an_older_release_and_an_api_with_tls_are_recognized() {
    let fixture = Fixture::new().await;
    fixture.certificates("ca", Role::Manager);
    let chain = fixture.pem("node/node.pem").chain().unwrap();
    let older = ServerConfig::builder_with_provider(hyperscale_net::crypto_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, fixture.pem("node/node.key").key().unwrap())
        .unwrap();
    let mut api = older.clone();
    api.alpn_protocols = vec![b"http/1.1".to_vec()];

    for (config, expected) in [(older, "older release"), (api, "not a port for nodes")] {
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let serve = async { acceptor.accept(fixture.accept().await).await.is_ok() };

        let (was_connected, outcome) = tokio::join!(serve, fixture.join());

        assert!(!was_connected, "{expected}");
        assert_refused(outcome, expected);
    }
}

#[tokio::test]
async fn a_link_needs_a_certificate_even_if_the_manager_accepts_tokens() {
    let fixture = Fixture::new().await;
    fixture.certificates("ca", Role::Manager);
    let manager = Certificates::with_ca(&fixture.path("node"), fixture.registry.clone()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(fixture.pem("ca/ca.pem").chain().unwrap());
    let anonymous = ClientConfig::builder_with_provider(hyperscale_net::crypto_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(anonymous));
    let outgoing = TcpStream::connect(fixture.address()).await.unwrap();
    let incoming = fixture.accept().await;

    let (accepted, _client) = tokio::join!(
        manager.accept(incoming, None),
        connector.connect(NODE_DNS_NAME.try_into().unwrap(), outgoing)
    );

    let error = accepted.err().unwrap().to_string();
    assert!(error.contains("peer sent no certificates"), "{error}");
}

#[tokio::test]
async fn a_manager_refuses_a_ca_that_it_does_not_trust() {
    let fixture = Fixture::new().await;
    fixture.certificates("foreign", Role::Manager);

    let error = Certificates::with_ca(&fixture.path("node"), fixture.registry.clone()).unwrap_err();

    assert!(error.to_string().contains("another CA"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_request_is_limited_in_size_and_time() {
    let limit = usize::try_from(server::REQUEST_BYTES_MAX).unwrap();

    for (bytes, times_out) in [(limit, false), (limit - 1, true)] {
        let (mut worker, manager) = tokio::io::duplex(limit);
        worker.write_all(&vec![b' '; bytes]).await.unwrap();
        let start = Instant::now();

        let (config, observer) = (NodeConfig::local(1), Observer::start());
        let server = JoinServer { config: &config, gate: None, observer: &observer };
        server.serve(manager, [127, 0, 0, 1].into()).await;

        assert_eq!(start.elapsed() >= EXCHANGE_TIMEOUT, times_out, "{bytes} bytes");
    }
}
