//! The subset of HAR 1.2 that the import needs. Strings are borrowed unless they contain escapes.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer};

/// Text that some tools write as `null`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct NullableStr<'a>(Cow<'a, str>);

impl<'de: 'a, 'a> Deserialize<'de> for NullableStr<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Borrowed<'a>(#[serde(borrow)] Cow<'a, str>);
        let text = Option::<Borrowed<'a>>::deserialize(deserializer)?;
        Ok(Self(text.map(|text| text.0).unwrap_or_default()))
    }
}

impl std::ops::Deref for NullableStr<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<&str> for NullableStr<'_> {
    fn eq(&self, other: &&str) -> bool {
        self.0 == *other
    }
}

/// Reads `null` as the default value.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(crate) struct Archive<'a> {
    pub(crate) log: Log<'a>,
}

#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(crate) struct Log<'a> {
    #[serde(default)]
    pub(crate) creator: Pair<'a>,
    pub(crate) entries: Vec<Entry<'a>>,
}

/// A header, a cookie, a field of a form, or the name of the tool that made the recording.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", bound(deserialize = "'de: 'a"))]
pub(crate) struct Pair<'a> {
    pub(crate) name: NullableStr<'a>,
    pub(crate) value: NullableStr<'a>,
    pub(crate) file_name: Option<Box<str>>,
    pub(crate) content_type: Option<Box<str>>,
}

/// One request with its response.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "'de: 'a"))]
pub(crate) struct Entry<'a> {
    #[serde(default)]
    pub(crate) started_date_time: NullableStr<'a>,
    /// The duration of the request and its response, in milliseconds.
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) time: f64,
    pub(crate) request: Sent<'a>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) response: Received<'a>,
    #[serde(default, rename = "_resourceType")]
    pub(crate) resource_type: NullableStr<'a>,
    /// Chrome names the cache that had the response.
    #[serde(default, rename = "_fromCache")]
    from_cache: serde_json::Value,
    /// Safari says where the response came from.
    #[serde(default, rename = "_fetchType")]
    fetch_type: NullableStr<'a>,
    #[serde(default, rename = "_webSocketMessages", deserialize_with = "or_default")]
    pub(crate) messages: Vec<Message<'a>>,
}

/// A recorded request.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "'de: 'a"))]
pub(crate) struct Sent<'a> {
    pub(crate) method: NullableStr<'a>,
    pub(crate) url: NullableStr<'a>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) headers: Vec<Pair<'a>>,
    #[serde(default)]
    pub(crate) post_data: Option<PostData<'a>>,
}

/// A request's body, as a text or as a list of fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", bound(deserialize = "'de: 'a"))]
pub(crate) struct PostData<'a> {
    pub(crate) mime_type: NullableStr<'a>,
    pub(crate) text: NullableStr<'a>,
    #[serde(alias = "_encoding")]
    pub(crate) encoding: NullableStr<'a>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) params: Vec<Pair<'a>>,
}

/// A recorded response. Its status is below 100 if the request got none.
#[derive(Debug, Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'a"))]
pub(crate) struct Received<'a> {
    #[serde(deserialize_with = "or_default")]
    pub(crate) status: i32,
    #[serde(deserialize_with = "or_default")]
    pub(crate) headers: Vec<Pair<'a>>,
    #[serde(deserialize_with = "or_default")]
    cookies: Vec<Pair<'a>>,
    #[serde(deserialize_with = "or_default")]
    pub(crate) content: Content<'a>,
    #[serde(rename = "redirectURL")]
    pub(crate) redirect_url: NullableStr<'a>,
}

/// A response's body.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", bound(deserialize = "'de: 'a"))]
pub(crate) struct Content<'a> {
    #[serde(deserialize_with = "or_default")]
    pub(crate) size: f64,
    pub(crate) mime_type: NullableStr<'a>,
    pub(crate) text: NullableStr<'a>,
    pub(crate) encoding: NullableStr<'a>,
}

/// A WebSocket message.
#[derive(Debug, Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'a"))]
pub(crate) struct Message<'a> {
    #[serde(rename = "type")]
    pub(crate) kind: NullableStr<'a>,
    pub(crate) opcode: i32,
    pub(crate) data: NullableStr<'a>,
}

fn find_header<'h>(headers: &'h [Pair<'_>], name: &str) -> Option<&'h str> {
    headers
        .iter()
        .find(|header| header.name.eq_ignore_ascii_case(name))
        .map(|header| &*header.value)
}

impl Entry<'_> {
    /// Whether the browser took the response from its cache.
    pub(crate) fn is_cached(&self) -> bool {
        self.from_cache.is_string() || self.from_cache == true || self.fetch_type.ends_with("Cache")
    }

    /// Whether the browser has requested a top-level page.
    pub(crate) fn is_navigation(&self) -> bool {
        self.purpose() == "document"
    }

    /// Returns what the browser needed the response for, such as `document`, `frame`, or `image`,
    /// or an empty string if that is unknown. Only Chrome records this, as the resource type. For
    /// other tools, it is derived from the headers.
    pub(crate) fn purpose(&self) -> &str {
        match self.request.header("sec-fetch-dest") {
            // The resource type does not tell frames from top-level pages.
            Some("iframe" | "frame") => "frame",
            _ if !self.resource_type.is_empty() => &self.resource_type,
            Some("empty") => "fetch",
            Some("style") => "stylesheet",
            Some(other) => other,
            None if self.looks_like_navigation() => "document",
            None => "",
        }
    }

    fn looks_like_navigation(&self) -> bool {
        if let Some(accept) = self.request.header("accept") {
            let is_from_script = self.request.header("x-requested-with").is_some();
            return accept.starts_with("text/html") && !is_from_script;
        }
        self.response.media_type().contains("html")
            && (self.request.method == "GET" || !self.response.content.text.is_empty())
    }
}

impl Sent<'_> {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        find_header(&self.headers, name)
    }
}

impl Received<'_> {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        find_header(&self.headers, name)
    }

    /// Returns the names and values of the cookies that the response sets, possibly twice.
    ///
    /// Safari joins `set-cookie` headers with commas, which also occur in dates. Such a header gives
    /// only its first cookie, so the recording's own list of cookies is used as well.
    pub(crate) fn cookies(&self) -> impl Iterator<Item = (&str, &str)> {
        let headers =
            self.headers.iter().filter(|header| header.name.eq_ignore_ascii_case("set-cookie"));
        let pairs = headers
            .flat_map(|header| header.value.lines())
            .filter_map(|line| line.split(';').next()?.split_once('='));
        let listed = self.cookies.iter().map(|cookie| (&*cookie.name, &*cookie.value));
        pairs.map(|(name, value)| (name.trim(), value.trim())).chain(listed)
    }

    /// Returns the content type in lower case, without parameters.
    pub(crate) fn media_type(&self) -> String {
        let written = self.header("content-type").unwrap_or(&self.content.mime_type);
        written.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
    }
}
