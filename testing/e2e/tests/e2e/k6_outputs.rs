//! The outputs in k6's formats, compared with k6: one script, run by both tools, gives the same
//! data.

use std::collections::BTreeMap;
use std::io::Read as _;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, Target, WITHIN, World, free_addresses, until};
use serde_json::{Value, json};

use crate::receivers::{influxdb, prometheus, query};

pub(crate) mod otlp;

const SCRIPT: &str = r#"
import http from 'k6/http';
import exec from 'k6/execution';
import { check, group, sleep } from 'k6';
import { Counter, Gauge, Rate, Trend } from 'k6/metrics';
const orders = new Counter('orders'), level = new Gauge('level'), hits = new Rate('hits');
const wait = new Trend('wait', true), change = new Trend('change');
export const options = {
  tags: { testid: 'a b,c=d' },
  scenarios: { shop: { executor: 'per-vu-iterations', vus: 2, iterations: 3, tags: { part: 'x' } } },
  thresholds: {
    wait: ['max<100', { threshold: 'min<100', abortOnFail: true }],
    'http_reqs{status:200}': ['count>0'],
  },
};
export function setup() { http.get('TARGET/'); orders.add(1); }
export default function () {
  exec.vu.tags.user = `u${__VU}`;
  group('cart', () => {
    const response = http.post('TARGET/status/404', 'x', { tags: { name: 'missing' } });
    check(response, { 'is "ok"': it => it.status === 200, has: () => true }, { level: 'high' });
  });
  http.batch(['TARGET/', 'TARGET/bytes/10']);
  orders.add(2, { empty: '' }); level.add(7); hits.add(__ITER > 0);
  wait.add(1.5 + 8 * __ITER); change.add(__ITER - 1);
  sleep(PAUSE);
}
export function teardown() { orders.add(5); }
"#;

/// Metrics whose values do not depend on time or on a tool's own headers.
const EXACT: [&str; 9] = [
    "orders",
    "level",
    "hits",
    "wait",
    "change",
    "checks",
    "http_reqs",
    "http_req_failed",
    "iterations",
];

fn is_exact(series: &str) -> bool {
    EXACT.iter().any(|name| series.trim_start_matches("k6_").starts_with(name))
}

#[derive(Debug, Clone, Copy)]
enum Tool {
    K6,
    Ours,
}

fn write_script(world: &World, pause: &str) -> Target {
    let target = world.target();
    world.write("test.js", SCRIPT.replace("TARGET", &target.url("")).replace("PAUSE", pause));
    target
}

/// Runs the script with outputs as k6 names them.
#[track_caller]
fn run(world: &World, tool: Tool, outs: &[&str], variables: &[(&str, &str)]) -> Ended {
    let mut command = match tool {
        Tool::K6 => world.of("k6"),
        Tool::Ours => world.command(),
    };
    command.args(["run", "--quiet", "test.js"]).envs(variables.iter().copied());
    if matches!(tool, Tool::K6) {
        command.arg("--address=127.0.0.1:0");
    }
    for out in outs {
        command.arg("--out").arg(match tool {
            Tool::K6 => (*out).to_owned(),
            Tool::Ours => format!("k6-{}", out.replace("experimental-", "").replace("-rw", "")),
        });
    }
    let ended = Process::start(&mut command).end(WITHIN);
    ended.expect(0);
    // Without `group` in `systemTags`, thresholds would differ from k6, but samples do not.
    let is_unexpected = |line: &str| line.contains("warning") && !line.contains("`systemTags`");
    assert!(!ended.stderr.lines().any(is_unexpected), "{ended}");
    ended
}

/// The number of samples and the sum of exact values, by series. A gauge of VUs has a sample each
/// second.
type Series = BTreeMap<String, (u64, f64)>;

fn add(all: &mut Series, metric: &str, tags: &str, value: f64) {
    let (count, sum) = all.entry(format!("{metric} {tags}")).or_default();
    *count = if metric.starts_with("vus") { 1 } else { *count + 1 };
    *sum += if is_exact(metric) { value } else { 0.0 };
}

fn sorted(object: &Value) -> String {
    let pairs = object.as_object().into_iter().flatten();
    format!(
        "{:?}",
        pairs.map(|(name, value)| (name, value.to_string())).collect::<BTreeMap<_, _>>()
    )
}

#[track_caller]
fn assert_same<T: PartialEq + std::fmt::Debug>([k6, ours]: [BTreeMap<String, T>; 2], least: usize) {
    assert!(k6.len() >= least, "{k6:#?}");
    let differs = |name: &&String| k6.get(*name) != ours.get(*name);
    let row = |name: &String| format!("{name}: k6 {:?}, ours {:?}\n", k6.get(name), ours.get(name));
    let rows: String = k6.keys().chain(ours.keys()).filter(differs).map(row).collect();
    assert!(rows.is_empty(), "{rows}");
}

fn json_series(world: &World) -> Series {
    let (mut text, mut all) = (String::new(), Series::new());
    let file = std::fs::File::open(world.path("out.json.gz")).unwrap();
    flate2::read::GzDecoder::new(file).read_to_string(&mut text).unwrap();
    for line in text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
        let (metric, data) = (line["metric"].as_str().unwrap(), &line["data"]);
        if line["type"] == "Metric" {
            add(&mut all, metric, &line.to_string(), 0.0);
        } else {
            let tags = format!("{} {}", sorted(&data["tags"]), sorted(&data["metadata"]));
            add(&mut all, metric, &tags, data["value"].as_f64().unwrap());
        }
    }
    all
}

fn csv_series(world: &World) -> Series {
    let mut reader = csv::Reader::from_path(world.path("out.csv")).unwrap();
    let mut all = Series::from([(format!("{:?}", reader.headers().unwrap()), (1, 0.0))]);
    for row in reader.records().map(Result::unwrap) {
        // k6 writes extra tags in no fixed order.
        let mut tags: Vec<Vec<&str>> =
            row.iter().skip(3).map(|it| it.split('&').collect()).collect();
        tags.iter_mut().for_each(|tags| tags.sort_unstable());
        let tags = format!("{} digits {tags:?}", row[1].len());
        add(&mut all, &row[0], &tags, row[2].parse().unwrap());
    }
    all
}

#[needs("k6")]
#[test]
fn files_have_the_points_of_k6() {
    let world = World::new();
    let _target = write_script(&world, "0.5");
    let outs = ["json=out.json.gz", "csv=fileName=out.csv,timeFormat=unix_milli"];

    for variables in [&[][..], &[("K6_SYSTEM_TAGS", "status,ip,check,vu")]] {
        let [k6, ours] = [Tool::K6, Tool::Ours].map(|tool| {
            run(&world, tool, &outs, variables);
            (json_series(&world), csv_series(&world))
        });

        assert_same([k6.0, ours.0], 80);
        assert_same([k6.1, ours.1], 60);
    }
}

#[needs("k6", "prometheus")]
#[test]
fn prometheus_has_the_series_of_k6() {
    let world = World::new();
    let _target = write_script(&world, "0.5");
    let address = free_addresses(1).remove(0);
    let _server = prometheus(&world, &address, "native-histograms");
    let url = format!("http://{address}/api/v1/write");
    // Each run has its own label, and is read by it.
    let stored = |tool, run_name: &str, settings: &[(&str, &str)]| {
        let script = std::fs::read_to_string(world.path("test.js")).unwrap();
        world.write("test.js", script.replace("testid:", &format!("run: '{run_name}', testid:")));
        let variables = [&[("K6_PROMETHEUS_RW_SERVER_URL", url.as_str())], settings].concat();
        run(&world, tool, &["experimental-prometheus-rw"], &variables);
        world.write("test.js", script);
        let found = |text: String| {
            query(&address, "/api/v1/query?query=", &text).unwrap()["data"]["result"].take()
        };
        let mut all = BTreeMap::new();
        let current = found(format!("{{run='{run_name}'}}")).as_array().unwrap().len();
        all.insert("series that have not ended".to_owned(), json!(current));
        for mut series in found(format!("{{run='{run_name}'}}[1h]")).as_array().unwrap().clone() {
            series["metric"]["run"].take();
            let name = series["metric"]["__name__"].as_str().unwrap();
            let last = |list: &str| Some(series[list].as_array()?.last()?[1].clone());
            let number = |text: Value| text.as_str().unwrap().parse::<f64>().unwrap();
            let value = match (last("histograms"), last("values").map(number)) {
                (Some(histogram), _) if is_exact(name) => {
                    json!([histogram["count"], histogram["buckets"]])
                }
                (Some(histogram), _) => histogram["count"].clone(),
                // Percentiles come from a histogram.
                (None, Some(value)) if name.ends_with("_p99") && is_exact(name) => {
                    json!(format!("{value:.1e}"))
                }
                (None, Some(value))
                    if is_exact(name) || name.ends_with("_count") || name == "k6_vus_max" =>
                {
                    json!(format!("{value:.9}"))
                }
                (None, _) => Value::Null,
            };
            all.insert(sorted(&series["metric"]), value);
        }
        all
    };
    let statistics = [("K6_PROMETHEUS_RW_TREND_STATS", "p(99),min,max,avg,count,sum")];
    let native = [
        ("K6_PROMETHEUS_RW_TREND_AS_NATIVE_HISTOGRAM", "true"),
        ("K6_PROMETHEUS_RW_STALE_MARKERS", "true"),
    ];

    assert_same([stored(Tool::K6, "a", &statistics), stored(Tool::Ours, "b", &statistics)], 200);
    assert_same([stored(Tool::K6, "c", &native), stored(Tool::Ours, "d", &native)], 80);
}

#[needs("k6", "influxd")]
#[test]
fn influxdb_has_the_series_of_k6() {
    let world = World::new();
    let _target = write_script(&world, "0.5");
    let (_server, address) = influxdb(&world);

    let stored = [(Tool::K6, "k6"), (Tool::Ours, "ours")].map(|(tool, database)| {
        let out = format!("influxdb=http://{address}/{database}");
        run(&world, tool, &[&out], &[("K6_INFLUXDB_TAGS_AS_FIELDS", "url,status:int")]);
        let found =
            query(&address, &format!("/query?db={database}&q="), "SELECT * FROM /./ GROUP BY *");
        let mut all = Series::new();
        for series in found.unwrap()["results"][0]["series"].as_array().unwrap() {
            assert_eq!(series["columns"], json!(["time", "status", "url", "value"]));
            for row in series["values"].as_array().unwrap() {
                let tags = format!("{} {} {}", sorted(&series["tags"]), row[1], row[2]);
                add(&mut all, series["name"].as_str().unwrap(), &tags, row[3].as_f64().unwrap());
            }
        }
        all
    });

    assert_same(stored, 80);
}

#[needs("k6")]
#[test]
fn a_collector_has_the_instruments_of_k6_over_grpc_and_http() {
    let world = World::new();
    // k6 ends its exporter before it has added up the samples of its last second.
    let _target = write_script(&world, "0");
    let script = std::fs::read_to_string(world.path("test.js")).unwrap();
    world.write("test.js", script.replace("orders.add(5);", "sleep(1.2);"));
    let exported = |tool, protocol: &str| {
        let collector = otlp::Collector::start(protocol);
        let own = |name| format!("K6_OTEL_{}_EXPORTER_{name}", protocol.to_uppercase());
        let (endpoint, insecure) = (own("ENDPOINT"), own("INSECURE"));
        let variables = [
            ("K6_OTEL_EXPORTER_TYPE", protocol),
            (&endpoint, collector.address()),
            (&insecure, "true"),
            ("K6_OTEL_METRIC_PREFIX", "k6_"),
            ("K6_OTEL_HEADERS", "x-team=a%20b"),
        ];
        run(&world, tool, &["experimental-opentelemetry"], &variables);
        let mut points = until("an export", WITHIN, || collector.last());
        points.retain(|name, _| !name.contains("::teardown") && !name.starts_with("k6_vus"));
        points
    };

    let k6 = exported(Tool::K6, "grpc");

    assert_same([k6.clone(), exported(Tool::Ours, "grpc")], 80);
    assert_same([k6, exported(Tool::Ours, "http")], 80);
}
