//! Validates the keys of a `dns` step, and encodes its query.

use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RecordType};
use hyperscale_net::Origin;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::{Keys, PrepareError};

/// Each scheme, with its default port and whether it uses TLS.
const SCHEMES: [Scheme; 3] = [("dns", 53, false), ("dns+tcp", 53, false), ("dns+tls", 853, true)];
/// The EDNS payload size that resolvers announce to avoid fragmentation.
const DATAGRAM_BYTES: u16 = 1_232;
/// Over TCP, each message follows its 16-bit length.
pub(super) const LENGTH_BYTES: usize = 2;
/// A message begins with a 16-bit ID, which the response repeats.
const ID_BYTES: usize = 2;

/// A prepared `dns` step. It can run many times, so as much work as possible is done in advance.
pub(crate) struct Call {
    pub(super) origin: Origin,
    pub(super) is_udp: bool,
    /// The name and the record type, which the response must repeat.
    pub(super) query: Query,
    /// The encoded request, with a length prefix and the ID 0.
    template: Vec<u8>,
}

impl Call {
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let url = ServerUrl::read(keys, &SCHEMES)?;
        if !url.path.is_empty() || !url.query.is_empty() || url.user.is_some() {
            return Err(DnsStepError::ExtraUrlParts.into());
        }

        let record_type = read_record_type(keys)?;
        let query = Query::query(read_name(keys, record_type)?, record_type);
        let template = encode_request(&query, keys)?;
        Ok(Self { origin: url.origin, is_udp: url.scheme == "dns", query, template })
    }

    /// Creates a request with a random ID, which distinguishes its response from earlier ones.
    pub(super) fn new_request(&self) -> Request {
        let mut framed = self.template.clone();
        let id = fastrand::u16(..).to_be_bytes();
        framed[LENGTH_BYTES..LENGTH_BYTES + ID_BYTES].copy_from_slice(&id);
        Request { framed }
    }
}

/// An encoded query with its own ID.
pub(super) struct Request {
    /// The message with its length prefix, as it is sent over TCP.
    pub(super) framed: Vec<u8>,
}

impl Request {
    /// The message alone, as it is sent over UDP.
    pub(super) fn datagram(&self) -> &[u8] {
        &self.framed[LENGTH_BYTES..]
    }

    pub(super) fn id(&self) -> &[u8] {
        &self.framed[LENGTH_BYTES..LENGTH_BYTES + ID_BYTES]
    }
}

/// Mistakes that only a `dns` step can have. [`PrepareError`] has constructors for the usual ones.
#[derive(Debug, thiserror::Error)]
enum DnsStepError {
    #[error("`url` must name only the server; give the query in `name` and `type`")]
    ExtraUrlParts,
    #[error("zone transfers are not supported")]
    ZoneTransfer,
}

impl From<DnsStepError> for PrepareError {
    fn from(error: DnsStepError) -> Self {
        Self::protocol(error)
    }
}

fn read_record_type(keys: &Keys<'_>) -> Result<RecordType, PrepareError> {
    let Some(text) = keys.text("type") else { return Ok(RecordType::A) };

    match text.to_ascii_uppercase().parse() {
        // A zone arrives in any number of messages, but a call reads only one.
        Ok(RecordType::AXFR) => Err(DnsStepError::ZoneTransfer.into()),
        Ok(record_type) => Ok(record_type),
        Err(error) => Err(PrepareError::invalid("type", error)),
    }
}

fn read_name(keys: &Keys<'_>, record_type: RecordType) -> Result<Name, PrepareError> {
    let text = keys.text("name").unwrap_or_default();
    if text.is_empty() {
        return Err(PrepareError::empty("name"));
    }

    let parsed = match text.parse::<IpAddr>() {
        // In a reverse lookup, 192.0.2.1 becomes `1.2.0.192.in-addr.arpa`.
        Ok(address) if record_type == RecordType::PTR => Ok(Name::from(address)),
        // An ASCII name is sent as it is written. Other names are converted to Punycode.
        _ if text.is_ascii() => Name::from_ascii(&text),
        _ => Name::from_utf8(&text),
    };
    let mut name = parsed.map_err(|error| PrepareError::invalid("name", error))?;

    // The name is compared with the one in the response, which is always fully qualified.
    name.set_fqdn(true);
    Ok(name)
}

/// Encodes a request with a length prefix and the ID 0.
fn encode_request(query: &Query, keys: &Keys<'_>) -> Result<Vec<u8>, PrepareError> {
    let mut edns = Edns::new();
    edns.set_max_payload(DATAGRAM_BYTES).set_dnssec_ok(keys.flag_or_false("dnssec"));

    let mut message = Message::new(0, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = keys.flag_or_true("recurse");
    message.add_query(query.clone()).set_edns(edns);

    // Only the name varies in size, so it is the cause if the message cannot be encoded.
    let bytes = message.to_vec().map_err(|error| PrepareError::invalid("name", error))?;
    let length = u16::try_from(bytes.len()).map_err(PrepareError::protocol)?;
    Ok([&length.to_be_bytes()[..], &bytes].concat())
}
