//! Adds the thresholds of an environment to those of the test.
//!
//! A threshold replaces those of lower layers that cover the same statistic. Only compiled
//! thresholds show that, because a statistic has several spellings. So the lists are joined in the
//! tree, and the replaced thresholds are removed from the plan.

use hyperscale_metrics::Threshold;

use super::fields::{Fields, items_or_one};
use super::include::Includes;
use super::merge::remove_entry;
use crate::diagnostics::Span;
use crate::yaml::{Kind, Node};

/// Where a threshold is written, from the lowest precedence up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Layer {
    Test,
    /// The environment as an included file defines it, if the including file has its own list.
    IncludedEnvironment,
    Environment,
}

/// The positions of the thresholds that an environment may replace, and of its own.
#[derive(Debug, Default)]
pub(super) struct ThresholdLayers(Vec<(Span, Layer)>);

impl ThresholdLayers {
    /// Makes the `thresholds` of the environment `name` list those of all layers.
    pub(super) fn join(
        root: &Node,
        name: &str,
        environment: &mut Node,
        includes: &Includes,
    ) -> Self {
        let Some((key, own)) = remove_entry(environment, "thresholds") else {
            return Self::default();
        };

        let mut lists =
            Vec::from_iter(Fields::of(root).get("thresholds").map(|list| (list, Layer::Test)));
        for file in includes.values() {
            let list = file.environment_thresholds.get(name).filter(|list| list.span != own.span);
            lists.extend(list.map(|list| (list, Layer::IncludedEnvironment)));
        }
        lists.push((&own, Layer::Environment));

        let mut layers = Self::default();
        let mut all = Vec::new();
        for (list, layer) in lists.into_iter().filter(|(list, _)| !list.is_null()) {
            for threshold in items_or_one(list) {
                // An alias repeats a threshold with its position.
                if layers.layer_of(threshold).is_none() {
                    all.push(threshold.clone());
                }
                layers.0.push((threshold.span, layer));
            }
        }

        if let Kind::Map(entries) = &mut environment.kind {
            entries.push((key, Node { span: own.span, kind: Kind::List(all) }));
        }
        layers
    }

    /// Removes the replaced ones from the thresholds that were compiled from `file`.
    pub(super) fn remove_replaced(&self, file: Fields<'_>, thresholds: &mut Vec<Threshold>) {
        let nodes = file.get("thresholds").map(items_or_one).unwrap_or_default();
        // A threshold is missing only after an error.
        if nodes.len() != thresholds.len() {
            return;
        }

        let layers = nodes.iter().map(|node| self.layer_of(node));
        let all: Vec<(Option<Layer>, Threshold)> = layers.zip(thresholds.drain(..)).collect();
        for (layer, threshold) in &all {
            let is_replaced = layer.is_some()
                && all
                    .iter()
                    .any(|(higher, other)| higher > layer && has_same_statistic(threshold, other));
            if !is_replaced {
                thresholds.push(threshold.clone());
            }
        }
    }

    /// Returns `None` for a threshold from the command line, which only adds to the others.
    fn layer_of(&self, threshold: &Node) -> Option<Layer> {
        self.0.iter().rfind(|(span, _)| *span == threshold.span).map(|(_, layer)| *layer)
    }
}

/// Whether two thresholds differ only in their limits, and in what happens when they fail.
fn has_same_statistic(first: &Threshold, second: &Threshold) -> bool {
    first.metric == second.metric
        && *second
            == Threshold {
                expression: second.expression.clone(),
                op: second.op,
                value: second.value,
                unit: second.unit.clone(),
                abort: second.abort,
                for_at_least: second.for_at_least,
                ..first.clone()
            }
}
