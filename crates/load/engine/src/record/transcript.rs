//! Support for transcripts, which show a test's log lines and, for debugging, every request with
//! its response.

use hyperscale_plan::WholeExchange;
use hyperscale_plan::credentials::Redactor;
use hyperscale_plan::expr::Value;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keep, KeptResponse, readable_body};

/// A transcript shows every response, even if the test does not read it.
pub(crate) const KEEP: Keep = Keep::All(KEPT_BYTES_MAX);

/// Longer values of variables are truncated.
const VARIABLE_BYTES_MAX: usize = 1 << 10;

/// The variables that have a value, as masked and truncated JSON.
pub(crate) fn variables(
    names: &[String],
    values: &[Option<Value>],
    redactor: &Redactor,
) -> Vec<(String, String)> {
    let named = names.iter().zip(values);
    named
        .filter_map(|(name, value)| {
            let text = value.as_ref()?.json_text();
            Some((name.clone(), redactor.mask_truncated(text.as_bytes(), VARIABLE_BYTES_MAX)))
        })
        .collect()
}

/// Returns a request with the head and the whole readable body of its response.
pub(crate) fn whole(request: Vec<u8>, kept: &KeptResponse) -> WholeExchange {
    let body = readable_body(kept).0.into_owned();
    WholeExchange { request, url: kept.url.clone(), head: kept.head.clone(), body }
}
