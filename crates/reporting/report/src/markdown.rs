//! The summary as GitHub Flavored Markdown, for pull requests.
//!
//! Text from a test or a server is only ever written as code, where it cannot become a link, a
//! mention, or markup.

use hyperscale_model::Verdict;
use hyperscale_results::{JobResult, Latency, Summary, Totals, count, length, plain, share, us};

use crate::{headline, summary_text, summary_warnings, threshold_sign, threshold_value};

/// Maximum number of rows in a table, and of lines in a block. Comments have a size limit.
const ROWS_MAX: usize = 30;
const LINES_MAX: usize = 100;

pub(crate) const FIGURES_HEAD: &str = "requests | failed | p50 | p95 | p99 |";

/// The verdict, the thresholds, the steps, and all warnings.
#[must_use]
pub fn markdown(result: &JobResult) -> String {
    let summary = &result.summary;
    let mut parts =
        vec![format!("### {} {}", sign(summary), code(&summary.name)), verdict(summary)];
    // Those that passed come last, so that no other is cut off.
    let mut thresholds: Vec<_> = summary.thresholds.iter().collect();
    thresholds.sort_by_key(|it| it.passed && it.not_judged.is_none());
    let thresholds = thresholds.into_iter().map(|it| {
        let value = it
            .not_judged
            .as_ref()
            .map_or_else(|| threshold_value(it), |why| format!("not judged: {why}"));
        format!("| {} | {} | {} |", threshold_sign(it), cell(&it.label()), cell(&value))
    });
    parts.extend(table("| | threshold | value |\n|---|---|---|", thresholds.collect()));
    let all = format!(
        "| all, in {} | {}",
        length(summary.duration_ms),
        figures(&summary.totals, &summary.latency_us)
    );
    let steps = summary
        .steps
        .iter()
        .map(|it| format!("| {} | {}", cell(&it.name), figures(&it.totals, &it.latency_us)));
    let head = format!("| step | {FIGURES_HEAD}\n|---|--:|--:|--:|--:|--:|");
    parts.extend(table(&head, [all].into_iter().chain(steps).collect()));
    let warnings = summary_warnings(result);
    parts.extend(
        (!warnings.is_empty()).then(|| format!("Warnings:\n\n{}", block(&warnings.join("\n")))),
    );
    parts.extend(
        summary.comparison.iter().map(|it| format!("Baseline:\n\n{}", block(&it.in_words()))),
    );
    parts.push(format!(
        "<details><summary>Full summary</summary>\n\n{}\n\n</details>\n",
        block(&summary_text(result))
    ));
    parts.join("\n\n")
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
fn verdict(summary: &Summary) -> String {
    let headline = headline(summary);
    match headline.split_once(": ") {
        Some((word, rest)) if word.chars().all(|c| c.is_ascii_uppercase() || c == ' ') => {
            format!("**{word}**: {}", code(rest))
        }
        _ => code(&headline),
    }
}

/// The cells under [`FIGURES_HEAD`].
pub(crate) fn figures(totals: &Totals, latency: &Latency) -> String {
    let time = |micros| if latency.count == 0 { String::new() } else { us(micros) };
    let times = [latency.p50, latency.p95, latency.p99].map(time).join(" | ");
    format!("{} | {} | {times} |", count(totals.requests), share(totals.failed, totals.ended()))
}

fn table(head: &str, rows: Vec<String>) -> Option<String> {
    let (shown, more) = rows.split_at(rows.len().min(ROWS_MAX));
    let more =
        if more.is_empty() { String::new() } else { format!("\n\n… and {} more", more.len()) };
    (!rows.is_empty()).then(|| format!("{head}\n{}{more}", shown.join("\n")))
}

/// More backticks than a text has in a row.
fn fence(text: &str, least: usize) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    "`".repeat(least.max(longest + 1))
}

fn code(text: &str) -> String {
    let text = plain(text);
    let (fence, space) = (fence(&text, 1), if text.contains('`') { " " } else { "" });
    if text.is_empty() { text } else { format!("{fence}{space}{text}{space}{fence}") }
}

/// In a table, `|` ends a cell even within code.
pub(crate) fn cell(text: &str) -> String {
    code(text).replace('|', "\\|")
}

fn block(text: &str) -> String {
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
            lines[0].starts_with("### ❌ `") && lines[1].starts_with("**FAILED**: `1 of "),
            "{text}"
        );
        assert_eq!(lines[4], "| ✗ | `failed < 1%` | `10.0 %` |", "{text}");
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
