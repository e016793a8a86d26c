//! Finds all matches of a JSONPath, within limits on time and memory.
//!
//! Time is counted in *visits* of JSON values. Selectors work on the text of the document. Only
//! filters need a *tree*, the `serde_json::Value` on which the library evaluates them.

use std::borrow::Cow;
use std::cell::OnceCell;

use hyperscale_document::json::Json;
use serde_json::json;

use super::ranks::Ranks;
use super::syntax::{Filter, Segment, Selector};
use crate::EvalError;
use crate::long_numbers::{self, Syntax};

/// The visits that a path gets in addition to two per byte of the document, which are enough for
/// one `..`. They take some tenths of a second, in which the core does nothing else.
const VISITS_MAX: usize = 4_000_000;
/// Maximum number of matches of one segment.
pub(super) const MATCHES_MAX: usize = 1 << 21;
/// The largest value that a filter tests: as a tree it takes up to thirty times as much memory.
const TREE_BYTES_MAX: usize = 2 << 20;
/// Bytes of a tree that cost as much as a visit.
const TREE_BYTES_PER_VISIT: usize = 4;

/// Applies each segment to all matches of the previous one.
pub(super) fn find_all<'j>(
    segments: &[Segment],
    root: Json<'j>,
) -> Result<Vec<Json<'j>>, EvalError> {
    let mut search = Search {
        root,
        found: vec![root],
        visits_left: VISITS_MAX + 2 * root.text().len(),
        filter_input: serde_json::Value::Null,
        ranks: OnceCell::new(),
    };

    for segment in segments {
        for json in std::mem::take(&mut search.found) {
            search.apply_segment(segment, json)?;
        }
    }
    Ok(search.found)
}

struct Search<'j> {
    root: Json<'j>,
    /// The matches of the current segment so far.
    found: Vec<Json<'j>>,
    visits_left: usize,
    /// `[root, [value], long literals]`, or null before the first filter. It is reused, so that the
    /// root is parsed at most once.
    filter_input: serde_json::Value,
    /// Substitutes for numbers that are too long to be compared exactly as `f64`.
    ranks: OnceCell<Ranks>,
}

impl<'j> Search<'j> {
    /// Collects the matches among the children of `json`, and for `..` among all its descendants.
    fn apply_segment(&mut self, segment: &Segment, json: Json<'j>) -> Result<(), EvalError> {
        for selector in &segment.selectors {
            self.apply_selector(selector, json)?;
            if self.found.len() > MATCHES_MAX {
                return Err(too_many_matches());
            }
        }

        let mut children = 0;
        for (_, child) in json.children() {
            children += 1;
            if segment.descends && (child.is_list() || child.is_object()) {
                self.apply_segment(segment, child)?;
            }
        }

        // Each selector may have scanned the value and all its children.
        self.spend((children + 1) * segment.selectors.len())
    }

    /// Collects the children of `json` that a selector matches.
    fn apply_selector(&mut self, selector: &Selector, json: Json<'j>) -> Result<(), EvalError> {
        // One child beyond the limit is enough to detect that the limit is exceeded.
        let limited_children = || json.children().take(MATCHES_MAX + 1).map(|(_, child)| child);

        match selector {
            Selector::Name(name) => self.found.extend(member(json, name)),
            Selector::Index(index) => self.found.extend(item(json, *index)),
            Selector::All => self.found.extend(limited_children()),
            Selector::Slice(_) if !json.is_list() => {}
            Selector::Slice(slice) => {
                // A slice can count from the end or run backward, so it needs the whole list.
                let items: Vec<Json<'j>> = limited_children().collect();
                if items.len() > MATCHES_MAX {
                    return Err(too_many_matches());
                }
                self.found.extend(slice.indexes(items.len()).map(|index| items[index]));
            }
            Selector::Filter(filter) => {
                for (_, child) in json.children() {
                    if self.passes_filter(filter, child)? {
                        self.found.push(child);
                    }
                }
            }
        }
        Ok(())
    }

    fn passes_filter(&mut self, filter: &Filter, json: Json<'_>) -> Result<bool, EvalError> {
        if self.filter_input.is_null() {
            self.filter_input = json!([null, [null], null]);
        }
        if filter.reads_root && self.filter_input[Filter::ROOT].is_null() {
            self.filter_input[Filter::ROOT] = self.build_tree(filter, self.root)?;
        }

        let tree = self.build_tree(filter, json)?;
        if filter.descents > 1 {
            self.spend(double_descent_visits(&tree, 1))?;
        }

        self.filter_input[Filter::VALUE][0] = tree;
        self.filter_input[Filter::LITERALS] =
            filter.long_literals.iter().map(|number| self.substitute(number)).collect();
        Ok(!filter.path.query(&self.filter_input).is_empty())
    }

    fn substitute(&self, long_number: &str) -> f64 {
        self.ranks.get_or_init(|| Ranks::of(self.root.text())).substitute(long_number)
    }

    fn build_tree(
        &mut self,
        filter: &Filter,
        json: Json<'_>,
    ) -> Result<serde_json::Value, EvalError> {
        let text = json.text();
        if text.len() > TREE_BYTES_MAX {
            let message = format!("a JSONPath filter tests values of up to {TREE_BYTES_MAX} bytes");
            return Err(EvalError(message));
        }
        self.spend(1 + text.len() / TREE_BYTES_PER_VISIT)?;

        let text: Cow<'_, str> = if filter.needs_ranks {
            let substitute = |number: &str| format!("{:.0}", self.substitute(number));
            long_numbers::replace(text, Syntax::Json, substitute).into()
        } else {
            text.into()
        };
        serde_json::from_str(&text)
            .map_err(|error| EvalError(format!("a JSONPath filter cannot read a value: {error}")))
    }

    fn spend(&mut self, visits: usize) -> Result<(), EvalError> {
        let message = "the JSON is too large or too deep for this JSONPath";
        self.visits_left =
            self.visits_left.checked_sub(visits).ok_or_else(|| EvalError(message.to_owned()))?;
        Ok(())
    }
}

/// Returns a member of an object. If a name occurs twice, the last one counts, as in JavaScript.
pub(super) fn member<'j>(json: Json<'j>, name: &str) -> Option<Json<'j>> {
    if !json.is_object() {
        return None;
    }
    json.children().filter(|(key, _)| key.is(name)).map(|(_, value)| value).last()
}

/// Returns an item of a list. A negative index counts from the end.
pub(super) fn item(json: Json<'_>, index: i64) -> Option<Json<'_>> {
    if !json.is_list() {
        return None;
    }

    let mut items = json.children();
    let distance = usize::try_from(index.unsigned_abs()).ok()?;
    let position = if index < 0 { items.clone().count().checked_sub(distance)? } else { distance };
    items.nth(position).map(|(_, item)| item)
}

pub(super) fn too_many_matches() -> EvalError {
    EvalError("the JSONPath finds too many values".to_owned())
}

/// Returns the cost of a filter with two `..`, which visit each value once per level above it.
fn double_descent_visits(json: &serde_json::Value, depth: usize) -> usize {
    let visits_of_child = |child| double_descent_visits(child, depth + 1);
    let visits_below: usize = match json {
        serde_json::Value::Array(items) => items.iter().map(visits_of_child).sum(),
        serde_json::Value::Object(fields) => fields.values().map(visits_of_child).sum(),
        _ => 0,
    };
    depth + visits_below
}
