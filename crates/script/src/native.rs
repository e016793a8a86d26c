//! Safe wrappers for the functions that `build/` adds to QuickJS, and for raw access to its values.
#![expect(unsafe_code, reason = "calls C")]

use std::borrow::Cow;
use std::ffi::{c_char, c_int};

use rquickjs::qjs::{self, JSContext, JSValue};
use rquickjs::{ArrayBuffer, Ctx, Error, Function, Object, Result, Value};

unsafe extern "C" {
    fn hyperscale_parse_json(ctx: *mut JSContext, text: *const c_char, length: usize) -> JSValue;
    fn hyperscale_copy_model(ctx: *mut JSContext, object: JSValue, status: i32) -> c_int;
    fn hyperscale_guard_arrays(ctx: *mut JSContext) -> c_int;
    fn hyperscale_call_shared(ctx: *mut JSContext, function: JSValue) -> JSValue;
    fn hyperscale_new_check(
        ctx: *mut JSContext,
        record: JSValue,
        async_function: JSValue,
        validate_tags: JSValue,
    ) -> JSValue;
    fn hyperscale_latin1(value: JSValue, length: *mut usize) -> *const u8;
    safe fn hyperscale_take_out_of_memory() -> c_int;
}

/// As `value.get::<String>()`, but borrows most strings that are ASCII.
pub(crate) fn read_str<'a>(value: &'a Value<'_>) -> Result<Cow<'a, str>> {
    let mut length = 0;
    // SAFETY: the value is alive, and the function writes only the length.
    let start = unsafe { hyperscale_latin1(value.as_raw(), &raw mut length) };
    if !start.is_null() {
        // SAFETY: QuickJS neither frees nor changes a string to which `value` holds a reference.
        let bytes = unsafe { std::slice::from_raw_parts(start, length) };
        if bytes.is_ascii() {
            // SAFETY: ASCII is valid UTF-8.
            return Ok(Cow::Borrowed(unsafe { std::str::from_utf8_unchecked(bytes) }));
        }
    }
    value.get::<String>().map(Cow::Owned)
}

/// As `JSON.parse()`, without a copy of the text.
pub(crate) fn parse_json<'js>(ctx: &Ctx<'js>, text: &str) -> Result<Value<'js>> {
    // SAFETY: a valid context, and it reads only within the text. We own the returned value.
    unsafe {
        let value = hyperscale_parse_json(ctx.as_raw().as_ptr(), text.as_ptr().cast(), text.len());
        match qjs::JS_VALUE_GET_TAG(value) {
            qjs::JS_TAG_EXCEPTION => Err(Error::Exception),
            // The fast parser leaves invalid and unusual JSON to QuickJS. A NUL cannot be passed in
            // a C string, so it becomes another control character, which is just as invalid.
            qjs::JS_TAG_UNINITIALIZED => ctx.json_parse(text.replace('\0', "\u{1}")),
            _ => Ok(Value::from_raw(ctx.clone(), value)),
        }
    }
}

/// Gives a new response its `status`, and the other properties of the model object in
/// `js/k6/http/response.js`.
pub(crate) fn init_response_properties(response: &Object<'_>, status: u16) -> Result<()> {
    let ctx = response.ctx().as_raw().as_ptr();
    // SAFETY: an object of this context.
    let result = unsafe { hyperscale_copy_model(ctx, response.as_raw(), status.into()) };
    if result < 0 { Err(Error::Exception) } else { Ok(()) }
}

/// Makes the realm's existing arrays copy-on-write, like its other shared objects. Must be called
/// once the realm has been set up, before its first VU.
pub(crate) fn guard_shared_arrays(ctx: &Ctx<'_>) -> Result<()> {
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

/// Creates k6's `check()`. It passes each result to `record`, and rejects the conditions whose
/// constructor is `async_function`. `validate_tags` can throw before the first condition runs.
pub(crate) fn new_check<'js>(
    record: Function<'js>,
    async_function: Function<'js>,
    validate_tags: Function<'js>,
) -> Result<Value<'js>> {
    let ctx = record.ctx();
    // SAFETY: all three are functions of this context. We own the returned value.
    unsafe {
        let value = hyperscale_new_check(
            ctx.as_raw().as_ptr(),
            record.as_raw(),
            async_function.as_raw(),
            validate_tags.as_raw(),
        );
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

/// The identity of an object.
pub(crate) fn object_address(value: &Value<'_>) -> usize {
    // SAFETY: the pointer is only converted to a number, and never followed.
    unsafe { qjs::JS_VALUE_GET_PTR(value.as_raw()) as usize }
}

/// Copies the bytes of an `ArrayBuffer` or of a view of one. Returns `None` for anything else.
pub(crate) fn buffer_bytes(value: &Value<'_>) -> Option<Vec<u8>> {
    let object = value.as_object()?;
    if let Some(buffer) = ArrayBuffer::from_object(object.clone()) {
        // SAFETY: the bytes are copied before any script code can change or detach the buffer.
        return unsafe { buffer.as_bytes() }.map(<[u8]>::to_vec);
    }

    let buffer = ArrayBuffer::from_value(object.get("buffer").ok()?)?;
    let offset = object.get::<_, usize>("byteOffset").ok();
    let length = object.get::<_, usize>("byteLength").ok()?;
    let start = offset?;

    // SAFETY: the getters above have returned, and no more script code runs before the copy.
    let bytes = unsafe { buffer.as_bytes() }?;
    Some(bytes.get(start..start.checked_add(length)?)?.to_vec())
}

/// A Rust value that a script holds as an opaque object. To use it for a type, implement
/// [`JsClass`](rquickjs::class::JsClass) for `Opaque<Type>`.
pub(crate) struct Opaque<T: 'static> {
    pub(crate) inner: T,
}

// SAFETY: a 'static value holds no script value with a shorter lifetime.
unsafe impl<'js, T: 'static> rquickjs::JsLifetime<'js> for Opaque<T> {
    type Changed<'to> = Opaque<T>;
}

impl<'js, T: 'static> rquickjs::class::Trace<'js> for Opaque<T> {
    fn trace<'a>(&self, _: rquickjs::class::Tracer<'a, 'js>) {}
}
