//! How a user gets a build of Hyperscale that has a missing feature, or that runs on a worker.

/// Returns the command that builds a binary with all features for any Linux with glibc.
/// `architecture` is `x86_64` or `aarch64`.
#[must_use]
pub fn portable_build_command(architecture: &str) -> String {
    format!("packaging/build linux {architecture}")
}

/// Returns the error message for a Cargo feature that this build lacks. The process can be the
/// user's own or a remote worker, so the message has a command for each.
#[must_use]
pub fn built_without(feature: &str) -> String {
    format!(
        "this build lacks the feature `{feature}`; install it with `cargo install --locked --path \
         crates/cli --features {feature}`, or build a binary for Linux workers with `{}`",
        portable_build_command(std::env::consts::ARCH)
    )
}
