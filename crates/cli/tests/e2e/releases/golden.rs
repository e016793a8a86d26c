//! The files that earlier releases wrote (`tests/golden`), and how they are compared.

use std::path::{Path, PathBuf};

use hyperscale_testkit::{Control, Process, WITHIN, World, assert_kept, read_json};
use serde_json::Value;

/// Data format 1.
pub(super) const FIRST: &str = "82e4026";
/// Data format 2.
pub(super) const SECOND: &str = "1349494";
/// Data format 3.
pub(super) const THIRD: &str = "0.2.0";
/// Data format 3 too, with more optional fields.
const FOURTH: &str = "ede3cb24";
pub(super) const RELEASES: [&str; 4] = [FIRST, SECOND, THIRD, FOURTH];

pub(super) fn file(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(release).join(name)
}

/// Unpacks the files of a release into a world, and returns that release's responses about them.
pub(super) fn unpack(world: &World, release: &str) -> Value {
    let mut tar = world.of("tar");
    Process::start(tar.arg("-xzf").arg(file(release, "files.tar.gz"))).end(WITHIN).expect(0);
    std::fs::copy(file(release, "hyperscale.toml"), world.path("hyperscale.toml")).unwrap();
    read_json(&file(release, "answers.json"))
}

/// A node with the release's configuration, certificates, and data. It has no worker, so a job that
/// was running sends nothing to the port that its target had.
pub(super) fn serve(world: &World) -> Process {
    let words = "serve --config hyperscale.toml --roles gate,manager --api 127.0.0.1:0 \
                 --listen 127.0.0.1:0 --retention forever --history forever";
    world.start(words.split_whitespace())
}

pub(super) fn control(world: &World) -> Control {
    let process = serve(world);
    let nodes = process.announced("listening for nodes on ");
    let api = process.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    Control { process, nodes, api }
}

#[track_caller]
pub(super) fn assert_near(old: &Value, new: f64, path: &str) {
    let old = old.as_f64().unwrap();
    assert!((old - new).abs() <= old.abs() * 1e-8, "{path}: {old} became {new}");
}

/// A summary has all that the release had in it.
#[track_caller]
pub(super) fn assert_summary_kept(release: &str, old: &Value, new: &Value) {
    let mut old = old.clone();
    // Format 1 has times of thresholds in milliseconds, and no unit.
    let thresholds = old["thresholds"].as_array_mut().unwrap().iter_mut();
    for (old, new) in thresholds.zip(new["thresholds"].as_array().unwrap()) {
        if release == FIRST && old["expression"].as_str().unwrap().starts_with("latency") {
            assert_eq!(new["unit"], "seconds");
            assert_near(&old["value"], new["value"].as_f64().unwrap() * 1e3, "threshold");
            old["value"] = new["value"].clone();
        }
    }
    assert_kept(&old, new, "summary");
    // Earlier releases have these times in only one of two fields. This one must fill both.
    for step in new["steps"].as_array().unwrap() {
        for name in ["first_byte", "connect", "tls"] {
            let mut metrics = step["metrics"].as_array().unwrap().iter();
            let values = &metrics.find(|metric| metric["name"] == name).unwrap()["values"];
            let times = &step[format!("{name}_us")];
            assert_eq!(times["count"], values["count"].as_u64().unwrap_or(0), "{name} of {step}");
            for (field, aggregate) in [("mean", "avg"), ("p50", "med"), ("p99_9", "p99.9")] {
                assert_near(&times[field], values[aggregate].as_f64().unwrap_or(0.0) * 1e6, name);
            }
        }
    }
}

/// A result has all that the release had in it.
#[track_caller]
pub(super) fn assert_result_kept(release: &str, old: &Value, new: &Value) {
    assert_summary_kept(release, &old["summary"], &new["summary"]);
    for (name, value) in old.as_object().unwrap() {
        match name.as_str() {
            "summary" => {}
            "series" if release == FIRST => assert_series_converted(value, &new["series"]),
            "plan" if release == FIRST => {
                for name in ["name", "steps", "run", "source"] {
                    assert_kept(&value[name], &new["plan"][name], name);
                }
            }
            _ => assert_kept(value, &new[name], name),
        }
    }
    let windows = new["charts"]["windows"].as_array().unwrap().iter();
    let cells = windows.flat_map(|window| window["cells"].as_array().unwrap());
    let charted: u64 = cells.map(|cell| cell["requests"].as_u64().unwrap()).sum();
    assert_eq!(charted, old["summary"]["totals"]["requests"], "requests in the charts");
}

/// Format 1 lists outcomes by position, and has histograms with other buckets.
fn assert_series_converted(old: &Value, new: &Value) {
    let list = |value: &Value| value.as_array().unwrap().clone();
    let counted = |pairs: &Value| list(pairs).iter().map(|p| p[1].as_u64().unwrap()).sum::<u64>();
    assert_eq!(list(old).len(), list(new).len());
    for (old, new) in list(old).iter().zip(&list(new)) {
        for name in ["at_ms", "length_ms", "vus", "busiest_core"] {
            assert_eq!(old[name], new[name], "{name}");
        }
        let (old, new) = (&old["figures"], &new["figures"]);
        for name in ["checks", "iterations", "iterations_cut", "dropped", "dropped_late"] {
            assert_eq!(old[name], new[name], "{name}");
        }
        assert_eq!(list(&old["metrics"]).len(), list(&new["series"]).len());
        assert_eq!(list(&old["steps"]).len(), list(&new["steps"]).len());
        for (old, new) in list(&old["steps"]).iter().zip(&list(&new["steps"])) {
            assert_eq!(old[0], new[0], "index of the step");
            let (old, new) = (&old[1], &new[1]);
            for name in ["statuses", "retries", "bytes_in", "bytes_out"] {
                assert_eq!(old[name], new[name], "{name}");
            }
            for (position, name) in [(0, "ok"), (2, "http_4xx"), (11, "cancelled")] {
                let found = list(&new["outcomes"]).into_iter().find(|pair| pair[0] == name);
                assert_eq!(old["outcomes"][position], found.map_or(0.into(), |p| p[1].clone()));
            }
            for name in ["latency", "service_time", "first_byte", "connect", "tls"] {
                assert_eq!(counted(&old[name][0]), counted(&new[name][0]), "samples of {name}");
                (1..=3).for_each(|at| assert_eq!(old[name][at], new[name][at][1], "{name}"));
            }
        }
    }
}
