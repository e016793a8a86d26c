//! Requests as scripts write them: `http.get(url, params)`.

use rquickjs::{Array, Coerced, Ctx, Exception, Object, Result, Value};

use crate::api::{all_bytes, seconds};
use crate::ask::{BodyAs, HttpOptions, HttpRequest};
use crate::jar;
use crate::state::State;

/// Encodings of bodies.
const ENCODINGS: &[&str] = &["gzip", "deflate", "br", "zstd"];
/// Limits for the headers, the cookies, or the tags of one call.
const MEMBERS_MAX: usize = 1_000;
const MEMBERS_MIB_MAX: usize = 4;

/// Reads a request. `more` has what does not stand in its parameters: the type that the body implies, the
/// name of the URL, and whether it waits for no other.
pub(crate) fn request<'js>(
    ctx: &Ctx<'js>,
    state: &State,
    (method, url): (String, String),
    body: &Value<'js>,
    params: Value<'js>,
    more: Option<Array<'js>>,
) -> Result<HttpRequest> {
    if !state.runs.get() {
        let why = "making a request is not available in the init context; \
                   move it into setup() or the default function";
        return Err(Exception::throw_message(ctx, why));
    }
    let body = if body.is_undefined() { Vec::new() } else { all_bytes(body)? };
    let params = params.into_object(); // Anything else says nothing.
    let is_plain = params.is_none() && more.is_none() && state.expected.borrow().is_none();
    let more = if is_plain { None } else { Some(options(ctx, state, params, more)?) };
    Ok(HttpRequest { method, url, body, more })
}

/// Most VUs never touch the memory that this needs on their stacks.
#[inline(never)]
fn options<'js>(
    ctx: &Ctx<'js>,
    state: &State,
    params: Option<Object<'js>>,
    more: Option<Array<'js>>,
) -> Result<Box<HttpOptions>> {
    let mut options = Box::<HttpOptions>::default();
    let mut of_body = None;
    if let Some(more) = more {
        of_body = more.get::<Option<String>>(0)?;
        options.name = more.get(1)?;
    }
    if let Some(params) = params {
        for pair in params.props::<String, Value<'js>>() {
            let (name, value) = pair?;
            read(ctx, &name, &value, &mut options)?;
        }
    }
    if let Some(of_body) = of_body
        && !options.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"))
    {
        options.headers.push(("Content-Type".to_owned(), of_body));
    }
    if options.expected.is_none() {
        options.expected.clone_from(&state.expected.borrow());
    }
    Ok(options)
}

fn read<'js>(
    ctx: &Ctx<'js>,
    name: &str,
    value: &Value<'js>,
    options: &mut HttpOptions,
) -> Result<()> {
    if name == "responseCallback" && value.is_null() {
        options.expected = Some(Vec::new());
    }
    if value.is_undefined() || value.is_null() {
        return Ok(());
    }
    let text = || Ok::<_, rquickjs::Error>(Some(value.get::<Coerced<String>>()?.0));
    match name {
        "headers" => each(value, |name, value| {
            // Names that differ only in case are the same header.
            options.headers.retain(|(known, _)| !known.eq_ignore_ascii_case(&name));
            let value = value.get::<Coerced<String>>()?.0;
            let bytes = value.len();
            options.headers.push((name, value));
            Ok(bytes)
        })?,
        "tags" => each(value, |name, value| {
            let value = value.get::<Coerced<String>>()?.0;
            let bytes = value.len();
            match name.as_str() {
                "name" => options.name = Some(value),
                _ => options.tags.push((name, value)),
            }
            Ok(bytes)
        })?,
        "cookies" => each(value, |name, value| {
            let (value, replaces) = match value.as_object() {
                Some(cookie) => {
                    (cookie.get("value")?, cookie.get::<_, Coerced<bool>>("replace")?.0)
                }
                None => (value.get::<Coerced<String>>()?, false),
            };
            let bytes = value.len();
            options.cookies.push((name, value.0, replaces));
            Ok(bytes)
        })?,
        "timeout" => {
            let time = match value.as_number() {
                Some(number) => Some(number),
                None => milliseconds(&value.get::<Coerced<String>>()?.0),
            };
            let invalid = || Exception::throw_message(ctx, "invalid timeout: use 60000 or '60s'");
            options.timeout = Some(seconds(time.ok_or_else(invalid)? / 1e3));
        }
        "redirects" => {
            let most = value.get::<Coerced<f64>>()?.0.clamp(0.0, 1e6);
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped")]
            let most = most as u32;
            options.redirects = Some(most);
        }
        "throw" => options.throws = Some(value.get::<Coerced<bool>>()?.0),
        "auth" => {
            options.auth = text()?.filter(|auth| !auth.is_empty());
            if options.auth.as_deref() == Some("ntlm") {
                let why = "NTLM authentication is not supported; use 'basic' or 'digest'";
                return Err(Exception::throw_message(ctx, why));
            }
        }
        "compression" => {
            options.compression = text()?.filter(|encodings| !encodings.is_empty());
            let mut encodings = options.compression.iter().flat_map(|all| all.split(','));
            if encodings.clone().count() > ENCODINGS.len() {
                return Err(Exception::throw_range(ctx, "too many compression algorithms"));
            }
            if let Some(unknown) = encodings.find(|one| !ENCODINGS.contains(&one.trim())) {
                let why = format!("unknown compression {unknown:?}: use {}", ENCODINGS.join(", "));
                return Err(Exception::throw_message(ctx, &why));
            }
        }
        "responseType" => {
            options.body_as = match text()?.unwrap_or_default().as_str() {
                "" => None,
                "text" => Some(BodyAs::Text),
                "binary" => Some(BodyAs::Binary),
                "none" => Some(BodyAs::Nothing),
                other => {
                    let why = format!("invalid responseType {other:?}: use text, binary or none");
                    return Err(Exception::throw_type(ctx, &why));
                }
            };
        }
        "responseCallback" => {
            let given = value.as_object().map(|callback| callback.get("ranges")).transpose()?;
            options.expected = given.map(ranges).transpose()?;
        }
        "jar" => {
            let given = value.as_object().map(|jar| jar.get("cookies")).transpose();
            // The copy of a jar that setup() returned is a plain object, and k6 ignores it.
            options.jar = jar::slot(&given?.flatten());
        }
        _ => {}
    }
    Ok(())
}

/// The members of an object that have a value. `work` returns the size of what it has copied.
pub(crate) fn each<'js>(
    object: &Value<'js>,
    mut work: impl FnMut(String, Value<'js>) -> Result<usize>,
) -> Result<()> {
    let Some(object) = object.as_object() else { return Ok(()) };
    let mut bytes = 0;
    for (count, pair) in object.props::<String, Value<'js>>().enumerate() {
        let (name, value) = pair?;
        if !value.is_undefined() && !value.is_null() {
            bytes += name.len() + work(name, value)?;
        }
        if count == MEMBERS_MAX || bytes > MEMBERS_MIB_MAX << 20 {
            let why = format!(
                "headers, cookies and tags are limited to {MEMBERS_MAX} entries and {MEMBERS_MIB_MAX} MiB"
            );
            return Err(Exception::throw_range(object.ctx(), &why));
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
