//! Many short jobs and many worker restarts: a node's resource usage levels off.
//!
//! `HYPERSCALE_E2E=soak` takes half an hour. Without it, a few seconds show that the test works.

use std::path::Path;
use std::time::Duration;

use hyperscale_testkit::{Control, WITHIN, World, get_json, is_soak, now, until};

/// The resource usage of a process and its data directory.
#[derive(Debug, Clone, Copy)]
struct Usage {
    memory_kib: u64,
    descriptors: usize,
    threads: usize,
    disk_kib: u64,
}

impl Usage {
    fn of(control: &Control, data: &Path) -> Self {
        let process = format!("/proc/{}", control.process.id());
        let entries = |name: &str| std::fs::read_dir(format!("{process}/{name}")).unwrap().count();
        let status = std::fs::read_to_string(format!("{process}/status")).unwrap();
        let memory = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        Self {
            memory_kib: memory.trim().trim_end_matches(" kB").parse().unwrap(),
            descriptors: entries("fd"),
            threads: entries("task"),
            disk_kib: size(data) >> 10,
        }
    }
}

/// The size of all files below a directory. Files may be deleted meanwhile.
fn size(path: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(path) else { return 0 };
    let of = |path: &Path| match path.is_dir() {
        true => size(path),
        false => std::fs::metadata(path).map_or(0, |file| file.len()),
    };
    entries.flatten().map(|entry| of(&entry.path())).sum()
}

#[test]
fn chs_06_resource_usage_levels_off_over_many_jobs_and_workers() {
    let (jobs, worker_starts, length) =
        if is_soak() { (2_000, 200, Duration::from_secs(1_800)) } else { (12, 3, Duration::ZERO) };
    let world = World::new();
    let target = world.target();
    let control = world.control();
    let text = format!(
        "target: {}\nworkflows: {{ main: {{ load: {{ vus: 1, iterations: 5 }}, steps: [ {{ get: / }} ] }} }}\n",
        target.url("")
    );
    let test = world.write("test.yaml", text);
    let (start, data) = (now(), world.path("data"));
    let mut worker = world.worker(&control);
    let mut usages = Vec::new();
    for job in 0..jobs {
        if job > 0 && job % (jobs / worker_starts) == 0 {
            worker.kill(); // The next one has another id.
            worker = world.worker(&control);
        }
        let id = world.submit(&control, &test);
        // A busy gate may refuse the request, so retry.
        until("the job's end", 2 * WITHIN, || {
            let view = get_json(&control.api, &format!("/api/v1/jobs/{id}"))?;
            (view["state"]["state"] == "ended").then_some(())
        });
        if (job + 1) % (jobs / 4) == 0 {
            usages.push(Usage::of(&control, &data));
        }
        // Jobs are spread over the whole time, so that the first are forgotten before the last.
        let due = start + length * (job + 1) / jobs;
        std::thread::park_timeout(due.saturating_duration_since(now()));
    }

    println!("after each quarter: {usages:#?}");
    assert_eq!(target.counted().requests, u64::from(jobs) * 5, "no job was lost or doubled");
    let [.., half, _, end] = usages[..] else { panic!("there are four quarters") };
    assert!(end.threads <= half.threads, "{half:?}, then {end:?}");
    assert!(end.descriptors <= half.descriptors + 8, "{half:?}, then {end:?}");
    assert!(end.memory_kib <= half.memory_kib * 5 / 4 + 8_192, "{half:?}, then {end:?}");
    assert!(end.disk_kib <= half.disk_kib * 2 + 16_384, "{half:?}, then {end:?}");
}
