//! Snapshot tests of the screen at two sizes (`tests/data`).

use std::collections::BTreeMap;

use hyperscale_model::{JobId, JobState, Outcome};
use hyperscale_plan::{MetricKind, Unit};
use hyperscale_results::{
    DatacenterFigures, ErrorSummary, ExampleView, GapView, Latency, LiveStep, MetricSummary,
    ThresholdView,
};
use ratatui_core::backend::TestBackend;
use ratatui_core::terminal::Terminal;

use super::header::iteration_rates;
use super::*;
use crate::state::{Interrupt, RunContext, Stopping};

fn latency(count: u64, scale: f64) -> Latency {
    Latency {
        count,
        min: 100.0 * scale,
        mean: 900.0 * scale,
        p50: 812.0 * scale,
        p90: 2_000.0 * scale,
        p95: 4_310.0 * scale,
        p99: 12_000.0 * scale,
        p99_9: 60_200.0 * scale,
        max: 102_000.0 * scale,
    }
}

fn step(name: &str, requests: u64, failed: u64, scale: f64) -> LiveStep {
    LiveStep {
        name: name.to_owned(),
        requests,
        failed,
        rate: requests as f64 / 134.0,
        latency_us: latency(requests, scale),
        current: Some(hyperscale_results::CurrentStats {
            requests,
            failed,
            latency_us: latency(requests, scale),
        }),
        failures: if failed > 0 {
            vec![(Outcome::Http5xx.as_str().to_owned(), failed - 1), ("timeout".to_owned(), 1)]
        } else {
            Vec::new()
        },
    }
}

fn datacenter(name: &str, size: (u32, u32), requests: u64) -> DatacenterFigures {
    let figures = DatacenterFigures::running(name, size, None);
    DatacenterFigures { requests, failed: 598, latency_us: latency(requests, 10.0), ..figures }
}

fn pay_error(cause: &str, count: u64, example: &str) -> ErrorSummary {
    ErrorSummary {
        step: "browse/pay".to_owned(),
        cause: cause.to_owned(),
        count,
        fraction: count as f64 / 29_882.0,
        first_ms: Some(4_000),
        last_ms: Some(133_000),
        first_example: "the first example".to_owned(),
        recent_example: example.to_owned(),
        ..ErrorSummary::default()
    }
}

fn view() -> LiveView {
    let threshold = |expression: &str, passed, (value, unit), since| ThresholdView {
        expression: expression.to_owned(),
        is_about_load: false,
        is_from_client: false,
        is_implicit: false,
        is_value_assumed: false,
        has_failing_estimate: false,
        value_with_failures: None,
        failed_periods: Vec::new(),
        scope: String::new(),
        passed,
        not_judged: None,
        warning: None,
        value: Some(value),
        unit,
        broken_since_ms: since,
    };
    LiveView {
        current: Some(hyperscale_results::CurrentStats {
            requests: 2_231,
            failed: 2_231,
            latency_us: latency(2_231, 1.0),
        }),
        warmup_ms: None,
        waiting_for: None,
        no_data: false,
        in_flight: 0,
        oldest_request_ms: 0,
        job: JobId::from_parts(1, 1),
        name: "webshop".to_owned(),
        state: JobState::Running,
        elapsed_ms: 134_000,
        planned_ms: Some(450_000),
        planned_iterations: None,
        workflows: vec![("browse".to_owned(), "running".to_owned())],
        vus: 612,
        vus_max: 800,
        planned_rate: 744.0,
        request_rate: 2_231.0,
        iteration_rate: 743.0,
        arrival_iteration_rate: Some(743.0),
        errors: vec![
            pay_error("HTTP 503", 1_159, "HTTP/1.1 503 Service Unavailable"),
            pay_error("HTTP 502", 5, "HTTP/1.1 502 Bad Gateway"),
            pay_error("timeout", 1, ""),
        ],
        requests: 298_954,
        failed: 1_196,
        iterations: 99_562,
        dropped: 0,
        latency_us: latency(298_954, 10.0),
        recent: (0..60).map(|n| (500, n % 7, 4_000.0 + (n * n % 11) as f64 * 3_000.0)).collect(),
        steps: vec![
            step("browse/list", 149_410, 0, 1.0),
            step("browse/pay", 29_882, 1_165, 20.0),
            step("browse/a step with quite a long name", 64, 31, 150.0),
        ],
        metrics: vec![MetricSummary {
            name: "cart".to_owned(),
            kind: MetricKind::Gauge,
            unit: Unit::NONE,
            tags: BTreeMap::new(),
            values: [("last", 2.5), ("min", -1.0), ("max", 7.0)]
                .map(|(n, v)| (n.to_owned(), v))
                .into(),
        }],
        thresholds: vec![
            threshold("latency.p95 < 300ms", true, (0.088, Unit::SECONDS), None),
            threshold("failed < 0.3%", false, (0.004, Unit::SHARE), Some(112_000)),
        ],
        rows: Vec::new(),
        gaps: vec![GapView {
            text: String::new(),
            workflow: "browse".to_owned(),
            shard: 1,
            from_ms: 100_000,
            to_ms: 111_000,
            unreported_ms: None,
            starts: 2_000,
            vu_seconds: 0.0,
            cause: serde_json::from_str("\"worker_lost\"").unwrap(),
            worker: "node_0000000000000007".to_owned(),
            datacenter: 0,
        }],
        datacenters: vec![datacenter("eu", (3, 12), 224_215), datacenter("us", (1, 4), 74_739)],
        lag_p99_us: 300.0,
        busy_share: 0.41,
        examples: vec![ExampleView {
            step: "browse/pay".to_owned(),
            outcome: "http_5xx".to_owned(),
            at_ms: 133_000,
            error: "HTTP/1.1 503 Service Unavailable".to_owned(),
        }],
        generator_limited: false,
        paused: false,
        scales: Vec::new(),
        idle: Vec::new(),
        load_started_ms: 0,
    }
}

fn state() -> State {
    let mut state = State::default();
    for second in 1..=134 {
        let mut view = view();
        view.elapsed_ms = second * 1_000;
        view.request_rate *= (second as f64 / 60.0).min(1.0);
        state.on_view(view);
    }
    state.on_event(0, "accepted for eu, us".to_owned());
    state.on_event(100_000, "a worker was lost".to_owned());
    state.on_event(112_000, "threshold `failed < 0.3%` failed".to_owned());
    state
}

fn picture(state: &State, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(frame, state)).unwrap();
    let buffer = terminal.backend().buffer();
    let mut picture = String::new();
    for row in 0..height {
        let cells = (0..width).map(|column| buffer[(column, row)].symbol());
        let line: String = cells.collect();
        picture.push_str(line.trim_end());
        picture.push('\n');
    }
    picture
}

/// Compares with a committed snapshot; `UPDATE_PICTURES=1` updates it.
#[track_caller]
fn expect(name: &str, picture: &str) {
    let path = format!("{}/tests/data/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("UPDATE_PICTURES").is_some() {
        std::fs::write(&path, picture).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(picture, expected, "the screen differs from {path}:\n{picture}");
}

#[test]
fn steps_at_80_by_24() {
    expect("screen-80x24", &picture(&state(), 80, 24));
}

#[test]
fn steps_at_200_by_60() {
    expect("screen-200x60", &picture(&state(), 200, 60));
}

#[test]
fn details_errors_and_help_at_80_by_24() {
    let with = |panel| picture(&State { panel, ..state() }, 80, 24);

    expect("details-80x24", &with(Panel::Details));
    expect("errors-80x24", &with(Panel::Errors));
    expect("help-80x24", &with(Panel::Help));
}

#[test]
fn the_stop_prompt_is_shown_in_a_small_terminal() {
    let state = State { stopping: Stopping::Confirming, ..state() };

    assert!(picture(&state, 40, 8).contains("stop the test? y stops, n continues"));
    let watching = State { interrupt: Interrupt::Detaches, ..state };
    assert!(picture(&watching, 60, 8).contains("d detach (the job continues)  s stop the job"));
}

#[test]
fn drawing_works_at_every_size() {
    for (width, height) in [(1, 1), (10, 3), (79, 5), (80, 1), (300, 100)] {
        for panel in [Panel::Steps, Panel::Details, Panel::Errors, Panel::Help] {
            picture(&State { panel, ..state() }, width, height);
        }
        picture(&State::default(), width, height);
    }
}

#[test]
fn names_in_a_test_cannot_control_the_terminal() {
    let mut state = state();
    let view = state.view.as_mut().unwrap();
    view.name = "\u{1b}[2Jx".to_owned();
    view.steps[0].name = "\u{1b}]0;y\u{7}".to_owned();

    assert!(!picture(&state, 80, 24).contains('\u{1b}'));
}

#[test]
fn a_job_that_waits_for_cores_does_not_look_as_if_it_ran() {
    let mut state = state();
    let view = state.view.as_mut().unwrap();
    (view.state, view.elapsed_ms, view.planned_ms) = (JobState::Queued, 12_000, Some(40_000));

    let picture = picture(&state, 80, 24);

    assert!(picture.contains("… waiting for cores  +00:12"), "{picture}");
    assert!(!picture.contains("of 00:40") && !picture.contains("▕"), "{picture}");
    assert!(!picture.contains("generator ok"), "{picture}");
}

/// The words on a screen of 80 by 24, regardless of their alignment and of line breaks.
fn words(state: &State) -> String {
    picture(state, 80, 24).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn each_cause_has_its_own_row_and_a_recent_example() {
    let shown = words(&State { panel: Panel::Errors, ..state() });

    let rows = "browse/pay HTTP 503 1,159 3.9 % +00:04 +02:13 \
                example: HTTP/1.1 503 Service Unavailable \
                browse/pay HTTP 502 5 <0.1 % +00:04 +02:13";
    assert!(shown.contains(rows), "{shown}");
}

#[test]
fn errors_that_do_not_fit_are_counted() {
    let view = LiveView { errors: vec![pay_error("HTTP 500", 1, "oops"); 50], ..view() };

    let shown = words(&State { panel: Panel::Errors, view: Some(view), ..state() });

    let listed = shown.matches("HTTP 500").count();
    assert!(listed > 0 && shown.contains(&format!("{} more errors", 50 - listed)), "{shown}");
}

#[test]
fn the_planned_rate_is_compared_only_with_arrival_rate_workflows() {
    let mut mixed = LiveView { iteration_rate: 27.0, planned_rate: 17.4, ..view() };
    mixed.workflows.push(("looping".to_owned(), "running".to_owned()));

    mixed.arrival_iteration_rate = Some(17.0);
    assert_eq!(
        iteration_rates(&mixed),
        ["iterations 27.0/s", "rate workflows 17.0/s (planned 17.4/s)"]
    );
}

#[test]
fn a_local_run_shows_its_whole_web_address_and_no_datacenters() {
    let address = format!("http://127.0.0.1:40000/run.html#token={}", "x".repeat(60));

    for panel in [Panel::Steps, Panel::Details, Panel::Errors, Panel::Help] {
        let context = RunContext { is_local: true, web_address: Some(address.clone()) };
        let shown = picture(&State { panel, context, ..state() }, 80, 24);

        assert!(shown.replace('\n', "").contains(&address), "{shown}");
        assert!(!shown.contains("workers"), "{shown}");
    }
}

#[test]
fn no_line_is_wider_than_the_terminal() {
    let long = "a rather long text ".repeat(8);
    let mut view =
        LiveView { name: long.clone(), dropped: 1_234_567, generator_limited: true, ..view() };
    view.steps[1].name.clone_from(&long);
    view.thresholds[1].scope.clone_from(&long);
    view.errors[0] =
        ErrorSummary { step: long.clone(), ..pay_error(&long, 9_999, &"語".repeat(90)) };
    let mut state = State { connection_problem: Some(long.clone()), is_paused: true, ..state() };
    state.on_event(120_000, long);

    for panel in [Panel::Steps, Panel::Details, Panel::Errors, Panel::Help] {
        state.panel = panel;
        for width in [80, 120, 170] {
            for line in job_screen(&view, &state, width, 40) {
                assert!(line.width() <= width, "{panel:?} at {width} columns: {line}");
            }
        }
    }
}
