//! The host functions behind `http.CookieJar`. The runtime that sends requests stores the cookies.

use rquickjs::class::{JsClass, Writable};
use rquickjs::function::Constructor;
use rquickjs::{Class, Ctx, Exception, Result};

use crate::ask::{Ask, CookieAsk, JarSlot, NewCookie, Reply};
use crate::host_object::HostObject;
use crate::native::Opaque;
use crate::running::{ask, vu_state};
use crate::state::MemoryReservation;

/// The most memory that is counted for one jar, however often cookies are set.
const BYTES_MAX: usize = 1 << 20;
/// Estimated bookkeeping bytes per cookie.
const COOKIE_OVERHEAD: usize = 256;

/// A jar that a script has created with `new http.CookieJar()`.
pub(crate) struct Jar {
    slot: JarSlot,
    memory: MemoryReservation,
}

/// A jar as scripts pass it; `None` is that of the VU.
pub(crate) type JarArgument<'js> = Option<Class<'js, Opaque<Jar>>>;

impl<'js> JsClass<'js> for Opaque<Jar> {
    const NAME: &'static str = "Cookies";
    type Mutable = Writable;

    fn constructor(_: &Ctx<'js>) -> Result<Option<Constructor<'js>>> {
        Ok(None)
    }
}

pub(crate) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("newJar", create)?;
    host.add("cookies", cookies_for_url)?;
    host.add("setCookie", set_cookie)?;
    host.add("removeCookie", remove_cookie)
}

/// The storage of a jar's cookies; `None` for the VU's own jar.
pub(crate) fn slot(jar: &JarArgument<'_>) -> Option<JarSlot> {
    jar.as_ref().map(|jar| jar.borrow().inner.slot.clone())
}

fn create(ctx: Ctx<'_>) -> Result<Class<'_, Opaque<Jar>>> {
    let memory = vu_state(&ctx)?.reserve_memory(&ctx, 0)?;
    Class::instance(ctx, Opaque { inner: Jar { slot: JarSlot::default(), memory } })
}

/// Returns `[name, value]` for each cookie.
fn cookies_for_url<'js>(
    ctx: Ctx<'js>,
    jar: JarArgument<'js>,
    url: String,
) -> Result<Vec<Vec<String>>> {
    let cookies = access_jar(&ctx, &jar, url, CookieAsk::Get)?;
    Ok(cookies.into_iter().map(|(name, value)| vec![name, value]).collect())
}

fn set_cookie<'js>(
    ctx: Ctx<'js>,
    jar: JarArgument<'js>,
    url: String,
    name: String,
    value: String,
    attributes: String,
) -> Result<bool> {
    reserve_cookie_memory(&ctx, &jar, name.len() + value.len() + attributes.len())?;
    let cookie = Box::new(NewCookie { name, value, attributes });
    access_jar(&ctx, &jar, url, CookieAsk::Set(cookie))?;
    Ok(true)
}

fn remove_cookie<'js>(
    ctx: Ctx<'js>,
    jar: JarArgument<'js>,
    url: String,
    name: String,
) -> Result<()> {
    access_jar(&ctx, &jar, url, CookieAsk::Remove(name))?;
    Ok(())
}

/// Asks the runtime to read or change a jar. Returns the names and values in its reply.
fn access_jar(
    ctx: &Ctx<'_>,
    jar: &JarArgument<'_>,
    url: String,
    access: CookieAsk,
) -> Result<Vec<(String, String)>> {
    match ask(ctx, Ask::Cookies { jar: slot(jar), url, operation: access })? {
        Reply::Cookies(cookies) => Ok(cookies),
        Reply::Refused(reason) => Err(Exception::throw_message(ctx, &reason)),
        _ => Ok(Vec::new()),
    }
}

/// Counts a cookie against the memory of the VU. This applies only to the jars that a script
/// creates, because it can create any number of them.
fn reserve_cookie_memory(ctx: &Ctx<'_>, jar: &JarArgument<'_>, cookie_bytes: usize) -> Result<()> {
    let Some(jar) = jar else { return Ok(()) };

    let bytes = jar.borrow().inner.memory.bytes + cookie_bytes + COOKIE_OVERHEAD;
    let memory = vu_state(ctx)?.reserve_memory(ctx, bytes.min(BYTES_MAX))?;
    jar.borrow_mut().inner.memory = memory;
    Ok(())
}
