//! JSONPaths (RFC 9535). `serde_json_path` checks their syntax and evaluates filters, each on a
//! tree of only the value that it tests. All other selectors work on the text.

use hyperscale_document::json::Json;
use hyperscale_plan::expr::{NODES_MAX, Value};
use hyperscale_plan::units::shorten;

use super::search::{MATCHES_MAX, find_all, item, member, too_many_matches};
use super::syntax::{Segment, Selector, parse_segments, without_strings};
use super::{cost, value_within};
use crate::EvalError;
use crate::pattern_error::PatternError;
use crate::pattern_length::check_length;

/// The number of field names that a message lists.
const FIELDS_SHOWN_MAX: usize = 8;

/// A compiled path.
#[derive(Debug)]
pub struct JsonPath {
    segments: Vec<Segment>,
    is_singular: bool,
}

impl JsonPath {
    /// Compiles a path.
    ///
    /// # Errors
    ///
    /// A description of the syntax error or the exceeded limit.
    pub fn new(path: &str) -> Result<Self, PatternError> {
        check_length(path)?;
        let bare = without_strings(path);
        cost::check_cost(&bare)?;

        let rest = path.strip_prefix('$').ok_or(PatternError::MissingRoot)?;
        // serde_json_path 0.7.2 panics if the path ends within a Unicode escape.
        if let Some((_, digits)) = path.rsplit_once("\\u")
            && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
        {
            return Err(PatternError::UnterminatedName);
        }
        serde_json_path::JsonPath::parse(path).map_err(Box::new)?;

        let segments = parse_segments(rest).ok_or(PatternError::UnsupportedSelector)?;
        Ok(Self { segments, is_singular: cost::is_singular(&bare) })
    }

    /// Whether it has at most one match.
    #[must_use]
    pub const fn is_singular(&self) -> bool {
        self.is_singular
    }

    /// What the path finds: the value or null, or a list if it can match several.
    pub(crate) fn find(&self, json: Json<'_>) -> Result<Value, EvalError> {
        if self.is_singular {
            self.first(json)?.map_or(Ok(Value::Null), value_of)
        } else {
            list_of(&self.all(json)?)
        }
    }

    /// The first match. A path of names and indexes allocates nothing.
    pub(crate) fn first<'j>(&self, json: Json<'j>) -> Result<Option<Json<'j>>, EvalError> {
        if !self.is_singular {
            return Ok(self.all(json)?.first().copied());
        }
        let mut selectors = self.segments.iter().flat_map(|segment| &segment.selectors);
        Ok(selectors.try_fold(json, |json, selector| match selector {
            Selector::Name(name) => member(json, name),
            Selector::Index(index) => item(json, *index),
            Selector::All | Selector::Slice(_) | Selector::Filter(_) => None,
        }))
    }

    /// All matches.
    ///
    /// # Errors
    ///
    /// If the search would take too long or too much memory.
    pub fn all<'j>(&self, root: Json<'j>) -> Result<Vec<Json<'j>>, EvalError> {
        find_all(&self.segments, root)
    }
}

/// Converts one match to a value.
pub(crate) fn value_of(json: Json<'_>) -> Result<Value, EvalError> {
    let mut values_left = MATCHES_MAX;
    value_within(json, &mut values_left).ok_or_else(too_many_matches)
}

/// Converts matches to a list. Matches can be nested, so the list can be much larger than the text.
pub(crate) fn list_of(found: &[Json<'_>]) -> Result<Value, EvalError> {
    let mut values_left = NODES_MAX;
    let items: Option<Vec<Value>> =
        found.iter().map(|json| value_within(*json, &mut values_left)).collect();
    Ok(Value::List(items.ok_or_else(too_many_matches)?.into()))
}

/// Explains why a path found nothing: follows its names and indexes as far as they exist, and
/// describes what is there. The description contains no values, which could be credentials. It
/// becomes part of the error message of a failed capture.
pub(crate) fn describe_dead_end(path: &JsonPath, root: Json<'_>) -> String {
    let mut reached = root;
    let mut place = "$".to_owned();
    // A segment that descends begins with `..`, and so has no single place to describe.
    for segment in path.segments.iter().take_while(|segment| !segment.descends) {
        let (next, written) = match &segment.selectors[..] {
            [Selector::Name(name)] => (member(reached, name), format!(".{name}")),
            [Selector::Index(index)] => (item(reached, *index), format!("[{index}]")),
            _ => break,
        };
        let Some(next) = next else { break };
        reached = next;
        place.push_str(&written);
    }

    if reached.is_list() {
        return format!("`{place}` is a list of {}", reached.children().count());
    }
    if !reached.is_object() || reached.children().next().is_none() {
        return format!("`{place}` has no fields");
    }

    let mut names = reached.children().map(|(key, _)| format!("`{}`", shorten(&key.text())));
    let shown: Vec<String> = names.by_ref().take(FIELDS_SHOWN_MAX).collect();
    let more = if names.next().is_some() { " and more" } else { "" };
    format!("`{place}` has {}{more}", shown.join(", "))
}
