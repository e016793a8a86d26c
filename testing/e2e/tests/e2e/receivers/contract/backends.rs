//! A backend behind a relay for each network output, and the query for what it has stored.

use std::collections::BTreeMap;
use std::net::TcpStream;

use hyperscale_testkit::{Process, Receiver, WITHIN, World, free_addresses, http, until};
use serde_json::Value;
use tokio::runtime::Runtime;

use super::Stored;
use super::relay::Relay;
use crate::others::{postgresql, printed};
use crate::receivers::{influxdb, prometheus, query};

/// Some outputs have a second connection for their setup, and a busy machine can leave a connection
/// idle until it expires. Without reuse, an output would open 10 or more.
const CONNECTIONS_MAX: usize = 4;
pub(super) const SQL_TOTALS: &str =
    "SELECT sum(requests), sum(failed), max(p99_ms) FROM hyperscale_steps";

/// Runs the mock broker of librdkafka, and copies its messages to a file.
const KAFKA: &str = r#"
from confluent_kafka import Consumer, Producer, TopicPartition
consumer = Consumer({"test.mock.num.brokers": 1, "group.id": "test"})
broker = next(iter(consumer.list_topics(timeout=30).brokers.values()))
address = f"{broker.host}:{broker.port}"
topic = Producer({"bootstrap.servers": address}).list_topics("rows", timeout=30).topics["rows"]
consumer.assign([TopicPartition("rows", partition, 0) for partition in topic.partitions])
print("broker on", address, flush=True)
with open("kafka.jsonl", "wb", buffering=0) as file:
    while True:
        message = consumer.poll(0.2)
        if message is not None and not message.error():
            file.write(message.value() + b"\n")
"#;

const MONGODB_TOTALS: &str = r#"
import sys, pymongo
rows = list(pymongo.MongoClient(sys.argv[1]).tests.hyperscale_steps.find())
print(sum(row["requests"] for row in rows), sum(row["failed"] for row in rows),
      max((row["p99_ms"] or 0 for row in rows), default=0))
"#;

/// Creates the bucket if it is missing, and prints the totals in it.
const BUCKET_TOTALS: &str = r#"
import os, sys
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
from pyarrow import fs, parquet
store = fs.S3FileSystem(access_key="tester", secret_key="secret12", region="us-east-1",
                        endpoint_override=sys.argv[1], scheme="http", allow_bucket_creation=True)
store.create_dir("runs")
files = store.get_file_info(fs.FileSelector("runs/tests/steps", allow_not_found=True))
rows = [row for file in files for row in parquet.read_table(file.path, filesystem=store).to_pylist()]
print(sum(row["requests"] for row in rows), sum(row["failed"] for row in rows),
      max((row["p99_ms"] or 0 for row in rows), default=0))
"#;

pub(super) struct TestedOutput<'a> {
    pub(super) kind: &'static str,
    pub(super) flag: String,
    /// A file has none.
    pub(super) relay: Option<Relay>,
    pub(super) connections_max: usize,
    /// Queries the backend directly, without the relay.
    pub(super) query: Box<dyn Fn() -> Option<Stored> + 'a>,
}

pub(super) struct Backends<'a> {
    pub(super) outputs: Vec<TestedOutput<'a>>,
    /// The environment variables that the outputs need.
    pub(super) variables: BTreeMap<String, String>,
    pub(super) world: &'a World,
    pub(super) runtime: Runtime,
    pub(super) servers: Vec<Process>,
}

impl<'a> Backends<'a> {
    pub(super) fn new(world: &'a World) -> Self {
        let runtime = Runtime::new().unwrap();
        Self {
            outputs: Vec::new(),
            variables: BTreeMap::new(),
            world,
            runtime,
            servers: Vec::new(),
        }
    }

    pub(super) fn start_all(world: &'a World) -> Self {
        let mut backends = Self::new(world);
        backends.start_prometheus();
        backends.start_influxdb();
        backends.start_collector();
        backends.start_prometheus_otlp();
        backends.start_k6_collector("grpc");
        backends.start_statsd();
        backends.start_datadog();
        backends.start_graphite();
        backends.start_jsonl_receiver();
        backends.start_template_receivers();
        backends.start_redis();
        backends.start_mongodb();
        backends.start_kafka();
        backends.start_postgresql();
        backends.start_mariadb();
        backends.start_minio();
        backends.add_files();
        backends
    }

    pub(super) fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Adds an output. The word `RELAY` in its destination stands for the relay's address.
    pub(super) fn add_output(
        &mut self,
        kind: &'static str,
        destination: &str,
        relay: impl Into<Option<Relay>>,
        query: impl Fn() -> Option<Stored> + 'a,
    ) {
        let relay = relay.into();
        let address = relay.as_ref().map(|relay| relay.address().to_string());
        let destination = destination.replace("RELAY", &address.unwrap_or_default());
        let separator = if destination.is_empty() { "" } else { "=" };
        self.outputs.push(TestedOutput {
            kind,
            flag: format!("--out={kind}{separator}{destination}"),
            relay,
            connections_max: CONNECTIONS_MAX,
            query: Box::new(query),
        });
    }

    fn start_prometheus(&mut self) {
        let [plain, native] = ["", "native-histograms"].map(|features| {
            let address = free_addresses(1).remove(0);
            self.servers.push(prometheus(self.world, &address, features));
            address
        });
        let stored_in = |address: &str, expressions: [&'static str; 3]| {
            let address = address.to_owned();
            move || {
                let [requests, failed, p99] = expressions.map(|expression| -> Option<f64> {
                    let response = query(&address, "/api/v1/query?query=", expression)?;
                    response["data"]["result"][0]["value"][1].as_str()?.parse().ok()
                });
                Some(Stored { requests: requests?, failed: failed?, p99_ms: p99? * 1e3 })
            }
        };

        let failed = "sum(hyperscale_failed_requests_total)";
        let of_gauges = [
            "sum(hyperscale_requests_total)",
            failed,
            "max(max_over_time(hyperscale_latency_quantile_seconds{quantile='0.99'}[1h]))",
        ];
        self.add_output(
            "prometheus",
            "http://RELAY",
            relay_to(&plain),
            stored_in(&plain, of_gauges),
        );
        let of_histograms = [
            "sum(histogram_count(hyperscale_latency_seconds))",
            failed,
            "max(histogram_quantile(0.99, hyperscale_latency_seconds))",
        ];
        self.add_output(
            "prometheus",
            "http://RELAY",
            relay_to(&native),
            stored_in(&native, of_histograms),
        );

        let relay = relay_to(&plain);
        let url = format!("http://{}/api/v1/write", relay.address());
        self.set_variable("K6_PROMETHEUS_RW_SERVER_URL", &url);
        self.set_variable("K6_PROMETHEUS_RW_PUSH_INTERVAL", "200ms");
        let of_k6 = [
            "sum(k6_http_reqs_total)",
            "sum(k6_http_reqs_total{expected_response='false'})",
            "max(k6_http_req_duration_p99)",
        ];
        self.add_output("k6-prometheus", "", relay, stored_in(&plain, of_k6));
    }

    fn start_influxdb(&mut self) {
        let (server, address) = influxdb(self.world);
        self.servers.push(server);
        assert_eq!(http(&address, "POST", "/query?q=CREATE%20DATABASE%20load", &[], "").0, 200);

        let of_steps = "SELECT sum(requests) FROM hyperscale; SELECT sum(failed) FROM hyperscale; \
                        SELECT max(p99) FROM hyperscale";
        let of_k6 = "SELECT sum(value) FROM http_reqs; SELECT sum(value) FROM http_req_failed; \
                     SELECT percentile(value, 99) FROM http_req_duration";
        for (kind, selects) in [("influxdb", of_steps), ("k6-influxdb", of_k6)] {
            let address = address.clone();
            self.add_output(kind, "http://RELAY/load", relay_to(&address), move || {
                let response = query(&address, "/query?db=load&q=", selects)?;
                let value =
                    |at: usize| response["results"][at]["series"][0]["values"][0][1].as_f64();
                Some(Stored { requests: value(0)?, failed: value(1)?, p99_ms: value(2)? })
            });
        }
    }

    fn start_jsonl_receiver(&mut self) {
        let receiver = Receiver::start();
        self.add_output("jsonl", "http://RELAY", relay_to(&receiver.address), move || {
            totals_of_rows(&bodies(&receiver))
        });
    }

    fn start_template_receivers(&mut self) {
        // The summary has microseconds.
        let of_summary = "${totals.requests} ${totals.failed} ${latency_us.p99}e-3";
        let of_row = "${new_requests} ${new_failed} ${p99_ms}";
        self.start_template_receiver("webhook", "text/plain", of_summary);
        self.start_template_receiver("http", "application/x-ndjson", of_row);

        // AWS takes one row in each request, so each of the four steps gets its own connection.
        self.start_template_receiver("http", "application/x-amz-json-1.0", of_row);
        self.outputs.last_mut().unwrap().connections_max *= 4;
    }

    fn start_template_receiver(&mut self, kind: &'static str, content_type: &str, body: &str) {
        let receiver = Receiver::start();
        let relay = relay_to(&receiver.address);
        let address = relay.address();
        let file = format!("{}.http", content_type.replace('/', "-"));
        let template = format!("POST http://{address}/\ncontent-type: {content_type}\n\n{body}\n");
        self.world.write(&file, template);

        self.add_output(kind, &file, relay, move || {
            Some(Stored::total(bodies(&receiver).lines().map(|row| Stored::parse(row).unwrap())))
        });
    }

    fn start_redis(&mut self) {
        let world = self.world;
        let address = free_addresses(1).remove(0);
        let options = ["--bind", "127.0.0.1", "--port", port(&address), "--save", ""];
        self.servers.push(Process::start(world.of("redis-server").args(options)));
        until("Redis listens", WITHIN, || TcpStream::connect(&address).ok());

        self.add_output("redis", "redis://RELAY/0", relay_to(&address), move || {
            let arguments = ["-p", port(&address), "--raw", "XRANGE", "hyperscale", "-", "+"];
            totals_of_rows(&stdout_of(world, "redis-cli", &arguments)?)
        });
    }

    fn start_mongodb(&mut self) {
        let world = self.world;
        let address = free_addresses(1).remove(0);
        std::fs::create_dir(world.path("mongodb")).unwrap();
        let options = ["--nounixsocket", "--quiet", "--dbpath=mongodb", "--port", port(&address)];
        self.servers.push(Process::start(world.of("mongod").args(options)));

        let relay = relay_to(&address);
        let sum = move || stored_from(world, "python3", &["-c", MONGODB_TOTALS, &address]);
        until("MongoDB responds", WITHIN, &sum);
        self.add_output("mongodb", "mongodb://RELAY/tests", relay, sum);
    }

    fn start_kafka(&mut self) {
        let broker = Process::start(self.world.of("python3").args(["-c", KAFKA]));
        let relay = relay_to(&broker.announced("broker on"));
        self.servers.push(broker);

        let file = self.world.path("kafka.jsonl");
        self.add_output("kafka", "RELAY/rows", relay, move || {
            totals_of_rows(&std::fs::read_to_string(&file).ok()?)
        });
    }

    fn start_postgresql(&mut self) {
        let world = self.world;
        let (server, address) = postgresql(world, &["--fsync=off"], |_| {});
        self.servers.push(server);

        let url = format!("postgres://me@{address}/postgres");
        let select = move |text: &str| stored_from(world, "psql", &["-XAt", "-c", text, &url]);
        until("PostgreSQL responds", WITHIN, || select("SELECT 0, 0, 0"));

        let relay = relay_to(&address);
        self.add_output("postgres", "postgres://me@RELAY/postgres", relay, move || {
            select(SQL_TOTALS)
        });
    }

    fn start_mariadb(&mut self) {
        let world = self.world;
        let address = free_addresses(1).remove(0);
        let directory = world.path("mariadb");
        std::fs::create_dir(&directory).unwrap();

        let mut command = world.of("mariadbd");
        command.args([
            "--no-defaults",
            "--skip-grant-tables",
            "--skip-networking=0",
            "--user=root",
        ]);
        command.arg(format!("--datadir={}", directory.display())).arg("--socket=socket");
        command.arg("--bind-address=127.0.0.1").arg(format!("--port={}", port(&address)));
        // The output must commit its rows whatever the server's default is.
        self.servers.push(Process::start(command.arg("--autocommit=0")));

        let relay = relay_to(&address);
        let select = move |text: &str| {
            let arguments =
                ["--no-defaults", "-N", "-h127.0.0.1", "-P", port(&address), "-e", text];
            stored_from(world, "mariadb", &arguments)
        };
        until("there is a database", WITHIN, || select("CREATE DATABASE tests; SELECT 0, 0, 0"));
        self.add_output("mysql", "mysql://me@RELAY/tests", relay, move || {
            select(&format!("USE tests; {SQL_TOTALS}"))
        });
    }

    fn start_minio(&mut self) {
        let world = self.world;
        let address = free_addresses(1).remove(0);
        let mut command = world.of("minio");
        command.args(["server", "storage", "--address", &address]);
        command.envs([("MINIO_ROOT_USER", "tester"), ("MINIO_ROOT_PASSWORD", "secret12")]);
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        self.servers.push(Process::start(&mut command));

        let relay = relay_to(&address);
        self.set_variable("AWS_ENDPOINT", &format!("http://{}", relay.address()));
        self.set_variable("AWS_ACCESS_KEY_ID", "tester");
        self.set_variable("AWS_SECRET_ACCESS_KEY", "secret12");
        self.set_variable("AWS_REGION", "us-east-1");

        let sum = move || stored_from(world, "python3", &["-c", BUCKET_TOTALS, &address]);
        until("there is a bucket", WITHIN, &sum);
        self.add_output("parquet", "s3://runs/tests", relay, sum);
    }
}

pub(super) fn port(address: &str) -> &str {
    address.rsplit_once(':').unwrap().1
}

fn stdout_of(world: &World, program: &str, arguments: &[&str]) -> Option<String> {
    let mut command = world.of(program);
    command.args(arguments);
    printed(command)
}

pub(super) fn stored_from(world: &World, program: &str, arguments: &[&str]) -> Option<Stored> {
    Stored::parse(&stdout_of(world, program, arguments)?)
}

fn bodies(receiver: &Receiver) -> String {
    let requests = receiver.received().into_iter();
    requests.map(|request| String::from_utf8(request.body).unwrap()).collect()
}

/// Adds up the JSON lines of a text, in which a corrected row replaces the earlier row. Returns
/// `None` while a line is incomplete.
fn totals_of_rows(text: &str) -> Option<Stored> {
    let mut counts = BTreeMap::new();
    for line in text.lines().filter(|line| line.starts_with('{')) {
        let row: Value = serde_json::from_str(line).ok()?;
        if let Some(requests) = row["requests"].as_f64() {
            let failed = row["failed"].as_f64()?;
            let stored = Stored { requests, failed, p99_ms: row["p99_ms"].as_f64().unwrap_or(0.0) };
            counts.insert(format!("{} {}", row["at"], row["step"]), stored);
        }
    }
    Some(Stored::total(counts.into_values()))
}

pub(super) fn relay_to(server: &str) -> Relay {
    Relay::tcp(server.parse().unwrap())
}
