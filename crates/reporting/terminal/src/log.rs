//! Log output: written to standard error, but buffered while the live display is open.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Size of the buffer; the oldest lines are dropped beyond it.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// The buffered lines; `None` while no display is open.
static BUFFER: Mutex<Option<Vec<u8>>> = Mutex::new(None);

/// A log writer for standard error that buffers while the live display is open.
#[derive(Debug, Clone, Copy)]
pub struct Log;

fn lock_buffer() -> MutexGuard<'static, Option<Vec<u8>>> {
    // A panic cannot leave the buffer in an invalid state.
    BUFFER.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn start_buffering() {
    lock_buffer().get_or_insert_default();
}

/// Writes the buffered lines, and stops buffering.
pub(super) fn stop_buffering() {
    if let Some(bytes) = lock_buffer().take() {
        // If standard error is closed, the lines have no reader.
        drop(io::stderr().write_all(&bytes));
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut *lock_buffer() {
            None => io::stderr().write_all(bytes)?,
            Some(buffer) => {
                buffer.extend_from_slice(bytes);
                drop_oldest_lines(buffer);
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Shrinks the buffer to its limit, and further to the start of a line.
fn drop_oldest_lines(buffer: &mut Vec<u8>) {
    if buffer.len() <= BUFFER_BYTES_MAX {
        return;
    }

    let surplus = buffer.len() - BUFFER_BYTES_MAX;
    let newline = buffer[surplus..].iter().position(|&byte| byte == b'\n');
    let first_kept = newline.map_or(buffer.len(), |offset| surplus + offset + 1);
    buffer.drain(..first_kept);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_lines_stays_bounded_and_whole() {
        start_buffering();
        for number in 0..20_000 {
            writeln!(Log, "line {number}").unwrap();
        }

        let kept = lock_buffer().take().unwrap();

        assert!(kept.len() <= BUFFER_BYTES_MAX);
        assert!(kept.starts_with(b"line "), "only whole lines are kept");
        assert!(kept.ends_with(b"line 19999\n"));
    }
}
