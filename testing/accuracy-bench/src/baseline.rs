//! Comparisons of builds whose differences are known.

use hyperscale_analysis::compare::{ComparedRun, Comparison, compare};
use hyperscale_model::{JobId, SplitMix};
use hyperscale_plan::{Aggregate, BuiltIn, Threshold, Unit};
use hyperscale_results::JobResult;
use hyperscale_wording::comparison_text;

use crate::draw::{self, Draw as _};
use crate::run::run;
use crate::target::{Mechanism, Target, Trouble};
use crate::{Case, Goal, report};

pub(crate) const GOALS: [Goal; 2] = [
    Goal { name: "baseline: a regression passes", allowed: 0.0 },
    Goal { name: "baseline: an equal build fails, or cannot be judged", allowed: 0.05 },
];

/// Seconds of the warm-up, in a test of a target with a cache.
const WARM_UP: f64 = 5.0;

/// A build, with its test.
#[derive(Clone)]
struct Build {
    target: Target,
    rate: f64,
    seconds: f64,
    is_cold: bool,
}

impl Build {
    /// Each run has its own noise, its own cold start, and perhaps a short stall.
    fn run(&self, random: &mut SplitMix) -> JobResult {
        let mut target = self.target.clone();
        (target.random, target.mood) = (random.fork(), 0.01 * random.normal());
        let mut plan = report::plan(&target, (self.rate, self.rate), self.seconds);
        let (p95, less) = (Aggregate::Percentile(95.0), hyperscale_plan::Comparison::Less);
        plan.thresholds.push(Threshold {
            metric: report::CUSTOM.to_owned(),
            unit: Unit::NONE,
            ..Threshold::of(BuiltIn::Latency, p95, less, 1e4, "items_scanned.p95 < 10000")
        });
        if self.is_cold {
            let seconds = random.between(0.5, WARM_UP - 1.0);
            target.troubles.push(draw::cold(random, 0, seconds));
            plan.run.warmup = std::time::Duration::from_secs_f64(WARM_UP);
        }
        if random.chance(0.2) {
            target.troubles.push(draw::pause(self.seconds * random.unit(), 0.2 * random.unit()));
        }
        let log = run(&mut target, &plan, |_| false);
        report::result(&target, plan, &log, JobId::from_parts(1, 1))
    }

    /// Makes it worse, and says how. A step with few requests gets a larger change, since no test
    /// can see a small one in them.
    fn spoil(&mut self, random: &mut SplitMix, before: &mut Self) -> &'static str {
        let (target, seconds) = (&mut self.target, self.seconds);
        let index = draw::victim(random, target);
        let is_rare = self.rate * seconds * target.share_of(index) < 250.0;
        let whole: f64 = target.steps.iter().map(|it| it.time).sum();
        let (count, step) = (target.steps.len(), &mut target.steps[index]);
        let part = if is_rare { 1.0 } else { random.between(0.05, 1.0) };
        match random.below(12) {
            0 if !is_rare => {
                step.tail = (step.tail.0 + random.between(0.06, 0.2), random.between(4.0, 10.0));
                "a tail is slower"
            }
            1 if !is_rare => {
                let growth = step.time * random.between(2.0, 8.0) / (seconds / 2.0);
                let leak = Mechanism::Leak { growth };
                target.troubles.push(Trouble::new(leak, ("gc", "gc"), Some(index), seconds / 2.0));
                "a leak shows in the second half"
            }
            2 if count > 1 => {
                step.fails = part;
                before.target.steps[(index + 1) % count].fails = part;
                "a step fails while another was repaired"
            }
            3 => {
                step.fails = part;
                "a step fails"
            }
            4 => {
                step.is_wrong = (step.is_wrong + part.max(0.1)).min(1.0);
                "a check fails"
            }
            5 => {
                target.think += (whole + target.think) * random.between(0.5, 3.0);
                "iterations take longer"
            }
            6 => {
                target.custom *= random.between(1.3, 4.0);
                "a custom metric is higher"
            }
            7 => {
                step.name = "checkout".to_owned();
                step.time *= 4.0;
                "a step is renamed and slower"
            }
            8 if count > 1 && step.workflow == 0 && index > 0 => {
                target.steps.remove(index);
                "a step is gone"
            }
            9 => {
                self.rate /= random.between(1.2, 4.0);
                "the load is lower"
            }
            _ => {
                step.time *=
                    if is_rare { random.between(3.0, 10.0) } else { random.between(1.25, 4.0) };
                "a step is slower"
            }
        }
    }
}

pub(crate) fn case(seed: u64) -> Case<2> {
    let random = &mut SplitMix::new(seed).fork();
    let (rate, seconds) = (random.between(10.0, 100.0), random.between(30.0, 120.0).round());
    let rare = random.between(0.01, 0.2).max(10.0 / rate / seconds);
    let mut target = draw::target(random, rare);
    target.think = random.pick(&[0.0, 0.0, 0.5]);
    let build = Build { target, rate, seconds, is_cold: random.chance(0.25) };
    let (is_file, tolerance) = (random.chance(0.6), random.pick(&["", "10%"]).parse().ok());
    let (mut good, mut bad) = (build.clone(), build.clone());
    let change = bad.spoil(random, &mut good);

    let [worse, equal] = [(&good, &bad), (&build, &build)].map(|(before, after)| {
        let (before, after) = (before.run(random), after.run(random));
        let before = if is_file {
            ComparedRun::Summary(&before.summary)
        } else {
            ComparedRun::Result(&before)
        };
        compare(before, ComparedRun::Result(&after), tolerance, &[])
    });

    let passes = |it: &Comparison| !it.is_worse && it.inconclusive.is_none();
    let shown = if passes(&worse) {
        format!("{change}: {}", comparison_text(&worse))
    } else {
        comparison_text(&equal)
    };
    let text = format!("{rate:.0}/s for {seconds} s, spread {:.2}; {shown}", build.target.spread);
    Case { misses: [passes(&worse), !passes(&equal)], text }
}
