//! Writes the test of a case in its language.

mod k6;
mod locust;
mod yaml;

use crate::case::{Aggregate, Case, Language, Metric, Placement, Step, Threshold, Workflow};

/// A test as a user would pass it to the program.
#[derive(Debug)]
pub(crate) struct WrittenTest {
    pub(crate) file_name: &'static str,
    pub(crate) text: String,
    /// The keys and values for `--set`.
    pub(crate) overrides: Vec<(String, String)>,
    /// Flags that must come last.
    pub(crate) flags: Vec<String>,
}

pub(crate) fn write_test(case: &Case, url: &str) -> WrittenTest {
    let mut overrides = vec![("run.seed".to_owned(), case.seed.to_string())];
    if let Placement::Datacenters { selection, split } = &case.cluster.placement {
        overrides.push(("run.datacenters".to_owned(), selection.clone()));
        overrides.extend(split.clone().map(|split| ("run.split".to_owned(), split)));
    }

    let (file_name, text, mut flags) = match case.language {
        Language::Yaml => ("test.yaml", yaml::text(&case.test, url), Vec::new()),
        Language::K6 => ("test.js", k6::text(&case.test, url), Vec::new()),
        Language::Locust => {
            ("locustfile.py", locust::text(&case.test, url), locust::flags(&case.test))
        }
    };
    if case.test.warmup > 0.0 && case.language != Language::Yaml {
        flags.insert(0, format!("--warmup={}", duration(case.test.warmup)));
    }
    WrittenTest { file_name, text, overrides, flags }
}

/// The expression by which a result names a threshold.
pub(crate) fn threshold_name(threshold: &Threshold, language: Language) -> String {
    match language {
        Language::Yaml => expression(threshold, ""),
        Language::K6 => format!("{}: {}", k6::metric(threshold), k6::condition(threshold)),
        Language::Locust => expression(threshold, &locust::filters(threshold)),
    }
}

/// The name of a step in a result.
pub(crate) fn step_name(workflow: &Workflow, step: &Step, language: Language) -> String {
    match language {
        Language::Yaml => format!("{}/{}", workflow.name, step.name),
        Language::K6 | Language::Locust => {
            format!("{}/{} {}", workflow.name, step.method(), step.name)
        }
    }
}

fn duration(seconds: f64) -> String {
    format!("{:.0}ms", seconds * 1_000.0)
}

/// A threshold in Hyperscale's syntax, with `filters` after its metric.
fn expression(threshold: &Threshold, filters: &str) -> String {
    let metric = match &threshold.metric {
        Metric::Latency => "latency".to_owned(),
        Metric::ServiceTime => "service_time".to_owned(),
        Metric::FirstByte => "first_byte".to_owned(),
        Metric::IterationDuration => "iteration_duration".to_owned(),
        Metric::Delivery(chat) => format!("{}_delivery", chat.key()),
        Metric::Failed => "failed".to_owned(),
        Metric::Checks(_) => "checks".to_owned(),
        Metric::Requests | Metric::Status(_) => "requests".to_owned(),
        Metric::Retries => "retries".to_owned(),
    };

    let limit = threshold.limit;
    let time = duration(limit);
    match threshold.aggregate {
        Aggregate::Percentile(50) => format!("{metric}.med{filters} < {time}"),
        Aggregate::Percentile(percent) => format!("{metric}.p{percent}{filters} < {time}"),
        Aggregate::Average => format!("{metric}.avg{filters} < {time}"),
        Aggregate::Max => format!("{metric}.max{filters} < {time}"),
        Aggregate::Fraction if threshold.metric == Metric::Failed => {
            format!("{metric}{filters} < {:.0}%", limit * 100.0)
        }
        Aggregate::Fraction => format!("{metric}{filters} > {:.0}%", (1.0 - limit) * 100.0),
        Aggregate::CountBelow => format!("{metric}.count{filters} < {limit}"),
        Aggregate::CountAtLeast => format!("{metric}.count{filters} >= {limit}"),
    }
}

/// The filters of a script's threshold, such as `{status:503}`. `workflow_tag` names the workflow.
fn filters(threshold: &Threshold, workflow_tag: &str, separator: char) -> String {
    let mut filters = Vec::new();
    if let Metric::Status(status) = threshold.metric {
        filters.push(format!("status{separator}{status}"));
    }
    let scope = &threshold.scope;
    filters.extend(scope.workflow.iter().map(|name| format!("{workflow_tag}{separator}{name}")));
    filters.extend(scope.steps.iter().map(|name| format!("name{separator}{name}")));

    if filters.is_empty() { String::new() } else { format!("{{{}}}", filters.join(",")) }
}
