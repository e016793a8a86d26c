//! Captures: extraction of values from responses.

use hyperscale_model::SplitMix;
use regex::Regex;

use super::json::{JsonPath, describe_dead_end, list_of, value_of};
use super::markup::{Css, XPath};
use super::pattern::compile_regex;
use super::{EvalError, ResponseFields, Unreadable, Value};
use hyperscale_plan::{CaptureFrom, CaptureIndex};

/// A capture ready for use: patterns are compiled.
pub struct CompiledCapture(From);

enum From {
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
    /// The caller evaluates it, because that needs the variables.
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
            CaptureFrom::Json(path) => From::Json(JsonPath::new(path)?),
            CaptureFrom::Css(selector) => From::Css(Css::new(selector)?.into()),
            CaptureFrom::Xpath(path) => From::XPath(XPath::new(path)?.into()),
            CaptureFrom::Regex(pattern) => From::Regex(compile_regex(pattern)?),
            CaptureFrom::Header(name) => From::Header(name.clone()),
            CaptureFrom::HeaderRegex(name, pattern) => {
                From::HeaderRegex(name.clone(), compile_regex(pattern)?)
            }
            CaptureFrom::Cookie(name) => From::Cookie(name.clone()),
            CaptureFrom::Body => From::Body,
            CaptureFrom::Bytes => From::Bytes,
            CaptureFrom::Status => From::Status,
            CaptureFrom::Url => From::Url,
            CaptureFrom::Value(_) => From::Value,
        }))
    }

    /// Returns the end of the message for a capture that found nothing: what the response has
    /// instead, and how to see it.
    #[must_use]
    pub fn advice(&self, response: &dyn ResponseFields) -> String {
        const SEE_RESPONSE: &str = "; `--debug` shows the response";

        if let From::Json(path) = &self.0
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
            From::Json(path) => {
                let json = response.json().ok()?;
                let mut find = || match index {
                    CaptureIndex::First => path.first(json)?.map(value_of).transpose(),
                    CaptureIndex::All => {
                        let found = path.all(json)?;
                        (!found.is_empty()).then(|| list_of(&found)).transpose()
                    }
                    CaptureIndex::Random => {
                        any_of(path.all(json)?, random).map(value_of).transpose()
                    }
                };
                find().inspect_err(|why| response.note_unread(Unreadable::TooLarge, &why.0)).ok()?
            }
            From::Css(css) => {
                let found = css.find(response, index == CaptureIndex::First).ok()?;
                choose(found.into_iter(), index, random)
            }
            From::XPath(path) => {
                let found = path.find(response, index == CaptureIndex::First).ok()?;
                choose(found.into_iter(), index, random)
            }
            From::Regex(regex) => {
                choose(regex_matches(regex, response.text().ok()?), index, random)
            }
            From::HeaderRegex(name, regex) => {
                let mut found = Vec::new();
                response.headers(name, &mut |value| found.extend(regex_matches(regex, &value)));
                choose(found.into_iter(), index, random)
            }
            From::Header(name) => {
                let mut lines = Vec::new();
                response.headers(name, &mut |value| lines.push(Value::text(&value)));
                choose(lines.into_iter(), index, random)
            }
            From::Cookie(name) => {
                choose(response.cookie(name).as_deref().map(Value::text).into_iter(), index, random)
            }
            From::Value => None,
            From::Status => {
                let status = Value::Int(i64::from(response.status()));
                choose(std::iter::once(status), index, random)
            }
            From::Url => {
                let url = Some(response.url()).filter(|url| !url.is_empty());
                choose(url.map(Value::text).into_iter(), index, random)
            }
            From::Bytes => {
                choose(std::iter::once(Value::bytes(response.body().ok()?)), index, random)
            }
            From::Body => {
                let text = response.text().ok()?;
                if text.contains('\0') && std::str::from_utf8(response.body().ok()?).is_err() {
                    let why = "the body is binary; capture it with `bytes: true`";
                    response.note_unread(Unreadable::Broken, why);
                    return None;
                }
                choose(std::iter::once(Value::text(text)), index, random)
            }
        }
    }
}

/// Returns the first group of each match, or the whole match if there is no group.
fn regex_matches(regex: &Regex, text: &str) -> impl Iterator<Item = Value> {
    regex
        .captures_iter(text)
        .filter_map(|groups| Some(Value::text(groups.get(1).or_else(|| groups.get(0))?.as_str())))
}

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
        CaptureIndex::Random => any_of(found.collect(), random),
    }
}

fn any_of<T>(mut all: Vec<T>, random: &mut SplitMix) -> Option<T> {
    let at = usize::try_from(random.below(all.len() as u64)).ok()?;
    (at < all.len()).then(|| all.swap_remove(at))
}
