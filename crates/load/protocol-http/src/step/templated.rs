//! A call with placeholders, of a protocol other than HTTP.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use hyperscale_expr::{EvalError, Render as _, Scope};
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::quote;
use hyperscale_plan::{Call, JsonTemplate};
use hyperscale_protocol::spec::{Kind, Spec};
use hyperscale_protocol::{AnyCall, Context, Registered};

use crate::ready::Ready;
use crate::url_template;

/// It is prepared again only if its keys have changed: many placeholders, such as secrets, keep
/// their values.
#[derive(Debug)]
pub struct Templated {
    call: Call,
    spec: Option<&'static Spec>,
    last: RefCell<Option<(Rendered, Rc<dyn AnyCall>)>>,
}

#[derive(Debug, Clone)]
struct Rendered {
    json: String,
    /// The value of [`Spec::varying`].
    varying: Range<usize>,
}

impl Rendered {
    fn steady(&self) -> [&str; 2] {
        [&self.json[..self.varying.start], &self.json[self.varying.end..]]
    }
}

impl Templated {
    pub(super) fn new(call: &Call, protocol: Option<&Registered>) -> Self {
        let spec = protocol.map(|protocol| protocol.spec);
        let mut call = call.clone();
        if let JsonTemplate::Object(keys) = &mut call.keys {
            // The runtime fetches the token, and the protocol only needs to know of it.
            let oauth = keys.iter_mut().filter(|(name, _)| name == "oauth2");
            oauth.for_each(|(_, value)| *value = JsonTemplate::Constant("true".to_owned()));
        }
        Self { call, spec, last: RefCell::default() }
    }

    pub(super) fn render(
        &self,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Ready, EvalError> {
        let last = &mut *self.last.borrow_mut();
        let keys = self.keys(last.as_ref().map_or(0, |(keys, _)| keys.json.len()), scope)?;
        let known = match last {
            Some((old, call)) if old.json == keys.json => Some(Rc::clone(call)),
            Some((old, call)) if old.steady() == keys.steady() => {
                call.vary(&keys.json[keys.varying.clone()])
            }
            _ => None,
        };
        let call = match known {
            Some(call) => call,
            None => Rc::clone(
                &last.insert((keys.clone(), prepared(&self.call, &keys.json, context)?)).1,
            ),
        };
        Ok(Ready::Other(call, keys.json))
    }

    /// URLs are rendered as those of HTTP are.
    fn keys(&self, usual_bytes: usize, scope: &mut dyn Scope) -> Result<Rendered, EvalError> {
        let (mut json, mut varying) = (String::with_capacity(usual_bytes + 32), 0..0);
        let (JsonTemplate::Object(keys), Some(spec)) = (&self.call.keys, self.spec) else {
            return self.call.keys.render(scope, &mut json).map(|()| Rendered { json, varying });
        };
        let is_url = |name: &str| {
            spec.section.keys.iter().any(|key| key.name == name && matches!(key.kind, Kind::Url(_)))
        };
        json.push('{');
        for (at, (name, value)) in keys.iter().enumerate() {
            json.push_str(if at > 0 { "," } else { "" });
            quote(name, &mut json);
            json.push(':');
            let start = json.len();
            match value {
                JsonTemplate::Text(url) if is_url(name) => {
                    quote(url_template::render(url, None, scope)?.as_str(), &mut json);
                }
                _ => value.render(scope, &mut json)?,
            }
            if spec.varying == Some(name.as_str()) {
                varying = start..json.len();
            }
        }
        Ok(Rendered { json: json + "}", varying })
    }
}

/// Prepares a call from its rendered keys.
pub(crate) fn prepared(
    call: &Call,
    keys: &str,
    context: Context<'_>,
) -> Result<Rc<dyn AnyCall>, EvalError> {
    let protocol = &call.protocol;
    let known = context
        .protocols
        .find(protocol)
        .ok_or_else(|| EvalError(format!("this worker does not support `{protocol}`")))?;
    let invalid = |error: serde_json::Error| EvalError(error.to_string());
    let values = known.read_keys(keys).map_err(invalid)?;
    // Only the files that the call declares: a forged plan must not run others by naming them in
    // keys.
    let own = |hash: &BlobHash| Some((*hash, context.blobs.get(hash)?.clone()));
    let files = call.files.iter().filter_map(own).collect();
    known
        .prepare(&values, &files)
        .map_err(|why| EvalError(format!("invalid `{protocol}` step: {why}")))
}
