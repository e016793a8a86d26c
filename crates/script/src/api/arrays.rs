//! The host functions behind `SharedArray`. One VU builds an array while the others wait. Each VU
//! then reads it through a numeric handle.

use rquickjs::{Ctx, Result, Value};

use crate::host_object::{HostObject, or_throw};
use crate::native::parse_json;
use crate::running::vu_state;
use crate::values::utf8_lossy;

/// Stands for the handle of an array that has not been built yet.
const NO_ARRAY: f64 = -1.0;

pub(super) fn register<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("shared", open_array)?;
    host.add("beginBuilding", |ctx: Ctx<'js>| vu_state(&ctx).map(|state| state.begin_building()))?;
    host.add("endBuilding", |ctx: Ctx<'js>| vu_state(&ctx).map(|state| state.end_building()))?;
    host.add("share", share_array)?;
    host.add("sharedLength", array_length)?;
    host.add("element", read_element)
}

#[expect(clippy::cast_precision_loss, reason = "JavaScript numbers are floats")]
fn open_array(ctx: Ctx<'_>, name: String) -> Result<f64> {
    Ok(vu_state(&ctx)?.open_array(&name).map_or(NO_ARRAY, |handle| handle as f64))
}

fn share_array(ctx: Ctx<'_>, name: String, json_elements: Vec<String>) -> Result<usize> {
    or_throw(&ctx, vu_state(&ctx)?.share_array(name, json_elements))
}

fn array_length(ctx: Ctx<'_>, handle: usize) -> Result<usize> {
    Ok(vu_state(&ctx)?.array(handle).map_or(0, |array| array.len()))
}

/// Parses a new copy of an element. Returns `null` if there is no such element.
fn read_element(ctx: Ctx<'_>, handle: usize, index: usize) -> Result<Value<'_>> {
    let array = vu_state(&ctx)?.array(handle);
    let json = array.as_ref().and_then(|array| array.get(index)).unwrap_or(b"null");
    parse_json(&ctx, &utf8_lossy(json))
}
