//! k6's response: its fields become values of the script only when the script reads them.

use rquickjs::class::{JsClass, Readable};
use rquickjs::function::{Constructor, This};
use rquickjs::object::Accessor;
use rquickjs::prelude::Opt;
use rquickjs::{ArrayBuffer, Class, Ctx, Exception, Function, Object, Result, Value};

use crate::ask::{BodyAs, HttpAnswer, HttpRequest, Timings};
use crate::realm::Host;
use crate::state::Held;

pub(crate) const USER_AGENT: &str = concat!("hyperscale/", env!("CARGO_PKG_VERSION"));
/// Steps of a path for `json()`, which the library follows by recursion, and how often it may copy the body.
const PATH_STEPS_MAX: usize = 64;
const PATH_COPIES_MAX: usize = 256;

/// A response with its request.
pub(crate) struct Response {
    pub(crate) answer: Box<HttpAnswer>,
    pub(crate) _held: Held,
}

type Me<'js> = This<Class<'js, Host<Response>>>;

impl<'js> JsClass<'js> for Host<Response> {
    const NAME: &'static str = "Response";
    type Mutable = Readable;

    fn constructor(_: &Ctx<'js>) -> Result<Option<Constructor<'js>>> {
        Ok(None)
    }

    fn prototype(ctx: &Ctx<'js>) -> Result<Option<Object<'js>>> {
        let object = Object::new(ctx.clone())?;
        macro_rules! fields {
            ($($name:literal $get:expr;)*) => {{
                $({
                    let get = $get;
                    let read = move |ctx: Ctx<'js>, me: Me<'js>| get(&ctx, &me.borrow().0);
                    object.prop($name, Accessor::from(read).enumerable().configurable())?;
                })*
                &[$($name),*] as &[&str]
            }};
        }
        let names = fields! {
            "status" |_: &Ctx<'js>, me: &Response| Ok::<_, rquickjs::Error>(me.answer.status);
            "status_text" |_: &Ctx<'js>, me: &Response| Ok::<_, rquickjs::Error>(status_text(&me.answer));
            "url" |_: &Ctx<'js>, me: &Response| Ok::<_, rquickjs::Error>(me.answer.url.clone());
            "proto" |_: &Ctx<'js>, me: &Response| Ok::<_, rquickjs::Error>(proto(&me.answer.head));
            "headers" |ctx: &Ctx<'js>, me: &Response| headers(ctx, &me.answer.head);
            "cookies" |ctx: &Ctx<'js>, me: &Response| cookies(ctx, &me.answer.head);
            "body" body;
            "error" |_: &Ctx<'js>, me: &Response| Ok::<_, rquickjs::Error>(me.answer.error.clone());
            "error_code" |_: &Ctx<'js>, me: &Response| Ok::<_, rquickjs::Error>(me.answer.error_code);
            "remote_ip" |_: &Ctx<'js>, me: &Response| {
                let remote = me.answer.remote.map(|remote| remote.ip().to_string());
                Ok::<_, rquickjs::Error>(remote.unwrap_or_default())
            };
            "remote_port" |_: &Ctx<'js>, me: &Response| {
                Ok::<_, rquickjs::Error>(me.answer.remote.map_or(0, |remote| remote.port()))
            };
            "tls_version" |_: &Ctx<'js>, me: &Response| {
                let version = me.answer.tls.map_or("", |(version, _)| version);
                Ok::<_, rquickjs::Error>(version.replace("TLSv1_", "tls1."))
            };
            "tls_cipher_suite" |_: &Ctx<'js>, me: &Response| {
                let suite = me.answer.tls.map_or("", |(_, suite)| suite);
                Ok::<_, rquickjs::Error>(suite.replace("TLS13_", "TLS_"))
            };
            "ocsp" |ctx: &Ctx<'js>, me: &Response| {
                let ocsp = Object::new(ctx.clone())?;
                ocsp.set("status", if me.answer.tls.is_some() { "unknown" } else { "" })?;
                Ok::<_, rquickjs::Error>(ocsp)
            };
            "request" request;
        };
        let names: Vec<&str> = [names, &["timings"]].concat();
        object.set("json", Function::new(ctx.clone(), json)?)?;
        let to_json = move |ctx: Ctx<'js>, me: Me<'js>| {
            let all = Object::new(ctx)?;
            let me = me.0.into_value().into_object();
            for name in &names {
                if let Some(me) = &me {
                    all.set(*name, me.get::<_, Value<'js>>(*name)?)?;
                }
            }
            Ok::<_, rquickjs::Error>(all)
        };
        object.set("toJSON", Function::new(ctx.clone(), to_json)?)?;
        Ok(Some(object))
    }
}

/// The first line without its version.
fn status_text(answer: &HttpAnswer) -> String {
    let line = answer.head.split(|&byte| byte == b'\n').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    match line.trim().split_once(' ') {
        // HTTP/2 has no words for statuses.
        Some((_, text)) if text.contains(' ') => text.to_owned(),
        _ if answer.status == 0 => String::new(),
        _ => format!("{} {}", answer.status, reason(answer.status)).trim_end().to_owned(),
    }
}

const fn reason(status: u16) -> &'static str {
    match status {
        200 => "OK",
        201 => "Created",
        202 => "Accepted",
        204 => "No Content",
        206 => "Partial Content",
        301 => "Moved Permanently",
        302 => "Found",
        303 => "See Other",
        304 => "Not Modified",
        307 => "Temporary Redirect",
        308 => "Permanent Redirect",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        409 => "Conflict",
        422 => "Unprocessable Entity",
        429 => "Too Many Requests",
        500 => "Internal Server Error",
        502 => "Bad Gateway",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        _ => "",
    }
}

fn proto(head: &[u8]) -> String {
    let version = head.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    match version {
        b"HTTP/2" => "HTTP/2.0".to_owned(),
        other => String::from_utf8_lossy(other).into_owned(),
    }
}

/// Names and values, line by line.
fn lines(head: &[u8]) -> impl Iterator<Item = (String, String)> {
    head.split(|&byte| byte == b'\n').skip(1).filter_map(|line| {
        let colon = line.iter().position(|&byte| byte == b':')?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        Some((canonical(&text(&line[..colon])), text(&line[colon + 1..])))
    })
}

/// A header's name as Go writes it, which is what scripts look for.
fn canonical(name: &str) -> String {
    let mut at_start = true;
    let letter = |letter: char| {
        let upper = std::mem::replace(&mut at_start, letter == '-');
        if upper { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() }
    };
    name.chars().map(letter).collect()
}

/// Several values of one name are joined.
fn headers<'js>(ctx: &Ctx<'js>, head: &[u8]) -> Result<Object<'js>> {
    let mut all: Vec<(String, String)> = Vec::new();
    for (name, value) in lines(head) {
        match all.iter_mut().find(|(known, _)| *known == name) {
            Some((_, joined)) => *joined = format!("{joined}, {value}"),
            None => all.push((name, value)),
        }
    }
    let object = Object::new(ctx.clone())?;
    for (name, value) in all {
        object.set(name, value)?;
    }
    Ok(object)
}

fn cookies<'js>(ctx: &Ctx<'js>, head: &[u8]) -> Result<Object<'js>> {
    let all = Object::new(ctx.clone())?;
    for (_, line) in lines(head).filter(|(name, _)| name == "Set-Cookie") {
        let mut parts = line.split(';').map(str::trim);
        let Some((name, value)) = parts.next().and_then(|pair| pair.split_once('=')) else {
            continue;
        };
        let quoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        let value = quoted.unwrap_or(value);
        let cookie = Object::new(ctx.clone())?;
        for (key, value) in [("name", name), ("value", value), ("domain", ""), ("path", "")] {
            cookie.set(key, value)?;
        }
        cookie.set("http_only", false)?;
        cookie.set("secure", false)?;
        cookie.set("max_age", 0)?;
        cookie.set("expires", 0)?;
        for part in parts {
            let (key, value) = part.split_once('=').unwrap_or((part, ""));
            match key.to_ascii_lowercase().as_str() {
                "domain" => cookie.set("domain", value)?,
                "path" => cookie.set("path", value)?,
                "httponly" => cookie.set("http_only", true)?,
                "secure" => cookie.set("secure", true)?,
                // As in Go, where 0 stands for none.
                "max-age" => {
                    let age = value.parse::<i32>().map_or(0, |age| if age > 0 { age } else { -1 });
                    cookie.set("max_age", age)?;
                }
                "expires" => {
                    let date: Function<'js> =
                        ctx.globals().get::<_, Object<'js>>("Date")?.get("parse")?;
                    cookie.set("expires", date.call::<_, f64>((value,))?)?;
                }
                _ => {}
            }
        }
        let known: Option<rquickjs::Array<'js>> = all.get(name)?;
        let list = match known {
            Some(list) => list,
            None => rquickjs::Array::new(ctx.clone())?,
        };
        list.set(list.len(), cookie)?;
        all.set(name, list)?;
    }
    Ok(all)
}

fn whole_body<'a>(ctx: &Ctx<'_>, answer: &'a HttpAnswer) -> Result<&'a [u8]> {
    if answer.is_cut {
        let why = "the body is too large to read, or the worker has no memory left for it; see docs/k6.md";
        return Err(Exception::throw_range(ctx, why));
    }
    Ok(&answer.body)
}

fn body<'js>(ctx: &Ctx<'js>, me: &Response) -> Result<Value<'js>> {
    let answer = &me.answer;
    match answer.body_as {
        _ if matches!(answer.status, 0 | 204 | 304) => Ok(Value::new_null(ctx.clone())),
        BodyAs::Nothing => Ok(Value::new_null(ctx.clone())),
        BodyAs::Binary => {
            Ok(ArrayBuffer::new_copy(ctx.clone(), whole_body(ctx, answer)?)?.into_value())
        }
        BodyAs::Text => {
            let text = String::from_utf8_lossy(whole_body(ctx, answer)?);
            Ok(rquickjs::String::from_str(ctx.clone(), &text)?.into_value())
        }
    }
}

/// Passes the timings to a function of `k6.js`: an object literal is much cheaper than setting eight
/// properties by name from here.
pub(crate) fn timings<'js>(
    me: Class<'js, Host<Response>>,
    make: Function<'js>,
) -> Result<Value<'js>> {
    let timings = me.borrow().0.answer.timings;
    let Timings { blocked, connecting, tls, sending, waiting, receiving } = timings;
    let all = [timings.duration(), blocked, connecting, tls, sending, waiting, receiving];
    make.call(<(_, _, _, _, _, _, _)>::from(all.map(|time| time.as_secs_f64() * 1e3)))
}

fn request<'js>(ctx: &Ctx<'js>, me: &Response) -> Result<Object<'js>> {
    let HttpRequest { method, url, body, more } = &me.answer.request;
    let (object, headers) = (Object::new(ctx.clone())?, Object::new(ctx.clone())?);
    for (name, value) in more.iter().flat_map(|more| &more.headers) {
        headers.set(canonical(name), vec![value.clone()])?;
    }
    if !headers.contains_key("User-Agent")? {
        headers.set("User-Agent", vec![USER_AGENT])?;
    }
    let cookies = Object::new(ctx.clone())?;
    if !me.answer.sent_cookies.is_empty() {
        headers.set("Cookie", vec![me.answer.sent_cookies.clone()])?;
        let pairs = me.answer.sent_cookies.split("; ").filter_map(|pair| pair.split_once('='));
        for (name, value) in pairs {
            let cookie = Object::new(ctx.clone())?;
            cookie.set("name", name)?;
            cookie.set("value", value)?;
            cookie.set("replace", false)?;
            cookies.set(name, vec![cookie])?;
        }
    }
    object.set("method", method.as_str())?;
    object.set("url", url.as_str())?;
    object.set("headers", headers)?;
    object.set("body", String::from_utf8_lossy(body).into_owned())?;
    object.set("cookies", cookies)?;
    Ok(object)
}

/// What a path finds in JSON, as JSON. The library knows all of k6's modifiers but two.
fn look_up(text: &str, path: &str) -> Option<String> {
    let modifier = |name: &'static str| {
        let is_one = |(at, _): &(usize, &str)| {
            let (before, after) = (&path[..*at], &path[at + name.len()..]);
            let is_end = |text: &str| text.is_empty() || text.starts_with(['.', '|']);
            (before.is_empty() || before.ends_with(['.', '|'])) && is_end(after)
        };
        path.match_indices(name).find(is_one)
    };
    let first = [modifier("@keys"), modifier("@values")].into_iter().flatten().min();
    let Some((at, name)) = first else {
        let found = gjson::get(text, path);
        return found.exists().then(|| found.json().to_owned());
    };
    let inner = match &path[..at] {
        "" => text.to_owned(),
        before => look_up(text, &before[..before.len() - 1])?,
    };
    let mut parts = Vec::new();
    gjson::parse(&inner).each(|key, value| {
        let part = if name == "@keys" { key.json() } else { value.json() };
        parts.push(if part.is_empty() { "null".to_owned() } else { part.to_owned() });
        true
    });
    let all = format!("[{}]", parts.join(","));
    match &path[at + name.len()..] {
        "" => Some(all),
        rest => look_up(&all, &rest[1..]),
    }
}

fn is_simple(path: &str) -> bool {
    let steps = path.matches(['.', '|', '[', '{', '(']).count();
    let copies = path.split(['[', '{']).map(|list| list.matches(',').count() + 1);
    steps <= PATH_STEPS_MAX && copies.fold(1, usize::saturating_mul) <= PATH_COPIES_MAX
}

/// The whole body as a value, or what a path finds in it.
fn json<'js>(ctx: Ctx<'js>, me: Me<'js>, path: Opt<Option<String>>) -> Result<Value<'js>> {
    let me = me.borrow();
    let answer = &me.0.answer;
    let text = String::from_utf8_lossy(whole_body(&ctx, answer)?);
    let Some(path) = path.0.flatten().filter(|path| !path.is_empty()) else {
        if answer.body.is_empty() {
            let why = "the body is null so we can't transform it to JSON - this likely was because \
                       of a request error getting the response";
            return Err(Exception::throw_message(&ctx, why));
        }
        return ctx.json_parse(text.into_owned());
    };
    if !is_simple(&path) {
        let why = "the path is too complex; call json() without a path instead";
        return Err(Exception::throw_range(&ctx, why));
    }
    let Some(json) = look_up(&text, &path) else { return Ok(Value::new_undefined(ctx)) };
    // What is found in text that is no JSON may be none either.
    let parsed = ctx.json_parse(json);
    parsed.or_else(|_error| {
        drop(ctx.catch());
        Ok(Value::new_undefined(ctx))
    })
}
