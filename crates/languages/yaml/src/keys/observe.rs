//! The keys of `observe`: traces, and scraping of the target's metrics.

use hyperscale_protocol::spec::Kind::{Bool, Duration, List, Map, OneOf, Share, Template, Text};
use hyperscale_protocol::spec::{Key, Section, key, sub};

use super::kinds::TEXT_OR_TEXTS;

const NAME: Key =
    key("name", Text, "its host and port", "Names the server in reports and thresholds");
const BEARER: Key = key(
    "bearer",
    Template,
    "",
    "Sends a bearer token to the endpoint. Write the token as `${secrets.NAME}`",
);

pub(super) static OBSERVE: Section = Section {
    name: "observe",
    heading: "Observe",
    anchor: "observe",
    doc: "Use `observe` to add traces and the target's own metrics to the report, so that you can find the cause of high latency.",
    required: &[],
    keys: &[
        key(
            "traceparent",
            Bool,
            "false",
            "Starts a trace for each HTTP request by adding a `traceparent` header. A request that already has this header keeps it",
        ),
        key(
            "trace_sampled",
            Share,
            "100%",
            "Sets the percentage of traces that the target is asked to record",
        ),
        key(
            "trace_link",
            Text,
            "",
            "Links the report to your tracing system. Write the URL of a trace, with `{trace_id}` in place of its ID. This key also turns on `traceparent`",
        ),
        key(
            "scrape",
            OneOf(&[Template, sub("scrape"), List(&OneOf(&[Template, sub("scrape")]))]),
            "",
            "Lists the endpoints that serve the target's own metrics in the Prometheus text format",
        ),
        key(
            "prometheus",
            OneOf(&[sub("observed_prometheus"), List(&sub("observed_prometheus"))]),
            "",
            "Reads the target's metrics from Prometheus, for servers that the test cannot reach directly",
        ),
        key(
            "database",
            OneOf(&[
                Template,
                sub("observed_database"),
                List(&OneOf(&[Template, sub("observed_database")])),
            ]),
            "",
            "Lists the PostgreSQL and MySQL databases whose statements and lock waits are sampled",
        ),
    ],
};

pub(super) static SCRAPE: Section = Section {
    name: "scrape",
    heading: "Scrape",
    anchor: "scrape",
    doc: "Use `observe.scrape` to read the target's Prometheus metrics during the test, and to show them in the report.",
    required: &["url"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Sets the URL of the metrics endpoint. A URL that starts with `/` is relative to `target`. For basic authentication, write `USER:${secrets.NAME}@` before the host",
        ),
        NAME,
        key(
            "metrics",
            TEXT_OR_TEXTS,
            "all that change",
            "Selects metrics by name, or single series by name and labels. A `*` matches any characters",
        ),
        key("every", Duration, "1s", "Sets the interval between scrapes, from 1s to 5m"),
        BEARER,
    ],
};

pub(super) static PROMETHEUS: Section = Section {
    name: "observed_prometheus",
    heading: "Read from Prometheus",
    anchor: "read-from-prometheus",
    doc: "Use `observe.prometheus` to read the target's metrics from Prometheus, or from a server with the same query API.",
    required: &["url"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Sets the URL of Prometheus, without `/api/v1`. For basic authentication, write `USER:${secrets.NAME}@` before the host",
        ),
        key(
            "select",
            Text,
            "",
            "Selects servers by their labels. The report shows the same measures as if the test had scraped them itself",
        ),
        key(
            "queries",
            Map(&Text),
            "",
            "Lists PromQL queries by name. Each gets a chart, and its name is a metric for thresholds",
        ),
        NAME,
        key("every", Duration, "5s", "Sets the interval between queries, from 1s to 5m"),
        BEARER,
        key("tenant", Text, "", "Sets the header `X-Scope-OrgID`, which Mimir and Cortex require"),
    ],
};

pub(super) static DATABASE: Section = Section {
    name: "observed_database",
    heading: "Observe a database",
    anchor: "observe-a-database",
    doc: "Use `observe.database` to find the SQL statements that take the most time, read the most data, or wait for locks.",
    required: &["url"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Sets the URL of the database, as in an `sql` step. Write the password, or the whole URL, as `${secrets.NAME}`",
        ),
        NAME,
        key("every", Duration, "1s", "Sets the interval between samples, from 1s to 5m"),
    ],
};
