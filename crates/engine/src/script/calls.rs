//! WebSocket and gRPC calls of scripts.

use hyperscale_model::{BlobHash, Outcome};
use hyperscale_protocols::{Files, KEPT_BYTES_MAX, Keep, Ready, find, prepare};
use hyperscale_script::{CallAnswer, ProtocolAsk};
use serde_json::Value;

use crate::flight::Flight;
use crate::run::Run;
use crate::user::{Caller, Judged, Role, Terms, Tried, User};

use super::ScriptOp;

/// Protocols that modules of scripts use, beside HTTP.
const PROTOCOLS: &[&str] = &["websocket", "grpc"];
/// Keys that examples and transcripts show of a request. The others may have credentials.
const SHOWN: &[&str] = &["connect", "url", "call", "message", "close"];

impl User {
    /// Takes a step of another protocol. Connections and calls count as requests; messages do not.
    pub(super) async fn talk(&mut self, asked: ProtocolAsk, op: &ScriptOp) -> CallAnswer {
        let (ready, role) = match prepared(&asked, &self.run, op) {
            Ok(prepared) => prepared,
            Err(error) => return CallAnswer { error, is_mistake: true, ..CallAnswer::default() },
        };
        let (step, keep) = (op.step.step, Keep::All(KEPT_BYTES_MAX));
        let terms = Terms { step, role, timeout: asked.timeout, limits_first_byte: false, keep };
        let own_jar = self.use_jar(asked.jar.as_ref());
        let answer = self.exchange(&ready, &Talk(terms)).await;
        self.return_to_jar(own_jar);
        self.net.kept.free_large();
        answer
    }
}

struct Talk(Terms);

impl Caller for Talk {
    type Made = CallAnswer;

    fn terms(&self) -> Terms {
        self.0
    }

    fn judge(&self, user: &mut User, flight: &Flight, tried: Tried) -> Judged<CallAnswer> {
        let Tried { result, is_late, end, .. } = tried;
        let (outcome, error) = match result {
            Ok(ended) => ended,
            Err(failure) if is_late => (failure.outcome, "request timeout".to_owned()),
            Err(failure) => (failure.outcome, failure.message),
        };
        // Types that only the server knows tell late what is wrong with a call.
        let is_mistake = outcome == Outcome::Protocol
            && !matches!(self.0.role, Role::Closes(_))
            && flight.trace.bytes_out.get() == 0;
        let kept = &user.net.kept;
        let answer = CallAnswer {
            error: error.clone(),
            is_late,
            status: flight.trace.status.get(),
            body: (outcome == Outcome::Ok).then(|| kept.body.clone()),
            is_binary: kept.header("type").as_deref() == Some("binary"),
            is_mistake,
            head: String::from_utf8_lossy(&kept.head).into_owned(),
            took: end.saturating_duration_since(flight.start),
        };
        Judged::new(outcome, error, answer)
    }
}

/// A step of a protocol that scripts may use, made ready, and how it counts.
fn prepared(asked: &ProtocolAsk, run: &Run, op: &ScriptOp) -> Result<(Ready, Role), String> {
    let bundle = &op.source.bundle;
    let slot = find(&asked.protocol).filter(|_| PROTOCOLS.contains(&&*asked.protocol));
    let slot = slot.ok_or("scripts cannot use this protocol")?;
    let mut keys: Value = serde_json::from_str(&asked.keys).map_err(|error| error.to_string())?;
    let mut files = Files::new();
    let mut named = Vec::new();
    for (name, key) in &asked.files {
        let hash = bundle.files.get(key).and_then(|hash| hash.parse::<BlobHash>().ok());
        let bytes = hash.and_then(|hash| Some((hash, run.work.blobs.get(&hash)?.clone())));
        let (hash, bytes) = bytes.ok_or_else(|| format!("the file {name} is missing"))?;
        named.push(serde_json::json!([name, hash.to_string()]));
        files.insert(hash, bytes);
    }
    if !named.is_empty() {
        keys["proto"] = named.into();
    }
    let call = prepare(slot, &keys, &files)?;
    let text = |name: &str| keys.get(name).and_then(Value::as_str);
    let part = text("call").or_else(|| text("connect")).map(|name| {
        let label = run.work.secrets.mask(&format!("{} {name}", asked.protocol));
        run.recorder.borrow_mut().part(op.step.step, &label)
    });
    let role = match (part, keys.get("stream").and_then(Value::as_u64)) {
        (Some(part), Some(stream)) => Role::Opens(stream, part),
        (Some(part), None) => Role::Request(Some(part)),
        (None, Some(stream)) if text("close").is_some() => Role::Closes(stream),
        (None, _) => return Ok((Ready::Other(call, asked.keys.clone()), Role::Message)),
    };
    if let Some(keys) = keys.as_object_mut() {
        keys.retain(|name, _| SHOWN.contains(&name.as_str()));
    }
    Ok((Ready::Other(call, keys.to_string()), role))
}
