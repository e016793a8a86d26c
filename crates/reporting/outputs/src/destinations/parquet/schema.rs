//! The columns of each table, in Parquet's notation for schemas.
//!
//! Programs depend on the names, types, and order of the columns, so add new ones only at the end.

use crate::live::custom::STATISTICS;

const TIME: &str = "required int64 at (TIMESTAMP(MILLIS, true));";

/// The name and the schema of each table.
pub(super) fn tables() -> [(&'static str, String); 3] {
    [("steps", steps()), ("load", load()), ("metrics", metrics())]
}

fn steps() -> String {
    message(&[
        TIME.to_owned(),
        string("run"),
        string("test"),
        string("step"),
        string("datacenter"),
        count("requests"),
        count("failed"),
        map("failures", "int64 value;"),
        number("p50_ms"),
        number("p95_ms"),
        number("p99_ms"),
        number("max_ms"),
        string_map("labels"),
        string_map("tags"),
        map("checks", "group value { required int64 passed; required int64 failed; }"),
    ])
}

fn load() -> String {
    message(&[
        TIME.to_owned(),
        string("run"),
        string("test"),
        string("datacenter"),
        count("vus"),
        number("busy_share"),
        number("lag_ms"),
        string_map("labels"),
        count("sent"),
        count("in_flight"),
    ])
}

fn metrics() -> String {
    let mut fields = vec![TIME.to_owned()];
    fields.extend(["run", "test", "metric", "kind", "unit"].map(string));
    fields.extend(STATISTICS.map(number));
    fields.extend(["tags", "labels"].map(string_map));
    message(&fields)
}

/// The root has the name that Arrow gives it, as in the files of all releases.
fn message(fields: &[String]) -> String {
    format!("message arrow_schema {{ {} }}", fields.join(" "))
}

fn string(name: &str) -> String {
    format!("required binary {name} (STRING);")
}

fn count(name: &str) -> String {
    format!("required int64 {name};")
}

fn number(name: &str) -> String {
    format!("optional double {name};")
}

fn string_map(name: &str) -> String {
    map(name, "binary value (STRING);")
}

fn map(name: &str, value: &str) -> String {
    let key = string("key");
    format!(
        "required group {name} (MAP) {{ repeated group key_value {{ {key} optional {value} }} }}"
    )
}
