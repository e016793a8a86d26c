//! The fields, columns, and metric names that the outputs really have. Users' programs read them, and
//! no generated page of the manual lists them, so `tests/output-fields.txt` does.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::path::Path;

use hyperscale_mock_server::MockServer;
use hyperscale_testkit::{Process, Receiver, WITHIN, World, read_json};
use serde_json::Value;

use super::commands::output;

/// It has failures, checks, a custom metric, labels, and unique rows, so that no list is empty.
const TEST: &str = "
name: shop
labels: { team: a }
metrics: { cart: { kind: distribution } }
data: { users: { csv: users.csv, pick: unique } }
workflows:
  flow:
    load: { rate: 10/s, duration: 2s, max_vus: 20 }
    steps:
      - { name: list, get: '/${users.name}', check: [ status == 200 ] }
      - { name: gone, get: /missing }
      - record: { cart: 1 }
thresholds: [ latency.p95 < 50s, failed < 1% ]
";

/// Each field of JSON with its type.
fn fields(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Object(object) => {
            object.iter().for_each(|(name, value)| fields(value, &format!("{path}.{name}"), found));
            return;
        }
        Value::Array(items) => {
            for item in items {
                // Metrics are found by their names.
                let name = item["name"].as_str().filter(|_| path.ends_with(".metrics"));
                if let Some(name) = name {
                    found.insert(format!("{path}[{name}]: {} in {}", item["kind"], item["unit"]));
                }
                fields(item, &format!("{path}[]"), found);
            }
            return;
        }
        // Whether these have a value depends on the machine's speed; the API's schemas have them.
        _ if [".reason", ".own_delays", ".broken_since_ms"]
            .iter()
            .any(|end| path.ends_with(end)) =>
        {
            "any"
        }
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
    };
    found.insert(format!("{path}: {kind}"));
}

/// The metric names in text or in protocol buffers.
fn names(bytes: &[u8]) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(bytes);
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("hyperscale_")).map(str::to_owned).collect()
}

#[test]
fn the_outputs_have_the_listed_fields() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/output-fields.txt");
    let listed = std::fs::read_to_string(path).unwrap();
    let listed: BTreeSet<String> = listed.lines().map(str::to_owned).collect();
    // The default build writes no Parquet files, so a test in `testing/e2e` checks these lines.
    let parquet = listed.iter().filter(|line| line.starts_with("output parquet "));
    let mut found: BTreeSet<String> = parquet.cloned().collect();

    add_output_fields(&World::new(), Path::new(env!("CARGO_BIN_EXE_hyperscale")), &mut found);
    // This field appears only on systems that lack a measurement.
    found.remove("output json .generator.unmeasured: string");

    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        let lines: String = found.iter().flat_map(|line| [line, "\n"]).collect();
        return std::fs::write(path, lines).unwrap();
    }
    let (lost, added) = (&listed - &found, &found - &listed);
    assert!(
        lost.is_empty() && added.is_empty(),
        "lost: {lost:#?}\nadded: {added:#?}\nto accept that, set HYPERSCALE_WRITE_DOCS=1, and give \
         the upgrade step for each lost field in the changelog"
    );
}

fn add_output_fields(world: &World, binary: &Path, found: &mut BTreeSet<String>) {
    let (target, http) = (Receiver::start(), Receiver::start());
    let [statsd, datadog] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let (sender, graphite_texts) = std::sync::mpsc::sync_channel(0);
    let mut graphite = MockServer::raw(move |stream| {
        sender.send(std::io::read_to_string(stream)).map_err(std::io::Error::other)
    });
    world.write("users.csv", format!("name\n{}", "ann\n".repeat(30)));
    world.write("test.yaml", format!("target: http://{}{TEST}", target.address));
    let outs = [
        ("json", "out.json".to_owned()),
        ("csv", "out.csv".to_owned()),
        ("junit", "out.xml".to_owned()),
        ("html", "out.html".to_owned()),
        ("jsonl", "out.jsonl".to_owned()),
        ("live-csv", "live.csv".to_owned()),
        ("influxdb", format!("http://{}/write?db=a", http.address)),
        ("otlp", format!("http://{}", http.address)),
        ("prometheus", format!("http://{}", http.address)),
        ("statsd", statsd.local_addr().unwrap().to_string()),
        ("datadog", datadog.local_addr().unwrap().to_string()),
        ("graphite", graphite.address().to_string()),
    ];
    let mut run = world.of(binary);
    run.args(["run", "test.yaml", "--cores", "1"]);
    for (kind, path) in &outs {
        run.arg(format!("--out={kind}={path}"));
    }
    Process::start(&mut run).end(WITHIN).expect(99);

    fields(&read_json(&world.path("out.json")), "output json ", found);
    let plan = output(world, binary, &["plan", "test.yaml", "--output", "json"]);
    fields(&serde_json::from_str(&plan).unwrap(), "output plan ", found);
    files(world, found);
    requests(&http, found);
    for (kind, socket) in [("statsd", statsd), ("datadog", datadog)] {
        socket.set_nonblocking(true).unwrap();
        let mut datagram = [0; 2_000];
        while let Ok(length) = socket.recv(&mut datagram) {
            for line in String::from_utf8_lossy(&datagram[..length]).lines() {
                let (name, rest) = line.split_once(':').unwrap();
                let kind_of_value = rest.split('|').nth(1).unwrap();
                found.insert(format!("output {kind} {name}: {kind_of_value}"));
                let tags = rest.split_once("|#").into_iter().flat_map(|(_, tags)| tags.split(','));
                found.extend(
                    tags.map(|tag| format!("output {kind} tag {}", tag.split(':').next().unwrap())),
                );
            }
        }
    }
    graphite.stop_accepting();
    for text in graphite_texts.iter().map(Result::unwrap) {
        let paths = text.lines().filter_map(|line| line.split(' ').next());
        found.extend(paths.map(|path| format!("output graphite {path}")));
    }
}

fn files(world: &World, found: &mut BTreeSet<String>) {
    let text = |name| std::fs::read_to_string(world.path(name)).unwrap();
    for (kind, name) in [("csv", "out.csv"), ("live-csv", "live.csv")] {
        let text = text(name);
        let columns = text.lines().take(1).flat_map(|header| header.split(',')).zip(1..);
        found.extend(columns.map(|(name, at)| format!("output {kind} {name}: column {at}")));
    }
    for row in text("out.jsonl").lines() {
        fields(&serde_json::from_str(row).unwrap(), "output jsonl ", found);
    }
    for tag in text("out.xml").split('<').filter(|tag| tag.starts_with(char::is_alphabetic)) {
        let (name, attributes) =
            tag.split('>').next().unwrap().split_once(' ').unwrap_or((tag, ""));
        let name = name.split('>').next().unwrap();
        found.insert(format!("output junit {name}"));
        let attributes =
            attributes.split('"').step_by(2).filter_map(|part| part.trim().strip_suffix('='));
        found.extend(attributes.map(|attribute| format!("output junit {name} {attribute}")));
    }
    let history = rusqlite::Connection::open(world.path("state/hyperscale/history.db")).unwrap();
    let columns = "SELECT 'history ' || t.name || '.' || c.name || ': ' || c.type \
                   FROM sqlite_schema AS t, pragma_table_info(t.name) AS c WHERE t.type = 'table'";
    let mut columns = history.prepare(columns).unwrap();
    found.extend(columns.query_map([], |row| row.get::<_, String>(0)).unwrap().map(Result::unwrap));
}

fn requests(http: &Receiver, found: &mut BTreeSet<String>) {
    for request in http.received() {
        if request.line.starts_with("POST /write") {
            for line in String::from_utf8(request.body).unwrap().lines() {
                let line = line.replace("\\ ", "_").replace("\\=", "_");
                let parts: Vec<&str> = line.split(' ').collect();
                let (measurement, tags) = parts[0].split_once(',').unwrap();
                let pairs = |all| str::split(all, ',').map(|pair| pair.split_once('=').unwrap());
                found.extend(
                    pairs(tags)
                        .map(|(name, _)| format!("output influxdb {measurement} {name}: tag")),
                );
                for (name, value) in pairs(parts[1]) {
                    let kind = if value.ends_with('i') { "integer" } else { "float" };
                    found.insert(format!("output influxdb {measurement} {name}: {kind}"));
                }
            }
        } else if request.line == "POST /v1/metrics" {
            let body: Value = serde_json::from_slice(&request.body).unwrap();
            for metric in
                body["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array().unwrap()
            {
                let (name, unit) = (metric["name"].as_str().unwrap(), &metric["unit"]);
                let mut parts = metric.as_object().unwrap().iter();
                let (kind, data) = parts.find(|(_, part)| part.is_object()).unwrap();
                found.insert(format!("output otlp {name}: {kind} in {unit}"));
                let points = data["dataPoints"].as_array().unwrap().iter();
                let attributes = points.flat_map(|point| point["attributes"].as_array().unwrap());
                found.extend(
                    attributes
                        .map(|attribute| format!("output otlp attribute {}", attribute["key"])),
                );
            }
        } else {
            let body = snap::raw::Decoder::new().decompress_vec(&request.body).unwrap();
            found.extend(names(&body).iter().map(|name| format!("output prometheus {name}")));
        }
    }
}
