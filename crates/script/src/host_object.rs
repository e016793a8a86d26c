//! The builder through which each module adds its native functions to the `host` object.

use std::fmt::Display;

use rquickjs::function::IntoJsFunc;
use rquickjs::{Ctx, Exception, Function, Object, Result};

pub(crate) struct HostObject<'a, 'js> {
    pub(crate) ctx: &'a Ctx<'js>,
    object: Object<'js>,
}

impl<'a, 'js> HostObject<'a, 'js> {
    pub(crate) fn new(ctx: &'a Ctx<'js>) -> Result<Self> {
        Ok(Self { ctx, object: Object::new(ctx.clone())? })
    }

    pub(crate) fn into_object(self) -> Object<'js> {
        self.object
    }

    pub(crate) fn add<P>(&self, name: &str, function: impl IntoJsFunc<'js, P> + 'js) -> Result<()> {
        self.object.set(name, Function::new(self.ctx.clone(), function)?)
    }

    pub(crate) fn set(&self, name: &str, value: impl rquickjs::IntoJs<'js>) -> Result<()> {
        self.object.set(name, value)
    }

    /// Adds a nested object for further functions.
    pub(crate) fn add_object(&self, name: &str) -> Result<Self> {
        let object = Object::new(self.ctx.clone())?;
        self.set(name, object.clone())?;
        Ok(Self { ctx: self.ctx, object })
    }
}

/// Turns a Rust error into a JavaScript `Error` with the same message.
pub(crate) fn or_throw<T>(
    ctx: &Ctx<'_>,
    result: std::result::Result<T, impl Display>,
) -> Result<T> {
    result.map_err(|error| throw(ctx, &error))
}

#[cold]
fn throw(ctx: &Ctx<'_>, error: &dyn Display) -> rquickjs::Error {
    Exception::throw_message(ctx, &error.to_string())
}
