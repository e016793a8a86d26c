//! Resource limits and file permissions of this process.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use self::unix::{confine, descriptor_limit, keep_private, raise_descriptor_limit};
#[cfg(windows)]
pub use self::windows::{confine, descriptor_limit, keep_private, raise_descriptor_limit};
