//! The schemas that the responses of one request must match.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use url::Url;

use crate::error::{FILES_MAX, SchemaError};
use crate::keywords::is_restriction;
use crate::{Validator, references};

/// The URL of a contract's first schema. Its folders leave room for references with `..`.
pub(crate) const ROOT_URL: &str = "file:///1/2/3/4/5/6/7/8/schema";
/// The key of a response that applies to every status without a more specific one.
pub(crate) const ANY_STATUS: &str = "default";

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
    /// A type or a range such as `image/*`. It is empty if the response lists none.
    pub(crate) media_type: String,
    /// The URL of the body's schema, or `None` if the body is not JSON.
    pub(crate) schema: Option<String>,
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
        let is_unrestricted = schema
            .as_object()
            .is_some_and(|members| !members.keys().any(|key| is_restriction(key)));
        if is_unrestricted {
            return Err(SchemaError::Unrestricted);
        }

        let mut documents = Documents::new(schema, read);
        references::follow_all(&mut documents)?;

        let responses = vec![AllowedResponse {
            status: ANY_STATUS.to_owned(),
            media_type: String::new(),
            schema: Some(ROOT_URL.to_owned()),
        }];
        loop {
            let contract =
                Self { documents: documents.by_url.clone(), responses: responses.clone() };
            match Validator::new(&contract) {
                // This reports a file that cannot be read, or reads one below a nested `$id`.
                Err(SchemaError::Remote(url)) if !documents.has(&url) => {
                    documents.get_or_read(&url)?;
                }
                result => return result.map(|_| contract),
            }
        }
    }
}

/// The files of a schema that have been read so far.
pub(crate) struct Documents<'r> {
    by_url: BTreeMap<String, Value>,
    /// The URLs of the first schema, to which the paths of the other files are relative.
    bases: Vec<Url>,
    read: &'r mut dyn FnMut(&str) -> Result<Value, String>,
}

impl<'r> Documents<'r> {
    fn new(schema: Value, read: &'r mut dyn FnMut(&str) -> Result<Value, String>) -> Self {
        // Published schemas have a web address as their ID, and refer to their neighbors by name.
        let id = schema["$id"].as_str().or(schema["id"].as_str());
        let bases = [ROOT_URL].into_iter().chain(id).flat_map(Url::parse).collect();
        Self { by_url: BTreeMap::from([(ROOT_URL.to_owned(), schema)]), bases, read }
    }

    fn has(&self, url: &str) -> bool {
        self.by_url.contains_key(url) || self.bases.iter().any(|base| base.as_str() == url)
    }

    pub(crate) fn get_or_read(&mut self, url: &str) -> Result<&Value, SchemaError> {
        if !self.has(url) {
            if self.by_url.len() >= FILES_MAX {
                return Err(SchemaError::TooManyFiles);
            }
            let path = self.bases.iter().find_map(|base| relative_path(base, url));
            let path = path.ok_or_else(|| SchemaError::Remote(url.to_owned()))?;
            let document =
                (self.read)(&path).map_err(|cause| SchemaError::Unreadable { path, cause })?;
            self.by_url.insert(url.to_owned(), document);
        }
        // Only the `$id` of the first schema is known without being a key.
        Ok(self.by_url.get(url).unwrap_or(&self.by_url[ROOT_URL]))
    }
}

/// Returns the path that leads from one URL to another, if they have the same host.
fn relative_path(base: &Url, url: &str) -> Option<String> {
    let relative = base.make_relative(&Url::parse(url).ok()?)?;
    Some(percent_decode_str(&relative).decode_utf8().ok()?.into_owned())
}
