//! The lines at the bottom of every panel: the state of the cluster and of the load generator, and
//! the keys.

use std::time::Duration;

use hyperscale_model::JobState;
use hyperscale_results::{DatacenterFigures, LiveView, duration, plain, pluralize, us};
use ratatui_core::text::{Line, Span};

use super::layout::{WIDE_COLUMNS, side_by_side, styled_line, wrap};
use super::style::{BAD, PLAIN, SOFT, STRONG, WARN};
use super::wording::silence_suffix;
use crate::state::{Interrupt, State, Stopping};

pub(super) fn footer(view: &LiveView, state: &State, width: usize) -> Vec<Line<'static>> {
    let mut lines = web_address(state, width);
    lines.extend(side_by_side(status_items(view, state, width), 3, width));

    // A wide terminal has room for one more hint.
    let keys = if width < WIDE_COLUMNS || state.stopping != Stopping::No {
        key_hints(state)
    } else {
        styled_line(&format!("q {}  d details  e errors  p pause  ? help ", quit_hint(state)), SOFT)
    };

    // The keys are at the right edge. They share their line with the generator if both fit.
    let mut last_line = generator_status(view);
    if last_line.width() + keys.width() >= width {
        lines.push(last_line);
        last_line = Line::default();
    }
    let gap = width.saturating_sub(last_line.width() + keys.width());
    last_line.push_span(Span::raw(" ".repeat(gap)));
    last_line.spans.extend(keys.spans);
    lines.push(last_line);
    lines
}

/// The address of the web UI. It wraps without indentation, so that it can be copied.
pub(super) fn web_address(state: &State, width: usize) -> Vec<Line<'static>> {
    let Some(address) = &state.context.web_address else { return Vec::new() };
    wrap(&format!(" web UI: {address}"), width)
        .iter()
        .map(|line| styled_line(line, PLAIN))
        .collect()
}

/// The datacenters of a cluster, the last gap in the load, and any problem with the connection.
fn status_items(view: &LiveView, state: &State, width: usize) -> Vec<Span<'static>> {
    let mut spans = Vec::new();
    if !state.context.is_local {
        for DatacenterFigures { name, workers, cores, silent_for_ms, .. } in &view.datacenters {
            let workers = pluralize(u64::from(*workers), "worker");
            let cores =
                if width < WIDE_COLUMNS { String::new() } else { format!(", {cores} cores") };
            let silent = silence_suffix(*silent_for_ms);
            spans.push(Span::raw(format!("{} {workers}{cores}{silent}", plain(name))));
        }
    }

    if let Some(gap) = view.gaps.last() {
        let length = Duration::from_millis(gap.to_ms.saturating_sub(gap.from_ms));
        let gaps = pluralize(view.gaps.len() as u64, "gap");
        let start = view.moment(gap.from_ms);
        let last = format!("! {gaps}, last at {start} for {}", duration(length));
        spans.push(Span::styled(last, WARN));
    }
    if let Some(problem) = &state.connection_problem {
        spans.push(Span::styled(format!("! {}", plain(problem)), WARN));
    }
    spans
}

fn generator_status(view: &LiveView) -> Line<'static> {
    let metrics =
        format!("lag p99 {}, busiest core {:.0} %", us(view.lag_p99_us), view.busy_share * 100.0);
    if view.generator_limited {
        styled_line(&format!(" ! generator overloaded: {metrics}"), BAD)
    } else if matches!(view.state, JobState::Accepted | JobState::Queued) {
        styled_line(if view.requests > 0 { " load is on hold" } else { " no load yet" }, SOFT)
    } else {
        styled_line(&format!(" generator ok: {metrics}"), PLAIN)
    }
}

/// The main keys, or else the prompt or the progress of a stop.
pub(super) fn key_hints(state: &State) -> Line<'static> {
    let interrupt_stops_job = state.interrupt == Interrupt::Stops;
    match state.stopping {
        Stopping::No => {
            styled_line(&format!("q {}  d details  e errors  ? help ", quit_hint(state)), SOFT)
        }
        Stopping::Confirming if interrupt_stops_job => {
            styled_line("stop the test? y stops, n continues ", STRONG)
        }
        Stopping::Confirming => {
            styled_line("d detach (the job continues)  s stop the job  n go back ", STRONG)
        }
        Stopping::Gracefully if interrupt_stops_job => {
            styled_line("stopping; Ctrl-C stops at once ", WARN)
        }
        Stopping::Gracefully => styled_line("stopping; q detaches ", WARN),
        Stopping::AtOnce => styled_line("stopping at once ", WARN),
    }
}

/// The hint for the key `q`.
const fn quit_hint(state: &State) -> &'static str {
    match state.interrupt {
        Interrupt::Stops => "stop",
        Interrupt::Detaches => "quit",
    }
}
