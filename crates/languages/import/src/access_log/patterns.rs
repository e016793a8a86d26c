//! Groups the URLs of a log into patterns such as `GET /items/:id`, each of which becomes a step.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hyperscale_model::SplitMix;

use super::entry::LoggedRequest;
use crate::names::path_pattern;
use crate::request::Request;

/// Maximum number of patterns with a step of their own. All others share one step for each method.
const STEPS_MAX: usize = 30;
/// Maximum number of distinct patterns that are counted while the log is read.
const PATTERNS_MAX: usize = 2_000;
/// Maximum number of URLs in the sample of a pattern.
const SAMPLE_MAX: usize = 1_000;
const OTHER_PATHS: &str = "other paths";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    method: String,
    /// The path, with `:id` for the segments that look like IDs.
    pub(super) path: String,
}

impl Pattern {
    pub(super) fn of(request: &LoggedRequest) -> Self {
        Self { method: request.method.clone(), path: path_pattern(&request.target) }
    }

    /// Returns the pattern that takes this one's requests if it is too rare for its own step.
    pub(super) fn catch_all(&self) -> Self {
        Self { method: self.method.clone(), path: OTHER_PATHS.to_owned() }
    }

    /// Returns the request of the pattern's step, which has no URL yet.
    pub(super) fn request(&self) -> Request {
        let mut request = Request::new(&self.path, &self.method);
        request.name = format!("{} {}", self.method, self.path);
        request
    }
}

/// The requests that match a pattern.
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) count: usize,
    /// A random sample of their URLs. It keeps duplicates, so that frequent URLs stay frequent.
    pub(super) sample: Vec<String>,
}

impl Traffic {
    /// Gives each URL the same chance to be in the sample (Vitter's algorithm R).
    fn add(&mut self, url: &str, random: &mut SplitMix) {
        self.count += 1;
        let slot = usize::try_from(random.below(self.count as u64)).unwrap_or(usize::MAX);

        if self.sample.len() < SAMPLE_MAX {
            self.sample.push(url.to_owned());
        } else if let Some(replaced) = self.sample.get_mut(slot) {
            url.clone_into(replaced);
        }
    }
}

pub(super) struct PatternCounter {
    traffic: BTreeMap<Pattern, Traffic>,
    /// Its seed is fixed, so that a log always gives the same test.
    random: SplitMix,
}

impl PatternCounter {
    pub(super) const fn new() -> Self {
        Self { traffic: BTreeMap::new(), random: SplitMix::new(0) }
    }

    pub(super) fn add(&mut self, request: &LoggedRequest) {
        let mut pattern = Pattern::of(request);
        if self.traffic.len() >= PATTERNS_MAX && !self.traffic.contains_key(&pattern) {
            pattern = pattern.catch_all();
        }
        self.traffic.entry(pattern).or_default().add(&request.target, &mut self.random);
    }

    /// Returns the patterns that get a step: the most frequent ones, and then the catch-alls.
    pub(super) fn into_patterns(mut self) -> Vec<(Pattern, Traffic)> {
        let mut patterns: Vec<(Pattern, Traffic)> = self.traffic.into_iter().collect();
        patterns.sort_by_key(|(pattern, traffic)| {
            (pattern.path == OTHER_PATHS, Reverse(traffic.count))
        });
        let specific = patterns.partition_point(|(pattern, _)| pattern.path != OTHER_PATHS);

        let mut catch_alls = BTreeMap::<Pattern, Traffic>::new();
        for (pattern, traffic) in patterns.split_off(specific.min(STEPS_MAX)) {
            let merged = catch_alls.entry(pattern.catch_all()).or_default();
            // Repeating the sample gives the pattern its real weight in the merged sample.
            for url in traffic.sample.iter().cycle().take(traffic.count) {
                merged.add(url, &mut self.random);
            }
        }

        patterns.extend(catch_alls);
        patterns
    }
}
