//! The schemas of gRPC services: built in, compiled from a test's files, or sent by a server.

mod editions;
mod source;
#[cfg(test)]
pub(super) mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use hyperscale_model::BlobHash;
use hyperscale_protocol::{Files, Keys, PrepareError};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{Cardinality, DescriptorPool, Kind, MessageDescriptor};
use serde_json::Value;

use crate::grpc::errors::SchemaError;
use crate::grpc::schema::source::{ProtoSource, compile};

/// Maximum number of cached schemas per thread.
const SCHEMAS_MAX: usize = 64;

/// The services of health checks and of reflection, which need no file.
const BUILT_IN: [(&str, &str); 3] = [
    ("health.proto", HEALTH),
    ("reflection.proto", REFLECTION),
    ("reflection_old.proto", OLD_REFLECTION),
];

/// A type from each file that an `Any` can use without an import.
const WELL_KNOWN_TYPES: [&str; 7] =
    ["Any", "BytesValue", "Duration", "Empty", "FieldMask", "Struct", "Timestamp"];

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

/// The subset of the reflection service that is needed to resolve another service.
macro_rules! reflection {
    ($version:literal) => {
        concat!(
            "syntax = \"proto3\";\npackage grpc.reflection.",
            $version,
            r#";
message Ask {
  string host = 1; string file_by_filename = 3; string file_containing_symbol = 4;
  optional string list_services = 7;
}
message Answer { Files files = 4; Services services = 6; Problem problem = 7; }
message Services { repeated Service service = 1; }
message Service { string name = 1; }
message Files { repeated bytes file = 1; }
message Problem { int32 code = 1; string message = 2; }
service ServerReflection { rpc ServerReflectionInfo(stream Ask) returns (stream Answer); }
"#
        )
    };
}
const REFLECTION: &str = reflection!("v1");
const OLD_REFLECTION: &str = reflection!("v1alpha");

thread_local! {
    /// Compiled schemas, keyed by the hashes of their files. A step with placeholders is prepared
    /// for every call, and must not compile its files each time.
    static SCHEMAS: RefCell<BTreeMap<Vec<BlobHash>, DescriptorPool>> = RefCell::default();
}

/// Returns the schema in a step's `proto` files, or the built-in schema if it has none.
pub(super) fn load_schema(keys: &Keys<'_>, files: &Files) -> Result<DescriptorPool, PrepareError> {
    let proto_files = keys.files("proto", files)?;
    let hashes: Vec<BlobHash> = proto_files.iter().map(|(_, hash, _)| *hash).collect();
    if let Some(pool) = SCHEMAS.with_borrow(|cache| cache.get(&hashes).cloned()) {
        return Ok(pool);
    }

    let contents: Vec<_> = proto_files.into_iter().map(|(path, _, bytes)| (path, bytes)).collect();
    let pool = build_pool(&contents).map_err(PrepareError::protocol)?;
    SCHEMAS.with_borrow_mut(|cache| {
        if cache.len() >= SCHEMAS_MAX {
            cache.clear();
        }
        cache.insert(hashes, pool.clone());
    });
    Ok(pool)
}

/// Checks that gRPC schema files compile, given their names and contents.
///
/// # Errors
/// If a protoset, the first `.proto` file, or one of its imports is invalid.
pub fn check_grpc_schema(files: &[(String, Bytes)]) -> Result<(), PrepareError> {
    build_pool(files).map(drop).map_err(PrepareError::protocol)
}

pub(super) fn built_in_schema() -> Result<DescriptorPool, PrepareError> {
    load_schema(&Keys(&Value::Null), &Files::new())
}

/// Combines precompiled `.protoset` files and `.proto` sources into one schema. Without files, it
/// has the built-in services.
fn build_pool(files: &[(String, Bytes)]) -> Result<DescriptorPool, SchemaError> {
    checked_pool(|| {
        let mut precompiled = DescriptorPool::new();
        let mut sources = Vec::new();
        for (path, bytes) in files {
            if is_protoset(path) {
                add_protoset(&mut precompiled, bytes).map_err(|cause| {
                    SchemaError::InvalidProtoset { path: path.clone(), cause: Box::new(cause) }
                })?;
            } else {
                sources.push(ProtoSource::decode(path, bytes)?);
            }
        }
        if files.is_empty() {
            for (path, text) in BUILT_IN {
                sources.push(ProtoSource::decode(path, text.as_bytes())?);
            }
        }

        let starts_with_protoset = files.first().is_some_and(|(path, _)| is_protoset(path));
        let required = usize::from(!starts_with_protoset);
        let mut compiled = DescriptorPool::new();
        compiled.add_file_descriptor_protos(compile(sources, required)?)?;

        Ok(if starts_with_protoset {
            with_types_of(precompiled, &compiled)
        } else {
            with_types_of(compiled, &precompiled)
        })
    })
}

fn is_protoset(path: &str) -> bool {
    path.ends_with(".protoset")
}

/// A `FileDescriptorSet` whose files are not decoded yet.
#[derive(Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct Protoset {
    #[prost(bytes = "vec", repeated, tag = "1")]
    files: Vec<Vec<u8>>,
}

fn add_protoset(pool: &mut DescriptorPool, bytes: &[u8]) -> Result<(), SchemaError> {
    // Sets can be concatenated, and then repeat their common imports.
    let mut files = BTreeMap::new();
    for encoded in Protoset::decode(bytes)?.files {
        let file = decode_file(&encoded)?;
        files.entry(file.name().to_owned()).or_insert(file);
    }
    Ok(pool.add_file_descriptor_protos(files.into_values())?)
}

/// Decodes a file of a protoset, or one that a server has sent.
pub(super) fn decode_file(bytes: &[u8]) -> Result<FileDescriptorProto, SchemaError> {
    editions::decode_file(bytes)
}

/// Adds the files of another schema. If both define a name, the definition in `pool` stays.
pub(super) fn with_types_of(mut pool: DescriptorPool, other: &DescriptorPool) -> DescriptorPool {
    let mut pending: Vec<_> = other.files().collect();

    // A file can be added only after its imports.
    loop {
        let before = pending.len();
        pending.retain(|file| {
            pool.add_file_descriptor_proto(file.file_descriptor_proto().clone()).is_err()
        });
        if pending.len() == before {
            return pool;
        }
    }
}

/// Builds a schema from the files that a server has sent through reflection.
pub(super) fn link_reflected_files(
    files: Vec<FileDescriptorProto>,
) -> Result<DescriptorPool, SchemaError> {
    checked_pool(|| {
        let mut pool = DescriptorPool::new();
        if let Err(error) = pool.add_file_descriptor_protos(files.iter().cloned()) {
            pool = link_without_imports(files).ok_or(error)?;
        }
        Ok(pool)
    })
}

/// Builds a schema that is safe to use, with the well-known types.
///
/// The library trusts descriptors to come from `protoc`, and panics on some others: at once, or
/// when it converts a message with a malformed map.
fn checked_pool(
    build: impl FnOnce() -> Result<DescriptorPool, SchemaError>,
) -> Result<DescriptorPool, SchemaError> {
    // A panic leaves nothing behind, because `build` owns all that it changes.
    let mut pool =
        catch_unwind(AssertUnwindSafe(build)).map_err(|_panic| SchemaError::Malformed)??;

    if let Some(entry) = pool.all_messages().find(is_malformed_map_entry) {
        return Err(SchemaError::InvalidMapEntry { name: entry.full_name().to_owned() });
    }

    for name in WELL_KNOWN_TYPES.map(|name| format!("google.protobuf.{name}")) {
        if pool.get_message_by_name(&name).is_none() {
            let message = DescriptorPool::global().get_message_by_name(&name);
            let file = message.ok_or(SchemaError::MissingBuiltInType)?.parent_file();
            // The schema may define some of the file's types itself, and those take precedence.
            let _conflict = pool.add_file_descriptor_proto(file.file_descriptor_proto().clone());
        }
    }
    Ok(pool)
}

fn is_malformed_map_entry(message: &MessageDescriptor) -> bool {
    if !message.is_map_entry() {
        return false;
    }
    let (Some(key), Some(value)) = (message.get_field(1), message.get_field(2)) else {
        return true;
    };

    matches!(
        key.kind(),
        Kind::Double | Kind::Float | Kind::Bytes | Kind::Message(_) | Kind::Enum(_)
    ) || key.cardinality() == Cardinality::Repeated
        || value.cardinality() == Cardinality::Repeated
}

/// Links files that do not declare their imports, as grpc-js sends them. Each file is made to
/// import all files that are already linked, and a file that still fails is retried in the next
/// round. Returns `None` if a round makes no progress.
fn link_without_imports(mut files: Vec<FileDescriptorProto>) -> Option<DescriptorPool> {
    let mut pool = DescriptorPool::new();
    while !files.is_empty() {
        let before = files.len();
        files.retain(|file| {
            let dependency = pool.files().map(|known| known.name().to_owned()).collect();
            let file =
                FileDescriptorProto { dependency, public_dependency: Vec::new(), ..file.clone() };
            pool.add_file_descriptor_proto(file).is_err()
        });
        if files.len() == before {
            return None;
        }
    }
    Some(pool)
}
