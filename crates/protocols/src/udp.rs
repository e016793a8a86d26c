//! UDP: a datagram out and, if one is expected, a datagram in.

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin};
use serde_json::{Value, json};
use tokio::net::UdpSocket;
use url::Url;

use crate::answer::Answer;
use crate::protocol::{Files, Keys, Protocol, Shared, Vu, address_of, host_and_port};
use crate::spec::Kind::{Bool, Template, Text};
use crate::spec::{Section, Spec, key, sub};

/// UDP.
pub(crate) struct Udp;

/// The largest datagram.
const DATAGRAM_BYTES_MAX: usize = 65_507;

static SECTION: Section = Section {
    name: "udp",
    heading: "UDP",
    anchor: "udp",
    doc: "`udp: { to: \"metrics.example.com:8125\", send: \"hits:1|c\" }`. Lost datagrams are noticed only with `reply`, as timeouts. Checks and captures read the reply as `body`.",
    required: &["to"],
    keys: &[
        key("to", Template, "", "Address to send to, as `host:port`"),
        key("send", Template, "", "Text to send"),
        key("base64", Text, "", "Binary data to send, as base64"),
        key("reply", Bool, "`false`", "Wait for a datagram in return"),
    ],
};

/// A step.
#[derive(Debug)]
pub(crate) struct Call {
    origin: Origin,
    send: Vec<u8>,
    has_reply: bool,
}

/// Sockets of a VU.
pub(crate) struct Session {
    shared: Shared,
    open: Vec<(Origin, UdpSocket)>,
}

impl Protocol for Udp {
    const SPEC: Spec = Spec {
        key: key("udp", sub("udp"), "", "Send a UDP datagram"),
        section: &SECTION,
        example: include_str!("../../../examples/udp.yaml"),
        schemes: &["udp"],
        ..Spec::USUAL
    };
    type Core = Shared;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, String> {
        let keys = Keys(keys);
        let (host, port) = host_and_port(&keys.text("to").unwrap_or_default())?;
        let send = keys.message()?.ok_or("use `send` or `base64`")?;
        if send.len() > DATAGRAM_BYTES_MAX {
            return Err(format!("a datagram has at most {DATAGRAM_BYTES_MAX} bytes"));
        }
        let origin = Origin { is_tls: false, host, port };
        Ok(Call { origin, send, has_reply: keys.is_set("reply") })
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(json!({ "to": address_of(url, 0), "send": "ping", "reply": true }))
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session { shared: Shared::clone(core), open: Vec::new() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        _vu: Vu<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        // A closed port answers the next datagram that is sent or awaited.
        let lost = |error: std::io::Error| Failure::new(Outcome::Connect, error.to_string());
        // Taken out: a reply that comes after its call was cut belongs to no other call.
        let found = session.open.iter().position(|(origin, _)| *origin == call.origin);
        let socket = match found {
            Some(found) => session.open.swap_remove(found).1,
            None => session.shared.dialer.udp(&call.origin).await?,
        };
        // What has arrived before this datagram is no reply to it. A flood must not hold the core.
        while call.has_reply && socket.try_recv(&mut [0]).is_ok() {
            tokio::task::coop::consume_budget().await;
        }
        socket.send(&call.send).await.map_err(lost)?;
        answer.trace.sent(call.send.len());
        if call.has_reply {
            let mut reply = vec![0; DATAGRAM_BYTES_MAX];
            let read = socket.recv(&mut reply).await.map_err(lost)?;
            answer.trace.received(read);
            answer.keep_message("", &reply[..read]);
        }
        session.open.push((call.origin.clone(), socket));
        Ok(Outcome::Ok)
    }
}
