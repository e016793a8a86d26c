//! The details panel, and the list of events.

use hyperscale_report::metric_text;
use hyperscale_results::{GapView, LiveView, count, moment, plain, pluralize, share, us};
use ratatui_core::text::Line;

use super::layout::{paragraph, styled_line};
use super::style::{PLAIN, SOFT, STRONG, WARN};
use super::wording::{hidden_note, silence_suffix};
use crate::state::{JobEvent, State};

/// Lists the workflows, the datacenters of a cluster, the totals, the custom metrics, and the gaps
/// in the load. If they need more than `room` lines, the last line says how many are hidden.
pub(super) fn detail_lines(
    view: &LiveView,
    state: &State,
    width: usize,
    room: usize,
) -> Vec<Line<'static>> {
    let mut lines = vec![styled_line(" workflows", STRONG)];
    for (name, status) in &view.workflows {
        lines.extend(paragraph(&format!("   {:30} {status}", plain(name)), PLAIN, width));
    }
    if !state.context.is_local {
        lines.extend(datacenter_details(view, width));
    }

    // `dropped` counts iterations that never started: no VU was free, or the generator was late.
    let totals = format!(
        " requests {}   iterations {}   dropped {}",
        count(view.requests),
        count(view.iterations),
        count(view.dropped)
    );
    lines.push(styled_line(&totals, PLAIN));
    for metric in &view.metrics {
        lines.extend(paragraph(&format!(" {}", metric_text(metric)), PLAIN, width));
    }

    if !view.gaps.is_empty() {
        lines.push(styled_line(" gaps: planned load that was not sent", STRONG));
    }
    for gap in &view.gaps {
        lines.extend(paragraph(&gap_text(view, gap), WARN, width));
    }

    if lines.len() > room {
        let hidden = lines.len() - room.saturating_sub(1);
        lines.truncate(room.saturating_sub(1));
        lines.push(hidden_note(hidden, "line"));
    }
    lines
}

fn datacenter_details(view: &LiveView, width: usize) -> Vec<Line<'static>> {
    let mut lines = vec![styled_line(" datacenters", STRONG)];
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
            silence_suffix(datacenter.silent_for_ms),
        );
        lines.extend(paragraph(&line, PLAIN, width));
    }
    lines
}

/// Describes a time in which one shard, which is a slice of a workflow's load, did not run.
fn gap_text(view: &LiveView, gap: &GapView) -> String {
    // The load of looping VUs has no planned number of iterations.
    let missing = if gap.starts > 0 {
        pluralize(gap.starts, "iteration")
    } else {
        format!("{:.1} VU-seconds", gap.vu_seconds)
    };
    let period = format!("{} to {}", view.moment(gap.from_ms), view.moment(gap.to_ms));
    let workflow = plain(&gap.workflow);
    let cause = gap.cause.description().sentence;

    let mut text = format!("   {period} {workflow} shard {}: {missing}, {cause}", gap.shard);
    if !gap.worker.is_empty() {
        text += &format!(" ({})", plain(&gap.worker));
    }
    text
}

/// The latest events that fit completely, the oldest first.
pub(super) fn latest_events(state: &State, width: usize, room: usize) -> Vec<Line<'static>> {
    let load_started_ms = state.view.as_ref().map_or(0, |view| view.load_started_ms);

    let mut lines = Vec::new();
    for JobEvent { at_ms, text } in state.events.iter().rev() {
        let entry = paragraph(
            &format!(" {} {}", moment(*at_ms, load_started_ms), plain(text)),
            SOFT,
            width,
        );
        if lines.len() + entry.len() > room {
            break;
        }
        lines.extend(entry.into_iter().rev());
    }
    lines.reverse();
    lines
}
