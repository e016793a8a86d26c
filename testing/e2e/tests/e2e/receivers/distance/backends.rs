//! A backend behind a relay for each network output, and the query that counts its requests.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use hyperscale_mock_server::MockServer;
use hyperscale_testkit::{Process, Receiver, WITHIN, World, free_addresses, http, until};
use serde_json::Value;
use tokio::net::UdpSocket;
use tokio::runtime::Runtime;

use super::relay::Relay;
use crate::k6_outputs::otlp::Collector;
use crate::others::{postgresql, printed};
use crate::receivers::{influxdb, prometheus, query};

/// Some outputs have a second connection for their setup, and a busy machine can leave a connection
/// idle until it expires. Without reuse, an output would open 10 or more.
const CONNECTIONS_MAX: usize = 4;
const SQL_SUM: &str = "SELECT sum(requests) FROM hyperscale_steps";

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

const MONGODB_SUM: &str = r#"
import sys, pymongo
print(sum(row["requests"] for row in pymongo.MongoClient(sys.argv[1]).tests.hyperscale_steps.find()))
"#;

/// Creates the bucket if it is missing, and prints the number of requests in it.
const BUCKET_SUM: &str = r#"
import os, sys
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
from pyarrow import fs, parquet
store = fs.S3FileSystem(access_key="tester", secret_key="secret12", region="us-east-1",
                        endpoint_override=sys.argv[1], scheme="http", allow_bucket_creation=True)
store.create_dir("runs")
files = store.get_file_info(fs.FileSelector("runs/tests/steps", allow_not_found=True))
print(sum(sum(parquet.read_table(file.path, filesystem=store)["requests"].to_pylist()) for file in files))
"#;

pub(super) struct DistantOutput<'a> {
    pub(super) kind: &'static str,
    pub(super) flag: String,
    pub(super) relay: Relay,
    pub(super) connections_max: usize,
    /// Queries the backend directly, without the relay.
    pub(super) stored_requests: Box<dyn Fn() -> Option<f64> + 'a>,
}

pub(super) struct Backends<'a> {
    pub(super) outputs: Vec<DistantOutput<'a>>,
    /// The environment variables that the outputs need.
    pub(super) variables: BTreeMap<String, String>,
    world: &'a World,
    runtime: Runtime,
    servers: Vec<Process>,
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
        backends.start_k6_collector("grpc");
        backends.start_agent("statsd", "hyperscale.shop.local.w_");
        backends.start_agent("datadog", "hyperscale.requests:");
        backends.start_graphite();
        backends.start_jsonl_receiver();
        backends.start_template_receivers();
        backends.start_redis();
        backends.start_mongodb();
        backends.start_kafka();
        backends.start_postgresql();
        backends.start_mariadb();
        backends.start_minio();
        backends
    }

    fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Adds an output. The word `RELAY` in its destination stands for the relay's address.
    fn add_output(
        &mut self,
        kind: &'static str,
        destination: &str,
        relay: Relay,
        stored_requests: impl Fn() -> Option<f64> + 'a,
    ) {
        let destination = destination.replace("RELAY", &relay.address().to_string());
        let separator = if destination.is_empty() { "" } else { "=" };
        self.outputs.push(DistantOutput {
            kind,
            flag: format!("--out={kind}{separator}{destination}"),
            relay,
            connections_max: CONNECTIONS_MAX,
            stored_requests: Box::new(stored_requests),
        });
    }

    fn start_prometheus(&mut self) {
        let address = free_addresses(1).remove(0);
        self.servers.push(prometheus(self.world, &address, "native-histograms"));
        let value_of = |expression: &'static str| {
            let address = address.clone();
            move || -> Option<f64> {
                let response = query(&address, "/api/v1/query?query=", expression)?;
                response["data"]["result"][0]["value"][1].as_str()?.parse().ok()
            }
        };

        // The comparison has a value only if the counters and the histograms agree.
        let requests =
            "sum(hyperscale_requests_total) == sum(histogram_count(hyperscale_latency_seconds))";
        self.add_output("prometheus", "http://RELAY", relay_to(&address), value_of(requests));

        let relay = relay_to(&address);
        let url = format!("http://{}/api/v1/write", relay.address());
        self.set_variable("K6_PROMETHEUS_RW_SERVER_URL", &url);
        self.set_variable("K6_PROMETHEUS_RW_PUSH_INTERVAL", "200ms");
        self.add_output("k6-prometheus", "", relay, value_of("sum(k6_http_reqs_total)"));
    }

    fn start_influxdb(&mut self) {
        let (server, address) = influxdb(self.world);
        self.servers.push(server);
        assert_eq!(http(&address, "POST", "/query?q=CREATE%20DATABASE%20load", &[], "").0, 200);

        for (kind, select) in [
            ("influxdb", "SELECT sum(requests) FROM hyperscale"),
            ("k6-influxdb", "SELECT sum(value) FROM http_reqs"),
        ] {
            let address = address.clone();
            self.add_output(kind, "http://RELAY/load", relay_to(&address), move || {
                let response = query(&address, "/query?db=load&q=", select)?;
                response["results"][0]["series"][0]["values"][0][1].as_f64()
            });
        }
    }

    fn start_collector(&mut self) {
        let receiver = Receiver::start();
        self.add_output("otlp", "http://RELAY", relay_to(&receiver.address), move || {
            let mut requests = 0.0;
            for request in receiver.received() {
                let body: Value = serde_json::from_slice(&request.body).unwrap();
                let metrics =
                    body["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array()?;
                for metric in
                    metrics.iter().filter(|metric| metric["name"] == "hyperscale.requests")
                {
                    for point in metric["sum"]["dataPoints"].as_array()? {
                        requests += point["asInt"].as_str()?.parse::<f64>().unwrap();
                    }
                }
            }
            Some(requests)
        });
    }

    pub(super) fn start_k6_collector(&mut self, protocol: &str) {
        let collector = Collector::start(protocol);
        let relay = relay_to(collector.address());

        let prefix = format!("K6_OTEL_{}_EXPORTER", protocol.to_uppercase());
        self.set_variable(&format!("{prefix}_ENDPOINT"), &relay.address().to_string());
        self.set_variable(&format!("{prefix}_INSECURE"), "true");
        self.set_variable("K6_OTEL_EXPORTER_TYPE", protocol);
        self.set_variable("K6_OTEL_EXPORT_INTERVAL", "200ms");
        self.set_variable("K6_OTEL_HEADERS", "x-team=a%20b");

        self.add_output("k6-opentelemetry", "", relay, move || {
            let mut requests = 0.0;
            for (series, fields) in collector.last()? {
                if series.starts_with("http_reqs ") {
                    requests += f64::from_le_bytes(fields[0].as_slice().try_into().unwrap());
                }
            }
            Some(requests)
        });
    }

    /// Adds up the request counters whose lines begin with `prefix`, as a StatsD agent does.
    fn start_agent(&mut self, kind: &'static str, prefix: &'static str) {
        let socket = self.runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap();
        let relay = Relay::udp(&self.runtime, socket.local_addr().unwrap());

        let text = Arc::new(Mutex::new(String::new()));
        let received = Arc::clone(&text);
        self.runtime.spawn(async move {
            let mut buffer = vec![0; 2_000];
            while let Ok(length) = socket.recv(&mut buffer).await {
                received.lock().unwrap().push_str(str::from_utf8(&buffer[..length]).unwrap());
            }
        });

        self.add_output(kind, "RELAY", relay, move || {
            let text = text.lock().unwrap();
            let lines = text.lines().filter(|line| line.starts_with(prefix));
            let counts = lines.filter_map(|line| line.split_once(".requests:")?.1.split_once('|'));
            Some(counts.map(|(count, _)| count.parse::<f64>().unwrap()).sum())
        });
    }

    fn start_graphite(&mut self) {
        let text = Arc::new(Mutex::new(String::new()));
        let received = Arc::clone(&text);
        let server = MockServer::raw(move |stream| {
            let lines = std::io::read_to_string(stream)?;
            received.lock().unwrap().push_str(&lines);
            Ok(())
        });

        let relay = Relay::tcp(server.address());
        self.add_output("graphite", "RELAY", relay, move || {
            let _keep_running = &server;
            let text = text.lock().unwrap();

            // A later value of a second replaces the earlier value.
            let mut counts = BTreeMap::new();
            for line in text.lines().filter(|line| line.starts_with("hyperscale.shop.local.w_")) {
                let Some((step, rest)) = line.split_once(".requests ") else { continue };
                let (count, second) = rest.split_once(' ')?;
                counts.insert((step, second), count.parse::<f64>().unwrap());
            }
            Some(counts.values().sum())
        });
    }

    fn start_jsonl_receiver(&mut self) {
        let receiver = Receiver::start();
        self.add_output("jsonl", "http://RELAY", relay_to(&receiver.address), move || {
            requests_in_rows(&bodies(&receiver))
        });
    }

    fn start_template_receivers(&mut self) {
        self.start_template_receiver("webhook", "text/plain", "${totals.requests}");
        self.start_template_receiver("http", "application/x-ndjson", "${new_requests}");

        // AWS takes one row in each request, so each of the four steps gets its own connection.
        self.start_template_receiver("http", "application/x-amz-json-1.0", "${new_requests}");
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
            Some(bodies(&receiver).lines().map(|count| count.parse::<f64>().unwrap()).sum())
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
            requests_in_rows(&stdout_of(world, "redis-cli", &arguments)?)
        });
    }

    fn start_mongodb(&mut self) {
        let world = self.world;
        let address = free_addresses(1).remove(0);
        std::fs::create_dir(world.path("mongodb")).unwrap();
        let options = ["--nounixsocket", "--quiet", "--dbpath=mongodb", "--port", port(&address)];
        self.servers.push(Process::start(world.of("mongod").args(options)));

        let relay = relay_to(&address);
        let sum = move || number_from(world, "python3", &["-c", MONGODB_SUM, &address]);
        until("MongoDB responds", WITHIN, &sum);
        self.add_output("mongodb", "mongodb://RELAY/tests", relay, sum);
    }

    fn start_kafka(&mut self) {
        let broker = Process::start(self.world.of("python3").args(["-c", KAFKA]));
        let relay = relay_to(&broker.announced("broker on"));
        self.servers.push(broker);

        let file = self.world.path("kafka.jsonl");
        self.add_output("kafka", "RELAY/rows", relay, move || {
            requests_in_rows(&std::fs::read_to_string(&file).ok()?)
        });
    }

    fn start_postgresql(&mut self) {
        let world = self.world;
        let (server, address) = postgresql(world, &["--fsync=off"], |_| {});
        self.servers.push(server);

        let url = format!("postgres://me@{address}/postgres");
        let select = move |text: &str| number_from(world, "psql", &["-XAt", "-c", text, &url]);
        until("PostgreSQL responds", WITHIN, || select("SELECT 1"));

        let relay = relay_to(&address);
        self.add_output("postgres", "postgres://me@RELAY/postgres", relay, move || select(SQL_SUM));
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
            number_from(world, "mariadb", &arguments)
        };
        until("there is a database", WITHIN, || select("CREATE DATABASE tests; SELECT 1"));
        self.add_output("mysql", "mysql://me@RELAY/tests", relay, move || {
            select(&format!("USE tests; {SQL_SUM}"))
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

        let sum = move || number_from(world, "python3", &["-c", BUCKET_SUM, &address]);
        until("there is a bucket", WITHIN, &sum);
        self.add_output("parquet", "s3://runs/tests", relay, sum);
    }
}

fn port(address: &str) -> &str {
    address.rsplit_once(':').unwrap().1
}

fn stdout_of(world: &World, program: &str, arguments: &[&str]) -> Option<String> {
    let mut command = world.of(program);
    command.args(arguments);
    printed(command)
}

fn number_from(world: &World, program: &str, arguments: &[&str]) -> Option<f64> {
    stdout_of(world, program, arguments)?.parse().ok()
}

fn bodies(receiver: &Receiver) -> String {
    let requests = receiver.received().into_iter();
    requests.map(|request| String::from_utf8(request.body).unwrap()).collect()
}

/// Adds up the JSON lines of a text, in which a corrected row replaces the earlier row. Returns
/// `None` while a line is incomplete.
fn requests_in_rows(text: &str) -> Option<f64> {
    let mut counts = BTreeMap::new();
    for line in text.lines().filter(|line| line.starts_with('{')) {
        let row: Value = serde_json::from_str(line).ok()?;
        if let Some(requests) = row["requests"].as_f64() {
            counts.insert(format!("{} {}", row["at"], row["step"]), requests);
        }
    }
    Some(counts.values().sum())
}

fn relay_to(server: &str) -> Relay {
    Relay::tcp(server.parse().unwrap())
}
