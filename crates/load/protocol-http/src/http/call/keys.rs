//! Converts an HTTP step to and from its form in a plan.
//!
//! A plan is a compiled test, and knows no protocol. It describes each call by its keys: a JSON
//! object whose values are constants or text with placeholders. Workers of other releases read the
//! same keys, so their names must not change. The readers here return `None` for a malformed value.

use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_expr::EvalError;
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::{Expr, Function, Piece, Template};
use hyperscale_plan::{Call, JsonTemplate};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::http::call::syntax::{is_close, is_connection_header, is_header_name, is_method};
use crate::http::call::{
    Auth, Body, FileChoice, FromPage, HttpCall, NAME, OAuth2, Part, PartContent, REDIRECTS_MAX,
    Submit,
};
use crate::http::options::RequestOptions;

/// The name of a key, and its value.
type Key = (&'static str, JsonTemplate);

impl HttpCall {
    /// Converts the call to its form in a plan.
    #[must_use]
    pub fn to_call(&self) -> Call {
        let Self {
            method,
            method_from,
            url,
            base,
            headers,
            query,
            body,
            auth,
            private,
            redirects,
            events,
            page,
            options,
        } = self;

        let keys = object([
            Some(("method", constant(method))),
            method_from.as_ref().map(|method| ("method_from", text(method))),
            Some(("url", text(url))),
            base.as_ref().map(|base| ("base", constant(base))),
            (!headers.is_empty()).then(|| ("headers", texts(headers))),
            (!query.is_empty()).then(|| ("query", texts(query))),
            body.to_key(),
            auth.as_ref().map(Auth::to_key),
            private.as_deref().map(|parts| ("private", constant(parts))),
            Some(("redirects", constant(redirects))),
            events.as_ref().map(|events| ("events", constant(events))),
            page.as_ref().map(FromPage::to_key),
            (*options != RequestOptions::default()).then(|| ("options", constant(options))),
        ]);
        // `files` has the hashes of the uploaded files that the body may send.
        Call { protocol: NAME.to_owned(), keys, files: body.files() }
    }

    /// Parses a call of a plan, which is untrusted input; `None` if it has another protocol.
    ///
    /// # Errors
    /// If its keys are malformed, or would not result in exactly one request.
    pub fn read(call: &Call) -> Result<Option<Self>, HttpCallError> {
        if call.protocol != NAME {
            return Ok(None);
        }
        Self::from_keys(&call.keys).map(Some)
    }

    fn from_keys(keys: &JsonTemplate) -> Result<Self, HttpCallError> {
        let mut call = Self::default();
        for (key, value) in entries(keys).ok_or(HttpCallError::NotAMapping)? {
            call.read_key(key, value).ok_or_else(|| HttpCallError::InvalidKey(key.clone()))?;
        }
        call.check()?;
        Ok(call)
    }

    /// Sets the field for one key that [`Self::to_call`] writes. Returns `None` if the key is
    /// unknown or its value is malformed. Keys that end in `_from` are the variants with
    /// placeholders.
    fn read_key(&mut self, key: &str, value: &JsonTemplate) -> Option<()> {
        match key {
            "method" => self.method = read_constant(value)?,
            "method_from" => self.method_from = Some(read_text(value)?),
            "url" => self.url = read_text(value)?,
            // A URL that begins with a placeholder may be relative to this base URL.
            "base" => self.base = Some(read_constant(value)?),
            "headers" => self.headers = read_texts(value)?,
            "query" => self.query = read_texts(value)?,

            // The body.
            "json" => self.body = Body::Json(value.clone()),
            "form" => self.body = Body::Form(read_texts(value)?),
            "multipart" => {
                let parts = entries(value)?.iter().map(|(name, keys)| Part::read(name, keys));
                self.body = Body::Multipart(parts.collect::<Option<_>>()?);
            }
            "text" => self.body = Body::Text(read_text(value)?),
            "base64" => {
                self.body =
                    Body::Bytes(STANDARD.decode(read_constant::<String>(value)?).ok()?.into());
            }
            "file" => self.body = Body::File(read_constant(value)?),
            "base64_from" => self.body = Body::Base64(read_text(value)?),
            "file_from" => self.body = Body::ChosenFile(FileChoice::read(value)?),

            // Authentication.
            "aws" => self.auth = Some(Auth::Aws(read_texts(value)?)),
            "bearer" => self.auth = Some(Auth::Bearer(read_text(value)?)),
            "basic" | "digest" | "ntlm" => {
                let user = read_text(entry(value, "user")?)?;
                let password = read_text(entry(value, "password")?)?;
                self.auth = Some(match key {
                    "basic" => Auth::Basic { user, password },
                    "ntlm" => Auth::Ntlm { user, password },
                    _ => Auth::Digest { user, password },
                });
            }
            "oauth2" => self.auth = Some(Auth::OAuth2(OAuth2::read(value)?)),
            "private" => self.private = Some(Rc::new(read_constant(value)?)),

            // Requests that are derived from the VU's last HTML page.
            "submit" => {
                let css = read_constant(entry(value, "css")?)?;
                let cleared = read_constant(entry(value, "cleared")?)?;
                let added = read_texts(entry(value, "added")?)?;
                self.page = Some(FromPage::Form(Submit { css, cleared, added }));
            }
            // The value lists further hosts to load resources from, and patterns to exclude.
            "resources" => self.page = Some(FromPage::Resources(read_constant(value)?)),

            // The options cover cookies, the cache, the character set, and the client to imitate.
            "options" => self.options = read_constant(value)?,
            "redirects" => self.redirects = read_constant(value)?,
            "events" => self.events = read_constant(value)?,
            _ => return None,
        }
        Some(())
    }

    /// Checks the parts that are sent as they are. Templates are checked when they are rendered.
    fn check(&self) -> Result<(), HttpCallError> {
        if !is_method(&self.method) {
            return Err(HttpCallError::InvalidMethod(self.method.clone()));
        }
        self.options.encoding().map_err(HttpCallError::Charset)?;
        for (name, value) in &self.headers {
            if !is_header_name(name) {
                return Err(HttpCallError::InvalidHeaderName(name.clone()));
            }
            if is_connection_header(name) && !is_close(name, value.as_literal()) {
                return Err(HttpCallError::ConnectionHeader { name: name.clone() });
            }
        }
        if self.redirects > REDIRECTS_MAX {
            return Err(HttpCallError::TooManyRedirects);
        }
        Ok(())
    }
}

impl Body {
    fn to_key(&self) -> Option<Key> {
        Some(match self {
            Self::Empty => return None,
            Self::Json(json) => ("json", json.clone()),
            Self::Form(fields) => ("form", texts(fields)),
            Self::Multipart(parts) => {
                ("multipart", JsonTemplate::Object(parts.iter().map(Part::to_entry).collect()))
            }
            Self::Text(content) => ("text", text(content)),
            Self::Bytes(bytes) => ("base64", constant(&STANDARD.encode(bytes))),
            Self::Base64(content) => ("base64_from", text(content)),
            Self::File(hash) => ("file", constant(hash)),
            Self::ChosenFile(choice) => choice.to_key(),
        })
    }

    /// The files that it refers to.
    fn files(&self) -> Vec<BlobHash> {
        match self {
            Self::File(hash) => vec![*hash],
            Self::ChosenFile(choice) => choice.files.values().copied().collect(),
            Self::Multipart(parts) => (parts.iter())
                .flat_map(|part| match &part.content {
                    PartContent::File(hash) => vec![*hash],
                    PartContent::ChosenFile(choice) => choice.files.values().copied().collect(),
                    PartContent::Text(_) => Vec::new(),
                })
                .collect(),
            Self::Empty
            | Self::Json(_)
            | Self::Form(_)
            | Self::Text(_)
            | Self::Bytes(_)
            | Self::Base64(_) => Vec::new(),
        }
    }
}

impl FileChoice {
    fn to_key(&self) -> Key {
        (
            "file_from",
            object([Some(("path", text(&self.path))), Some(("files", constant(&self.files)))]),
        )
    }

    fn read(keys: &JsonTemplate) -> Option<Self> {
        let path = read_text(entry(keys, "path")?)?;
        Some(Self { path, files: read_constant(entry(keys, "files")?)? })
    }
}

impl Part {
    fn to_entry(&self) -> (String, JsonTemplate) {
        let keys = object([
            self.file_name.as_ref().map(|name| ("filename", text(name))),
            self.content_type.as_ref().map(|kind| ("type", text(kind))),
            Some(match &self.content {
                PartContent::Text(content) => ("text", text(content)),
                PartContent::File(hash) => ("file", constant(hash)),
                PartContent::ChosenFile(choice) => choice.to_key(),
            }),
        ]);
        (self.name.clone(), keys)
    }

    fn read(name: &str, keys: &JsonTemplate) -> Option<Self> {
        // An absent key gives `Some(None)`, and a malformed one `None`.
        let optional =
            |key| entry(keys, key).map_or(Some(None), |given| read_text(given).map(Some));
        Some(Self {
            name: name.to_owned(),
            file_name: optional("filename")?,
            content_type: optional("type")?,
            content: match (optional("text")?, entry(keys, "file_from")) {
                (Some(content), _) => PartContent::Text(content),
                (None, Some(choice)) => PartContent::ChosenFile(FileChoice::read(choice)?),
                (None, None) => PartContent::File(read_constant(entry(keys, "file")?)?),
            },
        })
    }
}

impl Auth {
    /// The key that gives these credentials to a step of a protocol on top of HTTP; `None` for
    /// those that only plain requests can use.
    #[must_use]
    pub fn to_protocol_key(&self) -> Option<(&'static str, JsonTemplate)> {
        let header = |scheme: &str, rest: &[Piece]| {
            let pieces = [&[Piece::Text(format!("{scheme} "))], rest].concat();
            Some(("authorization", JsonTemplate::Text(Template(pieces))))
        };
        match self {
            Self::Digest { .. } | Self::Ntlm { .. } => None,
            Self::Bearer(token) => header("Bearer", &token.0),
            Self::Basic { user, password } => {
                let pair =
                    Template([&user.0[..], &[Piece::Text(":".to_owned())], &password.0].concat());
                header(
                    "Basic",
                    &[Piece::Placeholder(Expr::Call(Function::Base64, vec![pair.to_expr()]))],
                )
            }
            Self::OAuth2(_) | Self::Aws(_) => Some(self.to_key()),
        }
    }

    fn to_key(&self) -> Key {
        let login = |user, password| {
            object([Some(("user", text(user))), Some(("password", text(password)))])
        };
        match self {
            Self::Basic { user, password } => ("basic", login(user, password)),
            Self::Digest { user, password } => ("digest", login(user, password)),
            Self::Ntlm { user, password } => ("ntlm", login(user, password)),
            Self::Bearer(token) => ("bearer", text(token)),
            Self::Aws(keys) => ("aws", texts(keys)),
            Self::OAuth2(oauth) => {
                let usage = ("use", constant(&(oauth.step, oauth.is_shared)));
                ("oauth2", object([Some(usage), Some(("grant", oauth.grant.to_call().keys))]))
            }
        }
    }
}

impl OAuth2 {
    /// The source of the token that a call of a plan needs, if any.
    #[must_use]
    pub fn of(call: &Call) -> Option<Box<Self>> {
        // A malformed call is refused when it is planned.
        Self::read(entry(&call.keys, "oauth2")?)
    }

    fn read(keys: &JsonTemplate) -> Option<Box<Self>> {
        // The request for a token cannot depend on another token, or on a page.
        let grant = entry(keys, "grant").filter(|grant| entry(grant, "oauth2").is_none())?;
        let grant = HttpCall::from_keys(grant).ok().filter(|grant| grant.page.is_none())?;
        let (step, is_shared) = read_constant(entry(keys, "use")?)?;
        Some(Box::new(Self { step, is_shared, grant }))
    }
}

impl FromPage {
    fn to_key(&self) -> Key {
        match self {
            Self::Form(Submit { css, cleared, added }) => {
                let keys = [
                    ("css", constant(css)),
                    ("cleared", constant(cleared)),
                    ("added", texts(added)),
                ];
                ("submit", object(keys.map(Some)))
            }
            Self::Resources(hosts) => ("resources", constant(hosts)),
        }
    }
}

/// An HTTP call in a plan is malformed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum HttpCallError {
    #[error("the keys of a request are not a mapping")]
    NotAMapping,
    #[error("invalid key {0:?} in a request")]
    InvalidKey(String),
    #[error("invalid method {0:?}")]
    InvalidMethod(String),
    #[error(transparent)]
    Charset(EvalError),
    #[error("invalid header name {0:?}")]
    InvalidHeaderName(String),
    #[error("only the connection can set the header `{name}`")]
    ConnectionHeader { name: String },
    #[error("a request can follow at most {REDIRECTS_MAX} redirects")]
    TooManyRedirects,
}

/// Builds an object from the keys that are present.
fn object<const N: usize>(keys: [Option<Key>; N]) -> JsonTemplate {
    let keys = keys.into_iter().flatten();
    JsonTemplate::Object(keys.map(|(key, value)| (key.to_owned(), value)).collect())
}

fn constant(value: &impl Serialize) -> JsonTemplate {
    JsonTemplate::Constant(serde_json::json!(value).to_string())
}

fn text(template: &Template) -> JsonTemplate {
    JsonTemplate::Text(template.clone())
}

/// Builds an object of templates. Its names keep their order, and may repeat.
pub(super) fn texts(pairs: &[(String, Template)]) -> JsonTemplate {
    JsonTemplate::Object(pairs.iter().map(|(name, value)| (name.clone(), text(value))).collect())
}

fn entries(value: &JsonTemplate) -> Option<&[(String, JsonTemplate)]> {
    let JsonTemplate::Object(entries) = value else { return None };
    Some(entries)
}

fn entry<'a>(value: &'a JsonTemplate, key: &str) -> Option<&'a JsonTemplate> {
    entries(value)?.iter().find(|(known, _)| known == key).map(|(_, value)| value)
}

fn read_constant<T: DeserializeOwned>(value: &JsonTemplate) -> Option<T> {
    let JsonTemplate::Constant(json) = value else { return None };
    serde_json::from_str(json).ok()
}

fn read_text(value: &JsonTemplate) -> Option<Template> {
    let JsonTemplate::Text(template) = value else { return None };
    Some(template.clone())
}

fn read_texts(value: &JsonTemplate) -> Option<Vec<(String, Template)>> {
    entries(value)?.iter().map(|(name, value)| Some((name.clone(), read_text(value)?))).collect()
}
