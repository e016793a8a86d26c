//! Fetches OAuth tokens when a request needs one, and renews them before they expire or after a
//! 401.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_engine::{
    CallOptions, Caller, Evaluation, InFlight, Role, Sampler, Try, TryResult, UNSENT_PAUSE,
    exchange,
};
use hyperscale_expr::EvalError;
use hyperscale_k6_runtime::sample_step;
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::StepIndex;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keep};
use hyperscale_protocol_http::{OAuth2, Ready, Token};

use crate::steps::Request;
use crate::tokens::Slot;
use crate::vu::StepVu;

/// Maximum number of tokens per VU and per core. Beyond that, all are dropped and fetched again.
const TOKENS_MAX: (usize, usize) = (16, 10_000);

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
        ready: &Ready,
        ended: (Outcome, Instant),
        which: Try,
    ) {
        sample_step(sampler, call, ready, ended, which);
    }

    fn options(&self) -> CallOptions {
        let (step, timeout, keep) = (self.step, self.timeout, Keep::All(KEPT_BYTES_MAX));
        CallOptions { step, role: Role::Request(None), timeout, limits_first_byte: true, keep }
    }

    fn evaluate_try(
        &self,
        vu: &mut StepVu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<Option<Token>> {
        let wall = Duration::from_millis(clock::wall_millis());
        match try_result.result.unwrap_or_else(|failure| (failure.outcome, failure.message)) {
            (Outcome::Ok, _) => match Token::read(&vu.net.kept, call.start, wall) {
                Ok(token) => Evaluation::new(Outcome::Ok, String::new(), Some(token)),
                Err(why) => Evaluation::new(Outcome::CheckFailed, why, None),
            },
            // Refresh tokens expire too, which is not a failure. Auth0 answers with 403.
            _ if self.has_fallback && matches!(call.trace.status.get(), Some(400 | 401 | 403)) => {
                self.is_refused.set(true);
                Evaluation::new(Outcome::Ok, String::new(), None)
            }
            (outcome, message) => Evaluation::new(outcome, message, None),
        }
    }
}

impl StepVu {
    /// Sets the token for the next request, and replaces the last one if that was refused. Returns
    /// false if no token is available; that failure is already counted.
    pub(crate) async fn authorize(
        &mut self,
        request: &Request,
        oauth: &OAuth2,
        is_refused: bool,
    ) -> bool {
        let grant = match self.token_request(oauth, None) {
            Ok(grant) => grant,
            Err(error) => {
                self.count_unsent(oauth.step, &[], error.0).await;
                return false;
            }
        };
        let slot = match oauth.is_shared {
            true => self.program.tokens.slot(&grant, TOKENS_MAX.1),
            false => self.state.visit.get_or_insert_default().tokens.slot(&grant, TOKENS_MAX.0),
        };
        let refused = self.net.sessions.authorization().clone().filter(|_| is_refused);
        let mut token = slot.usable(refused.as_ref());
        if token.is_none() {
            let since = clock::now();
            let _fetching = slot.fetching.lock().await;
            // That time is in the latency of the other VU's request for the token.
            self.iteration.intended =
                self.iteration.intended.map(|intended| intended + (clock::now() - since));
            token = slot.usable(refused.as_ref());
            if token.is_none() {
                token =
                    self.fetch_token(oauth, &grant, &slot, request.step.timeout).await.map(Rc::new);
                token.iter().for_each(|new| drop(slot.token.replace(Some(Rc::clone(new)))));
            }
        }
        let Some(token) = token else {
            // Without a pause, instant failures would swamp the metrics.
            clock::sleep_until(clock::now() + UNSENT_PAUSE).await;
            return false;
        };
        *self.net.sessions.authorization() = Some(Rc::clone(&token.authorization));
        true
    }

    fn token_request(&mut self, oauth: &OAuth2, refresh: Option<&str>) -> Result<Ready, EvalError> {
        let run = Rc::clone(&self.run);
        self.evaluate(|scope| oauth.request(refresh, run.context(), scope))
    }

    async fn fetch_token(
        &mut self,
        oauth: &OAuth2,
        grant: &Ready,
        slot: &Slot,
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
        // It has the same placeholders as the grant, which was rendered successfully.
        if let Some(Ok(ready)) =
            refresh.as_deref().map(|token| self.token_request(oauth, Some(token)))
            && let Some(token) = exchange(self, &ready, &renewal).await
        {
            return Some(Token { refresh: token.refresh.or(refresh), ..token });
        }
        if renewal.is_refused.get() {
            slot.token.replace(None);
        }
        exchange(self, grant, &caller(false)).await
    }
}
