//! The names of a server's series, such as `rate(sent_total{path="/"})`.

/// The parts of a series' name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeriesName<'a> {
    /// The function that has derived its values, `rate` or `mean`, or an empty string.
    pub function: &'a str,
    /// The name of its metric.
    pub metric: &'a str,
    /// Its labels with their braces, or an empty string.
    pub labels: &'a str,
}

impl<'a> SeriesName<'a> {
    /// Splits a name.
    #[must_use]
    pub fn of(name: &'a str) -> Self {
        let call = name.strip_suffix(')').and_then(|call| call.split_once('('));
        let (function, series) = call.unwrap_or(("", name));
        let (metric, labels) = series.split_at(series.find('{').unwrap_or(series.len()));
        Self { function, metric, labels }
    }

    /// The name with a further label before the others.
    #[must_use]
    pub fn with_label(self, label: &str, value: &str) -> String {
        let value = value.replace('\\', r"\\").replace('"', "\\\"");
        let rest = self.labels.strip_prefix('{').map_or("}".to_owned(), |rest| format!(",{rest}"));

        let series = format!("{}{{{label}=\"{value}\"{rest}", self.metric);
        if self.function.is_empty() { series } else { format!("{}({series})", self.function) }
    }
}

/// The value of a label in a list such as `{method="GET",path="/"}`. Its escapes remain.
#[must_use]
pub fn label_value<'a>(labels: &'a str, label: &str) -> Option<&'a str> {
    let mut rest = labels.strip_prefix('{')?;
    loop {
        let (name, quoted) = rest.split_once('=')?;
        let quoted = quoted.trim_start().strip_prefix('"')?;

        let mut is_escaped = false;
        let end = quoted.find(|character| {
            let is_end = character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            is_end
        })?;
        if name.trim_matches([',', ' ']) == label {
            return Some(&quoted[..end]);
        }
        rest = &quoted[end + 1..];
    }
}
