//! Names the series of StatsD, Graphite, and Datadog.
//!
//! These backends allow few characters, so the steps `GET /items` and `GET /items/{}` could end up
//! in one series. Each name is therefore made unique among the names of its [`Scope`].

use std::collections::BTreeMap;

use crate::live::batch::{Run, StepStats, TagStats};
use crate::live::custom::{SeriesStats, Tags};
use crate::live::names::{METRIC_NAMES, NamingRules, UniqueNames, dimensions, join_words};

const PATH_SEGMENTS: NamingRules = NamingRules::exact(|text| join_words(text, "-_"));
/// <https://docs.datadoghq.com/getting_started/tagging/#define-tags>
const DATADOG_TAGS: NamingRules = NamingRules {
    sanitize: |text| text.replace([',', '|', '\n', '\r', ' '], "_"),
    stored_form: normalize_like_datadog,
};
/// Datadog keeps 200 characters of a tag, which include its name.
const DATADOG_VALUE_CHARS_MAX: usize = 190;
/// Segments after a datacenter that step names must not collide with.
const RESERVED_STEP_NAMES: [&str; 3] = ["vus", "busy", "tags"];

/// How a backend tells series apart.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Naming {
    /// By a dotted path below `hyperscale.TEST`, as in StatsD and Graphite.
    Paths,
    /// By tags, as in Datadog.
    Tags,
}

/// The text before and after each value of a series.
pub(super) struct Series {
    pub(super) path: String,
    /// `|#NAME:VALUE,…` for Datadog, and otherwise empty.
    pub(super) tags: String,
}

/// A set of names that must differ from each other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// The values of `test`, `datacenter`, `step`, or `check`.
    BuiltIn(&'static str),
    TagNames,
    TagValues {
        tag: String,
    },
    Metrics,
    /// The combinations of tags with which a custom metric occurs.
    TagSets {
        metric: String,
    },
}

pub(super) struct SeriesNames {
    naming: Naming,
    scopes: BTreeMap<Scope, UniqueNames>,
}

impl SeriesNames {
    pub(super) const fn new(naming: Naming) -> Self {
        Self { naming, scopes: BTreeMap::new() }
    }

    pub(super) fn datacenter(&mut self, run: &Run, datacenter: &str) -> Series {
        if self.naming == Naming::Tags {
            return self.tagged(run, "hyperscale", &[("datacenter", datacenter)], &Tags::new());
        }

        let datacenter = self.unique_name(run, Scope::BuiltIn("datacenter"), datacenter);
        self.below_test(run, &[&datacenter])
    }

    pub(super) fn step(&mut self, run: &Run, stats: &StepStats) -> Series {
        let StepStats { datacenter, step, tags, .. } = stats;
        if self.naming == Naming::Tags {
            let built_in = [("datacenter", datacenter.as_str()), ("step", step)];
            return self.tagged(run, "hyperscale", &built_in, tags);
        }

        let datacenter = self.unique_name(run, Scope::BuiltIn("datacenter"), datacenter);
        let step = self.unique_name(run, Scope::BuiltIn("step"), step);
        self.below_test(run, &[&datacenter, &step])
    }

    pub(super) fn check(&mut self, run: &Run, stats: &StepStats, check: &str) -> Series {
        let StepStats { datacenter, step, tags, .. } = stats;
        if self.naming == Naming::Tags {
            let built_in = [("datacenter", datacenter.as_str()), ("step", step), ("check", check)];
            return self.tagged(run, "hyperscale.checks", &built_in, tags);
        }

        let datacenter = self.unique_name(run, Scope::BuiltIn("datacenter"), datacenter);
        let step = self.unique_name(run, Scope::BuiltIn("step"), step);
        let check = self.unique_name(run, Scope::BuiltIn("check"), check);
        self.below_test(run, &[&datacenter, &step, "checks", &check])
    }

    /// Returns the path for the sum of all steps that have one value of a tag.
    pub(super) fn tag_sum(&mut self, run: &Run, stats: &TagStats) -> Series {
        let datacenter = self.unique_name(run, Scope::BuiltIn("datacenter"), &stats.datacenter);
        let name = self.unique_name(run, Scope::TagNames, &stats.name);
        let value =
            self.unique_name(run, Scope::TagValues { tag: stats.name.clone() }, &stats.value);
        self.below_test(run, &[&datacenter, "tags", &name, &value])
    }

    pub(super) fn custom_metric(&mut self, run: &Run, metric: &SeriesStats) -> Series {
        let name = self.unique_name(run, Scope::Metrics, &metric.name);
        if self.naming == Naming::Tags {
            return self.tagged(run, &format!("hyperscale.metric.{name}"), &[], &metric.tags);
        }

        // All tags form one segment. They cannot contain tabs, so the joined text is unambiguous.
        let pairs: Vec<_> =
            metric.tags.iter().map(|(name, value)| format!("{name}\t{value}")).collect();
        let scope = Scope::TagSets { metric: metric.name.clone() };
        let tag_set = self.unique_name(run, scope, &pairs.join("\t"));
        self.below_test(run, &["metrics", &name, &tag_set])
    }

    fn below_test(&mut self, run: &Run, segments: &[&str]) -> Series {
        let test = self.unique_name(run, Scope::BuiltIn("test"), &run.test);
        Series { path: format!("hyperscale.{test}.{}", segments.join(".")), tags: String::new() }
    }

    /// Returns a Datadog series, which is also tagged with the test and its labels.
    fn tagged(
        &mut self,
        run: &Run,
        path: &str,
        built_in: &[(&'static str, &str)],
        user_tags: &Tags,
    ) -> Series {
        let built_in = [&[("test", run.test.as_str())], built_in].concat();
        let all_tags = dimensions(DATADOG_TAGS, &[], &built_in, &run.labels, user_tags);

        let mut pairs = Vec::new();
        for (index, (name, value)) in all_tags.iter().enumerate() {
            // The built-in tags come first.
            let scope = match built_in.get(index) {
                Some((name, _)) => Scope::BuiltIn(name),
                None => Scope::TagValues { tag: name.clone() },
            };
            pairs.push(format!("{name}:{}", self.unique_name(run, scope, value)));
        }
        Series { path: path.to_owned(), tags: format!("|#{}", pairs.join(",")) }
    }

    /// Converts a name to a path segment or tag value that is unique within its scope.
    fn unique_name(&mut self, run: &Run, scope: Scope, name: &str) -> String {
        let rules = match (self.naming, &scope) {
            (Naming::Tags, Scope::Metrics) => METRIC_NAMES,
            (Naming::Tags, _) => DATADOG_TAGS,
            (Naming::Paths, _) => PATH_SEGMENTS,
        };

        let names =
            self.scopes.entry(scope).or_insert_with_key(|scope| planned_names(run, scope, rules));
        names.assign(name)
    }
}

/// Starts a scope with the names in the plan, so that they are the same in every run.
fn planned_names(run: &Run, scope: &Scope, rules: NamingRules) -> UniqueNames {
    match scope {
        Scope::BuiltIn("step") => UniqueNames::new(rules, &RESERVED_STEP_NAMES, run.steps.keys()),
        Scope::BuiltIn("datacenter") => UniqueNames::new(rules, &[], &run.datacenters),
        Scope::TagValues { tag } => {
            UniqueNames::new(rules, &[], run.steps.values().filter_map(|tags| tags.get(tag)))
        }
        _ => UniqueNames::new(rules, &[], []),
    }
}

fn normalize_like_datadog(tag: &str) -> String {
    let words = tag.split(|c: char| !c.is_alphanumeric() && !"-:./".contains(c));
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join("_").to_lowercase().chars().take(DATADOG_VALUE_CHARS_MAX).collect()
}
