//! The schemas of gRPC services: built in, compiled from a test's files, or sent by a server.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use hyperscale_model::BlobHash;
use hyperscale_protocol::{Files, Keys, PrepareError};
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};
use protox::Compiler;
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use serde_json::Value;

use crate::grpc::errors::SchemaError;
use crate::grpc::unknown_any::add_wrapper_type;

/// Maximum number of cached schemas per thread.
const SCHEMAS_MAX: usize = 64;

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

/// The subset of the reflection service that is needed to resolve another service.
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

    let pool = build_pool(proto_files).map_err(PrepareError::protocol)?;
    SCHEMAS.with_borrow_mut(|cache| {
        if cache.len() >= SCHEMAS_MAX {
            cache.clear();
        }
        cache.insert(hashes, pool.clone());
    });
    Ok(pool)
}

pub(super) fn built_in_schema() -> Result<DescriptorPool, PrepareError> {
    load_schema(&Keys(&Value::Null), &Files::new())
}

/// Combines precompiled `.protoset` files and `.proto` sources into one schema.
fn build_pool(files: Vec<(String, BlobHash, Bytes)>) -> Result<DescriptorPool, SchemaError> {
    let is_built_in = files.is_empty();
    let mut pool = DescriptorPool::new();
    let mut sources = Vec::with_capacity(files.len());

    for (path, _, bytes) in files {
        if path.ends_with(".protoset") {
            pool.decode_file_descriptor_set(&*bytes)
                .map_err(|cause| SchemaError::InvalidProtoset { path, cause })?;
        } else {
            sources.push(ProtoSource::decode(path, &bytes)?);
        }
    }

    if is_built_in || !sources.is_empty() {
        pool.add_file_descriptor_set(compile(sources)?)?;
    }
    add_wrapper_type(&mut pool)?;
    Ok(pool)
}

/// Compiles the first file with its imports, or the built-in services if there is no file.
pub(super) fn compile(mut sources: Vec<ProtoSource>) -> Result<FileDescriptorSet, SchemaError> {
    let mut root_paths = Vec::new();
    if let Some(first) = sources.first() {
        root_paths.push(first.path.clone());
    } else {
        for (path, text) in BUILT_IN {
            root_paths.push(path.to_owned());
            sources.push(ProtoSource { path: path.to_owned(), text: text.to_owned() });
        }
    }

    let mut resolver = ChainFileResolver::new();
    resolver.add(SourceResolver { sources });
    resolver.add(GoogleFileResolver::new());

    let mut compiler = Compiler::with_file_resolver(resolver);
    compiler.include_imports(true);
    match compiler.open_files(root_paths) {
        Ok(compiler) => Ok(compiler.file_descriptor_set()),
        Err(error) if error.is_file_not_found() => Err(SchemaError::MissingImport(error)),
        Err(error) => Err(SchemaError::Compile(error)),
    }
}

/// Builds a schema from the files that a server has sent through reflection.
pub(super) fn link_reflected_files(
    files: Vec<FileDescriptorProto>,
) -> Result<DescriptorPool, SchemaError> {
    let mut pool = DescriptorPool::new();
    if let Err(error) = pool.add_file_descriptor_protos(files.iter().cloned()) {
        pool = link_without_imports(files).ok_or(error)?;
    }

    add_wrapper_type(&mut pool)?;
    Ok(pool)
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

/// A `.proto` file.
pub(super) struct ProtoSource {
    pub(super) path: String,
    pub(super) text: String,
}

impl ProtoSource {
    fn decode(path: String, bytes: &[u8]) -> Result<Self, SchemaError> {
        // The plan may come from Windows, but imports always have slashes.
        let path = path.replace('\\', "/");
        match hyperscale_charset::decode_or_guess(bytes) {
            Ok(text) => Ok(Self { path, text: text.with_line_feeds().into_owned() }),
            Err(cause) => Err(SchemaError::InvalidEncoding { path, cause }),
        }
    }

    /// Imports and the paths in a test file are relative to different directories, so an import
    /// matches the last segments of the path.
    fn matches_import(&self, import: &str) -> bool {
        self.path
            .strip_suffix(import)
            .is_some_and(|folder| folder.is_empty() || folder.ends_with('/'))
    }
}

/// Lets the compiler read files from memory.
struct SourceResolver {
    sources: Vec<ProtoSource>,
}

impl FileResolver for SourceResolver {
    /// Without this, the compiler refuses a path that is absolute or contains `..`.
    fn resolve_path(&self, path: &Path) -> Option<String> {
        path.to_str().map(str::to_owned)
    }

    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match self.sources.iter().find(|source| source.matches_import(name)) {
            Some(source) => File::from_source(name, &source.text),
            None => Err(protox::Error::file_not_found(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_finds_a_file_whose_path_was_written_on_windows() {
        let source = |path: &str, text: &str| {
            let text = format!("syntax = 'proto3'; {text}");
            ProtoSource::decode(path.to_owned(), text.as_bytes()).unwrap()
        };
        let calls = source(r"C:\api\calls.proto", "import 'types/id.proto';");
        let id = source(r"C:\api\types\id.proto", "message Id {}");

        let files = compile(vec![calls, id]).unwrap();

        assert_eq!(files.file.len(), 2);
    }

    #[test]
    fn a_proto_file_can_be_in_any_directory() {
        for directory in ["..", ".", "/schemas", "a/../b"] {
            let source = |name: &str, text: &str| ProtoSource {
                path: format!("{directory}/{name}"),
                text: format!("syntax = 'proto3'; {text}"),
            };
            let calls = source("calls.proto", "import 'id.proto'; message Call { Id id = 1; }");

            let files = compile(vec![calls, source("id.proto", "message Id {}")]).unwrap();

            let pool = DescriptorPool::from_file_descriptor_set(files).unwrap();
            assert!(pool.get_message_by_name("Call").is_some(), "{directory}");
        }
    }
}
