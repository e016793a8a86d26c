//! Jobs whose VUs a client sets.

use hyperscale_api::Directive;
use hyperscale_metrics::{LoadCounts, vu_micros};
use hyperscale_plan::{DIRECTOR_SILENCE_MAX, Director, ScaleLevel};
use hyperscale_wire::StopReason;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn directed_plan(director: Director) -> Plan {
    let mut plan = plan(vec![workflow("a")]);
    plan.workflows[0].load = Load::ConstantVus { vus: 2, duration: 600 * SECOND };
    plan.run.deadline = 3_600 * SECOND;
    plan.set_director(director).unwrap();
    plan
}

impl Rig {
    pub(super) fn run_directed(&mut self, director: Director) -> PartId {
        let part = self.submit(&directed_plan(director));
        self.report(part, 1, 1, WorkflowState::Running);
        part
    }

    pub(super) fn set_vus(&mut self, job: JobId, sequence: u64, vus: u32) -> Reply {
        let directive = Directive { sequence, vus: [("a".to_owned(), vus)].into(), finish: false };
        self.ask(Request::Direct { job, directive }).unwrap()
    }

    fn stop_reason(&self, job: JobId) -> Option<StopReason> {
        self.gate.state().jobs[&job].stop().map(|(reason, _)| reason)
    }

    fn directed_summary(&mut self, job: JobId) -> hyperscale_results::Summary {
        let reply = self.ask(Request::Results { job });
        let Some(Reply::Results(result)) = reply else { panic!("no result: {reply:?}") };
        result.summary.clone()
    }
}

#[test]
fn many_commands_cause_no_events_and_the_newest_survives_a_restart() {
    let mut rig = Rig::new();
    let job = rig.run_directed(Director::Required).job;
    let events = rig.news(job, 0);

    for vus in 1..=1_100_u32 {
        rig.set_vus(job, vus.into(), vus);
    }
    let late = rig.set_vus(job, 7, 0);

    assert!(matches!(late, Reply::Job(_)), "{late:?}");
    assert!(rig.steered().len() >= 1_100, "each command is sent at once");
    assert_eq!(rig.news(job, 0).len(), events.len());
    rig.restart();
    let levels: Vec<_> = rig.gate.state().jobs[&job].steering().amounts.into_values().collect();
    assert_eq!(levels, [ScaleLevel::Directed(1_100)]);
}

#[test]
fn a_command_obeys_the_quota_and_rules_out_scaling() {
    let mut rig = Rig::new();
    rig.gate.config.quota.vus = Some(10);
    let job = rig.run_directed(Director::Optional).job;

    rig.set_vus(job, 1, 10);

    refused(rig.set_vus(job, 2, 11), RequestErrorKind::OverQuota, "--max-vus");
    refused(rig.steer(job, None, &[("a", "1")]), RequestErrorKind::CannotSteer, "directs");
}

#[test]
fn silence_stops_only_a_job_that_needs_its_director() {
    for director in [Director::Optional, Director::Required] {
        let mut rig = Rig::new();
        let part = rig.run_directed(director);
        let attempt = rig.delta(part, 1);

        for sequence in 1..=2 {
            rig.set_vus(part.job, sequence, 3);
            rig.wait(DIRECTOR_SILENCE_MAX - 5 * SECOND);
        }
        assert_eq!(rig.stop_reason(part.job), None);
        rig.wait(10 * SECOND);
        rig.end(part, 2, vec![(attempt, DeltaSeq(1))]);

        let is_lost = director == Director::Required;
        assert_eq!(rig.stop_reason(part.job).is_some(), is_lost);
        assert_eq!(rig.directed_summary(part.job).verdict == Verdict::Inconclusive, is_lost);
    }
}

#[test]
fn a_finished_job_that_never_reported_misses_exactly_the_directed_load() {
    let mut rig = Rig::new();
    let part = rig.run_directed(Director::Optional);

    rig.wait(3 * SECOND);
    rig.set_vus(part.job, 1, 10);
    rig.wait(4 * SECOND);
    let directive = Directive { sequence: 2, finish: true, ..Directive::default() };
    rig.ask(Request::Direct { job: part.job, directive });
    rig.end(part, 2, Vec::new());

    assert_eq!(rig.stop_reason(part.job), Some(StopReason::Finished));
    let summary = rig.directed_summary(part.job);
    assert_eq!((summary.account[0].planned, summary.account[0].missing), (46.0, 46.0));
    let shape = summary.account[0].shape.unwrap();
    assert_eq!((shape.peak, shape.duration_ms), (10.0, Some(7_000)));
}

#[test]
fn vus_that_finish_after_the_directors_end_are_not_planned_load() {
    let mut rig = Rig::new();
    let part = rig.run_directed(Director::Optional);
    let mut delta = rig.delta_with_request(part, 1, 0);
    // Two VUs run for seven seconds, and then hang for four more.
    let vu_time = vu_micros(2, 11 * SECOND);
    delta.stats.load = Some(LoadCounts { due: vu_time, vu_time, ..LoadCounts::default() });

    rig.set_vus(part.job, 1, 2);
    rig.wait(7 * SECOND);
    let directive = Directive { sequence: 2, finish: true, ..Directive::default() };
    rig.ask(Request::Direct { job: part.job, directive });
    rig.wait(4 * SECOND);
    rig.message(batch_of(&delta));
    rig.end(part, 2, vec![(delta.attempt, DeltaSeq(1))]);

    let account = &rig.directed_summary(part.job).account[0];
    assert_eq!((account.planned, account.done, account.missing), (14.0, 14.0, 0.0));
}

#[test]
fn the_result_of_a_job_without_commands_has_an_ordinary_plan() {
    let mut rig = Rig::new();
    let part = rig.run_directed(Director::Optional);

    rig.end(part, 2, Vec::new());

    let plan = &rig.gate.results[&part.job].plan;
    assert!(!plan.is_directed() && plan.needs.is_empty(), "{plan:?}");
}
