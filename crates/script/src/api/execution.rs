//! The host functions through which a script sleeps, logs, and inspects or ends its test.
#![expect(clippy::cast_precision_loss, reason = "JavaScript numbers are floats")]

use rquickjs::{Ctx, Exception, Object, Result};

use crate::ask::Ask;
use crate::differences::Difference;
use crate::duration;
use crate::host::{Level, VuPosition};
use crate::host_object::HostObject;
use crate::running::{ask, seed_random, stop_script, vu_state};
use crate::state::caller_prefix;

pub(super) fn register<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("time", |ctx: Ctx<'js>| vu_state(&ctx).map(|state| state.elapsed_ms()))?;
    host.add("milliseconds", |text: String| duration::parse_millis(&text))?;
    host.add("sleep", sleep)?;
    host.add("randomSeed", |ctx: Ctx<'js>, seed: f64| -> rquickjs::Result<()> {
        vu_state(&ctx)?.has_own_seed.set(true);
        seed_random(&ctx, seed.to_bits());
        Ok(())
    })?;

    register_position(&host.add_object("place")?)?;
    host.add("instance", instance_info)?;
    host.add("scenario", scenario_info)?;
    host.add("scenarioEnvironment", scenario_environment)?;
    host.add("options", |ctx: Ctx<'js>| vu_state(&ctx).map(|state| state.host.options()))?;
    host.add("secret", secret)?;
    host.add("leavesToWorkers", leaves_init_to_workers)?;

    host.add("abort", abort_test)?;
    host.add("failTest", fail_test)?;

    host.add("log", log)?;
    host.add("warn", warn)?;
    host.add("caller", |ctx: Ctx<'js>| caller_prefix(&ctx))?;
    host.add("meets", follows_k6)
}

/// Adds the getters for the VU's number and its iteration.
fn register_position<'js>(object: &HostObject<'_, 'js>) -> Result<()> {
    let getter = |field: fn(VuPosition) -> u64| {
        move |ctx: Ctx<'js>| vu_state(&ctx).map(|state| field(state.host.position()) as f64)
    };
    object.add("vu", getter(|position| position.vu))?;
    object.add("iteration", getter(|position| position.iteration))?;
    object.add("iterationInInstance", getter(|position| position.iteration_in_test))?;
    object.add("vuInTest", getter(|position| position.vu_in_all_segments))?;
    object.add("iterationInTest", getter(|position| position.iteration_in_all_segments))
}

fn sleep(ctx: Ctx<'_>, seconds: f64) -> Result<()> {
    ask(&ctx, Ask::Sleep(duration::from_seconds(seconds))).map(drop)
}

fn instance_info(ctx: Ctx<'_>) -> Result<Object<'_>> {
    let info = vu_state(&ctx)?.host.instance();

    let object = Object::new(ctx)?;
    object.set("completed", info.completed as f64)?;
    object.set("interrupted", info.interrupted as f64)?;
    object.set("active", info.active as f64)?;
    object.set("initialized", info.initialized as f64)?;
    object.set("milliseconds", info.milliseconds)?;
    Ok(object)
}

fn scenario_info(ctx: Ctx<'_>) -> Result<Object<'_>> {
    let info = vu_state(&ctx)?.host.scenario();

    let object = Object::new(ctx)?;
    object.set("name", info.name)?;
    object.set("executor", info.executor)?;
    object.set("startTime", info.started)?;
    object.set("progress", info.progress)?;
    Ok(object)
}

fn scenario_environment(ctx: Ctx<'_>) -> Result<Option<String>> {
    Ok(vu_state(&ctx)?.host.scenario_environment())
}

fn secret(ctx: Ctx<'_>, name: String) -> Result<Option<String>> {
    Ok(vu_state(&ctx)?.host.secret(&name))
}

/// Called when init code needs the network. Returns true on the client, which gives it no access.
fn leaves_init_to_workers(ctx: Ctx<'_>) -> Result<bool> {
    Ok(vu_state(&ctx)?.host.leaves_to_workers())
}

/// Ends the test, and stops the calling script at once.
fn abort_test(ctx: Ctx<'_>, reason: String) -> Result<()> {
    vu_state(&ctx)?.host.abort(&reason);
    Err(stop_script(&ctx))
}

/// Marks the test as failed, and lets the script continue.
fn fail_test(ctx: Ctx<'_>, reason: String) -> Result<()> {
    vu_state(&ctx)?.host.fail(&reason);
    Ok(())
}

fn log(ctx: Ctx<'_>, level: u32, text: String) -> Result<()> {
    let level = match level {
        0 => Level::Debug,
        1 => Level::Info,
        2 => Level::Warn,
        _ => Level::Error,
    };
    vu_state(&ctx)?.host.log(level, &text);
    Ok(())
}

fn warn(ctx: Ctx<'_>, text: String) -> Result<()> {
    vu_state(&ctx)?.host.warn(&text);
    Ok(())
}

/// Whether to do as k6 does in the named case, where Hyperscale's default differs. It may warn.
fn follows_k6(ctx: Ctx<'_>, name: String) -> Result<bool> {
    let Some(difference) = Difference::from_name(&name) else {
        return Err(Exception::throw_message(&ctx, &format!("there is no difference {name}")));
    };
    Ok(vu_state(&ctx)?.follows_k6(&ctx, difference))
}
