//! Compares the answers to a spike and to a soak with the log.

use super::limit::TIME_TOLERANCE;
use super::outputs::{Evidence, Spike};
use super::review::{Review, Rule};
use super::span::Span;
use super::stages::may_have_failed;
use crate::log::Entry;

const SHAPE: Rule = Rule::strict("answer: a spike has a recovery instead of a limit");
const RECOVERY: Rule = Rule::statistical("answer: the target was normal from its recovery on", 1);
const LOST: Rule = Rule::statistical("answer: a spike has lost the requests of the log", 1);
const SOAK: Rule = Rule::statistical("answer: a soak is worse at its end if a fault lasts", 1);

/// A steady load of this length is a soak.
const SOAK_SECONDS: f64 = 100.0;
/// A request is clearly slow from this multiple of the median of a healthy target.
const SLOW_FACTOR: f64 = 2.5;
/// Fewer bad requests need not be an incident.
const BAD_REQUESTS_MIN: usize = 10;

pub(super) fn check(evidence: &Evidence<'_>, review: &mut Review) {
    let Evidence { case, summary, .. } = evidence;
    let load = &case.test.main().load;
    let Some(profile) = load.profile() else { return };

    let is_spike = !profile.is_constant()
        && profile
            .stages
            .last()
            .is_some_and(|last| last.to == profile.start && last.seconds >= 10.0);
    let is_right = summary.spike.is_some() == is_spike && !(is_spike && summary.ramp.is_some());
    review.expect(SHAPE, is_right, || {
        format!("{:?} and {:?} for {profile:?}", summary.spike, summary.ramp)
    });
    if let Some(spike) = &summary.spike {
        check_spike(evidence, spike, review);
    }

    if profile.is_constant() && load.duration() >= SOAK_SECONDS {
        let faults = &case.target.faults;
        let is_worse = faults.iter().any(|fault| fault.until.is_none());
        if faults.iter().all(|fault| {
            fault.period.is_none() && fault.until.is_none_or(|until| until < 0.8 * load.duration())
        }) {
            let is_slow_start = faults.iter().any(|fault| fault.since < 0.2 * load.duration());
            let is_right = summary
                .soak
                .as_ref()
                .is_some_and(|soak| soak.is_worse == is_worse || (is_worse && is_slow_start));
            review.expect(SOAK, is_right, || format!("{:?} for {faults:?}", summary.soak));
        }
    }
}

fn check_spike(evidence: &Evidence<'_>, spike: &Spike, review: &mut Review) {
    let Evidence { case, log, .. } = evidence;
    let slow_from = SLOW_FACTOR * case.target.latency.usual.median();
    let is_bad = |entry: &&Entry| entry.is_refused() || entry.seconds() > slow_from;
    let bad_within = |period: Span| {
        log.load().filter(|entry| period.contains(entry.arrival)).filter(is_bad).count()
    };

    let start = evidence.log_time(spike.from_ms);
    let end = evidence.log_time(spike.to_ms + spike.recovery_ms.unwrap_or(0.0));
    let duration = case.test.main().load.duration();
    let is_true = match &*spike.outcome {
        "not_recovered" => {
            bad_within(Span::new(duration - TIME_TOLERANCE, duration)) > 0
                || log.load().any(Entry::is_unanswered)
        }
        "recovered" => {
            let is_late = spike.recovery_ms > Some(0.0)
                && bad_within(Span::new(end - 3.0 * TIME_TOLERANCE, end)) == 0;
            !is_late
                && (bad_within(Span::new(end + 1.0, end + 1.0 + TIME_TOLERANCE)) < BAD_REQUESTS_MIN
                    || has_later_fault(evidence, end))
        }
        _ => bad_within(Span::new(start, end)) < BAD_REQUESTS_MIN.max(log.load().count() / 20),
    };
    review.expect(RECOVERY, is_true, || format!("{spike:?} for {:?}", case.target));

    let end = if spike.outcome == "not_recovered" { f64::INFINITY } else { end };
    let lost_within = |margin: f64, is_lost: &dyn Fn(&Entry) -> bool| {
        log.load()
            .filter(|entry| {
                (start - margin..end + margin).contains(&entry.arrival) && is_lost(entry)
            })
            .count() as f64
    };
    let logged = Span::new(
        lost_within(-1.0, &Entry::is_refused),
        lost_within(1.0, &|entry| may_have_failed(case, entry)),
    );
    review.expect_within(LOST, format_args!("{spike:?}"), spike.lost, logged);
}

/// Whether a fault begins after a time, and so is an incident of its own.
fn has_later_fault(evidence: &Evidence<'_>, time: f64) -> bool {
    evidence.case.target.faults.iter().any(|fault| fault.since > time || fault.period.is_some())
}
