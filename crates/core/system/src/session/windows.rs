//! Windows has no sessions in this sense.

use std::io;
use std::process::Command;

use crate::unix_only::UnixOnly;

const UNSUPPORTED: UnixOnly = UnixOnly::new("Unix sessions");

pub(super) fn start_new(_command: &mut Command) -> io::Result<()> {
    Err(UNSUPPORTED.into())
}

pub(super) fn kill_all(_session: u32) -> io::Result<()> {
    Err(UNSUPPORTED.into())
}
