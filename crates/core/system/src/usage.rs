//! The CPU time, memory, and descriptors that threads and processes use.

use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::time::Duration;

use crate::{memory, proc_file};

/// The unit of times in `/proc`, the same on all architectures that Linux supports today.
const TICK_MS: u64 = 10;

/// What this process uses. Each value is `None` if the system does not report it.
#[derive(Debug, Clone, Copy)]
pub struct ProcessUsage {
    /// User and system time.
    pub cpu: Option<Duration>,
    /// Resident memory, in bytes.
    pub resident: Option<u64>,
    /// Its threads.
    pub threads: Option<u64>,
    /// Its open descriptors.
    pub descriptors: Option<u64>,
}

impl ProcessUsage {
    /// Reads the current values.
    #[cfg(unix)]
    #[must_use]
    pub fn read() -> Self {
        let status = proc_file::read("/proc/self/status").unwrap_or_default();
        let stat = proc_file::read("/proc/self/stat").unwrap_or_default();
        Self {
            cpu: Stat::parse(&stat).map(|stat| stat.own),
            resident: memory::read_field(&status, "VmRSS:").map(|kib| kib << 10),
            threads: memory::read_field(&status, "Threads:"),
            descriptors: read_dir("/proc/self/fd").ok().map(|entries| entries.count() as u64),
        }
    }

    /// Reads the current values.
    #[cfg(windows)]
    #[must_use]
    pub fn read() -> Self {
        Self {
            cpu: crate::clock::windows::process_cpu_time().ok(),
            resident: memory::windows::resident_bytes(),
            threads: None,
            descriptors: None,
        }
    }
}

/// The time for which this thread was ready to run, and waited for a core.
#[must_use]
pub fn thread_waiting() -> Option<Duration> {
    time_waiting(&proc_file::read("/proc/thread-self/schedstat")?)
}

/// `schedstat` has the nanoseconds on a CPU, those spent waiting for one, and the number of time
/// slices.
fn time_waiting(schedstat: &str) -> Option<Duration> {
    schedstat.split_whitespace().nth(1)?.parse().ok().map(Duration::from_nanos)
}

/// The CPU time of all processes of the machine.
#[derive(Debug)]
pub struct MachineUsage {
    processes: BTreeMap<u32, Stat>,
    /// The time for which cores were idle or waited for a disk, summed over all of them.
    pub idle: Duration,
}

impl MachineUsage {
    /// Reads the current values, which takes milliseconds.
    #[must_use]
    pub fn read() -> Option<Self> {
        // The first line reads `cpu USER NICE SYSTEM IDLE IOWAIT …`.
        let stat = proc_file::read("/proc/stat")?;
        let idle = stat.split_whitespace().skip(4).take(2).map(ticks).sum::<Option<_>>()?;

        // A process can end at any moment, so unreadable entries are skipped.
        let processes = read_dir("/proc").ok()?.flatten().filter_map(|entry| {
            let id = entry.file_name().to_str()?.parse().ok()?;
            Some((id, Stat::parse(&read_to_string(entry.path().join("stat")).ok()?)?))
        });
        Some(Self { processes: processes.collect(), idle })
    }

    /// The CPU time of a process and all its descendants, including those that have ended.
    #[must_use]
    pub fn of_tree(&self, root: u32) -> Duration {
        let all = &self.processes;
        let is_in_tree = |id: u32| {
            // The processes were not read at one instant, so the limit guards against a cycle.
            let ancestors = std::iter::successors(Some(id), |id| Some(all.get(id)?.parent));
            ancestors.take(all.len()).any(|id| id == root)
        };
        let tree = all.iter().filter(|(id, _)| is_in_tree(**id));
        tree.map(|(_, stat)| stat.own + stat.of_ended_children).sum()
    }
}

/// From `/proc/PID/stat`.
#[derive(Debug)]
struct Stat {
    parent: u32,
    own: Duration,
    of_ended_children: Duration,
}

impl Stat {
    /// The second field is the program's name in parentheses, which may contain anything.
    fn parse(stat: &str) -> Option<Self> {
        let (_, after_name) = stat.rsplit_once(')')?;

        // In proc(5), these fields begin with number 3. The parent is number 4, and the user and
        // system times of the process and of its ended children are numbers 14 to 17.
        let mut fields = after_name.split_whitespace();
        let parent = fields.nth(1)?.parse().ok()?;
        let mut times = fields.skip(9).map(ticks);
        let mut user_and_system = || Some(times.next()?? + times.next()??);
        Some(Self { parent, own: user_and_system()?, of_ended_children: user_and_system()? })
    }
}

fn ticks(text: &str) -> Option<Duration> {
    Some(Duration::from_millis(text.parse::<u64>().ok()?.checked_mul(TICK_MS)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(any(target_os = "linux", windows))]
    #[test]
    fn the_cpu_time_and_the_memory_of_this_process_are_known() {
        let usage = ProcessUsage::read();

        assert!(usage.cpu.is_some() && usage.resident > Some(0), "{usage:?}");
    }

    #[test]
    fn the_name_of_the_program_shifts_no_field() {
        let stat = "7 (a) b 1 (x)) S 1 7 7 0 -1 4194560 1 0 0 0 250 31 0 0 20 0 1 0 12";

        assert_eq!(Stat::parse(stat).unwrap().own.as_millis(), 2_810);
    }

    #[test]
    fn a_process_counts_with_its_living_and_ended_descendants() {
        let stat = |parent, ticks| {
            Stat::parse(&format!("0 (a) b) S {parent} 30 30 0 -1 4194304 9 9 0 0 {ticks} 20 0 1"))
        };
        let all = [
            (1, stat(0, "7 0 0 0")),
            (10, stat(1, "50000 0 0 0")),
            (20, stat(10, "0 0 0 0")),
            (30, stat(20, "1 20 300 4000")),
            (40, stat(1, "9 0 0 0")),
        ];
        let processes = all.map(|(id, stat)| (id, stat.unwrap())).into();

        let time = MachineUsage { processes, idle: Duration::ZERO }.of_tree(10);

        assert_eq!(time.as_millis(), 543_210);
    }

    #[test]
    fn the_wait_for_a_core_is_the_second_figure() {
        assert_eq!(time_waiting("142085 50000000 2\n"), Some(Duration::from_millis(50)));
        assert_eq!(time_waiting(""), None);
    }
}
