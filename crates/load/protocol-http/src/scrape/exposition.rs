//! The text formats of Prometheus and OpenMetrics.

use std::collections::HashMap;

/// A line with a value.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sample<'a> {
    pub(super) name: &'a str,
    /// With their braces, or empty.
    pub(super) labels: &'a str,
    pub(super) value: f64,
    pub(super) kind: Kind,
}

/// The metric type of a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A current value.
    Gauge,
    /// A total since the process started.
    Counter,
    /// The sum of the values of a histogram or summary.
    Sum,
    /// Their number.
    Count,
    /// A bucket, or the time at which a metric was created.
    Other,
}

/// Whether a line is neither a sample nor a comment.
pub(super) fn is_malformed(line: &str) -> bool {
    let line = line.trim_start_matches('\u{feff}').trim();
    !line.is_empty() && !line.starts_with('#') && split(line).is_none()
}

/// The samples that have a finite value.
pub(super) fn samples(text: &str) -> Vec<Sample<'_>> {
    let mut types = HashMap::new();
    let mut samples = Vec::new();
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if let Some(comment) = line.strip_prefix('#') {
            let mut words = comment.split_ascii_whitespace();
            if let (Some("TYPE"), Some(name), Some(kind)) =
                (words.next(), words.next(), words.next())
            {
                types.insert(name, kind);
            }
        } else if let Some((name, labels, value)) = split(line).filter(|it| it.2.is_finite()) {
            samples.push(Sample { name, labels, value, kind: kind_of(name, &types) });
        }
    }
    samples
}

fn split(line: &str) -> Option<(&str, &str, f64)> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':' | '.');
    let (name, rest) = line.split_at(line.find(|c| !is_name(c)).filter(|end| *end > 0)?);
    let rest = rest.trim_start();
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_end = |c: char| {
        if !std::mem::take(&mut is_escaped) {
            is_escaped = c == '\\';
            is_quoted ^= c == '"';
        }
        !is_quoted && c == '}'
    };
    let (labels, rest) =
        rest.split_at(if rest.starts_with('{') { rest.find(is_end)? + 1 } else { 0 });
    // The caller reports lines without a number.
    let value = rest.split_ascii_whitespace().next()?.parse::<f64>().ok();
    Some((name, if labels == "{}" { "" } else { labels }, value?))
}

fn kind_of(name: &str, types: &HashMap<&str, &str>) -> Kind {
    let (family, suffix) = name.rsplit_once('_').unwrap_or((name, ""));
    match (types.get(name).copied(), types.get(family).copied(), suffix) {
        (_, _, "created")
            if types.contains_key(family) || types.contains_key(&*format!("{family}_total")) =>
        {
            Kind::Other
        }
        (Some("counter"), ..) => Kind::Counter,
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

        let read: Vec<_> =
            samples(text).iter().map(|it| (it.name, it.labels, it.value, it.kind)).collect();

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
            prop_assert!(samples(&text).iter().all(|it| it.value.is_finite() && !it.name.is_empty()));
        }
    }
}
