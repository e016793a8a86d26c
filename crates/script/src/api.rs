//! Builds `host`, the object through which the files in `js/` call Rust. Its members are the *host
//! functions*, and `js/host.d.ts` has their types. Users' scripts never see this object.

mod arrays;
mod execution;
pub(crate) mod files;
mod metrics;
mod shared_json;

use rquickjs::{Class, Ctx, Object, Result};

use crate::bundle::Bundle;
use crate::dialect::Dialect;
use crate::host_object::HostObject;
use crate::native::Opaque;
use crate::{calls, csv, data, decoder, event_loop, fake_words, html, jar, requests, response};

/// Builds the one `host` object that all VUs of a realm share.
/// A realm is a QuickJS runtime in which the VUs of one thread take turns.
pub(crate) fn host_object<'js>(ctx: &Ctx<'js>, bundle: &Bundle) -> Result<Object<'js>> {
    let host = HostObject::new(ctx)?;
    metrics::register(&host)?;
    execution::register(&host)?;
    arrays::register(&host)?;
    shared_json::register(&host)?;
    files::register(&host)?;
    requests::register(&host)?;
    jar::register(&host)?;
    data::register(&host)?;
    fake_words::register(&host)?;
    calls::register(&host)?;
    event_loop::register(&host)?;
    response::register(&host)?;
    decoder::register(&host.add_object("decoder")?)?;
    html::register(&host.add_object("dom")?)?;
    csv::register(&host.add_object("csv")?)?;

    // Prototypes are created on first use. That must happen here, because only objects that are
    // created while no VU runs are copied on write, which hides one VU's changes from the others.
    Class::<Opaque<jar::Jar>>::prototype(ctx)?;
    Class::<Opaque<html::Document>>::prototype(ctx)?;

    host.set("userAgent", response::USER_AGENT)?;
    // This selects k6's behavior where Hyperscale's default mode differs from it.
    host.set("followsK6", bundle.dialect == Dialect::K6)?;

    // With these, `__ENV` can tell when a script reads a variable that the client did not send to
    // the cluster. The guard is needed if the script does more than read members by name.
    // `withheld` names the unsent variables, and `likely` those that the script may look for when
    // it lists or copies `__ENV`.
    host.set("guardsEnvironment", bundle.environment.is_guarded)?;
    host.set("withheld", bundle.environment.withheld.clone())?;
    host.set("likelyWithheld", bundle.environment.likely.clone())?;
    Ok(host.into_object())
}
