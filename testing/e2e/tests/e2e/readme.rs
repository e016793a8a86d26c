//! The commands of the README and of the tutorials work, in their order, from an empty directory.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::Duration;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};

use crate::playground::claim_the_default_port;

const README: &str = include_str!("../../../../README.md");

/// A first session with a cluster, in the form of a page.
const PLAYGROUND_SESSION: &str = "
```yaml
# two.yaml
target: http://127.0.0.1:8080
workflows:
  shop:
    load: { rate: 200/s, duration: 40s, max_vus: 2000 }
    steps: [ { get: / } ]
thresholds: [ latency.p90 < 500ms ]
run: { datacenters: all, max_missing: 10% }
```

```sh
hyperscale target &
hyperscale playground --gates 3 --datacenters 2 --managers 3 --workers 2 &
JOB=$(hyperscale submit two.yaml --workers 2)
sleep 10
hyperscale playground kill dc-1-worker-0
hyperscale playground kill dc-0-manager-1
hyperscale watch $JOB
```
";

/// The blocks of a page, each with the words after its fence.
pub(crate) fn blocks(page: &str) -> Vec<(&str, &str)> {
    let fenced = page.split("\n```").skip(1).step_by(2);
    fenced.map(|block| block.split_once('\n').unwrap()).collect()
}

/// What a background command prints when the next one can follow.
fn is_ready(command: &str) -> &'static str {
    match command.split_whitespace().nth(1) {
        Some("target") => "listening on",
        Some("playground") => "ready:",
        other => panic!("when is {other:?} ready?"),
    }
}

#[test]
fn ci_calls_the_test_command_of_the_readme() {
    let of_repository = blocks(README).into_iter().filter(|(kind, _)| *kind == "sh repository");
    let lines = of_repository.flat_map(|(_, text)| text.lines());
    let mut commands = lines.map(|line| line.split('#').next().unwrap().trim());
    let command = commands.find(|command| command.starts_with("cargo test")).unwrap();

    let stages = include_str!("../../../../.ci/stages");
    assert!(
        stages.contains(&format!("stage_tests() {{\n    {command} --no-fail-fast\n")),
        "{command}"
    );
}

/// Saves a block under the name in its first line, which is a comment.
pub(crate) fn save(world: &World, block: &str) -> PathBuf {
    world.write(block.lines().next().unwrap().trim_start_matches(['#', '/', ' ']), block)
}

/// Saves the files of a page, and starts its commands, with a target on a port of this test. The
/// output of a background command goes to `target.log` or `playground.log`.
fn follow(world: &World, page: &str) -> Process {
    let address = free_addresses(1).remove(0);
    let page = page.replace("127.0.0.1:8080", &address);
    let mut script = "set -eu\ntrap 'kill $(jobs -p); wait' EXIT\n".to_owned();
    for (kind, text) in blocks(&page) {
        match kind {
            "yaml" | "js" => drop(save(world, text)),
            "sh" => {
                for command in text.lines().map(|line| line.split(" #").next().unwrap().trim()) {
                    let Some(started) = command.strip_suffix(" &") else {
                        script += &format!("{command}\n");
                        continue;
                    };
                    let log = format!("{}.log", started.split(' ').nth(1).unwrap());
                    script += &format!(
                        "{started} > {log} 2>&1 &\n\
                         until grep -qs '{}' {log}; do kill -0 $!; sleep 0.1; done\n",
                        is_ready(started)
                    );
                }
            }
            // The build commands have run before this test, and `testing/manual` checks `text`.
            "sh repository" | "text" => {}
            other => panic!("a block of {other:?}"),
        }
    }
    symlink(crate::HYPERSCALE, world.path("hyperscale")).unwrap();
    let mut shell = world.of("bash");
    let path = std::env::var("PATH").unwrap();
    shell.args(["-c", &script]).env("PATH", format!("{}:{path}", world.path("").display()));
    Process::start(shell.env("HYPERSCALE_TARGET_LISTEN", address))
}

#[track_caller]
fn expect_printed(running: Process, all: &[&str]) {
    let ended = running.end(Duration::from_secs(240));

    ended.expect(0);
    for words in all {
        assert!(ended.stdout.contains(words), "no {words:?}: {ended}");
    }
}

#[test]
fn the_readme_works_from_an_empty_directory() {
    // It has a threshold on latency.
    let world = World::quiet();

    let running = follow(&world, README);

    expect_printed(running, &["PASSED", "✓ is 200"]);
    assert!(world.path("report.html").exists());
}

#[test]
fn a_job_on_the_playground_survives_the_loss_of_a_worker_and_a_manager() {
    // The lost worker costs up to 7 % of the load, so further delays could make it inconclusive.
    let world = World::quiet();

    // Its commands name no gate.
    let claim = claim_the_default_port();
    let running = follow(&world, PLAYGROUND_SESSION);
    until("the playground", 2 * WITHIN, || {
        let log = std::fs::read_to_string(world.path("playground.log")).ok()?;
        log.contains("ready:").then_some(())
    });
    drop(claim);

    expect_printed(running, &["PASSED", "was lost"]);
}

#[test]
fn the_first_test_works_as_written() {
    // It has a threshold on latency.
    let world = World::quiet();

    let running = follow(&world, include_str!("../../../../docs/start/first-test.md"));

    expect_printed(running, &["valid", "HTTP/1.1 200", "PASSED", "requests: 200 and 400"]);
}

#[needs("jq")]
#[test]
fn the_skill_for_agents_works_as_written() {
    // It has a threshold on latency.
    let world = World::quiet();

    let running = follow(&world, include_str!("../../../../skills/hyperscale/SKILL.md"));

    let fields = [r#""verdict": "passed""#, r#""generator_limited": false"#, r#""failed": 0"#];
    expect_printed(running, &[&["HTTP/1.1 200", r#""unit": "seconds""#][..], &fields].concat());
}
