//! Executors: which users there are when, and when iterations start.
//!
//! The planning (users at an instant, instants of starts, shares of cores) is the pure code of
//! `hyperscale-plan`; this module holds tasks to it. All loads end the same way: nothing new
//! starts, running iterations get the workflow's `graceful_stop`, then they are cut.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::LoadCause;
use hyperscale_plan::{Load, LoadKind, Slice, Workflow};
use tokio::task::JoinSet;

use crate::control::Control;
use crate::life::{Left, Quota};
use crate::run::{Run, Stopping};
use crate::script::is_scenario;
use crate::user::User;
use crate::{Stop, Work};
use hyperscale_net::clock;

/// How often users are counted anew along a ramp.
const RAMP_STEP: Duration = Duration::from_millis(20);

/// Users are hired for so long without a pause; then the core does other things, such as to hear of a
/// stop. Each pause lets all users that are there take a step, so there must be few.
const HIRING_MAX: Duration = Duration::from_millis(100);
/// The clock is read once for so many users.
const HIRED_AT_ONCE: u64 = 1_000;

/// The fewest VUs on a core for a script with an arrival rate. Scripts size one pool of VUs tightly, and a core
/// cannot use those that are idle on another.
const POOL_MIN: u64 = 16;

/// More iterations than a load of looping VUs ever runs.
const ITERATIONS_PER_ATTEMPT: u64 = 1 << 40;

/// How many cores have users to run, of those that an attempt has.
pub(crate) fn useful_cores(slice: &Slice, workflow: &Workflow, cores: usize) -> usize {
    let load = &workflow.load;
    let mut most = load.cores_max(slice);
    if is_scenario(workflow) && load.kind() == LoadKind::Arrivals {
        most = most.min(slice.count(u64::from(load.vus_max())) / POOL_MIN);
    }
    usize::try_from(most).unwrap_or(cores).clamp(1, cores.max(1))
}

/// A core's share of the iterations that earlier attempts have done, such that the cores' shares
/// sum to it and none has more than its load.
pub(crate) fn done_before(work: &Work, slice: &Slice, workflow: &Workflow) -> u64 {
    let Some(all) = workflow.load.iterations_of(&work.slice) else { return 0 };
    let cores = useful_cores(&work.slice, workflow, work.cores.len());
    let mut before = 0;
    for share in work.slice.split_evenly(cores) {
        let mine = workflow.load.due_in_all(&share);
        if share == *slice {
            let done = u128::from(work.iterations_done.min(all));
            let until = |units: u64| done * u128::from(units) / u128::from(all.max(1));
            return u64::try_from(until(before + mine) - until(before)).unwrap_or(mine);
        }
        before += mine;
    }
    0
}

/// Where an attempt begins.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Begin {
    /// The load's time.
    pub(crate) position: Duration,
    /// When the core received its start, if that was too late to send all its load.
    pub(crate) told_at: Option<Instant>,
}

/// Runs a load to its end.
///
/// # Errors
///
/// If the task of a VU panicked, or the system gives no timer.
pub(crate) async fn execute(run: &Rc<Run>, mut begin: Begin) -> Result<(), String> {
    let mut crew = Crew::new(Rc::clone(run));
    let (work, kind) = (&run.work, crew.load.kind());
    if kind == LoadKind::Arrivals {
        // What an earlier attempt may have sent already is left out.
        begin.position = begin.position.max(work.load_sent);
    }
    let begins_at = match crew.load.iterations_of(&work.slice) {
        Some(all) => work.iterations_done.min(all),
        None => crew.load.due_before(&work.slice, begin.position),
    };
    run.tally.borrow_mut().begin(begins_at, begin.position, run.lease.lapsed(clock::now()));
    crew.follow_pauses();
    let mut quota = None;
    match kind {
        LoadKind::Looping => crew.loop_users(begin).await,
        LoadKind::Iterations => quota = crew.iterate().await,
        LoadKind::Arrivals => crew.arrive(begin).await,
    }
    crew.settle().await;
    crew.count_unstarted(quota);
    crew.failure.map_or(Ok(()), Err)
}

/// The users of a run.
pub(crate) struct Crew {
    pub(crate) run: Rc<Run>,
    pub(crate) load: Load,
    /// By their number within the slice. Those that have left stay, so that they are not hired
    /// again.
    pub(crate) users: BTreeMap<u64, Hired>,
    pub(crate) tasks: JoinSet<Left>,
    /// Users that have ended by themselves, by cause.
    pub(crate) ended: Vec<(LoadCause, u64)>,
    /// Set once no further iteration starts.
    is_settling: bool,
    /// Why it cannot go on.
    pub(crate) failure: Option<String>,
}

pub(crate) struct Hired {
    control: Rc<Control>,
    /// What it continues with if it comes back.
    left: Option<Left>,
    /// When a user that is too many is cut.
    cut_at: Option<Instant>,
}

impl Crew {
    fn new(run: Rc<Run>) -> Self {
        let load = run.workflow().load.clone();
        let tasks = JoinSet::new();
        Self {
            run,
            load,
            users: BTreeMap::new(),
            tasks,
            ended: Vec::new(),
            is_settling: false,
            failure: None,
        }
    }

    pub(crate) fn hire(&mut self, number: u64, quota: Quota) -> Rc<Control> {
        let control = Rc::new(Control::default());
        let mut user = User::new(Rc::clone(&self.run), Rc::clone(&control), number);
        if let Some(left) = self.users.remove(&number).and_then(|before| before.left) {
            user.resume(left);
        } else {
            user.script = self.run.prepared.borrow_mut().remove(&number);
        }
        self.tasks.spawn_local(user.work(quota));
        let hired = Hired { control: Rc::clone(&control), left: None, cut_at: None };
        self.users.insert(number, hired);
        control
    }

    pub(crate) fn on_left(&mut self, left: Result<Left, tokio::task::JoinError>) {
        if self.is_settling {
            self.run.count_time(|tally| tally.finishing = Some(self.tasks.len() as u64));
        }
        match left {
            Ok(left) => {
                left.cause.into_iter().for_each(|cause| count_one(&mut self.ended, cause));
                if let Some(user) = self.users.get_mut(&left.number) {
                    user.left = Some(left);
                }
            }
            Err(error) if error.is_panic() => {
                self.failure.get_or_insert_with(|| "the task of a VU panicked".to_owned());
            }
            Err(_) => {} // Cut by us.
        }
    }

    /// Waits until an instant, or until something has changed, or the load stops or goes on. Without
    /// an instant something must change.
    pub(crate) async fn wait(&mut self, until: Option<Instant>) {
        let turn = self.run.next_turn(clock::now());
        let until = until.into_iter().chain(turn).min();
        let run = Rc::clone(&self.run);
        tokio::select! {
            () = sleep_until(until) => {}
            () = run.changed.notified() => {}
            Some(left) = self.tasks.join_next(), if !self.tasks.is_empty() => self.on_left(left),
        }
        self.follow_pauses();
        self.follow_rows();
    }

    /// Lets users that wait for unique rows go on once they are leased.
    fn follow_rows(&self) {
        self.run.tell_rows_wanted();
        if self.run.has_new_rows.take() {
            self.users.values().for_each(|user| user.control.wake());
        }
    }

    /// Lets users stop or go on where the load does.
    fn follow_pauses(&self) {
        let (run, was_paused) = (&self.run, self.run.is_paused.get());
        run.is_paused.set(run.stands_still(clock::now()));
        if was_paused && !run.is_paused.get() {
            self.users.values().for_each(|user| user.control.wake());
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.run.stopping().is_some() || self.failure.is_some()
    }

    /// When the load is over; `None` while it stands still.
    pub(crate) fn end(&self) -> Option<Instant> {
        self.run.instant_of(self.load.duration())
    }

    pub(crate) fn is_over(&self) -> bool {
        self.end().is_some_and(|end| clock::now() >= end)
    }

    fn wanted_users(&self, now: Instant) -> u64 {
        let planned = self.load.scaled_vus_at(self.run.load_time(now), self.run.amount());
        self.run.slice.count(u64::from(planned.unwrap_or(0)))
    }

    /// Tells the tally which of the wanted users have ended by themselves.
    fn count_ended(&self, wanted: u64) {
        if self.ended.is_empty() {
            return;
        }
        let mut ended = Vec::new();
        let causes = self.users.range(..wanted).filter_map(|(_, user)| user.left.as_ref()?.cause);
        causes.for_each(|cause| count_one(&mut ended, cause));
        if self.run.tally.borrow().ended != ended {
            self.run.count_time(|tally| tally.ended = ended);
        }
    }

    async fn loop_users(&mut self, begin: Begin) {
        let run = Rc::clone(&self.run);
        let skip = |to, cause| run.tally.borrow_mut().skip_until(run.share(), to, cause);
        if let Some(told_at) = begin.told_at {
            skip(run.load_time(told_at), LoadCause::LateStart);
            skip(run.load_time(clock::now()), LoadCause::GeneratorLate);
        }
        // VUs that replace those of a lost worker cannot know how far these had come.
        let lost = u64::from(run.work.attempt.number.0 + run.work.forerunners).saturating_sub(1);
        self.run.iterations.skip_to(lost * ITERATIONS_PER_ATTEMPT);
        let (is_ramp, grace) = match &self.load {
            Load::RampingVus { graceful_ramp_down, .. } => (true, *graceful_ramp_down),
            _ => (false, self.run.workflow().graceful_stop),
        };
        loop {
            if self.is_over() || self.is_stopped() {
                return;
            }
            if self.run.lacks_rows() && self.tasks.is_empty() {
                // No user would do anything until the end.
                run.count_time(|_| {});
                return skip(self.load.duration(), LoadCause::RowsUsedUp);
            }
            let now = clock::now();
            // A load that stands still hires nobody: there would be a user's setup to run.
            let is_paused = self.run.is_paused.get();
            let wanted = self.wanted_users(now);
            let mut since = now;
            for number in 0..if is_paused { 0 } else { wanted } {
                match self.users.get_mut(&number) {
                    Some(user) if user.cut_at.is_none() => {}
                    Some(user) if user.left.is_none() => {
                        if user.control.keep() {
                            user.cut_at = None;
                        }
                    }
                    // New, or back after it had to leave.
                    Some(_) | None => {
                        self.hire(number, Quota::Unlimited);
                        if !self.may_go_on(number, &mut since).await {
                            return;
                        }
                    }
                }
            }
            for (_, user) in self.users.range_mut(wanted..) {
                if user.left.is_some() {
                    continue;
                }
                let cut_at = *user.cut_at.get_or_insert_with(|| {
                    user.control.leave();
                    now + grace
                });
                if now >= cut_at {
                    user.control.cut();
                }
            }
            self.count_ended(wanted);
            let step = (is_ramp && !is_paused).then(|| now + RAMP_STEP);
            let next = [self.end(), self.next_cut(), step].into_iter().flatten().min();
            self.wait(next).await;
        }
    }

    /// Lets the core do other things now and then, while many users are hired; false if there is no
    /// more to do afterwards.
    async fn may_go_on(&self, hired: u64, since: &mut Instant) -> bool {
        if !hired.is_multiple_of(HIRED_AT_ONCE) || clock::now() - *since < HIRING_MAX {
            return true;
        }
        tokio::task::yield_now().await;
        *since = clock::now();
        !self.is_stopped() && !self.is_over()
    }

    fn next_cut(&self) -> Option<Instant> {
        let cuts =
            self.users.values().filter(|user| user.left.is_none()).filter_map(|user| user.cut_at);
        let now = clock::now();
        cuts.filter(|&at| at > now).min()
    }

    /// Returns how the iterations were handed out, unless the load was stopped.
    async fn iterate(&mut self) -> Option<Quota> {
        while self.run.is_paused.get() && !self.is_stopped() {
            self.wait(None).await;
        }
        let run = Rc::clone(&self.run);
        let all = self.load.due_in_all(&run.slice);
        let left = all.saturating_sub(run.iterations_done);
        let users = run.slice.count(u64::from(self.load.vus_max())).min(left);
        // An attempt that goes on where another was lost no longer knows which user did what.
        let quota = match self.load {
            Load::PerVuIterations { iterations, .. } if run.work.iterations_done == 0 => {
                Quota::Each(iterations)
            }
            _ => Quota::Shared,
        };
        // The cores of a script share their iterations, so any may have some left.
        let users = users.max(u64::from(quota == Quota::Shared && run.iterations.has_more()));
        let mut since = clock::now();
        for number in 0..users {
            self.hire(number, quota);
            if !self.may_go_on(number, &mut since).await {
                break;
            }
        }
        while !self.tasks.is_empty() && !self.is_stopped() && !self.is_over() {
            self.wait(self.end()).await;
        }
        (!self.is_stopped()).then_some(quota)
    }

    /// Counts iterations that no user has begun, once all have left. What a stop has kept from
    /// beginning is for the gate to account for.
    fn count_unstarted(&self, quota: Option<Quota>) {
        let run = &self.run;
        let users = || self.users.values();
        for user in users().filter(|user| user.control.take_start().is_some()) {
            let cause = user.left.as_ref().and_then(|left| left.cause);
            run.drop_start(cause.unwrap_or(LoadCause::NoFreeVu), Duration::ZERO);
        }
        let mut left = match quota {
            None => return,
            Some(Quota::Each(_)) => {
                let (ended, cut, busy) = run.so_far();
                self.load.due_in_all(&run.slice).saturating_sub(ended + cut + busy)
            }
            Some(_) => run.iterations.take_rest(),
        };
        run.drop_iterations(left);
        let mut tally = run.tally.borrow_mut();
        if let Some(Quota::Each(each)) = quota {
            for gone in users().filter_map(|user| user.left.as_ref()) {
                let Some(cause) = gone.cause else { continue };
                let own = each.saturating_sub(gone.begun).min(left);
                tally.skip(cause, own);
                left -= own;
            }
        }
        let cause = match self.ended.iter().max_by_key(|(_, users)| *users) {
            Some((cause, _)) if !self.is_over() => *cause,
            _ if tally.has_lacked_lease => LoadCause::NoLeader,
            _ if self.is_over() => LoadCause::MaxDuration,
            _ => LoadCause::Unexplained,
        };
        tally.skip(cause, left);
    }

    /// Lets running iterations finish within the workflow's `graceful_stop`, then cuts them and
    /// gives their `finally` steps the same time. After a stop, its limit holds whatever the plan
    /// says.
    async fn settle(&mut self) {
        let grace = self.run.workflow().graceful_stop.min(self.run.stop_limit);
        self.is_settling = true;
        self.run.count_time(|tally| tally.finishing = Some(self.tasks.len() as u64));
        for user in self.users.values().filter(|user| user.left.is_none()) {
            user.control.leave();
        }
        self.let_finish(grace, |stopping| match stopping.stop {
            Stop::Graceful => Some(stopping.cut_by),
            Stop::Now | Stop::Silent => None,
        })
        .await;
        for user in self.users.values().filter(|user| user.left.is_none()) {
            user.control.cut();
        }
        // Without `finally` steps, a cut user ends the next time its task is polled.
        if !self.run.program.finally.is_empty() {
            self.let_finish(grace, |stopping| match stopping.stop {
                Stop::Graceful | Stop::Now => Some(stopping.by),
                Stop::Silent => None,
            })
            .await;
            self.tasks.abort_all();
        }
        while let Some(left) = self.tasks.join_next().await {
            self.on_left(left);
        }
    }

    /// Waits until all users have left, or for this long, or until a stop allows no more.
    async fn let_finish(&mut self, grace: Duration, allowed: impl Fn(Stopping) -> Option<Instant>) {
        let limit = clock::now() + grace;
        let cut = |user: &Hired| Some((user.cut_at?, Rc::clone(&user.control)));
        let mut cuts: Vec<_> = self.users.values().filter_map(cut).collect();
        cuts.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        while !self.tasks.is_empty() {
            let limit = match self.run.stopping().map(&allowed) {
                Some(None) => return,
                Some(Some(by)) => limit.min(by),
                None => limit,
            };
            if clock::now() >= limit {
                return;
            }
            // VUs that a ramp has sent away keep their own limit.
            while let Some((_, control)) = cuts.pop_if(|(at, _)| *at <= clock::now()) {
                control.cut();
            }
            self.wait(Some(cuts.last().map_or(limit, |(at, _)| limit.min(*at)))).await;
        }
    }
}

fn count_one(counts: &mut Vec<(LoadCause, u64)>, cause: LoadCause) {
    match counts.iter_mut().find(|(known, _)| *known == cause) {
        Some((_, count)) => *count += 1,
        None => counts.push((cause, 1)),
    }
}

/// Sleeps until an instant, or for ever.
async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => clock::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
