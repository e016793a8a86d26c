//! Finds the ways to extract a value from one recorded response.
//!
//! Each [`Extraction`] says how much its match means. If it is *likely*, the value is captured at
//! once. Otherwise, a replay of the test must first show that the value changes. If it is
//! *doubtful*, the match may so easily be a coincidence that a change only leads to a note.
//!
//! That depends on the value. A *distinctive* value, such as a token, does not match by chance. A
//! *searchable* one is at least unusual enough for a full-text search, such as `4711`. An *amount*
//! has a name such as `page` or `qty`. The *entity* of a name is its subject: `post` for `post_id`.

use std::collections::BTreeSet;

use hyperscale_plan::CaptureFrom;

use super::extraction::{Extraction, Source, Transform};
use super::index::{Index, Label, Leaf, Spelling, attribute};
use super::response::Response;
use super::value::{RequestValue, entity, has_digit, singular};
use crate::decoding::{Encoding, JAVASCRIPT_ESCAPES};
use crate::names::{is_id_name, is_number, looks_random, numbered_word, path_summary, words};
use crate::recording::exchange::Exchange;
use crate::text::Slot;

/// The length at which the text before a value suffices to anchor a regular expression.
const ANCHOR_BYTES: usize = 24;
/// A word of this length is not used in an anchor.
const LONG_WORD_BYTES: usize = ANCHOR_BYTES * 2;
/// How much of the text before a value is examined for an anchor.
const LOOKBEHIND_BYTES: usize = ANCHOR_BYTES * 4;
/// How far from a value its tag can start and end. Without a limit, each value in a large JSON
/// response would cause a search through the whole response.
const TAG_BYTES_MAX: usize = 1_024;
/// The ends of the character references for quotes, which are constant although they have digits.
const QUOTE_REFERENCES: [&str; 5] = ["34;", "39;", "039;", "x22;", "x27;"];

/// The last words of names whose values a server counts up.
const COUNTERS: [&str; 7] = ["etag", "number", "rev", "revision", "seq", "sequence", "version"];
/// JSON keys that do not say what they contain. The empty key stands for the top level.
const WRAPPERS: [&str; 6] = ["", "data", "items", "results", "result", "content"];

/// The search for one value in one response.
pub(super) struct Search<'s> {
    pub(super) exchange: &'s Exchange<'s>,
    pub(super) response: &'s Response<'s>,
    pub(super) wanted: &'s RequestValue,
}

impl Search<'_> {
    /// Returns the extractions that give the value, from the most to the least stable kind.
    pub(super) fn sources(&self, index: &Index, response_index: usize) -> Vec<Source> {
        let leaves = index.leaves(self.wanted, response_index);
        let labels = index.labels(self.wanted, response_index);
        let fields = index.numeric_fields(self.wanted, response_index);

        let mut candidates = Vec::new();
        candidates.extend(leaves.iter().filter_map(|leaf| self.in_json(leaf)));
        if self.exchange.is_redirected() {
            candidates.extend(self.in_url(self.response.url, &CaptureFrom::Url, labels));
        }
        candidates.extend(self.in_headers(labels));
        candidates.extend(fields.iter().filter_map(|name| self.in_numeric_field(name)));
        candidates.extend(labels.iter().filter_map(|label| self.after_label(label)));
        if self.wanted.is_searchable() {
            let spellings = index.spellings(self.wanted, response_index);
            candidates.extend(self.in_text(&spellings, &self.coincidental_keys(leaves)));
        }

        let verified = candidates.into_iter().filter_map(|candidate| self.verify(candidate));
        verified.map(|extraction| Source { response_index, extraction }).collect()
    }

    /// Tries a candidate on the response, and keeps it if one of its matches is the value.
    fn verify(&self, candidate: Extraction) -> Option<Extraction> {
        let mut extraction = candidate.positioned_at(self.response, &self.wanted.value)?;
        // A later match, such as the third link, is usually the user's choice among permanent items.
        if !extraction.is_first_match() && !self.wanted.is_distinctive() {
            extraction.is_likely = false;
        }
        Some(extraction)
    }

    /// Names the value after its field, or after the preceding path segment or word.
    fn variable_name(&self) -> String {
        let RequestValue { slot, name, value, .. } = self.wanted;
        if !matches!(slot, Slot::Url | Slot::Body) {
            return name.clone();
        }

        if looks_random(name) || !self.wanted.has_entity() {
            "value".to_owned()
        } else if !is_id_name(name) && (*slot == Slot::Url || is_number(value)) {
            format!("{}_id", singular(name))
        } else {
            name.clone()
        }
    }

    /// Rates a JSON value that equals the wanted one, by how well their names fit. Returns `None`
    /// if nothing suggests that the two are related.
    fn in_json(&self, leaf: &Leaf) -> Option<Extraction> {
        let wanted = self.wanted;
        let key_words = words(&leaf.key);
        let has_id_key = is_id_name(&leaf.key);
        let is_same_entity = self.is_same_entity(leaf);

        // A request can send an ID or a version under any name. This does not count for the
        // elements of an array, where some element matches a small number by chance.
        let has_counter_key = key_words.last().is_some_and(|word| COUNTERS.contains(&&**word));
        let may_be_renamed =
            (has_id_key || has_counter_key) && !wanted.is_amount() && !leaf.path.contains('[');

        // The three levels of evidence, from the strongest to the weakest. `is_id` goes by the
        // value's name or its place in a URL. A numbered link is a value such as `/orders/7`.
        let is_likely = wanted.is_distinctive()
            || wanted.is_numbered_link()
            || (is_same_entity && has_id_key && wanted.is_id());
        let is_plausible = is_likely
            || (wanted.is_searchable() && has_id_key)
            || (is_same_entity && !wanted.is_amount())
            || (may_be_renamed && (wanted.is_id() || wanted.value.len() > 1));
        let is_possible =
            is_plausible || may_be_renamed || is_same_entity || wanted.is_searchable();
        if !is_possible {
            return None;
        }

        // A plain `id` would be a poor name for a variable.
        let is_plain_id = has_id_key && key_words.len() <= 1;
        let name = if is_plain_id { self.variable_name() } else { leaf.key.clone() };
        Some(Extraction {
            // The captured value is converted if a request sends it with another JSON type.
            is_number: leaf.is_number,
            is_likely,
            is_doubtful: !is_plausible,
            ..Extraction::new(CaptureFrom::Json(leaf.path.clone()), &name)
        })
    }

    /// Whether a JSON value and the wanted value belong to the same kind of thing. For the JSON
    /// value, that follows from its key, or else its parent's key, or else the request's path.
    fn is_same_entity(&self, leaf: &Leaf) -> bool {
        if words(&leaf.key) == words(&self.wanted.name) {
            return true;
        }

        let wanted_entity = entity(&self.wanted.name);
        let key_entity = entity(&leaf.key);
        if !key_entity.is_empty() && key_entity != "number" {
            return key_entity == wanted_entity;
        }
        if !WRAPPERS.contains(&&*leaf.parent) {
            return entity(&leaf.parent) == wanted_entity;
        }

        let url = url::Url::parse(self.exchange.first_url());
        let path_words = url.map(|url| path_summary(url.path())).unwrap_or_default();
        let mut names = path_words.split(' ').chain([&*leaf.parent]);
        !wanted_entity.is_empty() && names.any(|name| entity(name) == wanted_entity)
    }

    /// Proposes ways to cut the value out of the URL after redirects, or of the header `location`.
    fn in_url(&self, url: &str, from: &CaptureFrom, labels: &[Label]) -> Vec<Extraction> {
        let wanted = self.wanted;
        if !wanted.is_searchable() && !is_number(&wanted.value) {
            return Vec::new();
        }

        let prefixes = self.url_prefixes(url, labels);
        let after_prefixes = prefixes.iter().filter_map(|prefix| segment_after(url, prefix));
        let candidates = after_prefixes.chain(self.numbered_segment(url));

        // A request such as a POST usually redirects to what it has created.
        let is_likely = wanted.is_distinctive()
            || (is_number(&wanted.value) && wanted.is_id())
            || self.exchange.is_mutation();
        let name = if *from == CaptureFrom::Url { "page" } else { "location" };
        let whole_url = Extraction { is_likely, ..Extraction::new(from.clone(), name) };
        candidates.map(|transforms| Extraction { transforms, ..whole_url.clone() }).collect()
    }

    /// Returns the texts that may precede the value in a URL, such as `orders/` and `id=`.
    fn url_prefixes(&self, url: &str, labels: &[Label]) -> Vec<String> {
        let separator = if self.wanted.slot == Slot::Url { '/' } else { '=' };
        let mut prefixes = vec![format!("{}{separator}", self.wanted.name)];
        prefixes.extend(labels.iter().map(Label::text));
        if self.wanted.is_searchable() {
            prefixes.extend(stable_prefix(url, &self.wanted.value).map(str::to_owned));
        }

        // A separator without a name identifies nothing.
        prefixes.retain(|prefix| prefix.len() > 1);
        prefixes
    }

    /// Finds the path segment of a newly created item, such as `issue12`, by its word.
    fn numbered_segment(&self, url: &str) -> Option<Vec<Transform>> {
        if self.wanted.slot != Slot::Url || !self.exchange.is_mutation() {
            return None;
        }

        let (word, _number) = numbered_word(&self.wanted.value)?;
        let mut transforms = segment_after(url, &format!("/{word}"))?;
        transforms.push(Transform::Prepend(word.to_owned()));
        Some(transforms)
    }

    /// Proposes the headers that may contain the value. Cookies are read from the cookie jar
    /// instead. If the value is a number, `labels` has the texts that precede it in the response,
    /// such as `orders/`.
    fn in_headers(&self, labels: &[Label]) -> Vec<Extraction> {
        let wanted = self.wanted;
        let mut candidates = Vec::new();

        for &(name, text) in &self.response.headers {
            let may_be_encoded = text.contains('%');
            if !text.contains(&wanted.value) && !may_be_encoded {
                continue;
            }

            let name = name.to_ascii_lowercase();
            let from = CaptureFrom::Header(name.clone());
            if name == "location" {
                candidates.extend(self.in_url(text, &from, labels));
            } else if name == "etag" && wanted.name == "if-match" {
                candidates.push(Extraction { is_likely: true, ..Extraction::new(from, &name) });
            } else if name != "set-cookie" && wanted.is_searchable() {
                let mut candidate = self.text_match(from, &name);
                if text != wanted.value {
                    // The value may follow a scheme, as in `Bearer TOKEN`.
                    candidate.transforms.push(Transform::after(" "));
                }
                candidates.push(candidate);
            }
        }
        candidates
    }

    /// Proposes a hidden field that holds the wanted number under a name with the same entity.
    fn in_numeric_field(&self, name: &str) -> Option<Extraction> {
        let field = hidden_field(self.response, name, &self.wanted.value)?;
        Some(Extraction { is_likely: is_id_name(name) && !entity(name).is_empty(), ..field })
    }

    /// Proposes a regular expression for the number after a label such as `issues/`.
    fn after_label(&self, label: &Label) -> Option<Extraction> {
        if entity(&label.name).is_empty() {
            return None;
        }

        let pattern = label.number_pattern();
        let introduces_id = is_id_name(&label.name)
            || label.separator.ends_with('/')
            || label.name == self.wanted.name;
        Some(Extraction {
            is_likely: self.wanted.is_id() && introduces_id,
            is_doubtful: self.wanted.is_amount(),
            ..Extraction::new(CaptureFrom::Regex(pattern), &self.variable_name())
        })
    }

    /// Returns the JSON keys that probably have the value by chance, because another key fits
    /// better: `total` in `{"id":4813,"total":4813}`.
    fn coincidental_keys<'l>(&self, leaves: &'l [Leaf]) -> BTreeSet<&'l str> {
        let fitting_keys: BTreeSet<&str> = leaves
            .iter()
            .filter(|leaf| self.in_json(leaf).is_some_and(|found| !found.is_doubtful))
            .map(|leaf| leaf.key.as_str())
            .collect();
        if fitting_keys.is_empty() {
            return BTreeSet::new();
        }

        let keys = leaves.iter().map(|leaf| leaf.key.as_str());
        keys.filter(|key| !fitting_keys.contains(key)).collect()
    }

    /// Proposes CSS selectors, and then regular expressions, for the value's occurrences in the body.
    fn in_text(
        &self,
        spellings: &[&Spelling],
        coincidental_keys: &BTreeSet<&str>,
    ) -> Vec<Extraction> {
        let text = &*self.response.text;
        // Users choose dates and codes that a page shows too.
        let is_doubtful = !self.wanted.is_distinctive() && !is_number(&self.wanted.value);

        let mut selectors = Vec::new();
        let mut regexes = Vec::new();
        for spelling in spellings {
            let Some(written) = text.get(spelling.range.clone()) else { continue };
            let offset = spelling.range.start;
            selectors.extend(self.in_tag(offset, spelling.range.end));

            let pattern = if spelling.encodings.is_empty() {
                anchored_pattern(text, offset, written)
            } else {
                encoded_pattern(text, spelling, written)
            };
            let Some(pattern) = pattern else { continue };

            let is_coincidence = !coincidental_keys.is_empty()
                && last_json_key(&text[..offset])
                    .is_some_and(|key| coincidental_keys.contains(key));
            regexes.push(Extraction {
                transforms: decoding_transforms(&spelling.encodings, written),
                is_doubtful: is_doubtful || is_coincidence,
                ..self.text_match(CaptureFrom::Regex(pattern), &self.variable_name())
            });
        }
        selectors.into_iter().chain(regexes).collect()
    }

    /// Selects an element by its `name`, if the value lies within that element's tag.
    fn in_tag(&self, value_start: usize, value_end: usize) -> Option<Extraction> {
        let text = &*self.response.text;
        let earliest = text.floor_char_boundary(value_start.saturating_sub(TAG_BYTES_MAX));
        let latest = text.floor_char_boundary(value_end + TAG_BYTES_MAX);
        let start = earliest + text[earliest..value_start].rfind(['<', '>'])?;
        let end = value_end + text[value_end..latest].find('>')?;
        let tag = text[start..end].strip_prefix('<')?;

        let element = tag.split_whitespace().next()?;
        let name = attribute(tag, "name")?;
        Some(self.text_match(CaptureFrom::Css(format!("{element}[name=\"{name}\"]")), name))
    }

    /// Returns an extraction for which the only evidence is that the text is equal.
    fn text_match(&self, from: CaptureFrom, name: &str) -> Extraction {
        Extraction { is_likely: self.wanted.is_distinctive(), ..Extraction::new(from, name) }
    }
}

/// Returns the last key in the beginning of a JSON document.
fn last_json_key(json: &str) -> Option<&str> {
    let mut colons = json.rmatch_indices(':');
    let through_key = colons.find_map(|(offset, _)| json[..offset].trim_end().strip_suffix('"'))?;
    let (_, key) = through_key.rsplit_once('"')?;
    Some(key)
}

/// Returns a likely extraction for the hidden field of a page that has this name and value.
pub(super) fn hidden_field(page: &Response<'_>, name: &str, value: &str) -> Option<Extraction> {
    // These characters would need escapes in the selector.
    if name.contains(['"', '\\']) {
        return None;
    }
    let from = CaptureFrom::Css(format!("input[type=hidden][name=\"{name}\"]"));
    let field = Extraction::new(from, name).positioned_at(page, value)?;

    // A plain word in a later form, such as `action=delete`, says which form the user chose. It
    // must stay the same even if the forms change their order.
    let may_be_issued = field.is_first_match() || has_digit(value) || looks_random(value);
    may_be_issued.then_some(Extraction { is_likely: true, ..field })
}

/// Returns the segment or the parameter name before a value in a URL, with its separator, unless
/// it looks like a token or a host. Those can differ when the test runs.
fn stable_prefix<'u>(url: &'u str, value: &str) -> Option<&'u str> {
    let (before, _) = url.split_once(value)?;
    let before_separator = before.get(..before.len().checked_sub(1)?)?;
    let prefix = &before[before_separator.rfind(['/', '?', '&', ';'])? + 1..];
    (!looks_random(prefix) && !prefix.contains(['.', ':'])).then_some(prefix)
}

/// Returns the transforms that cut the segment or the parameter value after `prefix` out of a URL.
fn segment_after(url: &str, prefix: &str) -> Option<Vec<Transform>> {
    let mut segment = url.split(prefix).nth(1)?;
    let mut transforms = vec![Transform::after(prefix)];

    if let Some(end) = segment.find(['/', '?', '&', ';', '#']) {
        transforms.push(Transform::before(&segment[end..=end]));
        segment = &segment[..end];
    }
    if segment.contains('%') {
        transforms.push(Transform::Decode(Encoding::Url));
    }
    Some(transforms)
}

/// Returns a regular expression that finds the value at `offset` by the text before it and the
/// character after it, such as `token="([^"\s]+)`.
fn anchored_pattern(text: &str, offset: usize, value: &str) -> Option<String> {
    let value_class = match text[offset + value.len()..].chars().next() {
        // Such a character cannot mark the end of the value.
        Some(next) if next.is_ascii_alphanumeric() || value.contains(next) => return None,
        Some(next) if !next.is_whitespace() => {
            format!("[^{}\\s]", regex::escape(&next.to_string()))
        }
        _ => "\\S".to_owned(),
    };

    // Only a value that is the whole body needs no anchor.
    let anchor = anchor_before(text, offset);
    if anchor.is_empty() && text.trim() != value {
        return None;
    }
    Some(format!("{}({value_class}+)", regex::escape(anchor)))
}

/// Like [`anchored_pattern`], for a value that is written with escapes.
fn encoded_pattern(text: &str, spelling: &Spelling, written: &str) -> Option<String> {
    let offset = spelling.range.start;
    let terminator = text.get(spelling.terminator.clone())?;
    let is_string = spelling.encodings.first() == Some(&Encoding::Json);

    let value = match terminator {
        // An escaped quote does not end a string.
        "\"" | "'" if is_string => format!(r"((?:[^{terminator}\\]|\\.)+)"),
        // The first character of `&quot;` also starts the escapes within the value.
        _ if terminator.len() > 1 => format!("(.+?){}", regex::escape(terminator)),
        _ => return anchored_pattern(text, offset, written),
    };
    let anchor = anchor_before(text, offset);
    (!anchor.is_empty()).then(|| format!("{}{value}", regex::escape(anchor)))
}

/// Returns the transforms that turn a value, as it is written, into the value that is sent.
fn decoding_transforms(encodings: &[Encoding], written: &str) -> Vec<Transform> {
    let mut transforms = Vec::new();
    for &encoding in encodings {
        if encoding == Encoding::Json && encoding.decode(written).is_none() {
            transforms.extend(JAVASCRIPT_ESCAPES.map(|(old, new)| Transform::Replace { old, new }));
        }
        transforms.push(Transform::Decode(encoding));
    }
    transforms
}

/// Returns the last words of the line before `offset`, as far back as they look constant.
fn anchor_before(text: &str, offset: usize) -> &str {
    let before = &text[text.floor_char_boundary(offset.saturating_sub(LOOKBEHIND_BYTES))..offset];
    let line = before.rsplit(['\n', '\r']).next().unwrap_or_default();

    let mut length = 0;
    for word in line.split_inclusive(|c: char| !c.is_ascii_alphanumeric()).rev() {
        let may_be_generated =
            (has_digit(word) && !QUOTE_REFERENCES.contains(&word)) || word.len() >= LONG_WORD_BYTES;
        if may_be_generated || length >= ANCHOR_BYTES {
            break;
        }
        length += word.len();
    }
    line[line.len() - length..].trim_start()
}
