//! The `hyperscale` program. Its code is in the library, which `testing/e2e` links too.

fn main() -> std::process::ExitCode {
    hyperscale_system::run_main(hyperscale::main)
}
