//! UDP: a datagram out and, if one is expected, a datagram in.

pub(crate) mod call;
#[cfg(feature = "dtls")]
mod dtls;

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{DatagramSocket, Failure, Origin, Psk};
use hyperscale_protocol::spec::Kind::{Bool, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext, address_of, built_without,
    host_and_port,
};
use serde_json::{Value, json};
use url::Url;

use crate::udp::call::Call;

pub(crate) struct Udp;

/// The largest datagram.
const DATAGRAM_BYTES_MAX: usize = 65_507;
/// The largest message in a DTLS record.
const RECORD_BYTES_MAX: usize = 16_384;

static SECTION: Section = Section {
    name: "udp",
    heading: "UDP",
    anchor: "udp",
    doc: "The `udp` step sends a datagram, and can wait for a reply. Checks and captures read \
          the reply as `body`. For an introduction, see [UDP](../../protocols/udp.md).\n\n\
          With DTLS, each VU keeps a DTLS 1.2 or 1.3 session, which uses the test's TLS \
          settings. These limits apply:\n\n\
          - Certificates must have P-256 or P-384 keys.\n\
          - `tls.ca` must contain the direct issuer of the server's certificate.\n\
          - The client sends no server name (SNI).\n\
          - If the server asks for a client certificate and `tls.cert` is not set, the client \
          sends a self-signed certificate.\n\
          - Without `reply`, the client does not notice that a restarted server has lost the \
          session.",
    required: &["to"],
    keys: &[
        key(
            "to",
            Template,
            "",
            "Send to this address, written as `host:port`. Use `dtls://host:port` for DTLS",
        ),
        key("send", Template, "", "Send this text"),
        key("base64", Template, "", "Send this binary data, written in base64"),
        key("reply", Bool, "`false`", "Wait for the server to reply with a datagram"),
        key(
            "psk",
            Template,
            "",
            "Authenticate with this pre-shared key, written in hexadecimal, instead of \
             certificates. The session then uses DTLS 1.2 with `PSK_AES128_CCM_8`, as CoAP does",
        ),
        key("psk_identity", Template, "", "Send this identity for the pre-shared key"),
    ],
};

/// Sockets of a VU.
pub(crate) struct Session {
    shared: Shared,
    open: Vec<(Origin, DatagramSocket)>,
    #[cfg(feature = "dtls")]
    secured: dtls::Sessions,
}

impl Protocol for Udp {
    const SPEC: Spec = Spec {
        key: key("udp", sub("udp"), "", "Send a UDP datagram"),
        section: &SECTION,
        example: include_str!("../../../../examples/udp.yaml"),
        schemes: &["udp", "dtls"],
        ..Spec::USUAL
    };
    type Core = Shared;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        let keys = Keys(keys);
        let to = keys.text("to").unwrap_or_default();
        // Part of the address, because a worker without DTLS would ignore a key and send clear
        // text.
        let secured = to.strip_prefix("dtls://");
        let (host, port) = host_and_port(secured.unwrap_or(&to))?;
        let send = keys.message()?.ok_or("use `send` or `base64`")?;
        if send.len() > DATAGRAM_BYTES_MAX {
            return Err(format!("a datagram has at most {DATAGRAM_BYTES_MAX} bytes").into());
        }
        let origin = Origin { is_tls: false, host, port };
        let (has_reply, is_dtls) = (keys.is_set("reply"), secured.is_some());
        let call = Call { origin, send, has_reply, is_dtls, psk: psk(&keys)? };
        match call.is_dtls {
            false if call.psk.is_some() => Err("`psk` needs an address with `dtls://`".into()),
            true if !cfg!(feature = "dtls") => Err(built_without("dtls").into()),
            true if !(1..=RECORD_BYTES_MAX).contains(&call.send.len()) => {
                Err(format!("a message of DTLS has 1 to {RECORD_BYTES_MAX} bytes").into())
            }
            _ => Ok(call),
        }
    }

    fn ping(url: &Url) -> Option<Value> {
        let scheme = if url.scheme() == "dtls" { "dtls://" } else { "" };
        Some(
            json!({ "to": format!("{scheme}{}", address_of(url, 0)), "send": "ping", "reply": true }),
        )
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session {
            shared: Shared::clone(core),
            open: Vec::new(),
            #[cfg(feature = "dtls")]
            secured: dtls::Sessions::default(),
        }
    }

    #[cfg(feature = "dtls")]
    async fn close(session: &mut Session) {
        session.secured.close_beyond(0, &session.shared).await;
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        _vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        answer.trace.is_one_way.set(!call.has_reply);
        #[cfg(feature = "dtls")]
        if call.is_dtls {
            return session.secured.call(&session.shared, call, answer).await;
        }
        // A closed port causes an error at the next send or receive.
        let lost = |error: std::io::Error| Failure::new(Outcome::Connect, error.to_string());
        // Removed during the call: a reply to a cancelled call must not reach the next one.
        let found = session.open.iter().position(|(origin, _)| *origin == call.origin);
        let (origin, socket) = match found {
            Some(found) => session.open.swap_remove(found),
            None => (call.origin.clone(), Box::pin(session.shared.dialer.udp(&call.origin)).await?),
        };
        // Discard earlier datagrams, which cannot be the reply. Yield, so that a flood cannot block
        // the core.
        while call.has_reply && socket.try_read(&mut [0]).is_ok() {
            tokio::task::coop::consume_budget().await;
        }
        socket.send(&call.send).await.map_err(lost)?;
        answer.trace.sent(call.send.len());
        if call.has_reply {
            let read = socket.read(&session.shared.scratch).await.map_err(lost)?;
            answer.trace.received(read);
            answer.keep_message("", &session.shared.scratch.borrow()[..read]);
        }
        session.open.push((origin, socket));
        Ok(Outcome::Ok)
    }
}

fn psk(keys: &Keys<'_>) -> Result<Option<Psk>, String> {
    let (key, identity) = match (keys.text("psk"), keys.text("psk_identity")) {
        (None, None) => return Ok(None),
        (Some(key), Some(identity)) => (key, identity.into_bytes()),
        _ => return Err("use `psk` and `psk_identity` together".to_owned()),
    };
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let bytes = key
        .as_bytes()
        .chunks(2)
        .map(|pair| u8::try_from(digit(&pair[0])? * 16 + digit(pair.get(1)?)?).ok());
    match bytes.collect::<Option<Vec<u8>>>() {
        Some(key) if (1..=512).contains(&key.len()) && identity.len() <= 256 => Ok(Some(Psk { identity, key })),
        _ => Err("`psk` must be up to 512 pairs of hexadecimal digits, and `psk_identity` up to 256 bytes".to_owned()),
    }
}
