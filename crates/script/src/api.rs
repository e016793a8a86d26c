//! The functions that the files in `js/` find in their `host`. `js/host.d.ts` has their types.

use std::rc::Rc;

use rquickjs::function::Opt;
use rquickjs::{ArrayBuffer, Class, Ctx, Exception, Object, Result, Value};

use crate::ask::Ask;
use crate::data::{all_bytes, lossy};
use crate::differences::Difference;
use crate::duration::seconds;
use crate::host_object::{HostObject, refused};
use crate::native::parse_json;
use crate::params::{milliseconds, tags_of};
use crate::realm::{Host, ask, for_all_vus, seed, state, stop};
use crate::response::{self, USER_AGENT};
use crate::state::{Kind, Level, Place, State, caller};
use crate::{calls, data, decoder, events, html, jar, library, requests};

/// The longest text that becomes a tag or a name.
const NAME_BYTES_MAX: usize = 1 << 10;
/// The longest name of a metric.
const METRIC_BYTES_MAX: usize = 129;
/// Maximum total size of a VU's tags.
const TAG_BYTES_MAX: usize = 1 << 20;

/// Builds the `host` object.
pub(crate) fn host<'js>(ctx: &Ctx<'js>) -> Result<Object<'js>> {
    let host = HostObject::new(ctx)?;
    add_metrics(&host)?;
    add_execution(&host)?;
    add_files(&host)?;
    requests::add(&host)?;
    data::add(&host)?;
    calls::add(&host)?;
    events::add(&host)?;
    response::add(&host)?;
    decoder::add(&host.within("decoder")?)?;
    html::add(&host.within("dom")?)?;
    // Their prototypes would otherwise belong to the first VU that needs them.
    Class::<Host<jar::Jar>>::prototype(ctx)?;
    Class::<Host<html::Document>>::prototype(ctx)?;
    host.set("userAgent", USER_AGENT)?;
    host.set("csv", crate::csv::host(ctx)?)?;
    Ok(host.into_object())
}

fn check_metric_name(name: &str, rejects_short: bool) -> std::result::Result<(), String> {
    let shortest = if rejects_short { 2 } else { 1 };
    let is_good = (shortest..=METRIC_BYTES_MAX).contains(&name.len())
        && !name.starts_with(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_good.then_some(()).ok_or_else(|| {
        format!(
            "invalid metric name: '{name}'. Names have {shortest} to {METRIC_BYTES_MAX} letters, \
             digits and underscores, and do not begin with a digit"
        )
    })
}

fn add_metrics<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    let check = |ctx: Ctx<'js>, name: String, passed: bool, tags: Value<'js>| {
        if name.as_bytes().windows(2).any(|pair| pair == b"::") {
            let why = format!("invalid check name \"{name}\": \"::\" separates nested groups");
            return Err(Exception::throw_message(&ctx, &why));
        }
        let state = state(&ctx)?;
        if !state.runs.get() && state.meets(&ctx, Difference::RunContext) {
            return Err(Exception::throw_message(
                &ctx,
                "check() is not available in the init context",
            ));
        }
        let own = tags_of(&tags, &state).map_err(|error| error.thrown(&ctx))?;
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
        let state = state(&ctx)?;
        if name.len() == 1 {
            state.meets(&ctx, Difference::ShortMetricName);
        }
        refused(&ctx, check_metric_name(&name, state.behavior.is_k6))?;
        refused(&ctx, state.host.metric(&name, kind, is_time))
    };
    host.add("metric", metric)?;
    let record = |ctx: Ctx<'js>, metric: usize, value: f64, tags: Value<'js>| {
        let state = state(&ctx)?;
        let own = tags_of(&tags, &state).map_err(|error| error.thrown(&ctx))?;
        state.with_tags(&own, |tags| state.host.record(metric, value, tags));
        Ok::<_, rquickjs::Error>(())
    };
    host.add("record", record)?;
    host.add("checkTags", |ctx: Ctx<'js>, tags: Value<'js>| {
        tags_of(&tags, &*state(&ctx)?).map(drop).map_err(|error| error.thrown(&ctx))
    })?;
    // Returns the start time, which the script passes to `leave`.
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
        let found = state.with_tags(&[], |tags| tags.given(&name).map(str::to_owned));
        Ok::<_, rquickjs::Error>(found.or_else(|| state.system_tag(&name)))
    })?;
    host.add("tagNames", |ctx: Ctx<'js>| {
        let state = state(&ctx)?;
        let system = ["scenario", "group"].into_iter().filter(|it| state.system_tag(it).is_some());
        let mut names: Vec<String> = system.map(str::to_owned).collect();
        let tags = state.tags.borrow();
        let own = tags.iter().map(|(name, _)| name).filter(|name| !names.contains(name));
        let own: Vec<String> = own.cloned().collect();
        names.extend(own);
        Ok::<_, rquickjs::Error>(names)
    })?;
    host.add("setMetadata", |ctx: Ctx<'js>, name: String, value: Option<String>| {
        refused(&ctx, state(&ctx)?.host.set_metadata(name, value))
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
fn add_execution<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("time", |ctx: Ctx<'js>| Ok::<_, rquickjs::Error>(state(&ctx)?.milliseconds()))?;
    // The event loop has work left after the called function returns.
    host.add("later", |ctx: Ctx<'js>| {
        state(&ctx)?.has_more.set(true);
        Ok::<_, rquickjs::Error>(())
    })?;
    host.add("milliseconds", |text: String| milliseconds(&text))?;
    host.add("sleep", |ctx: Ctx<'js>, time: f64| ask(&ctx, Ask::Sleep(seconds(time))).map(drop))?;
    let place = host.within("place")?;
    let number = |of: fn(Place) -> u64| {
        move |ctx: Ctx<'js>| state(&ctx).map(|state| of(state.host.place()) as f64)
    };
    place.add("vu", number(|place| place.vu))?;
    place.add("iteration", number(|place| place.iteration))?;
    place.add("iterationInTest", number(|place| place.iteration_in_test))?;
    host.add("instance", |ctx: Ctx<'js>| {
        let info = state(&ctx)?.host.instance();
        let object = Object::new(ctx)?;
        object.set("completed", info.completed as f64)?;
        object.set("interrupted", info.interrupted as f64)?;
        object.set("active", info.active as f64)?;
        object.set("initialized", info.initialized as f64)?;
        object.set("milliseconds", info.milliseconds)?;
        Ok::<_, rquickjs::Error>(object)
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
    host.add("warn", |ctx: Ctx<'js>, text: String| state(&ctx).map(|it| it.host.warn(&text)))?;
    host.add("leavesToWorkers", |ctx: Ctx<'js>| state(&ctx).map(|it| it.host.leaves_to_workers()))?;
    host.add("caller", |ctx: Ctx<'js>| caller(&ctx))?;
    host.add("meets", |ctx: Ctx<'js>, name: String| {
        let unknown = || format!("there is no difference {name}");
        let difference = refused(&ctx, Difference::of_name(&name).ok_or_else(unknown))?;
        state(&ctx).map(|state| state.meets(&ctx, difference))
    })?;
    host.add("scenarioEnvironment", |ctx: Ctx<'js>| {
        state(&ctx).map(|state| state.host.scenario_environment())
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
        parse_json(&ctx, &lossy(array.as_ref().and_then(|it| it.get(at)).unwrap_or(b"null")))
    })?;
    host.add("randomSeed", |ctx: Ctx<'js>, number: f64| seed(&ctx, number.to_bits()))
}

fn add_files<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("library", library::compile)?;
    host.add("forAllVus", for_all_vus)?;
    host.add("moduleFile", |ctx: Ctx<'js>, name: String| {
        let unknown = || format!("the module {name} is not available");
        refused(&ctx, library::file_of(&name).ok_or_else(unknown))
    })?;
    host.add("saveFile", |ctx: Ctx<'js>, path: String, content: Value<'js>| {
        refused(&ctx, state(&ctx)?.host.save(path, all_bytes(&content)?))
    })?;
    host.add("readFile", |ctx: Ctx<'js>, path: String| {
        let bytes = refused(&ctx, state(&ctx)?.host.open("", &path))?;
        ArrayBuffer::new(ctx, bytes)
    })?;
    host.add("carry", |ctx: Ctx<'js>, folders: Vec<String>, name: String| {
        let mut reasons = Vec::new();
        for folder in folders {
            let path = format!("{folder}/{name}");
            match state(&ctx)?.host.open("", &path) {
                Ok(bytes) => {
                    let file = Object::new(ctx)?;
                    file.set("key", format!("\n{path}"))?;
                    file.set("text", &*lossy(&bytes))?;
                    return Ok(file);
                }
                Err(reason) => reasons.push(reason),
            }
        }
        Err(Exception::throw_message(&ctx, &reasons.join("; ")))
    })
}

/// Handles a `require` of a module that is not in the bundle because its name was computed.
pub(crate) fn missing(ctx: Ctx<'_>, module: String, wanted: String) -> Result<bool> {
    if library::file_of(&wanted).is_some() {
        return Ok(false);
    }
    state(&ctx)?.host.lacks_module(&module, &wanted);
    let why =
        format!("cannot require {wanted:?}: the init code did not load it when the test began");
    Err(Exception::throw_message(&ctx, &why))
}

/// Opens a file for a module: as text, or as bytes with the mode `b`.
pub(crate) fn open<'js>(
    ctx: Ctx<'js>,
    module: String,
    path: String,
    mode: Opt<Option<String>>,
) -> Result<Value<'js>> {
    let state: Rc<State> = state(&ctx)?;
    if state.runs.get() && state.meets(&ctx, Difference::InitContext) {
        return Err(Exception::throw_message(&ctx, "open() is only available in the init context"));
    }
    let bytes = refused(&ctx, state.host.open(&module, &path))?;
    if mode.0.flatten().as_deref() == Some("b") {
        return Ok(ArrayBuffer::new(ctx, bytes)?.into_value());
    }
    let text = hyperscale_charset::decode_or_guess(&bytes);
    let text = text.map_or_else(|_not_unicode| String::from_utf8_lossy(&bytes), |text| text.text);
    Ok(rquickjs::String::from_str(ctx, text.trim_start_matches('\u{feff}'))?.into_value())
}
