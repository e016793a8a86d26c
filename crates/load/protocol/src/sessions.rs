//! Type-erased calls, and the protocol state of cores and VUs.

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
use crate::contract::{self, Effect, Ending, Transactional};
use crate::protocol::{Protocol, Shared, VuContext};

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

trait AnySession: Any {
    fn close(&mut self) -> Boxed<'_, ()>;
    fn end_iteration(&mut self, is_whole: bool);
    fn transactions(&mut self, visit: &mut dyn FnMut(&mut dyn Transactional));
    /// Creates an empty session of the same protocol.
    fn another(&self) -> Box<dyn AnySession>;
    fn hand_over(&mut self, connection: u64, to: &mut dyn Any);
}

struct Session<P: Protocol>(P::Session, Rc<P::Core>);

impl<P: Protocol> AnySession for Session<P> {
    fn close(&mut self) -> Boxed<'_, ()> {
        Box::pin(P::close(&mut self.0))
    }

    fn end_iteration(&mut self, is_whole: bool) {
        let ending = if is_whole { Ending::Unfinished } else { Ending::Failed };
        P::transactions(&mut self.0, &mut |state| contract::abandon(state, ending));
        P::end_iteration(&mut self.0, is_whole);
    }

    fn transactions(&mut self, visit: &mut dyn FnMut(&mut dyn Transactional)) {
        P::transactions(&mut self.0, visit);
    }

    fn another(&self) -> Box<dyn AnySession> {
        Box::new(Self(P::session(&self.1), Rc::clone(&self.1)))
    }

    fn hand_over(&mut self, connection: u64, to: &mut dyn Any) {
        if let Some(to) = to.downcast_mut::<Self>() {
            P::hand_over(connection, &mut self.0, &mut to.0);
        }
    }
}

/// A step of any protocol but HTTP.
pub trait AnyCall {
    /// See [`Protocol::vary`].
    fn vary(&self, value: &str) -> Option<Rc<dyn AnyCall>>;

    /// See [`Protocol::call`].
    fn call<'a>(
        &'a self,
        cores: &'a Cores,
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

    fn call<'a>(
        &'a self,
        cores: &'a Cores,
        sessions: &'a mut OpenSessions,
        vu: VuContext<'a>,
        answer: &'a mut Answer<'_>,
    ) -> Boxed<'a, Result<Outcome, Failure>> {
        pin_in_place(move || async move {
            let lost = || Failure::new(Outcome::Protocol, "the protocol could not be started");
            let session = match sessions.0.get_or_insert_default().entry(P::SPEC.key.name) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(place) => {
                    let core = cores.of::<P>().ok_or_else(lost)?;
                    place.insert(Box::new(Session::<P>(P::session(&core), core)))
                }
            };
            let session: &mut dyn Any = &mut **session;
            let session = session.downcast_mut::<Session<P>>().ok_or_else(lost)?;
            let (Session(session, _), trace) = (session, answer.trace);
            trace.effect.set(P::UNKNOWN.map(|_| Effect::Refused));
            let counted = &mut CountsUnknown(answer, P::UNKNOWN);
            if let Some((state, marks)) = P::transaction(session, &self.0) {
                contract::admit(state, marks, trace)?;
            }
            let result = P::call(session, &self.0, vu, counted.0).await;
            if let Some((state, marks)) = P::transaction(session, &self.0) {
                let is_accepted = result.as_ref().ok().map(|outcome| *outcome == Outcome::Ok);
                contract::settle(state, marks, is_accepted, (trace, &cores.shared.late));
            }
            result
        })
    }
}

/// Adds to the metric of this index whether a try's outcome is unknown, however the try ends.
struct CountsUnknown<'a, 'b>(&'a mut Answer<'b>, Option<usize>);

impl Drop for CountsUnknown<'_, '_> {
    fn drop(&mut self) {
        let is_unknown = self.0.trace.effect.get() == Some(Effect::Unknown);
        self.0.values.extend(self.1.map(|metric| (metric, f64::from(is_unknown))));
    }
}

/// The state of each protocol on a core, which is created at its first call.
#[derive(Debug)]
pub struct Cores {
    /// The input of [`Protocol::core`].
    pub shared: Shared,
    started: RefCell<BTreeMap<&'static str, Rc<dyn Any>>>,
}

impl Cores {
    /// Creates the table with no protocol started.
    #[must_use]
    pub fn new(shared: Shared) -> Self {
        Self { shared, started: RefCell::default() }
    }

    fn of<P: Protocol>(&self) -> Option<Rc<P::Core>> {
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
    /// Closes all gracefully; `None` if there are none.
    pub fn close(&mut self) -> Option<impl Future<Output = ()>> {
        let all = self.0.as_mut()?;
        Some(async move {
            for session in all.values_mut() {
                session.close().await;
            }
        })
    }

    /// Ends the transactions of a VU's setup. See also [`Transactional::end_setup`].
    pub fn end_setup(&mut self, is_whole: bool) {
        self.abandon_transactions(if is_whole { Ending::Unfinished } else { Ending::Failed });
        self.transactions(&mut |state| state.end_setup());
    }

    /// See [`Protocol::end_iteration`].
    #[inline]
    pub fn end_iteration(&mut self, is_whole: bool) {
        let all = self.0.iter_mut().flat_map(|all| all.values_mut());
        all.for_each(|session| session.end_iteration(is_whole));
    }

    /// Whether the test has begun a transaction, and not ended it.
    pub fn has_transaction(&mut self) -> bool {
        let mut has_one = false;
        self.transactions(&mut |state| has_one |= state.guard().is_expected);
        has_one
    }

    /// Rolls back all transactions.
    pub fn abandon_transactions(&mut self, ending: Ending) {
        self.transactions(&mut |state| contract::abandon(state, ending));
    }

    fn transactions(&mut self, visit: &mut dyn FnMut(&mut dyn Transactional)) {
        self.0.iter_mut().flat_map(|all| all.values_mut()).for_each(|it| it.transactions(visit));
    }

    /// Swaps the sessions of one protocol with `other`.
    pub fn swap(&mut self, protocol: &'static str, other: &mut Self) {
        let [own, others] = [self, other].map(|it| it.0.get_or_insert_default());
        let (taken, given) = (own.remove(protocol), others.remove(protocol));
        own.extend(given.map(|session| (protocol, session)));
        others.extend(taken.map(|session| (protocol, session)));
    }

    /// Moves a connection that a script has numbered, if this has it.
    pub fn hand_over(&mut self, protocol: &'static str, connection: u64, other: &mut Self) {
        let Some(own) = self.0.as_mut().and_then(|all| all.get_mut(protocol)) else { return };
        let other =
            other.0.get_or_insert_default().entry(protocol).or_insert_with(|| own.another());
        own.hand_over(connection, &mut **other);
    }
}
