//! The result of `setup()` on its way to the other workflows.
//!
//! Small data is an ordinary published value. Larger data is an [`Attachment`], and the largest is
//! also shared by the VUs of a worker, instead of being parsed by each of them.

use std::sync::Arc;

use hyperscale_engine::Work;
use hyperscale_expr::{EvalError, parse_json};
use hyperscale_plan::Attachment;
use hyperscale_plan::expr::Value;
use hyperscale_script::{Sealed, SharedJson, open_sealed};

use crate::error::SourceError;

/// JSON has no `undefined`, so `null` is published if `setup()` returns nothing. This value is
/// published if it really returns `null`.
const SETUP_NULL: &str = r#"{"hyperscale:setup":null}"#;
/// Up to this size of JSON, the data fits the limit for published values in any encoding.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// Up to this size, each VU has a copy, which is faster to read.
const COPIED_BYTES_MAX: usize = 512 << 10;
const BYTES_MAX: usize = 256 << 20;

/// The argument of a script's function.
#[derive(Debug, Clone)]
pub(crate) enum CallArgument {
    Undefined,
    Json(Arc<str>),
    Shared(Arc<SharedJson>),
}

impl CallArgument {
    pub(crate) fn of_json(json: String) -> Self {
        if json.len() <= COPIED_BYTES_MAX {
            return Self::Json(json.into());
        }
        SharedJson::new(json)
            .map_or_else(|json| Self::Json(json.into()), |json| Self::Shared(json.into()))
    }

    /// Restores what `setup()` has returned from the value that it has published.
    pub(crate) fn of_setup(published: &Value, work: &Work) -> Result<Self, SourceError> {
        let Some(Attachment { blob, key }) = Attachment::of(published) else {
            return Ok(match &*published.json_text() {
                "null" => Self::Undefined,
                SETUP_NULL => Self::Json("null".into()),
                json => Self::Json(json.into()),
            });
        };

        let bytes = work.blobs.get(&blob).and_then(|sealed| open_sealed(sealed, key));
        let json = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        json.map(Self::of_json).ok_or(SourceError::MissingSetupData)
    }
}

/// Returns the reason why the JSON of `setup()` cannot be published, if it is too large.
pub(crate) fn size_problem(json: &str) -> Option<String> {
    (json.len() > BYTES_MAX).then(|| {
        format!(
            "it returned {} MiB of JSON, and the limit is {} MiB; return only what the VUs need, or \
             load the data into a SharedArray",
            json.len().div_ceil(1 << 20),
            BYTES_MAX >> 20
        )
    })
}

/// The value that is published for the JSON of `setup()`.
pub(crate) fn to_published(json: Option<String>) -> Result<Value, EvalError> {
    let json = match json {
        None => return Ok(Value::Null),
        Some(json) if json == "null" => SETUP_NULL.to_owned(),
        Some(json) => json,
    };
    if json.len() <= INLINE_BYTES_MAX {
        return parse_json(&json).map_err(|error| EvalError(error.to_string()));
    }

    let Sealed { bytes, key } = Sealed::new(json.into_bytes())
        .ok_or_else(|| EvalError("cannot encrypt the data of setup()".to_owned()))?;
    Ok(Attachment::pending(bytes.into(), &key))
}
