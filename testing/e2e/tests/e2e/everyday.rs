//! Everyday jobs against real servers, whose logs are the reference.

mod graphql;
mod grpc;
mod mcp;
mod recipes;
mod replay;
mod requests;
mod signing;
mod socketio;
mod teams;

use std::collections::BTreeMap;
use std::path::Path;

use hyperscale_testkit::{Ended, Process, WITHIN, World, outcomes, sums_up, until};
use serde_json::Value;

use crate::pages::node;

/// A server of `tests/servers`.
struct Server<'w> {
    world: &'w World,
    process: Process,
    url: String,
}

impl<'w> Server<'w> {
    fn start(world: &'w World, file: &str) -> Self {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/servers").join(file);
        let mut command = if file.ends_with(".py") { world.of("python3") } else { node(world) };
        let process = Process::start(command.arg(script));
        let url = format!("http://127.0.0.1:{}", process.announced("listening on"));
        Self { world, process, url }
    }

    /// Runs a test with this server as its target.
    fn run(&self, test: &str) -> Run {
        let file = self.world.write("test.yaml", format!("target: {}\n{test}", self.url));
        let (ended, summary) = self.world.run_test(&file, &[]);
        Run { ended, summary }
    }

    /// Runs steps, given in YAML without indentation, with `load`.
    fn run_steps(&self, load: &str, steps: &str) -> Run {
        let steps = steps.replace('\n', "\n      ");
        self.run(&format!("thresholds: [ failed.count == 0 ]\nworkflows:\n  w:\n    load: {load}\n    steps:\n      {steps}"))
    }

    fn lines(&self) -> Vec<String> {
        let log = std::fs::read_to_string(self.world.path("events.log")).unwrap_or_default();
        log.lines().map(str::to_owned).collect()
    }

    /// Asserts the number of times that the log has each of some lines.
    #[track_caller]
    fn has_logged(&self, wanted: &[(&str, usize)]) {
        let counts = || {
            let lines = self.lines();
            wanted
                .iter()
                .map(|(line, _)| (*line, lines.iter().filter(|it| it == line).count()))
                .collect::<Vec<_>>()
        };
        let is_complete = || counts().iter().zip(wanted).all(|(found, wanted)| found.1 >= wanted.1);
        until(&format!("the log has {wanted:?}, not {:?}", self.lines()), WITHIN, || {
            is_complete().then_some(())
        });
        assert_eq!(counts(), wanted);
    }
}

struct Run {
    ended: Ended,
    summary: Value,
}

impl Run {
    /// Asserts the exit code, and the outcomes of all steps, each as `STEP OUTCOME COUNT`.
    #[track_caller]
    fn expect(&self, code: i32, wanted: &[&str]) {
        let steps = self.summary["steps"].as_array().unwrap().iter();
        let found = steps.flat_map(|step| {
            let name = step["name"].as_str().unwrap().split_once('/').unwrap().1;
            outcomes(step)
                .into_iter()
                .map(move |(outcome, count)| format!("{name} {outcome} {count}"))
        });
        assert_eq!(found.collect::<Vec<_>>(), wanted, "{}", self.ended);
        self.ended.expect(code);
        sums_up(&self.summary);
    }

    /// Asserts that the summary has some words, wherever its lines break.
    #[track_caller]
    fn says(&self, words: &str) {
        let text = self.ended.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(words), "{words}: {}", self.ended);
    }

    /// The number of values of each metric.
    fn counts(&self) -> BTreeMap<&str, u64> {
        let metrics = self.summary["metrics"].as_array().unwrap().iter();
        let totals = metrics.filter(|metric| metric["tags"]["step"].is_null());
        totals
            .filter_map(|it| Some((it["name"].as_str()?, it["values"]["count"].as_u64()?)))
            .collect()
    }
}
