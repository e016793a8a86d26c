//! The keys of `observe`: traces, and scraping of the target's metrics.

use hyperscale_protocol::spec::Kind::{Bool, Duration, List, OneOf, Share, Template, Text};
use hyperscale_protocol::spec::{Section, key, sub};

use super::kinds::TEXT_OR_TEXTS;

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
            OneOf(&[Text, sub("scrape"), List(&OneOf(&[Text, sub("scrape")]))]),
            "",
            "Lists the endpoints that serve the target's own metrics in the Prometheus text format",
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
            Text,
            "",
            "Sets the URL of the metrics endpoint. A URL that starts with `/` is relative to `target`",
        ),
        key(
            "metrics",
            TEXT_OR_TEXTS,
            "all that change",
            "Selects metrics by name, or single series by name and labels. A `*` matches any characters",
        ),
        key("every", Duration, "1s", "Sets the interval between scrapes, from 1s to 5m"),
        key(
            "bearer",
            Template,
            "",
            "Sends a bearer token to the endpoint. Write the token as `${secrets.NAME}`",
        ),
    ],
};
