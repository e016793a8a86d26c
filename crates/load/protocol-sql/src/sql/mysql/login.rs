//! Builds the packets of a MySQL login, without any I/O.

use hyperscale_net::Failure;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::refused;
use mysql_common::auth::plugins::{AuthProc, ChallengeResponsePlugin as _, Context, Response};
use mysql_common::constants::CapabilityFlags;
use mysql_common::packets::{
    AuthPlugin, AuthSwitchRequest, HandshakePacket, HandshakeResponse, SslRequest,
};
use mysql_common::proto::MySerialize as _;

/// The protocol features that the client uses with every server.
pub(super) const BASE_CAPABILITIES: CapabilityFlags = CapabilityFlags::CLIENT_PROTOCOL_41
    .union(CapabilityFlags::CLIENT_SECURE_CONNECTION)
    .union(CapabilityFlags::CLIENT_LONG_PASSWORD)
    .union(CapabilityFlags::CLIENT_TRANSACTIONS)
    .union(CapabilityFlags::CLIENT_PLUGIN_AUTH)
    .union(CapabilityFlags::CLIENT_MULTI_STATEMENTS)
    .union(CapabilityFlags::CLIENT_MULTI_RESULTS)
    .union(CapabilityFlags::CLIENT_PS_MULTI_RESULTS);
/// The ID of the collation `utf8mb4_general_ci`.
const UTF8MB4: u8 = 45;
/// The packet size that the client announces.
pub(super) const PACKET_BYTES_MAX: u32 = 1 << 24;
/// The version to assume if the greeting has none. It is the first that supports `utf8mb4`.
const DEFAULT_VERSION: (u16, u16, u16) = (5, 5, 3);

/// An authentication in progress.
pub(super) struct Login<'a> {
    method: AuthProc,
    credentials: Credentials<'a>,
}

impl<'a> Login<'a> {
    /// Replaces `packet` with the response to the greeting, which has the user, the database, and a
    /// first proof of the password.
    pub(super) fn start(
        greeting: &HandshakePacket<'_>,
        url: &'a ServerUrl,
        is_tls: bool,
        packet: &mut Vec<u8>,
    ) -> Result<Self, Failure> {
        // The server asks for a switch if the account needs a method other than these two.
        let plugin = match greeting.auth_plugin() {
            Some(AuthPlugin::CachingSha2Password) => AuthPlugin::CachingSha2Password,
            _ => AuthPlugin::MysqlNativePassword,
        };
        let password = url.password.as_deref().unwrap_or_default().as_bytes();
        let credentials = Credentials { password, nonce: greeting.nonce(), is_tls };
        let mut login = Self { method: start_method(&plugin, is_tls)?, credentials };
        let proof = login.respond_to_nonce()?;

        let response = HandshakeResponse::new(
            proof.data(),
            // The library chooses between `utf8mb4` and `utf8mb3` by this version.
            greeting.server_version_parsed().unwrap_or(DEFAULT_VERSION),
            url.user.as_deref().map(str::as_bytes),
            Some(url.path.as_bytes()).filter(|database| !database.is_empty()),
            Some(plugin),
            capabilities(greeting, url, is_tls),
            // The client sends no connection attributes.
            None,
            PACKET_BYTES_MAX,
        );
        packet.clear();
        response.serialize(packet);
        Ok(login)
    }

    /// Starts over with the method and the nonce that the server has chosen.
    pub(super) fn switch_method(
        &mut self,
        request: &AuthSwitchRequest<'_>,
    ) -> Result<Response, Failure> {
        self.method = start_method(&request.auth_plugin(), self.credentials.is_tls)?;
        self.credentials.nonce = request.plugin_data().to_vec();
        self.respond_to_nonce()
    }

    pub(super) fn respond(&mut self, challenge: &[u8]) -> Result<Response, Failure> {
        self.method.run(&self.credentials, challenge).map_err(refused)
    }

    /// The nonce is the first challenge of every method.
    fn respond_to_nonce(&mut self) -> Result<Response, Failure> {
        self.method.run(&self.credentials, &self.credentials.nonce).map_err(refused)
    }
}

pub(super) fn tls_request(greeting: &HandshakePacket<'_>, url: &ServerUrl) -> SslRequest {
    SslRequest::new(capabilities(greeting, url, true), PACKET_BYTES_MAX, UTF8MB4)
}

fn capabilities(greeting: &HandshakePacket<'_>, url: &ServerUrl, is_tls: bool) -> CapabilityFlags {
    // If the server supports it, this flag allows a proof of more than 255 bytes.
    let long_proofs =
        greeting.capabilities() & CapabilityFlags::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA;

    let mut capabilities = BASE_CAPABILITIES | long_proofs;
    capabilities.set(CapabilityFlags::CLIENT_SSL, is_tls);
    capabilities.set(CapabilityFlags::CLIENT_CONNECT_WITH_DB, !url.path.is_empty());
    capabilities
}

fn start_method(plugin: &AuthPlugin<'_>, is_tls: bool) -> Result<AuthProc, Failure> {
    if *plugin == AuthPlugin::MysqlClearPassword && !is_tls {
        return Err(refused("the server asks for the password in clear text; use TLS"));
    }
    plugin.init().map_err(refused)
}

/// The input of the library's authentication methods.
struct Credentials<'a> {
    password: &'a [u8],
    nonce: Vec<u8>,
    is_tls: bool,
}

impl Context for &Credentials<'_> {
    fn pass(&self) -> &[u8] {
        self.password
    }

    fn is_ipc_transport(&self) -> bool {
        false
    }

    fn is_tls_transport(&self) -> bool {
        self.is_tls
    }

    fn scramble(&self) -> &[u8] {
        &self.nonce
    }

    fn server_key_pem(&self) -> Option<&[u8]> {
        None
    }
}
