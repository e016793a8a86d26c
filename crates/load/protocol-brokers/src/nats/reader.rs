//! Reads what a server of NATS sends, and finds the request that each answer belongs to.

use std::cell::Cell;

use bytes::{Bytes, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::wire::{broken, foreign, refused, too_large};
use watermelon_proto::MessageBase;
use watermelon_proto::proto::{ServerOp, decode_frame};

use crate::broker::state::{Delivery, Mail};

/// The subscription ID for replies. The IDs of inboxes follow it.
pub(super) const REPLIES: u64 = 0;
const LINE_BYTES_MAX: usize = 128 << 10;
/// The beginnings of the errors that answer one operation. Others are about the connection.
const REFUSALS: [&str; 5] = [
    "permissions violation",
    "invalid subject",
    "invalid publish subject",
    "maximum subscriptions",
    "maximum payload",
];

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
pub(super) struct Sent {
    pub(super) awaited: Cell<Awaited>,
    /// Whether the last operation was a message that no step waits for.
    pub(super) is_unconfirmed: Cell<bool>,
    /// Unanswered pings that separate such messages from the next operation.
    pub(super) fences: Cell<u32>,
}

/// The length of the next frame and the range of its headers, if it is complete.
fn next_frame(input: &[u8]) -> Result<Option<(usize, std::ops::Range<usize>)>, Failure> {
    let Some(end) = input.iter().position(|byte| *byte == b'\n').map(|at| at + 1) else {
        return if input.len() > LINE_BYTES_MAX { Err(foreign("NATS", input)) } else { Ok(None) };
    };
    let has_headers = input.starts_with(b"HMSG ");
    if !has_headers && !input.starts_with(b"MSG ") {
        return Ok(Some((end, 0..0)));
    }
    let mut words = str::from_utf8(&input[..end]).map_err(broken)?.split_ascii_whitespace();
    let mut length = || words.next_back().unwrap_or_default().parse::<usize>().map_err(broken);
    let (all, headers) = (length()?, if has_headers { length()? } else { 0 });
    if all > KEPT_BYTES_MAX || headers > all {
        return Err(too_large());
    }
    Ok((input.len() >= end + all + 2).then_some((end + all + 2, end..end + headers)))
}

fn on_error(text: &str, sent: &Sent, mail: &mut Mail) -> Result<(), Failure> {
    let (lower, subject) = (text.to_ascii_lowercase(), text.split('"').nth(1).unwrap_or_default());
    if !REFUSALS.iter().any(|start| lower.starts_with(start)) {
        return Err(Failure::new(Outcome::Reset, text));
    }
    let awaited = sent.awaited.get();
    let is_of_consumer = subject.starts_with("$JS.ACK.")
        || subject.starts_with("$JS.API.CONSUMER.MSG.NEXT.")
            && !matches!(awaited, Awaited::Reply(_));
    if is_of_consumer {
        return Err(refused(text));
    } else if sent.is_unconfirmed.get() || sent.fences.get() > 0 {
        mail.senders.blame("", subject, refused(text));
    } else if awaited == Awaited::Nothing {
        return Err(refused(text));
    } else {
        mail.refusal.get_or_insert_with(|| refused(text));
        // A ping still gets its answer, unless the server closes the connection.
        if awaited != Awaited::Pong || lower.starts_with("maximum payload") {
            answer(sent, mail);
        }
    }
    mail.is_excused |= lower.starts_with("maximum payload");
    Ok(())
}

fn answer(sent: &Sent, mail: &mut Mail) {
    sent.awaited.set(Awaited::Nothing);
    mail.is_answered = true;
}

/// The error in a first header line such as `NATS/1.0 404 Message Not Found`.
fn status_error(line: &str) -> Option<Failure> {
    let mut words = line.splitn(3, ' ').skip(1);
    Some(match words.next()?.parse::<u16>().ok().filter(|status| *status >= 400)? {
        503 => refused("no responders: no service or stream has this subject"),
        status => refused(format!("{} (status {status})", words.next().unwrap_or("refused"))),
    })
}

pub(super) fn read(sent: &Sent, input: &mut BytesMut, mail: &mut Mail) -> Result<(), Failure> {
    while let Some((length, headers)) = next_frame(input)? {
        let frame = input.split_to(length).freeze();
        if let Some(words) = frame.strip_prefix(b"-ERR ") {
            on_error(String::from_utf8_lossy(words).trim().trim_matches('\''), sent, mail)?;
            continue;
        } else if frame.starts_with(b"INFO ") {
            continue;
        }
        let message =
            match decode_frame(&mut frame.clone()).map_err(|_invalid| foreign("NATS", &frame))? {
                ServerOp::Message { message } => message,
                other => {
                    match other {
                        ServerOp::Ping => mail.out.extend_from_slice(b"PONG\r\n"),
                        ServerOp::Pong if sent.fences.get() > 0 => {
                            sent.fences.update(|count| count - 1)
                        }
                        ServerOp::Pong if sent.awaited.get() == Awaited::Pong => answer(sent, mail),
                        _ => {}
                    }
                    continue;
                }
            };
        // The library does not list the headers that it has read.
        let headers = String::from_utf8_lossy(&frame[headers]);
        let mut lines = headers.lines();
        let error = lines.next().and_then(status_error);
        let headers = lines.filter_map(|line| line.split_once(':'));
        let headers = headers
            .map(|(name, value)| (name.to_owned(), Bytes::from(value.trim().to_owned())))
            .collect();
        let MessageBase { subject, payload, reply_subject, .. } = message.base;
        let mut delivery =
            Delivery { topic: subject.to_string(), payload, headers, ..Delivery::default() };
        if let Some(inbox) = u64::from(message.subscription_id).checked_sub(REPLIES + 1) {
            // A consumer of JetStream gets a status when its request for messages has ended.
            if let Some(error) = error.filter(|_| subject.starts_with("_INBOX.")) {
                return Err(error);
            }
            let inbox = usize::try_from(inbox).unwrap_or(usize::MAX);
            delivery.assignment = mail.inboxes.get(inbox).filter(|it| !it.is_shared).map(|_| 0);
            delivery.ack_to =
                reply_subject.filter(|it| it.starts_with("$JS.ACK.")).map(|it| it.to_string());
            mail.deliver(inbox, delivery)?;
        } else if subject.rsplit('.').next().and_then(|it| it.parse().ok()).map(Awaited::Reply)
            == Some(sent.awaited.get())
        {
            (mail.reply, mail.refusal) = (Some(delivery), error);
            answer(sent, mail);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_input_is_read_the_same_however_it_is_cut(text in "((H?MSG a\\.1 0 (b )?([0-9]{1,2} )?[0-9]\r\n)|NATS/1.0\r\n|a:b|\r\n|PING\r\n|-ERR x|é){0,8}", cut in 0..60_usize) {
            let run = |cut: usize| {
                let (mut input, mut mail) = (BytesMut::new(), Mail::default());
                let sent = Sent { awaited: Awaited::Reply(1).into(), ..Sent::default() };
                let (first, second) = text.as_bytes().split_at(cut.min(text.len()));
                let is_read = [first, second].iter().all(|part| {
                    input.extend_from_slice(part);
                    read(&sent, &mut input, &mut mail).is_ok()
                });
                (is_read, mail.out, mail.reply.map(|reply| reply.payload))
            };

            prop_assert_eq!(run(cut), run(0));
        }
    }
}
