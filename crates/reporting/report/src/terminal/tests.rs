use hyperscale_analysis::{load_objection, verdict};
use hyperscale_model::Verdict;
use hyperscale_results::{DatacenterFigures, ThresholdView};

use super::*;
use crate::{headline, sample, summary_warnings};

#[test]
fn the_headline_of_a_search_states_its_capacity() {
    let mut summary = sample::result().summary;
    summary.verdict = Verdict::Passed;
    summary.capacity = Some(hyperscale_results::Capacity {
        holds: Some(86.0),
        users: None,
        requests_per_second: None,
        fails: Some(91.0),
        ended: Some(hyperscale_plan::SearchEnd::Found),
        text: "Passes at 86/s".to_owned(),
        broke: Vec::new(),
        failing_job: None,
        bottleneck: None,
        trials: Vec::new(),
    });

    assert_eq!(headline(&summary), "Passes at 86/s");
}

#[test]
fn the_verdict_of_a_long_summary_stays_in_sight() {
    let mut result = sample::result();
    let step = result.summary.steps[0].clone();
    result.summary.steps = vec![step; 10];
    (result.summary.gaps, result.summary.metrics) = (Vec::new(), Vec::new());

    let text = wrapped_summary_text(&result);

    assert!(
        text.starts_with("FAILED: 1 of 2 thresholds failed: `failed < 1%` with 10.0 %"),
        "{text}"
    );
    assert_eq!(closing_lines(&result, &text, true), Vec::from_iter(text.lines().take(2)));
    assert_eq!(closing_lines(&result, "a short summary", true), [""; 0]);
    assert!(text.lines().all(|line| width(line) <= 80), "{text}");
}

#[test]
fn a_warning_is_whole_even_if_the_screen_wraps_it() {
    let mut result = sample::result();
    let problem = format!("cannot read the metrics of {}: refused", "a long name ".repeat(9));
    result.summary.scrape_problems = vec![problem.clone()];

    let warnings = summary_warnings(&result);

    assert!(warnings.contains(&problem), "{warnings:?}");
    assert_eq!(warnings.len(), wrapped_summary_text(&result).matches("\n ! ").count());
}

#[test]
fn long_names_and_large_numbers_fit_80_columns() {
    let mut result = sample::result();
    let step = &mut result.summary.steps[0];
    step.name = "a/a very long step name that a team would really use for the page".to_owned();
    (step.totals.requests, step.totals.failed) = (123_456_789, 123_456_788);
    let totals = &mut result.summary.totals;
    (totals.iterations, totals.dropped, totals.dropped_late) = (123_456_789, 1_000, 900);
    let row = DatacenterFigures::running("a-datacenter-with-a-long-name", (3, 12), None);
    result.summary.datacenters = vec![DatacenterFigures { requests: 123_456_789, ..row }; 2];
    let cause = format!("{} https://shop.example/{}", "在庫がありません".repeat(9), "a".repeat(99));
    result.summary.errors = vec![hyperscale_results::ErrorSummary { cause, ..Default::default() }];

    let text = wrapped_summary_text(&result);

    assert!(text.lines().all(|line| width(line) <= 80), "{text}");
    assert!(text.contains("really use for the page\n"), "the name is whole: {text}");
}

#[test]
fn a_failure_of_the_load_is_a_sentence_without_a_value() {
    let mut result = sample::result();
    let idle = ThresholdView::of_load("workflow a=b sent no requests".to_owned());
    result.summary.thresholds.push(idle);

    let text = summary_text(&result);

    assert!(text.starts_with("FAILED: workflow a=b sent no requests"), "{text}");
    assert!(text.contains("\n ✗ workflow a=b sent no requests\n"), "{text}");
    let junit = crate::junit(&result);
    assert!(junit.contains("message=\"workflow a=b sent no requests\">"), "{junit}");
    let totals = &mut result.summary.totals;
    (totals.requests, totals.failed) = (1, 1);
    assert_eq!(headline(&result.summary), "FAILED: the only request failed");
}

#[test]
fn a_lost_datacenter_is_named_even_if_it_was_the_only_one() {
    let mut result = sample::result();
    let eu = DatacenterFigures::running("eu", (1, 4), None);
    result.summary.datacenters = vec![eu.clone()];
    assert!(!summary_text(&result).contains("Datacenters"));

    let lost = hyperscale_model::EndStatus::Cancelled { by: "ann".to_owned() };
    result.summary.datacenters = vec![eu.ended(&lost, true)];
    result.summary.partial = true;
    let text = summary_text(&result);

    assert!(text.contains("(partial: see datacenters)"), "{text}");
    assert!(text.contains("\n eu ") && text.contains("cancelled, missing"), "{text}");
}

#[test]
fn a_long_wait_is_shown_and_an_empty_gap_has_no_duration() {
    let mut result = crate::sample::result();
    (result.summary.waited_ms, result.summary.paused_ms) = (14_000, 10);
    result.summary.gaps[0].to_ms = result.summary.gaps[0].from_ms;

    let text = summary_text(&result);

    assert!(text.contains("spent 14.0 s preparing") && !text.contains("paused"), "{text}");
    assert!(text.contains("gap at") && !text.contains(" for 0"), "{text}");
}

#[test]
fn retries_are_shown_if_there_were_any() {
    let mut result = sample::result();
    assert!(!summary_text(&result).contains("Retries"));

    result.summary.totals.retries = 12;

    assert!(summary_text(&result).contains("\n Retries       12\n"));
}

#[test]
fn missing_load_is_shown_with_its_reason() {
    let mut result = sample::result();
    let missing = vec![(hyperscale_metrics::LoadCause::NoFreeVu, 120_000_000)];
    let account = hyperscale_metrics::Account {
        planned: 200_000_000,
        done: 80_000_000,
        missing,
        ..Default::default()
    };
    let (plan, summary) = (&result.plan, &mut result.summary);
    let view = hyperscale_results::AccountView::new(plan, &plan.workflows[0], &account);
    summary.account = vec![hyperscale_results::AccountView {
        unit: hyperscale_results::AccountUnit::Iterations,
        planned: 200.0,
        done: 80.0,
        missing: 120.0,
        ..view
    }];
    summary.account[0].causes[0].amount = 120.0;
    (summary.verdict, summary.inconclusive) =
        verdict(&[], load_objection(&summary.account, None, 0.1).as_slice());

    let (text, junit) = (summary_text(&result), crate::junit(&result));

    let reason =
        "60.0 % of the load is missing: all VUs were busy; `run.max_missing` allows 10.0 %";
    assert!(text.starts_with(&format!("INCONCLUSIVE: {reason}")), "{text}");
    assert!(text.contains("browse: 200 iterations planned, 80 completed, 120 missing\n"), "{text}");
    assert!(text.contains("\n ! browse: raise `max_vus`"), "{text}");
    assert_eq!(text.matches("all VUs were busy").count(), 1, "{text}");
    assert!(
        junit.contains(&format!("<error type=\"inconclusive\" message=\"{reason}\"")),
        "{junit}"
    );
    assert!(junit.contains("<system-out>browse: 200 iterations planned"), "{junit}");
}

#[test]
fn thresholds_have_their_scope_and_own_metrics_are_shown_everywhere() {
    let result = sample::result();
    let text = summary_text(&result);
    let json = serde_json::to_value(&result.summary).unwrap();

    assert!(text.contains("✓ latency.p95 < 300ms (browse/list)"), "{text}");
    assert!(crate::junit(&result).contains("name=\"latency.p95 &lt; 300ms (browse/list)\""));
    assert_eq!(json["thresholds"][0]["scope"], "browse/list");
    assert!(
        text.contains("cart: count 4, med 42 EUR, p95 42 EUR, p99 42 EUR, max 42 EUR"),
        "{text}"
    );
    let cart = json["metrics"].as_array().unwrap().iter().find(|m| m["name"] == "cart").unwrap();
    assert_eq!(cart["values"]["avg"], 42.0);
    let metrics = crate::csv(&result).lines().filter(|line| line.contains(",metric:cart")).count();
    assert_eq!(metrics, 4, "one row a window");
}

#[test]
fn the_sections_have_headings() {
    let text = summary_text(&sample::result());

    let headings = text.lines().skip(1).filter_map(|line| line.split("  ").next());
    let headings: Vec<_> = headings.filter(|line| line.starts_with(char::is_alphabetic)).collect();
    assert_eq!(
        headings,
        ["Thresholds", "Totals", "Steps", "Errors", "Failed checks", "Metrics", "Warnings"]
    );
}

#[test]
fn the_warning_about_a_lost_worker_has_advice_that_needs_no_gate() {
    let mut result = sample::result();
    let account = hyperscale_metrics::Account {
        planned: 200_000_000,
        done: 80_000_000,
        missing: vec![(hyperscale_metrics::LoadCause::WorkerLost, 120_000_000)],
        ..Default::default()
    };
    let plan = &result.plan;
    let summary = &mut result.summary;
    summary.account =
        vec![hyperscale_results::AccountView::new(plan, &plan.workflows[0], &account)];
    (summary.verdict, summary.inconclusive) =
        verdict(&[], load_objection(&summary.account, None, 0.1).as_slice());

    let text = summary_text(&result);

    assert!(text.contains("is missing: a worker was lost (check its machine"), "{text}");
}

#[test]
fn the_gap_of_a_lost_datacenter_calls_its_worker_a_worker() {
    let mut result = sample::result();
    result.summary.gaps[0].cause = hyperscale_metrics::LoadCause::DatacenterLost;
    result.summary.gaps[0].worker = "w1".to_owned();

    let text = summary_warnings(&result).join("\n");

    assert!(text.contains("a datacenter did not report (its worker w1)"), "{text}");
}
