//! A gRPC step, with its server and method.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::{Origin, TlsOverride};
use hyperscale_plan::units::duration;
use hyperscale_protocol::{Files, Keys};
use prost_reflect::ServiceDescriptor;
use serde_json::Value;
use url::Url;

use crate::credentials::Credentials;
use crate::grpc::limits::Limits;
use crate::grpc::messages;
use crate::grpc::messages::{MethodTypes, Shape, framed};
use crate::grpc::schema::schema;
use crate::http2::Request;

pub(crate) enum Call {
    /// Ensures that there is a connection, as `connect()` in a script does.
    Dial(Rc<Server>),
    /// Like `Dial`, but retries until the server supports HTTP/2, as k6 does.
    AwaitServer(Rc<Server>),
    /// A complete call: sends all messages and reads the response.
    Complete(Box<Method>),
    /// An operation on a stream. Scripts number their streams; test files have only number 0.
    StreamOp(u64, StreamOp),
}

pub(crate) enum StreamOp {
    Open(Box<Method>),
    Send(Value),
    /// Half-closes the stream.
    Finish,
    /// Sends a message, waits for one that contains a text, or both.
    RoundTrip(Option<Value>, Option<String>),
    /// Half-closes the stream, and waits for its end.
    End,
    /// Waits for the next message or end on any of these streams.
    Listen(Vec<u64>),
    /// Reports the final status, or cancels a stream that timed out or is no longer needed.
    Close {
        is_late: bool,
    },
}

/// Calls share the connections to a server if they have the same certificates.
#[derive(PartialEq)]
pub(crate) struct Server {
    pub(crate) origin: Origin,
    pub(crate) tls: Option<Rc<TlsOverride>>,
}

impl Server {
    /// The server of a step, and its URL.
    pub(crate) fn read(keys: &Keys<'_>) -> Result<(Rc<Self>, Url), String> {
        let url = keys.text("url").unwrap_or_default();
        let parsed = Url::parse(&url).map_err(|error| format!("invalid URL `{url}`: {error}"))?;
        let is_tls = match parsed.scheme() {
            "http" => false,
            "https" => true,
            _ => return Err(format!("`{url}` does not start with `http://` or `https://`")),
        };
        let host = parsed.host_str().ok_or_else(|| format!("`{url}` has no host"))?;
        let host = host.trim_matches(['[', ']']).to_owned();
        let port = parsed.port_or_known_default().unwrap_or(if is_tls { 443 } else { 80 });
        Ok((Rc::new(Self { origin: Origin { is_tls, host, port }, tls: keys.own_tls() }), parsed))
    }
}

/// A method of a server, with the request to send.
#[derive(Clone)]
pub(crate) struct Method {
    pub(crate) server: Rc<Server>,
    /// The headers of its requests.
    fields: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) service: String,
    method: String,
    pub(crate) message: Option<Value>,
    pub(crate) deadline: Option<Duration>,
    /// Whether the stream stays open for more messages.
    pub(crate) stays_open: bool,
    /// Whether a later step may send the message of a method that takes only one.
    pub(crate) sends_later: bool,
    /// Whether its stream keeps the messages that `expect` skips.
    pub(crate) keeps: bool,
    /// Whether the VU adds its OAuth token.
    wants_token: bool,
    shape: Shape,
    limits: Limits,
    /// The headers for reflection, if they are not those of the call.
    reflection_fields: Option<Vec<(Vec<u8>, Vec<u8>)>>,
    /// The resolved types. Without `proto`, they are set after server reflection.
    pub(crate) typed: OnceCell<MethodTypes>,
}

impl Method {
    pub(crate) fn new(keys: &Value, files: &Files) -> Result<Self, String> {
        let named = Keys(keys);
        let path = named.text("call").unwrap_or_default();
        let path = path.trim_start_matches('/');
        let (server, parsed) = Server::read(&named)?;
        let host = parsed.host_str().unwrap_or_default();
        let (service, method) = path.split_once('/').ok_or("write `call` as `Service/Method`")?;
        let authority = match parsed.port() {
            Some(port) => format!("{host}:{port}"),
            None => host.to_owned(),
        };
        let authority = named.text("authority").unwrap_or(authority);
        let field = |name: &str, value: &str| (name.as_bytes().to_vec(), value.as_bytes().to_vec());
        let fields = vec![
            field(":method", "POST"),
            field(":scheme", parsed.scheme()),
            field(":authority", &authority),
            field(":path", &format!("/{path}")),
            field("te", "trailers"),
            field("content-type", "application/grpc"),
            field("grpc-accept-encoding", messages::ENCODINGS),
            field("user-agent", concat!("hyperscale/", env!("CARGO_PKG_VERSION"))),
        ];
        let with_metadata = |key: &str| {
            let mut fields = fields.clone();
            for (name, value) in named.pairs(key) {
                if !crate::http::call::is_header_name(name) || value.chars().any(char::is_control) {
                    return Err(format!("invalid metadata `{name}`"));
                }
                fields.push(field(&name.to_ascii_lowercase(), &value));
            }
            Ok(fields)
        };
        let reflection_fields =
            keys.get("reflect_metadata").map(|_| with_metadata("reflect_metadata"));
        let mut fields = with_metadata("metadata")?;
        let credentials = Credentials::read(&named)?;
        if let Credentials::Header(value) = &credentials {
            fields.push(field("authorization", value));
        }
        let deadline = named.text("deadline").map(|text| duration(&text)).transpose();
        let deadline = deadline.map_err(|error| format!("`deadline`: {error}"))?;
        // At most eight digits.
        let millis = deadline.map(|deadline| deadline.as_millis().clamp(1, 99_999_999));
        fields.extend(millis.map(|millis| field("grpc-timeout", &format!("{millis}m"))));
        let call = Self {
            server,
            fields,
            service: service.to_owned(),
            method: method.to_owned(),
            message: keys.get("message").cloned(),
            deadline,
            stays_open: keys.get("stream").is_some() || named.is_set("open"),
            sends_later: keys.get("stream").is_some() || named.is_set("sends_later"),
            keeps: named.is_set("keep"),
            wants_token: credentials == Credentials::Token,
            shape: if named.is_set("unset_as_null") { Shape::WithNulls } else { Shape::Full },
            limits: Limits::read(keys),
            reflection_fields: reflection_fields.transpose()?,
            typed: OnceCell::new(),
        };
        let pool = schema(keys, files)?;
        match (pool.get_service_by_name(service), keys.get("proto")) {
            (Some(found), _) => call.resolve_types(&found).map(drop)?,
            (None, Some(_)) => {
                return Err(format!("the `.proto` files have no service `{service}`"));
            }
            (None, None) => {}
        }
        Ok(call)
    }

    /// A copy with the VU's OAuth token, if it wants one.
    pub(crate) fn with_token(&self, token: Option<&str>) -> Option<Box<Self>> {
        let token = token.filter(|_| self.wants_token)?;
        let (mut own, field) = (Box::new(self.clone()), (b"authorization".to_vec(), token.into()));
        own.typed.get_mut().into_iter().for_each(|typed| typed.request.fields.push(field.clone()));
        own.fields.push(field);
        Some(own)
    }

    /// Resolves its types from the service descriptor.
    pub(crate) fn resolve_types(
        &self,
        service: &ServiceDescriptor,
    ) -> Result<&MethodTypes, String> {
        let Self { service: name, method, .. } = self;
        let method = service
            .methods()
            .find(|known| known.name() == method)
            .ok_or_else(|| format!("`{name}` has no method `{method}`"))?;
        let body = match self.stays_open {
            true => Vec::new(),
            false => framed(&method, self.message.as_ref())?,
        };
        let too_large = self.limits.refuses_to_send(&body);
        let (fields, is_open) = (self.fields.clone(), self.stays_open);
        let request = Request { index: None, fields, body: body.into(), is_open };
        let (input, output) = (method.input(), method.output());
        let takes_stream = method.is_client_streaming();
        let (is_stream, shape, limits) = (method.is_server_streaming(), self.shape, self.limits);
        Ok(self.typed.get_or_init(|| MethodTypes {
            request,
            input,
            output,
            is_stream,
            takes_stream,
            shape,
            limits,
            too_large,
        }))
    }

    /// A call of the reflection service of the same server.
    pub(crate) fn another(&self, service: &str, method: &str, message: Value) -> Self {
        let path = format!("/{service}/{method}").into_bytes();
        let fields = self.reflection_fields.as_ref().unwrap_or(&self.fields);
        let fields = fields.iter().map(|(name, value)| {
            (name.clone(), if name == b":path" { path.clone() } else { value.clone() })
        });
        Self {
            server: Rc::clone(&self.server),
            fields: fields.collect(),
            service: service.to_owned(),
            method: method.to_owned(),
            message: Some(message),
            deadline: self.deadline,
            stays_open: false,
            sends_later: false,
            keeps: false,
            wants_token: false,
            shape: Shape::Sparse,
            limits: Limits::read(&Value::Null),
            reflection_fields: None,
            typed: OnceCell::new(),
        }
    }
}
