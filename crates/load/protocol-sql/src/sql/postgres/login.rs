//! The start of a PostgreSQL connection: TLS, authentication, and facts about the server.
//!
//! With *channel binding*, a SCRAM login also proves that both sides see the same TLS certificate.
//! If the URL requires it, the client must refuse all other ways to log in.

use bytes::{Buf as _, BytesMut};
use fallible_iterator::FallibleIterator as _;
use hyperscale_net::{Failure, Stream};
use hyperscale_protocol::Trace;
use hyperscale_protocol::wire::{Wire, protocol_violation, refused, wrong_protocol};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::{
    AuthenticationSaslBody, BackendKeyDataBody, Message, ParameterStatusBody,
};
use postgres_protocol::message::frontend;

use crate::sql::channel_binding::certificate_hash;
use crate::sql::server::{Server, TlsMode};

/// The limit for process IDs on Linux.
const PROCESS_ID_MAX: i32 = 1 << 22;

/// Asks for TLS, unless the URL turns it off.
pub(super) async fn negotiate_tls(
    mut wire: Wire,
    server: &Server,
    trace: &Trace,
) -> Result<Wire, Failure> {
    if server.tls == TlsMode::Disable {
        return Ok(wire);
    }

    let mut out = BytesMut::new();
    frontend::ssl_request(&mut out);
    wire.send(&out, trace).await?;

    // The response is a single byte: `S` if the server supports TLS, and `N` if not.
    wire.fill(trace).await?;
    if !matches!(&wire.input[..], b"S" | b"N") {
        return Err(wrong_protocol("PostgreSQL", &wire.input));
    }
    let is_offered = wire.input.get_u8() == b'S';

    if !server.tls.should_start(is_offered)? {
        return Ok(wire);
    }
    wire.start_tls(&server.url.origin.host, server.tls.verify(), trace).await
}

/// An authentication in progress.
pub(super) struct Login<'a> {
    server: &'a Server,
    /// The certificate hash for channel binding, until the SCRAM exchange takes it.
    binding: Option<ChannelBinding>,
    scram: Option<ScramSha256>,
    /// Whether channel binding is required, and no SCRAM exchange has finished yet.
    awaits_binding: bool,
}

impl<'a> Login<'a> {
    /// Writes the startup message, which has the user, the database, and the URL's settings.
    pub(super) fn start(
        server: &'a Server,
        stream: &Stream,
        out: &mut BytesMut,
    ) -> Result<Self, Failure> {
        let Server { url, options, .. } = server;
        let binding = if options.binds_channel { Some(channel_binding(stream)?) } else { None };

        let user = url.user.as_deref().unwrap_or_default();
        let defaults = [
            ("user", user),
            ("database", if url.path.is_empty() { user } else { &url.path }),
            ("client_encoding", "UTF8"),
            ("application_name", "hyperscale"),
        ];
        let from_url = url.query.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        frontend::startup_message(defaults.into_iter().chain(from_url), out)
            .map_err(protocol_violation)?;

        Ok(Self { server, binding, scram: None, awaits_binding: options.binds_channel })
    }

    /// Handles an authentication message, and writes the response if it needs one.
    pub(super) fn respond(&mut self, message: Message, out: &mut BytesMut) -> Result<(), Failure> {
        match (message, &mut self.scram) {
            (
                Message::AuthenticationCleartextPassword
                | Message::AuthenticationMd5Password(_)
                | Message::AuthenticationOk,
                _,
            ) if self.awaits_binding => Err(binding_not_offered()),

            (Message::AuthenticationOk, _) => Ok(()),
            (Message::AuthenticationCleartextPassword, _) => {
                frontend::password_message(self.password()?, out).map_err(protocol_violation)
            }
            (Message::AuthenticationMd5Password(body), _) => {
                let user = self.server.url.user.as_deref().unwrap_or_default();
                let hash = md5_hash(user.as_bytes(), self.password()?, body.salt());
                frontend::password_message(hash.as_bytes(), out).map_err(protocol_violation)
            }

            // In SCRAM, the server sends its mechanisms, a challenge, and then a proof of its own.
            (Message::AuthenticationSasl(offer), _) => self.start_scram(&offer, out),
            (Message::AuthenticationSaslContinue(challenge), Some(scram)) => {
                scram.update(challenge.data()).map_err(protocol_violation)?;
                frontend::sasl_response(scram.message(), out).map_err(protocol_violation)
            }
            (Message::AuthenticationSaslFinal(proof), Some(scram)) => {
                scram.finish(proof.data()).map_err(protocol_violation)?;
                self.awaits_binding = false;
                Ok(())
            }

            _ => Err(refused("the server asks for a login other than by password")),
        }
    }

    /// Refuses a server that reports it is ready without the channel binding that the URL requires.
    pub(super) fn check_binding(&self) -> Result<(), Failure> {
        if self.awaits_binding { Err(binding_not_offered()) } else { Ok(()) }
    }

    fn start_scram(
        &mut self,
        offer: &AuthenticationSaslBody,
        out: &mut BytesMut,
    ) -> Result<(), Failure> {
        let binds_channel = self.server.options.binds_channel;
        let mechanism = if binds_channel { SCRAM_SHA_256_PLUS } else { SCRAM_SHA_256 };
        if binds_channel
            && !offer.mechanisms().any(|name| Ok(name == mechanism)).map_err(protocol_violation)?
        {
            return Err(binding_not_offered());
        }

        let binding = self.binding.take().unwrap_or_else(ChannelBinding::unsupported);
        let scram = self.scram.insert(ScramSha256::new(self.password()?, binding));
        frontend::sasl_initial_response(mechanism, scram.message(), out).map_err(protocol_violation)
    }

    fn password(&self) -> Result<&'a [u8], Failure> {
        let password = self.server.url.password.as_deref();
        password.map(str::as_bytes).ok_or_else(|| refused("the server asks for a password"))
    }
}

fn channel_binding(stream: &Stream) -> Result<ChannelBinding, Failure> {
    let session = stream.session().ok_or_else(|| refused("`channel_binding=require` needs TLS"))?;
    let hash = session.chain.first().and_then(|certificate| certificate_hash(certificate));
    hash.map(ChannelBinding::tls_server_end_point)
        .ok_or_else(|| protocol_violation("invalid certificate"))
}

fn binding_not_offered() -> Failure {
    refused("`channel_binding=require`, but the server does not offer that")
}

/// What the server's process has reported during the login.
#[derive(Default)]
pub(crate) struct Backend {
    pub(super) cancel_key: Option<CancelKey>,
    pub(crate) is_standby: bool,
    pub(crate) is_read_only: bool,
}

/// Identifies a session in a request to cancel its query.
pub(super) struct CancelKey {
    pub(super) process_id: i32,
    pub(super) secret: i32,
}

impl Backend {
    pub(super) fn record_key(&mut self, body: &BackendKeyDataBody) {
        self.cancel_key =
            Some(CancelKey { process_id: body.process_id(), secret: body.secret_key() });
    }

    pub(super) fn record_parameter(&mut self, body: &ParameterStatusBody) -> Result<(), Failure> {
        let is_on = body.value().is_ok_and(|value| value == "on");
        match body.name().map_err(protocol_violation)? {
            "in_hot_standby" => self.is_standby = is_on,
            "default_transaction_read_only" => self.is_read_only = is_on,
            _ => {}
        }
        Ok(())
    }

    /// Whether the peer is a connection pooler, such as PgBouncer. A pooler makes up its process ID
    /// from all 32 bits, so that ID is almost never a possible one.
    pub(super) fn is_pooler(&self) -> bool {
        self.cancel_key.as_ref().is_some_and(|key| !(0..=PROCESS_ID_MAX).contains(&key.process_id))
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::{Files, Keys};

    use super::*;

    #[test]
    fn a_login_cannot_end_before_the_required_channel_binding() {
        let keys = serde_json::json!({ "url": "postgres://ann@localhost/shop?sslmode=require&channel_binding=require" });
        let server = Server::read(&Keys(&keys), &Files::new()).unwrap();
        let login = Login { server: &server, binding: None, scram: None, awaits_binding: true };

        let failure = login.check_binding().unwrap_err();

        assert!(failure.message.contains("`channel_binding=require`"));
    }
}
