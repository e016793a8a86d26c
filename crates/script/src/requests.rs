//! The host functions that send HTTP requests and wait for their responses.

use rquickjs::function::Opt;
use rquickjs::{Array, Ctx, Exception, Object, Result, Value};

use crate::ask::{Ask, BodyAs, HttpRequest, HttpResponse, Reply};
use crate::host::Level;
use crate::host_object::HostObject;
use crate::native::read_str;
use crate::params::{ArgumentError, ArgumentResult, read_request, read_status_ranges};
use crate::response;
use crate::running::{ask, vu_state};
use crate::values::check_vu_limits;

/// k6's `error_code` for an invalid URL.
const INVALID_URL_CODE: u16 = 1_020;

pub(crate) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("fetch", fetch)?;
    host.add("batch", batch)?;
    host.add("expect", set_expected_statuses)
}

/// Sends one request.
fn fetch<'js>(
    method: Value<'js>,
    url: Value<'js>,
    body: Value<'js>,
    params: Value<'js>,
    extras: Opt<Object<'js>>,
) -> Result<Value<'js>> {
    let ctx = body.ctx();
    let method = read_str(&method)?.into_owned();
    let url = read_str(&url)?.into_owned();
    let request = match read_request(ctx, &*vu_state(ctx)?, method, url, &body, params, extras.0) {
        Ok(request) => request,
        Err(error) => return unsent_response(ctx, error),
    };

    let response = match ask(ctx, Ask::Http(vec![request]))? {
        Reply::Http(mut responses) => responses.pop(),
        Reply::Refused(reason) => return Err(Exception::throw_message(ctx, &reason)),
        _ => None,
    };
    match response {
        Some(response) => response::create(ctx, response),
        None => Err(Exception::throw_message(ctx, "the request has no response")),
    }
}

/// Sends requests concurrently. As in k6, one invalid request keeps all from being sent.
fn batch<'js>(ctx: Ctx<'js>, list: Vec<Array<'js>>) -> Result<Vec<Value<'js>>> {
    let mut requests = Vec::new();
    let mut total_bytes = 0;
    for arguments in &list {
        let request = match read_request_array(&ctx, arguments) {
            Ok(request) => request,
            Err(error) => return unsent_batch(ctx, error, requests.len(), list.len()),
        };
        total_bytes += request.bytes();
        check_vu_limits(&ctx, total_bytes)?;
        requests.push(request);
    }

    if requests.is_empty() {
        return Ok(Vec::new());
    }
    responses_to_js(&ctx, ask(&ctx, Ask::Http(requests))?)
}

/// The result of a batch with an invalid request. As in k6, the requests before that one get empty
/// responses, and those after it get `null`.
fn unsent_batch(
    ctx: Ctx<'_>,
    error: ArgumentError,
    invalid_index: usize,
    batch_size: usize,
) -> Result<Vec<Value<'_>>> {
    let failed = unsent_response(&ctx, error)?;

    let mut responses = Vec::new();
    for _ in 0..invalid_index {
        responses.push(response::create(&ctx, Box::default())?);
    }
    responses.push(failed);
    responses.resize(batch_size, Value::new_null(ctx));
    Ok(responses)
}

/// Implements `http.setResponseCallback()`.
fn set_expected_statuses<'js>(ctx: Ctx<'js>, statuses: Array<'js>) -> Result<()> {
    let ranges = read_status_ranges(statuses)?;
    *vu_state(&ctx)?.expected_statuses.borrow_mut() = Some(ranges);
    Ok(())
}

/// Reads a request from an array that has the arguments of [`fetch`].
pub(crate) fn read_request_array<'js>(
    ctx: &Ctx<'js>,
    arguments: &Array<'js>,
) -> ArgumentResult<HttpRequest> {
    let method = arguments.get(0)?;
    let url = arguments.get(1)?;
    let body = arguments.get(2)?;
    let params = arguments.get(3)?;
    let extras = arguments.get(4)?;
    read_request(ctx, &*vu_state(ctx)?, method, url, &body, params, extras)
}

/// The response to a request that is not sent. As in k6, invalid arguments cause only a warning,
/// unless the test has the option `throw`.
pub(crate) fn unsent_response<'js>(ctx: &Ctx<'js>, error: ArgumentError) -> Result<Value<'js>> {
    let (error, error_code) = match error {
        ArgumentError::Thrown(error) => return Err(error),
        ArgumentError::InvalidValue(error) => (error.to_string(), 0),
        ArgumentError::InvalidUrl(error) => (error.to_string(), INVALID_URL_CODE),
    };

    let host = &vu_state(ctx)?.host;
    let options = serde_json::from_str::<serde_json::Value>(&host.options());
    if options.is_ok_and(|options| options["throw"] == true) {
        return Err(Exception::throw_message(ctx, &error));
    }

    host.log(Level::Warn, &format!("a request was not sent: {error}"));
    let failed =
        HttpResponse { error, error_code, body_as: BodyAs::Nothing, ..HttpResponse::default() };
    response::create(ctx, Box::new(failed))
}

/// Converts the responses in a reply. Throws if the host refused the requests.
pub(crate) fn responses_to_js<'js>(ctx: &Ctx<'js>, reply: Reply) -> Result<Vec<Value<'js>>> {
    match reply {
        Reply::Http(responses) => {
            responses.into_iter().map(|response| response::create(ctx, response)).collect()
        }
        Reply::Refused(reason) => Err(Exception::throw_message(ctx, &reason)),
        _ => Ok(Vec::new()),
    }
}
