//! A virtual user (VU): a task that runs one iteration after another over its own connections.
//!
//! [`Vu`] is the state that all test languages share. `lifecycle` has its task, `control` the
//! signals from its executor, and `exchange` its calls. A worker may have millions of VUs, so state
//! that few of them need is boxed.

pub(crate) mod activity;
mod bandwidth;
pub(crate) mod behavior;
pub(crate) mod caller;
pub(crate) mod control;
pub(crate) mod deferred;
mod evaluation_error;
pub(crate) mod exchange;
pub(crate) mod helpers;
pub(crate) mod in_flight;
pub(crate) mod lifecycle;
mod login_page;
mod on_error;
mod pacing;
mod prerequisite;
pub(crate) mod retry;
pub(crate) mod setup_cookies;
mod think_time;
mod timers;
mod transcribe;
pub(crate) mod watchdog;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{LoadCause, OwnLimit, SeriesIndex, WaitEnd};
use hyperscale_model::{Abort, SplitMix};
use hyperscale_net::clock;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{LocalIndex, OnError, StepIndex};
use hyperscale_protocol::{KeptResponse, Notes};
use hyperscale_protocol_http::Sessions;

use crate::record::iteration_series::FailedBy;
use crate::record::strain::note_init;
use crate::run::Run;
use crate::vu::control::Control;
use crate::vu::in_flight::InFlight;
use crate::vu::retry::GroupRetry;
use crate::vu::watchdog::Watchdog;
use crate::work::Stop;

/// Pause after a request that could not be sent, so that the VU does not spin.
pub const UNSENT_PAUSE: Duration = Duration::from_millis(10);

/// The kinds of seeds, which give a VU and an iteration of the same number different sequences.
const SEED_OF_VU: u64 = 0;
const SEED_OF_ITERATION: u64 = 1;

/// Control flow after a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// Continue with the next step.
    Next,
    /// Skip the rest of the iteration.
    EndIteration,
    /// End the VU.
    EndVu,
}

/// The connections of a VU, and its last response.
#[derive(Debug)]
pub struct Net {
    /// Connections and cookies.
    pub sessions: Sessions,
    /// The last response.
    pub kept: KeptResponse,
    /// Details of the current request, if the transcript shows requests.
    pub notes: Option<Box<Notes>>,
    /// Metric values that are recorded at the end of the iteration, unless a later step replaces
    /// them. Boxed because most VUs have none.
    pub provisional: Option<Box<BTreeMap<u64, (SeriesIndex, f64)>>>,
}

/// The state of the current iteration, or of the VU's setup or teardown.
#[derive(Debug, Default)]
pub struct IterationState {
    /// Set if the iteration has waited for the target before it could begin. The latency of its first
    /// request counts from here.
    pub intended: Option<Instant>,
    /// The iteration has reached a request.
    pub has_requested: bool,
    /// It has not paused since its last request.
    pub(crate) follows_request: bool,
    /// A limit of Hyperscale that the iteration has hit.
    pub limit: Option<OwnLimit>,
    /// The time at which its first request was due.
    pub first_due: Option<Instant>,
    /// The cause, if the generator could not send one of its requests.
    pub unsent: Option<LoadCause>,
    /// Its work is done, so a stop no longer interrupts it.
    pub(crate) is_resting: bool,
    /// The kind of step that failed the iteration, if any.
    pub failed_by: Option<FailedBy>,
    /// The `on_error` of the innermost running step that has one.
    pub on_error: Option<OnError>,
}

/// The state that every VU has, whatever it runs.
pub struct Vu {
    /// State shared with the attempt's other VUs on this core.
    pub run: Rc<Run>,
    pub(crate) control: Rc<Control>,
    /// Its number within the slice.
    pub(crate) number: u64,
    /// Iterations that it has begun.
    pub(crate) begun: u64,
    /// Its VU and iteration numbers within the whole load.
    pub position: Position,
    /// The state of its current iteration.
    pub iteration: IterationState,
    /// The workflow's variables; `None` for those without a value.
    pub locals: Vec<Option<Value>>,
    /// Its connections, cookies, and last response.
    pub net: Net,
    /// Reseeded for each iteration, so that runs are reproducible.
    pub random: SplitMix,
    /// The test ended the VU on purpose, not after a failure.
    pub has_stopped: bool,
    watchdog: Watchdog,
    /// The timers of the iteration and of its open groups, the innermost last.
    #[expect(
        clippy::box_collection,
        reason = "the fastest tests have none, and each task must stay small"
    )]
    timers: Option<Box<Vec<(SeriesIndex, Instant)>>>,
    /// Total time that it has waited for the lease.
    without_lease: Duration,
    /// Requests that stay open as long as a stream, by stream number.
    #[expect(clippy::box_collection, reason = "few VUs have any, and each task must stay small")]
    streams: Option<Box<BTreeMap<u64, InFlight>>>,
    /// The innermost group with `retry` that it is in.
    group: Option<Box<GroupRetry>>,
    helpers: Vec<Vu>,
}

impl AsMut<Self> for Vu {
    fn as_mut(&mut self) -> &mut Self {
        self
    }
}

impl Vu {
    /// Creates a VU. `number` counts within the slice, which is this core's share of the load.
    pub(crate) fn new(run: Rc<Run>, control: Rc<Control>, number: u64) -> Self {
        let vu = run.slice.global(number).unwrap_or(number);
        let random = SplitMix::new(run.seed_of(vu, SEED_OF_VU));
        let locals = vec![None; run.workflow().locals.len()];

        let kept = KeptResponse::new(run.bodies());
        let is_transcribed = run.transcript().is_some_and(|transcript| transcript.has_requests);
        let notes = is_transcribed.then(Box::default);
        let mut sessions = Sessions::default();
        if run.policy.keeps_local_address {
            sessions.keep_local_address(vu);
        }
        let net = Net { sessions, kept, notes, provisional: None };

        let mut created = Self {
            run,
            control,
            number,
            begun: 0,
            position: Position { vu, ..Position::default() },
            iteration: IterationState::default(),
            locals,
            net,
            watchdog: Watchdog::default(),
            random,
            has_stopped: false,
            timers: None,
            without_lease: Duration::ZERO,
            streams: None,
            group: None,
            helpers: Vec::new(),
        };
        created.limit_bandwidth();
        created.inherit_setup_cookies();
        created
    }

    /// Resets the per-iteration state. `row` is the iteration's number within the whole load.
    pub(crate) fn prepare_iteration(&mut self, row: u64, draw: Option<u64>) {
        let run = &*self.run;
        self.iteration.has_requested = false;
        self.iteration.follows_request = false;
        self.iteration.failed_by = None;
        self.iteration.first_due = None;
        self.iteration.unsent = None;

        self.position.is_in_iteration = true;
        let number = self.control.next_iteration.get();
        self.control.next_iteration.set(number.wrapping_add(1));
        let repeats_zero = self.begun == 0 && run.numbering.get().repeats_zero;
        self.position.iteration = if repeats_zero { 0 } else { number };
        self.position.row = row;
        self.position.draw = draw;
        self.random = SplitMix::new(run.seed_of(row, SEED_OF_ITERATION));

        // The iterations of a recorded session share their variables and cookies.
        if self.position.continues_session {
            return;
        }
        for &local in &run.iteration_locals {
            self.locals[local.get()] = None;
        }
        if run.renews_cookies {
            self.net.sessions.renew_cookies();
        }
    }

    /// Counts the end of an iteration, at the time at which its first request was due.
    pub(crate) fn count_iteration(&mut self, was_interrupted: bool) {
        let wait_end = if was_interrupted { WaitEnd::Interrupted } else { WaitEnd::Answered };
        self.end_blocked_time(wait_end);
        self.end_listening(wait_end);

        // An iteration that was in its final think time has done all its work.
        let was_resting = std::mem::take(&mut self.iteration.is_resting);
        let was_interrupted = !was_resting && was_interrupted;
        let run = &self.run;
        let due = self.iteration.first_due.unwrap_or_else(clock::now);
        let has_failed = self.iteration.failed_by.is_some();
        let unsent = self.iteration.unsent;

        run.in_window_of(due, || {
            run.end_iteration(self.number, was_interrupted);

            // An incomplete iteration might still have failed, so it does not count as a success.
            let is_complete = !was_interrupted && unsent.is_none();
            if has_failed || is_complete {
                let series = run.series.failed(self.iteration.failed_by);
                run.record(series, f64::from(u8::from(has_failed)));
            }
        });

        // An interrupted iteration records how long its timers have run. One with an unsent request
        // is missing load. One that hit a limit of Hyperscale, such as the maximum body size, did
        // send its load, and is counted separately.
        let limit = self.iteration.limit.take();
        let is_unprepared = self.count_unprepared_iteration(was_interrupted);
        if was_interrupted {
            self.interrupt_timers();
        } else if let Some(cause) = unsent.filter(|_| !is_unprepared) {
            run.count_as_missing(cause, due);
        } else if let Some(limit) = limit {
            run.tally.borrow_mut().counts.count_limited(limit);
        }
    }

    /// Notifies the protocols of the end of an iteration and records provisional values, also for
    /// its helpers.
    #[inline]
    pub(crate) fn end_iteration(&mut self, is_complete: bool) {
        self.net.sessions.others.end_iteration(is_complete);
        if self.net.provisional.is_some() || !self.helpers.is_empty() {
            self.record_provisional_and_notify_helpers(is_complete);
        }
    }

    #[inline(never)]
    fn record_provisional_and_notify_helpers(&mut self, is_complete: bool) {
        if let Some(values) = self.net.provisional.take() {
            values.values().for_each(|&(series, value)| self.run.record_now(series, value));
        }
        self.helpers.iter_mut().for_each(|helper| helper.end_iteration(is_complete));
    }

    /// Applies the current `on_error` to a failed request. `can_continue` is false if later
    /// steps would lack a value.
    pub fn on_failed(&mut self, step: StepIndex, can_continue: bool) -> Flow {
        if self.iteration.unsent.is_some() {
            // This is not the target's failure, and later steps would fail only because this one
            // was not sent.
            return Flow::EndIteration;
        }

        let flow = match self.on_error() {
            OnError::Continue if can_continue => {
                if !self.position.is_in_iteration {
                    self.note_failed_setup_request();
                }
                return Flow::Next;
            }
            OnError::Continue | OnError::EndIteration => Flow::EndIteration,
            OnError::EndVu => Flow::EndVu,
            OnError::Abort | OnError::FailTest => {
                let name = self.run.plan().steps.get(step.get()).map(|step| step.name.as_str());
                let why = format!("step `{}` failed", name.unwrap_or("?"));
                self.run.abort(Abort::Step, why, Stop::Graceful);
                Flow::EndVu
            }
        };

        self.run.record(self.run.series.failed_steps.get(&step).copied(), 1.0);
        self.note_failed(FailedBy::Request);
        flow
    }

    /// Marks the iteration as failed, which is counted at its end. A failed setup or teardown
    /// counts as a failed iteration at once.
    pub fn note_failed(&mut self, by: FailedBy) {
        if self.iteration.failed_by.is_none() && !self.position.is_in_iteration {
            self.run.record(self.run.series.failed(Some(by)), 1.0);
        }
        self.iteration.failed_by.get_or_insert(by);
    }

    /// Sleeps for a think time, which is excluded from the next request's latency.
    pub fn pause(&mut self, time: Duration) -> impl Future<Output = ()> {
        let mut end = clock::now() + time;
        self.iteration.follows_request = false;
        self.iteration.intended = self.iteration.intended.map(|intended| intended + time);
        if let Some(job_time) = self.run.clock.job_time(end) {
            end += think_time::delay_to_shared_wake_up(time, job_time, self.run.vus.active());
        }

        self.end_listening(WaitEnd::Answered);
        let declared = self.declare_wait();
        async move {
            clock::sleep_until(end).await;
            drop(declared);
        }
    }

    /// Ends an iteration with a think time. That is outside its duration, and ends early if the
    /// VU has to leave.
    pub async fn final_think_time(&mut self, time: Duration) {
        self.stop_timer(self.run.series.duration);
        self.iteration.is_resting = true;
        let _declared = self.declare_wait();
        self.idle_until(clock::now() + time).await;
    }

    /// Waits until the VU may start no further iteration.
    pub async fn until_leaving(&self) {
        self.control.wait_while(|| true).await;
    }

    /// Counts time in which the VU was being created as lag, and not as latency.
    pub fn count_init(&mut self, took: Duration) {
        note_init(took);
        self.run.recorder.borrow_mut().lag(took);
        self.iteration.intended = self.iteration.intended.map(|intended| intended + took);
    }

    /// Sets a variable.
    pub fn set(&mut self, local: LocalIndex, value: Value) {
        if let Some(slot) = self.locals.get_mut(local.get()) {
            *slot = Some(value);
        }
    }
}

/// The position of a VU and its iteration in the load. It is constant within an iteration.
#[derive(Debug, Clone, Copy, Default)]
pub struct Position {
    /// The VU's number within the whole load, from 0.
    pub vu: u64,
    /// The iteration's number within the VU, from 0. It continues after a handover.
    pub iteration: u64,
    /// The iteration's number within the whole load, which selects its data rows.
    pub row: u64,
    /// The iteration's draw of unique rows, if it made one.
    pub draw: Option<u64>,
    /// False in the VU's setup and teardown.
    pub is_in_iteration: bool,
    /// Whether the iteration belongs to the same recorded session as the one before it.
    pub continues_session: bool,
}
