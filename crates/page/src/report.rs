//! Turns the web UI's page for a run into a report that is a single file.

use std::io::Write as _;

use base64::Engine as _;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyperscale_charset::markup::Escaping;
use hyperscale_report::{headline, messages, summary_text};
use hyperscale_results::JobResult;
use sha2::{Digest as _, Sha256};

use crate::file;

/// The modules of a run's page, each after its dependencies. A report joins them into one script,
/// so their top-level names must be unique.
pub(crate) const MODULES: [&str; 34] = [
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
    "target-charts.js",
    "run-errors.js",
    "run-summary.js",
    "run-overview.js",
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
pub(crate) const REPORT: &str = include_str!("../files/report.js");

/// Larger data is compressed, so that the report of any test is small enough to mail.
const PLAIN_BYTES_MAX: usize = 4 << 20;

/// The beginnings of the lines in `run.html` that load other files or link to other pages.
const EXTERNAL_REFERENCES: [&str; 3] = ["<link", "<script", "  <a href="];

/// The report of a run as one HTML file that needs no network.
#[must_use]
pub fn html(result: &JobResult) -> String {
    let script: String = MODULES.iter().map(|name| without_module_syntax(source(name))).collect();
    let mut page = markup(result, &script);

    // The report of a capacity search also shows the trial at the rate that failed.
    if let Some(trial) = &result.failing_trial {
        page += &data_element("failing", trial);
    }
    page += &data_element("messages", result);
    page += &format!("<script type=\"module\">{script}</script>\n");
    page
}

/// The content of a file that is part of a report.
fn source(name: &str) -> &'static str {
    if name == "report.js" { REPORT } else { file(name).unwrap_or_default() }
}

/// Adapts `run.html` so that it refers to no other file. This works line by line, so each element
/// that is replaced or removed must have a line of its own there.
fn markup(result: &JobResult, script: &str) -> String {
    let summary = &result.summary;
    let title = Escaping::Html.escape(&format!("{}: {}", summary.name, headline(summary)));

    let mut page = String::new();
    for line in source("run.html").lines() {
        if line.starts_with("<title") {
            page += &format!("<title>{title}</title>\n");
        } else if line.starts_with("<body") {
            page += &format!("{}\n{line}\n", head_elements(script));
        } else if line.contains("class=\"name\"") {
            // In the web UI, the product's name links to the list of runs.
            page += "  <b class=\"name\">Hyperscale</b>\n";
        } else if line.starts_with("<main") {
            page += &format!("{line}\n{}\n", noscript_element(result));
        } else if !EXTERNAL_REFERENCES.iter().any(|start| line.starts_with(start)) {
            page.extend([line, "\n"]);
        }
    }
    page
}

/// The styles, the script that selects the theme, and a content security policy that allows only
/// these and `script`.
fn head_elements(script: &str) -> String {
    let style = source("tokens.css").to_owned() + source("style.css");
    let theme = source("theme.js");

    // Defense in depth: even if text were parsed as markup, it could not load, send, or run
    // anything.
    let policy = format!(
        "default-src 'none'; script-src {} {}; style-src {}; img-src data:; base-uri 'none'; \
         form-action 'none'",
        policy_hash(theme),
        policy_hash(script),
        policy_hash(&style),
    );
    format!(
        "<meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">\n\
         <style>{style}</style>\n<script>{theme}</script>"
    )
}

fn noscript_element(result: &JobResult) -> String {
    let summary = Escaping::Html.escape(&summary_text(result));
    format!(
        "<noscript><p>Enable JavaScript to see the charts. This is the text summary:</p>\
         <pre>{summary}</pre></noscript>"
    )
}

/// Embeds the messages that the web UI would get from the API, as a list of `[name, value]`.
fn data_element(id: &str, result: &JobResult) -> String {
    // The windows of a large test take much memory as values, so each becomes text at once.
    let pairs: Vec<String> = messages(result)
        .map(|(name, value)| serde_json::json!([name, value]).to_string())
        .collect();
    json_element(id, &format!("[{}]", pairs.join(",")))
}

pub(crate) fn json_element(id: &str, json: &str) -> String {
    if json.len() > PLAIN_BYTES_MAX
        && let Ok(compressed) = gzip(json)
    {
        let text = base64::engine::general_purpose::STANDARD.encode(compressed);
        return format!("<script type=\"application/gzip\" id=\"{id}\">{text}</script>\n");
    }

    // Escape `<`, so that no text in the data can close the element or open a comment.
    let json = json.replace('<', "\\u003c");
    format!("<script type=\"application/json\" id=\"{id}\">{json}</script>\n")
}

fn gzip(text: &str) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text.as_bytes())?;
    encoder.finish()
}

/// Strips `import` and `export` from a module, so that it can be joined with others.
pub(crate) fn without_module_syntax(module: &str) -> String {
    let mut script = String::with_capacity(module.len());
    let mut import_continues = false;
    for line in module.lines() {
        if import_continues || line.starts_with("import ") {
            import_continues = !line.ends_with(';');
        } else {
            script.push_str(line.strip_prefix("export ").unwrap_or(line));
            script.push('\n');
        }
    }
    script
}

/// The hash by which a content security policy allows an inline script or style.
fn policy_hash(text: &str) -> String {
    let hash = base64::engine::general_purpose::STANDARD.encode(Sha256::digest(text));
    format!("'sha256-{hash}'")
}
