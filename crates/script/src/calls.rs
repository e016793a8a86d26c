//! Steps of protocols other than HTTP, such as a gRPC call. JavaScript describes a step with the
//! same keys as a test file does. `HostCall` and `HostAnswer` in `js/host.d.ts` are the types.

use rquickjs::convert::List;
use rquickjs::object::Accessor;
use rquickjs::{ArrayBuffer, Ctx, Exception, Object, Result};

use crate::ask::{Ask, CallResponse, ProtocolAsk, ProtocolEvent, Reply};
use crate::host::Kind;
use crate::host_object::{HostObject, or_throw};
use crate::running::{ask, vu_state};
use crate::values::{to_json, utf8_lossy};
use crate::{duration, jar};

const DEFAULT_TIMEOUT_MS: f64 = 60_000.0;

pub(crate) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("call", run_step)
}

/// Suspends the VU until the step has ended.
fn run_step<'js>(ctx: Ctx<'js>, step: Object<'js>) -> Result<Object<'js>> {
    let step = Box::new(read_step(&step)?);
    finish_step(&ctx, ask(&ctx, Ask::Call(step))?)
}

pub(crate) fn read_step(step: &Object<'_>) -> Result<ProtocolAsk> {
    let ctx = step.ctx();
    // `JSON.stringify` applies JavaScript's rules to messages, including `toJSON()`.
    let json = to_json(ctx, step.get("keys")?)?.unwrap_or_default();
    let keys = or_throw(ctx, serde_json::from_str(&json))?;

    let mut files = Vec::new();
    if let Some(files_by_key) = step.get::<_, Option<Object<'_>>>("files")? {
        for property in files_by_key.props::<String, Vec<List<(String, String)>>>() {
            let (key, list) = property?;
            files.push((key, list.into_iter().map(|List(file)| file).collect()));
        }
    }

    let protocol = step.get("protocol")?;
    let timeout_ms: Option<f64> = step.get("timeout")?;
    Ok(ProtocolAsk {
        protocol,
        keys,
        bytes: json.len(),
        timeout: duration::from_millis(timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS)),
        files,
        jar: jar::slot(&step.get("jar")?),
    })
}

/// Records the traffic of a step that has ended, and converts its response for the script. A step
/// that failed or was refused does not throw, but has an `error`.
pub(crate) fn finish_step<'js>(ctx: &Ctx<'js>, reply: Reply) -> Result<Object<'js>> {
    // `Received` ends a step that listened on a connection. `Refused` comes from the runtime that
    // runs the script, not from the server.
    let response = match reply {
        Reply::Call(response) | Reply::Received(response) => *response,
        Reply::Refused(error) => CallResponse { error, ..CallResponse::default() },
        // The other replies belong to other operations, and are not expected for a step.
        _ => CallResponse::default(),
    };
    record_traffic(ctx, &response)?;

    let object = Object::new(ctx.clone())?;
    let error = if response.error.is_empty() { None } else { Some(response.error) };
    object.set("error", error)?;
    object.set("status", response.status)?;

    // A body that could not be decoded throws only when the script reads it.
    if let Some(body) = response.body {
        if let Some(reason) = response.unreadable {
            set_unreadable_body(&object, reason)?;
        } else if response.is_binary {
            object.set("body", ArrayBuffer::new_copy(ctx.clone(), body)?)?;
        } else {
            object.set("body", &*utf8_lossy(&body))?;
        }
    }
    object.set("headers", as_arrays(response.headers))?;
    object.set("trailers", as_arrays(response.trailers))?;

    // These are samples of the protocol's own metrics: final ones, and those that may still change.
    // A provisional sample has an ID, and a later sample with that ID replaces it.
    if !response.values.is_empty() {
        object.set("values", as_arrays(response.values))?;
    }
    if !response.provisional.is_empty() {
        object.set("provisional", as_arrays(response.provisional))?;
    }

    if let Some(event) = response.event {
        object.set("event", event_to_js(ctx, event)?)?;
    }
    // The protocol modules in `js/` read these. For example, the gRPC client turns `isLate` into
    // `DEADLINE_EXCEEDED`, and throws on `isMistake`, which marks an invalid step that was not
    // sent.
    object.set("isLate", response.timed_out)?;
    object.set("isMistake", response.is_invalid)?;
    object.set("took", response.duration.as_secs_f64() * 1e3)?;
    Ok(object)
}

fn record_traffic(ctx: &Ctx<'_>, response: &CallResponse) -> Result<()> {
    let state = vu_state(ctx)?;
    let counters = [("data_sent", response.bytes_sent), ("data_received", response.bytes_received)];
    for (name, bytes) in counters {
        if bytes > 0 {
            let metric = or_throw(ctx, state.host.metric(name, Kind::Counter, false))?;
            #[expect(clippy::cast_precision_loss, reason = "metric values are floats")]
            state.with_tags(&[], |tags| state.host.record(metric, bytes as f64, tags));
        }
    }
    Ok(())
}

/// Defines `body` as a getter that throws, so that only a script that needs the body fails.
fn set_unreadable_body<'js>(response: &Object<'js>, reason: String) -> Result<()> {
    let getter = move |ctx: Ctx<'js>| Err::<(), _>(Exception::throw_message(&ctx, &reason));
    response.prop("body", Accessor::new_get(getter))?;
    response.set("isUnreadable", true)
}

/// Converts an event on one of the script's connections, such as a WebSocket message.
fn event_to_js<'js>(ctx: &Ctx<'js>, event: ProtocolEvent) -> Result<Object<'js>> {
    let object = Object::new(ctx.clone())?;
    object.set("connection", event.connection)?;
    object.set("kind", event.kind)?;
    object.set("code", event.code)?;
    Ok(object)
}

/// Wraps tuples so that each becomes a JavaScript array.
fn as_arrays<T>(tuples: Vec<T>) -> Vec<List<T>> {
    tuples.into_iter().map(List).collect()
}
