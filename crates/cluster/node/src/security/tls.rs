//! Mutual TLS between nodes.
//!
//! Both ends of a link authenticate with certificates of the same authority (TLS 1.3), and the
//! handshake of a node must match its certificate.
//!
//! A client that asks for [`JOIN_PROTOCOL`] needs no certificate. It gets no [`PeerIdentity`]
//! either, without which a connection cannot become a link. The same holds for a client of the API,
//! which asks for any other server name than that of nodes.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_certs::join::Registry;
use hyperscale_certs::{
    CLUSTER_KEY_FILE, CertificateHashes, GossipKeys, NODE_DNS_NAME, REVOKED_FILE, Subject,
    fingerprint, read_key,
};
use hyperscale_model::WallTime;
use hyperscale_wire::{Hello, HelloError};
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, WebPkiClientVerifier};
use rustls::{
    ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::discovery::address_book::SharedAddressBook;
use crate::error::NodeError;
use crate::security::pem::{Pem, Renewable};
use crate::security::revocations::RevocationList;
use crate::security::verifier::NodeVerifier;
use crate::telemetry::observe::{Component, Observer};

/// The ALPN name with which a new machine asks for a certificate. Links use no ALPN.
pub(crate) const JOIN_PROTOCOL: &[u8] = b"hyperscale-join/1";

/// Interval at which each link checks the revocation list.
const REVOCATION_CHECK_EVERY: Duration = Duration::from_secs(2);

/// A node's TLS credentials, trusted authority, and cluster keys.
#[derive(Clone)]
pub struct Certificates {
    directory: PathBuf,
    revoked: Arc<RevocationList>,
    tls: Renewable<Tls, 3>,
    /// The key with which gates encrypt secrets.
    cluster_key: Option<[u8; 32]>,
    /// The gossip keys at startup.
    gossip: Option<GossipKeys>,
    /// The CA with which this node admits machines.
    registry: Option<Arc<Registry>>,
    address_book: SharedAddressBook,
    /// The node has created the directory itself, and keeps its files current.
    is_managed: bool,
}

/// An incoming connection after its TLS handshake.
pub(crate) enum Accepted {
    /// The peer has a certificate of the cluster.
    Link(tokio_rustls::server::TlsStream<TcpStream>, Box<PeerIdentity>),
    /// The peer is anonymous, and may only present a join token.
    Join(tokio_rustls::server::TlsStream<TcpStream>),
    /// The peer is a client of the API, and sends a token with each request.
    Client(tokio_rustls::server::TlsStream<TcpStream>),
}

/// Client and server configuration with the same certificate.
#[derive(Clone)]
struct Tls {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    /// Serves [`JOIN_PROTOCOL`]. It shares no sessions with `server`.
    join_server: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
    /// End of the certificate's validity.
    expires_at: Option<WallTime>,
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificates").finish_non_exhaustive()
    }
}

/// The identity that a peer's certificate proves.
#[derive(Debug, Clone)]
pub(crate) struct PeerIdentity {
    subject: Subject,
    hashes: CertificateHashes,
    revoked: Arc<RevocationList>,
    /// Remote address of the connection.
    pub(crate) address: Option<IpAddr>,
}

/// The authority, the certificate, and its key, as `hyperscale cert node` or a Kubernetes Secret of
/// type `kubernetes.io/tls` names them.
fn read_files(directory: &Path) -> Result<[Pem; 3], NodeError> {
    let is_secret = !directory.join("node.pem").exists() && directory.join("tls.crt").exists();
    let [authority, certificate, key] = if is_secret {
        ["ca.crt", "tls.crt", "tls.key"]
    } else {
        ["ca.pem", "node.pem", "node.key"]
    };

    let read = |name| Pem::read(directory, name);
    Ok([read(authority)?, read(certificate)?, read(key)?])
}

impl Tls {
    /// Configures both ends to present the node's certificate, and to trust only the cluster's CA.
    fn new(
        [authority, certificate, key]: &[Pem; 3],
        revoked: &Arc<RevocationList>,
    ) -> Result<Self, NodeError> {
        let mut roots = RootCertStore::empty();
        for root in authority.chain()? {
            roots.add(root).map_err(|error| authority.unusable(error))?;
        }
        let roots = Arc::new(roots);

        let provider = Arc::new(hyperscale_net::crypto_provider());
        let versions = [&rustls::version::TLS13];
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .build()
                .map_err(|error| authority.unusable(error))?;
        let server_verifier =
            WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider))
                .build()
                .map_err(|error| authority.unusable(error))?;
        let client_verifier: Arc<dyn ClientCertVerifier> =
            Arc::new(NodeVerifier::new(client_verifier, Arc::clone(revoked)));
        let server_verifier = Arc::new(NodeVerifier::new(server_verifier, Arc::clone(revoked)));

        let unusable = |error| certificate.unusable(format!("cannot use it with its key: {error}"));
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .map_err(unusable)?
            .with_client_cert_verifier(Arc::clone(&client_verifier))
            .with_single_cert(certificate.chain()?, key.key()?)
            .map_err(unusable)?;
        // A resumed session would skip the verifier, which tells a revoked peer the reason.
        server.send_tls13_tickets = 0;

        // A new machine has only the fingerprint of the CA, so the chain includes the CA.
        let mut join_server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .map_err(unusable)?
            .with_no_client_auth()
            .with_single_cert([certificate.chain()?, authority.chain()?].concat(), key.key()?)
            .map_err(unusable)?;
        join_server.alpn_protocols = vec![JOIN_PROTOCOL.to_vec()];
        join_server.send_tls13_tickets = 0;

        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(server_verifier)
            .with_client_auth_cert(certificate.chain()?, key.key()?)
            .map_err(unusable)?;

        let expires_at = certificate.chain()?.first().and_then(expiry_of);
        Ok(Self {
            server: Arc::new(server),
            client: Arc::new(client),
            join_server: Arc::new(join_server),
            verifier: client_verifier,
            expires_at,
        })
    }

    /// Runs a handshake between the client and the server in memory, and returns the chain that a
    /// peer sees. A failure here would recur with every other node.
    fn self_test(&self) -> Result<Vec<CertificateDer<'static>>, Box<dyn std::error::Error>> {
        let mut sender = Connection::from(ClientConnection::new(
            Arc::clone(&self.client),
            NODE_DNS_NAME.try_into()?,
        )?);
        let mut receiver = Connection::from(ServerConnection::new(Arc::clone(&self.server))?);

        // The two ends take turns until one has nothing more to send.
        while sender.wants_write() {
            let mut bytes = Vec::new();
            while sender.wants_write() {
                sender.write_tls(&mut bytes)?;
            }

            let mut unread = bytes.as_slice();
            while !unread.is_empty() {
                receiver.read_tls(&mut unread)?;
                receiver.process_new_packets()?;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }

        Ok(sender.peer_certificates().unwrap_or_default().to_vec())
    }
}

fn expiry_of(certificate: &CertificateDer<'_>) -> Option<WallTime> {
    let (_rest, parsed) = X509Certificate::from_der(certificate).ok()?;
    let seconds = parsed.validity().not_after.timestamp();
    Some(WallTime(u64::try_from(seconds).ok()?.saturating_mul(1_000)))
}

impl Certificates {
    /// Reads `ca.pem`, `node.pem` and `node.key` from a directory, or `ca.crt`, `tls.crt` and
    /// `tls.key`; also `cluster.key` and the gossip keys if they exist.
    ///
    /// # Errors
    ///
    /// If one of them cannot be read or used.
    pub fn read(directory: &Path) -> Result<Self, NodeError> {
        Self::open(directory, None)
    }

    /// Like [`Self::read`], for a node that accepts the join tokens of a CA. The node also
    /// obeys the revocation list in the CA's directory.
    ///
    /// # Errors
    ///
    /// If a file cannot be used, or the node does not trust this CA.
    pub fn with_ca(directory: &Path, registry: Registry) -> Result<Self, NodeError> {
        let [trusted, _certificate, _key] = read_files(directory)?;
        if !trusted.chain()?.iter().any(|ca| fingerprint(ca) == registry.ca_fingerprint()) {
            return Err(trusted.unusable(format!(
                "this is another CA than that in {}; pass the CA of this node's certificate to --ca",
                registry.directory().display()
            )));
        }

        Self::open(directory, Some(registry))
    }

    fn open(directory: &Path, registry: Option<Registry>) -> Result<Self, NodeError> {
        let address_book = SharedAddressBook::read(directory)?;
        let mut revoked = RevocationList::new(directory, address_book.clone());
        revoked.paths.extend(registry.as_ref().map(|ca| ca.directory().join(REVOKED_FILE)));
        revoked.paths.dedup();

        let revoked = Arc::new(revoked);
        Ok(Self {
            directory: directory.to_owned(),
            tls: Renewable::open(directory, read_files, |files| Tls::new(files, &revoked))?,
            revoked,
            cluster_key: read_key(&directory.join(CLUSTER_KEY_FILE))?,
            gossip: GossipKeys::read(directory)?,
            registry: registry.map(Arc::new),
            address_book,
            is_managed: false,
        })
    }

    /// Lets the node renew its certificate, and store the cluster's addresses beside it. This is for
    /// a directory that a join or `--init` has created.
    #[must_use]
    pub fn managed(self) -> Self {
        Self { is_managed: true, ..self }
    }

    /// The directory, if the node keeps it current.
    pub(crate) fn managed_directory(&self) -> Option<&Path> {
        self.is_managed.then_some(&self.directory)
    }

    /// The CA with which this node admits machines.
    pub(crate) fn registry(&self) -> Option<&Registry> {
        self.registry.as_deref()
    }

    pub(crate) const fn address_book(&self) -> &SharedAddressBook {
        &self.address_book
    }

    /// The fingerprint of the CA that this node trusts first.
    pub(crate) fn ca_fingerprint(&self) -> Result<String, NodeError> {
        let [authority, _certificate, _key] = read_files(&self.directory)?;
        Ok(authority.chain()?.first().map(|ca| fingerprint(ca)).unwrap_or_default())
    }

    /// Applies the checks of a link to a certificate, apart from the proof of its key.
    pub(crate) fn verify(&self, certificate: &CertificateDer<'_>) -> Result<(), rustls::Error> {
        self.tls.current().verifier.verify_client_cert(certificate, &[], UnixTime::now()).map(drop)
    }

    /// Reloads the certificate whenever its files change, if it is valid for all of `roles`.
    pub(crate) async fn follow(self, roles: Vec<Hello>, observer: Arc<Observer>) {
        let renewed = |files: &[Pem; 3]| self.renewed(files, &roles);
        self.tls.clone().follow(Component::Link, observer, renewed).await;
    }

    /// Builds the TLS settings from changed files. They must pass the checks that peers will apply,
    /// so that a bad renewal cannot lock this node out of its cluster.
    fn renewed(&self, files: &[Pem; 3], roles: &[Hello]) -> Result<Tls, NodeError> {
        let tls = Tls::new(files, &self.revoked)?;
        let [_authority, certificate, _key] = files;
        let refused = |error: &dyn std::fmt::Display| {
            certificate.unusable(format!("other nodes would reject this one: {error}"))
        };

        let chain = tls.self_test().map_err(|error| refused(&error))?;
        let identity = self.identify_peer(Some(&chain)).map_err(|error| refused(&error))?;
        for hello in roles {
            identity.check(hello).map_err(|error| refused(&error))?;
        }
        Ok(tls)
    }

    /// The directory of the gossip keys, and their value at startup.
    pub(crate) fn gossip(&self) -> Option<(&Path, &GossipKeys)> {
        Some((self.directory.as_path(), self.gossip.as_ref()?))
    }

    /// The end of the validity of the current certificate.
    pub(crate) fn expires_at(&self) -> Option<WallTime> {
        self.tls.current().expires_at
    }

    /// The key with which gates encrypt secrets, if the directory contains one.
    pub(crate) const fn cluster_key(&self) -> Option<[u8; 32]> {
        self.cluster_key
    }

    /// Runs the server's side of the TLS handshake, and identifies the peer of a link. `api` has the
    /// settings for clients, if this node serves them.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        api: Option<&Arc<ServerConfig>>,
    ) -> io::Result<Accepted> {
        let address = stream.peer_addr()?.ip();
        let handshake = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let wants_to_join = handshake
            .client_hello()
            .alpn()
            .is_some_and(|mut protocols| protocols.any(|protocol| protocol == JOIN_PROTOCOL));

        let tls = self.tls.current();
        if wants_to_join {
            return Ok(Accepted::Join(handshake.into_stream(tls.join_server).await?));
        }

        if let Some(api) = api
            && handshake.client_hello().server_name() != Some(NODE_DNS_NAME)
        {
            return Ok(Accepted::Client(handshake.into_stream(Arc::clone(api)).await?));
        }

        let stream = handshake.into_stream(tls.server).await?;
        let (_socket, session) = stream.get_ref();
        let peer_identity = self.identify_peer(session.peer_certificates())?;
        let peer_identity = PeerIdentity { address: Some(address), ..peer_identity };
        Ok(Accepted::Link(stream, Box::new(peer_identity)))
    }

    /// Runs the client's side of the TLS handshake, and identifies the peer.
    pub(crate) async fn connect(
        &self,
        stream: TcpStream,
    ) -> io::Result<(tokio_rustls::client::TlsStream<TcpStream>, PeerIdentity)> {
        let name = ServerName::try_from(NODE_DNS_NAME).map_err(io::Error::other)?;
        let address = stream.peer_addr()?.ip();
        let stream = TlsConnector::from(self.tls.current().client).connect(name, stream).await?;

        let (_socket, session) = stream.get_ref();
        let peer_identity = self.identify_peer(session.peer_certificates())?;
        Ok((stream, PeerIdentity { address: Some(address), ..peer_identity }))
    }

    /// The identity in the peer's certificate; an error if it was revoked.
    fn identify_peer(&self, chain: Option<&[CertificateDer<'_>]>) -> io::Result<PeerIdentity> {
        let peer_identity = parse_identity(chain, Arc::clone(&self.revoked))?;
        if peer_identity.is_revoked(Instant::now())? {
            let message = "the peer's certificate was revoked";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
        }
        Ok(peer_identity)
    }
}

impl PeerIdentity {
    /// Whether the revocation list has this certificate. Callers treat an error as a revocation.
    fn is_revoked(&self, now: Instant) -> io::Result<bool> {
        self.revoked.lists(&self.hashes, now)
    }

    /// Returns once the certificate is revoked, or with an error if the list is unreadable.
    pub(crate) async fn until_revoked(&self) -> io::Result<()> {
        loop {
            tokio::time::sleep(REVOCATION_CHECK_EVERY).await;
            if self.is_revoked(Instant::now())? {
                return Ok(());
            }
        }
    }

    /// The SHA-256 of the peer's public key, which stays the same when its certificate is renewed.
    pub(crate) fn key_hash(&self) -> &str {
        &self.hashes.key
    }

    /// Checks the claims of a hello against the certificate.
    pub(crate) fn check(&self, hello: &Hello) -> Result<(), HelloError> {
        let subject = &self.subject;
        let is_match = subject.cluster == hello.cluster
            && subject.datacenter == hello.datacenter.as_str()
            && subject.has_role(hello.role);
        if is_match {
            return Ok(());
        }

        Err(HelloError::Certificate {
            claimed: format!("{} of {} in {}", hello.role, hello.cluster, hello.datacenter),
            certified: format!(
                "{} of {} in {}",
                subject.roles.join(" or "),
                subject.cluster,
                subject.datacenter
            ),
        })
    }
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.to_owned())
}

/// Reads a node's identity from its certificate. TLS has verified the chain already.
fn parse_identity(
    chain: Option<&[CertificateDer<'_>]>,
    revoked: Arc<RevocationList>,
) -> io::Result<PeerIdentity> {
    let first =
        chain.and_then(<[_]>::first).ok_or_else(|| invalid("the peer sent no certificate"))?;
    Ok(PeerIdentity {
        subject: Subject::parse(first).map_err(|error| invalid(&error.to_string()))?,
        hashes: CertificateHashes::of(first),
        revoked,
        // `accept` and `connect` fill in the address from their socket.
        address: None,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use hyperscale_certs::{make_authority, make_node};
    use hyperscale_model::{DatacenterId, Incarnation, NodeId, Role};
    use hyperscale_wire::{PROTOCOL_MAX, PROTOCOL_MIN};
    use rustls::pki_types::pem::PemObject as _;

    use super::*;
    use crate::security::revocations::REVOCATION_LIST_TTL;

    #[test]
    fn sec_01_a_certificate_says_what_its_holder_may_be() {
        let directory = tempfile::tempdir().unwrap();
        let (ca, node) = (directory.path().join("ca"), directory.path().join("node"));
        make_authority(&ca, "blue").unwrap();
        assert!(make_authority(&ca, "blue").is_err(), "an authority is never replaced");
        make_node(&ca, &node, "blue", "eu", &[Role::Worker], Duration::from_secs(60)).unwrap();
        Certificates::read(&node).unwrap();

        let pem = fs::read(node.join("node.pem")).unwrap();
        let chain: Vec<_> = CertificateDer::pem_slice_iter(&pem).map(Result::unwrap).collect();
        let peer_identity =
            parse_identity(Some(&chain), Arc::new(RevocationList::new(&node, Default::default())))
                .unwrap();
        let hello = |cluster: &str, datacenter: &str, role| Hello {
            cluster: cluster.to_owned(),
            environment: "test".to_owned(),
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            node: NodeId(1),
            role,
            to: Role::Manager,
            datacenter: DatacenterId::from(datacenter),
            incarnation: Incarnation(1),
            address: None,
            ports: Vec::new(),
            process: None,
        };

        assert_eq!(peer_identity.check(&hello("blue", "eu", Role::Worker)), Ok(()));
        assert!(peer_identity.check(&hello("red", "eu", Role::Worker)).is_err());
        assert!(peer_identity.check(&hello("blue", "us", Role::Worker)).is_err());
        assert!(peer_identity.check(&hello("blue", "eu", Role::Gate)).is_err());
        // A renewal overwrites the certificate while it is in use.
        make_node(&ca, &node, "blue", "eu", &[Role::Manager], Duration::from_secs(60)).unwrap();
        Certificates::read(&node).unwrap();
        assert_ne!(fs::read(node.join("node.pem")).unwrap(), pem);
    }

    #[test]
    fn a_renewal_that_other_nodes_would_reject_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let at = |name| root.path().join(name);
        let make = |authority, name, role| {
            make_node(
                &at(authority),
                &at(name),
                "local",
                "local",
                &[role],
                Duration::from_secs(3_600),
            )
            .unwrap();
            read_files(&at(name)).unwrap()
        };
        make_authority(&at("ca"), "local").unwrap();
        make_authority(&at("foreign"), "local").unwrap();
        let [authority, _, key] = make("ca", "own", Role::Worker);
        let [_, next, next_key] = make("ca", "next", Role::Worker);
        let [_, foreign, foreign_key] = make("foreign", "other", Role::Worker);
        let own = Certificates::read(&at("own")).unwrap();
        let identity =
            crate::storage::identity::Identity { node: NodeId(1), incarnation: Incarnation(1) };
        let roles = [crate::NodeConfig::local(1).hello(identity, Role::Worker, Role::Manager)];
        let refusal = |files| own.renewed(&files, &roles).err().map(|error| error.to_string());

        assert_eq!(refusal([authority.clone(), next.clone(), next_key]), None);
        let rows = [
            ([authority.clone(), next, key], "cannot use it with its key"),
            ([authority, foreign, foreign_key], "invalid peer certificate"),
            (make("ca", "gate", Role::Gate), "its certificate is for a gate"),
        ];
        for (files, expected) in rows {
            let refusal = refusal(files).unwrap_or_default();
            assert!(refusal.contains(expected), "`{refusal}` does not say `{expected}`");
        }
    }

    #[test]
    fn the_last_list_of_revoked_certificates_holds_while_none_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let revoked = Arc::new(RevocationList::new(directory.path(), Default::default()));
        let is_revoked = |certificate: &str, now| {
            let peer_identity = PeerIdentity {
                subject: Subject::new("blue", "eu", []),
                hashes: CertificateHashes::of(certificate.as_bytes()),
                revoked: Arc::clone(&revoked),
                address: None,
            };
            peer_identity.is_revoked(now).map_err(|error| error.kind())
        };
        let (path, now) = (directory.path().join(REVOKED_FILE), Instant::now());
        fs::write(&path, format!("{} its/node.pem\n", fingerprint(b"stolen"))).unwrap();
        assert_eq!((is_revoked("stolen", now), is_revoked("good", now)), (Ok(true), Ok(false)));

        // Even root cannot read a directory as a file.
        fs::remove_file(&path).unwrap();
        fs::create_dir(&path).unwrap();
        let unreadable = fs::read(&path).unwrap_err().kind();

        assert_eq!((is_revoked("stolen", now), is_revoked("good", now)), (Ok(true), Ok(false)));
        let later = now + REVOCATION_LIST_TTL;
        assert_eq!(is_revoked("good", later), Err(unreadable), "the list has expired");
        fs::remove_dir(&path).unwrap();
        assert_eq!(is_revoked("stolen", later), Ok(false), "without a file none is revoked");
    }
}
