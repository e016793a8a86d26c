//! Compares reported gaps with the time in which no worker really sent load.

use hyperscale_metrics::LoadCause;

use super::*;

const STEP: Duration = Duration::from_millis(100);

/// A job that runs on one worker, in one of two datacenters with two workers each.
struct WatchedJob {
    world: World,
    started: Time,
    worker: NodeId,
}

impl WatchedJob {
    /// Runs the first seconds of the job.
    fn start() -> Self {
        let mut job = test(0, 5, arrivals(10.0, seconds(110)));
        job.plan.workflows[0].cores = Some(1);
        job.plan.run.deadline = seconds(300);
        job.plan.run.datacenters = Datacenters::Choose(1);
        let datacenters = vec![datacenter(3, &[1, 1]), datacenter(3, &[1, 1])];
        let mut world = world(scenario(1, datacenters, vec![job]), 22, None);

        let started = run_until_sending(&mut world, true);
        world.run_until(at(20));
        Self { worker: world.busy_worker(), world, started }
    }

    /// Runs until the load has stopped and continued, and returns both job times.
    fn next_silence(&mut self) -> [Duration; 2] {
        [false, true].map(|wanted| run_until_sending(&mut self.world, wanted).since(self.started))
    }

    #[track_caller]
    fn assert_only_gap(mut self, cause: LoadCause, [from, to]: [Duration; 2]) {
        self.world.run_until(at(120));
        self.world.finish();
        let summary = self.world.result("test-0").summary;
        let [gap] = &summary.gaps[..] else { panic!("{:?}", summary.gaps) };

        assert_eq!((gap.cause, &gap.worker), (cause, &self.worker.to_string()));
        assert!((gap.starts as f64 - summary.account[0].missing).abs() < 1e-6, "{gap:?}");
        for (reported, real) in [(gap.from_ms, from), (gap.to_ms, to)] {
            let error = Duration::from_millis(reported).abs_diff(real);
            assert!(error <= seconds(1), "{gap:?} really lasted from {from:?} to {to:?}");
        }
    }
}

fn run_until_sending(world: &mut World, wanted: bool) -> Time {
    let is_sending = |host: &crate::host::Host| match &host.node {
        Some(Node::Worker { worker, .. }) => !host.is_frozen && worker.running().next().is_some(),
        Some(Node::Gate { .. } | Node::Manager { .. }) | None => false,
    };

    let mut next = world.now;
    while world.hosts.values().any(is_sending) != wanted {
        next += STEP;
        assert!(next < at(120), "the load did not change: {:?}", world.violation());
        world.run_until(next);
    }
    next
}

#[test]
fn load_that_moves_to_another_datacenter_has_one_gap_that_names_the_lost_worker() {
    // New managers arrive within the workers' lease, after it, or not before the load has moved.
    for (is_whole, pause) in [(true, 1), (true, 15), (false, 100)] {
        let mut job = WatchedJob::start();
        let datacenter = job.world.hosts[&job.worker].dc_index.unwrap();

        job.world.lose_ledger(datacenter, is_whole, seconds(pause));
        let silence = job.next_silence();

        job.assert_only_gap(LoadCause::DatacenterLost, silence);
    }
}

#[test]
fn the_gap_of_a_cut_off_worker_begins_when_its_lease_ends() {
    let mut job = WatchedJob::start();

    job.world.split(|node| usize::from(node == job.worker));
    let silence = job.next_silence();
    job.world.heal();

    job.assert_only_gap(LoadCause::WorkerLost, silence);
}

#[test]
fn the_gap_of_a_frozen_worker_begins_at_once_even_if_the_leader_changes() {
    let mut job = WatchedJob::start();
    let datacenter = job.world.hosts[&job.worker].dc_index;
    let mut managers = job.world.managers_at(datacenter).into_iter();
    let leader = managers.find(|node| job.world.fence_of_leader(*node).is_some()).unwrap();

    job.world.freeze(job.worker, seconds(30));
    job.world.freeze(leader, seconds(30));
    let silence = job.next_silence();

    job.assert_only_gap(LoadCause::WorkerLost, silence);
}
