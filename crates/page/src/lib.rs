//! The web UI: native ES modules that are embedded in the binary as they are, without a build step.
//!
//! The HTML report of a run is that run's page, with its modules and all its data in one file.

use base64::Engine as _;
use hyperscale_charset::markup::Escaping;
use hyperscale_report::{headline, messages, summary_text};
use hyperscale_results::JobResult;
use sha2::{Digest as _, Sha256};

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
    "source.js" "strip.js" "limit.js" "runs-trend.js" "warmup.js" "uploads.js" "windows.js"
    "data-table.js" "live-report.js" "range-tables.js" "run-errors.js" "run-summary.js" "target-rank.js"
);

/// The modules of a run's page, each after its dependencies. A report joins them into one script,
/// so their top-level names must be unique.
const MODULES: [&str; 33] = [
    "format.js",
    "scale.js",
    "histogram.js",
    "idle.js",
    "windows.js",
    "dom.js",
    "model.js",
    "limit.js",
    "warmup.js",
    "parts.js",
    "chart.js",
    "cursor.js",
    "chart-rows.js",
    "measures.js",
    "lanes.js",
    "strip.js",
    "frame.js",
    "data-table.js",
    "range-tables.js",
    "live-report.js",
    "target-rank.js",
    "run-errors.js",
    "run-summary.js",
    "run-charts.js",
    "run-head.js",
    "run-tables.js",
    "run-baseline.js",
    "run-capacity.js",
    "run-causes.js",
    "run-actions.js",
    "run.js",
    "shaper.js",
    "report.js",
];
/// The entry point of a report, which reads embedded data instead of calling the API.
const REPORT: &str = include_str!("../files/report.js");

/// Looks up a file in [`FILES`].
#[must_use]
pub fn file(name: &str) -> Option<&'static str> {
    FILES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// The report of a run as one HTML file that needs no network.
#[must_use]
pub fn html(result: &JobResult) -> String {
    let text =
        |name: &str| if name == "report.js" { REPORT } else { file(name).unwrap_or_default() };
    let style = text("tokens.css").to_owned() + text("style.css");
    let theme = text("theme.js");
    let script: String = MODULES.iter().map(|name| without_module_syntax(text(name))).collect();
    // Escape `<`, so that no text in the data can close the element or open a comment.
    let json = |result: &JobResult| {
        let all = messages(result).map(|(name, value)| serde_json::json!([name, value]));
        serde_json::Value::from_iter(all).to_string().replace('<', "\\u003c")
    };
    let data = json(result);
    let failing = result.failing_trial.as_deref().map(|trial| {
        format!("<script type=\"application/json\" id=\"failing\">{}</script>\n", json(trial))
    });
    let summary = &result.summary;
    let title = Escaping::Html.escape(&format!("{}: {}", summary.name, headline(summary)));
    // Defense in depth: even if text were parsed as markup, it could not load, send, or run
    // anything.
    let policy = format!(
        "default-src 'none'; script-src {} {}; style-src {}; img-src data:; base-uri 'none'; form-action 'none'",
        hash(theme),
        hash(&script),
        hash(&style),
    );
    let mut page = String::with_capacity(data.len() + script.len() + style.len() + 16_384);
    for line in text("run.html").lines() {
        let is_external = ["<link", "<script", "  <a href="].iter().any(|s| line.starts_with(s));
        if line.starts_with("<title") {
            page.push_str(&format!("<title>{title}</title>\n"));
        } else if line.starts_with("<body") {
            page.push_str(&format!(
                "<meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">\n\
                 <style>{style}</style>\n<script>{theme}</script>\n{line}\n"
            ));
        } else if line.contains("class=\"name\"") {
            page.push_str("  <b class=\"name\">Hyperscale</b>\n");
        } else if line.starts_with("<main") {
            let text = Escaping::Html.escape(&summary_text(result));
            page.push_str(&format!(
                "{line}\n<noscript><p>Enable JavaScript to see the charts. This is the text summary:</p><pre>{text}</pre></noscript>\n"
            ));
        } else if !is_external {
            page.push_str(line);
            page.push('\n');
        }
    }
    page.extend(failing);
    page.push_str(&format!(
        "<script type=\"application/json\" id=\"messages\">{data}</script>\n\
         <script type=\"module\">{script}</script>\n"
    ));
    page
}

/// Strips `import` and `export` from a module, so that it can be joined with others.
fn without_module_syntax(module: &str) -> String {
    let mut plain = String::with_capacity(module.len());
    let mut is_import = false;
    for line in module.lines() {
        is_import |= line.starts_with("import ");
        if !is_import {
            plain.push_str(line.strip_prefix("export ").unwrap_or(line));
            plain.push('\n');
        }
        is_import &= !line.ends_with(';');
    }
    plain
}

fn hash(text: &str) -> String {
    let hash = base64::engine::general_purpose::STANDARD.encode(Sha256::digest(text));
    format!("'sha256-{hash}'")
}

#[cfg(test)]
mod tests;
