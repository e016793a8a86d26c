//! The functions of `host` for the event loop: start an operation, and wait for the next event.

use rquickjs::{Array, Ctx, Exception, Object, Result};

use crate::api::{Maker, protocol_ask, responses, seconds, talked};
use crate::ask::{Ask, Operation, Reply, Wait};
use crate::params::request;
use crate::realm::{ask, state};

pub(crate) fn add<'js>(host: &Maker<'_, 'js>) -> Result<()> {
    host.add("startFetch", |ctx: Ctx<'js>, id: u64, given: Array<'js>| {
        let (state, what) = (state(&ctx)?, (given.get(0)?, given.get(1)?));
        let request = request(&ctx, &state, what, &given.get(2)?, given.get(3)?, given.get(4)?)?;
        start(&ctx, id, Operation::Http(request))
    })?;
    let talk = |ctx: Ctx<'js>,
                id: u64,
                protocol: String,
                keys: String,
                timeout: f64,
                files: Vec<Vec<String>>| {
        start(&ctx, id, Operation::Call(protocol_ask(protocol, keys, timeout, files)))
    };
    host.add("startTalk", talk)?;
    host.add("wait", wait)
}

fn start(ctx: &Ctx<'_>, id: u64, operation: Operation) -> Result<()> {
    state(ctx)?.has_more.set(true);
    match ask(ctx, Ask::Start(id, Box::new(operation)))? {
        Reply::Refused(why) => Err(Exception::throw_message(ctx, &why)),
        _ => Ok(()),
    }
}

/// Returns a `HostEvent` of `host.d.ts`, or nothing when the time has come.
fn wait<'js>(
    ctx: Ctx<'js>,
    within_ms: f64,
    listens: Vec<Object<'js>>,
) -> Result<Option<Object<'js>>> {
    let listen =
        |it: &Object<'js>| Ok(protocol_ask(it.get("protocol")?, it.get("keys")?, 0.0, Vec::new()));
    let listens = listens.iter().map(listen).collect::<Result<_>>()?;
    let (within, overdue) = (seconds(within_ms / 1e3), seconds(-within_ms / 1e3));
    let reply = ask(&ctx, Ask::Wait(Box::new(Wait { within, overdue, listens })))?;
    let event = Object::new(ctx.clone())?;
    match reply {
        Reply::Heard(place, answer) => {
            event.set("listen", place)?;
            event.set("value", talked(&ctx, Reply::Call(answer))?)?;
        }
        Reply::Ended(id, reply) => {
            event.set("id", id)?;
            match *reply {
                Reply::Refused(why) => event.set("error", why)?,
                Reply::Call(answer) => event.set("value", talked(&ctx, Reply::Call(answer))?)?,
                reply => event.set("value", responses(&ctx, reply)?.pop())?,
            }
        }
        _ => return Ok(None),
    }
    Ok(Some(event))
}
