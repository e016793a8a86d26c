//! Makes a call that starts and ends within one step.

use std::rc::Rc;
use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Keep, KeptResponse};
use serde_json::{Value, json};

use crate::grpc::channel::Server;
use crate::grpc::client::Client;
use crate::grpc::errors::ResponseError;
use crate::grpc::messages::ResponseType;
use crate::grpc::method::{Method, ResolvedMethod};
use crate::grpc::status::{Status, invalid_response};
use crate::http::head::values;
use crate::http::resend::Resend;
use crate::http2::{Reply, Request};

/// Sends all request messages, and reads the response to its end. An error status gives
/// `Ok(Outcome::Rejected)`, with its code and message in `answer`. `Err` is for a failed connection
/// or an invalid response.
pub(super) async fn complete_call(
    client: &Client,
    method: &Method,
    resolved: &ResolvedMethod,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    // A request that exceeds the client's size limit is not sent.
    if let Some(status) = resolved.too_large.clone() {
        return Ok(status.report(answer));
    }

    // The binary body can be decoded only as a whole, so it is kept entirely or not at all. The
    // receive limit is checked on the kept body; only scripts set it, and they keep every body.
    let needs_body = answer.needs_body();
    let keep = if needs_body { Keep::All(body_bytes_max(answer)) } else { Keep::Nothing };
    let original_keep = std::mem::replace(&mut answer.keep, keep);
    if resolved.output.is_stream {
        // The pace records when data arrives, so that the engine can tell a flowing stream from a
        // stalled one.
        answer.trace.pace().restart();
    }

    // The server enforces the deadline. Here, it only decides whether a stream that the server
    // cancels gets the status `DEADLINE_EXCEEDED` or `CANCELLED`.
    let deadline = method.deadline.map(|timeout| clock::now() + timeout);
    let reply = exchange(client, &method.server, &resolved.request, answer).await;
    answer.keep = original_keep;

    let outcome = report_status(resolved, reply, deadline, answer)?;
    // The body is dropped if there is no memory left for it.
    if needs_body && !answer.kept.is_dropped {
        return replace_body_with_json(&resolved.output, outcome, answer);
    }
    Ok(outcome)
}

/// The largest response that a step reads. Scripts ask for more than test files do.
pub(super) fn body_bytes_max(answer: &Answer<'_>) -> usize {
    match answer.keep {
        Keep::All(limit) => limit.max(KEPT_BYTES_MAX),
        Keep::Failed(_) | Keep::Nothing => KEPT_BYTES_MAX,
    }
}

/// Sends a request, and resends it for as long as the server refuses it without processing it.
async fn exchange(
    client: &Client,
    server: &Rc<Server>,
    request: &Request,
    answer: &mut Answer<'_>,
) -> Result<Reply, Failure> {
    let mut resend = Resend::default();
    loop {
        let connection = client.connection(server, answer).await?;
        let pause = match connection.exchange(request, answer).await {
            Ok(reply) => return Ok(reply),
            Err(failure) => resend.after(&failure, answer.trace).ok_or(failure)?,
        };
        Resend::wait(pause).await;
    }
}

/// Records the gRPC status of a finished call, and returns the step's outcome.
fn report_status(
    method: &ResolvedMethod,
    reply: Result<Reply, Failure>,
    deadline: Option<Instant>,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    let has_message = reply.as_ref().is_ok_and(|reply| reply.has_body);

    let outcome = Status::of(reply, deadline)?.report(answer);
    if outcome == Outcome::Ok && !method.output.is_stream && !has_message {
        return Err(invalid_response(&ResponseError::NoMessage, answer));
    }
    Ok(outcome)
}

/// Converts the kept response to the JSON that checks and captures read. Returns the final outcome.
fn replace_body_with_json(
    output: &ResponseType,
    mut outcome: Outcome,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    let KeptResponse { head, body, size, .. } = &*answer.kept;
    let decoded = if *size > body.len() as u64 {
        output.limits.check_prefix(body).and(Err(ResponseError::TooLarge { size: *size }))
    } else {
        output.decode_body(body, values(head, "grpc-encoding").next())
    };

    let head = String::from_utf8_lossy(head).into_owned();

    let json = match decoded {
        Ok(json) => json,
        Err(error @ ResponseError::OverReceiveLimit { .. }) => {
            outcome = Status::for_response(&error).report(answer);
            Value::Null
        }
        Err(error) if outcome == Outcome::Ok => return Err(invalid_response(&error, answer)),
        // The call has already failed, and its status is a better explanation than the body, which
        // may be truncated or a proxy's error page.
        Err(_) if output.is_stream => json!([]),
        Err(_) => Value::Null,
    };

    answer.keep_message(&head, json.to_string().as_bytes());
    Ok(outcome)
}
