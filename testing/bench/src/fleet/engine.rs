//! An engine that only reports. It plays a constant number of looping VUs.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyperscale_metrics::{LoadCounts, WindowStats, vu_micros};
use hyperscale_model::{AttemptId, Time};
use hyperscale_wire::AttemptEnd;
use hyperscale_worker::{EngineCommand, EngineEvent, Preparation};

use super::Counts;
use super::windows::Windows;

pub(super) struct PretendEngine {
    worker: u64,
    windows: Rc<Windows>,
    counts: Arc<Counts>,
    attempts: BTreeMap<AttemptId, Attempt>,
    events: VecDeque<EngineEvent>,
}

struct Attempt {
    vus: u32,
    window: Duration,
    duration: Duration,
    run: Option<Run>,
}

struct Run {
    /// When the load starts, and the job time at that moment.
    origin: (Time, Duration),
    /// The job time of the load that has not been reported.
    left: Range<Duration>,
}

impl Attempt {
    fn of(Preparation { assignment, plan, .. }: &Preparation) -> Option<Self> {
        let load = &plan.workflow(assignment.attempt.shard.workflow)?.load;
        let vus = u32::try_from(assignment.slice.count(load.vus_max().into())).ok()?;
        Some(Self { vus, window: assignment.window, duration: load.duration(), run: None })
    }

    /// The number of the next window, and the job time at which its load ends.
    fn next_window(&self) -> Option<(u32, Duration)> {
        let left = &self.run.as_ref()?.left;
        let number = u32::try_from(left.start.as_nanos() / self.window.as_nanos()).ok()?;
        Some((number, (self.window * (number + 1)).min(left.end)))
    }

    fn next_deadline(&self) -> Option<Time> {
        let (_, end) = self.next_window()?;
        let (start, job_time) = self.run.as_ref()?.origin;
        Some(start + end.saturating_sub(job_time))
    }
}

impl PretendEngine {
    pub(super) const fn new(worker: u64, windows: Rc<Windows>, counts: Arc<Counts>) -> Self {
        Self { worker, windows, counts, attempts: BTreeMap::new(), events: VecDeque::new() }
    }

    pub(super) fn obey(&mut self, now: Time, command: EngineCommand) {
        match command {
            EngineCommand::Prepare(preparation) => {
                let attempt = preparation.assignment.attempt;
                self.attempts.extend(Attempt::of(&preparation).map(|prepared| (attempt, prepared)));
                self.events.push_back(EngineEvent::Prepared { attempt });
            }
            EngineCommand::Start { attempt, start_in, job_elapsed, load_elapsed, .. } => {
                let Some(attempt) = self.attempts.get_mut(&attempt) else { return };
                let end = job_elapsed + attempt.duration.saturating_sub(load_elapsed);
                attempt.run =
                    Some(Run { origin: (now + start_in, job_elapsed), left: job_elapsed..end });
                self.counts.attempts_started.fetch_add(1, Ordering::Relaxed);
            }
            EngineCommand::Stop { attempt, .. } => self.end(attempt, AttemptEnd::Stopped),
            EngineCommand::Discard { attempt } => drop(self.attempts.remove(&attempt)),
            _ => {}
        }
    }

    fn end(&mut self, attempt: AttemptId, end: AttemptEnd) {
        if self.attempts.remove(&attempt).is_some() {
            let published = BTreeMap::new();
            self.events.push_back(EngineEvent::Ended {
                attempt,
                end,
                published,
                draws_made: Some(0),
            });
            self.counts.attempts_ended.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.attempts.values().filter_map(Attempt::next_deadline).min()
    }

    /// The job time up to which an attempt has reported.
    pub(super) fn job_time(&self, attempt: AttemptId) -> Option<Duration> {
        Some(self.attempts.get(&attempt)?.run.as_ref()?.left.start)
    }

    /// The next event that is due. With `may_hurry`, a window is due as soon as its load has started.
    pub(super) fn next_event(&mut self, now: Time, may_hurry: bool) -> Option<EngineEvent> {
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }

        let is_due =
            |attempt: &Attempt| attempt.next_deadline().is_some_and(|at| may_hurry || at <= now);
        let (&id, attempt) = self.attempts.iter_mut().find(|(_, attempt)| is_due(attempt))?;
        let (number, end) = attempt.next_window()?;
        let left = &mut attempt.run.as_mut()?.left;
        let vu_time = vu_micros(attempt.vus.into(), end.saturating_sub(left.start));
        left.start = end;

        let figures = WindowStats {
            stats: self.windows.of(self.worker, number.into()),
            vus: attempt.vus,
            in_flight: attempt.vus,
            oldest: Duration::from_millis(300),
            busiest_core: 300,
            load: Some(LoadCounts { due: vu_time, vu_time, ..LoadCounts::default() }),
            is_last: left.is_empty(),
            ..WindowStats::default()
        };
        self.counts.requests.fetch_add(figures.stats.requests(), Ordering::Relaxed);
        if figures.is_last {
            self.end(id, AttemptEnd::Finished);
        }
        Some(EngineEvent::Window {
            attempt: id,
            window: number.into(),
            figures: figures.into(),
            draws_made: 0,
        })
    }
}
