//! Taking values from responses.

use hyperscale_model::SplitMix;
use regex::Regex;

use super::pattern::{Path, compile_path, compile_regex};
use super::{EvalError, ResponseFields, Value};
use hyperscale_plan::{CaptureFrom, CaptureIndex};

/// A capture ready for use: patterns are compiled.
pub struct CompiledCapture(From);

enum From {
    Json(Path),
    Regex(Regex),
    Header(String),
    Cookie(String),
    Body,
    Status,
}

impl std::fmt::Debug for CompiledCapture {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CompiledCapture").finish_non_exhaustive()
    }
}

impl CompiledCapture {
    /// Compiles what a plan says.
    ///
    /// # Errors
    ///
    /// If a pattern is malformed, which no plan of our compiler has.
    pub fn new(from: &CaptureFrom) -> Result<Self, EvalError> {
        Ok(Self(match from {
            CaptureFrom::Json(path) => From::Json(compile_path(path).map_err(EvalError)?),
            CaptureFrom::Regex(pattern) => From::Regex(compile_regex(pattern).map_err(EvalError)?),
            CaptureFrom::Header(name) => From::Header(name.clone()),
            CaptureFrom::Cookie(name) => From::Cookie(name.clone()),
            CaptureFrom::Body => From::Body,
            CaptureFrom::Status => From::Status,
        }))
    }

    /// The value in `response`; `None` if there is none, or if the response notes that it cannot be read.
    /// `random` chooses for
    /// [`CaptureIndex::Random`].
    #[must_use]
    pub fn extract(
        &self,
        response: &dyn ResponseFields,
        index: CaptureIndex,
        random: &mut SplitMix,
    ) -> Option<Value> {
        match &self.0 {
            From::Json(path) => {
                let found = path.all(response.json().ok()?);
                let found = found.inspect_err(|EvalError(why)| response.note_limit(why)).ok()?;
                match index {
                    CaptureIndex::First => found.first().copied().map(Value::from_json),
                    CaptureIndex::All if found.is_empty() => None,
                    CaptureIndex::All => Value::list_from_json(&found).or_else(|| {
                        response.note_limit("the JSONPath finds too many values");
                        None
                    }),
                    CaptureIndex::Random => {
                        let at = usize::try_from(random.below(found.len() as u64)).ok()?;
                        found.get(at).copied().map(Value::from_json)
                    }
                }
            }
            From::Regex(regex) => {
                let body = String::from_utf8_lossy(response.body().ok()?);
                let found = regex.captures_iter(&body).filter_map(|groups| {
                    Some(Value::text(groups.get(1).or_else(|| groups.get(0))?.as_str()))
                });
                choose(found, index, random)
            }
            From::Header(name) => {
                choose(response.header(name).map(Value::text).into_iter(), index, random)
            }
            From::Cookie(name) => {
                choose(response.cookie(name).map(Value::text).into_iter(), index, random)
            }
            From::Status => {
                let status = Value::Int(i64::from(response.status()));
                choose(std::iter::once(status), index, random)
            }
            From::Body => {
                let body = String::from_utf8_lossy(response.body().ok()?);
                choose(std::iter::once(Value::text(&body)), index, random)
            }
        }
    }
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
        CaptureIndex::Random => {
            let mut all: Vec<Value> = found.collect();
            let at = usize::try_from(random.below(all.len() as u64)).ok()?;
            (at < all.len()).then(|| all.swap_remove(at))
        }
    }
}
