//! Generates a case from a seed. New shapes of load for twin runs go into [`draw_load`].
//!
//! The order of the draws defines the case of each seed, and `tests/` names some seeds. A value
//! that is drawn and then not used still affects all later draws.
//!
//! A *case* is a test that runs twice, without and with faults. The *weakness* of its target says
//! which requests are handled badly, and the *symptom* says how. `PACE` is the number of iterations
//! per VU per second.

use std::ops::Range;
use std::time::Duration;

use hyperscale_model::SplitMix;
use hyperscale_plan::{BestEffort, DatacenterFilter, Distribution, Load, Split, Stage, Threshold};

use super::case::{Case, Fault, Harm, PACE, Victim, failed_below, latency_below_limit};
use super::single_rule;
use crate::random::{between, between_u32, one_of, pick};
use crate::scenario::datacenter_name;
use crate::staged::seconds;
use crate::target::{Symptom, Weakness};
use crate::world::World;

/// The times that the parts of a case share, in seconds of the load.
struct Times {
    length: u64,
    /// The highest load of each workflow that has a peak.
    peak: Range<u64>,
    /// The `during` of thresholds, at which most faults aim.
    watched: Range<u64>,
}

impl Case {
    /// Draws a cluster, a test, faults, and a weakness of the target. Odd seeds are *aimed*: their
    /// fault is chosen to hide the weakness. Half of the even seeds test a single rule.
    pub(super) fn draw(seed: u64) -> Self {
        let random = &mut SplitMix::new(seed);
        if seed % 4 == 2 {
            return single_rule::draw_case(random);
        }

        let is_aimed = seed % 2 == 1;
        // The arguments are the number of datacenters, and the number of workers in each.
        let mut case = if is_aimed {
            Self::new(one_of(random, &[1, 1, 2]), 2)
        } else {
            Self::new(one_of(random, &[1, 1, 1, 2, 2, 3]), between_u32(random, 2, 4))
        };
        case.gates = one_of(random, &[1, 1, 1, 3]);
        case.managers = one_of(random, &[1, 1, 1, 3]);
        case.draw_run_settings(random, seed);

        let times = if is_aimed { Times::draw_narrow(random) } else { Times::draw(random) };
        let highest = case.draw_workflows(random, &times);
        case.plan.thresholds =
            (0..between(random, 1, 2)).map(|_| case.draw_threshold(random, &times)).collect();

        let first = case.draw_fault(random, &times);
        case.faults.push(first);
        if random.chance(0.3) {
            case.faults.push(case.draw_fault(random, &times));
        }
        case.faults.sort_by_key(|fault| fault.at);

        case.weakness = draw_weakness(random, &times, highest, &first);
        case.symptom =
            one_of(random, &[Symptom::Slow, Symptom::Error, Symptom::SlowError, Symptom::Hang]);
        if is_aimed {
            // This replaces the faults and the weakness that were drawn above.
            case.aim(random, &times, highest);
        }
        case
    }

    fn draw_run_settings(&mut self, random: &mut SplitMix, seed: u64) {
        let run = &mut self.plan.run;
        let max_missing = one_of(random, &[0.02, 0.2, 0.2, 1.0]);
        run.max_missing = random.chance(0.3).then_some(max_missing);
        if self.datacenters > 1 {
            run.split = one_of(random, &[Split::Even, Split::Each]);
            // A deadline that outlasts the test would never end the wait for a datacenter.
            let deadline = seconds(one_of(&mut SplitMix::new(!seed), &[5, 20, 300]));
            let effort = BestEffort { min_datacenters: 1, deadline };
            run.best_effort = random.chance(0.3).then_some(effort);
        }
    }

    /// Makes a fault remove half of the load during the whole peak, with a target that can handle
    /// the other half. Random faults seldom hide a failure.
    fn aim(&mut self, random: &mut SplitMix, Times { peak, .. }: &Times, highest: f64) {
        let period = Duration::from_millis(between(random, 7_000, 20_000));
        let harms = [Harm::Crash, Harm::Kill, Harm::Freeze(period), Harm::CutOff(period)];
        let victim = match self.datacenters {
            1 => Victim::Worker(0, pick(random, 2)),
            _ => Victim::Datacenter(pick(random, 2)),
        };
        let at = seconds(peak.start) - Duration::from_millis(between(random, 500, 2_500));
        self.faults = vec![Fault { at: Some(at), victim, harm: one_of(random, &harms) }];
        self.weakness = Weakness::Above(highest * (0.56 + 0.1 * random.unit()));

        let has_peak = self.plan.workflows.iter().all(|workflow| {
            matches!(workflow.load, Load::RampingVus { .. } | Load::RampingArrivalRate { .. })
        });
        // Without a `during`, a steady load would show the failure regardless of the fault.
        if !has_peak {
            for threshold in &mut self.plan.thresholds {
                threshold.during = Some((seconds(peak.start), seconds(peak.end)));
            }
        }
    }

    /// Adds one or two workflows. Returns their highest load together, in requests per second.
    fn draw_workflows(&mut self, random: &mut SplitMix, times: &Times) -> f64 {
        let datacenters = u32::try_from(self.datacenters).unwrap_or(1);
        // With `Split::Each`, every datacenter runs the whole load.
        let copies = if self.plan.run.split == Split::Each { datacenters } else { 1 };
        let graceful_stop = seconds(one_of(random, &[0, 2, 5]));

        let mut highest = 0.0;
        for number in 0..one_of(random, &[1, 1, 2]) {
            // Each worker gets two to four VUs.
            let vus = self.workers * datacenters / copies * between_u32(random, 2, 4);
            // `add_workflow` takes these requests per iteration, and then the delay of the start.
            let requests = between_u32(random, 1, 2);
            if number > 0 && random.chance(0.3) {
                // The second workflow runs only during the peak.
                let rate = f64::from(vus) * PACE;
                let duration = seconds(times.peak.end - times.peak.start);
                let distribution = Distribution::Even;
                // In the modeled engine, `max_vus` does not limit the rate.
                let burst =
                    Load::ConstantArrivalRate { rate, duration, max_vus: 1_000, distribution };
                self.add_workflow(burst, requests.into(), seconds(times.peak.start));
            } else {
                self.add_workflow(draw_load(random, times, vus), requests.into(), Duration::ZERO);
            }
            highest += f64::from(vus * requests * copies) * PACE;
        }

        self.plan.workflows.iter_mut().for_each(|workflow| workflow.graceful_stop = graceful_stop);
        highest
    }

    /// Draws a threshold, which may be limited to a step or workflow, a time, and datacenters.
    fn draw_threshold(&self, random: &mut SplitMix, times: &Times) -> Threshold {
        // The p95 or p99 latency must be below 300 ms, or the error rate below 1 % or 5 %.
        let all = [
            latency_below_limit(95.0),
            latency_below_limit(99.0),
            failed_below(1),
            failed_below(5),
        ];
        let mut threshold = one_of(random, &all);

        let step = one_of(random, &self.plan.steps);
        let workflow = &self.plan.workflows[usize::from(step.workflow.0)];
        match random.below(5) {
            0 => threshold.filter.step = vec![step.name],
            1 => threshold.filter.workflow = vec![workflow.name.clone()],
            _ => {}
        }

        // A workflow that starts late has requests only during the peak.
        let is_burst = !threshold.filter.is_everything() && !workflow.start_after.is_zero();
        // `during` counts from the start of the job, not from the start of the workflow.
        let range = if is_burst { &times.peak } else { &times.watched };
        threshold.during = random.chance(0.4).then(|| (seconds(range.start), seconds(range.end)));
        if self.datacenters > 1 && random.chance(0.5) {
            let named =
                DatacenterFilter::Named(vec![datacenter_name(pick(random, self.datacenters))]);
            threshold.filter.datacenter = one_of(random, &[DatacenterFilter::Each, named]);
        }
        threshold
    }

    /// Draws a fault, which most often hits a worker just before the peak or the watched time.
    fn draw_fault(&self, random: &mut SplitMix, times: &Times) -> Fault {
        let dc_index = pick(random, self.datacenters);
        if self.datacenters > 1 && random.chance(0.12) {
            // A fault without a time occurs before the job is submitted.
            return Fault {
                at: None,
                victim: Victim::Datacenter(dc_index),
                harm: Harm::CutOff(seconds(200)),
            };
        }

        let worker = Victim::Worker(dc_index, pick(random, self.workers as usize));
        // `Leader` is the datacenter's leading manager, and `Gate` is the gate that owns the job.
        let others = [Victim::Leader(dc_index), Victim::Gate, Victim::Datacenter(dc_index)];
        let victim = if random.chance(0.6) { worker } else { one_of(random, &others) };

        let longest = one_of(random, &[8_000, 25_000, 120_000]);
        let period = Duration::from_millis(between(random, 1_000, longest));
        // A node restarts after `Crash`, but not after `Kill`.
        let harm = match one_of(
            random,
            &[Harm::Crash, Harm::Kill, Harm::Freeze(period), Harm::CutOff(period)],
        ) {
            // A job cannot end without its gate, nor without any datacenter.
            Harm::Kill if victim != worker && (self.datacenters == 1 || victim == Victim::Gate) => {
                Harm::Crash
            }
            harm => harm,
        };

        // Most faults occur from 2.5 s before the chosen time to 0.5 s after it.
        let aim = one_of(random, &[times.peak.start, times.watched.start]) * 1_000;
        let millis = if random.chance(0.7) {
            aim + 500 - random.below(3_000)
        } else {
            random.below(times.length * 1_000)
        };
        Fault { at: Some(Duration::from_millis(millis)), victim, harm }
    }
}

impl Times {
    fn draw(random: &mut SplitMix) -> Self {
        let length = between(random, 30, 90);
        let width = between(random, 5, 10);
        let start =
            if random.chance(0.5) { length - width } else { between(random, 10, length - width) };
        let peak = start..start + width;

        let from = between(random, 5, length - 10);
        let other = from..between(random, from + 5, length);
        Self { length, watched: if random.chance(0.6) { peak.clone() } else { other }, peak }
    }

    /// A peak shorter than one lease, in a test so long that losing the peak is a small share of
    /// the load.
    fn draw_narrow(random: &mut SplitMix) -> Self {
        let length = between(random, 55, 70);
        let width = between(random, 5, 7);
        let start = between(random, 10, length - width);
        Self { length, watched: start..start + width, peak: start..start + width }
    }
}

/// A random load whose peak equals that of `vus` VUs.
fn draw_load(random: &mut SplitMix, Times { length, peak, .. }: &Times, vus: u32) -> Load {
    let duration = seconds(*length);
    let rate = f64::from(vus) * PACE;
    let distribution = Distribution::Even;

    // A ramp holds a base load, rises or jumps to the peak, holds it, and drops back at once.
    let base = vus.div_ceil(between_u32(random, 2, 4));
    let rise = if random.chance(0.5) { 0 } else { between(random, 1, peak.start) };
    let stages = [
        (base, peak.start - rise),
        (vus, rise),
        (vus, peak.end - peak.start),
        (base, 0),
        (base, length - peak.end),
    ];
    let stages = stages.map(|(to, over)| Stage { to, over: seconds(over) });

    // At `PACE`, two per second, these iterations take a VU the length of the test.
    let iterations = length * 2;
    let max_duration = duration + seconds(between(random, 3, 20));

    match random.below(10) {
        0 => Load::ConstantArrivalRate { rate, duration, max_vus: 1_000, distribution },
        1 => Load::ConstantVus { vus, duration },
        2 => Load::PerVuIterations { vus, iterations, max_duration },
        3 => Load::SharedIterations { vus, total: iterations * u64::from(vus), max_duration },
        4 | 5 => Load::RampingVus {
            start_vus: base,
            stages: stages.to_vec(),
            graceful_ramp_down: Duration::ZERO,
            rounding: hyperscale_plan::Rounding::Nearest,
        },
        _ => {
            let stages =
                stages.map(|Stage { to, over }| Stage { to: f64::from(to) * PACE, over }).to_vec();
            Load::RampingArrivalRate {
                start_rate: f64::from(base) * PACE,
                stages,
                max_vus: 1_000,
                distribution,
            }
        }
    }
}

/// Draws the requests that the target handles badly. `highest` is the peak rate of requests.
fn draw_weakness(random: &mut SplitMix, times: &Times, highest: f64, fault: &Fault) -> Weakness {
    let lost_at = fault.at.unwrap_or_default();
    let before = Duration::from_millis(random.below(3_000));
    let around = lost_at.saturating_sub(before)..lost_at + seconds(between(random, 1, 30));

    match (random.below(20), fault.victim) {
        (0 | 1, _) => Weakness::None,
        (2 | 3, _) => Weakness::During(
            seconds(between(random, times.length / 2, times.length))..Duration::MAX,
        ),
        (4..=6, _) => Weakness::During(seconds(times.watched.start)..seconds(times.watched.end)),
        (7..=10, Victim::Worker(dc_index, number)) => {
            Weakness::OfWorker(World::worker_id(dc_index, number), around)
        }
        (7..=10, Victim::Leader(dc_index) | Victim::Datacenter(dc_index)) => {
            Weakness::OfDatacenter(dc_index, around)
        }
        _ => Weakness::Above(highest * (0.5 + 0.22 * random.unit())),
    }
}
