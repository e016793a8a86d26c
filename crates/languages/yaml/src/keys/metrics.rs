//! The keys of custom metrics and thresholds.

use hyperscale_protocol::spec::Kind::{Bool, Duration, Map, Text};
use hyperscale_protocol::spec::{Section, key};

use super::kinds::{METRIC_KIND, TEXT_OR_TEXTS};

pub(super) static METRIC: Section = Section {
    name: "metric",
    heading: "Metrics",
    anchor: "metrics",
    doc: "Use a custom metric to measure your own values. Declare the metric under `metrics`, and add values with a `record` step.",
    required: &["kind"],
    keys: &[
        key(
            "kind",
            METRIC_KIND,
            "",
            "Decides how values are combined. A `counter` adds them up. A `gauge` keeps the last, lowest, and highest value. A `rate` is the percentage of true values, and a `distribution` has percentiles",
        ),
        key(
            "unit",
            Text,
            "",
            "Sets the unit of the values. Thresholds convert units of time and size, so you can compare a metric in `ms` with a limit of `2s`",
        ),
    ],
};

pub(super) static THRESHOLD: Section = Section {
    name: "threshold",
    heading: "Thresholds",
    anchor: "thresholds",
    doc: "A threshold is a condition that a metric must meet for the test to pass.",
    required: &["expect"],
    keys: &[
        key("expect", Text, "", "States the condition that the metric must meet"),
        key("workflow", TEXT_OR_TEXTS, "", "Evaluates only these workflows"),
        key(
            "step",
            TEXT_OR_TEXTS,
            "",
            "Evaluates only these steps. Write each step as `workflow/step`",
        ),
        key("check", TEXT_OR_TEXTS, "", "Evaluates only the checks with these names"),
        key("status", TEXT_OR_TEXTS, "", "Counts only the requests with these HTTP statuses"),
        key("tags", Map(&TEXT_OR_TEXTS), "", "Evaluates only the values with these tags"),
        key(
            "datacenter",
            TEXT_OR_TEXTS,
            "all, merged",
            "Evaluates only these datacenters. Write `each` to evaluate every datacenter separately",
        ),
        key(
            "server",
            TEXT_OR_TEXTS,
            "each",
            "Evaluates a metric of the target only on the servers with these names",
        ),
        key("abort", Bool, "false", "Stops the job in all datacenters if the threshold fails"),
        key(
            "after",
            Duration,
            "0s",
            "Delays the evaluation of the threshold until the load has run for this time",
        ),
        key(
            "during",
            Text,
            "",
            "Evaluates only this period, counted from the start of the load. A request belongs to the period if it was scheduled to start in the period",
        ),
        key(
            "every",
            Duration,
            "",
            "Requires the threshold to pass in each period of this length. The result lists the periods in which it failed",
        ),
        key(
            "for",
            Duration,
            "0s",
            "Sets how long the threshold must keep failing before `abort` stops the job",
        ),
    ],
};
