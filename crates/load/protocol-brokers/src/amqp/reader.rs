//! Handles the frames of an open channel, and assembles their messages.
//!
//! A message consists of a method frame, a header frame with the size of the body, and any number
//! of body frames.

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use amq_protocol::protocol::{AMQPClass, basic, connection};
use amq_protocol::types::AMQPValue;
use bytes::{Bytes, BytesMut};
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::wire::{protocol_violation, refused, too_large};

use crate::amqp::frames::{self, BrokerClose};
use crate::amqp::properties;
use crate::broker::delivery::{Delivery, PERMANENT_ASSIGNMENT};
use crate::broker::state::ConnectionState;

#[derive(Default)]
pub(super) struct Reader {
    /// Whether a step waits for the confirmation of each message. If not, a refusal arrives after
    /// its step has ended, and `state.senders` finds that step.
    uses_confirms: bool,
    /// The message whose content comes next. This is `None` for a message that the broker returns
    /// as unroutable, whose content is dropped.
    arriving: Option<ArrivingMessage>,
    body: Vec<u8>,
    missing_body_bytes: usize,
}

struct ArrivingMessage {
    /// The index of its subscription's inbox.
    inbox: usize,
    delivery: Delivery,
}

impl Reader {
    pub(super) fn new(uses_confirms: bool) -> Self {
        Self { uses_confirms, ..Self::default() }
    }

    /// Consumes the complete frames of `input`. An error ends the connection.
    pub(super) fn read(
        &mut self,
        input: &mut BytesMut,
        state: &mut ConnectionState,
    ) -> Result<(), Failure> {
        while let Some(frame) = frames::next(input)? {
            match frame {
                AMQPFrame::Method(_, method) => {
                    self.on_method(method, state)?;
                    continue;
                }
                AMQPFrame::Header(_, header) => self.on_header(&header)?,
                AMQPFrame::Body(_, bytes) => self.on_body(&bytes)?,
                // Heartbeats need no response.
                _ => continue,
            }

            // An empty message is complete after its header.
            if self.missing_body_bytes == 0
                && let Some(ArrivingMessage { inbox, delivery }) = self.arriving.take()
            {
                let payload = std::mem::take(&mut self.body).into();
                // This records the arrival time, and queues the message until a step takes it.
                state.deliver(inbox, Delivery { payload, ..delivery })?;
            }
        }
        Ok(())
    }

    fn on_method(&mut self, method: AMQPClass, state: &mut ConnectionState) -> Result<(), Failure> {
        use basic::AMQPMethod as Basic;
        use connection::AMQPMethod as Connection;

        if let Some(close) = BrokerClose::from_method(&method) {
            self.on_close(&close, state);
            return Err(close.failure());
        }

        match method {
            AMQPClass::Basic(Basic::Deliver(deliver)) => self.on_deliver(deliver, state)?,
            AMQPClass::Basic(Basic::Return(returned)) => self.on_return(&returned, state),
            AMQPClass::Basic(Basic::Nack(_)) => {
                state.refuse_request(refused("the broker did not take the message (nack)"));
            }
            AMQPClass::Basic(Basic::Cancel(_)) => {
                return Err(refused("the broker cancelled the subscription"));
            }
            // These are notifications. Any other method responds to the one outstanding request.
            AMQPClass::Connection(Connection::Blocked(_) | Connection::Unblocked(_)) => {}
            _ => state.has_response = true,
        }
        Ok(())
    }

    /// Attributes a close to the step that caused it, if there is one.
    fn on_close(&self, close: &BrokerClose<'_>, state: &mut ConnectionState) {
        state.is_end_expected = close.refuses_request();
        if !state.is_end_expected {
            return;
        }

        if close.is_caused_by_publish() && !self.uses_confirms {
            // An example is `no exchange 'orders' in vhost '/'`.
            let exchange = close.text.split('\'').nth(1).unwrap_or_default();
            state.senders.report_refusal(exchange, "", close.failure());
        } else {
            state.refuse_request(close.failure());
        }
    }

    fn on_return(&self, returned: &basic::Return, state: &mut ConnectionState) {
        let basic::Return { reply_text, exchange, routing_key, .. } = returned;
        let failure = refused(format!("{reply_text}: no queue takes `{routing_key}`"));

        if self.uses_confirms {
            // The step keeps waiting, because the broker also confirms a returned message.
            state.refusal = Some(failure);
        } else {
            state.senders.report_refusal(exchange.as_str(), routing_key.as_str(), failure);
        }
    }

    fn on_deliver(
        &mut self,
        deliver: basic::Deliver,
        state: &ConnectionState,
    ) -> Result<(), Failure> {
        let inbox: usize = deliver.consumer_tag.as_str().parse().map_err(protocol_violation)?;
        // A subscription is named after its exchange. If it has one, its queue has no other
        // consumer, so gaps between its messages count as losses. So do gaps in a stream.
        let gets_all_messages = state
            .inboxes
            .get(inbox)
            .is_some_and(|inbox| !inbox.subscription_name.is_empty() || inbox.reads_whole_stream);

        let delivery = Delivery {
            topic: deliver.routing_key.into(),
            assignment: gets_all_messages.then_some(PERMANENT_ASSIGNMENT),
            offset: deliver.delivery_tag.cast_signed(),
            ..Delivery::default()
        };
        self.arriving = Some(ArrivingMessage { inbox, delivery });
        Ok(())
    }

    fn on_header(&mut self, header: &AMQPContentHeader) -> Result<(), Failure> {
        let body_size = usize::try_from(header.body_size).unwrap_or(usize::MAX);
        if body_size > KEPT_BYTES_MAX {
            return Err(too_large());
        }
        self.missing_body_bytes = body_size;
        self.body.clear();

        if let Some(message) = &mut self.arriving {
            let headers = header.properties.headers().iter().flat_map(|table| table.inner());
            message.delivery.headers = headers
                .map(|(name, value)| (name.to_string(), header_value(value)))
                .chain(properties::as_headers(&header.properties))
                .collect();
        }
        Ok(())
    }

    fn on_body(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if bytes.len() > self.missing_body_bytes {
            return Err(protocol_violation("a message is longer than its header says"));
        }
        self.missing_body_bytes -= bytes.len();
        self.body.extend_from_slice(bytes);
        Ok(())
    }
}

/// Returns strings and bytes as they are, and other values as JSON.
fn header_value(value: &AMQPValue) -> Bytes {
    match value {
        AMQPValue::LongString(text) => Bytes::copy_from_slice(text.as_bytes()),
        AMQPValue::ByteArray(bytes) => Bytes::copy_from_slice(bytes.as_slice()),
        // The library wraps a value in its type, as in `{"LongInt":7}`.
        other => serde_json::json!(other)
            .as_object()
            .and_then(|wrapper| wrapper.values().next())
            .map(ToString::to_string)
            .unwrap_or_default()
            .into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::state::Inbox;

    #[test]
    fn gaps_are_losses_in_a_stream_but_not_in_a_shared_queue() {
        for (is_stream, expected) in [(true, Some(PERMANENT_ASSIGNMENT)), (false, None)] {
            let mut state = ConnectionState::default();
            state.inboxes.push(Inbox::default());
            state.inboxes[0].reads_whole_stream = is_stream;
            let mut reader = Reader::default();
            let deliver =
                basic::Deliver { consumer_tag: "0".to_owned().into(), ..Default::default() };

            reader.on_deliver(deliver, &state).unwrap();

            assert_eq!(reader.arriving.unwrap().delivery.assignment, expected);
        }
    }
}
