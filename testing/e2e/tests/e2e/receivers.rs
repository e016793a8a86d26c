//! Real receivers get the metrics of the summary, by tag, with checks and custom metrics.

use std::collections::BTreeMap;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Ended, Process, Receiver, WITHIN, World, free_addresses, http, read_json, try_http, until,
};
use serde_json::Value;

mod contract;

/// Labels and tags collide with names that outputs use themselves, and step names differ only in
/// characters that metric paths cannot contain.
const TEST: &str = r#"
name: shop
labels: { run: 42, time: now, 2fa: 'on', a-b: dash, a.b: dot, empty: '' }
tags: { test: mine }
metrics: { orders: counter, cart: distribution }
workflows:
  w:
    load: { vus: 2, iterations: 30 }
    steps:
      - { name: 'Поиск', get: /, tags: { area: read }, check: [ status == 200 ] }
      - { name: '登录', get: /, tags: { area: read } }
      - { name: 'a\b\', get: /status/503, tags: { area: write }, check: [ status == 200 ] }
      - record: { orders: 2, cart: 1.5 }
      - pause: 100ms
"#;

/// The totals that each receiver must have.
#[derive(Debug, PartialEq, Default)]
struct Totals {
    /// By the tag `area`.
    requests: BTreeMap<String, f64>,
    failed_writes: f64,
    /// The number of request series.
    steps: usize,
    checks_passed: f64,
    checks_failed: f64,
    orders: f64,
    carts: f64,
}

/// Runs the test, and returns the totals of its summary.
fn run(world: &World, outputs: &[String]) -> (Totals, Value, Ended) {
    let target = world.target();
    world.write("test.yaml", format!("target: {}{TEST}", target.url("")));
    let outs = outputs.iter().map(|output| format!("--out={output}"));
    let own = ["run", "test.yaml", "--out=json=summary.json"].map(str::to_owned);

    let ended = world.run(own.into_iter().chain(outs));

    ended.expect(0);
    assert!(!ended.stderr.contains("did not"), "{ended}");
    let summary = read_json(&world.path("summary.json"));
    let all = |list: &str| summary[list].as_array().unwrap().iter();
    let sum = |list, name: &str| all(list).map(|it| it[name].as_f64().unwrap()).sum();
    let of_step = |at: usize, name: &str| summary["steps"][at]["totals"][name].as_f64().unwrap();
    let count = |name: &str| {
        let metric = all("metrics").find(|metric| metric["name"] == name).unwrap();
        metric["values"]["count"].as_f64().unwrap()
    };
    let reads = of_step(0, "requests") + of_step(1, "requests");
    let totals = Totals {
        requests: [("read".to_owned(), reads), ("write".to_owned(), of_step(2, "requests"))].into(),
        failed_writes: of_step(2, "failed"),
        steps: all("steps").count(),
        checks_passed: sum("checks", "passed"),
        checks_failed: sum("checks", "failed"),
        orders: count("orders"),
        carts: count("cart"),
    };
    assert!(totals.orders > 0.0 && totals.checks_failed > 0.0, "{totals:?}");
    (totals, summary, ended)
}

/// Waits until a receiver has stored these totals, and prints what it has meanwhile.
#[track_caller]
fn until_equal(wanted: &Totals, stored: impl Fn() -> Option<Totals>) {
    let mut last = None;
    until(&format!("the receiver has {wanted:?}"), WITHIN, || {
        let found = stored();
        if found != last {
            println!("{found:?}");
        }
        last = found;
        last.as_ref().filter(|found| *found == wanted).map(drop)
    });
}

pub(crate) fn query(address: &str, path: &str, text: &str) -> Option<Value> {
    let text: String = url::form_urlencoded::byte_serialize(text.as_bytes()).collect();
    let (status, body) = try_http(address, "GET", &format!("{path}{text}"), &[], "").ok()?;
    (200..300).contains(&status).then(|| serde_json::from_str(&body).unwrap_or_default())
}

pub(crate) fn prometheus(world: &World, address: &str, features: &str) -> Process {
    world.write("prometheus.yml", "global: {}\n");
    let options = [
        "--config.file=prometheus.yml".to_owned(),
        format!("--storage.tsdb.path=series{features}"),
        "--web.enable-remote-write-receiver".to_owned(),
        format!("--enable-feature={features}"),
        format!("--web.listen-address={address}"),
    ];
    let server = Process::start(world.of("prometheus").args(options));
    until("Prometheus is ready", WITHIN, || query(address, "/-/ready", ""));
    server
}

#[needs("prometheus")]
#[test]
fn prometheus_has_the_summary_by_tag_with_and_without_native_histograms() {
    let world = World::new();
    let addresses = free_addresses(2);
    let [plain, native] = &addresses[..] else { panic!("two addresses") };
    let _servers = [prometheus(&world, plain, ""), prometheus(&world, native, "native-histograms")];

    let (wanted, summary, ended) =
        run(&world, &[plain, native].map(|it| format!("prometheus=http://{it}")));

    assert_eq!(ended.stderr.matches("native histograms refused").count(), 1, "{ended}");
    let value = |address: &str, text: &str| -> Option<f64> {
        query(address, "/api/v1/query?query=", text)?["data"]["result"][0]["value"][1]
            .as_str()?
            .parse()
            .ok()
    };
    let labels =
        r#"label_run="42",time="now",label_2fa="on",a_b="dash",label_a_b="dot",tag_test="mine""#;
    for address in [plain, native] {
        let sum = |name: &str, more: &str| {
            value(address, &format!("sum(hyperscale_{name}{{{labels},{more}}})"))
        };
        let area =
            |area: &str| Some((area.to_owned(), sum("requests_total", &format!("area='{area}'"))?));
        until_equal(&wanted, || {
            let series = query(address, "/api/v1/query?query=", "hyperscale_requests_total")?;
            Some(Totals {
                requests: [area("read")?, area("write")?].into(),
                failed_writes: sum("failed_requests_total", "area='write'")?,
                steps: series["data"]["result"].as_array()?.len(),
                checks_passed: sum("checks_total", "result='passed',area='read'")?,
                checks_failed: sum("checks_total", "result='failed',area='write'")?,
                orders: sum("metric_orders_sum", "workflow='w'")?,
                carts: sum("metric_cart_count", "workflow='w'")?,
            })
        });
        let longest =
            sum("run_latency_quantile_seconds", "area='write',quantile='1'").unwrap() * 1e6;
        let of_summary = summary["steps"][2]["latency_us"]["max"].as_f64().unwrap();
        assert!((longest - of_summary).abs() <= 1.0, "{longest} µs, not {of_summary}");
        assert!(
            value(address, "count_over_time(hyperscale_latency_quantile_seconds[1h])").is_some()
        );
        until("the VUs have ended", WITHIN, || {
            let [now, ever] = ["absent(hyperscale_vus)", "count_over_time(hyperscale_vus[1h])"];
            value(address, now).and(value(address, ever))
        });
    }
    let histogram = "sum(histogram_count(hyperscale_latency_seconds{area='read'}))";
    assert_eq!(value(native, histogram), Some(wanted.requests["read"]));
}

/// The server and its address.
pub(crate) fn influxdb(world: &World) -> (Process, String) {
    let addresses = free_addresses(2);
    let [influx, nodes] = &addresses[..] else { panic!("two addresses") };
    let config = format!(
        "reporting-disabled = true\nbind-address = '{nodes}'\n[meta]\ndir = 'meta'\n[data]\n\
         dir = 'data'\nwal-dir = 'wal'\n[http]\nbind-address = '{influx}'\n"
    );
    world.write("influx.conf", config);
    let server = Process::start(world.of("influxd").args(["-config", "influx.conf"]));
    until("InfluxDB listens", WITHIN, || query(influx, "/ping", ""));
    (server, influx.clone())
}

#[needs("influxd")]
#[test]
fn influxdb_has_the_summary_by_tag() {
    let world = World::new();
    let (_server, influx) = &influxdb(&world);
    assert_eq!(http(influx, "POST", "/query?q=CREATE%20DATABASE%20load", &[], "").0, 200);

    let (wanted, ..) =
        run(&world, &[format!("influxdb=http://{influx}/write?db=load&precision=ns")]);

    let select = |field: &str, from: &str, more: &str| {
        let labels = "label_run = '42' AND label_time = 'now' AND tag_test = 'mine'";
        let text = format!(
            "SELECT sum(\"{field}\") FROM {from} WHERE time > now() - 1h AND {labels} {more}"
        );
        Some(query(influx, "/query?db=load&q=", &text)?["results"][0]["series"].take())
    };
    let sum = |field, from, more: &str| select(field, from, more)?[0]["values"][0][1].as_f64();
    let area = |area: &str| {
        Some((area.to_owned(), sum("requests", "hyperscale", &format!("AND area = '{area}'"))?))
    };
    until_equal(&wanted, || {
        Some(Totals {
            requests: [area("read")?, area("write")?].into(),
            failed_writes: sum("failed", "hyperscale", r"AND step =~ /^w\/a\\b_/")?,
            steps: select("requests", "hyperscale", "GROUP BY step")?.as_array()?.len(),
            checks_passed: sum("passed", "hyperscale_checks", "AND area = 'read'")?,
            checks_failed: sum("failed", "hyperscale_checks", "AND area = 'write'")?,
            orders: sum("sum", "hyperscale_metrics", "AND metric = 'orders'")?,
            carts: sum("count", "hyperscale_metrics", "AND metric = 'cart'")?,
        })
    });
}

#[test]
fn headers_in_the_query_of_an_output_are_sent_and_not_shown() {
    let (world, receiver) = (World::new(), Receiver::start());
    let headers = "header.X-Team=a+b%26hunter2&header.X-Scope-OrgID=shop";
    let outputs = [("otlp", "?temporality=delta&"), ("prometheus", "/push?")]
        .map(|(kind, rest)| format!("{kind}=http://{}{rest}{headers}", receiver.address));

    let (_, summary, ended) = run(&world, &outputs);

    let mut lines = std::collections::BTreeSet::new();
    for request in receiver.received() {
        let sent = ["x-team", "x-scope-orgid"].map(|name| &*request.headers[name]);
        assert_eq!(sent, ["a+b&hunter2", "shop"]);
        lines.insert(request.line);
    }
    assert_eq!(Vec::from_iter(lines), ["POST /push", "POST /v1/metrics"]);
    assert!(!format!("{summary}{}{}", ended.stdout, ended.stderr).contains("hunter2"));
}

/// Neither Debian nor conda-forge has an OpenTelemetry collector, so this adds up as a backend
/// would.
#[test]
fn otlp_has_the_summary_by_tag_as_deltas_and_as_totals() {
    let (world, deltas, totals) = (World::new(), Receiver::start(), Receiver::start());
    let outputs = [(&deltas, "delta"), (&totals, "cumulative")]
        .map(|(receiver, mode)| format!("otlp=http://{}?temporality={mode}", receiver.address));

    let (wanted, ..) = run(&world, &outputs);

    for (receiver, temporality) in [(deltas, 1), (totals, 2)] {
        let mut series = BTreeMap::<String, f64>::new();
        for request in receiver.received() {
            assert_eq!(request.line, "POST /v1/metrics");
            let body: Value = serde_json::from_slice(&request.body).unwrap();
            for metric in
                body["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array().unwrap()
            {
                for point in metric["sum"]["dataPoints"].as_array().into_iter().flatten() {
                    assert_eq!(metric["sum"]["aggregationTemporality"], temporality);
                    let whole = point["asInt"].as_str().map(|count| count.parse().unwrap());
                    let value = whole.or(point["asDouble"].as_f64()).unwrap();
                    let all = series
                        .entry(format!("{} {}", metric["name"], point["attributes"]))
                        .or_default();
                    *all = if temporality == 1 { *all + value } else { value };
                }
            }
        }
        let like = |words: &[&str]| -> Vec<f64> {
            let has_all = |key: &str| words.iter().all(|word| key.contains(&format!("\"{word}\"")));
            series.iter().filter(|(key, _)| has_all(key)).map(|(_, value)| *value).collect()
        };
        let sum = |words: &[&str]| like(words).iter().sum();
        let area = |area: &str| (area.to_owned(), sum(&["hyperscale.requests", area]));
        let found = Totals {
            requests: [area("read"), area("write")].into(),
            failed_writes: sum(&["hyperscale.requests.failed", "write"]),
            steps: like(&["hyperscale.requests", "tag_test"]).len(),
            checks_passed: sum(&["hyperscale.checks", "passed", "read"]),
            checks_failed: sum(&["hyperscale.checks", "failed", "write"]),
            orders: sum(&["hyperscale.metric.orders.sum"]),
            carts: sum(&["hyperscale.metric.cart.count"]),
        };
        assert_eq!(found, wanted);
    }
}

#[test]
fn both_csv_files_have_the_summary_by_tag() {
    let world = World::new();

    let (wanted, ..) = run(&world, &["csv=out.csv".to_owned(), "live-csv=live.csv".to_owned()]);

    for (file, time, orders) in [("out.csv", "at_ms", "metric_count"), ("live.csv", "at", "sum")] {
        let rows = csv::Reader::from_path(world.path(file)).unwrap().into_deserialize();
        let rows = rows.map(|row: Result<BTreeMap<String, String>, _>| row.unwrap());
        // The last row of a second counts.
        let name = |row: &BTreeMap<String, String>| {
            format!("{}{}", row["step"], row.get("metric").map_or("", |it| it))
        };
        let rows: BTreeMap<_, _> = rows.map(|row| ((row[time].clone(), name(&row)), row)).collect();
        let sum = |column: &str, word: &str| -> f64 {
            let own = rows
                .iter()
                .filter(|((_, name), row)| name.contains(word) || row["tags"].contains(word));
            own.filter_map(|(_, row)| row[column].parse::<f64>().ok()).sum()
        };
        assert_eq!(
            vec![
                sum("requests", "read"),
                sum("checks_passed", "read"),
                sum("checks_failed", "write"),
                sum(orders, "orders")
            ],
            vec![
                wanted.requests["read"],
                wanted.checks_passed,
                wanted.checks_failed,
                wanted.orders
            ],
            "{file}"
        );
    }
}

#[test]
fn tags_checks_and_metrics_of_a_script_reach_the_outputs_of_a_gate() {
    let world = World::new();
    let (target, rows) = (world.target(), world.path("rows.jsonl"));
    let addresses = free_addresses(2);
    let out = format!("--out=jsonl={}", rows.display());
    let control = world.control_with(&addresses[0], &addresses[1], &[&out]);
    let _worker = world.worker(&control);
    control.until_free(1);
    // A gate looks for new jobs once a second, so the script goes on until the test has seen its
    // rows.
    let script = format!(
        "import http from 'k6/http';\nimport {{ check, sleep }} from 'k6';\nexport const options = {{ vus: 1, \
         duration: '5m', tags: {{ team: 'a' }} }};\nexport default () => {{ check(http.get('{}'), {{ fine: () => \
         true }}); sleep(0.1); }};\n",
        target.url("/")
    );

    world.submit(&control, &world.write("test.js", script));

    until("the rows have the script's tag", WITHIN, || {
        let text = std::fs::read_to_string(&rows).ok()?;
        let rows = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let rows: Vec<Value> = rows.filter(|row| row["tags"]["team"] == "a").collect();
        let has_check = rows
            .iter()
            .any(|row| row["tags"]["check"] == "fine" && row["sum"].as_f64() > Some(0.0));
        (has_check && rows.iter().any(|row| row["step"] == "default/GET /")).then_some(())
    });
}

/// Prints the sum of each series of Carbon, by its path. It runs with the Python that Carbon has.
const WHISPER_SUMS: &str = r#"
import json, pathlib, time, whisper
root = pathlib.Path("storage/whisper/hyperscale/shop")
sums: dict[str, float] = {}
for file in root.rglob("*.wsp"):
    _, values = whisper.fetch(str(file), time.time() - 900)
    sums[".".join(file.relative_to(root).with_suffix("").parts)] = sum(filter(None, values))
print(json.dumps(sums))
"#;

/// The server and the address of its line receiver. It has no limit on the rate of its writes.
fn carbon(world: &World, retentions: &str) -> (Process, String) {
    let addresses = free_addresses(2);
    let [(host, lines), (_, queries)] = [0, 1].map(|at| addresses[at].rsplit_once(':').unwrap());
    let root = world.path("").display().to_string();
    let config = format!(
        "[cache]\nSTORAGE_DIR = {root}storage\nLOCAL_DATA_DIR = {root}storage/whisper\nCONF_DIR = {root}\n\
         LOG_DIR = {root}\nPID_DIR = {root}\nLINE_RECEIVER_INTERFACE = {host}\nLINE_RECEIVER_PORT = {lines}\n\
         PICKLE_RECEIVER_PORT = 0\nCACHE_QUERY_INTERFACE = {host}\nCACHE_QUERY_PORT = {queries}\n\
         ENABLE_TAGS = False\nMAX_CREATES_PER_MINUTE = inf\nMAX_UPDATES_PER_SECOND = inf\n"
    );
    let config = world.write("carbon.conf", config);
    world
        .write("storage-schemas.conf", format!("[all]\npattern = .*\nretentions = {retentions}\n"));
    let mut carbon = world.of("carbon-cache");
    let server = Process::start(carbon.arg("--config").arg(config).args(["--nodaemon", "start"]));
    until("Carbon listens", WITHIN, || std::net::TcpStream::connect(&addresses[0]).ok());
    (server, addresses[0].clone())
}

#[needs("carbon-cache")]
#[test]
fn graphite_has_the_summary_by_tag() {
    let world = World::new();
    let (_server, address) = carbon(&world, "1s:1h");

    let (wanted, ..) = run(&world, &[format!("graphite={address}")]);

    until_equal(&wanted, || {
        let printed = world.of("/usr/bin/python3").args(["-c", WHISPER_SUMS]).output().ok()?;
        let sums: BTreeMap<String, f64> = serde_json::from_slice(&printed.stdout).ok()?;
        let like = |start: &'static str, end: &'static str| {
            sums.iter().filter(move |(path, _)| path.starts_with(start) && path.ends_with(end))
        };
        let sum = |start, end| like(start, end).map(|(_, sum)| sum).sum();
        let area = |area: &str| {
            Some((area.to_owned(), *sums.get(&format!("local.tags.area.{area}.requests"))?))
        };
        Some(Totals {
            requests: [area("read")?, area("write")?].into(),
            failed_writes: sum("local.tags.area.write.", "failed"),
            steps: like("local.w", ".requests").count(),
            checks_passed: sum("local.w", ".checks.status_200.passed"),
            checks_failed: sum("local.w", ".checks.status_200.failed"),
            orders: sum("metrics.orders.", ".sum"),
            carts: sum("metrics.cart.", ".count"),
        })
    });
}
