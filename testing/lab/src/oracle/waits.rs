//! Finds the load that the first workflow has lost in stalls, refused logins, and refused tokens.

use std::collections::{BTreeMap, BTreeSet};

use super::span::{Span, percentile};
use crate::case::{Case, Language, OAuth, Time, Workflow, paths};
use crate::log::{Entry, Log};

/// An attempt is overdue if it takes this many seconds, and this multiple of its usual time.
const OVERDUE_SECONDS: f64 = 1.8;
const OVERDUE_FACTOR: f64 = 4.0;
/// Far above the default of `max_missing`, because the log only estimates the lost load.
const CLEARLY_MISSING: f64 = 0.2;

/// A fraction of the looping VUs that waits for a time.
#[derive(Clone, Copy)]
struct Stall {
    vus: f64,
    seconds: f64,
}

/// The manual's stall is about 2 s in which most VUs wait. These lie on both sides of it.
const SURE_STALL: Stall = Stall { vus: 0.75, seconds: 2.5 };
const POSSIBLE_STALL: Stall = Stall { vus: 0.5, seconds: 1.5 };

pub(super) struct Waits<'a> {
    case: &'a Case,
    log: &'a Log,
    main: &'a Workflow,
    /// The attempts of the workflow's steps.
    pages: Vec<&'a Entry>,
    overdue: Vec<&'a Entry>,
}

impl<'a> Waits<'a> {
    pub(super) fn new(case: &'a Case, log: &'a Log) -> Self {
        let main = case.test.main();
        let pages: Vec<&Entry> = log.load().filter(|entry| main.has_step(&entry.path)).collect();

        let mut overdue = Vec::new();
        let steps = main.steps.iter().map(|step| step.name.as_str());
        for path in steps.chain([paths::LOGIN, paths::TOKEN]) {
            let limit = OVERDUE_SECONDS.max(OVERDUE_FACTOR * usual_time(case, log, path, &pages));
            overdue.extend(log.of(path).filter(|entry| entry.seconds() > limit));
        }
        Self { case, log, main, pages, overdue }
    }

    /// A step without a token can fail or wait without reaching the target. The log is then only a
    /// lower bound.
    pub(super) fn is_log_complete(&self) -> bool {
        let mut credentials = self.log.of(paths::TOKEN).chain(self.log.of(paths::LOGIN));
        !credentials.any(Entry::is_refused)
            && self.overdue_tokens().next().is_none()
            && self.pages.iter().all(|page| page.status != Some(401))
    }

    pub(super) fn is_all_overdue_answered(&self) -> bool {
        !self.overdue.iter().any(|entry| entry.is_unanswered())
    }

    pub(super) fn may_be_stalled(&self) -> bool {
        !self.stalls(POSSIBLE_STALL).is_empty()
    }

    pub(super) fn is_clearly_stalled(&self) -> bool {
        let stalled: f64 =
            self.stalls(SURE_STALL).into_iter().map(|it| self.fraction_of_test(it)).sum();
        SURE_STALL.vus * stalled > CLEARLY_MISSING
    }

    pub(super) fn is_load_clearly_missing(&self) -> bool {
        self.is_clearly_stalled()
            || self.refused_fraction() > CLEARLY_MISSING
            || self.locked_out_fraction() > CLEARLY_MISSING
    }

    /// A request that has waited for a token may have been due long before its `arrival`.
    pub(super) fn earliest_due(&self, arrival: f64, slack: f64) -> f64 {
        let just_ended =
            self.overdue_tokens().filter(|token| (token.end..token.end + slack).contains(&arrival));
        just_ended.map(|token| token.arrival).fold(arrival, f64::min)
    }

    /// VUs that wait for a shared token send nothing, so only their silence shows in the log.
    pub(super) fn shared_token_waits(&self) -> Vec<Span> {
        let silence = |token: &Entry| {
            let earlier = self.pages.iter().map(|page| page.arrival).filter(|at| *at < token.end);
            Span::new(earlier.fold(token.arrival, f64::max), token.end)
        };
        self.overdue_tokens()
            .filter(|token| token.vu == OAuth::SHARED_CLIENT)
            .map(silence)
            .collect()
    }

    fn overdue_tokens(&self) -> impl Iterator<Item = &'a Entry> {
        self.overdue.iter().copied().filter(|entry| entry.path == paths::TOKEN)
    }

    fn stalls(&self, stall: Stall) -> Vec<Span> {
        if !self.main.load.is_looping() {
            return Vec::new();
        }

        let waits = self.waits_of_vus();
        let mut edges: Vec<f64> = waits.iter().flat_map(|wait| [wait.low, wait.high]).collect();
        edges.sort_by(f64::total_cmp);
        let is_stalled = |period: &Span| {
            let waiting =
                waits.iter().filter(|wait| wait.low <= period.low && period.high <= wait.high);
            waiting.count() as f64 >= stall.vus * f64::from(self.main.load.peak())
        };

        let periods = edges.array_windows().map(|[start, end]| Span::new(*start, *end));
        (Span::merge(periods.filter(is_stalled), 0.0).into_iter())
            .map(|period| Span::new(period.low, period.high.min(self.main.load.duration())))
            .filter(|period| period.length() >= stall.seconds)
            .collect()
    }

    /// The periods in which single VUs have waited. Those of one VU do not overlap.
    fn waits_of_vus(&self) -> Vec<Span> {
        let mut by_vu: BTreeMap<&str, Vec<Span>> = BTreeMap::new();
        for entry in self.overdue.iter().filter(|entry| entry.vu != OAuth::SHARED_CLIENT) {
            by_vu.entry(&entry.vu).or_default().push(Span::new(entry.arrival, entry.end));
        }

        for wait in self.shared_token_waits() {
            let mut last_ends: BTreeMap<&str, f64> = BTreeMap::new();
            for page in &self.pages {
                let last_end = last_ends.entry(&page.vu).or_default();
                if page.end < wait.high {
                    *last_end = page.end;
                }
            }
            for (vu, last_end) in last_ends {
                let blocked_since = wait.low.max(last_end + self.main.think_time());
                let blocked =
                    (blocked_since < wait.high).then_some(Span::new(blocked_since, wait.high));
                by_vu.entry(vu).or_default().extend(blocked);
            }
        }
        by_vu.into_values().flat_map(|waits| Span::merge(waits, 0.0)).collect()
    }

    fn refused_fraction(&self) -> f64 {
        // A k6 script has no setup for a VU, so its login is a request like any other.
        if self.case.language == Language::K6 {
            return 0.0;
        }

        let vus_with = |matches: fn(&Entry) -> bool| -> BTreeSet<&String> {
            self.log
                .of(paths::LOGIN)
                .filter(|login| matches(login))
                .map(|login| &login.vu)
                .collect()
        };
        let admitted = vus_with(Entry::is_success);
        let refused = vus_with(Entry::is_refused).difference(&admitted).count();
        if self.main.load.is_rate() {
            // The admitted VUs can take over the iterations of the others.
            return f64::from(refused > 0 && admitted.is_empty());
        }
        refused as f64 / f64::from(self.main.load.peak())
    }

    /// The last part of the test, if tokens were refused in it and no page was requested.
    fn locked_out_fraction(&self) -> f64 {
        let last_page = self.pages.iter().map(|page| page.end).fold(0.0, f64::max);
        if !self.log.of(paths::TOKEN).any(|token| token.is_refused() && token.arrival > last_page) {
            return 0.0;
        }
        self.fraction_of_test(Span::new(
            last_page + self.main.think_time(),
            self.main.load.duration(),
        ))
    }

    fn fraction_of_test(&self, period: Span) -> f64 {
        let after_warmup = Span::new(period.low.max(self.case.test.warmup), period.high);
        after_warmup.length() / self.main.load.duration()
    }
}

/// The lower quartile of a path's times, which a freeze does not move.
fn usual_time(case: &Case, log: &Log, path: &str, pages: &[&Entry]) -> f64 {
    // A long poll may return at once, but its client expects the longest time.
    if let Some(Time::Uniform(_, longest)) = case.target.latency_of.get(path).map(|own| own.usual) {
        return longest;
    }

    let mut answered: Vec<&Entry> = log.of(path).filter(|entry| !entry.is_unanswered()).collect();
    if answered.len() < 2 {
        // A single response could be the overdue one, so all pages have to show what is usual.
        answered = pages.iter().copied().filter(|page| !page.is_unanswered()).collect();
    }
    percentile(answered.into_iter().map(Entry::seconds), 25.0).unwrap_or(0.0)
}
