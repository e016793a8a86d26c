//! The model of a target: steps with noisy latencies, and mechanisms that delay or refuse them.
//!
//! Times are seconds of the target's own clock, which runs on from one job to the next.

use std::collections::VecDeque;

use hyperscale_model::SplitMix;

use crate::draw::Draw as _;

/// The gauges that move for other reasons than latency.
pub(crate) const UNRELATED: [&str; 7] = [
    "rate(http_requests)",
    "cpu_percent",
    "sessions_stored",
    "uptime_seconds",
    "young_heap_bytes",
    "idle_connections",
    "batch_jobs_running",
];

/// A kind of request.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    pub(crate) name: String,
    pub(crate) workflow: usize,
    /// The share of iterations that send it.
    pub(crate) chance: f64,
    /// Median seconds without any mechanism.
    pub(crate) time: f64,
    /// The share of requests that are slower, and by which factor.
    pub(crate) tail: (f64, f64),
    /// The share of requests that get status 500.
    pub(crate) fails: f64,
    /// The share of responses that fail a check which only warns.
    pub(crate) is_wrong: f64,
}

/// Something that delays or refuses requests.
#[derive(Debug, Clone)]
pub(crate) enum Mechanism {
    /// Connections that are each held for `hold` seconds; one connection is a lock. After a wait of
    /// `patience`, the service tries twice more, while the first try still takes its turn.
    Pool { free_at: VecDeque<f64>, hold: f64, patience: f64 },
    /// A token bucket, which responds with status 429.
    Limiter { rate: f64, burst: f64, tokens: f64 },
    /// Each request adds an item, and each item that waits makes a request slower by `cost`.
    Queue { drain: f64, cost: f64, items: f64 },
    /// A cache that warms within `seconds`.
    Cold { extra: f64, seconds: f64 },
    /// All requests wait until its end.
    Pause { seconds: f64 },
    /// Memory is short, and each second adds this time of garbage collection to a request.
    Leak { growth: f64 },
    /// A dependency is slower by `extra`.
    Slow { extra: f64 },
}

/// A mechanism in a target.
#[derive(Debug, Clone)]
pub(crate) struct Trouble {
    pub(crate) mechanism: Mechanism,
    /// Its name in `Server-Timing`, and that of its gauge.
    pub(crate) names: (&'static str, &'static str),
    /// The step that it affects; all if absent.
    pub(crate) step: Option<usize>,
    /// It has no effect before this time.
    pub(crate) from: f64,
    /// The time of its last request, with the delay of that.
    last: (f64, f64),
}

impl Mechanism {
    pub(crate) fn pool(size: u64, rate: f64, patience: f64) -> Self {
        let free_at = (0..size).map(|_| 0.0).collect();
        Self::Pool { free_at, hold: size as f64 / rate, patience }
    }

    /// The requests per second that it can sustain.
    pub(crate) fn rate(&self) -> f64 {
        match self {
            Self::Pool { free_at, hold, .. } => free_at.len() as f64 / hold,
            Self::Limiter { rate, .. } | Self::Queue { drain: rate, .. } => *rate,
            Self::Cold { .. } | Self::Pause { .. } | Self::Leak { .. } | Self::Slow { .. } => {
                f64::INFINITY
            }
        }
    }
}

impl Trouble {
    pub(crate) const fn new(
        mechanism: Mechanism,
        names: (&'static str, &'static str),
        step: Option<usize>,
        from: f64,
    ) -> Self {
        Self { mechanism, names, step, from, last: (0.0, 0.0) }
    }

    /// The delay of a request, and its time in a pool; `None` if it is refused. `speed` scales the
    /// work of this request.
    fn meet(&mut self, now: f64, speed: f64) -> Option<(f64, f64)> {
        let (since, age) = (now - self.last.0, now - self.from);
        self.last.0 = now;
        let (delay, held) = match &mut self.mechanism {
            Mechanism::Pool { hold, .. } if age < 0.0 => (0.0, *hold * speed),
            _ if age < 0.0 => (0.0, 0.0),
            Mechanism::Pool { free_at, hold, patience } => {
                let mut take = || {
                    let start = free_at.pop_front().unwrap_or(now).max(now);
                    let end = start + *hold * speed;
                    free_at.insert(free_at.partition_point(|at| *at < end), end);
                    start - now
                };
                let wait = take();
                // The queue of a real pool is bounded too.
                if wait > *patience && wait < 20.0 {
                    take();
                    take();
                }
                (wait, *hold * speed)
            }
            Mechanism::Limiter { rate, burst, tokens } => {
                *tokens = (*tokens + since * *rate).min(*burst);
                if *tokens < 1.0 {
                    self.last.1 = 1.0;
                    return None;
                }
                *tokens -= 1.0;
                (0.0, 0.0)
            }
            Mechanism::Queue { drain, cost, items } => {
                *items = (*items - since * *drain).max(0.0) + 1.0;
                (*items * *cost, 0.0)
            }
            Mechanism::Cold { extra, seconds } => {
                (*extra * speed * (1.0 - (age / *seconds).powi(3)).max(0.0), 0.0)
            }
            Mechanism::Pause { seconds } => ((*seconds - age).max(0.0), 0.0),
            Mechanism::Leak { growth } => (*growth * age * speed, 0.0),
            Mechanism::Slow { extra } => (*extra * speed, 0.0),
        };
        self.last.1 = delay;
        Some((delay, held))
    }

    fn gauge(&self, now: f64) -> f64 {
        match &self.mechanism {
            Mechanism::Pool { free_at, hold, .. } => {
                free_at.iter().map(|at| ((at - now) / hold - 1.0).max(0.0)).sum::<f64>().round()
            }
            Mechanism::Limiter { tokens, .. } => tokens.round(),
            Mechanism::Queue { drain, items, .. } => {
                (items - (now - self.last.0) * drain).max(0.0).round()
            }
            Mechanism::Cold { .. }
            | Mechanism::Pause { .. }
            | Mechanism::Leak { .. }
            | Mechanism::Slow { .. } => 0.001 + self.last.1,
        }
    }
}

/// What a target does with a request.
#[derive(Debug, Clone)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) seconds: f64,
    pub(crate) is_wrong: bool,
    /// The delay of each trouble.
    pub(crate) delays: Vec<f64>,
}

/// What a target says about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Timing {
    None,
    /// Parts that do not overlap.
    Flat,
    /// Also `app` and `total`, which enclose them.
    Nested,
}

#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// The share of all iterations that each workflow starts.
    pub(crate) workflows: Vec<f64>,
    pub(crate) steps: Vec<Step>,
    pub(crate) troubles: Vec<Trouble>,
    /// The deviation of the logarithm of each piece of work.
    pub(crate) spread: f64,
    pub(crate) timing: Timing,
    /// Seconds at the end of each iteration in which it sends nothing.
    pub(crate) think: f64,
    /// The median of a custom metric that each iteration records.
    pub(crate) custom: f64,
    /// The time at which an unrelated batch job starts.
    pub(crate) batch_at: f64,
    pub(crate) now: f64,
    pub(crate) random: SplitMix,
    /// The logarithm of the machine's speed, which drifts.
    pub(crate) mood: f64,
    pub(crate) served: f64,
    pub(crate) connections: f64,
}

impl Target {
    /// A random factor with a mean of 1.
    pub(crate) fn noise(&mut self) -> f64 {
        (self.spread * (self.random.normal() - self.spread / 2.0)).exp()
    }

    pub(crate) fn serve(&mut self, step: usize) -> Response {
        let Step { time, tail, fails, is_wrong, .. } = self.steps[step];
        let (mood, tail) = (self.mood.exp(), if self.random.chance(tail.0) { tail.1 } else { 1.0 });
        let mut response = Response {
            status: if self.random.chance(fails) { 500 } else { 200 },
            seconds: time * tail * mood * self.noise(),
            is_wrong: self.random.chance(is_wrong),
            delays: vec![0.0; self.troubles.len()],
        };
        self.served += 1.0;
        let speed = mood * self.noise();
        for (trouble, delay) in self.troubles.iter_mut().zip(&mut response.delays) {
            if trouble.step.is_some_and(|own| own != step) {
                continue;
            }
            match trouble.meet(self.now, speed) {
                Some((wait, held)) => {
                    *delay = wait;
                    response.seconds += wait + held;
                }
                None => return Response { status: 429, seconds: 0.002, ..response },
            }
        }
        response
    }

    /// The parts of a response's `Server-Timing`.
    pub(crate) fn timings(&self, response: &Response) -> Vec<(&'static str, f64)> {
        let names = self.troubles.iter().map(|it| it.names.0);
        let mut parts: Vec<_> = names.zip(response.delays.iter().copied()).collect();
        let served = response.seconds;
        let rest = served - response.delays.iter().sum::<f64>();
        parts.extend([("db", rest * 0.6), ("render", rest * 0.2)]);
        match self.timing {
            Timing::None => parts.clear(),
            Timing::Flat => {}
            Timing::Nested => {
                parts.extend([("app", 0.1), ("total", 0.05)].map(|it| (it.0, served - rest * it.1)))
            }
        }
        parts
    }

    /// A second has passed, in which `requests` arrived. Returns the gauges: one for each trouble,
    /// and some that have nothing to do with latency.
    pub(crate) fn tick(&mut self, requests: f64) -> Vec<(&'static str, f64)> {
        // It deviates by 1 %, for about 20 s at a time.
        self.mood = 0.95 * self.mood + 0.0031 * self.random.normal();
        self.connections = (self.connections + self.random.normal()).max(1.0);
        let now = self.now;
        let own = self.troubles.iter().map(|it| (it.names.1, it.gauge(now)));
        let mut gauges: Vec<_> = own.collect();
        gauges.extend(UNRELATED.into_iter().zip([
            requests,
            (2.0 + requests / 10.0) * (1.0 + 0.1 * self.random.normal()),
            (self.served / 3.0).round(),
            20.0 + now,
            2e7 + (self.served * 3e5) % 8e7,
            self.connections.round(),
            if now > self.batch_at { 4.0 } else { 0.0 },
        ]));
        gauges
    }

    /// The share of all iterations that send a step.
    pub(crate) fn share_of(&self, step: usize) -> f64 {
        self.workflows[self.steps[step].workflow] * self.steps[step].chance
    }

    pub(crate) fn step_name(&self, step: usize) -> String {
        format!("w{}/{}", self.steps[step].workflow, self.steps[step].name)
    }
}
