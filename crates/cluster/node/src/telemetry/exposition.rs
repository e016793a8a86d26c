//! Prometheus' text format.

/// Writes the `HELP` and `TYPE` lines of a metric, in Prometheus' text format.
// RENAME: write_family_header
pub fn family_head(text: &mut String, name: &str, help: &str, is_gauge: bool) {
    let kind = if is_gauge { "gauge" } else { "counter" };
    text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
}

/// Writes a sample of a metric. Label values come from closed sets and need no escapes.
// RENAME: write_sample
pub fn sample(text: &mut String, name: &str, labels: &[(&str, &str)], value: u64) {
    text.push_str(name);
    if !labels.is_empty() {
        let pairs: Vec<String> =
            labels.iter().map(|(label, value)| format!("{label}=\"{value}\"")).collect();
        text.push_str(&format!("{{{}}}", pairs.join(",")));
    }
    text.push_str(&format!(" {value}\n"));
}
