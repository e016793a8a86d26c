//! Calls of scripts, which are prepared while the test runs.

use hyperscale_expr::EvalError;
use hyperscale_model::BlobHash;
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::{Context, Counts, Files, PrepareError, check_plugin};
use serde_json::{Value, json};

use crate::ready::Ready;

/// Keys that examples and transcripts show of a request. The others may have credentials.
pub(crate) const SHOWN: &[&str] = &["connect", "url", "to", "call", "message", "close", "query"];

/// A prepared step of a script.
#[derive(Debug)]
pub struct ScriptCall {
    /// The step.
    pub ready: Ready,
    /// The way in which it is counted in the report.
    pub counts: Counts,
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
    /// Prepares a step. `named` has the file names and hashes for each key that refers to files.
    ///
    /// # Errors
    /// If the protocol is unknown, a file is missing or not allowed, or a key is invalid.
    pub fn new(
        protocol: &str,
        mut keys: Value,
        named: &[(&str, Vec<(&str, BlobHash)>)],
        context: Context<'_>,
    ) -> Result<Self, ScriptCallError> {
        let known = context
            .protocols
            .find(protocol)
            .ok_or_else(|| ScriptCallError::UnknownProtocol(protocol.into()))?;
        let mut files = Files::new();
        let fields = keys.as_object_mut().ok_or(ScriptCallError::NotAnObject)?;
        for (key, named) in named.iter().filter(|(_, named)| !named.is_empty()) {
            for (name, hash) in named {
                let bytes = context.blobs.get(hash);
                files.insert(
                    *hash,
                    bytes
                        .ok_or_else(|| ScriptCallError::MissingFile { name: (*name).into() })?
                        .clone(),
                );
            }
            let list = named.iter().map(|(name, hash)| json!([name, hash.to_string()]));
            fields.insert((*key).to_owned(), list.collect());
        }
        if known.spec.runs_programs {
            let hashes: Vec<BlobHash> = files.keys().copied().collect();
            check_plugin(&hashes, context.plugins)
                .map_err(|error| ScriptCallError::PluginNotAllowed(Box::new(error)))?;
        }
        for name in known.spec.verbatim {
            if let Some(value) = keys.get_mut(name).filter(|value| !value.is_null()) {
                *value = value.to_string().into();
            }
        }
        let (call, counts) = (known.prepare(&keys, &files)?, known.counts(&keys));
        let is_plain = counts == Counts::Message && keys.get("url").is_none();
        if let Some(fields) = keys.as_object_mut().filter(|_| !is_plain) {
            fields.retain(|name, _| SHOWN.contains(&name.as_str()));
        }

        Ok(Self {
            ready: Ready::Other(call, keys.to_string()),
            counts,
            metrics: known.spec.metrics,
        })
    }
}
