//! Real and virtual time.

/// The time that the cores of an engine run in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CoreTime {
    /// Each core is a thread.
    Real,
    /// Each core is a local task of the caller's runtime, whose clock a test has paused. The cores
    /// use only that runtime's timers, and report no CPU usage, so the machine cannot affect them.
    Virtual,
}
