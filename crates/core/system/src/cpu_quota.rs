//! The CPU quota of this process, from the control groups of Linux, versions 1 and 2.
//!
//! A group may compute for `quota` in each `period`, and is then stopped until the next period. The
//! limits of all groups above it apply too, and each group counts only the throttling that its own
//! limit caused.

use std::fs::read_to_string;
use std::path::{Component, Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use crate::proc_file;

/// The groups that limit the CPU time of a process.
#[derive(Debug, Clone, Default)]
pub struct CpuQuota {
    groups: Vec<Group>,
    is_known: bool,
}

#[derive(Debug, Clone)]
struct Group {
    quota: Duration,
    period: Duration,
    stat: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    One,
    Two,
}

/// A mounted hierarchy of groups that can have the CPU controller.
#[derive(Debug)]
struct Mount {
    version: Version,
    /// The group that is mounted. A container often has only its own.
    root: PathBuf,
    directory: PathBuf,
}

/// The counters of each group at one moment; `None` where they cannot be read.
#[derive(Debug, Clone)]
pub struct Throttling(Vec<Option<Counters>>);

#[derive(Debug, Clone, Copy)]
struct Counters {
    /// The number of periods in which the group was throttled.
    periods: u64,
    time: Duration,
}

impl CpuQuota {
    /// The limits that apply now; none on a system without control groups.
    #[must_use]
    pub fn of_this_process() -> Self {
        static MOUNTS: OnceLock<Vec<Mount>> = OnceLock::new();
        let text = |path: &str| proc_file::read(path).unwrap_or_default();
        let mounts = MOUNTS.get_or_init(|| mounts(&text("/proc/self/mountinfo")));
        Self::find(&text("/proc/self/cgroup"), mounts)
    }

    /// `memberships` is the text of `/proc/self/cgroup`.
    fn find(memberships: &str, mounts: &[Mount]) -> Self {
        let mut groups = Vec::new();
        for (version, path) in memberships.lines().filter_map(parse_membership) {
            // A hierarchy can be mounted several times. Use the mount that shows the most groups
            // above the process, because their limits apply too.
            let widest = mounts
                .iter()
                .filter(|mount| mount.version == version)
                .filter_map(|mount| Some((mount, mount.path_to(path)?)))
                .max_by_key(|(_, relative_path)| relative_path.components().count());
            let Some((mount, relative_path)) = widest else { continue };

            for group in relative_path.ancestors() {
                groups.extend(Group::read(&mount.directory.join(group), version));
            }
        }
        Self { groups, is_known: !memberships.is_empty() }
    }

    /// Whether the system reports quotas at all.
    #[must_use]
    pub const fn is_known(&self) -> bool {
        self.is_known
    }

    /// The tightest limit in cores, such as 0.5.
    #[must_use]
    pub fn cores(&self) -> Option<f64> {
        self.groups.iter().map(|group| group.quota.div_duration_f64(group.period)).reduce(f64::min)
    }

    /// Reads the counters.
    #[must_use]
    pub fn throttling(&self) -> Throttling {
        Throttling(self.groups.iter().map(Group::counters).collect())
    }

    /// The time between two readings for which the process was stopped.
    #[must_use]
    pub fn throttled(&self, from: &Throttling, to: &Throttling) -> Duration {
        let readings = self.groups.iter().zip(from.0.iter().zip(&to.0));
        let times = readings.filter_map(|(group, (&from, &to))| group.throttled(from?, to?));
        times.max().unwrap_or_default()
    }
}

impl Group {
    /// `None` without a limit, which version 1 writes as `-1` and version 2 as `max`.
    fn read(directory: &Path, version: Version) -> Option<Self> {
        // Root groups and groups without the CPU controller lack these files. A limit that cannot
        // be read counts as none too, since a run must work where the groups are hidden.
        let file = |name| read_to_string(directory.join(name)).ok();
        let text = match version {
            Version::One => format!("{} {}", file("cpu.cfs_quota_us")?, file("cpu.cfs_period_us")?),
            Version::Two => file("cpu.max")?,
        };

        let mut times = text.split_whitespace().map(|micros| {
            micros.parse().ok().filter(|micros| *micros > 0).map(Duration::from_micros)
        });
        let quota = times.next()??;
        let period = times.next()??;
        Some(Self { quota, period, stat: directory.join("cpu.stat") })
    }

    fn counters(&self) -> Option<Counters> {
        let text = read_to_string(&self.stat).ok()?;
        let counter = |name: &str| {
            let mut pairs = text.lines().filter_map(|line| line.split_once(' '));
            let (_, value) = pairs.find(|(key, _)| *key == name)?;
            value.trim().parse::<u64>().ok()
        };

        // Version 2 counts in microseconds, and version 1 in nanoseconds.
        let time = (counter("throttled_usec").map(Duration::from_micros))
            .or_else(|| counter("throttled_time").map(Duration::from_nanos))?;
        Some(Counters { periods: counter("nr_throttled")?, time })
    }

    /// The time between two readings for which this group's limit stopped the process.
    fn throttled(&self, from: Counters, to: Counters) -> Option<Duration> {
        let periods = u32::try_from(to.periods.saturating_sub(from.periods)).ok()?;
        // The kernel adds up the time of all cores, which can exceed the periods themselves.
        Some(to.time.saturating_sub(from.time).min(self.period.saturating_mul(periods)))
    }
}

impl Mount {
    /// The path of a group relative to the mounted one, if it is below that.
    fn path_to<'a>(&self, group: &'a Path) -> Option<&'a Path> {
        let below = group.strip_prefix(&self.root).ok()?;
        below.components().all(|part| matches!(part, Component::Normal(_))).then_some(below)
    }
}

fn has_cpu(controllers: &str) -> bool {
    controllers.split(',').any(|controller| controller == "cpu")
}

/// A line of `/proc/self/cgroup`, such as `3:cpu,cpuacct:/docker/a` or `0::/pod/app`.
fn parse_membership(line: &str) -> Option<(Version, &Path)> {
    let (_hierarchy, rest) = line.split_once(':')?;
    let (controllers, path) = rest.split_once(':')?;
    let version = match controllers {
        "" => Version::Two,
        _ if has_cpu(controllers) => Version::One,
        _ => return None,
    };
    Some((version, Path::new(path)))
}

/// Returns the mounts in the text of `/proc/self/mountinfo` that can have the CPU controller.
fn mounts(mountinfo: &str) -> Vec<Mount> {
    mountinfo.lines().filter_map(parse_mount).collect()
}

/// Parses a line of the form `ID PARENT DEVICE ROOT DIRECTORY … - TYPE SOURCE OPTIONS`.
fn parse_mount(line: &str) -> Option<Mount> {
    let (location, filesystem) = line.split_once(" - ")?;

    let mut fields = filesystem.split(' ');
    let kind = fields.next()?;
    let options = fields.nth(1)?;
    let version = match kind {
        "cgroup2" => Version::Two,
        "cgroup" if has_cpu(options) => Version::One,
        _ => return None,
    };

    let mut paths = location.split(' ').skip(3).map(unescape_path);
    Some(Mount { version, root: paths.next()?, directory: paths.next()? })
}

/// Undoes the octal escapes of `mountinfo`. The backslash comes last, so that it starts no escape.
fn unescape_path(field: &str) -> PathBuf {
    field
        .replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\012", "\n")
        .replace("\\134", "\\")
        .into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const V1: &str = "cgroup cgroup rw,cpu,cpuacct";
    const V2: &str = "cgroup2 cgroup2 rw,nsdelegate";

    /// A mounted hierarchy with these files.
    struct System(tempfile::TempDir, Vec<Mount>);

    impl System {
        fn new(kind: &str, root: &str, files: &[(&str, &str)]) -> Self {
            let directory = tempfile::Builder::new().prefix("c group").tempdir().unwrap();
            let location = directory.path().display().to_string();
            let location = location.replace('\\', "\\134").replace(' ', "\\040");
            let mountinfo = format!(
                "30 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                 35 30 0:31 / /nowhere rw - cgroup cgroup rw,cpuset\n\
                 36 30 0:32 {root} {location} ro,nosuid shared:9 - {kind}\n"
            );
            let system = Self(directory, mounts(&mountinfo));
            files.iter().for_each(|(path, text)| system.write(path, text));
            system
        }

        fn write(&self, path: &str, text: &str) {
            let path = self.0.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }

        fn quota(&self, memberships: &str) -> CpuQuota {
            CpuQuota::find(memberships, &self.1)
        }
    }

    #[test]
    fn the_tightest_of_nested_groups_counts() {
        let v1 = System::new(
            V1,
            "/",
            &[
                ("cpu.cfs_quota_us", "-1\n"),
                ("cpu.cfs_period_us", "100000\n"),
                ("pod/cpu.cfs_quota_us", "25000\n"),
                ("pod/cpu.cfs_period_us", "50000\n"),
                ("pod/app/cpu.cfs_quota_us", "-1\n"),
                ("pod/app/cpu.cfs_period_us", "100000\n"),
            ],
        );
        let v2 = System::new(
            V2,
            "/",
            &[
                ("a/cpu.max", "max 100000\n"),
                ("a/pod/cpu.max", "150000 100000\n"),
                ("a/pod/app/cpu.max", "400000 100000\n"),
            ],
        );

        assert_eq!(v1.quota("4:cpuset:/x\n3:cpu,cpuacct:/pod/app\n0::/\n").cores(), Some(0.5));
        assert_eq!(v1.quota("4:cpuset:/pod\n3:cpu,cpuacct:/\n").cores(), None);
        assert_eq!(v2.quota("0::/a/pod/app\n").cores(), Some(1.5));
        assert_eq!(v2.quota("0::/a\n").cores(), None);
    }

    #[test]
    fn a_container_sees_its_own_group_as_the_root() {
        let files = [("cpu.cfs_quota_us", "10000\n"), ("cpu.cfs_period_us", "100000\n")];
        let mounted = System::new(V1, "/docker/a", &files);
        let namespace = System::new(V2, "/", &[("cpu.max", "200000 100000\n")]);

        assert_eq!(mounted.quota("3:cpu,cpuacct:/docker/a\n").cores(), Some(0.1));
        assert_eq!(mounted.quota("3:cpu,cpuacct:/docker/b\n").cores(), None, "another group");
        assert_eq!(namespace.quota("0::/\n").cores(), Some(2.0));
        assert_eq!(namespace.quota("0::/../other\n").cores(), None, "outside the namespace");
        assert_eq!(CpuQuota::find("", &[]).cores(), None);
    }

    #[test]
    fn throttled_time_is_read_in_both_units_and_from_outer_groups() {
        let files = [("p/cpu.cfs_quota_us", "10000"), ("p/cpu.cfs_period_us", "100000")];
        let v1 = (System::new(V1, "/", &files), "1:cpu:/p/app", "throttled_time", 1_000_000);
        let files = [("p/cpu.max", "10000 100000"), ("p/app/cpu.max", "90000 100000")];
        let v2 = (System::new(V2, "/", &files), "0::/p/app", "throttled_usec", 1_000);

        for (system, memberships, key, per_ms) in [v1, v2] {
            let quota = system.quota(memberships);
            let unreadable = quota.throttling();
            let [start, some, on_many_cores] = [(5, 400), (7, 580), (8, 1_300)].map(|(n, ms)| {
                let stat = format!("nr_periods 90\nnr_throttled {n}\n{key} {}\n", ms * per_ms);
                system.write("p/cpu.stat", &stat);
                quota.throttling()
            });

            assert_eq!(quota.throttled(&start, &some).as_millis(), 180, "{key}");
            assert_eq!(quota.throttled(&some, &on_many_cores).as_millis(), 100, "{key}");
            assert_eq!(quota.throttled(&unreadable, &some), Duration::ZERO, "{key}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 64,
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_text_gives_a_positive_quota_or_none(
            limit in "(max|-1|0|[0-9]{1,22}|\\PC{0,3})( (0|[0-9]{1,22}))?",
            line in "[0-9:/. a-]{0,12}",
        ) {
            let system = System::new(V2, "/", &[("cpu.max", &limit)]);
            let cores = system.quota(&format!("{line}\n0::/")).cores();
            prop_assert!(cores.is_none_or(|cores| cores > 0.0 && cores.is_finite()));
            prop_assert!(mounts(&line).is_empty());
        }
    }
}
