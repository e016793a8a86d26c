use super::*;

const fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn wait(kind: NodeKind, count: u32, cause: Cause) -> Wait {
    Wait { datacenter: "eu".to_owned(), kind, count, cause, detail: String::new() }
}

fn cluster(sizes: &[(&str, u32)], min_workers: u32) -> ClusterSpec {
    let datacenters = sizes.iter().map(|&(name, workers)| DatacenterSpec {
        name: name.to_owned(),
        workers,
        min_workers,
    });
    ClusterSpec { datacenters: datacenters.collect(), timeout: s(300), link_port: None }
}

/// The decision for 10 workers and a timeout of 300 s, with waits that began at 0 s.
fn after(seconds: u64, min_workers: u32, ready: u32, waits: &[(u32, Cause)]) -> Decision {
    let wanted = cluster(&[("eu", 10)], min_workers);
    let mut tracker = WaitTracker::default();
    let waits = waits.iter().map(|(count, cause)| wait(NodeKind::Worker, *count, *cause));
    tracker.update(waits.collect(), s(0), None);
    decide(&wanted, &[ready], &tracker, s(seconds))
}

#[test]
fn a_test_waits_as_long_as_waiting_can_help() {
    use Cause::{Admission, Crashed, NoMachine, Quota, Starting};

    assert_eq!(after(1, 10, 10, &[]), Decision::Start);
    assert_eq!(after(299, 10, 9, &[(1, NoMachine)]), Decision::Wait);
    assert_eq!(after(300, 10, 9, &[(1, NoMachine)]), Decision::GiveUp);
    assert_eq!(after(29, 10, 4, &[(6, Quota)]), Decision::Wait);
    assert_eq!(after(30, 10, 4, &[(6, Quota)]), Decision::GiveUp);
    assert_eq!(after(0, 10, 0, &[(9, Starting), (1, Admission)]), Decision::GiveUp);
    assert_eq!(after(9, 10, 9, &[(0, Crashed), (1, Starting)]), Decision::Wait);
}

#[test]
fn fewer_workers_start_only_when_no_more_can_come() {
    use Cause::{NoMachine, Quota, Starting};

    assert_eq!(after(299, 5, 9, &[(1, NoMachine)]), Decision::Wait);
    assert_eq!(after(300, 5, 5, &[(5, NoMachine)]), Decision::StartWithFewer);
    assert_eq!(after(300, 5, 4, &[(6, NoMachine)]), Decision::GiveUp);
    assert_eq!(after(30, 5, 5, &[(3, Quota), (2, Starting)]), Decision::Wait);
    assert_eq!(after(30, 5, 7, &[(3, Quota)]), Decision::StartWithFewer);
    assert_eq!(after(30, 5, 1, &[(6, Quota), (3, Starting)]), Decision::GiveUp);
}

#[test]
fn a_datacenter_without_its_manager_ends_the_wait_for_all() {
    let wanted = cluster(&[("us", 3), ("eu", 3)], 1);
    let mut tracker = WaitTracker::default();
    tracker.update(vec![wait(NodeKind::Manager, 1, Cause::Image)], s(0), None);

    assert_eq!(decide(&wanted, &[3, 0], &tracker, s(0)), Decision::GiveUp);
}

#[test]
fn problems_are_reported_at_once_and_again_while_they_last() {
    let mut tracker = WaitTracker::default();
    let mut reported = |seconds| {
        let waits = [Cause::Starting, Cause::NoMachine, Cause::NoMachine];
        let waits = waits.map(|cause| wait(NodeKind::Worker, 1, cause)).to_vec();
        let due = tracker.update(waits, s(seconds), Some(s(15)));
        due.iter().map(Wait::to_string).collect::<Vec<_>>()
    };

    assert_eq!(reported(0), ["2 workers in eu: no node fits"]);
    assert_eq!(reported(3), [""; 0]);
    assert_eq!(reported(4), ["1 worker in eu: starting"]);
    assert_eq!(reported(15), ["2 workers in eu: no node fits"]);
}

#[test]
fn each_datacenter_waits_for_its_own_number_of_workers() {
    let wanted = cluster(&[("us", 1), ("eu", 3)], 1);
    let tracker = WaitTracker::default();

    assert_eq!(decide(&wanted, &[1, 2], &tracker, s(0)), Decision::Wait);
    assert_eq!(decide(&wanted, &[1, 3], &tracker, s(0)), Decision::Start);
}
