//! An HTTP request in the intermediate representation.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_protocol_http::{is_close, is_connection_header, is_header_name, is_method};

use crate::capture::{Capture, Check};
use crate::json_template::{Data, is_key};
pub(crate) use crate::text::Slot;
use crate::text::{Piece, Text, percent_decoded};
use crate::yaml::Yaml;

pub(crate) type Fields = Vec<(String, Text)>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Auth {
    Bearer(Text),
    /// `basic`, `digest`, or `oauth2`, with its keys.
    Keys(&'static str, Vec<(&'static str, Text)>),
}

impl Auth {
    pub(crate) fn password(kind: &'static str, user: Text, password: Text) -> Self {
        Self::Keys(kind, vec![("user", user), ("password", password)])
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part {
    /// With its media type, if it names one.
    Text(Text, Option<String>),
    /// Without a path, the file is empty.
    File { path: Option<String>, filename: String, content_type: Option<String> },
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Body {
    #[default]
    None,
    Json(Data),
    Form(Fields),
    Multipart(Vec<(String, Part)>),
    Text(Text),
    /// The path of a file beside the test.
    File(String),
}

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Request {
    /// Location in the input, for the report.
    pub(crate) place: String,
    pub(crate) name: String,
    pub(crate) method: String,
    pub(crate) url: Text,
    /// Set if the URL begins with a variable that holds a whole URL or a path of this origin.
    pub(crate) base: Option<Text>,
    /// Whether its query and body keep their spelling.
    pub(crate) is_verbatim: bool,
    /// The text of a JSON body, if `json` would send other bytes.
    pub(crate) spelling: Option<Text>,
    /// Further keys of its step, such as `cache`.
    pub(crate) keys: Vec<(&'static str, Yaml)>,
    pub(crate) query: Fields,
    /// With names in lower case.
    pub(crate) headers: Fields,
    pub(crate) auth: Option<Auth>,
    pub(crate) body: Body,
    pub(crate) redirects: Option<usize>,
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) has_resources: bool,
    pub(crate) checks: Vec<Check>,
    pub(crate) captures: Vec<Capture>,
}

/// Decodes the fields of a query or form, if a YAML mapping would reproduce them.
fn fields_of(encoded: &Text, is_verbatim: bool) -> Option<Fields> {
    let mut fields = Fields::new();
    for pair in encoded.split('&', usize::MAX).into_iter().filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=');
        let name = name.decoded()?.as_fixed().filter(|name| is_key(name))?.to_owned();
        fields.push((name, value?.decoded()?));
    }
    (is_grouped(&fields) && (!is_verbatim || encoded_fields(&fields) == *encoded)).then_some(fields)
}

/// Whether a mapping keeps the order of fields: it sends all values of one name consecutively.
pub(crate) fn is_grouped<T>(fields: &[(String, T)]) -> bool {
    let mut names: Vec<&String> = fields.iter().map(|(name, _)| name).collect();
    names.dedup();
    names.iter().collect::<std::collections::BTreeSet<_>>().len() == names.len()
}

pub(crate) fn encoded_fields(fields: &Fields) -> Text {
    let pair = |(name, value): &(String, Text)| {
        Text::from(name.as_str()).encoded().and("=").and(value.encoded())
    };
    Text::joined(fields.iter().map(pair), "&")
}

/// Whether a body looks like a form. curl sends any text under the media type of forms.
fn is_form(body: &Text) -> bool {
    let is_field = |pair: &Text| {
        let (name, value) = pair.split_once('=');
        let is_plain = |c: char| c.is_alphanumeric() || "_.-[]%+$:*".contains(c);
        name.start().chars().all(is_plain) && value.is_none_or(|it| it.as_fixed() != Some("="))
    };
    !body.has_any_of(&['\r', '\n']) && body.split('&', usize::MAX).iter().all(is_field)
}

/// The media type that the name of a file suggests.
pub(crate) fn media_type(file: &str) -> &'static str {
    match mime_guess::from_path(file).first_raw() {
        Some("text/xml") => "application/xml",
        other => other.unwrap_or("application/octet-stream"),
    }
}

/// Percent-encodes the characters that a test file rejects in a URL.
fn url_text(text: &str) -> Text {
    const REFUSED: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS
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
    percent_encoding::utf8_percent_encode(text, REFUSED).to_string().as_str().into()
}

impl Request {
    pub(crate) fn new(place: &str, method: &str) -> Self {
        Self { place: place.to_owned(), method: method.trim().to_uppercase(), ..Self::default() }
    }

    /// Sets URL, query, and credentials from a full URL. Values are inserted verbatim unless they
    /// are [`Text::encoded`].
    pub(crate) fn set_url(&mut self, url: &Text) {
        let (mut url, query) = url.split_once('#').0.split_once('?');
        let start = url.start().to_owned();
        if let Some((scheme, rest)) = start.split_once("://")
            && let Some((credentials, _)) =
                rest.split('/').next().and_then(|it| it.rsplit_once('@'))
        {
            let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
            let [user, password] =
                [user, password].map(|it| percent_decoded(it).as_deref().unwrap_or(it).into());
            self.auth = Some(Auth::password("basic", user, password));
            url =
                Text::from(scheme).and("://").and(url.after(scheme.len() + 4 + credentials.len()));
        }
        self.url = url.map_fixed(url_text);
        query.iter().for_each(|query| self.add_query(query));
    }

    pub(crate) fn has_charset(&self) -> bool {
        self.keys.iter().any(|(key, _)| *key == "charset")
    }

    /// Adds encoded parameters.
    pub(crate) fn add_query(&mut self, query: &Text) {
        // `charset` would encode fields anew.
        if let Some(fields) = fields_of(query, self.is_verbatim).filter(|_| !self.has_charset()) {
            return self.query.extend(fields);
        }
        let earlier = std::mem::take(&mut self.query);
        let earlier = (!earlier.is_empty()).then(|| encoded_fields(&earlier));
        let query = Text::joined(
            earlier.into_iter().chain([query.clone()]).filter(|it| !it.is_empty()),
            "&",
        );
        if query.is_empty() {
            return;
        }
        let between = if self.url.has_any_of(&['?']) { "&" } else { "?" };
        self.url = std::mem::take(&mut self.url).and(between).and(query.map_fixed(url_text));
    }

    /// Adds the header `content-type`, unless it has one.
    pub(crate) fn set_default_type(&mut self, default: &str) {
        let is_type = !default.is_empty() && !default.contains(char::is_control);
        if self.header("content-type").is_none() && is_type {
            self.headers.push(("content-type".to_owned(), default.into()));
        }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&Text> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    pub(crate) fn remove_header(&mut self, name: &str) {
        self.headers.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
    }

    /// Adds a header, unless the engine writes it itself.
    pub(crate) fn add_header(&mut self, name: &str, value: Text) -> Result<(), String> {
        let name = name.trim().to_ascii_lowercase();
        let is_broken = |piece: &Piece| matches!(piece, Piece::Fixed(it) if it.contains(|c: char| c.is_control() && c != '\t'));
        if name == "transfer-encoding" {
            return Err(format!("left out: the header `{name}`, which a step cannot set"));
        }
        let is_of_engine = is_connection_header(&name) && !is_close(&name, value.as_fixed());
        if name.is_empty() || name.starts_with(':') || is_of_engine {
            return Ok(());
        }
        if !is_header_name(&name) || !is_key(&name) || value.pieces().iter().any(is_broken) {
            return Err("left out: a header that HTTP does not allow".to_owned());
        }
        let scheme = value.start().split_once(' ').filter(|_| name == "authorization");
        let basic = || {
            let pair = STANDARD.decode(value.as_fixed()?.strip_prefix("Basic ")?.trim()).ok()?;
            let (user, password) = std::str::from_utf8(&pair).ok()?.split_once(':')?;
            Some(Auth::password("basic", user.into(), password.into()))
        };
        match scheme.map(|(scheme, _)| (scheme, basic())) {
            _ if self.auth.is_some() && self.is_verbatim => self.headers.push((name, value)),
            Some(("Bearer", _)) => self.auth = Some(Auth::Bearer(value.after("Bearer ".len()))),
            Some((_, basic @ Some(_))) => self.auth = basic,
            _ => self.headers.push((name, value)),
        }
        Ok(())
    }

    /// Sets a body that is neither multipart nor a file. Its type is the header's, or else
    /// `default`.
    pub(crate) fn set_body(&mut self, body: Text, default: &str) {
        if body.is_empty() {
            return;
        }
        self.set_default_type(default);
        let kind = self.header("content-type").map_or("", Text::start).to_ascii_lowercase();
        let json = || Data::parse(&body).filter(|_| kind.contains("json")).map(Body::Json);
        let form = || {
            fields_of(&body, self.is_verbatim)
                .filter(|_| kind.contains("x-www-form-urlencoded") && is_form(&body))
                .map(Body::Form)
        };
        self.body = json().or_else(form).unwrap_or_else(|| Body::Text(body.clone()));
        if let Body::Json(data) = &self.body
            && self.is_verbatim
            && data.compact().is_none_or(|it| body.as_fixed() != Some(&it))
        {
            self.spelling = Some(body);
        }
    }

    /// Sends a JSON body as it was written, with the secrets that were taken out of it.
    pub(crate) fn restore_spelling(&mut self) {
        if let (Some(original), Body::Json(data)) = (self.spelling.take(), &self.body)
            && let Some(text) = data.respelled(original)
        {
            self.body = Body::Text(text);
        }
    }

    /// The reason why a test file cannot express this request, if any.
    pub(crate) fn problem(&self) -> Option<String> {
        let scheme =
            self.url.start().split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
        let names: Vec<&String> = match &self.body {
            Body::Form(fields) => fields.iter().map(|(name, _)| name).collect(),
            Body::Multipart(parts) => parts.iter().map(|(name, _)| name).collect(),
            _ => Vec::new(),
        };
        let why = match () {
            () if !is_method(&self.method) => "its method is not valid",
            () if self.url.is_empty() && self.base.is_none() => "it has no URL",
            () if scheme.is_some_and(|it| it != "http" && it != "https") => "it is not HTTP",
            () if !self
                .query
                .iter()
                .map(|(name, _)| name)
                .chain(names)
                .all(|name| is_key(name)) =>
            {
                "a test file cannot have the name of one of its fields"
            }
            () => return None,
        };
        Some(why.to_owned())
    }

    /// Visits all text that it sends, each with the name of its field.
    pub(crate) fn texts(&mut self, visit: &mut dyn FnMut(Slot, &str, &mut Text)) {
        visit(Slot::Url, "", &mut self.url);
        self.base.iter_mut().for_each(|base| visit(Slot::Url, "", base));
        self.query.iter_mut().for_each(|(name, value)| visit(Slot::Query, name, value));
        self.headers.iter_mut().for_each(|(name, value)| visit(Slot::Header, name, value));
        match &mut self.auth {
            Some(Auth::Bearer(token)) => visit(Slot::Header, "token", token),
            Some(Auth::Keys(_, keys)) => {
                // `client_auth` is a setting and is not sent.
                let sent = keys.iter_mut().filter(|(name, _)| *name != "client_auth");
                sent.for_each(|(name, value)| visit(Slot::Header, name, value));
            }
            None => {}
        }
        match &mut self.body {
            Body::Json(data) => data.texts(visit),
            Body::Form(fields) => {
                fields.iter_mut().for_each(|(name, value)| visit(Slot::Form, name, value))
            }
            Body::Multipart(parts) => {
                for (name, part) in parts {
                    if let Part::Text(text, _) = part {
                        visit(Slot::Form, name, text);
                    }
                }
            }
            Body::Text(text) => visit(Slot::Body, "", text),
            Body::None | Body::File(_) => {}
        }
    }
}
