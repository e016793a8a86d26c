//! An HTTP request in the intermediate representation.
//!
//! Readers pass in URLs, headers, and bodies as they are sent. The setters take them apart into
//! the keys that a person would write, such as `query`, `auth`, `json`, and `form`, and keep the
//! plain text where those keys would send something else.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_protocol_http::{is_close, is_connection_header, is_header_name, is_method};

use crate::capture::{Capture, Check};
use crate::fields::{Fields, decoded_fields, encoded_fields, looks_like_form};
use crate::json_template::JsonTemplate;
use crate::text::{Slot, Text, TextVisitor, percent_decoded};
use crate::yaml::{Settings, is_valid_key};

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Request {
    /// Location in the input, for the report.
    pub(crate) place: String,
    pub(crate) name: String,
    pub(crate) method: String,
    pub(crate) url: Text,
    /// Set if `url` starts with a variable that may hold either a whole URL or just a path. A path
    /// is sent to this origin.
    pub(crate) fallback_origin: Option<Text>,
    /// Whether the query and the body must keep their exact bytes, and not only their meaning.
    pub(crate) is_verbatim: bool,
    /// The text of a verbatim JSON body, if the key `json` would format it differently.
    pub(crate) original_json: Option<Text>,
    /// Further keys of the step, such as `cache`.
    pub(crate) keys: Settings,
    /// Decoded parameters, which follow any query in `url`.
    pub(crate) query: Fields,
    /// The names are in lower case.
    pub(crate) headers: Fields,
    pub(crate) auth: Option<Auth>,
    pub(crate) body: Body,
    /// Maximum number of redirects to follow, if it is not the default.
    pub(crate) redirects: Option<usize>,
    pub(crate) timeout_ms: Option<u64>,
    /// Whether the resources of the page, such as its images, are loaded too.
    pub(crate) has_resources: bool,
    pub(crate) checks: Vec<Check>,
    pub(crate) captures: Vec<Capture>,
    /// Set for a `submit` step. Its `body` has only the changed fields, even for a GET form. Its
    /// `method`, `url`, and `query` stay as recorded, but are not written into the test.
    pub(crate) submit: Option<Submission>,
    /// A field of the form whose text the response must show.
    pub(crate) shown_field: Option<String>,
}

/// The HTML form that a request came from.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Submission {
    /// The CSS selector of the form, or of the pressed button.
    pub(crate) selector: String,
    /// The index of the exchange whose response has the form.
    pub(crate) page: usize,
    /// The fields that are not sent, such as boxes that the user unchecked.
    pub(crate) cleared: Vec<String>,
    /// The fields that a script added to the form.
    pub(crate) added: Fields,
    /// The names of the controls that a user can type into.
    pub(crate) text_controls: BTreeSet<String>,
}

impl Submission {
    /// Whether a field is a visible text control.
    pub(crate) fn is_typed(&self, field: &str) -> bool {
        self.text_controls.contains(field)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Auth {
    Bearer(Text),
    /// Another scheme, such as `basic` or `oauth2`, with its keys in the test file.
    Scheme {
        name: &'static str,
        keys: Vec<(&'static str, Text)>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Body {
    #[default]
    None,
    Json(JsonTemplate),
    Form(Fields),
    /// The parts with their field names.
    Multipart(Vec<(String, Part)>),
    Text(Text),
    /// The path of a file, relative to the test file.
    File(String),
}

/// A part of a multipart body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part {
    /// A plain field.
    Text { text: Text, content_type: Option<String> },
    /// An uploaded file. Without a path, the file is empty.
    File { path: Option<String>, filename: String, content_type: Option<String> },
}

/// The reason why a header is left out of its request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("left out: the header `transfer-encoding`, which a step cannot set")]
    TransferEncoding,
    #[error("left out: a header that HTTP does not allow")]
    Invalid,
}

/// The reason why a test file cannot express a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("its method is not valid")]
    InvalidMethod,
    #[error("it has no URL")]
    NoUrl,
    #[error("it is not HTTP")]
    NotHttp,
    #[error("a test file cannot have the name of one of its fields")]
    InvalidFieldName,
}

impl Request {
    pub(crate) fn new(place: &str, method: &str) -> Self {
        Self { place: place.to_owned(), method: method.trim().to_uppercase(), ..Self::default() }
    }

    /// Sets URL, query, and credentials from a full URL. Placeholders are inserted verbatim unless
    /// they are [`Text::encoded`].
    pub(crate) fn set_url(&mut self, url: &Text) {
        let (url, _fragment) = url.split_once('#');
        let (mut url, query) = url.split_once('?');

        if let Some(auth) = take_credentials(&mut url) {
            self.auth = Some(auth);
        }
        self.url = url.map_literals(escape_url);
        if let Some(query) = query {
            self.add_query(&query);
        }
    }

    /// Whether the step has the given one of the further [`keys`](Self::keys).
    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.keys.iter().any(|(known, _)| *known == key)
    }

    pub(crate) fn has_charset(&self) -> bool {
        self.has_key("charset")
    }

    /// Adds URL-encoded parameters: to `query` if possible, and otherwise to the URL.
    pub(crate) fn add_query(&mut self, query: &Text) {
        // With a `charset`, decoded fields would be encoded to other bytes than they came from.
        if !self.has_charset()
            && let Some(fields) = self.decode_fields(query)
        {
            self.query.extend(fields);
            return;
        }

        // Earlier parameters move into the URL too, so that they are still sent first.
        let earlier = encoded_fields(&std::mem::take(&mut self.query));
        let parts = [earlier, query.clone()].into_iter().filter(|part| !part.is_empty());
        let query = Text::joined(parts, "&");
        if query.is_empty() {
            return;
        }

        let separator = if self.url.has_any_of(&['?']) { "&" } else { "?" };
        self.url = std::mem::take(&mut self.url).and(separator).and(query.map_literals(escape_url));
    }

    /// Decodes a query or a form, unless that would change the bytes of a verbatim request.
    fn decode_fields(&self, encoded: &Text) -> Option<Fields> {
        let fields = decoded_fields(encoded)?;
        if self.is_verbatim && encoded_fields(&fields) != *encoded {
            return None;
        }
        Some(fields)
    }

    /// Adds the header `content-type`, unless the request has one or `default` is empty or invalid.
    pub(crate) fn set_default_content_type(&mut self, default: &str) {
        let is_valid = !default.is_empty() && !default.contains(char::is_control);
        if is_valid && self.header("content-type").is_none() {
            self.headers.push(("content-type".to_owned(), default.into()));
        }
    }

    /// Returns the first value of a header, whose name must be given in lower case.
    pub(crate) fn header(&self, name: &str) -> Option<&Text> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    pub(crate) fn remove_header(&mut self, name: &str) {
        self.headers.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
    }

    /// Adds a header, unless the HTTP client writes it itself. Bearer and basic credentials become
    /// `auth`.
    pub(crate) fn add_header(&mut self, name: &str, value: Text) -> Result<(), HeaderError> {
        let name = name.trim().to_ascii_lowercase();
        // Without this header, the body is framed differently, so it is not dropped silently.
        if name == "transfer-encoding" {
            return Err(HeaderError::TransferEncoding);
        }
        if name.is_empty() || is_written_by_client(&name, &value) {
            return Ok(());
        }
        if !is_valid_header(&name, &value) {
            return Err(HeaderError::Invalid);
        }

        // The header replaces earlier credentials, except in a verbatim request, which keeps both.
        let must_keep_auth = self.is_verbatim && self.auth.is_some();
        if name == "authorization"
            && !must_keep_auth
            && let Some(auth) = Auth::from_header(&value)
        {
            self.auth = Some(auth);
        } else {
            self.headers.push((name, value));
        }
        Ok(())
    }

    /// Sets a body that is neither multipart nor a file. The header `content-type`, or else
    /// `default_type`, decides whether the body is parsed as JSON or as a form.
    pub(crate) fn set_body(&mut self, body: Text, default_type: &str) {
        if body.is_empty() {
            return;
        }
        self.set_default_content_type(default_type);
        let content_type =
            self.header("content-type").map_or("", Text::literal_prefix).to_ascii_lowercase();

        if content_type.contains("json")
            && let Some(json) = JsonTemplate::parse(&body)
        {
            self.set_json_body(json, body);
        } else if content_type.contains("x-www-form-urlencoded")
            && looks_like_form(&body)
            && let Some(fields) = self.decode_fields(&body)
        {
            self.body = Body::Form(fields);
        } else {
            self.body = Body::Text(body);
        }
    }

    /// Even a verbatim body is kept as JSON at first, so that secrets can be found by their keys.
    fn set_json_body(&mut self, json: JsonTemplate, original: Text) {
        if self.is_verbatim
            && json.compact().is_none_or(|compact| original.as_literal() != Some(&compact))
        {
            self.original_json = Some(original);
        }
        self.body = Body::Json(json);
    }

    /// Turns a verbatim JSON body back into its original text, with placeholders for the secrets
    /// that were moved out of it. If that is not possible, the body stays JSON.
    pub(crate) fn restore_json_formatting(&mut self) {
        if let Some(original) = self.original_json.take()
            && let Body::Json(json) = &self.body
            && let Some(text) = json.with_formatting_of(original)
        {
            self.body = Body::Text(text);
        }
    }

    /// Checks that a test file can express this request.
    pub(crate) fn validate(&self) -> Result<(), RequestError> {
        if !is_method(&self.method) {
            return Err(RequestError::InvalidMethod);
        }
        if self.url.is_empty() && self.fallback_origin.is_none() {
            return Err(RequestError::NoUrl);
        }
        if let Some((scheme, _)) = self.url.literal_prefix().split_once("://")
            && !matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https")
        {
            return Err(RequestError::NotHttp);
        }

        let has_valid_query = self.query.iter().all(|(name, _)| is_valid_key(name));
        if !has_valid_query || !self.body.has_valid_field_names() {
            return Err(RequestError::InvalidFieldName);
        }
        Ok(())
    }

    /// Visits all texts that the step contains, each with the name of its field.
    pub(crate) fn visit_texts(&mut self, visit: &mut TextVisitor<'_>) {
        if self.submit.is_none() {
            visit(Slot::Url, "", &mut self.url);
            if let Some(origin) = &mut self.fallback_origin {
                visit(Slot::Url, "", origin);
            }
            for (name, value) in &mut self.query {
                visit(Slot::Query, name, value);
            }
        }

        for (name, value) in &mut self.headers {
            visit(Slot::Header, name, value);
        }
        if let Some(auth) = &mut self.auth {
            auth.visit_texts(visit);
        }

        self.body.visit_texts(visit);
        if let Some(submission) = &mut self.submit {
            for (name, value) in &mut submission.added {
                visit(Slot::Form, name, value);
            }
        }
    }
}

impl Auth {
    /// Returns credentials for a scheme that takes a user and a password, such as `basic`.
    pub(crate) fn password(scheme: &'static str, user: Text, password: Text) -> Self {
        Self::Scheme { name: scheme, keys: vec![("user", user), ("password", password)] }
    }

    /// Parses the value of an `authorization` header with the scheme `Bearer` or `Basic`.
    fn from_header(value: &Text) -> Option<Self> {
        if value.literal_prefix().starts_with("Bearer ") {
            return Some(Self::Bearer(value.skip_bytes("Bearer ".len())));
        }

        let encoded = value.as_literal()?.strip_prefix("Basic ")?.trim();
        let decoded = STANDARD.decode(encoded).ok()?;
        let (user, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
        Some(Self::password("basic", user.into(), password.into()))
    }

    fn visit_texts(&mut self, visit: &mut TextVisitor<'_>) {
        match self {
            Self::Bearer(token) => visit(Slot::Header, "token", token),
            Self::Scheme { keys, .. } => {
                for (name, value) in keys {
                    // `client_auth` is a setting and is not sent.
                    if *name != "client_auth" {
                        visit(Slot::Header, name, value);
                    }
                }
            }
        }
    }
}

impl Body {
    fn has_valid_field_names(&self) -> bool {
        match self {
            Self::Form(fields) => fields.iter().all(|(name, _)| is_valid_key(name)),
            Self::Multipart(parts) => parts.iter().all(|(name, _)| is_valid_key(name)),
            _ => true,
        }
    }

    fn visit_texts(&mut self, visit: &mut TextVisitor<'_>) {
        match self {
            Self::Json(json) => json.visit_texts(visit),
            Self::Form(fields) => {
                for (name, value) in fields {
                    visit(Slot::Form, name, value);
                }
            }
            Self::Multipart(parts) => {
                for (name, part) in parts {
                    if let Part::Text { text, .. } = part {
                        visit(Slot::Form, name, text);
                    }
                }
            }
            Self::Text(text) => visit(Slot::Body, "", text),
            Self::None | Self::File(_) => {}
        }
    }
}

/// Returns the media type that the name of a file suggests.
pub(crate) fn media_type(file: &str) -> &'static str {
    match mime_guess::from_path(file).first_raw() {
        Some("text/xml") => "application/xml",
        other => other.unwrap_or("application/octet-stream"),
    }
}

/// Removes `user:password@` from a URL, and returns it as basic authentication.
fn take_credentials(url: &mut Text) -> Option<Auth> {
    let (scheme, rest) = url.literal_prefix().split_once("://")?;
    let authority = rest.split('/').next()?;
    let (credentials, _host) = authority.rsplit_once('@')?;

    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let decode = |encoded: &str| Text::from(percent_decoded(encoded).as_deref().unwrap_or(encoded));
    let auth = Auth::password("basic", decode(user), decode(password));

    let host_start = scheme.len() + "://".len() + credentials.len() + "@".len();
    *url = Text::from(scheme).and("://").and(url.skip_bytes(host_start));
    Some(auth)
}

/// Percent-encodes the characters that a test file rejects in a URL.
fn escape_url(literal: &str) -> Text {
    const REJECTED: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS
        .add(b' ')
        .add(b'"')
        .add(b'<')
        .add(b'>')
        .add(b'\\')
        .add(b'^')
        .add(b'`')
        .add(b'{')
        .add(b'}')
        .add(b'|');
    percent_encoding::utf8_percent_encode(literal, REJECTED).to_string().as_str().into()
}

/// The HTTP client writes the pseudo-headers of HTTP/2, and the headers that manage the connection.
/// The exception is `connection: close`, which a step may set.
fn is_written_by_client(name: &str, value: &Text) -> bool {
    name.starts_with(':') || (is_connection_header(name) && !is_close(name, value.as_literal()))
}

fn is_valid_header(name: &str, value: &Text) -> bool {
    let has_control_character =
        value.literals().flat_map(str::chars).any(|c| c.is_control() && c != '\t');
    is_header_name(name) && is_valid_key(name) && !has_control_character
}
