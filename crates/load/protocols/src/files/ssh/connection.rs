//! An SSH connection: host key verification and login.

use std::io::ErrorKind;
use std::sync::Arc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Stream, Traffic, VuNetwork};
use hyperscale_protocol::wire::{closed, lost, protocol_violation, refused};
use hyperscale_protocol::{BackgroundTask, Shared, Trace};
use russh::client::{
    AuthResult, Config, Handle, Handler, KeyboardInteractiveAuthResponse as AuthResponse, Msg,
};
use russh::keys::{
    HashAlg, PrivateKey, PrivateKeyWithHashAlg, PublicKeyOrCertificate, decode_secret_key,
};
use russh::{Channel, ChannelMsg, Disconnect, Error, MethodKind};
use tokio::io::DuplexStream;
use tokio::sync::watch;

use crate::files::ssh::server::{ANY_HOST_KEY, Server};
use crate::files::transfer::task::CHUNK_BYTES;

/// Maximum rounds of keyboard-interactive authentication; PAM ends with an empty one.
const ROUNDS_MAX: usize = 3;

/// Verifies the server's key, and reports its fingerprint.
struct HostKeyVerifier {
    expected: String,
    fingerprint: watch::Sender<String>,
}

impl Handler for HostKeyVerifier {
    type Error = Error;

    async fn check_server_key(&mut self, key: &PublicKeyOrCertificate) -> Result<bool, Error> {
        let fingerprint = match key {
            PublicKeyOrCertificate::PublicKey { key, .. } => key.fingerprint(HashAlg::Sha256),
            PublicKeyOrCertificate::Certificate(certificate) => {
                certificate.public_key().fingerprint(HashAlg::Sha256)
            }
        };
        self.fingerprint.send_replace(fingerprint.to_string());
        Ok(self.expected == ANY_HOST_KEY || self.expected == *self.fingerprint.borrow())
    }
}

/// Classifies an error of the SSH library.
pub(super) fn failure(error: Error) -> Failure {
    match error {
        Error::IO(error) if error.kind() != ErrorKind::UnexpectedEof => lost(error),
        Error::IO(_) | Error::Disconnect | Error::HUP | Error::SendError | Error::RecvError => {
            closed()
        }
        Error::Version => protocol_violation("the server does not speak SSH 2"),
        Error::ChannelOpenFailure(_) | Error::RequestDenied => refused(error),
        error => protocol_violation(error),
    }
}

pub(super) struct Connection {
    handle: Handle<HostKeyVerifier>,
    /// Owns the socket. The library's tasks cannot be stopped, but they end with their input.
    bridge: BackgroundTask,
}

impl Connection {
    /// Connects, verifies the host key, and logs in if there is a user. Also returns a greeting
    /// with the server's fingerprint.
    pub(super) async fn open(
        shared: &Shared,
        server: &Server,
        network: &VuNetwork,
        trace: &Trace,
    ) -> Result<(Self, String), Failure> {
        // `key` is the text of the user's private key. `None` means that it has no passphrase.
        // It is decoded only here, because a step with placeholders is read again for each call.
        let key = server.key.as_deref().map(|key| decode_secret_key(key, None)).transpose();
        let key = key.map_err(|error| {
            Failure::new(Outcome::Connect, format!("cannot use `key`: {error}"))
        })?;

        // `Traffic::Other` ignores the environment's HTTP proxies, and `&[]` offers no ALPN
        // protocols. The VU's network has its bandwidth limit and TLS sessions.
        let (stream, opened) =
            shared.dialer.dial_for(&server.url.origin, Traffic::Other, &[], Some(network)).await?;
        trace.opened(opened);
        let (pipe, bridge) = start_bridge(stream);

        // The library takes ownership of the verifier, so the fingerprint returns over a channel.
        let (sender, fingerprint) = watch::channel(String::new());
        let verifier = HostKeyVerifier { expected: server.host_key.clone(), fingerprint: sender };
        let handle =
            russh::client::connect_stream(Arc::new(Config::default()), pipe, verifier).await;
        let fingerprint = fingerprint.borrow().clone();
        let handle = handle.map_err(|error| match error {
            // SSH has no TLS, but a wrong host key gets the same outcome as a wrong certificate.
            Error::UnknownKey => Failure::new(
                Outcome::Tls,
                format!("the server's key is {fingerprint}, not that of `host_key`"),
            ),
            error => failure(error),
        })?;

        let mut connection = Self { handle, bridge };
        if let Some(user) = &server.url.user
            && !connection
                .log_in(user, key, server.url.password.as_deref())
                .await
                .map_err(failure)?
        {
            // A connection that ends during the login also looks like a refusal.
            return Err(if connection.is_open() {
                refused("the server refused the login")
            } else {
                closed()
            });
        }
        Ok((connection, format!("host key {fingerprint}")))
    }

    /// Tries the key, and then the password. Returns whether the server has accepted either.
    async fn log_in(
        &mut self,
        user: &str,
        key: Option<PrivateKey>,
        password: Option<&str>,
    ) -> Result<bool, Error> {
        let handle = &mut self.handle;
        if let Some(key) = key {
            // Only RSA has a choice of hash. SHA-256 is assumed if the server announces none.
            // The library returns `Some(None)` if the server offers RSA only with SHA-1.
            let hash = if key.algorithm().is_rsa() {
                handle.best_supported_rsa_hash().await?.unwrap_or(Some(HashAlg::Sha256))
            } else {
                None
            };
            let key = PrivateKeyWithHashAlg::new(Arc::new(key), hash);
            if handle.authenticate_publickey(user, key).await?.success() {
                return Ok(true);
            }
        }

        let Some(password) = password else { return Ok(false) };
        match handle.authenticate_password(user, password).await? {
            AuthResult::Success => return Ok(true),
            // Many servers accept passwords only through keyboard-interactive. A wrong one is not
            // tried twice.
            AuthResult::Failure { remaining_methods: methods, .. }
                if methods.contains(&MethodKind::KeyboardInteractive)
                    && !methods.contains(&MethodKind::Password) => {}
            AuthResult::Failure { .. } => return Ok(false),
        }

        // Every prompt is assumed to ask for the password. `None` requests no particular submethod.
        let mut response = handle.authenticate_keyboard_interactive_start(user, None).await?;
        for _ in 0..ROUNDS_MAX {
            let AuthResponse::InfoRequest { prompts, .. } = &response else { break };
            let answers = vec![password.to_owned(); prompts.len()];
            response = handle.authenticate_keyboard_interactive_respond(answers).await?;
        }
        Ok(matches!(response, AuthResponse::Success))
    }

    pub(super) fn is_open(&self) -> bool {
        !self.handle.is_closed()
    }

    /// Opens a channel, and waits until the server has accepted `request` on it.
    pub(super) async fn start(
        &self,
        service: &str,
        request: impl AsyncFnOnce(&Channel<Msg>) -> Result<(), Error>,
    ) -> Result<Channel<Msg>, Failure> {
        let mut channel = self.handle.channel_open_session().await.map_err(failure)?;
        request(&channel).await.map_err(failure)?;
        loop {
            match channel.wait().await {
                Some(ChannelMsg::Success) => return Ok(channel),
                Some(ChannelMsg::Failure) => {
                    return Err(refused(format!("the server refused to start {service}")));
                }
                Some(_) => {}
                None => return Err(closed()),
            }
        }
    }

    pub(super) async fn quit(self) -> Result<(), Failure> {
        let Self { handle, bridge } = self;
        handle.disconnect(Disconnect::ByApplication, "", "").await.map_err(failure)?;
        // The bridge must forward the disconnect message first.
        let ended = handle.await;
        drop(bridge);

        // A closed connection is the expected result of a disconnect.
        ended.or_else(|error| match failure(error) {
            failure if failure.outcome == Outcome::Reset => Ok(()),
            failure => Err(failure),
        })
    }
}

/// Copies between the socket and an in-memory pipe, whose other end is returned for the library.
/// Dropping the returned task closes the socket.
fn start_bridge(mut stream: Stream) -> (DuplexStream, BackgroundTask) {
    let (library_end, mut socket_end) = tokio::io::duplex(2 * CHUNK_BYTES);
    let bridge = BackgroundTask::new(async move {
        let copied = tokio::io::copy_bidirectional_with_sizes(
            &mut stream,
            &mut socket_end,
            CHUNK_BYTES,
            CHUNK_BYTES,
        );
        if let Err(error) = copied.await {
            tracing::debug!(%error, "an SSH connection was lost");
        }
    });
    (library_end, bridge)
}
