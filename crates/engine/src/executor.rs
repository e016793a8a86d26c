//! Executors: which users there are when, and when iterations start.
//!
//! The planning (users at an instant, instants of starts, shares of cores) is the pure code of
//! `hyperscale-plan`; this module holds tasks to it. All loads end the same way: nothing new
//! starts, running iterations get the workflow's `graceful_stop`, then they are cut.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::SplitMix;
use hyperscale_plan::{Amount, Arrivals, Distribution, Load, LoadKind, Slice, Workflow};
use tokio::task::JoinSet;

use crate::alarm::Alarm;
use crate::control::{Control, Start};
use crate::draws::NoRows;
use crate::life::{Left, Quota};
use crate::run::{Run, Stopping};
use crate::script::is_scenario;
use crate::user::User;
use crate::{Stop, Work};
use hyperscale_net::clock;

/// How often users are counted anew along a ramp.
const RAMP_STEP: Duration = Duration::from_millis(20);

/// Starts are handed out at most this often: what falls due in between goes out together, so that
/// high rates cost few wake-ups and low ones are on time.
const START_STEP: Duration = Duration::from_micros(50);

/// Users are hired for so long without a pause; then the core does other things, such as to hear of a
/// stop. Each pause lets all users that are there take a step, so there must be few.
const HIRING_MAX: Duration = Duration::from_millis(100);
/// The clock is read once for so many users.
const HIRED_AT_ONCE: u64 = 1_000;

/// A start that is later than this because its core was busy or frozen is dropped, and its lag
/// counted: the target never gets more than the plan says, not even to catch up.
const LATE_MAX: Duration = Duration::from_millis(25);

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
    let Some(total) = workflow.load.iterations() else { return 0 };
    let cores = useful_cores(&work.slice, workflow, work.cores.len());
    let all = work.slice.count(total);
    let mut before = 0;
    for share in work.slice.split_evenly(cores) {
        let mine = share.count(total);
        if share == *slice {
            let done = u128::from(work.iterations_done.min(all));
            let until = |units: u64| done * u128::from(units) / u128::from(all.max(1));
            return u64::try_from(until(before + mine) - until(before)).unwrap_or(mine);
        }
        before += mine;
    }
    0
}

/// Runs a load to its end, beginning where it stands at an instant, which is so much `late`.
///
/// # Errors
///
/// If the task of a VU panicked, or the system gives no timer.
pub(crate) async fn execute(run: &Rc<Run>, begin: Instant, late: Duration) -> Result<(), String> {
    let mut crew = Crew::new(Rc::clone(run));
    crew.follow_pauses();
    match run.workflow().load.kind() {
        LoadKind::Looping => crew.loop_users().await,
        LoadKind::Iterations => crew.iterate().await,
        LoadKind::Arrivals => crew.arrive(begin, late).await,
    }
    crew.settle().await;
    crew.failure.map_or(Ok(()), Err)
}

/// The users of a run.
struct Crew {
    run: Rc<Run>,
    load: Load,
    /// By their number within the slice. Those that have left stay, so that they are not hired
    /// again.
    users: BTreeMap<u64, Hired>,
    tasks: JoinSet<Left>,
    /// Why it cannot go on.
    failure: Option<String>,
}

struct Hired {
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
        Self { run, load, users: BTreeMap::new(), tasks, failure: None }
    }

    fn hire(&mut self, number: u64, quota: Quota) -> Rc<Control> {
        let control = Rc::new(Control::default());
        let mut user = User::new(Rc::clone(&self.run), Rc::clone(&control), number);
        if let Some(left) = self.users.remove(&number).and_then(|before| before.left) {
            user.resume(left);
        }
        self.tasks.spawn_local(user.work(quota));
        let hired = Hired { control: Rc::clone(&control), left: None, cut_at: None };
        self.users.insert(number, hired);
        control
    }

    fn on_left(&mut self, left: Result<Left, tokio::task::JoinError>) {
        match left {
            Ok(left) => {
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
    async fn wait(&mut self, until: Option<Instant>) {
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

    fn is_stopped(&self) -> bool {
        self.run.stopping().is_some() || self.failure.is_some()
    }

    /// When the load is over; `None` while it stands still.
    fn end(&self) -> Option<Instant> {
        self.run.instant_of(self.load.duration())
    }

    fn is_over(&self) -> bool {
        self.end().is_some_and(|end| clock::now() >= end)
    }

    fn wanted_users(&self, now: Instant) -> u64 {
        let planned = self.load.scaled_vus_at(self.run.load_time(now), self.run.amount());
        self.run.slice.count(u64::from(planned.unwrap_or(0)))
    }

    async fn loop_users(&mut self) {
        // VUs that replace those of a lost worker cannot know how far these had come.
        let lost = u64::from(self.run.work.attempt.number.0).saturating_sub(1);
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
                return; // Nobody would do anything until the end.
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

    async fn iterate(&mut self) {
        while self.run.is_paused.get() && !self.is_stopped() {
            self.wait(None).await;
        }
        let run = Rc::clone(&self.run);
        let all = run.slice.count(self.load.iterations().unwrap_or(0));
        let left = all.saturating_sub(run.iterations_done);
        let users = run.slice.count(u64::from(self.load.vus_max())).min(left);
        // An attempt that goes on where another was lost no longer knows which user did what.
        let each = match self.load {
            Load::PerVuIterations { iterations, .. } if run.work.iterations_done == 0 => {
                Some(iterations)
            }
            _ => None,
        };
        let mut since = clock::now();
        for number in 0..users {
            self.hire(number, each.map_or(Quota::Shared, Quota::Each));
            if !self.may_go_on(number, &mut since).await {
                return;
            }
        }
        while !self.tasks.is_empty() && !self.is_stopped() && !self.is_over() {
            self.wait(self.end()).await;
        }
        // A core without VUs must not take the rest from the others.
        if !self.is_stopped() && users > 0 {
            let (ended, cut, busy) = run.so_far();
            run.drop_iterations(match each {
                Some(each) => each.saturating_mul(users).saturating_sub(ended + cut + busy),
                None => run.iterations.take_rest(),
            });
        }
    }

    async fn arrive(&mut self, begin: Instant, late: Duration) {
        let Some(arrivals) = self.load.arrivals() else { return };
        let run = Rc::clone(&self.run);
        let users_max = run.slice.count(u64::from(self.load.vus_max())).max(1);
        let due_since = begin.checked_sub(late).unwrap_or(begin);
        let mut schedule = Schedule::new(&run, arrivals, run.load_time(due_since));
        let mut alarm = match Alarm::new() {
            Ok(alarm) => alarm,
            Err(error) => {
                self.failure = Some(format!("cannot create a timer: {error}"));
                return;
            }
        };
        let mut handed_out = begin;
        let mut next = schedule.next();
        while let Some(due) = next {
            let now = clock::now();
            if self.is_stopped() {
                return;
            }
            let Some(intended) = run.instant_of(due.after) else {
                self.wait(None).await; // The load stands still.
                continue;
            };
            if intended > now {
                let at = intended.max(handed_out + START_STEP);
                tokio::select! {
                    () = alarm.at(at) => {}
                    () = run.changed.notified() => {}
                    Some(left) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                        self.on_left(left);
                    }
                }
                handed_out = clock::now();
                continue;
            }
            let lag = now - intended;
            if !schedule.is_sent(&due, run.amount()) {
                // Scaled down: this one is left out.
            } else if !run.lease.holds(now) {
                run.drop_start();
            } else if lag > LATE_MAX && intended < begin {
                // Nobody had told this core to begin.
                run.drop_start();
            } else if lag > LATE_MAX {
                // The core was away. Sent now, these starts would be a burst that nobody planned.
                run.recorder.borrow_mut().drop_late_start(lag);
                run.drop_iterations(1);
            } else if run.idle.borrow().is_empty() && self.users.len() as u64 >= users_max {
                run.drop_start();
            } else {
                match run.draw() {
                    Ok(draw) => self.give(Start { intended, number: due.number, draw }),
                    // A start that finds no row is never made later.
                    Err(NoRows::Yet | NoRows::Left) => run.drop_start(),
                }
                run.tell_rows_wanted();
            }
            next = schedule.next();
            // Starts that are due together are handed out together, but responses are not kept
            // waiting for a long row of them.
            if schedule.handed_out.is_multiple_of(64) {
                tokio::task::yield_now().await;
            }
        }
        while !self.is_over() && !self.is_stopped() {
            self.wait(self.end()).await;
        }
    }

    /// Gives a start to a user that is idle, or to a new one.
    fn give(&mut self, start: Start) {
        let idle = self.run.idle.borrow_mut().pop();
        match idle {
            Some(idle) => idle.assign(start),
            None => self.hire(self.users.len() as u64, Quota::Assigned).assign(start),
        }
    }

    /// Lets running iterations finish within the workflow's `graceful_stop`, then cuts them and
    /// gives their `finally` steps the same time. After a stop, its limit holds whatever the plan
    /// says.
    async fn settle(&mut self) {
        let grace = self.run.workflow().graceful_stop.min(self.run.stop_limit);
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

/// Sleeps until an instant, or for ever.
async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => clock::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}

/// The starts of an arrival rate on one core, in their order.
struct Schedule {
    arrivals: Arrivals,
    slice: Slice,
    /// The number of the next start within the slice.
    local: u64,
    handed_out: u64,
    poisson: Option<Poisson>,
}

struct Poisson {
    random: SplitMix,
    /// Decides which starts are left out of a load that is scaled down.
    left_out: SplitMix,
    share: f64,
    area: f64,
}

/// A start that is due when the load's time is `after`.
#[derive(Debug, Clone, Copy)]
struct Due {
    after: Duration,
    number: u64,
    /// Its number within the slice.
    local: u64,
}

impl Schedule {
    fn new(run: &Run, arrivals: Arrivals, begin: Duration) -> Self {
        // What an earlier attempt may have sent already is left out.
        let begin = begin.max(run.work.load_sent);
        let slice = run.slice.clone();
        let local = slice.count(arrivals.due_before(begin));
        run.iterations.skip_to(arrivals.due_before(begin));
        let is_poisson = matches!(
            run.workflow().load,
            Load::ConstantArrivalRate { distribution: Distribution::Poisson, .. }
                | Load::RampingArrivalRate { distribution: Distribution::Poisson, .. }
        );
        let seed = |kind| SplitMix::new(run.seed_of(slice.global(0).unwrap_or(0), kind));
        let poisson = is_poisson.then(|| Poisson {
            random: seed(1),
            left_out: seed(2),
            share: slice.share(),
            area: arrivals.area_at(begin),
        });
        Self { arrivals, slice, local, handed_out: 0, poisson }
    }

    fn next(&mut self) -> Option<Due> {
        let number = self.slice.global(self.local)?;
        let after = match &mut self.poisson {
            None => self.arrivals.time_of(number)?,
            Some(poisson) => {
                // Gaps of the area are exponential, whatever the rate is.
                poisson.area += -(1.0 - poisson.random.unit()).ln() / poisson.share;
                self.arrivals.time_of_area(poisson.area)?
            }
        };
        let local = self.local;
        self.local += 1;
        self.handed_out += 1;
        Some(Due { after, number, local })
    }

    /// Whether a start is among those that a scaled load sends: evenly, or at random where starts
    /// come at random, which leaves them independent.
    fn is_sent(&mut self, due: &Due, amount: Option<Amount>) -> bool {
        let Some(amount) = amount else { return true };
        match &mut self.poisson {
            Some(poisson) => poisson.left_out.chance(amount.share()),
            None => {
                let sent = |local| amount.of_starts(&self.slice, local);
                sent(due.local + 1) > sent(due.local)
            }
        }
    }
}
