//! Deadlines that slow work extends.

use hyperscale_model::{SlowWork, WorkflowIndex};
use hyperscale_wire::Extension;

use super::*;

#[test]
fn the_time_that_one_datacenter_needs_for_its_setup_is_granted_to_the_other() {
    let mut cluster = Cluster::new();
    cluster.wait(3);
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 1), 1, WorkflowState::Running);

    let mut slow = report(part(job, 0), 1, WorkflowState::Running);
    let by = Duration::from_secs(30);
    slow.scheduling.deadline_extensions =
        vec![Extension { workflow: WorkflowIndex(0), work: SlowWork::Once, by }];
    cluster.manager_sends(EU, Message::ManagerToGate(ManagerToGate::PartReport(slow.into())));
    cluster.wait(1);

    let granted = cluster.sent.iter().filter_map(|(_, to, message)| match message {
        Message::GateToManager(GateToManager::AlignPart { extended_by, .. }) => {
            Some((*to, *extended_by))
        }
        _ => None,
    });
    assert_eq!(granted.collect::<BTreeSet<_>>(), [(US, by)].into());
}
