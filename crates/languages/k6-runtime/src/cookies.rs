//! The cookie jars of scripts, and the cookies among a request's parameters.

use hyperscale_engine::Vu;
use hyperscale_protocol_http::Jar;
use hyperscale_script::{CookieAsk, HttpOptions, JarSlot, Reply};

use crate::op::ScriptOp;

/// The cookies of the parameters, as `name=value`.
pub(crate) fn param_cookies(params: &HttpOptions) -> Vec<String> {
    params.cookies.iter().map(|cookie| format!("{}={}", cookie.name, cookie.value)).collect()
}

/// The names of the cookies in the parameters that replace those of the jar.
pub(crate) fn replaced_cookies(params: &HttpOptions) -> impl Iterator<Item = &String> {
    params.cookies.iter().filter(|cookie| cookie.replaces_jar_cookie).map(|cookie| &cookie.name)
}

/// The cookies of the parameters and of the jar, as `res.request` shows them.
pub(crate) fn sent_cookies(params: &HttpOptions, jar: &Jar, url: &str) -> String {
    // Most requests have no cookies in their parameters, and need no lists to be built.
    if params.cookies.is_empty() {
        return jar.sent_to(url, &[]).unwrap_or_default();
    }

    let mut pairs = param_cookies(params);
    pairs.extend(jar.sent_to(url, &replaced_cookies(params).cloned().collect::<Vec<_>>()));
    pairs.join("; ")
}

/// Reads or changes a jar of the script, or the VU's own jar if `jar` is `None`.
pub(crate) fn access_jar(
    vu: &mut Vu,
    jar: Option<&JarSlot>,
    url: &str,
    operation: CookieAsk,
    op: &ScriptOp,
) -> Reply {
    let jar = jar.and_then(JarSlot::contents::<Jar>).unwrap_or(vu.net.sessions.jar());
    let imitates_go = op.source.is_k6;
    match operation {
        CookieAsk::Get => Reply::Cookies(jar.get(url)),
        CookieAsk::Set(new) => {
            match jar.set(url, (&new.name, &new.value), &new.attributes, imitates_go) {
                Ok(()) => Reply::Done,
                Err(error) => Reply::Refused(format!("invalid cookie: {error}")),
            }
        }
        CookieAsk::Remove(name) => {
            jar.remove(url, &name);
            Reply::Done
        }
    }
}

/// Lets requests use a jar of the script, if there is one; returns the jar that they used before.
pub(crate) fn use_jar(vu: &mut Vu, jar: Option<&JarSlot>) -> Option<Jar> {
    let jar = jar.and_then(JarSlot::contents::<Jar>)?;
    Some(std::mem::replace(vu.net.sessions.jar(), jar.clone()))
}

/// Undoes [`use_jar`], given its result.
pub(crate) fn restore_jar(vu: &mut Vu, jar: Option<Jar>) {
    if let Some(jar) = jar {
        *vu.net.sessions.jar() = jar;
    }
}
