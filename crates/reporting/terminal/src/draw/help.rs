//! The help panel.

use ratatui_core::text::Line;

use super::layout::styled_line;
use super::style::PLAIN;
use crate::state::Interrupt;

/// The part of the help that does not depend on the effect of an interrupt.
const GENERAL_HELP: &[&str] = &[
    " d        shows details: workflows, datacenters, metrics, gaps, and events",
    " e        shows errors by step and cause, with a recent example of each",
    " p        pauses the display; the test continues",
    " P        pauses or resumes the load",
    " + -      raises or lowers the load by 10 % of its maximum",
    " ?        shows this help; Esc goes back to the steps",
    "",
    " Latency counts from the start of a request, so it includes connecting and",
    " retries. * marks percentiles of fewer than 100 requests.",
];

pub(super) fn help_panel(interrupt: Interrupt) -> Vec<Line<'static>> {
    let quit_help = match interrupt {
        Interrupt::Stops => [
            " q        stops the test gracefully, after a confirmation",
            " Ctrl-C   stops the test gracefully; press it again to stop immediately",
        ],
        Interrupt::Detaches => [
            " q        asks whether to detach or to stop the job",
            " Ctrl-C   detaches: the job continues",
        ],
    };
    quit_help.iter().chain(GENERAL_HELP).map(|line| styled_line(line, PLAIN)).collect()
}
