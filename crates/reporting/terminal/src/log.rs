//! Log output: written to standard error, but buffered while the live display is open.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Size of the buffer; the oldest lines are dropped beyond it.
const HELD_BYTES_MAX: usize = 64 << 10;

/// The buffered lines; `None` while no display is open.
static HELD: Mutex<Option<Vec<u8>>> = Mutex::new(None);

/// A log writer for standard error that buffers while the live display is open.
#[derive(Debug, Clone, Copy)]
pub struct Log;

fn held() -> MutexGuard<'static, Option<Vec<u8>>> {
    // A panic cannot leave the buffer in an invalid state.
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts buffering.
pub(super) fn hold() {
    held().get_or_insert_default();
}

/// Writes the buffered lines, and stops buffering.
pub(super) fn release() {
    if let Some(bytes) = held().take() {
        // If standard error is closed, the lines have no reader.
        drop(io::stderr().write_all(&bytes));
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut *held() {
            None => io::stderr().write_all(bytes)?,
            Some(held) => {
                held.extend_from_slice(bytes);
                if held.len() > HELD_BYTES_MAX {
                    let surplus = held.len() - HELD_BYTES_MAX;
                    let rest = held[surplus..].iter().position(|&byte| byte == b'\n');
                    held.drain(..rest.map_or(held.len(), |end| surplus + end + 1));
                }
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_lines_stays_bounded_and_whole() {
        hold();
        for number in 0..20_000 {
            writeln!(Log, "line {number}").unwrap();
        }

        let kept = held().take().unwrap();

        assert!(kept.len() <= HELD_BYTES_MAX);
        assert!(kept.starts_with(b"line "), "only whole lines are kept");
        assert!(kept.ends_with(b"line 19999\n"));
    }
}
