//! Writes a workflow that sends a log's mix of paths at its average rate.

use super::patterns::{Pattern, Traffic};
use crate::model::{Test, Workflow};
use crate::names::{identifier, path_summary};
use crate::step::{Choice, Step};
use crate::text::Text;
use crate::yaml::Yaml;

/// The counts of a larger log are scaled down, so that no weight exceeds this.
const WEIGHT_MAX: usize = 1_000_000;
/// From this rate per minute on, rounding it to a rate per second loses less than 1%.
const HIGH_RATE: u64 = 6_000;

/// `seconds` is the period that the log covers.
pub(super) fn workflow(
    patterns: &[(Pattern, Traffic)],
    seconds: u64,
    test: &mut Test<'_>,
) -> Workflow {
    let requests: usize = patterns.iter().map(|(_, traffic)| traffic.count).sum();
    let requests_per_weight = requests.div_ceil(WEIGHT_MAX).max(1);

    let mut choices = Vec::new();
    for (pattern, traffic) in patterns {
        let weight = traffic.count.div_ceil(requests_per_weight);
        choices.push(Choice { weight, steps: vec![step(pattern, &traffic.sample, test)] });
    }

    let mut workflow = Workflow::single_iteration("traffic", vec![Step::Choose(choices)]);
    workflow.load = Yaml::map([
        ("rate", Yaml::plain(average_rate(requests as u64, seconds))),
        ("duration", Yaml::plain("1m")),
        ("distribution", Yaml::plain("poisson")),
    ]);
    workflow
}

fn average_rate(requests: u64, seconds: u64) -> String {
    let per_minute = (requests * 60).div_ceil(seconds);
    if per_minute >= HIGH_RATE {
        format!("{}/s", per_minute / 60)
    } else {
        format!("{per_minute}/m")
    }
}

fn step(pattern: &Pattern, urls: &[String], test: &mut Test<'_>) -> Step {
    let mut request = pattern.request();
    match urls {
        [first, rest @ ..] if rest.iter().all(|url| url == first) => {
            request.set_url(&Text::from(first.as_str()));
        }
        _ => {
            let source = add_data_source(pattern, urls, test);
            request.url = Text::from("/").and(Text::placeholder(format!("{source}.path")));
        }
    }
    request.into()
}

/// Adds a table of URLs without their leading slashes, and returns its name.
fn add_data_source(pattern: &Pattern, urls: &[String], test: &mut Test<'_>) -> String {
    let mut table = "path\n".to_owned();
    for url in urls {
        match url.strip_prefix('/').unwrap_or(url) {
            // An empty row would be ignored, so the root path gets an empty query.
            "" => table.push_str("?\n"),
            path => table.extend(["\"", path, "\"\n"]),
        }
    }

    let name = test.names.unique(&identifier(&path_summary(&pattern.path)), '_');
    let file = test.add_file(&format!("{name}.csv"), table.into_bytes());
    let source = Yaml::map([
        ("csv", Yaml::path(&file)),
        ("delimiter", Yaml::literal(",")),
        ("pick", Yaml::plain("random")),
    ]);
    test.data.push((name.clone(), source));
    name
}
