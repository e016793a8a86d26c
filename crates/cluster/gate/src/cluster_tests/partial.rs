//! Partial network partitions.

use hyperscale_wire::{GateToManager, Message, StopMode};

use super::*;

/// A running job in both datacenters, and its owner.
fn running(cluster: &mut Cluster) -> (JobId, NodeId) {
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    cluster.report(part(job, 1), 1, WorkflowState::Running);
    (job, cluster.owner(job))
}

fn others(owner: NodeId) -> Vec<NodeId> {
    [A, B, C].into_iter().filter(|gate| *gate != owner).collect()
}

#[track_caller]
fn ends_whole(cluster: &mut Cluster, job: JobId) {
    for index in [0, 1] {
        let attempt = cluster.delta(part(job, index), 1);
        cluster.end(part(job, index), 2, vec![(attempt, DeltaSeq(1))]);
    }
    cluster.wait(2);
    let ended = cluster.gates[&A].state().jobs[&job].ended.clone();
    let ended = ended.expect("the job has ended");
    assert_eq!((ended.status, ended.partial), (EndStatus::Completed, false));
    assert_eq!(cluster.result(A, job).summary.totals.iterations, 6, "of both datacenters");
}

#[test]
fn fed_05_res_07_a_job_goes_to_a_gate_that_reaches_its_datacenters() {
    let mut cluster = Cluster::new();
    let (job, owner) = running(&mut cluster);

    cluster.severed.insert((owner, EU));
    cluster.wait(4);
    assert_eq!(cluster.owner(job), owner, "it may be back in a moment");
    cluster.wait(4);

    assert_ne!(cluster.owner(job), owner);
    ends_whole(&mut cluster, job);
}

#[test]
fn res_07_gates_pass_messages_on_if_none_reaches_all_datacenters() {
    let mut cluster = Cluster::new();
    let (job, owner) = running(&mut cluster);

    cluster.severed.insert((owner, EU));
    cluster.severed.extend(others(owner).into_iter().map(|gate| (gate, US)));
    cluster.wait(8);
    assert_eq!(cluster.owner(job), owner, "no other is better off");

    cluster.ask(owner, Request::Cancel { job, workflow: None, mode: StopMode::Now });
    cluster.wait(2);
    let stopped = cluster.sent.iter().filter(|(_, _, message)| {
        matches!(message, Message::GateToManager(GateToManager::StopPart { .. }))
    });
    let stopped: BTreeSet<NodeId> = stopped.map(|(_, to, _)| *to).collect();
    assert_eq!(stopped, [EU, US].into(), "its commands find their way");
    ends_whole(&mut cluster, job);
}

#[test]
fn a_new_leader_behind_a_relay_gets_all_acknowledgments() {
    let mut cluster = Cluster::new();
    let (job, owner) = running(&mut cluster);
    cluster.severed.insert((owner, EU));
    cluster.severed.extend(others(owner).into_iter().map(|gate| (gate, US)));
    cluster.wait(8);
    cluster.delta(part(job, 0), 1);
    cluster.wait(2);
    cluster.severed.extend([(owner, US)]);
    cluster.wait(8);
    cluster.sent.clear();

    cluster.leading = Fence(2);
    cluster.wait(4);

    let is_ack = |message: &Message| crate::tests::acknowledges_first_delta(message);
    assert_eq!(cluster.owner(job), owner);
    assert!(cluster.sent.iter().any(|(_, to, message)| *to == EU && is_ack(message)));
}

#[test]
fn a_gate_that_is_cut_off_from_a_datacenter_accepts_jobs_for_it() {
    for links_are_closed in [false, true] {
        let mut cluster = Cluster::new();
        cluster.severed.insert((B, EU));
        if links_are_closed {
            cluster.input(B, Input::Disconnected { node: EU });
        }
        cluster.wait(60);

        let id = cluster.submit(B, "k", &both());
        let job = cluster.accepted(id);
        cluster.wait(3);
        assert_ne!(cluster.owner(job), B, "it goes to a gate that reaches its datacenters");
        let offers = cluster.sent.iter().filter(|(_, _, message)| {
            matches!(message, Message::GateToManager(GateToManager::OfferPart(_)))
        });
        let offered: BTreeSet<NodeId> = offers.map(|(_, to, _)| *to).collect();
        assert_eq!(offered, [EU, US].into());
    }
}

#[test]
fn can_06_a_cancel_ends_within_65_s_though_a_datacenter_is_silent() {
    let mut cluster = Cluster::new();
    let (job, owner) = running(&mut cluster);
    cluster.severed.extend([A, B, C].map(|gate| (gate, EU)));

    cluster.ask(owner, Request::Cancel { job, workflow: None, mode: StopMode::Graceful });
    let by = "test".to_owned();
    let attempt = cluster.delta(part(job, 1), 1);
    let counted = vec![(attempt, DeltaSeq(1))];
    cluster.end_as(part(job, 1), 2, counted, EndStatus::Cancelled { by: by.clone() });
    cluster.wait(50);
    assert!(cluster.gates[&A].state().jobs[&job].ended.is_none(), "it is waited for");
    cluster.wait(12);

    let state = cluster.gates[&A].state().jobs[&job].clone();
    let ended = state.ended.expect("it is not waited for any longer");
    assert_eq!((ended.status, ended.partial), (EndStatus::Cancelled { by }, true));
    let missing = |index: usize| state.parts[index].1.as_ref().unwrap().is_missing;
    assert_eq!([missing(0), missing(1)], [true, false]);
    let rows = cluster.result(A, job).summary.datacenters.clone();
    let rows = rows.iter().map(|row| (row.name.as_str(), row.status.as_str(), row.missing));
    assert_eq!(rows.collect::<Vec<_>>(), [("eu", "cancelled", true), ("us", "cancelled", false)]);
}

#[test]
fn a_datacenter_that_is_out_of_reach_is_not_left_out_silently() {
    let mut cluster = Cluster::new();
    cluster.severed.extend([A, B, C].map(|gate| (gate, US)));
    cluster.wait(60);

    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    let attempt = cluster.delta(part(job, 0), 1);
    cluster.end(part(job, 0), 2, vec![(attempt, DeltaSeq(1))]);
    cluster.wait(2);

    let ended = cluster.gates[&A].state().jobs[&job].ended.clone().expect("it has ended");
    assert_eq!((ended.status, ended.partial), (EndStatus::Completed, true));
    let result = cluster.result(A, job);
    let rows = result.summary.datacenters.iter().map(|row| (&*row.name, row.status_text()));
    let [eu, us] = &rows.collect::<Vec<_>>()[..] else { panic!("both are listed") };
    assert_eq!(*eu, ("eu", "completed".to_owned()));
    assert_eq!(*us, ("us", "left out: it is unreachable".to_owned()));
    let told = result.events.iter().any(|event| event.text == "us was left out: it is unreachable");
    assert!(told, "{:?}", result.events);
}
