//! The metrics that k6 records by itself.

use hyperscale_engine::sample_unit;
use hyperscale_metrics::{MetricKind, SampleMetric, Unit};

macro_rules! k6_metrics {
    ($($variant:ident $name:literal $kind:ident $unit:ident,)*) => {
        /// A metric that k6 records by itself.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum K6Metric { $(#[doc = concat!("`", $name, "`")] $variant,)* }

        /// The name, kind, and unit of each [`K6Metric`], in the order of the variants.
        pub const K6_METRICS: &[(&str, MetricKind, Unit)] =
            &[$(($name, MetricKind::$kind, Unit::$unit),)*];
    };
}

k6_metrics! {
    HttpReqs "http_reqs" Counter NONE,
    HttpReqDuration "http_req_duration" Distribution SECONDS,
    HttpReqBlocked "http_req_blocked" Distribution SECONDS,
    HttpReqConnecting "http_req_connecting" Distribution SECONDS,
    HttpReqTlsHandshaking "http_req_tls_handshaking" Distribution SECONDS,
    HttpReqSending "http_req_sending" Distribution SECONDS,
    HttpReqWaiting "http_req_waiting" Distribution SECONDS,
    HttpReqReceiving "http_req_receiving" Distribution SECONDS,
    HttpReqFailed "http_req_failed" Rate SHARE,
    DataSent "data_sent" Counter BYTES,
    DataReceived "data_received" Counter BYTES,
    Iterations "iterations" Counter NONE,
    IterationDuration "iteration_duration" Distribution SECONDS,
    GroupDuration "group_duration" Distribution SECONDS,
    Checks "checks" Rate SHARE,
    DroppedIterations "dropped_iterations" Counter NONE,
    VusMax "vus_max" Gauge NONE,
}

impl K6Metric {
    /// Returns the description of this metric for outputs of samples.
    #[inline]
    #[must_use]
    pub fn sampled(self) -> SampleMetric<&'static str> {
        let (name, kind, unit) = &K6_METRICS[self as usize];
        SampleMetric { name, kind: *kind, unit: sample_unit(unit) }
    }
}
