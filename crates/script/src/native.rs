//! Functions that `build/` adds to QuickJS.
#![expect(unsafe_code, reason = "calls C")]

use std::ffi::{c_char, c_int};

use rquickjs::qjs::{self, JSContext, JSValue};
use rquickjs::{Ctx, Error, Function, Object, Result, Value};

unsafe extern "C" {
    fn hyperscale_parse_json(ctx: *mut JSContext, text: *const c_char, length: usize) -> JSValue;
    fn hyperscale_copy_model(ctx: *mut JSContext, object: JSValue, status: i32) -> c_int;
    fn hyperscale_guard_arrays(ctx: *mut JSContext) -> c_int;
    fn hyperscale_call_shared(ctx: *mut JSContext, function: JSValue) -> JSValue;
    safe fn hyperscale_take_out_of_memory() -> c_int;
}

/// As `JSON.parse()`, without a copy of the text.
pub(crate) fn parse_json<'js>(ctx: &Ctx<'js>, text: &str) -> Result<Value<'js>> {
    // SAFETY: a valid context, and it reads only within the text. We own the returned value.
    unsafe {
        let value = hyperscale_parse_json(ctx.as_raw().as_ptr(), text.as_ptr().cast(), text.len());
        match qjs::JS_VALUE_GET_TAG(value) {
            qjs::JS_TAG_EXCEPTION => Err(Error::Exception),
            qjs::JS_TAG_UNINITIALIZED => ctx.json_parse(text.replace('\0', "\u{1}")),
            _ => Ok(Value::from_raw(ctx.clone(), value)),
        }
    }
}

/// Gives a new response the own properties of `k6/http/response.js`.
pub(crate) fn copy_model(response: &Object<'_>, status: u16) -> Result<()> {
    let ctx = response.ctx().as_raw().as_ptr();
    // SAFETY: an object of this context.
    let result = unsafe { hyperscale_copy_model(ctx, response.as_raw(), status.into()) };
    if result < 0 { Err(Error::Exception) } else { Ok(()) }
}

/// Must be called once a realm has been set up, before its first VU.
pub(crate) fn guard_arrays(ctx: &Ctx<'_>) -> Result<()> {
    // SAFETY: a valid context.
    let result = unsafe { hyperscale_guard_arrays(ctx.as_raw().as_ptr()) };
    if result < 0 { Err(Error::Exception) } else { Ok(()) }
}

/// Calls a function that creates objects for all VUs of the realm. It must not yield to another VU.
pub(crate) fn call_shared<'js>(function: &Function<'js>) -> Result<Value<'js>> {
    let ctx = function.ctx();
    // SAFETY: a function of this context. We own the returned value.
    unsafe {
        let value = hyperscale_call_shared(ctx.as_raw().as_ptr(), function.as_raw());
        match qjs::JS_VALUE_GET_TAG(value) {
            qjs::JS_TAG_EXCEPTION => Err(Error::Exception),
            _ => Ok(Value::from_raw(ctx.clone(), value)),
        }
    }
}

/// Whether a script of this thread has run out of memory since the last call.
pub(crate) fn take_out_of_memory() -> bool {
    hyperscale_take_out_of_memory() != 0
}
