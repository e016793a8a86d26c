//! Thresholds that look at a part of a long test: those with `every`, and those with `abort`.

use std::ops::Range;

use hyperscale_results::Summary;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const REQUESTS_PER_SECOND: u64 = 20;

fn error_rate_below(limit: f64) -> Threshold {
    Threshold::of(BuiltIn::Failed, Aggregate::Share, Comparison::Less, limit, "limit")
}

/// A job whose target fails as its test says.
struct Soak {
    rig: Rig,
    part: PartId,
    attempt: Option<AttemptId>,
    seconds: u64,
}

impl Soak {
    fn start(threshold: Threshold, seconds: u32) -> Self {
        let mut plan = plan(vec![workflow("a")]);
        plan.workflows[0].load = Load::ConstantVus { vus: 1, duration: SECOND * seconds };
        plan.thresholds = vec![threshold];

        let mut rig = Rig::new();
        let part = rig.submit(&plan);
        rig.report(part, 1, 1, WorkflowState::Running);
        Self { rig, part, attempt: None, seconds: 0 }
    }

    /// Lets time pass, with this many failures in each second.
    fn run(&mut self, seconds: u64, failures: u64) {
        for window in self.seconds..self.seconds + seconds {
            self.rig.wait(SECOND);
            let mut delta = self.requests(window, Outcome::Ok, failures..REQUESTS_PER_SECOND);
            delta
                .stats
                .stats
                .merge(&self.requests(window, Outcome::Reset, 0..failures).stats.stats);
            self.attempt = Some(delta.attempt);
            self.rig.message(batch_of(&delta));
        }
        self.seconds += seconds;
    }

    fn requests(&mut self, window: u64, outcome: Outcome, requests: Range<u64>) -> Delta {
        self.rig.outcome = outcome;
        let mut delta = self.rig.delta_with_request(self.part, window + 1, window);
        let one = std::mem::take(&mut delta.stats.stats);
        requests.for_each(|_| delta.stats.stats.merge(&one));
        delta
    }

    fn is_stopping(&self) -> bool {
        self.rig.gate.state().jobs[&self.part.job].is_stopping()
    }

    fn finish(mut self) -> Summary {
        self.rig.ends = Duration::from_secs(self.seconds);
        self.rig.end(self.part, 2, vec![(self.attempt.unwrap(), DeltaSeq(self.seconds))]);
        self.rig.gate.results[&self.part.job].summary.clone()
    }
}

#[test]
fn every_finds_the_bad_minutes_that_the_whole_test_hides() {
    let result = |every| {
        let mut soak = Soak::start(Threshold { every, ..error_rate_below(0.05) }, 600);
        for (seconds, failures) in [(120, 0), (60, 2), (240, 0), (30, 8), (150, 0)] {
            soak.run(seconds, failures);
        }
        soak.finish().thresholds.remove(0)
    };

    let [whole, each_minute] = [None, Some(SECOND * 60)].map(result);

    let periods: Vec<_> =
        each_minute.failed_periods.iter().map(|period| (period.from_ms, period.to_ms)).collect();
    assert_eq!((whole.passed, each_minute.passed), (true, false));
    assert_eq!(periods, [(120_000, 180_000), (420_000, 480_000)]);
    assert_eq!(each_minute.value, Some(0.2));
}

#[test]
fn every_covers_the_end_of_a_test_that_is_no_multiple_of_the_period() {
    let mut soak =
        Soak::start(Threshold { every: Some(SECOND * 60), ..error_rate_below(0.05) }, 150);
    soak.run(135, 0);
    soak.run(15, 6);

    let threshold = soak.finish().thresholds.remove(0);

    assert_eq!(
        threshold.failed_periods.iter().map(|period| period.to_ms).collect::<Vec<_>>(),
        [150_000]
    );
}

#[test]
fn abort_notices_an_outage_after_a_healthy_hour_but_ignores_a_blip() {
    let mut soak = Soak::start(Threshold { abort: true, ..error_rate_below(0.05) }, 7_200);
    soak.run(3_500, 0);
    soak.run(2, REQUESTS_PER_SECOND);
    soak.run(100, 0);
    assert!(!soak.is_stopping());

    soak.run(20, REQUESTS_PER_SECOND);

    assert!(soak.is_stopping());
}
