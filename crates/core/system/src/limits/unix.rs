//! Resource limits and file permissions on Linux and macOS.

use std::io;

use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};

/// The maximum number of open files and connections; `None` without a limit.
#[must_use]
pub fn descriptor_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Allows as many open files and connections as the system does. The usual soft limit, 1,024 on
/// Linux and 256 on macOS, is for programs that use `select`; a node needs one for each link,
/// client and VU.
///
/// # Errors
///
/// If the system refuses every higher limit.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let mut outcome = Ok(());
    for current in higher_limits(limit) {
        outcome = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
        if outcome.is_ok() {
            break;
        }
    }
    Ok(outcome?)
}

/// The soft limits to try, highest first. macOS reports no hard limit, but can refuse values above
/// a maximum of its own, which is 10,240 or more.
fn higher_limits(limit: Rlimit) -> impl Iterator<Item = Option<u64>> {
    const MACOS_LIMIT_MIN: u64 = 10_240;
    /// The highest fallback is then about 1.3 million.
    const DOUBLINGS_MAX: u32 = 7;

    // `None` means unlimited.
    let soft = limit.current.unwrap_or(u64::MAX);
    let hard = limit.maximum.unwrap_or(u64::MAX);

    let fallbacks = (0..=DOUBLINGS_MAX)
        .rev()
        .map(|doublings| MACOS_LIMIT_MIN << doublings)
        .filter(move |fallback| *fallback < hard);
    let candidates = [limit.maximum].into_iter().chain(fallbacks.map(Some));
    candidates.filter(move |candidate| candidate.unwrap_or(u64::MAX) > soft)
}

/// Hides keys and secrets from other users: new files and directories are accessible only to their
/// owner, and a crash dumps no core.
///
/// # Errors
///
/// If core dumps cannot be turned off.
pub fn keep_private() -> io::Result<()> {
    umask(Mode::RWXG | Mode::RWXO);
    lower_soft_limit(Resource::Core, 0)
}

/// Lets the system end this process, without a core dump, when it has used this much. Only Linux
/// limits the memory: macOS does not count mapped memory, and refuses limits of this size.
///
/// # Errors
///
/// If a limit cannot be set.
pub fn confine(cpu_seconds: u64, memory_bytes: u64) -> io::Result<()> {
    lower_soft_limit(Resource::Core, 0)?;
    lower_soft_limit(Resource::Cpu, cpu_seconds)?;
    if cfg!(target_os = "linux") { lower_soft_limit(Resource::Data, memory_bytes) } else { Ok(()) }
}

fn lower_soft_limit(resource: Resource, to: u64) -> io::Result<()> {
    let limit = getrlimit(resource);
    let current = Some(limit.current.map_or(to, |current| current.min(to)));
    Ok(setrlimit(resource, Rlimit { current, ..limit })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_may_open_as_many_files_as_its_hard_limit_allows() {
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: Some(256), ..limit }).unwrap();

        raise_descriptor_limit().unwrap();

        let raised = descriptor_limit().unwrap_or(u64::MAX);
        assert!(limit.maximum.map_or(raised >= 10_240, |hard| raised == hard), "{raised}");
    }

    #[test]
    fn without_a_hard_limit_lower_ones_are_tried_too() {
        let tried =
            |soft, maximum| Vec::from_iter(higher_limits(Rlimit { current: Some(soft), maximum }));

        let unlimited = tried(256, None);

        assert_eq!((&unlimited[..2], unlimited[8]), (&[None, Some(1_310_720)][..], Some(10_240)));
        assert_eq!(tried(10_240, Some(30_000)), [Some(30_000), Some(20_480)]);
        assert_eq!(tried(4_096, Some(4_096)), []);
    }
}
