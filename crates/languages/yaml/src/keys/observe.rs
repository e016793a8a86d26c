//! The keys of `observe`: traces, and scraping of the target's metrics.

use hyperscale_protocol::spec::Kind::Bool;
use hyperscale_protocol::spec::Kind::Duration;
use hyperscale_protocol::spec::Kind::List;
use hyperscale_protocol::spec::Kind::OneOf;
use hyperscale_protocol::spec::Kind::Share;
use hyperscale_protocol::spec::Kind::Template;
use hyperscale_protocol::spec::Kind::Text;
use hyperscale_protocol::spec::Section;
use hyperscale_protocol::spec::key;
use hyperscale_protocol::spec::sub;

use super::TEXT_OR_TEXTS;

pub(crate) static OBSERVE: Section = Section {
    name: "observe",
    heading: "Observe",
    anchor: "observe",
    doc: "What the test collects so that its report can [show the cause](guides/find-the-cause.md) of a high latency. Phases, `Server-Timing`, and the slowest requests need no setting.",
    required: &[],
    keys: &[
        key(
            "traceparent",
            Bool,
            "false",
            "Each HTTP request starts a trace, with a `traceparent` header, unless it has its own",
        ),
        key(
            "trace_sampled",
            Share,
            "100%",
            "Share of these traces that the target is asked to record",
        ),
        key(
            "trace_link",
            Text,
            "",
            "Address of a trace in your tracing system, with `{trace_id}` in it; implies `traceparent`",
        ),
        key(
            "scrape",
            OneOf(&[Text, sub("scrape"), List(&OneOf(&[Text, sub("scrape")]))]),
            "",
            "Endpoints with the target's own metrics, in the text format of Prometheus",
        ),
    ],
};

pub(crate) static SCRAPE: Section = Section {
    name: "scrape",
    heading: "Scrape",
    anchor: "scrape",
    doc: "One worker reads each endpoint while the load runs, with the test's settings for the network and TLS. Scrapes do not count as requests. The report has gauges as they are, counters per second as `rate(NAME)`, and histograms as `mean(NAME)` between two scrapes. It keeps up to 100 series of an endpoint, and 200 in all.",
    required: &["url"],
    keys: &[
        key("url", Text, "", "URL: absolute, or relative to `target` if it starts with `/`"),
        key(
            "metrics",
            TEXT_OR_TEXTS,
            "all that change",
            "Names of metrics, or of series with their labels; `*` stands for any text",
        ),
        key("every", Duration, "1s", "Time from one scrape to the next, from 1s to 5m"),
        key("bearer", Template, "", "Bearer token, as `${secrets.NAME}`"),
    ],
};
