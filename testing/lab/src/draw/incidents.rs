//! Ramps, spikes, and steady loads of 20 to 35 seconds, and soaks, against a bottleneck or an incident.

use crate::case::{
    Aggregate, Bottleneck, Case, Cluster, Effect, Fault, Language, Latency, Load, Metric, Profile,
    Selection, Step, Subject, Target, Test, Threshold, Workflow,
};
use crate::dice::{Dice, thousandths};

/// The time of a request varies evenly by this fraction around its mean.
const JITTER: f64 = 0.15;
const GRACEFUL_STOP: f64 = 4.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Constant,
    GentleRamp,
    SteepRamp,
    Staircase,
    Spike,
    Soak,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    None,
    Outage,
    Spikes,
    Slowdown,
    Errors,
    ColdStart,
    Recurring,
    /// A short slowdown of one step, and later an outage.
    Two,
    Pool,
    BoundedPool,
    Limiter,
    PoolAndOutage,
}

pub(super) fn draw(dice: &mut Dice, language: Language) -> Case {
    use Shape::{Constant, GentleRamp, Soak, Spike, Staircase, SteepRamp};

    let is_locust = language == Language::Locust;
    let shape = if is_locust {
        dice.pick(&[Constant, Staircase])
    } else {
        dice.weighted(&[
            (Constant, 6),
            (GentleRamp, 4),
            (SteepRamp, 4),
            (Staircase, 3),
            (Spike, 3),
            (Soak, 1),
        ])
    };
    let trouble = trouble(dice, shape);
    let latency = dice.uniform(0.03, 0.08);
    let timeout = dice.pick(&[2.0, 3.0, 10.0]);
    let mut drawing = Drawing { dice, trouble, latency, timeout };

    let mut test =
        Test { workflows: vec![drawing.main_workflow(shape, is_locust)], ..Test::default() };
    if !is_locust && drawing.dice.chance(0.3) {
        test.workflows.push(drawing.second_workflow(test.main()));
    }
    if drawing.dice.chance(0.8) {
        let limit = drawing.dice.pick(&[0.25, 0.3, 0.5]);
        test.thresholds = vec![
            Threshold::new(Metric::Latency, Aggregate::Percentile(95), limit),
            Threshold::new(Metric::Failed, Aggregate::Fraction, 0.01),
        ];
    }

    let target = Target {
        latency: Latency::uniform(latency * (1.0 - JITTER), latency * (1.0 + JITTER)),
        bottleneck: drawing.bottleneck(&test),
        faults: drawing.faults(&test),
        ..Target::default()
    };
    let subjects = vec![
        Subject::Latencies,
        Subject::Stages,
        Subject::Limit,
        Subject::Findings,
        Subject::Answers,
    ];
    Case { test, target, cluster: Cluster::local(2), subjects, ..Case::default() }
}

fn trouble(dice: &mut Dice, shape: Shape) -> Trouble {
    let bottleneck_weight = usize::from(!matches!(shape, Shape::Constant | Shape::Soak));
    dice.weighted(&[
        (Trouble::None, 4),
        (Trouble::Recurring, 3),
        (Trouble::Two, 2),
        (Trouble::Outage, 6),
        (Trouble::Spikes, 3),
        (Trouble::Slowdown, 3),
        (Trouble::Errors, 2),
        (Trouble::ColdStart, 2),
        (Trouble::Pool, 14 * bottleneck_weight),
        (Trouble::BoundedPool, 5 * bottleneck_weight),
        (Trouble::Limiter, 5 * bottleneck_weight),
        (Trouble::PoolAndOutage, 2 * bottleneck_weight),
    ])
}

struct Drawing<'a> {
    dice: &'a mut Dice,
    trouble: Trouble,
    /// The mean time of a healthy request.
    latency: f64,
    timeout: f64,
}

impl Drawing<'_> {
    fn workflow(&self, name: &str, pages: &[&str], pause: f64, load: Load) -> Workflow {
        let steps = pages.iter().map(|page| Step { timeout: self.timeout, ..Step::get(page) });
        let workflow = Workflow::new(name, load, steps.collect());
        Workflow { pause, graceful_stop: Some(GRACEFUL_STOP), ..workflow }
    }

    /// The level of load that gives a healthy target a number of requests per second.
    fn level(&self, requests: f64, pages: usize, looping_pause: Option<f64>) -> u32 {
        let cycle = looping_pause.map_or(1.0, |pause| pause + self.latency * pages as f64);
        (requests / pages as f64 * cycle).round() as u32
    }

    fn main_workflow(&mut self, shape: Shape, must_loop: bool) -> Workflow {
        let pages = self.dice.prefix(&["home", "search", "cart", "pay"]);
        let is_looping =
            must_loop || self.dice.chance(if shape == Shape::Constant { 0.75 } else { 0.4 });
        let pause =
            if is_looping { self.dice.uniform(0.3, 0.9) } else { self.dice.pick(&[0.0, 0.0, 0.3]) };

        let requests = self.dice.uniform(70.0, 110.0);
        let peak = self.level(requests, pages.len(), is_looping.then_some(pause));
        let profile = self.profile(shape, peak);
        self.workflow("shop", pages, pause, load(profile, is_looping))
    }

    /// No load starts at zero, so that the first request in the log marks the start.
    fn profile(&mut self, shape: Shape, peak: u32) -> Profile {
        let level = |fraction: f64| ((f64::from(peak) * fraction).round() as u32).max(2);
        let dice = &mut *self.dice;

        match shape {
            Shape::Constant => Profile::constant(level(0.7), dice.integer(22..=28).into()),
            Shape::Soak => Profile::constant(level(0.25), dice.integer(100..=130).into()),
            Shape::GentleRamp => {
                Profile::new(level(dice.uniform(0.3, 0.5)), [(peak, dice.integer(26..=30).into())])
            }
            Shape::SteepRamp => {
                let ending = dice.pick(&[vec![(peak, 7.0)], vec![(peak, 3.0), (level(0.2), 4.0)]]);
                let ramp = (peak, dice.integer(13..=18).into());
                Profile::new(level(0.15), [ramp].into_iter().chain(ending))
            }
            Shape::Spike => {
                let usual = level(dice.uniform(0.25, 0.4));
                let stages = [
                    (usual, dice.integer(8..=10)),
                    (peak, dice.integer(0..=1)),
                    (peak, dice.integer(4..=7)),
                    (usual, 0),
                    (usual, 10),
                ];
                Profile::new(usual, stages.map(|(to, seconds)| (to, seconds.into())))
            }
            Shape::Staircase => {
                let count = dice.integer(4..=6);
                let height = |number: u32| level(f64::from(number) / f64::from(count));
                let seconds = f64::from(28 / count);
                let stairs = (1..=count).map(height).flat_map(|to| [(to, 0.0), (to, seconds)]);
                Profile::new(height(1), stairs.skip(1))
            }
        }
    }

    /// A smaller copy of the main workflow's arrival rate, or a constant load.
    fn second_workflow(&mut self, main: &Workflow) -> Workflow {
        let pages = self.dice.prefix(&["list", "export"]);
        if let Load::Rate { profile, .. } = &main.load
            && self.dice.chance(0.4)
        {
            let scale = main.steps.len() as f64 / pages.len() as f64 / 3.0;
            let scaled = |level: u32| (f64::from(level) * scale).ceil() as u32;
            let stages = profile.stages.iter().map(|stage| (scaled(stage.to), stage.seconds));
            let profile = Profile::new(scaled(profile.start), stages);
            return self.workflow("admin", pages, 0.0, load(profile, false));
        }

        let pause = self.dice.chance(0.5).then_some(0.4);
        let requests = self.dice.uniform(15.0, 25.0);
        let profile =
            Profile::constant(self.level(requests, pages.len(), pause), main.load.duration());
        self.workflow("admin", pages, pause.unwrap_or(0.0), load(profile, pause.is_some()))
    }

    fn bottleneck(&mut self, test: &Test) -> Option<Bottleneck> {
        use Trouble::{BoundedPool, Limiter, Pool, PoolAndOutage};

        if !matches!(self.trouble, Pool | BoundedPool | Limiter | PoolAndOutage) {
            return None;
        }

        // Looping VUs slow down with a pool, so beside them a rate would have no single limit.
        let is_rate = test.main().load.is_rate();
        let users = test.workflows.iter().filter(|workflow| workflow.load.is_rate() == is_rate);
        let shared = users.flat_map(|workflow| &workflow.steps).map(|step| step.name.clone());
        let paths = if self.dice.chance(0.35) {
            shared.collect()
        } else {
            vec![self.dice.pick(&test.main().steps).name]
        };

        // VUs must get far beyond the capacity before their latency exceeds a threshold.
        let progress = match self.trouble {
            PoolAndOutage => 0.75,
            _ if self.dice.chance(0.04) => -0.05,
            _ if is_rate => self.dice.uniform(0.3, 0.75),
            _ => self.dice.uniform(0.15, 0.5),
        };
        let demands = test.workflows.iter().map(|flow| self.demand(flow, &paths, progress));
        let capacity = thousandths(demands.sum());

        if self.trouble == Limiter {
            let burst = (capacity * self.dice.uniform(0.1, 1.0)).round().max(3.0);
            return Some(Bottleneck::Limiter { paths, capacity, burst });
        }
        let servers = (capacity * self.latency).round().max(1.0) as usize;
        let queue_max = (capacity * self.dice.uniform(0.1, 0.8)).round().max(3.0) as usize;
        let queue_max = (self.trouble == BoundedPool).then_some(queue_max);
        Some(Bottleneck::Pool { paths, capacity, servers, queue_max })
    }

    /// The requests per second for some paths, at a fraction of the way from the start to the peak.
    fn demand(&self, workflow: &Workflow, paths: &[String], progress: f64) -> f64 {
        let start = workflow.load.profile().map_or(0.0, |profile| profile.start.into());
        let level = start + progress * (f64::from(workflow.load.peak()) - start);
        let cycle = workflow.pause + self.latency * workflow.steps.len() as f64;
        let iterations = if workflow.load.is_rate() { level } else { level / cycle };
        iterations * paths.iter().filter(|path| workflow.has_step(path)).count() as f64
    }

    fn faults(&mut self, test: &Test) -> Vec<Fault> {
        let dice = &mut *self.dice;
        let all = test.step_names();
        let one = vec![dice.pick(&all)];
        let paths = dice.pick(&[one.clone(), all.clone()]);
        let start = dice.uniform(7.0, test.main().load.duration() - 11.0);
        let outage = dice.pick(&[Effect::Status(503), Effect::Freeze(200)]);
        let slow =
            Fault { delay: dice.uniform(0.15, 0.7), ..Fault::new(Effect::Slow, paths.clone()) };
        let errors = |fraction, paths| Fault {
            selection: Selection::Chance(fraction),
            ..Fault::new(Effect::Status(500), paths)
        };

        match self.trouble {
            Trouble::Outage => {
                let end = dice.chance(0.65).then(|| start + dice.uniform(3.5, 6.0));
                vec![Fault::new(outage, paths).during(start, end)]
            }
            Trouble::PoolAndOutage => vec![Fault::new(outage, all).during(4.0, Some(8.0))],
            Trouble::Spikes => (dice.prefix(&[start, start + 7.0]).iter())
                .map(|at| slow.clone().during(*at, Some(at + dice.uniform(1.5, 3.0))))
                .collect(),
            Trouble::Slowdown => {
                let rare = Fault { delay: slow.delay, ..errors(0.06, one.clone()) };
                let faults = dice.chance(0.3).then_some(rare).into_iter();
                let faults = faults.chain([Fault { paths: one, ..slow }]);
                faults.map(|fault| fault.during(start, None)).collect()
            }
            Trouble::Errors => {
                let end = dice.pick(&[None, Some(start + 4.0)]);
                vec![errors(dice.uniform(0.15, 0.6), paths).during(start, end)]
            }
            Trouble::ColdStart => vec![slow.during(0.0, Some(dice.uniform(2.5, 5.0)))],
            Trouble::Recurring => {
                let period = thousandths(test.main().load.duration() / dice.uniform(3.6, 4.4));
                let since = dice.pick(&[0.0, period / 2.0]);
                let fault = dice.pick(&[slow, Fault::new(outage, paths)]);
                let fault = fault.during(since, Some(since + dice.uniform(0.25, 0.35) * period));
                vec![Fault { period: Some(period), ..fault }]
            }
            Trouble::Two => vec![
                Fault { paths: one, ..slow }.during(3.0, Some(5.5)),
                Fault::new(Effect::Status(503), all).during(start + 3.0, Some(start + 7.0)),
            ],
            Trouble::None | Trouble::Pool | Trouble::BoundedPool | Trouble::Limiter => Vec::new(),
        }
    }
}

const fn load(profile: Profile, is_looping: bool) -> Load {
    if is_looping {
        Load::Vus { profile, graceful_ramp_down: Some(GRACEFUL_STOP) }
    } else {
        Load::Rate { profile, max_vus: Some(600) }
    }
}
