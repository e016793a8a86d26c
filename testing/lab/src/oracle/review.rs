//! The rules that were checked in one run, and their violations.

use std::fmt::{Debug, Display};

use super::span::Span;

/// A guarantee. Its name begins with the part of the product that gives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    pub name: &'static str,
    /// The percentage of its checks that may fail, if the guarantee is statistical.
    pub allowed_percent: u32,
}

impl Rule {
    pub(crate) const fn strict(name: &'static str) -> Self {
        Self { name, allowed_percent: 0 }
    }

    pub(super) const fn statistical(name: &'static str, allowed_percent: u32) -> Self {
        Self { name, allowed_percent }
    }
}

/// One application of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    pub rule: Rule,
    /// What was reported, and what the log shows instead.
    pub violation: Option<String>,
}

/// All checks of one run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Review {
    pub checks: Vec<Check>,
}

impl Review {
    /// Each violated rule, with its description.
    pub fn violations(&self) -> impl Iterator<Item = (Rule, &str)> {
        self.checks.iter().filter_map(|check| Some((check.rule, check.violation.as_deref()?)))
    }

    pub(crate) fn expect(&mut self, rule: Rule, is_true: bool, describe: impl FnOnce() -> String) {
        self.checks.push(Check { rule, violation: (!is_true).then(describe) });
    }

    pub(super) fn expect_equal<T: PartialEq + Debug>(
        &mut self,
        rule: Rule,
        subject: impl Display,
        reported: T,
        logged: T,
    ) {
        self.expect(rule, reported == logged, || {
            format!("{subject}: reported {reported:?}, but the log has {logged:?}")
        });
    }

    pub(super) fn expect_within(
        &mut self,
        rule: Rule,
        subject: impl Display,
        reported: f64,
        logged: Span,
    ) {
        self.expect(rule, logged.contains(reported), || {
            format!("{subject}: reported {reported:.3}, but the log allows {logged}")
        });
    }
}
