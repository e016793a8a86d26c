//! Short tests with every shape of load and kind of threshold. One target in five is healthy.

use std::ops::Range;

use crate::case::{
    Aggregate, Attempts, Case, Check, Cluster, Effect, Fault, Latency, Load, Metric, Profile,
    Retry, Scope, Selection, Step, Subject, Target, Test, Threshold, Time, Workflow,
};
use crate::dice::{Dice, thousandths};

/// The requests per second of a whole case, at its peak.
const RATE_MAX: f64 = 60.0;
/// The time of the slowest healthy response.
const LONGEST: f64 = 0.7;

pub(super) fn draw(dice: &mut Dice) -> Case {
    let is_healthy = dice.chance(0.2);
    let duration = dice.pick(&[3.0, 4.0, 4.0, 5.0]);
    let medians = if is_healthy { [0.002, 0.02, 0.08, 0.2] } else { [0.002, 0.01, 0.03, 0.08] };
    let median = dice.pick(&medians);
    Drawing { dice, is_healthy, duration, median }.case()
}

struct Drawing<'a> {
    dice: &'a mut Dice,
    is_healthy: bool,
    duration: f64,
    median: f64,
}

impl Drawing<'_> {
    fn case(&mut self) -> Case {
        let names: &[&str] = if self.dice.chance(0.3) { &["shop", "api"] } else { &["shop"] };
        let rate = RATE_MAX / names.len() as f64;
        let workflows = names.iter().map(|name| self.workflow(name, rate, *name == names[0]));
        let mut test = Test { workflows: workflows.collect(), ..Test::default() };
        let threshold_count = self.dice.pick(&[1, 1, 2, 3]);
        test.thresholds = (0..threshold_count).map(|_| self.threshold(&test)).collect();

        let sigma = self.dice.pick(&[0.1, 0.5, 0.9]);
        let tail = self.by_health(&[0.0, 0.02, 0.05], &[0.0, 0.0, 0.0, 0.02]);
        let latency = Latency {
            usual: Time::LogNormal { median: self.median, sigma, longest: LONGEST },
            tail: Some((Selection::Chance(tail), Time::Uniform(LONGEST / 2.0, LONGEST))),
        };
        let fault_count = self.by_health(&[0], &[1, 1, 1, 2]);
        let faults = (0..fault_count).map(|_| self.fault(&test)).collect();

        Case {
            test,
            target: Target { latency, faults, ..Target::default() },
            cluster: Cluster::local(2),
            subjects: vec![Subject::Verdict],
            ..Case::default()
        }
    }

    fn by_health<T: Clone>(&mut self, healthy: &[T], faulty: &[T]) -> T {
        self.dice.pick(if self.is_healthy { healthy } else { faulty })
    }

    fn step(&mut self, name: &str) -> Step {
        let times = self.dice.pick(&[0, 0, 0, 1, 3]);
        let backoff = self.dice.pick(&[0.05, 0.3, 1.0, 2.0]);
        let checks = [Check::Status, Check::Body, Check::Latency];
        Step {
            tag: Some(self.dice.pick(&["read", "write"]).to_owned()),
            timeout: self.by_health(&[2.0, 10.0, 60.0], &[1.0, 1.0, 2.0, 10.0, 60.0]),
            retry: (times > 0).then_some(Retry { times, backoff }),
            checks: checks.into_iter().filter(|_| self.dice.chance(0.3)).collect(),
            pause_after: self.dice.pick(&[0.0, 0.0, 0.1, 0.3]),
            ..Step::get(name)
        }
    }

    fn workflow(&mut self, name: &str, request_rate: f64, is_first: bool) -> Workflow {
        let pages = self.dice.prefix(&["list", "item", "pay"]);
        let steps = pages.iter().map(|page| self.step(&format!("{name}_{page}"))).collect();
        let mut workflow = Workflow::new(name, Load::default(), steps);

        // Retries are load too, but rarely all at once.
        let retried = workflow.steps.iter().filter(|step| step.retry.is_some()).count();
        let attempts = (workflow.steps.len() + retried) as f64;
        let peak = (request_rate / attempts * self.dice.uniform(0.5, 1.0)).max(5.0);

        if self.dice.chance(0.5) {
            workflow.load = self.arrivals(peak as u32, is_first);
        } else {
            // The pause limits the rate of a VU.
            workflow.pause = self.dice.pick(&[0.2, 0.4]);
            let cycle = self.cycle(&workflow);
            let iterations = (self.duration / cycle).round() as u32;
            workflow.load = self.vus(((peak * cycle) as u32).max(2), iterations);
        }

        let healthy_stops = [0.0, 0.0, 0.0, 1.0, 30.0];
        let faulty_stops = [0.0, 0.0, 0.0, 0.5, 1.0, 2.0, 3.0];
        Workflow { graceful_stop: Some(self.by_health(&healthy_stops, &faulty_stops)), ..workflow }
    }

    /// The usual duration of an iteration.
    fn cycle(&self, workflow: &Workflow) -> f64 {
        workflow.think_time() + self.median * workflow.steps.len() as f64
    }

    fn arrivals(&mut self, peak: u32, is_first: bool) -> Load {
        // The first request marks the start in the log, so the first workflow cannot begin slowly.
        let low = if is_first || self.dice.chance(0.5) { (peak / 4).max(5) } else { 0 };
        let max_vus = if self.is_healthy || self.dice.chance(0.85) { 300 } else { 10 };
        let duration = self.duration;

        let profile = match self.dice.index(4) {
            0 if self.dice.chance(0.7) => Profile::new(low, [(peak, duration)]),
            0 => Profile::new(peak, [(low, duration)]),
            1 => {
                let before = self.dice.pick(&[0.5, 1.0, duration - 2.0]);
                let after = duration - before - 1.5;
                Profile::new(
                    low,
                    [(low, before), (peak, 0.0), (peak, 1.5), (low, 0.0), (low, after)],
                )
            }
            _ => Profile::constant(peak, duration),
        };
        Load::Rate { profile, max_vus: Some(max_vus) }
    }

    fn vus(&mut self, vus: u32, each: u32) -> Load {
        match self.dice.index(4) {
            0 => Load::vus(vus, self.duration),
            1 => {
                let low = (vus / 3).max(1);
                let half = self.duration / 2.0;
                let profile = Profile::new(low, [(vus, half), (self.dice.pick(&[low, vus]), half)]);
                Load::Vus { profile, graceful_ramp_down: Some(self.dice.pick(&[0.0, 1.0])) }
            }
            shape => {
                let max_duration = Some(self.by_health(&[20.0], &[5.0]));
                Load::Iterations { vus, each, are_shared: shape == 2, max_duration }
            }
        }
    }

    /// A range of at least two seconds, in half seconds.
    fn time_range(&mut self) -> Range<f64> {
        let halves = 2 * self.duration as u32;
        let start = self.dice.integer(0..=halves - 4);
        f64::from(start) / 2.0..f64::from(self.dice.integer(start + 4..=halves)) / 2.0
    }

    /// A scope that selects at least one of the steps.
    fn scope(&mut self, test: &Test, steps: &[&Step], has_only_workflows: bool) -> Scope {
        let one = self.dice.pick(steps);
        let other = self.dice.pick(steps);
        let workflow = test.workflow_of(&one.name).map(|workflow| workflow.name.clone());

        let mut scopes = vec![Scope::default(); 2];
        scopes.push(Scope { workflow, ..Scope::default() });
        if !has_only_workflows {
            let mut both = vec![one.name.clone(), other.name.clone()];
            both.dedup();
            scopes.push(Scope::of_step(&one.name));
            scopes.push(Scope { steps: both, ..Scope::default() });
            scopes.push(Scope { tag: one.tag.clone(), ..Scope::default() });
        }
        Scope {
            during: self.dice.chance(0.35).then(|| self.time_range()),
            ..self.dice.pick(&scopes)
        }
    }

    fn threshold(&mut self, test: &Test) -> Threshold {
        let mut steps: Vec<&Step> = test.steps().collect();
        let has_checks = steps.iter().any(|step| !step.checks.is_empty());
        let metric = self.dice.weighted(&[
            (Metric::Latency, 5),
            (Metric::ServiceTime, 1),
            (Metric::FirstByte, 2),
            (Metric::IterationDuration, 2),
            (Metric::Failed, 6),
            (Metric::Checks(None), if has_checks { 3 } else { 0 }),
            (Metric::Requests, 2),
        ]);
        steps.retain(|step| metric != Metric::Checks(None) || !step.checks.is_empty());
        let scope = self.scope(test, &steps, metric == Metric::IterationDuration);
        let fraction = self.dice.pick(&[0.01, 0.01, 0.05, 0.2]);

        let threshold = match metric {
            Metric::Checks(_) => {
                let checks = selected(test, &scope).flat_map(|(_, step)| step.checks.clone());
                let check = self.dice.pick(&checks.collect::<Vec<_>>());
                let check = self.dice.chance(0.4).then_some(check);
                Threshold::new(Metric::Checks(check), Aggregate::Fraction, fraction)
            }
            Metric::Failed if self.dice.chance(0.7) => {
                Threshold::new(metric, Aggregate::Fraction, fraction)
            }
            Metric::Failed => {
                Threshold::new(metric, Aggregate::CountBelow, self.dice.pick(&[1.0, 3.0, 10.0]))
            }
            Metric::Requests => self.request_count(test, &scope),
            _ => self.time_threshold(test, metric),
        };
        threshold.within(scope)
    }

    fn time_threshold(&mut self, test: &Test, metric: Metric) -> Threshold {
        let percentiles = [50, 90, 95, 95, 99].map(Aggregate::Percentile);
        let aggregates = [&percentiles[..], &[Aggregate::Average, Aggregate::Max]].concat();
        let aggregate = self.dice.pick(&aggregates);

        let mut limit = self.dice.pick(&[0.6, 0.8, 1.2]);
        let sees_tail = matches!(aggregate, Aggregate::Percentile(95..) | Aggregate::Max);
        if self.is_healthy && (sees_tail || self.median > 0.02) {
            limit += LONGEST;
        }
        if metric == Metric::IterationDuration {
            let usual = if self.is_healthy { LONGEST / 2.0 } else { self.median };
            let workflows = test.workflows.iter();
            let cycles = workflows.map(|flow| flow.think_time() + usual * flow.steps.len() as f64);
            limit += cycles.fold(0.0, f64::max);
        }
        Threshold::new(metric, aggregate, thousandths(limit))
    }

    fn request_count(&mut self, test: &Test, scope: &Scope) -> Threshold {
        if self.dice.chance(0.4) {
            let limit = self.dice.pick(&[1.0, 5.0]);
            return Threshold::new(Metric::Status(503), Aggregate::CountBelow, limit);
        }

        let seconds = scope.during.as_ref().map_or(self.duration, |range| range.end - range.start);
        let rate: f64 = selected(test, scope).map(|(workflow, _)| self.lowest_rate(workflow)).sum();
        let count = (rate * seconds * self.by_health(&[0.2], &[0.3, 0.9])).floor().max(1.0);
        let metric = self.dice.pick(&[Metric::Requests, Metric::Status(200)]);
        Threshold::new(metric, Aggregate::CountAtLeast, count)
    }

    /// The iterations per second with a healthy target, when the load is lowest.
    fn lowest_rate(&self, workflow: &Workflow) -> f64 {
        let lowest = workflow.load.profile().map_or(workflow.load.peak(), |profile| {
            profile.stages.iter().map(|stage| stage.to).fold(profile.start, u32::min)
        });
        f64::from(lowest) / if workflow.load.is_rate() { 1.0 } else { self.cycle(workflow) }
    }

    fn fault(&mut self, test: &Test) -> Fault {
        let effect = self.dice.weighted(&[
            (Effect::Hang, 6),
            (Effect::HangAfterHeaders, 2),
            (Effect::Reset, 2),
            (Effect::Truncate, 2),
            (Effect::Slow, 3),
            (Effect::Status(503), 4),
        ]);
        let delays: &[f64] =
            if effect == Effect::Slow { &[1.5, 2.5] } else { &[0.0, 0.0, 0.3, 1.5] };
        let all = test.step_names();
        let paths = if self.dice.chance(0.35) { vec![self.dice.pick(&all)] } else { all };
        let fault = Fault {
            delay: self.dice.pick(delays),
            selection: Selection::Every(self.dice.pick(&[1, 1, 1, 2, 5])),
            attempts: self.dice.pick(&[Attempts::Each, Attempts::All]),
            ..Fault::new(effect, paths)
        };

        match self.dice.index(5) {
            0 => Fault { selection: Selection::Every(self.dice.pick(&[1, 2, 3, 10])), ..fault },
            1 => Fault { above: self.dice.pick(&[6, 12, 20]), ..fault },
            2 => {
                let range = self.time_range();
                fault.during(range.start, Some(range.end))
            }
            _ => fault.during(self.dice.uniform(0.5, self.duration - 1.0), None),
        }
    }
}

fn selected<'a>(test: &'a Test, scope: &Scope) -> impl Iterator<Item = (&'a Workflow, &'a Step)> {
    let all =
        test.workflows.iter().flat_map(|flow| flow.steps.iter().map(move |step| (flow, step)));
    all.filter(|(workflow, step)| scope.selects(workflow, step))
}
