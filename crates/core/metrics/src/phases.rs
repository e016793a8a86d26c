//! Breakdown of request time by phase, as sums that merge in any order.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Fixed;

/// Maximum number of distinct server timing names per step.
const SERVER_TIMINGS_MAX: usize = 20;

/// The phases of a request. They add up to its latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Phases<T> {
    /// The time before the last try was sent: earlier tries, and waits for a token or a free connection.
    pub delay: T,
    /// Opening a connection, or failing to.
    pub connect: T,
    /// The TLS handshake.
    pub tls: T,
    /// Sending the request, and waiting for the first byte of the last response.
    pub wait: T,
    /// Reading the rest.
    pub receive: T,
}

impl<T: Copy> Phases<T> {
    /// All, in the order in which they happen.
    #[must_use]
    pub const fn all(&self) -> [T; 5] {
        [self.delay, self.connect, self.tls, self.wait, self.receive]
    }

    /// Converts each phase, for example to another unit.
    #[must_use]
    pub fn map<U>(&self, convert: impl FnMut(T) -> U) -> Phases<U> {
        let [delay, connect, tls, wait, receive] = self.all().map(convert);
        Phases { delay, connect, tls, wait, receive }
    }
}

/// The durations that servers reported under one name, in seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerTime {
    /// The name that the server gave the timing.
    pub name: String,
    /// Sum of the durations.
    pub sum: Fixed,
    /// Maximum duration.
    pub max: Fixed,
}

/// The total time that requests spent in each phase, in seconds. Data from before 0.2.0 lacks it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PhaseTotals {
    /// Number of requests.
    pub requests: u64,
    /// Number of requests that got a response.
    pub responses: u64,
    /// The sum of each phase.
    pub phases: Phases<Fixed>,
    /// Timings that servers reported, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub server: Vec<ServerTime>,
}

impl PhaseTotals {
    /// Whether nothing was counted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.requests == 0
    }

    /// Counts a request.
    pub fn record(&mut self, phases: &Phases<Duration>, has_response: bool) {
        self.responses += u64::from(has_response);
        self.add(1, &phases.map(Fixed::from));
    }

    /// Records a timing that the server reported for a request.
    pub fn record_server(&mut self, name: &str, time: Duration) {
        self.add_server(name, time.into(), time.into());
    }

    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.responses += other.responses;
        self.add(other.requests, &other.phases);
        for timing in &other.server {
            self.add_server(&timing.name, timing.sum, timing.max);
        }
    }

    /// Removes a subset of the counts. The maxima of server timings are unchanged.
    pub(crate) fn subtract(&mut self, subset: &Self) {
        self.requests = self.requests.saturating_sub(subset.requests);
        self.responses = self.responses.saturating_sub(subset.responses);

        let negated_phases = subset.phases.map(|sum| Fixed::from_billionths(-sum.billionths()));
        self.add(0, &negated_phases);

        for timing in &mut self.server {
            if let Some(removed) = subset.server.iter().find(|other| other.name == timing.name) {
                timing.sum -= removed.sum;
            }
        }
    }

    fn add(&mut self, requests: u64, more: &Phases<Fixed>) {
        self.requests += requests;
        self.phases.delay += more.delay;
        self.phases.connect += more.connect;
        self.phases.tls += more.tls;
        self.phases.wait += more.wait;
        self.phases.receive += more.receive;
    }

    /// Keeps the alphabetically first names, so that their sums are complete in any merge order.
    fn add_server(&mut self, name: &str, sum: Fixed, max: Fixed) {
        match self.server.binary_search_by(|known| known.name.as_str().cmp(name)) {
            Ok(at) => {
                self.server[at].sum += sum;
                self.server[at].max = self.server[at].max.max(max);
            }
            Err(at) if at < SERVER_TIMINGS_MAX => {
                self.server.truncate(SERVER_TIMINGS_MAX - 1);
                self.server.insert(at, ServerTime { name: name.to_owned(), sum, max });
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn times_of_servers_do_not_depend_on_how_they_are_merged(
            times in proptest::collection::vec((0..40u8, 0..1_000u64), 0..200),
            cut in 0..200usize,
        ) {
            let of = |times: &[(u8, u64)]| {
                let mut spent = PhaseTotals::default();
                for (name, ms) in times {
                    spent.record_server(&name.to_string(), Duration::from_millis(*ms));
                }
                spent
            };
            let (first, second) = times.split_at(cut.min(times.len()));

            let mut merged = of(second);
            merged.merge(&of(first));

            prop_assert!(merged.server.len() <= SERVER_TIMINGS_MAX);
            prop_assert_eq!(merged, of(&times));
        }
    }
}
