//! Lists the properties that nothing has read, unless they have their default or no effect.

use super::tree::Element;
use crate::report::Report;

/// Properties that change nothing about requests or results.
const INERT: [&str; 25] = [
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

/// Defaults other than nothing, `false`, and 0.
const DEFAULTS: [(&str, &str); 7] = [
    ("CookieManager.policy", "standard"),
    ("HTTPSampler.implementation", "HttpClient4"),
    ("HtmlExtractor.extractor_impl", "JSOUP"),
    ("Sample.scope", "parent"),
    ("Assertion.scope", "parent"),
    ("HTTPSampler.proxyScheme", "http"),
    ("resultSetHandler", "Store as String"),
];

pub(super) fn list(plan: &Element, report: &mut Report) {
    plan.each_enabled(&mut |element| {
        for (name, value) in element.unread() {
            if ["", "false", "0"].contains(&value.trim())
                || INERT.contains(&name)
                || DEFAULTS.contains(&(name, value))
            {
                continue;
            }
            let what = format!("the property `{name}` is not translated");
            match name.contains("proxy") || name.starts_with("DNS") {
                true => report.note_target(&element.place(), &what),
                false => report.note_difference(&element.place(), &what),
            }
        }
    });
}
