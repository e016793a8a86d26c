//! Setup data that is too large for a report, and travels as a blob.

use hyperscale_model::BlobHash;
use hyperscale_plan::Attachment;
use hyperscale_wire::StopReason;

use super::*;

const CONTENT: &[u8] = b"many tokens";

fn start(datacenters: Datacenters) -> Run {
    let pending = Attachment::pending(CONTENT.into(), b"key");
    let mut published = BTreeMap::from([("token".to_owned(), pending)]);
    Attachment::detach(&mut published, |bytes| BlobHash::of(&bytes));

    Run::start_with(Cluster::new(), &plan_with_teardown(datacenters), DURING_LOAD, published)
}

impl Run {
    /// Lets time pass, in which managers answer requests for the attachment. Only `holder` has it.
    fn serve(&mut self, seconds: u64, holder: Option<NodeId>) {
        for _ in 0..seconds {
            let is_request = |(.., message): &mut (NodeId, NodeId, Message)| {
                matches!(message, Message::BlobTransfer(BlobTransfer::BlobRequest { .. }))
            };
            let requests: Vec<_> = self.cluster.sent.extract_if(.., is_request).collect();

            for (gate, manager, _) in requests {
                let hash = BlobHash::of(CONTENT);
                let response = if holder == Some(manager) {
                    let total = CONTENT.len() as u64;
                    BlobTransfer::BlobChunk { hash, offset: 0, total, bytes: CONTENT.to_vec() }
                } else {
                    BlobTransfer::BlobMissing { hash }
                };
                self.cluster.in_flight.push_back((manager, gate, Message::BlobTransfer(response)));
            }
            self.cluster.wait(1);
        }
    }

    /// The parts that were told to stop at once because of the data.
    fn stopped_parts(&self) -> BTreeSet<u16> {
        let stops = self.cluster.sent.iter().filter_map(|(_, _, message)| match message {
            Message::GateToManager(GateToManager::StopPart {
                part,
                reason: StopReason::Test { message, .. },
                mode: StopMode::Now,
                ..
            }) if message.contains("`setup()` was lost") => Some(part.part.0),
            _ => None,
        });
        stops.collect()
    }

    fn accept(&mut self, manager: NodeId, index: u16) {
        let fence = self.cluster.fence(self.job);
        self.send(manager, ManagerToGate::PartAccepted { part: part(self.job, index), fence });
    }
}

#[test]
fn an_attachment_survives_the_loss_of_its_datacenter_and_of_the_owner() {
    let mut run = start(Datacenters::All);
    let report = run.report(1, [DONE; 3]);
    run.end(US, report, EndStatus::Completed);
    run.serve(6, Some(EU));

    run.cluster.kill(run.cluster.owner(run.job));
    run.serve(5, None);
    run.lose_ledger(EU, 0);
    run.serve(20, None);

    for gate in run.cluster.gates.values_mut() {
        gate.drop_blobs(run.cluster.now);
        assert!(gate.blobs.get(BlobHash::of(CONTENT)).is_some());
    }
    assert_eq!(run.stopped_parts(), BTreeSet::new());
    assert_eq!(run.clean_up_in(US).status.as_str(), "timed_out");
}

#[test]
fn a_teardown_whose_attachment_is_lost_is_stopped_with_the_cause() {
    let mut run = start(Datacenters::All);
    let report = run.report(1, [DONE; 3]);
    run.end(US, report, EndStatus::Completed);

    run.lose_ledger(EU, 0);
    run.accept(US, 2);
    run.serve(12, None);

    assert_eq!(run.stopped_parts(), [2].into());
    let report = run.report(2, [DONE, TIMED_OUT, TIMED_OUT]);
    run.end(US, report, EndStatus::TimedOut);
    let warnings = run.summary().script_warnings;
    assert!(warnings[0].starts_with("the data of `setup()` was lost"), "{warnings:?}");
}

#[test]
fn load_waits_for_an_attachment_only_while_its_datacenter_may_send_it() {
    let mut run = start(Datacenters::All);
    let report = run.report(1, [DONE, WorkflowState::Waiting, WorkflowState::Waiting]);
    run.send(US, ManagerToGate::PartReport(Box::new(report)));

    run.serve(20, None);
    assert_eq!(run.stopped_parts(), BTreeSet::new());

    run.lose_ledger(EU, 0);
    run.serve(12, None);
    assert_eq!(run.stopped_parts(), [1].into());
}
