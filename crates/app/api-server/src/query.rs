//! Reads the query string of a request.

use axum::extract::Query as UrlQuery;
use axum::http::{StatusCode, Uri};
use hyperscale_api::Problem;
use serde::de::DeserializeOwned;

/// Parses the query string.
pub(crate) fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T, Problem> {
    UrlQuery::try_from_uri(uri).map(|UrlQuery(query)| query).map_err(|error| {
        let message = format!("invalid query: {}", error.body_text());
        Problem::new(StatusCode::BAD_REQUEST, "bad-query", &message)
    })
}

/// Whether a query has a switch, as `name`, `name=`, `name=true`, or `name=1`.
pub(crate) fn is_set(query: &str, name: &str) -> bool {
    let mut values = query.split('&').filter_map(|pair| pair.strip_prefix(name));
    values.any(|value| ["", "=", "=true", "=1"].contains(&value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_is_set_with_or_without_a_value() {
        for query in ["charts", "charts=true", "metrics&charts=1", "charts="] {
            assert!(is_set(query, "charts"), "{query}");
        }
        for query in ["", "charts=false", "charts=0", "chartsy"] {
            assert!(!is_set(query, "charts"), "{query}");
        }
    }
}
