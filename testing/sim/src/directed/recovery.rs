//! Workers whose death is proved, datacenters that are lost, and datacenters that start together.

use hyperscale_metrics::LoadCause;
use hyperscale_results::JobResult;

use super::*;

impl World {
    /// The stored result of a test.
    pub(super) fn result(&self, name: &str) -> JobResult {
        let stored = self.hosts.values().find_map(|host| {
            let disk = host.disk.content();
            disk.results
                .values()
                .find(|result| result.plan.name == name)
                .map(|result| JobResult::clone(result))
        });
        stored.unwrap()
    }

    /// A worker that sends load, and that has a witness if any has.
    pub(super) fn busy_worker(&self) -> NodeId {
        let is_busy = |host: &&crate::host::Host| match &host.node {
            Some(Node::Worker { worker, .. }) => worker.running().next().is_some(),
            Some(Node::Gate { .. } | Node::Manager { .. }) | None => false,
        };
        let busy = self.hosts.values().filter(is_busy);
        busy.min_by_key(|host| host.token().is_multiple_of(3)).unwrap().id
    }

    /// Ends a worker for good; its peers notice at once.
    fn kill(&mut self, worker: NodeId) {
        let edges = self.edges_of(worker);
        edges.into_iter().for_each(|edge| self.break_link(edge, Duration::ZERO));
        self.excuse_delays(seconds(20));
        self.run_until(self.now + Duration::from_millis(30));
        self.retire(worker);
    }
}

fn missing(result: &JobResult) -> Vec<(LoadCause, f64)> {
    result.summary.account[0].causes.iter().map(|missing| (missing.cause, missing.amount)).collect()
}

fn events(result: &JobResult) -> String {
    let texts: Vec<&str> = result.events.iter().map(|event| event.text.as_str()).collect();
    texts.join("\n")
}

/// A rate of 20/s that runs on two of three workers.
fn on_two_workers(has_witnesses: bool, mutation: Option<Mutation>) -> World {
    let mut job = test(0, 3, arrivals(20.0, seconds(40)));
    job.plan.workflows[0].cores = Some(2);
    let scenario = scenario(1, vec![datacenter(1, &[1, 1, 1])], vec![job]);
    let mut world = world(Scenario { has_witnesses, ..scenario }, 21, mutation);
    world.run_until(at(15));
    world
}

#[test]
fn a_proved_death_costs_seconds_and_an_unproved_one_the_lease() {
    let lost = |has_witnesses| {
        let mut world = on_two_workers(has_witnesses, None);
        world.kill(world.busy_worker());
        world.finish();
        let missing = missing(&world.result("test-0"));
        assert!(missing.iter().all(|(cause, _)| *cause == LoadCause::WorkerLost), "{missing:?}");
        missing[0].1 / 10.0
    };

    // Both include the last window, which was sent but not reported.
    assert!(lost(true) <= 2.5, "{} s", lost(true));
    assert!(lost(false) > 8.0, "{} s", lost(false));
}

#[test]
fn a_closed_link_proves_nothing() {
    let cut_off = |mutation| {
        let mut world = on_two_workers(true, mutation);
        let worker = world.busy_worker();
        world.edges_of(worker).into_iter().for_each(|edge| world.break_link(edge, Duration::ZERO));
        world.split(|node| usize::from(node == worker));
        world.run_until(at(40));
        world.violation().map(str::to_owned)
    };

    assert_eq!(cut_off(None), None);
    assert!(
        cut_off(Some(Mutation::TrustClosedLinks)).is_some(),
        "the duplicate load was not detected"
    );
}

/// A job of 150 s whose datacenter loses its ledger at 20 s, and gets new managers after `pause`.
fn with_lost_ledger(
    is_named: bool,
    (is_whole, pause): (bool, u64),
    mutation: Option<Mutation>,
) -> World {
    let mut job = test(0, 5, arrivals(10.0, seconds(150)));
    job.plan.run.deadline = seconds(300);
    job.plan.run.datacenters = match is_named {
        true => Datacenters::Named(vec![crate::scenario::datacenter_name(0)]),
        false => Datacenters::Choose(1),
    };
    let mut later = test(1, 30 + pause + 20, arrivals(10.0, seconds(2)));
    let datacenters = vec![datacenter(3, &[2]), datacenter(3, &[2])];
    later.plan.run.datacenters = Datacenters::All;
    let mut world = world(scenario(1, datacenters, vec![job, later]), 22, mutation);
    world.run_until(at(20));
    let dc_index = world.hosts[&world.busy_worker()].dc_index.unwrap();
    world.lose_ledger(dc_index, is_whole, seconds(pause));
    world
}

#[test]
fn a_datacenter_with_a_new_ledger_is_given_up_and_takes_new_jobs() {
    let mut world = with_lost_ledger(true, (true, 5), None);

    let outcomes = world.finish();

    let result = world.result("test-0");
    assert!(
        events(&result).contains("was given up: it has lost its ledger"),
        "{}",
        events(&result)
    );
    assert_eq!(missing(&result).last().unwrap().0, LoadCause::DatacenterLost);
    assert_eq!((outcomes["test-1"].requests, outcomes["test-1"].partial), (20, false));
    assert!(world.now < at(70), "{}", world.now);
}

#[test]
fn the_load_of_a_lost_ledger_continues_in_another_datacenter() {
    for (loss, seconds_lost) in [((true, 5), 10.0..30.0), ((false, 100), 60.0..80.0)] {
        let mut world = with_lost_ledger(false, loss, None);
        world.run_until(at(120));

        let outcome = world.finish().remove("test-0").unwrap();

        let result = world.result("test-0");
        assert!(events(&result).contains("its load continues in"), "{}", events(&result));
        let [(LoadCause::DatacenterLost, lost)] = missing(&result)[..] else {
            panic!("{:?}", missing(&result));
        };
        assert!(seconds_lost.contains(&(lost / 10.0)), "{lost}");
        assert_eq!(
            (outcome.status.as_str(), outcome.iterations as f64 + lost),
            ("completed", 1_500.0)
        );
    }
}

#[test]
fn the_teardown_of_a_lost_datacenter_runs_elsewhere_even_after_the_deadline() {
    for deadline in [300, 45] {
        let mut job = test(0, 5, arrivals(10.0, seconds(30)));
        let mut teardown = job.plan.workflows[0].clone();
        teardown.name = "teardown".to_owned();
        teardown.load = hyperscale_plan::Load::Once { max_duration: seconds(20) };
        teardown.after.workflows.push(hyperscale_model::WorkflowIndex(0));
        teardown.after.any_end = true;
        job.plan.workflows.push(teardown);
        job.plan.run.deadline = seconds(deadline);
        let datacenters = vec![datacenter(3, &[2]), datacenter(3, &[2])];
        let mut world = world(scenario(1, datacenters, vec![job]), 22, None);
        world.run_until(at(20));

        // With this seed, dc1 ranks first, and so has the teardown.
        world.lose_ledger(1, false, seconds(100));
        world.run_until(at(120));
        world.finish();

        let result = world.result("test-0");
        let account = &result.summary.account[1];
        assert!(events(&result).contains("takes over teardown"), "{}", events(&result));
        assert_eq!((account.planned, account.done), (1.0, 1.0), "{}", events(&result));
        assert!(result.summary.duration_ms < 35_000, "the wait for the teardown lowers the rates");
    }
}

#[test]
fn inv_20_no_job_waits_for_a_lost_ledger() {
    let mut world = with_lost_ledger(true, (false, 200), Some(Mutation::AwaitLostLedger));

    world.run_until(at(130));

    assert!(
        world.violation().is_some_and(|what| what.starts_with("INV-20")),
        "{:?}",
        world.violation()
    );
}

/// The seconds between the starts of a job's two datacenters, one of which is busy for `busy`.
fn start_gap(busy: u64) -> u64 {
    let mut other = test(0, 3, users(1, seconds(busy)));
    other.plan.workflows[0].cores = Some(1);
    other.plan.run.datacenters = Datacenters::Named(vec![crate::scenario::datacenter_name(1)]);
    other.plan.run.deadline = seconds(600);
    let mut job = test(1, 6, arrivals(10.0, seconds(20)));
    job.plan.run.deadline = seconds(600);
    let datacenters = vec![datacenter(1, &[1]), datacenter(1, &[1])];
    let mut world = world(scenario(1, datacenters, vec![other, job]), 23, None);
    world.run_until(at(busy));
    world.finish();
    let job = world.result("test-1").summary.job;
    let mut starts = BTreeMap::new();
    for (at, _, _, message) in &world.delivered {
        if let Message::ManagerToWorker(ManagerToWorker::StartAttempt { attempt, .. }) = message
            && attempt.shard.job == job
        {
            starts.entry(attempt.shard.part).or_insert(*at);
        }
    }
    starts.values().max().unwrap().since(*starts.values().min().unwrap()).as_secs()
}

#[test]
fn a_datacenter_waits_two_minutes_for_the_cores_of_another() {
    assert_eq!(start_gap(60), 0);
    assert!((25..=30).contains(&start_gap(150)), "{}", start_gap(150));
}
