//! Fetches OAuth tokens when a request needs one, and renews them before they expire or after a
//! 401.
//!
//! Identity providers often belong to third parties, so failed token requests back off. During a
//! long backoff, the steps that need a token fail without being sent. If their VUs waited instead,
//! the outage would hardly show in the error rate.
//!
//! A `grant` is the token request with a VU's credentials. Equal grants share a [`TokenSlot`].

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_engine::{
    CallOptions, Caller, Evaluation, InFlight, Role, Sampler, Try, TryResult, UNSENT_PAUSE,
    exchange,
};
use hyperscale_expr::EvalError;
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::StepIndex;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keep, StreamToken};
use hyperscale_protocol_http::{OAuth2, PreparedCall, Token};
use hyperscale_runtime_support::sample_step;

use crate::steps::Request;
use crate::tokens::{Cooldown, StreamGrant, TokenSlot};
use crate::vu::StepVu;

/// Maximum number of tokens per VU and per core. Beyond that, all are dropped and fetched again.
const TOKENS_PER_VU_MAX: usize = 16;
const TOKENS_PER_CORE_MAX: usize = 10_000;

/// A VU waits for a backoff up to this long, so that a single failure costs a single iteration.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The protocols that reopen a stream from the VU's setup.
const STREAM_PROTOCOLS: [&str; 3] = ["grpc", "socketio", "websocket"];

/// The token that a request needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenNeed {
    /// The request has not been sent yet.
    AnyValid,
    /// The target has refused the request's token, so a different one is needed.
    Replacement,
}

/// The reason that a request has no token.
enum NoToken {
    /// The token request has failed, and is counted.
    Failed,
    /// No token may be requested for this long.
    BackingOff(Duration),
}

/// A request for a token.
struct TokenRequest {
    step: StepIndex,
    timeout: Duration,
    /// Set if the credentials are tried next when the server refuses this refresh token.
    has_fallback: bool,
    /// Whether the server has done that.
    is_refused: Cell<bool>,
}

impl Caller for TokenRequest {
    type Vu = StepVu;
    type Output = Option<Token>;

    fn sample(
        &self,
        sampler: &Sampler,
        call: &InFlight,
        ready: &PreparedCall,
        ended: (Outcome, Instant),
        which: Try,
    ) {
        sample_step(sampler, call, ready, ended, which);
    }

    fn options(&self) -> CallOptions {
        CallOptions {
            step: self.step,
            role: Role::Request(None),
            timeout: self.timeout,
            limits_first_byte: true,
            keep: Keep::All(KEPT_BYTES_MAX),
        }
    }

    fn is_replaced(&self) -> bool {
        self.is_refused.get()
    }

    /// Reads the token from the response in `vu.net.kept`, or notes why there is none. The engine
    /// calls this during `exchange`, counts the outcome, and returns the token to `fetch_token`.
    fn evaluate_try(
        &self,
        vu: &mut StepVu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<Option<Token>> {
        let (outcome, message) =
            try_result.result.unwrap_or_else(|failure| (failure.outcome, failure.message));
        if outcome == Outcome::Ok {
            // The token's lifetime counts from the start of the request. The current Unix time is
            // needed only to derive that lifetime from the claims of a JWT.
            let wall_time = Duration::from_millis(clock::wall_millis());
            return match Token::read(&vu.net.kept, call.start, wall_time) {
                Ok(token) => Evaluation::new(Outcome::Ok, String::new(), Some(token)),
                Err(error) => Evaluation::new(Outcome::CheckFailed, error.to_string(), None),
            };
        }

        let status = call.trace.status.get();
        if self.has_fallback && matches!(status, Some(400 | 401 | 403)) {
            // Refresh tokens expire too, so this is only a failed try. Auth0 responds with 403.
            // Through `is_replaced`, the engine counts the next request as its retry.
            self.is_refused.set(true);
        } else {
            // Throttling applies to the whole client, whatever the credentials of a VU are.
            let retry_after = vu.net.kept.retry_delay();
            if retry_after.is_some() || status == Some(429) {
                vu.program.throttled.borrow_mut().entry(self.step).or_default().start(retry_after);
            }
        }
        Evaluation::new(outcome, message, None)
    }
}

impl StepVu {
    /// Sets the token for the next request, and replaces the last one if that was refused. Returns
    /// false if no token is available; that failure is already counted.
    pub(crate) async fn authorize(
        &mut self,
        request: &Request,
        oauth: &Rc<OAuth2>,
        need: TokenNeed,
    ) -> bool {
        // Without a refresh token (`None`), this renders the grant. Nothing is sent yet.
        let grant = match self.token_request(oauth, None) {
            Ok(grant) => grant,
            Err(error) => {
                // This counts a failed token request, which has no checks, and pauses the VU
                // briefly.
                self.count_unsent(oauth.step, &[], error.0).await;
                return false;
            }
        };
        let slot = self.token_slot(oauth, &grant);
        // The VU's sessions hold the `authorization` value that its last request was sent with.
        let refused = match need {
            TokenNeed::AnyValid => None,
            TokenNeed::Replacement => self.net.sessions.authorization().clone(),
        };

        // A token is usable until it is due for renewal, which is shortly before it expires.
        let token = match slot.usable(refused.as_ref()) {
            Some(token) => Ok(token),
            None => self.renew_token(oauth, &grant, &slot, refused, request.step.timeout).await,
        };
        if let Ok(token) = &token
            && STREAM_PROTOCOLS.contains(&&*request.step.call.protocol)
        {
            self.remember_stream_grant(oauth, grant, token);
        }

        self.apply_token(request, token, need).await
    }

    fn remember_stream_grant(&mut self, oauth: &Rc<OAuth2>, grant: PreparedCall, token: &Token) {
        let visit = self.state.visit.get_or_insert_default();
        let grants = &mut visit.stream_grants;
        if visit.has_begun_iteration
            || grants.iter().any(|known| known.authorization == token.authorization)
        {
            return;
        }

        if grants.len() == TOKENS_PER_VU_MAX {
            grants.remove(0);
        }
        let authorization = Rc::clone(&token.authorization);
        grants.push(Rc::new(StreamGrant { authorization, oauth: Rc::clone(oauth), grant }));
    }

    /// Like [`Self::authorize`], for a step that is about to reopen a stream from the VU's setup.
    pub(crate) async fn authorize_stream(
        &mut self,
        request: &Request,
        stream: Rc<StreamToken>,
    ) -> bool {
        let grants = &self.state.visit.get_or_insert_default().stream_grants;
        let source = grants.iter().find(|known| known.authorization == stream.original).cloned();
        // If the setup has used too many tokens to remember, the stream keeps the one that it has.
        let Some(StreamGrant { oauth, grant, .. }) = source.as_deref() else { return true };
        let slot = self.token_slot(oauth, grant);

        // The cooldown protects the identity provider from a target that refuses every token.
        let mut refused = None;
        if stream.is_refused.get() && slot.after_refusal.remaining().is_zero() {
            slot.after_refusal.start(None);
            let cached = slot.usable(None).map(|token| Rc::clone(&token.authorization));
            refused = cached.filter(|cached| *cached == *stream.current.borrow());
        }

        let token = self.renew_token(oauth, grant, &slot, refused, request.step.timeout).await;
        if let Ok(token) = &token {
            stream.current.replace(Rc::clone(&token.authorization));
            stream.is_refused.set(false);
        }
        self.apply_token(request, token, TokenNeed::AnyValid).await
    }

    /// Sets the token for the next request, or counts its absence and returns false.
    async fn apply_token(
        &mut self,
        request: &Request,
        token: Result<Rc<Token>, NoToken>,
        need: TokenNeed,
    ) -> bool {
        // Without a token, the step's request is counted as not sent. That does not apply to a
        // request that was already sent and refused, or if the load generator itself could not send
        // the token request or an earlier request of the iteration (`iteration.unsent`).
        match &token {
            Ok(token) => *self.net.sessions.authorization() = Some(Rc::clone(&token.authorization)),
            Err(NoToken::BackingOff(remaining)) if need == TokenNeed::AnyValid => {
                let seconds = remaining.as_secs_f64().ceil();
                let reason = format!(
                    "the last token request failed, and the next one is due in {seconds} s"
                );
                self.count_unsent(request.step.step, &request.step.checks, reason).await;
            }
            Err(NoToken::Failed)
                if need == TokenNeed::AnyValid && self.iteration.unsent.is_none() =>
            {
                let reason = "the token request failed".to_owned();
                self.count_unsent(request.step.step, &request.step.checks, reason).await;
            }
            // Without a pause, instant failures would swamp the metrics.
            Err(_) => clock::sleep_until(clock::now() + UNSENT_PAUSE).await,
        }
        token.is_ok()
    }

    /// Whether to repeat a request with another token, after the target has refused the last one.
    pub(crate) fn may_replace_token(&mut self, oauth: &OAuth2, was_new: bool) -> bool {
        let Ok(grant) = self.token_request(oauth, None) else { return false };
        let slot = self.token_slot(oauth, &grant);
        if was_new {
            slot.after_refusal.start(None);
            return false;
        }

        let is_replaced = slot.usable(self.net.sessions.authorization().as_ref()).is_some();
        is_replaced
            || (slot.after_refusal.remaining().is_zero()
                && self.token_backoff(oauth, &slot) <= WAIT_MAX)
    }

    fn token_slot(&mut self, oauth: &OAuth2, grant: &PreparedCall) -> Rc<TokenSlot> {
        if oauth.is_shared {
            self.program.tokens.slot(grant, TOKENS_PER_CORE_MAX)
        } else {
            self.state.visit.get_or_insert_default().tokens.slot(grant, TOKENS_PER_VU_MAX)
        }
    }

    /// The time until a token may be requested for this slot.
    fn token_backoff(&self, oauth: &OAuth2, slot: &TokenSlot) -> Duration {
        let throttled = self.program.throttled.borrow().get(&oauth.step).map(Cooldown::remaining);
        slot.after_failure.remaining().max(throttled.unwrap_or_default())
    }

    /// Fetches a token, unless another VU does so first or a backoff forbids it. `refused` is the
    /// `authorization` value that the target has just rejected, if any.
    async fn renew_token(
        &mut self,
        oauth: &OAuth2,
        grant: &PreparedCall,
        slot: &TokenSlot,
        refused: Option<Rc<str>>,
        timeout: Duration,
    ) -> Result<Rc<Token>, NoToken> {
        let _fetching = slot.fetching.lock().await;

        if let Some(token) = slot.usable(refused.as_ref()) {
            return Ok(token);
        }

        // Another VU can extend the backoff during the wait.
        while let backoff = self.token_backoff(oauth, slot)
            && !backoff.is_zero()
        {
            // A token that is only due for renewal bridges the backoff.
            if refused.is_none()
                && let Some(token) = slot.unexpired()
            {
                return Ok(token);
            }
            if backoff > WAIT_MAX {
                return Err(NoToken::BackingOff(backoff));
            }
            clock::sleep_until(clock::now() + backoff).await;
        }

        let Some(token) = self.fetch_token(oauth, grant, slot, timeout).await.map(Rc::new) else {
            // The backoff doubles with each failure. It gets no `Retry-After` (`None`), because
            // `evaluate_try` has applied that to all VUs of this core.
            slot.after_failure.start(None);
            return Err(NoToken::Failed);
        };

        // Register the token as a credential, so that recorded requests do not reveal it.
        self.run.mask_authorization(&token.authorization);
        // A success resets the doubling, but does not end a backoff that is still running.
        slot.after_failure.note_success();
        if let Some(throttled) = self.program.throttled.borrow().get(&oauth.step) {
            throttled.note_success();
        }
        slot.token.replace(Some(Rc::clone(&token)));
        Ok(token)
    }

    fn token_request(
        &mut self,
        oauth: &OAuth2,
        refresh: Option<&str>,
    ) -> Result<PreparedCall, EvalError> {
        let run = Rc::clone(&self.run);
        self.evaluate(|scope| oauth.request(refresh, run.context(), scope))
    }

    /// Requests a token with the slot's refresh token. If there is none, or the server refuses it,
    /// sends the `grant` instead.
    async fn fetch_token(
        &mut self,
        oauth: &OAuth2,
        grant: &PreparedCall,
        slot: &TokenSlot,
        timeout: Duration,
    ) -> Option<Token> {
        let caller = |has_fallback| TokenRequest {
            step: oauth.step,
            timeout,
            has_fallback,
            is_refused: Cell::new(false),
        };

        let refresh = slot.token.borrow().as_ref().and_then(|old| old.refresh.clone());
        let renewal = caller(true);
        // This request has only placeholders that the grant has, so it can be rendered too.
        if let Some(Ok(ready)) =
            refresh.as_deref().map(|token| self.token_request(oauth, Some(token)))
        {
            // `exchange` sends and counts the request, and returns what `evaluate_try` has read.
            if let Some(token) = exchange(self, &ready, &renewal).await {
                // The old refresh token stays valid unless the server has sent a new one.
                return Some(Token { refresh: token.refresh.or(refresh), ..token });
            }
            // Unless it was refused, the current refresh token is tried again later. The grant may
            // contain the initial `refresh_token` from the test file. Servers that rotate these
            // tokens take its reuse for theft, and revoke them all.
            if !renewal.is_refused.get() {
                return None;
            }
            slot.token.replace(None);
        }

        exchange(self, grant, &caller(false)).await
    }
}
