//! Runs many cases, and counts the checks and violations of each rule.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::case::Case;
use crate::error::LabError;
use crate::observation::Observation;
use crate::oracle::{Review, Rule, review};

const HAS_RESULT: Rule = Rule::strict("run: it ends with a result");
/// The violations of one rule in one case that are shown.
const SHOWN_MAX: usize = 3;

/// Runs a case, and reviews what it has shown. An error or a panic is a violation too.
pub fn examine(run: impl FnOnce() -> Result<(Case, Observation), LabError>) -> Review {
    let reviewed = catch_unwind(AssertUnwindSafe(|| {
        run().map(|(case, observation)| review(&case, &observation))
    }));
    let outcome = reviewed.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        Err(LabError::Panic(text.or(panic.downcast_ref().copied()).unwrap_or("").to_owned()))
    });

    outcome.unwrap_or_else(|error| {
        let mut review = Review::default();
        review.expect(HAS_RESULT, false, || error.to_string());
        review
    })
}

/// The checks of many cases, by their rule.
#[derive(Debug, Default)]
pub struct Tally {
    cases: usize,
    rules: BTreeMap<Rule, RuleTally>,
}

#[derive(Debug, Default)]
struct RuleTally {
    checks: usize,
    /// The descriptions of the violations, by the name of their case.
    violations: BTreeMap<String, Vec<String>>,
}

impl Tally {
    /// Reviews all items, `at_once` at a time. The result does not depend on their order.
    pub fn of<T: fmt::Display + Sync>(
        items: &[T],
        at_once: usize,
        review_of: impl Fn(&T) -> Review + Sync,
    ) -> Self {
        let next = AtomicUsize::new(0);
        let (sender, reviews) = std::sync::mpsc::sync_channel(at_once);
        let mut tally = Self::default();

        std::thread::scope(|scope| {
            for sender in vec![sender; at_once] {
                let (next, review_of) = (&next, &review_of);
                scope.spawn(move || {
                    while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed))
                        && sender.send((item, review_of(item))).is_ok()
                    {}
                });
            }
            for (item, review) in reviews {
                tally.add(&item.to_string(), review);
            }
        });
        tally
    }

    /// Whether any case has run, and each rule was violated no more often than it allows.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        self.cases > 0 && self.rules.iter().all(|(rule, tally)| tally.has_passed(*rule))
    }

    fn add(&mut self, name: &str, review: Review) {
        self.cases += 1;
        for check in review.checks {
            let tally = self.rules.entry(check.rule).or_default();
            tally.checks += 1;
            if let Some(violation) = check.violation {
                tally.violations.entry(name.to_owned()).or_default().push(violation);
            }
        }
    }
}

impl RuleTally {
    fn violation_count(&self) -> usize {
        self.violations.values().map(Vec::len).sum()
    }

    /// A few cases cannot show a rate, so a statistical rule may always be violated in one case.
    fn has_passed(&self, rule: Rule) -> bool {
        let allowed = self.checks * rule.allowed_percent as usize / 100;
        self.violation_count() <= allowed
            || (rule.allowed_percent > 0 && self.violations.len() == 1)
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (rule, tally) in self.rules.iter().filter(|(_, tally)| !tally.violations.is_empty()) {
            writeln!(f, "{}", rule.name)?;
            for (case, violations) in &tally.violations {
                for violation in violations.iter().take(SHOWN_MAX) {
                    writeln!(f, "  {case}: {violation}")?;
                }
            }
            writeln!(f)?;
        }

        writeln!(f, "  checks  violated  allowed  rule")?;
        for (rule, tally) in &self.rules {
            let mark = if tally.has_passed(*rule) { "" } else { "  FAILED" };
            let Rule { name, allowed_percent } = rule;
            writeln!(
                f,
                "{:8}  {:8}  {allowed_percent:6}%  {name}{mark}",
                tally.checks,
                tally.violation_count()
            )?;
        }
        write!(f, "{} cases: {}", self.cases, if self.has_passed() { "passed" } else { "FAILED" })
    }
}
