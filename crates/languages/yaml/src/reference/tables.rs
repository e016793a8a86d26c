//! Generates the reference's tables of executors, metrics, and functions.

use hyperscale_metrics::{BuiltIn, Measure, MetricKind};
use hyperscale_plan::FlowMetric;
use hyperscale_plan::expr::functions::SIGNATURES;
use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::Spec;

use super::wording::sentence;
use crate::keys::EXECUTORS;

/// Replaces each line such as `{{functions}}` with the text that it names.
pub(super) fn expand(protocols: Registry, text: &str) -> String {
    let lines = text.lines().map(|line| match line {
        "{{protocols}}" => protocol_links(protocols),
        "{{executors}}" => executors(),
        "{{metrics}}" => built_in_metrics(),
        "{{measures}}" => measures(),
        "{{aggregates}}" => aggregates(),
        "{{functions}}" => functions(),
        line => line.to_owned(),
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Describes the metrics that the steps of a protocol record.
pub(super) fn protocol_metrics(spec: &Spec) -> String {
    const COMMON: &str = "Like every request, this step records the \
        [built-in metrics](thresholds.md#built-in-metrics), such as `latency` and `failed`.";
    if spec.metrics.is_empty() {
        return COMMON.to_owned();
    }

    let mut table = Table::new("Metric", "Description");
    for metric in spec.metrics {
        table.add_row(&metric_label(metric.name, metric.kind), &sentence(metric.doc));
    }
    format!("{COMMON} The protocol adds the following metrics.\n\n{}", table.markdown)
}

fn protocol_links(protocols: Registry) -> String {
    let links: Vec<String> =
        protocols.specs().map(|spec| format!("[`{0}`]({0}.md)", spec.key.name)).collect();
    sentence(&links.join(", "))
}

fn executors() -> String {
    let mut table = Table::new("Executor", "Description");
    for executor in &EXECUTORS {
        let mut keys = Vec::new();
        for key in executor.keys {
            let emphasis = if executor.required.contains(key) { "**" } else { "" };
            keys.push(format!("{emphasis}`{key}`{emphasis}"));
        }

        let description = format!("{} Keys: {}.", sentence(executor.doc), keys.join(", "));
        table.add_row(&format!("`{}`", executor.name), &description);
    }
    table.markdown
}

fn built_in_metrics() -> String {
    let mut table = Table::new("Metric", "Description");
    for metric in BuiltIn::ALL {
        let definition = metric.definition();
        let label = metric_label(definition.name, definition.kind);
        table.add_row(&label, &sentence(definition.meaning));
    }

    for metric in FlowMetric::ALL {
        let meaning = sentence(metric.meaning());
        let other_filter = metric.tag().map(|tag| format!(" and `{tag}`")).unwrap_or_default();
        let description = format!("{meaning} You can filter by `workflow`{other_filter}.");
        table.add_row(&metric_label(metric.name(), metric.kind()), &description);
    }
    table.markdown
}

fn aggregates() -> String {
    use MetricKind::{Counter, Distribution, Gauge, Rate};

    let mut table = Table::new("Kind", "Aggregates");
    for kind in [Counter, Gauge, Rate, Distribution] {
        let names: Vec<String> =
            kind.aggregates().iter().map(|(name, _)| format!("`{name}`")).collect();
        table.add_row(kind_name(kind), &names.join(", "));
    }
    table.markdown
}

fn measures() -> String {
    let mut table = Table::new("Measure", "Description");
    for measure in Measure::ALL {
        table.add_row(&format!("`{}`", measure.name()), measure.description());
    }
    table.markdown
}

fn functions() -> String {
    let mut table = Table::new("Function", "Description");
    for signature in &SIGNATURES {
        let description = format!("{} Example: `{}`", sentence(signature.doc), signature.example);
        table.add_row(&format!("`{}`", signature.name), &description);
    }
    table.markdown
}

fn metric_label(name: &str, kind: MetricKind) -> String {
    format!("`{name}` ({})", kind_name(kind))
}

fn kind_name(kind: MetricKind) -> &'static str {
    match kind {
        MetricKind::Counter => "counter",
        MetricKind::Gauge => "gauge",
        MetricKind::Rate => "rate",
        MetricKind::Distribution => "distribution",
    }
}

/// A Markdown table. It has only two columns, so that it stays readable on a narrow page.
struct Table {
    markdown: String,
}

impl Table {
    fn new(left_title: &str, right_title: &str) -> Self {
        Self { markdown: format!("| {left_title} | {right_title} |\n|---|---|") }
    }

    fn add_row(&mut self, label: &str, description: &str) {
        let escaped = description.replace('|', "\\|");
        self.markdown.extend(["\n| ", label, " | ", escaped.as_str(), " |"]);
    }
}
