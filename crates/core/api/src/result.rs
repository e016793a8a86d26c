//! The result of a job as JSON, which the API serves and the history stores.

use hyperscale_results::JobResult;

/// Encodes a result, which can have millions of histogram buckets.
///
/// This function is not generic, so that the serializers get this crate's optimization level. A
/// source build does not optimize its callers.
///
/// # Errors
///
/// If the result has a value that JSON cannot represent.
#[inline(never)]
pub fn result_to_json(result: &JobResult) -> serde_json::Result<String> {
    serde_json::to_string(result)
}
