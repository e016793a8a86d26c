//! Attends to the Python process of a locustfile, while its job runs.

mod attendant;
mod cluster;
mod relay;

use hyperscale_locust::Locustfile;

pub use self::attendant::{Attendant, MasterEnd, exit_code_of};
pub use self::cluster::{fit_deadline_to_gate, live_control_on, try_submit};
pub(crate) use self::relay::Relay;
use crate::frontend::ProgressStyle;

/// The command that runs a locustfile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LocustCommand {
    /// `hyperscale run` or `hyperscale submit`.
    #[default]
    Own,
    /// `hyperscale locust`.
    Locust,
}

/// Avoids the full-screen view if it would hide a prompt of the locustfile, and take the input.
pub(crate) fn progress_style(wanted: ProgressStyle, file: Option<&Locustfile>) -> ProgressStyle {
    match wanted {
        ProgressStyle::Screen { .. } if file.is_some_and(Locustfile::may_prompt) => {
            ProgressStyle::Lines
        }
        _ => wanted,
    }
}
