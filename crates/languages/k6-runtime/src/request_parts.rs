//! Groups the HTTP requests of scripts for the report.
//!
//! All requests of a script function belong to one step of the plan. A part of that step has the
//! statistics of one label, such as `GET /users/*`.

use std::collections::BTreeMap;

use hyperscale_metrics::{PathPatterns, Recorder, StepIndex, StepPartIndex};
use hyperscale_plan::Secrets;
use hyperscale_plan::limits::NAME_CHARS_MAX;

/// Longer URLs are not cached.
const URL_BYTES_MAX: usize = 1 << 10;
/// Maximum number of URLs whose part is cached.
const URLS_MAX: usize = 10_000;

/// Caches the parts of a workflow's requests on one core, so that labels are built only once.
#[derive(Debug)]
pub(crate) struct RequestParts {
    by_name_or_url: BTreeMap<String, Vec<CachedPart>>,
    masked_patterns: BTreeMap<String, String>,
    patterns: PathPatterns,
    secrets: Secrets,
}

#[derive(Debug)]
struct CachedPart {
    /// Several `script` steps of a YAML test can request the same URL.
    step: StepIndex,
    method: String,
    part: StepPartIndex,
}

impl RequestParts {
    pub(crate) fn new(secrets: &Secrets) -> Self {
        Self {
            by_name_or_url: BTreeMap::new(),
            masked_patterns: BTreeMap::new(),
            patterns: PathPatterns::default(),
            secrets: secrets.clone(),
        }
    }

    /// The part of a step to which a request belongs: by its name, or else by its URL pattern.
    pub(crate) fn find_or_add(
        &mut self,
        recorder: &mut Recorder,
        step: StepIndex,
        method: &str,
        url: &str,
        name: Option<&str>,
    ) -> StepPartIndex {
        let key = name.unwrap_or(url);
        if let Some(parts) = self.by_name_or_url.get(key)
            && let Some(cached) =
                parts.iter().find(|cached| cached.step == step && cached.method == method)
        {
            return cached.part;
        }

        let label = self.label(method, url, name);
        let part = recorder.part(step, &label);
        if self.by_name_or_url.len() < URLS_MAX && key.len() <= URL_BYTES_MAX {
            let parts = self.by_name_or_url.entry(key.to_owned()).or_default();
            parts.push(CachedPart { step, method: method.to_owned(), part });
        }
        part
    }

    fn label(&mut self, method: &str, url: &str, name: Option<&str>) -> String {
        let path = match name {
            Some(name) => self.secrets.mask_name(name),
            None => {
                let pattern = self.masked_pattern(url);
                self.patterns.fold(&pattern)
            }
        };
        let label = format!("{method} {path}");
        label.chars().filter(|c| !c.is_control()).take(NAME_CHARS_MAX).collect()
    }

    /// Masking costs about as much as a request, so URLs that differ only in IDs are masked once.
    fn masked_pattern(&mut self, url: &str) -> String {
        let pattern = url_pattern(url);
        if self.secrets.is_empty() {
            return pattern;
        }
        if let Some(masked) = self.masked_patterns.get(&pattern) {
            return masked.clone();
        }

        let masked = url_pattern(&self.secrets.mask(url));
        if self.masked_patterns.len() < URLS_MAX && pattern.len() <= URL_BYTES_MAX {
            self.masked_patterns.insert(pattern, masked.clone());
        }
        masked
    }
}

/// The path of a URL, with `*` for numbers and for IDs.
fn url_pattern(url: &str) -> String {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let path = rest.find('/').map_or("/", |at| &rest[at..]);
    let path = path.split(['?', '#']).next().unwrap_or("/");

    let segments = path.split('/').map(|segment| if is_id(segment) { "*" } else { segment });
    segments.collect::<Vec<_>>().join("/")
}

/// Whether a path segment is a number, a hash, or a UUID. Words such as `feed` or `e2e` are
/// hexadecimal too, so a hash needs a digit and at least eight characters.
fn is_id(segment: &str) -> bool {
    let digits = segment.chars().filter(char::is_ascii_digit).count();
    let is_hex = segment.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    digits > 0 && (digits == segment.len() || (is_hex && segment.len() >= 8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_that_request_the_same_url_have_separate_parts() {
        let mut recorder = Recorder::new(2, 0);
        let mut parts = RequestParts::new(&Secrets::default());
        let steps = [0, 1, 0, 1].map(StepIndex);

        let found =
            steps.map(|step| parts.find_or_add(&mut recorder, step, "GET", "http://h/cart", None));

        assert_eq!(found, steps.map(|step| recorder.part(step, "GET /cart")));
    }

    #[test]
    fn url_patterns_hide_ids_and_queries() {
        let rows = [
            ("http://h", "/"),
            ("http://h:8080/users/17/orders?page=3", "/users/*/orders"),
            ("http://h/3f2504e0-4f89-11d3-9a0c-0305e82c3301", "/*"),
            ("http://h/api/v2/feed", "/api/v2/feed"),
            ("http://h/", "/"),
        ];
        for (url, expected) in rows {
            assert_eq!(url_pattern(url), expected, "{url}");
        }
    }
}
