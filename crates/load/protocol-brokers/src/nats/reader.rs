//! Reads what a NATS server sends, and finds the request that each response belongs to.
//!
//! Errors and pongs carry no request ID. They are matched by their order, with [`InFlight`].

use std::cell::Cell;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::wire::{protocol_violation, refused, too_large, wrong_protocol};
use serde_json::Value;
use watermelon_proto::proto::{ServerOp, decode_frame};
use watermelon_proto::{MessageBase, ServerMessage, SubscriptionId};

use crate::broker::delivery::{Delivery, PERMANENT_ASSIGNMENT};
use crate::broker::state::ConnectionState;
use crate::nats::login::Node;

/// The subscription that receives the replies to requests.
pub(super) const REPLY_SUBSCRIPTION_ID: u64 = 0;
/// Each subscription of a step has an inbox for its messages. Their IDs count up from here.
const FIRST_INBOX_ID: u64 = REPLY_SUBSCRIPTION_ID + 1;
const LINE_BYTES_MAX: usize = 128 << 10;
/// Pulls are a second apart, so this allows for the election of a leader.
const FAILED_PULLS_MAX: u8 = 15;
const ACK_SUBJECT_PREFIX: &str = "$JS.ACK.";
const PULL_SUBJECT_PREFIX: &str = "$JS.API.CONSUMER.MSG.NEXT.";
/// The beginnings of the errors that refuse one operation. Other errors are about the connection.
const REFUSALS: [&str; 5] = [
    "permissions violation",
    "invalid subject",
    "invalid publish subject",
    "maximum subscriptions",
    "maximum payload",
];

/// The response that a step waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Awaited {
    #[default]
    Nothing,
    Pong,
    /// The reply to the request of this number.
    Reply(u64),
}

/// What the client has sent. The server handles it in order.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// The server to which it was sent.
    pub(super) node: Option<Node>,
    pub(super) awaited: Cell<Awaited>,
    /// Whether messages that no step waits for were sent since the last request.
    pub(super) has_unconfirmed_messages: Cell<bool>,
    /// The number of unanswered pings that separate such messages from the next request.
    pub(super) fences: Cell<u32>,
}

pub(super) fn subscription_id(inbox: usize) -> SubscriptionId {
    (FIRST_INBOX_ID + inbox as u64).into()
}

/// Consumes the complete frames of `input`. An error ends the connection.
pub(super) fn read(
    in_flight: &InFlight,
    input: &mut BytesMut,
    state: &mut ConnectionState,
) -> Result<(), Failure> {
    while let Some(FrameLayout { length, headers }) = next_frame(input)? {
        let frame = input.split_to(length).freeze();
        // Errors bypass the decoder, because `on_error` needs the server's original text.
        if let Some(text) = frame.strip_prefix(b"-ERR ") {
            on_error(String::from_utf8_lossy(text).trim().trim_matches('\''), in_flight, state)?;
            continue;
        }
        if let Some(info) = frame.strip_prefix(b"INFO ") {
            on_info(info, in_flight, state)?;
            continue;
        }

        match decode_frame(&mut frame.clone()).map_err(|_invalid| wrong_protocol("NATS", &frame))? {
            ServerOp::Message { message } => {
                on_message(message, &frame[headers], in_flight, state)?
            }
            // The caller writes the send buffer to the socket after this function returns.
            ServerOp::Ping => state.send_buffer.extend_from_slice(b"PONG\r\n"),
            ServerOp::Pong => on_pong(in_flight, state),
            _ => {}
        }
    }
    Ok(())
}

/// Handles news about the cluster. In lame duck mode, a server soon closes its connections.
#[cold]
fn on_info(info: &[u8], in_flight: &InFlight, state: &mut ConnectionState) -> Result<(), Failure> {
    let Some(node) = &in_flight.node else { return Ok(()) };
    let info: Value = serde_json::from_slice(info).map_err(protocol_violation)?;
    state.servers.set_advertised(node.advertised_servers(&info));

    if info["ldm"] == true {
        state.servers.avoid(&node.address);
        state.should_move = true;
        state.is_end_expected = true;
    }
    Ok(())
}

struct FrameLayout {
    length: usize,
    /// The position of a message's headers within the frame.
    headers: Range<usize>,
}

/// Measures the next frame, if it is complete. A frame is a single line, except for messages: `MSG
/// … TOTAL_BYTES` and `HMSG … HEADER_BYTES TOTAL_BYTES` are followed by content and a line break.
fn next_frame(input: &[u8]) -> Result<Option<FrameLayout>, Failure> {
    let Some(newline) = input.iter().position(|byte| *byte == b'\n') else {
        return if input.len() > LINE_BYTES_MAX {
            Err(wrong_protocol("NATS", input))
        } else {
            Ok(None)
        };
    };
    let line_end = newline + 1;
    let has_headers = input.starts_with(b"HMSG ");
    if !has_headers && !input.starts_with(b"MSG ") {
        return Ok(Some(FrameLayout { length: line_end, headers: 0..0 }));
    }

    let mut words =
        str::from_utf8(&input[..line_end]).map_err(protocol_violation)?.split_ascii_whitespace();
    let mut pop_number =
        || words.next_back().unwrap_or_default().parse::<usize>().map_err(protocol_violation);
    let total_bytes = pop_number()?;
    let header_bytes = if has_headers { pop_number()? } else { 0 };
    if total_bytes > KEPT_BYTES_MAX || header_bytes > total_bytes {
        return Err(too_large());
    }

    let length = line_end + total_bytes + "\r\n".len();
    if input.len() < length {
        return Ok(None);
    }
    Ok(Some(FrameLayout { length, headers: line_end..line_end + header_bytes }))
}

/// Passes a message to the step that waits for it as a reply, or to its subscription's inbox.
fn on_message(
    message: ServerMessage,
    raw_headers: &[u8],
    in_flight: &InFlight,
    state: &mut ConnectionState,
) -> Result<(), Failure> {
    // The library does not list the headers that it has read.
    let header_text = String::from_utf8_lossy(raw_headers);
    let mut lines = header_text.lines();
    let error = lines.next().and_then(status_error);
    let headers = lines
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name.to_owned(), Bytes::from(value.trim().to_owned())))
        .collect();
    let MessageBase { subject, payload, reply_subject, .. } = message.base;
    let mut delivery =
        Delivery { topic: subject.to_string(), payload, headers, ..Delivery::default() };

    let id = u64::from(message.subscription_id);
    if id == REPLY_SUBSCRIPTION_ID {
        // The subject ends with the request's number. Replies to earlier requests are dropped.
        let request = subject.rsplit('.').next().and_then(|number| number.parse().ok());
        if request.map(Awaited::Reply) == Some(in_flight.awaited.get()) {
            state.reply = Some(delivery);
            // If there is a refusal, the step fails with it instead of getting the reply.
            state.refusal = error;
            finish_request(in_flight, state);
        }
        return Ok(());
    }

    let inbox = usize::try_from(id - FIRST_INBOX_ID).unwrap_or(usize::MAX);
    let failed_pulls = state.inboxes.get_mut(inbox).and_then(|inbox| inbox.failed_pulls.as_mut());

    // JetStream sends a status to the consumer's private subject when a pull request has ended.
    // Unless the pull is renewed, the error ends the connection. The next connection restores the
    // subscription, and pulls again.
    if let Some(error) = error
        && subject.starts_with("_INBOX.")
    {
        let is_renewed = failed_pulls.is_some_and(|count| may_renew_pull(&header_text, count));
        return if is_renewed { Ok(()) } else { Err(error) };
    }
    if let Some(count) = failed_pulls {
        *count = 0;
    }

    // A consumer outside of a group gets all messages, so gaps between them count as losses.
    if state.inboxes.get(inbox).is_some_and(|inbox| !inbox.is_shared) {
        delivery.assignment = Some(PERMANENT_ASSIGNMENT);
    }
    // A JetStream message is acknowledged to this subject when a step takes it from the inbox.
    delivery.ack_subject = reply_subject
        .filter(|subject| subject.starts_with(ACK_SUBJECT_PREFIX))
        .map(|subject| subject.to_string());
    state.deliver(inbox, delivery)
}

/// Whether a pull has only expired, or has met a change of leader that may still end in time.
fn may_renew_pull(headers: &str, failed_pulls: &mut u8) -> bool {
    let status = headers.trim_start_matches("NATS/1.0 ");
    if status.starts_with("408") {
        *failed_pulls = 0;
        return true;
    }

    *failed_pulls = failed_pulls.saturating_add(1);
    let without_leader = ["503", "409 Leadership Change", "409 Server Shutdown"];
    *failed_pulls <= FAILED_PULLS_MAX && without_leader.iter().any(|text| status.starts_with(text))
}

fn on_pong(in_flight: &InFlight, state: &mut ConnectionState) {
    if in_flight.fences.get() > 0 {
        in_flight.fences.update(|count| count - 1);
    } else if in_flight.awaited.get() == Awaited::Pong {
        finish_request(in_flight, state);
    }
}

/// Attributes an `-ERR` to the step that caused it. If there is no such step, the error is
/// returned, and ends the connection.
fn on_error(text: &str, in_flight: &InFlight, state: &mut ConnectionState) -> Result<(), Failure> {
    let lowercase = text.to_ascii_lowercase();
    if !REFUSALS.iter().any(|start| lowercase.starts_with(start)) {
        return Err(Failure::new(Outcome::Reset, text));
    }

    // An example is `Permissions Violation for Publish to "orders"`.
    let subject = text.split('"').nth(1).unwrap_or_default();
    let awaited = in_flight.awaited.get();
    // JetStream consumers acknowledge and pull in the background. A step can also send a pull
    // itself, and then waits for the reply.
    let is_background_pull =
        subject.starts_with(PULL_SUBJECT_PREFIX) && !matches!(awaited, Awaited::Reply(_));
    if is_background_pull || subject.starts_with(ACK_SUBJECT_PREFIX) {
        return Err(refused(text));
    }

    let server_disconnects = lowercase.starts_with("maximum payload");
    if in_flight.has_unconfirmed_messages.get() || in_flight.fences.get() > 0 {
        // The step that published the message has already ended.
        // The failure counts for the step with the most similar subject, and the message no longer
        // counts as sent. The empty string is the exchange, which only AMQP has.
        state.senders.report_refusal("", subject, refused(text));
    } else if awaited == Awaited::Nothing {
        return Err(refused(text));
    } else {
        // The waiting step fails with the first refusal, once its request is finished.
        state.refusal.get_or_insert_with(|| refused(text));
        // A step must still wait for its pong, or the next step would take it for its own.
        if awaited != Awaited::Pong || server_disconnects {
            finish_request(in_flight, state);
        }
    }

    // The refusal has counted for one step, so the disconnect must not fail another.
    state.is_end_expected |= server_disconnects;
    Ok(())
}

fn finish_request(in_flight: &InFlight, state: &mut ConnectionState) {
    in_flight.awaited.set(Awaited::Nothing);
    state.has_response = true;
}

/// The error in a first header line such as `NATS/1.0 404 Message Not Found`.
fn status_error(line: &str) -> Option<Failure> {
    let mut words = line.splitn(3, ' ').skip(1);
    Some(match words.next()?.parse::<u16>().ok().filter(|status| *status >= 400)? {
        503 => refused("no responders: no service or stream has this subject"),
        status => refused(format!("{} (status {status})", words.next().unwrap_or("refused"))),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A pattern for valid and invalid sequences of frames.
    const INPUT: &str = "((H?MSG a\\.1 0 (b )?([0-9]{1,2} )?[0-9]\r\n)\
                         |NATS/1.0\r\n|a:b|\r\n|PING\r\n|-ERR x|é){0,8}";

    #[derive(Debug, PartialEq)]
    struct Observed {
        is_accepted: bool,
        sent: BytesMut,
        reply: Option<Bytes>,
    }

    fn read_in_two_parts(text: &str, cut: usize) -> Observed {
        let mut input = BytesMut::new();
        let mut state = ConnectionState::default();
        let in_flight = InFlight { awaited: Awaited::Reply(1).into(), ..InFlight::default() };

        let (first, second) = text.as_bytes().split_at(cut.min(text.len()));
        let is_accepted = [first, second].iter().all(|part| {
            input.extend_from_slice(part);
            read(&in_flight, &mut input, &mut state).is_ok()
        });

        Observed {
            is_accepted,
            sent: state.send_buffer,
            reply: state.reply.map(|reply| reply.payload),
        }
    }

    proptest! {
        #[test]
        fn any_input_is_read_the_same_however_it_is_cut(text in INPUT, cut in 0..60_usize) {
            prop_assert_eq!(read_in_two_parts(&text, cut), read_in_two_parts(&text, 0));
        }
    }
}
