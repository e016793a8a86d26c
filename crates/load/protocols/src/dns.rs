//! DNS: a query to one server, over UDP, TCP, or TLS.

use std::rc::Rc;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, Record, RecordType};
use hyperscale_model::Outcome;
use hyperscale_net::{DatagramSocket, Failure, Origin};
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::spec::Kind::{Bool, Template};
use hyperscale_protocol::spec::{MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::wire::{Wire, broken, foreign};
use hyperscale_protocol::{Answer, Files, Keys, PrepareError, Protocol, Shared, Trace, VuContext};
use serde_json::{Value, json};
use url::{Position, Url};

pub(crate) struct Dns;

const SCHEMES: [Scheme; 3] = [("dns", 53, false), ("dns+tcp", 53, false), ("dns+tls", 853, true)];
/// The EDNS payload size that resolvers announce to avoid fragmentation.
const DATAGRAM_BYTES: u16 = 1_232;
/// Flags in the third byte of a message.
const IS_RESPONSE: u8 = 0x80;
const IS_TRUNCATED: u8 = 0x02;
/// The index of `dns_truncated` among the metrics.
const TRUNCATED: usize = 0;

static SECTION: Section = Section {
    name: "dns_question",
    heading: "DNS questions",
    anchor: "dns-questions",
    doc: "The `dns` step sends a query to a DNS server. For an introduction, see \
          [DNS](../../protocols/dns.md).\n\n\
          `status` is the DNS response code. A code other than 0 fails the request, unless a \
          check accepts that code.\n\n\
          `body` is a JSON object with the flag `authoritative`, and the lists `answers` and \
          `authorities`. Each record in these lists has a `name`, a `type`, a `ttl`, and \
          `data`.",
    required: &["url", "name"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Query this server. Write `dns://HOST:53` for UDP, `dns+tcp://HOST:53` for TCP, or \
             `dns+tls://HOST:853` for TLS. With TCP and TLS, each VU keeps its connection",
        ),
        key(
            "name",
            Template,
            "",
            "Look up this name. For a `PTR` query, you can give an IP address",
        ),
        key(
            "type",
            Template,
            "`A`",
            "Request this record type, such as `AAAA`, `MX`, `SRV`, or `TXT`",
        ),
        key("recurse", Bool, "`true`", "Ask the server to resolve the name recursively"),
        key("dnssec", Bool, "`false`", "Request DNSSEC records. Hyperscale does not verify them"),
    ],
};

pub(crate) struct Call {
    origin: Origin,
    is_udp: bool,
    query: Query,
    /// The query with the length prefix of TCP, and an ID of 0.
    bytes: Vec<u8>,
}

/// A socket or a connection is removed during a call: if that is cancelled, the next call must not
/// read its response.
pub(crate) struct Session {
    shared: Shared,
    sockets: Vec<(Origin, DatagramSocket)>,
    connections: Vec<(Origin, Wire)>,
}

impl Protocol for Dns {
    const SPEC: Spec = Spec {
        key: key("dns", sub("dns_question"), "", "Send a query to a DNS server"),
        title: Some("type"),
        section: &SECTION,
        example: include_str!("../../../../examples/dns.yaml"),
        metrics: &[MetricSpec::counter(
            "dns_truncated",
            "The number of queries that were repeated over TCP because the response was \
             truncated",
        )],
        schemes: &["dns", "dns+tcp", "dns+tls"],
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
        let url = ServerUrl::read(&keys, &SCHEMES)?;
        if !url.path.is_empty() || !url.query.is_empty() || url.user.is_some() {
            return Err("`url` names only the server; use `name` and `type`".into());
        }
        let kind =
            keys.text("type").map_or_else(|| "A".to_owned(), |kind| kind.to_ascii_uppercase());
        let kind = match kind.parse() {
            Ok(RecordType::AXFR) => return Err("zone transfers are not supported".into()),
            Ok(kind) => kind,
            Err(error) => return Err(format!("invalid `type`: {error}").into()),
        };
        let text = keys.text("name").filter(|name| !name.is_empty()).ok_or("`name` is empty")?;
        let name = match text.parse::<std::net::IpAddr>() {
            Ok(address) if kind == RecordType::PTR => Ok(Name::from(address)),
            _ if text.is_ascii() => Name::from_ascii(&text),
            _ => Name::from_utf8(&text),
        };
        let mut name = name.map_err(|error| format!("invalid `name`: {error}"))?;
        name.set_fqdn(true);
        let query = Query::query(name, kind);
        let (mut message, mut edns) =
            (Message::new(0, MessageType::Query, OpCode::Query), Edns::new());
        edns.set_max_payload(DATAGRAM_BYTES).set_dnssec_ok(keys.is_set("dnssec"));
        message.metadata.recursion_desired = keys.is_on("recurse");
        let bytes = message.add_query(query.clone()).set_edns(edns).to_vec();
        let bytes = bytes.map_err(|error| format!("invalid `name`: {error}"))?;
        let length = u16::try_from(bytes.len()).map_err(|error| error.to_string())?;
        let bytes = [&length.to_be_bytes()[..], &bytes].concat();
        Ok(Call { origin: url.origin, is_udp: url.scheme == "dns", query, bytes })
    }

    /// `dns://SERVER/NAME?type=TYPE`, as in RFC 4501.
    fn ping(url: &Url) -> Option<Value> {
        let name = Some(url.path().trim_start_matches('/')).filter(|name| !name.is_empty());
        let kind = url.query_pairs().find(|(key, _)| key.eq_ignore_ascii_case("type"));
        let kind = kind.as_ref().map_or(name.map_or("NS", |_| "A"), |(_, kind)| kind);
        Some(
            json!({ "url": &url[..Position::AfterPort], "name": name.unwrap_or("."), "type": kind }),
        )
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session { shared: Shared::clone(core), sockets: Vec::new(), connections: Vec::new() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let mut bytes = call.bytes.clone();
        bytes[2..4].copy_from_slice(&fastrand::u16(..).to_be_bytes());
        let mut response = None;
        if call.is_udp {
            response = session.query_udp(call, &bytes[2..], answer.trace).await?;
            if response.is_none() {
                answer.values.push((TRUNCATED, 1.0));
                answer.trace.restart();
            }
        }
        let response = match response {
            Some(response) => response,
            None => Box::pin(session.query_tcp(call, &bytes, vu, answer.trace)).await?,
        };
        let code = response.metadata.response_code;
        answer.trace.status.set(Some(code.into()));
        let body = if answer.looks() { shown(&response).to_string() } else { String::new() };
        answer.keep_message("", body.as_bytes());
        if code == ResponseCode::NoError {
            return Ok(Outcome::Ok);
        }
        answer.reason = format!("response code {}: {code}", u16::from(code));
        Ok(Outcome::Rejected)
    }
}

fn take<T>(all: &mut Vec<(Origin, T)>, origin: &Origin) -> Option<(Origin, T)> {
    Some(all.swap_remove(all.iter().position(|(known, _)| known == origin)?))
}

impl Session {
    /// `None` if the response is truncated.
    async fn query_udp(
        &mut self,
        call: &Call,
        request: &[u8],
        trace: &Trace,
    ) -> Result<Option<Message>, Failure> {
        let lost = |error: std::io::Error| Failure::new(Outcome::Connect, error.to_string());
        let (origin, socket) = match take(&mut self.sockets, &call.origin) {
            Some(known) => known,
            None => (call.origin.clone(), Box::pin(self.shared.dialer.udp(&call.origin)).await?),
        };
        socket.send(request).await.map_err(lost)?;
        trace.sent(request.len());
        let response = loop {
            let read = socket.read(&self.shared.scratch).await.map_err(lost)?;
            let bytes = &self.shared.scratch.borrow()[..read];
            match bytes {
                // The duplicate of an earlier response.
                [a, b, flags, ..] if flags & IS_RESPONSE != 0 && [*a, *b] != request[..2] => {
                    continue;
                }
                _ => trace.received(read),
            }
            // It may end in the middle of a record.
            let flags = IS_RESPONSE | IS_TRUNCATED;
            let is_truncated = bytes.get(2).is_some_and(|found| found & flags == flags);
            break if is_truncated { None } else { Some(response(bytes, request, call)?) };
        };
        self.sockets.push((origin, socket));
        Ok(response)
    }

    async fn query_tcp(
        &mut self,
        call: &Call,
        framed: &[u8],
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<Message, Failure> {
        if let Some((_, wire)) = take(&mut self.connections, &call.origin) {
            let received = trace.bytes_in.get();
            match self.exchange(wire, call, framed, trace).await {
                // Servers may close a connection between any two queries (RFC 7766, 6.2.3).
                Err(lost) if lost.outcome == Outcome::Reset && trace.bytes_in.get() == received => {
                    trace.count_resend_after(lost.outcome, None);
                }
                result => return result,
            }
        }
        let wire = Wire::open(&self.shared, &call.origin, Some(vu), trace).await?;
        self.exchange(wire, call, framed, trace).await
    }

    async fn exchange(
        &mut self,
        mut wire: Wire,
        call: &Call,
        framed: &[u8],
        trace: &Trace,
    ) -> Result<Message, Failure> {
        wire.send(framed, trace).await?;
        let end = loop {
            if let [high, low, a, b, ..] = wire.input[..] {
                let end = 2 + usize::from(u16::from_be_bytes([high, low]));
                if [a, b] != framed[2..4] {
                    return Err(foreign("DNS", &wire.input));
                } else if wire.input.len() >= end {
                    break end;
                }
            }
            wire.fill(trace).await?;
        };
        let message = response(&wire.input.split_to(end)[2..], &framed[2..], call)?;
        // Like a resolver, close a fallback connection: servers accept only a few.
        if wire.input.is_empty() && !call.is_udp {
            self.connections.push((call.origin.clone(), wire));
        }
        Ok(message)
    }
}

fn response(bytes: &[u8], request: &[u8], call: &Call) -> Result<Message, Failure> {
    if !bytes.starts_with(&request[..2])
        || bytes.get(2).is_none_or(|flags| flags & IS_RESPONSE == 0)
    {
        return Err(foreign("DNS", bytes));
    }
    let message =
        Message::from_vec(bytes).map_err(|error| broken(format!("invalid response: {error}")))?;
    match &message.queries[..] {
        [query] if *query == call.query => Ok(message),
        // An error need not repeat the question.
        [] if message.metadata.response_code != ResponseCode::NoError => Ok(message),
        _ => Err(broken("the response is for another question")),
    }
}

fn shown(response: &Message) -> Value {
    let records = |records: &[Record]| {
        let all = records.iter().map(|record| {
            let (name, kind) = (record.name.to_ascii(), record.record_type().to_string());
            json!({ "name": name, "type": kind, "ttl": record.ttl, "data": record.data.to_string() })
        });
        all.collect::<Value>()
    };
    json!({
        "authoritative": response.metadata.authoritative,
        "answers": records(&response.answers),
        "authorities": records(&response.authorities),
    })
}
