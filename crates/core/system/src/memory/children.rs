//! The memory of child processes, and of all that they start.
//!
//! Forked processes share most of their pages, so the sum of their resident sizes is far too high.
//! The proportional size (PSS) divides each page among its users, but the kernel has to walk all
//! page tables for it. A thread therefore surveys the sharing once a second, and a reading
//! subtracts that from the resident sizes, which are cheap and current.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{private_bytes, read_field};
use crate::proc_file;

const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

static CHILDREN: Mutex<Children> =
    Mutex::new(Children { registered: BTreeSet::new(), survey: BTreeMap::new(), surveyor: None });

/// A process whose memory counts as that of this one, until this is dropped. So does the memory of
/// its descendants, and of the process group that it leads.
#[derive(Debug)]
pub struct CountedChild(u32);

impl CountedChild {
    /// Counts the process with this ID.
    #[must_use]
    pub fn new(id: u32) -> Self {
        let mut children = children();
        children.registered.insert(id);
        if let Some(surveyor) = &children.surveyor {
            surveyor.thread().unpark();
        }
        Self(id)
    }
}

impl Drop for CountedChild {
    fn drop(&mut self) {
        children().registered.remove(&self.0);
    }
}

struct Children {
    registered: BTreeSet<u32>,
    survey: Survey,
    /// The thread runs only while there are children.
    surveyor: Option<JoinHandle<()>>,
}

/// For each counted process, the bytes of its resident size that are other processes' part.
type Survey = BTreeMap<u32, u64>;

/// The place of a process among the others.
struct Lineage {
    id: u32,
    parent: u32,
    group: u32,
}

/// Returns the memory of all counted processes, in bytes.
pub(super) fn used_bytes() -> u64 {
    let of_process = |(id, others_part): (u32, u64)| {
        Some(private_bytes(&read_proc(id, "status")?)?.saturating_sub(others_part))
    };
    latest_survey().into_iter().filter_map(of_process).sum()
}

fn children() -> MutexGuard<'static, Children> {
    CHILDREN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn latest_survey() -> Survey {
    let mut children = children();
    if children.registered.is_empty() {
        return Survey::new();
    }

    // The first reading starts the thread, because a container's gauge never needs it.
    if children.surveyor.is_none() {
        let builder = std::thread::Builder::new().name("memory-survey".to_owned());
        let Ok(surveyor) = builder.spawn(keep_surveying) else {
            // Until a later reading gets a thread, each child counts with its whole resident size.
            return children.registered.iter().map(|&id| (id, 0)).collect();
        };
        children.surveyor = Some(surveyor);
    }
    children.survey.clone()
}

fn keep_surveying() {
    loop {
        let registered = {
            let mut children = children();
            if children.registered.is_empty() {
                children.survey.clear();
                children.surveyor = None;
                return;
            }
            children.registered.clone()
        };

        let mut survey = Survey::new();
        for id in with_descendants(registered, &list_processes()) {
            // Before Linux 5.3, the kernel does not report this, so shared pages count repeatedly.
            let shared = read_proc(id, "smaps_rollup").and_then(|rollup| part_of_others(&rollup));
            survey.insert(id, shared.unwrap_or(0));
        }
        children().survey = survey;

        std::thread::park_timeout(SURVEY_INTERVAL);
    }
}

fn with_descendants(mut family: BTreeSet<u32>, processes: &[Lineage]) -> BTreeSet<u32> {
    // Process IDs wrap around, so a child can be listed before its parent.
    loop {
        let known = family.len();
        for process in processes {
            if family.contains(&process.parent) || family.contains(&process.group) {
                family.insert(process.id);
            }
        }
        if family.len() == known {
            return family;
        }
    }
}

fn list_processes() -> Vec<Lineage> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    ids.filter_map(|id| parse_lineage(&read_proc(id, "stat")?)).collect()
}

/// The text reads `ID (NAME) STATE PARENT GROUP …`, and the name can contain any character.
fn parse_lineage(stat: &str) -> Option<Lineage> {
    let (id, _) = stat.split_once(' ')?;
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace().skip(1);
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    Some(Lineage { id: id.parse().ok()?, parent, group })
}

/// The bytes by which a process's anonymous memory exceeds its proportional part of that memory.
fn part_of_others(rollup: &str) -> Option<u64> {
    Some(read_field(rollup, "Anonymous:")?.saturating_sub(read_field(rollup, "Pss_Anon:")?) << 10)
}

/// Returns `None` if the process has ended.
fn read_proc(id: u32, file: &str) -> Option<String> {
    proc_file::read(&format!("/proc/{id}/{file}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grandchildren_and_orphans_count_but_other_processes_do_not() {
        let stats = [
            "5 (grandchild) S 21 5",
            "10 (worker) S 1 10",
            "20 (python) S 10 20",
            "21 (a) b) R 20 21",
            "22 (orphan) S 1 20",
            "30 (browser) S 10 30",
        ];
        let processes = stats.map(|stat| parse_lineage(stat).unwrap());

        let family = with_descendants(BTreeSet::from([20]), &processes);

        assert_eq!(family, BTreeSet::from([5, 20, 21, 22]));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn pages_that_forks_share_count_once() {
        use std::io::Read as _;
        use std::process::{Command, Stdio};

        // The shell fills 16 MB and forks four times. All of them end when their input closes.
        let code = "printf -v data %16000000s; for _ in 1 2 3 4; do read <&0 & done; echo; read";
        let mut command = Command::new("bash");
        command.args(["-c", code]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = command.spawn().unwrap();
        shell.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let resident = private_bytes(&read_proc(shell.id(), "status").unwrap()).unwrap();

        let _counted = CountedChild::new(shell.id());
        while latest_survey().is_empty() {
            std::thread::yield_now();
        }
        let processes = latest_survey().len();
        let used = used_bytes();
        shell.wait().unwrap();

        assert_eq!(processes, 5);
        assert!(used.abs_diff(resident) < resident / 4, "{used} bytes, and {resident} in one");
    }
}
