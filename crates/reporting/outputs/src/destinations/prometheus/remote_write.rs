//! The messages of Prometheus remote write, version 1, which the live output and the sample output
//! share: <https://prometheus.io/docs/specs/prw/remote_write_spec/>.

use std::collections::BTreeMap;

use hyperscale_metrics::protobuf::{Message, zigzag};

use crate::live::counts::EXPONENTIAL_SCALE;

pub(crate) const HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/x-protobuf"),
    ("content-encoding", "snappy"),
    ("x-prometheus-remote-write-version", "0.1.0"),
];

/// Prometheus's staleness marker, which ends a series.
pub(crate) const STALE: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

/// Protocol Buffers field numbers, named after their message and their field.
mod field {
    pub(super) const REQUEST_SERIES: u64 = 1;

    pub(super) const SERIES_LABELS: u64 = 1;
    pub(super) const SERIES_SAMPLES: u64 = 2;
    pub(super) const SERIES_HISTOGRAMS: u64 = 4;

    pub(super) const LABEL_NAME: u64 = 1;
    pub(super) const LABEL_VALUE: u64 = 2;

    pub(super) const SAMPLE_VALUE: u64 = 1;
    pub(super) const SAMPLE_TIMESTAMP: u64 = 2;

    pub(super) const HISTOGRAM_COUNT: u64 = 1;
    pub(super) const HISTOGRAM_SUM: u64 = 3;
    pub(super) const HISTOGRAM_SCHEMA: u64 = 4;
    pub(super) const HISTOGRAM_ZERO_THRESHOLD: u64 = 5;
    pub(super) const HISTOGRAM_ZERO_COUNT: u64 = 6;
    pub(super) const HISTOGRAM_NEGATIVE_SPANS: u64 = 8;
    pub(super) const HISTOGRAM_NEGATIVE_DELTAS: u64 = 9;
    pub(super) const HISTOGRAM_POSITIVE_SPANS: u64 = 11;
    pub(super) const HISTOGRAM_POSITIVE_DELTAS: u64 = 12;
    pub(super) const HISTOGRAM_TIMESTAMP: u64 = 15;

    pub(super) const SPAN_OFFSET: u64 = 1;
    pub(super) const SPAN_LENGTH: u64 = 2;
}

/// The sorted labels of a series, including its name as `__name__`.
pub(crate) type Labels = BTreeMap<String, String>;

/// The counts of a native histogram, by index. Bucket `i` ends at `2^(i / 8)`.
pub(crate) type Buckets = BTreeMap<i64, u64>;

/// Returns the compressed body of a request. It is empty, and thus not sent, without any series.
pub(crate) fn encode_request(all_series: &[TimeSeries]) -> Vec<u8> {
    if all_series.is_empty() {
        return Vec::new();
    }

    let mut request = Message::default();
    for series in all_series {
        request.bytes(field::REQUEST_SERIES, series.as_bytes());
    }

    snap::raw::Encoder::new().compress_vec(&request.0).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot compress metrics");
        Vec::new()
    })
}

/// An encoded series, to which values are added in the order of their times.
pub(crate) struct TimeSeries {
    message: Message,
}

impl TimeSeries {
    pub(crate) fn new(labels: &Labels) -> Self {
        let mut message = Message::default();
        for (name, value) in labels {
            let mut label = Message::default();
            label.bytes(field::LABEL_NAME, name.as_bytes());
            label.bytes(field::LABEL_VALUE, value.as_bytes());
            message.bytes(field::SERIES_LABELS, &label.0);
        }
        Self { message }
    }

    pub(crate) fn with_sample(mut self, value: f64, at_ms: u64) -> Self {
        let mut sample = Message::default();
        sample.double(field::SAMPLE_VALUE, value);
        sample.number(field::SAMPLE_TIMESTAMP, at_ms);

        self.message.bytes(field::SERIES_SAMPLES, &sample.0);
        self
    }

    pub(crate) fn with_histogram(mut self, histogram: &NativeHistogram<'_>, at_ms: u64) -> Self {
        self.message.bytes(field::SERIES_HISTOGRAMS, &histogram.encode(at_ms).0);
        self
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.message.0
    }
}

pub(crate) struct NativeHistogram<'a> {
    pub(crate) count: u64,
    pub(crate) sum: f64,
    /// Values up to this magnitude are in `zero_count` instead of a bucket.
    pub(crate) zero_threshold: f64,
    pub(crate) zero_count: u64,
    /// `None` for a quantity that cannot be negative.
    pub(crate) negative: Option<&'a Buckets>,
    pub(crate) positive: &'a Buckets,
}

impl NativeHistogram<'_> {
    fn encode(&self, at_ms: u64) -> Message {
        let mut message = Message::default();
        message.number(field::HISTOGRAM_COUNT, self.count);
        message.double(field::HISTOGRAM_SUM, self.sum);
        message.signed(field::HISTOGRAM_SCHEMA, EXPONENTIAL_SCALE.into());
        message.double(field::HISTOGRAM_ZERO_THRESHOLD, self.zero_threshold);
        message.number(field::HISTOGRAM_ZERO_COUNT, self.zero_count);

        if let Some(negative) = self.negative {
            write_spans(&mut message, field::HISTOGRAM_NEGATIVE_SPANS, negative);
            write_deltas(&mut message, field::HISTOGRAM_NEGATIVE_DELTAS, negative);
        }
        write_spans(&mut message, field::HISTOGRAM_POSITIVE_SPANS, self.positive);
        write_deltas(&mut message, field::HISTOGRAM_POSITIVE_DELTAS, self.positive);

        message.number(field::HISTOGRAM_TIMESTAMP, at_ms);
        message
    }
}

/// A run of buckets with consecutive indices.
struct Span {
    /// The distance from the end of the previous span, or from index 0 for the first span.
    offset: i64,
    length: u64,
}

/// Writes which buckets are present.
fn write_spans(histogram: &mut Message, field_number: u64, buckets: &Buckets) {
    let mut spans: Vec<Span> = Vec::new();
    let mut next_index = 0;
    for &index in buckets.keys() {
        match spans.last_mut() {
            Some(span) if index == next_index => span.length += 1,
            _ => spans.push(Span { offset: index - next_index, length: 1 }),
        }
        next_index = index + 1;
    }

    for Span { offset, length } in spans {
        let mut span = Message::default();
        span.signed(field::SPAN_OFFSET, offset);
        span.number(field::SPAN_LENGTH, length);
        histogram.bytes(field_number, &span.0);
    }
}

/// Writes the count of each bucket as its difference from the previous count.
fn write_deltas(histogram: &mut Message, field_number: u64, buckets: &Buckets) {
    let mut deltas = Message::default();
    let mut previous = 0;
    for &count in buckets.values() {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        deltas.varint(zigzag(count - previous));
        previous = count;
    }
    histogram.bytes(field_number, &deltas.0);
}
