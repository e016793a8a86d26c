//! SQLite, Redis, MongoDB, and receivers that require AWS signatures get the metrics of the
//! summary.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::path::Path;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Ended, Process, Receiver, WITHIN, World, free_addresses, read_json, until,
};
use serde_json::Value;

/// 40 requests, 20 checks, and 40 orders, over more than one second.
const TEST: &str = r#"
name: "O'Reilly \"ü\""
labels: { a.b: dot }
metrics: { orders: counter }
workflows:
  w:
    load: { vus: 2, iterations: 10 }
    steps:
      - get: /
      - { name: "it's", get: /status/503, tags: { area: write }, check: [ status == 503 ] }
      - record: { orders: 2 }
      - pause: 150ms
"#;

const AWS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "tester"),
    ("AWS_SECRET_ACCESS_KEY", "se/cret12"),
    ("AWS_REGION", "us-east-1"),
];

fn run(world: &World, outputs: &[String], variables: &[(&str, &str)]) -> Ended {
    let target = world.target();
    world.write("test.yaml", format!("target: {}{TEST}", target.url("")));
    let mut command = world.command();
    command.args(["run", "test.yaml", "--out=json=summary.json"]).envs(variables.iter().copied());
    command.args(outputs.iter().map(|output| format!("--out={output}")));
    let ended = Process::start(&mut command).end(WITHIN);
    // The callers check which outputs have lost metrics.
    ended.expect(if ended.stderr.contains("did not") { 113 } else { 0 });
    assert_eq!(read_json(&world.path("summary.json"))["totals"]["requests"], 40);
    ended
}

/// Asserts that each failed output reports its reason, and that no password is shown.
#[track_caller]
fn assert_undelivered(ended: &Ended, reasons: &[&str]) {
    let lines: Vec<&str> = ended.stderr.lines().filter(|line| line.contains("did not")).collect();
    assert_eq!(lines.len(), reasons.len(), "{ended}");
    assert!(lines.iter().zip(reasons).all(|(line, why)| line.contains(why)), "{ended}");
    assert!(!ended.stderr.contains("cret"), "{ended}");
}

#[track_caller]
fn printed(world: &World, program: &str, arguments: &[&str]) -> String {
    let ended = Process::start(world.of(program).args(arguments)).end(WITHIN);
    ended.expect(0);
    ended.stdout.trim().to_owned()
}

#[test]
fn the_result_warns_of_an_output_that_lost_metrics() {
    let world = World::new();
    world.write("text.db", "This file has text, and must keep it.");

    let ended = run(&world, &["sqlite=text.db".into()], &[]);

    let warnings = read_json(&world.path("summary.json"))["script_warnings"].to_string();
    assert!(warnings.contains("not a database"), "{warnings}: {ended}");
}

#[test]
fn sqlite_has_the_metrics_of_two_runs() {
    let world = World::new();
    world.write("text.db", "This file has text, and must keep it.");

    assert_undelivered(&run(&world, &["sqlite=a.db".into()], &[]), &[]);
    assert_undelivered(
        &run(&world, &["sqlite=a.db".into(), "sqlite=text.db".into()], &[]),
        &["not a database"],
    );

    let database = rusqlite::Connection::open(world.path("a.db")).unwrap();
    for (query, wanted) in [
        ("sum(requests) FROM hyperscale_steps WHERE labels ->> '$.\"a.b\"' = 'dot'", 80.0),
        ("sum(requests) FROM hyperscale_steps JOIN hyperscale_tags USING (run, step)", 40.0),
        ("sum(passed) FROM hyperscale_checks WHERE at > datetime('now', '-1 hour')", 40.0),
        ("sum(sum) FROM hyperscale_metrics WHERE metric = 'orders'", 80.0),
        ("count(DISTINCT run) FROM hyperscale_load", 2.0),
    ] {
        let found: f64 =
            database.query_row(&format!("SELECT {query}"), [], |row| row.get(0)).unwrap();
        assert_eq!(Some(found), Some(wanted), "{query}");
    }
    world.run(["run", "test.yaml", "--out=sqlite=missing/a.db"]).refuses(113, &["does not exist"]);
}

#[needs("redis-cli", "redis-server")]
#[test]
fn a_redis_stream_has_the_metrics() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let port = address.rsplit_once(':').unwrap().1;
    let options = ["--bind", "127.0.0.1", "--port", port, "--requirepass", "se/cret", "--save", ""];
    let _server = Process::start(world.of("redis-server").args(options));
    until("Redis listens", WITHIN, || TcpStream::connect(&address).ok());
    let other = world.target();
    let outputs = [
        format!("redis=redis://:se%2Fcret@{address}/2?stream=runs&maxlen=1000"),
        format!("redis=redis://:secret@{address}"),
        format!("redis=redis://:se%2Fcret@{address}/99"),
        format!("redis={}", other.url("").replace("http", "redis")),
    ];

    assert_undelivered(&run(&world, &outputs, &[]), &["WRONGPASS", "out of range", "is not Redis"]);

    let cli = |more: &[&str]| {
        printed(&world, "redis-cli", &[&["-p", port, "-a", "se/cret", "--raw"], more].concat())
    };
    assert_eq!(cli(&["DBSIZE"]), "0");
    let entries = cli(&["-n", "2", "XRANGE", "runs", "-", "+"]);
    let entries: Vec<&str> = entries.lines().collect();
    let rows: BTreeMap<&str, Value> = entries
        .chunks(5)
        .map(|entry| (entry[2], serde_json::from_str(entry[4]).unwrap()))
        .collect();
    let sum = |name: &str| rows.values().filter_map(|row| row[name].as_f64()).sum::<f64>();
    assert_eq!((sum("requests"), sum("sum")), (40.0, 40.0));
}

const MONGO: &str = r#"
import sys, time, pymongo
what, first, second = sys.argv[1:]
client = pymongo.MongoClient(first, directConnection=True)
if what == "make":
    pymongo.MongoClient(second, directConnection=True).admin.command("ping")
    members = [{"_id": 0, "host": first}, {"_id": 1, "host": second, "priority": 0, "votes": 0}]
    client.admin.command("replSetInitiate", {"_id": "set", "members": members})
    other = pymongo.MongoClient(second, directConnection=True)
    while not client.admin.command("hello")["isWritablePrimary"] or "primary" not in other.admin.command("hello"):
        time.sleep(0.1)
    client.admin.command("createUser", "ann", pwd="se/cret", roles=["root"])
    client = pymongo.MongoClient(first, directConnection=True, username="ann", password="se/cret")
    client.strict.create_collection("hyperscale_steps", validator={"requests": -1})
else:
    db = pymongo.MongoClient(first, directConnection=True, username="ann", password="se/cret").tests
    steps = list(db.hyperscale_steps.find({"at": {"$type": "date"}}))
    orders = sum(row["sum"] for row in db.hyperscale_metrics.find())
    print(sum(row["requests"] for row in steps), int(orders), steps[0]["labels"], "vus" in db.hyperscale_load.find_one())
"#;

#[needs("mongod", "python:pymongo")]
#[test]
fn the_mongodb_primary_has_the_metrics() {
    use std::os::unix::fs::PermissionsExt as _;
    let world = World::new();
    let addresses = free_addresses(2);
    let key = world.write("key", "membersonly");
    std::fs::set_permissions(key, std::fs::Permissions::from_mode(0o600)).unwrap();
    let start = |address: &String| {
        let port = address.rsplit_once(':').unwrap().1;
        std::fs::create_dir(world.path(port)).unwrap();
        let options =
            "--replSet set --keyFile key --oplogSize 10 --nounixsocket --quiet".split(' ');
        Process::start(world.of("mongod").args(options).args(["--port", port, "--dbpath", port]))
    };
    let _servers: Vec<Process> = addresses.iter().map(start).collect();
    let python =
        |what| printed(&world, "python3", &["-c", MONGO, what, &addresses[0], &addresses[1]]);
    python("make");
    let (secondary, other) = (&addresses[1], world.target());
    let outputs = [
        format!(
            "mongodb=mongodb://ann:se%2Fcret@{secondary}/tests?authSource=admin&replicaSet=set&w=1"
        ),
        format!("mongodb=mongodb://ann:secret@{secondary}/admin"),
        format!("mongodb=mongodb://ann:se%2Fcret@{secondary}/strict?authSource=admin"),
        format!("mongodb={}/tests", other.url("").replace("http", "mongodb")),
    ];

    let ended = run(&world, &outputs, &[]);

    assert_undelivered(&ended, &["Authentication failed", "failed validation", "is not MongoDB"]);
    assert_eq!(python("read"), "40 40 {'a.b': 'dot'} True");
    let srv = world.run(["run", "test.yaml", "--out=mongodb=mongodb+srv://localhost/tests"]);
    srv.refuses(104, &["SRV record"]);
}

#[needs("curl", "minio")]
#[test]
fn minio_takes_signed_requests() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let mut command = world.of("minio");
    command.args(["server", "storage", "--address", &address]);
    command.envs([("MINIO_ROOT_USER", AWS[0].1), ("MINIO_ROOT_PASSWORD", AWS[1].1)]);
    let _server = Process::start(command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]));
    let curl = |method: &str, path: &str| {
        let mut curl = world.of("curl");
        curl.args([
            "-sf",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            "tester:se/cret12",
            "-X",
            method,
        ]);
        let output = curl.arg(format!("http://{address}/{path}")).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    };
    until("there is a bucket", WITHIN, || curl("PUT", "runs"));
    let request = format!(
        "PUT http://{address}/runs/a%20b+ü?z=1&a=x%20y&a-b\nauthorization: AWS region:us-east-1 service:s3\n\
         x-amz-meta-note: two   words\n\n${{totals.requests}}"
    );
    world.write("put.http", request);
    let outputs = ["webhook=put.http".to_owned()];

    let wrong = [AWS[0], ("AWS_SECRET_ACCESS_KEY", "another")];
    assert_undelivered(&run(&world, &outputs, &wrong), &["SignatureDoesNotMatch"]);
    assert_undelivered(&run(&world, &outputs, &AWS), &[]);

    assert_eq!(curl("GET", "runs/a%20b%2B%C3%BC").as_deref(), Some("40"));
    let mut unset = world.command();
    unset.args(["run", "test.yaml", "--out=webhook=put.http"]).env_remove("AWS_ACCESS_KEY_ID");
    Process::start(&mut unset).end(WITHIN).refuses(104, &["AWS_ACCESS_KEY_ID"]);
}

#[test]
fn the_example_for_cloudwatch_sends_one_document_in_each_request() {
    let (world, receiver) = (World::new(), Receiver::start());
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/cloudwatch.http");
    let example = std::fs::read_to_string(example).unwrap();
    let (head, rest) =
        example.split_once("https://monitoring.${env.AWS_REGION}.amazonaws.com").unwrap();
    world.write("cloudwatch.http", format!("{head}http://{}{rest}", receiver.address));

    assert_undelivered(&run(&world, &["http=cloudwatch.http".to_owned()], &AWS), &[]);

    let requests = receiver.received().into_iter().map(|request| {
        let body: Value = serde_json::from_slice(&request.body).unwrap();
        body["MetricData"][0]["Value"].as_u64().unwrap()
    });
    assert_eq!(requests.sum::<u64>(), 40);
}
