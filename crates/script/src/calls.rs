//! Non-HTTP steps and their responses: `HostCall` and `HostAnswer` of `host.d.ts`.

use rquickjs::convert::List;
use rquickjs::object::Accessor;
use rquickjs::{ArrayBuffer, Ctx, Object, Result, Value};

use crate::ask::{Ask, CallResponse, ProtocolAsk, Reply};
use crate::data::lossy;
use crate::duration::seconds;
use crate::host_object::{HostObject, refused};
use crate::jar;
use crate::realm::{ask, state};
use crate::state::Kind;

const TIMEOUT_MS: f64 = 60_000.0;

pub(crate) fn add<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("call", |ctx: Ctx<'js>, step: Object<'js>| {
        let asked = Box::new(read(&step)?);
        answer(&ctx, ask(&ctx, Ask::Call(asked))?)
    })
}

pub(crate) fn read(step: &Object<'_>) -> Result<ProtocolAsk> {
    let ctx = step.ctx();
    // `JSON.stringify` applies JavaScript's rules to messages, including `toJSON()`.
    let json = ctx.json_stringify(step.get::<_, Value<'_>>("keys")?)?;
    let json = json.map(|json| json.to_string()).transpose()?.unwrap_or_default();
    let keys = refused(ctx, serde_json::from_str(&json).map_err(|error| error.to_string()))?;
    let mut files = Vec::new();
    if let Some(given) = step.get::<_, Option<Object<'_>>>("files")? {
        for pair in given.props::<String, Vec<List<(String, String)>>>() {
            let (key, named) = pair?;
            files.push((key, named.into_iter().map(|file| file.0).collect()));
        }
    }
    Ok(ProtocolAsk {
        protocol: step.get("protocol")?,
        keys,
        bytes: json.len(),
        timeout: seconds(step.get::<_, Option<f64>>("timeout")?.unwrap_or(TIMEOUT_MS) / 1e3),
        files,
        jar: jar::slot(&step.get("jar")?),
    })
}

pub(crate) fn answer<'js>(ctx: &Ctx<'js>, reply: Reply) -> Result<Object<'js>> {
    let answer = match reply {
        Reply::Call(answer) | Reply::Heard(answer) => *answer,
        Reply::Refused(error) => CallResponse { error, ..CallResponse::default() },
        _ => CallResponse::default(),
    };
    let state = state(ctx)?;
    for (name, bytes) in ["data_sent", "data_received"].into_iter().zip(answer.traffic) {
        if bytes > 0 {
            let metric = refused(ctx, state.host.metric(name, Kind::Counter, false))?;
            #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
            state.with_tags(&[], |tags| state.host.record(metric, bytes as f64, tags));
        }
    }
    let object = Object::new(ctx.clone())?;
    object.set("error", (!answer.error.is_empty()).then_some(answer.error))?;
    object.set("status", answer.status)?;
    match answer.body {
        Some(_) if let Some(why) = answer.unreadable => {
            let throw = move |ctx: Ctx<'js>| refused(&ctx, Err::<(), _>(why.clone()));
            object.prop("body", Accessor::new_get(throw))?;
            object.set("isUnreadable", true)?;
        }
        Some(bytes) if answer.is_binary => {
            object.set("body", ArrayBuffer::new_copy(ctx.clone(), bytes)?)?;
        }
        Some(bytes) => object.set("body", &*lossy(&bytes))?,
        None => {}
    }
    for (name, fields) in [("headers", answer.headers), ("trailers", answer.trailers)] {
        object.set(name, fields.into_iter().map(List).collect::<Vec<_>>())?;
    }
    if !answer.values.is_empty() {
        object.set("values", answer.values.into_iter().map(List).collect::<Vec<_>>())?;
    }
    if !answer.provisional.is_empty() {
        object.set("provisional", answer.provisional.into_iter().map(List).collect::<Vec<_>>())?;
    }
    if let Some(heard) = answer.event {
        let event = Object::new(ctx.clone())?;
        event.set("connection", heard.connection)?;
        event.set("kind", heard.kind)?;
        event.set("code", heard.code)?;
        object.set("event", event)?;
    }
    object.set("isLate", answer.is_late)?;
    object.set("isMistake", answer.is_mistake)?;
    object.set("took", answer.took.as_secs_f64() * 1e3)?;
    Ok(object)
}
