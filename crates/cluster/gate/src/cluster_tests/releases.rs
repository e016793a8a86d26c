//! What a gate asks of datacenters depends on their release.

use hyperscale_model::{SlowWork, WorkflowIndex};
use hyperscale_plan::expr::{Expr, Function};
use hyperscale_plan::{Action, Pause, Step};
use hyperscale_wire::Extension;

use super::*;

fn cluster_of(release: (&'static str, Revision)) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.release = release;
    cluster.wait(3);
    cluster
}

#[test]
fn a_test_that_all_workers_would_misread_is_refused() {
    let mut resuming = both();
    resuming.net.tls.resume = true;
    let mut calling = both();
    let when = Some(Expr::Call(Function::UrlDecode, vec![Expr::Literal("a".into())]));
    let action = Action::Pause(Pause::Constant(Duration::ZERO));
    calling.workflows[0].steps.push(Step { name: None, when, action });

    for (plan, addition) in [(resuming, "`tls.resume`"), (calling, "`url_decode()`")] {
        let mut old = cluster_of(("0.1.0", Revision::default()));
        let refused = old.submit(A, "k", &plan);
        let Some(Reply::Error(error)) = old.replies.get(&refused) else { panic!("{addition}") };
        assert!(error.message.contains(&format!("the test uses {addition}")), "{}", error.message);

        let plain = old.submit(A, "plain", &both());
        old.accepted(plain);
        let mut new = cluster_of(("0.2.0", Revision::RECOVERY));
        let taken = new.submit(A, "k", &plan);
        new.accepted(taken);
    }
}

#[test]
fn the_time_that_one_datacenter_needs_for_its_setup_is_granted_to_the_other() {
    let granted = |revision| {
        let mut cluster = cluster_of(("0.2.0", revision));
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
        let aligned = cluster.sent.iter().filter_map(|(_, to, message)| match message {
            Message::GateToManager(GateToManager::AlignPart { extended_by, .. }) => {
                Some((*to, extended_by.as_secs()))
            }
            _ => None,
        });
        aligned.collect::<BTreeSet<_>>()
    };

    assert_eq!(granted(Revision::RECOVERY), [(US, 30)].into());
    assert_eq!(granted(Revision::default()), [].into(), "an older leader cannot read it");
}

#[test]
fn a_new_capability_needs_a_datacenter_that_checks_capabilities() {
    let mut plan = both();
    plan.needs.insert("step.teleport");
    let mut old = cluster_of(("0.2.0", Revision::PYTHON));
    let mut new = cluster_of(("0.2.0", Revision::CAPABILITIES));

    let refused = old.submit(A, "k", &plan);
    let accepted = new.submit(A, "k", &plan);

    let Some(Reply::Error(error)) = old.replies.get(&refused) else { panic!("it was accepted") };
    assert!(error.message.contains("the test uses `step.teleport`"), "{}", error.message);
    new.accepted(accepted);
}
