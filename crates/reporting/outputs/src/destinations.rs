//! One module for each kind of live output. Those for samples in `samples` share their encodings.

pub(crate) mod csv;
pub(crate) mod influxdb;
pub(crate) mod json;
#[cfg(feature = "kafka")]
pub(crate) mod kafka;
pub(crate) mod lines;
#[cfg(feature = "mongodb")]
pub(crate) mod mongodb;
pub(crate) mod otlp;
#[cfg(feature = "parquet")]
pub(crate) mod parquet;
pub(crate) mod prometheus;
pub(crate) mod redis;
#[cfg(feature = "sql")]
pub(crate) mod sql;
pub(crate) mod sqlite;
pub(crate) mod template;

use crate::OutputKind;

/// All outputs of aggregated metrics.
pub(crate) static ALL: &[OutputKind] = &[
    influxdb::OUTPUT,
    prometheus::OUTPUT,
    otlp::OUTPUT,
    lines::STATSD,
    lines::DATADOG,
    lines::GRAPHITE,
    json::OUTPUT,
    csv::OUTPUT,
    template::HTTP,
    template::WEBHOOK,
    sqlite::OUTPUT,
    redis::OUTPUT,
    #[cfg(feature = "mongodb")]
    mongodb::OUTPUT,
    #[cfg(not(feature = "mongodb"))]
    OutputKind { name: "mongodb", open: |_| built_without("mongodb") },
    #[cfg(feature = "kafka")]
    kafka::OUTPUT,
    #[cfg(not(feature = "kafka"))]
    OutputKind { name: "kafka", open: |_| built_without("kafka") },
    #[cfg(feature = "sql")]
    sql::POSTGRES,
    #[cfg(not(feature = "sql"))]
    OutputKind { name: "postgres", open: |_| built_without("sql") },
    #[cfg(feature = "sql")]
    sql::MYSQL,
    #[cfg(not(feature = "sql"))]
    OutputKind { name: "mysql", open: |_| built_without("sql") },
    #[cfg(feature = "parquet")]
    parquet::OUTPUT,
    #[cfg(not(feature = "parquet"))]
    OutputKind { name: "parquet", open: |_| built_without("parquet") },
];

#[cfg(not(all(feature = "kafka", feature = "mongodb", feature = "parquet", feature = "sql")))]
fn built_without(feature: &str) -> Result<crate::OutputParts, String> {
    Err(format!(
        "this build cannot do that; build one with `cargo install --locked --path crates/cli \
         --features {feature}`"
    ))
}
