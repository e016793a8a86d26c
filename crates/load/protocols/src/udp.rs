//! The `udp` step, which sends a datagram and can wait for a reply.

mod call;
#[cfg(feature = "dtls")]
mod dtls;

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{DatagramSocket, Failure, Origin};
use hyperscale_protocol::spec::Kind::{Bool, Template};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext, address_of,
};
use serde_json::{Value, json};
use url::Url;

use crate::udp::call::Call;

pub(crate) struct Udp;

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
    dtls: dtls::Sessions,
}

impl Protocol for Udp {
    const SPEC: Spec = Spec {
        key: key("udp", sub("udp"), "", "Send a UDP datagram"),
        section: &SECTION,
        example: include_str!("../../../../examples/udp.yaml"),
        schemes: &["udp", "dtls"],
        ..Spec::DEFAULT
    };
    type Core = Shared;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(&Keys(keys))
    }

    fn ping(url: &Url) -> Option<Value> {
        let scheme = if url.scheme() == "dtls" { "dtls://" } else { "" };
        let to = format!("{scheme}{}", address_of(url, 0));
        Some(json!({ "to": to, "send": "ping", "reply": true }))
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session {
            shared: Shared::clone(core),
            open: Vec::new(),
            #[cfg(feature = "dtls")]
            dtls: dtls::Sessions::default(),
        }
    }

    #[cfg(feature = "dtls")]
    async fn close(session: &mut Session) {
        session.dtls.close_beyond(0, &session.shared).await;
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        _vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        // Without a reply, the duration of the call says nothing about the target.
        answer.trace.is_one_way.set(!call.expects_reply);
        #[cfg(feature = "dtls")]
        if call.is_dtls {
            return session.dtls.call(&session.shared, call, answer).await;
        }

        // The socket leaves the session during the call. If the call is cancelled, the socket is
        // dropped, so that a late reply cannot reach the next call.
        let found = session.open.iter().position(|(origin, _)| *origin == call.origin);
        let (origin, socket) = match found {
            Some(index) => session.open.swap_remove(index),
            None => (call.origin.clone(), Box::pin(session.shared.dialer.udp(&call.origin)).await?),
        };

        // Discard earlier datagrams, which cannot be the reply. Yield, so that a flood cannot block
        // the core.
        while call.expects_reply && socket.try_read(&mut [0]).is_ok() {
            tokio::task::coop::consume_budget().await;
        }

        socket.send(&call.send).await.map_err(socket_failure)?;
        answer.trace.sent(call.send.len());
        // If no reply arrives, the engine cancels the call at the step's timeout.
        if call.expects_reply {
            // `scratch` is the read buffer that all VUs of a core share.
            let read = socket.read(&session.shared.scratch).await.map_err(socket_failure)?;
            answer.trace.received(read);
            // This is the response that checks and captures read. `""` means no headers.
            answer.keep_message("", &session.shared.scratch.borrow()[..read]);
        }

        session.open.push((origin, socket));
        Ok(Outcome::Ok)
    }
}

/// UDP has no handshake, so a closed port shows only as an error on the next send or read.
fn socket_failure(error: std::io::Error) -> Failure {
    Failure::new(Outcome::Connect, error.to_string())
}
