//! Deadlines of jobs, and temporarily silent datacenters.

use hyperscale_plan::BestEffort;
use hyperscale_wire::{GateToGate, GateToManager, ManagerToGate, Message, StopReason};

use super::*;

const LIMIT: u64 = 20;

/// A job with a deadline of 20 s that runs in both datacenters.
fn limited(cluster: &mut Cluster) -> JobId {
    let mut plan = both();
    plan.run.deadline = Duration::from_secs(LIMIT);
    let id = cluster.submit(A, "k", &plan);
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    cluster.report(part(job, 1), 1, WorkflowState::Running);
    cluster.wait(1);
    cluster.sent.clear();
    job
}

/// Takes the stop commands for a timeout: datacenter and fencing token.
fn stopped(cluster: &mut Cluster) -> BTreeSet<(NodeId, Fence)> {
    let told = std::mem::take(&mut cluster.sent).into_iter();
    let stops = told.filter_map(|(_, to, message)| match message {
        Message::GateToManager(GateToManager::StopPart {
            fence,
            reason: StopReason::TimedOut,
            ..
        }) => Some((to, fence)),
        _ => None,
    });
    stops.collect()
}

fn until(cluster: &mut Cluster, second: u64) {
    let now = cluster.now.as_nanos() / 1_000_000_000;
    cluster.wait(second - now);
}

#[test]
fn tmo_01_a_job_over_its_limit_is_stopped_everywhere() {
    let mut cluster = Cluster::new();
    let job = limited(&mut cluster);
    let attempts = [0, 1].map(|index| cluster.delta(part(job, index), 1));
    until(&mut cluster, LIMIT - 1);
    assert_eq!(stopped(&mut cluster), [].into(), "its time is not over");

    // No datacenter reports the timeout, so the owner enforces it.
    until(&mut cluster, LIMIT + 15);
    let fence = cluster.fence(job);
    assert_eq!(stopped(&mut cluster), [(EU, fence), (US, fence)].into());
    for (index, attempt) in [0, 1].into_iter().zip(attempts) {
        let counted = vec![(attempt, DeltaSeq(1))];
        cluster.end_as(part(job, index), 2, counted, EndStatus::TimedOut);
    }
    until(&mut cluster, LIMIT + 30);

    let ended = cluster.gates[&A].state().jobs[&job].ended.clone().unwrap();
    assert_eq!((ended.status, ended.partial), (EndStatus::TimedOut, false));
    let result = cluster.result(A, job);
    assert_eq!(result.summary.totals.iterations, 6, "what was done until then is kept");
    cluster.sent.clear();
    cluster.wait(30);
    assert_eq!(stopped(&mut cluster), [].into(), "an ended job has no limit");
}

#[test]
fn tmo_01_a_job_of_one_datacenter_is_left_to_its_leader() {
    let mut cluster = Cluster::new();
    let mut plan = plan(vec![workflow("a")]);
    plan.run.deadline = Duration::from_secs(LIMIT);
    let id = cluster.submit(A, "k", &plan);
    let job = cluster.accepted(id);
    let (manager, fence) = (cluster.offers(job)[0].1, cluster.fence(job));
    let part = part(job, 0);
    cluster.manager_sends(
        manager,
        Message::ManagerToGate(ManagerToGate::PartAccepted { part, fence }),
    );
    cluster.wait(1);
    cluster.report(part, 1, WorkflowState::Running);

    until(&mut cluster, LIMIT + 20);
    assert_eq!(stopped(&mut cluster), [].into(), "it decides alone");
    cluster.end_as(part, 2, Vec::new(), EndStatus::TimedOut);
    cluster.wait(2);

    let ended = cluster.gates[&A].state().jobs[&job].ended.clone().unwrap();
    assert_eq!(ended.status, EndStatus::TimedOut);
}

#[test]
fn tmo_03_a_timeout_in_one_datacenter_stops_all_even_after_a_takeover() {
    let mut cluster = Cluster::new();
    let job = limited(&mut cluster);
    until(&mut cluster, LIMIT);
    let (first, before) = (cluster.owner(job), cluster.fence(job));

    cluster.end_as(part(job, 0), 2, Vec::new(), EndStatus::TimedOut);
    assert_eq!(stopped(&mut cluster), [(US, before)].into(), "the other one, at once");

    // The stop is lost and the owner crashes: the next one repeats it with its own fencing token.
    cluster.kill(first);
    cluster.wait(4);
    let after = cluster.fence(job);
    assert!(after > before);
    stopped(&mut cluster);
    cluster.manager_sends(
        US,
        Message::ManagerToGate(ManagerToGate::PartAccepted { part: part(job, 1), fence: after }),
    );
    cluster.wait(3);
    assert_eq!(stopped(&mut cluster), [(US, after)].into());

    // An outdated report changes nothing.
    cluster.report(part(job, 1), 1, WorkflowState::Waiting);
    cluster.end_as(part(job, 1), 3, Vec::new(), EndStatus::TimedOut);
    cluster.wait(2);
    let any = cluster.gates.values().next().unwrap();
    let ended = any.state().jobs[&job].ended.clone().unwrap();
    assert_eq!(ended.status, EndStatus::TimedOut);
}

/// A best-effort job with a deadline of 30 s. The first datacenter has ended with 3 iterations, and
/// the second is still running.
fn with_best_effort(cluster: &mut Cluster, min_datacenters: u16) -> JobId {
    let mut plan = both();
    let deadline = Duration::from_secs(30);
    plan.run.best_effort = Some(BestEffort { min_datacenters, deadline });
    let id = cluster.submit(A, "k", &plan);
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    cluster.report(part(job, 1), 1, WorkflowState::Running);
    let attempt = cluster.delta(part(job, 0), 1);
    cluster.wait(2);
    cluster.end(part(job, 0), 2, vec![(attempt, DeltaSeq(1))]);
    job
}

fn ended(cluster: &Cluster, job: JobId) -> Option<crate::state::JobEnd> {
    cluster.gates.values().next().unwrap().state().jobs[&job].ended.clone()
}

#[test]
fn res_11_best_effort_ends_with_partial_results_and_ignores_late_ones() {
    let mut cluster = Cluster::new();
    let job = with_best_effort(&mut cluster, 1);
    cluster.answering.remove(&US);
    cluster.wait(30);
    assert_eq!(ended(&cluster, job), None, "the other one has its time");

    cluster.wait(8);
    let end = ended(&cluster, job).expect("the job exceeded its deadline");
    assert_eq!((end.status, end.partial), (EndStatus::Completed, true), "and the result says so");
    assert_eq!(cluster.result(A, job).summary.totals.iterations, 3);

    // The second datacenter returns: it is stopped, and its metrics are ignored.
    cluster.sent.clear();
    cluster.delta(part(job, 1), 1);
    cluster.report(part(job, 1), 2, WorkflowState::Running);
    cluster.wait(2);
    let is_stop = |message: &Message| {
        *message == Message::GateToManager(GateToManager::OrphanPart { part: part(job, 1) })
    };
    assert!(cluster.sent.iter().any(|(_, to, message)| *to == US && is_stop(message)));
    cluster.end(part(job, 1), 3, Vec::new());
    assert_eq!(cluster.result(A, job).summary.totals.iterations, 3);
}

#[test]
fn res_11_best_effort_keeps_a_datacenter_that_responds() {
    let mut cluster = Cluster::new();
    let job = with_best_effort(&mut cluster, 1);

    cluster.wait(50);
    cluster.end(part(job, 1), 2, Vec::new());
    cluster.wait(2);

    assert_eq!(ended(&cluster, job).map(|end| end.partial), Some(false));
}

#[test]
fn res_11_the_deadline_of_best_effort_begins_again_with_each_silence() {
    let mut cluster = Cluster::new();
    let job = with_best_effort(&mut cluster, 1);

    for _ in 0..2 {
        cluster.answering.remove(&US);
        cluster.wait(25);
        cluster.answering.insert(US);
        cluster.wait(5);
    }

    assert_eq!(ended(&cluster, job), None);
}

#[test]
fn res_11_best_effort_waits_for_its_minimum_of_datacenters() {
    let mut cluster = Cluster::new();
    let job = with_best_effort(&mut cluster, 2);
    cluster.answering.remove(&US);
    until(&mut cluster, 60);

    assert_eq!(ended(&cluster, job), None, "one of two is not enough");
}

#[test]
fn res_11_the_next_owner_knows_how_many_have_reported() {
    let mut cluster = Cluster::new();
    let job = with_best_effort(&mut cluster, 1);
    cluster.wait(2);
    cluster.answering.remove(&US);
    cluster.kill(cluster.owner(job));
    cluster.wait(45);

    let end = ended(&cluster, job).expect("the job exceeded its deadline");
    assert_eq!((end.status, end.partial), (EndStatus::Completed, true));
}

#[test]
fn res_11_a_part_that_was_moved_has_not_reported() {
    let mut cluster = Cluster::new();
    let mut plan = plan(vec![workflow("a")]);
    plan.run.best_effort =
        Some(BestEffort { min_datacenters: 1, deadline: Duration::from_secs(20) });
    let id = cluster.submit(A, "k", &plan);
    let job = cluster.accepted(id);
    let first = cluster.offers(job)[0].1;
    let next = if first == EU { US } else { EU };
    cluster.wait(8);
    let fence = cluster.fence(job);
    cluster.manager_sends(
        next,
        Message::ManagerToGate(ManagerToGate::PartAccepted { part: part(job, 1), fence }),
    );
    cluster.wait(1);
    let running = report(part(job, 1), 1, WorkflowState::Running);
    cluster
        .manager_sends(next, Message::ManagerToGate(ManagerToGate::PartReport(Box::new(running))));
    // The first datacenter reports the end of the moved part late.
    let report = report(part(job, 0), 1, WorkflowState::Ended(EndStatus::TimedOut));
    let result = PartResult { report, status: EndStatus::TimedOut, attempts: Vec::new() };
    cluster
        .manager_sends(first, Message::ManagerToGate(ManagerToGate::PartEnded(Box::new(result))));
    cluster.wait(40);

    assert_eq!(ended(&cluster, job), None, "no datacenter has reported");
}

#[test]
fn tmo_03_the_limit_is_decided_once_and_not_by_a_deposed_owner() {
    let mut cluster = Cluster::new();
    let job = limited(&mut cluster);
    let before = cluster.fence(job);
    let owner = cluster.owner(job);
    cluster.kill(owner);
    cluster.wait(4);
    let mut state = cluster.gates.values().next().unwrap().state().clone();
    let fence = state.jobs[&job].fence;
    let known = state.clone();

    let old = crate::state::Entry::LimitReached { job, fence: before };
    assert_eq!(state.apply(1_000, &old), crate::state::Applied::Ignored);
    assert_eq!(state.jobs, known.jobs, "the decision of a deposed owner changed the job");
    let entry = crate::state::Entry::LimitReached { job, fence };
    assert_eq!(state.apply(1_001, &entry), crate::state::Applied::Changed);
    assert_eq!(state.apply(1_002, &entry), crate::state::Applied::Ignored);
}

#[test]
fn fed_06_a_datacenter_that_was_cut_off_is_shown_as_it_was_and_counts_once_when_it_is_back() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    cluster.report(part(job, 1), 1, WorkflowState::Running);
    let eu = cluster.delta(part(job, 0), 1);
    cluster.delta(part(job, 1), 1);
    cluster.wait(2);
    let views = |cluster: &mut Cluster| {
        let id = cluster.ask(A, Request::Datacenters);
        match cluster.replies.remove(&id) {
            Some(Reply::Datacenters(views)) => views,
            other => panic!("no datacenters: {other:?}"),
        }
    };
    let us = |views: Vec<hyperscale_api::DatacenterView>| {
        views.into_iter().find(|view| view.datacenter.as_str() == "us").unwrap()
    };
    let before = us(views(&mut cluster));

    cluster.answering.remove(&US);
    cluster.wait(6);
    let cut = us(views(&mut cluster));
    assert!(before.is_fresh && !cut.is_fresh, "its age is shown");
    assert_eq!(hyperscale_api::DatacenterView { is_fresh: true, ..cut }, before, "as it was");
    cluster.end(part(job, 0), 2, vec![(eu, DeltaSeq(1))]);
    cluster.wait(60);
    assert!(cluster.gates[&A].state().jobs[&job].ended.is_none(), "it may have gone on");

    cluster.answering.insert(US);
    cluster.wait(3);
    // Its metrics from the outage, some of them duplicated.
    let mut attempt = None;
    for seq in [2, 3, 2, 3] {
        attempt = Some(cluster.delta(part(job, 1), seq));
    }
    let counted = vec![(attempt.unwrap(), DeltaSeq(3))];
    cluster.end(part(job, 1), 2, counted.clone());
    cluster.end(part(job, 1), 2, counted);
    cluster.wait(5);

    let ended: Vec<_> =
        [A, B, C].map(|gate| cluster.gates[&gate].state().jobs[&job].ended.clone()).into();
    assert!(ended[0].is_some() && ended.iter().all(|end| *end == ended[0]), "{ended:?}");
    let result = cluster.result(B, job);
    assert_eq!(result.summary.totals.iterations, 4 * 3, "four windows, each counted once");
    assert!(!result.summary.partial);
    assert!(us(views(&mut cluster)).is_fresh);
}

#[test]
fn res_06_a_repeated_end_is_acknowledged_again() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let acknowledged = |cluster: &mut Cluster| {
        let told = std::mem::take(&mut cluster.sent).into_iter();
        let acks = told.filter(|(.., message)| {
            matches!(message, Message::GateToManager(GateToManager::PartEndedAck { .. }))
        });
        acks.map(|(_, to, _)| to).collect::<BTreeSet<NodeId>>()
    };
    cluster.sent.clear();
    cluster.end(part(job, 0), 1, Vec::new());
    cluster.wait(3);
    assert_eq!(acknowledged(&mut cluster), [].into(), "nothing is recorded yet");
    cluster.end(part(job, 1), 1, Vec::new());
    cluster.wait(2);
    assert_eq!(acknowledged(&mut cluster), [EU, US].into());

    // The acknowledgment was lost; the owner may be gone by then, and the job forgotten.
    cluster.end(part(job, 1), 1, Vec::new());
    assert_eq!(acknowledged(&mut cluster), [US].into());
    cluster.kill(cluster.owner(job));
    cluster.wait(4);
    cluster.sent.clear();
    cluster.end(part(job, 1), 1, Vec::new());
    assert_eq!(acknowledged(&mut cluster), [US].into(), "any remaining gate acknowledges it");
    cluster.wait(400);
    cluster.sent.clear();
    assert!(cluster.gates.values().all(|gate| gate.state().jobs.is_empty()), "it is forgotten");
    cluster.end(part(job, 1), 1, Vec::new());
    assert_eq!(acknowledged(&mut cluster), [US].into(), "so its manager may forget it too");
}

#[test]
fn clk_01_job_time_follows_the_datacenter_despite_wall_clock_skew() {
    for ahead in [0, 5_000, 60_000] {
        let mut cluster = Cluster::new();
        let id = cluster.submit(A, "k", &both());
        let job = cluster.accepted(id);
        cluster.accept_all(job);
        // The leader's wall clock is ahead of the gates', and its load has run for three seconds.
        let (started, job_time) = (Some(WallTime(1_000 + ahead)), Some(Duration::from_secs(3)));
        let report = report(part(job, 0), 1, WorkflowState::Running);
        let report = PartReport { started, job_time, ..report };
        cluster
            .manager_sends(EU, Message::ManagerToGate(ManagerToGate::PartReport(Box::new(report))));
        cluster.wait(2);

        let owner = cluster.owner(job);
        let id = cluster.ask(owner, Request::Watch { job, after: 0, charts: None });
        cluster.wait(1);
        let elapsed = match cluster.replies.get(&id) {
            Some(Reply::JobUpdate { view: Some(view), .. }) => view.elapsed_ms,
            other => panic!("no view: {other:?}"),
        };
        assert!((5_000..=6_000).contains(&elapsed), "{elapsed} ms, {ahead} ms ahead");
    }
}

#[test]
fn res_06_a_gate_checks_the_ledger_before_it_treats_a_job_as_unknown() {
    let mut cluster = Cluster::new();
    let forgets = |message: &Message| {
        matches!(
            message,
            Message::GateToManager(GateToManager::PartEndedAck { .. })
                | Message::GateToManager(GateToManager::OrphanPart { .. })
        )
    };
    cluster.cut(C);
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);

    // It connects to a manager and to the leader before it has caught up.
    cluster.input(C, Input::ManagerConnected { manager: EU });
    cluster.input(C, Input::GateConnected { gate: A });
    cluster.input(C, Input::Leadership { leads: false, leader: Some(A) });
    cluster.now += Duration::from_secs(100);
    let status = EndStatus::Completed;
    let report = report(part(job, 0), 1, WorkflowState::Ended(status.clone()));
    let runs = Message::ManagerToGate(ManagerToGate::PartReport(Box::new(report.clone())));
    let ended = PartResult { report, status, attempts: Vec::new() };
    for message in [runs, Message::ManagerToGate(ManagerToGate::PartEnded(Box::new(ended)))] {
        cluster.input(C, Input::Message { from: EU, message });
    }
    let said: Vec<Message> =
        std::mem::take(&mut cluster.in_flight).into_iter().map(|w| w.2).collect();
    assert!(
        said.iter().any(|said| matches!(said, Message::GateToGate(GateToGate::Propose { .. }))),
        "{said:?}"
    );
    assert!(!said.iter().any(forgets), "its manager would forget the result: {said:?}");

    cluster.heal(C);
    // Its earlier proposal is committed.
    let asked = said.into_iter().find_map(|said| match said {
        Message::GateToGate(GateToGate::Propose { entry, .. }) => Some(entry),
        _ => None,
    });
    cluster.log.extend(asked);
    cluster.sent.clear();
    cluster.wait(3);
    assert!(!cluster.sent.iter().any(|(.., said)| forgets(said)), "{:?}", cluster.sent);
    cluster.end(part(job, 0), 2, Vec::new());
    cluster.end(part(job, 1), 2, Vec::new());
    cluster.wait(3);
    let acks = cluster.sent.iter().filter(|(.., said)| forgets(said));
    assert_eq!(acks.map(|(_, to, _)| *to).collect::<BTreeSet<NodeId>>(), [EU, US].into());
}

/// Mentions of a job in the debug output of each gate, with some context.
fn left_of(cluster: &Cluster, job: JobId) -> Vec<(NodeId, String)> {
    let name = job.to_string();
    let said = cluster.gates.iter().filter_map(|(id, gate)| {
        // The last job's ID is kept to generate the next.
        let all = format!("{gate:?}").replace(&format!("last_job: {name}"), "");
        let at = all.find(&name)?;
        Some((*id, all[at.saturating_sub(200)..at].to_owned()))
    });
    said.collect()
}

#[test]
fn res_08_nothing_is_left_of_a_forgotten_job_and_nothing_brings_it_back() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let attempt = cluster.delta(part(job, 0), 1);
    cluster.wait(2);
    let watch = |cluster: &mut Cluster, gate| {
        let id = cluster.ask(gate, Request::Watch { job, after: 0, charts: None });
        cluster.replies.remove(&id)
    };
    [A, B, C].into_iter().for_each(|gate| drop(watch(&mut cluster, gate)));
    cluster.ask(B, Request::Steer { job, pause: Some(true), scale: Vec::new() });
    // The owner changes, and one gate misses some entries.
    let first = cluster.owner(job);
    cluster.cut(first);
    cluster.wait(10);
    cluster.heal(first);
    cluster.wait(5);
    let end = |cluster: &mut Cluster| {
        cluster.end(part(job, 0), 9, vec![(attempt, DeltaSeq(1))]);
        cluster.end(part(job, 1), 9, Vec::new());
    };
    cluster.accept_all(job);
    end(&mut cluster);
    cluster.wait(2);
    assert!(ended(&cluster, job).is_some());

    cluster.wait(400);
    assert_eq!(left_of(&cluster, job), []);

    cluster.delta(part(job, 0), 2);
    cluster.report(part(job, 1), 10, WorkflowState::Running);
    let fence = Fence(3);
    cluster.manager_sends(
        US,
        Message::ManagerToGate(ManagerToGate::PartAccepted { part: part(job, 1), fence }),
    );
    end(&mut cluster);
    cluster.wait(10);

    assert_eq!(left_of(&cluster, job), []);
    let asked = cluster.ask(A, Request::Watch { job, after: 0, charts: None });
    cluster.wait(10);
    let told = cluster.replies.remove(&asked);
    assert!(
        matches!(&told, Some(Reply::Error(e)) if e.kind == RequestErrorKind::NotFound),
        "{told:?}"
    );
}
