//! Ways to extract a value from one recorded response, most stable first. Each is tried on it
//! before it is returned.

use hyperscale_plan::CaptureFrom;

use super::extraction::{Cut, Extraction};
use super::index::{Index, Leaf, attribute};
use super::response::Response;
use super::value::{RequestValue, entity, singular};
use crate::names::{is_id_name, is_number, looks_random, numbered_word, path_summary, words};
use crate::recording::select::Exchange;
use crate::text::Slot;

/// Length of the preceding context that anchors a regular expression.
const CONTEXT_CHARS: usize = 24;
/// Maximum number of occurrences of a value that are tried in one body.
const OCCURRENCES_MAX: usize = 5;

/// The last words of names whose values a server counts up.
const COUNTERS: [&str; 7] = ["etag", "number", "rev", "revision", "seq", "sequence", "version"];

/// The search for one value in one response.
pub(super) struct Search<'s> {
    pub(super) exchange: &'s Exchange<'s>,
    pub(super) response: &'s Response<'s>,
    pub(super) wanted: &'s RequestValue,
}

/// The hidden field of a page that has a name and a value.
pub(super) fn hidden_field(page: &Response<'_>, name: &str, value: &str) -> Option<Extraction> {
    let from = CaptureFrom::Css(format!("input[type=hidden][name=\"{name}\"]"));
    let found = Extraction::new(from, name, true).located(page, value)?;
    // A word tells one of several forms from the others, wherever that form is next time.
    let is_made_up = value.contains(|c: char| c.is_ascii_digit()) || looks_random(value);
    (!name.contains(['"', '\\']) && (found.is_first() || is_made_up)).then_some(found)
}

/// The steps that cut out what follows a text in a URL.
fn cuts_after(url: &str, before: &str) -> Option<Vec<Cut>> {
    let rest = url.split(before).nth(1)?;
    let end = rest.find(['/', '?', '&', ';', '#']);
    let mut cuts = vec![Cut::Part(before.to_owned(), 1)];
    cuts.extend(end.map(|end| Cut::Part(rest[end..=end].to_owned(), 0)));
    cuts.extend(
        rest[..end.unwrap_or(rest.len())].contains('%').then_some(Cut::Decode("url_decode")),
    );
    Some(cuts)
}

/// A regular expression anchored on the text before a value, up to any other generated value.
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

impl Search<'_> {
    /// Names the value after its field, or after the preceding path segment.
    fn name(&self) -> String {
        let RequestValue { slot, name, .. } = self.wanted;
        match slot {
            Slot::Url | Slot::Body if looks_random(name) || entity(name).is_empty() => {
                "value".to_owned()
            }
            Slot::Url | Slot::Body
                if !is_id_name(name) && (*slot == Slot::Url || is_number(&self.wanted.value)) =>
            {
                format!("{}_id", singular(name))
            }
            _ => name.clone(),
        }
    }

    /// Whether a value of JSON and a short value refer to the same kind of thing.
    fn is_about(&self, leaf: &Leaf) -> bool {
        const WRAPPERS: [&str; 6] = ["", "data", "items", "results", "result", "content"];
        let path = url::Url::parse(self.exchange.first_url()).map(|url| path_summary(url.path()));
        let theirs = match entity(&leaf.key) {
            own if !own.is_empty() && own != "number" => vec![own],
            _ if WRAPPERS.contains(&&*leaf.parent) => path
                .unwrap_or_default()
                .split(' ')
                .chain([&*leaf.parent])
                .map(entity)
                .filter(|it| !it.is_empty())
                .collect(),
            _ => vec![entity(&leaf.parent)],
        };
        words(&leaf.key) == words(&self.wanted.name) || theirs.contains(&entity(&self.wanted.name))
    }

    fn in_json(&self, leaf: &Leaf) -> Option<Extraction> {
        let (wanted, is_about) = (self.wanted, self.is_about(leaf));
        let name = if words(&leaf.key).len() > 1 || !is_id_name(&leaf.key) {
            leaf.key.clone()
        } else {
            self.name()
        };
        let is_likely = wanted.is_distinct()
            || wanted.is_numbered_link()
            || (is_about && is_id_name(&leaf.key) && wanted.is_id());
        // An ID or a version can be sent under any name.
        let is_counter = words(&leaf.key).last().is_some_and(|it| COUNTERS.contains(&&**it));
        let may_be = (is_id_name(&leaf.key) || is_counter)
            && !wanted.is_amount()
            && !leaf.path.contains('[');
        let is_long_id = wanted.is_searched() && is_id_name(&leaf.key);
        let is_sure = is_likely
            || is_long_id
            || (is_about && !wanted.is_amount())
            || (may_be && (wanted.is_id() || wanted.value.len() > 1));
        let found = Extraction::new(CaptureFrom::Json(leaf.path.clone()), &name, is_likely);
        (is_sure || may_be || is_about || wanted.is_searched()).then_some(Extraction {
            is_number: leaf.is_number,
            is_doubtful: !is_sure,
            ..found
        })
    }

    /// In the URL after redirects, or in the header `location`.
    fn in_url(&self, url: &str, from: &CaptureFrom, labels: &[String]) -> Vec<Extraction> {
        let wanted = self.wanted;
        let named = format!("{}{}", wanted.name, if wanted.slot == Slot::Url { '/' } else { '=' });
        let own = url.split_once(&wanted.value).filter(|_| wanted.is_searched()).and_then(
            |(before, _)| {
                let start =
                    before.get(..before.len().checked_sub(1)?)?.rfind(['/', '?', '&', ';'])?;
                Some(before[start + 1..].to_owned())
                    .filter(|before| !looks_random(before) && !before.contains(['.', ':']))
            },
        );
        let name = if *from == CaptureFrom::Url { "page" } else { "location" };
        if !wanted.is_searched() && !is_number(&wanted.value) {
            return Vec::new();
        }
        let is_likely = wanted.is_distinct()
            || (is_number(&wanted.value) && wanted.is_id())
            || self.exchange.is_change();
        let with = |cuts| Extraction { cuts, ..Extraction::new(from.clone(), name, is_likely) };
        let starts =
            [named].into_iter().chain(labels.iter().cloned()).chain(own).filter(|it| it.len() > 1);
        let numbered = numbered_word(&wanted.value)
            .filter(|_| wanted.slot == Slot::Url && self.exchange.is_change());
        let numbered = numbered.and_then(|(word, _)| {
            let cuts = cuts_after(url, &format!("/{word}"))?;
            Some(cuts.into_iter().chain([Cut::Prefix(word.to_owned())]).collect())
        });
        starts.filter_map(|before| cuts_after(url, &before)).chain(numbered).map(with).collect()
    }

    fn in_head(&self, labels: &[String]) -> Vec<Extraction> {
        let mut all = Vec::new();
        if self.exchange.is_redirected() {
            all = self.in_url(self.response.url, &CaptureFrom::Url, labels);
        }
        for (name, line) in self
            .response
            .headers
            .iter()
            .filter(|it| it.1.contains(&self.wanted.value) || it.1.contains('%'))
        {
            let name = name.to_ascii_lowercase();
            let from = CaptureFrom::Header(name.clone());
            match &*name {
                "location" => all.extend(self.in_url(line, &from, labels)),
                "etag" if self.wanted.name == "if-match" => {
                    all.push(Extraction::new(from, &name, true))
                }
                _ if name != "set-cookie" && self.wanted.is_searched() => {
                    let cuts = (*line != self.wanted.value).then(|| Cut::Part(" ".to_owned(), 1));
                    let found = Extraction::new(from, &name, self.wanted.is_distinct());
                    all.push(Extraction { cuts: cuts.into_iter().collect(), ..found });
                }
                _ => {}
            }
        }
        all
    }

    /// Selects the element whose tag contains the value at byte offset `at`.
    fn in_tag(&self, at: usize) -> Option<Extraction> {
        let text = &*self.response.text;
        let start = text[..at].rfind(['<', '>']).filter(|start| text[*start..].starts_with('<'))?;
        let tag = &text[start + 1..at + text[at..].find('>')?];
        let (element, name) = (tag.split_whitespace().next()?, attribute(tag, "name")?);
        let from = CaptureFrom::Css(format!("{element}[name=\"{name}\"]"));
        Some(Extraction::new(from, name, self.wanted.is_distinct()))
    }

    fn in_text(&self) -> Vec<Extraction> {
        let (text, mut in_tags, mut others) = (&*self.response.text, Vec::new(), Vec::new());
        for (spelled, decoder) in self.wanted.spellings() {
            for (at, _) in text.match_indices(&spelled).take(OCCURRENCES_MAX) {
                in_tags.extend(self.in_tag(at));
                others.extend(after_context(text, at, &spelled).map(|pattern| Extraction {
                    cuts:
                        (!decoder.is_empty()).then_some(Cut::Decode(decoder)).into_iter().collect(),
                    ..Extraction::new(
                        CaptureFrom::Regex(pattern),
                        &self.name(),
                        self.wanted.is_distinct(),
                    )
                }));
            }
        }
        // Users choose dates and codes that a page shows too.
        let is_doubtful = !self.wanted.is_distinct() && !is_number(&self.wanted.value);
        in_tags.extend(others.into_iter().map(|it| Extraction { is_doubtful, ..it }));
        in_tags
    }

    /// All ways. Those whose first match is the value come first.
    pub(super) fn all(&self, index: &Index, at: usize) -> Vec<Extraction> {
        let (wanted, labels) = (self.wanted, index.labels(self.wanted, at));
        let mut all: Vec<Extraction> =
            index.leaves(wanted, at).iter().filter_map(|it| self.in_json(it)).collect();
        all.extend(self.in_head(
            &labels.iter().map(|it| format!("{}{}", it.name, it.signs)).collect::<Vec<_>>(),
        ));
        let fields = index.numbered_fields(wanted, at).iter();
        let fields = fields.filter_map(|name| hidden_field(self.response, name, &wanted.value));
        all.extend(fields.map(|it| Extraction {
            is_likely: is_id_name(&it.name) && !entity(&it.name).is_empty(),
            ..it
        }));
        all.extend(labels.iter().filter(|it| !entity(&it.name).is_empty()).map(|it| {
            let pattern = format!(
                "\\b{}(\\d+)\\b",
                regex::escape(&format!("{}{}", it.name, it.signs)).replace("\\-", "-")
            );
            let is_likely = wanted.is_id()
                && (is_id_name(&it.name) || it.signs.ends_with('/') || it.name == wanted.name);
            let found = Extraction::new(CaptureFrom::Regex(pattern), &self.name(), is_likely);
            Extraction { is_doubtful: wanted.is_amount(), ..found }
        }));
        if wanted.is_searched() {
            all.extend(self.in_text());
        }
        let located = |it: Extraction| {
            let it = it.located(self.response, &wanted.value)?;
            // A later link is the user's choice among permanent items.
            Some(Extraction {
                is_likely: it.is_likely && (it.is_first() || wanted.is_distinct()),
                ..it
            })
        };
        let mut all: Vec<Extraction> = all.into_iter().filter_map(located).collect();
        all.sort_by_key(|it| !it.is_first());
        all
    }
}
