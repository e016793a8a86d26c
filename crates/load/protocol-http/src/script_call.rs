//! Calls of scripts, which are prepared while the test runs.

use hyperscale_expr::EvalError;
use hyperscale_model::BlobHash;
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::{Context, CountedAs, Files, PrepareError, check_plugin};
use serde_json::{Map, Value, json};

use crate::ready::PreparedCall;

/// Keys that examples and transcripts show of a request. The others may have credentials.
const SHOWN_KEYS: &[&str] = &["connect", "url", "to", "call", "message", "close", "query"];

/// A prepared step of a script.
#[derive(Debug)]
pub struct ScriptCall {
    /// The step.
    pub ready: PreparedCall,
    /// The way in which it is counted in the report.
    pub counts: CountedAs,
    /// The metrics of its protocol.
    pub metrics: &'static [MetricSpec],
}

/// A protocol call of a script cannot be prepared.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum ScriptCallError {
    #[error("this worker lacks `{0}`")]
    UnknownProtocol(Box<str>),
    #[error("the keys of a step must be an object")]
    NotAnObject,
    #[error("the file {name} is missing")]
    MissingFile { name: Box<str> },
    #[error(transparent)]
    PluginNotAllowed(Box<EvalError>),
    #[error(transparent)]
    Prepare(#[from] PrepareError),
}

impl ScriptCall {
    /// Prepares a step from `keys`, the JSON object of its options. `file_keys` lists the options
    /// that refer to files, each with the names and hashes of those files.
    ///
    /// # Errors
    /// If the protocol is unknown, a file is missing or not allowed, or a key is invalid.
    pub fn new(
        protocol: &str,
        mut keys: Value,
        file_keys: &[(&str, Vec<(&str, BlobHash)>)],
        context: Context<'_>,
    ) -> Result<Self, ScriptCallError> {
        let registered = context
            .protocols
            .find(protocol)
            .ok_or_else(|| ScriptCallError::UnknownProtocol(protocol.into()))?;

        let fields = keys.as_object_mut().ok_or(ScriptCallError::NotAnObject)?;
        let files = attach_files(fields, file_keys, context.blobs)?;
        if registered.spec.runs_programs {
            // The files are programs, which the worker's operator must have allowed.
            let hashes: Vec<BlobHash> = files.keys().copied().collect();
            check_plugin(&hashes, context.plugins)
                .map_err(|error| ScriptCallError::PluginNotAllowed(Box::new(error)))?;
        }

        // The protocol expects the values of these keys as JSON text.
        for name in registered.spec.verbatim {
            if let Some(value) = keys.get_mut(name).filter(|value| !value.is_null()) {
                *value = value.to_string().into();
            }
        }
        let call = registered.prepare(&keys, &files)?;
        // The script's runtime records the call as a request, as the start or the end of a stream,
        // or as a message, which is not a request of its own.
        let counts = registered.counts(&keys);

        // From here on, the keys are only for display. A message on an open connection is shown in
        // full, while a step that may connect can have credentials.
        // Some calls with a `url`, such as gRPC's `dial`, count as messages although they connect.
        let is_only_message = counts == CountedAs::Message && keys.get("url").is_none();
        if !is_only_message && let Some(fields) = keys.as_object_mut() {
            fields.retain(|name, _| SHOWN_KEYS.contains(&name.as_str()));
        }

        Ok(Self {
            ready: PreparedCall::Other(call, keys.to_string()),
            counts,
            metrics: registered.spec.metrics,
        })
    }
}

/// Adds each key that has files to `fields`, as a list of `[name, hash]`. Returns the content of
/// those files, which must be among those that were `uploaded` with the test.
fn attach_files(
    fields: &mut Map<String, Value>,
    file_keys: &[(&str, Vec<(&str, BlobHash)>)],
    uploaded: &Files,
) -> Result<Files, ScriptCallError> {
    let mut files = Files::new();
    for (key, references) in file_keys {
        if references.is_empty() {
            continue;
        }
        for (name, hash) in references {
            let Some(content) = uploaded.get(hash) else {
                return Err(ScriptCallError::MissingFile { name: (*name).into() });
            };
            files.insert(*hash, content.clone());
        }

        let list = references.iter().map(|(name, hash)| json!([name, hash.to_string()]));
        fields.insert((*key).to_owned(), list.collect());
    }
    Ok(files)
}
