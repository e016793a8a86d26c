mod builds;
mod several_runs;
mod verdicts;

use std::time::Duration;

use hyperscale_metrics::{Histogram, SparseHistogram, Stats, StepIndex, StepStats, Strain};
use hyperscale_model::{Outcome, SplitMix, Verdict};
use hyperscale_results::{JobResult, Latency, RunStatus, SeriesPoint};
use hyperscale_wording::comparison_text;

use super::*;
use crate::sample;

/// A run with two steps, with `rate` requests of each in each second. `ms` gives a latency by step
/// and second.
fn run_of(seconds: u64, rate: u64, mut ms: impl FnMut(usize, u64) -> f64) -> JobResult {
    let mut result = sample::result();
    let mut whole = [Histogram::new(), Histogram::new()];
    let point = |second: u64| {
        let steps = [0, 1].map(|step: u16| {
            let mut latency = Histogram::new();
            let mut figures = StepStats::<SparseHistogram>::default();
            for _ in 0..rate {
                latency.record(Duration::from_secs_f64(ms(step.into(), second) / 1e3));
                figures.outcomes[Outcome::Ok] += 1;
            }
            whole[usize::from(step)].merge_dense(&latency);
            (StepIndex(step), StepStats { latency: latency.to_sparse(), ..figures })
        });
        let figures = Stats { steps: steps.into(), ..Stats::default() };
        let (at_ms, strain) = (second * 1_000, Strain::default());
        SeriesPoint { at_ms, length_ms: 1_000, vus: 5, busiest_core: 100, stats: figures, strain }
    };
    result.series = (0..seconds).map(point).collect();
    let summary = &mut result.summary;
    for (step, latency) in summary.steps.iter_mut().zip(&whole) {
        step.latency_us = Latency::of(latency);
    }
    (summary.partial, summary.verdict, summary.duration_ms) =
        (false, Verdict::Passed, seconds * 1_000);
    (summary.totals.requests, summary.totals.failed) = (2 * seconds * rate, 0);
    result
}

/// 40 s under a growing load, with a slow tail and a stall. `slow` is by how much the second step
/// is slower; a run as a whole is up to 1.5 % faster or slower, as on real machines.
#[cfg(feature = "slow-tests")]
fn run(random: &mut SplitMix, slow: f64) -> JobResult {
    let mood = 1.0 + (random.unit() - 0.5) * 0.03;
    let stalled = random.below(40);
    run_of(40, 200, |step, second| {
        let tail = if random.below(20) == 0 { 3.0 } else { 1.0 };
        let stall =
            if second == stalled && random.below(5) == 0 { 200.0 * random.unit() } else { 0.0 };
        let load = 1.0 + second as f64 / 40.0;
        8.0 * load * mood * [1.0, slow][step] * tail * (0.8 + 0.4 * random.unit()) + stall
    })
}

fn steady(seconds: u64, rate: u64, ms: f64) -> JobResult {
    let mut random = SplitMix::new(seconds + rate);
    run_of(seconds, rate, |_, _| ms * (0.99 + 0.02 * random.unit()))
}

/// As full results, and as summaries.
fn both_ways(before: &JobResult, after: &JobResult, tolerance: Option<&str>) -> [Comparison; 2] {
    let tolerance = tolerance.map(|text| text.parse().unwrap());
    [
        compare(ComparedRun::Result(before), ComparedRun::Result(after), tolerance, &[]),
        compare(
            ComparedRun::Summary(&before.summary),
            ComparedRun::Summary(&after.summary),
            tolerance,
            &[],
        ),
    ]
}

#[cfg(feature = "slow-tests")]
#[test]
fn equal_runs_are_called_equal_and_a_tenth_is_found() {
    let mut random = SplitMix::new(11);
    for _ in 0..20 {
        let [before, equal, slower] = [1.0, 1.0, 1.1].map(|slow| run(&mut random, slow));

        for comparison in both_ways(&before, &equal, None) {
            assert!(
                comparison.headline.starts_with("NO CHANGE"),
                "{}",
                comparison_text(&comparison)
            );
        }
        for comparison in both_ways(&before, &slower, None) {
            assert!(comparison.is_worse, "{}", comparison_text(&comparison));
            assert!(comparison.headline.contains(" of browse/pay rose from "));
        }
    }
}

#[test]
fn real_changes_never_become_usual_and_noise_is_bounded() {
    let is = |values: &[f64], share: f64| {
        (ToleranceRange::from_history(values).min - share).abs() < 1e-9
    };

    assert!(is(&[40.0, 60.0, 40.0], 0.05));
    assert!(is(&[40.0, 46.0, 40.0, 46.0, 40.0, 120.0, 40.0], 0.05));
    assert!(is(&[40.0, 40.1, 40.0, 43.0, 43.1], 0.05));
    assert!(is(&[40.0, 41.6, 43.3, 45.0, 46.8], 0.05));
    assert!(is(&[40.0, 43.0, 40.0, 43.0, 40.0], 0.1));
}

#[test]
fn the_tolerance_decides_and_is_shown() {
    let (before, after) = (steady(20, 50, 40.0), steady(20, 51, 46.0));

    for (tolerance, is_worse) in [("10%", true), ("20 %", false)] {
        for comparison in both_ways(&before, &after, Some(tolerance)) {
            assert_eq!((comparison.is_worse, &comparison.inconclusive), (is_worse, &None));
            let shown = format!("(tolerance {} %)", &tolerance[..2]);
            assert!(
                comparison_text(&comparison).contains(&shown),
                "{}",
                comparison_text(&comparison)
            );
        }
    }
    for bad in ["10", "0.1", "0%", "-5%", "inf%", "NaN%", "%", ""] {
        assert!(bad.parse::<Tolerance>().is_err(), "{bad}");
    }
}

#[test]
fn few_requests_are_inconclusive_unless_the_change_is_drastic() {
    for (before, after) in [((20, 50), (3, 1)), ((5, 1), (5, 1)), ((4, 4), (4, 4))] {
        let before = steady(before.0, before.1, 40.0);

        for comparison in both_ways(&before, &steady(after.0, after.1, 300.0), None) {
            assert!(comparison.is_worse, "{}", comparison_text(&comparison));
        }
        for comparison in both_ways(&before, &steady(after.0, after.1, 41.0), None) {
            assert!(comparison.inconclusive.unwrap().contains("too few requests"));
        }
    }
}

#[test]
fn noise_above_the_tolerance_is_inconclusive() {
    let mut random = SplitMix::new(7);
    let [before, after] = [(); 2].map(|()| run_of(20, 10, |_, _| 10.0 + 190.0 * random.unit()));

    for comparison in both_ways(&before, &after, Some("5%")) {
        let reason = comparison.inconclusive.unwrap();
        assert!(reason.contains("above the tolerance of 5 %"), "{reason}");
    }
    for comparison in both_ways(&before, &after, Some("100%")) {
        assert!(comparison.headline.starts_with("NO CHANGE"), "{}", comparison_text(&comparison));
    }
}

#[test]
fn a_slow_tail_is_found_also_in_a_part_of_the_run() {
    let after = run_of(20, 50, |_, second| if second < 16 { 40.0 } else { 400.0 });

    for comparison in both_ways(&steady(20, 50, 40.0), &after, None) {
        assert!(comparison.headline.starts_with("WORSE: p9"), "{}", comparison_text(&comparison));
    }
}

#[test]
fn three_slow_requests_in_a_hundred_are_found() {
    let (before, mut number) = (steady(30, 50, 40.0), 0);
    let after = run_of(30, 50, |_, _| {
        number += 1;
        if number % 33 == 0 { 400.0 } else { 40.0 }
    });

    for before in [ComparedRun::Result(&before), ComparedRun::Summary(&before.summary)] {
        let comparison = compare(before, ComparedRun::Result(&after), None, &[]);
        assert!(comparison.headline.starts_with("WORSE: p99"), "{}", comparison_text(&comparison));
    }
}

#[test]
fn a_median_between_two_groups_of_requests_is_not_a_regression() {
    let cached = |hits: u64| {
        let mut number = 0;
        run_of(20, 100, |_, _| {
            number += 1;
            if number % 100 < hits { 5.0 } else { 100.0 }
        })
    };

    for comparison in both_ways(&cached(51), &cached(49), None) {
        assert!(
            comparison.headline.starts_with("INCONCLUSIVE"),
            "{}",
            comparison_text(&comparison)
        );
    }
}

#[test]
fn a_step_whose_requests_never_end_is_inconclusive() {
    let before = steady(10, 50, 40.0);
    let mut after = before.clone();
    after.summary.steps[0].latency_us = Default::default();

    for comparison in both_ways(&before, &after, None) {
        assert!(comparison.inconclusive.unwrap().contains("ended in the second run"));
    }
}

#[test]
fn a_rare_step_is_named_and_does_not_block_the_others() {
    let (before, mut after) = (steady(20, 50, 40.0), steady(20, 50, 40.0));
    after.summary.steps[1].latency_us.count = 1;

    for comparison in both_ways(&before, &after, None) {
        assert_eq!(comparison.inconclusive, None);
        assert!(comparison.headline.ends_with("1 cannot be evaluated"), "{}", comparison.headline);
        assert!(comparison_text(&comparison).contains(" ? p50 of browse/pay "));
    }
}

#[test]
fn an_unsound_run_on_either_side_is_inconclusive() {
    type Spoil = fn(&mut Summary);
    let flaws: [(Spoil, &str); 4] = [
        (|run| run.generator.limited = true, "bottleneck"),
        (|run| run.status = RunStatus::TimedOut, "ended as timed out"),
        (|run| run.inconclusive = Some("load is missing".to_owned()), "is inconclusive"),
        (|run| run.steps.iter_mut().for_each(|step| step.name.push('2')), "no step in common"),
    ];
    for (spoil, words) in flaws {
        for side in 0..2 {
            let mut runs = [steady(20, 50, 40.0), steady(20, 50, 80.0)];
            spoil(&mut runs[side].summary);

            for comparison in both_ways(&runs[0], &runs[1], None) {
                let runs_differ = words == "no step in common";
                let verdict = if runs_differ { "NOT COMPARABLE" } else { "INCONCLUSIVE" };
                assert!(!comparison.is_worse, "{words}");
                assert!(comparison.headline.starts_with(verdict), "{}", comparison.headline);
                assert!(comparison.inconclusive.unwrap().contains(words), "{words}");
            }
        }
    }
}

#[test]
fn a_run_whose_own_comparison_was_inconclusive_is_sound() {
    let mut summary = steady(1, 1, 40.0).summary;
    let reason = "there is no earlier run".to_owned();
    summary.add_client_verdict(ClientVerdict::NotCompared { reason, is_alarming: false });

    assert_eq!(Flaw::of(&summary), None);
}

/// Compares two summaries of which the second, or both, were changed.
fn changed(change: impl Fn(&mut [Summary; 2])) -> Comparison {
    let mut runs = [(); 2].map(|()| steady(20, 50, 40.0).summary);
    change(&mut runs);
    compare(ComparedRun::Summary(&runs[0]), ComparedRun::Summary(&runs[1]), None, &[])
}

fn slow(request: &str) -> Vec<hyperscale_results::SlowView> {
    vec![hyperscale_results::SlowView {
        at_ms: 0,
        latency_us: 1.0,
        phases_us: Default::default(),
        outcome: "ok".to_owned(),
        status: None,
        request: request.to_owned(),
        trace_id: None,
        trace_link: None,
        server_timing_us: Vec::new(),
        largest_part: None,
    }]
}

#[test]
fn a_renamed_step_is_matched_by_its_request_or_must_be_accepted() {
    let renamed = |url| {
        changed(|[before, after]| {
            after.steps[1] = steady(20, 50, 160.0).summary.steps.remove(1);
            after.steps[1].name = "browse/checkout".to_owned();
            (before.steps[1].slowest, after.steps[1].slowest) =
                (slow("GET http://a:1/pay"), slow(url));
        })
    };
    let mut other = renamed("GET http://a:1/slow");

    assert!(renamed("GET http://b:2/pay").reason.contains(" of browse/checkout rose"));
    assert!(
        other.is_alarming() && other.headline.ends_with("add --accept steps"),
        "{}",
        other.headline
    );
    accept(&mut other, &[MismatchKind::Load]);
    assert!(other.is_alarming());
    accept(&mut other, &[MismatchKind::Steps]);
    assert_eq!(other.inconclusive, None);
    assert!(other.headline.ends_with("apart from accepted differences"), "{}", other.headline);
}

#[test]
fn steps_that_are_named_after_ids_are_compared_together() {
    let items = |factor: f64| {
        changed(|runs| {
            for (run, (first, ms)) in runs.iter_mut().zip([(0, 40.0), (100, 40.0 * factor)]) {
                let mut step = steady(1, 1, ms).summary.steps.remove(1);
                (step.totals.requests, step.totals.failed) = (1, 0);
                let named = |id| hyperscale_results::StepSummary {
                    name: format!("browse/GET /item/{id}"),
                    ..step.clone()
                };
                run.steps.extend((first..first + 50).map(named));
            }
        })
    };

    assert!(items(1.0).headline.starts_with("NO CHANGE"), "{}", items(1.0).in_words());
    assert!(
        items(2.0).headline.contains(" of browse/GET /item/* rose"),
        "{}",
        items(2.0).in_words()
    );
}

#[test]
fn steps_that_are_compared_together_keep_their_unanswered_requests() {
    let mut template = steady(1, 100, 40.0).summary.steps.remove(1);
    template.totals = hyperscale_results::Totals { requests: 100, failed: 9, ..Default::default() };
    let item = |id: u32, unanswered: u64| {
        let mut step = template.clone();
        step.name = format!("browse/GET /item/{id}");
        step.totals.unanswered = unanswered;
        step.totals.outcomes.insert(Outcome::Cancelled.as_str().to_owned(), unanswered);
        step
    };

    let comparison = changed(|[before, after]| {
        before.steps.extend([item(1, 0), item(2, 0)]);
        after.steps.extend([item(3, 20), item(4, 0)]);
    });

    let sentences: Vec<String> =
        comparison.changes.iter().map(hyperscale_wording::change_text).collect();
    for expected in [
        "percentage of unanswered requests of browse/GET /item/* rose from 0.0 % to 10.0 %",
        "error rate of browse/GET /item/* rose from 9.0 % to 10.0 %",
    ] {
        assert!(sentences.iter().any(|sentence| sentence == expected), "{sentences:#?}");
    }
    assert!(comparison.is_alarming());
}

#[test]
fn a_step_that_fails_is_not_offset_by_one_that_was_repaired() {
    let found = changed(|runs| {
        for (run, failing) in runs.iter_mut().zip([0, 1]) {
            run.steps.iter_mut().for_each(|step| step.totals.failed = 0);
            run.steps[failing].totals.failed = run.steps[failing].totals.requests;
        }
    });

    assert_eq!(found.headline, "WORSE: error rate of browse/pay rose from 0.0 % to 100.0 %");
}

#[test]
fn a_custom_metric_is_compared_in_the_direction_of_its_threshold() {
    use hyperscale_results::Better::{Higher, Lower, Same};
    let doubled = |better: Option<hyperscale_results::Better>| {
        let found = changed(|runs| {
            for (run, factor) in runs.iter_mut().zip([1.0, 2.0]) {
                let cart = run.metrics.iter_mut().find(|it| it.name == "cart").unwrap();
                cart.values.values_mut().for_each(|value| *value *= factor);
                cart.values.insert("count".to_owned(), 500.0);
                run.judged_metrics.extend(better.map(|it| ("cart".to_owned(), it)));
            }
        });
        found.headline.split(" (").next().unwrap().to_owned()
    };

    assert_eq!(doubled(Some(Lower)), "WORSE: p50 of cart rose from 42 EUR to 84 EUR");
    assert_eq!(doubled(Some(Same)), doubled(Some(Lower)));
    assert_eq!(doubled(Some(Higher)), "BETTER: p50 of cart rose from 42 EUR to 84 EUR");
    assert!(doubled(None).starts_with("NO CHANGE"));
}

#[test]
fn a_few_requests_that_are_far_slower_count_unless_one_stall_explains_them() {
    let with = |is_slow: fn(u64, u64) -> bool| {
        let mut number = 0;
        run_of(15, 20, |step, second| {
            number += step as u64;
            if step == 1 && is_slow(number, second) { 8_000.0 } else { 250.0 }
        })
    };
    let before = with(|_, _| false);

    let [spread, _] = both_ways(&before, &with(|number, _| number % 25 == 0), Some("10%"));
    let [_, of_files] = both_ways(&before, &with(|number, _| number % 8 == 0), Some("900%"));
    let [stall, _] = both_ways(&before, &with(|it, second| second == 7 && it % 2 == 0), None);

    let words = "WORSE: percentage of the requests of browse/pay that took over ";
    assert!(spread.headline.starts_with(words), "{}", comparison_text(&spread));
    assert!(of_files.is_worse || of_files.is_alarming(), "{}", comparison_text(&of_files));
    assert!(stall.headline.starts_with("NO CHANGE"), "{}", comparison_text(&stall));
}

#[test]
fn shorter_delays_throughout_a_run_never_pass() {
    let mut number = 0;
    let after = run_of(34, 10, |step, _| {
        number += step;
        if step == 1 && number % 13 == 0 { 50.0 } else { 10.0 }
    });

    let found = compare(
        ComparedRun::Summary(&steady(34, 10, 10.0).summary),
        ComparedRun::Result(&after),
        None,
        &[],
    );

    assert!(found.is_worse || found.is_alarming(), "{}", comparison_text(&found));
}

#[test]
fn a_step_that_hangs_at_times_or_runs_less_often_is_not_the_same() {
    let with = |requests, unanswered| {
        let mut run = steady(10, 15, 100.0);
        (run.summary.totals.requests, run.summary.totals.iterations) = (450, 150);
        run.summary.metrics.clear();
        let totals = &mut run.summary.steps[1].totals;
        (totals.requests, totals.unanswered, totals.failed) = (requests, unanswered, 0);
        run
    };
    let rows = [
        (with(140, 0), "NO CHANGE"),
        (with(150, 3), "percentage of unanswered requests of browse/pay rose from 0.0 % to 2.0 %"),
        (with(15, 0), "in 100 iterations, the step browse/pay ran 100 times, and now 10;"),
    ];

    for (after, words) in rows {
        let [found, _] = both_ways(&with(150, 0), &after, None);

        assert!(found.headline.contains(words), "{}", comparison_text(&found));
        assert_eq!(found.is_alarming(), words != "NO CHANGE");
    }
}

#[test]
fn a_long_wait_is_a_known_difference() {
    let (first, mut second) = (crate::sample::result(), crate::sample::result());
    second.summary.waited_ms = 20_000;

    let conditions =
        compare(ComparedRun::Result(&first), ComparedRun::Result(&second), None, &[]).conditions;

    let named: Vec<_> = conditions.iter().filter(|it| it.contains("waited")).collect();
    assert_eq!(named, ["the second run waited or was paused for 20 s"]);
}

#[test]
fn searches_compare_by_their_rates() {
    use hyperscale_plan::SearchEnd;
    let found = |holds: f64, fails: Option<f64>| {
        let mut result = sample::result();
        result.summary.verdict = hyperscale_model::Verdict::Passed;
        result.summary.capacity = Some(hyperscale_results::Capacity {
            holds: Some(holds),
            users: None,
            requests_per_second: None,
            fails,
            ended: Some(if fails.is_some() { SearchEnd::Found } else { SearchEnd::MaxRate }),
            text: format!("Passes at {holds}/s"),
            broke: Vec::new(),
            failing_job: None,
            bottleneck: None,
            trials: Vec::new(),
        });
        result
    };
    let before = found(86.0, Some(91.0));
    let rows = [
        (found(57.0, Some(61.0)), "WORSE: capacity fell from"),
        (found(83.0, Some(88.0)), "NO CHANGE"),
        (found(124.0, Some(131.0)), "BETTER: capacity rose from"),
        (found(40.0, None), "INCONCLUSIVE: the second search did not reach"),
        (sample::result(), "INCONCLUSIVE: only one of the runs"),
    ];

    for (after, start) in rows {
        let comparison =
            compare(ComparedRun::Result(&before), ComparedRun::Result(&after), None, &[]);

        assert!(comparison.headline.starts_with(start), "{}", comparison.headline);
        assert_eq!(comparison.is_worse, start.starts_with("WORSE"));
    }
}

#[test]
fn the_headline_names_the_step_that_gained_the_most_time() {
    let regression = |name: &str, before: f64, after: f64| hyperscale_results::Change {
        name: name.to_owned(),
        unit: hyperscale_metrics::Unit::SECONDS,
        before,
        after,
        noise: 0.1,
        is_real: true,
        is_worse: true,
        is_uncertain: false,
        is_suspect: false,
        interval: None,
    };
    let changes = [
        regression("p95 of shop/list", 0.016, 0.029),
        regression("p50 of iterations of shop", 0.216, 0.295),
        regression("p50 of shop/order", 0.2, 0.266),
    ];

    let named =
        super::main_change(&changes, &BTreeMap::new(), hyperscale_results::Change::is_regression);

    assert_eq!(named.unwrap().name, "p50 of shop/order");
}
