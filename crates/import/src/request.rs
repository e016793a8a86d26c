//! An HTTP request of a test that is being made.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_protocols::http::{is_connection_header, is_header_name, is_method};

use crate::data::{Data, is_key};
use crate::model::Capture;
use crate::text::{Piece, Text, percent_decoded};

pub(crate) type Fields = Vec<(String, Text)>;

/// Where in a request a text stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Slot {
    /// The URL, as it is encoded.
    Url,
    Query,
    Header,
    Form,
    JsonText,
    JsonNumber,
    /// A whole body or message.
    Body,
}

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
    Text(Text),
    /// Without a path, the file is empty.
    File {
        path: Option<String>,
        filename: String,
        content_type: Option<String>,
    },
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

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Request {
    /// Where it stands in the input.
    pub(crate) place: String,
    pub(crate) name: String,
    pub(crate) method: String,
    pub(crate) url: Text,
    pub(crate) query: Fields,
    /// With names in lower case.
    pub(crate) headers: Fields,
    pub(crate) auth: Option<Auth>,
    pub(crate) body: Body,
    pub(crate) redirects: Option<usize>,
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) has_resources: bool,
    /// Conditions, each with its name if it has one.
    pub(crate) checks: Vec<(Option<String>, String)>,
    /// Named conditions that only a replay checks.
    pub(crate) shape: Vec<(String, String)>,
    pub(crate) captures: Vec<Capture>,
}

/// The decoded fields of a query or a form, if a mapping sends the same again.
pub(crate) fn fields_of(encoded: &Text) -> Option<Fields> {
    let mut is_exact = true;
    let mut decoded = |text: Text| {
        text.map_fixed(|fixed| {
            let plain = percent_decoded(&fixed.replace('+', " "));
            is_exact &= plain.is_some();
            plain.unwrap_or_default().as_str().into()
        })
    };
    let mut fields = Fields::new();
    for pair in encoded.split('&', usize::MAX).into_iter().filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=');
        let name = decoded(name).as_fixed().filter(|name| is_key(name))?.to_owned();
        fields.push((name, decoded(value?)));
    }
    // A mapping has all values of a name together.
    let mut names: Vec<&String> = fields.iter().map(|(name, _)| name).collect();
    names.dedup();
    let is_grouped = names.iter().collect::<std::collections::BTreeSet<_>>().len() == names.len();
    (is_exact && is_grouped).then_some(fields)
}

/// Encodes what a test file refuses in a URL.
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

    /// Takes its URL, query, and credentials from a whole URL. A value in the query is text, unless it
    /// `is_encoded` already.
    pub(crate) fn set_url(&mut self, url: &Text, is_encoded: bool) {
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
        if let Some(query) = query.filter(|query| !query.is_empty()) {
            match fields_of(&query).filter(|_| !is_encoded || query.as_fixed().is_some()) {
                Some(fields) => self.query = fields,
                None => url = url.and("?").and(query),
            }
        }
        self.url = url.map_fixed(url_text);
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
        if name.is_empty()
            || name.starts_with(':')
            || name == "accept-encoding"
            || is_connection_header(&name)
        {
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
            Some(("Bearer", _)) => self.auth = Some(Auth::Bearer(value.after("Bearer ".len()))),
            Some((_, basic @ Some(_))) => self.auth = basic,
            _ => self.headers.push((name, value)),
        }
        Ok(())
    }

    /// Sets a body that is neither multipart nor a file. Its type is the header's, or else `default`.
    pub(crate) fn set_body(&mut self, body: Text, default: &str) {
        if body.is_empty() {
            return;
        }
        let is_type = !default.is_empty() && !default.contains(char::is_control);
        if self.header("content-type").is_none() && is_type {
            self.headers.push(("content-type".to_owned(), default.into()));
        }
        let kind = self.header("content-type").map_or("", Text::start).to_ascii_lowercase();
        let json = || Data::parse(&body).filter(|_| kind.contains("json")).map(Body::Json);
        let form =
            || fields_of(&body).filter(|_| kind.contains("x-www-form-urlencoded")).map(Body::Form);
        self.body = json().or_else(form).unwrap_or(Body::Text(body));
    }

    /// Why a test file cannot send it, if so.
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
            () if self.url.is_empty() => "it has no URL",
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
        self.query.iter_mut().for_each(|(name, value)| visit(Slot::Query, name, value));
        self.headers.iter_mut().for_each(|(name, value)| visit(Slot::Header, name, value));
        match &mut self.auth {
            Some(Auth::Bearer(token)) => visit(Slot::Header, "token", token),
            Some(Auth::Keys(_, keys)) => {
                keys.iter_mut().for_each(|(name, value)| visit(Slot::Header, name, value))
            }
            None => {}
        }
        match &mut self.body {
            Body::Json(data) => data.visit("", &mut |name, text, is_number| {
                visit(if is_number { Slot::JsonNumber } else { Slot::JsonText }, name, text);
            }),
            Body::Form(fields) => {
                fields.iter_mut().for_each(|(name, value)| visit(Slot::Form, name, value))
            }
            Body::Multipart(parts) => {
                for (name, part) in parts {
                    if let Part::Text(text) = part {
                        visit(Slot::Form, name, text);
                    }
                }
            }
            Body::Text(text) => visit(Slot::Body, "", text),
            Body::None | Body::File(_) => {}
        }
    }
}
