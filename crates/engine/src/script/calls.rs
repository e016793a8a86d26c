//! WebSocket and gRPC calls of scripts.

use std::pin::pin;
use std::rc::Rc;

use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Failure, clock};
use hyperscale_protocols::{
    Answer, Extent, Files, KEPT_BYTES_MAX, Keep, Ready, Trace, find, prepare,
};
use hyperscale_script::{Bundle, CallAnswer, ProtocolAsk};

use crate::flight::Flight;
use crate::run::Run;
use crate::user::User;

use super::ScriptOp;

/// Protocols that modules of scripts use, beside HTTP.
const PROTOCOLS: &[&str] = &["websocket", "grpc"];

impl User {
    /// Takes a step of another protocol. Connections and calls count as requests; messages do not.
    pub(super) async fn talk(&mut self, asked: ProtocolAsk, op: &ScriptOp) -> CallAnswer {
        let run = Rc::clone(&self.run);
        let failed = |error: String| CallAnswer { error, ..CallAnswer::default() };
        let (ready, label) = match prepared(&asked, &run, &op.source.bundle) {
            Ok(prepared) => prepared,
            Err(why) => return CallAnswer { is_mistake: true, ..failed(why) },
        };
        let mut start = clock::now();
        if !run.lease.holds(start) {
            start = run.lease.held().await;
        }
        let User { net, watchdog, .. } = self;
        net.kept.clear();
        let (trace, keep) = (Trace::default(), Keep::All(KEPT_BYTES_MAX));
        let mut answer = Answer::new(&trace, keep, &mut net.kept, net.notes.as_deref_mut());
        let call = ready.call(&run.protocols, &mut net.sessions, &mut answer);
        let result = watchdog.limit(start, asked.timeout, None, pin!(call)).await;
        let (reason, extent) = (std::mem::take(&mut answer.reason), answer.extent);
        let is_late = result.is_none();
        let result =
            result.unwrap_or_else(|| Err(Failure::new(Outcome::Timeout, "request timeout")));
        let (outcome, error) = match result {
            Ok(outcome) => (outcome, reason),
            Err(failure) => (failure.outcome, failure.message),
        };
        let status = trace.status.get();
        // Types that only the server knows tell late what is wrong with a call.
        let is_mistake =
            outcome == Outcome::Protocol && extent == Extent::Whole && trace.bytes_out.get() == 0;
        if let Some(label) = label.filter(|_| extent != Extent::Begun && !is_mistake) {
            self.has_requested = true;
            let from = self.intended.take();
            let (from, start) = match extent {
                Extent::Ended(since) => (since, since),
                Extent::Whole | Extent::Begun => (from.unwrap_or(start), start),
            };
            let mut flight = Flight::new(&run, op.step.step, from, start);
            flight.trace = trace;
            let sample = flight.land(outcome, clock::now());
            let mut recorder = run.recorder.borrow_mut();
            let part = recorder.part(op.step.step, &label);
            recorder.request_of_part(part, &sample);
            drop(recorder);
        }
        let kept = &mut self.net.kept;
        let body = (outcome == Outcome::Ok).then(|| kept.body.clone());
        let is_binary = kept.header("type").as_deref() == Some("binary");
        let head = String::from_utf8_lossy(&kept.head).into_owned();
        kept.free_large();
        CallAnswer { error, is_late, status, body, is_binary, is_mistake, head }
    }
}

/// A step of a protocol that scripts may use, made ready, with its name if it counts as a request.
fn prepared(
    asked: &ProtocolAsk,
    run: &Run,
    bundle: &Bundle,
) -> Result<(Ready, Option<String>), String> {
    let slot = find(&asked.protocol).filter(|_| PROTOCOLS.contains(&&*asked.protocol));
    let slot = slot.ok_or("scripts cannot use this protocol")?;
    let mut keys: serde_json::Value =
        serde_json::from_str(&asked.keys).map_err(|error| error.to_string())?;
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
    let text = |name: &str| keys.get(name).and_then(serde_json::Value::as_str);
    let label = text("call").or_else(|| text("connect")).or_else(|| text("close"));
    let label = label.map(|label| format!("{} {label}", asked.protocol));
    let call = prepare(slot, &keys, &files)?;
    Ok((Ready::Other(call, asked.keys.clone()), label))
}
