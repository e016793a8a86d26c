//! The backends that keep only the last value of an interval: StatsD, Datadog, and Graphite.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyperscale_testkit::{Process, WITHIN, free_addresses, until};
use serde_json::{Value, json};
use tokio::net::UdpSocket;
use tokio::time::Instant;

use super::Stored;
use super::backends::{Backends, port, relay_to, stored_from};
use super::relay::Relay;
use crate::pages::node;
use crate::receivers::carbon;

/// A backend for StatsD that appends each flush to a file.
const STATSD_BACKEND: &str = r#"
const { appendFileSync } = require("node:fs");
exports.init = (_started, _config, events) => {
  events.on("flush", (_time, { counters, gauges }) => {
    appendFileSync("flushes.jsonl", JSON.stringify({ ...counters, ...gauges }) + "\n");
  });
  return true;
};
"#;

/// Prints the totals of the steps' series that have a resolution of one minute.
const WHISPER_TOTALS: &str = r#"
import pathlib, time, whisper
def values(name):
    files = pathlib.Path("storage/whisper/hyperscale/shop/local").glob(f"w_*/{name}_1m.wsp")
    return [value for file in files for value in whisper.fetch(str(file), time.time() - 900)[1] if value]
print(sum(values("requests")), sum(values("failed")), max(values("p99"), default=0))
"#;

/// The retention in Debian's package. Carbon's own example has the same resolution.
const DEFAULT_RETENTIONS: &str = "60s:1d,5m:30d,1h:3y";
const DATADOG_FLUSH_INTERVAL: Duration = Duration::from_secs(10);

impl Backends<'_> {
    pub(super) fn start_statsd(&mut self) {
        let world = self.world;
        let addresses = free_addresses(2);
        let backend = world.write("backend.cjs", STATSD_BACKEND);
        let config = json!({
            "address": "127.0.0.1", "port": port(&addresses[0]).parse::<u16>().unwrap(),
            "mgmt_address": "127.0.0.1", "mgmt_port": port(&addresses[1]).parse::<u16>().unwrap(),
            "backends": [backend],
        });
        let config = world.write("statsd.js", config.to_string());

        // StatsD calls `util.log`, which Node.js has removed.
        let start = world
            .write("start.cjs", "require('util').log = console.log; require('statsd/stats.js');");
        self.servers.push(Process::start(node(world).arg(start).arg(config)));
        until("StatsD listens", WITHIN, || TcpStream::connect(&addresses[1]).ok());

        let relay = Relay::udp(&self.runtime, addresses[0].parse().unwrap());
        self.add_output("statsd", "RELAY", relay, move || {
            let mut parts = Vec::new();
            for line in std::fs::read_to_string(world.path("flushes.jsonl")).ok()?.lines() {
                let flush: BTreeMap<String, Value> = serde_json::from_str(line).ok()?;
                let of_steps =
                    flush.iter().filter(|(name, _)| name.starts_with("hyperscale.shop.local.w_"));
                let of_requests = of_steps.filter(|(name, _)| !name.contains(".checks."));
                parts.extend(
                    of_requests.map(|(name, value)| part_named(name, value.as_f64().unwrap())),
                );
            }
            Some(Stored::total(parts))
        });
    }

    /// In each interval, Datadog's agent adds up a counter, and keeps the last value of a gauge.
    pub(super) fn start_datadog(&mut self) {
        let socket = self.runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap();
        let relay = Relay::udp(&self.runtime, socket.local_addr().unwrap());

        let values = Arc::new(Mutex::new(BTreeMap::new()));
        let received = Arc::clone(&values);
        self.runtime.spawn(async move {
            let mut buffer = vec![0; 2_000];
            let mut first = None;
            while let Ok(length) = socket.recv(&mut buffer).await {
                let elapsed = first.get_or_insert_with(Instant::now).elapsed();
                let interval = elapsed.as_secs() / DATADOG_FLUSH_INTERVAL.as_secs();

                for line in str::from_utf8(&buffer[..length]).unwrap().lines() {
                    let (name, rest) = line.split_once(':').unwrap();
                    let [value, kind, tags] = rest.split('|').collect::<Vec<_>>()[..] else {
                        panic!("{line}")
                    };

                    let mut received = received.lock().unwrap();
                    let kept =
                        received.entry((name.to_owned(), tags.to_owned(), interval)).or_insert(0.0);
                    *kept = value.parse::<f64>().unwrap() + if kind == "c" { *kept } else { 0.0 };
                }
            }
        });

        self.add_output("datadog", "RELAY", relay, move || {
            let values = values.lock().unwrap();
            let of_steps = values.iter().filter(|((name, ..), _)| name.matches('.').count() == 1);
            Some(Stored::total(of_steps.map(|((name, ..), value)| part_named(name, *value))))
        });
    }

    pub(super) fn start_graphite(&mut self) {
        let world = self.world;
        let (server, address) = carbon(world, DEFAULT_RETENTIONS);
        self.servers.push(server);

        self.add_output("graphite", "RELAY", relay_to(&address), move || {
            stored_from(world, "/usr/bin/python3", &["-c", WHISPER_TOTALS])
        });
    }
}

/// What the value of a step's series adds to the totals.
fn part_named(name: &str, value: f64) -> Stored {
    match name.rsplit('.').next() {
        Some("requests") => Stored { requests: value, ..Stored::default() },
        Some("failed") => Stored { failed: value, ..Stored::default() },
        Some("p99") => Stored { p99_ms: value, ..Stored::default() },
        _ => Stored::default(),
    }
}
