//! The header `traceparent` (W3C Trace Context).

use std::cell::RefCell;

use hyperscale_protocol::TraceId;

pub(super) const NAME: &str = "traceparent";
/// All requests, in the unit of [`crate::HttpSettings::traces`].
const ALL_SAMPLED: u32 = 1_000_000;

/// Generates the IDs of a core. They ignore the test's seed: no two runs may share a trace.
#[derive(Debug)]
pub(super) struct Tracer {
    random: RefCell<fastrand::Rng>,
    sampled: u32,
}

impl Tracer {
    pub(super) fn new(sampled: u32) -> Self {
        // The standard library seeds its hashers from the system.
        let seed = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        Self { random: RefCell::new(fastrand::Rng::with_seed(seed)), sampled }
    }

    pub(super) fn begin(&self) -> TraceId {
        let mut random = self.random.borrow_mut();
        TraceId {
            id: random.u128(1..).to_be_bytes(),
            is_sampled: random.u32(..ALL_SAMPLED) < self.sampled,
        }
    }

    /// The header of one request of a trace.
    pub(super) fn header(&self, trace: TraceId) -> String {
        let span = self.random.borrow_mut().u64(1..);
        format!("00-{trace}-{span:016x}-{:02x}", u8::from(trace.is_sampled))
    }
}

/// Parses a header that the test has set itself, of the form `version-trace-span-flags`.
pub(super) fn parse(header: &str) -> Option<TraceId> {
    let mut fields = header.split('-').skip(1);
    let id = u128::from_str_radix(fields.next().filter(|id| id.len() == 32)?, 16).ok()?;
    let flags = u8::from_str_radix(fields.nth(1)?, 16).ok()?;
    Some(TraceId { id: id.to_be_bytes(), is_sampled: flags & 1 == 1 })
}

/// Converts a fraction from 0 to 1 to the unit of [`crate::HttpSettings::traces`].
#[must_use]
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "it is at most a million"
)]
pub fn sampling_ppm(fraction: f64) -> u32 {
    (fraction * f64::from(ALL_SAMPLED)).round() as u32
}

/// The template of links to traces is not a web address.
#[derive(Debug, thiserror::Error)]
#[error("the link to a trace must start with `http://` or `https://`")]
pub struct InvalidTraceLink;

/// Checks the template of links to traces.
///
/// # Errors
///
/// If it is not a web address.
pub fn check_trace_link(link: &str) -> Result<(), InvalidTraceLink> {
    let is_web = link.starts_with("http://") || link.starts_with("https://");
    if is_web { Ok(()) } else { Err(InvalidTraceLink) }
}
