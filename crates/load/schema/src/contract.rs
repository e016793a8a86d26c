//! The schemas that the responses of one request must match.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use url::Url;

use crate::Validator;
use crate::keywords::is_restriction;

/// The URL of a contract's first schema. Its folders leave room for references with `..`.
pub(crate) const ROOT_URL: &str = "file:///1/2/3/4/5/6/7/8/schema";
/// The key of a response that applies to every status without a more specific one.
pub(crate) const ANY_STATUS: &str = "default";
/// Maximum number of files of one schema. Each further file compiles the schema again.
const FILES_MAX: usize = 200;

/// The schemas that the responses of one request must match.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Contract {
    /// The schemas by their URLs, which are only names.
    pub(crate) documents: BTreeMap<String, Value>,
    pub(crate) responses: Vec<AllowedResponse>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AllowedResponse {
    /// A code such as `200`, a class such as `2XX`, or [`ANY_STATUS`].
    pub(crate) status: String,
    pub(crate) media_type: String,
    /// The URL of the body's schema, or `None` if any body is allowed.
    pub(crate) schema: Option<String>,
}

/// Why a schema cannot be used. The message follows the name of its file.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum SchemaError {
    #[error("it refers to {0}, which is never downloaded; save that file, and refer to its path")]
    Remote(String),
    #[error("it refers to `{path}`: {cause}")]
    Unreadable { path: String, cause: String },
    #[error(
        "it has no keyword such as `type`, `required` or `properties`, so every response would match"
    )]
    Unrestricted,
    #[error("it refers to more than {FILES_MAX} files")]
    TooManyFiles,
    #[error("it is not a valid JSON Schema: {0}")]
    Invalid(String),
}

impl Contract {
    /// Requires every response to match a schema. `read` gets the path of each file that the schema
    /// refers to, relative to the schema's own file.
    ///
    /// # Errors
    ///
    /// If the schema is invalid, or refers to something that cannot be read.
    pub fn of_schema(
        schema: Value,
        read: &mut dyn FnMut(&str) -> Result<Value, String>,
    ) -> Result<Self, SchemaError> {
        // JSON Schema ignores unknown keywords, so even a sample response is a valid schema.
        if schema.as_object().is_some_and(|members| !members.keys().any(|key| is_restriction(key)))
        {
            return Err(SchemaError::Unrestricted);
        }

        // Published schemas have a web address as their ID, and refer to their neighbors by name.
        let id = schema["$id"].as_str().or(schema["id"].as_str());
        let bases = [Some(ROOT_URL), id].map(|base| Url::parse(base?).ok());

        let response = AllowedResponse {
            status: ANY_STATUS.to_owned(),
            media_type: String::new(),
            schema: Some(ROOT_URL.to_owned()),
        };
        let documents = BTreeMap::from([(ROOT_URL.to_owned(), schema)]);
        let mut contract = Self { documents, responses: vec![response] };

        while contract.documents.len() <= FILES_MAX {
            let missing = match Validator::new(&contract) {
                Err(SchemaError::Remote(url)) => url,
                result => return result.map(|_| contract),
            };
            let Some(path) = bases.iter().flatten().find_map(|base| relative_path(base, &missing))
            else {
                return Err(SchemaError::Remote(missing));
            };
            let document = read(&path).map_err(|cause| SchemaError::Unreadable { path, cause })?;
            contract.documents.insert(missing, document);
        }
        Err(SchemaError::TooManyFiles)
    }
}

/// Returns the path that leads from one URL to another, if they have the same host.
fn relative_path(base: &Url, url: &str) -> Option<String> {
    let relative = base.make_relative(&Url::parse(url).ok()?)?;
    Some(percent_decode_str(&relative).decode_utf8().ok()?.into_owned())
}
