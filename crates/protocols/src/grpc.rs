//! gRPC without generated code: `.proto` files travel with the test, and messages come from JSON. The VUs
//! of a core share their connections.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use base64::Engine as _;
use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Failure, Offer, Origin, clock};
use hyperscale_plan::units::duration;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
    ServiceDescriptor,
};
use protox::Compiler;
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use url::Url;

use crate::answer::{Answer, KEPT_BYTES_MAX, Keep, KeptResponse, Trace};
use crate::http::outcome_of;
use crate::http2::{self, Connection, Duplex, Request};
use crate::protocol::{Files, Keys, Protocol, Shared, address_of};
use crate::spec::Kind::{self, Bool, Json, List, Map, OneOf, Template, Text};
use crate::spec::{Section, Spec, key, sub};

/// gRPC.
pub(crate) struct Grpc;

const HTTP2: Offer = &[b"h2"];
/// Streams of a script's VU.
const STREAMS_MAX: usize = 1_000;
/// Schemas that a thread keeps.
const SCHEMAS_MAX: usize = 64;

static SECTION: Section = Section {
    name: "grpc",
    heading: "gRPC",
    anchor: "grpc",
    doc: "Unary calls and streams over HTTP/2. `message` has the JSON format of Protocol Buffers; a list sends several messages to a method that takes a stream. Checks and captures read the response as JSON (`json(\"$.id\")`), as a list if the method returns a stream, and its status code as `status`: 0 is success.\n\nWith `open: true`, a stream stays open for later steps, which `send` messages, `expect` some, and `close` it. `send` and `expect` in one step measure a round trip, and skip messages that arrived earlier.",
    required: &[],
    keys: &[
        key(
            "url",
            Kind::Url("http"),
            "",
            "Server, as `http://host:port`, or `https://` with TLS; `/` is the server of `target`",
        ),
        key("call", Text, "", "Method, as `package.Service/Method`"),
        key(
            "proto",
            OneOf(&[Kind::File, List(&Kind::File)]),
            "",
            "The `.proto` file that defines the service, followed by the files that it imports; without it, workers ask the server (reflection)",
        ),
        key("message", Json, "an empty message", "Message to send"),
        key("metadata", Map(&Template), "", "Metadata, sent as headers"),
        key(
            "deadline",
            Kind::Duration,
            "",
            "Time after which the server gives up, with status 4; `timeout` limits how long the VU waits",
        ),
        key("open", Bool, "false", "Leave the stream open for later steps"),
        key("send", Json, "", "Message to send on the open stream"),
        key(
            "expect",
            Template,
            "",
            "Wait for a message on the open stream whose JSON contains this text; empty for any message",
        ),
        key("close", Bool, "", "Send nothing more, and wait for the end of the stream"),
    ],
};

/// A step.
pub(crate) enum Call {
    /// A whole call, with all that is sent.
    Whole(Method),
    /// What is done with a stream. VUs of scripts have several, with numbers; others have number 0.
    Part(u64, Part),
}

pub(crate) enum Part {
    /// Begins it.
    Open(Box<Method>),
    /// Sends a message.
    Send(Value),
    /// Sends nothing more.
    Finish,
    /// Sends a message, waits for one that contains a text, or both.
    Talk(Option<Value>, Option<String>),
    /// Sends nothing more, and waits for the end.
    End,
    /// Waits for whatever comes first from any of these streams, the end of one too.
    Listen(Vec<u64>),
    /// Tells how it ended, or ends it: because it took too long, or because nobody wants it any more.
    Close { is_late: bool },
}

/// A method of a server, and what is sent to it.
pub(crate) struct Method {
    origin: Rc<Origin>,
    /// The headers of its requests.
    fields: Vec<(Vec<u8>, Vec<u8>)>,
    service: String,
    method: String,
    message: Option<Value>,
    /// Whether messages are sent later.
    goes_on: bool,
    is_full: bool,
    /// What follows from its types. Without `proto` it is there once the server has described them.
    typed: OnceCell<Typed>,
}

/// A call with its types.
#[derive(Clone)]
struct Typed {
    request: Request,
    input: MessageDescriptor,
    output: MessageDescriptor,
    is_stream: bool,
    /// Whether it takes more than one message.
    takes_stream: bool,
    /// Whether fields that have their default value are there. Only streams of scripts lack them, as in k6.
    is_full: bool,
}

/// What a VU has of its own.
pub(crate) struct Session {
    core: Rc<Core>,
    streams: BTreeMap<u64, Stream>,
}

/// A stream of a script.
struct Stream {
    duplex: Duplex,
    typed: Typed,
}

/// What the VUs of a core share.
pub(crate) struct Core {
    shared: Shared,
    channels: RefCell<Vec<(Rc<Origin>, Rc<Channel>)>>,
    /// Services that servers have described.
    described: Mutex<Vec<(Rc<Origin>, String, DescriptorPool)>>,
}

/// The connections to a server.
#[derive(Default)]
struct Channel {
    connections: RefCell<Vec<Rc<Connection>>>,
    /// One is opened at a time, and whoever waits may find room on it.
    opening: Mutex<()>,
}

/// The files of a test, by the names that they import each other with.
struct OwnFiles(Vec<(String, String)>);

impl FileResolver for OwnFiles {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        // An import is relative to some folder, and a path in a test file to another.
        let is_it = |path: &str| {
            path == name || path.strip_suffix(name).is_some_and(|folder| folder.ends_with('/'))
        };
        match self.0.iter().find(|(path, _)| is_it(path)) {
            Some((_, source)) => File::from_source(name, source),
            None => Err(protox::Error::file_not_found(name)),
        }
    }
}

/// The services of health checks and of reflection, which need no file.
const BUILT_IN: [(&str, &str); 3] = [
    ("health.proto", HEALTH),
    ("reflection.proto", REFLECTION),
    ("reflection_old.proto", OLD_REFLECTION),
];
const HEALTH: &str = r#"
syntax = "proto3";
package grpc.health.v1;
message HealthCheckRequest { string service = 1; }
message HealthCheckResponse {
  enum ServingStatus { UNKNOWN = 0; SERVING = 1; NOT_SERVING = 2; SERVICE_UNKNOWN = 3; }
  ServingStatus status = 1;
}
service Health {
  rpc Check(HealthCheckRequest) returns (HealthCheckResponse);
  rpc Watch(HealthCheckRequest) returns (stream HealthCheckResponse);
}
"#;

/// Of the reflection service, what is needed to learn about another one.
macro_rules! reflection {
    ($version:literal) => {
        concat!(
            "syntax = \"proto3\";\npackage grpc.reflection.",
            $version,
            r#";
message Ask { string host = 1; string file_by_filename = 3; string file_containing_symbol = 4; }
message Answer { Files files = 4; Problem problem = 7; }
message Files { repeated bytes file = 1; }
message Problem { int32 code = 1; string message = 2; }
service ServerReflection { rpc ServerReflectionInfo(stream Ask) returns (stream Answer); }
"#
        )
    };
}
const REFLECTION: &str = reflection!("v1");
const OLD_REFLECTION: &str = reflection!("v1alpha");
/// A server that describes itself with more than this is not read further.
const DESCRIBED_FILES_MAX: usize = 1_000;

thread_local! {
    static SCHEMAS: RefCell<BTreeMap<Vec<BlobHash>, DescriptorPool>> = RefCell::default();
}

/// The schema in files, compiled once for each thread.
fn schema(keys: &Value, files: &Files) -> Result<DescriptorPool, String> {
    let named = Keys(keys).files("proto", files)?;
    let hashes: Vec<BlobHash> = named.iter().map(|(_, hash, _)| *hash).collect();
    if let Some(known) = SCHEMAS.with_borrow(|known| known.get(&hashes).cloned()) {
        return Ok(known);
    }
    let mut pool = DescriptorPool::new();
    let mut sources = Vec::with_capacity(named.len());
    for (name, _, bytes) in named {
        if name.ends_with(".protoset") {
            pool.decode_file_descriptor_set(&*bytes)
                .map_err(|error| format!("`{name}`: {error}"))?;
            continue;
        }
        let source = hyperscale_text::decode_or_guess(&bytes)
            .map_err(|error| format!("`{name}`: {error}"))?;
        sources.push((name, source.with_line_feeds().into_owned()));
    }
    if !sources.is_empty() || hashes.is_empty() {
        pool.add_file_descriptor_set(compile(sources)?).map_err(|error| error.to_string())?;
    }
    SCHEMAS.with_borrow_mut(|known| {
        if known.len() >= SCHEMAS_MAX {
            known.clear();
        }
        known.insert(hashes, pool.clone());
    });
    Ok(pool)
}

/// Compiles the first file with its imports, or the built-in services if there is none.
fn compile(mut sources: Vec<(String, String)>) -> Result<FileDescriptorSet, String> {
    let mut opened: Vec<String> = sources.iter().map(|(name, _)| name.clone()).take(1).collect();
    if sources.is_empty() {
        opened = BUILT_IN.iter().map(|(name, _)| (*name).to_owned()).collect();
        sources = BUILT_IN.map(|(name, source)| (name.to_owned(), source.to_owned())).into();
    }
    let mut resolver = ChainFileResolver::new();
    resolver.add(OwnFiles(sources));
    resolver.add(GoogleFileResolver::new());
    let mut compiler = Compiler::with_file_resolver(resolver);
    compiler.include_imports(true);
    compiler.open_files(opened).map_err(|error| error.to_string())?;
    Ok(compiler.file_descriptor_set())
}

/// Messages as they are sent.
fn framed(method: &MethodDescriptor, message: Option<&Value>) -> Result<Vec<u8>, String> {
    let empty = Value::Object(serde_json::Map::new());
    let messages = match message {
        Some(Value::Array(messages)) if method.is_client_streaming() => messages.as_slice(),
        Some(Value::Null) | None => std::slice::from_ref(&empty),
        Some(message) => std::slice::from_ref(message),
    };
    let mut body = Vec::new();
    messages.iter().try_for_each(|message| frame(&method.input(), message, &mut body))?;
    Ok(body)
}

/// Adds a message with its length in front.
fn frame(input: &MessageDescriptor, message: &Value, body: &mut Vec<u8>) -> Result<(), String> {
    let message = DynamicMessage::deserialize(input.clone(), message)
        .map_err(|error| format!("invalid `message`: {error}"))?;
    let bytes = message.encode_to_vec();
    let length = u32::try_from(bytes.len()).map_err(|_error| "the message is too large")?;
    body.push(0); // Not compressed.
    body.extend_from_slice(&length.to_be_bytes());
    body.extend_from_slice(&bytes);
    Ok(())
}

/// How long the message is that begins here, with its length in front, if it is all there.
fn framed_length(bytes: &[u8]) -> Option<usize> {
    let length = u32::from_be_bytes(bytes.get(1..5)?.try_into().ok()?);
    Some(5 + usize::try_from(length).ok()?).filter(|length| bytes.len() >= *length)
}

impl Protocol for Grpc {
    const SPEC: Spec = Spec {
        key: key("grpc", sub("grpc"), "", "Call a gRPC method"),
        title: Some("call"),
        section: &SECTION,
        example: include_str!("../../../examples/grpc.yaml"),
        metrics: &[],
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core { shared: shared.clone(), channels: RefCell::default(), described: Mutex::default() }
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, String> {
        let named = Keys(keys);
        let Some(stream) = keys.get("stream").and_then(Value::as_u64) else {
            let (send, expect) = (keys.get("send").cloned(), named.text("expect"));
            let talks = send.is_some() || expect.is_some();
            let calls = named.text("url").is_some() && named.text("call").is_some();
            return match (calls, talks, named.is_set("close")) {
                (true, false, false) => {
                    let method = Method::new(keys, files)?;
                    Ok(match method.goes_on {
                        true => Call::Part(0, Part::Open(Box::new(method))),
                        false => Call::Whole(method),
                    })
                }
                (false, true, false) => Ok(Call::Part(0, Part::Talk(send, expect))),
                (false, false, true) => Ok(Call::Part(0, Part::End)),
                _ => Err("use one of: `url` and `call`, `send` and `expect`, `close`".to_owned()),
            };
        };
        let part = if let Some(message) = keys.get("send") {
            Part::Send(message.clone())
        } else if let Some(streams) = keys.get("listen").and_then(Value::as_array) {
            Part::Listen(streams.iter().filter_map(Value::as_u64).collect())
        } else if keys.get("finish").is_some() {
            Part::Finish
        } else if keys.get("close").is_some() {
            Part::Close { is_late: named.is_set("late") }
        } else {
            Part::Open(Box::new(Method::new(keys, files)?))
        };
        Ok(Call::Part(stream, part))
    }

    fn ping(url: &Url) -> Option<Value> {
        let scheme = match url.scheme() {
            "grpc" => "http",
            "grpcs" => "https",
            _ => return None,
        };
        let port = if scheme == "http" { 80 } else { 443 };
        let url = format!("{scheme}://{}", address_of(url, port));
        Some(json!({ "url": url, "call": "grpc.health.v1.Health/Check" }))
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), streams: BTreeMap::new() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        match call {
            Call::Whole(method) => whole(&session.core, method, answer).await,
            Call::Part(stream, part) => session.part(*stream, part, answer).await,
        }
    }
}

impl Method {
    fn new(keys: &Value, files: &Files) -> Result<Self, String> {
        let named = Keys(keys);
        let text = |name: &str| named.text(name).unwrap_or_default();
        let (url, path) = (text("url"), text("call"));
        let path = path.trim_start_matches('/');
        let parsed = Url::parse(&url).map_err(|error| format!("invalid URL `{url}`: {error}"))?;
        let is_tls = match parsed.scheme() {
            "http" => false,
            "https" => true,
            _ => return Err(format!("`{url}` does not start with `http://` or `https://`")),
        };
        let host = parsed.host_str().ok_or_else(|| format!("`{url}` has no host"))?;
        let port = parsed.port_or_known_default().unwrap_or(if is_tls { 443 } else { 80 });
        let (service, method) = path.split_once('/').ok_or("write `call` as `Service/Method`")?;
        let authority = match parsed.port() {
            Some(port) => format!("{host}:{port}"),
            None => host.to_owned(),
        };
        let authority = named.text("authority").unwrap_or(authority);
        let field = |name: &str, value: &str| (name.as_bytes().to_vec(), value.as_bytes().to_vec());
        let mut fields = vec![
            field(":method", "POST"),
            field(":scheme", parsed.scheme()),
            field(":authority", &authority),
            field(":path", &format!("/{path}")),
            field("te", "trailers"),
            field("content-type", "application/grpc"),
            field("user-agent", concat!("hyperscale/", env!("CARGO_PKG_VERSION"))),
        ];
        for (name, value) in named.pairs("metadata") {
            let is_valid =
                crate::http::is_header_name(name) && !value.chars().any(|c| c.is_control());
            if !is_valid {
                return Err(format!("invalid metadata `{name}`"));
            }
            fields.push(field(&name.to_ascii_lowercase(), &value));
        }
        if let Some(deadline) = named.text("deadline") {
            let deadline = duration(&deadline).map_err(|error| format!("`deadline`: {error}"))?;
            // At most eight digits.
            let millis = deadline.as_millis().clamp(1, 99_999_999);
            fields.push(field("grpc-timeout", &format!("{millis}m")));
        }
        let host = host.trim_matches(['[', ']']).to_owned();
        let call = Self {
            origin: Rc::new(Origin { is_tls, host, port }),
            fields,
            service: service.to_owned(),
            method: method.to_owned(),
            message: keys.get("message").cloned(),
            goes_on: keys.get("stream").is_some() || named.is_set("open"),
            is_full: keys.get("stream").is_none(),
            typed: OnceCell::new(),
        };
        let pool = schema(keys, files)?;
        match (pool.get_service_by_name(service), keys.get("proto")) {
            (Some(found), _) => call.learn(&found).map(drop)?,
            (None, Some(_)) => {
                return Err(format!("the `.proto` files have no service `{service}`"));
            }
            (None, None) => {}
        }
        Ok(call)
    }

    /// Makes it ready with its types.
    fn learn(&self, service: &ServiceDescriptor) -> Result<&Typed, String> {
        let Self { service: name, method, .. } = self;
        let method = service
            .methods()
            .find(|known| known.name() == method)
            .ok_or_else(|| format!("`{name}` has no method `{method}`"))?;
        let body = match self.goes_on {
            true => Vec::new(),
            false => framed(&method, self.message.as_ref())?,
        };
        let (fields, is_open) = (self.fields.clone(), self.goes_on);
        let request = Request { index: None, fields, body: body.into(), is_open };
        let (input, output) = (method.input(), method.output());
        let takes_stream = method.is_client_streaming();
        let (is_stream, is_full) = (method.is_server_streaming(), self.is_full);
        Ok(self.typed.get_or_init(|| Typed {
            request,
            input,
            output,
            is_stream,
            takes_stream,
            is_full,
        }))
    }

    /// A call of another method of the same server, by the same user.
    fn another(&self, service: &str, method: &str, message: Value) -> Self {
        let path = format!("/{service}/{method}").into_bytes();
        let fields = self.fields.iter().map(|(name, value)| {
            (name.clone(), if name == b":path" { path.clone() } else { value.clone() })
        });
        Self {
            origin: Rc::clone(&self.origin),
            fields: fields.collect(),
            service: service.to_owned(),
            method: method.to_owned(),
            message: Some(message),
            goes_on: false,
            is_full: false,
            typed: OnceCell::new(),
        }
    }
}

/// Makes a whole call.
async fn whole(
    core: &Rc<Core>,
    call: &Method,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    let typed = core.types(call, answer).await?;
    // Messages are decoded only if they are read.
    let looks = answer.looks();
    let wanted = std::mem::replace(&mut answer.keep, Keep::Nothing);
    if looks {
        answer.keep = Keep::All(KEPT_BYTES_MAX);
    }
    let reply = exchange(core, &call.origin, &typed.request, answer).await;
    answer.keep = wanted;
    let reply = reply?;
    if looks && !answer.kept.is_dropped {
        let size = answer.kept.size;
        if size > answer.kept.body.len() as u64 {
            let message = format!("checks cannot read a response of {size} bytes");
            return Err(Failure::new(Outcome::Protocol, message));
        }
        let messages = decoded(typed, &answer.kept.body)
            .map_err(|why| Failure::new(Outcome::Protocol, why))?;
        let head = String::from_utf8_lossy(&answer.kept.head).into_owned();
        answer.keep_message(&head, messages.to_string().as_bytes());
    }
    outcome(reply, answer)
}

/// What a reply says of its call.
fn outcome(reply: http2::Reply, answer: &mut Answer<'_>) -> Result<Outcome, Failure> {
    match reply.grpc {
        Some((0, _)) => {
            answer.trace.status.set(Some(0));
            Ok(Outcome::Ok)
        }
        Some((status, message)) => {
            answer.trace.status.set(u16::try_from(status).ok());
            answer.reason = format!("status {status} ({}): {message}", name_of(status));
            Ok(Outcome::Rejected)
        }
        None => match outcome_of(reply.response.status) {
            Outcome::Ok => Err(Failure::new(Outcome::Protocol, "the response has no status")),
            other => {
                let message = format!("the server answered with {}", reply.response.status);
                Err(Failure::new(other, message))
            }
        },
    }
}

async fn exchange(
    core: &Core,
    origin: &Rc<Origin>,
    request: &Request,
    answer: &mut Answer<'_>,
) -> Result<http2::Reply, Failure> {
    let mut is_retried = false;
    loop {
        let connection = core.connection(origin, answer).await?;
        match connection.exchange(request, answer).await {
            Err(failure) if failure.is_stale && !is_retried => {
                is_retried = true;
                answer.trace.resent.set(answer.trace.resent.get() + 1);
            }
            result => return result,
        }
    }
}

impl Core {
    /// The types of a call, from its files or from the server.
    async fn types<'a>(
        self: &Rc<Self>,
        call: &'a Method,
        answer: &mut Answer<'_>,
    ) -> Result<&'a Typed, Failure> {
        if let Some(typed) = call.typed.get() {
            return Ok(typed);
        }
        let start = clock::now();
        let service = Box::pin(self.describe(call)).await?;
        answer.own_time = clock::now() - start;
        call.learn(&service).map_err(|why| Failure::new(Outcome::Protocol, why))
    }

    /// The service of a call, as its server describes it. That is asked once for each core.
    async fn describe(self: &Rc<Self>, call: &Method) -> Result<ServiceDescriptor, Failure> {
        let mut described = self.described.lock().await;
        let found = described
            .iter()
            .find(|(origin, service, _)| *origin == call.origin && *service == call.service);
        let pool = match found {
            Some((.., pool)) => pool.clone(),
            None => {
                let pool = self.reflect(call).await?;
                let (origin, service) = (Rc::clone(&call.origin), call.service.clone());
                described.push((origin, service, pool.clone()));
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
        while let Some(ask) = wanted.pop() {
            let name = format!("grpc.reflection.{reflection}.ServerReflection");
            let asking = call.another(&name, "ServerReflectionInfo", json!([ask]));
            if let Some(service) = built_in.get_service_by_name(&name) {
                asking.learn(&service).map_err(broken)?;
            }
            let (trace, mut kept) = (Trace::default(), KeptResponse::default());
            let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
            let outcome = whole(self, &asking, &mut answer).await;
            let outcome = outcome.map_err(|failure| match failure.outcome {
                Outcome::Protocol => broken(failure.message),
                _ => failure,
            })?;
            let reason = std::mem::take(&mut answer.reason);
            if outcome != Outcome::Ok {
                // Many servers have only the second version.
                reflection = versions.next().ok_or_else(|| broken(reason))?;
                wanted.push(ask);
                continue;
            }
            let answers: Value =
                serde_json::from_slice(&kept.body).map_err(|error| broken(error.to_string()))?;
            let found = answers.pointer("/0/files/file").and_then(Value::as_array);
            let found = found.ok_or_else(|| {
                let message = answers.pointer("/0/problem/message").and_then(Value::as_str);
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
                // One that does not send what it was asked for would be asked for ever.
                if wanted.contains(&ask) {
                    return Err(broken(format!("it does not send {ask}")));
                }
            }
        }
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(files.into_values())
            .map_err(|error| broken(error.to_string()))?;
        Ok(pool)
    }

    /// A connection with room for another call.
    async fn connection(
        &self,
        origin: &Rc<Origin>,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let channel = self.channel(origin);
        match channel.best() {
            Some(connection) => Ok(connection),
            None => Box::pin(channel.open(self, origin, answer)).await,
        }
    }

    fn channel(&self, origin: &Rc<Origin>) -> Rc<Channel> {
        let mut channels = self.channels.borrow_mut();
        if let Some((_, known)) = channels.iter().find(|(known, _)| known == origin) {
            return Rc::clone(known);
        }
        let channel = Rc::<Channel>::default();
        channels.push((Rc::clone(origin), Rc::clone(&channel)));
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
        origin: &Origin,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let _turn = self.opening.lock().await;
        if let Some(connection) = self.best() {
            return Ok(connection);
        }
        let (stream, opened) = core.shared.dialer.dial(origin, HTTP2).await?;
        answer.trace.opened(opened);
        let connection = Rc::new(Connection::new(stream, &core.shared.scratch));
        self.connections.borrow_mut().push(Rc::clone(&connection));
        Ok(connection)
    }
}

impl Session {
    async fn part(
        &mut self,
        number: u64,
        part: &Part,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let open = self.streams.get(&number);
        match part {
            Part::Open(method) => {
                if self.streams.len() >= STREAMS_MAX {
                    let message = format!("a VU can have {STREAMS_MAX} gRPC streams");
                    return Err(Failure::new(Outcome::Connect, message));
                }
                let typed = self.core.types(method, answer).await?.clone();
                let connection = self.core.connection(&method.origin, answer).await?;
                let duplex = connection.open(&typed.request, answer).await?;
                if let Some(message) = &method.message {
                    send(&duplex, &typed, message, answer).await?;
                }
                self.streams.insert(number, Stream { duplex, typed });
            }
            Part::Send(message) => {
                let Some(Stream { duplex, typed }) = open else { return Ok(Outcome::Ok) };
                send(duplex, typed, message, answer).await?;
            }
            Part::Talk(message, text) => {
                let Some(Stream { duplex, typed }) = self.streams.get_mut(&number) else {
                    return Err(no_stream());
                };
                if let Some(message) = message {
                    if duplex.is_over() {
                        return ended_early(duplex, answer);
                    }
                    if text.is_some() {
                        // What has arrived before the message is no reply to it.
                        let cx = Context::from_waker(Waker::noop());
                        while let Poll::Ready(Some(_)) = duplex.poll_part(&cx, framed_length) {}
                    }
                    send(duplex, typed, message, answer).await?;
                }
                if let Some(text) = text {
                    return expected(duplex, typed, text, answer).await;
                }
            }
            Part::End => {
                let mut stream = self.streams.remove(&number).ok_or_else(no_stream)?;
                stream.duplex.finish();
                // What nobody has waited for goes.
                while poll_fn(|cx| stream.duplex.poll_part(cx, framed_length)).await.is_some() {}
                let end = stream.duplex.end(answer);
                return outcome(end.unwrap_or_else(|| Err(no_stream()))?, answer);
            }
            Part::Finish => open.into_iter().for_each(|stream| stream.duplex.finish()),
            Part::Listen(numbers) => {
                let (number, message) = poll_fn(|cx| self.poll_any(cx, numbers)).await;
                let (kind, message) = match message {
                    Some(message) => {
                        let message =
                            message.map_err(|why| Failure::new(Outcome::Protocol, why))?;
                        ("data", message.to_string())
                    }
                    None => ("end", String::new()),
                };
                let head = format!("type: {kind}\nstream: {number}\n");
                answer.keep_message(&head, message.as_bytes());
            }
            Part::Close { is_late } => {
                let Some(stream) = self.streams.remove(&number) else { return Ok(Outcome::Ok) };
                match stream.duplex.end(answer) {
                    Some(end) => return outcome(end?, answer),
                    None if *is_late => {
                        return Err(Failure::new(Outcome::Timeout, "request timeout"));
                    }
                    None => {}
                }
            }
        }
        Ok(Outcome::Ok)
    }

    /// The first message or end of any of these streams, with the number of its stream.
    fn poll_any(
        &mut self,
        cx: &Context<'_>,
        numbers: &[u64],
    ) -> Poll<(u64, Option<Result<Value, String>>)> {
        for number in numbers {
            let Some(stream) = self.streams.get_mut(number) else { continue };
            if let Poll::Ready(part) = stream.duplex.poll_part(cx, framed_length) {
                let message = part.map(|part| message(&stream.typed, &part));
                return Poll::Ready((*number, message));
            }
        }
        Poll::Pending
    }
}

fn no_stream() -> Failure {
    let message = "there is no open stream; a step with `open: true` comes first";
    Failure::new(Outcome::Connect, message)
}

async fn send(
    duplex: &Duplex,
    typed: &Typed,
    message: &Value,
    answer: &Answer<'_>,
) -> Result<(), Failure> {
    let mut bytes = Vec::new();
    frame(&typed.input, message, &mut bytes).map_err(|why| Failure::new(Outcome::Protocol, why))?;
    answer.trace.sent(bytes.len());
    duplex.send(&bytes).await;
    if !typed.takes_stream {
        duplex.finish(); // Many servers wait for this before they answer.
    }
    Ok(())
}

/// Waits for a message that contains a text.
async fn expected(
    duplex: &mut Duplex,
    typed: &Typed,
    text: &str,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    while let Some(part) = poll_fn(|cx| duplex.poll_part(cx, framed_length)).await {
        let message =
            message(typed, &part).map_err(|why| Failure::new(Outcome::Protocol, why))?.to_string();
        if message.contains(text) {
            answer.trace.received(part.len());
            answer.keep_message("", message.as_bytes());
            return Ok(Outcome::Ok);
        }
    }
    ended_early(duplex, answer)
}

/// The outcome of a step that needed a stream which has ended.
fn ended_early(duplex: &Duplex, answer: &mut Answer<'_>) -> Result<Outcome, Failure> {
    match duplex.end(answer) {
        Some(end) => match outcome(end?, answer)? {
            Outcome::Ok => Err(Failure::new(Outcome::Reset, "the server ended the stream")),
            other => Ok(other),
        },
        None => Err(no_stream()),
    }
}

/// A message as JSON, from what came with its length in front.
fn message(call: &Typed, framed: &[u8]) -> Result<Value, String> {
    if framed[0] != 0 {
        return Err("the response is compressed, which was not asked for".to_owned());
    }
    let message = DynamicMessage::decode(call.output.clone(), &framed[5..])
        .map_err(|error| format!("invalid response: {error}"))?;
    let options = SerializeOptions::new().skip_default_fields(!call.is_full);
    let json = message.serialize_with_options(serde_json::value::Serializer, &options);
    json.map_err(|error| error.to_string())
}

/// The messages of a response as JSON: one, or a list if the method returns a stream.
fn decoded(call: &Typed, mut body: &[u8]) -> Result<Value, String> {
    let mut messages = Vec::new();
    while !body.is_empty() {
        let length = framed_length(body).ok_or("the response ends within a message")?;
        let (framed, rest) = body.split_at(length);
        messages.push(message(call, framed)?);
        body = rest;
    }
    if call.is_stream { Ok(messages.into()) } else { Ok(messages.pop().unwrap_or_default()) }
}

/// The names of status codes, as gRPC's own tools print them.
const fn name_of(status: u32) -> &'static str {
    match status {
        1 => "CANCELLED",
        2 => "UNKNOWN",
        3 => "INVALID_ARGUMENT",
        4 => "DEADLINE_EXCEEDED",
        5 => "NOT_FOUND",
        6 => "ALREADY_EXISTS",
        7 => "PERMISSION_DENIED",
        8 => "RESOURCE_EXHAUSTED",
        9 => "FAILED_PRECONDITION",
        10 => "ABORTED",
        11 => "OUT_OF_RANGE",
        12 => "UNIMPLEMENTED",
        13 => "INTERNAL",
        14 => "UNAVAILABLE",
        15 => "DATA_LOSS",
        16 => "UNAUTHENTICATED",
        _ => "unknown",
    }
}
