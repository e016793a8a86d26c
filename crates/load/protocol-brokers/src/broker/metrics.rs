//! The metrics of all brokers.

use hyperscale_protocol::spec::MetricSpec;

pub(crate) const METRICS: &[MetricSpec] = &[
    MetricSpec::counter(
        "messages_sent",
        "The number of published messages. If the step waits for a confirmation, only confirmed \
         messages count",
    ),
    MetricSpec::counter(
        "messages_received",
        "The number of messages that steps received, including duplicates",
    ),
    MetricSpec::time(
        "message_latency",
        "The time from publishing a message until it arrives at a consumer",
    )
    .depending_on_delivery(),
    MetricSpec::counter(
        "messages_lost",
        "The number of messages that [did not arrive](../brokers.md#lost-messages)",
    )
    .into_balance()
    .depending_on_delivery(),
    MetricSpec::counter(
        "messages_duplicated",
        "The number of messages that arrived more than once",
    ),
    MetricSpec::counter(
        "messages_unknown",
        "The number of messages that the broker may have accepted, although publishing failed \
         or was interrupted",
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
