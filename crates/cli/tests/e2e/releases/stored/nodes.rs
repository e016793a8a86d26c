//! The data directories, configurations, and plans that the nodes of a cluster read.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use hyperscale_plan::PLAN_FORMAT;
use hyperscale_testkit::{
    Control, Process, Receiver, WITHIN, World, assert_kept, get_json, http, now, read_json, until,
};
use redb::ReadableTable as _;
use serde_json::{Value, json};

use crate::releases::golden::{
    FIRST, RELEASES, SECOND, SIXTH, THIRD, assert_summary_kept, file, unpack,
};

/// A node with the release's configuration, certificates, and data, and without a worker.
fn serve(world: &World) -> Process {
    let words = "serve --config hyperscale.toml --roles gate,manager --api 127.0.0.1:0 \
                 --listen 127.0.0.1:0 --retention forever --history forever";
    world.start(words.split_whitespace())
}

fn control(world: &World) -> Control {
    let process = serve(world);
    let nodes = process.announced("listening for nodes on ");
    let api = process.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    Control { process, nodes, api }
}

/// A result has all that the release had in it.
#[track_caller]
fn assert_result_kept(release: &str, old: &Value, new: &Value) {
    assert_summary_kept(release, &old["summary"], &new["summary"]);
    for (name, value) in old.as_object().unwrap() {
        match name.as_str() {
            "summary" => {}
            // No release had this field. Its content belongs to the summary.
            "stages" if release == SIXTH => {}
            "series" if release == FIRST => assert_series_converted(value, &new["series"]),
            "plan" if release == FIRST => {
                for name in ["name", "steps", "run", "source"] {
                    assert_kept(&value[name], &new["plan"][name], name);
                }
            }
            "plan" => {
                let mut plan = value.clone();
                plan["format"] = PLAN_FORMAT.into();
                assert_kept(&plan, &new["plan"], name);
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

fn job_of(result: &Value) -> &str {
    result["summary"]["job"].as_str().unwrap()
}

/// Asserts that the gate has every job, metric, note, and baseline of the release.
fn assert_complete(release: &str, answers: &Value, gate: &Control) {
    let old_jobs = answers["jobs"].as_array().unwrap();
    let jobs = until("the jobs of the ledger", WITHIN, || {
        let jobs = get_json(&gate.api, "/api/v1/jobs")?.as_array()?.clone();
        let ended = jobs.iter().filter(|job| job["state"]["state"] == "ended");
        (jobs.len() == old_jobs.len() && ended.count() >= old_jobs.len() - 1).then_some(jobs)
    });
    for old in old_jobs.iter().filter(|job| job["job"] != answers["running"]) {
        assert_kept(old, jobs.iter().find(|new| new["job"] == old["job"]).unwrap(), "job");
    }
    let history = gate.get("/history");
    let run =
        |job: &Value| history["runs"].as_array().unwrap().iter().find(|run| run["job"] == *job);
    let results = answers["results"].as_array().unwrap();
    assert_eq!(results.len(), 4);
    for old in results {
        assert_result_kept(release, old, &gate.get(&format!("/jobs/{}/results", job_of(old))));
        let summary = &old["summary"];
        assert_eq!(run(&summary["job"]).unwrap()["requests"], summary["totals"]["requests"]);
    }
    if release == FIRST {
        return; // It has no history, notes, or baselines.
    }
    let old_runs = answers["history"]["runs"].as_array().unwrap();
    assert_eq!(old_runs.iter().filter(|run| run["is_baseline"] == true).count(), 1);
    old_runs.iter().for_each(|old| assert_kept(old, run(&old["job"]).unwrap(), "run"));
    let (job, note) = answers["notes"].as_object().unwrap().iter().next().unwrap();
    let (_, events) = http(&gate.api, "GET", &format!("/api/v1/jobs/{job}/events?charts"), &[], "");
    let note_event = events.lines().find(|line| line.contains(note["text"].as_str().unwrap()));
    assert!(
        note_event.is_some_and(|line| line.contains(&format!("\"at_ms\":{}", note["at_ms"]))),
        "{events}"
    );
}

fn format_of(world: &World, role: &str) -> Value {
    read_json(&world.path(&format!("data/{role}.json")))["format"].clone()
}

#[test]
fn the_data_directory_of_each_release_opens_whole_and_takes_new_jobs() {
    for release in RELEASES {
        let world = World::new();
        let answers = unpack(&world, release);
        let identity = read_json(&world.path("data/gate.json"));

        let gate = control(&world);

        assert_complete(release, &answers, &gate);
        let migrated = read_json(&world.path("data/gate.json"));
        assert_eq!(migrated["node"], identity["node"]);
        assert_eq!(migrated.get("home"), None, "earlier releases would start, and change files");
        assert_eq!([format_of(&world, "gate"), format_of(&world, "manager")], [3, 3]);
        let running = answers["running"].as_str().unwrap();
        let summary = world.summary(&gate, running);
        assert_eq!((&summary["status"], &summary["partial"]), (&json!("failed"), &json!(true)));
        let cause = summary["cause"].as_str().unwrap();
        assert!(cause.contains("still running when the gate was upgraded"), "{release}: {cause}");
        if release != FIRST {
            let requests = summary["totals"]["requests"].as_u64().unwrap();
            assert!((10..=60).contains(&requests), "its checkpoint had {requests} of 50 requests");
        }

        // The release's authority still issues certificates, and they work with the old ones.
        let issue = "cert node --ca ca --out new --roles worker --datacenter eu --cluster golden";
        world.run(issue.split(' ')).expect(0);
        let join = "worker --certs new --cluster golden --environment staging --datacenter eu";
        let _worker = world.start(join.split(' ').chain(["--cores", "1", "--join", &gate.nodes]));
        gate.until_free(1);
        let target = world.target();
        let test = "workflows: { w: { load: { vus: 1, iterations: 7 }, steps: [ { get: / } ] } }";
        let test = world.write("new.yaml", format!("target: {}\n{test}", target.url("")));
        let job = world.submit(&gate, &test);
        assert_eq!(world.summary(&gate, &job)["totals"]["requests"], 7);
        assert_eq!(target.counted().requests, 7);
    }
}

#[test]
fn a_migration_that_is_killed_at_any_step_is_completed_by_the_next_start() {
    kill_migration_at_each_step(FIRST);
}

#[test]
fn a_killed_migration_from_the_second_format_is_completed_too() {
    kill_migration_at_each_step(SECOND);
}

fn kill_migration_at_each_step(release: &'static str) {
    let steps = [
        "gate.redb.new",
        "gate.redb",
        "gate.json",
        "history.db-wal",
        "manager.redb.new",
        "manager.redb",
    ];
    for step in steps {
        let world = World::new();
        let answers = unpack(&world, release);
        // Each step creates or replaces its file, or writes to it.
        let look = |name: &str| {
            fs::metadata(world.path("data").join(name)).ok().map(|file| (file.ino(), file.len()))
        };
        let (before, last, limit) = (look(step), look("manager.json"), now() + WITHIN);
        let mut node = serve(&world);
        while look(step) == before && look("manager.json") == last {
            assert!(now() < limit, "{release}: no migration: {}", node.stderr.text());
            std::thread::yield_now();
        }
        node.kill();

        assert_complete(release, &answers, &control(&world));
        assert_eq!([format_of(&world, "gate"), format_of(&world, "manager")], [3, 3]);
    }
}

#[test]
fn a_gate_that_is_killed_while_it_creates_its_checkpoints_starts_again() {
    for name in ["checkpoints.redb", "checkpoints.redb.new"] {
        let world = World::new();
        let answers = unpack(&world, THIRD);
        fs::remove_file(world.path("data/checkpoints.redb")).unwrap();
        let has_bytes =
            |name| fs::metadata(world.path("data").join(name)).is_ok_and(|f| f.len() > 0);
        let (mut node, limit) = (serve(&world), now() + WITHIN);
        while !has_bytes(name) && !has_bytes("checkpoints.redb") {
            assert!(now() < limit, "no checkpoints: {}", node.stderr.text());
            std::thread::yield_now();
        }
        node.kill();

        assert_complete(THIRD, &answers, &control(&world));
    }
}

#[test]
fn a_migration_that_fails_changes_nothing() {
    let world = World::new();
    let answers = unpack(&world, SECOND);
    let (key, identity) = (world.path("data/secret.key"), read_json(&world.path("data/gate.json")));
    let right = fs::read(&key).unwrap();
    fs::write(&key, [7; 32]).unwrap();

    serve(&world).end(WITHIN).refuses(113, &["cannot migrate the ledger", "secret.key"]);

    assert_eq!(read_json(&world.path("data/gate.json")), identity);
    fs::write(&key, right).unwrap();
    assert_complete(SECOND, &answers, &control(&world));
}

#[test]
fn the_configuration_of_each_release_gives_the_same_settings() {
    for release in RELEASES {
        let world = World::new();
        let answers = unpack(&world, release);

        let shown = world.run(["serve", "--config", "hyperscale.toml", "--print-config"]);

        shown.expect(0);
        let from_file = |text: &str| -> Vec<String> {
            let lines = text
                .lines()
                .filter(|line| line.contains(" = ") && line.contains("hyperscale.toml"));
            lines.map(|line| line.split('#').next().unwrap().trim().to_owned()).collect()
        };
        let old = from_file(answers["settings"].as_str().unwrap());
        assert_eq!(old.len(), 11, "{old:?}");
        assert_eq!(from_file(&shown.stdout), old);
    }
}

#[test]
fn the_converted_plan_of_each_release_describes_what_that_release_sent() {
    let world = World::new();
    let (gate, _workers) = world.system(1);
    for release in RELEASES {
        let target = Receiver::start();
        let submission = fs::read_to_string(file(release, "submission.json")).unwrap();
        let submission = submission.replace("127.0.0.1:18080", &target.address);
        let mut submission: Value = serde_json::from_str(&submission).unwrap();

        let plan = hyperscale_migrate::plan(submission["plan"].to_string().as_bytes()).unwrap();
        submission["plan"] = serde_json::to_value(plan).unwrap();
        let (status, accepted) =
            http(&gate.api, "POST", "/api/v1/jobs", &[], &submission.to_string());

        assert_eq!(status, 201, "{release}: {accepted}");
        let accepted: Value = serde_json::from_str(&accepted).unwrap();
        let summary = world.summary(&gate, accepted["job"].as_str().unwrap());
        let old = &read_json(&file(release, "answers.json"))["results"][0]["summary"];
        assert_eq!(summary["verdict"], old["verdict"]);
        for index in 0..2 {
            assert_eq!(summary["thresholds"][index]["passed"], old["thresholds"][index]["passed"]);
        }
        let sent = target.received().into_iter().map(|request| {
            let body: String = request.body.iter().map(|byte| format!("{byte:02x}")).collect();
            json!({ "line": request.line, "headers": request.headers, "body": body })
        });
        assert_kept(&read_json(&file(release, "requests.json")), &sent.collect(), release);
    }
}

#[test]
fn a_client_of_another_release_is_refused_whatever_the_shape_of_its_plan() {
    let world = World::new();
    let gate = world.control();
    let earlier =
        RELEASES.map(|release| (read_json(&file(release, "submission.json")), "an earlier"));
    let later = (json!({ "key": "k", "plan": { "format": 9, "flows": [] } }), "a later");

    for (submission, age) in earlier.into_iter().chain([later]) {
        let (status, problem) =
            http(&gate.api, "POST", "/api/v1/jobs", &[], &submission.to_string());

        assert_eq!(status, 422, "{problem}");
        assert!(problem.contains(&format!("this client is of {age} release")), "{problem}");
    }

    let header = [("hyperscale-plan-format", "9")];
    let (status, problem) = http(&gate.api, "GET", "/api/v1/jobs", &header, "");
    assert!(status == 422 && problem.contains("upgrade the cluster"), "{problem}");
}

#[test]
fn files_of_a_later_release_are_refused_with_the_release_that_they_need() {
    let identity = |world: &World| {
        let later = json!({ "format": 9, "written_by": "9.1.0", "all": "else is new" });
        world.write("data/gate.json", later.to_string());
    };
    let ledger = |world: &World| {
        let database = redb::Database::open(world.path("data/manager.redb")).unwrap();
        let change = database.begin_write().unwrap();
        let table = redb::TableDefinition::<(), (u32, &str)>::new("format");
        change.open_table(table).unwrap().insert((), (9, "9.1.0")).unwrap();
        change.commit().unwrap();
    };
    let history = |world: &World| {
        let history = rusqlite::Connection::open(world.path("data/history.db")).unwrap();
        let later = "PRAGMA user_version = 9; UPDATE format SET written_by = '9.1.0'";
        history.execute_batch(later).unwrap();
    };
    let changes =
        [("gate.json", identity as fn(&World)), ("manager.redb", ledger), ("history.db", history)];
    for (name, change) in changes {
        let world = World::new().with_foreign_history();
        unpack(&world, THIRD);
        change(&world);

        for _ in 0..2 {
            let ended = serve(&world).end(WITHIN);
            ended.refuses(113, &[name, "has format 9", "use Hyperscale 9.1.0 or later"]);
        }
    }
}

#[test]
fn a_node_stops_at_a_committed_entry_that_it_cannot_read() {
    for (role, known, unknown) in
        [("gate", "JobEnded", "JobFaded"), ("manager", "PartEnded", "PartFaded")]
    {
        let world = World::new();
        // Its entries are not encrypted.
        unpack(&world, FIRST);
        let database = redb::Database::open(world.path(&format!("data/{role}.redb"))).unwrap();
        let change = database.begin_write().unwrap();
        let entries = redb::TableDefinition::<u64, &[u8]>::new("entries");
        let mut entries = change.open_table(entries).unwrap();
        let found = entries.iter().unwrap().map(Result::unwrap).find_map(|(index, entry)| {
            let at =
                entry.value().windows(known.len()).position(|part| part == known.as_bytes())?;
            Some((index.value(), entry.value().to_vec(), at))
        });
        let (index, mut entry, at) = found.unwrap();
        entry[at..at + known.len()].copy_from_slice(unknown.as_bytes());
        entries.insert(index, entry.as_slice()).unwrap();
        drop(entries);
        change.commit().unwrap();
        drop(database);

        for _ in 0..2 {
            let ended = serve(&world).end(WITHIN);
            ended.refuses(113, &[&format!("cannot read entry {index} of the ledger"), unknown]);
        }
    }
}
