//! Every command that ends a run gives the same conclusion, and so does each of its reports.

use hyperscale_testkit::{Control, Ended, World, read_json};

/// A test file's name and text, the first word of its headline, its outcome in the history, and its exit code.
type Case = (&'static str, String, &'static str, &'static str, i32);

fn cases(url: &str) -> Vec<Case> {
    let yaml = |step: &str, more: &str| {
        format!(
            "target: {url}
workflows:
  main:
    load: {{ vus: 1, iterations: 2 }}
    steps: [ {step} ]
{more}"
        )
    };
    let script = |body: &str| {
        format!(
            "import http from 'k6/http';
import exec from 'k6/execution';
export default function () {{ http.get('{url}/json'); {body} }}"
        )
    };
    let passes = "thresholds: [ failed < 1% ]";
    let skips_load = yaml("get: /json, pause: 1s", passes)
        .replace("iterations: 2", "iterations: 50, max_duration: 1s");

    vec![
        ("passed.yaml", yaml("get: /json", passes), "PASSED", "passed", 0),
        ("finished.yaml", yaml("get: /json", ""), "DONE", "finished", 0),
        ("failed.yaml", yaml("get: /json, get: /status/500", passes), "FAILED", "failed", 99),
        ("inconclusive.yaml", skips_load, "INCONCLUSIVE", "inconclusive", 115),
        ("aborted.js", script("exec.test.abort();"), "FAILED", "failed", 108),
        ("marked.js", script("exec.test.fail();"), "FAILED", "failed", 110),
    ]
}

fn run_with_files(world: &World, words: &[&str]) -> Ended {
    world.run(words.iter().chain(&["--out", "json=summary.json", "--out", "junit=junit.xml"]))
}

/// Checks the exit code, the headline, and the files of a command. Returns the ID of its job.
fn expect_conclusion(world: &World, ended: &Ended, (file, _, word, _, code): &Case) -> String {
    let summary = read_json(&world.path("summary.json"));
    let junit = std::fs::read_to_string(world.path("junit.xml")).unwrap();
    let is_success = summary["status"] == "completed"
        && matches!(summary["verdict"].as_str(), Some("passed" | "not_judged"));

    ended.expect(*code);
    assert!(ended.stdout.starts_with(word), "{file}: {ended}");
    assert_eq!(is_success, *code == 0, "{file}: {summary}");
    assert_eq!(
        junit.contains("<failure") || junit.contains("<error"),
        *code != 0,
        "{file}: {junit}"
    );
    summary["job"].as_str().unwrap().to_owned()
}

fn outcome_at_gate(control: &Control, job: &str) -> String {
    let history = control.get("/history");
    let run = history["runs"].as_array().unwrap().iter().find(|run| run["job"] == job).unwrap();
    run["outcome"].as_str().unwrap().to_owned()
}

#[test]
fn the_local_commands_agree_on_each_conclusion() {
    let world = World::new();
    let target = world.target();
    let cases = cases(&target.url(""));
    let (_, passing_test, ..) = &cases[0];
    world.write("first-of-suite.yaml", passing_test);

    for case in &cases {
        let (file, text, _, outcome, code) = case;
        world.write(file, text);

        let ended = run_with_files(&world, &["run", file, "--quiet"]);
        let job = expect_conclusion(&world, &ended, case);

        expect_conclusion(&world, &run_with_files(&world, &["results", &job]), case);
        let history = world.run(["history", "--last", "1"]);
        assert!(history.stdout.contains(outcome), "{history}");
        world.run(["run", "first-of-suite.yaml", file, "--quiet"]).expect(*code);
        if file.contains(".js") {
            world.run(["k6", "run", file]).expect(*code);
        }
    }
}

#[test]
fn the_commands_of_a_cluster_agree_on_each_conclusion() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    let gate = format!("--gate={}", control.api);

    for case in cases(&target.url("")) {
        let (file, text, word, outcome, _) = &case;
        world.write(file, text);

        let submitted = run_with_files(&world, &["submit", file, "--watch", "--quiet", &gate]);
        let job = expect_conclusion(&world, &submitted, &case);

        for command in ["watch", "results"] {
            expect_conclusion(&world, &run_with_files(&world, &[command, &job, &gate]), &case);
        }
        assert_eq!(outcome_at_gate(&control, &job), *outcome, "{file}");
        let (_, page) = hyperscale_testkit::http(
            &control.api,
            "GET",
            &format!("/api/v1/jobs/{job}/report"),
            &[],
            "",
        );
        assert!(page.contains(&format!("{word}: ")), "{file}");
    }
}
