//! The types of gRPC services: built in, or compiled from the files of a test.

use std::cell::RefCell;
use std::collections::BTreeMap;

use hyperscale_model::BlobHash;
use hyperscale_protocol::{Files, Keys};
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};
use protox::Compiler;
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use serde_json::Value;

use crate::grpc::messages;

/// Maximum number of cached schemas per thread.
pub(crate) const SCHEMAS_MAX: usize = 64;

/// The files of a test, by the names that they import each other with.
pub(crate) struct OwnFiles(Vec<(String, String)>);

impl FileResolver for OwnFiles {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        // Imports and the paths of a test file are relative to different directories.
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
pub(crate) const BUILT_IN: [(&str, &str); 3] = [
    ("health.proto", HEALTH),
    ("reflection.proto", REFLECTION),
    ("reflection_old.proto", OLD_REFLECTION),
];

pub(crate) const HEALTH: &str = r#"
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
pub(crate) const REFLECTION: &str = reflection!("v1");
pub(crate) const OLD_REFLECTION: &str = reflection!("v1alpha");

thread_local! {
    static SCHEMAS: RefCell<BTreeMap<Vec<BlobHash>, DescriptorPool>> = RefCell::default();
}

/// The schema in files, compiled once for each thread.
pub(crate) fn schema(keys: &Value, files: &Files) -> Result<DescriptorPool, String> {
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
        let source = hyperscale_charset::decode_or_guess(&bytes)
            .map_err(|error| format!("`{name}`: {error}"))?;
        sources.push((name, source.with_line_feeds().into_owned()));
    }
    if !sources.is_empty() || hashes.is_empty() {
        pool.add_file_descriptor_set(compile(sources)?).map_err(|error| error.to_string())?;
    }
    messages::allow_unknown_types(&mut pool)?;
    SCHEMAS.with_borrow_mut(|known| {
        if known.len() >= SCHEMAS_MAX {
            known.clear();
        }
        known.insert(hashes, pool.clone());
    });
    Ok(pool)
}

/// Compiles the first file with its imports, or the built-in services if there is none.
pub(crate) fn compile(mut sources: Vec<(String, String)>) -> Result<FileDescriptorSet, String> {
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
    compiler.open_files(opened).map_err(|error| match error.is_file_not_found() {
        true => format!("{error}; list each imported file in `proto`, after the first"),
        false => error.to_string(),
    })?;
    Ok(compiler.file_descriptor_set())
}

/// Links the files that a server has sent. Those of grpc-js do not name their imports, so if that
/// fails, each file imports all that could be linked before it.
pub(crate) fn linked(mut files: Vec<FileDescriptorProto>) -> Result<DescriptorPool, String> {
    let mut pool = DescriptorPool::new();
    let Err(error) = pool.add_file_descriptor_protos(files.iter().cloned()) else {
        return Ok(pool);
    };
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
            return Err(error.to_string());
        }
    }
    Ok(pool)
}
