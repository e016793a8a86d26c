//! A call with placeholders, of a protocol other than HTTP.

use std::cell::RefCell;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::rc::Rc;
use std::sync::LazyLock;

use hyperscale_expr::{EvalError, Render as _, Scope};
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::quote;
use hyperscale_plan::{Call, JsonTemplate};
use hyperscale_protocol::spec::{Kind, Spec};
use hyperscale_protocol::{AnyCall, Context, Registered};

use crate::identity::GRANT_KEY;
use crate::ready::PreparedCall;
use crate::step::default_auth::{AnonymousCall, withhold};
use crate::url_template;

/// Extra capacity for rendered keys, so that slightly longer values need no second allocation.
const SPARE_BYTES: usize = 32;
/// The protocols that choose a session by the OAuth grant. Others are not told the grant, because
/// they would then prepare their calls again for each user.
const GRANT_BOUND_PROTOCOLS: [&str; 2] = ["graphql_ws", "mcp"];

/// A call whose keys (the JSON object of its options) are rendered for each use. The protocol
/// prepares it again only if they have changed: many placeholders, such as secrets, keep their
/// values.
#[derive(Debug)]
pub struct TemplatedCall {
    call: Call,
    /// `None` if this worker does not know the protocol.
    spec: Option<&'static Spec>,
    /// The request for the step's OAuth token, if the protocol needs its fingerprint.
    grant: Option<JsonTemplate>,
    last: RefCell<Option<LastPrepared>>,
}

/// The call that the protocol last prepared in full.
#[derive(Debug)]
struct LastPrepared {
    keys: RenderedKeys,
    call: Rc<dyn AnyCall>,
}

#[derive(Debug, Clone)]
struct RenderedKeys {
    json: String,
    /// The position in `json` of the value that is often the only one to change, such as a message
    /// ([`Spec::varying`]). The range is empty if there is no such value.
    varying: Range<usize>,
}

impl RenderedKeys {
    /// The JSON before and after the varying value.
    fn around_varying(&self) -> [&str; 2] {
        [&self.json[..self.varying.start], &self.json[self.varying.end..]]
    }
}

impl TemplatedCall {
    pub(super) fn new(call: &Call, protocol: Option<&Registered>) -> Self {
        let spec = protocol.map(|protocol| protocol.spec);
        let mut call = call.clone();
        let mut grant = None;
        if let JsonTemplate::Object(keys) = &mut call.keys {
            // The runtime fetches the token, and the protocol only needs to know of it.
            for (name, value) in keys {
                if name == "oauth2" {
                    if spec.is_some_and(|spec| GRANT_BOUND_PROTOCOLS.contains(&spec.key.name)) {
                        grant = grant_of(value).cloned();
                    }
                    *value = JsonTemplate::Constant("true".to_owned());
                }
            }
        }
        Self { call, spec, grant, last: RefCell::default() }
    }

    /// Fills in the placeholders, and reuses as much of the last prepared call as possible.
    pub(super) fn render(
        &self,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<PreparedCall, EvalError> {
        // A core's VUs share this call, so the last keys may have come from another VU.
        let last = &mut *self.last.borrow_mut();
        let last_length = last.as_ref().map_or(0, |last| last.keys.json.len());
        let keys = self.render_keys(last_length, scope)?;

        let reused = match last {
            Some(last) if last.keys.json == keys.json => Some(Rc::clone(&last.call)),
            // The protocol can copy the call with the one new value, or decline with `None`.
            Some(last) if last.keys.around_varying() == keys.around_varying() => {
                last.call.vary(&keys.json[keys.varying.clone()])
            }
            _ => None,
        };

        let call = match reused {
            Some(call) => call,
            None => {
                let call = prepare_call(&self.call, &keys.json, context)?;
                *last = Some(LastPrepared { keys: keys.clone(), call: Rc::clone(&call) });
                call
            }
        };
        // The JSON is shown as the request in transcripts and in examples of failures.
        Ok(PreparedCall::Other(call, keys.json))
    }

    /// Renders the keys to JSON. They are written one by one, to find the position of the varying
    /// value, and to escape the values in URLs as HTTP steps do.
    fn render_keys(
        &self,
        last_length: usize,
        scope: &mut dyn Scope,
    ) -> Result<RenderedKeys, EvalError> {
        let mut json = String::with_capacity(last_length + SPARE_BYTES);
        let mut varying = 0..0;
        let (JsonTemplate::Object(keys), Some(spec)) = (&self.call.keys, self.spec) else {
            self.call.keys.render(scope, &mut json)?;
            return Ok(RenderedKeys { json, varying });
        };

        json.push('{');
        for (index, (name, value)) in keys.iter().enumerate() {
            if index > 0 {
                json.push(',');
            }
            quote(name, &mut json);
            json.push(':');

            let start = json.len();
            match value {
                JsonTemplate::Text(url) if is_url_key(spec, name) => {
                    // `None` means that there is no base URL, so the result must be absolute.
                    // The YAML compiler has already prepended the target to a literal leading `/`.
                    quote(url_template::render(url, None, scope)?.as_str(), &mut json);
                }
                _ => value.render(scope, &mut json)?,
            }
            if spec.varying == Some(name.as_str()) {
                varying = start..json.len();
            }
        }

        if let Some(grant) = &self.grant {
            json.push(',');
            quote(GRANT_KEY, &mut json);
            json.push(':');
            json.push_str(&fingerprint(grant, scope)?.to_string());
        }
        Ok(RenderedKeys { json: json + "}", varying })
    }
}

fn grant_of(oauth: &JsonTemplate) -> Option<&JsonTemplate> {
    let JsonTemplate::Object(keys) = oauth else { return None };
    keys.iter().find(|(name, _)| name == "grant").map(|(_, grant)| grant)
}

/// Hashes a grant with the VU's credentials. Transcripts show the result, so the hash has a random
/// key, which prevents testing guesses of a password against it.
fn fingerprint(grant: &JsonTemplate, scope: &mut dyn Scope) -> Result<u64, EvalError> {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

    let mut json = String::new();
    grant.render(scope, &mut json)?;
    Ok(HASHER.hash_one(json))
}

fn is_url_key(spec: &Spec, name: &str) -> bool {
    spec.section.keys.iter().any(|key| key.name == name && matches!(key.kind, Kind::Url(_)))
}

/// Prepares a call from its rendered keys.
pub(crate) fn prepare_call(
    call: &Call,
    keys: &str,
    context: Context<'_>,
) -> Result<Rc<dyn AnyCall>, EvalError> {
    let protocol = &call.protocol;
    let registered = context
        .protocols
        .find(protocol)
        .ok_or_else(|| EvalError(format!("this worker does not support `{protocol}`")))?;
    let invalid = |error: serde_json::Error| EvalError(error.to_string());
    let mut values = registered.read_keys(keys).map_err(invalid)?;
    let untrusted_origin = withhold(&mut values, registered.spec, context.credential_origins);

    // Only the files that the call declares: a forged plan must not run others by naming them in
    // keys.
    let declared_file = |hash: &BlobHash| Some((*hash, context.blobs.get(hash)?.clone()));
    let files = call.files.iter().filter_map(declared_file).collect();
    let call = registered
        .prepare(&values, &files)
        .map_err(|cause| EvalError(format!("invalid `{protocol}` step: {cause}")))?;

    Ok(match untrusted_origin {
        Some(origin) => Rc::new(AnonymousCall { call, origin: Rc::new(origin) }),
        None => call,
    })
}
