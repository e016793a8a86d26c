//! A prepared `udp` step.

use hyperscale_net::{Origin, Psk};
use hyperscale_protocol::{Keys, PrepareError, host_and_port};

/// The largest IPv4 packet, less the IP and UDP headers.
const DATAGRAM_BYTES_MAX: usize = 65_507;
/// The largest message in a DTLS record.
const RECORD_BYTES_MAX: usize = 16_384;
const PSK_BYTES_MAX: usize = 512;
const IDENTITY_BYTES_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Call {
    pub(super) origin: Origin,
    pub(super) send: Vec<u8>,
    pub(super) expects_reply: bool,
    pub(super) is_dtls: bool,
    /// The pre-shared key that replaces certificates in DTLS.
    pub(super) psk: Option<Psk>,
}

impl Call {
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let to = keys.text("to").unwrap_or_default();
        let dtls_address = to.strip_prefix("dtls://");
        let is_dtls = dtls_address.is_some();
        let (host, port) = host_and_port(dtls_address.unwrap_or(&to))?;

        let send = keys.message()?.ok_or(UdpStepError::MissingPayload)?;
        if send.len() > DATAGRAM_BYTES_MAX {
            return Err(UdpStepError::DatagramTooLarge.into());
        }

        let origin = Origin { is_tls: false, host, port };
        let call = Self {
            origin,
            send,
            expects_reply: keys.flag_or_false("reply"),
            is_dtls,
            psk: read_psk(keys)?,
        };
        call.validate_dtls()?;
        Ok(call)
    }

    fn validate_dtls(&self) -> Result<(), PrepareError> {
        if self.is_dtls {
            if !cfg!(feature = "dtls") {
                return Err(PrepareError::MissingFeature("dtls"));
            }
            if !(1..=RECORD_BYTES_MAX).contains(&self.send.len()) {
                return Err(UdpStepError::InvalidRecordSize.into());
            }
        } else if self.psk.is_some() {
            return Err(UdpStepError::PskWithoutDtls.into());
        }
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
enum UdpStepError {
    #[error("use `send` or `base64`")]
    MissingPayload,
    #[error("a datagram has at most {DATAGRAM_BYTES_MAX} bytes")]
    DatagramTooLarge,
    #[error("a DTLS message must have 1 to {RECORD_BYTES_MAX} bytes")]
    InvalidRecordSize,
    #[error("`psk` needs an address with `dtls://`")]
    PskWithoutDtls,
    #[error("use `psk` and `psk_identity` together")]
    IncompletePsk,
    #[error(
        "`psk` must be up to {PSK_BYTES_MAX} pairs of hexadecimal digits, and `psk_identity` up \
         to {IDENTITY_BYTES_MAX} bytes"
    )]
    InvalidPsk,
}

impl From<UdpStepError> for PrepareError {
    fn from(error: UdpStepError) -> Self {
        Self::protocol(error)
    }
}

fn read_psk(keys: &Keys<'_>) -> Result<Option<Psk>, UdpStepError> {
    let (digits, identity) = match (keys.text("psk"), keys.text("psk_identity")) {
        (None, None) => return Ok(None),
        (Some(digits), Some(identity)) => (digits, identity.into_bytes()),
        _ => return Err(UdpStepError::IncompletePsk),
    };

    let key = const_hex::decode(digits).map_err(|_position| UdpStepError::InvalidPsk)?;
    if !(1..=PSK_BYTES_MAX).contains(&key.len()) || identity.len() > IDENTITY_BYTES_MAX {
        return Err(UdpStepError::InvalidPsk);
    }
    Ok(Some(Psk { identity, key }))
}
