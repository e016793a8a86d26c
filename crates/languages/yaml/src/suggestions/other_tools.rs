//! Recognizes a script or plan of another load-testing tool that was given as a test file.

use crate::diagnostics::{Draft, Span, saturating_u32};

/// Only the start of a file is searched, where its imports or its root element are.
const SEARCHED_LINES_MAX: usize = 200;
const IMPORTED_FORMATS: [&str; 2] = ["HAR", "JMeter"];

/// Returns an error at the first line that shows the test file to be written for another tool.
pub(crate) fn other_tool_error(text: &str) -> Option<Draft> {
    let evidence = FileEvidence::of(text);

    let mut line_start = 0;
    for line in text.split_inclusive('\n').take(SEARCHED_LINES_MAX) {
        let line_end = line_start + line.trim_end().len();
        // Source 0 is the test file.
        let span =
            Span { source: 0, start: saturating_u32(line_start), end: saturating_u32(line_end) };

        if is_k6_line(line) {
            let draft = Draft::error(span, "this is a k6 script, not a test file");
            return Some(
                draft.note("k6 scripts run as they are if their names end with .js or .ts"),
            );
        }
        if let Some(kind) = file_kind(line, &evidence) {
            let advice = if IMPORTED_FORMATS.iter().any(|format| kind.contains(format)) {
                "convert it with `hyperscale import FILE -o test.yaml`"
            } else {
                "tests are written in YAML: `hyperscale new` lists templates to start from"
            };
            let draft = Draft::error(span, format!("this is {kind}, not a test file")).note(advice);
            return Some(draft.link("the-file"));
        }
        line_start += line.len();
    }
    None
}

/// Whether a text is a k6 script, and not a test file.
#[must_use]
pub fn is_k6_script(text: &[u8]) -> bool {
    String::from_utf8_lossy(text).lines().take(SEARCHED_LINES_MAX).any(is_k6_line)
}

fn is_k6_line(line: &str) -> bool {
    let is_export = line.starts_with("export default ") || line.starts_with("module.exports");
    // `const` starts an import with `require`.
    let is_import = line.starts_with("import ") || line.starts_with("const ");
    is_export || (is_import && (line.contains("'k6") || line.contains("\"k6")))
}

/// What the whole file suggests. Artillery tests and HAR recordings are valid YAML, so one line is
/// not enough to distinguish them from a test.
struct FileEvidence {
    has_artillery_keys: bool,
    has_har_keys: bool,
}

impl FileEvidence {
    fn of(text: &str) -> Self {
        let is_json = text.trim_start().starts_with('{');
        Self {
            has_artillery_keys: text.contains("\nscenarios:") && text.contains("phases:"),
            has_har_keys: is_json && text.contains("\"entries\"") && !text.contains("workflows"),
        }
    }
}

/// Names the kind of file that a line is typical of, for all tools except k6.
fn file_kind(line: &str, evidence: &FileEvidence) -> Option<&'static str> {
    if line.starts_with("from locust") || line.starts_with("import locust") {
        Some("a locustfile")
    } else if line.contains("<jmeterTestPlan") {
        Some("a JMeter test plan")
    } else if line.starts_with("import io.gatling") || line.contains(" extends Simulation") {
        Some("a Gatling simulation")
    } else if evidence.has_artillery_keys && line.starts_with("config:") {
        Some("an Artillery test")
    } else if evidence.has_har_keys && line.contains("\"log\"") {
        Some("a HAR recording")
    } else {
        None
    }
}
