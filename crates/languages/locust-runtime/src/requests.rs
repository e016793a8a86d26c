//! Sends the requests of one Python process, and counts each when its event has fired.
//!
//! A locustfile can still rename or fail a request after it has seen the response. So a request
//! stays open until Python sends its [`Verdict`]. The engine's [`DeferredRequest`] is counted when
//! it is dropped, with the name and the result that it has at that time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::{DeferredRequest, ExchangeTimes, Timeouts};
use hyperscale_metrics::OwnLimit;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, clock};
use hyperscale_protocol_http::{Address, PreparedCall, Protocols};
use hyperscale_runtime_support::sample_call;
use tokio::sync::oneshot;
use tokio::task::spawn_local;

use crate::class::{RequestPath, UserClass};
use crate::frames::{self, Request, Sample, ToPython, Verdict};
use crate::link::Link;
use crate::user::{PoolKey, User};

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

struct OpenRequest {
    user: Rc<User>,
    path: RequestPath,
    state: State,
}

enum State {
    /// A message times the exchange out, and a drop cancels it.
    Sending(oneshot::Sender<()>),
    /// The exchange has ended, and Python has its response or its failure.
    Responded(Box<DeferredRequest>),
}

/// The content of a response frame.
struct Response<'a> {
    times: ExchangeTimes,
    ending: Ending,
    /// 0 if no status has arrived.
    status: u16,
    head: &'a [u8],
    body: &'a [u8],
    error: &'a str,
}

impl Response<'_> {
    const DECLINED: Self = Self {
        times: ExchangeTimes { until_head: Duration::ZERO, whole: Duration::ZERO },
        ending: Ending::Declined,
        status: 0,
        head: &[],
        body: &[],
        error: "",
    };
}

#[derive(Default)]
pub(crate) struct Requests {
    pub(crate) link: Link,
    /// By the number that Python gave the request.
    open: RefCell<BTreeMap<u32, OpenRequest>>,
    /// Clients that trust other CAs than the default ones, by the number that Python gave the CAs.
    clients_by_trust: RefCell<BTreeMap<u32, Rc<Protocols>>>,
}

impl Requests {
    pub(crate) fn add_trust(&self, number: u32, class: &UserClass, ca_pem: &str) {
        let ca_pem = (!ca_pem.is_empty()).then(|| ca_pem.to_owned());
        self.clients_by_trust
            .borrow_mut()
            .insert(number, class.run.protocols.trusting(ca_pem).into());
    }

    /// Sends a request in a task of its own, which then passes the response to Python.
    pub(crate) fn send(self: &Rc<Self>, number: u32, user: Rc<User>, request: &Request<'_>) {
        let Ok(address) = Address::parse(&String::from_utf8_lossy(request.url)) else {
            // Python then sends this request itself, and also later ones to the same host.
            return self.respond(number, &Response::DECLINED);
        };
        // The user's VU passes this flag to the engine when the task ends.
        user.has_requested.set(true);
        // These bytes are sent as they are. Python handles cookies, redirects, and authentication.
        let ready = PreparedCall::verbatim(address, request.head, request.body);
        let mut call = self.begin_or_continue(number, &user, request.label);

        let (interrupt, interrupted) = oneshot::channel();
        // The path only selects a counter. A direct request has skipped the preparation by Python's
        // library `requests`.
        let path = if request.is_direct { RequestPath::Direct } else { RequestPath::Prepared };
        let open = OpenRequest { user: Rc::clone(&user), path, state: State::Sending(interrupt) };
        self.open.borrow_mut().insert(number, open);

        let requests = Rc::clone(self);
        // `trust` is the number under which Python has registered a set of CAs.
        // It is 0 for plain HTTP, which uses the default client.
        let trusted = self.clients_by_trust.borrow().get(&request.trust).cloned();
        let pool = PoolKey { pool: request.pool, trust: request.trust };
        let timeouts = Timeouts { connect: request.connect, silence: request.silence };
        spawn_local(async move {
            let protocols = trusted.as_deref().unwrap_or(&user.class.run.protocols);
            // Concurrent requests of one user each take their own set of connections.
            let mut connections = user.take_connections(pool);
            let (times, failure) = tokio::select! {
                biased;
                signal = interrupted => {
                    // If the sender was only dropped, the request counts as cancelled.
                    if signal.is_ok() {
                        call.time_out();
                    }
                    return;
                }
                end = call.exchange(protocols, &mut connections, ready, timeouts) => end,
            };
            user.keep_connections(pool, connections);
            requests.on_exchanged(number, &user, call, times, failure);
        });
    }

    /// Python reuses the number of a request to follow a redirect or an authentication challenge.
    /// All such exchanges count as one request.
    fn begin_or_continue(&self, number: u32, user: &User, label: &[u8]) -> Box<DeferredRequest> {
        let earlier = self.open.borrow_mut().remove(&number);
        if let Some(OpenRequest { state: State::Responded(call), .. }) = earlier {
            return call;
        }

        let class = &user.class;
        Box::new(DeferredRequest::begin(
            &class.run,
            class.part(label),
            sample_call,
            Some(&user.wait),
        ))
    }

    /// Passes the result of an exchange to Python, and keeps the request for its verdict.
    fn on_exchanged(
        &self,
        number: u32,
        user: &User,
        call: Box<DeferredRequest>,
        times: ExchangeTimes,
        failure: Option<Failure>,
    ) {
        // The user's VU passes these problems to the engine when the task ends. `unsent` is the
        // cause if the load generator itself could not send the request, which is missing load.
        let mut problems = user.problems.borrow_mut();
        problems.unsent = problems.unsent.or(call.unsent());

        let kept = &call.response;
        let (ending, error) = match &failure {
            Some(failure) => (ending_of(failure), failure.message.as_str()),
            // More bytes have arrived than were kept, and Python must not get a partial body.
            None if kept.size > kept.body.len() as u64 => {
                // `is_dropped` means that the worker had no memory left for the body.
                let limit =
                    if kept.is_dropped { OwnLimit::WorkerMemory } else { OwnLimit::BodySize };
                (Ending::Malformed, problems.limit.insert(limit).description().sentence)
            }
            None => (Ending::Complete, ""),
        };
        let status = call.trace().status.get().unwrap_or(0);
        let response =
            Response { times, ending, status, head: &kept.head, body: &kept.body, error };
        self.respond(number, &response);

        if let Some(open) = self.open.borrow_mut().get_mut(&number) {
            open.state = State::Responded(call);
        }
    }

    /// Sends a response frame, in the layout of `RESPONSE_FIELDS` in `frames.py`.
    fn respond(&self, number: u32, response: &Response<'_>) {
        let lengths = [frames::length(response.head.len()), frames::length(response.body.len())];
        let parts: [&[u8]; 8] = [
            &response.times.whole.as_secs_f64().to_le_bytes(),
            &response.times.until_head.as_secs_f64().to_le_bytes(),
            &[response.ending as u8],
            &response.status.to_le_bytes(),
            lengths.as_flattened(),
            response.head,
            response.body,
            response.error.as_bytes(),
        ];
        self.link.send(ToPython::Response, number, &parts);
    }

    /// Applies Python's verdict to a request, and drops the request, which counts it.
    pub(crate) fn apply_verdict(&self, number: u32, verdict: Verdict<'_>) {
        let Some(OpenRequest { user, path, state }) = self.open.borrow_mut().remove(&number) else {
            return;
        };
        let class = &user.class;
        user.problems.borrow_mut().has_failed_request |= is_failure(&state, &verdict);

        match (state, verdict) {
            // The request's task lives as long as this state, so the message arrives.
            (State::Sending(interrupt), Verdict::TimedOut) => _ = interrupt.send(()),
            // The load generator could not send it, so it is missing load, whatever Python says.
            (State::Responded(call), _) if call.unsent().is_some() => return,
            // The engine's own outcome counts.
            (State::Sending(_), _) | (_, Verdict::Unjudged | Verdict::TimedOut) => {}
            // Python reports a sample instead. Without a name, this request is not counted.
            (State::Responded(mut call), Verdict::Replaced) => return call.rename(None),
            (State::Responded(mut call), Verdict::Judged { label, failure }) => {
                if !label.is_empty() {
                    call.rename(Some(class.part(label)));
                }
                call.set_result(failure.map(Into::into));
            }
        }
        class.count_path(path);
    }

    /// Counts the requests of a class for which Python will send no verdict anymore.
    pub(crate) async fn abandon(&self, class: &Rc<UserClass>) {
        let is_own = |_: &u32, open: &mut OpenRequest| Rc::ptr_eq(&open.user.class, class);
        let abandoned: Vec<_> = self.open.borrow_mut().extract_if(.., is_own).collect();
        for (_, open) in abandoned {
            class.count_path(open.path);
        }
        tokio::task::yield_now().await; // Cancelled tasks count their requests when they end.
    }
}

fn is_failure(state: &State, verdict: &Verdict<'_>) -> bool {
    match (state, verdict) {
        (_, Verdict::Judged { failure, .. }) => failure.is_some(),
        (_, Verdict::TimedOut) => true,
        // No event fires if `StopUser` leaves a block with `catch_response`.
        (State::Responded(call), Verdict::Unjudged) => {
            call.trace().status.get().is_none_or(|status| status >= 400)
        }
        (State::Sending(_), Verdict::Unjudged) | (_, Verdict::Replaced) => false,
    }
}

/// Counts a request that Python has sent and timed. `user` is `None` if the request belongs to no
/// known user.
pub(crate) fn count_sample(class: &UserClass, user: Option<&User>, sample: Sample<'_>) {
    // The final outcome comes first, and then that of each failed attempt: `ok,http_5xx 503`.
    let outcomes = String::from_utf8_lossy(sample.outcomes);
    let mut outcomes = outcomes.split(',');
    let outcome = outcome_named(outcomes.next().unwrap_or_default());
    // A label is the request's type and name in Locust. Many labels can share a step of the plan,
    // so each is counted as a separate part of that step.
    let (step, part) = class.part(sample.label);
    // A warning names these requests, because their latencies include Python's overhead.
    class.count_timed_in_python(part);

    if let Some(user) = user {
        user.problems.borrow_mut().has_failed_request |= outcome.is_failure();
    }

    // A locustfile can fire a request event without a `response_time`.
    let Some(duration) = sample.duration else {
        return class.run.count_untimed(step, Some(part), outcome, &sample.message, clock::now());
    };
    // `sample_call` writes the values for outputs, and `wait` identifies the user's VU.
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
    call.report(duration, outcome, sample.message.into());
}

fn outcome_named(name: &str) -> Outcome {
    Outcome::ALL.into_iter().find(|outcome| outcome.as_str() == name).unwrap_or(Outcome::Rejected)
}

/// Classifies a failure, so that Python can raise the exception that its own client would.
fn ending_of(failure: &Failure) -> Ending {
    let says = |words: &str| failure.message.contains(words);
    match (failure.outcome, failure.kind) {
        (_, FailureKind::Refused) => Ending::Refused,
        // Python's OpenSSL may reach a server that this build does not.
        (
            _,
            FailureKind::UnknownAuthority
            | FailureKind::InvalidCertificate
            | FailureKind::UnsupportedTls
            | FailureKind::Renegotiation,
        ) => Ending::Declined,
        (Outcome::Tls, _) => Ending::Handshake,
        (_, FailureKind::ConnectTimeout) => Ending::ConnectTimeout,
        (Outcome::Connect, _) => Ending::Unreachable,
        (Outcome::Dns, _) => Ending::NoSuchHost,
        (Outcome::Timeout, _) => Ending::Timeout,
        (Outcome::Reset, _) if says("os error") => Ending::Reset,
        (Outcome::Reset, _) => Ending::Closed,
        _ => Ending::Malformed,
    }
}
