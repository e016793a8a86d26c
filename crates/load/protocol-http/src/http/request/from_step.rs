//! Builds the request for a step of a test file, by filling in its placeholders from a VU's scope.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_charset::Encoding;
use hyperscale_expr::{EvalError, Scope};
use hyperscale_model::SplitMix;
use hyperscale_net::aws;
use hyperscale_plan::expr::{Value, Var};
use hyperscale_protocol::{Context, decode, sse};
use url::Url;

use crate::credential_scope::{self, Destination, Provenance, may_send};
use crate::http::address::origin_of;
use crate::http::auth::{Credentials, RequestAuth};
use crate::http::body::{RenderedBody, render_body};
use crate::http::call::{Auth, Body, HttpCall, is_close, is_method};
use crate::http::options::{ClientRules, JavaScriptScope, encoded};
use crate::http::render::{each_rendered, header_value, rendered};
use crate::http::request::{PreparedRequest, contains_header};
use crate::payload::Payload;
use crate::{credentials, url_template};

/// The space that is reserved for `authorization`, `content-type`, and an `accept` header.
const IMPLIED_HEADERS: usize = 3;

impl PreparedRequest {
    /// The request of a step whose bytes are always the same; `None` for any other.
    pub fn constant(step: &HttpCall, context: Context<'_>) -> Option<Self> {
        let mut empty = EmptyScope::new();
        let mut prepared = Self::render(step, context, &mut empty).ok()?;
        prepared.is_constant = true;
        (!empty.used_random).then_some(prepared)
    }

    /// Renders the request of a step.
    ///
    /// # Errors
    /// If a placeholder has no value, or the result is not a valid request.
    pub fn render(
        step: &HttpCall,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Self, EvalError> {
        match step.options.like {
            ClientRules::Postman => Self::render_parts(step, context, &mut JavaScriptScope(scope)),
            ClientRules::Browser | ClientRules::Jmeter | ClientRules::Curl => {
                Self::render_parts(step, context, scope)
            }
        }
    }

    /// Renders the parts of a request, and serializes it. The order of the parts matters, because
    /// placeholders can draw from the VU's seeded random numbers.
    fn render_parts(
        step: &HttpCall,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Self, EvalError> {
        let encoding = step.options.encoding()?;
        // `like` names the client whose rules the step follows: a browser, JMeter, Postman, or
        // curl.
        let mut url = url_template::render_with_rules(
            step.options.like,
            &step.url,
            step.base.as_ref(),
            scope,
        )?;
        append_query(step, encoding, &mut url, scope)?;

        let origin = Rc::new(origin_of(&url).map_err(|error| EvalError(error.to_string()))?);

        // The step has chosen this origin for its own credentials, but not for the default ones.
        let trusted = context.credential_origins;
        let destination = Destination { origin: &origin, is_diverted: false, trusted };
        let withholds = step.private.as_ref().is_some_and(|parts| parts.has_defaults())
            && !may_send(credential_scope::Scope::Test, destination);
        let provenance = Provenance::Step(step.private.as_deref());

        let mut headers = Vec::with_capacity(step.headers.len() + IMPLIED_HEADERS);
        for (name, value) in &step.headers {
            if !withholds || may_send(provenance.scope_of_header(name), destination) {
                headers.push((name.clone(), header_value(name, rendered(value, scope)?)?));
            }
        }
        let keeps_auth = !withholds || may_send(provenance.scope_of_auth(), destination);
        let step_auth = step.auth.as_ref().filter(|_| keeps_auth);
        let mut auth = render_auth(step_auth, step.options.like, &mut headers, scope)?;

        let RenderedBody { content_type, payload: body } =
            render_body(&step.body, encoding, context.blobs, scope)?;
        add_content_type(&step.body, content_type, &mut headers);
        add_accept_headers(step, context, &mut headers);

        let method = render_method(step, scope)?;

        // The signature covers all other parts, so it comes last.
        if let Some(Auth::Aws(keys)) = step_auth {
            let signer = credentials::rendered_signer(keys, scope)?;
            // Reading the time from the scope also keeps the request from counting as constant.
            let now = scope.variable(&Var::Now)?.to_string().parse().unwrap_or_default();

            // The URL is rewritten with the escaping that the signature uses. `sign` then adds its
            // headers, with `now` in milliseconds since the Unix epoch.
            signer.normalize(&mut url);
            signer
                .sign((&method, &url), &mut headers, || content_hash(&step.body, &body), now)
                .map_err(|error| EvalError(error.to_string()))?;
            auth = Some(Rc::new(RequestAuth::Aws(signer)));
        }

        let closes_connection = headers.iter().any(|(name, value)| is_close(name, Some(value)));

        let mut prepared = Self {
            origin,
            url,
            method,
            headers,
            body,
            bytes: Vec::new(),

            redirects: step.redirects,
            events: step.events.clone().map(Rc::new),
            replaced_cookies: Box::default(),
            closes_connection,
            // Only the method decides whether the request may be resent.
            is_repeatable: false,
            is_verbatim: false,
            is_from_script: false,
            imitates_go: false,
            is_constant: false,
            http2: OnceCell::new(),

            auth,
            private: step.private.clone(),
            withheld: withholds.then_some(credential_scope::Scope::Test),
            wants_token: matches!(step_auth, Some(Auth::OAuth2(_))),
            rules: step.options.like,
            ignores_cookies: step.options.ignores_cookies,
            has_page_referer: false,
        };

        // The two `None`s are the VU's cookies and its digest or OAuth token, which are added when
        // the request is sent.
        prepared.bytes = prepared.to_bytes(None, None);
        Ok(prepared)
    }
}

fn append_query(
    step: &HttpCall,
    encoding: Option<Encoding>,
    url: &mut Url,
    scope: &mut dyn Scope,
) -> Result<(), EvalError> {
    for (name, value) in &step.query {
        each_rendered(value, scope, |value| {
            let encode: &dyn Fn(&str) -> Cow<'_, [u8]> = &|text| encoded(text, encoding);
            let mut query = url.query_pairs_mut();
            query.encoding_override(encoding.and(Some(encode))).append_pair(name, value);
        })?;
    }
    Ok(())
}

/// Adds the header for basic or bearer authentication. For digest and NTLM, returns the
/// credentials instead, because the header depends on the server's challenge.
fn render_auth(
    auth: Option<&Auth>,
    rules: ClientRules,
    headers: &mut Vec<(String, String)>,
    scope: &mut dyn Scope,
) -> Result<Option<Rc<RequestAuth>>, EvalError> {
    const NAME: &str = "authorization";

    // If a step has `auth`, the compiler has removed any `authorization` from its headers.
    match auth {
        // An OAuth token is added when the request is sent, and an AWS signature after the body.
        None | Some(Auth::OAuth2(_) | Auth::Aws(_)) => {}
        Some(Auth::Digest { user, password }) => {
            // The password needs no check, because only its hash is sent.
            // `header_value` rejects control characters, which could inject a header.
            let user = header_value(NAME, rendered(user, scope)?)?;
            let password = rendered(password, scope)?;
            return Ok(Some(Rc::new(RequestAuth::Digest(Credentials { user, password }))));
        }
        Some(Auth::Ntlm { user, password }) => {
            let user = rendered(user, scope)?;
            let password = rendered(password, scope)?;
            return Ok(Some(Rc::new(RequestAuth::Ntlm(Credentials { user, password }))));
        }
        Some(Auth::Bearer(token)) => {
            // Postman omits the header if the token is empty.
            let token = rendered(token, scope)?;
            if !token.is_empty() || rules != ClientRules::Postman {
                headers.push((NAME.to_owned(), header_value(NAME, format!("Bearer {token}"))?));
            }
        }
        Some(Auth::Basic { user, password }) => {
            let pair = format!("{}:{}", rendered(user, scope)?, rendered(password, scope)?);
            headers.push((NAME.to_owned(), format!("Basic {}", STANDARD.encode(pair))));
        }
    }
    Ok(None)
}

/// Adds the content type that the body implies, unless the step sets one.
fn add_content_type(
    body: &Body,
    content_type: Option<Cow<'static, str>>,
    headers: &mut Vec<(String, String)>,
) {
    if matches!(body, Body::Multipart(_)) {
        // A given `content-type`, such as one copied from a browser, has the wrong boundary.
        headers.retain(|(name, _)| !name.eq_ignore_ascii_case("content-type"));
    }
    if let Some(content_type) = content_type
        && !contains_header(headers, "content-type")
    {
        headers.push(("content-type".to_owned(), content_type.into_owned()));
    }
}

/// Asks for server-sent events or for compression, unless the step sets these headers.
fn add_accept_headers(step: &HttpCall, context: Context<'_>, headers: &mut Vec<(String, String)>) {
    // Compression would buffer events.
    if context.compression && step.events.is_none() && !contains_header(headers, "accept-encoding")
    {
        headers.push(("accept-encoding".to_owned(), decode::ACCEPTED.to_owned()));
    }
    if step.events.is_some() && !contains_header(headers, "accept") {
        headers.push(("accept".to_owned(), sse::CONTENT_TYPE.to_owned()));
    }
}

fn render_method(step: &HttpCall, scope: &mut dyn Scope) -> Result<String, EvalError> {
    let Some(template) = &step.method_from else { return Ok(step.method.clone()) };
    let method = rendered(template, scope)?;
    if !is_method(&method) {
        return Err(EvalError(format!("invalid method {method:?}")));
    }
    Ok(method)
}

/// Returns the SHA-256 of a body, for an AWS signature. A file is already identified by that hash.
fn content_hash(body: &Body, payload: &Payload) -> String {
    match body {
        Body::File(hash) => hash.to_string(),
        _ => aws::content_hash(payload.parts().iter().map(|part| &part[..])),
    }
}

impl HttpCall {
    /// Renders a constant body once, to bytes that all VUs share.
    pub(crate) fn with_shared_body(mut self, context: Context<'_>) -> Self {
        let mut empty = EmptyScope::new();
        let has_content_type =
            self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"));

        // Raw bytes imply no content type, so the step must set one. A file is shared already, and
        // must keep its hash for AWS signatures.
        if let Ok(encoding) = self.options.encoding()
            && let Ok(RenderedBody { payload: Payload::Whole(bytes), .. }) =
                render_body(&self.body, encoding, context.blobs, &mut empty)
            && has_content_type
            && !matches!(self.body, Body::File(_))
            && !empty.used_random
        {
            self.body = Body::Bytes(bytes);
        }
        self
    }
}

/// A scope without variables. A template is constant if it renders in this scope without using
/// random values.
pub(super) struct EmptyScope {
    random: SplitMix,
    used_random: bool,
}

impl EmptyScope {
    pub(super) fn new() -> Self {
        Self { random: SplitMix::new(0), used_random: false }
    }
}

impl Scope for EmptyScope {
    fn variable(&self, _: &Var) -> Result<Value, EvalError> {
        Err(EvalError("variables are not available here".to_owned()))
    }

    fn random(&mut self) -> &mut SplitMix {
        self.used_random = true;
        &mut self.random
    }
}
