//! The two promises of `docs/compatibility.md`.

mod accepted;
mod commands;
mod golden;
mod outputs;
mod receiver;
mod stored;
mod surface;
mod upgrade;
