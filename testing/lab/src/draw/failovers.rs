//! A short job on a cluster that loses one node.

use crate::case::{
    Action, Case, Cluster, Deed, Hit, Language, Load, Moment, Placement, Python, Role, Signal,
    Step, Subject, Test, Worker, Workflow, paths,
};
use crate::dice::Dice;

const RATE: u32 = 20;
const VUS: u32 = 6;
const PAUSE: f64 = 0.2;

pub(super) fn draw(dice: &mut Dice, language: Language) -> Case {
    let role = dice.weighted(&[(Role::Worker, 3), (Role::Manager, 1), (Role::Gate, 1)]);
    let moment = moment(dice, language, role);
    let is_sole = dice.chance(if role == Role::Worker { 0.2 } else { 0.5 });
    let hit = Hit {
        role,
        signal: if dice.chance(0.4) { Signal::Drain } else { Signal::Kill },
        outage: is_sole.then(|| dice.pick(&[0.0, 1.0, 2.0])),
    };
    let is_during_load = matches!(moment, Moment::After(_));
    let needs_lease = hit.kills_worker() && is_during_load && !is_sole && dice.chance(0.3);

    // Interrupted load has time to resume, so that the log shows both ends of the gap.
    let is_locust = language == Language::Locust;
    let seconds = match &moment {
        _ if needs_lease => Cluster::SHORT_LEASE + 5.0,
        Moment::Held(path) if path == paths::LOGOUT => 3.0,
        _ if is_locust => 8.0,
        Moment::After(_) => 6.0,
        _ => 3.0,
    };
    let first = workflow(dice, "first", seconds);
    let workflows = if is_locust {
        vec![Workflow { has_login: true, has_logout: true, pause: PAUSE, ..first }]
    } else {
        let second = workflow(dice, "second", 2.0);
        vec![first, Workflow { follows_first: true, start_after: 1.0, ..second }]
    };

    Case {
        test: Test { workflows, setup: Some(0.0), teardown: Some(0.0), ..Test::default() },
        cluster: Cluster { needs_lease, ..cluster(dice, language, hit) },
        actions: vec![Action { moment, deed: Deed::Hit(hit) }],
        subjects: vec![Subject::Failover],
        ..Case::default()
    }
}

fn moment(dice: &mut Dice, language: Language, role: Role) -> Moment {
    let held = |path: &str| Moment::Held(path.to_owned());
    // A locustfile has one workflow, and its teardown runs in the client. On workers, its phases
    // are the hooks of a user.
    let is_locust = language == Language::Locust;
    let moments = [
        // A cluster without a leader may refuse a job, so only a worker fails this early.
        (Moment::BeforeSubmission, usize::from(role == Role::Worker)),
        (Moment::Accepted, 1),
        (held(paths::SETUP), 1),
        (Moment::After(dice.uniform(1.0, 2.0)), 5),
        (if is_locust { held(paths::LOGIN) } else { Moment::BetweenWorkflows }, 2),
        (held(if is_locust { paths::LOGOUT } else { paths::TEARDOWN }), 2),
    ];
    dice.weighted(&moments)
}

fn workflow(dice: &mut Dice, name: &str, seconds: f64) -> Workflow {
    let load = dice.pick(&[
        Load::rate(RATE, seconds),
        Load::vus(VUS, seconds),
        Load::iterations(VUS, (seconds / PAUSE).round() as u32),
    ]);
    let pause = if load.is_rate() { 0.0 } else { PAUSE };
    Workflow { pause, ..Workflow::new(name, load, vec![Step::post(name)]) }
}

fn cluster(dice: &mut Dice, language: Language, hit: Hit) -> Cluster {
    let has_one_worker = hit.role == Role::Worker && hit.outage.is_some();
    let layouts: &[&[u32]] =
        if has_one_worker { &[&[1], &[2]] } else { &[&[1, 1], &[1, 1], &[2, 1], &[1, 1, 1]] };
    let cores = dice.pick(layouts);

    let datacenters = |selection: &str, split: Option<&str>| Placement::Datacenters {
        selection: selection.to_owned(),
        split: split.map(str::to_owned),
    };
    let placement = dice.weighted(&[
        (Placement::Anywhere, 2),
        (Placement::Workers(cores.len() as u32), 5),
        (Placement::Cores(cores.iter().sum()), 3),
        (datacenters("all", None), 1),
        (datacenters("2", None), 1),
        (datacenters("[eu, us]", Some("{eu: 67%, us: 33%}")), 1),
    ]);
    let has_two_datacenters = matches!(placement, Placement::Datacenters { .. });

    let mut workers = Vec::new();
    for datacenter in &["eu", "us"][..=usize::from(has_two_datacenters)] {
        for (number, cores) in cores.iter().enumerate() {
            workers.push(Worker::new(&format!("{datacenter}-worker-{number}"), datacenter, *cores));
        }
    }

    let locust_weight = usize::from(language == Language::Locust);
    let extra = dice.weighted(&[
        (None, 2),
        (Some(Python::Usable), usize::from(!has_one_worker)),
        (Some(Python::Missing), 2 * locust_weight),
        (Some(Python::Forbidden), locust_weight),
    ]);
    workers.extend(extra.map(|python| Worker { python, ..Worker::new("extra-worker", "eu", 1) }));

    // Only the group that loses a node permanently has three voters.
    let replicated = if hit.outage.is_some() { Vec::new() } else { vec![hit.role] };
    Cluster { replicated, placement, ..Cluster::of(workers) }
}
