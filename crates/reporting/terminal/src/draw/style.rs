//! The colors and weights of the display.

use ratatui_core::style::{Color, Modifier, Style};

pub(super) const GOOD: Style = Style::new().fg(Color::Green);
pub(super) const BAD: Style = Style::new().fg(Color::Red).add_modifier(Modifier::BOLD);
pub(super) const WARN: Style = Style::new().fg(Color::Yellow);
pub(super) const SOFT: Style = Style::new().add_modifier(Modifier::DIM);
pub(super) const STRONG: Style = Style::new().add_modifier(Modifier::BOLD);
pub(super) const PLAIN: Style = Style::new();
pub(super) const CHART: Style = Style::new().fg(Color::Cyan);
