//! Parses cookie headers into the objects that k6 shows: for each name, an array of cookies.

use hyperscale_charset::cookie;
use rquickjs::{Array, Ctx, Function, Object, Result, Value};

use super::head::header_fields;
use crate::differences::Difference;
use crate::running::vu_state;

/// What k6 shows as the expiry of a cookie that has none.
const NO_EXPIRY: f64 = -6_795_364_578_871.0;

/// Builds `res.cookies` from the `Set-Cookie` headers of a response.
pub(super) fn response_cookies<'js>(ctx: &Ctx<'js>, head: &[u8]) -> Result<Object<'js>> {
    let cookies = Object::new(ctx.clone())?;
    for (_, header) in header_fields(head).filter(|(name, _)| name == "Set-Cookie") {
        let mut parts = header.split(';').map(str::trim);
        let Some((name, value)) = parts.next().and_then(|pair| pair.split_once('=')) else {
            continue;
        };
        let Some(cookie) = new_cookie(ctx, name, value)? else { continue };

        set_default_attributes(&cookie)?;
        for attribute in parts {
            set_attribute(&cookie, attribute)?;
        }
        append_cookie(&cookies, name, cookie)?;
    }
    Ok(cookies)
}

/// Builds `res.request.cookies` from the value of a `Cookie` header.
pub(super) fn request_cookies<'js>(ctx: &Ctx<'js>, header: &str) -> Result<Object<'js>> {
    let cookies = Object::new(ctx.clone())?;
    for (name, value) in header.split(';').filter_map(|pair| pair.trim().split_once('=')) {
        let Some(cookie) = new_cookie(ctx, name, value)? else { continue };
        cookie.set("replace", false)?;
        append_cookie(&cookies, name, cookie)?;
    }
    Ok(cookies)
}

/// Creates `{ name, value }`. Returns `None` for a cookie with invalid characters if the test
/// follows k6, which ignores such cookies.
fn new_cookie<'js>(ctx: &Ctx<'js>, name: &str, value: &str) -> Result<Option<Object<'js>>> {
    let value = match cookie::read(name.as_bytes(), value.as_bytes()) {
        Some(valid) => valid,
        None if vu_state(ctx)?.follows_k6(ctx, Difference::CookieValue) => return Ok(None),
        None => cookie::unquoted(value.as_bytes()),
    };
    let value = std::str::from_utf8(value)?;

    let cookie = Object::new(ctx.clone())?;
    cookie.set("name", name)?;
    cookie.set("value", value)?;
    Ok(Some(cookie))
}

fn set_default_attributes(cookie: &Object<'_>) -> Result<()> {
    cookie.set("domain", "")?;
    cookie.set("path", "")?;
    cookie.set("http_only", false)?;
    cookie.set("secure", false)?;
    cookie.set("max_age", 0)?;
    cookie.set("expires", NO_EXPIRY)
}

/// Applies an attribute such as `Path=/` or `Secure`.
fn set_attribute(cookie: &Object<'_>, attribute: &str) -> Result<()> {
    let (key, value) = attribute.split_once('=').unwrap_or((attribute, ""));
    match key.to_ascii_lowercase().as_str() {
        "domain" => cookie.set("domain", value),
        "path" => cookie.set("path", value),
        "httponly" => cookie.set("http_only", true),
        "secure" => cookie.set("secure", true),
        "max-age" => {
            // As in Go, 0 means that there is no valid attribute, and -1 that the cookie expired.
            let max_age = value.parse::<i32>().map_or(0, |age| if age > 0 { age } else { -1 });
            cookie.set("max_age", max_age)
        }
        "expires" => {
            let date_class: Object<'_> = cookie.ctx().globals().get("Date")?;
            let parse_date: Function<'_> = date_class.get("parse")?;
            let expiry: f64 = parse_date.call((value,))?;
            cookie.set("expires", if expiry.is_nan() { NO_EXPIRY } else { expiry })
        }
        _ => Ok(()),
    }
}

/// Adds a cookie to the array for its name.
fn append_cookie<'js>(cookies: &Object<'js>, name: &str, cookie: Object<'js>) -> Result<()> {
    let list = match cookies.get::<_, Value<'js>>(name)?.into_array() {
        Some(list) => list,
        None => Array::new(cookies.ctx().clone())?,
    };
    list.set(list.len(), cookie)?;
    cookies.set(name, list)
}
