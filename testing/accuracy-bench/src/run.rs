//! Sends the load of a plan to a target, in virtual time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use hyperscale_analysis::TrialProgress;
use hyperscale_metrics::{Reading, Scraped};
use hyperscale_plan::{Action, Pause, Plan, Workflow};

use crate::target::{Response, Target};

/// Seconds after which the client gives a request up.
pub(crate) const TIMEOUT: f64 = 10.0;

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) step: usize,
    pub(crate) start: f64,
    pub(crate) response: Response,
}

impl Request {
    pub(crate) const fn seconds(&self) -> f64 {
        self.response.seconds.min(TIMEOUT)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.response.status != 200 || self.response.seconds > TIMEOUT
    }
}

#[derive(Debug)]
pub(crate) struct Iteration {
    pub(crate) workflow: usize,
    pub(crate) start: f64,
    pub(crate) end: f64,
    pub(crate) custom: f64,
}

/// All that happened in a job. Times are seconds from its start.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) requests: Vec<Request>,
    pub(crate) iterations: Vec<Iteration>,
    pub(crate) scraped: Scraped,
    pub(crate) stopped: Option<f64>,
    pub(crate) end: f64,
}

/// Times are nanoseconds, so that they have an order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Second,
    Arrival {
        workflow: usize,
        number: u64,
    },
    /// An iteration goes on with the first of its steps from `step` on.
    Next {
        workflow: usize,
        began: u64,
        step: usize,
    },
    Ended {
        has_failed: bool,
        after: u64,
    },
}

/// Draws the seconds of the pause after a step. A plan lists only pauses, one for each step.
fn pause_after(step: usize, workflow: &Workflow, target: &mut Target) -> f64 {
    let own = target.steps[step].workflow;
    let position = target.steps[..step].iter().filter(|earlier| earlier.workflow == own).count();

    match workflow.steps.get(position).map(|step| &step.action) {
        Some(Action::Pause(Pause::Uniform { min, max })) => {
            min.as_secs_f64() + (*max - *min).as_secs_f64() * target.random.unit()
        }
        _ => 0.0,
    }
}

/// Reads the target's gauges. Like a worker, it reports a gauge only once its value has changed.
#[derive(Default)]
struct Scraper {
    gauges: BTreeMap<&'static str, Gauge>,
    /// The number of requests that had started at the last reading.
    requests: usize,
}

struct Gauge {
    unsent: Vec<Reading>,
    first: f64,
    has_changed: bool,
}

impl Scraper {
    fn scrape(&mut self, target: &mut Target, now: f64, log: &mut Log) {
        let during = [now - 1.0, now].map(Duration::from_secs_f64).into();
        let new_requests = log.requests.len() - self.requests;
        self.requests = log.requests.len();

        for (name, value) in target.tick(new_requests as f64) {
            let unchanged = Gauge { unsent: Vec::new(), first: value, has_changed: false };
            let gauge = self.gauges.entry(name).or_insert(unchanged);
            gauge.unsent.push(Reading::Value {
                server: "target".to_owned(),
                series: name.to_owned(),
                during,
                value,
                is_chosen: false,
            });
            gauge.has_changed |= value.to_bits() != gauge.first.to_bits();
            if gauge.has_changed {
                gauge.unsent.drain(..).for_each(|reading| log.scraped.add(&reading));
            }
        }
    }
}

/// Draws the next step that an iteration sends, from the step `first` on.
fn next_step(target: &mut Target, workflow: usize, first: usize) -> Option<usize> {
    let Target { steps, random, .. } = target;
    (first..steps.len())
        .find(|&step| steps[step].workflow == workflow && random.chance(steps[step].chance))
}

/// Runs a job. `stops` is asked each second while the load runs.
pub(crate) fn run(
    target: &mut Target,
    plan: &Plan,
    mut stops: impl FnMut(TrialProgress) -> bool,
) -> Log {
    let nanos = |seconds: f64| (seconds * 1e9) as u64;
    let arrivals: Vec<_> =
        plan.workflows.iter().filter_map(|workflow| workflow.load.arrivals()).collect();
    let arrival = |workflow: usize, number| {
        let at = arrivals[workflow].time_of(number)?;
        Some(Reverse((at.as_nanos() as u64, Event::Arrival { workflow, number })))
    };
    let mut events: BinaryHeap<_> =
        (0..arrivals.len()).filter_map(|workflow| arrival(workflow, 0)).collect();
    events.push(Reverse((nanos(1.0), Event::Second)));

    let origin = target.now;
    let mut log = Log::default();
    let mut scraper = Scraper::default();
    let mut ended = 0;
    let mut failed = 0;
    let mut time_us = 0.0;

    while let Some(Reverse((at, event))) = events.pop() {
        let now = at as f64 / 1e9;
        target.now = origin + now;
        match event {
            Event::Second if events.is_empty() => {}
            Event::Second => {
                scraper.scrape(target, now, &mut log);

                let progress = TrialProgress {
                    elapsed_ms: at / 1_000_000,
                    requests: ended,
                    failed,
                    in_flight: log.requests.len() as u64 - ended,
                    time_us,
                    has_failed_threshold: failed * 100 > ended,
                };

                let is_loaded = now < plan.planned_duration().as_secs_f64();
                if is_loaded && log.stopped.is_none() && stops(progress) {
                    log.stopped = Some(now);
                }
                events.push(Reverse((at + nanos(1.0), Event::Second)));
            }
            Event::Arrival { .. } if log.stopped.is_some() => {}
            Event::Arrival { workflow, number } => {
                events.extend(arrival(workflow, number + 1));
                events.push(Reverse((at, Event::Next { workflow, began: at, step: 0 })));
            }
            Event::Next { workflow, began, step } => {
                let Some(step) = next_step(target, workflow, step) else {
                    let start = began as f64 / 1e9;
                    let end = now + target.think;
                    let custom = target.custom * target.noise();
                    log.iterations.push(Iteration { workflow, start, end, custom });
                    log.end = log.end.max(end);
                    continue;
                };

                let request = Request { step, start: now, response: target.serve(step) };
                let end = at + nanos(request.seconds());
                let has_failed = request.has_failed();
                events.push(Reverse((end, Event::Ended { has_failed, after: end - at })));
                let resumed = end + nanos(pause_after(step, &plan.workflows[workflow], target));
                events.push(Reverse((resumed, Event::Next { workflow, began, step: step + 1 })));
                log.requests.push(request);
            }
            Event::Ended { has_failed, after } => {
                time_us += after as f64 / 1e3;
                ended += 1;
                failed += u64::from(has_failed);
            }
        }
    }
    log
}
