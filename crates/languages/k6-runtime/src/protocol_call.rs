//! Calls that scripts make with protocols other than HTTP.

use hyperscale_engine::{
    CallOptions, Caller, Evaluation, InFlight, Role, Run, TryResult, Vu, exchange,
};
use hyperscale_metrics::{OwnLimit, WaitEnd};
use hyperscale_model::{BlobHash, Outcome};
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::{Counts, Event, EventKind, KEPT_BYTES_MAX, Keep, KeptResponse, listened};
use hyperscale_protocol_http::{Ready, ScriptCall};
use hyperscale_script::{CallResponse, ProtocolAsk, ProtocolEvent};

use crate::cookies::{return_to_jar, use_jar};
use crate::op::ScriptOp;

/// Makes a call. Connections and calls count as requests; messages do not.
pub(crate) async fn call_protocol(
    vu: &mut Vu,
    mut request: ProtocolAsk,
    op: &ScriptOp,
) -> CallResponse {
    let is_listening = listened(&request.keys).is_some();
    let (ready, role, metrics) = match prepare_call(&mut request, &vu.run, op) {
        Ok(prepared) => prepared,
        Err(error) => return CallResponse { error, is_mistake: true, ..CallResponse::default() },
    };
    let (step, keep) = (op.step.step, Keep::All(KEPT_BYTES_MAX));
    let options =
        CallOptions { step, role, timeout: request.timeout, limits_first_byte: false, keep };
    let own_jar = use_jar(vu, request.jar.as_ref());
    vu.net.kept.clear();

    if is_listening {
        vu.begin_listening();
    }
    let response = exchange(vu, &ready, &ProtocolCall(options, metrics)).await;
    if is_listening && !response.is_late {
        vu.end_listening(WaitEnd::Answered);
    }

    return_to_jar(vu, own_jar);
    vu.net.kept.free_large();
    response
}

struct ProtocolCall(CallOptions, &'static [MetricSpec]);

impl Caller for ProtocolCall {
    type Vu = Vu;
    type Output = CallResponse;

    fn options(&self) -> CallOptions {
        self.0
    }

    fn evaluate_try(
        &self,
        vu: &mut Vu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<CallResponse> {
        let TryResult { result, has_timed_out: is_late, end, values, .. } = try_result;
        let (outcome, error) = match result {
            Ok(ended) => ended,
            Err(failure) if is_late => (failure.outcome, "request timeout".to_owned()),
            Err(failure) => (failure.outcome, failure.message),
        };
        // If only the server knows the message types, an invalid call is detected this late.
        let is_mistake = outcome == Outcome::Protocol
            && !matches!(self.0.role, Role::Closes(_))
            && call.trace.bytes_out.get() == 0;
        let kept = &mut vu.net.kept;
        let event = kept.event.take();
        let (limit, unreadable) = unreadable(kept).unzip();
        let head = String::from_utf8_lossy(&kept.head);
        let (headers, trailers) = head.split_once("\r\n\r\n").unwrap_or((&head, ""));
        let response = CallResponse {
            error: error.clone(),
            is_late,
            status: call.trace.status.get(),
            body: matches!(outcome, Outcome::Ok | Outcome::Http4xx | Outcome::Http5xx)
                .then(|| kept.body.clone()),
            is_binary: match event {
                Some(event) => event.kind == EventKind::Binary,
                None => str::from_utf8(&kept.body).is_err(),
            },
            is_mistake,
            headers: fields(headers),
            trailers: fields(trailers),
            bytes_sent: call.trace.bytes_out.get(),
            bytes_received: call.trace.bytes_in.get(),
            values: (values.into_iter())
                .filter_map(|(metric, value)| Some((self.1.get(metric)?.name, value)))
                .collect(),
            provisional: (call.trace.take_provisional().into_iter())
                .filter_map(|(number, metric, value)| {
                    Some((number, self.1.get(metric)?.name, value))
                })
                .collect(),
            unreadable,
            event: event.map(for_script),
            took: end.saturating_duration_since(call.start),
        };
        Evaluation { limit, ..Evaluation::new(outcome, error, response) }
    }
}

/// The limit that kept a body from the script, with an error message.
fn unreadable(kept: &KeptResponse) -> Option<(OwnLimit, String)> {
    let (limit, why) = match kept.size {
        size if size > KEPT_BYTES_MAX as u64 => {
            (OwnLimit::BodySize, format!("is too large: scripts read up to {KEPT_BYTES_MAX}"))
        }
        _ if kept.is_dropped => {
            (OwnLimit::WorkerMemory, "was dropped: the worker has no memory left".to_owned())
        }
        _ => return None,
    };
    Some((limit, format!("the response of {} bytes {why}", kept.size)))
}

fn fields(lines: &str) -> Vec<(String, String)> {
    let pairs = lines.lines().filter_map(|line| line.split_once(':'));
    let named = pairs.filter(|(name, _)| !name.is_empty() && !name.contains(' '));
    named.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect()
}

const fn for_script(Event { connection, kind }: Event) -> ProtocolEvent {
    let (kind, code) = match kind {
        EventKind::Text => ("text", None),
        EventKind::Binary => ("binary", None),
        EventKind::Ping => ("ping", None),
        EventKind::Pong => ("pong", None),
        EventKind::End(code) => ("end", code),
    };
    ProtocolEvent { connection, kind, code }
}

/// Builds a call, and returns it with its role and the metrics of its protocol.
fn prepare_call(
    request: &mut ProtocolAsk,
    run: &Run,
    op: &ScriptOp,
) -> Result<(Ready, Role, &'static [MetricSpec]), String> {
    let mut named = Vec::new();
    for (key, files) in &request.files {
        let hashed = files.iter().map(|(name, key)| {
            let hash = op.source.bundle.files.get(key).and_then(|it| it.parse::<BlobHash>().ok());
            Ok((name.as_str(), hash.ok_or_else(|| format!("the file {name} is missing"))?))
        });
        named.push((key.as_str(), hashed.collect::<Result<_, String>>()?));
    }
    let ScriptCall { ready, counts, metrics } =
        ScriptCall::new(&request.protocol, request.keys.take(), &named, run.context())
            .map_err(|error| error.to_string())?;
    let part = |name: &str| {
        let label = run.work.secrets.mask_name(format!("{} {name}", request.protocol).trim_end());
        run.recorder.borrow_mut().part(op.step.step, &label)
    };
    let role = match counts {
        Counts::Request(name) => Role::Request(Some(part(&name))),
        Counts::Opens(stream, name) => Role::Opens(stream, part(&name)),
        Counts::Closes(stream) => Role::Closes(stream),
        Counts::Message => Role::Message,
    };
    Ok((ready, role, metrics))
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
            assert_eq!(unreadable(&kept).unzip().0, limit);
        }
    }
}
