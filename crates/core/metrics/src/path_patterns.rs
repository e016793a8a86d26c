//! Folds the names of requests that differ only in an ID or a slug, such as `GET /posts/hello-world`.
//!
//! No single name shows whether a segment is an ID, so a segment becomes `*` once it has taken many
//! values after the same prefix. A worker folds the names from then on, which bounds their number.
//! At the end of a run, [`PartRenames`] also folds the names that it has reported until then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A segment with this many values is a parameter, if those look like IDs or follow a collection.
const IDS_MIN: usize = 20;
/// Other words need this many, because they may be the resources of a large API.
const WORDS_MIN: usize = 50;
/// The segments after further prefixes are not folded.
const PREFIXES_MAX: usize = 2_000;

/// The values that the segments of paths have taken.
#[derive(Debug, Default)]
pub struct PathPatterns {
    by_prefix: BTreeMap<String, SegmentValues>,
}

#[derive(Debug, Default)]
struct SegmentValues {
    /// Values that consist of letters, such as `orders`.
    words: BTreeSet<String>,
    ids: BTreeSet<String>,
}

impl SegmentValues {
    /// Counts a value, unless the segment is already known to be a parameter. Returns whether it is.
    fn observe(&mut self, prefix: &str, value: &str) -> bool {
        let is_word = value.chars().all(char::is_alphabetic);
        let follows_collection = prefix.ends_with("s/");
        let (values, limit) = match (is_word, follows_collection) {
            (true, false) => (&mut self.words, WORDS_MIN),
            (true, true) => (&mut self.words, IDS_MIN),
            (false, _) => (&mut self.ids, IDS_MIN),
        };

        if values.len() < limit && !value.is_empty() {
            values.insert(value.to_owned());
            return false;
        }
        !value.is_empty()
    }
}

impl PathPatterns {
    /// Counts the segments of a name, and returns it with `*` for each known parameter. Any text
    /// before the path, such as the method, stays. A query is one more segment.
    pub fn fold(&mut self, name: &str) -> String {
        let Some((method, address)) = name.split_once('/') else { return name.to_owned() };
        let (path, query) = address.split_once('?').map_or((address, None), |(p, q)| (p, Some(q)));
        let segments = path.split('/').map(|segment| ('/', segment));

        let mut folded = String::new();
        for (separator, value) in segments.chain(query.map(|query| ('?', query))) {
            folded.push(separator);
            let is_parameter = self.observe(&folded, value);
            folded.push_str(if is_parameter { "*" } else { value });
        }
        format!("{method}{folded}")
    }

    fn observe(&mut self, prefix: &str, value: &str) -> bool {
        if let Some(values) = self.by_prefix.get_mut(prefix) {
            return values.observe(prefix, value);
        }
        self.by_prefix.len() < PREFIXES_MAX
            && self.by_prefix.entry(prefix.to_owned()).or_default().observe(prefix, value)
    }
}

/// New names for the parts of steps.
#[derive(Debug, Default)]
pub struct PartRenames(BTreeMap<Arc<str>, Arc<str>>);

impl PartRenames {
    /// Folds all names of a run. Their order does not matter.
    #[must_use]
    pub fn of(names: &BTreeSet<Arc<str>>) -> Self {
        let mut patterns = PathPatterns::default();
        let mut folded = Vec::new();

        // Folding one segment joins the values of the next, so this repeats until nothing changes.
        loop {
            let next: Vec<String> = names.iter().map(|name| patterns.fold(name)).collect();
            if next == folded {
                break;
            }
            folded = next;
        }

        let changed = names.iter().zip(folded).filter(|(name, folded)| ***name != **folded);
        Self(changed.map(|(name, folded)| (Arc::clone(name), folded.into())).collect())
    }

    /// Whether all names stay.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces a name if it has a new one.
    pub fn apply<Name: AsRef<str> + for<'a> From<&'a str>>(&self, name: &mut Name) {
        if let Some(new) = self.0.get(name.as_ref()) {
            *name = Name::from(&**new);
        }
    }
}

/// Metrics that have the names of parts.
pub trait RenameParts {
    /// Renames the parts, and merges those that then have the same name.
    fn rename_parts(&mut self, renames: &PartRenames);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The distinct names that remain of `count` names, and of some `others`.
    fn folded(count: u8, name: impl Fn(&str) -> String, others: &[&str]) -> Vec<String> {
        let word = |number: u8| {
            String::from_iter([number / 26, number % 26].map(|n| char::from(b'a' + n)))
        };
        let generated = (0..count).map(|number| name(&word(number)).into());
        let names: BTreeSet<Arc<str>> =
            generated.chain(others.iter().map(|&it| it.into())).collect();

        let renames = PartRenames::of(&names);
        let renamed = names.iter().map(|name| {
            let mut name = name.to_string();
            renames.apply(&mut name);
            name
        });
        renamed.collect::<BTreeSet<_>>().into_iter().collect()
    }

    #[test]
    fn slugs_and_prefixed_ids_become_one_name_beside_fixed_routes() {
        let slugs = folded(30, |word| format!("GET /blog/post-{word}"), &["GET /blog/archive"]);
        let urns = folded(30, |word| format!("GET /items/urn:{word}/parts/p_{word}"), &[]);
        let users = folded(30, |word| format!("GET /users/{word}"), &["GET /users/"]);

        assert_eq!(slugs, ["GET /blog/*", "GET /blog/archive"]);
        assert_eq!(urns, ["GET /items/*/parts/*"]);
        assert_eq!(users, ["GET /users/", "GET /users/*"]);
    }

    #[test]
    fn a_query_is_folded_without_its_path() {
        let names = folded(30, |word| format!("GET /search?q={word}"), &["GET /cart"]);

        assert_eq!(names, ["GET /cart", "GET /search?*"]);
    }

    #[test]
    fn the_resources_of_an_api_and_a_few_slugs_keep_their_names() {
        assert_eq!(folded(40, |word| format!("GET /api/{word}"), &[]).len(), 40);
        assert_eq!(folded(12, |word| format!("GET /blog/post-{word}"), &[]).len(), 12);
    }

    #[test]
    fn a_worker_reports_enough_names_for_all_of_them_to_be_folded() {
        let mut worker = PathPatterns::default();
        let reported: BTreeSet<Arc<str>> =
            (0..5_000).map(|number| worker.fold(&format!("GET /p/inv_{number}")).into()).collect();

        assert_eq!(reported.len(), IDS_MIN + 1);
        assert_eq!(PartRenames::of(&reported).0.len(), IDS_MIN);
    }
}
