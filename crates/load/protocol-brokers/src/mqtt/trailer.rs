//! MQTT 3 has no headers, so a message's `hyperscale-stamp` is appended to its payload.

use bytes::Bytes;

use crate::broker::delivery::Delivery;
use crate::broker::stamp::STAMP_HEADER;

const MARKER: &[u8] = b"\nhyperscale-stamp: ";
/// Room for the marker and the longest stamp. Only this much of a payload is searched.
const TRAILER_BYTES_MAX: usize = 512;

pub(super) fn append_stamp(payload: &[u8], stamp: &str) -> Bytes {
    [payload, MARKER, stamp.as_bytes()].concat().into()
}

/// Restores the original payload, if it ends with a stamp.
pub(super) fn move_stamp_to_headers(delivery: &mut Delivery) {
    let tail_start = delivery.payload.len().saturating_sub(TRAILER_BYTES_MAX);
    let tail = &delivery.payload[tail_start..];

    if let Some(position) = tail.windows(MARKER.len()).rposition(|window| window == MARKER) {
        let stamp = delivery.payload.split_off(tail_start + position).split_off(MARKER.len());
        delivery.headers.push((STAMP_HEADER.to_owned(), stamp));
    }
}
