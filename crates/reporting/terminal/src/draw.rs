//! Rendering: a pure function of the state and the terminal size.
//!
//! 80 columns and 24 rows show everything important; a larger terminal shows more, never less.
//! Color only repeats what a symbol or a word already shows.
//!
//! The screen has a header, the panel that the user has chosen, and a footer. Each part is built as
//! a list of lines from `width`, the columns of the terminal, and `room`, the lines that it may
//! use.

mod charts;
mod details;
mod errors;
mod footer;
mod header;
mod help;
mod layout;
mod steps;
mod style;
#[cfg(test)]
mod tests;
mod thresholds;
mod wording;

use hyperscale_results::LiveView;
use ratatui_core::terminal::Frame;
use ratatui_core::text::Line;

use self::charts::history_charts;
use self::details::{detail_lines, latest_events};
use self::errors::error_panel;
use self::footer::{footer, key_hints, web_address};
use self::header::header;
use self::help::help_panel;
use self::layout::{styled_line, tail};
use self::steps::{step_errors, step_table};
use self::style::STRONG;
use self::thresholds::threshold_grid;
use crate::state::{Panel, State};

/// The minimum number of free lines for showing charts of the whole test. They take half of them.
const CHART_ROOM_MIN: usize = 14;
const CHART_HEIGHT_MAX: usize = 16;

pub(crate) fn draw(frame: &mut Frame<'_>, state: &State) {
    let area = frame.area();
    let width = usize::from(area.width);
    let height = usize::from(area.height);

    let lines = match &state.view {
        Some(view) => job_screen(view, state, width, height),
        None => waiting_screen(state, width, height),
    };
    for (row, line) in (area.y..area.bottom()).zip(&lines) {
        frame.buffer_mut().set_line(area.x, row, line, area.width);
    }
}

/// The screen before the first metrics arrive.
fn waiting_screen(state: &State, width: usize, height: usize) -> Vec<Line<'static>> {
    let title = if state.context.is_local { " starting" } else { " waiting for workers" };
    let mut lines = vec![styled_line(title, STRONG), Line::default()];
    lines.extend(web_address(state, width));
    lines.extend(latest_events(state, width, height.saturating_sub(lines.len() + 2)));
    lines.resize(height.saturating_sub(1), Line::default());
    lines.push(key_hints(state));
    lines
}

/// Returns exactly `height` lines: the header, the chosen panel, and the footer at the bottom edge.
fn job_screen(view: &LiveView, state: &State, width: usize, height: usize) -> Vec<Line<'static>> {
    // In a very low terminal, the last line has priority, because it may be a prompt.
    let footer = tail(&footer(view, state, width), height).to_vec();
    let above_footer = height - footer.len();

    let mut lines = header(view, state, width);
    // The steps follow the header directly, and the other panels after an empty line.
    if state.panel != Panel::Steps {
        lines.push(Line::default());
    }

    let room = above_footer.saturating_sub(lines.len());
    lines.extend(match state.panel {
        Panel::Steps => steps_panel(view, state, width, room),
        Panel::Details => details_panel(view, state, width, room),
        Panel::Errors => error_panel(view, width, room),
        Panel::Help => help_panel(state.interrupt),
    });

    lines.resize(above_footer, Line::default());
    lines.extend(footer);
    lines
}

/// The default panel. Each of its parts gets the room that the more important ones above it leave.
fn steps_panel(view: &LiveView, state: &State, width: usize, room: usize) -> Vec<Line<'static>> {
    // Thresholds get at most half of the room, so that they cannot hide all steps.
    let mut lines = threshold_grid(view, width, (room / 2).max(1));
    lines.extend(step_table(view, width, room.saturating_sub(lines.len())));
    lines.extend(step_errors(view, width, room.saturating_sub(lines.len())));

    let chart_room = room.saturating_sub(lines.len());
    if chart_room >= CHART_ROOM_MIN {
        lines.push(Line::default());
        lines.extend(history_charts(&state.history, width, (chart_room / 2).min(CHART_HEIGHT_MAX)));
    }

    let event_room = room.saturating_sub(lines.len());
    if event_room > 1 {
        lines.push(Line::default());
        lines.extend(latest_events(state, width, event_room - 1));
    }
    lines
}

fn details_panel(view: &LiveView, state: &State, width: usize, room: usize) -> Vec<Line<'static>> {
    let mut lines = detail_lines(view, state, width, room);

    let event_room = room.saturating_sub(lines.len());
    if event_room > 1 {
        lines.push(styled_line(" events", STRONG));
        lines.extend(latest_events(state, width, event_room - 1));
    }
    lines
}
