//! Ways to take a value from one response, the most stable first. Each is proved before it is returned.

use hyperscale_plan::CaptureFrom;

use super::index::{Leaf, Wanted};
use super::replay::Replay;
use crate::names::{is_id, is_number, looks_random, numbered_word, subject, words};
use crate::request::Slot;
use crate::text::{percent_decoded, quoted, variable};

/// Characters before a value by which a regular expression finds it.
const CONTEXT_CHARS: usize = 24;
/// Places of a value in a body that are tried.
const PLACES_MAX: usize = 5;

/// How a value is had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) from: Option<CaptureFrom>,
    pub(super) index: Option<&'static str>,
    /// A name for the capture.
    pub(super) name: String,
    /// The value. The variable without a name in it is the capture.
    pub(super) expr: String,
    pub(super) is_number: bool,
}

impl Found {
    pub(super) fn without_capture(expr: String) -> Self {
        Self { from: None, index: None, name: String::new(), expr, is_number: false }
    }

    fn new(from: CaptureFrom, name: &str, expr: String) -> Self {
        Self { from: Some(from), name: name.to_owned(), ..Self::without_capture(expr) }
    }

    /// The capture, if its first match is the value; or any match, if that `may_count`.
    fn proved(
        response: &Replay<'_>,
        from: CaptureFrom,
        (name, value): (&str, &str),
        may_count: bool,
    ) -> Option<Self> {
        match response.matches(&from).iter().position(|found| found == value)? {
            0 => Some(Self::new(from, name, variable(""))),
            at => may_count.then(|| Self {
                index: Some("all"),
                ..Self::new(from, name, format!("{}[{at}]", variable("")))
            }),
        }
    }
}

fn singular(word: &str) -> String {
    let word = words(word).concat();
    word.strip_suffix("ies")
        .map_or_else(|| word.trim_end_matches('s').to_owned(), |stem| format!("{stem}y"))
}

/// A name for a value: that of its field, or of what its path is about.
fn name_of(wanted: &Wanted) -> String {
    match wanted.slot {
        Slot::Url if !is_id(&wanted.name) && !looks_random(&wanted.name) => {
            format!("{}_id", singular(&wanted.name))
        }
        Slot::Url | Slot::Body if looks_random(&wanted.name) => "value".to_owned(),
        _ => wanted.name.clone(),
    }
}

/// The hidden field of a page that has the name and the value.
pub(super) fn hidden_field(page: &Replay<'_>, wanted: &Wanted) -> Option<Found> {
    let name = &wanted.name;
    if !page.exchange.text.contains(name.as_str()) || name.contains(['"', '\\']) {
        return None;
    }
    let from = CaptureFrom::Css(format!("input[type=hidden][name=\"{name}\"]"));
    Found::proved(page, from, (name, &wanted.value), true)
}

/// Whether an ID of a response and a short value are about the same kind of thing.
fn is_about(leaf: &Leaf, wanted: &Wanted, url: &str) -> bool {
    let stem = |name: &str| {
        singular(&words(name).split_last().map(|(_, rest)| rest.concat()).unwrap_or_default())
    };
    let path = url::Url::parse(url).map(|url| subject(url.path())).unwrap_or_default();
    let mut theirs = match stem(&leaf.key) {
        own if !own.is_empty() => vec![own],
        _ => path.split(' ').map(singular).collect(),
    };
    if stem(&leaf.key).is_empty()
        && !["", "data", "items", "results", "result", "content"].contains(&&*leaf.parent)
    {
        theirs = vec![singular(&leaf.parent)];
    }
    let ours = if wanted.slot == Slot::Url { singular(&wanted.name) } else { stem(&wanted.name) };
    is_id(&leaf.key)
        && (theirs.contains(&ours) || (ours.is_empty() && words(&leaf.key) == words(&wanted.name)))
}

fn in_json(response: &Replay<'_>, wanted: &Wanted, leaves: &[Leaf]) -> Option<Found> {
    let mut fitting = leaves
        .iter()
        .filter(|it| wanted.is_distinct() || is_about(it, wanted, response.exchange.asked()));
    fitting.find_map(|leaf| {
        let name = if words(&leaf.key).len() > 1 || !is_id(&leaf.key) {
            leaf.key.clone()
        } else {
            name_of(wanted)
        };
        let found = Found::proved(
            response,
            CaptureFrom::Json(leaf.path.clone()),
            (&name, &wanted.value),
            false,
        )?;
        Some(Found { is_number: leaf.is_number, ..found })
    })
}

/// The expression that cuts the value out of a URL, by the text before it.
fn cut_out(url: &str, wanted: &Wanted) -> Option<String> {
    let named = format!("{}{}", wanted.name, if wanted.slot == Slot::Url { '/' } else { '=' });
    let own =
        url.split_once(&wanted.value).filter(|_| wanted.is_distinct()).and_then(|(before, _)| {
            let start = before.get(..before.len().checked_sub(1)?)?.rfind(['/', '?', '&', ';'])?;
            Some(before[start + 1..].to_owned()).filter(|before| !looks_random(before))
        });
    [named].into_iter().chain(own).find_map(|before| cut_after(url, &before, &wanted.value))
}

fn cut_after(url: &str, before: &str, value: &str) -> Option<String> {
    let rest = url.split(before).nth(1)?;
    let end = rest.find(['/', '?', '&', ';']);
    let mut expr = format!("{}.split({})[1]", variable(""), quoted(before));
    expr.extend(end.map(|end| format!(".split({})[0]", quoted(&rest[end..=end]))));
    match &rest[..end.unwrap_or(rest.len())] {
        part if part == value => Some(expr),
        part => (percent_decoded(part)? == value).then(|| format!("url_decode({expr})")),
    }
}

fn in_head(response: &Replay<'_>, wanted: &Wanted) -> Option<Found> {
    let exchange = response.exchange;
    if exchange.is_redirected()
        && let Some(expr) = cut_out(exchange.url(), wanted)
    {
        return Some(Found::new(CaptureFrom::Url, "page", expr));
    }
    if exchange.is_redirected()
        && exchange.is_change()
        && wanted.slot == Slot::Url
        && let Some((word, number)) = numbered_word(&wanted.value)
        && let Some(expr) = cut_after(exchange.url(), &format!("/{word}"), number)
    {
        return Some(Found::new(CaptureFrom::Url, "page", format!("{} + {expr}", quoted(word))));
    }
    let mut headers =
        exchange.headers().filter(|(name, _)| !name.eq_ignore_ascii_case("set-cookie"));
    headers.find_map(|(name, line)| {
        let (name, from) =
            (name.to_ascii_lowercase(), CaptureFrom::Header(name.to_ascii_lowercase()));
        let expr = match line.split_once(' ') {
            _ if name == "location" => cut_out(line, wanted)?,
            _ if line == wanted.value && wanted.is_distinct() => variable(""),
            Some((_, token)) if token == wanted.value && wanted.is_distinct() => {
                format!("{}.split(\" \")[1]", variable(""))
            }
            _ => return None,
        };
        Found::proved(response, from, (&name, line), false).map(|found| Found { expr, ..found })
    })
}

/// The element of a page whose tag has the value at this place.
fn in_tag(response: &Replay<'_>, wanted: &Wanted, at: usize) -> Option<Found> {
    let text = &*response.exchange.text;
    let start = text[..at].rfind(['<', '>']).filter(|start| text[*start..].starts_with('<'))?;
    let tag = &text[start + 1..at + text[at..].find('>')?];
    let element = tag.split_whitespace().next()?;
    let name = tag
        .split_once(" name=")?
        .1
        .trim_start_matches(['"', '\''])
        .split(['"', '\'', ' '])
        .next()?;
    let from = CaptureFrom::Css(format!("{element}[name=\"{name}\"]"));
    Found::proved(response, from, (name, &wanted.value), true)
}

/// A regular expression of the text before a value, without the other made-up values in that.
fn after_context(text: &str, at: usize, spelled: &str) -> Option<String> {
    let before = &text[text.floor_char_boundary(at.saturating_sub(CONTEXT_CHARS * 4))..at];
    let line = before.rsplit(['\n', '\r']).next()?;
    let is_word = |c: char| c.is_ascii_alphanumeric();
    let made_up = line
        .split_inclusive(|c| !is_word(c))
        .rev()
        .position(|it| it.contains(|c: char| c.is_ascii_digit()));
    let kept: Vec<&str> =
        line.split_inclusive(|c| !is_word(c)).rev().take(made_up.unwrap_or(usize::MAX)).collect();
    let mut context = String::new();
    for word in kept.into_iter().take_while(|word| word.len() < CONTEXT_CHARS * 2) {
        if context.len() < CONTEXT_CHARS {
            context.insert_str(0, word);
        }
    }
    let class = match text[at + spelled.len()..].chars().next() {
        Some(end) if is_word(end) || spelled.contains(end) => return None,
        Some(end) if !end.is_whitespace() => format!("[^{}\\s]", regex::escape(&end.to_string())),
        _ => "\\S".to_owned(),
    };
    Some(format!("{}({class}+)", regex::escape(context.trim_start())))
        .filter(|_| !context.trim().is_empty() || text.trim() == spelled)
}

fn in_body(response: &Replay<'_>, wanted: &Wanted) -> Option<Found> {
    let (text, name) = (&*response.exchange.text, name_of(wanted));
    if !wanted.is_distinct() {
        // Only the first link of its form: another one is a choice of the user among lasting things.
        let from = CaptureFrom::Regex(format!("\\b{}(\\d+)\\b", regex::escape(&wanted.in_link()?)));
        return Found::proved(response, from, (&name, &wanted.value), false)
            .filter(|_| is_number(&wanted.value));
    }
    let spellings = wanted.spellings();
    let places = || {
        spellings
            .iter()
            .flat_map(|it| text.match_indices(&it.0).take(PLACES_MAX).map(move |(at, _)| (at, it)))
    };
    let by_regex = |may_count| {
        places().find_map(|(at, (spelled, decoder))| {
            let from = CaptureFrom::Regex(after_context(text, at, spelled)?);
            let found = Found::proved(response, from, (&name, spelled), may_count)?;
            Some(Found {
                expr: if decoder.is_empty() {
                    found.expr
                } else {
                    format!("{decoder}({})", found.expr)
                },
                ..found
            })
        })
    };
    places()
        .find_map(|(at, _)| in_tag(response, wanted, at))
        .or_else(|| by_regex(false))
        .or_else(|| by_regex(true))
}

pub(super) fn find(response: &Replay<'_>, wanted: &Wanted, leaves: &[Leaf]) -> Option<Found> {
    in_json(response, wanted, leaves)
        .or_else(|| in_head(response, wanted))
        .or_else(|| in_body(response, wanted))
}
