//! Baselines of several runs, with simulated noise between the runs.

use hyperscale_model::{JobId, SplitMix};
use hyperscale_results::{Latency, Summary};
use hyperscale_wording::comparison_text;

use super::steady;
use crate::compare::{ComparedRun, Comparison, compare_with_runs};

/// A machine on which each step of each run is faster or slower as a whole.
struct Machine {
    random: SplitMix,
    template: Summary,
    /// The standard deviation of the logarithm of a median.
    noise: f64,
    /// The factor by which all steps of the next run are slower.
    contention: f64,
    runs: u64,
}

impl Machine {
    fn new(steps: usize, noise: f64) -> Self {
        let mut template = steady(20, 1, 40.0).summary;
        template.metrics.clear();
        template.steps = vec![template.steps[0].clone(); steps];
        for (index, step) in template.steps.iter_mut().enumerate() {
            step.name = format!("shop/step{index}");
            step.metrics.clear();
        }
        Self { random: SplitMix::new(5), template, noise, contention: 1.0, runs: 0 }
    }

    fn noise_factor(&mut self) -> f64 {
        // The sum of twelve uniform values is nearly normal, with a variance of 1.
        let normal = (0..12).map(|_| self.random.unit()).sum::<f64>() - 6.0;
        (self.noise * normal).exp()
    }

    /// A run whose first step takes `slowdown` times as long as usual.
    fn run(&mut self, slowdown: f64) -> Summary {
        let mut run = self.template.clone();
        self.runs += 1;
        run.job = JobId::from_parts(self.runs, 1);

        for (index, step) in run.steps.iter_mut().enumerate() {
            let usual = 40_000.0 * self.contention;
            let p50 = usual * self.noise_factor() * if index == 0 { slowdown } else { 1.0 };
            let tail = 0.2 * p50 * self.noise_factor().powi(3);
            step.latency_us = Latency {
                count: 1_000,
                min: 0.8 * p50,
                mean: p50 + 0.2 * tail,
                p50,
                p90: p50 + tail,
                p95: p50 + 1.5 * tail,
                p99: p50 + 2.0 * tail,
                p99_9: p50 + 3.0 * tail,
                max: p50 + 4.0 * tail,
            };
        }
        run
    }

    fn comparison(&mut self, baseline: [f64; 5], slowdown: f64) -> Comparison {
        let baseline = baseline.map(|factor| self.run(factor));
        compared(&baseline, &self.run(slowdown))
    }
}

fn compared(baseline: &[Summary], after: &Summary) -> Comparison {
    let runs: Vec<_> = baseline.iter().map(ComparedRun::Summary).collect();
    compare_with_runs(&runs, ComparedRun::Summary(after), None).unwrap()
}

#[cfg(feature = "slow-tests")]
#[test]
fn unchanged_runs_pass_on_a_noisy_machine_with_few_or_many_steps() {
    // If the noise reaches the tolerance, a step is slower than in all five runs one time in six.
    for (steps, noise, undecided_max) in [(2, 0.03, 100), (2, 0.1, 305), (10, 0.05, 400)] {
        let mut machine = Machine::new(steps, noise);

        let all: Vec<_> = (0..1_000).map(|_| machine.comparison([1.0; 5], 1.0)).collect();

        let alarms = all.iter().filter(|found| found.is_worse).count();
        let undecided = all.iter().filter(|found| found.inconclusive.is_some()).count();
        assert!(alarms <= 20, "{steps} steps, noise {noise}: {alarms} false alarms");
        assert!(
            alarms + undecided <= undecided_max,
            "{steps} steps, noise {noise}: {undecided} undecided"
        );
    }
}

#[test]
fn a_step_that_is_slower_by_half_is_caught_despite_an_odd_run() {
    for odd in [1.0, 3.0, 0.3] {
        let mut machine = Machine::new(2, 0.03);
        let baseline = [1.0, odd, 1.0, 1.0, 1.0];

        let caught = (0..100).filter(|_| machine.comparison(baseline, 1.5).is_worse).count();

        assert!(caught >= 95, "{odd}: {caught}");
    }
}

/// Compares a run with a baseline from a machine whose speed varies by a factor of two.
fn on_shared_machine(contention: f64, slowdown: f64) -> Comparison {
    let mut machine = Machine::new(2, 0.01);
    let baseline = [0.7, 0.85, 1.0, 1.2, 1.4].map(|contention| {
        machine.contention = contention;
        machine.run(1.0)
    });

    machine.contention = contention;
    compared(&baseline, &machine.run(slowdown))
}

#[test]
fn steps_that_vary_together_pass() {
    for contention in [0.7, 1.0, 1.35] {
        let comparison = on_shared_machine(contention, 1.0);

        let expected = if contention > 1.0 { "NO CLEAR CHANGE" } else { "NO CHANGE" };
        assert!(comparison.headline.starts_with(expected), "{}", comparison.headline);
    }
}

#[test]
fn a_step_that_falls_behind_the_others_is_caught_within_the_noise_of_the_machine() {
    for contention in [0.9, 1.0, 1.4] {
        let headline = on_shared_machine(contention, 1.5).headline;

        assert!(headline.starts_with("WORSE: p50 of shop/step0"), "{headline}");
    }
}

#[test]
fn a_faster_step_does_not_make_the_other_one_a_regression() {
    let comparison = on_shared_machine(1.2, 0.5);

    assert!(!comparison.is_worse, "{}", comparison.headline);
}

#[test]
fn steps_that_are_all_slower_by_more_than_half_do_not_pass() {
    let comparison = on_shared_machine(1.6, 1.0);

    assert!(comparison.inconclusive.unwrap().contains("rose from"));
}

#[test]
fn a_rise_beyond_all_runs_is_inconclusive_and_one_among_them_is_shown() {
    let mut machine = Machine::new(3, 0.0);
    let [baseline @ .., among, beyond] =
        [0.85, 0.92, 1.0, 1.08, 1.17, 1.15, 1.45].map(|contention| {
            machine.contention = contention;
            machine.run(1.0)
        });
    let runs: Vec<_> = baseline.iter().map(ComparedRun::Summary).collect();

    let [among, beyond] = [among, beyond].map(|after| {
        compare_with_runs(&runs, ComparedRun::Summary(&after), "10%".parse().ok()).unwrap()
    });

    assert!(among.headline.starts_with("NO CLEAR CHANGE: p50 of"), "{}", among.headline);
    assert!(beyond.headline.starts_with("INCONCLUSIVE: p50 of"), "{}", beyond.headline);
    for (comparison, rise) in [(among, "(+15 %)"), (beyond, "(+45 %)")] {
        let text = comparison_text(&comparison);
        assert!(text.matches(rise).count() > 3, "{text}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn an_unchanged_build_is_not_better() {
    let mut machine = Machine::new(5, 0.1);

    let all = (0..1_000).map(|_| machine.comparison([1.0; 5], 1.0));

    let better = all.filter(|found| found.headline.starts_with("BETTER")).count();
    assert!(better <= 5, "{better}");
}

#[test]
fn a_run_that_resembles_the_one_busy_run_of_the_baseline_is_inconclusive() {
    let mut machine = Machine::new(2, 0.01);
    let [baseline @ .., mut after] = [1.0, 1.0, 1.0, 1.0, 1.6, 1.5].map(|contention| {
        machine.contention = contention;
        machine.run(1.0)
    });
    for step in &mut after.steps {
        step.latency_us.count = 100;
    }

    let headline = compared(&baseline, &after).headline;

    assert!(headline.starts_with("INCONCLUSIVE"), "{headline}");
}

#[test]
fn a_baseline_that_could_hide_a_doubling_is_inconclusive() {
    let comparison = Machine::new(2, 0.0).comparison([0.5, 0.7, 1.0, 1.4, 2.0], 1.0);

    assert!(comparison.inconclusive.unwrap().contains("the noise of p50 of shop/step0"));
}

#[test]
fn unusable_runs_are_skipped_with_their_reasons() {
    let mut machine = Machine::new(2, 0.01);
    let after = machine.run(1.0);
    let mut baseline: Vec<_> = (0..5).map(|_| machine.run(1.0)).collect();
    baseline[0].generator.limited = true;
    baseline[1].steps.truncate(1);
    baseline.extend([baseline[2].clone(), after.clone()]);

    let comparison = compared(&baseline, &after);

    assert_eq!(comparison.baseline_runs.len(), 3);
    assert_eq!(comparison.inconclusive, None);
    for reason in ["bottleneck", "shop/step1 is new", "a copy", "it is the new run"] {
        assert!(comparison_text(&comparison).contains(reason), "{}", comparison_text(&comparison));
    }
}

#[test]
fn a_baseline_without_a_usable_run_is_inconclusive() {
    let mut machine = Machine::new(2, 0.01);
    let mut baseline = [machine.run(1.0), machine.run(1.0)];
    baseline[1].generator.limited = true;

    let comparison = compared(&baseline, &baseline[0]);

    assert!(comparison.inconclusive.unwrap().contains("bottleneck"));
}
