//! Draws cases in which only one rule of the verdict prevents a wrong pass.
//!
//! In a random case, a fault that hides a failure also removes more load than `max_missing` allows.
//! That alone makes the run inconclusive, so the finer rules would go untested. Here, the tests are
//! long, the faults come late, and a tenth of the load may be missing.

use std::time::Duration;

use hyperscale_model::SplitMix;
use hyperscale_plan::{Aggregate, DatacenterFilter, Distribution, Load, Split, Stage, Threshold};

use super::case::{Case, Fault, Harm, Victim, failed_below, latency_below_limit};
use crate::random::{between, between_u32, one_of, pick};
use crate::staged::seconds;
use crate::target::{Symptom, Weakness};
use crate::world::World;

pub(super) fn draw_case(random: &mut SplitMix) -> Case {
    let rate = f64::from(between_u32(random, 2, 4) * 4);
    match random.below(5) {
        0 => lose_final_peak(random, rate, false),
        1 => lose_final_peak(random, rate, true),
        2 => lose_failures_with_worker(random, rate),
        3 => hang_until_the_end(random, rate),
        _ => leave_out_datacenter(random, rate),
    }
}

/// A worker is lost just before a short peak at the end, and the target can handle the other
/// worker's half. With `watches_peak`, the threshold covers only the time of the peak.
fn lose_final_peak(random: &mut SplitMix, peak_rate: f64, watches_peak: bool) -> Case {
    let peak_start = seconds(between(random, 150, 190));
    let width = seconds(between(random, 5, 7));
    let base_rate = peak_rate / 2.0;
    let stages = vec![
        Stage { to: base_rate, over: peak_start },
        Stage { to: peak_rate, over: Duration::ZERO },
        Stage { to: peak_rate, over: width },
    ];
    let distribution = Distribution::Even;
    let load =
        Load::RampingArrivalRate { start_rate: base_rate, stages, max_vus: 1_000, distribution };

    let during = watches_peak.then_some((peak_start, peak_start + width));
    let mut case = case_with(1, load, Threshold { during, ..draw_strict_threshold(random) });
    case.weakness = Weakness::Above(peak_rate * (0.63 + 0.07 * random.unit()));

    let at = peak_start - Duration::from_millis(between(random, 200, 1_000));
    let harm = one_of(random, &[Harm::Kill, Harm::Crash, Harm::Freeze(seconds(10))]);
    case.faults = vec![Fault { at: Some(at), victim: Victim::Worker(0, pick(random, 2)), harm }];
    case.symptom = symptom_that_breaks(&case.plan.thresholds[0]);
    case
}

/// The requests of one worker fail only after it has lost its link, so that none is reported.
fn lose_failures_with_worker(random: &mut SplitMix, rate: f64) -> Case {
    let length = between(random, 150, 190);
    let mut case = case_with(1, steady(rate, length), failed_below(1));

    let number = pick(random, 2);
    let cut_at = seconds(between(random, 10, length - 30));
    case.weakness = Weakness::OfWorker(World::worker_id(0, number), cut_at..cut_at + seconds(9));
    case.symptom = Symptom::Error;

    let harm = Harm::CutOff(seconds(between(random, 20, 200)));
    case.faults = vec![Fault { at: Some(cut_at), victim: Victim::Worker(0, number), harm }];
    case
}

/// The target stops responding so late that the end of the test interrupts all bad requests.
fn hang_until_the_end(random: &mut SplitMix, rate: f64) -> Case {
    let length = between(random, 30, 60);
    let mut case = case_with(1, steady(rate, length), latency_below_limit(99.0));

    case.weakness = Weakness::During(seconds(length - between(random, 4, 8))..Duration::MAX);
    case.symptom = Symptom::Hang;
    case
}

/// One of two datacenters is cut off before the submission, and the target can handle the other.
fn leave_out_datacenter(random: &mut SplitMix, rate: f64) -> Case {
    let mut threshold = draw_strict_threshold(random);
    threshold.filter.datacenter = one_of(random, &[DatacenterFilter::All, DatacenterFilter::Each]);
    let mut case = case_with(2, steady(rate, between(random, 20, 40)), threshold);
    case.plan.run.split = Split::Each;

    case.weakness = Weakness::Above(rate * (1.25 + 0.2 * random.unit()));
    case.symptom = symptom_that_breaks(&case.plan.thresholds[0]);

    let victim = Victim::Datacenter(pick(random, 2));
    case.faults = vec![Fault { at: None, victim, harm: Harm::CutOff(seconds(200)) }];
    case
}

/// A case with two workers in each datacenter, and without faults.
fn case_with(datacenters: usize, load: Load, threshold: Threshold) -> Case {
    let mut case = Case::new(datacenters, 2);
    case.plan.run.max_missing = Some(0.1);
    case.add_workflow(load, 1, Duration::ZERO);
    case.plan.thresholds.push(threshold);
    case
}

fn steady(rate: f64, length: u64) -> Load {
    let duration = seconds(length);
    Load::ConstantArrivalRate { rate, duration, max_vus: 1_000, distribution: Distribution::Even }
}

/// A threshold that allows 1 % of bad requests.
fn draw_strict_threshold(random: &mut SplitMix) -> Threshold {
    one_of(random, &[failed_below(1), failed_below(1), latency_below_limit(99.0)])
}

fn symptom_that_breaks(threshold: &Threshold) -> Symptom {
    match threshold.aggregate {
        Aggregate::Percentile(_) => Symptom::Slow,
        _ => Symptom::Error,
    }
}
