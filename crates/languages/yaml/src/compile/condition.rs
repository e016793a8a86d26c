//! Parses the condition of a threshold: `metric[.aggregate][{filters}] comparison limit`, as in
//! `latency.p95{step=shop/pay} < 300ms`.

mod limit;
mod servers;

use std::ops::Range;

use hyperscale_expr::{Note, list_names, nearest};
use hyperscale_metrics::{
    Aggregate, BuiltIn, Comparison, Filter, FlowMetric, Measure, MetricKind, Source, Threshold,
    Unit,
};
use hyperscale_plan::Metric;
use hyperscale_plan::units::shorten;
use hyperscale_protocol::Registry;

use super::metrics::is_protocol_metric;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node, Scalar};
use limit::parse_limit;
pub(super) use servers::SERVER_FILTER;

/// Comparison operators, longer ones first.
const SIGNS: [(&str, Comparison); 6] = [
    ("<=", Comparison::LessEqual),
    (">=", Comparison::GreaterEqual),
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

const PERCENTILE_MAX: f64 = 99.999;
/// Maximum length of the number in a percentile.
const PERCENTILE_CHARS_MAX: usize = 8;

/// A parsed condition.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) subject: Subject,
    /// The filters in braces: tags with their patterns.
    pub(super) filters: Vec<(String, String)>,
    pub(super) aggregate: Aggregate,
    pub(super) op: Comparison,
    /// The limit, as a number of `unit`.
    pub(super) value: f64,
    pub(super) unit: Unit,
}

/// The metric of a condition.
#[derive(Debug)]
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) kind: MetricKind,
    unit: Unit,
    pub(super) family: MetricFamily,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum MetricFamily {
    /// Every kind of test records it, such as `latency`.
    BuiltIn(BuiltIn),
    /// It measures the iterations, groups or loops of a test file.
    Flow(FlowMetric),
    /// A protocol that the test uses records it.
    Protocol,
    /// The test declares it under `metrics`.
    Custom,
    /// It is read from the target's servers.
    Server,
}

impl Subject {
    /// `own` has the custom and protocol metrics of the test, which take precedence.
    fn find(name: &str, own: &[Metric], protocols: Registry) -> Option<Self> {
        if let Some(position) = Metric::find(own, name) {
            let Metric { name, kind, unit } = own[position].clone();
            let family = if is_protocol_metric(protocols, &name) {
                MetricFamily::Protocol
            } else {
                MetricFamily::Custom
            };
            return Some(Self { name, kind, unit, family });
        }

        let name = name.to_owned();
        if let Some(metric) = FlowMetric::named(&name) {
            let family = MetricFamily::Flow(metric);
            return Some(Self { name, kind: metric.kind(), unit: metric.unit(), family });
        }

        let metric = BuiltIn::named(&name)?;
        let family = MetricFamily::BuiltIn(metric);
        Some(Self { name, kind: metric.definition().kind, unit: metric.unit(), family })
    }

    /// Returns what a built-in metric is measured on, such as checks or the load as a whole.
    pub(super) fn source(&self) -> Option<Source> {
        match self.family {
            MetricFamily::BuiltIn(metric) => Some(metric.definition().source),
            _ => None,
        }
    }

    /// Returns its aggregates with their names.
    fn aggregates(&self) -> &'static [(&'static str, Aggregate)] {
        match self.family {
            // Only the current number of VUs is known.
            MetricFamily::BuiltIn(BuiltIn::Vus) => &[],
            MetricFamily::Server => servers::AGGREGATES,
            _ => self.kind.aggregates(),
        }
    }

    fn aggregate_names(&self) -> String {
        list_names(self.aggregates().iter().map(|(name, _)| *name))
    }
}

/// A part of a condition with its byte offset, so that an error can point at it.
#[derive(Clone, Copy)]
struct Token<'t> {
    offset: usize,
    text: &'t str,
}

impl<'t> Token<'t> {
    /// Returns a range of a condition without the white space around it.
    fn trimmed(condition: &'t str, range: Range<usize>) -> Self {
        let text = condition[range.clone()].trim_start();
        Self { offset: range.end - text.len(), text: text.trim_end() }
    }

    fn error(self, message: impl Into<String>) -> ConditionError {
        let end = self.offset + self.text.len().max(1);
        ConditionError { start: self.offset, end, message: message.into(), notes: Vec::new() }
    }
}

/// An error in a condition, with its byte range and hints.
#[derive(Debug)]
pub(super) struct ConditionError {
    start: usize,
    end: usize,
    message: String,
    notes: Vec<Note>,
}

impl ConditionError {
    fn note(mut self, note: impl Into<Note>) -> Self {
        self.notes.push(note.into());
        self
    }

    /// Maps the error to its position in the file. `node` has the condition.
    pub(super) fn into_draft(self, node: &Node) -> Draft {
        let span = match &node.kind {
            // The offsets only apply if no escape or placeholder has changed the written text.
            Kind::Scalar(Scalar { verbatim: Some(start), text, .. }) if !text.contains("${") => {
                let in_file =
                    |offset| start.saturating_add(u32::try_from(offset).unwrap_or(u32::MAX));
                Span { start: in_file(self.start), end: in_file(self.end), ..node.span }
            }
            Kind::Scalar(_) | Kind::List(_) | Kind::Map(_) => node.span,
        };
        let draft = Draft::error(span, self.message).link("thresholds");
        self.notes.into_iter().fold(draft, Draft::note)
    }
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
    let Condition { subject, filters, aggregate, op, value, unit } =
        parse(text, &[], Registry::default(), &|_| false)
            .map_err(|error| ThresholdError::Invalid(Note::joined(&error.message, &error.notes)))?;

    match subject.family {
        MetricFamily::BuiltIn(metric) if filters.is_empty() => {
            Ok(Threshold::of(metric, aggregate, op, value, text.trim()))
        }
        MetricFamily::Server => {
            let mut filter = Filter { server: Some(Vec::new()), ..Filter::default() };
            for (label, pattern) in filters {
                let patterns = match &mut filter.server {
                    Some(servers) if label == SERVER_FILTER => servers,
                    _ => filter.tags.entry(label).or_default(),
                };
                patterns.push(pattern);
            }
            let base = Threshold::of(BuiltIn::Vus, aggregate, op, value, text.trim());
            Ok(Threshold { metric: subject.name, unit, filter, ..base })
        }
        _ => Err(ThresholdError::NeedsTestFile),
    }
}

/// Parses a condition such as `latency{step=shop/pay}.p95 < 300ms`. `own` has the custom and
/// protocol metrics of the test, and `protocols` only serves to tell those two kinds apart.
/// `may_be_published` says whether an unknown name may be a metric of the target.
pub(super) fn parse(
    text: &str,
    own: &[Metric],
    protocols: Registry,
    may_be_published: &dyn Fn(&str) -> bool,
) -> Result<Condition, ConditionError> {
    let mut text = text.to_owned();
    let filters = take_filters(&mut text)?;
    let Sides { left, op, right } = split_at_comparison(&text)?;

    let name = left.text.split('.').next().unwrap_or_default();
    let metric = Token { offset: left.offset, text: name.trim_end() };
    let is_published = filters.iter().any(|(tag, _)| tag == SERVER_FILTER)
        || (may_be_published(metric.text) && meant_metric(metric.text, own).is_none());
    let subject = Subject::find(metric.text, own, protocols)
        .or_else(|| servers::subject(metric.text, is_published))
        .ok_or_else(|| unknown_metric(metric, own))?;
    let is_of_server = subject.family == MetricFamily::Server;

    let aggregate = match left.text.split_once('.') {
        Some((_, text)) => {
            let offset = left.offset + name.len() + ".".len();
            named_aggregate(&subject, Token { offset, text })?
        }
        None if is_of_server => servers::default_aggregate(op, right)?,
        None => default_aggregate(&subject, left)?,
    };
    if is_of_server && Measure::named(&subject.name).is_none() {
        let (value, unit) = servers::limit_in_any_unit(right)?;
        return Ok(Condition { subject, filters, aggregate, op, value, unit });
    }

    // An aggregate can change the unit. For example, `rate` turns a count into one per second.
    let unit = aggregate.unit(subject.kind, &subject.unit);
    let value = parse_limit(right, &unit, &subject, aggregate)?;
    Ok(Condition { subject, filters, aggregate, op, value, unit })
}

/// Extracts the filters in braces. Spaces replace them, so that all other offsets stay valid.
fn take_filters(text: &mut String) -> Result<Vec<(String, String)>, ConditionError> {
    let Some(open) = text.find('{') else { return Ok(Vec::new()) };
    let Some(close) = text[open..].find('}').map(|length| open + length) else {
        let unclosed = Token { offset: open, text: &text[open..] };
        return Err(unclosed.error("the closing brace `}` is missing"));
    };

    let mut filters = Vec::new();
    let mut offset = open + 1;
    for filter in text[open + 1..close].split(',') {
        let (tag, pattern) = filter.split_once(['=', ':']).unwrap_or_default();
        let tag = tag.trim();
        let pattern = pattern.trim().trim_matches(['"', '\'']);
        if tag.is_empty() || pattern.is_empty() {
            let token = Token::trimmed(text, offset..offset + filter.len());
            return Err(token.error("invalid filter").note("write it as `{step=shop/pay}`"));
        }
        filters.push((tag.to_owned(), pattern.to_owned()));
        offset += filter.len() + ",".len();
    }

    text.replace_range(open..=close, &" ".repeat(close + 1 - open));
    Ok(filters)
}

/// A condition that is split at its comparison operator.
struct Sides<'t> {
    left: Token<'t>,
    op: Comparison,
    right: Token<'t>,
}

fn split_at_comparison(text: &str) -> Result<Sides<'_>, ConditionError> {
    let Some(offset) = text.find(['<', '>', '=', '!']) else {
        let note =
            "write a threshold as `latency.p95 < 300ms`, `failed < 1%` or `requests.rate > 900/s`";
        return Err(Token { offset: 0, text }.error("invalid threshold").note(note));
    };
    let Some((sign, op)) = SIGNS.into_iter().find(|(sign, _)| text[offset..].starts_with(sign))
    else {
        let sign = &text[offset..=offset];
        let error = Token { offset, text: sign }.error(format!("`{sign}` is not a comparison"));
        return Err(error.note("use one of: <, <=, >, >=, ==, !="));
    };

    let left = Token::trimmed(text, 0..offset);
    let right = Token::trimmed(text, offset + sign.len()..text.len());
    Ok(Sides { left, op, right })
}

fn known_metrics(own: &[Metric]) -> Vec<&str> {
    let built_in = BuiltIn::ALL.iter().map(|metric| metric.definition().name);
    let built_in = built_in.chain(FlowMetric::ALL.map(FlowMetric::name));
    built_in.chain(own.iter().map(|metric| metric.name.as_str())).collect()
}

/// The metric that an unknown name probably means, also for the names of other tools.
fn meant_metric(name: &str, own: &[Metric]) -> Option<String> {
    if percentile(name).is_some() || ["avg", "med", "max"].contains(&name) {
        return Some(format!("latency.{name}"));
    }
    let synonym = match name {
        "http_req_duration" | "response_time" | "duration" => Some("latency"),
        "http_req_failed" | "errors" | "error_rate" => Some("failed"),
        "http_reqs" | "rps" | "throughput" => Some("requests.rate"),
        "dropped_iterations" => Some("dropped"),
        _ => None,
    };
    let measures = Measure::ALL.iter().map(|measure| measure.name());
    synonym
        .or_else(|| nearest(name, known_metrics(own).into_iter().chain(measures)))
        .map(str::to_owned)
}

fn unknown_metric(token: Token<'_>, own: &[Metric]) -> ConditionError {
    let error = token.error(format!("unknown metric `{}`", shorten(token.text)));
    match meant_metric(token.text, own) {
        Some(meant) => error.note(Note::did_you_mean(meant)),
        None => error.note(format!("known: {}", list_names(known_metrics(own)))),
    }
}

/// Returns the aggregate of a metric that is written without one, as in `failed < 1%`.
fn default_aggregate(subject: &Subject, metric: Token<'_>) -> Result<Aggregate, ConditionError> {
    match subject.kind {
        MetricKind::Counter => Ok(Aggregate::Count),
        MetricKind::Gauge => Ok(Aggregate::Last),
        MetricKind::Rate => Ok(Aggregate::Share),
        MetricKind::Distribution => {
            let name = &subject.name;
            let note = format!("for example `{name}.p95`; known: {}", subject.aggregate_names());
            Err(metric.error(format!("`{name}` needs an aggregate")).note(note))
        }
    }
}

fn named_aggregate(subject: &Subject, token: Token<'_>) -> Result<Aggregate, ConditionError> {
    if let Some((_, found)) = subject.aggregates().iter().find(|(name, _)| *name == token.text) {
        return Ok(*found);
    }
    if subject.kind == MetricKind::Distribution
        && let Some(percent) = percentile(token.text)
    {
        return Ok(Aggregate::Percentile(percent));
    }
    Err(unknown_aggregate(subject, token))
}

fn unknown_aggregate(subject: &Subject, token: Token<'_>) -> ConditionError {
    let name = &subject.name;
    let written = shorten(token.text);
    if subject.aggregates().is_empty() {
        let message = format!("`{name}` does not have aggregates such as `.{written}`");
        return token.error(message).note(format!("write `{name}`"));
    }

    let error = token.error(format!("`{name}` does not have the aggregate `{written}`"));
    let error = match token.text {
        "mean" | "average" => error.note(Note::did_you_mean("avg")),
        "median" => error.note(Note::did_you_mean("med")),
        "stddev" | "stdev" => error.note(Note::did_you_mean("sd")),
        _ => error,
    };

    let mut known = format!("known: {}", subject.aggregate_names());
    if subject.kind == MetricKind::Distribution {
        known += &format!("; percentiles are p1 to p{PERCENTILE_MAX}");
    }
    error.note(known)
}

/// Parses an aggregate such as `p95` or `p99.9`.
fn percentile(text: &str) -> Option<f64> {
    let digits = text.strip_prefix('p')?;
    let is_plain_number = digits.len() <= PERCENTILE_CHARS_MAX
        && digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.chars().all(|c| c.is_ascii_digit() || c == '.');
    if !is_plain_number {
        return None;
    }
    digits.parse().ok().filter(|percent| *percent > 0.0 && *percent <= PERCENTILE_MAX)
}

#[cfg(test)]
mod tests;
