//! Rendering: a pure function of the state and the terminal size.
//!
//! 80 columns and 24 rows show everything important; a larger terminal shows more, never less.
//! Color only repeats what a symbol or a word already shows.

use std::time::Duration;

use hyperscale_model::JobState;
use hyperscale_report::{metric_text, threshold_value};
use hyperscale_results::{
    DatacenterFigures, Latency, LiveStep, LiveView, ThresholdView, aligned_duration, count,
    duration, in_flight, job_time, live_rate, plain, pluralize, rate, share, shortened,
};
use ratatui_core::style::{Color, Modifier, Style};
use ratatui_core::terminal::Frame;
use ratatui_core::text::{Line, Span};

use super::state::{ChartSample, Interrupt, Panel, State, Stopping};

/// Minimum width for showing all percentiles, and the failures next to each step.
const WIDE: usize = 120;

/// Minimum number of free lines for showing charts of the whole test.
const CHART_ROOM: usize = 14;

const GOOD: Style = Style::new().fg(Color::Green);
const BAD: Style = Style::new().fg(Color::Red).add_modifier(Modifier::BOLD);
const WARN: Style = Style::new().fg(Color::Yellow);
const SOFT: Style = Style::new().add_modifier(Modifier::DIM);
const STRONG: Style = Style::new().add_modifier(Modifier::BOLD);
const PLAIN: Style = Style::new();

pub(crate) fn draw(frame: &mut Frame<'_>, state: &State) {
    let area = frame.area();
    let (width, height) = (usize::from(area.width), usize::from(area.height));
    let lines = match &state.view {
        Some(view) => lines(view, state, width, height),
        None => waiting(state, height),
    };
    for (row, line) in (area.y..area.bottom()).zip(&lines) {
        frame.buffer_mut().set_line(area.x, row, line, area.width);
    }
}

fn waiting(state: &State, height: usize) -> Vec<Line<'static>> {
    let mut lines = vec![text(" waiting for workers", STRONG), Line::default()];
    lines.extend(latest_events(state, height.saturating_sub(4)));
    lines.resize(height.saturating_sub(1), Line::default());
    lines.push(keys(state));
    lines
}

fn lines(view: &LiveView, state: &State, width: usize, height: usize) -> Vec<Line<'static>> {
    let mut lines = vec![headline(view, state, width), load(view, width), latency(view, width)];
    // A stalled target shows here long before it shows in the percentiles.
    let style = if view.oldest_request_ms >= 1_000 { WARN } else { SOFT };
    let waiting = in_flight(view).map(|text| format!(" {text}"));
    lines.push(text(&waiting.unwrap_or_default(), style));
    let bottom = bottom(view, state, width);
    let room = height.saturating_sub(lines.len() + bottom.len());
    match state.panel {
        Panel::Steps => {
            // At most half of the room, so that many thresholds cannot hide all steps.
            lines.extend(thresholds(&view.thresholds, width, (room / 2).max(1)));
            let room = height.saturating_sub(lines.len() + bottom.len());
            lines.extend(steps(view, width, room));
            let room = height.saturating_sub(lines.len() + bottom.len());
            lines.extend(causes(view, width, room));
            let room = height.saturating_sub(lines.len() + bottom.len());
            if room >= CHART_ROOM {
                lines.push(Line::default());
                lines.extend(charts(state, width, (room / 2).min(16)));
            }
            let room = height.saturating_sub(lines.len() + bottom.len());
            if room > 1 {
                lines.push(Line::default());
                lines.extend(latest_events(state, room - 1));
            }
        }
        Panel::Details => {
            lines.push(Line::default());
            lines.extend(details(view, room.saturating_sub(1)));
            let room = height.saturating_sub(lines.len() + bottom.len());
            if room > 1 {
                lines.push(text(" events", STRONG));
                lines.extend(latest_events(state, room - 1));
            }
        }
        Panel::Errors => {
            lines.push(Line::default());
            lines.extend(errors(view, width, room.saturating_sub(1)));
        }
        Panel::Help => {
            lines.push(Line::default());
            lines.extend(help(state));
        }
    }
    lines.truncate(height.saturating_sub(bottom.len()));
    lines.resize(height.saturating_sub(bottom.len()), Line::default());
    lines.extend(bottom);
    lines
}

fn headline(view: &LiveView, state: &State, width: usize) -> Line<'static> {
    let (word, style) = match &view.state {
        JobState::Accepted => ("accepted".to_owned(), WARN),
        JobState::Queued => ("waiting for cores".to_owned(), WARN),
        JobState::Running if view.paused => ("load paused".to_owned(), WARN),
        JobState::Running => ("running".to_owned(), GOOD),
        JobState::Stopping { why } => (format!("stopping: {}", plain(why)), WARN),
        JobState::Ended(status) => (status.as_str().to_owned(), STRONG),
    };
    let has_started = !matches!(view.state, JobState::Accepted | JobState::Queued);
    let time = match view.planned_ms.filter(|_| has_started) {
        Some(planned) => format!("{} of {}", job_time(view.elapsed_ms), &job_time(planned)[1..]),
        None => job_time(view.elapsed_ms),
    };
    let sign = if has_started { "●" } else { "…" };
    let word = shortened(&word, width / 3);
    let mut spans = vec![
        Span::styled(format!(" {}", shortened(&plain(&view.name), width / 3)), STRONG),
        Span::styled(format!("  {sign} {word}  "), style),
        Span::raw(time),
    ];
    if state.is_paused {
        spans.push(Span::styled("  display paused", WARN));
    }
    let used = |spans: &[Span<'_>]| spans.iter().map(Span::width).sum::<usize>();
    let stage = stage(view);
    let room = width.saturating_sub(used(&spans) + 4);
    let stage = shortened(&stage, room.saturating_sub(10));
    let bar = room.saturating_sub(stage.chars().count()).min(60);
    if bar >= 8
        && has_started
        && let Some(progress) = progress(view, bar - 2)
    {
        spans.push(Span::raw(format!("  {progress}")));
    }
    spans.push(Span::raw(stage));
    Line::from(spans)
}

/// The running workflows; if there are none, the one that is about to start, or else the first.
fn stage(view: &LiveView) -> String {
    let running = view.workflows.iter().filter(|(_, state)| state == "running");
    let running: Vec<String> = running.map(|(name, _)| plain(name)).collect();
    let due =
        view.workflows.iter().find(|(_, it)| matches!(&**it, "waiting for cores" | "preparing"));
    match (running.is_empty(), due.or(view.workflows.first())) {
        (false, _) => format!("   {} ▸ running", running.join(", ")),
        (true, Some((name, state))) => format!("   {} ▸ {state}", plain(name)),
        (true, None) => String::new(),
    }
}

/// A progress bar by time, or by iterations if their number is fixed.
fn progress(view: &LiveView, width: usize) -> Option<String> {
    let (now, end) = match (view.planned_ms, view.planned_iterations) {
        (Some(planned), _) => (view.elapsed_ms, planned),
        (None, Some(planned)) => (view.iterations, planned),
        (None, None) => return None,
    };
    let end = usize::try_from(end.max(1)).unwrap_or(usize::MAX);
    let now = usize::try_from(now).unwrap_or(usize::MAX).min(end);
    let done = width.saturating_mul(now) / end;
    Some(format!("▕{}{}▏", "█".repeat(done), "░".repeat(width - done)))
}

fn load(view: &LiveView, width: usize) -> Line<'static> {
    let starts = if view.planned_rate > 0.0 {
        format!(
            "iterations {} (planned {})",
            live_rate(view, view.iteration_rate),
            rate(view.planned_rate)
        )
    } else {
        format!("iterations {}", live_rate(view, view.iteration_rate))
    };
    let starts = match view.planned_iterations {
        Some(planned) => {
            format!("{starts} ({} of {})", count(view.iterations), count(planned))
        }
        None => starts,
    };
    let separator = if width < WIDE { "  " } else { "   " };
    let mut spans = vec![
        Span::raw(format!(" VUs {}/{}{separator}", view.vus, view.vus_max)),
        Span::raw(format!("{starts}{separator}")),
        Span::raw(format!("requests {}{separator}", live_rate(view, view.request_rate))),
        failed(view.failed, view.requests),
    ];
    if view.dropped > 0 {
        spans.push(Span::styled(format!("{separator}! dropped {}", count(view.dropped)), WARN));
        let is_cut = |spans: &[Span<'_>]| spans.iter().map(Span::width).sum::<usize>() > width;
        // Failures are never truncated: drop the planned rate first, then the iterations.
        if is_cut(&spans) {
            spans[1] = Span::raw(format!(
                "iterations {}{separator}",
                live_rate(view, view.iteration_rate)
            ));
        }
        if is_cut(&spans) {
            spans.remove(1);
        }
    }
    let used: usize = spans.iter().map(Span::width).sum();
    let recent = last(&view.recent, width.saturating_sub(used + 2).min(60));
    if recent.iter().any(|(_, failed, _)| *failed > 0) {
        #[expect(clippy::cast_precision_loss, reason = "a picture of eight heights")]
        let values: Vec<f64> =
            (recent.iter()).map(|(all, failed, _)| *failed as f64 / (*all).max(1) as f64).collect();
        spans.push(Span::styled(format!(" {}", sparkline(&values)), BAD));
    }
    Line::from(spans)
}

fn failed(failed: u64, all: u64) -> Span<'static> {
    let style = if failed > 0 { BAD } else { PLAIN };
    let sign = if failed > 0 { "✗ " } else { "" };
    Span::styled(format!("{sign}failed {}", share(failed, all)), style)
}

fn latency(view: &LiveView, width: usize) -> Line<'static> {
    let Latency { count: samples, p50, p90, p95, p99, p99_9, max, .. } = view.latency_us;
    if samples == 0 {
        return text(" latency   no responses yet", SOFT);
    }
    let mut line = format!(" latency   p50 {}   ", us(p50));
    if width >= WIDE {
        line.push_str(&format!("p90 {}   ", us(p90)));
    }
    line.push_str(&format!("p95 {}   p99 {}   ", us(p95), us(p99)));
    if width >= WIDE {
        line.push_str(&format!("p99.9 {}   ", us(p99_9)));
    }
    line.push_str(&format!("max {}", us(max)));
    if samples < 100 {
        line.push_str(&format!(" (of {samples})"));
    }
    let room = width.saturating_sub(line.chars().count() + 3).min(60);
    let values: Vec<f64> = last(&view.recent, room).iter().map(|(_, _, p95)| *p95).collect();
    Line::from(vec![
        Span::raw(line),
        Span::styled(format!("  {}", sparkline(&values)), Style::new().fg(Color::Cyan)),
    ])
}

fn last<T>(values: &[T], most: usize) -> &[T] {
    &values[values.len().saturating_sub(most)..]
}

/// Eight bar heights, scaled from zero to the largest value.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 0 to 7")]
fn sparkline(values: &[f64]) -> String {
    const HEIGHTS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let top = values.iter().copied().fold(0.0, f64::max);
    (values.iter())
        .map(|&value| match value {
            value if value > 0.0 => HEIGHTS[((value / top * 7.0).round() as usize).min(7)],
            _ => '▁',
        })
        .collect()
}

/// The whole test so far: requests per second, and latency.
fn charts(state: &State, width: usize, height: usize) -> Vec<Line<'static>> {
    let of = |value: fn(&ChartSample) -> f64| state.history.iter().map(value).collect::<Vec<f64>>();
    let span = state.history.front().zip(state.history.back());
    let (from, to) = span.map_or((0, 0), |(first, last)| (first.at_ms, last.at_ms));
    let chart = |title, values: &[f64], show: fn(f64) -> String, width| {
        chart(title, values, show, (width, height), (from, to))
    };
    let rates = of(|sample| sample.request_rate);
    if width < WIDE {
        return chart("requests/s", &rates, bare_rate, width);
    }
    let left = chart("requests/s", &rates, bare_rate, width / 2);
    let right = chart("latency p95", &of(|sample| sample.p95), us, width / 2);
    let pairs = left.into_iter().zip(right);
    pairs.map(|(left, right)| Line::from_iter(left.spans.into_iter().chain(right.spans))).collect()
}

/// A bar chart with its maximum as the axis label, and the start and end times in the last line.
fn chart(
    title: &str,
    values: &[f64],
    show: fn(f64) -> String,
    (width, height): (usize, usize),
    (from, to): (u64, u64),
) -> Vec<Line<'static>> {
    const LABEL: usize = 12;
    let columns = width.saturating_sub(LABEL + 2).max(1);
    let bars: Vec<f64> = (0..columns.min(values.len()))
        .map(|column| {
            let count = columns.min(values.len());
            let of_column =
                &values[column * values.len() / count..(column + 1) * values.len() / count];
            of_column.iter().copied().fold(0.0, f64::max)
        })
        .collect();
    let top = bars.iter().copied().fold(0.0, f64::max);
    let rows = height.saturating_sub(2).max(1);
    let mut lines = vec![text(&format!("{:LABEL$} {title:columns$} ", ""), SOFT)];
    for row in (0..rows).rev() {
        let label = if row + 1 == rows { show(top) } else { String::new() };
        let cells: String =
            bars.iter().map(|value| cell(*value / top.max(1e-9), row, rows)).collect();
        lines.push(Line::from(vec![
            Span::styled(format!("{label:>LABEL$} "), SOFT),
            Span::styled(format!("{cells:columns$} "), Style::new().fg(Color::Cyan)),
        ]));
    }
    let ends =
        format!("{}{:>2$}", job_time(from), job_time(to), bars.len().saturating_sub(6).max(7));
    lines.push(text(&format!("{:LABEL$} {ends:columns$} ", ""), SOFT));
    lines
}

/// The part of a bar that lies in a row, counted from the bottom.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 0 to 8")]
#[expect(clippy::cast_precision_loss, reason = "rows of a terminal")]
fn cell(share: f64, row: usize, rows: usize) -> char {
    const HEIGHTS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let filled = (share * rows as f64 - row as f64).clamp(0.0, 1.0);
    HEIGHTS[((filled * 8.0).round() as usize).min(8)]
}

/// Failed thresholds first, in several columns if they fit.
fn thresholds(views: &[ThresholdView], width: usize, room: usize) -> Vec<Line<'static>> {
    let mut ordered: Vec<&ThresholdView> = views.iter().collect();
    ordered.sort_by_key(|view| view.passed);
    let cell = |view: &ThresholdView| {
        let (sign, style) = match (view.passed, view.value) {
            (false, _) if view.not_judged.is_some() => ("?", SOFT),
            (false, _) => ("✗", BAD),
            (true, None) => ("·", SOFT),
            (true, Some(_)) => ("✓", GOOD),
        };
        let since = match view.broken_since_ms {
            _ if view.not_judged.is_some() => "  not judged".to_owned(),
            Some(at) if !view.passed => format!("  since {}", job_time(at)),
            _ => String::new(),
        };
        let label = plain(&view.label());
        (format!(" {sign} {label}   {}{since}", threshold_value(view)), style)
    };
    let cells: Vec<(String, Style)> = ordered.into_iter().map(cell).collect();
    let widest = cells.iter().map(|(cell, _)| cell.chars().count() + 2).max().unwrap_or(0);
    let columns = (width / widest.max(1)).clamp(1, 4);
    let column = width / columns;
    let mut lines: Vec<Line<'static>> = (cells.chunks(columns))
        .map(|row| {
            Line::from_iter(row.iter().map(|(cell, style)| {
                Span::styled(format!("{:column$}", shortened(cell, column)), *style)
            }))
        })
        .collect();
    if lines.len() > room {
        lines.truncate(room.saturating_sub(1));
        let shown = lines.len() * columns;
        lines.push(text(&format!("   {}", more(cells.len() - shown, "threshold")), SOFT));
    }
    lines
}

fn steps(view: &LiveView, width: usize, room: usize) -> Vec<Line<'static>> {
    let steps: &[LiveStep] = &view.steps;
    if steps.is_empty() || room < 2 {
        return Vec::new();
    }
    let is_wide = width >= WIDE;
    // One column is reserved for the `*` that marks few samples.
    let metrics = if is_wide { 12 + 12 + 9 + 6 * 8 + 1 } else { 12 + 9 + 3 * 8 + 1 };
    let longest = steps.iter().map(|step| step.name.chars().count()).max().unwrap_or(4).max(4);
    // The rest of the line is for failures.
    let name = longest.min(width.saturating_sub(metrics + 1).min(60)).max(12);
    let mut headings = format!(" {:name$} {:>11}", "step", "requests/s");
    if is_wide {
        headings.push_str(&format!(" {:>11}", "requests"));
    }
    headings.push_str(&format!(" {:>8}", "failed"));
    let percentiles: &[&str] = if is_wide {
        &["p50", "p90", "p95", "p99", "p99.9", "max"]
    } else {
        &["p50", "p95", "p99"]
    };
    for percentile in percentiles {
        headings.push_str(&format!(" {percentile:>7}"));
    }
    let mut lines = vec![text(&headings, SOFT)];
    let shown = if steps.len() < room { steps.len() } else { room - 2 };
    for step in &steps[..shown] {
        let mut row = format!(
            " {:name$} {:>11}",
            hyperscale_results::shortened_name(&plain(&step.name), name),
            if view.no_data { "no data".to_owned() } else { bare_rate(step.rate) }
        );
        if is_wide {
            row.push_str(&format!(" {:>11}", count(step.requests)));
        }
        let style = if step.failed > 0 { BAD } else { PLAIN };
        let failed = Span::styled(format!(" {:>8}", share(step.failed, step.requests)), style);
        let Latency { p50, p90, p95, p99, p99_9, max, count: samples, .. } = step.latency_us;
        let all = [p50, p90, p95, p99, p99_9, max];
        let values: &[f64] = if is_wide { &all } else { &[p50, p95, p99] };
        // Pad with spaces if there are no samples.
        let time =
            |us: &f64| if samples == 0 { " ".repeat(8) } else { format!(" {}", aligned(*us)) };
        let mut times: String = values.iter().map(time).collect();
        if (1..100).contains(&samples) {
            times.push('*');
        }
        let used = row.chars().count() + failed.width() + times.chars().count() + 2;
        let causes = if is_wide {
            shortened(&causes_of(step), width.saturating_sub(used))
        } else {
            String::new()
        };
        lines.push(Line::from(vec![
            Span::raw(row),
            failed,
            Span::raw(times),
            Span::styled(format!("  {causes}"), BAD),
        ]));
    }
    if shown < steps.len() {
        lines.push(hidden(steps.len() - shown, "step"));
    }
    lines
}

/// A note about the lines that do not fit.
fn hidden(number: usize, what: &str) -> Line<'static> {
    text(&format!("   {}: enlarge the terminal to see all", more(number, what)), SOFT)
}

/// `1 more step`, `3 more steps`.
fn more(number: usize, what: &str) -> String {
    pluralize(number as u64, &format!("more {what}"))
}

fn causes_of(step: &LiveStep) -> String {
    let causes = step.failures.iter().map(|(name, number)| format!("{name} {}", count(*number)));
    causes.collect::<Vec<_>>().join(", ")
}

/// Lists failures below the steps, if they do not fit next to them.
fn causes(view: &LiveView, width: usize, room: usize) -> Vec<Line<'static>> {
    if width >= WIDE {
        return Vec::new();
    }
    (view.steps.iter())
        .filter(|step| !step.failures.is_empty())
        .map(|step| format!(" ✗ {}: {}", plain(&step.name), causes_of(step)))
        .map(|line| text(&shortened(&line, width), BAD))
        .take(room)
        .collect()
}

/// A rate without its unit, for use under a heading that has it.
fn bare_rate(per_second: f64) -> String {
    rate(per_second).trim_end_matches("/s").to_owned()
}

fn bottom(view: &LiveView, state: &State, width: usize) -> Vec<Line<'static>> {
    let datacenters: Vec<String> = (view.datacenters.iter())
        .map(|datacenter| {
            let DatacenterFigures { name, workers, cores, silent_for_ms, .. } = datacenter;
            let workers = pluralize(u64::from(*workers), "worker");
            let cores = if width < WIDE { String::new() } else { format!(", {cores} cores") };
            let silent = silence(*silent_for_ms);
            format!("{} {workers}{cores}{silent}", plain(name))
        })
        .collect();
    let mut spans = vec![Span::raw(format!(" {}", datacenters.join("   ")))];
    if let Some(gap) = view.gaps.last() {
        let length = Duration::from_millis(gap.to_ms.saturating_sub(gap.from_ms));
        let (gaps, at) = (pluralize(view.gaps.len() as u64, "gap"), job_time(gap.from_ms));
        let last = format!("   ! {gaps}, last at {at} for {}", duration(length));
        spans.push(Span::styled(last, WARN));
    }
    if let Some(trouble) = &state.trouble {
        spans.push(Span::styled(format!("   ! {}", plain(trouble)), WARN));
    }
    let generator = generator(view);
    let keys = if width < WIDE || state.stopping != Stopping::No {
        keys(state)
    } else {
        text(&format!("q {}  d details  e errors  p pause  ? help ", quit(state)), SOFT)
    };
    let gap = width.saturating_sub(generator.width() + keys.width());
    let last = if gap == 0 && state.stopping != Stopping::No {
        keys
    } else {
        let mut last = generator;
        last.push_span(Span::raw(" ".repeat(gap)));
        last.spans.extend(keys.spans);
        last
    };
    vec![Line::from(spans), last]
}

fn generator(view: &LiveView) -> Line<'static> {
    let metrics =
        format!("lag p99 {}, busiest core {:.0} %", us(view.lag_p99_us), view.busy_share * 100.0);
    if view.generator_limited {
        text(&format!(" ! generator limited: {metrics}"), BAD)
    } else if matches!(view.state, JobState::Accepted | JobState::Queued) {
        text(if view.requests > 0 { " no load for now" } else { " no load yet" }, SOFT)
    } else {
        text(&format!(" generator ok: {metrics}"), PLAIN)
    }
}

fn keys(state: &State) -> Line<'static> {
    let is_owner = state.interrupt == Interrupt::Stops;
    match state.stopping {
        Stopping::No => text(&format!("q {}  d details  ? help ", quit(state)), SOFT),
        Stopping::Confirming if is_owner => text("stop the test? y stops, n continues ", STRONG),
        Stopping::Confirming => {
            text("d detach (the job continues)  s stop the job  n neither ", STRONG)
        }
        Stopping::Gracefully if is_owner => text("stopping; Ctrl-C stops at once ", WARN),
        Stopping::Gracefully => text("stopping; q detaches ", WARN),
        Stopping::AtOnce => text("stopping at once ", WARN),
    }
}

/// The hint for the key `q`.
const fn quit(state: &State) -> &'static str {
    match state.interrupt {
        Interrupt::Stops => "stop",
        Interrupt::Detaches => "quit",
    }
}

fn latest_events(state: &State, room: usize) -> Vec<Line<'static>> {
    let skipped = state.events.len().saturating_sub(room);
    (state.events.iter().skip(skipped))
        .map(|(at, event)| text(&format!(" {} {}", job_time(*at), plain(event)), SOFT))
        .collect()
}

/// The suffix for a datacenter that has not reported within the timeout.
fn silence(millis: Option<u64>) -> String {
    millis.map_or_else(String::new, |millis| format!(" (silent for {} s)", millis / 1_000))
}

fn details(view: &LiveView, room: usize) -> Vec<Line<'static>> {
    let mut lines = vec![text(" workflows", STRONG)];
    for (name, state) in &view.workflows {
        lines.push(text(&format!("   {:30} {state}", plain(name)), PLAIN));
    }
    lines.push(text(" datacenters", STRONG));
    for datacenter in &view.datacenters {
        let line = format!(
            "   {:8} {:>10} requests  {:>6} failed  p95 {}  workers {}, cores {}  {}{}",
            plain(&datacenter.name),
            count(datacenter.requests),
            share(datacenter.failed, datacenter.requests.saturating_sub(datacenter.cancelled)),
            us(datacenter.latency_us.p95),
            datacenter.workers,
            datacenter.cores,
            plain(&datacenter.status_text()),
            silence(datacenter.silent_for_ms),
        );
        lines.push(text(&line, PLAIN));
    }
    let sums = format!(
        " requests {}   iterations {}   dropped {}",
        count(view.requests),
        count(view.iterations),
        count(view.dropped)
    );
    lines.push(text(&sums, PLAIN));
    let metrics = view.metrics.iter();
    lines.extend(metrics.map(|metric| text(&format!(" {}", metric_text(metric)), PLAIN)));
    if !view.gaps.is_empty() {
        lines.push(text(" gaps: planned load that was not sent", STRONG));
    }
    for gap in &view.gaps {
        let amount = if gap.starts > 0 {
            pluralize(gap.starts, "iteration")
        } else {
            format!("{:.1} VU-seconds", gap.vu_seconds)
        };
        let (from, to) = (job_time(gap.from_ms), job_time(gap.to_ms));
        let (workflow, shard, why) =
            (plain(&gap.workflow), gap.shard, gap.cause.description().sentence);
        let worker = if gap.worker.is_empty() {
            String::new()
        } else {
            format!(" ({})", plain(&gap.worker))
        };
        lines.push(text(
            &format!("   {from} to {to} {workflow} shard {shard}: {amount}, {why}{worker}"),
            WARN,
        ));
    }
    if lines.len() > room {
        let rest = lines.len() - room.saturating_sub(1);
        lines.truncate(room.saturating_sub(1));
        lines.push(hidden(rest, "line"));
    }
    lines
}

fn errors(view: &LiveView, width: usize, room: usize) -> Vec<Line<'static>> {
    let mut lines = vec![text(" failures, with the latest example of each", STRONG)];
    for step in &view.steps {
        for (outcome, number) in &step.failures {
            let part = share(*number, step.requests);
            let name = plain(&step.name);
            lines.push(text(&format!(" ✗ {name}: {outcome} {} ({part})", count(*number)), BAD));
            let is_alike =
                |e: &&hyperscale_results::ExampleView| e.step == step.name && e.outcome == *outcome;
            if let Some(example) = view.examples.iter().rev().find(is_alike) {
                let line = format!("     {} {}", job_time(example.at_ms), plain(&example.error));
                lines.push(text(&shortened(&line, width), PLAIN));
            }
        }
    }
    if lines.len() == 1 {
        return vec![text(" no failures", GOOD)];
    }
    if lines.len() > room {
        let rest = lines.len() - room.saturating_sub(1);
        lines.truncate(room.saturating_sub(1));
        lines.push(hidden(rest, "line"));
    }
    lines
}

fn help(state: &State) -> Vec<Line<'static>> {
    let [quit, interrupt] = match state.interrupt {
        Interrupt::Stops => [
            " q        stops the test gracefully, after asking",
            " Ctrl-C   stops gracefully; a second time stops at once",
        ],
        Interrupt::Detaches => {
            [" q        asks: detach, or stop the job", " Ctrl-C   detaches: the job continues"]
        }
    };
    [
        quit,
        interrupt,
        " d        workflows, datacenters, gaps, events",
        " e        failures, with an example of each",
        " p        pauses the display; the test continues",
        " P        pauses the load: no iteration starts; P again resumes",
        " + -      more or less load, in steps of a tenth of its maximum",
        " ?        this help; Esc goes back to the steps",
        "",
        " Latency counts from the planned start of a request, so it includes waiting for",
        " a free VU or a busy generator. * marks percentiles of fewer than 100 requests.",
    ]
    .map(|line| text(line, PLAIN))
    .into()
}

fn text(text: &str, style: Style) -> Line<'static> {
    Line::from(Span::styled(text.to_owned(), style))
}

fn us(us: f64) -> String {
    duration(Duration::from_secs_f64(us.max(0.0) / 1e6))
}

fn aligned(us: f64) -> String {
    aligned_duration(Duration::from_secs_f64(us.max(0.0) / 1e6))
}

#[cfg(test)]
mod tests;
