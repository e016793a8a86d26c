//! The size limit for the values that workflows publish, which messages carry to other workflows.

use std::collections::BTreeMap;

use hyperscale_model::{EndStatus, FailureCause};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{CONTEXT_BYTES_MAX, Context};
use serde::Serialize;

/// A workflow's values would exceed the limit on the data that a job may publish.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the workflow publishes too much data ({}); the published values of a job are limited to \
     {} KiB in total: capture less, or set a smaller `limit` for `publish`",
    .names.join(", "),
    CONTEXT_BYTES_MAX >> 10
)]
pub struct PublishLimitError {
    /// The names of the values that the workflow tried to publish.
    names: Vec<String>,
}

/// Checks that newly published values fit the limit together with the earlier ones.
///
/// # Errors
///
/// If there are new values, and the encoded size of all values exceeds [`CONTEXT_BYTES_MAX`].
pub fn check_published(
    before: &Context,
    published: &BTreeMap<String, Value>,
) -> Result<(), PublishLimitError> {
    let total_bytes = encoded_size(before).saturating_add(encoded_size(published));
    if published.is_empty() || total_bytes <= CONTEXT_BYTES_MAX {
        return Ok(());
    }

    Err(PublishLimitError { names: published.keys().cloned().collect() })
}

/// The size of a value in a message. A value that cannot be encoded exceeds any limit.
fn encoded_size(value: &impl Serialize) -> usize {
    crate::encode_value(value).map_or(usize::MAX, |bytes| bytes.len())
}

/// The final status and values of a workflow. It fails, without values, if they exceed the limit.
#[must_use]
pub fn enforce_publish_limit(
    status: EndStatus,
    before: &Context,
    published: BTreeMap<String, Value>,
) -> (EndStatus, BTreeMap<String, Value>) {
    match check_published(before, &published) {
        Ok(()) => (status, published),
        Err(error) => {
            let cause = FailureCause::Test { message: error.to_string(), abort: None };
            (EndStatus::Failed { cause }, BTreeMap::new())
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::WorkflowIndex;

    use super::*;

    #[test]
    fn published_values_are_limited_in_total_and_the_error_gives_advice() {
        let layer =
            |kib: usize| BTreeMap::from([("ids".to_owned(), Value::text(&"x".repeat(kib << 10)))]);
        let before = Context { layers: [(WorkflowIndex(0), layer(300))].into() };

        assert_eq!(check_published(&before, &layer(200)), Ok(()));
        assert_eq!(check_published(&before, &BTreeMap::new()), Ok(()));
        let refused = check_published(&before, &layer(300)).unwrap_err().to_string();
        assert!(refused.contains("ids") && refused.contains("512 KiB"), "{refused}");
    }
}
