//! Type-erased calls, and the protocol state of cores and VUs.
//!
//! Each [`Protocol`] has its own types for calls and sessions. The wrappers here hide those types
//! from the engine, and apply the transaction rules of [`contract`] around every call.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;

use crate::answer::Answer;
use crate::contract::{self, CallEnd, Effect, Ending, Transactional};
use crate::protocol::{Protocol, Shared, VuContext};
use crate::stream_token::StreamToken;

/// A future that does not make the task of a VU larger.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// As `Box::pin`, but allocates first. The compiler can then build the future in its place, instead of
/// copying some kilobytes for each call.
#[inline(always)]
pub fn pin_in_place<F>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), make()))
}

impl fmt::Debug for dyn AnySession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AnySession")
    }
}

/// A VU's session of any protocol. The methods forward to those of [`Protocol`].
trait AnySession: Any {
    fn close(&mut self) -> Boxed<'_, ()>;
    fn end_setup(&mut self);
    fn end_iteration(&mut self, is_complete: bool);
    fn transactions(&mut self, visit: &mut dyn FnMut(&mut dyn Transactional));
    /// Creates an empty session of the same protocol.
    fn new_empty(&self) -> Box<dyn AnySession>;
    fn hand_over(&mut self, connection: u64, to: &mut dyn Any);
}

struct Session<P: Protocol> {
    state: P::Session,
    core: Rc<P::Core>,
}

impl<P: Protocol> AnySession for Session<P> {
    fn close(&mut self) -> Boxed<'_, ()> {
        Box::pin(P::close(&mut self.state))
    }

    fn end_setup(&mut self) {
        P::end_setup(&mut self.state);
    }

    fn end_iteration(&mut self, is_complete: bool) {
        let ending = if is_complete { Ending::Unfinished } else { Ending::Failed };
        P::transactions(&mut self.state, &mut |state| contract::abandon(state, ending));
        P::end_iteration(&mut self.state, is_complete);
    }

    fn transactions(&mut self, visit: &mut dyn FnMut(&mut dyn Transactional)) {
        P::transactions(&mut self.state, visit);
    }

    fn new_empty(&self) -> Box<dyn AnySession> {
        Box::new(Self { state: P::session(&self.core), core: Rc::clone(&self.core) })
    }

    fn hand_over(&mut self, connection: u64, to: &mut dyn Any) {
        if let Some(to) = to.downcast_mut::<Self>() {
            P::hand_over(connection, &mut self.state, &mut to.state);
        }
    }
}

/// A step of any protocol but HTTP.
pub trait AnyCall {
    /// See [`Protocol::vary`].
    fn vary(&self, value: &str) -> Option<Rc<dyn AnyCall>>;

    /// See [`Protocol::reopening_token`].
    fn reopening_token(&self, sessions: &OpenSessions) -> Option<Rc<StreamToken>>;

    /// See [`Protocol::call`].
    fn call<'a>(
        &'a self,
        cores: &'a CoreStates,
        sessions: &'a mut OpenSessions,
        vu: VuContext<'a>,
        answer: &'a mut Answer<'_>,
    ) -> Boxed<'a, Result<Outcome, Failure>>;
}

impl fmt::Debug for dyn AnyCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AnyCall")
    }
}

/// A call with its protocol.
pub(crate) struct TypedCall<P: Protocol>(pub(crate) P::Call);

impl<P: Protocol> AnyCall for TypedCall<P> {
    fn vary(&self, value: &str) -> Option<Rc<dyn AnyCall>> {
        Some(Rc::new(Self(P::vary(&self.0, value)?)))
    }

    fn reopening_token(&self, sessions: &OpenSessions) -> Option<Rc<StreamToken>> {
        let session: &dyn Any = &**sessions.0.as_ref()?.get(P::SPEC.key.name)?;
        P::reopening_token(&session.downcast_ref::<Session<P>>()?.state, &self.0)
    }

    fn call<'a>(
        &'a self,
        cores: &'a CoreStates,
        sessions: &'a mut OpenSessions,
        vu: VuContext<'a>,
        answer: &'a mut Answer<'_>,
    ) -> Boxed<'a, Result<Outcome, Failure>> {
        pin_in_place(move || async move {
            let session = sessions.get_or_start::<P>(cores).ok_or_else(|| {
                Failure::new(Outcome::Protocol, "the protocol could not be started")
            })?;

            // `UNKNOWN` is set if the protocol tracks side effects. Nothing has been sent yet, so
            // the attempt starts without any.
            let trace = answer.trace;
            trace.effect.set(P::UNKNOWN.map(|_| Effect::Refused));
            // `UNKNOWN` names the metric for calls with an unknown effect. The counter acts when it
            // is dropped, so it also covers a call that is cancelled.
            let counter = &mut UnknownEffectCounter { answer, metric: P::UNKNOWN };

            // A call that belongs to a lost transaction fails here, without being sent. `state`
            // tracks the VU's transaction, and `marks` say whether this call begins or ends one.
            if let Some((state, marks)) = P::transaction(session, &self.0) {
                contract::before_call(state, marks, trace)?;
            }

            let result = P::call(session, &self.0, vu, counter.answer).await;

            if let Some((state, marks)) = P::transaction(session, &self.0) {
                let end = match result {
                    Ok(Outcome::Ok) => CallEnd::Accepted,
                    Ok(_) => CallEnd::Rejected,
                    Err(_) => CallEnd::NoResponse,
                };
                // This aligns the tracked transaction with the server's, and notes in the trace
                // whether a retry is safe. If this call begins a transaction that is abandoned
                // later, `late` receives the `transactions_abandoned` sample for this step.
                contract::after_call(state, marks, end, trace, &cores.shared.late);
            }
            result
        })
    }
}

/// Records whether an attempt ended with an unknown effect. It does so on drop, so that cancelled
/// attempts are counted too.
struct UnknownEffectCounter<'a, 'b> {
    answer: &'a mut Answer<'b>,
    /// The index of the metric `calls_unknown`, if the protocol has it.
    metric: Option<usize>,
}

impl Drop for UnknownEffectCounter<'_, '_> {
    fn drop(&mut self) {
        if let Some(metric) = self.metric {
            let is_unknown = self.answer.trace.effect.get() == Some(Effect::Unknown);
            self.answer.values.push((metric, f64::from(is_unknown)));
        }
    }
}

/// The state of each protocol on a core, which is created at its first call.
#[derive(Debug)]
pub struct CoreStates {
    /// The input of [`Protocol::core`].
    pub shared: Shared,
    started: RefCell<BTreeMap<&'static str, Rc<dyn Any>>>,
}

impl CoreStates {
    /// Creates the table with no protocol started.
    #[must_use]
    pub fn new(shared: Shared) -> Self {
        Self { shared, started: RefCell::default() }
    }

    fn get_or_start<P: Protocol>(&self) -> Option<Rc<P::Core>> {
        let mut started = self.started.borrow_mut();
        let core =
            started.entry(P::SPEC.key.name).or_insert_with(|| Rc::new(P::core(&self.shared)));
        Rc::clone(core).downcast().ok()
    }
}

/// The sessions of a VU by protocol name. Each is created at its first call.
#[derive(Debug, Default)]
#[expect(clippy::box_collection, reason = "most VUs have none, and there are millions")]
pub struct OpenSessions(Option<Box<BTreeMap<&'static str, Box<dyn AnySession>>>>);

impl OpenSessions {
    /// Returns the session of a protocol. It is `None` only if two protocols have the same name.
    #[inline]
    fn get_or_start<P: Protocol>(&mut self, cores: &CoreStates) -> Option<&mut P::Session> {
        let session = match self.0.get_or_insert_default().entry(P::SPEC.key.name) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let core = cores.get_or_start::<P>()?;
                entry.insert(Box::new(Session::<P> { state: P::session(&core), core }))
            }
        };

        let session: &mut dyn Any = &mut **session;
        Some(&mut session.downcast_mut::<Session<P>>()?.state)
    }

    /// Closes all sessions gracefully.
    pub async fn close(&mut self) {
        let Some(sessions) = &mut self.0 else { return };
        for session in sessions.values_mut() {
            session.close().await;
        }
    }

    /// Ends the transactions of a VU's setup. See also [`Transactional::end_setup`] and
    /// [`Protocol::end_setup`].
    pub fn end_setup(&mut self, is_complete: bool) {
        self.abandon_transactions(if is_complete { Ending::Unfinished } else { Ending::Failed });
        self.transactions(&mut |state| state.end_setup());

        let Some(sessions) = &mut self.0 else { return };
        for session in sessions.values_mut() {
            session.end_setup();
        }
    }

    /// See [`Protocol::end_iteration`].
    #[inline]
    pub fn end_iteration(&mut self, is_complete: bool) {
        let Some(sessions) = &mut self.0 else { return };
        for session in sessions.values_mut() {
            session.end_iteration(is_complete);
        }
    }

    /// Whether the test has begun a transaction, and not ended it.
    pub fn has_transaction(&mut self) -> bool {
        let mut has_transaction = false;
        self.transactions(&mut |state| has_transaction |= state.guard().is_expected);
        has_transaction
    }

    /// Rolls back all transactions.
    pub fn abandon_transactions(&mut self, ending: Ending) {
        self.transactions(&mut |state| contract::abandon(state, ending));
    }

    fn transactions(&mut self, visit: &mut dyn FnMut(&mut dyn Transactional)) {
        let Some(sessions) = &mut self.0 else { return };
        for session in sessions.values_mut() {
            session.transactions(visit);
        }
    }

    /// Swaps the sessions of one protocol with `other`.
    pub fn swap(&mut self, protocol: &'static str, other: &mut Self) {
        let own = self.0.get_or_insert_default();
        let others = other.0.get_or_insert_default();

        let taken = own.remove(protocol);
        let given = others.remove(protocol);
        own.extend(given.map(|session| (protocol, session)));
        others.extend(taken.map(|session| (protocol, session)));
    }

    /// Moves a script's connection to `other`, if one of these sessions has it.
    pub fn hand_over(&mut self, protocol: &'static str, connection: u64, other: &mut Self) {
        let Some(own) = self.0.as_mut().and_then(|all| all.get_mut(protocol)) else { return };
        let other =
            other.0.get_or_insert_default().entry(protocol).or_insert_with(|| own.new_empty());
        own.hand_over(connection, &mut **other);
    }
}
