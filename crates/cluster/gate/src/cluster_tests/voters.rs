//! Changes of the voters, and gates that cannot keep up.

use hyperscale_api::Resize;

use super::*;

fn of_three() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.electorate(&[A, B, C], &[]);
    cluster.wait(2);
    cluster
}

fn to_five() -> Request {
    Request::Resize(Resize { datacenter: None, voters: 5, nodes: BTreeSet::new() })
}

#[test]
fn the_voters_can_change_although_a_gate_has_never_reported_to_the_one_that_is_asked() {
    let mut cluster = of_three();
    cluster.kill(C);
    cluster.kill(B);
    cluster.start(B);
    cluster.electorate(&[A, B, C], &[]);
    cluster.wait(5);

    let id = cluster.ask(B, to_five());

    assert!(matches!(cluster.replies[&id], Reply::Resized), "{:?}", cluster.replies[&id]);
}

#[test]
fn a_gate_that_applies_no_entries_loses_its_jobs_until_it_has_caught_up() {
    let mut cluster = of_three();
    let owned_by_a_follower = (0..20).find_map(|key| {
        let id = cluster.submit(C, &key.to_string(), &both());
        Some(cluster.accepted(id)).filter(|job| cluster.owner(*job) != cluster.leader)
    });
    let job = owned_by_a_follower.unwrap();
    cluster.accept_all(job);
    let stuck = cluster.owner(job);
    let is_active = |cluster: &Cluster| cluster.gates[&A].state().sessions.contains_key(&stuck);

    let applied = cluster.applied.insert(stuck, usize::MAX).unwrap();
    cluster.ask(A, Request::History);
    cluster.wait(10);

    assert!(!is_active(&cluster));
    assert_ne!(cluster.owner(job), stuck);
    cluster.applied.insert(stuck, applied);
    cluster.wait(3);
    assert!(is_active(&cluster));
}

#[test]
fn a_gate_without_a_quorum_does_not_answer_from_its_history() {
    let mut cluster = of_three();
    cluster.cut(C);

    let [linked, alone] = [B, C].map(|gate| cluster.ask(gate, Request::History));
    cluster.wait(5);

    assert!(matches!(cluster.replies[&linked], Reply::HistoryAt(None)));
    let refusal = &cluster.replies[&alone];
    assert!(
        matches!(refusal, Reply::Error(RequestError { kind: RequestErrorKind::NotReady, .. })),
        "{refusal:?}"
    );
}

#[test]
fn a_spare_that_hears_only_a_minority_does_not_deny_that_a_job_exists() {
    const SPARE: NodeId = NodeId(4);
    let mut cluster = of_three();
    cluster.start(SPARE);
    cluster.electorate(&[A, B, C], &[SPARE]);
    cluster.wait(2);
    // The links to the majority stay up, but deliver neither messages nor entries.
    for gate in [C, SPARE] {
        cluster.severed.extend([(A, gate), (B, gate)]);
        cluster.applied.insert(gate, usize::MAX);
    }
    let id = cluster.submit(A, "k", &both());
    cluster.wait(1);
    let job = cluster.accepted(id);

    let asked = cluster.ask(SPARE, Request::Get { job });
    cluster.wait(4);

    let reply = &cluster.replies[&asked];
    assert!(
        matches!(reply, Reply::Error(error) if error.kind == RequestErrorKind::NotReady),
        "{reply:?}"
    );
}
