//! JMeter's scoping rules.
//!
//! Controllers and samplers are *steps*, which run in the order of the plan. Any other element,
//! such as a Header Manager or a timer, applies to all samplers below its parent, even to those
//! that precede it.

use super::Reader;
use super::tree::Element;

/// The supported configuration elements, apart from HTTP Request Defaults.
const CONFIGURATION_KINDS: [&str; 11] = [
    "Arguments",
    "AuthManager",
    "CSVDataSet",
    "CacheManager",
    "CookieManager",
    "CounterConfig",
    "DNSCacheManager",
    "HeaderManager",
    "JDBCDataSource",
    "RandomCSVDataSetConfig",
    "RandomVariableConfig",
];

/// The elements that apply to all samplers in a subtree of the plan.
#[derive(Clone, Default)]
pub(super) struct Scope<'e> {
    /// The elements of each level of the tree, outermost first.
    levels: Vec<Vec<&'e Element>>,
    /// Whether an iteration may skip or repeat the subtree.
    pub(super) is_in_loop_or_branch: bool,
    /// Number of Module Controllers through which the subtree was reached.
    pub(super) module_depth: usize,
}

impl<'e> Scope<'e> {
    /// Returns the configuration elements of a kind, in the order in which JMeter merges them.
    pub(super) fn nearest_first(&self, kind: &'static str) -> impl Iterator<Item = &'e Element> {
        self.levels.iter().rev().flatten().copied().filter(move |element| element.kind() == kind)
    }

    /// Returns all elements, in the order in which processors, assertions, and timers run.
    pub(super) fn outermost_first(&self) -> impl Iterator<Item = &'e Element> {
        self.levels.iter().flatten().copied()
    }
}

impl<'e> Reader<'_, '_, 'e> {
    /// Returns the children that are enabled and have an effect, and reports the disabled ones.
    pub(super) fn enabled_children(&mut self, parent: &'e Element) -> Vec<&'e Element> {
        let mut enabled = Vec::new();
        for child in parent.children.iter().filter(|child| !is_irrelevant(child.kind())) {
            let is_kept_anyway = self.keeps_disabled_samplers && child.is_http_sampler();
            if child.is_disabled() && !is_kept_anyway {
                self.remark(child, "left out: switched off in the plan");
            } else {
                enabled.push(child);
            }
        }
        enabled
    }

    /// Returns the scope inside an element with these children. Children that cannot be translated
    /// are reported here, and stay out of the scope.
    pub(super) fn inner_scope(&mut self, children: &[&'e Element], outer: &Scope<'e>) -> Scope<'e> {
        let mut level = Vec::new();
        for &child in children.iter().filter(|child| !child.is_step()) {
            let is_configuration =
                CONFIGURATION_KINDS.contains(&child.kind()) || child.is_http_defaults();
            if !is_configuration && let Err(error) = self.validate_processor(child) {
                self.count_untranslated(child, &error.to_string());
                continue;
            }
            self.count_translated(child);
            level.push(child);
        }

        let mut scope = outer.clone();
        scope.levels.push(level);
        scope
    }
}

/// Whether elements of this kind are dropped without a note: listeners, tools for recording and
/// debugging, and Test Fragments, which run only through another controller.
fn is_irrelevant(kind: &str) -> bool {
    const KINDS: [&str; 7] = [
        "BackendListener",
        "DebugPostProcessor",
        "HttpMirrorControl",
        "ResultSaver",
        "Summariser",
        "TestFragmentController",
        "WorkBench",
    ];
    KINDS.contains(&kind) || kind.ends_with("ProxyControl") || kind.ends_with("ResultCollector")
}
