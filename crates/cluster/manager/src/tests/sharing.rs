//! Jobs of several clients in one datacenter, and the health of its workers.

use hyperscale_model::{ClientId, Role};
use hyperscale_plan::{CoreSpread, Director, Distribution, Policies, Priority};
use hyperscale_wire::{Orders, Tenant};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn job(number: u64) -> PartId {
    PartId { job: JobId::from_parts(number, 1), part: PartIndex(0) }
}

fn rate(rate: f64) -> Plan {
    let (duration, distribution) = (600 * SECOND, Distribution::Even);
    let load = Load::ConstantArrivalRate { rate, duration, max_vus: 100, distribution };
    plan(vec![Workflow { load, ..workflow("a", After::default()) }])
}

fn asking(cores: Option<u32>, workers: Option<u32>) -> Plan {
    Plan { run: RunSettings { cores, workers, ..RunSettings::default() }, ..rate(5.0) }
}

impl Bench {
    /// Connects a gate and `workers` workers with two cores each.
    fn with_workers(workers: u64) -> Self {
        let mut bench = Self::new();
        bench.connect_gate();
        (0..workers).for_each(|number| bench.connect_worker(NodeId(WORKER.0 + number)));
        bench
    }

    fn submit(&mut self, number: u64, (client, cores_max): (&str, Option<u32>), plan: &Plan) {
        self.tenant = Tenant { client: Some(ClientId::from(client)), cores_max };
        self.offer_part(job(number), plan);
        self.start_part(job(number));
    }

    /// The cores of each attempt of a job.
    fn cores_of(&self, number: u64) -> Vec<u32> {
        self.manager.state().open_attempts_of(job(number)).map(|(_, it)| it.cores).collect()
    }

    fn orders(&mut self) -> Orders {
        let granted = self.take().into_iter().rev().find_map(|(_, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { orders, .. }) => Some(orders),
            _ => None,
        });
        granted.unwrap()
    }
}

const ANN: (&str, Option<u32>) = ("ann", None);

#[test]
fn a_job_gets_the_cores_that_it_needs_or_asks_for() {
    let unpaced = |vus| {
        let load = Load::ConstantVus { vus, duration: SECOND };
        plan(vec![Workflow { load, ..workflow("a", After::default()) }])
    };
    let cases = [
        (rate(5.0), vec![1]),
        (rate(14_000.0), vec![1, 1, 1]),
        (rate(1e6), vec![2; 4]),
        (unpaced(100), vec![1; 4]),
        (asking(Some(5), None), vec![2, 1, 1, 1]),
        (asking(None, Some(2)), vec![1, 1]),
        (asking(Some(4), Some(2)), vec![2, 2]),
        (asking(Some(20), None), vec![2; 4]),
    ];
    for (plan, cores) in cases {
        let mut bench = Bench::with_workers(4);

        bench.submit(1, ANN, &plan);

        assert_eq!(bench.cores_of(1), cores, "{:?} with {:?}", plan.workflows[0].load, plan.run);
    }
}

#[test]
fn a_job_waits_for_its_workers_and_the_datacenter_says_what_it_wants() {
    let mut bench = Bench::with_workers(0);
    bench.submit(1, ANN, &asking(None, Some(3)));
    (2..30).for_each(|number| bench.submit(number, ANN, &rate(5.0)));

    let demand = bench.status().demand;
    assert_eq!((demand.cores_wanted, demand.workers_wanted, demand.waiting.len()), (3 + 2, 3, 29));
    (0..2).for_each(|number| bench.connect_worker(NodeId(WORKER.0 + number)));
    assert_eq!((bench.cores_of(1), bench.status().demand.waiting.len()), (vec![], 1));
    (2..4).for_each(|number| bench.connect_worker(NodeId(WORKER.0 + number)));

    assert_eq!(bench.cores_of(1), [1, 1, 1]);
    assert_eq!(bench.status().demand.cores_wanted, 5);
}

#[test]
fn waiting_jobs_are_served_by_priority_and_then_in_turns_among_clients() {
    let mut bench = Bench::with_workers(1);
    let (usual, mut urgent) = (asking(Some(2), None), asking(Some(2), None));
    urgent.run.priority = Priority::High;
    let clients = ["ann", "ann", "ann", "ann", "bob", "bob", "cy"];
    (1..).zip(clients).for_each(|(number, client)| bench.submit(number, (client, None), &usual));
    bench.submit(8, ANN, &urgent);

    let mut order = Vec::new();
    while let [(attempt, worker)] = bench.open()[..] {
        order.extend((1..=8).find(|number| job(*number).job == attempt.shard.job));
        bench.attempt_ended(worker, attempt, AttemptEnd::Finished);
    }

    assert_eq!(order, [1, 8, 5, 7, 2, 6, 3, 4]);
}

#[test]
fn the_jobs_of_a_client_hold_no_more_cores_than_it_may() {
    let mut bench = Bench::with_workers(4);

    bench.submit(1, ("ann", Some(3)), &rate(1e6));
    bench.submit(2, ("ann", Some(3)), &rate(5.0));
    bench.submit(3, ("bob", Some(3)), &rate(5.0));

    assert_eq!([1, 2, 3].map(|number| bench.cores_of(number)), [vec![1; 3], vec![], vec![1]]);
    bench.wait(SECOND);
    let demand = bench.status().demand;
    assert_eq!(demand.cores_wanted, 4, "more workers would not help ann");
    let waiting: Vec<_> = demand.waiting.iter().map(|it| (it.lacks, it.wait_ms)).collect();
    assert_eq!(waiting, [(hyperscale_wire::Lack::Allowance, None)]);
}

#[test]
fn mem_09_a_lost_worker_stays_listed_until_it_is_dismissed() {
    let mut bench = Bench::with_workers(2);
    let workers = |bench: &mut Bench| {
        let status = bench.status();
        let listed = status.nodes.iter().filter(|node| node.role == Role::Worker);
        let listed: Vec<_> = listed.map(|node| (node.load.lost, node.load.signals.alive)).collect();
        (status.workers, status.demand.workers_lost, listed)
    };

    bench.input(Input::Disconnected { node: WORKER });
    bench.wait(2 * SECOND);

    assert_eq!(workers(&mut bench), (1, 1, vec![(true, false), (false, true)]));
    bench.message(GATE, Message::Drain { node: WORKER });
    assert_eq!(workers(&mut bench), (1, 0, vec![(false, true)]));
}

#[test]
fn a_job_that_has_lost_several_workers_waits_once() {
    let mut bench = Bench::with_workers(2);
    bench.submit(1, ANN, &rate(1e6));

    bench.wait(15 * SECOND);

    let waiting = bench.status().demand.waiting;
    assert_eq!(waiting.iter().map(|it| it.cores).collect::<Vec<_>>(), [4]);
}

#[test]
fn a_new_leader_counts_the_silence_of_a_worker_from_its_own_start() {
    let mut bench = Bench::with_workers(1);
    bench.wait(5 * SECOND);

    bench.regain_leadership();
    bench.wait(SECOND);

    let mut nodes = bench.status().nodes.into_iter();
    assert_eq!(nodes.find(|node| node.node == WORKER).unwrap().load.silent_ms, 1_000);
}

#[test]
fn dsp_10_a_worker_that_is_unready_by_gossip_gets_no_load_unless_its_report_is_newer() {
    let unready = OwnHealth { is_ready: false, ..OwnHealth::default() };
    for (version, placed) in [(1, 0), (0, 1)] {
        let mut bench = Bench::with_workers(1);
        let as_of = (Incarnation(1), Version(version));

        bench.input(Input::MemberHealth { node: WORKER, as_of, health: unready });
        bench.submit(1, ANN, &rate(5.0));

        assert_eq!(bench.open().len(), placed);
    }
}

#[test]
fn bpr_05_a_full_buffer_slows_the_metrics_of_its_attempt_and_lowers_the_rank_of_the_datacenter() {
    let mut bench = Bench::with_workers(1);
    bench.submit(1, ANN, &rate(5.0));
    let attempt = bench.open()[0].0;
    let mut sent = 0;

    let levels = [209, 210, 255, 285].map(|waiting| {
        (sent + 1..=waiting).for_each(|seq| bench.delta(attempt, seq));
        sent = waiting;
        bench.renew(WORKER, vec![running(attempt)]);
        (bench.orders().pressure.first().map(|(_, level)| *level), bench.status().pressure)
    });

    use Pressure::{Batch, Reject, Throttle};
    let expected = [Throttle, Batch, Reject].map(|level| (Some(level), level));
    assert_eq!((levels[0], &levels[1..]), ((None, Pressure::None), &expected[..]));
    bench.acknowledge(attempt, sent);
    for _ in 0..13 {
        bench.wait(SECOND);
        bench.renew(WORKER, vec![running(attempt)]);
    }
    assert_eq!((bench.orders().pressure, bench.status().pressure), (vec![], Pressure::None));
}

#[test]
fn mem_07_a_worker_loses_only_the_stalled_attempt() {
    let mut bench = Bench::with_workers(1);
    (1..=2).for_each(|number| bench.submit(number, ANN, &asking(Some(1), None)));
    let [(stalled, _), (well, _)] = bench.open()[..] else { panic!("{:?}", bench.open()) };
    let mut report = vec![running(stalled), running(well)];
    report[0].usage.stalled_ms = 11_000;

    bench.renew(WORKER, report.clone());
    assert_eq!(bench.orders().revoke, [], "it has nowhere to go");
    bench.connect_worker(NodeId(11));
    bench.renew(WORKER, report);

    assert_eq!(bench.orders().revoke, [stalled]);
    bench.attempt_ended(WORKER, stalled, AttemptEnd::Stalled);
    assert_eq!(
        bench.open().iter().map(|(_, worker)| *worker).collect::<Vec<_>>(),
        [NodeId(11), WORKER]
    );
}

#[test]
fn small_jobs_do_not_keep_a_core_from_one_that_has_waited_longer() {
    let mut bench = Bench::with_workers(1);
    for (number, cores) in (1..).zip([Some(1), None, Some(1), None]) {
        bench.submit(number, ANN, &asking(cores, None));
    }

    let (small, worker) = bench.open()[1];
    bench.attempt_ended(worker, small, AttemptEnd::Finished);

    assert_eq!([3, 4].map(|number| bench.cores_of(number)), [vec![1], vec![]]);
}

#[test]
fn neither_a_wait_for_cores_nor_a_pause_uses_up_the_delay_of_a_workflow() {
    let mut bench = Bench::with_workers(0);
    let late = Workflow { start_after: 4 * SECOND, ..workflow("b", After::default()) };
    bench.offer(&plan(vec![workflow("a", After::default()), late]));
    bench.start();
    bench.wait(9 * SECOND);
    bench.connect_worker(WORKER);
    let first = bench.open()[0].0;
    bench.accept(WORKER, first);

    let placed = [(1, false, 2), (2, true, 5), (3, false, 1), (4, false, 2)].map(
        |(version, is_paused, seconds)| {
            bench.steer(steering(version, is_paused));
            for _ in 0..seconds {
                bench.renew(WORKER, vec![running(first)]);
                bench.wait(SECOND);
            }
            bench.open().len()
        },
    );

    assert_eq!(placed, [1, 1, 1, 2]);
}

#[test]
fn a_workflow_is_placed_when_its_delay_ends() {
    let mut bench = Bench::with_workers(1);
    bench.offer(&plan(vec![Workflow {
        start_after: SECOND / 2,
        ..workflow("a", After::default())
    }]));
    bench.start();

    let placed = [450, 100].map(|ms| {
        bench.wait(Duration::from_millis(ms));
        bench.open().len()
    });

    assert_eq!(placed, [0, 1]);
}

#[test]
fn waits_and_pauses_take_whole_windows_if_a_threshold_has_a_period() {
    use hyperscale_plan::{Aggregate, BuiltIn, Comparison, Threshold};
    let threshold = Threshold::of(BuiltIn::Requests, Aggregate::Count, Comparison::Less, 1.0, "");
    let thresholds = vec![Threshold { during: Some((SECOND, 2 * SECOND)), ..threshold }];
    let mut bench = Bench::with_workers(0);
    bench.offer(&Plan { thresholds, ..rate(5.0) });
    bench.start();
    bench.wait(SECOND * 3 / 2);
    bench.connect_worker(WORKER);
    let attempt = bench.open()[0].0;
    bench.accept(WORKER, attempt);

    for (version, is_paused) in [(1, true), (2, false)] {
        bench.wait(SECOND * 5 / 4);
        bench.renew(WORKER, vec![running(attempt)]);
        bench.steer(steering(version, is_paused));
    }

    assert_eq!(bench.part().workflows[0].started, Some(2 * SECOND));
    assert_eq!(bench.part().pauses.between(Duration::ZERO, 9 * SECOND), 2 * SECOND);
}

/// A job whose workflows share one core, and run for these numbers of seconds.
fn sharing_one_core(durations: &[u32]) -> Plan {
    let workflows = durations.iter().map(|&seconds| Workflow {
        load: Load::ConstantVus { vus: 1, duration: seconds * SECOND },
        ..workflow(&format!("for_{seconds}"), After::default())
    });
    Plan { run: asking(Some(1), None).run, ..plan(workflows.collect()) }
}

#[test]
fn a_core_that_workflows_share_counts_once_against_their_client() {
    let mut bench = Bench::with_workers(2);
    bench.submit(1, ("cy", None), &asking(Some(1), None));
    let (ending, worker) = bench.open()[0];
    bench.submit(2, ANN, &sharing_one_core(&[100, 200, 300]));
    bench.submit(3, ("bob", None), &asking(Some(2), None));
    bench.submit(4, ("bob", None), &asking(Some(1), None));
    bench.submit(5, ANN, &asking(Some(1), None));
    assert_eq!(bench.status().demand.waiting.len(), 2);

    bench.attempt_ended(worker, ending, AttemptEnd::Finished);

    assert_eq!(bench.cores_of(5), [1], "ann holds one core, and bob holds two");
}

#[test]
fn the_estimated_wait_for_a_core_lasts_until_its_last_workflow_ends() {
    let mut bench = Bench::with_workers(1);
    bench.submit(1, ANN, &sharing_one_core(&[10, 300, 20]));
    bench.submit(2, ANN, &sharing_one_core(&[600]));

    bench.submit(3, ANN, &asking(Some(1), None));
    bench.wait(SECOND);

    let wait_ms = bench.status().demand.waiting[0].wait_ms.unwrap();
    assert!((299_000..=302_000).contains(&wait_ms), "{wait_ms} ms");
}

#[test]
fn an_overloaded_leader_keeps_no_record_of_the_offers_that_it_sheds() {
    let mut bench = Bench::with_workers(1);
    bench.input(overload(OverloadState::Overloaded));

    bench.offer(&rate(5.0));

    assert!(bench.manager.state().parts.is_empty(), "the offer was shed");
    let Leadership::Leading(leading) = &bench.manager.leadership else { panic!("not leading") };
    assert_eq!(leading.offered, BTreeSet::new());
}

#[test]
fn an_optional_director_gets_cores_without_vus_only_on_request() {
    for (cores, expected) in [(None, 3), (Some(5), 5)] {
        let mut bench = Bench::new();
        bench.manager.config.sizing = crate::sizing::Sizing::All;
        bench.connect_gate();
        (0..4).for_each(|number| bench.connect_worker(NodeId(WORKER.0 + number)));
        let mut directed = asking(cores, None);
        directed.workflows[0].load = Load::ConstantVus { vus: 3, duration: 60 * SECOND };
        directed.set_director(Director::Optional).unwrap();

        bench.submit(1, ANN, &directed);

        assert_eq!(bench.cores_of(1).iter().sum::<u32>(), expected);
    }
}

#[test]
fn the_first_vus_of_directed_workflows_run_on_different_workers() {
    for max_vus in [1, 60] {
        let mut bench = Bench::new();
        bench.connect_gate();
        (0..3).for_each(|number| bench.connect_worker(NodeId(WORKER.0 + number)));
        let load = Load::ExternallyControlled { vus: 0, max_vus, duration: 60 * SECOND };
        let workflows = ["a", "b", "c"]
            .map(|name| Workflow { load: load.clone(), ..workflow(name, After::default()) });
        let policies =
            Policies { core_spread: CoreSpread::SameMixOnEachCore, ..Policies::default() };
        let mut directed = Plan { policies, ..plan(workflows.into()) };
        directed.run.cores = Some(6);
        directed.set_director(Director::Required).unwrap();

        bench.submit(1, ANN, &directed);

        let placed = &bench.manager.state().parts[&job(1)].workflows;
        let shards = placed.iter().flat_map(|workflow| &workflow.shards);
        let with_first_vu = shards.filter(|shard| shard.slice.contains(0));
        let workers: BTreeSet<_> = with_first_vu.map(|shard| shard.attempts[0].worker).collect();
        assert_eq!(workers.len(), 3, "with a peak of {max_vus}");
    }
}

#[test]
fn a_script_shares_a_core_with_another_job_only_if_none_is_free() {
    let script = hyperscale_testkit::script_plan(rate(1.0).workflows);
    for plans in [[&script, &rate(20.0)], [&rate(20.0), &script]] {
        let mut bench = Bench::with_workers(1);
        bench.input(Input::Blob { bytes: hyperscale_testkit::SCRIPT_BUNDLE.into() });

        bench.submit(1, ANN, plans[0]);
        bench.submit(2, ("bob", None), plans[1]);
        bench.submit(3, ("cy", None), &rate(20.0));
        bench.submit(4, ("dan", None), &script);

        let core_of = |number| {
            let mut attempts = bench.manager.state().open_attempts_of(job(number));
            attempts.next().unwrap().1.allocation
        };
        let of_yaml = if plans[0].scripts.is_empty() { 1 } else { 2 };
        assert_ne!(core_of(1), core_of(2));
        assert_eq!(core_of(3), core_of(of_yaml));
        assert_eq!(bench.cores_of(4), [1]);
    }
}
