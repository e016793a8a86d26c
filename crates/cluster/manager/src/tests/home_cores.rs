//! Tests that divide their data among their processes.

use hyperscale_plan::{CoreSpread, HomeCores, Policies};

use super::*;

#[test]
fn workflows_that_share_processes_continue_together_with_their_first_cores_as_home() {
    let load = Load::ConstantVus { vus: 4, duration: Duration::from_secs(60) };
    let workflows =
        ["a", "b"].map(|name| Workflow { load: load.clone(), ..workflow(name, After::default()) });
    let policies = Policies {
        keeps_processes: true,
        core_spread: CoreSpread::SameMixOnEachCore,
        ..Policies::default()
    };
    let mut bench = Bench::giving_all_cores();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&Plan { policies, ..plan(workflows.into()) });
    bench.start();
    for (attempt, worker) in bench.open() {
        bench.accept(worker, attempt);
    }
    let allocation = bench.part().workflows[0].shards[0].attempts[0].allocation;
    bench.connect_worker(NodeId(11));
    bench.connect_worker(NodeId(12));
    bench.take();

    bench.input(Input::Disconnected { node: WORKER });
    bench.input(Input::WorkerConnected { worker: WORKER, incarnation: Incarnation(2) });
    bench.renew(WORKER, Vec::new());
    bench.wait(Duration::from_millis(100));

    let mut offers = Vec::new();
    for (_, message) in bench.take() {
        if let Message::ManagerToWorker(ManagerToWorker::OfferAttempt(offer)) = message {
            offers.push(offer);
        }
    }
    let [first, second] = &offers[..] else { panic!("{offers:?}") };
    assert_ne!(first.allocation, allocation);
    assert_eq!(first.allocation, second.allocation);
    assert_eq!([first.home, second.home], [Some(HomeCores { allocation, count: 2 }); 2]);
}
