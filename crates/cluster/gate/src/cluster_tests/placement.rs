//! Where a job goes, and what its users learn about its workers.

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::Capabilities;
use hyperscale_wire::{Lack, WaitDetails, WorkerGroup, WorkerShortfall};

use super::*;

pub(super) fn python_plan() -> Plan {
    Plan { needs: Capabilities::from_iter([Capabilities::PYTHON]), ..plan(vec![workflow("a")]) }
}

/// A cluster in which only one datacenter has Python.
pub(super) fn cluster_with_python_in(capable: NodeId) -> Cluster {
    let mut cluster = Cluster::new();
    for manager in [EU, US] {
        let capabilities =
            if manager == capable { python_plan().needs } else { Capabilities::default() };
        cluster.worker_groups.insert(manager, vec![WorkerGroup { capabilities, free_cores: 4 }]);
    }
    cluster.wait(4);
    cluster
}

/// A job for two workers, which the first datacenter has accepted.
fn accepted_job() -> (Cluster, JobId) {
    let mut cluster = cluster_with_python_in(EU);
    let mut plan = python_plan();
    plan.run.workers = Some(2);
    let request = cluster.submit(A, "k", &plan);
    let job = cluster.accepted(request);
    cluster.accept_all(job);
    (cluster, job)
}

fn send_report(cluster: &mut Cluster, report: PartReport) {
    cluster.manager_sends(EU, ManagerToGate::PartReport(Box::new(report)).into());
    cluster.wait(2);
}

fn event_texts(cluster: &mut Cluster, job: JobId, kind: &str) -> Vec<String> {
    let result = cluster.result(A, job);
    result
        .events
        .iter()
        .filter(|event| event.kind == kind)
        .map(|event| event.text.clone())
        .collect()
}

#[test]
fn a_job_goes_to_the_datacenter_that_can_run_it() {
    for capable in [EU, US] {
        let mut cluster = cluster_with_python_in(capable);

        let request = cluster.submit(A, "k", &python_plan());

        let (_, manager) = cluster.offers(cluster.accepted(request))[0];
        assert_eq!(manager, capable);
    }
}

#[test]
fn every_gate_says_what_a_running_workflow_waits_for() {
    let (mut cluster, job) = accepted_job();
    let details = WaitDetails {
        interrupted: vec![WorkflowIndex(0)],
        missing: python_plan().needs,
        ..WaitDetails::default()
    };

    for seq in 1..=2 {
        let mut waiting = report(part(job, 0), seq, WorkflowState::Running);
        waiting.scheduling.lacks = Some(Lack::Cores);
        waiting.scheduling.wait_details = Some(details.clone());
        send_report(&mut cluster, waiting);
    }

    for gate in [A, B, C] {
        let request = cluster.ask(gate, Request::Get { job });
        let Reply::Job(view) = &cluster.replies[&request] else { panic!("{gate} has no job") };
        assert_eq!(view.waiting_for.as_deref(), Some("a worker that can run Python"));
    }
    cluster.end(part(job, 0), 3, Vec::new());
    cluster.wait(3);
    assert_eq!(
        event_texts(&mut cluster, job, "workflow_queued"),
        ["load of a is waiting for a worker that can run Python"]
    );
}

#[test]
fn too_few_workers_are_announced_once_and_stay_in_the_summary() {
    let (mut cluster, job) = accepted_job();
    let since = Duration::from_secs(1);
    let mut running = report(part(job, 0), 1, WorkflowState::Running);
    running.scheduling.worker_shortfalls =
        vec![WorkerShortfall { workflow: WorkflowIndex(0), workers: 1, since }];
    let mut last = report(part(job, 0), 2, WorkflowState::Ended(EndStatus::Completed));
    last.scheduling = running.scheduling.clone();

    send_report(&mut cluster, running);
    let end = PartResult { report: last, status: EndStatus::Completed, attempts: Vec::new() };
    cluster.manager_sends(EU, ManagerToGate::PartEnded(Box::new(end)).into());
    cluster.wait(3);

    assert_eq!(
        event_texts(&mut cluster, job, "fewer_workers"),
        ["a runs on 1 worker instead of the requested 2"]
    );
    assert_eq!(
        cluster.result(A, job).summary.placement_warnings,
        ["a ran on 1 worker instead of the requested 2, from +00:01"]
    );
}

#[test]
fn the_last_manager_of_a_datacenter_is_silent_once_it_has_left() {
    let mut cluster = Cluster::new();

    cluster.answering.remove(&EU);
    for gate in [A, B, C] {
        cluster.input(gate, Input::Disconnected { node: EU });
    }
    cluster.wait(5);

    let nodes = cluster.gates[&A].node_views(cluster.now);
    let states = [EU, US].map(|node| nodes.iter().find(|view| view.node == node).unwrap().state);
    assert_eq!(states, [NodeState::Silent, NodeState::Leading]);
}

#[test]
fn the_summary_says_what_a_workflow_waited_for_until_the_deadline() {
    let (mut cluster, job) = accepted_job();
    let mut queued = report(part(job, 0), 1, WorkflowState::Ready);
    queued.workflows[0].started = None;
    queued.scheduling.lacks = Some(Lack::Workers);
    let mut last = report(part(job, 0), 2, WorkflowState::Ended(EndStatus::TimedOut));
    last.workflows[0].started = None;

    send_report(&mut cluster, queued);
    let end = PartResult { report: last, status: EndStatus::TimedOut, attempts: Vec::new() };
    cluster.manager_sends(EU, ManagerToGate::PartEnded(Box::new(end)).into());
    cluster.wait(3);

    assert_eq!(
        cluster.result(A, job).summary.placement_warnings,
        ["a never started: it was waiting for more workers with a free core"]
    );
}
