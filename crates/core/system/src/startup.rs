//! Gives a program the same stack, timers, and terminal on all systems.

use std::panic::resume_unwind;
use std::process::ExitCode;

/// How much larger a stack must be on this system for C code to recurse about as deeply as on
/// Linux. Windows passes structures as pointers to copies, which take room in the caller's frame.
pub const C_STACK_FACTOR: usize = if cfg!(windows) { 4 } else { 1 };

/// The stack of the main thread on Linux and macOS. On Windows it has 1 MiB, which is too little for
/// the frames of unoptimized code.
const MAIN_STACK_BYTES: usize = 8 << 20;

/// Prepares the process, and runs its main function.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    crate::clock::use_precise_timers();
    crate::console::enable_escape_sequences();

    if cfg!(windows) { run_on_large_stack(main) } else { main() }
}

/// Unlike a flag for the linker, a thread works however the program was built.
fn run_on_large_stack(main: fn() -> ExitCode) -> ExitCode {
    let builder = std::thread::Builder::new().name("main".to_owned()).stack_size(MAIN_STACK_BYTES);
    match builder.spawn(main) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
        // A command that needs threads of its own reports that the system has none left.
        Err(_) => main(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_main_function_may_use_more_stack_than_an_ordinary_thread() {
        #[inline(never)]
        fn main_with_large_frame() -> ExitCode {
            let mut frame = [7_u8; 3 << 20];
            ExitCode::from(std::hint::black_box(&mut frame)[0])
        }

        assert_eq!(run_on_large_stack(main_with_large_frame), ExitCode::from(7));
    }
}
