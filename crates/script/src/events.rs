//! The functions of `host` for the event loop: start an operation, and wait for the next event.

use std::time::Duration;

use rquickjs::{Array, Ctx, Exception, Object, Result};

use crate::ask::{Ask, Operation, Reply, StreamAsk, StreamPart, Wait};
use crate::calls;
use crate::duration::seconds;
use crate::host_object::HostObject;
use crate::realm::{ask, state};
use crate::requests::{listed, responses, unsent};

pub(crate) fn add<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("startFetch", |ctx: Ctx<'js>, id: u64, given: Array<'js>| {
        match listed(&ctx, &given) {
            Ok(request) => start(&ctx, id, Operation::Http(request)).map(|()| None),
            Err(error) => unsent(&ctx, error).map(Some),
        }
    })?;
    host.add("startStream", |ctx: Ctx<'js>, id: u64, given: Array<'js>| {
        let mut request = listed(&ctx, &given).map_err(|error| error.thrown(&ctx))?;
        request.more.get_or_insert_default().is_stream = true;
        start(&ctx, id, Operation::Http(request))
    })?;
    host.add("start", |ctx: Ctx<'js>, id: u64, step: Object<'js>| {
        start(&ctx, id, Operation::Call(calls::read(&step)?))
    })?;
    host.add("wait", |ctx: Ctx<'js>, within_ms: f64, listens: Vec<Object<'js>>| {
        let listens = listens.iter().map(calls::read).collect::<Result<_>>()?;
        let (within, overdue) = (seconds(within_ms / 1e3), seconds(-within_ms / 1e3));
        wait(&ctx, Wait { within, overdue, listens, stream: None })
    })?;
    host.add("nextPart", |ctx: Ctx<'js>, id: u64, goes_on: bool| {
        let (never, stream) = (Duration::ZERO, Some(StreamAsk { id, goes_on }));
        wait(&ctx, Wait { within: never, overdue: never, listens: Vec::new(), stream })
    })
}

fn start(ctx: &Ctx<'_>, id: u64, operation: Operation) -> Result<()> {
    state(ctx)?.has_more.set(true);
    match ask(ctx, Ask::Start(id, Box::new(operation)))? {
        Reply::Refused(why) => Err(Exception::throw_message(ctx, &why)),
        _ => Ok(()),
    }
}

/// Returns a `HostEvent` of `host.d.ts`, or `None` when the next timer is due.
fn wait<'js>(ctx: &Ctx<'js>, wait: Wait) -> Result<Option<Object<'js>>> {
    let reply = ask(ctx, Ask::Wait(Box::new(wait)))?;
    let event = Object::new(ctx.clone())?;
    match reply {
        Reply::Heard(_) => event.set("heard", calls::answer(ctx, reply)?)?,
        Reply::Part(part) => {
            let object = Object::new(ctx.clone())?;
            match part {
                StreamPart::Head => object.set("kind", "head")?,
                StreamPart::Event(lines) => {
                    object.set("kind", "event")?;
                    object.set("lines", lines)?;
                }
            }
            event.set("part", object)?;
        }
        Reply::Ended(id, reply) => {
            event.set("id", id)?;
            match *reply {
                Reply::Refused(why) => event.set("error", why)?,
                reply @ Reply::Call(_) => event.set("value", calls::answer(ctx, reply)?)?,
                reply => event.set("value", responses(ctx, reply)?.pop())?,
            }
        }
        _ => return Ok(None),
    }
    Ok(Some(event))
}
