//! Caches the OAuth tokens of a VU, or of all VUs on a core.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_protocol_http::{OAuth2, PreparedCall, Token};
use tokio::sync::Mutex;

/// The delay after a failed token request. It doubles with each further failure.
const FIRST_DELAY: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(30);
/// A longer `Retry-After` is cut to this, which keeps the arithmetic on instants safe.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(7 * 86_400);

/// A period in which no token is requested.
#[derive(Debug, Default)]
pub(crate) struct Cooldown {
    until: Cell<Option<Instant>>,
    delay: Cell<Duration>,
}

impl Cooldown {
    /// The time until the next request is allowed.
    pub(crate) fn remaining(&self) -> Duration {
        self.until
            .get()
            .map_or(Duration::ZERO, |until| until.saturating_duration_since(clock::now()))
    }

    /// Starts the next period, which lasts at least as long as the server has asked.
    pub(crate) fn start(&self, retry_after: Option<Duration>) {
        let now = clock::now();
        let delay = match self.until.get() {
            // Requests that were in flight together are one failure.
            Some(until) if now < until => self.delay.get(),
            Some(until) if now < until + DELAY_MAX => {
                (2 * self.delay.get()).clamp(FIRST_DELAY, DELAY_MAX)
            }
            Some(_) | None => FIRST_DELAY,
        };
        self.delay.set(delay);

        let end = now + delay.max(retry_after.unwrap_or_default().min(RETRY_AFTER_MAX));
        self.until.set(self.until.get().max(Some(end)));
    }

    /// Lets the next failure begin with the first delay again.
    pub(crate) fn note_success(&self) {
        self.delay.set(Duration::ZERO);
    }
}

/// The token for one set of credentials.
#[derive(Debug, Default)]
pub(crate) struct TokenSlot {
    pub(crate) token: RefCell<Option<Rc<Token>>>,
    /// Held by the VU that fetches the next token.
    pub(crate) fetching: Mutex<()>,
    /// Starts when a token request with these credentials fails.
    pub(crate) after_failure: Cooldown,
    /// Starts when the target refuses even a new token, so that further renewals are pointless.
    pub(crate) after_refusal: Cooldown,
}

/// The source of a token with which a VU's setup may have opened a stream.
#[derive(Debug)]
pub(crate) struct StreamGrant {
    pub(crate) authorization: Rc<str>,
    pub(crate) oauth: Rc<OAuth2>,
    /// The request as the setup has rendered it. Its variables may name another user by now.
    pub(crate) grant: PreparedCall,
}

/// Tokens, keyed by the request that fetches them. Clones share the same map.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tokens(Rc<RefCell<BTreeMap<Vec<u8>, Rc<TokenSlot>>>>);

impl Tokens {
    /// Returns the slot for a token request. If there are too many slots, all are dropped.
    pub(crate) fn slot(&self, grant: &PreparedCall, slots_max: usize) -> Rc<TokenSlot> {
        let (head, body) = grant.head_and_body(usize::MAX);
        let key = [head, &body].concat();
        let mut slots = self.0.borrow_mut();
        if slots.len() >= slots_max && !slots.contains_key(&key) {
            slots.clear();
        }
        Rc::clone(slots.entry(key).or_default())
    }
}

impl TokenSlot {
    /// The token, if it is due for renewal but has not expired.
    pub(crate) fn unexpired(&self) -> Option<Rc<Token>> {
        self.token
            .borrow()
            .clone()
            .filter(|token| token.expires_at.is_some_and(|at| clock::now() < at))
    }

    /// The token, unless it is due for renewal or is the one that the target has `refused`.
    pub(crate) fn usable(&self, refused: Option<&Rc<str>>) -> Option<Rc<Token>> {
        let is_usable = |token: &Rc<Token>| {
            token.renew_at.is_none_or(|at| clock::now() < at)
                && refused.is_none_or(|refused| !Rc::ptr_eq(refused, &token.authorization))
        };
        self.token.borrow().clone().filter(is_usable)
    }
}
