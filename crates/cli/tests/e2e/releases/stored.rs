//! This release opens the data of earlier releases without loss, and refuses that of later ones.

#[cfg(unix)]
mod nodes;

use std::fs;

use hyperscale_results::JobResult;
use hyperscale_testkit::{Receiver, World, assert_kept, read_json};
use serde_json::{Value, json};

use super::golden::{FIRST, RELEASES, SEVENTH, THIRD, assert_summary_kept, file, unpack};

#[test]
fn the_local_history_of_each_release_opens_whole() {
    for release in RELEASES {
        let world = World::new();
        let answers = unpack(&world, release);
        let runs = answers["local"].as_array().unwrap();
        let jobs: Vec<&str> = runs.iter().map(|run| run["job"].as_str().unwrap()).collect();

        for _ in 0..2 {
            let listed = world.run(["history", "--output", "json"]);
            listed.expect(0);
            let listed: Value = serde_json::from_str(&listed.stdout).unwrap();
            assert_kept(&json!([{ "job": jobs[1] }, { "job": jobs[0] }]), &listed, "history");
            if release != FIRST {
                assert_eq!(listed[1]["is_baseline"], true);
                assert_kept(&answers["local_history"], &listed, "history");
            }
        }
        for (old, job) in runs.iter().zip(&jobs) {
            let outs = "--out json=new.json --out html=r.html --out csv=r.csv --out junit=r.xml";
            let shown = world.run(["results", job].into_iter().chain(outs.split(' ')));
            shown.expect(0);
            assert_summary_kept(release, old, &read_json(&world.path("new.json")));
            for line in ["cart: count 20", "med 12 EUR", "sold: 40", "hit: 100", "min 5"] {
                assert!(shown.stdout.contains(line), "{release} lacks `{line}`: {shown}");
            }
        }
        world.run(["compare", jobs[0], jobs[1]]).expect(0);
    }
}

/// The archive has the history and the summaries of two runs, of a test file and of a script. Each
/// got values that begin with `made-up` from a `.env` file and from flags, and a server echoed them.
#[test]
fn stored_results_stop_showing_the_values_of_their_variables() {
    let world = World::new();
    let archive = fs::File::open(file(SEVENTH, "variables.tar.gz")).unwrap();
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(world.path("")).unwrap();

    for name in ["shop.json", "script.json"] {
        let old = read_json(&world.path(name));
        let outs = "--out json=new.json --out html=new.html --out markdown=new.md";
        let job = old["job"].as_str().unwrap();
        let shown = world.run(["results", job].into_iter().chain(outs.split(' ')));
        let compared = world.run(["compare", name, job]);

        let new = read_json(&world.path("new.json"));
        let all =
            format!("{shown}{compared}{new}{}{}", world.read("new.html"), world.read("new.md"));
        assert!(
            old.to_string().contains("made-up") && !all.contains("made-up"),
            "{shown}{compared}"
        );
        assert_eq!(new["test"]["variables"]["STRIPE_KEY"], "***");
        for field in ["name", "verdict", "totals", "latency_us"] {
            assert_kept(&old[field], &new[field], field);
        }
        assert_eq!(new["errors"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn percentiles_of_format_1_survive_the_new_buckets() {
    let answers = read_json(&file(FIRST, "answers.json"));
    let json = serde_json::to_vec(&answers["results"][1]).unwrap();

    let JobResult { summary, series, .. } = hyperscale_migrate::result_from_json(&json).unwrap();

    let steps = series.iter().flat_map(|point| &point.stats.steps);
    let mut latencies = steps.map(|(_, step)| step.latency.clone());
    let mut all = latencies.next().unwrap();
    latencies.for_each(|latency| all.merge(&latency));
    let (old, new) = (summary.latency_us, hyperscale_results::Latency::of(&all.to_dense()));
    assert_eq!(old.count, new.count);
    for (old, new) in [(old.p50, new.p50), (old.p90, new.p90), (old.p99, new.p99)] {
        assert!((new / old - 1.0).abs() < 0.005, "{old} µs became {new} µs");
    }
}

#[test]
fn a_damaged_result_of_format_1_is_named_and_does_not_hide_the_others() {
    let world = World::new();
    let answers = unpack(&world, FIRST);
    let name = format!("{}.json", answers["local"][0]["job"].as_str().unwrap());
    let path = world.path("state/hyperscale/results").join(&name);
    let whole = fs::read(&path).unwrap();
    fs::write(&path, &whole[..100]).unwrap();

    let listed = world.run(["history"]);

    listed.refuses(0, &["cannot import", &name]);
    assert_eq!(listed.stdout.lines().count(), 1, "{listed}");
    fs::write(&path, whole).unwrap();
    assert_eq!(world.run(["history"]).stdout.lines().count(), 2);
}

#[test]
fn a_run_of_format_1_is_a_baseline_for_the_same_test() {
    let world = World::new();
    let old = unpack(&world, FIRST)["local"][0]["job"].take();
    let stored = world.path(&format!("state/hyperscale/results/{}.json", old.as_str().unwrap()));
    let target = Receiver::start();
    let moved = fs::read_to_string(&stored).unwrap().replace("127.0.0.1:18080", &target.address);
    fs::write(&stored, moved).unwrap();
    let test = world.write("shop.yaml", read_json(&stored)["plan"]["source"].as_str().unwrap());

    let (_, new) = world.run_test(&test, &["--cores", "1"]);

    let compared = world.run(["compare", old.as_str().unwrap(), new["job"].as_str().unwrap()]);
    compared.expect(0);
    assert!(
        ![" differ", "only the ", "cores:"].iter().any(|note| compared.stdout.contains(note)),
        "{compared}"
    );
}

#[test]
fn a_result_of_a_later_release_is_refused_whatever_its_shape() {
    let mut same_shape = read_json(&file(THIRD, "answers.json"))["results"][0].take();
    (same_shape["format"], same_shape["written_by"]) = (9.into(), "9.1.0".into());

    for result in [same_shape, json!({ "format": 9, "written_by": "9.1.0" })] {
        let error = hyperscale_migrate::result_from_json(result.to_string().as_bytes());

        let error = error.unwrap_err().to_string();
        assert!(error.contains("result has format 9") && error.contains("9.1.0"), "{error}");
    }
}
