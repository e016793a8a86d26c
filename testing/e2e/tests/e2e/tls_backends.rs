//! Handshakes with `openssl s_server`. Each test states the result with and without the fallback.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyperscale_mock_server::{MockServer, relay};
use hyperscale_model::Outcome;
use hyperscale_net::{Dialer, Failure, FailureKind, HAS_OPENSSL, Origin, Stream, Verify};
use hyperscale_plan::{HostCertificate, NetSettings, Secrets, Tls, TlsVersion};
use hyperscale_test_requires::needs;
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio::time::timeout;

const WITHIN: Duration = Duration::from_secs(30);
const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";
const CBC: &str = "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA";
const ISSUED: &str = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE";

/// A directory with the certificates of a CA and a server.
struct Certificates(TempDir);

impl Certificates {
    fn new(ca_key: &str, server_key: &str, server_options: &str) -> Self {
        let certificates = Self(TempDir::new().unwrap());
        certificates.create("ca", ca_key, "");
        let options = format!("{server_options} -addext subjectAltName=IP:127.0.0.1");
        certificates.create("server", server_key, &options);
        certificates
    }

    fn openssl(&self, arguments: &str) -> Command {
        let mut command = Command::new("openssl");
        command.current_dir(&self.0).args(arguments.split_whitespace());
        command
    }

    fn create(&self, name: &str, key: &str, options: &str) {
        let files = format!("-keyout {name}.key -out {name}.pem");
        let arguments =
            format!("req -x509 -nodes -subj /CN={name} -newkey {key} {files} {options}");
        let output = self.openssl(&arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    fn trusting(&self, file: &str) -> Tls {
        Tls { ca: Some(self.read(file)), ..Tls::default() }
    }

    /// Returns a dialer that has a client certificate for one host.
    fn client(&self, key: &str, host: &str) -> Dialer {
        self.create("alice", key, ISSUED);
        let certs = vec![HostCertificate {
            hosts: vec![host.to_owned()],
            cert: self.read("alice.pem"),
            key_secret: "key".to_owned(),
        }];
        let secrets = Secrets([("key".to_owned(), self.read("alice.key"))].into());
        dialer_with_secrets(Tls { certs, ..self.trusting("ca.pem") }, &secrets)
    }
}

/// A server that handles one connection at a time.
struct Server {
    process: Child,
    log: mpsc::Receiver<String>,
    origin: Origin,
}

impl Server {
    async fn start(certificates: &Certificates, options: &str) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        let files = "-cert server.pem -key server.key -verifyCAfile ca.pem";
        let process = (certificates
            .openssl(&format!("s_server -accept 127.0.0.1:0 {files} {options}")))
        .stdin(Stdio::piped())
        .stdout(writer.try_clone().unwrap())
        .stderr(writer)
        .spawn()
        .unwrap();
        let (sender, log) = mpsc::channel(1_000);
        std::thread::spawn(move || {
            BufReader::new(reader).lines().try_for_each(|line| sender.blocking_send(line.unwrap()))
        });

        let mut server = Self { process, log, origin: origin(0) };
        let announcement = server.logged("ACCEPT").await;
        server.origin.port = announcement.rsplit(':').next().unwrap().parse().unwrap();
        server
    }

    async fn logged(&mut self, words: &str) -> String {
        loop {
            let Ok(Some(line)) = timeout(WITHIN, self.log.recv()).await else {
                panic!("the server did not log `{words}`")
            };
            if line.contains(words) {
                return line;
            }
        }
    }

    /// Connects, and waits until a message has reached the server.
    async fn connect(&mut self, dialer: &Dialer) -> Result<Stream, Failure> {
        let (mut stream, _) = dialer.dial(&self.origin, &[b"http/1.1"]).await?;
        stream.write(b"a request\n").await.unwrap();
        self.logged("a request").await;
        Ok(stream)
    }

    /// Sends a line to the client. `R` renegotiates instead, and `c` asks for a certificate.
    fn enter(&mut self, line: &str) {
        self.process.stdin.as_mut().unwrap().write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    /// Reads from `stream` until the server has seen the client's certificate.
    async fn expect_certificate(&mut self, stream: &mut Stream) {
        tokio::select! {
            read = stream.read_u8() => panic!("{read:?}"),
            _ = self.logged("alice") => {}
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

fn origin(port: u16) -> Origin {
    Origin { is_tls: true, host: "127.0.0.1".to_owned(), port }
}

fn dialer(tls: Tls) -> Dialer {
    dialer_with_secrets(tls, &Secrets::default())
}

fn dialer_with_secrets(tls: Tls, secrets: &Secrets) -> Dialer {
    let settings = NetSettings { tls, ..NetSettings::default() };
    Dialer::new(String::new(), &settings, secrets, &Rc::default())
}

#[track_caller]
fn assert_needs_openssl(result: Result<Stream, Failure>, cause: &str) {
    if HAS_OPENSSL {
        assert!(matches!(result, Ok(Stream::Layered(_))), "{cause}: {result:?}");
    } else {
        let Err(Failure { outcome, message, .. }) = result else {
            panic!("rustls connected despite {cause}")
        };
        assert_eq!(outcome, Outcome::Tls);
        assert!(message.contains(cause) && message.contains("--features full"), "{message}");
    }
}

#[needs("openssl")]
#[tokio::test]
async fn the_first_connection_reaches_a_server_beyond_rustls_or_names_the_cause() {
    let sha512 = format!("{ISSUED} -sha512");
    let rows = [
        (P256, P256, ISSUED, CBC, "AES-GCM"),
        (P256, "rsa:2048", ISSUED, "-tls1_2 -cipher AES128-GCM-SHA256", "ECDHE"),
        (P256, P256, ISSUED, "-groups P-521", "P-384"),
        (P256, P521, ISSUED, "", "P-384"),
        (P521, P256, ISSUED, "", "P-521"),
        (P256, "rsa:1024", ISSUED, "-cipher HIGH@SECLEVEL=1", "fewer than 2,048"),
        (P256, "rsa:1024", ISSUED, "-tls1_2 -cipher HIGH@SECLEVEL=1", "fewer than 2,048"),
        ("rsa:1024", P256, ISSUED, "", "fewer than 2,048"),
        (P256, P256, &sha512, "", "SHA-512"),
        (P256, P256, "", "", "CA:FALSE"),
    ];
    for (ca_key, key, signing, options, cause) in rows {
        let certificates = Certificates::new(ca_key, key, signing);
        let mut server = Server::start(&certificates, options).await;
        let trusted = if signing.is_empty() { "server.pem" } else { "ca.pem" };

        let result = server.connect(&dialer(certificates.trusting(trusted))).await;

        assert_needs_openssl(result, cause);
    }
}

#[needs("openssl")]
#[tokio::test]
async fn both_backends_refuse_bad_certificates_and_a_refusal_causes_no_fallback() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    // These CAs have the right name, but other keys.
    let same_curve = Certificates::new(P256, P256, ISSUED);
    let other_algorithm = Certificates::new("rsa:2048", P256, ISSUED);
    let named =
        |name: &str| Tls { server_name: Some(name.to_owned()), ..certificates.trusting("ca.pem") };
    let rows = [
        (Tls::default(), FailureKind::UnknownAuthority),
        (same_curve.trusting("ca.pem"), FailureKind::UnknownAuthority),
        (other_algorithm.trusting("ca.pem"), FailureKind::UnknownAuthority),
        (named("127.0.0.2"), FailureKind::InvalidCertificate),
        // The common name does not count.
        (named("server"), FailureKind::InvalidCertificate),
    ];

    for options in std::iter::once("").chain(HAS_OPENSSL.then_some(CBC)) {
        let mut server = Server::start(&certificates, options).await;
        for (settings, kind) in &rows {
            let dialer = dialer(settings.clone());

            let failure = server.connect(&dialer).await.unwrap_err();

            assert_eq!(failure.kind, *kind, "{options}: {failure:?}");
            assert_eq!(dialer.uses_openssl(&server.origin), options == CBC);
        }
        server.connect(&dialer(Tls { insecure: true, ..Tls::default() })).await.unwrap();
    }
}

#[needs("openssl")]
#[tokio::test]
async fn an_untrusted_self_signed_certificate_has_an_unknown_authority() {
    let certificates = Certificates::new(P256, P256, "");
    let mut server = Server::start(&certificates, "").await;
    let dialer = dialer(certificates.trusting("ca.pem"));

    let failure = server.connect(&dialer).await.unwrap_err();

    assert_eq!(failure.kind, FailureKind::UnknownAuthority);
    assert!(!dialer.uses_openssl(&server.origin));
}

#[needs("openssl")]
#[tokio::test]
async fn old_versions_are_used_only_on_request() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    let mut server = Server::start(&certificates, "-tls1 -cipher HIGH@SECLEVEL=0").await;
    let default = certificates.trusting("ca.pem");
    let lower_min = Tls { min: Some(TlsVersion::V1_0), ..default.clone() };
    let lower_max = Tls { max: Some(TlsVersion::V1_0), ..default.clone() };

    assert_eq!(server.connect(&dialer(default)).await.unwrap_err().outcome, Outcome::Tls);
    assert_needs_openssl(server.connect(&dialer(lower_min)).await, "version");
    assert_needs_openssl(server.connect(&dialer(lower_max)).await, "version");
}

#[needs("openssl")]
#[tokio::test]
async fn old_versions_do_not_allow_certificates_signed_with_sha1() {
    let certificates = Certificates::new(P256, P256, &format!("{ISSUED} -sha1"));
    let mut server = Server::start(&certificates, "-cipher HIGH@SECLEVEL=0").await;
    let settings = Tls { min: Some(TlsVersion::V1_0), ..certificates.trusting("ca.pem") };

    let failure = server.connect(&dialer(settings)).await.unwrap_err();

    let cause = if HAS_OPENSSL { "too weak" } else { "SHA-1" };
    assert!(failure.message.contains(cause), "{failure:?}");
}

#[needs("openssl")]
#[tokio::test]
async fn only_the_listed_cipher_suites_are_offered() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    let mut server = Server::start(&certificates, "-tls1_2 -alpn http/1.1").await;
    let modern = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    let old = "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA";

    for suite in std::iter::once(modern).chain(HAS_OPENSSL.then_some(old)) {
        let settings = Tls { ciphers: vec![suite.to_owned()], ..certificates.trusting("ca.pem") };

        let stream = server.connect(&dialer(settings)).await.unwrap();

        assert_eq!(stream.peer().tls, Some(("TLSv1_2", suite)));
        assert_eq!(stream.alpn(), Some(b"http/1.1".as_slice()));
    }
}

#[needs("openssl")]
#[tokio::test]
async fn a_renegotiation_fails_the_read_and_works_on_the_next_connection() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    let options = "-tls1_2 -no_resumption_on_reneg";
    let mut server = Server::start(&certificates, options).await;
    let dialer = certificates.client(P256, "127.0.0.1");
    let mut first = server.connect(&dialer).await.unwrap();

    server.enter("R");
    let failure = Failure::of_io(&timeout(WITHIN, first.read_u8()).await.unwrap().unwrap_err());
    drop(first);

    assert_eq!((failure.outcome, failure.kind), (Outcome::Tls, FailureKind::Renegotiation));
    if HAS_OPENSSL {
        let mut second = server.connect(&dialer).await.unwrap();
        server.enter("R");
        server.expect_certificate(&mut second).await;
    }
}

#[needs("openssl")]
#[tokio::test]
async fn post_handshake_authentication_works_after_a_fallback() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    let mut server = Server::start(&certificates, "-tls1_3").await;
    let dialer = certificates.client(P256, "127.0.0.1");

    let can_retry = server.connect(&dialer).await.unwrap().fall_back_for_post_handshake_auth();

    assert_eq!(can_retry, HAS_OPENSSL);
    if can_retry {
        let mut second = server.connect(&dialer).await.unwrap();
        server.enter("c");
        server.expect_certificate(&mut second).await;
        assert!(!second.fall_back_for_post_handshake_auth());
    }
}

#[needs("openssl")]
#[tokio::test]
async fn a_client_certificate_goes_only_to_its_hosts_with_either_backend() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    let mut server = Server::start(&certificates, "-tls1_2 -Verify 1").await;

    server.connect(&certificates.client(P256, "127.0.0.1")).await.unwrap();
    assert_needs_openssl(server.connect(&certificates.client(P521, "127.0.0.1")).await, "tls.key");
    let failure = server.connect(&certificates.client(P256, "other.test")).await.unwrap_err();

    assert!(failure.message.contains("may need a client certificate"), "{failure:?}");
}

/// Only the second connection reaches the server.
fn proxy_that_closes_its_first_handshake(server_port: u16) -> MockServer {
    let connections = AtomicUsize::new(0);
    MockServer::raw(move |mut client| match connections.fetch_add(1, Ordering::SeqCst) {
        1 => relay(&client, &TcpStream::connect(("127.0.0.1", server_port))?),
        _ => client.read_exact(&mut [0]),
    })
}

#[needs("openssl")]
#[tokio::test]
async fn a_close_in_the_handshake_is_hidden_only_if_the_server_needs_openssl() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    for (options, is_reached) in [("", false), (CBC, HAS_OPENSSL)] {
        let server = Server::start(&certificates, options).await;
        let proxy = proxy_that_closes_its_first_handshake(server.origin.port);
        let front = origin(proxy.address().port());
        let dialer = dialer(certificates.trusting("ca.pem"));

        let result = dialer.dial(&front, &[]).await;

        assert_eq!(result.is_ok(), is_reached, "{result:?}");
        assert_eq!(dialer.uses_openssl(&front), is_reached);
    }
}

#[needs("openssl")]
#[tokio::test]
async fn either_backend_sends_the_certificate_from_the_ca_that_the_server_names() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    certificates.create("stranger", P256, "");
    certificates.create("alice", P256, ISSUED);
    let mut settings = certificates.trusting("ca.pem");
    let mut secrets = Secrets::default();
    for name in ["stranger", "alice"] {
        let cert = certificates.read(&format!("{name}.pem"));
        settings.certs.push(HostCertificate { hosts: vec![], cert, key_secret: name.to_owned() });
        secrets.0.insert(name.to_owned(), certificates.read(&format!("{name}.key")));
    }
    let dialer = dialer_with_secrets(settings, &secrets);

    for options in std::iter::once("-tls1_2").chain(HAS_OPENSSL.then_some(CBC)) {
        let options = format!("{options} -CAfile ca.pem -Verify 1 -verify_return_error");
        let mut server = Server::start(&certificates, &options).await;

        server.connect(&dialer).await.unwrap();
    }
}

#[needs("openssl")]
#[tokio::test]
async fn an_upgrade_asks_for_a_new_connection_only_when_the_backend_changes() {
    let certificates = Certificates::new(P256, P256, ISSUED);
    for (options, is_reached) in [(CBC, HAS_OPENSSL), ("-tls1 -cipher HIGH@SECLEVEL=0", false)] {
        let server = Server::start(&certificates, options).await;
        let plaintext = Origin { is_tls: false, ..server.origin.clone() };
        let dialer = dialer(certificates.trusting("ca.pem"));
        let upgrade = async || {
            let (stream, _) = dialer.dial(&plaintext, &[]).await.unwrap();
            let result = Box::pin(dialer.upgrade(stream, &plaintext.host, Verify::Always)).await;
            result.err().map(|failure| failure.kind)
        };

        let first = upgrade().await;
        let second = upgrade().await;

        assert_eq!(first == Some(FailureKind::TlsBackendChanged), dialer.uses_openssl(&plaintext));
        assert_ne!(second, Some(FailureKind::TlsBackendChanged));
        assert_eq!(second.is_none(), is_reached, "{second:?}");
    }
}
