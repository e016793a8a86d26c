//! The table of steps, and the short list of their errors below it.

use std::time::Duration;

use hyperscale_results::{
    Latency, LiveStep, LiveView, aligned_duration, count, plain, share, shortened, shortened_name,
};
use ratatui_core::text::{Line, Span};

use super::layout::{WIDE_COLUMNS, paragraph, styled_line};
use super::style::{BAD, PLAIN, SOFT};
use super::wording::{RELIABLE_SAMPLES_MIN, bare_rate, hidden_note};

const NAME_WIDTH_MIN: usize = 12;
/// The width of the request rate, and of the number of requests.
const REQUESTS_WIDTH: usize = 11;
const ERROR_RATE_WIDTH: usize = 8;
/// The width of an [`aligned_duration`].
const LATENCY_WIDTH: usize = 7;
/// The space before a name, and the `*` after the percentiles of few requests.
const MARGINS: usize = 2;
/// The maximum number of additional spaces between two columns.
const PADDING_MAX: usize = 3;

/// Renders the headings and as many steps as fit into `room` lines.
pub(super) fn step_table(view: &LiveView, width: usize, room: usize) -> Vec<Line<'static>> {
    let steps = &view.steps;
    if steps.is_empty() || room < 3 {
        return Vec::new();
    }

    // The headings take two lines. If some steps are hidden, the note about them takes another.
    let shown = if steps.len() + 2 <= room { steps.len() } else { room - 3 };

    let layout = TableLayout::new(steps, width);
    let mut lines = vec![layout.scopes(), layout.headings()];
    lines.extend(steps[..shown].iter().map(|step| layout.row(view, step)));
    if shown < steps.len() {
        lines.push(hidden_note(steps.len() - shown, "step"));
    }
    lines
}

struct TableLayout {
    /// A wide table also has the number of requests, and more percentiles.
    is_wide: bool,
    latency_titles: &'static [&'static str],
    name_width: usize,
    /// The spaces before each column of numbers.
    gap: String,
}

impl TableLayout {
    /// The numbers get their room first, and then the names. What is left widens the gaps.
    fn new(steps: &[LiveStep], width: usize) -> Self {
        let is_wide = width >= WIDE_COLUMNS;
        let latency_titles: &[&str] = if is_wide {
            &["p50", "p90", "p95", "p99", "p99.9", "max"]
        } else {
            &["p50", "p95", "p99"]
        };

        let mut number_widths = vec![LATENCY_WIDTH; latency_titles.len()];
        number_widths.extend([REQUESTS_WIDTH, ERROR_RATE_WIDTH]);
        if is_wide {
            number_widths.push(REQUESTS_WIDTH);
        }
        let gap_count = number_widths.len();
        let fixed_width = number_widths.iter().sum::<usize>() + gap_count + MARGINS;
        let free_width = width.saturating_sub(fixed_width);

        let longest_name = steps.iter().map(|step| step.name.chars().count()).max().unwrap_or(0);
        let name_width = longest_name.min(free_width).max(NAME_WIDTH_MIN);
        let padding = (free_width.saturating_sub(name_width) / gap_count).min(PADDING_MAX);
        Self { is_wide, latency_titles, name_width, gap: " ".repeat(1 + padding) }
    }

    /// Says which columns are current, and which cover the whole test.
    fn scopes(&self) -> Line<'static> {
        let mut scopes = self.leading_cells("", "now", "total");
        scopes += &self.number_cell("now", ERROR_RATE_WIDTH);
        scopes += &self.number_cell("total", LATENCY_WIDTH).repeat(self.latency_titles.len());
        styled_line(&scopes, SOFT)
    }

    fn headings(&self) -> Line<'static> {
        let mut headings = self.leading_cells("step", "requests/s", "requests");
        headings += &self.number_cell("failed", ERROR_RATE_WIDTH);
        for title in self.latency_titles {
            headings += &self.number_cell(title, LATENCY_WIDTH);
        }
        styled_line(&headings, SOFT)
    }

    fn row(&self, view: &LiveView, step: &LiveStep) -> Line<'static> {
        let name = shortened_name(&plain(&step.name), self.name_width);
        // While a worker does not report, the rate would be too low.
        let rate = if view.no_data { "no data".to_owned() } else { bare_rate(step.rate) };
        let error_rate =
            step.current.map_or_else(|| "–".to_owned(), |now| share(now.failed, now.requests));
        let is_failing = step.current.is_some_and(|now| now.failed > 0);

        Line::from(vec![
            Span::raw(self.leading_cells(&name, &rate, &count(step.requests))),
            Span::styled(
                self.number_cell(&error_rate, ERROR_RATE_WIDTH),
                if is_failing { BAD } else { PLAIN },
            ),
            Span::raw(self.latency_cells(&step.latency_us)),
        ])
    }

    /// The cells before the error rate.
    fn leading_cells(&self, name: &str, rate: &str, requests: &str) -> String {
        let mut cells = format!(" {name:width$}", width = self.name_width);
        cells += &self.number_cell(rate, REQUESTS_WIDTH);
        if self.is_wide {
            cells += &self.number_cell(requests, REQUESTS_WIDTH);
        }
        cells
    }

    fn number_cell(&self, text: &str, width: usize) -> String {
        format!("{}{text:>width$}", self.gap)
    }

    fn latency_cells(&self, latency_us: &Latency) -> String {
        let Latency { count: samples, p50, p90, p95, p99, p99_9, max, .. } = *latency_us;
        if samples == 0 {
            return String::new();
        }

        let values: &[f64] =
            if self.is_wide { &[p50, p90, p95, p99, p99_9, max] } else { &[p50, p95, p99] };
        let mut cells = String::new();
        for micros in values {
            cells += &self.gap;
            cells += &aligned_duration(Duration::from_secs_f64(micros.max(0.0) / 1e6));
        }
        if samples < RELIABLE_SAMPLES_MIN {
            cells.push('*');
        }
        cells
    }
}

/// Summarizes the errors below the steps, in about two lines each. The errors panel has them all.
pub(super) fn step_errors(view: &LiveView, width: usize, room: usize) -> Vec<Line<'static>> {
    view.steps
        .iter()
        .filter(|step| !step.failures.is_empty())
        .map(|step| format!(" ✗ {}: {}", plain(&step.name), causes_of(view, step)))
        .flat_map(|line| paragraph(&shortened(&line, width * 3 / 2), BAD, width))
        .take(room)
        .collect()
}

/// A step's errors with their counts: by cause if the gate reports that, or else by outcome.
fn causes_of(view: &LiveView, step: &LiveStep) -> String {
    let describe = |cause: &str, failed: u64| format!("{} ({})", plain(cause), count(failed));
    let errors = view.errors.iter().filter(|error| error.step == step.name);
    let mut causes: Vec<String> =
        errors.map(|error| describe(&error.cause_with_message(), error.count)).collect();
    if causes.is_empty() {
        causes.extend(step.failures.iter().map(|(outcome, failed)| describe(outcome, *failed)));
    }
    causes.join(", ")
}
