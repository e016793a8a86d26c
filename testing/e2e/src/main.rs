//! The `hyperscale` program, as the tests of this package start it.
//!
//! Cargo rebuilds only the binaries of the package that it tests. Without this copy, the tests could
//! run an outdated program, or one with other features.

use hyperscale_shared_features as _;

fn main() -> std::process::ExitCode {
    hyperscale::main()
}
