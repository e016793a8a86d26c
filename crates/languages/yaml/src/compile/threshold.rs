//! Thresholds: `metric[.aggregate] op value`, and their filters.

use hyperscale_expr::Note;
use std::time::Duration;

use hyperscale_expr::{nearest, one_of};
use hyperscale_metrics::{
    Aggregate, BuiltIn, Comparison, DatacenterFilter, Filter, FlowMetric, MetricKind, Source,
    Threshold, Unit,
};
use hyperscale_plan::limits::THRESHOLDS_MAX;
use hyperscale_plan::units::{UnitError, shorten};
use hyperscale_plan::{Metric, Plan, units};
use hyperscale_protocol::Registry;

use super::filters::Pattern;
use super::{Compiler, Fields, items_or_one};
use crate::diagnostics::{Draft, Span};
use crate::shape::Consts;
use crate::yaml::{Kind, Node, Scalar};

/// Built-in tags, which a test cannot set.
pub(super) const BUILT_IN_TAGS: [&str; 6] =
    ["workflow", "step", "check", "status", "datacenter", "series"];

/// The metric of a condition.
#[derive(Debug, Clone, PartialEq)]
struct Subject {
    name: String,
    kind: MetricKind,
    unit: Unit,
    built_in: Option<BuiltIn>,
    flow: Option<FlowMetric>,
}

impl Subject {
    fn find(name: &str, own: &[Metric]) -> Option<Self> {
        if let Some(Metric { name, kind, unit }) = Metric::find(own, name).map(|at| own[at].clone())
        {
            return Some(Self { name, kind, unit, built_in: None, flow: None });
        }
        if let Some(metric) = FlowMetric::named(name) {
            let (name, kind, unit) = (name.to_owned(), metric.kind(), metric.unit());
            return Some(Self { name, kind, unit, built_in: None, flow: Some(metric) });
        }
        let metric = BuiltIn::named(name)?;
        let (kind, unit) = (metric.definition().kind, metric.unit());
        Some(Self { name: name.to_owned(), kind, unit, built_in: Some(metric), flow: None })
    }
}

/// Comparison operators, longer ones first.
const SIGNS: [(&str, Comparison); 6] = [
    ("<=", Comparison::LessEqual),
    (">=", Comparison::GreaterEqual),
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

/// A parsed condition.
#[derive(Debug, Clone, PartialEq)]
struct Condition {
    subject: Subject,
    /// The filters in braces: tags with their patterns.
    filters: Vec<(String, String)>,
    aggregate: Aggregate,
    op: Comparison,
    value: f64,
    unit: Unit,
}

/// An error in a condition, with its byte range and hints.
#[derive(Debug)]
struct ConditionError {
    start: usize,
    end: usize,
    message: String,
    notes: Vec<Note>,
}

impl ConditionError {
    fn new(part: (usize, &str), message: impl Into<String>) -> Self {
        let (start, text) = part;
        let end = start + text.len().max(1);
        Self { start, end, message: message.into(), notes: Vec::new() }
    }

    fn note(mut self, note: impl Into<Note>) -> Self {
        self.notes.push(note.into());
        self
    }
}

/// A slice of `text` without surrounding white space, with its offset.
fn trimmed(text: &str, start: usize, end: usize) -> (usize, &str) {
    let part = &text[start..end];
    (start + part.len() - part.trim_start().len(), part.trim())
}

/// Extracts the filters from a condition such as `latency.p95{step=pay} < 1s`. Spaces replace them,
/// so that all other offsets stay valid.
fn take_filters(text: &str) -> Result<(String, Vec<(String, String)>), ConditionError> {
    let Some(open) = text.find('{') else { return Ok((text.to_owned(), Vec::new())) };
    let Some(close) = text[open..].find('}').map(|at| open + at) else {
        return Err(ConditionError::new((open, &text[open..]), "the closing brace `}` is missing"));
    };
    let mut filters = Vec::new();
    let mut at = open + 1;
    for filter in text[open + 1..close].split(',') {
        let pair = filter.split_once(['=', ':']);
        let pair = pair.map(|(name, value)| (name.trim(), value.trim().trim_matches(['"', '\''])));
        let Some((name, value)) =
            pair.filter(|(name, value)| !name.is_empty() && !value.is_empty())
        else {
            let part = trimmed(text, at, at + filter.len());
            return Err(
                ConditionError::new(part, "invalid filter").note("write it as `{step=shop/pay}`")
            );
        };
        filters.push((name.to_owned(), value.to_owned()));
        at += filter.len() + 1;
    }
    let blanks = " ".repeat(close + 1 - open);
    Ok((format!("{}{blanks}{}", &text[..open], &text[close + 1..]), filters))
}

fn parse(text: &str, own: &[Metric], protocols: Registry) -> Result<Condition, ConditionError> {
    let (text, filters) = take_filters(text)?;
    let text = text.as_str();
    let Some(sign_at) = text.find(['<', '>', '=', '!']) else {
        return Err(ConditionError::new((0, text), "invalid threshold").note(
            "write a threshold as `latency.p95 < 300ms`, `failed < 1%` or `requests.rate > 900/s`",
        ));
    };
    let Some((sign, op)) = SIGNS.into_iter().find(|(sign, _)| text[sign_at..].starts_with(sign))
    else {
        let sign = &text[sign_at..=sign_at];
        return Err(ConditionError::new((sign_at, sign), format!("`{sign}` is not a comparison"))
            .note("use one of: <, <=, >, >=, ==, !="));
    };
    let (left_at, left) = trimmed(text, 0, sign_at);
    let right = trimmed(text, sign_at + sign.len(), text.len());
    let (name, aggregate) = match left.split_once('.') {
        Some((name, aggregate)) => (name, Some((left_at + name.len() + 1, aggregate))),
        None => (left, None),
    };
    let name = name.trim_end();
    let subject = Subject::find(name, own).ok_or_else(|| unknown_metric((left_at, name), own))?;
    let aggregate = aggregate_of(&subject, (left_at, left), aggregate)?;
    let unit = aggregate.unit(subject.kind, &subject.unit);
    // Custom metrics record plain numbers in their unit, so the limit may be a plain number too.
    let is_custom = subject.built_in.is_none()
        && subject.flow.is_none()
        && aggregate != Aggregate::Share
        && hyperscale_protocol_http::metrics(protocols).all(|metric| metric.name != subject.name);
    let plain = aggregate.unit(subject.kind, &Unit::NONE);
    let value = value_of(&unit, right).or_else(|error| match is_custom {
        true => value_of(&plain, right).ok().or_else(|| converted(right.1, &unit)).ok_or(error),
        false => Err(error),
    })?;
    Ok(Condition { subject, filters, aggregate, op, value, unit })
}

/// The reason that a text is not a threshold that every kind of test supports.
#[derive(Debug, thiserror::Error)]
pub enum ThresholdError {
    /// The condition cannot be read.
    #[error("{0}")]
    Invalid(String),
    /// Its metric or its filters depend on the steps of a test file.
    #[error("a k6 script does not support this metric or filter in this syntax")]
    NeedsTestFile,
}

/// Reads a threshold on a metric that every kind of test records, such as `latency.p95 < 300ms`.
///
/// # Errors
///
/// If the threshold is invalid, or has a filter or another metric.
pub fn built_in_threshold(text: &str) -> Result<Threshold, ThresholdError> {
    let Condition { subject, filters, aggregate, op, value, .. } =
        parse(text, &[], Registry::default())
            .map_err(|error| ThresholdError::Invalid(Note::joined(&error.message, &error.notes)))?;

    match subject.built_in {
        Some(metric) if filters.is_empty() => {
            Ok(Threshold::of(metric, aggregate, op, value, text.trim()))
        }
        Some(_) | None => Err(ThresholdError::NeedsTestFile),
    }
}

/// A time or a size as a number of a custom metric's unit: `2s` is 2000 for `ms`.
#[expect(clippy::cast_precision_loss, reason = "thresholds need 53 bits")]
fn converted(text: &str, unit: &Unit) -> Option<f64> {
    let one = match unit.as_str() {
        "milliseconds" | "millis" => "1ms".to_owned(),
        "microseconds" => "1us".to_owned(),
        "minutes" => "1m".to_owned(),
        name if name.starts_with(char::is_alphabetic) => format!("1{name}"),
        _ => return None,
    };
    let nanos = |text: &str| Some(units::duration(text).ok()?.as_nanos() as f64);
    let bytes = |text: &str| Some(units::size(text).ok()? as f64);
    let (value, one) = nanos(text).zip(nanos(&one)).or_else(|| bytes(text).zip(bytes(&one)))?;
    Some(value / one)
}

/// Implicit thresholds on failed iterations, for a test that has none.
fn implied(thresholds: &[Threshold]) -> Vec<Threshold> {
    let (failed, metric) = (BuiltIn::Failed.definition().name, FlowMetric::FailedIterations.name());
    let is_limit = |threshold: &&Threshold| hyperscale_plan::limits_all_failures(threshold);
    let mut limits: Vec<Threshold> = thresholds.iter().filter(is_limit).cloned().collect();
    if limits.is_empty() {
        let (count, equal) = (Aggregate::Count, Comparison::Equal);
        limits.push(Threshold::of(BuiltIn::Failed, count, equal, 0.0, "failed.count == 0"));
    }
    let (by, request) = FlowMetric::ENDED_BY_REQUEST;
    let of_iterations = |limit: Threshold| Threshold {
        expression: limit.expression.replacen(failed, metric, 1),
        metric: metric.to_owned(),
        abort: false,
        for_at_least: Duration::ZERO,
        // No finished iterations means no failed ones.
        uses_k6_rules: true,
        // The limit on `failed` already covers the requests that ended iterations.
        filter: Filter {
            tags: [(by.to_owned(), vec![format!("!{request}")])].into(),
            ..Filter::default()
        },
        ..limit
    };
    limits.into_iter().map(of_iterations).collect()
}

fn unknown_metric((at, name): (usize, &str), own: &[Metric]) -> ConditionError {
    let built_in = BuiltIn::ALL.iter().map(|metric| metric.definition().name);
    let built_in = built_in.chain(FlowMetric::ALL.map(FlowMetric::name));
    let known: Vec<&str> = built_in.chain(own.iter().map(|metric| metric.name.as_str())).collect();
    let error = ConditionError::new((at, name), format!("unknown metric `{}`", shorten(name)));
    let synonym = match name {
        "http_req_duration" | "response_time" | "duration" => Some("latency"),
        "http_req_failed" | "errors" | "error_rate" => Some("failed"),
        "http_reqs" | "rps" | "throughput" => Some("requests.rate"),
        "dropped_iterations" => Some("dropped"),
        _ => None,
    };
    if percentile(name).is_some() || ["avg", "med", "max"].contains(&name) {
        return error.note(Note::meant(format!("latency.{name}")));
    }
    match synonym.or_else(|| nearest(name, known.iter().copied())) {
        Some(near) => error.note(Note::meant(near)),
        None => error.note(format!("known: {}", one_of(known))),
    }
}

fn aggregate_of(
    subject: &Subject,
    whole: (usize, &str),
    given: Option<(usize, &str)>,
) -> Result<Aggregate, ConditionError> {
    let name = &subject.name;
    let aggregates = match subject.built_in {
        Some(BuiltIn::Vus) => &[], // Only the current number is known.
        Some(_) | None => subject.kind.aggregates(),
    };
    let known = || aggregates.iter().map(|(known, _)| *known);
    let Some((at, text)) = given else {
        return match subject.kind {
            MetricKind::Counter => Ok(Aggregate::Count),
            MetricKind::Gauge => Ok(Aggregate::Last),
            MetricKind::Rate => Ok(Aggregate::Share),
            MetricKind::Distribution => {
                Err(ConditionError::new(whole, format!("`{name}` needs an aggregate"))
                    .note(format!("for example `{name}.p95`; known: {}", one_of(known()))))
            }
        };
    };
    let named = aggregates.iter().find(|(known, _)| *known == text).map(|(_, found)| *found);
    let parsed = named.or_else(|| percentile(text).map(Aggregate::Percentile));
    let has_percentiles = subject.kind == MetricKind::Distribution;
    if let Some(aggregate) = parsed
        && (named.is_some() || has_percentiles)
    {
        return Ok(aggregate);
    }
    if aggregates.is_empty() {
        return Err(ConditionError::new(
            (at, text),
            format!("`{name}` does not have aggregates such as `.{}`", shorten(text)),
        )
        .note(format!("write `{name}`")));
    }
    let error = ConditionError::new(
        (at, text),
        format!("`{name}` does not have the aggregate `{}`", shorten(text)),
    );
    let error = match text {
        "mean" | "average" => error.note(Note::meant("avg")),
        "median" => error.note(Note::meant("med")),
        "stddev" | "stdev" => error.note(Note::meant("sd")),
        _ => error,
    };
    let percentiles = if has_percentiles { "; percentiles are p1 to p99.999" } else { "" };
    Err(error.note(format!("known: {}{percentiles}", one_of(known()))))
}

/// `p95`, `p99.9`.
fn percentile(text: &str) -> Option<f64> {
    let digits = text.strip_prefix('p')?;
    let is_number = digits.len() <= 8
        && digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.chars().all(|c| c.is_ascii_digit() || c == '.');
    let percent = digits.parse::<f64>().ok().filter(|_| is_number)?;
    (percent > 0.0 && percent <= 99.999).then_some(percent)
}

#[expect(clippy::cast_precision_loss, reason = "thresholds need 53 bits")]
fn value_of(of: &Unit, part: (usize, &str)) -> Result<f64, ConditionError> {
    let (_, text) = part;
    if text.is_empty() {
        return Err(ConditionError::new(part, "the value is missing"));
    }
    let unit = |error: UnitError| {
        let invalid = ConditionError::new(part, error.to_string());
        match error.hint() {
            Some(hint) => invalid.note(hint),
            None => invalid,
        }
    };
    let number = || {
        let digits = text.replace('_', "");
        let is_plain = digits.starts_with(|c: char| c.is_ascii_digit() || c == '-');
        digits.parse::<f64>().ok().filter(|number| number.is_finite() && is_plain).ok_or_else(
            || ConditionError::new(part, format!("expected a number, found `{}`", shorten(text))),
        )
    };
    if *of == Unit::SECONDS {
        return units::duration(text).map(|duration| duration.as_secs_f64()).map_err(unit);
    }
    if *of == Unit::SHARE {
        return units::share(text).map_err(unit);
    }
    if *of == Unit::BYTES {
        return units::size(text).map(|bytes| bytes as f64).map_err(unit);
    }
    match of.rate_of() {
        Some(of) if of == Unit::BYTES => match text.strip_suffix("/s") {
            Some(size) => units::size(size.trim_end()).map(|bytes| bytes as f64).map_err(unit),
            None => Err(ConditionError::new(
                part,
                format!("expected a size per second such as `5MB/s`, found `{}`", shorten(text)),
            )),
        },
        Some(_) => units::rate(text).map_err(unit),
        None => number(),
    }
}

impl<'n> Compiler<'n> {
    pub(super) fn thresholds(&mut self, file: Fields<'n>, plan: &Plan) -> Vec<Threshold> {
        let list = file.get("thresholds").map(items_or_one).unwrap_or_default();
        if let Some(node) = list.get(THRESHOLDS_MAX) {
            let message = format!("a test can have up to {THRESHOLDS_MAX} thresholds");
            self.collector.push(Draft::error(node.span, message).link("limits"));
            return Vec::new();
        }
        // A step with an error is missing from the plan, and must not be reported as unknown.
        let is_whole = !self.collector.has_errors();
        list.iter().filter_map(|node| self.threshold(node, plan, is_whole)).collect()
    }

    /// Makes failed iterations affect the verdict, and reports custom metrics that shadow them.
    pub(super) fn add_iteration_thresholds(&mut self, file: Fields<'n>, plan: &mut Plan) {
        let can_fail = plan.can_fail_iterations();
        let of_failures = [FlowMetric::FailedIterations, FlowMetric::IterationFailures];
        for (name, key, _) in file.below("metrics").iter() {
            let Some(metric) = FlowMetric::named(name) else { continue };
            let message = format!("`{name}` is also the name of a built-in metric");
            let draft = match can_fail && of_failures.contains(&metric) {
                true => Draft::error(key.span, message)
                    .note("rename it: `assert`, `fail` and `on_max: fail` need the built-in one"),
                false => {
                    Draft::warning(key.span, message).note("your metric replaces it in this test")
                }
            };
            self.collector.push(draft.link("metrics"));
        }
        let is_own = |known: &Threshold| of_failures.iter().any(|it| it.name() == known.metric);
        if can_fail && !plan.thresholds.iter().any(is_own) {
            plan.thresholds.extend(implied(&plan.thresholds));
        }
    }

    fn threshold(&mut self, node: &'n Node, plan: &Plan, is_whole: bool) -> Option<Threshold> {
        let fields = Fields::of(node);
        let expect = match &node.kind {
            Kind::Scalar(_) => node,
            Kind::Map(_) => fields.get("expect")?,
            Kind::List(_) => return None,
        };
        let expression = self.read(Some(expect), Consts::text)?;
        let condition = parse(&expression, &plan.metrics, self.options.protocols)
            .map_err(|error| point(expect, error));
        let after = self.read(fields.get("after"), Consts::duration).unwrap_or_default();
        let during = fields.get("during").and_then(|node| self.during(node));
        let abort = self.read(fields.get("abort"), Consts::bool).unwrap_or(false);
        let for_at_least = self.read(fields.get("for"), Consts::duration).unwrap_or_default();
        if let (Some((key, _)), false) = (fields.entry("for"), abort) {
            self.collector.push(
                Draft::error(key.span, "`for` requires `abort: true`")
                    .note("it is the time that the threshold must fail before it stops the job")
                    .link("thresholds"),
            );
        }
        let planned = plan.planned_duration();
        for (key, begin) in [
            (fields.entry("after"), after),
            (fields.entry("during"), during.map(|(from, _)| from).unwrap_or_default()),
        ] {
            if let Some((key, _)) = key
                && begin >= planned
            {
                let planned = units::show_duration(planned);
                self.collector.push(
                    Draft::warning(
                        key.span,
                        format!("the test ends before this time: its loads take {planned}"),
                    )
                    .link("thresholds"),
                );
            }
        }
        let Condition { subject, filters, aggregate, op, value, unit } =
            self.ok_or_report(condition)?;
        let patterns = self.patterns(fields, (expect, &filters));
        let filter = filter_of(&patterns);
        let given = fields.iter().map(|(name, key, _)| (name, key.span));
        let given: Vec<(&str, Span)> =
            given.chain(filters.iter().map(|(name, _)| (name.as_str(), expect.span))).collect();
        let can_filter = self.validate_filter_keys(&given, &subject);
        let is_of_load = subject.built_in.is_some_and(|it| it.definition().source == Source::Load);
        let is_foreign = |tag: &&String| {
            is_of_load || subject.flow.is_some_and(|metric| Some(tag.as_str()) != metric.tag())
        };
        if let Some(tag) = filter.tags.keys().find(is_foreign).filter(|_| can_filter) {
            let draft = Draft::error(expect.span, format!("`{tag}` cannot filter this metric"));
            self.collector.push(draft.link("thresholds"));
        } else if can_filter && is_whole {
            self.check_filter((&subject.name, expect.span), (&filter, &patterns), plan);
        }
        // A counter that was never incremented has no series.
        let as_counted = subject.flow.is_some() && subject.kind == MetricKind::Counter;
        let starts_at_zero = subject.kind == MetricKind::Counter
            && subject.built_in.is_none()
            && subject.flow.is_none()
            && hyperscale_protocol_http::metrics(self.options.protocols)
                .all(|metric| metric.name != subject.name);
        Some(Threshold {
            starts_at_zero,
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
            for_at_least,
            uses_k6_rules: as_counted,
        })
    }

    /// Rejects filters on tags that the metric does not have. Returns true if all are valid.
    fn validate_filter_keys(&mut self, given: &[(&str, Span)], subject: &Subject) -> bool {
        let source = subject.built_in.map(|metric| metric.definition().source);
        let is_by_step = source != Some(Source::Load);
        let allowed = [
            ("workflow", is_by_step, "request metrics"),
            ("step", is_by_step && subject.flow.is_none(), "request metrics"),
            ("tags", is_by_step, "request metrics"),
            ("status", subject.built_in == Some(BuiltIn::Requests), "`requests`"),
            ("check", source == Some(Source::Check), "`checks`"),
        ];
        let mut can_filter = true;
        for (name, is_allowed, what) in allowed {
            if let Some((_, span)) = given.iter().find(|(given, _)| *given == name)
                && !is_allowed
            {
                let message = format!("`{name}` cannot filter this metric");
                let draft = Draft::error(*span, message).note(format!("it filters {what}"));
                self.collector.push(draft.link("thresholds"));
                can_filter = false;
            }
        }
        can_filter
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

    /// Collects the filters of a threshold from its keys and from the braces in its condition.
    fn patterns(
        &mut self,
        fields: Fields<'n>,
        (expect, braces): (&'n Node, &[(String, String)]),
    ) -> Vec<Pattern> {
        let mut patterns = Vec::new();
        let mut add =
            |key: &str, text, span| patterns.push(Pattern { key: key.to_owned(), text, span });
        let keys = BUILT_IN_TAGS.into_iter().map(|name| (name, fields.get(name)));
        let tags = fields.below("tags");
        for (name, node) in keys.chain(tags.iter().map(|(name, _, node)| (name, Some(node)))) {
            let texts = self.read(node, Consts::texts).unwrap_or_default();
            texts.into_iter().for_each(|(text, node)| add(name, text, node.span));
        }
        braces.iter().for_each(|(name, text)| add(name, text.clone(), expect.span));
        patterns.retain(|pattern| self.is_well_formed(pattern));
        patterns
    }

    fn is_well_formed(&mut self, Pattern { key, text, span }: &Pattern) -> bool {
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

/// Maps an error in a condition to its position in the file.
fn point(node: &Node, error: ConditionError) -> Draft {
    let span = match &node.kind {
        // Substituting placeholders shifts the offsets.
        Kind::Scalar(Scalar { verbatim: Some(start), text, .. }) if !text.contains("${") => {
            let offset = |at: usize| start.saturating_add(u32::try_from(at).unwrap_or(u32::MAX));
            Span { start: offset(error.start), end: offset(error.end), ..node.span }
        }
        Kind::Scalar(_) | Kind::List(_) | Kind::Map(_) => node.span,
    };
    let draft = Draft::error(span, error.message).link("thresholds");
    error.notes.into_iter().fold(draft, Draft::note)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_parse_into_metric_aggregate_and_value() {
        let metric = |name: &str, kind, unit| Metric { name: name.to_owned(), kind, unit };
        let own = [
            metric("cart", MetricKind::Distribution, Unit::named("EUR")),
            metric("sold", MetricKind::Counter, Unit::NONE),
            metric("queue", MetricKind::Gauge, Unit::NONE),
            metric("job", MetricKind::Distribution, Unit::named("ms")),
            metric("file", MetricKind::Gauge, Unit::named("KiB")),
        ];
        let rows = [
            ("latency.p95 < 300ms", "latency Percentile(95.0) Less 0.3 seconds"),
            ("latency.med<=1.5s", "latency Percentile(50.0) LessEqual 1.5 seconds"),
            ("lag.p99.999 < 5ms", "lag Percentile(99.999) Less 0.005 seconds"),
            ("tls.sd != 0", "tls Deviation NotEqual 0 seconds"),
            ("failed < 1%", "failed Share Less 0.01 share"),
            ("failed.count == 0", "failed Count Equal 0 "),
            ("checks >= 99.5%", "checks Share GreaterEqual 0.995 share"),
            ("requests.rate > 900/s", "requests Rate Greater 900 /s"),
            ("requests > 1_000", "requests Count Greater 1000 "),
            ("bytes_in.rate > 5MB/s", "bytes_in Rate Greater 5000000 bytes/s"),
            ("bytes_out < 1GiB", "bytes_out Count Less 1073741824 bytes"),
            ("dropped == 0", "dropped Count Equal 0 "),
            ("vus > 5", "vus Last Greater 5 "),
            ("cart.avg > 12.5", "cart Mean Greater 12.5 EUR"),
            ("sold.rate > 30/m", "sold Rate Greater 0.5 /s"),
            ("job.p95 < 2s", "job Percentile(95.0) Less 2000 ms"),
            ("job.p95 < 300", "job Percentile(95.0) Less 300 ms"),
            ("file < 2MiB", "file Last Less 2048 KiB"),
            ("iteration_duration.max < 2s", "iteration_duration Max Less 2 seconds"),
            ("queue < 8", "queue Last Less 8 "),
        ];
        for (text, wanted) in rows {
            let condition = parse(text, &own, hyperscale_protocols::ALL).unwrap();
            let Condition { subject, aggregate, op, value, unit, .. } = condition;
            assert_eq!(
                format!("{} {aggregate:?} {op:?} {value} {unit}", subject.name),
                wanted,
                "{text}"
            );
        }
    }

    #[test]
    fn filters_follow_the_metric_in_braces() {
        let pairs = |text: &str| {
            parse(text, &[], hyperscale_protocols::ALL).map(|condition| condition.filters)
        };

        let found = pairs("latency.p95{step=shop/pay, region: eu} < 300ms").unwrap();
        assert_eq!(
            found,
            [("step", "shop/pay"), ("region", "eu")].map(|(a, b)| (a.to_owned(), b.to_owned()))
        );
        let found = pairs("requests{status:!404}.rate > 1/s").unwrap();
        assert_eq!(found, [("status".to_owned(), "!404".to_owned())]);
        assert!(pairs("latency.p95{step < 1s").unwrap_err().message.contains("closing brace"));
        assert!(pairs("latency.p95{step} < 1s").unwrap_err().message.contains("invalid filter"));
    }

    #[test]
    fn mistakes_are_named() {
        let rows = [
            ("latency < 300ms", "needs an aggregate"),
            ("latency.p95 < 300", "needs a unit"),
            ("latency.mean < 1s", "did you mean `avg`?"),
            ("latency.p100 < 1s", "p99.999"),
            ("latncy.p95 < 1s", "did you mean `latency`?"),
            ("failed < 0.01", "needs a unit"),
            ("failed.rate < 1/s", "known: share, count"),
            ("vus.max < 1", "does not have aggregates"),
            ("requests.rate > 900", "needs a unit"),
            ("latency.p95 = 1s", "is not a comparison"),
            ("latency.p95 <", "missing"),
            ("latency.p95", "invalid threshold"),
            ("http_req_duration < 1s", "did you mean `latency`?"),
            ("requests > many", "expected a number"),
            ("", "invalid threshold"),
        ];
        for (text, wanted) in rows {
            let error = parse(text, &[], hyperscale_protocols::ALL).unwrap_err();
            let all = Note::joined(&error.message, &error.notes);
            assert!(all.contains(wanted), "{text}: {all}");
        }
    }
}
