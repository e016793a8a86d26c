//! `thresholds`: the conditions that decide whether a test passes.
//!
//! A threshold is a condition such as `latency.p95 < 300ms`, or a mapping with the condition under
//! `expect`, and with filters and times beside it.

use std::time::Duration;

use hyperscale_metrics::{
    BuiltIn, DatacenterFilter, Filter, FlowMetric, MetricKind, Source, Threshold,
};
use hyperscale_plan::limits::THRESHOLDS_MAX;
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Observe, Plan, ScrapeKind, units};

use super::condition::{Condition, MetricFamily, SERVER_FILTER, Subject};
use super::fields::{Fields, items_or_one};
use super::filters::Pattern;
use super::metrics::BUILT_IN_TAGS;
use super::{Compiler, condition};
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

/// The metrics that count the iterations which `assert`, `fail` or `on_max: fail` have ended.
const ITERATION_FAILURE_METRICS: [FlowMetric; 2] =
    [FlowMetric::FailedIterations, FlowMetric::IterationFailures];

/// Whether the plan has all steps of the file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PlanState {
    Complete,
    /// A step with an error is missing from the plan, and must not be reported as unknown.
    HasErrors,
}

/// When a threshold is evaluated, and whether its failure stops the job.
struct Timing {
    after: Duration,
    during: Option<(Duration, Duration)>,
    every: Option<Duration>,
    abort: bool,
    /// How long the threshold must fail before it stops the job.
    for_at_least: Duration,
}

impl<'n> Compiler<'n> {
    pub(super) fn thresholds(&mut self, file: Fields<'n>, plan: &Plan) -> Vec<Threshold> {
        let list = file.get("thresholds").map(items_or_one).unwrap_or_default();
        if let Some(node) = list.get(THRESHOLDS_MAX) {
            let message = format!("a test can have up to {THRESHOLDS_MAX} thresholds");
            self.collector.push(Draft::error(node.span, message).link("limits"));
            return Vec::new();
        }

        let state =
            if self.collector.has_errors() { PlanState::HasErrors } else { PlanState::Complete };
        list.iter().filter_map(|node| self.threshold(node, plan, state)).collect()
    }

    fn threshold(&mut self, node: &'n Node, plan: &Plan, state: PlanState) -> Option<Threshold> {
        let fields = Fields::of(node);
        // Validation has already reported a mapping without `expect`.
        let expect = if let Kind::Scalar(_) = node.kind { node } else { fields.get("expect")? };
        let expression = self.read(Some(expect), Consts::text)?;
        let Timing { after, during, every, abort, for_at_least } = self.timing(fields, plan);
        let may_be_published =
            |name: &str| fields.get(SERVER_FILTER).is_some() || is_scraped(name, &plan.run.observe);
        let condition =
            condition::parse(&expression, &plan.metrics, self.options.protocols, &may_be_published);
        let condition = self.ok_or_report(condition.map_err(|error| error.into_draft(expect)))?;

        // Each check of the filters only runs if the previous one found no error.
        let patterns = self.patterns(fields, &condition, expect.span);
        let is_of_server = condition.subject.family == MetricFamily::Server;
        let filter = if is_of_server { server_filter_of(&patterns) } else { filter_of(&patterns) };
        if is_of_server && let Some((key, _)) = fields.entry("every") {
            self.collector.push(
                Draft::error(key.span, "`every` is not for the metrics of servers")
                    .link("thresholds"),
            );
        }
        if self.validate_filter_keys(fields, &condition, expect.span)
            && !is_of_server
            && self.validate_filter_tags(&filter, &condition.subject, expect.span)
            && state == PlanState::Complete
        {
            // This reports filters that match nothing that the test can record.
            self.check_filter(&condition.subject.name, expect.span, &filter, &patterns, plan);
        }

        let Condition { subject, aggregate, op, value, unit, .. } = condition;
        let is_counter = subject.kind == MetricKind::Counter;
        Some(Threshold {
            // A counter that the test declares (custom), or that measures iterations, groups or
            // loops (flow), has no data until it is incremented. Both of these flags make it count
            // as 0, and k6's rules also evaluate it regardless of the sample size. Counters such as
            // `requests` always have a value, and need neither flag.
            starts_at_zero: is_counter && subject.family == MetricFamily::Custom,
            uses_k6_rules: is_counter && matches!(subject.family, MetricFamily::Flow(_)),
            expression: expression.trim().to_owned(),
            metric: subject.name,
            aggregate,
            op,
            value,
            unit,
            filter,
            abort,
            after,
            during,
            every,
            for_at_least,
        })
    }

    fn timing(&mut self, fields: Fields<'n>, plan: &Plan) -> Timing {
        let after = self.read(fields.get("after"), Consts::duration).unwrap_or_default();
        let during = fields.get("during").and_then(|node| self.during(node));
        let every = fields.get("every").and_then(|node| self.every(node, during, plan));
        let abort = self.read(fields.get("abort"), Consts::bool).unwrap_or(false);
        let for_at_least = self.read(fields.get("for"), Consts::duration).unwrap_or_default();

        if !abort && let Some((key, _)) = fields.entry("for") {
            let draft = Draft::error(key.span, "`for` requires `abort: true`")
                .note("it is the time that the threshold must fail before it stops the job");
            self.collector.push(draft.link("thresholds"));
        }

        if let Some((key, _)) = fields.entry("after") {
            self.warn_of_start_after_end(key, after, plan);
        }
        if let Some((key, _)) = fields.entry("during") {
            let (from, _) = during.unwrap_or_default();
            self.warn_of_start_after_end(key, from, plan);
        }
        Timing { after, during, every, abort, for_at_least }
    }

    fn during(&mut self, node: &Node) -> Option<(Duration, Duration)> {
        let text = self.read(Some(node), Consts::text)?;
        let parsed = text
            .split_once("..")
            .and_then(|(from, to)| Some((units::duration(from).ok()?, units::duration(to).ok()?)));
        let Some((from, to)) = parsed.filter(|(from, to)| from < to) else {
            self.collector.push_once(
                Draft::error(node.span, "expected a time range such as `3m..7m`")
                    .link("thresholds"),
            );
            return None;
        };
        Some((from, to))
    }

    fn every(
        &mut self,
        node: &Node,
        during: Option<(Duration, Duration)>,
        plan: &Plan,
    ) -> Option<Duration> {
        let every = self.read(Some(node), Consts::duration)?;
        let (from, to) = during.unwrap_or((Duration::ZERO, Duration::MAX));
        let covered = to.min(plan.planned_duration()).saturating_sub(from);

        let shortest =
            Duration::from_secs(covered.as_secs().div_ceil(Threshold::PERIODS_MAX.into()).max(1));
        if every < shortest {
            let message =
                format!("`every` must be at least {} in this test", units::show_duration(shortest));
            let note = format!(
                "a threshold can have up to {} periods, of 1s or more",
                Threshold::PERIODS_MAX
            );
            self.collector.push(Draft::error(node.span, message).note(note).link("thresholds"));
            return None;
        }
        Some(every)
    }

    fn warn_of_start_after_end(&mut self, key: &Node, start: Duration, plan: &Plan) {
        let planned = plan.planned_duration();
        if start >= planned {
            let planned = units::show_duration(planned);
            let message = format!("the test ends before this time: its loads take {planned}");
            self.collector.push(Draft::warning(key.span, message).link("thresholds"));
        }
    }

    /// Collects the filters of a threshold from its keys and from the braces in its condition.
    fn patterns(
        &mut self,
        fields: Fields<'n>,
        condition: &Condition,
        condition_span: Span,
    ) -> Vec<Pattern> {
        let keys = BUILT_IN_TAGS.into_iter().chain([SERVER_FILTER]);
        let built_in = keys.filter_map(|name| Some((name, fields.get(name)?)));
        let custom = fields.below("tags").iter().map(|(name, _, node)| (name, node));

        let mut patterns = Vec::new();
        for (key, list) in built_in.chain(custom) {
            for (text, node) in self.read(Some(list), Consts::texts).unwrap_or_default() {
                patterns.push(Pattern { key: key.to_owned(), text, span: node.span });
            }
        }
        for (key, text) in &condition.filters {
            patterns.push(Pattern { key: key.clone(), text: text.clone(), span: condition_span });
        }

        patterns.retain(|pattern| self.validate_pattern(pattern));
        patterns
    }

    /// Reports a malformed pattern. Returns true if it is valid.
    fn validate_pattern(&mut self, Pattern { key, text, span }: &Pattern) -> bool {
        let name = text.strip_prefix('!').unwrap_or(text);
        if name.is_empty() {
            self.error(*span, "the name or pattern is missing");
            return false;
        }

        let is_status = name.len() <= 3 && name.chars().all(|c| c.is_ascii_digit() || c == '*');
        if key == "status" && !is_status {
            let draft = Draft::error(*span, format!("invalid status `{}`", shorten(name)));
            self.collector.push_once(
                draft.note("write a status as 404, \"5*\" or \"!404\"").link("thresholds"),
            );
            return false;
        }
        true
    }

    /// Rejects filters such as `status` on a metric that never has them. Returns true if all are
    /// valid.
    fn validate_filter_keys(
        &mut self,
        fields: Fields<'n>,
        condition: &Condition,
        condition_span: Span,
    ) -> bool {
        let subject = &condition.subject;
        // A metric of the whole load, such as `vus`, has no tags. A flow metric measures
        // iterations, groups or loops, so it has a workflow but no step.
        let has_tags = subject.source() != Some(Source::Load);
        let is_flow = matches!(subject.family, MetricFamily::Flow(_));
        // Each rule has a filter, whether this metric allows it, and the metrics that the error
        // names.
        let rules = [
            ("workflow", has_tags, "request metrics"),
            ("step", has_tags && !is_flow, "request metrics"),
            ("tags", has_tags, "request metrics"),
            // Only the number of requests is recorded by status.
            ("status", subject.family == MetricFamily::BuiltIn(BuiltIn::Requests), "`requests`"),
            ("check", subject.source() == Some(Source::Check), "`checks`"),
        ];

        // The labels of a server's series can have any name, so only the keys are restricted.
        let is_of_server = subject.family == MetricFamily::Server;
        let foreign_keys: &[&str] = if is_of_server { &BUILT_IN_TAGS } else { &[SERVER_FILTER] };
        if let Some((key, _)) = foreign_keys.iter().find_map(|name| fields.entry(name)) {
            let message =
                format!("`{}` cannot filter this metric", key.as_text().unwrap_or_default());
            self.collector.push(Draft::error(key.span, message).link("thresholds"));
            return false;
        }

        let mut are_valid = true;
        for (name, is_allowed, meant_for) in rules.into_iter().filter(|_| !is_of_server) {
            // A filter is either a key beside `expect`, or is in braces within the condition.
            let span = match fields.entry(name) {
                Some((key, _)) => key.span,
                None if condition.filters.iter().any(|(tag, _)| tag == name) => condition_span,
                None => continue,
            };
            if !is_allowed {
                let message = format!("`{name}` cannot filter this metric");
                let draft = Draft::error(span, message).note(format!("it filters {meant_for}"));
                self.collector.push(draft.link("thresholds"));
                are_valid = false;
            }
        }
        are_valid
    }

    /// Rejects the first other tag that the metric cannot have. Returns true if all are valid.
    fn validate_filter_tags(&mut self, filter: &Filter, subject: &Subject, span: Span) -> bool {
        let can_have = |tag: &str| match subject.family {
            // A flow metric has at most one tag of its own, such as `group`.
            MetricFamily::Flow(metric) => metric.tag() == Some(tag),
            _ => subject.source() != Some(Source::Load),
        };
        let Some(tag) = filter.tags.keys().find(|tag| !can_have(tag)) else { return true };

        let draft = Draft::error(span, format!("`{tag}` cannot filter this metric"));
        self.collector.push(draft.link("thresholds"));
        false
    }

    /// Reports custom metrics that shadow those of iterations, groups, and loops.
    pub(super) fn check_metric_names(&mut self, file: Fields<'n>, plan: &Plan) {
        let can_fail = plan.can_fail_iterations();
        for (name, key, _) in file.below("metrics").iter() {
            let Some(metric) = FlowMetric::named(name) else { continue };
            let message = format!("`{name}` is also the name of a built-in metric");
            let draft = if can_fail && ITERATION_FAILURE_METRICS.contains(&metric) {
                Draft::error(key.span, message)
                    .note("rename it: `assert`, `fail` and `on_max: fail` need the built-in one")
            } else {
                Draft::warning(key.span, message).note("your metric replaces it in this test")
            };
            self.collector.push(draft.link("metrics"));
        }
    }
}

/// Whether a name may be that of a query, or of a metric that an endpoint publishes. Those have
/// several words, or are listed, unlike a misspelled metric of the test.
fn is_scraped(name: &str, observe: &Observe) -> bool {
    observe.scrape.iter().any(|scrape| match &scrape.kind {
        ScrapeKind::Exporter => {
            name.contains('_') || scrape.metrics.iter().any(|listed| listed == name)
        }
        ScrapeKind::Prometheus(prometheus) => prometheus.queries.contains_key(name),
        ScrapeKind::Database => false,
    })
}

fn server_filter_of(patterns: &[Pattern]) -> Filter {
    let mut servers = Vec::new();
    let mut filter = Filter::default();
    for Pattern { key, text, .. } in patterns {
        let list = if key == SERVER_FILTER {
            &mut servers
        } else {
            filter.tags.entry(key.clone()).or_default()
        };
        list.push(text.clone());
    }
    Filter { server: Some(servers), ..filter }
}

fn filter_of(patterns: &[Pattern]) -> Filter {
    let mut filter = Filter::default();
    for Pattern { key, text, .. } in patterns {
        let pattern = text.clone();
        match key.as_str() {
            "workflow" => filter.workflow.push(pattern),
            "step" => filter.step.push(pattern),
            "check" => filter.check.push(pattern),
            "status" => filter.status.push(pattern),
            "datacenter" if pattern == "each" => filter.datacenter = DatacenterFilter::Each,
            "datacenter" => match &mut filter.datacenter {
                DatacenterFilter::Named(names) => names.push(pattern),
                other => *other = DatacenterFilter::Named(vec![pattern]),
            },
            _ => filter.tags.entry(key.clone()).or_default().push(pattern),
        }
    }
    filter
}
