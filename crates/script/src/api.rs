//! The functions that `js/k6.js` finds in its `host`.

use std::rc::Rc;
use std::time::Duration;

use rquickjs::function::{IntoJsFunc, Opt};
use rquickjs::{Array, ArrayBuffer, Class, Ctx, Exception, Function, Object, Result, Value};

use crate::ask::{Ask, CallAnswer, CookieAsk, HttpRequest, ProtocolAsk, Reply};
use crate::digests;
use crate::events;
use crate::html;
use crate::jar::{self, JarArgument};
use crate::params::{each, milliseconds, ranges, request};
use crate::realm::{Host, ask, bytes_of, checkpoint, seed, state, stop};
use crate::response::{Response, USER_AGENT, timings};
use crate::state::{Kind, Level, State};
use crate::subtle;

type Pairs = Vec<(String, String)>;

/// The longest text that becomes a tag or a name.
const NAME_BYTES_MAX: usize = 1 << 10;
/// Nesting of lists of bytes.
const LISTS_DEEP_MAX: u32 = 4;
/// The most random bytes at once.
const RANDOM_BYTES_MAX: usize = 64 << 20;
/// Longer times, such as `Infinity`, are shortened so that clocks can add them.
const TIME_MAX: Duration = Duration::from_secs(365 * 86_400);
/// Memory for the tags of a VU.
const TAG_BYTES_MAX: usize = 1 << 20;

/// All of them, as one object.
pub(crate) fn host<'js>(ctx: &Ctx<'js>) -> Result<Object<'js>> {
    let host = Maker { ctx, object: Object::new(ctx.clone())? };
    requests(&host)?;
    figures(&host)?;
    surroundings(&host)?;
    bytes(&host)?;
    protocols(&host)?;
    events::add(&host)?;
    host.object.set("userAgent", USER_AGENT)?;
    host.object.set("csv", crate::csv::host(ctx)?)?;
    host.object.set("dom", html::host(ctx)?)?;
    host.object.set("response", Class::<Host<Response>>::prototype(ctx)?)?;
    Ok(host.object)
}

pub(crate) struct Maker<'a, 'js> {
    ctx: &'a Ctx<'js>,
    object: Object<'js>,
}

impl<'js> Maker<'_, 'js> {
    pub(crate) fn add<P>(&self, name: &str, function: impl IntoJsFunc<'js, P> + 'js) -> Result<()> {
        self.object.set(name, Function::new(self.ctx.clone(), function)?)
    }
}

fn refused<T>(ctx: &Ctx<'_>, result: std::result::Result<T, String>) -> Result<T> {
    result.map_err(|why| Exception::throw_message(ctx, &why))
}

pub(crate) fn seconds(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).map_or(TIME_MAX, |time| time.min(TIME_MAX))
}

fn requests<'js>(host: &Maker<'_, 'js>) -> Result<()> {
    let fetch = |ctx: Ctx<'js>,
                 method: String,
                 url: String,
                 body: Value<'js>,
                 params: Value<'js>,
                 more: Option<Array<'js>>| {
        let state = state(&ctx)?;
        let request = request(&ctx, &state, (method, url), &body, params, more)?;
        let mut all = send(&ctx, vec![request])?;
        all.pop().ok_or_else(|| Exception::throw_message(&ctx, "there is no answer"))
    };
    host.add("fetch", fetch)?;
    host.add("timings", timings)?;
    let batch = |ctx: Ctx<'js>, list: Vec<Array<'js>>| {
        let state = state(&ctx)?;
        let mut bytes = 0;
        let read = |one: &Array<'js>| {
            let what = (one.get(0)?, one.get(1)?);
            let request = request(&ctx, &state, what, &one.get(2)?, one.get(3)?, one.get(4)?)?;
            bytes += request.bytes();
            check_size(&ctx, bytes).map(|()| request)
        };
        let requests = list.iter().map(read).collect::<Result<Vec<_>>>()?;
        if requests.is_empty() { Ok(Vec::new()) } else { send(&ctx, requests) }
    };
    host.add("batch", batch)?;
    host.add("expect", |ctx: Ctx<'js>, statuses: Option<Array<'js>>| {
        *state(&ctx)?.expected.borrow_mut() = statuses.map(ranges).transpose()?;
        Ok::<_, rquickjs::Error>(())
    })?;
    host.add("sleep", |ctx: Ctx<'js>, time: f64| ask(&ctx, Ask::Sleep(seconds(time))).map(drop))?;
    host.add("newJar", jar::create)?;
    let cookies = |ctx: &Ctx<'js>, jar: JarArgument<'js>, url: String, what: CookieAsk| match ask(
        ctx,
        Ask::Cookies { jar: jar::slot(&jar), url, what },
    )? {
        Reply::Cookies(found) => Ok(found.into_iter().map(|(n, v)| vec![n, v]).collect()),
        Reply::Refused(why) => Err(Exception::throw_message(ctx, &why)),
        _ => Ok::<Vec<Vec<String>>, _>(Vec::new()),
    };
    host.add("cookies", move |ctx: Ctx<'js>, jar: JarArgument<'js>, url: String| {
        cookies(&ctx, jar, url, CookieAsk::Get)
    })?;
    host.add(
        "setCookie",
        move |ctx: Ctx<'js>, jar: JarArgument<'js>, url: String, cookie: String| {
            jar::charge(&ctx, &jar, &cookie)?;
            cookies(&ctx, jar, url, CookieAsk::Set(cookie)).map(|_| true)
        },
    )?;
    host.add(
        "clearCookies",
        move |ctx: Ctx<'js>, jar: JarArgument<'js>, url: String, name: Option<String>| {
            cookies(&ctx, jar, url, CookieAsk::Remove(name)).map(drop)
        },
    )
}

/// Text, bytes, or a list of both. A list can contain itself, or the same large value many times.
fn add_bytes(value: &Value<'_>, depth: u32, out: &mut Vec<u8>) -> Result<()> {
    if let Some(text) = value.as_string() {
        out.extend_from_slice(text.to_string_lossy()?.as_bytes());
    } else if let Some(list) = value.as_array() {
        let (ctx, list) = (value.ctx(), list.as_object());
        if depth == LISTS_DEEP_MAX {
            return Err(Exception::throw_type(
                ctx,
                "expected a string or bytes, found nested arrays",
            ));
        }
        for at in 0..list.get::<_, u32>("length")? {
            add_bytes(&list.get(at)?, depth + 1, out)?;
            check_size(ctx, out.len())?;
        }
    } else if let Some(bytes) = bytes_of(value) {
        out.extend_from_slice(&bytes);
    } else if !value.is_null() && !value.is_undefined() {
        out.extend_from_slice(value.get::<rquickjs::Coerced<String>>()?.0.as_bytes());
    }
    Ok(())
}

pub(crate) fn all_bytes(value: &Value<'_>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    add_bytes(value, 0, &mut bytes)?;
    Ok(bytes)
}

/// Applies the limits of the VU to a loop that has copied so many bytes out of its script.
pub(crate) fn check_size(ctx: &Ctx<'_>, bytes: usize) -> Result<()> {
    let most = state(ctx)?.held_max;
    if bytes > most {
        let why = format!("out of memory: the arguments have more than {} MiB", most >> 20);
        return Err(Exception::throw_range(ctx, &why));
    }
    checkpoint(ctx)
}

fn send<'js>(
    ctx: &Ctx<'js>,
    requests: Vec<HttpRequest>,
) -> Result<Vec<Class<'js, Host<Response>>>> {
    responses(ctx, ask(ctx, Ask::Http(requests))?)
}

/// The responses of a reply to requests. A refusal throws.
pub(crate) fn responses<'js>(
    ctx: &Ctx<'js>,
    reply: Reply,
) -> Result<Vec<Class<'js, Host<Response>>>> {
    let answers = match reply {
        Reply::Http(answers) => answers,
        Reply::Refused(why) => return Err(Exception::throw_message(ctx, &why)),
        _ => Vec::new(),
    };
    let state = state(ctx)?;
    let mut responses = Vec::with_capacity(answers.len());
    for answer in answers {
        let response = Response { _held: state.hold(ctx, answer.bytes())?, answer };
        responses.push(Class::instance(ctx.clone(), Host(response))?);
    }
    Ok(responses)
}

/// Tags of a value: an object of a script.
fn tags_of(tags: &Value<'_>) -> Result<Pairs> {
    let mut pairs = Vec::new();
    each(tags, |name, value| {
        let value = value.get::<rquickjs::Coerced<String>>()?.0;
        let bytes = value.len();
        pairs.push((name, value));
        Ok(bytes)
    })?;
    Ok(pairs)
}

fn figures<'js>(host: &Maker<'_, 'js>) -> Result<()> {
    let check = |ctx: Ctx<'js>, name: String, passed: bool, tags: Value<'js>| {
        if name.as_bytes().windows(2).any(|pair| pair == b"::") {
            let why = format!("invalid check name \"{name}\": \"::\" separates nested groups");
            return Err(Exception::throw_message(&ctx, &why));
        }
        let state = state(&ctx)?;
        let own = tags_of(&tags)?;
        state.with_tags(&own, |tags| state.host.check(&name, passed, tags));
        Ok(())
    };
    host.add("check", check)?;
    let metric = |ctx: Ctx<'js>, name: String, kind: u32, is_time: bool| {
        let kind = match kind {
            0 => Kind::Counter,
            1 => Kind::Gauge,
            2 => Kind::Rate,
            _ => Kind::Trend,
        };
        // The others count, whatever the script says.
        let is_time = is_time && matches!(kind, Kind::Gauge | Kind::Trend);
        refused(&ctx, state(&ctx)?.host.metric(&name, kind, is_time))
    };
    host.add("metric", metric)?;
    let record = |ctx: Ctx<'js>, metric: usize, value: f64, tags: Value<'js>| {
        let state = state(&ctx)?;
        let own = tags_of(&tags)?;
        state.with_tags(&own, |tags| state.host.record(metric, value, tags));
        Ok::<_, rquickjs::Error>(())
    };
    host.add("record", record)?;
    // Gives the time, which `leave` wants.
    host.add("enter", |ctx: Ctx<'js>, group: String| {
        let state = state(&ctx)?;
        *state.group.borrow_mut() = group;
        Ok::<_, rquickjs::Error>(state.milliseconds())
    })?;
    host.add("leave", |ctx: Ctx<'js>, outer: String, since: f64| {
        let state = state(&ctx)?;
        let spent = state.milliseconds() - since;
        state.with_tags(&[], |tags| state.host.group_ended(spent, tags));
        *state.group.borrow_mut() = outer;
        Ok::<_, rquickjs::Error>(())
    })?;
    host.add("tag", |ctx: Ctx<'js>, name: String| {
        let state = state(&ctx)?;
        let found = state.with_tags(&[], |tags| tags.get(&name).map(str::to_owned));
        let scenario = || (name == "scenario").then(|| state.host.scenario().name);
        Ok::<_, rquickjs::Error>(found.or_else(scenario))
    })?;
    host.add("tagNames", |ctx: Ctx<'js>| {
        let state = state(&ctx)?;
        let mut names = vec!["scenario".to_owned(), "group".to_owned()];
        let tags = state.tags.borrow();
        let own = tags.iter().map(|(name, _)| name).filter(|name| !names.contains(name));
        let own: Vec<String> = own.cloned().collect();
        names.extend(own);
        Ok::<_, rquickjs::Error>(names)
    })?;
    host.add("setTag", |ctx: Ctx<'js>, mut name: String, value: Option<String>| {
        let state = state(&ctx)?;
        let mut tags = state.tags.borrow_mut();
        tags.retain(|(known, _)| *known != name);
        name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
        tags.extend(value.map(|value| (name, value)));
        if tags.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > TAG_BYTES_MAX
        {
            tags.pop();
            return Err(Exception::throw_range(&ctx, "the tags of the VU are too large"));
        }
        Ok(())
    })
}

#[expect(clippy::cast_precision_loss, reason = "numbers of scripts are floating")]
fn surroundings<'js>(host: &Maker<'_, 'js>) -> Result<()> {
    host.add("time", |ctx: Ctx<'js>| Ok::<_, rquickjs::Error>(state(&ctx)?.milliseconds()))?;
    // Something is left to do after the function that was called.
    host.add("later", |ctx: Ctx<'js>| {
        state(&ctx)?.has_more.set(true);
        Ok::<_, rquickjs::Error>(())
    })?;
    host.add("milliseconds", |text: String| milliseconds(&text))?;
    host.add("place", |ctx: Ctx<'js>, which: u32| {
        let host = &state(&ctx)?.host;
        let (place, instance) = (|| host.place(), || host.instance());
        Ok::<_, rquickjs::Error>(match which {
            0 => place().vu as f64,
            1 => place().iteration as f64,
            2 => place().iteration_in_test as f64,
            4 => instance().completed as f64,
            5 => instance().interrupted as f64,
            6 => instance().active as f64,
            7 => instance().initialized as f64,
            _ => instance().milliseconds,
        })
    })?;
    host.add("scenario", |ctx: Ctx<'js>| {
        let info = state(&ctx)?.host.scenario();
        let object = Object::new(ctx)?;
        object.set("name", info.name)?;
        object.set("executor", info.executor)?;
        object.set("startTime", info.started)?;
        object.set("progress", info.progress)?;
        Ok::<_, rquickjs::Error>(object)
    })?;
    host.add("options", |ctx: Ctx<'js>| Ok::<_, rquickjs::Error>(state(&ctx)?.host.options()))?;
    host.add("secret", |ctx: Ctx<'js>, name: String| {
        Ok::<_, rquickjs::Error>(state(&ctx)?.host.secret(&name))
    })?;
    host.add("abort", |ctx: Ctx<'js>, why: String| {
        state(&ctx)?.host.abort(&why);
        Err::<(), _>(stop(&ctx))
    })?;
    host.add("failTest", |ctx: Ctx<'js>, why: String| {
        state(&ctx)?.host.fail(&why);
        Ok::<_, rquickjs::Error>(())
    })?;
    host.add("log", |ctx: Ctx<'js>, level: u32, text: String| {
        let level = match level {
            0 => Level::Debug,
            1 => Level::Info,
            2 => Level::Warn,
            _ => Level::Error,
        };
        state(&ctx)?.host.log(level, &text);
        Ok::<_, rquickjs::Error>(())
    })?;
    host.add("shared", |ctx: Ctx<'js>, name: String| {
        let found = state(&ctx)?.shared(&name);
        Ok::<_, rquickjs::Error>(found.map_or(-1.0, |number| number as f64))
    })?;
    host.add("beginBuilding", |ctx: Ctx<'js>| state(&ctx).map(|state| state.begin_building()))?;
    host.add("endBuilding", |ctx: Ctx<'js>| state(&ctx).map(|state| state.end_building()))?;
    host.add("share", |ctx: Ctx<'js>, name: String, elements: Vec<String>| {
        refused(&ctx, state(&ctx)?.share(name, elements))
    })?;
    host.add("sharedLength", |ctx: Ctx<'js>, array: usize| {
        Ok::<_, rquickjs::Error>(state(&ctx)?.array(array).map_or(0, |array| array.len()))
    })?;
    host.add("element", |ctx: Ctx<'js>, array: usize, at: usize| {
        let array = state(&ctx)?.array(array);
        let element = array.as_ref().and_then(|array| array.get(at)).map_or("null", |json| json);
        rquickjs::String::from_str(ctx, element)
    })?;
    host.add("randomSeed", |ctx: Ctx<'js>, number: f64| seed(&ctx, number.to_bits()))
}

fn bytes<'js>(host: &Maker<'_, 'js>) -> Result<()> {
    // Only a copy counts against the memory of the VU.
    let buffer = |ctx: &Ctx<'js>, bytes: Vec<u8>| {
        Ok::<_, rquickjs::Error>(ArrayBuffer::new_copy(ctx.clone(), bytes)?.into_value())
    };
    host.add("bytes", move |ctx: Ctx<'js>, value: Value<'js>| buffer(&ctx, all_bytes(&value)?))?;
    host.add("text", |value: Value<'js>| {
        Ok::<_, rquickjs::Error>(String::from_utf8_lossy(&all_bytes(&value)?).into_owned())
    })?;
    let random = |ctx: &Ctx<'js>, size: usize| {
        if size > RANDOM_BYTES_MAX {
            let why =
                format!("cannot make more than {} MiB of random bytes", RANDOM_BYTES_MAX >> 20);
            return Err(Exception::throw_range(ctx, &why));
        }
        let mut bytes = vec![0; size];
        refused(ctx, getrandom::fill(&mut bytes).map_err(|error| error.to_string()))?;
        Ok::<_, rquickjs::Error>(bytes)
    };
    host.add("random", move |ctx: Ctx<'js>, size: usize| {
        random(&ctx, size).map(|bytes| digests::hex(&bytes))
    })?;
    host.add("randomBytes", move |ctx: Ctx<'js>, size: usize| buffer(&ctx, random(&ctx, size)?))?;
    host.add("hexEncode", |data: Value<'js>| {
        Ok::<_, rquickjs::Error>(digests::hex(&all_bytes(&data)?))
    })?;
    host.add("b64encode", |data: Value<'js>, kind: String| {
        Ok::<_, rquickjs::Error>(digests::encode(&all_bytes(&data)?, &kind))
    })?;
    host.add("b64decode", move |ctx: Ctx<'js>, text: String, kind: String, as_text: bool| {
        let bytes = refused(&ctx, digests::decode(&text, &kind))?;
        if as_text {
            let text = String::from_utf8_lossy(&bytes);
            return Ok(rquickjs::String::from_str(ctx, &text)?.into_value());
        }
        buffer(&ctx, bytes)
    })?;
    let hash = move |ctx: Ctx<'js>, name: String, key: Value<'js>, data: Value<'js>, to: String| {
        let key = if key.is_undefined() { None } else { Some(all_bytes(&key)?) };
        let bytes = refused(&ctx, digests::digest(&name, key.as_deref(), &all_bytes(&data)?))?;
        match refused(&ctx, digests::output(&bytes, &to))? {
            Some(text) => Ok(rquickjs::String::from_str(ctx, &text)?.into_value()),
            None => buffer(&ctx, bytes),
        }
    };
    host.add("hash", hash)?;
    let subtle = move |ctx: Ctx<'js>,
                       what: String,
                       of: String,
                       hash: String,
                       size: u32,
                       rounds: u32,
                       parts: Vec<Value<'js>>| {
        let parts = parts.iter().map(all_bytes).collect::<Result<Vec<_>>>()?;
        let call = subtle::Call { what: &what, of: &of, hash: &hash, size, rounds, parts: &parts };
        buffer(&ctx, refused(&ctx, subtle::call(&call))?)
    };
    host.add("subtle", subtle)?;
    host.add("parseUrl", |text: String, base: Option<String>| {
        let url = match base {
            Some(base) => url::Url::parse(&base).and_then(|base| base.join(&text)),
            None => url::Url::parse(&text),
        };
        url.ok().map(|url| {
            let port = url.port().map(|port| port.to_string()).unwrap_or_default();
            let with = |sign: &str, part: Option<&str>| match part {
                Some(part) if !part.is_empty() => format!("{sign}{part}"),
                Some(_) | None => String::new(),
            };
            vec![
                format!("{}:", url.scheme()),
                url.username().to_owned(),
                url.password().unwrap_or_default().to_owned(),
                url.host_str().unwrap_or_default().to_owned(),
                port,
                url.path().to_owned(),
                with("?", url.query()),
                with("#", url.fragment()),
            ]
        })
    })
}

/// A step of a protocol. `files` are pairs of a name and a key.
pub(crate) fn protocol_ask(
    protocol: String,
    keys: String,
    timeout_ms: f64,
    files: Vec<Vec<String>>,
) -> ProtocolAsk {
    let pair = |mut pair: Vec<String>| Some((pair.pop()?, pair.pop()?));
    let files = files.into_iter().filter_map(pair).map(|(key, name)| (name, key)).collect();
    ProtocolAsk { protocol, keys, timeout: seconds(timeout_ms / 1e3), files, jar: None }
}

/// The reply to a step of a protocol, as `HostAnswer` of `host.d.ts`.
pub(crate) fn talked<'js>(ctx: &Ctx<'js>, reply: Reply) -> Result<Array<'js>> {
    let answer = match reply {
        Reply::Call(answer) => *answer,
        Reply::Refused(error) => CallAnswer { error, ..CallAnswer::default() },
        _ => CallAnswer::default(),
    };
    let (ctx, result) = (ctx.clone(), Array::new(ctx.clone())?);
    result.set(0, (!answer.error.is_empty()).then_some(answer.error))?;
    result.set(1, answer.status)?;
    match answer.body {
        Some(bytes) if answer.is_binary => result.set(2, ArrayBuffer::new_copy(ctx, bytes)?)?,
        Some(bytes) => result.set(2, String::from_utf8_lossy(&bytes).into_owned())?,
        None => result.set(2, Value::new_undefined(ctx))?,
    }
    result.set(3, answer.is_late)?;
    result.set(4, answer.head)?;
    result.set(5, answer.is_mistake)?;
    result.set(6, answer.took.as_secs_f64() * 1e3)?;
    Ok(result)
}

fn protocols<'js>(host: &Maker<'_, 'js>) -> Result<()> {
    let talk = |ctx: Ctx<'js>,
                protocol: String,
                keys: String,
                timeout: f64,
                files: Vec<Vec<String>>,
                jar: JarArgument<'js>| {
        let asked =
            ProtocolAsk { jar: jar::slot(&jar), ..protocol_ask(protocol, keys, timeout, files) };
        talked(&ctx, ask(&ctx, Ask::Call(Box::new(asked)))?)
    };
    host.add("talk", talk)?;
    host.add("readFile", |ctx: Ctx<'js>, path: String| {
        let bytes = refused(&ctx, state(&ctx)?.host.open("", &path))?;
        ArrayBuffer::new(ctx, bytes)
    })?;
    // The folder of the script is that of its schemas.
    host.add("proto", |ctx: Ctx<'js>, folders: Vec<String>, name: String| {
        let mut reasons = Vec::new();
        for folder in folders {
            let path = format!("{folder}/{name}");
            match state(&ctx)?.host.open("", &path) {
                Ok(bytes) => {
                    let text = String::from_utf8_lossy(&bytes).into_owned();
                    return Ok(vec![format!("\n{path}"), text]);
                }
                Err(reason) => reasons.push(reason.to_string()),
            }
        }
        Err(Exception::throw_message(&ctx, &reasons.join("; ")))
    })
}

/// Opens a file for a module: as text, or as bytes with the mode `b`.
pub(crate) fn open<'js>(
    ctx: Ctx<'js>,
    module: String,
    path: String,
    mode: Opt<Option<String>>,
) -> Result<Value<'js>> {
    let state: Rc<State> = state(&ctx)?;
    let bytes = refused(&ctx, state.host.open(&module, &path))?;
    if mode.0.flatten().as_deref() == Some("b") {
        return Ok(ArrayBuffer::new(ctx, bytes)?.into_value());
    }
    let text = hyperscale_text::decode(&bytes);
    let text = text.map_or_else(|_not_unicode| String::from_utf8_lossy(&bytes), |text| text.text);
    Ok(rquickjs::String::from_str(ctx, text.trim_start_matches('\u{feff}'))?.into_value())
}
