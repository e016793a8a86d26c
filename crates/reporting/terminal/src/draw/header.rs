//! The lines at the top of every panel: the state of the job, its load, and its latency.

use hyperscale_model::JobState;
use hyperscale_results::{
    Latency, LiveView, count, in_flight, live_rate, plain, rate, share, shortened, us,
};
use ratatui_core::text::{Line, Span};

use super::charts::sparkline;
use super::layout::{WIDE_COLUMNS, side_by_side, styled_line, tail};
use super::style::{BAD, CHART, GOOD, PLAIN, SOFT, STRONG, WARN};
use super::wording::RELIABLE_SAMPLES_MIN;
use crate::state::State;

/// The limits for the width of the progress bar, including its two borders.
const BAR_COLUMNS_MIN: usize = 8;
const BAR_COLUMNS_MAX: usize = 60;
/// Long workflow names are shortened to leave this much room for the progress bar.
const BAR_COLUMNS_RESERVED: usize = 10;
/// The two spaces before the progress bar, and two at the right edge.
const HEADLINE_MARGINS: usize = 4;
/// A sparkline has one column for each recent window of metrics, up to this number.
const SPARKLINE_COLUMNS_MAX: usize = 60;
/// Requests in flight are highlighted once the oldest has reached this age.
const SLOW_REQUEST_MS: u64 = 1_000;

pub(super) fn header(view: &LiveView, state: &State, width: usize) -> Vec<Line<'static>> {
    let mut lines = vec![headline(view, state, width)];
    lines.extend(load_lines(view, width));
    lines.push(latency_line(view, width));
    lines.push(totals_line(view));
    lines.push(in_flight_line(view));
    lines
}

/// The name of the test, the state of the job, its time, a progress bar, and the current workflows.
/// `view` is the job's latest snapshot, and `state` belongs to the display. Pausing the display
/// does not pause the load.
fn headline(view: &LiveView, state: &State, width: usize) -> Line<'static> {
    // The notice of a paused display takes its room from the name and the state.
    let label_width = if state.is_paused { width / 5 } else { width / 3 };
    let mut line = Line::from(vec![
        Span::styled(format!(" {}", shortened(&plain(&view.name), label_width)), STRONG),
        job_state_label(view, label_width),
        Span::raw(elapsed_text(view)),
    ]);
    if state.is_paused {
        line.push_span(Span::styled("  display paused", WARN));
    }

    // The progress bar and the workflows divide the rest of the line.
    let free_columns = width.saturating_sub(line.width() + HEADLINE_MARGINS);
    let workflows_width = free_columns.saturating_sub(BAR_COLUMNS_RESERVED);
    let workflows = shortened(&current_workflows(view), workflows_width);
    let bar_width = free_columns.saturating_sub(workflows.chars().count()).min(BAR_COLUMNS_MAX);
    if bar_width >= BAR_COLUMNS_MIN
        && has_started(view)
        && let Some(bar) = progress_bar(view, bar_width)
    {
        line.push_span(Span::raw(format!("  {bar}")));
    }
    line.push_span(Span::raw(workflows));
    line
}

fn has_started(view: &LiveView) -> bool {
    !matches!(view.state, JobState::Accepted | JobState::Queued)
}

fn job_state_label(view: &LiveView, label_width: usize) -> Span<'static> {
    let (label, style) = match &view.state {
        JobState::Accepted => ("accepted".to_owned(), WARN),
        JobState::Queued => ("waiting for cores".to_owned(), WARN),
        JobState::Running if view.paused => ("load paused".to_owned(), WARN),
        JobState::Running => ("running".to_owned(), GOOD),
        JobState::Stopping { why } => (format!("stopping: {}", plain(why)), WARN),
        JobState::Ended(status) => (status.as_str().to_owned(), STRONG),
    };

    let sign = if has_started(view) { "●" } else { "…" };
    Span::styled(format!("  {sign} {}  ", shortened(&label, label_width)), style)
}

/// For example `+02:14 of 07:30`.
fn elapsed_text(view: &LiveView) -> String {
    let elapsed = view.moment(view.elapsed_ms);
    match view.planned_ms {
        Some(planned_ms) if has_started(view) => {
            format!("{elapsed} of {}", view.moment(planned_ms).trim_start_matches('+'))
        }
        _ => elapsed,
    }
}

/// The running workflows; if there are none, the one that is about to start, or else the first.
fn current_workflows(view: &LiveView) -> String {
    let running = view.workflows.iter().filter(|(_, state)| state == "running");
    let running: Vec<String> = running.map(|(name, _)| plain(name)).collect();
    if !running.is_empty() {
        return format!("   {} ▸ running", running.join(", "));
    }

    let starting = view
        .workflows
        .iter()
        .find(|(_, state)| matches!(state.as_str(), "waiting for cores" | "preparing"));
    match starting.or(view.workflows.first()) {
        Some((name, state)) => format!("   {} ▸ {state}", plain(name)),
        None => String::new(),
    }
}

/// A progress bar by time, or by iterations if their number is fixed.
fn progress_bar(view: &LiveView, width: usize) -> Option<String> {
    let (done, planned) = match view.planned_ms {
        Some(planned_ms) => (view.elapsed_ms, planned_ms),
        None => (view.iterations, view.planned_iterations?),
    };
    let planned = usize::try_from(planned.max(1)).unwrap_or(usize::MAX);
    let done = usize::try_from(done).unwrap_or(usize::MAX).min(planned);

    let inside_borders = width - 2;
    let filled = inside_borders.saturating_mul(done) / planned;
    Some(format!("▕{}{}▏", "█".repeat(filled), "░".repeat(inside_borders - filled)))
}

/// The current VUs, rates, and error rate. They continue on further lines in a narrow terminal.
fn load_lines(view: &LiveView, width: usize) -> Vec<Line<'static>> {
    let mut items = vec![Span::styled("now    ", SOFT), Span::raw(format!("VUs {}", view.vus))];
    items.extend(iteration_rates(view).into_iter().map(Span::raw));
    items.push(Span::raw(format!("requests {}", live_rate(view, view.request_rate))));
    items.extend(view.current.map(|current| error_rate_label(current.failed, current.requests)));

    let gap = if width < WIDE_COLUMNS { 2 } else { 3 };
    let mut lines = side_by_side(items, gap, width);
    if let Some(line) = lines.last_mut() {
        let free_columns = width.saturating_sub(line.width() + 2);
        line.spans.extend(error_rate_sparkline(view, free_columns));
    }
    lines
}

/// The actual and planned iteration rates. Only arrival rates have a plan, so the planned rate is
/// never shown next to a rate that includes other workflows.
pub(super) fn iteration_rates(view: &LiveView) -> Vec<String> {
    let mut total = format!("iterations {}", live_rate(view, view.iteration_rate));
    if let Some(planned) = view.planned_iterations {
        total.push_str(&format!(" ({} of {})", count(view.iterations), count(planned)));
    }
    if view.planned_rate <= 0.0 {
        return vec![total];
    }

    let planned = format!("(planned {})", rate(view.planned_rate));
    match view.arrival_iteration_rate {
        Some(actual) if actual < view.iteration_rate => {
            vec![total, format!("rate workflows {} {planned}", live_rate(view, actual))]
        }
        Some(_) | None => vec![format!("{total} {planned}")],
    }
}

fn error_rate_label(failed: u64, requests: u64) -> Span<'static> {
    let error_rate = share(failed, requests);
    if failed > 0 {
        Span::styled(format!("✗ failed {error_rate}"), BAD)
    } else {
        Span::styled(format!("failed {error_rate}"), PLAIN)
    }
}

/// The statistics since the start of the job.
fn totals_line(view: &LiveView) -> Line<'static> {
    let mut spans = vec![
        Span::styled(" total    ", SOFT),
        Span::raw(format!("requests {}  ", count(view.requests))),
        error_rate_label(view.failed, view.requests),
    ];
    if view.latency_us.count > 0 {
        spans.push(Span::raw(format!("  p95 {}", us(view.latency_us.p95))));
    }
    if view.dropped > 0 {
        spans.push(Span::styled(format!("  ! dropped {}", count(view.dropped)), WARN));
    }
    Line::from(spans)
}

/// Returns `None` if no request failed in the windows that fit.
#[expect(clippy::cast_precision_loss, reason = "a sparkline has only eight heights")]
fn error_rate_sparkline(view: &LiveView, free_columns: usize) -> Option<Span<'static>> {
    let windows = tail(&view.recent, free_columns.min(SPARKLINE_COLUMNS_MAX));
    if windows.iter().all(|&(_, failed, _)| failed == 0) {
        return None;
    }

    let error_rates: Vec<f64> = windows
        .iter()
        .map(|&(requests, failed, _)| failed as f64 / requests.max(1) as f64)
        .collect();
    Some(Span::styled(format!(" {}", sparkline(&error_rates)), BAD))
}

/// The current percentiles, and a sparkline of the recent p95.
fn latency_line(view: &LiveView, width: usize) -> Line<'static> {
    let Some(current) = &view.current else {
        let text = if view.latency_us.count == 0 { "no responses yet" } else { "no responses" };
        return styled_line(&format!(" now      {text}"), SOFT);
    };

    let percentiles = percentiles_text(&current.latency_us, width);
    let free_columns = width.saturating_sub(percentiles.chars().count() + 3);
    let windows = tail(&view.recent, free_columns.min(SPARKLINE_COLUMNS_MAX));
    let recent_p95: Vec<f64> = windows.iter().map(|&(_, _, p95)| p95).collect();
    Line::from(vec![
        Span::raw(percentiles),
        Span::styled(format!("  {}", sparkline(&recent_p95)), CHART),
    ])
}

fn percentiles_text(latency_us: &Latency, width: usize) -> String {
    let Latency { count: samples, p50, p90, p95, p99, p99_9, max, .. } = *latency_us;

    let mut line = format!(" now      p50 {}   ", us(p50));
    if width >= WIDE_COLUMNS {
        line.push_str(&format!("p90 {}   ", us(p90)));
    }
    line.push_str(&format!("p95 {}   p99 {}   ", us(p95), us(p99)));
    if width >= WIDE_COLUMNS {
        line.push_str(&format!("p99.9 {}   ", us(p99_9)));
    }
    line.push_str(&format!("max {}", us(max)));

    if samples < RELIABLE_SAMPLES_MIN {
        line.push_str(&format!(" (of {samples})"));
    }
    line
}

/// A stalled target shows here long before it shows in the percentiles. Without requests in flight,
/// the line is empty, so that the lines below it do not move.
fn in_flight_line(view: &LiveView) -> Line<'static> {
    let style = if view.oldest_request_ms >= SLOW_REQUEST_MS { WARN } else { SOFT };
    let text = in_flight(view).map(|text| format!(" {text}"));
    styled_line(&text.unwrap_or_default(), style)
}
