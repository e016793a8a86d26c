//! Files over SSH: SFTP and SCP.

#[cfg(feature = "ssh")]
mod connection;
pub(crate) mod scp;
pub(crate) mod sftp;

use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::{Key, key};

const USER: Key = key("user", Template, "that of the URL", "User name");
const KEY: Key = key(
    "key",
    Template,
    "",
    "Private key (Ed25519, ECDSA, or RSA; not encrypted), as `${secrets.NAME}`. It is tried before `password`",
);
const HOST_KEY: Key = key(
    "host_key",
    Template,
    "",
    "Fingerprint that the server's key must have, as `SHA256:…`, or `any`. `hyperscale ping sftp://HOST` shows it. It is required, here or as `?host_key=` in the URL",
);
