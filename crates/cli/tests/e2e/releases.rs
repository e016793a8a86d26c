//! The two promises of `docs/compatibility.md`.

mod accepted;
mod commands;
mod golden;
mod outputs;
pub(crate) mod receiver;
mod stored;
mod surface;
mod upgrade;
