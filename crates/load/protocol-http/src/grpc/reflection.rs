//! Server reflection: asks a server for the schema of a service when the step has no `proto` files.
//!
//! The queries are ordinary gRPC calls. Their message types are defined in [`super::schema`].

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Keep, KeptResponse, PrepareError, Trace};
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, ServiceDescriptor};
use serde_json::{Value, json};

use crate::grpc::client::Client;
use crate::grpc::errors::SchemaError;
use crate::grpc::invoke::complete_call;
use crate::grpc::method::{Method, ResolvedMethod};
use crate::grpc::reflected::Scope;
use crate::grpc::schema::{built_in_schema, decode_file, link_reflected_files};
use crate::grpc::status;
use crate::grpc::unknown_any::ANY;

const SERVICE_V1: &str = "grpc.reflection.v1.ServerReflection";
const SERVICE_V1_ALPHA: &str = "grpc.reflection.v1alpha.ServerReflection";
/// Maximum number of files that are fetched for one service.
const FILES_MAX: usize = 1_000;

type FilesByName = BTreeMap<String, FileDescriptorProto>;

/// The reason why reflection produced no schema. In the messages, "it" is the server.
#[derive(Debug, thiserror::Error)]
enum ReflectionError {
    /// The server is unreachable or unavailable, so `proto` files would not help.
    #[error("{}", .0.message)]
    Unavailable(Failure),
    #[error("{}", .0.message)]
    InvalidResponse(Failure),
    /// The call ended with an error status.
    #[error("{reason}")]
    Rejected { reason: String },
    /// The call succeeded, but its response reports an error, such as an unknown symbol.
    #[error("{message}")]
    ErrorResponse { message: String },
    #[error("it sent no files")]
    NoFiles,
    #[error("it has more than {FILES_MAX} files")]
    TooManyFiles,
    #[error("it does not send {query}")]
    FileOmitted { query: Value },
    #[error(transparent)]
    Prepare(#[from] PrepareError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Base64(#[from] base64::DecodeError),
    #[error(transparent)]
    Schema(#[from] SchemaError),
}

impl ReflectionError {
    fn into_failure(self, service: &str) -> Failure {
        match self {
            Self::Unavailable(failure) => failure,
            Self::Schema(cause) => protocol_violation(format_args!(
                "the server's description of `{service}` cannot be used: {cause}"
            )),
            cause => protocol_violation(format_args!(
                "the server does not describe `{service}`, so `proto` is needed: {cause}"
            )),
        }
    }
}

/// Returns the types of a method, and asks the server for them if they are not known yet.
pub(super) async fn resolve_method<'a>(
    client: &Client,
    method: &'a Method,
    answer: &mut Answer<'_>,
) -> Result<&'a ResolvedMethod, Failure> {
    if let Some(resolved) = method.resolved.get() {
        return Ok(resolved);
    }

    let start = clock::now();
    let service = Box::pin(describe_service(client, method)).await?;
    // Reflection does not count toward the step's latency.
    answer.trace.exclude(clock::now() - start);
    method.resolve(&service).map_err(protocol_violation)
}

/// Like [`resolve_method`], but never asks the server.
pub(super) async fn resolve_from_cache<'a>(
    client: &Client,
    method: &'a Method,
) -> Option<&'a ResolvedMethod> {
    if let Some(resolved) = method.resolved.get() {
        return Some(resolved);
    }

    let service = client.core.reflected.lock().await.service_of(method)?;
    method.resolve(&service).ok()
}

/// Fetches the schemas of all services of a server. Each CPU core does so once.
pub(super) async fn discover_services(client: &Client, method: &Method) -> Result<(), Failure> {
    let mut cache = client.core.reflected.lock().await;
    if cache.has(&method.server, &Scope::Server) {
        return Ok(());
    }

    let pool = Queries::new(client, method).all_services().await.map_err(|error| match error {
        ReflectionError::Unavailable(failure) => failure,
        cause => protocol_violation(format_args!("the server does not list its services: {cause}")),
    })?;
    cache.add(&method.server, Scope::Server, pool);
    Ok(())
}

/// Returns the descriptor of a method's service. Each CPU core fetches it once per server.
async fn describe_service(client: &Client, method: &Method) -> Result<ServiceDescriptor, Failure> {
    let Method { server, service, .. } = method;
    let scope = Scope::Service(service.clone());

    // The lock is held while fetching, so that other VUs wait instead of sending the same queries.
    let mut cache = client.core.reflected.lock().await;
    if cache.service_of(method).is_none() && !cache.has(server, &scope) {
        let mut queries = Queries::new(client, method);
        let pool = queries.service(service).await.map_err(|error| error.into_failure(service))?;

        // An `Any` can hold the types of other services. The call also works without them.
        if has_any_field(&pool) && !cache.has(server, &Scope::Server) {
            match queries.all_services().await {
                Ok(all) => cache.add(server, Scope::Server, all),
                Err(error) => tracing::debug!(%error, "a gRPC server does not list its services"),
            }
        }
        cache.add(server, scope, pool);
    }

    cache.service_of(method).ok_or_else(|| {
        protocol_violation(format_args!("the server describes no service `{service}`"))
    })
}

fn has_any_field(pool: &DescriptorPool) -> bool {
    pool.all_messages().any(|message| {
        message
            .fields()
            .any(|field| field.kind().as_message().is_some_and(|inner| inner.full_name() == ANY))
    })
}

/// A series of queries to one server.
struct Queries<'a> {
    client: &'a Client,
    method: &'a Method,
    reflection_service: &'static str,
}

impl<'a> Queries<'a> {
    const fn new(client: &'a Client, method: &'a Method) -> Self {
        Self { client, method, reflection_service: SERVICE_V1 }
    }

    async fn service(&mut self, name: &str) -> Result<DescriptorPool, ReflectionError> {
        let mut files = FilesByName::new();
        self.fetch_files(name, &mut files).await?;

        // This resolves the types across the files, even if they do not declare their imports.
        Ok(link_reflected_files(files.into_values().collect())?)
    }

    /// Returns the services that the server lists and describes. A call of any other service asks
    /// for it by name, and reports what is wrong with it.
    async fn all_services(&mut self) -> Result<DescriptorPool, ReflectionError> {
        let responses = self.send(&json!({ "listServices": "*" })).await?;
        let services = responses.pointer("/0/services/service").and_then(Value::as_array);
        let names = services.into_iter().flatten().filter_map(|service| service["name"].as_str());

        let mut files = FilesByName::new();
        for name in names.take(FILES_MAX) {
            let mut extended = files.clone();
            match self.fetch_files(name, &mut extended).await {
                Ok(()) => files = extended,
                Err(error @ ReflectionError::Unavailable(_)) => return Err(error),
                Err(error) => tracing::debug!(name, %error, "a gRPC service is not described"),
            }
        }

        Ok(link_reflected_files(files.into_values().collect()).unwrap_or_else(|error| {
            tracing::debug!(%error, "the services of a gRPC server do not fit together");
            DescriptorPool::new()
        }))
    }

    /// Fetches the file that defines a service, and then its imports until none is missing.
    async fn fetch_files(
        &mut self,
        service: &str,
        files: &mut FilesByName,
    ) -> Result<(), ReflectionError> {
        let mut queries = vec![json!({ "fileContainingSymbol": service })];

        while let Some(query) = queries.pop() {
            add_files(&self.send(&query).await?, files)?;

            if queries.is_empty() {
                queries = queries_for_missing_imports(files);
                // If the server omits a requested file, asking again would loop forever.
                if queries.contains(&query) {
                    return Err(ReflectionError::FileOmitted { query });
                }
            }
        }
        Ok(())
    }

    async fn send(&mut self, query: &Value) -> Result<Value, ReflectionError> {
        match send_query(self.client, self.method, self.reflection_service, query).await {
            // Many servers have only the older version, so repeat the query with that.
            Err(ReflectionError::Rejected { .. }) if self.reflection_service == SERVICE_V1 => {
                self.reflection_service = SERVICE_V1_ALPHA;
                send_query(self.client, self.method, SERVICE_V1_ALPHA, query).await
            }
            result => result,
        }
    }
}

/// Sends one query to the server of `method`, and returns the response messages as a JSON list.
async fn send_query(
    client: &Client,
    method: &Method,
    reflection_service: &str,
    query: &Value,
) -> Result<Value, ReflectionError> {
    // The query inherits the step's headers, unless a script has given it its own. The reflection
    // method takes a stream of messages, which is written as a list.
    let call = method.for_reflection(reflection_service, "ServerReflectionInfo", json!([query]));
    #[expect(clippy::expect_used, reason = "both versions are compiled into the program")]
    let service = built_in_schema()?
        .get_service_by_name(reflection_service)
        .expect("the built-in schema has the reflection services");
    let resolved = call.resolve(&service)?;

    // A separate trace keeps the query out of the step's metrics.
    let trace = Trace::default();
    let mut kept = KeptResponse::default();
    // `None` records no transcript. `complete_call` leaves the response in `kept` as JSON, and
    // returns `Ok` even for an error status.
    let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
    let result = complete_call(client, &call, resolved, &mut answer).await;
    let outcome = result.map_err(|failure| match failure.outcome {
        Outcome::Protocol => ReflectionError::InvalidResponse(failure),
        _ => ReflectionError::Unavailable(failure),
    })?;

    let reason = std::mem::take(&mut answer.reason);
    if trace.status.get().map(u32::from) == Some(status::UNAVAILABLE) {
        return Err(ReflectionError::Unavailable(Failure::new(outcome, reason)));
    }
    if outcome != Outcome::Ok {
        return Err(ReflectionError::Rejected { reason });
    }
    Ok(serde_json::from_slice(&kept.body)?)
}

/// Decodes the file descriptors in the first response message.
fn add_files(responses: &Value, files: &mut FilesByName) -> Result<(), ReflectionError> {
    let Some(encoded_files) = responses.pointer("/0/files/file").and_then(Value::as_array) else {
        return Err(match responses.pointer("/0/problem/message").and_then(Value::as_str) {
            Some(message) => ReflectionError::ErrorResponse { message: message.to_owned() },
            None => ReflectionError::NoFiles,
        });
    };

    for encoded in encoded_files.iter().filter_map(Value::as_str) {
        let bytes = base64::engine::general_purpose::STANDARD.decode(encoded)?;
        let file = decode_file(&bytes)?;
        files.insert(file.name().to_owned(), file);
    }

    if files.len() > FILES_MAX {
        return Err(ReflectionError::TooManyFiles);
    }
    Ok(())
}

fn queries_for_missing_imports(files: &FilesByName) -> Vec<Value> {
    let imports = files.values().flat_map(|file| &file.dependency);
    let missing: BTreeSet<&String> = imports.filter(|name| !files.contains_key(*name)).collect();
    missing.into_iter().map(|name| json!({ "fileByFilename": name })).collect()
}
