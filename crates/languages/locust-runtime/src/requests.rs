//! Sends the requests of one Python process, and counts each when its event has fired.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::{DeferredRequest, Timeouts};
use hyperscale_metrics::OwnLimit;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, clock};
use hyperscale_protocol_http::{Address, Protocols, Ready};
use hyperscale_runtime_support::sample_call;
use tokio::sync::oneshot;
use tokio::task::spawn_local;

use crate::class::{Class, Path};
use crate::frames::{self, Down, Request, Sample, Verdict};
use crate::link::Link;
use crate::user::User;

/// The ends of an exchange that Python tells apart, as in `frames.py`.
#[derive(Debug, Clone, Copy)]
enum Ending {
    Complete,
    /// Nothing was sent, and Python's own client may do better.
    Declined,
    Refused,
    ConnectTimeout,
    Unreachable,
    NoSuchHost,
    Handshake,
    Timeout,
    Closed,
    Reset,
    Malformed,
}

struct Open {
    user: Rc<User>,
    path: Path,
    state: State,
}

enum State {
    /// A message times the exchange out, and a drop cancels it.
    Sending(oneshot::Sender<()>),
    Answered(Box<DeferredRequest>),
}

#[derive(Default)]
pub(crate) struct Requests {
    pub(crate) link: Link,
    open: RefCell<BTreeMap<u32, Open>>,
    trusts: RefCell<BTreeMap<u32, Rc<Protocols>>>,
}

impl Requests {
    pub(crate) fn add_trust(&self, number: u32, class: &Class, authorities: &str) {
        let authorities = (!authorities.is_empty()).then(|| authorities.to_owned());
        self.trusts.borrow_mut().insert(number, class.run.protocols.trusting(authorities).into());
    }

    /// Sends a request. If its number is open already, it follows a redirect or a challenge.
    pub(crate) fn send(self: &Rc<Self>, number: u32, user: Rc<User>, request: &Request<'_>) {
        let Ok(address) = Address::parse(&String::from_utf8_lossy(request.url)) else {
            return self.respond(number, Duration::ZERO, Ending::Declined, 0, [&[]; 3]);
        };
        user.has_requested.set(true);
        let ready = Ready::verbatim(address, request.head, request.body);
        let (class, earlier) = (Rc::clone(&user.class), self.open.borrow_mut().remove(&number));
        let mut call = match earlier {
            Some(Open { state: State::Answered(call), .. }) => call,
            _ => DeferredRequest::begin(
                &class.run,
                class.part(request.label),
                sample_call,
                Some(&user.wait),
            )
            .into(),
        };
        let trusted = self.trusts.borrow().get(&request.trust).cloned();
        let timeouts = Timeouts { connect: request.connect, silence: request.silence };
        let (requests, pool) = (Rc::clone(self), (request.pool, request.trust));
        let (interrupt, interrupted) = oneshot::channel();
        let path = if request.is_direct { Path::Direct } else { Path::Prepared };
        let open = Open { user: Rc::clone(&user), path, state: State::Sending(interrupt) };
        self.open.borrow_mut().insert(number, open);

        spawn_local(async move {
            let protocols = trusted.as_deref().unwrap_or(&user.class.run.protocols);
            let mut connections = user.take_connections(pool);
            let (took, failure) = tokio::select! {
                biased;
                how = interrupted => return how.into_iter().for_each(|()| call.time_out()),
                end = call.exchange(protocols, &mut connections, ready, timeouts) => end,
            };
            user.keep_connections(pool, connections);
            requests.on_exchanged(number, &user, call, took, failure);
        });
    }

    fn on_exchanged(
        &self,
        number: u32,
        user: &User,
        call: Box<DeferredRequest>,
        took: Duration,
        failure: Option<Failure>,
    ) {
        let (kept, mut troubles) = (&call.response, user.troubles.borrow_mut());
        troubles.unsent = troubles.unsent.or(call.unsent());
        let (ending, message) = match &failure {
            Some(failure) => (ending_of(failure), failure.message.as_str()),
            None if kept.size > kept.body.len() as u64 => {
                let limit =
                    if kept.is_dropped { OwnLimit::WorkerMemory } else { OwnLimit::BodySize };
                (Ending::Malformed, troubles.limit.insert(limit).description().sentence)
            }
            None => (Ending::Complete, ""),
        };
        let status = call.trace().status.get().unwrap_or(0);
        self.respond(number, took, ending, status, [&kept.head, &kept.body, message.as_bytes()]);
        if let Some(open) = self.open.borrow_mut().get_mut(&number) {
            open.state = State::Answered(call);
        }
    }

    fn respond(
        &self,
        number: u32,
        took: Duration,
        ending: Ending,
        status: u16,
        [head, body, message]: [&[u8]; 3],
    ) {
        let (took, status) = (took.as_secs_f64().to_le_bytes(), status.to_le_bytes());
        let lengths = [head, body].map(|it| frames::length(it.len()));
        let parts =
            [&took, &[ending as u8][..], &status, lengths.as_flattened(), head, body, message];
        self.link.send(Down::Response, number, &parts);
    }

    pub(crate) fn settle(&self, number: u32, verdict: Verdict<'_>) {
        let Some(Open { user, path, state }) = self.open.borrow_mut().remove(&number) else {
            return;
        };
        let class = &user.class;
        user.troubles.borrow_mut().has_failed_request |= is_failure(&state, &verdict);

        match (state, verdict) {
            // Its task lives as long as this state.
            (State::Sending(interrupt), Verdict::TimedOut) => _ = interrupt.send(()),
            (State::Answered(call), _) if call.unsent().is_some() => return,
            (State::Sending(_), _) | (_, Verdict::Unjudged | Verdict::TimedOut) => {}
            (State::Answered(mut call), Verdict::Replaced) => return call.rename(None),
            (State::Answered(mut call), Verdict::Judged { label, failure }) => {
                if !label.is_empty() {
                    call.rename(Some(class.part(label)));
                }
                call.set_result(failure.map(Into::into));
            }
        }
        class.count_path(path);
    }

    /// Counts the requests of a class that Python will not judge anymore.
    pub(crate) async fn abandon(&self, class: &Rc<Class>) {
        let is_own = |_: &u32, open: &mut Open| Rc::ptr_eq(&open.user.class, class);
        let left: Vec<_> = self.open.borrow_mut().extract_if(.., is_own).collect();
        left.into_iter().for_each(|(_, open)| class.count_path(open.path));
        tokio::task::yield_now().await; // Cancelled tasks count their requests when they end.
    }
}

fn is_failure(state: &State, verdict: &Verdict<'_>) -> bool {
    match (state, verdict) {
        (_, Verdict::Judged { failure, .. }) => failure.is_some(),
        (_, Verdict::TimedOut) => true,
        // No event fires if `StopUser` leaves a block with `catch_response`.
        (State::Answered(call), Verdict::Unjudged) => {
            call.trace().status.get().is_none_or(|status| status >= 400)
        }
        (State::Sending(_), Verdict::Unjudged) | (_, Verdict::Replaced) => false,
    }
}

/// Counts a request that Python has sent and timed.
pub(crate) fn count_sample(class: &Class, user: Option<&User>, sample: Sample<'_>) {
    // The final outcome comes first, and then that of each failed attempt: `ok,http_5xx 503`.
    let outcomes = String::from_utf8_lossy(sample.outcome);
    let mut outcomes = outcomes.split(',');
    let outcome = outcome_named(outcomes.next().unwrap_or_default());
    let (step, part) = class.part(sample.label);
    class.count_timed_in_python(part);

    if let Some(user) = user {
        user.troubles.borrow_mut().has_failed_request |= outcome.is_failure();
    }

    let Some(took) = sample.took else {
        return class.run.count_untimed(step, Some(part), outcome, &sample.message, clock::now());
    };
    let call =
        DeferredRequest::begin(&class.run, (step, part), sample_call, user.map(|user| &user.wait));
    call.trace().status.set(Some(sample.status).filter(|status| *status > 0));
    call.trace().bytes_in.set(sample.bytes);
    for (outcome, status) in outcomes.filter_map(|attempt| attempt.split_once(' ')) {
        let status = match status.parse() {
            Ok(0) | Err(_) => None,
            Ok(status) => Some(status),
        };
        call.trace().count_resend_after(outcome_named(outcome), status);
    }
    // Python knows the number of all retries, but not the cause of each.
    call.trace().resent.set(sample.retries);
    call.report(took, outcome, sample.message.into());
}

fn outcome_named(name: &str) -> Outcome {
    Outcome::ALL.into_iter().find(|outcome| outcome.as_str() == name).unwrap_or(Outcome::Rejected)
}

fn ending_of(failure: &Failure) -> Ending {
    let says = |words: &str| failure.message.contains(words);
    match (failure.outcome, failure.kind) {
        (_, FailureKind::Refused) => Ending::Refused,
        // OpenSSL accepts some certificates and ciphers that rustls does not.
        (_, FailureKind::UnknownAuthority | FailureKind::InvalidCertificate) => Ending::Declined,
        (Outcome::Tls, _) if says("HandshakeFailure") || says("incompatible") => Ending::Declined,
        (Outcome::Tls, _) => Ending::Handshake,
        (Outcome::Connect, _) if says("no connection within") => Ending::ConnectTimeout,
        (Outcome::Connect, _) => Ending::Unreachable,
        (Outcome::Dns, _) => Ending::NoSuchHost,
        (Outcome::Timeout, _) => Ending::Timeout,
        (Outcome::Reset, _) if says("os error") => Ending::Reset,
        (Outcome::Reset, _) => Ending::Closed,
        _ => Ending::Malformed,
    }
}
