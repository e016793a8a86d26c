//! The host functions through which `js/shared-json.js` reads the large argument of a VU.

use std::sync::Arc;

use rquickjs::{Ctx, Exception, IntoJs as _, Result, Value};

use crate::host_object::HostObject;
use crate::running::vu_state;
use crate::shared_json::{Part, SharedJson};

pub(super) fn register<'js>(host: &HostObject<'_, 'js>) -> Result<()> {
    host.add("jsonLength", |ctx: Ctx<'js>, container: usize| {
        argument(&ctx).map(|json| json.array_length(container))
    })?;
    host.add("jsonKeys", |ctx: Ctx<'js>, container: usize| {
        argument(&ctx).map(|json| format!("[{}]", json.keys(container).join(",")))
    })?;
    host.add("jsonHas", |ctx: Ctx<'js>, container: usize, key: String| {
        argument(&ctx).map(|json| json.member(container, &key).is_some())
    })?;
    host.add("jsonMember", read_member)
}

fn argument(ctx: &Ctx<'_>) -> Result<Arc<SharedJson>> {
    let argument = vu_state(ctx)?.shared_argument.borrow().clone();
    argument.ok_or_else(|| Exception::throw_message(ctx, "this VU has no shared data"))
}

/// Returns JSON, or the number of a container.
fn read_member(ctx: Ctx<'_>, container: usize, key: String) -> Result<Value<'_>> {
    match argument(&ctx)?.member(container, &key) {
        Some(Part::Json(json)) => json.into_js(&ctx),
        Some(Part::Container(inner)) => inner.into_js(&ctx),
        None => Ok(Value::new_undefined(ctx)),
    }
}
