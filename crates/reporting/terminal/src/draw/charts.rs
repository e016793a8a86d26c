//! Sparklines and bar charts, drawn with Unicode's block characters.

use std::collections::VecDeque;

use hyperscale_results::{job_time, us};
use ratatui_core::text::{Line, Span};

use super::layout::{WIDE_COLUMNS, styled_line};
use super::style::{BAD, CHART, SOFT};
use super::wording::bare_rate;
use crate::state::ChartSample;

/// The block at index `n` fills `n` eighths of a character's height.
const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The columns to the left of a chart, for the label of its vertical axis.
const AXIS_COLUMNS: usize = 12;
/// The usual width of a label on the time axis.
const TIME_COLUMNS: usize = "+00:00".len();
/// A bar has the color of failures from this error rate on.
const FAILING_FROM: f64 = 0.05;

const THROUGHPUT_CHART: BarChart = BarChart {
    title: "requests/s",
    value_of: |sample| sample.request_rate,
    format_value: bare_rate,
};
const LATENCY_CHART: BarChart =
    BarChart { title: "latency p95", value_of: |sample| sample.p95_us, format_value: us };

const IN_FLIGHT_CHART: BarChart = BarChart {
    title: "in flight",
    value_of: |sample| sample.in_flight,
    format_value: |requests| format!("{requests:.0}"),
};

/// One character for each value, scaled from zero to the largest value. Zero gets the lowest
/// visible block, so that the line has no holes.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 0 to 7")]
pub(super) fn sparkline(values: &[f64]) -> String {
    let top = maximum(values);
    let mut line = String::new();
    for &value in values {
        let level = if value > 0.0 { (value / top * 7.0).round() as usize } else { 0 };
        line.push(BLOCKS[1 + level.min(7)]);
    }
    line
}

/// The throughput of the whole test so far. A wide terminal has the latency beside it, and a still
/// wider one the requests in flight.
pub(super) fn history_charts(
    samples: &VecDeque<ChartSample>,
    width: usize,
    height: usize,
) -> Vec<Line<'static>> {
    let beside: &[BarChart] = match width * 2 / WIDE_COLUMNS {
        0 | 1 => &[],
        2 => &[LATENCY_CHART],
        _ => &[LATENCY_CHART, IN_FLIGHT_CHART],
    };
    let width = width / (beside.len() + 1);

    let mut lines = THROUGHPUT_CHART.lines(samples, width, height);
    for chart in beside {
        for (left, right) in lines.iter_mut().zip(chart.lines(samples, width, height)) {
            left.spans.extend(right.spans);
        }
    }
    lines
}

/// A chart of one metric over time.
struct BarChart {
    title: &'static str,
    value_of: fn(&ChartSample) -> f64,
    format_value: fn(f64) -> String,
}

impl BarChart {
    /// Draws the title, the bars with their maximum as the only label, and the time axis. Each line
    /// is padded to `width`, so that another chart can follow on its right.
    fn lines(
        &self,
        samples: &VecDeque<ChartSample>,
        width: usize,
        height: usize,
    ) -> Vec<Line<'static>> {
        // The bars have a space on each side, the title above them, and the time axis below them.
        let columns = width.saturating_sub(AXIS_COLUMNS + 2).max(1);
        let rows = height.saturating_sub(2).max(1);

        let values: Vec<f64> = samples.iter().map(self.value_of).collect();
        let bars = downsample(&values, columns);
        let top = maximum(&bars);
        let nonzero_top = top.max(1e-9);
        let error_rates: Vec<f64> = samples.iter().map(|sample| sample.error_rate).collect();
        let error_rates = downsample(&error_rates, columns);

        let mut lines = vec![caption(self.title, columns)];
        for row in (0..rows).rev() {
            let label = if row + 1 == rows { (self.format_value)(top) } else { String::new() };
            let mut line = Line::from(Span::styled(format!("{label:>AXIS_COLUMNS$} "), SOFT));
            for (bar, error_rate) in bars.iter().zip(&error_rates) {
                let style = if *error_rate >= FAILING_FROM { BAD } else { CHART };
                line.push_span(Span::styled(
                    block_in_row(bar / nonzero_top, row, rows).to_string(),
                    style,
                ));
            }
            line.push_span(Span::raw(" ".repeat(columns - bars.len() + 1)));
            lines.push(line);
        }
        lines.push(caption(&time_axis(samples, bars.len()), columns));
        lines
    }
}

/// Reduces the values to at most `bars_max`. Each bar is a maximum, so that spikes stay visible.
fn downsample(values: &[f64], bars_max: usize) -> Vec<f64> {
    let bar_count = bars_max.min(values.len());
    let mut bars = Vec::new();
    for bar in 0..bar_count {
        let start = bar * values.len() / bar_count;
        let end = (bar + 1) * values.len() / bar_count;
        bars.push(maximum(&values[start..end]));
    }
    bars
}

fn maximum(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

/// The part of a bar that lies in a row, counted from the bottom. `bar_height` is from 0 to 1.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 0 to 8")]
#[expect(clippy::cast_precision_loss, reason = "rows of a terminal")]
fn block_in_row(bar_height: f64, row: usize, rows: usize) -> char {
    let filled = (bar_height * rows as f64 - row as f64).clamp(0.0, 1.0);
    BLOCKS[((filled * 8.0).round() as usize).min(8)]
}

/// The first and the last time. The last one ends below the last bar, unless the two would touch.
fn time_axis(samples: &VecDeque<ChartSample>, bar_count: usize) -> String {
    let start = job_time(samples.front().map_or(0, |sample| sample.at_ms));
    let end = job_time(samples.back().map_or(0, |sample| sample.at_ms));
    let end_width = bar_count.saturating_sub(TIME_COLUMNS).max(TIME_COLUMNS + 1);
    format!("{start}{end:>end_width$}")
}

/// A line of text that is aligned with the bars.
fn caption(text: &str, columns: usize) -> Line<'static> {
    styled_line(&format!("{:AXIS_COLUMNS$} {text:columns$} ", ""), SOFT)
}
