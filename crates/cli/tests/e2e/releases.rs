//! The two promises of `docs/compatibility.md`.

mod accepted;
mod command_pages;
mod commands;
mod golden;
mod outputs;
mod stored;
