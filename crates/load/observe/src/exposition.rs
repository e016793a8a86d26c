//! The text formats of Prometheus and OpenMetrics.

use std::collections::HashMap;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// A line with a value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Sample<'a> {
    pub(crate) name: &'a str,
    /// With their braces, or empty.
    pub(crate) labels: &'a str,
    pub(crate) value: f64,
    pub(crate) kind: Kind,
    /// When the exporter has measured the value, in milliseconds, if it says so.
    pub(crate) timestamp_ms: Option<i64>,
}

/// The metric type of a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A current value.
    Gauge,
    /// A total since the process started.
    Counter,
    /// The sum of the values of a histogram or summary.
    Sum,
    /// The number of values in a histogram or summary.
    Count,
    /// A bucket, or the time at which a metric was created.
    Other,
}

/// A sample whose metric type has not been looked up yet.
struct SampleLine<'a> {
    name: &'a str,
    labels: &'a str,
    value: f64,
    timestamp_ms: Option<i64>,
}

/// Whether a line is neither a sample nor a comment.
pub(crate) fn is_malformed(line: &str) -> bool {
    let line = line.trim_start_matches(BYTE_ORDER_MARK).trim();
    !line.is_empty() && !line.starts_with('#') && parse_line(line).is_none()
}

/// The samples that have a finite value.
pub(crate) fn samples(text: &str) -> Vec<Sample<'_>> {
    let mut types = HashMap::new();
    let mut samples = Vec::new();
    for line in text.trim_start_matches(BYTE_ORDER_MARK).lines().map(str::trim) {
        if let Some(comment) = line.strip_prefix('#') {
            let mut words = comment.split_ascii_whitespace();
            if let (Some("TYPE"), Some(name), Some(kind)) =
                (words.next(), words.next(), words.next())
            {
                types.insert(name, kind);
            }
        } else if let Some(SampleLine { name, labels, value, timestamp_ms }) = parse_line(line)
            && value.is_finite()
        {
            samples.push(Sample { name, labels, value, kind: kind_of(name, &types), timestamp_ms });
        }
    }
    samples
}

/// Parses `name{labels} value timestamp`, and ignores an exemplar after it.
fn parse_line(line: &str) -> Option<SampleLine<'_>> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':' | '.');
    let (name, rest) = line.split_at(line.find(|c| !is_name(c)).filter(|end| *end > 0)?);

    let rest = rest.trim_start();
    let (labels, rest) = rest.split_at(labels_length(rest)?);
    let labels = if labels == "{}" { "" } else { labels };

    let mut fields = rest.split_ascii_whitespace();
    let value = fields.next()?.parse().ok()?;
    // OpenMetrics has timestamps in seconds, which are too small to be taken for milliseconds.
    let timestamp_ms =
        fields.next().and_then(|field| field.parse().ok()).filter(|ms| *ms > 1 << 39);
    Some(SampleLine { name, labels, value, timestamp_ms })
}

/// Returns the length of the labels at the start of `text`, including their braces. The length is 0
/// if there are no labels, and `None` if the closing brace is missing.
fn labels_length(text: &str) -> Option<usize> {
    if !text.starts_with('{') {
        return Some(0);
    }

    // A quoted label value can contain braces and escaped quotes.
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (index, character) in text.char_indices() {
        match character {
            '}' if !is_quoted => return Some(index + 1),
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            _ => {}
        }
    }
    None
}

/// Classifies a sample by the `# TYPE` line for its name, or else for its family (`wait` for
/// `wait_sum`). Without such a line, the conventional suffixes decide.
fn kind_of(name: &str, types: &HashMap<&str, &str>) -> Kind {
    let (family, suffix) = name.rsplit_once('_').unwrap_or((name, ""));
    match (types.get(name).copied(), types.get(family).copied(), suffix) {
        (_, _, "created")
            if types.contains_key(family) || types.contains_key(&*format!("{family}_total")) =>
        {
            Kind::Other
        }
        (Some("counter"), ..) => Kind::Counter,
        // The samples that have a summary's own name are its quantiles.
        (Some("gauge" | "summary"), ..) => Kind::Gauge,
        (_, Some("histogram" | "summary"), "sum") => Kind::Sum,
        (_, Some("histogram" | "summary"), "count") => Kind::Count,
        (_, _, "bucket") => Kind::Other,
        (_, _, "total") => Kind::Counter,
        _ => Kind::Gauge,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_sample_has_the_kind_of_its_family() {
        let text = "\u{feff}# HELP up 1 2\r\n# TYPE jobs counter\r\njobs 3 1700000000\r\njobs_created 9\n\
            # TYPE wait histogram\nwait_bucket{le=\"+Inf\"} 4 # {id=\"x\"} 1\nwait_sum 2.5e-1\nwait_count 4\n\
            # TYPE open_total gauge\nopen_total{} 7\nsent_total { path=\"/a} \\\" b\" } 8\nodd NaN\n<html>\n# EOF\n";

        let read: Vec<_> = samples(text)
            .iter()
            .map(|sample| (sample.name, sample.labels, sample.value, sample.kind))
            .collect();

        assert_eq!(
            read,
            [
                ("jobs", "", 3.0, Kind::Counter),
                ("jobs_created", "", 9.0, Kind::Other),
                ("wait_bucket", "{le=\"+Inf\"}", 4.0, Kind::Other),
                ("wait_sum", "", 0.25, Kind::Sum),
                ("wait_count", "", 4.0, Kind::Count),
                ("open_total", "", 7.0, Kind::Gauge),
                ("sent_total", "{ path=\"/a} \\\" b\" }", 8.0, Kind::Counter),
            ]
        );
    }

    proptest! {
        #[test]
        fn any_text_gives_only_finite_values(text in "(# TYPE |_sum|inf|[a{}\"\\\\ =0-9e\n]|é){0,60}") {
            for sample in samples(&text) {
                prop_assert!(sample.value.is_finite() && !sample.name.is_empty());
            }
        }
    }
}
