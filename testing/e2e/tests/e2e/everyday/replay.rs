//! Replays of logs. `HYPERSCALE_E2E=long cargo test --release -p hyperscale-e2e --test e2e
//! everyday::replay -- --nocapture --test-threads 1` replays 100,000 lines, and prints their timing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{SplitMix, calendar};
use hyperscale_testkit::{Recorder, SmallCluster, World, adds_up, is_long, missing, outcomes};

const SPEED: u64 = 10;

/// Imports a log with bursts and a silence, in which line `n` has the path `/items/n`. Returns the
/// time of each line after the first, in milliseconds.
fn import_log(world: &World, url: &str, (lines, seconds): (u64, u64)) -> Vec<u64> {
    let mut random = SplitMix::new(54);
    let mut time = |n: u64| match (n, random.below(seconds * 1_000)) {
        (0, _) => 0,
        (_, time) if time / 1_000 % 20 >= 15 => time - 10_000,
        (_, time) => time,
    };
    let times: Vec<u64> = (0..lines).map(&mut time).collect();
    let line = |(n, time): (usize, &u64)| {
        let time = calendar::format(1_780_000_000_000 + time.cast_signed(), "%d/%b/%Y:%T.%L +0000");
        format!("10.0.0.1 - - [{time}] \"GET /items/{n} HTTP/1.1\" 200 2 \"-\" \"curl\"\n")
    };
    world.write("access.log", times.iter().enumerate().map(line).collect::<String>());
    world.run(["import", "access.log", "-o", "test.yaml", "--replay", "--target", url]).expect(0);
    let plan = world.run(["plan", "test.yaml", "--output", "json"]);
    let plan: serde_json::Value = serde_json::from_str(&plan.stdout).unwrap();
    assert_eq!(plan["requests"], serde_json::json!({ "count": lines, "exact": true }));
    let test = std::fs::read_to_string(world.path("test.yaml")).unwrap();
    world.write("test.yaml", test.replace("speed: 1", &format!("speed: {SPEED}")));
    times
}

#[test]
fn the_target_gets_each_line_once_and_none_before_its_time() {
    for workers in [1, 3] {
        let (world, server) = (World::quiet(), Recorder::start());
        let times =
            import_log(&world, &server.url, if is_long() { (100_000, 500) } else { (600, 40) });
        let cluster = SmallCluster::start(&world, workers);

        let (ended, summary) = cluster.watch(&cluster.submit(&world.path("test.yaml")));

        ended.expect(0);
        adds_up(&summary);
        let requests = server.requests();
        let line_of = |path: &str| path.strip_prefix("/items/").unwrap().parse::<usize>().unwrap();
        let lines: BTreeSet<usize> = requests.iter().map(|(_, path)| line_of(path)).collect();
        assert_eq!((requests.len(), lines.len()), (times.len(), times.len()), "{ended}");
        assert_eq!(outcomes(&summary), [("ok".to_owned(), times.len() as u64)].into());
        // When the load began, if each request had been on time.
        let began = requests
            .iter()
            .map(|(at, path)| *at - Duration::from_micros(times[line_of(path)] * 1_000 / SPEED));
        let mut began: Vec<_> = began.collect();
        began.sort_unstable();
        let late = |share: usize| began[(began.len() - 1) * share / 1_000] - began[0];
        let on_time = began.partition_point(|it| *it - began[0] <= Duration::from_millis(10));
        println!(
            "{workers} workers: {on_time} of {} within 10 ms; p50 {:?}, p99 {:?}, max {:?}",
            began.len(),
            late(500),
            late(990),
            late(1_000)
        );
        // Any other timing, such as the average rate, is off by a second or more.
        assert!(late(500) < Duration::from_millis(400), "{:?}", late(500));
    }
}

/// Rows of 30 overlapping sessions, not in the order of their times.
fn with_sessions(world: &World, url: &str, seconds: u64) -> usize {
    let row = |n: u64| format!("{},s{},{}\n", n * seconds * 1_000 / 600, n % 30, n / 30);
    world.write("log.csv", format!("time,user,n\n{}", (0..600).rev().map(row).collect::<String>()));
    world.write("test.yaml", format!(
        "target: {url}\ndata: {{ log: {{ csv: log.csv }} }}\nworkflows:\n  w:\n    load: {{ replay: log, unit: ms, session: user }}\n    \
         steps: [ {{ get: \"/${{log.user}}/${{log.n}}/${{vu.id}}\" }} ]\n"
    ));
    600
}

/// The rows of each session as the target got them, each with its VU.
fn sessions(server: &Recorder) -> BTreeMap<String, Vec<(u64, u64)>> {
    let mut sessions = BTreeMap::<_, Vec<_>>::new();
    for path in server.paths() {
        let ["", user, n, vu] = path.split('/').collect::<Vec<_>>()[..] else { panic!("{path}") };
        sessions
            .entry(user.to_owned())
            .or_default()
            .push((n.parse().unwrap(), vu.parse().unwrap()));
    }
    sessions
}

#[test]
fn each_session_stays_on_one_vu_and_in_order_while_the_target_stalls() {
    let (world, server) = (World::new(), Recorder::start());
    let rows = with_sessions(&world, &server.url, 4);
    let cluster = SmallCluster::start(&world, 3);

    let job = cluster.submit(&world.path("test.yaml"));
    server.until_count("/", 100);
    server.stall(true);
    hyperscale_testkit::pass(Duration::from_secs(1));
    server.stall(false);
    let (ended, summary) = cluster.watch(&job);

    ended.expect(0);
    assert_eq!(server.count("/"), rows, "{ended}");
    let sessions = sessions(&server);
    for rows in sessions.values() {
        assert_eq!(*rows, (0..20).map(|n| (n, rows[0].1)).collect::<Vec<_>>());
    }
    assert_eq!(sessions.values().map(|rows| rows[0].1).collect::<BTreeSet<_>>().len(), 30);
    // Those that waited for their session are as late as their users would have been.
    assert!(summary["latency_us"]["p90"].as_f64() > Some(2e5), "{ended}");
}

#[test]
fn a_lost_worker_costs_rows_that_are_counted_and_never_sent_twice() {
    let world = World::new();
    let server = Recorder::start();
    let rows = with_sessions(&world, &server.url, 12);
    let mut cluster = SmallCluster::start(&world, 3);

    let job = cluster.submit(&world.path("test.yaml"));
    server.until_count("/", 100);
    cluster.workers[0].kill();
    let (ended, summary) = cluster.watch(&job);

    adds_up(&summary);
    for rows in sessions(&server).values() {
        assert!(rows.is_sorted_by(|a, b| a.0 < b.0), "{rows:?}");
        assert_eq!(rows.last().unwrap().0, 19, "{rows:?}: {ended}");
    }

    let account = &summary["account"][0];
    let received = server.count("/") as f64;
    let done = account["done"].as_f64().unwrap();
    assert_eq!(account["planned"].as_f64(), Some(rows as f64), "{account}");
    assert!(done <= received && done > received / 2.0, "{received}: {account}");

    let gaps = summary["gaps"].as_array().unwrap();
    let in_gaps: f64 = gaps.iter().filter_map(|gap| gap["starts"].as_f64()).sum();
    assert!((in_gaps - missing(account, "worker_lost")).abs() < 0.5, "{ended}");
    assert!(missing(account, "unexplained") < 0.5, "{account}");
}
