//! An HTTP step, and its conversion to and from the keys that a plan carries.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_expr::EvalError;
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::{Expr, Function, Piece, Template};
use hyperscale_plan::{Call, JsonTemplate, StepIndex};
use hyperscale_protocol::sse::EventLimit;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::http::options::RequestOptions;
use crate::url_template::Base;

/// Maximum number of redirects that a step can follow.
pub const REDIRECTS_MAX: u32 = 100;

const METHOD_BYTES: RangeInclusive<usize> = 1..=32;
const HEADER_NAME_BYTES: RangeInclusive<usize> = 1..=256;

/// Headers that control message framing or the connection. Only the engine writes them, to prevent
/// request smuggling.
const CONNECTION_HEADERS: [&str; 3] = ["content-length", "transfer-encoding", "connection"];

/// Whether all characters are those of a token (RFC 9110, section 5.6.2).
pub(super) fn is_token(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
}

/// Whether text can be a request's method.
pub fn is_method(text: &str) -> bool {
    METHOD_BYTES.contains(&text.len()) && is_token(text)
}

/// Whether text can be a header's name.
pub fn is_header_name(text: &str) -> bool {
    HEADER_NAME_BYTES.contains(&text.len()) && is_token(text)
}

/// Whether a header belongs to the connection, so that no test may set it.
pub fn is_connection_header(name: &str) -> bool {
    CONNECTION_HEADERS.iter().any(|fixed| fixed.eq_ignore_ascii_case(name))
}

/// Whether a header is `connection: close`, the only one of the connection that a step may set.
pub fn is_close(name: &str, value: Option<&str>) -> bool {
    name.eq_ignore_ascii_case("connection")
        && value.is_some_and(|it| it.eq_ignore_ascii_case("close"))
}

/// An HTTP request.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HttpCall {
    /// The method.
    pub method: String,
    /// Replaces the method, if that has placeholders.
    pub method_from: Option<Template>,
    /// The URL: absolute, or relative to `base`.
    pub url: Template,
    /// The test's target, if the URL begins with a placeholder.
    pub base: Option<Base>,
    /// Headers, those of `defaults` included.
    pub headers: Vec<(String, Template)>,
    /// Query parameters; encoded when they are sent.
    pub query: Vec<(String, Template)>,
    /// The body.
    pub body: Body,
    /// Credentials.
    pub auth: Option<Auth>,
    /// Maximum number of redirects.
    pub redirects: u32,
    /// Set if the response is a stream of server-sent events.
    pub events: Option<EventLimit>,
    /// Set if method and URL come from the last page.
    pub page: Option<FromPage>,
    /// Options that are rarely set.
    pub options: RequestOptions,
}

/// A request's body.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Body {
    /// No body.
    #[default]
    Empty,
    /// JSON; the template renders to its text.
    Json(JsonTemplate),
    /// URL-encoded fields.
    Form(Vec<(String, Template)>),
    /// A form with files.
    Multipart(Vec<Part>),
    /// Text, sent unchanged.
    Text(Template),
    /// Raw bytes, base64 in the test file.
    Bytes(bytes::Bytes),
    /// Raw bytes, whose base64 has placeholders.
    Base64(Template),
    /// A file attached to the plan.
    File(BlobHash),
    /// One of several files.
    ChosenFile(FileChoice),
}

/// A file that is chosen while the test runs.
#[derive(Debug, Clone, PartialEq)]
pub struct FileChoice {
    /// Renders to one of the paths.
    pub path: Template,
    /// The attached files by their paths.
    pub files: BTreeMap<String, BlobHash>,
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

/// A part of a multipart body.
#[derive(Debug, Clone, PartialEq)]
pub struct Part {
    /// The field's name.
    pub name: String,
    /// The name of the uploaded file, if it is one.
    pub file_name: Option<Template>,
    /// Its `content-type`.
    pub content_type: Option<Template>,
    /// The body of the part.
    pub content: PartContent,
}

/// The content of a part.
#[derive(Debug, Clone, PartialEq)]
pub enum PartContent {
    /// Text.
    Text(Template),
    /// A file attached to the plan.
    File(BlobHash),
    /// One of several files. Its name is the default of the part's file name.
    ChosenFile(FileChoice),
}

/// Credentials of a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Auth {
    /// RFC 7617.
    Basic {
        /// The user.
        user: Template,
        /// The password.
        password: Template,
    },
    /// RFC 6750.
    Bearer(Template),
    /// RFC 7616, with MD5 or SHA-256 as the server wants.
    Digest {
        /// The user.
        user: Template,
        /// The password.
        password: Template,
    },
    /// RFC 6749.
    OAuth2(Box<OAuth2>),
    /// AWS Signature Version 4, with the keys of a test file.
    Aws(Vec<(String, Template)>),
}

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
            redirects,
            events,
            page,
            options,
        } = self;
        let keys = object([
            Some(("method", constant(method))),
            method_from.as_ref().map(|method| ("method_from", text(method))),
            Some(("url", text(url))),
            base.as_ref().map(|base| ("base", constant(&base.to_text()))),
            (!headers.is_empty()).then(|| ("headers", texts(headers))),
            (!query.is_empty()).then(|| ("query", texts(query))),
            body.to_key(),
            auth.as_ref().map(Auth::to_key),
            Some(("redirects", constant(redirects))),
            events.as_ref().map(|events| ("events", constant(events))),
            events.as_ref().and_then(|events| Some(("having", constant(events.having.as_ref()?)))),
            page.as_ref().map(FromPage::to_key),
            (*options != RequestOptions::default()).then(|| ("options", constant(options))),
        ]);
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
        Self::of_keys(&call.keys).map(Some)
    }

    fn of_keys(keys: &JsonTemplate) -> Result<Self, HttpCallError> {
        let mut read = Self::default();
        for (key, value) in entries(keys).ok_or(HttpCallError::NotAMapping)? {
            read.set(key, value).ok_or_else(|| HttpCallError::InvalidKey(key.clone()))?;
        }
        read.check().map(|()| read)
    }

    fn set(&mut self, key: &str, value: &JsonTemplate) -> Option<()> {
        match key {
            "method" => self.method = read_constant(value)?,
            "method_from" => self.method_from = Some(read_text(value)?),
            "url" => self.url = read_text(value)?,
            "base" => self.base = Some(Base::of_text(read_constant(value)?)),
            "headers" => self.headers = read_texts(value)?,
            "query" => self.query = read_texts(value)?,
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
            "aws" => self.auth = Some(Auth::Aws(read_texts(value)?)),
            "bearer" => self.auth = Some(Auth::Bearer(read_text(value)?)),
            "basic" | "digest" => {
                let user = read_text(entry(value, "user")?)?;
                let password = read_text(entry(value, "password")?)?;
                self.auth = Some(match key {
                    "basic" => Auth::Basic { user, password },
                    _ => Auth::Digest { user, password },
                });
            }
            "oauth2" => self.auth = Some(Auth::OAuth2(OAuth2::read(value)?)),
            "submit" => {
                let css = read_constant(entry(value, "css")?)?;
                let cleared = read_constant(entry(value, "cleared")?)?;
                let added = read_texts(entry(value, "added")?)?;
                self.page = Some(FromPage::Form(Submit { css, cleared, added }));
            }
            "resources" => self.page = Some(FromPage::Resources(read_constant(value)?)),
            "options" => self.options = read_constant(value)?,
            "redirects" => self.redirects = read_constant(value)?,
            "events" => self.events = read_constant(value)?,
            "having" => self.events.as_mut()?.having = Some(read_constant(value)?),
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

type Key = (&'static str, JsonTemplate);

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
            Self::Digest { .. } => None,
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
        let both = |user, password| {
            object([Some(("user", text(user))), Some(("password", text(password)))])
        };
        match self {
            Self::Basic { user, password } => ("basic", both(user, password)),
            Self::Digest { user, password } => ("digest", both(user, password)),
            Self::Bearer(token) => ("bearer", text(token)),
            Self::Aws(keys) => ("aws", texts(keys)),
            Self::OAuth2(oauth) => {
                let usage = ("use", constant(&(oauth.step, oauth.is_shared)));
                ("oauth2", object([Some(usage), Some(("grant", oauth.grant.to_call().keys))]))
            }
        }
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

fn texts(pairs: &[(String, Template)]) -> JsonTemplate {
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

/// The name of the protocol in plans.
pub(crate) const NAME: &str = "http";

/// The source of a request's access token.
#[derive(Debug, Clone, PartialEq)]
pub struct OAuth2 {
    /// The step under which token requests are counted.
    pub step: StepIndex,
    /// Whether VUs with the same credentials use one token.
    pub is_shared: bool,
    /// The request for a token.
    pub grant: HttpCall,
}

impl OAuth2 {
    /// The source of the token that a call of a plan needs, if any.
    #[must_use]
    pub fn of(call: &Call) -> Option<Box<Self>> {
        // A malformed call is refused when it is planned.
        Self::read(entry(&call.keys, "oauth2")?)
    }

    fn read(keys: &JsonTemplate) -> Option<Box<Self>> {
        let grant = entry(keys, "grant").filter(|it| entry(it, "oauth2").is_none())?;
        let grant = HttpCall::of_keys(grant).ok().filter(|grant| grant.page.is_none())?;
        let (step, is_shared) = read_constant(entry(keys, "use")?)?;
        Some(Box::new(Self { step, is_shared, grant }))
    }
}

/// The part of the last page that a step requests instead of a URL.
#[derive(Debug, Clone, PartialEq)]
pub enum FromPage {
    /// A form. The body of the step fills it in.
    Form(Submit),
    /// Its resources on its own origin, and on these hosts. An entry `!PATTERN` excludes URLs.
    Resources(Vec<String>),
}

/// A form to submit.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Submit {
    /// Selector of the form, or of one of its buttons.
    pub css: String,
    /// Fields that are not sent.
    pub cleared: Vec<String>,
    /// Fields that the form lacks, such as those that a script would add.
    pub added: Vec<(String, Template)>,
}

#[cfg(test)]
mod tests;
