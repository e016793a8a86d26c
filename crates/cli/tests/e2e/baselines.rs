//! The choice of the runs in a baseline. All runs are copies of a stored result, so no load is sent.

use hyperscale_history::History;
use hyperscale_model::{JobId, Verdict};
use hyperscale_results::{EventRecord, JobResult};
use hyperscale_testkit::World;
use serde_json::{Value, json};

/// Passed runs of one test, oldest first.
fn good_runs(count: u64) -> Vec<JobResult> {
    let stored: Value =
        serde_json::from_str(include_str!("../golden/ede3cb24/answers.json")).unwrap();
    let passed = stored["results"][1].to_string();

    let mut runs = Vec::new();
    for number in 1..=count {
        let mut run = hyperscale_migrate::result_from_json(passed.as_bytes()).unwrap();
        run.summary.job = JobId::from_parts(number, 1);
        runs.push(run);
    }
    runs
}

fn world_with_history(runs: &[JobResult]) -> World {
    let world = World::new();
    std::fs::create_dir_all(world.path("state/hyperscale")).unwrap();

    let history = History::open(&world.path("state/hyperscale/history.db")).unwrap();
    for run in runs {
        history.put(run).unwrap();
    }
    world
}

/// Runs a command, and returns the JSON that it prints.
fn json_output(world: &World, command: &str) -> Value {
    let ended = world.run(command.split(' '));
    assert!(ended.stdout.starts_with('{'), "{ended}");
    serde_json::from_str(&ended.stdout).unwrap()
}

#[track_caller]
fn assert_skipped(comparison: &Value, run: &JobResult, reason: &str) {
    let conditions = comparison["conditions"].to_string();
    let expected = format!("skipped {}: {reason}", run.summary.job);
    assert!(conditions.contains(&expected), "`{expected}` is not in {conditions}");
}

#[test]
fn a_folder_is_a_baseline_of_its_usable_json_files() {
    let mut runs = good_runs(5);
    runs[1].summary.generator.limited = true;
    let world = world_with_history(&runs[4..]);
    std::fs::create_dir_all(world.path("base")).unwrap();
    world.write("base/notes.txt", "not a result");
    for (index, run) in runs.iter().enumerate() {
        world.write(&format!("base/{index}.json"), serde_json::to_vec(&run.summary).unwrap());
    }

    let compared = json_output(&world, "compare base last --output json");
    let summary = json_output(&world, "results last --baseline=base --out json=-");

    let expected = [0, 2, 3].map(|index| runs[index].summary.job);
    for comparison in [&compared, &summary["comparison"]] {
        assert_eq!(comparison["baseline_runs"], json!(expected));
        assert_skipped(comparison, &runs[1], "the load generator was the bottleneck");
        assert_skipped(comparison, &runs[4], "it is the new run");
    }
}

#[test]
fn baseline_runs_are_the_newest_good_runs() {
    let mut runs = good_runs(8);
    runs[3].summary.verdict = Verdict::Failed;
    runs[4].summary.generator.limited = true;
    let scaled = EventRecord::new(99, 500, "scaled", String::new());
    runs[6].events.push(scaled);
    let world = world_with_history(&runs);

    let compared = json_output(&world, "compare --baseline-runs 3 --output json");
    let summary = json_output(&world, "results last --baseline-runs 3 --out json=-");

    let expected = [5, 2, 1].map(|index| runs[index].summary.job);
    for comparison in [&compared, &summary["comparison"]] {
        assert_eq!(comparison["baseline_runs"], json!(expected));
        assert_skipped(comparison, &runs[3], "it failed a threshold");
        assert_skipped(comparison, &runs[4], "the load generator was the bottleneck");
        assert_skipped(comparison, &runs[6], "its load was scaled manually");
    }
}

#[test]
fn baseline_runs_without_a_good_run_are_inconclusive() {
    let mut runs = good_runs(2);
    runs[0].summary.verdict = Verdict::Failed;
    let world = world_with_history(&runs);

    let ended = world.run(["compare", "--baseline-runs", "3"]);

    ended.expect(115);
    let expected = format!("skipped {}: it failed a threshold", runs[0].summary.job);
    assert!(ended.stderr.contains(&expected), "{ended}");
}

#[test]
fn compare_says_why_it_skips_newer_runs() {
    let mut runs = good_runs(5);
    runs[1].summary.verdict = Verdict::Failed;
    runs[2].summary.verdict = Verdict::Inconclusive;
    runs[3].summary.generator.limited = true;
    let world = world_with_history(&runs);

    let comparison = json_output(&world, "compare --output json");

    assert_eq!(comparison["before"], json!(runs[0].summary.job));
    assert_skipped(&comparison, &runs[1], "it failed");
    assert_skipped(&comparison, &runs[2], "it was inconclusive");
    assert_skipped(&comparison, &runs[3], "the load generator was the bottleneck");
}

#[test]
fn a_run_without_an_earlier_one_is_inconclusive() {
    let world = world_with_history(&good_runs(1));

    let shown = world.run(["results", "last", "--baseline"]);

    shown.refuses(115, &["to record the first baseline"]);
    assert!(shown.stdout.contains("there is no earlier run"), "{shown}");
}
