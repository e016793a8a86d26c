//! Stamps measure how long a message takes from one VU to another. The sender embeds a stamp with
//! its ID and the current time in the message, and each receiver compares that time with its clock.

use std::sync::LazyLock;

use hyperscale_net::clock;
use hyperscale_protocol::delivery::{Audience, Deliveries, MessageId, SentMessage, StampKind};
use memchr::memmem::Finder;

const MARK: &str = "hsStamp";
/// Hexadecimal digits of each of the two numbers.
const DIGITS: usize = 14;
static FINDER: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(MARK));

/// Starts the measurement of a delivery, and returns a stamp with the current time. The stamp has
/// only letters and digits, which no encoding changes.
#[must_use]
pub fn stamp(sender: u64, deliveries: &Deliveries) -> String {
    let at = clock::wall_micros();
    let sent = SentMessage { at, route: sender, audience: Audience::OtherVus };
    deliveries.note_sent(StampKind::Text, MessageId::new(sender, at), sent);

    format!("{MARK}{sender:0DIGITS$x}{at:0DIGITS$x}")
}

/// A stamp that was found in a message.
pub(super) struct Stamp {
    pub(super) sender: u64,
    /// In microseconds since 1970.
    pub(super) sent_at: u64,
}

/// Returns the complete stamps in a message.
pub(super) fn stamps_in(message: &[u8]) -> impl Iterator<Item = Stamp> {
    FINDER.find_iter(message).filter_map(|position| {
        let start = position + MARK.len();
        Some(Stamp {
            sender: number_at(message, start)?,
            sent_at: number_at(message, start + DIGITS)?,
        })
    })
}

fn number_at(message: &[u8], start: usize) -> Option<u64> {
    let digits = message.get(start..)?.get(..DIGITS)?;
    u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_stamps_are_found_anywhere_in_a_message() {
        let before = clock::wall_micros();
        let [first, second] =
            [7, 255 << 40 | 9].map(|sender| stamp(sender, &Deliveries::default()));
        let message = format!("[\"{first}0\", \"hsStamp\", \"é{second}\"]{}", &first[..30]);

        let (senders, times): (Vec<_>, Vec<_>) =
            stamps_in(message.as_bytes()).map(|stamp| (stamp.sender, stamp.sent_at)).unzip();

        assert_eq!(senders, [7, 255 << 40 | 9]);
        assert!(times.iter().all(|time| (before..=clock::wall_micros()).contains(time)));
    }
}
