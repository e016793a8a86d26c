//! `hyperscale plan`: what a test would do, without doing it.

use std::time::Duration;

use hyperscale_report::{Assumptions, Estimate, Outline, Point, WorkflowOutline, outline_with};
use hyperscale_results::{bytes, count, plain, pluralize};
use hyperscale_runner::cores;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::uploads::{Upload, total_of, uploads_of};

use crate::console::print::{print, print_json, say};
use crate::flags::load::LoadArgs;
use crate::flags::locust::LocustfileMode;
use crate::flags::values;
use crate::input::source;

/// Flags of `plan`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale plan test.yaml
  hyperscale plan test.yaml --vus 500 --latency 20ms --cores 8
  hyperscale plan test.yaml --output json")]
pub(crate) struct PlanArgs {
    /// URL to send requests to, YAML test, k6 script, or locustfile
    #[arg(value_name = "FILE|URL")]
    pub(crate) source: String,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
    /// Assumed latency of a request
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = values::duration)]
    pub(crate) latency: Duration,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

/// The output of `--output json`.
#[derive(serde::Serialize)]
struct PlanOutput {
    #[serde(flatten)]
    outline: Outline,
    uploads: Vec<Upload>,
}

pub(crate) fn plan(args: &mut PlanArgs) -> Result<Exit, Failure> {
    args.load.script.behavior.is_local = true;
    args.load.usage = LocustfileMode::Plan;
    let compiled = source::load_test(&args.source, &args.load)?.compiled;
    for warning in &compiled.warnings {
        say(&format!("{warning}\n"));
    }

    let assumptions = Assumptions::new(args.latency, cores::of(args.load.cores));
    let mut outline = outline_with(&compiled.plan, assumptions, &|workflow| {
        compiled.estimate_iteration(workflow)
    });
    for data in &mut outline.data {
        data.detected = compiled.detected.get(&data.name).cloned();
    }

    let uploads = uploads_of(&compiled)?;
    if args.output == "json" {
        print_json(&PlanOutput { outline, uploads })?
    } else {
        print(&(outline_text(&outline) + &upload_lines(&uploads)))?
    }
    Ok(Exit::Passed)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "small and not negative"
)]
fn round_to_integer(value: f64) -> u64 {
    value.round().max(0.0) as u64
}

fn duration_text(ms: u64) -> String {
    let seconds = ms / 1_000;
    match (seconds / 3_600, seconds / 60 % 60, seconds % 60) {
        (0, 0, 0) if ms > 0 => format!("{ms}ms"),
        (0, 0, seconds) => format!("{seconds}s"),
        (0, minutes, 0) => format!("{minutes}m"),
        (0, minutes, seconds) => format!("{minutes}m{seconds:02}s"),
        (hours, 0, 0) => format!("{hours}h"),
        (hours, minutes, 0) => format!("{hours}h{minutes:02}m"),
        (hours, minutes, seconds) => format!("{hours}h{minutes:02}m{seconds:02}s"),
    }
}

/// Formats a count, with `~` unless it is exact.
fn estimate_text(estimate: Estimate) -> String {
    let sign = if estimate.exact { "" } else { "~" };
    format!("{sign}{}", count(estimate.count))
}

fn estimate_with_noun(estimate: Estimate, noun: &str) -> String {
    let sign = if estimate.exact { "" } else { "~" };
    format!("{sign}{}", pluralize(estimate.count, noun))
}

/// Describes the load over time. The workflow's `line` has the points of its load curve.
fn load_profile(workflow: &WorkflowOutline) -> String {
    let points = &workflow.line;
    if workflow.executor == "replay" {
        let peak = points.iter().filter_map(|point| point.rate).fold(0.0, f64::max);
        return format!("as recorded, up to {}", hyperscale_results::rate(peak));
    }

    let is_constant = points.windows(2).all(|pair| load_text(&pair[0]) == load_text(&pair[1]));
    if is_constant && let Some(first) = points.first() {
        return load_text(first);
    }

    let stages = points
        .iter()
        .map(|point| format!("{} at +{}", load_text(point), duration_text(point.at_ms)));
    stages.collect::<Vec<_>>().join(", ")
}

fn load_text(point: &Point) -> String {
    match (point.rate, point.vus) {
        (Some(rate), _) => format!("{rate}/s"),
        (None, Some(1)) => "1 VU".to_owned(),
        (None, Some(vus)) => format!("{} VUs", count(u64::from(vus))),
        (None, None) => String::new(),
    }
}

/// Lists workflows in start order, and joins concurrent ones with `+`.
fn order_line(outline: &Outline) -> String {
    let mut rounds: Vec<Vec<&str>> = Vec::new();
    for name in &outline.order {
        let workflow = outline.workflows.iter().find(|workflow| workflow.name == *name);
        let after = workflow.map(|workflow| workflow.after.as_slice()).unwrap_or_default();

        // A workflow starts one round after the last of its dependencies.
        let round_of =
            |needed: &String| rounds.iter().position(|round| round.contains(&needed.as_str()));
        let round = after.iter().filter_map(round_of).max().map_or(0, |last| last + 1);
        if round == rounds.len() {
            rounds.push(Vec::new());
        }
        rounds[round].push(name);
    }
    rounds.iter().map(|round| round.join(" + ")).collect::<Vec<_>>().join(" → ")
}

fn upload_lines(uploads: &[Upload]) -> String {
    if uploads.is_empty() {
        return String::new();
    }

    let mut lines =
        format!("\n\nuploads       {}, if the test runs on a cluster", total_of(uploads));
    for upload in uploads {
        lines += &format!("\n{:>12}  {}", bytes(upload.bytes), plain(&upload.path));
    }
    lines
}

/// Formats the totals, then each workflow in start order, then what applies to the whole test.
fn outline_text(outline: &Outline) -> String {
    // `planned_ms` follows from the workflows' loads, and `deadline_ms` is the job's time limit.
    let mut lines = vec![format!(
        "{}: {}, {}, at most {} (deadline {})",
        outline.name,
        pluralize(outline.workflows.len() as u64, "workflow"),
        estimate_with_noun(outline.requests, "request"),
        duration_text(outline.planned_ms),
        duration_text(outline.deadline_ms)
    )];
    lines.push(format!("order         {}", order_line(outline)));

    for name in &outline.order {
        if let Some(workflow) = outline.workflows.iter().find(|workflow| workflow.name == *name) {
            lines.push(String::new());
            push_workflow(&mut lines, workflow);
        }
    }

    lines.push(String::new());
    push_data_sets(&mut lines, outline);
    for threshold in &outline.thresholds {
        lines.push(format!("threshold     {threshold}"));
    }
    // `split` says how the load is divided among the datacenters.
    lines.push(format!("datacenters   {}; split {}", outline.datacenters, outline.split));
    push_resources(&mut lines, outline);
    lines.extend(outline.notes.iter().map(|note| format!("! {note}")));
    lines.join("\n")
}

fn push_workflow(lines: &mut Vec<String>, workflow: &WorkflowOutline) {
    let name = &workflow.name;
    let after = match workflow.after.as_slice() {
        [] => String::new(),
        after => format!(", after {}", after.join(" and ")),
    };
    lines.push(format!("{name}  ({}{after})", workflow.executor));

    // The workflows that this one waits for can end early, so its start is an upper bound.
    let latest = if workflow.after.is_empty() { "" } else { " at the latest," };
    // A workflow with a fixed number of iterations ends as soon as they are done.
    let most = if workflow.ends_early { " at most" } else { "" };
    lines.push(format!(
        "  when        +{}{latest} for{most} {}",
        duration_text(workflow.starts_at_ms),
        duration_text(workflow.duration_ms)
    ));

    lines.push(format!("  load        {}", load_profile(workflow)));
    lines.push(format!("  VUs         up to {}", count(u64::from(workflow.vus_max))));
    lines.push(format!(
        "  iterations  {}, with {} each: {}",
        estimate_text(workflow.iterations),
        (workflow.requests_per_iteration * 100.0).round() / 100.0,
        estimate_with_noun(workflow.requests, "request")
    ));
    lines.push(format!("  cores       ~{}", workflow.cores));
}

fn push_data_sets(lines: &mut Vec<String>, outline: &Outline) {
    for data in &outline.data {
        lines.push(format!(
            "data          {}: {}, {}",
            data.name,
            pluralize(data.rows, "row"),
            data.pick
        ));
        lines.extend(data.detected.iter().map(|form| format!("              {}", plain(form))));
    }
}

/// Adds the cores and workers that the test needs, and the assumptions behind all estimates.
fn push_resources(lines: &mut Vec<String>, outline: &Outline) {
    let Assumptions {
        latency_ms,
        cores_per_worker,
        requests_per_core_and_second: rate,
        users_per_core: users,
    } = outline.assumptions;

    lines.push(format!(
        "needs         ~{} at its peak: {} with {}",
        pluralize(u64::from(outline.cores), "core"),
        pluralize(u64::from(outline.workers), "worker"),
        pluralize(u64::from(cores_per_worker), "core")
    ));
    lines.push(format!(
        "~ estimated for a request latency of {latency_ms} ms (--latency), and {} requests per \
         second or {} VUs per core",
        count(round_to_integer(rate)),
        count(round_to_integer(users))
    ));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_report::outline;
    use hyperscale_yaml::{CompileOptions, compile};

    use super::*;

    fn outline_of(test: &str) -> Outline {
        let options = CompileOptions {
            protocols: hyperscale_protocols::ALL,
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Err("no files here".into()),
            read_script: &hyperscale_yaml::no_scripts,
        };
        let plan = compile(test.as_bytes(), &options).unwrap_or_else(|e| panic!("{e}")).plan;
        outline(&plan, Assumptions::new(Duration::from_millis(100), 2))
    }

    #[test]
    fn a_count_that_depends_on_conditions_states_its_assumptions() {
        let outline = outline_of(
            "target: http://a
workflows:
  w:
    load: once
    steps: [ { get: /, when: vu.iteration > 3 } ]",
        );

        let text = outline_text(&outline);

        assert!(text.contains("~1 request") && text.contains("! `w` has conditions"), "{text}");
    }

    #[test]
    fn concurrent_workflows_are_grouped() {
        let workflow = |name: &str, after: &str| {
            format!("  {name}: {{ {after} load: once, steps: [ {{ get: / }} ] }}\n")
        };
        let outline = outline_of(&format!(
            "target: http://a\nworkflows:\n{}{}{}{}",
            workflow("prepare", ""),
            workflow("browse", "after: [ prepare ],"),
            workflow("cleanup", "after: { any: [ browse, admin ] },"),
            workflow("admin", "after: [ prepare ],"),
        ));

        assert!(outline_text(&outline).contains("prepare → browse + admin → cleanup\n"));
    }
}
