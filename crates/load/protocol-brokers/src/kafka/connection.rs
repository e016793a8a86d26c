//! A connection to one broker, with one request in flight at a time.
//!
//! Requests and responses begin with their length. A response continues with the correlation ID of
//! its request.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::{BufMut as _, Bytes, BytesMut};
use hyperscale_net::{Failure, Origin, clock};
use hyperscale_protocol::wire::{Wire, protocol_violation, refused, wrong_protocol};
use hyperscale_protocol::{KEPT_BYTES_MAX, Shared, Trace};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable as _, Encodable as _, HeaderVersion as _, StrBytes};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig};

use crate::broker::step::Server;
use crate::kafka::api::{Request, check_error, kafka_string};
use crate::kafka::decode::decode;

/// The SASL mechanisms: as users write them, and as brokers do. The first is the default.
pub(super) const MECHANISMS: [(&str, &str); 3] =
    [("plain", "PLAIN"), ("scram-sha-256", "SCRAM-SHA-256"), ("scram-sha-512", "SCRAM-SHA-512")];
/// Kafka itself allows 16,384.
const SCRAM_ITERATIONS_MAX: u32 = 100_000;
/// A login is renewed within this range of its lifetime, as in the Java client. The spread keeps
/// all connections from renewing at once.
const RENEWAL_PERCENT: std::ops::Range<u32> = 85..95;
/// The width of the length prefix.
const LENGTH_BYTES: usize = 4;

/// The keys that identify a client, apart from its URL.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Login {
    /// Bootstrap brokers, in addition to the one in the URL.
    pub(super) brokers: Vec<Origin>,
    /// The SASL mechanism, as brokers write it.
    pub(super) mechanism: String,
}

pub(super) struct Connection {
    pub(super) broker: Origin,
    wire: Wire,
    /// The newest version that the broker knows, by API key.
    versions: HashMap<i16, i16>,
    last_correlation_id: i32,
    /// When the connection must log in, for the first time or again.
    login_due_at: Option<Instant>,
}

impl Connection {
    /// Connects, and asks for the broker's API versions. If the URL has a user, a login is due.
    pub(super) async fn open(
        shared: &Shared,
        broker: &Origin,
        server: &Server<Login>,
        trace: &Trace,
    ) -> Result<Self, Failure> {
        let mut connection = Self {
            wire: Wire::open(shared, broker, None, trace).await?,
            broker: broker.clone(),
            // Every broker supports version 0 of the first request.
            versions: [(ApiKey::ApiVersions as i16, 0)].into(),
            last_correlation_id: 0,
            login_due_at: server.url.user.is_some().then(clock::now),
        };

        let supported = connection.request(&ApiVersionsRequest::default(), trace).await?;
        check_error(supported.error_code, None)?;
        connection.versions =
            supported.api_keys.iter().map(|api| (api.api_key, api.max_version)).collect();
        Ok(connection)
    }

    /// Whether [`Self::log_in`] must precede the next request. A broker closes a connection that
    /// sends anything else after its login has expired (KIP-368).
    pub(super) fn is_login_due(&self) -> bool {
        self.login_due_at.is_some_and(|due_at| due_at <= clock::now())
    }

    pub(super) fn is_known_closed(&self) -> bool {
        self.wire.stream.get().is_known_closed()
    }

    /// Sends a request, and waits for its response.
    pub(super) async fn request<R: Request>(
        &mut self,
        request: &R,
        trace: &Trace,
    ) -> Result<R::Response, Failure> {
        let version = self.send(request, trace).await?;

        loop {
            if let Some(mut bytes) = self.take_response()? {
                ResponseHeader::decode(&mut bytes, R::Response::header_version(version))
                    .map_err(protocol_violation)?;
                return decode(bytes, version);
            }
            self.wire.fill(trace).await?;
        }
    }

    /// Sends a request in the newest version that both sides support, and returns that version.
    pub(super) async fn send<R: Request>(
        &mut self,
        request: &R,
        trace: &Trace,
    ) -> Result<i16, Failure> {
        // `NEWEST` is the highest version that this client uses, and `VERSIONS` is the range that
        // the library can encode.
        let version = self
            .versions
            .get(&(R::API as i16))
            .map(|broker_max| R::NEWEST.min(*broker_max))
            .filter(|version| *version >= R::VERSIONS.min)
            .ok_or_else(|| refused(format!("the broker does not support {:?}", R::API)))?;

        self.last_correlation_id = self.last_correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::API as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.last_correlation_id)
            .with_client_id(Some(StrBytes::from_static_str("hyperscale")));

        // The length is filled in once it is known.
        let mut out = BytesMut::with_capacity(512);
        out.put_u32(0);
        header.encode(&mut out, R::header_version(version)).map_err(protocol_violation)?;
        request.encode(&mut out, version).map_err(protocol_violation)?;
        let length = u32::try_from(out.len() - LENGTH_BYTES).map_err(protocol_violation)?;
        out[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());

        self.wire.send(&out, trace).await?;
        Ok(version)
    }

    /// Returns the response without its length prefix, if it is complete.
    #[inline]
    fn take_response(&mut self) -> Result<Option<Bytes>, Failure> {
        let input = &mut self.wire.input;
        let Some(&[a, b, c, d, correlation_id @ ..]) = input.first_chunk::<8>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes([a, b, c, d]) as usize + LENGTH_BYTES;
        if correlation_id != self.last_correlation_id.to_be_bytes() || length > KEPT_BYTES_MAX {
            return Err(wrong_protocol("Kafka", input));
        }

        if input.len() < length {
            return Ok(None);
        }
        Ok(Some(input.split_to(length).freeze().split_off(LENGTH_BYTES)))
    }

    /// Announces the SASL mechanism, and exchanges its messages with the broker until it is done.
    pub(super) async fn log_in(
        &mut self,
        server: &Server<Login>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        let user = server.url.user.as_deref().unwrap_or_default();
        let password = server.url.password.as_deref().unwrap_or_default();
        let mechanism = server.login.mechanism.as_str();

        let handshake = SaslHandshakeRequest::default().with_mechanism(kafka_string(mechanism));
        // This response has only an error code, without a message to add to the failure.
        check_error(self.request(&handshake, trace).await?.error_code, None)?;

        // `None` is the authorization ID: the client does not act on behalf of another user.
        let config = SASLConfig::with_credentials(None, user.to_owned(), password.to_owned())
            .map_err(protocol_violation)?;
        let mechanism = Mechname::parse(mechanism.as_bytes()).map_err(protocol_violation)?;
        let mut login =
            SASLClient::new(config).start_suggested(&[mechanism]).map_err(protocol_violation)?;

        let mut challenge: Option<Bytes> = None;
        loop {
            let mut response = Vec::new();
            let is_finished =
                login.step(challenge.as_deref(), &mut response).map_err(refused)?.is_finished();

            // The last step of SCRAM only verifies the broker, and has nothing to send.
            if !response.is_empty() {
                let request = SaslAuthenticateRequest::default().with_auth_bytes(response.into());
                let reply = self.request(&request, trace).await?;
                check_error(reply.error_code, reply.error_message.as_ref())?;
                if mechanism.starts_with("SCRAM") {
                    check_scram(&reply.auth_bytes)?;
                }
                self.login_due_at = renewal_time(reply.session_lifetime_ms);
                challenge = Some(reply.auth_bytes);
            }
            if is_finished {
                return Ok(());
            }
        }
    }
}

/// Returns when to renew a login that begins now. A lifetime of 0 means that it never expires.
fn renewal_time(lifetime_ms: i64) -> Option<Instant> {
    let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|lifetime| *lifetime > 0)?;
    let delay = Duration::from_millis(lifetime_ms) / 100 * fastrand::u32(RENEWAL_PERCENT);
    clock::now().checked_add(delay)
}

/// Validates a challenge for the library, which panics on a truncated attribute, and runs any
/// number of iterations.
fn check_scram(challenge: &[u8]) -> Result<(), Failure> {
    for attribute in challenge.split(|byte| *byte == b',') {
        if attribute.len() < 2 {
            return Err(protocol_violation("invalid SCRAM challenge"));
        }

        let Some(digits) = attribute.strip_prefix(b"i=") else { continue };
        let iterations = str::from_utf8(digits).ok().and_then(|digits| digits.parse::<u32>().ok());
        if iterations.is_none_or(|iterations| iterations > SCRAM_ITERATIONS_MAX) {
            return Err(protocol_violation(format!(
                "SCRAM asks for more than {SCRAM_ITERATIONS_MAX} iterations"
            )));
        }
    }
    Ok(())
}
