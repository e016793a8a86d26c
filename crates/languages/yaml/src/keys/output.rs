//! The keys of outputs.

use hyperscale_protocol::spec::Kind::{Template, Text};
use hyperscale_protocol::spec::{Section, key};

pub(super) static OUTPUT: Section = Section {
    name: "output",
    heading: "Outputs",
    anchor: "outputs",
    doc: "Use `outputs` to write result files when the test ends, or to stream metrics to a backend while the test runs.",
    required: &[],
    keys: &[
        key("json", Text, "", "Writes the summary as a JSON file"),
        key("csv", Text, "", "Writes the metrics over time as a CSV file"),
        key("steps", Text, "", "Writes the summary's table of steps as a CSV file"),
        key("stages", Text, "", "Writes the summary's table of stages as a CSV file"),
        key("errors", Text, "", "Writes the summary's table of errors as a CSV file"),
        key("html", Text, "", "Writes the report as an HTML file"),
        key("junit", Text, "", "Writes the thresholds and checks as JUnit test cases"),
        key(
            "markdown",
            Text,
            "",
            "Writes a short Markdown summary, which you can post on a pull request",
        ),
        key(
            "failures",
            Text,
            "",
            "Logs each failed request and its response as a line of JSON, with credentials masked. The log holds up to 10,000 requests or 16 MiB",
        ),
        key("influxdb", Template, "", "Streams metrics to the write endpoint of InfluxDB 1 or 2"),
        key("prometheus", Template, "", "Streams metrics to Prometheus with remote write"),
        key(
            "otlp",
            Template,
            "",
            "Streams metrics to an OpenTelemetry collector. Add `?temporality=cumulative` if your backend needs cumulative values",
        ),
        key("statsd", Template, "", "Streams metrics to a StatsD server"),
        key(
            "datadog",
            Template,
            "",
            "Streams metrics to a Datadog agent, or to another StatsD server that supports tags",
        ),
        key("graphite", Template, "", "Streams metrics to Graphite"),
        key("jsonl", Template, "", "Streams metrics as lines of JSON to a file or a URL"),
        key("live-csv", Template, "", "Streams the same rows as `jsonl`, in CSV format"),
        key(
            "http",
            Template,
            "",
            "Sends each second's metrics in an HTTP request, which this file describes",
        ),
        key(
            "webhook",
            Template,
            "",
            "Sends an HTTP request when the test has ended. This file describes the request",
        ),
        key("postgres", Template, "", "Streams metrics to a PostgreSQL database"),
        key("mysql", Template, "", "Streams metrics to a MySQL or MariaDB database"),
        key("sqlite", Template, "", "Streams metrics to this SQLite file"),
        key("mongodb", Template, "", "Streams metrics to a MongoDB database"),
        key("redis", Template, "", "Appends metrics to a Redis stream"),
        key("kafka", Template, "", "Streams metrics to a Kafka topic"),
        key(
            "parquet",
            Template,
            "",
            "Writes metrics as Parquet files to a directory, or to a URL that starts with `s3://`, `gs://`, or `az://`",
        ),
    ],
};
