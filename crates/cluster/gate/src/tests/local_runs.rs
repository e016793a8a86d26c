//! The work that the gate of a local run leaves out.

use super::*;

fn default_config() -> GateConfig {
    GateConfig::new(GATE, Incarnation(1), WallTime(1_000), [7; 32])
}

/// A running job with a progress period of 3 s, and a pending watcher that has all its events.
fn watched_job(charts: Option<crate::ChartCursor>) -> (Rig, JobId) {
    let progress_period = Some(Duration::from_secs(3));
    let mut rig = Rig::with(GateConfig { progress_period, ..default_config() });
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);

    let job = part.job;
    let first = rig.ask(Request::Watch { job, after: 0, charts: None });
    let Some(Reply::JobUpdate { events, .. }) = first else { panic!("no update: {first:?}") };
    let after = events.last().unwrap().id;
    assert!(rig.ask(Request::Watch { job, after, charts }).is_none());
    (rig, job)
}

fn has_update(rig: &Rig) -> bool {
    rig.replies.iter().any(|reply| matches!(reply, Reply::JobUpdate { .. }))
}

#[test]
fn progress_waits_for_the_next_period() {
    let (mut rig, _) = watched_job(None);

    rig.wait(Duration::from_millis(2_500));
    let was_early = has_update(&rig);
    rig.wait(Duration::from_secs(1));

    assert!(!was_early);
    assert!(has_update(&rig));
}

#[test]
fn an_event_does_not_wait_for_the_progress_period() {
    let (mut rig, job) = watched_job(None);

    rig.gate.add_job_event(rig.now, job, "note", "deployed".to_owned());
    rig.wait(Duration::from_millis(500));

    assert!(has_update(&rig));
}

#[test]
fn charts_do_not_wait_for_the_progress_period() {
    let (mut rig, _) = watched_job(Some(crate::ChartCursor::default()));

    rig.wait(Duration::from_millis(500));

    assert!(has_update(&rig));
}

#[test]
fn a_gate_without_checkpoints_still_acknowledges_metrics() {
    let mut rig = Rig::with(GateConfig { stores_checkpoints: false, ..default_config() });
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);

    rig.delta(part, 1);
    rig.wait(Duration::from_secs(2));

    let is_acknowledgment = |sent: &Message| crate::tests::acknowledges_first_delta(sent);
    assert!(rig.sent.iter().any(is_acknowledgment));
    assert!(rig.checkpoints.is_empty());
}
