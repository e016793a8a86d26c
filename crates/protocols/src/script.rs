//! What scripts need of protocols beyond the steps of test files: events, and how their steps count.

use hyperscale_model::BlobHash;
use serde_json::{Value, json};

use crate::context::Context;
use crate::plugin;
use crate::protocol::{ALL, Files, find, prepare};
use crate::spec::{MetricSpec, Spec};
use crate::step::{Ready, check_plugin};

/// Keys that examples and transcripts show of a request. The others may have credentials.
const SHOWN: &[&str] = &["connect", "url", "to", "call", "message", "close", "query"];

/// What a step with the key `listen` has heard. The body of its answer has the data, or the reason of an end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    /// The number that the script gave the connection.
    pub connection: u64,
    /// What has happened.
    pub kind: EventKind,
}

/// What can happen on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// A message of text.
    Text,
    /// Bytes.
    Binary,
    /// The server asks for a sign of life.
    Ping,
    /// The server gives one.
    Pong,
    /// Nothing more comes; with the protocol's code for that.
    End(Option<u16>),
}

/// How a step of a script counts in the report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Counts {
    /// As a request of this name.
    Request(String),
    /// As the begin of a request of this name, which lasts as long as the stream with this number.
    Opens(u64, String),
    /// As the end of such a request.
    Closes(u64),
    /// Not by itself.
    Message,
}

impl Counts {
    /// A request that is named after the first word of the protocol's title key.
    pub(crate) fn titled(spec: &Spec, keys: &Value) -> Self {
        let title = spec.title.and_then(|title| keys.get(title));
        let word = title.and_then(|title| title.get(0).unwrap_or(title).as_str());
        Self::Request(word.unwrap_or_default().to_owned())
    }
}

/// A step of a script, ready to be taken.
#[derive(Debug)]
pub struct ScriptCall {
    /// The step.
    pub ready: Ready,
    /// How it counts.
    pub counts: Counts,
    /// The metrics of its protocol.
    pub metrics: &'static [MetricSpec],
}

/// The connection that a step uses, if a script has numbered it.
#[must_use]
pub fn connection_of(keys: &Value) -> Option<u64> {
    keys.get("socket")?.as_u64()
}

/// The connections that a step listens to.
pub(crate) fn listened(keys: &Value) -> Option<Vec<u64>> {
    Some(keys.get("listen")?.as_array()?.iter().filter_map(Value::as_u64).collect())
}

impl ScriptCall {
    /// `named` has the names and hashes of the files of each key that names some.
    ///
    /// # Errors
    ///
    /// What is wrong with the step, in words.
    pub fn new(
        protocol: &str,
        mut keys: Value,
        named: &[(&str, Vec<(&str, BlobHash)>)],
        context: Context<'_>,
    ) -> Result<Self, String> {
        let slot = find(protocol).ok_or_else(|| format!("this worker lacks `{protocol}`"))?;
        let mut files = Files::new();
        let fields = keys.as_object_mut().ok_or("the keys of a step must be an object")?;
        for (key, named) in named.iter().filter(|(_, named)| !named.is_empty()) {
            for (name, hash) in named {
                let bytes = context.blobs.get(hash);
                files.insert(
                    *hash,
                    bytes.ok_or_else(|| format!("the file {name} is missing"))?.clone(),
                );
            }
            let list = named.iter().map(|(name, hash)| json!([name, hash.to_string()]));
            fields.insert((*key).to_owned(), list.collect());
        }
        if protocol == plugin::NAME {
            let hashes: Vec<BlobHash> = files.keys().copied().collect();
            check_plugin(&hashes, context.plugins).map_err(|error| error.0)?;
        }
        for name in ALL[slot].spec.verbatim {
            if let Some(value) = keys.get_mut(name).filter(|value| !value.is_null()) {
                *value = value.to_string().into();
            }
        }
        let (call, counts) = (prepare(slot, &keys, &files)?, (ALL[slot].counts)(&keys));
        let is_plain = counts == Counts::Message && keys.get("url").is_none();
        if let Some(fields) = keys.as_object_mut().filter(|_| !is_plain) {
            fields.retain(|name, _| SHOWN.contains(&name.as_str()));
        }

        Ok(Self {
            ready: Ready::Other(call, keys.to_string()),
            counts,
            metrics: ALL[slot].spec.metrics,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PluginRule;

    #[test]
    fn a_script_runs_only_plug_ins_that_the_worker_allows() {
        let [program, other] = [1, 2].map(|byte| BlobHash([byte; 32]));
        let blobs = [(program, bytes::Bytes::from("#!/bin/sh"))].into();
        let call = |keys: Value, named: &[(&str, Vec<(&str, BlobHash)>)], allowed: BlobHash| {
            let context =
                Context { blobs: &blobs, compression: false, plugins: &[PluginRule::One(allowed)] };
            ScriptCall::new(plugin::NAME, keys, named, context).map(drop)
        };
        let named = [("run", vec![("program", program)])];
        let in_keys = json!({ "run": [["program", program.to_string()]] });

        assert_eq!(call(json!({}), &named, program), Ok(()));
        assert!(call(json!({}), &named, other).unwrap_err().contains("--allow-plugin"));
        assert!(call(in_keys, &[], other).unwrap_err().contains("is missing"));
    }
}
