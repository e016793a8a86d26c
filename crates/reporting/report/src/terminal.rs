//! The summary of a run as text.

use std::fmt::Write;
use std::time::Duration;

use hyperscale_metrics::{MetricKind, Unit};
use hyperscale_plan::{Load, Workflow};
use hyperscale_results::IDLE_SHOWN_MS;
use hyperscale_results::{StepSummary, millis, nine_digits};

use crate::failures::write_failures;
use crate::headline::headline;
use hyperscale_results::{
    AccountRemark, aligned_duration, amount, bytes, count, duration, job_time, length, plain,
    pluralize, rate, share, shortened, us,
};
use hyperscale_results::{
    Capacity, DatacenterFigures, GapView, JobResult, Latency, MetricSummary, RowsView, Summary,
    ThresholdView, exact_rate,
};

/// Maximum width of step names; the rest of 80 columns is for their metrics.
const STEP_WIDTH: usize = 25;
/// Maximum number of lines about custom metrics.
const METRICS_SHOWN: usize = 20;
/// Maximum number of steps that one remark names.
const STEPS_NAMED: usize = 10;
/// A threshold's value in the unit of its metric; empty if it is about the load.
#[must_use]
pub fn threshold_value(threshold: &ThresholdView) -> String {
    match threshold.value {
        // A limit can be finer than the one decimal of other shares.
        Some(value) if threshold.unit == Unit::SHARE && 0.0 < value && value < 0.01 => {
            format!("{} %", two_digits(value * 100.0))
        }
        Some(value) if threshold.unit == Unit::SHARE && 0.99 < value && value < 1.0 => {
            format!("{} %", nine_digits(100.0 - two_digits(100.0 - value * 100.0)))
        }
        Some(value) => amount(value, &threshold.unit),
        None if !threshold.is_about_load => "no data".to_owned(),
        None => String::new(),
    }
}

fn two_digits(value: f64) -> f64 {
    format!("{value:.1e}").parse().unwrap_or(value)
}

/// The sign before a threshold: passed, not judged, or failed.
#[must_use]
pub const fn threshold_sign(threshold: &ThresholdView) -> &'static str {
    match threshold.not_judged {
        Some(_) => "?",
        None if threshold.passed => "✓",
        None => "✗",
    }
}

fn aligned(us: f64) -> String {
    aligned_duration(Duration::from_secs_f64(us.max(0.0) / 1e6))
}

/// Describes a gap, without its time.
fn gap_text(gap: &GapView) -> String {
    let amount = match (gap.starts, gap.vu_seconds) {
        (0, 0.0) => "stood still".to_owned(),
        (0, seconds) => format!("{seconds:.1} VU-seconds missing"),
        (starts, _) => format!("{} missing", pluralize(starts, "iteration")),
    };
    let worker = if gap.worker.is_empty() { String::new() } else { format!(" ({})", gap.worker) };
    let why = gap.cause.description().sentence;
    plain(&format!("{} shard {}, {amount}:", gap.workflow, gap.shard))
        + "\n   "
        + why
        + &plain(&worker)
}

/// One line with the main aggregates of a metric.
#[must_use]
pub fn metric_text(metric: &MetricSummary) -> String {
    let shown: &[&str] = match metric.kind {
        MetricKind::Counter => &["count", "rate"],
        MetricKind::Gauge => &["last", "min", "max"],
        MetricKind::Rate => &["share"],
        MetricKind::Distribution => &["med", "p95", "p99", "max", "count"],
    };
    let aggregates = metric.kind.aggregates().iter().filter(|(name, _)| shown.contains(name));
    let values = aggregates.filter_map(|(name, aggregate)| {
        let value = amount(*metric.values.get(*name)?, &aggregate.unit(metric.kind, &metric.unit));
        // Counts, rates, and shares need no label.
        Some(if matches!(*name, "share" | "rate") || metric.kind == MetricKind::Counter {
            value
        } else {
            format!("{name} {value}")
        })
    });
    let values = values.collect::<Vec<_>>().join("   ");
    let tags: Vec<String> =
        metric.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let tags = if tags.is_empty() { String::new() } else { format!("{{{}}}", tags.join(", ")) };
    plain(&format!("metric {}{tags}: {values}", metric.name))
}

/// Remarks on work that was still running when the load ended, and warnings of thresholds.
pub(crate) fn unfinished_texts(JobResult { plan, summary, .. }: &JobResult) -> Vec<String> {
    let totals = &summary.totals;
    let never_ended = (totals.iterations == 0 && totals.iterations_cut > 0)
        .then(|| "no iteration ran to its end: all were cut when the load ended".to_owned());
    let cut = summary.steps.iter().filter_map(|StepSummary { name, totals, .. }| {
        let (name, unanswered) = (plain(name), pluralize(totals.unanswered, "request"));
        let part = share(totals.unanswered, totals.requests);
        match totals.unanswered {
            0 if totals.requests == 0 || totals.ended() > 0 => None,
            0 => Some(format!("no request of {name} ended in time")),
            _ => Some(format!("{name}: {unanswered} ({part}) unanswered when the load ended")),
        }
    });
    let as_in_k6 = (plan.policies().ignores_unanswered && totals.unanswered > 0)
        .then(|| "as in k6, the script's metrics leave out unanswered requests".to_owned());
    let overlooked = summary.thresholds.iter().filter_map(|threshold| {
        Some(plain(&format!("`{}`: {}", threshold.label(), threshold.warning.as_ref()?)))
    });
    never_ended
        .into_iter()
        .chain(cut.take(METRICS_SHOWN))
        .chain(as_in_k6)
        .chain(overlooked)
        .collect()
}

/// The steps that never ran, that were retried, or whose responses came from another URL.
pub(crate) fn step_texts(summary: &Summary) -> Vec<String> {
    let (shown, more) = summary.never_ran.split_at(summary.never_ran.len().min(STEPS_NAMED));
    let more = if more.is_empty() { String::new() } else { format!(", and {} more", more.len()) };
    let never =
        (!shown.is_empty()).then(|| plain(&format!("never ran: {}{more}", shown.join(", "))));
    let mut redirected: Vec<_> =
        summary.steps.iter().filter(|it| it.totals.redirected > 0).collect();
    redirected.sort_by_key(|step| std::cmp::Reverse(step.totals.redirected));
    let redirected =
        redirected.into_iter().take(STEPS_NAMED).map(|StepSummary { name, totals, .. }| {
            let (part, all) = (count(totals.redirected), pluralize(totals.requests, "request"));
            format!("{}: {part} of {all} redirected", plain(name))
        });

    let mut retried: Vec<_> = summary.steps.iter().filter(|step| step.totals.retries > 0).collect();
    retried.sort_by_key(|step| std::cmp::Reverse(step.totals.retries));
    let retried = retried
        .into_iter()
        .take(STEPS_NAMED)
        .map(|step| format!("{}: {}", plain(&step.name), step.totals.attempts_text()));

    never.into_iter().chain(retried).chain(redirected).collect()
}

/// A remark on the warm-up, without which thresholds and totals would seem to disagree.
pub(crate) fn warmup_text(summary: &Summary) -> Option<String> {
    let time = length(summary.after_warmup.as_ref()?.warmup_ms);
    Some(format!("thresholds leave out the warm-up of {time}; the totals include it"))
}

/// A remark on iterations that sent no request.
pub(crate) fn idle_text(summary: &Summary) -> Option<String> {
    let idle = summary.totals.iterations_idle;
    (idle > 0).then(|| {
        let part = share(idle, summary.totals.iterations);
        format!("{part} of the iterations sent no request: conditions skipped all of them")
    })
}

/// One line on the use of a data source's unique rows.
pub(crate) fn rows_text(rows: &RowsView) -> String {
    let possibly = match rows.possibly_sent {
        0 => String::new(),
        rows => format!(", {} possibly sent (their worker or datacenter was lost)", count(rows)),
    };
    let (name, all) = (plain(&rows.source), count(rows.rows));
    let (sent, left) = (count(rows.sent), count(rows.left));
    format!("rows of {name}: {sent} of {all} sent, {left} left{possibly}")
}

/// The summary for a terminal: the verdict first, and up to ten steps on one screen.
#[must_use]
pub fn summary_text(result: &JobResult) -> String {
    Screen::of(result).text
}

/// The summary's warnings, each on one line: why its figures may mislead.
#[must_use]
pub fn summary_warnings(result: &JobResult) -> Vec<String> {
    Screen::of(result).warnings
}

#[derive(Default)]
pub(crate) struct Screen {
    text: String,
    warnings: Vec<String>,
}

impl Screen {
    fn of(result: &JobResult) -> Self {
        let mut screen = Self::default();
        match write_summary(&mut screen, result) {
            Ok(()) => screen,
            Err(_) => unreachable!("text takes whatever is written to it"),
        }
    }

    pub(crate) fn warn(&mut self, warning: String) -> std::fmt::Result {
        writeln!(self.text, " ! {warning}")?;
        self.warnings.push(warning);
        Ok(())
    }
}

impl Write for Screen {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.text.write_str(text)
    }
}

fn write_summary(text: &mut Screen, result: &JobResult) -> std::fmt::Result {
    let summary = &result.summary;
    let has_lost = summary.datacenters.iter().any(|datacenter| datacenter.missing);
    let partial = match (summary.partial, has_lost) {
        (false, _) => "",
        (true, true) => "  (partial: see datacenters)",
        (true, false) if summary.gaps.is_empty() => "  (partial: some metrics are missing)",
        (true, false) => "  (partial: see gaps)",
    };
    writeln!(text, "{}{partial}", headline(summary))?;
    writeln!(text, " {}  {}", plain(&summary.name), summary.job)?;
    if let Some(capacity) = &summary.capacity {
        write_capacity(text, result, capacity)?;
    }
    let labels: Vec<String> = summary.thresholds.iter().map(|t| plain(&t.label())).collect();
    // Values are aligned in a column, except after very long expressions.
    let with_value = summary.thresholds.iter().zip(&labels).filter(|(t, _)| !t.is_about_load);
    let widths = with_value.map(|(_, label)| label.chars().count()).filter(|width| *width <= 50);
    let width = widths.max().unwrap_or(0);
    for (threshold, label) in summary.thresholds.iter().zip(&labels) {
        let (sign, value) = (threshold_sign(threshold), threshold_value(threshold));
        let since = match threshold.broken_since_ms {
            Some(at) if threshold.has_failed() => format!("  since {}", job_time(at)),
            _ => String::new(),
        };
        let origin = if threshold.is_implicit { "  (implicit)" } else { "" };
        let row = format!(" {sign} {label:width$}   {value}{since}{origin}");
        writeln!(text, "{}", row.trim_end())?;
        if let Some(reason) = &threshold.not_judged {
            write_wrapped(text, "   ", &format!("not judged: {reason}"))?;
        }
    }
    if let Some(warmup) = warmup_text(summary).filter(|_| summary.capacity.is_none()) {
        write_wrapped(text, " ", &warmup)?;
    }
    if let Some(ramp) = &summary.ramp {
        write_wrapped(text, " ", &ramp.text)?;
    }
    write_totals(text, summary, iterations_of_load(result))?;
    if result.plan.policies().runs_until_stopped {
        let users = result.series.iter().map(|point| point.vus).max().unwrap_or(0);
        let users = pluralize(users.into(), "user");
        writeln!(
            text,
            " {users} ran for {}, until the test was stopped",
            length(summary.duration_ms)
        )?;
    }
    write_account(text, summary)?;
    for unfinished in unfinished_texts(result) {
        text.warn(unfinished)?;
    }
    for remark in step_texts(summary) {
        writeln!(text, " {remark}")?;
    }
    if let Some(idle) = idle_text(summary) {
        text.warn(idle)?;
    }
    write_datacenters(text, summary)?;
    write_steps(text, summary)?;
    write_failures(text, result)?;
    for check in summary.checks.iter().filter(|check| check.failed > 0) {
        let all = check.passed + check.failed;
        let failed = share(check.failed, all);
        let (name, step) = (plain(&check.name), plain(&check.step));
        writeln!(text, " ✗ check `{name}` of {step}: {failed} of {} failed", count(all))?;
    }
    // Scripts show their metrics in their own summary.
    let own = summary.metrics.iter().filter(|metric| metric.is_listed(&result.plan));
    // If there is no room for all, the totals come before those of single steps.
    let has_room = own.clone().count() <= METRICS_SHOWN;
    let own = own.filter(|metric| has_room || !metric.tags.contains_key("step"));
    for metric in
        own.take(if result.plan.policies().prints_own_summary { 0 } else { METRICS_SHOWN })
    {
        writeln!(text, " {}", metric_text(metric))?;
    }
    for (what, ms) in
        [("waited for cores or prepared", summary.waited_ms), ("was paused", summary.paused_ms)]
    {
        if ms >= IDLE_SHOWN_MS {
            writeln!(text, " the job {what} for {}, which no rate includes", length(ms))?;
        }
    }
    if let Some(apart) = summary.apart.as_ref().filter(|_| summary.apart != summary.inconclusive) {
        text.warn(apart.clone())?;
    }
    for gap in &summary.gaps {
        let length = duration(Duration::from_millis(gap.to_ms.saturating_sub(gap.from_ms)));
        // At a handover, VUs end one by one while the next attempt starts.
        let length = if gap.from_ms < gap.to_ms { format!(" for {length}") } else { String::new() };
        text.warn(format!("gap at {}{length} in {}", job_time(gap.from_ms), gap_text(gap)))?;
    }
    for rows in &summary.rows {
        writeln!(text, " {}", rows_text(rows))?;
    }
    if summary.late_requests > 0 {
        let late = pluralize(summary.late_requests, "request");
        text.warn(format!("reported too late to be counted: {late}"))?;
    }
    for problem in summary.scrape_problems.iter().chain(&summary.script_warnings) {
        write_wrapped(text, " ! ", problem)?;
        text.warnings.push(plain(problem));
    }
    for finding in &summary.findings {
        write_wrapped(text, " ", finding)?;
    }
    write_generator(text, summary)?;
    let unmeasured = summary.generator.unmeasured.as_ref();
    unmeasured.map_or(Ok(()), |it| writeln!(text, "   not measured: {}", plain(it)))
}

/// Says that the metrics below are those of the last trial.
fn write_capacity(text: &mut Screen, result: &JobResult, capacity: &Capacity) -> std::fmt::Result {
    if !headline(&result.summary).contains(&capacity.text) {
        write_wrapped(text, " ", &capacity.text)?;
    }
    for sentence in &capacity.broke {
        write_wrapped(text, " ", sentence)?;
    }
    let Some(last) = capacity.trials.last() else { return Ok(()) };
    let own = |it: &Workflow| Some(format!("{} {}", it.name, exact_rate(it.load.peak_rate()?)));
    let rates: Vec<String> = result.plan.workflows.iter().filter_map(own).collect();
    let rates = if rates.len() > 1 { rates.join(" + ") } else { exact_rate(last.order.rate) };
    let number = capacity.trials.len();
    if capacity.ended.is_some() {
        let time = Duration::try_from_secs_f64(capacity.trials.iter().map(|it| it.took_s).sum());
        let time =
            time.ok().filter(|it| !it.is_zero()).map(|it| format!(" in {}", length(millis(it))));
        writeln!(text, " {}{}", pluralize(number as u64, "trial"), time.unwrap_or_default())?;
    }
    write_wrapped(
        text,
        " ",
        &format!("trial {number}, at {rates}; only its thresholds leave out the warm-up:"),
    )
}

/// A sentence in lines of 80 columns.
fn write_wrapped(text: &mut Screen, prefix: &str, sentence: &str) -> std::fmt::Result {
    let mut line = prefix.to_owned();
    for word in plain(sentence).split(' ') {
        if line.chars().count() + word.chars().count() > 80 && line.len() > 3 {
            writeln!(text, "{}", line.trim_end())?;
            "   ".clone_into(&mut line);
        }
        line.extend([word, " "]);
    }
    writeln!(text, "{}", line.trim_end())
}

/// Finished iterations without `setup()` and `teardown()` of a script, which k6's summary does not
/// count either.
fn iterations_of_load(JobResult { plan, summary, .. }: &JobResult) -> u64 {
    let once = plan.workflows.iter().filter(|it| matches!(it.load, Load::Once { .. }));
    let once: Vec<&String> =
        once.filter(|_| plan.policies().once_is_lifecycle).map(|it| &it.name).collect();
    let calls = summary.account.iter().filter(|account| once.contains(&&account.workflow));
    summary.totals.iterations.saturating_sub(calls.map(|account| account.iterations).sum())
}

#[expect(clippy::cast_precision_loss, reason = "rates are shown with few digits")]
fn write_totals(text: &mut Screen, summary: &Summary, finished: u64) -> std::fmt::Result {
    let totals = &summary.totals;
    let seconds = (summary.duration_ms as f64 / 1e3).max(1e-3);
    let Latency { p50, p90, p95, p99, p99_9, max, count: samples, .. } = summary.latency_us;
    let retries = match totals.retries {
        0 => String::new(),
        retries => format!("   retries {}", count(retries)),
    };
    writeln!(
        text,
        " requests {} ({})   failed {}{retries}   in {}",
        count(totals.requests),
        rate(totals.requests as f64 / seconds),
        share(totals.failed, totals.ended()),
        length(summary.duration_ms),
    )?;
    let cut = if totals.iterations_cut > 0 {
        format!("   cut {}", count(totals.iterations_cut))
    } else {
        String::new()
    };
    let late = if totals.dropped_late > 0 {
        format!(" ({} late)", count(totals.dropped_late))
    } else {
        String::new()
    };
    let iterations =
        format!(" iterations {}{cut}   dropped {}{late}", count(finished), count(totals.dropped));
    let sizes =
        format!("   received {}   sent {}", bytes(totals.bytes_in), bytes(totals.bytes_out));
    let is_long = iterations.chars().count() + sizes.chars().count() > 80;
    writeln!(text, "{iterations}{}{sizes}", if is_long { "\n" } else { "" })?;
    if samples == 0 {
        return writeln!(text, " latency none: no request finished");
    }
    writeln!(
        text,
        " latency p50 {}   p90 {}   p95 {}\n         p99 {}   p99.9 {}   max {}{}",
        us(p50),
        us(p90),
        us(p95),
        us(p99),
        us(p99_9),
        us(max),
        if samples < 100 { " *" } else { "" },
    )
}

/// The account of each workflow whose load did not run as planned.
fn write_account(text: &mut Screen, summary: &Summary) -> std::fmt::Result {
    for account in &summary.account {
        if let Some(sum) = account.sum_text() {
            writeln!(text, " {sum}")?;
        }
        for AccountRemark { what, why, advice, is_warning } in account.remarks() {
            let line = format!(" {} {what}: {why}", if is_warning { "!" } else { " " });
            text.warnings.extend(is_warning.then(|| format!("{what}: {why}")));
            match line.chars().count() {
                0..=80 => writeln!(text, "{line}")?,
                _ => writeln!(text, "{}", line.replacen(": ", ":\n   ", 1))?,
            }
            if !advice.is_empty() {
                writeln!(text, "   ({advice})")?;
            }
        }
    }
    Ok(())
}

/// A table of datacenters, if there were several or one was lost.
fn write_datacenters(text: &mut Screen, summary: &Summary) -> std::fmt::Result {
    let names = summary.datacenters.iter().map(|datacenter| datacenter.name.chars().count());
    let width = names.max().unwrap_or(0).clamp(10, 16);
    let is_lost = |one: &DatacenterFigures| one.missing || one.silent_for_ms.is_some();
    if summary.datacenters.len() < 2 && !summary.datacenters.iter().any(is_lost) {
        return Ok(());
    }
    writeln!(text)?;
    writeln!(
        text,
        " {:width$} {:>11} {:>7}     p50     p95     p99  workers  status",
        "datacenter", "requests", "failed"
    )?;
    for datacenter in &summary.datacenters {
        let latency = &datacenter.latency_us;
        writeln!(
            text,
            " {:width$} {:>11} {:>7} {} {} {} {:>8}  {}",
            shortened(&plain(&datacenter.name), width),
            count(datacenter.requests),
            share(datacenter.failed, datacenter.requests.saturating_sub(datacenter.cancelled)),
            aligned(latency.p50),
            aligned(latency.p95),
            aligned(latency.p99),
            datacenter.workers,
            plain(&datacenter.status_text()),
        )?;
    }
    Ok(())
}

fn write_steps(text: &mut Screen, summary: &Summary) -> std::fmt::Result {
    let names = summary.steps.iter().map(|step| step.name.chars().count());
    let width = names.max().unwrap_or(4).clamp(4, STEP_WIDTH);
    if summary.steps.is_empty() {
        return Ok(());
    }
    writeln!(text)?;
    writeln!(
        text,
        " {:width$} {:>11} {:>7}     p50     p95     p99     max",
        "step", "requests", "failed"
    )?;
    for step in &summary.steps {
        let latency = &step.latency_us;
        let few = if (1..100).contains(&latency.count) { "*" } else { "" };
        let aligned = |us: f64| if latency.count == 0 { String::new() } else { aligned(us) };
        let mut name = plain(&step.name);
        if name.chars().count() > width {
            // A long name gets its own line instead of being truncated.
            writeln!(text, " {}", hyperscale_results::shortened_name(&name, 79))?;
            name.clear();
        }
        let row = format!(
            " {name:width$} {:>11} {:>7} {} {} {} {}{few}",
            count(step.totals.requests),
            share(step.totals.failed, step.totals.ended()),
            aligned(latency.p50),
            aligned(latency.p95),
            aligned(latency.p99),
            aligned(latency.max),
        );
        writeln!(text, "{}", row.trim_end())?;
    }
    if summary.steps.iter().any(|step| (1..100).contains(&step.latency_us.count)) {
        writeln!(text, " * fewer than 100 requests: too few for reliable percentiles")?;
    }
    Ok(())
}

/// The last lines of the summary in a terminal.
fn write_generator(text: &mut Screen, summary: &Summary) -> std::fmt::Result {
    let hyperscale_results::GeneratorView { reason, own_delays, missed, busy_share, .. } =
        &summary.generator;
    let lag = us(summary.lag_us.p99);
    let figures = format!("lag p99 {lag}, busiest core {:.0} %", busy_share * 100.0);
    let (is_warning, verdict, cause) = match (reason, own_delays) {
        (None, _) if let Some(missed) = missed => {
            (true, "the generator did not send all load", missed)
        }
        (None, None) => return writeln!(text, " generator ok: {figures}"),
        (None, Some(cause)) => {
            (false, "generator ok, but its own delays are in the percentiles", cause)
        }
        (Some(reason), _) => (true, "THE GENERATOR WAS THE BOTTLENECK, not the target", reason),
    };
    text.warnings.extend(is_warning.then(|| format!("{verdict}: {cause} ({figures})")));
    let verdict = if is_warning { format!("! {verdict}") } else { verdict.to_owned() };
    let line = format!("   {cause} ({figures})");
    match line.chars().count() <= 80 {
        true => writeln!(text, " {verdict}:\n{line}"),
        false => writeln!(text, " {verdict}:\n   {cause}\n   ({figures})"),
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::Verdict;

    use super::*;
    use crate::sample;

    #[test]
    fn the_headline_of_a_search_states_its_capacity() {
        let mut summary = sample::result().summary;
        summary.verdict = Verdict::Passed;
        summary.capacity = Some(hyperscale_results::Capacity {
            holds: Some(86.0),
            fails: Some(91.0),
            ended: Some(hyperscale_plan::SearchEnd::Found),
            text: "Holds at 86/s".to_owned(),
            broke: Vec::new(),
            failing_job: None,
            trials: Vec::new(),
        });

        assert_eq!(headline(&summary), "Holds at 86/s");
    }

    #[test]
    fn ten_steps_fit_on_one_screen() {
        let mut result = sample::result();
        let step = result.summary.steps[0].clone();
        result.summary.steps = vec![step; 10];
        (result.summary.gaps, result.summary.metrics) = (Vec::new(), Vec::new());

        let text = summary_text(&result);

        assert!(text.starts_with("FAILED: 1 of 2 thresholds failed"), "{text}");
        assert!(text.lines().count() <= 24, "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }

    #[test]
    fn a_warning_is_whole_even_if_the_screen_wraps_it() {
        let mut result = sample::result();
        let problem = format!("cannot read the metrics of {}: refused", "a long name ".repeat(9));
        result.summary.scrape_problems = vec![problem.clone()];

        let warnings = summary_warnings(&result);

        assert!(warnings.contains(&problem), "{warnings:?}");
        assert_eq!(warnings.len(), summary_text(&result).matches("\n ! ").count());
    }

    #[test]
    fn long_names_and_large_numbers_fit_80_columns() {
        let mut result = sample::result();
        let step = &mut result.summary.steps[0];
        step.name = "a/a very long step name that a team would really use for the page".to_owned();
        (step.totals.requests, step.totals.failed) = (123_456_789, 123_456_788);
        let totals = &mut result.summary.totals;
        (totals.iterations, totals.dropped, totals.dropped_late) = (123_456_789, 1_000, 900);
        let row = DatacenterFigures::running("a-datacenter-with-a-long-name", (3, 12), None);
        result.summary.datacenters = vec![DatacenterFigures { requests: 123_456_789, ..row }; 2];

        let text = summary_text(&result);

        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(text.contains("really use for the page\n"), "the name is whole: {text}");
    }

    #[test]
    fn a_failure_of_the_load_is_a_sentence_without_a_value() {
        let mut result = sample::result();
        let idle = ThresholdView::of_load("workflow a=b sent no requests".to_owned());
        result.summary.thresholds.push(idle);

        let text = summary_text(&result);

        assert!(text.starts_with("FAILED: workflow a=b sent no requests"), "{text}");
        assert!(text.contains("\n ✗ workflow a=b sent no requests\n"), "{text}");
        let junit = crate::junit(&result);
        assert!(junit.contains("message=\"workflow a=b sent no requests\">"), "{junit}");
        let totals = &mut result.summary.totals;
        (totals.requests, totals.failed) = (1, 1);
        assert_eq!(headline(&result.summary), "FAILED: the only request failed");
    }

    #[test]
    fn a_lost_datacenter_is_named_even_if_it_was_the_only_one() {
        let mut result = sample::result();
        let eu = DatacenterFigures::running("eu", (1, 4), None);
        result.summary.datacenters = vec![eu.clone()];
        assert!(!summary_text(&result).contains("datacenter"));

        let lost = hyperscale_model::EndStatus::Cancelled { by: "ann".to_owned() };
        result.summary.datacenters = vec![eu.ended(&lost, true)];
        result.summary.partial = true;
        let text = summary_text(&result);

        assert!(text.contains("(partial: see datacenters)"), "{text}");
        assert!(text.contains("\n eu ") && text.contains("cancelled, missing"), "{text}");
    }

    #[test]
    fn a_long_wait_is_shown_and_an_empty_gap_has_no_duration() {
        let mut result = crate::sample::result();
        (result.summary.waited_ms, result.summary.paused_ms) = (14_000, 10);
        result.summary.gaps[0].to_ms = result.summary.gaps[0].from_ms;

        let text = summary_text(&result);

        assert!(text.contains("prepared for 14.0 s") && !text.contains("paused"), "{text}");
        assert!(text.contains("gap at") && !text.contains(" for 0"), "{text}");
    }

    #[test]
    fn the_first_line_of_a_pass_names_many_failures_and_unanswered_requests() {
        let mut summary = sample::result().summary;
        (summary.verdict, summary.unjudged_failures) = (Verdict::Passed, Some(32));
        summary.totals.unanswered = 16;

        assert_eq!(
            headline(&summary),
            "PASSED: all 2 thresholds passed, but 10.0 % of the requests failed, which no threshold \
             judges, and 5.0 % of the requests were unanswered"
        );
    }

    #[test]
    fn retries_are_shown_if_there_were_any() {
        let mut result = sample::result();
        assert!(!summary_text(&result).contains("retries"));

        result.summary.totals.retries = 12;

        assert!(summary_text(&result).contains("failed 10.0 %   retries 12   in 4.0 s"));
    }

    #[test]
    fn missing_load_is_shown_with_its_reason() {
        let mut result = sample::result();
        let missing = vec![(hyperscale_metrics::LoadCause::NoFreeVu, 120_000_000)];
        let account = hyperscale_metrics::Account {
            planned: 200_000_000,
            done: 80_000_000,
            missing,
            ..Default::default()
        };
        let (plan, summary) = (&result.plan, &mut result.summary);
        let view = hyperscale_results::AccountView::new(plan, &plan.workflows[0], &account);
        summary.account = vec![hyperscale_results::AccountView {
            unit: hyperscale_results::AccountUnit::Iterations,
            planned: 200.0,
            done: 80.0,
            missing: 120.0,
            ..view
        }];
        summary.account[0].causes[0].amount = 120.0;
        (summary.verdict, summary.inconclusive) =
            hyperscale_results::verdict(&[], &summary.account, None, 0.1);

        let (text, junit) = (summary_text(&result), crate::junit(&result));

        let reason = "60.0 % of the load is missing: all VUs were busy";
        assert!(text.starts_with(&format!("INCONCLUSIVE: {reason}")), "{text}");
        assert!(
            text.contains("browse: 200 iterations planned = 80 done + 120 missing\n"),
            "{text}"
        );
        assert!(text.contains("were busy\n   (raise `max_vus`"), "{text}");
        assert!(
            junit.contains(&format!("<error type=\"inconclusive\" message=\"{reason}\"")),
            "{junit}"
        );
        assert!(junit.contains("<system-out>browse: 200 iterations planned"), "{junit}");
    }

    #[test]
    fn thresholds_have_their_scope_and_own_metrics_are_shown_everywhere() {
        let result = sample::result();
        let text = summary_text(&result);
        let json = serde_json::to_value(&result.summary).unwrap();

        assert!(text.contains("✓ latency.p95 < 300ms (browse/list)"), "{text}");
        assert!(crate::junit(&result).contains("name=\"latency.p95 &lt; 300ms (browse/list)\""));
        assert_eq!(json["thresholds"][0]["scope"], "browse/list");
        assert!(
            text.contains(
                "metric cart: count 4   med 42 EUR   max 42 EUR   p95 42 EUR   p99 42 EUR"
            ),
            "{text}"
        );
        let cart =
            json["metrics"].as_array().unwrap().iter().find(|m| m["name"] == "cart").unwrap();
        assert_eq!(cart["values"]["avg"], 42.0);
        let metrics =
            crate::csv(&result).lines().filter(|line| line.contains(",metric:cart")).count();
        assert_eq!(metrics, 4, "one row a window");
    }

    #[test]
    fn the_summary_says_ok_beside_its_own_delays() {
        let (mut summary, mut screen) = (crate::sample::result().summary, Screen::default());
        summary.generator.own_delays = Some("some iterations started late".to_owned());

        write_generator(&mut screen, &summary).unwrap();

        let text = screen.text;
        assert!(text.starts_with(" generator ok, but its own delays are in the percentiles:\n"));
        assert!(text.contains("some iterations started late (lag p99 "), "{text}");
    }
}
