//! Rust's half of a VU's event loop: runs promise jobs, starts operations, and waits for events.
//!
//! `js/loop.js` has the other half, with the timers and callbacks. It gives each operation an ID,
//! which the event that ends the operation repeats.

use std::time::Duration;

use rquickjs::promise::PromiseState;
use rquickjs::{Array, Ctx, Exception, Function, Object, Result, Value};

use crate::ask::{Ask, Operation, Reply, StreamAsk, StreamPart, Wait};
use crate::host_object::HostObject;
use crate::native::object_address;
use crate::requests::{read_request_array, responses_to_js, unsent_response};
use crate::running::{ask, vu_state};
use crate::state::VuState;
use crate::{calls, duration};

/// Runs the VU's promise jobs and events until none is left. Returns `value`, or its result if it
/// is a promise. `handle_event` handles one event, and returns false if there is none to wait for.
pub(crate) fn settle<'js>(
    ctx: Ctx<'js>,
    value: Value<'js>,
    handle_event: Function<'js>,
) -> Result<Value<'js>> {
    let state = vu_state(&ctx)?;
    loop {
        if let Err(failed_job) = ctx.drain_jobs() {
            let exception = failed_job.into_value(&ctx)?;
            return Err(ctx.throw(exception));
        }
        check_unhandled_rejections(&ctx, &state, &value)?;

        // Most calls leave no timers or operations, and never enter JavaScript's half of the loop.
        // A rejected `value` ends the call at once, and the VU's next call clears what is left.
        if !state.needs_event_loop.get() || is_rejected(&value) {
            break;
        }
        let had_event: bool = handle_event.call(())?;
        if !had_event {
            break;
        }
    }

    // A rejected promise throws its reason. A pending one has nothing left that could settle it.
    let Some(promise) = value.as_promise() else { return Ok(value) };
    match promise.result() {
        Some(result) => result,
        None => Err(Exception::throw_message(&ctx, "a promise was never settled")),
    }
}

/// As in k6, an unhandled rejection ends the call at once, like an exception. The `awaited` promise
/// is exempt, because [`settle`] throws its original exception.
fn check_unhandled_rejections(ctx: &Ctx<'_>, state: &VuState, awaited: &Value<'_>) -> Result<()> {
    for rejection in state.unhandled_rejections.take() {
        if rejection.promise_address != object_address(awaited) {
            let message = format!("unhandled promise rejection: {}", rejection.reason);
            return Err(Exception::throw_message(ctx, &message));
        }
    }
    Ok(())
}

fn is_rejected(value: &Value<'_>) -> bool {
    value.as_promise().is_some_and(|promise| promise.state() == PromiseState::Rejected)
}

pub(crate) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("later", require_event_loop)?;
    host.add("startFetch", start_request)?;
    host.add("startStream", start_stream)?;
    host.add("start", start_step)?;
    host.add("wait", next_event)?;
    host.add("nextPart", next_stream_part)
}

/// Notes that the event loop has work left when the current function returns.
fn require_event_loop(ctx: Ctx<'_>) -> Result<()> {
    vu_state(&ctx)?.needs_event_loop.set(true);
    Ok(())
}

/// Starts an HTTP request. Returns a response at once only if the request cannot be sent.
fn start_request<'js>(ctx: Ctx<'js>, id: u64, arguments: Array<'js>) -> Result<Option<Value<'js>>> {
    match read_request_array(&ctx, &arguments) {
        Ok(request) => start_operation(&ctx, id, Operation::Http(request)).map(|()| None),
        Err(error) => unsent_response(&ctx, error).map(Some),
    }
}

/// Starts an HTTP request whose response is a stream of server-sent events.
fn start_stream<'js>(ctx: Ctx<'js>, id: u64, arguments: Array<'js>) -> Result<()> {
    let mut request = read_request_array(&ctx, &arguments).map_err(|error| error.throw(&ctx))?;
    request.options.get_or_insert_default().is_stream = true;
    start_operation(&ctx, id, Operation::Http(request))
}

/// Starts a step of a protocol other than HTTP.
fn start_step<'js>(ctx: Ctx<'js>, id: u64, step: Object<'js>) -> Result<()> {
    start_operation(&ctx, id, Operation::Call(calls::read_step(&step)?))
}

fn start_operation(ctx: &Ctx<'_>, id: u64, operation: Operation) -> Result<()> {
    vu_state(ctx)?.needs_event_loop.set(true);
    match ask(ctx, Ask::Start(id, Box::new(operation)))? {
        Reply::Refused(reason) => Err(Exception::throw_message(ctx, &reason)),
        _ => Ok(()),
    }
}

/// Waits until an operation ends, one of the steps in `listens` receives a message, or the next
/// timer is due. `next_timer_ms` is negative if that timer is overdue.
fn next_event<'js>(
    ctx: Ctx<'js>,
    next_timer_ms: f64,
    listens: Vec<Object<'js>>,
) -> Result<Option<Object<'js>>> {
    let wait = Wait {
        listens: listens.iter().map(calls::read_step).collect::<Result<_>>()?,
        timeout: duration::from_millis(next_timer_ms),
        overdue: duration::from_millis(-next_timer_ms),
        stream: None,
    };
    wait_for_event(&ctx, wait)
}

/// Waits only for the next part or the end of one stream, so timers do not apply.
fn next_stream_part(ctx: Ctx<'_>, id: u64, stays_open: bool) -> Result<Option<Object<'_>>> {
    let wait = Wait {
        timeout: Duration::ZERO,
        overdue: Duration::ZERO,
        listens: Vec::new(),
        stream: Some(StreamAsk { id, keeps_open: stays_open }),
    };
    wait_for_event(&ctx, wait)
}

/// Returns a `HostEvent` of `js/host.d.ts`, or `None` when the next timer is due.
fn wait_for_event<'js>(ctx: &Ctx<'js>, wait: Wait) -> Result<Option<Object<'js>>> {
    let reply = ask(ctx, Ask::Wait(Box::new(wait)))?;

    let event = Object::new(ctx.clone())?;
    match reply {
        Reply::Received(_) => event.set("heard", calls::finish_step(ctx, reply)?)?,
        Reply::Part(part) => event.set("part", stream_part_to_js(ctx, part)?)?,
        Reply::Ended(id, result) => {
            event.set("id", id)?;
            match *result {
                Reply::Refused(reason) => event.set("error", reason)?,
                step @ Reply::Call(_) => event.set("value", calls::finish_step(ctx, step)?)?,
                http => event.set("value", responses_to_js(ctx, http)?.pop())?,
            }
        }
        _ => return Ok(None),
    }
    Ok(Some(event))
}

fn stream_part_to_js<'js>(ctx: &Ctx<'js>, part: StreamPart) -> Result<Object<'js>> {
    let object = Object::new(ctx.clone())?;
    match part {
        StreamPart::Head => object.set("kind", "head")?,
        StreamPart::Event(lines) => {
            object.set("kind", "event")?;
            object.set("lines", lines)?;
        }
    }
    Ok(object)
}
