//! The host functions for checks, custom metrics, groups, and the tags of a VU.

use rquickjs::function::Opt;
use rquickjs::{Ctx, Exception, Result, Value};

use crate::differences::Difference;
use crate::host::Kind;
use crate::host_object::{HostObject, or_throw};
use crate::native::{new_check, read_str};
use crate::params::read_tags;
use crate::running::vu_state;

/// Longer names of a VU's tags are truncated.
const TAG_NAME_BYTES_MAX: usize = 1 << 10;
/// Maximum total size of a VU's tags.
const TAG_BYTES_MAX: usize = 1 << 20;
const METRIC_NAME_BYTES_MAX: usize = 129;

pub(super) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("check", record_check)?;
    host.add("newCheck", new_check)?;
    host.add("metric", define_metric)?;
    host.add("record", record_sample)?;
    host.add("checkTags", validate_tags)?;
    host.add("enter", enter_group)?;
    host.add("leave", leave_group)?;
    host.add("tag", tag_value)?;
    host.add("tagNames", tag_names)?;
    host.add("setMetadata", set_metadata)?;
    host.add("setTag", set_tag)
}

/// Counts the result of a condition, whose name `build/check.c` has validated.
fn record_check<'js>(name: Value<'js>, passed: bool, tags: Opt<Value<'js>>) -> Result<()> {
    let ctx = name.ctx();
    let name = read_str(&name)?;
    let state = vu_state(ctx)?;
    if !state.is_past_init.get() && state.follows_k6(ctx, Difference::RunContext) {
        return Err(Exception::throw_message(ctx, "check() is not available in the init context"));
    }

    let own_tags = match &tags.0 {
        Some(tags) => read_tags(tags, &state).map_err(|error| error.throw(ctx))?,
        None => Vec::new(),
    };
    state.with_tags(&own_tags, |tags| state.host.check(&name, passed, tags));
    Ok(())
}

/// Registers a custom metric, and returns its index for [`record_sample`].
fn define_metric(ctx: Ctx<'_>, name: String, kind: u32, is_time: bool) -> Result<usize> {
    let kind = match kind {
        0 => Kind::Counter,
        1 => Kind::Gauge,
        2 => Kind::Rate,
        _ => Kind::Trend,
    };

    let state = vu_state(&ctx)?;
    if name.len() == 1 {
        state.warn_of_difference(&ctx, Difference::ShortMetricName);
    }
    let length_min = if state.behavior.is_k6 { 2 } else { 1 };
    check_metric_name(&ctx, &name, length_min)?;

    or_throw(&ctx, state.host.metric(&name, kind, is_time))
}

fn check_metric_name(ctx: &Ctx<'_>, name: &str, length_min: usize) -> Result<()> {
    let is_valid = (length_min..=METRIC_NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_valid {
        return Ok(());
    }

    let message = format!(
        "invalid metric name: '{name}'. Names have {length_min} to {METRIC_NAME_BYTES_MAX} letters, \
         digits and underscores, and do not begin with a digit"
    );
    Err(Exception::throw_message(ctx, &message))
}

fn record_sample<'js>(ctx: Ctx<'js>, metric: usize, value: f64, tags: Value<'js>) -> Result<()> {
    let state = vu_state(&ctx)?;
    let own_tags = read_tags(&tags, &state).map_err(|error| error.throw(&ctx))?;
    state.with_tags(&own_tags, |tags| state.host.record(metric, value, tags));
    Ok(())
}

/// Throws as [`record_sample`] would, so that a call with invalid tags fails before it is sent.
fn validate_tags<'js>(ctx: Ctx<'js>, tags: Value<'js>) -> Result<()> {
    read_tags(&tags, &*vu_state(&ctx)?).map_err(|error| error.throw(&ctx))?;
    Ok(())
}

/// Returns the start time, which the script passes to [`leave_group`].
fn enter_group(ctx: Ctx<'_>, group: String) -> Result<f64> {
    let state = vu_state(&ctx)?;
    *state.group.borrow_mut() = group;
    Ok(state.elapsed_ms())
}

/// Records the duration of the current group, and returns to the group around it.
fn leave_group(ctx: Ctx<'_>, outer_group: String, started_ms: f64) -> Result<()> {
    let state = vu_state(&ctx)?;
    let duration_ms = state.elapsed_ms() - started_ms;
    state.with_tags(&[], |tags| state.host.group_ended(duration_ms, tags));
    *state.group.borrow_mut() = outer_group;
    Ok(())
}

/// Reads a tag of the VU. A tag that the user has set hides the system tag of the same name.
fn tag_value(ctx: Ctx<'_>, name: String) -> Result<Option<String>> {
    let name = truncate_tag_name(name);
    let state = vu_state(&ctx)?;
    let user_tag = state.with_tags(&[], |tags| tags.given(&name).map(str::to_owned));
    Ok(user_tag.or_else(|| state.system_tag(&name)))
}

/// Lists the VU's system tags, followed by its other tags.
fn tag_names(ctx: Ctx<'_>) -> Result<Vec<String>> {
    let state = vu_state(&ctx)?;
    let mut names = Vec::new();
    for name in ["scenario", "group"] {
        if state.system_tag(name).is_some() {
            names.push(name.to_owned());
        }
    }

    let system_tag_count = names.len();
    for (name, _) in state.tags.borrow().iter() {
        if !names[..system_tag_count].contains(name) {
            names.push(name.clone());
        }
    }
    Ok(names)
}

fn set_metadata(ctx: Ctx<'_>, name: String, value: Option<String>) -> Result<()> {
    or_throw(&ctx, vu_state(&ctx)?.host.set_metadata(name, value))
}

/// Sets a tag of the VU, or removes it if there is no value.
fn set_tag(ctx: Ctx<'_>, name: String, value: Option<String>) -> Result<()> {
    let name = truncate_tag_name(name);
    let state = vu_state(&ctx)?;
    let mut tags = state.tags.borrow_mut();
    tags.retain(|(existing, _)| *existing != name);
    if let Some(value) = value {
        tags.push((name, value));
    }

    let total_bytes: usize = tags.iter().map(|(name, value)| name.len() + value.len()).sum();
    if total_bytes > TAG_BYTES_MAX {
        tags.pop();
        return Err(Exception::throw_range(&ctx, "the tags of the VU are too large"));
    }
    Ok(())
}

fn truncate_tag_name(mut name: String) -> String {
    name.truncate(name.floor_char_boundary(TAG_NAME_BYTES_MAX));
    name
}
