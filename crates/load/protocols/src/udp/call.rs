//! A prepared `udp` step.

use hyperscale_net::{Origin, Psk};

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) origin: Origin,
    pub(crate) send: Vec<u8>,
    pub(crate) has_reply: bool,
    pub(crate) is_dtls: bool,
    pub(crate) psk: Option<Psk>,
}
