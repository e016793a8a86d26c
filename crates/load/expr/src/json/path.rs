//! JSONPaths (RFC 9535). `serde_json_path` checks their syntax and evaluates filters, each on a
//! tree of only the value that it tests. All other selectors work on the text.

use std::borrow::Cow;
use std::cell::OnceCell;

use hyperscale_document::json::{Json, unescape};
use hyperscale_plan::expr::{NODES_MAX, Value};
use hyperscale_plan::units::shorten;
use serde_json::json;

use super::ranks::Ranks;
use super::value_within;
use crate::EvalError;
use crate::long_numbers::{self, Syntax};
use crate::pattern_error::PatternError;
use crate::pattern_length::check_length;

/// Deepest nesting in a path: the library's parser tries alternatives at each level.
const PATH_NESTING_MAX: usize = 6;
/// Maximum number of `..` in a path: each traverses all results of the previous one.
const DESCENTS_MAX: usize = 2;
/// Maximum product of the selector counts of all brackets, each of which can repeat a match.
const SELECTORS_MAX: usize = 64;
/// Values that a path may visit beyond two for each byte of the text, which one `..` never
/// exceeds: some tenths of a second, in which the core does nothing else.
const VISITS_MAX: usize = 4_000_000;
/// Maximum number of matches of one segment.
const FOUND_MAX: usize = 1 << 21;
/// The largest value that a filter tests: as a tree it takes up to thirty times as much memory.
const TREE_BYTES_MAX: usize = 2 << 20;
/// Bytes of a tree that cost as much as a visit.
const TREE_BYTES_PER_VISIT: usize = 4;

/// The number of field names that a message lists.
const FIELDS_SHOWN_MAX: usize = 8;

/// A compiled path.
#[derive(Debug)]
pub struct JsonPath {
    segments: Vec<Segment>,
    is_singular: bool,
}

#[derive(Debug)]
struct Segment {
    /// Whether it begins with `..`.
    descends: bool,
    selectors: Vec<Selector>,
}

#[derive(Debug)]
enum Selector {
    Name(String),
    All,
    Index(i64),
    Slice([Option<i64>; 3]),
    Filter(Filter),
}

/// A filter, as a path over `[root, [value], long literals]`.
#[derive(Debug)]
struct Filter {
    path: serde_json_path::JsonPath,
    reads_root: bool,
    descents: usize,
    /// The numbers in the filter that are too long for floating point.
    long_literals: Vec<String>,
    /// Whether both sides of a comparison can be long numbers.
    needs_ranks: bool,
}

/// The characters of a path that are outside quotes, each with the number of brackets around it.
fn unquoted(text: &str) -> impl Iterator<Item = (usize, char, usize)> {
    let (mut quote, mut is_escaped, mut depth) = (None, false, 0usize);
    text.char_indices().filter_map(move |(at, c)| {
        match (quote, c) {
            (Some(_), _) if is_escaped => is_escaped = false,
            (Some(_), '\\') => is_escaped = true,
            (Some(end), c) if c == end => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            (None, '[' | '(') => {
                depth += 1;
                return Some((at, c, depth - 1));
            }
            (None, _) => {
                depth = depth.saturating_sub(usize::from(matches!(c, ']' | ')')));
                return Some((at, c, depth));
            }
        }
        None
    })
}

/// Rejects paths that could block a core for long. Returns whether the path has at most one match.
fn check_cost(path: &str) -> Result<bool, PatternError> {
    let mut bare = String::new();
    // Selectors of each bracket that is open; none for parentheses.
    let mut open: Vec<usize> = Vec::new();
    let (mut selectors, mut negations) = (1usize, 0);
    for (_, c, _) in unquoted(path) {
        bare.push(c);
        match (c, open.last_mut()) {
            ('[', _) => open.push(1),
            ('(', _) => open.push(0),
            ('!', _) => negations += 1,
            (',', Some(count)) if *count > 0 => *count += 1,
            (']' | ')', Some(count)) => {
                selectors = selectors.saturating_mul((*count).max(1));
                open.pop();
                negations = 0;
            }
            _ => {}
        }
        if open.len() + negations > PATH_NESTING_MAX {
            return Err(PatternError::NestedTooDeeply);
        }
    }
    let descents = bare.matches("..").count();
    if descents > DESCENTS_MAX {
        return Err(PatternError::TooManyDescents { max: DESCENTS_MAX });
    }
    if selectors > SELECTORS_MAX {
        return Err(PatternError::TooManySelectors { max: SELECTORS_MAX });
    }
    // In a filter, such a path would be evaluated again for each tested value.
    let is_costly = |path: &str| {
        let end = path.find([' ', ')', '&', '|', '=', '<', '>']).unwrap_or(path.len());
        path[..end].contains(['*', ':', '?']) || path[..end].contains("..")
    };
    if bare.split('$').skip(2).any(is_costly) {
        return Err(PatternError::CostlyFilter);
    }
    Ok(!bare.contains(['*', '?', ':', ',']) && descents == 0)
}

impl Selector {
    /// Reads a selector that the library has accepted.
    fn read(text: &str) -> Option<Self> {
        let text = text.trim();
        Some(match text.chars().next()? {
            '*' => Self::All,
            '"' | '\'' => Self::Name(unescape(text.get(1..text.len() - 1)?).into_owned()),
            '?' => {
                let roots = unquoted(text).filter(|(_, c, _)| *c == '$');
                let roots: Vec<usize> = roots.map(|(at, ..)| at).collect();
                let mut filter = text.to_owned();
                roots.iter().rev().for_each(|at| filter.insert_str(at + 1, "[0]"));

                let mut long_literals = Vec::new();
                let filter = long_numbers::replace(&filter, Syntax::Json, |number| {
                    long_literals.push(number.to_owned());
                    format!("$[2][{}]", long_literals.len() - 1)
                });

                let bare: String = unquoted(text).map(|(_, c, _)| c).collect();
                let compares_fields =
                    bare.split(['&', '|']).any(|term| term.matches('@').count() > 1);
                Self::Filter(Filter {
                    path: serde_json_path::JsonPath::parse(&format!("$[1][{filter}]")).ok()?,
                    reads_root: !roots.is_empty(),
                    descents: bare.matches("..").count(),
                    needs_ranks: compares_fields || !roots.is_empty() || !long_literals.is_empty(),
                    long_literals,
                })
            }
            _ if text.contains(':') => {
                let mut bounds = text.split(':').map(|bound| bound.trim().parse().ok());
                Self::Slice(std::array::from_fn(|_| bounds.next().flatten()))
            }
            _ => Self::Index(text.parse().ok()?),
        })
    }
}

/// The segments after the `$` of a path that the library has accepted.
fn segments(mut rest: &str) -> Option<Vec<Segment>> {
    let mut segments = Vec::new();
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Some(segments);
        }
        let descends = rest.starts_with("..");
        rest = rest.trim_start_matches('.').trim_ascii_start();
        let mut selectors = Vec::new();
        if rest.starts_with('[') {
            let mut start = 1;
            for (at, c, depth) in unquoted(rest) {
                if matches!((c, depth), (',', 1) | (']', 0)) {
                    selectors.push(Selector::read(&rest[start..at])?);
                    start = at + 1;
                    if depth == 0 {
                        break;
                    }
                }
            }
            rest = &rest[start..];
        } else {
            let end = rest.find(|c: char| matches!(c, '.' | '[') || c.is_ascii_whitespace());
            let name;
            (name, rest) = rest.split_at(end.unwrap_or(rest.len()));
            selectors.push(if name == "*" { Selector::All } else { Selector::Name(name.into()) });
        }
        segments.push(Segment { descends, selectors });
    }
}

impl JsonPath {
    /// Compiles a path.
    ///
    /// # Errors
    ///
    /// A description of the syntax error or the exceeded limit.
    pub fn new(path: &str) -> Result<Self, PatternError> {
        check_length(path)?;
        let is_singular = check_cost(path)?;
        let Some(rest) = path.strip_prefix('$') else {
            return Err(PatternError::MissingRoot);
        };
        // serde_json_path 0.7.2 panics at this.
        if path
            .rsplit_once("\\u")
            .is_some_and(|(_, end)| end.bytes().all(|it| it.is_ascii_hexdigit()))
        {
            return Err(PatternError::UnterminatedName);
        }
        serde_json_path::JsonPath::parse(path).map_err(Box::new)?;
        let segments = segments(rest).ok_or(PatternError::UnsupportedSelector)?;
        Ok(Self { segments, is_singular })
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
        let visits = VISITS_MAX + 2 * root.text().len();
        let mut search = Search {
            root,
            found: vec![root],
            visits,
            trees: serde_json::Value::Null,
            ranks: OnceCell::new(),
        };
        for segment in &self.segments {
            for json in std::mem::take(&mut search.found) {
                search.apply(segment, json)?;
            }
        }
        Ok(search.found)
    }
}

fn too_many() -> EvalError {
    EvalError("the JSONPath finds too many values".to_owned())
}

/// Converts one match to a value.
pub(crate) fn value_of(json: Json<'_>) -> Result<Value, EvalError> {
    value_within(json, &mut { FOUND_MAX }).ok_or_else(too_many)
}

/// Converts matches to a list. Matches can be nested, so the list can be much larger than the text.
pub(crate) fn list_of(found: &[Json<'_>]) -> Result<Value, EvalError> {
    let mut left = NODES_MAX;
    let items: Option<Vec<Value>> =
        found.iter().map(|json| value_within(*json, &mut left)).collect();
    Ok(Value::List(items.ok_or_else(too_many)?.into()))
}

/// Describes the last value that a path reaches by names and positions. The description has no
/// values, which could be credentials.
pub(crate) fn describe_dead_end(path: &JsonPath, root: Json<'_>) -> String {
    let mut reached = root;
    let mut place = "$".to_owned();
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

/// Of several members with one name, the last counts, as in JavaScript.
fn member<'j>(json: Json<'j>, name: &str) -> Option<Json<'j>> {
    let members = json.is_object().then(|| json.children())?;
    members.filter(|(key, _)| key.is(name)).map(|(_, value)| value).last()
}

fn item(json: Json<'_>, index: i64) -> Option<Json<'_>> {
    let mut items = json.is_list().then(|| json.children())?;
    let steps = usize::try_from(index.unsigned_abs()).ok()?;
    let steps = if index < 0 { items.clone().count().checked_sub(steps)? } else { steps };
    items.nth(steps).map(|(_, item)| item)
}

/// The indexes of a slice (RFC 9535, section 2.3.4.2.2).
fn slice([start, end, step]: [Option<i64>; 3], length: usize) -> impl Iterator<Item = usize> {
    let (length, step) = (i64::try_from(length).unwrap_or(i64::MAX), step.unwrap_or(1));
    let (low, high) = if step < 0 { (-1, length - 1) } else { (0, length) };
    let bound = |at: i64| if at < 0 { at + length } else { at }.clamp(low, high);
    let (first, last) = if step < 0 { (high, low) } else { (low, high) };
    let (start, end) = (start.map_or(first, bound), end.map_or(last, bound));
    std::iter::successors(Some(start), move |at| at.checked_add(step))
        .take_while(move |at| step.signum() * (end - at) > 0)
        .filter_map(|at| usize::try_from(at).ok())
}

struct Search<'j> {
    root: Json<'j>,
    found: Vec<Json<'j>>,
    /// How many more values may be visited.
    visits: usize,
    /// The input of filters: `[root, [value], long literals]`.
    trees: serde_json::Value,
    ranks: OnceCell<Ranks>,
}

impl<'j> Search<'j> {
    fn spend(&mut self, visits: usize) -> Result<(), EvalError> {
        let why = "the JSON is too large or too deep for this JSONPath";
        self.visits = self.visits.checked_sub(visits).ok_or_else(|| EvalError(why.to_owned()))?;
        Ok(())
    }

    fn apply(&mut self, segment: &Segment, json: Json<'j>) -> Result<(), EvalError> {
        let mut count = 0;
        for selector in &segment.selectors {
            match selector {
                Selector::Name(name) => self.found.extend(member(json, name)),
                Selector::Index(index) => self.found.extend(item(json, *index)),
                Selector::All => {
                    self.found.extend(json.children().take(FOUND_MAX + 1).map(|(_, child)| child));
                }
                Selector::Slice(_) if !json.is_list() => {}
                Selector::Slice(bounds) => {
                    let items = json.children().take(FOUND_MAX + 1).map(|(_, item)| item);
                    let items: Vec<Json<'j>> = items.collect();
                    if items.len() > FOUND_MAX {
                        return Err(too_many());
                    }
                    self.found.extend(slice(*bounds, items.len()).map(|at| items[at]));
                }
                Selector::Filter(filter) => {
                    for (_, child) in json.children() {
                        if self.passes(filter, child)? {
                            self.found.push(child);
                        }
                    }
                }
            }
            if self.found.len() > FOUND_MAX {
                return Err(too_many());
            }
        }
        for (_, child) in json.children() {
            count += 1;
            if segment.descends && (child.is_list() || child.is_object()) {
                self.apply(segment, child)?;
            }
        }
        self.spend((count + 1) * segment.selectors.len())
    }

    fn passes(&mut self, filter: &Filter, json: Json<'_>) -> Result<bool, EvalError> {
        if self.trees.is_null() {
            self.trees = json!([null, [null], null]);
        }
        if filter.reads_root && self.trees[0].is_null() {
            self.trees[0] = self.tree(filter, self.root)?;
        }
        let tree = self.tree(filter, json)?;
        if filter.descents > 1 {
            self.spend(visits(&tree, 1))?;
        }
        self.trees[1][0] = tree;
        self.trees[2] = filter.long_literals.iter().map(|number| self.substitute(number)).collect();
        Ok(!filter.path.query(&self.trees).is_empty())
    }

    fn substitute(&self, long_number: &str) -> f64 {
        self.ranks.get_or_init(|| Ranks::of(self.root.text())).substitute(long_number)
    }

    fn tree(&mut self, filter: &Filter, json: Json<'_>) -> Result<serde_json::Value, EvalError> {
        let text = json.text();
        if text.len() > TREE_BYTES_MAX {
            let why =
                format!("a filter of a JSONPath tests values of up to {TREE_BYTES_MAX} bytes");
            return Err(EvalError(why));
        }
        self.spend(1 + text.len() / TREE_BYTES_PER_VISIT)?;

        let text: Cow<'_, str> = if filter.needs_ranks {
            let substitute = |number: &str| format!("{:.0}", self.substitute(number));
            long_numbers::replace(text, Syntax::Json, substitute).into()
        } else {
            text.into()
        };
        serde_json::from_str(&text).map_err(|error| {
            EvalError(format!("a filter of a JSONPath cannot read a value: {error}"))
        })
    }
}

/// Two `..` visit each value at most once for each value around it.
fn visits(json: &serde_json::Value, depth: usize) -> usize {
    let below = |value| visits(value, depth + 1);
    depth
        + match json {
            serde_json::Value::Array(items) => items.iter().map(below).sum(),
            serde_json::Value::Object(fields) => fields.values().map(below).sum(),
            _ => 0,
        }
}
