//! The method that a step calls, with its headers and its request.
//!
//! A message can be encoded only once its type is known. With `.proto` files, that is when the step
//! is prepared. Otherwise, the first call asks the server for the types through reflection.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_plan::units::duration;
use hyperscale_protocol::{Files, Keys, PrepareError};
use prost_reflect::{DescriptorPool, MessageDescriptor, ServiceDescriptor};
use serde_json::Value;
use url::Url;

use crate::credentials::Credentials;
use crate::grpc::channel::Server;
use crate::grpc::errors::GrpcStepError;
use crate::grpc::framing::ENCODINGS;
use crate::grpc::json_form::JsonFields;
use crate::grpc::limits::Limits;
use crate::grpc::messages::{ResponseType, encode_request};
use crate::grpc::schema::{built_in_schema, load_schema};
use crate::grpc::status::Status;
use crate::http::call::is_header_name;
use crate::http2::Request;

/// The header `grpc-timeout` allows at most eight digits.
const TIMEOUT_MILLIS_MAX: u128 = 99_999_999;
const USER_AGENT: &str = concat!("hyperscale/", env!("CARGO_PKG_VERSION"));

/// The name and the value of an HTTP/2 header.
type Header = (Vec<u8>, Vec<u8>);

/// A method of a server, with the request to send.
#[derive(Clone)]
pub(crate) struct Method {
    pub(super) server: Rc<Server>,
    headers: Vec<Header>,
    pub(super) service: String,
    name: String,
    pub(super) message: Option<Value>,
    pub(super) deadline: Option<Duration>,
    /// Whether the stream stays open for more messages.
    pub(super) stays_open: bool,
    /// Whether a later step may send the message of a method that takes only one.
    pub(super) sends_later: bool,
    /// Whether its stream keeps the messages that `expect` skips.
    pub(super) keeps_skipped: bool,
    /// Whether the VU adds its OAuth token.
    wants_token: bool,
    json_fields: JsonFields,
    limits: Limits,
    /// The headers for reflection, if a script has given it separate metadata.
    reflection_headers: Option<Vec<Header>>,
    /// The types from a script's files, if the service itself is left to reflection.
    pub(super) local_types: Option<DescriptorPool>,
    /// Set by [`Self::resolve`].
    pub(super) resolved: OnceCell<ResolvedMethod>,
}

/// The parts of a call that depend on the schema.
#[derive(Clone)]
pub(super) struct ResolvedMethod {
    pub(super) request: Request,
    pub(super) input: MessageDescriptor,
    pub(super) output: ResponseType,
    pub(super) is_client_streaming: bool,
    /// Set if the request exceeds the send limit, and is therefore not sent.
    pub(super) too_large: Option<Status>,
}

impl Method {
    /// Builds the headers from a step's keys, and resolves the types if they are known locally.
    pub(super) fn read(keys: &Keys<'_>, files: &Files) -> Result<Self, PrepareError> {
        let (server, url) = Server::read(keys)?;
        let path = keys.text("call").unwrap_or_default();
        let path = path.trim_start_matches('/');
        let Some((service, name)) = path.split_once('/') else {
            return Err(GrpcStepError::InvalidCall.into());
        };

        let standard_headers = standard_headers(keys, &url, path);
        let mut headers = with_metadata(standard_headers.clone(), keys, "metadata")?;
        // The step's `auth` is either a fixed header or an OAuth token, which `with_token` adds to
        // each call.
        let credentials = Credentials::from_keys(keys)?;
        if let Credentials::Header(value) = &credentials {
            headers.push(header("authorization", value));
        }

        let deadline = read_deadline(keys)?;
        headers.extend(deadline.map(timeout_header));

        let reflection_headers = match keys.0.get("reflect_metadata") {
            Some(_) => Some(with_metadata(standard_headers, keys, "reflect_metadata")?),
            None => None,
        };

        // A script opens its stream under an ID, and sends all messages in later steps.
        let is_script_stream = keys.0.get("stream").is_some();
        let mut method = Self {
            server,
            headers,
            service: service.to_owned(),
            name: name.to_owned(),
            message: keys.0.get("message").cloned(),
            deadline,
            stays_open: is_script_stream || keys.flag_or_false("open"),
            // The YAML compiler sets this key if a later step may send the request.
            sends_later: is_script_stream || keys.flag_or_false("sends_later"),
            keeps_skipped: keys.flag_or_false("keep"),
            wants_token: credentials == Credentials::Token,
            // k6 scripts set this key, because they expect `null` for messages that are not set.
            json_fields: if keys.flag_or_false("unset_as_null") {
                JsonFields::WithNulls
            } else {
                JsonFields::WithDefaults
            },
            // These are the maximum sizes of sent and received messages.
            limits: Limits::read(keys.0),
            reflection_headers,
            local_types: None,
            resolved: OnceCell::new(),
        };
        method.resolve_locally(keys, files)?;
        Ok(method)
    }

    /// Resolves the method from the step's `proto` files, or from the built-in services. Without
    /// `proto`, or with a script's `reflect`, an unknown service is left to reflection.
    fn resolve_locally(&mut self, keys: &Keys<'_>, files: &Files) -> Result<(), PrepareError> {
        let pool = match load_schema(keys, files) {
            // The client has warned of the invalid file, and the server can describe the service.
            Err(_) if keys.flag_or_false("reflect") => built_in_schema()?,
            result => result?,
        };

        if let Some(service) = pool.get_service_by_name(&self.service) {
            self.resolve(&service)?;
        } else if keys.0.get("proto").is_some() {
            if !keys.flag_or_false("reflect") {
                return Err(GrpcStepError::UnknownService { service: self.service.clone() }.into());
            }
            self.local_types = Some(pool);
        }
        Ok(())
    }

    /// Returns a copy that sends the VU's OAuth token, or `None` if there is no token to send.
    pub(super) fn with_token(&self, token: Option<&str>) -> Option<Box<Self>> {
        if !self.wants_token {
            return None;
        }
        let authorization = header("authorization", token?);

        let mut copy = Box::new(self.clone());
        if let Some(resolved) = copy.resolved.get_mut() {
            resolved.request.fields.push(authorization.clone());
        }
        copy.headers.push(authorization);
        Some(copy)
    }

    /// Looks up the method in its service, encodes the request, and stores both for later calls.
    pub(super) fn resolve(
        &self,
        service: &ServiceDescriptor,
    ) -> Result<&ResolvedMethod, PrepareError> {
        let descriptor =
            service.methods().find(|method| method.name() == self.name).ok_or_else(|| {
                GrpcStepError::UnknownMethod {
                    service: self.service.clone(),
                    method: self.name.clone(),
                }
            })?;

        // A stream that stays open sends its messages one by one, after the headers.
        let body = if self.stays_open {
            Vec::new()
        } else {
            encode_request(&descriptor, self.message.as_ref()).map_err(PrepareError::protocol)?
        };
        // An oversized request is not an error here. Each call reports this status instead of
        // sending.
        let too_large = self.limits.refuses_to_send(&body);

        Ok(self.resolved.get_or_init(|| ResolvedMethod {
            request: Request {
                // Without an index, connections do not cache the encoded headers.
                index: None,
                fields: self.headers.clone(),
                body: body.into(),
                // An open request does not end its side of the HTTP/2 stream after this body.
                is_open: self.stays_open,
            },
            input: descriptor.input(),
            output: ResponseType {
                descriptor: descriptor.output(),
                is_stream: descriptor.is_server_streaming(),
                json_fields: self.json_fields,
                limits: self.limits,
            },
            is_client_streaming: descriptor.is_client_streaming(),
            too_large,
        }))
    }

    /// Builds a call to the reflection service on the same server. It inherits this call's headers,
    /// because the server may require credentials for reflection too.
    pub(super) fn for_reflection(&self, service: &str, method: &str, message: Value) -> Self {
        let mut headers = self.reflection_headers.as_ref().unwrap_or(&self.headers).clone();
        for (name, value) in &mut headers {
            if name == b":path" {
                *value = format!("/{service}/{method}").into_bytes();
            }
        }

        Self {
            server: Rc::clone(&self.server),
            headers,
            service: service.to_owned(),
            name: method.to_owned(),
            message: Some(message),
            deadline: self.deadline,
            stays_open: false,
            sends_later: false,
            keeps_skipped: false,
            wants_token: false,
            json_fields: JsonFields::SetOnly,
            limits: Limits::NONE,
            reflection_headers: None,
            local_types: None,
            resolved: OnceCell::new(),
        }
    }
}

fn header(name: &str, value: &str) -> Header {
    (name.as_bytes().to_vec(), value.as_bytes().to_vec())
}

/// The headers that every gRPC request has. `path` is `Service/Method`.
fn standard_headers(keys: &Keys<'_>, url: &Url, path: &str) -> Vec<Header> {
    let host = url.host_str().unwrap_or_default();
    let authority = keys.text("authority").unwrap_or_else(|| match url.port() {
        Some(port) => format!("{host}:{port}"),
        None => host.to_owned(),
    });

    let user_agent = keys.text("user_agent");

    vec![
        header(":method", "POST"),
        header(":scheme", url.scheme()),
        header(":authority", &authority),
        header(":path", &format!("/{path}")),
        header("te", "trailers"),
        header("content-type", "application/grpc"),
        header("grpc-accept-encoding", ENCODINGS),
        header("user-agent", user_agent.as_deref().unwrap_or(USER_AGENT)),
    ]
}

/// Appends the metadata that the step has under `key`.
fn with_metadata(
    mut headers: Vec<Header>,
    keys: &Keys<'_>,
    key: &str,
) -> Result<Vec<Header>, PrepareError> {
    for (name, value) in keys.pairs(key) {
        if !is_header_name(name) || value.chars().any(char::is_control) {
            return Err(GrpcStepError::InvalidMetadata { name: name.clone() }.into());
        }
        headers.push(header(&name.to_ascii_lowercase(), &value));
    }
    Ok(headers)
}

fn read_deadline(keys: &Keys<'_>) -> Result<Option<Duration>, PrepareError> {
    let Some(text) = keys.text("deadline") else { return Ok(None) };
    Ok(Some(duration(&text).map_err(GrpcStepError::InvalidDeadline)?))
}

fn timeout_header(deadline: Duration) -> Header {
    let millis = deadline.as_millis().clamp(1, TIMEOUT_MILLIS_MAX);
    header("grpc-timeout", &format!("{millis}m"))
}
