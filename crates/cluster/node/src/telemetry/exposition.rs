//! Prometheus' text format.

/// Writes the `HELP` and `TYPE` lines of a metric, in Prometheus' text format.
pub fn family_head(text: &mut String, name: &str, help: &str, is_gauge: bool) {
    let kind = if is_gauge { "gauge" } else { "counter" };
    text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
}

/// Writes a sample of a metric. Label values come from closed sets and need no escapes.
pub fn sample(text: &mut String, name: &str, labels: &[(&str, &str)], value: u64) {
    text.push_str(name);
    for (at, (label, value)) in labels.iter().enumerate() {
        let before = if at == 0 { '{' } else { ',' };
        text.push(before);
        text.push_str(&format!("{label}=\"{value}\""));
    }
    let after = if labels.is_empty() { "" } else { "}" };
    text.push_str(&format!("{after} {value}\n"));
}
