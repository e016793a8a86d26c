//! The metrics of all brokers.

use hyperscale_protocol::spec::MetricSpec;

pub(crate) const METRICS: &[MetricSpec] = &[
    MetricSpec::counter(
        "messages_sent",
        "Messages that were published, and confirmed if the step asks for that",
    ),
    MetricSpec::counter(
        "messages_received",
        "Messages that steps have received, including duplicates",
    ),
    MetricSpec::time(
        "message_latency",
        "Time from the publishing of a message to its arrival at a consumer",
    )
    .of_deliveries(),
    MetricSpec::counter(
        "messages_lost",
        "Messages that [did not arrive](guides/brokers.md#lost-and-duplicated-messages)",
    )
    .into_balance()
    .of_deliveries(),
    MetricSpec::counter("messages_duplicated", "Messages that arrived again"),
    MetricSpec::counter(
        "messages_unknown",
        "Messages whose publishing failed or was cut, but that the broker may have taken",
    ),
];

/// Indexes into [`METRICS`].
#[derive(Clone, Copy)]
pub(crate) enum Metric {
    Sent,
    Received,
    Latency,
    Lost,
    Duplicated,
    Unknown,
}

impl Metric {
    pub(crate) const fn spec(self) -> &'static MetricSpec {
        &METRICS[self as usize]
    }
}
