//! The outputs that write to a local file.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Stored;
use super::backends::{Backends, SQL_TOTALS, stored_from};

const SQLITE_QUERY: &str =
    "import sqlite3, sys; print(*sqlite3.connect('rows.db').execute(sys.argv[1]).fetchone())";

type Row = BTreeMap<String, String>;

impl Backends<'_> {
    pub(super) fn add_files(&mut self) {
        let world = self.world;
        let rows_of = move |file: &str| -> Vec<Row> {
            let rows = csv::Reader::from_path(world.path(file)).unwrap().into_deserialize();
            rows.map(Result::unwrap).collect()
        };

        self.add_output("sqlite", "rows.db", None, move || {
            stored_from(world, "python3", &["-c", SQLITE_QUERY, SQL_TOTALS])
        });

        self.add_output("live-csv", "live.csv", None, move || {
            // A corrected row replaces the earlier one.
            let mut latest = BTreeMap::new();
            for row in rows_of("live.csv").into_iter().filter(|row| !row["step"].is_empty()) {
                let stored = Stored::parse(&format!(
                    "{} {} {}",
                    row["requests"], row["failed"], row["p99_ms"]
                ))?;
                latest.insert((row["at"].clone(), row["step"].clone()), stored);
            }
            Some(Stored::total(latest.into_values()))
        });

        // The remaining files have a line for each request, so the slowest one stands for the p99.
        self.add_output("requests", "requests.csv", None, move || {
            Some(Stored::total(rows_of("requests.csv").iter().map(|row| Stored {
                requests: 1.0,
                failed: f64::from(row["outcome"] != "ok"),
                p99_ms: row["latency_ms"].parse().unwrap(),
            })))
        });

        self.add_output("k6-csv", "k6.csv", None, move || {
            let samples = rows_of("k6.csv");
            Some(Stored::total(
                samples.iter().map(|row| {
                    k6_sample(&row["metric_name"], row["metric_value"].parse().unwrap())
                }),
            ))
        });

        self.add_output("k6-json", "k6.jsonl", None, move || {
            let text = std::fs::read_to_string(world.path("k6.jsonl")).unwrap();
            let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            let samples = lines.filter_map(|line| {
                Some(k6_sample(line["metric"].as_str()?, line["data"]["value"].as_f64()?))
            });
            Some(Stored::total(samples))
        });
    }
}

fn k6_sample(metric: &str, value: f64) -> Stored {
    match metric {
        "http_reqs" => Stored { requests: value, ..Stored::default() },
        "http_req_failed" => Stored { failed: value, ..Stored::default() },
        "http_req_duration" => Stored { p99_ms: value, ..Stored::default() },
        _ => Stored::default(),
    }
}
