//! Reads the arguments of a call such as `http.post(url, body, params)` into an [`HttpRequest`].
//!
//! k6 and Hyperscale's default mode treat some unusual cases differently. In such a case,
//! `follows_k6` says which behavior the test has, and may warn the user about the difference.

mod entries;
mod error;

use std::time::Duration;

use rquickjs::{Array, Coerced, Ctx, Exception, Object, Result, Value};

pub(crate) use self::entries::read_tags;
use self::entries::{read_cookies, read_headers};
pub(crate) use self::error::{ArgumentError, ArgumentResult};
use self::error::{COMPRESSIONS, InvalidUrl, InvalidValue};
use crate::ask::{BodyAs, HttpOptions, HttpRequest, JarSlot};
use crate::differences::Difference;
use crate::state::VuState;
use crate::values::{is_nullish, to_bytes, to_string};
use crate::{duration, jar};

/// Larger values of `redirects`, such as `Infinity`, are clamped to this.
const REDIRECTS_MAX: f64 = 1e6;

/// Reads a request. `params` comes from the user's script. `extras` has what our `k6/http` module
/// has found out about the URL and the body; see `HostExtras` in `js/host.d.ts`.
pub(crate) fn read_request<'js>(
    ctx: &Ctx<'js>,
    state: &VuState,
    method: String,
    url: String,
    body: &Value<'js>,
    params: Value<'js>,
    extras: Option<Object<'js>>,
) -> ArgumentResult<HttpRequest> {
    // The init context is the script's top-level code, which runs before any exported function.
    if !state.is_past_init.get() {
        let message = "making a request is not available in the init context; \
                       move it into setup() or the default function";
        return Err(Exception::throw_message(ctx, message).into());
    }

    // By default, a malformed URL is repaired and sent. It is scanned only if the test must reject
    // it as k6 does, or has yet to warn about that difference.
    if state.behavior.needs_to_detect(Difference::RepairedUrl)
        && let Err(error) = check_url(&url)
        && state.follows_k6(ctx, Difference::RepairedUrl)
    {
        return Err(ArgumentError::InvalidUrl(error));
    }

    // `k6/http` has already encoded the body as a string or bytes, and turned `null` into
    // `undefined`.
    let has_body = !body.is_undefined();
    let body = if has_body { to_bytes(body)? } else { Vec::new() };

    // Most requests need no options, which saves their allocation.
    let params = params.into_object(); // Other types are ignored.
    let is_plain =
        params.is_none() && extras.is_none() && state.expected_statuses.borrow().is_none();
    Ok(HttpRequest {
        options: if is_plain { None } else { Some(read_options(state, params, extras, has_body)?) },
        method,
        url,
        body,
    })
}

/// Rejects URLs that a browser would repair, but k6 does not.
fn check_url(url: &str) -> std::result::Result<(), InvalidUrl> {
    // Unlike `any`, a fold has no early exit, so the compiler can vectorize it.
    if url.bytes().fold(false, |found, byte| found | byte.is_ascii_control()) {
        return Err(InvalidUrl::ControlCharacter);
    }

    // A colon before the first slash ends the scheme, which must start with a letter.
    let starts_with_letter = url.starts_with(|first: char| first.is_ascii_alphabetic());
    if !starts_with_letter && url.split('/').next().is_some_and(|segment| segment.contains(':')) {
        return Err(InvalidUrl::Scheme);
    }

    if url.contains('%') {
        let before_query = url.split('?').next().unwrap_or_default();
        if !before_query.split('%').skip(1).all(starts_with_two_hex_digits) {
            return Err(InvalidUrl::PercentEscape);
        }
    }
    Ok(())
}

fn starts_with_two_hex_digits(text: &str) -> bool {
    text.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2
}

/// Combines the parameters with the defaults that follow from the URL, the body, and the VU.
///
/// It is not inlined, so that most VUs never touch the stack memory that it needs.
#[inline(never)]
fn read_options<'js>(
    state: &VuState,
    params: Option<Object<'js>>,
    extras: Option<Object<'js>>,
    has_body: bool,
) -> ArgumentResult<Box<HttpOptions>> {
    let mut options = Box::<HttpOptions>::default();

    let mut default_content_type: Option<String> = None;
    if let Some(extras) = extras {
        // `k6/http` sets this if the URL was not a string and the test follows k6.
        if extras.get::<_, Option<bool>>("lacksUrl")? == Some(true) {
            return Err(ArgumentError::InvalidUrl(InvalidUrl::NotAString));
        }
        // `mistake` says why the script's body could not be encoded.
        if let Some(message) = extras.get("mistake")? {
            return Err(InvalidValue::Body(message).into());
        }
        default_content_type = extras.get("type")?;
        // A URL from the `http.url` template has a name under which metrics count the request.
        options.name = extras.get("name")?;
    }

    if let Some(params) = params {
        for property in params.props::<String, Value<'js>>() {
            let (name, value) = property?;
            apply_param(&name, &value, state, &mut options)?;
        }
    }

    if let Some(content_type) = default_content_type
        && !options.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"))
    {
        options.headers.push(("Content-Type".to_owned(), content_type));
    }
    if !has_body {
        options.compression = None;
    }
    if let Some(encodings) = &options.compression {
        announce_encodings(&mut options.headers, encodings);
    }
    // These statuses count as a success. `http.setResponseCallback()` sets the VU's default.
    if options.expected_statuses.is_none() {
        options.expected_statuses.clone_from(&state.expected_statuses.borrow());
    }
    Ok(options)
}

/// Sets `Content-Encoding`, unless the script has given that header a value. A second header would
/// tell the server to decompress the body twice.
fn announce_encodings(headers: &mut Vec<(String, String)>, encodings: &str) {
    match headers.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case("content-encoding")) {
        Some((_, given)) if given.is_empty() => encodings.clone_into(given),
        Some(_) => {}
        None => headers.push(("Content-Encoding".to_owned(), encodings.to_owned())),
    }
}

/// Applies one property of `params`. Unknown properties are ignored.
fn apply_param(
    name: &str,
    value: &Value<'_>,
    state: &VuState,
    options: &mut HttpOptions,
) -> ArgumentResult<()> {
    // A parameter that is `null` or `undefined` counts as absent, with two exceptions.
    if is_nullish(value) {
        let follows_k6 = || state.follows_k6(value.ctx(), Difference::EmptyParameter);
        match name {
            // This turns the callback off. With an empty list, no response counts as failed.
            "responseCallback" if value.is_null() || follows_k6() => {
                options.expected_statuses = Some(Vec::new());
                return Ok(());
            }
            // k6 converts these like any other value, for example to the string "null".
            "timeout" | "compression" | "responseType" | "redirects" | "throw" if follows_k6() => {}
            _ => return Ok(()),
        }
    }

    match name {
        "headers" => read_headers(value, state, &mut options.headers)?,
        "tags" => apply_tags(value, state, options)?,
        "cookies" => read_cookies(value, state, &mut options.cookies)?,
        "timeout" => options.timeout = Some(read_timeout(value)?),
        "redirects" => options.redirects = Some(read_redirects(value)?),
        // This decides whether a failed request throws, and overrides the test's option `throw`.
        "throw" => options.throws = Some(value.get::<Coerced<bool>>()?.0),
        "auth" => options.auth = read_auth(value)?,
        "compression" => options.compression = read_compression(value)?,
        "responseType" => options.body_as = read_response_type(value, state)?,
        "responseCallback" => options.expected_statuses = Some(read_response_callback(value)?),
        "jar" => options.jar = read_jar(value)?,
        _ => {}
    }
    Ok(())
}

fn apply_tags(value: &Value<'_>, state: &VuState, options: &mut HttpOptions) -> ArgumentResult<()> {
    options.tags = read_tags(value, state)?;

    // k6 overwrites a tag named `url` with the URL of the request.
    let has_url_tag = options.tags.iter().any(|(key, _)| key == "url");
    if has_url_tag && state.follows_k6(value.ctx(), Difference::UrlTag) {
        options.tags.retain(|(key, _)| key != "url");
    }

    // The tag `name` has a field of its own, where it overrides the name from `http.url`.
    if let Some((_, name)) = options.tags.extract_if(.., |(key, _)| key == "name").last() {
        options.name = Some(name);
    }
    Ok(())
}

/// Reads a number of milliseconds, or a string such as `60s`.
fn read_timeout(value: &Value<'_>) -> ArgumentResult<Duration> {
    let milliseconds = match value.as_number() {
        Some(number) => Some(number),
        None => duration::parse_millis(&to_string(value)?),
    };
    let Some(milliseconds) = milliseconds else {
        return Err(InvalidValue::Timeout(to_string(value)?).into());
    };
    Ok(duration::from_millis(milliseconds))
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped")]
fn read_redirects(value: &Value<'_>) -> Result<u32> {
    let Coerced(redirects) = value.get::<Coerced<f64>>()?;
    Ok(redirects.clamp(0.0, REDIRECTS_MAX) as u32)
}

fn read_auth(value: &Value<'_>) -> Result<Option<String>> {
    let scheme = to_string(value)?;
    Ok((!scheme.is_empty()).then_some(scheme))
}

/// Reads a list of algorithms, and returns it in the spelling `gzip, br`.
fn read_compression(value: &Value<'_>) -> ArgumentResult<Option<String>> {
    let list = to_string(value)?;
    if list.trim().is_empty() {
        return Ok(None);
    }

    // Each entry compresses the body once more, so the length of the list needs a limit.
    if list.split(',').count() > COMPRESSIONS.len() {
        return Err(Exception::throw_range(value.ctx(), "too many compression algorithms").into());
    }
    if let Some(unknown) = list.split(',').find(|name| !COMPRESSIONS.contains(&name.trim())) {
        return Err(InvalidValue::Compression(unknown.to_owned()).into());
    }

    let names: Vec<&str> = list.split(',').map(str::trim).collect();
    Ok(Some(names.join(", ")))
}

fn read_response_type(value: &Value<'_>, state: &VuState) -> ArgumentResult<Option<BodyAs>> {
    let name = to_string(value)?;
    match name.as_str() {
        "" if !state.follows_k6(value.ctx(), Difference::EmptyParameter) => Ok(None),
        "text" => Ok(Some(BodyAs::Text)),
        "binary" => Ok(Some(BodyAs::Binary)),
        "none" => Ok(Some(BodyAs::Nothing)),
        _ => Err(InvalidValue::ResponseType(name).into()),
    }
}

/// Reads the result of `http.expectedStatuses()`.
fn read_response_callback(value: &Value<'_>) -> ArgumentResult<Vec<(u16, u16)>> {
    if let Some(callback) = value.as_object()
        && let Some(ranges) = callback.get("ranges")?
    {
        return Ok(read_status_ranges(ranges)?);
    }
    Err(InvalidValue::ResponseCallback.into())
}

/// Reads inclusive ranges of statuses, such as `[[200, 299], [404, 404]]`.
pub(crate) fn read_status_ranges(list: Array<'_>) -> Result<Vec<(u16, u16)>> {
    let mut ranges = Vec::new();
    for range in list.iter::<Array<'_>>() {
        let range = range?;
        ranges.push((range.get(0)?, range.get(1)?));
    }
    Ok(ranges)
}

/// Reads an `http.CookieJar`. Any other value gives `None`, which selects the VU's own jar.
fn read_jar(value: &Value<'_>) -> Result<Option<JarSlot>> {
    let Some(wrapper) = value.as_object() else { return Ok(None) };
    let storage: Value<'_> = wrapper.get("cookies")?;

    // The copy of a jar that setup() returned is a plain object, and k6 ignores it.
    let jar = storage.into_object().and_then(|object| object.into_class().ok());
    Ok(jar::slot(&jar))
}
