//! Reports the properties that the translation has not read, and that could matter.

use super::tree::{Element, LeafProperty};
use crate::report::Report;

/// Properties that change nothing about requests or results.
const WITHOUT_EFFECT: [&str; 25] = [
    "Argument.desc",
    "Argument.metadata",
    "Assertion.custom_message",
    "Authorization.domain",
    "Authorization.realm",
    "Cookie.domain_specified",
    "Cookie.path_specified",
    "CookieManager.implementation",
    "DNSCacheManager.clearEachIteration",
    "HTTPArgument.content_type",
    "HTTPArgument.use_equals",
    "HTTPSampler.concurrentPool",
    "HTTPSampler.ipSourceType",
    "LoopController.continue_forever",
    "TestPlan.comments",
    "TestPlan.functional_mode",
    "TestPlan.tearDown_on_shutdown",
    "TestPlan.user_define_classpath",
    "ThreadGroup.delayedStart",
    "ThreadGroup.end_time",
    "ThreadGroup.start_time",
    "TransactionController.includeTimers",
    "TransactionController.parent",
    "XPathExtractor.quiet",
    "maxSize",
];

/// The properties whose default is not empty, `false`, or 0, each with its default.
const DEFAULTS: [(&str, &str); 7] = [
    ("CookieManager.policy", "standard"),
    ("HTTPSampler.implementation", "HttpClient4"),
    ("HtmlExtractor.extractor_impl", "JSOUP"),
    ("Sample.scope", "parent"),
    ("Assertion.scope", "parent"),
    ("HTTPSampler.proxyScheme", "http"),
    ("resultSetHandler", "Store as String"),
];

pub(super) fn report_unread_properties(plan: &Element, report: &mut Report) {
    for element in plan.enabled_subtree() {
        for LeafProperty { name, text, .. } in element.unread_properties() {
            if WITHOUT_EFFECT.contains(&name) || is_default(name, text) {
                continue;
            }

            let message = format!("the property `{name}` is not translated");
            let may_change_target = name.contains("proxy") || name.starts_with("DNS");
            if may_change_target {
                report.note_target(&element.place(), &message);
            } else {
                report.note_difference(&element.place(), &message);
            }
        }
    }
}

fn is_default(name: &str, value: &str) -> bool {
    matches!(value.trim(), "" | "false" | "0") || DEFAULTS.contains(&(name, value))
}
