//! The web UI: native ES modules that are embedded in the binary as they are, without a build step.
//!
//! The API server serves them through [`file()`]. The HTML report of a run, which [`html`] builds,
//! is that run's page, with its modules and all its data in one file.

mod report;

pub use report::html;

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("../files/", $name)))),*]
    };
}

/// The name and content of each file of the web UI.
pub const FILES: &[(&str, &str)] = files!(
    "index.html" "run.html" "compare.html" "cluster.html" "new.html" "icon.svg" "tokens.css" "style.css" "theme.js"
    "main.js" "chart-rows.js" "chart.js" "cluster-model.js" "cluster.js" "compare.js" "cursor.js" "dom.js"
    "format.js" "frame.js" "histogram.js" "idle.js" "lanes.js" "measures.js" "model.js" "new.js" "parts.js"
    "run-actions.js" "run-baseline.js" "run-capacity.js" "run-causes.js" "run-charts.js" "run-head.js" "run-tables.js" "run.js" "runs.js" "scale.js" "shaper.js"
    "token.js" "source.js" "strip.js" "limit.js" "runs-trend.js" "warmup.js" "uploads.js" "windows.js"
    "data-table.js" "live-report.js" "range-tables.js" "run-errors.js" "run-overview.js" "run-summary.js" "target-charts.js"
);

/// Looks up a file in [`FILES`].
#[must_use]
pub fn file(name: &str) -> Option<&'static str> {
    FILES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

#[cfg(test)]
mod tests;
