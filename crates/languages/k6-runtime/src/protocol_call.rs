//! Calls that scripts make with protocols other than HTTP.
//!
//! The `keys` of a call are its parameters. The engine's `exchange` makes the call, leaves the
//! response in the VU's buffer `net.kept`, and has the *caller* evaluate it in `evaluate_try`.

use hyperscale_engine::{
    CallOptions, Caller, Evaluation, InFlight, Role, Run, TryResult, Vu, exchange,
};
use hyperscale_metrics::{OwnLimit, WaitEnd};
use hyperscale_model::{BlobHash, Outcome};
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::{
    CountedAs, Event, EventKind, KEPT_BYTES_MAX, Keep, KeptResponse, listened_connections,
};
use hyperscale_protocol_http::{PreparedCall, ScriptCall, ScriptCallError};
use hyperscale_script::{CallResponse, ProtocolAsk, ProtocolEvent};

use crate::cookies::{restore_jar, use_jar};
use crate::http::hop::BODY_BYTES_MAX;
use crate::op::ScriptOp;

/// Makes a call. Connections and calls count as requests; messages do not.
pub(crate) async fn call_protocol(
    vu: &mut Vu,
    mut request: ProtocolAsk,
    op: &ScriptOp,
) -> CallResponse {
    // A listening call waits for a message on connections that the script holds open.
    let is_listening = listened_connections(&request.keys).is_some();
    let (ready, caller) = match prepare_call(&mut request, &vu.run, op) {
        Ok(prepared) => prepared,
        Err(error) => {
            let error = error.to_string();
            // `is_invalid` lets the script's client throw, instead of returning a failed response.
            return CallResponse { error, is_invalid: true, ..CallResponse::default() };
        }
    };
    // If the script passes a cookie jar, it replaces that of the VU for this call.
    let previous_jar = use_jar(vu, request.jar.as_ref());
    vu.net.kept.clear();

    // The engine reports VUs that listen in vain. A listening call also times out for each timer
    // of the script, which does not end that wait.
    if is_listening {
        vu.begin_listening();
    }
    let response = exchange(vu, &ready, &caller).await;
    if is_listening && !response.timed_out {
        vu.end_listening(WaitEnd::Answered);
    }

    restore_jar(vu, previous_jar);
    vu.net.kept.free_large();
    response
}

/// Turns the result of a call into the response that the script sees.
struct ProtocolCall {
    options: CallOptions,
    /// The protocol's own metrics. A call reports its values with an index into these.
    metrics: &'static [MetricSpec],
    body_bytes_max: usize,
    /// Whether a refusal has a body: the message before a gRPC error, or the response to a
    /// WebSocket handshake.
    has_refusal_body: bool,
}

impl Caller for ProtocolCall {
    type Vu = Vu;
    type Output = CallResponse;

    fn options(&self) -> CallOptions {
        self.options
    }

    /// Returns the outcome under which the engine counts the call, with the script's response.
    fn evaluate_try(
        &self,
        vu: &mut Vu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<CallResponse> {
        let TryResult { result, has_timed_out, end, values, .. } = try_result;
        let (outcome, error) = match result {
            Ok(ended) => ended,
            Err(failure) if has_timed_out => (failure.outcome, "request timeout".to_owned()),
            Err(failure) => (failure.outcome, failure.message),
        };
        // If only the server knows the message types, an invalid call is detected this late. Closing
        // a stream need not send anything, so its failure does not show that the call is invalid.
        let is_invalid_call = outcome == Outcome::Protocol
            && !matches!(self.options.role, Role::Closes(_))
            && call.trace.bytes_out.get() == 0;

        let kept = &mut vu.net.kept;
        // An event is a message, a ping, a pong, or the end of an open connection.
        let event = kept.event.take();
        // Protocols on top of HTTP, such as MCP and the WebSocket handshake, have HTTP outcomes.
        let has_body = matches!(outcome, Outcome::Ok | Outcome::Http4xx | Outcome::Http5xx)
            || (self.has_refusal_body && matches!(outcome, Outcome::Rejected | Outcome::HttpOther));
        let is_binary = match event {
            Some(event) => event.kind == EventKind::Binary,
            None => str::from_utf8(&kept.body).is_err(),
        };
        let (limit, unreadable) = exceeded_limit(kept, self.body_bytes_max).unzip();
        // Trailers are stored after the headers and an empty line.
        let head = String::from_utf8_lossy(&kept.head);
        let (headers, trailers) = head.split_once("\r\n\r\n").unwrap_or((&head, ""));

        // Scripts know metrics by name. A provisional value can be replaced by a later call.
        let metric_name = |index: usize| Some(self.metrics.get(index)?.name);
        let values =
            values.into_iter().filter_map(|(metric, value)| Some((metric_name(metric)?, value)));
        let provisional = (call.trace.take_provisional().into_iter())
            .filter_map(|(id, metric, value)| Some((id, metric_name(metric)?, value)));

        let response = CallResponse {
            error: error.clone(),
            timed_out: has_timed_out,
            status: call.trace.status.get(),
            body: has_body.then(|| kept.body.clone()),
            is_binary,
            is_invalid: is_invalid_call,
            headers: parse_header_fields(headers),
            trailers: parse_header_fields(trailers),
            bytes_sent: call.trace.bytes_out.get(),
            bytes_received: call.trace.bytes_in.get(),
            values: values.collect(),
            provisional: provisional.collect(),
            unreadable,
            event: event.map(script_event),
            duration: end.saturating_duration_since(call.start),
        };
        Evaluation { limit, ..Evaluation::new(outcome, error, response) }
    }
}

/// The limit that kept a body from the script, with an error message.
fn exceeded_limit(kept: &KeptResponse, bytes_max: usize) -> Option<(OwnLimit, String)> {
    let (limit, problem) = if kept.size > bytes_max as u64 {
        (OwnLimit::BodySize, format!("is too large: scripts read up to {bytes_max}"))
    } else if kept.is_dropped {
        (OwnLimit::WorkerMemory, "was dropped: the worker has no memory left".to_owned())
    } else {
        return None;
    };
    Some((limit, format!("the response of {} bytes {problem}", kept.size)))
}

/// Parses lines of the form `name: value`, and skips others, such as a status line.
fn parse_header_fields(lines: &str) -> Vec<(String, String)> {
    let pairs = lines.lines().filter_map(|line| line.split_once(':'));
    let named = pairs.filter(|(name, _)| !name.is_empty() && !name.contains(' '));
    named.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect()
}

const fn script_event(Event { connection, kind }: Event) -> ProtocolEvent {
    let (kind, code) = match kind {
        EventKind::Text => ("text", None),
        EventKind::Binary => ("binary", None),
        EventKind::Ping => ("ping", None),
        EventKind::Pong => ("pong", None),
        EventKind::End(code) => ("end", code),
    };
    ProtocolEvent { connection, kind, code }
}

/// Builds a call, and the caller that evaluates its response.
fn prepare_call(
    request: &mut ProtocolAsk,
    run: &Run,
    op: &ScriptOp,
) -> Result<(PreparedCall, ProtocolCall), ScriptCallError> {
    // Some parameters name uploaded files, which the protocol finds by their hashes.
    let mut files_by_key = Vec::new();
    for (key, files) in &request.files {
        files_by_key.push((key.as_str(), file_hashes(files, op)?));
    }
    // The protocol validates the parameters, and says in `counts` how the call is counted.
    let ScriptCall { ready, counts, metrics } =
        ScriptCall::new(&request.protocol, request.keys.take(), &files_by_key, run.context())?;

    // All calls of a script belong to one step. Its parts give each name its own statistics.
    let part = |name: &str| {
        let label = run.work.secrets.mask_name(format!("{} {name}", request.protocol).trim_end());
        run.recorder.borrow_mut().part(op.step.step, &label)
    };
    // A stream counts as one request, from the call that opens it to the call that closes it.
    let role = match counts {
        CountedAs::Request(name) => Role::Request(Some(part(&name))),
        CountedAs::Opens(stream, name) => Role::Opens(stream, part(&name)),
        CountedAs::Closes(stream) => Role::Closes(stream),
        CountedAs::Message => Role::Message,
    };

    let body_bytes_max = if request.protocol == "grpc" { BODY_BYTES_MAX } else { KEPT_BYTES_MAX };
    let has_refusal_body = matches!(&*request.protocol, "grpc" | "websocket");
    let options = CallOptions {
        step: op.step.step,
        role,
        timeout: request.timeout,
        // The test's first-byte timeout does not apply.
        limits_first_byte: false,
        keep: Keep::All(body_bytes_max),
    };
    Ok((ready, ProtocolCall { options, metrics, body_bytes_max, has_refusal_body }))
}

/// Looks up files in the script's bundle, and returns the name and the content hash of each.
fn file_hashes<'a>(
    files: &'a [(String, String)],
    op: &ScriptOp,
) -> Result<Vec<(&'a str, BlobHash)>, ScriptCallError> {
    let mut hashes = Vec::new();
    for (name, key_in_bundle) in files {
        let hash = op.source.bundle.files.get(key_in_bundle).and_then(|hash| hash.parse().ok());
        let Some(hash) = hash else {
            return Err(ScriptCallError::MissingFile { name: name.as_str().into() });
        };
        hashes.push((name.as_str(), hash));
    }
    Ok(hashes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hyperscale_protocol::{Answer, BodyBudget, Trace};

    use super::*;

    #[test]
    fn a_message_dropped_for_lack_of_memory_is_not_reported_as_empty() {
        for (budget, limit) in [(0, Some(OwnLimit::WorkerMemory)), (1 << 20, None)] {
            let mut kept = KeptResponse::new(&Arc::new(BodyBudget::new(budget)));
            Answer::new(&Trace::default(), Keep::All(KEPT_BYTES_MAX), &mut kept, None)
                .keep_message("", &vec![0; 100_000]);
            assert_eq!(exceeded_limit(&kept, KEPT_BYTES_MAX).unzip().0, limit);
        }
    }
}
