//! A message that has arrived from a broker.

use bytes::Bytes;

/// The [`Delivery::assignment`] of a subscription that never shares its messages.
pub(crate) const PERMANENT_ASSIGNMENT: u64 = 0;
/// The [`Delivery::offset`] of a message whose connection has ended. AMQP's tags start at 1.
pub(crate) const EXPIRED_DELIVERY_TAG: i64 = 0;
/// Approximate memory of a header, apart from its content.
const HEADER_OVERHEAD_BYTES: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub(crate) topic: String,
    pub(crate) payload: Bytes,
    pub(crate) headers: Vec<(String, Bytes)>,
    /// Identifies a period in which this consumer gets all messages of the topic or partition, and
    /// is `None` if it gets only some. A gap in the sequence numbers is a loss only between two
    /// messages with the same assignment.
    pub(crate) assignment: Option<u64>,
    /// Microseconds since the Unix epoch.
    pub(crate) arrived_at: u64,
    /// The Kafka offset or AMQP delivery tag to acknowledge.
    pub(crate) offset: i64,
    /// The subject to which JetStream wants the acknowledgment.
    pub(crate) ack_subject: Option<String>,

    // The remaining fields are Kafka's.
    pub(crate) key: Option<Bytes>,
    pub(crate) partition: Option<i32>,
    /// The partition's high-water mark.
    pub(crate) end_offset: i64,
    /// The record's timestamp.
    pub(crate) time_ms: i64,
}

impl Delivery {
    /// Estimates the bytes of memory that the message occupies.
    pub(super) fn memory_size(&self) -> usize {
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| name.len() + value.len() + HEADER_OVERHEAD_BYTES);
        size_of::<Self>()
            + self.topic.len()
            + self.payload.len()
            + headers.sum::<usize>()
            + self.key.as_ref().map_or(0, Bytes::len)
    }

    /// Formats the metadata and headers like HTTP headers, which checks and captures can read.
    pub(super) fn header_lines(&self) -> String {
        let mut lines = String::new();
        push_header_line(&mut lines, "topic", self.topic.as_bytes());
        if let Some(partition) = self.partition {
            push_header_line(&mut lines, "partition", partition.to_string().as_bytes());
            push_header_line(&mut lines, "offset", self.offset.to_string().as_bytes());
        }
        if let Some(key) = &self.key {
            push_header_line(&mut lines, "key", key);
        }

        for (name, value) in &self.headers {
            push_header_line(&mut lines, name, value);
        }
        lines
    }
}

/// Line breaks become spaces, because they would start another header.
fn push_header_line(lines: &mut String, name: &str, value: &[u8]) {
    let line = format!("{name}: {}", String::from_utf8_lossy(value));
    lines.extend([&line.replace(['\r', '\n'], " "), "\r\n"]);
}
