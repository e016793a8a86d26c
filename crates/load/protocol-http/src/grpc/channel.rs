//! The connections of a core to gRPC servers, and reflection.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base64::Engine as _;
use hyperscale_model::Outcome;
use hyperscale_net::{AlpnProtocols, Failure, clock};
use hyperscale_protocol::{Answer, Files, KEPT_BYTES_MAX, Keep, KeptResponse, Shared, Trace};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, ServiceDescriptor};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::grpc::call::{Method, Server};
use crate::grpc::messages::{MethodTypes, decoded};
use crate::grpc::schema::{linked, schema};
use crate::grpc::status::Status;
use crate::grpc::{messages, status};
use crate::http::head::values;
use crate::http::resend::Resend;
use crate::http2;
use crate::http2::{Connection, Request, StreamLimit};

pub(crate) const HTTP2: AlpnProtocols = &[b"h2"];

/// The backoff that gRPC prescribes for connections.
pub(crate) const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub(crate) const RECONNECT_FACTOR: f64 = 1.6;

pub(crate) const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(120);

/// Maximum number of files that reflection fetches.
pub(crate) const DESCRIBED_FILES_MAX: usize = 1_000;

/// What the VUs of a core share.
pub(crate) struct Core {
    pub(crate) shared: Shared,
    pub(crate) channels: RefCell<Vec<(Rc<Server>, Rc<Channel>)>>,
    /// Services that were resolved by reflection.
    pub(crate) described: Mutex<Vec<(Rc<Server>, String, DescriptorPool)>>,
}

/// The connections to a server.
#[derive(Default)]
pub(crate) struct Channel {
    connections: RefCell<Vec<Rc<Connection>>>,
    /// Connections are opened one at a time, so waiting calls can use the new one.
    opening: Mutex<()>,
    limit: StreamLimit,
}

/// Makes a complete call.
pub(crate) async fn complete_call(
    core: &Rc<Core>,
    call: &Method,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    let typed = core.types(call, answer).await?;
    if let Some(status) = typed.too_large.clone() {
        return Ok(status.report(answer));
    }
    // Messages are decoded only if they are read.
    let looks = answer.looks();
    let wanted = std::mem::replace(&mut answer.keep, Keep::Nothing);
    if looks {
        answer.keep = Keep::All(KEPT_BYTES_MAX);
    }
    if typed.is_stream {
        answer.trace.pace().restart();
    }
    let due = call.deadline.map(|deadline| clock::now() + deadline);
    let reply = exchange(core, &call.server, &typed.request, answer).await;
    answer.keep = wanted;
    let has_message = reply.as_ref().is_ok_and(|reply| reply.has_body);
    let status = Status::of(reply, due)?;
    let outcome =
        typed.limits.refuses_to_receive(&answer.kept.body).unwrap_or(status).report(answer);
    if outcome == Outcome::Ok && !typed.is_stream && !has_message {
        return Err(status::invalid("the response has no message".to_owned(), answer));
    }
    if looks && !answer.kept.is_dropped {
        let KeptResponse { head, body, size, .. } = &*answer.kept;
        let messages = match *size > body.len() as u64 {
            true => Err(format!("checks cannot read a response of {size} bytes")),
            false => decoded(typed, body, values(head, "grpc-encoding").next()),
        };
        let messages = match messages {
            Ok(messages) => messages,
            Err(why) if outcome == Outcome::Ok => return Err(status::invalid(why, answer)),
            // The status explains the failure. The body may be truncated, or a proxy's error page.
            Err(_) if typed.is_stream => json!([]),
            Err(_) => Value::Null,
        };
        let head = String::from_utf8_lossy(head).into_owned();
        answer.keep_message(&head, messages.to_string().as_bytes());
    }
    Ok(outcome)
}

pub(crate) async fn exchange(
    core: &Core,
    server: &Rc<Server>,
    request: &Request,
    answer: &mut Answer<'_>,
) -> Result<http2::Reply, Failure> {
    let mut resend = Resend::default();
    loop {
        let connection = core.connection(server, answer).await?;
        let pause = match connection.exchange(request, answer).await {
            Ok(reply) => return Ok(reply),
            Err(failure) => resend.after(&failure, answer.trace).ok_or(failure)?,
        };
        Resend::wait(pause).await;
    }
}

impl Core {
    /// The types of a call, from its files or from the server.
    pub(crate) async fn types<'a>(
        self: &Rc<Self>,
        call: &'a Method,
        answer: &mut Answer<'_>,
    ) -> Result<&'a MethodTypes, Failure> {
        if let Some(typed) = call.typed.get() {
            return Ok(typed);
        }
        let start = clock::now();
        let service = Box::pin(self.describe(call)).await?;
        answer.own_time = clock::now() - start;
        call.resolve_types(&service).map_err(|why| Failure::new(Outcome::Protocol, why))
    }

    /// Resolves the service of a call by reflection, once per core.
    async fn describe(self: &Rc<Self>, call: &Method) -> Result<ServiceDescriptor, Failure> {
        let mut described = self.described.lock().await;
        let found = described
            .iter()
            .find(|(server, service, _)| *server == call.server && *service == call.service);
        let pool = match found {
            Some((.., pool)) => pool.clone(),
            None => {
                let pool = self.reflect(call).await?;
                let (server, service) = (Rc::clone(&call.server), call.service.clone());
                described.push((server, service, pool.clone()));
                pool
            }
        };
        pool.get_service_by_name(&call.service).ok_or_else(|| {
            let why = format!("the server describes no service `{}`", call.service);
            Failure::new(Outcome::Protocol, why)
        })
    }

    /// Asks a server for the files that define a service.
    async fn reflect(self: &Rc<Self>, call: &Method) -> Result<DescriptorPool, Failure> {
        let broken = |why: String| {
            let service = &call.service;
            let why =
                format!("the server does not describe `{service}`, so `proto` is needed: {why}");
            Failure::new(Outcome::Protocol, why)
        };
        let built_in = schema(&Value::Null, &Files::new()).map_err(broken)?;
        let mut versions = ["v1", "v1alpha"].into_iter();
        let mut reflection = versions.next().unwrap_or_default();
        let mut files = BTreeMap::<String, FileDescriptorProto>::new();
        let mut wanted = vec![json!({ "fileContainingSymbol": call.service })];
        while let Some(query) = wanted.pop() {
            let name = format!("grpc.reflection.{reflection}.ServerReflection");
            let reflection_call = call.another(&name, "ServerReflectionInfo", json!([query]));
            if let Some(service) = built_in.get_service_by_name(&name) {
                reflection_call.resolve_types(&service).map_err(broken)?;
            }
            let (trace, mut kept) = (Trace::default(), KeptResponse::default());
            let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
            let outcome = complete_call(self, &reflection_call, &mut answer).await;
            let outcome = outcome.map_err(|failure| match failure.outcome {
                Outcome::Protocol => broken(failure.message),
                _ => failure,
            })?;
            let reason = std::mem::take(&mut answer.reason);
            if trace.status.get().map(u32::from) == Some(status::UNAVAILABLE) {
                return Err(Failure::new(outcome, reason));
            }
            if outcome != Outcome::Ok {
                // Many servers have only `v1alpha`.
                reflection = versions.next().ok_or_else(|| broken(reason))?;
                wanted.push(query);
                continue;
            }
            let responses: Value =
                serde_json::from_slice(&kept.body).map_err(|error| broken(error.to_string()))?;
            let found = responses.pointer("/0/files/file").and_then(Value::as_array);
            let found = found.ok_or_else(|| {
                let message = responses.pointer("/0/problem/message").and_then(Value::as_str);
                broken(message.unwrap_or("it sent no files").to_owned())
            })?;
            for file in found.iter().filter_map(Value::as_str) {
                let bytes = base64::engine::general_purpose::STANDARD.decode(file);
                let bytes = bytes.map_err(|error| broken(error.to_string()))?;
                let file = FileDescriptorProto::decode(bytes.as_slice())
                    .map_err(|error| broken(error.to_string()))?;
                files.insert(file.name().to_owned(), file);
            }
            if files.len() > DESCRIBED_FILES_MAX {
                return Err(broken(format!("it has more than {DESCRIBED_FILES_MAX} files")));
            }
            if wanted.is_empty() {
                let imported = files.values().flat_map(|file| &file.dependency);
                let missing = imported.filter(|name| !files.contains_key(*name));
                let missing: BTreeSet<&String> = missing.collect();
                wanted.extend(missing.into_iter().map(|name| json!({ "fileByFilename": name })));
                // Avoids an endless loop if the server omits a requested file.
                if wanted.contains(&query) {
                    return Err(broken(format!("it does not send {query}")));
                }
            }
        }
        let mut pool = linked(files.into_values().collect()).map_err(broken)?;
        messages::allow_unknown_types(&mut pool).map_err(broken)?;
        Ok(pool)
    }

    /// A connection with room for another call.
    pub(crate) async fn connection(
        &self,
        server: &Rc<Server>,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let channel = self.channel(server);
        match channel.best() {
            Some(connection) => Ok(connection),
            None => Box::pin(channel.open(self, server, answer)).await,
        }
    }

    fn channel(&self, server: &Rc<Server>) -> Rc<Channel> {
        let mut channels = self.channels.borrow_mut();
        if let Some((_, known)) = channels.iter().find(|(known, _)| known == server) {
            return Rc::clone(known);
        }
        let channel = Rc::<Channel>::default();
        channels.push((Rc::clone(server), Rc::clone(&channel)));
        channel
    }
}

impl Channel {
    /// The connection with the fewest calls, if it has room for another.
    fn best(&self) -> Option<Rc<Connection>> {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|connection| connection.is_open());
        let best = connections.iter().min_by_key(|connection| connection.load().0)?;
        let (calls, max) = best.load();
        (calls < max).then(|| Rc::clone(best))
    }

    async fn open(
        &self,
        core: &Core,
        server: &Server,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let _turn = self.opening.lock().await;
        if let Some(connection) = self.best() {
            return Ok(connection);
        }
        let dialer = core.shared.dialer.with_tls(server.tls.as_deref());
        let (stream, opened) = dialer.dial(&server.origin, HTTP2).await?;
        answer.trace.opened(opened);
        let connection = Rc::new(Connection::new(stream, &core.shared.scratch, &self.limit));
        self.connections.borrow_mut().push(Rc::clone(&connection));
        Ok(connection)
    }
}
