//! Generates a case from a seed.

use std::ops::Range;
use std::time::Duration;

use hyperscale_model::SplitMix;
use hyperscale_plan::{BestEffort, DatacenterFilter, Distribution, Load, Split, Stage, Threshold};

use super::case::{Case, Fault, Harm, PACE, Victim, failed_below, latency_below_limit};
use crate::scenario::{between, datacenter_name, pick, small};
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

fn one_of<T: Clone>(random: &mut SplitMix, all: &[T]) -> T {
    all[pick(random, all.len())].clone()
}

impl Case {
    pub(super) fn draw(seed: u64) -> Self {
        let random = &mut SplitMix::new(seed);
        let is_aimed = seed % 2 == 1;
        let mut case = match is_aimed {
            true => Self::new(one_of(random, &[1, 1, 2]), 2),
            false => Self::new(one_of(random, &[1, 1, 1, 2, 2, 3]), small(random, 2, 4)),
        };
        (case.gates, case.managers) =
            (one_of(random, &[1, 1, 1, 3]), one_of(random, &[1, 1, 1, 3]));
        let run = &mut case.plan.run;
        run.max_missing =
            one_of(random, &[0.02, 0.2, 0.2, 1.0].map(Some)).filter(|_| random.chance(0.3));
        if case.datacenters > 1 {
            run.split = one_of(random, &[Split::Even, Split::Each]);
            let effort = BestEffort { min_datacenters: 1, deadline: seconds(300) };
            run.best_effort = random.chance(0.3).then_some(effort);
        }
        let times = if is_aimed { Times::draw_narrow(random) } else { Times::draw(random) };
        let highest = case.draw_workflows(random, &times);
        case.plan.thresholds =
            (0..between(random, 1, 2)).map(|_| case.threshold(random, &times)).collect();
        let first = case.fault(random, &times);
        case.faults = [first]
            .into_iter()
            .chain(random.chance(0.3).then(|| case.fault(random, &times)))
            .collect();
        case.faults.sort_by_key(|fault| fault.at);
        case.weakness = weakness(random, &times, highest, &first);
        case.symptom =
            one_of(random, &[Symptom::Slow, Symptom::Error, Symptom::SlowError, Symptom::Hang]);
        if is_aimed {
            case.aim(random, &times, highest);
        }
        case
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
        let has_peak =
            self.plan.workflows.iter().all(|it| {
                matches!(it.load, Load::RampingVus { .. } | Load::RampingArrivalRate { .. })
            });
        // Without a `during`, a steady load would show the failure regardless of the fault.
        for threshold in self.plan.thresholds.iter_mut().filter(|_| !has_peak) {
            threshold.during = Some((seconds(peak.start), seconds(peak.end)));
        }
    }

    /// Adds one or two workflows. Returns their highest load together, in requests per second.
    fn draw_workflows(&mut self, random: &mut SplitMix, times: &Times) -> f64 {
        let datacenters = u32::try_from(self.datacenters).unwrap_or(1);
        let copies = if self.plan.run.split == Split::Each { datacenters } else { 1 };
        let (mut highest, graceful_stop) = (0.0, seconds(one_of(random, &[0, 2, 5])));
        for number in 0..one_of(random, &[1, 1, 2]) {
            let vus = self.workers * datacenters / copies * small(random, 2, 4);
            let requests = small(random, 1, 2);
            if number > 0 && random.chance(0.3) {
                let (rate, duration) =
                    (f64::from(vus) * PACE, seconds(times.peak.end - times.peak.start));
                let distribution = Distribution::Even;
                let burst =
                    Load::ConstantArrivalRate { rate, duration, max_vus: 1_000, distribution };
                self.add_workflow(burst, requests.into(), seconds(times.peak.start));
            } else {
                self.add_workflow(load(random, times, vus), requests.into(), Duration::ZERO);
            }
            highest += f64::from(vus * requests * copies) * PACE;
        }
        self.plan.workflows.iter_mut().for_each(|it| it.graceful_stop = graceful_stop);
        highest
    }

    fn threshold(&self, random: &mut SplitMix, times: &Times) -> Threshold {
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
        let is_burst = !threshold.filter.is_everything() && !workflow.start_after.is_zero();
        let range = if is_burst { &times.peak } else { &times.watched };
        threshold.during = random.chance(0.4).then(|| (seconds(range.start), seconds(range.end)));
        if self.datacenters > 1 && random.chance(0.5) {
            let named =
                DatacenterFilter::Named(vec![datacenter_name(pick(random, self.datacenters))]);
            threshold.filter.datacenter = one_of(random, &[DatacenterFilter::Each, named]);
        }
        threshold
    }

    fn fault(&self, random: &mut SplitMix, times: &Times) -> Fault {
        let dc_index = pick(random, self.datacenters);
        if self.datacenters > 1 && random.chance(0.12) {
            return Fault {
                at: None,
                victim: Victim::Datacenter(dc_index),
                harm: Harm::CutOff(seconds(200)),
            };
        }
        let worker = Victim::Worker(dc_index, pick(random, self.workers as usize));
        let others = [Victim::Leader(dc_index), Victim::Gate, Victim::Datacenter(dc_index)];
        let victim = if random.chance(0.6) { worker } else { one_of(random, &others) };
        let longest = one_of(random, &[8_000, 25_000, 120_000]);
        let period = Duration::from_millis(between(random, 1_000, longest));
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
        let (length, width) = (between(random, 30, 90), between(random, 5, 10));
        let start =
            if random.chance(0.5) { length - width } else { between(random, 10, length - width) };
        let (peak, from) = (start..start + width, between(random, 5, length - 10));
        let other = from..between(random, from + 5, length);
        Self { length, watched: if random.chance(0.6) { peak.clone() } else { other }, peak }
    }

    /// A peak shorter than one lease, in a test so long that losing the peak is a small share of
    /// the load.
    fn draw_narrow(random: &mut SplitMix) -> Self {
        let (length, width) = (between(random, 55, 70), between(random, 5, 7));
        let start = between(random, 10, length - width);
        Self { length, watched: start..start + width, peak: start..start + width }
    }
}

/// A random load whose peak equals that of `vus` VUs.
fn load(random: &mut SplitMix, Times { length, peak, .. }: &Times, vus: u32) -> Load {
    let (duration, rate, distribution) =
        (seconds(*length), f64::from(vus) * PACE, Distribution::Even);
    let base = vus.div_ceil(small(random, 2, 4));
    let rise = if random.chance(0.5) { 0 } else { between(random, 1, peak.start) };
    let stages = [
        (base, peak.start - rise),
        (vus, rise),
        (vus, peak.end - peak.start),
        (base, 0),
        (base, length - peak.end),
    ];
    let stages = stages.map(|(to, over)| Stage { to, over: seconds(over) });
    let (iterations, max_duration) = (length * 2, duration + seconds(between(random, 3, 20)));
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

fn weakness(random: &mut SplitMix, times: &Times, highest: f64, fault: &Fault) -> Weakness {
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
