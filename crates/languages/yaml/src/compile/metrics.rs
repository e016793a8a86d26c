//! Custom metrics, the `record` step that gives them values, and tags.

use hyperscale_metrics::{BuiltIn, MetricKind, Unit};
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::limits::{METRICS_MAX, NAME_CHARS_MAX, is_name};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Action, Call, Metric, MetricIndex, Tags};
use hyperscale_protocol::Registry;
use hyperscale_protocol_http::metrics_of;

use super::Compiler;
use super::fields::Fields;
use super::names::{IDENTIFIER_BYTES_MAX, unknown_name};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

/// Names that no custom metric has had in any release. Built-in metrics that are added later must
/// not make a test invalid, so this list never grows.
const RESERVED_METRICS: [&str; 14] = [
    "latency",
    "service_time",
    "connect",
    "tls",
    "first_byte",
    "lag",
    "requests",
    "iterations",
    "bytes_in",
    "bytes_out",
    "dropped",
    "failed",
    "checks",
    "vus",
];

/// Built-in tags, which a test cannot set. `series` marks the overflow series of a metric.
pub(super) const BUILT_IN_TAGS: [&str; 6] =
    ["workflow", "step", "check", "status", "datacenter", "series"];

impl<'n> Compiler<'n> {
    /// Reads `metrics`. An entry is either only a kind, or a mapping with `kind` and `unit`.
    pub(super) fn read_custom_metrics(&mut self, file: Fields<'n>) {
        for (_, key, node) in file.below("metrics").iter() {
            let Some(name) = self.custom_metric_name(key) else { continue };

            let fields = Fields::of(node);
            let is_shorthand = matches!(node.kind, Kind::Scalar(_));
            let kind_node = if is_shorthand { Some(node) } else { fields.get("kind") };
            let kind = match self.read_choice(kind_node).as_deref() {
                Some("counter") => MetricKind::Counter,
                Some("gauge") => MetricKind::Gauge,
                Some("rate") => MetricKind::Rate,
                _ => MetricKind::Distribution,
            };
            let unit = self.read(fields.get("unit"), Consts::text).map_or(Unit::NONE, Unit::named);

            self.metrics.push(Metric { name, kind, unit });
            if self.metrics.len() > METRICS_MAX {
                self.error(key.span, format!("a test can have up to {METRICS_MAX} custom metrics"));
                return;
            }
        }
    }

    /// Returns the name of a custom metric in the results. If a built-in metric that is not among
    /// the [`RESERVED_METRICS`] has the same name, the custom metric is renamed.
    fn custom_metric_name(&mut self, key: &Node) -> Option<String> {
        let name = self.valid_field_name(key, "a metric")?;
        if RESERVED_METRICS.contains(&name.as_str()) {
            self.error(key.span, format!("`{name}` is already the name of a built-in metric"));
            return None;
        }
        if !is_protocol_metric(self.options.protocols, &name) && BuiltIn::named(&name).is_none() {
            return Some(name);
        }

        let renamed = Metric::disambiguated_name(&name);
        let message = format!("`{name}` is also the name of a built-in metric");
        let note = format!("this file refers to your metric; results call it `{renamed}`");
        self.collector.push(Draft::warning(key.span, message).note(note).link("metrics"));
        Some(renamed)
    }

    /// Registers the metrics that a call's protocol records.
    pub(super) fn register_protocol_metrics(&mut self, call: &Call) {
        for metric in metrics_of(self.options.protocols, call) {
            if self.metrics.iter().all(|known| known.name != metric.name) {
                self.metrics.push(Metric {
                    name: metric.name.to_owned(),
                    kind: metric.kind,
                    unit: metric.unit.clone(),
                });
            }
        }
    }

    /// Compiles the entries of a `record` step, each of which has a metric and an expression.
    pub(super) fn records(&mut self, entries: Fields<'n>, tags: &Tags) -> Vec<Action> {
        let mut records = Vec::new();
        for (name, key, node) in entries.iter() {
            let value = self.expression(node);
            let metric = self.metric_index(name, key);
            let (Some(metric), Some(value)) = (metric, value) else { continue };

            let is_recordable = value.ty.is_number()
                || matches!(value.ty, Ty::Any | Ty::Bool | Ty::Duration | Ty::Bytes);
            if !is_recordable {
                let message = format!("a metric records numbers, found {}", value.ty.description());
                self.collector.push(Draft::error(node.span, message).link("metrics"));
            }
            self.check_recorded_unit(metric, &value, node);

            records.push(Action::Record { metric, tags: tags.clone(), value: value.expr });
        }
        records
    }

    fn metric_index(&mut self, name: &str, key: &Node) -> Option<MetricIndex> {
        let Some(position) = Metric::find(&self.metrics, name) else {
            let known = self.metrics.iter().map(|metric| metric.name.as_str());
            let draft = unknown_name(key.span, "metric", name, known);
            self.collector.push_once(draft.note("declare it under `metrics`").link("metrics"));
            return None;
        };
        self.recorded_metrics.insert(position);
        u16::try_from(position).ok().map(MetricIndex)
    }

    /// Reads the `tags` of the file, a workflow or a step, and adds them to the inherited ones.
    pub(super) fn tags(&mut self, fields: Fields<'n>, inherited: &Tags) -> Tags {
        let mut tags = inherited.clone();
        for (name, key, node) in fields.below("tags").iter() {
            let is_allowed = |c: char| c.is_alphanumeric() || "_-./".contains(c);
            if name.is_empty() || name.len() > IDENTIFIER_BYTES_MAX || !name.chars().all(is_allowed)
            {
                let message = format!("`{}` is not a valid name for a tag", shorten(name));
                let note = format!(
                    "use up to {IDENTIFIER_BYTES_MAX} letters, digits, `_`, `-`, `.` and `/`"
                );
                self.collector.push_once(Draft::error(key.span, message).note(note).link("values"));
                continue;
            }
            if BUILT_IN_TAGS.contains(&name) {
                self.error(key.span, format!("all metrics already have the tag `{name}`"));
                continue;
            }

            // A value may use `vars` and `env`, but nothing that is only known while the test runs.
            if let Some(value) = self.read(Some(node), Consts::text) {
                if !is_name(&value) {
                    let message =
                        format!("a tag must have 1 to {NAME_CHARS_MAX} printable characters");
                    self.error(node.span, message);
                }
                // This replaces an inherited tag of the same name.
                tags.set(name, value);
            }
        }
        tags
    }
}

/// Whether HTTP or one of the other protocols has a metric of this name.
pub(super) fn is_protocol_metric(protocols: Registry, name: &str) -> bool {
    hyperscale_protocol_http::metrics(protocols).any(|metric| metric.name == name)
}
