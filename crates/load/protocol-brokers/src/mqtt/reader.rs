//! Handles the packets that a broker sends after the login.

use bytes::BytesMut;
use hyperscale_net::Failure;
use hyperscale_protocol::wire::{protocol_violation, refused};

use crate::broker::delivery::{Delivery, PERMANENT_ASSIGNMENT};
use crate::broker::stamp::STAMP_HEADER;
use crate::broker::state::ConnectionState;
use crate::mqtt::options::Version;
use crate::mqtt::packets::{Incoming, Outgoing};
use crate::mqtt::{filter, trailer};

/// Consumes the complete packets of `input`, and queues the acknowledgments that they require.
///
/// With QoS 1, PUBLISH is followed by PUBACK. With QoS 2, it is followed by PUBREC, PUBREL, and
/// PUBCOMP, in alternating directions. A publishing step waits for the last of these.
pub(super) fn read(
    version: Version,
    input: &mut BytesMut,
    state: &mut ConnectionState,
) -> Result<(), Failure> {
    while let Some(packet) = Incoming::read(version, input)? {
        let out = &mut state.send_buffer;
        match packet {
            Incoming::Publish { mut delivery, qos, id, is_retained } => {
                match qos {
                    0 => {}
                    1 => Outgoing::PubAck(id).write(version, out)?,
                    _ => Outgoing::PubRec(id).write(version, out)?,
                }
                // The publisher may use MQTT 3 even if this connection does not.
                // MQTT 3 has no headers, so the stamp (send time and sequence number) follows the
                // payload.
                trailer::move_stamp_to_headers(&mut delivery);
                route_message(*delivery, is_retained, state)?;
            }

            Incoming::PubRec(id) => Outgoing::PubRel(id).write(version, out)?,
            Incoming::PubRel(id) => Outgoing::PubComp(id).write(version, out)?,
            // These two complete the request that a step waits for. Only one request is outstanding
            // at a time, and a timeout ends the connection, so packet IDs need not be compared.
            Incoming::Acknowledged => state.has_response = true,
            Incoming::Refused(reason) => state.refuse_request(refused(reason)),
            Incoming::PingResp => {}
            Incoming::Connected { .. } => {
                return Err(protocol_violation("the broker accepted the connection twice"));
            }
        }
    }
    Ok(())
}

/// Queues a message for the first subscription that matches, or else for the very first one.
fn route_message(
    mut delivery: Delivery,
    is_retained: bool,
    state: &mut ConnectionState,
) -> Result<(), Failure> {
    // A retained message predates the subscription, so its age is not a latency.
    if is_retained {
        // Without its stamp, it counts toward neither latency, losses, nor duplicates.
        delivery.headers.retain(|(name, _)| name != STAMP_HEADER);
    }

    // Each subscription has an inbox, where its messages wait for a step. The inbox remains even if
    // the broker has refused the subscription.
    // One match is enough, because only a script's filters may overlap, and a script reads all of
    // its inboxes together.
    let index = state
        .inboxes
        .iter()
        .position(|inbox| !inbox.is_refused && filter::matches(&inbox.topic, &delivery.topic))
        .unwrap_or(0);
    if let Some(inbox) = state.inboxes.get(index) {
        // A step that subscribes to its own topic waits for its own message.
        if is_retained && inbox.skips_retained {
            return Ok(());
        }
        // This consumer gets all messages, so gaps between them count as losses.
        if !inbox.is_shared {
            delivery.assignment = Some(PERMANENT_ASSIGNMENT);
        }
    }

    // This fails, and so ends the connection, if there is no subscription at all.
    state.deliver(index, delivery)
}
