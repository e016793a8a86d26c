//! The files that earlier releases wrote (`tests/golden`), and how they are compared.

use std::fs::File;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use hyperscale_testkit::{World, assert_kept, read_json};
use serde_json::Value;

/// Data format 1.
pub(super) const FIRST: &str = "82e4026";
/// Data format 2.
pub(super) const SECOND: &str = "1349494";
/// Data format 3.
pub(super) const THIRD: &str = "0.2.0";
/// Data format 3 too, with more optional fields.
const FOURTH: &str = "ede3cb24";
/// Data format 3 too, with errors by cause and statistics by worker.
const FIFTH: &str = "c35b14ca";
/// Data format 3 too, with checkpoints of format 3.
pub(super) const SIXTH: &str = "checkpoints-3";
/// Data format 3 too, with a record of how each test was started.
pub(super) const SEVENTH: &str = "b5d4cd03";
/// Each release adds its own files to this list, and those of earlier releases never change.
pub(super) const RELEASES: [&str; 7] = [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH];

pub(super) fn file(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(release).join(name)
}

/// Unpacks the files of a release into a world, and returns that release's responses about them.
pub(super) fn unpack(world: &World, release: &str) -> Value {
    let archive = File::open(file(release, "files.tar.gz")).unwrap();
    tar::Archive::new(GzDecoder::new(archive)).unpack(world.path("")).unwrap();
    std::fs::copy(file(release, "hyperscale.toml"), world.path("hyperscale.toml")).unwrap();
    read_json(&file(release, "answers.json"))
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
