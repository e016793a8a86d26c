//! Memory usage of this process, compared with its limit.
//!
//! In a container, this is the limit of the container, including all of its processes, because
//! exceeding it kills the process. Otherwise, it is the memory of the machine, and only this
//! process counts, on Linux with each [`CountedChild`].

mod children;
#[cfg(windows)]
pub(crate) mod windows;

use std::path::{Path, PathBuf};

pub use self::children::CountedChild;
#[cfg(windows)]
use self::windows::{machine_memory, own_memory};
use crate::proc_file;

/// Usage and limit, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// Without what the kernel can reclaim.
    pub used: u64,
    /// What may be used.
    pub limit: u64,
}

impl Memory {
    /// The part of the limit that is used.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "a share")]
    pub fn share(&self) -> f64 {
        self.used as f64 / self.limit.max(1) as f64
    }
}

/// Reads the memory usage.
#[derive(Debug, Clone)]
pub struct MemoryGauge {
    /// The configured limit, in bytes.
    limit: Option<u64>,
    container: Option<Container>,
}

/// A cgroup with a memory limit.
#[derive(Debug, Clone)]
struct Container {
    limit: u64,
    usage: PathBuf,
    stat: PathBuf,
    /// The keys in `stat` for the page cache, which the kernel can reclaim.
    page_cache_keys: [&'static str; 2],
}

/// The names that differ between the versions of cgroups.
struct CgroupLayout {
    limit_file: &'static str,
    usage_file: &'static str,
    page_cache_keys: [&'static str; 2],
}

const CGROUP_V1: CgroupLayout = CgroupLayout {
    limit_file: "memory.limit_in_bytes",
    usage_file: "memory.usage_in_bytes",
    page_cache_keys: ["total_inactive_file", "total_active_file"],
};

const CGROUP_V2: CgroupLayout = CgroupLayout {
    limit_file: "memory.max",
    usage_file: "memory.current",
    page_cache_keys: ["inactive_file", "active_file"],
};

impl MemoryGauge {
    /// `limit` replaces that of the container or the machine.
    #[must_use]
    pub fn new(limit: Option<u64>) -> Self {
        let container = if limit.is_some() { None } else { Container::of_this_process() };
        Self { limit, container }
    }

    /// `None` if the system does not report the usage.
    #[must_use]
    pub fn read(&self) -> Option<Memory> {
        if let Some(container) = &self.container {
            return container.read();
        }

        let limit = match self.limit {
            Some(limit) => limit,
            None => machine_memory()?,
        };

        let used = own_memory()? + children::used_bytes();
        Some(Memory { used, limit })
    }
}

/// Returns freed memory to the system. glibc keeps it otherwise, and the worker would permanently
/// count as full.
pub fn release() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "the standard library has no such function")]
    // SAFETY: it has no preconditions, and takes the allocator's locks itself.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Lets each thread keep up to 4 MiB of freed memory. glibc starts with 128 KiB, so a core would return
/// the bodies of each round of responses to the system, and fault the same pages in for the next.
pub fn keep_some_freed() {
    // Freeing a mapped block raises that limit to twice its size. Unlike `mallopt`, this leaves glibc
    // free to raise it further for larger bodies: see `M_MMAP_THRESHOLD` in mallopt(3).
    drop(std::hint::black_box(Vec::<u8>::with_capacity(2 << 20)));
}

impl Container {
    fn of_this_process() -> Option<Self> {
        let groups = proc_file::read("/proc/self/cgroup")?;
        Self::find(&groups, Path::new("/sys/fs/cgroup"))
    }

    /// The tightest limit of the groups that a process is in, by the text of `/proc/self/cgroup`.
    fn find(groups: &str, root: &Path) -> Option<Self> {
        let mut limited = Vec::new();
        for line in groups.lines() {
            // A line reads `ID:CONTROLLERS:PATH`. Version 2 lists no controllers.
            let Some((_id, rest)) = line.split_once(':') else { continue };
            let Some((controllers, path)) = rest.split_once(':') else { continue };
            let (base, layout) = if controllers.split(',').any(|name| name == "memory") {
                (root.join("memory"), CGROUP_V1)
            } else if controllers.is_empty() {
                (root.to_owned(), CGROUP_V2)
            } else {
                continue;
            };

            // The limits of outer groups apply too, and a container often sees its own as the root.
            let own = base.join(path.trim_start_matches('/'));
            for group in own.ancestors().take_while(|group| group.starts_with(&base)) {
                limited.extend(Self::of_group(group, &layout));
            }
        }

        // Without a limit, cgroup v1 reports one that exceeds the machine's memory.
        let machine_bytes = machine_memory()?;
        let tightest = limited.into_iter().min_by_key(|container| container.limit);
        tightest.filter(|container| container.limit < machine_bytes)
    }

    /// Returns `None` without a limit: the root group lacks the file, and `max` means unlimited.
    fn of_group(directory: &Path, layout: &CgroupLayout) -> Option<Self> {
        let limit = std::fs::read_to_string(directory.join(layout.limit_file)).ok()?;
        Some(Self {
            limit: limit.trim().parse().ok()?,
            usage: directory.join(layout.usage_file),
            stat: directory.join("memory.stat"),
            page_cache_keys: layout.page_cache_keys,
        })
    }

    fn read(&self) -> Option<Memory> {
        let usage: u64 = std::fs::read_to_string(&self.usage).ok()?.trim().parse().ok()?;
        let stat = std::fs::read_to_string(&self.stat).ok()?;
        let page_cache: u64 =
            self.page_cache_keys.iter().filter_map(|name| read_field(&stat, name)).sum();
        Some(Memory { used: usage.saturating_sub(page_cache), limit: self.limit })
    }
}

/// The private memory of this process, in bytes.
#[cfg(unix)]
fn own_memory() -> Option<u64> {
    private_bytes(&proc_file::read("/proc/self/status")?)
}

/// Total memory of the machine, in bytes.
#[cfg(unix)]
fn machine_memory() -> Option<u64> {
    Some(read_field(&proc_file::read("/proc/meminfo")?, "MemTotal:")? << 10)
}

/// Anonymous and shared memory in `/proc/self/status`, in bytes. Mapped files, such as plans, do
/// not count because the kernel can evict them.
fn private_bytes(status: &str) -> Option<u64> {
    Some((read_field(status, "RssAnon:")? + read_field(status, "RssShmem:")?) << 10)
}

/// The number after a name at the start of a line.
pub(crate) fn read_field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        if words.next()? != name {
            return None;
        }
        words.next()?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        root
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn memory_counts_against_the_containers_limit() {
        let (limit, usage) = ("536870912\n", "400000000\n");
        let v1 = written(&[
            ("memory/docker/a/memory.limit_in_bytes", limit),
            ("memory/docker/a/memory.usage_in_bytes", usage),
            (
                "memory/docker/a/memory.stat",
                "cache 1\ntotal_inactive_file 90000000\ntotal_active_file 10000000\n",
            ),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ]);
        let v2 = written(&[
            ("pod/app/memory.max", "max\n"),
            ("pod/memory.max", limit),
            ("pod/memory.current", usage),
            ("pod/memory.stat", "anon 1\ninactive_file 90000000\nactive_file 10000000\n"),
        ]);

        for (root, groups) in [(v1, "5:cpu:/x\n4:memory:/docker/a\n0::/\n"), (v2, "0::/pod/app\n")]
        {
            let memory = Container::find(groups, root.path()).unwrap().read();

            assert_eq!(memory, Some(Memory { used: 300_000_000, limit: 536_870_912 }), "{groups}");
        }
    }

    #[test]
    fn a_cgroup_without_a_limit_is_ignored() {
        let root = written(&[("memory/memory.limit_in_bytes", "9223372036854771712\n")]);

        assert!(Container::find("4:memory:/\n", root.path()).is_none());
    }

    #[test]
    fn files_that_are_only_read_do_not_count() {
        let status = "VmRSS:\t  600000 kB\nRssAnon:\t  33000 kB\nRssFile:\t 567000 kB\n\
                      RssShmem:\t       0 kB\n";

        assert_eq!(private_bytes(status), Some(33_000 << 10));
    }

    #[cfg(any(target_os = "linux", windows))]
    #[test]
    fn this_process_has_a_part_of_the_memory() {
        for gauge in [MemoryGauge::new(None), MemoryGauge::new(Some(1 << 40))] {
            let memory = gauge.read().unwrap();
            assert!((1..memory.limit).contains(&memory.used), "{memory:?}");
        }
    }
}
