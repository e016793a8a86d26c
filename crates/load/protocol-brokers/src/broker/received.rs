//! Turns the messages that a step has received into the response for checks, captures, and scripts.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_net::Failure;
use hyperscale_protocol::wire::too_large;
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX};
use serde_json::{Value, json};

use crate::broker::delivery::Delivery;
use crate::broker::step::Step;

#[derive(Default)]
pub(super) struct ReceivedMessages {
    pub(super) count: u32,
    /// Stays empty if nothing reads the response.
    kept: Vec<Delivery>,
    kept_bytes: usize,
}

impl ReceivedMessages {
    #[inline]
    pub(super) fn keep_if_needed(
        &mut self,
        delivery: Delivery,
        answer: &Answer<'_>,
    ) -> Result<(), Failure> {
        if answer.needs_body() {
            self.kept_bytes += delivery.memory_size();
            self.kept.push(delivery);
        }
        if self.kept_bytes > KEPT_BYTES_MAX { Err(too_large()) } else { Ok(()) }
    }

    /// Stores the response of a step that subscribes. Its shape depends on the number of messages
    /// that the step asked for, and not on the number that arrived.
    pub(super) fn write_response(&self, step: &Step, answer: &mut Answer<'_>) {
        if step.is_detailed {
            answer.keep_message("", self.json_list(all_fields).as_bytes());
        } else if step.receive > 1 {
            answer.keep_message("", self.json_list(payload_value).as_bytes());
        } else if let [message] = &self.kept[..] {
            answer.keep_message(&message.header_lines(), &message.payload);
        }
    }

    fn json_list(&self, to_value: fn(&Delivery) -> Value) -> String {
        self.kept.iter().map(to_value).collect::<Value>().to_string()
    }
}

/// Parses the payload as JSON, or else returns it as a string.
fn payload_value(delivery: &Delivery) -> Value {
    serde_json::from_slice(&delivery.payload)
        .unwrap_or_else(|_| String::from_utf8_lossy(&delivery.payload).into())
}

/// Returns all fields of a message for a script, with bytes in base64.
fn all_fields(delivery: &Delivery) -> Value {
    let headers: Vec<_> =
        delivery.headers.iter().map(|(name, value)| (name, STANDARD.encode(value))).collect();
    json!({
        "topic": delivery.topic,
        "key": delivery.key.as_ref().map(|key| STANDARD.encode(key)),
        "value": STANDARD.encode(&delivery.payload),
        "headers": headers,
        "partition": delivery.partition,
        "offset": delivery.offset,
        "highWaterMark": delivery.end_offset,
        "time": delivery.time_ms,
    })
}
