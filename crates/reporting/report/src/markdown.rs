//! The summary as GitHub Flavored Markdown, for pull requests.
//!
//! Text from a test or a server is only ever written as code, where it cannot become a link, a
//! mention, or markup.

use hyperscale_model::Verdict;
use hyperscale_results::{
    Change, Comparison, JobResult, Summary, amount, count, plain, share, signed_percent, us,
};
use hyperscale_wording::{outcome_word, tolerance_text};

use crate::headline::Headline;
use crate::terminal::wrapped_summary_text;
use crate::view::ReportView;
use crate::view::measured::Measured;
use crate::view::table::{ColumnKind, Table};
use crate::view::thresholds::{ThresholdRow, ThresholdState};

/// Maximum number of rows in a table, and of lines in a block. Comments have a size limit.
const ROWS_MAX: usize = 30;
const LINES_MAX: usize = 100;

/// The headings of the statistics that the table of a suite has for each test.
pub(crate) const STATISTICS_HEAD: &str = "requests | failed | p50 | p95 | p99 |";

/// The main parts of the report, followed by the terminal summary in a collapsed block.
#[must_use]
pub fn markdown(result: &JobResult) -> String {
    let summary = &result.summary;
    let view = ReportView::of(result);
    let mut parts =
        vec![format!("### {} {}", sign(summary), inline_code(&view.name)), verdict(&view.verdict)];

    parts.extend(
        view.tested.iter().map(|item| format!("{}: {}", item.label, inline_code(&item.value))),
    );
    // The title of an answer has no text from the test or the server.
    if let Some(answer) = &view.answer {
        parts.push(format!("**{}**", answer.title));
        parts.extend((!answer.details.is_empty()).then(|| code_block(&answer.details.join("\n"))));
    }
    let of_builds = summary.comparison.as_ref().filter(|comparison| comparison.is_paired);
    parts.extend(of_builds.into_iter().flat_map(builds_section));
    parts.extend(titled_list("Findings", &view.findings));
    parts.extend(key_metric_table(&view));
    // The scope says what the statistics cover, for example that they exclude the warm-up.
    parts.extend(view.scope.as_deref().map(inline_code));
    parts.extend(threshold_table(&view.thresholds));
    parts.extend(
        [
            &view.steps,
            &view.preparation,
            &view.stages,
            &view.errors,
            &view.iteration_errors,
            &view.checks,
            &view.statements,
        ]
        .into_iter()
        .filter_map(titled_table),
    );

    let totals = view.totals.iter().map(|item| format!("{}: {}", item.label, item.value)).collect();
    let of_baseline = summary.comparison.iter().filter(|comparison| !comparison.is_paired);
    let baseline = of_baseline.map(hyperscale_wording::comparison_text).collect();
    // Warnings say why the statistics may mislead, and findings say what the run has shown about
    // the target. The baseline is an earlier run with which this one was compared.
    let lists = [
        ("Warnings", &view.warnings),
        ("More findings", &view.more_findings),
        ("Servers", &view.servers),
        ("Baseline", &baseline),
        ("Totals", &totals),
    ];
    parts.extend(lists.into_iter().filter_map(|(title, lines)| titled_list(title, lines)));

    let full_summary = code_block(&wrapped_summary_text(result));
    parts.push(format!(
        "<details><summary>Full summary</summary>\n\n{full_summary}\n\n</details>\n"
    ));
    parts.join("\n\n")
}

fn titled_list(title: &str, lines: &[String]) -> Option<String> {
    (!lines.is_empty()).then(|| format!("{title}:\n\n{}", code_block(&lines.join("\n"))))
}

/// The comparison of two builds: each step's paired latency, and any other metric that stands out.
fn builds_section(comparison: &Comparison) -> Vec<String> {
    let is_notable =
        |change: &&Change| change.interval.is_some() || change.is_real || change.is_suspect;
    let rows = comparison.changes.iter().filter(is_notable).map(change_row);
    let head =
        "| | Metric | Old build | New build | Change | 90 % interval |\n|---|---|--:|--:|--:|--:|";

    let mismatches = comparison.mismatches.iter().map(|mismatch| &mismatch.text);
    let remarks: Vec<String> =
        mismatches.chain(&comparison.conditions).map(|text| inline_code(text)).collect();
    let tolerance = tolerance_text(comparison);
    let title = format!(
        "Against the old build, with a tolerance of {tolerance}: {}",
        verdict(&Headline::new(outcome_word(comparison.outcome), comparison.reason.clone()))
    );
    std::iter::once(title).chain(table(head, rows.collect())).chain(remarks).collect()
}

fn change_row(change: &Change) -> String {
    let sign = match (change.is_real, change.is_worse) {
        (true, true) => "✗",
        (true, false) => "✓",
        (false, _) if change.is_uncertain => "?",
        (false, _) => "=",
    };
    let old = amount(change.before, &change.unit);
    let new = amount(change.after, &change.unit);
    let percent = change.percent().map(signed_percent).unwrap_or_default();
    let interval = change.interval.map(|interval| interval.to_string()).unwrap_or_default();

    row([sign.to_owned(), code_cell(&change.name), old, new, percent, interval])
}

fn key_metric_table(view: &ReportView) -> Option<String> {
    let labels = row(view.key_metrics.iter().map(|item| item.label.to_owned()));
    let values = row(view.key_metrics.iter().map(|item| item.value.clone()));
    table(&format!("{labels}\n|{}", "--:|".repeat(view.key_metrics.len())), vec![values])
}

fn threshold_table(thresholds: &[ThresholdRow]) -> Option<String> {
    // Those that passed come last, so that no other is cut off.
    let mut thresholds: Vec<_> = thresholds.iter().collect();
    thresholds.sort_by_key(|threshold| threshold.state == ThresholdState::Passed);

    let rows = thresholds.into_iter().map(|ThresholdRow { state, label, value, remark }| {
        row([state.sign().to_owned(), code_cell(label), code_cell(value), code_cell(remark)])
    });
    table("| | Threshold | Value | |\n|---|---|---|---|", rows.collect())
}

fn titled_table(Table { title, caption, columns, rows }: &Table) -> Option<String> {
    let is_text = |kind| matches!(kind, ColumnKind::Label | ColumnKind::Detail);
    let titles = row(columns.iter().map(|column| column.title.to_owned()));
    let alignments: String =
        columns.iter().map(|column| if is_text(column.kind) { "---|" } else { "--:|" }).collect();

    let rows = rows.iter().map(|values| {
        row(columns.iter().zip(values).map(|(column, value)| {
            let sign = if value.is_failing { "✗ " } else { "" };
            if is_text(column.kind) {
                sign.to_owned() + &code_cell(&value.text)
            } else {
                value.text.clone()
            }
        }))
    });
    let body = table(&format!("{titles}\n|{alignments}"), rows.collect())?;
    Some(format!("{title}:\n\n{body}\n\n{caption}").trim_end().to_owned())
}

fn row(cells: impl IntoIterator<Item = String>) -> String {
    format!("| {} |", cells.into_iter().collect::<Vec<_>>().join(" | "))
}

fn sign(summary: &Summary) -> &'static str {
    match (summary.is_decided_by_verdict(), summary.verdict) {
        (true, Verdict::Passed | Verdict::NotEvaluated) => "✅",
        (true, Verdict::Inconclusive) => "⚠️",
        _ if summary.accepted_by().is_some() => "⚠️",
        _ => "❌",
    }
}

/// The headline, with its first word in bold.
fn verdict(Headline { word, reason }: &Headline) -> String {
    match word {
        Some(word) => format!("**{word}**: {}", inline_code(reason)),
        None => inline_code(reason),
    }
}

/// The cells under [`STATISTICS_HEAD`].
pub(crate) fn statistics_cells(result: &JobResult) -> String {
    let Measured { totals, latency, .. } = Measured::of(result);
    let time = |micros| if latency.count == 0 { String::new() } else { us(micros) };
    let times = [latency.p50, latency.p95, latency.p99].map(time).join(" | ");
    format!("{} | {} | {times} |", count(totals.requests), share(totals.failed, totals.ended()))
}

/// Puts at most [`ROWS_MAX`] rows below the head. Returns `None` if there are no rows.
fn table(head: &str, rows: Vec<String>) -> Option<String> {
    if rows.is_empty() {
        return None;
    }

    let (shown, omitted) = rows.split_at(rows.len().min(ROWS_MAX));
    let mut text = format!("{head}\n{}", shown.join("\n"));
    if !omitted.is_empty() {
        text += &format!("\n\n… and {} more", omitted.len());
    }
    Some(text)
}

/// A run of backticks that is longer than any in `text`, so that the text cannot end its code.
fn fence(text: &str, length_min: usize) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    "`".repeat(length_min.max(longest + 1))
}

fn inline_code(text: &str) -> String {
    let text = plain(text);
    if text.is_empty() {
        return text;
    }

    // Without a space, a backtick at either end of the text would become part of the fence.
    let space = if text.contains('`') { " " } else { "" };
    let fence = fence(&text, 1);
    format!("{fence}{space}{text}{space}{fence}")
}

/// In a table, `|` ends a cell even within code.
pub(crate) fn code_cell(text: &str) -> String {
    inline_code(text).replace('|', "\\|")
}

fn code_block(text: &str) -> String {
    let mut lines: Vec<String> = text.lines().map(plain).collect();
    if lines.len() > LINES_MAX {
        let more = lines.drain(LINES_MAX..).count();
        lines.push(format!("… and {more} more lines"));
    }
    let fence = fence(text, 3);
    format!("{fence}text\n{}\n{fence}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn the_verdict_and_failed_thresholds_come_first() {
        let text = markdown(&sample::result());

        let lines: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
        assert!(
            lines[0].starts_with("### ❌ `") && lines[1].starts_with("**FAILED**: `` 1 of "),
            "{text}"
        );
        assert_eq!(lines[7], "| ✗ | `failed < 1%` | `10.0 %` | `detected at +00:01` |", "{text}");
    }

    #[test]
    fn names_cannot_leave_their_code_or_their_cell() {
        let mut result = sample::result();
        result.summary.name = "```\n@all".to_owned();
        result.summary.steps[0].name = "a|`b` <i>".to_owned();

        let text = markdown(&result);

        assert!(
            text.starts_with("### ❌ ```` ```")
                && text.lines().next().unwrap().ends_with("@all ````"),
            "{text}"
        );
        assert!(text.contains("\n| `` a\\|`b` <i> `` | "), "{text}");
        assert!(
            text.contains("\n````text\n") && text.ends_with("\n````\n\n</details>\n"),
            "{text}"
        );
    }
}
