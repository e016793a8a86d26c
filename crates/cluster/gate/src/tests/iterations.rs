//! The effects of final pauses, evaluation errors, and collected values on a result.

use hyperscale_metrics::{MetricKind, SeriesKey, Tags, Unit};
use hyperscale_plan::{
    Action, COLLECTED_VALUES, EVALUATION_ERRORS, LocalIndex, Pause, Publish, Step,
};
use hyperscale_results::{FailureSubject, Failures, Objection, Summary};

use super::*;

/// Runs a load of 8 s that ends after 11 s, with one request in each of the given windows.
fn run_with_final_pause(windows: [u64; 2]) -> Summary {
    let seconds = Duration::from_secs;
    let mut plan = plan(vec![workflow("a")]);
    plan.workflows[0].load = Load::ConstantVus { vus: 1, duration: seconds(8) };
    let action = Action::Pause(Pause::Constant(seconds(3)));
    plan.workflows[0].steps.push(Step { name: None, when: None, action });
    let rate = Threshold::of(BuiltIn::Requests, Aggregate::Rate, Comparison::Greater, 0.1, "rate");
    plan.thresholds =
        vec![rate.clone(), Threshold { during: Some((seconds(6), seconds(60))), ..rate }];

    let mut rig = Rig::new();
    rig.ends = seconds(11);
    let part = rig.submit(&plan);
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.delta_in(part, 1, windows[0]);
    let attempt = rig.delta_in(part, 2, windows[1]);
    rig.end(part, 2, vec![(attempt, DeltaSeq(2))]);
    rig.gate.results[&part.job].summary.clone()
}

#[test]
fn rates_exclude_the_final_pause_but_not_the_wait_for_a_slow_response() {
    let healthy = run_with_final_pause([0, 7]);
    let slow = run_with_final_pause([0, 10]);

    assert_eq!(healthy.duration_ms, 8_000);
    assert_eq!(healthy.thresholds[0].value, Some(2.0 / 8.0));
    assert_eq!(healthy.thresholds[1].value, Some(1.0 / 2.0));
    assert_eq!(slow.duration_ms, 10_000);
}

/// Runs a job of 100 iterations, in which a counter of the workflow `a` reaches `count`.
fn run_with_counter(plan: &Plan, metric: &str, (tag, value): (&str, &str), count: f64) -> Summary {
    let mut tags = Tags::default();
    tags.set("workflow", "a");
    tags.set(tag, value);
    let key = SeriesKey { metric: metric.to_owned(), tags, unit: Unit::NONE };
    let mut recorder = Recorder::new(1, 0);
    let series = recorder.series(key, MetricKind::Counter);
    recorder.record(series, Duration::ZERO, count);
    (1..100).for_each(|_| recorder.iteration(false));
    let stats = WindowStats { stats: recorder.take(), vus: 1, ..WindowStats::default() };

    let mut rig = Rig::new();
    let part = rig.submit(plan);
    rig.report(part, 1, 1, WorkflowState::Running);
    let attempt = rig.delta(part, 1);
    let seq = DeltaSeq(2);
    rig.message(crate::tests::batch_of(&Delta { attempt, seq, window: 1, span: 1, stats }));
    rig.end(part, 2, vec![(attempt, seq)]);
    rig.gate.results[&part.job].summary.clone()
}

#[test]
fn evaluation_errors_count_against_the_limits_on_failures() {
    let limit =
        |value| Threshold::of(BuiltIn::Failed, Aggregate::Share, Comparison::Less, value, "limit");
    let own = Threshold { metric: "failed_iterations".to_owned(), ..limit(0.5) };
    let cases = [
        (vec![], true),
        (vec![limit(0.01)], true),
        (vec![limit(0.1)], false),
        (vec![limit(0.01), own], false),
    ];

    for (thresholds, fails) in cases {
        let plan = Plan { thresholds, ..plan(vec![workflow("a")]) };

        let summary = run_with_counter(&plan, EVALUATION_ERRORS, ("reason", "set"), 5.0);

        let has_failed = matches!(
            summary.objections[..],
            [Objection::Failures(Failures { subject: FailureSubject::Iterations, failed: 5, .. })]
        );
        assert_eq!(has_failed, fails, "{:?}", plan.thresholds);
        assert!(!fails || summary.verdict == Verdict::Failed);
    }
}

#[test]
fn values_beyond_the_limit_of_collect_cause_a_warning() {
    let mut plan = plan(vec![workflow("a")]);
    plan.workflows[0].locals = vec!["id".to_owned()];
    plan.workflows[0].publish =
        vec![Publish { name: "ids".to_owned(), local: LocalIndex(0), collect: Some(5) }];

    let [full, beyond] =
        [5.0, 20.0].map(|count| run_with_counter(&plan, COLLECTED_VALUES, ("list", "ids"), count));

    assert!(full.script_warnings.is_empty());
    assert_eq!(
        beyond.script_warnings,
        ["`collect` left out 15 of the 20 values of `a.ids`, because its `limit` is 5"]
    );
}
