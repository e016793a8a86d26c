//! The `Response` object of `k6/http`. The data stays in Rust, and a field is converted to a
//! JavaScript value only when the script reads it.

mod cookies;
mod head;

use hyperscale_model::Timings;
use rquickjs::class::{JsClass, Readable};
use rquickjs::convert::List;
use rquickjs::function::Constructor;
use rquickjs::{Array, Class, Ctx, Exception, Function, Object, Result, Value};

use crate::ask::{BodyAs, HttpOptions, HttpResponse};
use crate::differences::Difference;
use crate::host_object::HostObject;
use crate::json_path;
use crate::native::{Opaque, init_response_properties, parse_json};
use crate::running::vu_state;
use crate::state::MemoryReservation;
use crate::values::{new_buffer, new_string, utf8_lossy};

pub(crate) const USER_AGENT: &str = concat!("hyperscale/", env!("CARGO_PKG_VERSION"));

/// A response that a script holds.
struct Response {
    data: Box<HttpResponse>,
    _memory: MemoryReservation,
}

type JsResponse<'js> = Class<'js, Opaque<Response>>;

impl<'js> JsClass<'js> for Opaque<Response> {
    const NAME: &'static str = "Response";
    type Mutable = Readable;

    fn constructor(_: &Ctx<'js>) -> Result<Option<Constructor<'js>>> {
        Ok(None)
    }
}

/// Hands a response to the script. It counts against the VU's memory until the script drops it.
pub(crate) fn create<'js>(ctx: &Ctx<'js>, data: Box<HttpResponse>) -> Result<Value<'js>> {
    // The runtime notes where k6 would have handled the request differently. The warnings are
    // given here, where the position in the script is known.
    let state = vu_state(ctx)?;
    for difference in state.host.take_differences().iter() {
        state.warn_of_difference(ctx, difference);
    }

    let status = data.status;
    let memory = state.reserve_memory(ctx, data.bytes())?;
    let object =
        Class::instance(ctx.clone(), Opaque { inner: Response { data, _memory: memory } })?;
    init_response_properties(&object, status)?;
    Ok(object.into_value())
}

/// Adds the functions from which `js/k6/http/response.js` builds the members of responses.
pub(crate) fn register<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("headers", canonical_headers)?;

    let response = host.add_object("response")?;
    response.set("prototype", JsResponse::prototype(host.ctx)?)?;
    response.add("json", json)?;
    response.add("jsonOfText", |ctx: Ctx<'js>, text: String, path: Option<String>| {
        select_json(ctx, &text, path)
    })?;
    response.add("timings", timings)?;
    register_fields(&response.add_object("fields")?)
}

/// Adds the getters of the fields that are converted on demand; `create` sets `status` directly. A
/// getter takes the script's response object as its argument.
fn register_fields<'js>(fields: &HostObject<'_, 'js>) -> Result<()> {
    macro_rules! getter {
        ($name:literal, |$ctx:ident, $response:ident| $value:expr) => {
            fields.add($name, |$ctx: Ctx<'js>, object: JsResponse<'js>| {
                let $response: &HttpResponse = &object.borrow().inner.data;
                $value
            })?
        };
    }

    // `response.head` has the status line and the headers as text, which these getters parse.
    getter!("status_text", |_ctx, response| head::status_text(response));
    getter!("url", |_ctx, response| response.url.clone());
    getter!("proto", |_ctx, response| head::http_version(&response.head));
    getter!("headers", |ctx, response| head::response_headers(&ctx, &response.head));
    getter!("cookies", |ctx, response| cookies::response_cookies(&ctx, &response.head));
    getter!("body", |ctx, response| body(ctx, response));
    getter!("error", |_ctx, response| response.error.clone());
    getter!("error_code", |_ctx, response| response.error_code);
    getter!("remote_ip", |_ctx, response| remote_ip(response));
    getter!("remote_port", |_ctx, response| response.remote.map_or(0, |remote| remote.port()));
    getter!("tls_version", |_ctx, response| tls_version(response));
    getter!("tls_cipher_suite", |_ctx, response| tls_cipher_suite(response));
    getter!("ocsp", |ctx, response| ocsp(ctx, response));
    getter!("request", |ctx, response| request(&ctx, response));
    Ok(())
}

/// Converts `[name, value]` pairs to the form of `res.headers`, for other protocols.
fn canonical_headers(ctx: Ctx<'_>, fields: Vec<List<(String, String)>>) -> Result<Object<'_>> {
    let fields = fields.into_iter().map(|List((name, value))| (head::canonical_name(&name), value));
    head::headers_to_js(&ctx, fields)
}

fn remote_ip(response: &HttpResponse) -> String {
    response.remote.map(|remote| remote.ip().to_string()).unwrap_or_default()
}

/// Translates rustls' name to k6's, such as `TLSv1_3` to `tls1.3`.
fn tls_version(response: &HttpResponse) -> String {
    let Some((version, _)) = response.tls else { return String::new() };
    version.replace("TLSv1_", "tls1.")
}

/// Translates rustls' name to k6's, which has no special prefix for TLS 1.3.
fn tls_cipher_suite(response: &HttpResponse) -> String {
    let Some((_, cipher_suite)) = response.tls else { return String::new() };
    cipher_suite.replace("TLS13_", "TLS_")
}

/// A placeholder: stapled OCSP responses are not parsed.
fn ocsp<'js>(ctx: Ctx<'js>, response: &HttpResponse) -> Result<Object<'js>> {
    let ocsp = Object::new(ctx)?;
    for name in ["produced_at", "this_update", "next_update", "revoked_at"] {
        ocsp.set(name, 0)?;
    }
    ocsp.set("revocation_reason", "")?;
    ocsp.set("status", if response.tls.is_some() { "unknown" } else { "" })?;
    Ok(ocsp)
}

fn whole_body<'a>(ctx: &Ctx<'_>, response: &'a HttpResponse) -> Result<&'a [u8]> {
    if response.is_truncated {
        let message = "the body is too large to read, or the worker has no memory left for it; see docs/reference/k6.md";
        return Err(Exception::throw_range(ctx, message));
    }
    Ok(&response.body)
}

/// False if no response arrived (status 0), its status allows no body, or the body was discarded.
fn has_body(response: &HttpResponse) -> bool {
    !matches!(response.status, 0 | 204 | 304) && response.body_as != BodyAs::Nothing
}

/// Whether the request was never built, because its arguments or those of its batch were invalid.
fn lacks_request(response: &HttpResponse) -> bool {
    response.request.method.is_empty()
}

fn body<'js>(ctx: Ctx<'js>, response: &HttpResponse) -> Result<Value<'js>> {
    // In k6, the body of such a response is an empty array instead of `null`.
    if lacks_request(response) && vu_state(&ctx)?.behavior.is_k6 {
        return Ok(Array::new(ctx)?.into_value());
    }
    if !has_body(response) {
        return Ok(Value::new_null(ctx));
    }

    let body = whole_body(&ctx, response)?;
    match response.body_as {
        BodyAs::Binary => new_buffer(ctx, body),
        _ => new_string(ctx, &utf8_lossy(body)),
    }
}

/// Passes the timings, in milliseconds, to a JavaScript function that builds `res.timings`. An
/// object literal there is much cheaper than setting eight properties by name from here.
fn timings<'js>(object: JsResponse<'js>, build: Function<'js>) -> Result<Value<'js>> {
    let timings = object.borrow().inner.data.timings;
    let Timings { blocked, connecting, tls, sending, waiting, receiving } = timings;
    let durations = [timings.duration(), blocked, connecting, tls, sending, waiting, receiving];

    let arguments: (_, _, _, _, _, _, _) = durations.map(|time| time.as_secs_f64() * 1e3).into();
    build.call(arguments)
}

/// Builds `res.request`.
fn request<'js>(ctx: &Ctx<'js>, response: &HttpResponse) -> Result<Value<'js>> {
    if lacks_request(response) {
        return Ok(Value::new_null(ctx.clone()));
    }

    let request = &response.request;
    let headers = request_headers(ctx, request.options.as_deref())?;
    let cookie_header = merge_cookie_header(&headers, &response.sent_cookies)?;
    let cookies = cookies::request_cookies(ctx, &cookie_header)?;

    let object = Object::new(ctx.clone())?;
    object.set("method", request.method.as_str())?;
    object.set("url", request.url.as_str())?;
    object.set("headers", headers)?;
    object.set("body", &*utf8_lossy(&request.body))?;
    object.set("cookies", cookies)?;
    Ok(object.into_value())
}

/// Reconstructs the headers of a request from its options. As in k6, each value is an array.
fn request_headers<'js>(ctx: &Ctx<'js>, options: Option<&HttpOptions>) -> Result<Object<'js>> {
    let headers = Object::new(ctx.clone())?;
    let test_options = serde_json::from_str::<serde_json::Value>(&vu_state(ctx)?.host.options());
    let user_agent = test_options.as_ref().ok().and_then(|options| options["userAgent"].as_str());
    headers.set("User-Agent", vec![user_agent.unwrap_or(USER_AGENT)])?;

    let Some(options) = options else { return Ok(headers) };
    for (name, value) in &options.headers {
        headers.set(head::canonical_name(name), vec![value.clone()])?;
    }
    // The length follows from the body, whatever the script has set.
    headers.remove("Content-Length")?;
    Ok(headers)
}

/// Appends the cookies that the runtime sent to the script's own `Cookie` header, if it has one.
/// Returns the resulting value.
fn merge_cookie_header(headers: &Object<'_>, sent_cookies: &str) -> Result<String> {
    let mut parts = headers.get::<_, Option<Vec<String>>>("Cookie")?.unwrap_or_default();
    if !sent_cookies.is_empty() {
        parts.push(sent_cookies.to_owned());
    }
    parts.retain(|part| !part.is_empty());

    let merged = parts.join("; ");
    if !merged.is_empty() {
        headers.set("Cookie", vec![merged.as_str()])?;
    }
    Ok(merged)
}

/// Implements `res.json()` and `res.json(path)`.
fn json<'js>(ctx: Ctx<'js>, object: JsResponse<'js>, path: Option<String>) -> Result<Value<'js>> {
    let response = &object.borrow().inner.data;
    // In k6, the body of such a response is empty instead of missing, so a path finds nothing.
    if lacks_request(response) && path.is_some() && vu_state(&ctx)?.behavior.is_k6 {
        return Ok(Value::new_undefined(ctx));
    }
    if !has_body(response) {
        let message = "cannot parse JSON: the response has no body; check its `status` and `error`";
        return Err(Exception::throw_message(&ctx, message));
    }

    let text = utf8_lossy(whole_body(&ctx, response)?);
    select_json(ctx, &text, path)
}

/// Parses the value at a path, or the whole text without a path. Invalid JSON throws only in the
/// second case; a path that finds nothing gives `undefined`.
fn select_json<'js>(ctx: Ctx<'js>, text: &str, path: Option<String>) -> Result<Value<'js>> {
    let path = match path.as_deref() {
        Some("") if vu_state(&ctx)?.follows_k6(&ctx, Difference::EmptyJsonPath) => {
            return Ok(Value::new_undefined(ctx));
        }
        None | Some("") => return parse_json(&ctx, text),
        Some(path) => path,
    };
    if !json_path::is_within_limits(path) {
        let message = "the path is too complex; call json() without a path instead";
        return Err(Exception::throw_range(&ctx, message));
    }

    let Some(json) = json_path::find(text, path) else { return Ok(Value::new_undefined(ctx)) };
    // A modifier such as `@fromstr` can produce invalid JSON, which counts as nothing found.
    parse_json(&ctx, &json).or_else(|_invalid| {
        drop(ctx.catch());
        Ok(Value::new_undefined(ctx))
    })
}
