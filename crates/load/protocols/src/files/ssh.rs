//! Files over SSH: SFTP and SCP.

#[cfg(feature = "ssh")]
mod connection;
pub(crate) mod scp;
#[cfg(feature = "ssh")]
mod server;
pub(crate) mod sftp;

use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::{Key, key};

const USER: Key = key("user", Template, "the user in the URL", "Log in as this user");
const KEY: Key = key(
    "key",
    Template,
    "",
    "Log in with this unencrypted Ed25519, ECDSA, or RSA private key, given as \
     `${secrets.NAME}`. The key is tried before `password`",
);
const HOST_KEY: Key = key(
    "host_key",
    Template,
    "",
    "Require this host key fingerprint, written as `SHA256:…`, or accept every server with \
     `any`. You must set it here, or as `?host_key=` in the URL. `hyperscale ping sftp://HOST` \
     shows the fingerprint",
);
