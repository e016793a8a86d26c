//! Keeps `defaults.auth` with its origins, in the steps of the protocols on top of HTTP.

use std::pin::Pin;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin};
use hyperscale_plan::OriginPattern;
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::{Answer, AnyCall, CoreStates, OpenSessions, StreamToken, VuContext};
use serde_json::Value;
use url::Url;

use crate::credential_scope::{
    DEFAULT_AUTH_KEY, Destination, Scope, is_refusal, may_send, web_origin, withheld_remark,
};
use crate::credentials::AUTH_KEYS;

/// The gRPC codes `PERMISSION_DENIED` and `UNAUTHENTICATED`.
const GRPC_REFUSALS: [u16; 2] = [7, 16];

/// Removes the default credentials from the keys of a call, unless its origin may get them. Returns
/// that origin if it has removed them.
pub(super) fn withhold(keys: &mut Value, spec: &Spec, trusted: &[OriginPattern]) -> Option<Origin> {
    let keys = keys.as_object_mut().filter(|keys| keys.contains_key(DEFAULT_AUTH_KEY))?;
    let url = keys.get(spec.auth?.url).and_then(Value::as_str).and_then(|url| Url::parse(url).ok());
    let origin = url.as_ref().and_then(web_origin);
    let origin = origin.map(|OriginPattern { is_tls, host, port }| Origin { is_tls, host, port });

    let is_trusted =
        |origin| may_send(Scope::Test, Destination { origin, is_diverted: false, trusted });
    if origin.as_ref().is_some_and(is_trusted) {
        return None;
    }

    keys.retain(|name, _| !AUTH_KEYS.contains(&name.as_str()));
    origin
}

/// A call whose credentials were withheld. If the server refuses it, the error says so.
pub(super) struct AnonymousCall {
    pub(super) call: Rc<dyn AnyCall>,
    pub(super) origin: Rc<Origin>,
}

impl AnyCall for AnonymousCall {
    fn vary(&self, value: &str) -> Option<Rc<dyn AnyCall>> {
        Some(Rc::new(Self { call: self.call.vary(value)?, origin: Rc::clone(&self.origin) }))
    }

    fn reopening_token(&self, sessions: &OpenSessions) -> Option<Rc<StreamToken>> {
        self.call.reopening_token(sessions)
    }

    fn call<'a>(
        &'a self,
        cores: &'a CoreStates,
        sessions: &'a mut OpenSessions,
        vu: VuContext<'a>,
        answer: &'a mut Answer<'_>,
    ) -> Pin<Box<dyn Future<Output = Result<Outcome, Failure>> + 'a>> {
        Box::pin(async move {
            let mut result = self.call.call(cores, sessions, vu, answer).await;

            let status = answer.trace.status.get().unwrap_or_default();
            if is_refusal(status) || GRPC_REFUSALS.contains(&status) {
                let message = match &mut result {
                    Ok(_) => &mut answer.reason,
                    Err(failure) => &mut failure.message,
                };
                let separator = if message.is_empty() { "" } else { "; " };
                *message += separator;
                *message += &withheld_remark(Scope::Test, &self.origin);
            }
            result
        })
    }
}
