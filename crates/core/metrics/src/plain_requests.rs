//! A compact form of the most common kind of request, which is counted in batches.

use std::time::Duration;

use hyperscale_model::Outcome;

use crate::stats::add_status;
use crate::{Fixed, Histogram, Sample, StepStats};

/// A successful request that reused a connection and got a response. Its times are nanoseconds.
///
/// They satisfy `first_byte <= service_time <= latency`, and their differences are the phases:
///
/// ```text
/// due         start        first byte        end
///  |-- delay --|--- wait ---|---- receive ----|
/// ```
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlainRequest {
    latency: u64,
    service_time: u64,
    first_byte: u64,
    bytes_in: u64,
    bytes_out: u64,
}

impl PlainRequest {
    /// Returns `None` if the sample is not that of a plain request.
    #[inline]
    pub(crate) fn of(sample: &Sample) -> Option<Self> {
        if sample.outcome != Outcome::Ok || sample.connect.is_some() || sample.tls.is_some() {
            return None;
        }

        let request = Self {
            latency: nanoseconds(sample.latency)?,
            service_time: nanoseconds(sample.service_time)?,
            first_byte: nanoseconds(sample.first_byte?)?,
            bytes_in: sample.bytes_in,
            bytes_out: sample.bytes_out,
        };
        (request.first_byte..=request.latency).contains(&request.service_time).then_some(request)
    }
}

/// Converts a duration of up to 136 years, which needs no 128-bit arithmetic.
#[inline]
fn nanoseconds(duration: Duration) -> Option<u64> {
    let seconds = u32::try_from(duration.as_secs()).ok()?;
    Some(u64::from(seconds) * 1_000_000_000 + u64::from(duration.subsec_nanos()))
}

impl StepStats<Histogram> {
    /// Counts one or more plain requests with the same status, including their phases.
    pub(crate) fn record_plain<'a>(
        &mut self,
        status: Option<u16>,
        requests: impl ExactSizeIterator<Item = &'a PlainRequest> + Clone,
    ) {
        let count = requests.len() as u64;
        self.outcomes[Outcome::Ok] += count;
        self.spent.requests += count;
        if let Some(status) = status {
            add_status(&mut self.statuses, status, count);
            self.spent.responses += count;
        }
        for request in requests.clone() {
            self.bytes_in += request.bytes_in;
            self.bytes_out += request.bytes_out;
        }

        let latency = self.latency.record_all_ns(requests.clone().map(|request| request.latency));
        let service_time =
            self.service_time.record_all_ns(requests.clone().map(|request| request.service_time));
        let first_byte = self.first_byte.record_all_ns(requests.map(|request| request.first_byte));

        let phases = &mut self.spent.phases;
        phases.delay += Fixed::from_billionths(latency - service_time);
        phases.wait += Fixed::from_billionths(first_byte);
        phases.receive += Fixed::from_billionths(service_time - first_byte);
    }
}
