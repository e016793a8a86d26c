//! Examples of failed requests, and the rules that limit how many are kept.

use std::time::Duration;

use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::StepIndex;

/// An example of a failed request and its response, with secrets masked and bodies truncated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Exchange {
    /// Index of the step in the plan.
    #[cfg_attr(feature = "schemas", schemars(with = "u16"))]
    pub step: StepIndex,
    /// The name that the request got at run time, if any. Its step is then shown as `workflow/part`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// The kind of failure.
    #[cfg_attr(feature = "schemas", schemars(with = "String"))]
    pub outcome: Outcome,
    /// The cause, as in the summary's `errors`. It is absent if the generator could not send the
    /// request, and in examples from older releases.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cause: String,
    /// The server's own message, as in the summary's `errors`. It is absent if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Start of the request, as `secs` and `nanos` since the start of the job.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub at: Duration,
    /// Duration, as `secs` and `nanos`.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub latency: Duration,
    /// The request as text.
    pub request: String,
    /// The response as text, as far as it was received.
    pub answer: String,
    /// The error message.
    pub error: String,
    /// A browser screenshot, as a JPEG in base64.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub screenshot: String,
}

impl Exchange {
    /// Maximum number of exchanges in one delta.
    pub const PER_DELTA_MAX: usize = 32;
    /// Requests and responses are truncated to this size.
    pub const TEXT_BYTES_MAX: usize = 4_096;
    /// Maximum size of a screenshot.
    pub const SCREENSHOT_BYTES_MAX: usize = 48_000;
    /// Screenshots per delta or result: with all texts, they must fit into one frame.
    pub const SCREENSHOTS_MAX: usize = 8;

    /// Whether both exchanges belong to the same step and have the same outcome.
    #[must_use]
    pub fn is_same_failure(&self, other: &Self) -> bool {
        (self.step, self.outcome) == (other.step, other.outcome)
    }

    /// Whether to keep its screenshot: it must differ from the others in step or outcome, and fit
    /// the limit. Half of the limit is reserved for outcomes that have no screenshot yet.
    #[must_use]
    pub fn adds_screenshot(&self, others: &[Self]) -> bool {
        if !self.has_screenshot() {
            return false;
        }

        let mut with_screenshot = others.iter().filter(|other| other.has_screenshot());
        let is_new_outcome = with_screenshot.clone().all(|other| other.outcome != self.outcome);
        let limit = if is_new_outcome { Self::SCREENSHOTS_MAX } else { Self::SCREENSHOTS_MAX / 2 };

        with_screenshot.clone().count() < limit
            && !with_screenshot.any(|other| other.is_same_failure(self))
    }

    /// A key that is equal for the examples of the same row of the errors table.
    pub(crate) fn signature(&self) -> (StepIndex, Outcome, Option<&str>, &str, &str) {
        (self.step, self.outcome, self.part.as_deref(), &self.cause, &self.message)
    }

    pub(crate) const fn has_screenshot(&self) -> bool {
        !self.screenshot.is_empty()
    }

    /// Trims to the limits of one delta, preferring useful screenshots, then a variety of
    /// signatures, and then earlier exchanges.
    pub fn trim_to_limits(exchanges: &mut Vec<Self>) {
        for index in 0..exchanges.len() {
            let exchange = &exchanges[index];
            if exchange.has_screenshot() && !exchange.adds_screenshot(&exchanges[..index]) {
                exchanges[index].screenshot = String::new();
            }
        }

        while exchanges.len() > Self::PER_DELTA_MAX {
            let least_useful = Self::most_redundant(exchanges);
            exchanges.remove(least_useful.unwrap_or_default());
        }
    }

    /// The position of the last exchange without a screenshot that has the most others like it.
    fn most_redundant(exchanges: &[Self]) -> Option<usize> {
        let candidates =
            exchanges.iter().enumerate().filter(|(_, exchange)| !exchange.has_screenshot());
        let (position, _) = candidates.max_by_key(|(_, exchange)| {
            let same_outcome = exchanges.iter().filter(|other| other.is_same_failure(exchange));
            let same_signature =
                same_outcome.clone().filter(|other| other.signature() == exchange.signature());
            (same_signature.count(), same_outcome.count())
        })?;
        Some(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delta_keeps_few_screenshots_and_one_of_each_outcome() {
        let example = |step, outcome, screenshot: &str| Exchange {
            step: StepIndex(step),
            part: None,
            cause: String::new(),
            message: String::new(),
            outcome,
            at: Duration::ZERO,
            latency: Duration::ZERO,
            request: String::new(),
            answer: String::new(),
            error: String::new(),
            screenshot: screenshot.to_owned(),
        };
        let mut all = vec![example(0, Outcome::Timeout, ""); Exchange::PER_DELTA_MAX];
        all.extend([0, 0, 1, 2, 3, 4].map(|step| example(step, Outcome::Timeout, "t")));
        all.push(example(0, Outcome::Reset, "r"));

        Exchange::trim_to_limits(&mut all);

        let shown: String = all.iter().map(|it| &*it.screenshot).collect();
        assert_eq!((all.len(), &*shown), (Exchange::PER_DELTA_MAX, "ttttr"));
    }
}
