//! Captures: extraction of values from responses.

use hyperscale_model::SplitMix;
use regex::Regex;

use super::json::{JsonPath, describe_dead_end, list_of, value_of};
use super::markup::{Css, Matches, XPath};
use super::pattern::compile_regex;
use super::{EvalError, ResponseFields, Unreadable, Value};
use hyperscale_plan::{CaptureFrom, CaptureIndex};

/// A capture ready for use: patterns are compiled.
pub struct CompiledCapture(Extractor);

/// Where a capture finds its value.
enum Extractor {
    Json(JsonPath),
    Css(Box<Css>),
    XPath(Box<XPath>),
    Regex(Regex),
    Header(String),
    HeaderRegex(String, Regex),
    Cookie(String),
    Body,
    Bytes,
    Status,
    Url,
    /// An expression. The caller evaluates it, because that needs the variables.
    Value,
}

impl std::fmt::Debug for CompiledCapture {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CompiledCapture").finish_non_exhaustive()
    }
}

impl CompiledCapture {
    /// Compiles the pattern of a capture in a plan.
    ///
    /// # Errors
    ///
    /// If the pattern is malformed. The test compiler never produces such a plan.
    pub fn new(from: &CaptureFrom) -> Result<Self, EvalError> {
        Ok(Self(match from {
            CaptureFrom::Json(path) => Extractor::Json(JsonPath::new(path)?),
            CaptureFrom::Css(selector) => Extractor::Css(Css::new(selector)?.into()),
            CaptureFrom::Xpath(path) => Extractor::XPath(XPath::new(path)?.into()),
            CaptureFrom::Regex(pattern) => Extractor::Regex(compile_regex(pattern)?),
            CaptureFrom::Header(name) => Extractor::Header(name.clone()),
            CaptureFrom::HeaderRegex(name, pattern) => {
                Extractor::HeaderRegex(name.clone(), compile_regex(pattern)?)
            }
            CaptureFrom::Cookie(name) => Extractor::Cookie(name.clone()),
            CaptureFrom::Body => Extractor::Body,
            CaptureFrom::Bytes => Extractor::Bytes,
            CaptureFrom::Status => Extractor::Status,
            CaptureFrom::Url => Extractor::Url,
            CaptureFrom::Value(_) => Extractor::Value,
        }))
    }

    /// Returns the end of the message for a capture that found nothing: what the response has
    /// instead, and how to see it.
    #[must_use]
    pub fn advice(&self, response: &dyn ResponseFields) -> String {
        const SEE_RESPONSE: &str = "; `--debug` shows the response";

        if let Extractor::Json(path) = &self.0
            && let Ok(json) = response.json()
        {
            return format!(": {}{SEE_RESPONSE}", describe_dead_end(path, json));
        }
        SEE_RESPONSE.to_owned()
    }

    /// Extracts the value from `response`. Returns `None` if nothing matches, or if the body is
    /// unreadable, which is recorded on the response. Only [`CaptureIndex::Random`] uses `random`.
    #[must_use]
    pub fn extract(
        &self,
        response: &dyn ResponseFields,
        index: CaptureIndex,
        random: &mut SplitMix,
    ) -> Option<Value> {
        match &self.0 {
            Extractor::Json(path) => extract_json(path, response, index, random),
            Extractor::Css(css) => {
                let found = css.find(response, matches_needed(index)).ok()?;
                choose(found.into_iter(), index, random)
            }
            Extractor::XPath(path) => {
                let found = path.find(response, matches_needed(index)).ok()?;
                choose(found.into_iter(), index, random)
            }
            Extractor::Regex(regex) => {
                let text = response.text().ok()?;
                if response.has_invalid_text() && depends_on_invalid_bytes(regex, text) {
                    response.require_valid_text().ok()?;
                }
                choose(regex_matches(regex, text), index, random)
            }

            // A header can occur several times, and each line is searched separately.
            Extractor::HeaderRegex(name, regex) => {
                let mut found = Vec::new();
                response.headers(name, &mut |value| found.extend(regex_matches(regex, &value)));
                choose(found.into_iter(), index, random)
            }
            Extractor::Header(name) => {
                let mut lines = Vec::new();
                response.headers(name, &mut |value| lines.push(Value::text(&value)));
                choose(lines.into_iter(), index, random)
            }
            // This reads the `set-cookie` headers of the response and its redirects, not the
            // virtual user's cookie jar.
            Extractor::Cookie(name) => {
                choose(response.cookie(name).as_deref().map(Value::text).into_iter(), index, random)
            }
            // The caller evaluates an expression itself, because that needs the variables.
            Extractor::Value => None,

            // Single values also go through `choose`, so that `All` gives a list.
            Extractor::Status => {
                let status = Value::Int(i64::from(response.status()));
                choose(std::iter::once(status), index, random)
            }
            Extractor::Url => {
                // The URL is empty for protocols other than HTTP.
                let url = Some(response.url()).filter(|url| !url.is_empty());
                choose(url.map(Value::text).into_iter(), index, random)
            }
            Extractor::Bytes => {
                choose(std::iter::once(Value::bytes(response.body().ok()?)), index, random)
            }
            Extractor::Body => choose(std::iter::once(body_text(response)?), index, random),
        }
    }
}

/// Works like [`choose`], but converts only the chosen matches to values.
fn extract_json(
    path: &JsonPath,
    response: &dyn ResponseFields,
    index: CaptureIndex,
    random: &mut SplitMix,
) -> Option<Value> {
    let json = response.json().ok()?;
    let mut search = || match index {
        CaptureIndex::First => path.first(json)?.map(value_of).transpose(),
        CaptureIndex::All => {
            let found = path.all(json)?;
            if found.is_empty() { Ok(None) } else { list_of(&found).map(Some) }
        }
        CaptureIndex::Random => random_element(path.all(json)?, random).map(value_of).transpose(),
    };

    search().unwrap_or_else(|EvalError(reason)| {
        response.record_unreadable(Unreadable::TooLarge, &reason);
        None
    })
}

/// Whether the bytes that decoding has replaced could change what a pattern matches. For example,
/// `\w+` stops at the U+FFFD that stands for the `ö` of `Köln`.
fn depends_on_invalid_bytes(regex: &Regex, text: &str) -> bool {
    let borders_on_replacement = |found: regex::Match<'_>| {
        text[..found.start()].ends_with(char::REPLACEMENT_CHARACTER)
            || text[found.end()..].starts_with(char::REPLACEMENT_CHARACTER)
    };
    !regex.as_str().is_ascii() || regex.find_iter(text).any(borders_on_replacement)
}

/// Returns the whole body as a string, unless it is binary data, which decoding would corrupt.
fn body_text(response: &dyn ResponseFields) -> Option<Value> {
    let text = response.text().ok()?;
    if text.contains('\0') && std::str::from_utf8(response.body().ok()?).is_err() {
        let reason = "the body is binary; capture it with `bytes: true`";
        response.record_unreadable(Unreadable::Broken, reason);
        return None;
    }
    Some(Value::text(text))
}

const fn matches_needed(index: CaptureIndex) -> Matches {
    match index {
        CaptureIndex::First => Matches::First,
        CaptureIndex::All | CaptureIndex::Random => Matches::All,
    }
}

/// Returns the first group of each match, or the whole match if there is no group.
fn regex_matches(regex: &Regex, text: &str) -> impl Iterator<Item = Value> {
    regex
        .captures_iter(text)
        .filter_map(|groups| Some(Value::text(groups.get(1).or_else(|| groups.get(0))?.as_str())))
}

/// Returns the first match, a list of all, or a random one; `None` if there is no match.
fn choose(
    mut found: impl Iterator<Item = Value>,
    index: CaptureIndex,
    random: &mut SplitMix,
) -> Option<Value> {
    match index {
        CaptureIndex::First => found.next(),
        CaptureIndex::All => {
            let all: Vec<Value> = found.collect();
            (!all.is_empty()).then(|| Value::List(all.into()))
        }
        CaptureIndex::Random => random_element(found.collect(), random),
    }
}

fn random_element<T>(mut all: Vec<T>, random: &mut SplitMix) -> Option<T> {
    let index = usize::try_from(random.below(all.len() as u64)).ok()?;
    (index < all.len()).then(|| all.swap_remove(index))
}
