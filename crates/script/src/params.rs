//! Requests as scripts write them: `http.get(url, params)`.

use rquickjs::{Array, Coerced, Ctx, Exception, Object, Result, Value};

use crate::ask::{BodyAs, HttpOptions, HttpRequest};
use crate::data::{all_bytes, lossy, string};
use crate::differences::Difference;
use crate::duration::seconds;
use crate::jar;
use crate::state::State;

/// Encodings of bodies.
const ENCODINGS: &[&str] = &["gzip", "deflate", "br", "zstd"];
/// Limits for the headers, the cookies, or the tags of one call.
const MEMBERS_MAX: usize = 1_000;
const MEMBERS_MIB_MAX: usize = 4;

const NO_URL: &str =
    "the URL is not a string; if it comes from __ENV, set the variable with -e NAME=VALUE";

/// Why arguments could not be read.
pub(crate) enum ArgumentError {
    /// The script has thrown, or has reached a limit.
    Thrown(rquickjs::Error),
    /// An argument has an invalid value.
    Mistake(String),
    /// k6 cannot parse the URL.
    InvalidUrl(&'static str),
}

type Read<T> = std::result::Result<T, ArgumentError>;

impl From<rquickjs::Error> for ArgumentError {
    fn from(error: rquickjs::Error) -> Self {
        Self::Thrown(error)
    }
}

impl ArgumentError {
    pub(crate) fn thrown(self, ctx: &Ctx<'_>) -> rquickjs::Error {
        match self {
            Self::Thrown(error) => error,
            Self::Mistake(why) => Exception::throw_type(ctx, &why),
            Self::InvalidUrl(why) => Exception::throw_type(ctx, why),
        }
    }
}

/// Reads a request. `extras` is a `HostExtras` of `host.d.ts`.
pub(crate) fn request<'js>(
    ctx: &Ctx<'js>,
    state: &State,
    (method, url): (String, String),
    body: &Value<'js>,
    params: Value<'js>,
    extras: Option<Object<'js>>,
) -> Read<HttpRequest> {
    if !state.runs.get() {
        let why = "making a request is not available in the init context; \
                   move it into setup() or the default function";
        return Err(Exception::throw_message(ctx, why).into());
    }
    if state.behavior.minds(Difference::RepairedUrl)
        && let Err(why) = check_url(&url)
        && state.meets(ctx, Difference::RepairedUrl)
    {
        return Err(ArgumentError::InvalidUrl(why));
    }
    let has_body = !body.is_undefined();
    let body = if has_body { all_bytes(body)? } else { Vec::new() };
    let params = params.into_object(); // Other types are ignored.
    let is_plain = params.is_none() && extras.is_none() && state.expected.borrow().is_none();
    let more = if is_plain { None } else { Some(options(state, params, extras, has_body)?) };
    Ok(HttpRequest { method, url, body, more })
}

/// Rejects URLs that a browser would repair, but k6 does not.
fn check_url(url: &str) -> std::result::Result<(), &'static str> {
    if url.bytes().fold(false, |found, byte| found | byte.is_ascii_control()) {
        return Err("invalid URL: it has a control character, such as a line break");
    }
    let starts_well = url.starts_with(|char: char| char.is_ascii_alphabetic());
    if !starts_well && url.split('/').next().is_some_and(|first| first.contains(':')) {
        return Err("invalid URL: it must start with http:// or https://");
    }
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if url.contains('%')
        && !url.split('?').take(1).all(|path| path.split('%').skip(1).all(is_escape))
    {
        return Err("invalid URL: its path has a % without two hexadecimal digits; write %25");
    }
    Ok(())
}

/// Not inlined, so that most VUs never touch the stack memory that this needs.
#[inline(never)]
fn options<'js>(
    state: &State,
    params: Option<Object<'js>>,
    extras: Option<Object<'js>>,
    has_body: bool,
) -> Read<Box<HttpOptions>> {
    let mut options = Box::<HttpOptions>::default();
    let mut of_body = None;
    if let Some(extras) = extras {
        if extras.get::<_, Option<bool>>("lacksUrl")? == Some(true) {
            return Err(ArgumentError::InvalidUrl(NO_URL));
        }
        if let Some(mistake) = extras.get("mistake")? {
            return Err(ArgumentError::Mistake(mistake));
        }
        of_body = extras.get::<_, Option<String>>("type")?;
        options.name = extras.get("name")?;
    }
    if let Some(params) = params {
        for pair in params.props::<String, Value<'js>>() {
            let (name, value) = pair?;
            read(&name, &value, state, &mut options)?;
        }
    }
    if let Some(of_body) = of_body
        && !options.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"))
    {
        options.headers.push(("Content-Type".to_owned(), of_body));
    }
    options.compression.take_if(|_| !has_body);
    if options.expected.is_none() {
        options.expected.clone_from(&state.expected.borrow());
    }
    Ok(options)
}

/// A value as `String()` converts it.
fn text(value: &Value<'_>) -> Result<String> {
    match value.as_string() {
        Some(text) => string(text),
        None => Ok(value.get::<Coerced<String>>()?.0),
    }
}

fn read(name: &str, value: &Value<'_>, state: &State, options: &mut HttpOptions) -> Read<()> {
    let ctx = value.ctx();
    let converts = || state.meets(ctx, Difference::EmptyParameter);
    if name == "responseCallback" && (value.is_null() || (value.is_undefined() && converts())) {
        options.expected = Some(Vec::new());
    }
    // k6 converts these even if they have no value.
    let is_converted =
        matches!(name, "timeout" | "compression" | "responseType" | "redirects" | "throw");
    if (value.is_undefined() || value.is_null()) && !(is_converted && converts()) {
        return Ok(());
    }
    let mistake = |why: String| Err(ArgumentError::Mistake(why));
    match name {
        "headers" => each(value, |name, value| {
            if value.is_undefined() && !state.meets(ctx, Difference::UndefinedHeader) {
                return Ok(0);
            }
            // Names that differ only in case are the same header.
            options.headers.retain(|(known, _)| !known.eq_ignore_ascii_case(&name));
            Ok(options.headers.push_mut((name, text(&value)?)).1.len())
        })?,
        "tags" => {
            options.tags = tags_of(value, state)?;
            let is_url = |(name, _): &(String, String)| name == "url";
            if options.tags.iter().any(is_url) && state.meets(ctx, Difference::UrlTag) {
                options.tags.retain(|tag| !is_url(tag));
            }
            let name = options.tags.extract_if(.., |(name, _)| name == "name").last();
            options.name = name.map(|(_, name)| name).or(options.name.take());
        }
        "cookies" => each(value, |name, value| {
            let Some((value, replaces)) = cookie(&value, state)? else { return Ok(0) };
            Ok(options.cookies.push_mut((name, value, replaces)).1.len())
        })?,
        "timeout" => {
            let time = match value.as_number() {
                Some(number) => Some(number),
                None => milliseconds(&text(value)?),
            };
            let Some(time) = time else {
                return mistake(format!("invalid timeout {:?}: use 60000 or '60s'", text(value)?));
            };
            options.timeout = Some(seconds(time / 1e3));
        }
        "redirects" => {
            let most = value.get::<Coerced<f64>>()?.0.clamp(0.0, 1e6);
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped")]
            let most = most as u32;
            options.redirects = Some(most);
        }
        "throw" => options.throws = Some(value.get::<Coerced<bool>>()?.0),
        "auth" => {
            options.auth = Some(text(value)?).filter(|auth| !auth.is_empty());
            if options.auth.as_deref() == Some("ntlm") {
                let why = "NTLM authentication is not supported; use 'basic' or 'digest'";
                return Err(Exception::throw_message(ctx, why).into());
            }
        }
        "compression" => {
            options.compression = Some(text(value)?).filter(|all| !all.trim().is_empty());
            let mut encodings = options.compression.iter().flat_map(|all| all.split(','));
            if encodings.clone().count() > ENCODINGS.len() {
                return Err(Exception::throw_range(ctx, "too many compression algorithms").into());
            }
            if let Some(unknown) = encodings.find(|one| !ENCODINGS.contains(&one.trim())) {
                let known = ENCODINGS.join(", ");
                return mistake(format!("unknown compression {unknown:?}: use {known}"));
            }
        }
        "responseType" => {
            options.body_as = match text(value)?.as_str() {
                "" if !converts() => None,
                "text" => Some(BodyAs::Text),
                "binary" => Some(BodyAs::Binary),
                "none" => Some(BodyAs::Nothing),
                other => {
                    return mistake(format!(
                        "invalid responseType {other:?}: use text, binary or none"
                    ));
                }
            };
        }
        "responseCallback" => {
            let given = value.as_object().map(|callback| callback.get("ranges")).transpose()?;
            let Some(given) = given.flatten() else {
                let why = "responseCallback must be what http.expectedStatuses() returns, or null";
                return mistake(why.to_owned());
            };
            options.expected = Some(ranges(given)?);
        }
        "jar" => {
            let given = value.as_object().map(|jar| jar.get("cookies")).transpose()?;
            // The copy of a jar that setup() returned is a plain object, and k6 ignores it.
            let jar = given.filter(Value::is_object).and_then(Value::into_object);
            options.jar = jar::slot(&jar.and_then(|jar| jar.into_class().ok()));
        }
        _ => {}
    }
    Ok(())
}

/// The value of a cookie among the parameters, and whether it replaces that of the jar. A list, as
/// from `cookiesForURL()`, stands for its values.
fn cookie(given: &Value<'_>, state: &State) -> Result<Option<(String, bool)>> {
    let (mut value, mut replaces) = (String::new(), false);
    match given.as_object().filter(|_| !given.is_array() && !given.is_function()) {
        _ if given.is_null() || given.is_undefined() => return Ok(None),
        None => value = text(given)?,
        Some(fields) => {
            for field in fields.props::<String, Value<'_>>() {
                let (name, field) = field?;
                if name.eq_ignore_ascii_case("value") {
                    value = text(&field)?;
                } else if name.eq_ignore_ascii_case("replace") {
                    replaces = field.get::<Coerced<bool>>()?.0;
                }
            }
        }
    }
    let mut written = Vec::new();
    let is_ascii_only = !value.is_ascii() && state.meets(given.ctx(), Difference::CookieValue);
    hyperscale_charset::cookie::write(value.as_bytes(), is_ascii_only, &mut written);
    Ok(Some((lossy(&written).into_owned(), replaces)))
}

/// The tags in an object of a script. Those without a value are left out, unless arguments are
/// converted as in k6.
pub(crate) fn tags_of(tags: &Value<'_>, state: &State) -> Read<Vec<(String, String)>> {
    if tags.is_string() && state.meets(tags.ctx(), Difference::TextAsTags) {
        // k6 takes the keys of any value.
        let tag = |(at, char): (usize, char)| (at.to_string(), char.to_string());
        return Ok(text(tags)?.chars().enumerate().take(MEMBERS_MAX).map(tag).collect());
    }
    let mut pairs = Vec::new();
    each(tags, |name, value| match value {
        _ if (value.is_null() || value.is_undefined())
            && !state.meets(tags.ctx(), Difference::EmptyTag) =>
        {
            Ok(0)
        }
        _ if !value.is_string()
            && !value.is_number()
            && !value.is_bool()
            && !value.is_big_int() =>
        {
            Err(ArgumentError::Mistake(format!(
                "the value of the tag {name:?} must be a string, a number or a boolean"
            )))
        }
        _ => Ok(pairs.push_mut((name, text(&value)?)).1.len()),
    })?;
    Ok(pairs)
}

/// Calls `work` for each member of an object, within limits. `work` returns the bytes copied.
fn each<'js>(
    object: &Value<'js>,
    mut work: impl FnMut(String, Value<'js>) -> Read<usize>,
) -> Read<()> {
    let Some(object) = object.as_object() else { return Ok(()) };
    let mut bytes = 0;
    for (count, pair) in object.props::<String, Value<'js>>().enumerate() {
        let (name, value) = pair?;
        bytes += name.len() + work(name, value)?;
        if count == MEMBERS_MAX || bytes > MEMBERS_MIB_MAX << 20 {
            let why = format!(
                "headers, cookies and tags are limited to {MEMBERS_MAX} entries and {MEMBERS_MIB_MAX} MiB"
            );
            return Err(Exception::throw_range(object.ctx(), &why).into());
        }
    }
    Ok(())
}

/// Ranges of statuses: `[[200, 299], [404, 404]]`.
pub(crate) fn ranges(list: Array<'_>) -> Result<Vec<(u16, u16)>> {
    let range = |range: Result<Array<'_>>| {
        let range = range?;
        Ok((range.get(0)?, range.get(1)?))
    };
    list.iter().map(range).collect()
}

/// A duration such as `1m30s`; a bare number is milliseconds.
pub(crate) fn milliseconds(text: &str) -> Option<f64> {
    let (mut sum, mut rest) = (0.0, text.trim());
    if rest.is_empty() {
        return None;
    }
    if rest.bytes().all(|byte| byte.is_ascii_digit()) {
        return rest.parse().ok(); // Digits always parse as a float: no error is lost.
    }
    while !rest.is_empty() {
        let (number, unit) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let end = unit.find(|c: char| c.is_ascii_digit()).unwrap_or(unit.len());
        let length = match &unit[..end] {
            "ns" => 1e-6,
            "us" | "µs" => 1e-3,
            "ms" => 1.0,
            "s" => 1e3,
            "m" => 6e4,
            "h" => 3.6e6,
            "d" => 8.64e7,
            _ => return None,
        };
        sum += number.parse::<f64>().ok()? * length;
        rest = &unit[end..];
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_k6_reads_them() {
        for (text, expected) in [
            ("1m30s", Some(90_000.0)),
            (" 1.5s ", Some(1_500.0)),
            ("2µs", Some(0.002)),
            ("1d", Some(8.64e7)),
            ("", None),
            ("5", Some(5.0)),
            ("s", None),
            ("1 s", None),
            ("-1s", None),
        ] {
            assert_eq!(milliseconds(text), expected, "{text:?}");
        }
    }
}
